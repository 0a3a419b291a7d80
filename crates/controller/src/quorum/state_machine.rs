//! Raft's state machine: it appends committed entries to the metadata log, replays them into the image, and publishes that.
//!
//! - The metadata log is derived from the Raft log. The same entries give the same bytes at the same offsets, because nothing here reads a
//!   clock or decides anything.
//! - So an append needs no fsync. After a crash the metadata log is truncated to its last complete entry, and Raft applies the later
//!   entries again.
//! - The Raft log is purged only up to a [`Base`], a position up to which the metadata log is synced. Each snapshot advances it.
//! - A voter that lags too far gets the leader's snapshot, and its metadata log restarts with that snapshot's [tail](crate::metadata::tail).

use std::sync::{Arc, Mutex};

use cluster::ClusterImage;
use network::{mutex::lock, run_queue::may_block, task};
use openraft::{
    AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StorageIOError, storage::RaftStateMachine,
};

use super::{
    log::{Base, RaftLog, error_chain},
    types::{ApplyResult, Batches, Entry, LogId, NodeId, StoredMembership, TypeConfig},
};
use crate::{
    error::Error,
    metadata::{Images, batches::replay, log::MetadataLog, snapshot::SnapshotFile},
};

pub(crate) struct State {
    log: Arc<MetadataLog>,
    raft_log: RaftLog,
    images: Arc<Images>,
    image: Arc<ClusterImage>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Arc<Mutex<Option<Snapshot<TypeConfig>>>>,
}

impl State {
    /// Aligns the metadata log with the Raft log, and replays it into an image.
    pub(crate) fn open(
        images: Arc<Images>,
        log: Arc<MetadataLog>,
        raft_log: RaftLog,
        are_several: bool,
    ) -> Result<State, Error> {
        let base = raft_log.base();
        let snapshot_files = SnapshotFile::list(log.disk(), log.dir())?;
        let newest = snapshot_files
            .into_iter()
            .find(|it| 0 < base.end_offset && it.end_offset == base.end_offset);
        if let Some(snapshot_file) = newest.as_ref().filter(|_| are_several) {
            // The node may have crashed while it was installing this snapshot from the leader.
            log.continue_after(snapshot_file.id())?;
        }
        log.truncate_at_damage(base.end_offset)?;
        if log.end_offset() < base.end_offset {
            return Err(Error::Corrupt(format!(
                "the metadata log ends at {}, but was on disk up to {}: part of it is lost",
                log.end_offset(),
                base.end_offset
            )));
        }

        let Base { applied, membership, end_offset } = if are_several {
            raft_log.end_of_records(&base, log.end_offset())?
        } else {
            raft_log.end(&base, log.end_offset())?
        };
        if end_offset < log.end_offset() {
            tracing::info!(
                from = log.end_offset(),
                to = end_offset,
                "truncating the metadata log to its committed records"
            );
            log.truncate(end_offset)?;
        }

        let image = Arc::new(log.load(&images.current().cluster_id)?);
        images.publish(image.clone())?;
        let snapshot = newest.map(|snapshot_file| {
            let meta = SnapshotMeta {
                last_log_id: base.applied,
                last_membership: base.membership,
                snapshot_id: snapshot_file.name(),
            };
            Snapshot { meta, snapshot: Box::new(snapshot_file) }
        });
        Ok(State {
            log,
            raft_log,
            images,
            image,
            applied,
            membership,
            snapshot: Arc::new(Mutex::new(snapshot)),
        })
    }

    /// The last entry whose records are in the metadata log.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    pub(crate) fn image(&self) -> &Arc<ClusterImage> {
        &self.image
    }

    fn publish(&self) -> Result<(), Error> {
        let published = self.images.publish(self.image.clone());
        published.inspect_err(|err| self.raft_log.fail(err.to_string()))
    }

    fn append(&mut self, term: u64, batches: &Batches) -> Result<ApplyResult, Error> {
        let epoch = i32::try_from(term)
            .map_err(|_| Error::Corrupt(format!("Raft's term {term} overflows an epoch")))?;
        let batches = batches
            .of_term(term)
            .map_err(|err| Error::Corrupt(format!("a committed batch: {err}")))?;
        let Some(batches) = batches else {
            return Ok(ApplyResult::Void);
        };
        let image = Arc::make_mut(&mut self.image);
        may_block(|| {
            for batch in &batches {
                let base_offset = self.log.append(batch, epoch)?;
                replay(image, batch, base_offset, epoch)?;
            }
            Ok(ApplyResult::Done)
        })
    }
}

impl RaftStateMachine<TypeConfig> for State {
    type SnapshotBuilder = Builder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId>, StoredMembership), StorageError<NodeId>> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ApplyResult>, StorageError<NodeId>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut results = Vec::new();
        for entry in entries {
            results.push(match &entry.payload {
                EntryPayload::Blank => ApplyResult::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                    ApplyResult::Done
                }
                EntryPayload::Normal(batches) => self
                    .append(entry.log_id.leader_id.term, batches)
                    .map_err(|err| {
                        tracing::error!(error = %err, entry = %entry.log_id, "cannot apply a committed entry");
                        StorageIOError::apply(entry.log_id, AnyError::new(&err))
                    })?,
            });
            self.applied = Some(entry.log_id);
        }
        self.publish().map_err(|err| StorageIOError::write_state_machine(AnyError::new(&err)))?;
        Ok(results)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            log: self.log.clone(),
            raft_log: self.raft_log.clone(),
            image: self.image.clone(),
            applied: self.applied,
            membership: self.membership.clone(),
            snapshot: self.snapshot.clone(),
        }
    }

    /// Unused: `SnapshotTransfer` receives the whole file before it passes a snapshot to openraft.
    async fn begin_receiving_snapshot(
        &mut self,
    ) -> Result<Box<SnapshotFile>, StorageError<NodeId>> {
        let err = std::io::Error::from(std::io::ErrorKind::Unsupported);
        Err(StorageIOError::write_snapshot(None, AnyError::new(&err)).into())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, openraft::BasicNode>,
        snapshot_file: Box<SnapshotFile>,
    ) -> Result<(), StorageError<NodeId>> {
        let log = self.log.clone();
        let raft_log = self.raft_log.clone();
        let cluster_id = self.image.cluster_id.clone();
        let base = Base {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            end_offset: snapshot_file.end_offset,
        };
        let installed = crate::blocking::blocking(move || {
            let image = snapshot_file.read(log.disk(), &cluster_id)?;
            let image = image.ok_or_else(|| Error::Corrupt("a damaged snapshot".to_owned()))?;
            let snapshot_file = snapshot_file.finalize(log.disk(), log.dir())?;
            // From here on a restart resumes from this snapshot, even if the metadata log has not reached it.
            raft_log.set_base(&base)?;
            log.continue_after(snapshot_file.id())?;
            Ok((image, snapshot_file))
        });
        let (image, snapshot_file) = installed.await.map_err(|err| {
            // openraft is waiting in `purge`, and would not see this error until that returns. The failure ends the wait.
            self.raft_log
                .fail(format!("cannot install the leader's snapshot: {}", error_chain(&err)));
            snapshot_failed(&err)
        })?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.image = Arc::new(image);
        self.publish().map_err(|err| StorageIOError::write_state_machine(AnyError::new(&err)))?;
        let snapshot = Snapshot { meta: meta.clone(), snapshot: Box::new(snapshot_file) };
        keep_newest(&self.snapshot, &snapshot);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<TypeConfig>>, StorageError<NodeId>> {
        Ok(lock(&self.snapshot).clone())
    }
}

/// Writes a snapshot of the image that it was created with, while Raft applies further entries.
pub(crate) struct Builder {
    log: Arc<MetadataLog>,
    raft_log: RaftLog,
    image: Arc<ClusterImage>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Arc<Mutex<Option<Snapshot<TypeConfig>>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError<NodeId>> {
        let log = self.log.clone();
        let raft_log = self.raft_log.clone();
        let image = self.image.clone();
        let base = Base {
            applied: self.applied,
            membership: self.membership.clone(),
            end_offset: image.offset + 1,
        };
        let written = task::spawn_blocking(move || -> Result<SnapshotFile, Error> {
            log.flush()?;
            let snapshot_file = SnapshotFile::write(log.disk(), log.dir(), &image)?;
            log.damage().repaired();
            raft_log.set_base(&base)?;
            log.retain(network::clock::now())?;
            Ok(snapshot_file)
        })
        .await;
        let snapshot_file = match written {
            Ok(Ok(snapshot_file)) => snapshot_file,
            Ok(Err(err)) => return Err(snapshot_failed(&err)),
            Err(err) => return Err(snapshot_failed(&err)),
        };
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
                snapshot_id: snapshot_file.name(),
            },
            snapshot: Box::new(snapshot_file),
        };
        keep_newest(&self.snapshot, &snapshot);
        Ok(snapshot)
    }
}

/// Keeps the newer snapshot: one from the leader may have been installed while this node was writing its own.
fn keep_newest(known: &Mutex<Option<Snapshot<TypeConfig>>>, snapshot: &Snapshot<TypeConfig>) {
    let mut known = lock(known);
    let last = known.as_ref().and_then(|known| known.meta.last_log_id);
    if last <= snapshot.meta.last_log_id {
        *known = Some(snapshot.clone());
    }
}

fn snapshot_failed<E: std::error::Error + 'static>(err: &E) -> StorageError<NodeId> {
    tracing::error!(error = %err, "cannot write or install a snapshot of the metadata");
    StorageIOError::write_snapshot(None, AnyError::new(err)).into()
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftLogStorage;

    use super::*;
    use crate::{
        metadata::snapshot::SnapshotId,
        quorum::{fixture::Fixture, types::log_id},
    };

    /// openraft purges its log up to a snapshot before the installation has finished, and does nothing else meanwhile.
    #[tokio::test]
    async fn a_failed_snapshot_installation_stops_raft_and_purges_nothing() {
        let mut fixture = Fixture::new();
        let last = log_id(3, 40);
        let log = fixture.log.clone();
        let id = SnapshotId { end_offset: 70, epoch: 3 };
        let empty = SnapshotFile::incoming(log.dir(), id);
        empty.create(log.disk()).unwrap();
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: StoredMembership::default(),
            snapshot_id: empty.name(),
        };
        let installed = fixture.state.install_snapshot(&meta, Box::new(empty)).await;
        assert!(installed.is_err());
        let why = fixture.raft_log.failure().borrow().clone();
        let why = why.expect("the Raft log reports the failure");
        assert!(why.contains("damaged snapshot"), "{why}");
        assert!(fixture.raft_log.purge(last).await.is_err());
        assert_eq!(fixture.raft_log.last(), Some(LogId::default()));
    }
}
