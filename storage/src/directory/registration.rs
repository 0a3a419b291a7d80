//! The note of the broker's registration, by which the next start tells the controller what an unclean stop can have lost.
//!
//! ```text
//! 1                          the version of this file
//! 4711                       the broker epoch
//! 3:815 4:4242               fenced brokers, with their epochs, after whose fencing the logs were synced (in version 0 a time)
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
    /// The ids and epochs of fenced brokers. A power cut takes no record that was committed before their fencing.
    pub synced_after: BTreeSet<(i32, i64)>,
}

#[doc(hidden)]
impl Directory {
    /// The last note; `None` if there is none that can be read.
    pub fn registration(&self) -> Option<Registration> {
        let bytes = read_small(&*self.volume.disk, &self.path().join(NAME)).ok()??;
        let mut lines = str::from_utf8(&bytes).ok()?.lines();
        let (version, broker_epoch, brokers) = (lines.next()?, lines.next()?, lines.next()?);
        let broker = |text: &str| {
            let (id, epoch) = text.split_once(':')?;
            Some((id.parse().ok()?, epoch.parse().ok()?))
        };
        Some(Registration {
            broker_epoch: broker_epoch.parse().ok()?,
            synced_after: match version {
                "0" => BTreeSet::new(),
                "1" => brokers
                    .split_whitespace()
                    .map(broker)
                    .collect::<Option<_>>()?,
                _ => return None,
            },
            synced_topics: lines.map(decode_uuid).collect::<Option<_>>()?,
        })
    }

    /// Replaces the note, durably. A failure takes the directory offline.
    pub fn note_registration(&self, note: &Registration) -> Result<(), Error> {
        let brokers = note
            .synced_after
            .iter()
            .map(|(id, epoch)| format!("{id}:{epoch}"));
        let mut text = format!(
            "1\n{}\n{}\n",
            note.broker_epoch,
            Vec::from_iter(brokers).join(" ")
        );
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
