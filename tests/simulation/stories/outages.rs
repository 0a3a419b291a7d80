//! Which replica leads after all nodes were down.

use std::time::Duration;

use simulator::{Link, pause, set_link};

use super::{
    LINES,
    cluster::{Cluster, THREE, connect},
    is_logged, simulate, until_logged,
};
use crate::{
    common::{
        batch, fetch_request,
        nodes::brokers,
        produce_request,
        roaming::{Producer, are_in_sync, leader},
        values,
        wait::{until, until_equal, until_ok},
    },
    disk::{Health, Volume},
    node::{Roles, host},
};

const TWO_BROKERS: Roles = Roles { brokers: &[1, 2], controllers: &[3] };

const SYNCED: (&str, &str) = ("flush.messages", "1");

/// Longer than a session and a checkpoint's interval.
const A_WHILE: Duration = Duration::from_secs(15);

#[test]
fn no_partition_waits_for_a_node_that_registers_and_exits_again() {
    simulate(|| check_broken_node_3(1));
}

#[test]
fn no_partition_waits_for_a_replica_on_a_disk_that_failed_earlier() {
    simulate(|| check_broken_node_3(2));
}

/// The disk does not have the new broker epoch yet, but is no old copy.
#[test]
fn a_crash_during_the_registration_makes_no_partition_wait_for_a_former_member() {
    simulate(|| {
        let mut cluster = Cluster::start(TWO_BROKERS);
        write(&cluster, &[1, 2], &[], 10);
        kill(&cluster, 2);
        pause(A_WHILE);
        set_link(host(3), host(1), Link::Delay(Duration::from_millis(300)));
        cut_power(&cluster, 1);
        for end in [kill, cut_power] {
            LINES.lock().unwrap().clear();
            cluster.nodes.get_mut(&1).unwrap().start();
            until_logged(&[3], "has registered broker=1");
            end(&cluster, 1);
        }
        restart(&mut cluster, &[1]);
        assert_eq!(offsets(), (0, 10));
    });
}

#[test]
fn records_that_were_deleted_while_a_node_was_down_stay_deleted() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        write(&cluster, &[3, 1, 2], &[SYNCED], 10);
        for (start, end) in [(4, kill as fn(&Cluster, i32)), (7, cut_power)] {
            kill(&cluster, 3);
            until_equal(|| brokers(&mut connect(1)), vec![1, 2]);
            connect(until_led()).delete_records("t", start);
            (1..=2).for_each(|id| end(&cluster, id));
            restart(&mut cluster, &[3, 1, 2]);
            assert_eq!(offsets(), (start, 10));
        }
    });
}

/// The leader gets the follower's fetch long before the follower gets the new start offset.
#[test]
fn a_follower_that_has_missed_a_deletion_applies_it_before_it_joins_the_isr() {
    simulate(|| {
        let mut cluster = Cluster::start(TWO_BROKERS);
        write(&cluster, &[1, 2], &[], 10);
        kill(&cluster, 2);
        pause(A_WHILE);
        let mut client = connect(1);
        client.delete_records("t", 4);
        set_link(host(1), host(2), Link::Delay(Duration::from_secs(2)));
        cluster.nodes.get_mut(&2).unwrap().start();
        until(|| are_in_sync(&mut client));
        set_link(host(1), host(2), Link::Cut);
        kill(&cluster, 1);
        pause(A_WHILE);
        let response = connect(2).call(12, &fetch_request("t", 0, 9));
        assert_eq!(response.responses[0].partitions[0].log_start_offset, 4);
    });
}

/// The first response has the new start offset beside a diverging epoch, and no record follows.
#[test]
fn a_follower_that_truncates_learns_of_a_deletion_on_a_quiet_partition() {
    simulate(|| {
        let mut cluster = Cluster::start(TWO_BROKERS);
        write(&cluster, &[2, 1], &[], 10);
        set_link(host(2), host(1), Link::Cut);
        connect(2).call(9, &produce_request("t", 0, batch(&["v"])).with_timeout_ms(10));
        kill(&cluster, 2);
        pause(4 * A_WHILE);
        connect(1).delete_records("t", 4);
        set_link(host(2), host(1), Link::default());
        restart(&mut cluster, &[2]);
        assert!(is_logged(&[2], "the new leader does not have"));
        assert!(are_in_sync(&mut connect(1)));
    });
}

/// The only replica that has the last records has missed the deletion.
#[test]
fn the_longest_log_takes_the_highest_start_offset_before_it_leads() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        let mut producer = write(&cluster, &[1, 3], &[], 10);
        // This flushes the first records, so that the next deletion flushes nothing.
        connect(1).delete_records("t", 1);
        (0..50).for_each(|_| producer.write());
        kill(&cluster, 3);
        until_equal(|| brokers(&mut connect(1)), vec![1, 2]);
        connect(1).delete_records("t", 4);
        cut_power(&cluster, 1);
        restart(&mut cluster, &[1, 3]);
        assert_eq!((until_led(), offsets()), (3, (4, 60)));
    });
}

#[test]
fn a_snapshot_takes_no_writes_before_the_other_replica_has_returned() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        let mut producer = write(&cluster, &[1, 2], &[SYNCED], 40);
        let volume = cluster.nodes[&1].disks.0[0].clone();
        let snapshot = volume.state().content.clone();
        (0..60).for_each(|_| producer.write());
        (1..=3).for_each(|id| cut_power(&cluster, id));
        volume.state().content = snapshot;
        volume.remount_without_recent_writes();

        restart(&mut cluster, &[1, 3]);
        connect(1).produce("t", 0, batch(&["early"]));
        restart(&mut cluster, &[2]);
        let mut response = connect(until_led()).fetch("t", 0, 0);
        let read = values(response.responses[0].partitions[0].records.take().unwrap());
        assert_eq!(read, Vec::from_iter((0..100).map(|it| (it, it.to_string()))));
    });
}

#[test]
fn a_clean_restart_warns_of_no_records_that_were_not_acknowledged() {
    simulate(|| {
        let mut cluster = Cluster::start(TWO_BROKERS);
        write(&cluster, &[1, 2], &[], 10);
        set_link(host(1), host(2), Link::Cut);
        connect(1).call(9, &produce_request("t", 0, batch(&["v"])).with_timeout_ms(10));
        cluster.nodes[&1].terminate();
        until(|| cluster.nodes[&1].process().is_none());
        set_link(host(1), host(2), Link::Delay(Duration::from_millis(1)));
        restart(&mut cluster, &[1]);
        until(|| are_in_sync(&mut connect(1)));
        assert!(is_logged(&[1], "the new leader does not have"));
        assert!(!is_logged(&[1], "may have been acknowledged"));
    });
}

/// The last disk of node 3 fails, and later all nodes lose power. A node exits without its first disk.
fn check_broken_node_3(disk_count: usize) {
    let mut cluster = Cluster::start_with(THREE, disk_count, |_| Vec::new());
    connect(3).create_topic_replicated("on-the-first-disk", &[3], &[]);
    let mut producer = write(&cluster, &[1, 2, 3], &[], 9);
    cluster.nodes[&3].disks.0[disk_count - 1].state().health = Health::Failed("/t-0/");
    producer.write();
    pause(A_WHILE);
    assert!(!are_in_sync(&mut connect(1)));
    (1..=3).for_each(|id| cut_power(&cluster, id));
    restart(&mut cluster, &[3, 1]);
    assert_eq!(cluster.nodes[&3].process().is_none(), disk_count == 1);
    restart(&mut cluster, &[2]);
    assert_eq!(offsets(), (0, 10));
}

/// Creates `t-0` with so many records.
fn write(cluster: &Cluster, replicas: &[i32], configs: &[(&str, &str)], count: usize) -> Producer {
    connect(1).create_topic_replicated("t", replicas, configs);
    let mut producer = Producer::new(&cluster.bootstrap(), "t");
    (0..count).for_each(|_| producer.write());
    pause(A_WHILE);
    producer
}

fn kill(cluster: &Cluster, id: i32) {
    cluster.nodes[&id].kill();
}

fn cut_power(cluster: &Cluster, id: i32) {
    cluster.nodes[&id].power_off();
    cluster.nodes[&id].disks.0.iter().for_each(Volume::remount_without_recent_writes);
}

fn restart(cluster: &mut Cluster, ids: &[i32]) {
    ids.iter().for_each(|id| cluster.nodes.get_mut(id).unwrap().start());
    pause(A_WHILE);
}

#[track_caller]
fn until_led() -> i32 {
    until_ok(|| leader(&mut connect(1), "t").ok_or("t-0 has no leader"))
}

/// The start offset and the high watermark at the leader.
fn offsets() -> (i64, i64) {
    let response = connect(until_led()).call(12, &fetch_request("t", 0, 9));
    let partition = &response.responses[0].partitions[0];
    (partition.log_start_offset, partition.high_watermark)
}
