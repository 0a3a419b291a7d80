//! A share group's state of one partition: which records are available, which member has locked the others, and their outcomes
//! (KIP-932). Pure.
//!
//! ```text
//!   start                                              end
//!     | acknowledged | locked | available | locked |    | not delivered yet ...
//! ```
//!
//! - Every offset from `start` to `end` lies in a [`RecordSpan`], whose offsets are all in the same state.
//! - The delivery count of a record rises when the record is acquired, and never falls. The limit is applied when the record
//!   is released.
//! - Rejected records, and those at the delivery limit, go to the group's dead letter queue first, if it has one ([`archive`]).
//! - An outcome takes effect when the share coordinator has stored it. Until then the record stays locked ([`OutcomeWrite`]).
//! - Locks are not stored. After a change of leader, records that were locked are available again.

pub(crate) mod archive;

use std::{collections::BTreeMap, sync::Arc};

use self::archive::{CollectedOutcomes, UndeliverableRange, rejected, released};

/// The outcome of records. The numbers are those in the share coordinator's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordOutcome {
    /// The records can be acquired again.
    Available = 0,
    Acknowledged = 2,
    /// The records are no longer delivered, and are still to be written to the dead letter queue.
    Archiving = 3,
    /// The records are no longer delivered: they were rejected or delivered too often, or the offsets have no records.
    Archived = 4,
}

impl RecordOutcome {
    /// Returns `None` for a number that is never stored.
    pub(crate) fn of_number(number: i8) -> Option<Self> {
        let all = [Self::Available, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|outcome| *outcome as i8 == number)
    }

    fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// The way in which a member acknowledges records that it has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at the offset: the log was compacted, or has a control record there.
    Gap,
    Accept,
    Release,
    Reject,
    /// The member is still processing the records, and extends their lock.
    Renew,
}

/// The offsets from `first` to `last`, inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetRange {
    pub first: i64,
    pub last: i64,
}

impl OffsetRange {
    pub fn new(first: i64, last: i64) -> Self {
        Self { first, last }
    }

    pub fn one(offset: i64) -> Self {
        Self::new(offset, offset)
    }

    pub fn count(self) -> i64 {
        self.last - self.first + 1
    }
}

/// Records that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRange {
    pub range: OffsetRange,
    pub delivery_count: i16,
}

/// A state batch: records with one outcome and delivery count, as the share coordinator stores them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredRange {
    pub range: OffsetRange,
    pub outcome: RecordOutcome,
    pub delivery_count: i16,
}

/// Outcomes to send to the share coordinator. Pass the result of the write to [`SharePartition::finish`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutcomeWrite {
    pub start_offset: i64,
    /// The number of records after the start offset that have a final outcome. The group's lag does not count them.
    pub delivery_complete_count: i32,
    pub batches: Vec<StoredRange>,
    pub(crate) undeliverable: Vec<UndeliverableRange>,
}

/// The reason why a request's acknowledgements for a partition are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeError {
    /// These offsets were never delivered.
    NeverDelivered,
    /// The member does not hold the records, or has acknowledged them already.
    NotHeld,
}

/// The group's settings that govern delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeliveryRules {
    /// The value of `share.delivery.count.limit`.
    pub(crate) delivery_count_limit: i16,
    /// The value of `share.partition.max.record.locks`.
    pub(crate) record_locks_max: i64,
    /// The value of `share.record.lock.duration.ms`.
    pub(crate) lock_duration_ms: i64,
    /// The group has a dead letter queue.
    pub(crate) has_dead_letters: bool,
}

impl DeliveryRules {
    /// Returns whether a record with this delivery count must be alone in its response, so that a poison record cannot waste the last
    /// delivery of a good one.
    pub(crate) fn delivers_alone(&self, delivery_count: i16) -> bool {
        2 < self.delivery_count_limit && self.delivery_count_limit <= delivery_count
    }
}

/// The result of a read of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogRead<'a> {
    /// The requested offset.
    pub from: i64,
    /// The producers' batches, in order.
    pub batches: &'a [OffsetRange],
    /// The batches of aborted transactions, which must not be delivered.
    pub aborted: &'a [OffsetRange],
}

/// The limits on the records that a member acquires in one fetch.
#[derive(Debug, Clone, Copy)]
pub struct RecordLimits {
    pub records_max: i64,
    /// `records_max` is exact. Otherwise the batch that reaches the limit is acquired whole.
    pub is_strict: bool,
    /// A range of acquired records ends at the first batch boundary after this many records.
    pub batch_size: i64,
    /// The response has records of other partitions already.
    pub has_others: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct RecordSpan {
    last: i64,
    delivery_count: i16,
    /// The number of offsets that were first delivered together. Redeliveries use ever smaller parts of them, to isolate a poison record.
    first_delivery_size: i64,
    state: SpanState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum SpanState {
    Available,
    Locked {
        member: Arc<str>,
        /// The time at which the lock expires, in milliseconds of the caller's clock.
        until: i64,
        /// The outcome that is being stored.
        outcome: Option<RecordOutcome>,
    },
    Archiving {
        /// The dead letter queue has the records. The share coordinator has yet to store that they are archived.
        is_in_queue: bool,
    },
    Final(RecordOutcome),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SharePartition {
    start: i64,
    end: i64,
    /// The spans by first offset.
    spans: BTreeMap<i64, RecordSpan>,
}

impl SharePartition {
    /// Restores the state that the share coordinator has stored. Offsets between the stored batches were locked at the previous leader, and
    /// become available.
    pub(crate) fn restore(start: i64, batches: &[StoredRange]) -> Self {
        let mut partition = Self { start, end: start, spans: BTreeMap::new() };
        for stored in batches {
            let first = stored.range.first.max(partition.end);
            if stored.range.last < first {
                continue;
            }
            if partition.end < first {
                partition.append(first - 1, 0, SpanState::Available);
            }
            let state = match stored.outcome {
                RecordOutcome::Available => SpanState::Available,
                RecordOutcome::Archiving => SpanState::Archiving { is_in_queue: false },
                outcome => SpanState::Final(outcome),
            };
            partition.append(stored.range.last, stored.delivery_count, state);
        }
        partition.advance();
        partition
    }

    /// Returns the first offset whose record is neither acknowledged nor archived.
    pub(crate) fn start(&self) -> i64 {
        self.start
    }

    /// Returns the first offset that was never acquired.
    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// Returns the offset to read from next, or `None` while no record is available and `share.partition.max.record.locks` is reached.
    pub(crate) fn fetch_offset(&self, rules: &DeliveryRules) -> Option<i64> {
        let mut spans = self.spans.iter();
        let available = spans.find(|(_, span)| span.state == SpanState::Available);
        match available {
            Some((first, _)) => Some(*first),
            None => (self.end - self.start < rules.record_locks_max).then_some(self.end),
        }
    }

    /// Locks records of `read` for a member.
    pub(crate) fn acquire(
        &mut self,
        member: &Arc<str>,
        read: &LogRead<'_>,
        limits: RecordLimits,
        rules: &DeliveryRules,
        now: i64,
    ) -> Vec<AcquiredRange> {
        let (Some(first), Some(last)) = (read.batches.first(), read.batches.last()) else {
            return Vec::new();
        };
        // Retention or compaction has removed these records.
        self.archive_available(read.from, first.first.min(self.end) - 1);
        let lock = SpanState::Locked {
            member: Arc::clone(member),
            until: now.saturating_add(rules.lock_duration_ms),
            outcome: None,
        };
        let mut acquired = Vec::new();
        let mut left = limits.records_max;
        let mut at = first.first.max(read.from).max(self.start);
        while at <= last.last && 0 < left {
            if self.end <= at {
                let room = rules.record_locks_max - (self.end - self.start);
                if 0 < room {
                    acquired.extend(self.acquire_new(at, left.min(room), read, limits, &lock));
                }
                break;
            }
            self.split(at);
            let Some(span) = self.spans.get(&at) else {
                break;
            };
            let span_last = span.last;
            if span.state != SpanState::Available {
                at = span_last + 1;
                continue;
            }
            let size_max = match rules.delivers_alone(span.delivery_count.saturating_add(1)) {
                true if limits.has_others || !acquired.is_empty() => break,
                true => Some(1),
                false => redelivery_limit(span, rules.delivery_count_limit),
            };
            let mut to = span_last.min(limits.last_to_acquire(at, left, read.batches));
            if let Some(size_max) = size_max {
                to = to.min(at + size_max - 1);
            }
            self.split(to + 1);
            if let Some(span) = self.spans.get_mut(&at) {
                span.delivery_count = span.delivery_count.saturating_add(1);
                span.state = lock.clone();
                let range = OffsetRange::new(at, to);
                left -= range.count();
                push(&mut acquired, range, span.delivery_count);
            }
            if size_max.is_some() {
                break;
            }
            at = to + 1;
        }
        self.archive_aborted(read.aborted, &mut acquired);
        acquired
    }

    /// Acquires records that were never delivered.
    fn acquire_new(
        &mut self,
        at: i64,
        count: i64,
        read: &LogRead<'_>,
        limits: RecordLimits,
        lock: &SpanState,
    ) -> Vec<AcquiredRange> {
        let mut batches = read.batches.iter();
        let next = batches.find(|batch| at <= batch.last);
        let at = next.map_or(at, |batch| batch.first.max(at));
        if self.spans.is_empty() {
            self.start = at;
            self.end = at;
        } else if self.end < at {
            // The log has no records there.
            self.append(at - 1, 0, SpanState::Final(RecordOutcome::Archived));
        }
        let to = limits.last_to_acquire(at, count, read.batches);
        let ends = read.batches.iter().map(|batch| batch.last);
        let mut acquired = Vec::new();
        for end in ends.filter(|end| at <= *end && *end < to).chain([to]) {
            if end == to || limits.batch_size <= end - self.end + 1 {
                let range = OffsetRange::new(self.end, end);
                self.append(end, 1, lock.clone());
                acquired.push(AcquiredRange { range, delivery_count: 1 });
            }
        }
        acquired
    }

    /// Archives records of aborted transactions that were just acquired, and removes them from `acquired`.
    fn archive_aborted(&mut self, aborted: &[OffsetRange], acquired: &mut Vec<AcquiredRange>) {
        for aborted_range in aborted {
            let mut rest = Vec::with_capacity(acquired.len());
            for one in acquired.drain(..) {
                let first = one.range.first.max(aborted_range.first);
                let last = one.range.last.min(aborted_range.last);
                if last < first {
                    rest.push(one);
                    continue;
                }
                self.split(first);
                self.split(last + 1);
                for (_, span) in self.spans.range_mut(first..=last) {
                    span.state = SpanState::Final(RecordOutcome::Archived);
                }
                let parts = [
                    OffsetRange::new(one.range.first, first - 1),
                    OffsetRange::new(last + 1, one.range.last),
                ];
                let parts = parts.into_iter().filter(|part| part.first <= part.last);
                rest.extend(parts.map(|range| AcquiredRange { range, ..one }));
            }
            *acquired = rest;
        }
        self.advance();
    }

    /// Applies a member's acknowledgements, or refuses all of them if one is invalid. The outcomes take effect when the returned write is
    /// [finished](Self::finish). Renewals alone need no write.
    pub(crate) fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[(OffsetRange, AcknowledgeType)],
        rules: &DeliveryRules,
        now: i64,
    ) -> Result<Option<OutcomeWrite>, AcknowledgeError> {
        for (range, _) in acknowledgements {
            self.check_held(member, *range)?;
        }
        let mut all = CollectedOutcomes::default();
        for (range, ack_type) in acknowledgements {
            self.split(range.first);
            self.split(range.last + 1);
            for (first, span) in self.spans.range_mut(range.first..=range.last) {
                let SpanState::Locked { until, outcome, .. } = &mut span.state else {
                    continue;
                };
                let decided = match ack_type {
                    AcknowledgeType::Renew => {
                        *until = now.saturating_add(rules.lock_duration_ms);
                        continue;
                    }
                    AcknowledgeType::Accept => (RecordOutcome::Acknowledged, None),
                    AcknowledgeType::Gap => (RecordOutcome::Archived, None),
                    AcknowledgeType::Reject => rejected(rules),
                    AcknowledgeType::Release => released(span.delivery_count, rules),
                };
                *outcome = Some(decided.0);
                let range = OffsetRange::new(*first, span.last);
                all.add(range, span.delivery_count, decided);
            }
        }
        Ok(self.write(all))
    }

    fn check_held(&self, member: &str, range: OffsetRange) -> Result<(), AcknowledgeError> {
        if self.end <= range.last {
            return Err(AcknowledgeError::NeverDelivered);
        }
        let mut at = range.first.max(self.start);
        while at <= range.last {
            let Some((_, span)) = self.spans.range(..=at).next_back() else {
                return Err(AcknowledgeError::NotHeld);
            };
            match &span.state {
                SpanState::Locked { member: holder, outcome: None, .. } if **holder == *member => {
                    at = span.last + 1
                }
                _ => return Err(AcknowledgeError::NotHeld),
            }
        }
        Ok(())
    }

    /// Releases all records that a member has locked.
    pub(crate) fn release(&mut self, member: &str, rules: &DeliveryRules) -> Option<OutcomeWrite> {
        self.release_where(rules, |holder, _| *holder == *member)
    }

    /// Releases records whose locks have expired.
    pub(crate) fn expire(&mut self, rules: &DeliveryRules, now: i64) -> Option<OutcomeWrite> {
        self.release_where(rules, |_, until| until <= now)
    }

    fn release_where(
        &mut self,
        rules: &DeliveryRules,
        should_release: impl Fn(&str, i64) -> bool,
    ) -> Option<OutcomeWrite> {
        let mut all = CollectedOutcomes::default();
        for (first, span) in &mut self.spans {
            if let SpanState::Locked { member, until, outcome: outcome @ None } = &mut span.state
                && should_release(member, *until)
            {
                let decided = released(span.delivery_count, rules);
                *outcome = Some(decided.0);
                let range = OffsetRange::new(*first, span.last);
                all.add(range, span.delivery_count, decided);
            }
        }
        self.write(all)
    }

    fn write(&self, decided: CollectedOutcomes) -> Option<OutcomeWrite> {
        let CollectedOutcomes { batches, undeliverable } = decided;
        let complete = self.spans.iter().filter(|(_, span)| match &span.state {
            SpanState::Final(_) => true,
            SpanState::Locked { outcome, .. } => outcome.is_some_and(RecordOutcome::is_final),
            SpanState::Archiving { is_in_queue } => *is_in_queue,
            SpanState::Available => false,
        });
        let count: i64 = complete.map(|(first, span)| span.last - first + 1).sum();
        (!batches.is_empty()).then_some(OutcomeWrite {
            start_offset: self.start,
            delivery_complete_count: i32::try_from(count).unwrap_or(i32::MAX),
            batches,
            undeliverable,
        })
    }

    /// Applies the result of a write to the share coordinator. After a failure the records stay locked until their locks expire.
    pub(crate) fn finish(&mut self, write: &OutcomeWrite, is_stored: bool) {
        for stored in &write.batches {
            let OffsetRange { first, last } = stored.range;
            for (_, span) in self.spans.range_mut(first..=last) {
                let decided = match &mut span.state {
                    SpanState::Locked { outcome, .. } => outcome.take(),
                    SpanState::Archiving { is_in_queue: true } => Some(RecordOutcome::Archived),
                    _ => None,
                };
                match decided.filter(|_| is_stored) {
                    Some(RecordOutcome::Available) => span.state = SpanState::Available,
                    Some(RecordOutcome::Archiving) => {
                        span.state = SpanState::Archiving { is_in_queue: false }
                    }
                    Some(outcome) => span.state = SpanState::Final(outcome),
                    None => (),
                }
            }
            self.merge_final(stored.range);
        }
        self.advance();
    }

    /// Returns the number of records that members hold and have not acknowledged.
    pub(crate) fn acquired_count(&self) -> i64 {
        let is_acquired =
            |span: &RecordSpan| matches!(span.state, SpanState::Locked { outcome: None, .. });
        let acquired = self.spans.iter().filter(|(_, span)| is_acquired(span));
        acquired.map(|(first, span)| span.last - first + 1).sum()
    }

    /// Returns the time at which the next lock expires.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let locks = self.spans.values().filter_map(|span| match &span.state {
            SpanState::Locked { until, outcome: None, .. } => Some(*until),
            _ => None,
        });
        locks.min()
    }

    /// Follows the log start offset. Acknowledgements of records before it are ignored. Returns whether the group's start offset has
    /// moved.
    pub(crate) fn log_starts(&mut self, log_start: i64) -> bool {
        if log_start <= self.start {
            return false;
        }
        self.split(log_start);
        self.spans = self.spans.split_off(&log_start);
        self.start = log_start;
        self.end = self.end.max(log_start);
        self.advance();
        true
    }

    fn archive_available(&mut self, first: i64, last: i64) {
        if last < first {
            return;
        }
        self.split(first);
        self.split(last + 1);
        for (_, span) in self.spans.range_mut(first..=last) {
            if span.state == SpanState::Available {
                span.state = SpanState::Final(RecordOutcome::Archived);
            }
        }
        self.advance();
    }

    /// Adds a span from the end offset to `last`.
    fn append(&mut self, last: i64, delivery_count: i16, state: SpanState) {
        let span =
            RecordSpan { last, delivery_count, first_delivery_size: last - self.end + 1, state };
        self.spans.insert(self.end, span);
        self.end = last + 1;
    }

    /// Splits the span that contains `at`, so that a span begins there.
    fn split(&mut self, at: i64) {
        let Some((first, span)) = self.spans.range_mut(..at).next_back() else {
            return;
        };
        if *first < at && at <= span.last {
            let rest = span.clone();
            span.last = at - 1;
            self.spans.insert(at, rest);
        }
    }

    /// Moves the start offset past records with a final outcome.
    fn advance(&mut self) {
        while let Some(first) = self.spans.first_entry()
            && matches!(first.get().state, SpanState::Final(_))
        {
            self.start = first.get().last + 1;
            first.remove();
        }
        if self.spans.is_empty() {
            self.start = self.end;
        }
    }

    /// Merges adjacent spans with a final outcome, in and next to this range. Their differences no longer matter.
    fn merge_final(&mut self, range: OffsetRange) {
        let before = self.spans.range(..range.first).next_back();
        let mut at = before.map_or(range.first, |(first, _)| *first);
        while at <= range.last {
            let Some(last) = self.spans.get(&at).map(|span| span.last) else {
                return;
            };
            let is_final = |at| {
                let span = self.spans.get(&at);
                span.is_some_and(|span| matches!(span.state, SpanState::Final(_)))
            };
            if !is_final(at) || !is_final(last + 1) {
                at = last + 1;
                continue;
            }
            let next = self.spans.remove(&(last + 1));
            if let (Some(next), Some(span)) = (next, self.spans.get_mut(&at)) {
                span.last = next.last;
            }
        }
    }
}

impl RecordLimits {
    /// Returns the last offset to acquire for a request of `count` records from `at`.
    fn last_to_acquire(&self, at: i64, count: i64, batches: &[OffsetRange]) -> i64 {
        let last = batches.last().map_or(at, |batch| batch.last);
        let wanted = at.saturating_add(count - 1).min(last);
        let mut batches = batches.iter();
        match batches.find(|batch| wanted <= batch.last) {
            Some(batch) if !self.is_strict => batch.last,
            _ => wanted,
        }
    }
}

/// Limits the size of a redelivery once a span has been released so often that it probably holds a poison record. The limit is half of the
/// offsets that were first delivered together, then a quarter, and so on.
fn redelivery_limit(span: &RecordSpan, limit: i16) -> Option<i64> {
    let suspicious = 2.max((limit + 1) / 2);
    if span.delivery_count < suspicious {
        return None;
    }
    let halvings = span.delivery_count - suspicious + 1;
    Some((span.first_delivery_size >> halvings.min(62)).max(1))
}

/// Adds acquired records. They extend the previous range if it is adjacent and has the same delivery count.
fn push(acquired: &mut Vec<AcquiredRange>, range: OffsetRange, delivery_count: i16) {
    match acquired.last_mut() {
        Some(before)
            if before.range.last + 1 == range.first && before.delivery_count == delivery_count =>
        {
            before.range.last = range.last;
        }
        _ => acquired.push(AcquiredRange { range, delivery_count }),
    }
}

#[cfg(test)]
mod tests;
