//! The batches that the disks hold. The judge reads the segments itself, so that a fault of recovery cannot hide a loss.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use protocol::batch::{Batch, Header};
use tracing::info;

use super::{Exception, Judge};
use crate::{clients::consumer::id_of, common::values, node::Node, setup::COMPACTED};

/// A partition's name, a base offset and a leader epoch.
type BatchId = (String, i64, i32);

/// Counts the copies that faults destroy.
pub(crate) struct Copies {
    /// The lowest `min.insync.replicas` so far. An acknowledged batch has had so many copies.
    pub(crate) promised: usize,
    destroyed: BTreeMap<BatchId, BTreeSet<i32>>,
    /// By node and partition: the first offset that a fault has destroyed. While it is missing, the log ends there.
    holes: BTreeMap<(i32, String), i64>,
}

impl Copies {
    pub(crate) fn new(promised: usize) -> Self {
        Self {
            promised,
            destroyed: BTreeMap::new(),
            holes: BTreeMap::new(),
        }
    }

    /// Lets `fault` change the disks of `victim`, and tells the judge which batches may be lost by that.
    pub(crate) fn destroy(
        &mut self,
        judge: &Judge,
        victim: &Node,
        nodes: &BTreeMap<i32, Node>,
        fault: impl FnOnce(),
    ) {
        let mut gone = self.usable(victim, is_partition);
        fault();
        let left = batches(victim, is_partition);
        for (partition, offset, _) in gone.keys().rev().filter(|it| !left.contains_key(*it)) {
            self.holes.insert((victim.id, partition.clone()), *offset);
        }
        let left = self.usable(victim, is_partition);
        gone.retain(|id, _| {
            !left.contains_key(id) && {
                let nodes = self.destroyed.entry(id.clone()).or_default();
                nodes.insert(victim.id);
                self.promised <= nodes.len()
            }
        });
        for other in nodes.values() {
            let held = self.usable(other, |name| gone.keys().any(|(it, ..)| it == name));
            gone.retain(|id, _| !held.contains_key(id));
        }
        let (mut history, mut first_offsets) = (judge.history(), BTreeMap::new());
        for ((partition, offset, _), batch) in gone {
            if partition.starts_with("__") || batch.header().is_control() {
                history.may_lack_state = true;
            } else {
                for (_, value) in values(batch.bytes().clone()) {
                    history.records[id_of(&value)].exception = Some(Exception::EveryDisk);
                }
            }
            first_offsets.entry(partition).or_insert(offset);
        }
        if !first_offsets.is_empty() {
            info!(?first_offsets, "no disk has these batches any more");
        }
    }

    /// All logs have been recovered, so any gap is one of compaction.
    pub(crate) fn forget_holes(&mut self) {
        self.holes.clear();
    }

    fn usable(&self, node: &Node, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<BatchId, Batch> {
        let mut usable = batches(node, is_wanted);
        for ((_, partition), hole) in self.holes.iter().filter(|((id, _), _)| *id == node.id) {
            let fills =
                |it: &Batch| (it.header().base_offset..it.header().next_offset()).contains(hole);
            if !usable
                .iter()
                .any(|((name, ..), it)| name == partition && fills(it))
            {
                usable.retain(|(name, offset, _), _| name != partition || offset < hole);
            }
        }
        usable
    }
}

/// In-sync replicas must have the same batches at committed offsets. Each compacts by itself, and so may lack some.
pub(crate) fn compare_replicas(partition: &str, replicas: &[&Node], offsets: Range<i64>) {
    let is_compacted = partition.starts_with(COMPACTED) || partition.starts_with("__");
    let headers = |node: &Node| -> BTreeMap<i64, _> {
        let all = batches(node, |it| it == partition)
            .into_values()
            .map(|it| *it.header());
        let identity = |it: Header| {
            (
                it.leader_epoch,
                it.producer_id,
                it.base_sequence,
                (!is_compacted).then_some(it.crc),
            )
        };
        all.filter(|it| offsets.contains(&it.last_offset()))
            .map(|it| (it.base_offset, identity(it)))
            .collect()
    };
    let first = headers(replicas[0]);
    for node in &replicas[1..] {
        let other = headers(node);
        for offset in first.keys().chain(other.keys()) {
            let (a, b, ids) = (
                first.get(offset),
                other.get(offset),
                [replicas[0].id, node.id],
            );
            let agree = a == b || is_compacted && a.and(b).is_none();
            assert!(
                agree,
                "diverged: the nodes {ids:?} have {a:?} and {b:?} in {partition} at {offset}"
            );
        }
    }
}

/// The batches of each log, up to its first damaged one.
fn batches(node: &Node, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<BatchId, Batch> {
    let mut batches = BTreeMap::new();
    let logs = node.disks.0.iter().flat_map(|it| it.segments());
    for (name, segments) in logs.filter(|(name, _)| is_wanted(name)) {
        let mut rest = Bytes::from(segments.concat());
        while let Ok(header) = Header::parse(&rest)
            && header.size <= rest.len()
            && let Ok(batch) = Batch::parse(rest.split_to(header.size))
        {
            batches.insert(
                (name.clone(), header.base_offset, header.leader_epoch),
                batch,
            );
        }
    }
    batches
}

/// Not the metadata log, and no folder that is deleted, stray or still being copied.
fn is_partition(folder: &str) -> bool {
    folder.ends_with(|it: char| it.is_ascii_digit()) && !folder.starts_with("__cluster_metadata")
}
