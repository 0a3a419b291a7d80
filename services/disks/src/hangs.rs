//! Log directories whose file system hangs: calls neither return nor fail.
//!
//! A thread in such a call cannot be interrupted, so the node works around it:
//!
//! - The directory's partitions are suspended. They respond with KAFKA_STORAGE_ERROR, and no request waits for their locks.
//! - Fetchers and periodic tasks are replaced, and connections that are stuck are closed. They may serve other directories too.
//! - Heartbeats report the directory, and the controller lets [other replicas take over](controller::decisions::disks). The same report
//!   names the directories that lack [room](super::room).
//! - A broker that cannot apply metadata reports that it cannot lead, and sends clients to the others for Metadata.
//! - A controller whose metadata directory hangs leaves the quorum to the others.
//!
//! All of this ends by itself when the calls return. This task makes no call to a disk, and takes no lock that is held across one.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use cluster::PartitionKey;
use controller::decisions::disks::{DiskHealthReport, DiskState};
use network::{clock, task};
use storage::directory::{CallProgress, Directory};
use tracing::{error, info};

use super::{
    Disks,
    room::FullnessSampler,
    stall::{SAMPLE_INTERVAL, StallDetector},
};

impl Disks {
    /// Samples the directories for as long as it is polled.
    ///
    /// `while_hung` runs after each sample that finds a hang. `resume` runs on a blocking thread when a hang has ended, and makes up for
    /// what the broker has skipped.
    pub async fn watch_for_hangs(
        &self,
        damaged_logs: impl Fn() -> BTreeSet<PartitionKey>,
        while_hung: impl Fn(),
        resume: impl Fn() + Clone + Send + 'static,
    ) -> ! {
        let timeout = self.host.fixed_config().log_dir_hang_timeout;
        let directories = self.all_directories();
        let mut stalls: Vec<_> = directories
            .map(|it| (it, StallDetector::new(timeout), FullnessSampler::default()))
            .collect();
        let mut applying = StallDetector::new(timeout);
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let mut states = Vec::new();
            for (directory, stall, room) in &mut stalls {
                let state = stall.sample(directory.call_progress());
                self.follow_state(directory, state, &resume);
                states.push((*directory, state.max(room.sample(&self.host, directory))));
                let directory = Arc::clone(directory);
                drop(task::spawn_blocking(move || directory.probe()));
            }
            let any_hung = states.iter().any(|(_, state)| *state == DiskState::Hung);
            if any_hung {
                while_hung();
            }
            let is_applying_stuck = applying.sample([self.applying(any_hung)]) == DiskState::Hung;
            let is_stuck = is_applying_stuck || self.host.link().is_metadata_hung();
            let is_behind = self.host.applied_image().offset < self.newest_offset.load(Relaxed);
            self.is_metadata_stale.store(is_stuck && is_behind, Relaxed);
            let report = self.report_of(&states, is_applying_stuck).with_damaged(damaged_logs());
            self.report_to_own_controller(&report);
            self.report.send_if_modified(|known| {
                let is_news = *known != report;
                *known = report;
                is_news
            });
        }
    }

    /// Returns the progress of applying metadata images. A delay counts as waiting only while a directory hangs, because opening many logs
    /// takes long too.
    fn applying(&self, any_hung: bool) -> CallProgress {
        let applied = self.host.partitions().applied_image().map_or(0, |it| it.offset);
        CallProgress {
            is_waiting: any_hung && applied < self.host.image().offset,
            returned: applied.unsigned_abs(),
        }
    }

    fn report_of(
        &self,
        states: &[(&Arc<Directory>, DiskState)],
        is_applying_stuck: bool,
    ) -> DiskHealthReport {
        let is_metadata = |it| self.metadata_directory().is_some_and(|own| Arc::ptr_eq(own, it));
        let metadata = states.iter().find(|(it, _)| is_metadata(it));
        let least = match metadata {
            _ if is_applying_stuck => DiskState::CannotLead,
            Some((_, DiskState::Hung)) => DiskState::CannotLead,
            Some((_, DiskState::Slow)) => DiskState::Slow,
            _ => DiskState::Healthy,
        };
        let of_logs = states.iter().take(self.host.partitions().directories().len());
        DiskHealthReport::new(of_logs.map(|(it, state)| (it.id(), least.max(*state))))
    }

    /// Passes the report to this node's controller if that is the whole quorum. Such a node sends no heartbeats, but its cluster may have
    /// other brokers.
    fn report_to_own_controller(&self, report: &DiskHealthReport) {
        let has_news = *report != DiskHealthReport::default() || *report != self.report();
        let can_decide = self.host.link().is_alone() && !self.host.link().is_metadata_hung();
        if has_news && can_decide && 1 < self.host.image().brokers.len() {
            let host = Arc::clone(&self.host);
            let report = report.clone();
            self.host.spawn(async move {
                if let Some(controller) = host.link().own() {
                    // After a failure, the next sample repeats the report.
                    let _ =
                        (controller.take_disk_report(host.node_id(), host.epoch(), report)).await;
                }
            });
        }
    }

    fn follow_state(
        &self,
        directory: &Arc<Directory>,
        state: DiskState,
        resume: &(impl Fn() + Clone + Send + 'static),
    ) {
        let dir = directory.path().display();
        match (directory.is_hung(), state == DiskState::Hung) {
            (false, true) => {
                error!(
                    %dir,
                    "the log directory hangs: no write has returned for {} ms (sordini.log.dir.hang.timeout.ms). Its partitions \
                     refuse requests, and healthy replicas take over. Check the file system and its device",
                    self.host.fixed_config().log_dir_hang_timeout.as_millis()
                );
                self.host.partitions().suspend(directory);
                self.hang_began.send_replace(());
                let host = Arc::clone(&self.host);
                drop(task::spawn_blocking(move || host.partitions().replace_fetchers()));
            }
            (true, false) => {
                info!(%dir, "the log directory responds again");
                directory.set_hung(false);
                let host = Arc::clone(&self.host);
                let resume = resume.clone();
                drop(task::spawn_blocking(move || {
                    host.partitions().unsuspend(clock::now());
                    resume();
                }));
            }
            _ => return,
        }
        if let Some(own) = self.host.link().own() {
            let voters = own.decisions().voters();
            voters.set_disk_hung(self.host.link().is_metadata_hung());
        }
    }
}
