//! The controllers have lost their metadata. A new, empty cluster would take every log for a stray.

use std::{fs, path::PathBuf};

use super::common::{
    nodes::Nodes,
    roaming::{are_in_sync, leader},
};

const METADATA: &str = "__cluster_metadata-0";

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
    nodes.until("node 3 leads", 3, |client| leader(client, "t") == Some(3));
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

    // The metadata of one controller is enough.
    // A node that was killed early has not made the folder yet.
    let _ = fs::remove_dir_all(&metadata[0]);
    fs::rename(away(&metadata[0]), &metadata[0]).expect("renamed");
    start(&mut nodes, &[1, 2, 3]);
    nodes.until("the topic is back", 3, |client| {
        leader(client, "t") == Some(3) && are_in_sync(client)
    });
}
