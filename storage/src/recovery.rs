//! Opens a log: finds its end, and after a crash its last intact batch.
//!
//! How much is checked depends on the last shutdown ([`ShutdownKind`]). `docs/internals/recovery.md` explains the three cases. The check
//! after a kill begins at the last index entry. It is short, because entries are written every few hundred kilobytes.
//!
//! `scan` decides what is truncated, and `copies` keeps those bytes. The scan also rebuilds the index entries and leader epochs that their
//! files may lack. It does not rebuild the producer state, which [`load_producers`] reads when it is first needed.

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
    log_files::LogFiles,
    scan::{IndexFiles, RecoveryScan},
};
use crate::{
    checkpoint,
    config::LogSettings,
    epochs::LeaderEpochCache,
    error::Error,
    files::{FileKind, LogFolder, file_name},
    segment::{ActiveSegment, Segment},
};

/// The way in which the last process that wrote to a log has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutdownKind {
    /// The log was closed, and all of it is on the disk.
    Clean,
    /// The process has exited or crashed without closing the log, but the machine has not restarted since.
    Killed,
    /// The machine went down, the disk has failed, or the cause is unknown.
    PowerLost,
}

/// The facts that the directory and its checkpoints have about a log that is being opened.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryInput {
    pub shutdown: ShutdownKind,
    /// All records below this offset are on the disk.
    pub recovery_point: i64,
    pub log_start_offset: i64,
}

impl RecoveryInput {
    /// Returns the input for a log that does not exist yet, or that was closed.
    pub fn clean() -> RecoveryInput {
        RecoveryInput { shutdown: ShutdownKind::Clean, recovery_point: 0, log_start_offset: 0 }
    }
}

pub(crate) struct RecoveredLog {
    pub(crate) segments: BTreeMap<i64, Arc<Segment>>,
    pub(crate) active: ActiveSegment,
    pub(crate) start_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) flushed_offset: i64,
    pub(crate) epochs: LeaderEpochCache,
    /// The epochs differ from those in the checkpoint.
    pub(crate) epochs_changed: bool,
    /// The offsets of the producer snapshots that were kept.
    pub(crate) snapshots: BTreeSet<i64>,
    /// The sealed segments whose indexes were rebuilt, and are not synced yet.
    pub(crate) reindexed_segments: Vec<Arc<Segment>>,
    /// The files in which this recovery and earlier ones have saved truncated records: the creation time in ms, and the file name.
    pub(crate) copies: Vec<(i64, String)>,
    /// The log has damaged records, which were kept.
    pub(crate) is_damaged: bool,
    /// Whether the log has a [`COMPACTION_MARKS_FILE`].
    pub(crate) has_marks: bool,
}

pub(crate) const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
pub(crate) const COMPACTION_MARKS_FILE: &str = "sordini-compaction-checkpoint";
pub(crate) const SNAPSHOT_SUFFIX: &str = "snapshot";

pub(crate) fn open(
    folder: &Arc<LogFolder>,
    settings: &LogSettings,
    input: RecoveryInput,
    now: i64,
) -> Result<RecoveredLog, Error> {
    let mut files = LogFiles::list_and_clean_up(folder)?;
    let mut epochs = read_epochs(folder)?;
    // The epochs count as lost if their file is damaged. In a tiered log a missing file counts too, because the log recognises its remote
    // segments by its epochs.
    let is_missing =
        |epochs: &LeaderEpochCache| settings.tiering.is_some() && epochs.entries().is_empty();
    let are_epochs_lost = epochs.as_ref().is_none_or(is_missing);
    let checkpointed_epochs = epochs.clone();
    let mut segments = BTreeMap::new();
    for base_offset in &files.logs {
        let path = folder.path(&file_name(*base_offset, FileKind::Log.suffix()));
        let size = folder.volume.check_io("stat", &path, folder.disk().size(&path))?;
        let has_txn_index = files.has(*base_offset, FileKind::TxnIndex);
        let mut segment = Segment::existing(folder, *base_offset, size, has_txn_index);
        *segment.has_txn_checksums.get_mut() = files.has(*base_offset, FileKind::TxnChecksums);
        segments.insert(*base_offset, Arc::new(segment));
    }
    for (base_offset, segment) in &segments {
        let next = files.logs.range(base_offset..).nth(1);
        let may_be_compacted =
            settings.compact && next.is_some_and(|next| *next <= input.recovery_point);
        repair_aborted_index(segment, may_be_compacted, &mut files.snapshots)?;
        if next.is_some() && segment.size() == 0 {
            folder.mark_suspect(*base_offset);
        }
    }
    rebuild_aborted_indexes(folder, &segments, &mut files, settings, now)?;

    let mut scan = RecoveryScan {
        folder,
        settings,
        input,
        now,
        epochs: epochs.take().unwrap_or_default(),
        checkpointed_epochs: checkpointed_epochs.clone().unwrap_or_default(),
        are_epochs_lost,
        are_epochs_truncated: false,
        copies: std::mem::take(&mut files.copies),
        is_damaged: false,
    };
    let mut active = None;
    let mut reindexed_segments = Vec::new();
    let mut end_offset = input.log_start_offset;
    let base_offsets: Vec<i64> = segments.keys().copied().collect();
    for (at, base_offset) in base_offsets.iter().enumerate() {
        let segment = &segments[base_offset];
        let next_base = base_offsets.get(at + 1).copied();
        let has = |kind| files.has(*base_offset, kind);
        let indexes = match (has(FileKind::OffsetIndex), has(FileKind::TimeIndex)) {
            (true, true) => IndexFiles::Both,
            (false, false) => IndexFiles::Neither,
            _ => IndexFiles::One,
        };
        let is_trusted_as_sealed = match input.shutdown {
            ShutdownKind::Clean | ShutdownKind::Killed => next_base.is_some(),
            // If a segment ends below the recovery point, a flush came after it was sealed, and synced its indexes too. A segment that ends
            // exactly at the recovery point may have been sealed after the flush.
            ShutdownKind::PowerLost => next_base.is_some_and(|next| next < input.recovery_point),
        };
        if is_trusted_as_sealed && indexes == IndexFiles::Both && !are_epochs_lost {
            continue;
        }
        let file_size = segment.size();
        let (scanned, end) =
            scan.scan_segment(segment, next_base.map(|next| &*segments[&next]), indexes)?;
        end_offset = end;
        // A sealed segment that lost its end in the power cut ends before the next one begins. A compacted log is exempt, because
        // compaction leaves such gaps too. It cannot lose a segment's end, because it syncs each segment before it begins the next.
        let has_gap = input.shutdown == ShutdownKind::PowerLost
            && !settings.compact
            && input.recovery_point <= end
            && next_base.is_some_and(|next| end < next);
        // A segment overlaps the next one if the power cut has undone a truncation whose sync had failed.
        let has_overlap = input.shutdown == ShutdownKind::PowerLost
            && next_base.is_some_and(|next| input.recovery_point < next && next < end);
        let is_cut = scanned.size < file_size || has_gap || has_overlap;
        if is_trusted_as_sealed {
            // The segment was scanned only because its indexes or the epochs were lost. It is synced now, because no later flush covers it.
            segment.sync(true)?;
        } else if next_base.is_some() {
            reindexed_segments.push(Arc::clone(segment));
        }
        active = Some(scanned);
        if is_cut {
            // The segments after the cut no longer belong to the log.
            for base_offset in &base_offsets[at + 1..] {
                if let Some(segment) = segments.remove(base_offset) {
                    let path = segment.log.path(folder);
                    let copy = copies::keep_whole(&segment, now)?;
                    tracing::warn!(
                        path = %path.display(),
                        bytes = segment.size(),
                        log_end_offset = end,
                        copy,
                        "removed a segment that does not continue the log; its records are in the file that copy names"
                    );
                    scan.copies.push(copy);
                }
            }
            folder.sync_dir()?;
            break;
        }
    }
    let RecoveryScan { mut epochs, copies, is_damaged, .. } = scan;

    if end_offset < input.log_start_offset {
        tracing::warn!(
            dir = %folder.dir().display(),
            end_offset,
            log_start_offset = input.log_start_offset,
            "the log ends before its start offset; all of it is deleted"
        );
        remove_epochs(folder)?;
        for segment in std::mem::take(&mut segments).into_values() {
            tracing::warn!(
                path = %segment.log.path(folder).display(),
                bytes = segment.size(),
                "removed a segment below the start offset"
            );
            segment.mark_deleted()?;
            segment.remove()?;
        }
        folder.sync_dir()?;
        active = None;
        end_offset = input.log_start_offset;
        epochs.clear();
    }
    let active = match active {
        Some(active) => active,
        None => {
            let active = ActiveSegment::create(folder, end_offset, settings, now)?;
            segments.insert(end_offset, Arc::clone(&active.segment));
            active
        }
    };
    let first = segments.keys().next().copied().unwrap_or(end_offset);
    let start_offset = match settings.tiering {
        // A tiered log keeps its start offset. If that were raised to the first local segment, the cluster would delete the remote ones.
        Some(_) => input.log_start_offset,
        None => input.log_start_offset.max(first),
    };
    let flushed_offset = match input.shutdown {
        ShutdownKind::Clean => end_offset,
        ShutdownKind::Killed | ShutdownKind::PowerLost => input.recovery_point.min(end_offset),
    };
    if start_offset < end_offset && epochs.at(start_offset).is_none() {
        epochs = complete_epochs(&segments, start_offset, &epochs)?;
    }
    epochs.truncate_from_end(end_offset);
    if input.log_start_offset > first || settings.tiering.is_some() {
        epochs.truncate_from_start(start_offset);
    }
    // After a power cut, the snapshots above the recovery point are removed, because they may reflect writes that were lost. Such a
    // snapshot may treat a transaction as ended whose abort marker is in the log, but whose entry in the `.txnindex` is lost.
    let snapshots_end = match input.shutdown {
        ShutdownKind::Clean | ShutdownKind::Killed => end_offset,
        // The snapshot at the first segment is kept, because the batches from which it could be rebuilt are deleted.
        ShutdownKind::PowerLost => flushed_offset.max(first),
    };
    let snapshots = prune_snapshots(folder, files.snapshots, &segments, first..=snapshots_end)?;
    Ok(RecoveredLog {
        segments,
        active,
        start_offset,
        end_offset,
        flushed_offset,
        epochs_changed: checkpointed_epochs.as_ref() != Some(&epochs),
        epochs,
        snapshots,
        reindexed_segments,
        copies: copies.into_iter().filter_map(copies::with_creation_time).collect(),
        is_damaged,
        has_marks: files.has_marks,
    })
}

/// Truncates a damaged index of aborted transactions, and removes the snapshots after the segment's base offset. The next load of the
/// producer state then replays the segment, and completes the index.
///
/// If the segment may be compacted, an index that fails its checksum is left to the scrub instead. A replay would begin at an earlier
/// snapshot, which may list an open transaction whose marker compaction has removed.
fn repair_aborted_index(
    segment: &Segment,
    may_be_compacted: bool,
    snapshots: &mut BTreeSet<i64>,
) -> Result<(), Error> {
    let index = segment.read_aborted()?;
    let folder = &segment.folder;
    if index.fails_checksum && may_be_compacted {
        folder.mark_suspect(segment.base_offset);
    } else if !index.is_whole() {
        tracing::warn!(path = %segment.txn_index.path(folder).display(), "a file is damaged; rebuilding it from the log");
        for offset in snapshots.split_off(&(segment.base_offset + 1)) {
            folder.remove(&file_name(offset, SNAPSHOT_SUFFIX))?;
        }
        folder.sync_dir()?;
        segment.truncate_txn_index_to(&index.entries)?;
    }
    Ok(())
}

/// Completes the index of aborted transactions for the segments that lack an offset index, as Apache Kafka does. An operator's `rm *index`
/// removes the `.txnindex` files together with the offset indexes.
///
/// This must precede the scan, which rebuilds the offset indexes. The segments after the newest snapshot need no work here: their indexes
/// are completed when the producer state is loaded.
fn rebuild_aborted_indexes(
    folder: &LogFolder,
    segments: &BTreeMap<i64, Arc<Segment>>,
    files: &mut LogFiles,
    settings: &LogSettings,
    now: i64,
) -> Result<(), Error> {
    let newest = files.snapshots.last().copied().unwrap_or(0);
    let lacks_index = |base_offset| !files.has(base_offset, FileKind::OffsetIndex);
    // A segment with checksums for its `.txnindex` is skipped, because those would have revealed a lost index.
    let mut may_lack_txn_index = segments.range(..newest).filter(|(base_offset, it)| {
        0 < it.size()
            && lacks_index(**base_offset)
            && !files.has(**base_offset, FileKind::TxnChecksums)
    });
    let Some((&first, _)) = may_lack_txn_index.next() else {
        return Ok(());
    };
    let last = may_lack_txn_index.next_back().map_or(first, |(base_offset, _)| *base_offset);
    let end = files.logs.range(last..).nth(1).copied().unwrap_or(newest);
    for (_, segment) in segments.iter().filter(|(base_offset, _)| lacks_index(**base_offset)) {
        segment.offset_index.note_missing();
    }
    let mut later = files.snapshots.split_off(&(first + 1));
    load_producers(folder, segments, &mut files.snapshots, end, settings, now)?;
    files.snapshots.append(&mut later);
    Ok(())
}

/// Removes the checkpoint of leader epochs. This must precede the removal of all segments, which would otherwise look lost. After a crash
/// in between, the epochs are rebuilt from the batches.
pub(crate) fn remove_epochs(folder: &LogFolder) -> Result<(), Error> {
    folder.remove(EPOCHS_FILE)?;
    folder.sync_dir()
}

/// Reads the checkpoint of leader epochs. `None` if the file is damaged, for example by a power cut while it was replaced.
fn read_epochs(folder: &LogFolder) -> Result<Option<LeaderEpochCache>, Error> {
    let path = folder.path(EPOCHS_FILE);
    // The order is checked, because one wrong digit would otherwise drop the entries that it contradicts.
    let ascending = |entries: Vec<(i32, i64)>| {
        if entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1) {
            Ok(entries)
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    };
    match checkpoint::read_epochs(folder.disk(), &path).and_then(ascending) {
        Err(err) if err.kind() == io::ErrorKind::InvalidData => {
            // An empty file gets no warning, because Apache Kafka leaves the file empty until the log has a record.
            if !folder.disk().size(&path).is_ok_and(|size| size == 0) {
                tracing::warn!(path = %path.display(), "a file is damaged; rebuilding it from the log");
            }
            Ok(None)
        }
        read => Ok(Some(LeaderEpochCache::new(folder.volume.check_io("read", &path, read)?))),
    }
}

/// Returns the epochs from `start_offset` on. Those before the first entry of `known` are read from the batches. They are missing if the
/// process crashed after a new log start offset had shortened the epoch checkpoint, but before that offset was checkpointed.
fn complete_epochs(
    segments: &BTreeMap<i64, Arc<Segment>>,
    start_offset: i64,
    known: &LeaderEpochCache,
) -> Result<LeaderEpochCache, Error> {
    let mut complete = LeaderEpochCache::default();
    let Some((_, first_known)) = known.entries().first().copied() else {
        return Ok(complete);
    };
    let floor = segments
        .range(..=start_offset)
        .next_back()
        .map_or(start_offset, |(base_offset, _)| *base_offset);
    for segment in segments.range(floor..first_known).map(|(_, segment)| segment) {
        let size = segment.size();
        let Some(located) = segment.locate(start_offset, size)? else {
            continue;
        };
        segment.walk(located.position, size, 4096, |walk| {
            while let Some((_, header)) = walk.next_skipping_damage()?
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

/// Keeps the snapshots that Kafka keeps: one for the start of each segment, and the newest one. All outside `usable` are removed.
fn prune_snapshots(
    folder: &LogFolder,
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
            folder.remove(&file_name(offset, SNAPSHOT_SUFFIX))?;
        }
    }
    Ok(kept)
}
