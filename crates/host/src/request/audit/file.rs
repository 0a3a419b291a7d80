//! The file that keeps a broker's recent entries of the audit log over a restart. It has a line of JSON for each.
//!
//! New entries are appended, and the file is replaced when half of its lines are obsolete. The line feed precedes each entry, so a write
//! that a crash has torn spoils no later one.

use std::{io, sync::Arc};

use client::audit::AuditEntry;
use console::reports::audit::ENTRIES_MAX;
use storage::directory::Directory;

use super::{AuditLog, recent::RecentEntries};

const LINES_MAX: usize = 2 * ENTRIES_MAX;

#[derive(Debug)]
pub(super) struct AuditFile {
    /// The position of the file's directory among the broker's.
    directory_index: usize,
    line_count: usize,
    /// The [`RecentEntries::pushed_count`] at the last write.
    saved_count: usize,
}

impl AuditLog {
    /// Writes the new entries to one of the broker's `directories`. The first call restores the entries of earlier processes. It blocks.
    pub fn save(&self, directories: &[Arc<Directory>]) -> io::Result<()> {
        // An earlier call may still wait for a disk that hangs.
        let Some(mut file) = self.file.try_lock() else {
            return Ok(());
        };
        let file = match &mut *file {
            Some(file) => file,
            unread @ None => unread.insert(self.restore(directories)?),
        };
        let Some(directory) = directories.get(file.directory_index).filter(|it| is_usable(it))
        else {
            return Ok(());
        };
        let is_full = LINES_MAX <= file.line_count;
        let (entries, pushed_count) = {
            let recent = self.recent.lock();
            (recent.since(if is_full { 0 } else { file.saved_count }), recent.pushed_count())
        };
        if entries.is_empty() {
            return Ok(());
        }
        let mut content = Vec::new();
        for entry in &entries {
            content.push(b'\n');
            serde_json::to_writer(&mut content, entry)?;
        }
        // A failed write may leave some of its entries in the file, so the next call must replace it.
        let line_count = std::mem::replace(&mut file.line_count, LINES_MAX);
        if is_full {
            directory.replace_audit_file(&content)?;
            file.line_count = entries.len();
        } else {
            directory.append_to_audit_file(&content)?;
            file.line_count = line_count + entries.len();
        }
        file.saved_count = pushed_count;
        Ok(())
    }

    /// Reads the file, and puts its entries before those of this process. Without a file, it chooses the first usable directory.
    fn restore(&self, directories: &[Arc<Directory>]) -> io::Result<AuditFile> {
        let mut usable = directories.iter().enumerate().filter(|(_, it)| is_usable(it)).peekable();
        let mut directory_index = usable.peek().map_or(0, |(index, _)| *index);
        let mut content = Vec::new();
        for (index, directory) in usable {
            if let Some(found) = directory.read_audit_file()? {
                (directory_index, content) = (index, found);
                break;
            }
        }
        let mut restored = RecentEntries::default();
        let mut line_count = 0;
        for line in content.split(|byte| *byte == b'\n') {
            line_count += 1;
            if let Ok(entry) = serde_json::from_slice::<AuditEntry>(line) {
                restored.push(entry);
            }
        }
        let saved_count = restored.pushed_count();
        let mut recent = self.recent.lock();
        recent.since(0).into_iter().for_each(|entry| restored.push(entry));
        *recent = restored;
        Ok(AuditFile { directory_index, line_count, saved_count })
    }
}

fn is_usable(directory: &Directory) -> bool {
    !directory.is_offline() && !directory.is_hung()
}
