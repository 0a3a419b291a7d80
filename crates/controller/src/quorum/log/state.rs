//! The journal file, with the state that a replay of its records gives.

use std::{collections::VecDeque, path::Path};

use openraft::EntryPayload;
use storage::{
    disk::Disk,
    error::Error as DiskError,
    journal::{Journal, RecordLocation},
};

use super::{LogBase, damaged, record::JournalRecord};
use crate::{
    error::Error,
    quorum::types::{Entry, LogId, Membership, StoredMembership, Vote, log_id},
};

pub(super) struct JournalState {
    pub(super) journal: Journal,
    pub(super) content: JournalContent,
}

/// The result of replaying the journal. Only [`JournalContent::replay`] changes it.
#[derive(Debug, Default)]
pub(super) struct JournalContent {
    pub(super) owner: String,
    pub(super) vote: Option<Vote>,
    pub(super) base: Option<LogBase>,
    pub(super) purged: Option<LogId>,
    /// The last entry that a lost Raft log of this node may have held.
    pub(super) lost: Option<LogId>,
    /// The index of the first entry.
    pub(super) first: u64,
    entries: VecDeque<StoredEntry>,
    /// The memberships among the entries.
    memberships: Vec<StoredMembership>,
}

/// An entry's position in the file, and its term.
#[derive(Debug, Clone, Copy)]
struct StoredEntry {
    place: RecordLocation,
    term: u64,
}

impl JournalContent {
    fn replay(&mut self, record: JournalRecord, place: RecordLocation) -> Result<(), Error> {
        match record {
            JournalRecord::Owner(owner) => self.owner = owner,
            JournalRecord::Vote(vote) => self.vote = Some(vote),
            JournalRecord::Base(base) => self.base = Some(base),
            JournalRecord::Entry(entry) => {
                if entry.log_id.index != self.end() {
                    return Err(damaged("entry sequence"));
                }
                let term = entry.log_id.leader_id.term;
                self.entries.push_back(StoredEntry { place, term });
                if let EntryPayload::Membership(membership) = entry.payload {
                    let stored = StoredMembership::new(Some(entry.log_id), membership);
                    self.memberships.push(stored);
                }
            }
            JournalRecord::Truncate(index) => {
                self.memberships.retain(|it| index_of(it) < index);
                let kept = index.saturating_sub(self.first);
                self.entries.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
            }
            JournalRecord::Purge(last) => {
                self.memberships.retain(|it| last.index < index_of(it));
                while !self.entries.is_empty() && self.first <= last.index {
                    self.entries.pop_front();
                    self.first += 1;
                }
                if self.entries.is_empty() {
                    self.first = last.index + 1;
                }
                self.purged = Some(last);
            }
            JournalRecord::LostEnd(lost) => self.lost = Some(lost),
        }
        Ok(())
    }

    /// Checks that `records` keep Raft's invariants. A peer's request that would break them is refused before it gets here.
    fn check(&self, records: &[JournalRecord]) -> Result<(), String> {
        let term_of = |id: Option<LogId>| id.map_or(0, |id| id.leader_id.term);
        let mut end = self.end();
        let mut last_term = term_of(self.last());
        let voted = self.vote.map_or(0, |vote| vote.leader_id.term);
        let committed = self.base.as_ref().and_then(|it| it.applied).max(self.purged);
        for record in records {
            match record {
                JournalRecord::Entry(entry) => {
                    let index = entry.log_id.index;
                    let term = entry.log_id.leader_id.term;
                    if index != end {
                        return Err(format!(
                            "entry {index} would be written in the place of entry {end}"
                        ));
                    }
                    if term < last_term {
                        return Err(format!(
                            "entry {index} of epoch {term} would follow one of epoch {last_term}"
                        ));
                    }
                    end = end.saturating_add(1);
                    last_term = term;
                }
                JournalRecord::Vote(vote) if vote.leader_id.term < voted => {
                    let term = vote.leader_id.term;
                    return Err(format!(
                        "a vote in epoch {term} would follow one in epoch {voted}"
                    ));
                }
                JournalRecord::Truncate(index)
                    if committed.is_some_and(|it| *index <= it.index) =>
                {
                    return Err(format!("the committed entry {index} would be removed"));
                }
                _ => (),
            }
        }
        Ok(())
    }

    /// The id of the entry at `index`, if it is here or is the last one purged.
    pub(super) fn id_at(&self, index: u64) -> Option<LogId> {
        let Some(at) = index.checked_sub(self.first) else {
            return self.purged.filter(|it| it.index == index);
        };
        let stored = self.entries.get(usize::try_from(at).ok()?)?;
        Some(log_id(stored.term, index))
    }

    /// The index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// The size in bytes of each entry, starting at the index `from`.
    pub(super) fn sizes(&self, from: u64) -> impl Iterator<Item = usize> {
        let skipped = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let entries = self.entries.iter().skip(skipped);
        entries.map(|stored| stored.place.size())
    }

    /// The id of the last entry, even if it is purged.
    pub(super) fn last(&self) -> Option<LogId> {
        match self.entries.back() {
            Some(stored) => Some(log_id(stored.term, self.end() - 1)),
            None => self.purged,
        }
    }

    /// The newest membership, committed or not.
    pub(super) fn membership(&self) -> Membership {
        let of_base = self.base.as_ref().map(|base| &base.membership);
        let known = of_base.into_iter().chain(self.memberships.last());
        let newest = known.max_by_key(|it| *it.log_id());
        newest.map(|it| it.membership().clone()).unwrap_or_default()
    }

    /// The records that precede the entries in a rewritten journal.
    fn head(&self) -> Vec<Vec<u8>> {
        let mut head = vec![JournalRecord::Owner(self.owner.clone())];
        head.extend(self.vote.map(JournalRecord::Vote));
        head.extend(self.base.clone().map(JournalRecord::Base));
        head.extend(self.purged.map(JournalRecord::Purge));
        head.extend(self.lost.map(JournalRecord::LostEnd));
        head.iter().map(JournalRecord::encode).collect()
    }
}

fn index_of(membership: &StoredMembership) -> u64 {
    membership.log_id().map_or(0, |id| id.index)
}

impl JournalState {
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> Result<Option<JournalState>, Error> {
        let mut content = JournalContent::default();
        let mut result = Ok(());
        let journal = Journal::open(disk, path, |place, bytes| {
            if result.is_ok() {
                result =
                    JournalRecord::decode(&bytes).and_then(|record| content.replay(record, place));
            }
        });
        let journal = journal.map_err(|err| match err {
            DiskError::Corrupt { .. } => Error::Corrupt(format!(
                "{err}. If this node is the only controller, move the file away and start again: the \
                 controller makes a new one from the metadata log beside it, which may lack the last changes after a power cut. If it is one of several, keep all its \
                 files, and see \"Damaged metadata\" in docs/storage.md"
            )),
            err => err.into(),
        })?;
        result?;
        Ok(journal.map(|journal| JournalState { journal, content }))
    }

    /// Creates a journal, and replaces an existing one.
    pub(super) fn create(
        disk: &dyn Disk,
        path: &Path,
        records: &[Vec<u8>],
    ) -> Result<JournalState, Error> {
        let (journal, places) = Journal::create(disk, path, records)?;
        let mut content = JournalContent::default();
        for (bytes, place) in records.iter().zip(places) {
            content.replay(JournalRecord::decode(bytes)?, place)?;
        }
        Ok(JournalState { journal, content })
    }

    pub(super) fn append(&mut self, records: Vec<JournalRecord>) -> Result<(), Error> {
        self.content.check(&records).map_err(|why| {
            Error::Corrupt(format!("{why}. This is a bug in sordini. Nothing has been written"))
        })?;
        let bytes: Vec<Vec<u8>> = records.iter().map(JournalRecord::encode).collect();
        let places = self.journal.append(&bytes)?;
        for (record, place) in records.into_iter().zip(places) {
            self.content.replay(record, place)?;
        }
        Ok(())
    }

    pub(super) fn entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        let at = index.checked_sub(self.content.first);
        let stored = at.and_then(|at| self.content.entries.get(usize::try_from(at).ok()?));
        let Some(stored) = stored else {
            return Ok(None);
        };
        match JournalRecord::decode(&self.journal.read(stored.place)?)? {
            JournalRecord::Entry(entry) => Ok(Some(entry)),
            _ => Err(damaged("entry")),
        }
    }

    pub(super) fn obsolete_size(&self) -> u64 {
        let entries = self.content.entries.iter();
        let used: usize = entries.map(|stored| stored.place.size()).sum();
        self.journal.size().saturating_sub(used as u64)
    }

    /// Rewrites the journal without its purged and truncated entries.
    pub(super) fn rewritten(&self, disk: &dyn Disk, path: &Path) -> Result<JournalState, Error> {
        let mut records = self.content.head();
        for stored in &self.content.entries {
            records.push(self.journal.read(stored.place)?);
        }
        JournalState::create(disk, path, &records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_breaks_an_invariant_is_not_written() {
        let entry = |term, index| {
            JournalRecord::Entry(Entry {
                log_id: log_id(term, index),
                payload: EntryPayload::Blank,
            })
        };
        let disk = storage::disk::real();
        let dir = tempfile::tempdir().unwrap();
        let mut state = JournalState::create(&*disk, &dir.path().join("journal"), &[]).unwrap();
        let base = JournalRecord::Base(LogBase {
            applied: Some(log_id(2, 1)),
            membership: StoredMembership::default(),
            end_offset: 1,
        });
        let vote = |term| JournalRecord::Vote(Vote::new(term, 1));
        state.append(vec![vote(3), entry(1, 0), entry(2, 1), entry(3, 2), base]).unwrap();
        let size = state.journal.size();
        for (records, why) in [
            (vec![entry(3, 3), entry(3, 5)], "in the place of entry 4"),
            (vec![entry(2, 3)], "would follow one of epoch 3"),
            (vec![vote(2)], "would follow one in epoch 3"),
            (vec![JournalRecord::Truncate(1)], "committed entry 1"),
        ] {
            let err = state.append(records).unwrap_err().to_string();
            assert!(err.contains(why), "{err}");
            assert_eq!(state.journal.size(), size);
        }
        state.append(vec![JournalRecord::Truncate(2)]).unwrap();
    }
}
