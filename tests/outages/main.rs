//! The morning after an outage: real nodes return with each kind of disk, in each order that can matter.
//!
//! ```text
//! case       the disks of one outage, the list of all outages, and what each proves       pure
//! cluster    the nodes, their records, and the outage itself
//! bucket     a tiered topic with a running producer, and the tools for it
//! judge      the rules, the same for every case
//! operator   takes the step that a node's message names
//! stories    outages with an operator in between
//! ```
//!
//! `make faults` runs a sample, and `make verify` all cases and the comparison with Apache Kafka. `OUTAGES=TEXT` chooses the cases whose
//! names contain the text. A case is skipped if it needs a file system of its own, and the machine does not allow that.

#![allow(clippy::print_stdout, reason = "the outcomes are the output")]

mod bucket;
mod case;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod judge;
mod operator;
mod stories;

use std::{collections::BTreeMap, env, sync::Mutex, thread};

use case::{Case, Disk::*};
use cluster::{Cluster, Program, is_synced, min_isr};
use judge::{Outcome, Step};

#[test]
fn a_volume_that_is_mounted_again_has_all_synced_records() {
    check(Case::of(&[Remounted]), Step::None);
}

#[test]
fn a_snapshot_does_not_outrank_a_replica_that_starts_with_it() {
    check(Case::of(&[Snapshot, LostPower, LostPower]), Step::None);
}

#[test]
fn a_replica_that_returns_after_two_snapshots_keeps_its_records_in_files() {
    check(Case::of(&[Snapshot, Snapshot, Killed]), Step::None);
}

#[test]
fn no_partition_waits_for_a_node_that_was_behind() {
    check(Case::of(&[LostPower, Remounted, Broken]).with_behind(3), Step::None);
}

#[test]
fn unsynced_topics_wait_for_a_node_that_was_in_sync() {
    check(Case::of(&[LostPower, Remounted, Never]), Step::Election);
}

#[test]
fn a_node_with_newer_metadata_than_the_restored_majority_says_what_to_do() {
    check(Case::of(&[Backup, Backup, Killed]), Step::Recovery);
}

#[test]
fn one_of_two_nodes_returns_empty() {
    check(Case::of(&[Empty, Killed]), Step::None);
}

#[test]
#[ignore = "make verify runs it"]
fn every_outage() {
    let outcomes =
        run_all(Case::all(), 5 * thread::available_parallelism().map_or(1, usize::from), |case| {
            judge::judge(case).inspect(|outcome| println!("{case}: {outcome:?}"))
        });
    let mut counts: BTreeMap<(usize, Step, bool), usize> = BTreeMap::new();
    for (case, Outcome { step, has_served_early }) in outcomes {
        *counts.entry((case.disks.len(), step, has_served_early)).or_default() += 1;
    }
    for ((nodes, step, has_served_early), count) in counts {
        println!(
            "{nodes} nodes, step of the operator {step:?}, served early {has_served_early}: {count} cases"
        );
    }
}

#[test]
#[ignore = "make verify runs it"]
fn apache_kafka_serves_more_partitions_only_by_trusting_a_single_synced_log() {
    let cases = [
        Case::of(&[Killed, Killed, Killed]),
        Case::of(&[Killed, Killed, Never]),
        Case::of(&[LostPower, LostPower, LostPower]),
        Case::of(&[LostPower, LostPower, Never]),
        Case::of(&[LostPower, LostPower, Never]).with_behind(3),
        one_isr_member_returns(),
        Case::of(&[LostPower, LostPower, Broken]).with_behind(3),
        Case::of(&[Stopped, Stopped, Never]),
        Case::of(&[Stopped, Killed, Never]),
        Case::of(&[Remounted, Killed, Never]),
        Case::of(&[Snapshot, LostPower, LostPower]),
        Case::of(&[Empty, Killed, Killed]),
        Case::of(&[Backup, Killed, Never]),
    ];
    run_all(cases.into(), 2, |case| {
        let served = |program| Some(judge::served_whole(Cluster::after(case, program, None)?));
        let (ours, mut theirs) = (served(Program::Sordini)?, served(Program::Kafka)?);
        println!(
            "{case}: all records of {} partitions by sordini, of {} by Apache Kafka",
            ours.len(),
            theirs.len()
        );
        if *case == one_isr_member_returns() {
            assert!(ours.is_empty(), "{ours:?}");
            theirs.retain(|it| !(is_synced(*it) && min_isr(*it) == 1));
        }
        assert!(theirs.is_subset(&ours), "{:?}", theirs.difference(&ours));
        Some(())
    });
}

/// A known difference. sordini waits for node 3, because a snapshot of node 2 would look the same. With `min.insync.replicas=1`, Apache
/// Kafka elects node 2 in some runs, and a synced topic then has all its records.
fn one_isr_member_returns() -> Case {
    Case::of(&[LostPower, LostPower, Never]).with_behind(1)
}

#[track_caller]
fn check(case: Case, step: Step) {
    if let Some(outcome) = judge::judge(&case) {
        assert_eq!(outcome.step, step, "{case}");
    }
}

/// Runs so many cases at a time, and fails at the end if any has failed.
fn run_all<T: Send>(
    mut cases: Vec<Case>,
    count: usize,
    run: fn(&Case) -> Option<T>,
) -> Vec<(Case, T)> {
    // On the test's own thread, so that it counts as one skipped test.
    if common::small_disk::SmallDisk::new(16 << 20).is_none() {
        return Vec::new();
    }
    let wanted = env::var("OUTAGES").unwrap_or_default();
    cases.retain(|it| it.to_string().contains(&wanted));
    let (todo, done, failed) = (Mutex::new(cases), Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let next = || todo.lock().unwrap().pop();
    let work = || {
        while let Some(case) = next() {
            let (named, own) = (thread::Builder::new().name(case.to_string()), case.clone());
            match thread::scope(|scope| {
                named.spawn_scoped(scope, move || run(&own)).expect("a thread").join()
            }) {
                Ok(outcome) => done.lock().unwrap().extend(outcome.map(|it| (case, it))),
                Err(_) => failed.lock().unwrap().push(case.to_string()),
            }
        }
    };
    thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(work))));
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "failed:\n{}", failed.join("\n"));
    done.into_inner().unwrap()
}
