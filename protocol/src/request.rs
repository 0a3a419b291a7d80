//! Decodes a frame into a request header and a typed body. If that fails, the connection is closed.
//!
//! Versions are checked here and nowhere else, so every decoded request is of a supported version. An unknown version closes the
//! connection, as in Apache Kafka.
//!
//! The one exception is an ApiVersions request of an unknown version, which is decoded with that version and an empty body. Its handler
//! responds with UNSUPPORTED_VERSION and the supported versions, and [`crate::response`] encodes that response in version 0.

use bytes::{Buf, Bytes};
use kafka_protocol::{
    messages::{ApiVersionsRequest, RequestKind},
    protocol::StrBytes,
};

use crate::{
    api::{ApiKey, versions},
    between_brokers::{ConsoleRequest, SchemaRegistryRequest},
    error::DecodeError,
    own_call::CallRequest,
    shape::{self, BodySummary},
};

pub use crate::shape::ELEMENTS_MAX;

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: ApiKey,
    pub version: i16,
    /// The client's number for the request, which the response repeats.
    pub correlation_id: i32,
    /// The client's `client.id`. It shares the frame's memory, so copy it to keep it.
    pub client_id: Option<StrBytes>,
}

/// A request of a supported version, or an ApiVersions request of an unknown one.
#[derive(Debug, Clone, PartialEq)]
pub struct DecodedRequest {
    pub header: RequestHeader,
    pub body: RequestBody,
}

/// The body of a request.
#[derive(Debug, Clone, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly every request is of the large variant, and a box would cost it an allocation"
)]
pub enum RequestBody {
    SchemaRegistry(SchemaRegistryRequest),
    Console(ConsoleRequest),
    OwnCall(ApiKey, CallRequest),
    /// One of Kafka's requests, as a type of the `kafka-protocol` crate.
    Codec(RequestKind),
}

/// A request whose structure has been checked and whose decoded size is known, but whose body is not decoded yet.
#[derive(Debug, Clone)]
pub struct CheckedRequest {
    header: RequestHeader,
    /// `None` for an ApiVersions request of an unknown version.
    body: Option<Bytes>,
    summary: BodySummary,
}

/// Decodes a frame without its length prefix.
///
/// Bytes after the request are ignored, as in Apache Kafka 4.4.0.
///
/// Strings and record batches in the result share the frame's memory.
///
/// A request with more than [`ELEMENTS_MAX`] elements is an error, and nothing is allocated for it.
pub fn parse(frame: Bytes) -> Result<DecodedRequest, DecodeError> {
    check(frame)?.decode()
}

/// Returns the API key and the client id of a frame that may be incomplete. Nothing else is checked.
pub fn peek(frame: &[u8]) -> Option<(ApiKey, &[u8])> {
    let (&[key_high, key_low, .., size_high, size_low], rest) = frame.split_first_chunk::<10>()?;
    let api_key = ApiKey::try_from(i16::from_be_bytes([key_high, key_low])).ok()?;
    let size = usize::try_from(i16::from_be_bytes([size_high, size_low])).unwrap_or(0);
    Some((api_key, rest.get(..size)?))
}

/// Does the first half of [`parse`]: it reads the header and counts the elements of the body.
pub fn check(mut frame: Bytes) -> Result<CheckedRequest, DecodeError> {
    // The API key, the version and the correlation id are at the same position in every header version.
    if frame.len() < 8 {
        return Err(DecodeError::new(format!(
            "a frame of {} bytes has no request header",
            frame.len()
        )));
    }
    let key = frame.get_i16();
    let version = frame.get_i16();
    let correlation_id = frame.get_i32();
    let api_key = ApiKey::try_from(key)
        .map_err(|()| DecodeError::new(format!("unknown API key {key} (version {version})")))?;
    let served = versions::served(api_key).ok_or_else(|| {
        DecodeError::new(format!("{api_key:?} is not served (version {version})"))
    })?;

    let header = RequestHeader { api_key, version, correlation_id, client_id: None };
    if !served.contains(version) {
        if api_key == ApiKey::ApiVersions {
            return Ok(CheckedRequest { header, body: None, summary: BodySummary::default() });
        }
        return Err(DecodeError::new(format!("{api_key:?} version {version} is not served")));
    }

    let client_id = client_id(&mut frame)?;
    if api_key.request_header_version(version) >= 2 {
        let mut rest = &frame[..];
        shape::skip_tagged_fields(&mut rest)?;
        let skipped = frame.len() - rest.len();
        frame.advance(skipped);
    }
    let summary = if api_key.is_own_call() || versions::BETWEEN_BROKERS.contains(&api_key) {
        // These requests have no arrays.
        Ok(BodySummary::default())
    } else {
        shape::check(api_key, version, &frame)
    };
    Ok(CheckedRequest {
        summary: summary.map_err(|err| invalid(&header, &err))?,
        header: RequestHeader { client_id, ..header },
        body: Some(frame),
    })
}

impl CheckedRequest {
    pub fn header(&self) -> &RequestHeader {
        &self.header
    }

    /// Returns the number of elements as [`ELEMENTS_MAX`] counts them, including those of a request that this one forwards for another
    /// node.
    pub fn elements(&self) -> usize {
        let forwarded = self.forwarded().and_then(|frame| check(frame).ok());
        self.summary.elements + forwarded.map_or(0, |request| request.summary.elements)
    }

    /// Whether [`Self::decode`] copies the body. It does so to rewrite negative sizes other than -1, which `kafka-protocol` does not accept
    /// as null.
    pub fn copies_frame(&self) -> bool {
        !self.summary.nulls.is_empty()
    }

    /// Does the second half of [`parse`].
    pub fn decode(self) -> Result<DecodedRequest, DecodeError> {
        let CheckedRequest { header, body, summary } = self;
        let body = match body {
            None => Ok(RequestBody::Codec(ApiVersionsRequest::default().into())),
            Some(body) if summary.nulls.is_empty() => decode_body(&header, body),
            Some(body) => decode_body(&header, shape::with_nulls(&body, &summary.nulls)),
        };
        let body = body.map_err(|err| invalid(&header, &err))?;
        Ok(DecodedRequest { header, body })
    }

    fn forwarded(&self) -> Option<Bytes> {
        if !matches!(self.header.api_key, ApiKey::Envelope | ApiKey::Console) {
            return None;
        }
        match self.clone().decode().ok()?.body {
            RequestBody::Codec(RequestKind::Envelope(envelope)) => Some(envelope.request_data),
            RequestBody::Console(console) if console.query.is_none() => Some(console.body),
            _ => None,
        }
    }
}

#[cold]
fn invalid(
    RequestHeader { api_key, version, .. }: &RequestHeader,
    err: &DecodeError,
) -> DecodeError {
    DecodeError::new(format!("{api_key:?} request v{version}: {err}"))
}

/// Rewrites null metrics in a PushTelemetry request as empty ones. librdkafka before 2.10.1 sends null when it has no metrics, although the
/// field is not nullable.
fn with_empty_metrics(push: Bytes) -> Bytes {
    /// The fields before the metrics have a fixed size.
    const METRICS_AT: usize = 22;
    match push.split_at_checked(METRICS_AT) {
        // The new end of the body is an empty byte string, followed by no tagged fields.
        Some((fields, [0, ..])) => [fields, &[1, 0]].concat().into(),
        _ => push,
    }
}

fn decode_body(header: &RequestHeader, mut frame: Bytes) -> Result<RequestBody, DecodeError> {
    let api_key = header.api_key;
    let version = header.version;
    if api_key == ApiKey::PushTelemetry {
        frame = with_empty_metrics(frame);
    }
    match api_key {
        ApiKey::SchemaRegistry => {
            SchemaRegistryRequest::decode(&mut frame, version).map(RequestBody::SchemaRegistry)
        }
        ApiKey::Console => ConsoleRequest::decode(&mut frame, version).map(RequestBody::Console),
        _ if api_key.is_own_call() => {
            CallRequest::decode(&mut frame, version).map(|call| RequestBody::OwnCall(api_key, call))
        }
        _ => {
            let key = api_key.in_codec().ok_or_else(|| DecodeError::new("it has no table"))?;
            let body = RequestKind::decode(key, &mut frame, version);
            body.map(RequestBody::Codec).map_err(|err| DecodeError::new(err.to_string()))
        }
    }
}

/// Reads the client id, which has an i16 size in front in every header version, even the flexible one. Invalid UTF-8 is replaced, as in
/// Apache Kafka.
fn client_id(frame: &mut Bytes) -> Result<Option<StrBytes>, DecodeError> {
    let truncated = || DecodeError::new("the request header ends inside the client id");
    let size = frame.try_get_i16().map_err(|_| truncated())?;
    let Ok(size) = usize::try_from(size) else {
        return Ok(None);
    };
    if size > frame.len() {
        return Err(truncated());
    }
    let bytes = frame.split_to(size);
    let replaced = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned().into();
    let client_id = StrBytes::from_utf8(bytes.clone()).unwrap_or_else(|_| replaced(&bytes));
    Ok(Some(client_id))
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, BytesMut};
    use kafka_protocol::{
        messages::{self, MetadataRequest, ProduceRequest},
        protocol::Encodable,
    };

    use super::*;

    #[test]
    fn every_version_served_of_every_api_is_understood() {
        for (key, range) in versions::SERVED {
            for version in range.min..=range.max {
                let body = empty(*key, version);
                let frame = frame(*key, version, &body);
                let request =
                    parse(frame).unwrap_or_else(|err| panic!("{key:?} v{version}: {err}"));
                assert_eq!(request.header.api_key, *key);
                assert_eq!((request.header.version, request.header.correlation_id), (version, 7));
                assert_eq!(request.header.client_id.as_deref(), Some("me"));
            }
        }
    }

    #[test]
    fn short_unknown_and_unserved_frames_are_refused() {
        for size in 0..8 {
            assert!(parse(vec![0; size].into()).is_err());
        }
        let refused = |key: i16, version: i16| {
            let mut frame = BytesMut::new();
            frame.put_i16(key);
            frame.put_i16(version);
            frame.put_i32(1);
            frame.put_i16(-1);
            parse(frame.freeze()).unwrap_err().to_string()
        };
        assert_eq!(refused(-1, 0), "unknown API key -1 (version 0)");
        assert_eq!(refused(999, 0), "unknown API key 999 (version 0)");
        assert_eq!(refused(0, 2), "Produce version 2 is not served");
        assert_eq!(refused(3, -1), "Metadata version -1 is not served");
    }

    #[test]
    fn an_api_versions_request_from_the_future_reaches_its_handler() {
        let mut frame = BytesMut::new();
        frame.put_i16(18);
        frame.put_i16(99);
        frame.put_i32(7);
        frame.put_slice(b"whatever a later version puts here");
        let request = parse(frame.freeze()).unwrap();
        assert_eq!(request.header.version, 99);
        assert_eq!(request.header.correlation_id, 7);
        assert_eq!(request.body, RequestBody::Codec(ApiVersionsRequest::default().into()));
    }

    #[test]
    fn a_frame_cut_anywhere_is_refused_and_one_that_goes_on_is_not() {
        for (key, range) in versions::SERVED {
            for version in range.min..=range.max {
                let whole = frame(*key, version, &empty(*key, version));
                for size in 0..whole.len() {
                    assert!(
                        parse(whole.slice(..size)).is_err(),
                        "{key:?} v{version} cut to {size}"
                    );
                }
                let longer = [&whole[..], b"\0"].concat();
                assert!(parse(longer.into()).is_ok(), "{key:?} v{version} and a byte");
            }
        }
    }

    #[test]
    fn a_client_may_call_itself_anything() {
        let client_id = |id: &[u8]| {
            let key = [0, 3, 0, 1, 0, 0, 0, 7];
            let frame = [&key, id, &0i32.to_be_bytes()].concat();
            parse(frame.into()).unwrap().header.client_id
        };
        // Apache Kafka 4.4.0 was observed to accept these ids in the same way.
        assert_eq!(client_id(b"\0\x03a\xffb").as_deref(), Some("a\u{fffd}b"));
        assert_eq!(client_id(b"\0\0").as_deref(), Some(""));
        assert_eq!(client_id(b"\xff\xff"), None);
        assert_eq!(client_id(b"\x80\0"), None);
    }

    #[test]
    fn any_negative_size_is_null_where_null_may_be() {
        let metadata = |version: u8, count: i32| {
            let key = [0, 3, 0, version, 0, 0, 0, 7, 0xff, 0xff];
            let frame = [&key[..], &count.to_be_bytes()].concat();
            parse(frame.into()).map(|request| request.body)
        };
        for count in [-1, -2, i32::MIN] {
            let Ok(RequestBody::Codec(RequestKind::Metadata(decoded))) = metadata(1, count) else {
                panic!("not a Metadata request");
            };
            assert_eq!(decoded.topics, None, "{count}");
        }
        // ListOffsets: replica -1, and topics that may not be null.
        for count in [-1i32, -7] {
            let key = [0, 2, 0, 1, 0, 0, 0, 7, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
            let frame = [&key[..], &count.to_be_bytes()].concat();
            assert!(parse(frame.into()).is_err(), "{count}");
        }
    }

    #[test]
    fn records_are_views_into_the_frame() {
        let mut produce = ProduceRequest::default();
        let partition = messages::produce_request::PartitionProduceData::default()
            .with_records(Some(Bytes::from_static(b"records")));
        let topic = messages::produce_request::TopicProduceData::default()
            .with_partition_data(vec![partition]);
        produce.topic_data.push(topic);
        let mut body = BytesMut::new();
        produce.encode(&mut body, 9).unwrap();
        let frame = frame(ApiKey::Produce, 9, &body);
        let inside = frame.as_ptr_range();
        let RequestBody::Codec(RequestKind::Produce(decoded)) = parse(frame.clone()).unwrap().body
        else {
            panic!("not a Produce request");
        };
        let records = decoded.topic_data[0].partition_data[0].records.clone().unwrap();
        assert!(inside.contains(&records.as_ptr()));
        assert_eq!(decoded, produce);
    }

    #[test]
    fn null_topics_are_understood_where_the_version_has_them() {
        let mut body = BytesMut::new();
        MetadataRequest::default().with_topics(None).encode(&mut body, 12).unwrap();
        let RequestBody::Codec(RequestKind::Metadata(decoded)) =
            parse(frame(ApiKey::Metadata, 12, &body)).unwrap().body
        else {
            panic!("not a Metadata request");
        };
        assert_eq!(decoded.topics, None);
    }

    fn frame(key: ApiKey, version: i16, body: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        messages::RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(7)
            .with_client_id(Some(StrBytes::from_static_str("me")))
            .encode(&mut frame, key.request_header_version(version))
            .unwrap();
        frame.extend_from_slice(body);
        frame.freeze()
    }

    /// Returns a body with all fields at their defaults.
    fn empty(key: ApiKey, version: i16) -> Bytes {
        use kafka_protocol::messages as m;
        fn encoded(message: &impl Encodable, version: i16) -> Bytes {
            let mut out = BytesMut::new();
            message.encode(&mut out, version).unwrap();
            out.freeze()
        }
        macro_rules! encode {
            ($($key:ident $request:ident,)*) => {
                match key {
                    $(ApiKey::$key => encoded(&m::$request::default(), version),)*
                    _ => panic!("{key:?} is not served"),
                }
            };
        }
        encode! {
            Produce ProduceRequest,
            Fetch FetchRequest,
            ListOffsets ListOffsetsRequest,
            Metadata MetadataRequest,
            OffsetCommit OffsetCommitRequest,
            OffsetFetch OffsetFetchRequest,
            FindCoordinator FindCoordinatorRequest,
            OffsetDelete OffsetDeleteRequest,
            DeleteGroups DeleteGroupsRequest,
            JoinGroup JoinGroupRequest,
            SyncGroup SyncGroupRequest,
            Heartbeat HeartbeatRequest,
            LeaveGroup LeaveGroupRequest,
            ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest,
            ConsumerGroupDescribe ConsumerGroupDescribeRequest,
            DescribeGroups DescribeGroupsRequest,
            ListGroups ListGroupsRequest,
            CreateTopics CreateTopicsRequest,
            DeleteTopics DeleteTopicsRequest,
            DeleteRecords DeleteRecordsRequest,
            InitProducerId InitProducerIdRequest,
            OffsetForLeaderEpoch OffsetForLeaderEpochRequest,
            AddPartitionsToTxn AddPartitionsToTxnRequest,
            AddOffsetsToTxn AddOffsetsToTxnRequest,
            EndTxn EndTxnRequest,
            DescribeAcls DescribeAclsRequest,
            CreateAcls CreateAclsRequest,
            DeleteAcls DeleteAclsRequest,
            SaslHandshake SaslHandshakeRequest,
            SaslAuthenticate SaslAuthenticateRequest,
            CreateDelegationToken CreateDelegationTokenRequest,
            RenewDelegationToken RenewDelegationTokenRequest,
            ExpireDelegationToken ExpireDelegationTokenRequest,
            DescribeDelegationToken DescribeDelegationTokenRequest,
            DescribeUserScramCredentials DescribeUserScramCredentialsRequest,
            AlterUserScramCredentials AlterUserScramCredentialsRequest,
            WriteTxnMarkers WriteTxnMarkersRequest,
            DescribeTransactions DescribeTransactionsRequest,
            ListTransactions ListTransactionsRequest,
            DescribeConfigs DescribeConfigsRequest,
            AlterConfigs AlterConfigsRequest,
            GetTelemetrySubscriptions GetTelemetrySubscriptionsRequest,
            PushTelemetry PushTelemetryRequest,
            AlterReplicaLogDirs AlterReplicaLogDirsRequest,
            DescribeLogDirs DescribeLogDirsRequest,
            CreatePartitions CreatePartitionsRequest,
            ElectLeaders ElectLeadersRequest,
            IncrementalAlterConfigs IncrementalAlterConfigsRequest,
            AlterPartitionReassignments AlterPartitionReassignmentsRequest,
            ListPartitionReassignments ListPartitionReassignmentsRequest,
            DescribeClientQuotas DescribeClientQuotasRequest,
            AlterClientQuotas AlterClientQuotasRequest,
            Vote VoteRequest,
            BeginQuorumEpoch BeginQuorumEpochRequest,
            EndQuorumEpoch EndQuorumEpochRequest,
            DescribeQuorum DescribeQuorumRequest,
            AlterPartition AlterPartitionRequest,
            UpdateFeatures UpdateFeaturesRequest,
            Envelope EnvelopeRequest,
            FetchSnapshot FetchSnapshotRequest,
            DescribeCluster DescribeClusterRequest,
            DescribeProducers DescribeProducersRequest,
            BrokerRegistration BrokerRegistrationRequest,
            BrokerHeartbeat BrokerHeartbeatRequest,
            UnregisterBroker UnregisterBrokerRequest,
            AllocateProducerIds AllocateProducerIdsRequest,
            ControllerRegistration ControllerRegistrationRequest,
            AssignReplicasToDirs AssignReplicasToDirsRequest,
            ListConfigResources ListConfigResourcesRequest,
            DescribeTopicPartitions DescribeTopicPartitionsRequest,
            ShareGroupHeartbeat ShareGroupHeartbeatRequest,
            ShareGroupDescribe ShareGroupDescribeRequest,
            ShareFetch ShareFetchRequest,
            ShareAcknowledge ShareAcknowledgeRequest,
            RemoveRaftVoter RemoveRaftVoterRequest,
            UpdateRaftVoter UpdateRaftVoterRequest,
            InitializeShareGroupState InitializeShareGroupStateRequest,
            ReadShareGroupState ReadShareGroupStateRequest,
            WriteShareGroupState WriteShareGroupStateRequest,
            DeleteShareGroupState DeleteShareGroupStateRequest,
            ReadShareGroupStateSummary ReadShareGroupStateSummaryRequest,
            DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest,
            AlterShareGroupOffsets AlterShareGroupOffsetsRequest,
            DeleteShareGroupOffsets DeleteShareGroupOffsetsRequest,
            ApiVersions ApiVersionsRequest,
            TxnOffsetCommit TxnOffsetCommitRequest,
            StreamsGroupHeartbeat StreamsGroupHeartbeatRequest,
            StreamsGroupDescribe StreamsGroupDescribeRequest,
            StreamsGroupTopologyDescriptionUpdate StreamsGroupTopologyDescriptionUpdateRequest,
            AddRaftVoter AddRaftVoterRequest,
            UnregisterController UnregisterControllerRequest,
        }
    }
}
