//! The note of the broker's registration. With it, the next start tells the controller what an unclean shutdown may have lost.
//!
//! ```text
//! 1                          the version of this file
//! 4711                       the broker epoch
//!                            a line that is ignored; stored files have it
//! Zk3mB0pWQ8eX1vYd2nTf5g     a line for each topic whose records are synced before they count
//! AAAAAAAAAAAAAAAAAAAAAA     the nil id
//! q7LxT2cPRmuB9hKe4sWn1A     a line for each incarnation id
//! ```
//!
//! A directory without a valid note makes no claim that its records have survived, which is always safe.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{Directory, Volume};
use crate::{
    error::Error,
    files::read_small,
    properties::{decode_uuid, encode_uuid},
};

const NAME: &str = ".sordini_registration";

/// The note keeps only this many incarnation ids, so that a crash loop does not grow it. If the id of the broker's last registration has
/// been dropped, the controller treats the directory like a restored backup, which is safe.
const INCARNATIONS_MAX: usize = 64;

/// The note that a broker writes while it is registered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredRegistration {
    pub broker_epoch: i64,
    /// A power cut loses no record of these topics that the broker has acknowledged or reported to a leader.
    pub synced_topics: BTreeSet<Uuid>,
    /// The incarnation ids of the process that had this epoch and of later processes, oldest first. A process can crash after it has
    /// registered, and before it has noted its epoch.
    pub incarnation_ids: Vec<Uuid>,
}

impl Directory {
    /// Reads the note. `None` if it is missing or invalid.
    pub fn registration(&self) -> Option<StoredRegistration> {
        let bytes = read_small(&*self.volume.disk, &self.path().join(NAME)).ok()??;
        let mut lines = str::from_utf8(&bytes).ok()?.lines();
        lines.next().filter(|version| ["0", "1"].contains(version))?;
        let broker_epoch = lines.next()?.parse().ok()?;
        let ids: Vec<Uuid> = lines.skip(1).map(decode_uuid).collect::<Option<_>>()?;
        let mut ids = ids.into_iter();
        Some(StoredRegistration {
            broker_epoch,
            synced_topics: ids.by_ref().take_while(|it| !it.is_nil()).collect(),
            incarnation_ids: ids.collect(),
        })
    }

    /// Adds a process that is about to register to the note, if there is one. A failure takes the directory offline.
    pub fn note_incarnation(&self, id: Uuid) -> Result<(), Error> {
        let Some(mut note) = self.registration() else {
            return Ok(());
        };
        let ids = &mut note.incarnation_ids;
        ids.push(id);
        ids.drain(..ids.len().saturating_sub(INCARNATIONS_MAX));
        self.note_registration(&note)
    }

    /// Replaces the note, durably. A failure takes the directory offline.
    pub fn note_registration(&self, note: &StoredRegistration) -> Result<(), Error> {
        let mut text = format!("1\n{}\n\n", note.broker_epoch);
        let ids = note
            .synced_topics
            .iter()
            .copied()
            .chain([Uuid::nil()])
            .chain(note.incarnation_ids.iter().copied());
        text.extend(ids.map(|id| encode_uuid(id) + "\n"));
        self.volume.replace(&self.path().join(NAME), text.as_bytes())
    }
}

impl Volume {
    /// Empties the note, so that it no longer claims that any records have survived. The caller has found that synced records may be lost.
    pub(super) fn clear_registration(&self) -> Result<(), Error> {
        self.replace(&self.root.join(NAME), b"")
    }
}
