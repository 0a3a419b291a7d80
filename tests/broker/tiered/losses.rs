//! Files, objects and metadata that are lost or damaged. None of that gives a client wrong records, or deletes more.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use hyper::Method;
use protocol::error::ErrorCode;

use super::{
    check::{INDEXES, LOG, MANIFEST},
    cluster::{Cluster, FAST_ROUNDS, LOCAL_LIMIT, NO_LOCAL_LIMIT, TOPIC, files_under},
    partition::{EARLIEST, UNCOMMITTED},
    s3::Fault,
    until, until_equal,
};
use crate::tools::run;

const NO_COPIES: (&str, &str) = ("remote.log.copy.disable", "true");

const EPOCHS: &str = "leader-epoch-checkpoint";

/// A segment id that no metadata names.
const UNKNOWN_ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

#[test]
fn a_lost_or_damaged_index_is_built_again() {
    let remove = |path: PathBuf| fs::remove_file(path).unwrap();
    let overwrite = |path: PathBuf| fs::write(path, "damaged").unwrap();
    let alter_tables = |path: PathBuf| {
        if path.extension().is_some_and(|it| it == "sst") {
            let mut content = fs::read(&path).unwrap();
            content[10] ^= 0xff;
            fs::write(path, content).unwrap();
        }
    };
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    for damage in [remove, overwrite, alter_tables] {
        cluster.stop(1);
        let files = files_under(&cluster.index_dir(1));
        assert!(files.iter().any(|it| it.ends_with(".sst")), "{files:?}");
        for file in files {
            damage(cluster.index_dir(1).join(file));
        }
        cluster.start(1);
        cluster.check(&mut t, 0);
        cluster.offload(&mut t, 1);
    }
    cluster.until_bucket_has(&[0, 6, 12, 18, 24]);
}

#[test]
fn lost_leader_epochs_are_restored_from_the_metadata() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    cluster.kill(1);
    cluster.start(1);
    cluster.offload(&mut t, 2);
    cluster.stop(1);
    fs::remove_file(cluster.log_dir(1, &t).join(EPOCHS)).unwrap();
    cluster.start(1);
    cluster.check(&mut t, 0);
    cluster.offload(&mut t, 1);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6, 12, 18, 24]);
}

/// The active segment has no record that could tell an epoch.
#[test]
fn an_idle_log_that_loses_its_epochs_before_its_last_copy_keeps_its_start() {
    let mut cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(2);
    let denied = Fault::Refuse(403, "AccessDenied");
    cluster.s3().fail(denied, |it| it.method == Method::PUT);
    cluster.configure(&[("local.retention.bytes", "0")]);
    until_equal(|| cluster.local_segments(1, &t), vec![12, 14]);
    cluster.stop(1);
    fs::remove_file(cluster.log_dir(1, &t).join(EPOCHS)).unwrap();
    cluster.s3().heal();
    cluster.start(1);
    cluster.pass_rounds(1);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6, 12]);
}

#[test]
fn without_its_checkpoint_the_log_starts_at_its_first_remote_segment() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    t.delete_records(6);
    cluster.until_bucket_has(&[6, 12]);
    cluster.stop(1);
    let checkpoint = "data/log-start-offset-checkpoint";
    fs::remove_file(cluster.nodes.home(1).join(checkpoint)).unwrap();
    cluster.start(1);
    cluster.pass_rounds(1);
    cluster.check(&mut t, 6);
    cluster.until_bucket_has(&[6, 12]);
}

#[test]
fn a_start_without_tiered_storage_does_not_take_the_local_start_for_the_logs() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    t.delete_records(3);
    let off = "remote.log.storage.system.enable=false";
    cluster.settings.push(off.to_owned());
    cluster.restart(1);
    let response = cluster.client().fetch("t", 0, 18);
    let code = response.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::KafkaStorageError.code());

    cluster.settings.pop();
    cluster.restart(1);
    cluster.pass_rounds(1);
    cluster.check(&mut t, 3);
    cluster.until_bucket_has(&[0, 6, 12]);
}

#[test]
fn a_damaged_object_is_an_error_for_the_client_and_is_named_in_the_log() {
    /// `None` removes the object.
    type Damage = Option<fn(&mut Vec<u8>)>;
    let damages: [(&str, Damage); 8] = [
        (LOG, None),
        (LOG, Some(|it| it.truncate(700))),
        (LOG, Some(Vec::clear)),
        (LOG, Some(|it| it[800] ^= 1)),
        // The CRC does not cover the base offset.
        (LOG, Some(|it| it[558] ^= 1)),
        (INDEXES, None),
        (MANIFEST, None),
        (MANIFEST, Some(|it| it.truncate(20))),
    ];
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(damages.len().try_into().unwrap());
    let mut originals = Vec::new();
    let segments = cluster.remote_segments("t");
    for (segment, (suffix, damage)) in segments.iter().zip(damages) {
        let path = cluster.path_of(&segment.key(suffix));
        let mut content = fs::read(&path).unwrap();
        originals.push((path.clone(), content.clone()));
        fs::remove_file(&path).unwrap();
        if let Some(damage) = damage {
            damage(&mut content);
            fs::write(path, content).unwrap();
        }
    }
    for (segment, (suffix, _)) in segments.iter().zip(damages) {
        // The last batch of the segment.
        let (error, key) = (t.error_at(segment.start_offset + 4), segment.key(suffix));
        assert_eq!(error, Some(ErrorCode::CorruptMessage), "{key}");
        cluster.nodes.until_told(&[1], &key);
    }
    assert!(8.0 <= cluster.metric(1, "remotefetcherrors_total"));

    for (path, content) in originals {
        fs::write(path, content).unwrap();
    }
    for segment in &segments {
        until_equal(|| t.error_at(segment.start_offset + 4), None);
    }
    cluster.check(&mut t, 0);
}

#[test]
fn objects_without_metadata_are_reported_and_go_only_with_their_topic() {
    let cluster = Cluster::one(&[FAST_ROUNDS]);
    let mut t = cluster.create_offloaded(2);
    let segment = cluster.remote_segments("t").remove(0);
    let (dir, _) = segment.name.rsplit_once('/').unwrap();
    let (topic, _) = dir.split_once('/').unwrap();
    let unknown = format!("{:020}-{UNKNOWN_ID}{LOG}", 0);
    let foreign = BTreeSet::from([
        format!("{dir}/notes.txt"),
        format!("{dir}/{unknown}.backup"),
        format!("{dir}/backup/{unknown}"),
        format!("{topic}/01/{unknown}"),
        // A topic of another cluster that shares the bucket.
        format!("t-{UNKNOWN_ID}/0/{unknown}"),
    ]);
    for key in foreign.iter().chain([&format!("{dir}/{unknown}")]) {
        fs::create_dir_all(cluster.path_of(key).parent().unwrap()).unwrap();
        fs::write(cluster.path_of(key), "unknown").unwrap();
    }
    let objects = cluster.objects();
    cluster.nodes.until_told(&[1], &unknown);
    cluster.check(&mut t, 0);
    assert_eq!(cluster.objects(), objects);

    cluster.delete_topic("t");
    until_equal(|| cluster.objects(), foreign);
}

#[test]
fn a_lost_metadata_topic_deletes_no_object() {
    let mut cluster = Cluster::one(&[FAST_ROUNDS]);
    let mut t = cluster.create_offloaded(3);
    let objects = cluster.objects();
    cluster.stop(1);
    cluster.lose_remote_metadata(1);
    cluster.start(1);
    cluster.offload(&mut t, 1);

    cluster.nodes.until_told(&[1], "objects without metadata");
    assert!(objects.is_subset(&cluster.objects()));
    assert_eq!(t.offset(EARLIEST), 0);
    assert_eq!(t.error_at(0), Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(t.read(18, UNCOMMITTED), t.written(18, UNCOMMITTED));

    let address = cluster.bootstrap()[&1];
    let consume = format!("consume -b {address} --topic t --from-beginning");
    let (_, said, code) = run(&consume.split(' ').collect::<Vec<_>>(), "");
    assert!(code == 1 && said.contains("t-0 starts at offset 0"), "{said}");
}

#[test]
fn a_log_that_loses_its_metadata_and_its_epochs_keeps_its_start_and_its_objects() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    let objects = cluster.objects();
    cluster.stop(1);
    cluster.lose_remote_metadata(1);
    fs::remove_file(cluster.log_dir(1, &t).join(EPOCHS)).unwrap();
    cluster.start(1);
    cluster.offload(&mut t, 1);
    cluster.pass_rounds(1);
    assert_eq!(t.offset(EARLIEST), 0);
    assert!(objects.is_subset(&cluster.objects()));
}

#[test]
fn a_log_that_loses_its_metadata_and_gets_the_wrong_store_keeps_its_start() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    cluster.settings.push("rsm.config.key.prefix=wrong/".to_owned());
    cluster.stop(1);
    cluster.lose_remote_metadata(1);
    cluster.start(1);
    cluster.pass_rounds(1);
    assert_eq!(t.offset(EARLIEST), 0);
}

#[test]
fn a_segment_that_is_damaged_on_the_leader_is_copied_from_a_follower() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_on("t", &[1, 2], &[NO_COPIES, NO_LOCAL_LIMIT]);
    t.write_segments(2);
    // The CRC covers neither the base offset nor the leader epoch.
    flip_bit(&cluster.log_dir(1, &t), 0, 800);
    flip_bit(&cluster.log_dir(1, &t), 6, 558 + 15);
    cluster.stop(2);
    until(|| cluster.alter(TOPIC, "t", &[(NO_COPIES.0, "false"), LOCAL_LIMIT]).is_ok());
    cluster.pass_rounds(1);
    assert_eq!(cluster.local_segments(1, &t), [0, 6, 12]);

    cluster.start(2);
    cluster.until_offloaded(&t);
    cluster.check(&mut t, 0);
    cluster.until_bucket_has(&[0, 6]);
}

#[test]
fn each_field_and_index_of_a_local_segment_is_repaired_from_a_replica_or_from_the_bucket() {
    let fields = [7, 11, 15, 16, 20, 22, 26, 34, 42, 50, 52, 56, 60, 200];
    // Both of two replicas are damaged in the same places.
    for (replicas, victims) in
        [(&[1][..], &[1][..]), (&[1, 2], &[1]), (&[1, 2], &[2]), (&[1, 2], &[1, 2])]
    {
        let cluster = Cluster::three(&[]);
        let mut t = cluster.create_on("t", replicas, &[NO_LOCAL_LIMIT]);
        t.write_segments(15);
        cluster.until_bucket_has(&Vec::from_iter((0..15).map(|it| 6 * it)));
        let targets = fields.map(|it| ("log", 558 + it)).into_iter().chain([("timeindex", 7)]);
        let mut originals = Vec::new();
        for ((suffix, position), base_offset) in targets.zip((0..).step_by(6)) {
            for path in victims
                .iter()
                .map(|id| cluster.log_dir(*id, &t).join(format!("{base_offset:020}.{suffix}")))
            {
                let bytes = fs::read(&path).unwrap();
                let file = fs::File::options().write(true).open(&path).unwrap();
                file.write_all_at(&[bytes[position] ^ 1], position as u64).unwrap();
                originals.push((path, bytes));
            }
        }
        let address = cluster.nodes.addresses(1)[0].to_string();
        until(|| run(&["scrub", "--bootstrap-server", &address, "--topic", "t"], "").2 == 0);
        for (path, bytes) in originals {
            assert!(fs::read(&path).unwrap() == bytes, "{path:?}");
        }
        cluster.check(&mut t, 0);
    }
}

#[test]
fn a_segment_that_no_replica_has_whole_does_not_stop_the_copies() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[NO_COPIES, NO_LOCAL_LIMIT]);
    t.write_segments(2);
    flip_bit(&cluster.log_dir(1, &t), 0, 800);
    cluster.configure(&[(NO_COPIES.0, "false"), LOCAL_LIMIT]);
    cluster.until_offloaded(&t);
    cluster.nodes.until_told(&[1], "damaged on every replica");
    assert_eq!([0, 4, 6].map(|at| t.error_at(at)), [None, Some(ErrorCode::CorruptMessage), None]);
}

#[test]
fn a_replica_with_another_store_keeps_its_segments() {
    let mut cluster = Cluster::three(&[]);
    let other = tempfile::tempdir().unwrap();
    cluster.settings.push(format!("rsm.config.storage.root={}", other.path().display()));
    cluster.restart(2);
    cluster.until_in_sync();
    let mut t = cluster.create_on("t", &[1, 2], &[]);
    t.write_segments(2);
    until_equal(|| cluster.local_segments(1, &t), vec![12]);
    cluster.pass_rounds(2);
    assert_eq!(cluster.local_segments(2, &t), [0, 6, 12]);
    cluster.nodes.until_told(&[2], "All brokers need the same rsm.config.storage.*");
}

fn flip_bit(log_dir: &Path, base_offset: i64, position: usize) {
    let path = log_dir.join(format!("{base_offset:020}.log"));
    let mut content = fs::read(&path).unwrap();
    content[position] ^= 1;
    fs::write(path, content).unwrap();
}
