//! `sordini.max.partitions` and `sordini.min.replication.factor`, over the wire and with the tools.

use std::thread;

use balancer::status::BalancerCall;
use client::balancing::CallBalancer;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, FindCoordinatorRequest,
    MetadataRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    create_partitions_request::CreatePartitionsTopic,
    metadata_request::MetadataRequestTopic,
};
use protocol::error::ErrorCode;

use crate::{
    common::{
        Client, TestBroker,
        nodes::{BROKER, Nodes},
        topic_name,
        wait::until,
    },
    tools::run,
};

const MAX: &str = "sordini.max.partitions";
const MIN: &str = "sordini.min.replication.factor";
const BROKER_RESOURCE: i8 = 4;
const POLICY_VIOLATION: i16 = 44;

#[test]
fn the_topics_of_one_request_share_the_limit() {
    let broker = TestBroker::start_with(&[(MAX, "5")]);
    let mut client = broker.client();
    let mut request = Client::new_topic("a", 3, &[]);
    request.topics.extend(Client::new_topic("b", 3, &[]).topics);
    request.topics.extend(Client::new_topic("c", 1, &[]).topics);
    for validate_only in [true, false] {
        let created = client.call(7, &request.clone().with_validate_only(validate_only)).topics;
        assert_eq!(
            Vec::from_iter(created.iter().map(|it| it.error_code)),
            [0, POLICY_VIOLATION, 0]
        );
    }

    let grow = |name, count| {
        let topic = CreatePartitionsTopic::default().with_name(topic_name(name));
        topic.with_count(count).with_assignments(None)
    };
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![grow("a", 4), grow("c", 2)])
        .with_timeout_ms(10_000);
    for validate_only in [true, false] {
        let grown = client.call(3, &request.clone().with_validate_only(validate_only)).results;
        assert_eq!(Vec::from_iter(grown.iter().map(|it| it.error_code)), [0, POLICY_VIOLATION]);
    }
}

#[test]
fn concurrent_requests_do_not_pass_the_limit_together() {
    let broker = TestBroker::start_with(&[(MAX, "10")]);
    let requests = (0..16).map(|at| {
        let mut client = broker.client();
        thread::spawn(move || create(&mut client, &format!("t{at}"), 2))
    });
    let mut codes =
        Vec::from_iter(Vec::from_iter(requests).into_iter().map(|it| it.join().unwrap()));
    codes.sort_unstable();
    assert_eq!(codes, [&[0; 5][..], &[POLICY_VIOLATION; 11]].concat());
}

#[test]
fn a_dynamic_value_overrides_the_file_and_survives_a_restart() {
    let file = [(MAX, "1")];
    let broker = TestBroker::start_with(&file);
    tool(&broker, &format!("configs --alter --broker-defaults --add-config {MAX}=3")).unwrap();
    broker.client().create_topic("a", 2);
    let broker = broker.restart(&file);
    assert_refused(
        &broker,
        "topics --create --topic b --partitions 2",
        "Topic 'b' cannot get 2 new partition(s): the cluster has 2, and sordini.max.partitions is 3.",
    );
    tool(&broker, &format!("configs --alter --broker-defaults --delete-config {MAX}")).unwrap();
    assert_refused(&broker, "topics --create --topic b", "sordini.max.partitions is 1.");
}

#[test]
fn a_bad_value_is_refused_and_changes_nothing() {
    let broker = TestBroker::start();
    for key in [MAX, MIN] {
        for (scope, value, why) in [
            ("--broker-defaults", "0", "Value must be at least 1"),
            ("--broker-defaults", "-1", "Value must be at least 1"),
            ("--broker-defaults", "many", "Not a number of type INT"),
            ("--broker-defaults", "2147483648", "Not a number of type INT"),
            ("--broker 1", "2", "can only be set for all brokers at once"),
        ] {
            assert_refused(
                &broker,
                &format!("configs --alter {scope} --add-config {key}={value}"),
                why,
            );
        }
    }
    for scope in ["--broker-defaults", "--broker 1"] {
        let described = tool(&broker, &format!("configs --describe {scope}")).unwrap();
        assert!(!described.contains(MAX) && !described.contains(MIN), "{described}");
    }
}

#[test]
fn neither_a_reassignment_nor_the_balancer_lowers_a_factor_below_the_limit() {
    let first = TestBroker::start_with_controller(&[(MIN, "2")]);
    let second = first.join(&[]);
    let mut client = second.client();
    client.create_topic_replicated("t", &[1, 2], &[]);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(20_000);

    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1)]));
    let topic =
        ReassignableTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let moved = client.call(0, &request.with_topics(vec![topic]));
    assert_eq!(moved.responses[0].partitions[0].error_code, POLICY_VIOLATION, "{moved:?}");

    let call = BalancerCall::SetFactor { topics: vec!["t".to_owned()], factor: 1 };
    let refusal = client.own_call(CallBalancer { call }).unwrap_err();
    assert_eq!(refusal.code.code(), POLICY_VIOLATION, "{refusal:?}");
    let lower = "topics --alter --topic t --replication-factor 1 --wait";
    assert_refused(&second, lower, "cannot be lowered to 1: sordini.min.replication.factor is 2.");

    client.configure(BROKER_RESOURCE, "", &[(MIN, "1")]);
    tool(&second, lower).unwrap();
}

#[test]
fn an_undelete_is_refused_until_the_limits_allow_it() {
    let broker = TestBroker::start_with(&[("sordini.deleted.topic.retention.ms", "3600000")]);
    let mut client = broker.client();
    client.create_topic("t", 2);
    tool(&broker, "topics --delete --topic t").unwrap();
    let undelete = "topics --undelete --topic t";
    client.configure(BROKER_RESOURCE, "", &[(MAX, "1")]);
    assert_refused(&broker, undelete, "sordini.max.partitions is 1.");
    client.configure(BROKER_RESOURCE, "", &[(MAX, "2"), (MIN, "2")]);
    assert_refused(&broker, undelete, "sordini.min.replication.factor is 2.");
    client.configure(BROKER_RESOURCE, "", &[(MIN, "1")]);
    tool(&broker, undelete).unwrap();
    assert_eq!(create(&mut client, "more", 1), POLICY_VIOLATION);
}

/// With a policy, Apache Kafka too responds to Metadata with UNKNOWN_TOPIC_OR_PARTITION, and has the reason only in its log.
#[test]
fn controllers_limit_what_a_broker_creates_by_itself_except_internal_topics() {
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    (1..BROKER).for_each(|id| nodes.start_but(id, &["sordini.max.partitions=1"]));
    nodes.environment.push(("KAFKA_CREATE_TOPICS", "small:1:1,large:2:1"));
    nodes.start_but(
        BROKER,
        &["offsets.topic.replication.factor=1", "offsets.topic.num.partitions=2"],
    );
    nodes.until_told(
        &[BROKER],
        "KAFKA_CREATE_TOPICS: PolicyViolation: Topic 'large' cannot get 2 new",
    );

    let mut client = nodes.client(BROKER);
    let wanted = MetadataRequestTopic::default().with_name(Some(topic_name("auto")));
    let described = client.call(12, &MetadataRequest::default().with_topics(Some(vec![wanted])));
    assert_eq!(described.topics[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    nodes
        .until_told(&[BROKER], "cannot be created: PolicyViolation: Topic 'auto' cannot get 1 new");

    client.configure(BROKER_RESOURCE, "", &[(MIN, "2")]);
    let find = FindCoordinatorRequest::default().with_key("g".into());
    until(|| client.call(3, &find).error_code == 0);
    // These controllers do not have the schema registry on.
    assert_eq!(create(&mut client, "_schemas", 2), POLICY_VIOLATION);
    assert_eq!(create(&mut client, "_schemas", 1), 0);
}

/// Returns the error code.
fn create(client: &mut Client, name: &str, partitions: i32) -> i16 {
    client.call(7, &Client::new_topic(name, partitions, &[])).topics[0].error_code
}

fn tool(broker: &TestBroker, command: &str) -> Result<String, String> {
    let line = format!("{command} --bootstrap-server {}", broker.address);
    match run(&Vec::from_iter(line.split(' ')), "") {
        (output, _, 0) => Ok(output),
        (output, error, _) => Err(output + &error),
    }
}

#[track_caller]
fn assert_refused(broker: &TestBroker, command: &str, why: &str) {
    let printed = tool(broker, command).expect_err(command);
    assert!(printed.contains(why), "{command}: {printed}");
}
