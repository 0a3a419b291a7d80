//! What the log says of clients that misbehave: who and why, once, and no more of it than somebody can read.

mod common;

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::FileExt,
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
    time::Instant,
};

use common::{
    TestBroker, batch, produce_request, topic_name,
    wait::{WAIT_TIMEOUT, poll, until_ok, until_within},
};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, FindCoordinatorRequest, InitProducerIdRequest,
    ListOffsetsRequest, MetadataRequest, ProducerId, TransactionalId,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    metadata_request::MetadataRequestTopic,
    metadata_response::MetadataResponseTopic,
};
use protocol::batch::BatchBuilder;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

#[test]
fn why_a_connection_is_closed_is_said_in_one_line_with_its_address() {
    const HELLO: &[u8] = &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    let _alone = listen();
    let broker = TestBroker::start_with(&[("connections.max.idle.ms", "1000")]);
    for (bytes, reason) in [
        (HELLO, "a TLS handshake"),
        (b"GET / HTTP/1.1\r\n\r\n", "an HTTP request"),
        (&[0x7f, 0xff, 0xff, 0xff], "a request of 2147483647 bytes"),
        (&[0, 0, 0, 8, 0x03, 0xe7, 0, 0, 0, 0, 0, 1], "999"),
        (&[0, 0, 0, 2, 0, 3], "closing the connection: "),
        (b"", "silent for 1000 ms"),
    ] {
        forget_lines();
        let mut client = broker.client();
        let address = client.local_address();
        client.send_raw(bytes).expect("the broker reads");
        assert!(client.is_closed(), "{reason}");
        let said = said_of(address);
        assert!(
            matches!(&*said, [line] if line.contains("INFO") && line.contains(reason)),
            "{reason}: {said:#?}"
        );
    }
}

#[test]
fn a_crowd_that_comes_back_as_often_as_it_is_closed_is_told_of_once() {
    const COUNT: usize = 200;
    let _alone = listen();
    let broker = TestBroker::start_with(&[("max.connections.per.ip", "1")]);
    // A port may come twice.
    let mut addresses = BTreeSet::new();
    for _ in 0..COUNT {
        let mut client = broker.client();
        addresses.insert(client.local_address());
        client.send_raw(b"GET /metrics HTTP/1.1\r\n\r\n").expect("the broker reads");
        assert!(client.is_closed());
    }
    let of_faults: Vec<String> = addresses.into_iter().flat_map(said_of).collect();
    assert!(of_faults.iter().filter(|line| line.contains("HTTP")).count() == 1, "{of_faults:#?}");

    // The last of the crowd may still have been counted.
    let _first = until_ok(|| {
        let mut client = broker.client();
        let answer = client.try_call(0, &ApiVersionsRequest::default());
        answer.map(|_: ApiVersionsResponse| client)
    });
    forget_lines();
    let mut addresses = BTreeSet::new();
    for _ in 0..COUNT {
        let mut client = broker.client();
        addresses.insert(client.local_address());
        assert!(client.is_closed());
    }
    let of_refusals: Vec<String> = addresses.into_iter().flat_map(said_of).collect();
    assert!(of_refusals.len() <= 1, "{of_refusals:#?}");
}

/// The client asks again at once, thousands of times a second.
#[test]
fn a_damaged_batch_is_told_of_once_and_where_to_go_on() {
    let _alone = listen();
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("damaged", 1);
    for value in ["a", "b", "c"] {
        client.produce("damaged", 0, batch(&[value]));
    }
    let path = "data/damaged-0/00000000000000000000.log";
    let file = File::options().write(true).open(broker.dir.path().join(path));
    let position = batch(&["a"]).len() as u64;
    let damaged = file.and_then(|file| file.write_all_at(&[0; 30], position));
    damaged.expect("a log");
    for _ in 0..100 {
        client.fetch("damaged", 0, 1);
    }
    let mut said = all_lines();
    // The repair logs its start and its failure, once each.
    said.retain(|line| line.contains("damaged-0"));
    assert!(said.len() <= 3, "{said:#?}");
    said.retain(|line| !line.contains("is damaged from offset"));
    let [line] = &said[..] else {
        panic!("{said:#?}");
    };
    assert!(line.contains("ERROR") && line.contains("offset=1 next_offset=2"), "{line}");
}

/// Once, the log was cut there without a word about what else was lost.
#[test]
fn damage_that_a_start_finds_is_told_of_with_its_offsets() {
    let _alone = listen();
    let mut broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("kept", 1);
    for value in ["a", "b", "c"] {
        client.produce("kept", 0, batch(&[value]));
    }
    broker.stop();
    let log = broker.dir.path().join("data/kept-0/00000000000000000000.log");
    let file = File::options().write(true).open(log);
    let position = batch(&["a"]).len() as u64;
    let damaged = file.and_then(|file| file.write_all_at(&[0; 30], position));
    damaged.expect("a log");
    let broker = broker.restart(&[]);
    let mut said = said_with("kept-0");
    said.retain(|line| !line.contains("is damaged from offset"));
    let errors: Vec<&String> = said.iter().filter(|line| line.contains("ERROR")).collect();
    assert!(matches!(&*errors, [line] if line.contains("from_offset=1 to_offset=2")), "{said:#?}");
    for offset in [0, 2] {
        let answer = broker.client().fetch("kept", 0, offset);
        let partition = &answer.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (0, 3));
    }
}

#[test]
fn a_partition_that_retention_cannot_clear_is_named() {
    let _alone = listen();
    let broker = TestBroker::start_with(&[
        ("log.retention.check.interval.ms", "10"),
        ("log.message.timestamp.after.max.ms", "9223372036854775807"),
    ]);
    let mut client = broker.client();
    client.create_topic("from-the-future", 1);
    let mut records = BatchBuilder::new();
    records.push(i64::MAX / 2, None, Some(b"a value"), &[]);
    let records = records.build().expect("a small batch").bytes().clone();
    client.produce("from-the-future", 0, records);
    let said = || -> Vec<String> {
        let lines = all_lines().into_iter();
        lines.filter(|line| line.contains("partition=from-the-future-0")).collect()
    };
    until_within(WAIT_TIMEOUT, "the partition is in the log", || !said().is_empty());
    drop(broker);
    let said = said();
    assert!(
        matches!(&*said, [line] if line.contains("WARN") && line.contains("contains future timestamp(s)")),
        "{said:#?}"
    );
}

#[test]
fn a_client_whose_connection_is_closed_is_named() {
    let _alone = listen();
    let broker = TestBroker::start();
    let mut client = broker.client();
    let address = client.local_address();
    let _: ApiVersionsResponse = client.call(0, &ApiVersionsRequest::default());
    client.send_raw(&[0x7f, 0xff, 0xff, 0xff]).expect("the broker reads");
    assert!(client.is_closed());
    let said = said_of(address);
    assert!(matches!(&*said, [line] if line.contains(r#"client_id="test""#)), "{said:#?}");
}

#[test]
fn why_a_batch_is_refused_is_said_once_with_its_partition_and_client() {
    let _alone = listen();
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic_with("without-keys", 2, &[("cleanup.policy", "compact")]);
    client.create_topic_with("too-large", 1, &[("max.message.bytes", "70")]);
    for (topic, index, reason) in
        [("without-keys", 1, "record 0 has no key"), ("too-large", 0, "max.message.bytes is 70")]
    {
        for _ in 0..100 {
            let answer = client.produce(topic, index, batch(&["value"]));
            let code = answer.responses[0].partition_responses[0].error_code;
            assert_ne!(code, 0, "{topic}");
        }
        let said = said_with(topic);
        let refused: Vec<&String> = said.iter().filter(|line| line.contains("WARN")).collect();
        let partition = format!("partition={topic}-{index}");
        assert!(
            matches!(&*refused, [line] if [&*partition, r#"client_id="test""#, reason]
                .iter()
                .all(|word| line.contains(word))),
            "{said:#?}"
        );
    }
}

/// The client has no answer, and its connection is closed. Newer versions of the request name the topic by its id.
#[test]
fn a_refused_batch_without_an_answer_is_told_of_with_its_partition() {
    let _alone = listen();
    let broker = TestBroker::start();
    let mut client = broker.client();
    for topic in ["by-name", "by-id"] {
        client.create_topic_with(topic, 1, &[("cleanup.policy", "compact")]);
    }
    let known = client.call(12, &MetadataRequest::default().with_topics(None));
    let is_it = |topic: &&MetadataResponseTopic| topic.name == Some(topic_name("by-id"));
    let by_id = known.topics.iter().find(is_it).expect("a topic").topic_id;
    for (version, topic, partition) in
        [(9, "by-name", "by-name-0"), (13, "", "by-id-0"), (9, "no topic\nand no line", "?-0")]
    {
        let mut request = produce_request(topic, 0, batch(&["value"])).with_acks(0);
        if topic.is_empty() {
            request.topic_data[0].topic_id = by_id;
        }
        let mut client = broker.client();
        client.send(version, &request);
        assert!(client.is_closed());
        let said = said_of(client.local_address());
        assert!(
            matches!(&*said, [line] if line.contains(&format!(" acks=0 failed for {partition}: "))),
            "{said:#?}"
        );
    }
}

#[test]
fn it_is_said_who_has_fenced_the_producers_of_a_transactional_id() {
    let _alone = listen();
    let broker = TestBroker::start_with(&[("transaction.state.log.num.partitions", "1")]);
    let mut client = broker.client();
    let find = FindCoordinatorRequest::default()
        .with_key_type(1)
        .with_coordinator_keys(vec!["payments".into()]);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId("payments".into())))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let begin = Instant::now();
    for epoch in [0, 1] {
        let given = poll(WAIT_TIMEOUT.saturating_sub(begin.elapsed()), || {
            let answer = client.call(4, &init);
            if answer.error_code == 0 {
                return Ok(answer.producer_epoch);
            }
            let _ = client.call(4, &find);
            Err(format!("{answer:?}"))
        });
        assert_eq!(given, Ok(epoch));
        let said = said_with("payments");
        let last = said.last().expect("it is said");
        for word in [&*format!("producer_epoch={epoch}"), r#"client_id="test""#, "INFO"] {
            assert!(last.contains(word), "{said:#?}");
        }
        assert_eq!(said.len(), usize::try_from(epoch).expect("small") + 1);
    }
}

/// In the words of Apache Kafka 4.4.0.
#[test]
fn what_was_denied_is_said_with_the_rule_that_denies_it() {
    let _alone = listen();
    let broker = TestBroker::start_with(&[AUTHORIZER]);
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("denied")));
    let metadata = MetadataRequest::default().with_topics(Some(vec![topic]));
    let answer = broker.client().call(12, &metadata);
    assert_eq!(answer.topics[0].error_code, 29);
    let said = said_with("resource = Topic:LITERAL:denied");
    let line = "INFO kafka::authorizer::logger: Principal = User:ANONYMOUS is Denied operation = DESCRIBE from host = 127.0.0.1 on \
                resource = Topic:LITERAL:denied for request = Metadata with resourceRefCount = 1 based on rule DefaultDeny";
    assert!(matches!(&*said, [one] if one.ends_with(line)), "{said:#?}");
}

#[test]
fn a_resource_of_a_request_has_one_short_line_with_a_count() {
    let _alone = listen();
    let broker = TestBroker::start_with(&[AUTHORIZER]);
    let topics = [("counted".repeat(4500), 1000), ("counted-too".to_owned(), 3)];
    broker.client().call(7, &list_offsets(topics));
    let said = said_with("Topic:LITERAL:counted");
    let sizes: Vec<usize> = said.iter().map(String::len).collect();
    assert!(matches!(sizes[..], [..2000, ..2000]), "{}", sizes.len());
    assert!(said[0].contains("resourceRefCount = 1000 "), "{}", said[0]);
    assert!(said[0].contains("... (31500 bytes)"), "{}", said[0]);
    assert!(said[1].contains("resourceRefCount = 3 "), "{}", said[1]);
}

#[test]
fn resources_beyond_a_thousand_in_a_request_are_only_counted() {
    let _alone = listen();
    let broker = TestBroker::start_with(&[AUTHORIZER]);
    let topics = (0..5000).map(|at| (format!("many-{at}"), 2));
    broker.client().call(7, &list_offsets(topics));
    assert_eq!(said_with("Topic:LITERAL:many-").len(), 1000);
    let rest = said_with("is Denied 8000 more times from host = 127.0.0.1");
    assert_eq!(rest.len(), 1);
}

/// For topics with these names and numbers of partitions.
fn list_offsets(topics: impl IntoIterator<Item = (String, i32)>) -> ListOffsetsRequest {
    let partition = |index| ListOffsetsPartition::default().with_partition_index(index);
    let topics = topics.into_iter().map(|(name, count)| {
        ListOffsetsTopic::default()
            .with_name(topic_name(&name))
            .with_partitions((0..count).map(partition).collect())
    });
    ListOffsetsRequest::default().with_topics(topics.collect())
}

/// The lines with this client's address so far. A closed connection has been told of before it was closed.
fn said_of(address: SocketAddr) -> Vec<String> {
    let peer = format!("peer={address}");
    let mut lines = all_lines();
    lines.retain(|line| line.split(' ').any(|word| word == peer));
    lines
}

fn all_lines() -> Vec<String> {
    let lines = LINES.get().expect("it is listened");
    let text = String::from_utf8(lines.lock().expect("nobody panics").clone()).expect("text");
    text.lines().map(str::to_owned).collect()
}

/// The lines with this text so far.
fn said_with(text: &str) -> Vec<String> {
    let mut lines = all_lines();
    lines.retain(|line| line.contains(text));
    lines
}

static LINES: OnceLock<Mutex<Vec<u8>>> = OnceLock::new();

/// Collects the lines of this test's brokers. Tests run one at a time: lines are found by the client's port, and another test's
/// client may get the same one.
fn listen() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    LINES.get_or_init(|| {
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(|| Lines);
        log.init();
        Mutex::default()
    });
    forget_lines();
    turn
}

fn forget_lines() {
    let lines = LINES.get().expect("it is listened");
    lines.lock().expect("nobody panics").clear();
}

struct Lines;

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(lines) = LINES.get() {
            lines.lock().expect("nobody panics").extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
