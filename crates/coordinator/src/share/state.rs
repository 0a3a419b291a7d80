//! The delivery state of one partition's records in a share group, as the share coordinator stores it (pure).

use std::{cmp::Ordering, collections::BTreeMap};

use protocol::records::share::{ShareSnapshotValue, ShareUpdateValue, StateBatch};

use super::request::{DeliveryState, ShareStart, StateSummary, StateUpdate};

#[derive(Debug, Clone, PartialEq)]
pub(super) struct ShareState {
    /// The last snapshot, without its batches.
    snapshot: ShareSnapshotValue,
    /// The batches by first offset. They do not overlap.
    batches: BTreeMap<i64, DeliveryBatch>,
    /// The number of updates since the snapshot.
    update_count: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct DeliveryBatch {
    last: i64,
    outcome: DeliveryOutcome,
}

/// The delivery count and state of records. The greater of two outcomes is the newer one, because each redelivery raises the count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DeliveryOutcome {
    delivery_count: i16,
    delivery_state: i8,
}

/// Returns the first snapshot of a state that is initialized or reset. The start offset refers to the log as it is in `leader_epoch`.
pub(super) fn initial(
    before: Option<&ShareState>,
    initial: ShareStart,
    leader_epoch: i32,
    now: i64,
) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: before.map_or(0, |before| before.snapshot.snapshot_epoch + 1),
        state_epoch: initial.state_epoch,
        leader_epoch,
        start_offset: initial.start_offset,
        delivery_complete_count: match initial.start_offset {
            -1 => -1,
            _ => 0,
        },
        create_timestamp: now,
        write_timestamp: now,
        state_batches: Vec::new(),
    }
}

impl ShareState {
    pub(super) fn of_snapshot(mut snapshot: ShareSnapshotValue) -> Self {
        let stored = std::mem::take(&mut snapshot.state_batches);
        let mut state = Self { snapshot, batches: BTreeMap::new(), update_count: 0 };
        state.put(stored);
        state
    }

    pub(super) fn state_epoch(&self) -> i32 {
        self.snapshot.state_epoch
    }

    pub(super) fn leader_epoch(&self) -> i32 {
        self.snapshot.leader_epoch
    }

    pub(super) fn update_count(&self) -> i32 {
        self.update_count
    }

    /// Returns the whole state as the next snapshot record.
    pub(super) fn snapshot(&self, now: i64) -> ShareSnapshotValue {
        ShareSnapshotValue {
            snapshot_epoch: self.snapshot.snapshot_epoch.wrapping_add(1).max(0),
            write_timestamp: now,
            state_batches: self.stored(),
            ..self.snapshot.clone()
        }
    }

    pub(super) fn read(&self) -> DeliveryState {
        DeliveryState {
            state_epoch: self.snapshot.state_epoch,
            start_offset: self.snapshot.start_offset,
            batches: self.stored(),
        }
    }

    pub(super) fn summary(&self) -> StateSummary {
        StateSummary {
            state_epoch: self.snapshot.state_epoch,
            leader_epoch: self.snapshot.leader_epoch,
            start_offset: self.snapshot.start_offset,
            delivery_complete_count: self.snapshot.delivery_complete_count,
        }
    }

    /// Returns the update that stores a new leader epoch.
    pub(super) fn update_for_leader(&self, leader_epoch: i32) -> ShareUpdateValue {
        ShareUpdateValue {
            snapshot_epoch: self.snapshot.snapshot_epoch,
            leader_epoch,
            start_offset: self.snapshot.start_offset,
            delivery_complete_count: self.snapshot.delivery_complete_count,
            state_batches: Vec::new(),
        }
    }

    pub(super) fn update_for_write(&self, write: &StateUpdate) -> ShareUpdateValue {
        let before = &self.snapshot;
        let count = write.delivery_complete_count;
        // A write without any outcome proposes where a new group begins. The first proposal holds: a late one of the same leader
        // would skip records that members have received since.
        let is_proposal = write.batches.is_empty() && count == 0;
        let start_offset = if is_proposal && 0 <= before.start_offset {
            before.start_offset
        } else {
            write.start_offset
        };
        ShareUpdateValue {
            snapshot_epoch: before.snapshot_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: before.start_offset.max(start_offset),
            delivery_complete_count: match start_offset.cmp(&before.start_offset) {
                Ordering::Less => before.delivery_complete_count,
                Ordering::Equal => before.delivery_complete_count.max(count),
                Ordering::Greater => count,
            },
            state_batches: write.batches.clone(),
        }
    }

    /// Applies an update record.
    pub(super) fn update(&mut self, update: ShareUpdateValue) {
        self.snapshot.leader_epoch = update.leader_epoch;
        self.snapshot.start_offset = update.start_offset;
        self.snapshot.delivery_complete_count = update.delivery_complete_count;
        self.update_count += 1;
        self.put(update.state_batches);
    }

    /// Adds batches. Where they overlap with others, the newer outcome wins. Offsets before the start offset are dropped.
    fn put(&mut self, batches: Vec<StateBatch>) {
        for batch in batches {
            let outcome = DeliveryOutcome {
                delivery_count: batch.delivery_count,
                delivery_state: batch.delivery_state,
            };
            self.put_one(batch.first_offset, batch.last_offset, outcome);
        }
        let start = self.snapshot.start_offset;
        self.split(start);
        self.batches = self.batches.split_off(&start);
    }

    fn put_one(&mut self, first: i64, last: i64, outcome: DeliveryOutcome) {
        if last < first {
            return;
        }
        self.split(first);
        self.split(last.saturating_add(1));
        let mut holes = Vec::new();
        let mut at = first;
        for (known_first, known) in self.batches.range_mut(first..=last) {
            if at < *known_first {
                holes.push((at, *known_first - 1));
            }
            known.outcome = known.outcome.max(outcome);
            at = known.last.saturating_add(1);
        }
        if at <= last {
            holes.push((at, last));
        }
        for (first, last) in holes {
            self.batches.insert(first, DeliveryBatch { last, outcome });
        }
        self.join(first, last);
    }

    fn split(&mut self, at: i64) {
        if let Some((_, batch)) = self.batches.range_mut(..at).next_back()
            && at <= batch.last
        {
            let rest = *batch;
            batch.last = at - 1;
            self.batches.insert(at, rest);
        }
    }

    /// Merges adjacent batches with the same outcome, in this range and next to it.
    fn join(&mut self, first: i64, last: i64) {
        let before = self.batches.range(..first).next_back();
        let mut at = before.map_or(first, |(first, _)| *first);
        while let Some((&first, &batch)) = self.batches.range(at..).next()
            && first <= last
            && let Some(next_first) = batch.last.checked_add(1)
        {
            let next = self.batches.get(&next_first).copied();
            match next.filter(|next| next.outcome == batch.outcome) {
                Some(next) => {
                    self.batches.remove(&next_first);
                    self.batches.insert(first, next);
                }
                None => at = next_first,
            }
        }
    }

    fn stored(&self) -> Vec<StateBatch> {
        let batches = self.batches.iter().map(|(&first_offset, batch)| StateBatch {
            first_offset,
            last_offset: batch.last,
            delivery_state: batch.outcome.delivery_state,
            delivery_count: batch.outcome.delivery_count,
        });
        batches.collect()
    }
}
