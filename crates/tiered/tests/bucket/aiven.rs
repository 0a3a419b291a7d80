//! Objects that Aiven's plug-in for Apache Kafka has written.
//!
//! The files in `aiven/` are the output of <https://github.com/Aiven-Open/tiered-storage-for-apache-kafka> (Apache-2.0, commit
//! 8fb15816) in Apache Kafka 4.4.0, with `chunk.size=400`, without and with `compression.enabled`. Each segment has ten batches of
//! one record: four records and a commit marker, then four records and an abort marker.

use std::collections::BTreeMap;

use protocol::batch::Batch;
use storage::aborted::AbortedTxn;
use tiered::{
    bucket::{Bucket, BucketSettings},
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use uuid::Uuid;

/// The time of offset 0. Each further record is a second later.
const ORIGIN_MS: i64 = 1_700_000_000_000;

#[tokio::test]
async fn plain_objects_are_read() {
    let topic_id = 0x0569f047_bf2045bc_b0ed749a_9697e740;
    let id = 0x95bdf95b_8c3d4aa6_88d0531d_06813748;
    check(&segment("plain", topic_id, id)).await;
}

#[tokio::test]
async fn compressed_objects_are_read() {
    let topic_id = 0xdf9b060a_815c4f7a_80c49ff5_0d3db594;
    let id = 0x3a67c0ce_289d4157_8b09309f_72fcc41a;
    check(&segment("compressed", topic_id, id)).await;
}

async fn check(segment: &RemoteSegment) {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/bucket/aiven");
    let keys = BTreeMap::from([("storage.root".to_owned(), root.to_owned())]);
    let settings = BucketSettings::parse(None, &keys).expect("valid settings");
    let bucket = Bucket::open(&settings).expect("a directory");

    for first in 0..10 {
        let bytes = bucket.read(segment, first, 10, 1 << 20).await;
        let batches = Batch::whole(bytes.expect("records")).expect("whole batches");
        let offsets: Vec<i64> = batches.iter().map(|it| it.header().base_offset).collect();
        assert_eq!(offsets, Vec::from_iter(first..10));
        if first % 5 < 4 {
            let value = format!("value {first};").repeat(12);
            assert!(String::from_utf8_lossy(batches[0].bytes()).contains(&value));
        }
    }

    let found = bucket.find_timestamp(segment, ORIGIN_MS + 2500, 0..10).await;
    let found = found.expect("a time index").expect("a record");
    assert_eq!((found.offset, found.timestamp), (3, ORIGIN_MS + 3000));

    let bytes = bucket.read(segment, 5, 6, 1).await.expect("a batch");
    let aborted = AbortedTxn {
        producer_id: Batch::parse(bytes).expect("a batch").header().producer_id,
        first_offset: 5,
        last_offset: 9,
        last_stable_offset: 10,
    };
    assert_eq!(*bucket.aborted(segment).await.expect("an index"), [aborted]);

    let files = bucket.aux_state(segment).await.expect("both files");
    assert_eq!(files.leader_epochs, "0\n1\n0 0\n");
    // Version 1, a CRC, and one producer.
    let snapshot = files.producer_snapshot;
    assert_eq!(snapshot.len(), 56);
    assert_eq!(snapshot[2..6], crc32c::crc32c(&snapshot[6..]).to_be_bytes());
}

fn segment(topic: &str, topic_id: u128, id: u128) -> RemoteSegment {
    RemoteSegment {
        partition: PartitionId { topic_id: Uuid::from_u128(topic_id), index: 0 },
        topic: topic.to_owned(),
        id: Uuid::from_u128(id),
        start_offset: 0,
        end_offset: 9,
        broker_id: 1,
        // The markers have the broker's time.
        max_timestamp_ms: i64::MAX,
        event_timestamp_ms: 0,
        epochs: vec![(0, 0)],
        size_bytes: 1484,
        custom_metadata: None,
        txn_index_empty: false,
        state: SegmentState::CopyFinished,
    }
}
