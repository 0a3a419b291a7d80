//! `--json`: each command that lists or describes prints one document, with the true names and typed values.

use std::fs;

use serde_json::{Value, json};

use super::{SETTINGS, run, transactions};
use crate::{
    common::{
        TestBroker, batch,
        peers::{heartbeat, register},
        share, wait,
    },
    streams_groups,
};

/// It has no blank, since commands are split at blanks. It is between letters, since some options are trimmed.
const NAME: &str = "a\"'\\\n\t\u{1b}[2J\u{7f}\u{202e}é-z";

const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// The tools, with the options that lead to a broker. In a command, `NAME` stands for [`NAME`], and `DIR` for a directory.
struct Tools {
    broker: TestBroker,
    connection: String,
    dir: tempfile::TempDir,
}

#[test]
fn nothing_found_is_an_empty_array() {
    let tools = Tools::start(&AUTHORIZER);
    for command in [
        "topics --list",
        "topics --list --deleted",
        "topics --describe",
        "groups --list",
        "groups --describe --all-groups",
        "share-groups --list",
        "streams-groups --list",
        "acls --list",
        "configs --describe --entity-type users",
        "configs --describe --topic nosuch",
        "client-metrics --list",
        "client-metrics --describe --name nosuch",
        "reassign-partitions --list",
        "transactions list",
        "leader-election --dry-run",
    ] {
        tools.check(command, &json!([]));
    }
}

#[test]
fn a_command_that_fails_prints_no_document_and_says_why_on_standard_error() {
    let tools = Tools::start(&SETTINGS);
    for (command, error) in [
        ("topics --describe --topic nosuch", "does not exist"),
        ("acls --list", "Error while executing ACL command"),
        ("streams-groups --describe --group nosuch", "not found"),
        ("groups --describe --group nosuch", "not found"),
        ("share-groups --describe --group nosuch --state", "not found"),
    ] {
        let (out, err, code) = tools.run(&format!("{command} --json"));
        assert_eq!((out.as_str(), code), ("", 1), "{command}");
        assert!(err.contains(error), "{command}: {err}");
    }
}

#[test]
fn a_change_with_json_is_refused() {
    let tools = Tools::start(&AUTHORIZER);
    tools.broker.client().create_topic("t", 1);
    tools.write("move.json", r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#);
    for command in [
        "topics --create --topic new",
        "topics --delete --topic t",
        "groups --reset-offsets --group g --topic t --to-earliest --execute",
        "share-groups --delete --group g",
        "streams-groups --delete --group g",
        "configs --alter --topic t --add-config retention.ms=1",
        "acls --add --allow-principal User:a --topic t",
        "client-metrics --alter --name a --interval 1000",
        "delegation-tokens --create --max-life-time-period=-1",
        "reassign-partitions --execute --reassignment-json-file DIR/move.json",
        "leader-election --election-type preferred --all-topic-partitions",
        "accounts --directory DIR",
        "balance --execute",
        "cluster unregister --id 1",
        "features disable --feature share.version",
        "transactions forceTerminateTransaction --transactionalId a",
        "metadata-quorum add-controller",
    ] {
        let (out, err, code) = tools.run(&format!("{command} --json"));
        assert!(out.is_empty() && err.contains("--json") && code != 0, "{command}: {out}{err}");
    }
    tools.check("topics --list", &json!(["t"]));
    tools.check("configs --describe --topic t", &json!([{"configs": {}}]));
    for command in [
        "groups --list",
        "acls --list",
        "client-metrics --list",
        "cluster-mirrors --list",
        "cluster-mirrors --describe",
    ] {
        tools.check(command, &json!([]));
    }
}

#[test]
fn topics_have_their_partitions_offsets_and_sizes() {
    let tools = Tools::start(&[("sordini.deleted.topic.retention.ms", "3600000")]);
    let mut client = tools.broker.client();
    client.create_topic_with("t", 1, &[("retention.ms", "-1")]);
    client.produce("t", 0, batch(&["a", "b"]));
    tools.check("topics --list", &json!(["t"]));
    let partition =
        json!({"partition": 0, "leader": 1, "replicas": [1], "isr": [1], "adding_replicas": []});
    let topic = json!({
        "topic": "t", "partition_count": 1, "replication_factor": 1, "configs": {"retention.ms": "-1"}, "partitions": [partition],
    });
    tools.check("topics --describe", &json!([topic]));
    tools.check("topics --describe --unavailable-partitions", &json!([]));
    tools.check("get-offsets", &json!([{"topic": "t", "partition": 0, "offset": 2}]));
    let partition = json!({"topic": "t", "partition": 0, "is_future": false});
    tools.check(
        "log-dirs --describe --topic-list t",
        &json!([{"broker": 1, "error": null, "partitions": [partition]}]),
    );
    let broker = json!({"broker": 1, "checked_replica_count": 1, "damaged_files": []});
    tools.check("scrub --topic t", &json!({"is_intact": true, "brokers": [broker]}));

    tools.change("topics --delete --topic t");
    wait::until(|| tools.json("topics --list --deleted")[0]["can_undelete"] == true);
    let deleted = json!({"topic": "t", "partition_count": 1, "record_count": 2, "obstacle": null});
    assert!(tools.check("topics --list --deleted", &json!([deleted]))[0]["deleted_at_ms"].is_i64());
}

#[test]
fn a_consumer_group_has_its_offsets_members_and_state() {
    let tools = Tools::start(&SETTINGS);
    let mut client = tools.broker.client();
    client.create_topic("orders", 1);
    client.produce("orders", 0, batch(&["a", "b"]));
    tools.change("groups --reset-offsets --group NAME --topic orders --to-earliest --execute");
    tools.check("groups --list", &json!([{"group": NAME, "type": "Classic", "state": "Empty"}]));
    let offsets = json!({"group": NAME, "topic": "orders", "partition": 0, "current_offset": 0, "lag": 2, "consumer_id": null});
    tools.check("groups --describe --all-groups", &json!([offsets]));
    let coordinator = json!({"id": 1, "address": tools.broker.address.to_string()});
    let state = json!({"coordinator": coordinator, "assignment_strategy": null, "member_count": 0});
    tools.check("groups --describe --group NAME --state", &json!([state]));

    wait::until(|| client.call(1, &super::beat(0, None)).error_code == 0);
    let member =
        json!({"consumer_id": super::MEMBER, "group_instance_id": null, "client_id": "test"});
    let members = tools.check("groups --describe --group new --members", &json!([member]));
    assert!(members[0]["current_assignment"].is_object() && members[0]["partition_count"].is_u64());
}

#[test]
fn a_share_group_has_its_offsets_members_and_state() {
    let tools = Tools::start(&SETTINGS);
    tools.broker.client().create_topic("t", 1);
    tools.change("share-groups --reset-offsets --group NAME --topic t --to-earliest --execute");
    tools.check("share-groups --list", &json!([{"group": NAME, "state": "Empty"}]));
    tools.check(
        "share-groups --describe --group NAME",
        &json!([{"group": NAME, "topic": "t", "start_offset": 0}]),
    );
    tools.check(
        "share-groups --describe --group NAME --state",
        &json!([{"coordinator": {"id": 1}, "member_count": 0}]),
    );
    let _member = share::Member::join(&tools.broker, NAME);
    let member = json!({"consumer_id": NAME, "partition_count": 1, "assignment": {"t": [0]}});
    tools.check("share-groups --describe --group g --members", &json!([member]));
}

#[test]
fn a_streams_group_has_its_offsets_members_and_state() {
    let tools = Tools::start(&SETTINGS);
    let mut client = tools.broker.client();
    client.create_topic("lines", 1);
    let mut topology = streams_groups::words();
    topology.subtopologies.truncate(1);
    topology.subtopologies[0].repartition_sink_topics.clear();
    assert_eq!(streams_groups::join(&mut client, topology).error_code, 0);
    tools.check("streams-groups --list", &json!([{"group": "words"}]));
    tools.check(
        "streams-groups --describe --group words",
        &json!([{"topic": "lines", "current_offset": null, "lag": 0}]),
    );
    let member = json!({"member": "me", "process": "process", "assignments": {"standby": {}}});
    tools.check("streams-groups --describe --group words --members", &json!([member]));
    tools.check("streams-groups --describe --group words --state", &json!([{"member_count": 1}]));
}

#[test]
fn settings_quotas_and_accounts_have_no_secrets() {
    let tools = Tools::start(&[("ssl.key.password", "geheim")]);
    tools.change("configs --alter --broker-defaults --add-config log.retention.ms=7200000");
    let configs = json!({"log.retention.ms": {"value": "7200000", "source": "DYNAMIC_DEFAULT_BROKER_CONFIG"}});
    tools.check(
        "configs --describe --broker-defaults",
        &json!([{"entity": {"broker": null}, "configs": configs}]),
    );
    let configs = json!({"ssl.key.password": {"value": null, "is_sensitive": true}});
    let all = tools.check(
        "configs --describe --broker 1 --all",
        &json!([{"entity": {"broker": "1"}, "configs": configs}]),
    );
    assert!(!all.to_string().contains("geheim"));

    tools.change("configs --alter --user NAME --add-config producer_byte_rate=1024");
    tools.change("configs --alter --user NAME --add-config SCRAM-SHA-256=[password=geheim]");
    let expected = json!([
        {"entity": {"user": NAME}, "quotas": {"producer_byte_rate": 1024.0}},
        {"entity": {"user": NAME}, "scram_credentials": [{"mechanism": "SCRAM-SHA-256", "iterations": 4096}]},
    ]);
    wait::until_equal(|| tools.json("configs --describe --entity-type users"), expected);

    tools.change("client-metrics --alter --name NAME --interval 60000");
    tools.check("client-metrics --list", &json!([NAME]));
    tools.check(
        "client-metrics --describe",
        &json!([{"name": NAME, "configs": {"interval.ms": "60000"}}]),
    );
}

#[test]
fn acls_and_the_changes_of_accounts_have_a_field_for_each_part() {
    let tools = Tools::start(&AUTHORIZER);
    tools.change("acls --add --allow-principal User:NAME --operation read --group NAME");
    let acl = json!({
        "resource_type": "GROUP", "resource_name": NAME, "pattern_type": "LITERAL",
        "principal": format!("User:{NAME}"), "host": "*", "operation": "READ", "permission_type": "ALLOW",
    });
    wait::until_equal(|| tools.json("acls --list"), json!([acl]));

    fs::create_dir(tools.dir.path().join("alice")).expect("a directory");
    tools.write("alice/username", "al\"ice");
    tools.write("alice/password", "geheim");
    tools.write("alice/acls", "--topic t --operation read");
    let changes = tools.json("accounts --directory DIR --dry-run");
    let has = |expected: Value| {
        changes.as_array().is_some_and(|all| all.iter().any(|it| includes(it, &expected)))
    };
    assert!(has(json!({"action": "add", "user": "al\"ice", "acl": null})), "{changes}");
    assert!(has(json!({"action": "add", "acl": {"resource_name": "t"}})), "{changes}");
    assert!(!changes.to_string().contains("geheim"));
}

#[test]
fn a_delegation_token_has_its_renewers_and_times() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let mut tools = Tools::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.sasl.plain.sasl.jaas.config", &format!("{module} user_alice=\"a\";")),
        ("delegation.token.secret.key", "secret"),
    ]);
    let jaas = format!("sasl.jaas.config={module} username=\"alice\" password=\"a\";");
    tools.write(
        "alice",
        &format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{jaas}\n"),
    );
    let address =
        tools.broker.running.as_ref().and_then(|it| it.address("SASL")).expect("it is bound");
    tools.connection = format!("-b {address} --command-config DIR/alice");
    tools.check("delegation-tokens --describe", &json!([]));
    tools.change(
        "delegation-tokens --create --max-life-time-period=-1 --renewer-principal User:NAME",
    );
    let token = json!({"owner": "User:alice", "renewers": [format!("User:{NAME}")]});
    assert!(
        tools.check("delegation-tokens --describe", &json!([token]))[0]["expiry_timestamp"]
            .is_i64()
    );
}

#[test]
fn transactions_have_their_producers() {
    let tools = Tools::start(&transactions::SETTINGS);
    let mut client = tools.broker.client();
    client.create_topic_with("orders", 1, &[("retention.ms", "-1")]);
    let (id, epoch) = transactions::init(&mut client, NAME);
    transactions::write(&mut client, NAME, (id, epoch), 0);
    tools.check(
        "transactions list",
        &json!([{"transactional_id": NAME, "coordinator": 1, "producer_id": id}]),
    );
    let described = json!({"transactional_id": NAME, "current_transaction_start_time_ms": null, "topic_partitions": []});
    tools.check("transactions describe --transactional-id NAME", &json!([described]));
    let producer = json!({"producer_id": id, "latest_coordinator_epoch": null, "current_transaction_start_offset": 0});
    tools.check("transactions describe-producers --topic orders --partition 0", &json!([producer]));
    tools.check(
        "transactions find-hanging --broker-id 1",
        &json!([{"topic": "orders", "producer_id": id, "start_offset": 0}]),
    );
}

#[test]
fn the_cluster_has_its_nodes_quorum_and_features() {
    let tools = Tools::start(&[("broker.rack", "r\"1")]);
    let id = tools.json("cluster cluster-id")["cluster_id"].clone();
    assert!(id.is_string());
    let node = json!({"id": 1, "port": tools.broker.address.port(), "rack": "r\"1"});
    tools.check("cluster list-endpoints", &json!([node]));
    for command in ["api-versions", "cluster api-versions"] {
        assert!(includes(
            &tools.check(command, &json!([node]))[0]["apis"][0],
            &json!({"key": 0, "name": "Produce"})
        ));
    }
    let status = json!({"cluster_id": id, "leader_id": 1, "current_voters": [{"id": 1}]});
    tools.check("metadata-quorum describe --status", &status);
    let replicas = tools.json("metadata-quorum describe --replication --human-readable");
    assert!(
        includes(&replicas[0], &json!({"node_id": 1, "lag": 0, "status": "Leader"})),
        "{replicas}"
    );
    let features = tools.json("features describe");
    let feature = features
        .as_array()
        .and_then(|all| all.iter().find(|it| it["feature"] == "metadata.version"));
    assert!(feature.is_some_and(
        |it| it["finalized_version_level"].is_u64() && it["finalized_version_name"].is_string()
    ));
    tools.check(
        "balance --describe",
        &json!({"is_balancing": false, "brokers": [{"id": 1, "rack": "r\"1"}], "moving": []}),
    );
    tools.check("balance --plan", &json!({"version": 1, "partitions": []}));

    // The exit codes of these commands are verdicts.
    let (status, code) = tools.verdict("migrate status");
    assert!(
        status["nodes"][0]["program"] == "sordini" && status["is_ready"] == (code == 0),
        "{status}"
    );
    let (check, code) = tools.verdict("migrate check");
    assert!(check["findings"].is_array() && check["can_move"] == (code == 0), "{check}");
    let data = tools.dir.path().join("data");
    tools.write("server.properties", &format!("log.dirs={}\n", data.display()));
    let (out, _, code) = tools.run_alone("storage info --config DIR/server.properties --json");
    assert_eq!((parse(&out), code), (json!([{"directory": data, "cluster_id": null}]), 1));
}

/// Broker 3 is registered, and takes nothing over.
#[test]
fn a_reassignment_has_its_replicas() {
    let broker = TestBroker::start_with_controller(&[("broker.session.timeout.ms", "3600000")]);
    let mut controller = broker.controller_client();
    let epoch = register(&mut controller, &broker, 3, 1).broker_epoch;
    broker.client().create_topic_on("t", &[1]);
    let tools = Tools::of(broker);
    tools.write("topics.json", r#"{"topics":[{"topic":"t"}]}"#);
    let plan = json!({"partitions": [{"topic": "t", "replicas": [1]}]});
    let generate =
        "reassign-partitions --generate --broker-list 1 --topics-to-move-json-file DIR/topics.json";
    tools.check(generate, &json!({"current": plan, "proposed": plan}));

    heartbeat(&mut controller, 3, epoch, 1000, |it| it);
    tools.write("move.json", r#"{"partitions":[{"topic":"t","partition":0,"replicas":[3]}]}"#);
    wait::until(|| {
        tools.run("reassign-partitions --execute --reassignment-json-file DIR/move.json").2 == 0
    });
    let moving = json!({"topic": "t", "partition": 0, "replicas": [3, 1], "adding_replicas": [3], "removing_replicas": [1]});
    tools.check("reassign-partitions --list", &json!([moving]));
    let status = json!({"partitions": [{"status": "in-progress", "target_replicas": [3]}], "are_throttles_cleared": false});
    tools.check("reassign-partitions --verify --reassignment-json-file DIR/move.json", &status);
}

#[test]
fn a_schema_has_its_text_and_a_check_its_verdict() {
    const SUBJECT: &str = "a\"b";
    let mut tools = Tools::start(&[("sordini.registry.listener", "127.0.0.1:0")]);
    let address =
        tools.broker.running.as_ref().and_then(|it| it.registry_address()).expect("it is on");
    let brokers = std::mem::replace(&mut tools.connection, format!("--registry http://{address}"));
    tools.write("int.avsc", r#""int""#);
    tools.write("string.avsc", r#""string""#);
    tools.check("schemas --list", &json!([]));
    let check = format!("schemas --check --subject {SUBJECT} --file DIR/string.avsc");
    tools.check(&check, &json!({"is_compatible": true, "is_new_subject": true}));
    tools.change(&format!("schemas --register --subject {SUBJECT} --file DIR/int.avsc"));
    let (out, err, code) = tools.run(&format!("schemas --delete --subject {SUBJECT} --json"));
    assert!(out.is_empty() && err.starts_with("--json needs") && code == 2, "{out}{err}");
    tools.check("schemas --list", &json!([SUBJECT]));
    tools.check(&format!("schemas --list --subject {SUBJECT}"), &json!([1]));
    let schema = json!({"subject": SUBJECT, "version": 1, "type": "AVRO", "references": [], "schema": r#""int""#});
    tools.check(&format!("schemas --describe --subject {SUBJECT}"), &schema);
    tools.check(
        "schemas --get-compatibility",
        &json!({"subject": null, "compatibility": "BACKWARD"}),
    );
    let (verdict, code) = tools.verdict(&check);
    assert!(
        verdict["is_compatible"] == false && verdict["reasons"][0].is_string() && code == 1,
        "{verdict}"
    );
    tools.connection = brokers;
    tools.check("schemas --audit", &json!({"subject_count": 1, "findings": []}));
}

impl Tools {
    fn start(properties: &[(&str, &str)]) -> Self {
        Self::of(TestBroker::start_with(properties))
    }

    fn of(broker: TestBroker) -> Self {
        let connection = format!("-b {}", broker.address);
        Self { broker, connection, dir: tempfile::tempdir().expect("a directory") }
    }

    /// Asserts that the command succeeds with a document that [`includes`] `expected`, and returns the document. A broker may learn
    /// of a change a moment after the response.
    #[track_caller]
    fn check(&self, command: &str, expected: &Value) -> Value {
        wait::until_ok(|| match self.json(command) {
            found if includes(&found, expected) => Ok(found),
            found => Err(format!("{command}: {found} lacks {expected}")),
        })
    }

    #[track_caller]
    fn json(&self, command: &str) -> Value {
        let (out, err, code) = self.run(&format!("{command} --json"));
        assert_eq!(code, 0, "{command}: {out}{err}");
        parse(&out)
    }

    #[track_caller]
    fn verdict(&self, command: &str) -> (Value, i32) {
        let (out, _, code) = self.run(&format!("{command} --json"));
        (parse(&out), code)
    }

    #[track_caller]
    fn change(&self, command: &str) {
        let (out, err, code) = self.run(command);
        assert_eq!(code, 0, "{command}: {out}{err}");
    }

    fn run(&self, command: &str) -> (String, String, i32) {
        self.run_alone(&format!("{command} {}", self.connection))
    }

    /// Runs the command without the options of the connection.
    fn run_alone(&self, command: &str) -> (String, String, i32) {
        let dir = self.dir.path().to_str().expect("a path in Unicode");
        let words =
            command.split_whitespace().map(|it| it.replace("NAME", NAME).replace("DIR", dir));
        run(&words.collect::<Vec<_>>(), "")
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).expect("a file written");
    }
}

/// The output must be exactly one document, without a character that controls a terminal.
#[track_caller]
fn parse(out: &str) -> Value {
    assert!(!out.trim_end().contains(security::escape::is_special), "{out:?}");
    serde_json::from_str(out).unwrap_or_else(|err| panic!("{err}: {out}"))
}

/// Like equality, except that an object may have more keys than an expected one that is not empty.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) if !expected.is_empty() => {
            expected.iter().all(|(key, value)| found.get(key).is_some_and(|it| includes(it, value)))
        }
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| includes(a, b))
        }
        _ => found == expected,
    }
}
