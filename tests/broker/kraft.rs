//! The requests of KRaft and of dynamic quorums (KIP-853). Codes and messages are those of Apache Kafka 4.4.0, unless a comment
//! says otherwise.

mod voters;

use kafka_protocol::messages::{
    BeginQuorumEpochRequest, BrokerId, ControllerRegistrationRequest, DescribeClusterRequest,
    EndQuorumEpochRequest, UnregisterControllerRequest, VoteRequest, begin_quorum_epoch_request,
    controller_registration_request, end_quorum_epoch_request, vote_request,
};
use protocol::error::ErrorCode;
use uuid::Uuid;

use crate::common::{
    Client, TestBroker,
    nodes::{Nodes, quorum},
    topic_name,
};

const METADATA: &str = "__cluster_metadata";

/// Leader id, epoch, and the addresses in the response.
type Named = (i32, i32, Vec<String>);

/// What a response to Vote, BeginQuorumEpoch or EndQuorumEpoch says of the leader.
macro_rules! named {
    ($response:expr) => {{
        let response = $response;
        assert_eq!(response.error_code, 0);
        assert_eq!(response.topics[0].topic_name, topic_name(METADATA));
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        let endpoints = response.node_endpoints.iter();
        let endpoints = endpoints.map(|it| format!("{}@{}:{}", it.node_id.0, it.host, it.port));
        let named: Named = (partition.leader_id.0, partition.leader_epoch, endpoints.collect());
        named
    }};
}

fn vote(sender: i32, epoch: i32) -> VoteRequest {
    let partition = vote_request::PartitionData::default()
        .with_replica_id(BrokerId(sender))
        .with_replica_epoch(epoch)
        .with_last_offset_epoch(epoch)
        .with_last_offset(i64::MAX);
    let topic = vote_request::TopicData::default()
        .with_topic_name(topic_name(METADATA))
        .with_partitions(vec![partition]);
    VoteRequest::default().with_cluster_id(None).with_topics(vec![topic])
}

/// Sends Vote, a pre-vote, BeginQuorumEpoch and EndQuorumEpoch in this version, or in the newest one. All must name the same leader.
#[track_caller]
fn leader_for(client: &mut Client, version: i16, sender: i32, epoch: i32) -> Named {
    let mut pre_vote = vote(sender, epoch);
    pre_vote.topics[0].partitions[0].pre_vote = version == 2;
    let votes = [vote(sender, epoch), pre_vote].map(|it| client.call(version, &it));
    assert!(votes.iter().all(|it| !it.topics[0].partitions[0].vote_granted));
    let [named, of_pre_vote] = votes.map(|it| named!(it));
    assert_eq!(of_pre_vote, named);
    macro_rules! check {
        ($request:ident, $module:ident) => {
            let partition = $module::PartitionData::default()
                .with_leader_id(BrokerId(sender))
                .with_leader_epoch(epoch);
            let topic = $module::TopicData::default()
                .with_topic_name(topic_name(METADATA))
                .with_partitions(vec![partition]);
            let request = $request::default().with_cluster_id(None).with_topics(vec![topic]);
            assert_eq!(named!(client.call(version.min(1), &request)), named);
        };
    }
    check!(BeginQuorumEpochRequest, begin_quorum_epoch_request);
    check!(EndQuorumEpochRequest, end_quorum_epoch_request);
    named
}

fn registration(
    id: i32,
    incarnation: u128,
    security_protocol: i16,
) -> ControllerRegistrationRequest {
    let listener = controller_registration_request::Listener::default()
        .with_name("CONTROLLER".into())
        .with_host("127.0.0.1".into())
        .with_port(1)
        .with_security_protocol(security_protocol);
    ControllerRegistrationRequest::default()
        .with_controller_id(id)
        .with_incarnation_id(Uuid::from_u128(incarnation))
        .with_listeners(vec![listener])
}

fn unregister(client: &mut Client, controller_id: i32) -> (i16, String) {
    let request = UnregisterControllerRequest::default().with_controller_id(controller_id);
    let response = client.call(0, &request);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

fn controllers(client: &mut Client) -> Vec<i32> {
    let described = client.call(1, &DescribeClusterRequest::default().with_endpoint_type(2));
    described.brokers.iter().map(|it| it.broker_id.0).collect()
}

/// Apache Kafka would grant these votes, and follow these leaders.
#[test]
fn a_voter_of_apache_kafka_gets_no_vote_and_is_told_of_the_leader() {
    let broker = TestBroker::start_with_controller(&[]);
    let running = broker.running.as_ref().expect("it runs");
    let address = running.address("CONTROLLER").expect("it is bound");
    let leader = vec![format!("1@{address}")];
    let mut client = broker.controller_client();
    let epoch = quorum(&mut client).leader_epoch;

    assert_eq!(leader_for(&mut client, 0, 2, epoch), (1, epoch, vec![]));
    for version in 1..=2 {
        for sender_epoch in [epoch - 1, epoch] {
            let named = leader_for(&mut client, version, 2, sender_epoch);
            assert_eq!(named, (1, epoch, leader.clone()));
        }
        let ahead = leader_for(&mut client, version, 2, epoch + 5);
        assert_eq!(ahead, (-1, epoch + 5, vec![]), "no leader is known for that epoch");
        let itself = leader_for(&mut client, version, 1, epoch - 1);
        assert_eq!(itself, (-1, epoch, vec![]), "the sender is never named");
    }
    let after = quorum(&mut client);
    assert_eq!((after.leader_id.0, after.leader_epoch), (1, epoch));
}

#[test]
fn a_vote_for_another_cluster_or_another_log_is_refused_as_a_whole() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let mut refusal = |change: fn(&mut VoteRequest)| {
        let mut request = vote(2, 1);
        change(&mut request);
        let response = client.call(2, &request);
        assert!(response.topics.is_empty());
        ErrorCode::try_from_code(response.error_code)
    };
    let invalid = Some(ErrorCode::InvalidRequest);
    assert_eq!(
        refusal(|it| it.cluster_id = Some("x".into())),
        Some(ErrorCode::InconsistentClusterId)
    );
    assert_eq!(refusal(|it| it.topics[0].topic_name = topic_name("t")), invalid);
    assert_eq!(refusal(|it| it.topics[0].partitions[0].partition_index = 1), invalid);
    assert_eq!(refusal(|it| it.topics.push(it.topics[0].clone())), invalid);
}

#[test]
fn a_controller_registers_once_and_is_listed_until_it_is_unregistered() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let mut register = |request: ControllerRegistrationRequest| {
        let before = quorum(&mut client).high_watermark;
        let code = client.call(0, &request).error_code;
        (code, quorum(&mut client).high_watermark - before)
    };
    assert_eq!(register(registration(5, 1, 0)), (0, 1));
    // Apache Kafka writes the record again.
    assert_eq!(register(registration(5, 1, 0)), (0, 0));
    assert_eq!(register(registration(5, 2, 0)), (0, 1));
    // Apache Kafka accepts the first, and responds UNKNOWN_SERVER_ERROR to the second.
    for invalid in [registration(-1, 1, 0), registration(6, 1, 77)] {
        assert_eq!(register(invalid), (ErrorCode::InvalidRequest.code(), 0));
    }
    assert_eq!(controllers(&mut client), [1, 5]);

    let mut admin = broker.client();
    assert_eq!(unregister(&mut admin, 5), (0, String::new()));
    assert_eq!(controllers(&mut client), [1]);
    let unknown = "Controller ID 5 is not currently registered.";
    assert_eq!(unregister(&mut admin, 5), (136, unknown.to_owned()));
    let active = "Controller cannot unregister itself while it is active.";
    assert_eq!(unregister(&mut admin, 1), (42, active.to_owned()));
}

#[test]
fn a_follower_names_the_leader_and_its_broker_forwards() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    let active = cluster.active();
    let other = cluster.ids().find(|id| *id != active).expect("three nodes");
    let mut admin = cluster.client(other);
    let epoch = quorum(&mut admin).leader_epoch;
    let [at_active, at_other] = [active, other].map(|id| cluster.addresses(id)[1]);
    let mut follower = cluster.connect(other, at_other);

    let leader = vec![format!("{active}@{at_active}")];
    assert_eq!(leader_for(&mut follower, 2, 9, 0), (active, epoch, leader));
    assert_eq!(controllers(&mut follower), [1, 2, 3]);

    let not_controller = ErrorCode::NotController.code();
    assert_eq!(follower.call(0, &registration(5, 1, 0)).error_code, not_controller);
    let registered = cluster.connect(active, at_active).call(0, &registration(5, 1, 0));
    assert_eq!(registered.error_code, 0);
    assert_eq!(unregister(&mut follower, 5).0, not_controller);
    assert_eq!(unregister(&mut admin, 5).0, 0);
}
