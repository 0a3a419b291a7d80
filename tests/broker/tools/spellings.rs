//! Command lines as scripts have them for Apache Kafka's tools. What those accept was tried with Kafka 4.4.0.

use std::process::Command;

use crate::common::TestBroker;

#[test]
fn a_server_may_have_a_protocol_and_no_host() {
    let broker = TestBroker::start();
    broker.client().create_topic("orders", 1);
    for host in ["PLAINTEXT://127.0.0.1", "SASL_SSL://", "", "[127.0.0.1]"] {
        let server = format!("--bootstrap-server {host}:{}", broker.address.port());
        assert_eq!(run(&format!("topics {server} --list")), (0, "orders\n".into()));
        for tool in ["cluster cluster-id", "produce --topic orders", "groups --list"] {
            assert_eq!(run(&format!("{tool} {server}")).0, 0, "{tool} {server}");
        }
    }
}

#[test]
fn options_are_spelled_in_all_ways_of_kafkas_parser() {
    let broker = TestBroker::start();
    let topics = |rest: &str| run(&format!("topics -bootstrap-server {} {rest}", broker.address));
    for line in [
        "-create -topic a",
        "--create -topic=b",
        "--create --topic -x",
        "--create --create --topic d",
        "--create=true --topic e",
    ] {
        assert_eq!(topics(line).0, 0, "{line}");
    }
    let (code, printed) = topics("--create --topic f --if-not-exists true");
    assert!(code == 0 && printed.contains("ignored"), "{printed}");
    // Kafka's parser would delete the topic for the first two, and create one called `--wait` for the last.
    for line in ["--delete=false --topic a", "--delete False --topic a", "--create --topic --wait"]
    {
        assert_eq!(topics(line).0, 1, "{line}");
    }
    assert_eq!(topics("-list"), (0, "-x\na\nb\nd\ne\nf\n".into()));
    let short = format!("cluster cluster-id -b {}", broker.address);
    assert_eq!(run(&short).0, 0);
}

#[test]
fn the_connection_may_stand_before_or_after_a_subcommand() {
    let broker = TestBroker::start();
    for (tool, action) in [
        ("cluster", "list-endpoints --include-fenced-brokers"),
        ("features", "describe"),
        ("metadata-quorum", "describe --status"),
        ("migrate", "status"),
        ("tiered", "verify"),
        ("transactions", "list"),
    ] {
        for option in ["--bootstrap-server ", "--bootstrap-server=", "-b "] {
            let server = format!("{option}{}", broker.address);
            let before = run(&format!("{tool} {server} {action}"));
            let after = run(&format!("{tool} {action} {server}"));
            for (code, printed) in [before, after] {
                // This broker has no bucket, and is in no migration.
                let may_fail = ["migrate", "tiered"].contains(&tool);
                assert!(code == 0 || may_fail, "{tool} {server}: {printed}");
                assert!(!printed.contains("Usage:"), "{tool} {server}: {printed}");
            }
        }
    }
}

#[test]
fn api_versions_succeeds_although_a_broker_cannot_be_reached() {
    let broker = TestBroker::start_with(&[("advertised.listeners", "PLAINTEXT://127.0.0.1:1")]);
    let (code, printed) = run(&format!("api-versions --bootstrap-server {}", broker.address));
    let line = "127.0.0.1:1 (id: 1 rack: null isFenced: false) -> ERROR: ";
    assert!(code == 0 && printed.starts_with(line), "{printed}");
    assert_eq!(run("api-versions --bootstrap-server 127.0.0.1:1").0, 1);
}

#[test]
fn a_tool_is_suggested_for_kafkas_name_and_for_a_typo() {
    for (typed, meant) in [
        ("consumer-groups --bootstrap-server :1 --list", "groups"),
        ("kafka-console-producer.sh --topic a", "produce"),
        ("topic --bootstrap-server :1 --list", "topics"),
        ("topic list", "topics"),
        ("gruops", "groups"),
    ] {
        let (code, printed) = run(typed);
        let suggests = printed.contains(&format!("`sordini {meant}`"));
        assert!(code == 2 && suggests, "{typed}: {printed}");
    }
}

/// The exit code, and standard output followed by standard error.
fn run(line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let output = command.args(line.split(' ')).env_clear().output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), printed.unwrap())
}
