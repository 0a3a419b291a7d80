//! The outcomes of the transactions that were open in a topic at its deletion, from the records of `__transaction_state` (pure).
//!
//! A deleted topic gets no marker, but each `Prepare` record names its partitions, and stays until compaction. In transaction version 2 a
//! producer's epoch identifies the transaction. In version 1 it is the producer's last one with that partition, unless a new topic has
//! taken the name. Then only the clocks of two nodes can tell them apart, so all transactions that began near the deletion must have the
//! same outcome.

use std::collections::HashMap;

use protocol::records::transaction::TransactionRecord;

use super::{
    record,
    state::{BUMPING, TxnState, TxnStatus},
};
use crate::ProducerIdAndEpoch;

/// The largest assumed difference between the clocks of the controller and a coordinator.
const CLOCK_SKEW_MS: i64 = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnOutcome {
    Committed,
    Aborted,
    /// The transaction of this transactional id has not ended yet.
    Ongoing(String),
}

#[derive(Debug)]
pub struct TxnOutcomeSearch {
    topic: String,
    deleted_at: i64,
    /// The transactions whose outcome is wanted, by producer id.
    wanted: HashMap<i64, Vec<WantedTransaction>>,
}

/// A transaction that is open in one partition, with the producer's transactions in the log that may be the same one.
#[derive(Debug, Default)]
struct WantedTransaction {
    index: i32,
    epoch: i16,
    /// The start time and the outcome of the last transaction that names the partition.
    last: Option<(i64, TxnOutcome)>,
    is_only_one_of_epoch: bool,
    /// The outcome of the last transaction that began well before the deletion.
    earlier: Option<TxnOutcome>,
    /// The distinct outcomes of the transactions that began near the deletion.
    near: Vec<TxnOutcome>,
    has_near_one_before: bool,
}

impl TxnOutcomeSearch {
    /// `open` has each transaction's partition, and its producer as the log has it. `deleted_at` is in ms since the epoch.
    pub fn new(
        topic: &str,
        deleted_at: i64,
        open: impl IntoIterator<Item = (i32, ProducerIdAndEpoch)>,
    ) -> Self {
        let mut wanted: HashMap<i64, Vec<WantedTransaction>> = HashMap::new();
        for (index, ProducerIdAndEpoch { id, epoch }) in open {
            wanted.entry(id).or_default().push(WantedTransaction {
                index,
                epoch,
                ..WantedTransaction::default()
            });
        }
        Self { topic: topic.to_owned(), deleted_at, wanted }
    }

    /// Applies a record. The records of one partition of `__transaction_state` must come in the log's order.
    pub fn apply(&mut self, record: TransactionRecord) {
        if let TransactionRecord::TransactionLog { key, value: Some(value) } = record
            && let Some(all) = self.wanted.get_mut(&value.producer_id)
            && let Some(state) = record::state(value)
        {
            let indexes = state.partitions.get(&*self.topic);
            for wanted in all {
                let is_named = indexes.is_some_and(|it| it.contains(&wanted.index));
                wanted.apply(&key.transactional_id, &state, is_named, self.deleted_at);
            }
        }
    }

    /// Returns the outcome of the producer's open transaction in a partition, or `None` if the records do not show it.
    pub fn outcome(&self, index: i32, producer_id: i64) -> Option<TxnOutcome> {
        let wanted = self.wanted.get(&producer_id)?.iter().find(|it| it.index == index)?;
        let Some((start, last)) = &wanted.last else {
            return wanted.earlier.clone();
        };
        if wanted.is_only_one_of_epoch || *start <= self.deleted_at {
            return Some(last.clone());
        }
        let mut candidates = wanted.earlier.iter().chain(&wanted.near);
        let first =
            candidates.next().filter(|_| wanted.earlier.is_some() || wanted.has_near_one_before)?;
        candidates.all(|it| it == first).then(|| first.clone())
    }
}

impl WantedTransaction {
    fn apply(&mut self, transactional_id: &str, state: &TxnState, is_named: bool, deleted_at: i64) {
        let outcome = match state.status {
            TxnStatus::Empty => return,
            TxnStatus::Ongoing => TxnOutcome::Ongoing(transactional_id.to_owned()),
            TxnStatus::PrepareCommit | TxnStatus::CompleteCommit => TxnOutcome::Committed,
            TxnStatus::PrepareAbort | TxnStatus::CompleteAbort => TxnOutcome::Aborted,
        };
        let is_ongoing = state.status == TxnStatus::Ongoing;
        let bumps = state.client_version == BUMPING;
        if i32::from(state.producer.epoch) - i32::from(bumps && !is_ongoing)
            != i32::from(self.epoch)
        {
            return;
        }
        let start = state.start_timestamp;
        let is_earlier = start <= deleted_at.saturating_sub(CLOCK_SKEW_MS);
        if !is_named {
            // A `Complete` record names no partition. Its outcome counts if compaction has removed the records that did.
            let is_complete =
                matches!(state.status, TxnStatus::CompleteCommit | TxnStatus::CompleteAbort);
            if is_complete && is_earlier && self.last.is_none() {
                self.earlier = Some(outcome);
            }
            return;
        }
        self.is_only_one_of_epoch |= bumps && is_ongoing;
        if is_earlier {
            self.earlier = Some(outcome.clone());
        } else if !is_ongoing && start <= deleted_at.saturating_add(CLOCK_SKEW_MS) {
            self.has_near_one_before |= start <= deleted_at;
            if !self.near.contains(&outcome) {
                self.near.push(outcome.clone());
            }
        }
        self.last = Some((start, outcome));
    }
}

#[cfg(test)]
mod tests {
    use TxnOutcome::{Aborted, Committed};
    use TxnStatus::{CompleteAbort, CompleteCommit, PrepareAbort, PrepareCommit};

    use super::*;

    const DELETED_AT: i64 = 10_000;

    /// A record: its status, its epoch, its transaction version and its transaction's start. The log has the epoch 5.
    type Row = (TxnStatus, i16, i16, i64);

    #[track_caller]
    fn check(rows: &[Row], expected: Option<TxnOutcome>) {
        let mut search =
            TxnOutcomeSearch::new("t", DELETED_AT, [(0, ProducerIdAndEpoch::new(7, 5))]);
        for &(status, epoch, client_version, start_timestamp) in rows {
            let is_complete = matches!(status, CompleteCommit | CompleteAbort);
            let state = TxnState {
                producer: ProducerIdAndEpoch::new(7, epoch),
                status,
                partitions: [("t".into(), [0].into())]
                    .into_iter()
                    .filter(|_| !is_complete)
                    .collect(),
                start_timestamp,
                client_version,
                ..TxnState::fresh(7, 1000, 0)
            };
            search.apply(record::of_state("id", &state));
        }
        assert_eq!(search.outcome(0, 7), expected);
    }

    #[test]
    fn in_version_2_the_epoch_decides_whatever_the_clocks_say() {
        let rows = [
            (PrepareAbort, 5, 2, 9_000),
            (TxnStatus::Ongoing, 5, 2, 20_000),
            (PrepareCommit, 6, 2, 20_000),
            (TxnStatus::Ongoing, 6, 2, 20_001),
            (PrepareAbort, 7, 2, 20_001),
        ];
        check(&rows, Some(Committed));
        check(&rows[..2], Some(TxnOutcome::Ongoing("id".to_owned())));
        check(&rows[..1], None);
    }

    #[test]
    fn in_version_1_it_is_the_last_one_before_a_new_topic_has_the_name() {
        let before = [(PrepareCommit, 5, 0, 9_900), (PrepareAbort, 5, 0, 9_990)];
        check(&before, Some(Aborted));
        check(&[(PrepareAbort, 5, 0, 5_000), (PrepareCommit, 5, 0, 15_000)], Some(Aborted));
        // The coordinator has aborted it, and fenced the producer.
        check(&[(PrepareCommit, 5, 0, 100), (PrepareAbort, 6, 2, 5_000)], Some(Aborted));
        check(&[before[1], (PrepareCommit, 5, 0, 10_010)], None);
        check(&[(PrepareCommit, 5, 0, 10_010)], None);
    }

    #[test]
    fn the_record_that_compaction_leaves_counts_only_if_it_began_before_the_deletion() {
        check(&[(CompleteCommit, 6, 2, 5_000)], Some(Committed));
        check(&[(CompleteAbort, 5, 0, 9_990)], None);
        check(&[(CompleteCommit, 7, 2, 5_000)], None);
    }
}
