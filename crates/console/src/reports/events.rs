//! Events: the refusals and the changes that a broker has seen lately.

use std::{collections::HashMap, net::IpAddr, sync::LazyLock};

use protocol::error::ErrorCode;
use security::acl::Acl;
use serde::{Deserialize, Serialize};

/// The most events that a broker keeps.
pub const EVENTS_MAX: usize = 1000;

/// Requests a broker's latest events, newest first. It needs DESCRIBE on the cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct EventsQuery {
    /// Selects the events that name this group.
    pub group: Option<String>,
    /// Selects the events that name this topic.
    pub topic: Option<String>,
    pub limit: usize,
}

/// Something that has happened once, or repeatedly without a long pause. Times are in milliseconds since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub first_ms: i64,
    pub last_ms: i64,
    pub count: u64,
    /// The kind of the event, with the details of a recent repeat.
    pub kind: EventKind,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EventKind {
    /// A batch was refused, or a client's lookup of a topic or a leader has failed. `partition` is -1 if the whole topic is meant.
    RefusedBatch {
        client: EventClient,
        topic: String,
        partition: i32,
        reason: RefusalReason,
    },
    /// A Produce of `size` bytes exceeded `socket.request.max.bytes`, and its connection was closed.
    OversizedRequest {
        client: EventClient,
        size: usize,
        max: usize,
    },
    /// The client sent bytes that are not a request, and its connection was closed.
    InvalidRequest {
        client: EventClient,
        listener: String,
        reason: String,
    },
    Denial {
        client: EventClient,
        /// Kafka's name of the API, such as `Metadata`.
        request: String,
        /// Kafka's constant, such as `WRITE`.
        operation: String,
        /// Kafka's constant, such as `TOPIC`.
        resource_type: String,
        resource_name: String,
        /// The DENY entry that decided, or `None` if no entry allowed the operation.
        rule: Option<Box<AclEntry>>,
    },
    /// A client has failed to authenticate. Nodes of 0.5.0 send and expect the name that serde is given.
    #[serde(rename = "FailedLogin")]
    FailedAuthentication {
        client: EventClient,
        listener: String,
        /// The step that has failed: `TLS`, `HTTP`, `SASL` or a SASL mechanism.
        mechanism: String,
        reason: String,
    },
    Rebalance {
        group: String,
        /// The client id and the host of the member that caused the rebalance, or an empty text.
        member: String,
        cause: String,
    },
    /// `from` and `to` are broker ids, or -1 for no leader.
    LeaderChange {
        partitions: EventPartitions,
        from: i32,
        to: i32,
    },
    IsrChange {
        partitions: EventPartitions,
        removed: Vec<i32>,
        added: Vec<i32>,
    },
    Fencing {
        node: i32,
        is_fenced: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventClient {
    /// The client id, which is empty if the client has sent none yet.
    pub id: String,
    /// The principal, which is empty if the client has not authenticated.
    pub principal: String,
    pub host: IpAddr,
}

/// The reason why a batch was refused.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RefusalReason {
    /// The batch has `size` bytes, and the topic's `max.message.bytes` is `max`.
    TooLarge {
        size: usize,
        max: usize,
    },
    NotEnoughReplicas {
        in_sync: usize,
        required: usize,
    },
    /// The batch has failed validation. Its first fault may quote a record, so that is `None` for a user without READ on the topic.
    SchemaViolation(Option<String>),
    /// The name of the error code, and the broker's own words.
    Other {
        code: String,
        message: String,
    },
}

/// The partitions that changed in the same way at the same time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventPartitions {
    /// The first few of the partitions, each as its topic and index.
    pub named: Vec<(String, i32)>,
    pub count: usize,
}

/// An ACL, with Kafka's names of its constants.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AclEntry {
    pub principal: String,
    pub host: String,
    pub operation: String,
    pub permission: String,
    pub resource_type: String,
    pub resource_name: String,
    pub pattern: String,
}

impl EventsQuery {
    pub fn selects(&self, kind: &EventKind) -> bool {
        (self.topic.as_ref()).is_none_or(|it| kind.names_topic(it))
            && (self.group.as_ref()).is_none_or(|it| kind.names_group(it))
    }
}

impl EventKind {
    pub fn client(&self) -> Option<&EventClient> {
        match self {
            Self::RefusedBatch { client, .. }
            | Self::OversizedRequest { client, .. }
            | Self::InvalidRequest { client, .. }
            | Self::Denial { client, .. }
            | Self::FailedAuthentication { client, .. } => Some(client),
            _ => None,
        }
    }

    pub(crate) fn names_topic(&self, name: &str) -> bool {
        match self {
            Self::RefusedBatch { topic, .. } => topic == name,
            Self::LeaderChange { partitions, .. } | Self::IsrChange { partitions, .. } => {
                partitions.named.iter().any(|(topic, _)| topic == name)
            }
            _ => self.is_denial_of("TOPIC", name),
        }
    }

    pub(crate) fn names_group(&self, id: &str) -> bool {
        match self {
            Self::Rebalance { group, .. } => group == id,
            _ => self.is_denial_of("GROUP", id),
        }
    }

    fn is_denial_of(&self, kind: &str, name: &str) -> bool {
        matches!(self, Self::Denial { resource_type, resource_name, .. } if resource_type == kind && resource_name == name)
    }
}

impl RefusalReason {
    /// Returns the error that the client got, or `None` for a name from a newer release.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        static BY_NAME: LazyLock<HashMap<String, ErrorCode>> = LazyLock::new(|| {
            let codes = (-1..=255).filter_map(ErrorCode::try_from_code);
            codes.map(|code| (format!("{code:?}"), code)).collect()
        });
        match self {
            Self::TooLarge { .. } => Some(ErrorCode::MessageTooLarge),
            Self::NotEnoughReplicas { .. } => Some(ErrorCode::NotEnoughReplicas),
            Self::SchemaViolation(_) => Some(ErrorCode::InvalidRecord),
            Self::Other { code, .. } => BY_NAME.get(code).copied(),
        }
    }

    /// Whether the topic or its leader is missing, so that the client may have had no batch to send.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(
            self.code(),
            Some(
                ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::InvalidTopicException
                    | ErrorCode::LeaderNotAvailable
                    | ErrorCode::ListenerNotFound
            )
        )
    }
}

impl From<&Acl> for AclEntry {
    fn from(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            host: acl.host().to_owned(),
            operation: acl.operation.to_string(),
            permission: acl.permission.to_string(),
            resource_type: acl.resource_type.to_string(),
            resource_name: acl.name.to_string(),
            pattern: acl.pattern_type.to_string(),
        }
    }
}
