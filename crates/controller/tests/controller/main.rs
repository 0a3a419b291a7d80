//! Controllers through the public API, on real directories and over loopback.

mod common;

mod apache_kafka;
mod membership;
mod quorum;
mod requests;
mod takeover;
