//! Power cuts right after local segments were deleted. `syncs.c` tells how much of the metadata topic was on the disks.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    process::Command,
};

use nix::sys::signal::Signal::SIGSTOP;
use tiered::metadata::TOPIC as METADATA_TOPIC;

use super::{
    cluster::{Cluster, METADATA_PARTITIONS},
    partition::UNCOMMITTED,
    until_equal,
};
use crate::common::nodes::brokers;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/broker/tiered/syncs.c");

/// The settings with which Apache Kafka creates the metadata topic.
const KAFKAS: [(&str, &str); 2] = [("retention.ms", "-1"), ("cleanup.policy", "delete")];

#[test]
fn a_single_node_syncs_the_record_of_a_copy_whatever_the_metadata_topics_settings_are() {
    let mut cluster = watched(Cluster::new(1, &[]));
    start_with_kafkas_topic(&mut cluster, 1);
    let mut t = cluster.create_offloaded(3);
    cut_power(&mut cluster);
    cluster.start(1);
    cluster.check(&mut t, 0);
}

#[test]
fn the_record_of_a_copy_survives_a_power_cut_of_all_after_which_its_leader_stays_away() {
    let one_partition = "rlmm.config.remote.log.metadata.topic.num.partitions=1";
    let mut cluster = watched(Cluster::new(3, &[one_partition])).started();
    let mut t = cluster.create_on("t", &[1, 2, 3], &[("flush.messages", "1")]);
    cluster.offload(&mut t, 3);
    let leader = cluster.describe(1, METADATA_TOPIC).partitions[0].leader_id.0;
    cut_power(&mut cluster);
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.start(id);
    }
    t.reconnect();
    assert_eq!(t.read(0, UNCOMMITTED), t.written(0, UNCOMMITTED));
}

#[test]
fn a_cluster_warns_of_a_metadata_topic_that_is_not_synced() {
    let mut cluster = Cluster::new(3, &[]);
    start_with_kafkas_topic(&mut cluster, 3);
    cluster.nodes.until_told(&[3], "__remote_log_metadata lacks flush.messages=1");
}

/// Has the cluster's nodes note their syncs.
fn watched(mut cluster: Cluster) -> Cluster {
    let library = cluster.nodes.home(1).join("syncs.so");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", "-O1", SOURCE, "-o"]).arg(&library).status();
    assert!(compiled.is_ok_and(|it| it.success()), "{SOURCE} compiles");
    let leaked = |path: PathBuf| &*path.display().to_string().leak();
    cluster.nodes.environment =
        vec![("LD_PRELOAD", leaked(library)), ("SYNCS", leaked(notes(&cluster)))];
    cluster
}

fn notes(cluster: &Cluster) -> PathBuf {
    cluster.nodes.home(1).join("syncs")
}

fn start_with_kafkas_topic(cluster: &mut Cluster, node_count: i32) {
    let ids: Vec<i32> = (1..=node_count).collect();
    cluster.settings.push("remote.log.storage.system.enable=false".to_owned());
    ids.iter().for_each(|id| cluster.start(*id));
    until_equal(|| brokers(&mut cluster.client()), ids.clone());
    match node_count {
        1 => cluster.client().create_topic_with(METADATA_TOPIC, METADATA_PARTITIONS, &KAFKAS),
        _ => cluster.client().create_topic_replicated(METADATA_TOPIC, &ids, &KAFKAS),
    }
    cluster.settings.pop();
    cluster.restart(node_count);
}

/// Kills all nodes at one moment. Their logs of the metadata topic keep only what was synced.
fn cut_power(cluster: &mut Cluster) {
    let ids = cluster.running.clone();
    ids.iter().for_each(|id| cluster.nodes.signal(*id, SIGSTOP));
    ids.iter().for_each(|id| cluster.kill(*id));
    let notes = fs::read_to_string(notes(cluster)).unwrap();
    for id in ids {
        let data = cluster.nodes.home(id).join("data");
        // It has the note of this boot.
        File::create(data.join(".lock")).unwrap();
        let logs = (0..METADATA_PARTITIONS)
            .map(|index| data.join(format!("{METADATA_TOPIC}-{index}/{:020}.log", 0)));
        for log in logs.filter_map(|path| File::options().write(true).open(path).ok()) {
            let about = log.metadata().unwrap();
            let inode = format!("{} ", about.ino());
            let synced =
                notes.lines().rev().find_map(|line| line.strip_prefix(&inode)?.parse().ok());
            log.set_len(synced.unwrap_or(0).min(about.len())).unwrap();
        }
    }
}
