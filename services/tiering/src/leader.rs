//! One round of tiering on a partition's leader: it repairs the log start offset, deletes expired segments, and copies new ones.

use std::{ops::ControlFlow, sync::Arc};

use network::clock;
use replication::partition::{FetchIsolation, Partition};
use storage::log::{LocalSegment, Log};
use tiered::{
    copying,
    deletion::{self, DeletionVerdict},
    index::RemoteIndex,
    lineage::Lineage,
    retention::RemoteRetention,
    segment::{PartitionId, RemoteSegment, SegmentState},
};

use super::{
    Error, Result, Tiering, copied_end, id_of, lineage_of, repair::raise_start_offset,
    segment_deletion, stats::TieringGauges, stop_if,
};

/// The most segments that a round copies, so that retention runs in between.
const COPIES_MAX: usize = 16;

/// No copy begins while this many failed ones could not be deleted. Each would add records to the metadata topic.
const FAILED_COPIES_MAX: usize = 8;

/// The work of one round.
struct RoundPlan {
    leader_epoch: i32,
    lineage: Lineage,
    /// Segments that have expired, and those whose deletion has begun.
    to_delete: Vec<RemoteSegment>,
    /// Unfinished copies whose records are in finished ones. They are deleted unless they have a manifest.
    replaced: Vec<RemoteSegment>,
    /// How many of `to_delete` are failed copies that must be repeated.
    failed_copies: usize,
    to_copy: Vec<LocalSegment>,
    gauges: TieringGauges,
}

impl Tiering {
    /// Runs rounds until one has nothing to do, or fails.
    pub(super) async fn lead(self, partition: Arc<Partition>) {
        while self.round(&partition).await {}
    }

    /// Returns whether the round has copied or deleted segments.
    async fn round(&self, partition: &Arc<Partition>) -> bool {
        let planned = self.plan(partition).await;
        let Some(mut plan) = self.check("look for segments to copy or delete", partition, planned)
        else {
            return false;
        };
        for segment in plan.replaced.drain(..) {
            match self.remote.bucket.has_manifest(&segment).await {
                Ok(true) => (),
                Ok(false) => plan.to_delete.push(segment),
                // The next round tries again.
                Err(_) => break,
            }
        }
        plan.to_delete.truncate(segment_deletion::BATCH_MAX);
        let deleted = self.delete(&plan.to_delete).await;
        let is_deleted = self.check("delete remote segments", partition, deleted).is_some();
        if !is_deleted && FAILED_COPIES_MAX <= plan.failed_copies {
            return false;
        }
        for local in plan.to_copy.iter().take(COPIES_MAX) {
            let copied = self.copy(partition, plan.leader_epoch, &plan.lineage, local).await;
            if self.check("copy a segment to remote storage", partition, copied).is_none() {
                return false;
            }
        }
        !plan.to_copy.is_empty() || (is_deleted && !plan.to_delete.is_empty())
    }

    async fn plan(&self, partition: &Arc<Partition>) -> Result<RoundPlan> {
        let id = id_of(partition);
        let leader_epoch = partition.check_epoch(-1)?;
        let index = match self.current_index(id).await {
            Ok(index) => index,
            Err(err) => {
                // The backlog also grows while the metadata is unavailable. The outdated index serves only for these gauges.
                let index = self.remote.index();
                let partition = Arc::clone(partition);
                let backlog = self.blocking(move || {
                    Ok(CopyBacklog::of(&index, &partition, &partition.log())?.gauges)
                });
                self.remote.stats.set(id, backlog.await?);
                return Err(err);
            }
        };
        self.repair_start_offset(&index, partition, leader_epoch).await?;
        let partition = Arc::clone(partition);
        let plan = self.blocking(move || plan(&index, &partition, leader_epoch)).await?;
        self.remote.stats.set(id, plan.gauges);
        Ok(plan)
    }

    /// Logs the error, if there is one.
    pub(super) fn check<T>(
        &self,
        action: &str,
        partition: &Partition,
        outcome: Result<T>,
    ) -> Option<T> {
        let name = partition.name();
        outcome.inspect_err(|err| self.report(action, &name.topic, name.index, err)).ok()
    }
}

/// The local segments that have no copy.
struct CopyBacklog {
    lineage: Lineage,
    copied_end: i64,
    /// The size of the segments without a copy, including the active one.
    uncopied_bytes: u64,
    due: Vec<LocalSegment>,
    gauges: TieringGauges,
}

impl CopyBacklog {
    fn of(index: &RemoteIndex, partition: &Partition, log: &Log) -> Result<Self> {
        let id = id_of(partition);
        let now = clock::now();
        let tiering = log.settings().tiering.ok_or(Error::Superseded)?;
        let stable = partition.readable_end_offset(FetchIsolation::ReadCommitted, now)?;
        let lineage = lineage_of(log);
        let copied_end = copied_end(index, id, &lineage, log.local_start_offset())?;
        let uncopied = log.local_segments(copied_end)?;
        let due = copying::due(&uncopied, stable, &tiering, now).to_vec();
        let waiting = match uncopied.split_last() {
            Some((_, sealed)) if !tiering.copy_disable => sealed,
            _ => &[],
        };
        let size = |segments: &[LocalSegment]| segments.iter().map(|it| it.size_bytes).sum();
        // A segment that only the configured copy lag holds back is not late.
        let late = copying::due(&uncopied, i64::MAX, &tiering, now).first();
        let summary = index.summary(id)?;
        let gauges = TieringGauges {
            copy_lag_bytes: size(waiting),
            copy_lag_segments: waiting.len() as u64,
            waiting_since_ms: late.map(|it| log.modified(it)).transpose()?,
            remote_bytes: summary.as_ref().map_or(0, |it| it.finished_bytes),
            metadata_count: summary.map_or(0, |it| it.count),
            ..TieringGauges::default()
        };
        Ok(Self { lineage, copied_end, uncopied_bytes: size(&uncopied), due, gauges })
    }
}

/// Plans a round. Raises the log start offset, durably, before the round deletes segments below it. Blocks.
fn plan(index: &RemoteIndex, partition: &Arc<Partition>, leader_epoch: i32) -> Result<RoundPlan> {
    let id = id_of(partition);
    let log = partition.log();
    let backlog = CopyBacklog::of(index, partition, &log)?;
    let lineage = &backlog.lineage;
    let config = log.settings();
    let start_offset = log.start_offset();

    let mut to_delete = Vec::new();
    let mut replaced = Vec::new();
    for segment in index.unfinished(id)? {
        match verdict(index, lineage, start_offset, &segment)? {
            DeletionVerdict::Keep => (),
            DeletionVerdict::Delete => to_delete.push(segment),
            DeletionVerdict::DeleteUnlessItHasManifest => replaced.push(segment),
        }
    }
    let failed_copies = to_delete.iter().filter(|it| backlog.copied_end <= it.end_offset).count();

    let estimate = backlog.gauges.remote_bytes;
    let remote_bytes = match u64::try_from(config.retention_bytes) {
        // The estimate includes segments of other lineages and segments below the start offset. A scan gives the exact size.
        Ok(limit) if limit < estimate + backlog.uncopied_bytes => {
            size_of(index, id, lineage, start_offset)?
        }
        _ => estimate,
    };
    let mut retention = RemoteRetention {
        lineage,
        config: &config,
        start_offset,
        high_watermark: log.retention_boundary(partition.high_watermark()),
        size_bytes: remote_bytes + backlog.uncopied_bytes,
        now: clock::now(),
    };
    index.scan(id, 0, |segment| {
        if segment_deletion::BATCH_MAX <= to_delete.len() {
            return ControlFlow::Break(());
        }
        if retention.deletes(&segment)? {
            to_delete.push(segment);
        }
        ControlFlow::Continue(())
    })?;
    // The lineage is valid only if the leader epoch has not changed meanwhile.
    partition.check_epoch(leader_epoch)?;
    if !to_delete.is_empty() {
        raise_start_offset(partition, retention.start_offset)?;
    }
    let gauges = TieringGauges {
        delete_lag_bytes: to_delete.iter().map(|it| it.size_bytes).sum(),
        delete_lag_segments: to_delete.len() as u64,
        log_bytes: retention.size_bytes,
        ..backlog.gauges
    };
    Ok(RoundPlan {
        leader_epoch,
        lineage: backlog.lineage,
        to_delete,
        replaced,
        failed_copies,
        to_copy: backlog.due,
        gauges,
    })
}

fn verdict(
    index: &RemoteIndex,
    lineage: &Lineage,
    start_offset: i64,
    unfinished: &RemoteSegment,
) -> Result<DeletionVerdict> {
    let mut copied_end = unfinished.start_offset.max(start_offset);
    if unfinished.state == SegmentState::CopyStarted {
        index.scan(unfinished.partition, copied_end, |segment| {
            copied_end = lineage.extend(copied_end, &segment);
            stop_if(unfinished.end_offset < copied_end)
        })?;
    }
    Ok(deletion::of_unfinished(unfinished, lineage, start_offset, copied_end))
}

fn size_of(
    index: &RemoteIndex,
    id: PartitionId,
    lineage: &Lineage,
    start_offset: i64,
) -> Result<u64> {
    let mut size = 0;
    index.scan(id, start_offset, |segment| {
        size += u64::from(lineage.has(&segment)) * segment.size_bytes;
        ControlFlow::Continue(())
    })?;
    Ok(size)
}
