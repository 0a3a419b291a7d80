//! Where a partition's log ends for a reader, and where it has parted from the reader's own.

use super::{Error, Isolation, Partition};

impl Partition {
    /// Where a reader's log has parted from this one, whose last record was of `last_fetched` and which
    /// now asks for `offset`: the last epoch both have, and where it ends here. `None` if it has not.
    pub fn divergence(&self, offset: i64, last_fetched: i32) -> Result<Option<(i32, i64)>, Error> {
        let log = self.log();
        let (start, end) = (log.start_offset(), log.end_offset());
        let (epoch, end_of_epoch) = log.end_offset_for_epoch(last_fetched);
        // Without an epoch in common there is nothing to go back to.
        if epoch < 0 || offset < start {
            let err = storage::error::Error::OffsetOutOfRange { offset, start, end };
            return Err(Error::Storage(err));
        }
        let has_diverged = epoch < last_fetched || end_of_epoch < offset;
        Ok(has_diverged.then_some((epoch, end_of_epoch)))
    }

    /// Up to where a reader with this isolation may go.
    pub fn end_for(&self, isolation: Isolation, now: i64) -> Result<i64, Error> {
        let log = self.log();
        Ok(match isolation {
            Isolation::LogEnd => log.end_offset(),
            Isolation::ReadUncommitted => self.high_watermark(),
            Isolation::ReadCommitted => log.last_stable_offset(self.high_watermark(), now)?,
        })
    }

    /// A new leader that has not heard yet what its followers have does not know how far clients may read: they may have
    /// read further before.
    pub fn knows_end(&self) -> bool {
        let epoch_before = self.leadership().leader_epoch - 1;
        let (_, epoch_start) = self.log().end_offset_for_epoch(epoch_before);
        epoch_start <= self.high_watermark()
    }
}
