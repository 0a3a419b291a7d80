//! Log directories whose file system hangs: calls neither return nor fail.
//!
//! A thread in such a call cannot be interrupted, so the node works around it:
//!
//! - The directory's partitions are suspended. They respond with KAFKA_STORAGE_ERROR, and nobody waits for their locks.
//! - Fetchers and periodic tasks are replaced, and connections that are stuck are closed. They may serve other directories too.
//! - Heartbeats report the directory, and the controller lets [other replicas take over](controller::decisions::disks). The same report
//!   names the directories that lack [room].
//! - A broker that cannot apply metadata reports that it cannot lead, and sends clients to the others for Metadata.
//! - A controller whose metadata directory hangs leaves the quorum to the others.
//!
//! All of this ends by itself when the calls return. This task makes no call to a disk, and takes no lock that is held across one.

mod room;
mod stall;

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
};

use controller::decisions::disks::{Report, State};
use network::{clock, task};
use storage::directory::{Directory, Progress};
use tokio::sync::watch;
use tracing::{error, info};

use self::{
    room::Room,
    stall::{SAMPLE_INTERVAL, Stall},
};
use super::Broker;

/// What the rest of the node knows of hangs.
#[derive(Default)]
pub(crate) struct Hangs {
    report: watch::Sender<Report>,
    /// Changes whenever a directory begins to hang.
    began: watch::Sender<()>,
    /// The active controller's newest metadata, by its last response to a heartbeat.
    newest_offset: AtomicI64,
    is_metadata_stale: AtomicBool,
}

impl Hangs {
    pub(super) fn watch_report(&self) -> watch::Receiver<Report> {
        self.report.subscribe()
    }

    pub(super) fn report(&self) -> Report {
        self.report.borrow().clone()
    }

    pub(super) fn note_newest_offset(&self, offset: i64) {
        self.newest_offset.store(offset, Relaxed);
    }

    /// Whether a hang keeps this broker from applying metadata that the others have. Clients must then ask those for leaders.
    pub(crate) fn is_metadata_stale(&self) -> bool {
        self.is_metadata_stale.load(Relaxed)
    }

    /// Returns when the next directory begins to hang. A task that waits for a disk must not be waited for any longer then.
    pub(crate) fn next(&self) -> impl Future<Output = ()> + use<> {
        let mut began = self.began.subscribe();
        async move {
            if began.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }
}

impl Broker {
    /// The log directories, and a controller's separate `metadata.log.dir`.
    pub(crate) fn all_directories(&self) -> impl Iterator<Item = &Arc<Directory>> {
        let directories = self.partitions().directories();
        let is_apart = |it: &&Arc<Directory>| directories.iter().all(|one| !Arc::ptr_eq(one, it));
        let separate = self.metadata_directory().filter(is_apart);
        directories.iter().chain(separate)
    }

    /// `None` on a node without a controller, which keeps the metadata in memory.
    fn metadata_directory(&self) -> Option<&Arc<Directory>> {
        Some(self.link().own()?.decisions().directory())
    }

    /// Samples the directories for as long as it is polled.
    pub(crate) async fn watch_for_hangs(self: &Arc<Self>) -> Infallible {
        let timeout = self.fixed_config().log_dir_hang_timeout;
        let directories = self.all_directories();
        let mut stalls: Vec<_> = directories
            .map(|it| (it, Stall::new(timeout), Room::default()))
            .collect();
        let mut applying = Stall::new(timeout);
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let mut states = Vec::new();
            for (directory, stall, room) in &mut stalls {
                let state = stall.sample(directory.progress());
                self.follow_state(directory, state);
                states.push((*directory, state.max(room.sample(self, directory))));
                let directory = Arc::clone(directory);
                drop(task::spawn_blocking(move || directory.probe()));
            }
            let any_hung = states.iter().any(|(_, state)| *state == State::Hung);
            if any_hung {
                self.connections.close_blocked();
            }
            let is_applying_stuck = applying.sample([self.applying(any_hung)]) == State::Hung;
            let is_stuck = is_applying_stuck || self.link().is_metadata_hung();
            let is_behind = self.applied_image().offset < self.hangs.newest_offset.load(Relaxed);
            self.hangs
                .is_metadata_stale
                .store(is_stuck && is_behind, Relaxed);
            let report = self.report_of(&states, is_applying_stuck);
            self.report_to_own_controller(&report);
            self.hangs.report.send_if_modified(|known| {
                let is_news = *known != report;
                *known = report;
                is_news
            });
        }
    }

    /// The progress of applying images. Only a hang counts as a reason, because opening many logs takes long too.
    fn applying(&self, any_hung: bool) -> Progress {
        let applied = self.partitions().applied_image().map_or(0, |it| it.offset);
        Progress {
            is_waiting: any_hung && applied < self.image().offset,
            returned: applied.unsigned_abs(),
        }
    }

    fn report_of(&self, states: &[(&Arc<Directory>, State)], is_applying_stuck: bool) -> Report {
        let is_metadata = |it| {
            self.metadata_directory()
                .is_some_and(|own| Arc::ptr_eq(own, it))
        };
        let metadata = states.iter().find(|(it, _)| is_metadata(it));
        let least = match metadata {
            _ if is_applying_stuck => State::CannotLead,
            Some((_, State::Hung)) => State::CannotLead,
            Some((_, State::Slow)) => State::Slow,
            _ => State::Healthy,
        };
        let of_logs = states.iter().take(self.partitions().directories().len());
        Report::new(of_logs.map(|(it, state)| (it.id(), least.max(*state))))
    }

    /// A node that is the whole quorum sends no heartbeats, but it may have other brokers.
    fn report_to_own_controller(self: &Arc<Self>, report: &Report) {
        let has_news = *report != Report::default() || *report != self.hangs.report();
        let can_decide = self.link().is_alone() && !self.link().is_metadata_hung();
        if has_news && can_decide && 1 < self.image().brokers.len() {
            let (broker, report) = (Arc::clone(self), report.clone());
            self.spawn(async move {
                if let Some(controller) = broker.link().own() {
                    // The next sample repeats it.
                    let _ = (controller.take_disk_report(broker.node_id(), broker.epoch(), report))
                        .await;
                }
            });
        }
    }

    fn follow_state(self: &Arc<Self>, directory: &Arc<Directory>, state: State) {
        let dir = directory.path().display();
        match (directory.is_hung(), state == State::Hung) {
            (false, true) => {
                error!(
                    %dir,
                    "the log directory hangs: no write has returned for {} ms (sordini.log.dir.hang.timeout.ms). Its partitions \
                     refuse requests, and healthy replicas take over. Check the file system and its device",
                    self.fixed_config().log_dir_hang_timeout.as_millis()
                );
                self.partitions().suspend(directory);
                self.hangs.began.send_replace(());
                let broker = Arc::clone(self);
                drop(task::spawn_blocking(move || {
                    broker.partitions().replace_fetchers()
                }));
            }
            (true, false) => {
                info!(%dir, "the log directory responds again");
                directory.set_hung(false);
                let broker = Arc::clone(self);
                drop(task::spawn_blocking(move || broker.unsuspend()));
            }
            _ => return,
        }
        if let Some(own) = self.link().own() {
            let voters = own.decisions().voters();
            voters.set_disk_hung(self.link().is_metadata_hung());
        }
    }

    /// Makes up for what was skipped while a directory hung.
    fn unsuspend(&self) {
        self.partitions().unsuspend(clock::now());
        for partition in self.partitions().all() {
            self.isr_updates.enqueue(&partition);
        }
        self.services.follow();
    }
}
