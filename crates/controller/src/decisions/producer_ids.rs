//! AllocateProducerIds (pure). A broker gets one block of ids at a time, and assigns them to producers itself.

use cluster::ClusterImage;
use protocol::records::metadata::{MetadataRecord, ProducerIdsRecord};

use super::{Decision, brokers};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

pub(crate) const BLOCK_SIZE: i64 = 1000;

/// The ids `first .. first + count`, for one broker to hand out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    pub count: i64,
}

pub(crate) fn allocate(
    image: &ClusterImage,
    broker_id: i32,
    broker_epoch: i64,
) -> Decision<ChangeOutcome<ProducerIdBlock>> {
    Decision::all_or_nothing(|records| {
        brokers::check_epoch(image, broker_id, broker_epoch)?;
        let first = image.next_producer_id();
        let next_producer_id = first.checked_add(BLOCK_SIZE).ok_or_else(|| {
            let why = "Exhausted all producerIds as the next block's end producerId has exceeded the \
                int64 type limit";
            ChangeRefusal::new(RefusalCause::UnknownServerError, why)
        })?;
        records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
            broker_id,
            broker_epoch,
            next_producer_id,
        }));
        Ok(ProducerIdBlock { first, count: BLOCK_SIZE })
    })
}
