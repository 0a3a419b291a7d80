//! The batches that the disks hold. The judge reads the segments itself, so that a fault of recovery cannot hide a loss.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};
use storage::aborted;
use tracing::info;

use super::{
    Exception, History, Judge, RecordId, has_own_key,
    members::{Event, Members},
};
use crate::{
    clients::{GROUPS, MEMBERS, consumer::id_of},
    common::values,
    node::Node,
    setup::{COMPACTED, Partition},
};

/// A partition's name, a base offset and a leader epoch.
type BatchId = (String, i64, i32);

/// Counts the copies that faults destroy.
pub(crate) struct Copies {
    /// The lowest `min.insync.replicas` so far. An acknowledged batch has had so many copies.
    pub(crate) promised: usize,
    /// The clients write to another cluster, so this one need not have what was acknowledged.
    pub(crate) is_standby: bool,
    destroyed: BTreeMap<BatchId, BTreeSet<i32>>,
    members: Members,
    /// The broker epoch of each node when a fault last destroyed a part of its files.
    struck_epochs: BTreeMap<i32, Option<i64>>,
    /// What each replica had when it last left the ISR and the ELR.
    at_leaving: BTreeMap<(String, i32), BTreeSet<BatchId>>,
}

impl Copies {
    pub(crate) fn new(promised: usize) -> Self {
        Self {
            promised,
            is_standby: false,
            destroyed: BTreeMap::new(),
            members: Members::new(),
            struck_epochs: BTreeMap::new(),
            at_leaving: BTreeMap::new(),
        }
    }

    pub(crate) fn follow_metadata(&mut self, judge: &Judge, nodes: &BTreeMap<i32, Node>) {
        let events = Vec::from_iter(nodes.values().flat_map(|it| self.members.follow(it)));
        for (partition, id, event) in events {
            match event {
                Event::Left => {
                    let held = batches(&nodes[&id], |it| it == partition);
                    self.at_leaving.insert((partition, id), held.into_keys().collect());
                }
                Event::JoinedIsr if self.is_standby => (),
                Event::JoinedIsr => self.check_joined(&judge.history(), &partition, &nodes[&id]),
            }
        }
    }

    /// A replica that joins the ISR may be elected at once, so it must have every acknowledged record.
    fn check_joined(&self, history: &History, name: &str, node: &Node) {
        let Some(partition) = Partition::all().into_iter().find(|it| it.to_string() == name) else {
            return;
        };
        let last = history.placed(partition, 0..i64::MAX).next_back();
        let Some((id, offset)) = last.and_then(|id| Some((id, history.records[id].offset?))) else {
            return;
        };
        // The judge may read several changes at once. A fault may take records while the controller decides.
        let is_excused = history.has_loss(partition)
            || !self.members.last_isr(name).contains(&node.id)
            || self.struck_epochs.get(&node.id) == Some(&self.members.broker_epoch(node.id));
        let logs = node.disks.0.iter().flat_map(|it| it.segments(|it| it == name));
        let ends = logs.filter_map(|(_, mut segments)| segments.pop()).map(end_of);
        let end = ends.max().unwrap_or(0);
        assert!(
            offset < end || is_excused || is_in_journal(node, id, offset),
            "behind: node {} joins the ISR of {name} without offset {offset}, and ends at {end}",
            node.id
        );
    }

    /// The partition's ISR, if all its replicas are in it.
    pub(crate) fn full_isr(&self, partition: &str) -> Option<Vec<i32>> {
        self.members.full_isr(partition)
    }

    /// How often each partition has got another leader.
    pub(super) fn elections(&self) -> &BTreeMap<String, usize> {
        &self.members.elections
    }

    /// The partition's last ISR that was not empty.
    pub(crate) fn last_isr(&self, partition: &str) -> &[i32] {
        self.members.last_isr(partition)
    }

    /// Why a node's copy of a batch does not keep it from being lost. `snapshot` is the node whose disks are restored from one.
    fn exception(&self, id: &BatchId, holder: i32, snapshot: Option<i32>) -> Option<Exception> {
        let at_leaving = self.at_leaving.get(&(id.0.clone(), holder));
        match () {
            () if self.members.contains(&id.0, holder) => None,
            () if at_leaving.is_none_or(|it| !it.contains(id)) => Some(Exception::OutsideIsr),
            () if snapshot.is_some_and(|it| self.members.is_only(&id.0, it)) => {
                Some(Exception::Snapshot)
            }
            () => None,
        }
    }

    /// The node `replaced` has got other disks. A power cut is no such case, because it must not undo a deletion.
    pub(crate) fn destroy_deletions(
        &self,
        judge: &Judge,
        replaced: i32,
        nodes: &BTreeMap<i32, Node>,
        is_snapshot: bool,
    ) {
        let (mut history, mut count) = (judge.history(), 0);
        for (partition, deletion) in &mut history.deletions {
            let name = partition.to_string();
            // The only member leads on its snapshot, whatever the others have.
            let holders = nodes.values().filter(|it| !is_snapshot || it.id == replaced);
            let starts = holders.flat_map(|it| &it.disks.0).filter_map(|it| it.start_offset(&name));
            let kept = starts.max().unwrap_or(0);
            if self.members.is_alone_in_isr(*partition, replaced) && kept < deletion.requested {
                count += usize::from(kept < deletion.acknowledged);
                (deletion.acknowledged, deletion.destroyed) =
                    (deletion.acknowledged.min(kept), deletion.requested);
            }
        }
        (0..count).for_each(|_| history.count(Exception::DestroyedDeletion));
    }

    /// Lets `fault` change the disks of `victim`, and tells the judge which batches may be lost by that.
    pub(crate) fn destroy(
        &mut self,
        judge: &Judge,
        victim: &Node,
        nodes: &BTreeMap<i32, Node>,
        is_snapshot: bool,
        fault: impl FnOnce(),
    ) {
        self.follow_metadata(judge, nodes);
        self.struck_epochs.insert(victim.id, self.members.broker_epoch(victim.id));
        let mut gone = batches(victim, is_partition);
        fault();
        let left = batches(victim, is_partition);
        gone.retain(|id, _| {
            !left.contains_key(id) && {
                let nodes = self.destroyed.entry(id.clone()).or_default();
                nodes.insert(victim.id);
                self.promised <= nodes.len()
            }
        });
        let mut exceptions = BTreeMap::new();
        for other in nodes.values() {
            let held = batches(other, |name| gone.keys().any(|(it, ..)| it == name));
            // A replica that was moved away is being deleted, although its files may still be there.
            for id in held.into_keys().filter(|id| self.members.is_assigned(&id.0, other.id)) {
                match self.exception(&id, other.id, is_snapshot.then_some(victim.id)) {
                    Some(exception) => _ = exceptions.insert(id, exception),
                    None => _ = gone.remove(&id),
                }
            }
        }
        let (mut history, mut first_offsets) = (judge.history(), BTreeMap::new());
        for (id @ (partition, offset, _), batch) in &gone {
            let exception = exceptions.get(id).copied().unwrap_or(Exception::EveryDisk);
            history.destroy(partition, batch, exception);
            first_offsets.entry(partition).or_insert(offset);
        }
        if !first_offsets.is_empty() {
            info!(?first_offsets, "no disk has these batches any more");
        }
    }
}

impl History {
    pub(super) fn destroy(&mut self, partition: &str, batch: &Batch, exception: Exception) {
        if batch.header().is_control() {
            self.groups_with_loss.extend(self.groups.get(&batch.header().producer_id));
            self.lost_markers.insert((partition.to_owned(), batch.header().base_offset));
        } else if is_internal(partition) {
            let text = String::from_utf8_lossy(batch.bytes());
            self.groups_with_loss
                .extend(GROUPS.into_iter().chain([MEMBERS]).filter(|it| text.contains(it)));
        } else {
            for id in records(batch) {
                let record = &mut self.records[id];
                record.exception = Some(exception);
                self.producers_with_loss.insert((record.partition, record.producer));
            }
        }
    }
}

/// The highest base offset of the partition's segments on these nodes.
pub(crate) fn last_roll(partition: &str, nodes: &BTreeMap<i32, Node>) -> i64 {
    let volumes = nodes.values().flat_map(|it| &it.disks.0);
    let logs = volumes.flat_map(|it| it.segments(|name| name == partition));
    let starts = logs.filter_map(|(_, segments)| Some(segments.last()?.0));
    starts.max().unwrap_or(0)
}

/// In-sync replicas must have the same batches from `start` until `end`, or else until the end of the shortest log.
pub(crate) fn compare_replicas(partition: &str, replicas: &[&Node], start: i64, end: Option<i64>) {
    let logs = Vec::from_iter(replicas.iter().map(|node| batches(node, |it| it == partition)));
    let ends = logs.iter().map(|it| it.values().last().map_or(0, |it| it.header().next_offset()));
    let offsets = start..end.or(ends.min()).unwrap_or(0);
    // Each replica compacts at its own time.
    let is_compacted = partition.starts_with(COMPACTED);
    let identities = |log: &BTreeMap<BatchId, Batch>| {
        let batches = log.values().filter(|it| offsets.contains(&it.header().last_offset()));
        let batches = if is_compacted { lasting(batches) } else { batches.collect() };
        let headers = batches.into_iter().map(Batch::header);
        BTreeSet::from_iter(
            headers.map(|it| (it.base_offset, it.leader_epoch, (!is_compacted).then_some(it.crc))),
        )
    };
    for (node, log) in replicas.iter().zip(&logs).skip(1) {
        if let Some((offset, ..)) = (&identities(&logs[0]) ^ &identities(log)).first() {
            panic!(
                "diverged: the nodes {} and {} differ in {partition} at {offset}",
                replicas[0].id, node.id
            );
        }
    }
}

/// Each entry in the replica's indexes of aborted transactions must name a marker of its log. Any other hides committed records, or a
/// later abort.
pub(crate) fn check_aborted(partition: &str, node: &Node) {
    let log = batches(node, |it| it == partition);
    let headers =
        BTreeMap::from_iter(log.values().map(|it| (it.header().base_offset, it.header())));
    let first = headers.keys().next().copied().unwrap_or(i64::MAX);
    let volumes = node.disks.0.iter();
    let files = volumes.flat_map(|it| {
        it.files(partition, "txnindex").into_iter().filter_map(|path| it.bytes(&path))
    });
    for entry in files.flat_map(|it| aborted::decode_all(&it)).filter(|it| first <= it.last_offset)
    {
        let marker = headers.get(&entry.last_offset);
        assert!(
            marker.is_some_and(|it| it.is_control() && it.producer_id == entry.producer_id),
            "aborted: node {} has {entry:?} in {partition}, and no such marker",
            node.id
        );
    }
}

/// After a power cut, synced records may be only in the journal until the node's next start.
fn is_in_journal(node: &Node, id: RecordId, offset: i64) -> bool {
    let files = node.disks.0.iter().flat_map(|volume| {
        [0, 1].map(|it| volume.bytes(&volume.log_dir.join(format!(".sordini_journal_{it}"))))
    });
    let has_record = |batch: Batch| {
        let mut records = batch.records(1 << 20).unwrap().map(Result::unwrap);
        records.any(|it| {
            it.offset == offset
                && it.value.is_some_and(|value| value.trim_ascii() == id.to_string().as_bytes())
        })
    };
    files.flatten().flat_map(|it| batches_in(&it.into())).any(has_record)
}

/// The offset after a segment's last whole batch.
fn end_of((base_offset, bytes): (i64, Vec<u8>)) -> i64 {
    let batches = batches_in(&bytes.into());
    batches.last().map_or(base_offset, |it| it.header().next_offset())
}

/// The whole batches anywhere in these bytes.
pub(super) fn batches_in(bytes: &Bytes) -> Vec<Batch> {
    /// The place and the value of a batch's magic byte.
    const MAGIC: (usize, u8) = (16, 2);
    let (mut found, mut at) = (Vec::new(), 0);
    while at + HEADER_SIZE <= bytes.len() {
        if bytes[at + MAGIC.0] == MAGIC.1
            && let Ok(header) = BatchHeader::parse(&bytes[at..])
            && at + header.size <= bytes.len()
            && let Ok(batch) = Batch::parse(bytes.slice(at..at + header.size))
        {
            found.push(batch);
            at += header.size;
        } else {
            at += 1;
        }
    }
    found
}

/// The committed batches that no compaction may remove: those with a key that is neither written again nor deleted.
fn lasting<'a>(batches: impl DoubleEndedIterator<Item = &'a Batch>) -> Vec<&'a Batch> {
    let (mut commits, mut later_keys) = (BTreeMap::new(), BTreeSet::new());
    let lasts = |batch: &&Batch| {
        let header = batch.header();
        let Some(first) = batch.records(1 << 20).unwrap().next().map(Result::unwrap) else {
            return false;
        };
        if header.is_control() {
            commits.insert(header.producer_id, first.key.unwrap()[3] == 1);
            return false;
        }
        match first.value.as_ref().is_none_or(Bytes::is_empty) {
            true => later_keys.insert(first.key) && first.value.is_some(),
            false => {
                records(batch).any(has_own_key)
                    && (!header.is_transactional()
                        || commits.get(&header.producer_id) == Some(&true))
            }
        }
    };
    batches.rev().filter(lasts).collect()
}

/// The batches of each log, up to its first damaged or missing one.
pub(super) fn batches(node: &Node, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<BatchId, Batch> {
    let mut batches = BTreeMap::new();
    let logs = node.disks.0.iter().flat_map(|it| it.segments(&is_wanted));
    for (name, segments) in logs {
        let mut next_offset = segments.first().map_or(0, |(base_offset, _)| *base_offset);
        // A repair leaves out damaged batches whose records are deleted.
        let deleted_end = || node.disks.0.iter().find_map(|it| it.deleted_and_synced(&name));
        for (_, bytes) in segments {
            let (mut rest, mut floor) = (Bytes::from(bytes), 0);
            // The CRC does not cover the base offset, whose first bytes can be in a sector that was never written.
            while let Ok(header) = BatchHeader::parse(&rest)
                && header.size <= rest.len()
                && floor <= header.base_offset
                && (header.base_offset <= next_offset
                    || Some(header.base_offset) <= deleted_end()
                    || name.starts_with(COMPACTED)
                    || is_internal(&name))
                && let Ok(batch) = Batch::parse(rest.slice(..header.size))
            {
                rest = rest.slice(header.size..);
                (floor, next_offset) = (header.next_offset(), header.next_offset());
                batches.insert((name.clone(), header.base_offset, header.leader_epoch), batch);
            }
            if !rest.is_empty() {
                break;
            }
        }
    }
    batches
}

fn records(batch: &Batch) -> impl Iterator<Item = RecordId> {
    values(batch.bytes().clone())
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(_, value)| id_of(&value))
}

pub(crate) fn is_internal(partition: &str) -> bool {
    partition.starts_with("__")
}

/// Not the metadata log, and no folder that is deleted, stray or still being copied.
fn is_partition(folder: &str) -> bool {
    folder.ends_with(|it: char| it.is_ascii_digit()) && !folder.starts_with("__cluster_metadata")
}
