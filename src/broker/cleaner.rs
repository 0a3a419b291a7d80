//! The log cleaner, which compacts the logs of compacted topics, the dirtiest first.
//!
//! - At most `log.cleaner.threads` compactions run at a time, each on a blocking thread. If no log is due, the next scan comes after
//!   `log.cleaner.backoff.ms`.
//! - A log that cannot be compacted, for example because of a damaged batch, is skipped until it is repaired or the broker restarts. It is
//!   counted in `uncleanable-partitions-count`, and other logs are still compacted.
//! - A compaction is aborted at once if its log is deleted or moved to another directory.
//! - The size of the compacted copy is not known in advance, so a compaction starts, and is aborted if the disk runs out of room. The next
//!   attempt waits for more room.
//! - Before each buffer, a compaction waits for the rate limit. It is aborted there if the broker stops.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use cluster::{ClusterImage, may_be_online};
use config::Config;
use network::{clock, task};
use parking_lot::Mutex;
use protocol::memory;
use replication::partition::{LogLocation, Partition};
use storage::{
    compaction::{CompactionSettings, CompactionStats, DirtyRange, PaceDecision},
    directory::{Directory, space::WritePurpose},
    error::Error,
};
use tokio::task::JoinSet;
use tracing::{error, info, warn};
use uuid::Uuid;

use super::Broker;

/// A batch that decompresses to more bytes is compacted as a stream, which decompresses it once more.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// The longest single sleep for the rate limit. A longer wait is cut into pieces, so that it does not delay a shutdown.
const THROTTLE_SLEEP_MAX: Duration = Duration::from_millis(50);

const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// The state of the rate limit `log.cleaner.io.max.bytes.per.second`.
#[derive(Debug)]
struct IoThrottle {
    /// The bytes that were read and written ahead of the limit, at the time `at`.
    bytes: f64,
    at: Instant,
}

impl IoThrottle {
    /// Adds `bytes`, and returns how long to wait until no more than `rate` bytes per second have been read and written.
    fn add(&mut self, bytes: f64, rate: f64) -> Duration {
        let now = Instant::now();
        let passed = now.duration_since(self.at).as_secs_f64();
        self.at = now;
        self.bytes = (self.bytes - passed * rate).max(0.0) + bytes;
        Duration::try_from_secs_f64(self.bytes / rate).unwrap_or(Duration::MAX)
    }
}

/// The cleaner's progress and statistics.
#[derive(Debug)]
pub(crate) struct Cleaner {
    state: Mutex<CleanerState>,
    /// All threads of the cleaner share one rate limit.
    throttle: Mutex<IoThrottle>,
}

#[derive(Debug)]
struct CleanerState {
    in_progress: BTreeSet<LogId>,
    /// The logs that cannot be compacted. Each has its uncompacted bytes, and its count of repairs before the failure.
    uncleanable: BTreeMap<LogId, (u64, u64)>,
    /// The logs whose last compaction ran out of room, with the free bytes for which the next one waits.
    room_needed: BTreeMap<LogId, u64>,
    /// The logs that were due at the last scan, and had to wait for room.
    without_room: BTreeSet<LogId>,
    scanned_at: Instant,
    stopped: bool,
    stats: CleanerStats,
}

/// Identifies a log. A new topic may reuse a name, and must not inherit the state of the old one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LogId {
    directory: PathBuf,
    topic_id: Uuid,
    name: String,
}

impl LogId {
    fn of(partition: &Partition, home: &LogLocation) -> LogId {
        LogId {
            directory: home.directory.path().to_owned(),
            topic_id: partition.name().topic_id,
            name: partition.name().to_string(),
        }
    }
}

/// The statistics of the last scan and of the last compaction, for the metrics.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CleanerStats {
    pub(crate) max_dirty_ratio: f64,
    pub(crate) max_delay_ms: i64,
    pub(crate) recopy_ratio: f64,
    pub(crate) map_utilization: f64,
    pub(crate) took: Duration,
}

/// A log that is to be compacted now.
struct CompactionJob {
    log_id: LogId,
    partition: Arc<Partition>,
    home: Arc<LogLocation>,
    dirty: DirtyRange,
}

/// The result of a compaction, which decides whether the cleaner scans for the next log at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CompactionOutcome {
    /// The log is compacted, or has failed and is skipped from now on.
    Done,
    /// The log is unchanged. The cleaner backs off, because it might otherwise choose the same log again and again.
    NoProgress,
}

impl Default for Cleaner {
    fn default() -> Cleaner {
        let now = Instant::now();
        Cleaner {
            state: Mutex::new(CleanerState {
                in_progress: BTreeSet::new(),
                uncleanable: BTreeMap::new(),
                room_needed: BTreeMap::new(),
                without_room: BTreeSet::new(),
                scanned_at: now,
                stopped: false,
                stats: CleanerStats::default(),
            }),
            throttle: Mutex::new(IoThrottle { bytes: 0.0, at: now }),
        }
    }
}

/// Runs the cleaner until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    if !broker.config().log_cleaner_enable {
        return;
    }
    let _stop_guard = StopGuard(&broker.cleaner);
    let stopping = broker.stopping();
    tokio::pin!(stopping);
    let mut jobs = JoinSet::new();
    let mut hung_jobs = Vec::new();
    'running: loop {
        let threads = broker.config().log_cleaner_threads;
        while jobs.len() < threads && !broker.is_stopping() {
            let scan = {
                let broker = Arc::clone(&broker);
                task::spawn_blocking(move || broker.cleaner.next_job(&broker))
            };
            match scan.await {
                Ok(Some(job)) => {
                    let broker = Arc::clone(&broker);
                    jobs.spawn_blocking(move || broker.cleaner.clean(&broker, &job));
                }
                Ok(None) => break,
                Err(err) => {
                    error!(%err, "cannot search for logs to compact");
                    break;
                }
            }
        }
        // A backoff of zero is allowed, and must not keep a CPU busy.
        let backoff = tokio::time::sleep(broker.config().log_cleaner_backoff.max(BACKOFF_MIN));
        tokio::pin!(backoff);
        loop {
            tokio::select! {
                Some(done) = jobs.join_next() => match done {
                    Ok(CompactionOutcome::Done) => break,
                    Ok(CompactionOutcome::NoProgress) => (),
                    Err(err) => {
                        error!(%err, "a compaction failed");
                        break;
                    }
                },
                () = &mut backoff => break,
                // A job may be stuck in a directory that hangs. It then no longer counts against `log.cleaner.threads`.
                () = broker.disks().next_hang(), if !jobs.is_empty() => {
                    hung_jobs.push(std::mem::take(&mut jobs));
                    break;
                }
                () = &mut stopping => break 'running,
            }
        }
    }
    for mut jobs in hung_jobs.into_iter().chain([jobs]) {
        while jobs.join_next().await.is_some() {}
    }
}

/// A guard that marks the cleaner as stopped when its task ends, for whatever reason.
struct StopGuard<'a>(&'a Cleaner);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().stopped = true;
    }
}

impl Cleaner {
    /// Scans all compacted logs, and returns a job for the dirtiest one that is due.
    fn next_job(&self, broker: &Broker) -> Option<CompactionJob> {
        let now = clock::now();
        let mut stats = CleanerStats::default();
        let mut known = BTreeSet::new();
        let mut without_room = BTreeSet::new();
        let mut dirtiest: Option<CompactionJob> = None;
        let moving = broker.partitions().relocations();
        for partition in broker.partitions().all() {
            let home = Arc::clone(&partition.location());
            let config = home.log.settings();
            if !config.compact {
                continue;
            }
            let log_id = LogId::of(&partition, &home);
            known.insert(log_id.clone());
            let repairs = home.log.repair_count();
            if home.directory.is_offline()
                || home.directory.is_hung()
                || self.should_skip(&log_id, repairs)
                || moving.iter().any(|moving| Arc::ptr_eq(moving.partition(), &partition))
            {
                continue;
            }
            // A roll fails only if the log is deleted or its directory goes offline.
            if has_room(&home, 0) && home.log.roll_if_overdue(now).is_err()
                || home.log.segment_count() < 2
            {
                continue;
            }
            let cleaned = home.directory.cleaned_offset(&log_id.name);
            let dirty = match home.log.dirty_range(cleaned, partition.high_watermark(), now) {
                Ok(dirty) => dirty,
                Err(err) => {
                    self.record_failure(log_id, &err, (home.log.size(), repairs));
                    continue;
                }
            };
            stats.max_dirty_ratio = stats.max_dirty_ratio.max(dirty.ratio());
            stats.max_delay_ms = stats.max_delay_ms.max(dirty.overdue_ms);
            let dirtier = |job: &CompactionJob| job.dirty.ratio() < dirty.ratio();
            if !dirty.is_due(config.min_cleanable_dirty_ratio) {
                continue;
            }
            // One segment is copied at a time, and a disk that is low removes the replaced ones at once.
            let copy_max = (dirty.clean_bytes + dirty.dirty_bytes).min(config.segment_bytes.into());
            let copy_bytes =
                self.state.lock().room_needed.get(&log_id).map_or(0, |it| copy_max.min(*it));
            if !has_room(&home, copy_bytes) {
                if !self.state.lock().without_room.contains(&log_id) {
                    warn!(
                        log = log_id.name,
                        copy_bytes, "compaction waits until the disk has room for its copy"
                    );
                }
                without_room.insert(log_id);
            } else if dirtiest.as_ref().is_none_or(dirtier) {
                dirtiest = Some(CompactionJob { log_id, partition, home, dirty });
            }
        }
        let mut state = self.state.lock();
        state.uncleanable.retain(|log_id, _| known.contains(log_id));
        state.room_needed.retain(|log_id, _| known.contains(log_id));
        state.without_room = without_room;
        state.scanned_at = Instant::now();
        state.stats.max_dirty_ratio = stats.max_dirty_ratio;
        state.stats.max_delay_ms = stats.max_delay_ms;
        if let Some(job) = &dirtiest {
            state.in_progress.insert(job.log_id.clone());
        }
        dirtiest
    }

    /// Whether a log is being compacted or is uncleanable. A repair makes an uncleanable log cleanable again.
    fn should_skip(&self, log_id: &LogId, repairs: u64) -> bool {
        let mut state = self.state.lock();
        if state.uncleanable.get(log_id).is_some_and(|(_, before)| *before != repairs) {
            state.uncleanable.remove(log_id);
        }
        state.in_progress.contains(log_id) || state.uncleanable.contains_key(log_id)
    }

    fn clean(&self, broker: &Broker, job: &CompactionJob) -> CompactionOutcome {
        let settings = settings(&broker.config());
        let started = Instant::now();
        let uncleanable = (job.dirty.dirty_bytes, job.home.log.repair_count());
        job.home.log.set_keeps_tombstones(is_being_copied(&broker.image(), &job.partition));
        let free_bytes = job.home.directory.estimated_space().map_or(0, |it| it.usable);
        let mut has_run_out = false;
        let mut pace = |bytes| {
            has_run_out = !has_room(&job.home, 0);
            if has_run_out { PaceDecision::Stop } else { self.pace(broker, job, bytes) }
        };
        let mut compact = || {
            let log = &job.home.log;
            log.compact(&job.dirty, &settings, clock::now(), &mut pace)
        };
        // A panic leaves only a half-written copy, which the next start deletes.
        let done = panic::catch_unwind(AssertUnwindSafe(&mut compact));
        let outcome = match done {
            Ok(Ok(done)) => self.record_success(job, &done, started.elapsed()),
            Ok(Err(Error::NoRoom { .. })) => {
                has_run_out = true;
                CompactionOutcome::NoProgress
            }
            Ok(Err(err)) => {
                self.record_failure(job.log_id.clone(), &err, uncleanable);
                CompactionOutcome::Done
            }
            Err(_) => {
                let why = "a panic, which was printed before";
                self.mark_uncleanable(job.log_id.clone(), &why, uncleanable);
                CompactionOutcome::Done
            }
        };
        let mut state = self.state.lock();
        state.in_progress.remove(&job.log_id);
        if has_run_out {
            state.room_needed.insert(job.log_id.clone(), free_bytes);
        } else {
            state.room_needed.remove(&job.log_id);
        }
        outcome
    }

    fn record_success(
        &self,
        job: &CompactionJob,
        done: &CompactionStats,
        took: Duration,
    ) -> CompactionOutcome {
        let Some(cleaned) = done.cleaned else {
            return CompactionOutcome::NoProgress;
        };
        if done.records_without_key > 0 {
            warn!(
                log = job.log_id.name,
                records = done.records_without_key,
                "dropped records without a key from a compacted log"
            );
        }
        info!(
            log = job.log_id.name,
            from = job.dirty.first_dirty,
            to = cleaned,
            bytes_read = done.bytes_read,
            bytes_written = done.bytes_written,
            records_read = done.records_read,
            records_written = done.records_written,
            ms = took.as_millis(),
            "compacted"
        );
        let mut state = self.state.lock();
        state.stats.recopy_ratio = match done.bytes_read {
            0 => 0.0,
            read => done.bytes_written as f64 / read as f64,
        };
        state.stats.map_utilization = done.map_utilization;
        state.stats.took = took;
        CompactionOutcome::Done
    }

    /// Marks the log as uncleanable, unless the disk failed (the directory is then offline, which is logged) or retention has deleted
    /// the segment.
    fn record_failure(&self, log_id: LogId, err: &Error, uncleanable: (u64, u64)) {
        if matches!(err, Error::Io { .. } | Error::Offline { .. } | Error::Gone { .. }) {
            return;
        }
        self.mark_uncleanable(log_id, err, uncleanable);
    }

    fn mark_uncleanable(&self, log_id: LogId, err: &dyn fmt::Display, uncleanable: (u64, u64)) {
        error!(
            dir = %log_id.directory.display(),
            log = log_id.name,
            %err,
            "cannot compact a log; it stays as it is until the next start, or until it is repaired"
        );
        self.state.lock().uncleanable.insert(log_id, uncleanable);
    }

    /// Sleeps as long as `log.cleaner.io.max.bytes.per.second` requires. That limit may change during the wait.
    fn pace(&self, broker: &Broker, job: &CompactionJob, bytes: usize) -> PaceDecision {
        let mut bytes = bytes as f64;
        loop {
            if broker.is_stopping() || job.is_cancelled(broker) {
                return PaceDecision::Stop;
            }
            let rate = broker.config().log_cleaner_io_max_bytes_per_second.max(1.0);
            let wait = self.throttle.lock().add(std::mem::take(&mut bytes), rate);
            // A shorter wait is not worth a sleep. The next call makes up for it.
            if wait < Duration::from_millis(1) {
                return PaceDecision::Continue;
            }
            thread::sleep(wait.min(THROTTLE_SLEEP_MAX));
        }
    }

    pub(crate) fn stats(&self) -> CleanerStats {
        self.state.lock().stats
    }

    pub(crate) fn time_since_last_scan(&self) -> Duration {
        self.state.lock().scanned_at.elapsed()
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.state.lock().stopped
    }

    /// Whether the cleaner has given up on a partition's log.
    pub(crate) fn is_uncleanable(&self, partition: &Partition) -> bool {
        let state = self.state.lock();
        !state.uncleanable.is_empty()
            && (state.uncleanable).contains_key(&LogId::of(partition, &partition.location()))
    }

    /// Returns the number of uncleanable logs in a directory, and their uncompacted bytes.
    pub(crate) fn uncleanable(&self, directory: &Directory) -> (usize, u64) {
        let state = self.state.lock();
        let here =
            state.uncleanable.iter().filter(|(log_id, _)| log_id.directory == directory.path());
        here.fold((0, 0), |(count, sum), (_, (bytes, _))| (count + 1, sum + bytes))
    }
}

impl CompactionJob {
    /// Whether the log has been deleted, or is moving to another directory.
    fn is_cancelled(&self, broker: &Broker) -> bool {
        let moving = broker.partitions().relocations();
        self.home.log.name() != self.log_id.name
            || moving.iter().any(|moving| Arc::ptr_eq(moving.partition(), &self.partition))
    }
}

/// Whether a running broker has a replica that is catching up or being repaired. A removal of tombstones would spoil its copy.
fn is_being_copied(image: &ClusterImage, partition: &Partition) -> bool {
    partition.is_read_for_repair(clock::now())
        || image.partition(&partition.name().topic, partition.name().index).is_some_and(|info| {
            let is_online = |id| {
                image
                    .brokers
                    .get(&id)
                    .zip(info.directory_of(id))
                    .is_none_or(|(broker, it)| may_be_online(it, &broker.log_dirs))
            };
            info.replicas
                .iter()
                .any(|&id| !info.isr.contains(&id) && image.is_active(id) && is_online(id))
        })
}

fn has_room(home: &LogLocation, copy_bytes: u64) -> bool {
    let purpose = WritePurpose::Compact(home.log.class());
    home.directory.fits(purpose, copy_bytes)
}

/// Returns the settings of one compaction. The configured memory is divided among all threads.
fn settings(config: &Config) -> CompactionSettings {
    let threads = config.log_cleaner_threads.max(1);
    CompactionSettings {
        map_bytes: config.log_cleaner_dedupe_buffer_size / threads as u64,
        map_load_factor: config.log_cleaner_io_buffer_load_factor,
        // A compaction has one buffer to read into and one to write from.
        buffer_bytes: config.log_cleaner_io_buffer_size / threads / 2,
        decompressed_max: memory::scaled(DECOMPRESSED_MAX),
    }
}
