//! Mistakes that Apache Kafka's tools let pass, and what these tools do about them.

use std::{
    fs,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
    thread,
};

use super::{Going, SETTINGS, run, terminal};
use crate::{
    common::{TestBroker, batch, framed, wait::until},
    proxy,
};

#[test]
fn the_name_of_a_topic_means_only_that_topic() {
    let broker = start(&["orders.dlq", "orders-dlq"]);
    assert_eq!(succeeds(&broker, "topics --list --topic orders.dlq"), "orders.dlq\n");
    assert_eq!(succeeds(&broker, "get-offsets --topic orders.dlq"), "orders.dlq:0:0\n");
    // The second deletion no longer finds its topic, and must not take the other.
    for _ in 0..2 {
        succeeds(&broker, "topics --delete --topic orders.dlq --if-exists");
        assert_eq!(succeeds(&broker, "topics --list --topic orders.*"), "orders-dlq\n");
    }
}

#[test]
fn an_id_in_place_of_a_name_does_not_delete_all_topics() {
    let broker = start(&["a", "b"]);
    let (_, err, code) = tool(&broker, "topics --delete --topic-id AAAAAAAAAAAAAAAAAAAAAQ");
    assert!(code == 1 && err.contains("[topic]"), "{err}");
    assert_eq!(succeeds(&broker, "topics --list --exclude-internal"), "a\nb\n");
}

#[test]
fn a_pattern_names_what_it_deletes_and_a_person_confirms_it() {
    let broker = start(&["a1", "a2", "b1", "b2", "c1", "d1", "e1"]);
    let (shown, code) = typed(&broker, "topics --delete --topic a.*", "n\n");
    assert!(code == 1 && shown.contains("Delete 2 topics: a1, a2?"), "{shown}");
    let (shown, code) = typed(&broker, "topics --alter --partitions 2 --topic a.*", "n\n");
    assert!(code == 1 && shown.contains("Add partitions to 2 topics"), "{shown}");
    let (shown, code) = typed(&broker, "topics --delete --topic c.*", "y\n");
    assert!(code == 0 && shown.contains("Deleted topic c1."), "{shown}");
    for unconfirmed in ["d1", "e.* --force"] {
        let (shown, code) =
            typed(&broker, &format!("topics --delete --topic {unconfirmed}"), "n\n");
        assert!(code == 0 && !shown.contains("(y/n)"), "{shown}");
    }
    let deleted = "Deleted topic b1.\nDeleted topic b2.\n";
    assert_eq!(
        tool(&broker, "topics --delete --topic b.*"),
        (String::new(), deleted.to_owned(), 0)
    );
    assert_eq!(succeeds(&broker, "topics --list --exclude-internal"), "a1\na2\n");
}

/// The records of `batch` are years old. Retention is never checked, so all of them stay.
#[test]
fn a_person_is_told_how_many_records_a_shorter_retention_deletes() {
    let broker = TestBroker::start_with(&[
        ("log.retention.check.interval.ms", "3600000"),
        ("log.retention.ms", "-1"),
    ]);
    for (topic, key, value) in [
        ("plain", "segment.ms", "60000"),
        ("table", "cleanup.policy", "compact"),
        ("own", "retention.ms", "-1"),
    ] {
        // A compacted topic would refuse these records, which have no key.
        broker.client().create_topic(topic, 1);
        broker.client().produce(topic, 0, batch(&["a", "b", "c"]));
        succeeds(&broker, &format!("configs --alter --topic {topic} --add-config {key}={value}"));
    }
    let alter = |rest: &str, reply| typed(&broker, &format!("configs --alter {rest}"), reply);
    let check_declined = |rest: &str, topic: &str| {
        let (shown, code) = alter(rest, "n\n");
        let losses =
            Vec::from_iter(shown.lines().filter(|it| it.contains("about 3 of its 3 records")));
        assert!(
            code == 1 && losses.len() == 1 && losses[0].contains(&format!("Topic {topic} ")),
            "{rest}: {shown}"
        );
    };
    check_declined("--topic plain --add-config retention.ms=604", "plain");
    check_declined("--topic plain --add-config retention.bytes=1", "plain");
    check_declined("--topic table --add-config cleanup.policy=delete,retention.ms=1d", "table");
    check_declined("--broker-defaults --add-config log.retention.ms=1h", "plain");
    assert!(!succeeds(&broker, "configs --describe --topic plain").contains("retention"));

    for harmless in [
        "--topic plain --add-config retention.ms=100y",
        "--topic plain --add-config retention.bytes=1GiB",
        "--topic table --add-config retention.ms=604",
        "--broker-defaults --add-config log.retention.ms=1h",
        "--topic own --add-config retention.ms=604 --force",
    ] {
        let (shown, code) = alter(harmless, "n\n");
        assert!(code == 0 && !shown.contains("(y/n)"), "{harmless}: {shown}");
    }
    check_declined("--topic plain --delete-config retention.ms", "plain");
    let (shown, code) = alter("--topic plain --add-config retention.ms=604", "y\n");
    assert!(
        code == 0 && shown.contains("the last 604ms") && shown.contains("Completed"),
        "{shown}"
    );
}

#[test]
fn durations_sizes_and_times_may_have_units() {
    let broker = start(&[]);
    succeeds(&broker, "topics --create --topic t --config retention.ms=30000d");
    succeeds(&broker, "configs --alter --topic t --add-config retention.bytes=10GiB");
    succeeds(&broker, "configs --alter --client c --add-config producer_byte_rate=1MB");
    let described = succeeds(&broker, "configs --describe --topic t")
        + &succeeds(&broker, "configs --describe --client c");
    for expected in ["retention.ms=2592000000000 ", "retention.bytes=10737418240 ", "=1000000"] {
        assert!(described.contains(expected), "{described}");
    }
    let (_, err, code) = tool(&broker, "configs --alter --topic t --add-config retention.ms=1M");
    assert!(code == 1 && err.contains("'1M' is not a duration"), "{err}");

    // The record is from 2023-11-14.
    broker.client().produce("t", 0, batch(&["a"]));
    assert_eq!(succeeds(&broker, "get-offsets --topic t --time 2023-11-14"), "t:0:0\n");
    assert_eq!(succeeds(&broker, "get-offsets --topic t --time 2023-11-15"), "");
    for (target, offset) in [("--to-datetime 2023-11-14", 0), ("--by-duration 2d", 1)] {
        let reset = format!(
            "groups --reset-offsets --group g --topic t {target} --dry-run --export --timeout 1m"
        );
        assert_eq!(succeeds(&broker, &reset), format!("t,0,{offset}\n\n"));
    }
}

#[test]
fn a_refused_change_of_a_group_exits_with_1() {
    let broker = start(&["t"]);
    let _member = join(&broker, "live");
    for (command, error) in [
        ("groups --reset-offsets --group live --topic t --to-earliest --execute", "is inactive"),
        (
            "groups --reset-offsets --group g --topic nosuch --to-earliest --execute",
            "does not host",
        ),
        ("groups --delete --group live", "GroupNotEmpty"),
        ("groups --delete-offsets --group live --topic t", "GroupSubscribedToTopic"),
        ("streams-groups --delete --group nosuch", "does not exist"),
    ] {
        let (out, err, code) = tool(&broker, command);
        assert!(code == 1 && out.contains(error), "{command}: {code} {out}{err}");
    }
}

#[test]
fn a_reset_warns_of_a_group_that_is_new() {
    let broker = start(&["t"]);
    for command in ["groups --group biling", "share-groups --group wrokers"] {
        let reset = format!("{command} --reset-offsets --topic t --to-earliest --execute");
        let (_, err, code) = tool(&broker, &reset);
        assert!(code == 0 && err.contains("' is new."), "{command}: {err}");
        assert_eq!(tool(&broker, &reset).1, "", "{command}");
    }
}

#[test]
fn an_export_has_only_offsets_on_standard_output() {
    let broker = start(&["t"]);
    let _member = join(&broker, "live");
    let export =
        "groups --reset-offsets --dry-run --export --by-duration PT1H --group live --group idle";
    let (out, err, _) = tool(&broker, &format!("{export} --topic t"));
    assert_eq!(out, "idle,t,0,0\n\n");
    assert!(err.contains("Error: Assignments") && err.contains("Warn: Partition 0"), "{err}");
    let (out, err, code) = tool(&broker, &format!("{export} --topic nosuch"));
    assert!(out.is_empty() && err.contains("does not host") && code == 1, "{out}{err}");
}

#[test]
fn a_topic_that_exists_with_other_settings_gives_a_warning() {
    let broker = start(&[]);
    let create = "topics --create --topic t --if-not-exists";
    let same = format!(
        "{create} --partitions 2 --config retention.ms=1000 --config min.cleanable.dirty.ratio=0.50"
    );
    succeeds(&broker, &same.replace("0.50", "0.5"));
    for quiet in [create, &same] {
        assert_eq!(tool(&broker, quiet), (String::new(), String::new(), 0));
    }
    let (out, err, code) = tool(
        &broker,
        &format!("{create} --partitions 3 --replication-factor 1 --config retention.ms=2000"),
    );
    assert!(err.contains("keeps 2 partition(s), not 3; retention.ms=1000, not 2000."), "{err}");
    assert_eq!((&*out, code), ("", 0));
}

#[test]
fn a_reassignment_names_a_missing_permission() {
    let broker = TestBroker::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    broker.client().create_topic("t", 1);
    succeeds(&broker, "acls --add --allow-principal User:other --operation Read --topic t");
    let file = broker.dir.path().join("topics.json");
    fs::write(&file, r#"{"version":1,"topics":[{"topic":"t"}]}"#).expect("a file written");
    let generate = format!(
        "reassign-partitions --generate --broker-list 1 --topics-to-move-json-file {}",
        file.display()
    );
    let (out, _, code) = tool(&broker, &generate);
    assert!(code == 1 && out.contains("TopicAuthorizationException: Topic t"), "{out}");
}

/// A proxy makes the broker claim ListGroups only up to version 4, as Apache Kafka 3.7 does.
#[test]
fn a_broker_without_types_of_groups_has_no_share_groups() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let advertised = format!("PLAINTEXT://{address}");
    let broker = TestBroker::start_with(
        &[&SETTINGS[..], &[("advertised.listeners", &*advertised)]].concat(),
    );
    let real = broker.address;
    let relay = move |mut client: TcpStream| -> io::Result<()> {
        let mut server = TcpStream::connect(real)?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        loop {
            let mut size = [0; 4];
            server.read_exact(&mut size)?;
            let mut frame = vec![0; u32::from_be_bytes(size) as usize];
            server.read_exact(&mut frame)?;
            proxy::replace(&mut frame, b"\0\x10\0\0\0\x05", b"\0\x10\0\0\0\x04");
            client.write_all(&framed(&frame))?;
        }
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(client));
        }
    });
    broker.client().create_topic("t", 1);
    succeeds(&broker, "groups --reset-offsets --group g --topic t --to-earliest --execute");
    assert_eq!(succeeds(&broker, "share-groups --list"), "");
    assert!(succeeds(&broker, "groups --list --type classic").contains("\ng "));
}

/// Python sets the same flag of OpenSSL since its version 3.13.
#[test]
fn the_certificates_of_the_manual_pass_a_strict_check() {
    for (page, certificate) in [("tls.md", "broker.pem"), ("secure-cluster.md", "kafka1.crt")] {
        let text =
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page))
                .expect("a page");
        let commands = text[text.find("openssl req -x509").expect(page)..].lines();
        let commands = Vec::from_iter(commands.take_while(|it| !it.is_empty() && *it != "```"));
        let script = format!(
            "{}\nopenssl verify -x509_strict -CAfile ca.pem {certificate}",
            commands.join("\n")
        );
        let dir = tempfile::tempdir().expect("a directory");
        let output =
            Command::new("sh").args(["-ec", &script]).current_dir(&dir).output().expect("a shell");
        assert!(output.status.success(), "{page}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

pub(super) fn start(topics: &[&str]) -> TestBroker {
    let broker = TestBroker::start_with(&SETTINGS);
    for topic in topics {
        broker.client().create_topic(topic, 1);
    }
    broker
}

/// Starts a member that reads the topic `t`, and waits until the group is stable.
pub(super) fn join(broker: &TestBroker, group: &str) -> Going {
    let address = broker.address.to_string();
    let member = Going::start(&["consume", "--topic", "t", "--group", group, "-b", &address]);
    until(|| {
        tool(broker, &format!("groups --describe --group {group} --state")).0.contains("Stable")
    });
    member
}

/// Returns standard output, standard error and the exit code.
fn tool(broker: &TestBroker, command: &str) -> (String, String, i32) {
    run(&Vec::from_iter(format!("{command} -b {}", broker.address).split(' ')), "")
}

#[track_caller]
pub(super) fn succeeds(broker: &TestBroker, command: &str) -> String {
    let (out, err, code) = tool(broker, command);
    assert_eq!(code, 0, "{command}: {out}{err}");
    out
}

/// Runs a command at a terminal.
fn typed(broker: &TestBroker, command: &str, reply: &str) -> (String, i32) {
    terminal::run(&format!("{command} -b {}", broker.address), reply)
}
