//! The hand-over between real threads, of which only one may run.

use std::{
    mem,
    sync::atomic::{AtomicU32, Ordering},
};

use nix::libc::{self, c_long};

use crate::calls::real_syscall;

const WAIT: u32 = 0;
const RUN: u32 = 1;
const EXIT: u32 = 2;

/// The word that a thread waits on while others run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Turn(&'static AtomicU32);

impl Turn {
    pub(crate) fn new() -> Self {
        Self(Box::leak(Box::new(AtomicU32::new(WAIT))))
    }

    pub(crate) fn give(self) {
        self.signal(RUN);
    }

    /// Ends the thread in its [`Self::wait`]. No destructor runs, as after SIGKILL.
    pub(crate) fn kill(self) {
        self.signal(EXIT);
    }

    pub(crate) fn wait(self) {
        loop {
            match self.0.swap(WAIT, Ordering::Acquire) {
                RUN => return,
                // SAFETY: the C library does not learn of this exit, so it never frees the stack, to which other threads may point.
                EXIT => _ = unsafe { real_syscall(libc::SYS_exit, [0; 6]) },
                _ => self.futex(libc::FUTEX_WAIT, WAIT),
            }
        }
    }

    fn signal(self, state: u32) {
        self.0.store(state, Ordering::Release);
        self.futex(libc::FUTEX_WAKE, 1);
    }

    fn futex(self, operation: i32, value: u32) {
        let operation = (operation | libc::FUTEX_PRIVATE_FLAG).into();
        let arguments = [self.0.as_ptr() as c_long, operation, value.into(), 0, 0, 0];
        // SAFETY: the word is never freed.
        unsafe { real_syscall(libc::SYS_futex, arguments) };
    }
}

/// Keeps the caller and its future threads on the CPU with this index, or on the current one. Waking another CPU would cost far more than
/// most turns do. A failure only makes the simulation slower.
pub(crate) fn use_one_cpu(index: Option<usize>) {
    // SAFETY: zeros are a valid set and a valid priority, and each call gets the size of its set.
    unsafe {
        let mut set: libc::cpu_set_t = mem::zeroed();
        let size = size_of_val(&set);
        libc::sched_getaffinity(0, size, &mut set);
        let allowed = (0..8 * size).filter(|cpu| libc::CPU_ISSET(*cpu, &set));
        let cpu = match index {
            Some(index) => allowed.cycle().nth(index),
            None => usize::try_from(libc::sched_getcpu()).ok(),
        };
        libc::CPU_ZERO(&mut set);
        libc::CPU_SET(cpu.unwrap_or(0), &mut set);
        libc::sched_setaffinity(0, size, &set);
        // A woken thread then waits until its waker sleeps, which saves a switch.
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &mem::zeroed());
    }
}
