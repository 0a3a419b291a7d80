//! The table of the APIs that are served, and of their versions.
//!
//! The ranges are those of Apache Kafka 4.4.0, from which the codec (the `kafka-protocol` crate) is generated. An API that is not in the
//! table is not advertised, and a client that sends it anyway has its connection closed, as in Apache Kafka.
//!
//! `docs/compatibility.md` has this table for users, and a test compares the two.

use crate::{api::ApiKey, between_brokers, own_call};

/// The versions from `min` to `max`, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionRange {
    pub min: i16,
    pub max: i16,
}

impl VersionRange {
    pub fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// The APIs that are served and their versions, in the order of their keys.
pub const SERVED: &[(ApiKey, VersionRange)] = &[
    (ApiKey::Produce, versions(3, 13)),
    (ApiKey::Fetch, versions(4, 18)),
    (ApiKey::ListOffsets, versions(1, 11)),
    (ApiKey::Metadata, versions(0, 13)),
    (ApiKey::OffsetCommit, versions(2, 10)),
    (ApiKey::OffsetFetch, versions(1, 10)),
    (ApiKey::FindCoordinator, versions(0, 6)),
    (ApiKey::JoinGroup, versions(0, 9)),
    (ApiKey::Heartbeat, versions(0, 4)),
    (ApiKey::LeaveGroup, versions(0, 5)),
    (ApiKey::SyncGroup, versions(0, 5)),
    (ApiKey::DescribeGroups, versions(0, 6)),
    (ApiKey::ListGroups, versions(0, 5)),
    (ApiKey::SaslHandshake, versions(0, 1)),
    (ApiKey::ApiVersions, versions(0, 5)),
    (ApiKey::CreateTopics, versions(2, 7)),
    (ApiKey::DeleteTopics, versions(1, 6)),
    (ApiKey::DeleteRecords, versions(0, 2)),
    (ApiKey::InitProducerId, versions(0, 5)), // 6 is unstable and hidden in Kafka too
    (ApiKey::OffsetForLeaderEpoch, versions(2, 4)),
    (ApiKey::AddPartitionsToTxn, versions(0, 5)),
    (ApiKey::AddOffsetsToTxn, versions(0, 4)),
    (ApiKey::EndTxn, versions(0, 5)),
    (ApiKey::WriteTxnMarkers, versions(1, 2)),
    (ApiKey::TxnOffsetCommit, versions(0, 6)),
    (ApiKey::DescribeAcls, versions(1, 3)),
    (ApiKey::CreateAcls, versions(1, 3)),
    (ApiKey::DeleteAcls, versions(1, 3)),
    (ApiKey::DescribeConfigs, versions(1, 4)),
    (ApiKey::AlterConfigs, versions(0, 2)),
    (ApiKey::AlterReplicaLogDirs, versions(1, 2)),
    (ApiKey::DescribeLogDirs, versions(1, 5)),
    (ApiKey::SaslAuthenticate, versions(0, 2)),
    (ApiKey::CreatePartitions, versions(0, 3)),
    (ApiKey::CreateDelegationToken, versions(1, 3)),
    (ApiKey::RenewDelegationToken, versions(1, 2)),
    (ApiKey::ExpireDelegationToken, versions(1, 2)),
    (ApiKey::DescribeDelegationToken, versions(1, 3)),
    (ApiKey::DeleteGroups, versions(0, 3)),
    (ApiKey::ElectLeaders, versions(0, 2)),
    (ApiKey::IncrementalAlterConfigs, versions(0, 1)),
    (ApiKey::AlterPartitionReassignments, versions(0, 1)),
    (ApiKey::ListPartitionReassignments, versions(0, 0)),
    (ApiKey::OffsetDelete, versions(0, 0)),
    (ApiKey::DescribeClientQuotas, versions(0, 1)),
    (ApiKey::AlterClientQuotas, versions(0, 1)),
    (ApiKey::DescribeUserScramCredentials, versions(0, 0)),
    (ApiKey::AlterUserScramCredentials, versions(0, 0)),
    (ApiKey::Vote, versions(0, 2)),
    (ApiKey::BeginQuorumEpoch, versions(0, 1)),
    (ApiKey::EndQuorumEpoch, versions(0, 1)),
    (ApiKey::DescribeQuorum, versions(0, 2)),
    (ApiKey::AlterPartition, versions(2, 3)),
    (ApiKey::UpdateFeatures, versions(0, 2)),
    (ApiKey::Envelope, versions(0, 0)),
    (ApiKey::FetchSnapshot, versions(0, 1)),
    (ApiKey::DescribeCluster, versions(0, 2)),
    (ApiKey::DescribeProducers, versions(0, 0)),
    (ApiKey::BrokerRegistration, versions(0, 4)),
    (ApiKey::BrokerHeartbeat, versions(0, 2)),
    (ApiKey::UnregisterBroker, versions(0, 0)),
    (ApiKey::DescribeTransactions, versions(0, 0)),
    (ApiKey::ListTransactions, versions(0, 2)),
    (ApiKey::AllocateProducerIds, versions(0, 0)),
    (ApiKey::ConsumerGroupHeartbeat, versions(0, 1)),
    (ApiKey::ConsumerGroupDescribe, versions(0, 1)),
    (ApiKey::ControllerRegistration, versions(0, 0)),
    (ApiKey::GetTelemetrySubscriptions, versions(0, 0)),
    (ApiKey::PushTelemetry, versions(0, 0)),
    (ApiKey::AssignReplicasToDirs, versions(0, 0)),
    (ApiKey::ListConfigResources, versions(0, 1)),
    (ApiKey::DescribeTopicPartitions, versions(0, 0)),
    (ApiKey::ShareGroupHeartbeat, versions(1, 1)),
    (ApiKey::ShareGroupDescribe, versions(1, 1)),
    (ApiKey::ShareFetch, versions(1, 2)),
    (ApiKey::ShareAcknowledge, versions(1, 2)),
    (ApiKey::AddRaftVoter, versions(0, 1)),
    (ApiKey::RemoveRaftVoter, versions(0, 0)),
    (ApiKey::UpdateRaftVoter, versions(0, 0)),
    (ApiKey::InitializeShareGroupState, versions(0, 0)),
    (ApiKey::ReadShareGroupState, versions(0, 0)),
    (ApiKey::WriteShareGroupState, versions(0, 1)),
    (ApiKey::DeleteShareGroupState, versions(0, 0)),
    (ApiKey::ReadShareGroupStateSummary, versions(0, 1)),
    (ApiKey::StreamsGroupHeartbeat, versions(0, 1)),
    (ApiKey::StreamsGroupDescribe, versions(0, 1)),
    (ApiKey::DescribeShareGroupOffsets, versions(0, 1)),
    (ApiKey::AlterShareGroupOffsets, versions(0, 0)),
    (ApiKey::DeleteShareGroupOffsets, versions(0, 0)),
    (ApiKey::StreamsGroupTopologyDescriptionUpdate, versions(0, 0)),
    (ApiKey::UnregisterController, versions(0, 0)),
];

/// The requests of [`between_brokers`]. They are served, but not advertised.
pub const BETWEEN_BROKERS: &[ApiKey] = &[ApiKey::SchemaRegistry, ApiKey::Console];

/// The versions in which each [own call](own_call) is served.
pub const OF_OWN_CALLS: VersionRange = versions(own_call::VERSION, own_call::VERSION);

/// The calls that brokers make for each transaction or acknowledgement, and that may therefore share a multiplexed connection. Their
/// responses are hardly larger than the requests, and a caller repeats one that gets no response.
pub const MULTIPLEXED: &[ApiKey] = &[
    ApiKey::AddPartitionsToTxn,
    ApiKey::WriteTxnMarkers,
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::DeleteShareGroupState,
    ApiKey::ReadShareGroupStateSummary,
];

/// Requests from brokers and other controllers. Only controllers' listeners serve them.
pub const OF_CONTROLLERS_ALONE: &[ApiKey] = &[
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::AlterPartition,
    ApiKey::Envelope,
    ApiKey::FetchSnapshot,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::AllocateProducerIds,
    ApiKey::ControllerRegistration,
    ApiKey::AssignReplicasToDirs,
    ApiKey::UpdateRaftVoter,
];

/// The APIs that every listener serves for itself, as in Apache Kafka. A controller's Fetch reads the metadata log.
const OF_EVERY_LISTENER: &[ApiKey] = &[
    ApiKey::Fetch,
    ApiKey::SaslHandshake,
    ApiKey::ApiVersions,
    ApiKey::DescribeAcls,
    ApiKey::DescribeConfigs,
    ApiKey::SaslAuthenticate,
    ApiKey::DescribeCluster,
];

/// The APIs that a broker forwards to a controller in another process, as in Apache Kafka.
pub const PASSED_ON: &[ApiKey] = &[
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::UnregisterBroker,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UnregisterController,
];

/// Whether a client may send `key` to a controller's listener. An own call whose route leads to a broker is refused by its handler.
pub fn is_for_controllers(key: ApiKey) -> bool {
    OF_EVERY_LISTENER.contains(&key) || PASSED_ON.contains(&key) || key.is_own_call()
}

/// Returns the versions in which `key` is served, or `None` if it is not served.
pub fn served(key: ApiKey) -> Option<VersionRange> {
    if key.is_own_call() {
        return Some(OF_OWN_CALLS);
    }
    SERVED.iter().find(|(served, _)| *served == key).map(|(_, range)| *range).or_else(|| {
        let only = versions(between_brokers::VERSION, between_brokers::VERSION);
        BETWEEN_BROKERS.contains(&key).then_some(only)
    })
}

/// Returns the versions that an ApiVersions response lists: those of [`SERVED`], but Produce from version 0.
///
/// librdkafka up to 2.x takes a broker that does not list Produce v0 for one too old to compress
/// (KAFKA-18659), so Apache Kafka lists versions it has not served since 4.0.
pub fn advertised() -> impl Iterator<Item = (ApiKey, VersionRange)> {
    SERVED.iter().map(|&(key, range)| match key {
        ApiKey::Produce => (key, VersionRange { min: 0, ..range }),
        _ => (key, range),
    })
}

const fn versions(min: i16, max: i16) -> VersionRange {
    VersionRange { min, max }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_within_the_codec() {
        assert!(SERVED.is_sorted_by_key(|(key, _)| *key as i16));
        for (key, range) in SERVED {
            let codec = key.in_codec().expect("it is Kafka's").valid_versions();
            assert!(codec.min == range.min && range.max <= codec.max, "{key:?}");
        }
    }

    #[test]
    fn produce_is_listed_from_0_but_served_from_3() {
        assert_eq!(served(ApiKey::Produce), Some(versions(3, 13)));
        assert!(advertised().any(|row| row == (ApiKey::Produce, versions(0, 13))));
        assert_eq!(advertised().count(), SERVED.len());
    }
}
