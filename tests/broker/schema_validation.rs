//! Topics whose records are checked against the schema registry. The crate `registry` tests the verdicts on single records.

use std::thread;

use bytes::Bytes;
use kafka_protocol::messages::{
    CreateTopicsRequest, EndTxnRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    ProduceRequest, ProduceResponse, TransactionalId,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    produce_response::PartitionProduceResponse,
};
use protocol::{batch::BatchBuilder, compression::Compression};
use registry::framing::prefix;
use security::acl::Operation;
use serde_json::json;

use crate::{
    common::{
        Client, NOW, TestBroker,
        http::REGISTRY,
        produce_request,
        roaming::{Bootstrap, Link, Wanted},
        topic_name,
        wait::{WAIT_TIMEOUT, until_within},
    },
    registry::{
        cluster::until,
        security::{AUTHORIZER, SASL, allow},
    },
};

const ID: (&str, &str) = ("confluent.value.schema.validation", "true");
const PAYLOAD: (&str, &str) = ("sordini.value.payload.validation", "true");

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; message Order { string item = 1; }"#;
const JSON: &str = r#"{"type":"object","properties":{"item":{"type":"string"}}}"#;

const INVALID_RECORD: i16 = 87;
const NOT_ENOUGH_REPLICAS: i16 = 19;

fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&prefix(id, &[]), payload].concat()
}

fn batch_of(mut builder: BatchBuilder, values: &[impl AsRef<[u8]>]) -> Bytes {
    for value in values {
        builder.push(NOW, None, Some(value.as_ref()), &[]);
    }
    builder.build().expect("a batch").bytes().clone()
}

fn partition(mut response: ProduceResponse) -> PartitionProduceResponse {
    response.responses.remove(0).partition_responses.remove(0)
}

fn produce(
    client: &mut Client,
    topic: &str,
    values: &[impl AsRef<[u8]>],
) -> PartitionProduceResponse {
    partition(client.produce(topic, 0, batch_of(BatchBuilder::new(), values)))
}

/// Returns the error code.
fn alter(
    client: &mut Client,
    topic: &'static str,
    configs: &[(&'static str, &'static str)],
) -> i16 {
    let configs = configs.iter().map(|&(name, value)| {
        let config = AlterableConfig::default().with_name(name.into());
        config.with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call(1, &request).responses[0].error_code
}

/// The index and the reason of each record that the response blames.
#[track_caller]
fn blamed(response: &PartitionProduceResponse) -> Vec<(i32, &str)> {
    assert_eq!(response.error_code, INVALID_RECORD, "{response:?}");
    let errors = response.record_errors.iter();
    let errors = errors.map(|it| (it.batch_index, it.batch_index_error_message.as_deref()));
    errors.map(|(index, reason)| (index, reason.expect("a reason"))).collect()
}

/// Returns when `client`'s broker leads the topic. The topic then has one record, whose value is null.
fn until_led(client: &mut Client, topic: &str) {
    let mut builder = BatchBuilder::new();
    builder.push(NOW, Some(b"key"), None, &[]);
    let batch = builder.build().expect("a batch").bytes().clone();
    until_within(WAIT_TIMEOUT, &format!("the broker leads {topic}"), || {
        partition(client.produce(topic, 0, batch.clone())).error_code == 0
    });
}

#[test]
fn a_batch_is_refused_with_the_index_and_the_reason_of_each_bad_record() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[ID]);
    let own = broker.registry().register("t-value", "AVRO", AVRO);
    let foreign = broker.registry().register("u-value", "AVRO", r#""int""#);
    let good = framed(own, b"the payload is not checked");
    let values = [&good[..], b"plain", &good, &framed(foreign, b""), &framed(99, b"")];
    for (offset, codec) in (0..).zip(Compression::ALL) {
        let builder = || BatchBuilder::new().compression(codec, None);
        let refused = partition(client.produce("t", 0, batch_of(builder(), &values)));
        let expected = [
            (1, "Invalid value: no schema id: unknown magic byte 0x70"),
            (3, "Invalid value: schema 2 is not registered under the subject t-value"),
            (4, "Invalid value: schema 99 is not registered"),
        ];
        assert_eq!(blamed(&refused), expected, "{codec}");
        let message = refused.error_message.expect("a message");
        assert!(message.contains("record 1: Invalid value: no schema id"), "{message:?}");

        let accepted = partition(client.produce("t", 0, batch_of(builder(), &[&good])));
        assert_eq!((accepted.error_code, accepted.base_offset), (0, offset), "{codec}");
    }
    assert_eq!(blamed(&produce(&mut client, "t", &["plain"; 5000])).len(), 100);
    let failures = format!("{}{{topic=\"t\"}}", host::metrics::list::PRODUCE_FAILURES.name);
    assert_eq!(broker.metric(&failures), 6.0);
}

#[test]
fn payloads_of_each_format_are_checked_to_the_end_of_a_long_batch() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let mut client = broker.client();
    let cases: [(&str, &str, &[u8], &[u8]); 3] = [
        ("AVRO", AVRO, b"\x04ab", b"\x04a"),
        ("PROTOBUF", PROTOBUF, b"\0\x0a\x02ab", b"\0\x0a\x02\xff\xff"),
        ("JSON", JSON, br#"{"item":"ab"}"#, br#"{"item":1}"#),
    ];
    for (format, schema, good, bad) in cases {
        client.create_topic_with(format, 1, &[PAYLOAD]);
        let id = broker.registry().register(&format!("{format}-value"), format, schema);
        let mut values = vec![framed(id, good); 20_000];
        assert_eq!(produce(&mut client, format, &values).error_code, 0, "{format}");
        values.push(framed(id, bad));
        let refused = produce(&mut client, format, &values);
        let [(20_000, reason)] = blamed(&refused)[..] else {
            panic!("{refused:?}");
        };
        assert!(reason.contains("does not fit schema") && reason.contains("item"), "{reason}");
    }
}

#[test]
fn keys_are_checked_from_the_moment_the_topic_is_altered() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let mut client = broker.client();
    client.create_topic("t", 1);
    let id = prefix(broker.registry().register("Order", "AVRO", AVRO), &[]);
    let produce = |header: &[u8]| {
        let mut builder = BatchBuilder::new();
        builder.push(NOW, Some(b"bare"), Some(b"plain"), &[(header, Some(&id))]);
        let batch = builder.build().expect("a batch").bytes().clone();
        partition(broker.client().produce("t", 0, batch)).error_code
    };
    assert_eq!(produce(b"other"), 0);

    let configs = [
        ("redpanda.key.schema.id.validation", "true"),
        ("redpanda.key.subject.name.strategy", "RecordNameStrategy"),
    ];
    assert_eq!(alter(&mut client, "t", &configs), 0);
    until("the key is checked", || produce(b"other") == INVALID_RECORD);
    assert_eq!(produce(b"__key_schema_id"), 0);
}

/// The requests take different paths: a new schema is parsed on a blocking thread, an unknown id waits for the registry, and a null
/// needs neither.
#[test]
fn pipelined_batches_of_an_idempotent_producer_keep_their_order() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[PAYLOAD]);
    let json = framed(broker.registry().register("t-value", "JSON", JSON), b"{}");
    let unknown = framed(99, b"{}");
    let cases = [
        (0, Some(&json[..]), (0, 0)),
        (1, None, (0, 1)),
        (2, Some(&unknown), (INVALID_RECORD, -1)),
        (2, None, (0, 2)),
        (0, Some(&json), (0, 0)),
        (3, Some(&json), (0, 3)),
    ];
    for (sequence, value, _) in cases {
        let mut builder = BatchBuilder::new().producer(7, 0, sequence);
        builder.push(NOW, None, value, &[]);
        let batch = builder.build().expect("a batch").bytes().clone();
        client.send(9, &produce_request("t", 0, batch));
    }
    for (_, _, expected) in cases {
        let response = partition(client.receive::<ProduceRequest>(9));
        assert_eq!((response.error_code, response.base_offset), expected);
    }
}

#[test]
fn the_records_of_a_transaction_are_checked_and_its_marker_is_not() {
    let broker = TestBroker::start_with(&[REGISTRY, ("transaction.state.log.num.partitions", "1")]);
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[PAYLOAD, ("confluent.key.schema.validation", "true")]);
    let id = broker.registry().register("t-value", "JSON", JSON);
    let bootstrap = Bootstrap::from([(1, broker.address)]);
    let mut coordinator = Link::new(&bootstrap, Wanted::Transactions("tx"));
    let name = TransactionalId("tx".into());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(name.clone()))
        .with_transaction_timeout_ms(60_000);
    let producer = coordinator.call(4, &init, |it| it.error_code);

    for (payload, code) in [("[]", INVALID_RECORD), ("{}", 0)] {
        let builder =
            BatchBuilder::new().producer(producer.producer_id.0, producer.producer_epoch, 0);
        let batch = batch_of(builder.transactional(), &[framed(id, payload.as_bytes())]);
        let request = produce_request("t", 0, batch).with_transactional_id(Some(name.clone()));
        assert_eq!(partition(client.call(12, &request)).error_code, code);
    }
    let commit = EndTxnRequest::default()
        .with_transactional_id(name)
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    coordinator.call(5, &commit, |it| it.error_code);
    // The fetch waits for the marker.
    let fetched = client.fetch("t", 0, 1);
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 2);
}

#[test]
fn a_schema_that_one_node_has_just_registered_is_accepted_by_the_others() {
    let first = TestBroker::start_with_controller(&[REGISTRY]);
    let second = first.join(&[REGISTRY]);
    let third = first.join(&[REGISTRY, ("node.id", "3")]);
    let mut leaders =
        [(&second, "t", [2, 3, 1]), (&third, "u", [3, 1, 2])].map(|(broker, topic, replicas)| {
            first.client().create_topic_replicated(topic, &replicas, &[PAYLOAD]);
            let mut client = broker.client();
            until_led(&mut client, topic);
            (topic, client)
        });
    for round in 0..5 {
        for (topic, client) in &mut leaders {
            let schema =
                format!(r#"{{"type":"record","name":"R","doc":"{topic}{round}","fields":[]}}"#);
            let id = first.registry().register(&format!("{topic}-value"), "AVRO", &schema);
            let response = produce(client, topic, &[framed(id, b"")]);
            assert_eq!(response.error_code, 0, "{response:?}");
            assert_eq!(blamed(&produce(client, topic, &[framed(id + 1, b"")])).len(), 1);
        }
    }
}

/// The registry is off here, as if another one wrote the topic.
#[test]
fn without_the_registrys_topic_known_ids_pass_and_the_producer_of_another_retries() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_replicated("t", &[1], &[ID]);
    until_led(&mut client, "t");
    let (known, unknown) = ([framed(1, b"")], [framed(2, b"")]);
    assert_eq!(produce(&mut client, "t", &known).error_code, INVALID_RECORD);

    client.create_topic_replicated("_schemas", &[2], &[("cleanup.policy", "compact")]);
    until_led(&mut second.client(), "_schemas");
    let key = br#"{"keytype":"SCHEMA","subject":"t-value","version":1,"magic":1}"#;
    let value = br#"{"subject":"t-value","version":1,"id":1,"schema":"\"int\""}"#;
    let mut builder = BatchBuilder::new();
    builder.push(NOW, Some(key), Some(value), &[]);
    let batch = builder.build().expect("a batch").bytes().clone();
    assert_eq!(partition(second.client().produce("_schemas", 0, batch)).error_code, 0);
    assert_eq!(produce(&mut client, "t", &known).error_code, 0);

    second.stop();
    client.send(9, &produce_request("t", 0, batch_of(BatchBuilder::new(), &unknown)));
    assert_eq!(produce(&mut first.client(), "t", &known).error_code, 0);
    let response = partition(client.receive::<ProduceRequest>(9));
    assert_eq!(response.error_code, NOT_ENOUGH_REPLICAS, "{response:?}");
    assert_eq!(response.record_errors, []);
}

#[test]
fn costly_records_of_one_topic_do_not_hold_up_another() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let (mut client, registry) = (broker.client(), broker.registry());
    for topic in ["costly", "cheap"] {
        client.create_topic_with(topic, 1, &[PAYLOAD]);
    }
    let id = registry.register("costly-value", "JSON", r#"{"pattern":"^((?=.*x)a)*x$"}"#);
    let value = framed(id, format!("\"{}x\"", "a".repeat(3000)).as_bytes());
    let request = produce_request("costly", 0, batch_of(BatchBuilder::new(), &vec![value; 100]));
    let cpus = thread::available_parallelism().expect("a count").get();
    let mut producers: Vec<_> = (0..cpus.div_ceil(2)).map(|_| broker.client()).collect();
    producers.iter_mut().for_each(|it| it.send(9, &request));

    // Each schema is new, so its first record needs a blocking thread too.
    for round in 0..3 {
        let schema = AVRO.replace("\"fields\"", &format!("\"doc\":\"{round}\",\"fields\""));
        let value = framed(registry.register("cheap-value", "AVRO", &schema), b"\0");
        assert_eq!(produce(&mut client, "cheap", &[value]).error_code, 0);
    }
    assert!(!producers.iter().any(Client::has_response));
    for mut producer in producers {
        let response = partition(producer.receive::<ProduceRequest>(9));
        assert!(blamed(&response)[0].1.contains("too many steps"));
    }
}

#[test]
fn a_schema_that_can_check_no_payload_never_meets_a_topic_that_checks_them() {
    const CYCLE: &str = r##"{"$ref":"#"}"##;
    const INVALID_CONFIG: i16 = 40;
    let first = TestBroker::start_with_controller(&[REGISTRY]);
    let second = first.join(&[REGISTRY]);
    // The second broker forwards these requests, and the first does not.
    for (broker, topic) in [(&first, "t"), (&second, "u")] {
        let (mut client, registry) = (broker.client(), broker.registry());
        let subject = format!("{topic}-value");
        registry.register(&subject, "JSON", CYCLE);
        let config = CreatableTopicConfig::default().with_name(PAYLOAD.0.into());
        let new = CreatableTopic::default()
            .with_name(topic_name(topic))
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![config.with_value(Some("true".into()))]);
        let create = CreateTopicsRequest::default().with_topics(vec![new]);
        let refused = client.call(7, &create).topics.remove(0);
        assert_eq!(refused.error_code, INVALID_CONFIG, "{refused:?}");
        let reason = format!("version 1 of the subject {subject} can check no payload: a cycle");
        assert!(refused.error_message.is_some_and(|it| it.contains(&reason)));

        client.create_topic_with(topic, 1, &[ID]);
        assert_eq!(alter(&mut client, topic, &[PAYLOAD]), INVALID_CONFIG);
        let deleted = registry.call("DELETE", &format!("/subjects/{subject}"), "");
        assert_eq!(deleted.status, 200);
        assert_eq!(alter(&mut client, topic, &[PAYLOAD]), 0);

        let body = json!({"schemaType": "JSON", "schema": CYCLE}).to_string();
        until("the broker has the config", || {
            let path = format!("/compatibility/subjects/{subject}/versions");
            registry.call("POST", &path, &body).status == 422
        });
        let refused = registry.call("POST", &format!("/subjects/{subject}/versions"), &body);
        assert!(refused.body.contains("can check none"), "{refused:?}");
    }
}

#[test]
fn under_a_contract_a_producer_adds_no_version_and_a_deleted_one_admits_nothing() {
    let own = [AUTHORIZER, ("super.users", "User:ANONYMOUS")];
    let broker = TestBroker::start_with(&[&SASL[..], &own].concat());
    let (mut client, alice) = (broker.client(), broker.registry().with_password("alice", "geheim"));
    client.create_topic_with("orders", 1, &[PAYLOAD]);
    let register = |schema: &str| {
        let body = json!({"schemaType": "JSON", "schema": schema}).to_string();
        alice.call("POST", "/subjects/orders-value/versions", &body)
    };
    allow(&mut client, "User:alice", Operation::WRITE);
    allow(&mut client, "User:alice", Operation::DELETE);
    until("the ACL holds", || register(JSON).status == 200);
    let (good, junk) = ([framed(1, b"{}")], [framed(register("{}").id(), b"1")]);
    until("the ACL holds", || {
        alice.call("DELETE", "/subjects/orders-value/versions/2", "").status == 200
    });
    assert_eq!(produce(&mut client, "orders", &junk).error_code, 0);

    let contract = ("sordini.value.schema.contract", "true");
    assert_eq!(alter(&mut client, "orders", &[contract]), 0);
    let refused = produce(&mut client, "orders", &junk);
    assert!(blamed(&refused)[0].1.contains("not a live version"));
    assert_eq!(register(JSON).id(), 1);
    assert_eq!(produce(&mut client, "orders", &good).error_code, 0);
    let denied = register("{}");
    assert!(denied.status == 403 && denied.body.contains("contract"), "{denied:?}");

    allow(&mut client, "User:alice", Operation::ALTER_CONFIGS);
    until("the ACL holds", || register("{}").status == 200);
    assert_eq!(produce(&mut client, "orders", &junk).error_code, 0);
}
