//! Raft's state machine: it appends committed entries to the metadata log, replays them into the image, and publishes that.
//!
//! - The metadata log is derived from the Raft log. The same entries give the same bytes at the same offsets, because nothing here reads a
//!   clock or decides anything.
//! - So an append needs no fsync. After a crash the metadata log is truncated to its last complete entry, and Raft applies the later
//!   entries again.
//! - The Raft log is purged only up to a [`LogBase`], a position up to which the metadata log is synced. Each snapshot advances it.
//! - A voter that lags too far gets the leader's snapshot, and its metadata log restarts with that snapshot's
//!   [tail](crate::metadata::tail).

use std::{io, sync::Arc};

use cluster::ClusterImage;
use futures_util::{Stream, TryStreamExt};
use network::run_queue::may_block;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::Mutex;

use super::{
    log::{LogBase, RaftLog, error_chain},
    types::{
        ApplyResult, EntryBatches, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig,
    },
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{ImageChannel, batches::replay, log::MetadataLog, snapshot::SnapshotFile},
};

/// The state machine to which Raft applies the committed entries.
pub(crate) struct MetadataStateMachine {
    log: Arc<MetadataLog>,
    raft_log: RaftLog,
    images: Arc<ImageChannel>,
    image: Arc<ClusterImage>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

impl MetadataStateMachine {
    /// Aligns the metadata log with the Raft log, and replays it into an image.
    pub(crate) fn open(
        images: Arc<ImageChannel>,
        log: Arc<MetadataLog>,
        raft_log: RaftLog,
        are_several: bool,
    ) -> Result<MetadataStateMachine, Error> {
        let base = raft_log.base();
        let snapshot_files = SnapshotFile::list(log.disk(), log.dir())?;
        let newest = snapshot_files
            .into_iter()
            .find(|it| 0 < base.end_offset && it.end_offset == base.end_offset);
        if let Some(snapshot_file) = newest.as_ref().filter(|_| are_several) {
            // Finish the installation, in case the node has crashed while it was installing this snapshot from the leader.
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

        let LogBase { applied, membership, end_offset } = if are_several {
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
            let meta = SnapshotMeta { last_log_id: base.applied, last_membership: base.membership };
            Snapshot { meta, snapshot: snapshot_file }
        });
        Ok(MetadataStateMachine {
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

    fn publish(&self) -> io::Result<()> {
        let published = self.images.publish(self.image.clone());
        published.inspect_err(|err| self.raft_log.fail(err.to_string())).map_err(io::Error::other)
    }

    fn append(&mut self, term: u64, batches: &EntryBatches) -> Result<ApplyResult, Error> {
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

impl RaftStateMachine<TypeConfig> for MetadataStateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut responses = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let result = match entry.payload {
                EntryPayload::Blank => ApplyResult::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    ApplyResult::Done
                }
                EntryPayload::Normal(batches) => {
                    self.append(entry.log_id.leader_id.term, &batches).map_err(|err| {
                        tracing::error!(error = %err, entry = %entry.log_id, "cannot apply a committed entry");
                        io::Error::other(err)
                    })?
                }
            };
            self.applied = Some(entry.log_id);
            responses.extend(responder.map(|responder| (responder, result)));
        }
        // The image is published first, because the proposer reads it as soon as it has its response.
        self.publish()?;
        responses.into_iter().for_each(|(responder, result)| responder.send(result));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        SnapshotWriter {
            log: self.log.clone(),
            raft_log: self.raft_log.clone(),
            image: self.image.clone(),
            applied: self.applied,
            membership: self.membership.clone(),
            snapshot: self.snapshot.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot_file: SnapshotFile,
    ) -> io::Result<()> {
        let log = self.log.clone();
        let raft_log = self.raft_log.clone();
        let cluster_id = self.image.cluster_id.clone();
        let base = LogBase {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            end_offset: snapshot_file.end_offset,
        };
        let installed = blocking(move || {
            let image = snapshot_file.read(log.disk(), &cluster_id)?;
            let image = image.ok_or_else(|| Error::Corrupt("a damaged snapshot".to_owned()))?;
            let snapshot_file = snapshot_file.finalize(log.disk(), log.dir())?;
            // From here on a restart resumes from this snapshot, even if the metadata log has not reached it.
            raft_log.set_base(&base)?;
            log.continue_after(snapshot_file.id())?;
            Ok((image, snapshot_file))
        });
        let (image, snapshot_file) = installed.await.map_err(|err| {
            self.raft_log
                .fail(format!("cannot install the leader's snapshot: {}", error_chain(&err)));
            snapshot_failed(err)
        })?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.image = Arc::new(image);
        self.publish()?;
        let snapshot = Snapshot { meta: meta.clone(), snapshot: snapshot_file };
        keep_newest(&self.snapshot, &snapshot);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot.lock().clone())
    }
}

/// A builder that writes a snapshot of the image that it was created with, while Raft applies further entries.
pub(crate) struct SnapshotWriter {
    log: Arc<MetadataLog>,
    raft_log: RaftLog,
    image: Arc<ClusterImage>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Arc<Mutex<Option<Snapshot>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotWriter {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let log = self.log.clone();
        let raft_log = self.raft_log.clone();
        let image = self.image.clone();
        let base = LogBase {
            applied: self.applied,
            membership: self.membership.clone(),
            end_offset: image.offset + 1,
        };
        let written = blocking(move || {
            log.flush()?;
            let snapshot_file = SnapshotFile::write(log.disk(), log.dir(), &image)?;
            log.damage().repaired();
            raft_log.set_base(&base)?;
            log.retain(network::clock::now())?;
            Ok(snapshot_file)
        });
        let snapshot_file = written.await.map_err(snapshot_failed)?;
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            snapshot: snapshot_file,
        };
        keep_newest(&self.snapshot, &snapshot);
        Ok(snapshot)
    }
}

/// Keeps the newer snapshot: one from the leader may have been installed while this node was writing its own.
fn keep_newest(known: &Mutex<Option<Snapshot>>, snapshot: &Snapshot) {
    let mut known = known.lock();
    let last = known.as_ref().and_then(|known| known.meta.last_log_id);
    if last <= snapshot.meta.last_log_id {
        *known = Some(snapshot.clone());
    }
}

fn snapshot_failed(err: Error) -> io::Error {
    tracing::error!(error = %err, "cannot write or install a snapshot of the metadata");
    io::Error::other(err)
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftLogStorage;

    use super::*;
    use crate::{
        metadata::snapshot::SnapshotId,
        quorum::{fixture::Fixture, types::log_id},
    };

    #[tokio::test]
    async fn a_failed_snapshot_installation_stops_raft_and_purges_nothing() {
        let mut fixture = Fixture::new();
        let last = log_id(3, 40);
        let log = fixture.log.clone();
        let id = SnapshotId { end_offset: 70, epoch: 3 };
        let empty = SnapshotFile::incoming(log.dir(), id);
        empty.create(log.disk()).unwrap();
        let meta =
            SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::default() };
        let installed = fixture.state.install_snapshot(&meta, empty).await;
        assert!(installed.is_err());
        let why = fixture.raft_log.failure().borrow().clone();
        let why = why.expect("the Raft log reports the failure");
        assert!(why.contains("damaged snapshot"), "{why}");
        assert!(fixture.raft_log.purge(last).await.is_err());
        assert_eq!(fixture.raft_log.last(), Some(log_id(0, 0)));
    }
}
