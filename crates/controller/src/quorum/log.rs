//! The Raft log and the vote, stored in the file `raft.journal` beside the metadata log. The file has these records:
//!
//! ```text
//! i  node, cluster          the owner of the file
//! v  term, node, committed  the vote
//! b  LogBase                the position of the metadata log at a snapshot
//! e  INDEX, entry           one entry
//! t  INDEX                  truncate: entries from here on conflicted with a leader's
//! p  term, index            purge: entries up to here are no longer needed
//! r  term, index            an earlier Raft log of this node was lost, and may have ended here
//! ```
//!
//! - An entry is acknowledged, and a vote granted, only once it is on disk.
//! - A record that would break an invariant of Raft is not written, and stops the controller like a failed write.
//! - A failed write or fsync is not retried: Raft stops, and [`RaftLog::failure`] reports the cause.
//! - Memory holds only the position of each entry, because the entries can be as large as `metadata.log.max.record.bytes.between.snapshots`
//!   in total.

mod format_1;
mod record;
mod state;

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use network::disk_lock::{DiskLock, MutexGuard};
use openraft::{
    EntryPayload, LogIdOptionExt, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;
use storage::{disk::Disk, journal::PendingSync};
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use self::{record::JournalRecord, state::JournalState};
use super::{
    identity::KnownIdentities,
    types::{
        Entry, LogId, Membership, MetadataPosition, NodeId, StoredMembership, TypeConfig, Vote,
        log_id,
    },
};
use crate::{blocking::blocking, error::Error};

/// The file of the Raft log, in the metadata folder.
pub(crate) const JOURNAL: &str = "raft.journal";
/// The folder in which format version 1 kept the Raft log.
pub(crate) const FORMAT_1_DIR: &str = format_1::DIR;

/// The journal is rewritten when its obsolete records exceed both this many bytes and half of the file.
const OBSOLETE_SIZE_MAX: u64 = 1 << 20;

/// The position of the metadata log after the entry `applied`. The log is synced up to a stored base, and the entries give the rest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LogBase {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) end_offset: i64,
}

/// The initial content of a Raft log.
pub(crate) enum RaftLogStart {
    /// The cluster is new. Every voter writes the same first entry itself.
    NewCluster(Membership),
    /// The cluster exists, and this node has lost its Raft log or never had one. That log had no committed entry after this one.
    Rejoin(LogId, Membership),
    /// The leader is adding this node, and has committed this entry. Before it, the log may name an earlier voter with the same id.
    Learner(LogId),
}

/// A handle on the Raft log. Clones share it.
#[derive(Clone)]
pub(crate) struct RaftLog {
    shared: Arc<SharedJournal>,
}

/// An open Raft log.
pub(crate) type OpenedLog = (RaftLog, CloseSignal);

/// A channel that resolves, with an error, once the last handle on the journal is gone and it is closed.
pub(crate) type CloseSignal = oneshot::Receiver<()>;

/// A watch on the cause of the Raft log's first failure, which is `None` until then.
pub(crate) type FailureWatch = watch::Receiver<Option<String>>;

struct SharedJournal {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: DiskLock<JournalState>,
    failed: watch::Sender<Option<String>>,
    /// The start time of each fsync in progress.
    syncing: Mutex<Vec<Instant>>,
    /// The sender of the [`CloseSignal`]. It is the last field, so that it is dropped after the journal.
    _closed: oneshot::Sender<()>,
}

impl RaftLog {
    /// Opens the Raft log in `dir`, and converts one of format version 1. Returns `None` if there is neither.
    pub(crate) fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Option<OpenedLog>, Error> {
        let path = dir.join(JOURNAL);
        let state = match JournalState::open(&*disk, &path)? {
            Some(state) => Some(state),
            None => match format_1::read(&*disk, dir)? {
                Some(records) => {
                    tracing::info!(
                        dir = %dir.display(),
                        "converting the controller's database of format version 1 to {JOURNAL}"
                    );
                    Some(JournalState::create(&*disk, &path, &records)?)
                }
                None => None,
            },
        };
        if state.is_some() {
            format_1::remove(&*disk, dir)?;
        }
        Ok(state.map(|state| RaftLog::new(disk, path, state)))
    }

    /// Creates the Raft log of a node that has none. `vote` is what a lost Raft log of this node may have held.
    pub(crate) fn join(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: &str,
        vote: Option<Vote>,
        start: RaftLogStart,
    ) -> Result<OpenedLog, Error> {
        let mut records = vec![JournalRecord::Owner(owner.to_owned())];
        records.extend(vote.map(JournalRecord::Vote));
        match start {
            RaftLogStart::NewCluster(membership) => records.push(JournalRecord::Entry(Entry {
                log_id: log_id(0, 0),
                payload: EntryPayload::Membership(membership),
            })),
            RaftLogStart::Learner(committed) => records.push(JournalRecord::LostEnd(committed)),
            RaftLogStart::Rejoin(lost, membership) => records.extend([
                JournalRecord::LostEnd(lost),
                // openraft takes part in elections only if its membership lists this node as a voter.
                JournalRecord::Base(LogBase {
                    applied: None,
                    membership: StoredMembership::new(None, membership),
                    end_offset: 0,
                }),
            ]),
        }
        RaftLog::create(disk, dir, &records)
    }

    /// Creates a Raft log that starts after `base`, as if all earlier entries had been purged. It replaces an existing one.
    pub(crate) fn seed(
        disk: Arc<dyn Disk>,
        dir: &Path,
        owner: &str,
        base: &LogBase,
        vote: &Vote,
    ) -> Result<OpenedLog, Error> {
        let mut records = vec![
            JournalRecord::Owner(owner.to_owned()),
            JournalRecord::Vote(*vote),
            JournalRecord::Base(base.clone()),
        ];
        records.extend(base.applied.map(JournalRecord::Purge));
        RaftLog::create(disk, dir, &records)
    }

    /// Rewrites the log to start after `base`, as if all earlier entries had been purged. Other voters get those as a snapshot.
    pub(crate) fn restart_after(&self, base: &LogBase) -> Result<(), Error> {
        let mut state = self.state();
        let mut records = vec![JournalRecord::Owner(state.content.owner.clone())];
        records.extend(state.content.vote.map(JournalRecord::Vote));
        records.push(JournalRecord::Base(base.clone()));
        records.extend(base.applied.map(JournalRecord::Purge));
        let first = base.applied.next_index();
        for index in first..state.content.end() {
            let entry = state.entry(index)?.ok_or_else(|| damaged("entry sequence"))?;
            records.push(JournalRecord::Entry(entry));
        }
        let records: Vec<Vec<u8>> = records.iter().map(JournalRecord::encode).collect();
        *state = JournalState::create(&*self.shared.disk, &self.shared.path, &records)?;
        Ok(())
    }

    fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        records: &[JournalRecord],
    ) -> Result<OpenedLog, Error> {
        let path = dir.join(JOURNAL);
        let records: Vec<Vec<u8>> = records.iter().map(JournalRecord::encode).collect();
        let state = JournalState::create(&*disk, &path, &records)?;
        format_1::remove(&*disk, dir)?;
        Ok(RaftLog::new(disk, path, state))
    }

    fn new(disk: Arc<dyn Disk>, path: PathBuf, state: JournalState) -> OpenedLog {
        let (sender, closed) = oneshot::channel();
        let shared = Arc::new(SharedJournal {
            disk,
            path,
            state: DiskLock::new(state),
            failed: watch::Sender::new(None),
            syncing: Mutex::default(),
            _closed: sender,
        });
        (RaftLog { shared }, closed)
    }

    pub(crate) fn failure(&self) -> FailureWatch {
        self.shared.failed.subscribe()
    }

    /// The node and the cluster that this log belongs to.
    pub(crate) fn owner(&self) -> String {
        self.state().content.owner.clone()
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.state().content.vote
    }

    /// Works like [`Self::vote`], but does not wait for a disk that `hangs`.
    pub(crate) fn vote_unless(&self, hangs: impl Fn() -> bool) -> Option<Vote> {
        self.shared.state.lock_unless(hangs)?.content.vote
    }

    /// Forgets the leader from before this process started, in memory only. The vote itself stays.
    pub(crate) fn forget_leader(&self) {
        if let Some(vote) = &mut self.state().content.vote {
            vote.committed = false;
        }
    }

    /// Returns the id of the last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.state().content.last()
    }

    /// The index of the first of `ids` at which this log has an entry of another term.
    pub(crate) fn first_conflict(&self, mut ids: impl Iterator<Item = LogId>) -> Option<u64> {
        let state = self.state();
        let conflict = ids.find(|id| state.content.id_at(id.index).is_some_and(|own| own != *id));
        conflict.map(|id| id.index)
    }

    /// Whether this log has different records under the log id of one of `entries`. Blocks.
    pub(crate) fn has_conflicting_records(&self, entries: &[Entry]) -> Result<bool, Error> {
        let state = self.state();
        for entry in entries {
            if let Some(own) =
                state.entry(entry.log_id.index)?.filter(|it| it.log_id == entry.log_id)
                && let (EntryPayload::Normal(own), EntryPayload::Normal(theirs)) =
                    (&own.payload, &entry.payload)
                && own != theirs
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The effective membership: the newest one in the log, committed or not.
    pub(crate) fn membership(&self) -> Membership {
        self.state().content.membership()
    }

    /// Returns where the metadata log would end if all entries were applied. Reads every entry after the base.
    pub(crate) fn position(&self) -> Result<MetadataPosition, Error> {
        let end = self.end(&self.base(), i64::MAX)?;
        Ok(MetadataPosition {
            epoch: end.applied.map_or(0, |id| id.leader_id.term),
            end_offset: end.end_offset,
        })
    }

    /// The entries that follow `after`.
    pub(crate) fn entries_after(&self, after: Option<LogId>) -> Result<Vec<Entry>, Error> {
        let state = self.state();
        let indexes = after.next_index()..state.content.end();
        let entry = |index| state.entry(index)?.ok_or_else(|| damaged("entry sequence"));
        indexes.map(entry).collect()
    }

    /// Durably removes the journal and `raft.identities`.
    pub(crate) fn remove(self) -> Result<(), Error> {
        let disk = &self.shared.disk;
        let path = &self.shared.path;
        // Remove the journal first. Without `raft.identities` it would be taken for generation 0.
        let finish = |dir| {
            disk.sync_dir(dir)?;
            KnownIdentities::remove(&**disk, dir)?;
            disk.sync_dir(dir)
        };
        let synced = |()| path.parent().map_or(Ok(()), finish);
        let removed = disk.remove_file(path).and_then(synced);
        removed.map_err(|source| Error::io("remove", path, source))
    }

    /// Returns the last entry that a lost Raft log of this node may have held, or `None` once this log has reached it.
    pub(crate) fn lost_end(&self) -> Option<LogId> {
        let state = self.state();
        let lost = state.content.lost;
        lost.filter(|lost| state.content.last() < Some(*lost))
    }

    /// The stored base, or the start of the metadata log if there is none.
    pub(crate) fn base(&self) -> LogBase {
        self.state().content.base.clone().unwrap_or_default()
    }

    /// The position after the last entry that is completely in a metadata log that ends at offset `limit`.
    pub(crate) fn end(&self, base: &LogBase, limit: i64) -> Result<LogBase, Error> {
        Ok(self.ends(base, limit)?.0)
    }

    /// Works like [`Self::end`], but without trailing entries that have no records. With several voters, the metadata log does not prove
    /// that those are committed.
    pub(crate) fn end_of_records(&self, base: &LogBase, limit: i64) -> Result<LogBase, Error> {
        Ok(self.ends(base, limit)?.1)
    }

    fn ends(&self, base: &LogBase, limit: i64) -> Result<(LogBase, LogBase), Error> {
        let mut end = base.clone();
        let mut with_records = base.clone();
        let state = self.state();
        let first = base.applied.next_index();
        for index in first..state.content.end() {
            let Some(entry) = state.entry(index)? else {
                return Err(damaged("entry sequence"));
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
                with_records = end.clone();
            }
        }
        Ok((end, with_records))
    }

    /// Returns how many offsets of the metadata log the entries from `after` (exclusive) to `last` take, or `None` if some of them have
    /// been purged.
    pub(crate) fn span(
        &self,
        after: Option<LogId>,
        last: Option<LogId>,
    ) -> Result<Option<i64>, Error> {
        let state = self.state();
        let mut span = 0;
        for index in after.next_index()..last.next_index() {
            let Some(entry) = state.entry(index)? else {
                return Ok(None);
            };
            span += record::span(&entry)?;
        }
        Ok(Some(span))
    }

    /// Records that the metadata log is synced up to `base`, so that entries up to there may be purged. Does nothing if a snapshot from the
    /// leader has moved the base further already.
    pub(crate) fn set_base(&self, base: &LogBase) -> Result<(), Error> {
        let appended = {
            let mut state = self.state();
            if base.applied < state.content.base.as_ref().and_then(|it| it.applied) {
                return Ok(());
            }
            self.fail_on_error(state.append(vec![JournalRecord::Base(base.clone())]))?;
            state.journal.pending_sync()
        };
        self.sync(&appended)
    }

    /// Appends and waits until the records are on disk.
    fn write(&self, records: Vec<JournalRecord>) -> Result<(), Error> {
        let appended = self.fail_on_error({
            let mut state = self.state();
            let result = state.append(records);
            result.map(|()| state.journal.pending_sync())
        })?;
        self.sync(&appended)
    }

    fn sync(&self, appended: &PendingSync) -> Result<(), Error> {
        let began = Instant::now();
        self.shared.syncing.lock().push(began);
        let synced = appended.sync();
        self.shared.syncing.lock().retain(|it| *it != began);
        self.fail_on_error(synced.map_err(Error::from))?;
        self.state().journal.note_synced(appended);
        Ok(())
    }

    /// Returns how long the oldest fsync in progress has taken so far, or zero if there is none.
    pub(crate) fn sync_wait(&self) -> Duration {
        self.shared.syncing.lock().first().map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Passes `result` on, and reports an error as the failure of the Raft log.
    fn fail_on_error<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(err) = &result {
            self.fail(format!(
                "the controller's journal {} has failed: {}",
                self.shared.path.display(),
                error_chain(err)
            ));
        }
        result
    }

    /// Publishes the first failure to [`RaftLog::failure`].
    pub(crate) fn fail(&self, why: String) {
        self.shared.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                // Log the cause before openraft's more verbose errors.
                tracing::error!("{why}");
            }
            failed.get_or_insert(why);
            first
        });
    }

    fn state(&self) -> MutexGuard<'_, JournalState> {
        // The state stays consistent: a record is completely written before it is replayed, and the replay does no I/O.
        self.shared.state.lock()
    }
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let state = self.state();
        let first = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => *index + 1,
            Bound::Unbounded => 0,
        };
        (first.max(state.content.first)..state.content.end())
            .take_while(|index| range.contains(index))
            .filter_map(|index| self.fail_on_error(state.entry(index)).transpose())
            .collect::<Result<Vec<Entry>, Error>>()
            .map_err(io::Error::other)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let count = {
            let state = self.state();
            let mut size = 0;
            let fitting = state.content.sizes(start).take_while(|entry| {
                size += entry;
                size <= APPEND_SIZE_MAX
            });
            fitting.count().max(1) as u64
        };
        self.try_get_log_entries(start..end.min(start + count)).await
    }
}

/// The most bytes of entries in one AppendEntries request. A larger entry is sent alone.
const APPEND_SIZE_MAX: usize = 1 << 20;

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = RaftLog;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.state();
        Ok(LogState { last_purged_log_id: state.content.purged, last_log_id: state.content.last() })
    }

    async fn get_log_reader(&mut self) -> RaftLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let log = self.clone();
        let records = vec![JournalRecord::Vote(*vote)];
        // A start forgets who has won an election, so that fact alone needs no fsync.
        let is_cast = self.vote().is_some_and(|known| known.leader_id == vote.leader_id);
        let saved = blocking(move || match is_cast {
            true => log.fail_on_error(log.state().append(records)),
            false => log.write(records),
        });
        saved.await.map_err(io::Error::other)
    }

    /// Returns only after the fsync. openraft would otherwise apply entries that other voters have committed before they are on this disk,
    /// and a power failure could leave the metadata log ahead of the Raft log.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let log = self.clone();
        let records = entries.into_iter().map(JournalRecord::Entry).collect();
        blocking(move || log.write(records)).await.map_err(io::Error::other)?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let log = self.clone();
        let records = vec![JournalRecord::Truncate(last.next_index())];
        blocking(move || log.write(records)).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let log = self.clone();
        // openraft purges only what a snapshot has, and each snapshot advances the base first.
        if self.base().applied < Some(log_id) {
            return Err(io::Error::other("the metadata log may lack the entries to purge"));
        }
        let purged = move || {
            let mut state = log.state();
            // A purge needs no fsync, because its loss in a crash does no harm.
            log.fail_on_error(state.append(vec![JournalRecord::Purge(log_id)]))?;
            let obsolete_size = state.obsolete_size();
            if OBSOLETE_SIZE_MAX < obsolete_size && state.journal.size() / 2 < obsolete_size {
                *state = log.fail_on_error(state.rewritten(&*log.shared.disk, &log.shared.path))?;
            }
            Ok(())
        };
        blocking(purged).await.map_err(io::Error::other)
    }
}

fn damaged(what: &str) -> Error {
    Error::Corrupt(format!("the controller's journal holds a damaged {what}"))
}

/// Returns the name of a node and its cluster, as the journal stores its owner.
pub(crate) fn owner(node_id: NodeId, cluster_id: &str) -> String {
    format!("node {node_id} of cluster {cluster_id}")
}

/// Formats an error with its chain of causes.
pub(crate) fn error_chain(err: &Error) -> String {
    let causes = std::iter::successors(std::error::Error::source(err), |err| err.source());
    causes.fold(err.to_string(), |text, cause| format!("{text}: {cause}"))
}
