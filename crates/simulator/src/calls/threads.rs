//! Threads, and the futexes on which Rust's locks, channels and condition variables wait.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use nix::{
    Result,
    errno::Errno,
    libc::{self, c_int, c_void, cpu_set_t, pid_t, pthread_attr_t, pthread_t, timespec},
};

use super::time;
use crate::{kernel, scheduler::Event, turn::Turn};

/// The CPUs that a simulated host has.
const CPUS: usize = 2;

type Main = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

#[derive(Clone, Copy)]
struct Start {
    turn: Turn,
    main: Main,
    argument: *mut c_void,
}

replace! {
    fn pthread_create(thread: *mut pthread_t, attributes: *const pthread_attr_t, main: Main, argument: *mut c_void) -> c_int => {
        let turn = Turn::new();
        let start = Box::into_raw(Box::new(Start { turn, main, argument }));
        let create = real!(pthread_create(*mut pthread_t, *const pthread_attr_t, Main, *mut c_void) -> c_int);
        assert_eq!(create(thread, attributes, run, start.cast()), 0, "the machine refuses another thread");
        kernel::with(|it| {
            let process = it.scheduler.thread().process;
            it.pthreads.insert(*thread, it.scheduler.add_thread(process, turn));
        });
        Ok(0)
    };

    fn pthread_join(thread: pthread_t, result: *mut *mut c_void) -> c_int => {
        let running = kernel::with(|it| it.pthreads.remove(&thread).filter(|id| !it.scheduler.threads[*id].has_exited));
        if let Some(id) = running {
            kernel::wait(Some(Event::Exit(id)), None);
        }
        Ok(real!(pthread_join(pthread_t, *mut *mut c_void) -> c_int)(thread, result))
    };

    fn sched_yield() -> c_int => {
        kernel::pause(Duration::ZERO);
        Ok(0)
    };

    fn sched_getaffinity(process: pid_t, size: usize, set: *mut cpu_set_t) -> c_int => {
        libc::CPU_ZERO(&mut *set);
        (0..CPUS).for_each(|cpu| libc::CPU_SET(cpu, &mut *set));
        Ok(0)
    };
}

unsafe extern "C" fn run(start: *mut c_void) -> *mut c_void {
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            kernel::leave();
        }
    }
    thread_local!(static LEAVE: Leave = const { Leave });

    let start = start.cast::<Start>();
    kernel::enter((*start).turn);
    let Start { main, argument, .. } = *Box::from_raw(start);
    // The first thread-local value is dropped last, so the others' destructors still run in the thread's turn.
    LEAVE.with(|_| ());
    main(argument)
}

pub(super) unsafe fn futex(
    word: *mut u32,
    operation: c_int,
    value: u32,
    timeout: *const timespec,
) -> Result<isize> {
    let event = Event::Futex(word.addr());
    let deadline = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => {
            let woken = kernel::with(|it| it.scheduler.wake(event, value as usize));
            kernel::preempt();
            return Ok(woken.cast_signed());
        }
        _ if AtomicU32::from_ptr(word).load(Relaxed) != value => return Err(Errno::EAGAIN),
        libc::FUTEX_WAIT_BITSET => timeout.as_ref().map(|it| time::at(libc::CLOCK_MONOTONIC, it)),
        libc::FUTEX_WAIT => timeout.as_ref().map(time::after),
        other => panic!("futex operation {other} is not simulated"),
    };
    match kernel::wait(Some(event), deadline) {
        true => Ok(0),
        false => Err(Errno::ETIMEDOUT),
    }
}
