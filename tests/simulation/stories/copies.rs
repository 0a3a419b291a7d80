//! What it costs a follower of a compacted log to come back.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use network::clock;
use protocol::batch::BatchBuilder;
use simulator::{now, pause};

use super::{
    cluster::{Cluster, connect, metric},
    is_logged,
    repairs::{read, restart, volume, write},
    simulate,
};
use crate::{
    common::{
        Client, produce_request,
        roaming::{Link, Wanted, are_in_sync},
        wait::{until, until_equal},
    },
    node::{Roles, host},
};

const TWO: Roles = Roles { brokers: &[1, 2], controllers: &[3] };

const RECORD_BYTES: usize = 100_000;

/// Of each log.
const RECORDS: i32 = 80;
const LOG_BYTES: usize = RECORDS as usize * RECORD_BYTES;

const CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "1048576"),
    ("segment.ms", "10000"),
    ("delete.retention.ms", "100"),
    ("min.cleanable.dirty.ratio", "0"),
];

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

#[test]
fn a_restart_of_a_leader_without_tombstones_costs_only_the_missed_records() {
    simulate(|| {
        let mut cluster = filled(1);
        stop(&cluster, 2);
        write_for_a_while(&cluster, 1, Some("v"));
        stop(&cluster, 1);
        cluster.nodes.get_mut(&1).unwrap().start();
        write(&cluster, "t", "gone", Some("v"));
        let sent = rejoin(&mut cluster);
        assert!(sent < LOG_BYTES / 20, "{sent}");
    });
}

#[test]
fn a_log_that_fills_half_of_the_disk_is_copied_once() {
    simulate(|| {
        let mut cluster = with_missed_tombstones(1);
        volume(&cluster, 2).tighten("t-0", LOG_BYTES as u64 / 3);
        let sent = rejoin(&mut cluster);
        assert!(sent < LOG_BYTES * 5 / 4, "{sent}");
        check_follower(&mut cluster);
    });
}

#[test]
fn a_follower_without_room_for_a_segment_waits_without_copying_and_says_why() {
    simulate(|| {
        let mut cluster = with_missed_tombstones(1);
        volume(&cluster, 2).tighten("t-0", 500_000);
        start_follower(&mut cluster);
        pause(Duration::from_secs(120));
        let sent = sent_bytes();
        assert!(sent < LOG_BYTES / 10, "{sent}");
        let blocked = || {
            metric(
                2,
                "sordini_scrub_blocked_copies{logDirectory=\"/disk0/data\",reason=\"no_room\"",
            )
        };
        assert_eq!(blocked(), Some(1.0));
        assert!(is_logged(&[2], "cannot find room"));
        volume(&cluster, 2).state().tight_folder = None;
        until(|| are_in_sync(&mut connect(1)));
        until_equal(blocked, Some(0.0));
        check_follower(&mut cluster);
    });
}

#[test]
fn partitions_that_wait_for_their_copy_fetch_nothing() {
    simulate(|| {
        let mut cluster = with_missed_tombstones(6);
        volume(&cluster, 2).state().sync_time_max = Duration::from_millis(30);
        let sent = rejoin(&mut cluster);
        assert!(sent < 6 * (LOG_BYTES + 3 * RECORD_BYTES) * 21 / 20, "{sent}");
    });
}

#[test]
fn a_copy_obeys_the_throttle_of_either_broker() {
    simulate(|| {
        for side in ["leader", "follower"] {
            let mut cluster = with_missed_tombstones(1);
            throttle(side);
            let began = now();
            rejoin(&mut cluster);
            let time = now() - began;
            assert!((12..40).contains(&time.as_secs()), "{side}: {time:?}");
            assert!(!is_logged(&[2], "stays outside the ISR"));
            cluster.nodes.values().for_each(|it| it.kill());
        }
    });
}

#[test]
fn a_copy_goes_on_after_either_broker_is_killed() {
    simulate(|| {
        let mut cluster = with_missed_tombstones(1);
        throttle("follower");
        start_follower(&mut cluster);
        let mut sent = 0;
        for (id, thirds) in [(2, 1), (1, 2)] {
            until(|| {
                sent += sent_bytes();
                LOG_BYTES * thirds / 3 + (1 << 20) < sent
            });
            cluster.nodes[&id].kill();
            cluster.nodes.get_mut(&id).unwrap().start();
        }
        until(|| are_in_sync(&mut connect(2)));
        sent += sent_bytes();
        // Each kill may cost the segment in progress, and what was fetched ahead.
        assert!(sent < LOG_BYTES + (4 << 20), "{sent}");
        check_follower(&mut cluster);
    });
}

#[test]
fn a_new_replica_knows_the_purges_of_the_log_that_it_has_copied() {
    simulate(|| {
        let roles = Roles { brokers: &[1, 2, 3], controllers: &[4] };
        let mut cluster = Cluster::start(roles);
        connect(1).create_topic_replicated("t", &[1, 2], &CONFIGS);
        write(&cluster, "t", "gone", Some("deleted"));
        stop(&cluster, 2);
        write_for_a_while(&cluster, 1, None);
        connect(1).reassign("t", 1, &[3, 2]);
        until(|| !volume(&cluster, 3).files("t-0", "log").is_empty());
        pause(Duration::from_secs(5));
        stop(&cluster, 1);
        cluster.nodes.get_mut(&2).unwrap().start();
        until(|| is_logged(&[2], "copied its records anew"));
    });
}

/// Each partition of `t` has [`RECORDS`] lasting records, and one for the key `gone`.
fn filled(partitions: i32) -> Cluster {
    let cluster = Cluster::start(TWO);
    let mut request = Client::new_topic("t", -1, &CONFIGS);
    request.topics[0].replication_factor = -1;
    request.topics[0].assignments = Vec::from_iter((0..partitions).map(|index| {
        kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(vec![1.into(), 2.into()])
    }));
    assert_eq!(connect(1).call(7, &request).topics[0].error_code, 0);
    write_to_all(&cluster, 0..partitions, "gone", Some("deleted"));
    for key in 0..RECORDS {
        write_to_all(&cluster, 0..partitions, &key.to_string(), Some(&"v".repeat(RECORD_BYTES)));
    }
    cluster
}

/// Broker 2 is stopped, and broker 1 has purged a tombstone since. With several partitions, each has missed some large records too.
fn with_missed_tombstones(partitions: i32) -> Cluster {
    let cluster = filled(partitions);
    stop(&cluster, 2);
    if 1 < partitions {
        write_to_all(&cluster, 0..partitions, "gone", None);
        write_to_all(&cluster, 0..partitions, "missed", Some(&"v".repeat(RECORD_BYTES)));
    }
    write_for_a_while(&cluster, partitions, None);
    cluster
}

/// Writes `value` to the key `gone`, and then to another key until several compactions have run.
fn write_for_a_while(cluster: &Cluster, partitions: i32, value: Option<&str>) {
    for value in [Some("v"), value] {
        write_to_all(cluster, 0..partitions, "gone", value);
    }
    for _ in 0..5 {
        pause(Duration::from_secs(16));
        write_to_all(cluster, 0..partitions, "last", Some("last"));
    }
}

fn write_to_all(cluster: &Cluster, partitions: Range<i32>, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new();
    batch.push(clock::now(), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    let batch = batch.build().unwrap();
    for index in partitions {
        let request = produce_request("t", index, batch.bytes().clone());
        Link::new(&cluster.bootstrap(), Wanted::Leader("t", index))
            .call(9, &request, |it| it.responses[0].partition_responses[0].error_code);
    }
}

/// To half a megabyte a second.
fn throttle(side: &str) {
    let [replicas, rate] =
        ["replicas", "rate"].map(|it| format!("{side}.replication.throttled.{it}"));
    connect(1).configure(TOPIC_RESOURCE, "t", &[(&replicas, "*")]);
    connect(1).configure(BROKER_RESOURCE, "", &[(&rate, "500000")]);
}

pub(super) fn stop(cluster: &Cluster, id: i32) {
    cluster.nodes[&id].terminate();
    until(|| cluster.nodes[&id].process().is_none());
}

fn start_follower(cluster: &mut Cluster) {
    simulator::tap([1, 2].map(host));
    cluster.nodes.get_mut(&2).unwrap().start();
}

/// Returns the bytes that the follower was sent until it was in the ISR.
fn rejoin(cluster: &mut Cluster) -> usize {
    start_follower(cluster);
    let mut sent = 0;
    until(|| {
        sent += sent_bytes();
        assert!(sent < 50 * LOG_BYTES, "{sent}");
        are_in_sync(&mut connect(1))
    });
    sent + sent_bytes()
}

fn sent_bytes() -> usize {
    let traffic = simulator::take_traffic().into_iter();
    traffic.filter(|(to, _)| *to == host(2)).map(|(_, it)| it.len()).sum()
}

/// Broker 2 has every lasting record, and not the deleted one.
fn check_follower(cluster: &mut Cluster) {
    restart(cluster, 1, |cluster| {
        let mut sizes: BTreeMap<usize, i32> = BTreeMap::new();
        for value in read(cluster, "t").into_values().filter(|it| it != "last") {
            *sizes.entry(value.len()).or_default() += 1;
        }
        assert_eq!(sizes, [(RECORD_BYTES, RECORDS)].into());
    });
}
