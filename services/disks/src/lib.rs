//! The health of the log directories: their free [`space`], calls that [hang](hangs), [`strays`], and the [`load`] for the balancer.

mod hangs;
mod load;
mod room;
pub mod scrub;
pub mod space;
mod stall;
mod strays;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
};

use balancer::load::StrayLog;
use controller::decisions::disks::DiskHealthReport;
use host::Host;
use parking_lot::Mutex;
use storage::directory::Directory;
use tokio::sync::{Notify, watch};

pub struct Disks {
    host: Arc<Host>,
    /// The hung and full directories, for the heartbeats.
    report: watch::Sender<DiskHealthReport>,
    /// Signals each time that a directory begins to hang.
    hang_began: watch::Sender<()>,
    /// The offset of the active controller's newest metadata, according to its last response to a heartbeat.
    newest_offset: AtomicI64,
    is_metadata_stale: AtomicBool,
    /// Notified when the active controller requests a report of the load.
    load_wanted: Notify,
    /// The stray logs, as they were last measured.
    strays: Mutex<Vec<StrayLog>>,
}

impl Disks {
    pub fn new(host: &Arc<Host>) -> Self {
        Self {
            host: Arc::clone(host),
            report: watch::Sender::default(),
            hang_began: watch::Sender::default(),
            newest_offset: AtomicI64::default(),
            is_metadata_stale: AtomicBool::default(),
            load_wanted: Notify::new(),
            strays: Mutex::default(),
        }
    }

    /// Returns the log directories, and a controller's separate `metadata.log.dir`.
    pub fn all_directories(&self) -> impl Iterator<Item = &Arc<Directory>> {
        let directories = self.host.partitions().directories();
        let is_apart = |it: &&Arc<Directory>| directories.iter().all(|one| !Arc::ptr_eq(one, it));
        let separate = self.metadata_directory().filter(is_apart);
        directories.iter().chain(separate)
    }

    pub fn report(&self) -> DiskHealthReport {
        self.report.borrow().clone()
    }

    pub fn watch_report(&self) -> watch::Receiver<DiskHealthReport> {
        self.report.subscribe()
    }

    pub fn note_newest_offset(&self, offset: i64) {
        self.newest_offset.store(offset, Relaxed);
    }

    pub fn note_load_wanted(&self) {
        self.load_wanted.notify_one();
    }

    /// Whether a hang keeps this broker from applying metadata that the others have. Clients must then get the leaders from those.
    pub fn is_metadata_stale(&self) -> bool {
        self.is_metadata_stale.load(Relaxed)
    }

    /// Returns when the next directory begins to hang. A caller then stops waiting for any task that uses a disk.
    pub fn next_hang(&self) -> impl Future<Output = ()> + use<> {
        let mut began = self.hang_began.subscribe();
        async move {
            if began.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Returns the directory of the metadata log, or `None` on a node without a controller, which keeps the metadata in memory.
    fn metadata_directory(&self) -> Option<&Arc<Directory>> {
        Some(self.host.link().own()?.decisions().directory())
    }
}
