//! A task's turn: one poll by a runner.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicU8, Ordering::Relaxed},
    task::Poll,
    time::{Duration, Instant},
};

use nix::time::ClockId;

/// A turn of this duration is long, and ends at the next [`yield_if_due`].
const LONG: Duration = Duration::from_millis(1);

thread_local! {
    /// When the turn on this thread began.
    pub(super) static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Short,
    Long,
}

/// A bit for each of a task's last eight turns, which is set if the turn was long.
#[derive(Debug, Default)]
pub(super) struct History(AtomicU8);

impl History {
    /// The first long turn says little, because its CPU time is not known.
    pub(super) fn expected(&self) -> Turn {
        match self.0.load(Relaxed).count_ones() {
            0 | 1 => Turn::Short,
            _ => Turn::Long,
        }
    }

    pub(super) async fn record(&self, mut task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        poll_fn(|cx| {
            // A thread that is preempted or waits for a disk takes no core from others. Only its CPU time tells, which costs system calls.
            let before = self.0.load(Relaxed);
            let cpu_before = (before != 0).then(cpu_time);
            let poll = task.as_mut().poll(cx);
            let is_long = BEGAN.get().is_some_and(|it| LONG <= it.elapsed())
                && cpu_before.is_none_or(|it| it + LONG / 2 <= cpu_time());
            self.0.store(before << 1 | u8::from(is_long), Relaxed);
            poll
        })
        .await;
    }
}

/// Lets other tasks run if this one has had a long turn. A loop whose length a client chooses calls it at each step, at the cost of a
/// look at the clock. Outside of the run queue, tokio's budget of steps applies.
#[doc(hidden)]
pub async fn yield_if_due() {
    match BEGAN.get().map(|it| LONG <= it.elapsed()) {
        Some(true) => wake_self().await,
        Some(false) => (),
        // The budget has 128 units, and 64 steps of some microseconds keep a turn short.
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

/// Of this thread.
fn cpu_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}
