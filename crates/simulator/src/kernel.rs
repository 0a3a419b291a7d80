//! The state of the simulation, which belongs to the thread that has the turn.

use std::{cell::Cell, collections::BTreeMap, sync::Mutex, time::Duration};

use nix::libc::pthread_t;

use crate::{
    FIRST_HOST,
    descriptors::Descriptors,
    scheduler::{Event, Scheduler, Step, ThreadId, now},
    tcp::Tcp,
    turn::Turn,
};

static KERNEL: Mutex<Option<Kernel>> = Mutex::new(None);

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) struct Kernel {
    pub(crate) scheduler: Scheduler,
    pub(crate) tcp: Tcp,
    pub(crate) descriptors: Descriptors,
    pub(crate) pthreads: BTreeMap<pthread_t, ThreadId>,
}

pub(crate) fn boot(seed: u64) {
    *KERNEL.lock().expect("no simulation yet") = Some(Kernel {
        scheduler: Scheduler::new(seed, FIRST_HOST),
        tcp: Tcp::default(),
        descriptors: Descriptors::default(),
        pthreads: BTreeMap::new(),
    });
    IS_SIMULATED.set(true);
}

pub(crate) fn is_simulated() -> bool {
    IS_SIMULATED.get()
}

pub(crate) fn with<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(is_simulated(), "this thread is not in a simulation");
    let mut kernel = KERNEL.try_lock().expect("only one thread runs");
    let kernel = kernel.as_mut().expect("a simulation");
    let result = work(kernel);
    kernel.report_sockets();
    result
}

/// Makes a new real thread a part of the simulation, from its first turn on.
pub(crate) fn enter(turn: Turn) {
    turn.wait();
    IS_SIMULATED.set(true);
}

/// Gives the turn away for good, because the thread ends.
pub(crate) fn leave() {
    let next = with(|it| {
        it.scheduler.thread().has_exited = true;
        let exit = Event::Exit(it.scheduler.current);
        it.scheduler.wake(exit, usize::MAX);
        it.choose_thread();
        it.scheduler.thread().turn
    });
    IS_SIMULATED.set(false);
    next.give();
}

/// Lets other threads run until the event or the deadline. Returns whether it was the event.
pub(crate) fn wait(event: Option<Event>, deadline: Option<Duration>) -> bool {
    let switch = with(|it| {
        let (own, turn) = (it.scheduler.current, it.scheduler.thread().turn);
        it.scheduler.begin_wait(event, deadline);
        it.choose_thread();
        (it.scheduler.current != own).then(|| (turn, it.scheduler.thread().turn))
    });
    if let Some((own, next)) = switch {
        next.give();
        own.wait();
    }
    with(|it| !it.scheduler.thread().has_timed_out)
}

pub(crate) fn pause(time: Duration) {
    wait(None, now().checked_add(time));
}

pub(crate) fn preempt() {
    if let Some(time) = with(|it| it.scheduler.preemption()) {
        pause(time);
    }
}

impl Kernel {
    fn choose_thread(&mut self) {
        while let Step::Deliver(socket) = self.scheduler.next() {
            self.tcp.deliver(socket, &mut self.scheduler);
            self.report_sockets();
        }
    }

    fn report_sockets(&mut self) {
        while let Some(socket) = self.tcp.changed.pop() {
            self.scheduler.wake(Event::Socket(socket), usize::MAX);
            self.descriptors.report_socket(socket, &mut self.scheduler);
        }
    }
}
