//! Scans a segment up to its last intact batch, and rebuilds its index entries and leader epochs on the way.
//!
//! A damaged batch is truncated only if the crash can explain it: it is the last write before a kill, or it was not flushed before a power
//! cut. Other damage stays in the log, the records after it are served, and an error is logged with the affected offsets.

use std::{ops::Range, sync::Arc};

use super::{RecoveryInput, ShutdownKind, copies};
use crate::{
    batch_walk::BatchWalk,
    config::LogSettings,
    epochs::LeaderEpochCache,
    error::Error,
    files::{LogFolder, read_small},
    index::{IndexEntry, OffsetEntry, SparseIndex, decode_ascending},
    segment::{ActiveSegment, NO_TIMESTAMP, Segment},
};

/// The read-ahead in bytes when all batches of a segment are checked.
const SCAN_CHUNK_SIZE: usize = 1 << 20;

/// The state of a scan through the segments of one log.
pub(super) struct RecoveryScan<'a> {
    pub(super) folder: &'a Arc<LogFolder>,
    pub(super) settings: &'a LogSettings,
    pub(super) input: RecoveryInput,
    pub(super) now: i64,
    pub(super) epochs: LeaderEpochCache,
    /// The epochs as the checkpoint has them.
    pub(super) checkpointed_epochs: LeaderEpochCache,
    pub(super) are_epochs_lost: bool,
    /// The epochs from the first scanned batch on have been dropped, so that the scan rebuilds them.
    pub(super) are_epochs_truncated: bool,
    /// The names of the copies of truncated records.
    pub(super) copies: Vec<String>,
    /// The scan has found damaged records, and has kept them.
    pub(super) is_damaged: bool,
}

/// The number of a segment's two index files that exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexFiles {
    Both,
    One,
    /// This is the normal state of a segment before its first entries are written.
    Neither,
}

/// The position at which the scan of a segment begins, and the lowest offset that the batch there may have.
#[derive(Debug, Clone, Copy)]
struct ScanStart {
    position: u64,
    offset: i64,
}

impl RecoveryScan<'_> {
    /// Scans a segment, and returns it as an [`ActiveSegment`], with its end offset. Damage that the crash explains is truncated. Other
    /// damage stays, even at the end of the file. `successor` is the next segment, if there is one.
    pub(super) fn scan_segment(
        &mut self,
        segment: &Arc<Segment>,
        successor: Option<&Segment>,
        indexes: IndexFiles,
    ) -> Result<(ActiveSegment, i64), Error> {
        let file_size = segment.size();
        let mut active = ActiveSegment::resume(Arc::clone(segment), self.settings, self.now);
        let index_trusted_below = if indexes != IndexFiles::Both || self.are_epochs_lost {
            None
        } else {
            match self.input.shutdown {
                ShutdownKind::Clean | ShutdownKind::Killed => Some(i64::MAX),
                ShutdownKind::PowerLost => Some(self.input.recovery_point),
            }
        };
        let is_clean = self.input.shutdown == ShutdownKind::Clean && index_trusted_below.is_some();
        let from = match index_trusted_below {
            Some(_) if is_clean => self.last_indexed(segment, file_size)?,
            Some(below) => self.keep_valid_index_entries(segment, file_size, below)?,
            // The two index files are left missing until the next clean shutdown, because creating them would take longer than the rest of
            // the scan.
            None if indexes == IndexFiles::Neither
                && self.input.shutdown == ShutdownKind::Killed =>
            {
                segment.offset_index.note_missing();
                segment.time_index.note_missing();
                ScanStart::start_of(segment)
            }
            None => self.drop_index(segment)?,
        };
        active.size = from.position;
        let end_offset = self.index_batches(&mut active, from.offset, successor, !is_clean)?;
        if active.size < file_size {
            self.truncate_file(&active, file_size, end_offset)?;
        }
        match self.input.shutdown {
            // The aborted transactions from the recovery point on are dropped. Their entries may have reached the disk without the batches,
            // and the power cut may have undone a truncation of the index. Loading the producers restores the valid entries.
            ShutdownKind::PowerLost => {
                segment.truncate_aborted(end_offset.min(self.input.recovery_point))?;
            }
            ShutdownKind::Killed => segment.truncate_aborted(end_offset)?,
            ShutdownKind::Clean => (),
        }
        if successor.is_some() {
            active.seal()?;
        }
        tracing::debug!(
            path = %segment.log.path(self.folder).display(),
            from = from.position,
            size = active.size,
            end_offset,
            "scanned"
        );
        Ok((active, end_offset))
    }

    /// Truncates the file at the end of the segment, and keeps a copy of the rest.
    fn truncate_file(
        &mut self,
        active: &ActiveSegment,
        file_size: u64,
        end_offset: i64,
    ) -> Result<(), Error> {
        let segment = &active.segment;
        let path = segment.log.path(self.folder);
        if let Some(copy) = copies::keep_end(segment, active.size, self.now)? {
            tracing::warn!(
                path = %path.display(),
                position = active.size,
                bytes = file_size - active.size,
                log_end_offset = end_offset,
                copy,
                "cut the log at its first incomplete batch, which was not on disk before the crash; the records that were \
                 cut off are in the file that copy names"
            );
            self.copies.push(copy);
        }
        let done = segment.log.open(self.folder)?.set_size(active.size);
        self.folder.volume.check_io("truncate", &path, done)?;
        segment.set_size(active.size);
        if self.input.shutdown == ShutdownKind::PowerLost {
            // The truncated part may have intact batches. Another power cut must not bring them back behind the records that are written
            // next.
            segment.sync(false)?;
        }
        Ok(())
    }

    /// Indexes the batches from `active.size` to the end of the segment. Returns the offset after the last batch.
    fn index_batches(
        &mut self,
        active: &mut ActiveSegment,
        from_offset: i64,
        successor: Option<&Segment>,
        checks_batches: bool,
    ) -> Result<i64, Error> {
        let segment = Arc::clone(&active.segment);
        let end = segment.size();
        let next_base = successor.map(|next| next.base_offset);
        let power_lost = self.input.shutdown == ShutdownKind::PowerLost;
        let mut end_offset = from_offset;
        let chunk = if checks_batches { SCAN_CHUNK_SIZE } else { 4096 };
        let mut leader_epoch = i32::MIN;
        // This holds the position and the first offset of damage that stays in the log.
        let mut damage: Option<(u64, i64)> = None;
        let mut walk =
            BatchWalk::new(&segment, active.size, end, chunk)?.with_min_base_offset(from_offset);
        loop {
            let next = match walk.next() {
                Ok(Some((at, mut header))) => {
                    // No CRC covers the leader epoch and the base offset, so they are compared with the epoch checkpoint and the recovery
                    // point. Those two do not cover the last writes before a crash.
                    let recovery_point = self.input.recovery_point;
                    let is_checkpointed = header.next_offset() <= recovery_point
                        || !power_lost && walk.position() < end;
                    if is_checkpointed
                        && walk.has_corrupt_epoch(at, &header, &self.checkpointed_epochs)?
                    {
                        header.leader_epoch = self
                            .checkpointed_epochs
                            .epoch_of(&header)
                            .unwrap_or(header.leader_epoch);
                        self.folder.mark_suspect(segment.base_offset);
                    }
                    // The epoch checkpoint begins at the start offset. The epoch of an earlier batch is capped at that of the first entry,
                    // because epochs never descend.
                    if is_checkpointed
                        && let Some(&(epoch, first)) = self.checkpointed_epochs.entries().first()
                        && header.base_offset < first
                    {
                        header.leader_epoch = header.leader_epoch.min(epoch);
                    }
                    let has_raised_base_offset =
                        end_offset + i64::from(header.last_offset_delta) + 1 == recovery_point
                            && self.input.shutdown == ShutdownKind::Clean
                            && walk.position() == end
                            && next_base.is_none()
                            && end_offset < header.base_offset;
                    // Epochs never descend, so if the next batch has a lower one, damage may have raised the epoch of this batch. Trusting
                    // a raised epoch would put the log ahead of the cluster's metadata.
                    let checkpointed_epoch = self.checkpointed_epochs.epoch_of(&header);
                    let mut has_raised_epoch = false;
                    if !is_checkpointed
                        && leader_epoch < header.leader_epoch
                        && checkpointed_epoch != Some(header.leader_epoch)
                        && let Some(next) =
                            next_intact_batch_epoch(&segment, walk.position()..end, successor)?
                        && (leader_epoch.max(0)..header.leader_epoch).contains(&next)
                    {
                        // If the next batch is in the same segment, it may instead be left over from a truncation. Neither can be trusted,
                        // so this batch counts as damaged. The last batch of a segment only has its epoch corrected.
                        has_raised_epoch = walk.position() < end;
                        header.leader_epoch =
                            checkpointed_epoch.unwrap_or(next).clamp(leader_epoch, next);
                        self.folder.mark_suspect(segment.base_offset);
                    }
                    // A batch with an older epoch, or with offsets that came before, is left over from an earlier truncation.
                    let continues_log = header.base_offset >= end_offset
                        && !has_raised_base_offset
                        && !has_raised_epoch
                        && !walk.has_corrupt_base_offset(&header)?
                        && (header.leader_epoch >= leader_epoch || !power_lost)
                        && i32::try_from(header.last_offset() - segment.base_offset).is_ok();
                    // A batch with fewer records than offsets has its CRC checked even after a clean shutdown, because a damaged header
                    // must not change the end offset of the log.
                    let is_sparse = header.record_count <= header.last_offset_delta;
                    let is_intact = continues_log
                        && (!checks_batches && !is_sparse
                            || walk.has_valid_crc(at, header.size)?);
                    if !is_intact {
                        walk.step_back_to(at);
                    }
                    is_intact.then_some((at, header))
                }
                Ok(None) => break,
                Err(Error::Corrupt { .. }) => None,
                Err(err) => return Err(err),
            };
            let Some((at, header)) = next else {
                let (position, next) = walk.find_damage()?;
                let offset = walk.next_offset().max(from_offset);
                let was_flushed = offset < self.input.recovery_point;
                let is_torn = match self.input.shutdown {
                    _ if was_flushed => false,
                    ShutdownKind::PowerLost => true,
                    // After a kill, only the last write can be torn.
                    ShutdownKind::Killed => {
                        next_base.is_none() && !walk.has_intact_batch_from(next)?
                    }
                    // After a clean shutdown, only a preallocated end that was never written is truncated.
                    ShutdownKind::Clean => {
                        next_base.is_none() && walk.has_only_zeros_from(position)?
                    }
                };
                if is_torn {
                    if let Some((position, offset)) = damage {
                        self.report_kept_damage(
                            &segment,
                            position..active.size,
                            offset..end_offset,
                        );
                    }
                    return Ok(end_offset);
                }
                walk.skip_to_intact_batch(next)?;
                damage.get_or_insert((position, offset));
                end_offset = offset;
                active.skip_damage(walk.position());
                continue;
            };
            if let Some((position, offset)) = damage.take() {
                self.report_kept_damage(&segment, position..at, offset..header.base_offset);
            }
            // The epochs from the first scanned batch on are dropped and rebuilt, because they may describe writes that a crash has undone.
            if checks_batches && !std::mem::replace(&mut self.are_epochs_truncated, true) {
                self.epochs.truncate_from_end(header.base_offset);
            }
            // Only a newer epoch is added, because the scan begins a little before the first epoch that the checkpoint lacks.
            if self.epochs.latest().is_none_or(|latest| latest < header.leader_epoch) {
                self.epochs.assign(header.leader_epoch, header.base_offset);
            }
            active.index(&header, self.settings)?;
            leader_epoch = header.leader_epoch;
            end_offset = header.next_offset();
        }
        if let Some((position, offset)) = damage {
            // The segment ends in damage, which hides how many records it had. No offset may be assigned twice, so the end offset is raised
            // to the next segment's base offset, or in the last segment to the recovery point.
            let known = next_base.unwrap_or(self.input.recovery_point);
            end_offset = known.max(end_offset).max(offset + 1);
            self.report_kept_damage(&segment, position..end, offset..end_offset);
        }
        Ok(end_offset)
    }

    fn report_kept_damage(
        &mut self,
        segment: &Segment,
        positions: Range<u64>,
        offsets: Range<i64>,
    ) {
        self.is_damaged = true;
        self.folder.mark_suspect(segment.base_offset);
        // The epochs that begin within the damage are taken from the checkpoint, because no batch shows them. A repair needs them: it
        // refuses batches whose epoch differs from the log's.
        for &(epoch, first) in self.checkpointed_epochs.entries() {
            if offsets.contains(&first) && self.epochs.latest() < Some(epoch) {
                self.epochs.assign(epoch, first);
            }
        }
        tracing::error!(
            path = %segment.log.path(self.folder).display(),
            position = positions.start,
            bytes = positions.end - positions.start,
            from_offset = offsets.start,
            to_offset = offsets.end,
            "damaged records that no crash can explain. They are kept, and the rest of the log is served. Consumers that \
             reach from_offset get an error until another replica has repaired them, and can continue at to_offset"
        );
    }

    /// Returns the start of the scan in a segment that was closed cleanly: the batch of the last index entry. If that entry is wrong, the
    /// indexes are emptied, and the scan begins at the segment's start.
    fn last_indexed(&self, segment: &Segment, file_size: u64) -> Result<ScanStart, Error> {
        segment.offset_index.trim_zeros(self.folder)?;
        segment.time_index.trim_zeros(self.folder)?;
        let Some(entry) = segment.offset_index.last(self.folder)? else {
            return Ok(ScanStart::start_of(segment));
        };
        match batch_at(segment, file_size, entry)? {
            Some(from) => Ok(from),
            None => self.drop_index(segment),
        }
    }

    /// Keeps the index entries that lie before the offset `below` and agree with the log. Returns the batch at which the scan begins.
    fn keep_valid_index_entries(
        &self,
        segment: &Segment,
        file_size: u64,
        below: i64,
    ) -> Result<ScanStart, Error> {
        // This many entries that do not point to their batches are dropped from the end. After that, the whole index is rebuilt.
        const TRIES: usize = 16;
        let base_offset = segment.base_offset;
        let mut entries = self.read_entries(&segment.offset_index)?;
        entries.retain(|entry| base_offset + i64::from(entry.relative_offset) < below);
        if self.input.shutdown == ShutdownKind::PowerLost
            && let Some(last) = entries.last().copied()
        {
            // The index is not synced with its batches. Its last write may be incomplete, and a torn entry can look valid. The entries for
            // the last chunk are therefore dropped, which costs little because a chunk is read at once anyway.
            let chunk_size = i64::try_from(SCAN_CHUNK_SIZE).unwrap_or(0);
            let trusted_end = i64::from(last.position) - chunk_size;
            entries.retain(|entry| i64::from(entry.position) < trusted_end);
        }
        for _ in 0..TRIES {
            match entries.last() {
                Some(entry) if batch_at(segment, file_size, *entry)?.is_none() => entries.pop(),
                _ => break,
            };
        }
        let Some(last) = entries.last().copied() else {
            return self.drop_index(segment);
        };
        let Some(from) = batch_at(segment, file_size, last)? else {
            return self.drop_index(segment);
        };
        let mut times = self.read_entries(&segment.time_index)?;
        times.retain(|entry| entry.relative_offset <= last.relative_offset);
        segment.offset_index.truncate_to_entries(self.folder, &entries)?;
        segment.time_index.truncate_to_entries(self.folder, &times)?;
        segment.reread_max_timestamp(from.position)?;
        Ok(from)
    }

    fn read_entries<E: IndexEntry>(&self, index: &SparseIndex<E>) -> Result<Vec<E>, Error> {
        let path = index.handle.path(self.folder);
        let bytes =
            self.folder.volume.check_io("read", &path, read_small(self.folder.disk(), &path))?;
        Ok(decode_ascending(&bytes.unwrap_or_default()))
    }

    fn drop_index(&self, segment: &Segment) -> Result<ScanStart, Error> {
        segment.offset_index.truncate_to_entries(self.folder, &[])?;
        segment.time_index.truncate_to_entries(self.folder, &[])?;
        segment.set_max_timestamp_and_offset((NO_TIMESTAMP, segment.base_offset));
        Ok(ScanStart::start_of(segment))
    }
}

impl ScanStart {
    fn start_of(segment: &Segment) -> ScanStart {
        ScanStart { position: 0, offset: segment.base_offset }
    }
}

/// Returns the leader epoch of the first batch in the `rest` of a segment, or else in its successor. `None` unless that batch is intact.
fn next_intact_batch_epoch(
    segment: &Segment,
    rest: Range<u64>,
    successor: Option<&Segment>,
) -> Result<Option<i32>, Error> {
    if let Some(successor) = successor.filter(|_| rest.is_empty()) {
        return next_intact_batch_epoch(successor, 0..successor.size(), None);
    }
    segment.walk(rest.start, rest.end, 0, |walk| match walk.next() {
        Ok(Some((at, header))) => {
            Ok(walk.has_valid_crc(at, header.size)?.then_some(header.leader_epoch))
        }
        Ok(None) | Err(Error::Corrupt { .. }) => Ok(None),
        Err(err) => Err(err),
    })
}

/// Checks that an index entry points to its batch, and returns that batch as a start for the scan.
fn batch_at(
    segment: &Segment,
    file_size: u64,
    entry: OffsetEntry,
) -> Result<Option<ScanStart>, Error> {
    let Ok(position) = u64::try_from(entry.position) else {
        return Ok(None);
    };
    let found = segment.walk(position, file_size, 0, |walk| walk.next());
    match found {
        Ok(Some((_, header))) => {
            let last_offset = segment.base_offset + i64::from(entry.relative_offset);
            let offset = header.base_offset;
            Ok((header.last_offset() == last_offset).then_some(ScanStart { position, offset }))
        }
        Ok(None) | Err(Error::Corrupt { .. }) => Ok(None),
        Err(err) => Err(err),
    }
}
