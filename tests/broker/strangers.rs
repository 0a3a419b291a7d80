//! Nodes that do not belong where they are started. Both sides say why, and nothing has changed for either.

use kafka_protocol::messages::DescribeClusterRequest;

use crate::common::{
    nodes::{BROKER, Nodes, brokers},
    roaming::are_in_sync,
};

/// An exit code.
const CONFIGURATION_IS_WRONG: i32 = 3;

#[test]
fn two_controllers_with_one_id_are_told_apart_before_a_cluster_begins() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.start(2);
    nodes.start_but(3, &["node.id=2"]);
    nodes.until_told(&[1], "this is node 2, and not node 3");
    nodes.until_told(
        &[3],
        "refused a request of the controller 1: this is node 2, and not node 3: either its node.id is wrong",
    );
    nodes.kill(3);
    nodes.start(3);
    nodes.until("a cluster begins", 1, |client| brokers(client) == [1, 2, 3]);
}

#[test]
fn controllers_that_disagree_about_who_votes_say_so() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    nodes.until("a cluster begins", 1, |client| brokers(client) == [1, 2, 3]);
    let other = nodes.quorum(true).replace("1@", "7@");
    nodes.stop(3);
    nodes.start_but(3, &[&other]);
    nodes.until_told(&[3], "belongs to a quorum of [1, 2, 3]");

    let mut new = Nodes::new();
    let other = new.quorum(true).replace("1@", "7@");
    new.start(1);
    new.start_but(2, &[&other]);
    let why =
        "controller.quorum.voters names the nodes {1, 2, 3} on node 1, and [2, 3, 7] on node 2";
    new.until_told(&[1], why);
    new.until_told(&[2], why);
}

/// Somebody has copied the settings of one of them, and has left one address as it was.
#[test]
fn new_clusters_with_a_controller_in_common_stay_apart() {
    let (mut here, mut there) = (Nodes::new(), Nodes::new());
    let (theirs, ours) = (here.quorum(true), there.quorum(true));
    let (first, _) = theirs.split_once(',').expect("three of them");
    let (_, others) = ours.split_once(',').expect("three of them");
    let mixed = format!("{first},{others}");
    here.start(1);
    for id in [2, 3] {
        there.start_but(id, &[&mixed]);
    }
    for id in [2, 3] {
        there.until_told(&[id], "the controller 1 at");
        there.until_told(&[id], "responds to this node, but never sends it a request");
        here.start(id);
    }
    here.until("a cluster begins", 1, |client| brokers(client) == [1, 2, 3]);
    here.create("t", 3);

    // Nothing of the other cluster has stayed with them.
    for id in [2, 3] {
        there.kill(id);
    }
    there.start_all();
    there.until("a cluster begins", 1, |client| brokers(client) == [1, 2, 3]);
    let [here, there] = [&here, &there].map(|nodes| {
        let described = nodes.client(1).call(2, &DescribeClusterRequest::default());
        described.cluster_id
    });
    assert_ne!(here, there);
}

#[test]
fn a_node_of_another_cluster_stays_out_and_can_go_back() {
    let (mut here, mut there) = (Nodes::new(), Nodes::new());
    for nodes in [&mut here, &mut there] {
        nodes.start_all();
        nodes.until("a cluster begins", 1, |client| brokers(client) == [1, 2, 3]);
    }
    there.create("t", 3);
    there.stop(3);
    there.start_but(3, &[&here.quorum(true)]);
    there.until_told(&[3], "refuses the requests of this one: node 1 belongs to the cluster");
    here.until_told(&[1], "refused a request of the controller 3: node 1 belongs to the cluster");
    here.create("t", 3);

    there.kill(3);
    there.start(3);
    there.until("it is back", 3, |client| brokers(client) == [1, 2, 3]);
}

#[test]
fn a_broker_with_the_id_of_another_one_or_of_another_cluster_is_refused() {
    const CONTROLLERS: &[i32] = &[1, 2, 3];
    let (mut here, mut there) = (Nodes::new(), Nodes::new());
    for nodes in [&mut here, &mut there] {
        nodes.has_broker_alone = true;
        nodes.start_all();
    }
    here.start(BROKER);
    here.create("t", BROKER);
    there.start_but(BROKER, &[&here.quorum(false)]);
    there.until_told(&[BROKER], "is alive by what the controller knows, and has the same node.id");
    here.until_told(CONTROLLERS, "is refused: its node.id is 4, and so is that of the broker at");
    there.kill(BROKER);
    here.create("more", BROKER);

    // Its directory has the id of the other cluster by now.
    there.start(BROKER);
    there.until_told(&[BROKER], "the controllers belong to another cluster than");
    there.until_told(CONTROLLERS, "node 4 is refused: it belongs to the cluster");
}

#[test]
fn a_broker_with_the_id_of_a_controller_is_refused() {
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    nodes.start_all();
    nodes.start_but(BROKER, &["node.id=2"]);
    assert_eq!(nodes.ended(BROKER), CONFIGURATION_IS_WRONG);
    nodes.until_told(&[BROKER], "node 2 is a controller of this cluster");
    // It has left nothing behind.
    nodes.start(BROKER);
    nodes.create("t", BROKER);
}

/// Somebody may have put other controllers into their place by mistake, and take that back.
#[test]
fn a_broker_that_cannot_follow_its_controllers_can_be_started_again() {
    const FAILED: i32 = 1;
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    nodes.start_all();
    nodes.start(BROKER);
    nodes.create("t", BROKER);
    for id in nodes.ids() {
        nodes.kill(id);
        nodes.lose_metadata(id);
    }
    nodes.start_all();
    assert_eq!(nodes.ended(BROKER), FAILED);
    nodes.until_told(&[BROKER], "the controllers' metadata cannot be followed");
    nodes.start(BROKER);
    assert_eq!(nodes.ended(BROKER), CONFIGURATION_IS_WRONG);
}

#[test]
fn a_broker_that_others_cannot_reach_is_told_of_and_so_are_they() {
    const WRONG: &str = "127.0.0.1:1";
    let mut nodes = Nodes::new();
    let lag = "replica.lag.time.max.ms=500";
    nodes.start(1);
    nodes.start(2);
    nodes.start_but(3, &[lag, &format!("advertised.listeners=PLAINTEXT://{WRONG}")]);
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let mut client = nodes.client(1);
    client.create_topic_replicated("t", &[3, 1], &[]);
    nodes.until_told(&[1], &format!("cannot connect to {WRONG}"));
    let why = format!("can it connect to this broker at {WRONG} (advertised.listeners)?");
    nodes.until_told(&[3], &why);

    nodes.kill(3);
    nodes.start(3);
    nodes.until("all replicas are in sync", 3, are_in_sync);
}
