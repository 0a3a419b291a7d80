//! The copies of records that recovery or a truncation has cut off. They lie beside the segments, for the operator.

use std::path::PathBuf;

use crate::{
    config::LogSettings,
    error::Error,
    files::LogFolder,
    lock_order::{RankedMutex, ranks},
    recovery::copies::{self, CutPart},
    segment::Segment,
};

#[derive(Debug)]
pub(super) struct KeptCopies {
    /// The time at which each copy was made, in ms since the epoch, and its file name.
    files: RankedMutex<Vec<(i64, String)>, { ranks::KEPT_COPIES }>,
}

impl KeptCopies {
    pub(super) fn new(files: Vec<(i64, String)>) -> Self {
        Self { files: RankedMutex::new(files) }
    }

    /// Keeps a part of a segment, and returns the path of the copy if one was made.
    pub(super) fn keep(&self, segment: &Segment, part: CutPart, now: i64) -> Option<PathBuf> {
        let name = copies::try_keep(segment, part, now)?;
        let path = segment.folder.path(&name);
        self.files.lock().push((now, name));
        Some(path)
    }

    /// Removes the copies whose records `retention.ms` would have deleted by now.
    pub(super) fn remove_expired(
        &self,
        folder: &LogFolder,
        settings: &LogSettings,
        now: i64,
    ) -> Result<(), Error> {
        let mut files = self.files.lock();
        let is_expired = |made_ms: i64| {
            settings.delete
                && settings.retention_ms >= 0
                && now.saturating_sub(made_ms) > settings.retention_ms
        };
        for (_, name) in files.extract_if(.., |(made_ms, _)| is_expired(*made_ms)) {
            folder.remove(&name)?;
        }
        Ok(())
    }
}
