//! Reads of random segments, plain and compressed, against the bytes that they were made of.

use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, RngSeed},
};
use tempfile::tempdir;

use crate::{
    MIB, directory,
    sample::{START, Sample, Shape},
};

fn shape() -> impl Strategy<Value = Shape> {
    let gap = prop_oneof![4 => Just(0), 1 => 1..5i64];
    let value_size =
        prop_oneof![8 => 0..200usize, 3 => 0..100_000usize, 1 => 200_000..600_000usize];
    (gap, 1..4i64, value_size, 1..300i64).prop_map(|(gap, record_count, value_size, timestamp)| {
        Shape { gap, record_count, value_size, timestamp }
    })
}

proptest! {
    #![proptest_config(Config {
        cases: 64,
        rng_seed: RngSeed::Fixed(26),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn reads_and_searches_give_what_the_source_has(
        shapes in vec(shape(), 1..40),
        interval in 1..9usize,
        chunk_size in proptest::option::of(prop_oneof![1000..MIB, Just(4 * MIB)]),
        calls in vec((-2..90i64, 0..90i64, prop_oneof![0..500usize, 0..MIB], 0..310i64), 30),
    ) {
        let (root, sample) = (tempdir().unwrap(), Sample::new(&shapes, interval));
        sample.write_as_the_plug_in(root.path(), chunk_size);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let bucket = directory(root.path(), &[("fetch.chunk.cache.size", "0")]);
            for (offset, count, max_bytes, timestamp) in calls {
                let (offset, end) = (START + offset, START + offset + count);
                let read = bucket.read(&sample.segment, offset, end, max_bytes).await.unwrap();
                assert!(read == sample.expected(offset, end, max_bytes), "{offset}..{end}, {max_bytes}");

                let mut records = sample.batches.iter().flat_map(|(_, it)| {
                    let record = |at| (it.base_offset + at, it.base_timestamp + at, Some(it.leader_epoch));
                    (0..it.record_count.into()).map(record)
                });
                let expected = records.find(|it| (offset..end).contains(&it.0) && it.1 >= timestamp);
                let found = bucket.find_timestamp(&sample.segment, timestamp, offset..end).await.unwrap();
                assert_eq!(found.map(|it| (it.offset, it.timestamp, it.leader_epoch)), expected);
            }
            sample.verify(&bucket).await;
        });
    }
}

#[tokio::test]
async fn a_batch_may_be_larger_than_a_chunk_and_than_the_cache() {
    let sample = Sample::even(2, 9 * MIB);
    for chunk_size in [None, Some(4 * MIB), Some(64 * MIB)] {
        let root = tempdir().unwrap();
        sample.write_as_the_plug_in(root.path(), chunk_size);
        let bucket = directory(root.path(), &[("fetch.chunk.cache.size", "0")]);
        sample.verify(&bucket).await;
    }
}

#[tokio::test]
async fn a_thinned_index_finds_every_offset_and_time() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(17_000, 0));
    sample.write_as_the_plug_in(root.path(), None);
    let (bucket, segment) = (directory(root.path(), &[]), &sample.segment);
    for (range, header) in sample.batches.iter().rev().step_by(1001) {
        let read = bucket.read(segment, header.base_offset, i64::MAX, 0).await;
        assert_eq!(read.unwrap(), sample.log.slice(range.clone()));
        let found = bucket.find_timestamp(segment, header.max_timestamp, 0..i64::MAX);
        assert_eq!(found.await.unwrap().unwrap().offset, header.last_offset());
    }
}

#[tokio::test]
async fn a_log_that_is_older_than_its_file_of_epochs_is_read() {
    let (root, mut sample) = (tempdir().unwrap(), Sample::even(6, 10));
    sample.write_as_the_plug_in(root.path(), None);
    for epochs in [vec![(9, START)], vec![(6, START + 6)], vec![]] {
        sample.segment.epochs = epochs;
        sample.verify(&directory(root.path(), &[])).await;
    }
}
