//! What a mirror changes for the judge. Both clusters have one history, so a copy must show each record at the source's offset.

use std::{collections::BTreeMap, time::Duration};

use super::{Deletion, Exception, History, Judge, RecordId, copies::batches};
use crate::{node::Node, setup::Partition};

impl Judge {
    pub(crate) fn with_mirror() -> Self {
        Self(History { has_mirror: true, ..History::default() }.into())
    }

    /// The history goes on in a copy whose partitions have these ends, by name. It may lack what was promised from `recovery_point` on.
    pub(crate) fn fail_over(&self, ends: &BTreeMap<String, i64>, recovery_point: Duration) {
        let end = |it: Partition| ends.get(&it.to_string()).copied().unwrap_or(0);
        let mut history = self.history();
        for id in 0..history.records.len() {
            let record = &mut history.records[id];
            if Some(recovery_point) <= record.promised_at {
                record.exception = Some(Exception::Failover);
            }
            if Some(end(record.partition)) <= record.offset {
                history.lose(id, "not copied");
            }
        }
        for (partition, deletion) in &mut history.deletions {
            let requested = deletion.requested.min(end(*partition));
            *deletion = Deletion { requested, ..Deletion::default() };
        }
    }
}

impl History {
    pub(super) fn excuse_gap(&mut self, id: RecordId) {
        let deleted = self.deletion(self.records[id].partition).requested;
        let record = &mut self.records[id];
        if self.has_mirror && record.offset.is_some_and(|it| it < deleted) {
            record.exception = Some(Exception::Gap);
        }
    }
}

/// From `start` on, each batch of a copy must be the source's, with its CRC. Both nodes must be in sync, and neither may compact the log.
pub(crate) fn compare_clusters(partition: Partition, source: &Node, copy: &Node, start: i64) {
    let checksums = |node| {
        let log = batches(node, |it| it == partition.to_string());
        BTreeMap::from_iter(log.values().map(|it| (it.header().base_offset, it.header().crc)))
    };
    let original = checksums(source);
    for (offset, crc) in checksums(copy).range(start..) {
        assert_eq!(
            original.get(offset),
            Some(crc),
            "diverged: the copy on node {} has another {partition} at {offset}",
            copy.id
        );
    }
}

/// Whether the topic has got markers beyond the `ends` of its drained copy, and no record.
pub(crate) fn has_only_late_markers<'a>(
    nodes: impl Iterator<Item = &'a Node>,
    topic: &str,
    ends: &BTreeMap<String, i64>,
) -> bool {
    let mut late = Vec::new();
    for node in nodes {
        for (name, end) in ends.iter().filter(|(it, _)| it.rsplit_once('-').unwrap().0 == topic) {
            let log = batches(node, |it| it == name);
            late.extend(log.values().map(|it| *it.header()).filter(|it| *end <= it.base_offset));
        }
    }
    !late.is_empty() && late.iter().all(|it| it.is_control())
}
