//! The batches that a mirror's leader writes by itself: abort markers, and fillers for the offsets that the source has deleted. Pure.
//!
//! The *seal* of a stopped copy is an abort marker for each transaction that was copied without its end. Most logs have no such
//! transaction, so their seal is empty, and their last offset stays that of the source's last record.

use std::ops::Range;

use protocol::batch::Batch;
use storage::producers::ProducerStateEntry;

use super::marker::TxnMarker;

/// One filler spans at most this many offsets, which a segment's index can address.
const FILLER_OFFSETS_MAX: i32 = 1 << 30;

/// The largest gap, which takes 8,192 segments. A partition with a million records a second needs half a year to leave one of this size.
pub(super) const GAP_OFFSETS_MAX: i64 = 1 << 44;

/// The abort markers for a log's open transactions, oldest first.
///
/// A marker depends only on its transaction's batches, and not on the clock. Two copies that stop at the same offset therefore stay equal,
/// and a marker in a gap does not mislead a lookup by time.
#[derive(Debug, Default)]
pub(super) struct AbortMarkers(Vec<(TxnMarker, i64)>);

impl AbortMarkers {
    pub(super) fn new(mut producers: Vec<(i64, ProducerStateEntry)>) -> Self {
        producers.retain(|(_, producer)| producer.current_txn_first_offset.is_some());
        producers.sort_unstable_by_key(|(_, producer)| producer.current_txn_first_offset);
        let abort = |(id, producer): &(i64, ProducerStateEntry)| {
            let marker = TxnMarker::ending(*id, producer, false);
            (TxnMarker { coordinator_epoch: 0, ..marker }, producer.last_timestamp)
        };
        Self(producers.iter().map(abort).collect())
    }

    /// Returns the markers as batches with the offsets from `first_offset` on.
    pub(super) fn batches(&self, first_offset: i64) -> Vec<Batch> {
        let markers = (first_offset..).zip(&self.0);
        markers.map(|(offset, (marker, timestamp))| marker.batch_at(offset, *timestamp)).collect()
    }

    /// Whether the gap has an offset for each marker.
    pub(super) fn fit_into(&self, gap: &Range<i64>) -> bool {
        usize::try_from(gap.end - gap.start).is_ok_and(|count| self.0.len() <= count)
    }

    /// Returns the markers, and fillers for the rest of a gap into which they [fit](Self::fit_into). Returns `None` if no batch can have
    /// the gap's offsets.
    pub(super) fn fill(&self, gap: Range<i64>) -> Option<Vec<Batch>> {
        let mut batches = self.batches(gap.start);
        let mut offset = batches.last().map_or(gap.start, |last| last.header().next_offset());
        while offset < gap.end {
            let count = i32::try_from(gap.end - offset).unwrap_or(i32::MAX).min(FILLER_OFFSETS_MAX);
            batches.push(Batch::gap_filler(offset, count - 1)?);
            offset += i64::from(count);
        }
        Some(batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_aborts_the_open_transactions_in_their_order_and_writes_nothing_else() {
        let aborts = markers(&[(7, Some(5)), (8, None), (9, Some(2))]);
        assert_eq!(describe(&aborts.batches(10)), ["10..11 abort 9", "11..12 abort 7"]);
        assert!(markers(&[(8, None)]).batches(10).is_empty());
    }

    #[test]
    fn a_gap_is_filled_exactly_and_needs_an_offset_for_each_marker() {
        let aborts = markers(&[(7, Some(5)), (9, Some(6))]);
        assert!(!aborts.fit_into(&(10..11)) && aborts.fit_into(&(10..12)));
        assert_eq!(describe(&aborts.fill(10..12).unwrap()), ["10..11 abort 7", "11..12 abort 9"]);
        assert_eq!(describe(&aborts.fill(10..15).unwrap())[2..], ["12..15 gap"]);
        assert_eq!(
            describe(&AbortMarkers::default().fill(0..(1 << 31) + 1).unwrap()),
            ["0..1073741824 gap", "1073741824..2147483648 gap", "2147483648..2147483649 gap"]
        );
    }

    fn markers(first_offsets: &[(i64, Option<i64>)]) -> AbortMarkers {
        let producer = |&(id, current_txn_first_offset)| {
            let entry = ProducerStateEntry {
                epoch: 0,
                coordinator_epoch: -1,
                last_timestamp: 0,
                last_seen: 0,
                current_txn_first_offset,
                batches: Default::default(),
            };
            (id, entry)
        };
        AbortMarkers::new(first_offsets.iter().map(producer).collect())
    }

    fn describe(batches: &[Batch]) -> Vec<String> {
        let describe = |batch: &Batch| {
            let header = batch.header();
            let offsets = header.base_offset..header.next_offset();
            if header.fills_gap() {
                format!("{offsets:?} gap")
            } else {
                format!("{offsets:?} abort {}", header.producer_id)
            }
        };
        batches.iter().map(describe).collect()
    }
}
