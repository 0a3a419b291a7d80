//! The program is killed at any moment, many times, under producers and groups that read, write and commit in
//! transactions. A cluster of three also has frozen nodes and a network with faults. Afterwards everything is read, and
//! compared with what the clients did.
//!
//! `KILLS=200 SEED=7 cargo test --release --test crashes` makes it longer and another one. Threads race, so that a seed
//! says what is done and not in which order; how many faults there are is bounded, and so is everything that is waited for.
//!
//! ```text
//! one_node          kills one node, again and again
//! cluster           the faults of three nodes, once with each network
//! machine           a node's disk and clock: a library that is preloaded into the program
//! proxy             a network in this process, which works everywhere but loses no packet
//! kernel            a network namespace for each node, and a router that drops packets
//! clients, plain    clients with and without transactions
//! check, replicas   compare what clients did with what is read, and replicas with each other       pure
//! ```
//!
//! Only full and hung disks need privileges, to mount a small file system. Without those, or without user namespaces or iproute2 for the tests
//! of `kernel`, a test prints `SKIPPED` and the reason.
//!
//! `kernel` has tests that show that its faults happen. The two checkers are tested with planted faults: records that are lost,
//! duplicated, torn, reordered or visible though aborted, and replicas that differ.

mod check;
mod clients;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod kernel;
mod link;
mod machine;
mod network;
mod nodes;
mod one_node;
mod plain;
mod processes;
mod proxy;
mod reading;
mod replicas;
mod workload;

use std::{env, fmt};

use crate::common::wait::WAIT_TIMEOUT;

/// Small segments and an eager cleaner: the logs of the coordinators are rolled and compacted all the time.
const SETTINGS: [&str; 13] = [
    "sordini.metrics.listener=",
    "sordini.console.listener=",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=100",
    "group.consumer.min.session.timeout.ms=100",
    "group.consumer.session.timeout.ms=1500",
    "group.consumer.assignment.interval.ms=0",
    "log.segment.bytes=1048576",
    "offsets.topic.segment.bytes=1048576",
    "transaction.state.log.segment.bytes=1048576",
    "log.cleaner.backoff.ms=100",
];

/// What the environment asks for.
struct Run {
    /// How many faults there are.
    kills: usize,
    seed: u64,
}

impl Run {
    fn new(kills: usize) -> Self {
        let kills = number_of("KILLS")
            .map(|kills| usize::try_from(kills).expect("a count"))
            .unwrap_or(kills);
        let run = Self { kills, seed: number_of("SEED").unwrap_or(1) };
        eprintln!("{run}");
        run
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KILLS={} SEED={}", self.kills, self.seed)
    }
}

fn number_of(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|err| panic!("{name}={value}: {err}")))
}

#[track_caller]
fn wait(what: &str, is_so: impl FnMut() -> bool) {
    common::wait::until_within(WAIT_TIMEOUT, what, is_so);
}
