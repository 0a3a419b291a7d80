//! The producer state of a log. It is loaded when it is first needed, and unloaded by a truncation or a repair.
//!
//! Each change is published to the [`ProducerSummary`].

use protocol::batch::BatchHeader;

use super::{backlog::Backlog, producer_summary::ProducerSummary};
use crate::{
    error::Error,
    producers::{InFlightState, ProducerTable},
};

#[derive(Debug)]
pub(super) struct ProducerState {
    loaded: Option<ProducerTable>,
    /// The verification guards and pending batches of an unloaded state. No file has them, so the next load takes them from here.
    in_flight: Option<Box<InFlightState>>,
    backlog: Option<Box<Backlog>>,
}

impl ProducerState {
    pub(super) fn empty() -> Self {
        Self { loaded: Some(ProducerTable::default()), ..Self::unloaded() }
    }

    pub(super) fn unloaded() -> Self {
        Self { loaded: None, in_flight: None, backlog: None }
    }

    pub(super) fn get(&self) -> Option<&ProducerTable> {
        self.loaded.as_ref()
    }

    pub(super) fn get_or_load(
        &mut self,
        summary: &ProducerSummary,
        load: impl FnOnce() -> Result<ProducerTable, Error>,
    ) -> Result<&mut ProducerTable, Error> {
        match &mut self.loaded {
            Some(producers) => Ok(producers),
            unloaded => {
                let mut producers = load()?;
                if let Some(in_flight) = self.in_flight.take() {
                    producers.in_flight = *in_flight;
                }
                summary.note_loaded(&producers);
                Ok(unloaded.insert(producers))
            }
        }
    }

    pub(super) fn unload(&mut self, summary: &ProducerSummary) {
        if let Some(producers) = self.loaded.take() {
            self.in_flight = Some(Box::new(producers.in_flight));
        }
        summary.note_unloaded();
    }

    /// Drops the verification guards and pending batches of an unloaded state, so that the next load does not restore them.
    pub(super) fn discard_in_flight(&mut self) {
        self.in_flight = None;
    }

    /// Removes the producers that have been idle for `expiration_ms`. Returns whether there were any.
    pub(super) fn expire(
        &mut self,
        summary: &ProducerSummary,
        expiration_ms: i64,
        now: i64,
    ) -> bool {
        let Some(producers) = &mut self.loaded else {
            return false;
        };
        let count_before = producers.len();
        producers.expire(expiration_ms, now);
        summary.note_producer_count(producers);
        producers.len() < count_before
    }

    pub(super) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_deref()
    }

    pub(super) fn begin_backlog(&mut self, backlog: Backlog) {
        self.backlog = Some(Box::new(backlog));
    }

    pub(super) fn end_backlog(&mut self) {
        self.backlog = None;
    }
}

/// Asserts in a debug build that `producers` knows the batch that was just applied to it.
#[track_caller]
pub(super) fn assert_applied(producers: &ProducerTable, header: &BatchHeader, is_marker: bool) {
    if !cfg!(debug_assertions) {
        return;
    }
    let producer = producers.get(header.producer_id);
    let is_open = producer.is_some_and(|it| it.current_txn_first_offset.is_some());
    if header.is_control() {
        debug_assert!(
            !(is_marker && is_open),
            "the marker {header:?} leaves the transaction of {producer:?} open"
        );
        return;
    }
    let last = producer.and_then(|it| Some((it.epoch, it.batches.back()?.last_offset)));
    debug_assert!(
        last == Some((header.producer_epoch, header.last_offset())),
        "{producer:?} would not detect a retry of {header:?}"
    );
    debug_assert!(
        !header.is_transactional() || is_open,
        "{header:?} opens no transaction of {producer:?}"
    );
}
