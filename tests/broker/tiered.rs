//! Tiered storage, on nodes that are processes. The bucket is a directory, which a node uses directly or through an S3 mock.
//!
//! A test writes through a [`partition::Partition`], which remembers the records. `Cluster::check` compares them with what a client
//! reads and with the bucket.

mod check;
mod cluster;
mod console;
mod copying;
mod crashes;
mod losses;
mod outages;
mod partition;
mod reading;
mod replicas;
mod retention;
mod s3;

use std::{
    fmt::Debug,
    thread,
    time::{Duration, Instant},
};

use crate::common::nodes::PATIENCE;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) {
    until_equal(&mut condition, true);
}

#[track_caller]
fn until_equal<T: PartialEq + Debug>(mut read: impl FnMut() -> T, expected: T) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = read();
        if found == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{found:?}, not {expected:?}");
        thread::park_timeout(POLL_INTERVAL);
    }
}
