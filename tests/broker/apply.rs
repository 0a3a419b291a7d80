//! `sordini export` and `sordini apply`.

use std::{fs, net::SocketAddr, process::Command};

use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::{
    accounts::relay,
    common::{
        TestBroker, batch,
        nodes::{Nodes, brokers},
        wait::{until, until_equal},
    },
    tools::terminal,
};

const UNCHANGED: &str = "Nothing to change.\n";
const PLAIN: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ci=\"ci\";";

/// A broker with ACLs, whose first listener is open to an anonymous super user.
const SECURED: [(&str, &str); 6] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
    ("listener.name.sasl.plain.sasl.jaas.config", PLAIN),
];

const REGISTRY: [(&str, &str); 2] = [
    ("sordini.registry.listener", "127.0.0.1:0"),
    ("sordini.registry.security.listener", "PLAINTEXT"),
];

#[test]
fn an_export_makes_an_empty_cluster_the_same_and_ready_for_its_users() {
    let (source, standby) = (Site::start(&SECURED), Site::start(&SECURED));
    for command in [
        "topics --create --topic orders --partitions 3 --config retention.ms=-1 --config cleanup.policy=compact,delete",
        "topics --create --topic 010",
        "configs --alter --user shop --add-config SCRAM-SHA-512=[iterations=5000,password=geheim]",
        "configs --alter --user admin --add-config SCRAM-SHA-512=[password=first]",
        "acls --add --allow-principal User:shop --consumer --topic orders --group no",
        "configs --alter --user shop --client-defaults --add-config request_percentage=12.5",
        "configs --alter --ip 10.0.0.1 --add-config connection_creation_rate=10",
        "configs --alter --group no --add-config consumer.session.timeout.ms=50000",
        "configs --alter --broker-defaults --add-config log.segment.bytes=2097152",
        "configs --alter --broker 1 --add-config log.cleaner.threads=2",
    ] {
        source.ok(command);
    }
    let without = source.ok("export");
    for expected in [
        "name: \"010\"",
        "partitions: 3",
        "name: shop",
        "group: \"no\"",
        "12.5",
        "10.0.0.1",
        "50000",
        "2097152",
        "id: 1",
    ] {
        assert!(without.contains(expected), "{expected}: {without}");
    }
    assert!(!without.contains("stored_key"), "{without}");
    assert_eq!(source.apply(&without, "--check").0, 0);
    let (code, printed) = standby.apply(&without, "--check");
    assert!(code == 2 && printed.contains("the account shop cannot be created"), "{printed}");
    assert_eq!(
        source.ok("export --only topics,acls --name 0.*"),
        "---\ntopics:\n  - name: \"010\"\n    partitions: 1\n    replication-factor: 1\n"
    );

    standby.ok("configs --alter --user admin --add-config SCRAM-SHA-512=[password=second]");
    let file = source.ok("export --credentials");
    let printed = standby.applied(&file, "");
    assert!(printed.contains("the account admin keeps what it has"), "{printed}");
    assert!(standby.applied(&file, "--check").starts_with(UNCHANGED));
    assert_eq!(standby.ok("export"), without);
    assert_eq!(
        standby.run_as("SCRAM-SHA-512", "shop", "geheim", "topics --list"),
        (0, "orders\n".to_owned())
    );
    assert_eq!(standby.run_as("SCRAM-SHA-512", "admin", "second", "topics --list").0, 0);

    source.ok("acls --add --allow-principal User:shop --cluster --operation Describe");
    let (code, printed) =
        source.run_as("SCRAM-SHA-512", "shop", "geheim", "export --only accounts --credentials");
    assert!(
        code == 1 && printed.contains("needs ALTER") && !printed.contains("stored_key"),
        "{printed}"
    );
}

#[test]
fn the_credentials_of_the_nodes_own_account_are_never_exported_replaced_or_pruned() {
    let as_node = [
        ("inter.broker.listener.name", "SASL"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
        (
            "listener.name.sasl.scram-sha-512.sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"node\" password=\"a\";",
        ),
    ];
    let site = Site::start(&[&SECURED[..], &as_node].concat());
    site.ok("configs --alter --user node --add-config SCRAM-SHA-512=[password=a]");
    site.ok("configs --alter --user other --add-config SCRAM-SHA-512=[password=b]");
    let file = site.ok("export --only accounts --credentials");
    assert_eq!(file.matches("stored_key").count(), 1, "{file}");
    let (code, printed) = site.apply(
        &file.replace("name: node", "name: unused").replace("name: other", "name: node"),
        "--adopt",
    );
    assert!(code == 0 && printed.contains("because the nodes use it"), "{printed}");
    let printed = site.applied("accounts: [{name: node, password: {env: PASSWORD}}]", "");
    assert!(printed.contains("SCRAM-SHA-512, because the nodes use it"), "{printed}");
    site.applied(&site.ok("export"), "--adopt");
    assert_eq!(site.applied("", "--prune --allow-empty"), UNCHANGED);
    assert_eq!(site.run_as("SCRAM-SHA-512", "node", "a", "topics --list").0, 0);
}

#[test]
fn a_dry_run_prints_the_changes_of_the_real_one_and_a_second_run_has_none() {
    let site = Site::start(&SECURED);
    site.write("secret", "from-file\r\n");
    let file = "\
topics:
  - name: orders
    partitions: 2
    settings:
      retention.ms: 30d
accounts:
  - {name: a, password: {env: PASSWORD}}
  - {name: b, password: {file: secret}}
quotas:
  - {default-user: true, settings: {producer_byte_rate: 1MiB}}
";
    let changes = "\
add producer_byte_rate of the default user: 1048576
add topic: orders (partitions=2, retention.ms=2592000000)
add SCRAM-SHA-256 password: a
add SCRAM-SHA-512 password: a
add SCRAM-SHA-256 password: b
add SCRAM-SHA-512 password: b
Changes: 6.";
    let empty = site.state();
    assert!(site.applied(file, "--dry-run").starts_with(changes));
    let (code, printed) = site.apply(file, "--check --json");
    assert!(code == 2 && printed.contains(r#""resource":"topic orders""#), "{printed}");
    assert_eq!(site.state(), empty);
    assert_eq!(site.applied(file, "").trim_end(), changes);
    assert_eq!(site.applied(file, "--check --prune"), UNCHANGED);
    for (user, password) in [("a", "from-variable"), ("b", "from-file")] {
        assert_eq!(site.run_as("SCRAM-SHA-512", user, password, "topics --list").0, 0);
    }

    site.ok("configs --alter --topic orders --add-config retention.ms=1000");
    site.write("secret", "new");
    let (code, printed) = site.apply(&file.replace("partitions: 2", "partitions: 3"), "--check");
    let changes = "set retention.ms of topic orders: 1000 -> 2592000000\nset partitions of topic orders: 2 -> 3\n\
                   set SCRAM-SHA-256 password: b\nset SCRAM-SHA-512 password: b\nChanges: 4.";
    assert!(code == 2 && printed.starts_with(changes), "{printed}");
}

#[test]
fn the_example_of_the_manual_with_all_sections_is_applied() {
    let site = Site::start(&[&SECURED[..], &REGISTRY].concat());
    let page = include_str!("../../docs/cluster-file.md");
    let file = page.split("```yaml\n").nth(2).unwrap().split("```").next().unwrap();
    let file = file.replace("factor: 3", "factor: 1").replace("SHOP_PASSWORD", "PASSWORD");
    for (directory, name, text) in
        [("secrets", "billing", "a"), ("schemas", "order.avsc", "\"int\"")]
    {
        fs::create_dir(site.home.path().join(directory)).unwrap();
        site.write(&format!("{directory}/{name}"), text);
    }
    assert!(site.applied(&file, &site.registry()).ends_with("Changes: 13.\n"));
    assert_eq!(site.applied(&file, &format!("--check {}", site.registry())), UNCHANGED);
}

#[test]
fn a_bad_file_changes_nothing() {
    let site = Site::start(&SECURED);
    let before = site.state();
    for (wrong, expected) in [
        (
            "  - {name: b, partition: 1}",
            "cluster.yaml:3: the key partition is unknown. Did you mean partitions?",
        ),
        (
            "  - name: b\n    settings:\n      retension.ms: 1d",
            "cluster.yaml:5: retension.ms is no setting of topic b. Did you mean retention.ms?",
        ),
        // Only the cluster can refuse these.
        ("  - {name: b, replication-factor: 2}", "cluster.yaml:3: topic b: "),
        (
            "groups:\n  - name: g\n    settings:\n      consumer.session.timeout.ms: 5",
            "cluster.yaml:6: group g: ",
        ),
        ("quotas:\n  - {user: u, settings: {producer_byte_rate: 0}}", "cluster.yaml:4: user u: "),
        ("brokers:\n  - {id: all, settings: {log.dirs: /a}}", "cluster.yaml:4: all brokers: "),
        (
            "subjects:\n  - name: s",
            "cluster.yaml:4: the files have schemas, but nothing names the registry",
        ),
    ] {
        let file = format!(
            "topics:\n  - name: good\n{wrong}\naccounts: [{{name: a, password: {{env: PASSWORD}}}}]"
        );
        let (code, printed) = site.apply(&file, "");
        assert!(
            code == 1 && printed.contains(expected) && printed.ends_with("Nothing was changed.\n"),
            "{wrong}: {printed}"
        );
    }
    assert_eq!(site.state(), before);
}

#[test]
fn a_user_who_may_only_read_can_check_and_changes_nothing() {
    let site = Site::start(&SECURED);
    site.ok("acls --add --allow-principal User:ci --cluster --topic * --operation Describe --operation DescribeConfigs");
    site.ok("acls --add --allow-principal User:ci --topic a --operation AlterConfigs");
    site.applied("topics: [{name: a}, {name: b}]", "");
    let before = site.state();
    site.write("cluster.yaml", "topics: [{name: a, settings: {retention.ms: -1}}, {name: c}]");
    assert_eq!(site.run_as("PLAIN", "ci", "ci", "apply cluster.yaml --prune --check").0, 2);
    let (code, printed) =
        site.run_as("PLAIN", "ci", "ci", "apply cluster.yaml --prune --consent b");
    for expected in ["cluster.yaml:1: topic c: ", "deleting b needs DELETE", "ALTER on the cluster"]
    {
        assert!(code == 1 && printed.contains(expected), "{expected}: {printed}");
    }
    assert_eq!(site.state(), before);
}

#[test]
fn pruning_removes_only_what_its_owner_has_created_or_adopted() {
    let site = Site::start(&SECURED);
    site.ok("topics --create --topic by-hand --config segment.ms=1000000");
    site.ok("configs --alter --group g --add-config consumer.heartbeat.interval.ms=6000");
    site.applied(
        "topics: [{name: of-team}]\naccounts: [{name: team, password: {env: PASSWORD}}]",
        "--owner team",
    );
    let before = site.state();
    let file = "topics: [{name: by-hand}, {name: own}]\n\
                accounts: [{name: a, password: {env: PASSWORD}}]\n\
                acls: [{principal: 'User:a', topic: own, allow: all}]\n\
                groups: [{name: g, settings: {consumer.session.timeout.ms: 50s}}]\n\
                brokers: [{id: 1, settings: {log.cleaner.threads: 2}}]\n\
                quotas: [{client-id: c, settings: {consumer_byte_rate: 1}}]";
    assert!(site.applied(file, "--prune").contains("the topic by-hand existed before"));
    let applied = site.state();
    assert!(
        site.applied("", "")
            .contains("the topic own is not in the files, and stays without --prune")
    );
    assert!(site.apply("", "--prune --consent .*").1.contains("--allow-empty"));
    for blank in ["", "\u{feff}\r\n"] {
        site.write("failed.yaml", blank);
        let (_, printed) = site.apply("topics: [{name: own}]", "failed.yaml --prune");
        assert!(printed.contains("failed.yaml is empty"), "{printed}");
    }
    assert_eq!(site.state(), applied);
    site.applied("", "--prune --allow-empty --consent .*");
    assert_eq!(site.state(), before);

    let printed = site.applied("topics: [{name: by-hand}]", "--adopt --prune");
    assert_eq!(
        printed,
        "adopt topic: by-hand\nremove segment.ms of topic by-hand: 1000000\nChanges: 2.\n"
    );
    site.applied("", "--prune --allow-empty --consent by-hand");
    assert_eq!(site.ok("topics --list"), "of-team\n");
}

#[test]
fn an_owner_prunes_no_setting_of_a_topic_that_another_has_too() {
    let site = Site::start(&[]);
    site.applied("topics: [{name: t, settings: {segment.ms: 1000000}}]", "--owner team");
    site.applied("topics: [{name: t}]", "--adopt");
    assert_eq!(site.applied("topics: [{name: t}]", "--prune"), UNCHANGED);
}

#[test]
fn a_change_that_can_lose_records_needs_a_consent_for_its_topic() {
    let site = Site::start(&[]);
    site.applied(
        "topics: [{name: a.b}, {name: a-b}, {name: keys, settings: {cleanup.policy: compact}}]",
        "",
    );
    site.broker.client().produce("a-b", 0, batch(&["kept"]));
    let before = site.state();
    let file = "topics: [{name: a.b, settings: {retention.ms: 1d}}, {name: keys, partitions: 2, settings: {cleanup.policy: compact}}, {name: new}]";
    for (consent, expected) in [
        ("a.b,keys", "The topic a-b is deleted"),
        ("a-b,keys", "The topic a.b gets retention.ms=86400000 in place of 604800000"),
        ("a.*", "The compacted topic keys gets 2 partitions"),
    ] {
        let (code, printed) = site.apply(file, &format!("--prune --consent {consent}"));
        assert!(
            code == 1 && printed.starts_with(expected) && printed.lines().count() == 2,
            "{printed}"
        );
    }
    let (code, printed) =
        site.apply("brokers: [{id: all, settings: {log.retention.ms: 1h}}]", "--owner brokers");
    assert!(code == 1 && printed.contains("The topic a-b gets retention.ms=3600000"), "{printed}");

    let path = site.write("cluster.yaml", file);
    let line = format!("apply {path} --prune -b {}", site.broker.address);
    let (shown, code) = terminal::run(&line, "n\n");
    assert!(code == 1 && shown.contains("(y/n)"), "{shown}");
    assert_eq!(site.state(), before);
    assert_eq!(terminal::run(&line, "y\n").1, 0);
    assert_eq!(site.ok("topics --list"), "a.b\nkeys\nnew\n");
}

#[test]
fn a_run_that_is_cut_off_after_any_request_can_be_finished_or_undone() {
    // The broker advertises a port that refuses connections, or the tool would go on there when the relay has closed.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let advertised = format!("PLAINTEXT://{}", closed.local_addr().unwrap());
    let site = Site::start(&[("advertised.listeners", &advertised)]);
    let file = |name: &str| {
        format!(
            "topics: [{{name: {name}}}]\ngroups: [{{name: {name}, settings: {{consumer.session.timeout.ms: 50s}}}}]"
        )
    };
    let flags = "--prune --consent .*";
    let reach = |name: &str| {
        site.applied(&file(name), flags);
        site.ok("export --only topics,groups") + &site.ok("configs --describe --entity-type users")
    };
    let ends = [("new", reach("new")), ("old", reach("old"))];
    // The first requests only read.
    for count in 12..40 {
        for (name, state) in &ends {
            site.applied(&file("old"), flags);
            site.write("cluster.yaml", &file("new"));
            let cut_off = relay(site.broker.address, count);
            if run(&site.home, &format!("apply cluster.yaml {flags}"), cut_off).0 == 0 {
                return assert!(15 < count, "{count}");
            }
            assert_eq!(reach(name), *state, "after {count} requests");
        }
    }
    panic!("no run has finished");
}

#[test]
fn schemas_keep_their_ids_and_versions_in_another_registry() {
    let (source, standby) = (Site::start(&REGISTRY), Site::start(&REGISTRY));
    let http = source.broker.registry();
    http.call("PUT", "/config", r#"{"compatibility": "NONE"}"#);
    http.call("PUT", "/config/free", r#"{"normalize": true}"#);
    for schema in ["\"int\"", "\"string\"", "\"long\""] {
        http.register("free", "AVRO", schema);
    }
    http.call("DELETE", "/subjects/free/versions/2", "");
    http.register("z%2Finner", "PROTOBUF", "syntax = \"proto3\"; message Inner {}");
    http.register(":.dev:free", "JSON", r#"{"type": "object"}"#);
    let outer = r#"{"schemaType": "PROTOBUF", "schema": "syntax = 'proto3'; import 'i.proto'; message Outer { Inner i = 1; }",
        "references": [{"name": "i.proto", "subject": "z/inner", "version": 1}], "metadata": {"properties": {"owner": "1"}}}"#;
    let id = http.call("POST", "/subjects/a-value/versions", outer).id();

    assert!(source.ok("export").contains("the schemas are left out"));
    let file = source.ok(&format!("export {}", source.registry()));
    assert!(!file.contains("_schemas"), "{file}");
    standby.applied(&file, &standby.registry());
    assert_eq!(
        standby.applied(&file, &format!("--check --prune {}", standby.registry())),
        UNCHANGED
    );
    assert_eq!(standby.ok(&format!("export {}", standby.registry())), file);
    for path in [format!("/schemas/ids/{id}"), "/schemas/ids/2".to_owned()] {
        let [ours, theirs] =
            [&source, &standby].map(|it| it.broker.registry().get(&path).json()["guid"].clone());
        assert!(ours.is_string() && ours == theirs, "{path}: {ours} {theirs}");
    }
    assert_eq!(standby.broker.registry().register("free", "AVRO", "\"bytes\""), id + 1);

    let printed = standby
        .applied("registry: {compatibility: full}", &format!("--prune {}", standby.registry()));
    assert!(printed.starts_with("set compatibility of the registry: NONE -> FULL\n"), "{printed}");
    assert_eq!(standby.broker.registry().get("/subjects").text(), "[]");
}

#[test]
fn a_new_version_is_registered_from_a_file_only_if_it_is_compatible() {
    let site = Site::start(&REGISTRY);
    let record = |fields: &str| {
        format!("{{\n  \"type\": \"record\", \"name\": \"Order\",\n  \"fields\": [{fields}]\n}}")
    };
    let file = |topic: &str| {
        format!(
            "topics: [{{name: {topic}}}]\nsubjects:\n  - name: orders-value\n    versions:\n      - file: order.avsc"
        )
    };
    site.write("order.avsc", &record(""));
    site.applied(&file("orders"), &site.registry());
    assert_eq!(site.applied(&file("orders"), &site.registry()), UNCHANGED);

    site.write("order.avsc", &record(r#"{"name": "total", "type": "long"}"#));
    let (code, printed) = site.apply(&file("other"), &site.registry());
    assert!(
        code == 1 && printed.contains("cluster.yaml:5: ") && printed.contains("total"),
        "{printed}"
    );
    assert!(!site.ok("topics --list").contains("other"));
    site.write("order.avsc", &record(r#"{"name": "total", "type": "long", "default": 0}"#));
    assert_eq!(
        site.applied(&file("orders"), &site.registry()),
        "add version of subject orders-value: 2\nChanges: 1.\n"
    );

    let taken = "subjects: [{name: s, versions: [{version: 1, id: 1, schema: '\"int\"'}]}]";
    let (code, printed) = site.apply(taken, &site.registry());
    assert!(code == 1 && printed.contains("the id stands for another schema"), "{printed}");
}

#[test]
fn a_new_replication_factor_goes_through_the_balancer() {
    let mut nodes = Nodes::new();
    for id in 1..=3 {
        nodes.start_but(
            id,
            &["sordini.balancer.disk.max.percent=100", "broker.heartbeat.interval.ms=200"],
        );
    }
    nodes.until("three brokers serve", 1, |it| brokers(it).len() == 3);
    // This broker forwards the changes to the controller.
    let address = nodes.addresses(nodes.active() % 3 + 1)[0];
    let home = TempDir::new().unwrap();
    let apply = |factor: i32, flags: &str| {
        let key = "A".repeat(43) + "=";
        let file = format!(
            "topics: [{{name: t, partitions: 20, replication-factor: {factor}}}]\n\
             accounts: [{{name: a, credentials: {{SCRAM-SHA-256: 'salt=YQ==,stored_key={key},server_key={key},iterations=4096'}}}}]"
        );
        fs::write(home.path().join("cluster.yaml"), file).unwrap();
        run(&home, &format!("apply cluster.yaml {flags}"), address)
    };
    let (code, printed) = apply(1, "");
    assert_eq!(code, 0, "{printed}");
    until_equal(|| apply(1, "--check"), (0, UNCHANGED.to_owned()));
    let (code, printed) = apply(3, "");
    assert!(
        code == 0 && printed.starts_with("set replication-factor of topic t: 1 -> 3\n"),
        "{printed}"
    );
    until_equal(|| apply(3, "--check"), (0, UNCHANGED.to_owned()));
    until(|| {
        let described = run(&home, "topics --describe --topic t", address).1;
        let in_sync =
            described.lines().filter_map(|it| it.split("Isr: ").nth(1)?.split('\t').next());
        in_sync.filter(|it| it.split(',').count() == 3).count() == 20
    });
}

/// A broker, and a working directory for the files.
struct Site {
    broker: TestBroker,
    home: TempDir,
}

impl Site {
    fn start(properties: &[(&str, &str)]) -> Self {
        Self { broker: TestBroker::start_with(properties), home: TempDir::new().unwrap() }
    }

    /// Returns the file's path.
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    fn registry(&self) -> String {
        format!(
            "--registry http://{}",
            self.broker.running.as_ref().unwrap().registry_address().unwrap()
        )
    }

    fn apply(&self, file: &str, flags: &str) -> (i32, String) {
        self.write("cluster.yaml", file);
        run(&self.home, &format!("apply cluster.yaml {flags}"), self.broker.address)
    }

    #[track_caller]
    fn applied(&self, file: &str, flags: &str) -> String {
        self.write("cluster.yaml", file);
        self.ok(&format!("apply cluster.yaml {flags}"))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (code, printed) = run(&self.home, line, self.broker.address);
        assert_eq!(code, 0, "{line}: {printed}");
        printed
    }

    /// All that an export has, and the users with the markers among them.
    fn state(&self) -> String {
        self.ok("export") + &self.ok("configs --describe --entity-type users")
    }

    fn run_as(&self, mechanism: &str, user: &str, password: &str, line: &str) -> (i32, String) {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}"
        );
        self.write("client.properties", &properties);
        let address = self.broker.running.as_ref().unwrap().address("SASL").unwrap();
        run(&self.home, &format!("{line} --command-config client.properties"), address)
    }
}

/// Returns the exit code, and standard output followed by standard error.
fn run(home: &TempDir, line: &str, address: SocketAddr) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
    command.args(line.split_whitespace()).args(["-b", &address.to_string()]);
    let output =
        command.env_clear().env("PASSWORD", "from-variable").current_dir(home).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}
