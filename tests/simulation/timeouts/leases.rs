//! What a leader does with its lease, and without it.

use std::time::Duration;

use protocol::{batch::Builder, error::ErrorCode};
use simulator::{Link, now, pause, set_link};

use super::{
    cluster::{Cluster, THREE, connect, until_witnessed},
    simulate,
};
use crate::{
    common::{batch, produce_request, roaming::Producer, wait::until_equal},
    node::{Roles, host},
};

/// The default of `broker.session.timeout.ms`. No lease lasts longer.
const SESSION: Duration = Duration::from_secs(9);
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");

#[test]
fn the_loss_of_the_controllers_alone_stops_no_writes() {
    simulate(|| {
        let roles = Roles {
            controllers: &[3],
            ..THREE
        };
        // With this key set, no witness renews the lease.
        let cluster = Cluster::start_with(roles, 1, |_| {
            vec!["broker.session.timeout.ms=9000".to_owned()]
        });
        create_topic(&cluster, &[1, 2], &[MIN_ISR]);
        cluster.nodes[&3].terminate();
        check_acks_1();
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
            let mut batch = Builder::new().producer(7, 0, sequence);
            batch.push(0, None, None, &[]);
            let response = connect(id).produce("t", 0, batch.build().unwrap().bytes().clone());
            ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
        };
        assert_eq!(write(1, 0), None);
        for (from, to) in [(1, 2), (1, 3), (2, 1), (3, 1)] {
            set_link(host(from), host(to), Link::Cut);
        }
        until_equal(|| write(2, 1), None);
        assert_eq!(write(1, 2), Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(write(2, 9), Some(ErrorCode::OutOfOrderSequenceNumber));
    });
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
