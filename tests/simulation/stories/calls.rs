//! The calls between brokers, on a network with delays and firewalls.

use std::{collections::BTreeMap, thread, time::Duration};

use simulator::{Link, connects, now, pause, set_firewall, set_link};

use super::{
    check_within,
    cluster::{Cluster, THREE, connect},
    simulate,
};
use crate::{
    common::{
        quotas::limit,
        roaming::{Reader, Transactions, Wanted, leader},
        wait::{until_equal, until_ok},
    },
    disk::Health,
    node::{Roles, host},
};

const TRANSACTIONS: &str = "__transaction_state";

/// One coordinator has all transactions, and one has all groups.
const ONE_COORDINATOR: [&str; 2] =
    ["transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"];

#[test]
fn a_warm_cluster_opens_no_connection_for_500_transactional_producers() {
    simulate(|| {
        // No node accepts 500 connections, so each has a topic and a third of the transactions.
        let cluster = start(THREE, &["transaction.state.log.num.partitions=3"]);
        let topics = BTreeMap::from([(1, "one"), (2, "two"), (3, "three")]);
        for (&id, &topic) in &topics {
            connect(1).create_topic_replicated(topic, &[id], &[]);
            until_equal(|| leader(&mut connect(id), topic), Some(id));
        }
        let begin = |number| {
            let id: &str = format!("producer-{number}").leak();
            let find = || Wanted::Transactions(id).ask(&mut connect(1));
            let coordinator = until_ok(|| find().ok_or("no coordinator"));
            // The topic is on another node, so that each transaction needs calls between two.
            Transactions::begin(&cluster.bootstrap(), id, topics[&(coordinator % 3 + 1)])
        };
        let mut producers = Vec::from_iter((0..500).map(begin));
        run_at_once(&mut producers, 1);
        let warm = connections();
        assert!(warm < 100, "{warm} connections");
        run_at_once(&mut producers, 2);
        assert_eq!(connections(), warm);
    });
}

#[test]
fn limits_on_connections_do_not_slow_transactions_down() {
    simulate(|| {
        let cluster = start(
            THREE,
            &["max.connections.per.ip=50", "max.connections.per.ip.overrides=10.0.0.100:10000"],
        );
        for id in 1..=3 {
            let entity = [("ip", &*host(id).to_string())];
            limit(&mut connect(1), &entity, "connection_creation_rate", 10.0);
        }
        let mut producers = producers(&cluster, 100);
        check_within(Duration::from_secs(1), || run_at_once(&mut producers, 10));
    });
}

#[test]
fn a_marker_that_waits_for_replicas_delays_no_other_transaction() {
    simulate(|| {
        let roles = Roles { brokers: &[1, 2, 3, 4], ..THREE };
        let mut cluster = start(roles, &["transaction.state.log.replication.factor=1"]);
        let mut quick = producers(&cluster, 1).remove(0);
        let coordinator = leader(&mut connect(1), TRANSACTIONS).unwrap();
        let leader = leader(&mut connect(1), "t").unwrap();
        let follower = (1..=4).rfind(|id| ![coordinator, leader].contains(id));
        let follower = follower.unwrap();
        connect(1).create_topic_replicated("slow", &[leader, follower], &[]);
        let mut slow = Transactions::begin(&cluster.bootstrap(), "slow", "slow");
        slow.write_record();
        quick.write_record_and_end();

        let disk = cluster.nodes.get_mut(&follower).unwrap().disks.0[0].clone();
        disk.state().health = Health::Hung;
        slow.end();
        pause(Duration::from_millis(100));
        check_within(Duration::from_millis(500), || {
            (0..5).for_each(|_| quick.write_record_and_end());
        });
        let mut reader = Reader::new(&cluster.bootstrap(), "slow");
        assert!(!reader.read(), "the marker is not committed");
    });
}

#[test]
fn calls_succeed_after_a_firewall_has_forgotten_idle_connections() {
    simulate(|| {
        let cluster = start(THREE, &[]);
        for (from, to) in pairs() {
            set_firewall(host(from), host(to), Duration::from_secs(60));
        }
        let mut producers = producers(&cluster, 10);
        let [voter, _, active] = cluster.active_last();
        for round in 0..2 {
            // Calls at the same time need more connections than the periodic ones keep busy.
            check_within(Duration::from_secs(1), || {
                thread::scope(|scope| {
                    for number in 0..5 {
                        let topic = format!("t-{round}-{number}");
                        scope.spawn(move || connect(voter).create_topic(&topic, 1));
                    }
                });
                run_at_once(&mut producers, 2);
            });
            pause(Duration::from_secs(90));
        }
        // The other voters have had nothing to say to each other.
        cluster.nodes[&active].kill();
        check_within(Duration::from_secs(5), || {
            connect(voter).create_topic_on("elected", &[voter]);
        });
    });
}

/// A route can change without notice, and the old connection is then never acknowledged.
#[test]
fn a_connection_that_falls_silent_is_replaced() {
    simulate(|| {
        let cluster = start(THREE, &[]);
        let mut producer = producers(&cluster, 1).remove(0);
        producer.run_one();
        for (from, to) in pairs() {
            // Replacing one connection takes less time, so the firewall does not forget the other one again meanwhile.
            set_firewall(host(from), host(to), Duration::from_secs(8));
        }
        pause(Duration::from_secs(9));
        let began = now();
        producer.run_one();
        producer.run_one();
        let time = (now() - began).as_secs();
        assert!((1..12).contains(&time), "{time} s");
    });
}

/// The nodes are 2 ms apart.
fn start(roles: Roles, settings: &[&str]) -> Cluster {
    let settings = [&ONE_COORDINATOR, settings].concat();
    let cluster =
        Cluster::start_with(roles, 1, |_| settings.iter().map(|it| (*it).to_owned()).collect());
    for (from, to) in pairs() {
        set_link(host(from), host(to), Link::Delay(Duration::from_millis(1)));
    }
    cluster
}

/// Creates the topic `t` on another broker than the coordinator, and producers that write to it.
pub(super) fn producers(cluster: &Cluster, count: usize) -> Vec<Transactions> {
    let begin = |number| {
        let id = format!("producer-{number}").leak();
        Transactions::begin(&cluster.bootstrap(), id, "t")
    };
    let producers = (0..count).map(begin).collect();
    let other = if leader(&mut connect(1), TRANSACTIONS) == Some(1) { 2 } else { 1 };
    connect(1).create_topic_replicated("t", &[other], &[]);
    until_equal(|| leader(&mut connect(other), "t"), Some(other));
    producers
}

fn run_at_once(producers: &mut [Transactions], count: usize) {
    thread::scope(|scope| {
        for producer in producers {
            scope.spawn(move || (0..count).for_each(|_| producer.write_record_and_end()));
        }
    });
}

/// How many connections the nodes have opened to each other.
fn connections() -> usize {
    let counts = pairs().map(|(from, to)| connects(host(from), host(to)));
    counts.sum()
}

fn pairs() -> impl Iterator<Item = (i32, i32)> {
    let all = (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to)
}
