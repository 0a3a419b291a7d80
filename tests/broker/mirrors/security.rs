//! The credentials and permissions of a mirror at its source, and those of its operator.

use std::{collections::BTreeMap, net::SocketAddr};

use client::mirrors::CreateMirror;

use super::site::{Site, assert_has, assert_refused, run_at};
use crate::{
    common::{
        TestBroker, batch,
        http::{CONSOLE, Http},
        nodes::store,
        wait::{until, until_equal},
    },
    console::until_shown,
    registry::security::{AUTHORIZER, set_password},
};

const PASSWORD: &str = "geheim-right";

#[test]
fn a_wrong_password_is_named_and_can_be_corrected_and_no_secret_is_shown() {
    let (source, address) = secure_source("User:ANONYMOUS;User:mirror");
    let (copy, console) = Site::with_listener(CONSOLE.0);
    let console = Http::new(console);
    let mut shown = vec![
        copy.connect(address, &credentials("geheim-wrong")),
        copy.mirror("--start --topics t"),
    ];
    assert_has(&shown[0], "uthentication");
    shown.push(copy.until_described("/held_back_by", "uthentication").to_string());
    shown.push(until_shown(&console, "/topics/mirror?name=m", "uthentication"));

    shown.push(copy.connect(address, &credentials(PASSWORD)));
    until_equal(|| copy.read("t").join(" "), "a b c".to_owned());
    drop(source);

    shown.extend([
        copy.mirror("--describe"),
        copy.run("cluster-mirrors", "--list --json").unwrap(),
        copy.run("configs", "--describe --entity-type topics --all").unwrap(),
        copy.run("configs", "--describe --entity-type brokers --all").unwrap(),
        until_shown(&console, "/topics/mirrors", &address.to_string()),
        until_shown(&console, "/topics/mirror?name=m", "MIRRORING"),
        until_shown(&console, "/access/audit", "sasl.password"),
        copy.nodes.log(1),
    ]);
    for text in shown {
        assert!(!text.contains("geheim"), "{text}");
    }
}

#[test]
fn each_missing_permission_at_the_source_is_named() {
    let (source, address) = secure_source("User:ANONYMOUS");
    let copy = Site::new();
    let allow = |words: &str| {
        run_at(source.address, "acls", &format!("--add --allow-principal User:mirror {words}"))
            .unwrap()
    };
    copy.connect(address, &credentials(PASSWORD));
    assert_has(&copy.mirror("--start --topics t"), "does not let the mirror describe them: t");

    allow("--topic t --operation Describe");
    copy.until_described("/held_back_by", "DESCRIBE_CONFIGS");
    allow("--topic t --operation DescribeConfigs");
    copy.until_described("/partitions/0/error", "denies the mirror's user READ");
    allow("--topic t --operation Read");
    until_equal(|| copy.read("t").join(" "), "a b c".to_owned());
}

#[test]
fn a_change_needs_alter_on_the_cluster_and_a_description_only_describe() {
    let site = Site::with(&[
        &format!("{}={}", AUTHORIZER.0, AUTHORIZER.1),
        "allow.everyone.if.no.acl.found=true",
    ]);
    let source = site.nodes.free_address(1);
    site.connect(source, "");
    site.run("acls", "--add --allow-principal User:ANONYMOUS --cluster --operation Describe --operation ClusterAction").unwrap();
    let create =
        format!("--create --mirror-config {}", site.file(&format!("bootstrap.servers={source}")));
    until(|| site.try_mirror(&create).is_err());
    for words in [
        &create,
        "--start --topics t",
        "--stop --topics t",
        "--stop --drain --topics t",
        "--delete",
    ] {
        assert_refused(site.try_mirror(words), "needs ALTER on the cluster");
    }
    assert_has(&site.mirror("--describe"), &source.to_string());
}

#[test]
fn a_broker_refuses_the_path_of_a_store() {
    let site = Site::new();
    for key in ["ssl.truststore.location", "ssl.keystore.location"] {
        let connection = [
            ("bootstrap.servers", site.servers()),
            ("security.protocol", "SSL".to_owned()),
            (key, store("server-all.pem")),
        ];
        let connection = BTreeMap::from(connection.map(|(key, value)| (key.to_owned(), value)));
        let call = CreateMirror { mirror: "m".to_owned(), connection };
        let refusal = site.client().own_call(call).expect_err("it is refused");
        assert_has(&refusal.to_string(), &format!("no setting {key}"));
    }
    assert_refused(site.try_mirror("--describe"), "There is no mirror 'm'");
}

/// A broker with the topic `t` and the user `mirror`, and the address of its listener with TLS and SCRAM.
fn secure_source(super_users: &str) -> (TestBroker, SocketAddr) {
    let broker = TestBroker::start_with(&[
        AUTHORIZER,
        ("super.users", super_users),
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("ssl.keystore.location", &store("server-all.pem")),
        ("log.retention.ms", "-1"),
    ]);
    let mut client = broker.client();
    set_password(&mut client, "mirror", PASSWORD);
    client.create_topic("t", 1);
    assert_eq!(
        client.produce("t", 0, batch(&["a", "b", "c"])).responses[0].partition_responses[0]
            .error_code,
        0
    );
    let address =
        broker.running.as_ref().and_then(|it| it.address("SASL_SSL")).expect("it is bound");
    (broker, address)
}

fn credentials(password: &str) -> String {
    format!(
        "security.protocol=SASL_SSL
         ssl.truststore.location={}
         sasl.mechanism=SCRAM-SHA-512
         sasl.username=mirror
         sasl.password={password}",
        store("ca.pem")
    )
}
