//! `sordini migrate` against nodes of sordini. The unit tests of its rules cover the nodes of Apache Kafka.

use std::{fs, process::Command};

use crate::common::{
    nodes::{BROKER, Nodes},
    wait::until_ok,
};

#[test]
fn check_passes_only_with_a_good_file_for_every_node() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    let server = format!("-b {}", cluster.addresses(1)[0]);
    let files = [1, 2, 3].map(|id| file(&cluster, id, ""));
    let check = format!("check {server} {}", files.join(" "));
    until(&check, 0, &["The cluster can move."]);
    let two = format!("check {server} {} {}", files[0], files[1]);
    until(&two, 1, &["UNCHECKED node 3: The node's file was not given."]);
    let with_variable = format!("{check} --env KAFKA_NUM_PARTITIONS");
    until(&with_variable, 1, &["env KAFKA_NUM_PARTITIONS"]);

    // The copy of another machine's file names a path that is another node's here.
    let foreign = format!("log.dirs={}/data", cluster.home(1).display());
    file(&cluster, 3, &foreign);
    let old = cluster.home(1).join("data/old-0");
    fs::create_dir(&old).unwrap();
    let message = [&[0; 11][..], &[22], &[0; 4], &[1], &[0; 17]].concat();
    fs::write(old.join("00000000000000000000.log"), message).unwrap();
    let plug_ins = "\
        config.providers=vault\n\
        config.providers.vault.class=com.acme.Vault\n\
        ssl.key.password=${vault:a:b}\n\
        create.topic.policy.class.name=com.acme.Policy\n\
        replica.selector.class=com.acme.Selector";
    file(&cluster, 2, plug_ins);
    let wanted = [
        "OBSTACLE node 1: Logs have messages of magic 0 or 1, which sordini cannot read: old-0.",
        "com.acme.Vault",
        "com.acme.Policy",
        "com.acme.Selector",
        "NOTE node 3: The directories are not on this machine.",
        "Obstacles: 4, unchecked: 0",
    ];
    until(&check, 1, &wanted);
}

#[test]
fn a_request_that_is_denied_fails_the_check() {
    let mut cluster = Nodes::new();
    let authorizer = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let voters = format!("controller.quorum.voters=1@{}", cluster.addresses(1)[1]);
    cluster.start_but(1, &[authorizer[0], authorizer[1], &voters]);
    cluster.create("hidden", 1);
    cluster.create("closed", 1);
    let server = format!("-b {}", cluster.addresses(1)[0]);
    for acl in [
        "--allow-principal User:other --topic hidden",
        "--allow-principal User:ANONYMOUS --operation Describe --topic closed",
    ] {
        let (code, said) = sordini(&format!("acls {server} --add {acl}"));
        assert_eq!(code, 0, "{said}");
    }
    let file = file(&cluster, 1, &voters);
    let wanted = [
        "with DESCRIBE on all topics",
        "with DESCRIBE_CONFIGS on all topics",
        "The check is incomplete.",
    ];
    until(&format!("check {server} {file}"), 1, &wanted);
}

#[test]
fn status_says_to_wait_while_a_node_is_down() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.start(BROKER);
    let server = format!("-b {}", cluster.addresses(1)[0]);
    let status = format!("status {server}");
    let ready = ["3 broker,controller sordini", "4 broker sordini", "Every node runs sordini."];
    until(&status, 0, &ready);
    let (code, said) =
        sordini(&format!("topics {server} --create --topic a --replica-assignment 1:4"));
    assert_eq!(code, 0, "{said}");
    until(&format!("{status} --back"), 0, &["may be swapped now"]);
    let too_old = format!("{status} --back --release-version 3.9");
    until(&too_old, 3, &["The way back to Apache Kafka 3.9 is closed"]);

    cluster.stop(BROKER);
    until(&status, 3, &["node 4: The broker", "have no leader: a-0."]);
    cluster.start(BROKER);
    until(&status, 0, &ready);
}

#[test]
fn revert_changes_only_a_stopped_controller_that_kafka_can_start_as() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.start(BROKER);
    until(&format!("status -b {}", cluster.addresses(1)[0]), 0, &["4 broker sordini"]);
    let revert = format!("revert {}", file(&cluster, 3, ""));
    until(&revert, 1, &["Stop node 3 first."]);

    cluster.stop(BROKER);
    let of_broker = format!("revert {}", file(&cluster, BROKER, ""));
    until(&of_broker, 0, &["nothing needs to be reverted"]);
    // A broker of sordini keeps no metadata log, so it has never created this directory.
    file(&cluster, BROKER, &format!("metadata.log.dir={}/meta", cluster.home(BROKER).display()));
    until(&of_broker, 1, &["meta is not formatted. Run: kafka-storage.sh format"]);

    cluster.stop(3);
    let data = cluster.home(3).join("data");
    let journal = data.join("__cluster_metadata-0/raft.journal");
    fs::create_dir(data.join("lost+found")).unwrap();
    let wanted = ["lost+found is not the folder of a partition", "metadata.version=4.4-IV2"];
    until(&format!("{revert} --release-version 3.9"), 1, &wanted);
    assert!(journal.exists());

    fs::remove_dir(data.join("lost+found")).unwrap();
    until(&revert, 0, &["Reverted node 3"]);
    assert!(!journal.exists());
    until(&revert, 0, &["ready for Apache Kafka already"]);
}

/// Writes the `server.properties` of a node, with `more` at its end. Returns the path.
fn file(cluster: &Nodes, id: i32, more: &str) -> String {
    let (home, [clients, controllers]) = (cluster.home(id).display(), cluster.addresses(id));
    let (roles, listeners) = match id {
        BROKER => ("broker", format!("PLAINTEXT://{clients}")),
        _ => ("broker,controller", format!("PLAINTEXT://{clients},CONTROLLER://{controllers}")),
    };
    let quorum = cluster.quorum(id != BROKER);
    let text = format!(
        "node.id={id}\nprocess.roles={roles}\nlisteners={listeners}\ncontroller.listener.names=CONTROLLER\n{quorum}\n\
         log.dirs={home}/data\n{more}\n"
    );
    let path = format!("{home}/server.properties");
    fs::write(&path, text).unwrap();
    path
}

/// Runs `sordini migrate` until it exits with `code` and prints all of `wanted`.
#[track_caller]
pub(crate) fn until(arguments: &str, code: i32, wanted: &[&str]) {
    until_ok(|| match sordini(&format!("migrate {arguments}")) {
        (found, said) if found == code && wanted.iter().all(|it| said.contains(it)) => Ok(()),
        (found, said) => Err(format!("exit code {found}: {said}")),
    });
}

/// The exit code, and the output with single blanks between its words.
fn sordini(arguments: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command.args(arguments.split(' ')).env_clear();
    if arguments.starts_with("migrate check") {
        // No node starts with this variable. The check must not take it for one of the nodes'.
        command.env("KAFKA_NUM_PARTITIONS", "none");
    }
    let ended = command.output().expect("it runs");
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text");
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
    (ended.status.code().expect("no signal"), said)
}
