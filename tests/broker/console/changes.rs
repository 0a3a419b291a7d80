//! Changes: each does what its preview says, as does the command that the preview shows.

use std::{collections::BTreeSet, fs, path::Path, process::Command, thread};

use regex::Regex;

use super::{forms::SentForm, until_shown};
use crate::{
    common::{
        TestBroker, batch,
        http::{CONSOLE, Http, REGISTRY, Response},
        peers::register,
    },
    registry::cluster::until,
    tools::transactions::write,
};

pub(super) const SETTINGS: [(&str, &str); 9] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("auto.leader.rebalance.enable", "false"),
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.partition.verification.enable", "false"),
];

/// `@` stands for the broker's address, and `%` for the registry's.
const SETUP: &str = r#"
for group in billing 'old group'; do
    sordini groups @ --reset-offsets --group "$group" --topic a.b --to-offset 1 --execute
done
sordini topics @ --delete --topic gone
sordini client-metrics @ --alter --name console-old --metrics x
sordini acls @ --add --allow-principal User:eve --operation Read --group audit
sordini configs @ --alter --user eve --add-config 'SCRAM-SHA-256=[password=x]'
"#;

/// The action with its values, a part of the preview, and a command that succeeds only after the change. None needs another.
const CHANGES: [(&str, &str, &str); 27] = [
    (
        "send-again?topic=moved&partition=0&offset=0&to=led",
        "This appends one record to led-0",
        "get-offsets @ --topic led | grep -x led:0:1",
    ),
    (
        "create-topic?topic=new&partitions=3&configs=cleanup.policy%3Dcompact,delete",
        "The topic new is created with 3 partitions and replication factor 3.",
        "topics @ --describe --topic new | grep 'PartitionCount: 3.*compact,delete'",
    ),
    (
        "add-partitions?topic=axb&partitions=4",
        "axb grows from 1 to 4 partitions.",
        "topics @ --describe --topic axb | grep 'PartitionCount: 4'",
    ),
    (
        "set-config?type=topics&name=axb&key=cleanup.policy&value=compact,delete",
        "Now delete inherited Afterwards compact,delete",
        "configs @ --describe --topic axb | grep policy=compact,delete",
    ),
    (
        "reset-offsets?group=billing&to=shift&value=2",
        "a.b-0 1 3 skips 2",
        "groups @ --describe --group billing | grep -E 'a.b +0 +3 '",
    ),
    (
        "reset-offsets?group=jobs&kind=share&topic=a.b&to=latest",
        "a.b-0 none 5 starts here",
        "share-groups @ --describe --group jobs | grep -E 'a.b +0 +5 '",
    ),
    (
        "delete-records?topic=a.b&offset=2",
        "The group old group has not consumed up to 1 of these records.",
        "get-offsets @ --topic a.b --time earliest | grep a.b:0:2",
    ),
    (
        "delete-group?group=old+group",
        "is deleted, with its offsets in 1 partition.",
        "groups @ --describe --group 'old group' 2>&1 | grep 'not found'",
    ),
    (
        "delete-topic?topic=a.b",
        "The group billing loses its offsets in the topic, and has not consumed up to 2 of these records. \
         The queue jobs loses its offsets in the topic.",
        "topics @ --list --topic 'a.+b' | xargs | grep -x axb",
    ),
    (
        "undelete-topic?topic=gone",
        "comes back with its 1 partition, 2 records and its settings.",
        "get-offsets @ --topic gone | grep gone:0:2",
    ),
    (
        "add-acl?principal=User:o'hara&operation=write&resource_name=-x&pattern=prefixed",
        "allows User:o'hara WRITE on every topic whose name begins with -x, from any host.",
        "acls @ --list --topic=-x --resource-pattern-type prefixed | grep 'hara.*WRITE.*ALLOW'",
    ),
    (
        "remove-acl?principal=User:eve&resource_type=Group&resource_name=audit",
        "This is the last ACL of its pattern.",
        "acls @ --list | grep -c eve | grep 0",
    ),
    (
        "set-quota?user=<default>&client=app&key=consumer_byte_rate&value=1024",
        "is set for user <default> with client app.",
        "configs @ --describe --user-defaults --client app | grep consumer_byte_rate=1024",
    ),
    (
        "set-password?user=bob",
        "The user bob is created",
        "configs @ --describe --user bob | grep 'SCRAM-SHA-256.*SCRAM-SHA-512'",
    ),
    (
        "delete-user?user=eve",
        "eve loses the password for SCRAM-SHA-256.",
        "configs @ --describe --user eve | grep -c SCRAM | grep 0",
    ),
    ("elect-leaders?topic=led", "led-0 1 2", "topics @ --describe --topic led | grep 'Leader: 2'"),
    (
        "reassign?topic=moved&partition=0&replicas=2",
        "B are copied to node 2.",
        r"topics @ --describe --topic moved | grep 'Replicas: 2\s'",
    ),
    (
        "cancel-reassignment?topic=stuck&partition=0",
        "The copy on node 3 is deleted.",
        r"topics @ --describe --topic stuck | grep 'Replicas: 1\s'",
    ),
    (
        "abort-transaction?topic=orders&partition=0&start_offset=0",
        "The records of producer 4711 in orders-0 are aborted",
        "transactions @ describe-producers --topic orders --partition 0 | grep '4711.*None'",
    ),
    (
        "register-schema?subject=orders-value&schema=%22long%22",
        r#"- "int" + "long""#,
        "schemas % --describe --subject orders-value | grep long",
    ),
    (
        "set-compatibility?subject=orders-value&level=FULL",
        "changes from BACKWARD to FULL.",
        "schemas % --get-compatibility --subject orders-value | grep FULL",
    ),
    (
        "delete-subject?subject=old",
        "old loses 1 version",
        "schemas % --list | xargs | grep -x orders-value",
    ),
    (
        "write-record?topic=axb&key=k&value=it's+new",
        "This appends one record to axb-",
        "get-offsets @ --topic axb | grep -E 'axb:[0-3]:1'",
    ),
    (
        "write-record?topic=moved&value=/w%3D%3D&value_format=base64&headers=a:+b",
        r#"Headers "a" = "b""#,
        r#"consume @ --topic moved --from-beginning --to-end --json | grep '"value":"/w==".*"name":"a".*"value":"b"'"#,
    ),
    (
        "subscribe?client=shop,1",
        "Clients with the id shop,1 push their metrics every 5 s",
        r"client-metrics @ --describe --name console-shop,1 | grep -F 'match=client_id=shop\x{2c}1'",
    ),
    (
        "unsubscribe?client=old",
        "The subscription console-old is deleted.",
        "client-metrics @ --list | grep -c old | grep 0",
    ),
    (
        "set-config?type=brokers&name=1&key=log.cleaner.threads&value=2",
        "log.cleaner.threads is set for node 1.",
        "configs @ --describe --broker 1 | grep threads=2",
    ),
];

/// Brokers 1 and 2 run, and broker 3 is only registered.
struct Cluster {
    _second: TestBroker,
    first: TestBroker,
}

impl Cluster {
    fn start() -> Self {
        let first =
            TestBroker::start_with_controller(&[&SETTINGS[..], &[CONSOLE, REGISTRY]].concat());
        let mut client = first.client();
        for topic in ["a.b", "axb", "moved", "orders", "stuck"] {
            client.create_topic_with(topic, 1, &[("retention.ms", "-1")]);
        }
        client.produce("a.b", 0, batch(&["0", "1", "2", "3", "4"]));
        client.create_topic_with(
            "gone",
            1,
            &[("retention.ms", "-1"), ("file.delete.delay.ms", "3600000")],
        );
        client.produce("gone", 0, batch(&["0", "1"]));
        client.produce("moved", 0, batch(&["0"]));
        write(&mut client, "forgotten", (4711, 3), 0);
        for subject in ["orders-value", "old"] {
            first.registry().register(subject, "AVRO", r#""int""#);
        }
        register(&mut first.controller_client(), &first, 3, 1);
        let second = first.join(&SETTINGS);
        client.create_topic_replicated("led", &[1, 2], &[]);
        assert!(shell(&first, &format!("set -e{SETUP}")));
        let console = first.console();
        for values in ["led&replicas=2,1", "stuck&replicas=1,3"] {
            let target = format!("reassign?partition=0&topic={values}");
            assert_eq!(confirm(&console, &target, &preview(&console, &target)).status, 200);
        }
        Self { _second: second, first }
    }

    /// Makes each change by `make`, which gets its preview.
    fn check_changes(&self, make: impl Fn(&str, &Response)) {
        for (target, effect, check) in CHANGES {
            let preview = preview(&self.first.console(), target);
            assert!(preview.text().contains(effect), "{target}: {}", preview.text());
            let is_made = || shell(&self.first, &format!("sordini {check}"));
            assert!(!is_made(), "the preview of {target} has changed something");
            make(target, &preview);
            until(target, is_made);
        }
    }
}

#[test]
fn a_confirmation_does_once_what_the_preview_says_however_often_it_is_sent() {
    let cluster = Cluster::start();
    let console = cluster.first.console();
    let confirm_often = |target: &str, preview: &Response| {
        let name = found(preview, "Type <code>([^<]*)");
        let form = SentForm::of(preview, &[("name", &name), ("secret", "geheim")]);
        let [first, second] = thread::scope(|scope| {
            let clicks = [(); 2].map(|()| scope.spawn(|| form.send(&console)));
            clicks.map(|it| it.join().expect("it gets a response"))
        });
        let late = console.call("POST", &form.action, &form.body);
        let url = late.header("Location").unwrap_or_else(|| panic!("{target}: {}", late.text()));
        for page in [second, console.get(url), console.get(url)] {
            assert_eq!(page.text(), first.text(), "{target}");
        }
        assert!(
            first.text().contains(" Result ") && !first.body.contains("geheim"),
            "{target}: {}",
            first.text()
        );
        first
    };
    cluster.check_changes(|target, preview| {
        let result = confirm_often(target, preview);
        assert_eq!(result.status, 200, "{target}: {}", result.text());
    });
    // No command shows that these two have run.
    let others = ["balance?", "cancel-balancing?"];
    for target in others {
        confirm_often(target, &preview(&console, target));
    }
    let targets = CHANGES.iter().map(|it| it.0).chain(others);
    let sent = targets.filter_map(|it| Some(it.split_once('?')?.0.to_owned()));
    assert_eq!(sent.collect::<BTreeSet<_>>(), all_actions());
}

/// Reads the names of all kinds of changes from the console's source.
fn all_actions() -> BTreeSet<String> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/console/src/pages/changes");
    let files = fs::read_dir(directory).expect("it is a directory");
    let source: String = files.filter_map(|it| fs::read_to_string(it.ok()?.path()).ok()).collect();
    let names = Regex::new(r#"= ChangeKind \{\s*name: "([^"]+)""#).expect("it is valid");
    names.captures_iter(&source).map(|it| it[1].to_owned()).collect()
}

#[test]
fn the_command_of_a_preview_does_the_same() {
    let cluster = Cluster::start();
    cluster.check_changes(|target, preview| {
        let command = found(preview, r#"(?s)class="command"><pre[^>]*><code>(.*?)</code>"#);
        // The settings have port 0.
        let command = command.replace("--registry http://127.0.0.1:0", "%");
        assert!(shell(&cluster.first, &command), "{target}: {command}");
    });
}

#[test]
fn a_user_who_may_only_describe_is_refused_every_change() {
    let cluster = Cluster::start();
    let console = cluster.first.console();
    let previews = CHANGES.map(|(target, ..)| (target, preview(&console, target)));
    let allow = "sordini acls @ --add --allow-principal User:ANONYMOUS --operation Describe --operation DescribeConfigs";
    let script =
        format!("{allow} --topic '*' --group '*' && {allow} --operation ClusterAction --cluster");
    assert!(shell(&cluster.first, &script));
    for (target, preview) in previews {
        let result = confirm(&console, target, &preview);
        assert_eq!(result.status, 403, "{target}: {}", result.text());
    }
}

#[test]
fn a_read_only_console_changes_nothing() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    broker.client().create_topic("orders", 1);
    let target = "delete-topic?topic=orders";
    let preview = preview(&broker.console(), target);
    let broker = broker.restart(&[CONSOLE, ("sordini.console.read.only", "true")]);
    assert_eq!(broker.console().get(&format!("/change/{target}")).status, 403);
    assert_eq!(confirm(&broker.console(), target, &preview).status, 403);
    assert!(shell(&broker, "sordini topics @ --list | grep orders"));
}

#[test]
fn only_what_was_previewed_and_named_is_deleted() {
    let broker = TestBroker::start_with(&[&SETTINGS[..], &[CONSOLE]].concat());
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    client.produce("orders", 0, batch(&["previewed"]));
    let (records, topic) = ("delete-records?topic=orders", "delete-topic?topic=orders");
    let (of_records, mut of_topic) = (preview(&console, records), preview(&console, topic));
    client.produce("orders", 0, batch(&["later"]));
    assert_eq!(confirm(&console, records, &of_records).status, 200);
    assert!(shell(&broker, "sordini get-offsets @ --time earliest | grep orders:0:1"));

    assert!(shell(&broker, "sordini topics @ --delete --topic orders"));
    let deleted = console.get("/topics/deleted");
    assert!(deleted.body.contains("/change/undelete-topic?topic=orders"), "{}", deleted.text());
    client.create_topic("orders", 2);
    of_topic = confirm(&console, topic, &of_topic);
    assert_eq!(of_topic.status, 409);
    assert!(of_topic.text().contains("with its 2 partitions"));
    of_topic.body = of_topic.body.replace("Type <code>orders", "Type <code>order");
    assert_eq!(confirm(&console, topic, &of_topic).status, 400);
    assert!(shell(&broker, "sordini topics @ --list | grep orders"));
}

#[test]
fn no_change_is_offered_that_loses_the_state_of_an_internal_topic() {
    let broker = TestBroker::start_with(&[&SETTINGS[..], &[CONSOLE]].concat());
    broker.client().create_topic("orders", 1);
    assert!(shell(
        &broker,
        "sordini groups @ --reset-offsets --group billing --topic orders --to-offset 0 --execute"
    ));
    let (console, topic) = (broker.console(), "__consumer_offsets");
    let submit = |target: &str| console.submit(&format!("/change/{target}"), "step=preview");
    for target in [
        format!("add-partitions?topic={topic}&partitions=2"),
        format!("delete-records?topic={topic}"),
        format!("delete-topic?topic={topic}"),
        format!("write-record?topic={topic}&value=x"),
        format!("set-config?name={topic}&key=cleanup.policy&value=delete"),
        format!("set-config?name={topic}&key=cleanup.policy&operation=delete"),
        format!("set-config?name={topic}&key=unclean.leader.election.enable&value=true"),
        format!("set-config?name={topic}&key=min.insync.replicas&value=1"),
        "create-topic?topic=__transaction_state".to_owned(),
    ] {
        let text = submit(&target).text();
        assert!(text.contains("this change could lose it"), "{target}: {text}");
    }
    assert_eq!(
        submit(&format!("set-config?name={topic}&key=compression.type&value=lz4")).status,
        200
    );
    for page in ["", "/partitions", "/records", "/settings"] {
        let body = console.get(&format!("/topic{page}?name={topic}")).body;
        for action in ["add-partitions", "delete-", "new-record", "key=cleanup.policy"] {
            assert!(
                !body.contains(&format!("/change/{action}"))
                    && !body.contains(&format!(";{action}")),
                "{page} has {action}"
            );
        }
    }
}

#[test]
fn a_retention_gets_a_warning_only_if_it_becomes_shorter() {
    let broker = TestBroker::start_with(&[CONSOLE, ("log.retention.hours", "168")]);
    let mut client = broker.client();
    client.create_topic_with("audit", 1, &[("retention.ms", "-1")]);
    client.create_topic_with("two-days", 1, &[("retention.ms", "172800000")]);
    client.create_topic_with("month", 1, &[("retention.ms", "2592000000")]);
    client.create_topic("clicks", 1);
    let warns = |values: &str| {
        let text = preview(&broker.console(), &format!("set-config?{values}")).text();
        text.contains("may delete records")
    };
    for (topic, expected) in
        [("audit", true), ("month", true), ("two-days", false), ("clicks", false)]
    {
        assert_eq!(
            warns(&format!("name={topic}&key=retention.ms&operation=delete")),
            expected,
            "{topic}"
        );
    }
    for (value, expected) in [("172800000", true), ("2592000000", false)] {
        assert_eq!(
            warns(&format!("type=brokers&key=log.retention.ms&value={value}")),
            expected,
            "{value}"
        );
    }
}

#[test]
fn the_value_of_a_secret_setting_is_never_shown() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let target = "set-config?type=brokers&name=1&key=listener.name.a.ssl.key.password&value=geheim";
    let form = broker.console().get(&format!("/change/{target}"));
    let preview = preview(&broker.console(), target);
    assert!(preview.body.contains(r#"type="password""#));
    let result = confirm(&broker.console(), target, &preview);
    for page in [form, preview, result] {
        assert!(!page.body.contains("geheim"), "{}", page.body);
    }
}

#[test]
fn subjects_are_listed_compared_and_tried() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    until_shown(&broker.console(), "/schemas", "sordini.registry.listener=");
    let broker = broker.restart(&[CONSOLE, REGISTRY]);
    let (console, registry) = (broker.console(), broker.registry());
    let validation = [("confluent.value.schema.validation", "true")];
    broker.client().create_topic_with("orders", 1, &validation);
    registry.register("a%20b%2Fc", "AVRO", r#"{"type":"fixed","name":"Id","size":4}"#);
    registry.register("orders-value", "AVRO", r#"["null"]"#);
    let second = r#"{"schema":"[\"null\",\"Id\"]","references":[{"name":"Id","subject":"a b/c","version":1}]}"#;
    registry.call("POST", "/subjects/orders-value/versions", second);
    for (target, part) in [
        ("/schemas", "a b/c AVRO BACKWARD 1 1 1 orders-value AVRO BACKWARD 2 2 3"),
        ("/subject?name=orders-value", "Refers to a b/c, version 1 as Id"),
        ("/subject?name=orders-value", r#"+ "Id""#),
        ("/subject?name=a+b%2Fc", "Referred to by orders-value, version 2"),
        ("/topic/schema?name=orders", "registered under orders-value."),
    ] {
        let text = console.get(target).text();
        assert!(text.contains(part), "{target}: {text}");
    }
    let tried = preview(&console, "register-schema?subject=orders-value&schema=%22int%22");
    assert!(tried.text().contains("is not compatible with orders-value at the level BACKWARD"));
    assert!(!tried.body.contains(r#"value="apply""#));
    assert!(tried.text().contains("compared with version 2"));
}

#[test]
fn a_subject_is_hidden_from_a_user_who_may_not_describe_its_topic() {
    let broker = TestBroker::start_with(&[&SETTINGS[..], &[CONSOLE, REGISTRY]].concat());
    broker.registry().register("wages-value", "AVRO", r#""int""#);
    until_shown(&broker.console(), "/schemas", "wages");
    assert!(shell(&broker, "sordini acls @ --add --allow-principal User:eve --topic wages"));
    assert!(!broker.console().get("/schemas").body.contains("wages"));
    assert_eq!(broker.console().get("/subject?name=wages-value").status, 403);
}

#[track_caller]
pub(super) fn preview(console: &Http, target: &str) -> Response {
    let (action, values) = target.split_once('?').expect("it has values");
    let preview = console.submit(&format!("/change/{action}"), values);
    assert_eq!(preview.status, 200, "{target}: {}", preview.text());
    preview
}

/// Fills in and submits the form of a preview.
pub(super) fn confirm(console: &Http, target: &str, preview: &Response) -> Response {
    let (action, _) = target.split_once('?').expect("it has values");
    let previewed = found(preview, r#"name="previewed" value="([^"]*)""#);
    let previewed = previewed.replace('%', "%25").replace('&', "%26").replace('+', "%2B");
    let name = found(preview, "Type <code>([^<]*)");
    let form = format!("step=apply&previewed={previewed}&name={name}&secret=geheim");
    console.submit(&format!("/change/{action}"), &form)
}

/// The text of the pattern's group in a page. Empty if there is none.
pub(super) fn found(page: &Response, pattern: &str) -> String {
    let captures = Regex::new(pattern).expect("it is valid").captures(&page.body);
    let text = captures.map(|it| it[1].to_owned()).unwrap_or_default();
    text.replace("&quot;", "\"").replace("&amp;", "&")
}

/// Whether a script succeeds.
pub(super) fn shell(broker: &TestBroker, script: &str) -> bool {
    let running = broker.running.as_ref().expect("it runs");
    let mut script = script.replace(" @ ", &format!(" -b {} ", broker.address));
    if let Some(address) = running.registry_address() {
        script = script.replace(" % ", &format!(" --registry http://{address} "));
    }
    let directory = Path::new(env!("CARGO_BIN_EXE_sordini")).parent();
    let path = format!("{}:/usr/bin:/bin", directory.expect("it has one").display());
    let mut shell = Command::new("bash");
    let shell = shell.args(["-c", &script]).envs([("PATH", &*path), ("PASSWORD", "geheim")]);
    let output = shell.output().expect("bash runs");
    eprint!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    output.status.success()
}
