//! Missing, short and altered objects give an error that names them, or the right result.

use std::{fs, path::Path};

use tempfile::tempdir;
use tiered::bucket::{Bucket, Error};

use crate::{
    MIB, containing, damaged, directory,
    sample::{START, Sample, Shape},
};

const SUFFIXES: [&str; 3] = ["log", "indexes", "rsm-manifest"];

/// Makes every kind of read, and compares those that succeed. Returns the errors.
async fn errors(root: &Path, sample: &Sample) -> Vec<String> {
    let (bucket, segment) = (&directory(root, &[]), &sample.segment);
    let mut results = Vec::new();
    // Backwards, so that no read continues another.
    for (range, header) in sample.batches.iter().rev() {
        let read = bucket.read(segment, header.last_offset(), header.next_offset(), MIB);
        results.push(read.await.map(|it| assert_eq!(it, sample.log.slice(range.clone()))));
    }
    let (size, result) = sample.consume(bucket, MIB).await;
    results.push(result.map(|()| assert_eq!(size, sample.log.len())));
    let (_, last) = sample.batches.last().unwrap();
    let found = bucket.find_timestamp(segment, last.base_timestamp, 0..i64::MAX);
    results.push(found.await.map(|it| assert_eq!(it.unwrap().offset, last.base_offset)));
    let aborted = bucket.aborted(segment).await;
    results.push(aborted.map(|it| assert_eq!(*it, sample.aborted)));
    results.push(bucket.aux_state(segment).await.map(|it| {
        assert_eq!([it.producer_snapshot, it.leader_epochs], ["producers", "epochs"]);
    }));
    let errors = results.into_iter().filter(Result::is_err);
    errors.map(|result| damaged(result, &[])).collect()
}

/// Alters each byte in turn by each mask, and returns the errors of each round.
async fn altering(root: &Path, sample: &Sample, suffix: &str, masks: &[u8]) -> Vec<Vec<String>> {
    let path = root.join(sample.name(suffix));
    let original = fs::read(&path).unwrap();
    let mut rounds = Vec::new();
    for at in 0..original.len() {
        for mask in masks {
            alter(&path, at, *mask);
            rounds.push(errors(root, sample).await);
            alter(&path, at, *mask);
        }
    }
    rounds
}

fn alter(path: &Path, at: usize, mask: u8) {
    use std::os::unix::fs::FileExt;
    let byte = fs::read(path).unwrap()[at] ^ mask;
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte], at as u64).unwrap();
}

async fn uploaded(root: &Path, sample: Sample) -> (Bucket, Sample) {
    let bucket = directory(root, &[]);
    sample.upload(&bucket).await.unwrap();
    (bucket, sample)
}

#[tokio::test]
async fn every_altered_byte_of_the_log_and_the_indexes_is_found() {
    let root = tempdir().unwrap();
    let (_, sample) = uploaded(root.path(), Sample::even(5, 1)).await;
    assert_eq!(errors(root.path(), &sample).await, [""; 0]);
    for suffix in ["log", "indexes"] {
        for round in altering(root.path(), &sample, suffix, &[0x01, 0x82]).await {
            assert!(!round.is_empty());
            for error in round {
                containing(error, &[&sample.name(suffix)]);
            }
        }
    }
}

#[tokio::test]
async fn no_altered_byte_of_the_manifest_changes_a_result() {
    let root = tempdir().unwrap();
    let (_, sample) = uploaded(root.path(), Sample::even(3, 1)).await;
    let rounds = altering(root.path(), &sample, "rsm-manifest", &[0x01]).await;
    assert!(rounds.iter().any(|errors| !errors.is_empty()));
}

#[tokio::test]
async fn no_altered_byte_of_a_compressed_segment_changes_a_result() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(3, 1));
    sample.write_as_the_plug_in(root.path(), Some(100));
    assert_eq!(errors(root.path(), &sample).await, [""; 0]);
    for suffix in ["log", "rsm-manifest"] {
        let rounds = altering(root.path(), &sample, suffix, &[0x01]).await;
        assert!(rounds.iter().any(|errors| !errors.is_empty()));
    }
}

#[tokio::test]
async fn an_altered_offset_index_without_a_checksum_hides_no_record() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(7, 1));
    sample.write_as_the_plug_in(root.path(), None);
    let path = root.path().join(sample.name("indexes"));
    let mut indexes = fs::read(&path).unwrap();
    // The first entry gets the position of the second, where a valid batch begins.
    indexes.copy_within(12..16, 4);
    fs::write(&path, indexes).unwrap();
    let errors = errors(root.path(), &sample).await;
    containing(&errors[0], &[&sample.name("log"), ".indexes"]);
}

#[tokio::test]
async fn an_altered_length_that_leads_to_a_later_batch_hides_no_record() {
    let root = tempdir().unwrap();
    let shape = Shape { gap: 0, record_count: 1, value_size: 9, timestamp: 1 };
    let (bucket, sample) = uploaded(root.path(), Sample::new(&[shape; 3], 9)).await;
    let length = u8::try_from(sample.batches[0].1.size - 12).unwrap();
    let path = root.path().join(sample.name("log"));
    alter(&path, 11, length ^ (2 * length + 12));
    let read = bucket.read(&sample.segment, START + 1, i64::MAX, MIB).await;
    damaged(read, &["CRC"]);
}

#[tokio::test]
async fn a_missing_short_or_long_object_is_named_and_read_after_its_repair() {
    let root = tempdir().unwrap();
    let (bucket, sample) = uploaded(root.path(), Sample::even(5, 1)).await;
    let last = sample.segment.end_offset;
    for name in SUFFIXES.map(|suffix| sample.name(suffix)).iter().rev() {
        let path = root.path().join(name);
        let whole = fs::read(&path).unwrap();
        for bytes in [&whole[..whole.len() - 1], &[], &whole.repeat(2)] {
            fs::write(&path, bytes).unwrap();
            damaged(bucket.read(&sample.segment, last, i64::MAX, 1).await, &[name]);
        }
        fs::remove_file(&path).unwrap();
        let read = bucket.read(&sample.segment, last, i64::MAX, 1).await;
        damaged(read, &[name, "missing"]);
        fs::write(&path, whole).unwrap();
    }
    sample.verify(&bucket).await;
}

#[tokio::test]
async fn the_batches_around_a_damaged_one_are_read_and_so_is_its_repair() {
    let root = tempdir().unwrap();
    let (bucket, sample) = uploaded(root.path(), Sample::even(5, 100)).await;
    let (path, (range, header)) = (root.path().join(sample.name("log")), &sample.batches[2]);
    alter(&path, range.end - 20, 1);
    let read = bucket.read(&sample.segment, header.next_offset(), i64::MAX, MIB);
    assert_eq!(read.await.unwrap(), sample.log.slice(range.end..));
    let (size, result) = sample.consume(&bucket, MIB).await;
    assert_eq!(size, range.start);
    damaged(result, &[&format!("byte {}", range.start), "CRC"]);
    alter(&path, range.end - 20, 1);
    sample.verify(&bucket).await;
}

#[tokio::test]
async fn a_manifest_that_is_encrypted_foreign_or_huge_is_refused() {
    let root = tempdir().unwrap();
    let (bucket, sample) = uploaded(root.path(), Sample::even(2, 1)).await;
    let (_, other) = uploaded(root.path(), Sample::even(2, 1)).await;
    let path = |sample: &Sample| root.path().join(sample.name("rsm-manifest"));
    let own = fs::read_to_string(path(&sample)).unwrap();
    for (manifest, why) in [
        (own.replacen('{', r#"{"encryption":{"aad":"a"},"#, 1), "encryption"),
        (fs::read_to_string(path(&other)).unwrap(), "another segment"),
        (own.replace(r#""size":34"#, r#""size":4000000000"#), "4000000000"),
        (" ".repeat(2 * MIB) + &own, "over 1048576 bytes"),
    ] {
        fs::write(path(&sample), manifest).unwrap();
        let result: Result<_, Error> = bucket.aborted(&sample.segment).await;
        damaged(result, &[&sample.name("rsm-manifest"), why]);
    }
}
