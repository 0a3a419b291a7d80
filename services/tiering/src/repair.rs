//! The repair of a log's leader epochs and start offset from the metadata of remote storage.
//!
//! The start offset rises only on evidence that no record lies before it. Metadata or epochs may have been lost, and the objects must then
//! be kept.

use std::sync::Arc;

use replication::partition::{Partition, checkpoint_start_offsets};
use storage::log::Log;
use tiered::{
    index::RemoteIndex,
    lineage::Lineage,
    segment::{PartitionId, SegmentState},
};
use tracing::{info, warn};

use super::{Error, Result, Tiering, id_of, lineage_of, stop_if};

impl Tiering {
    /// Returns the replica's lineage, back to `offset`. Epochs that were lost with `leader-epoch-checkpoint` are restored from the
    /// metadata.
    pub(super) async fn lineage_from(
        &self,
        partition: &Partition,
        offset: i64,
    ) -> Result<Arc<Lineage>> {
        let id = id_of(partition);
        let log = partition.log();
        let mut lineage = lineage_of(&log);
        if offset < lineage.start_offset() {
            let index = self.loaded_index(id).await?;
            lineage = self.blocking(move || restore_epochs(&index, id, &log)).await?;
        }
        if lineage.start_offset() <= offset {
            Ok(Arc::new(lineage))
        } else {
            Err(Error::Unavailable(format!(
                "neither the log nor the metadata has the leader epoch of offset {offset}"
            )))
        }
    }

    /// Raises the log start offset of a leader to its first record. The offset is too low if this replica missed the last deletions of an
    /// earlier leader, or was down when the topic became tiered.
    pub(super) async fn repair_start_offset(
        &self,
        index: &Arc<RemoteIndex>,
        partition: &Arc<Partition>,
        leader_epoch: i32,
    ) -> Result<()> {
        let id = id_of(partition);
        let log = partition.log();
        let index = Arc::clone(index);
        let start = log.start_offset();
        if start == log.local_start_offset() {
            return Ok(());
        }
        let find = move || {
            let first = first_offset(&index, id, &log)?;
            Ok((first, lineage_of(&log).start_offset(), index.summary(id)?))
        };
        let (first, epochs_start, summary) = self.blocking(find).await?;
        if first <= start {
            return Ok(());
        }
        if summary.is_none_or(|it| it.deleted_end < first) {
            let topic = &partition.name().topic;
            let earlier = self.remote.bucket.list(topic, id, |offset, _| offset < first);
            // The store may be the wrong one, so the log's own epochs must agree. Otherwise the round continues, and only reads of the
            // missing offsets fail.
            if epochs_start < first || !earlier.await.is_ok_and(|objects| objects.is_empty()) {
                self.report(
                    "find the log's oldest records",
                    topic,
                    id.index,
                    &Error::NoSegment(start),
                );
                return Ok(());
            }
        }
        let partition = Arc::clone(partition);
        let raise = move || {
            partition.check_epoch(leader_epoch)?;
            raise_start_offset(&partition, first.min(partition.high_watermark()))?;
            info!(partition = %partition.name(), from = start, to = first, "the log starts at its first segment");
            Ok(())
        };
        self.blocking(raise).await
    }
}

/// Raises the log start offset, and returns when its checkpoint is on disk.
pub(super) fn raise_start_offset(partition: &Arc<Partition>, offset: i64) -> Result<()> {
    if partition.is_mirroring() {
        partition.raise_mirrored_start(offset)?;
    } else {
        partition.delete_records(offset)?;
    }
    let mut written = checkpoint_start_offsets(std::slice::from_ref(partition)).into_iter();
    Ok(written.try_for_each(|outcome| outcome)?)
}

/// Returns the first offset of the remote and local segments that belong, or may belong, to this log.
fn first_offset(index: &RemoteIndex, id: PartitionId, log: &Log) -> Result<i64> {
    let start = log.start_offset();
    let mut first = log.local_start_offset();
    let lineage = restore_epochs(index, id, log)?;
    index.scan(id, start, |segment| {
        // A segment with an unknown epoch may still belong to this log.
        let is_unknown = segment.state == SegmentState::CopyFinished
            && start.max(segment.start_offset) < lineage.start_offset();
        if is_unknown || start.max(segment.start_offset) < lineage.shared(&segment).end {
            first = first.min(segment.start_offset);
        }
        stop_if(first <= start)
    })?;
    Ok(first)
}

fn restore_epochs(index: &RemoteIndex, id: PartitionId, log: &Log) -> Result<Lineage> {
    let start = log.start_offset();
    let lineage = lineage_of(log);
    if lineage.start_offset() <= start {
        return Ok(lineage);
    }
    let earlier = lineage.earlier_epochs(index.segments(id, start, usize::MAX, |_| true)?);
    if !earlier.is_empty() {
        log.prepend_epochs(&earlier)?;
        warn!(
            partition = log.name(),
            "leader-epoch-checkpoint lacked the epochs of remote segments: restored them from their metadata"
        );
    }
    Ok(lineage_of(log))
}
