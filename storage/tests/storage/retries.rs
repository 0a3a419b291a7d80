//! A log recognises the same retries after any restart, truncation, deletion or compaction as before it.

use std::{path::Path, sync::Arc};

use protocol::batch::{Batch, BatchBuilder};
use storage::{
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::Directory,
    log::Log,
    producers::{AppendOrigin, ProducerTable},
};

use crate::{
    common::{NOW, batch, idempotent, identity, marker, small, transactional, whole_batches},
    faulty::FaultyDisk,
};

const ROOT: &str = "/data";
const DAY_MS: i64 = 24 * 3600 * 1000;
const PRODUCER: i64 = 7;

/// Something that happens to a log after the producer's batches.
type Event = fn(Node) -> Node;

const EVENTS: [(&str, Event); 8] = [
    ("restart", Node::restart),
    ("kill", Node::kill),
    ("power cut", Node::cut_power),
    ("roll", Node::roll),
    ("DeleteRecords", Node::delete_records),
    ("retention", Node::retain),
    ("truncation", Node::truncate),
    ("compaction", Node::compact),
];

#[test]
fn the_last_five_batches_outlive_any_four_events() {
    for story in 0..EVENTS.len().pow(4) {
        let events = [0, 1, 2, 3].map(|at| EVENTS[story / EVENTS.len().pow(at) % EVENTS.len()]);
        let node = Node::with_seven_batches(story as u64);
        let node = events.iter().fold(node, |node, (_, event)| event(node));
        let names = events.map(|(name, _)| name);
        assert_eq!(duplicate_sequences(&node.log), [2, 3, 4, 5, 6], "{names:?}");
    }
}

/// A log that started beyond its batches would have lost the state of its producers.
#[test]
fn a_start_offset_is_never_on_the_disk_before_the_batches_below_it() {
    for (seed, is_acknowledged) in (0..40).map(|it| (it, it % 2 == 0)) {
        let node = Node::with_seven_batches(seed);
        let node = if seed % 4 < 2 { node.roll() } else { node };
        let start = node.log.local_segments(0).unwrap().last().unwrap().base_offset.max(7);
        node.log.delete_records(start).unwrap();
        if is_acknowledged {
            node.directory.checkpoint_start_offsets().unwrap();
        } else {
            // This writes the checkpoint too.
            let other = node.directory.load_log("t-1", small(), NOW).unwrap();
            other.truncate_fully(5, NOW).unwrap();
        }
        let Node { log, .. } = &node.reopen(FaultyDisk::lose_power);
        if is_acknowledged || 0 < log.start_offset() {
            assert_eq!(log.start_offset(), start, "seed {seed}");
            assert_eq!(duplicate_sequences(log), [2, 3, 4, 5, 6], "seed {seed}");
        }
    }
}

#[test]
fn a_replica_of_a_compacted_log_knows_the_last_five_batches() {
    let leader = Node::with_seven_batches(0).roll().compact();
    let follower = Node::new(1);
    let end = leader.log.end_offset();
    while follower.log.end_offset() < end {
        let slice = leader.log.read(follower.log.end_offset(), 1000, true, end);
        let batches = whole_batches(slice.unwrap().read().unwrap());
        follower.log.append_assigned(&batches, NOW).unwrap();
    }
    assert_eq!(duplicate_sequences(&follower.log), [2, 3, 4, 5, 6]);
}

/// Apache Kafka does not send its producer state.
#[test]
fn a_replica_forgets_a_producer_with_old_timestamps_only_if_its_leader_has() {
    let leader = Node::with_seven_batches(0);
    let batches = whole_batches(leader.log.read(0, 1000, true, 7).unwrap().read().unwrap());
    let (known, forgotten) =
        (leader.log.clone_producer_table(NOW).unwrap(), ProducerTable::default());
    for (state, is_kept) in [(Some(&known), true), (None, true), (Some(&forgotten), false)] {
        let Node { log, .. } = &Node::new(1);
        assert!(log.needs_backlog(&batches, 4, NOW));
        log.begin_backlog(state, 4).unwrap();
        log.append_assigned(&batches[..4], NOW).unwrap();
        assert_eq!(log.producer_count(), usize::from(is_kept));
        // A producer that goes on writing must not cost the leader's state for each fetch.
        assert_eq!(log.needs_backlog(&batches[4..], 7, NOW), !is_kept);
    }
}

/// Kafka Streams purges its repartition topics like this.
#[test]
fn a_producer_goes_on_after_its_transaction_was_deleted_up_to_the_marker() {
    let node = Node::new(0);
    let (log, commit) = (&node.log, marker(PRODUCER, 0, 0, true));
    log.append(&transactional(PRODUCER, 0, 3), 0, NOW).unwrap();
    let coordinator = AppendOrigin::Coordinator { transaction_version: 1 };
    log.append_from(&commit, 0, coordinator, NOW).unwrap();
    log.delete_records(3).unwrap();
    node.directory.checkpoint_start_offsets().unwrap();
    let next = node.kill().log.append(&transactional(PRODUCER, 3, 1), 0, NOW);
    assert_eq!(next.unwrap().base_offset, 4);
}

#[test]
fn a_restart_does_not_postpone_the_expiry() {
    let node = Node::with_seven_batches(0).restart();
    assert_eq!(node.log.producers(NOW + DAY_MS - 1).unwrap().len(), 1);
    node.log.expire_producers(NOW + DAY_MS).unwrap();
    assert_eq!(node.log.producers(NOW + DAY_MS).unwrap(), []);
}

#[test]
fn a_kill_brings_no_expired_producer_back() {
    let node = Node::new(0);
    node.log.append(&idempotent(1, 0, 0, 1), 0, NOW).unwrap();
    node.log.expire_producers(NOW + DAY_MS).unwrap();
    assert_eq!(node.kill().log.producers(NOW + DAY_MS).unwrap(), []);
}

/// Returns the sequences whose retries count as duplicates, with the offset and the timestamp of the original.
fn duplicate_sequences(log: &Log) -> Vec<i32> {
    let is_duplicate = |sequence: &i32| {
        let batch = old_batch(*sequence);
        let original = (i64::from(*sequence), Some(batch.header().max_timestamp));
        let retry = log.append(&batch, 0, NOW);
        retry.is_ok_and(|it| (it.base_offset, it.duplicate) == original)
    };
    (0..7).filter(is_duplicate).collect()
}

/// Returns a batch whose timestamp is older than `producer.id.expiration.ms`.
fn old_batch(sequence: i32) -> Batch {
    let mut builder = BatchBuilder::new().producer(PRODUCER, 0, sequence);
    let timestamp = NOW - 2 * DAY_MS + i64::from(sequence);
    builder.push(timestamp, Some(b"key"), Some(b"value"), &[]);
    builder.build().unwrap()
}

struct Node {
    log: Arc<Log>,
    directory: Directory,
    disk: FaultyDisk,
}

impl Node {
    fn new(seed: u64) -> Self {
        Self::open(FaultyDisk::new(seed, Path::new(ROOT)))
    }

    fn with_seven_batches(seed: u64) -> Self {
        let node = Self::new(seed);
        for sequence in 0..7 {
            node.log.append(&old_batch(sequence), 0, NOW).unwrap();
        }
        node
    }

    fn open(disk: FaultyDisk) -> Self {
        let directory =
            Directory::open(disk.disk(), Path::new(ROOT), &identity(), 64, NOW).unwrap();
        let settings = LogSettings { compact: true, min_cleanable_dirty_ratio: 0.0, ..small() };
        Self { log: directory.load_log("t-0", settings, NOW).unwrap(), directory, disk }
    }

    fn restart(self) -> Self {
        self.directory.close(1).unwrap();
        self.kill()
    }

    fn kill(self) -> Self {
        self.reopen(FaultyDisk::restart)
    }

    /// The records are on the disk, but no checkpoint says so.
    fn cut_power(self) -> Self {
        self.log.flush().unwrap();
        self.reopen(FaultyDisk::lose_power)
    }

    fn reopen(self, meanwhile: fn(&FaultyDisk)) -> Self {
        self.disk.kill();
        drop((self.log, self.directory));
        meanwhile(&self.disk);
        Self::open(self.disk)
    }

    fn roll(self) -> Self {
        let count = self.log.segment_count();
        while self.log.segment_count() == count {
            self.log.append(&batch(80, NOW), 0, NOW).unwrap();
        }
        self
    }

    fn delete_records(self) -> Self {
        self.log.delete_records(self.log.end_offset()).unwrap();
        self.directory.checkpoint_start_offsets().unwrap();
        self
    }

    /// Deletes the sealed segments, or the active one if there are none.
    fn retain(self) -> Self {
        let (segments, end) = (self.log.local_segments(0).unwrap(), self.log.end_offset());
        let before = segments[1..].last().map_or(end, |it| it.base_offset);
        self.log.delete_records(before).unwrap();
        self.log.retain(end, NOW).unwrap();
        self
    }

    /// Another leader lacks the producer's next batch.
    fn truncate(self) -> Self {
        let next = self.log.append(&old_batch(7), 0, NOW).unwrap();
        self.log.truncate(next.base_offset, NOW).unwrap();
        self
    }

    fn compact(self) -> Self {
        let compaction = CompactionSettings {
            map_bytes: 1 << 12,
            map_load_factor: 0.9,
            buffer_bytes: 1 << 12,
            decompressed_max: 1 << 20,
        };
        let dirty = self.log.dirty_range(None, self.log.end_offset(), NOW).unwrap();
        let done = (self.log).compact(&dirty, &compaction, NOW, &mut |_| PaceDecision::Continue);
        done.unwrap();
        self
    }
}
