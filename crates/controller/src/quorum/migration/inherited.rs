//! The metadata log that Apache Kafka wrote on one of several controllers, until this node has a Raft log.
//!
//! Every step leaves files that Apache Kafka interprets the same way, so either sordini or Apache Kafka may start after a crash. Each step
//! blocks, and does nothing if the log or the vote has changed since the caller read them. See [`super::takeover`] for their order.

use std::sync::Arc;

use cluster::ClusterImage;
use network::clock::now;
use parking_lot::Mutex;
use tracing::info;

use super::{
    committed::{CommittedMetadata, covers},
    quorum_state::{self, QuorumState},
};
use crate::{
    error::Error,
    metadata::{
        batches::{abort_transaction, leader_change, replay},
        log::MetadataLog,
        snapshot::SnapshotFile,
    },
    quorum::{
        log::{LogBase, OpenedLog, RaftLog, RaftLogStart, owner},
        types::{LogId, Membership, MetadataPosition, NodeId, StoredMembership, Vote, log_id},
    },
};

pub(crate) struct InheritedQuorum {
    node_id: NodeId,
    cluster_id: Arc<str>,
    log: Arc<MetadataLog>,
    /// The voters, as this log or the configuration names them.
    membership: Membership,
    /// This node's term and the end of its log, or `None` once there is a Raft log.
    vote_state: Mutex<Option<VoteState>>,
    committed: CommittedMetadata,
}

#[derive(Debug, Clone, Copy)]
struct VoteState {
    /// The epoch of this node's last vote. It grants no more votes up to this epoch, and accepts no snapshot of an earlier one.
    term: u64,
    position: MetadataPosition,
}

/// The log of the elected node, as the snapshot that it sends to the others.
pub(crate) struct TakeoverOffer {
    pub(crate) snapshot_file: SnapshotFile,
    pub(crate) base: LogBase,
}

impl InheritedQuorum {
    /// Takes over the log that Apache Kafka has left. `image` has the whole log, and `term` is the epoch in `quorum-state`.
    pub(crate) fn new(
        node_id: NodeId,
        log: Arc<MetadataLog>,
        image: &ClusterImage,
        membership: Membership,
        term: u64,
        committed: CommittedMetadata,
    ) -> InheritedQuorum {
        let position = position(image.epoch, image.offset + 1);
        let term = term.max(position.epoch);
        InheritedQuorum {
            node_id,
            cluster_id: image.cluster_id.clone(),
            log,
            membership,
            vote_state: Mutex::new(Some(VoteState { term, position })),
            committed,
        }
    }

    /// Returns the metadata that this node has seen committed. It neither votes for a log that lacks any of that, nor accepts one.
    pub(crate) fn committed(&self) -> &CommittedMetadata {
        &self.committed
    }

    /// Returns the term and the end of the log, or `None` once there is a Raft log.
    pub(crate) fn vote_state(&self) -> Option<(u64, MetadataPosition)> {
        self.vote_state.lock().map(|it| (it.term, it.position))
    }

    /// Votes for a candidate whose log ends at `position`, by Raft's election restriction. Returns whether the vote was granted.
    pub(crate) fn vote(
        &self,
        term: u64,
        candidate: NodeId,
        position: MetadataPosition,
    ) -> Result<bool, Error> {
        let mut vote_state = self.vote_state.lock();
        let Some(own) = vote_state
            .as_mut()
            .filter(|it| it.term < term && it.position <= position)
            .filter(|_| covers(position, self.committed.position()))
        else {
            return Ok(false);
        };
        self.persist_vote(own, term, candidate)?;
        Ok(true)
    }

    /// Starts `term` in the log, as its elected leader. Returns the whole log as a snapshot.
    pub(crate) fn lead(&self, term: u64) -> Result<Option<TakeoverOffer>, Error> {
        let mut vote_state = self.vote_state.lock();
        let (Some(own), Ok(epoch)) =
            (vote_state.as_mut().filter(|it| it.term == term), i32::try_from(term))
        else {
            return Ok(None);
        };
        let mut image = self.log.load(&self.cluster_id)?;
        let voters: Vec<NodeId> = self.membership.voter_ids().collect();
        let abort = abort_transaction(&image, now())?;
        for batch in [leader_change(self.node_id, &voters, now())].iter().chain(&abort) {
            replay(&mut image, batch, self.log.append(batch, epoch)?, epoch)?;
        }
        self.log.flush()?;
        own.position = position(epoch, image.offset + 1);
        // This index is above every index of an earlier Raft log, which a voter may still have. openraft would take a lower one for a known
        // entry.
        let applied = Some(log_id(term, (term << 32) + image.offset.unsigned_abs()));
        Ok(Some(TakeoverOffer {
            snapshot_file: SnapshotFile::write_temporary(self.log.disk(), self.log.dir(), &image)?,
            base: LogBase {
                applied,
                membership: StoredMembership::new(applied, self.membership.clone()),
                end_offset: image.offset + 1,
            },
        }))
    }

    /// Removes the file of an offer that no majority has accepted.
    pub(crate) fn withdraw(&self, snapshot_file: &SnapshotFile) -> Result<(), Error> {
        snapshot_file.remove(self.log.disk())
    }

    /// Replaces the log with the snapshot from the leader of `term`. Returns whether the snapshot was accepted.
    pub(crate) fn accept(
        &self,
        term: u64,
        leader: NodeId,
        snapshot_file: &SnapshotFile,
    ) -> Result<bool, Error> {
        let mut vote_state = self.vote_state.lock();
        let offered = position(snapshot_file.epoch, snapshot_file.end_offset);
        let Some(own) = vote_state
            .as_mut()
            .filter(|it| it.term <= term && offered.epoch == term)
            .filter(|_| covers(offered, self.committed.position()))
        else {
            snapshot_file.remove(self.log.disk())?;
            return Ok(false);
        };
        self.persist_vote(own, term, leader)?;
        self.keep_copy()?;
        snapshot_file.finalize(self.log.disk(), self.log.dir())?;
        self.log.reset_to_newer_snapshot()?;
        own.position = offered;
        info!(epoch = term, "this controller has the metadata of node {leader}, which takes over");
        Ok(true)
    }

    /// Creates the Raft log for a metadata log that ends at the committed `base`. `snapshot_file` is this node's own offer, if it made one.
    pub(crate) fn continue_after(
        &self,
        base: &LogBase,
        snapshot_file: Option<&SnapshotFile>,
    ) -> Result<Option<OpenedLog>, Error> {
        let mut vote_state = self.vote_state.lock();
        let Some(own) = vote_state.filter(|it| Some(it.position) == position_of(base)) else {
            return Ok(None);
        };
        if let Some(snapshot_file) = snapshot_file {
            snapshot_file.finalize(self.log.disk(), self.log.dir())?;
        }
        self.log.flush()?;
        let vote = Vote::new(own.term, self.node_id);
        let journal =
            RaftLog::seed(self.log.shared_disk(), self.log.dir(), &self.owner(), base, &vote)?;
        *vote_state = None;
        Ok(Some(journal))
    }

    /// Discards the log, to replicate that of the other voters. One of them has a Raft log that ends with `last`, at `position`.
    pub(crate) fn replace(
        &self,
        last: LogId,
        position: MetadataPosition,
    ) -> Result<Option<OpenedLog>, Error> {
        let mut vote_state = self.vote_state.lock();
        let own = vote_state.take_if(|it| it.position <= position);
        let start = RaftLogStart::Rejoin(last, self.membership.clone());
        own.map(|own| self.discard_log(own, start)).transpose()
    }

    /// Discards an observer's log, because the leader is adding this node.
    pub(crate) fn replace_as_learner(&self, committed: LogId) -> Result<Option<OpenedLog>, Error> {
        let mut vote_state = self.vote_state.lock();
        vote_state
            .take()
            .map(|own| self.discard_log(own, RaftLogStart::Learner(committed)))
            .transpose()
    }

    fn discard_log(&self, own: VoteState, start: RaftLogStart) -> Result<OpenedLog, Error> {
        self.keep_copy()?;
        let vote = Some(Vote::new(own.term, self.node_id));
        // Create the Raft log first: without it, an empty metadata log would look like a node that has never voted or acknowledged.
        let journal =
            RaftLog::join(self.log.shared_disk(), self.log.dir(), &self.owner(), vote, start)?;
        quorum_state::seal(self.log.disk(), self.log.dir())?;
        self.log.clear()?;
        Ok(journal)
    }

    fn persist_vote(&self, own: &mut VoteState, term: u64, candidate: NodeId) -> Result<(), Error> {
        let state = QuorumState { epoch: term, voters: self.membership.voter_ids().collect() };
        state.write(self.log.disk(), self.log.dir(), self.node_id, candidate)?;
        own.term = term;
        Ok(())
    }

    fn keep_copy(&self) -> Result<(), Error> {
        let disk = self.log.disk();
        let dir = self.log.dir();
        let image = self.log.load(&self.cluster_id)?;
        let path = SnapshotFile::write_copy(disk, dir, &image)?;
        info!(path = %path.display(), "a copy of the metadata that Apache Kafka has left here is kept");
        Ok(())
    }

    fn owner(&self) -> String {
        owner(self.node_id, &self.cluster_id)
    }
}

fn position(epoch: i32, end_offset: i64) -> MetadataPosition {
    let epoch = u64::try_from(epoch).unwrap_or(0);
    MetadataPosition { epoch, end_offset }
}

/// The end of a log that has exactly the records up to `base`.
pub(crate) fn position_of(base: &LogBase) -> Option<MetadataPosition> {
    base.applied
        .map(|id| MetadataPosition { epoch: id.leader_id.term, end_offset: base.end_offset })
}
