//! An upload succeeds only if its source is valid and its copy is whole.

use std::fs;

use bytes::Bytes;
use futures_util::stream;
use tempfile::tempdir;
use tiered::bucket::{Bucket, Error};

use crate::{
    MIB, clouds, damaged, directory,
    link::Link,
    mock::{Checksums, Fault, Mock},
    s3,
    sample::Sample,
    unavailable,
};

/// Bytes of a sample's objects, with their suffixes. In the manifest, the flip changes a digit of a valid number.
pub(crate) const VICTIMS: [(&[u8], &str); 3] =
    [(b"[\\]^_`ab", "log"), (b"producersepochs", "indexes"), (b"\"brokerId\":1", "rsm-manifest")];

/// No upload with a flipped bit succeeds, or leaves a manifest.
pub(crate) async fn check_flips(link: &Link, bucket: &Bucket) {
    for sample in [Sample::even(3, 1000), Sample::even(6, MIB)] {
        for (victim, suffix) in VICTIMS {
            link.flip(victim);
            unavailable(sample.upload(bucket).await, &[&sample.name(suffix)]);
            assert_eq!(bucket.has_manifest(&sample.segment).await, Ok(false));
        }
        sample.upload(bucket).await.unwrap();
        assert_eq!(bucket.has_manifest(&sample.segment).await, Ok(true));
        sample.verify(bucket).await;
        bucket.delete(&sample.segment).await.unwrap();
    }
}

async fn stream_in_pieces(bucket: &Bucket, sample: &Sample, size: usize) -> Result<(), Error> {
    let files = sample.files();
    let files = files.indexes;
    let pieces = sample.log.chunks(size).map(|it| sample.log.slice_ref(it));
    let pieces: Vec<_> = pieces.chain([Bytes::new()]).map(Ok).collect();
    let pieces = stream::iter(pieces);
    bucket.upload_stream(&sample.segment, files, pieces).await
}

#[tokio::test]
async fn a_checked_upload_refuses_every_flipped_bit_and_names_the_offset() {
    let (root, good) = (tempdir().unwrap(), Sample::even(4, 5));
    let bucket = directory(root.path(), &[]);
    for bit in 0..8 * good.log.len() {
        let (mut sample, mut log) = (good.clone(), good.log.to_vec());
        log[bit / 8] ^= 1 << (bit % 8);
        sample.log = log.into();
        let result = bucket.upload_checked(&sample.segment, sample.files()).await;
        let text = damaged(result, &["my-topic.a-7 is damaged at offset 100"]);
        // A base offset that has grown shows at the next batch.
        let batch = good.batches.iter().find(|it| it.0.contains(&(bit / 8)));
        let (range, header) = batch.unwrap();
        if bit / 8 >= range.start + 8 {
            let offset = format!("offset {}:", header.base_offset);
            assert!(text.contains(&offset), "{bit}: {text}");
        }
    }
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

#[tokio::test]
async fn a_checked_upload_takes_what_reads_take() {
    let root = tempdir().unwrap();
    let bucket = directory(root.path(), &[]);
    let mut older_than_its_epochs = Sample::even(4, 10);
    older_than_its_epochs.segment.epochs.remove(1);
    let batch_across_parts = Sample::even(2, 6 * MIB);
    for sample in [Sample::even(0, 0), older_than_its_epochs, batch_across_parts] {
        let uploaded = bucket.upload_checked(&sample.segment, sample.files());
        uploaded.await.unwrap();
        sample.verify(&bucket).await;
    }
}

#[tokio::test]
async fn a_stream_may_have_pieces_of_any_size_but_must_add_up() {
    let root = tempdir().unwrap();
    let bucket = directory(root.path(), &[]);
    for (value_size, piece_size) in [(10, 1), (10, MIB), (2 * MIB, 99_999), (2 * MIB, 7 * MIB)] {
        let good = Sample::even(3, value_size);
        let (mut short, mut long, mut altered) = (good.clone(), good.clone(), good.clone());
        short.log.truncate(good.batches[1].0.end);
        long.log = [&good.log[..], b"x"].concat().into();
        altered.log = [&good.log[..good.log.len() - 1], b"x"].concat().into();
        for (sample, word) in [(short, "fewer"), (long, "more"), (altered, "offset 1004")] {
            damaged(stream_in_pieces(&bucket, &sample, piece_size).await, &[word]);
            assert_eq!(bucket.has_manifest(&good.segment).await, Ok(false));
        }
        let good = Sample::even(3, value_size);
        stream_in_pieces(&bucket, &good, piece_size).await.unwrap();
        good.verify(&bucket).await;
    }
}

#[tokio::test]
async fn a_bit_that_flips_on_the_wire_fails_the_upload_on_every_store() {
    for checksums in [Checksums::None, Checksums::Repeated, Checksums::Computed] {
        let mock = Mock::start().await;
        mock.state().checksums = checksums;
        let link = Link::to(&mock.url, None).await;
        for bucket in clouds(&link.url) {
            check_flips(&link, &bucket).await;
        }
    }
}

#[tokio::test]
async fn a_large_log_is_not_read_back_if_the_store_has_computed_its_checksum() {
    let (mock, sample) = (Mock::start().await, Sample::even(6, MIB));
    mock.state().checksums = Checksums::Computed;
    for bucket in clouds(&mock.url) {
        sample.upload(&bucket).await.unwrap();
        assert!(mock.state().sent_bytes < MIB, "{bucket:?}");
    }
}

#[tokio::test]
async fn an_object_that_is_gone_or_short_after_the_manifest_fails_the_upload() {
    let (mock, sample) = (Mock::start().await, Sample::even(3, 10));
    let bucket = s3(&mock.url, &[]);
    for (suffix, rest) in [("log", None), ("indexes", None), ("log", Some("x"))] {
        mock.state().requests.clear();
        mock.rule(|request| request.is("PUT", ".rsm-manifest").then_some(Fault::Hold));
        let name = sample.name(suffix);
        let interfere = async {
            mock.until(|it| it.count("PUT", ".rsm-manifest") == 1).await;
            mock.state().objects.remove(&name);
            let rest = rest.map(|rest| (name.clone(), rest.into()));
            mock.state().objects.extend(rest);
            mock.heal();
        };
        unavailable(tokio::join!(sample.upload(&bucket), interfere).0, &[&name]);
        assert_eq!(bucket.has_manifest(&sample.segment).await, Ok(false));
    }
}

#[tokio::test]
async fn a_directory_that_does_not_keep_an_object_fails_the_upload() {
    let (root, sample) = (tempdir().unwrap(), Sample::even(3, 10));
    let bucket = directory(root.path(), &[]);
    // Both names lead to one file, so the indexes overwrite the log.
    let log = root.path().join(sample.name("log"));
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink(&log, root.path().join(sample.name("indexes"))).unwrap();
    unavailable(sample.upload(&bucket).await, &[&sample.name("log")]);
    assert_eq!(bucket.has_manifest(&sample.segment).await, Ok(false));
}

#[tokio::test]
async fn a_topic_may_be_named_like_an_error_of_s3() {
    let mock = Mock::start().await;
    let bucket = s3(&mock.url, &[]);
    for topic in ["SlowDown", "myInternalErrors"] {
        let mut sample = Sample::even(6, MIB);
        sample.segment.topic = topic.into();
        // A real error in a response with the status 200 is still retried.
        let mut fault = Some(Fault::error(200, "InternalError", "Try again."));
        mock.rule(move |it| {
            fault.take_if(|_| it.method == "POST" && it.query("uploadId").is_some())
        });
        sample.upload(&bucket).await.unwrap();
        sample.verify(&bucket).await;
    }
}

#[tokio::test]
async fn an_archive_class_stops_uploads_but_neither_reads_nor_deletions() {
    let (mock, sample) = (Mock::start().await, Sample::even(3, 10));
    for class in ["GLACIER", "deep_archive"] {
        let bucket = s3(&mock.url, &[("storage.s3.storage.class", class)]);
        let words = [class, "restore", "rsm.config.storage.s3.storage.class"];
        unavailable(sample.upload(&bucket).await, &words);
        unavailable(bucket.check().await, &words);
        assert_eq!(mock.state().count("PUT", ""), 0);
        mock.state().objects.extend(sample.as_of_the_plug_in(None));
        sample.verify(&bucket).await;
        bucket.delete(&sample.segment).await.unwrap();
    }
    let bucket = s3(&mock.url, &[("storage.s3.storage.class", "GLACIER_IR")]);
    sample.round_trip(&bucket).await;

    // Another vendor's name for such a class.
    let bucket = s3(&mock.url, &[("storage.s3.storage.class", "COLD")]);
    let archived = || Fault::error(403, "InvalidObjectState", "Archived.");
    mock.rule(move |request| (request.method == "GET").then(archived));
    unavailable(sample.upload(&bucket).await, &["s3.storage.class"]);
}

#[tokio::test]
async fn a_directory_takes_the_longest_topic_names() {
    let root = tempdir().unwrap();
    for prefix in ["", "é".repeat(120).as_str()] {
        let bucket = directory(root.path(), &[("key.prefix", prefix)]);
        for size in [232, 233, 240, 249] {
            let mut sample = Sample::even(3, 10);
            sample.segment.topic = "t".repeat(size);
            sample.round_trip(&bucket).await;
        }
    }
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}
