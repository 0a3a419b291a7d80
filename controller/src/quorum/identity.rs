//! Which journal votes for a node id.
//!
//! Raft counts on a voter to remember its promises. A disk that was replaced has missed those of its successor, so it must never vote
//! again. Each journal therefore has an [`Identity`], and each node keeps a [`Table`] of the newest one of every node id.
//!
//! Both are in the file `raft.identities` beside the journal. A journal without that file has generation 0.

pub(super) mod store;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use bytes::{Buf, BufMut, Bytes};
use storage::{disk::Disk, journal::Journal};
use uuid::Uuid;

use super::types::NodeId;
use crate::error::Error;

const FILE: &str = "raft.identities";

/// The most node ids in a table. Those of former voters make room for current ones.
pub(crate) const TABLE_MAX: usize = 256;

/// The identity of a journal. It never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Higher than that of every earlier journal of the node id. A new journal can have the directory id of an earlier one.
    pub(crate) generation: u64,
    pub(crate) directory: Uuid,
}

pub(crate) type Table = BTreeMap<NodeId, Identity>;

/// What a node knows of journals. It is the content of the file, and a part of every message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Identities {
    /// `None` while the node has no journal.
    pub(crate) own: Option<Identity>,
    pub(crate) table: Table,
}

impl Identity {
    /// Has `other` taken the place of this journal?
    fn is_replaced_by(self, other: Identity) -> bool {
        self != other && self.generation <= other.generation
    }
}

impl Identities {
    /// Reads the file in the folder of the metadata log. It is empty if there is none.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Identities, Error> {
        let (path, mut found) = (path(dir), None);
        let damaged = || {
            Error::Corrupt(format!(
                "{} is damaged. Keep the folder, and see \"Damaged metadata\" in docs/storage.md",
                path.display()
            ))
        };
        let opened = Journal::open(disk, &path, |_, bytes| {
            found = Identities::decode(&mut Bytes::copy_from_slice(&bytes));
        });
        match opened {
            Ok(None) => Ok(Identities::default()),
            Ok(Some(_)) => found.ok_or_else(damaged),
            Err(storage::error::Error::Corrupt { .. }) => Err(damaged()),
            Err(err) => Err(err.into()),
        }
    }

    /// Replaces the file, atomically and durably.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
        let mut record = Vec::new();
        self.encode(&mut record);
        Journal::create(disk, &path(dir), &[record])?;
        Ok(())
    }

    /// Removes the file, if there is one. The caller syncs the folder.
    pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        match disk.remove_file(&path(dir)) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        fn put(out: &mut impl BufMut, identity: &Identity) {
            out.put_u64(identity.generation);
            out.put_u128(identity.directory.as_u128());
        }
        out.put_u8(self.own.is_some().into());
        self.own.iter().for_each(|own| put(out, own));
        out.put_u16(u16::try_from(self.table.len()).unwrap_or(u16::MAX));
        for (id, identity) in &self.table {
            out.put_i32(*id);
            put(out, identity);
        }
    }

    pub(crate) fn decode(body: &mut Bytes) -> Option<Identities> {
        let identity = |body: &mut Bytes| {
            Some(Identity {
                generation: body.try_get_u64().ok()?,
                directory: Uuid::from_u128(body.try_get_u128().ok()?),
            })
        };
        let own = match body.try_get_u8().ok()? {
            0 => None,
            1 => Some(identity(body)?),
            _ => return None,
        };
        let count = usize::from(body.try_get_u16().ok()?);
        if TABLE_MAX < count {
            return None;
        }
        let entries = (0..count).map(|_| Some((body.try_get_i32().ok()?, identity(body)?)));
        let table = entries.collect::<Option<Table>>()?;
        Some(Identities { own, table })
    }

    /// The identity for a new journal of node `id`, of at least the generation `least`.
    pub(crate) fn next(&self, id: NodeId, directory: Uuid, least: u64) -> Identity {
        let known = self.table.get(&id).map_or(0, |it| it.generation);
        Identity {
            generation: known.saturating_add(1).max(least),
            directory,
        }
    }

    /// The journal that has replaced the one of this node, whose id is `id`.
    pub(crate) fn successor(&self, id: NodeId) -> Option<Identity> {
        let (own, known) = (self.own?, *self.table.get(&id)?);
        own.is_replaced_by(known).then_some(known)
    }

    /// Do messages from this journal of node `id` count? One that is newer than the table can learn, but cannot stand in for a voter.
    pub(crate) fn admits(&self, id: NodeId, journal: Option<Identity>, is_voter: bool) -> bool {
        match (journal, self.table.get(&id)) {
            (Some(journal), Some(known)) => {
                journal == *known || !is_voter && known.generation < journal.generation
            }
            _ => true,
        }
    }

    /// Enters a journal, unless the table has one of at least that generation. `is_needed` tells the ids that a full table keeps.
    pub(crate) fn register(
        &mut self,
        id: NodeId,
        journal: Identity,
        is_needed: impl Fn(NodeId) -> bool,
    ) {
        match self.table.get(&id) {
            Some(known) if journal.generation <= known.generation => return,
            None if TABLE_MAX <= self.table.len() => {
                let unneeded = self.table.keys().copied().find(|id| !is_needed(*id));
                match unneeded.filter(|_| is_needed(id)) {
                    Some(unneeded) => self.table.remove(&unneeded),
                    None => return,
                };
            }
            _ => (),
        }
        self.table.insert(id, journal);
    }

    /// Takes over what node `sender` knows. `id` is this node's.
    pub(crate) fn merge(
        &mut self,
        id: NodeId,
        (sender, theirs): (NodeId, &Identities),
        is_needed: impl Fn(NodeId) -> bool,
    ) {
        for (id, journal) in &theirs.table {
            self.register(*id, *journal, &is_needed);
        }
        // Of two journals with one generation, the other nodes keep the one that they have met first.
        if let (Some(own), Some(named)) = (self.own, theirs.table.get(&id))
            && own.is_replaced_by(*named)
            && self.table.get(&id) == Some(&own)
            && self.admits(sender, theirs.own, true)
        {
            self.table.insert(id, *named);
        }
    }
}

/// A generation above that of every journal that was made before the Raft term `term`. It serves where the tables may be gone or
/// incomplete: in a take-over, in a recovery and for a learner. Other journals count up from there by one.
pub(crate) fn generation_in(term: u64) -> u64 {
    term.saturating_mul(1 << 32)
}

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal(generation: u64, directory: u128) -> Identity {
        Identity {
            generation,
            directory: Uuid::from_u128(directory),
        }
    }

    fn node(own: Identity, table: &[(NodeId, Identity)]) -> Identities {
        Identities {
            own: Some(own),
            table: table.iter().copied().collect(),
        }
    }

    #[test]
    fn only_the_journal_in_the_table_counts_as_a_voter() {
        let known = node(journal(1, 1), &[(3, journal(2, 3))]);
        let admits = |journal, is_voter| known.admits(3, Some(journal), is_voter);
        assert!(admits(journal(2, 3), true));
        assert!(!admits(journal(1, 3), false) && !admits(journal(2, 4), false));
        assert!(admits(journal(3, 4), false) && !admits(journal(3, 4), true));
        assert!(known.admits(3, None, true) && known.admits(4, Some(journal(0, 4)), true));
    }

    #[test]
    fn a_tie_is_lost_only_by_the_word_of_a_valid_journal() {
        let (own, rival) = (journal(0, 1), journal(0, 9));
        let mut known = node(own, &[(1, own), (2, journal(1, 2))]);
        known.merge(1, (2, &node(journal(0, 2), &[(1, rival)])), |_| true);
        assert_eq!(known.successor(1), None);
        known.merge(1, (2, &node(journal(1, 2), &[(1, rival)])), |_| true);
        assert_eq!(known.successor(1), Some(rival));
    }

    #[test]
    fn a_full_table_makes_room_only_for_nodes_of_the_quorum() {
        let mut known = Identities::default();
        for id in 0..1000 {
            known.register(id, journal(1, 1), |id| [0, 700].contains(&id));
        }
        assert_eq!(known.table.len(), TABLE_MAX);
        assert!(known.table.contains_key(&0) && known.table.contains_key(&700));
    }

    #[test]
    fn a_damaged_file_is_never_taken_for_a_missing_one() {
        let (disk, dir) = (storage::disk::real(), tempfile::tempdir().unwrap());
        let known = node(journal(1, 1), &[(3, journal(2, 3))]);
        known.write(&*disk, dir.path()).unwrap();
        assert_eq!(Identities::read(&*disk, dir.path()).unwrap(), known);
        let whole = std::fs::read(path(dir.path())).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            std::fs::write(path(dir.path()), bytes).unwrap();
            let read = Identities::read(&*disk, dir.path());
            assert!(read.is_err() || read.unwrap() == known, "byte {at}");
        }
    }
}
