//! Which leader wrote what: leader epoch to the first offset written in it. Pure.
//!
//! Followers and consumers find with it where their log parts from a new leader's. The rules are those of Apache
//! Kafka's `LeaderEpochFileCache`:
//!
//! - A leader notes where its epoch begins before it writes anything. So the end of the epoch before is known, and
//!   a reader that waits at the end of the log is not told that the log was cut.
//! - An epoch in which nothing was written is replaced by the next one.
//! - When the log is emptied, its last epoch stays, and begins where the log now does.
//!
//! An epoch's first batch takes it into `leader-epoch-checkpoint`. Before that there is nothing to keep: when a log is
//! opened, epochs that begin at its end are forgotten, and its leader notes the new one.

use std::{ops::Range, sync::Arc};

use protocol::batch::Header;

/// Epochs and their first offsets, both ascending.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Epochs {
    /// Shared, because each read takes them along.
    entries: Arc<Vec<(i32, i64)>>,
}

impl Epochs {
    /// From a checkpoint. Entries that do not ascend are what Kafka drops too.
    pub fn new(entries: Vec<(i32, i64)>) -> Epochs {
        let mut epochs = Epochs::default();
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

    /// This epoch begins at `start`, or a batch of it does. True if that is news.
    pub fn assign(&mut self, epoch: i32, start: i64) -> bool {
        // Known already, which is so for all batches of an epoch but the first.
        let is_known = |(latest, first): &(i32, i64)| *latest == epoch && *first <= start;
        if epoch < 0 || self.entries.last().is_some_and(is_known) {
            return false;
        }
        // What contradicts the newcomer is a leftover: the log is the truth.
        let kept = self.entries.partition_point(|(known, first)| *known < epoch && *first < start);
        Arc::make_mut(&mut self.entries).truncate(kept);
        Arc::make_mut(&mut self.entries).push((epoch, start));
        self.assert_ends_ascend();
        true
    }

    /// The epoch in which the record at `offset` was (or will be) written.
    pub fn at(&self, offset: i64) -> Option<i32> {
        let count = self.entries.partition_point(|(_, first)| *first <= offset);
        count.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// The epoch of the batch's offsets. The entries begin at the log start offset, which can lie inside the batch.
    pub(crate) fn of(&self, batch: &Header) -> Option<i32> {
        self.at(batch.base_offset).or_else(|| self.at(batch.last_offset()))
    }

    /// Whether the batch names another epoch than its offset has here. -1 names none.
    pub(crate) fn contradict(&self, batch: &Header) -> bool {
        batch.leader_epoch != -1 && self.of(batch).is_some_and(|it| it != batch.leader_epoch)
    }

    /// Whether the batch can be of this log's history. A follower learns of an epoch only by the first batch that compaction has left of
    /// it, so the next epoch may have begun earlier.
    pub(crate) fn allow(&self, batch: &Header) -> bool {
        let next = self.entries.partition_point(|(_, first)| *first <= batch.base_offset);
        let is_between = |(next, _): &(i32, i64)| {
            self.at(batch.base_offset) < Some(batch.leader_epoch) && batch.leader_epoch <= *next
        };
        !self.contradict(batch) || self.entries.get(next).is_some_and(is_between)
    }

    /// The same epochs, but with `found` for these offsets.
    pub(crate) fn corrected(
        &self,
        offsets: &Range<i64>,
        found: &[(i32, i64)],
        log_end: i64,
    ) -> Epochs {
        let before = self.entries.iter().filter(|(_, first)| *first < offsets.start);
        let goes_on = self.at(offsets.end).map(|it| (it, offsets.end));
        let goes_on = goes_on.filter(|(it, _)| {
            offsets.end < log_end && found.last().is_none_or(|(last, _)| last < it)
        });
        let after = self.entries.iter().filter(|(_, first)| offsets.end <= *first);
        Epochs::new(before.chain(found).chain(&goes_on).chain(after).copied().collect())
    }

    /// The largest epoch known that is not above `epoch`, and where it ends: the answer to
    /// OffsetsForLeaderEpoch. `None` for an epoch we have not come to.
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
            // Older than anything here: what it wrote ended where our oldest begins.
            None => epoch,
        };
        Some((floor, end))
    }

    /// Forgets what is at or after `end`. True if that changed anything.
    pub fn truncate_from_end(&mut self, end: i64) -> bool {
        let kept = self.entries.partition_point(|(_, first)| *first < end);
        let changed = kept < self.entries.len();
        Arc::make_mut(&mut self.entries).truncate(kept);
        changed
    }

    /// Forgets epochs that ended before `start`; the one it lies in now begins there.
    pub fn truncate_from_start(&mut self, start: i64) -> bool {
        let passed = self.entries.partition_point(|(_, first)| *first <= start);
        let Some(holds_start) = passed.checked_sub(1) else {
            return false;
        };
        let changed = holds_start > 0 || self.entries[0].1 != start;
        Arc::make_mut(&mut self.entries).drain(..holds_start);
        Arc::make_mut(&mut self.entries)[0].1 = start;
        self.assert_ends_ascend();
        changed
    }

    pub fn clear(&mut self) {
        Arc::make_mut(&mut self.entries).clear();
    }

    /// Entries change only at the two ends.
    #[track_caller]
    fn assert_ends_ascend(&self) {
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

    fn epochs() -> Epochs {
        Epochs::new(vec![(1, 0), (3, 10), (4, 25)])
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins_and_the_newest_at_the_log_end() {
        let epochs = epochs();
        assert_eq!(epochs.end_of(1, 40), Some((1, 10)));
        assert_eq!(epochs.end_of(2, 40), Some((1, 10)), "the one below answers");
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
        assert_eq!(Epochs::default().at(0), None);
        assert_eq!(Epochs::new(vec![(7, 5)]).at(4), None);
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
