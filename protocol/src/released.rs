//! Released names that the product no longer uses. Only programs outside this workspace do.
//!
//! The enums here can be matched in full, so they keep the APIs of 0.4.0. To their functions a later API is one that is not served.

pub(crate) mod root {
    use kafka_protocol::messages;

    use crate::api;

    macro_rules! released_keys {
        ($($name:ident = $key:literal,)*) => {
            /// An API of Apache Kafka 4.4, whether it is served or not, or one of [`crate::between_brokers`].
            #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
            pub enum ApiKey {
                $($name = $key,)*
            }

            impl ApiKey {
                const fn from_number(key: i16) -> Option<Self> {
                    match key {
                        $($key => Some(Self::$name),)*
                        _ => None,
                    }
                }
            }

            impl From<ApiKey> for api::ApiKey {
                fn from(key: ApiKey) -> Self {
                    match key {
                        $(ApiKey::$name => Self::$name,)*
                    }
                }
            }
        };
    }

    released_keys! {
        Produce = 0, Fetch = 1, ListOffsets = 2, Metadata = 3, OffsetCommit = 8, OffsetFetch = 9, FindCoordinator = 10,
        JoinGroup = 11, Heartbeat = 12, LeaveGroup = 13, SyncGroup = 14, DescribeGroups = 15, ListGroups = 16, SaslHandshake = 17,
        ApiVersions = 18, CreateTopics = 19, DeleteTopics = 20, DeleteRecords = 21, InitProducerId = 22,
        OffsetForLeaderEpoch = 23, AddPartitionsToTxn = 24, AddOffsetsToTxn = 25, EndTxn = 26, WriteTxnMarkers = 27,
        TxnOffsetCommit = 28, DescribeAcls = 29, CreateAcls = 30, DeleteAcls = 31, DescribeConfigs = 32, AlterConfigs = 33,
        AlterReplicaLogDirs = 34, DescribeLogDirs = 35, SaslAuthenticate = 36, CreatePartitions = 37,
        CreateDelegationToken = 38, RenewDelegationToken = 39, ExpireDelegationToken = 40, DescribeDelegationToken = 41,
        DeleteGroups = 42, ElectLeaders = 43, IncrementalAlterConfigs = 44, AlterPartitionReassignments = 45,
        ListPartitionReassignments = 46, OffsetDelete = 47, DescribeClientQuotas = 48, AlterClientQuotas = 49,
        DescribeUserScramCredentials = 50, AlterUserScramCredentials = 51, Vote = 52, BeginQuorumEpoch = 53,
        EndQuorumEpoch = 54, DescribeQuorum = 55, AlterPartition = 56, UpdateFeatures = 57, Envelope = 58, FetchSnapshot = 59,
        DescribeCluster = 60, DescribeProducers = 61, BrokerRegistration = 62, BrokerHeartbeat = 63, UnregisterBroker = 64,
        DescribeTransactions = 65, ListTransactions = 66, AllocateProducerIds = 67, ConsumerGroupHeartbeat = 68,
        ConsumerGroupDescribe = 69, ControllerRegistration = 70, GetTelemetrySubscriptions = 71, PushTelemetry = 72,
        AssignReplicasToDirs = 73, ListConfigResources = 74, DescribeTopicPartitions = 75, ShareGroupHeartbeat = 76,
        ShareGroupDescribe = 77, ShareFetch = 78, ShareAcknowledge = 79, AddRaftVoter = 80, RemoveRaftVoter = 81,
        UpdateRaftVoter = 82, InitializeShareGroupState = 83, ReadShareGroupState = 84, WriteShareGroupState = 85,
        DeleteShareGroupState = 86, ReadShareGroupStateSummary = 87, StreamsGroupHeartbeat = 88, StreamsGroupDescribe = 89,
        DescribeShareGroupOffsets = 90, AlterShareGroupOffsets = 91, DeleteShareGroupOffsets = 92,
        StreamsGroupTopologyDescriptionUpdate = 93, UnregisterController = 94, SchemaRegistry = 20_100, Console = 20_101,
    }

    impl api::ApiKey {
        /// Returns the key for a field of a released type, or `None` if the API is newer than that type.
        pub const fn as_released(self) -> Option<ApiKey> {
            ApiKey::from_number(self as i16)
        }
    }

    impl TryFrom<i16> for ApiKey {
        type Error = ();

        fn try_from(key: i16) -> Result<Self, ()> {
            Self::from_number(key).ok_or(())
        }
    }

    impl ApiKey {
        /// Returns the key as the `kafka-protocol` crate knows it, or `None` for an API that the crate lacks.
        pub fn in_codec(self) -> Option<messages::ApiKey> {
            api::ApiKey::from(self).in_codec()
        }

        /// Returns the header version of a request in `version`.
        pub fn request_header_version(self, version: i16) -> i16 {
            api::ApiKey::from(self).request_header_version(version)
        }

        /// Returns the header version of a response in `version`.
        pub fn response_header_version(self, version: i16) -> i16 {
            api::ApiKey::from(self).response_header_version(version)
        }
    }

    /// The APIs that are served, and their versions.
    pub mod versions {
        use super::ApiKey;
        use crate::api::versions as current;
        pub use crate::api::versions::VersionRange as Range;

        /// Copies the rows of a table whose key was released. A constant cannot allocate, so it keeps the start of an array.
        macro_rules! released_rows {
            ($table:expr, $filler:expr, |$row:pat_param| $key:ident => $copy:expr, $type:ty) => {{
                const ROWS: ([$type; $table.len()], usize) = {
                    let mut rows = [$filler; $table.len()];
                    let mut count = 0;
                    let mut rest = $table;
                    while let &[$row, ref tail @ ..] = rest {
                        if let Some($key) = $key.as_released() {
                            rows[count] = $copy;
                            count += 1;
                        }
                        rest = tail;
                    }
                    (rows, count)
                };
                ROWS.0.split_at(ROWS.1).0
            }};
            ($keys:expr) => {
                released_rows!($keys, ApiKey::Produce, |key| key => key, ApiKey)
            };
        }

        /// The APIs that are served and their versions, in the order of their keys.
        pub const SERVED: &[(ApiKey, Range)] = released_rows!(
            current::SERVED,
            (ApiKey::Produce, Range { min: 0, max: 0 }),
            |(key, range)| key => (key, range),
            (ApiKey, Range)
        );
        /// The requests of [`crate::between_brokers`]. They are served, but not advertised.
        pub const BETWEEN_BROKERS: &[ApiKey] = released_rows!(current::BETWEEN_BROKERS);
        /// Requests from brokers and other controllers. Only controllers' listeners serve them.
        pub const OF_CONTROLLERS_ALONE: &[ApiKey] = released_rows!(current::OF_CONTROLLERS_ALONE);
        /// The other APIs that a controller's listener serves.
        pub const OF_CONTROLLERS: &[ApiKey] = released_rows!(current::OF_CONTROLLERS);
        /// The APIs that a broker forwards to a controller in another process.
        pub const PASSED_ON: &[ApiKey] = released_rows!(current::PASSED_ON);

        /// Returns the versions in which `key` is served, or `None` if it is not served.
        pub fn served(key: ApiKey) -> Option<Range> {
            current::served(key.into())
        }

        /// Returns the version in which the codec encodes and decodes the messages of `version` that it can handle.
        pub fn in_codec(key: ApiKey, version: i16) -> i16 {
            current::in_codec(key.into(), version)
        }

        /// Returns the versions that an ApiVersions response lists.
        pub fn advertised() -> impl Iterator<Item = (ApiKey, Range)> {
            current::advertised().filter_map(|(key, range)| Some((key.as_released()?, range)))
        }
    }
}

pub(crate) mod request {
    use bytes::Bytes;
    use kafka_protocol::{messages::RequestKind, protocol::StrBytes};

    use crate::{
        ApiKey, between_brokers,
        error::DecodeError,
        kraft, messages,
        request::{DecodedRequest, RequestBody, RequestHeader, parse},
        share, streams,
    };

    /// The header of a request.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Header {
        pub api_key: ApiKey,
        pub version: i16,
        /// The client's number for the request, which the response repeats.
        pub correlation_id: i32,
        /// The client's `client.id`. It shares the frame's memory, so copy it to keep it.
        pub client_id: Option<StrBytes>,
    }

    impl From<&Header> for RequestHeader {
        fn from(header: &Header) -> Self {
            let Header { api_key, version, correlation_id, client_id } = header.clone();
            Self { api_key: api_key.into(), version, correlation_id, client_id }
        }
    }

    /// A request of a supported version, or an ApiVersions request of an unknown one.
    #[derive(Debug, Clone, PartialEq)]
    pub struct Request {
        pub header: Header,
        pub body: Body,
    }

    macro_rules! released_bodies {
        ($($name:ident($type:ty),)*) => {
            /// The body of a request. Most bodies are types of the `kafka-protocol` crate, in [`Self::Codec`].
            #[derive(Debug, Clone, PartialEq)]
            pub enum Body {
                $($name($type),)*
            }

            fn released_body(body: RequestBody) -> Option<Body> {
                match body {
                    $(RequestBody::$name(request) => Some(Body::$name(request)),)*
                    #[allow(unreachable_patterns, reason = "a new body needs no change here")]
                    _ => None,
                }
            }
        };
    }

    released_bodies! {
        ApiVersions(messages::ApiVersionsRequest),
        WriteTxnMarkers(messages::WriteTxnMarkersRequest),
        TxnOffsetCommit(messages::TxnOffsetCommitRequest),
        ShareFetch(share::ShareFetchRequest),
        ShareAcknowledge(share::ShareAcknowledgeRequest),
        WriteShareGroupState(share::WriteShareGroupStateRequest),
        StreamsGroupHeartbeat(streams::StreamsGroupHeartbeatRequest),
        StreamsGroupDescribe(streams::StreamsGroupDescribeRequest),
        StreamsGroupTopologyDescriptionUpdate(streams::StreamsGroupTopologyDescriptionUpdateRequest),
        UnregisterController(kraft::UnregisterControllerRequest),
        SchemaRegistry(between_brokers::SchemaRegistryRequest),
        Console(between_brokers::ConsoleRequest),
        Codec(RequestKind),
    }

    /// Decodes a frame without its length prefix. Strings and record batches in the result share the frame's memory.
    pub fn decode(frame: Bytes) -> Result<Request, DecodeError> {
        let DecodedRequest { header, body } = parse(frame)?;
        let RequestHeader { api_key, version, correlation_id, client_id, .. } = header;
        let Some((api_key, body)) = api_key.as_released().zip(released_body(body)) else {
            return Err(DecodeError::new(format!("{api_key:?} version {version} is not served")));
        };
        Ok(Request { header: Header { api_key, version, correlation_id, client_id }, body })
    }
}

pub(crate) mod response {
    pub use crate::response::EncodedResponse as Encoded;
    use bytes::Bytes;
    use kafka_protocol::messages::ResponseKind;

    use crate::{
        between_brokers,
        fetch::FetchResponse,
        kraft,
        messages::{DescribeLogDirsResponse, TxnOffsetCommitResponse},
        request::Header,
        response::{fetch_to_frame, to_frame},
        schema::EncodeError,
        share, streams,
    };

    /// Encodes a response that has no file ranges, with its size and its header.
    pub fn encode(header: &Header, body: &ResponseKind) -> Result<Bytes, EncodeError> {
        to_frame(&header.into(), body)
    }

    /// Like [`encode`], for a Fetch response whose records may be in files.
    pub fn encode_fetch(header: &Header, body: &FetchResponse) -> Result<Encoded, EncodeError> {
        fetch_to_frame(&header.into(), body)
    }

    macro_rules! released_responses {
        ($($type:ty,)*) => {$(
            impl $type {
                /// Encodes the response with its size and its header.
                pub fn encode(&self, header: &Header) -> Result<Encoded, EncodeError> {
                    self.to_frame(&header.into())
                }
            }
        )*};
    }

    released_responses! {
        DescribeLogDirsResponse,
        TxnOffsetCommitResponse,
        between_brokers::ConsoleResponse,
        between_brokers::SchemaRegistryResponse,
        kraft::UnregisterControllerResponse,
        share::DescribeShareGroupOffsetsResponse,
        share::ReadShareGroupStateSummaryResponse,
        share::ShareAcknowledgeResponse,
        share::ShareFetchResponse,
        streams::StreamsGroupDescribeResponse,
        streams::StreamsGroupHeartbeatResponse,
        streams::StreamsGroupTopologyDescriptionUpdateResponse,
    }

    #[deprecated = "use the `encode` of the response"]
    pub fn encode_txn_offset_commit(
        header: &Header,
        body: &TxnOffsetCommitResponse,
    ) -> Result<Bytes, EncodeError> {
        body.encode(header).map(|encoded| encoded.head)
    }

    #[deprecated = "use the `encode` of the response"]
    pub fn encode_log_dirs(
        header: &Header,
        body: &DescribeLogDirsResponse,
    ) -> Result<Bytes, EncodeError> {
        body.encode(header).map(|encoded| encoded.head)
    }
}

pub(crate) mod validate {
    pub use crate::validate::{
        BatchRefusal as Refusal, BatchSummary as Summary, ValidationRules as Rules,
    };
    use crate::{
        batch::Batch,
        validate::{BatchRefusal, BatchSummary, ValidationRules, inspected_batch},
    };

    #[deprecated = "use `inspected_batch`"]
    pub fn client_batch(
        batch: &Batch,
        rules: &ValidationRules,
    ) -> Result<BatchSummary, BatchRefusal> {
        inspected_batch(batch, rules, None)
    }
}

pub(crate) mod batch {
    pub use crate::batch::{BatchBuilder as Builder, BatchHeader as Header};
}

pub(crate) mod compression {
    pub use crate::compression::Decompressor as Reader;
}

pub(crate) mod frame {
    pub use crate::frame::{FrameBuffer as Inbox, FrameTooLarge as TooLarge};
}

pub(crate) mod record {
    pub use crate::record::{RecordView as View, RecordViews as Views};
}

pub(crate) mod records {
    pub use crate::records::EncodedRecord as Encoded;
}
