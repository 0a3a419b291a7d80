//! Logs and directories through the public API, on real and simulated disks.

mod common;
#[allow(dead_code, reason = "tests of other crates use the rest")]
mod faulty;
mod watched;

mod compaction;
mod crash;
mod damage;
mod disks;
mod empty_batches;
mod folders;
mod format;
mod group_commit;
mod idle;
mod kafka;
mod log;
mod mirrors;
mod model;
mod readers;
mod removal;
mod repair;
mod retries;
mod tail;
mod tiered;
mod writeback;
