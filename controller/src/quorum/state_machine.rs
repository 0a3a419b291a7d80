//! What the agreed entries do: append to the metadata log, fold, publish.
//!
//! - Raft's log is the journal, and the metadata log follows from it: the same entries give the same
//!   bytes at the same offsets, since nothing here reads a clock or decides anything.
//! - So appending needs no fsync. After a crash the metadata log is cut back to the end of the newest
//!   entry that it holds whole, and Raft applies what comes after that entry again.
//! - Raft's log is cut only behind a [`Base`]: a position up to which the metadata log is on disk. It
//!   moves with each checkpoint.
//! - A voter that lags too far behind gets a checkpoint of the leader's, and its metadata log begins there.

use std::sync::{Arc, Mutex};

use cluster::ClusterImage;
use network::{mutex::lock, run_queue::may_block, task};
use openraft::{
    AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StorageIOError, storage::RaftStateMachine,
};

use super::{
    log::{Base, RaftLog, chain},
    types::{Applied, Batches, Entry, LogId, NodeId, StoredMembership, TypeConfig},
};
use crate::{
    error::Error,
    metadata::{Images, batches::fold, log::MetadataLog, snapshot::SnapshotFile},
};

const LOG: &str = "sordini_replication::controller::raft_state";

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
    /// Brings metadata log and Raft's log to the same place, and folds what is before it.
    pub(crate) fn open(
        images: Arc<Images>,
        log: Arc<MetadataLog>,
        raft_log: RaftLog,
        are_several: bool,
    ) -> Result<State, Error> {
        let base = raft_log.base();
        let checkpoints = SnapshotFile::list(log.disk(), log.dir())?;
        let newest = checkpoints
            .into_iter()
            .find(|checkpoint| 0 < base.end_offset && checkpoint.end_offset == base.end_offset);
        if let Some(checkpoint) = newest.as_ref().filter(|_| are_several) {
            // A crash has come while it was taken over from another voter.
            log.go_on_behind(checkpoint.id())?;
        }
        log.cut_damage(base.end_offset)?;
        if log.end_offset() < base.end_offset {
            return Err(Error::Corrupt(format!(
                "the metadata log ends at {}, but was on disk up to {}: part of it is lost",
                log.end_offset(),
                base.end_offset
            )));
        }

        let Base {
            applied,
            membership,
            end_offset,
        } = match are_several {
            true => raft_log.traced_end(&base, log.end_offset())?,
            false => raft_log.end(&base, log.end_offset())?,
        };
        if end_offset < log.end_offset() {
            tracing::info!(
                target: LOG,
                from = log.end_offset(),
                to = end_offset,
                "truncating the metadata log to its committed records"
            );
            log.truncate(end_offset)?;
        }

        let image = Arc::new(log.load(&images.current().cluster_id)?);
        images.publish(image.clone())?;
        let snapshot = newest.map(|checkpoint| {
            let meta = SnapshotMeta {
                last_log_id: base.applied,
                last_membership: base.membership,
                snapshot_id: checkpoint.name(),
            };
            Snapshot {
                meta,
                snapshot: Box::new(checkpoint),
            }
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

    fn append(&mut self, term: u64, batches: &Batches) -> Result<Applied, Error> {
        let epoch = i32::try_from(term)
            .map_err(|_| Error::Corrupt(format!("Raft's term {term} is no leader epoch")))?;
        let batches = batches
            .of_term(term)
            .map_err(|err| Error::Corrupt(format!("an agreed batch: {err}")))?;
        let Some(batches) = batches else {
            return Ok(Applied::Void);
        };
        let image = Arc::make_mut(&mut self.image);
        may_block(|| {
            for batch in &batches {
                let base_offset = self.log.append(batch, epoch)?;
                fold(image, batch, base_offset, epoch)?;
            }
            Ok(Applied::Done)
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

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Applied>, StorageError<NodeId>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut answers = Vec::new();
        for entry in entries {
            answers.push(match &entry.payload {
                EntryPayload::Blank => Applied::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                    Applied::Done
                }
                EntryPayload::Normal(batches) => self
                    .append(entry.log_id.leader_id.term, batches)
                    .map_err(|err| {
                        tracing::error!(target: LOG, error = %err, entry = %entry.log_id, "cannot apply");
                        StorageIOError::apply(entry.log_id, AnyError::new(&err))
                    })?,
            });
            self.applied = Some(entry.log_id);
        }
        self.publish()
            .map_err(|err| StorageIOError::write_state_machine(AnyError::new(&err)))?;
        Ok(answers)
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

    /// Checkpoints of other voters are received before Raft hears of them.
    async fn begin_receiving_snapshot(
        &mut self,
    ) -> Result<Box<SnapshotFile>, StorageError<NodeId>> {
        let err = std::io::Error::from(std::io::ErrorKind::Unsupported);
        Err(StorageIOError::write_snapshot(None, AnyError::new(&err)).into())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, openraft::BasicNode>,
        checkpoint: Box<SnapshotFile>,
    ) -> Result<(), StorageError<NodeId>> {
        let (log, raft_log) = (self.log.clone(), self.raft_log.clone());
        let cluster_id = self.image.cluster_id.clone();
        let base = Base {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            end_offset: checkpoint.end_offset,
        };
        let installed = crate::blocking::blocking(move || {
            let image = checkpoint.read(log.disk(), &cluster_id)?;
            let image = image.ok_or_else(|| Error::Corrupt("a damaged checkpoint".to_owned()))?;
            let checkpoint = checkpoint.settle(log.disk(), log.dir())?;
            // From here on a start goes on with it, even if the log has not come so far.
            raft_log.set_base(&base)?;
            log.go_on_behind(checkpoint.id())?;
            Ok((image, checkpoint))
        });
        let (image, checkpoint) = installed.await.map_err(|err| {
            // Raft waits to cut its log, and does not hear of this before that has ended.
            self.raft_log.fail(format!(
                "a checkpoint of another controller cannot be taken over: {}",
                chain(&err)
            ));
            snapshot_failed(&err)
        })?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.image = Arc::new(image);
        self.publish()
            .map_err(|err| StorageIOError::write_state_machine(AnyError::new(&err)))?;
        let snapshot = Snapshot {
            meta: meta.clone(),
            snapshot: Box::new(checkpoint),
        };
        keep_newest(&self.snapshot, &snapshot);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<TypeConfig>>, StorageError<NodeId>> {
        Ok(lock(&self.snapshot).clone())
    }
}

/// Writes a checkpoint of the image as it was when this was made, while entries go on being applied.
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
        let (log, raft_log, image) = (self.log.clone(), self.raft_log.clone(), self.image.clone());
        let base = Base {
            applied: self.applied,
            membership: self.membership.clone(),
            end_offset: image.offset + 1,
        };
        let written = task::spawn_blocking(move || -> Result<SnapshotFile, Error> {
            log.flush()?;
            let checkpoint = SnapshotFile::write(log.disk(), log.dir(), &image)?;
            log.damage().repaired();
            raft_log.set_base(&base)?;
            log.retain(network::clock::now())?;
            Ok(checkpoint)
        })
        .await;
        let checkpoint = match written {
            Ok(Ok(checkpoint)) => checkpoint,
            Ok(Err(err)) => return Err(snapshot_failed(&err)),
            Err(err) => return Err(snapshot_failed(&err)),
        };
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
                snapshot_id: checkpoint.name(),
            },
            snapshot: Box::new(checkpoint),
        };
        keep_newest(&self.snapshot, &snapshot);
        Ok(snapshot)
    }
}

/// A checkpoint of another voter may have come while one was written here.
fn keep_newest(known: &Mutex<Option<Snapshot<TypeConfig>>>, snapshot: &Snapshot<TypeConfig>) {
    let mut known = lock(known);
    let last = known.as_ref().and_then(|known| known.meta.last_log_id);
    if last <= snapshot.meta.last_log_id {
        *known = Some(snapshot.clone());
    }
}

fn snapshot_failed<E: std::error::Error + 'static>(err: &E) -> StorageError<NodeId> {
    tracing::error!(target: LOG, error = %err, "cannot write a checkpoint of the metadata");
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

    /// Raft cuts its log behind a checkpoint that it takes for installed, and does nothing else meanwhile.
    #[tokio::test]
    async fn a_checkpoint_that_cannot_be_taken_over_ends_raft_and_cuts_nothing() {
        let mut fixture = Fixture::new();
        let last = log_id(3, 40);
        let log = fixture.log.clone();
        let id = SnapshotId {
            end_offset: 70,
            epoch: 3,
        };
        let empty = SnapshotFile::arriving(log.dir(), id);
        empty.create(log.disk()).unwrap();
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: StoredMembership::default(),
            snapshot_id: empty.name(),
        };
        let installed = fixture.state.install_snapshot(&meta, Box::new(empty)).await;
        assert!(installed.is_err());
        let why = fixture.raft_log.failure().borrow().clone();
        let why = why.expect("whoever waits for the journal is told");
        assert!(why.contains("damaged checkpoint"), "{why}");
        assert!(fixture.raft_log.purge(last).await.is_err());
        assert_eq!(fixture.raft_log.last(), Some(LogId::default()));
    }
}
