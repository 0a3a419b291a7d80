//! The rows of the index, and how records change them (pure).
//!
//! Numbers are big-endian, and P is a topic id and a partition.
//!
//! | key | value |
//! |---|---|
//! | `s` P end offset, segment id | the segment, encoded as a record of the metadata topic |
//! | `x` P end offset, segment id | the same, if the segment may have aborted transactions |
//! | `u` P end offset, segment id | the same, if its copy or its deletion is unfinished |
//! | `i` P segment id | the end offset, because an update names only the id |
//! | `p` P | the [`RemoteSummary`] |
//! | `o` P of the metadata topic | the next offset |
//! | `v` | the version of this format, which the store checks |

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::ControlFlow,
};

use bytes::{Buf, BufMut, Bytes};
use uuid::Uuid;

use super::{Error, RemoteSummary, Result};
use crate::{
    metadata::{self, SegmentChange},
    segment::{PartitionId, RemoteSegment, SegmentState},
};

const END_OFFSETS: u8 = b'i';
const SUMMARIES: u8 = b'p';
const NEXT_OFFSETS: u8 = b'o';

/// An ordered map from keys to values, both bytes.
pub(super) trait RowStore: Send + Sync {
    fn snapshot(&self) -> Box<dyn RowSnapshot + '_>;
    /// Writes all or nothing.
    fn write(&self, writes: RowWrites) -> Result<()>;
    fn flush(&self) -> Result<()>;
    /// Returns the size of the rows that have left the write buffers.
    #[cfg(feature = "stores")]
    fn size_bytes(&self) -> u64 {
        0
    }
}

/// The rows of a [`RowStore`] at one moment.
pub(super) trait RowSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// Visits the rows whose keys begin with `prefix`, from the key `from` on. Returns the first error, also the visitor's.
    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut RowVisitor<'_>) -> Result<()>;
}

/// A visitor of rows, which takes a key and its value.
pub(super) type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>> + 'a;

/// Distinct keys and their new values. `None` deletes the row.
pub(super) type RowWrites = Vec<(Vec<u8>, Option<Bytes>)>;

/// The rows that hold whole segments.
#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub(super) enum SegmentTable {
    Segments = b's',
    WithAborted = b'x',
    Unfinished = b'u',
}

/// The effect of some records of one metadata partition, before it is written.
pub(super) struct PendingRows<'a> {
    rows: Box<dyn RowSnapshot + 'a>,
    source: PartitionId,
    stored_offset: i64,
    next_offset: i64,
    /// Each segment as it is stored, and as it is after the records.
    segments: BTreeMap<(PartitionId, Uuid), (Option<RemoteSegment>, Option<RemoteSegment>)>,
    summaries: BTreeMap<PartitionId, RemoteSummary>,
    size_bytes: usize,
}

impl<'a> PendingRows<'a> {
    /// Begins a change. No other change may be written between the snapshot `rows` and [`PendingRows::into_writes`].
    pub(super) fn new(
        rows: Box<dyn RowSnapshot + 'a>,
        source: PartitionId,
    ) -> Result<PendingRows<'a>> {
        let stored_offset = next_offset(&*rows, source)?;
        Ok(PendingRows {
            rows,
            source,
            stored_offset,
            next_offset: stored_offset,
            segments: BTreeMap::new(),
            summaries: BTreeMap::new(),
            size_bytes: 0,
        })
    }

    pub(super) fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Returns the size of the records that were pushed so far.
    pub(super) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Notes that all records below `offset` have been seen.
    pub(super) fn advance(&mut self, offset: i64) {
        self.next_offset = self.next_offset.max(offset);
    }

    /// Applies the value of a record. The inner error says why the record has no effect.
    pub(super) fn push(&mut self, value: Bytes) -> Result<Result<(), String>> {
        self.size_bytes += value.len();
        let change = match SegmentChange::decode(value) {
            Ok(Some(change)) => change,
            other => return Ok(other.map(drop)),
        };
        let (partition, id) = change.subject();
        let (_, known) = match self.segments.entry((partition, id)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let stored = segment(&*self.rows, partition, id)?;
                entry.insert((stored.clone(), stored))
            }
        };
        let before = known.as_ref().map(|segment| segment.state);
        if let Err(why) = change.apply(known) {
            return Ok(Err(why));
        }
        if before.is_none() && known.is_none() {
            return Ok(Ok(()));
        }
        let summary = match self.summaries.entry(partition) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(match (summary(&*self.rows, partition)?, &*known) {
                    (Some(summary), _) => summary,
                    (None, Some(first)) if before.is_none() => RemoteSummary {
                        partition,
                        topic: first.topic.clone(),
                        finished_bytes: 0,
                        finished_count: 0,
                        count: 0,
                        deleted_end: 0,
                    },
                    (None, _) => return Err(damaged(SUMMARIES)),
                })
            }
        };
        count(summary, before, known.as_ref()).ok_or_else(|| damaged(SUMMARIES))?;
        Ok(Ok(()))
    }

    /// Returns the changed rows. There are none if no record was new.
    pub(super) fn into_writes(self) -> RowWrites {
        let mut writes = RowWrites::new();
        for (stored, now) in self.segments.into_values().filter(|(stored, now)| stored != now) {
            let old = stored.as_ref().map(rows_of).unwrap_or_default();
            let mut new = now.as_ref().map(rows_of).unwrap_or_default();
            for (key, value) in old {
                match new.get(&key) {
                    None => writes.push((key, None)),
                    Some(same) if *same == value => drop(new.remove(&key)),
                    Some(_) => {}
                }
            }
            writes.extend(new.into_iter().map(|(key, value)| (key, Some(value))));
        }
        for summary in self.summaries.values() {
            writes.push((prefix(SUMMARIES, summary.partition), Some(encode_summary(summary))));
        }
        if self.stored_offset != self.next_offset {
            writes.push((prefix(NEXT_OFFSETS, self.source), Some(encode_offset(self.next_offset))));
        }
        writes
    }
}

pub(super) fn next_offset(rows: &dyn RowSnapshot, source: PartitionId) -> Result<i64> {
    if let Some(offset) = offset_at(rows, &prefix(NEXT_OFFSETS, source))? {
        return Ok(offset);
    }
    // Rows from an earlier metadata topic are refused, because they would count as copies on this broker alone.
    let own = [&[NEXT_OFFSETS][..], source.topic_id.as_bytes()].concat();
    rows.scan(&[NEXT_OFFSETS], &[NEXT_OFFSETS], &mut |key, _| {
        if key.starts_with(&own) {
            Ok(ControlFlow::Break(()))
        } else {
            Err(Error("it was built from an earlier metadata topic".to_owned()))
        }
    })?;
    Ok(0)
}

pub(super) fn scan(
    rows: &dyn RowSnapshot,
    table: SegmentTable,
    partition: PartitionId,
    offset: i64,
    visit: &mut dyn FnMut(RemoteSegment) -> ControlFlow<()>,
) -> Result<()> {
    // A negative offset is raised to 0, because its key would sort last. No end offset is negative.
    let from = segment_key(table, partition, offset.max(0), Uuid::nil());
    rows.scan(&prefix(table as u8, partition), &from, &mut |key, value| {
        decode_segment(table, key, Bytes::copy_from_slice(value)).map(&mut *visit)
    })
}

pub(super) fn segment(
    rows: &dyn RowSnapshot,
    partition: PartitionId,
    id: Uuid,
) -> Result<Option<RemoteSegment>> {
    let Some(end_offset) = offset_at(rows, &id_key(partition, id))? else {
        return Ok(None);
    };
    let key = segment_key(SegmentTable::Segments, partition, end_offset, id);
    let value = rows.get(&key)?.ok_or_else(|| damaged(END_OFFSETS))?;
    decode_segment(SegmentTable::Segments, &key, value).map(Some)
}

pub(super) fn summary(
    rows: &dyn RowSnapshot,
    partition: PartitionId,
) -> Result<Option<RemoteSummary>> {
    let key = prefix(SUMMARIES, partition);
    let decode = |value: Bytes| decode_summary(&key, &value).ok_or_else(|| damaged(SUMMARIES));
    rows.get(&key)?.map(decode).transpose()
}

pub(super) fn summaries(rows: &dyn RowSnapshot) -> Result<Vec<RemoteSummary>> {
    let mut summaries = Vec::new();
    rows.scan(&[SUMMARIES], &[SUMMARIES], &mut |key, value| {
        let summary = decode_summary(key, value).ok_or_else(|| damaged(SUMMARIES))?;
        if 0 < summary.count {
            summaries.push(summary);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(summaries)
}

/// Adds a segment's change of state to the totals. Returns `None` if they overflow or underflow, which means damage.
fn count(
    summary: &mut RemoteSummary,
    before: Option<SegmentState>,
    after: Option<&RemoteSegment>,
) -> Option<()> {
    let Some(segment) = after else {
        summary.count = summary.count.checked_sub(1)?;
        return Some(());
    };
    match (before, segment.state) {
        (None, _) => summary.count = summary.count.checked_add(1)?,
        (Some(SegmentState::CopyStarted), SegmentState::CopyFinished) => {
            summary.finished_count = summary.finished_count.checked_add(1)?;
            summary.finished_bytes = summary.finished_bytes.checked_add(segment.size_bytes)?;
        }
        (Some(SegmentState::CopyFinished), SegmentState::DeleteStarted) => {
            summary.finished_count = summary.finished_count.checked_sub(1)?;
            summary.finished_bytes = summary.finished_bytes.checked_sub(segment.size_bytes)?;
            summary.deleted_end = summary.deleted_end.max(segment.end_offset + 1);
        }
        _ => {}
    }
    Some(())
}

fn rows_of(segment: &RemoteSegment) -> BTreeMap<Vec<u8>, Bytes> {
    let RemoteSegment { partition, end_offset, id, state, .. } = *segment;
    let value = metadata::encode(segment, state);
    let mut rows = BTreeMap::from([(id_key(partition, id), encode_offset(end_offset))]);
    for (table, has_row) in [
        (SegmentTable::Segments, true),
        (SegmentTable::WithAborted, !segment.txn_index_empty),
        (SegmentTable::Unfinished, state != SegmentState::CopyFinished),
    ] {
        if has_row {
            rows.insert(segment_key(table, partition, end_offset, id), value.clone());
        }
    }
    rows
}

fn prefix(letter: u8, partition: PartitionId) -> Vec<u8> {
    // The longest key has 45 bytes.
    let mut key = Vec::with_capacity(45);
    key.put_u8(letter);
    key.put_slice(partition.topic_id.as_bytes());
    key.put_i32(partition.index);
    key
}

fn segment_key(table: SegmentTable, partition: PartitionId, end_offset: i64, id: Uuid) -> Vec<u8> {
    let mut key = prefix(table as u8, partition);
    key.put_i64(end_offset);
    key.put_slice(id.as_bytes());
    key
}

fn id_key(partition: PartitionId, id: Uuid) -> Vec<u8> {
    let mut key = prefix(END_OFFSETS, partition);
    key.put_slice(id.as_bytes());
    key
}

fn decode_segment(table: SegmentTable, key: &[u8], value: Bytes) -> Result<RemoteSegment> {
    match SegmentChange::decode(value) {
        Ok(Some(SegmentChange::Add(it)))
            if key == segment_key(table, it.partition, it.end_offset, it.id) =>
        {
            Ok(it)
        }
        _ => Err(damaged(table as u8)),
    }
}

fn encode_offset(offset: i64) -> Bytes {
    Bytes::copy_from_slice(&offset.to_be_bytes())
}

fn offset_at(rows: &dyn RowSnapshot, key: &[u8]) -> Result<Option<i64>> {
    let decode = |value: Bytes| {
        let offset = value[..].try_into().ok().map(i64::from_be_bytes);
        offset.filter(|offset| 0 <= *offset).ok_or_else(|| damaged(key[0]))
    };
    rows.get(key)?.map(decode).transpose()
}

fn encode_summary(summary: &RemoteSummary) -> Bytes {
    let mut value = Vec::new();
    value.put_u64(summary.finished_bytes);
    value.put_u64(summary.finished_count);
    value.put_u64(summary.count);
    value.put_i64(summary.deleted_end);
    value.put_slice(summary.topic.as_bytes());
    value.into()
}

fn decode_summary(key: &[u8], mut value: &[u8]) -> Option<RemoteSummary> {
    let mut key = key.get(1..)?;
    Some(RemoteSummary {
        partition: PartitionId {
            topic_id: Uuid::from_u128(key.try_get_u128().ok()?),
            index: key.try_get_i32().ok()?,
        },
        finished_bytes: value.try_get_u64().ok()?,
        finished_count: value.try_get_u64().ok()?,
        count: value.try_get_u64().ok()?,
        deleted_end: value.try_get_i64().ok()?,
        topic: str::from_utf8(value).ok()?.to_owned(),
    })
}

fn damaged(letter: u8) -> Error {
    Error(format!("a row of the kind `{}` is damaged", char::from(letter)))
}
