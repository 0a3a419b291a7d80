//! One partition on several brokers of this process: its replicas, and transactions whose coordinator is any broker.

use std::path::PathBuf;

use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, MetadataRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    metadata_request::MetadataRequestTopic,
};
use storage::disk::{self, OpenMode};

use crate::common::{
    self, Client, TestBroker, batch, fetch_request,
    roaming::{Reader, Transactions},
    topic_name, values,
    wait::{WAIT_TIMEOUT, poll, until_within},
};

#[test]
fn the_follower_has_the_same_log_and_leads_when_its_leader_stops() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_replicated("t", &[2, 1], &[("min.insync.replicas", "2")]);
    // The leader must know before it can be written to.
    until(&mut second.client(), (2, &[1, 2]));
    for value in ["a", "b", "c"] {
        assert_eq!(produce(&second, value), 0);
    }
    assert_eq!(log(&second), log(&first));

    second.stop();
    until(&mut client, (1, &[1]));
    assert_eq!(produce(&first, "refused"), 19, "NOT_ENOUGH_REPLICAS");
    let written = client.call(9, &common::produce_request("t", 0, batch(&["d"])).with_acks(1));
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
    assert!(!visible(&mut client).contains(&"d".to_owned()));

    let second = first.rejoin(second, 2);
    until(&mut client, (1, &[1, 2]));
    assert_eq!(produce(&first, "e"), 0);
    assert_eq!(visible(&mut client), ["a", "b", "c", "d", "e"]);
    assert_eq!(log(&second), log(&first));
}

/// The codes are those of Apache Kafka 4.4.0. `kafka-reassign-partitions` retries only REPLICA_NOT_AVAILABLE.
#[test]
fn a_move_to_a_directory_of_a_broker_without_the_replica_can_be_retried() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    first.client().create_topic_replicated("t", &[1], &[]);
    let mut client = second.client();
    until(&mut client, (1, &[1]));
    let dir = second.dir.path().join("data");
    let mut move_replica = |topic, index| client.move_replica(topic, index, &dir);
    assert_eq!(move_replica("t", 0), 9, "REPLICA_NOT_AVAILABLE");
    assert_eq!(move_replica("t", 1), 3, "UNKNOWN_TOPIC_OR_PARTITION");
    assert_eq!(move_replica("other", 0), 3, "UNKNOWN_TOPIC_OR_PARTITION");
}

#[test]
fn a_follower_takes_old_records_out_of_the_page_cache() {
    const PROBED: usize = 1 << 20;
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[("sordini.follower.cache.bytes", "1000000")]);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    until(&mut first.client(), (1, &[1, 2]));
    let value = "x".repeat(1_000_000);
    let write = || (0..20).for_each(|_| assert_eq!(produce(&first, &value), 0));
    write();
    let [led, followed] = [&first, &second].map(|broker| {
        let file = disk::real().open(&segment(broker), OpenMode::Open).unwrap();
        file.sync().unwrap();
        file
    });
    led.release(led.size().unwrap().try_into().unwrap()).unwrap();
    if led.resident(0, PROBED) {
        return common::skip("the temporary directory is in memory: set TMPDIR");
    }
    let is_released = (0..10).any(|_| {
        write();
        !followed.resident(0, PROBED)
    });
    assert!(is_released);
}

#[test]
fn a_replica_that_lacks_records_leads_if_the_topic_allows_it() {
    let first = TestBroker::start_with_controller(&[]);
    let (mut second, mut third) = (first.join(&[]), first.join(&[("node.id", "3")]));
    let unclean = [("unclean.leader.election.enable", "true")];
    first.client().create_topic_replicated("t", &[2, 3], &unclean);
    until(&mut second.client(), (2, &[2, 3]));
    assert_eq!(produce(&second, "a"), 0);
    third.stop();
    until(&mut second.client(), (2, &[2]));
    assert_eq!(produce(&second, "lost"), 0);
    second.stop();

    let third = first.rejoin(third, 3);
    until(&mut third.client(), (3, &[3]));
    assert_eq!(produce(&third, "b"), 0);
    let second = first.rejoin(second, 2);
    until(&mut third.client(), (3, &[2, 3]));
    assert_eq!(visible(&mut third.client()), ["a", "b"]);
    assert_eq!(log(&second), log(&third));
}

#[test]
fn metrics_show_how_far_a_follower_is_behind_and_which_node_is_the_controller() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    let throttled = [("follower.replication.throttled.replicas", "*")];
    client.create_topic_replicated("t", &[1, 2], &throttled);
    second.stop();
    until(&mut client, (1, &[1]));
    assert_eq!(first.metric("kafka_brokers "), 1.0);
    // One of them fits into a fetch, and the next fetch is days later.
    for _ in 0..3 {
        assert_eq!(produce(&first, &"x".repeat(900_000)), 0);
    }
    let rate = AlterableConfig::default()
        .with_name("follower.replication.throttled.rate".into())
        .with_value(Some("1".into()));
    let resource = AlterConfigsResource::default().with_resource_type(4).with_configs(vec![rate]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(1, &request).responses[0].error_code, 0);

    let second = first.rejoin(second, 2);
    until_within(WAIT_TIMEOUT, "the follower shows a lag", || {
        1.0 <= second.metric("kafka_server_replicafetchermanager_maxlag")
    });
    let active = "kafka_controller_kafkacontroller_activecontrollercount";
    assert_eq!([first.metric(active), second.metric(active)], [1.0, 0.0]);
}

/// The next one begins while the markers of the last one are on their way.
#[test]
fn transactions_follow_each_other_at_once_on_whichever_broker_their_coordinator_is() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    let brokers = [(1, first.address), (2, second.address)];
    let bootstrap = brokers.into_iter().collect();
    let mut written = Vec::new();
    for id in ["a", "b", "c", "d"] {
        let mut producer = Transactions::begin(&bootstrap, id, "t");
        (0..20).for_each(|_| producer.run_one());
        written.extend(producer.committed);
    }
    let mut reader = Reader::new(&bootstrap, "t");
    reader.read_all(written.len());
    assert_eq!(reader.read, written);
}

#[test]
fn the_preferred_replica_leads_again_by_itself() {
    let first =
        TestBroker::start_with_controller(&[("leader.imbalance.check.interval.seconds", "1")]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_replicated("t", &[2, 1], &[]);
    until(&mut second.client(), (2, &[1, 2]));
    second.stop();
    until(&mut client, (1, &[1]));
    let _second = first.rejoin(second, 2);
    until(&mut client, (2, &[1, 2]));
}

#[test]
fn each_partition_gets_a_replica_in_each_rack() {
    let first = TestBroker::start_with_controller(&[("broker.rack", "alone")]);
    let _others = ["2", "3", "4"].map(|id| first.join(&[("node.id", id), ("broker.rack", "many")]));
    let mut client = first.client();
    let mut request = Client::new_topic("t", 12, &[]);
    request.topics[0].replication_factor = 2;
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
    let metadata = client.call(12, &MetadataRequest::default().with_topics(None));
    let partitions = &metadata.topics[0].partitions;
    let in_both = partitions.iter().filter(|it| it.replica_nodes.contains(&1.into()));
    assert_eq!(in_both.count(), 12, "{partitions:?}");
}

/// Apache Kafka 4.4.0 loses this marker.
#[test]
fn a_transaction_ends_in_a_partition_that_had_no_leader_when_it_was_committed() {
    let first = TestBroker::start_with_controller(&[]);
    let mut client = first.client();
    // Alone, this broker gets all partitions of the coordinators.
    client.create_topic("other", 1);
    let bootstrap = [(1, first.address)].into_iter().collect();
    Transactions::begin(&bootstrap, "other", "other").run_one();
    let mut second = first.join(&[]);
    client.create_topic_on("t", &[2]);
    until(&mut second.client(), (2, &[2]));
    let bootstrap = [(1, first.address), (2, second.address)].into_iter().collect();
    let mut producer = Transactions::begin(&bootstrap, "x", "t");
    producer.run_one();
    producer.write();
    second.stop();
    producer.end();

    let second = first.rejoin(second, 2);
    let bootstrap = [(1, first.address), (2, second.address)].into_iter().collect();
    let mut reader = Reader::new(&bootstrap, "t");
    reader.read_all(1);
    assert_eq!(reader.read, ["1"]);
}

/// Produces with `acks=all`, and returns the error code.
fn produce(leader: &TestBroker, value: &str) -> i16 {
    let produced = leader.client().produce("t", 0, batch(&[value]));
    produced.responses[0].partition_responses[0].error_code
}

/// What consumers see.
fn visible(client: &mut Client) -> Vec<String> {
    let fetched = client.call(12, &fetch_request("t", 0, 0));
    let records = fetched.responses[0].partitions[0].records.clone();
    let values = values(records.expect("records"));
    values.into_iter().map(|(_, value)| value).collect()
}

fn segment(broker: &TestBroker) -> PathBuf {
    broker.dir.path().join("data/t-0/00000000000000000000.log")
}

fn log(broker: &TestBroker) -> Vec<u8> {
    std::fs::read(segment(broker)).expect("there is a log")
}

/// Returns when clients are told of this leader and these in-sync replicas.
fn until(client: &mut Client, expected: (i32, &[i32])) {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let told = poll(WAIT_TIMEOUT, || {
        let metadata = client.call(12, &request);
        let partition = metadata.topics[0].partitions.first();
        let state = partition.map(|it| {
            let mut isr: Vec<i32> = it.isr_nodes.iter().map(|id| id.0).collect();
            isr.sort_unstable();
            (it.leader_id.0, isr)
        });
        if let Some((leader, isr)) = &state
            && (*leader, &isr[..]) == expected
        {
            return Ok(());
        }
        Err(state)
    });
    told.unwrap_or_else(|state| panic!("{state:?}, not {expected:?}"));
}

/// The leader holds a Fetch back for longer than the producer waits.
#[test]
fn partitions_that_come_one_after_the_other_are_all_fetched_at_once() {
    let slow = [("replica.fetch.wait.max.ms", "600000"), ("replica.lag.time.max.ms", "3600000")];
    let first = TestBroker::start_with_controller(&slow);
    let _second = first.join(&slow);
    let mut client = first.client();
    for topic in ["a", "b", "c", "d"] {
        client.create_topic_replicated(topic, &[1, 2], &[]);
        let produced = client.produce(topic, 0, batch(&["one"]));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0, "{topic}");
    }
}
