//! Replays the journal that the previous process has left.
//!
//! A journal is replayed after every kind of shutdown, even one that looks clean. It is removed only if the segments then have all of its
//! entries.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    io::IoSlice,
    path::{Path, PathBuf},
};

use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};

use super::format::{self, CommitEntry, FILES};
use crate::{
    directory::{Volume, names::parse_folder_name, space::LogClass},
    disk::{DirectoryLock, File, OpenMode, write_all},
    error::Error,
    files::{FileKind, file_name},
    log::ShutdownKind,
};

/// The state in which a replay finds a segment. Later variants are worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReplayOutcome {
    Complete,
    /// The segment lacked bytes that the journal has, and has them now.
    Restored,
    /// The segment has other records, or the journal is damaged.
    Unrestored,
}

/// Makes the journal's entries durable in the segments. No log may be open. Returns the kind of the last shutdown, corrected by the
/// comparison of the segments with the journal.
pub(in crate::directory) fn recover(
    volume: &Volume,
    lock: &dyn DirectoryLock,
    shutdown: ShutdownKind,
    now: i64,
) -> Result<ShutdownKind, Error> {
    let generations = [generation(volume, 0)?, generation(volume, 1)?];
    if generations == [None, None] {
        return Ok(shutdown);
    }
    let order = if generations[0] < generations[1] { [0, 1] } else { [1, 0] };
    let outcome = replay(volume, lock, order, shutdown)?;
    volume.check_io("sync", &volume.root, lock.sync_filesystem())?;
    match outcome {
        ReplayOutcome::Complete | ReplayOutcome::Restored => remove(volume, order)?,
        ReplayOutcome::Unrestored => {
            volume.clear_registration()?;
            set_aside(volume, order, now)?;
        }
    }
    let has_lost_page_cache =
        shutdown == ShutdownKind::Killed && outcome != ReplayOutcome::Complete;
    Ok(if has_lost_page_cache { ShutdownKind::PowerLost } else { shutdown })
}

/// Renames the files instead of [removing](remove) them, so that an operator can examine them.
fn set_aside(volume: &Volume, order: [usize; 2], now: i64) -> Result<(), Error> {
    for name in order.map(|at| FILES[at]) {
        let path = volume.root.join(name);
        let kept = volume.root.join(format!("{name}.kept-{now}"));
        match volume.disk.rename(&path, &kept) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
            renamed => volume.check_io("rename", &path, renamed)?,
        }
        volume.check_io("fsync", &volume.root, volume.disk.sync_dir(&volume.root))?;
        tracing::error!(path = %kept.display(), "the journal could not be replayed whole, and is kept in this file");
    }
    Ok(())
}

/// Removes the files in `order`, which has the older file first. The newer file may revoke entries of the older one, and so must outlast
/// it.
pub(super) fn remove(volume: &Volume, order: [usize; 2]) -> Result<(), Error> {
    for path in order.map(|at| volume.root.join(FILES[at])) {
        match volume.disk.remove_file(&path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
            removed => volume.check_io("remove", &path, removed)?,
        }
        volume.check_io("fsync", &volume.root, volume.disk.sync_dir(&volume.root))?;
    }
    Ok(())
}

/// Reads the generation of a journal file. `None` if the file does not exist.
fn generation(volume: &Volume, at: usize) -> Result<Option<u64>, Error> {
    let path = volume.root.join(FILES[at]);
    let read = volume.disk.open(&path, OpenMode::Open).and_then(|file| {
        format::generation(file.size()?, |buffer, at| file.read_at(buffer, at).map(drop))
    });
    match read {
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
        read => volume.check_io("read", &path, read).map(Some),
    }
}

/// Writes the journal's entries into the segments. It reads the journal twice, because a later entry may revoke an earlier one.
fn replay(
    volume: &Volume,
    lock: &dyn DirectoryLock,
    order: [usize; 2],
    shutdown: ShutdownKind,
) -> Result<ReplayOutcome, Error> {
    // This maps each log to the number of its last revoking entry.
    let mut revoked: HashMap<String, u64> = HashMap::new();
    let damaged = each_entry(volume, order, |number, entry| {
        if entry.is_revocation() {
            revoked.insert(entry.log.to_owned(), number);
        }
        Ok(())
    })?;
    for path in &damaged {
        tracing::error!(path = %path.display(), "the journal is damaged, so synced records may be lost unless other replicas have them");
    }

    // This maps each segment to its state, and to the base offset of the next segment.
    let mut segments: BTreeMap<PathBuf, (ReplayOutcome, i64)> = BTreeMap::new();
    each_entry(volume, order, |number, entry| {
        let is_log = !entry.log.contains('/') && parse_folder_name(entry.log.to_owned()).is_some();
        let path =
            volume.root.join(entry.log).join(file_name(entry.base_offset, FileKind::Log.suffix()));
        let is_revoked = revoked.get(entry.log).is_some_and(|last| number <= *last);
        let known = segments.get(&path).copied();
        if !is_log || is_revoked || matches!(known, Some((ReplayOutcome::Unrestored, _))) {
            return Ok(());
        }
        let file = match volume.open(&path, OpenMode::Open) {
            // Retention has deleted the segment. If the whole log is lost, the controller learns that in other ways.
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => volume.check_io("open", &path, opened)?,
        };
        let (before, end_offset) = match known {
            Some(known) => known,
            None => (ReplayOutcome::Complete, next_base_offset(volume, &path, entry.base_offset)?),
        };
        let outcome = volume.check_io(
            "write",
            &path,
            restore(volume, &*file, entry, end_offset, shutdown),
        )?;
        if outcome == ReplayOutcome::Unrestored {
            tracing::warn!(
                path = %path.display(),
                position = entry.position,
                "a segment has changed since the power cut, so the journal's records are not written to it"
            );
        }
        segments.insert(path, (outcome.max(before), end_offset));
        Ok(())
    })?;
    // Where a sync of the whole file system is not reliable, each file needs a sync of its own.
    for path in segments.keys().filter(|_| !lock.reports_failed_writes()) {
        let file = volume.check_io("open", path, volume.open(path, OpenMode::Open))?;
        volume.check_io("fsync", path, file.sync())?;
    }
    tracing::info!(dir = %volume.root.display(), segments = segments.len(), "replayed the journal");
    let outcome = segments.into_values().map(|(outcome, _)| outcome);
    Ok(outcome
        .chain(damaged.iter().map(|_| ReplayOutcome::Unrestored))
        .max()
        .unwrap_or(ReplayOutcome::Complete))
}

/// Returns the base offset of the next segment, or `i64::MAX` if this one is the last of its log.
fn next_base_offset(volume: &Volume, segment: &Path, base_offset: i64) -> Result<i64, Error> {
    let log = segment.parent().unwrap_or(segment);
    let files = volume.check_io("list", log, volume.disk.list(log))?.into_iter();
    let offsets = files.filter_map(|file| file.name.strip_suffix(".log")?.parse().ok());
    Ok(offsets.filter(|offset| base_offset < *offset).min().unwrap_or(i64::MAX))
}

/// Passes the entries of both files to `visit`, numbered from 1 in the order in which they were written. Returns the damaged files.
fn each_entry(
    volume: &Volume,
    order: [usize; 2],
    mut visit: impl FnMut(u64, &CommitEntry<'_>) -> Result<(), Error>,
) -> Result<Vec<PathBuf>, Error> {
    let mut number = 0;
    let mut damaged = Vec::new();
    for path in order.map(|at| volume.root.join(FILES[at])) {
        let file = match volume.disk.open_to_read(&path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
            opened => volume.check_io("read", &path, opened)?,
        };
        let size = volume.check_io("read", &path, file.size())?;
        let read = |buffer: &mut [u8], at| {
            volume.check_io("read", &path, file.read_at(buffer, at)).map(drop)
        };
        let is_damaged = format::scan(size, read, |entry| {
            number += 1;
            visit(number, entry)
        })?;
        damaged.extend(is_damaged.then_some(path));
    }
    Ok(damaged)
}

/// Writes an entry into its segment, unless the entry does not [continue](continues_segment) the segment. `end_offset` is the base offset
/// of the next segment.
fn restore(
    volume: &Volume,
    file: &dyn File,
    entry: &CommitEntry<'_>,
    end_offset: i64,
    shutdown: ShutdownKind,
) -> io::Result<ReplayOutcome> {
    let is_in_segment = read(file, entry.position, entry.bytes.len())? == entry.bytes;
    if !is_in_segment && !continues_segment(file, entry, end_offset)? {
        return Ok(ReplayOutcome::Unrestored);
    }
    // After `PowerLost`, the bytes are written even if the segment already has them. A failed sync is also reported as `PowerLost`, and
    // the bytes that were just read may then be only in the page cache, not on the disk.
    if !is_in_segment || shutdown == ShutdownKind::PowerLost {
        let write = || write_all(file, &mut [IoSlice::new(entry.bytes)], entry.position);
        match &volume.file_system {
            // The node cannot start without these records, so they may use the space that the ballast file reserves.
            Some(it) => {
                it.retry_with_ballast(LogClass::Metadata, entry.bytes.len() as u64, write)?
            }
            None => write()?,
        }
    }
    Ok(if is_in_segment { ReplayOutcome::Complete } else { ReplayOutcome::Restored })
}

/// Whether the entry continues the segment. It does not if Apache Kafka, an older release or an operator has put other records there
/// without replaying the journal.
fn continues_segment(
    file: &dyn File,
    entry: &CommitEntry<'_>,
    end_offset: i64,
) -> io::Result<bool> {
    let overlap = entry.overlap;
    let journaled = BatchHeader::parse(entry.bytes);
    if read(file, entry.position - overlap.len() as u64, overlap.len())? != overlap
        || journaled.as_ref().is_ok_and(|header| end_offset <= header.base_offset)
    {
        return Ok(false);
    }
    let existing = BatchHeader::parse(&read(file, entry.position, HEADER_SIZE)?);
    let (Ok(journaled), Ok(existing)) = (journaled, existing) else {
        return Ok(true);
    };
    let is_other_batch =
        existing.crc != journaled.crc && entry.position + existing.size as u64 <= file.size()?;
    Ok(!is_other_batch || Batch::parse(read(file, entry.position, existing.size)?.into()).is_err())
}

/// Reads `size` bytes, or fewer at the end of the file.
fn read(file: &dyn File, position: u64, size: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; size];
    let count = file.read_at(&mut bytes, position)?;
    bytes.truncate(count);
    Ok(bytes)
}
