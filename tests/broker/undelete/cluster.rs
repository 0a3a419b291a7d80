//! Undelete on three nodes, each of which may be away at any step.

use std::net::SocketAddr;

use protocol::batch::BatchBuilder;

use super::{assert_refused, delete, entries, listed, read, strings, topics, undelete, write};
use crate::{
    common::{
        nodes::{METADATA, Nodes, brokers},
        roaming::{are_in_sync, leader},
        wait::{until, until_equal},
    },
    tools::run,
};

const KEPT: &str = "sordini.deleted.topic.retention.ms=3600000";

/// No node replays a deletion at its start.
const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1";

pub(super) struct Cluster {
    pub(super) nodes: Nodes,
    settings: &'static [&'static str],
}

impl Cluster {
    fn new(settings: &'static [&'static str]) -> Self {
        let mut cluster = Self { nodes: Nodes::new(), settings };
        cluster.start(&[1, 2, 3], 3);
        cluster
    }

    /// Has `t` on all nodes, led by node 1, with the records a, b and c.
    pub(super) fn with_topic(settings: &'static [&'static str]) -> Self {
        let cluster = Self::new(settings);
        let mut client = cluster.nodes.client(1);
        client.create_topic_replicated(
            "t",
            &[1, 2, 3],
            &[("retention.ms", "-1"), ("min.insync.replicas", "2")],
        );
        write(&mut client, 0, &["a", "b", "c"]);
        cluster
    }

    /// Returns when `count` brokers serve.
    fn start(&mut self, ids: &[i32], count: usize) {
        ids.iter().for_each(|id| self.nodes.start_but(*id, self.settings));
        for id in ids {
            self.nodes.until("the brokers serve", *id, |it| brokers(it).len() == count);
        }
    }

    /// Returns when the node `witness` has seen it go.
    fn stop(&mut self, id: i32, witness: i32) {
        self.nodes.stop(id);
        self.nodes.until("it is fenced", witness, |it| !brokers(it).contains(&id));
    }

    pub(super) fn address(&self, id: i32) -> SocketAddr {
        self.nodes.addresses(id)[0]
    }

    /// Deletes `t`, and returns when these nodes have renamed their logs.
    pub(super) fn delete(&self, ids: &[i32]) {
        delete(self.address(ids[0]), "t");
        for id in ids {
            let dir = self.nodes.home(*id).join(METADATA);
            until(|| entries(&dir, "t-").iter().all(|it| it.extension().is_some() || it.is_file()));
        }
    }

    fn leader(&self, witness: i32) -> i32 {
        let mut found = None;
        self.nodes.until("t has a leader", witness, |it| {
            found = leader(it, "t");
            found.is_some()
        });
        found.unwrap_or_default()
    }

    fn write(&self, witness: i32, text: &str) {
        write(&mut self.nodes.client(self.leader(witness)), 0, &[text]);
    }

    /// Checks that all nodes are in sync, and have these records from `start` on.
    fn check(&self, start: i64, texts: &[&str]) {
        self.nodes.until("all are in sync", 1, are_in_sync);
        let mut client = self.nodes.client(self.leader(1));
        until_equal(|| read(&mut client, 0, start), strings(texts));
        for id in [2, 3] {
            until(|| self.nodes.log_of(id, "t-0") == self.nodes.log_of(1, "t-0"));
        }
    }
}

#[test]
fn any_broker_serves_it_after_all_have_restarted_and_the_log_names_the_client() {
    let mut cluster = Cluster::with_topic(&[KEPT, SNAPSHOTS]);
    cluster.nodes.client(1).delete_records("t", 1);
    let active = cluster.nodes.active();
    let other = active % 3 + 1;
    cluster.delete(&[other, 1, 2, 3]);
    let log = cluster.nodes.log(active);
    assert!(!log.contains("no effect here"), "{log}");
    let line =
        log.lines().find(|it| it.contains("a client has deleted a topic")).expect("it is logged");
    for part in [
        "topic=\"t\"",
        "principal=User:ANONYMOUS",
        "client_address=127.0.0.1",
        "client_id=\"sordini-topics\"",
    ] {
        assert!(line.contains(part), "{line}");
    }

    [1, 2, 3].into_iter().for_each(|id| cluster.nodes.kill(id));
    cluster.start(&[1, 2, 3], 3);
    let other = cluster.nodes.active() % 3 + 1;
    // The image may still have the brokers of before the kill.
    until(|| topics(cluster.address(other), "--undelete --topic t").is_ok());
    cluster.write(other, "d");
    cluster.check(1, &["b", "c", "d"]);
    assert_eq!(read(&mut cluster.nodes.client(cluster.leader(1)), 0, 0), [""; 0]);
}

#[test]
fn a_broker_may_miss_the_deletion_the_undelete_or_both() {
    for (misses_deletion, misses_undelete) in [(true, false), (false, true), (true, true)] {
        let mut cluster = Cluster::with_topic(&[KEPT]);
        let mut texts = vec!["a", "b", "c"];
        if misses_deletion {
            cluster.stop(1, 2);
            cluster.write(2, "missed");
            texts.push("missed");
        }
        cluster.delete(if misses_deletion { &[2, 3] } else { &[1, 2, 3] });
        match (misses_deletion, misses_undelete) {
            (true, false) => cluster.start(&[1], 3),
            (false, true) => cluster.stop(1, 2),
            _ => (),
        }
        let output = undelete(cluster.address(2), "t");
        assert_eq!(
            output.contains("the last leader's copy was not available"),
            !misses_deletion,
            "{output}"
        );
        cluster.write(2, "later");
        texts.push("later");
        if misses_undelete {
            cluster.start(&[1], 3);
        }
        cluster.check(0, &texts);
        assert_eq!(
            entries(&cluster.nodes.home(1).join(METADATA), "t-0.").len(),
            0,
            "its own copy is used"
        );
    }
}

#[test]
fn a_partition_waits_for_the_only_broker_that_has_it() {
    let mut cluster = Cluster::new(&[KEPT]);
    cluster.nodes.client(1).create_topic_on("t", &[1, 3]);
    write(&mut cluster.nodes.client(3), 1, &["a"]);
    cluster.stop(3, 1);
    cluster.delete(&[1]);
    assert_refused(
        cluster.address(1),
        "Partition 1 has no complete copy: broker 3 is not available.",
    );
    cluster.start(&[3], 3);
    undelete(cluster.address(3), "t");
    assert_eq!(read(&mut cluster.nodes.client(3), 1, 0), ["a"]);
}

#[test]
fn a_copy_that_was_out_of_sync_is_not_used() {
    let mut cluster = Cluster::with_topic(&[KEPT]);
    cluster.stop(3, 1);
    cluster.write(1, "missed");
    cluster.delete(&[1, 2]);
    cluster.start(&[3], 3);
    cluster.stop(1, 3);
    let folder = &entries(&cluster.nodes.home(2).join(METADATA), "t-0.")[0];
    std::fs::remove_dir_all(folder).expect("it is there");
    assert_refused(cluster.address(3), "broker 1 is not available, the copy on broker 2 is gone.");
    cluster.start(&[1], 3);
    undelete(cluster.address(1), "t");
    cluster.check(0, &["a", "b", "c", "missed"]);
}

#[test]
fn the_copy_of_an_earlier_deletion_is_not_used() {
    let mut cluster = Cluster::with_topic(&[KEPT, SNAPSHOTS]);
    cluster.delete(&[1, 2, 3]);
    cluster.stop(3, 1);
    undelete(cluster.address(1), "t");
    cluster.write(1, "later");
    cluster.delete(&[1, 2]);
    // Nothing is left of the second deletion's copies.
    for id in [1, 2] {
        cluster.nodes.kill(id);
        let notes = entries(&cluster.nodes.home(id).join(METADATA), ".sordini_note_");
        notes.iter().for_each(|it| std::fs::remove_file(it).expect("it is there"));
    }
    cluster.start(&[1, 2, 3], 3);
    until_equal(|| listed(cluster.address(3)).len(), 0);
    assert_refused(cluster.address(3), "No broker has a deleted topic 't'.");
}

#[test]
fn a_compacted_log_that_lacks_a_segment_comes_back_only_as_a_partial_one() {
    let cluster = Cluster::new(&[KEPT]);
    let (mut client, address) = (cluster.nodes.client(1), cluster.address(1));
    client.create_topic_replicated(
        "t",
        &[1],
        &[("cleanup.policy", "compact"), ("internal.segment.bytes", "100")],
    );
    for key in ["a", "b", "c"] {
        let mut batch = BatchBuilder::new();
        batch.push(1_700_000_000_000, Some(key.as_bytes()), Some(key.as_bytes()), &[]);
        let batch = batch.build().expect("a record").bytes().clone();
        until(|| {
            client.produce("t", 0, batch.clone()).responses[0].partition_responses[0].error_code
                == 0
        });
    }
    cluster.delete(&[1]);
    let folder = &entries(&cluster.nodes.home(1).join(METADATA), "t-0.")[0];
    std::fs::remove_file(folder.join(format!("{:020}.log", 1))).expect("it is there");
    assert_refused(address, "the copy on broker 1 has lost records since the deletion");

    let output = undelete(address, "t --partial");
    assert!(
        output.contains(
            "had 210 bytes from offset 0 to 3. Broker 1 has 140 bytes from offset 0 to 3."
        ),
        "{output}"
    );
    assert_eq!([0, 1].map(|offset| read(&mut client, 0, offset)), [["a"], ["c"]]);
}

#[test]
fn a_partial_undelete_takes_a_copy_that_was_out_of_sync() {
    let mut cluster = Cluster::with_topic(&[KEPT]);
    cluster.stop(3, 1);
    cluster.write(1, "missed");
    cluster.delete(&[1, 2]);
    cluster.start(&[3], 3);
    for id in [1, 2] {
        let folder = &entries(&cluster.nodes.home(id).join(METADATA), "t-0.")[0];
        std::fs::remove_dir_all(folder).expect("it is there");
    }
    assert_refused(cluster.address(1), "--partial");
    let output = undelete(cluster.address(1), "t --partial");
    assert!(output.contains("from offset 0 to 4. Broker 3 has"), "{output}");
    cluster.write(1, "later");
    cluster.check(0, &["a", "b", "c", "later"]);
}

#[test]
fn no_replica_comes_back_on_a_broker_that_is_unregistered() {
    let mut cluster = Cluster::new(&[KEPT]);
    let address = cluster.address(1);
    topics(address, "--create --topic t --replica-assignment 1:3").expect("it is created");
    topics(address, "--create --topic u --replica-assignment 1,3").expect("it is created");
    write(&mut cluster.nodes.client(1), 0, &["a"]);
    cluster.delete(&[1, 3]);
    delete(address, "u");
    cluster.stop(3, 1);
    let (_, error, code) =
        run(&["cluster", "unregister", "-b", &address.to_string(), "--id", "3"], "");
    assert_eq!(code, 0, "{error}");
    let replicas = |topic: &str| {
        let described = topics(address, &format!("--describe --topic {topic}")).expect("it exists");
        let lists =
            described.split("Replicas: ").skip(1).filter_map(|it| it.split_whitespace().next());
        Vec::from_iter(lists.map(str::to_owned))
    };

    let output = undelete(address, "t");
    assert_eq!(replicas("t"), ["1,2"], "{output}");
    until(|| are_in_sync(&mut cluster.nodes.client(1)));
    assert_eq!(cluster.nodes.log_of(2, "t-0"), cluster.nodes.log_of(1, "t-0"));

    let output = undelete(address, "u --partial");
    assert!(output.contains("Partition 1: no copy can be read, so it begins empty."), "{output}");
    assert_eq!(replicas("u"), ["1", "2"]);
    until(|| {
        cluster.nodes.client(2).produce("u", 1, crate::common::batch(&["new"])).responses[0]
            .partition_responses[0]
            .error_code
            == 0
    });
}
