//! The transactions that ended while a partition's topic was deleted.
//!
//! Their coordinator sends no marker after the topic has been restored. Each new leader writes the markers that its log lacks, because the
//! producer's next marker would otherwise end the old transaction too.

use std::sync::OnceLock;

use cluster::EndedTransaction;

#[derive(Debug, Default)]
pub(super) struct EndedTransactions(OnceLock<Vec<EndedTransaction>>);

impl EndedTransactions {
    /// Stores the first list that is not empty, and ignores all others. Returns whether it has stored `ended`.
    pub(super) fn set(&self, ended: Vec<EndedTransaction>) -> bool {
        !ended.is_empty() && self.0.set(ended).is_ok()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.get().is_none()
    }

    /// Returns whether the producer's transaction that began at `first_offset` was committed, or `None` if it is not in the list.
    pub(super) fn is_committed(&self, producer_id: i64, first_offset: i64) -> Option<bool> {
        let is_match = |ended: &&EndedTransaction| {
            ended.producer_id == producer_id && ended.first_offset == first_offset
        };
        self.0.get()?.iter().find(is_match).map(|ended| ended.is_committed)
    }
}
