//! The schema registry of one node: its listener and its topic. The crate `registry` tests the routes.

pub(crate) mod cluster;
pub(crate) mod security;

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use kafka_protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
    create_partitions_request::CreatePartitionsTopic,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use protocol::{batch::BatchBuilder, error::ErrorCode};
use serde_json::json;

use crate::common::{
    NOW, TestBroker,
    http::{Http, REGISTRY, Response},
    topic_name,
};

const TOPIC: &str = "_schemas";

/// An Avro schema that differs from that of every other `name`.
fn record(name: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#)
}

fn post(client: &Http, subject: &str, name: &str) -> Response {
    let body = json!({"schema": record(name)}).to_string();
    client.call("POST", &format!("/subjects/{subject}/versions"), &body)
}

/// Confluent's code in an error, which has exactly two fields.
#[track_caller]
fn error_code(response: &Response) -> i64 {
    let body = response.json();
    assert_eq!(body.as_object().map(|it| it.len()), Some(2), "{body}");
    assert!(body["message"].is_string(), "{body}");
    body["error_code"].as_i64().expect("a code")
}

/// Produces one record to the registry's topic, and returns the error code.
fn produce(broker: &TestBroker, key: &str, value: &str) -> i16 {
    let mut batch = BatchBuilder::new();
    batch.push(NOW, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    let batch = batch.build().expect("a record").bytes().clone();
    let response = broker.client().produce(TOPIC, 0, batch);
    response.responses[0].partition_responses[0].error_code
}

#[test]
fn ids_outlast_a_restart_also_the_highest_one_after_its_hard_delete() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let registry = broker.registry();
    assert_eq!(registry.get("/subjects").body, "[]");
    assert_eq!(registry.register("a-value", "AVRO", &record("A")), 1);
    assert_eq!(registry.register("b-value", "AVRO", &record("B")), 2);
    for target in ["/subjects/b-value", "/subjects/b-value?permanent=true"] {
        assert_eq!(registry.call("DELETE", target, "").body, "[1]");
    }

    let broker = broker.restart(&[REGISTRY]);
    let registry = broker.registry();
    assert_eq!(registry.get("/schemas/ids/1/schema").body, record("A"));
    assert_eq!(error_code(&registry.get("/schemas/ids/2")), 40403);
    assert_eq!(registry.register("c-value", "AVRO", &record("C")), 3);
    assert_eq!(broker.metric("sordini_registry_subjects"), 2.0);
    let refused = "sordini_registry_responses_total{status=\"4xx\"}";
    assert_eq!(broker.metric(refused), 1.0);
}

#[test]
fn the_registry_opens_the_topic_of_another_one_and_skips_what_it_cannot_read() {
    let broker = TestBroker::start();
    let compact = [("cleanup.policy", "compact")];
    broker.client().create_topic_with(TOPIC, 1, &compact);
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let value = r#"{"subject":"s","version":1,"id":41,"schema":"\"int\"","deleted":false}"#;
    assert_eq!(produce(&broker, "no JSON", value), 0);
    assert_eq!(produce(&broker, key, value), 0);

    let broker = broker.restart(&[REGISTRY]);
    let registry = broker.registry();
    assert_eq!(registry.get("/schemas/ids/41/schema").body, "\"int\"");
    assert_eq!(registry.register("t", "AVRO", "\"long\""), 42);
    assert_eq!(broker.metric("sordini_registry_skipped_records_total"), 1.0);
}

#[test]
fn nothing_is_registered_in_a_topic_that_could_lose_schemas() {
    for (partition_count, policy, remedy) in [
        (1, "delete", "cleanup.policy=compact"),
        (1, "compact,delete", "cleanup.policy=compact"),
        (2, "compact", "one partition"),
    ] {
        let broker = TestBroker::start();
        let configs = [("cleanup.policy", policy)];
        (broker.client()).create_topic_with(TOPIC, partition_count, &configs);
        let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
        let value = json!({"id": 41, "schema": record("A")}).to_string();
        assert_eq!(produce(&broker, key, &value), 0);

        let broker = broker.restart(&[REGISTRY]);
        let registry = broker.registry();
        assert_eq!(registry.register("s", "AVRO", &record("A")), 41);
        let refusal = post(&registry, "t", "B");
        assert_eq!(refusal.status, 422, "{policy}");
        assert!(refusal.body.contains(remedy), "{}", refusal.body);
    }
}

#[test]
fn no_client_can_change_the_topic_while_the_registry_is_on() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    broker.registry().register("s", "AVRO", &record("A"));
    let invalid_topic = ErrorCode::InvalidTopicException.code();
    assert_eq!(produce(&broker, "k", "v"), invalid_topic);

    let mut client = broker.client();
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_assignments(None)
        .with_count(2);
    let more = CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(10_000);
    let invalid_request = ErrorCode::InvalidRequest.code();
    assert_eq!(client.call(3, &more).results[0].error_code, invalid_request);
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(TOPIC)])
        .with_timeout_ms(10_000);
    let deleted = client.call(5, &delete);
    assert_eq!(deleted.responses[0].error_code, invalid_request);

    let invalid_config = ErrorCode::InvalidConfig.code();
    for (key, value, code) in [
        ("cleanup.policy", "compact,delete", invalid_config),
        ("unclean.leader.election.enable", "true", invalid_config),
        ("max.message.bytes", "2000", 0),
    ] {
        let config =
            AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(TOPIC.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let altered = client.call(1, &request);
        assert_eq!(altered.responses[0].error_code, code, "{key}");
    }

    let broker = broker.restart(&[REGISTRY]);
    let too_large = post(&broker.registry(), "t", &"A".repeat(2000));
    assert_eq!(error_code(&too_large), 42209);

    let broker = broker.restart(&[]);
    assert_eq!(produce(&broker, "k", "v"), 0);
    assert_eq!(broker.client().call(5, &delete).responses[0].error_code, 0);
}

#[test]
fn a_web_page_of_another_site_registers_nothing() {
    let hosts = ("sordini.registry.hosts", "schemas.example.com");
    let broker = TestBroker::start_with(&[REGISTRY, hosts]);
    let registry = broker.registry();
    let foreign = registry.with("Origin", "https://example.com");
    assert_eq!(error_code(&post(&foreign, "s", "A")), 403);
    let rebound = foreign.with("Host", "example.com");
    assert_eq!(error_code(&post(&rebound, "s", "A")), 421);
    assert_eq!(error_code(&rebound.get("/subjects")), 421);
    let known = registry.with("Host", "schemas.example.com:8081");
    assert_eq!(known.get("/subjects").body, "[]");
}

/// The client writes all of its body before it reads, as most do.
#[test]
fn a_body_beyond_the_limit_is_refused_with_an_error_that_the_client_gets() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let response = post(&broker.registry(), "s", &"A".repeat(12 << 20));
    assert_eq!(error_code(&response), 413);
}

#[test]
fn a_connection_carries_several_requests() {
    let broker = TestBroker::start_with(&[REGISTRY]);
    let registry = broker.registry();
    let mut socket = TcpStream::connect(registry.address).expect("it listens");
    let last = registry.request("GET", "/subjects", "");
    let both = last.replace("Connection: close\r\n", "") + &last;
    socket.write_all(both.as_bytes()).expect("it reads");
    let mut responses = String::new();
    socket.read_to_string(&mut responses).expect("text");
    assert_eq!(responses.matches("HTTP/1.1 200 OK").count(), 2);
}

#[test]
fn a_taken_port_prevents_the_start() {
    let first = TestBroker::start_with(&[REGISTRY]);
    let address = first.registry().address.to_string();
    let second = TestBroker::try_start(&[(REGISTRY.0, &address)]);
    let why = second.err().expect("it does not start").to_string();
    assert!(why.contains(&format!("{address} ({})", REGISTRY.0)), "{why}");
}
