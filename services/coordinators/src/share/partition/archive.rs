//! The archiving of records that were rejected or have reached the delivery limit (pure).
//!
//! ```text
//! locked -> archiving -> the dead letter queue has them -> archived
//! ```
//!
//! The records are not delivered meanwhile, and the start offset waits. Without a dead letter queue they are archived at once.

use super::{Outcome, Range, Rules, SharePartition, State, StoredRange, Write};

/// Why a group no longer delivers records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Rejected,
    /// The records were released after their last allowed delivery.
    DeliveredTooOften,
}

/// Records that are no longer delivered although no member has accepted them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Undeliverable {
    pub range: Range,
    pub delivery_count: i16,
    pub cause: Cause,
}

impl Write {
    /// Whether this write sends records to the dead letter queue.
    pub(crate) fn has_dead_letters(&self) -> bool {
        let mut batches = self.batches.iter();
        batches.any(|stored| stored.outcome == Outcome::Archiving)
    }

    /// How many records have reached the delivery limit.
    pub(crate) fn exhausted_count(&self) -> i64 {
        let undeliverable = self.undeliverable.iter();
        let exhausted = undeliverable.filter(|it| it.cause == Cause::DeliveredTooOften);
        exhausted.map(|it| it.range.count()).sum()
    }
}

/// The outcomes that are collected for one write.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    pub(super) batches: Vec<StoredRange>,
    pub(super) undeliverable: Vec<Undeliverable>,
}

impl Outcomes {
    /// Adds records. They extend the previous batch if it is adjacent and has the same outcome and delivery count.
    pub(super) fn add(
        &mut self,
        range: Range,
        delivery_count: i16,
        (outcome, cause): (Outcome, Option<Cause>),
    ) {
        match self.batches.last_mut() {
            Some(before)
                if before.range.last + 1 == range.first
                    && before.outcome == outcome
                    && before.delivery_count == delivery_count =>
            {
                before.range.last = range.last;
            }
            _ => self.batches.push(StoredRange { range, outcome, delivery_count }),
        }
        if let Some(cause) = cause {
            push_undeliverable(&mut self.undeliverable, range, delivery_count, cause);
        }
    }
}

fn push_undeliverable(
    undeliverable: &mut Vec<Undeliverable>,
    range: Range,
    delivery_count: i16,
    cause: Cause,
) {
    match undeliverable.last_mut() {
        Some(before)
            if before.range.last + 1 == range.first
                && before.cause == cause
                && before.delivery_count == delivery_count =>
        {
            before.range.last = range.last;
        }
        _ => undeliverable.push(Undeliverable { range, delivery_count, cause }),
    }
}

/// The outcome of records that a member rejects.
pub(super) fn rejected(rules: &Rules) -> (Outcome, Option<Cause>) {
    (archiving_outcome(rules), Some(Cause::Rejected))
}

/// The outcome of records that are released, or whose lock has expired.
pub(super) fn released(delivery_count: i16, rules: &Rules) -> (Outcome, Option<Cause>) {
    if delivery_count < rules.delivery_count_limit {
        (Outcome::Available, None)
    } else {
        (archiving_outcome(rules), Some(Cause::DeliveredTooOften))
    }
}

fn archiving_outcome(rules: &Rules) -> Outcome {
    if rules.has_dead_letters { Outcome::Archiving } else { Outcome::Archived }
}

impl SharePartition {
    /// Whether a write to the share coordinator or to the dead letter queue is pending.
    pub(crate) fn is_busy(&self) -> bool {
        let mut spans = self.spans.values();
        spans.any(|span| match span.state {
            State::Locked { outcome, .. } => outcome.is_some(),
            State::Archiving { .. } => true,
            State::Available | State::Final(_) => false,
        })
    }

    /// The records that a new leader must still write to the dead letter queue. The cause is not stored, so it is inferred from the
    /// delivery count.
    pub(crate) fn dead_letters(&self, rules: &Rules) -> Vec<Undeliverable> {
        let mut letters = Vec::new();
        for (first, span) in &self.spans {
            if !matches!(span.state, State::Archiving { .. }) {
                continue;
            }
            let range = Range::new(*first, span.last);
            let cause = if span.delivery_count < rules.delivery_count_limit {
                Cause::Rejected
            } else {
                Cause::DeliveredTooOften
            };
            push_undeliverable(&mut letters, range, span.delivery_count, cause);
        }
        letters
    }

    /// Archives records that the dead letter queue has taken, or can never take. This takes effect when the returned write is finished.
    pub(crate) fn archive(&mut self, letters: &[Undeliverable]) -> Option<Write> {
        let mut decided = Outcomes::default();
        for letter in letters {
            let Range { first, last } = letter.range;
            for (first, span) in self.spans.range_mut(first..=last) {
                if let State::Archiving { is_in_queue } = &mut span.state {
                    *is_in_queue = true;
                    let range = Range::new(*first, span.last);
                    decided.add(range, span.delivery_count, (Outcome::Archived, None));
                }
            }
        }
        self.write(decided)
    }
}
