use std::{task::Waker, thread};

use super::{
    ChargeStage::{Decoded, Frame},
    RequestSender::{Client, Node, Replication},
    *,
};

const MIB: usize = 1 << 20;

/// Large frames have a share of 10 MiB, ordinary ones of 40, and 160 are common.
fn budget() -> Arc<MemoryBudget> {
    MemoryBudget::new(320 * MIB)
}

#[track_caller]
fn granted(budget: &Arc<MemoryBudget>, mib: usize) -> MemoryGrant {
    budget.charge(Client, Frame, mib * MIB).expect("it fits")
}

#[track_caller]
fn queued(budget: &Arc<MemoryBudget>, mib: usize) -> PendingGrant {
    let charged = budget.charge(Client, Frame, mib * MIB);
    charged.expect_err("it does not fit")
}

fn poll(pending: &mut PendingGrant) -> Option<MemoryGrant> {
    match Pin::new(pending).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(grant) => Some(grant),
        Poll::Pending => None,
    }
}

#[test]
fn the_shares_are_half_of_the_budget() {
    assert_eq!(SHARES.iter().sum::<usize>(), 16);
}

#[test]
fn the_default_is_a_quarter_of_the_memory_and_at_most_a_gibibyte() {
    let sizes = [Some(1024 * MIB), Some(usize::MAX), None].map(default_size);
    assert_eq!(sizes, [256 * MIB, 1024 * MIB, 1024 * MIB]);
}

#[test]
fn a_charge_waits_until_it_fits() {
    let budget = budget();
    let mut first = granted(&budget, 90);
    let second = granted(&budget, 80);
    assert!(!first.is_contended());
    let mut third = queued(&budget, 90);
    assert!(first.is_contended());
    drop(second);
    assert!(poll(&mut third).is_none());
    first.shrink_to(80 * MIB);
    let third = poll(&mut third).expect("it fits now");
    assert_eq!(budget.usage().used, 170 * MIB);
    drop((first, third));
    let usage = budget.usage();
    assert_eq!((usage.available, usage.waiting), (320 * MIB, 0));
    assert_eq!(usage, budget.usage(), "the time of depletion stands still");
}

#[test]
fn a_charge_that_fits_does_not_overtake_one_that_waits() {
    let budget = budget();
    let first = granted(&budget, 100);
    let mut second = queued(&budget, 170);
    let mut third = queued(&budget, 3);
    drop(first);
    let second = poll(&mut second).expect("it came first");
    assert!(poll(&mut third).is_none());
    drop(second);
    assert!(poll(&mut third).is_some());
}

#[test]
fn a_charge_above_the_budget_is_granted_alone() {
    let budget = budget();
    let small = granted(&budget, 3);
    let mut huge = queued(&budget, 1000);
    drop(small);
    let huge = poll(&mut huge).expect("it is alone");
    assert_eq!(budget.usage().available, 0);
    let mut next = queued(&budget, 3);
    drop(huge);
    assert!(poll(&mut next).is_some());
}

#[test]
fn every_class_has_its_share_whatever_the_others_hold() {
    let budget = budget();
    let _huge = (granted(&budget, 1000), queued(&budget, 1000));
    let ordinary: Vec<_> = (0..40).map(|_| granted(&budget, 1)).collect();
    assert!(!ordinary[0].is_contended(), "it borrows nothing");
    let _behind = queued(&budget, 1);
    let mut grants = Vec::new();
    for (sender, stage) in [
        (Client, Decoded),
        (Node, Frame),
        (Node, Decoded),
        (Replication, Frame),
        (Replication, Decoded),
    ] {
        grants.extend((0..10).map(|_| budget.charge(sender, stage, MIB).expect("it fits")));
    }
    assert!(budget.charge(Client, Decoded, 500 * MIB).is_ok());
}

#[test]
fn borrowed_memory_goes_to_another_class_that_waits() {
    let budget = budget();
    let mut ordinary: Vec<_> = (0..200).map(|_| granted(&budget, 1)).collect();
    let _first = granted(&budget, 10);
    let mut second = queued(&budget, 10);
    assert!(ordinary[0].is_contended());
    ordinary.truncate(190);
    assert!(poll(&mut second).is_some());
}

#[test]
fn a_dropped_pending_grant_leaves_its_queue_and_holds_nothing() {
    let budget = budget();
    let first = granted(&budget, 100);
    let second = queued(&budget, 170);
    let third = queued(&budget, 3);
    drop(second);
    assert_eq!(budget.usage().used, 103 * MIB);
    drop((third, first));
    assert_eq!((budget.usage().used, budget.usage().waiting), (0, 0));
}

#[test]
fn buffers_are_kept_only_while_memory_is_plentiful() {
    let budget = budget();
    let mut grants: Vec<_> = (0..120).map(|_| granted(&budget, 1)).collect();
    assert!(grants[0].may_be_kept());
    grants.push(granted(&budget, 1));
    assert!(!grants[0].may_be_kept());
}

#[test]
fn extreme_budgets_work() {
    let tiny = MemoryBudget::new(1);
    let _held = (granted(&tiny, 1), queued(&tiny, 1));
    let vast = MemoryBudget::new(usize::MAX);
    let _held = (granted(&vast, 2000), granted(&vast, 2000));
}

/// A lost wake-up or a deadlock would hang this test.
#[test]
fn threads_that_charge_both_stages_finish_within_the_budget() {
    const SIZE: usize = 32 * MIB;
    let budget = MemoryBudget::new(SIZE);
    let work = |seed: usize| {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("a runtime");
        for round in 0..3000 {
            let sender = [Client, Node, Replication][(seed + round) % 3];
            let charge = |stage| {
                let size = 1 + (seed * 31 + round * 7919) % MIB;
                let charged = budget.charge(sender, stage, size);
                charged.unwrap_or_else(|pending| runtime.block_on(pending))
            };
            let _held = (charge(Frame), charge(Decoded));
            thread::yield_now();
            assert!(budget.usage().used <= SIZE);
        }
    };
    let _most = budget.charge(Client, Frame, 17 * MIB);
    thread::scope(|scope| (0..8).for_each(|seed| drop(scope.spawn(move || work(seed)))));
    assert_eq!(budget.usage().used, 17 * MIB);
}

/// Returns the tick at which a client is too slow. `progress` has the bytes that it transfers before each tick, of 6,000 in all.
fn evicted_at(progress: impl IntoIterator<Item = usize>, is_contended: bool) -> Option<usize> {
    let mut pace = TransferPace::default();
    let mut done = 0;
    progress.into_iter().take(1000).position(|size| {
        done += size;
        pace.is_too_slow(done, 6000, is_contended)
    })
}

#[test]
fn a_client_must_keep_the_pace_only_while_others_wait() {
    use std::iter::repeat;
    assert_eq!(evicted_at(repeat(0), false), None);
    assert_eq!(evicted_at(repeat(0), true), Some(4));
    assert_eq!(evicted_at(repeat(50), true), Some(8));
    assert_eq!(evicted_at(repeat(100), true), None);
    assert_eq!(evicted_at([0, 0, 0, 400].repeat(15), true), None);
    let stalls = [5999].into_iter().chain(repeat(0));
    assert_eq!(evicted_at(stalls, true), Some(5));
}
