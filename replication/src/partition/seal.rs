//! The batches that part a source's producers from those that follow: an abort marker for each open transaction, and then a reset. Pure.
//!
//! They end a copy when its mirror stops. They also fill the offsets that the source has deleted before they were copied, so that followers
//! and consumers need no rule for such a gap.

use std::ops::Range;

use protocol::{batch::Batch, records::control::ProducerReset};
use storage::producers::ProducerStateEntry;

use super::marker::TxnMarker;

/// One reset spans at most this many offsets, which a segment's index can address.
const RESET_OFFSETS_MAX: i32 = 1 << 30;

/// The largest gap, which takes 8,192 segments. A partition with a million records a second needs half a year to leave one of this size.
pub(super) const GAP_OFFSETS_MAX: i64 = 1 << 44;

/// The end of a log's producers.
#[derive(Debug, Default)]
pub(super) struct Seal {
    aborts: Vec<TxnMarker>,
}

impl Seal {
    pub(super) fn new(mut producers: Vec<(i64, ProducerStateEntry)>) -> Self {
        producers.retain(|(_, producer)| producer.current_txn_first_offset.is_some());
        producers.sort_unstable_by_key(|(_, producer)| producer.current_txn_first_offset);
        let abort = |(id, producer): &(i64, _)| TxnMarker::ending(*id, producer, false);
        Self { aborts: producers.iter().map(abort).collect() }
    }

    pub(super) fn abort_count(&self) -> usize {
        self.aborts.len()
    }

    /// Returns the batches of a stop, for a log that ends at `end_offset`.
    pub(super) fn at(&self, end_offset: i64, now: i64) -> Vec<Batch> {
        let (mut batches, offset) = self.markers(end_offset, now);
        batches.push(ProducerReset::Seal.batch(offset, 0, now));
        batches
    }

    /// Whether the gap has room for the markers and a reset.
    pub(super) fn fits(&self, gap: &Range<i64>) -> bool {
        usize::try_from(gap.end - gap.start).is_ok_and(|count| self.aborts.len() < count)
    }

    /// Returns batches that take exactly the offsets of a gap into which the seal [fits](Self::fits).
    pub(super) fn filling(&self, gap: Range<i64>, timestamp: i64) -> Vec<Batch> {
        let (mut batches, mut offset) = self.markers(gap.start, timestamp);
        while offset < gap.end {
            let count = i32::try_from(gap.end - offset).unwrap_or(i32::MAX).min(RESET_OFFSETS_MAX);
            batches.push(ProducerReset::Gap.batch(offset, count - 1, timestamp));
            offset += i64::from(count);
        }
        batches
    }

    /// Returns the abort markers from `offset` on, and the offset after them.
    fn markers(&self, mut offset: i64, timestamp: i64) -> (Vec<Batch>, i64) {
        let mut batches = Vec::with_capacity(self.aborts.len() + 1);
        for abort in &self.aborts {
            batches.push(abort.batch_at(offset, timestamp));
            offset += 1;
        }
        (batches, offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_aborts_the_open_transactions_in_their_order_and_then_resets() {
        let seal = seal(&[(7, Some(5)), (8, None), (9, Some(2))]);
        assert_eq!(describe(&seal.at(10, 0)), ["10..11 abort 9", "11..12 abort 7", "12..13 Seal"]);
    }

    #[test]
    fn a_gap_is_filled_exactly_and_needs_room_for_a_reset() {
        let seal = seal(&[(7, Some(5))]);
        assert!(!seal.fits(&(10..11)) && seal.fits(&(10..12)));
        assert_eq!(describe(&seal.filling(10..12, 0)), ["10..11 abort 7", "11..12 Gap"]);
        assert_eq!(
            describe(&Seal::default().filling(0..(1 << 31) + 1, 0)),
            ["0..1073741824 Gap", "1073741824..2147483648 Gap", "2147483648..2147483649 Gap"]
        );
    }

    fn seal(first_offsets: &[(i64, Option<i64>)]) -> Seal {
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
        Seal::new(first_offsets.iter().map(producer).collect())
    }

    fn describe(batches: &[Batch]) -> Vec<String> {
        let describe = |batch: &Batch| {
            let header = batch.header();
            let offsets = header.base_offset..header.next_offset();
            match ProducerReset::of(batch) {
                Some(cause) => format!("{offsets:?} {cause:?}"),
                None => format!("{offsets:?} abort {}", header.producer_id),
            }
        };
        batches.iter().map(describe).collect()
    }
}
