//! Lists the files of a log, after completing or undoing the renames that a crash has interrupted.

use std::collections::BTreeSet;

use super::{COMPACTION_MARKS_FILE, SNAPSHOT_SUFFIX, copies};
use crate::{
    disk::OpenMode,
    error::Error,
    files::{CLEANED, DELETED, FileKind, LogFolder, SWAP, file_name},
};

/// The files that a log has once no temporary file is left.
pub(super) struct LogFiles {
    /// The base offsets of the `.log` files.
    pub(super) logs: BTreeSet<i64>,
    pub(super) snapshots: BTreeSet<i64>,
    /// The names of the copies of truncated records.
    pub(super) copies: Vec<String>,
    /// Whether the log has a [`COMPACTION_MARKS_FILE`].
    pub(super) has_marks: bool,
    indexes: BTreeSet<(i64, &'static str)>,
}

impl LogFiles {
    pub(super) fn has(&self, base_offset: i64, kind: FileKind) -> bool {
        self.indexes.contains(&(base_offset, kind.suffix()))
    }

    pub(super) fn list_and_clean_up(folder: &LogFolder) -> Result<LogFiles, Error> {
        let names = list(folder)?;
        if names.iter().any(|name| is_temporary(name)) {
            finish_swap(folder, &names)?;
            return LogFiles::collect(folder, list(folder)?);
        }
        LogFiles::collect(folder, names)
    }

    fn collect(folder: &LogFolder, names: Vec<String>) -> Result<LogFiles, Error> {
        let mut collected = LogFiles {
            logs: BTreeSet::new(),
            snapshots: BTreeSet::new(),
            copies: Vec::new(),
            has_marks: names.iter().any(|it| it == COMPACTION_MARKS_FILE),
            indexes: BTreeSet::new(),
        };
        for name in &names {
            match parse(name) {
                Some((offset, "log")) => {
                    collected.logs.insert(offset);
                }
                Some((offset, SNAPSHOT_SUFFIX)) => {
                    collected.snapshots.insert(offset);
                }
                Some((offset, suffix)) => {
                    let kind = FileKind::ALL.iter().find(|kind| kind.suffix() == suffix);
                    if let Some(kind) = kind {
                        collected.indexes.insert((offset, kind.suffix()));
                    } else if copies::is_cut_file(name) {
                        collected.copies.push(name.clone());
                    }
                }
                None => (),
            }
        }
        // An index without its log file is useless, and would be mistaken for that of a new segment.
        let orphans: Vec<_> = collected
            .indexes
            .iter()
            .filter(|(offset, _)| !collected.logs.contains(offset))
            .copied()
            .collect();
        for (offset, suffix) in orphans {
            folder.remove(&file_name(offset, suffix))?;
            collected.indexes.remove(&(offset, suffix));
        }
        Ok(collected)
    }
}

fn list(folder: &LogFolder) -> Result<Vec<String>, Error> {
    let dir = folder.dir();
    let entries = folder.volume.check_io("list", &dir, folder.disk().list(&dir))?;
    Ok(entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect())
}

/// Splits a file's name, such as `00000000000000000042.index` into `(42, "index")`.
fn parse(name: &str) -> Option<(i64, &str)> {
    let (stem, suffix) = name.split_once('.')?;
    let digits = stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
    digits.then_some(())?;
    Some((stem.parse().ok()?, suffix))
}

fn is_temporary(name: &str) -> bool {
    // A deleted metadata snapshot is left to the controller, which owns it.
    let deleted = name.ends_with(DELETED) && !name.ends_with(".checkpoint.deleted");
    deleted || name.ends_with(CLEANED) || name.ends_with(SWAP)
}

/// Completes or undoes an interrupted compaction, by Kafka's rules. `.cleaned` files are unfinished copies, which are removed. `.swap`
/// files are finished copies, which replace the segments that they cover.
fn finish_swap(folder: &LogFolder, names: &[String]) -> Result<(), Error> {
    let offset = |name: &str| parse(name).map(|(offset, _)| offset);
    let first_unfinished_offset = names
        .iter()
        .filter(|name| name.ends_with(CLEANED))
        .filter_map(|name| offset(name))
        .min()
        .unwrap_or(i64::MAX);
    // The `.swap` files are handled before the `.cleaned` ones, so that the next start decides the same way if the process crashes in
    // between.
    let mut temporary = Vec::from_iter(names.iter().filter(|name| is_temporary(name)));
    temporary.sort_by_key(|name| (!name.ends_with(SWAP), !name.ends_with(".log.swap"), *name));
    let mut swaps = Vec::new();
    for name in temporary {
        match offset(name) {
            Some(offset) if name.ends_with(SWAP) && offset < first_unfinished_offset => {
                swaps.push(name)
            }
            _ => folder.remove(name)?,
        }
    }
    let mut covered: Option<(i64, i64)> = None;
    for name in swaps.iter().filter(|name| name.ends_with(".log.swap")) {
        let Some(base_offset) = offset(name) else {
            continue;
        };
        // An empty file replaces at least the segment with the same base offset.
        let end = end_of_file(folder, name, base_offset)?.max(base_offset + 1);
        let (low, high) = covered.unwrap_or((base_offset, end));
        covered = Some((low.min(base_offset), high.max(end)));
    }
    if let Some((low, high)) = covered {
        // The producer snapshots stay, because compaction does not change the producer state, and the snapshot at the first segment cannot
        // be rebuilt.
        let is_replaced =
            |(offset, suffix)| (low..high).contains(&offset) && suffix != SNAPSHOT_SUFFIX;
        for name in names.iter().filter(|name| !is_temporary(name)) {
            if parse(name).is_some_and(is_replaced) {
                folder.remove(name)?;
            }
        }
    }
    for name in swaps {
        let from = folder.path(name);
        let to = folder.path(name.trim_end_matches(SWAP));
        let renamed = folder.disk().rename(&from, &to);
        folder.volume.check_io("rename", &from, renamed)?;
    }
    folder.sync_dir()
}

/// Returns the offset after the last batch of a `.log.swap` file.
fn end_of_file(folder: &LogFolder, name: &str, base_offset: i64) -> Result<i64, Error> {
    use protocol::batch::{BatchHeader, HEADER_SIZE};
    let path = folder.path(name);
    let file = folder.volume.check_io("open", &path, folder.volume.open(&path, OpenMode::Open))?;
    let size = folder.volume.check_io("stat", &path, file.size())?;
    let mut position = 0;
    let mut end = base_offset;
    let mut bytes = [0; HEADER_SIZE];
    while position < size {
        let count = folder.volume.check_io("read", &path, file.read_at(&mut bytes, position))?;
        let Ok(header) = BatchHeader::parse(&bytes[..count]) else {
            break;
        };
        end = header.next_offset();
        position += header.size as u64;
    }
    Ok(end)
}
