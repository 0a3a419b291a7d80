//! The leader epoch cache, which maps each leader epoch to its first offset. Pure.
//!
//! Followers and consumers use it to find where their log diverges from a new leader's. The rules are those of Apache Kafka's
//! `LeaderEpochFileCache`:
//!
//! - A leader notes where its epoch begins before it writes anything. The end of the previous epoch is therefore known, and a reader that
//!   waits at the end of the log is not told that the log was truncated.
//! - An epoch in which nothing was written is replaced by the next one.
//! - When the log is emptied, its last epoch stays, and begins at the new start offset.
//!
//! An epoch is written to `leader-epoch-checkpoint` with its first batch. Until then it need not be durable: opening a log drops the epochs
//! that begin at its end, and the leader notes the new one.

use std::{ops::Range, sync::Arc};

use protocol::batch::BatchHeader;

/// The leader epochs of a log with their first offsets, both ascending.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaderEpochCache {
    /// The entries are shared, because each read clones the cache.
    entries: Arc<Vec<(i32, i64)>>,
}

impl LeaderEpochCache {
    /// Creates the cache from a checkpoint's entries. Like Kafka, it drops entries that do not ascend.
    pub fn new(entries: Vec<(i32, i64)>) -> LeaderEpochCache {
        let mut epochs = LeaderEpochCache::default();
        for (epoch, start) in entries {
            epochs.assign(epoch, start);
        }
        epochs
    }

    pub fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    pub fn latest(&self) -> Option<i32> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// Notes that this epoch, or one of its batches, begins at `start`. Returns whether the cache has changed.
    pub fn assign(&mut self, epoch: i32, start: i64) -> bool {
        // The epoch is already known for all its batches but the first.
        let is_known = |(latest, first): &(i32, i64)| *latest == epoch && *first <= start;
        if epoch < 0 || self.entries.last().is_some_and(is_known) {
            return false;
        }
        // Entries that contradict the new one are stale, because the log is the source of truth.
        let kept = self.entries.partition_point(|(known, first)| *known < epoch && *first < start);
        Arc::make_mut(&mut self.entries).truncate(kept);
        Arc::make_mut(&mut self.entries).push((epoch, start));
        self.assert_ascending_at_both_ends();
        true
    }

    /// Returns the epoch in which the record at `offset` was or will be written.
    pub fn at(&self, offset: i64) -> Option<i32> {
        let count = self.entries.partition_point(|(_, first)| *first <= offset);
        count.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// Returns the epoch that the cache has for the batch's base offset, or else for its last offset. The entries begin at the log start
    /// offset, which can lie inside the batch.
    pub(crate) fn epoch_of(&self, batch: &BatchHeader) -> Option<i32> {
        self.at(batch.base_offset).or_else(|| self.at(batch.last_offset()))
    }

    /// Whether the batch has another epoch than the cache has for its offset. A batch with the epoch -1 contradicts nothing.
    pub(crate) fn contradicts(&self, batch: &BatchHeader) -> bool {
        batch.leader_epoch != -1
            && self.epoch_of(batch).is_some_and(|epoch| epoch != batch.leader_epoch)
    }

    /// Whether the batch can belong to this log's history. A follower learns of an epoch only from the first batch that compaction has left
    /// of it, so the next epoch may have begun earlier than the cache says.
    pub(crate) fn fits_history(&self, batch: &BatchHeader) -> bool {
        let next = self.entries.partition_point(|(_, first)| *first <= batch.base_offset);
        let is_between = |(next, _): &(i32, i64)| {
            self.at(batch.base_offset) < Some(batch.leader_epoch) && batch.leader_epoch <= *next
        };
        !self.contradicts(batch) || self.entries.get(next).is_some_and(is_between)
    }

    /// Returns a copy of the cache in which `found`, the epochs that were read from the batches at `offsets`, replaces the entries for
    /// those offsets.
    pub(crate) fn corrected(
        &self,
        offsets: &Range<i64>,
        found: &[(i32, i64)],
        log_end: i64,
    ) -> LeaderEpochCache {
        let before = self.entries.iter().filter(|(_, first)| *first < offsets.start);
        let continued =
            self.at(offsets.end).map(|epoch| (epoch, offsets.end)).filter(|(epoch, _)| {
                offsets.end < log_end && found.last().is_none_or(|(last, _)| last < epoch)
            });
        let after = self.entries.iter().filter(|(_, first)| offsets.end <= *first);
        LeaderEpochCache::new(before.chain(found).chain(&continued).chain(after).copied().collect())
    }

    /// Returns the largest known epoch that is not above `epoch`, and its end offset, as OffsetsForLeaderEpoch reports them. `None` for an
    /// epoch that this log has not reached.
    pub fn end_of(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        if epoch < 0 {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some((epoch, log_end));
        }
        let above = self.entries.partition_point(|(known, _)| *known <= epoch);
        let end = self.entries.get(above)?.1;
        let floor = match above.checked_sub(1) {
            Some(at) => self.entries[at].0,
            // The epoch is older than every entry, so it ended where the oldest entry begins.
            None => epoch,
        };
        Some((floor, end))
    }

    /// Drops the epochs that begin at or after `end`. Returns whether the cache has changed.
    pub fn truncate_from_end(&mut self, end: i64) -> bool {
        let kept = self.entries.partition_point(|(_, first)| *first < end);
        let changed = kept < self.entries.len();
        Arc::make_mut(&mut self.entries).truncate(kept);
        changed
    }

    /// Drops the epochs that ended before `start`, and lets the epoch that contains `start` begin there. Returns whether the cache has
    /// changed.
    pub(crate) fn truncate_from_start(&mut self, start: i64) -> bool {
        let passed = self.entries.partition_point(|(_, first)| *first <= start);
        let Some(start_index) = passed.checked_sub(1) else {
            return false;
        };
        let changed = start_index > 0 || self.entries[0].1 != start;
        Arc::make_mut(&mut self.entries).drain(..start_index);
        Arc::make_mut(&mut self.entries)[0].1 = start;
        self.assert_ascending_at_both_ends();
        changed
    }

    pub fn clear(&mut self) {
        Arc::make_mut(&mut self.entries).clear();
    }

    /// Checks only the two ends, because entries change nowhere else.
    #[track_caller]
    fn assert_ascending_at_both_ends(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let ends = [self.entries.first_chunk(), self.entries.last_chunk()];
        for [a, b] in ends.into_iter().flatten() {
            debug_assert!(a.0 < b.0 && a.1 < b.1, "the leader epoch {b:?} follows {a:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs() -> LeaderEpochCache {
        LeaderEpochCache::new(vec![(1, 0), (3, 10), (4, 25)])
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins_and_the_newest_at_the_log_end() {
        let epochs = epochs();
        assert_eq!(epochs.end_of(1, 40), Some((1, 10)));
        assert_eq!(epochs.end_of(2, 40), Some((1, 10)), "the epoch below is reported");
        assert_eq!(epochs.end_of(3, 40), Some((3, 25)));
        assert_eq!(epochs.end_of(4, 40), Some((4, 40)));
        assert_eq!(epochs.end_of(5, 40), None, "not here yet");
        assert_eq!(epochs.end_of(0, 40), Some((0, 0)), "gone from here");
        assert_eq!(epochs.end_of(-1, 40), None);
    }

    #[test]
    fn offsets_are_found_in_their_epoch() {
        let epochs = epochs();
        assert_eq!(epochs.at(0), Some(1));
        assert_eq!(epochs.at(9), Some(1));
        assert_eq!(epochs.at(10), Some(3));
        assert_eq!(epochs.at(1000), Some(4));
        assert_eq!(LeaderEpochCache::default().at(0), None);
        assert_eq!(LeaderEpochCache::new(vec![(7, 5)]).at(4), None);
    }

    #[test]
    fn a_new_epoch_drops_what_contradicts_it() {
        let mut epochs = epochs();
        assert!(!epochs.assign(4, 30));
        assert!(epochs.assign(5, 20));
        assert_eq!(epochs.entries(), [(1, 0), (3, 10), (5, 20)]);
        assert!(epochs.assign(2, 30));
        assert_eq!(epochs.entries(), [(1, 0), (2, 30)]);
    }

    #[test]
    fn truncation_keeps_the_epoch_the_boundary_lies_in() {
        let mut epochs = epochs();
        assert!(epochs.truncate_from_start(12));
        assert_eq!(epochs.entries(), [(3, 12), (4, 25)]);
        assert!(!epochs.truncate_from_start(12));
        assert!(epochs.truncate_from_end(25));
        assert_eq!(epochs.entries(), [(3, 12)]);
        assert!(!epochs.truncate_from_end(25));
        assert!(!epochs.truncate_from_start(3));
    }
}
