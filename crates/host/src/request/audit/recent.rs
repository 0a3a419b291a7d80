//! The latest entries of the audit log, in bounded memory (pure).
//!
//! A full list drops the oldest entry of its most numerous class. Frequent entries, such as refusals or the balancer's moves, therefore do
//! not displace last night's change of a setting. A purge of Kafka Streams replaces the previous one of its topic.

use std::collections::{BTreeMap, VecDeque};

use client::audit::AuditEntry;
use console::reports::audit::ENTRIES_MAX;

/// The operation, the outcome, whether a client has requested the change, and whether it is a purge.
type Class = (String, &'static str, bool, bool);

#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    /// Each entry follows the number of entries that were pushed before it.
    classes: BTreeMap<Class, VecDeque<(usize, AuditEntry)>>,
    pushed_count: usize,
}

impl RecentEntries {
    pub(super) fn push(&mut self, entry: AuditEntry) {
        let is_of_client = entry.caller.address.is_some();
        let class = (entry.operation.clone(), entry.outcome.name(), is_of_client, entry.is_purge());
        let entries = self.classes.entry(class).or_default();
        if entry.is_purge() {
            entries.retain(|(_, it)| {
                it.resource != entry.resource || it.caller.principal != entry.caller.principal
            });
        }
        entries.push_back((self.pushed_count, entry));
        self.pushed_count += 1;
        if ENTRIES_MAX < self.classes.values().map(VecDeque::len).sum()
            && let Some(largest) = self.classes.values_mut().max_by_key(|entries| entries.len())
        {
            largest.pop_front();
        }
    }

    pub(super) fn pushed_count(&self) -> usize {
        self.pushed_count
    }

    /// Returns the entries that were pushed after the first `pushed_count`, oldest first.
    pub(super) fn since(&self, pushed_count: usize) -> Vec<AuditEntry> {
        let all = self.classes.values().flatten();
        let mut newer = Vec::from_iter(all.filter(|(number, _)| pushed_count <= *number));
        newer.sort_unstable_by_key(|(number, _)| *number);
        newer.into_iter().map(|(_, entry)| entry.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::audit::{AuditOutcome, component};

    /// Returns the times of the entries that remain of a change at the time 0, and of 5,000 deletions in `topic` after it.
    fn after_flood(first_operation: &str, topic: &str) -> Vec<i64> {
        let entry = |operation: &str, resource: &str, at_ms| AuditEntry {
            at_ms,
            caller: component("test"),
            operation: operation.to_owned(),
            resource_type: String::new(),
            resource: resource.to_owned(),
            values: String::new(),
            previous: String::new(),
            outcome: AuditOutcome::Succeeded,
        };
        let mut recent = RecentEntries::default();
        recent.push(entry(first_operation, "orders", 0));
        (1..=5000).for_each(|at_ms| recent.push(entry("DeleteRecords", topic, at_ms)));
        recent.since(0).iter().map(|entry| entry.at_ms).collect()
    }

    #[test]
    fn a_flood_displaces_only_its_own_oldest_entries() {
        let expected = Vec::from_iter([0].into_iter().chain(4002..=5000));
        assert_eq!(after_flood("AlterConfigs", "orders"), expected);
    }

    #[test]
    fn only_the_last_purge_of_a_topic_is_kept() {
        assert_eq!(after_flood("DeleteRecords", "app-words-repartition"), [0, 5000]);
    }
}
