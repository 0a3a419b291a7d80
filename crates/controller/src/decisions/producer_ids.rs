//! AllocateProducerIds (pure). A broker gets one block of ids at a time, and assigns them to producers itself.
//!
//! Every cluster counts from 0. After a failover, a producer of a mirror's source can follow the bootstrap name here and keep its id. If a
//! producer of this cluster had the same id, the batches of one would pass for retries of the other's. A cluster that has a mirror
//! therefore continues at a random place in [`RANDOM_IDS`].

use std::ops::Range;

use protocol::records::metadata::{MetadataRecord, ProducerIdsRecord};
use rand::RngExt;

use super::{Decision, DecisionContext, brokers};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

pub(crate) const BLOCK_SIZE: i64 = 1000;

/// No cluster reaches these ids by counting. They end well below 2^53, up to which JavaScript's numbers are exact.
pub const RANDOM_IDS: Range<i64> = 1 << 48..1 << 52;

/// The ids `first .. first + count`, for one broker to hand out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    pub count: i64,
}

pub(crate) fn allocate(
    ctx: &mut DecisionContext<'_>,
    broker_id: i32,
    broker_epoch: i64,
) -> Decision<ChangeOutcome<ProducerIdBlock>> {
    let image = ctx.image;
    Decision::all_or_nothing(|records| {
        brokers::check_epoch(image, broker_id, broker_epoch)?;
        let mut first = image.next_producer_id();
        if image.has_mirrors() && first < RANDOM_IDS.start {
            first = ctx.rng.random_range(RANDOM_IDS);
        }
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
