//! The place of a copy in the source's log, and the step that follows from each response (pure).
//!
//! A cursor lasts for one leader on either side, one connection, and until the first error. It begins at the copy's last batch, so the
//! first response has both the batch to compare and the next ones to append.
//!
//! The source's start can lie inside a batch. A cursor therefore fetches there before it fills a gap, and fills only up to that batch.

use cluster::mirrors::CopyMark;
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::batch::{Batch, BatchError, BatchHeader};
use storage::log::first_gap;

use crate::comparison::{RecordComparison, committed_batches, compare, records_from};

const NO_EPOCH: i32 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CopyCursor {
    /// The end offset of the copy's log.
    pub(super) end_offset: i64,
    /// The offset of the next fetch. It is below the end until the last batch is compared, and above the end if the source starts there.
    pub(super) fetch_offset: i64,
    /// The source's leader epoch of the last batch. The copy's log has this cluster's epoch instead, so a new leader does not know it.
    pub(super) last_epoch: i32,
    /// Whether the source has been found to agree with the copy's last batch.
    pub(super) is_compared: bool,
}

/// The appends that follow from one response of the source.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CopyStep {
    /// The end of a gap whose records the source has deleted. The gap is filled before the batches are appended.
    pub(super) gap_end: Option<i64>,
    pub(super) batches: Vec<Batch>,
    /// The first offset before, between or within the batches at which the source has no record. See [`super::holes`].
    pub(super) first_hole: Option<i64>,
    /// The cursor after the appends.
    pub(super) next: CopyCursor,
}

/// The reason why a cursor ends, which decides how its partition goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CopySetback {
    /// The partition begins again after a backoff.
    Retry(String),
    /// The partition waits until the metadata has this mark.
    Mark(CopyMark),
    /// The next gap has no room for the abort markers. The partition retries until a round has deleted its records.
    ShortGap { end_offset: i64 },
}

impl CopyCursor {
    /// Begins at the copy's last batch, `last`. `previous` is the cursor that has ended, if this leader had one.
    pub(super) fn new(end_offset: i64, last: Option<&BatchHeader>, previous: Option<Self>) -> Self {
        let previous = previous.filter(|it| it.end_offset == end_offset);
        Self {
            end_offset,
            fetch_offset: last.map_or(end_offset, |it| it.base_offset),
            last_epoch: previous.map_or(NO_EPOCH, |it| it.last_epoch),
            is_compared: false,
        }
    }

    /// Goes on at the source's start, after the source has called the fetch offset out of range.
    pub(super) fn skip_to(&mut self, source_start: i64) -> Result<(), CopySetback> {
        // A source also says "out of range" if it does not know the epoch.
        let had_epoch = std::mem::replace(&mut self.last_epoch, NO_EPOCH) != NO_EPOCH;
        if source_start <= self.fetch_offset && !had_epoch {
            return Err(self.source_ends_early());
        }
        self.fetch_offset = self.fetch_offset.max(source_start);
        Ok(())
    }

    /// Decides what to append from a response without an error code. `last` is the copy's last batch, until that has been compared.
    pub(super) fn step(
        self,
        data: &PartitionData,
        last: Option<&Batch>,
    ) -> Result<CopyStep, CopySetback> {
        let high_watermark = data.high_watermark;
        let records = data.records.clone().unwrap_or_default();
        let mut batches =
            committed_batches(records, high_watermark).map_err(|it| self.unusable(it))?;
        let comparison = last.map(|it| compare(it, &batches));
        if let Some(RecordComparison::Different(why)) = comparison {
            return Err(failed(why));
        }
        if high_watermark < self.end_offset.max(self.fetch_offset) {
            return Err(self.source_ends_early());
        }
        match data.diverging_epoch.end_offset {
            ..0 => (),
            offset if offset < self.end_offset => {
                return Err(failed(format!(
                    "the source has replaced its records from offset {offset} on, and the copy ends at {}",
                    self.end_offset
                )));
            }
            // A replica that has fetched a compacted log lacks the epochs whose batches were all removed.
            _ => return Ok(Self { last_epoch: NO_EPOCH, ..self }.stay()),
        }
        if batches.is_empty() && self.fetch_offset < high_watermark {
            // Other partitions have filled the response, or the source has withheld the records.
            return Ok(self.stay());
        }
        batches.retain(|it| self.end_offset < it.header().next_offset());
        // A source that builds new batches for each fetch can send one that begins with records which the copy already has.
        if let Some(first) = batches.first_mut()
            && first.header().base_offset < self.end_offset
            && (self.is_compared || comparison == Some(RecordComparison::Equal))
        {
            *first = records_from(first, self.end_offset).map_err(|it| self.unusable(it))?;
        }
        self.advance(batches)
    }

    fn advance(self, batches: Vec<Batch>) -> Result<CopyStep, CopySetback> {
        let first = batches.first().map_or(i64::MAX, |it| it.header().base_offset);
        if first < self.end_offset {
            return Err(failed(format!(
                "the copy ends at offset {}, which is within a batch of the source",
                self.end_offset
            )));
        }
        let gap_end = Some(self.fetch_offset.min(first)).filter(|it| self.end_offset < *it);
        let mut end_offset = gap_end.unwrap_or(self.end_offset);
        let first_hole = first_gap(end_offset, &batches);
        let mut last_epoch = self.last_epoch;
        for header in batches.iter().map(Batch::header) {
            if header.base_offset < end_offset {
                let why = format!("the source's batches are out of order at offset {end_offset}");
                return Err(CopySetback::Retry(why));
            }
            (end_offset, last_epoch) = (header.next_offset(), header.leader_epoch.max(NO_EPOCH));
        }
        let next = Self { end_offset, fetch_offset: end_offset, last_epoch, is_compared: true };
        Ok(CopyStep { gap_end, batches, first_hole, next })
    }

    /// Returns the step that appends nothing.
    fn stay(self) -> CopyStep {
        CopyStep { gap_end: None, batches: Vec::new(), first_hole: None, next: self }
    }

    fn source_ends_early(self) -> CopySetback {
        CopySetback::Retry(format!(
            "the source's log ends before offset {}, where the copy ends. The source may have lost records",
            self.end_offset
        ))
    }

    fn unusable(self, err: BatchError) -> CopySetback {
        let offset = self.fetch_offset;
        match err {
            BatchError::Magic(magic @ (0 | 1)) => failed(format!(
                "the source's records at offset {offset} have the message format v{magic}, and only v2 can be copied"
            )),
            err => CopySetback::Retry(format!(
                "the source sends a damaged batch at offset {offset}: {err}"
            )),
        }
    }
}

impl CopyStep {
    /// Whether the source has deleted records before they were copied. A source that is a copy itself sends its gaps as fillers.
    pub(super) fn has_gap(&self) -> bool {
        let fills_gap = |it: &Batch| it.header().fills_gap();
        self.gap_end.is_some() || self.batches.iter().any(fills_gap)
    }

    /// Whether compaction may have removed tombstones or markers that the copy needs. They stay for `delete.retention.ms`, and the copy has
    /// all that were written before `complete_at_ms`.
    pub(super) fn may_miss_tombstones(
        &self,
        complete_at_ms: i64,
        retention_ms: i64,
        now: i64,
    ) -> bool {
        self.first_hole.is_some() && retention_ms < now.saturating_sub(complete_at_ms)
    }
}

pub(super) fn failed(why: String) -> CopySetback {
    CopySetback::Mark(CopyMark::Failed(why))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::EpochEndOffset;

    use super::*;
    use crate::comparison::tests::{batch, records};

    #[test]
    fn the_first_response_is_compared_and_its_other_batches_are_appended() {
        let last = batch(5, "abc");
        let cursor = after(&last);
        assert_eq!(cursor.fetch_offset, 5);
        let step = cursor.step(&data(10, &[last.clone(), batch(8, "de")]), Some(&last)).unwrap();
        assert_eq!(step.batches, [batch(8, "de")]);
        assert_eq!(
            step.next,
            CopyCursor { end_offset: 10, fetch_offset: 10, last_epoch: 3, is_compared: true }
        );
        assert!(!step.has_gap());
    }

    #[test]
    fn an_empty_copy_of_an_empty_source_counts_as_compared() {
        assert!(CopyCursor::new(0, None, None).step(&data(0, &[]), None).unwrap().next.is_compared);
    }

    #[test]
    fn a_response_without_room_for_the_partition_compares_nothing_and_fills_nothing() {
        let last = batch(5, "abc");
        let mut cursor = after(&last);
        assert_eq!(cursor.step(&data(8, &[]), Some(&last)), Ok(cursor.stay()));
        cursor.skip_to(20).unwrap();
        assert_eq!(cursor.step(&data(30, &[]), Some(&last)), Ok(cursor.stay()));
    }

    #[test]
    fn another_batch_fails_the_partition_even_if_the_source_is_shorter() {
        let last = batch(5, "abc");
        assert!(is_failed(after(&last).step(&data(6, &[batch(5, "x")]), Some(&last))));
    }

    #[test]
    fn a_source_that_is_only_shorter_is_waited_for() {
        let last = batch(5, "abc");
        let mut cursor = after(&last);
        assert_eq!(cursor.step(&data(5, &[]), Some(&last)), Err(cursor.source_ends_early()));
        // ListOffsets gives -1 if it finds no offset.
        for start in [-1, 0, 5] {
            assert_eq!(cursor.skip_to(start), Err(cursor.source_ends_early()));
        }
    }

    #[test]
    fn a_gap_is_filled_up_to_the_batch_that_has_the_sources_start() {
        let last = batch(5, "abc");
        for (start, response, gap_end, end_offset) in [
            (20, data(22, &[batch(20, "de")]), Some(20), 22),
            (21, data(22, &[batch(20, "de")]), Some(20), 22),
            (20, data(20, &[]), Some(20), 20),
            (9, data(10, &[batch(8, "de")]), None, 10),
            (8, data(8, &[]), None, 8),
            (6, data(8, std::slice::from_ref(&last)), None, 8),
        ] {
            let mut cursor = after(&last);
            cursor.skip_to(start).unwrap();
            let step = cursor.step(&response, Some(&last)).unwrap();
            assert_eq!((step.gap_end, step.next.fetch_offset), (gap_end, end_offset), "{start}");
            assert_eq!((step.has_gap(), step.first_hole), (gap_end.is_some(), None), "{start}");
        }
    }

    #[test]
    fn a_gap_that_the_source_has_filled_counts_even_if_it_has_one_offset() {
        let response = data(1, &[Batch::gap_filler(0, 0).unwrap()]);
        assert!(CopyCursor::new(0, None, None).step(&response, None).unwrap().has_gap());
    }

    #[test]
    fn only_the_new_records_of_a_rebuilt_batch_are_appended() {
        let last = batch(5, "abc");
        let step = after(&last).step(&data(10, &[batch(5, "abcde")]), Some(&last)).unwrap();
        assert_eq!(step.batches, [batch(8, "de")]);
        let step = step.next.step(&data(11, &[batch(9, "ef")]), None).unwrap();
        assert_eq!(step.batches, [batch(10, "f")]);
    }

    #[test]
    fn compacted_batches_may_lack_tombstones_only_after_the_retention() {
        for (batches, is_compacted) in [
            (vec![batch(0, "ab"), batch(2, "c")], false),
            (vec![batch(1, "b")], true),
            (vec![batch(0, "a"), batch(2, "c")], true),
            (vec![batch(0, "a_")], true),
        ] {
            let step = CopyCursor::new(0, None, None).step(&data(9, &batches), None).unwrap();
            assert_eq!((step.has_gap(), step.first_hole.is_some()), (false, is_compacted));
            assert!(!step.may_miss_tombstones(1000, 500, 1500));
            assert_eq!(step.may_miss_tombstones(1000, 500, 1501), is_compacted);
        }
    }

    #[test]
    fn batches_that_do_not_continue_the_copy_are_never_appended() {
        let cursor = CopyCursor::new(8, None, None);
        assert!(is_failed(cursor.step(&data(10, &[batch(7, "xyz")]), None)));
        let overlapping = cursor.step(&data(12, &[batch(8, "ab"), batch(9, "cde")]), None);
        assert!(matches!(overlapping, Err(CopySetback::Retry(_))), "{overlapping:?}");
    }

    #[test]
    fn an_old_format_fails_the_partition_and_a_bad_crc_does_not() {
        let step = |at: usize| {
            let mut bytes = batch(0, "a").bytes().to_vec();
            bytes[at] ^= 3;
            CopyCursor::new(0, None, None)
                .step(&data(1, &[]).with_records(Some(bytes.into())), None)
        };
        assert!(is_failed(step(16)));
        assert!(matches!(step(17), Err(CopySetback::Retry(why)) if why.contains("damaged")));
    }

    #[test]
    fn an_epoch_that_ends_below_the_copy_fails_it_and_an_unknown_one_is_forgotten() {
        let cursor = CopyCursor { last_epoch: 3, ..CopyCursor::new(8, None, None) };
        let diverging = |end_offset| {
            data(20, &[]).with_diverging_epoch(
                EpochEndOffset::default().with_epoch(2).with_end_offset(end_offset),
            )
        };
        assert!(is_failed(cursor.step(&diverging(7), None)));
        assert_eq!(cursor.step(&diverging(8), None), Ok(CopyCursor::new(8, None, None).stay()));
    }

    #[test]
    fn the_sources_epoch_is_remembered_only_for_the_same_end() {
        let previous = Some(CopyCursor { last_epoch: 3, ..CopyCursor::new(8, None, None) });
        assert_eq!(
            [8, 9].map(|end| CopyCursor::new(end, None, previous).last_epoch),
            [3, NO_EPOCH]
        );
    }

    fn after(last: &Batch) -> CopyCursor {
        CopyCursor::new(last.header().next_offset(), Some(last.header()), None)
    }

    fn data(high_watermark: i64, batches: &[Batch]) -> PartitionData {
        PartitionData::default()
            .with_high_watermark(high_watermark)
            .with_records(Some(records(batches)))
    }

    fn is_failed(step: Result<CopyStep, CopySetback>) -> bool {
        matches!(step, Err(CopySetback::Mark(CopyMark::Failed(_))))
    }
}
