//! One transactional id, as a pure state machine.
//!
//! ```text
//!          add            end(commit)               markers_written
//!  Empty ------> Ongoing ------------> PrepareCommit ---------------> CompleteCommit --add--> Ongoing
//!                        ------------> PrepareAbort  ---------------> CompleteAbort  --add--> Ongoing
//!                         end(abort), fence
//! ```
//!
//! - *decide* (`&self`): check a request against the state; return the whole new state, or the code that refuses it.
//! - *replay* (`&mut self`): adopt a new state. Nothing else changes it, except for the producer's previous epoch,
//!   which only the coordinator that bumped the epoch knows.
//!
//! Each request states its transaction version. In version 1 a producer keeps its epoch through all its transactions.
//! In version 2 (KIP-890) the end of each transaction bumps the epoch, so that a late request has an older one. Version
//! 2 also allows an abort when nothing has begun, because partitions are added implicitly and the client cannot know
//! whether one was.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use protocol::error::ErrorCode;

use crate::ProducerIdAndEpoch;

/// The partitions of a transaction, as indexes by topic name.
pub type TxnPartitions = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// The transaction version written for a client that bumps its epoch with every transaction, and for aborts that the
/// coordinator decides on. Other transactions have 0.
pub const BUMPING: i16 = 2;

pub(crate) const NO_ID: i64 = -1;

const NO_EPOCH: i16 = -1;

/// The start timestamp while no transaction has begun.
pub(crate) const NO_TIME: i64 = -1;

/// The status of a transactional id. The numbers are those in its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TxnStatus {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl TxnStatus {
    /// Returns whether the outcome is decided, and the markers are still to be written.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// The state of a transactional id. Each record of `__transaction_state` has all of it, so replaying a record twice changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnState {
    pub producer: ProducerIdAndEpoch,
    /// The producer id that this transactional id had before this record.
    pub(crate) previous_producer_id: i64,
    /// The producer id that takes over when the markers are written, because the current one has used up its epochs. Otherwise [`NO_ID`].
    pub next_producer_id: i64,
    pub timeout_ms: i32,
    pub status: TxnStatus,
    /// Invariant: the map is empty unless the status is `Ongoing` or a `Prepare`.
    pub partitions: TxnPartitions,
    /// The time at which the transaction began, or [`NO_TIME`] before the producer's first one.
    pub start_timestamp: i64,
    pub last_update_timestamp: i64,
    /// The transaction version of the client: [`BUMPING`], or 0.
    pub client_version: i16,
}

#[derive(Debug)]
pub struct Transaction {
    state: TxnState,
    /// The producer's previous epoch, if it may still use it: the response with the current epoch may have been lost.
    last_epoch: i16,
    /// The producer that got a new epoch from a request that named its previous epoch, and that previous epoch.
    resumed: Option<(ProducerIdAndEpoch, i16)>,
    pub(super) aborts: RecentAborts,
}

/// The aborts since the id's last commit, as far as this coordinator has seen them. No decision depends on them.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecentAborts {
    pub count: u32,
    /// The time at which the last abort was decided (ms since the epoch).
    pub last_ms: i64,
    /// The time at which a transaction last timed out (ms since the epoch), or 0.
    pub timed_out_ms: i64,
}

/// The outcome of a request that is not refused.
#[derive(Debug, PartialEq, Eq)]
pub enum TxnTransition {
    /// The state already is what the request wants.
    Unchanged,
    Write(TxnState),
    /// The caller must repeat the request with a new producer id.
    NeedsId,
}

/// Returns whether the producer id has no further epoch for a producer. The highest epoch is reserved for fencing.
fn is_exhausted(epoch: i16) -> bool {
    i16::MAX - 1 <= epoch
}

impl TxnState {
    /// Returns the state of a new transactional id.
    pub(crate) fn fresh(producer_id: i64, timeout_ms: i32, now: i64) -> Self {
        Self {
            producer: ProducerIdAndEpoch::new(producer_id, 0),
            previous_producer_id: producer_id,
            next_producer_id: NO_ID,
            timeout_ms,
            status: TxnStatus::Empty,
            partitions: TxnPartitions::new(),
            start_timestamp: NO_TIME,
            last_update_timestamp: now,
            client_version: 0,
        }
    }

    /// Returns the id and epoch that the producer has once the markers are written.
    pub(crate) fn producer_afterwards(&self) -> ProducerIdAndEpoch {
        match self.next_producer_id {
            NO_ID => self.producer,
            id => ProducerIdAndEpoch { id, epoch: 0 },
        }
    }

    /// Returns whether the highest epoch has fenced the producer, and no next producer id is chosen yet. No producer may receive that
    /// epoch, because nothing could fence its holder.
    pub(crate) fn needs_successor(&self) -> bool {
        self.producer.epoch == i16::MAX && self.next_producer_id == NO_ID
    }

    /// Asserts that the coordinator may decide on `next`. Replay is not checked, because compaction removes the records in between.
    #[track_caller]
    pub(super) fn assert_transition(&self, next: &Self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let is_ongoing = self.status == TxnStatus::Ongoing;
        let is_allowed = match next.status {
            TxnStatus::Empty => !is_ongoing && !self.status.is_prepared(),
            TxnStatus::Ongoing | TxnStatus::PrepareAbort => !self.status.is_prepared(),
            TxnStatus::PrepareCommit => is_ongoing,
            TxnStatus::CompleteCommit => self.status == TxnStatus::PrepareCommit,
            TxnStatus::CompleteAbort => self.status == TxnStatus::PrepareAbort,
        };
        debug_assert!(is_allowed, "an invalid transition: {self:?} to {next:?}");
        let before = self.producer;
        let after = next.producer;
        if !is_exhausted(before.epoch) && self.next_producer_id == NO_ID {
            debug_assert!(
                before.id == after.id,
                "the producer id changes with epochs left: {self:?} to {next:?}"
            );
            debug_assert!(
                (before.epoch..=before.epoch + 1).contains(&after.epoch),
                "the producer epoch falls or skips: {self:?} to {next:?}"
            );
        }
        if next.status == TxnStatus::Ongoing || next.status.is_prepared() {
            debug_assert!(
                self.partitions.len() <= next.partitions.len(),
                "a topic is dropped before its markers: {self:?} to {next:?}"
            );
            debug_assert!(
                !is_ongoing || self.start_timestamp == next.start_timestamp,
                "the timeout starts again: {self:?} to {next:?}"
            );
        } else {
            debug_assert!(
                next.partitions.is_empty(),
                "partitions outlive their transaction: {self:?} to {next:?}"
            );
        }
    }

    /// Returns the state after all markers are written, or `None` unless the outcome is decided. `successor` is a new producer id, if one
    /// is needed.
    pub fn completed(&self, successor: Option<i64>, now: i64) -> Option<Self> {
        let status = match self.status {
            TxnStatus::PrepareCommit => TxnStatus::CompleteCommit,
            TxnStatus::PrepareAbort => TxnStatus::CompleteAbort,
            _ => return None,
        };
        let producer = match successor {
            Some(id) if self.needs_successor() => ProducerIdAndEpoch { id, epoch: 0 },
            _ => self.producer_afterwards(),
        };
        Some(Self {
            producer,
            previous_producer_id: self.producer.id,
            next_producer_id: NO_ID,
            status,
            partitions: TxnPartitions::new(),
            last_update_timestamp: now,
            ..self.clone()
        })
    }
}

impl Transaction {
    pub fn new(state: TxnState) -> Self {
        Self { state, last_epoch: NO_EPOCH, resumed: None, aborts: RecentAborts::default() }
    }

    pub fn state(&self) -> &TxnState {
        &self.state
    }

    /// Decides InitProducerId, for a new producer or for one that resumes after an error (`expected`). An ongoing transaction is aborted
    /// first, and the producer must then retry.
    pub fn init(
        &self,
        expected: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        new_id: Option<i64>,
        now: i64,
    ) -> Result<TxnTransition, ErrorCode> {
        let state = &self.state;
        if expected.is_some_and(|expected| !self.may_be(expected)) {
            return Err(ErrorCode::ProducerFenced);
        }
        match state.status {
            TxnStatus::PrepareCommit | TxnStatus::PrepareAbort => {
                return Err(ErrorCode::ConcurrentTransactions);
            }
            TxnStatus::Ongoing => return Ok(TxnTransition::Write(self.fenced(now))),
            TxnStatus::Empty | TxnStatus::CompleteCommit | TxnStatus::CompleteAbort => (),
        }
        let current = state.producer;
        let producer = match expected {
            // This is the retry of a request that succeeded. If another producer had come since, the previous epoch would be forgotten.
            Some(expected) if expected.epoch != current.epoch => {
                if expected.epoch != self.last_epoch {
                    return Err(ErrorCode::ProducerFenced);
                }
                current
            }
            _ if is_exhausted(current.epoch) => match new_id {
                Some(id) => ProducerIdAndEpoch { id, epoch: 0 },
                None => return Ok(TxnTransition::NeedsId),
            },
            _ => ProducerIdAndEpoch { epoch: current.epoch + 1, ..current },
        };
        Ok(TxnTransition::Write(TxnState {
            producer,
            previous_producer_id: current.id,
            timeout_ms,
            status: TxnStatus::Empty,
            partitions: TxnPartitions::new(),
            start_timestamp: NO_TIME,
            last_update_timestamp: now,
            ..state.clone()
        }))
    }

    /// Notes that the client with epoch `before` is about to receive `producer`. If the response is lost, the client
    /// retries with `before`.
    pub(crate) fn remember(&mut self, producer: ProducerIdAndEpoch, before: i16) {
        self.resumed = Some((producer, before));
    }

    /// Decides AddPartitionsToTxn, and any other request that adds partitions to the transaction.
    pub fn add(
        &self,
        from: ProducerIdAndEpoch,
        added: &TxnPartitions,
        client_version: i16,
        now: i64,
    ) -> Result<TxnTransition, ErrorCode> {
        let state = &self.state;
        self.check_complete()?;
        self.check_current(from)?;
        let start_timestamp = match state.status {
            TxnStatus::Ongoing if self.contains_all(added) => return Ok(TxnTransition::Unchanged),
            TxnStatus::Ongoing => state.start_timestamp,
            _ => now,
        };
        let mut partitions = state.partitions.clone();
        for (topic, indexes) in added {
            partitions.entry(Arc::clone(topic)).or_default().extend(indexes);
        }
        Ok(TxnTransition::Write(TxnState {
            previous_producer_id: state.producer.id,
            status: TxnStatus::Ongoing,
            partitions,
            start_timestamp,
            last_update_timestamp: now,
            client_version,
            ..state.clone()
        }))
    }

    /// Checks that `from` may write to the partitions that it has added. [`Transaction::contains`] tells which those are.
    pub fn verify(&self, from: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        self.check_current(from)?;
        if self.state.status.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        Ok(())
    }

    pub fn contains(&self, topic: &str, index: i32) -> bool {
        let indexes = self.state.partitions.get(topic);
        indexes.is_some_and(|indexes| indexes.contains(&index))
    }

    /// Decides EndTxn before version 5, in which the producer keeps its epoch.
    pub fn end(
        &self,
        from: ProducerIdAndEpoch,
        commit: bool,
        now: i64,
    ) -> Result<TxnTransition, ErrorCode> {
        self.check_current(from)?;
        match (self.state.status, commit) {
            (TxnStatus::Ongoing, _) => Ok(TxnTransition::Write(TxnState {
                client_version: 0,
                ..self.prepared(commit, now)
            })),
            (TxnStatus::PrepareCommit, true) | (TxnStatus::PrepareAbort, false) => {
                Err(ErrorCode::ConcurrentTransactions)
            }
            // The client has missed the response and retries, so the request succeeds again.
            (TxnStatus::CompleteCommit, true) | (TxnStatus::CompleteAbort, false) => {
                Ok(TxnTransition::Unchanged)
            }
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// Decides EndTxn from version 5 on. The producer continues with the next epoch, or with a new id if its epochs are used up.
    pub(crate) fn end_and_bump(
        &self,
        from: ProducerIdAndEpoch,
        commit: bool,
        new_id: Option<i64>,
        now: i64,
    ) -> Result<TxnTransition, ErrorCode> {
        self.check_complete()?;
        let state = &self.state;
        let current = state.producer;
        // A retry still has the producer from before the first attempt, which bumped the epoch or changed the id.
        let was_bumped =
            from.id == current.id && i32::from(from.epoch) + 1 == i32::from(current.epoch);
        let was_replaced = from.id == state.previous_producer_id
            && from.id != current.id
            && from.epoch == i16::MAX - 1
            && current.epoch == 0;
        let is_retry = was_bumped || was_replaced;
        if from.id != current.id && !was_replaced {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let is_current = from == current;
        let may_be = match state.status {
            TxnStatus::Empty | TxnStatus::Ongoing => is_current,
            _ => is_current || is_retry,
        };
        if !may_be {
            return Err(ErrorCode::ProducerFenced);
        }
        match (state.status, commit) {
            (TxnStatus::Ongoing, _) => (),
            (TxnStatus::CompleteCommit, true) | (TxnStatus::CompleteAbort, false) if is_retry => {
                return Ok(TxnTransition::Unchanged);
            }
            (TxnStatus::Empty | TxnStatus::CompleteCommit | TxnStatus::CompleteAbort, false)
                if !is_retry => {}
            _ => return Err(ErrorCode::InvalidTxnState),
        }
        let next_producer_id = match new_id {
            _ if !is_exhausted(current.epoch) => NO_ID,
            Some(id) => id,
            None => return Ok(TxnTransition::NeedsId),
        };
        Ok(TxnTransition::Write(TxnState {
            producer: next_epoch(current),
            next_producer_id,
            client_version: BUMPING,
            ..self.prepared(commit, now)
        }))
    }

    /// Returns the state in which the coordinator aborts the transaction and fences its producer, after a timeout or for a new producer.
    pub fn fenced(&self, now: i64) -> TxnState {
        TxnState {
            producer: next_epoch(self.state.producer),
            client_version: BUMPING,
            ..self.prepared(false, now)
        }
    }

    fn prepared(&self, commit: bool, now: i64) -> TxnState {
        let state = &self.state;
        let status = if commit { TxnStatus::PrepareCommit } else { TxnStatus::PrepareAbort };
        TxnState {
            previous_producer_id: state.producer.id,
            status,
            // An abort without an ongoing transaction begins and ends at the same time.
            start_timestamp: match state.status {
                TxnStatus::Ongoing => state.start_timestamp,
                _ => now,
            },
            last_update_timestamp: now,
            ..state.clone()
        }
    }

    pub fn replay(&mut self, state: TxnState) {
        let before = self.state.producer;
        let after = state.producer;
        match state.status {
            TxnStatus::Empty if before == after => (),
            TxnStatus::Empty => {
                let resumed = self.resumed.take();
                self.last_epoch = resumed
                    .filter(|(producer, _)| *producer == after)
                    .map_or(NO_EPOCH, |(_, before)| before);
            }
            TxnStatus::PrepareCommit | TxnStatus::PrepareAbort if before.epoch < after.epoch => {
                self.last_epoch = before.epoch;
            }
            _ => (),
        }
        match state.status {
            TxnStatus::PrepareCommit => self.aborts = RecentAborts::default(),
            TxnStatus::PrepareAbort => {
                self.aborts.count = self.aborts.count.saturating_add(1);
                self.aborts.last_ms = state.last_update_timestamp;
            }
            _ => (),
        }
        self.state = state;
    }

    /// Returns whether `expected` can be the current producer, or the one just before it.
    fn may_be(&self, expected: ProducerIdAndEpoch) -> bool {
        expected.id == self.state.producer.id
            || (expected.id == self.state.previous_producer_id && is_exhausted(expected.epoch))
    }

    /// Fails until the markers of the last transaction are written. This check comes before that of the sender, which may already use the
    /// epoch or the id that it was given for its next transaction.
    fn check_complete(&self) -> Result<(), ErrorCode> {
        if self.state.status.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(())
        }
    }

    fn check_current(&self, from: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        if from.id != self.state.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if from.epoch != self.state.producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        Ok(())
    }

    fn contains_all(&self, added: &TxnPartitions) -> bool {
        added.iter().all(|(topic, indexes)| {
            let known = self.state.partitions.get(topic);
            known.is_some_and(|known| indexes.is_subset(known))
        })
    }
}

/// Bumps the epoch. The highest epoch is reserved for fencing the holder of the one before it. No producer receives it.
fn next_epoch(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { epoch: producer.epoch.saturating_add(1), ..producer }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = &self.state;
        let ProducerIdAndEpoch { id, epoch } = state.producer;
        write!(f, "{:?} {id}/{epoch}", state.status)?;
        if state.next_producer_id != NO_ID {
            write!(f, " next {}", state.next_producer_id)?;
        }
        for (topic, indexes) in &state.partitions {
            for index in indexes {
                write!(f, " {topic}-{index}")?;
            }
        }
        Ok(())
    }
}
