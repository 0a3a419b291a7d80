//! The reads of a partition, and the offsets that bound them.
//!
//! Consumers read up to the high watermark or the last stable offset, and followers up to the log end offset. No read takes the
//! partition's lock, so none waits for an append or for a move between log directories.

use std::sync::Arc;

use storage::{aborted::AbortedTxn, error::Error as StorageError, log::LogSlice};

use super::{Error, Partition};
use crate::watermark::Waiter;

/// The part of the log that a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchIsolation {
    /// The reader sees the records below the high watermark.
    ReadUncommitted,
    /// The reader sees the records below the last stable offset, and gets a list of the aborted transactions among them.
    ReadCommitted,
    /// The reader sees all records, committed or not. Followers read this way.
    LogEnd,
}

/// The replicas that may serve a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadSource {
    Leader,
    /// A follower may serve the read too (KIP-392). Its high watermark may be behind the leader's.
    AnyReplica,
}

/// The result of a read, with the partition's offsets at that time.
#[derive(Debug)]
pub struct LogReadInfo {
    /// The leader epoch at the time of the read.
    pub leader_epoch: i32,
    /// The offset up to which the reader's isolation lets it read.
    pub end_offset: i64,
    /// The records, or `None` if there is nothing to read at the offset yet.
    pub slice: Option<LogSlice>,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// The aborted transactions within the slice. Only a read with [`FetchIsolation::ReadCommitted`] has them.
    pub aborted: Option<Vec<AbortedTxn>>,
}

/// A waiter's registration with the high watermark or the log end offset. Dropping it ends the registration.
#[derive(Debug)]
pub struct WatermarkRegistration {
    partition: Arc<Partition>,
    isolation: FetchIsolation,
    waiter: Arc<Waiter>,
}

impl Drop for WatermarkRegistration {
    fn drop(&mut self) {
        self.partition.watermarks.for_isolation(self.isolation).forget(&self.waiter);
    }
}

impl Partition {
    /// Reads at most `max_bytes` from `offset`. With `min_one_batch`, a larger first batch is returned whole, as in Apache Kafka, so that a
    /// consumer cannot get stuck. Records in remote storage are not read: the error is [`storage::error::Error::NotLocal`].
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one_batch: bool,
        (isolation, source): (FetchIsolation, ReadSource),
        now: i64,
    ) -> Result<LogReadInfo, Error> {
        let leader_epoch = self.check_source(self.leadership(), source)?.leader_epoch;
        let location = self.location.load();
        let log = &location.log;
        let high_watermark = self.watermarks.high();
        let last_stable_offset = log.last_stable_offset(high_watermark, now)?;
        debug_assert!(
            last_stable_offset <= high_watermark,
            "the last stable offset {last_stable_offset} is beyond the high watermark {high_watermark}"
        );
        let end_offset = match isolation {
            FetchIsolation::ReadUncommitted => high_watermark,
            FetchIsolation::ReadCommitted => last_stable_offset,
            FetchIsolation::LogEnd => self.watermarks.log_end(),
        };
        let lists_aborted = isolation == FetchIsolation::ReadCommitted;
        let (slice, aborted) = if end_offset <= offset || (max_bytes == 0 && !min_one_batch) {
            // A reader that has caught up, or has no room, touches no segment.
            log.check_readable(offset)?;
            (None, Vec::new())
        } else if lists_aborted {
            let (slice, aborted) =
                log.read_committed(offset, max_bytes, min_one_batch, end_offset, now)?;
            (Some(slice), aborted)
        } else {
            let slice = log.read(offset, max_bytes, min_one_batch, end_offset)?;
            (Some(slice), Vec::new())
        };
        Ok(LogReadInfo {
            leader_epoch,
            end_offset,
            slice: slice.filter(|slice| !slice.is_empty()),
            high_watermark,
            last_stable_offset,
            log_start_offset: log.start_offset(),
            aborted: lists_aborted.then_some(aborted),
        })
    }

    /// Wakes `waiter` whenever a reader with this isolation may see more, until the result is dropped.
    pub fn listen(
        self: &Arc<Self>,
        isolation: FetchIsolation,
        waiter: &Arc<Waiter>,
    ) -> WatermarkRegistration {
        self.watermarks.for_isolation(isolation).register(waiter);
        WatermarkRegistration { partition: Arc::clone(self), isolation, waiter: Arc::clone(waiter) }
    }

    /// Checks that this broker leads, and that the client's `epoch` is current or -1. Returns the current epoch.
    pub fn check_epoch(&self, epoch: i32) -> Result<i32, Error> {
        self.check_epoch_at(epoch, ReadSource::Leader)
    }

    /// Checks that `source` lets this broker serve a read, and that the client's `epoch` is current or -1. Returns the current epoch.
    pub fn check_epoch_at(&self, epoch: i32, source: ReadSource) -> Result<i32, Error> {
        let leadership = self.leadership();
        let current = leadership.leader_epoch;
        if (0..current).contains(&epoch) && !leadership.is_closed() {
            return Err(Error::FencedLeaderEpoch);
        }
        if current < epoch {
            return Err(Error::UnknownLeaderEpoch);
        }
        self.check_source(leadership, source)?;
        Ok(current)
    }

    /// Checks a fetch at `offset` whose last record has the epoch `last_fetched_epoch`. If the logs have diverged, returns the last epoch
    /// that both have, and its end offset in this log.
    pub fn divergence(
        &self,
        offset: i64,
        last_fetched_epoch: i32,
    ) -> Result<Option<(i32, i64)>, Error> {
        let log = self.log();
        let start = log.start_offset();
        let end = log.end_offset();
        let (epoch, end_of_epoch) = log.end_offset_for_epoch(last_fetched_epoch);
        // Without a common epoch there is no offset to truncate to.
        if epoch < 0 || offset < start {
            return Err(Error::Storage(StorageError::OffsetOutOfRange { offset, start, end }));
        }
        let has_diverged = epoch < last_fetched_epoch || end_of_epoch < offset;
        Ok(has_diverged.then_some((epoch, end_of_epoch)))
    }

    /// Returns the offset up to which a reader with this isolation may read.
    pub fn readable_end_offset(&self, isolation: FetchIsolation, now: i64) -> Result<i64, Error> {
        Ok(match isolation {
            FetchIsolation::LogEnd => self.log().end_offset(),
            FetchIsolation::ReadUncommitted => self.high_watermark(),
            FetchIsolation::ReadCommitted => {
                self.log().last_stable_offset(self.high_watermark(), now)?
            }
        })
    }

    /// Returns whether the high watermark has reached the start of the leader's epoch. Until then, consumers may have seen a higher one
    /// under the previous leader.
    pub fn is_high_watermark_current(&self) -> bool {
        let epoch_before = self.leadership().leader_epoch - 1;
        let (_, epoch_start) = self.location().log.end_offset_for_epoch(epoch_before);
        epoch_start <= self.high_watermark()
    }
}
