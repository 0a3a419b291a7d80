//! Reverts the directory of a stopped controller, so that Apache Kafka can run on it.
//!
//! The Raft log has this node's vote, and the entries that it has acknowledged, which may be committed. The metadata log lags behind it,
//! and is not synced. Two nodes with such logs could elect an Apache Kafka leader that lacks committed records. So all entries are appended
//! to the metadata log, the vote is written to `quorum-state`, and the Raft log is removed.

use std::{path::Path, sync::Arc};

use cluster::{ClusterImage, METADATA_VERSION};
use network::clock::now;
use openraft::EntryPayload;
use protocol::batch::Batch;
use storage::{directory::Directory, disk::Disk, properties::NodeIdentity};

use super::quorum_state::{self, QuorumState};
use crate::{
    error::Error,
    metadata::{
        ImageChannel,
        batches::{leader_change, replay},
        log::{LOG_NAME, MetadataLog, MetadataRetention},
    },
    quorum::{
        log::{RaftLog, owner},
        opening::{
            FoundMetadata, REVERTING, check_not_recovering, check_owner, is_foreign, open_log,
            opening,
        },
        state_machine::MetadataStateMachine,
        types::{NodeId, Vote},
    },
};

/// The limit of open files. It is enough for the segments and indexes of one log.
pub(crate) const FILES_MAX: usize = 16;

/// A retention that removes no snapshot.
pub(crate) const HISTORY: MetadataRetention = MetadataRetention { bytes: u64::MAX, ms: -1 };

/// The outcome of [`revert`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevertOutcome {
    /// The log was Apache Kafka's already.
    Unchanged,
    /// The log now ends at `end_offset`, with a record of `epoch`.
    Written { end_offset: i64, epoch: i32 },
}

/// Prepares the metadata in `log_dir` for an Apache Kafka that knows `metadata.version` up to `newest_metadata_version`. Blocks. After a
/// crash it must be called again: sordini does not start until it has completed.
///
/// # Errors
///
/// [`Error::Setup`] says why Apache Kafka could lose metadata with this directory, or could not read it. The journal is kept then.
/// [`Error::Storage`] if a node runs on the directory.
pub fn revert(
    disk: Arc<dyn Disk>,
    log_dir: &Path,
    identity: &NodeIdentity,
    newest_metadata_version: i16,
) -> Result<RevertOutcome, Error> {
    if storage::directory::is_in_use(&*disk, log_dir) {
        let dir = log_dir.to_owned();
        return Err(storage::error::Error::InUse { dir }.into());
    }
    check_not_recovering(&*disk, log_dir)?;
    if opening(&*disk, log_dir)? != FoundMetadata::Ours {
        let dir = log_dir.join(LOG_NAME);
        if quorum_state::is_sealed(&*disk, &dir)? {
            return Err(Error::Setup(format!(
                "{} belongs to one of several voters of sordini, and its journal (raft.journal) is missing: Apache Kafka could lose \
                 metadata with this log. Keep the folder, and see \"Damaged metadata\" in docs/storage.md. Nothing has been changed",
                dir.display()
            )));
        }
        return Ok(RevertOutcome::Unchanged);
    }
    let directory = Directory::open(disk.clone(), log_dir, identity, FILES_MAX, now())?;
    let reverted = revert_in(&directory, &disk, identity, newest_metadata_version);
    // Preserve the broker's clean shutdown marker.
    let closed = directory.close(directory.previous_broker_epoch().unwrap_or(-1));
    let reverted = reverted?;
    closed?;
    Ok(reverted)
}

fn revert_in(
    directory: &Directory,
    disk: &Arc<dyn Disk>,
    identity: &NodeIdentity,
    newest_metadata_version: i16,
) -> Result<RevertOutcome, Error> {
    let log = open_log(directory, disk.clone(), &storage::config::LogSettings::default(), HISTORY)?;
    let marker = directory.path().join(LOG_NAME).join(REVERTING);
    let mut reverted = RevertOutcome::Unchanged;
    if let Some((journal, _)) = RaftLog::open(disk.clone(), log.dir())? {
        check_owner(&journal, &log, &owner(identity.node_id, &identity.cluster_id))?;
        let is_resumed = disk.size(&marker).is_ok();
        if is_resumed {
            // Truncate any LeaderChange record that the interrupted attempt has appended, because it is in no Raft entry.
            log.truncate(journal.position()?.end_offset.min(log.end_offset()))?;
        }
        if is_resumed || !is_foreign(&log, &journal)? {
            let (image, batches) = missing_batches(&log, &journal, identity)?;
            check(&journal, &image, identity.node_id, newest_metadata_version)?;
            let marked = storage::checkpoint::replace(&**disk, &marker, &[]);
            marked.map_err(|err| Error::io("write", &marker, err))?;
            write(&log, &journal, &batches, identity.node_id)?;
            reverted = RevertOutcome::Written { end_offset: image.offset + 1, epoch: image.epoch };
        }
        quorum_state::unseal(log.disk(), log.dir())?;
        journal.remove()?;
    }
    if disk.size(&marker).is_ok() {
        let removed = disk.remove_file(&marker).and_then(|()| disk.sync_dir(log.dir()));
        removed.map_err(|err| Error::io("remove", &marker, err))?;
    }
    log.close()?;
    Ok(reverted)
}

/// The batches that the metadata log lacks, with their epochs, and the image after their replay.
fn missing_batches(
    log: &Arc<MetadataLog>,
    journal: &RaftLog,
    identity: &NodeIdentity,
) -> Result<(ClusterImage, Vec<(Batch, i32)>), Error> {
    let images = Arc::new(ImageChannel::new(Arc::new(ClusterImage::empty(&identity.cluster_id))));
    let state = MetadataStateMachine::open(images, log.clone(), journal.clone(), true)?;
    let mut batches = Vec::new();
    for entry in journal.entries_after(state.applied())? {
        let term = entry.log_id.leader_id.term;
        if let EntryPayload::Normal(normal) = &entry.payload {
            let valid = normal
                .of_term(term)
                .map_err(|err| Error::Corrupt(format!("Raft entry {}: {err}", entry.log_id)))?;
            batches.extend(valid.into_iter().flatten().map(|batch| (batch, epoch(term))));
        }
    }
    let mut image = ClusterImage::clone(state.image());
    // A leader's first entry has no records, but commits the earlier ones. A LeaderChange shows Apache Kafka that the log has that epoch.
    let last_epoch = journal.last().map_or(0, |id| epoch(id.leader_id.term));
    let written_epoch = batches.last().map_or(image.epoch, |(_, epoch)| *epoch);
    if (0..last_epoch).contains(&written_epoch) {
        let voters: Vec<NodeId> = journal.membership().voter_ids().collect();
        let vote = journal.vote().filter(|it| epoch(it.leader_id.term) == last_epoch);
        let leader = vote.map_or(-1, |it| it.leader_id.voted_for);
        batches.push((leader_change(leader, &voters, now()), last_epoch));
    }
    for (batch, epoch) in &batches {
        let base_offset = image.offset + 1;
        replay(&mut image, batch, base_offset, *epoch)?;
    }
    Ok((image, batches))
}

fn check(
    journal: &RaftLog,
    image: &ClusterImage,
    node_id: NodeId,
    newest_metadata_version: i16,
) -> Result<(), Error> {
    let refuse = |why: &str| Err(Error::Setup(format!("{why}. Nothing has been changed")));
    let catch_up = "Start sordini on this node again, wait until `sordini metadata-quorum describe --replication` shows no lag, and stop it";
    if journal.lost_end().is_some() {
        return refuse(&format!(
            "this controller has not got all metadata from the others yet, and Apache Kafka could vote for a node that lacks it. {catch_up}"
        ));
    }
    let membership = journal.membership();
    let mut recorded: Vec<NodeId> = image.voter_nodes().iter().map(|it| it.voter_id).collect();
    recorded.sort_unstable();
    let is_voter = membership.voter_ids().any(|id| id == node_id);
    let is_changing = 1 < membership.get_joint_config().len()
        || !membership.voter_ids().eq(recorded.iter().copied());
    if is_voter && !recorded.is_empty() && is_changing {
        return refuse(&format!(
            "this controller has stopped during a change of the voters. {catch_up}"
        ));
    }
    if let Some(mirror) = image.mirrors().next() {
        return refuse(&format!(
            "the cluster has the mirror '{}'. Apache Kafka would let clients write to its copies, and could lose their records. Start \
             sordini again, and run `sordini cluster-mirrors` with --stop and then with --delete",
            mirror.name
        ));
    }
    let level = image.feature(METADATA_VERSION);
    if newest_metadata_version < level {
        return refuse(&format!(
            "the cluster has metadata.version {level}, and that release of Apache Kafka supports {newest_metadata_version} and older: go \
             back to a newer release"
        ));
    }
    Ok(())
}

fn write(
    log: &MetadataLog,
    journal: &RaftLog,
    batches: &[(Batch, i32)],
    node_id: NodeId,
) -> Result<(), Error> {
    for (batch, epoch) in batches {
        log.append(batch, *epoch)?;
    }
    log.flush()?;
    let vote = journal.vote().unwrap_or(Vote::new(0, node_id)).leader_id;
    let state =
        QuorumState { epoch: vote.term, voters: journal.membership().voter_ids().collect() };
    state.write(log.disk(), log.dir(), node_id, vote.voted_for)
}

fn epoch(term: u64) -> i32 {
    i32::try_from(term).unwrap_or(i32::MAX)
}
