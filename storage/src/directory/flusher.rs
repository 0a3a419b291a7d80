//! The three threads that sync. A caller that needs an offset to be durable asks, and is called back.
//!
//! - `journal` serves the logs with `flush.messages` or `flush.ms`, by [group commit](super::group_commit). All requests that arrive during one
//!   sync share the next.
//! - `flusher` syncs the files of other logs, and of those that the journal cannot take. It syncs several logs side by side.
//! - `writeback` does the work that no caller waits for: the journal's checkpoints, and the steady write-back of segments with small batches. It also
//!   keeps the unflushed bytes of all logs below a bound, so that a start after a power cut has little to check.

use std::{
    sync::{
        Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use super::{Volume, group_commit::Checkpoint};
use crate::{error::Error, log::Log, mutex::lock, segment::Segment};

/// What may be unflushed in all logs of a directory before we step in. Checking it after a power cut
/// takes about as long as reading it from the disk: Kafka has up to a segment of each partition to
/// check, 1 GiB by default.
const UNFLUSHED_MAX: u64 = 2 << 30;

/// A disk that works syncs this much in a moment, so such a flush shows whether it [hangs](super::call_counters).
const SMALL_FLUSH: u64 = 16 << 20;

/// A disk serves so many syncs at once in little more time than one.
const THREADS_MAX: usize = 16;

/// A commit that follows another at once waits for this part of the other's time, within [`COMMIT_DELAYS`].
const DELAY_PARTS: u32 = 8;
/// No client responds within less.
const COMMIT_DELAYS: (Duration, Duration) = (Duration::from_micros(500), Duration::from_millis(5));

/// Called when a flush is done, with the offset below which the log is now durable: it is less than
/// was asked for if the log was truncated meanwhile. It runs on a thread that syncs, and must not block.
pub type Flushed = Box<dyn FnOnce(Result<i64, Error>) + Send>;

/// What there is to flush.
#[derive(Default)]
pub(super) struct Flusher {
    unflushed: AtomicU64,
    queue: Mutex<Queue>,
    asked: Condvar,
    commit_queued: Condvar,
    pressed: Condvar,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Request>,
    committing: Vec<Request>,
    /// The journal's thread is in a commit, and looks at `committing` afterwards without being woken.
    is_committing: bool,
    checkpoint: Option<Checkpoint>,
    /// Segments to write back, each once at most.
    grown: Vec<Weak<Segment>>,
    /// Too much is unflushed.
    pressure: bool,
    closed: bool,
}

pub(super) struct Request {
    pub(super) log: Arc<Log>,
    pub(super) upto: i64,
    pub(super) done: Flushed,
}

/// Syncs the logs side by side, and returns the first failure. A log that is deleted meanwhile is none.
pub(super) fn sync_each(
    logs: Vec<Arc<Log>>,
    sync_one: fn(&Log) -> Result<(), Error>,
) -> Result<(), Error> {
    let failure = OnceLock::new();
    side_by_side(logs, |log| match sync_one(&log) {
        Ok(()) | Err(Error::Gone { .. }) => (),
        Err(err) => drop(failure.set(err)),
    });
    failure.into_inner().map_or(Ok(()), Err)
}

impl Volume {
    pub(crate) fn add_unflushed(&self, bytes: u64) {
        let before = self.flusher.unflushed.fetch_add(bytes, Ordering::Relaxed);
        if before <= UNFLUSHED_MAX && before + bytes > UNFLUSHED_MAX {
            self.flusher.queue().pressure = true;
            self.flusher.pressed.notify_all();
        }
    }

    pub(crate) fn flushed(&self, bytes: u64) {
        self.flusher.unflushed.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Has another thread call [`Segment::write_back_steps`].
    pub(crate) fn write_back(&self, segment: Weak<Segment>) {
        self.flusher.queue().grown.push(segment);
        self.flusher.pressed.notify_all();
    }

    pub(super) fn ask(&self, requests: impl Iterator<Item = Request>) {
        let (committing, waiting) = requests.partition(|it| it.log.config().flushes());
        self.enqueue(committing, waiting);
    }

    fn enqueue(&self, committing: Vec<Request>, waiting: Vec<Request>) {
        let mut queue = self.flusher.queue();
        if queue.closed {
            drop(queue);
            for request in committing.into_iter().chain(waiting) {
                (request.done)(Err(self.offline()));
            }
            return;
        }
        let wakes = [
            (!committing.is_empty() && !queue.is_committing, &self.flusher.commit_queued),
            (!waiting.is_empty(), &self.flusher.asked),
        ];
        queue.committing.extend(committing);
        queue.waiting.extend(waiting);
        drop(queue);
        for (_, thread) in wakes.iter().filter(|(wakes, _)| *wakes) {
            thread.notify_one();
        }
    }

    pub(super) fn queue_checkpoint(&self, checkpoint: Checkpoint) {
        let mut queue = self.flusher.queue();
        // A stop flushes all logs itself, or leaves the journal to the next start.
        queue.checkpoint = Some(checkpoint).filter(|_| !queue.closed);
        self.flusher.pressed.notify_all();
    }

    pub(super) fn run_journal(&self) {
        loop {
            let mut queue = self.flusher.queue();
            queue.is_committing = false;
            while queue.committing.is_empty() {
                if queue.closed {
                    return;
                }
                queue = wait(&self.flusher.commit_queued, queue);
            }
            queue.is_committing = true;
            let requests = std::mem::take(&mut queue.committing);
            drop(queue);
            let started = Instant::now();
            self.commit_all(requests);
            // The callers that were just served send more at once. On a slow disk they would miss the next sync by a moment.
            let delay = started.elapsed() / DELAY_PARTS;
            if COMMIT_DELAYS.0 <= delay && !self.flusher.queue().committing.is_empty() {
                std::thread::sleep(delay.min(COMMIT_DELAYS.1));
            }
        }
    }

    pub(super) fn run_flusher(&self) {
        loop {
            let mut queue = self.flusher.queue();
            while queue.waiting.is_empty() {
                if queue.closed {
                    return;
                }
                queue = wait(&self.flusher.asked, queue);
            }
            let mut requests = std::mem::take(&mut queue.waiting);
            drop(queue);
            requests.sort_by_key(|it| it.log.serial);
            let mut by_log: Vec<Vec<Request>> = Vec::new();
            for request in requests {
                match by_log.last_mut().filter(|it| Arc::ptr_eq(&it[0].log, &request.log)) {
                    Some(same) => same.push(request),
                    None => by_log.push(vec![request]),
                }
            }
            side_by_side(by_log, |requests| self.flush(requests));
        }
    }

    pub(super) fn run_writeback(&self) {
        loop {
            let mut queue = self.flusher.queue();
            while !queue.pressure
                && queue.grown.is_empty()
                && queue.checkpoint.is_none()
                && !queue.closed
            {
                queue = wait(&self.flusher.pressed, queue);
            }
            if queue.closed {
                return;
            }
            let has_pressure = std::mem::take(&mut queue.pressure);
            let grown = std::mem::take(&mut queue.grown);
            let checkpoint = queue.checkpoint.take();
            drop(queue);
            // A failure has taken the directory offline.
            let _ = checkpoint.map(|it| self.checkpoint(it));
            for segment in grown.iter().filter_map(Weak::upgrade) {
                segment.write_back_steps();
            }
            if has_pressure {
                self.relieve();
            }
        }
    }

    /// Makes one commit for all requests, and passes those that it has not served to the flusher.
    fn commit_all(&self, mut requests: Vec<Request>) {
        requests.sort_by_key(|it| it.log.serial);
        let by_log = requests.chunk_by(|a, b| Arc::ptr_eq(&a.log, &b.log));
        let due = by_log.filter(|same| same.iter().any(|it| it.log.flushed_offset() < it.upto));
        // The flusher reports a failure to each caller.
        let _ = self.commit(due.map(|same| &same[0].log));
        let mut left = Vec::new();
        for request in requests {
            match request.log.flushed_offset() {
                flushed if request.upto <= flushed => (request.done)(Ok(flushed)),
                _ => left.push(request),
            }
        }
        if !left.is_empty() {
            self.enqueue(Vec::new(), left);
        }
    }

    /// One sync of one log, however many wait for it.
    fn flush(&self, requests: Vec<Request>) {
        let upto = requests.iter().map(|it| it.upto).max().unwrap_or(0);
        let mut requests = requests.into_iter();
        let Some(first) = requests.next() else { return };
        let log = &first.log;
        let flushed = match log.flushed_offset() {
            flushed if flushed >= upto => Ok(flushed),
            _ if log.unflushed_bytes() <= SMALL_FLUSH && !log.is_flushing() => {
                self.calls.flushes.count(|| log.flush())
            }
            _ => log.flush(),
        };
        for request in requests {
            (request.done)(match &flushed {
                Ok(offset) => Ok(*offset),
                Err(Error::Gone { path }) => Err(Error::Gone { path: path.clone() }),
                Err(_) => Err(self.offline()),
            });
        }
        // The first to wait gets the failure itself.
        (first.done)(flushed);
    }

    fn offline(&self) -> Error {
        Error::Offline { dir: self.root.clone() }
    }

    /// Flushes the logs with the most to flush until half the bound is left.
    fn relieve(&self) {
        let mut logs: Vec<_> = self
            .logs()
            .values()
            .filter_map(|known| known.log.upgrade())
            .map(|log| (log.unflushed_bytes(), log))
            .collect();
        logs.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        for (_, log) in logs {
            if self.flusher.unflushed.load(Ordering::Relaxed) <= UNFLUSHED_MAX / 2 {
                break;
            }
            match log.flush() {
                Ok(_) | Err(Error::Gone { .. }) => (),
                // What failed is in the log and has taken the directory offline.
                Err(_) => return,
            }
        }
        let _ = self.write_positions();
        // More came in than went out meanwhile: go on.
        if self.flusher.unflushed.load(Ordering::Relaxed) > UNFLUSHED_MAX {
            self.flusher.queue().pressure = true;
        }
    }

    /// Has the threads end when they are done with what they have.
    pub(super) fn stop_flushing(&self) {
        let mut queue = self.flusher.queue();
        queue.closed = true;
        let unbegun = queue.checkpoint.take();
        drop((queue, unbegun));
        self.flusher.commit_queued.notify_all();
        self.flusher.asked.notify_all();
        self.flusher.pressed.notify_all();
    }
}

impl Flusher {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

/// Calls `work` for each item, on up to [`THREADS_MAX`] threads including this one.
pub(super) fn side_by_side<T: Send>(items: Vec<T>, work: impl Fn(T) + Sync) {
    let helpers = items.len().min(THREADS_MAX).saturating_sub(1);
    let items = Mutex::new(items.into_iter());
    let next = || lock(&items).next();
    let run = || std::iter::from_fn(next).for_each(&work);
    std::thread::scope(|scope| {
        for _ in 0..helpers {
            // If a thread cannot start, the others do its share.
            let _ = std::thread::Builder::new().name("flusher".to_owned()).spawn_scoped(scope, run);
        }
        run();
    });
}

fn wait<'a, T>(condition: &Condvar, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condition.wait(guard).unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use protocol::batch::Builder;

    use super::*;
    use crate::{
        config::Config,
        directory::{Directory, State},
        disk,
        properties::Identity,
    };

    fn unflushed(directory: &Directory) -> u64 {
        directory.volume.flusher.unflushed.load(Ordering::Relaxed)
    }

    fn append(log: &Log, count: usize) {
        let mut builder = Builder::new();
        builder.push(0, None, Some(b"a value"), &[]);
        let batch = builder.build().unwrap();
        for _ in 0..count {
            log.append(&batch, 0, 0).unwrap();
        }
    }

    /// What is written to other logs would be pushed to the disk for it.
    #[test]
    fn what_is_deleted_is_not_waiting_to_be_flushed() {
        let root = tempfile::tempdir().unwrap();
        let identity = Identity { cluster_id: "cluster".to_owned(), node_id: 1 };
        let directory = Directory::open(disk::real(), root.path(), &identity, 16, 0).unwrap();
        let open = || directory.open_log("orders-0", Config::default(), 0).unwrap();

        let log = open();
        append(&log, 10);
        assert_eq!(unflushed(&directory), log.size());
        directory.rename(&log, "orders-0", State::Deleted).unwrap();
        drop(log);
        assert_eq!(unflushed(&directory), 0, "a log that nobody has any more");

        let log = open();
        append(&log, 10);
        log.truncate(5, 0).unwrap();
        assert_eq!(unflushed(&directory), log.size(), "a log that was cut");
        log.truncate_fully(7, 0).unwrap();
        assert_eq!(unflushed(&directory), 0, "a log that was begun anew");
        append(&log, 10);
        directory.remove("orders-0").unwrap();
        assert_eq!(unflushed(&directory), 0, "a log that was removed");
    }
}
