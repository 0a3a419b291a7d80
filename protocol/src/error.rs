//! Kafka's error codes, and the error for bytes that cannot be decoded.

use std::borrow::Cow;

pub use kafka_protocol::ResponseError as ErrorCode;

/// The reason why bytes could not be decoded.
///
/// A client that sends such bytes has lost its position in the stream, or does not speak Kafka's protocol. The broker can only close the
/// connection, and the text is for the log line that reports this.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct DecodeError {
    reason: Cow<'static, str>,
}

impl DecodeError {
    pub(crate) fn new(reason: impl Into<Cow<'static, str>>) -> DecodeError {
        DecodeError { reason: reason.into() }
    }
}

/// Returns the default message for an error code. A broker sends it when it has no better message, and a tool prints it when a broker has
/// sent only the code. Codes that only programs see have no message, and are shown by their names.
pub fn sentence(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::OffsetOutOfRange => {
            "The requested offset is not within the range of offsets maintained by the server."
        }
        ErrorCode::CorruptMessage => {
            "The records do not pass their check, or one has no key in a compacted topic."
        }
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::LeaderNotAvailable => "The partition has no leader: one is being elected.",
        ErrorCode::NotLeaderOrFollower => "The broker no longer leads the partition.",
        ErrorCode::RequestTimedOut => "The request timed out.",
        ErrorCode::BrokerNotAvailable => "The broker is not available.",
        ErrorCode::ReplicaNotAvailable => "The replica is not available.",
        ErrorCode::MessageTooLarge => "The record is larger than the topic's max.message.bytes.",
        ErrorCode::RecordListTooLarge => "The batch is larger than the topic's segment.bytes.",
        ErrorCode::CoordinatorLoadInProgress => "The coordinator is still loading its log.",
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        ErrorCode::NotCoordinator => "This is not the correct coordinator.",
        ErrorCode::InvalidTopicException => {
            "The request attempted to perform an operation on an invalid topic."
        }
        ErrorCode::NotEnoughReplicas => {
            "Fewer replicas are in sync than min.insync.replicas requires."
        }
        ErrorCode::NotEnoughReplicasAfterAppend => {
            "The records were written, but to fewer replicas than min.insync.replicas requires."
        }
        ErrorCode::IllegalGeneration => "The group has a newer generation.",
        ErrorCode::InvalidGroupId => "The group id is invalid.",
        ErrorCode::UnknownMemberId => "The coordinator is not aware of this member.",
        ErrorCode::RebalanceInProgress => "The group is rebalancing, so a rejoin is needed.",
        ErrorCode::InconsistentGroupProtocol => {
            "The group's members do not support the protocol or the assignors of this member."
        }
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::UnsupportedVersion => "The version of API is not supported.",
        ErrorCode::TopicAlreadyExists => "Topic with this name already exists.",
        ErrorCode::InvalidTimestamp => "A record's timestamp is outside of what the topic accepts.",
        ErrorCode::NonEmptyGroup => "The group is not empty.",
        ErrorCode::GroupIdNotFound => "The group id does not exist.",
        ErrorCode::GroupSubscribedToTopic => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it."
        }
        ErrorCode::TopicDeletionDisabled => "Topic deletion is disabled.",
        ErrorCode::NotController => "This is not the correct controller for this cluster.",
        ErrorCode::InvalidRequest => {
            "This most likely occurs because of a request being malformed by the client library or \
             the message was sent to an incompatible broker. See the broker logs for more details."
        }
        ErrorCode::PolicyViolation => "Request parameters do not satisfy the configured policy.",
        ErrorCode::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        ErrorCode::EligibleLeadersNotAvailable => {
            "Eligible topic partition leaders are not available."
        }
        ErrorCode::ElectionNotNeeded => "Leader election not needed for topic partition.",
        ErrorCode::BrokerIdNotRegistered => "The given broker ID was not registered.",
        ErrorCode::KafkaStorageError => "The broker's disk failed.",
        ErrorCode::UnknownTopicId => "This server does not host this topic ID.",
        ErrorCode::InvalidRecord => "A record breaks the topic's rules.",
        ErrorCode::GroupMaxSizeReached => "The consumer group has reached its max size.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        ErrorCode::InvalidRegularExpression => "The regular expression is not valid.",
        ErrorCode::SecurityDisabled => "Security features are disabled.",
        ErrorCode::IllegalSaslState => "Request is not valid given the current SASL state.",
        ErrorCode::SaslAuthenticationFailed => "SASL Authentication failed.",
        ErrorCode::DelegationTokenAuthDisabled => "Delegation Token feature is not enabled.",
        ErrorCode::DelegationTokenNotFound => "Delegation Token is not found on server.",
        ErrorCode::DelegationTokenOwnerMismatch => {
            "Specified Principal is not valid Owner/Renewer."
        }
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on \
             delegation token authenticated channels."
        }
        ErrorCode::DelegationTokenAuthorizationFailed => "Delegation Token authorization failed.",
        ErrorCode::DelegationTokenExpired => "Delegation Token is expired.",
        ErrorCode::InvalidPrincipalType => "Supplied principalType is not supported.",
        ErrorCode::UnknownServerError => {
            "The broker failed while it processed the request. The reason is in the broker's log."
        }
        _ => return None,
    })
}
