//! The producer's batches, from their first record to their acknowledgement (pure). `now` counts from any fixed moment.
//!
//! Batches form by the rules of Kafka's Java producer. A leader's request is due when one of its batches is full or has lingered.
//! It then carries the oldest batch of each of that leader's partitions.
//!
//! A broker detects duplicates among the last five batches of a producer, and refuses a gap. So that a retry neither loses nor
//! doubles a record:
//! - A batch keeps its sequence number when it is sent again.
//! - A retry is the only batch of its partition in flight.
//! - A partition has batches in flight to one broker at a time.
//! - Only a gap that no earlier batch can fill makes a partition begin a new epoch.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use network::backoff;
use protocol::{
    batch::{Batch, BatchBuilder, HEADER_SIZE, sequence_after},
    compression::Compression,
    error::ErrorCode,
    partitioner,
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{BatchOutcome, ProducerConfig, ProducerIdAndEpoch, ProducerRecord};
use crate::{BrokerError, Error, metrics::SampleSummary};

/// The leader of a partition that has none.
pub(super) const NO_LEADER: i32 = -1;

/// How far one batch moves the estimate of the compression ratio, and the margin on it. The values are those of Kafka's producer.
const RATIO_STEP_DOWN: f64 = 0.005;
const RATIO_STEP_UP: f64 = 0.05;
const RATIO_MARGIN: f64 = 1.05;

/// The batches that are not complete yet. `N` is the caller's note on each.
pub(super) struct RecordAccumulator<N> {
    config: ProducerConfig,
    /// The producer's id and epoch, or `None` if the producer is not idempotent.
    identity: Option<ProducerIdAndEpoch>,
    /// The queue of each partition, by its index.
    queues: Vec<PartitionQueue<N>>,
    /// The partitions of each leader that have waiting batches, in the order of their turns.
    turns: BTreeMap<i32, VecDeque<usize>>,
    /// The partitions that have a leader.
    available: Vec<usize>,
    /// The partition for records without a key, and the bytes that it has got since it was chosen.
    sticky: (usize, usize),
    random: SmallRng,
    /// The number of batches that were ever opened.
    opened: u64,
    /// The part of `buffer.memory` that incomplete batches hold.
    memory: usize,
    /// Whether the last new batch has found no memory. No batch lingers then.
    is_exhausted: bool,
    is_flushing: bool,
    /// The expected size of records after compression, as a share of their size before.
    ratio: f64,
    /// The partitions that have got their first record of this transaction.
    pub(super) new_in_transaction: Vec<i32>,
    pub(super) outcomes: VecDeque<BatchOutcome<N>>,
    pub(super) statistics: BatchStatistics,
}

#[derive(Debug, Default)]
pub(super) struct BatchStatistics {
    pub(super) batch_size: SampleSummary,
    pub(super) compression_rate: SampleSummary,
    pub(super) queue_time_ms: SampleSummary,
    pub(super) records_per_request: SampleSummary,
    pub(super) retried_records: f64,
    pub(super) failed_records: f64,
}

struct PartitionQueue<N> {
    leader: i32,
    /// The batches that are not in flight, oldest first. Only the last one takes records.
    waiting: VecDeque<PendingBatch<N>>,
    in_flight: usize,
    /// The broker that has the batches in flight.
    sent_to: i32,
    /// Whether the batch in flight is a retry.
    is_retrying: bool,
    retry_at: Duration,
    epoch: i16,
    next_sequence: i32,
    is_in_transaction: bool,
}

/// A batch that is not complete.
pub(super) struct PendingBatch<N> {
    partition: usize,
    number: u64,
    content: BatchContent,
    note: N,
    memory: usize,
    opened_at: Duration,
    /// The failed attempts that count against `retries`.
    failures: usize,
    /// The error of the last attempt.
    error: Option<Arc<Error>>,
    /// The errors that become [`BatchOutcome::record_errors`].
    pub(super) record_errors: BTreeMap<usize, String>,
    /// Whether the broker has refused the batch's sequence number, and no earlier batch is left to fill the gap.
    follows_gap: bool,
}

enum BatchContent {
    Open(BatchBuilder),
    Full(BatchBuilder),
    Sealed(Batch),
}

impl<N: Default> RecordAccumulator<N> {
    /// `leaders` has the leader of each partition, and is not empty.
    pub(super) fn new(
        config: ProducerConfig,
        identity: Option<ProducerIdAndEpoch>,
        leaders: &[i32],
        seed: u64,
    ) -> Self {
        let mut accumulator = Self {
            config,
            identity,
            queues: Vec::new(),
            turns: BTreeMap::new(),
            available: Vec::new(),
            sticky: (0, 0),
            random: SmallRng::seed_from_u64(seed),
            opened: 0,
            memory: 0,
            is_exhausted: false,
            is_flushing: false,
            ratio: 1.0,
            new_in_transaction: Vec::new(),
            outcomes: VecDeque::new(),
            statistics: BatchStatistics::default(),
        };
        accumulator.set_leaders(leaders);
        accumulator.switch_partition();
        accumulator
    }

    /// Takes over new metadata. A partition with a new leader does not wait for the end of its backoff.
    pub(super) fn set_leaders(&mut self, leaders: &[i32]) {
        let epoch = self.identity.map_or(0, |identity| identity.epoch);
        let count = self.queues.len().max(leaders.len());
        self.queues.resize_with(count, || PartitionQueue::new(epoch));
        self.turns.clear();
        self.available.clear();
        for (index, queue) in self.queues.iter_mut().enumerate() {
            let leader = leaders.get(index).copied().unwrap_or(NO_LEADER);
            if leader != NO_LEADER {
                self.available.push(index);
                if leader != queue.sent_to {
                    queue.retry_at = Duration::ZERO;
                }
            }
            queue.leader = leader;
            if !queue.waiting.is_empty() {
                self.turns.entry(leader).or_default().push_back(index);
            }
        }
        if self.queues[self.sticky.0].leader == NO_LEADER {
            self.switch_partition();
        }
    }

    pub(super) fn partition_count(&self) -> usize {
        self.queues.len()
    }

    /// Adds a record, and returns the note of its batch, or `None` if `buffer.memory` has no room for another batch.
    pub(super) fn append(&mut self, record: &ProducerRecord<'_>, now: Duration) -> Option<&mut N> {
        let index = match (record.partition, record.key) {
            (Some(index), _) => index,
            (None, Some(key)) => {
                let count = i32::try_from(self.queues.len()).unwrap_or(i32::MAX);
                partitioner::of_key(key, count).unsigned_abs() as usize
            }
            (None, None) => self.sticky_partition(record),
        };
        if !self.has_room(index, record) {
            self.open_batch(index, record, now)?;
        }
        let pending = self.queues[index].waiting.back_mut()?;
        if let BatchContent::Open(builder) = &mut pending.content {
            let before = builder.size();
            builder.push(record.timestamp, record.key, record.value, record.headers);
            if record.key.is_none() {
                self.sticky.1 += builder.size() - before;
            }
            if self.config.batch_size <= estimate(builder.size(), &self.config, self.ratio) {
                pending.content = BatchContent::Full(std::mem::take(builder));
            }
        }
        Some(&mut pending.note)
    }

    /// Chooses the partition of a record without a key (KIP-794). A partition gets `batch.size` bytes and the rest of its open batch, but
    /// no more than twice `batch.size`.
    fn sticky_partition(&mut self, record: &ProducerRecord<'_>) -> usize {
        let (index, size) = self.sticky;
        let size = estimate(size, &self.config, self.ratio);
        let share = self.config.batch_size;
        if share <= size && (2 * share <= size || !self.has_room(index, record)) {
            self.switch_partition();
        }
        self.sticky.0
    }

    /// Chooses another sticky partition. Taking the shorter of two random queues gives slow leaders fewer records, without a scan of all.
    fn switch_partition(&mut self) {
        if self.available.is_empty() {
            return;
        }
        let mut any = || self.available[self.random.random_range(0..self.available.len())];
        let first = any();
        let second = any();
        let length = |index: usize| self.queues[index].waiting.len();
        let is_second = self.config.is_adaptive && length(second) < length(first);
        self.sticky = (if is_second { second } else { first }, 0);
    }

    /// Whether the partition has an open batch that takes the record. An open batch that does not is full from now on.
    fn has_room(&mut self, index: usize, record: &ProducerRecord<'_>) -> bool {
        let Some(pending) = self.queues[index].waiting.back_mut() else {
            return false;
        };
        let BatchContent::Open(builder) = &mut pending.content else {
            return false;
        };
        let size = estimate(builder.size(), &self.config, self.ratio) + size_in(builder, record);
        if self.config.batch_size < size {
            pending.content = BatchContent::Full(std::mem::take(builder));
        }
        size <= self.config.batch_size
    }

    fn open_batch(
        &mut self,
        index: usize,
        record: &ProducerRecord<'_>,
        now: Duration,
    ) -> Option<()> {
        let config = &self.config;
        let mut builder =
            BatchBuilder::new().compression(config.compression, config.compression_level);
        let memory = (HEADER_SIZE + size_in(&builder, record)).max(config.batch_size);
        // A single batch always gets its memory, or it would wait for ever.
        self.is_exhausted = 0 < self.memory && config.buffer_memory < self.memory + memory;
        if self.is_exhausted {
            return None;
        }
        builder.reserve(memory - HEADER_SIZE);
        self.memory += memory;
        self.opened += 1;
        let queue = &mut self.queues[index];
        if config.transactional_id.is_some() {
            builder = builder.transactional();
            if !std::mem::replace(&mut queue.is_in_transaction, true) {
                self.new_in_transaction.push(wire_index(index));
            }
        }
        self.enqueue(PendingBatch {
            partition: index,
            number: self.opened,
            content: BatchContent::Open(builder),
            note: N::default(),
            memory,
            opened_at: now,
            failures: 0,
            error: None,
            record_errors: BTreeMap::new(),
            follows_gap: false,
        });
        Some(())
    }

    fn enqueue(&mut self, pending: PendingBatch<N>) {
        let queue = &mut self.queues[pending.partition];
        if queue.waiting.is_empty() {
            let turns = self.turns.entry(queue.leader).or_default();
            turns.push_back(pending.partition);
        }
        let at = queue.waiting.partition_point(|it| it.number < pending.number);
        queue.waiting.insert(at, pending);
    }

    /// Stops batches from lingering, until all are complete.
    pub(super) fn flush(&mut self) {
        self.is_flushing = !self.is_empty();
    }

    /// Whether all batches are complete.
    pub(super) fn is_empty(&self) -> bool {
        self.memory == 0
    }

    /// Whether a batch waits for a partition to get a leader.
    pub(super) fn lacks_leader(&self) -> bool {
        self.turns.get(&NO_LEADER).is_some_and(|it| !it.is_empty())
    }

    /// Returns when the next request to a leader is due, which is `now` or later. Returns `None` if that depends on a record or a response.
    pub(super) fn due(&self, leader: i32, now: Duration) -> Option<Duration> {
        let mut earliest: Option<Duration> = None;
        for &index in self.turns.get(&leader)? {
            let queue = &self.queues[index];
            let Some((oldest, from)) = queue.sendable() else {
                continue;
            };
            let is_open = matches!(oldest.content, BatchContent::Open(_));
            let due = if is_open && !self.is_exhausted && !self.is_flushing {
                oldest.opened_at + self.config.linger
            } else {
                from
            };
            if due <= now {
                return Some(now);
            }
            earliest = Some(earliest.map_or(due, |earliest| earliest.min(due)));
        }
        earliest
    }

    /// Takes the batches of one request to a leader. Each must come back through [`Self::complete`], in this order for a partition.
    pub(super) fn drain(&mut self, leader: i32, now: Duration) -> Vec<PendingBatch<N>> {
        let mut turns = self.turns.remove(&leader).unwrap_or_default();
        let mut batches = Vec::<PendingBatch<N>>::new();
        let mut size = 0;
        for _ in 0..turns.len() {
            let index = turns[0];
            let sendable = self.queues[index].sendable();
            if let Some((oldest, _)) = sendable.filter(|(_, from)| *from <= now) {
                size += match &oldest.content {
                    BatchContent::Open(it) | BatchContent::Full(it) => {
                        estimate(it.size(), &self.config, self.ratio)
                    }
                    BatchContent::Sealed(batch) => batch.bytes().len(),
                };
                if self.config.request_size_max < size && !batches.is_empty() {
                    break;
                }
                batches.extend(self.take_oldest(index, now));
            }
            turns.pop_front();
            if !self.queues[index].waiting.is_empty() {
                turns.push_back(index);
            }
        }
        self.turns.insert(leader, turns);
        if !batches.is_empty() {
            let records = batches.iter().map(PendingBatch::record_count).sum();
            self.statistics.records_per_request.add(records);
        }
        batches
    }

    /// Seals the partition's oldest batch, and counts it as in flight. Returns `None` if the batch has failed because it cannot be built.
    fn take_oldest(&mut self, index: usize, now: Duration) -> Option<PendingBatch<N>> {
        let mut pending = self.queues[index].waiting.pop_front()?;
        if let Err(refusal) = self.seal(&mut pending) {
            self.finish(pending, Some(Arc::new(refusal.into())));
            return None;
        }
        let queue = &mut self.queues[index];
        queue.in_flight += 1;
        queue.sent_to = queue.leader;
        queue.is_retrying = pending.error.is_some();
        let statistics = &mut self.statistics;
        statistics.batch_size.add(pending.bytes().len() as f64);
        let waited = now.saturating_sub(pending.opened_at);
        statistics.queue_time_ms.add_ms(waited);
        Some(pending)
    }

    /// Compresses the batch and gives it the next sequence number, unless it has one of the partition's epoch.
    fn seal(&mut self, pending: &mut PendingBatch<N>) -> Result<(), BrokerError> {
        let queue = &mut self.queues[pending.partition];
        if std::mem::take(&mut pending.follows_gap) {
            let exhausted =
                || BrokerError::new(ErrorCode::InvalidProducerEpoch, "No epoch is left.");
            queue.epoch = queue.epoch.checked_add(1).ok_or_else(exhausted)?;
            queue.next_sequence = 0;
        }
        let too_large = || BrokerError::new(ErrorCode::MessageTooLarge, "The batch exceeds 2 GiB.");
        let mut builder = match &mut pending.content {
            BatchContent::Open(builder) | BatchContent::Full(builder) => std::mem::take(builder),
            BatchContent::Sealed(batch) => {
                let header = batch.header();
                if !header.has_producer() || header.producer_epoch == queue.epoch {
                    return Ok(());
                }
                reopen(batch, self.config.compression_level).ok_or_else(too_large)?
            }
        };
        if let Some(identity) = self.identity {
            builder = builder.producer(identity.id, queue.epoch, queue.next_sequence);
            queue.next_sequence = sequence_after(queue.next_sequence, builder.record_count());
        }
        let plain_size = builder.size() - HEADER_SIZE;
        let batch = builder.build().ok_or_else(too_large)?;
        let ratio = (batch.bytes().len() - HEADER_SIZE) as f64 / plain_size as f64;
        self.statistics.compression_rate.add(ratio);
        self.ratio = ratio.max(if self.ratio < ratio {
            self.ratio + RATIO_STEP_UP
        } else {
            self.ratio - RATIO_STEP_DOWN
        });
        pending.content = BatchContent::Sealed(batch);
        Ok(())
    }

    /// Takes a batch back with the result of its attempt. The batch is complete, or waits for a retry.
    pub(super) fn complete(
        &mut self,
        mut pending: PendingBatch<N>,
        result: Result<(), Arc<Error>>,
        now: Duration,
    ) {
        let queue = &mut self.queues[pending.partition];
        queue.in_flight -= 1;
        queue.is_retrying = false;
        let Err(error) = result else {
            return self.finish(pending, None);
        };
        let code = match &*error {
            Error::Refused(refusal) => Some(refusal.code),
            _ => None,
        };
        let (is_retriable, counts) = match code {
            // The batch has succeeded: an earlier attempt wrote it, and that response was lost.
            Some(ErrorCode::DuplicateSequenceNumber) => return self.finish(pending, None),
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if self.identity.is_some() =>
            {
                let oldest = queue.waiting.front();
                pending.follows_gap = oldest.is_none_or(|it| pending.number < it.number);
                // A gap is fatal to a transactional producer, because only the coordinator can give it a new epoch.
                let is_fatal = pending.follows_gap && self.config.transactional_id.is_some();
                (!is_fatal, pending.follows_gap)
            }
            // Nothing was written, and there will be a leader soon. `retries=0` forbids the retry only if it could change the order.
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable) => {
                (true, self.config.retries == 0 && 1 < self.config.in_flight_max)
            }
            Some(_) => (error.is_retriable(), true),
            // A failure to reach an advertised address counts, because the broker is more likely misconfigured than restarting.
            None => (
                error.is_retriable(),
                error.may_have_arrived() || matches!(*error, Error::Advertised { .. }),
            ),
        };
        pending.failures += usize::from(counts);
        if !is_retriable || self.config.retries < pending.failures {
            return self.finish(pending, Some(error));
        }
        // The backoff doubles with each failure (KIP-580). A leader may need that time to learn of a new topic.
        let (first, max) = (self.config.retry_backoff, self.config.retry_backoff_max);
        let delay = backoff::delay(first, max, pending.failures.saturating_sub(1));
        queue.retry_at = queue.retry_at.max(now + delay);
        self.statistics.retried_records += pending.record_count();
        pending.error = Some(error);
        self.enqueue(pending);
    }

    /// Fails the waiting batches that are older than `delivery.timeout.ms`.
    pub(super) fn expire(&mut self, now: Duration) {
        let timeout = self.config.delivery_timeout;
        let mut expired = Vec::new();
        for turns in self.turns.values_mut() {
            turns.retain(|&index| {
                let waiting = &mut self.queues[index].waiting;
                let count = waiting.partition_point(|it| it.opened_at + timeout <= now);
                expired.extend(waiting.drain(..count));
                !waiting.is_empty()
            });
        }
        for mut pending in expired {
            let error = pending.error.take().unwrap_or_else(|| {
                let message = format!(
                    "Expiring {} record(s) for partition {}: {} ms has passed since batch creation",
                    pending.record_count(),
                    pending.partition,
                    timeout.as_millis()
                );
                Arc::new(BrokerError::new(ErrorCode::RequestTimedOut, message).into())
            });
            self.finish(pending, Some(error));
        }
    }

    fn finish(&mut self, pending: PendingBatch<N>, error: Option<Arc<Error>>) {
        self.memory -= pending.memory;
        self.is_flushing &= !self.is_empty();
        if error.is_some() {
            self.statistics.failed_records += pending.record_count();
        }
        self.outcomes.push_back(BatchOutcome {
            note: pending.note,
            error,
            record_errors: pending.record_errors,
        });
    }

    /// Prepares for the next transaction. All batches are complete. With a new `identity` the sequence numbers begin again.
    pub(super) fn end_transaction(&mut self, identity: ProducerIdAndEpoch) {
        let is_new = self.identity.replace(identity) != Some(identity);
        for queue in &mut self.queues {
            queue.is_in_transaction = false;
            if is_new {
                queue.epoch = identity.epoch;
                queue.next_sequence = 0;
            }
        }
    }
}

impl<N> PartitionQueue<N> {
    fn new(epoch: i16) -> Self {
        Self {
            leader: NO_LEADER,
            waiting: VecDeque::new(),
            in_flight: 0,
            sent_to: NO_LEADER,
            is_retrying: false,
            retry_at: Duration::ZERO,
            epoch,
            next_sequence: 0,
            is_in_transaction: false,
        }
    }

    /// Returns the oldest waiting batch and the earliest time to send it, unless it must wait for the batches in flight.
    fn sendable(&self) -> Option<(&PendingBatch<N>, Duration)> {
        let oldest = self.waiting.front()?;
        let is_retry = oldest.error.is_some();
        if 0 < self.in_flight && (is_retry || self.is_retrying || self.sent_to != self.leader) {
            return None;
        }
        let from = if is_retry { self.retry_at } else { Duration::ZERO };
        Some((oldest, from))
    }
}

impl<N> PendingBatch<N> {
    pub(super) fn partition(&self) -> i32 {
        wire_index(self.partition)
    }

    /// Returns the encoded batch. It is empty until [`RecordAccumulator::drain`] has sealed the batch.
    pub(super) fn bytes(&self) -> Bytes {
        match &self.content {
            BatchContent::Sealed(batch) => batch.bytes().clone(),
            BatchContent::Open(_) | BatchContent::Full(_) => Bytes::new(),
        }
    }

    fn record_count(&self) -> f64 {
        f64::from(match &self.content {
            BatchContent::Open(builder) | BatchContent::Full(builder) => builder.record_count(),
            BatchContent::Sealed(batch) => batch.header().record_count,
        })
    }
}

/// The bytes that a record adds to a batch.
fn size_in(builder: &BatchBuilder, record: &ProducerRecord<'_>) -> usize {
    builder.size_of_next(record.timestamp, record.key, record.value, record.headers)
}

/// The expected size of `size` bytes after compression. `batch.size` limits this size.
#[allow(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn estimate(size: usize, config: &ProducerConfig, ratio: f64) -> usize {
    match config.compression {
        Compression::None => size,
        _ => (size as f64 * ratio * RATIO_MARGIN) as usize,
    }
}

/// Returns a builder with the records of a sealed batch, so that the batch can get another epoch.
fn reopen(batch: &Batch, level: Option<i32>) -> Option<BatchBuilder> {
    let header = batch.header();
    let mut builder = BatchBuilder::like(header).compression(header.compression(), level);
    let records = batch.records(usize::MAX).ok()?;
    for record in records.views() {
        let record = record.ok()?;
        let headers: Vec<_> = record.headers().collect();
        builder.push(record.timestamp, record.key, record.value, &headers);
    }
    Some(builder)
}

fn wire_index(index: usize) -> i32 {
    i32::try_from(index).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
