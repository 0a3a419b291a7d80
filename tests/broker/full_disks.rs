//! Nodes on small file systems that producers or another program fill. No node exits for it.

use std::{
    io::Write,
    net::SocketAddr,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kafka_protocol::messages::{
    DeleteTopicsRequest, DescribeLogDirsRequest, GroupId, IncrementalAlterConfigsRequest,
    OffsetCommitRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    produce_response::PartitionProduceResponse,
};
use network::clock;
use protocol::batch::BatchBuilder;

use crate::common::{
    Client, batch, fetch_request,
    http::Http,
    nodes::{METADATA, Nodes, SECOND, brokers},
    produce_request,
    roaming::{Link, Producer, Reader, Transactions, Wanted, are_in_sync, leader},
    small_disk::SmallDisk,
    topic_name,
    wait::{until, until_equal, until_within},
};

const KAFKA_STORAGE_ERROR: i16 = 56;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;

const MIB: u64 = 1 << 20;
const DISK_BYTES: u64 = 128 * MIB;
const RECORD_BYTES: usize = 256 << 10;

/// Writes resume within this time after space is freed.
const RESUMPTION: Duration = Duration::from_secs(5);

const FULL: &str = "the disk is full: producers are refused";
const RESUMED: &str = "the disk has room again";

/// Deleted files would stay for the whole test.
const SETTINGS: [&str; 6] = [
    "log.segment.delete.delay.ms=3600000",
    "log.retention.check.interval.ms=3600000",
    "log.segment.bytes=4194304",
    "log.cleaner.backoff.ms=100",
    "sordini.metrics.listener=127.0.0.1:0",
    "sordini.console.listener=127.0.0.1:0",
];

#[test]
fn three_flooded_nodes_serve_all_but_producers_and_resume_after_a_deletion() {
    let Some((mut nodes, disks)) = three_nodes() else {
        return;
    };
    let bootstrap = nodes.bootstrap();
    let mut admin = nodes.client(1);
    admin.create_topic_replicated("orders", &[2, 3, 1], &[]);
    admin.create_topic_replicated("flood", &[1, 2, 3], &[]);
    let mut transactions = Transactions::begin(&bootstrap, "payments", "orders");
    transactions.run_one();
    transactions.write();

    let refusal = flood(&mut admin, "flood");
    assert!(refusal.error_message.is_some_and(|it| it.contains("disk for this partition is full")));
    // The disks differ by a few blocks.
    for id in nodes.ids() {
        let (mut client, topic) = (nodes.client(id), format!("rest-{id}"));
        client.create_topic_on(&topic, &[id]);
        flood(&mut client, &topic);
        nodes.until_told(&[id], FULL);
    }
    for disk in &disks {
        assert!(reserve(disk) / 3 < disk.usable_bytes(), "{}", disk.usable_bytes());
    }

    transactions.end();
    let mut reader = Reader::new(&bootstrap, "orders");
    reader.read_all(1);
    assert_eq!(reader.read, ["1"]);
    let mut group = Link::new(&bootstrap, Wanted::Group("readers"));
    group.call(8, &commit("orders", 0), |it| it.topics[0].partitions[0].error_code);

    nodes.kill(3);
    // A flood ends up to a batch above the reserve.
    disks[2].fill_until(reserve(&disks[2]) - MIB);
    nodes.start_but(3, &SETTINGS);
    nodes.until("the node serves again", 3, |it| brokers(it).len() == 3);
    let mut producer = Producer::new(&bootstrap, "orders");

    delete(&mut admin, "flood");
    let deleted = Instant::now();
    producer.write();
    assert!(deleted.elapsed() < RESUMPTION, "{:?}", deleted.elapsed());
    for id in nodes.ids() {
        nodes.until_told(&[id], RESUMED);
        assert!(nodes.runs(id) && !nodes.log(id).contains("ERROR"), "{}", nodes.log(id));
    }
    nodes.until("all replicas are in sync", 1, are_in_sync);
}

#[test]
fn a_flood_stops_at_the_reserve_and_the_log_the_metrics_and_the_console_say_so() {
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("flood", 1);
    assert_eq!(metric(&nodes, "sordini_log_directory_full"), 0);
    flood(&mut client, "flood");
    for _ in 0..100 {
        assert_eq!(send(&mut client, "flood", 0, large(None)).error_code, KAFKA_STORAGE_ERROR);
    }
    let (usable, reserve) = (disk.usable_bytes(), reserve(&disk));
    assert!((reserve - MIB / 4..reserve + MIB).contains(&usable), "{usable} {reserve}");

    nodes.until_told(&[1], FULL);
    assert_eq!(metric(&nodes, "sordini_log_directory_full"), 1);
    assert_eq!(metric(&nodes, "sordini_log_directory_total_bytes"), disk.total_bytes());
    assert_eq!(metric(&nodes, "sordini_log_directory_reserve_bytes"), reserve);
    assert!(metric(&nodes, "sordini_log_directory_usable_bytes").abs_diff(usable) < MIB);
    let page = Http::new(address(&nodes, "serving the console")).get("/").text();
    assert!(page.contains("refuses producers"), "{page}");
    // The coordinator's topic does not exist yet.
    let mut group = Link::new(&nodes.bootstrap(), Wanted::Group("readers"));
    group.call(8, &commit("flood", 0), |it| it.topics[0].partitions[0].error_code);

    client.delete_records("flood", -1);
    until_within(RESUMPTION, "writes resume", || is_accepted(&mut client, "flood"));
    nodes.until_told(&[1], RESUMED);
    let log = nodes.log(1);
    assert_eq!((log.matches(FULL).count(), log.matches(RESUMED).count()), (1, 1), "{log}");
}

#[test]
fn directories_on_one_file_system_share_its_reserve() {
    let mut nodes = Nodes::new();
    let Some(disk) = nodes.small_disk(1, METADATA, DISK_BYTES) else {
        return;
    };
    nodes.put_on(1, SECOND, &disk);
    start(&mut nodes, &["sordini.log.dir.reserve.bytes=20000000"]);
    let mut client = nodes.client(1);
    client.create_topic("flood", 2);
    assert_ne!(nodes.is_in_second(1, "flood-0"), nodes.is_in_second(1, "flood-1"));
    while (0..2).map(|index| send(&mut client, "flood", index, large(None)).error_code).min()
        == Some(0)
    {}
    assert!(disk.usable_bytes().abs_diff(20_000_000) < MIB, "{}", disk.usable_bytes());
}

#[test]
fn deleted_topics_go_oldest_first_before_a_write_is_refused() {
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    let is_kept = |topic: &str| {
        let mut entries = std::fs::read_dir(nodes.home(1).join(METADATA)).unwrap();
        entries.any(|it| it.unwrap().file_name().to_string_lossy().starts_with(topic))
    };
    for topic in ["older", "newer"] {
        client.create_topic(topic, 1);
        write(&mut client, topic, 30 * MIB);
        delete(&mut client, topic);
    }
    client.create_topic("orders", 1);
    write(&mut client, "orders", disk.usable_bytes() - 3 * reserve(&disk));
    assert!(is_kept("older") && is_kept("newer"));
    write(&mut client, "orders", 25 * MIB);
    assert!(!is_kept("older") && is_kept("newer"));
    write(&mut client, "orders", 30 * MIB);
    assert!(!is_kept("newer") && !nodes.log(1).contains(FULL));
}

#[test]
fn a_node_starts_on_a_disk_that_another_program_has_filled() {
    for stop in [Nodes::kill, Nodes::stop] {
        let Some((mut nodes, disk)) = one_node(&[]) else {
            return;
        };
        let mut client = nodes.client(1);
        client.create_topic("orders", 20);
        client.create_topic("old", 1);
        write(&mut client, "old", 30 * MIB);
        for index in 0..20 {
            assert_eq!(send(&mut client, "orders", index, large(None)).error_code, 0);
        }
        stop(&mut nodes, 1);
        // The other program takes whatever each run has left.
        for retention in ["1000000", "2000000"] {
            disk.fill();
            start(&mut nodes, &[]);
            configure(&mut nodes.client(1), (2, "old"), "retention.ms", retention);
            assert!(!is_accepted(&mut nodes.client(1), "orders"));
            stop(&mut nodes, 1);
        }
        disk.fill();
        start(&mut nodes, &[]);
        let mut client = nodes.client(1);
        assert_eq!(client.fetch("orders", 19, 0).responses[0].partitions[0].high_watermark, 1);
        delete(&mut client, "old");
        until_within(RESUMPTION, "writes resume", || is_accepted(&mut client, "orders"));
        assert!(!nodes.log(1).contains("ERROR"), "{}", nodes.log(1));
    }
}

#[test]
fn a_running_node_outlives_another_program_that_takes_every_block() {
    let Some((mut nodes, disk)) = one_node(&[]) else {
        return;
    };
    let bootstrap = nodes.bootstrap();
    let mut client = nodes.client(1);
    client.create_topic("orders", 1);
    client.create_topic("old", 1);
    write(&mut client, "old", 30 * MIB);
    let mut transactions = Transactions::begin(&bootstrap, "payments", "orders");
    transactions.run_one();
    transactions.write();

    disk.fill();
    assert_eq!(send(&mut client, "old", 0, large(None)).error_code, KAFKA_STORAGE_ERROR);
    transactions.end();
    let mut reader = Reader::new(&bootstrap, "orders");
    reader.read_all(1);
    assert_eq!(reader.read, ["1"]);

    disk.fill();
    delete(&mut client, "old");
    until_within(RESUMPTION, "writes resume", || is_accepted(&mut client, "orders"));
    assert!(nodes.runs(1) && !nodes.log(1).contains("ERROR"), "{}", nodes.log(1));
}

#[test]
fn a_program_that_keeps_writing_does_not_get_the_ballast() {
    let Some((mut nodes, disk)) = one_node(&["metadata.log.max.record.bytes.between.snapshots=1"])
    else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("orders", 1);
    disk.fill();
    thread::scope(|scope| {
        let requests = scope.spawn(|| {
            for retention in ["1000000", "2000000"].repeat(100) {
                configure(&mut client, (2, "orders"), "retention.ms", retention);
            }
            delete(&mut client, "orders");
        });
        let mut file = disk.foreign_file();
        while !requests.is_finished() {
            // Nearly all of these fail.
            let _ = file.write_all(&[1; 4096]);
        }
    });
    assert!(nodes.runs(1) && !nodes.log(1).contains("ERROR"), "{}", nodes.log(1));
    assert!(0 < ballast_bytes(&nodes, 1));
}

#[test]
fn neither_commits_nor_new_topics_use_up_the_disk() {
    let Some((mut nodes, disk)) = one_node(&["log.cleaner.enable=false"]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("flood", 1);
    let mut group = Link::new(&nodes.bootstrap(), Wanted::Group("readers"));
    group.call(8, &commit("flood", 0), |it| it.topics[0].partitions[0].error_code);
    flood(&mut client, "flood");

    // More partitions than there is room for.
    client.create_topic("wide", 1000);
    group.call(8, &commit("wide", 0), |it| it.topics[0].partitions[0].error_code);
    assert!(0 < metric(&nodes, "kafka_server_replicamanager_offlinereplicacount"));
    // On XFS, the first refusal can end when the node has counted the preallocated space again.
    until(|| {
        while client.call(8, &commit("flood", 4000)).topics[0].partitions[0].error_code == 0 {}
        nodes.log(1).contains("reserve is used up")
    });
    let refused = client.call(7, &Client::new_topic("more", 1, &[]));
    assert_eq!(refused.topics[0].error_code, POLICY_VIOLATION);
    assert!(0 < disk.usable_bytes());

    delete(&mut client, "flood");
    until_equal(|| metric(&nodes, "kafka_server_replicamanager_offlinereplicacount"), 0);
    until(|| {
        (0..1000).all(|index| send(&mut client, "wide", index, batch(&["a"])).error_code == 0)
    });
    group.call(8, &commit("wide", 0), |it| it.topics[0].partitions[0].error_code);
    assert!(nodes.runs(1) && !nodes.log(1).contains("ERROR"), "{}", nodes.log(1));
}

#[test]
fn an_idempotent_producer_keeps_its_order_and_its_duplicates() {
    const PRODUCER_IDS: &str = "kafka_server_replicamanager_produceridcount";
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("orders", 1);
    client.create_topic("other", 1);
    let mut send = |producer, sequence| send_in_sequence(&mut client, producer, sequence);
    assert_eq!(send(1, 0), 0);
    assert_eq!(metric(&nodes, PRODUCER_IDS), 1);
    disk.fill_until(MIB);
    nodes.until_told(&[1], FULL);
    assert_eq!(send(1, 0), 0, "a duplicate");
    assert_eq!([send(1, 1), send(1, 2), send(2, 0)], [KAFKA_STORAGE_ERROR; 3]);
    disk.unfill();
    nodes.until_told(&[1], RESUMED);
    assert_eq!([send(2, 1), send(2, 0), send(2, 1)], [NOT_ENOUGH_REPLICAS, 0, 0]);
    assert_eq!(metric(&nodes, PRODUCER_IDS), 2);
}

/// A producer gives up a batch when its delivery times out, and some clients then go on with the next sequence.
#[test]
fn a_producer_goes_on_after_it_has_given_up_its_first_batch() {
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("orders", 1);
    until_led(&mut client, "orders");
    disk.fill_until(MIB);
    nodes.until_told(&[1], FULL);
    assert_eq!(send_in_sequence(&mut client, 1, 0), KAFKA_STORAGE_ERROR);
    disk.unfill();
    nodes.until_told(&[1], RESUMED);
    let codes = [1, 1, 2].map(|sequence| send_in_sequence(&mut client, 1, sequence));
    assert_eq!(codes, [NOT_ENOUGH_REPLICAS, 0, 0]);
}

#[test]
fn a_full_leader_hands_over_and_as_a_follower_it_waits_for_room() {
    let Some((nodes, disks)) = three_nodes() else {
        return;
    };
    let mut admin = nodes.client(2);
    admin.create_topic_replicated("orders", &[1, 2, 3], &[]);
    let mut producer = Producer::new(&nodes.bootstrap(), "orders");
    producer.write();
    disks[0].fill_until(MIB);
    nodes.until_told(&[1], FULL);
    producer.write();
    assert_eq!(leader(&mut admin, "orders"), Some(2));
    write(&mut admin, "orders", 10 * MIB);
    assert!(!are_in_sync(&mut admin) && MIB / 2 < disks[0].usable_bytes());

    disks[0].unfill();
    nodes.until("the follower catches up", 2, are_in_sync);
    assert_eq!(nodes.log_of(1, "orders-0"), nodes.log_of(2, "orders-0"));
    assert!(!nodes.log(1).contains("ERROR"), "{}", nodes.log(1));
}

#[test]
fn deleted_records_free_the_disk_of_a_follower_that_has_stopped() {
    let Some((nodes, disks)) = three_nodes() else {
        return;
    };
    let mut admin = nodes.client(2);
    admin.create_topic_replicated("orders", &[2, 3, 1], &[]);
    write(&mut admin, "orders", 30 * MIB);
    disks[0].fill_until(MIB);
    nodes.until_told(&[1], FULL);
    write(&mut admin, "orders", MIB);
    nodes.until("the follower leaves the ISR", 2, |it| !are_in_sync(it));
    // The follower has all these records, so its offset stays in the leader's log.
    admin.delete_records("orders", 100);
    nodes.until("the follower catches up", 2, are_in_sync);
}

#[test]
fn a_compaction_waits_until_its_copy_fits() {
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic_with("table", 1, &[("segment.bytes", "20000000")]);
    for key in 0..100 {
        assert_eq!(send(&mut client, "table", 0, large(Some(key))).error_code, 0);
    }
    disk.fill_until(15 * MIB);
    until(|| metric(&nodes, "sordini_log_directory_usable_bytes") < 16 * MIB);
    configure(&mut client, (2, "table"), "cleanup.policy", "compact");
    nodes.until_told(&[1], "compaction waits until the disk has room");
    until(|| is_keyed_accepted(&mut client));
    assert!(!nodes.log(1).contains("compacted"));
    disk.unfill();
    nodes.until_told(&[1], "compacted");

    fn is_keyed_accepted(client: &mut Client) -> bool {
        send(client, "table", 0, large(Some(0))).error_code == 0
    }
}

#[test]
fn a_compaction_needs_no_room_for_the_records_that_it_removes() {
    let Some((nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic_with("table", 1, &[("segment.bytes", "20000000")]);
    for key in 0..100 {
        assert_eq!(send(&mut client, "table", 0, large(Some(key % 5))).error_code, 0);
    }
    disk.fill_until(15 * MIB);
    until(|| metric(&nodes, "sordini_log_directory_usable_bytes") < 16 * MIB);
    configure(&mut client, (2, "table"), "cleanup.policy", "compact");
    nodes.until_told(&[1], "compacted");
}

#[test]
fn a_full_follower_leaves_the_isr_at_once() {
    let Some((nodes, disks)) = three_nodes_with("replica.lag.time.max.ms=3600000") else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    let mut producer = Producer::new(&nodes.bootstrap(), "t");
    producer.write();
    disks[2].fill();
    nodes.until_told(&[3], FULL);
    // More than the ballast, in whose place the follower still appends.
    for _ in 0..32 {
        assert_eq!(send(&mut client, "t", 0, large(None)).error_code, 0);
    }
    producer.write();
    disks[2].unfill();
    nodes.until("all replicas are in sync", 1, are_in_sync);
}

#[test]
fn the_journal_is_replayed_on_a_full_disk() {
    const RECORDS: i64 = 20;
    let Some((mut nodes, disk)) = one_node(&[]) else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic_with("t", 1, &[("flush.messages", "1"), ("retention.ms", "-1")]);
    until_ballast(&nodes, 1);
    let value = "v".repeat(5000);
    for _ in 0..RECORDS {
        assert_eq!(send(&mut client, "t", 0, batch(&[&value])).error_code, 0);
    }
    nodes.signal(1, nix::sys::signal::Signal::SIGSTOP);
    disk.cut_power();
    nodes.kill(1);
    disk.restore_power();
    disk.fill();
    start(&mut nodes, &[]);
    let fetched = nodes.client(1).fetch("t", 0, 0);
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, RECORDS);
}

#[test]
fn new_partitions_avoid_a_nearly_full_disk() {
    let Some((nodes, [_, second])) = two_disks() else {
        return;
    };
    let mut client = nodes.client(1);
    client.create_topic("even", 8);
    let in_second = |topic, count| {
        (0..count).filter(|it| nodes.is_in_second(1, &format!("{topic}-{it}"))).count()
    };
    assert_eq!(in_second("even", 8), 4);
    for index in
        (0..8).filter(|it| nodes.is_in_second(1, &format!("even-{it}"))).skip(1).collect::<Vec<_>>()
    {
        assert_eq!(relocate(&nodes, "even", index, METADATA), 0);
    }
    until_equal(|| in_second("even", 8), 1);
    fill_until(&nodes, &second, second.total_bytes() * 6 / 100);
    client.create_topic("new", 8);
    assert_eq!(in_second("new", 8), 0);
}

#[test]
fn a_move_that_does_not_fit_is_refused_or_given_up() {
    let Some((nodes, [_, second])) = two_disks() else {
        return;
    };
    let mut client = nodes.client(1);
    fill_until(&nodes, &second, 10 * MIB);
    for topic in ["orders", "other"] {
        client.create_topic(topic, 1);
        write(&mut client, topic, 20 * MIB);
    }
    assert_eq!(relocate(&nodes, "orders", 0, SECOND), KAFKA_STORAGE_ERROR);

    second.unfill();
    until(|| 60 * MIB < usable_in_second(&nodes));
    fill_until(&nodes, &second, 40 * MIB);
    let rate = "replica.alter.log.dirs.io.max.bytes.per.second";
    configure(&mut client, (4, "1"), rate, "1000000");
    assert_eq!(relocate(&nodes, "orders", 0, SECOND), 0);
    assert_eq!(relocate(&nodes, "other", 0, SECOND), KAFKA_STORAGE_ERROR, "both do not fit");
    second.fill();
    nodes.until_told(&[1], "the move is given up");
    assert!(!nodes.is_in_second(1, "orders-0") && is_accepted(&mut client, "orders"));
    assert_eq!(metric(&nodes, "kafka_log_logmanager_offlinelogdirectorycount"), 0);
}

fn one_node(settings: &[&str]) -> Option<(Nodes, Arc<SmallDisk>)> {
    let mut nodes = Nodes::new();
    let disk = nodes.small_disk(1, METADATA, DISK_BYTES)?;
    start(&mut nodes, settings);
    until_ballast(&nodes, 1);
    Some((nodes, disk))
}

fn two_disks() -> Option<(Nodes, [Arc<SmallDisk>; 2])> {
    let mut nodes = Nodes::new();
    let first = nodes.small_disk(1, METADATA, DISK_BYTES)?;
    let second = nodes.small_disk(1, SECOND, DISK_BYTES)?;
    start(&mut nodes, &[]);
    Some((nodes, [first, second]))
}

fn three_nodes() -> Option<(Nodes, Vec<Arc<SmallDisk>>)> {
    three_nodes_with("replica.lag.time.max.ms=3000")
}

fn three_nodes_with(lag: &str) -> Option<(Nodes, Vec<Arc<SmallDisk>>)> {
    let mut nodes = Nodes::new();
    let disks = nodes.ids().map(|id| nodes.small_disk(id, METADATA, DISK_BYTES));
    let disks = disks.collect::<Option<_>>()?;
    let own = [
        lag,
        "min.insync.replicas=2",
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
    ];
    for id in nodes.ids() {
        nodes.start_but(id, &[&SETTINGS[..], &own].concat());
    }
    for id in nodes.ids() {
        nodes.until("three brokers serve", id, |it| brokers(it).len() == 3);
        until_ballast(&nodes, id);
    }
    Some((nodes, disks))
}

/// Starts node 1 alone, and returns when it serves.
fn start(nodes: &mut Nodes, settings: &[&str]) {
    let listeners = format!("listeners=PLAINTEXT://{}", nodes.addresses(1)[0]);
    let settings = SETTINGS.iter().chain(settings).map(|it| (*it).to_owned());
    nodes.start_with(1, settings.chain([listeners]));
    nodes.until("it serves", 1, |it| brokers(it) == [1]);
}

fn until_ballast(nodes: &Nodes, id: i32) {
    until(|| 0 < ballast_bytes(nodes, id));
}

fn ballast_bytes(nodes: &Nodes, id: i32) -> u64 {
    let path = nodes.home(id).join(METADATA).join(".sordini_ballast");
    path.metadata().map_or(0, |it| it.len())
}

/// The default.
fn reserve(disk: &SmallDisk) -> u64 {
    disk.total_bytes() / 20
}

/// Fills the second disk, and returns when the node knows it.
fn fill_until(nodes: &Nodes, second: &SmallDisk, usable_bytes: u64) {
    second.fill_until(usable_bytes);
    until(|| usable_in_second(nodes) <= usable_bytes + MIB);
}

fn usable_in_second(nodes: &Nodes) -> u64 {
    let described = nodes.client(1).call(4, &DescribeLogDirsRequest::default());
    described.results[1].usable_bytes.unsigned_abs()
}

fn large(key: Option<u32>) -> Bytes {
    let (mut builder, key) = (BatchBuilder::new(), key.map(u32::to_be_bytes));
    let key = key.as_ref().map(|it| &it[..]);
    builder.push(clock::now(), key, Some(&vec![1; RECORD_BYTES]), &[]);
    builder.build().unwrap().bytes().clone()
}

/// With `acks=1`, which is the fastest that has a response.
fn send(client: &mut Client, topic: &str, index: i32, batch: Bytes) -> PartitionProduceResponse {
    let request = produce_request(topic, index, batch).with_acks(1);
    client.call(9, &request).responses.remove(0).partition_responses.remove(0)
}

/// Sends one record of an idempotent producer to `orders`, and returns the error code.
fn send_in_sequence(client: &mut Client, producer_id: i64, sequence: i32) -> i16 {
    let mut builder = BatchBuilder::new().producer(producer_id, 0, sequence);
    builder.push(clock::now(), None, Some(b"a"), &[]);
    send(client, "orders", 0, builder.build().unwrap().bytes().clone()).error_code
}

fn is_accepted(client: &mut Client, topic: &str) -> bool {
    match send(client, topic, 0, batch(&["a"])).error_code {
        0 => true,
        KAFKA_STORAGE_ERROR => false,
        code => panic!("{code}"),
    }
}

/// A broker learns of a new topic after the controller has responded.
fn until_led(client: &mut Client, topic: &str) {
    let request = fetch_request(topic, 0, 0).with_max_wait_ms(0).with_max_bytes(1);
    until_equal(|| client.call(12, &request).responses[0].partitions[0].error_code, 0);
}

/// Writes so much with `acks=all`. No batch may be refused.
#[track_caller]
fn write(client: &mut Client, topic: &str, size_bytes: u64) {
    until_led(client, topic);
    for _ in 0..size_bytes / RECORD_BYTES as u64 {
        let response = client.produce(topic, 0, large(None));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Writes as fast as possible, and returns the first refusal.
fn flood(client: &mut Client, topic: &str) -> PartitionProduceResponse {
    until_led(client, topic);
    let batch = large(None);
    loop {
        let response = send(client, topic, 0, batch.clone());
        if response.error_code != 0 {
            assert_eq!(response.error_code, KAFKA_STORAGE_ERROR);
            return response;
        }
    }
}

fn commit(topic: &str, metadata_size: usize) -> OffsetCommitRequest {
    let metadata = "m".repeat(metadata_size);
    let partition =
        OffsetCommitRequestPartition::default().with_committed_metadata(Some(metadata.into()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(GroupId("readers".into())).with_topics(vec![topic])
}

fn delete(client: &mut Client, topic: &str) {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(30_000);
    assert_eq!(client.call(5, &request).responses[0].error_code, 0);
}

fn configure(
    client: &mut Client,
    (kind, name): (i8, &'static str),
    key: &'static str,
    value: &'static str,
) {
    let config = AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(1, &request).responses[0].error_code, 0);
}

fn relocate(nodes: &Nodes, topic: &str, index: i32, directory: &str) -> i16 {
    nodes.client(1).move_replica(topic, index, &nodes.home(1).join(directory))
}

/// The address in the last line of node 1's log that has `words`.
fn address(nodes: &Nodes, words: &str) -> SocketAddr {
    nodes.until_told(&[1], words);
    let log = nodes.log(1);
    let line = log.lines().rfind(|it| it.contains(words)).unwrap();
    let (_, port) = line.split_once("127.0.0.1:").expect(line);
    let port = port.split(|it: char| !it.is_ascii_digit()).next().unwrap();
    SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()))
}

/// The first series of a metric of node 1.
fn metric(nodes: &Nodes, name: &str) -> u64 {
    let scrape = Http::new(address(nodes, "metrics are served")).get("/metrics").body;
    let line = scrape.lines().find(|it| it.starts_with(name)).expect(name);
    line.rsplit_once(' ').unwrap().1.parse().unwrap()
}
