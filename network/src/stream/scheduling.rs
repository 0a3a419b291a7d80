//! Scheduling hints that make a CPU-bound thread yield to the threads that serve clients.

use std::{future::poll_fn, pin::pin};

use nix::{errno::Errno, libc};

/// The longest time slice that Linux grants, in nanoseconds.
const SLICE_MAX_NS: u64 = 100_000_000;

/// From now on a thread that is woken preempts the calling one at once. The calling thread keeps its share of CPU time, so it
/// does not starve as it would with a lower priority.
///
/// Linux 6.12 and later prefer the thread with the shorter time slice. Older kernels ignore the hint.
pub(super) fn ask_for_long_slices() -> nix::Result<()> {
    let wanted = libc::sched_attr {
        sched_runtime: SLICE_MAX_NS,
        ..attributes()?
    };
    // SAFETY: the kernel reads `wanted` during the call, as far as its own `size` says.
    let done = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) };
    Errno::result(done).map(drop)
}

/// Offers the CPU to other threads before each step of the work. One that is waiting for it would otherwise wait for the end of
/// the time slice.
pub(super) async fn giving_way<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|cx| {
        std::thread::yield_now();
        work.as_mut().poll(cx)
    })
    .await
}

/// How the calling thread is scheduled.
fn attributes() -> nix::Result<libc::sched_attr> {
    // SAFETY: the struct has only integers.
    let mut found: libc::sched_attr = unsafe { std::mem::zeroed() };
    let size = size_of_val(&found);
    // SAFETY: the kernel writes at most `size` bytes to `found` during the call.
    let done = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut found, size, 0) };
    Errno::result(done).map(|_| found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_slice_changes() {
        let before = attributes().unwrap();
        ask_for_long_slices().unwrap();
        let after = attributes().unwrap();
        let is_known = before.sched_runtime != 0;
        assert_eq!(after.sched_runtime, if is_known { SLICE_MAX_NS } else { 0 });
        assert_eq!(
            (after.sched_policy, after.sched_nice),
            (before.sched_policy, before.sched_nice)
        );
    }
}
