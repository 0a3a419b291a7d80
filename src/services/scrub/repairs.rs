//! The repairs of a directory, one at a time. One that fails is repeated for as long as its segment exists.

use std::{
    collections::btree_map::Entry,
    sync::Arc,
    time::{Duration, Instant},
};

use client::scrub::Damaged;
use network::clock;
use replication::partition::Partition;
use storage::{
    compaction::Flow,
    log::{Findings, Replica, Unrepaired},
};
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::{NAMED_MAX, Scrubber, SegmentId, id_of};

const LOG: &str = "sordini::scrub";

/// The pause before the next attempt is as long as the repair has taken so far, within these bounds.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Readers wait for so long for a replica that is away. Then they get CORRUPT_MESSAGE.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Repair {
    pub(super) damaged: Damaged,
    /// Readers no longer wait for it.
    pub(super) has_failed: bool,
    findings: Arc<Findings>,
    found_at: Instant,
    due_at: Instant,
}

impl Scrubber {
    pub(super) async fn run_repairs(self: &Arc<Self>) {
        loop {
            self.blocking(Self::repair_all).await;
            let due_at = self.state().repairs.values().map(|it| it.due_at).min();
            let wait = due_at.map_or(Duration::MAX, |it| {
                it.saturating_duration_since(Instant::now())
            });
            // Each retry of a client signals its damage again.
            let is_due = async {
                tokio::join!(
                    timeout(wait, self.repair_wanted.notified()),
                    sleep(BACKOFF_MIN)
                )
            };
            if self.host.until_stop(is_due).await.is_none() {
                return;
            }
        }
    }

    pub(super) fn schedule_repair(&self, partition: &Partition, findings: &Arc<Findings>) {
        let Some(path) = &findings.damaged_file else {
            return;
        };
        let offsets = findings
            .damaged_offsets()
            .filter(|it| !it.is_empty())
            .take(NAMED_MAX)
            .collect();
        let (mut state, findings, now) = (self.state(), Arc::clone(findings), Instant::now());
        match state
            .repairs
            .entry(id_of(partition, findings.base_offset()))
        {
            Entry::Occupied(mut known) => {
                (known.get_mut().findings, known.get_mut().damaged.offsets) = (findings, offsets)
            }
            Entry::Vacant(entry) => {
                let (topic, path) = (
                    partition.name().topic.to_string(),
                    path.display().to_string(),
                );
                let damaged = Damaged {
                    topic,
                    path,
                    offsets,
                    reason: None,
                };
                warn!(target: LOG, partition = %partition.name(), "{damaged}; the repair begins");
                entry.insert(Repair {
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
        self.state()
            .failed_copies
            .retain(|_, due_at| Instant::now() < *due_at);
        for partition in self
            .partitions()
            .into_iter()
            .take_while(|_| self.flow() == Flow::Continue)
        {
            for base_offset in partition.log().take_suspects() {
                let is_known = self
                    .state()
                    .repairs
                    .contains_key(&id_of(&partition, base_offset));
                if !is_known
                    && let Ok(Some(findings)) =
                        self.check(&partition, base_offset, &mut |_| Flow::Continue)
                {
                    findings.release_cache_if_intact();
                }
            }
            self.copy_if_outdated(&partition);
        }
        let due = |(id, it): (&SegmentId, &Repair)| {
            (it.due_at <= Instant::now()).then(|| (*id, Arc::clone(&it.findings)))
        };
        let due = Vec::from_iter(self.state().repairs.iter().filter_map(due));
        for (id, findings) in due {
            match self.partition(id) {
                None => self.end_repair(id),
                Some(_) if self.flow() == Flow::Stop => (),
                Some(partition) => {
                    self.repair(&partition, &findings);
                    let of_log = id_of(&partition, 0)..id_of(&partition, i64::MAX);
                    let state = self.state();
                    let failed = state.repairs.range(of_log).filter(|(_, it)| it.has_failed);
                    partition.set_failed_repairs(
                        failed
                            .map(|(_, it)| it.damaged.path.clone().into())
                            .collect(),
                    );
                }
            }
        }
    }

    fn repair(&self, partition: &Arc<Partition>, findings: &Findings) {
        let (id, name, replicas) = (
            id_of(partition, findings.base_offset()),
            partition.name(),
            self.replicas(partition),
        );
        let replicas = Vec::from_iter(replicas.iter().map(|it| it as &dyn Replica));
        let mut outcome = partition
            .log()
            .repair(findings, &replicas, clock::now(), &mut |_| self.flow());
        if let Err(Unrepaired::Stale) = outcome {
            match self.check(partition, id.2, &mut |_| Flow::Continue) {
                _ if self.flow() == Flow::Stop => return,
                Ok(None) => return self.end_repair(id),
                Ok(Some(findings)) if findings.damaged_file.is_none() => outcome = Ok(()),
                Ok(Some(_)) | Err(_) => (),
            }
        }
        let Err(reason) = outcome else {
            info!(target: LOG, partition = %name, base_offset = id.2, "a damaged segment is repaired");
            self.state().repaired += 1;
            return self.end_repair(id);
        };
        if let Some(repair) = self.state().repairs.get_mut(&id) {
            let age = repair.found_at.elapsed();
            repair.due_at = Instant::now() + age.clamp(BACKOFF_MIN, BACKOFF_MAX);
            repair.damaged.reason = Some(reason.to_string());
            if !repair.has_failed && (matches!(reason, Unrepaired::NoCopy) || TIMEOUT < age) {
                repair.has_failed = true;
                error!(target: LOG, partition = %name, "{}. The broker keeps trying; see docs/repair.md", repair.damaged);
            }
        }
    }

    fn end_repair(&self, id: SegmentId) {
        self.state().repairs.remove(&id);
        self.save();
    }

    /// The follower's next fetch signals again if this fails.
    fn copy_if_outdated(&self, partition: &Arc<Partition>) {
        let (id, began) = (id_of(partition, 0), Instant::now());
        // A move to another directory keeps the segments until it ends.
        let is_moving = || {
            self.host
                .partitions()
                .relocations()
                .iter()
                .any(|it| Arc::ptr_eq(it.partition(), partition))
        };
        let Some(purge) = partition
            .take_missed_purge()
            .filter(|_| !is_moving() && !self.state().failed_copies.contains_key(&id))
        else {
            return;
        };
        let (name, log, leader) = (
            partition.name(),
            partition.log(),
            self.replica(partition, Some(purge.leader)),
        );
        let outcome = log.copy_anew(&leader, clock::now(), &mut |_| self.flow());
        if outcome.is_err() {
            self.state()
                .failed_copies
                .insert(id, Instant::now() + began.elapsed());
        }
        match outcome {
            Ok(end) if Arc::ptr_eq(&log, &partition.log()) && end == log.end_offset() => {
                partition.note_copied_after(purge);
                info!(target: LOG, partition = %name, "the replica may have missed tombstones, so it has copied its records anew");
            }
            Err(err)
                if self.flow() == Flow::Continue
                    && self.host.is_new_fault(&format!("{name}: {err}")) =>
            {
                warn!(target: LOG, partition = %name, %err, "the replica may have missed tombstones, and cannot copy its records anew yet");
            }
            Ok(_) | Err(_) => (),
        }
    }
}
