//! `sordini tiered`, as a process.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Write,
    ops::Range,
    path::Path,
    process::{Child, Command, Stdio},
};

use bytes::Bytes;
use hyper::Method;
use protocol::{batch::BatchBuilder, error::ErrorCode, records::remote_log::RemoteLogRecord};
use serde_json::{Value, json};
use storage::{
    producers::ProducerTable,
    properties::{decode_uuid, encode_uuid},
};
use tempfile::NamedTempFile;
use tiered::{
    metadata::{self, TOPIC as METADATA_TOPIC},
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use uuid::Uuid;

use super::{
    check::{INDEXES, LOG, MANIFEST, SUFFIXES},
    cluster::{Cluster, LOCAL_LIMIT, METADATA_PARTITIONS, files_under},
    partition::{COMMITTED, EARLIEST, LATEST, Partition, UNCOMMITTED, now},
    s3::{Fault, Request},
    until, until_equal,
};
use crate::common::produce_request;

/// The exit codes besides 0.
pub(super) const FAILED: i32 = 1;
pub(super) const PROBLEMS: i32 = 3;

/// The id of a topic that no cluster has.
const OLD_ID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);

/// A command that runs. It is killed when it is dropped.
pub(super) struct Running {
    child: Option<Child>,
    _config: NamedTempFile,
}

#[test]
fn verify_names_missing_damaged_and_unknown_objects_and_changes_nothing() {
    let cluster = Cluster::one(&[]);
    cluster.create_offloaded(4);
    cluster.expect("verify --read-records", 0, &["Checked 4 segments, and found 0 problems."]);

    let segments = cluster.remote_segments("t");
    let keys = [LOG, INDEXES, MANIFEST, LOG].iter().zip(&segments);
    let keys: Vec<String> = keys.map(|(suffix, it)| it.key(suffix)).collect();
    fs::remove_file(cluster.path_of(&keys[0])).unwrap();
    alter(&cluster.path_of(&keys[1]), |it| it.truncate(9));
    alter(&cluster.path_of(&keys[2]), |it| it.truncate(9));
    alter(&cluster.path_of(&keys[3]), |it| it[800] ^= 1);
    let unknown = plant(cluster.bucket.path(), &cluster.segment("t", 0, 0..6));
    fs::remove_file(cluster.path_of(&format!("{unknown}{MANIFEST}"))).unwrap();
    plant(cluster.bucket.path(), &old_segment(0, 0..6));
    let (before, records) = (contents(cluster.bucket.path()), cluster.metadata().len());

    let missing = format!("DAMAGED t-0, offsets 0 to 5: the object {} is missing", keys[0]);
    let unknown = format!("UNKNOWN t-0: no metadata describes {unknown}.*");
    let foreign = format!("NOTE t with the id {}: 1 segment in the bucket", encode_uuid(OLD_ID));
    cluster.expect(
        "verify",
        PROBLEMS,
        &[&missing, &keys[1], &keys[2], &unknown, &foreign, "found 4 problems"],
    );
    // The progress on standard error follows the document.
    let said = cluster.expect("verify --json", PROBLEMS, &[]);
    let report: Value = serde_json::from_str(said.lines().next().unwrap()).unwrap();
    let kinds = report["problems"].as_array().unwrap().iter().map(|it| it["kind"].clone());
    assert_eq!(Value::from_iter(kinds), json!(["damaged", "damaged", "damaged", "unknown"]));
    assert_eq!(
        (&report["problems"][0]["partition"], &report["notes"][0]["topic"]),
        (&json!(0), &json!("t"))
    );
    cluster.expect("verify --topic t --read-records", PROBLEMS, &[&keys[3], "found 5 problems"]);
    cluster.expect(
        "verify --topic typo",
        FAILED,
        &["Neither the cluster nor the bucket has a topic typo."],
    );
    assert_eq!(contents(cluster.bucket.path()), before);
    assert_eq!(cluster.metadata().len(), records);
}

#[test]
fn verify_raises_no_alarm_about_a_segment_that_is_deleted_while_it_runs() {
    let cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(2);
    let manifest = cluster.remote_segments("t")[0].key(MANIFEST);
    cluster.s3().fail(Fault::HoldRequest, move |it| it.method == Method::GET && it.key == manifest);
    let verify = cluster.spawn("verify");
    until_equal(|| cluster.s3().held(), 1);
    t.delete_records(6);
    cluster.offload(&mut t, 1);
    cluster.until_bucket_has(&[6, 12]);
    cluster.s3().heal();
    verify.expect(0, &["found 0 problems"]);
}

#[test]
fn lost_metadata_is_rebuilt_and_clean_keeps_its_objects_until_then() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[]);
    let transaction = t.begin("aborted");
    t.abort(transaction);
    t.write_until(30);
    cluster.until_offloaded(&t);
    cluster.restart_without_metadata();
    let objects = cluster.objects();
    assert_eq!(t.error_at(0), Some(ErrorCode::OffsetOutOfRange));

    cluster.expect(
        "verify",
        PROBLEMS,
        &["GAP t-0: no segment in the metadata has the offsets 0 to", "UNKNOWN t-0"],
    );
    cluster.expect(
        "clean --execute",
        PROBLEMS,
        &["KEEP t-", "Run `sordini tiered rebuild`", "There is nothing to delete."],
    );
    cluster.expect("rebuild", 0, &["t-0: ", "Nothing was changed."]);
    assert_eq!(cluster.metadata(), []);
    cluster.expect("rebuild --execute", 0, &["Wrote the metadata of"]);
    cluster.check(&mut t, 0);
    cluster.expect("verify --read-records", 0, &[]);
    cluster.expect("rebuild --execute", 0, &["There is no metadata to write."]);
    assert_eq!(cluster.objects(), objects);
}

#[test]
fn rebuild_skips_deleted_expired_and_damaged_segments() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(4);
    let segments = cluster.remote_segments("t");
    cluster.restart_without_metadata();
    t.delete_records(8);
    fs::remove_file(cluster.path_of(&segments[2].key(INDEXES))).unwrap();
    let deleted = cluster.segment("t", 0, 12..18);
    plant(cluster.bucket.path(), &deleted);
    cluster.append_metadata(
        &deleted,
        &[metadata::updated(&deleted, SegmentState::DeleteFinished, 1, 0)],
    );

    cluster.expect(
        "rebuild --execute",
        PROBLEMS,
        &["t-0: 2 segments, offsets 6 to 23", &segments[2].key(INDEXES)],
    );
    assert_eq!(cluster.remote_segments("t"), [1, 3].map(|at| segments[at].clone()));
}

#[test]
fn rebuild_finishes_a_whole_copy_whose_offsets_have_left_the_disk() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    let mut started = cluster.metadata();
    started.retain(|it| matches!(it, RemoteLogRecord::Segment(_)));
    cluster.restart_without_metadata();
    let started: Vec<Bytes> = started.iter().map(RemoteLogRecord::encode).collect();
    cluster.append_metadata(&cluster.segment("t", 0, 0..6), &started);
    cluster.expect("verify", PROBLEMS, &["GAP t-0", "2 segments whose copy is not finished"]);
    cluster.expect("rebuild --execute", 0, &["the copy of 2 was not finished"]);
    cluster.check(&mut t, 0);
}

#[test]
fn objects_under_an_earlier_prefix_get_custom_metadata() {
    let mut cluster = Cluster::one(&["rsm.config.key.prefix=earlier/"]);
    let mut t = cluster.create_offloaded(2);
    cluster.settings.push("rsm.config.key.prefix=now-".to_owned());
    cluster.restart(1);
    cluster.offload(&mut t, 1);
    cluster.restart_without_metadata();
    cluster.expect("rebuild --key-prefix earlier/ --execute", 0, &["t-0: 2 segments"]);
    cluster.expect("rebuild --execute", 0, &["t-0: 1 segment,"]);
    assert_eq!(t.read(0, UNCOMMITTED), t.written(0, UNCOMMITTED));
    cluster.expect("verify --read-records", 0, &["Checked 3 segments"]);
    cluster.expect("clean", 0, &["There is nothing to delete."]);
}

#[test]
fn clean_deletes_only_second_copies_and_failed_uploads_and_the_rest_only_by_name() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(3);
    let (root, owned) = (cluster.bucket.path(), cluster.objects());
    let [(_, second), (_, spare), (_, empty), (unfinished_segment, unfinished)] =
        [0, 1, 2, 2].map(|at| cluster.duplicate(at));
    for key in
        [format!("{empty}{LOG}"), format!("{empty}{MANIFEST}"), format!("{unfinished}{MANIFEST}")]
    {
        fs::remove_file(cluster.path_of(&key)).unwrap();
    }
    // The only other copy of the spare's offsets.
    let damaged = cluster.path_of(&cluster.remote_segments("t")[1].key(LOG));
    alter(&damaged, |it| it[100] ^= 1);
    let foreign = plant(root, &old_segment(0, 0..6));
    let other = plant(root, &cluster.segment("t", 0, 0..4));
    let before = cluster.objects();
    let keys = |stems: &[&String]| {
        let is_meant = |key: &&String| stems.iter().any(|it| key.starts_with(*it));
        BTreeSet::from_iter(before.iter().filter(is_meant).cloned())
    };

    let lines = [
        format!("DELETE {second}"),
        format!("DELETE {empty}"),
        format!("KEEP {spare}"),
        format!("KEEP {unfinished}"),
    ];
    let lines = Vec::from_iter(
        lines
            .iter()
            .map(String::as_str)
            .chain(["offsets 0 to 3, 4 records", "Add --execute to delete 2 segments."]),
    );
    cluster.expect("clean", PROBLEMS, &lines);
    let own_id = encode_uuid(cluster.describe(1, "t").topic_id);
    cluster.expect(
        &format!("clean --topic-id {own_id} --execute"),
        FAILED,
        &["is the id of this cluster's topic t"],
    );
    assert_eq!(cluster.objects(), before);

    let named = format!(
        "clean --topic-id {} --segment {} --execute",
        encode_uuid(OLD_ID),
        encode_uuid(unfinished_segment.id)
    );
    cluster.expect(&named, 0, &["have 6 records", "Deleted 2 segments."]);
    assert_eq!(&before - &cluster.objects(), keys(&[&foreign, &unfinished]));
    cluster.expect("clean --execute", PROBLEMS, &["Deleted 2 segments."]);
    assert_eq!(&cluster.objects() - &owned, keys(&[&spare, &other]));
    alter(&damaged, |it| it[100] ^= 1);
    cluster.expect("clean --execute", PROBLEMS, &["Deleted 1 segment."]);
    assert_eq!(&cluster.objects() - &owned, keys(&[&other]));
    until_equal(|| t.error_at(6), None);
    cluster.check(&mut t, 0);
}

#[test]
fn clean_records_the_deletion_of_a_segment_whose_topic_is_unknown() {
    let cluster = Cluster::one(&[]);
    let segment = old_segment(0, 0..6);
    plant(cluster.bucket.path(), &segment);
    cluster.record_finished(&[segment]);
    cluster.expect("verify", 0, &["1 segment in the metadata, and the cluster has no such topic"]);
    cluster.expect(
        "clean --execute",
        PROBLEMS,
        &["may be the only copy", "There is nothing to delete."],
    );
    cluster.expect(
        &format!("clean --topic-id {} --execute", encode_uuid(OLD_ID)),
        0,
        &["Deleted 1 segment."],
    );
    assert_eq!((cluster.objects().len(), cluster.remote_segments("t").len()), (0, 0));
}

#[test]
fn clean_decides_again_before_it_deletes() {
    let cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(1);
    let (segment, stem) = cluster.duplicate(0);
    let (objects, manifest) = (cluster.objects(), stem + MANIFEST);
    cluster.s3().fail(Fault::HoldRequest, move |it| it.key == manifest);
    let clean = cluster.spawn("clean --execute");
    until_equal(|| cluster.s3().held(), 1);
    cluster.record_finished(&[segment]);
    cluster.s3().heal();
    clean.expect(PROBLEMS, &["Deleted 0 segments.", "Left 1 segment"]);
    assert_eq!(cluster.objects(), objects);
}

#[test]
fn a_key_that_ends_a_listing_is_named_with_the_way_round() {
    let cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(1);
    fs::write(cluster.path_of("their\tfile"), "foreign").unwrap();
    let said = cluster.expect("verify", FAILED, &["\"their\\tfile\"", "--topic"]);
    assert!(!said.contains("endpoint"), "{said}");
    cluster.expect("verify --topic t", 0, &["Checked 1 segment"]);
}

#[test]
fn restore_needs_only_the_batches_of_a_segment() {
    fn end_at(manifest: &mut Vec<u8>, change: fn(i64) -> i64) {
        let mut json: Value = serde_json::from_slice(manifest).unwrap();
        let end = &mut json["remoteLogSegmentMetadata"]["endOffset"];
        *end = change(end.as_i64().unwrap()).into();
        *manifest = json.to_string().into();
    }
    /// `None` removes the object.
    type Damage = Option<fn(&mut Vec<u8>)>;
    let damages: [(&str, &str, Damage); 6] = [
        ("flipped", INDEXES, Some(|it| it[10] ^= 1)),
        ("no-indexes", INDEXES, None),
        ("no-manifest", MANIFEST, None),
        ("short", MANIFEST, Some(|it| end_at(it, |end| end - 2))),
        ("long", MANIFEST, Some(|it| end_at(it, |end| end + 8))),
        ("invalid", MANIFEST, Some(|it| end_at(it, |_| -1))),
    ];
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create(&[]);
    let [mut aborted, mut committed] = ["aborted", "committed"].map(|name| t.begin(name));
    for _ in 0..3 {
        t.write_in(&mut aborted);
        t.write_in(&mut committed);
    }
    t.abort(aborted);
    t.commit(committed);
    t.write_until(30);
    cluster.until_offloaded(&t);
    let (end, segments) = (cluster.local_segments(1, &t)[0], cluster.remote_segments("t"));

    for ((name, suffix, damage), step) in damages.into_iter().zip([1, 2].into_iter().cycle()) {
        let source = tempfile::tempdir().unwrap();
        super::backups::copy(cluster.bucket.path(), source.path());
        // Every segment, or every other from the last one.
        for segment in segments.iter().rev().step_by(step) {
            let path = source.path().join(segment.key(suffix));
            damage.map_or_else(|| fs::remove_file(&path).unwrap(), |it| alter(&path, it));
        }
        let (_file, restore) =
            restore_from(source.path(), &format!("--topic t --as {name} --execute"));
        cluster.expect(&restore, 0, &["REPAIR", "Restored"]);
        let mut copy = cluster.successor(&t, name, end, end);
        cluster.check(&mut copy, 0);
        assert_eq!(copy.offset(copy.time_of(8)), 8, "{name}");
    }
    cluster.expect("verify --read-records", 0, &[]);
}

#[test]
fn restore_exits_with_3_if_it_leaves_out_records_at_either_end() {
    let cluster = Cluster::one(&[]);
    cluster.create_offloaded(3);
    for (at, suffixes) in [(0, &[LOG][..]), (2, &[LOG]), (2, &[LOG, INDEXES])] {
        let source = tempfile::tempdir().unwrap();
        super::backups::copy(cluster.bucket.path(), source.path());
        for suffix in suffixes {
            fs::remove_file(source.path().join(cluster.remote_segments("t")[at].key(suffix)))
                .unwrap();
        }
        let (_file, restore) = restore_from(source.path(), "--topic t --as copy");
        cluster.expect(&restore, PROBLEMS, &["SKIPPED copy-0"]);
    }
}

#[test]
fn the_copies_of_a_restore_go_with_its_topic() {
    let cluster = Cluster::one_with_s3(&[]);
    cluster.create_offloaded(3);
    let objects = cluster.objects();
    cluster
        .s3()
        .fail(Fault::HoldResponse, |it| it.key.starts_with("copy-") && it.key.contains("00012-"));
    let restore = cluster.spawn("restore --topic t --as copy --concurrency 1 --execute");
    until(|| 0 < cluster.s3().held());
    drop(restore);
    cluster.s3().heal();
    assert_ne!(cluster.objects(), objects);
    cluster.delete_topic("copy");
    until_equal(|| cluster.objects(), objects);
}

#[test]
fn a_restored_topic_has_its_offsets_hides_aborted_records_and_takes_new_ones() {
    let mut old = Cluster::one(&[]);
    let mut t = old.create_offloaded(1);
    // The later segments have another leader epoch.
    old.kill(1);
    old.start(1);
    t.delete_records(6);
    let aborted = t.begin("aborted");
    t.abort(aborted);
    let committed = t.begin("committed");
    t.commit(committed);
    // The marker of this one is in the active segment.
    let (first, mut open) = (t.end, t.begin("open"));
    while old.local_segments(1, &t).last() <= Some(&first) {
        t.write_in(&mut open);
    }
    t.commit(open);
    old.until_offloaded(&t);
    old.until_bucket_is_tidy();
    let end = old.local_segments(1, &t)[0];
    old.kill(1);
    let source = contents(old.bucket.path());

    let new = Cluster::three(&[]);
    let (_file, restore) = restore_from(old.bucket.path(), "--topic t --replication-factor 3");
    let abort = format!("ABORT t-0: 1 open transaction at offset {end}");
    let row = format!("\n0         6            {:<10} ", end + 1);
    new.expect(&restore, 0, &[&row, &abort, "the groups' offsets", "Nothing was changed."]);
    assert_ne!(new.describe(1, "t").error_code, 0);
    new.expect(&format!("{restore} --execute"), 0, &["Restored the topic t."]);
    new.expect(&format!("{restore} --execute"), 0, &["restored already"]);
    assert_eq!(contents(old.bucket.path()), source);

    t.aborted.extend(first..end);
    let mut t = new.successor(&t, "t", end, end + 1);
    new.until_isr(&[1, 2, 3]);
    new.check(&mut t, 6);
    assert_eq!(t.offset(t.time_of(8)), 8);
    new.configure(&[LOCAL_LIMIT, ("internal.segment.bytes", "1000")]);
    // These get the ids of the old producers.
    for name in ["first", "second", "third"] {
        let transaction = t.begin(name);
        t.commit(transaction);
    }
    t.write();
    new.until_offloaded(&t);
    for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        new.elect(&replicas);
        t.reconnect();
        t.write();
        new.check(&mut t, 6);
    }
    new.expect("verify --read-records", 0, &[]);
}

#[test]
fn an_interrupted_restore_refuses_writes_and_goes_on_with_a_source_that_has_changed() {
    let cluster = Cluster::one_with_s3(&[]);
    let mut t = cluster.create_offloaded(3);
    cluster.expect("restore --topic t --execute", FAILED, &["has a topic t already"]);
    let is_last_manifest =
        |key: &str| key.starts_with("copy-") && key.contains("00012-") && key.ends_with(MANIFEST);
    cluster.s3().fail(Fault::HoldResponse, move |it| is_last_manifest(&it.key));
    let restore = cluster.spawn("restore --topic t --as copy --concurrency 1 --execute");
    until(|| cluster.objects().iter().any(|key| is_last_manifest(key)));
    drop(restore);
    cluster.s3().heal();

    let response = cluster.client().call(12, &produce_request("copy", 0, batch(0, 0)));
    let code = response.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::MessageTooLarge.code());
    cluster.expect("verify", PROBLEMS, &["RESTORING copy", "found 1 problem."]);
    cluster.expect(
        "rebuild --execute",
        PROBLEMS,
        &["being restored", "There is no metadata to write."],
    );
    cluster.expect("clean --execute", PROBLEMS, &["being restored", "There is nothing to delete."]);

    t.delete_records(6);
    cluster.offload(&mut t, 1);
    cluster.until_bucket_has_segments_of_t(3);
    cluster.expect("restore --topic t --as copy --execute", 0, &["Restored the topic copy."]);
    let puts = cluster.s3().keys_of(&Method::PUT).into_iter();
    let puts = puts.filter(|key| key.starts_with("copy-") && key.contains("00006-"));
    assert_eq!(puts.count(), SUFFIXES.len(), "a finished copy is kept");
    cluster.check(&mut cluster.successor(&t, "copy", 24, 24), 6);
    cluster.check(&mut t, 6);
    cluster.expect("verify --read-records", 0, &["Checked 6 segments"]);
}

#[test]
fn a_restore_that_is_interrupted_after_its_metadata_is_completed() {
    let cluster = Cluster::one_with_s3(&[]);
    let t = cluster.create_offloaded(2);
    // The leader cannot begin behind the segments. The command reads them too, but only before it writes their metadata.
    let data = cluster.nodes.home(1).join("data");
    let is_read_by_leader = move |it: &Request| {
        let has_metadata = |index| {
            let log = fs::read(data.join(format!("{METADATA_TOPIC}-{index}/{:020}{LOG}", 0)));
            log.unwrap().windows(4).any(|it| it == b"copy")
        };
        it.key.starts_with("copy-")
            && it.key.ends_with(INDEXES)
            && (0..METADATA_PARTITIONS).any(has_metadata)
    };
    cluster.s3().fail(Fault::Refuse(403, "AccessDenied"), is_read_by_leader);
    let restore = cluster.spawn("restore --topic t --as copy --execute");
    until_equal(|| cluster.remote_segments("copy").len(), 2);
    drop(restore);
    cluster.s3().heal();
    cluster.expect("restore --topic t --as copy", 0, &["Add --execute to complete"]);
    cluster.expect("restore --topic t --as copy --execute", 0, &["Restored the topic copy."]);
    let mut copy = cluster.successor(&t, "copy", 12, 12);
    copy.write();
    cluster.check(&mut copy, 0);
}

#[test]
fn restore_takes_the_history_that_won_and_passes_over_gaps_and_damage() {
    let cluster = Cluster::one(&[]);
    let root = cluster.bucket.path();
    for (epoch, offsets) in [(0, 0..6), (0, 4..12), (0, 12..40), (2, 8..14), (2, 20..22)] {
        plant(root, &old_segment(epoch, offsets));
    }
    let damaged = plant(root, &old_segment(2, 14..20)) + LOG;
    alter(&cluster.path_of(&damaged), |it| it[70] ^= 1);
    let mut other = old_segment(0, 0..2);
    other.partition.topic_id = Uuid::from_u128(1 << 100);
    plant(root, &other);

    cluster.expect("restore --topic t", FAILED, &["Choose one with --topic-id"]);
    let restore =
        format!("restore --topic t --topic-id {} --partitions 2 --execute", encode_uuid(OLD_ID));
    cluster.expect(&restore, FAILED, &[&damaged, "--read-records"]);
    cluster.expect(
        &format!("{restore} --read-records"),
        PROBLEMS,
        &["GAP t-0: the bucket lacks the offsets 14 to 19", "Restored"],
    );

    let mut t = Partition::new(cluster.bootstrap(), "t", 0);
    t.end = 22;
    let mut read = t.read(0, COMMITTED);
    read.dedup();
    let expected = (0..14)
        .chain(20..22)
        .map(|offset| (offset, format!("epoch {}", if offset < 8 { 0 } else { 2 })));
    assert_eq!(read, Vec::from_iter(expected));
    assert_eq!(Partition::new(cluster.bootstrap(), "t", 1).offset(LATEST), 0);
    cluster.expect("verify --read-records", 0, &[]);
}

#[test]
fn restore_refuses_a_topic_with_records_of_its_own() {
    let cluster = Cluster::one(&[]);
    plant(cluster.bucket.path(), &old_segment(0, 0..6));
    let mut t = cluster.create(&[]);
    cluster.expect("restore --topic t --execute", FAILED, &["has a topic t already"]);
    t.write();
    cluster.configure(&[("max.message.bytes", "0")]);
    cluster.expect("restore --topic t --execute", FAILED, &["has a topic t already"]);
    assert_eq!(cluster.objects().len(), SUFFIXES.len());
}

/// `crates/tiered/tests/bucket/aiven.rs` describes the objects.
#[test]
fn the_objects_of_aivens_plug_in_are_restored_and_rebuilt() {
    let aiven = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/tiered/tests/bucket/aiven");
    let cluster = Cluster::one(&[]);
    for (topic, rebuilt) in [("plain", "rebuilt-plain"), ("compressed", "rebuilt-compressed")] {
        let (_file, restore) = restore_from(&aiven, &format!("--topic {topic} --execute"));
        cluster.expect(&restore, 0, &["Restored"]);

        cluster.create_on(rebuilt, &[1], &[("retention.ms", "-1")]);
        let dir = cluster.path_of(&format!(
            "{rebuilt}-{}/0",
            encode_uuid(cluster.describe(1, rebuilt).topic_id)
        ));
        fs::create_dir_all(&dir).unwrap();
        for (key, content) in contents(&aiven).iter().filter(|it| it.0.starts_with(topic)) {
            fs::write(dir.join(key.rsplit('/').next().unwrap()), content).unwrap();
        }
        cluster.expect("rebuild --execute", 0, &["1 segment, offsets 0 to 9"]);

        for topic in [topic, rebuilt] {
            let mut partition = Partition::new(cluster.bootstrap(), topic, 0);
            until_equal(|| partition.offset(LATEST), 10);
            partition.end = 10;
            assert_eq!(partition.offset(EARLIEST), 0);
            let offsets = [COMMITTED, UNCOMMITTED]
                .map(|it| Vec::from_iter(partition.read(0, it).into_iter().map(|it| it.0)));
            assert_eq!(offsets, [vec![0, 1, 2, 3], vec![0, 1, 2, 3, 5, 6, 7, 8]]);
        }
    }
    cluster.expect("verify --read-records", 0, &["Checked 4 segments"]);

    let source = tempfile::tempdir().unwrap();
    super::backups::copy(&aiven, source.path());
    for key in files_under(source.path()).iter().filter(|it| it.ends_with(INDEXES)) {
        fs::remove_file(source.path().join(key)).unwrap();
    }
    let (_file, restore) =
        restore_from(source.path(), "--topic compressed --as salvaged --execute");
    cluster.expect(&restore, 0, &["REPAIR", "Restored"]);
    let mut partition = Partition::new(cluster.bootstrap(), "salvaged", 0);
    partition.end = 10;
    assert_eq!(partition.read(0, COMMITTED).len(), 4);
}

impl Cluster {
    /// Runs `sordini tiered`, and asserts its exit code and that its output has each of the texts. Returns the output.
    #[track_caller]
    pub(super) fn expect(&self, command: &str, code: i32, texts: &[&str]) -> String {
        self.spawn(command).expect(code, texts)
    }

    pub(super) fn spawn(&self, command: &str) -> Running {
        let mut config = NamedTempFile::new().unwrap();
        config.write_all(self.settings.join("\n").as_bytes()).unwrap();
        let address = self.bootstrap()[self.running.first().unwrap()].to_string();
        let child = Command::new(env!("CARGO_BIN_EXE_sordini"))
            .env_clear()
            .arg("tiered")
            .args(command.split(' '))
            .args(["--bootstrap-server", &address])
            .arg(config.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        Running { child: Some(child.unwrap()), _config: config }
    }

    /// Restarts the only node without the records of the metadata topic.
    fn restart_without_metadata(&mut self) {
        self.stop(1);
        self.lose_remote_metadata(1);
        self.start(1);
        self.until_in_sync();
    }

    /// Writes one batch to the metadata partition of this segment.
    fn append_metadata(&self, segment: &RemoteSegment, values: &[Bytes]) {
        let mut batch = BatchBuilder::new();
        for value in values {
            batch.push(0, None, Some(value), &[]);
        }
        let index = metadata::partition_of(segment.partition, METADATA_PARTITIONS);
        Partition::new(self.bootstrap(), METADATA_TOPIC, index)
            .produce(batch.build().unwrap().bytes().clone(), None);
    }

    /// What the manifests in the bucket say of the segments of a topic, by start offset.
    pub(super) fn segments_in_bucket(&self, topic: &str) -> Vec<RemoteSegment> {
        let describe = |key: &String| {
            let manifest: Value =
                serde_json::from_slice(&fs::read(self.path_of(key)).unwrap()).unwrap();
            let it = &manifest["remoteLogSegmentMetadata"];
            let (id, number) = (&it["remoteLogSegmentId"], |name: &str| it[name].as_i64().unwrap());
            let uuid = |text: &Value| decode_uuid(text.as_str().unwrap()).unwrap();
            let mut segment = old_segment(0, number("startOffset")..number("endOffset") + 1);
            (segment.id, segment.partition.topic_id) =
                (uuid(&id["id"]), uuid(&id["topicIdPartition"]["topicId"]));
            segment.size_bytes = manifest["chunkIndex"]["originalFileSize"].as_u64().unwrap();
            segment
        };
        let keys = self.objects();
        keys.iter()
            .filter(|it| it.starts_with(topic) && it.ends_with(MANIFEST))
            .map(describe)
            .collect()
    }

    pub(super) fn record_finished(&self, segments: &[RemoteSegment]) {
        let values = segments.iter().flat_map(|it| {
            [metadata::started(it), metadata::updated(it, SegmentState::CopyFinished, 1, 0)]
        });
        self.append_metadata(&segments[0], &Vec::from_iter(values));
    }

    /// Copies the objects of the segment of `t` at this position under another id. Returns the copy, and its key without a suffix.
    fn duplicate(&self, at: usize) -> (RemoteSegment, String) {
        let (name, id) = (self.remote_segments("t").remove(at).name, Uuid::new_v4());
        let old = &name[name.len() - 22..];
        let stem = name.replace(old, &encode_uuid(id));
        for suffix in SUFFIXES {
            let mut content = fs::read(self.path_of(&format!("{name}{suffix}"))).unwrap();
            if suffix == MANIFEST {
                content = String::from_utf8(content).unwrap().replace(old, &encode_uuid(id)).into();
            }
            fs::write(self.path_of(&format!("{stem}{suffix}")), content).unwrap();
        }
        (self.segments_in_bucket("t").into_iter().find(|it| it.id == id).unwrap(), stem)
    }

    /// As [`old_segment`], for a topic of the cluster.
    fn segment(&self, topic: &str, epoch: i32, offsets: Range<i64>) -> RemoteSegment {
        let mut segment = old_segment(epoch, offsets);
        (segment.topic, segment.partition.topic_id) =
            (topic.to_owned(), self.describe(1, topic).topic_id);
        segment
    }

    /// A client of a restored partition that has the records of `old` below `copied_end`.
    fn successor(
        &self,
        old: &Partition,
        topic: &'static str,
        copied_end: i64,
        end: i64,
    ) -> Partition {
        let mut new = Partition::new(self.bootstrap(), topic, 0);
        (new.records, new.aborted) = (old.records.clone(), old.aborted.clone());
        new.truncate(copied_end);
        (new.end, new.time_zero) = (end, old.time_zero);
        new
    }

    fn until_bucket_has_segments_of_t(&self, count: usize) {
        let objects = || self.objects().iter().filter(|key| key.starts_with("t-")).count();
        until_equal(objects, count * SUFFIXES.len());
    }
}

impl Running {
    #[track_caller]
    fn expect(self, code: i32, texts: &[&str]) -> String {
        let (found, said) = self.output();
        assert_eq!(found, Some(code), "{said}");
        for text in texts {
            assert!(said.contains(text), "no {text:?} in\n{said}");
        }
        said
    }

    /// The exit code, and all that the command has printed.
    pub(super) fn output(mut self) -> (Option<i32>, String) {
        let output = self.child.take().unwrap().wait_with_output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may have ended.
            let _ = child.kill();
            child.wait().unwrap();
        }
    }
}

/// The command that restores from another directory, with the file that it needs.
fn restore_from(root: &Path, options: &str) -> (NamedTempFile, String) {
    let mut file = NamedTempFile::new().unwrap();
    write!(file, "rsm.config.storage.root={}", root.display()).unwrap();
    let command = format!("restore --source-config {} {options}", file.path().display());
    (file, command)
}

/// A segment of the topic `t` with [`OLD_ID`], which has one [`batch`] for each offset.
fn old_segment(epoch: i32, offsets: Range<i64>) -> RemoteSegment {
    RemoteSegment {
        partition: PartitionId { topic_id: OLD_ID, index: 0 },
        topic: "t".to_owned(),
        id: Uuid::new_v4(),
        start_offset: offsets.start,
        end_offset: offsets.end - 1,
        broker_id: 1,
        max_timestamp_ms: now(),
        event_timestamp_ms: 0,
        epochs: vec![(epoch, offsets.start)],
        size_bytes: offsets.map(|offset| batch(epoch, offset).len() as u64).sum(),
        custom_metadata: None,
        txn_index_empty: true,
        state: SegmentState::CopyFinished,
    }
}

fn batch(epoch: i32, offset: i64) -> Bytes {
    let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(epoch);
    batch.push(0, None, Some(format!("epoch {epoch}").as_bytes()), &[]);
    batch.build().unwrap().bytes().clone()
}

/// Writes the objects of an [`old_segment`] as the plug-in does, and returns their key without a suffix.
fn plant(root: &Path, segment: &RemoteSegment) -> String {
    let (epoch, start) = segment.epochs[0];
    let log: Vec<u8> =
        (start..segment.next_offset()).flat_map(|offset| batch(epoch, offset)).collect();
    let (snapshot, epochs) =
        (ProducerTable::default().encode(), format!("0\n1\n{epoch} {start}\n"));
    let extent = |position: usize, size: usize| json!({"position": position, "size": size});
    let manifest = json!({
        "version": "1",
        "chunkIndex": {"type": "fixed", "originalChunkSize": 4096, "originalFileSize": log.len()},
        "segmentIndexes": {
            "offset": extent(0, 0),
            "timestamp": extent(0, 0),
            "producerSnapshot": extent(0, snapshot.len()),
            "leaderEpoch": extent(snapshot.len(), epochs.len()),
            "transaction": null,
        },
        "compression": false,
        "remoteLogSegmentMetadata": {
            "remoteLogSegmentId": {"id": encode_uuid(segment.id)},
            "startOffset": start,
            "endOffset": segment.end_offset,
            "maxTimestampMs": segment.max_timestamp_ms,
            "brokerId": 1,
            "eventTimestampMs": 0,
            "segmentLeaderEpochs": {epoch.to_string(): start},
        },
    });
    let dir = format!("{}-{}/0", segment.topic, encode_uuid(segment.partition.topic_id));
    let stem = format!("{dir}/{start:020}-{}", encode_uuid(segment.id));
    fs::create_dir_all(root.join(dir)).unwrap();
    let objects = [log, [snapshot, epochs.into()].concat(), manifest.to_string().into()];
    for (suffix, content) in SUFFIXES.iter().zip(objects) {
        fs::write(root.join(stem.clone() + suffix), content).unwrap();
    }
    stem
}

fn alter(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut content = fs::read(path).unwrap();
    change(&mut content);
    fs::write(path, content).unwrap();
}

fn contents(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let read = |key: String| (key.clone(), fs::read(root.join(key)).unwrap());
    files_under(root).into_iter().map(read).collect()
}
