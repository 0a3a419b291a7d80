//! A leader's request for a later leader epoch (pure).
//!
//! After metadata is restored, remote storage may hold records of leader epochs that the metadata does not know. The log must continue
//! after those records, in an epoch that none of them has.

use cluster::ClusterImage;
use protocol::records::metadata::{MetadataRecord, PartitionRecord};
use uuid::Uuid;

use super::{Decision, brokers};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The highest epoch that a request may name. It leaves room for the elections of a cluster's lifetime.
const EPOCH_MAX: i32 = 1 << 30;

/// A leader's request to raise the leader epoch of its partition.
#[derive(Debug, Clone, Copy)]
pub struct EpochRaise {
    pub broker_id: i32,
    pub broker_epoch: i64,
    pub topic_id: Uuid,
    pub index: i32,
    /// The highest leader epoch that has been used.
    pub above: i32,
}

/// Raises the partition's leader epoch above `raise.above`. A repeated request succeeds, and writes nothing.
pub fn raise(image: &ClusterImage, raise: EpochRaise) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        brokers::check_epoch(image, raise.broker_id, raise.broker_epoch)?;
        let partition = image.partition_by_key((raise.topic_id, raise.index));
        let partition =
            partition.ok_or_else(|| ChangeRefusal::bare(RefusalCause::UnknownTopicOrPartition))?;
        if partition.leader != raise.broker_id {
            return Err(ChangeRefusal::bare(RefusalCause::FencedLeaderEpoch));
        }
        if EPOCH_MAX < raise.above {
            return Err(ChangeRefusal::bare(RefusalCause::InvalidRequest));
        }
        if partition.leader_epoch <= raise.above {
            records.push(MetadataRecord::Partition(PartitionRecord {
                leader_epoch: raise.above + 1,
                partition_epoch: partition.partition_epoch.saturating_add(1),
                ..partition.record(raise.topic_id, raise.index)
            }));
        }
        Ok(())
    })
}
