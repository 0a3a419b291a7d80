//! What a leader does with its lease, and without it.

use std::time::Duration;

use kafka_protocol::messages::FindCoordinatorRequest;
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
        wait::{until, until_equal},
    },
    node::{Roles, host},
    setup::PLAIN,
};

/// The default of `broker.session.timeout.ms`. No lease lasts longer.
const SESSION: Duration = Duration::from_secs(9);
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");

#[test]
fn the_loss_of_the_controllers_alone_stops_no_writes() {
    simulate(|| {
        let roles = Roles { controllers: &[3], ..THREE };
        // With this key set, no witness renews the lease.
        let cluster =
            Cluster::start_with(roles, 1, |_| vec!["broker.session.timeout.ms=9000".to_owned()]);
        create_topic(&cluster, &[1, 2], &[MIN_ISR]);
        let coordinator = create_group();
        cluster.nodes[&3].terminate();
        check_acks_1();
        assert_eq!(fetch_offset(coordinator), Ok(1));
    });
}

#[test]
fn the_last_of_three_nodes_goes_on_acknowledging_when_the_others_have_exited() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        (1..=3).for_each(until_witnessed);
        create_topic(&cluster, &[1, 2, 3], &[MIN_ISR]);
        (2..=3).for_each(|id| cluster.process(id).kill());
        check_acks_1();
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

fn cut_off(id: i32) {
    for other in others(id) {
        set_link(host(id), host(other), Link::Cut);
        set_link(host(other), host(id), Link::Cut);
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
