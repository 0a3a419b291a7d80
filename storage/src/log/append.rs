//! Appends: a producer's batch on the leader, the leader's batches on a follower, and another cluster's batches on a mirror's leader.

use std::{io::IoSlice, sync::Arc};

use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};

use super::{Log, backlog::Backlog, first_gap, writer::LogWriter};
use crate::{
    config::LogSettings,
    directory::space::{LogClass, WritePurpose},
    error::Error,
    producers::{AppendChecks, AppendVerdict, ProducerControl, TransactionMarker},
};

/// A mirrored log takes no offset from here on, so that its own producers can never overflow one.
const MIRRORED_OFFSET_MAX: i64 = 1 << 62;

/// A mirrored log takes no more batches while it has this many open transactions, which bounds the memory that its source can claim.
const MIRRORED_TRANSACTIONS_MAX: usize = 100_000;

/// A batch's header as the log stores it, and the batch's effect on the producer state if it is a control batch.
type CheckedHeader = (BatchHeader, Option<ProducerControl>);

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
        let control = ProducerControl::of(batch)?;
        let mut writer = self.leader_writer(leader_epoch)?;
        let base_offset = writer.next_offset();
        let header = BatchHeader { base_offset, leader_epoch, ..*batch.header() };
        let admit = || self.admit([&header].into_iter(), WritePurpose::Produce);
        if header.has_producer() {
            let marker = control.and_then(ProducerControl::marker);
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
        self.write(&mut writer, &mut parts, &[(header, control)])?;
        Ok(LogAppendInfo {
            base_offset,
            last_offset: header.last_offset(),
            log_start_offset: self.log.start_offset(),
            duplicate: None,
        })
    }

    pub(super) fn append_as_follower(&self, batches: &[Batch]) -> Result<LogAppendInfo, Error> {
        let mut writer = self.log.writer()?;
        let headers = checked_headers(batches, writer.next_offset())?;
        self.admit(batches.iter().map(Batch::header), WritePurpose::Follow)?;
        let mut parts = Vec::from_iter(batches.iter().map(|batch| IoSlice::new(batch.bytes())));
        let appended = self.write_all(&mut writer, &mut parts, &headers)?;
        self.advance_backlog(&mut writer)?;
        Ok(appended)
    }

    pub(super) fn append_as_mirror(
        &self,
        batches: &[Batch],
        leader_epoch: i32,
    ) -> Result<LogAppendInfo, Error> {
        let mut writer = self.leader_writer(leader_epoch)?;
        let mut headers = checked_headers(batches, writer.next_offset())?;
        headers.iter_mut().for_each(|(header, _)| header.leader_epoch = leader_epoch);
        if self.settings.is_mirrored {
            self.check_source_batches(&mut writer, batches)?;
        }
        self.admit(batches.iter().map(Batch::header), WritePurpose::Produce)?;
        self.note_gaps(&writer, batches)?;
        let stamped = Vec::from_iter(headers.iter().map(|(header, _)| header.encode()));
        let parts = batches.iter().zip(&stamped).flat_map(|(batch, stamped)| {
            [IoSlice::new(stamped), IoSlice::new(&batch.bytes()[HEADER_SIZE..])]
        });
        self.write_all(&mut writer, &mut Vec::from_iter(parts), &headers)
    }

    fn leader_writer(&self, leader_epoch: i32) -> Result<LogWriter<'a>, Error> {
        let writer = self.log.writer()?;
        let own_leader_epoch = writer.own_leader_epoch();
        if leader_epoch < own_leader_epoch {
            return Err(self.log.fail_invariant(format_args!(
                "an append in leader epoch {leader_epoch} follows the start of epoch {own_leader_epoch}"
            )));
        }
        Ok(writer)
    }

    /// Refuses batches that only a faulty source sends, and that would harm this log later.
    fn check_source_batches(
        &self,
        writer: &mut LogWriter<'_>,
        batches: &[Batch],
    ) -> Result<(), Error> {
        let invalid = |reason| Err(Error::InvalidRecord { reason });
        if batches.last().is_some_and(|last| MIRRORED_OFFSET_MAX <= last.header().last_offset()) {
            return invalid("the offsets of a batch are too large");
        }
        // Compaction decodes every control batch, and would fail for good on a malformed one.
        for batch in batches.iter().filter(|batch| batch.header().is_control()) {
            TransactionMarker::of(batch)?;
        }
        if MIRRORED_TRANSACTIONS_MAX <= writer.producers(self.now)?.open_transaction_count() {
            return invalid("the partition has too many open transactions");
        }
        Ok(())
    }

    /// Records the gaps that the source's compaction has left, so that they are not mistaken for lost records. They are no purge: no
    /// replica here has ever had those offsets, so no follower has missed anything. One mark for each segment is enough.
    fn note_gaps(&self, writer: &LogWriter<'_>, batches: &[Batch]) -> Result<(), Error> {
        let marks = &self.log.marks;
        if let Some(last) = batches.last()
            && first_gap(writer.next_offset(), batches).is_some()
            && !marks.may_have_gaps(writer.active().segment.base_offset)?
        {
            marks.note_compacted(last.header().next_offset(), 0, &self.settings)?;
        }
        Ok(())
    }

    /// Writes batches that have their offsets, and rolls the log where needed. Each batch has the same number of `parts`.
    fn write_all(
        &self,
        writer: &mut LogWriter<'_>,
        parts: &mut [IoSlice<'_>],
        headers: &[CheckedHeader],
    ) -> Result<LogAppendInfo, Error> {
        let base_offset = headers.first().map_or(writer.next_offset(), |(it, _)| it.base_offset);
        let parts_per_batch = parts.len() / headers.len().max(1);
        let mut start = 0;
        while let Some((first, _)) = headers.get(start) {
            self.roll_if_full(writer, first)?;
            // One write takes all the batches that fit into the active segment.
            let mut size = first.size;
            let mut end = start + 1;
            while let Some((header, _)) = headers.get(end) {
                size += header.size;
                if self.is_full(writer, size, header)? {
                    break;
                }
                end += 1;
            }
            let parts = &mut parts[start * parts_per_batch..end * parts_per_batch];
            self.write(writer, parts, &headers[start..end])?;
            start = end;
        }
        Ok(LogAppendInfo {
            base_offset,
            last_offset: writer.next_offset() - 1,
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
                Err(Error::NoRoom { dir: volume.root.to_path_buf() })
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
            // A mirrored log begins the segment before a gap, if the index can span it. After a power cut, recovery would take a gap
            // between two segments for the loss of the first one's end, unless the topic is still compacted.
            let end_offset = writer.next_offset();
            let includes_gap = self.settings.is_mirrored
                && i32::try_from(header.last_offset() - end_offset).is_ok();
            let base_offset = if includes_gap { end_offset } else { header.base_offset };
            let roll = || writer.roll(base_offset, &self.settings, self.now);
            self.log.folder.volume.watch_for_hang(roll)?;
        }
        Ok(())
    }

    fn write(
        &self,
        writer: &mut LogWriter<'_>,
        parts: &mut [IoSlice<'_>],
        batches: &[CheckedHeader],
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

/// Returns the headers of batches that already have offsets. Fails unless those ascend from `expected` on.
fn checked_headers(batches: &[Batch], mut expected: i64) -> Result<Vec<CheckedHeader>, Error> {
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
        headers.push((header, ProducerControl::of(batch)?));
    }
    Ok(headers)
}
