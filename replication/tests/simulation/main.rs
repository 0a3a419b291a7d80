//! A cluster in one thread: several brokers, lost, late and repeated messages, crashes that lose what was not synced, full
//! disks and clocks that jump, all chosen by one seed. A second test adds the steps of an operator, and nodes whose files differ. A
//! third adds the balancer, and a fourth empty disks and a broker that never returns.
//!
//! Partitions, logs, leaders, followers, leases, the witnesses' evidence and the controller's decisions are the product's. Modelled are the network, the disks,
//! the clocks, and the controllers' agreement: their decisions are one sequential log, of which brokers hear late.
//!
//! Brokers also lose power, stop, move, and get an old copy of their disk. After each step `truth` compares all logs with what was
//! committed.
//!
//! A failure prints its seed and the last steps. `SIMULATION_SEED=n` repeats it and prints all steps, and `PROPTEST_CASES=n` tries as
//! many seeds, from `SIMULATION_FIRST_SEED` on.

mod broker;
mod common {
    pub(crate) const NOW: i64 = 1_700_000_000_000;
}
mod controller;
#[path = "../../../storage/tests/storage/faulty.rs"]
#[allow(dead_code, reason = "a part of it is used here")]
mod faulty;
mod log;
mod network;
mod producer;
mod truth;
mod world;

use std::{collections::VecDeque, panic::AssertUnwindSafe};

use broker::Lie;
use controller::Mistake;
use world::World;

const CLUSTER: &str = "cluster";
const TOPIC: &str = "t";

/// How long an answer is waited for (ms).
const PATIENCE_MS: i64 = 300;

/// With faults; as many may follow until the cluster has recovered.
const STEPS: usize = 3000;

/// The clock of witnesses and leases runs faster, so that they give up a broker long before its short session ends.
const fn witness_time(now: i64) -> i64 {
    4 * now
}

/// Seeds that have found something once.
const FOUND: &[u64] = &[89, 3327, 9281, 18366, 38879];
const FOUND_WITH_OPERATOR: &[u64] = &[177, 2725, 74700, 96552, 97217];

/// What a run has besides the faults of network, disks and processes.
#[derive(Debug, Clone, Copy, Default)]
struct Scenario {
    has_operator: bool,
    has_balancer: bool,
    has_losses: bool,
    lie: Option<Lie>,
    mistake: Option<Mistake>,
}

const WITH_OPERATOR: Scenario = Scenario {
    has_operator: true,
    has_balancer: false,
    has_losses: false,
    lie: None,
    mistake: None,
};

#[test]
fn what_is_committed_stays_whatever_happens() {
    check(Scenario::default(), FOUND);
}

#[test]
fn what_is_committed_stays_whatever_an_operator_does() {
    check(WITH_OPERATOR, FOUND_WITH_OPERATOR);
}

#[test]
fn what_is_committed_stays_whatever_the_balancer_moves() {
    let scenario = Scenario {
        has_balancer: true,
        ..WITH_OPERATOR
    };
    check(scenario, &[175]);
}

#[test]
fn what_a_disk_still_has_stays_when_others_are_lost() {
    let scenario = Scenario {
        has_losses: true,
        ..Scenario::default()
    };
    check(scenario, &[]);
}

/// Each of these would lose committed records.
#[test]
fn the_checker_finds_brokers_that_lie() {
    for (lie, finding) in [
        (Lie::OneMore, "committed"),
        (Lie::CleanStop, "committed"),
        (Lie::Intact, "committed"),
        (Lie::NoLogsToCompare, "still has it"),
        (Lie::EndlessLease, "has been replaced"),
    ] {
        let scenario = Scenario {
            lie: Some(lie),
            ..Scenario::default()
        };
        check_is_found(scenario, finding);
    }
}

#[test]
fn the_checker_finds_mistakes_of_the_controller() {
    for (mistake, finding) in [
        (Mistake::UpgradeLeavesMinIsrToFiles, "committed"),
        (Mistake::TakeOverEndsSessions, "a duplicate has replaced"),
        (Mistake::RestartKeepsLeaderships, "is fenced and leads"),
    ] {
        let scenario = Scenario {
            mistake: Some(mistake),
            ..WITH_OPERATOR
        };
        check_is_found(scenario, finding);
    }
}

fn check_is_found(scenario: Scenario, finding: &str) {
    let found = (0..500).find_map(|seed| Some((seed, run(seed, scenario, false).err()?)));
    let (seed, found) = found.unwrap_or_else(|| panic!("{scenario:?} is not found"));
    let what = found.lines().next_back().unwrap_or_default();
    eprintln!("{scenario:?}, seed {seed}: {what}");
    assert!(what.contains(finding), "{scenario:?}: {what}");
}

fn check(scenario: Scenario, found: &[u64]) {
    let number = |name: &str| std::env::var(name).map(|it| it.parse().expect("a number"));
    if let Ok(seed) = number("SIMULATION_SEED") {
        let _logs = tracing::subscriber::set_default(log::Log);
        run(seed, scenario, true).unwrap_or_else(|failure| panic!("{failure}"));
        return;
    }
    let count = number("PROPTEST_CASES").unwrap_or(100);
    let first = number("SIMULATION_FIRST_SEED").unwrap_or(0);
    let seeds = found.iter().copied().chain(first..first + count);
    let failures = seeds.filter_map(|seed| Some((seed, run(seed, scenario, false).err()?)));
    let failures: Vec<(u64, String)> = failures.collect();
    if let Some((first, failure)) = failures.first() {
        let summary = failures.iter().map(|(seed, failure)| {
            let what = failure.lines().next_back().unwrap_or_default();
            format!("{seed}: {what}\n")
        });
        let summary: String = summary.collect();
        panic!("{failure}\n\nSIMULATION_SEED={first} repeats this. Failed have:\n{summary}");
    }
}

/// An error has the last steps, and says in its last line what is wrong.
fn run(seed: u64, scenario: Scenario, is_loud: bool) -> Result<(), String> {
    let mut steps = VecDeque::new();
    let life = AssertUnwindSafe(|| {
        let mut world = World::new(seed, scenario, is_loud);
        let outcome = world.live(STEPS);
        steps = std::mem::take(&mut world.steps);
        outcome
    });
    let outcome = std::panic::catch_unwind(life);
    // What a panic says is printed where it happens.
    let outcome = outcome.unwrap_or_else(|_| Err("a panic".to_owned()));
    outcome.map_err(|what| {
        let steps: Vec<String> = steps.into();
        format!("{}\n{what}", steps.join("\n"))
    })
}
