//! Opening a log: finding its end, and after a crash the last batch that is whole.
//!
//! How much is looked at depends on how the log was left ([`Shutdown`]):
//!
//! - *clean*: the last index entry of the newest segment and the headers after it;
//! - *killed*, and the machine stayed up: everything that was written is still in the page cache, so
//!   only the last write can be torn. Index entries are written out every few hundred kilobytes;
//!   batches after the last of them are checked;
//! - *power lost*, or a sync has failed: what was not synced may be gone, in any order. Below the
//!   recovery point all was synced; batches above are checked, and the log is cut at the first that is
//!   not whole.
//!
//! Whatever is cut off is copied first (`copies`). Damage that no crash has done is not cut off at all: it stays in the log,
//! which is served around it (`scan`).
//!
//! What is derived from batches and may be missing from its file (index entries, epochs) is made
//! again on the way. Producer state is not: [`load_producers`] reads it when first asked for.

pub(crate) mod copies;
mod log_files;
mod producers;
mod scan;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::RangeInclusive,
    sync::Arc,
};

pub(crate) use self::producers::load_producers;
use self::{
    log_files::Names,
    scan::{Indexes, Scan},
};
use crate::{
    checkpoint,
    config::Config,
    epochs::Epochs,
    error::Error,
    files::{Kind, Place, file_name},
    segment::{Active, Segment},
};

/// How the log was left by whoever wrote to it last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    /// Closed; all of it is on the disk.
    Clean,
    /// The process ended without closing it, but the machine has not been restarted since.
    Killed,
    /// The machine went down or the disk has failed, or nobody knows.
    PowerLost,
}

/// What is known about a log from the directory's checkpoints.
#[derive(Debug, Clone, Copy)]
pub struct Start {
    pub shutdown: Shutdown,
    /// Everything below is on the disk.
    pub recovery_point: i64,
    pub log_start_offset: i64,
}

impl Start {
    /// Of a log that is not there yet, or was closed.
    pub fn clean() -> Start {
        Start { shutdown: Shutdown::Clean, recovery_point: 0, log_start_offset: 0 }
    }
}

pub(crate) struct Opened {
    pub(crate) segments: BTreeMap<i64, Arc<Segment>>,
    pub(crate) active: Active,
    pub(crate) start_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) flushed_offset: i64,
    pub(crate) epochs: Epochs,
    /// The epochs are not those of the checkpoint.
    pub(crate) epochs_changed: bool,
    pub(crate) snapshots: BTreeSet<i64>,
    /// Sealed segments whose indexes were written again, and are not on the disk yet.
    pub(crate) rewritten: Vec<Arc<Segment>>,
    /// Copies of what this recovery and earlier ones have cut off: when they were made (ms), and their names.
    pub(crate) copies: Vec<(i64, String)>,
    /// Records are damaged that stay in the log.
    pub(crate) is_damaged: bool,
    pub(crate) has_marks: bool,
}

pub(crate) const EPOCHS: &str = "leader-epoch-checkpoint";
pub(crate) const MARKS: &str = "sordini-compaction-checkpoint";
pub(crate) const SNAPSHOT: &str = "snapshot";

pub(crate) fn open(
    place: &Arc<Place>,
    config: &Config,
    start: Start,
    now: i64,
) -> Result<Opened, Error> {
    let mut names = Names::tidy(place)?;
    let mut epochs = read_epochs(place)?;
    // A tiered log tells by its epochs which remote segments are its own, so a missing file is a loss too.
    let is_missing = |epochs: &Epochs| config.tiering.is_some() && epochs.entries().is_empty();
    let epochs_lost = epochs.as_ref().is_none_or(is_missing);
    let checkpointed = epochs.clone();
    let mut segments = BTreeMap::new();
    for base_offset in &names.logs {
        let path = place.path(&file_name(*base_offset, Kind::Log.suffix()));
        let size = place.volume.done("stat", &path, place.disk().size(&path))?;
        let has_txns = names.has(*base_offset, Kind::TxnIndex);
        let mut segment = Segment::existing(place, *base_offset, size, has_txns);
        *segment.has_txn_checksums.get_mut() = names.has(*base_offset, Kind::TxnChecksums);
        segments.insert(*base_offset, Arc::new(segment));
    }
    for (base_offset, segment) in &segments {
        let next = names.logs.range(base_offset..).nth(1);
        let may_be_compacted = config.compact && next.is_some_and(|it| *it <= start.recovery_point);
        mend_aborted(segment, may_be_compacted, &mut names.snapshots)?;
        if next.is_some() && segment.size() == 0 {
            place.suspect(*base_offset);
        }
    }
    restore_aborted(place, &segments, &mut names, config, now)?;

    let mut log = Scan {
        place,
        config,
        start,
        now,
        epochs: epochs.take().unwrap_or_default(),
        checkpointed: checkpointed.clone().unwrap_or_default(),
        epochs_lost,
        epochs_cut: false,
        copies: std::mem::take(&mut names.copies),
        is_damaged: false,
    };
    let mut active = None;
    let mut rewritten = Vec::new();
    let mut end_offset = start.log_start_offset;
    let bases: Vec<i64> = segments.keys().copied().collect();
    for (at, base_offset) in bases.iter().enumerate() {
        let segment = &segments[base_offset];
        let next_base = bases.get(at + 1).copied();
        let has = |kind| names.has(*base_offset, kind);
        let indexes = match (has(Kind::OffsetIndex), has(Kind::TimeIndex)) {
            (true, true) => Indexes::Both,
            (false, false) => Indexes::Neither,
            _ => Indexes::One,
        };
        let settled = match start.shutdown {
            Shutdown::Clean | Shutdown::Killed => next_base.is_some(),
            // One that ends below the recovery point: a flush came after it was sealed, and took
            // its indexes along. At the recovery point is not enough, it may have been sealed since.
            Shutdown::PowerLost => next_base.is_some_and(|next| next < start.recovery_point),
        };
        if settled && indexes == Indexes::Both && !epochs_lost {
            continue;
        }
        let file_size = segment.size();
        let (scanned, end) = log.segment(segment, next_base.map(|it| &*segments[&it]), indexes)?;
        end_offset = end;
        // A sealed segment that lost its end with the power is shorter than where the next begins.
        // Compaction leaves such gaps too, so a compacted log syncs a segment before it begins the next.
        let gap = start.shutdown == Shutdown::PowerLost
            && !config.compact
            && start.recovery_point <= end
            && next_base.is_some_and(|next| end < next);
        // It is longer if the power cut has undone a truncation whose sync had failed.
        let overlap = start.shutdown == Shutdown::PowerLost
            && next_base.is_some_and(|next| start.recovery_point < next && next < end);
        let cut = scanned.size < file_size || gap || overlap;
        if settled {
            // Its indexes were lost, or the epochs: no flush comes by here again.
            segment.sync(true)?;
        } else if next_base.is_some() {
            rewritten.push(Arc::clone(segment));
        }
        active = Some(scanned);
        if cut {
            // Whatever follows the hole is not the log's any more.
            for base_offset in &bases[at + 1..] {
                if let Some(segment) = segments.remove(base_offset) {
                    let path = segment.log.path(place);
                    let copy = copies::keep_whole(&segment, now)?;
                    tracing::warn!(
                        path = %path.display(),
                        bytes = segment.size(),
                        log_end_offset = end,
                        copy,
                        "removed a segment that does not continue the log; its records are in the file that copy names"
                    );
                    log.copies.push(copy);
                }
            }
            place.sync_dir()?;
            break;
        }
    }
    let Scan { mut epochs, copies, is_damaged, .. } = log;

    if end_offset < start.log_start_offset {
        tracing::warn!(
            dir = %place.dir().display(),
            end_offset,
            log_start_offset = start.log_start_offset,
            "the log ends before its start offset; all of it is deleted"
        );
        remove_epochs(place)?;
        for segment in std::mem::take(&mut segments).into_values() {
            tracing::warn!(
                path = %segment.log.path(place).display(),
                bytes = segment.size(),
                "removed a segment below the start offset"
            );
            segment.mark_deleted()?;
            segment.remove()?;
        }
        place.sync_dir()?;
        active = None;
        end_offset = start.log_start_offset;
        epochs.clear();
    }
    let active = match active {
        Some(active) => active,
        None => {
            let active = Active::create(place, end_offset, config, now)?;
            segments.insert(end_offset, Arc::clone(&active.segment));
            active
        }
    };
    let first = segments.keys().next().copied().unwrap_or(end_offset);
    let start_offset = match config.tiering {
        // Taking the first segment for the start would make the cluster delete the remote segments before it.
        Some(_) => start.log_start_offset,
        None => start.log_start_offset.max(first),
    };
    let flushed_offset = match start.shutdown {
        Shutdown::Clean => end_offset,
        Shutdown::Killed | Shutdown::PowerLost => start.recovery_point.min(end_offset),
    };
    if start_offset < end_offset && epochs.at(start_offset).is_none() {
        epochs = complete_epochs(&segments, start_offset, &epochs)?;
    }
    epochs.truncate_from_end(end_offset);
    if start.log_start_offset > first || config.tiering.is_some() {
        epochs.truncate_from_start(start_offset);
    }
    // After a power cut, a snapshot above the recovery point may know more than has survived: a
    // transaction as ended whose marker is there but whose entry in the index is not.
    let snapshots_end = match start.shutdown {
        Shutdown::Clean | Shutdown::Killed => end_offset,
        // No batch can stand in for the snapshot at the first segment.
        Shutdown::PowerLost => flushed_offset.max(first),
    };
    let snapshots = tidy_snapshots(place, names.snapshots, &segments, first..=snapshots_end)?;
    Ok(Opened {
        segments,
        active,
        start_offset,
        end_offset,
        flushed_offset,
        epochs_changed: checkpointed.as_ref() != Some(&epochs),
        epochs,
        snapshots,
        rewritten,
        copies: copies.into_iter().filter_map(copies::dated).collect(),
        is_damaged,
        has_marks: names.has_marks,
    })
}

/// Cuts a damaged index of aborted transactions, and removes the later snapshots, so that loading the producers completes it.
///
/// The snapshot before a compacted segment may have a transaction whose marker is gone. That index is left to the scrub.
fn mend_aborted(
    segment: &Segment,
    may_be_compacted: bool,
    snapshots: &mut BTreeSet<i64>,
) -> Result<(), Error> {
    let index = segment.read_aborted()?;
    let place = &segment.place;
    if index.fails_checksum && may_be_compacted {
        place.suspect(segment.base_offset);
    } else if !index.is_whole() {
        tracing::warn!(path = %segment.txns.path(place).display(), "a file is damaged; rebuilding it from the log");
        for offset in snapshots.split_off(&(segment.base_offset + 1)) {
            place.remove(&file_name(offset, SNAPSHOT))?;
        }
        place.sync_dir()?;
        segment.keep_aborted(&index.entries)?;
    }
    Ok(())
}

/// Completes the indexes of aborted transactions where the offset index is missing, as Apache Kafka does: `rm *index` removes both.
///
/// It comes before the scan, which makes the offset indexes again. Loading the producers covers all that follows the newest snapshot.
fn restore_aborted(
    place: &Place,
    segments: &BTreeMap<i64, Arc<Segment>>,
    names: &mut Names,
    config: &Config,
    now: i64,
) -> Result<(), Error> {
    let newest = names.snapshots.last().copied().unwrap_or(0);
    let lacks_index = |base_offset| !names.has(base_offset, Kind::OffsetIndex);
    // A file of checksums would have shown the loss.
    let mut doubtful = segments.range(..newest).filter(|(base_offset, it)| {
        0 < it.size() && lacks_index(**base_offset) && !names.has(**base_offset, Kind::TxnChecksums)
    });
    let Some((&first, _)) = doubtful.next() else {
        return Ok(());
    };
    let last = doubtful.next_back().map_or(first, |(it, _)| *it);
    let end = names.logs.range(last..).nth(1).copied().unwrap_or(newest);
    for (_, segment) in segments.iter().filter(|(it, _)| lacks_index(**it)) {
        segment.offsets.note_missing();
    }
    let mut later = names.snapshots.split_off(&(first + 1));
    load_producers(place, segments, &mut names.snapshots, end, config, now)?;
    names.snapshots.append(&mut later);
    Ok(())
}

/// Must precede the removal of all segments, which would otherwise look lost. After a crash in between, the batches tell the epochs.
pub(crate) fn remove_epochs(place: &Place) -> Result<(), Error> {
    place.remove(EPOCHS)?;
    place.sync_dir()
}

/// `None` if the file is damaged: it was being replaced when the power went.
fn read_epochs(place: &Place) -> Result<Option<Epochs>, Error> {
    let path = place.path(EPOCHS);
    // One wrong digit would otherwise drop the entries that it contradicts.
    let ascending = |entries: Vec<(i32, i64)>| {
        if entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1) {
            Ok(entries)
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    };
    match checkpoint::read_epochs(place.disk(), &path).and_then(ascending) {
        Err(err) if err.kind() == io::ErrorKind::InvalidData => {
            // Apache Kafka leaves it empty until the log has a record.
            if !place.disk().size(&path).is_ok_and(|size| size == 0) {
                tracing::warn!(path = %path.display(), "a file is damaged; rebuilding it from the log");
            }
            Ok(None)
        }
        read => Ok(Some(Epochs::new(place.volume.done("read", &path, read)?))),
    }
}

/// The epochs from `start_offset` on. The checkpoint may know them only from a later offset: the
/// start offset had moved there when the process died, and had not reached its own checkpoint.
fn complete_epochs(
    segments: &BTreeMap<i64, Arc<Segment>>,
    start_offset: i64,
    known: &Epochs,
) -> Result<Epochs, Error> {
    let mut complete = Epochs::default();
    let Some((_, first_known)) = known.entries().first().copied() else {
        return Ok(complete);
    };
    let floor = segments.range(..=start_offset).next_back();
    let floor = floor.map_or(start_offset, |(base_offset, _)| *base_offset);
    for segment in segments.range(floor..first_known).map(|(_, segment)| segment) {
        let size = segment.size();
        let Some(located) = segment.locate(start_offset, size)? else {
            continue;
        };
        segment.walk(located.position, size, 4096, |walk| {
            while let Some((_, header)) = walk.next_whole()?
                && header.base_offset < first_known
            {
                complete.assign(header.leader_epoch, header.base_offset.max(start_offset));
            }
            Ok(())
        })?;
    }
    for (epoch, first) in known.entries() {
        complete.assign(*epoch, *first);
    }
    Ok(complete)
}

/// Keeps what Kafka keeps: a snapshot for each segment's start, and the newest one. None outside `usable`.
fn tidy_snapshots(
    place: &Place,
    found: BTreeSet<i64>,
    segments: &BTreeMap<i64, Arc<Segment>>,
    usable: RangeInclusive<i64>,
) -> Result<BTreeSet<i64>, Error> {
    let newest = found.range(..=usable.end()).next_back().copied();
    let mut kept = BTreeSet::new();
    for offset in found {
        let wanted = segments.contains_key(&offset) || Some(offset) == newest;
        if wanted && usable.contains(&offset) {
            kept.insert(offset);
        } else {
            place.remove(&file_name(offset, SNAPSHOT))?;
        }
    }
    Ok(kept)
}
