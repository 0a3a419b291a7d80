//! The command line's tools against a broker in this process: what is typed, and every line that comes of it.
//!
//! `tests/transcripts` holds what Apache Kafka's own tools print for the same commands. Where ours differ on purpose, a
//! comment there says so.
//!
//! ```text
//! $ topics @ --list        a command; @ is --bootstrap-server and the broker's address
//! < text                   a line on its standard input
//! orders                   a line on its standard output
//! 2> text                  a line on its standard error
//! = 1                      its exit code, if it is not 0
//! & consume @ ...          a command that goes on beside the next ones, until
//! ^                        all of those are told to stop
//! % name text              a file that commands find as DIR/name
//! ```
//!
//! ID and HMAC are those of the delegation token that was printed last, in commands and files too. Other ids and ports that differ from run to run are shown as letters. While a command goes on beside it, another is run until it
//! prints what is expected: what the first one does takes its time.

mod coordinators;
mod environment;
mod everyday;
mod input;
mod json;
mod mistakes;
mod names;
mod perf;
mod records;
mod spellings;
pub(crate) mod terminal;
pub(crate) mod transactions;

use std::{
    cell::RefCell,
    ffi::OsStr,
    fmt::Write as _,
    io::{BufRead, BufReader, Read, Write as _},
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc,
    time::Instant,
};

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, consumer_group_heartbeat_request as heartbeat,
};
use regex::regex;

use crate::common::{
    self, TestBroker,
    peers::{heartbeat, register},
    wait::{WAIT_TIMEOUT, poll, until_ok, until_within},
};

/// One partition to load, and members that need not wait for one another.
const SETTINGS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "1"), ("group.initial.rebalance.delay.ms", "0")];

#[test]
fn topics() {
    check("topics.txt");
}

#[test]
fn configs() {
    let _levels = crate::LOG_LEVELS.lock();
    check("configs.txt");
}

#[test]
fn client_metrics() {
    check("client-metrics.txt");
}

#[test]
fn quotas() {
    check("quotas.txt");
}

#[test]
fn acls() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let authorizer = [("authorizer.class.name", class), ("super.users", "User:ANONYMOUS")];
    let mut asked = Asked::of(vec![TestBroker::start_with(&authorizer)]);
    // The tool asks questions, and their marks stand for no directory.
    asked.second = Some("no second directory".to_owned());
    check_with("acls.txt", asked);
}

#[test]
fn delegation_tokens() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"a\" user_bob=\"b\";";
    let broker = TestBroker::start_with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.sasl.plain.sasl.jaas.config", jaas),
        ("delegation.token.secret.key", "secret"),
    ]);
    let running = broker.running.as_ref().expect("it runs");
    let address = running.address("SASL").expect("it is bound").to_string();
    let asked = Asked::of(vec![broker]);
    check_with("delegation-tokens.txt", Asked { address, ..asked });
}

#[test]
fn records() {
    check("records.txt");
}

#[test]
fn groups() {
    check("groups.txt");
}

#[test]
fn members() {
    check("members.txt");
}

#[test]
fn streams() {
    check("streams.txt");
}

#[test]
fn shares() {
    check("shares.txt");
}

#[test]
fn cluster() {
    check("cluster.txt");
}

#[test]
fn offsets_and_elections() {
    check("offsets.txt");
}

#[test]
fn reassignments() {
    check_with("reassignments.txt", Asked::two());
}

#[test]
fn a_partition_is_moved_away_from_a_broker_that_is_down() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    second.stop();
    let file = first.dir.path().join("move.json");
    let json = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#;
    std::fs::write(&file, json).expect("a file written");
    let line = format!(
        "reassign-partitions -b {} --execute --throttle 1000 --reassignment-json-file {}",
        first.address,
        file.display()
    );
    let (out, err, code) = run(&line.split(' ').collect::<Vec<_>>(), "");
    assert!(code == 0 && out.contains("Successfully started"), "{out}{err}");
    assert!(err.contains("throttles of broker 2 are unchanged"), "{err}");
}

#[test]
fn a_partition_without_a_leader_does_not_hold_up_the_others() {
    let first = TestBroker::start_with_controller(&[
        ("offsets.topic.replication.factor", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ]);
    let tool = |line: &str, input: &str| {
        let begun = Instant::now();
        let line = format!("{line} -b {}", first.address);
        let (out, err, code) = run(&line.split(' ').collect::<Vec<_>>(), input);
        assert!(code == 0 && begun.elapsed().as_secs() < 30, "{line}: {out}{err}");
        out
    };
    let mut second = first.join(&[]);
    first.client().create_topic_on("t", &[2, 1, 2]);
    second.stop();
    tool("produce --topic t", "a\n");
    let read = "consume --topic t --group g --from-beginning --max-messages 1";
    assert_eq!(tool(read, ""), "a\n");

    let mut second = first.rejoin(second, 2);
    tool("groups --group g --topic t --reset-offsets --to-earliest --execute", "");
    second.stop();
    let described = tool("groups --group g --describe", "");
    assert_eq!(described.lines().filter(|it| it.starts_with("g ")).count(), 3, "{described}");

    let file = first.dir.path().join("delete.json");
    let json = r#"{"partitions":[{"topic":"t","partition":0,"offset":0}]}"#;
    std::fs::write(&file, json).expect("a file written");
    let line = format!("delete-records --offset-json-file {} -b {}", file.display(), first.address);
    let (deleted, _, code) = run(&line.split(' ').collect::<Vec<_>>(), "");
    assert!(code == 1 && deleted.contains("LeaderNotAvailable"), "{deleted}");
}

/// Broker 3 is registered, and takes nothing over.
#[test]
fn moves_that_are_under_way_are_listed_and_cancelled() {
    let broker = TestBroker::start_with_controller(&[("broker.session.timeout.ms", "3600000")]);
    let mut controller = broker.controller_client();
    let epoch = register(&mut controller, &broker, 3, 1).broker_epoch;
    heartbeat(&mut controller, 3, epoch, 1000, |it| it);
    broker.client().create_topic_on("orders", &[1, 1]);
    let dir = tempfile::tempdir().expect("a directory");
    let address = broker.address.to_string();
    let reassign = |action: &str, partition: i32, more: &[&str]| {
        let file = dir.path().join("move.json");
        let partition = format!(r#"{{"topic":"orders","partition":{partition},"replicas":[3]}}"#);
        let json = format!(r#"{{"version":1,"partitions":[{partition}]}}"#);
        std::fs::write(&file, json).expect("a file written");
        let file = file.to_str().expect("a path in Unicode");
        let words = ["reassign-partitions", "--bootstrap-server", &address, action];
        let file = match action {
            "--list" => vec![],
            _ => vec!["--reassignment-json-file", file],
        };
        let (out, err, code) = run(&[&words[..], &file, more].concat(), "");
        assert_eq!(err, "");
        (out, code)
    };
    let preserve = ["--preserve-throttles"];
    let (out, code) = reassign("--execute", 0, &[]);
    let started = "Successfully started partition reassignment for orders-0\n";
    assert!(out.ends_with(started) && code == 0, "{out}");
    let (out, code) = reassign("--execute", 1, &[]);
    let refused = "Cannot execute because there is an existing partition assignment.";
    assert!(out.starts_with(refused) && code == 1, "{out}");
    assert_eq!(reassign("--execute", 1, &["--additional"]).1, 0);
    let listed = "Current partition reassignments:\n\
         orders-0: replicas: 3,1. adding: 3. removing: 1.\n\
         orders-1: replicas: 3,1. adding: 3. removing: 1.\n";
    assert_eq!(reassign("--list", 0, &[]), (listed.to_owned(), 0));
    let status = "Status of partition reassignment:\n\
         Reassignment of partition orders-0 is still in progress.\n\n";
    let verified = reassign("--verify", 0, &preserve);
    assert_eq!(verified, (status.to_owned(), 0));
    let cancelled = "Successfully cancelled partition reassignment for: orders-0\n\
         None of the specified partition moves are active.\n";
    let cancel = reassign("--cancel", 0, &preserve);
    assert_eq!(cancel, (cancelled.to_owned(), 0));
    assert!(!reassign("--list", 0, &[]).0.contains("orders-0"));
}

#[test]
fn limits_are_taken_off_when_all_moves_are_done() {
    let asked = Asked::two();
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("move.json");
    let json = r#"{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[2]}]}"#;
    std::fs::write(&file, json).expect("a file written");
    let file = file.to_str().expect("a path in Unicode");
    let at = ["--bootstrap-server", &asked.address];
    let run = |words: &[&str]| {
        let (out, err, code) = run(&[words, &at].concat(), "");
        assert_eq!((err.as_str(), code), ("", 0), "{out}");
        out
    };
    run(&["topics", "--create", "--topic", "orders", "--replica-assignment", "1"]);
    let reassign = |more: &[&str]| {
        let words = ["reassign-partitions", "--reassignment-json-file", file];
        run(&[&words[..], more].concat())
    };
    reassign(&["--execute", "--throttle", "1000000"]);
    let limits = || {
        let topic = run(&["configs", "--describe", "--topic", "orders"]);
        topic + &run(&["configs", "--describe", "--broker", "2"])
    };
    until_ok(|| {
        let has_limits = limits().contains("throttled.r");
        let status = reassign(&["--verify"]);
        if status.contains("Reassignment of partition orders-0 is completed.") {
            assert!(status.contains("Clearing topic-level throttles on topic orders"));
            assert!(has_limits && !limits().contains("throttled.r"));
            return Ok(());
        }
        Err(status)
    });
}

#[test]
fn what_is_wrong_is_said_with_the_address() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("its address").to_string();
    drop(listener);
    let list = ["topics", "--list", "--bootstrap-server", &address];
    let refused = format!("cannot connect to {address}: Connection refused");
    let (out, err, code) = run(&list, "");
    assert_eq!((err.as_str(), code), ("", 1));
    assert!(out.starts_with(&format!("Error while executing topic command : {refused}")), "{out}");

    let dir = tempfile::tempdir().expect("a directory");
    let with = |properties: &str, more: &[&str]| {
        let file = dir.path().join("client.properties");
        std::fs::write(&file, properties).expect("a file written");
        let file = file.to_str().expect("a path in Unicode");
        run(&[&list[..], &["--command-config", file], more].concat(), "")
    };
    let (out, err, code) = with("default.api.timeout.ms=1000\n", &["--wait"]);
    assert!(err.starts_with(&refused) && err.ends_with("Trying again for 1000 ms.\n"), "{err}");
    assert!(out.contains(&refused), "{out}");
    assert_eq!(code, 1);

    let (out, _, code) = with("security.protocol=TLS\n", &[]);
    assert!(out.contains("Invalid value TLS for configuration security.protocol"), "{out}");
    assert_eq!(code, 1);
}

#[test]
fn who_reads_and_writes_for_long_outlives_a_restart_of_the_broker() {
    let mut broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("orders", 1);
    let address = broker.address.to_string();
    let at = ["--bootstrap-server", &address, "--topic", "orders"];
    let start = |words: &[&str]| Going::start(&[words, &at].concat());
    let reader = start(&["consume", "--from-beginning"]);
    let member = start(&["consume", "--from-beginning", "--group", "readers"]);
    let mut writer = start(&["produce", "--sync"]);
    let mut careless = start(&["produce", "--sync", "--request-required-acks", "0"]);
    let both_read = |line: &str| {
        assert_eq!(reader.prints(), line);
        assert_eq!(member.prints(), line);
    };
    writer.types("before");
    both_read("before");
    careless.types("before, whether or not it is read");
    both_read("before, whether or not it is read");

    broker.stop();
    writer.types("while nobody is there");
    let said = writer.says();
    assert!(said.starts_with("Trying again: ") && said.contains(&address), "{said}");
    let listeners = format!("PLAINTEXT://{address}");
    let again = [&SETTINGS[..], &[("listeners", &listeners)]].concat();
    let broker = broker.restart(&again);
    both_read("while nobody is there");
    writer.types("after");
    both_read("after");
    careless.types("at the end");
    both_read("at the end");

    // Each line was printed once, and nothing was lost.
    assert_eq!(writer.ends(), (String::new(), 0));
    assert_eq!(careless.ends(), (String::new(), 0));
    for reads in [reader, member] {
        terminate(&reads.child);
        assert_eq!(reads.ends(), (String::new(), 0));
    }
    drop(broker);
}

/// A tool that goes on, and is talked with meanwhile.
struct Going {
    child: Child,
    stdin: Option<ChildStdin>,
    printed: mpsc::Receiver<String>,
    said: mpsc::Receiver<String>,
}

impl Going {
    fn start(words: &[&str]) -> Going {
        let mut child = start(words, Stdio::piped);
        Going {
            stdin: child.stdin.take(),
            printed: lines_of(child.stdout.take().expect("its output")),
            said: lines_of(child.stderr.take().expect("its errors")),
            child,
        }
    }

    fn types(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("its input");
        writeln!(stdin, "{line}").expect("it reads");
    }

    /// The next line on its standard output.
    #[track_caller]
    fn prints(&self) -> String {
        match self.printed.recv_timeout(WAIT_TIMEOUT) {
            Ok(line) => line,
            Err(_) => panic!("it prints no more, and says {:?}", self.said.try_recv()),
        }
    }

    /// The next line on its standard error.
    #[track_caller]
    fn says(&self) -> String {
        self.said.recv_timeout(WAIT_TIMEOUT).expect("it says something")
    }

    /// Closes its input, so that it ends. What it has printed besides, and its exit code.
    fn ends(mut self) -> (String, i32) {
        self.stdin = None;
        let code = self.child.wait().expect("it ends").code();
        (self.printed.iter().collect(), code.unwrap_or(-1))
    }
}

impl Drop for Going {
    fn drop(&mut self) {
        // It has ended unless the test has failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lines_of(stream: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    lines
}

#[test]
fn files_and_input_are_read_however_they_were_saved() {
    let broker = TestBroker::start_with(&SETTINGS);
    let address = broker.address.to_string();
    let dir = tempfile::tempdir().expect("a directory");
    let at = ["--bootstrap-server", &address];
    let on = |words: &[&str], option: &str, bytes: &[u8]| {
        let file = dir.path().join("file");
        std::fs::write(&file, bytes).expect("a file written");
        let file = file.to_str().expect("a path in Unicode");
        run(&[words, &[option, file], &at].concat(), "")
    };
    broker.client().create_topic("t", 1);
    let (_, err, code) =
        run(&[&["produce", "--topic", "t"], &at[..]].concat(), "one\rtwo\r\nthree\n");
    assert_eq!((err.as_str(), code), ("", 0));
    let read = ["consume", "--topic", "t", "--from-beginning"];
    let read = [&read[..], &["--max-messages", "3"]].concat();
    let (out, _, _) = on(&read, "--command-config", b"# f\xfcr uns\rclient.id=a \r");
    assert_eq!(out, "one\ntwo\nthree\n");

    let delete = ["delete-records"];
    let json = r#"{"partitions": [{"topic": "t", "partition": 0, "offset": 1}]}"#;
    let marked = format!("\u{feff}{json}");
    let (out, err, _) = on(&delete, "--offset-json-file", marked.as_bytes());
    assert!(out.contains("t-0\tlow_watermark: 1"), "{out}{err}");
    let elect = ["leader-election", "--election-type", "preferred"];
    let (out, err, _) = on(&elect, "--path-to-json-file", marked.as_bytes());
    assert!(out.contains("already elected for partitions t-0"), "{out}{err}");

    let reset = ["groups", "--reset-offsets", "--dry-run", "--export", "--group", "g"];
    let (out, err, _) = on(&reset, "--from-file", "\u{feff}t;0;2\r".as_bytes());
    assert_eq!(out, "t,0,2\n\n", "{err}");

    // PowerShell saves UTF-16.
    for (words, option, text, shown) in [
        (&delete[..], "--offset-json-file", json, "t-0\tlow_watermark: 1"),
        (&elect[..], "--path-to-json-file", json, "already elected for partitions t-0"),
        (&reset[..], "--from-file", "t,0,2\r\n", "t,0,2\n"),
        (&["topics", "--list"][..], "--command-config", "client.id=a\r\n", "t\n"),
    ] {
        let text = format!("\u{feff}{text}");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let (out, err, code) = on(words, option, &utf16);
        assert!(out.contains(shown) && code == 0, "{words:?}: {out}{err}");
    }
}

/// Kafka's tool quotes such names, and could not read them back from us.
#[test]
fn a_group_of_any_name_can_be_exported_and_reset_from_the_file() {
    const GROUP: &str = "a group, \"quoted\"";
    let broker = TestBroker::start_with(&SETTINGS);
    let address = broker.address.to_string();
    broker.client().create_topic("t", 1);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("offsets.csv");
    let file = file.to_str().expect("a path in Unicode");
    let reset = |groups: &[&str], more: &[&str]| {
        let words = ["groups", "--reset-offsets", "--bootstrap-server", &address];
        let (out, err, code) = run(&[&words[..], groups, more].concat(), "");
        assert_eq!(code, 0, "{out}{err}");
        out
    };
    let both = ["--group", GROUP, "--group", "b"];
    let earliest = ["--topic", "t", "--to-earliest", "--execute", "--export"];
    let exported = reset(&both, &earliest);
    assert_eq!(exported, "\"a group, \"\"quoted\"\"\",t,0,0\nb,t,0,0\n\n");
    std::fs::write(file, &exported).expect("a file written");
    let read = reset(&both, &["--from-file", file, "--dry-run", "--export"]);
    assert_eq!(read, exported);
}

#[test]
fn a_directory_is_formatted_once_for_the_cluster_that_was_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("server.properties");
    let data = dir.path().join("data");
    std::fs::write(&file, format!("log.dirs={}\n", data.display())).expect("a file written");
    let file = file.to_str().expect("a path in Unicode");
    let (id, _, code) = run(&["storage", "random-uuid"], "");
    let id = id.trim();
    assert_eq!((id.len(), code), (22, 0));

    let format = ["storage", "format", "-t", id, "-c", file];
    let with = |more: &[&str]| run(&[&format[..], more].concat(), "");
    for (more, wrong) in [
        (["--release-version", "3.9"], "metadata.version at 3.9-IV0"),
        (["--release-version", "9"], "Unknown release version 9."),
        (["--feature", "share.version=1"], "share.version at 1"),
        (["--feature", "share.version"], "Can't parse feature=level"),
    ] {
        let (_, err, code) = with(&more);
        assert!(err.contains(wrong), "{err}");
        assert_eq!(code, 1);
    }
    // What a new cluster has anyway may be asked for.
    let (_, err, code) = with(&[
        "--no-initial-controllers",
        "--release-version",
        "4.4",
        "--feature",
        "transaction.version=2",
        "-f",
        "group.version=1",
    ]);
    assert_eq!((err.as_str(), code), ("", 0));
    let (_, err, code) = run(&format, "");
    assert!(err.contains("is already formatted. Use --ignore-formatted"), "{err}");
    assert_eq!(code, 1);
    let (out, _, code) = run(&[&format[..], &["--ignore-formatted"]].concat(), "");
    assert_eq!((out.as_str(), code), ("All of the log directories are already formatted.\n", 0));

    let broker = TestBroker::start_in(dir, &[]);
    let address = broker.address.to_string();
    let (out, _, _) = run(&["cluster", "cluster-id", "--bootstrap-server", &address], "");
    assert_eq!(out, format!("Cluster ID: {id}\n"));
}

#[test]
fn a_group_of_the_newer_protocol_is_shown_with_its_epochs() {
    let broker = TestBroker::start_with(&SETTINGS);
    let mut client = broker.client();
    client.create_topic("orders", 2);
    let address = broker.address.to_string();
    let describe = |view: &[&str]| {
        let words = ["groups", "--describe", "--group", "new"];
        let at = ["--bootstrap-server", &address];
        let (out, err, code) = run(&[&words[..], &at, view].concat(), "");
        assert_eq!((err.as_str(), code), ("", 0), "{out}");
        out.replace(&address, "ADDRESS")
    };
    let list = ["groups", "--list", "--type", "--state"];
    let at = ["--bootstrap-server", &address];
    // Whoever asks about a group makes the broker create the topic that keeps groups, and the tool waits for that.
    let (out, _, _) = run(&[&["groups", "--describe", "--group", "new"][..], &at].concat(), "");
    assert!(out.contains("GroupIdNotFoundException"), "{out}");

    let mut epoch = 0;
    let mut owned: Option<Vec<heartbeat::TopicPartitions>> = None;
    until_within(WAIT_TIMEOUT, "the member gets its partitions", || {
        let answer = client.call(1, &beat(epoch, owned.as_deref()));
        if answer.error_code != 0 {
            return false;
        }
        epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let assigned = assignment.topic_partitions.into_iter().map(|topic| {
                heartbeat::TopicPartitions::default()
                    .with_topic_id(topic.topic_id)
                    .with_partitions(topic.partitions)
            });
            let assigned: Vec<_> = assigned.collect();
            let has_all = assigned.iter().any(|topic| topic.partitions.len() == 2);
            owned = Some(assigned);
            if has_all {
                client.call(1, &beat(epoch, owned.as_deref()));
                return true;
            }
        }
        false
    });

    let (out, _, _) = run(&[&list[..], &at].concat(), "");
    let row = out.lines().nth(1).unwrap_or_default();
    let row: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(row, ["new", "Consumer", "Stable"], "{out}");
    let words = |out: &str| -> Vec<String> {
        let row = out.lines().nth(2).unwrap_or_default();
        row.split_whitespace().map(str::to_owned).collect()
    };
    let members = words(&describe(&["--members", "--verbose"]));
    let epoch = epoch.to_string();
    let expected =
        ["new", MEMBER, "/127.0.0.1", "test", "2", &epoch, "orders:0,1", &epoch, "orders:0,1"];
    assert_eq!(members, expected);
    let state = words(&describe(&["--state", "--verbose"]));
    let expected = ["new", "ADDRESS", "(1)", "uniform", "Stable", &epoch, &epoch, "1"];
    assert_eq!(state, expected);
    let offsets = words(&describe(&[]));
    let expected = ["new", "orders", "0", "-", "0", "-", MEMBER, "/127.0.0.1", "test"];
    assert_eq!(offsets, expected);
}

const MEMBER: &str = "a-member-of-the-newer-protocol";

fn beat(epoch: i32, owned: Option<&[heartbeat::TopicPartitions]>) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId("new".into()))
        .with_member_id(MEMBER.into())
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![common::topic_name("orders")]))
        .with_topic_partitions(Some(owned.unwrap_or_default().to_vec()))
}

#[test]
fn the_images_scripts_run_the_tools_that_health_checks_look_for() {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/docker/bin");
    let program = Path::new(env!("CARGO_BIN_EXE_sordini"));
    let path = format!(
        "{}:{}",
        program.parent().expect("its directory").display(),
        std::env::var("PATH").unwrap_or_default()
    );
    let run = |script: &str, words: &[&str]| {
        let output = Command::new(scripts.join(script))
            .args(words)
            .env_clear()
            .env("PATH", &path)
            .stdin(Stdio::null())
            .output()
            .expect("the script runs");
        let said = format!("{script} {words:?}: {output:?}");
        assert!(output.status.success(), "{said}");
        said
    };
    for script in std::fs::read_dir(&scripts).expect("the scripts") {
        let name = script.expect("a script").file_name();
        run(name.to_str().expect("a name in Unicode"), &["--help"]);
    }
    let broker = TestBroker::start();
    let at = format!("localhost:{}", broker.address.port());
    let at = ["--bootstrap-server", &at];
    broker.client().create_topic("orders", 1);
    let listed = run("kafka-topics.sh", &[&at[..], &["--list"]].concat());
    assert!(listed.contains("orders"), "{listed}");
    run("kafka-topics.sh", &["--version"]);
    run("kafka-topics.sh", &[&at[..], &["--list", "--wait"]].concat());
    run("kafka-features.sh", &["--wait", at[0], at[1], "describe"]);
    let versions = run("kafka-broker-api-versions.sh", &at);
    assert!(versions.contains("Metadata(3)"), "{versions}");
    run("kafka-cluster.sh", &["cluster-id", at[0], at[1]]);
    run("kafka-features.sh", &[at[0], at[1], "describe"]);
    run("kafka-metadata-quorum.sh", &[at[0], at[1], "describe", "--status"]);
    run("kafka-configs.sh", &[at[0], at[1], "--describe", "--entity-type", "brokers"]);
    run("kafka-consumer-groups.sh", &[at[0], at[1], "--list"]);
}

/// The broker that the tools ask: one in this process, or the one that `TRANSCRIPTS_BROKER` names, for a comparison with
/// a fresh Apache Kafka by hand.
struct Asked {
    address: String,
    data: String,
    /// Of broker 2, if there is one.
    second: Option<String>,
    /// The id and the HMAC of the last delegation token.
    token: RefCell<Option<[String; 2]>>,
    _brokers: Vec<TestBroker>,
}

impl Asked {
    fn new() -> Asked {
        if let Ok(address) = std::env::var("TRANSCRIPTS_BROKER") {
            let data = std::env::var("TRANSCRIPTS_BROKER_DATA").unwrap_or("?".to_owned());
            return Asked {
                address,
                data,
                second: None,
                token: RefCell::default(),
                _brokers: Vec::new(),
            };
        }
        Self::of(vec![TestBroker::start_with(&SETTINGS)])
    }

    fn two() -> Asked {
        let first = TestBroker::start_with_controller(&SETTINGS);
        let second = first.join(&SETTINGS);
        Self::of(vec![first, second])
    }

    fn of(brokers: Vec<TestBroker>) -> Asked {
        let mut data = brokers.iter().map(|it| it.dir.path().join("data").display().to_string());
        Asked {
            address: brokers[0].address.to_string(),
            data: data.next().unwrap_or_default(),
            second: data.next(),
            token: RefCell::default(),
            _brokers: brokers,
        }
    }

    /// Puts the last token into what is typed.
    fn with_token(&self, text: &str) -> String {
        match &*self.token.borrow() {
            // In one pass: a random HMAC may have "ID" in it.
            Some([id, hmac]) => {
                let parts = text.split("HMAC").map(|part| part.replace("ID", id));
                parts.collect::<Vec<_>>().join(hmac)
            }
            None => text.to_owned(),
        }
    }

    /// Takes the last token out of what is printed, and all times, which nobody knows before.
    fn without_token(&self, text: String) -> String {
        let row = regex!(r"(?-u)([\w-]{22}) ([\w+/]{86}==)");
        if let Some(found) = row.captures(&text) {
            *self.token.borrow_mut() = Some([found[1].to_owned(), found[2].to_owned()]);
        }
        let Some([id, hmac]) = &*self.token.borrow() else {
            return text;
        };
        let time = regex!(r"\d{4}(-\d\d){2}T\d\d:\d\d");
        let text = text.replace(hmac, "HMAC").replace(id, "ID");
        time.replace_all(&text, "TIME").into_owned()
    }
}

/// Runs a transcript, and compares it with itself.
#[track_caller]
fn check(file: &str) {
    check_with(file, Asked::new());
}

#[track_caller]
fn check_with(file: &str, asked: Asked) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts").join(file);
    let expected = std::fs::read_to_string(&path).expect("a transcript");
    // Files that the commands name are in their own directory.
    let dir = tempfile::tempdir().expect("a directory");
    let mut got = String::new();
    let mut beside = Beside(Vec::new());
    let mut lines = expected.lines().peekable();
    while let Some(line) = lines.next() {
        if let Some(command) = line.strip_prefix("& ") {
            let words = words(command, &asked, dir.path());
            beside.0.push(start(&words, Stdio::null));
            writeln!(got, "{line}").expect("memory");
            continue;
        }
        if line == "^" {
            beside.stop();
            writeln!(got, "{line}").expect("memory");
            continue;
        }
        if let Some(file) = line.strip_prefix("% ") {
            let (name, text) = file.split_once(' ').expect("a file's name and text");
            let text = asked.with_token(&text.replace("\\n", "\n"));
            std::fs::write(dir.path().join(name), text).expect("a file written");
            writeln!(got, "{line}").expect("memory");
            continue;
        }
        let Some(command) = line.strip_prefix("$ ") else {
            if line.is_empty() || line.starts_with("# ") {
                writeln!(got, "{line}").expect("memory");
            }
            continue;
        };
        writeln!(got, "{line}").expect("memory");
        let mut input = String::new();
        while let Some(typed) = lines.next_if(|line| line.starts_with('<')) {
            writeln!(got, "{typed}").expect("memory");
            input += typed.strip_prefix("< ").unwrap_or_default();
            input.push('\n');
        }
        // What follows is what is expected; comments and blank lines between commands are taken over above.
        let mut wanted = String::new();
        while let Some(line) =
            lines.next_if(|line| !line.starts_with(['$', '#', '%', '&', '^']) && !line.is_empty())
        {
            writeln!(wanted, "{line}").expect("memory");
        }
        let (Ok(last) | Err(last)) = poll(WAIT_TIMEOUT, || {
            let last = outcome(command, &input, &asked, dir.path());
            if last == wanted || beside.0.is_empty() { Ok(last) } else { Err(last) }
        });
        got += &last;
    }
    if got != expected {
        let diff = difference(&expected, &got);
        // For whoever writes a transcript: what the whole of it would be.
        if let Ok(dir) = std::env::var("TRANSCRIPTS_TO") {
            std::fs::write(Path::new(&dir).join(file), &got).expect("a file written");
        }
        panic!("{}:\n{diff}", path.display());
    }
}

/// Commands that go on beside others.
struct Beside(Vec<Child>);

impl Beside {
    /// Tells them to stop and waits until they have.
    fn stop(&mut self) {
        for child in &self.0 {
            terminate(child);
        }
        for mut child in self.0.drain(..) {
            child.wait().expect("it ends");
        }
    }
}

fn terminate(child: &Child) {
    // It may have ended by itself.
    let _ = Command::new("sh").args(["-c", &format!("kill -TERM {}", child.id())]).status();
}

impl Drop for Beside {
    fn drop(&mut self) {
        self.stop();
    }
}

fn words(command: &str, asked: &Asked, dir: &Path) -> Vec<String> {
    let dir = dir.to_str().expect("a path in Unicode");
    let mut words = Vec::new();
    for word in split(command) {
        match word.as_str() {
            "@" => words.extend(["--bootstrap-server".to_owned(), asked.address.clone()]),
            "HMAC" => words.push(asked.with_token("HMAC")),
            _ => words.push(word.replace("DIR/", &format!("{dir}/"))),
        }
    }
    words
}

fn outcome(command: &str, input: &str, asked: &Asked, dir: &Path) -> String {
    let (out, err, code) = run(&words(command, asked, dir), input);
    let address = &asked.address;
    let dir = dir.to_str().expect("a path in Unicode");
    let mut text = String::new();
    for line in out.lines() {
        // A blank line would end the expectation.
        writeln!(text, "{}", if line.is_empty() { "~" } else { line }).expect("memory");
    }
    for line in err.lines() {
        writeln!(text, "2> {line}").expect("memory");
    }
    if code != 0 {
        writeln!(text, "= {code}").expect("memory");
    }
    let port = address.rsplit(':').next().unwrap_or_default();
    assert_eq!(port.len(), 5, "tables are as wide as with a port of five digits");
    let text = asked
        .without_token(without_epochs(&without_durations(&text)))
        .replace(port, "PPPPP")
        .replace(&asked.data, "DATA")
        .replace(asked.second.as_deref().unwrap_or("?"), "DATA2")
        .replace(dir, "DIR");
    [
        ("TopicId: ", 22),
        ("Cluster ID: ", 22),
        ("ClusterId:              ", 22),
        ("\"directoryId\": \"", 22),
        ("sordini-consume-", 36),
    ]
    .into_iter()
    .fold(text, |text, (before, size)| mask(&text, before, size))
}

/// How far the metadata log is depends on how fast a broker has started.
fn without_epochs(text: &str) -> String {
    let mut lines = String::new();
    for line in text.lines() {
        match line.rsplit_once(" Epoch: ") {
            Some((before, _)) => writeln!(lines, "{before} Epoch: N"),
            None => writeln!(lines, "{line}"),
        }
        .expect("memory");
    }
    lines
}

/// In a table with tabs, the numbers that depend on the clock become N.
fn without_durations(text: &str) -> String {
    const TIMED: [&str; 3] =
        ["CurrentTransactionStartTimeMs", "TransactionDurationMs", "Duration(min)"];
    let headings = text.lines().next().unwrap_or_default().split('\t');
    let headings: Vec<&str> = headings.collect();
    let mut lines = String::new();
    for line in text.lines() {
        let cells = line.split('\t').enumerate().map(|(at, cell)| {
            let is_timed = headings.get(at).is_some_and(|it| TIMED.contains(it));
            match is_timed && cell.trim().parse::<u64>().is_ok() {
                true => format!("{:<1$}", "N", cell.len()),
                false => cell.to_owned(),
            }
        });
        writeln!(lines, "{}", cells.collect::<Vec<_>>().join("\t")).expect("memory");
    }
    lines
}

/// Replaces the letters of an id after `before`.
fn mask(text: &str, before: &str, size: usize) -> String {
    let mut parts = text.split(before);
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        masked += before;
        // A client's name may also stand alone, at the end of a line.
        let is_id = part.get(..size).is_some_and(|id| !id.contains([' ', '\n']));
        if is_id {
            masked += &"I".repeat(size);
        }
        masked += &part[if is_id { size } else { 0 }..];
    }
    masked
}

/// Words between blanks; what stands between single quotes is one.
fn split(command: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (at, part) in command.split('\'').enumerate() {
        match at % 2 {
            1 => words.push(part.to_owned()),
            _ => words.extend(part.split_whitespace().map(str::to_owned)),
        }
    }
    words
}

fn start(words: &[impl AsRef<OsStr>], output: impl Fn() -> Stdio) -> Child {
    Command::new(env!("CARGO_BIN_EXE_sordini"))
        .args(words)
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(output())
        .stderr(output())
        .spawn()
        .expect("the program runs")
}

pub(super) fn run(words: &[impl AsRef<OsStr>], input: &str) -> (String, String, i32) {
    let mut child = start(words, Stdio::piped);
    let mut stdin = child.stdin.take().expect("its input");
    // It may end without reading all of it.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    (text(output.stdout), text(output.stderr), output.status.code().unwrap_or(-1))
}

/// The lines around the first one that differs.
fn difference(expected: &str, got: &str) -> String {
    let (expected, got): (Vec<&str>, Vec<&str>) =
        (expected.lines().collect(), got.lines().collect());
    let same = expected.iter().zip(&got).take_while(|(a, b)| a == b).count();
    let show = |lines: &[&str]| {
        let lines = lines.iter().skip(same.saturating_sub(3)).take(8);
        lines.map(|line| format!("    {line}\n")).collect::<String>()
    };
    format!("line {}, expected:\n{}but it is:\n{}", same + 1, show(&expected), show(&got))
}
