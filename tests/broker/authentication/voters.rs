//! Raft's messages between controllers need what other requests need: a session that has not ended, and CLUSTER_ACTION.

use std::{fs, process::Command};

use controller::quorum::network::KEYS;
use kafka_protocol::messages::{CreateAclsRequest, create_acls_request::AclCreation};

use super::{log_in, login};
use crate::common::{
    Client, framed,
    nodes::{METADATA, Nodes, brokers, quorum},
    wait::{WAIT_TIMEOUT, until_within},
};

const SHORT_SESSIONS: &str = "connections.max.reauth.ms=2000";

#[test]
fn the_session_of_another_controller_ends_and_the_quorum_goes_on() {
    let mut cluster = Nodes::new();
    // It waits for the others, and serves nothing but Raft's messages.
    start(&mut cluster, 1, &[SHORT_SESSIONS]);
    until_closed(served(&cluster, "node"));

    for id in [2, 3] {
        start(&mut cluster, id, &[SHORT_SESSIONS]);
    }
    cluster.until("all serve", 1, |client| brokers(client) == [1, 2, 3]);
    let epoch = quorum(&mut cluster.client(1)).leader_epoch;
    until_closed(served(&cluster, "node"));
    cluster.create("after", 1);
    assert_eq!(quorum(&mut cluster.client(1)).leader_epoch, epoch);
}

#[test]
fn a_connection_ends_when_its_principal_loses_cluster_action() {
    const CLUSTER: i8 = 4;
    const LITERAL: i8 = 3;
    const CLUSTER_ACTION: i8 = 9;
    const DENY: i8 = 2;
    let mut cluster = Nodes::new();
    let authorizer = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "super.users=User:node;User:ANONYMOUS",
    ];
    for id in cluster.ids() {
        start(&mut cluster, id, &authorizer);
    }
    cluster.until("all serve", 1, |client| brokers(client) == [1, 2, 3]);
    let alice = served(&cluster, "alice");
    let denial = AclCreation::default()
        .with_resource_type(CLUSTER)
        .with_resource_name("kafka-cluster".into())
        .with_resource_pattern_type(LITERAL)
        .with_principal("User:alice".into())
        .with_host("*".into())
        .with_operation(CLUSTER_ACTION)
        .with_permission_type(DENY);
    let request = CreateAclsRequest::default().with_creations(vec![denial]);
    assert_eq!(cluster.client(1).call(3, &request).results[0].error_code, 0);
    until_closed(alice);
}

#[test]
fn the_controllers_of_a_new_cluster_accept_each_other_before_they_have_its_scram_accounts() {
    let mut cluster = Nodes::new();
    let scram = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
        "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
        "listener.name.controller.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"node\" password=\"p\";",
    ];
    for id in cluster.ids() {
        format_with_account(&cluster, id, "SCRAM-SHA-512=[name=node,password=p]");
        cluster.start_but(id, &scram);
    }
    cluster.until("all serve", 1, |client| brokers(client) == [1, 2, 3]);
    for log in cluster.ids().map(|id| cluster.log(id)) {
        assert!(!log.contains("is refused"), "{log}");
    }
}

fn format_with_account(cluster: &Nodes, id: i32, account: &str) {
    let file = cluster.home(id).join("server.properties");
    let settings = [
        format!("node.id={id}"),
        format!("log.dirs={}", cluster.home(id).join(METADATA).display()),
        format!("listeners=PLAINTEXT://:0,CONTROLLER://{}", cluster.addresses(id)[1]),
        "controller.listener.names=CONTROLLER".to_owned(),
        cluster.quorum(true),
    ];
    fs::write(&file, settings.join("\n")).unwrap();
    let mut format = Command::new(env!("CARGO_BIN_EXE_sordini"));
    format.args(["storage", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "--add-scram", account]);
    let output = format.env_clear().arg("-c").arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn start(cluster: &mut Nodes, id: i32, settings: &[&str]) {
    let sasl = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.controller.protocol=PLAIN",
        "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"p\" user_node=\"p\" user_alice=\"p\";",
    ];
    cluster.start_but(id, &[&sasl, settings].concat());
}

/// A connection to the controller of node 1, on which one of Raft's messages has been served.
fn served(cluster: &Nodes, user: &str) -> Client {
    let mut client = cluster.connect(1, cluster.addresses(1)[1]);
    log_in(&mut client, &login("PLAIN", user, "p")).expect("the password is right");
    assert!(is_served(&mut client));
    client
}

/// Sends a message of version 0, to which a controller responds with the versions that it knows.
fn is_served(client: &mut Client) -> bool {
    let header = [&KEYS.start().to_be_bytes()[..], &[0; 8]].concat();
    client.send_raw(&framed(&header)).is_ok() && client.receive_frame().is_ok()
}

#[track_caller]
fn until_closed(mut client: Client) {
    until_within(WAIT_TIMEOUT, "the connection is closed", || !is_served(&mut client));
}
