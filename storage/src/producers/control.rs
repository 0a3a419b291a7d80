//! The control batches that change the producer state: transaction markers, and the resets of a mirrored log. Pure.
//!
//! A mirror's stop begins a leader epoch, and the first append from then on is the *seal*, which ends with a reset. A reset sets the
//! state's leader epoch, as a producer's records do. **A log is therefore sealed if that epoch has reached the stop's.** The producer state
//! outlives its batches, and reaches new replicas and remote storage, so no log is searched for its seal.

use protocol::{
    batch::{Batch, BatchHeader},
    records::control::ProducerReset,
};

use super::{CompletedTxn, ProducerTable, TransactionMarker};
use crate::error::Error;

/// The content of a control batch that changes the producer state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProducerControl {
    Marker(TransactionMarker),
    Reset,
}

impl ProducerControl {
    /// Returns `None` for a data batch, and for a control batch that changes nothing.
    pub(crate) fn of(batch: &Batch) -> Result<Option<Self>, Error> {
        let header = batch.header();
        if header.is_control() && header.has_producer() {
            Ok(TransactionMarker::of(batch)?.map(Self::Marker))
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
    /// Records any batch of the log. Returns the transaction that it completes, if any.
    pub(crate) fn apply_batch(
        &mut self,
        header: &BatchHeader,
        control: Option<ProducerControl>,
        now: i64,
    ) -> Option<CompletedTxn> {
        if control == Some(ProducerControl::Reset) {
            self.by_id = Default::default();
            self.ongoing.clear();
            self.note_leader_epoch(header.leader_epoch, header.base_offset);
        }
        if !header.has_producer() {
            return None;
        }
        let marker = control.and_then(ProducerControl::marker);
        self.apply(header, header.base_offset, marker.as_ref(), now)
    }

    pub(crate) fn open_transaction_count(&self) -> usize {
        self.ongoing.len()
    }

    /// Whether the log has the seal of the stop that began `leader_epoch`.
    pub(crate) fn is_sealed_since(&self, leader_epoch: i32) -> bool {
        leader_epoch <= self.leader_epoch
    }

    /// Whether this is the state of a new log. A state without producers may still know of a seal.
    pub(crate) fn is_blank(&self) -> bool {
        self.by_id.is_empty() && self.leader_epoch <= 0
    }
}
