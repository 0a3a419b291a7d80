//! Converts the Raft log of format version 1, a RocksDB database in a folder of its own.
//!
//! The database is read once. The journal is synced before any file of the database is removed. Each key-value pair becomes one record of
//! the journal: the key, followed by the value.

mod database;
mod table;
mod write_ahead_log;

use std::{io, path::Path};

use bytes::Buf;
use storage::disk::Disk;

use self::database::RocksDbContent;
use super::record::{ENTRY, OWNER, PURGE};
use crate::error::Error;

pub(super) const DIR: &str = "raft";
/// Temporary folders of a takeover in format version 1: the new database, and the one that it replaced.
const TEMPORARY_DIRS: [&str; 2] = ["raft.new", "raft.old"];

/// The database's content as records of a journal, or `None` if there is no database.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Vec<Vec<u8>>>, Error> {
    let dir = dir.join(DIR);
    let names = names(disk, &dir)?;
    // RocksDB writes `CURRENT` last when it creates a database.
    if names.iter().all(|name| name != "CURRENT") {
        return Ok(None);
    }
    let mut database = RocksDbContent::default();
    for name in &names {
        let path = dir.join(name);
        let kind = name.rsplit('.').next();
        let done = match kind {
            Some("log") => write_ahead_log::read(&load(disk, &path)?, &mut database),
            Some("sst") => table::read(&load(disk, &path)?, &mut database),
            _ => continue,
        };
        done.ok_or_else(|| {
            Error::Corrupt(format!(
                "{} of the controller's database cannot be read",
                path.display()
            ))
        })?;
    }
    let pairs = database.pairs();
    if pairs.iter().all(|(key, _)| key != &[OWNER]) {
        // A database without an owner is empty, because the owner was written first, together with the first entry.
        return Ok(None);
    }
    let purged = pairs.iter().find(|(key, _)| key == &[PURGE]).and_then(|&(_, mut value)| {
        value.try_get_u64().ok()?;
        value.try_get_u64().ok()
    });
    // Purged entries are dropped here, because a table that was compacted may still exist and hold some.
    let is_needed = |key: &[u8]| match key {
        [ENTRY, index @ ..] => {
            let index = index.try_into().map(u64::from_be_bytes);
            purged.is_none_or(|purged| index.is_ok_and(|index| purged < index))
        }
        _ => true,
    };
    let mut records: Vec<Vec<u8>> = pairs
        .into_iter()
        .filter(|(key, _)| is_needed(key))
        .map(|(key, value)| [key, value].concat())
        .collect();
    // The sort is stable: the entries keep their order, and follow the purge record.
    records.sort_by_key(|record| record.first() == Some(&ENTRY));
    Ok(Some(records))
}

/// Removes the database, once the journal has replaced it.
pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    for name in [DIR].iter().chain(&TEMPORARY_DIRS) {
        let dir = dir.join(name);
        let names = names(disk, &dir)?;
        // Remove `CURRENT` first, so that the files left by a crash are not taken for a database.
        let (current, others): (Vec<_>, Vec<_>) = names.iter().partition(|name| *name == "CURRENT");
        for name in current.iter().chain(&others) {
            let path = dir.join(name);
            disk.remove_file(&path).map_err(|err| Error::io("remove", &path, err))?;
        }
        match disk.remove_dir(&dir) {
            Err(err) if err.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io("remove", &dir, err));
            }
            _ => (),
        }
    }
    Ok(())
}

/// Returns the sorted file names of a folder, or none if it does not exist.
fn names(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let entries = match disk.list(dir) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(|err| Error::io("list", dir, err))?,
    };
    let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
    names.sort();
    Ok(names)
}

fn load(disk: &dyn Disk, path: &Path) -> Result<Vec<u8>, Error> {
    let read = storage::checkpoint::read(disk, path);
    let bytes = read.and_then(|it| it.ok_or_else(|| io::ErrorKind::NotFound.into()));
    bytes.map_err(|err| Error::io("read", path, err))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::quorum::log::record::JournalRecord;

    #[test]
    fn a_database_of_tables_and_logs_becomes_records_in_their_order() {
        let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        let records = read(&*storage::disk::real(), &dir).unwrap().unwrap();
        // This database was filled by hand, and its votes name their node otherwise than those of a release do.
        let (votes, records): (Vec<_>, Vec<_>) = records.into_iter().partition(|it| it[0] == b'v');
        assert_eq!(votes, [br#"v{"leader_id":{"term":2,"node_id":1},"committed":true}"#]);
        let records: Vec<JournalRecord> =
            records.iter().map(|bytes| JournalRecord::decode(bytes).unwrap()).collect();
        let entries = records.iter().filter_map(|record| match record {
            JournalRecord::Entry(entry) => Some(entry.log_id.index),
            _ => None,
        });
        assert_eq!(entries.collect::<Vec<_>>(), (10..70).collect::<Vec<_>>());
    }
}
