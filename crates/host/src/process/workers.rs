//! The threads that run tasks, and a watchdog for those that the kernel holds up.
//!
//! Only one of tokio's idle workers waits for sockets and timers. If it finds a single task, it runs that and wakes no other worker. An
//! append that waits for the disk would then silence every connection, and the node's heartbeats too. The watchdog notices such a worker,
//! and wakes another one. It also frees the tasks that wait behind the append in the run queue. Requests pay nothing for this.
//!
//! One task outside of the run queue can still wait as long as the append: the last that this worker has woken, because tokio keeps it
//! for the same worker.
//!
//! The kernel can stall an append when it throttles dirty pages, so there are more workers than cores. The watchdog checks every 5 ms
//! on a busy node, and every 100 ms on an idle one. Only a runtime from [`start`] has the watchdog and the run queue.

use std::{
    io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use network::run_queue::{self, RunQueue};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

use super::peak::PeakDuration;

/// A write into the page cache can stall when the kernel throttles dirty pages, so there are more workers than cores.
const WORKERS_PER_CORE: usize = 2;

/// The watchdog's interval between two checks on a busy node. A worker counts as held up if it has not parked in between.
const BUSY_PAUSE: Duration = Duration::from_millis(5);
const IDLE_PAUSE: Duration = Duration::from_millis(100);

/// The recent delays, or `None` in a process without a watchdog.
static DELAYS: Mutex<Option<SchedulingDelays>> = Mutex::new(None);

/// The longest recent delays in this process.
#[derive(Debug, Clone, Copy)]
pub struct SchedulingDelays {
    /// The longest wait of a task in the run queue.
    pub task: PeakDuration,
    /// The longest delay of the watchdog's own wake-up, for which only the machine can be the reason.
    pub watchdog: PeakDuration,
}

/// Returns the recent delays, or `None` if the runtime belongs to a program that embeds the broker.
pub fn delays() -> Option<SchedulingDelays> {
    *DELAYS.lock()
}

/// Starts the workers. The watchdog runs until the process exits.
///
/// # Errors
/// Fails if threads cannot be started.
pub fn start() -> io::Result<Runtime> {
    start_for(None)
}

/// Starts the workers like [`start`], for this number of CPUs. `None` stands for all that the process may use.
pub fn start_for(cpus: Option<usize>) -> io::Result<Runtime> {
    let cores = cpus.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
    let queue = RunQueue::new(cores);
    let of_workers = Arc::clone(&queue);
    let runtime = Builder::new_multi_thread()
        .on_thread_start(move || of_workers.enter())
        .worker_threads(cores * WORKERS_PER_CORE)
        .enable_all()
        .build()?;
    let handle = runtime.handle().clone();
    let watchdog = thread::Builder::new().name("watchdog".to_owned());
    watchdog.spawn(move || watch(&handle, &queue))?;
    Ok(runtime)
}

/// Runs `work`, which blocks, while another worker takes over this one's tasks. A program that embeds the broker may have a
/// runtime of one thread, where tokio would panic. Its tasks wait instead.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::CurrentThread) => work(),
        _ => {
            run_queue::hand_over();
            tokio::task::block_in_place(work)
        }
    }
}

fn watch(runtime: &Handle, queue: &Arc<RunQueue>) {
    let metrics = runtime.metrics();
    let mut counts = vec![0; metrics.num_workers()];
    let mut pause = IDLE_PAUSE;
    let mut woken_at = Instant::now();
    loop {
        thread::sleep(pause);
        let due = std::mem::replace(&mut woken_at, Instant::now()) + pause;
        queue.check();
        record_delays(queue, due, woken_at);
        let mut is_awake = false;
        let mut is_held_up = false;
        let mut changes = 0;
        for (worker, before) in counts.iter_mut().enumerate() {
            let count = metrics.worker_park_unpark_count(worker);
            is_awake |= !is_resting(count);
            is_held_up |= !is_resting(count) && count == *before;
            changes += count - std::mem::replace(before, count);
        }
        if is_held_up {
            // The worker that is woken for this goes on to wait for sockets and timers.
            runtime.spawn(async {});
        }
        // Frequent checks would be much of an idle node's CPU time.
        let is_busy = is_awake || pause.as_millis() <= u128::from(changes);
        pause = if is_busy { BUSY_PAUSE } else { IDLE_PAUSE };
    }
}

fn record_delays(queue: &RunQueue, due: Instant, now: Instant) {
    let mut delays = DELAYS.lock();
    let delays = delays.get_or_insert(SchedulingDelays {
        task: PeakDuration::new(now),
        watchdog: PeakDuration::new(now),
    });
    delays.task.record(queue.take_longest_delay(), now);
    delays.watchdog.record(now - due, now);
}

/// Whether a worker is parked. `count` says how often it has parked or woken up.
fn is_resting(count: u64) -> bool {
    count % 2 == 1
}

#[cfg(test)]
mod tests {
    use std::{io::Write, os::unix::net::UnixStream, sync::mpsc};

    use super::*;

    const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

    #[test]
    fn other_connections_are_served_while_a_worker_is_held_up() {
        let runtime = start().unwrap();
        for _ in 0..5 {
            let (tell, events) = mpsc::channel();
            let (_hold, held) = mpsc::channel::<()>();
            let tell_too = tell.clone();
            let slow = connection(&runtime, move || {
                tell.send("slow").unwrap();
                held.recv().unwrap_err();
            });
            let other = connection(&runtime, move || tell_too.send("other").unwrap());
            let metrics = runtime.metrics();
            let rests = |worker| is_resting(metrics.worker_park_unpark_count(worker));
            while 0 < metrics.global_queue_depth() || !(0..metrics.num_workers()).all(rests) {
                thread::yield_now();
            }
            for (mut client, name) in [(&slow, "slow"), (&other, "other")] {
                client.write_all(b"request").unwrap();
                assert_eq!(events.recv_timeout(EVENT_TIMEOUT), Ok(name));
            }
        }
    }

    /// The client's end of a connection. A task calls `serve` when the client has written.
    fn connection(runtime: &Runtime, serve: impl FnOnce() + Send + 'static) -> UnixStream {
        let (client, server) = UnixStream::pair().unwrap();
        server.set_nonblocking(true).unwrap();
        let task = async move {
            let server = tokio::net::UnixStream::from_std(server).unwrap();
            server.readable().await.unwrap();
            serve();
        };
        runtime.spawn(async { run_queue::spawn(task).await });
        client
    }
}
