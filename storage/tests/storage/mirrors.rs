//! A log that copies one of another cluster: its gaps, and the stop after which this cluster's producers write.

use std::{path::Path, sync::Arc};

use protocol::{
    batch::{Batch, BatchBuilder},
    records::control::ProducerReset,
};
use storage::{
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::Directory,
    error::Error,
    log::{Log, first_gap},
    producers::ProducerTable,
};

use crate::{
    common::{NOW, idempotent, identity, marker, offsets, small, transactional, whole_batches},
    faulty::FaultyDisk,
};

const ROOT: &str = "/data";
/// Both clusters have given out this id.
const PRODUCER: i64 = 7;
const MIRROR_EPOCH: i32 = 2;
const STOP_EPOCH: i32 = 3;

/// Something that happens to a log after its mirror's stop.
type Event = fn(Node) -> Node;

const EVENTS: [(&str, Event); 9] = [
    ("restart", Node::restart),
    ("kill", Node::kill),
    ("power cut", Node::cut_power),
    ("roll", Node::roll),
    ("retention", Node::retain),
    ("truncation", Node::truncate),
    ("full truncation", Node::truncate_to_start),
    ("compaction", Node::compact),
    ("new replica", Node::replicate),
];

#[test]
fn no_copied_producer_returns_after_any_three_events() {
    for (story, events) in stories() {
        let node = Node::new(story, compacted()).with_copied_producer().stop();
        let Node { log, .. } = &events.iter().fold(node, |node, (_, event)| event(node));
        assert!(!is_dropped_as_a_retry(log), "{:?}", events.map(|(name, _)| name));
    }
}

/// This cluster's producer has written after the stop, so a replay meets the producers of both clusters.
#[test]
fn an_own_producer_outlives_any_three_events_and_a_copied_one_none() {
    let own = idempotent(PRODUCER + 2, 0, 0, 1);
    for (story, events) in stories() {
        let node = Node::new(story, compacted()).with_copied_producer().stop();
        node.log.append(&own, STOP_EPOCH, NOW).unwrap();
        let Node { log, .. } = &events.iter().fold(node, |node, (_, event)| event(node));
        let names = events.map(|(name, _)| name);
        assert!(log.append(&own, STOP_EPOCH, NOW).unwrap().duplicate.is_some(), "{names:?}");
        assert!(!is_dropped_as_a_retry(log), "{names:?}");
    }
}

/// This is the harm that the stop's epoch prevents.
#[test]
fn without_the_stop_a_producer_with_a_copied_id_loses_its_first_batch() {
    assert!(is_dropped_as_a_retry(&Node::new(0, small()).with_copied_producer().log));
}

#[test]
fn a_truncation_of_all_own_batches_brings_no_copied_producer_back() {
    let node = Node::new(0, small()).with_copied_producer().roll_copy().stop();
    let end_offset = node.log.end_offset();
    assert!(!is_dropped_as_a_retry(&node.log));
    node.log.truncate(end_offset, NOW).unwrap();
    assert!(!is_dropped_as_a_retry(&node.log));
    assert!(is_dropped_as_a_retry(&node.kill().log), "the own producer's retry is recognised");
}

/// The marker has a later epoch and coordinator than this cluster's producer of that id, which it would fence.
#[test]
fn only_copied_transactions_are_to_be_aborted_and_their_markers_leave_no_producer() {
    let node = Node::new(0, small());
    node.log.append_mirrored(&[transactional(PRODUCER, 0, 1)], MIRROR_EPOCH, NOW).unwrap();
    let node = node.stop();
    let open_count = |node: &Node| node.log.copied_open_transactions(NOW).unwrap().len();
    assert_eq!(open_count(&node), 1);
    let abort = consecutive(1, &[marker(PRODUCER, 5, 9, false)]);
    node.log.append_mirrored(&abort, STOP_EPOCH, NOW).unwrap();
    let node = node.kill();
    assert_eq!(open_count(&node), 0);
    node.log.append(&transactional(PRODUCER, 0, 1), STOP_EPOCH, NOW).unwrap();
    let node = node.kill().replicate();
    assert_eq!(open_count(&node), 0);
    assert_eq!(node.log.last_stable_offset(3, NOW).unwrap(), 2);
    assert_eq!(node.log.producers(NOW).unwrap()[0].1.coordinator_epoch, -1);
}

#[test]
fn a_log_that_0_5_0_has_sealed_opens_and_keeps_its_own_producers() {
    let node = Node::new(0, small()).with_copied_producer();
    let resets = [ProducerReset::Gap.batch(1, 8, NOW), ProducerReset::Seal.batch(10, 0, NOW)];
    node.log.append_mirrored(&resets[..1], MIRROR_EPOCH, NOW).unwrap();
    node.log.append_mirrored(&resets[1..], STOP_EPOCH, NOW).unwrap();
    assert!(!is_dropped_as_a_retry(&node.log));
    let Node { log, .. } = &node.stop().cut_power();
    assert!(is_dropped_as_a_retry(log));
    assert_eq!((log.end_offset(), first_gap(0, &batches_from(log, 0))), (12, None));
    assert_intact(log);
}

/// Apache Kafka keeps its producers at a filler, and begins its replay with the newest snapshot.
#[test]
fn a_gap_filler_is_followed_by_a_snapshot_without_producers() {
    let dir = tempfile::tempdir().unwrap();
    let directory = crate::common::directory(dir.path());
    let log = directory.load_log("t-0", small(), NOW).unwrap();
    let batches = [idempotent(PRODUCER, 0, 0, 1), filler(1, 0)];
    log.append_mirrored(&batches, MIRROR_EPOCH, NOW).unwrap();
    let snapshot = std::fs::read(log.dir().join("00000000000000000002.snapshot")).unwrap();
    assert!(ProducerTable::decode(&snapshot).unwrap().is_empty());
}

#[test]
fn copied_batches_keep_their_offsets_and_crcs_and_get_this_leaders_epoch() {
    let Node { log, .. } = &Node::new(0, mirrored(small()));
    let source = Vec::from_iter((0..40).map(|at| records(at * 30, 20)));
    let appended = log.append_mirrored(&source, MIRROR_EPOCH, NOW).unwrap();
    assert_eq!((appended.base_offset, appended.last_offset), (0, 39 * 30 + 19));
    assert!(1 < log.segment_count());
    let stamped =
        source.iter().map(|batch| (batch.header().base_offset, batch.header().crc, MIRROR_EPOCH));
    let stored = batches_from(log, 0).into_iter().map(|batch| *batch.header());
    assert!(stored.map(|it| (it.base_offset, it.crc, it.leader_epoch)).eq(stamped));
}

/// A purge would make every follower copy its whole log anew.
#[test]
fn the_gaps_of_the_sources_compaction_are_neither_a_purge_nor_damage() {
    let Node { log, .. } = &Node::new(0, mirrored(compacted()));
    let before = log.purges().unwrap();
    for at in 1..40 {
        log.append_mirrored(&[records(at * 30, 20)], MIRROR_EPOCH, NOW).unwrap();
    }
    let after = log.purges().unwrap();
    assert_eq!((after.purged_end, after.serial), (0, before.serial));
    assert_eq!(offsets(log, 0).len(), 39 * 20);
    assert_intact(log);
}

/// The source's topic was once compacted. Recovery cuts any other log at a gap between two segments.
#[test]
fn a_power_cut_takes_no_flushed_record_behind_a_gap() {
    for seed in 0..10 {
        let leader = Node::new(seed, mirrored(small()));
        let source = Vec::from_iter((1..40).map(|at| records(at * 30, 20)));
        leader.log.append_mirrored(&source, MIRROR_EPOCH, NOW).unwrap();
        let follower = Node::new(seed, mirrored(small()));
        follower.log.append_assigned(&batches_from(&leader.log, 0), NOW).unwrap();
        for node in [leader, follower] {
            let Node { log, .. } = &node.cut_power();
            assert_eq!(offsets(log, 0).len(), 39 * 20, "seed {seed}");
            assert_intact(log);
        }
    }
}

#[test]
fn gap_fillers_are_ordinary_batches_to_readers_and_to_recovery() {
    const SPAN: i64 = 1 << 30;
    let node = Node::new(0, mirrored(small()));
    let mut batches = vec![records(0, 1)];
    batches.extend((0..5).map(|at| filler(1 + at * SPAN, (1 << 30) - 1)));
    batches.push(records(1 + 5 * SPAN, 1));
    assert_eq!(first_gap(0, &batches), None);
    node.log.append_mirrored(&batches, MIRROR_EPOCH, NOW).unwrap();
    let Node { log, .. } = &node.cut_power().kill().restart();
    assert_eq!(log.end_offset(), 2 + 5 * SPAN);
    assert_eq!(offsets(log, 3 * SPAN + 17), [5 * SPAN + 1]);
    assert_intact(log);
}

#[test]
fn a_mirrored_log_remembers_only_open_transactions() {
    let Node { log, .. } = &Node::new(0, mirrored(small()));
    let batches = [
        idempotent(1, 0, 0, 1),
        transactional(2, 0, 1),
        transactional(3, 0, 1),
        marker(2, 0, 0, true),
    ];
    // The clock is behind the batches' timestamps.
    log.append_mirrored(&consecutive(0, &batches), MIRROR_EPOCH, NOW - 1000).unwrap();
    assert_eq!(Vec::from_iter(log.producers(NOW).unwrap().iter().map(|it| it.0)), [3]);
    assert_eq!(log.last_stable_offset(4, NOW).unwrap(), 2);
}

/// The first transaction has no marker, as when a gap was too short for one.
#[test]
fn a_transaction_after_a_gap_does_not_continue_one_of_the_same_producer_id() {
    let node = Node::new(0, small());
    let batches = [transactional(PRODUCER, 0, 1), filler(0, 0)];
    node.log.append_mirrored(&consecutive(0, &batches), MIRROR_EPOCH, NOW).unwrap();
    assert_eq!(node.log.last_stable_offset(2, NOW).unwrap(), 2);
    let batches = [transactional(PRODUCER, 0, 1), marker(PRODUCER, 0, 0, false)];
    node.log.append_mirrored(&consecutive(2, &batches), MIRROR_EPOCH, NOW).unwrap();
    // The power cut has the index of aborted transactions rebuilt from the batches.
    let Node { log, .. } = &node.cut_power();
    let aborted = log.aborted(0, 4, NOW).unwrap();
    assert_eq!(
        Vec::from_iter(aborted.iter().map(|it| (it.first_offset, it.last_offset))),
        [(2, 3)]
    );
}

#[test]
fn compaction_never_removes_a_gap_filler() {
    let node = Node::new(0, LogSettings { delete_retention_ms: 0, ..compacted() });
    node.log.append_mirrored(&[filler(0, 9)], MIRROR_EPOCH, NOW).unwrap();
    let Node { log, .. } = &node.roll().compact().roll().compact();
    assert!(batches_from(log, 0)[0].header().fills_gap());
}

#[test]
fn batches_of_a_faulty_source_are_refused_and_the_log_goes_on() {
    let Node { log, .. } = &Node::new(0, mirrored(small()));
    log.append_mirrored(&[records(0, 10)], MIRROR_EPOCH, NOW).unwrap();
    let append = |batch| log.append_mirrored(&[records(10, 1), batch], MIRROR_EPOCH, NOW);
    assert!(matches!(append(records(5, 10)), Err(Error::UnexpectedOffset { .. })));
    assert!(matches!(append(records(1 << 62, 1)), Err(Error::InvalidRecord { .. })));
    let mut keyless = BatchBuilder::new().base_offset(11).control();
    keyless.push(NOW, None, None, &[]);
    assert!(matches!(append(keyless.build().unwrap()), Err(Error::InvalidRecord { .. })));
    assert_eq!(append(records(11, 1)).unwrap().base_offset, 10);
}

/// Returns each sequence of three events, with a seed for its disk.
fn stories() -> impl Iterator<Item = (u64, [(&'static str, Event); 3])> {
    (0..EVENTS.len().pow(3)).map(|story| {
        (story as u64, [0, 1, 2].map(|at| EVENTS[story / EVENTS.len().pow(at) % EVENTS.len()]))
    })
}

fn filler(base_offset: i64, last_offset_delta: i32) -> Batch {
    Batch::gap_filler(base_offset, last_offset_delta).unwrap()
}

fn compacted() -> LogSettings {
    LogSettings { compact: true, min_cleanable_dirty_ratio: 0.0, ..small() }
}

fn mirrored(settings: LogSettings) -> LogSettings {
    LogSettings { is_mirrored: true, ..settings }
}

/// Returns a batch of the source, whose records all have one key.
fn records(base_offset: i64, count: i32) -> Batch {
    let mut builder = BatchBuilder::new().base_offset(base_offset).leader_epoch(99);
    (0..count).for_each(|_| builder.push(NOW, Some(b"key"), Some(b"value"), &[]));
    builder.build().unwrap()
}

/// Gives batches of one record each the offsets from `first` on.
fn consecutive(first: i64, batches: &[Batch]) -> Vec<Batch> {
    let place = |(offset, batch): (i64, &Batch)| {
        Batch::parse([&batch.stamped(offset, 99)[..], &batch.records_bytes()].concat().into())
            .unwrap()
    };
    (first..).zip(batches).map(place).collect()
}

fn batches_from(log: &Log, mut offset: i64) -> Vec<Batch> {
    let mut batches = Vec::new();
    while offset < log.end_offset() {
        batches.extend(whole_batches(
            log.read(offset, 1 << 20, true, log.end_offset()).unwrap().read().unwrap(),
        ));
        offset = batches.last().unwrap().header().next_offset();
    }
    batches
}

/// Appends the first batch of this cluster's producer, and returns whether the log takes it for one that it has.
fn is_dropped_as_a_retry(log: &Log) -> bool {
    log.append(&idempotent(PRODUCER, 0, 0, 1), STOP_EPOCH, NOW).unwrap().duplicate.is_some()
}

#[track_caller]
fn assert_intact(log: &Log) {
    for segment in log.local_segments(0).unwrap() {
        let findings = log.scrub_segment(segment.base_offset, NOW, &mut |_| PaceDecision::Continue);
        assert_eq!(findings.unwrap().unwrap().damaged_file, None);
    }
}

struct Node {
    log: Arc<Log>,
    directory: Directory,
    disk: FaultyDisk,
}

impl Node {
    fn new(seed: u64, settings: LogSettings) -> Self {
        Self::open(FaultyDisk::new(seed, Path::new(ROOT)), settings)
    }

    fn open(disk: FaultyDisk, settings: LogSettings) -> Self {
        let directory =
            Directory::open(disk.disk(), Path::new(ROOT), &identity(), 64, NOW).unwrap();
        Self { log: directory.load_log("t-0", settings, NOW).unwrap(), directory, disk }
    }

    /// The log remembers the producer, as one does that replays its batches or catches up after the stop.
    fn with_copied_producer(self) -> Self {
        self.log.append_mirrored(&[idempotent(PRODUCER, 0, 0, 1)], MIRROR_EPOCH, NOW).unwrap();
        self
    }

    /// Copies batches until a new segment begins, whose snapshot has the copied producer.
    fn roll_copy(self) -> Self {
        while self.log.segment_count() == 1 {
            let batch = records(self.log.end_offset(), 20);
            self.log.append_mirrored(&[batch], MIRROR_EPOCH, NOW).unwrap();
        }
        self
    }

    fn stop(self) -> Self {
        let settings = (*self.log.settings()).clone();
        self.log.set_settings(LogSettings { mirror_stop_epoch: Some(STOP_EPOCH), ..settings });
        self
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
        let settings = (*self.log.settings()).clone();
        self.disk.kill();
        drop((self.log, self.directory));
        meanwhile(&self.disk);
        Self::open(self.disk, settings)
    }

    fn roll(self) -> Self {
        let count = self.log.segment_count();
        while self.log.segment_count() == count {
            self.log.append(&records(0, 100), STOP_EPOCH, NOW).unwrap();
        }
        self
    }

    /// Deletes all batches.
    fn retain(self) -> Self {
        let end = self.log.end_offset();
        self.log.delete_records(end).unwrap();
        self.log.retain(end, NOW).unwrap();
        self
    }

    /// Another leader lacks the next batch.
    fn truncate(self) -> Self {
        let next = self.log.append(&idempotent(PRODUCER + 1, 0, 0, 1), STOP_EPOCH, NOW).unwrap();
        self.log.truncate(next.base_offset, NOW).unwrap();
        self
    }

    fn truncate_to_start(self) -> Self {
        self.log.delete_records(self.log.end_offset()).unwrap();
        self.truncate()
    }

    fn compact(self) -> Self {
        let compaction = CompactionSettings {
            map_bytes: 1 << 12,
            map_load_factor: 0.9,
            buffer_bytes: 1 << 12,
            decompressed_max: 1 << 20,
        };
        let dirty = self.log.dirty_range(None, self.log.end_offset(), NOW).unwrap();
        self.log.compact(&dirty, &compaction, NOW, &mut |_| PaceDecision::Continue).unwrap();
        self
    }

    /// Returns a new replica, which has fetched the producer state and the batches from the start offset on.
    fn replicate(self) -> Self {
        let replica = Self::new(0, (*self.log.settings()).clone());
        let start = self.log.start_offset();
        let producers = self.log.clone_producer_table(NOW).unwrap();
        replica.log.truncate_fully_with_producers(start, producers, NOW).unwrap();
        replica.log.append_assigned(&batches_from(&self.log, start), NOW).unwrap();
        replica
    }
}
