//! A cluster in which a broker runs Apache Kafka. Broker 2 plays that part: behind a proxy, it does not tell that it is sordini.

use std::{
    net::{SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use protocol::api::ApiKey;

use super::{
    changes::{confirm, preview},
    groups::consume_to,
    login::log_in,
    until_shown,
};
use crate::{
    common::{
        TestBroker, batch,
        http::CONSOLE,
        roaming::{Bootstrap, Transactions},
    },
    proxy::{self, has_key},
    registry::security::{AUTHORIZER, SASL},
};

const SETTINGS: [(&str, &str); 5] = [
    AUTHORIZER,
    ("super.users", "User:ANONYMOUS;User:root"),
    ("transaction.state.log.num.partitions", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("group.consumer.session.timeout.ms", "60000"),
];

/// Counts the requests that Apache Kafka would not know.
fn disguise(listener: TcpListener, broker: SocketAddr, unknown: Arc<AtomicUsize>) {
    proxy::start(listener, broker, move |request| {
        unknown.fetch_add(has_key(request, ApiKey::Console).into(), Relaxed);
        // The name of the client's software comes after its client id.
        if has_key(request, ApiKey::ApiVersions) {
            proxy::replace(request, b"sordini", b"another");
        }
    });
}

#[test]
fn a_broker_of_apache_kafka_is_named_and_asked_by_kafkas_requests() {
    let listeners = "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";
    let protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let protocols = ("listener.security.protocol.map", protocols);
    let own = [CONSOLE, ("listeners", listeners), protocols];
    let first = TestBroker::start_with_controller(&[&SASL[..], &SETTINGS, &own].concat());
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let advertised = format!("PLAINTEXT://{address},SASL_PLAINTEXT://127.0.0.1:0");
    let own = [("advertised.listeners", &*advertised), protocols];
    let second = first.join(&[&SASL[..], &SETTINGS, &own].concat());
    let unknown = Arc::default();
    disguise(listener, second.address, Arc::clone(&unknown));
    for topic in ["orders", "payments", "__consumer_offsets"] {
        first.client().create_topic_on(topic, &[2]);
    }
    let root = log_in(&first, &format!("token={}", token("root"))).expect("it is right");
    until_shown(&root, "/topic/partitions?name=__consumer_offsets", "0 in sync 2 2 0 0");
    second.client().produce("orders", 0, batch(&["4710", "4711", "4712"]));
    consume_to(&mut second.client(), "billing", 2);
    let mut producer = Transactions::begin(
        &Bootstrap::from([(1, first.address), (2, second.address)]),
        "shop",
        "payments",
    );
    producer.write();
    until_shown(&root, "/record?topic=payments&partition=0&offset=0", "is still open");
    producer.end();
    producer.run_one();

    for (target, expected) in [
        ("/", "Brokers 2 of 2"),
        ("/", "Apache Kafka runs on node 2."),
        ("/nodes", "Apache Kafka"),
        ("/node?id=2", "orders 94 B"),
        ("/topic?name=orders", "Offsets retained 3"),
        ("/topic/records?name=orders&filter=4711", "One record matches 4711: offset 1 of orders-0"),
        (
            "/topic/records?name=orders&filter=4711&from=oldest",
            "The group billing has passed this record.",
        ),
        ("/record?topic=payments&partition=0&offset=0", "was aborted"),
        ("/record?topic=payments&partition=0&offset=2", ", committed"),
        ("/groups", "billing not known consumer Stable orders 1 – 1"),
        ("/group?id=billing", "test at 127.0.0.1"),
        ("/clients", "Node 2 runs Apache Kafka, which does not report"),
    ] {
        let text = until_shown(&root, target, expected);
        assert!(!text.contains("does not respond"), "{target}: {text}");
    }
    let text = until_shown(&root, "/", "or transactions on node 2 is not known");
    assert!(!text.contains("healthy"), "{text}");
    assert_eq!(unknown.load(Relaxed), 0);

    // The requests have the broker's principal, which is a super user.
    let bob = log_in(&first, &format!("token={}", token("bob"))).expect("it is right");
    for target in ["/topic/records?name=orders", "/group?id=billing", "/node?id=2"] {
        assert_eq!(bob.get(target).status, 403, "{target}");
    }
    assert!(
        !bob.get("/groups").body.contains("billing") && !bob.get("/topics").body.contains("orders")
    );
    let target = "write-record?topic=orders&value=x";
    let result = confirm(&root, target, &preview(&root, target));
    assert!(result.text().contains("Wrote the record at offset 3"), "{}", result.text());
}

fn token(user: &str) -> String {
    security::sasl::oauthbearer::unsecured_token(user, network::clock::now(), 600_000)
}
