//! Decides which transactional batches compaction may drop. Pure.
//!
//! The caller passes the batches of a log in order, and each aborted transaction before its first batch.
//!
//! - The records of an aborted transaction are dropped.
//! - A marker stays while its transaction has records. After that it may be dropped too, but not at once: a consumer that has seen the
//!   records must still find it.

use std::collections::{BTreeMap, HashMap, HashSet};

use protocol::batch::BatchHeader;

use crate::{aborted::AbortedTxn, producers::TransactionMarker};

/// The state of the transactions at the current batch, like Kafka's `CleanedTransactionMetadata`.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactions {
    /// The aborted transactions that have not begun yet, by first offset and producer id.
    upcoming_aborted: BTreeMap<(i64, i64), AbortedTxn>,
    /// The aborted transactions that have begun, by producer id. The flag says whether any of their records were seen.
    aborted: HashMap<i64, (AbortedTxn, bool)>,
    /// The producers that have records whose marker is still to come.
    ongoing: HashSet<i64>,
    /// The aborted transactions whose records were seen. The index of the compacted segment must list them.
    aborted_to_index: Vec<AbortedTxn>,
}

impl CleanedTransactions {
    /// Adds aborted transactions that have records from the next batch on. A transaction may be added twice.
    pub(crate) fn add_aborted(&mut self, aborted: impl IntoIterator<Item = AbortedTxn>) {
        for entry in aborted {
            let key = (entry.first_offset, entry.producer_id);
            let begun = self
                .aborted
                .get(&entry.producer_id)
                .is_some_and(|(known, _)| known.first_offset == entry.first_offset);
            if !begun {
                self.upcoming_aborted.insert(key, entry);
            }
        }
    }

    /// Applies the next data batch. Returns whether its transaction was aborted.
    pub(crate) fn on_data_batch(&mut self, header: &BatchHeader) -> bool {
        self.begin_aborted_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some((_, seen)) => {
                *seen = true;
                true
            }
            None => {
                self.ongoing.insert(header.producer_id);
                false
            }
        }
    }

    /// Applies the next control batch, and returns whether its transaction has no records left. `marker` is `None` if the batch neither
    /// holds a transaction marker nor has been emptied by a compaction.
    pub(crate) fn on_control_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<ControlBatch>,
    ) -> bool {
        self.begin_aborted_up_to(header.last_offset());
        match marker {
            Some(ControlBatch::Empty) => true,
            Some(ControlBatch::Marker(marker)) if marker.commit => {
                !self.ongoing.remove(&header.producer_id)
            }
            Some(ControlBatch::Marker(_)) => match self.aborted.remove(&header.producer_id) {
                Some((entry, true)) => {
                    self.aborted_to_index.push(entry);
                    false
                }
                _ => true,
            },
            None => false,
        }
    }

    /// Takes the aborted transactions that have ended since the last call, and that the index must list.
    pub(crate) fn take_aborted_to_index(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.aborted_to_index)
    }

    fn begin_aborted_up_to(&mut self, offset: i64) {
        while let Some(entry) = self.upcoming_aborted.first_entry()
            && entry.key().0 <= offset
        {
            let entry = entry.remove();
            self.aborted.entry(entry.producer_id).or_insert((entry, false));
        }
    }
}

/// The content of a control batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ControlBatch {
    /// An earlier compaction has removed the marker.
    Empty,
    Marker(TransactionMarker),
}
