//! The bytes of the messages that are newest in Apache Kafka 4.4, as the broker reads and writes them.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, BrokerHeartbeatRequest, DeleteGroupsResponse, DescribeLogDirsResponse,
        DescribeShareGroupOffsetsResponse, GroupId, ReadShareGroupStateSummaryResponse,
        RequestKind, ResponseKind, ShareAcknowledgeResponse, StreamsGroupDescribeResponse,
        StreamsGroupHeartbeatResponse, TopicName, TxnOffsetCommitResponse,
        delete_groups_response::DeletableGroupResult,
        describe_log_dirs_response::{
            DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
        },
        describe_share_group_offsets_response::{
            DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
            DescribeShareGroupOffsetsResponseTopic,
        },
        read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult},
        streams_group_describe_response::DescribedGroup,
        txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
    },
    protocol::Encodable,
};
use sordini_protocol::{
    api::ApiKey,
    codec,
    request::{self, RequestBody, RequestHeader},
    response,
};
use uuid::Uuid;

#[test]
fn a_broker_says_nothing_of_cordons_or_that_there_are_none_or_which() {
    let says = |tagged: &[u8]| {
        let body = [&[0; 22], tagged].concat();
        let RequestKind::BrokerHeartbeat(heartbeat) = decoded(ApiKey::BrokerHeartbeat, 2, &body)
        else {
            panic!("not a heartbeat");
        };
        heartbeat.cordoned_log_dirs
    };
    assert_eq!(says(&[0]), None);
    assert_eq!(says(&[1, 1, 1, 0]), None);
    assert_eq!(says(&[1, 1, 1, 1]), Some(vec![]));
    let one = b"\x01\x01\x11\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07";
    assert_eq!(says(one), Some(vec![Uuid::from_u128(7)]));

    let heartbeat = BrokerHeartbeatRequest::default().with_cordoned_log_dirs(says(one));
    let mut body = BytesMut::new();
    heartbeat.encode(&mut body, 2).unwrap();
    assert_eq!(body[22..], one[..]);
}

#[test]
fn markers_say_of_which_version_their_transaction_is_since_version_2() {
    let body = b"\x02\0\0\0\0\0\0\0\x07\0\x03\x01\x02\x02t\x02\0\0\0\x01\0\0\0\0\x05\x02\0\0";
    let RequestKind::WriteTxnMarkers(decoded) = decoded(ApiKey::WriteTxnMarkers, 2, body) else {
        panic!("not a WriteTxnMarkers request");
    };
    let [marker] = &decoded.markers[..] else {
        panic!("{decoded:?}");
    };
    assert_eq!((marker.producer_id.0, marker.producer_epoch), (7, 3));
    assert!(marker.transaction_result);
    assert_eq!(marker.topics[0].name.as_str(), "t");
    assert_eq!(marker.topics[0].partition_indexes, [1]);
    assert_eq!((marker.coordinator_epoch, marker.transaction_version), (5, 2));
}

#[test]
fn a_client_says_where_it_wants_to_go_since_v5() {
    let request = ApiVersionsRequest::default().with_client_software_name("me".into());
    assert_eq!(decoded(ApiKey::ApiVersions, 4, b"\x03me\x01\0"), request.clone().into());
    assert_eq!((&request.cluster_id, request.node_id), (&None, -1));
    let request = request.with_cluster_id(Some("cluster".into())).with_node_id(7);
    let body = b"\x03me\x01\x08cluster\0\0\0\x07\0";
    assert_eq!(decoded(ApiKey::ApiVersions, 5, body), request.into());
}

#[test]
fn an_offset_commit_in_a_transaction_has_topic_ids_since_v6() {
    let commit = |version, topic: &[u8]| {
        let member = b"\x02x\x02g\0\0\0\0\0\0\0\x07\0\x03\0\0\0\x02\x03me\0\x02";
        let partition = b"\x02\0\0\0\x01\0\0\0\0\0\0\0\x05\0\0\0\x04\x02m\0\0\0";
        let body = [member, topic, partition].concat();
        let RequestKind::TxnOffsetCommit(commit) = decoded(ApiKey::TxnOffsetCommit, version, &body)
        else {
            panic!("not a TxnOffsetCommit request");
        };
        assert_eq!((commit.generation_id_or_member_epoch, &*commit.member_id), (2, "me"));
        let topic = &commit.topics[0];
        let partition = &topic.partitions[0];
        assert_eq!((partition.committed_offset, partition.committed_leader_epoch), (5, 4));
        (topic.name.to_string(), topic.topic_id)
    };
    assert_eq!(commit(5, b"\x02t"), ("t".to_owned(), Uuid::nil()));
    assert_eq!(commit(6, &[9; 16]), (String::new(), Uuid::from_bytes([9; 16])));
}

/// The Java client of 4.4.0 sends these bytes, apart from the id.
#[test]
fn a_commit_by_topic_id_is_understood() {
    let mut body = Vec::new();
    body.extend_from_slice(b"\x02g\xff\xff\xff\xff\x01\0\x02");
    body.extend_from_slice(&[7; 16]);
    body.extend_from_slice(b"\x02\0\0\0\x01\0\0\0\0\0\0\0\x05\0\0\0\x06\x02m\0\0\0");
    let RequestKind::OffsetCommit(commit) = decoded(ApiKey::OffsetCommit, 10, &body) else {
        panic!("not an OffsetCommit request");
    };
    assert_eq!((&**commit.group_id, commit.generation_id_or_member_epoch), ("g", -1));
    let topic = &commit.topics[0];
    assert_eq!((topic.topic_id, &**topic.name), (Uuid::from_bytes([7; 16]), ""));
    let partition = &topic.partitions[0];
    assert_eq!(
        (
            partition.partition_index,
            partition.committed_offset,
            partition.committed_leader_epoch,
            partition.committed_metadata.as_deref()
        ),
        (1, 5, 6, Some("m"))
    );
}

#[test]
fn a_fetch_by_topic_id_is_understood_and_may_request_all_topics() {
    let mut body = Vec::new();
    body.extend_from_slice(b"\x03\x02g\0\xff\xff\xff\xff\x02");
    body.extend_from_slice(&[7; 16]);
    body.extend_from_slice(b"\x02\0\0\0\x03\0\0\x02h\x02m\0\0\0\x04\0\0\x01\0");
    let RequestKind::OffsetFetch(fetch) = decoded(ApiKey::OffsetFetch, 10, &body) else {
        panic!("not an OffsetFetch request");
    };
    assert!(fetch.require_stable);
    let [first, second] = &fetch.groups[..] else {
        panic!("{fetch:?}");
    };
    let topics = first.topics.as_ref().expect("topics");
    assert_eq!(topics[0].topic_id, Uuid::from_bytes([7; 16]));
    assert_eq!(topics[0].partition_indexes, [3]);
    assert_eq!((second.member_id.as_deref(), second.member_epoch), (Some("m"), 4));
    assert_eq!(second.topics, None);
}

#[test]
fn a_share_fetch_says_how_it_acquires_since_v2() {
    let fetch = |version, added: &[u8]| {
        let body = [b"\x02g\x02m", &[0; 24][..], added, b"\x01\x01\0"].concat();
        let RequestKind::ShareFetch(fetch) = decoded(ApiKey::ShareFetch, version, &body) else {
            panic!("not a ShareFetch request");
        };
        (fetch.share_acquire_mode, fetch.is_renew_ack)
    };
    assert_eq!(fetch(1, &[]), (0, false));
    assert_eq!(fetch(2, &[1, 1]), (1, true));
}

/// The expected bytes are those of Apache Kafka 4.4.0.
#[test]
fn offset_responses_have_topic_ids_since_v6() {
    let partition =
        TxnOffsetCommitResponsePartition::default().with_partition_index(1).with_error_code(113);
    let topic = TxnOffsetCommitResponseTopic::default()
        .with_name(TopicName("t".into()))
        .with_topic_id(Uuid::from_bytes([9; 16]))
        .with_partitions(vec![partition]);
    let body = TxnOffsetCommitResponse::default().with_topics(vec![topic]).into();
    let encoded = |version| encoded(ApiKey::TxnOffsetCommit, version, &body);
    let partition = b"\x02\0\0\0\x01\0\x71\0\0\0";
    assert_eq!(encoded(6), [&b"\0\0\0\0\x02"[..], &[9; 16], partition].concat());
    assert_eq!(encoded(5), [&b"\0\0\0\0\x02\x02t"[..], partition].concat());
    let decoded = codec::decode::<TxnOffsetCommitResponse>(encoded(6), 6);
    assert_eq!(decoded.expect("a response").topics[0].partitions[0].error_code, 113);
}

/// The expected bytes are those of Apache Kafka 4.4.0, which leaves the new field for a message null.
#[test]
fn deleted_groups_have_room_for_a_message_since_v3() {
    let result =
        DeletableGroupResult::default().with_group_id(GroupId("g".into())).with_error_code(69);
    let body = DeleteGroupsResponse::default().with_results(vec![result]).into();
    let encoded = |version| encoded(ApiKey::DeleteGroups, version, &body);
    assert_eq!(encoded(3), &b"\0\0\0\0\x02\x02g\0\x45\0\0\0"[..]);
    assert_eq!(encoded(2), &b"\0\0\0\0\x02\x02g\0\x45\0\0"[..]);
}

#[test]
fn log_dirs_have_their_space_since_v4_and_the_cordoned_flag_since_v5() {
    let partition = DescribeLogDirsPartition::default()
        .with_partition_index(1)
        .with_partition_size(2)
        .with_offset_lag(3)
        .with_is_future_key(true);
    let topic = DescribeLogDirsTopic::default()
        .with_name(TopicName("t".into()))
        .with_partitions(vec![partition]);
    let result = DescribeLogDirsResult::default()
        .with_log_dir("/d".into())
        .with_topics(vec![topic])
        .with_total_bytes(5)
        .with_usable_bytes(4)
        .with_is_cordoned(true);
    let body = DescribeLogDirsResponse::default().with_results(vec![result]).into();
    let encoded = |version| encoded(ApiKey::DescribeLogDirs, version, &body);
    let start = &b"\0\0\0\0\0\0\x02\0\0\x03/d\x02\x02t\x02\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\x01\0\0"[..];
    let space = b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x04";
    assert_eq!(encoded(3), [start, b"\0\0"].concat());
    assert_eq!(encoded(4), [start, space, b"\0\0"].concat());
    assert_eq!(encoded(5), [start, space, b"\x01\0\0"].concat());
}

/// Handlers set these fields in every version, and the codec refuses to leave out some other fields.
#[test]
fn an_older_version_leaves_out_the_fields_that_it_lacks() {
    let added_bytes = |key, old, new, body: ResponseKind| {
        encoded(key, new, &body).len() - encoded(key, old, &body).len()
    };

    let response = DescribeLogDirsResponse::default().with_error_code(31);
    assert_eq!(added_bytes(ApiKey::DescribeLogDirs, 2, 3, response.into()), 2);

    let response = ShareAcknowledgeResponse::default().with_acquisition_lock_timeout_ms(1);
    assert_eq!(added_bytes(ApiKey::ShareAcknowledge, 1, 2, response.into()), 4);

    let partition = DescribeShareGroupOffsetsResponsePartition::default().with_lag(1);
    let topic = DescribeShareGroupOffsetsResponseTopic::default().with_partitions(vec![partition]);
    let group = DescribeShareGroupOffsetsResponseGroup::default().with_topics(vec![topic]);
    let response = DescribeShareGroupOffsetsResponse::default().with_groups(vec![group]);
    assert_eq!(added_bytes(ApiKey::DescribeShareGroupOffsets, 0, 1, response.into()), 8);

    let partition = PartitionResult::default().with_delivery_complete_count(1);
    let result = ReadStateSummaryResult::default().with_partitions(vec![partition]);
    let response = ReadShareGroupStateSummaryResponse::default().with_results(vec![result]);
    assert_eq!(added_bytes(ApiKey::ReadShareGroupStateSummary, 0, 1, response.into()), 4);

    // Version 1 replaces an INT32 by an INT64, and adds a flag.
    let response = StreamsGroupHeartbeatResponse::default().with_acceptable_recovery_lag(1);
    assert_eq!(added_bytes(ApiKey::StreamsGroupHeartbeat, 0, 1, response.into()), 5);

    // Version 1 adds a null description, its status, and the name with its size.
    let group = DescribedGroup::default().with_assignor_name(Some("sticky".into()));
    let response = StreamsGroupDescribeResponse::default().with_groups(vec![group]);
    assert_eq!(added_bytes(ApiKey::StreamsGroupDescribe, 0, 1, response.into()), 9);
}

/// Decodes the body of a request in a flexible version, which must end with its last byte.
#[track_caller]
fn decoded(key: ApiKey, version: i16, body: &[u8]) -> RequestKind {
    let mut frame = BytesMut::new();
    frame.put_i16(key as i16);
    frame.put_i16(version);
    frame.put_slice(b"\0\0\0\x07\xff\xff\0");
    frame.put_slice(body);
    let frame = frame.freeze();
    assert!(request::parse(frame.slice(..frame.len() - 1)).is_err());
    match request::parse(frame).expect("a request").body {
        RequestBody::Codec(body) => body,
        other => panic!("{other:?}"),
    }
}

/// Returns the body of a response in a flexible version.
#[track_caller]
fn encoded(api_key: ApiKey, version: i16, body: &ResponseKind) -> Bytes {
    let header = RequestHeader { api_key, version, correlation_id: 7, client_id: None };
    response::to_frame(&header, body).expect("a response").slice(9..)
}
