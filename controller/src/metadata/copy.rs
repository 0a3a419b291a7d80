//! What is known of the metadata log, and what to ask for next (pure).
//!
//! An active controller sends records before they are committed. They wait here until the high watermark has passed them:
//! another controller may take over and never have had them.

use std::{collections::VecDeque, sync::Arc};

use cluster::ClusterImage;
use kafka_protocol::messages::{fetch_request::FetchPartition, fetch_response::PartitionData};
use protocol::batch::Batch;
use uuid::Uuid;

use super::{batches::fold, images::gone_backwards, snapshot::SnapshotId};
use crate::error::Error;

pub(super) struct Copy {
    image: Arc<ClusterImage>,
    /// Sent, and not committed as far as is known here.
    pending: VecDeque<Batch>,
    high_watermark: i64,
    leader: Leader,
    /// What quorums are shown of this node beside its id.
    directory: Uuid,
}

/// The active controller, as far as is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    /// -1 if nobody has said it yet.
    pub(super) id: i32,
    pub(super) epoch: i32,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Ask the same controller again.
    Fetch,
    /// The log does not go back far enough: load this, and go on behind it.
    Load(SnapshotId),
    /// Another controller is active, or this one does not know which.
    LookElsewhere,
}

impl Copy {
    pub(super) fn new(cluster_id: &str, directory: Uuid) -> Copy {
        Copy {
            image: Arc::new(ClusterImage::empty(cluster_id)),
            pending: VecDeque::new(),
            high_watermark: -1,
            leader: Leader { id: -1, epoch: 0 },
            directory,
        }
    }

    /// Goes on behind an image of committed records.
    pub(super) fn behind(image: Arc<ClusterImage>, directory: Uuid) -> Copy {
        let mut copy = Copy::new(&image.cluster_id, directory);
        copy.leader.epoch = image.epoch.max(0);
        copy.image = image;
        copy
    }

    pub(super) fn image(&self) -> &Arc<ClusterImage> {
        &self.image
    }

    pub(super) fn leader(&self) -> Leader {
        self.leader
    }

    /// Does the image have all that was committed when the controller answered last?
    pub(super) fn is_current(&self) -> bool {
        0 <= self.high_watermark && self.high_watermark <= self.image.offset + 1
    }

    pub(super) fn asks(&self) -> FetchPartition {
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

    /// Takes a controller's answer.
    pub(super) fn take(&mut self, answer: &PartitionData) -> Result<Next, Error> {
        let told = Leader {
            id: answer.current_leader.leader_id.0,
            epoch: answer.current_leader.leader_epoch,
        };
        let is_newer = self.leader.epoch < told.epoch;
        let is_first = self.leader.id < 0 && self.leader.epoch == told.epoch;
        if is_newer || is_first {
            self.leader = told;
        }
        if answer.error_code != 0 {
            // With FENCED_LEADER_EPOCH the controller that leads says so itself.
            return Ok(Next::LookElsewhere);
        }
        if 0 <= answer.diverging_epoch.epoch {
            self.pending.clear();
            let (epoch, end_offset) = (
                answer.diverging_epoch.epoch,
                answer.diverging_epoch.end_offset,
            );
            if end_offset <= self.image.offset || epoch < self.image.epoch {
                return Err(gone_backwards(&self.image, epoch, end_offset));
            }
            return Ok(Next::Fetch);
        }
        if 0 <= answer.snapshot_id.end_offset {
            let (epoch, end_offset) = (answer.snapshot_id.epoch, answer.snapshot_id.end_offset);
            if end_offset <= self.image.offset && self.image.epoch < epoch {
                return Err(gone_backwards(&self.image, epoch, end_offset));
            }
            return Ok(Next::Load(SnapshotId { end_offset, epoch }));
        }
        self.high_watermark = self.high_watermark.max(answer.high_watermark);
        let records = answer.records.clone().unwrap_or_default();
        let batches = Batch::split(records).map_err(|err| Error::Corrupt(err.to_string()))?;
        self.pending.extend(batches);
        self.commit()?;
        Ok(Next::Fetch)
    }

    /// A snapshot has been loaded.
    pub(super) fn replace(&mut self, image: ClusterImage) {
        self.image = Arc::new(image);
        self.pending.clear();
    }

    fn commit(&mut self) -> Result<(), Error> {
        while let Some(header) = self.pending.front().map(|batch| *batch.header())
            && header.last_offset() < self.high_watermark
            && let Some(batch) = self.pending.pop_front()
        {
            // An answer may begin with what is known.
            if self.image.offset < header.last_offset() {
                let image = Arc::make_mut(&mut self.image);
                fold(image, &batch, header.base_offset, header.leader_epoch)?;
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
        let take = |answer: &PartitionData| {
            let mut image = ClusterImage::empty("cluster");
            (image.epoch, image.offset) = (3, 59);
            Copy::behind(Arc::new(image), Uuid::nil()).take(answer)
        };
        for (epoch, end_offset, is_taken) in [(3, 60, true), (3, 59, false), (2, 70, false)] {
            let mut answer = PartitionData::default();
            (
                answer.diverging_epoch.epoch,
                answer.diverging_epoch.end_offset,
            ) = (epoch, end_offset);
            assert_eq!(take(&answer).is_ok(), is_taken, "{epoch} {end_offset}");
        }
        for (end_offset, is_taken) in [(70, true), (50, false)] {
            let mut answer = PartitionData::default();
            (answer.snapshot_id.epoch, answer.snapshot_id.end_offset) = (1003, end_offset);
            assert_eq!(take(&answer).is_ok(), is_taken, "{end_offset}");
        }
    }
}
