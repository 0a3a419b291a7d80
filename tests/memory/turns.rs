//! Requests wait their turn for memory, and no client keeps it from the others.
//!
//! The budget is one byte, so each class of requests admits one at a time.

use std::{thread, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, BrokerId, FetchRequest, FindCoordinatorRequest, GroupId,
        JoinGroupRequest, ProduceRequest, RequestHeader, WriteTxnMarkersRequest,
        fetch_request::FetchPartition,
        join_group_request::JoinGroupRequestProtocol,
        produce_request::PartitionProduceData,
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    protocol::{Encodable, Request},
};

use super::{TURN, elements::produce};
use crate::common::{
    Client, TestBroker, batch, fetch_request,
    peers::{heartbeat, register},
    produce_request, topic_name,
    wait::{WAIT_TIMEOUT, until, until_within},
};

const BUDGET: (&str, &str) = ("queued.max.request.bytes", "1");
const LARGE_BATCHES: (&str, &str) = ("message.max.bytes", "20000000");

const USED: &str = "kafka_network_socketserver_memorypoolused";
const WAITING: &str = "sordini_server_memory_pool_waiting_requests";
const EVICTIONS: &str = "sordini_server_memory_pool_evictions_total";
const DEPLETED: &str = "kafka_server_socketservermetrics_memorypooldepletedtimetotal";

/// More partitions than a request has for free, and more bytes too if it is a Fetch.
const MANY: i32 = 2000;

#[test]
fn a_size_prefix_and_a_trickle_hold_nothing() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[BUDGET, LARGE_BATCHES]);
    let mut slow = [0, 1, 1000].map(|sent| stall(&broker, 90_000_000, sent));
    let mut producer = broker.client();
    producer.create_topic("t", 1);
    for _ in 0..10 {
        for client in &mut slow {
            client.send_raw(&[0; 100]).expect("the broker reads");
        }
        producer.call(0, &ApiVersionsRequest::default());
    }
    assert_eq!(broker.metric(USED), 0.0);
    assert_eq!(error_of(&mut producer, &records(10_000_000)), 0);
    assert_eq!(broker.metric(DEPLETED), 0.0);
}

#[test]
fn the_waiting_calls_of_a_multiplexer_are_charged_beyond_the_first_few() {
    const CALLS: i64 = 200;
    let _turn = TURN.lock();
    let (broker, ..) = with_follower();
    let mut multiplexer = broker.client();
    multiplexer.id = "sordini-broker-2-multiplexer";
    multiplexer.call(
        3,
        &ApiVersionsRequest::default()
            .with_client_software_name("sordini".into())
            .with_client_software_version("1".into()),
    );
    for id in 0..CALLS {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0]);
        let marker =
            WritableTxnMarker::default().with_producer_id(id.into()).with_topics(vec![topic]);
        multiplexer.send(1, &WriteTxnMarkersRequest::default().with_markers(vec![marker]));
    }
    // The follower does not fetch, so each marker waits.
    until(|| broker.metric(WAITING) == 1.0);
    let end_offset = || broker.metric("kafka_log_log_logendoffset{topic=\"t\"");
    until(|| 65.0 <= end_offset());
    assert_eq!(end_offset(), 65.0, "64 are free, and the budget admits one more");
}

#[test]
fn slow_senders_delay_neither_small_requests_nor_followers() {
    let _turn = TURN.lock();
    let (broker, mut controller, epoch) = with_follower();
    // It would take minutes to evict them one after the other.
    let sizes = [90_000_000, 1_000_000].repeat(50);
    let _slow: Vec<_> = sizes.into_iter().map(|size| stall(&broker, size, 40_000)).collect();
    until(|| 90.0 <= broker.metric(WAITING));

    let mut producer = broker.client();
    producer.send(9, &records(1000));
    replicate(&broker, 1);
    let response = producer.receive::<ProduceRequest>(9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(heartbeat(&mut controller, 2, epoch, 1000, |it| it).error_code, 0);
    assert_eq!(producer.call(0, &ApiVersionsRequest::default()).error_code, 0);
    assert!(50.0 < broker.metric(WAITING), "the slow senders are still there");
}

#[test]
fn a_slow_sender_is_closed_when_another_request_needs_its_memory() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[BUDGET, LARGE_BATCHES]);
    let mut producer = broker.client();
    producer.create_topic("t", 1);
    let mut slow = stall(&broker, 90_000_000, 40_000);
    until(|| 90e6 <= broker.metric(USED));
    thread::scope(|scope| {
        // The client's timeout paces the trickle.
        slow.set_timeout(Duration::from_millis(100));
        scope.spawn(|| {
            for _ in 0..200 {
                if slow.send_raw(&[0; 1000]).is_err() {
                    return;
                }
                let _ = slow.receive_frame();
            }
            panic!("the slow sender is still connected");
        });
        assert_eq!(error_of(&mut producer, &records(10_000_000)), 0);
    });
    assert_eq!(broker.metric(EVICTIONS), 1.0);
    assert!(0.0 < broker.metric(DEPLETED));
    until(|| broker.metric(USED) == 0.0);
}

#[test]
fn a_client_that_reads_no_response_is_closed_when_another_request_needs_its_memory() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[BUDGET]);
    let mut deaf = broker.client();
    // The response is larger than the sockets' buffers.
    deaf.send(9, &produce(400_000));
    until(|| 10e6 <= broker.metric(USED));
    let mut other = broker.client();
    // The broker must first handle the large request, which is slow with a debug build on a busy machine.
    other.set_timeout(WAIT_TIMEOUT);
    other.send(9, &produce(10_000));
    other.receive_frame().expect("a response");
    assert_eq!(broker.metric(EVICTIONS), 1.0);
}

#[test]
fn a_long_poll_ends_early_when_another_request_needs_its_memory() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[BUDGET]);
    let mut consumer = broker.client();
    consumer.create_topic("t", 1);
    let mut poll = fetch_request("t", 0, 0).with_max_wait_ms(3_600_000);
    poll.topics[0].partitions = vec![poll.topics[0].partitions[0].clone(); MANY as usize];
    consumer.send(12, &poll);
    until(|| 1e6 <= broker.metric(USED));
    broker.client().call(9, &produce(MANY as usize));
    let response = consumer.receive::<FetchRequest>(12);
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    assert_eq!(broker.metric(EVICTIONS), 0.0);
}

#[test]
fn requests_that_wait_for_a_follower_do_not_block_its_fetches() {
    let _turn = TURN.lock();
    let (broker, _controller, _) = with_follower();
    let mut request = records(20_000);
    let unknown = (1..MANY).map(|index| PartitionProduceData::default().with_index(index));
    request.topic_data[0].partition_data.extend(unknown);
    // The second request waits for the memory of the first, which waits for the follower.
    let mut producer = broker.client();
    producer.send(9, &request);
    producer.send(9, &request);
    until(|| broker.metric(WAITING) == 1.0);
    replicate(&broker, 2);
    for _ in 0..2 {
        let response = producer.receive::<ProduceRequest>(9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

#[test]
fn members_that_wait_for_each_other_hold_no_memory() {
    let _turn = TURN.lock();
    let delay = ("group.initial.rebalance.delay.ms", "1000");
    let broker = TestBroker::start_with(&[BUDGET, delay]);
    let mut members = [(); 3].map(|()| broker.client());
    let find = FindCoordinatorRequest::default().with_key("g".into());
    until(|| members[0].call(3, &find).error_code == 0);
    let protocol = JoinGroupRequestProtocol::default()
        .with_name("p".into())
        .with_metadata(vec![0; 300_000].into());
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type("any".into())
        .with_protocols(vec![protocol]);
    let joined = thread::scope(|scope| {
        let joining = members.each_mut().map(|member| {
            scope.spawn(|| {
                let mut joined = member.call(3, &join);
                // The coordinator may still be loading.
                until(|| {
                    joined.error_code == 0 || {
                        joined = member.call(3, &join);
                        false
                    }
                });
                (joined.generation_id, joined.members.len())
            })
        });
        joining.map(|it| it.join().expect("it joins"))
    });
    assert!(joined.contains(&(1, 3)), "{joined:?}");
}

#[test]
fn brokers_forward_and_replicate_large_requests_at_once() {
    let _turn = TURN.lock();
    let first = TestBroker::start_with_controller(&[BUDGET, LARGE_BATCHES]);
    let second = first.join(&[BUDGET, LARGE_BATCHES]);
    until(|| crate::common::nodes::brokers(&mut first.client()).len() == 2);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    let mut create = Client::new_topic("u", 1, &[]).with_validate_only(true);
    create.topics = vec![create.topics[0].clone(); MANY as usize * 2];
    thread::scope(|scope| {
        for broker in [&first, &second].repeat(3) {
            let (mut admin, mut producer, create) = (broker.client(), first.client(), &create);
            scope.spawn(move || assert!(!admin.call(7, create).topics.is_empty()));
            scope.spawn(move || assert_eq!(error_of(&mut producer, &records(3_000_000)), 0));
        }
    });
    until(|| first.metric(USED) + second.metric(USED) == 0.0);
}

#[test]
fn a_client_that_has_not_authenticated_gets_no_memory() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[
        BUDGET,
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
    ]);
    let address = broker.running.as_ref().and_then(|it| it.address("SASL_PLAINTEXT"));
    let mut stranger = Client::connect(address.expect("it is bound"));
    let begun = [&400_000u32.to_be_bytes()[..], &[0; 100_000]].concat();
    let _ = stranger.send_raw(&begun);
    let mut producer = broker.client();
    producer.create_topic("t", 1);
    assert_eq!(error_of(&mut producer, &records(400_000)), 0);
    assert_eq!(broker.metric(DEPLETED), 0.0);
}

/// A broker that leads `t`, with a broker 2 in the ISR that the test plays. Also returns that one's connection and epoch.
fn with_follower() -> (TestBroker, Client, i64) {
    let never = ("broker.session.timeout.ms", "3600000");
    let broker = TestBroker::start_with_controller(&[BUDGET, never]);
    let mut controller = broker.controller_client();
    let epoch = register(&mut controller, &broker, 2, 1).broker_epoch;
    heartbeat(&mut controller, 2, epoch, 1000, |it| it);
    broker.client().create_topic_replicated("t", &[1, 2], &[]);
    (broker, controller, epoch)
}

/// Fetches as broker 2 until `end_offset` is committed, by requests that are charged at both stages.
fn replicate(broker: &TestBroker, end_offset: i64) {
    let (mut follower, mut offset) = (broker.client(), 0);
    // After 30 s the broker would stop counting a request that blocks another.
    until_within(Duration::from_secs(15), "the replication", || {
        let mut fetch = fetch_request("t", 0, offset).with_replica_id(BrokerId(2));
        let unknown = (1..MANY).map(|index| FetchPartition::default().with_partition(index));
        fetch.topics[0].partitions.extend(unknown);
        let header = RequestHeader::default()
            .with_request_api_key(FetchRequest::KEY)
            .with_request_api_version(12)
            .with_correlation_id(1)
            .with_client_id(Some("broker-2-fetcher-0".into()));
        let mut frame = Vec::new();
        header.encode(&mut frame, 2).expect("it encodes");
        fetch.encode(&mut frame, 12).expect("it encodes");
        follower.send_frame(&frame);
        let response = follower.receive::<FetchRequest>(12);
        let partition = &response.responses[0].partitions[0];
        offset += i64::from(!partition.records.as_ref().is_none_or(Bytes::is_empty));
        partition.high_watermark == end_offset
    });
}

/// A connection that announces a request of `size` bytes, and sends `sent` of them.
fn stall(broker: &TestBroker, size: u32, sent: usize) -> Client {
    let mut client = broker.client();
    let begun = [&size.to_be_bytes()[..], &vec![0; sent]].concat();
    client.send_raw(&begun).expect("the socket takes it");
    client
}

fn records(size: usize) -> ProduceRequest {
    produce_request("t", 0, batch(&[&"x".repeat(size)]))
}

fn error_of(producer: &mut Client, request: &ProduceRequest) -> i16 {
    producer.call(9, request).responses[0].partition_responses[0].error_code
}
