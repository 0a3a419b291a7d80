//! The objects in a directory: their names and contents, listing and deletion.

use std::{fs, time::Instant};

use serde_json::{Value, json};
use storage::properties::encode_uuid;
use tempfile::tempdir;
use uuid::Uuid;

use crate::{
    MIB, damaged, directory,
    sample::{START, Sample},
    unavailable,
};

#[tokio::test]
async fn a_directory_serves_every_call_and_is_empty_afterwards() {
    let root = tempdir().unwrap();
    let bucket = directory(root.path(), &[("key.prefix", "a b/c-")]);
    Sample::even(5, 100).round_trip(&bucket).await;
    Sample::even(21, MIB).round_trip(&bucket).await;
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

#[tokio::test]
async fn the_objects_are_those_of_the_plug_in() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(4, 23));
    let bucket = directory(root.path(), &[("key.prefix", "p/"), ("chunk.size", "150")]);
    sample.upload(&bucket).await.unwrap();
    let object = |name: &str| fs::read(root.path().join("p").join(name)).unwrap();
    for (name, bytes) in &sample.as_of_the_plug_in(None)[..2] {
        assert_eq!(object(name), *bytes);
    }
    let mut manifest: Value =
        serde_json::from_slice(&object(&sample.name("rsm-manifest"))).unwrap();
    let crcs = manifest["remoteLogSegmentMetadata"]["indexCrc32c"].take();
    assert_eq!(crcs["leaderEpoch"], crc32c::crc32c(b"epochs"));
    let expected = json!({
        "version": "1",
        "chunkIndex": {
            "type": "fixed", "originalChunkSize": 150, "originalFileSize": 392,
            "transformedChunkSize": 150, "finalTransformedChunkSize": 92,
        },
        "segmentIndexes": {
            "offset": {"position": 0, "size": 8},
            "timestamp": {"position": 8, "size": 12},
            "producerSnapshot": {"position": 20, "size": 9},
            "leaderEpoch": {"position": 29, "size": 6},
            "transaction": {"position": 35, "size": 34},
        },
        "compression": false,
        "remoteLogSegmentMetadata": {
            "remoteLogSegmentId": {
                "topicIdPartition": {
                    "topicId": "AAAAAAAAAAAAAAAAAAAAAQ",
                    "topicPartition": {"topic": "my-topic.a", "partition": 7},
                },
                "id": encode_uuid(sample.segment.id),
            },
            "startOffset": 1000, "endOffset": 1007, "maxTimestampMs": 41, "brokerId": 1, "eventTimestampMs": 5,
            "segmentLeaderEpochs": {"3": 1000, "6": 1004},
            "indexCrc32c": null,
        },
    });
    assert_eq!(manifest, expected);
}

#[tokio::test]
async fn a_segment_that_compaction_has_emptied_is_copied_and_has_nothing_to_read() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(0, 0));
    let bucket = directory(root.path(), &[]);
    sample.upload(&bucket).await.unwrap();
    sample.verify(&bucket).await;
}

#[tokio::test]
async fn a_short_local_file_is_not_copied_but_a_damaged_one_is() {
    let root = tempdir().unwrap();
    let bucket = directory(root.path(), &[]);
    for mut sample in [Sample::even(2, 10), Sample::even(2, 3 * MIB)] {
        sample.log.truncate(sample.log.len() - 1);
        unavailable(sample.upload(&bucket).await, &["local segment has fewer"]);
        assert!(!root.path().join(sample.name("rsm-manifest")).exists());
    }
    let mut sample = Sample::even(2, 10);
    sample.log = vec![0; sample.log.len()].into();
    sample.upload(&bucket).await.unwrap();
}

#[tokio::test]
async fn a_directory_that_is_away_is_neither_created_nor_taken_for_empty() {
    let (parent, sample) = (tempdir().unwrap(), Sample::even(2, 10));
    let (root, segment) = (parent.path().join("away"), &sample.segment);
    let bucket = directory(&root, &[]);
    let words = &["away: No such file", "rsm.config.storage.root"];
    unavailable(bucket.check().await, words);
    unavailable(sample.upload(&bucket).await, words);
    unavailable(bucket.read(segment, START, i64::MAX, 1).await, words);
    unavailable(bucket.delete(segment).await, words);
    unavailable(bucket.list("t", segment.partition, |_, _| true).await, words);
    fs::create_dir(&root).unwrap();
    sample.round_trip(&bucket).await;
}

#[tokio::test]
async fn a_listing_has_at_most_1000_wanted_objects_of_the_layout() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(1, 1));
    let (bucket, segment) = (directory(root.path(), &[]), &sample.segment);
    let dir = root.path().join(sample.name("log"));
    let dir = dir.parent().unwrap();
    fs::create_dir_all(dir).unwrap();
    let id = encode_uuid(Uuid::max());
    let foreign = ["notes.txt".into(), format!("5-{id}.log"), format!("{:020}-{id}.log.bak", 5)];
    for name in (0..1200).map(|at| format!("{at:020}-{id}.log")).chain(foreign) {
        fs::write(dir.join(name), "").unwrap();
    }
    let all = bucket.list(&segment.topic, segment.partition, |_, _| true);
    assert_eq!(all.await.unwrap().len(), 1000);
    let fifth = bucket.list(&segment.topic, segment.partition, |offset, _| offset == 5);
    let [fifth] = &fifth.await.unwrap()[..] else {
        panic!("not one object");
    };
    assert_eq!(fifth.segment_id, Uuid::max());
    assert!(root.path().join(fifth.to_string()).exists());
}

#[tokio::test]
async fn custom_metadata_overrides_the_name_but_cannot_leave_the_bucket() {
    let (parent, mut sample) = (tempdir().unwrap(), Sample::even(3, 10));
    let root = parent.path().join("root");
    sample.write_as_the_plug_in(&root.join("old"), None);
    let bucket = directory(&root, &[("key.prefix", "new/")]);
    // The size 300, and the prefix.
    sample.segment.custom_metadata = Some(b"\x02\x00\x02\xd8\x04\x01\x05\x05old/"[..].into());
    sample.verify(&bucket).await;

    for suffix in ["log", "indexes", "rsm-manifest"] {
        let old = root.join("old").join(sample.name(suffix));
        fs::rename(old, root.join(format!("key.{suffix}"))).unwrap();
    }
    let bucket = directory(&root, &[("key.prefix", "new/")]);
    sample.segment.custom_metadata = Some(b"\x02\x01\x01\x01\x02\x04\x04key"[..].into());
    sample.verify(&bucket).await;
    bucket.delete(&sample.segment).await.unwrap();
    assert!(!root.join("key.log").exists());

    fs::write(parent.path().join("key.log"), "").unwrap();
    sample.segment.custom_metadata = Some(b"\x02\x01\x04\x04../\x02\x04\x04key"[..].into());
    damaged(sample.consume(&bucket, 1).await.1, &["invalid object name"]);
    bucket.delete(&sample.segment).await.unwrap();
    assert!(parent.path().join("key.log").exists());
}

#[tokio::test]
async fn a_masked_prefix_is_not_shown() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(1, 1));
    let keys = [("key.prefix", "customer/"), ("key.prefix.mask", "true")];
    let bucket = directory(root.path(), &keys);
    let text = damaged(sample.consume(&bucket, 1).await.1, &["<prefix>/my-topic"]);
    assert!(!format!("{text} {bucket:?}").contains("customer"));
}

#[tokio::test]
async fn uploads_share_the_rate_limit() {
    let root = tempdir().unwrap();
    let bucket = directory(root.path(), &[("upload.rate.limit.bytes.per.second", "1048576")]);
    let samples = [(); 3].map(|()| Sample::even(1, MIB / 4));
    let start = Instant::now();
    let uploads = samples.iter().map(|sample| sample.upload(&bucket));
    futures_util::future::try_join_all(uploads).await.unwrap();
    assert!(start.elapsed().as_millis() >= 500);
}
