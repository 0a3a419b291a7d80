//! Removes the folder of a deleted log, with whatever an operator has put there.
//!
//! The folder itself may be a symbolic link to another disk, so its files are removed through that link. No link inside it is followed.

use std::{io, path::Path};

use super::PARTITION_METADATA;
use crate::disk::Disk;

pub(super) fn remove_folder(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let mut entries = match disk.list(dir) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(()),
        listed => listed?,
    };
    // `partition.metadata` is removed first, so that the remains after a crash are not taken for the whole log. Folders come last, because
    // their removal is the most likely to be refused.
    entries.sort_by_key(|entry| (entry.name != PARTITION_METADATA, entry.is_dir));
    for entry in entries {
        let path = dir.join(entry.name);
        if !entry.is_dir {
            disk.remove_file(&path)?;
            continue;
        }
        match remove_empty_folder(disk, &path) {
            Err(err) if err.kind() == io::ErrorKind::DirectoryNotEmpty => {
                remove_folder(disk, &path)?
            }
            removed => removed?,
        }
    }
    remove_empty_folder(disk, dir)
}

/// Removes an empty folder. If the path is a symbolic link, only the link is removed.
fn remove_empty_folder(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove_dir(path) {
        Err(err) if err.kind() == io::ErrorKind::NotADirectory => disk.remove_file(path),
        removed => removed,
    }
}

/// Whether an error is caused by another owner, a mount point or a foreign file, and so says nothing about the disk's health.
pub(super) fn is_removal_denied(err: &io::Error) -> bool {
    matches!(
        err.kind(),
        io::ErrorKind::PermissionDenied
            | io::ErrorKind::ResourceBusy
            | io::ErrorKind::DirectoryNotEmpty
    )
}
