//! The producer state of a log: duplicates, sequence gaps, fencing and open transactions. It does no IO.
//!
//! The rules are those of Kafka 4.4's ProducerAppendInfo:
//!
//! - A batch with the sequences of one of the producer's last five is a duplicate, and gets the offsets of the original.
//! - Any other batch must continue the last sequence (0 follows `i32::MAX`). An unknown producer may begin at any sequence, because its
//!   earlier records may have been deleted.
//! - In a transaction, an unknown producer must begin with the lowest sequence that it has sent ([`ProducerTable::note_pending_batch`]).
//! - A new epoch begins at sequence 0. An older epoch is fenced.
//!
//! Two rules go further:
//!
//! - Duplicates are also found among the last five batches under each of the previous leaders. The Java client's limit of five holds for
//!   one connection, so it can write more to a new leader before it retries the batches that it has sent to the old one.
//! - A batch of a transaction is a duplicate only of a batch in the same transaction.
//!
//! [`ProducerTable::check`] changes nothing, so a rejected or failed append leaves no trace. Only [`ProducerTable::apply`] records a batch,
//! for leaders, followers and recovery alike.

mod control;
mod snapshot;

use std::collections::{BTreeMap, HashMap, VecDeque};

use protocol::{
    batch::{Batch, BatchHeader, TimestampType},
    records::control::ControlRecord,
};

pub(crate) use self::control::ProducerControl;
pub use self::snapshot::decode_snapshot;
use crate::error::Error;

/// The origin of an append, which decides what is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// The batch comes from a producer, whose epoch and sequence are checked.
    Client,
    /// The batch comes from a producer in a transaction, which must include this partition.
    Transaction {
        /// The guard from before the partition was verified with the transaction coordinator.
        standing: VerificationGuard,
        /// Whether each transaction bumps the producer's epoch (KIP-890, transaction version 2). Its first batch then has sequence 0.
        bumps: bool,
    },
    /// A group coordinator appends a transaction's offset commits, which have no sequences.
    Offsets {
        /// The guard from before the partition was verified with the transaction coordinator.
        standing: VerificationGuard,
    },
    /// A transaction coordinator appends a marker. From transaction version 2 (KIP-890) on, each marker bumps the epoch, so a marker with
    /// the current epoch is stale.
    Coordinator { transaction_version: i16 },
    /// The batch comes from replication or recovery. It has been accepted before, so nothing is checked.
    Replication,
}

/// The options that decide which rules [`ProducerTable::check`] applies to a batch.
#[derive(Debug, Clone, Copy)]
pub struct AppendChecks {
    pub origin: AppendOrigin,
    /// An unknown producer must begin with sequence 0.
    pub begins_at_zero: bool,
}

impl From<AppendOrigin> for AppendChecks {
    fn from(origin: AppendOrigin) -> Self {
        Self {
            origin,
            begins_at_zero: matches!(origin, AppendOrigin::Transaction { bumps: true, .. }),
        }
    }
}

/// The state of a producer's transaction in a log before the verification, which the append checks again.
///
/// A transaction that begins in a partition unknown to its coordinator hangs: no marker ever comes, and the last stable offset stays there.
/// The broker therefore verifies the partition with the coordinator first. The result holds until the producer's next marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationGuard {
    /// The append is not verified.
    Unverified,
    /// The transaction was already open in this log.
    Open,
    /// The transaction was not open, and needs the coordinator's confirmation. The log had applied this many markers of the producer before
    /// the verification.
    Verified { marker_count: u32 },
}

/// The metadata of an appended batch, by which its retry is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub last_offset: i64,
    pub offset_delta: i32,
    pub timestamp: i64,
}

impl BatchMetadata {
    pub fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }

    pub fn first_sequence(&self) -> i32 {
        // Sequences wrap from `i32::MAX` to 0.
        self.last_sequence.wrapping_sub(self.offset_delta) & i32::MAX
    }
}

/// The number of a producer's batches that are remembered from one leader epoch. The oldest is dropped for the next.
const BATCHES_IN_FLIGHT: usize = 5;
/// The number of a producer's batches that are remembered from all leader epochs together.
const BATCHES_MAX: usize = 4 * BATCHES_IN_FLIGHT;

/// The state of one producer in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerStateEntry {
    pub epoch: i16,
    /// The coordinator epoch of the producer's last marker, or -1 before the first.
    pub coordinator_epoch: i32,
    /// The timestamp of the producer's last batch or marker.
    pub last_timestamp: i64,
    /// When the producer's last batch or marker was appended or recovered, or -1 if that is unknown. Clients choose timestamps freely, so
    /// expiry counts from the later of this time and `last_timestamp`.
    pub last_seen: i64,
    pub current_txn_first_offset: Option<i64>,
    /// The batches of the current epoch that the producer may still retry, oldest first.
    pub batches: VecDeque<BatchMetadata>,
}

impl ProducerStateEntry {
    fn unknown() -> ProducerStateEntry {
        ProducerStateEntry {
            epoch: NO_EPOCH,
            coordinator_epoch: -1,
            last_timestamp: -1,
            last_seen: -1,
            current_txn_first_offset: None,
            batches: VecDeque::new(),
        }
    }

    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(-1, |last| last.last_sequence)
    }

    fn add_batch(&mut self, batch: BatchMetadata, leader_epoch_start: i64) {
        let acknowledged = self.batches.len().checked_sub(BATCHES_IN_FLIGHT);
        if let Some(at) = acknowledged
            && leader_epoch_start <= self.batches[at].last_offset
        {
            self.batches.remove(at);
        } else if BATCHES_MAX <= self.batches.len() {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }
}

const NO_EPOCH: i16 = -1;

/// The end of a transaction, as its control record describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionMarker {
    pub commit: bool,
    pub coordinator_epoch: i32,
    pub timestamp: i64,
}

impl TransactionMarker {
    /// Decodes the marker in a control batch. `None` for other control records, such as a leader change, and for a batch that compaction
    /// has emptied.
    pub fn of(batch: &Batch) -> Result<Option<TransactionMarker>, Error> {
        const MALFORMED: Error =
            Error::InvalidRecord { reason: "a control record does not follow the format" };
        // A marker has a few dozen bytes, and is not compressed.
        const SIZE_MAX: usize = 1 << 16;
        let mut records = batch.records(SIZE_MAX).map_err(|_| MALFORMED)?;
        let Some(record) = records.next() else {
            return Ok(None);
        };
        let record = record.map_err(|_| MALFORMED)?;
        let (Some(key), Some(value)) = (record.key, record.value) else {
            return Err(MALFORMED);
        };
        let (commit, marker) = match ControlRecord::decode(key, value) {
            Ok(ControlRecord::Commit(marker)) => (true, marker),
            Ok(ControlRecord::Abort(marker)) => (false, marker),
            Ok(_) => return Ok(None),
            Err(_) => return Err(MALFORMED),
        };
        Ok(Some(TransactionMarker {
            commit,
            coordinator_epoch: marker.coordinator_epoch,
            timestamp: record.timestamp,
        }))
    }
}

/// Whether a batch is to be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendVerdict {
    Append,
    /// The log already has the batch.
    Duplicate(BatchMetadata),
}

/// A transaction that has just ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the marker.
    pub last_offset: i64,
    pub commit: bool,
    /// The last stable offset after the marker.
    pub last_stable_offset: i64,
}

/// An open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OngoingTxn {
    pub first_offset: i64,
    /// The timestamp of the producer's last batch, in ms.
    pub last_timestamp: i64,
}

/// The first batch of an unknown producer, while its verification is pending.
#[derive(Debug, Clone, Copy)]
struct PendingBatch {
    epoch: i16,
    /// The lowest sequence that the producer has sent in this epoch.
    first_sequence: i32,
    noted_at_ms: i64,
}

/// The limit on producers whose first batch is being verified and not yet written. It bounds the memory for invented producer ids. When one
/// more producer arrives, all pending batches are forgotten.
const PENDING_BATCHES_MAX: usize = 10_000;

/// The state that requests in flight depend on. No snapshot has it and no replay restores it, so a log passes it on whenever its producer
/// state is replaced.
#[derive(Debug, Clone, Default)]
pub(crate) struct InFlightState {
    pending_batches: HashMap<i64, PendingBatch>,
    /// The number of each producer's markers, for [`VerificationGuard`]. Only a change of the number has a meaning.
    marker_counts: HashMap<i64, u32>,
}

/// The state of all producers of a partition, like Kafka's `ProducerStateManager`.
#[derive(Debug, Clone, Default)]
pub struct ProducerTable {
    by_id: HashMap<i64, ProducerStateEntry>,
    /// The producer id of each open transaction, by its first offset.
    ongoing: BTreeMap<i64, i64>,
    pub(crate) in_flight: InFlightState,
    /// The leader epoch of the last data batch, and the offset of the first one in that epoch. In a mirror's copy, markers count too.
    leader_epoch: i32,
    leader_epoch_start: i64,
}

impl ProducerTable {
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerStateEntry)> {
        self.by_id.iter().map(|(id, producer)| (*id, producer))
    }

    pub fn get(&self, producer_id: i64) -> Option<&ProducerStateEntry> {
        self.by_id.get(&producer_id)
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the open transaction that began first.
    pub fn oldest_ongoing(&self) -> Option<OngoingTxn> {
        let (first_offset, producer_id) = self.ongoing.iter().next()?;
        let producer = self.by_id.get(producer_id)?;
        Some(OngoingTxn { first_offset: *first_offset, last_timestamp: producer.last_timestamp })
    }

    /// Returns the guard for a transactional append. If it is [`VerificationGuard::Verified`], the caller must verify the partition with
    /// the coordinator before it appends.
    pub fn verification_guard(&self, producer_id: i64, epoch: i16) -> VerificationGuard {
        match self.by_id.get(&producer_id) {
            Some(producer) if has_open_transaction(producer, epoch) => VerificationGuard::Open,
            _ => VerificationGuard::Verified {
                marker_count: self.marker_count(producer_id).unwrap_or_default(),
            },
        }
    }

    /// Notes a transactional batch before its verification.
    ///
    /// The verification may fail with a retriable error, and then succeed for the next batch in flight. If that batch were appended, the
    /// first could never follow. Kafka keeps the lowest sequence in its `VerificationStateEntry` for the same reason. Producers that bump
    /// their epoch in each transaction do not need this, because they begin with sequence 0.
    pub(crate) fn note_pending_batch(&mut self, header: &BatchHeader, now: i64) {
        let id = header.producer_id;
        if self.by_id.contains_key(&id) {
            return;
        }
        let batches = &mut self.in_flight.pending_batches;
        if PENDING_BATCHES_MAX <= batches.len() && !batches.contains_key(&id) {
            batches.clear();
        }
        let pending = batches.entry(id).or_insert(PendingBatch {
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            noted_at_ms: now,
        });
        if pending.epoch < header.producer_epoch {
            pending.epoch = header.producer_epoch;
            pending.first_sequence = header.base_sequence;
        } else if pending.epoch == header.producer_epoch {
            pending.first_sequence = pending.first_sequence.min(header.base_sequence);
        }
    }

    /// Whether the batch would be written before one that its producer has sent earlier.
    fn overtakes_pending_batch(&self, header: &BatchHeader) -> bool {
        self.in_flight.pending_batches.get(&header.producer_id).is_some_and(|pending| {
            pending.epoch == header.producer_epoch && pending.first_sequence < header.base_sequence
        })
    }

    fn marker_count(&self, producer_id: i64) -> Option<u32> {
        self.in_flight.marker_counts.get(&producer_id).copied()
    }

    /// Whether the guard still allows the append. A marker since the verification invalidates it.
    fn is_guard_valid(
        &self,
        guard: VerificationGuard,
        header: &BatchHeader,
        producer: &ProducerStateEntry,
    ) -> bool {
        match guard {
            VerificationGuard::Unverified => true,
            _ if has_open_transaction(producer, header.producer_epoch) => true,
            VerificationGuard::Open => false,
            VerificationGuard::Verified { marker_count } => {
                // A missing count leaves the guard valid. A count is removed only when its producer expires, long after the last marker.
                let current = self.marker_count(header.producer_id);
                current.is_none_or(|count| count == marker_count)
            }
        }
    }

    /// Checks whether a producer's batch may be appended, or is a duplicate.
    pub fn check(
        &self,
        header: &BatchHeader,
        marker: Option<&TransactionMarker>,
        checks: impl Into<AppendChecks>,
    ) -> Result<AppendVerdict, Error> {
        let AppendChecks { origin, begins_at_zero } = checks.into();
        if origin == AppendOrigin::Replication {
            return Ok(AppendVerdict::Append);
        }
        let unknown = ProducerStateEntry::unknown();
        let producer = self.by_id.get(&header.producer_id).unwrap_or(&unknown);
        if header.is_control() {
            return match marker {
                Some(marker) => check_marker(producer, header, marker, origin),
                None => Ok(AppendVerdict::Append),
            };
        }
        let (guard, has_sequences) = match origin {
            AppendOrigin::Transaction { standing: guard, .. } => (guard, true),
            AppendOrigin::Offsets { standing: guard } => (guard, false),
            _ => (VerificationGuard::Unverified, true),
        };
        // A batch is late if a marker has overtaken it since it arrived.
        let is_late = header.is_transactional() && !self.is_guard_valid(guard, header, producer);
        if has_sequences
            && let Some(original) = find_same_sequences(producer, header)
            && (is_late || is_retry(producer, header, &original, origin))
        {
            return Ok(AppendVerdict::Duplicate(original));
        }
        if is_late {
            return Err(Error::InvalidTxnState { producer_id: header.producer_id });
        }
        if header.producer_epoch < producer.epoch {
            return Err(Error::InvalidProducerEpoch {
                producer_id: header.producer_id,
                found: header.producer_epoch,
                current: producer.epoch,
            });
        }
        if has_sequences
            && (!is_in_sequence(producer, header, begins_at_zero)
                || self.overtakes_pending_batch(header))
        {
            return Err(Error::OutOfOrderSequence {
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                last: producer.last_sequence(),
                found: header.base_sequence,
            });
        }
        if producer.current_txn_first_offset.is_some() && !header.is_transactional() {
            return Err(Error::InvalidTxnState { producer_id: header.producer_id });
        }
        Ok(AppendVerdict::Append)
    }

    /// Records a batch that is in the log at `base_offset`. Returns the transaction that it completes, if any.
    pub fn apply(
        &mut self,
        header: &BatchHeader,
        base_offset: i64,
        marker: Option<&TransactionMarker>,
        now: i64,
    ) -> Option<CompletedTxn> {
        let last_offset = base_offset + i64::from(header.last_offset_delta);
        if !self.in_flight.pending_batches.is_empty() {
            self.in_flight.pending_batches.remove(&header.producer_id);
        }
        if header.is_control() {
            return self.end_transaction(header, last_offset, marker?, now);
        }
        self.note_leader_epoch(header.leader_epoch, base_offset);
        let producer =
            self.by_id.entry(header.producer_id).or_insert_with(ProducerStateEntry::unknown);
        producer.set_epoch(header.producer_epoch);
        let batch = BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset,
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        };
        producer.add_batch(batch, self.leader_epoch_start);
        producer.last_timestamp = header.max_timestamp;
        producer.last_seen = now;
        if header.is_transactional() && producer.current_txn_first_offset.is_none() {
            producer.current_txn_first_offset = Some(base_offset);
            self.ongoing.insert(base_offset, header.producer_id);
        }
        None
    }

    fn note_leader_epoch(&mut self, leader_epoch: i32, offset: i64) {
        if self.leader_epoch != leader_epoch {
            self.leader_epoch = leader_epoch;
            self.leader_epoch_start = offset;
        }
    }

    fn end_transaction(
        &mut self,
        header: &BatchHeader,
        last_offset: i64,
        marker: &TransactionMarker,
        now: i64,
    ) -> Option<CompletedTxn> {
        let producer =
            self.by_id.entry(header.producer_id).or_insert_with(ProducerStateEntry::unknown);
        let marker_counts = &mut self.in_flight.marker_counts;
        let marker_count = marker_counts.entry(header.producer_id).or_default();
        *marker_count = marker_count.wrapping_add(1);
        producer.set_epoch(header.producer_epoch);
        producer.coordinator_epoch = marker.coordinator_epoch;
        producer.last_timestamp = marker.timestamp;
        producer.last_seen = now;
        // A marker without an open transaction is a retry of the coordinator, and changes nothing for consumers.
        let first_offset = producer.current_txn_first_offset.take()?;
        self.ongoing.remove(&first_offset);
        Some(CompletedTxn {
            producer_id: header.producer_id,
            first_offset,
            last_offset,
            commit: marker.commit,
            last_stable_offset: self
                .oldest_ongoing()
                .map_or(last_offset + 1, |oldest| oldest.first_offset),
        })
    }

    /// Removes the producers that have been idle for `expiration_ms`. A producer with an open transaction stays, because only a marker may
    /// end that.
    pub fn expire(&mut self, expiration_ms: i64, now: i64) {
        self.by_id.retain(|_, producer| {
            let last = producer.last_timestamp.max(producer.last_seen);
            producer.current_txn_first_offset.is_some() || now.saturating_sub(last) < expiration_ms
        });
        let InFlightState { pending_batches, marker_counts } = &mut self.in_flight;
        marker_counts.retain(|id, _| self.by_id.contains_key(id));
        pending_batches.retain(|_, batch| now.saturating_sub(batch.noted_at_ms) < expiration_ms);
    }

    /// Forgets all producers without an open transaction. The others keep their transactions, but lose their epochs and sequences.
    pub fn keep_only_open_transactions(&mut self) {
        self.by_id.retain(|_, producer| producer.current_txn_first_offset.is_some());
        for producer in self.by_id.values_mut() {
            producer.epoch = 0;
            producer.coordinator_epoch = -1;
            producer.batches.clear();
        }
    }

    /// Whether compaction must keep this batch's header, so that a replica that replays the log checks the producer's next batches as this
    /// state does. The batch must be below the last stable offset.
    pub(crate) fn needs_header(&self, header: &BatchHeader) -> bool {
        let Some(producer) = self.get(header.producer_id) else {
            return false;
        };
        let is_same_batch = |batch: &BatchMetadata| batch.last_offset == header.last_offset();
        match producer.batches.back() {
            None => header.is_control() && producer.epoch == header.producer_epoch,
            // Only the producer's last batch is needed, because the transaction has ended and its batches are not retried.
            Some(last) if header.is_transactional() => is_same_batch(last),
            Some(_) => producer.batches.iter().any(is_same_batch),
        }
    }

    fn has_open_transaction(&self, producer_id: i64) -> bool {
        self.get(producer_id).is_some_and(|producer| producer.current_txn_first_offset.is_some())
    }

    /// Whether a transaction from before `offset` is open here, and not in `other`, which is the state at that offset.
    pub(crate) fn has_open_transaction_ended_in(&self, other: &ProducerTable, offset: i64) -> bool {
        self.ongoing.range(..offset).any(|(_, id)| !other.has_open_transaction(*id))
    }

    /// Returns the epoch, the last sequence and the last offset of each producer that has a batch.
    pub(crate) fn last_batches(&self) -> BTreeMap<i64, (i16, i32, i64)> {
        let last = |producer: &ProducerStateEntry| {
            producer
                .batches
                .back()
                .map(|batch| (producer.epoch, batch.last_sequence, batch.last_offset))
        };
        BTreeMap::from_iter(self.iter().filter_map(|(id, producer)| Some((id, last(producer)?))))
    }

    /// Forgets the open transactions of the producers that have none in `other`.
    pub(crate) fn retain_transactions_open_in(&mut self, other: &ProducerTable) {
        let is_open = |id: &i64| other.has_open_transaction(*id);
        self.ongoing.retain(|_, id| is_open(id));
        for (_, producer) in self.by_id.iter_mut().filter(|(id, _)| !is_open(id)) {
            producer.current_txn_first_offset = None;
        }
    }

    /// Returns the state for a log that begins at `offset`. Applying the batches from there on leads to this state again.
    pub(crate) fn state_before(mut self, offset: i64) -> ProducerTable {
        self.by_id.retain(|_, producer| {
            let has_only_markers = producer.batches.is_empty();
            producer.batches.retain(|batch| batch.last_offset < offset);
            producer.current_txn_first_offset.take_if(|first| offset <= *first);
            has_only_markers
                || !producer.batches.is_empty()
                || producer.current_txn_first_offset.is_some()
        });
        self.ongoing.split_off(&offset);
        self
    }
}

fn find_same_sequences(
    producer: &ProducerStateEntry,
    header: &BatchHeader,
) -> Option<BatchMetadata> {
    // A batch that continues the sequence is never a duplicate. Sequences wrap, so it can have those of a batch that is remembered from an
    // earlier leader.
    if header.producer_epoch != producer.epoch || is_in_sequence(producer, header, false) {
        return None;
    }
    let first = header.base_sequence;
    let last = header.last_sequence();
    producer
        .batches
        .iter()
        .copied()
        .rfind(|batch| batch.last_sequence == last && batch.first_sequence() == first)
}

/// Whether a batch with the sequences of `original` is its retry. In transactions, a new batch can have the sequences of an old one, and
/// treating it as a duplicate would acknowledge and drop it.
fn is_retry(
    producer: &ProducerStateEntry,
    header: &BatchHeader,
    original: &BatchMetadata,
    origin: AppendOrigin,
) -> bool {
    let AppendOrigin::Transaction { bumps: bumps_epoch, .. } = origin else {
        return true;
    };
    // The original must be in the open transaction, because librdkafka and franz-go reuse the sequences of a batch that was in doubt when
    // they aborted.
    let first_offset = producer.current_txn_first_offset;
    let is_same_transaction = first_offset.is_some_and(|first| first <= original.last_offset);
    // A coordinator that has lost the end of its log gives out an epoch again. Only the timestamp then tells a new batch from a retry. It
    // is compared only in transaction version 2, because older clients may give a retry new timestamps.
    let retry_keeps_timestamp = bumps_epoch && header.timestamp_type() == TimestampType::CreateTime;
    is_same_transaction && (!retry_keeps_timestamp || original.timestamp == header.max_timestamp)
}

fn has_open_transaction(producer: &ProducerStateEntry, epoch: i16) -> bool {
    producer.current_txn_first_offset.is_some() && producer.epoch == epoch
}

fn is_in_sequence(
    producer: &ProducerStateEntry,
    header: &BatchHeader,
    begins_at_zero: bool,
) -> bool {
    let first = header.base_sequence;
    if producer.epoch == NO_EPOCH {
        return first == 0 || !begins_at_zero;
    }
    if header.producer_epoch != producer.epoch {
        return first == 0;
    }
    let last = producer.last_sequence();
    i64::from(first) == i64::from(last) + 1 || (first == 0 && last == i32::MAX)
}

fn check_marker(
    producer: &ProducerStateEntry,
    header: &BatchHeader,
    marker: &TransactionMarker,
    origin: AppendOrigin,
) -> Result<AppendVerdict, Error> {
    let bumps_epoch = matches!(
        origin,
        AppendOrigin::Coordinator { transaction_version } if transaction_version >= 2
    );
    let current = producer.epoch;
    let is_stale = if bumps_epoch {
        // A marker has the transaction's epoch plus one. One with the current epoch is valid only as a retry, or at the largest epoch.
        let is_marker_retry = header.producer_epoch == current
            && (producer.current_txn_first_offset.is_none() || header.producer_epoch == i16::MAX);
        header.producer_epoch <= current && !is_marker_retry
    } else {
        header.producer_epoch < current
    };
    if is_stale {
        return Err(Error::InvalidProducerEpoch {
            producer_id: header.producer_id,
            found: header.producer_epoch,
            current,
        });
    }
    if marker.coordinator_epoch < producer.coordinator_epoch {
        return Err(Error::CoordinatorFenced {
            producer_id: header.producer_id,
            found: marker.coordinator_epoch,
            current: producer.coordinator_epoch,
        });
    }
    Ok(AppendVerdict::Append)
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    const NOW: i64 = 1_700_000_000_000;
    const ID: i64 = 7;

    /// A producer has sent two batches. Its coordinator was still loading when the first was verified.
    #[test]
    fn a_batch_does_not_overtake_the_first_one_of_its_producer() {
        let mut producers = ProducerTable::default();
        producers.note_pending_batch(&header(ID, 0, 5), NOW);
        producers.note_pending_batch(&header(ID, 0, 8), NOW);
        assert!(!may_write(&producers, &header(ID, 0, 8)));
        write(&mut producers, &header(ID, 0, 5));
        write(&mut producers, &header(ID, 0, 6));
    }

    #[test]
    fn the_lowest_sequence_begins_in_whatever_order_batches_come() {
        let mut producers = ProducerTable::default();
        producers.note_pending_batch(&header(ID, 0, 8), NOW);
        producers.note_pending_batch(&header(ID, 0, 5), NOW);
        assert!(!may_write(&producers, &header(ID, 0, 8)));
        assert!(may_write(&producers, &header(ID, 0, 5)));
    }

    /// The coordinator's log has lost its end, so it has given out the epoch again.
    #[test]
    fn another_transaction_with_the_same_epoch_and_sequence_is_no_duplicate() {
        let mut producers = ProducerTable::default();
        let first = header(ID, 5, 0);
        write(&mut producers, &first);
        let origin = AppendOrigin::Transaction { standing: VerificationGuard::Open, bumps: true };
        assert!(matches!(producers.check(&first, None, origin), Ok(AppendVerdict::Duplicate(_))));
        let later = BatchHeader { max_timestamp: NOW + 1, ..first };
        assert!(matches!(
            producers.check(&later, None, origin),
            Err(Error::OutOfOrderSequence { .. })
        ));
    }

    #[test]
    fn a_later_epoch_begins_anew() {
        let mut producers = ProducerTable::default();
        producers.note_pending_batch(&header(ID, 0, 5), NOW);
        producers.note_pending_batch(&header(ID, 1, 9), NOW);
        producers.note_pending_batch(&header(ID, 0, 2), NOW);
        assert!(may_write(&producers, &header(ID, 1, 9)));
        assert!(!may_write(&producers, &header(ID, 1, 10)));
    }

    #[test]
    fn a_producer_that_has_given_up_is_forgotten_in_time() {
        let mut producers = ProducerTable::default();
        producers.note_pending_batch(&header(ID, 0, 5), NOW);
        producers.expire(1000, NOW + 999);
        assert!(!may_write(&producers, &header(ID, 0, 6)));
        producers.expire(1000, NOW + 1000);
        assert!(may_write(&producers, &header(ID, 0, 6)));
    }

    #[test]
    fn made_up_producers_do_not_fill_the_memory() {
        let mut producers = ProducerTable::default();
        for id in 0..50_000 {
            producers.note_pending_batch(&header(id, 0, 0), NOW);
            assert!(producers.in_flight.pending_batches.len() <= PENDING_BATCHES_MAX);
        }
        assert!(!may_write(&producers, &header(49_999, 0, 1)));
    }

    fn header(producer_id: i64, epoch: i16, sequence: i32) -> BatchHeader {
        let mut batch = BatchBuilder::new().producer(producer_id, epoch, sequence).transactional();
        batch.push(NOW, None, Some(b"record"), &[]);
        *batch.build().expect("a batch").header()
    }

    /// Checks a batch of a producer that does not bump its epoch, just after a successful verification.
    fn may_write(producers: &ProducerTable, header: &BatchHeader) -> bool {
        let origin = AppendOrigin::Transaction {
            standing: producers.verification_guard(header.producer_id, header.producer_epoch),
            bumps: false,
        };
        match producers.check(header, None, origin) {
            Ok(verdict) => verdict == AppendVerdict::Append,
            Err(Error::OutOfOrderSequence { .. }) => false,
            Err(err) => panic!("{err}"),
        }
    }

    fn write(producers: &mut ProducerTable, header: &BatchHeader) {
        assert!(may_write(producers, header));
        producers.apply(header, 0, None, NOW);
    }
}
