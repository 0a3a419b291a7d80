//! The task that watches the free space of a file system. Each has its own, so that none waits for another disk.
//!
//! When space is low it frees what is due to go anyway, in this order: deleted segments, deleted topics (the oldest first), and
//! segments that are past their retention. It deletes no other record. [`storage::directory::space`] says which writes are refused.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use config::{Config, TopicChange};
use host::Host;
use network::{clock, task};
use replication::partition::Partition;
use storage::{
    directory::{
        Directory,
        space::{LogClass, MeteredDisk, SpaceTracker},
    },
    disk::Disk,
};
use tokio::{sync::Notify, task::JoinHandle};
use tracing::{error, info, warn};

const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_WHILE_LOW: Duration = Duration::from_millis(250);

/// While space is low, retention runs this often, and takes at most a tenth of the time.
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);
const RETENTION_PAUSE_FACTOR: u32 = 9;

/// The ballast is enough for a stop and a start: they write checkpoints and metadata, and a few blocks for each log.
const BALLAST_BYTES: u64 = 4 << 20;
const BALLAST_BYTES_PER_LOG: u64 = 16 << 10;

struct SpaceWatcher {
    host: Arc<Host>,
    file_system: Arc<SpaceTracker>,
    /// The open log directories on the file system.
    directories: Vec<Arc<Directory>>,
    retention_due: Instant,
    /// The tasks that create the logs for which there was no room. A stop waits for them.
    log_creations: Vec<JoinHandle<()>>,
    /// Whether the broker has last logged that the directory is full.
    was_full: bool,
    was_exhausted: bool,
}

/// Returns the disk through which the node writes to all its directories. The call blocks.
pub fn open(disk: Arc<dyn Disk>, config: &Config) -> Arc<MeteredDisk> {
    let topics = config.clone();
    let classify = move |log: &str| match log.rsplit_once('-') {
        Some((controller::metadata::log::TOPIC, _)) => LogClass::Metadata,
        Some((topic, _)) if topics.internal_topic(topic).is_some() => LogClass::Internal,
        _ => LogClass::Records,
    };
    let roots = config.all_dirs().cloned();
    let reserve = config.log_dir_reserve_bytes;
    Arc::new(MeteredDisk::new(disk, roots, reserve, Box::new(classify)))
}

/// Starts the tasks, which go on until the broker stops.
pub fn watch(host: &Arc<Host>, spaces: &MeteredDisk) -> Vec<JoinHandle<()>> {
    let start = |file_system: &Arc<SpaceTracker>| {
        let is_here =
            |it: &&Arc<Directory>| file_system.roots().iter().any(|root| root == it.path());
        let directories = host.partitions().directories().iter();
        let watcher = SpaceWatcher {
            host: Arc::clone(host),
            file_system: Arc::clone(file_system),
            directories: directories.filter(is_here).cloned().collect(),
            retention_due: Instant::now(),
            log_creations: Vec::new(),
            was_full: false,
            was_exhausted: false,
        };
        task::spawn(watcher.run())
    };
    spaces.file_systems().iter().map(start).collect()
}

fn partitions_in(host: &Host, directories: &[Arc<Directory>]) -> Vec<Arc<Partition>> {
    let mut partitions = host.partitions().all();
    partitions.retain(|partition| {
        let directory = &partition.location().directory;
        !directory.is_offline() && directories.iter().any(|it| Arc::ptr_eq(it, directory))
    });
    partitions
}

impl SpaceWatcher {
    async fn run(mut self) {
        let host = Arc::clone(&self.host);
        let file_system = Arc::clone(&self.file_system);
        let low = Arc::new(Notify::new());
        file_system.when_low({
            let low = Arc::clone(&low);
            move || low.notify_one()
        });
        loop {
            let turn = task::spawn_blocking(move || {
                self.turn();
                self
            });
            self = match turn.await {
                Ok(watcher) => watcher,
                Err(err) => return error!(%err, "free space is not measured any more"),
            };
            let interval = if file_system.is_low() || file_system.is_full() {
                INTERVAL_WHILE_LOW
            } else {
                INTERVAL
            };
            let woken = tokio::time::timeout(interval, low.notified());
            if host.until_stop(woken).await.is_none() {
                break;
            }
        }
        for log_creation in self.log_creations {
            // The task only waits, and cannot panic.
            let _ = log_creation.await;
        }
    }

    fn turn(&mut self) {
        self.file_system.tick();
        if self.is_low() {
            self.remove_deleted_segments();
            self.remove_deleted_topics();
        }
        self.file_system.note_reclaimed();
        if self.file_system.is_low() {
            self.apply_retention();
        }
        let logs = self.directories.iter().map(|it| it.open_logs_except(""));
        let ballast = BALLAST_BYTES + BALLAST_BYTES_PER_LOG * logs.sum::<usize>() as u64;
        self.file_system.resize_ballast(ballast);
        self.log_changes();
        if self.file_system.should_retry_new_logs() {
            // The logs are created on another thread, because that may wait for another disk.
            let host = Arc::clone(&self.host);
            let begin = move || host.partitions().create_postponed_logs(clock::now());
            self.log_creations.retain(|it| !it.is_finished());
            let begun = task::spawn_blocking(begin);
            // A panic has been printed.
            self.log_creations.push(task::spawn(async { drop(begun.await) }));
        }
    }

    /// Measures the free space, and returns whether it is low.
    fn is_low(&self) -> bool {
        if self.file_system.measure().is_err() {
            for directory in self.online() {
                // A failure of this call takes the directory offline, which is logged.
                let _ = directory.space();
            }
            return false;
        }
        self.file_system.is_low()
    }

    fn remove_deleted_segments(&self) {
        for log in self.online().flat_map(|it| it.pending_logs()) {
            // Fails if the log was removed meanwhile, or if the directory goes offline, which is logged.
            let _ = log.remove_deleted(i64::MAX);
        }
    }

    fn remove_deleted_topics(&self) {
        let partitions = self.host.partitions();
        let mut left: Vec<&Arc<Directory>> = self.online().collect();
        while !left.is_empty() && !self.host.is_stopping() {
            left.retain(|it| self.is_low() && partitions.remove_oldest_deleted(it));
        }
    }

    /// Applies retention early. DeleteRecords and a shorter retention then free their space in seconds, and not after
    /// `log.retention.check.interval.ms`.
    fn apply_retention(&mut self) {
        let started = Instant::now();
        if started < self.retention_due || !self.is_low() {
            return;
        }
        let config = self.host.fixed_config();
        let mut deleted = 0;
        for partition in partitions_in(&self.host, &self.directories) {
            if config.topic_allows(&partition.name().topic, TopicChange::ApplyRetention)
                && !self.host.is_stopping()
            {
                // The periodic run logs the errors that last.
                deleted += partition.apply_retention(clock::now()).unwrap_or(0);
            }
        }
        let pause = RETENTION_INTERVAL.max(started.elapsed() * RETENTION_PAUSE_FACTOR);
        self.retention_due = Instant::now() + pause;
        if 0 < deleted {
            self.remove_deleted_segments();
            self.is_low();
        }
    }

    fn log_changes(&mut self) {
        let file_system = &self.file_system;
        let is_full = file_system.is_full();
        let is_exhausted = file_system.is_refusing_internal_writes();
        if (is_full, is_exhausted) == (self.was_full, self.was_exhausted) {
            return;
        }
        let paths = file_system.roots().iter().map(|it| Path::to_string_lossy(it));
        let dir = paths.collect::<Vec<_>>().join(",");
        let free_bytes = file_system.space().map_or(0, |it| it.usable);
        if is_full && !self.was_full {
            warn!(
                dir,
                free_bytes,
                reserve_bytes = file_system.reserve_bytes(),
                resume_bytes = file_system.resume_bytes(),
                "the disk is full: producers are refused, to keep sordini.log.dir.reserve.bytes free. Delete a topic, shorten a \
                 retention or enlarge the disk. Writes resume by themselves when resume_bytes are free"
            );
        }
        if is_exhausted && !self.was_exhausted {
            warn!(
                dir,
                free_bytes,
                "the disk's reserve is used up: offset commits and transactions are refused too. Topics can still be \
                 deleted"
            );
        } else if !is_exhausted && self.was_exhausted && is_full {
            info!(dir, free_bytes, "offset commits and transactions resume");
        }
        if !is_full && self.was_full {
            info!(dir, free_bytes, "the disk has room again: writes resume");
        }
        self.was_full = is_full;
        self.was_exhausted = is_exhausted;
    }

    fn online(&self) -> impl Iterator<Item = &Arc<Directory>> {
        self.directories.iter().filter(|it| !it.is_offline())
    }
}
