//! The repairs of a directory, one at a time. One that fails is repeated for as long as its segment exists.

use std::{
    collections::btree_map::Entry,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use client::scrub::DamagedFile;
use network::clock;
use replication::partition::Partition;
use storage::{
    compaction::PaceDecision,
    log::{RepairError, RepairSource, SegmentFindings},
};
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::{DirectoryScrubber, NAMED_MAX, SegmentId, backoff, id_of, replicas::RemoteReplica};

/// Readers wait this long for a repair whose source replica is away. Then they get CORRUPT_MESSAGE.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct PendingRepair {
    pub(super) damaged: DamagedFile,
    /// Readers no longer wait for this repair.
    pub(super) has_failed: bool,
    findings: Arc<SegmentFindings>,
    found_at: Instant,
    due_at: Instant,
}

impl DirectoryScrubber {
    pub(super) async fn run_repairs(self: &Arc<Self>) {
        loop {
            self.blocking(Self::repair_all).await;
            let due_at = self.state().repairs.values().map(|it| it.due_at).min();
            let wait =
                due_at.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()));
            // Each retry of a client signals its damage again.
            let is_due = async {
                tokio::join!(timeout(wait, self.repair_wanted.notified()), sleep(backoff::MIN))
            };
            if self.host.until_stop(is_due).await.is_none() {
                return;
            }
        }
    }

    pub(super) fn schedule_repair(
        &self,
        partition: &Partition,
        findings: &Arc<SegmentFindings>,
        path: &Path,
    ) {
        let offsets =
            findings.damaged_offsets().filter(|it| !it.is_empty()).take(NAMED_MAX).collect();
        let (mut state, findings, now) = (self.state(), Arc::clone(findings), Instant::now());
        match state.repairs.entry(id_of(partition, findings.base_offset())) {
            Entry::Occupied(mut known) => {
                (known.get_mut().findings, known.get_mut().damaged.offsets) = (findings, offsets)
            }
            Entry::Vacant(entry) => {
                let topic = partition.name().topic.to_string();
                let path = path.display().to_string();
                let damaged = DamagedFile { topic, path, offsets, reason: None };
                warn!(partition = %partition.name(), "{damaged}; the repair begins");
                entry.insert(PendingRepair {
                    damaged,
                    has_failed: false,
                    findings,
                    found_at: now,
                    due_at: now,
                });
                state.found += 1;
                drop(state);
                self.save();
                self.repair_wanted.notify_one();
            }
        }
    }

    fn repair_all(&self) {
        for partition in self
            .partitions()
            .into_iter()
            .take_while(|_| self.stop_or_continue() == PaceDecision::Continue)
        {
            for base_offset in partition.log().take_suspects() {
                let is_known = self.state().repairs.contains_key(&id_of(&partition, base_offset));
                if !is_known
                    && let Ok(Some(findings)) =
                        self.check(&partition, base_offset, &mut |_| PaceDecision::Continue)
                {
                    findings.release_cache_if_intact();
                }
            }
            // The log has already logged which offsets are lost.
            self.state().found += u64::from(partition.log().take_lost_end());
        }
        let due = |(id, it): (&SegmentId, &PendingRepair)| {
            (it.due_at <= Instant::now()).then(|| (*id, Arc::clone(&it.findings)))
        };
        let due = Vec::from_iter(self.state().repairs.iter().filter_map(due));
        for (id, findings) in due {
            match self.partition(id) {
                None => self.end_repair(id),
                Some(_) if self.stop_or_continue() == PaceDecision::Stop => (),
                // The copy holds the log for long, and replaces the segment too.
                Some(partition) if self.state().copying == Some(id_of(&partition, 0)) => (),
                Some(partition) => {
                    self.repair(&partition, &findings);
                    self.publish_failures(&partition);
                }
            }
        }
    }

    /// Tells the partition's readers for which files they need not wait.
    fn publish_failures(&self, partition: &Partition) {
        let of_log = id_of(partition, 0)..id_of(partition, i64::MAX);
        let state = self.state();
        let failed = state.repairs.range(of_log).filter(|(_, it)| it.has_failed);
        let files = failed.map(|(_, it)| it.damaged.path.clone().into());
        partition.set_failed_repairs(files.collect());
    }

    fn repair(&self, partition: &Arc<Partition>, findings: &SegmentFindings) {
        let id = id_of(partition, findings.base_offset());
        let name = partition.name();
        let remotes = self.replicas(partition);
        let replicas = Vec::from_iter(remotes.iter().map(|it| it as &dyn RepairSource));
        let outcome = partition
            .log()
            .repair(findings, &replicas, clock::now(), &mut |_| self.stop_or_continue());
        if let Err(RepairError::Stale) = outcome {
            match self.check(partition, id.2, &mut |_| PaceDecision::Continue) {
                _ if self.stop_or_continue() == PaceDecision::Stop => return,
                Ok(None) => return self.end_repair(id),
                Ok(Some(_)) | Err(_) => (),
            }
        }
        let Err(reason) = outcome else {
            return self.note_repaired(partition, id.2);
        };
        if let Some(repair) = self.state().repairs.get_mut(&id) {
            let age = repair.found_at.elapsed();
            let fetched_bytes = remotes.iter().map(RemoteReplica::fetched_bytes).sum();
            repair.due_at = Instant::now() + backoff::pause(age, fetched_bytes);
            repair.damaged.reason = Some(reason.to_string());
            if !repair.has_failed && (matches!(reason, RepairError::NoCopy) || TIMEOUT < age) {
                repair.has_failed = true;
                error!(partition = %name, "{}. The broker keeps trying; see docs/repair.md", repair.damaged);
            }
        }
    }

    /// Ends the repair of a segment that is intact, if it has one.
    pub(super) fn note_repaired(&self, partition: &Partition, base_offset: i64) {
        let mut state = self.state();
        if state.repairs.remove(&id_of(partition, base_offset)).is_none() {
            return;
        }
        state.repaired += 1;
        drop(state);
        info!(partition = %partition.name(), base_offset, "a damaged segment is repaired");
        self.publish_failures(partition);
        self.save();
    }

    fn end_repair(&self, id: SegmentId) {
        self.state().repairs.remove(&id);
        self.save();
    }
}
