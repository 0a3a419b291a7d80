//! The latest entries of the audit log, in bounded memory (pure).
//!
//! A full list drops the oldest entry of its most numerous class. Frequent entries, such as refusals, the balancer's moves or the
//! DeleteRecords of Kafka Streams, therefore do not displace last night's change of a setting.

use std::collections::{BTreeMap, VecDeque};

use console::reports::audit::{AuditEntry, ENTRIES_MAX};

/// The operation, the outcome, and whether a client has requested the change.
type Class = (String, &'static str, bool);

#[derive(Debug, Default)]
pub(super) struct RecentEntries(BTreeMap<Class, VecDeque<AuditEntry>>);

impl RecentEntries {
    pub(super) fn push(&mut self, entry: AuditEntry) {
        let class = (entry.operation.clone(), entry.outcome.name(), entry.caller.address.is_some());
        self.0.entry(class).or_default().push_back(entry);
        if ENTRIES_MAX < self.0.values().map(VecDeque::len).sum()
            && let Some(largest) = self.0.values_mut().max_by_key(|entries| entries.len())
        {
            largest.pop_front();
        }
    }

    /// Returns all entries. Within a class the newest entry comes first, which orders those of the same millisecond.
    pub(super) fn to_vec(&self) -> Vec<AuditEntry> {
        self.0.values().flatten().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::audit::{AuditOutcome, component};

    #[test]
    fn a_flood_displaces_only_its_own_oldest_entries() {
        let entry = |operation: &str, at_ms| AuditEntry {
            at_ms,
            caller: component("test"),
            operation: operation.to_owned(),
            resource_type: String::new(),
            resource: String::new(),
            values: String::new(),
            outcome: AuditOutcome::Succeeded,
        };
        let mut recent = RecentEntries::default();
        recent.push(entry("AlterConfigs", 0));
        (1..=5000).for_each(|at_ms| recent.push(entry("DeleteRecords", at_ms)));
        let times: Vec<i64> = recent.to_vec().iter().map(|entry| entry.at_ms).collect();
        assert_eq!(times, Vec::from_iter((4002..=5000).rev().chain([0])));
    }
}
