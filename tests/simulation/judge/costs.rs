//! What a recovery may cost once the faults have ended: records between the brokers, elections, and log lines.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use protocol::batch::Batch;
use simulator::now;

use super::{
    Copies, Judge,
    copies::{batches, batches_in},
};
use crate::{
    common::values,
    node::{Node, host},
    setup::{COMPACTED, Partition},
    trace,
};

/// A broker may be sent so many times the bytes that it lacks. A change of the leader or of the fetcher costs a response.
const TRAFFIC_FACTOR: usize = 4;
const TRAFFIC_ALLOWANCE_BYTES: usize = 16 << 10;

/// For each partition: a first leader, one that completes a move, one that replaces a damaged one, and the preferred one.
const ELECTIONS_MAX: usize = 4;

/// A node may log so many lines for each partition of the cluster, and so many more in a second.
const LINES_PER_PARTITION: usize = 8;
const LINES_PER_SECOND: usize = 2;

/// A partition, a base offset and a leader epoch.
type BatchId = (Partition, i64, i32);

/// A recovery in progress.
pub(crate) struct Recovery {
    began: Duration,
    /// What each node's disks had when it began.
    held: BTreeMap<i32, BTreeSet<(String, i64, i32)>>,
    /// For each node, the size of each batch that it was sent, and all bytes of that batch together.
    sent: BTreeMap<i32, BTreeMap<BatchId, (usize, usize)>>,
    elections: BTreeMap<String, usize>,
    lines: usize,
}

impl Recovery {
    pub(crate) fn begin(nodes: &BTreeMap<i32, Node>, copies: &Copies) -> Self {
        simulator::tap(nodes.keys().map(|id| host(*id)));
        let held = |(id, node): (&i32, &Node)| (*id, batches(node, |_| true).into_keys().collect());
        Self {
            began: now(),
            held: nodes.iter().map(held).collect(),
            sent: BTreeMap::new(),
            elections: copies.elections().clone(),
            lines: trace::line_count(),
        }
    }

    /// Fails as soon as a broker was sent too much, because a recovery that loops may never end. The nodes that `may_refetch` hold
    /// batches that they may not keep.
    pub(crate) fn check_traffic(&mut self, judge: &Judge, may_refetch: &BTreeSet<i32>) {
        let mut changed = BTreeSet::new();
        for (to, bytes) in simulator::take_traffic() {
            let node = i32::from(to.octets()[3]);
            for batch in batches_in(&bytes.into()) {
                let Some(partition) = judge.partition_of(&batch) else {
                    continue;
                };
                let header = batch.header();
                let id = (partition, header.base_offset, header.leader_epoch);
                let sent = self.sent.entry(node).or_default();
                sent.entry(id).or_insert((header.size, 0)).1 += header.size;
                changed.insert((node, partition));
            }
        }
        for (node, partition) in changed {
            // A replica that has missed a tombstone or a marker needs all its records again.
            let may_copy = partition.topic == COMPACTED || may_refetch.contains(&node);
            let (mut missing, mut total) = (0, 0);
            let batches = (partition, 0, 0)..=(partition, i64::MAX, 0);
            for (&(_, offset, epoch), (size, sum)) in self.sent[&node].range(batches) {
                let is_held = self.held[&node].contains(&(partition.to_string(), offset, epoch));
                missing += if is_held && !may_copy { 0 } else { *size };
                total += sum;
            }
            assert!(
                total <= TRAFFIC_FACTOR * missing + TRAFFIC_ALLOWANCE_BYTES,
                "costly: node {node} has lacked {missing} bytes of {partition}, and was sent {total}"
            );
        }
    }

    pub(crate) fn end(self, nodes: usize, copies: &Copies) {
        simulator::tap([]);
        simulator::take_traffic();
        for (partition, count) in copies.elections() {
            let count = count - self.elections.get(partition).unwrap_or(&0);
            assert!(count <= ELECTIONS_MAX, "costly: {partition} has had {count} leaders");
        }
        let (lines, time) = (trace::line_count() - self.lines, now() - self.began);
        let seconds = usize::try_from(time.as_secs()).unwrap();
        let lines_max =
            nodes * (LINES_PER_PARTITION * copies.elections().len() + LINES_PER_SECOND * seconds);
        tracing::info!(
            "the recovery has taken {time:?}, and {}% of the log lines that it may",
            100 * lines / lines_max
        );
        assert!(lines <= lines_max, "costly: the nodes have logged {lines} lines in {time:?}");
    }
}

impl Judge {
    /// `None` unless the batch has records of the clients.
    fn partition_of(&self, batch: &Batch) -> Option<Partition> {
        let (_, value) = values(batch.bytes().clone()).pop()?;
        let id: usize = value.trim_end().parse().ok()?;
        Some(self.history().records.get(id)?.partition)
    }
}
