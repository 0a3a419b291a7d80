//! Kafka's APIs by number, and the [`versions`] in which they are served.

pub mod versions;

use kafka_protocol::messages;

macro_rules! api_keys {
    ($($name:ident = $key:literal,)* [$($call:ident = $call_key:literal,)*]) => {
        /// An API of Apache Kafka 4.4, whether it is served or not, one of [`crate::between_brokers`], or an [own call](crate::own_call).
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum ApiKey {
            $($name = $key,)*
            $($call = $call_key,)*
        }

        /// The keys of sordini's [own calls](crate::own_call).
        pub const OWN_CALLS: &[ApiKey] = &[$(ApiKey::$call,)*];

        impl TryFrom<i16> for ApiKey {
            type Error = ();

            fn try_from(key: i16) -> Result<Self, ()> {
                match key {
                    $($key => Ok(Self::$name),)*
                    $($call_key => Ok(Self::$call),)*
                    _ => Err(()),
                }
            }
        }
    };
}

api_keys! {
    Produce = 0,
    Fetch = 1,
    ListOffsets = 2,
    Metadata = 3,
    OffsetCommit = 8,
    OffsetFetch = 9,
    FindCoordinator = 10,
    JoinGroup = 11,
    Heartbeat = 12,
    LeaveGroup = 13,
    SyncGroup = 14,
    DescribeGroups = 15,
    ListGroups = 16,
    SaslHandshake = 17,
    ApiVersions = 18,
    CreateTopics = 19,
    DeleteTopics = 20,
    DeleteRecords = 21,
    InitProducerId = 22,
    OffsetForLeaderEpoch = 23,
    AddPartitionsToTxn = 24,
    AddOffsetsToTxn = 25,
    EndTxn = 26,
    WriteTxnMarkers = 27,
    TxnOffsetCommit = 28,
    DescribeAcls = 29,
    CreateAcls = 30,
    DeleteAcls = 31,
    DescribeConfigs = 32,
    AlterConfigs = 33,
    AlterReplicaLogDirs = 34,
    DescribeLogDirs = 35,
    SaslAuthenticate = 36,
    CreatePartitions = 37,
    CreateDelegationToken = 38,
    RenewDelegationToken = 39,
    ExpireDelegationToken = 40,
    DescribeDelegationToken = 41,
    DeleteGroups = 42,
    ElectLeaders = 43,
    IncrementalAlterConfigs = 44,
    AlterPartitionReassignments = 45,
    ListPartitionReassignments = 46,
    OffsetDelete = 47,
    DescribeClientQuotas = 48,
    AlterClientQuotas = 49,
    DescribeUserScramCredentials = 50,
    AlterUserScramCredentials = 51,
    Vote = 52,
    BeginQuorumEpoch = 53,
    EndQuorumEpoch = 54,
    DescribeQuorum = 55,
    AlterPartition = 56,
    UpdateFeatures = 57,
    Envelope = 58,
    FetchSnapshot = 59,
    DescribeCluster = 60,
    DescribeProducers = 61,
    BrokerRegistration = 62,
    BrokerHeartbeat = 63,
    UnregisterBroker = 64,
    DescribeTransactions = 65,
    ListTransactions = 66,
    AllocateProducerIds = 67,
    ConsumerGroupHeartbeat = 68,
    ConsumerGroupDescribe = 69,
    ControllerRegistration = 70,
    GetTelemetrySubscriptions = 71,
    PushTelemetry = 72,
    AssignReplicasToDirs = 73,
    ListConfigResources = 74,
    DescribeTopicPartitions = 75,
    ShareGroupHeartbeat = 76,
    ShareGroupDescribe = 77,
    ShareFetch = 78,
    ShareAcknowledge = 79,
    AddRaftVoter = 80,
    RemoveRaftVoter = 81,
    UpdateRaftVoter = 82,
    InitializeShareGroupState = 83,
    ReadShareGroupState = 84,
    WriteShareGroupState = 85,
    DeleteShareGroupState = 86,
    ReadShareGroupStateSummary = 87,
    StreamsGroupHeartbeat = 88,
    StreamsGroupDescribe = 89,
    DescribeShareGroupOffsets = 90,
    AlterShareGroupOffsets = 91,
    DeleteShareGroupOffsets = 92,
    StreamsGroupTopologyDescriptionUpdate = 93,
    UnregisterController = 94,
    SchemaRegistry = 20_100,
    Console = 20_101,
    [
        // Clients send these calls.
        ListDeletedTopics = 20_200,
        UndeleteTopic = 20_201,
        CallBalancer = 20_202,
        ScrubTopic = 20_203,
        DescribeHealth = 20_204,
        CreateMirror = 20_205,
        StartMirror = 20_206,
        DrainMirror = 20_207,
        StopMirror = 20_208,
        DeleteMirror = 20_209,
        DescribeMirror = 20_210,
        ListMirrors = 20_211,
        DescribeMirrorOrigins = 20_212,
        ExportCredentials = 20_213,
        ImportCredential = 20_214,
        MatchCredentials = 20_215,
        DescribeMirrorStops = 20_216,
        SearchAudit = 20_220,
        // Only nodes send these calls.
        ReportDeletedCopies = 20_300,
        DecideUndelete = 20_301,
        ChangeMirror = 20_302,
        ReportMirrorProgress = 20_303,
        ReportMirrorRounds = 20_304,
        CommitMirroredOffsets = 20_305,
        RaiseMirroredStarts = 20_306,
        ReadLogTails = 20_307,
        ListMirroredOffsets = 20_320,
    ]
}

impl ApiKey {
    /// Whether the key is among [`OWN_CALLS`].
    pub fn is_own_call(self) -> bool {
        OWN_CALLS[0] <= self
    }

    /// Returns the key as the `kafka-protocol` crate knows it, or `None` for an API that only sordini has.
    pub fn in_codec(self) -> Option<messages::ApiKey> {
        messages::ApiKey::try_from(self as i16).ok()
    }

    /// Returns the header version of a request in `version`.
    pub fn request_header_version(self, version: i16) -> i16 {
        // Our own APIs are flexible from their first version on.
        self.in_codec().map_or(2, |key| key.request_header_version(version))
    }

    /// Returns the header version of a response in `version`.
    pub fn response_header_version(self, version: i16) -> i16 {
        self.in_codec().map_or(1, |key| key.response_header_version(version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_codec_calls_them_the_same() {
        let known = (0..=i16::from(i8::MAX)).filter_map(|key| messages::ApiKey::try_from(key).ok());
        let mut count = 0;
        for theirs in known {
            let ours = ApiKey::try_from(theirs as i16).expect("it is Kafka's");
            assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
            assert_eq!(ours.in_codec(), Some(theirs));
            count += 1;
        }
        assert!(80 < count);
        assert_eq!(ApiKey::Console.in_codec(), None);
    }
}
