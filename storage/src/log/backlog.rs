//! The expiry of producers in a log that copies the old batches of another log.
//!
//! A batch does not say when it was appended. One with an old timestamp may be from a producer that has expired long ago, or from one that
//! is about to retry it. Only the producer state of the original log tells the two apart.

use std::collections::HashMap;

use protocol::batch::{Batch, Header};

use super::{Log, Writer};
use crate::{error::Error, mutex::lock, producers::Producers};

/// The batches below `end_offset`, while they are being copied.
#[derive(Debug)]
pub(super) struct Backlog {
    end_offset: i64,
    /// When the original log has last seen each of its producers (ms).
    last_seen: HashMap<i64, i64>,
}

impl Backlog {
    /// `None` for a batch after the backlog, and -1 if the original log does not know the batch's producer.
    pub(super) fn last_seen(&self, header: &Header) -> Option<i64> {
        let last_seen = self.last_seen.get(&header.producer_id);
        (header.base_offset < self.end_offset).then(|| last_seen.copied().unwrap_or(-1))
    }
}

#[doc(hidden)]
impl Log {
    /// Whether [`Self::begin_backlog`] should precede these batches, because one below `end_offset` may be from an expired producer.
    pub fn is_new_backlog(&self, batches: &[Batch], end_offset: i64, now: i64) -> bool {
        let may_have_expired = |it: &Header| {
            it.has_producer()
                && self.config().producer_id_expiration_ms <= now.saturating_sub(it.max_timestamp)
        };
        let headers = batches.iter().map(Batch::header);
        let mut below = headers.take_while(|it| it.base_offset < end_offset);
        below.any(may_have_expired) && lock(&self.writer).backlog.is_none()
    }

    /// Lets the producers of the batches below `end_offset` expire as they do in the `original` state, which must include those batches.
    pub fn begin_backlog(&self, original: &Producers, end_offset: i64) -> Result<(), Error> {
        let last_seen = original.iter().map(|(id, it)| (id, it.last_seen)).collect();
        self.writer()?.backlog = Some(Box::new(Backlog {
            end_offset,
            last_seen,
        }));
        Ok(())
    }

    /// Follows each append of copied batches, so that expired producers never pile up.
    pub(super) fn expire_in_backlog(&self, writer: &mut Writer, now: i64) -> Result<(), Error> {
        let Some(end_offset) = writer.backlog.as_ref().map(|it| it.end_offset) else {
            return Ok(());
        };
        self.remove_expired(writer, now);
        if writer.next_offset < end_offset {
            return Ok(());
        }
        writer.backlog = None;
        self.write_snapshot(writer)
    }
}
