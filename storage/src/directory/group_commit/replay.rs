//! Recovery from the journal that the last process has left.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    io::IoSlice,
    path::PathBuf,
};

use protocol::batch::{Batch, HEADER_SIZE, Header};

use super::format::{self, BLOCK, Entry, FILES};
use crate::{
    directory::{Volume, names::found},
    disk::{File, Lock, Mode, write_all},
    error::Error,
    files::{Kind, file_name},
    log::Shutdown,
};

/// Makes the journal's entries durable in the segments, and removes the journal. No log may be open.
pub(in crate::directory) fn recover(
    volume: &Volume,
    lock: &dyn Lock,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let generations = [generation(volume, 0)?, generation(volume, 1)?];
    if generations == [None, None] {
        return Ok(());
    }
    let order = if generations[0] < generations[1] {
        [0, 1]
    } else {
        [1, 0]
    };
    match shutdown {
        // Another program has used the directory since, because this one removes the journal first.
        Shutdown::Clean => (),
        // The page cache still has everything.
        Shutdown::Killed if lock.reports_failed_writes() => (),
        Shutdown::Killed | Shutdown::PowerLost => replay(volume, lock, order)?,
    }
    volume.done("sync", &volume.root, lock.sync_filesystem())?;
    remove(volume, order)
}

/// `order` has the older file first. The newer one may revoke its entries, and so must outlast it.
pub(super) fn remove(volume: &Volume, order: [usize; 2]) -> Result<(), Error> {
    for path in order.map(|at| volume.root.join(FILES[at])) {
        match volume.disk.remove_file(&path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
            removed => volume.done("remove", &path, removed)?,
        }
        volume.done("fsync", &volume.root, volume.disk.sync_dir(&volume.root))?;
    }
    Ok(())
}

/// `None` if the file is not there.
fn generation(volume: &Volume, at: usize) -> Result<Option<u64>, Error> {
    let (path, mut first) = (volume.root.join(FILES[at]), [0; BLOCK]);
    match volume
        .disk
        .open(&path, Mode::Open)
        .and_then(|file| file.read_at(&mut first, 0))
    {
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
        read => volume
            .done("read", &path, read)
            .map(|_| Some(format::generation(&first))),
    }
}

/// Reads the journal twice, because a later entry may revoke an earlier one.
fn replay(volume: &Volume, lock: &dyn Lock, order: [usize; 2]) -> Result<(), Error> {
    // By log, the number of its last revocation.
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

    // For each segment, whether all its entries so far have continued it.
    let mut segments: BTreeMap<PathBuf, bool> = BTreeMap::new();
    each_entry(volume, order, |number, entry| {
        let is_log = !entry.log.contains('/') && found(entry.log.to_owned()).is_some();
        let path = volume
            .root
            .join(entry.log)
            .join(file_name(entry.base_offset, Kind::Log.suffix()));
        let is_revoked = revoked.get(entry.log).is_some_and(|last| number <= *last);
        if !is_log || is_revoked || segments.get(&path) == Some(&false) {
            return Ok(());
        }
        let file = match volume.open(&path, Mode::Open) {
            // Retention has deleted it. The controller learns of a log that is lost in other ways.
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => volume.done("open", &path, opened)?,
        };
        let is_restored = volume.done("write", &path, restore(&*file, entry))?;
        if !is_restored {
            tracing::warn!(
                path = %path.display(),
                position = entry.position,
                "a segment has changed since the power cut, so the journal's records are not written to it"
            );
        }
        segments.insert(path, is_restored);
        Ok(())
    })?;
    for path in segments.keys().filter(|_| !lock.reports_failed_writes()) {
        let file = volume.done("open", path, volume.open(path, Mode::Open))?;
        volume.done("fsync", path, file.sync())?;
    }
    tracing::info!(dir = %volume.root.display(), segments = segments.len(), "replayed the journal");
    match damaged.is_empty() && segments.values().all(|is_restored| *is_restored) {
        true => Ok(()),
        false => volume.forget_registration(),
    }
}

/// Shows the entries of both files to `visit`, each with its number. Returns the files that are damaged.
fn each_entry(
    volume: &Volume,
    order: [usize; 2],
    mut visit: impl FnMut(u64, &Entry<'_>) -> Result<(), Error>,
) -> Result<Vec<PathBuf>, Error> {
    let (mut number, mut damaged) = (0, Vec::new());
    for path in order.map(|at| volume.root.join(FILES[at])) {
        let file = match volume.disk.open_to_read(&path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
            opened => volume.done("read", &path, opened)?,
        };
        let size = volume.done("read", &path, file.size())?;
        let read = |buffer: &mut [u8], at| {
            volume
                .done("read", &path, file.read_at(buffer, at))
                .map(drop)
        };
        let is_damaged = format::scan(size, read, |entry| {
            number += 1;
            visit(number, entry)
        })?;
        damaged.extend(is_damaged.then_some(path));
    }
    Ok(damaged)
}

/// Writes an entry into its segment. False if it does not continue the segment.
fn restore(file: &dyn File, entry: &Entry<'_>) -> io::Result<bool> {
    if !continues(file, entry)? {
        return Ok(false);
    }
    // Also if the bytes are there: after a failed sync they may be in the page cache alone.
    write_all(file, &mut [IoSlice::new(entry.bytes)], entry.position)?;
    Ok(true)
}

/// False if Apache Kafka, an older release or an operator has put other records there, knowing nothing of the journal.
fn continues(file: &dyn File, entry: &Entry<'_>) -> io::Result<bool> {
    let read = |position: u64, size: usize| {
        let mut bytes = vec![0; size];
        let count = file.read_at(&mut bytes, position)?;
        bytes.truncate(count);
        io::Result::Ok(bytes)
    };
    if read(
        entry.position - entry.overlap.len() as u64,
        entry.overlap.len(),
    )? != entry.overlap
    {
        return Ok(false);
    }
    let (Ok(ours), Ok(there)) = (
        Header::parse(entry.bytes),
        Header::parse(&read(entry.position, HEADER_SIZE)?),
    ) else {
        return Ok(true);
    };
    let is_other = there.crc != ours.crc && entry.position + there.size as u64 <= file.size()?;
    Ok(!is_other || Batch::parse(read(entry.position, there.size)?.into()).is_err())
}
