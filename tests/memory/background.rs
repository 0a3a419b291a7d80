//! Work that no request pays for stays small too: compaction, and the recovery after a power cut.

use protocol::{batch::BatchBuilder, compression::Compression};

use super::{TURN, process::Broker};
use crate::common::{batch, wait};

const MIB: usize = 1 << 20;

#[test]
fn a_batch_is_compacted_without_holding_its_records() {
    let _turn = TURN.lock();
    let broker = Broker::with(&["log.cleaner.backoff.ms=10"]);
    let mut client = broker.client();
    let configs =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    client.create_topic_with("t", 1, &configs);
    let before = broker.peak_bytes();
    let (zeros, small) = (vec![0; 100 * MIB], &b"small"[..]);
    let mut large = BatchBuilder::new().compression(Compression::Zstd, None);
    for (key, value) in [(small, small), (&zeros, small), (small, &zeros)] {
        large.push(1_700_000_000_000, Some(key), Some(value), &[]);
    }
    let mut next = BatchBuilder::new();
    next.push(1_700_000_001_000, Some(b"next"), Some(small), &[]);
    for builder in [large, next] {
        let response = client.produce("t", 0, builder.build().unwrap().bytes().clone());
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    let first_count = || {
        let response = client.fetch("t", 0, 0);
        let records = response.responses[0].partitions[0].records.clone();
        let header = protocol::batch::BatchHeader::parse(&records.unwrap());
        header.unwrap().record_count
    };
    wait::until_equal(first_count, 2);
    let growth = broker.peak_bytes() - before;
    assert!(growth < 96 * MIB as u64, "{growth} bytes");
}

#[test]
fn the_journal_is_replayed_frame_by_frame() {
    const BATCHES: i64 = 250;
    let _turn = TURN.lock();
    let broker = Broker::start();
    let mut client = broker.client();
    client.create_topic_with("t", 1, &[("flush.messages", "1")]);
    let records = batch(&[&"x".repeat(200_000)]);
    for _ in 0..BATCHES {
        client.produce("t", 0, records.clone());
    }
    let before = broker.peak_bytes();
    let broker = broker.after_power_cut();
    let peak = broker.peak_bytes();
    assert!(peak < before + 16 * MIB as u64, "{before}, then {peak}");
    let response = broker.client().fetch("t", 0, 0);
    assert_eq!(response.responses[0].partitions[0].high_watermark, BATCHES);
}
