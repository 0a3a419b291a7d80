//! Recovery from the journal that the last process has left.

use std::{collections::HashMap, io, io::IoSlice};

use protocol::batch::{Batch, HEADER_SIZE, Header};

use super::format::{self, BLOCK, Entry, FILES};
use crate::{
    directory::{Volume, names::found},
    disk::{File, Lock, Mode, write_all},
    error::Error,
    files::{Kind, file_name, read_small},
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

fn replay(volume: &Volume, lock: &dyn Lock, order: [usize; 2]) -> Result<(), Error> {
    let paths = order.map(|at| volume.root.join(FILES[at]));
    let read = |at: usize| volume.done("read", &paths[at], read_small(&*volume.disk, &paths[at]));
    let files = [read(0)?.unwrap_or_default(), read(1)?.unwrap_or_default()];
    let mut logs: HashMap<&str, Vec<Entry<'_>>> = HashMap::new();
    let mut is_complete = true;
    for (file, path) in files.iter().zip(&paths) {
        let content = format::parse(file);
        if content.is_damaged {
            tracing::error!(path = %path.display(), "the journal is damaged, so synced records may be lost unless other replicas have them");
            is_complete = false;
        }
        for entry in content.entries {
            match entry.is_revocation() {
                true => drop(logs.remove(entry.log)),
                false => logs.entry(entry.log).or_default().push(entry),
            }
        }
    }
    let mut logs = Vec::from_iter(logs);
    logs.retain(|(name, _)| !name.contains('/') && found((*name).to_owned()).is_some());
    logs.sort_by_key(|(name, _)| *name);
    for (name, entries) in &logs {
        for entries in entries.chunk_by(|a, b| a.base_offset == b.base_offset) {
            let path = volume
                .root
                .join(name)
                .join(file_name(entries[0].base_offset, Kind::Log.suffix()));
            let file = match volume.open(&path, Mode::Open) {
                // Retention has deleted it. The controller learns of a log that is lost in other ways.
                Err(err) if err.kind() == io::ErrorKind::NotFound => continue,
                opened => volume.done("open", &path, opened)?,
            };
            if let Some(position) = volume.done("write", &path, restore(&*file, entries))? {
                tracing::warn!(
                    path = %path.display(),
                    position,
                    "a segment has changed since the power cut, so the journal's records are not written to it"
                );
                is_complete = false;
            }
            if !lock.reports_failed_writes() {
                volume.done("fsync", &path, file.sync())?;
            }
        }
    }
    tracing::info!(dir = %volume.root.display(), logs = logs.len(), "replayed the journal");
    match is_complete {
        true => Ok(()),
        false => volume.forget_registration(),
    }
}

/// Writes the entries of one segment. Returns the position of the first that does not continue it.
fn restore(file: &dyn File, entries: &[Entry<'_>]) -> io::Result<Option<u64>> {
    for entry in entries {
        if !continues(file, entry)? {
            return Ok(Some(entry.position));
        }
        // Also if the bytes are there: after a failed sync they may be in the page cache alone.
        write_all(file, &mut [IoSlice::new(entry.bytes)], entry.position)?;
    }
    Ok(None)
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
