//! No acknowledged record is lost while one disk still has it: power cuts and kills that coincide, a leader that is cut off, and
//! `flush.messages=1`.

use std::fs::{self, File};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP};
use protocol::error::ErrorCode;

use crate::common::{
    Client, TestBroker, batch, fetch_request,
    nodes::{METADATA, Nodes, brokers, have_voters_caught_up},
    produce_request,
    roaming::{Producer, Reader, are_in_sync, leader},
};

const RECORDS: usize = 20;
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");

#[test]
fn killed_brokers_lead_without_waiting_for_the_one_that_has_lost_power() {
    let mut nodes = written(&[MIN_ISR]);
    end_all(&mut nodes);
    lose_power(&nodes, 1, 5);
    (2..=3).for_each(|id| nodes.start(id));
    check_records(&nodes, 2);

    nodes.start(1);
    nodes.until("all replicas are in sync", 1, are_in_sync);
    assert_eq!(nodes.log_of(1, "t-0"), nodes.log_of(2, "t-0"));
}

#[test]
fn after_a_power_cut_of_all_the_best_log_leads_although_another_returns_last() {
    let mut nodes = written(&[MIN_ISR]);
    end_all(&mut nodes);
    for (id, kept) in [(1, 5), (2, RECORDS), (3, 10)] {
        lose_power(&nodes, id, kept);
    }
    (2..=3).for_each(|id| nodes.start(id));
    // Each broker may still show the other's registration from before the power cut, but not its own.
    for id in [2, 3, 2] {
        nodes.until("two brokers serve, and none leads", id, |client| {
            brokers(client) == [2, 3] && leader(client, "t").is_none()
        });
    }

    nodes.start(1);
    check_records(&nodes, 2);
    nodes.until_told(&[1, 2, 3], "the one with the best log leads");
}

#[test]
fn replicas_that_sync_every_record_do_not_wait_for_one_that_never_returns() {
    let mut nodes = written(&[MIN_ISR, ("flush.messages", "1")]);
    end_all(&mut nodes);
    for id in 2..=3 {
        lose_power(&nodes, id, RECORDS);
        nodes.start(id);
    }
    check_records(&nodes, 2);
}

#[test]
fn a_leader_that_is_cut_off_stops_acknowledging_and_keeps_what_it_has_taken() {
    let nodes = witnessed();
    let mut client = nodes.client(1);
    (2..=3).for_each(|id| nodes.signal(id, SIGSTOP));
    let timed_out = ErrorCode::RequestTimedOut.code();
    nodes.until("acks=1 waits for replicas", 1, |client| produce(client, 1) == timed_out);
    // The followers' waiting fetches have had their responses, so no other node gets this record.
    assert_eq!(produce(&mut client, 1), timed_out);

    nodes.signal(1, SIGSTOP);
    (2..=3).for_each(|id| nodes.signal(id, SIGCONT));
    nodes.until("another broker leads", 2, |client| leader(client, "t").is_some_and(|it| it != 1));
    nodes.signal(1, SIGCONT);
    nodes.until_told(&[1], "has taken with acks=1: they are cut off, and kept");
    let files = fs::read_dir(nodes.home(1).join("data/t-0")).expect("a log");
    let mut names = files.map(|file| file.expect("a file").path());
    assert!(names.any(|path| path.extension().is_some_and(|it| it == "cut")));
}

#[test]
fn flush_messages_holds_for_acks_0() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("flush.messages", "1")]);
    for count in 1..=20 {
        client.send(9, &produce_request("t", 0, batch(&["v"])).with_acks(0));
        // Only synced records are committed, and the next request waits for the sync.
        let fetched = client.call(12, &fetch_request("t", 0, 0).with_max_wait_ms(0));
        assert_eq!(fetched.responses[0].partitions[0].high_watermark, count);
    }
}

/// The node has default settings. The write with `acks=1` shows that the cut takes something.
#[test]
fn a_real_power_cut_loses_no_synced_record_of_many_partitions() {
    const PARTITIONS: i32 = 30;
    let mut nodes = Nodes::new();
    let Some(disk) = nodes.small_disk(1, METADATA, 256 << 20) else {
        return;
    };
    nodes.start_alone(1);
    let mut client = nodes.client(1);
    client.create_topic("synced", PARTITIONS);
    client.create_topic("unsynced", 1);
    let mut request = produce_request("synced", 0, batch(&["v"]));
    let first = request.topic_data[0].partition_data.remove(0);
    request.topic_data[0].partition_data =
        (0..PARTITIONS).map(|index| first.clone().with_index(index)).collect();
    let end = |client: &mut Client, topic, index| {
        client.fetch(topic, index, 0).responses[0].partitions[0].high_watermark
    };

    // The journal's files take turns in the second and the third round.
    let mut acknowledged = 0;
    for count in [20, 300, 700] {
        for _ in 0..count {
            let response = client.call(9, &request);
            assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0));
        }
        acknowledged += count;
        client.call(9, &produce_request("unsynced", 0, batch(&["v"])).with_acks(1));
        let written = end(&mut client, "unsynced", 0);
        nodes.signal(1, SIGSTOP);
        disk.cut_power();
        nodes.kill(1);
        disk.restore_power();
        nodes.start_alone(1);
        client = nodes.client(1);
        assert!(end(&mut client, "unsynced", 0) < written);
        for index in 0..PARTITIONS {
            assert_eq!(end(&mut client, "synced", index), acknowledged, "partition {index}");
        }
    }
}

/// Three nodes have [`RECORDS`] records of `t-0`, which node 1 leads.
fn written(configs: &[(&str, &str)]) -> Nodes {
    let mut nodes = Nodes::new();
    nodes.start_all();
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    nodes.until("all voters have caught up", 1, have_voters_caught_up);
    nodes.client(1).create_topic_replicated("t", &[1, 2, 3], configs);
    let mut producer = Producer::new(&nodes.bootstrap(), "t");
    (0..RECORDS).for_each(|_| producer.write());
    // Each broker has applied the first topic to the end when it knows a second one.
    nodes.client(1).create_topic_replicated("later", &[1], &[]);
    for id in nodes.ids() {
        nodes.until("it knows the topic", id, |client| leader(client, "later").is_some());
    }
    nodes
}

/// Node 1 leads `t-0`, and the other two are its witnesses.
fn witnessed() -> Nodes {
    let mut nodes = Nodes::new();
    nodes.has_default_timeouts = true;
    nodes.start_all();
    for id in [2, 3] {
        nodes.until_told(&[1], &format!("is a witness of broker {id}"));
        nodes.until_told(&[id], "is a witness of broker 1");
    }
    nodes.until("all voters have caught up", 1, have_voters_caught_up);
    nodes.client(1).create_topic_replicated("t", &[1, 2, 3], &[MIN_ISR]);
    Producer::new(&nodes.bootstrap(), "t").write();
    nodes
}

/// All nodes end at one moment, so that no controller sees it.
fn end_all(nodes: &mut Nodes) {
    nodes.ids().for_each(|id| nodes.signal(id, SIGSTOP));
    nodes.ids().for_each(|id| nodes.kill(id));
}

/// Leaves a killed node's disk as a power cut would: without the note of this boot, and with only so many records.
fn lose_power(nodes: &Nodes, id: i32, kept: usize) {
    let log = nodes.log_of(id, "t-0");
    let batches = protocol::batch::Batch::split(log.into()).expect("whole batches");
    let size: usize = batches[..kept].iter().map(|it| it.bytes().len()).sum();
    for (name, size) in [(".lock", 0), ("t-0/00000000000000000000.log", size)] {
        let path = nodes.home(id).join("data").join(name);
        let file = File::options().write(true).open(path).expect("a file");
        file.set_len(size as u64).expect("it is cut");
    }
}

#[track_caller]
fn check_records(nodes: &Nodes, id: i32) {
    nodes.until("every record is committed", id, |client| {
        let leader = leader(client, "t").filter(|it| brokers(client).contains(it) && *it != 1);
        leader.is_some_and(|it| {
            let fetched = nodes.client(it).fetch("t", 0, 0);
            fetched.responses[0].partitions[0].high_watermark == RECORDS as i64
        })
    });
    let mut reader = Reader::new(&nodes.bootstrap(), "t");
    reader.read_all(RECORDS);
    let written: Vec<String> = (0..RECORDS).map(|it| it.to_string()).collect();
    assert_eq!(reader.read, written);
}

/// Returns the error code.
fn produce(client: &mut Client, acks: i16) -> i16 {
    let request = produce_request("t", 0, batch(&["v"]));
    let response = client.call(9, &request.with_acks(acks).with_timeout_ms(200));
    response.responses[0].partition_responses[0].error_code
}
