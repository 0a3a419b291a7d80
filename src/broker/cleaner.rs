//! The log cleaner, which compacts the logs of compacted topics, the dirtiest first.
//!
//! - At most `log.cleaner.threads` at a time, each on a blocking thread; when nothing is due, the next look is
//!   after `log.cleaner.backoff.ms`.
//! - A log that cannot be compacted (a damaged batch, say) is left alone until it is repaired or the broker starts, and is shown in
//!   `uncleanable-partitions-count`; the others go on.
//! - A log that is deleted or moved to another directory meanwhile is let go of at once.
//! - The size of a copy is not known in advance, so a compaction tries, and ends if the room runs out. The next try waits for more room.
//! - Before each buffer, a compaction waits for the rate limit. It ends there if the broker stops.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::{Duration, Instant},
};

use cluster::{ClusterImage, may_be_online};
use config::Config;
use network::{clock, task};
use protocol::memory;
use replication::partition::{Home, Partition};
use storage::{
    compaction::{Compacted, Dirty, Flow, Settings},
    directory::{Directory, space::Purpose},
    error::{Error, Kind},
};
use tokio::task::JoinSet;
use tracing::{error, info, warn};
use uuid::Uuid;

use super::Broker;
use crate::process::lock;

const LOG: &str = "sordini::cleaner";

/// A batch that decompresses to more bytes is compacted as a stream, which decompresses it once more.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// Waiting for the rate limit is cut into pieces, so that a broker that stops need not wait for it.
const NAP: Duration = Duration::from_millis(50);

const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// Bytes read and written too soon.
#[derive(Debug)]
struct Owed {
    bytes: f64,
    at: Instant,
}

impl Owed {
    /// How long to wait until no more than `rate` bytes a second were read and written.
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
    state: Mutex<State>,
    /// Over all threads.
    owed: Mutex<Owed>,
}

#[derive(Debug)]
struct State {
    in_progress: BTreeSet<Place>,
    /// Each with its uncompacted bytes, and its log's count of repairs before the failure.
    uncleanable: BTreeMap<Place, (u64, u64)>,
    /// The logs whose last compaction ran out of room, with the free bytes for which the next one waits.
    room_needed: BTreeMap<Place, u64>,
    /// The logs that were due at the last look, and had to wait for room.
    without_room: BTreeSet<Place>,
    looked: Instant,
    stopped: bool,
    seen: Seen,
}

/// Identifies a log. A new topic may reuse a name, and must not inherit the state of the old one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    directory: PathBuf,
    topic_id: Uuid,
    name: String,
}

impl Place {
    fn of(partition: &Partition, home: &Home) -> Place {
        Place {
            directory: home.directory.path().to_owned(),
            topic_id: partition.name().topic_id,
            name: partition.name().to_string(),
        }
    }
}

/// Of the last look and the last compaction.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Seen {
    pub(crate) max_dirty_ratio: f64,
    pub(crate) max_delay_ms: i64,
    pub(crate) recopy_ratio: f64,
    pub(crate) map_utilization: f64,
    pub(crate) took: Duration,
}

/// A log that is to be compacted now.
struct Job {
    place: Place,
    partition: Arc<Partition>,
    home: Arc<Home>,
    dirty: Dirty,
}

/// Whether to look for the next log at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    Done,
    /// Nothing has come of it: the same log might be chosen again and again.
    InVain,
}

impl Default for Cleaner {
    fn default() -> Cleaner {
        let now = Instant::now();
        Cleaner {
            state: Mutex::new(State {
                in_progress: BTreeSet::new(),
                uncleanable: BTreeMap::new(),
                room_needed: BTreeMap::new(),
                without_room: BTreeSet::new(),
                looked: now,
                stopped: false,
                seen: Seen::default(),
            }),
            owed: Mutex::new(Owed { bytes: 0.0, at: now }),
        }
    }
}

/// Goes on until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    if !broker.config().log_cleaner_enable {
        return;
    }
    let _ends = Ends(&broker.cleaner);
    let stopping = broker.stopping();
    tokio::pin!(stopping);
    let mut jobs = JoinSet::new();
    let mut set_aside = Vec::new();
    'running: loop {
        let threads = broker.config().log_cleaner_threads;
        while jobs.len() < threads && !broker.is_stopping() {
            let looking = {
                let broker = Arc::clone(&broker);
                task::spawn_blocking(move || broker.cleaner.next(&broker))
            };
            match looking.await {
                Ok(Some(job)) => {
                    let broker = Arc::clone(&broker);
                    jobs.spawn_blocking(move || broker.cleaner.clean(&broker, &job));
                }
                Ok(None) => break,
                Err(err) => {
                    error!(target: LOG, %err, "cannot search for logs to compact");
                    break;
                }
            }
        }
        // Zero is allowed, and must not keep a CPU busy.
        let backoff = broker.config().log_cleaner_backoff.max(BACKOFF_MIN);
        let backoff = tokio::time::sleep(backoff);
        tokio::pin!(backoff);
        loop {
            tokio::select! {
                Some(done) = jobs.join_next() => match done {
                    Ok(Turn::Done) => break,
                    Ok(Turn::InVain) => (),
                    Err(err) => {
                        error!(target: LOG, %err, "a compaction failed");
                        break;
                    }
                },
                () = &mut backoff => break,
                // A job may be stuck in that directory, and must not keep its thread from the others.
                () = broker.disks().next_hang(), if !jobs.is_empty() => {
                    set_aside.push(std::mem::take(&mut jobs));
                    break;
                }
                () = &mut stopping => break 'running,
            }
        }
    }
    for mut jobs in set_aside.into_iter().chain([jobs]) {
        while jobs.join_next().await.is_some() {}
    }
}

/// Notes when nothing is compacted any more, for whatever reason.
struct Ends<'a>(&'a Cleaner);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.state().stopped = true;
    }
}

impl Cleaner {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The dirtiest log that is due.
    fn next(&self, broker: &Broker) -> Option<Job> {
        let now = clock::now();
        let mut seen = Seen::default();
        let mut known = BTreeSet::new();
        let mut without_room = BTreeSet::new();
        let mut dirtiest: Option<Job> = None;
        let moving = broker.partitions().relocations();
        for partition in broker.partitions().all() {
            let home = Arc::clone(&partition.home());
            let config = home.log.config();
            if !config.compact {
                continue;
            }
            let place = Place::of(&partition, &home);
            known.insert(place.clone());
            let repairs = home.log.repair_count();
            if home.directory.is_offline()
                || home.directory.is_hung()
                || self.leaves_alone(&place, repairs)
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
            let cleaned = home.directory.cleaned_offset(&place.name);
            let dirty = match home.log.dirty(cleaned, partition.high_watermark(), now) {
                Ok(dirty) => dirty,
                Err(err) => {
                    self.failed(place, &err, (home.log.size(), repairs));
                    continue;
                }
            };
            seen.max_dirty_ratio = seen.max_dirty_ratio.max(dirty.ratio());
            seen.max_delay_ms = seen.max_delay_ms.max(dirty.overdue_ms);
            let dirtier = |job: &Job| job.dirty.ratio() < dirty.ratio();
            if !dirty.is_due(config.min_cleanable_dirty_ratio) {
                continue;
            }
            // One segment is copied at a time, and a disk that is low removes the replaced ones at once.
            let copy_max = (dirty.clean_bytes + dirty.dirty_bytes).min(config.segment_bytes.into());
            let copy_bytes = self.state().room_needed.get(&place).map_or(0, |it| copy_max.min(*it));
            if !has_room(&home, copy_bytes) {
                if !self.state().without_room.contains(&place) {
                    warn!(target: LOG, log = place.name, copy_bytes, "compaction waits until the disk has room for its copy");
                }
                without_room.insert(place);
            } else if dirtiest.as_ref().is_none_or(dirtier) {
                dirtiest = Some(Job { place, partition, home, dirty });
            }
        }
        let mut state = self.state();
        state.uncleanable.retain(|place, _| known.contains(place));
        state.room_needed.retain(|place, _| known.contains(place));
        state.without_room = without_room;
        state.looked = Instant::now();
        state.seen.max_dirty_ratio = seen.max_dirty_ratio;
        state.seen.max_delay_ms = seen.max_delay_ms;
        if let Some(job) = &dirtiest {
            state.in_progress.insert(job.place.clone());
        }
        dirtiest
    }

    fn leaves_alone(&self, place: &Place, repairs: u64) -> bool {
        let mut state = self.state();
        if state.uncleanable.get(place).is_some_and(|(_, before)| *before != repairs) {
            state.uncleanable.remove(place);
        }
        state.in_progress.contains(place) || state.uncleanable.contains_key(place)
    }

    fn clean(&self, broker: &Broker, job: &Job) -> Turn {
        let settings = settings(&broker.config());
        let started = Instant::now();
        let left = (job.dirty.dirty_bytes, job.home.log.repair_count());
        job.home.log.set_keeps_tombstones(is_being_copied(&broker.image(), &job.partition));
        let free_bytes = job.home.directory.known_space().map_or(0, |it| it.usable);
        let mut has_run_out = false;
        let mut pace = |bytes| {
            has_run_out = !has_room(&job.home, 0);
            if has_run_out { Flow::Stop } else { self.pace(broker, job, bytes) }
        };
        let mut compact = || {
            let log = &job.home.log;
            log.compact(&job.dirty, &settings, clock::now(), &mut pace)
        };
        // A panic leaves only a half-written copy, which the next start deletes.
        let done = panic::catch_unwind(AssertUnwindSafe(&mut compact));
        let turn = match done {
            Ok(Ok(done)) => self.finished(job, &done, started.elapsed()),
            Ok(Err(err)) if err.kind() == Kind::NoRoom => {
                has_run_out = true;
                Turn::InVain
            }
            Ok(Err(err)) => {
                self.failed(job.place.clone(), &err, left);
                Turn::Done
            }
            Err(_) => {
                let why = "a panic, which was printed before";
                self.give_up(job.place.clone(), &why, left);
                Turn::Done
            }
        };
        let mut state = self.state();
        state.in_progress.remove(&job.place);
        if has_run_out {
            state.room_needed.insert(job.place.clone(), free_bytes)
        } else {
            state.room_needed.remove(&job.place)
        };
        turn
    }

    fn finished(&self, job: &Job, done: &Compacted, took: Duration) -> Turn {
        let Some(cleaned) = done.cleaned else {
            return Turn::InVain;
        };
        if done.records_without_key > 0 {
            warn!(
                target: LOG,
                log = job.place.name,
                records = done.records_without_key,
                "dropped records without a key from a compacted log"
            );
        }
        info!(
            target: LOG,
            log = job.place.name,
            from = job.dirty.first_dirty,
            to = cleaned,
            bytes_read = done.bytes_read,
            bytes_written = done.bytes_written,
            records_read = done.records_read,
            records_written = done.records_written,
            ms = took.as_millis(),
            "compacted"
        );
        let mut state = self.state();
        state.seen.recopy_ratio = match done.bytes_read {
            0 => 0.0,
            read => done.bytes_written as f64 / read as f64,
        };
        state.seen.map_utilization = done.map_utilization;
        state.seen.took = took;
        Turn::Done
    }

    /// Marks the log as uncleanable, unless the disk failed (the directory is then offline, which is logged) or retention has deleted
    /// the segment.
    fn failed(&self, place: Place, err: &Error, left: (u64, u64)) {
        if matches!(err, Error::Io { .. } | Error::Offline { .. } | Error::Gone { .. }) {
            return;
        }
        self.give_up(place, err, left);
    }

    fn give_up(&self, place: Place, err: &dyn fmt::Display, left: (u64, u64)) {
        error!(
            target: LOG,
            dir = %place.directory.display(),
            log = place.name,
            %err,
            "cannot compact a log; it stays as it is until the next start, or until it is repaired"
        );
        self.state().uncleanable.insert(place, left);
    }

    /// Keeps to `log.cleaner.io.max.bytes.per.second`, which may change while this waits.
    fn pace(&self, broker: &Broker, job: &Job, bytes: usize) -> Flow {
        let mut bytes = bytes as f64;
        loop {
            if broker.is_stopping() || job.is_off(broker) {
                return Flow::Stop;
            }
            let rate = broker.config().log_cleaner_io_max_bytes_per_second.max(1.0);
            let wait = {
                let mut owed = lock(&self.owed);
                owed.add(std::mem::take(&mut bytes), rate)
            };
            // Too short to be worth a turn of the scheduler: the next call pays for both.
            if wait < Duration::from_millis(1) {
                return Flow::Continue;
            }
            thread::sleep(wait.min(NAP));
        }
    }

    pub(crate) fn seen(&self) -> Seen {
        self.state().seen
    }

    pub(crate) fn since_last_look(&self) -> Duration {
        self.state().looked.elapsed()
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.state().stopped
    }

    /// Whether the cleaner has given up on a partition's log.
    pub(crate) fn is_uncleanable(&self, partition: &Partition) -> bool {
        let state = self.state();
        !state.uncleanable.is_empty()
            && (state.uncleanable).contains_key(&Place::of(partition, &partition.home()))
    }

    /// The number of uncleanable logs in a directory, and their uncompacted bytes.
    pub(crate) fn uncleanable(&self, directory: &Directory) -> (usize, u64) {
        let state = self.state();
        let here =
            state.uncleanable.iter().filter(|(place, _)| place.directory == directory.path());
        here.fold((0, 0), |(count, sum), (_, (bytes, _))| (count + 1, sum + bytes))
    }
}

impl Job {
    /// The log is deleted, or is moving to another directory.
    fn is_off(&self, broker: &Broker) -> bool {
        let moving = broker.partitions().relocations();
        self.home.log.name() != self.place.name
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

fn has_room(home: &Home, copy_bytes: u64) -> bool {
    let purpose = Purpose::Compact(home.log.class());
    home.directory.fits(purpose, copy_bytes)
}

/// Memory is for all threads together.
fn settings(config: &Config) -> Settings {
    let threads = config.log_cleaner_threads.max(1);
    Settings {
        map_bytes: config.log_cleaner_dedupe_buffer_size / threads as u64,
        map_load_factor: config.log_cleaner_io_buffer_load_factor,
        // One to read into and one to write from.
        buffer_bytes: config.log_cleaner_io_buffer_size / threads / 2,
        decompressed_max: memory::scaled(DECOMPRESSED_MAX),
    }
}
