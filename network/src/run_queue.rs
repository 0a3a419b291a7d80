//! A run queue for the tasks of connections, which wakes a second thread only if one does not keep up.
//!
//! tokio wakes a sleeping worker as soon as two tasks are ready. One Produce makes several fetches ready, and each takes less CPU
//! time than waking a thread does. So the tasks of [`spawn`] wait in this queue, and tokio sees a single task, the runner, that
//! polls them in turn. With one runner a waiting fetch runs once for a Produce, after all of its appends.
//!
//! Another runner starts if the queue is saturated, or if no runner has taken a task for a while, for example because an append
//! waits for the disk. Sockets, timers and threads remain tokio's. At most one runner for each core runs on a worker, and further ones
//! on blocking threads. A disk that hangs therefore cannot take all workers, if tasks outside of the queue use [`may_block`].
//!
//! The queue holds the connections of broker listeners, the replica fetchers, the writers of transaction markers and the ends of group
//! commits. It is saturated when it has not been idle for a millisecond. The runtime of a program that embeds the broker has no queue, and
//! runs them as ordinary tokio tasks.

use std::{
    cell::{Cell, OnceCell},
    collections::VecDeque,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    task::Poll,
    time::{Duration, Instant},
};

use async_task::{Runnable, Task};
use tokio::{runtime::Handle, task::JoinHandle};

use crate::mutex::lock;

/// A queue that has not been idle for this long is saturated. Runners without progress for this long count as blocked.
const DELAY_MAX: Duration = Duration::from_millis(1);

/// The same, once two runners for each core have started. Every further one may get stuck too, and take a thread with it.
const CROWDED_DELAY_MAX: Duration = Duration::from_millis(20);

/// A shorter time without runners does not count as idle: it takes about as long to poll the sockets.
const IDLE_MIN: Duration = Duration::from_micros(50);

thread_local! {
    static CURRENT: OnceCell<Arc<RunQueue>> = const { OnceCell::new() };
    /// The thread is polling a task of the queue.
    static IS_POLLING: Cell<bool> = const { Cell::new(false) };
}

/// Like [`tokio::spawn`], for a task that serves or fetches records. It uses the run queue of the current thread, if there is one.
///
/// There a panic while an aborted task is dropped aborts the process.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    match CURRENT.with(|queue| queue.get().cloned()) {
        // tokio's task only waits for the end. Aborting it drops the other one.
        Some(queue) => tokio::spawn(queue.spawn(task)),
        None => tokio::spawn(task),
    }
}

/// As [`spawn`], for a short task that nobody joins. Its start and its end wake no other thread.
#[doc(hidden)]
pub fn spawn_detached(task: impl Future<Output = ()> + Send + 'static) {
    match CURRENT.with(|queue| queue.get().cloned()) {
        Some(queue) => queue.spawn(task).detach(),
        None => drop(tokio::spawn(task)),
    }
}

/// Lets another runner take the waiting tasks, because the current thread is about to block.
pub fn hand_over() {
    if let Some(queue) = CURRENT.with(|queue| queue.get().cloned()) {
        queue.state().may_be_blocked = true;
        queue.check();
    }
}

/// Runs `work`, which may wait for a disk. A task of the queue just calls it. Any other task first gives its worker to another thread.
#[doc(hidden)]
pub fn may_block<T>(work: impl FnOnce() -> T) -> T {
    match IS_POLLING.get() || CURRENT.with(|queue| queue.get().is_none()) {
        true => work(),
        false => tokio::task::block_in_place(work),
    }
}

/// The ready tasks of one runtime. Tasks that are left when the runtime shuts down are not dropped.
#[derive(Debug)]
pub struct RunQueue {
    runtime: OnceLock<Handle>,
    state: Mutex<State<Runnable>>,
}

impl RunQueue {
    /// Saturation starts at most `cores` runners.
    pub fn new(cores: usize) -> Arc<Self> {
        Arc::new(Self {
            runtime: OnceLock::new(),
            state: Mutex::new(State::new(cores, Instant::now())),
        })
    }

    /// Makes this the queue of the current thread. Each thread of the runtime calls it when it starts.
    pub fn enter(self: &Arc<Self>) {
        CURRENT.with(|queue| {
            queue.get_or_init(|| Arc::clone(self));
        });
    }

    /// Starts a runner if tasks wait behind a blocked one. A thread outside of the runtime must call this regularly.
    pub fn check(self: &Arc<Self>) {
        if self.state().needs_runner(Instant::now()) {
            self.start_runner();
        }
    }

    /// The longest time that a task has waited in the queue since the last call.
    pub fn take_longest_delay(&self) -> Duration {
        std::mem::take(&mut self.state().longest_delay)
    }

    fn spawn(self: Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        self.runtime.get_or_init(Handle::current);
        let builder = async_task::Builder::new().propagate_panic(true);
        let (runnable, task) = builder.spawn(|()| task, move |runnable| self.push(runnable));
        runnable.schedule();
        task
    }

    fn push(self: &Arc<Self>, task: Runnable) {
        if self.state().push(task, Instant::now()) {
            self.start_runner();
        }
    }

    fn start_runner(self: &Arc<Self>) {
        // `spawn` has set it before the first task.
        let Some(runtime) = self.runtime.get() else {
            return;
        };
        let runner = Arc::clone(self).run();
        if self.state().has_spare_core() {
            runtime.spawn(runner);
        } else {
            runtime.spawn_blocking(|| Handle::current().block_on(runner));
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            let step = self.state().step(Instant::now());
            match step {
                Step::Poll(task) => {
                    IS_POLLING.set(true);
                    task.run();
                    IS_POLLING.set(false);
                    tokio::task::consume_budget().await;
                }
                Step::Split => {
                    self.start_runner();
                    change_worker().await;
                }
                Step::Exit => return,
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State<Runnable>> {
        // No task runs under the lock.
        lock(&self.state)
    }
}

/// tokio keeps a new task for the worker that has spawned it, but offers a task that wakes itself to the other workers.
async fn change_worker() {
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

/// What a runner does next.
#[derive(Debug, PartialEq, Eq)]
enum Step<T> {
    Poll(T),
    /// Start another runner.
    Split,
    Exit,
}

/// The decisions of the queue. Each one that asks for a runner has counted it already.
#[derive(Debug)]
struct State<T> {
    /// Oldest first, each with the time when it became ready.
    ready: VecDeque<(T, Instant)>,
    runners: usize,
    cores: usize,
    /// When a runner last started, took a task or exited.
    progress_at: Instant,
    /// No runner has made progress since another one exited or announced that it blocks.
    may_be_blocked: bool,
    /// When the queue was last idle.
    busy_since: Instant,
    longest_delay: Duration,
}

impl<T> State<T> {
    fn new(cores: usize, now: Instant) -> Self {
        Self {
            ready: VecDeque::new(),
            runners: 0,
            cores,
            progress_at: now,
            may_be_blocked: false,
            busy_since: now,
            longest_delay: Duration::ZERO,
        }
    }

    /// Returns whether to start a runner.
    fn push(&mut self, task: T, now: Instant) -> bool {
        if self.runners == 0 && IDLE_MIN <= now - self.progress_at {
            self.busy_since = now;
        }
        self.ready.push_back((task, now));
        self.needs_runner(now)
    }

    fn needs_runner(&mut self, now: Instant) -> bool {
        let delay_max = match self.runners < 2 * self.cores {
            true => DELAY_MAX,
            false => CROWDED_DELAY_MAX,
        };
        let is_blocked = self.may_be_blocked || delay_max <= now - self.progress_at;
        let is_needed = !self.ready.is_empty() && (self.runners == 0 || is_blocked);
        if is_needed {
            self.runners += 1;
            (self.progress_at, self.may_be_blocked) = (now, false);
        }
        is_needed
    }

    /// Whether there is a core for each runner that has been counted.
    fn has_spare_core(&self) -> bool {
        self.runners <= self.cores
    }

    fn step(&mut self, now: Instant) -> Step<T> {
        (self.progress_at, self.may_be_blocked) = (now, false);
        let is_saturated = DELAY_MAX <= now - self.busy_since;
        if is_saturated && 1 < self.ready.len() && self.runners < self.cores {
            self.runners += 1;
            return Step::Split;
        }
        let Some((task, ready_at)) = self.ready.pop_front() else {
            self.runners -= 1;
            self.may_be_blocked = true;
            return Step::Exit;
        };
        self.longest_delay = self.longest_delay.max(now - ready_at);
        Step::Poll(task)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::{
        runtime::{Builder, Runtime},
        sync::oneshot,
    };

    use super::*;

    /// A queue for two cores, and the time in microseconds.
    fn state() -> (State<char>, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let at = move |micros| start + Duration::from_micros(micros);
        (State::new(2, start), at)
    }

    #[test]
    fn one_runner_polls_short_tasks_in_their_order() {
        let (mut state, at) = state();
        assert!(state.push('a', at(5000)));
        assert!(!state.push('b', at(5000)));
        assert_eq!(state.step(at(5010)), Step::Poll('a'));
        assert!(!state.push('c', at(5100)));
        assert_eq!(state.step(at(5200)), Step::Poll('b'));
        assert_eq!(state.step(at(5250)), Step::Poll('c'));
        assert_eq!(state.step(at(5300)), Step::Exit);
        assert_eq!(state.longest_delay, Duration::from_micros(200));
        assert!(state.push('d', at(5301)), "the runner has exited");
    }

    #[test]
    fn tasks_behind_a_blocked_runner_get_another_one() {
        let (mut state, at) = state();
        state.push('a', at(0));
        assert_eq!(state.step(at(0)), Step::Poll('a'));
        assert!(!state.needs_runner(at(5000)), "no task waits");
        assert!(state.push('b', at(5000)));
        assert!(!state.push('c', at(5001)), "a runner is on its way");
        assert_eq!(state.step(at(5002)), Step::Poll('b'));
        assert!(!state.needs_runner(at(6001)));
        assert!(state.needs_runner(at(6002)), "also beyond the cores");
    }

    #[test]
    fn a_fast_client_does_not_wait_for_a_runner_that_stays_blocked() {
        let (mut state, at) = state();
        state.push('a', at(0));
        assert_eq!(state.step(at(0)), Step::Poll('a'));
        for micros in [5000, 5100, 5200] {
            assert!(state.push('b', at(micros)), "at {micros} µs");
            assert_eq!(state.step(at(micros + 10)), Step::Poll('b'));
            assert_eq!(state.step(at(micros + 20)), Step::Exit);
        }
    }

    #[test]
    fn a_saturated_queue_uses_all_cores() {
        for (pause, expected) in [(49, Step::Split), (50, Step::Poll('b'))] {
            let (mut state, at) = state();
            state.push('a', at(0));
            state.step(at(0));
            assert_eq!(state.step(at(990)), Step::Exit);
            for task in ['b', 'c', 'd'] {
                state.push(task, at(990 + pause));
            }
            assert_eq!(state.step(at(1050)), expected, "after {pause} µs");
            assert!(matches!(state.step(at(1060)), Step::Poll(_)));
        }
    }

    /// Two workers with a queue that nobody checks.
    fn runtime() -> (Runtime, Arc<RunQueue>) {
        let queue = RunQueue::new(1);
        let entered = Arc::clone(&queue);
        let mut builder = Builder::new_multi_thread();
        builder.on_thread_start(move || entered.enter());
        (builder.worker_threads(2).build().unwrap(), queue)
    }

    /// Spawns a task that `block`s until another one has run, which it has made ready.
    fn wait_for_another(runtime: &Runtime, block: fn(&dyn Fn())) -> JoinHandle<()> {
        let (release, released) = mpsc::channel();
        let blocking = async move {
            spawn(async move { release.send(()).unwrap() });
            block(&|| released.recv_timeout(Duration::from_secs(60)).unwrap());
        };
        runtime.spawn(async { spawn(blocking).await.unwrap() })
    }

    #[test]
    fn a_runner_that_hands_over_needs_no_check() {
        let (runtime, _) = runtime();
        let task = wait_for_another(&runtime, |wait| {
            hand_over();
            tokio::task::block_in_place(wait);
        });
        runtime.block_on(task).unwrap();
    }

    #[test]
    fn a_task_returns_panics_and_is_aborted_like_one_of_tokio() {
        let (runtime, queue) = runtime();
        let checked = runtime.spawn(async {
            assert!(spawn(async { panic!() }).await.unwrap_err().is_panic());
            spawn(tokio::task::yield_now()).await.unwrap();
            let (held, dropped) = oneshot::channel::<()>();
            let waiting = spawn(async move {
                std::future::pending::<()>().await;
                drop(held);
            });
            waiting.abort();
            dropped.await.unwrap_err();
        });
        runtime.block_on(checked).unwrap();
        assert!(!queue.take_longest_delay().is_zero(), "the queue was used");
    }

    #[test]
    fn tasks_run_while_more_are_blocked_than_there_are_workers() {
        let (runtime, queue) = runtime();
        let all = Arc::new(std::sync::Barrier::new(8));
        let tasks = (0..8).map(|at| {
            let all = Arc::clone(&all);
            let blocked = async move {
                may_block(|| all.wait());
            };
            match at % 2 {
                0 => runtime.spawn(async { spawn(blocked).await.unwrap() }),
                _ => runtime.spawn(blocked),
            }
        });
        let (tasks, began): (Vec<_>, _) = (tasks.collect(), Instant::now());
        while !tasks.iter().all(JoinHandle::is_finished) {
            if Duration::from_secs(60) < began.elapsed() {
                runtime.shutdown_background();
                panic!("a task found no thread");
            }
            queue.check();
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_check_frees_a_task_that_a_blocked_one_has_woken() {
        let (runtime, queue) = runtime();
        let task = wait_for_another(&runtime, |wait| wait());
        while !task.is_finished() {
            queue.check();
            std::thread::yield_now();
        }
        runtime.block_on(task).unwrap();
    }
}
