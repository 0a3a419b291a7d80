//! The three threads that sync a directory's logs. A caller that needs an offset to be durable queues a request, and is called back.
//!
//! - `journal` serves the logs that are flushed often, by [group commit](super::group_commit). All requests that arrive during
//!   one sync share the next.
//! - `flusher` syncs the files of other logs, and of logs that the journal cannot take. It syncs several logs in parallel.
//! - `writeback` does the work that no caller waits for: the journal's checkpoints, and the steady write-back of segments with small
//!   batches. It also keeps the unflushed bytes of all logs below a limit, so that a start after a power cut has little to check.

use std::{
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

use super::{Volume, group_commit::JournalCheckpoint};
use crate::{error::Error, log::Log, segment::Segment};

/// The limit on the unflushed bytes in all logs of a directory. Above it, the write-back thread flushes logs until half is left.
///
/// After a power cut, checking these bytes takes about as long as reading them from the disk. Kafka has to check up to a segment of each
/// partition, 1 GiB by default.
const UNFLUSHED_BYTES_MAX: u64 = 2 << 30;

/// A healthy disk syncs this many bytes quickly, so a flush of at most this size shows whether the disk [hangs](super::call_counters).
const SMALL_FLUSH_BYTES: u64 = 16 << 20;

/// The largest number of parallel syncs. A disk serves this many in little more time than one.
const THREADS_MAX: usize = 16;

/// If requests are queued when a commit ends, the next commit waits for that commit's duration divided by this number.
const COMMIT_DELAY_DIVISOR: u32 = 8;
/// A shorter delay is skipped, because no client sends its next request that fast.
const COMMIT_DELAY_MIN: Duration = Duration::from_micros(500);
/// A longer delay is cut to this.
const COMMIT_DELAY_MAX: Duration = Duration::from_millis(5);

/// The callback of a flush. It gets the offset below which the log is now durable, which is lower than the requested one if the log was
/// truncated meanwhile. It runs on a thread that syncs, and must not block.
pub type FlushCallback = Box<dyn FnOnce(Result<i64, Error>) + Send>;

/// The work of the three threads, and the condition variables that wake them.
#[derive(Default)]
pub(super) struct Flusher {
    unflushed_bytes: AtomicU64,
    queue: Mutex<FlushQueue>,
    flush_queued: Condvar,
    commit_queued: Condvar,
    writeback_queued: Condvar,
}

#[derive(Default)]
struct FlushQueue {
    /// The requests for the flusher thread.
    flushes: Vec<FlushRequest>,
    /// The requests for the journal thread.
    commits: Vec<FlushRequest>,
    /// The journal thread is in a commit. It checks `commits` afterwards, so it need not be woken.
    is_committing: bool,
    checkpoint: Option<JournalCheckpoint>,
    /// The segments to write back. Each is listed at most once.
    grown_segments: Vec<Weak<Segment>>,
    /// The unflushed bytes have exceeded [`UNFLUSHED_BYTES_MAX`].
    is_over_limit: bool,
    is_closed: bool,
}

pub(super) struct FlushRequest {
    pub(super) log: Arc<Log>,
    pub(super) upto: i64,
    pub(super) done: FlushCallback,
}

/// Syncs the logs in parallel, and returns the first failure. A log that is deleted meanwhile does not count as a failure.
pub(super) fn sync_each(
    logs: Vec<Arc<Log>>,
    sync_one: fn(&Log) -> Result<(), Error>,
) -> Result<(), Error> {
    let failure = OnceLock::new();
    in_parallel(logs, |log| match sync_one(&log) {
        Ok(()) | Err(Error::Gone { .. }) => (),
        Err(err) => drop(failure.set(err)),
    });
    failure.into_inner().map_or(Ok(()), Err)
}

impl Volume {
    pub(crate) fn add_unflushed(&self, bytes: u64) {
        let before = self.flusher.unflushed_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before <= UNFLUSHED_BYTES_MAX && before + bytes > UNFLUSHED_BYTES_MAX {
            self.flusher.queue.lock().is_over_limit = true;
            self.flusher.writeback_queued.notify_all();
        }
    }

    pub(crate) fn subtract_unflushed(&self, bytes: u64) {
        self.flusher.unflushed_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Queues the segment for the write-back thread, which calls [`Segment::write_back_steps`].
    pub(crate) fn write_back(&self, segment: Weak<Segment>) {
        self.flusher.queue.lock().grown_segments.push(segment);
        self.flusher.writeback_queued.notify_all();
    }

    pub(super) fn request_flushes(&self, requests: impl Iterator<Item = FlushRequest>) {
        let (commits, flushes) =
            requests.partition(|request| request.log.settings().has_flush_policy());
        self.enqueue(commits, flushes);
    }

    fn enqueue(&self, commits: Vec<FlushRequest>, flushes: Vec<FlushRequest>) {
        let mut queue = self.flusher.queue.lock();
        if queue.is_closed {
            drop(queue);
            for request in commits.into_iter().chain(flushes) {
                (request.done)(Err(self.offline_error()));
            }
            return;
        }
        let wakes_journal = !commits.is_empty() && !queue.is_committing;
        let wakes_flusher = !flushes.is_empty();
        queue.commits.extend(commits);
        queue.flushes.extend(flushes);
        drop(queue);
        if wakes_journal {
            self.flusher.commit_queued.notify_one();
        }
        if wakes_flusher {
            self.flusher.flush_queued.notify_one();
        }
    }

    pub(super) fn queue_checkpoint(&self, checkpoint: JournalCheckpoint) {
        let mut queue = self.flusher.queue.lock();
        // The checkpoint is dropped once the queue is closed. A clean shutdown flushes all logs itself, and any other shutdown leaves the
        // journal to the next start.
        queue.checkpoint = (!queue.is_closed).then_some(checkpoint);
        self.flusher.writeback_queued.notify_all();
    }

    pub(super) fn run_journal(&self) {
        loop {
            let mut queue = self.flusher.queue.lock();
            queue.is_committing = false;
            while queue.commits.is_empty() {
                if queue.is_closed {
                    return;
                }
                self.flusher.commit_queued.wait(&mut queue);
            }
            queue.is_committing = true;
            let requests = std::mem::take(&mut queue.commits);
            drop(queue);
            let started = Instant::now();
            self.commit_all(requests);
            // The producers that were just acknowledged send more at once. Without a delay, they would narrowly miss a slow disk's next
            // sync.
            let delay = started.elapsed() / COMMIT_DELAY_DIVISOR;
            if COMMIT_DELAY_MIN <= delay && !self.flusher.queue.lock().commits.is_empty() {
                std::thread::sleep(delay.min(COMMIT_DELAY_MAX));
            }
        }
    }

    pub(super) fn run_flusher(&self) {
        loop {
            let mut queue = self.flusher.queue.lock();
            while queue.flushes.is_empty() {
                if queue.is_closed {
                    return;
                }
                self.flusher.flush_queued.wait(&mut queue);
            }
            let mut requests = std::mem::take(&mut queue.flushes);
            drop(queue);
            requests.sort_by_key(|request| request.log.serial);
            let mut by_log: Vec<Vec<FlushRequest>> = Vec::new();
            for request in requests {
                match by_log
                    .last_mut()
                    .filter(|log_requests| Arc::ptr_eq(&log_requests[0].log, &request.log))
                {
                    Some(log_requests) => log_requests.push(request),
                    None => by_log.push(vec![request]),
                }
            }
            in_parallel(by_log, |requests| self.flush(requests));
        }
    }

    pub(super) fn run_writeback(&self) {
        loop {
            let mut queue = self.flusher.queue.lock();
            while !queue.is_over_limit
                && queue.grown_segments.is_empty()
                && queue.checkpoint.is_none()
                && !queue.is_closed
            {
                self.flusher.writeback_queued.wait(&mut queue);
            }
            if queue.is_closed {
                return;
            }
            let is_over_limit = std::mem::take(&mut queue.is_over_limit);
            let grown_segments = std::mem::take(&mut queue.grown_segments);
            let checkpoint = queue.checkpoint.take();
            drop(queue);
            // A failure has already taken the directory offline.
            let _ = checkpoint.map(|checkpoint| self.checkpoint(checkpoint));
            for segment in grown_segments.iter().filter_map(Weak::upgrade) {
                segment.write_back_steps();
            }
            if is_over_limit {
                self.flush_largest_logs();
            }
        }
    }

    /// Makes one group commit for all requests, and passes those that it has not served to the flusher thread.
    fn commit_all(&self, mut requests: Vec<FlushRequest>) {
        requests.sort_by_key(|request| request.log.serial);
        let by_log = requests.chunk_by(|a, b| Arc::ptr_eq(&a.log, &b.log));
        let due = by_log.filter(|log_requests| {
            log_requests.iter().any(|request| request.log.flushed_offset() < request.upto)
        });
        // The flusher thread reports a failure to each caller.
        let _ = self.commit(due.map(|log_requests| &log_requests[0].log));
        let mut unserved = Vec::new();
        for request in requests {
            match request.log.flushed_offset() {
                flushed if request.upto <= flushed => (request.done)(Ok(flushed)),
                _ => unserved.push(request),
            }
        }
        if !unserved.is_empty() {
            self.enqueue(Vec::new(), unserved);
        }
    }

    /// Serves all requests for one log with a single sync.
    fn flush(&self, requests: Vec<FlushRequest>) {
        let upto = requests.iter().map(|request| request.upto).max().unwrap_or(0);
        let mut requests = requests.into_iter();
        let Some(first) = requests.next() else { return };
        let log = &first.log;
        let flushed = match log.flushed_offset() {
            flushed if flushed >= upto => Ok(flushed),
            _ if log.unflushed_bytes() <= SMALL_FLUSH_BYTES && !log.is_flushing() => {
                self.calls.flushes.count(|| log.flush())
            }
            _ => log.flush(),
        };
        for request in requests {
            (request.done)(match &flushed {
                Ok(offset) => Ok(*offset),
                Err(Error::Gone { path }) => Err(Error::Gone { path: path.clone() }),
                Err(_) => Err(self.offline_error()),
            });
        }
        // An error cannot be cloned, so only the first caller gets the original.
        (first.done)(flushed);
    }

    fn offline_error(&self) -> Error {
        Error::Offline { dir: self.root.clone() }
    }

    /// Flushes the logs with the most unflushed bytes, until half of [`UNFLUSHED_BYTES_MAX`] is left.
    fn flush_largest_logs(&self) {
        let mut logs: Vec<_> = self
            .logs()
            .values()
            .filter_map(|opened| opened.log.upgrade())
            .map(|log| (log.unflushed_bytes(), log))
            .collect();
        logs.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        for (_, log) in logs {
            if self.flusher.unflushed_bytes.load(Ordering::Relaxed) <= UNFLUSHED_BYTES_MAX / 2 {
                break;
            }
            match log.flush() {
                Ok(_) | Err(Error::Gone { .. }) => (),
                // The failure has been logged, and has taken the directory offline.
                Err(_) => return,
            }
        }
        let _ = self.write_checkpoints();
        // Appends have outpaced the flushes, so another round follows.
        if self.flusher.unflushed_bytes.load(Ordering::Relaxed) > UNFLUSHED_BYTES_MAX {
            self.flusher.queue.lock().is_over_limit = true;
        }
    }

    /// Tells the threads to exit once they have served the queued requests.
    pub(super) fn stop_flushing(&self) {
        let mut queue = self.flusher.queue.lock();
        queue.is_closed = true;
        let pending_checkpoint = queue.checkpoint.take();
        drop(queue);
        drop(pending_checkpoint);
        self.flusher.commit_queued.notify_all();
        self.flusher.flush_queued.notify_all();
        self.flusher.writeback_queued.notify_all();
    }
}

impl Flusher {}

/// Calls `work` for each item, on up to [`THREADS_MAX`] threads including this one.
pub(super) fn in_parallel<T: Send>(items: Vec<T>, work: impl Fn(T) + Sync) {
    let extra_threads = items.len().min(THREADS_MAX).saturating_sub(1);
    let items = Mutex::new(items.into_iter());
    let next = || items.lock().next();
    let run = || std::iter::from_fn(next).for_each(&work);
    std::thread::scope(|scope| {
        for _ in 0..extra_threads {
            // If a thread cannot start, the others do its share.
            let _ = std::thread::Builder::new().name("flusher".to_owned()).spawn_scoped(scope, run);
        }
        run();
    });
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;
    use crate::{
        config::LogSettings,
        directory::{Directory, FolderState},
        disk,
        properties::NodeIdentity,
    };

    fn unflushed(directory: &Directory) -> u64 {
        directory.volume.flusher.unflushed_bytes.load(Ordering::Relaxed)
    }

    fn append(log: &Log, count: usize) {
        let mut builder = BatchBuilder::new();
        builder.push(0, None, Some(b"a value"), &[]);
        let batch = builder.build().unwrap();
        for _ in 0..count {
            log.append(&batch, 0, 0).unwrap();
        }
    }

    /// If a deleted log still counted as unflushed, other logs would be flushed in its place.
    #[test]
    fn deleted_records_do_not_count_as_unflushed() {
        let root = tempfile::tempdir().unwrap();
        let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id: 1 };
        let directory = Directory::open(disk::real(), root.path(), &identity, 16, 0).unwrap();
        let open = || directory.load_log("orders-0", LogSettings::default(), 0).unwrap();

        let log = open();
        append(&log, 10);
        assert_eq!(unflushed(&directory), log.size());
        directory.rename(&log, "orders-0", FolderState::Deleted).unwrap();
        drop(log);
        assert_eq!(unflushed(&directory), 0, "a log that was dropped");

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
