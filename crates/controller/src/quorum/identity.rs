//! The identities that say which disk, or more exactly which Raft log, votes for a node id.
//!
//! Raft relies on a voter to remember its votes and entries. A disk that was replaced lacks those of its successor, so it must never vote
//! again. Each Raft log therefore has a [`LogIdentity`], and each node keeps an [`IdentityTable`] with the newest identity of every node
//! id.
//!
//! Both are in the file `raft.identities` beside `raft.journal`. A Raft log without that file has generation 0.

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

/// The largest number of node ids in a table. Former voters are evicted to make room for current ones.
pub(crate) const TABLE_MAX: usize = 256;

/// The identity of a Raft log. It never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogIdentity {
    /// The generation is higher than that of every earlier Raft log of the node id. A new log can have the directory id of an earlier one.
    pub(crate) generation: u64,
    pub(crate) directory: Uuid,
}

pub(crate) type IdentityTable = BTreeMap<NodeId, LogIdentity>;

/// The identities that a node knows. This is the content of the file, and a part of every message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KnownIdentities {
    /// The identity of the node's own Raft log, or `None` while it has none.
    pub(crate) own: Option<LogIdentity>,
    pub(crate) table: IdentityTable,
}

impl LogIdentity {
    /// Whether `other` has replaced this identity.
    fn is_replaced_by(self, other: LogIdentity) -> bool {
        self != other && self.generation <= other.generation
    }
}

impl KnownIdentities {
    /// Reads the file in the metadata folder `dir`. The result is empty if there is no file.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<KnownIdentities, Error> {
        let path = path(dir);
        let mut found = None;
        let damaged = || {
            Error::Corrupt(format!(
                "{} is damaged. Keep the folder, and see \"Damaged metadata\" in docs/storage.md",
                path.display()
            ))
        };
        let opened = Journal::open(disk, &path, |_, bytes| {
            found = KnownIdentities::decode(&mut Bytes::copy_from_slice(&bytes));
        });
        match opened {
            Ok(None) => Ok(KnownIdentities::default()),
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
        fn put(out: &mut impl BufMut, identity: &LogIdentity) {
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

    pub(crate) fn decode(body: &mut Bytes) -> Option<KnownIdentities> {
        let identity = |body: &mut Bytes| {
            Some(LogIdentity {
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
        let table = entries.collect::<Option<IdentityTable>>()?;
        Some(KnownIdentities { own, table })
    }

    /// The identity for a new Raft log of node `id`. Its generation is at least `min_generation`.
    pub(crate) fn next(&self, id: NodeId, directory: Uuid, min_generation: u64) -> LogIdentity {
        let known = self.table.get(&id).map_or(0, |it| it.generation);
        LogIdentity { generation: known.saturating_add(1).max(min_generation), directory }
    }

    /// The identity that has replaced this node's own, if any. `id` is this node's id.
    pub(crate) fn successor(&self, id: NodeId) -> Option<LogIdentity> {
        let own = self.own?;
        let known = *self.table.get(&id)?;
        own.is_replaced_by(known).then_some(known)
    }

    /// Whether messages from node `id` with this identity are accepted. One that is newer than the table's may be a learner, but no voter.
    pub(crate) fn admits(&self, id: NodeId, journal: Option<LogIdentity>, is_voter: bool) -> bool {
        match (journal, self.table.get(&id)) {
            (Some(journal), Some(known)) => {
                journal == *known || !is_voter && known.generation < journal.generation
            }
            _ => true,
        }
    }

    /// Adds an identity, unless the table has one of at least that generation. A full table keeps the ids for which `is_needed` holds.
    pub(crate) fn register(
        &mut self,
        id: NodeId,
        journal: LogIdentity,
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

    /// Merges the table of node `sender` into this one. `id` is this node's id.
    pub(crate) fn merge(
        &mut self,
        id: NodeId,
        (sender, theirs): (NodeId, &KnownIdentities),
        is_needed: impl Fn(NodeId) -> bool,
    ) {
        for (id, journal) in &theirs.table {
            self.register(*id, *journal, &is_needed);
        }
        // Of two identities with the same generation, the other nodes keep the one that they saw first.
        if let (Some(own), Some(named)) = (self.own, theirs.table.get(&id))
            && own.is_replaced_by(*named)
            && self.table.get(&id) == Some(&own)
            && self.admits(sender, theirs.own, true)
        {
            self.table.insert(id, *named);
        }
    }
}

/// A generation above that of every Raft log that was created before `term`. It is used where the tables may be lost or incomplete: in a
/// takeover, in a recovery and for a learner. Other new logs increment the generation by one.
pub(crate) fn generation_in(term: u64) -> u64 {
    term.saturating_mul(1 << 32)
}

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal(generation: u64, directory: u128) -> LogIdentity {
        LogIdentity { generation, directory: Uuid::from_u128(directory) }
    }

    fn node(own: LogIdentity, table: &[(NodeId, LogIdentity)]) -> KnownIdentities {
        KnownIdentities { own: Some(own), table: table.iter().copied().collect() }
    }

    #[test]
    fn only_the_identity_in_the_table_counts_as_a_voter() {
        let known = node(journal(1, 1), &[(3, journal(2, 3))]);
        let admits = |journal, is_voter| known.admits(3, Some(journal), is_voter);
        assert!(admits(journal(2, 3), true));
        assert!(!admits(journal(1, 3), false) && !admits(journal(2, 4), false));
        assert!(admits(journal(3, 4), false) && !admits(journal(3, 4), true));
        assert!(known.admits(3, None, true) && known.admits(4, Some(journal(0, 4)), true));
    }

    #[test]
    fn only_a_sender_with_a_valid_identity_breaks_a_tie() {
        let own = journal(0, 1);
        let rival = journal(0, 9);
        let mut known = node(own, &[(1, own), (2, journal(1, 2))]);
        known.merge(1, (2, &node(journal(0, 2), &[(1, rival)])), |_| true);
        assert_eq!(known.successor(1), None);
        known.merge(1, (2, &node(journal(1, 2), &[(1, rival)])), |_| true);
        assert_eq!(known.successor(1), Some(rival));
    }

    #[test]
    fn a_full_table_makes_room_only_for_nodes_of_the_quorum() {
        let mut known = KnownIdentities::default();
        for id in 0..1000 {
            known.register(id, journal(1, 1), |id| [0, 700].contains(&id));
        }
        assert_eq!(known.table.len(), TABLE_MAX);
        assert!(known.table.contains_key(&0) && known.table.contains_key(&700));
    }

    #[test]
    fn a_damaged_file_is_never_taken_for_a_missing_one() {
        let disk = storage::disk::real();
        let dir = tempfile::tempdir().unwrap();
        let known = node(journal(1, 1), &[(3, journal(2, 3))]);
        known.write(&*disk, dir.path()).unwrap();
        assert_eq!(KnownIdentities::read(&*disk, dir.path()).unwrap(), known);
        let whole = std::fs::read(path(dir.path())).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            std::fs::write(path(dir.path()), bytes).unwrap();
            let read = KnownIdentities::read(&*disk, dir.path());
            assert!(read.is_err() || read.unwrap() == known, "byte {at}");
        }
    }
}
