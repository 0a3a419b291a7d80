//! The comparison of a segment's indexes with its batches.
//!
//! Which batches have entries depends on restarts and on the broker that wrote them. An index therefore need not have particular entries,
//! but each entry that it has must match a batch.

use std::collections::VecDeque;

use protocol::batch::BatchHeader;

use crate::{
    aborted::AbortedTxn,
    error::Error,
    files::FileHandle,
    index::{IndexEntry, OffsetEntry, TimeEntry},
    log::{holes::SegmentEnd, purges::has_lost_records},
    segment::{NO_TIMESTAMP, Segment},
};

/// Matches in-memory copies of the index entries against the batches, in order. An entry is removed when its batch is seen, so a wrong
/// entry is left over.
pub(super) struct IndexCheck {
    base_offset: i64,
    is_sealed: bool,
    /// The entries that no batch has matched yet, or `None` if the file is missing.
    offset_entries: Option<VecDeque<OffsetEntry>>,
    time_entries: Option<VecDeque<TimeEntry>>,
    /// Whether a batch was seen at the position of the first entry in `offset_entries`. Its offset may match only a later batch: Apache
    /// Kafka 3 gives an entry the offset of the last record in several batches, which is not a batch's last offset after a compaction.
    has_matched_position: bool,
    max_timestamp: i64,
    max_indexed_timestamp: i64,
    next_offset: i64,
    size: u64,
    last_gap_end: Option<i64>,
}

impl IndexCheck {
    pub(super) fn new(segment: &Segment, is_sealed: bool) -> Result<Self, Error> {
        Ok(Self {
            base_offset: segment.base_offset,
            is_sealed,
            offset_entries: entries(segment, &segment.offset_index.handle)?,
            time_entries: entries(segment, &segment.time_index.handle)?,
            has_matched_position: false,
            max_timestamp: NO_TIMESTAMP,
            max_indexed_timestamp: NO_TIMESTAMP,
            next_offset: segment.base_offset,
            size: 0,
            last_gap_end: None,
        })
    }

    pub(super) fn add(&mut self, position: u64, header: &BatchHeader) {
        let [first, last] =
            [header.base_offset, header.last_offset()].map(|offset| offset - self.base_offset);
        if has_lost_records(header) {
            self.last_gap_end = Some(header.next_offset());
        } else if self.next_offset < header.base_offset {
            self.last_gap_end = Some(header.base_offset);
        }
        self.next_offset = header.next_offset();
        self.size = position + header.size as u64;
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        if let Some(entries) = &mut self.offset_entries
            && let Some(entry) = entries.front()
        {
            self.has_matched_position |= u64::try_from(entry.position) == Ok(position);
            let is_sparse = header.record_count <= header.last_offset_delta;
            let allowed_offsets = if is_sparse { first } else { last }..=last;
            if self.has_matched_position && allowed_offsets.contains(&entry.relative_offset.into())
            {
                self.has_matched_position = false;
                entries.pop_front();
            }
        }
        if let Some(entries) = &mut self.time_entries
            && let Some(entry) = entries.front()
            && (first..=last).contains(&entry.relative_offset.into())
            && [self.max_timestamp, header.max_timestamp] == [entry.timestamp; 2]
        {
            self.max_indexed_timestamp = entry.timestamp;
            entries.pop_front();
        }
    }

    /// Returns the offset from which no record is missing between or inside the batches that were added so far, or `None` if they have no
    /// gap.
    pub(super) fn last_gap_end(&self) -> Option<i64> {
        self.last_gap_end
    }

    pub(super) fn end(&self) -> SegmentEnd {
        SegmentEnd { offset: self.next_offset, max_timestamp: self.max_timestamp }
    }

    /// Returns an index that contradicts the batches that were added. The indexes of the active segment are allowed to lag behind those
    /// batches, or to be ahead of them.
    pub(super) fn damaged_index<'a>(&self, segment: &'a Segment) -> Option<&'a FileHandle> {
        let is_ahead = |offset: i32| {
            self.size < segment.size() && self.next_offset - self.base_offset <= offset.into()
        };
        let has_no_wrong_entry = |unmatched: Option<Option<i32>>| {
            unmatched.map_or(!self.is_sealed, |first| first.is_none_or(is_ahead))
        };
        if !has_no_wrong_entry(
            self.offset_entries.as_ref().map(|entries| Some(entries.front()?.relative_offset)),
        ) {
            return Some(&segment.offset_index.handle);
        }
        // The last entry of a sealed segment must have its largest timestamp, because retention relies on that.
        let is_complete = !self.is_sealed || self.max_indexed_timestamp == self.max_timestamp;
        let is_valid = is_complete
            && has_no_wrong_entry(
                self.time_entries.as_ref().map(|entries| Some(entries.front()?.relative_offset)),
            );
        (!is_valid).then_some(&segment.time_index.handle)
    }
}

/// Whether the transaction index has the aborted transactions that were `derived` from the segment's batches. If so, the entries without a
/// checksum get one.
///
/// The index may know of records that are gone: those before `first_base_offset`, and any if the log `is_compacted`.
pub(super) fn check_txn_index(
    segment: &Segment,
    derived: &[AbortedTxn],
    first_base_offset: i64,
    is_compacted: bool,
) -> Result<bool, Error> {
    let index = segment.read_aborted()?;
    let is_indexed = |aborted: &AbortedTxn| match index
        .entries
        .binary_search_by_key(&aborted.last_offset, |entry| entry.last_offset)
    {
        Ok(found) => {
            let entry = index.entries[found];
            let has_same_first_offset = entry.first_offset == aborted.first_offset
                || entry.first_offset < first_base_offset;
            let is_exact = has_same_first_offset
                && index
                    .entries
                    .get(found + 1)
                    .is_none_or(|next| entry.last_stable_offset <= next.first_offset);
            entry.producer_id == aborted.producer_id
                && (is_exact || is_compacted || index.has_checksums)
        }
        Err(_) => is_compacted && aborted.first_offset < segment.base_offset,
    };
    let is_valid = !index.fails_checksum && derived.iter().all(is_indexed);
    if is_valid && !index.has_checksums {
        segment.write_checksums(0, &index.entries)?;
    }
    Ok(is_valid)
}

fn entries<E: IndexEntry>(
    segment: &Segment,
    file: &FileHandle,
) -> Result<Option<VecDeque<E>>, Error> {
    let Ok(size) = segment.folder.disk().size(&file.path(&segment.folder)) else {
        return Ok(None);
    };
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
    let size = file.read_past_cache(&segment.folder, &mut bytes, 0)?;
    Ok(size.map(|size| bytes[..size].chunks_exact(E::SIZE).filter_map(E::decode).collect()))
}
