//! A follower's in-memory copy of the metadata log, and its next fetch position (pure).
//!
//! An active controller may send records before they are committed. They wait here until the high watermark has passed them, because the
//! next leader may not have them.

use std::{collections::VecDeque, sync::Arc};

use cluster::ClusterImage;
use kafka_protocol::messages::{fetch_request::FetchPartition, fetch_response::PartitionData};
use protocol::batch::Batch;
use uuid::Uuid;

use super::{batches::replay, images::gone_backwards, snapshot::SnapshotId};
use crate::error::Error;

/// The image that a follower has built, and the fetched batches that wait for their commit.
pub(super) struct MetadataCopy {
    image: Arc<ClusterImage>,
    /// Batches that are fetched, but not yet known to be committed.
    pending: VecDeque<Batch>,
    high_watermark: i64,
    leader: KnownLeader,
    /// This node's directory id, which each Fetch carries.
    directory: Uuid,
}

/// The active controller, as far as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KnownLeader {
    /// The leader's id, or -1 until a response names it.
    pub(super) id: i32,
    pub(super) epoch: i32,
}

/// The follower's next step after a Fetch response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FetchStep {
    /// Fetch from the same controller again.
    Fetch,
    /// The controller's log does not reach back far enough. Load this snapshot, and fetch the records after it.
    Load(SnapshotId),
    /// Another controller is active, or this one knows no leader.
    FindLeader,
}

impl MetadataCopy {
    pub(super) fn new(cluster_id: &str, directory: Uuid) -> MetadataCopy {
        MetadataCopy {
            image: Arc::new(ClusterImage::empty(cluster_id)),
            pending: VecDeque::new(),
            high_watermark: -1,
            leader: KnownLeader { id: -1, epoch: 0 },
            directory,
        }
    }

    /// A copy that continues after `image`, which has only committed records.
    pub(super) fn after(image: Arc<ClusterImage>, directory: Uuid) -> MetadataCopy {
        let mut copy = MetadataCopy::new(&image.cluster_id, directory);
        copy.leader.epoch = image.epoch.max(0);
        copy.image = image;
        copy
    }

    pub(super) fn image(&self) -> &Arc<ClusterImage> {
        &self.image
    }

    pub(super) fn leader(&self) -> KnownLeader {
        self.leader
    }

    /// Whether the image has all records that were committed at the time of the last response.
    pub(super) fn is_current(&self) -> bool {
        0 <= self.high_watermark && self.high_watermark <= self.image.offset + 1
    }

    pub(super) fn fetch_partition(&self) -> FetchPartition {
        let (offset, epoch) = match self.pending.back().map(Batch::header) {
            Some(last) => (last.next_offset(), last.leader_epoch),
            None => (self.image.offset + 1, self.image.epoch.max(0)),
        };
        FetchPartition::default()
            .with_current_leader_epoch(self.leader.epoch)
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(epoch)
            .with_high_watermark(self.high_watermark)
            .with_replica_directory_id(self.directory)
    }

    /// Applies a Fetch response, and returns the next step.
    pub(super) fn apply_response(&mut self, response: &PartitionData) -> Result<FetchStep, Error> {
        let reported = KnownLeader {
            id: response.current_leader.leader_id.0,
            epoch: response.current_leader.leader_epoch,
        };
        let is_newer = self.leader.epoch < reported.epoch;
        let is_first = self.leader.id < 0 && self.leader.epoch == reported.epoch;
        if is_newer || is_first {
            self.leader = reported;
        }
        if response.error_code != 0 {
            // The leader may still be the controller that has responded, if the error is FENCED_LEADER_EPOCH.
            return Ok(FetchStep::FindLeader);
        }
        if 0 <= response.diverging_epoch.epoch {
            self.pending.clear();
            let epoch = response.diverging_epoch.epoch;
            let end_offset = response.diverging_epoch.end_offset;
            if end_offset <= self.image.offset || epoch < self.image.epoch {
                return Err(gone_backwards(&self.image, epoch, end_offset));
            }
            return Ok(FetchStep::Fetch);
        }
        if 0 <= response.snapshot_id.end_offset {
            let epoch = response.snapshot_id.epoch;
            let end_offset = response.snapshot_id.end_offset;
            if end_offset <= self.image.offset && self.image.epoch < epoch {
                return Err(gone_backwards(&self.image, epoch, end_offset));
            }
            return Ok(FetchStep::Load(SnapshotId { end_offset, epoch }));
        }
        self.high_watermark = self.high_watermark.max(response.high_watermark);
        let records = response.records.clone().unwrap_or_default();
        let batches = Batch::split(records).map_err(|err| Error::Corrupt(err.to_string()))?;
        self.pending.extend(batches);
        self.commit()?;
        Ok(FetchStep::Fetch)
    }

    /// Replaces the image with that of a snapshot.
    pub(super) fn replace(&mut self, image: ClusterImage) {
        self.image = Arc::new(image);
        self.pending.clear();
    }

    fn commit(&mut self) -> Result<(), Error> {
        while let Some(header) = self.pending.front().map(|batch| *batch.header())
            && header.last_offset() < self.high_watermark
            && let Some(batch) = self.pending.pop_front()
        {
            // A response may begin with batches that the image already has.
            if self.image.offset < header.last_offset() {
                let image = Arc::make_mut(&mut self.image);
                replay(image, &batch, header.base_offset, header.leader_epoch)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_takes_back_committed_records_is_an_error() {
        let apply = |response: &PartitionData| {
            let mut image = ClusterImage::empty("cluster");
            image.epoch = 3;
            image.offset = 59;
            MetadataCopy::after(Arc::new(image), Uuid::nil()).apply_response(response)
        };
        for (epoch, end_offset, is_valid) in [(3, 60, true), (3, 59, false), (2, 70, false)] {
            let mut response = PartitionData::default();
            response.diverging_epoch.epoch = epoch;
            response.diverging_epoch.end_offset = end_offset;
            assert_eq!(apply(&response).is_ok(), is_valid, "{epoch} {end_offset}");
        }
        for (end_offset, is_valid) in [(70, true), (50, false)] {
            let mut response = PartitionData::default();
            response.snapshot_id.epoch = 1003;
            response.snapshot_id.end_offset = end_offset;
            assert_eq!(apply(&response).is_ok(), is_valid, "{end_offset}");
        }
    }
}
