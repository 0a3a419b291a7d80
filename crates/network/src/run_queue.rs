//! A run queue for the tasks of connections, which wakes a second thread only if one thread does not keep up.
//!
//! tokio wakes a sleeping worker as soon as two tasks are ready. One Produce makes several fetches ready, and each takes less CPU time than
//! waking a thread does. So the tasks of [`spawn`] wait in this queue, and tokio sees a single task, the *runner*, that polls them one
//! after the other. One such poll is a task's *turn*. With one runner, a waiting fetch runs once for each Produce, after all of its
//! appends.
//!
//! Another runner starts if the queue is saturated and its tasks wait, or if no runner has taken a task for a while, for example because an
//! append waits for the disk. Sockets, timers and threads remain tokio's. At most one runner for each core runs on a worker, and any
//! further ones on blocking threads. A disk that hangs therefore cannot occupy all workers, provided that tasks outside the queue use
//! [`may_block`].
//!
//! A small request does not wait behind large ones. A task whose recent turns were long lets tasks with short turns go first, and a short
//! turn gets a runner of its own while all other runners are in long turns. [`yield_if_due`] ends a long turn, for example between two
//! requests.
//!
//! The queue holds the connections of broker listeners, the replica fetchers, the writers of transaction markers and the ends of group
//! commits. It is saturated when it has not been idle for a millisecond. The runtime of a program that embeds the broker has no queue, and
//! runs them as ordinary tokio tasks.

mod state;
mod turn;

use std::{
    cell::OnceCell,
    pin::Pin,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use async_task::{Runnable, ScheduleInfo, Task, WithInfo};
use parking_lot::{Mutex, MutexGuard};
use tokio::{runtime::Handle, task::JoinHandle};

pub use self::turn::yield_if_due;
use self::{
    state::{QueueState, RunnerStep},
    turn::{TurnHistory, TurnLength, wake_self},
};

thread_local! {
    static CURRENT: OnceCell<Arc<RunQueue>> = const { OnceCell::new() };
}

/// Like [`tokio::spawn`], for a task that serves or fetches records. It uses the run queue of the current thread, if there is one.
///
/// In the run queue, a panic while an aborted task is dropped aborts the process.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    match CURRENT.with(|queue| queue.get().cloned()) {
        // The tokio task only waits for the queued task to finish. Aborting it drops the queued task.
        Some(queue) => tokio::spawn(queue.spawn(Box::pin(task))),
        None => tokio::spawn(task),
    }
}

/// Like [`spawn`], for a short task that is never joined. Its start and its end wake no other thread.
pub fn spawn_detached(task: impl Future<Output = ()> + Send + 'static) {
    match CURRENT.with(|queue| queue.get().cloned()) {
        Some(queue) => queue.spawn(Box::pin(task)).detach(),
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

/// Runs `work`, which may block on a disk. A task of the run queue just calls it. Any other task first hands its tokio worker over to
/// another thread.
pub fn may_block<T>(work: impl FnOnce() -> T) -> T {
    if turn::TURN_STARTED_AT.get().is_some() || CURRENT.with(|queue| queue.get().is_none()) {
        work()
    } else {
        tokio::task::block_in_place(work)
    }
}

/// The queue of the ready tasks of one runtime. Tasks that remain when the runtime shuts down are not dropped.
#[derive(Debug)]
pub struct RunQueue {
    runtime: OnceLock<Handle>,
    state: Mutex<QueueState<Runnable>>,
}

impl RunQueue {
    /// Creates a queue that starts at most `cores` runners because of saturation. It starts more if runners are blocked.
    pub fn new(cores: usize) -> Arc<Self> {
        Arc::new(Self {
            runtime: OnceLock::new(),
            state: Mutex::new(QueueState::new(cores, Instant::now())),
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

    /// Returns the longest time that a task has waited in the queue since the last call.
    pub fn take_longest_delay(&self) -> Duration {
        std::mem::take(&mut self.state().longest_delay)
    }

    fn spawn(self: Arc<Self>, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> Task<()> {
        self.runtime.get_or_init(Handle::current);
        let builder = async_task::Builder::new().propagate_panic(true);
        let history = Arc::new(TurnHistory::default());
        let recorded = Arc::clone(&history);
        let (runnable, task) = builder.spawn(
            |()| async move { recorded.record(task).await },
            WithInfo(move |runnable, info: ScheduleInfo| {
                if info.woken_while_running {
                    // The task's own runner is about to take the next task, so no other runner is needed.
                    self.state().enqueue(runnable, history.expected(), Instant::now());
                } else {
                    self.push(runnable, history.expected());
                }
            }),
        );
        runnable.schedule();
        task
    }

    fn push(self: &Arc<Self>, task: Runnable, turn: TurnLength) {
        // All connections share the lock, so the clock is read before it.
        let now = Instant::now();
        if self.state().push(task, turn, now) {
            self.start_runner();
        }
    }

    fn start_runner(self: &Arc<Self>) {
        // `spawn` has set the runtime before it queued the first task.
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
        let mut long_turn = None;
        loop {
            let now = Instant::now();
            let step = self.state().step(long_turn.take(), now);
            match step {
                RunnerStep::Poll(task, turn) => {
                    turn::TURN_STARTED_AT.set(Some(now));
                    task.run();
                    turn::TURN_STARTED_AT.set(None);
                    long_turn = (turn == TurnLength::Long).then_some(now);
                    match turn {
                        TurnLength::Short => tokio::task::consume_budget().await,
                        // Yielding lets tokio poll the sockets, for which no other worker may be waiting.
                        TurnLength::Long => tokio::task::yield_now().await,
                    }
                }
                RunnerStep::StartRunner => {
                    self.start_runner();
                    // tokio keeps a new task for the worker that has spawned it, but offers a task that wakes itself to the others.
                    wake_self().await;
                }
                RunnerStep::Exit => return,
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, QueueState<Runnable>> {
        // No task runs under the lock.
        self.state.lock()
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

    /// Returns a runtime of two workers, with a queue that no watchdog checks.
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
    fn a_task_that_never_waits_yields_after_a_long_turn() {
        let (runtime, _) = runtime();
        let busy = async {
            let began = Instant::now();
            let mut endless = std::pin::pin!(async {
                while began.elapsed() < Duration::from_secs(60) {
                    yield_if_due().await;
                }
            });
            let turn = std::future::poll_fn(|cx| endless.as_mut().poll(cx).is_pending().into());
            assert!(turn.await);
        };
        runtime.block_on(runtime.spawn(async { spawn(busy).await.unwrap() })).unwrap();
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
