//! The order of an idempotent producer's batches in flight, when one of them is refused.
//!
//! The log alone would treat the next batch wrongly. It appends any batch of an unknown producer, and librdkafka then takes the refused
//! one for delivered (KAFKA-15591). It refuses a known producer as out of order, and librdkafka then takes a new epoch, in which no
//! partition recognises its retries. So a batch gets a retriable error instead:
//!
//! - if it directly follows a batch that this broker has refused with a retriable error;
//! - if earlier ones may have gone to the previous leader;
//! - or if this broker has no lease, so that earlier ones may have gone to the next leader.
//!
//! If the missing batch does not come, the log decides as Apache Kafka does. A producer that has expired therefore loses one retry, and
//! one that has given up a batch up to [`GAP_RETRIES`]. Without a lease, the latter waits.
//!
//! A batch in sequence costs nothing here, unless it begins a transaction.

use std::hash::Hash;

use kafka_protocol::messages::TopicName;
use protocol::{batch::Header, error::ErrorCode};
use replication::partition::{Appended, Error as PartitionError, Partition};
use storage::{
    error::Error::OutOfOrderSequence,
    producers::{Checks, Origin, VerificationGuard},
};
use uuid::Uuid;

use crate::{
    broker::{Broker, refused_batches::RefusedBatch},
    request::Error,
};

/// The retries that a known producer gets to close a gap after a change of leader.
///
/// librdkafka can write to the new leader before another of its threads has queued the refused batch again. Two back-offs give that
/// thread 0.3 s. Sarama and the console producer retry three times, and need the last retry for a new epoch if the gap stays.
const GAP_RETRIES: u8 = 2;

/// One batch for one partition. The topic is named as in the request, because this broker may not know it yet.
pub(super) struct Order<'a> {
    broker: &'a Broker,
    topic: (&'a TopicName, Uuid),
    index: i32,
    /// As [`RefusedBatch::retries`]. It is 0 unless the batch is out of order.
    retries: u8,
}

impl<'a> Order<'a> {
    pub(super) fn new(broker: &'a Broker, topic: (&'a TopicName, Uuid), index: i32) -> Self {
        Self {
            broker,
            topic,
            index,
            retries: 0,
        }
    }

    /// Appends a batch by `append`, unless it would overtake an earlier one.
    pub(super) fn append(
        &mut self,
        (partition, origin): (&Partition, Origin),
        header: &Header,
        append: impl Fn(Checks) -> Result<Appended, PartitionError>,
    ) -> Result<Appended, Error> {
        // In transaction version 1 the epoch outlives an abort, after which a client may reuse the sequences of batches that it has
        // given up. A batch can then be in sequence for the log, although the one before it was refused.
        let may_follow_abort = matches!(
            origin,
            Origin::Transaction { standing, bumps: false } if standing != VerificationGuard::Open
        );
        let mut refused = None;
        if may_follow_abort {
            refused = self.take_refused(header)?;
        }
        let from_zero = Checks {
            origin,
            begins_at_zero: true,
        };
        let outcome = append(from_zero);
        let Err(PartitionError::Storage(OutOfOrderSequence { last, .. })) = outcome else {
            return Ok(outcome?);
        };
        match refused.or(self.take_refused(header)?) {
            _ if may_follow_abort && is_repeated(header, last) => Err(Error::SequenceReused),
            // The producer must resolve a permanent error first, as if the log knew it.
            Some(refused) if follows(header, refused) => Ok(outcome?),
            _ if 0 <= last && self.may_have_a_successor(partition) => Err(Error::MayBeReplaced),
            _ if 0 <= last && self.gap_may_close(partition, header) => Err(Error::Overtaking),
            _ if 0 <= last => Ok(outcome?),
            Some(refused) if is_repeated(header, refused.last_sequence) => {
                Ok(append(origin.into())?)
            }
            _ if self.may_have_had_another_leader(partition) => Err(Error::Overtaking),
            _ => Ok(append(origin.into())?),
        }
    }

    /// Notes that these records were not appended, for whatever reason.
    pub(super) fn note_refusal(&self, records: &[u8], err: &Error) {
        // A client without permission must not hold up the batches of another.
        if !matches!(err, Error::Forbidden(_) | Error::NoTransactionalId)
            && let Ok(header) = Header::parse(records)
            && header.has_producer()
        {
            let refused = RefusedBatch {
                last_sequence: header.last_sequence(),
                code: err.code(),
                retries: self.retries,
            };
            self.broker
                .lock_refused_batches()
                .insert(self.key(&header), refused);
        }
    }

    /// Returns the producer's last refused batch, or the error that this batch inherits from it.
    fn take_refused(&mut self, header: &Header) -> Result<Option<RefusedBatch>, Error> {
        let refused = self.broker.lock_refused_batches().remove(self.key(header));
        self.retries = match refused {
            Some(it) if follows(header, it) => it.retries,
            Some(it) if is_repeated(header, it.last_sequence) => it.retries.saturating_add(1),
            _ => 0,
        };
        match refused.filter(|it| follows(header, *it)).map(|it| it.code) {
            Some(ErrorCode::UnknownProducerId) => Err(Error::SequenceReused),
            Some(code) if code.is_retriable() => Err(Error::Overtaking),
            _ => Ok(refused),
        }
    }

    /// A transactional producer need not wait: it aborts before it takes a new epoch.
    fn gap_may_close(&self, partition: &Partition, header: &Header) -> bool {
        !header.is_transactional()
            && self.retries < GAP_RETRIES
            && self.may_have_had_another_leader(partition)
    }

    fn may_have_had_another_leader(&self, partition: &Partition) -> bool {
        0 < partition.leadership().leader_epoch && 1 < self.broker.image().brokers.len()
    }

    fn may_have_a_successor(&self, partition: &Partition) -> bool {
        1 < partition.leadership().replicas.len() && self.broker.may_be_replaced()
    }

    fn key(&self, header: &Header) -> impl Hash {
        (
            self.topic,
            self.index,
            header.producer_id,
            header.producer_epoch,
        )
    }
}

fn follows(header: &Header, refused: RefusedBatch) -> bool {
    distance(refused.last_sequence, header.base_sequence) == 1
}

/// Does the batch begin at or before the sequence `last`, which is -1 if there is none?
fn is_repeated(header: &Header, last: i32) -> bool {
    0 <= last && distance(header.base_sequence, last) < i32::MAX / 2
}

/// Sequences wrap from `i32::MAX` to 0.
fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}
