//! The archiving of records that were rejected or have reached the delivery limit (pure).
//!
//! ```text
//! locked -> archiving -> the dead letter queue has them -> archived
//! ```
//!
//! The records are not delivered meanwhile, and the start offset waits. Without a dead letter queue they are archived at once.

use super::{
    DeliveryRules, OffsetRange, OutcomeWrite, RecordOutcome, SharePartition, SpanState, StoredRange,
};

/// The reason why a group no longer delivers records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ArchiveCause {
    Rejected,
    /// The records were released after their last allowed delivery.
    DeliveredTooOften,
}

/// Records that are no longer delivered although no member has accepted them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UndeliverableRange {
    pub range: OffsetRange,
    pub delivery_count: i16,
    pub cause: ArchiveCause,
}

impl OutcomeWrite {
    /// Returns whether this write sends records to the dead letter queue.
    pub(crate) fn has_dead_letters(&self) -> bool {
        let mut batches = self.batches.iter();
        batches.any(|stored| stored.outcome == RecordOutcome::Archiving)
    }

    /// Returns the number of records that have reached the delivery limit.
    pub(crate) fn exhausted_count(&self) -> i64 {
        let undeliverable = self.undeliverable.iter();
        let exhausted = undeliverable.filter(|it| it.cause == ArchiveCause::DeliveredTooOften);
        exhausted.map(|it| it.range.count()).sum()
    }
}

/// The outcomes that are collected for one write.
#[derive(Debug, Default)]
pub(super) struct CollectedOutcomes {
    pub(super) batches: Vec<StoredRange>,
    pub(super) undeliverable: Vec<UndeliverableRange>,
}

impl CollectedOutcomes {
    /// Adds records. They extend the previous batch if it is adjacent and has the same outcome and delivery count.
    pub(super) fn add(
        &mut self,
        range: OffsetRange,
        delivery_count: i16,
        (outcome, cause): (RecordOutcome, Option<ArchiveCause>),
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
    undeliverable: &mut Vec<UndeliverableRange>,
    range: OffsetRange,
    delivery_count: i16,
    cause: ArchiveCause,
) {
    match undeliverable.last_mut() {
        Some(before)
            if before.range.last + 1 == range.first
                && before.cause == cause
                && before.delivery_count == delivery_count =>
        {
            before.range.last = range.last;
        }
        _ => undeliverable.push(UndeliverableRange { range, delivery_count, cause }),
    }
}

/// Returns the outcome of records that a member rejects.
pub(super) fn rejected(rules: &DeliveryRules) -> (RecordOutcome, Option<ArchiveCause>) {
    (archiving_outcome(rules), Some(ArchiveCause::Rejected))
}

/// Returns the outcome of records that are released, or whose lock has expired.
pub(super) fn released(
    delivery_count: i16,
    rules: &DeliveryRules,
) -> (RecordOutcome, Option<ArchiveCause>) {
    if delivery_count < rules.delivery_count_limit {
        (RecordOutcome::Available, None)
    } else {
        (archiving_outcome(rules), Some(ArchiveCause::DeliveredTooOften))
    }
}

fn archiving_outcome(rules: &DeliveryRules) -> RecordOutcome {
    if rules.has_dead_letters { RecordOutcome::Archiving } else { RecordOutcome::Archived }
}

impl SharePartition {
    /// Returns whether a write to the share coordinator or to the dead letter queue is pending.
    pub(crate) fn is_busy(&self) -> bool {
        let mut spans = self.spans.values();
        spans.any(|span| match span.state {
            SpanState::Locked { outcome, .. } => outcome.is_some(),
            SpanState::Archiving { .. } => true,
            SpanState::Available | SpanState::Final(_) => false,
        })
    }

    /// Returns the records that a new leader must still write to the dead letter queue. The cause is not stored, so it is inferred from the
    /// delivery count.
    pub(crate) fn dead_letters(&self, rules: &DeliveryRules) -> Vec<UndeliverableRange> {
        let mut letters = Vec::new();
        for (first, span) in &self.spans {
            if !matches!(span.state, SpanState::Archiving { .. }) {
                continue;
            }
            let range = OffsetRange::new(*first, span.last);
            let cause = if span.delivery_count < rules.delivery_count_limit {
                ArchiveCause::Rejected
            } else {
                ArchiveCause::DeliveredTooOften
            };
            push_undeliverable(&mut letters, range, span.delivery_count, cause);
        }
        letters
    }

    /// Archives records that the dead letter queue has taken, or can never take. This takes effect when the returned write is finished.
    pub(crate) fn archive(&mut self, letters: &[UndeliverableRange]) -> Option<OutcomeWrite> {
        let mut decided = CollectedOutcomes::default();
        for letter in letters {
            let OffsetRange { first, last } = letter.range;
            for (first, span) in self.spans.range_mut(first..=last) {
                if let SpanState::Archiving { is_in_queue } = &mut span.state {
                    *is_in_queue = true;
                    let range = OffsetRange::new(*first, span.last);
                    decided.add(range, span.delivery_count, (RecordOutcome::Archived, None));
                }
            }
        }
        self.write(decided)
    }
}
