//! The credentials and permissions of a mirror at its source, and those of its operator.

use std::{collections::BTreeMap, net::SocketAddr};

use client::mirrors::CreateMirror;

use super::{
    failover::until_drain_names,
    site::{Site, assert_has, assert_refused, commit_at, run_at},
};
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
    let allow = |words| change_acl(&source, "--add --allow-principal", words);
    copy.connect(address, &credentials(PASSWORD));
    assert_refused(copy.try_mirror("--start --topics t"), "DESCRIBE on the topic t.");
    allow("--topic t --operation Describe");
    assert_refused(
        copy.try_mirror("--start --topics t.*"),
        "DESCRIBE on the topics with the prefix 't'",
    );
    assert_refused(copy.try_mirror("--start --topics t"), "DESCRIBE on all groups");
    allow("--group * --operation Describe");
    copy.mirror("--start --topics t");
    copy.until_described("/held_back_by", "DESCRIBE_CONFIGS");
    allow("--topic t --operation DescribeConfigs");
    copy.until_described("/partitions/0/error", "denies the mirror's user READ");
    allow("--topic t --operation Read");
    until_equal(|| copy.read("t").join(" "), "a b c".to_owned());
}

#[test]
fn a_drain_fails_if_the_source_may_hide_a_group_or_a_topic() {
    let (source, address) = secure_source("User:ANONYMOUS");
    let copy = Site::new();
    commit_at(&[(1, source.address)].into(), "job", "t", 2);
    change_acl(&source, "--add --allow-principal", "--topic * --group * --operation All");
    copy.connect(address, &credentials(PASSWORD));
    copy.mirror("--start --topics t,later");

    for (resource, why) in
        [("--group *", "DESCRIBE on all groups"), ("--topic later", "DESCRIBE on the topic later")]
    {
        let acl = format!("{resource} --operation Describe");
        change_acl(&source, "--add --deny-principal", &acl);
        assert_refused(copy.try_mirror("--stop --drain --topics .*"), why);
        change_acl(&source, "--remove --force --deny-principal", &acl);
    }
    copy.mirror("--stop --drain --topics .*");
    assert_eq!(copy.committed("job", "t").0, 2);
}

#[test]
fn a_group_that_the_user_may_not_describe_is_named_and_holds_back_no_other() {
    let (source, address) = secure_source("User:ANONYMOUS");
    let copy = Site::new();
    for group in ["job", "secret"] {
        commit_at(&[(1, source.address)].into(), group, "t", 2);
    }
    change_acl(&source, "--add --allow-principal", "--topic * --operation All");
    change_acl(&source, "--add --allow-principal", "--cluster --group job --operation Describe");
    copy.connect(address, &credentials(PASSWORD));
    copy.mirror("--start --topics t");
    copy.until_committed("job", "t", 2);
    assert_has(
        &copy.until_recovery_point()["warnings"].to_string(),
        "DESCRIBE on the group secret",
    );
    until_drain_names(&copy, "DESCRIBE on the group secret");

    copy.connect(address, &format!("{}\ngroups.exclude=secret", credentials(PASSWORD)));
    copy.mirror("--stop --drain --topics t");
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

#[test]
fn the_metadata_log_does_not_reveal_the_password_to_a_peer_of_the_controller() {
    let broker = TestBroker::start_with_controller(&[]);
    let nowhere = SocketAddr::from(([127, 0, 0, 1], crate::common::peers::closed_port()));
    create_at(&broker, nowhere).unwrap();
    run_at(broker.address, "cluster-mirrors", "--mirror m --delete").unwrap();

    let mut controller = broker.controller_client();
    let mut fetch = |leader_epoch| {
        let mut request = crate::common::fetch_request("__cluster_metadata", 0, 0);
        let partition = &mut request.topics[0].partitions[0];
        (partition.current_leader_epoch, partition.last_fetched_epoch) = (leader_epoch, 0);
        controller.call(12, &request).responses.remove(0).partitions.remove(0)
    };
    let leader_epoch = fetch(0).current_leader.leader_epoch;
    let log = fetch(leader_epoch).records.unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    assert_has(&log, "SCRAM-SHA-512");
    assert!(!log.contains(PASSWORD));
}

#[test]
fn several_brokers_need_the_same_secret_for_a_password() {
    const SECRET: &str = "sordini.mirror.secret";
    let (_source, address) = secure_source("User:ANONYMOUS;User:mirror");
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[(SECRET, "a secret that only this broker has")]);
    assert_refused(create_at(&first, address), SECRET);

    assert_eq!(create_at(&second, address).unwrap(), "", "it reaches the source");
    let start = serde_json::json!({"mirror": "m", "topics": "t"});
    let start: client::mirrors::StartMirror = serde_json::from_value(start).expect("a call");
    let started = first.client().own_call(start).expect("the pattern is stored");
    assert_has(&started.warnings.concat(), "cannot decrypt the mirror's credentials");
}

/// Creates the mirror `m` with [`PASSWORD`] by a call to this very broker. Returns the warnings, or the refusal.
fn create_at(broker: &TestBroker, source: SocketAddr) -> Result<String, String> {
    let connection = [
        ("bootstrap.servers", source.to_string()),
        ("security.protocol", "SASL_SSL".to_owned()),
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.certificates", std::fs::read_to_string(store("ca.pem")).expect("a file")),
        ("sasl.mechanism", "SCRAM-SHA-512".to_owned()),
        ("sasl.username", "mirror".to_owned()),
        ("sasl.password", PASSWORD.to_owned()),
    ];
    let connection = BTreeMap::from(connection.map(|(key, value)| (key.to_owned(), value)));
    let created = broker.client().own_call(CreateMirror { mirror: "m".to_owned(), connection });
    created.map(|it| it.warnings.concat()).map_err(|refusal| refusal.to_string())
}

/// Adds or removes an ACL of the user `mirror`. `action` ends with the option that takes the principal.
fn change_acl(source: &TestBroker, action: &str, words: &str) {
    run_at(source.address, "acls", &format!("{action} User:mirror {words}")).unwrap();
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
