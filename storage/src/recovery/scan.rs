//! Reading a segment again: up to its last whole batch, completing what is derived from batches on the way.
//!
//! What is not whole is cut off only if the crash can have done it. That is what was written last before a kill, and what
//! was not flushed before a power cut. Other damage stays in the log, whatever follows it is served, and the log says which
//! offsets are concerned.

use std::{ops::Range, sync::Arc};

use super::{Shutdown, Start, copies};
use crate::{
    config::Config,
    epochs::Epochs,
    error::Error,
    files::{Place, read_small},
    index::{OffsetEntry, TimeEntry, decode_ascending},
    read::Walk,
    segment::{Active, NO_TIMESTAMP, Segment},
};

/// How far the headers of batches are read ahead when a whole segment is walked.
const SCAN_CHUNK: usize = 1 << 20;

/// Reads segments again and completes what is derived from them.
pub(super) struct Scan<'a> {
    pub(super) place: &'a Arc<Place>,
    pub(super) config: &'a Config,
    pub(super) start: Start,
    pub(super) now: i64,
    pub(super) epochs: Epochs,
    /// As the file has them.
    pub(super) checkpointed: Epochs,
    pub(super) epochs_lost: bool,
    /// The epochs from the first batch scanned on were dropped, to be found again.
    pub(super) epochs_cut: bool,
    /// Copies that were made of what was cut off.
    pub(super) copies: Vec<String>,
    /// Records were found to be damaged, and are kept.
    pub(super) is_damaged: bool,
}

/// Which of its two index files a segment has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Indexes {
    Both,
    One,
    /// As a segment has before its first entries are written out.
    Neither,
}

/// Where to begin with a segment: a position, and the least offset that the batch there may have.
#[derive(Debug, Clone, Copy)]
struct Begin {
    position: u64,
    offset: i64,
}

impl Scan<'_> {
    /// The segment up to its end, and the offset after that. Its end is the last whole batch, or the end of the file if
    /// what is damaged there had been written in good order. `successor` is the next segment, if there is one.
    pub(super) fn segment(
        &mut self,
        segment: &Arc<Segment>,
        successor: Option<&Segment>,
        indexes: Indexes,
    ) -> Result<(Active, i64), Error> {
        let file_size = segment.size();
        let mut active = Active::resume(Arc::clone(segment), self.config, self.now);
        let trusted = if indexes != Indexes::Both || self.epochs_lost {
            None
        } else {
            match self.start.shutdown {
                Shutdown::Clean | Shutdown::Killed => Some(i64::MAX),
                Shutdown::PowerLost => Some(self.start.recovery_point),
            }
        };
        let clean = self.start.shutdown == Shutdown::Clean && trusted.is_some();
        let from = match trusted {
            Some(_) if clean => self.last_indexed(segment, file_size)?,
            Some(below) => self.trust_index(segment, file_size, below)?,
            // Creating two files would take longer than all the rest. They are created at the next clean stop.
            None if indexes == Indexes::Neither && self.start.shutdown == Shutdown::Killed => {
                segment.offsets.note_missing();
                segment.times.note_missing();
                Begin::start_of(segment)
            }
            None => self.drop_index(segment)?,
        };
        active.size = from.position;
        let end_offset = self.batches(&mut active, from.offset, successor, !clean)?;
        if active.size < file_size {
            self.cut(&active, file_size, end_offset)?;
        }
        match self.start.shutdown {
            // The index may have reached the disk when its batches have not, and what was cut from
            // it may be back. What is dropped, loading the producers finds again.
            Shutdown::PowerLost => {
                segment.truncate_aborted(end_offset.min(self.start.recovery_point))?;
            }
            Shutdown::Killed => segment.truncate_aborted(end_offset)?,
            Shutdown::Clean => (),
        }
        if successor.is_some() {
            active.seal()?;
        }
        tracing::debug!(
            path = %segment.log.path(self.place).display(),
            from = from.position,
            size = active.size,
            end_offset,
            "scanned"
        );
        Ok((active, end_offset))
    }

    /// Cuts the file off where the segment ends.
    fn cut(&mut self, active: &Active, file_size: u64, end_offset: i64) -> Result<(), Error> {
        let segment = &active.segment;
        let path = segment.log.path(self.place);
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
        let done = segment.log.get(self.place)?.set_size(active.size);
        self.place.volume.done("truncate", &path, done)?;
        segment.set_size(active.size);
        if self.start.shutdown == Shutdown::PowerLost {
            // What follows may be whole. Another power cut must not bring it back behind what is
            // written there now.
            segment.sync(false)?;
        }
        Ok(())
    }

    /// Indexes the batches from `active.size` on, up to where the segment ends. Returns the offset after the last.
    fn batches(
        &mut self,
        active: &mut Active,
        from_offset: i64,
        successor: Option<&Segment>,
        check: bool,
    ) -> Result<i64, Error> {
        let segment = Arc::clone(&active.segment);
        let end = segment.size();
        let next_base = successor.map(|it| it.base_offset);
        let power_lost = self.start.shutdown == Shutdown::PowerLost;
        let mut end_offset = from_offset;
        let chunk = if check { SCAN_CHUNK } else { 4096 };
        let mut leader_epoch = i32::MIN;
        // Where damage begins that stays in the log, and the first offset in it.
        let mut damage: Option<(u64, i64)> = None;
        let mut walk = Walk::new(&segment, active.size, end, chunk)?.after(from_offset);
        loop {
            let next = match walk.next() {
                Ok(Some((at, mut header))) => {
                    // No CRC covers the epoch and the base offset. The checkpoints know them, except for the last writes before a crash.
                    let flushed = self.start.recovery_point;
                    let is_noted =
                        header.next_offset() <= flushed || !power_lost && walk.position() < end;
                    if is_noted && walk.has_stray_epoch(at, &header, &self.checkpointed)? {
                        header.leader_epoch =
                            self.checkpointed.of(&header).unwrap_or(header.leader_epoch);
                        self.place.suspect(segment.base_offset);
                    }
                    // The checkpoint begins at the start offset, and no earlier batch has a later epoch.
                    if is_noted
                        && let Some(&(epoch, first)) = self.checkpointed.entries().first()
                        && header.base_offset < first
                    {
                        header.leader_epoch = header.leader_epoch.min(epoch);
                    }
                    let is_raised = end_offset + i64::from(header.last_offset_delta) + 1 == flushed
                        && self.start.shutdown == Shutdown::Clean
                        && walk.position() == end
                        && next_base.is_none()
                        && end_offset < header.base_offset;
                    // Epochs never descend. Believing a raised one would put the log ahead of the cluster's metadata.
                    let noted = self.checkpointed.of(&header);
                    let mut has_raised_epoch = false;
                    if !is_noted
                        && leader_epoch < header.leader_epoch
                        && noted != Some(header.leader_epoch)
                        && let Some(next) = epoch_at(&segment, walk.position()..end, successor)?
                        && (leader_epoch.max(0)..header.leader_epoch).contains(&next)
                    {
                        // Within a segment, the next batch may be a leftover instead, so neither can be trusted.
                        has_raised_epoch = walk.position() < end;
                        header.leader_epoch = noted.unwrap_or(next).clamp(leader_epoch, next);
                        self.place.suspect(segment.base_offset);
                    }
                    // Batches of an older epoch, or with offsets that were there before, are leftovers of what was cut
                    // off once.
                    let fits = header.base_offset >= end_offset
                        && !is_raised
                        && !has_raised_epoch
                        && !walk.has_raised_offsets(&header)?
                        && (header.leader_epoch >= leader_epoch || !power_lost)
                        && i32::try_from(header.last_offset() - segment.base_offset).is_ok();
                    // A damaged header must not give the log another end.
                    let is_sparse = header.record_count <= header.last_offset_delta;
                    let is_whole =
                        fits && (!check && !is_sparse || walk.is_whole(at, header.size)?);
                    if !is_whole {
                        walk.reject(at);
                    }
                    is_whole.then_some((at, header))
                }
                Ok(None) => break,
                Err(Error::Corrupt { .. }) => None,
                Err(err) => return Err(err),
            };
            let Some((at, header)) = next else {
                let (position, next) = walk.find_damage()?;
                let offset = walk.next_offset().max(from_offset);
                let was_flushed = offset < self.start.recovery_point;
                let is_torn = match self.start.shutdown {
                    _ if was_flushed => false,
                    Shutdown::PowerLost => true,
                    // Only the last write can be.
                    Shutdown::Killed => next_base.is_none() && !walk.is_followed(next)?,
                    // Something was reserved and not written.
                    Shutdown::Clean => next_base.is_none() && walk.is_blank(position)?,
                };
                if is_torn {
                    if let Some((position, offset)) = damage {
                        self.keep_damage(&segment, position..active.size, offset..end_offset);
                    }
                    return Ok(end_offset);
                }
                walk.resume(next)?;
                damage.get_or_insert((position, offset));
                end_offset = offset;
                active.pass(walk.position());
                continue;
            };
            if let Some((position, offset)) = damage.take() {
                self.keep_damage(&segment, position..at, offset..header.base_offset);
            }
            // What the checkpoint says of here on may be from a future that the power cut undid.
            if check && !std::mem::replace(&mut self.epochs_cut, true) {
                self.epochs.truncate_from_end(header.base_offset);
            }
            // The scan begins a little before what the checkpoint does not know.
            if self.epochs.latest().is_none_or(|latest| latest < header.leader_epoch) {
                self.epochs.assign(header.leader_epoch, header.base_offset);
            }
            active.index(&header, self.config)?;
            leader_epoch = header.leader_epoch;
            end_offset = header.next_offset();
        }
        if let Some((position, offset)) = damage {
            // How many records were at the end of the log, only the recovery point can tell. No offset is given out
            // twice.
            let known = next_base.unwrap_or(self.start.recovery_point);
            end_offset = known.max(end_offset).max(offset + 1);
            self.keep_damage(&segment, position..end, offset..end_offset);
        }
        Ok(end_offset)
    }

    fn keep_damage(&mut self, segment: &Segment, positions: Range<u64>, offsets: Range<i64>) {
        self.is_damaged = true;
        self.place.suspect(segment.base_offset);
        // Only the checkpoint knows the epochs that begin in the damage. A repair takes no batch of another epoch.
        for &(epoch, first) in self.checkpointed.entries() {
            if offsets.contains(&first) && self.epochs.latest() < Some(epoch) {
                self.epochs.assign(epoch, first);
            }
        }
        tracing::error!(
            path = %segment.log.path(self.place).display(),
            position = positions.start,
            bytes = positions.end - positions.start,
            from_offset = offsets.start,
            to_offset = offsets.end,
            "damaged records that no crash can explain. They are kept, and the rest of the log is served. Consumers that \
             reach from_offset get an error until another replica has repaired them, and can continue at to_offset"
        );
    }

    /// Where the last index entry points, of a segment that was closed.
    fn last_indexed(&self, segment: &Segment, file_size: u64) -> Result<Begin, Error> {
        segment.offsets.trim(self.place)?;
        segment.times.trim(self.place)?;
        let Some(entry) = segment.offsets.last(self.place)? else {
            return Ok(Begin::start_of(segment));
        };
        match batch_at(segment, file_size, entry)? {
            Some(from) => Ok(from),
            None => self.drop_index(segment),
        }
    }

    /// Keeps the index entries below an offset that agree with the log; returns where to go on.
    fn trust_index(&self, segment: &Segment, file_size: u64, below: i64) -> Result<Begin, Error> {
        // An entry that does not point to its batch condemns those around it less and less likely.
        const TRIES: usize = 16;
        let base_offset = segment.base_offset;
        let bytes = read_small(self.place.disk(), &segment.offsets.handle.path(self.place));
        let path = segment.offsets.handle.path(self.place);
        let bytes = self.place.volume.done("read", &path, bytes)?;
        let mut entries: Vec<OffsetEntry> = decode_ascending(&bytes.unwrap_or_default());
        entries.retain(|entry| base_offset + i64::from(entry.relative_offset) < below);
        if self.start.shutdown == Shutdown::PowerLost
            && let Some(last) = entries.last().copied()
        {
            // The index is not synced with its batches. What was written last may be there in part,
            // and a torn entry can look like one: so much is read at once anyway.
            let reread = i64::try_from(SCAN_CHUNK).unwrap_or(0);
            let whole = i64::from(last.position) - reread;
            entries.retain(|entry| i64::from(entry.position) < whole);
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
        let path = segment.times.handle.path(self.place);
        let bytes = read_small(self.place.disk(), &path);
        let bytes = self.place.volume.done("read", &path, bytes)?;
        let mut times: Vec<TimeEntry> = decode_ascending(&bytes.unwrap_or_default());
        times.retain(|entry| entry.relative_offset <= last.relative_offset);
        segment.offsets.resume(self.place, &entries)?;
        segment.times.resume(self.place, &times)?;
        segment.reread_newest(from.position)?;
        Ok(from)
    }

    fn drop_index(&self, segment: &Segment) -> Result<Begin, Error> {
        segment.offsets.resume(self.place, &[])?;
        segment.times.resume(self.place, &[])?;
        segment.set_newest((NO_TIMESTAMP, segment.base_offset));
        Ok(Begin::start_of(segment))
    }
}

impl Begin {
    fn start_of(segment: &Segment) -> Begin {
        Begin { position: 0, offset: segment.base_offset }
    }
}

/// The leader epoch of the first batch in the `rest` of a segment, or else in its successor. `None` unless that batch is whole.
fn epoch_at(
    segment: &Segment,
    rest: Range<u64>,
    successor: Option<&Segment>,
) -> Result<Option<i32>, Error> {
    if let Some(successor) = successor.filter(|_| rest.is_empty()) {
        return epoch_at(successor, 0..successor.size(), None);
    }
    segment.walk(rest.start, rest.end, 0, |walk| match walk.next() {
        Ok(Some((at, header))) => {
            Ok(walk.is_whole(at, header.size)?.then_some(header.leader_epoch))
        }
        Ok(None) | Err(Error::Corrupt { .. }) => Ok(None),
        Err(err) => Err(err),
    })
}

/// The batch to which an index entry points, if it is there.
fn batch_at(segment: &Segment, file_size: u64, entry: OffsetEntry) -> Result<Option<Begin>, Error> {
    let Ok(position) = u64::try_from(entry.position) else {
        return Ok(None);
    };
    let found = segment.walk(position, file_size, 0, |walk| walk.next());
    match found {
        Ok(Some((_, header))) => {
            let last_offset = segment.base_offset + i64::from(entry.relative_offset);
            let offset = header.base_offset;
            Ok((header.last_offset() == last_offset).then_some(Begin { position, offset }))
        }
        Ok(None) | Err(Error::Corrupt { .. }) => Ok(None),
        Err(err) => Err(err),
    }
}
