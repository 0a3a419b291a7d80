//! The probes of a rolling restart.

use std::{
    net::{SocketAddr, TcpListener},
    time::Duration,
};

use super::starting::until_probe;
use crate::common::{
    batch,
    nodes::{BROKER, Nodes, brokers},
    roaming::{are_in_sync, leader},
    wait::{becomes_true, until},
};

#[test]
fn a_rollout_waits_until_the_other_brokers_reach_the_node() {
    let mut nodes = Nodes::new();
    // An address that is out of date: nothing responds there, or another node does.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let other = nodes.addresses(2)[0];
    [2, 3].into_iter().for_each(|id| nodes.start(id));
    for (address, why) in
        [(silent.local_addr().unwrap(), "does not respond"), (other, "leads to another node")]
    {
        let probes =
            start(&mut nodes, 1, &[&format!("advertised.listeners=PLAINTEXT://{address}")]);
        until_probe(probes, "ready", 200, "ready");
        until_probe(probes, "rollout", 503, "does not reach this node: ");
        until_probe(probes, "rollout", 503, why);
        nodes.until_told(&[1], why);
        nodes.stop(1);
    }
    until_probe(start(&mut nodes, 1, &[]), "rollout", 200, "may go on");
}

#[test]
fn a_rollout_waits_until_the_other_voters_reach_the_node() {
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    let probes = start(&mut nodes, 1, &[]);
    [2, 3].into_iter().for_each(|id| nodes.start(id));
    until_probe(probes, "rollout", 200, "may go on");
    until_probe(probes, "restart", 200, "may be restarted");
    // A voter that is down does not hold it up.
    nodes.stop(3);
    until_probe(probes, "restart", 503, "the voters [3]");
    until_probe(probes, "rollout", 200, "may go on");

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let [own, stale] =
        [nodes.addresses(1)[1], silent.local_addr().unwrap()].map(|it| format!("1@{it}"));
    nodes.start_but(3, &[&nodes.quorum(true).replace(&own, &stale)]);
    until_probe(probes, "rollout", 503, "controller 3 does not reach this node");
}

#[test]
fn a_rollout_waits_for_the_isr_and_a_restart_for_the_other_replicas() {
    let mut nodes = Nodes::new();
    let [first, second, _] = [1, 2, 3].map(|id| start(&mut nodes, id, &[]));
    nodes.until("all brokers serve", 1, |it| brokers(it).len() == 3);
    let mut client = nodes.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    // No order of restarts could keep this one available.
    client.create_topic_replicated("single", &[1], &[]);
    until_probe(first, "restart", 200, "may be restarted");

    nodes.stop(2);
    until_probe(first, "restart", 503, "1 partition(s) would have too few");
    until_probe(first, "rollout", 200, "may go on");
    nodes.until("broker 1 leads", 1, |it| leader(it, "t") == Some(1));
    client.produce("t", 0, batch(&["a"]));
    // It cannot find the leader's listener, and so cannot catch up.
    let [clients, controllers] = nodes.addresses(2);
    let apart = [
        &format!("sordini.metrics.listener={second}"),
        &format!("listeners=PLAINTEXT://{clients},APART://127.0.0.1:0,CONTROLLER://{controllers}"),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APART:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=APART",
    ];
    nodes.start_but(2, &apart);
    until_probe(second, "rollout", 503, "not in the ISR of 1 partition(s)");

    nodes.stop(2);
    until_probe(start(&mut nodes, 2, &[]), "rollout", 200, "may go on");
    nodes.until("all replicas are in sync", 1, are_in_sync);
    until_probe(first, "restart", 200, "may be restarted");
}

#[test]
fn a_preferred_leader_is_not_elected_while_its_address_is_out_of_date() {
    let mut nodes = Nodes::new();
    nodes.ids().for_each(|id| nodes.start_but(id, &["leader.imbalance.check.interval.seconds=1"]));
    nodes.start(BROKER);
    nodes.until("all brokers serve", 1, |it| brokers(it).len() == 4);
    nodes.client(1).create_topic_replicated("t", &[BROKER, 1], &[]);
    nodes.stop(BROKER);
    let stale = nodes.free_address(BROKER);
    nodes.start_but(BROKER, &[&format!("advertised.listeners=PLAINTEXT://{stale}")]);
    nodes.until("the broker is in sync", 1, |it| leader(it, "t") == Some(1) && are_in_sync(it));
    let mut client = nodes.client(1);
    let mut leads = || leader(&mut client, "t") == Some(BROKER);
    // No event shows that an election is left out, so three intervals must pass.
    assert!(!becomes_true(Duration::from_secs(3), &mut leads));
    let _accepts = TcpListener::bind(stale).unwrap();
    until(leads);
}

#[test]
fn a_single_node_passes_both_probes() {
    let mut nodes = Nodes::new();
    let probes = start(&mut nodes, 1, &["controller.quorum.voters="]);
    nodes.create("t", 1);
    until_probe(probes, "rollout", 200, "may go on");
    until_probe(probes, "restart", 200, "may be restarted");
}

/// Returns the address of the node's probes.
fn start(nodes: &mut Nodes, id: i32, settings: &[&str]) -> SocketAddr {
    let address = nodes.free_address(id);
    let listener = format!("sordini.metrics.listener={address}");
    nodes.start_but(id, &[&[&*listener], settings].concat());
    address
}
