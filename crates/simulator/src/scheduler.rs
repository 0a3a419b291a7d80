//! Which thread runs next, and when.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::turn::Turn;

pub(crate) type ThreadId = usize;
pub(crate) type ProcessId = usize;
pub(crate) type SocketId = usize;

/// A thread that yields in a loop must not stop the clock.
const TURN_TIME: Duration = Duration::from_micros(2);

// The allocator reads the clock, also while the kernel is locked.
static NOW_NS: AtomicU64 = AtomicU64::new(0);
static CLOCK_OFFSET_MS: AtomicI64 = AtomicI64::new(0);

pub(crate) fn now() -> Duration {
    Duration::from_nanos(NOW_NS.load(Relaxed))
}

/// How far the wall clock of the running process is ahead.
pub(crate) fn clock_offset_ms() -> i64 {
    CLOCK_OFFSET_MS.load(Relaxed)
}

/// How often a thread loses its turn in a call that does not block. The default is never.
#[derive(Debug, Clone, Copy, Default)]
pub struct Scheduling {
    /// In percent of the calls.
    pub preemptions: u32,
    /// One preemption in a hundred lasts up to this long, as on a busy machine.
    pub stall_max: Duration,
}

/// An event that a thread can wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Futex(usize),
    Socket(SocketId),
    Epoll(usize),
    Exit(ThreadId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Running,
    Frozen,
    Exited,
}

pub(crate) struct ProcessState {
    pub(crate) host: Ipv4Addr,
    pub(crate) status: Status,
    pub(crate) clock_offset_ms: i64,
    /// Threads that could run if it were not frozen.
    held: Vec<ThreadId>,
}

pub(crate) struct Thread {
    pub(crate) process: ProcessId,
    pub(crate) turn: Turn,
    pub(crate) has_exited: bool,
    pub(crate) has_timed_out: bool,
    event: Option<Event>,
    timer: Option<TimerKey>,
}

/// The time, and a number that orders the timers of one moment.
type TimerKey = (Duration, u64);

/// The next step of the simulation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    Run(ThreadId),
    /// The socket's oldest packet is due.
    Deliver(SocketId),
}

pub(crate) struct Scheduler {
    pub(crate) random: SmallRng,
    pub(crate) scheduling: Scheduling,
    pub(crate) digest: u64,
    pub(crate) current: ThreadId,
    pub(crate) threads: Vec<Thread>,
    pub(crate) processes: Vec<ProcessState>,
    ready: Vec<ThreadId>,
    waiting: BTreeMap<Event, Vec<ThreadId>>,
    timers: BTreeMap<TimerKey, Step>,
    timer_count: u64,
}

impl Scheduler {
    /// The caller becomes the first thread of the first process.
    pub(crate) fn new(seed: u64, host: Ipv4Addr) -> Self {
        let mut scheduler = Self {
            random: SmallRng::seed_from_u64(seed),
            scheduling: Scheduling::default(),
            digest: 0,
            current: 0,
            threads: Vec::new(),
            processes: Vec::new(),
            ready: Vec::new(),
            waiting: BTreeMap::new(),
            timers: BTreeMap::new(),
            timer_count: 0,
        };
        let process = scheduler.add_process(host);
        scheduler.add_thread(process, Turn::new());
        scheduler.ready.clear();
        scheduler
    }

    pub(crate) fn add_process(&mut self, host: Ipv4Addr) -> ProcessId {
        self.processes.push(ProcessState {
            host,
            status: Status::Running,
            clock_offset_ms: 0,
            held: Vec::new(),
        });
        self.processes.len() - 1
    }

    pub(crate) fn add_thread(&mut self, process: ProcessId, turn: Turn) -> ThreadId {
        let id = self.threads.len();
        self.threads.push(Thread {
            process,
            turn,
            has_exited: false,
            has_timed_out: false,
            event: None,
            timer: None,
        });
        self.ready.push(id);
        id
    }

    /// The running thread.
    pub(crate) fn thread(&mut self) -> &mut Thread {
        &mut self.threads[self.current]
    }

    pub(crate) fn set_status(&mut self, process: ProcessId, status: Status) {
        let state = &mut self.processes[process];
        if state.status == Status::Exited {
            return;
        }
        state.status = status;
        self.ready.append(&mut state.held);
        for id in 0..self.threads.len() {
            if status == Status::Exited && self.threads[id].process == process {
                self.end_wait(id);
                self.threads[id].turn.kill();
            }
        }
    }

    /// Has the running thread wait for the event or the deadline.
    pub(crate) fn begin_wait(&mut self, event: Option<Event>, deadline: Option<Duration>) {
        if let Some(event) = event {
            self.waiting.entry(event).or_default().push(self.current);
        }
        let timer = deadline.map(|at| self.schedule(at, Step::Run(self.current)));
        let thread = self.thread();
        (thread.event, thread.timer) = (event, timer);
    }

    /// Wakes up to `count` threads, and returns how many there were.
    pub(crate) fn wake(&mut self, event: Event, count: usize) -> usize {
        for woken in 0..count {
            let Some(&id) = self.waiting.get(&event).and_then(|it| it.first()) else {
                return woken;
            };
            self.make_ready(id, false);
        }
        count
    }

    pub(crate) fn schedule(&mut self, at: Duration, step: Step) -> TimerKey {
        self.timer_count += 1;
        self.timers.insert((at, self.timer_count), step);
        (at, self.timer_count)
    }

    /// Returns for how long the running thread loses its turn now, if it does.
    pub(crate) fn preemption(&mut self) -> Option<Duration> {
        let is_preempted = self.random.random_ratio(self.scheduling.preemptions, 100);
        is_preempted.then(|| match self.random.random_ratio(1, 100) {
            true => self.time_up_to(self.scheduling.stall_max),
            false => Duration::ZERO,
        })
    }

    pub(crate) fn time_up_to(&mut self, max: Duration) -> Duration {
        self.random.random_range(Duration::ZERO..=max)
    }

    /// Advances the clock as far as needed.
    pub(crate) fn next(&mut self) -> Step {
        loop {
            let timer = self.timers.first_entry();
            if let Some(timer) = timer.filter(|it| self.ready.is_empty() || it.key().0 <= now()) {
                advance_to(timer.key().0);
                match timer.remove() {
                    Step::Run(id) => self.make_ready(id, true),
                    delivery => return delivery,
                }
                continue;
            }
            assert!(!self.ready.is_empty(), "deadlock: no thread can ever run");
            let any = self.random.random_range(0..self.ready.len());
            let id = self.ready.swap_remove(any);
            let process = &mut self.processes[self.threads[id].process];
            match process.status {
                Status::Exited => (),
                Status::Frozen => process.held.push(id),
                Status::Running => {
                    CLOCK_OFFSET_MS.store(process.clock_offset_ms, Relaxed);
                    advance_to(now() + TURN_TIME);
                    let turn = NOW_NS.load(Relaxed) ^ id as u64;
                    self.digest = (self.digest ^ turn).wrapping_mul(0x0100_0000_01b3);
                    self.current = id;
                    return Step::Run(id);
                }
            }
        }
    }

    fn make_ready(&mut self, id: ThreadId, has_timed_out: bool) {
        self.end_wait(id);
        self.threads[id].has_timed_out = has_timed_out;
        self.ready.push(id);
    }

    fn end_wait(&mut self, id: ThreadId) {
        let thread = &mut self.threads[id];
        if let Some(timer) = thread.timer.take() {
            self.timers.remove(&timer);
        }
        if let Some(event) = thread.event.take()
            && let Some(waiting) = self.waiting.get_mut(&event)
        {
            waiting.retain(|it| *it != id);
            if waiting.is_empty() {
                self.waiting.remove(&event);
            }
        }
    }
}

fn advance_to(time: Duration) {
    let time = u64::try_from(time.as_nanos()).expect("deadlock: the next timer is centuries away");
    NOW_NS.fetch_max(time, Relaxed);
}
