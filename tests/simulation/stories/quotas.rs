//! What clients feel of their quotas, over the wire. The arithmetic has its own tests, in `security`.
//!
//! A limit allows in one go what it gives in ten seconds. A test that waits out its throttle time uses a little more than that.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    CreateTopicsResponse, DescribeClientQuotasRequest, FetchResponse, MetadataRequest,
    ProduceRequest,
};

use super::simulate;
use crate::{
    common::{Client, TestBroker, batch, fetch_request, produce_request, quotas::limit},
    disk::Disks,
};

const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

fn start(settings: &[(&str, &str)]) -> TestBroker {
    let settings = [&[("log.dirs", "/disk0/data")], settings].concat();
    TestBroker::start_on(Arc::new(Disks::new(1)), tempfile::tempdir().unwrap(), &settings)
}

/// A request of little more than 100,000 bytes.
fn large(topic: &str) -> ProduceRequest {
    produce_request(topic, 0, batch(&[&"x".repeat(105_000)]))
}

fn milliseconds(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).expect("a throttle time"))
}

/// Returns when the broker reads what the client sends.
fn wait_until_read(client: &mut Client) {
    client.call(9, &MetadataRequest::default());
}

#[test]
fn a_producer_above_its_limit_is_told_so_and_not_read_for_as_long() {
    simulate(|| {
        let broker = start(&[]);
        let (mut client, mut other) = (broker.client(), broker.client());
        client.create_topic("t", 1);
        assert_eq!(client.call(9, &large("t")).throttle_time_ms, 0, "no quota");

        limit(&mut client, &[("client-id", "test")], "producer_byte_rate", 10_000.0);
        let begin = Instant::now();
        let answer = client.call(9, &large("t"));
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        let told = milliseconds(answer.throttle_time_ms);
        assert!((400..=600).contains(&told.as_millis()), "{told:?}");
        wait_until_read(&mut client);
        assert!(told <= begin.elapsed());

        // Another connection of the same client shares the quota: alone, this request is within the limit.
        let request = produce_request("t", 0, batch(&[&"x".repeat(95_000)]));
        let answer = other.call(9, &request);
        assert!(0 < answer.throttle_time_ms);
        let waited = broker.metric(
        "sordini_quota_throttle_seconds_total{resource=\"Produce\",user=\"\",clientId=\"test\"}",
    );
        assert!(told.as_secs_f64() < waited, "{waited}");
    });
}

#[test]
fn a_producer_without_answers_is_not_read_either() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        client.create_topic("t", 1);
        limit(&mut client, &[("user", "ANONYMOUS")], "producer_byte_rate", 10_000.0);
        let begin = Instant::now();
        client.send(9, &large("t").with_acks(0));
        wait_until_read(&mut client);
        assert!(Duration::from_millis(400) <= begin.elapsed());
    });
}

/// Apache Kafka never sends it.
#[test]
fn a_batch_that_is_larger_than_the_limit_ever_allows_is_paid_for_afterwards() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        client.create_topic("t", 1);
        client.call(9, &large("t"));
        let everybody = [("user", "*"), ("client-id", "*")];
        limit(&mut client, &everybody, "consumer_byte_rate", 10_000.0);
        let begin = Instant::now();
        let answer = client.fetch("t", 0, 0);
        assert_eq!(answer.responses.len(), 1);
        let told = milliseconds(answer.throttle_time_ms);
        assert!((400..=600).contains(&told.as_millis()), "{told:?}");
        wait_until_read(&mut client);
        assert!(told <= begin.elapsed());
    });
}

#[test]
fn a_full_fetch_above_the_limit_begins_no_session() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        client.create_topic("t", 1);
        client.produce("t", 0, batch(&[&"x".repeat(95_000)]));
        limit(&mut client, &[("user", "*")], "consumer_byte_rate", 10_000.0);
        assert_eq!(client.fetch("t", 0, 0).throttle_time_ms, 0);
        let again = fetch_request("t", 0, 0).with_session_epoch(0);
        let answer = client.call(12, &again);
        assert!(0 < answer.throttle_time_ms && answer.responses.is_empty());
        assert_eq!(answer.session_id, 0, "clients do not take a session from it");
        assert_eq!(
            broker.metric("kafka_server_fetchsessioncache_numincrementalfetchsessions"),
            0.0
        );
    });
}

#[test]
fn a_session_goes_on_after_a_throttled_answer() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        client.create_topic("t", 1);
        let value = "x".repeat(51_500);
        for _ in 0..2 {
            client.produce("t", 0, batch(&[&value]));
        }
        limit(&mut client, &[("user", "*")], "consumer_byte_rate", 10_000.0);

        let mut request = fetch_request("t", 0, 0).with_session_epoch(0);
        request.topics[0].partitions[0].partition_max_bytes = 52_000;
        let answer: FetchResponse = client.call(12, &request);
        assert_eq!((answer.throttle_time_ms, answer.responses.len()), (0, 1));
        let session = answer.session_id;
        assert_ne!(session, 0);

        request.topics[0].partitions[0].fetch_offset = 1;
        let mut throttled = 0;
        for epoch in 1.. {
            (request.session_id, request.session_epoch) = (session, epoch);
            let answer = client.call(12, &request);
            assert_eq!((answer.error_code, answer.session_id), (0, session));
            if let [topic] = &answer.responses[..] {
                let records = topic.partitions[0].records.as_ref().expect("records");
                assert!(value.len() < records.len());
                break;
            }
            assert!(0 < answer.throttle_time_ms);
            throttled += 1;
            // From now on the request names nothing: the session knows what is wanted.
            request.topics.clear();
        }
        assert!(0 < throttled, "the second batch is above the limit");
    });
}

#[test]
fn partitions_above_the_limit_are_refused_until_there_is_room() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        limit(&mut client, &[("user", "ANONYMOUS")], "controller_mutation_rate", 10.0);
        // One request may overdraw what is there: 110, and two seconds until there is room for more.
        client.create_topic("large", 130);
        let mut create = |name: &str| {
            let answer: CreateTopicsResponse = client.call(7, &Client::new_topic(name, 1, &[]));
            (answer.topics[0].error_code, answer.throttle_time_ms)
        };
        let (code, throttle_time_ms) = create("small");
        assert_eq!(code, THROTTLING_QUOTA_EXCEEDED);
        assert!((1500..=2000).contains(&throttle_time_ms), "{throttle_time_ms}");
        // The connection was not read until there was room again.
        assert_eq!(create("small").0, 0);
    });
}

#[test]
fn an_address_that_connects_too_often_is_refused() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        limit(&mut client, &[("ip", "127.0.0.1")], "connection_creation_rate", 1.0);
        let refused = (0..100).any(|_| {
            let mut another = broker.client();
            another.try_call(0, &MetadataRequest::default()).is_err()
        });
        assert!(refused);
        let request = DescribeClientQuotasRequest::default();
        let found = client.call(1, &request).entries.expect("entries");
        assert_eq!(found.len(), 1, "a connected client is served");
    });
}

#[test]
fn new_connections_wait_if_there_are_too_many() {
    simulate(|| {
        for prefix in ["", "listener.name.plaintext."] {
            let key = format!("{prefix}max.connection.creation.rate");
            let broker = start(&[(&key, "2")]);
            let begin = Instant::now();
            for _ in 0..22 {
                broker.client().call(0, &MetadataRequest::default());
            }
            assert!(Duration::from_millis(500) <= begin.elapsed(), "{key}");
        }
    });
}

#[test]
fn a_producer_is_held_back_while_its_records_wait_for_the_disk() {
    simulate(|| {
        let broker = start(&[]);
        let mut client = broker.client();
        client.create_topic_with("t", 1, &[("flush.messages", "1")]);
        limit(&mut client, &[("user", "*")], "producer_byte_rate", 1.0);
        for _ in 0..10 {
            client.send(9, &produce_request("t", 0, batch(&["x"])));
        }
        client.receive_frame().expect("the first answer");
        let read = broker.client().fetch("t", 0, 0);
        assert_eq!(read.responses[0].partitions[0].high_watermark, 1);
    });
}
