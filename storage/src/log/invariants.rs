//! The invariants of a log, which debug builds assert wherever its state changes. No check takes a lock.

use protocol::batch::Header;

use super::{View, Writer};
use crate::producers::Producers;

impl View {
    /// Holds whenever the lock of the view is released.
    #[track_caller]
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let start = self.start_offset;
        let end = self.end_offset;
        let synced = self.recovery_point;
        let flushed = self.flushed_offset;
        debug_assert!(start <= end, "the log starts at {start}, after its end {end}");
        debug_assert!(flushed <= end, "the flushed offset {flushed} is beyond the log end {end}");
        debug_assert!(
            synced <= flushed,
            "the recovery point {synced} is beyond the flushed offset {flushed}"
        );
        debug_assert!(!self.segments.is_empty(), "the log {start}..{end} has no segment");
        let last = self.tail.batches.back();
        debug_assert!(
            last.is_none_or(|it| it.next_offset == end),
            "the last batch {last:?} does not end at the log end {end}"
        );
    }

    /// Holds after recovery and after each successful write.
    #[track_caller]
    pub(super) fn assert_matches(&self, writer: &Writer) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.assert_invariants();
        let end = self.end_offset;
        let next = writer.next_offset;
        debug_assert!(
            end == next,
            "the log ends at {end} for readers, and at {next} for the writer"
        );
        let active = writer.active.segment.base_offset;
        let last = self.segments.keys().next_back();
        debug_assert!(
            last == Some(&active),
            "the active segment is {active}, but the last one is {last:?}"
        );
        debug_assert!(active <= end, "the active segment {active} begins after the log end {end}");
    }
}

/// Holds after a batch was applied to the producer state.
#[track_caller]
pub(super) fn assert_applied(producers: &Producers, header: &Header, is_marker: bool) {
    if !cfg!(debug_assertions) {
        return;
    }
    let producer = producers.get(header.producer_id);
    let is_open = producer.is_some_and(|it| it.current_txn_first_offset.is_some());
    if header.is_control() {
        debug_assert!(
            !(is_marker && is_open),
            "the marker {header:?} leaves the transaction of {producer:?} open"
        );
        return;
    }
    let last = producer.and_then(|it| Some((it.epoch, it.batches.back()?.last_offset)));
    debug_assert!(
        last == Some((header.producer_epoch, header.last_offset())),
        "{producer:?} would not detect a retry of {header:?}"
    );
    debug_assert!(
        !header.is_transactional() || is_open,
        "{header:?} opens no transaction of {producer:?}"
    );
}
