//! A deterministic simulation of whole nodes, on the kernel of the crate `simulator`. `docs/internals/simulation.md` says how to use it.
//!
//! ```text
//! seeds      runs each seed in a process of its own
//! world      the course of a seed
//! mirrors    that of a seed with two clusters, and how its source ends
//! setup      the nodes and settings that it draws
//! faults     what strikes them, and what an operator does
//! clients    producers, transactions, consumers and the members of a group
//! audit      after the faults: every partition recovers, and is read in full
//! judge      the promises, their exceptions, and the cost of a recovery
//! node       the product as a simulated process
//! disk       its disks
//! trace      the logs
//! stories    single stories about timeouts, leases, quotas, outages and repairs
//! ```

#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::print_stdout, reason = "a seed's trace is its output")]

#[path = "../common/mod.rs"]
mod common;

mod audit;
mod clients;
mod disk;
mod faults;
mod judge;
mod mirrors;
mod node;
mod seeds;
mod setup;
mod stories;
mod trace;
mod world;

use std::{
    env,
    time::{Duration, Instant},
};

use self::seeds::Kind;

/// Any change to the product can give a seed another course. A fault that a seed has found therefore gets a test of its own.
/// The seeds 8 and 13 draw clusters without settings.
#[test]
fn fixed_seeds_keep_all_promises() {
    let counts = seeds::run_all(Kind::Cluster, 4..14, "");
    assert!(500 < counts["acknowledged records"] && 50 < counts["commits"]);
}

#[test]
fn fixed_seeds_keep_the_promises_of_a_mirror() {
    let counts = seeds::run_all(Kind::Mirror, 2..5, "");
    assert!(100 < counts["inputs with an output"]);
}

#[test]
fn a_seed_has_one_trace() {
    let [first, again, other] = [1, 1, 0].map(|seed| {
        let run = seeds::run(Kind::Cluster, seed, "", None);
        assert_eq!(run.failure, None);
        run.trace
    });
    let difference = first.lines().zip(again.lines()).find(|(a, b)| a != b);
    assert_eq!(difference, None);
    assert!(first == again && first != other && first.contains("digest"));
}

#[test]
#[ignore = "make simulate"]
fn new_seeds() {
    let first = seeds::number("FIRST_SEED").unwrap_or(network::clock::now().unsigned_abs());
    let end = Instant::now() + Duration::from_secs(60 * seeds::number("MINUTES").unwrap_or(10));
    println!("seeds from {first} on");
    seeds::run_all(
        Kind::from_env(),
        (first..).take_while(|_| Instant::now() < end),
        &env::var("FAULTS").unwrap_or_default(),
    );
}

#[test]
#[ignore = "make simulate SEED=n"]
fn one_seed() {
    seeds::run_here(
        Kind::from_env(),
        seeds::number("SEED").expect("SEED"),
        &env::var("FAULTS").unwrap_or_default(),
    );
}
