//! The part of the producer state that readers need. They get it here without waiting for the writer's lock.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::Log;
use crate::{
    error::Error,
    lock_order::{RankedMutex, ranks},
    producers::{OngoingTxn, ProducerTable},
};

#[derive(Debug)]
pub(super) struct ProducerSummary {
    transactions: RankedMutex<UnstableTransactions, { ranks::TRANSACTIONS }>,
    producer_count: AtomicUsize,
}

/// The transactions that hold back a `read_committed` consumer.
#[derive(Debug, Default)]
struct UnstableTransactions {
    /// Whether the producer state has been loaded since the log was opened or truncated.
    is_loaded: bool,
    oldest_open: Option<OngoingTxn>,
    /// The first and last offsets of the ended transactions whose markers the high watermark may not have passed.
    ended: Vec<(i64, i64)>,
}

impl UnstableTransactions {
    fn forget_ended(&mut self, high_watermark: i64) {
        self.ended.retain(|(_, last_offset)| *last_offset >= high_watermark);
    }
}

impl ProducerSummary {
    pub(super) fn new(is_loaded: bool) -> Self {
        let transactions = UnstableTransactions { is_loaded, ..UnstableTransactions::default() };
        Self { transactions: RankedMutex::new(transactions), producer_count: AtomicUsize::new(0) }
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.transactions.lock().is_loaded
    }

    pub(super) fn producer_count(&self) -> usize {
        self.producer_count.load(Ordering::Relaxed)
    }

    pub(super) fn oldest_transaction(&self) -> Option<OngoingTxn> {
        self.transactions.lock().oldest_open
    }

    /// Returns the last stable offset. It first loads the producer state of `log`, unless that is in memory.
    pub(super) fn last_stable_offset(
        &self,
        log: &Log,
        high_watermark: i64,
        now: i64,
    ) -> Result<i64, Error> {
        let mut transactions = self.transactions.lock();
        if !transactions.is_loaded {
            drop(transactions);
            log.load_producers(now)?;
            transactions = self.transactions.lock();
        }
        transactions.forget_ended(high_watermark);
        let ended = transactions.ended.iter().map(|(first_offset, _)| *first_offset);
        let open = transactions.oldest_open.map(|open| open.first_offset);
        Ok(match ended.chain(open).min() {
            Some(first_unstable) => first_unstable.max(log.start_offset()).min(high_watermark),
            None => high_watermark,
        })
    }

    pub(super) fn forget_ended_transactions(&self, high_watermark: i64) {
        self.transactions.lock().forget_ended(high_watermark);
    }

    pub(super) fn note_loaded(&self, producers: &ProducerTable) {
        let mut transactions = self.transactions.lock();
        transactions.is_loaded = true;
        transactions.oldest_open = producers.oldest_ongoing();
        self.note_producer_count(producers);
    }

    pub(super) fn note_unloaded(&self) {
        self.producer_count.store(0, Ordering::Relaxed);
        *self.transactions.lock() = UnstableTransactions::default();
    }

    /// Updates the summary after a transactional batch was appended. `ended` has the first and last offset of the transaction that the
    /// batch has ended, if any.
    pub(super) fn note_transactions(
        &self,
        oldest_open: Option<OngoingTxn>,
        ended: Option<(i64, i64)>,
    ) {
        let mut transactions = self.transactions.lock();
        transactions.oldest_open = oldest_open;
        if let Some(ended) = ended {
            transactions.ended.push(ended);
        }
    }

    pub(super) fn note_producer_count(&self, producers: &ProducerTable) {
        self.producer_count.store(producers.len(), Ordering::Relaxed);
    }
}
