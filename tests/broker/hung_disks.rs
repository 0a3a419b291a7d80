//! File systems that are frozen under running nodes.

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    MetadataRequest, ProduceRequest, metadata_response::MetadataResponsePartition,
};
use protocol::{batch::BatchBuilder, error::ErrorCode};

use crate::{
    common::{
        Client, batch,
        http::Http,
        nodes::{METADATA, Nodes, SECOND, brokers, have_voters_caught_up},
        produce_request,
        roaming::{Producer, Reader, Transactions, are_in_sync, leader},
        small_disk::SmallDisk,
        topic_name,
        wait::until,
    },
    console::until_shown,
    metrics::prometheus::get,
};

const DISK_SIZE: u64 = 256 << 20;
const TAKEOVER_MAX: Duration = Duration::from_secs(10);
const HANGS: &str = "the log directory hangs";

/// Three nodes with two log directories each. One of the two is on a disk that can be frozen.
struct Cluster {
    nodes: Nodes,
    disks: Vec<Arc<SmallDisk>>,
    /// The addresses of each node's metrics and console.
    http: Vec<[SocketAddr; 2]>,
}

impl Cluster {
    fn start(frozen_directory: &str) -> Option<Self> {
        let mut nodes = Nodes::new();
        (nodes.has_two_directories, nodes.has_default_timeouts) = (true, true);
        let (mut disks, mut http) = (Vec::new(), Vec::new());
        for id in nodes.ids() {
            disks.push(nodes.small_disk(id, frozen_directory, DISK_SIZE)?);
            let [metrics, console] = [id; 2].map(|id| nodes.free_address(id));
            let settings = [
                format!("sordini.metrics.listener={metrics}"),
                format!("sordini.console.listener={console}"),
            ];
            nodes.start_but(id, &settings.each_ref().map(String::as_str));
            http.push([metrics, console]);
        }
        nodes.until("three brokers serve", 1, |it| brokers(it) == [1, 2, 3]);
        nodes.until("all voters have caught up", 1, have_voters_caught_up);
        Some(Self { nodes, disks, http })
    }

    fn disk(&self, id: i32) -> &SmallDisk {
        &self.disks[place(id)]
    }

    /// Creates a topic with one partition, whose replicas are all in `directory`. The first one leads.
    fn create(&self, topic: &'static str, replicas: &[i32], directory: &str) {
        let mut client = self.nodes.client(replicas[0]);
        client.create_topic_replicated(topic, replicas, &[]);
        for &id in replicas {
            move_to(&self.nodes, id, topic, directory);
        }
    }

    fn get(&self, id: i32, path: &str) -> String {
        get(self.http[place(id)][0], path).expect("the node responds")
    }

    /// The directories that the metrics of node `id` show as hung.
    fn hung(&self, id: i32) -> Vec<String> {
        let scrape = self.get(id, "/metrics");
        let series = scrape.lines().filter_map(|line| {
            let label = line.strip_prefix("sordini_log_directory_hung{logDirectory=\"")?;
            label.strip_suffix("\"} 1")?.rsplit('/').next()
        });
        series.map(str::to_owned).collect()
    }

    /// Waits until all replicas are in sync again, and checks that `producer`'s records are there once each.
    fn assert_recovers(&self, topic: &'static str, producer: &mut Producer) {
        for id in self.nodes.ids() {
            until(|| self.get(id, "/health/ready") == "ready\n");
            self.nodes.until("all are in sync", id, are_in_sync);
        }
        producer.write();
        let mut reader = Reader::new(&self.nodes.bootstrap(), topic);
        while reader.read() {}
        reader.read.retain(|it| it != "stuck");
        let written: Vec<String> = (0..producer.next).map(|it| it.to_string()).collect();
        assert_eq!(reader.read, written);
    }
}

fn move_to(nodes: &Nodes, id: i32, topic: &str, directory: &str) {
    let path = nodes.home(id).join(directory);
    nodes.until("the replica has moved", id, |client| {
        client.move_replica(topic, 0, &path);
        path.join(format!("{topic}-0")).exists()
    });
}

/// One node with both directories on disks of their own. The transaction coordinator is in the first, and all else in the second.
fn one_node() -> Option<(Nodes, [Arc<SmallDisk>; 2], Transactions)> {
    let mut nodes = Nodes::new();
    let [first, second] = [METADATA, SECOND].map(|it| nodes.small_disk(1, it, DISK_SIZE));
    let disks = [first?, second?];
    let settings = [
        format!("listeners=PLAINTEXT://{}", nodes.addresses(1)[0]),
        "sordini.metrics.listener=".to_owned(),
        "sordini.console.listener=".to_owned(),
        "offsets.topic.num.partitions=1".to_owned(),
        "transaction.state.log.num.partitions=1".to_owned(),
    ];
    nodes.start_with(1, settings.into_iter());
    nodes.until("it serves", 1, |it| brokers(it) == [1]);
    nodes.client(1).create_topic("t", 1);
    let mut transactions = Transactions::begin(&nodes.bootstrap(), "id", "t");
    transactions.run_one();
    move_to(&nodes, 1, "t", SECOND);
    move_to(&nodes, 1, "__transaction_state", METADATA);
    move_to(&nodes, 1, "__consumer_offsets", SECOND);
    Some((nodes, disks, transactions))
}

fn until_hangs(nodes: &Nodes, count: usize) {
    until(|| nodes.log(1).matches("ERROR sordini_disks::hangs").count() == count);
}

fn place(id: i32) -> usize {
    usize::try_from(id - 1).expect("an id")
}

fn partition(client: &mut Client, topic: &str) -> MetadataResponsePartition {
    let response = client.call(12, &MetadataRequest::default().with_topics(None));
    let mut topics = response.topics.into_iter();
    let found = topics.find(|it| it.name == Some(topic_name(topic)));
    found.expect("the topic").partitions.remove(0)
}

fn produce_code(client: &mut Client, topic: &str) -> Option<ErrorCode> {
    let response = client.produce(topic, 0, batch(&["stuck"]));
    ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
}

#[test]
fn other_replicas_take_over_from_a_hung_directory_and_the_healthy_one_goes_on() {
    let Some(cluster) = Cluster::start(SECOND) else {
        return;
    };
    let nodes = &cluster.nodes;
    let topics = [
        ("hung-leader", [1, 2, 3], SECOND),
        ("hung-follower", [2, 1, 3], SECOND),
        ("healthy-leader", [1, 2, 3], METADATA),
        ("healthy-follower", [2, 1, 3], METADATA),
    ];
    let mut producers = topics.map(|(topic, replicas, directory)| {
        cluster.create(topic, &replicas, directory);
        let mut producer = Producer::new(&nodes.bootstrap(), topic);
        producer.write();
        producer
    });

    cluster.disk(1).freeze();
    let frozen = Instant::now();
    // More connections wait for the disk than the node has workers.
    let request = produce_request("hung-leader", 0, batch(&["stuck"])).with_acks(1);
    let mut stuck: Vec<Client> = (0..32).map(|_| nodes.client(1)).collect();
    stuck.iter_mut().for_each(|it| it.send(9, &request));
    nodes.client(2).send(9, &produce_request("hung-follower", 0, batch(&["stuck"])));
    producers.iter_mut().for_each(Producer::write);
    assert!(frozen.elapsed() < TAKEOVER_MAX, "{:?}", frozen.elapsed());
    for client in &mut stuck {
        let response = client.try_receive::<ProduceRequest>(9);
        let code = response.map(|it| it.responses[0].partition_responses[0].error_code);
        assert!(!matches!(code, Ok(0)), "a write was acknowledged");
    }
    assert!(frozen.elapsed() < 2 * TAKEOVER_MAX, "a client was left waiting");

    let mut client = nodes.client(1);
    for (topic, leader_id, isr_size) in [
        ("hung-leader", 2, 2),
        ("hung-follower", 2, 2),
        ("healthy-leader", 1, 3),
        ("healthy-follower", 2, 3),
    ] {
        until(|| {
            let partition = partition(&mut client, topic);
            (partition.leader_id.0, partition.isr_nodes.len()) == (leader_id, isr_size)
        });
    }
    let refusal = produce_code(&mut client, "hung-leader");
    assert_eq!(refusal, Some(ErrorCode::KafkaStorageError));
    client.create_topic_replicated("new", &[1, 2, 3], &[]);
    // The controller may respond before this broker has applied its records.
    until(|| produce_code(&mut client, "new").is_none());

    let path = nodes.home(1).join(SECOND).display().to_string();
    let log = nodes.log(1);
    let mut errors = log.lines().filter(|it| it.contains("ERROR"));
    assert!(errors.next().is_some_and(|it| it.contains(HANGS) && it.contains(&path)));
    assert_eq!(errors.next(), None);
    assert_eq!(cluster.hung(1), [SECOND]);
    assert!(cluster.get(1, "/health/ready").contains("hangs"));
    let finding = format!("Node 1 has a directory that hangs: {path}");
    until_shown(&Http::new(cluster.http[1][1]), "/", &finding);

    cluster.disk(1).thaw();
    for ((topic, ..), producer) in topics.iter().zip(&mut producers) {
        cluster.assert_recovers(topic, producer);
    }
    assert_eq!(cluster.hung(1), [""; 0]);
}

#[test]
fn the_active_controller_hands_over_when_its_metadata_hangs() {
    let Some(cluster) = Cluster::start(METADATA) else {
        return;
    };
    let (nodes, id) = (&cluster.nodes, cluster.nodes.active());
    let replicas = [id, 1 + id % 3, 1 + (id + 1) % 3];
    cluster.create("t", &replicas, METADATA);
    cluster.create("alone", &[id], SECOND);
    let mut producer = Producer::new(&nodes.bootstrap(), "t");
    producer.write();
    let mut transactions = Transactions::begin(&nodes.bootstrap(), "id", "t");

    cluster.disk(id).freeze();
    let frozen = Instant::now();
    nodes.client(id).send(9, &produce_request("t", 0, batch(&["stuck"])));
    nodes.until("another broker leads", replicas[1], |client| {
        leader(client, "t") == Some(replicas[1])
    });
    assert!(frozen.elapsed() < TAKEOVER_MAX, "{:?}", frozen.elapsed());
    producer.write();
    assert_eq!(cluster.hung(id), [METADATA]);
    assert_eq!(produce_code(&mut nodes.client(id), "alone"), None);
    assert_eq!(brokers(&mut nodes.client(replicas[1])), [1, 2, 3]);

    cluster.disk(id).thaw();
    cluster.assert_recovers("t", &mut producer);
    transactions.run_one();
}

#[test]
fn no_leader_changes_when_the_disks_of_all_replicas_hang() {
    let Some(cluster) = Cluster::start(SECOND) else {
        return;
    };
    let nodes = &cluster.nodes;
    cluster.create("t", &[1, 2, 3], SECOND);
    let mut producer = Producer::new(&nodes.bootstrap(), "t");
    producer.write();
    let before = partition(&mut nodes.client(1), "t");

    nodes.ids().for_each(|id| cluster.disk(id).freeze());
    nodes.client(1).send(9, &produce_request("t", 0, batch(&["stuck"])));
    nodes.until_told(&[1], HANGS);
    nodes.ids().for_each(|id| until(|| cluster.hung(id) == [SECOND]));
    // The disks come back one after the other.
    for id in [3, 2, 1] {
        cluster.disk(id).thaw();
        until(|| cluster.hung(id).is_empty());
    }
    cluster.assert_recovers("t", &mut producer);
    assert_eq!(partition(&mut nodes.client(1), "t"), before);
}

#[test]
fn a_single_node_refuses_while_its_disk_hangs_and_then_serves_again() {
    let mut nodes = Nodes::new();
    let Some(disk) = nodes.small_disk(1, METADATA, DISK_SIZE) else {
        return;
    };
    nodes.start_alone(1);
    nodes.until("it serves", 1, |it| brokers(it) == [1]);
    let mut client = nodes.client(1);
    client.create_topic("t", 1);
    let mut builder = BatchBuilder::new().producer(7, 0, 0);
    builder.push(network::clock::now(), None, Some(b"a"), &[]);
    let repeated = builder.build().expect("a record").bytes().clone();
    let mut repeat = || {
        let response = client.produce("t", 0, repeated.clone());
        ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
    };
    assert_eq!(repeat(), None);

    disk.freeze();
    // A duplicate is acknowledged without a write, which must not count as a sign that the disk works.
    until(|| repeat() == Some(ErrorCode::KafkaStorageError));
    nodes.until_told(&[1], HANGS);
    disk.thaw();
    until(|| produce_code(&mut client, "t").is_none());
    client.create_topic("later", 1);
    nodes.stop(1);
}

#[test]
fn a_transaction_ends_although_its_coordinator_hung_when_the_markers_were_written() {
    let Some((nodes, [first, second], mut transactions)) = one_node() else {
        return;
    };
    transactions.write();
    second.freeze();
    transactions.end();
    first.freeze();
    until_hangs(&nodes, 2);
    second.thaw();
    let mut reader = Reader::new(&nodes.bootstrap(), "t");
    reader.read_all(1);
    assert_eq!(reader.read, transactions.committed);
    first.thaw();
    transactions.run_one();
}

#[test]
fn a_partition_that_is_moved_out_of_a_hung_directory_serves_again() {
    let Some((nodes, [_, second], _)) = one_node() else {
        return;
    };
    second.freeze();
    until_hangs(&nodes, 1);
    let (mut client, target) = (nodes.client(1), nodes.home(1).join(METADATA));
    client.move_replica("t", 0, &target);
    // The copy has replaced the log, whose renaming waits for the disk.
    until(|| target.join("t-0").exists());
    second.thaw();
    until(|| produce_code(&mut client, "t").is_none());
}
