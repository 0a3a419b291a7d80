//! AlterShareGroupOffsets (key 91), v0: set the start offsets of a share group without members (KIP-932).
//!
//! - The group's states begin anew. Records after the new offset are delivered again, even if members had acknowledged them.
//! - A group that does not exist is created.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coordinator::{
    group::share::{KnownStates, ShareStatesQuery, StatesChanged},
    share::{
        SharePartitionKey,
        request::{ShareRequest, ShareStart},
    },
};
use coordinators::share;
use host::request::Context;
use kafka_protocol::{
    messages::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
        },
    },
    protocol::StrBytes,
};
use protocol::error::{ErrorCode, sentence};
use security::acl::{Operation, access::NotAuthorized};
use uuid::Uuid;

use super::share_group_heartbeat::is_served;
use crate::broker::Broker;

/// An error code and its message, for a request or a part of it.
pub(super) struct Refusal {
    pub(super) code: ErrorCode,
    pub(super) message: Option<StrBytes>,
}

impl Refusal {
    pub(super) fn new(code: ErrorCode, message: impl Into<StrBytes>) -> Self {
        let message = Some(message.into());
        Self { code, message }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        let message = sentence(code).map(StrBytes::from_static_str);
        Self { code, message }
    }
}

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    match alter(broker, ctx, req).await {
        Ok(responses) => AlterShareGroupOffsetsResponse::default().with_responses(responses),
        Err(Refusal { code, message }) => AlterShareGroupOffsetsResponse::default()
            .with_error_code(code.code())
            .with_error_message(message),
    }
}

async fn alter(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, Refusal> {
    let (group_id, known) = empty_group(broker, ctx, Operation::READ, &req.group_id).await?;
    let image = broker.image();
    let mut changed = StatesChanged {
        group_id: Arc::clone(&group_id),
        begun: BTreeMap::new(),
        forgotten: BTreeSet::new(),
    };
    let mut responses = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let topic_id = image.topic(&topic.topic_name).map_or(Uuid::nil(), |it| it.id);
        let allowed = ctx.access.topic(Operation::READ, &topic.topic_name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let key = SharePartitionKey::new(&group_id, topic_id, partition.partition_index);
            let initial =
                ShareStart { state_epoch: known.epoch, start_offset: partition.start_offset };
            let begun = match allowed {
                Err(NotAuthorized(code)) => Err(code),
                Ok(()) if topic_id.is_nil() => Err(ErrorCode::UnknownTopicOrPartition),
                Ok(()) => {
                    let request = ShareRequest::Initialize(key, initial);
                    share::persister::call_with_retries(broker.shares(), request).await
                }
            };
            let response = AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(partition.partition_index);
            partitions.push(match begun.map_err(Refusal::from) {
                Ok(_) => {
                    let indexes = changed.begun.entry(topic_id).or_default();
                    indexes.insert(partition.partition_index);
                    response
                }
                Err(Refusal { code, message }) => {
                    response.with_error_code(code.code()).with_error_message(message)
                }
            });
        }
        responses.push(
            AlterShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(topic_id)
                .with_partitions(partitions),
        );
    }
    if !changed.begun.is_empty() {
        broker.groups().call_group(&group_id, changed).await?;
    }
    Ok(responses)
}

/// The group and its states, if it has no members and the client is authorized for `operation`. The group need not exist.
pub(super) async fn empty_group(
    broker: &Broker,
    ctx: &Context,
    operation: Operation,
    group_id: &str,
) -> Result<(Arc<str>, KnownStates), Refusal> {
    if !is_served(broker) {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    ctx.access.group(operation, group_id).map_err(ErrorCode::from)?;
    if group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let group_id: Arc<str> = Arc::from(group_id);
    let states = ShareStatesQuery(Arc::clone(&group_id));
    match broker.groups().call_group(&group_id, states).await {
        Ok(known) if known.is_empty => Ok((group_id, known)),
        Ok(_) => Err(ErrorCode::NonEmptyGroup.into()),
        Err(code @ ErrorCode::GroupIdNotFound) => {
            Err(Refusal::new(code, format!("Group {group_id} is not a share group.")))
        }
        Err(code) => Err(code.into()),
    }
}

impl_response!(AlterShareGroupOffsetsResponse, quota: muted, errors: [error_code]);
