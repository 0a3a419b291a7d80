//! Finds damaged files in the log directories, and repairs them. `docs/repair.md` has the rules.
//!
//! Each directory has four tasks, so that a slow check delays no repair, and a disk that hangs delays no other disk.
//!
//! ```text
//! passes     check all logs, slowly
//! requests   check one topic at full speed, for an operator
//! repairs    check what readers suspect, and repair what any check has found
//! copies     copy the records of followers that have missed tombstones
//! replicas   the other replicas, as a repair or a copy reads them
//! backoff    the pause after either has failed
//! ```

mod backoff;
mod copies;
mod passes;
mod repairs;
mod replicas;
mod requests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use client::scrub::{ScrubProgress, ScrubStatus};
use futures_util::future::BoxFuture;
use host::Host;
use network::{clock, task};
use parking_lot::{Mutex, MutexGuard};
use replication::partition::Partition;
use serde::{Deserialize, Serialize};
use storage::{
    compaction::{PaceCallback, PaceDecision},
    directory::{Directory, space::WritePurpose},
    error::Error,
    log::SegmentFindings,
};
use tiering::Tiering;
use tokio::sync::Notify;
use tracing::{error, warn};
use uuid::Uuid;

use self::{copies::FailedCopy, repairs::PendingRepair};

/// The limit on the damaged files that a report names, and on the offset ranges of each file.
const NAMED_MAX: usize = 20;

/// A topic id, a partition index and a base offset.
type SegmentId = (Uuid, i32, i64);

pub struct Scrub(Vec<Arc<DirectoryScrubber>>);

/// The scrub of one log directory.
struct DirectoryScrubber {
    host: Arc<Host>,
    tiering: Option<Tiering>,
    directory: Arc<Directory>,
    repair_wanted: Arc<Notify>,
    copy_wanted: Arc<Notify>,
    check_requested: Notify,
    state: Mutex<ScrubberState>,
    /// Held while the scrub note is written.
    saving: Mutex<()>,
}

#[derive(Default)]
struct ScrubberState {
    note: ScrubNote,
    checked_bytes: u64,
    found: u64,
    repaired: u64,
    repairs: BTreeMap<SegmentId, PendingRepair>,
    /// The log that is being copied.
    copying: Option<SegmentId>,
    failed_copies: BTreeMap<SegmentId, FailedCopy>,
    has_waiting_copies: bool,
    /// The last requested check of each topic.
    requests: BTreeMap<Uuid, ScrubProgress>,
}

/// The state that outlasts a restart. Times are in ms since the epoch.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ScrubNote {
    /// The segment at which the pass in progress goes on.
    position: Option<SegmentId>,
    last_pass_ms: Option<i64>,
    next_pass_ms: i64,
    damaged: Vec<SegmentId>,
}

impl Scrub {
    pub fn new(host: &Arc<Host>, tiering: Option<&Tiering>) -> Self {
        let scrubber = |directory: &Arc<Directory>| DirectoryScrubber {
            host: Arc::clone(host),
            tiering: tiering.cloned(),
            directory: Arc::clone(directory),
            repair_wanted: Arc::default(),
            copy_wanted: Arc::default(),
            check_requested: Notify::new(),
            state: Mutex::default(),
            saving: Mutex::default(),
        };
        Self(host.partitions().directories().iter().map(scrubber).map(Arc::new).collect())
    }

    /// Returns when the broker stops, and no repair writes any more. The logs must be open.
    pub fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let tasks = self.0.iter().map(async |it| {
                it.blocking(DirectoryScrubber::resume).await;
                tokio::join!(it.run_passes(), it.run_requests(), it.run_repairs(), it.run_copies());
            });
            futures_util::future::join_all(tasks).await;
        })
    }

    /// Returns the partitions with a damaged segment, which another broker should lead, by topic id and index.
    pub fn damaged_logs(&self) -> BTreeSet<(Uuid, i32)> {
        let of = |it: &Arc<DirectoryScrubber>| {
            Vec::from_iter(it.state().repairs.keys().map(|&(id, index, _)| (id, index)))
        };
        self.0.iter().flat_map(of).collect()
    }

    pub fn statuses(&self) -> impl Iterator<Item = ScrubStatus> {
        self.0.iter().map(|it| {
            let state = it.state();
            ScrubStatus {
                directory: it.directory.path().display().to_string(),
                checked_bytes: state.checked_bytes,
                found: state.found,
                repaired: state.repaired,
                last_pass_ms: state.note.last_pass_ms,
                damaged_count: state.repairs.len(),
                damaged: state
                    .repairs
                    .values()
                    .take(NAMED_MAX)
                    .map(|it| it.damaged.clone())
                    .collect(),
            }
        })
    }
}

impl DirectoryScrubber {
    fn resume(&self) {
        let wanted = [&self.repair_wanted, &self.copy_wanted].map(Arc::clone);
        self.directory.when_segment_suspected(move || wanted.iter().for_each(|it| it.notify_one()));
        let note = self.directory.scrub_note().and_then(|it| serde_json::from_slice(&it).ok());
        let note: ScrubNote = note.unwrap_or_default();
        for &id in &note.damaged {
            self.partition(id).inspect(|it| it.log().mark_suspect(id.2));
        }
        self.state().note = note;
    }

    /// Checks a segment, and schedules its repair if it needs one. Returns `Ok(None)` if `pace` has stopped the check, or the segment has
    /// changed.
    fn check(
        &self,
        partition: &Partition,
        base_offset: i64,
        pace: PaceCallback<'_>,
    ) -> Result<Option<Arc<SegmentFindings>>, Error> {
        let mut pace = |bytes| {
            self.state().checked_bytes += bytes as u64;
            if self.stop_or_continue() == PaceDecision::Stop {
                PaceDecision::Stop
            } else {
                pace(bytes)
            }
        };
        let findings = match partition.log().scrub_segment(base_offset, clock::now(), &mut pace) {
            Ok(Some(findings)) => Arc::new(findings),
            Ok(None) | Err(Error::Gone { .. }) => return Ok(None),
            Err(err) => {
                if !self.directory.is_offline() && self.host.should_log_fault(&err.to_string()) {
                    warn!(partition = %partition.name(), base_offset, ?err, "cannot check a segment");
                }
                return Err(err);
            }
        };
        for path in &findings.rebuilt_files {
            warn!(path = %path.display(), "a damaged file was made again from the log");
            let mut state = self.state();
            (state.found, state.repaired) = (state.found + 1, state.repaired + 1);
        }
        match &findings.damaged_file {
            Some(path) => self.schedule_repair(partition, &findings, path),
            // An operator may have restored the file.
            None => self.note_repaired(partition, base_offset),
        }
        Ok(Some(findings))
    }

    fn save(&self) {
        let _one = self.saving.lock();
        let mut state = self.state();
        state.note.damaged = state.repairs.keys().copied().collect();
        let note = serde_json::to_vec(&state.note).expect("it has no map");
        drop(state);
        if !self.directory.is_hung() && self.directory.fits(WritePurpose::Produce, 0) {
            // A failure takes the directory offline, which is logged.
            let _ = self.directory.set_scrub_note(&note);
        }
    }

    /// Returns the directory's partitions, in the order of their ids.
    fn partitions(&self) -> Vec<Arc<Partition>> {
        let mut all = self.host.partitions().all();
        all.retain(|it| self.has(it));
        all.sort_by_key(|it| id_of(it, 0));
        all
    }

    fn partition(&self, (topic_id, index, _): SegmentId) -> Option<Arc<Partition>> {
        self.host.partitions().topic_by_id(topic_id)?.get(index).ok().filter(|it| self.has(it))
    }

    fn has(&self, partition: &Partition) -> bool {
        Arc::ptr_eq(&partition.location().directory, &self.directory)
    }

    fn stop_or_continue(&self) -> PaceDecision {
        if self.host.is_stopping() || self.directory.is_hung() || self.directory.is_offline() {
            PaceDecision::Stop
        } else {
            PaceDecision::Continue
        }
    }

    async fn blocking(self: &Arc<Self>, work: fn(&Self)) {
        let scrubber = Arc::clone(self);
        if let Err(err) = task::spawn_blocking(move || work(&scrubber)).await {
            error!(%err, "a task of the scrub failed");
        }
    }

    fn state(&self) -> MutexGuard<'_, ScrubberState> {
        self.state.lock()
    }
}

fn id_of(partition: &Partition, base_offset: i64) -> SegmentId {
    (partition.name().topic_id, partition.name().index, base_offset)
}
