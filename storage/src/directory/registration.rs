//! The note of the broker's registration, by which the next start tells the controller what an unclean stop can have lost.
//!
//! ```text
//! 1                          the version of this file
//! 4711                       the broker epoch
//!                            a line that only earlier releases use
//! Zk3mB0pWQ8eX1vYd2nTf5g     a line for each topic whose records are synced before they count
//! ```
//!
//! A directory without a valid note claims nothing, which is always safe.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{Directory, Volume};
use crate::{
    error::Error,
    files::read_small,
    properties::{decode_uuid, encode_uuid},
};

const NAME: &str = ".sordini_registration";

/// What a broker has noted while it was registered.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Registration {
    pub broker_epoch: i64,
    /// A power cut takes no record of these topics that the broker has acknowledged or reported to a leader.
    pub synced_topics: BTreeSet<Uuid>,
}

#[doc(hidden)]
impl Directory {
    /// The last note; `None` if there is none that can be read.
    pub fn registration(&self) -> Option<Registration> {
        let bytes = read_small(&*self.volume.disk, &self.path().join(NAME)).ok()??;
        let mut lines = str::from_utf8(&bytes).ok()?.lines();
        lines
            .next()
            .filter(|version| ["0", "1"].contains(version))?;
        Some(Registration {
            broker_epoch: lines.next()?.parse().ok()?,
            synced_topics: lines.skip(1).map(decode_uuid).collect::<Option<_>>()?,
        })
    }

    /// Replaces the note, durably. A failure takes the directory offline.
    pub fn note_registration(&self, note: &Registration) -> Result<(), Error> {
        let mut text = format!("1\n{}\n\n", note.broker_epoch);
        text.extend(note.synced_topics.iter().map(|id| encode_uuid(*id) + "\n"));
        self.volume
            .replace(&self.path().join(NAME), text.as_bytes())
    }
}

impl Volume {
    /// Empties the note, because records of synced topics may be lost.
    pub(super) fn forget_registration(&self) -> Result<(), Error> {
        self.replace(&self.root.join(NAME), b"")
    }
}
