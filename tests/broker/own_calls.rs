//! sordini's own calls: their names, and the nodes and tools that do not know them.

use std::{
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use balancer::status::BalancerCall;
use client::{balancing::CallBalancer, mirrors::ListMirrors};
use kafka_protocol::messages::{ApiVersionsRequest, CreateTopicsRequest};
use protocol::{
    api::{ApiKey, OWN_CALLS},
    error::ErrorCode,
};
use serde_json::Value;

use crate::{
    common::{
        TestBroker,
        nodes::brokers,
        wait::{until, until_equal},
    },
    proxy::{self, has_key},
    tools::run,
    undelete::{delete, topics, undelete},
};

const KEPT: (&str, &str) = ("sordini.deleted.topic.retention.ms", "3600000");

#[test]
fn an_undelete_is_not_counted_as_the_creation_of_a_topic() {
    let broker = TestBroker::start_with(&[KEPT, ("sordini.metrics.listener", "127.0.0.1:0")]);
    let count = |request: &str| {
        let name =
            format!("kafka_network_requestmetrics_totaltimems_count{{request=\"{request}\"}} ");
        let metrics = broker.running.as_ref().expect("it runs").metrics();
        metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok())
    };
    broker.client().create_topic("t", 1);
    delete(broker.address, "t");
    undelete(broker.address, "t");
    // A request is counted after its response has been sent.
    until_equal(|| count("UndeleteTopic"), Some(1.0));
    assert_eq!(count("CreateTopics"), Some(1.0));
}

#[test]
fn only_sordini_is_told_of_the_keys() {
    let broker = TestBroker::start();
    let listed = |software: &'static str| {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(software.into())
            .with_client_software_version("1.0".into());
        let keys = broker.client().call(3, &request).api_keys;
        keys.iter().filter(|it| 1000 < it.api_key).count()
    };
    assert_eq!([listed("librdkafka"), listed("sordini")], [0, OWN_CALLS.len()]);
    let (shown, _, code) = run(&["api-versions", "-b", &broker.address.to_string()], "");
    assert!(code == 0 && !shown.contains("UndeleteTopic"), "{shown}");
}

#[test]
fn a_node_that_lacks_a_call_does_not_get_it_and_the_refusal_names_that_node() {
    let first = TestBroker::start_with_controller(&[KEPT]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let second = first.join(&[KEPT, ("advertised.listeners", &format!("PLAINTEXT://{address}"))]);
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&sent);
    proxy::start(listener, second.address, move |request| {
        counter.fetch_add(OWN_CALLS.iter().filter(|key| has_key(request, **key)).count(), Relaxed);
        // The broker responds to any other software as Apache Kafka does.
        if has_key(request, ApiKey::ApiVersions) {
            proxy::replace(request, b"sordini", b"another");
        }
    });
    until(|| brokers(&mut first.client()).len() == 2);
    first.client().create_topic_on("t", &[1]);
    delete(first.address, "t");

    for (server, why) in [
        (first.address, "Broker 2 does not serve ReportDeletedCopies: it is Apache Kafka."),
        (address, "The broker does not serve UndeleteTopic: it is Apache Kafka."),
    ] {
        let refusal = topics(server, "--undelete --topic t").unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
    assert_eq!(sent.load(Relaxed), 0);
}

#[test]
fn a_controller_serves_only_the_calls_that_are_routed_to_it() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    until(|| client.own_call(CallBalancer { call: BalancerCall::Describe }).is_ok());
    let refusal = client.own_call(ListMirrors {}).unwrap_err();
    assert_eq!(refusal.to_string(), "ListMirrors is served only on a listener of brokers.");
}

/// That tool takes UNSUPPORTED_VERSION, and a response without an outcome, for Apache Kafka's, which keeps no deleted topics.
#[test]
fn a_call_of_the_tool_of_0_5_0_is_refused_and_not_ignored() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    for tag in [20_102, 20_107] {
        let request =
            CreateTopicsRequest::default().with_unknown_tagged_field(tag, "\"list\"".into());
        let response = second.client().call(7, &request);
        let outcome: Result<Value, (i16, String)> =
            serde_json::from_slice(&response.unknown_tagged_fields[&tag]).expect("an outcome");
        let (code, why) = outcome.unwrap_err();
        assert_eq!(code, ErrorCode::InvalidRequest.code());
        assert!(why.contains("when all nodes are upgraded"), "{why}");
    }
}
