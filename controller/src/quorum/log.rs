//! Raft's log and vote, in a journal beside the metadata log.
//!
//! ```text
//! i  node, cluster          whose journal this is
//! v  term, node, committed  the vote
//! b  Base                   where the metadata log stood when a checkpoint was written
//! e  INDEX, entry           one entry
//! t  INDEX                  entries from here on were replaced by another leader's
//! p  term, index            entries up to here are not needed any more
//! r  term, index            no vote before this entry is here: an earlier journal was lost
//! ```
//!
//! - An entry is acknowledged, and a vote given, only once it is on disk.
//! - A record that would break an invariant of Raft is not written, and stops the controller like a failed write.
//! - A failed write or fsync is reported and not tried again: Raft stops, and whoever watches
//!   [`RaftLog::failure`] is told what has failed.
//! - Memory holds where each entry is, not the entries: there may be as much of them as
//!   `metadata.log.max.record.bytes.between.snapshots`.

mod format_1;
mod record;
mod state;

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use network::{
    disk_lock::{DiskLock, MutexGuard},
    mutex::lock,
    run_queue::may_block,
    task,
};
use openraft::{
    AnyError, EntryPayload, ErrorSubject, ErrorVerb, LogState, OptionalSend, RaftLogReader,
    StorageError, StorageIOError,
    storage::{LogFlushed, RaftLogStorage},
};
use storage::{disk::Disk, journal::Appended};
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use self::{record::Record, state::State};
use super::{
    identity::Identities,
    types::{
        Entry, LogId, Membership, NodeId, Position, StoredMembership, TypeConfig, Vote, log_id,
    },
};
use crate::error::Error;

const LOG: &str = "sordini_replication::controller::raft_log";

/// The journal, in the directory of the metadata log.
pub(crate) const JOURNAL: &str = "raft.journal";
/// What format version 1 has in its place.
pub(crate) const RELEASED: &str = format_1::DIR;

/// A journal is written anew when this many bytes of it are of no use, and more than are.
const WASTE_MAX: u64 = 1 << 20;

/// Where the metadata log stood, flushed, with the entry `applied`: what comes after it follows from
/// the entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Base {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) end_offset: i64,
}

/// What a new journal of one of several voters begins with.
pub(crate) enum Start {
    /// There is no cluster yet: the first entry of all, which every voter writes for itself.
    First(Membership),
    /// There is one, and this node's journal was lost, or never was. No entry that counts was behind this one.
    Return(LogId, Membership),
    /// The leader is adding this node, and has committed this entry. Before it, the log may name an earlier voter with the same id.
    Learner(LogId),
}

#[derive(Clone)]
pub(crate) struct RaftLog {
    shared: Arc<Shared>,
}

/// An open journal.
pub(crate) type Opened = (RaftLog, Closed);

/// Resolves, with an error, once the last handle on the journal is gone and it is closed.
pub(crate) type Closed = oneshot::Receiver<()>;

/// What has failed, once something has.
pub(crate) type Failure = watch::Receiver<Option<String>>;

struct Shared {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: DiskLock<State>,
    failed: watch::Sender<Option<String>>,
    /// The last entry that the metadata log has on disk.
    based: watch::Sender<Option<LogId>>,
    /// When each sync began that has not returned yet.
    syncing: Mutex<Vec<Instant>>,
    /// Dropped after the journal.
    _closed: oneshot::Sender<()>,
}

impl RaftLog {
    /// The journal of a directory, or that of format version 1 as a journal; `None` if it has neither.
    pub(crate) fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Option<Opened>, Error> {
        let path = dir.join(JOURNAL);
        let state = match State::open(&*disk, &path)? {
            Some(state) => Some(state),
            None => match format_1::read(&*disk, dir)? {
                Some(records) => {
                    tracing::info!(
                        target: LOG,
                        dir = %dir.display(),
                        "converting the controller's database of format version 1 to {JOURNAL}"
                    );
                    Some(State::create(&*disk, &path, &records)?)
                }
                None => None,
            },
        };
        if state.is_some() {
            format_1::remove(&*disk, dir)?;
        }
        Ok(state.map(|state| RaftLog::new(disk, path, state)))
    }

    /// A new cluster, as if `leader` had been elected by `membership` and written it down: a quorum
    /// of one needs no round of votes, and each would cost an fsync.
    pub(crate) fn begin(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: &str,
        leader: NodeId,
        membership: Membership,
    ) -> Result<Opened, Error> {
        const FIRST_TERM: u64 = 1;
        let entry = Entry {
            log_id: log_id(FIRST_TERM, 0),
            payload: EntryPayload::Membership(membership),
        };
        let records = [
            Record::Owner(owner.to_owned()),
            Record::Vote(Vote::new_committed(FIRST_TERM, leader)),
            Record::Entry(entry),
        ];
        RaftLog::create(disk, dir, &records)
    }

    /// The journal of one of several voters that has none yet. `lost` is what an earlier one may have held.
    pub(crate) fn join(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: &str,
        vote: Option<Vote>,
        start: Start,
    ) -> Result<Opened, Error> {
        let mut records = vec![Record::Owner(owner.to_owned())];
        records.extend(vote.map(Record::Vote));
        match start {
            Start::First(membership) => records.push(Record::Entry(Entry {
                log_id: LogId::default(),
                payload: EntryPayload::Membership(membership),
            })),
            Start::Learner(committed) => records.push(Record::Return(committed)),
            Start::Return(lost, membership) => records.extend([
                Record::Return(lost),
                // Raft only takes part in elections where it knows that it votes.
                Record::Base(Base {
                    applied: None,
                    membership: StoredMembership::new(None, membership),
                    end_offset: 0,
                }),
            ]),
        }
        RaftLog::create(disk, dir, &records)
    }

    /// A journal that starts after `base`, as if everything before it had been purged. It takes the
    /// place of one that may be there.
    pub(crate) fn seed(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: &str,
        base: &Base,
        vote: &Vote,
    ) -> Result<Opened, Error> {
        let mut records = vec![
            Record::Owner(owner.to_owned()),
            Record::Vote(*vote),
            Record::Base(base.clone()),
        ];
        records.extend(base.applied.map(Record::Purge));
        RaftLog::create(disk, dir, &records)
    }

    /// Begins the log behind `base`, as if everything before had been purged. Other voters get that as a checkpoint.
    pub(crate) fn begin_behind(&self, base: &Base) -> Result<(), Error> {
        let mut state = self.state();
        let mut records = vec![Record::Owner(state.content.owner.clone())];
        records.extend(state.content.vote.map(Record::Vote));
        records.push(Record::Base(base.clone()));
        records.extend(base.applied.map(Record::Purge));
        let first = base.applied.map_or(0, |id| id.index + 1);
        for index in first..state.content.end() {
            let entry = state
                .entry(index)?
                .ok_or_else(|| damaged("row of entries"))?;
            records.push(Record::Entry(entry));
        }
        let records: Vec<Vec<u8>> = records.iter().map(Record::encode).collect();
        *state = State::create(&*self.shared.disk, &self.shared.path, &records)?;
        self.shared.based.send_replace(base.applied);
        Ok(())
    }

    fn create(disk: Arc<dyn Disk>, dir: &Path, records: &[Record]) -> Result<Opened, Error> {
        let path = dir.join(JOURNAL);
        let records: Vec<Vec<u8>> = records.iter().map(Record::encode).collect();
        let state = State::create(&*disk, &path, &records)?;
        format_1::remove(&*disk, dir)?;
        Ok(RaftLog::new(disk, path, state))
    }

    fn new(disk: Arc<dyn Disk>, path: PathBuf, state: State) -> Opened {
        let (sender, closed) = oneshot::channel();
        let based = state.content.base.as_ref().and_then(|base| base.applied);
        let shared = Arc::new(Shared {
            disk,
            path,
            state: DiskLock::new(state),
            failed: watch::Sender::new(None),
            based: watch::Sender::new(based),
            syncing: Mutex::default(),
            _closed: sender,
        });
        (RaftLog { shared }, closed)
    }

    pub(crate) fn failure(&self) -> Failure {
        self.shared.failed.subscribe()
    }

    /// Whose journal this is.
    pub(crate) fn owner(&self) -> String {
        self.state().content.owner.clone()
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.state().content.vote
    }

    /// As [`Self::vote`], but does not wait for a disk that `hangs`.
    pub(crate) fn vote_unless(&self, hangs: impl Fn() -> bool) -> Option<Vote> {
        self.shared.state.lock_unless(hangs)?.content.vote
    }

    /// Whoever led before this process started does not lead any more, as far as is known here. The vote stands.
    pub(crate) fn forget_leader(&self) {
        if let Some(vote) = &mut self.state().content.vote {
            vote.committed = false;
        }
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.state().content.last()
    }

    /// The index of the first of `ids` at which the journal has an entry of another term.
    pub(crate) fn first_conflict(&self, mut ids: impl Iterator<Item = LogId>) -> Option<u64> {
        let state = self.state();
        let conflict = ids.find(|id| state.content.id_at(id.index).is_some_and(|own| own != *id));
        conflict.map(|id| id.index)
    }

    /// Has the journal other records under the id of one of these entries? Blocks.
    pub(crate) fn has_other_records(&self, entries: &[Entry]) -> Result<bool, Error> {
        let state = self.state();
        for entry in entries {
            if let Some(own) = state
                .entry(entry.log_id.index)?
                .filter(|it| it.log_id == entry.log_id)
                && let (EntryPayload::Normal(own), EntryPayload::Normal(theirs)) =
                    (&own.payload, &entry.payload)
                && own != theirs
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The membership in force: that of the newest entry with one, committed or not.
    pub(crate) fn membership(&self) -> Membership {
        self.state().content.membership()
    }

    /// Where the metadata log would end with all entries in it. Reads every entry behind the base.
    pub(crate) fn position(&self) -> Result<Position, Error> {
        let end = self.end(&self.base(), i64::MAX)?;
        Ok(Position {
            epoch: end.applied.map_or(0, |id| id.leader_id.term),
            end_offset: end.end_offset,
        })
    }

    /// The entries behind `after`.
    pub(crate) fn entries_after(&self, after: Option<LogId>) -> Result<Vec<Entry>, Error> {
        let state = self.state();
        let indexes = after.map_or(0, |id| id.index + 1)..state.content.end();
        let entry = |index| state.entry(index)?.ok_or_else(|| damaged("row of entries"));
        indexes.map(entry).collect()
    }

    /// Removes the file and its identity, durably.
    pub(crate) fn remove(self) -> Result<(), Error> {
        let (disk, path) = (&self.shared.disk, &self.shared.path);
        // The journal goes first. Without its identity it would pass for one of generation 0.
        let finish = |dir| {
            disk.sync_dir(dir)?;
            Identities::remove(&**disk, dir)?;
            disk.sync_dir(dir)
        };
        let synced = |()| path.parent().map_or(Ok(()), finish);
        let removed = disk.remove_file(path).and_then(synced);
        removed.map_err(|source| Error::io("remove", path, source))
    }

    /// The last entry that an earlier journal of this node may have held, as long as this log has not come so far.
    pub(crate) fn lost_end(&self) -> Option<LogId> {
        let state = self.state();
        let lost = state.content.lost;
        lost.filter(|lost| state.content.last() < Some(*lost))
    }

    /// Where the metadata log stood when Raft's log was last cut; its start, if it never was.
    pub(crate) fn base(&self) -> Base {
        self.state().content.base.clone().unwrap_or_default()
    }

    /// Where the metadata log stands with the newest entry that is whole in it, if it ends at `limit`.
    pub(crate) fn end(&self, base: &Base, limit: i64) -> Result<Base, Error> {
        Ok(self.ends(base, limit)?.0)
    }

    /// The same, without entries behind it that left no trace in the metadata log. Of several voters it takes more than
    /// this one to agree on them.
    pub(crate) fn traced_end(&self, base: &Base, limit: i64) -> Result<Base, Error> {
        Ok(self.ends(base, limit)?.1)
    }

    fn ends(&self, base: &Base, limit: i64) -> Result<(Base, Base), Error> {
        let (mut end, mut traced) = (base.clone(), base.clone());
        let state = self.state();
        let first = base.applied.map_or(0, |id| id.index + 1);
        for index in first..state.content.end() {
            let Some(entry) = state.entry(index)? else {
                return Err(damaged("row of entries"));
            };
            let span = record::span(&entry)?;
            let end_offset = end.end_offset + span;
            if limit < end_offset {
                break;
            }
            end.end_offset = end_offset;
            end.applied = Some(entry.log_id);
            if let EntryPayload::Membership(changed) = entry.payload {
                end.membership = StoredMembership::new(Some(entry.log_id), changed);
            }
            if 0 < span {
                traced = end.clone();
            }
        }
        Ok((end, traced))
    }

    /// How many offsets of the metadata log the entries behind `after` take, up to `last`. `None` if some of them are not here
    /// any more.
    pub(crate) fn span(
        &self,
        after: Option<LogId>,
        last: Option<LogId>,
    ) -> Result<Option<i64>, Error> {
        let end = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        let state = self.state();
        let mut span = 0;
        for index in end(after)..end(last) {
            let Some(entry) = state.entry(index)? else {
                return Ok(None);
            };
            span += record::span(&entry)?;
        }
        Ok(Some(span))
    }

    /// The metadata log is on disk up to here: entries up to `applied` may go. A checkpoint of another voter may have gone
    /// further already.
    pub(crate) fn set_base(&self, base: &Base) -> Result<(), Error> {
        let appended = {
            let mut state = self.state();
            if base.applied < state.content.base.as_ref().and_then(|it| it.applied) {
                return Ok(());
            }
            self.done(state.append(vec![Record::Base(base.clone())]))?;
            state.journal.appended()
        };
        self.sync(&appended)?;
        let based = &self.shared.based;
        based.send_modify(|based| *based = base.applied.max(*based));
        Ok(())
    }

    /// Appends and waits until it is on disk.
    fn write(&self, records: Vec<Record>) -> Result<(), Error> {
        let appended = self.done({
            let mut state = self.state();
            let done = state.append(records);
            done.map(|()| state.journal.appended())
        })?;
        self.sync(&appended)
    }

    fn sync(&self, appended: &Appended) -> Result<(), Error> {
        let began = Instant::now();
        lock(&self.shared.syncing).push(began);
        let synced = appended.sync();
        lock(&self.shared.syncing).retain(|it| *it != began);
        self.done(synced.map_err(Error::from))?;
        self.state().journal.note_synced(appended);
        Ok(())
    }

    /// For how long the journal has been waiting for its disk; zero if it is not.
    pub(crate) fn waited(&self) -> Duration {
        lock(&self.shared.syncing)
            .first()
            .map_or(Duration::ZERO, Instant::elapsed)
    }

    /// The result of what must not fail.
    fn done<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(err) = &result {
            self.fail(format!(
                "the controller's journal {} has failed: {}",
                self.shared.path.display(),
                chain(err)
            ));
        }
        result
    }

    /// Tells whoever watches [`RaftLog::failure`].
    pub(crate) fn fail(&self, why: String) {
        self.shared.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                // Before Raft says the same in its own words, and many of them.
                tracing::error!(target: LOG, "{why}");
            }
            failed.get_or_insert(why);
            first
        });
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A record is whole in the journal before it is replayed, and replay is arithmetic.
        self.shared.state.lock()
    }
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError<NodeId>> {
        let state = self.state();
        let first = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => *index + 1,
            Bound::Unbounded => 0,
        };
        (first.max(state.content.first)..state.content.end())
            .take_while(|index| range.contains(index))
            .filter_map(|index| self.done(state.entry(index)).transpose())
            .collect::<Result<Vec<Entry>, Error>>()
            .map_err(|err| failed(ErrorSubject::Logs, ErrorVerb::Read, &err))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError<NodeId>> {
        let count = {
            let state = self.state();
            let mut size = 0;
            let fitting = state.content.sizes(start).take_while(|entry| {
                size += entry;
                size <= PART_SIZE
            });
            fitting.count().max(1) as u64
        };
        self.try_get_log_entries(start..end.min(start + count))
            .await
    }
}

/// What of a row of entries goes to another voter at once, if there is more than one.
const PART_SIZE: usize = 1 << 20;

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = RaftLog;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<NodeId>> {
        let state = self.state();
        Ok(LogState {
            last_purged_log_id: state.content.purged,
            last_log_id: state.content.last(),
        })
    }

    async fn get_log_reader(&mut self) -> RaftLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError<NodeId>> {
        let (log, vote) = (self.clone(), *vote);
        crate::blocking::blocking(move || log.write(vec![Record::Vote(vote)]))
            .await
            .map_err(|err| failed(ErrorSubject::Vote, ErrorVerb::Write, &err))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError<NodeId>> {
        Ok(self.vote())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError<NodeId>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // Two steps, because entries must be readable when this returns, and that must not wait for
        // the disk.
        let records = entries.into_iter().map(Record::Entry).collect();
        let appended = may_block(|| {
            let mut state = self.state();
            let done = state.append(records);
            self.done(done.map(|()| state.journal.appended()))
        });
        let appended =
            appended.map_err(|err| failed(ErrorSubject::Logs, ErrorVerb::Write, &err))?;
        let log = self.clone();
        drop(task::spawn_blocking(move || {
            callback.log_io_completed(log.sync(&appended).map_err(io::Error::other));
        }));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError<NodeId>> {
        let log = self.clone();
        crate::blocking::blocking(move || log.write(vec![Record::Truncate(log_id.index)]))
            .await
            .map_err(|err| failed(ErrorSubject::Log(log_id), ErrorVerb::Delete, &err))
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError<NodeId>> {
        let log = self.clone();
        // Raft asks for it while a checkpoint of another voter is still being taken over.
        let (mut based, mut failed_before) = (log.shared.based.subscribe(), log.failure());
        let is_based = tokio::select! {
            based = based.wait_for(|based| Some(log_id) <= *based) => based.is_ok(),
            _ = failed_before.wait_for(Option::is_some) => false,
        };
        if !is_based {
            // Entries that the metadata log may not have stay.
            return Err(failed(
                ErrorSubject::Log(log_id),
                ErrorVerb::Delete,
                &Error::Stopped,
            ));
        }
        let purged = move || {
            let mut state = log.state();
            // Nothing waits for it, so it needs no fsync of its own.
            log.done(state.append(vec![Record::Purge(log_id)]))?;
            let waste = state.waste();
            if WASTE_MAX < waste && state.journal.size() / 2 < waste {
                *state = log.done(state.rewritten(&*log.shared.disk, &log.shared.path))?;
            }
            Ok(())
        };
        crate::blocking::blocking(purged)
            .await
            .map_err(|err| failed(ErrorSubject::Log(log_id), ErrorVerb::Delete, &err))
    }
}

fn failed(subject: ErrorSubject<NodeId>, verb: ErrorVerb, err: &Error) -> StorageError<NodeId> {
    StorageIOError::new(subject, verb, AnyError::new(err)).into()
}

fn damaged(what: &str) -> Error {
    Error::Corrupt(format!("the controller's journal holds a damaged {what}"))
}

/// How a journal names its node.
pub(crate) fn owner(node_id: NodeId, cluster_id: &str) -> String {
    format!("node {node_id} of cluster {cluster_id}")
}

/// An error with what caused it.
pub(crate) fn chain(err: &Error) -> String {
    let causes = std::iter::successors(std::error::Error::source(err), |err| err.source());
    causes.fold(err.to_string(), |text, cause| format!("{text}: {cause}"))
}
