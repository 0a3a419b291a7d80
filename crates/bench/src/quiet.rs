//! Processors that do not fall asleep while a latency is measured.
//!
//! A virtual processor that has nothing to do is given back to the host, and comes again when the host has one to spare:
//! on an idle virtual machine one sleep of 0.5 ms in a thousand was seen to last 3 ms longer, and 0.2 ms longer once something of
//! the lowest kind kept the processors busy. A record at a time is four such wakings, with either broker.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use nix::{errno::Errno, libc};

use crate::Result;

/// Does `work` while no processor falls asleep.
pub(crate) fn awake<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let done = AtomicBool::new(false);
    let processors = thread::available_parallelism()?.get();
    thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| keep_awake(&done));
        }
        let outcome = work();
        done.store(true, Ordering::Release);
        outcome
    })
}

/// Uses up the idle time of a CPU, and yields it in every iteration.
fn keep_awake(done: &AtomicBool) {
    if give_way().is_ok() {
        while !done.load(Ordering::Relaxed) {
            thread::yield_now();
        }
    }
}

/// From now on the calling thread, and those it starts, run only on an idle CPU: any other thread preempts them at
/// once. That is what the kernel's idle class is for, and it needs no privilege; with a mere `nice` of 19 a thread was seen to
/// keep a processor for 3 ms from one that had just been woken.
fn give_way() -> Result<()> {
    let lowest = libc::sched_param { sched_priority: 0 };
    // SAFETY: reads `lowest`, changes how the calling thread is scheduled, and touches no other memory of ours.
    let done = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const lowest) };
    Errno::result(done)?;
    Ok(())
}
