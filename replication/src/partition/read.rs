//! The offsets that bound a read: the end offset for an isolation level, and the point at which a fetcher's log diverges.

use super::{Error, Isolation, Partition};

impl Partition {
    /// Checks a fetch at `offset` whose last record has the epoch `last_fetched`. If the logs have diverged, returns the last epoch that
    /// both have, and its end offset in this log.
    pub fn divergence(&self, offset: i64, last_fetched: i32) -> Result<Option<(i32, i64)>, Error> {
        let log = self.log();
        let start = log.start_offset();
        let end = log.end_offset();
        let (epoch, end_of_epoch) = log.end_offset_for_epoch(last_fetched);
        // Without a common epoch there is no offset to truncate to.
        if epoch < 0 || offset < start {
            let err = storage::error::Error::OffsetOutOfRange { offset, start, end };
            return Err(Error::Storage(err));
        }
        let has_diverged = epoch < last_fetched || end_of_epoch < offset;
        Ok(has_diverged.then_some((epoch, end_of_epoch)))
    }

    /// The offset up to which a reader with this isolation may read.
    pub fn end_for(&self, isolation: Isolation, now: i64) -> Result<i64, Error> {
        Ok(match isolation {
            Isolation::LogEnd => self.log().end_offset(),
            Isolation::ReadUncommitted => self.high_watermark(),
            Isolation::ReadCommitted => {
                self.log().last_stable_offset(self.high_watermark(), now)?
            }
        })
    }

    /// Has the high watermark reached the start of the leader's epoch? Until then, consumers may have seen a higher one under the previous
    /// leader.
    pub fn knows_end(&self) -> bool {
        let epoch_before = self.leadership().leader_epoch - 1;
        let (_, epoch_start) = self.home().log.end_offset_for_epoch(epoch_before);
        epoch_start <= self.high_watermark()
    }
}
