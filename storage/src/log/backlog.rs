//! The expiry of producers in a log that copies the old batches of another log.
//!
//! A batch does not say when it was appended. One with an old timestamp may be from a producer that has expired long ago, or from one that
//! is about to retry it. Only the producer state of the original log tells the two apart.

use std::collections::HashMap;

use protocol::batch::{Batch, BatchHeader};

use super::{Log, writer::LogWriter};
use crate::producers::ProducerTable;

/// The old batches that this log is still copying from the original log. They end at `end_offset`.
#[derive(Debug)]
pub(super) struct Backlog {
    end_offset: i64,
    /// The time at which the original log last saw each of its producers, in ms since the epoch, if that is known.
    last_seen: Option<HashMap<i64, i64>>,
}

impl Backlog {
    pub(super) fn new(original: Option<&ProducerTable>, end_offset: i64) -> Self {
        let last_seen =
            original.map(|all| all.iter().map(|(id, producer)| (id, producer.last_seen)).collect());
        Self { end_offset, last_seen }
    }

    /// Whether the log has no backlog yet, and one of the batches below `end_offset` may add an expired producer to the producer state.
    pub(super) fn is_needed(log: &Log, batches: &[Batch], end_offset: i64, now: i64) -> bool {
        let headers = batches.iter().map(Batch::header);
        let mut below = headers.take_while(|header| header.base_offset < end_offset).peekable();
        // A follower in the ISR has all committed batches, so it takes no lock here.
        // A mirrored log forgets its producers at once.
        if below.peek().is_none() || log.settings().is_mirrored {
            return false;
        }
        let expired_until = now.saturating_sub(log.settings().producer_id_expiration_ms);
        let writer = LogWriter::lock_unchecked(log);
        let state = writer.producer_state();
        let is_new = |id| state.get().is_none_or(|producers| producers.get(id).is_none());
        state.backlog().is_none()
            && below.any(|header| {
                header.has_producer()
                    && header.max_timestamp <= expired_until
                    && is_new(header.producer_id)
            })
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Returns when the original log last saw the batch's producer, or -1 if it has forgotten the producer. Returns `None` if the
    /// original's producer state is unknown, or if the batch lies beyond the backlog.
    pub(super) fn last_seen(&self, header: &BatchHeader) -> Option<i64> {
        let last_seen = self.last_seen.as_ref()?.get(&header.producer_id);
        (header.base_offset < self.end_offset).then(|| last_seen.copied().unwrap_or(-1))
    }
}
