//! What any release wrote opens whole, and what 0.5.0 offered is offered still.
//!
//! `tests/released/COMMIT/` has a data directory that was closed in good order, and one whose broker was killed.
//! `tests/released/fill.py` filled them, through librdkafka: what it wrote is what is expected here. From 54c7dc0 on they also hold
//! what [`check_accounts_and_settings`] expects, and there are the directories of a cluster. The folder of 0.5.0 also has its
//! [`manual`], and lists of its APIs, configuration keys, flags and metrics.

mod common;
#[path = "released/manual.rs"]
mod manual;
#[path = "released/upgrade.rs"]
mod upgrade;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use common::{
    Client, TestBroker, fetch_request,
    nodes::Nodes,
    read_committed,
    roaming::{Bootstrap, Link, Wanted, are_in_sync},
    topic_name,
};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, GroupId, ListOffsetsRequest, MetadataRequest, OffsetFetchRequest,
    TransactionalId,
    fetch_response::PartitionData,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
};
use protocol::batch::Batch;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The first two call themselves 0.1.0.
const FIRST: &str = "895e9f0";
const SECOND: &str = "54c7dc0";
const THIRD: &str = "2116a43";
const FOURTH: &str = "2d15cd5";
const FIFTH: &str = "c8c10e0";
const SIXTH: &str = "7b002c2";
/// This is 0.5.0.
const SEVENTH: &str = "32e4e72";
const RELEASES: [&str; 7] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH];

/// ACLs can be listed only with an authorizer.
const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

#[test]
fn a_directory_that_was_closed_in_good_order_opens_whole() {
    for release in RELEASES {
        let broker = open(release, "clean.tar.gz");
        check(release, &alone(&broker));
        assert_eq!(trimmed(&alone(&broker)), expected_trimmed());
        // Once more, as this version has left it.
        let broker = broker.restart(&AUTHORIZER);
        check(release, &alone(&broker));
        assert_eq!(trimmed(&alone(&broker)), expected_trimmed());
    }
}

#[test]
fn a_directory_whose_broker_was_killed_opens_whole() {
    for release in RELEASES {
        let broker = open(release, "killed.tar.gz");
        check(release, &alone(&broker));
        let trimmed = trimmed(&alone(&broker));
        match release {
            // It kept the start that DeleteRecords had set in memory for up to a minute.
            FIRST => assert!(trimmed.ends_with(&expected_trimmed())),
            _ => assert_eq!(trimmed, expected_trimmed()),
        }
        let broker = broker.restart(&AUTHORIZER);
        check(release, &alone(&broker));
    }
}

/// Node 2 was stopped, and the others were killed.
#[test]
fn the_directories_of_a_cluster_open_whole() {
    [SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH].into_iter().for_each(check_cluster);
}

fn check_cluster(release: &str) {
    let mut cluster = Nodes::new();
    let settings = AUTHORIZER.map(|(key, value)| format!("{key}={value}"));
    for id in cluster.ids() {
        let member = format!("node{id}");
        let only = ["--strip-components=1", &member];
        unpack(release, "cluster.tar.gz", cluster.home(id), &only);
        cluster.start_but(id, &settings.each_ref().map(String::as_str));
    }
    for id in cluster.ids() {
        cluster.until("all replicas are in sync", id, are_in_sync);
    }
    check(release, &cluster.bootstrap());
    // The followers of 54c7dc0 kept the start that DeleteRecords had set only in memory.
    assert!(trimmed(&cluster.bootstrap()).ends_with(&expected_trimmed()));
}

/// One killed node with a dynamic quorum, remote segments in a directory, and schemas of three formats.
#[test]
#[cfg(feature = "tiered")]
fn remote_segments_and_schemas_open_whole() {
    [THIRD, FOURTH, FIFTH, SIXTH, SEVENTH].into_iter().for_each(check_services);
}

#[cfg(feature = "tiered")]
fn check_services(release: &str) {
    let mut nodes = Nodes::new();
    unpack(release, "services.tar.gz", nodes.home(1), &[]);
    let [clients, controllers] = nodes.addresses(1);
    let settings = [
        "process.roles=broker,controller".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers={controllers}"),
        format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controllers}"),
        "sordini.metrics.listener=".to_owned(),
        "sordini.console.listener=".to_owned(),
        "remote.log.storage.system.enable=true".to_owned(),
        format!("rsm.config.storage.root={}", nodes.home(1).join("tier").display()),
    ];
    nodes.start_with(1, settings.into_iter());
    let brokers = [(1, clients)].into();
    assert_eq!(list_offset(&brokers, "history", 0, LATEST), 3000);
    let consume = format!(
        "consume -b {clients} --topic history --partition 0 --offset 0 --max-messages 3000"
    );
    let history = sordini(&consume.split(' ').collect::<Vec<_>>());
    assert!(history.lines().eq((1..=3000).map(|it: i32| it.to_string())), "{history}");
    let schemas: String =
        rows(&brokers, "_schemas", 0).into_iter().filter_map(|it| it.value).collect();
    for expected in ["Order", "message Note", "old-value", "FULL"] {
        assert!(schemas.contains(expected), "{expected}: {schemas}");
    }
}

/// Most records of `synced` are only in the journal. `deleted` was deleted shortly before the power cut.
#[test]
fn the_journal_and_a_deleted_topic_open_whole_after_a_power_cut() {
    [FOURTH, FIFTH, SIXTH, SEVENTH].into_iter().for_each(check_power_cut);
}

fn check_power_cut(release: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    unpack(release, "power-cut.tar.gz", dir.path(), &[]);
    let for_ever =
        [("sordini.deleted.topic.retention.ms", "3153600000000"), ("log.retention.ms", "-1")];
    let broker = TestBroker::start_in(dir, &for_ever);
    let undelete = format!("topics -b {} --undelete --topic deleted", broker.address);
    sordini(&undelete.split(' ').collect::<Vec<_>>());
    for (topic, count) in [("synced", 200), ("deleted", 100)] {
        let rows = rows(&alone(&broker), topic, 0).into_iter();
        let values: Vec<String> = rows.filter_map(|row| row.value).collect();
        let expected: Vec<String> = (1..=count).map(|it: i32| it.to_string()).collect();
        assert_eq!(values, expected, "{topic}");
    }
}

#[test]
fn every_api_is_served_in_the_versions_it_was_served_in() {
    for line in lines("apis.txt") {
        let mut words = line.split(' ');
        let key = words.next().and_then(|word| word.parse().ok());
        let (min, max) = (words.nth(1).expect("min"), words.next().expect("max"));
        let versions = protocol::api::versions::advertised()
            .find(|(served, _)| Some(*served as i16) == key)
            .map(|(_, versions)| versions);
        for version in [min, max] {
            let version = version.parse().expect("a version");
            assert!(versions.is_some_and(|it| it.contains(version)), "{line}");
        }
    }
}

#[test]
fn every_configuration_key_is_known() {
    let shown = sordini(&["config"]);
    let known: BTreeSet<&str> = shown.lines().filter_map(key_of).collect();
    for line in lines("config-keys.txt") {
        assert!(key_of(&line).is_some_and(|key| known.contains(key)), "{line}");
    }
}

/// A key without a value is shown as a comment.
fn key_of(line: &str) -> Option<&str> {
    line.trim_start_matches("# ").split(['=', ' ']).next()
}

#[test]
fn every_flag_is_taken() {
    let mut helps = BTreeMap::new();
    for line in lines("flags.txt") {
        let (command, flag) = line.rsplit_once(' ').expect("a command and a flag");
        let help = helps.entry(command.to_owned()).or_insert_with(|| {
            let words: Vec<&str> = command.split(' ').chain(["--help"]).collect();
            sordini(&words)
        });
        let mut flags = help.split([' ', ',', '\n', '[', ']', '=']);
        assert!(flags.any(|word| word == flag), "{line}");
    }
}

#[test]
fn every_metric_has_its_name() {
    let names: BTreeSet<&str> = host::metrics::list::ALL.iter().map(|it| it.name).collect();
    for name in lines("metrics.txt") {
        assert!(names.contains(&*name), "{name}");
    }
}

fn released(release: &str, name: &str) -> PathBuf {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    all.join(release).join(name)
}

/// The lines of this list of 0.5.0.
fn lines(list: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(released(SEVENTH, list)).expect("a list");
    text.lines().map(str::to_owned).collect()
}

fn sordini(arguments: &[&str]) -> String {
    String::from_utf8(output(arguments).stdout).expect("text")
}

fn output(arguments: &[&str]) -> Output {
    let mut program = Command::new(env!("CARGO_BIN_EXE_sordini"));
    program.args(arguments).env_clear().output().expect("the program runs")
}

fn unpack(release: &str, archive: &str, to: &Path, arguments: &[&str]) {
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(released(release, archive))
        .arg("-C")
        .arg(to)
        .args(arguments)
        .status();
    assert!(unpacked.expect("tar runs").success());
}

fn open(release: &str, archive: &str) -> TestBroker {
    let dir = tempfile::tempdir().expect("a directory");
    unpack(release, archive, dir.path(), &[]);
    TestBroker::start_in(dir, &AUTHORIZER)
}

fn alone(broker: &TestBroker) -> Bootstrap {
    [(1, broker.address)].into()
}

fn check(release: &str, brokers: &Bootstrap) {
    let mut client = Client::connect(brokers[&1]);
    let all = client.call(12, &MetadataRequest::default().with_topics(None));
    let names: BTreeSet<String> =
        all.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect();
    let mut expected = vec![
        "__consumer_offsets",
        "__transaction_state",
        "n-dots.and_dashes",
        "orders",
        "state",
        "trimmed",
        "tx",
    ];
    if release != FIRST {
        expected.extend(["__share_group_state", "jobs"]);
        check_accounts_and_settings(brokers);
    }
    assert_eq!(names, expected.into_iter().map(str::to_owned).collect());
    for partition in 0..3 {
        let orders: Vec<Row> = CODECS
            .iter()
            .flat_map(|codec| (0..300).map(move |at| (codec, at)))
            .filter(|(_, at)| at % 3 == partition)
            .map(|(codec, at)| order(codec, at))
            .collect();
        assert_eq!(rows(brokers, "orders", partition), orders);

        let committed: Vec<String> = (0..6)
            .step_by(2)
            .flat_map(|n| (0..12).map(move |at| (n, at)))
            .filter(|(_, at)| at % 3 == partition)
            .map(|(n, at)| format!("committed {n}.{at}"))
            .collect();
        let shown = read(brokers, "tx", partition)
            .into_iter()
            .flat_map(|part| read_committed(&part).0)
            .map(|(_, value)| value);
        assert_eq!(shown.collect::<Vec<_>>(), committed);
    }
    // Of each key the newest, whatever compaction has left of the others.
    let newest: BTreeMap<String, Option<String>> = rows(brokers, "state", 0)
        .into_iter()
        .map(|row| (row.key.unwrap_or_default(), row.value))
        .collect();
    let expected = (0..10).map(|key| {
        let value = (key != 3).then(|| format!("v{}", 190 + key));
        (format!("k{key}"), value)
    });
    assert_eq!(newest, expected.collect());
    for group in ["readers", "readers-848"] {
        assert_eq!(committed(brokers, group), [100, 101, 102], "{group}");
    }
    // The last of the six was aborted.
    assert_eq!(transaction(brokers, "released"), "CompleteAbort");
}

/// An account with a quota, ACLs, dynamic settings, and a share group that has taken 40 of 100 records.
fn check_accounts_and_settings(brokers: &Bootstrap) {
    let jobs = rows(brokers, "jobs", 0).into_iter().filter_map(|row| row.value);
    assert!(jobs.eq((1..=100).map(|job: i32| job.to_string())));
    let alice = "configs --describe --entity-type users --entity-name alice";
    let shown = [
        (alice, "producer_byte_rate=1048576"),
        (alice, "SCRAM-SHA-512=iterations=4096"),
        (
            "acls --list",
            "name=ord, patternType=PREFIXED)`: (principal=User:alice, host=*, operation=READ, permissionType=ALLOW)",
        ),
        (
            "acls --list",
            "name=orders, patternType=LITERAL)`: (principal=User:bob, host=127.0.0.2, operation=WRITE, permissionType=DENY)",
        ),
        ("configs --describe --entity-type brokers --entity-default", "message.max.bytes=2000000"),
        (
            "configs --describe --entity-type groups --entity-name workers",
            "share.auto.offset.reset=earliest",
        ),
        // The start offset, which is stored only with a snapshot, and the lag.
        ("share-groups --describe --group workers", "workers jobs 0 0 60"),
    ];
    for (command, expected) in shown {
        let command = format!("{command} --bootstrap-server {}", brokers[&1]);
        let shown = sordini(&command.split(' ').collect::<Vec<_>>());
        let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(shown.contains(expected), "{command}: {shown}");
    }
}

#[derive(Debug, PartialEq)]
struct Row {
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, Option<Vec<u8>>)>,
}

fn order(codec: &str, at: i32) -> Row {
    let header = (at % 5 == 0).then(|| vec![0, 0xff]);
    Row {
        timestamp: 1_700_000_000_000 + i64::from(at),
        key: Some(format!("{codec}-{}", at % 7)),
        value: Some(format!("{codec} order {at} é漢")),
        headers: vec![("h".to_owned(), header), ("codec".to_owned(), Some(codec.into()))],
    }
}

fn trimmed(brokers: &Bootstrap) -> Vec<String> {
    let rows = rows(brokers, "trimmed", 0).into_iter();
    rows.filter_map(|row| row.value).collect()
}

fn expected_trimmed() -> Vec<String> {
    (20..50).map(|at: i32| at.to_string()).collect()
}

/// All records of a partition, from wherever it begins.
fn rows(brokers: &Bootstrap, topic: &'static str, partition: i32) -> Vec<Row> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let parts = read(brokers, topic, partition);
    let start = list_offset(brokers, topic, partition, EARLIEST);
    let batches = parts
        .into_iter()
        .flat_map(|part| Batch::split(part.records.unwrap_or_default()).expect("whole batches"));
    let records = batches.flat_map(|batch| batch.records(1 << 20).expect("records"));
    records
        .map(|record| record.expect("a record"))
        // The batch that the start is in comes whole.
        .filter(|record| start <= record.offset)
        .map(|record| Row {
            timestamp: record.timestamp,
            key: record.key.as_deref().map(text),
            value: record.value.as_deref().map(text),
            headers: record
                .headers
                .iter()
                .map(|(name, value)| (text(&name), value.map(|value| value.to_vec())))
                .collect(),
        })
        .collect()
}

/// What a `read_committed` consumer is sent of a partition, answer by answer: a segment is one at least.
fn read(brokers: &Bootstrap, topic: &'static str, partition: i32) -> Vec<PartitionData> {
    // A new leader names the end only when its high watermark has caught up.
    let end = list_offset(brokers, topic, partition, LATEST);
    let mut offset = list_offset(brokers, topic, partition, EARLIEST);
    let mut leader = Link::new(brokers, Wanted::Leader(topic, partition));
    let mut parts = Vec::new();
    loop {
        let request = fetch_request(topic, partition, offset).with_isolation_level(1);
        let mut answer = leader.call(12, &request, |it| it.responses[0].partitions[0].error_code);
        let part = answer.responses.remove(0).partitions.remove(0);
        let batches = Batch::split(part.records.clone().unwrap_or_default());
        let last = batches.expect("whole batches").pop();
        offset = last.expect("a batch").header().next_offset();
        parts.push(part);
        if end <= offset {
            return parts;
        }
    }
}

fn list_offset(brokers: &Bootstrap, topic: &'static str, partition: i32, timestamp: i64) -> i64 {
    let mut leader = Link::new(brokers, Wanted::Leader(topic, partition));
    let partition =
        ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(timestamp);
    let topic =
        ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let answer = leader.call(7, &request, |it| it.topics[0].partitions[0].error_code);
    answer.topics[0].partitions[0].offset
}

/// How the last transaction of a transactional id has ended.
fn transaction(brokers: &Bootstrap, id: &'static str) -> String {
    let request = DescribeTransactionsRequest::default()
        .with_transactional_ids(vec![TransactionalId(id.into())]);
    let mut coordinator = Link::new(brokers, Wanted::Transactions(id));
    let found = coordinator.call(0, &request, |it| it.transaction_states[0].error_code);
    found.transaction_states[0].transaction_state.to_string()
}

fn committed(brokers: &Bootstrap, id: &'static str) -> Vec<i64> {
    let topic = OffsetFetchRequestTopics::default()
        .with_name(topic_name("orders"))
        .with_partition_indexes(vec![0, 1, 2]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(id.into()))
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let mut coordinator = Link::new(brokers, Wanted::Group(id));
    let found = coordinator.call(9, &request, |it| it.groups[0].error_code);
    let partitions = found.groups[0].topics[0].partitions.iter();
    partitions.map(|it| it.committed_offset).collect()
}
