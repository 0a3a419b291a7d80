//! Controllers through the public API, on real directories and over loopback.

mod common;
#[path = "../../../../tests/common/loopback.rs"]
mod loopback;

mod apache_kafka;
mod membership;
mod quorum;
mod requests;
mod takeover;
