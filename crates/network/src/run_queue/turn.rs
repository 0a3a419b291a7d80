//! Measures the turns of a task. A turn is one poll by a runner.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicU8, Ordering::Relaxed},
    task::Poll,
    time::{Duration, Instant},
};

use nix::time::ClockId;

/// A turn that has lasted this long counts as long, and ends at the next [`yield_if_due`].
const LONG_TURN: Duration = Duration::from_millis(1);

thread_local! {
    /// The start of the current turn, or `None` if this thread is not polling a task of the run queue.
    pub(super) static TURN_STARTED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TurnLength {
    Short,
    Long,
}

/// One bit for each of a task's last eight turns, which is set if the turn was long.
#[derive(Debug, Default)]
pub(super) struct TurnHistory(AtomicU8);

impl TurnHistory {
    /// Predicts the length of the next turn. A single long turn says little, because its CPU time was not measured.
    pub(super) fn expected(&self) -> TurnLength {
        match self.0.load(Relaxed).count_ones() {
            0 | 1 => TurnLength::Short,
            _ => TurnLength::Long,
        }
    }

    /// Runs `task` to its end, and records the length of each of its turns.
    pub(super) async fn record(&self, mut task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        poll_fn(|cx| {
            // A thread that is preempted or waits for a disk takes no core from others. Only its CPU time shows that, and reading it costs
            // system calls, so it is read only for tasks with a recent long turn.
            let history = self.0.load(Relaxed);
            let cpu_before = (history != 0).then(cpu_time);
            let poll = task.as_mut().poll(cx);
            let is_long = TURN_STARTED_AT.get().is_some_and(|began| LONG_TURN <= began.elapsed())
                && cpu_before.is_none_or(|cpu| cpu + LONG_TURN / 2 <= cpu_time());
            self.0.store(history << 1 | u8::from(is_long), Relaxed);
            poll
        })
        .await;
    }
}

/// Lets other tasks run if this one has had a long turn. A loop whose length a client chooses calls it at each step, at the cost of reading
/// the clock. Outside the run queue, tokio's cooperative budget applies instead.
pub async fn yield_if_due() {
    match TURN_STARTED_AT.get().map(|began| LONG_TURN <= began.elapsed()) {
        Some(true) => wake_self().await,
        Some(false) => (),
        // tokio's budget has 128 units. Two units for each step allow 64 steps, which keeps a turn short if a step takes some microseconds.
        None => {
            tokio::task::consume_budget().await;
            tokio::task::consume_budget().await;
        }
    }
}

/// Puts the task at the end of its queue.
pub(super) async fn wake_self() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Returns the CPU time that this thread has used.
fn cpu_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}
