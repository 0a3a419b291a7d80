//! Deleted topics: how long their files stay, and how they come back. The tool is the client.

mod cluster;
mod transactions;

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use kafka_protocol::messages::{MetadataRequest, metadata_request::MetadataRequestTopic};
use protocol::error::ErrorCode;

use crate::{
    common::{Client, TestBroker, batch, nodes::Nodes, topic_name, values, wait::until},
    tools::run,
};

const KEPT: (&str, &str) = ("sordini.deleted.topic.retention.ms", "3600000");

#[test]
fn files_stay_for_the_delay_over_a_restart() {
    let delay = [("log.segment.delete.delay.ms", "3600000")];
    let broker = TestBroker::start_with(&delay);
    let mut client = broker.client();
    client.create_topic("t", 1);
    client.create_topic("unnoted", 1);
    client.create_topic_with("brief", 1, &[("file.delete.delay.ms", "0")]);
    write(&mut client, 0, &["a"]);
    delete(broker.address, "unnoted");
    // As Apache Kafka leaves it.
    fs::remove_file(&entries(&broker.dir.path().join("data"), ".sordini_note_")[0])
        .expect("it has a note");
    delete(broker.address, "t");

    let broker = broker.restart(&delay);
    // The files of this topic go in the first round of removals, or a later one.
    delete(broker.address, "brief");
    until(|| entries(&broker.dir.path().join("data"), "brief-0").is_empty());
    assert_eq!(entries(&broker.dir.path().join("data"), "-delete").len(), 2);
    undelete(broker.address, "t");
    assert_eq!(read(&mut broker.client(), 0, 0), ["a"]);
}

#[test]
fn a_topic_comes_back_with_its_id_settings_and_offsets_but_without_its_deleted_records() {
    for is_restarted in [false, true] {
        let mut broker = TestBroker::start_with(&[KEPT]);
        let mut client = broker.client();
        client.create_topic_with("t", 2, &[("retention.ms", "-1"), ("file.delete.delay.ms", "0")]);
        write(&mut client, 0, &["a", "b", "c"]);
        write(&mut client, 1, &["x"]);
        client.delete_records("t", 2);
        let described = topics(broker.address, "--describe --topic t");
        delete(broker.address, "t");
        if is_restarted {
            broker = broker.restart(&[KEPT]);
        }
        let listed = listed(broker.address);
        assert!(
            matches!(&listed[..], [row] if row[0] == "t" && row[2..4] == ["2", "2"] && row[6] == "yes"),
            "{listed:?}"
        );

        assert_eq!(
            undelete(broker.address, "t"),
            "Undeleted topic t with 2 partition(s) and 2 record(s).\n"
        );
        assert_eq!(topics(broker.address, "--describe --topic t"), described);
        write(&mut broker.client(), 0, &["d"]);
        let broker = broker.restart(&[KEPT]);
        let mut client = broker.client();
        assert_eq!(
            (read(&mut client, 0, 2), read(&mut client, 1, 0)),
            (strings(&["c", "d"]), strings(&["x"]))
        );
        assert_eq!(
            client.fetch("t", 0, 1).responses[0].partitions[0].error_code,
            ErrorCode::OffsetOutOfRange.code()
        );
        assert_eq!(entries(&broker.dir.path().join("data"), ".sordini_note_"), [] as [PathBuf; 0]);

        delete(broker.address, "t");
        undelete(broker.address, "t");
        assert_eq!(read(&mut client, 0, 2), ["c", "d"]);
    }
}

#[test]
fn a_name_that_a_client_has_taken_is_freed_and_the_id_chooses() {
    let broker = TestBroker::start_with(&[KEPT]);
    let mut client = broker.client();
    client.create_topic("t", 1);
    write(&mut client, 0, &["a"]);
    delete(broker.address, "t");
    let wanted = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
    until(|| client.call(12, &request).topics[0].error_code == 0);
    assert_refused(broker.address, "The name is taken");
    assert_eq!(listed(broker.address)[0][6..10], ["no:", "The", "name", "is"]);

    delete(broker.address, "t");
    let ids: Vec<String> = listed(broker.address).into_iter().map(|row| row[1].clone()).collect();
    assert_refused(broker.address, &format!("oldest first: {}, {}", ids[0], ids[1]));
    undelete(broker.address, &format!("t --topic-id={}", ids[0]));
    assert_eq!(read(&mut client, 0, 0), ["a"]);
}

#[test]
fn a_log_that_has_lost_anything_is_refused() {
    type Damage = fn(&Path, &[PathBuf]) -> std::io::Result<()>;
    let damages: [Damage; 5] = [
        |folder, _| fs::remove_dir_all(folder),
        |_, segments| fs::remove_file(&segments[0]),
        |_, segments| fs::remove_file(&segments[1]),
        |_, segments| fs::remove_file(&segments[2]),
        |_, segments| fs::File::options().write(true).open(&segments[2])?.set_len(100),
    ];
    for (damage, is_restarted) in damages.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut broker = TestBroker::start_with(&[KEPT]);
        let mut client = broker.client();
        client.create_topic_with("t", 2, &[("segment.bytes", "1048576"), ("retention.ms", "-1")]);
        (0..3).for_each(|_| write(&mut client, 1, &[&"x".repeat(600_000)]));
        delete(broker.address, "t");
        let folder = &entries(&broker.dir.path().join("data"), "t-1.")[0];
        damage(folder, &entries(folder, ".log")).expect("the files are there");
        if is_restarted {
            broker = broker.restart(&[KEPT]);
        }
        assert_refused(broker.address, "Partition 1 has no complete copy: the copy on broker 1 ");
        assert_eq!(listed(broker.address)[0][6], "no:");
        assert_eq!(topics(broker.address, "--list"), Ok("\n".to_owned()));
        broker.client().create_topic("the-directory-works", 1);
    }
}

#[test]
fn the_retention_in_force_counts_for_earlier_deletions_too() {
    let broker = TestBroker::start();
    let set = |ms: &str| {
        let (address, setting) = (broker.address.to_string(), format!("{}={ms}", KEPT.0));
        let (_, err, code) = run(
            &["configs", "-b", &address, "--broker-defaults", "--alter", "--add-config", &setting],
            "",
        );
        assert_eq!(code, 0, "{err}");
    };
    broker.client().create_topic("t", 1);
    delete(broker.address, "t");
    let before = listed(broker.address).remove(0);
    set("86400000");
    assert!(before[5] < listed(broker.address)[0][5]);
    set("0");
    until(|| {
        entries(&broker.dir.path().join("data"), "-delete").is_empty()
            && entries(&broker.dir.path().join("data"), ".sordini_note_").is_empty()
    });
    assert_refused(broker.address, "No broker has a deleted topic 't'.");
}

#[test]
fn a_node_that_is_killed_after_each_step_loses_nothing() {
    let mut nodes = Nodes::new();
    nodes.has_two_directories = true;
    nodes.start_alone(1);
    let address = nodes.addresses(1)[0];
    let crash = |nodes: &mut Nodes, meanwhile: &dyn Fn(&Path)| {
        nodes.kill(1);
        meanwhile(nodes.home(1));
        nodes.start_alone(1);
        nodes.until("it serves", 1, |_| topics(address, "--list").is_ok());
    };
    let mut client = nodes.client(1);
    client.create_topic_with(
        "t",
        4,
        &[("retention.ms", "-1"), ("file.delete.delay.ms", "3600000")],
    );
    (0..4).for_each(|index| write(&mut client, index, &["a", "b"]));
    client.delete_records("t", 1);
    delete(address, "t");
    assert!(nodes.log(1).contains("a client has deleted a topic"));
    // It died before the last rename.
    crash(&mut nodes, &|home| {
        let folder = ["data", "more"]
            .iter()
            .flat_map(|it| entries(&home.join(it), "t-3."))
            .next()
            .expect("a folder");
        fs::rename(&folder, folder.with_file_name("t-3")).expect("it is renamed");
    });
    undelete(address, "t");
    crash(&mut nodes, &|_| ());
    let mut client = nodes.client(1);
    assert_eq!(
        client.fetch("t", 0, 0).responses[0].partitions[0].error_code,
        ErrorCode::OffsetOutOfRange.code()
    );
    assert_eq!(read(&mut client, 0, 1), ["b"]);
    (1..4).for_each(|index| assert_eq!(read(&mut client, index, 0), ["a", "b"]));
}

/// The output of `sordini topics`, or its error.
pub(crate) fn topics(address: SocketAddr, words: &str) -> Result<String, String> {
    let line = format!("topics -b {address} {words}");
    match run(&line.split(' ').collect::<Vec<_>>(), "") {
        (output, _, 0) => Ok(output),
        (output, error, _) => Err(output + &error),
    }
}

#[track_caller]
pub(crate) fn delete(address: SocketAddr, topic: &str) {
    topics(address, &format!("--delete --topic {topic}")).expect("it is deleted");
}

#[track_caller]
pub(crate) fn undelete(address: SocketAddr, topic: &str) -> String {
    topics(address, &format!("--undelete --topic {topic}")).expect("it is undeleted")
}

#[track_caller]
pub(crate) fn assert_refused(address: SocketAddr, why: &str) {
    let error = topics(address, "--undelete --topic t").expect_err("it is refused");
    assert!(error.contains(why), "{error}");
}

/// The words of each row of `--list --deleted`.
pub(crate) fn listed(address: SocketAddr) -> Vec<Vec<String>> {
    let output = topics(address, "--list --deleted").expect("a list");
    let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
    output.lines().skip(1).map(words).collect()
}

fn write(client: &mut Client, index: i32, texts: &[&str]) {
    until(|| {
        client.produce("t", index, batch(texts)).responses[0].partition_responses[0].error_code == 0
    });
}

/// The values from `offset` on. Empty after an error.
fn read(client: &mut Client, index: i32, offset: i64) -> Vec<String> {
    let records = client.fetch("t", index, offset).responses[0].partitions[0].records.clone();
    let records = values(records.unwrap_or_default()).into_iter();
    records.filter(|(at, _)| offset <= *at).map(|(_, value)| value).collect()
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|it| (*it).to_owned()).collect()
}

/// The entries of a directory whose names contain `part`, sorted.
fn entries(dir: &Path, part: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).expect("a directory").flatten();
    let mut found: Vec<PathBuf> = all
        .filter(|it| it.file_name().to_string_lossy().contains(part))
        .map(|it| it.path())
        .collect();
    found.sort();
    found
}
