//! The bucket against a directory, a mock of the cloud stores, and SeaweedFS.

mod aiven;
mod cache;
mod clouds;
mod damage;
mod faults;
mod link;
mod mock;
mod objects;
mod reads;
mod sample;
mod seaweedfs;
mod settings;
#[path = "../../../../tests/common/skip.rs"]
mod skip;
mod uploads;

use std::{collections::BTreeMap, fmt::Debug, path::Path};

use tiered::bucket::{Bucket, BucketSettings, Error};

type Keys<'a> = &'a [(&'a str, &'a str)];

const MIB: usize = 1 << 20;

fn map(keys: Keys<'_>) -> BTreeMap<String, String> {
    let owned = keys.iter().map(|&(key, value)| (key.into(), value.into()));
    owned.collect()
}

/// Later keys replace earlier ones.
fn open(keys: Keys<'_>, more: Keys<'_>) -> Bucket {
    let settings = BucketSettings::parse(None, &map(&[keys, more].concat())).unwrap();
    Bucket::open(&settings).unwrap()
}

fn directory(root: &Path, more: Keys<'_>) -> Bucket {
    open(&[("storage.root", root.to_str().unwrap())], more)
}

fn s3(endpoint: &str, more: Keys<'_>) -> Bucket {
    let keys = [
        ("storage.s3.bucket.name", "tiered"),
        ("storage.s3.region", "us-east-1"),
        ("storage.s3.endpoint.url", endpoint),
        ("storage.aws.access.key.id", "test"),
        ("storage.aws.secret.access.key", "testtest"),
    ];
    open(&keys, more)
}

/// S3, GCS and Azure at one mock.
fn clouds(endpoint: &str) -> [Bucket; 3] {
    let gcs = [
        ("storage.gcs.bucket.name", "tiered"),
        ("storage.gcs.endpoint.url", endpoint),
        ("storage.gcs.credentials.default", "false"),
    ];
    let azure = [
        ("storage.azure.container.name", "tiered"),
        ("storage.azure.endpoint.url", endpoint),
        ("storage.azure.sas.token", "sig=sesame"),
    ];
    [s3(endpoint, &[]), open(&gcs, &[]), open(&azure, &[])]
}

#[track_caller]
fn unavailable<T>(result: Result<T, Error>, words: &[&str]) -> String {
    match result.map(drop) {
        Err(Error::Unavailable(text)) => containing(text, words),
        other => panic!("{other:?} instead of an unavailable bucket"),
    }
}

#[track_caller]
fn damaged<T>(result: Result<T, Error>, words: &[&str]) -> String {
    match result.map(drop) {
        Err(Error::Damaged(text)) => containing(text, words),
        other => panic!("{other:?} instead of damage"),
    }
}

#[track_caller]
fn containing<T: AsRef<str> + Debug>(text: T, words: &[&str]) -> T {
    for word in words {
        assert!(text.as_ref().contains(word), "{text:?} lacks {word:?}");
    }
    text
}
