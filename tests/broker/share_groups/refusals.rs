//! Requests for groups that do not exist, are not empty or are of another type. The responses are those of Apache Kafka 4.4.0.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest,
    DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId, JoinGroupRequest,
    ShareGroupHeartbeatRequest,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    create_acls_request::AclCreation,
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
    describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
    },
    join_group_request::JoinGroupRequestProtocol,
};
use protocol::error::ErrorCode;

use super::{Member, group, queue};
use crate::common::{TestBroker, topic_name};

const NOT_FOUND: ErrorCode = ErrorCode::GroupIdNotFound;
const UNKNOWN_TOPIC: &str = "This server does not host this topic-partition.";

/// A broker with a member in the share group `g`, and one in the consumer group `c`.
fn two_groups() -> (TestBroker, Member) {
    let broker = queue(1, &[("offsets.topic.num.partitions", "1")]);
    let member = Member::open(&broker, "a");
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId("c".into()))
        .with_member_id("a".into())
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(broker.client().call(1, &join).error_code, 0);
    (broker, member)
}

fn delete(group_id: &'static str, topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    let topic = |name: &&str| {
        DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name))
    };
    DeleteShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(group_id.into()))
        .with_topics(topics.iter().map(topic).collect())
}

#[test]
fn offsets_of_an_unknown_group_are_not_deleted() {
    let (broker, _member) = two_groups();
    let response = broker.client().call(0, &delete("other", &["t"]));
    assert_eq!(response.error_code, NOT_FOUND.code());
    assert_eq!(response.error_message.as_deref(), Some("Group other not found."));
    assert_eq!(response.responses, []);
}

#[test]
fn only_offsets_of_an_empty_share_group_are_changed() {
    let (broker, _member) = two_groups();
    let mut client = broker.client();
    for (group_id, code, message) in [
        ("", ErrorCode::InvalidGroupId, "The group id is invalid."),
        ("g", ErrorCode::NonEmptyGroup, "The group is not empty."),
        ("c", NOT_FOUND, "Group c is not a share group."),
    ] {
        let refusal = (code.code(), Some(message.into()));
        let deleted = client.call(0, &delete(group_id, &["t"]));
        assert_eq!((deleted.error_code, deleted.error_message), refusal);
        let alter =
            AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(group_id.into()));
        let altered = client.call(0, &alter);
        assert_eq!((altered.error_code, altered.error_message), refusal);
    }
}

#[test]
fn a_topic_whose_offsets_are_not_changed_has_a_message() {
    let (broker, mut member) = two_groups();
    member.leave_group();
    let mut client = broker.client();
    client.create_topic("u", 1);
    let deleted = client.call(0, &delete("g", &["t", "u", "none"])).responses;
    let deleted = deleted.iter();
    let deleted =
        deleted.map(|it| (it.error_code, it.error_message.as_deref(), it.topic_id.is_nil()));
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(
        deleted.collect::<Vec<_>>(),
        [
            (0, None, false),
            (unknown, Some("There is no offset information to delete."), true),
            (unknown, Some(UNKNOWN_TOPIC), true),
        ]
    );

    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("none"))
        .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default()]);
    let alter =
        AlterShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic]);
    let altered = client.call(0, &alter);
    let partition = &altered.responses[0].partitions[0];
    assert_eq!(partition.error_code, unknown);
    assert_eq!(partition.error_message.as_deref(), Some(UNKNOWN_TOPIC));
}

#[test]
fn a_denied_topic_has_neither_an_id_nor_an_offset() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [("authorizer.class.name", class), ("allow.everyone.if.no.acl.found", "true")];
    let broker = queue(1, &settings);
    Member::open(&broker, "a").leave_group();
    // DENY of ALL on the literal topic `t`.
    let deny = AclCreation::default()
        .with_permission_type(2)
        .with_operation(2)
        .with_resource_pattern_type(3)
        .with_resource_type(2)
        .with_resource_name("t".into())
        .with_principal("User:*".into())
        .with_host("*".into());
    let mut client = broker.client();
    let created = client.call(3, &CreateAclsRequest::default().with_creations(vec![deny]));
    assert_eq!(created.results[0].error_code, 0);
    let denied =
        (ErrorCode::TopicAuthorizationFailed.code(), Some("Topic authorization failed.".into()));

    let deleted = client.call(0, &delete("g", &["t"])).responses.remove(0);
    assert_eq!((deleted.error_code, deleted.error_message), denied);
    assert!(deleted.topic_id.is_nil());

    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(vec![0]);
    let of_group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(group())
        .with_topics(Some(vec![topic]));
    let describe = DescribeShareGroupOffsetsRequest::default().with_groups(vec![of_group]);
    let described = client.call(0, &describe).groups[0].topics[0].partitions[0].clone();
    assert_eq!((described.error_code, described.error_message), denied);
    assert_eq!(described.start_offset, -1);
}

#[test]
fn a_heartbeat_says_whether_its_group_is_unknown_or_of_another_type() {
    let (broker, _member) = two_groups();
    for (group_id, epoch, message) in [
        ("other", 1, "Share group other not found."),
        ("other", -1, "Group other not found."),
        ("c", 1, "Group c is not a share group."),
        ("c", -1, "Group c is not a share group."),
    ] {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(group_id.into()))
            .with_member_id("a".into())
            .with_member_epoch(epoch);
        let response = broker.client().call(1, &request);
        assert_eq!(response.error_code, NOT_FOUND.code());
        assert_eq!(response.error_message.as_deref(), Some(message));
    }
}

#[test]
fn a_classic_member_that_a_group_of_another_type_refuses_has_no_member_id() {
    let (broker, _member) = two_groups();
    for group_id in ["g", "c"] {
        let protocol = JoinGroupRequestProtocol::default().with_name("range".into());
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(group_id.into()))
            .with_member_id("x".into())
            .with_session_timeout_ms(10_000)
            .with_protocol_type("other".into())
            .with_protocols(vec![protocol]);
        let response = broker.client().call(9, &request);
        let inconsistent = ErrorCode::InconsistentGroupProtocol.code();
        assert_eq!((response.error_code, &*response.member_id), (inconsistent, ""));
    }
}

/// The Java client and librdkafka pass COORDINATOR_NOT_AVAILABLE of a ShareFetch on to the application.
#[test]
fn a_member_retries_its_fetch_while_the_share_coordinator_is_away() {
    let leader = TestBroker::start_with_controller(&[]);
    for topic in ["__consumer_offsets", "t"] {
        leader.client().create_topic(topic, 1);
    }
    let mut coordinator = leader.join(&[]);
    leader.client().create_topic_on("__share_group_state", &[2]);
    let mut member = Member::open(&leader, "a");
    coordinator.stop();
    let partition = member.fetch(20_000, &[]);
    assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(partition.current_leader.leader_id, -1);
}
