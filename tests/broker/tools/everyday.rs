//! What the tools add for every day: the help, overviews, named clusters and progress.

use std::{collections::BTreeSet, fs, io::Read, net::TcpListener, path::Path, process::Command};

use regex::regex;
use serde_json::{Value, json};

use super::{
    mistakes::{join, start, succeeds},
    run, terminal,
};
use crate::common::{TestBroker, batch, http::REGISTRY, nodes::store};

#[test]
fn the_help_groups_the_commands_and_each_has_two_examples() {
    let (help, _, _) = run(&["--help"], "");
    let (lists, _) = help.split_once("\nArguments:").expect("the arguments");
    assert!(lists.contains("\nSecurity:\n  accounts "), "{help}");
    let names = regex!(r"(?m)^  ([a-z-]+) ").captures_iter(lists).map(|it| it[1].to_owned());
    let names = BTreeSet::from_iter(names);
    assert!(37 <= names.len(), "{help}");
    for name in names {
        let (help, _, _) = run(&[name.as_str(), "--help"], "");
        let (_, examples) = help.split_once("\nExamples:\n").expect(&name);
        let start = format!("  sordini {name} ");
        assert!(2 <= examples.lines().filter(|it| it.starts_with(&start)).count(), "{help}");
    }
}

#[test]
fn each_group_has_one_line_with_its_whole_lag() {
    let broker = start(&["t"]);
    broker.client().create_topic("wide", 2);
    broker.client().produce("wide", 0, batch(&["a", "b", "c"]));
    broker.client().produce("wide", 1, batch(&["d", "e", "f", "g"]));
    succeeds(&broker, "groups --reset-offsets --group idle --topic wide:0 --to-offset 1 --execute");
    let _member = join(&broker, "live");
    let listed = succeeds(&broker, "groups --list --lag");
    let rows =
        Vec::from_iter(listed.lines().map(|it| Vec::from_iter(it.split_whitespace()).join(" ")));
    assert_eq!(rows, ["GROUP STATE MEMBERS TOPICS LAG", "idle Empty 0 1 6", "live Stable 1 1 0"]);
    let listed: Value =
        serde_json::from_str(&succeeds(&broker, "groups --list --lag --state empty --json"))
            .expect("JSON");
    let idle = json!({"group": "idle", "type": "Classic", "state": "Empty", "member_count": 0, "topic_count": 1, "lag": 6});
    assert_eq!(listed, json!([idle]));
}

#[test]
fn each_topic_has_one_line_with_its_size() {
    let first = TestBroker::start_with_controller(&[]);
    let _second = first.join(&[]);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    let records = batch(&[&"x".repeat(3000)]);
    let size = records.len();
    first.client().produce("t", 0, records);
    let listed = succeeds(&first, "topics --list --size --topic t");
    let row = Vec::from_iter(listed.lines().nth(1).unwrap_or_default().split_whitespace());
    assert_eq!(row, ["t", "1", "3.0", "KiB", "6.0", "KiB"], "{listed}");
    let listed: Value =
        serde_json::from_str(&succeeds(&first, "topics --list --size --topic t --json"))
            .expect("JSON");
    assert_eq!(
        listed,
        json!([{"topic": "t", "partition_count": 1, "size_bytes": size, "with_replicas_bytes": 2 * size}])
    );
}

#[test]
fn a_cluster_is_named_by_a_file_in_the_configuration_directory() {
    let authorizer = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    let (prod, other) = (TestBroker::start_with(&authorizer), TestBroker::start_with(&authorizer));
    let home = tempfile::tempdir().expect("a directory");
    let clusters = home.path().join(".config/sordini/clusters");
    let servers = format!("bootstrap.servers={}\n", prod.address);
    write(&clusters, "prod.properties", &format!("{servers}request.timeout.ms=1m"));
    write(&clusters, "slow.properties", &format!("{servers}request.timeout.ms=soon"));
    write(&clusters, "empty.properties", "");
    let variables = [
        ("HOME", home.path().display().to_string()),
        ("KAFKA_BOOTSTRAP_SERVERS", other.address.to_string()),
        ("SCHEMA_REGISTRY_URL", format!("http://{}", other.address)),
    ];
    for line in [
        "topics --cluster prod --create --topic orders",
        "cluster --cluster prod cluster-id",
        "acls --cluster prod --add --allow-principal User:a --operation All --topic orders",
        "acls --cluster-name prod --add --allow-principal User:b --operation Describe --cluster",
        "acls --add --allow-principal User:c --operation Describe --cluster kafka-cluster",
    ] {
        let (code, printed) = with_variables(line, &variables);
        assert_eq!(code, 0, "{line}: {printed}");
    }
    assert_eq!(succeeds(&prod, "topics --list --exclude-internal"), "orders\n");
    for (broker, resource, expected) in [
        (&prod, "--topic orders", "User:a"),
        (&prod, "--cluster", "User:b"),
        (&other, "--cluster", "User:c"),
    ] {
        let listed = succeeds(broker, &format!("acls --list {resource}"));
        assert!(listed.contains(expected) && listed.matches("User:").count() == 1, "{listed}");
    }
    for (line, error) in [
        ("topics --list --cluster prd", "which has empty, prod, slow."),
        ("topics --list --cluster ../clusters/prod", "There is no cluster"),
        ("topics --list --cluster empty", "has no bootstrap.servers"),
        ("topics --list --cluster slow", "Invalid value soon"),
        (&format!("topics --list --cluster prod -b {}", other.address), "can't be used with"),
        ("schemas --list --cluster prod", "Add schema.registry.url to its file"),
    ] {
        let (code, printed) = with_variables(line, &variables);
        assert!(code != 0 && printed.contains(error), "{line}: {printed}");
    }
}

#[test]
fn schemas_uses_the_file_of_the_variable_or_of_a_named_cluster() {
    let (keystore, truststore) = (store("keytool.jks"), store("trust.jks"));
    let broker = TestBroker::start_with(&[
        REGISTRY,
        ("listeners", "PLAINTEXT://127.0.0.1:0,SAFE://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SAFE:SSL,CONTROLLER:PLAINTEXT"),
        ("ssl.keystore.location", &keystore),
        ("ssl.keystore.password", "changeit"),
        ("sordini.registry.security.listener", "SAFE"),
    ]);
    let running = broker.running.as_ref().expect("it runs");
    let url = format!("https://{}", running.registry_address().expect("it is on"));
    let dir = tempfile::tempdir().expect("a directory");
    let trust = format!("ssl.truststore.location={truststore}\n");
    let config = ("SORDINI_COMMAND_CONFIG", write(dir.path(), "client.properties", &trust));
    let by_option = format!("schemas --list --registry {url}");
    assert_eq!(with_variables(&by_option, std::slice::from_ref(&config)), (0, String::new()));
    assert_eq!(
        with_variables("schemas --list", &[config, ("SCHEMA_REGISTRY_URL", url.clone())]),
        (0, String::new())
    );

    // The credentials in a file belong to the registry that it names.
    let foreign = format!("{trust}schema.registry.url=https://{}", broker.address);
    let config = ("SORDINI_COMMAND_CONFIG", write(dir.path(), "client.properties", &foreign));
    let (code, printed) = with_variables(&by_option, &[config]);
    assert!(code == 2 && printed.contains("its file names another registry"), "{printed}");

    let clusters = dir.path().join("sordini/clusters");
    let named = format!(
        "bootstrap.servers={}\nschema.registry.url={url}\nssl.truststore.location=trust.jks",
        broker.address
    );
    write(&clusters, "prod.properties", &named);
    fs::copy(truststore, clusters.join("trust.jks")).expect("a copy");
    let home = ("XDG_CONFIG_HOME", dir.path().display().to_string());
    assert_eq!(with_variables("schemas --list --cluster prod", &[home]), (0, String::new()));
}

/// The server never responds, so the tool shows its progress before it fails.
#[test]
fn slow_work_shows_its_progress_at_a_terminal() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let line = format!("topics --list --wait -b {}", silent.local_addr().expect("it is bound"));
    let (mut child, mut screen) = terminal::start(&line);
    let (mut shown, mut chunk) = (String::new(), [0; 256]);
    while !shown.contains("Working (")
        && let Ok(size @ 1..) = screen.read(&mut chunk)
    {
        shown += &String::from_utf8_lossy(&chunk[..size]);
    }
    child.kill().expect("it is killed");
    child.wait().expect("it ends");
    assert!(shown.contains("Working ("), "{shown}");
}

/// Writes a file, and returns its path.
fn write(directory: &Path, name: &str, text: &str) -> String {
    fs::create_dir_all(directory).expect("a directory");
    let path = directory.join(name);
    fs::write(&path, text).expect("a file written");
    path.display().to_string()
}

/// Returns the exit code, and standard output followed by standard error.
fn with_variables(line: &str, variables: &[(&str, String)]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let output = command.args(line.split(' ')).env_clear().envs(variables.iter().cloned()).output();
    let output = output.expect("the program runs");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.code().unwrap_or(-1), printed)
}
