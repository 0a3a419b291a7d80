//! This broker's statistics of share groups, by group and topic.
//!
//! A counter outlives its share partitions, so that it still shows the records that consumers release just before they exit. It is dropped
//! after an hour without use.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use super::partition::{AcknowledgeType, AcquiredRange, OffsetRange};

/// The time for which counters are kept after their last share partition has closed.
const KEPT_MS: i64 = 3_600_000;

/// The least number of new entries between two searches for expired ones.
const NEW_ENTRIES_MIN: usize = 1000;

/// The numbers of a topic's records that have had each outcome in a group.
#[derive(Debug, Default)]
pub struct ShareCounters {
    pub accepted: AtomicU64,
    pub released: AtomicU64,
    pub rejected: AtomicU64,
    pub renewed: AtomicU64,
    /// Records that were delivered for at least the second time.
    pub redelivered: AtomicU64,
    /// Records that were released after their last allowed delivery.
    pub exhausted: AtomicU64,
    /// Records that were written to the dead letter queue.
    pub dead_lettered: AtomicU64,
    /// Records that were archived although they could not be written to the dead letter queue.
    pub lost: AtomicU64,
}

impl ShareCounters {
    pub(super) fn delivered(&self, acquired: &[AcquiredRange]) {
        let again = acquired.iter().filter(|one| 1 < one.delivery_count);
        add(&self.redelivered, again.map(|one| one.range.count()).sum());
    }

    pub(super) fn acknowledged(&self, acknowledgements: &[(OffsetRange, AcknowledgeType)]) {
        for (range, ack_type) in acknowledgements {
            let count = match ack_type {
                AcknowledgeType::Accept => &self.accepted,
                AcknowledgeType::Release => &self.released,
                AcknowledgeType::Reject => &self.rejected,
                AcknowledgeType::Renew => &self.renewed,
                // There was no record.
                AcknowledgeType::Gap => continue,
            };
            add(count, range.count());
        }
    }

    pub(super) fn exhausted(&self, count: i64) {
        add(&self.exhausted, count);
    }

    pub(super) fn dead_lettered(&self, count: i64) {
        add(&self.dead_lettered, count);
    }

    pub(super) fn lost(&self, count: i64) {
        add(&self.lost, count);
    }
}

fn add(count: &AtomicU64, more: i64) {
    count.fetch_add(more.unsigned_abs(), Relaxed);
}

/// A group, and the name of a topic that it reads.
pub type GroupTopic = (Arc<str>, Arc<str>);

#[derive(Debug, Default)]
pub(super) struct ShareStats {
    entries: HashMap<GroupTopic, CountersEntry>,
    /// The number of entries that may be added before the next search for expired ones.
    new_entries_left: usize,
}

#[derive(Debug, Default)]
struct CountersEntry {
    counts: Arc<ShareCounters>,
    /// The time at which the counters were first found unused, in milliseconds of the steady clock.
    idle_since: Option<i64>,
}

impl ShareStats {
    /// Returns the counters that a group's partitions of this topic share.
    pub(super) fn of(
        &mut self,
        group_id: &Arc<str>,
        topic: &Arc<str>,
        now: i64,
    ) -> Arc<ShareCounters> {
        let key = (Arc::clone(group_id), Arc::clone(topic));
        if !self.entries.contains_key(&key) {
            match self.new_entries_left.checked_sub(1) {
                Some(left) => self.new_entries_left = left,
                None => {
                    self.drop_expired(now);
                    self.new_entries_left = self.entries.len().max(NEW_ENTRIES_MIN);
                }
            }
        }
        Arc::clone(&self.entries.entry(key).or_default().counts)
    }

    pub(super) fn all(
        &mut self,
        now: i64,
    ) -> impl Iterator<Item = (&GroupTopic, &Arc<ShareCounters>)> {
        self.drop_expired(now);
        self.entries.iter().map(|(key, it)| (key, &it.counts))
    }

    fn drop_expired(&mut self, now: i64) {
        self.entries.retain(|_, entries| {
            if 1 < Arc::strong_count(&entries.counts) {
                entries.idle_since = None;
                return true;
            }
            now < *entries.idle_since.get_or_insert(now) + KEPT_MS
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_kept_for_an_hour_after_their_last_use() {
        let mut stats = ShareStats::default();
        let group = Arc::from("g");
        let topic = Arc::from("t");
        let used = stats.of(&group, &topic, 0);
        used.exhausted(2);
        assert_eq!(stats.all(2 * KEPT_MS).count(), 1);
        drop(used);
        let seen = 3 * KEPT_MS;
        assert_eq!(stats.all(seen).count(), 1);
        let again = stats.of(&group, &topic, seen);
        assert_eq!(again.exhausted.load(Relaxed), 2);
        assert_eq!(stats.all(5 * KEPT_MS).count(), 1);
        drop(again);
        assert_eq!(stats.all(5 * KEPT_MS).count(), 1);
        assert_eq!(stats.all(6 * KEPT_MS).count(), 0);
    }
}
