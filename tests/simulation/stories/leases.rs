//! What a leader does with its lease, and without it.

use std::time::Duration;

use kafka_protocol::{
    messages::{
        AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, EndTxnRequest,
        FindCoordinatorRequest, GroupId, HeartbeatRequest, InitProducerIdRequest,
        InitProducerIdResponse, JoinGroupRequest, TransactionalId, TxnOffsetCommitRequest,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        join_group_request::JoinGroupRequestProtocol,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::StrBytes,
};
use protocol::{batch::BatchBuilder, error::ErrorCode};
use simulator::{Link, now, pause, set_link};

use super::{
    cluster::{Cluster, THREE, connect, others, until_witnessed},
    simulate,
};
use crate::{
    clients::offsets::{commit_request, fetch_request, fetched},
    common::{
        batch, produce_request,
        roaming::Producer,
        topic_name,
        wait::{until, until_equal, until_ok},
    },
    node::{Roles, host},
    setup::PLAIN,
};

/// The default of `broker.session.timeout.ms`. No lease lasts longer.
const SESSION: Duration = Duration::from_secs(9);
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");
/// The instance id of the static member.
const INSTANCE: &str = "instance";
/// The member epoch with which a static member leaves for a restart.
const STATIC_LEAVE_EPOCH: i32 = -2;

#[test]
fn the_loss_of_the_controllers_alone_stops_no_writes() {
    simulate(|| {
        let roles = Roles { controllers: &[3], ..THREE };
        // With this key set, no witness renews the lease.
        let cluster =
            Cluster::start_with(roles, 1, |_| vec!["broker.session.timeout.ms=9000".to_owned()]);
        create_topic(&cluster, &[1, 2], &[MIN_ISR]);
        let coordinator = create_group();
        let fenced = init_producer(&[1, 2, 3]);
        init_producer(&[1, 2, 3]);
        heartbeat_as_consumer(coordinator, "first", 0).unwrap();
        cluster.nodes[&3].terminate();
        check_acks_1();
        assert_eq!(fetch_offset(coordinator), Ok(1));
        assert_eq!(
            heartbeat_as_consumer(coordinator, "second", 0),
            Err(ErrorCode::UnreleasedInstanceId)
        );
        assert_eq!(
            commit_transaction(transaction_coordinator(), &fenced),
            Err(ErrorCode::ProducerFenced)
        );
    });
}

/// Its connections to the other voters are refused, exactly as if their processes had exited.
#[test]
fn a_leader_behind_a_firewall_that_rejects_loses_its_lease() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        (1..=3).for_each(until_witnessed);
        create_topic(&cluster, &[1, 2, 3], &[]);
        separate(1, Link::Reject);
        pause(Duration::from_secs(1));
        let request = produce_request("t", 0, batch(&["v"])).with_acks(1).with_timeout_ms(1000);
        let code = connect(1).call(9, &request).responses[0].partition_responses[0].error_code;
        assert_eq!(outcome(code), Err(ErrorCode::RequestTimedOut));
    });
}

#[test]
fn one_of_two_voters_goes_on_acknowledging_when_the_other_falls_silent() {
    simulate(|| {
        let cluster = Cluster::start(Roles::combined(&[1, 2]));
        create_topic(&cluster, &[1, 2], &[]);
        cluster.process(2).freeze();
        check_acks_1();
    });
}

/// A client that ignores leader epochs can return to the old leader. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal to it.
#[test]
fn a_leader_that_is_cut_off_does_not_judge_sequences() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        create_topic(&cluster, &[1, 2, 3], &[MIN_ISR]);
        let write = |id, sequence| {
            let mut batch = BatchBuilder::new().producer(7, 0, sequence);
            batch.push(0, None, None, &[]);
            let response = connect(id).produce("t", 0, batch.build().unwrap().bytes().clone());
            ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
        };
        assert_eq!(write(1, 0), None);
        cut_off(1);
        until_equal(|| write(2, 1), None);
        assert_eq!(write(1, 2), Some(ErrorCode::NotLeaderOrFollower));
        until_equal(|| write(2, 9), Some(ErrorCode::OutOfOrderSequenceNumber));
    });
}

/// A consumer that started from the older offset would process records twice.
#[test]
fn a_coordinator_that_is_cut_off_returns_no_offsets() {
    simulate(|| {
        let _cluster = Cluster::start(THREE);
        let old = create_group();
        cut_off(old);
        until(|| others(old).into_iter().any(|id| commits(id, 2)));
        assert_eq!(fetch_offset(old), Err(ErrorCode::NotCoordinator));
    });
}

/// In transaction version 2 the partitions' leaders begin a transaction. They can find the new coordinator before the producer does.
#[test]
fn a_coordinator_that_is_cut_off_does_not_refuse_what_its_successor_knows() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        create_topic(&cluster, &[1, 2, 3], &[MIN_ISR]);
        let first = init_producer(&[1, 2, 3]);
        let old = transaction_coordinator();
        cut_off(old);
        until(|| others(old).into_iter().any(|id| add_partition(id, &first, false).is_ok()));
        assert_eq!(commit_transaction(old, &first), Err(ErrorCode::NotCoordinator));
        assert_eq!(add_partition(old, &first, true), Err(ErrorCode::NotCoordinator));
        let second = init_producer(&others(old));
        assert_eq!(add_partition(old, &second, false), Err(ErrorCode::NotCoordinator));
    });
}

/// A static member gets a new member id with each restart. FENCED_INSTANCE_ID would be fatal to it.
#[test]
fn a_coordinator_that_is_cut_off_does_not_fence_a_member_of_its_successor() {
    simulate(|| {
        // The old coordinator could not verify a transaction, and would never look at the member.
        let unverified = |_| vec!["transaction.partition.verification.enable=false".to_owned()];
        let _cluster = Cluster::start_with(THREE, 1, unverified);
        let old = create_group();
        join_as_classic_member(old).unwrap();
        cut_off(old);
        let restarted = at_any(&others(old), join_as_classic_member);
        assert_eq!(heartbeat_as_classic_member(old, &restarted), Err(ErrorCode::NotCoordinator));
        assert_eq!(commit_in_transaction(old, &restarted), Err(ErrorCode::NotCoordinator));
    });
}

/// UNRELEASED_INSTANCE_ID would be fatal to the restarted member.
#[test]
fn a_coordinator_that_is_cut_off_does_not_reserve_an_instance_id_that_was_released() {
    simulate(|| {
        let _cluster = Cluster::start(THREE);
        let old = create_group();
        heartbeat_as_consumer(old, "first", 0).unwrap();
        cut_off(old);
        at_any(&others(old), |id| heartbeat_as_consumer(id, "first", STATIC_LEAVE_EPOCH));
        assert_eq!(heartbeat_as_consumer(old, "second", 0), Err(ErrorCode::NotCoordinator));
    });
}

fn cut_off(id: i32) {
    separate(id, Link::Cut);
}

fn separate(id: i32, link: Link) {
    for other in others(id) {
        set_link(host(id), host(other), link);
        set_link(host(other), host(id), link);
    }
}

/// Commits offset 1, and returns the coordinator.
pub(super) fn create_group() -> i32 {
    connect(1).create_topic_replicated(PLAIN, &[1, 2], &[]);
    let request = FindCoordinatorRequest::default().with_key("g".into());
    let find = || connect(1).call(3, &request);
    until_equal(|| find().error_code, 0);
    let coordinator = find().node_id.0;
    until(|| commits(coordinator, 1));
    coordinator
}

fn commits(id: i32, offset: i64) -> bool {
    let response = connect(id).call(8, &commit_request("g", offset));
    response.topics[0].partitions[0].error_code == 0
}

pub(super) fn fetch_offset(id: i32) -> Result<i64, ErrorCode> {
    fetched(&connect(id).call(7, &fetch_request("g")))
}

/// Returns the new member id.
fn join_as_classic_member(id: i32) -> Result<StrBytes, ErrorCode> {
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_group_instance_id(Some(INSTANCE.into()))
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(45_000)
        .with_protocol_type("simulation".into())
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("range".into())]);
    let response = connect(id).call(7, &request);
    outcome(response.error_code).map(|()| response.member_id)
}

fn heartbeat_as_classic_member(id: i32, member_id: &StrBytes) -> Result<(), ErrorCode> {
    let request = HeartbeatRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_group_instance_id(Some(INSTANCE.into()))
        .with_member_id(member_id.clone())
        .with_generation_id(1);
    outcome(connect(id).call(4, &request).error_code)
}

fn commit_in_transaction(id: i32, member_id: &StrBytes) -> Result<(), ErrorCode> {
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name(PLAIN))
        .with_partitions(vec![TxnOffsetCommitRequestPartition::default()]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(transactional_id())
        .with_group_id(GroupId("g".into()))
        .with_group_instance_id(Some(INSTANCE.into()))
        .with_member_id(member_id.clone())
        .with_generation_id_or_member_epoch(1)
        .with_topics(vec![topic]);
    outcome(connect(id).call(3, &request).topics[0].partitions[0].error_code)
}

fn heartbeat_as_consumer(id: i32, member_id: &'static str, epoch: i32) -> Result<(), ErrorCode> {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_instance_id(Some(INSTANCE.into()))
        .with_member_id(member_id.into())
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(45_000)
        .with_subscribed_topic_names(Some(vec![topic_name(PLAIN)]))
        .with_topic_partitions(Some(Vec::new()));
    outcome(connect(id).call(1, &request).error_code)
}

fn transactional_id() -> TransactionalId {
    TransactionalId("x".into())
}

fn transaction_coordinator() -> i32 {
    let request = FindCoordinatorRequest::default().with_key(transactional_id().0).with_key_type(1);
    until_ok(|| {
        let response = connect(1).call(3, &request);
        outcome(response.error_code).map(|()| response.node_id.0)
    })
}

/// Returns when one of these nodes has given the transactional id its next epoch.
fn init_producer(ids: &[i32]) -> InitProducerIdResponse {
    // The first search creates the coordinators' topic.
    transaction_coordinator();
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(transactional_id()))
        .with_transaction_timeout_ms(60_000);
    at_any(ids, |id| {
        let response = connect(id).call(4, &request);
        outcome(response.error_code).map(|()| response)
    })
}

/// Tries these nodes in turn, until one of them is the coordinator.
fn at_any<T>(ids: &[i32], call: impl Fn(i32) -> Result<T, ErrorCode>) -> T {
    let mut ids = ids.iter().cycle();
    until_ok(|| call(*ids.next().unwrap()))
}

/// Sends the request by which the leader of `t-0` adds it to the transaction, or verifies that it was added.
fn add_partition(
    id: i32,
    producer: &InitProducerIdResponse,
    verify_only: bool,
) -> Result<(), ErrorCode> {
    let topic =
        AddPartitionsToTxnTopic::default().with_name(topic_name("t")).with_partitions(vec![0]);
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(transactional_id())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_verify_only(verify_only)
        .with_topics(vec![topic]);
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let response = connect(id).call(5, &request);
    outcome(
        response.results_by_transaction[0].topic_results[0].results_by_partition[0]
            .partition_error_code,
    )
}

fn commit_transaction(id: i32, producer: &InitProducerIdResponse) -> Result<(), ErrorCode> {
    let request = EndTxnRequest::default()
        .with_transactional_id(transactional_id())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    outcome(connect(id).call(5, &request).error_code)
}

fn outcome(code: i16) -> Result<(), ErrorCode> {
    ErrorCode::try_from_code(code).map_or(Ok(()), Err)
}

/// Returns when all replicas of `t-0` have a record.
fn create_topic(cluster: &Cluster, replicas: &[i32], configs: &[(&str, &str)]) {
    connect(1).create_topic_replicated("t", replicas, configs);
    Producer::new(&cluster.bootstrap(), "t").write();
}

/// Writes to node 1 for longer than a lease lasts.
#[track_caller]
fn check_acks_1() {
    let (mut client, end) = (connect(1), now() + 3 * SESSION);
    while now() < end {
        let response = client.call(9, &produce_request("t", 0, batch(&["v"])).with_acks(1));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        pause(Duration::from_millis(50));
    }
}
