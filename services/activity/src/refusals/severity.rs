//! The severity of an error code for the client that gets it (pure).
//!
//! A code that is not listed here counts as lasting, unless Kafka defines it as retriable.

use console::reports::refusals::Severity::{self, Expected, Lasting, Transient};
use protocol::{api::ApiKey, error::ErrorCode};

pub(super) fn of_kafka(api_key: ApiKey, code: ErrorCode, is_from_node: bool) -> Severity {
    use ApiKey as A;
    use ErrorCode as E;
    match (api_key, code) {
        // The tool or the mirror that has sent the call reports the refusal itself.
        _ if api_key.is_own_call() => Expected,
        // The client finds out what the broker supports. It tries the description of each type of group in turn.
        (
            A::ApiVersions
            | A::ConsumerGroupDescribe
            | A::GetTelemetrySubscriptions
            | A::Console,
            E::UnsupportedVersion,
        )
        | (A::DescribeAcls, E::SecurityDisabled)
        // These codes describe a partition's state in a response that has succeeded.
        | (
            A::Metadata | A::DescribeTopicPartitions,
            E::LeaderNotAvailable | E::ListenerNotFound | E::ReplicaNotAvailable,
        ) => Expected,
        // A group of another type has this id.
        (
            A::ConsumerGroupHeartbeat | A::ShareGroupHeartbeat | A::StreamsGroupHeartbeat,
            E::GroupIdNotFound,
        ) => Lasting,
        (A::OffsetCommit | A::TxnOffsetCommit, E::GroupIdNotFound) => Transient,
        (
            _,
            E::MemberIdRequired
            | E::ConcurrentTransactions
            | E::UnstableOffsetCommit
            | E::OffsetMovedToTieredStorage
            | E::DuplicateSequenceNumber
            // Another part of the response has the cause.
            | E::OperationNotAttempted
            | E::TopicAlreadyExists
            | E::ElectionNotNeeded
            | E::NoReassignmentInProgress
            | E::GroupIdNotFound
            | E::TransactionalIdNotFound
            | E::ResourceNotFound,
        ) => Expected,
        // Nodes retry everything, and meet stale epochs at each restart and election.
        _ if is_from_node => Transient,
        // These are retriable, but never part of normal operation.
        (_, E::CorruptMessage | E::KafkaStorageError | E::NotEnoughReplicasAfterAppend) => Lasting,
        (
            _,
            E::RebalanceInProgress
            | E::IllegalGeneration
            | E::UnknownMemberId
            | E::FencedMemberEpoch
            | E::StaleMemberEpoch
            | E::UnknownSubscriptionId
            | E::RebootstrapRequired,
        ) => Transient,
        _ if code.is_retriable() => Transient,
        _ => Lasting,
    }
}

/// Returns the severity of a registry error. `code` is Confluent's `error_code`.
pub(super) fn of_registry(code: u32, is_read: bool) -> Severity {
    const NO_CONFIG: u32 = 40408;
    const NO_MODE: u32 = 40409;
    let status = if code < 1000 { code } else { code / 100 };
    match (status, code) {
        (_, NO_CONFIG | NO_MODE) => Expected,
        // A serializer that may not register looks its schema up by a POST, and fails without it.
        (404, _) if is_read => Transient,
        // Some clients send their credentials only after a challenge. Wrong ones are an event.
        (401 | 500.., _) => Transient,
        _ => Lasting,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_code_means_more_in_one_request_than_in_another() {
        let of = |api_key, code| of_kafka(api_key, code, false);
        let missing = ErrorCode::GroupIdNotFound;
        assert_eq!(of(ApiKey::ConsumerGroupDescribe, missing), Expected);
        assert_eq!(of(ApiKey::ConsumerGroupHeartbeat, missing), Lasting);

        let out_of_range = ErrorCode::OffsetOutOfRange;
        assert_eq!(of(ApiKey::Fetch, out_of_range), Lasting);
        assert_eq!(of_kafka(ApiKey::Fetch, out_of_range, true), Transient);

        assert_eq!(of_registry(40403, true), Transient);
        assert_eq!(of_registry(40403, false), Lasting);
    }

    #[test]
    fn an_unlisted_code_is_lasting() {
        let code = ErrorCode::Unknown(999);
        assert_eq!(of_kafka(ApiKey::Heartbeat, code, false), Lasting);
    }
}
