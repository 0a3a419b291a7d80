//! How a tool finds its cluster without options. A tool that may guess runs only in a network namespace of the test.

use std::{fs, process::Command};

use tempfile::tempdir;

use crate::common::{TestBroker, roomy::roomy_dir, skip};

const PROGRAM: &str = env!("CARGO_BIN_EXE_sordini");
const SERVERS: &str = "KAFKA_BOOTSTRAP_SERVERS";
const CONFIG: &str = "SORDINI_COMMAND_CONFIG";

#[test]
fn the_variables_name_the_cluster_and_an_option_gets_neither() {
    let broker = TestBroker::start();
    let other = TestBroker::start();
    let address = broker.address.to_string();
    let servers = (SERVERS, &*address);
    assert_eq!(run("topics --create --topic orders", &[servers]).0, 0);
    assert_eq!(run("topics --list", &[servers]), (0, "orders\n".to_owned()));

    let dir = tempdir().unwrap();
    let file = dir.path().join("client.properties");
    fs::write(&file, "request.timeout.ms=soon").unwrap();
    let both = [servers, (CONFIG, file.to_str().unwrap())];
    for line in [
        "topics --list",
        "produce --topic orders",
        "consume --topic orders --timeout-ms 1",
        "producer-perf-test --topic orders --num-records 1 --record-size 1 --throughput -1",
    ] {
        let (code, printed) = run(line, &both);
        assert!(code == 1 && printed.contains("soon"), "{line}: {printed}");
    }
    let (code, printed) = run(&format!("topics --list -b {}", other.address), &both);
    assert!(code == 0 && !printed.contains("orders"), "{printed}");
    assert!(printed.contains("SORDINI_COMMAND_CONFIG is not used"), "{printed}");

    let (code, printed) = run("topics --list", &[servers, (CONFIG, "/no/such/file")]);
    assert!(code == 1 && printed.starts_with(CONFIG), "{printed}");
}

#[test]
fn a_node_does_not_take_the_variables_for_settings() {
    let (code, printed) = run("config", &[(SERVERS, "kafka:1"), (CONFIG, "client.properties")]);
    assert!(code == 0 && !printed.contains(SERVERS) && !printed.contains(CONFIG), "{printed}");
}

#[test]
fn a_sandbox_does_not_pass_on_the_file_of_another_cluster() {
    let line = format!("sandbox --topic orders -- {PROGRAM} topics --list --exclude-internal");
    assert_eq!(run(&line, &[(CONFIG, "/no/such/file")]), (0, "orders\n".to_owned()));
}

#[test]
fn schemas_uses_the_registry_of_a_sandbox_and_guesses_none_for_a_change_there() {
    let set = format!("-- {PROGRAM} schemas --set-compatibility FULL");
    let (code, printed) = run(&format!("sandbox --schema-registry {set}"), &[]);
    assert!(code == 0 && printed.contains("level to FULL"), "{printed}");
    let (code, printed) = run(&format!("sandbox {set}"), &[]);
    assert!(code == 2 && printed.contains("SCHEMA_REGISTRY_URL"), "{printed}");
}

#[test]
fn only_commands_that_change_nothing_try_localhost() {
    const NETWORK: &str = "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up";
    const SCRIPT: &str = r#"
        "$0" --override log.dirs=data --override listeners=PLAINTEXT://127.0.0.1:9092 >log 2>&1 &
        "$0" cluster health --wait >/dev/null 2>&1
        "$0" topics -b localhost:9092 --create --topic orders >/dev/null
        for line; do "$0" $line 2>&1 </dev/null | sed -n 1p; done
        "$0" topics --list --exclude-internal 2>/dev/null"#;
    let reading = [
        "topics --describe",
        "groups --list",
        "configs --describe --topic orders",
        "cluster cluster-id",
        "reassign-partitions --list",
        "consume --topic missing --timeout-ms 500",
    ];
    let changing = [
        "topics --delete --topic orders",
        "groups --delete --group g",
        "configs --alter --topic orders --add-config retention.ms=1",
        "acls --add --allow-principal User:a --topic orders",
        "cluster unregister --id 1",
        "balance --execute",
        "produce --topic new",
        "consume --topic orders --group g --timeout-ms 1",
        "consume --topic orders --command-property group.id=g --timeout-ms 1",
        "share-consume --topic orders --timeout-ms 1",
    ];
    let dir = roomy_dir();
    let isolated = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "--pid", "--kill-child", "sh", "-ec", script]);
        command.arg(PROGRAM).args(reading).args(changing).current_dir(&dir);
        command.env_remove(SERVERS).env_remove(CONFIG).output()
    };
    if !isolated(NETWORK).is_ok_and(|it| it.status.success()) {
        return skip("a network of its own needs user namespaces, util-linux and iproute2");
    }
    let printed =
        String::from_utf8(isolated(&format!("{NETWORK}\n{SCRIPT}")).unwrap().stdout).unwrap();
    let mut lines = printed.lines();
    for (commands, part) in
        [(&reading[..], "Trying localhost:9092"), (&changing[..], "does not guess")]
    {
        for command in commands {
            assert!(lines.next().is_some_and(|it| it.contains(part)), "{command}: {printed}");
        }
    }
    assert_eq!(Vec::from_iter(lines), ["orders"], "a topic was created or deleted");
}

/// The exit code, and standard output followed by standard error.
fn run(line: &str, variables: &[(&str, &str)]) -> (i32, String) {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).env_clear().envs(variables.iter().copied());
    let output = command.output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), printed.unwrap())
}
