//! A copy on a full disk and in tiered storage, and after an undelete or a recovery of the metadata.

use super::{
    site::{Site, assert_has},
    source_with,
};
use crate::{
    common::{
        nodes::{METADATA, Nodes},
        roaming::Transactions,
    },
    recover::recover_from_first_node,
};

const KEEPS_DELETED_TOPICS: &str = "sordini.deleted.topic.retention.ms=3600000";

#[test]
fn a_full_disk_is_named_and_the_copy_goes_on_when_it_has_room() {
    let mut nodes = Nodes::new();
    let Some(disk) = nodes.small_disk(1, METADATA, 128 << 20) else { return };
    let (source, copy) = (source_with(&[]), Site::of(nodes, 1, &[]));
    copy.copy(&source, "t");
    copy.until_recovery_point();

    disk.fill();
    copy.nodes.until_told(&[1], "the disk is full");
    source.write("t", &["d"]);
    source.commit("job", "t", 4);
    copy.until_described("/held_back_by", "the disk of the copy's leader is full");
    assert_eq!(copy.read("t"), ["a", "b", "c"]);
    assert!(copy.committed("job", "t").0 < 4);

    disk.unfill();
    copy.until_copied(&source, "t", 0);
    copy.until_committed("job", "t", 4);
}

/// The copy has a topic id of its own, so neither cluster may take the other's objects for its own.
#[cfg(feature = "tiered")]
#[test]
fn two_clusters_tier_a_topic_and_its_copy_into_one_bucket() {
    use crate::common::wait::{until, until_equal};

    let bucket = tempfile::tempdir().expect("a directory");
    let root = format!("rsm.config.storage.root={}", bucket.path().display());
    let [source, copy] = [(); 2].map(|()| {
        Site::with(&[
            "remote.log.storage.system.enable=true",
            "remote.log.manager.task.interval.ms=25",
            "log.retention.check.interval.ms=25",
            "rlmm.config.remote.log.metadata.topic.num.partitions=1",
            &root,
        ])
    });
    let values = Vec::from_iter((0..45).map(|it| format!("{it:0200}")));
    let write = |range: std::ops::Range<usize>| {
        values[range].iter().for_each(|it| _ = source.write("t", &[it]));
    };
    let tier = |site: &Site| {
        const TOPIC: i8 = 2;
        let settings = [
            ("remote.storage.enable", "true"),
            ("local.retention.bytes", "1"),
            ("internal.segment.bytes", "1000"),
        ];
        site.client().configure(TOPIC, "t", &settings);
    };
    let until_tiered = |site: &Site| {
        until(|| {
            site.run("get-offsets", "--topic t --time earliest-local")
                .is_ok_and(|it| it != "t:0:0\n")
        });
    };
    source.client().create_topic("t", 1);
    tier(&source);
    write(0..15);
    until_tiered(&source);
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    tier(&copy);
    write(15..30);
    until_tiered(&copy);
    copy.until_copied(&source, "t", 0);

    let folders_with_objects = || {
        let topics = std::fs::read_dir(bucket.path()).expect("the bucket").flatten();
        let objects = topics.filter_map(|it| std::fs::read_dir(it.path().join("0")).ok()?.next());
        objects.count()
    };
    assert_eq!(folders_with_objects(), 2);

    // A copy deletes its remote segments as well, and goes on with its uploads.
    source.client().delete_records("t", 30);
    until_equal(folders_with_objects, 0);
    write(30..45);
    copy.until_copied(&source, "t", 0);
    until_equal(folders_with_objects, 2);

    copy.mirror("--stop --topics t");
    source.run("topics", "--delete --topic t").unwrap();
    until_equal(folders_with_objects, 1);
    assert_eq!(copy.read("t"), values[30..]);
}

#[test]
#[cfg(feature = "tiered")]
fn a_tiered_copy_stops_deleting_when_its_source_is_only_compacted() {
    use crate::common::wait::until;
    const TOPIC: i8 = 2;

    let bucket = tempfile::tempdir().expect("a directory");
    let root = format!("rsm.config.storage.root={}", bucket.path().display());
    let copy = Site::with(&["remote.log.storage.system.enable=true", &root]);
    let source = source_with(&[]);
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    copy.client().configure(
        TOPIC,
        "t",
        &[("remote.storage.enable", "true"), ("local.retention.ms", "3600000")],
    );

    source.client().configure(
        TOPIC,
        "t",
        &[("cleanup.policy", "compact"), ("retention.ms", "1000")],
    );
    until(|| copy.run("topics", "--describe --topic t").is_ok_and(|it| it.contains("policy=,")));
    let described = copy.run("topics", "--describe --topic t").unwrap();
    assert_has(&described, ",retention.ms=3600000");
}

#[test]
fn a_deleted_copy_comes_back_as_a_stopped_one_with_its_seal() {
    let (source, copy) = (source_with(&[]), Site::with(&[KEEPS_DELETED_TOPICS]));
    Transactions::begin(&source.bootstrap(), "shop", "t").write_record();
    copy.copy(&source, ".*");
    copy.until_copied(&source, "t", 0);
    copy.mirror("--stop --topics t");
    copy.run("topics", "--delete --topic t").unwrap();
    source.write("t", &["not copied"]);

    assert_has(&copy.run("topics", "--undelete --topic t").unwrap(), "Undeleted topic t");
    copy.until_described("/partitions/0/state", "STOPPED");
    assert_eq!(copy.write("t", &["d"]), 5, "one abort marker follows the copy");
    assert_eq!(copy.read("t"), ["a", "b", "c", "d"]);
}

#[test]
fn a_mirror_goes_on_when_its_source_undeletes_the_topic() {
    let (source, copy) = (source_with(&[KEEPS_DELETED_TOPICS]), Site::new());
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    source.run("topics", "--delete --topic t").unwrap();
    copy.until_described("/partitions/0/error", "the source does not have the topic");

    source.run("topics", "--undelete --topic t").unwrap();
    source.write("t", &["b"]);
    copy.until_copied(&source, "t", 0);
    copy.until_recovery_point();
}

#[test]
fn a_mirror_outlives_a_recovery_of_the_quorum_on_either_side() {
    let [mut source, mut copy] = [(); 2].map(|()| Site::of_three(&[]));
    source.client().create_topic("t", 1);
    copy.copy(&source, "t");
    for (offset, is_source) in [(1, false), (2, true)] {
        source.write("t", &["a"]);
        copy.until_copied(&source, "t", 0);
        let site = if is_source { &mut source } else { &mut copy };
        site.nodes.ids().for_each(|id| site.nodes.kill(id));
        recover_from_first_node(&site.nodes);
        site.start_all();

        source.commit("job", "t", offset);
        copy.until_committed("job", "t", offset);
    }
    source.write("t", &["b"]);
    copy.mirror("--stop --drain --topics t");
    copy.write("t", &["c"]);
    assert_eq!(copy.read("t"), ["a", "a", "b", "c"]);
}
