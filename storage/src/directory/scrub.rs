//! A directory's part in the scrub, the background check of its segments: the signal that a reader has found damage, and the note in which
//! the scrub keeps its progress over a restart.

use super::Directory;
use crate::{error::Error, files::read_small};

const NOTE: &str = ".sordini_scrub";

impl Directory {
    /// Registers `wake`, which is called whenever a log gets a [suspect segment](crate::log::Log::take_suspects). Only the first callback
    /// is kept.
    pub fn when_segment_suspected(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.volume.on_suspect.set(Box::new(wake));
    }

    pub fn wake_repairs(&self) {
        self.volume.on_suspect.get().inspect(|wake| wake());
    }

    /// Reads the note. `None` if it is missing or unreadable.
    pub fn scrub_note(&self) -> Option<Vec<u8>> {
        read_small(&*self.volume.disk, &self.path().join(NOTE)).ok()?
    }

    /// Replaces the note, durably. A failure takes the directory offline.
    pub fn set_scrub_note(&self, note: &[u8]) -> Result<(), Error> {
        self.volume.replace(&self.path().join(NOTE), note)
    }
}
