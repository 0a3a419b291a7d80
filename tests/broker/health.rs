//! `sordini cluster health`.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::{Ipv4Addr, SocketAddr},
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use crate::{
    common::{
        CONTROLLER, TestBroker,
        http::CONSOLE,
        nodes::{Nodes, brokers, store},
        ports::free_address,
        roomy::roomy_dir,
        wait::{until_equal, until_ok},
    },
    console::until_shown,
    tools::run,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");

#[test]
fn the_command_says_what_the_overview_says() {
    let first = start(&[&CONTROLLER[..], &[CONSOLE]].concat());
    let properties = first.properties_of_second();
    let mut second = start(&Vec::from_iter(properties.iter().map(|(key, value)| (*key, &**value))));
    first.client().create_topic_replicated("orders", &[1, 2], &[("min.insync.replicas", "2")]);
    // The second broker serves no console.
    let (code, report) = health(second.address, "--wait");
    assert_eq!((code, &report["status"]), (0, &json!("healthy")), "{report}");
    let counts = json!({"brokers": 2, "running_brokers": 2, "topics": 1, "partitions": 1});
    assert_eq!(report["counts"], counts);
    until_shown(&first.console(), "/", report["findings"][0]["message"].as_str().unwrap());

    second.stop();
    let sentence = "1 partition refuses acks=all: orders-0.";
    until_shown(&first.console(), "/", sentence);
    let (code, report) = health(first.address, "--wait --timeout 5000");
    assert_eq!((code, &report["status"]), (3, &json!("unhealthy")), "{report}");
    let (out, _, code) = run(&["cluster", "health", "-b", &first.address.to_string()], "");
    assert!(code == 3 && out.starts_with("Status: unhealthy\nBrokers: 1 of 2\n"), "{out}");
    assert!(out.contains(sentence), "{out}");
}

#[test]
fn the_findings_on_killed_nodes_say_what_clients_notice_and_what_to_do() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    until_equal(|| brokers(&mut nodes.client(1)), vec![1, 2, 3]);
    nodes.client(1).create_topic_replicated("orders", &[1, 2, 3], &[]);
    let address = nodes.addresses(1)[0];
    let until_found = |address: SocketAddr, cause: &str, effect: &str, action: &str| {
        until_ok(|| {
            let (_, report) = health(address, "--ignore-clients");
            let has = |it: &Value, key: &str, part: &str| {
                it[key].as_str().is_some_and(|text| text.contains(part))
            };
            let mut findings = report["findings"].as_array().unwrap().iter();
            let is_found = findings.any(|it| {
                has(it, "message", cause) && has(it, "effect", effect) && has(it, "action", action)
            });
            is_found.ok_or(format!("{cause}: {report}"))
        });
    };
    nodes.kill(3);
    until_found(address, "Node 3 is away", "", "`sordini cluster decommission --id 3`");
    until_found(
        address,
        "under-replicated: ",
        "stops no read or write",
        "--under-replicated-partitions`",
    );
    // An active controller would miss its majority only after the fetch timeout, which is an hour here.
    let active = nodes.active();
    nodes.kill(active);
    let address = nodes.addresses(if active == 1 { 2 } else { 1 })[0];
    until_found(
        address,
        "controller",
        "Reads and writes fail",
        "Start the controllers that are down",
    );
    let (out, _, _) = run(&["cluster", "health", "-b", &address.to_string()], "");
    assert!(out.contains("\n  Effect: ") && out.contains("\n  What to do: "), "{out}");
}

#[test]
fn settings_that_differ_between_nodes_are_named_and_stop_no_rolling_restart() {
    let own =
        [("log.retention.hours", "1"), ("log.segment.bytes", "2097152"), ("num.io.threads", "3")];
    let first = start(&[&CONTROLLER[..], &own].concat());
    let properties = first.properties_of_second();
    let mut properties = Vec::from_iter(properties.iter().map(|(key, value)| (*key, &**value)));
    properties.extend([("log.retention.ms", "3600000"), ("offsets.retention.minutes", "5")]);
    let second = start(&properties);
    let (code, report) = health(second.address, "--wait");
    let messages = report["findings"].as_array().unwrap().iter();
    let messages = messages.map(|it| it["message"].as_str().unwrap());
    let differences = Vec::from_iter(messages.filter(|it| it.contains("differs between nodes")));
    assert!(code == 0 && differences.len() == 2, "{report}");
    assert_eq!(
        differences[0],
        "The setting log.segment.bytes differs between nodes: it is 1073741824 on node 2, and 2097152 on node 1."
    );
    assert!(differences[1].contains("offsets.retention.minutes"), "{report}");
}

#[test]
fn a_refused_client_makes_the_cluster_unhealthy_unless_clients_are_ignored() {
    let broker = start(&[]);
    broker.client().create_topic("orders", 1);
    let address = broker.address;
    let typo = format!("configs -b {address} --topic orders --alter --add-config retention.ms=abc");
    assert_eq!(run(&Vec::from_iter(typo.split(' ')), "").2, 1);
    assert_eq!(health(address, "").0, 3);
    let (code, report) = health(address, "--wait --ignore-clients");
    assert!(code == 0 && report.to_string().contains("no node or topic has a warning"), "{report}");
}

#[test]
fn a_cluster_that_is_not_there_is_unknown_and_is_waited_for() {
    let address = free_address(Ipv4Addr::LOCALHOST);
    for options in ["", "--wait --timeout 100"] {
        let (code, report) = health(address, options);
        assert_eq!((code, &report["status"]), (1, &json!("unknown")), "{report}");
    }
    let mut command = Command::new(PROGRAM);
    command.args(["cluster", "health", "--wait", "-b", &address.to_string()]).env_clear();
    let mut waiting = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = BufReader::new(waiting.stderr.take().unwrap()).lines();
    assert!(errors.next().unwrap().unwrap().starts_with("Waiting for up to 60000 ms."));
    let _broker = start(&[("listeners", &format!("PLAINTEXT://{address}"))]);
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn a_cluster_is_healthy_only_for_a_caller_who_may_see_all_of_it() {
    let keystore = store("server-all.pem");
    let broker = start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "listener.name.sasl_ssl.plain.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=secret;",
        ),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
        crate::registry::security::AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
    ]);
    broker.client().create_topic("orders", 1);
    let secured = broker.running.as_ref().unwrap().address("SASL_SSL").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("alice.properties");
    let properties = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=secret\n\
         ssl.endpoint.identification.algorithm=\nssl.truststore.location={}",
        store("ca.pem")
    );
    fs::write(&file, properties).unwrap();
    let until_reported = |expected_code: i32, part: &str| {
        until_ok(|| match health(secured, &format!("-c {}", file.display())) {
            (code, report) if code == expected_code && report.to_string().contains(part) => Ok(()),
            (code, report) => Err(format!("{code}, without {part:?}: {report}")),
        });
    };
    let add = |acl: &str| {
        let line = format!("acls -b {} --add --operation Describe {acl}", broker.address);
        assert_eq!(run(&Vec::from_iter(line.split(' ')), "").2, 0, "{acl}");
    };
    until_reported(1, "This needs DESCRIBE on the cluster.");
    add("--allow-principal User:alice --cluster");
    until_reported(1, "This needs DESCRIBE on all topics, all groups, all transactional ids.");
    add("--allow-principal User:alice --topic * --group * --transactional-id *");
    until_reported(0, "The cluster is healthy");
    add("--deny-principal User:alice --group billing");
    until_reported(1, "This needs DESCRIBE on all groups.");
}

fn start(properties: &[(&str, &str)]) -> TestBroker {
    TestBroker::start_in(roomy_dir(), properties)
}

/// The exit code and the JSON document.
pub(crate) fn health(address: SocketAddr, options: &str) -> (i32, Value) {
    let line = format!("cluster health --json -b {address} {options}");
    let (out, err, code) = run(&Vec::from_iter(line.split_whitespace()), "");
    (code, out.parse().unwrap_or_else(|_| panic!("{out}{err}")))
}
