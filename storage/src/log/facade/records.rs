//! The methods that append, read and look up records.

use std::{fmt, io};

use protocol::batch::Batch;

use crate::{
    aborted::AbortedTxn,
    directory::space::WritePurpose,
    error::Error,
    log::{
        Log, LogAppendInfo, LogSlice, TimestampOffset,
        append::{Appender, space_needed},
        page_cache,
        read::LogReader,
        slice::ReadLimits,
    },
    producers::{AppendChecks, AppendOrigin},
};

/// Appends.
impl Log {
    /// Appends a producer's batch as the leader. The batch gets the next offset and this leader epoch.
    pub fn append(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        now: i64,
    ) -> Result<LogAppendInfo, Error> {
        self.append_from(batch, leader_epoch, AppendOrigin::Client, now)
    }

    /// Appends like [`Self::append`], with the checks that `origin` requires.
    pub fn append_from(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        origin: impl Into<AppendChecks>,
        now: i64,
    ) -> Result<LogAppendInfo, Error> {
        let append =
            || Appender::new(self, now).append_as_leader(batch, leader_epoch, origin.into());
        self.folder.volume.time_append(append)
    }

    /// Appends batches that already have offsets and leader epochs, as a follower does. A batch larger than `segment.bytes` gets a segment
    /// of its own, because the leader has accepted it under a larger limit.
    pub fn append_assigned(&self, batches: &[Batch], now: i64) -> Result<LogAppendInfo, Error> {
        self.folder.volume.time_append(|| Appender::new(self, now).append_as_follower(batches))
    }

    /// Takes the log's directory offline, because a write would corrupt the log. Only a bug may lead here: invalid input from a peer is
    /// rejected earlier. Other replicas take over, and the next start checks the directory as after a power cut.
    #[cold]
    pub fn fail_invariant(&self, what: fmt::Arguments<'_>) -> Error {
        let why = format!("an invariant is broken, which is a bug in sordini: {what}");
        self.folder.volume.go_offline("write", &self.folder.path(""), io::Error::other(why))
    }
}

impl Log {
    /// Appends batches at their own offsets as the leader of a mirror: the source's, abort markers and gap fillers. They get this leader
    /// epoch, and no producer's sequence is checked.
    pub fn append_mirrored(
        &self,
        batches: &[Batch],
        leader_epoch: i32,
        now: i64,
    ) -> Result<LogAppendInfo, Error> {
        let append = || Appender::new(self, now).append_as_mirror(batches, leader_epoch);
        self.folder.volume.time_append(append)
    }

    /// Whether the file system has room for these batches. `purpose` sets the limit for clients' records. Transaction markers and internal
    /// topics may fill the file system further.
    pub fn has_room_for(&self, batches: &[Batch], purpose: WritePurpose) -> bool {
        let needed = space_needed(self.class, batches.iter().map(Batch::header), purpose);
        match (&self.folder.volume.file_system, needed) {
            (Some(file_system), Some((purpose, size))) => file_system.fits(purpose, size),
            _ => true,
        }
    }
}

/// Reads.
impl Log {
    /// Returns the file range with the batches from the one that contains `offset` up to `end`. For consumers `end` is the high watermark
    /// or the last stable offset, and for followers the log end offset.
    ///
    /// The range has at most `max_bytes`, so its last batch may be cut off, which clients expect. If the first batch is larger, it is
    /// returned whole with `min_one`, and the range is empty without. Fails with [`Error::NotLocal`] if the offset is only in remote
    /// storage.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        end: i64,
    ) -> Result<LogSlice, Error> {
        LogReader::new(self).read(offset, ReadLimits { max_bytes, min_one, end_offset: end })
    }

    /// Reads like [`Self::read`] up to the last stable offset `end`, and returns the aborted transactions whose records the consumer must
    /// skip. The list may include transactions just after the range, because the offset index is sparse.
    pub fn read_committed(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        end: i64,
        now: i64,
    ) -> Result<(LogSlice, Vec<AbortedTxn>), Error> {
        let limits = ReadLimits { max_bytes, min_one, end_offset: end };
        LogReader::new(self).read_committed(offset, limits, now)
    }

    /// Fails as a read at `offset` would, if the offset is out of range or the directory is offline. It touches no segment.
    pub fn check_readable(&self, offset: i64) -> Result<(), Error> {
        self.folder.volume.check_online()?;
        self.view().check_in_range(offset)
    }

    /// Returns the base offset of the next batch after `offset`, or the log end offset. A reader that has hit corruption at `offset` can
    /// continue there.
    pub fn next_batch(&self, offset: i64) -> Result<i64, Error> {
        LogReader::new(self).next_batch(offset)
    }

    /// Returns the first record at or after the start offset with this time or a later one. If that record may be in a hole of lost
    /// records, the result is the hole's first offset, where a consumer waits for the repair.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, Error> {
        LogReader::new(self).offset_for_timestamp(timestamp)
    }

    /// Returns the first record that has the largest timestamp of all.
    pub fn offset_of_max_timestamp(&self) -> Result<Option<TimestampOffset>, Error> {
        LogReader::new(self).offset_of_max_timestamp()
    }

    /// Drops all but the newest `kept` bytes of the log from the page cache. May wait for the disk.
    ///
    /// Pages that are not on the disk yet begin to be written, and a later call drops them. This makes nothing durable.
    pub fn release_cache(&self, kept: u64) {
        page_cache::release(self, kept);
    }
}

/// Leader epochs.
impl Log {
    /// Starts a leader epoch at the log end offset, which ends the previous epoch there. Call it before the first append of the epoch.
    ///
    /// It writes nothing, so a broker that starts with thousands of idle logs writes no file for each. See [`crate::epochs`].
    pub fn assign_epoch(&self, leader_epoch: i32) -> Result<(), Error> {
        self.writer()?.begin_epoch(leader_epoch);
        Ok(())
    }

    /// The epoch of the leader that wrote the record at `offset`.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.view().epochs().at(offset)
    }

    pub fn latest_epoch(&self) -> Option<i32> {
        self.view().epochs().latest()
    }

    /// The leader epochs, each with its first offset.
    pub fn epochs(&self) -> Vec<(i32, i64)> {
        self.view().epochs().entries().to_vec()
    }

    /// Returns the largest epoch that is not above `epoch` and its end offset, or -1 and -1 if there is none. This is the response to
    /// OffsetsForLeaderEpoch.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        let view = self.view();
        view.epochs().end_of(epoch, view.end_offset()).unwrap_or((-1, -1))
    }
}
