//! The order of an idempotent producer's batches in flight, when one of them is missing.
//!
//! The log alone would treat the next batch wrongly. It appends any batch of an unknown producer, and librdkafka then considers the missing
//! one delivered (KAFKA-15591). It refuses a known producer as out of order, and librdkafka then bumps its producer epoch, in which no
//! partition recognises its retries. There is one rule against both:
//!
//! **A batch behind a gap gets a retriable error while the missing batch may still come. Otherwise the log decides, as in Apache Kafka.**
//!
//! The missing batch may come if it was refused with an error after which producers send it again. Either this partition has refused it, or
//! it may have gone to another leader, or have arrived before this broker had the partition. The batch is no longer expected once the
//! producer has retried without it.
//!
//! A batch in sequence costs nothing here, unless it begins a transaction.

use std::sync::atomic::Ordering::Relaxed;

use activity::connection::ConnectionActivity;
use host::request::{ClientSoftware, Error};
use network::clock;
use protocol::{batch::BatchHeader, error::ErrorCode};
use replication::{
    partition::{AppendedBatch, Error as PartitionError, Partition},
    refused_batches::RefusedBatch,
};
use storage::{
    error::Error::OutOfOrderSequence,
    producers::{AppendChecks, AppendOrigin, VerificationGuard},
};

use crate::broker::Broker;

/// The retries that a known producer gets to close a gap.
///
/// librdkafka needs this many, because it can write to a new leader before another of its threads has queued the refused batch again.
/// Two back-offs give that thread 0.3 s. More retries would harm Sarama and the console producer, which retry three times, and need the
/// last retry for a new epoch if the gap stays.
const KNOWN_PRODUCER_RETRIES: u8 = 2;

/// The retries that an unknown producer gets. Its state has usually just expired, and it may allow itself only one retry.
const UNKNOWN_PRODUCER_RETRIES: u8 = 1;

/// The retries that an unknown producer of librdkafka gets from a new leader. Its default back-offs make them last for about 30 s.
///
/// librdkafka reports the missing batch as delivered if a later one is written, and by default it retries without a limit.
const LIBRDKAFKA_RETRIES: u8 = 32;

/// A leader counts as new for this time (ms), which is twice librdkafka's default `message.timeout.ms`.
const NEW_LEADER_MS: i64 = 600_000;

/// Keeps one batch in its producer's order.
pub(super) struct ProducerOrder<'a> {
    broker: &'a Broker,
    activity: Option<&'a ConnectionActivity>,
    software: ClientSoftware,
    /// The value of [`RefusedBatch::retries`] if this batch is refused too. It is 0 unless [`Self::take_refused`] finds an earlier refusal.
    retries: u8,
}

impl<'a> ProducerOrder<'a> {
    pub(super) fn new(
        broker: &'a Broker,
        activity: Option<&'a ConnectionActivity>,
        software: ClientSoftware,
    ) -> Self {
        Self { broker, activity, software, retries: 0 }
    }

    /// Appends a batch by calling `append`, unless it would overtake an earlier one.
    pub(super) fn append(
        &mut self,
        partition: &Partition,
        origin: AppendOrigin,
        header: &BatchHeader,
        append: impl Fn(AppendChecks) -> Result<AppendedBatch, PartitionError>,
    ) -> Result<AppendedBatch, Error> {
        // In transaction version 1 the epoch outlives an abort, after which a client may reuse the sequences of batches that it has given
        // up. The log then cannot see the gap that a refused batch leaves. A batch that begins a transaction is therefore compared with the
        // producer's last refused batch before the append.
        let may_follow_abort = matches!(
            origin,
            AppendOrigin::Transaction { standing: guard, bumps: false } if guard != VerificationGuard::Open
        );
        let mut refused = None;
        if may_follow_abort {
            refused = self.take_refused(partition, header);
            match refused.filter(|earlier| directly_follows(header, *earlier)) {
                Some(earlier) if earlier.code == ErrorCode::UnknownProducerId => {
                    return Err(Error::SequenceReused);
                }
                Some(earlier) if earlier.may_be_resent => return Err(Error::Overtaking),
                _ => (),
            }
        }
        let outcome = append(AppendChecks { origin, begins_at_zero: true });
        let Err(PartitionError::Storage(OutOfOrderSequence { last: last_sequence, .. })) = outcome
        else {
            return Ok(outcome?);
        };
        if may_follow_abort
            && starts_at_or_before(header, last_sequence)
            && has_same_epoch(partition, header)
        {
            return Err(Error::SequenceReused);
        }
        let is_known_producer = 0 <= last_sequence;
        if is_known_producer && self.may_have_new_leader(partition) {
            return Err(Error::MayBeReplaced);
        }
        let may_still_arrive = match refused.or_else(|| self.take_refused(partition, header)) {
            Some(refused) => refused.may_be_resent,
            // A known transactional producer gets no retries here: a gap only makes it abort, which loses and repeats nothing.
            None if is_known_producer && header.is_transactional() => false,
            None => self.may_have_missed_a_refusal(partition),
        };
        let retries_max = if is_known_producer {
            KNOWN_PRODUCER_RETRIES
        } else if self.software == ClientSoftware::Librdkafka && has_new_leader(partition) {
            LIBRDKAFKA_RETRIES
        } else {
            UNKNOWN_PRODUCER_RETRIES
        };
        if may_still_arrive && self.retries < retries_max {
            return Err(Error::Overtaking);
        }
        // The missing batch is not expected any more, so the log decides by the rules of Apache Kafka.
        Ok(append(origin.into())?)
    }

    /// Records that this batch was not appended. `partition` is `None` if this broker lacks it, or if the client may not write to it.
    pub(super) fn record_refusal(
        &self,
        partition: Option<&Partition>,
        records: &[u8],
        err: &Error,
        now_ms: i64,
    ) {
        let Some(header) = BatchHeader::parse(records).ok().filter(BatchHeader::has_producer)
        else {
            return;
        };
        let code = err.code();
        // The Java client splits a batch that is too large, and sends the parts with its sequences.
        let may_be_split = code == ErrorCode::MessageTooLarge && 1 < header.record_count;
        let refused = RefusedBatch {
            producer_epoch: header.producer_epoch,
            last_sequence: header.last_sequence(),
            code,
            may_be_resent: code.is_retriable() || may_be_split,
            retries: self.retries,
            refused_at: now_ms,
        };
        if let Some(partition) = partition {
            partition.lock_refused_batches().insert(header.producer_id, refused);
        } else if let Some(activity) = self.activity.filter(|_| refused.may_be_resent) {
            activity.has_missed_partition.store(true, Relaxed);
        }
    }

    /// Removes the producer's last refused batch from the partition's table. If this batch directly follows that one or is a retry, returns
    /// it and updates `retries`.
    fn take_refused(
        &mut self,
        partition: &Partition,
        header: &BatchHeader,
    ) -> Option<RefusedBatch> {
        let refused = partition.lock_refused_batches().remove(header.producer_id);
        let refused = refused.filter(|refused| refused.producer_epoch == header.producer_epoch)?;
        if starts_at_or_before(header, refused.last_sequence) {
            self.retries = refused.retries.saturating_add(1);
        } else if directly_follows(header, refused) {
            self.retries = refused.retries;
        } else {
            return None;
        }
        Some(refused)
    }

    /// Whether an earlier batch may have gone to another leader, or have come before this broker had the partition.
    fn may_have_missed_a_refusal(&self, partition: &Partition) -> bool {
        let has_had_another_leader =
            0 < partition.leadership().leader_epoch && 1 < self.broker.image().brokers.len();
        let may_have_come_too_early =
            self.activity.is_some_and(|activity| activity.has_missed_partition.load(Relaxed));
        // A full table of refused batches cannot count the retries, so they would never end. The result is false in that case.
        (has_had_another_leader || may_have_come_too_early)
            && !partition.lock_refused_batches().is_full()
    }

    /// Whether another broker may lead by now, because this one has no lease. That broker may have the missing batch, so the producer must
    /// send this batch there too.
    fn may_have_new_leader(&self, partition: &Partition) -> bool {
        1 < partition.leadership().replicas.len() && self.broker.may_be_replaced()
    }
}

fn has_new_leader(partition: &Partition) -> bool {
    0 < partition.leadership().leader_epoch && partition.leader_epoch_age_ms() < NEW_LEADER_MS
}

/// Whether the log knows the producer in the batch's epoch. The sequences of a new epoch begin at 0, and reuse nothing.
fn has_same_epoch(partition: &Partition, header: &BatchHeader) -> bool {
    partition
        .log()
        .producer_epoch(header.producer_id, clock::now())
        .is_ok_and(|epoch| epoch == Some(header.producer_epoch))
}

/// Whether the batch begins right after the refused one.
fn directly_follows(header: &BatchHeader, refused: RefusedBatch) -> bool {
    sequence_distance(refused.last_sequence, header.base_sequence) == 1
}

/// Whether the batch begins at or before the sequence `last_sequence`, which is -1 if there is none.
fn starts_at_or_before(header: &BatchHeader, last_sequence: i32) -> bool {
    0 <= last_sequence && sequence_distance(header.base_sequence, last_sequence) < i32::MAX / 2
}

/// The number of steps from one sequence to another. Sequences wrap from `i32::MAX` to 0.
fn sequence_distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}
