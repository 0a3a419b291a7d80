//! Appends: a producer's batch on the leader, and the leader's batches on a follower.

use std::{io::IoSlice, sync::Arc};

use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};

use super::{Log, backlog::Backlog, writer::LogWriter};
use crate::{
    config::LogSettings,
    directory::space::{LogClass, WritePurpose},
    error::Error,
    producers::{AppendChecks, AppendVerdict, TransactionMarker},
};

/// The offsets of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogAppendInfo {
    pub base_offset: i64,
    pub last_offset: i64,
    pub log_start_offset: i64,
    /// The original batch's max timestamp in ms, if the batch was a duplicate. The offsets are then the original's too.
    pub duplicate: Option<i64>,
}

/// One append. It checks the batches, and has the [`LogWriter`] roll the log and write them.
pub(super) struct Appender<'a> {
    log: &'a Log,
    settings: Arc<LogSettings>,
    now: i64,
}

impl<'a> Appender<'a> {
    pub(super) fn new(log: &'a Log, now: i64) -> Self {
        Self { log, settings: log.settings(), now }
    }

    pub(super) fn append_as_leader(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        checks: AppendChecks,
    ) -> Result<LogAppendInfo, Error> {
        let marker = transaction_marker(batch)?;
        let mut writer = self.log.writer()?;
        let base_offset = writer.next_offset();
        let own_leader_epoch = writer.own_leader_epoch();
        if leader_epoch < own_leader_epoch {
            return Err(self.log.fail_invariant(format_args!(
                "an append in leader epoch {leader_epoch} follows the start of epoch {own_leader_epoch}"
            )));
        }
        let header = BatchHeader { base_offset, leader_epoch, ..*batch.header() };
        let admit = || self.admit([&header].into_iter(), WritePurpose::Produce);
        if header.has_producer() {
            match writer.producers(self.now)?.check(&header, marker.as_ref(), checks) {
                Ok(AppendVerdict::Append) => (),
                Ok(AppendVerdict::Duplicate(original)) => {
                    return Ok(LogAppendInfo {
                        base_offset: original.first_offset(),
                        last_offset: original.last_offset,
                        log_start_offset: self.log.start_offset(),
                        duplicate: Some(original.timestamp),
                    });
                }
                // The previous batch may be missing because it was refused for lack of space. While there is no space, this batch is
                // therefore refused for that reason too, and not for its sequence.
                Err(err @ Error::OutOfOrderSequence { .. }) => return admit().and(Err(err)),
                Err(err) => return Err(err),
            }
        }
        if header.size > self.settings.segment_bytes as usize {
            return Err(Error::BatchTooLarge {
                size: header.size,
                max: self.settings.segment_bytes,
            });
        }
        let stamped = batch.stamped(base_offset, leader_epoch);
        let mut parts = [IoSlice::new(&stamped), IoSlice::new(&batch.bytes()[HEADER_SIZE..])];
        admit()?;
        self.roll_if_full(&mut writer, &header)?;
        self.write(&mut writer, &mut parts, &[(header, marker)])?;
        Ok(LogAppendInfo {
            base_offset,
            last_offset: header.last_offset(),
            log_start_offset: self.log.start_offset(),
            duplicate: None,
        })
    }

    pub(super) fn append_as_follower(&self, batches: &[Batch]) -> Result<LogAppendInfo, Error> {
        let mut writer = self.log.writer()?;
        let mut expected = writer.next_offset();
        let mut headers = Vec::with_capacity(batches.len());
        for batch in batches {
            let header = *batch.header();
            if header.base_offset < expected {
                return Err(Error::UnexpectedOffset { expected, found: header.base_offset });
            }
            expected = header.next_offset();
            if expected <= header.base_offset {
                let reason = "the offsets of a batch do not ascend";
                return Err(Error::InvalidRecord { reason });
            }
            headers.push((header, transaction_marker(batch)?));
        }
        let base_offset = batches.first().map_or(expected, |batch| batch.header().base_offset);
        self.admit(batches.iter().map(Batch::header), WritePurpose::Follow)?;
        let mut start = 0;
        while let Some((first, _)) = headers.get(start) {
            self.roll_if_full(&mut writer, first)?;
            // One write takes all the batches that fit into the active segment.
            let mut size = first.size;
            let mut end = start + 1;
            while let Some((header, _)) = headers.get(end) {
                size += header.size;
                if self.is_full(&mut writer, size, header)? {
                    break;
                }
                end += 1;
            }
            let mut parts: Vec<_> =
                batches[start..end].iter().map(|batch| IoSlice::new(batch.bytes())).collect();
            self.write(&mut writer, &mut parts, &headers[start..end])?;
            start = end;
        }
        self.advance_backlog(&mut writer)?;
        Ok(LogAppendInfo {
            base_offset,
            last_offset: expected - 1,
            log_start_offset: self.log.start_offset(),
            duplicate: None,
        })
    }

    /// Fails unless the file system has space for the batches, which are written next. See [`crate::directory::space`].
    fn admit<'h>(
        &self,
        headers: impl Iterator<Item = &'h BatchHeader>,
        purpose: WritePurpose,
    ) -> Result<(), Error> {
        let volume = &self.log.folder.volume;
        match (&volume.file_system, space_needed(self.log.class, headers, purpose)) {
            (Some(file_system), Some((purpose, size))) if !file_system.admit(purpose, size) => {
                Err(Error::no_room(&volume.root))
            }
            _ => Ok(()),
        }
    }

    /// Whether `size` bytes that end with the batch `last` belong into a new segment.
    fn is_full(
        &self,
        writer: &mut LogWriter<'_>,
        size: usize,
        last: &BatchHeader,
    ) -> Result<bool, Error> {
        let active = writer.active_mut();
        active.should_roll(size, last.last_offset(), last.max_timestamp, &self.settings, self.now)
    }

    fn roll_if_full(&self, writer: &mut LogWriter<'_>, header: &BatchHeader) -> Result<(), Error> {
        if self.is_full(writer, header.size, header)? {
            let roll = || writer.roll(header.base_offset, &self.settings, self.now);
            self.log.folder.volume.watch_for_hang(roll)?;
        }
        Ok(())
    }

    fn write(
        &self,
        writer: &mut LogWriter<'_>,
        parts: &mut [IoSlice<'_>],
        batches: &[(BatchHeader, Option<TransactionMarker>)],
    ) -> Result<(), Error> {
        self.log
            .folder
            .volume
            .watch_for_hang(|| writer.write(parts, batches, &self.settings, self.now))
    }

    /// Expires producers after each append of a [`Backlog`], so that they never pile up. Ends the backlog once all its batches are
    /// appended.
    fn advance_backlog(&self, writer: &mut LogWriter<'_>) -> Result<(), Error> {
        let Some(end_offset) = writer.producer_state().backlog().map(Backlog::end_offset) else {
            return Ok(());
        };
        writer.expire_producers(self.now);
        if writer.next_offset() < end_offset {
            return Ok(());
        }
        writer.producer_state_mut().end_backlog();
        writer.write_snapshot()
    }
}

/// Returns the purpose and the bytes for which the batches need disk space, or `None` if they are never refused. The records of clients
/// count as `purpose`. Markers and internal topics may fill the disk further.
pub(super) fn space_needed<'a>(
    class: LogClass,
    headers: impl Iterator<Item = &'a BatchHeader>,
    purpose: WritePurpose,
) -> Option<(WritePurpose, u64)> {
    let mut size = 0;
    let mut has_records = false;
    for header in headers {
        size += header.size as u64;
        has_records |= !header.is_control();
    }
    match class {
        _ if size == 0 => None,
        LogClass::Records if has_records => Some((purpose, size)),
        LogClass::Records | LogClass::Internal => Some((WritePurpose::Internal, size)),
        LogClass::Metadata => None,
    }
}

fn transaction_marker(batch: &Batch) -> Result<Option<TransactionMarker>, Error> {
    let header = batch.header();
    if header.is_control() && header.has_producer() {
        TransactionMarker::of(batch)
    } else {
        Ok(None)
    }
}
