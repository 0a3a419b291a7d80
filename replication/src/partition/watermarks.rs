//! The two offsets that bound the reads of a partition, with the requests and the fetch sessions that wait for them.
//!
//! A caller that moves an offset holds the partition's lock. A reader takes no lock.

use storage::log::Log;

use super::{
    Error, FetchIsolation,
    readers::{Event, Readers},
};
use crate::watermark::Watermark;

#[derive(Debug)]
pub(super) struct Watermarks {
    /// The high watermark, up to which consumers may read.
    high: Watermark,
    /// The offset up to which followers may read. Only a leader with followers advances it.
    log_end: Watermark,
    readers: Readers,
}

impl Watermarks {
    /// Starts the high watermark at the log start offset: no record counts as committed until the replica is a leader or a follower.
    pub(super) fn new(log: &Log) -> Self {
        Self {
            high: Watermark::new(log.start_offset()),
            log_end: Watermark::new(log.end_offset()),
            readers: Readers::default(),
        }
    }

    pub(super) fn high(&self) -> i64 {
        self.high.get()
    }

    pub(super) fn log_end(&self) -> i64 {
        self.log_end.get()
    }

    /// Returns the watermark that moves when a reader with this isolation may see more.
    pub(super) fn for_isolation(&self, isolation: FetchIsolation) -> &Watermark {
        match isolation {
            FetchIsolation::ReadUncommitted | FetchIsolation::ReadCommitted => &self.high,
            FetchIsolation::LogEnd => &self.log_end,
        }
    }

    pub(super) fn readers(&self) -> &Readers {
        &self.readers
    }

    /// Commits the records below `offset`. A lower offset than the high watermark changes nothing.
    pub(super) fn advance_high(&self, offset: i64) {
        if self.high.advance(offset) {
            self.readers.notify(Event::Committed);
        }
    }

    /// Raises the high watermark of a log that has just been opened to a stored value. Fetch sessions are not notified.
    pub(super) fn restore_high(&self, offset: i64) {
        self.high.advance(offset);
    }

    /// Sets the high watermark, also to a lower offset. Fetch sessions are not notified.
    pub(super) fn reset_high(&self, offset: i64) {
        self.high.reset(offset);
    }

    /// Takes over the leader's high watermark, as far as `log` reaches.
    pub(super) fn adopt_leader_high(&self, log: &Log, leader_high_watermark: i64) {
        let offset = leader_high_watermark.min(log.end_offset()).max(log.start_offset());
        if offset != self.high() {
            self.high.reset(offset);
            self.readers.notify(Event::Committed);
            log.forget_ended_transactions(offset);
        }
    }

    pub(super) fn advance_log_end(&self, offset: i64) {
        if self.log_end.advance(offset) {
            self.readers.notify(Event::Appended);
        }
    }

    pub(super) fn reset_log_end(&self, offset: i64) {
        self.log_end.reset(offset);
    }

    /// Takes the log directory offline if `log` ends below the high watermark. A write there would replace committed records.
    pub(super) fn check_high_within(&self, log: &Log) -> Result<(), Error> {
        let high_watermark = self.high();
        let end = log.end_offset();
        if high_watermark <= end {
            return Ok(());
        }
        let what = format_args!("the high watermark {high_watermark} is beyond the log end {end}");
        Err(log.fail_invariant(what).into())
    }

    pub(super) fn notify_readers(&self, event: Event) {
        self.readers.notify(event);
    }

    /// Wakes the requests that wait for the high watermark, so that they check their condition again.
    pub(super) fn wake_high(&self) {
        self.high.wake();
    }

    /// Wakes all waiting requests and all fetch sessions.
    pub(super) fn wake_all(&self) {
        self.high.wake();
        self.log_end.wake();
        self.readers.notify(Event::LeaderChanged);
    }
}
