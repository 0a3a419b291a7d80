//! The table of sordini's own tagged fields, and the API keys of its quorum. Their numbers are far above Apache Kafka's, and never change.

use std::ops::RangeInclusive;

/// The keys from 20100 on are in [`crate::api::ApiKey`].
pub mod key {
    /// The first of the RPCs between controllers. It carries the messages that Raft does not see, such as pre-votes.
    pub const QUORUM_CONTROL: i16 = 20_000;
    pub const QUORUM_VOTE: i16 = 20_001;
    pub const QUORUM_APPEND_ENTRIES: i16 = 20_002;
    pub const QUORUM_INSTALL_SNAPSHOT: i16 = 20_003;
}

/// In 0.5.0 these tags carried the [own calls](crate::own_call). They are retired, and are not given out again.
pub const RETIRED_CALL_TAGS: RangeInclusive<i32> = 20_102..=20_109;

macro_rules! tags {
    ($($(#[$doc:meta])* $name:ident = $tag:literal in $($api:ident),+;)*) => {
        pub mod tag {
            $($(#[$doc])* pub const $name: i32 = $tag;)*
        }

        #[cfg(test)]
        const TAGS: &[(crate::api::ApiKey, i32)] = &[$($((crate::api::ApiKey::$api, $tag),)+)*];
    };
}

tags! {
    /// In the response: sordini's version, and the node's role in the quorum.
    PROGRAM = 20_000 in ApiVersions;
    /// In the request: the reports of a witness, possibly none. In the response: empty, if the controller takes reports.
    WITNESS_REPORTS = 20_000 in BrokerHeartbeat;
    /// Serves unclean recovery. In a registration: which logs are intact. In a heartbeat: the ends of the logs. In its response: the logs
    /// that must advance their start offsets.
    LOG_REPORTS = 20_001 in BrokerRegistration, BrokerHeartbeat;
    /// In the request: empty, to get a lease. In the response: the lease.
    LEASE = 20_002 in BrokerHeartbeat;
    /// In the request: the log directories that hang or are full.
    DISK_REPORT = 20_003 in BrokerHeartbeat;
    /// Empty in a heartbeat's response, if the controller wants a report of the load. An AssignReplicasToDirs request carries that.
    LOAD_REPORT = 20_004 in BrokerHeartbeat, AssignReplicasToDirs;
    // The tag 20_005 is retired, and is not given out again.
    /// In the request: the replica to elect. In each partition of the response: what it waits for.
    UNCLEAN_ELECTION = 20_006 in ElectLeaders;
    /// In a partition of the request: the leader epoch to exceed. Its ISR is empty, so any other controller refuses it.
    RAISE_LEADER_EPOCH = 20_007 in AlterPartition;
    /// In the request: the node to call back, if any. In the response: the outcome, and the state of the node that responds.
    CALL_BACK = 20_008 in DescribeCluster;
    /// In the request of a follower or a repair: empty. In the response: the producer state of the first partition, as a `.snapshot` file.
    PRODUCER_STATE = 20_009 in OffsetForLeaderEpoch;
    /// The start offset and the high watermark of each log in `LOG_REPORTS`.
    LOG_OFFSETS = 20_010 in BrokerHeartbeat;
    /// In the request: the logs that the sender has synced since a replica left their ISR.
    SYNCED_LOGS = 20_011 in BrokerHeartbeat;
    /// In the request: the partitions whose logs are damaged.
    DAMAGED_LOGS = 20_012 in BrokerHeartbeat;
    /// In a follower's request: empty. In the response: how far tombstones may be missing from the first partition.
    PURGES = 20_013 in OffsetForLeaderEpoch;
    /// In the request of a broker that repairs its log. It needs CLUSTER_ACTION in place of READ, and waits for no other repair. Empty, or
    /// the big-endian offset at which the wanted batches end. Only a request with that offset obeys the replication throttle.
    REPAIR = 20_014 in Fetch;
    /// Empty in the request of a leader, which lists the partitions that it has drained. The response lists those that it must hand over,
    /// and has the controller's metadata offset.
    HANDOVER = 20_015 in AlterPartition;
    /// Empty in the request of a broker that stops: the controller may move its leaderships, but must not fence it yet.
    REDIRECTS_CLIENTS = 20_016 in BrokerHeartbeat;
    /// Empty in the request of a node that reads a partition for itself. It also gets the batches that compaction has emptied.
    EMPTY_BATCHES = 20_017 in Fetch;
    /// Empty in the response to a broker's multiplexer. Later requests on that connection are served at the same time, and their
    /// responses come in any order.
    MULTIPLEXED = 20_018 in ApiVersions;
    /// The sender writes the audit log for this request, so the receiver does not. In the response to an envelope: 1 if the sender is also
    /// a broker, or else 0. Empty in the request of a broker that creates topics on demand.
    AUDITED = 20_019 in Envelope, CreateTopics;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{key::*, *};
    use crate::api::OWN_CALLS;

    #[test]
    fn no_tag_is_used_twice_in_one_api() {
        let mut seen = BTreeSet::new();
        for it in TAGS {
            assert!(seen.insert(it) && !RETIRED_CALL_TAGS.contains(&it.1), "{it:?}");
        }
    }

    #[test]
    fn no_key_is_used_twice() {
        let of_quorum =
            [QUORUM_CONTROL, QUORUM_VOTE, QUORUM_APPEND_ENTRIES, QUORUM_INSTALL_SNAPSHOT];
        assert!(of_quorum.is_sorted_by(|a, b| a + 1 == *b));
        let own: Vec<_> =
            (1000..i16::MAX).filter_map(|key| crate::api::ApiKey::try_from(key).ok()).collect();
        assert_eq!(own, [crate::api::versions::BETWEEN_BROKERS, OWN_CALLS].concat());
        assert!(own.iter().all(|it| it.is_own_call() == OWN_CALLS.contains(it)));
        assert!(own.iter().all(|it| !of_quorum.contains(&(*it as i16))));
    }
}
