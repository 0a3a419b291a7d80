//! `sordini schemas`, and `produce` and `consume` with `--registry`, against a broker that serves the registry.

use std::{fs, net::SocketAddr};

use protocol::batch::BatchBuilder;
use tokio::net::TcpSocket;

use crate::{
    common::{TestBroker, nodes::store},
    tools::run,
};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;

const TOKEN_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=alice;";

/// A topic's schema, which refers to a second one, which refers to a third.
struct Chain {
    extension: &'static str,
    /// The name in a reference and the text of each, from the innermost on.
    schemas: [(&'static str, &'static str); 3],
    line: &'static str,
    wrong_line: &'static str,
}

#[test]
fn avro_is_written_and_read_as_json() {
    round_trip(&Chain {
        extension: "avsc",
        schemas: [
            ("shop.Land", r#"{"type":"enum","name":"shop.Land","symbols":["DE","FR"]}"#),
            (
                "shop.Address",
                r#"{"type":"record","name":"shop.Address","fields":[{"name":"land","type":"Land"}]}"#,
            ),
            (
                "",
                r#"{"type":"record","name":"shop.Order","fields":[{"name":"id","type":"long"},{"name":"to","type":"Address"}]}"#,
            ),
        ],
        line: r#"{"id":9007199254740993,"to":{"land":"FR"}}"#,
        wrong_line: r#"{"id":1,"to":{"land":"Atlantis"}}"#,
    });
}

#[test]
fn protobuf_is_written_and_read_as_json() {
    round_trip(&Chain {
        extension: "proto",
        schemas: [
            ("a/land.proto", "syntax = 'proto3'; enum Land { DE = 0; FR = 1; }"),
            (
                "a/address.proto",
                "syntax = 'proto3'; import 'a/land.proto'; message Address { Land land = 1; }",
            ),
            (
                "",
                "syntax = 'proto3'; import 'a/address.proto'; message Order { int64 id = 1; Address to = 2; }",
            ),
        ],
        line: r#"{"id":"9007199254740993","to":{"land":"FR"}}"#,
        wrong_line: r#"{"id":1,"to":{"land":"Atlantis"}}"#,
    });
}

#[test]
fn json_schema_is_written_and_read_as_json() {
    round_trip(&Chain {
        extension: "json",
        schemas: [
            ("land.json", r#"{"enum":["DE","FR"]}"#),
            ("address.json", r#"{"properties":{"land":{"$ref":"land.json"}}}"#),
            ("", r#"{"properties":{"to":{"$ref":"address.json"}}}"#),
        ],
        line: r#"{"id":9007199254740993,"to":{"land":"FR"}}"#,
        wrong_line: r#"{"id":1,"to":{"land":"Atlantis"}}"#,
    });
}

#[track_caller]
fn round_trip(chain: &Chain) {
    let shell = Shell::start(&[]);
    let mut reference = String::new();
    for (subject, (name, text)) in ["land", "address", "t-value"].iter().zip(chain.schemas) {
        let file = shell.file(&format!("{subject}.{}", chain.extension), text);
        let register = format!("schemas --register --subject {subject} --file {file} {reference}");
        shell.succeeds(&register, "");
        reference = format!("--reference {name}={subject}:1");
    }
    let Chain { line, wrong_line, .. } = chain;
    let input = format!("\u{feff}{line}\r\n\r\n{wrong_line}\n{line}\n");
    let said = shell.fails("produce --topic t", &input, 1);
    let refusal = "The value on line 3 does not fit schema 3: ";
    assert!(said.starts_with(refusal), "{said}");
    assert_eq!(shell.records("t"), 1);
    assert_eq!(shell.consume("t", 1, ""), format!("{line}\n"));
}

#[test]
fn a_subject_is_registered_listed_described_and_deleted() {
    let shell = Shell::start(&[]);
    let schemas = |options: &str| shell.succeeds(&format!("schemas {options}"), "");
    let register = "schemas --register --subject a/b --type avro --file -";
    shell.succeeds(register, r#""int""#);
    assert_eq!(
        shell.succeeds(register, r#"["int", "null"]"#),
        "The schema has id 2 and is version 2 of subject a/b.\n"
    );
    assert_eq!(schemas("--list"), "a/b\n");
    assert_eq!(
        schemas("--describe --subject a/b --version 1"),
        "Subject: a/b\nVersion: 1\nId: 1\nType: AVRO\n\n\"int\"\n"
    );
    let latest = schemas("--describe --subject a/b --schema-only");
    assert_eq!(latest, "[\n  \"int\",\n  \"null\"\n]\n");
    assert_eq!(schemas("--describe --id 2 --schema-only"), latest);

    for unclear in ["--id 2", "--version latest"] {
        shell.fails(&format!("schemas --delete --subject a/b {unclear}"), "", 2);
    }
    assert_eq!(
        schemas("--delete --subject a/b --version 2"),
        "Soft-deleted version 2 of subject a/b.\n"
    );
    assert_eq!(schemas("--list --subject a/b"), "1\n");
    assert_eq!(schemas("--list --subject a/b --include-deleted"), "1\n2\n");
    schemas("--delete --subject a/b");
    assert_eq!(
        schemas("--delete --subject a/b --permanent"),
        "Permanently deleted versions 1, 2 of subject a/b.\n"
    );
    assert_eq!(schemas("--list --include-deleted"), "");
}

#[test]
fn the_exit_code_of_a_check_tells_a_bad_schema_from_any_other_failure() {
    let shell = Shell::start(&[]);
    let options = "--subject s --type AVRO --file -";
    let check = format!("schemas --check {options}");
    let register = format!("schemas --register {options}");
    assert!(shell.succeeds(&check, ORDER).contains("does not exist"));
    shell.fails(&check, "{", 1);
    shell.succeeds(&register, ORDER);
    assert!(shell.succeeds(&check, ORDER).contains("is compatible"));

    let renamed = ORDER.replace("id", "number");
    let said = shell.fails(&check, &renamed, 1);
    assert!(said.contains("not compatible") && said.contains("number"), "{said}");
    shell.fails(&register, &renamed, 1);
    shell.fails(&register, "{", 1);
    for other in [
        format!("{check} --version 7"),
        format!("{check} --no-such-option"),
        format!("{check} --list"),
        "schemas --check --subject s --file -".to_owned(),
        "schemas --check --subject s --file missing.avsc".to_owned(),
    ] {
        shell.fails(&other, ORDER, 2);
    }

    shell.succeeds("schemas --set-compatibility none --subject s", "");
    shell.succeeds(&check, &renamed);
    let level = |options| shell.succeeds(&format!("schemas --get-compatibility {options}"), "");
    assert_eq!([level("--subject s"), level("")], ["NONE\n", "BACKWARD\n"]);
}

#[test]
fn the_next_url_is_tried_when_one_cannot_be_reached() {
    let mut shell = Shell::start(&[]);
    let (_socket, closed) = closed_port();
    let working = std::mem::replace(&mut shell.url, format!("http://me:geheim@{closed}"));
    let said = shell.fails("schemas --list", "", 2);
    assert!(said.contains(&closed.to_string()) && !said.contains("geheim"), "{said}");
    shell.url = format!("{},{working}", shell.url);
    shell.succeeds("schemas --list", "");
}

#[test]
fn keys_have_a_schema_if_their_subject_exists() {
    let shell = Shell::start(&[]);
    shell.register("t-value", "AVRO", ORDER);
    let produce = "produce --topic t --property parse.key=true --property null.marker=NULL";
    shell.succeeds(produce, "plain\t{\"id\": 1}\n");
    shell.fails(&format!("{produce} --key-subject t-key"), "", 1);
    shell.register("t-key", "AVRO", r#""string""#);
    shell.succeeds(produce, "\"\\u0061\"\tNULL\n");
    assert_eq!(
        shell.consume("t", 2, "--property print.key=true"),
        "plain\t{\"id\":1}\n\"a\"\tnull\n"
    );
}

#[test]
fn a_schema_is_chosen_by_subject_id_or_message() {
    let shell = Shell::start(&[]);
    let proto =
        "syntax = 'proto3'; package p; message A {} message B { message C { int32 c = 1; } }";
    shell.register("other", "AVRO", r#""int""#);
    shell.register("t-value", "PROTOBUF", proto);
    shell.succeeds("produce --topic t --value-subject other", "1\n");
    shell.succeeds("produce --topic t --value-schema-id 1", "2\n");
    shell.succeeds("produce --topic t --value-message p.B.C", "{\"c\":3}\n");
    let said = shell.fails("produce --topic t --value-message p.D", "{}\n", 1);
    assert_eq!(said, "Schema 2 has no Protobuf message p.D\n");
    assert_eq!(shell.consume("t", 3, ""), "1\n2\n{\"c\":3}\n");
}

#[test]
fn a_record_that_cannot_be_decoded_is_named_and_skipped_only_on_request() {
    let mut shell = Shell::start(&[]);
    shell.register("t-value", "AVRO", ORDER);
    let mut batch = BatchBuilder::new();
    let header = (&b"__value_schema_id"[..], Some(&[0, 0, 0, 0, 1][..]));
    batch.push(0, None, Some(&[2]), &[header]);
    for value in [&b"text"[..], &[0, 0, 0, 0, 1], &[0, 0, 0, 0, 9], &[0, 0, 0, 0, 1, 4]] {
        batch.push(0, None, Some(value), &[]);
    }
    let mut client = shell.broker.client();
    client.create_topic("t", 1);
    client.produce("t", 0, batch.build().expect("a batch").bytes().clone());

    let consume = "consume --topic t --from-beginning --max-messages 5";
    let (out, err, code) = shell.run(consume, "");
    assert_eq!((&*out, code), ("{\"id\":1}\ntext\n", 1));
    assert!(err.contains("the value at offset 2 of t-0: schema 1: "), "{err}");

    let skipping = format!("{consume} --skip-message-on-error");
    let (out, err, code) = shell.run(&skipping, "");
    assert_eq!((&*out, code), ("{\"id\":1}\ntext\n{\"id\":2}\n", 0));
    assert!(err.contains("offset 3 of t-0: schema 9: the registry does not have it"), "{err}");

    // The records are good, so an outage of the registry must not skip them.
    let (_socket, closed) = closed_port();
    shell.url = format!("http://{closed}");
    let said = shell.fails(&skipping, "", 1);
    assert!(said.contains("a total of 0 messages"), "{said}");
}

#[test]
fn a_property_of_confluents_tools_gets_a_warning() {
    let broker = TestBroker::start();
    let property = "--property schema.registry.url=http://localhost:8081";
    for tool in ["produce", "consume --from-beginning --max-messages 1"] {
        let line = format!("{tool} -b {} --topic t {property}", broker.address);
        let (_, said, code) = run(&line.split(' ').collect::<Vec<_>>(), "1\n");
        assert!(code == 0 && said.contains("--registry"), "{tool}: {said}");
    }
}

#[test]
fn the_brokers_reason_against_a_record_is_shown_with_its_line() {
    let shell = Shell::start(&[]);
    let compact = [("cleanup.policy", "compact")];
    shell.broker.client().create_topic_with("t", 1, &compact);
    shell.register("t-value", "AVRO", r#""int""#);
    let produce =
        "produce --topic t --property parse.key=true --property ignore.error=true --timeout 60000";
    let said = shell.fails(produce, "k\t1\n\n2\n", 1);
    for reason in [
        "InvalidRecordException: line 1: another record of its batch is invalid",
        "InvalidRecordException: line 3: Compacted topic cannot accept message without key",
    ] {
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn the_kafka_account_and_its_stores_also_serve_the_registry() {
    let (keystore, truststore) = (store("keytool.jks"), store("trust.jks"));
    let jaas =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"geheim\";";
    let mut shell = Shell::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SAFE://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SAFE:SASL_SSL,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
        ("listener.name.safe.plain.sasl.jaas.config", jaas),
        ("listener.name.safe.oauthbearer.sasl.jaas.config", TOKEN_MODULE),
        ("listener.name.safe.ssl.client.auth", "required"),
        ("ssl.keystore.location", &keystore),
        ("ssl.keystore.password", "changeit"),
        ("ssl.truststore.location", &truststore),
        ("sordini.registry.security.listener", "SAFE"),
    ]);
    shell.url = shell.url.replace("http:", "https:");
    let stores = |prefix: &str| {
        format!(
            "{prefix}ssl.truststore.location={truststore}\n{prefix}ssl.keystore.location={keystore}\n\
             {prefix}ssl.keystore.password=changeit\n"
        )
    };
    let (kafka, own) = (stores(""), stores("schema.registry."));
    let plain = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=geheim";
    let token = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config=";
    for (properties, refusal) in [
        (format!("{kafka}{plain}"), None),
        (format!("{kafka}{token}{TOKEN_MODULE}"), None),
        (format!("{own}basic.auth.user.info=alice:geheim"), None),
        (format!("{own}basic.auth.user.info=alice:geheim2"), Some("401")),
        (own.clone(), Some("Set basic.auth.user.info")),
        (format!("ssl.truststore.location={truststore}\n{plain}"), Some("not available")),
    ] {
        let file = shell.file("client.properties", &properties);
        let (_, err, code) = shell.run(&format!("schemas --list --command-config {file}"), "");
        assert_eq!(code, refusal.map_or(0, |_| 2), "{properties}: {err}");
        assert!(err.contains(refusal.unwrap_or_default()) && !err.contains("geheim"), "{err}");
    }
}

/// A broker, and the tools aimed at it and at its registry.
#[test]
fn an_audit_lists_what_would_break_and_succeeds_only_without_findings() {
    let broker = TestBroker::start_with(&[]);
    let (mut client, address) = (broker.client(), broker.address.to_string());
    let audit =
        |topic| run(&["schemas", "--audit", "--bootstrap-server", &address, "--topic", topic], "");
    assert_eq!(audit("_schemas").2, 2);
    client.create_topic_with("_schemas", 1, &[("cleanup.policy", "compact")]);
    assert_eq!(audit("_schemas").2, 0);

    let mut append = |version: i32, value: &str| {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"s","version":{version},"magic":1}}"#);
        let mut batch = BatchBuilder::new();
        batch.push(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
        client.produce("_schemas", 0, batch.build().expect("a batch").bytes().clone());
    };
    append(1, r#"{"id":1,"schema":"\"int\""}"#);
    let summary =
        "The topic _schemas has 1 subjects, 1 live versions and 1 ids. Nothing would break.\n";
    assert_eq!(audit("_schemas"), (summary.to_owned(), String::new(), 0));

    append(2, r#"{"id":2,"schema":"\"integer\""}"#);
    append(3, r#"{"id":1,"schema":"\"long\""}"#);
    let (out, _, code) = audit("_schemas");
    assert_eq!((out.lines().count(), code), (3, 1), "{out}");
    assert!(out.contains("offset 2 would be skipped: the id 1 already stands"), "{out}");
    assert!(out.contains("Version 2 of subject s (id 2) would not parse"), "{out}");

    client.create_topic("other", 2);
    let (out, _, code) = audit("other");
    assert!(code == 1 && out.contains("2 partitions") && out.contains("cleanup.policy"), "{out}");
}

struct Shell {
    broker: TestBroker,
    url: String,
}

impl Shell {
    fn start(properties: &[(&str, &str)]) -> Self {
        let listener = [("sordini.registry.listener", "127.0.0.1:0")];
        let broker = TestBroker::start_with(&[&listener, properties].concat());
        let running = broker.running.as_ref().expect("it runs");
        let url = format!("http://{}", running.registry_address().expect("it is on"));
        Self { broker, url }
    }

    /// Standard output, standard error and the exit code.
    fn run(&self, command: &str, input: &str) -> (String, String, i32) {
        let mut line = format!("{command} --registry {}", self.url);
        if !command.starts_with("schemas") {
            line += &format!(" --bootstrap-server {}", self.broker.address);
        }
        run(&line.split_whitespace().collect::<Vec<_>>(), input)
    }

    #[track_caller]
    fn succeeds(&self, command: &str, input: &str) -> String {
        let (out, err, code) = self.run(command, input);
        assert_eq!(code, 0, "{command}: {out}{err}");
        out
    }

    /// Returns both streams.
    #[track_caller]
    fn fails(&self, command: &str, input: &str, expected: i32) -> String {
        let (out, err, code) = self.run(command, input);
        assert_eq!(code, expected, "{command}: {out}{err}");
        out + &err
    }

    #[track_caller]
    fn register(&self, subject: &str, format: &str, text: &str) {
        let command = format!("schemas --register --subject {subject} --type {format} --file -");
        self.succeeds(&command, text);
    }

    #[track_caller]
    fn consume(&self, topic: &str, count: usize, options: &str) -> String {
        let limits = format!("--from-beginning --max-messages {count} --timeout-ms 60000");
        self.succeeds(&format!("consume --topic {topic} {limits} {options}"), "")
    }

    fn records(&self, topic: &str) -> i64 {
        self.broker.client().fetch(topic, 0, 0).responses[0].partitions[0].high_watermark
    }

    /// Writes a file, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.broker.dir.path().join(name);
        fs::write(&path, text).expect("a file written");
        path.display().to_string()
    }
}

/// An address that refuses connections for as long as its socket lives.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = socket.local_addr().expect("it is bound");
    (socket, address)
}
