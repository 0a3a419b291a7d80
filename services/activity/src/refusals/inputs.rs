//! The parts of a request that explain a refusal, and that its response does not repeat (pure).

use config::Config;
use kafka_protocol::{messages::RequestKind as Req, protocol::StrBytes};
use protocol::{
    api::{ApiKey, versions},
    error::ErrorCode,
    request::{
        RequestBody::{self, Codec},
        RequestHeader,
    },
};

use super::fields::NamedResource;
use crate::events::cut;

/// The most assignors that are kept, and the size limit of a setting's value in bytes.
const ASSIGNORS_MAX: usize = 4;
const VALUE_MAX: usize = 256;

/// The first version of AddPartitionsToTxn that only brokers send.
const VERIFICATION: i16 = 4;

/// The fields of a request that explain a refusal. The texts are slices of its frame, so this must not outlive the request.
#[derive(Debug, Default)]
pub struct RequestInputs {
    group_id: Option<StrBytes>,
    transactional_id: Option<StrBytes>,
    instance_id: Option<StrBytes>,
    assignors: Vec<StrBytes>,
    /// The timeout of the session or of the transaction.
    timeout_ms: i32,
    is_from_node: bool,
}

impl RequestInputs {
    pub fn of(header: &RequestHeader, body: &RequestBody) -> Self {
        let group = |id: &StrBytes| Self { group_id: Some(id.clone()), ..Self::default() };
        let member = |id: &StrBytes, instance_id: &Option<StrBytes>| Self {
            instance_id: instance_id.clone(),
            ..group(id)
        };
        let producer =
            |id: &StrBytes| Self { transactional_id: Some(id.clone()), ..Self::default() };
        match body {
            Codec(Req::JoinGroup(req)) => {
                let protocols = req.protocols.iter().take(ASSIGNORS_MAX);
                Self {
                    assignors: protocols.map(|it| it.name.clone()).collect(),
                    timeout_ms: req.session_timeout_ms,
                    ..member(&req.group_id, &req.group_instance_id)
                }
            }
            Codec(Req::ConsumerGroupHeartbeat(req)) => Self {
                assignors: req.server_assignor.iter().cloned().collect(),
                ..member(&req.group_id, &req.instance_id)
            },
            Codec(Req::SyncGroup(req)) => member(&req.group_id, &req.group_instance_id),
            Codec(Req::Heartbeat(req)) => member(&req.group_id, &req.group_instance_id),
            Codec(Req::OffsetCommit(req)) => member(&req.group_id, &req.group_instance_id),
            Codec(Req::StreamsGroupHeartbeat(req)) => member(&req.group_id, &req.instance_id),
            Codec(Req::LeaveGroup(req)) => group(&req.group_id),
            Codec(Req::ShareGroupHeartbeat(req)) => group(&req.group_id),
            Codec(Req::ShareFetch(req)) => req.group_id.as_deref().map(group).unwrap_or_default(),
            Codec(Req::ShareAcknowledge(req)) => {
                req.group_id.as_deref().map(group).unwrap_or_default()
            }
            Codec(Req::InitProducerId(req)) => Self {
                transactional_id: req.transactional_id.as_ref().map(|id| id.0.clone()),
                timeout_ms: req.transaction_timeout_ms,
                ..Self::default()
            },
            Codec(Req::AddPartitionsToTxn(req)) if header.version < VERIFICATION => {
                producer(&req.v3_and_below_transactional_id)
            }
            Codec(Req::AddOffsetsToTxn(req)) => producer(&req.transactional_id),
            Codec(Req::EndTxn(req)) => producer(&req.transactional_id),
            Codec(Req::TxnOffsetCommit(req)) => Self {
                instance_id: req.group_instance_id.clone(),
                ..producer(&req.transactional_id)
            },
            _ => Self::unnamed(is_between_nodes(header.api_key)),
        }
    }

    /// Returns the inputs of a request that names neither a group nor a transactional id.
    pub fn unnamed(is_from_node: bool) -> Self {
        Self { is_from_node, ..Self::default() }
    }

    pub(super) fn is_from_node(&self) -> bool {
        self.is_from_node
    }

    pub(super) fn named(&self) -> Option<NamedResource<'_>> {
        let transactional_id = self.transactional_id.as_deref().map(NamedResource::TransactionalId);
        (self.group_id.as_deref().map(NamedResource::Group)).or(transactional_id)
    }

    /// Returns the names and values of the settings that have led to `code`. The client's come first.
    pub(super) fn settings(
        &self,
        api_key: ApiKey,
        code: ErrorCode,
        config: &Config,
    ) -> Vec<(String, String)> {
        let groups = &config.groups;
        let timeout_ms = self.timeout_ms.to_string();
        let assignors = self.assignors.iter().map(|it| cut(it, VALUE_MAX));
        let assignors = Vec::from_iter(assignors).join(",");
        let settings = match code {
            ErrorCode::InvalidSessionTimeout => {
                let min = groups.min_session_timeout_ms;
                let max = groups.max_session_timeout_ms;
                let limit = if self.timeout_ms < min {
                    ("group.min.session.timeout.ms", min.to_string())
                } else {
                    ("group.max.session.timeout.ms", max.to_string())
                };
                vec![("session.timeout.ms", timeout_ms), limit]
            }
            ErrorCode::InvalidTransactionTimeout => {
                let max = config.transactions.max_timeout_ms.to_string();
                vec![("transaction.timeout.ms", timeout_ms), ("transaction.max.timeout.ms", max)]
            }
            ErrorCode::InconsistentGroupProtocol => {
                vec![("partition.assignment.strategy", assignors)]
            }
            ErrorCode::UnsupportedAssignor => vec![
                ("group.remote.assignor", assignors),
                ("group.consumer.assignors", groups.consumer_assignors.join(",")),
            ],
            ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => {
                let id = self.instance_id.as_deref().unwrap_or_default();
                vec![("group.instance.id", cut(id, VALUE_MAX))]
            }
            ErrorCode::GroupMaxSizeReached => {
                let (key, max) = match api_key {
                    ApiKey::JoinGroup => ("group.max.size", groups.max_size),
                    ApiKey::ShareGroupHeartbeat => ("group.share.max.size", config.share.max_size),
                    ApiKey::StreamsGroupHeartbeat => {
                        ("group.streams.max.size", config.streams.max_size)
                    }
                    _ => ("group.consumer.max.size", groups.consumer_max_size),
                };
                vec![(key, max.to_string())]
            }
            _ => Vec::new(),
        };
        let known = settings.into_iter().filter(|(_, value)| !value.is_empty());
        known.map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

fn is_between_nodes(api_key: ApiKey) -> bool {
    versions::OF_CONTROLLERS_ALONE.contains(&api_key)
        || versions::BETWEEN_BROKERS.contains(&api_key)
        || matches!(
            api_key,
            // This is a fetch of the metadata log. Other fetches bypass the dispatch table.
            ApiKey::Fetch
                | ApiKey::AddPartitionsToTxn
                | ApiKey::WriteTxnMarkers
                | ApiKey::InitializeShareGroupState
                | ApiKey::ReadShareGroupState
                | ApiKey::WriteShareGroupState
                | ApiKey::DeleteShareGroupState
                | ApiKey::ReadShareGroupStateSummary
        )
}
