//! Random records, in random batches, against a list of segments.

use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, RngSeed, TestRunner},
};

use super::*;

const STATES: [SegmentState; 4] = [
    SegmentState::CopyStarted,
    SegmentState::CopyFinished,
    SegmentState::DeleteStarted,
    SegmentState::DeleteFinished,
];

/// Neighbours in the order of keys, and the last of all.
const PARTITIONS: [PartitionId; 3] = [
    PARTITION,
    PartitionId { index: 1, ..PARTITION },
    PartitionId { topic_id: Uuid::max(), index: -1 },
];

/// A partition, a segment's id, the type or state of the record, and a source for its other fields.
type Step = (usize, u8, usize, u8);

#[derive(Default)]
struct Model {
    segments: Vec<RemoteSegment>,
    /// Has each partition that ever had a segment.
    deleted_ends: BTreeMap<PartitionId, i64>,
}

impl Model {
    /// Applies the step, and returns its record.
    fn step(&mut self, (partition, id, kind, other): Step) -> Bytes {
        let new = RemoteSegment {
            partition: PARTITIONS[partition],
            id: Uuid::from_u128(id.into()),
            size_bytes: other.into(),
            txn_index_empty: other & 4 == 0,
            custom_metadata: (other & 8 == 0).then(|| vec![other].into()),
            ..segment(u32::from(other & 3))
        };
        let at =
            self.segments.iter().position(|it| (it.partition, it.id) == (new.partition, new.id));
        let Some(&state) = STATES.get(kind) else {
            if at.is_none() {
                self.deleted_ends.entry(new.partition).or_default();
                self.segments.push(new.clone());
            }
            return started(&new);
        };
        if let Some(at) = at {
            let known = &mut self.segments[at];
            let step = (known.state as usize, kind);
            if step == (1, 2) {
                let end = self.deleted_ends.get_mut(&new.partition).unwrap();
                *end = (known.end_offset + 1).max(*end);
            }
            if step == (2, 3) {
                self.segments.remove(at);
            } else if step.0 == step.1 || [(0, 1), (0, 2), (1, 2)].contains(&step) {
                known.state = state;
                known.broker_id = other.into();
                known.event_timestamp_ms = other.into();
                known.custom_metadata =
                    new.custom_metadata.clone().or(known.custom_metadata.take());
            }
        }
        updated(&new, state, other.into(), other.into())
    }

    fn check(&self, index: &RemoteIndex) {
        let mut summaries = Vec::new();
        for partition in PARTITIONS {
            let mut all = self.segments.clone();
            all.retain(|it| it.partition == partition);
            all.sort_by_key(|it| (it.end_offset, it.id));
            let only = |keep: &dyn Fn(&RemoteSegment) -> bool| -> Vec<RemoteSegment> {
                all.iter().filter(|it| keep(it)).cloned().collect()
            };
            for offset in [-1, 9, 10, 39, 40] {
                assert_eq!(
                    scanned(index, partition, offset).unwrap(),
                    only(&|it| offset <= it.end_offset)
                );
                let mut aborted = Vec::new();
                let visit = |segment| {
                    aborted.push(segment);
                    ControlFlow::Continue(())
                };
                index.scan_with_aborted(partition, offset, visit).unwrap();
                assert_eq!(aborted, only(&|it| offset <= it.end_offset && !it.txn_index_empty));
            }
            for id in (0..4).map(Uuid::from_u128) {
                assert_eq!(index.segment(partition, id).unwrap(), only(&|it| it.id == id).pop());
            }
            assert_eq!(
                index.unfinished(partition).unwrap(),
                only(&|it| it.state != SegmentState::CopyFinished)
            );
            let finished = only(&|it| it.state == SegmentState::CopyFinished);
            let summary = self.deleted_ends.get(&partition).map(|&deleted_end| RemoteSummary {
                partition,
                topic: "orders".to_owned(),
                finished_bytes: finished.iter().map(|it| it.size_bytes).sum(),
                finished_count: finished.len() as u64,
                count: all.len() as u64,
                deleted_end,
            });
            assert_eq!(index.summary(partition).unwrap(), summary);
            summaries.extend(summary.filter(|_| !all.is_empty()));
        }
        assert_eq!(index.summaries().unwrap(), summaries);
    }
}

/// Each call brings some new records, and begins with some that have been applied. `drive` gets a function
/// that checks an index and makes the next call, and that returns false after the last.
pub(super) fn run(cases: u32, drive: impl Fn(&mut dyn FnMut(&RemoteIndex) -> bool)) {
    let step = (0..PARTITIONS.len(), 0..4u8, 0..6usize, any::<u8>());
    let calls = vec((vec(step, 1..40), 0..30usize, 1..8usize), 1..10);
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(405),
        failure_persistence: None,
        ..Config::default()
    };
    let result = TestRunner::new(config).run(&calls, |calls| {
        let mut model = Model::default();
        let mut log = Vec::new();
        let mut calls = calls.into_iter();
        drive(&mut |index| {
            model.check(index);
            let Some((steps, repeated, batch_size)) = calls.next() else {
                return false;
            };
            let from = log.len().saturating_sub(repeated);
            log.extend(steps.into_iter().map(|step| model.step(step)));
            let batches = log[from..].chunks(batch_size).zip((from as i64..).step_by(batch_size));
            let batches: Vec<Batch> =
                batches.map(|(values, offset)| batch(offset, values.to_vec())).collect();
            index.apply(SOURCE, 0, &batches).unwrap();
            assert_eq!(index.next_offset(SOURCE, 0), Ok(log.len() as i64));
            true
        });
        Ok(())
    });
    result.unwrap();
}

#[test]
fn the_rows_follow_the_model() {
    run(200, |next_call| {
        let index = Memory::default().index();
        while next_call(&index) {}
    });
}
