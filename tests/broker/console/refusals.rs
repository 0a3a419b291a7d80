//! Refused members, transactions and schemas: the console names the error and the setting, and is not green.

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, InitProducerIdRequest,
    JoinGroupRequest, JoinGroupResponse, TransactionalId,
    join_group_request::JoinGroupRequestProtocol,
};
use protocol::error::ErrorCode;
use security::acl::{CLUSTER_NAME, Operation, Permission};

use super::{
    clients::{ANONYMOUS, add_acl, console_of, start_guarded},
    until_shown,
};
use crate::common::{
    TestBroker, batch, fetch_request,
    http::{CONSOLE, Http, REGISTRY},
    roaming::{Bootstrap, Link, Wanted},
    topic_name,
};

const GREEN: &str = "No broker refuses this client";

fn start() -> TestBroker {
    TestBroker::start_with(&[
        CONSOLE,
        REGISTRY,
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
    ])
}

/// Repeats the request until the group has a coordinator.
fn send(broker: &TestBroker, request: &JoinGroupRequest) -> JoinGroupResponse {
    let mut link = Link::new(&Bootstrap::from([(1, broker.address)]), Wanted::Group("billing"));
    link.call(5, request, |response| {
        let error = ErrorCode::try_from_code(response.error_code);
        error.filter(ErrorCode::is_retriable).map_or(0, |it| it.code())
    })
}

fn join(assignor: &'static str) -> JoinGroupRequest {
    JoinGroupRequest::default()
        .with_group_id(GroupId("billing".into()))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(1000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(assignor.into())])
}

/// The sentence is on the client's page, in the list and on Overview, and none of them is green.
#[track_caller]
fn assert_named(console: &Http, sentence: &str) {
    for page in [ANONYMOUS, "/clients", "/"] {
        let text = until_shown(console, page, sentence);
        for green in [GREEN, "test User:ANONYMOUS Connected", "is healthy"] {
            assert!(!text.contains(green), "{page}: {text}");
        }
    }
}

#[test]
fn a_refused_join_is_named_with_its_error_and_its_setting() {
    let broker = start();
    // The client stays connected.
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    let call = |request: &JoinGroupRequest| send(&broker, request);

    // The steps of a join are errors too, and no trouble.
    assert_eq!(call(&join("range")).error_code, ErrorCode::MemberIdRequired.code());
    let text = until_shown(&console, ANONYMOUS, GREEN);
    assert!(text.contains("JoinGroup MemberIdRequired the group billing"), "{text}");

    call(&join("range").with_session_timeout_ms(1000));
    assert_named(
        &console,
        "was refused at JoinGroup for the group billing: InvalidSessionTimeout. The broker does not allow this timeout. \
         session.timeout.ms is 1000, and group.min.session.timeout.ms is 6000.",
    );

    let member = join("range").with_group_instance_id(Some("pod-0".into()));
    let [first, _] = [(); 2].map(|()| call(&member));
    call(&join("roundrobin"));
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(member.group_id)
        .with_group_instance_id(member.group_instance_id)
        .with_member_id(first.member_id)
        .with_generation_id(first.generation_id);
    client.call(4, &heartbeat);
    let modern = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(heartbeat.group_id)
        .with_member_id("m".into())
        .with_rebalance_timeout_ms(1000)
        .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
        .with_topic_partitions(Some(Vec::new()))
        .with_server_assignor(Some("sticky".into()));
    client.call(1, &modern);
    for sentence in [
        "InconsistentGroupProtocol. The client has no assignor in common with the group's members, or the group is of another type. \
         partition.assignment.strategy is roundrobin.",
        "FencedInstanceId. Another member has the same instance id. group.instance.id is pod-0.",
        "group.remote.assignor is sticky, and group.consumer.assignors is uniform,range.",
    ] {
        assert_named(&console, sentence);
        until_shown(&console, "/group?id=billing", sentence);
    }
    assert!(!console.get("/group?id=billing").body.contains("finding good"));
}

#[test]
fn too_long_a_transaction_is_named_with_both_settings() {
    let broker = start();
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId("shop".into())))
        .with_transaction_timeout_ms(3_600_000);
    broker.client().call(4, &init);
    assert_named(
        &broker.console(),
        "for the transactional id shop: InvalidTransactionTimeout. The broker does not allow this timeout. \
         transaction.timeout.ms is 3600000, and transaction.max.timeout.ms is 900000.",
    );
}

#[test]
fn a_refused_fetch_is_named() {
    let broker = start();
    let mut client = broker.client();
    client.create_topic("orders", 1);
    client.call(12, &fetch_request("orders", 0, 7));
    assert_named(&broker.console(), "was refused at Fetch for the topic orders: OffsetOutOfRange.");
}

#[test]
fn a_refused_schema_is_named_and_its_producer_is_not_green() {
    let broker = start();
    let (console, registry, mut producer) = (broker.console(), broker.registry(), broker.client());
    producer.create_topic("orders", 1);
    producer.produce("orders", 0, batch(&["a"]));
    registry.register("orders-value", "AVRO", r#""string""#);
    assert_eq!(registry.get("/config/orders-value").status, 404);
    until_shown(&console, ANONYMOUS, GREEN);

    let response =
        registry.call("POST", "/subjects/orders-value/versions", r#"{"schema":"\"int\""}"#);
    assert_eq!(response.status, 409);
    let refused = "A client (User:ANONYMOUS at 127.0.0.1) was refused by the schema registry for the subject orders-value: error 409";
    assert_named(&console, refused);
    until_shown(&console, "/", "incompatible");
    until_shown(&console, ANONYMOUS, "That may be this client.");
}

#[test]
fn a_user_who_may_not_see_the_group_sees_only_the_error() {
    let broker = start_guarded();
    let request = join("range").with_session_timeout_ms(1000);
    send(&broker, &request);
    add_acl(&broker, Permission::ALLOW, Operation::DESCRIBE, CLUSTER_NAME);
    let alice = console_of(&broker, "alice");
    let text = until_shown(&alice, ANONYMOUS, "was refused at JoinGroup: InvalidSessionTimeout.");
    assert!(!text.contains("billing") && !text.contains("is 1000"), "{text}");
}

#[test]
fn no_client_is_green_while_a_broker_does_not_report() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[]);
    let (console, mut client) = (first.console(), first.client());
    client.create_topic_on("orders", &[1]);
    client.produce("orders", 0, batch(&["a"]));
    until_shown(&console, "/clients", "test User:ANONYMOUS Connected");

    second.stop();
    let text = until_shown(&console, ANONYMOUS, "What this client meets at node 2 is not known");
    assert!(!text.contains(GREEN), "{text}");
    until_shown(&console, "/clients", "test User:ANONYMOUS Not known");
}
