//! A partition that this broker leads, and to which a mirror appends. Opening it and appending to it may wait for the disk.

use std::sync::Arc;

use cluster::mirrors::{CopyMark, MirroredTopic};
use host::Host;
use kafka_protocol::messages::fetch_response::PartitionData;
use parking_lot::{Mutex, MutexGuard};
use replication::partition::{AppendedBatch, Error, MirrorPosition, Partition};
use storage::{directory::space::WritePurpose, error::Error as StorageError};

use super::{
    cursor::{CopyCursor, CopySetback, CopyStep, failed},
    holes::OpenHoles,
};

const DISK_FULL: &str = "the disk of the copy's leader is full";

/// The destination of one source partition's batches, during one leader epoch of this broker.
pub(super) struct CopyTarget {
    pub(super) topic: Arc<MirroredTopic>,
    pub(super) index: i32,
    pub(super) leader_epoch: i32,
    pub(super) status: Arc<Mutex<CopyStatus>>,
}

/// The facts that a leader has learned in one epoch. [`client::mirrors::PartitionProgress`] explains most of them.
#[derive(Debug, Clone, Default)]
pub(super) struct CopyStatus {
    pub(super) source_high_watermark: Option<i64>,
    pub(super) compared_epoch: Option<i32>,
    pub(super) gap_count: u64,
    pub(super) holes: OpenHoles,
    pub(super) awaited_start_offset: Option<i64>,
    pub(super) missed_offsets: u64,
    /// The copy has every tombstone and marker that the source wrote before this time.
    pub(super) complete_at_ms: i64,
    pub(super) error: Option<Arc<str>>,
}

/// The state of one partition after a response of the source has been compared and appended.
pub(super) struct AppliedResponse {
    pub(super) cursor: CopyCursor,
    pub(super) source_high_watermark: i64,
    /// The last append, if there was one.
    pub(super) appended: Option<(Arc<Partition>, AppendedBatch)>,
    /// The bytes of the appended batches.
    pub(super) size: usize,
}

impl CopyStatus {
    /// Whether the copy has all that the source had committed at its last response.
    pub(super) fn is_up_to_date(&self, cursor: CopyCursor) -> bool {
        cursor.is_compared && self.source_high_watermark.is_some_and(|it| it <= cursor.end_offset)
    }
}

impl CopyTarget {
    pub(super) fn status(&self) -> MutexGuard<'_, CopyStatus> {
        self.status.lock()
    }

    pub(super) fn partition(&self, host: &Host) -> Result<Arc<Partition>, CopySetback> {
        let topic = host.partitions().topic_by_id(self.topic.topic_id);
        let partition = topic.and_then(|it| it.get(self.index).ok());
        partition.ok_or_else(|| CopySetback::Retry("the copy's log is offline".to_owned()))
    }

    /// Returns a cursor at the copy's end. The call fails while an append would, so that nothing is fetched in vain.
    pub(super) fn open(
        &self,
        host: &Host,
        previous: Option<CopyCursor>,
    ) -> Result<CopyCursor, CopySetback> {
        let partition = self.partition(host)?;
        if !partition.location().directory.fits(WritePurpose::Produce, 0) {
            return Err(CopySetback::Retry(DISK_FULL.to_owned()));
        }
        let position = partition.mirror_position().map_err(retry)?;
        if position.leader_epoch != self.leader_epoch {
            return Err(retry(Error::FencedLeaderEpoch));
        }
        let last = partition.last_mirrored_batch().map_err(retry)?;
        Ok(CopyCursor::new(position.end_offset, last.as_ref().map(|it| it.header()), previous))
    }

    /// Compares and appends the batches of a response without an error code.
    pub(super) fn apply(
        &self,
        host: &Host,
        cursor: CopyCursor,
        data: &PartitionData,
        now: i64,
    ) -> Result<AppliedResponse, CopySetback> {
        let partition = self.partition(host)?;
        // The batch is read again, because the last batches of thousands of partitions would not fit into memory.
        let last = if cursor.is_compared {
            None
        } else {
            partition.last_mirrored_batch().map_err(retry)?
        };
        let step = cursor.step(data, last.as_ref())?;
        if cursor.end_offset == 0 {
            // An empty copy has no record that a tombstone would have to delete.
            self.status().complete_at_ms = now;
        }
        let retention_ms = partition.log().settings().delete_retention_ms;
        // The mark is stored first. After a crash, the next leader would not know that it is due.
        if step.may_miss_tombstones(self.status().complete_at_ms, retention_ms, now)
            && !self.topic.marks.contains_key(&self.index)
        {
            return Err(CopySetback::Mark(CopyMark::Incomplete));
        }
        let high_watermark = partition.high_watermark();
        {
            // A round must not see offsets beyond a gap or a hole before it can see that gap or hole.
            let mut status = self.status();
            status.gap_count += u64::from(step.has_gap());
            status.holes.close_below(high_watermark);
            status.holes.note_response(step.first_hole, data.high_watermark);
        }
        if step.next.is_compared {
            partition.log().note_source_start(data.log_start_offset);
        }
        let appended = self.append(&partition, cursor.end_offset, &step, now)?;
        Ok(AppliedResponse {
            cursor: step.next,
            source_high_watermark: data.high_watermark,
            appended: appended.map(|it| (partition, it)),
            size: step.batches.iter().map(|it| it.bytes().len()).sum(),
        })
    }

    fn append(
        &self,
        partition: &Partition,
        end_offset: i64,
        step: &CopyStep,
        now: i64,
    ) -> Result<Option<AppendedBatch>, CopySetback> {
        let at = |end_offset| MirrorPosition { leader_epoch: self.leader_epoch, end_offset };
        let mut appended = None;
        if let Some(gap_end) = step.gap_end {
            let filled = partition
                .fill_mirror_gap(at(end_offset), gap_end, now)
                .map_err(setback_of_append)?;
            appended = Some(filled.ok_or(CopySetback::ShortGap { end_offset })?);
            if 0 < end_offset {
                self.status().missed_offsets += gap_end.abs_diff(end_offset);
            }
        }
        if !step.batches.is_empty() {
            let at = at(step.gap_end.unwrap_or(end_offset));
            appended =
                Some(partition.append_mirrored(at, &step.batches, now).map_err(setback_of_append)?);
        }
        Ok(appended)
    }
}

/// Marks the copy as failed if the source's batches are at fault. After any other error of an append, the partition tries again.
fn setback_of_append(err: Error) -> CopySetback {
    match err {
        Error::Storage(
            StorageError::UnexpectedOffset { .. } | StorageError::InvalidRecord { .. },
        ) => failed(format!("the source's batches cannot be appended: {err}")),
        err => retry(err),
    }
}

fn retry(err: Error) -> CopySetback {
    CopySetback::Retry(match err {
        Error::FencedLeaderEpoch => "the copy has a new leader epoch".to_owned(),
        err if err.is_no_room() => DISK_FULL.to_owned(),
        err => format!("the copy cannot be written: {err}"),
    })
}
