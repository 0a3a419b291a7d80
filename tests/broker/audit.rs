//! The audit log, as the JSON lines of real nodes and as the console's page.

use std::{collections::BTreeSet, fs, io::Write, net::SocketAddr, process::Command};

use client::undelete::{UndeleteDecisions, UndeleteTopic};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, AlterUserScramCredentialsRequest,
    CreatePartitionsRequest, DeleteGroupsRequest, DescribeGroupsRequest, ElectLeadersRequest,
    FindCoordinatorRequest, GroupId, MetadataRequest, OffsetCommitRequest, UpdateFeaturesRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    alter_configs_request::{AlterConfigsResource, AlterableConfig},
    alter_user_scram_credentials_request::ScramCredentialUpsertion,
    create_partitions_request::CreatePartitionsTopic,
    metadata_request::MetadataRequestTopic,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    update_features_request::FeatureUpdateKey,
};
use protocol::api::{ApiKey, versions};
use serde_json::Value;

use crate::{
    common::{
        Client, TestBroker, batch,
        http::{CONSOLE, Http, REGISTRY},
        nodes::{BROKER, Nodes},
        topic_name,
        wait::{until, until_equal, until_ok},
    },
    console::until_shown,
    rights::requests::{TOPIC, of_brokers},
    tools::run,
};

/// An API whose name begins with one of these changes the cluster, unless only nodes send it.
const VERBS: &str = "AddRaft Alter Create Delete Elect Expire Incremental OffsetDelete Remove Renew Unregister Update WriteTxn";

#[test]
fn every_api_that_changes_the_cluster_has_a_line_and_no_other_has() {
    let nodes = lone_node();
    let mut client = nodes.client(1);
    client.create_topic(TOPIC, 1);
    let topic_id = client.call(12, &metadata(TOPIC)).topics[0].topic_id;
    let validating = [
        "AlterClientQuotas",
        "AlterConfigs",
        "CreatePartitions",
        "IncrementalAlterConfigs",
        "UpdateFeatures",
    ];
    for row in of_brokers(topic_id) {
        (row.ask)(&mut nodes.client(1));
    }
    assert!(validating.iter().all(|it| changes(&nodes, 1, it).is_empty()), "{}", nodes.log(1));

    client.call(1, &AlterClientQuotasRequest::default().with_entries(vec![quota(1e6)]));
    client.call(2, &replace_configs(2, TOPIC, &[]));
    client.configure(2, TOPIC, &[("retention.ms", "1000")]);
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_count(2)
        .with_assignments(None);
    client.call(
        3,
        &CreatePartitionsRequest::default().with_timeout_ms(60_000).with_topics(vec![more]),
    );
    let update = FeatureUpdateKey::default().with_feature("missing".into()).with_upgrade_type(1);
    client.call(
        1,
        &UpdateFeaturesRequest::default()
            .with_timeout_ms(60_000)
            .with_feature_updates(vec![update]),
    );

    let is_of_nodes = |key: &ApiKey| {
        versions::OF_CONTROLLERS_ALONE.contains(key) || *key == ApiKey::DeleteShareGroupState
    };
    let apis = versions::SERVED.iter().map(|(key, _)| *key).filter(|key| !is_of_nodes(key));
    let names = apis.map(|key| format!("{key:?}"));
    let changing: BTreeSet<String> =
        names.filter(|name| VERBS.split(' ').any(|verb| name.starts_with(verb))).collect();
    let of_clients =
        lines(&nodes, 1).into_iter().filter(|line| line["principal"] == "User:ANONYMOUS");
    assert_eq!(BTreeSet::from_iter(of_clients.map(|line| text(&line["operation"]))), changing);
    assert_eq!(
        changes(&nodes, 1, "AlterClientQuotas"),
        ["quota user=[default]: producer_byte_rate=1000000 succeeded"]
    );
    assert_eq!(changes(&nodes, 1, "CreatePartitions"), ["topic the-topic: partitions=2 succeeded"]);
    assert_eq!(
        changes(&nodes, 1, "DeleteTopics"),
        ["topic missing:  refused UnknownTopicOrPartition"]
    );
}

#[test]
fn a_forwarded_change_has_one_line_with_its_client() {
    let mut nodes = json_nodes();
    nodes.has_broker_alone = true;
    nodes.start_all();
    let console = nodes.free_address(BROKER);
    nodes.start_but(BROKER, &[&format!("sordini.console.listener={console}")]);
    nodes.create("orders", BROKER);
    let mut client = Client::connect_from([127, 0, 0, 9].into(), nodes.addresses(BROKER)[0]);
    client.configure(2, "orders", &[("retention.ms", "1000")]);
    client.call(12, &metadata("on-demand"));

    let of_all_nodes =
        |operation: &str| {
            let lines = (1..=BROKER).flat_map(|id| lines(&nodes, id));
            let lines = lines.filter(|line| line["operation"] == operation);
            Vec::from_iter(lines.map(|line| {
                format!("{} {}", text(&line["client_address"]), text(&line["resource"]))
            }))
        };
    assert_eq!(of_all_nodes("IncrementalAlterConfigs"), ["127.0.0.9 orders"]);
    until_equal(|| of_all_nodes("AutoCreateTopics"), vec!["127.0.0.9 on-demand".to_owned()]);
    assert!(of_all_nodes("CreateTopics").iter().all(|it| it.ends_with(" orders")));
    // The console cannot query a pure controller, so the broker has kept a copy.
    until_shown(
        &Http::new(console),
        "/access/audit?q=retention",
        "127.0.0.9 IncrementalAlterConfigs",
    );
}

#[test]
fn no_secret_is_logged() {
    let nodes = lone_node();
    let mut client = nodes.client(1);
    let keys =
        ["ssl.key.password", "listener.name.plaintext.plain.sasl.jaas.config", "unknown.key"];
    client.call(2, &replace_configs(4, "1", &keys.map(|key| (key, "hunter2"))));
    client.call(2, &replace_configs(8, "1", &[("ssl.key.password", "hunter2")]));
    let password = ScramCredentialUpsertion::default()
        .with_name("alice".into())
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt("hunter2".into())
        .with_salted_password("hunter2-hunter2-hunter2-hunter2-".into());
    client.call(0, &AlterUserScramCredentialsRequest::default().with_upsertions(vec![password]));

    assert_eq!(changes(&nodes, 1, "AlterConfigs")[0].matches("=[hidden]").count(), keys.len());
    let expected = "user alice: set SCRAM-SHA-256 with 4096 iterations succeeded";
    assert_eq!(changes(&nodes, 1, "AlterUserScramCredentials"), [expected]);
    assert!(!nodes.log(1).contains("hunter2"));
}

#[test]
fn a_flood_of_refusals_is_cut_and_a_change_after_it_is_logged() {
    let nodes = lone_node();
    let mut client = nodes.client(1);
    nodes.create("orders", 1);
    commit(&mut client, 1);
    let mut groups =
        Vec::from_iter((0..2000).map(|at| GroupId(format!("{at}\n\"forged\"").into())));
    groups.push(GroupId("billing".into()));
    client.call(2, &DeleteGroupsRequest::default().with_groups_names(groups));
    let logged = changes(&nodes, 1, "DeleteGroups");
    // A new minute may begin during the request.
    assert!((51..=101).contains(&logged.len()), "{}", logged.len());
    assert!(logged[0].starts_with("group 0\n\"forged\":  refused"), "{}", logged[0]);
    assert_eq!(logged[logged.len() - 1], "group billing:  succeeded");
}

#[test]
fn a_repeat_has_no_line_unless_it_differs_and_then_has_its_own_outcome() {
    let nodes = lone_node();
    let mut client = nodes.client(1);
    nodes.create("orders", 1);
    commit(&mut client, 1);
    let groups = vec![GroupId("billing".into()); 1000];
    client.call(2, &DeleteGroupsRequest::default().with_groups_names(groups));
    assert_eq!(changes(&nodes, 1, "DeleteGroups"), ["group billing:  succeeded"]);

    client.call(
        1,
        &AlterClientQuotasRequest::default().with_entries(vec![quota(1000.0), quota(9.0)]),
    );
    assert_eq!(
        changes(&nodes, 1, "AlterClientQuotas"),
        [
            "quota user=[default]: producer_byte_rate=1000 succeeded",
            "quota user=[default]: producer_byte_rate=9 refused InvalidRequest"
        ]
    );
}

/// The limit on lines applies only to refusals, so a client without permissions must get no other outcome.
#[test]
fn a_refusal_without_an_error_code_is_still_a_refusal() {
    let mut nodes = json_nodes();
    nodes.environment.push((
        "KAFKA_AUTHORIZER_CLASS_NAME",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ));
    nodes.start_alone(1);
    let mut client = nodes.client(1);
    client.call(0, &ElectLeadersRequest::default().with_topic_partitions(None));
    assert_eq!(
        changes(&nodes, 1, "ElectLeaders"),
        ["cluster kafka-cluster: preferred refused NoResponse"]
    );
}

#[test]
fn an_undelete_that_is_too_large_to_be_read_has_no_line() {
    let nodes = lone_node();
    let decisions = UndeleteDecisions { commit: vec![0; 100_000], ..UndeleteDecisions::default() };
    let call = UndeleteTopic { topic: "orders".to_owned(), topic_id: None, decisions };
    let refusal = nodes.client(1).own_call(call).unwrap_err();
    assert_eq!(refusal.to_string(), "The call UndeleteTopic has more than 16 KiB.");
    assert_eq!(changes(&nodes, 1, "UndeleteTopic").len(), 0);
}

#[test]
fn the_log_names_the_client_that_turns_the_audit_log_off() {
    let nodes = lone_node();
    nodes.client(1).configure(8, "1", &[("sordini.audit", "WARN")]);
    let log = nodes.log(1);
    let line = log.lines().find(|line| line.contains("Updated the log level of sordini.audit"));
    assert!(line.is_some_and(|line| line.contains("User:ANONYMOUS")), "{log}");
}

#[test]
fn a_reset_is_logged_and_the_commits_of_a_consumer_are_not() {
    let nodes = lone_node();
    let mut client = nodes.client(1);
    nodes.create("orders", 1);
    commit(&mut client, 1);
    client.call(5, &DescribeGroupsRequest::default().with_groups(vec![GroupId("billing".into())]));
    (2..10).for_each(|offset| commit(&mut client, offset));

    let address = nodes.addresses(1)[0];
    let reset = format!(
        "groups -b {address} --reset-offsets --group billing --topic orders --to-earliest --execute"
    );
    let output = Command::new(&nodes.program).env_clear().args(reset.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let expected =
        [2, 0].map(|offset| format!("group billing: topic=orders, 0={offset} succeeded"));
    assert_eq!(changes(&nodes, 1, "OffsetCommit"), expected);
    let resets = lines(&nodes, 1).into_iter().filter(|line| line["operation"] == "OffsetCommit");
    assert_eq!(Vec::from_iter(resets.map(|line| text(&line["previous"]))), ["0=1", "0=9"]);
}

#[test]
fn the_console_shows_who_has_changed_a_setting_or_a_schema() {
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY]);
    let mut client = broker.client();
    client.create_topic("orders", 1);
    client.configure(2, "orders", &[("retention.ms", "1000")]);
    let registry = broker.registry().with("User-Agent", "<deploy>");
    for _ in 0..3 {
        registry.register("orders-value", "AVRO", r#""string""#);
    }
    assert_eq!(registry.call("DELETE", "/subjects/orders-key", "").status, 404);

    let console = broker.console();
    assert!(console.get("/topic/settings?name=orders").body.contains("/access/audit?q=orders"));
    let setting = "User:ANONYMOUS test at 127.0.0.1 IncrementalAlterConfigs topic orders retention.ms=1000 before: retention.ms=604800000 [default] succeeded";
    let page = until_shown(&console, "/access/audit?q=orders", setting);
    assert!(!page.contains("orders-value"), "{page}");
    let page = console.get("/access/audit?q=orders*").text();
    assert_eq!(
        page.matches("<deploy> at 127.0.0.1 RegisterSchema subject orders-value").count(),
        1,
        "{page}"
    );
    assert!(page.contains("DeleteSubject subject orders-key refused 40401"), "{page}");
}

#[test]
fn a_lowered_retention_is_found_with_both_values_after_crashes() {
    let mut nodes = lone_node();
    let address = nodes.addresses(1)[0];
    nodes.create("unrelated", 1);
    let mut client = Client::connect_from([127, 0, 0, 9].into(), address);
    for topic in ["payments", "payments-archive"] {
        client.create_topic_with(topic, 1, &[("retention.ms", "9000000")]);
        client.configure(2, topic, &[("retention.ms", "1000")]);
    }
    let file = nodes.home(1).join("data/.sordini_audit");
    let crash_after = |nodes: &mut Nodes, count: usize| {
        let saved = || fs::read_to_string(&file).unwrap_or_default();
        until_equal(|| saved().matches("IncrementalAlterConfigs").count(), count);
        nodes.kill(1);
        // The crash has torn an entry.
        let mut opened = fs::File::options().append(true).open(&file).unwrap();
        opened.write_all(b"\n{\"at_ms\":17").unwrap();
        nodes.start_alone(1);
    };
    crash_after(&mut nodes, 2);
    nodes.client(1).configure(2, "payments", &[("retention.ms", "500")]);
    crash_after(&mut nodes, 3);

    let both = [
        "retention.ms=1000 after retention.ms=9000000",
        "retention.ms=500 after retention.ms=1000",
    ];
    until_equal(|| search(address, "payments alter retention"), both.map(str::to_owned).to_vec());
    assert_eq!(search(address, "127.0.0.9 alter payments"), both[..1]);
}

#[test]
fn one_search_covers_all_brokers_without_the_purges_and_names_a_broker_that_is_away() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[]);
    let purged = "app-words-repartition";
    for topic in ["orders", purged] {
        first.client().create_topic_on(topic, &[2]);
        let mut client = second.client();
        until(|| {
            let response = client.produce(topic, 0, batch(&["a", "b", "c"]));
            response.responses[0].partition_responses[0].error_code == 0
        });
        client.delete_records(topic, -1);
    }
    (0..5).for_each(|_| second.client().delete_records(purged, 3));
    assert_eq!(search(first.address, "orders DeleteRecords"), ["0=3 after 0=0"]);
    assert_eq!(search(first.address, &format!("{purged} DeleteRecords")), ["0=3 after 0=3"]);
    let page = first.console().get("/access/audit").text();
    assert_eq!(page.matches("DeleteRecords").count(), 1, "{page}");

    second.stop();
    until_ok(|| match run(&["cluster", "audit", "-b", &first.address.to_string()], "") {
        (out, err, 1) if out.contains("CreateTopics") && err.contains("node 2 are missing") => {
            Ok(())
        }
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn the_balancer_and_the_controller_name_themselves() {
    let often = ("leader.imbalance.check.interval.seconds", "1");
    let first = TestBroker::start_with_controller(&[
        CONSOLE,
        often,
        ("sordini.balancer.disk.max.percent", "100"),
    ]);
    let _second = first.join(&[]);
    let (console, mut client) = (first.console(), first.client());
    client.create_topic_replicated("orders", &[1, 2], &[]);
    client.reassign("orders", 1, &[2, 1]);
    until_shown(
        &console,
        "/access/audit",
        "controller ElectLeaders topic orders 0=preferred replica 2 succeeded",
    );

    let drain = format!("cluster decommission --id 2 -b {}", first.address);
    client.reassign("orders", 1, &[2]);
    let output = Command::new(env!("CARGO_BIN_EXE_sordini"))
        .env_clear()
        .args(drain.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    until_shown(&console, "/access/audit", "DecommissionBroker broker 2");
    until_shown(
        &console,
        "/access/audit",
        "balancer AlterPartitionReassignments topic orders 0=[1]",
    );
}

/// The entries that `sordini cluster audit` finds, each as `values after previous`.
fn search(address: SocketAddr, words: &str) -> Vec<String> {
    let line = format!("cluster audit --wait --json -b {address} {words}");
    let (out, err, _) = run(&Vec::from_iter(line.split(' ')), "");
    let entries: Vec<Value> = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}"));
    entries
        .iter()
        .map(|it| format!("{} after {}", text(&it["values"]), text(&it["previous"])))
        .collect()
}

fn json_nodes() -> Nodes {
    let mut nodes = Nodes::new();
    nodes.environment.push(("SORDINI_LOG_FORMAT", "json"));
    nodes
}

fn lone_node() -> Nodes {
    let mut nodes = json_nodes();
    nodes.start_alone(1);
    nodes
}

/// The fields of a node's lines in the audit log.
fn lines(nodes: &Nodes, id: i32) -> Vec<Value> {
    let log = nodes.log(id);
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines
        .filter(|line| line["target"] == "sordini::audit")
        .map(|line| line["fields"].clone())
        .collect()
}

/// The lines of one operation, each as `resource_type resource: values outcome error`.
fn changes(nodes: &Nodes, id: i32, operation: &str) -> Vec<String> {
    let lines = lines(nodes, id).into_iter().filter(|line| line["operation"] == operation);
    let summary = |line: Value| {
        let fields = ["resource_type", "resource", "values", "outcome", "error"];
        let [kind, resource, values, outcome, error] = fields.map(|field| text(&line[field]));
        format!("{kind} {resource}: {values} {outcome} {error}").trim_end().to_owned()
    };
    lines.map(summary).collect()
}

fn text(field: &Value) -> String {
    field.as_str().unwrap_or_default().to_owned()
}

fn metadata(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true)
}

/// The default `producer_byte_rate` of users.
fn quota(rate: f64) -> EntryData {
    let entity = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let limit = OpData::default().with_key("producer_byte_rate".into()).with_value(rate);
    EntryData::default().with_entity(vec![entity]).with_ops(vec![limit])
}

fn replace_configs(
    kind: i8,
    name: &'static str,
    configs: &[(&'static str, &'static str)],
) -> AlterConfigsRequest {
    let config = |&(key, value): &(&'static str, &'static str)| {
        AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.into())
        .with_configs(configs.iter().map(config).collect());
    AlterConfigsRequest::default().with_resources(vec![resource])
}

/// Commits an offset of `orders-0` for the group `billing`, as a consumer with `assign()` does.
fn commit(client: &mut Client, offset: i64) {
    until(|| {
        client.call(3, &FindCoordinatorRequest::default().with_key("billing".into())).error_code
            == 0
    });
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId("billing".into()))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    until(|| client.call(8, &request).topics[0].partitions[0].error_code == 0);
}
