//! Why a client cannot write, and the pages of ACLs and quotas.

use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, EndTxnRequest, InitProducerIdRequest,
    MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, TransactionalId,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    create_acls_request::AclCreation,
    metadata_request::MetadataRequestTopic,
};
use protocol::error::ErrorCode;
use security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use super::{
    changes::{confirm, preview},
    until_shown,
};
use crate::{
    common::{
        Client, TestBroker, batch,
        http::{CONSOLE, Http, REGISTRY},
        produce_request,
        roaming::{Bootstrap, Link, Wanted},
        topic_name,
        wait::until_ok,
    },
    registry::{
        cluster::until,
        security::{SASL, set_password},
    },
    telemetry::{gauge, new_push},
};

pub(super) const ANONYMOUS: &str = "/client?id=test&principal=User:ANONYMOUS";
const ALICE: &str = "/client?id=test&principal=User:alice";

/// `broker.client()` and root are super users, and alice has no ACL.
pub(super) fn start_guarded() -> TestBroker {
    let own = [
        CONSOLE,
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:root"),
        (
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=geheim user_root=geheim;",
        ),
    ];
    TestBroker::start_with(&[&SASL[..], &own].concat())
}

pub(super) fn console_of(broker: &TestBroker, user: &str) -> Http {
    let form = format!("user={user}&password=geheim");
    let response = broker.console().call("POST", "/login", &form);
    let cookie = response.header("Set-Cookie").expect("a session");
    let (cookie, _) = cookie.split_once(';').expect("attributes");
    broker.console().with("Cookie", cookie)
}

fn connect_alice(broker: &TestBroker, password: &str) -> Client {
    let running = broker.running.as_ref().expect("it runs");
    let address = running.address("SASL_PLAINTEXT").expect("a listener");
    let mut client = Client::connect(address);
    let handshake = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
    client.call(1, &handshake);
    let message = format!("\0alice\0{password}").into();
    client.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(message));
    client
}

/// Adds an ACL for alice, on the cluster or on the topics that begin with `name`.
pub(super) fn add_acl(
    broker: &TestBroker,
    permission: Permission,
    operation: Operation,
    name: &'static str,
) {
    let (kind, pattern) = match name {
        CLUSTER_NAME => (ResourceType::CLUSTER, PatternType::LITERAL),
        _ => (ResourceType::TOPIC, PatternType::PREFIXED),
    };
    let acl = AclCreation::default()
        .with_resource_type(kind.0)
        .with_resource_name(name.into())
        .with_resource_pattern_type(pattern.0)
        .with_principal("User:alice".into())
        .with_host("*".into())
        .with_operation(operation.0)
        .with_permission_type(permission.0);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    assert_eq!(broker.client().call(3, &request).results[0].error_code, 0);
}

#[track_caller]
fn assert_links(console: &Http, target: &str, link: &str) {
    let body = console.get(target).body.replace("&amp;", "&");
    assert!(body.contains(link), "{target} lacks {link}: {body}");
}

#[test]
fn a_denied_producer_is_shown_with_the_acl_that_it_lacks_or_that_denies_it() {
    let broker = start_guarded();
    let root = console_of(&broker, "root");
    broker.client().create_topic("orders", 1);
    let mut alice = connect_alice(&broker, "geheim");
    let orders = MetadataRequestTopic::default().with_name(Some(topic_name("orders")));
    let metadata = MetadataRequest::default().with_topics(Some(vec![orders]));
    alice.call(9, &metadata);
    alice.call(9, &metadata);
    alice.call(4, &InitProducerIdRequest::default().with_transactional_id(None));

    let denied = "The client test (User:alice at 127.0.0.1) was denied DESCRIBE on the topic orders at Metadata: no ACL allows it.";
    let text = until_shown(&root, ALICE, denied);
    for part in ["2 times since", "or WRITE on any topic", "ClusterAuthorizationFailed"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let add = "/change/add-acl?principal=User%3Aalice&host=*&operation=WRITE&permission=ALLOW&resource_type=TOPIC&resource_name=orders&pattern=LITERAL";
    assert_links(&root, ALICE, add);
    let check =
        "/access/check?principal=alice&operation=WRITE&resource_type=TOPIC&resource_name=orders";
    until_shown(&root, check, "may not WRITE the topic orders: no ACL allows it.");

    add_acl(&broker, Permission::ALLOW, Operation::WRITE, "ord");
    let text = until_shown(&root, ALICE, &format!("{denied} The ACLs allow it now."));
    assert!(text.contains("on any topic. The ACLs allow it now."), "{text}");
    until_shown(&root, "/topic/acls?name=orders", "User:alice ALLOW WRITE Topic ord (prefix)");

    add_acl(&broker, Permission::DENY, Operation::WRITE, "o");
    let rule = "the ACL DENY User:alice WRITE on TOPIC with the prefix o denies it.";
    until_shown(&root, check, rule);
    alice.produce("orders", 0, batch(&["a"]));
    drop(alice);
    until_shown(&root, "/clients", &format!("WRITE on the topic orders at Produce: {rule}"));
    assert_links(&root, ALICE, "/change/remove-acl?principal=User%3Aalice");
}

#[test]
fn a_failed_authentication_is_shown_with_its_reason() {
    let broker = start_guarded();
    connect_alice(&broker, "wrong");
    broker.console().call("POST", "/login", "user=mallory&password=secret");
    let root = console_of(&broker, "root");
    let sasl = "at 127.0.0.1 failed to authenticate by PLAIN at the listener SASL_PLAINTEXT";
    let text = until_shown(&root, "/events", sasl);
    assert!(
        text.contains("by HTTP") && text.contains("mallory") && !text.contains("secret"),
        "{text}"
    );
    until_shown(&root, "/clients", "Not authenticated Authentication failed");
}

#[test]
fn a_mistyped_password_is_a_remark_and_only_an_application_that_keeps_failing_is_trouble() {
    let broker = start_guarded();
    let until_level = |mechanism: &str, level: &str| {
        until_ok(|| {
            let (_, report) = crate::health::health(broker.address, "");
            let mut findings = report["findings"].as_array().unwrap().iter();
            let found = findings.find(|it| it["message"].as_str().unwrap().contains(mechanism));
            found.is_some_and(|it| it["level"] == level).ok_or(format!("{mechanism}: {report}"))
        });
    };
    for _ in 0..3 {
        broker.console().call("POST", "/login", "user=root&password=mistyped");
    }
    until_level("by HTTP", "info");
    connect_alice(&broker, "wrong");
    until_level("by PLAIN", "info");
    connect_alice(&broker, "wrong");
    connect_alice(&broker, "wrong");
    until_level("by PLAIN", "critical");
}

#[test]
fn each_page_needs_its_permission() {
    let broker = start_guarded();
    let mut admin = broker.client();
    admin.create_topic_with("payroll", 1, &[("max.message.bytes", "100")]);
    admin.produce("payroll", 0, batch(&["a"]));
    admin.produce("payroll", 0, batch(&[&"x".repeat(200)]));
    set_password(&mut admin, "carol", "geheim");
    let (root, alice) = (console_of(&broker, "root"), console_of(&broker, "alice"));
    until_shown(&root, ANONYMOUS, "could not write to payroll-0");
    let users = until_shown(&root, "/access", "User:carol SCRAM-SHA-512");
    assert!(users.contains("User:root Super user"), "{users}");

    let pages = ["/clients", ANONYMOUS, "/events", "/access/acls", "/access/check"];
    for page in pages {
        assert_eq!(alice.get(page).status, 403, "{page}");
    }
    assert!(!alice.get("/access").body.contains("carol"));

    add_acl(&broker, Permission::ALLOW, Operation::DESCRIBE, CLUSTER_NAME);
    assert!(!until_shown(&alice, "/access", "User:carol").contains("User:root"));
    for page in pages {
        let response = alice.get(page);
        assert_eq!(response.status, 200, "{page}");
        assert!(!response.body.contains("payroll"), "{page}");
    }
    assert_eq!(alice.get("/access/quotas").status, 403);
}

#[test]
fn a_refused_batch_is_shown_with_its_reason_also_after_its_client_has_left() {
    let limit = ("socket.request.max.bytes", "5000");
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY, limit]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic_with("small", 1, &[("max.message.bytes", "100")]);
    client.create_topic_with("typed", 1, &[("confluent.value.schema.validation", "true")]);
    let large = batch(&[&"x".repeat(200)]);
    client.produce("small", 0, large.clone());
    client.produce("typed", 0, batch(&["no schema id"]));
    let oversized = produce_request("small", 0, batch(&[&"x".repeat(6000)]));
    assert!(client.try_call(9, &oversized).is_err());

    // The client's host, and no connection.
    until_shown(&console, "/clients", "127.0.0.1 0 0/s");
    let size = large.len();
    for sentence in [
        &format!(
            "small-0: its batch is too large. It has {size} bytes, and max.message.bytes is 100."
        ),
        "typed-0: its batch failed the schema validation at record 0: ",
        "and socket.request.max.bytes is 5,000.",
    ] {
        until_shown(&console, ANONYMOUS, sentence);
    }
    let raise = "/change/set-config?type=topics&name=small&key=max.message.bytes&value=512";
    assert_links(&console, ANONYMOUS, raise);
}

#[test]
fn a_throttled_producer_is_shown_with_its_quota_and_its_topic() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    let entity = EntityData::default().with_entity_type("client-id".into()).with_entity_name(None);
    let limit = OpData::default().with_key("producer_byte_rate".into()).with_value(100.0);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![limit]);
    client.call(1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    while client.produce("orders", 0, batch(&[&"x".repeat(10_000)])).throttle_time_ms == 0 {}

    let text =
        until_shown(&console, ANONYMOUS, "is throttled by a quota: producer_byte_rate is 100 B/s");
    assert!(text.contains("PLAINTEXT orders"), "{text}");
    assert_links(&console, ANONYMOUS, "/change/set-quota?user=&client=test&key=producer_byte_rate");
    until_shown(&console, "/access/quotas", "<default> producer_byte_rate 100 B/s");

    // A throttled producer times out, and closes its connection.
    drop(client);
    let text = until_ok(|| match console.get("/").text() {
        text if text.contains("One connection has waited") => Err(text),
        text => Ok(text),
    });
    assert!(text.contains("is throttled by a quota"), "{text}");
}

#[test]
fn a_stopped_broker_shows_as_events_and_as_the_reason_for_refused_batches() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[]);
    let (console, mut client) = (first.console(), first.client());
    client.create_topic_replicated("orders", &[2, 1], &[("min.insync.replicas", "2")]);
    second.stop();

    until_shown(&console, "/events", "Node 2 was fenced.");
    let text = until_shown(
        &console,
        "/events?topic=orders",
        "Node 1 became the leader of orders-0, after node 2.",
    );
    assert!(
        text.contains("The ISR of orders-0 lost node 2.") && !text.contains("Node 2 was"),
        "{text}"
    );
    until("the batch is refused", || {
        let response = client.produce("orders", 0, batch(&["a"]));
        response.responses[0].partition_responses[0].error_code
            == ErrorCode::NotEnoughReplicas.code()
    });
    let why = "1 replica was in sync, and min.insync.replicas requires 2 for acks=all. The ISR still lacks node 2.";
    until_shown(&console, ANONYMOUS, why);
}

#[test]
fn a_missing_topic_and_a_missing_leader_are_named_with_their_errors() {
    let first =
        TestBroker::start_with_controller(&[CONSOLE, ("auto.create.topics.enable", "false")]);
    let mut second = first.join(&[]);
    let (console, mut client) = (first.console(), first.client());
    client.create_topic_on("mail", &[1, 2]);
    let mut look_up = |name| {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        client.call(12, &MetadataRequest::default().with_topics(Some(vec![topic])));
    };
    let missing = "could not use the topic odrers: it did not exist (UnknownTopicOrPartition). There is still no such topic";
    look_up("odrers");
    until_shown(&console, ANONYMOUS, missing);
    // One request may be a tool's.
    assert!(!console.get("/").text().contains(missing));
    (0..2).for_each(|_| look_up("odrers"));
    until_shown(&console, "/", missing);

    second.stop();
    until_shown(&console, "/", "1 partition is offline");
    look_up("mail");
    let offline = "could not use mail-1: it had no leader (LeaderNotAvailable). The offline partitions have their replicas on node 2.";
    until_shown(&console, ANONYMOUS, offline);
    client.produce("mail", 7, batch(&["a"]));
    until_shown(
        &console,
        ANONYMOUS,
        "could not use mail-7: it did not exist (UnknownTopicOrPartition). The topic has 2 partitions.",
    );
    client.create_topic("odrers", 1);
    until_shown(&console, ANONYMOUS, "(UnknownTopicOrPartition). It exists now.");
}

#[test]
fn a_clients_page_subscribes_to_it_and_shows_its_view_beside_the_brokers() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    assert!(console.get(ANONYMOUS).body.contains("/change/subscribe?client=test"));
    let target = "subscribe?client=test";
    assert_eq!(confirm(&console, target, &preview(&console, target)).status, 200);
    until_shown(&console, ANONYMOUS, "No metrics have arrived yet.");

    let metrics = [
        gauge("producer.record.error.total", 17.0, &[]),
        gauge("producer.node.request.latency.avg", 600_000.0, &[("node_id", "node-1")]),
    ];
    let push = new_push(&mut client, metrics.concat());
    assert_eq!(client.call(0, &push).error_code, 0);
    let text = until_shown(&console, ANONYMOUS, "has failed 17 since its start");
    assert!(text.contains("waits 10 min for a response of node 1, which takes"), "{text}");
    assert!(!console.get(ALICE).text().contains("17 since"));

    for page in ["/", "/clients"] {
        let text = until_shown(&console, page, "test: The producer has given up records");
        assert!(text.contains("test: The time goes to the network"), "{text}");
        assert!(!text.contains("is healthy"), "{text}");
    }
    until_shown(&console, "/clients", "test User:ANONYMOUS Records given up Slow network");
}

#[test]
fn a_fenced_producer_is_named_after_it_has_gone() {
    let broker = TestBroker::start_with(&[CONSOLE, ("transaction.state.log.num.partitions", "1")]);
    let mut coordinator =
        Link::new(&Bootstrap::from([(1, broker.address)]), Wanted::Transactions("shop"));
    let id = TransactionalId("shop".into());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000);
    let [old, _] = [(); 2].map(|()| coordinator.call(4, &init, |it| it.error_code));
    let end = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(old.producer_id)
        .with_producer_epoch(old.producer_epoch);
    assert_eq!(broker.client().call(3, &end).error_code, ErrorCode::ProducerFenced.code());
    let fenced = "The client test (User:ANONYMOUS at 127.0.0.1) was refused at EndTxn for the transactional id shop: ProducerFenced. Another producer has the same transactional.id";
    until_shown(&broker.console(), "/", fenced);
}

#[test]
fn a_client_that_gets_no_further_than_metadata_is_told_from_one_that_writes() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (console, mut client) = (broker.console(), broker.client());
    // A response is counted after it is sent, and before the next.
    for _ in 0..2 {
        client.call(12, &MetadataRequest::default());
    }
    let unreachable =
        format!("cannot reach what the listener PLAINTEXT advertises: {}.", broker.address);
    until_shown(&console, ANONYMOUS, &unreachable);
    client.create_topic("orders", 1);
    until_shown(&console, ANONYMOUS, "and no quota throttles it");
}
