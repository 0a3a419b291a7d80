//! A leader that no other broker can have replaced goes on acknowledging `acks=1`.

use std::time::Duration;

use simulator::{now, pause};

use super::{
    cluster::{Cluster, THREE, connect, until_witnessed},
    simulate,
};
use crate::{
    common::{batch, produce_request, roaming::Producer},
    node::Roles,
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
