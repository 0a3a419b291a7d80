//! The batches that end transactions or producers, and the change from a mirror's copied producers to this cluster's own. Pure.
//!
//! Two clusters can give out the same producer id. The first batches of a new producer could then pass for retries of copied ones, and
//! would be acknowledged and not written. A log therefore forgets the copied producers when its mirror stops, without any record:
//!
//! - The stop begins a leader epoch, which every replica knows from the metadata. Batches of earlier epochs are copies.
//! - The state has the leader epoch of its last batch, also in a snapshot. **While that epoch is below the stop's, all its producers are
//!   copied ones.** Only their open transactions count, which the leader aborts before any other append.
//! - The first other batch from the stop's epoch on removes the copied producers, and raises the state's epoch.
//!
//! Leaders, followers and a replay after a restart or a truncation therefore arrive at the same state.

use protocol::{
    batch::{Batch, BatchHeader},
    records::control::ProducerReset,
};

use super::{CompletedTxn, ProducerTable, TransactionMarker};
use crate::error::Error;

/// The effect of a batch on the producer state, if the batch has no producer's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProducerControl {
    Marker(TransactionMarker),
    /// A mirror has filled a gap, or sordini 0.5.0 has stopped one. No earlier producer continues.
    Reset,
}

impl ProducerControl {
    /// Returns `None` for a batch of records, and for a control batch that changes nothing.
    pub(crate) fn of(batch: &Batch) -> Result<Option<Self>, Error> {
        let header = batch.header();
        if header.is_control() && header.has_producer() {
            Ok(TransactionMarker::of(batch)?.map(Self::Marker))
        } else if header.fills_gap() {
            Ok(Some(Self::Reset))
        } else {
            Ok(ProducerReset::of(batch).map(|_| Self::Reset))
        }
    }

    pub(crate) fn marker(self) -> Option<TransactionMarker> {
        match self {
            Self::Marker(marker) => Some(marker),
            Self::Reset => None,
        }
    }
}

impl ProducerTable {
    /// Records any batch of the log. Returns the transaction that it completes, if any. `stop_epoch` is the leader epoch in which the log's
    /// mirror has stopped.
    pub(crate) fn apply_batch(
        &mut self,
        header: &BatchHeader,
        control: Option<ProducerControl>,
        stop_epoch: Option<i32>,
        now: i64,
    ) -> Option<CompletedTxn> {
        if !header.has_producer() {
            if control == Some(ProducerControl::Reset) || header.fills_gap() {
                self.by_id = Default::default();
                self.ongoing.clear();
                self.note_leader_epoch(header.leader_epoch, header.base_offset);
            }
            return None;
        }
        if let Some(stop_epoch) = stop_epoch {
            self.follow_mirror_stop(header, stop_epoch);
        }
        let marker = control.and_then(ProducerControl::marker);
        self.apply(header, header.base_offset, marker.as_ref(), now)
    }

    /// Whether a producer of this cluster has written since the stop that began `stop_epoch`.
    pub(crate) fn has_own_producers(&self, stop_epoch: i32) -> bool {
        stop_epoch <= self.leader_epoch
    }

    /// Removes the producers that were copied before `stop_epoch`, except those with an open transaction. Returns whether there were any.
    pub(crate) fn forget_copied_producers(&mut self, stop_epoch: i32) -> bool {
        let has_any = !self.has_own_producers(stop_epoch) && self.ongoing.len() < self.by_id.len();
        if has_any {
            self.by_id.retain(|_, producer| producer.current_txn_first_offset.is_some());
        }
        has_any
    }

    /// Moves the state's epoch to the side of the stop on which the producer of the next batch is.
    fn follow_mirror_stop(&mut self, header: &BatchHeader, stop_epoch: i32) {
        if stop_epoch <= header.leader_epoch {
            let aborts_copied_transaction =
                header.is_control() && self.has_open_transaction(header.producer_id);
            if self.has_own_producers(stop_epoch) || aborts_copied_transaction {
                return;
            }
            self.forget_copied_producers(stop_epoch);
        }
        // A copied batch lowers the epoch, because a new replica begins with its leader's state and then fetches the older batches.
        self.note_leader_epoch(header.leader_epoch, header.base_offset);
    }

    pub(crate) fn open_transaction_count(&self) -> usize {
        self.ongoing.len()
    }

    /// Whether this is the state of a new log. A state without producers may still know that its mirror's copy has ended.
    pub(crate) fn is_blank(&self) -> bool {
        self.by_id.is_empty() && self.leader_epoch <= 0
    }
}
