//! The controllers have lost their metadata. A new, empty cluster would take every log for a stray.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Cluster, DISK, LOG};
use crate::common::{
    CONTROLLER, TestBroker, batch,
    nodes::Nodes,
    roaming::{are_in_sync, leader},
    values,
};

const METADATA: &str = "__cluster_metadata-0";

#[test]
fn a_single_node_begins_no_cluster_over_its_logs() {
    // The metadata is beside the log, or on a disk of its own.
    for home in ["data", "metadata"] {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).display().to_string();
        let (data, home) = (path("data"), path(home));
        let properties = [("log.dirs", &*data), ("metadata.log.dir", &*home)];
        let broker = TestBroker::start_with(&properties);
        broker.client().create_topic("t", 1);
        broker.client().produce("t", 0, batch(&["a"]));
        drop(broker);

        let metadata = PathBuf::from(&home).join(METADATA);
        fs::rename(&metadata, path("away")).expect("renamed");
        let refused = TestBroker::try_start(&properties).err();
        let refused = refused.expect("it does not start").to_string();
        assert!(refused.contains(&path(LOG)), "{refused}");

        fs::rename(path("away"), &metadata).expect("nothing is in its place");
        let broker = TestBroker::start_with(&properties);
        let mut fetched = broker.client().fetch("t", 0, 0);
        let records = fetched.responses[0].partitions[0].records.take();
        assert_eq!(values(records.expect("records")), [(0, "a".to_owned())]);
    }
}

#[test]
fn the_manuals_backup_can_be_repeated_and_survives_a_failed_run() {
    let mut lines = include_str!("../../../docs/production.md").lines();
    let command = lines.find(|it| it.contains("raft.journal")).expect("a command");
    let backups = tempfile::tempdir().expect("a directory");
    let back_up = |from: &Path| {
        let command = command.replace("/var/lib/sordini", &from.display().to_string());
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(command).current_dir(backups.path());
        shell.output().expect("a shell").status.success()
    };
    let mut broker = TestBroker::start();
    let data = broker.dir.path().join("data");
    // Without a journal, the command fails after it has copied the folder.
    let broken = broker.dir.path().join("broken");
    fs::create_dir_all(broken.join(METADATA)).expect("a folder");
    for topic in ["first", "second"] {
        broker.client().create_topic(topic, 1);
        broker.client().produce(topic, 0, batch(&[topic]));
        assert!(back_up(&data), "the {topic} backup");
        assert!(!back_up(&broken));
    }

    broker.stop();
    let entries = fs::read_dir(backups.path()).expect("a directory");
    let names = entries.map(|it| it.expect("an entry").file_name());
    let newest = names.filter(|it| it.to_string_lossy().starts_with("backup")).max();
    let newest = backups.path().join(newest.expect("a backup"));
    fs::remove_dir_all(data.join(METADATA)).expect("removed");
    fs::rename(newest, data.join(METADATA)).expect("renamed");
    let broker = broker.restart(&[]);
    for topic in ["first", "second"] {
        let mut fetched = broker.client().fetch(topic, 0, 0);
        let records = fetched.responses[0].partitions[0].records.take();
        assert_eq!(values(records.expect("records")), [(0, topic.to_owned())]);
    }
}

#[test]
fn metadata_that_is_in_a_log_directory_is_not_looked_for_elsewhere() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let elsewhere = broker.dir.path().join("metadata").display().to_string();
    let mut broker = broker.restart(&[("metadata.log.dir", &elsewhere)]);
    assert_eq!(leader(&mut broker.client(), "t"), Some(1));

    broker.stop();
    let metadata = broker.dir.path().join("data").join(METADATA);
    fs::remove_file(metadata.join("raft.journal")).expect("it was there");
    let broker = broker.restart(&[("metadata.log.dir", &elsewhere)]);
    assert_eq!(leader(&mut broker.client(), "t"), Some(1));
}

#[test]
fn three_nodes_begin_no_cluster_while_one_of_them_has_logs() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = |id: i32| dir.path().join(id.to_string());
    let start = |nodes: &mut Nodes, ids: &[i32]| {
        for &id in ids {
            nodes.start_but(id, &[&format!("log.dirs={}", data(id).display())]);
        }
    };
    let mut nodes = Nodes::new();
    start(&mut nodes, &[1, 2, 3]);
    nodes.client(3).create_topic_on("t", &[3]);
    for id in nodes.ids() {
        nodes.until("node 3 leads", id, |client| leader(client, "t") == Some(3));
    }
    nodes.ids().for_each(|id| nodes.kill(id));
    let metadata = [1, 2, 3].map(|id| data(id).join(METADATA));
    let away = |path: &PathBuf| path.with_file_name("away");

    // As Apache Kafka's controllers leave their directories.
    let journal = metadata[0].join("raft.journal");
    fs::rename(&journal, away(&journal)).expect("renamed");
    start(&mut nodes, &[1]);
    assert_eq!(nodes.ended(1), 4);
    let advice = nodes.log(1);
    assert!(advice.contains("Keep this folder"), "{advice}");
    fs::rename(away(&journal), &journal).expect("renamed");

    for path in &metadata {
        fs::rename(path, away(path)).expect("renamed");
    }
    start(&mut nodes, &[1, 2, 3]);
    nodes.until_told(&[3], "no new cluster begins");
    nodes.ids().for_each(|id| nodes.kill(id));
    for path in &metadata {
        assert!(!path.join("raft.journal").exists());
    }

    // The metadata of a majority is enough.
    for path in &metadata[..2] {
        // A node that was killed early has not made the folder yet.
        let _ = fs::remove_dir_all(path);
        fs::rename(away(path), path).expect("renamed");
    }
    start(&mut nodes, &[1, 2, 3]);
    nodes.until("the topic is back", 3, |client| {
        leader(client, "t") == Some(3) && are_in_sync(client)
    });
}

#[test]
fn a_broker_with_logs_joins_no_cluster_that_has_begun_anew() {
    let mut cluster = Cluster::stopped("2");
    cluster.controller.stop();
    let metadata = cluster.controller.dir.path().join(DISK).join(METADATA);
    fs::remove_dir_all(metadata).expect("removed");
    let (disk, log) = (cluster.path(2, DISK), cluster.path(2, LOG));
    let controller = cluster.controller.restart(&CONTROLLER);

    let mut properties = controller.properties_of_second();
    properties.push(("log.dirs", disk.display().to_string()));
    let properties: Vec<_> = properties.iter().map(|(key, it)| (*key, &**it)).collect();
    // The first attempt must not make the broker known.
    for _ in 0..2 {
        let refused = TestBroker::try_start(&properties).err();
        let refused = refused.expect("it does not start").to_string();
        assert!(refused.contains(&log.display().to_string()), "{refused}");
    }
    assert!(log.exists());
}
