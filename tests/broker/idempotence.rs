//! Idempotent producers with five batches in flight: each batch is written once and in order, whatever happens to the partition.

use std::{io::ErrorKind, ops::Range, path::Path, thread};

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, BrokerId, DescribeProducersRequest,
    ProduceRequest, ProduceResponse,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    describe_producers_request::TopicRequest,
};
use network::clock;
use nix::sys::signal::Signal;
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode::{self, *},
};
use storage::{
    config::LogSettings,
    disk,
    log::{Log, RecoveryInput},
};
use uuid::Uuid;

use crate::common::{
    CONTROLLER, Client, TestBroker,
    nodes::{Nodes, brokers},
    produce_request,
    roaming::{are_in_sync, leader},
    topic_name,
    wait::{until, until_equal},
};

const DAY_MS: i64 = 24 * 3600 * 1000;
const PRODUCER: i64 = 1_000_000;
const VERSION: i16 = 9;
const FOR_EVER: [(&str, &str); 1] = [("retention.ms", "-1")];

/// The outcome of a batch that must wait for an earlier one.
const RETRY: Result<i64, ErrorCode> = Err(NotEnoughReplicas);

#[test]
fn a_restart_keeps_the_last_five_batches() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    check_offsets(&broker, 0..7);
    check_offsets(&broker.restart(&[]), 2..8);
}

/// A socket that is closed with unread requests is reset. The client's next write then fails, and it drops the unread responses.
#[test]
fn a_node_that_stops_responds_to_each_batch_that_it_has_appended() {
    let mut broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("t", 1);
    let end_offset =
        |it: &TestBroker| it.client().fetch("t", 0, 0).responses[0].partitions[0].high_watermark;
    (0..5).for_each(|sequence| client.send(VERSION, &request(sequence)));
    let acknowledged = thread::scope(|scope| {
        let producer = scope.spawn(move || {
            let mut acknowledged = 0;
            while let Ok(response) = client.try_receive::<ProduceRequest>(VERSION) {
                assert_eq!(outcome(&response), Ok(acknowledged.into()));
                client.send(VERSION, &request(acknowledged + 5));
                acknowledged += 1;
            }
            // A distant client has not seen the end of the stream yet.
            (5..10).for_each(|more| client.send(VERSION, &request(acknowledged + more)));
            acknowledged
        });
        until(|| 100 < end_offset(&broker));
        broker.stop();
        producer.join().unwrap()
    });
    assert_eq!(end_offset(&broker.restart(&[])), i64::from(acknowledged));
}

/// When all nodes stop at once, no controller moves the leader, and no follower fetches.
#[test]
fn a_leader_that_stops_last_responds_to_the_batches_that_wait_for_replicas() {
    let mut nodes = Nodes::new();
    // An active controller without a majority stops only after this timeout.
    let timeout = ["controller.quorum.fetch.timeout.ms=3000"];
    nodes.ids().for_each(|id| nodes.start_but(id, &timeout));
    nodes.until("three brokers serve", 1, |it| brokers(it) == [1, 2, 3]);
    let mut client = nodes.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[]);
    until_equal(|| produce(&mut client, 0), Ok(0));
    nodes.signal(2, Signal::SIGSTOP);
    nodes.signal(3, Signal::SIGSTOP);
    let batch_size = nodes.log_of(1, "t-0").len();
    (1..6).for_each(|it| client.send(VERSION, &request(it).with_timeout_ms(i32::MAX)));
    until_equal(|| nodes.log_of(1, "t-0").len(), 6 * batch_size);
    nodes.kill(2);
    nodes.kill(3);
    nodes.stop(1);
    for _ in 1..6 {
        let response = client.receive::<ProduceRequest>(VERSION);
        assert_eq!(outcome(&response), Err(RequestTimedOut));
    }
    nodes.start_all();
    let leader = || leader(&mut nodes.client(1), "t").unwrap_or(1);
    for sequence in 1..7 {
        let retry = || produce(&mut nodes.client(leader()), sequence);
        until_equal(retry, Ok(sequence.into()));
    }
}

/// franz-go retries after a reset, but fails its records if the stream ends before the first response after ApiVersions.
#[test]
fn a_node_that_exits_resets_the_connections_that_have_had_no_response() {
    for exit in [Nodes::stop, Nodes::kill] {
        let mut nodes = Nodes::new();
        nodes.start_alone(1);
        let (mut new, mut served) = (nodes.client(1), nodes.client(1));
        new.call(0, &ApiVersionsRequest::default());
        served.create_topic("t", 1);
        exit(&mut nodes, 1);
        let ends = [new, served].map(|mut it| it.receive_frame().unwrap_err().kind());
        assert_eq!(ends, [ErrorKind::ConnectionReset, ErrorKind::UnexpectedEof]);
    }
}

/// Apache Kafka appends the second batch, and librdkafka then takes the first one for delivered (KAFKA-15591).
#[test]
fn no_batch_overtakes_one_that_came_before_the_topic() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    assert_eq!(produce(&mut client, 0), Err(UnknownTopicOrPartition));
    client.create_topic("t", 1);
    for sequence in 1..5 {
        assert_eq!(produce(&mut client, sequence), RETRY);
    }
    check_offsets(&broker, 0..5);
}

/// Apache Kafka appends the second batch of a new producer. A known one gets OUT_OF_ORDER_SEQUENCE_NUMBER.
#[test]
fn the_batches_behind_one_that_came_before_the_election_are_retried_too() {
    for written in [0, 3] {
        let (first, second) = two_brokers(&[1, 2]);
        check_offsets(&first, 0..written);
        let mut client = second.client();
        assert_eq!(produce(&mut client, written), Err(NotLeaderOrFollower));
        move_to(&second, 2);
        for sequence in written + 1..written + 5 {
            assert_eq!(produce(&mut client, sequence), RETRY);
        }
        check_offsets(&second, written..written + 5);
    }
}

#[test]
fn no_batch_overtakes_one_that_found_too_few_replicas() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_replicated("t", &[1, 2], &[("min.insync.replicas", "2")]);
    second.stop();
    until_equal(|| produce(&mut client, 0), Err(NotEnoughReplicas));
    let _second = first.rejoin(second, 2);
    until(|| are_in_sync(&mut client));
    assert_eq!(produce(&mut client, 1), RETRY);
    check_offsets(&first, 0..2);
}

/// The Java client splits such a batch, and sends the parts with its sequences.
#[test]
fn no_batch_overtakes_one_that_was_too_large() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    assert_eq!(produce_first(&mut client, 2, 25), Err(MessageTooLarge));
    assert_eq!(produce(&mut client, 2), RETRY);
    check_offsets(&broker, 0..3);
}

/// aiokafka gives up a refused batch, and goes on with the next sequence.
#[test]
fn a_producer_goes_on_after_its_first_record_was_refused_for_good() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    assert_eq!(produce_first(&mut client, 1, 50), Err(MessageTooLarge));
    assert_eq!([1, 2].map(|it| produce(&mut client, it)), [Ok(0), Ok(1)]);
}

#[test]
fn a_producer_goes_on_after_its_first_record_had_no_key() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("cleanup.policy", "compact")]);
    assert_eq!(produce(&mut client, 0), Err(InvalidRecord));
    let mut keyed = BatchBuilder::new().producer(PRODUCER, 0, 1);
    keyed.push(clock::now(), Some(b"key"), Some(b"value"), &[]);
    let response = client.produce("t", 0, keyed.build().unwrap().bytes().clone());
    assert_eq!(outcome(&response), Ok(0));
}

#[test]
fn a_producer_that_does_not_split_a_large_first_batch_goes_on_at_its_first_retry() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    assert_eq!(produce_first(&mut client, 2, 25), Err(MessageTooLarge));
    assert_eq!([2, 2].map(|it| produce(&mut client, it)), [RETRY, Ok(0)]);
}

/// An unknown topic id has no ACLs, so any account can have its batches refused for it.
#[test]
fn the_refused_batches_of_another_client_let_no_batch_overtake() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("max.message.bytes", "100")]);
    assert_eq!(produce_first(&mut client, 2, 25), Err(MessageTooLarge));

    let mut flood = request(0);
    let topic = &mut flood.topic_data[0];
    topic.topic_id = Uuid::from_u128(7);
    let data = topic.partition_data.remove(0);
    topic.partition_data = Vec::from_iter((0..110_000).map(|it| data.clone().with_index(it)));
    let response = broker.client().call(13, &flood);
    assert_eq!(outcome(&response), Err(UnknownTopicId));

    assert_eq!(produce(&mut client, 2), RETRY);
    check_offsets(&broker, 0..3);
}

/// The Java client writes to a new leader without waiting for the responses of the old one.
#[test]
fn no_batch_overtakes_one_that_went_to_the_previous_leader() {
    let (first, second) = two_brokers(&[1, 2]);
    move_to(&second, 2);
    for sequence in 1..5 {
        assert_eq!(produce(&mut second.client(), sequence), RETRY);
    }
    until_equal(|| leader(&mut first.client(), "t"), Some(2));
    assert_eq!(produce(&mut first.client(), 0), Err(NotLeaderOrFollower));
    check_offsets(&second, 0..5);
}

/// librdkafka would report the first batch as delivered if the second one were written.
#[test]
fn the_first_batch_of_librdkafka_is_awaited_for_many_retries() {
    let (_first, second) = two_brokers(&[1, 2]);
    move_to(&second, 2);
    let mut client = second.client();
    let versions = ApiVersionsRequest::default()
        .with_client_software_name("librdkafka".into())
        .with_client_software_version("2.16.0".into());
    client.call(3, &versions);
    (0..30).for_each(|_| assert_eq!(produce(&mut client, 1), RETRY));
    check_offsets(&second, 0..2);
}

/// librdkafka can write to a new leader before it has queued the batch again that the old one has refused.
#[test]
fn a_known_producer_has_two_retries_for_a_batch_that_went_to_the_previous_leader() {
    let (first, second) = two_brokers(&[1, 2]);
    check_offsets(&first, 0..3);
    move_to(&second, 2);
    let mut client = second.client();
    // The new leader may have appended a part of the old one's batches.
    for missing in [3, 7] {
        let outcomes = [1, 2, 1, 2].map(|later| produce(&mut client, missing + later));
        assert_eq!(outcomes, [RETRY; 4]);
        check_offsets(&second, missing..missing + 4);
    }
}

#[test]
fn a_new_leader_reports_a_gap_that_two_retries_have_not_closed() {
    let (first, second) = two_brokers(&[1, 2]);
    check_offsets(&first, 0..3);
    move_to(&second, 2);
    let mut client = second.client();
    for expected in [RETRY, RETRY, Err(OutOfOrderSequenceNumber)] {
        let outcomes = [4, 5].map(|sequence| produce(&mut client, sequence));
        assert_eq!(outcomes, [expected; 2]);
    }
}

/// The Java client may write many batches to a new leader before it gives up on a frozen one.
#[test]
fn a_new_leader_recognises_the_last_five_batches_of_the_old_one_after_many_more() {
    let (first, second) = two_brokers(&[1, 2]);
    check_offsets(&first, 0..7);
    move_to(&second, 2);
    check_offsets(&second, 7..50);
    check_offsets(&second, 2..7);
    check_offsets(&second, 45..51);
}

#[test]
fn an_expired_producer_goes_on_at_its_first_retry() {
    let (_first, second) = two_brokers(&[1, 2]);
    move_to(&second, 2);
    let mut client = second.client();
    let outcomes = [70, 71, 70, 71, 72].map(|sequence| produce(&mut client, sequence));
    assert_eq!(outcomes, [RETRY, RETRY, Ok(0), Ok(1), Ok(2)]);
}

#[test]
fn a_new_replica_recognises_the_retries_of_deleted_records() {
    for deleted in [0, 4, 7] {
        let (first, second) = two_brokers(&[1]);
        check_offsets(&first, 0..7);
        first.client().delete_records("t", deleted);
        move_to(&second, 2);
        check_offsets(&second, 2..7);
        let second = first.rejoin(second, 2);
        until_equal(|| leader(&mut second.client(), "t"), Some(2));
        check_offsets(&second, 2..8);
    }
}

#[test]
fn a_new_replica_knows_the_producers_if_the_log_starts_inside_a_batch() {
    let (first, second) = two_brokers(&[1]);
    check_offsets(&first, 0..5);
    let mut client = first.client();
    client.produce("t", 0, crate::common::batch(&["deleted", "kept"]));
    client.delete_records("t", 6);
    move_to(&second, 2);
    check_offsets(&second, 0..5);
}

#[test]
fn a_new_replica_forgets_the_producers_that_its_leader_has_forgotten() {
    let mut first = TestBroker::start_with(&CONTROLLER);
    first.client().create_topic_with("t", 1, &FOR_EVER);
    first.stop();
    let expected = write_a_hundred_days(&first.dir.path().join("data/t-0"));
    let first = first.restart(&CONTROLLER);
    let second = first.join(&[]);
    move_to(&second, 2);
    assert_eq!(producers(&second), expected);
}

#[test]
fn a_log_has_the_same_producers_in_another_directory() {
    let root = tempfile::tempdir().unwrap();
    let mut dirs = ["a", "b"].map(|name| root.path().join(name));
    let both = format!("{},{}", dirs[0].display(), dirs[1].display());
    let settings = [("log.dirs", &*both)];
    let mut broker = TestBroker::start_with(&settings);
    broker.client().create_topic_with("t", 1, &FOR_EVER);
    check_offsets(&broker, 0..5);
    broker.stop();
    dirs.sort_by_key(|dir| dir.join("t-0").exists());
    let [to, from] = dirs;
    let mut expected = write_a_hundred_days(&from.join("t-0"));
    expected.push(PRODUCER);
    let broker = broker.restart(&settings);
    broker.client().delete_records("t", 5);
    assert_eq!(broker.client().move_replica("t", 0, &to), 0);
    until(|| !from.join("t-0").exists());
    check_offsets(&broker, 0..5);
    assert_eq!(producers(&broker), expected);
}

/// Thirty producers a day have written one batch each, and the last one has an old timestamp. Returns those that have not expired.
fn write_a_hundred_days(dir: &Path) -> Vec<i64> {
    let now = clock::now();
    let log =
        Log::load(disk::real(), dir, LogSettings::default(), RecoveryInput::clean(), now).unwrap();
    for id in 0..3000 {
        let then = now - (99 - id / 30) * DAY_MS;
        log.append(&batch(id, 0, then), 0, then).unwrap();
    }
    log.append(&batch(3000, 0, now - 2 * DAY_MS), 0, now).unwrap();
    log.close().unwrap();
    Vec::from_iter(2970..=3000)
}

/// Brokers 1 and 2, which know the topic `t`. Broker 1 leads it.
fn two_brokers(replicas: &[i32]) -> (TestBroker, TestBroker) {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    (first.client()).create_topic_replicated("t", replicas, &FOR_EVER);
    for broker in [&first, &second] {
        until_equal(|| leader(&mut broker.client(), "t"), Some(1));
    }
    (first, second)
}

/// Makes this broker the only replica.
pub(crate) fn move_to(broker: &TestBroker, id: i32) {
    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(id)]));
    let topic =
        ReassignableTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let mut client = broker.client();
    client.call(0, &request);
    until_equal(|| leader(&mut client, "t"), Some(id));
}

/// Sends these batches, new or repeated. Each must have its sequence as its offset.
#[track_caller]
fn check_offsets(broker: &TestBroker, sequences: Range<i32>) {
    let mut client = broker.client();
    for sequence in sequences {
        assert_eq!(produce(&mut client, sequence), Ok(sequence.into()));
    }
}

fn produce(client: &mut Client, sequence: i32) -> Result<i64, ErrorCode> {
    outcome(&client.call(VERSION, &request(sequence)))
}

/// Sends the producer's first batch, with `count` values of `size` bytes.
fn produce_first(client: &mut Client, count: usize, size: usize) -> Result<i64, ErrorCode> {
    let mut first = BatchBuilder::new().producer(PRODUCER, 0, 0);
    (0..count).for_each(|_| first.push(clock::now(), None, Some(&vec![0; size]), &[]));
    outcome(&client.produce("t", 0, first.build().unwrap().bytes().clone()))
}

/// The record's timestamp is older than `producer.id.expiration.ms`.
fn request(sequence: i32) -> ProduceRequest {
    let batch = batch(PRODUCER, sequence, clock::now() - 2 * DAY_MS);
    produce_request("t", 0, batch.bytes().clone())
}

fn batch(producer_id: i64, sequence: i32, timestamp: i64) -> Batch {
    let mut builder = BatchBuilder::new().producer(producer_id, 0, sequence);
    builder.push(timestamp, None, Some(b"value"), &[]);
    builder.build().unwrap()
}

fn outcome(response: &ProduceResponse) -> Result<i64, ErrorCode> {
    let partition = &response.responses[0].partition_responses[0];
    ErrorCode::try_from_code(partition.error_code).map_or(Ok(partition.base_offset), Err)
}

fn producers(broker: &TestBroker) -> Vec<i64> {
    let topic = TopicRequest::default().with_name(topic_name("t")).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = broker.client().call(0, &request);
    let producers = &response.topics[0].partitions[0].active_producers;
    producers.iter().map(|it| it.producer_id.0).collect()
}
