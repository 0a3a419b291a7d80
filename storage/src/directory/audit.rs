//! The file in which a broker keeps the recent entries of its audit log over a restart.
//!
//! No record depends on the file, so a failure here does not take the directory offline.

use std::io::{self, IoSlice};

use super::Directory;
use crate::{
    checkpoint,
    disk::{OpenMode, write_all},
};

const FILE: &str = ".sordini_audit";

impl Directory {
    /// Returns `None` if the directory has no such file.
    pub fn read_audit_file(&self) -> io::Result<Option<Vec<u8>>> {
        checkpoint::read(&*self.volume.disk, &self.path().join(FILE))
    }

    /// Appends without a sync. The content survives a crash of the process, but perhaps not a power cut.
    pub fn append_to_audit_file(&self, content: &[u8]) -> io::Result<()> {
        let file = self.volume.open(&self.path().join(FILE), OpenMode::Create)?;
        write_all(&*file, &mut [IoSlice::new(content)], file.size()?)
    }

    /// Replaces the file, durably.
    pub fn replace_audit_file(&self, content: &[u8]) -> io::Result<()> {
        checkpoint::replace(&*self.volume.disk, &self.path().join(FILE), content)
    }
}
