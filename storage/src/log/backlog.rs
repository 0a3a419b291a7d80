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
    /// When the original log has last seen each of its producers (ms), if that is known.
    last_seen: Option<HashMap<i64, i64>>,
}

impl Backlog {
    /// -1 if the original log has forgotten the batch's producer. `None` if its state says nothing about the batch.
    pub(super) fn last_seen(&self, header: &Header) -> Option<i64> {
        let last_seen = self.last_seen.as_ref()?.get(&header.producer_id);
        (header.base_offset < self.end_offset).then(|| last_seen.copied().unwrap_or(-1))
    }
}

#[doc(hidden)]
impl Log {
    /// Whether [`Self::begin_backlog`] should precede these batches, because one below `end_offset` may add an expired producer.
    pub fn is_new_backlog(&self, batches: &[Batch], end_offset: i64, now: i64) -> bool {
        let headers = batches.iter().map(Batch::header);
        let mut below = headers.take_while(|it| it.base_offset < end_offset).peekable();
        // A follower in the ISR has all that is committed, so it takes no lock here.
        if below.peek().is_none() {
            return false;
        }
        let expired_until = now.saturating_sub(self.config().producer_id_expiration_ms);
        let writer = lock(&self.writer);
        let is_new = |id| writer.producers.as_ref().is_none_or(|it| it.get(id).is_none());
        writer.backlog.is_none()
            && below.any(|it| {
                it.has_producer() && it.max_timestamp <= expired_until && is_new(it.producer_id)
            })
    }

    /// Lets the producers of the batches below `end_offset` expire as they do in the `original` state, which must include those batches.
    /// Without that state they all count as active.
    pub fn begin_backlog(
        &self,
        original: Option<&Producers>,
        end_offset: i64,
    ) -> Result<(), Error> {
        let last_seen = original.map(|all| all.iter().map(|(id, it)| (id, it.last_seen)).collect());
        self.writer()?.backlog = Some(Box::new(Backlog { end_offset, last_seen }));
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
