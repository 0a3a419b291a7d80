//! Groups, queues and transactions: real trouble gives the right sentence, and only to a user who may know it.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest,
    CreatePartitionsRequest, EndTxnRequest, FindCoordinatorRequest, GroupId, InitProducerIdRequest,
    InitProducerIdResponse, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest, TransactionalId,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    create_acls_request::AclCreation,
    create_partitions_request::CreatePartitionsTopic,
    join_group_request::JoinGroupRequestProtocol,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
    sync_group_request::SyncGroupRequestAssignment,
};
use network::clock;
use protocol::batch::BatchBuilder;
use security::{
    acl::{Operation, PatternType, Permission, ResourceType},
    sasl::oauthbearer::unsecured_token,
};

use super::{
    changes::{confirm, preview},
    until_shown,
};
use crate::{
    common::{
        Client, TestBroker, batch,
        http::{CONSOLE, Http},
        produce_request, topic_name,
        wait::until_ok,
    },
    health::health,
    registry::{cluster::until, security::SASL},
};

/// No session and no transaction times out during a test.
const LONG_MS: i32 = 600_000;

const SETTINGS: [(&str, &str); 9] = [
    CONSOLE,
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:root"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.session.timeout.ms", "600000"),
    ("group.consumer.max.session.timeout.ms", "600000"),
];

/// A broker whose topic `orders` has three records.
fn start() -> (TestBroker, Client) {
    let broker = TestBroker::start_with(&[&SASL[..], &SETTINGS].concat());
    let mut client = broker.client();
    client.create_topic("orders", 1);
    client.produce("orders", 0, batch(&["a", "b", "c"]));
    for key_type in [0, 1] {
        let find = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec!["k".into()]);
        until("there is a coordinator", || client.call(4, &find).coordinators[0].error_code == 0);
    }
    (broker, client)
}

fn console_of(broker: &TestBroker, user: &str) -> Http {
    let form = format!("token={}", unsecured_token(user, clock::now(), LONG_MS.into()));
    let response = broker.console().call("POST", "/login", &form);
    let cookie = response.header("Set-Cookie").expect("a cookie");
    broker.console().with("Cookie", cookie.split(';').next().expect("a value"))
}

fn let_bob_describe(client: &mut Client, kind: ResourceType, name: &'static str) {
    let acl = AclCreation::default()
        .with_resource_type(kind.0)
        .with_resource_name(name.into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal("User:bob".into())
        .with_host("*".into())
        .with_operation(Operation::DESCRIBE.0)
        .with_permission_type(Permission::ALLOW.0);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
}

/// Returns the member's epoch. The epoch 0 joins, and -1 leaves.
fn heartbeat(client: &mut Client, group: &'static str, epoch: i32) -> i32 {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_member_id("m".into())
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(LONG_MS)
        .with_subscribed_topic_names(Some(vec![topic_name("orders")]))
        .with_topic_partitions(Some(Vec::new()));
    let mut epoch = 0;
    until("the coordinator is loaded", || {
        let response = client.call(1, &request);
        epoch = response.member_epoch;
        response.error_code == 0
    });
    epoch
}

/// A member joins, and commits this offset.
pub(super) fn consume_to(client: &mut Client, group: &'static str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_member_id("m".into())
        .with_generation_id_or_member_epoch(heartbeat(client, group, 0))
        .with_topics(vec![topic]);
    assert_eq!(client.call(9, &request).topics[0].partitions[0].error_code, 0);
}

/// Writes one record in a transaction that stays open.
fn begin_transaction(
    client: &mut Client,
    id: &'static str,
    timeout_ms: i32,
) -> InitProducerIdResponse {
    let id = Some(TransactionalId(id.into()));
    let init = InitProducerIdRequest::default()
        .with_transactional_id(id.clone())
        .with_transaction_timeout_ms(timeout_ms);
    let mut producer = client.call(4, &init);
    until("the coordinator is loaded", || {
        producer = client.call(4, &init);
        producer.error_code == 0
    });
    let mut batch = BatchBuilder::new()
        .producer(producer.producer_id.0, producer.producer_epoch, 0)
        .transactional();
    batch.push(clock::now(), None, Some(b"d"), &[]);
    let records = batch.build().expect("a batch").bytes().clone();
    let request = produce_request("orders", 0, records).with_transactional_id(id);
    assert_eq!(client.call(12, &request).responses[0].partition_responses[0].error_code, 0);
    producer
}

/// The group's page, its list and the overview have the sentence, the list has the label, and nothing is green.
#[track_caller]
fn check_everywhere(console: &Http, group: &str, label: &str, sentence: &str) {
    for target in [&format!("/group?id={group}"), "/groups", "/"] {
        until_shown(console, target, sentence);
        let body = console.get(target).body;
        assert!(!body.contains("finding good"), "{target}: {body}");
    }
    until_shown(console, "/groups", &format!("{group} {label}"));
}

fn grow_orders(client: &mut Client, count: i32) {
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("orders"))
        .with_count(count)
        .with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(LONG_MS);
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
}

/// Commits offset 0 of the first partitions of `orders`, without a member.
fn commit_first(client: &mut Client, group: &str, count: i32) {
    let partitions =
        (0..count).map(|index| OffsetCommitRequestPartition::default().with_partition_index(index));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_topics(vec![topic]);
    until("the coordinator is loaded", || {
        client.call(8, &request).topics[0].partitions[0].error_code == 0
    });
}

/// A new consumer joins, fetches the offsets of these partitions of `orders`, and leaves.
fn start_and_crash(broker: &TestBroker, group: &'static str, indexes: &[i32]) {
    let mut consumer = broker.client();
    heartbeat(&mut consumer, group, 0);
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partition_indexes(indexes.to_vec());
    let request = OffsetFetchRequest::default().with_group_id(GroupId(group.into()));
    consumer.call(7, &request.with_topics(Some(vec![topic])));
    heartbeat(&mut consumer, group, -1);
}

#[test]
fn no_record_is_blamed_for_a_crash_loop_while_several_may_be_the_cause() {
    let (broker, mut client) = start();
    grow_orders(&mut client, 2);
    client.produce("orders", 0, batch(&["x"; 300]));
    client.produce("orders", 1, batch(&["y"; 500]));
    start_and_crash(&broker, "billing", &[0, 1]);
    consume_to(&mut client, "billing", 215);
    heartbeat(&mut client, "billing", -1);
    (0..3).for_each(|_| start_and_crash(&broker, "billing", &[0, 1]));
    let root = console_of(&broker, "root");
    let text = until_shown(&root, "/group?id=billing", "Consumers have started");
    assert!(text.contains("record 215 of orders-0, record 0 of orders-1"), "{text}");
    assert!(!text.contains("Skip this record"), "{text}");
}

#[test]
fn the_lag_of_a_group_includes_the_partitions_that_it_has_never_committed_in() {
    let (broker, mut client) = start();
    grow_orders(&mut client, 2);
    client.produce("orders", 1, batch(&["x"; 5000]));
    // The records are old, and a warning of retention would be a second finding.
    client.configure(2, "orders", &[("retention.ms", "-1")]);
    commit_first(&mut client, "billing", 1);
    let sentence = "is 5,003 records behind, 5,000 of them in partitions without a commit";
    check_everywhere(&console_of(&broker, "root"), "billing", "no members", sentence);
    let (_, report) = health(broker.address, "");
    assert!(report.to_string().contains(sentence), "{report}");
}

#[test]
fn the_json_of_the_health_check_has_all_findings_and_the_overview_the_first() {
    let (broker, mut client) = start();
    // The records are old, and a warning of retention would be a second finding.
    client.configure(2, "orders", &[("retention.ms", "-1")]);
    (0..25).for_each(|number| commit_first(&mut client, &format!("stopped-{number}"), 1));
    until_ok(|| {
        let report = health(broker.address, "").1.to_string();
        (report.matches("The group has no members").count() == 25).ok_or(report)
    });
    until_shown(&console_of(&broker, "root"), "/", "The list has 17 more findings.");
}

#[test]
fn a_group_that_subscribes_to_a_misspelt_topic_is_not_green() {
    let (broker, mut client) = start();
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId("billing".into()))
        .with_member_id("member".into())
        .with_rebalance_timeout_ms(LONG_MS)
        .with_subscribed_topic_names(Some(vec![topic_name("ordres")]))
        .with_topic_partitions(Some(Vec::new()));
    until("the member has joined", || client.call(1, &join).error_code == 0);
    let root = console_of(&broker, "root");
    check_everywhere(&root, "billing", "no partitions", "Compare the names and patterns");
}

#[test]
fn transactions_that_time_out_or_keep_aborting_are_named_until_one_commits() {
    let (broker, mut client) = start();
    let root = console_of(&broker, "root");
    let mut run = |committed| {
        let producer = begin_transaction(&mut client, "payer", LONG_MS);
        let end = EndTxnRequest::default()
            .with_transactional_id(TransactionalId("payer".into()))
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch)
            .with_committed(committed);
        assert_eq!(client.call(5, &end).error_code, 0);
    };
    let is_named = || root.get("/").text().contains("aborted transaction");
    run(false);
    run(false);
    assert!(!is_named());
    run(false);
    for target in ["/transaction?id=payer", "/transactions", "/"] {
        until_shown(&root, target, "payer has 3 aborted transactions and no commit since");
    }
    let to_bob = console_of(&broker, "bob").get("/transactions").text();
    assert!(!to_bob.contains("payer"), "{to_bob}");
    run(true);
    assert!(!is_named());

    begin_transaction(&mut client, "sleeper", 2000);
    until_shown(&root, "/", "longer than its transaction.timeout.ms of 2");
}

#[test]
fn one_group_is_stuck_on_a_record_and_another_waits_for_a_transaction() {
    let (broker, mut client) = start();
    begin_transaction(&mut client, "payer", LONG_MS);
    consume_to(&mut client, "billing", 1);
    consume_to(&mut client, "ledger", 3);

    let root = console_of(&broker, "root");
    until_shown(&root, "/group?id=billing", "The group is stuck on record 1 of orders-0");
    let page = root.get("/group?id=billing").body;
    assert!(page.contains("partition=0&amp;to=offset&amp;value=2\">Skip this record"), "{page}");
    let waits = "The group waits for the open transaction payer";
    assert!(!until_shown(&root, "/group?id=ledger", waits).contains("stuck"));
    for target in ["/transactions", "/transaction?id=payer"] {
        until_shown(&root, target, "holds back 1 record from ledger.");
    }
    until_shown(&root, "/topic/groups?name=orders", "consumer Stable orders 1 0/s 3");
    check_everywhere(&root, "billing", "stuck", "The group is stuck on record 1");
    until_shown(&root, "/", "holds back 1 record from ledger.");

    let bob = console_of(&broker, "bob");
    assert_eq!(bob.get("/group?id=ledger").status, 403);
    assert_eq!(bob.get("/transaction?id=payer").status, 403);
    let_bob_describe(&mut client, ResourceType::GROUP, "ledger");
    for target in ["/groups", "/group?id=ledger"] {
        let text = until_shown(&bob, target, "Stable");
        assert!(!text.contains("orders") && !text.contains("billing"), "{text}");
    }
    let_bob_describe(&mut client, ResourceType::TOPIC, "orders");
    until_shown(&bob, "/group?id=ledger", "The group waits for an open transaction");
    until_shown(&bob, "/transactions", "No transaction that you may see is open.");

    heartbeat(&mut client, "billing", -1);
    let text = until_shown(
        &root,
        "/group?id=billing",
        "The group has no members, and is 3 records behind",
    );
    assert!(text.contains("a member leaves") && text.contains("a member joins"), "{text}");
}

#[test]
fn a_rebalance_names_the_member_that_caused_it_and_its_reason() {
    let (broker, mut first) = start();
    let join = |instance: &'static str| {
        JoinGroupRequest::default()
            .with_group_id(GroupId("billing".into()))
            .with_group_instance_id(Some(instance.into()))
            .with_session_timeout_ms(LONG_MS)
            .with_rebalance_timeout_ms(LONG_MS)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("range".into())])
            .with_reason(Some(format!("{instance} has started").into()))
    };
    until("the first has joined", || first.call(9, &join("a")).error_code == 0);
    let mut second = broker.client();
    second.send(9, &join("b"));
    let root = console_of(&broker, "root");
    let text =
        until_shown(&root, "/group?id=billing", "at 127.0.0.1 (a member joins: b has started).");
    assert!(text.contains("The group is rebalancing, and waits for"), "{text}");
}

#[test]
fn a_queue_has_a_length_without_members() {
    let (broker, mut client) = start();
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(1);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("orders"))
        .with_partitions(vec![partition]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId("jobs".into()))
        .with_topics(vec![topic]);
    until("the queue has a start offset", || {
        let response = client.call(0, &request);
        response.error_code == 0 && response.responses[0].partitions[0].error_code == 0
    });
    let root = console_of(&broker, "root");
    until_shown(&root, "/queue?id=jobs", "The queue has no members, and a length of 2 records.");
    until_shown(&root, "/queues", "jobs no members orders 0 2");
    until_shown(&root, "/groups", "jobs no members share Empty orders 0 – 2");
    until_shown(&root, "/", "The queue has no members");

    let bob = console_of(&broker, "bob");
    assert_eq!(bob.get("/queue?id=jobs").status, 403);
    until_shown(&bob, "/queues", "There are no queues that you may see.");
}

#[test]
fn a_member_that_has_never_committed_in_a_partition_is_named_with_its_first_record() {
    let (broker, mut client) = start();
    grow_orders(&mut client, 2);
    client.produce("orders", 1, batch(&["d"]));
    consume_to(&mut client, "billing", 3);
    let root = console_of(&broker, "root");
    let quiet = until_shown(&root, "/group?id=billing", "never committed in orders-1");
    assert!(!quiet.contains("may be stuck"), "{quiet}");

    let mut fresh = BatchBuilder::new();
    fresh.push(clock::now(), None, Some(b"e"), &[]);
    client.produce("orders", 1, fresh.build().expect("a batch").bytes().clone());
    let expected = "never committed in orders-1, which has 2 records. test at 127.0.0.1 may be stuck on record 0 of orders-1.";
    assert!(!until_shown(&root, "/group?id=billing", expected).contains("not behind"));
    for target in ["/", "/groups"] {
        assert!(
            until_shown(&root, target, "billing not committed")
                .contains("0 and 2 without a commit")
        );
    }
}

#[test]
fn the_record_of_a_crash_loop_is_named_and_can_be_skipped() {
    let (broker, mut client) = start();
    consume_to(&mut client, "billing", 1);
    heartbeat(&mut client, "billing", -1);
    for group in ["billing", "never-committed"] {
        (0..23).for_each(|_| start_and_crash(&broker, group, &[0]));
    }
    let root = console_of(&broker, "root");
    until_shown(
        &root,
        "/group?id=never-committed",
        "Consumers have started 23 times at record 0 of orders-0",
    );
    until_shown(
        &root,
        "/group?id=billing",
        "Consumers have started 23 times at record 1 of orders-0",
    );
    let skip =
        "reset-offsets?group=billing&kind=consumer&topic=orders&partition=0&to=offset&value=2";
    assert!(root.get("/group?id=billing").body.contains(&skip.replace('&', "&amp;")));
    assert_eq!(confirm(&root, skip, &preview(&root, skip)).status, 200);
    assert!(
        !until_shown(&root, "/group?id=billing", "is 1 record behind").contains("have started")
    );
}

#[test]
fn the_records_that_a_stopped_group_has_lost_stay_on_its_page_and_are_counted() {
    let (broker, mut client) = start();
    client.produce("orders", 0, batch(&["x"; 5000]));
    commit_first(&mut client, "billing", 1);
    client.delete_records("orders", 5000);
    let root = console_of(&broker, "root");
    check_everywhere(
        &root,
        "billing",
        "records deleted",
        "up to 5,000 records that the group has not committed",
    );
    // The group has rates once it has been sampled.
    until_shown(&root, "/group?id=billing", "Records out 0/s");
    let skipped = || broker.metric("sordini_consumergroup_skipped_records_total{");
    assert_eq!(skipped(), 0.0);

    consume_to(&mut client, "billing", 5003);
    let range = "offsets 0 to 4999 of orders-0";
    assert!(root.get("/group?id=billing").text().contains(range));
    until("the skip is counted", || skipped() == 5000.0);
    check_everywhere(&root, "billing", "skipped records", range);
    until_shown(&root, "/group?id=billing", "Records out 0/s");
}

#[test]
fn partitions_and_topics_that_a_classic_consumer_has_not_noticed_are_named() {
    let (broker, mut client) = start();
    // Version 0 of the subscription to `orders` and `late`, and of the assignment of orders-0.
    let subscription = b"\0\0\0\0\0\x02\0\x06orders\0\x04late\0\0\0\0";
    let assignment = b"\0\0\0\0\0\x01\0\x06orders\0\0\0\x01\0\0\0\0\0\0\0\0";
    client.delete_records("orders", 3);
    let protocol = JoinGroupRequestProtocol::default()
        .with_name("range".into())
        .with_metadata(subscription[..].into());
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId("billing".into()))
        .with_session_timeout_ms(LONG_MS)
        .with_rebalance_timeout_ms(LONG_MS)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![protocol]);
    let mut joined = client.call(3, &join);
    until("the coordinator is loaded", || {
        if joined.error_code != 0 {
            joined = client.call(3, &join);
        }
        joined.error_code == 0
    });
    let own = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(assignment[..].into());
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_member_id(joined.member_id)
        .with_generation_id(joined.generation_id)
        .with_assignments(vec![own]);
    assert_eq!(client.call(3, &sync).error_code, 0);
    let root = console_of(&broker, "root");
    until_shown(&root, "/group?id=billing", "The group is not behind");

    grow_orders(&mut client, 3);
    client.produce("orders", 2, batch(&["d", "e"]));
    check_everywhere(
        &root,
        "billing",
        "unassigned",
        "No member is assigned orders-1, orders-2, with 2 records unread.",
    );
    client.create_topic("late", 1);
    until_shown(&root, "/group?id=billing", "No member is assigned late-0, orders-1");
}

#[test]
fn empty_groups_displace_no_group_with_members() {
    let (broker, mut client) = start();
    grow_orders(&mut client, 998);
    // Each takes 1,000 of the 200,000 rows of a view.
    for number in 0..400 {
        commit_first(&mut client, &format!("empty-{number}"), 998);
    }
    let live = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for group in live {
        commit_first(&mut client, group, 998);
        heartbeat(&mut client, group, 0);
    }
    let root = console_of(&broker, "root");
    until_ok(|| {
        let body = root.get("/groups").body;
        let rows = body.split_once("<tbody>").map_or("", |(_, rows)| rows);
        let first = rows.split_once("id=empty").map_or("", |(first, _)| first);
        let is_first = |group| first.contains(&format!("/group?id={group}\""));
        live.into_iter().all(is_first).ok_or(body.clone())
    });
    assert_eq!(broker.metric("kafka_consumergroup_members{consumergroup=\"h\"}"), 1.0);
}
