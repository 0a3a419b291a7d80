//! The index over a store in memory, so that these tests need no RocksDB.

#[cfg(feature = "stores")]
mod files;
mod model;

use std::{
    collections::BTreeMap,
    sync::{Arc, Barrier},
};

use bytes::Bytes;
use protocol::{batch::BatchBuilder, compression::Compression};

use super::{
    rows::{RowSnapshot, RowVisitor, RowWrites},
    *,
};
use crate::{
    metadata::{started, updated},
    segment::SegmentState,
};

const SOURCE: Uuid = Uuid::from_u128(5);
const PARTITION: PartitionId = PartitionId { topic_id: Uuid::from_u128(7), index: 0 };

type Rows = BTreeMap<Vec<u8>, Bytes>;

#[derive(Clone, Default)]
struct Memory {
    rows: Arc<Mutex<Rows>>,
    /// The number of rows in each write that had any.
    writes: Arc<Mutex<Vec<usize>>>,
}

impl Memory {
    fn index(&self) -> RemoteIndex {
        RemoteIndex::new(Path::new(""), Box::new(self.clone()))
    }
}

impl RowStore for Memory {
    fn snapshot(&self) -> Box<dyn RowSnapshot + '_> {
        Box::new(self.rows.lock().clone())
    }

    fn write(&self, writes: RowWrites) -> Result<(), Error> {
        let mut rows = self.rows.lock();
        if !writes.is_empty() {
            self.writes.lock().push(writes.len());
        }
        for (key, value) in writes {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        Ok(())
    }
}

impl RowSnapshot for Rows {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), Error> {
        for (key, value) in self.range(from.to_vec()..) {
            if !key.starts_with(prefix) || visit(key, value)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// The segment of the offsets from `10 * number`.
fn segment(number: u32) -> RemoteSegment {
    let start_offset = 10 * i64::from(number);
    RemoteSegment {
        partition: PARTITION,
        topic: "orders".to_owned(),
        id: Uuid::from_u128(
            u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835),
        ),
        start_offset,
        end_offset: start_offset + 9,
        broker_id: 1,
        max_timestamp_ms: 1000,
        event_timestamp_ms: 2000,
        epochs: vec![(0, start_offset)],
        size_bytes: 100,
        custom_metadata: None,
        txn_index_empty: true,
        state: SegmentState::CopyStarted,
    }
}

fn batch(base_offset: i64, values: impl IntoIterator<Item = Bytes>) -> Batch {
    let mut builder = BatchBuilder::new().base_offset(base_offset);
    for value in values {
        builder.push(0, None, Some(&value), &[]);
    }
    builder.build().unwrap()
}

/// Applies two records for each segment, from the offset `2 * numbers.start`.
fn copy(index: &RemoteIndex, numbers: std::ops::Range<u32>) -> Result<(), Error> {
    let base_offset = 2 * i64::from(numbers.start);
    let values = numbers
        .map(segment)
        .flat_map(|it| [started(&it), updated(&it, SegmentState::CopyFinished, 1, 3000)]);
    index.apply(SOURCE, 0, &[batch(base_offset, values)])
}

fn scanned(
    index: &RemoteIndex,
    partition: PartitionId,
    offset: i64,
) -> Result<Vec<RemoteSegment>, Error> {
    let mut segments = Vec::new();
    index.scan(partition, offset, |segment| {
        segments.push(segment);
        ControlFlow::Continue(())
    })?;
    Ok(segments)
}

#[test]
fn records_that_cannot_be_used_are_passed_and_the_offset_moves_on() {
    let mut mixed = BatchBuilder::new().compression(Compression::Gzip, None);
    mixed.push(0, None, None, &[]);
    mixed.push(0, None, Some(&[1, 9, 0]), &[]);
    mixed.push(0, None, Some(&started(&segment(0))[..20]), &[]);
    mixed.push(0, Some(b"key"), Some(&started(&segment(1))), &[]);
    let finished = crate::metadata::encode(&segment(2), SegmentState::CopyFinished);
    mixed.push(0, None, Some(&finished), &[]);
    let mut control = BatchBuilder::new().base_offset(5).control();
    control.push(0, None, Some(&started(&segment(3))), &[]);
    let index = Memory::default().index();
    index.apply(SOURCE, 0, &[mixed.build().unwrap(), control.build().unwrap()]).unwrap();
    assert_eq!(scanned(&index, PARTITION, 0).unwrap(), [segment(1)]);
    assert_eq!(index.next_offset(SOURCE, 0), Ok(6));
    assert_eq!(index.next_offset(SOURCE, 1), Ok(0));
    assert_eq!(*index.skipped_count.lock(), 3);
    assert!(!index.is_damaged());
    // An index of an earlier metadata topic needs a rebuild.
    assert!(index.next_offset(Uuid::max(), 0).is_err() && index.is_damaged());
}

#[test]
fn a_large_call_is_written_in_parts_and_its_repetition_writes_nothing() {
    let store = Memory::default();
    let index = store.index();
    for _ in 0..2 {
        copy(&index, 0..10_000).unwrap();
        assert_eq!(store.writes.lock().len(), 2);
    }
    assert_eq!(index.next_offset(SOURCE, 0), Ok(20_000));
    assert_eq!(index.summary(PARTITION).unwrap().unwrap().finished_count, 10_000);
    assert_eq!(index.unfinished(PARTITION).unwrap(), []);
}

#[test]
fn the_list_of_unfinished_segments_is_bounded() {
    let index = Memory::default().index();
    let values = (0..1_001).map(|number| started(&segment(number)));
    index.apply(SOURCE, 0, &[batch(0, values)]).unwrap();
    assert_eq!(index.unfinished(PARTITION).unwrap().len(), 1_000);
}

#[test]
fn concurrent_calls_count_each_segment_once() {
    let index = Memory::default().index();
    let start = Barrier::new(4);
    // Two threads for each of two metadata partitions, whose records all change one summary.
    let apply_all = |source: u8| {
        start.wait();
        for offset in 0..100 {
            let value = started(&segment(2 * offset + u32::from(source)));
            index.apply(SOURCE, source.into(), &[batch(offset.into(), [value])]).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for source in [0, 1, 0, 1] {
            scope.spawn(move || apply_all(source));
        }
    });
    assert_eq!(index.summary(PARTITION).unwrap().unwrap().count, 200);
}

#[test]
fn a_damaged_row_is_an_error_and_never_a_panic() {
    let whole = Memory::default();
    let first = RemoteSegment { txn_index_empty: false, ..segment(0) };
    whole.index().apply(SOURCE, 0, &[batch(0, [started(&first)])]).unwrap();
    let rows = whole.rows.lock().clone();
    assert_eq!(rows.len(), 6);
    let use_all_rows = |key: &[u8], value: Bytes| {
        let store = Memory::default();
        *store.rows.lock() = rows.clone();
        store.rows.lock().insert(key.to_vec(), value);
        let index = store.index();
        let states =
            [SegmentState::CopyFinished, SegmentState::DeleteStarted, SegmentState::DeleteFinished];
        let results = [
            scanned(&index, PARTITION, 0).map(drop),
            index.scan_with_aborted(PARTITION, 0, |_| ControlFlow::Continue(())),
            index.unfinished(PARTITION).map(drop),
            index.summaries().map(drop),
            index.apply(SOURCE, 0, &[batch(1, states.map(|state| updated(&first, state, 1, 0)))]),
        ];
        assert_eq!(index.is_damaged(), results.iter().any(Result::is_err));
        index.is_damaged()
    };
    for (key, value) in &rows {
        assert!(!use_all_rows(key, value.clone()));
        assert!(use_all_rows(key, value.slice(..3)), "{key:?}");
        assert!(use_all_rows(key, vec![0xff; value.len()].into()), "{key:?}");
        for at in 0..value.len() {
            for byte in [0, 0x7f, 0xff] {
                let mut changed = value.to_vec();
                changed[at] = byte;
                use_all_rows(key, changed.into());
            }
        }
    }
}

#[cfg(not(feature = "stores"))]
#[test]
fn a_build_without_the_feature_opens_no_index() {
    let dir = tempfile::tempdir().unwrap();
    let err = RemoteIndex::open(dir.path()).unwrap_err();
    assert!(err.to_string().contains("feature `tiered`"), "{err}");
}
