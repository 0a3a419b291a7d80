//! A metadata log that Apache Kafka has written as one of several voters, until this node has a journal.
//!
//! Every step leaves files that mean the same to Apache Kafka, so either program may follow a crash. Each step blocks, and does nothing
//! if the log or the vote has changed since the caller looked. See [`super::takeover`] for their order.

use std::sync::{Arc, Mutex};

use cluster::ClusterImage;
use network::{clock::now, mutex::lock};
use tracing::info;

use super::{
    committed::{Committed, covers},
    quorum_state::{self, QuorumState},
};
use crate::{
    error::Error,
    metadata::{
        batches::{abort_transaction, fold, leader_change},
        log::MetadataLog,
        snapshot::SnapshotFile,
    },
    quorum::{
        log::{Base, Opened, RaftLog, Start, owner},
        types::{LogId, Membership, NodeId, Position, StoredMembership, Vote, log_id},
    },
};

const LOG: &str = "sordini_replication::quorum::inherited";

pub(crate) struct Inherited {
    node_id: NodeId,
    cluster_id: Arc<str>,
    log: Arc<MetadataLog>,
    /// The voters, as this log or the configuration names them.
    membership: Membership,
    /// `None` once there is a journal.
    vote_state: Mutex<Option<VoteState>>,
    committed: Committed,
}

#[derive(Debug, Clone, Copy)]
struct VoteState {
    /// This node votes in no epoch up to this one any more, and takes no log of an earlier one.
    term: u64,
    position: Position,
}

/// The log of the node that has won the vote, as the others get it.
pub(crate) struct Offer {
    pub(crate) checkpoint: SnapshotFile,
    pub(crate) base: Base,
}

impl Inherited {
    /// `image` has the whole log, and `term` is the epoch in `quorum-state`.
    pub(crate) fn new(
        node_id: NodeId,
        log: Arc<MetadataLog>,
        image: &ClusterImage,
        membership: Membership,
        term: u64,
        committed: Committed,
    ) -> Inherited {
        let position = position(image.epoch, image.offset + 1);
        let term = term.max(position.epoch);
        Inherited {
            node_id,
            cluster_id: image.cluster_id.clone(),
            log,
            membership,
            vote_state: Mutex::new(Some(VoteState { term, position })),
            committed,
        }
    }

    /// This node neither votes for a log that lacks any of it, nor accepts one.
    pub(crate) fn committed(&self) -> &Committed {
        &self.committed
    }

    /// The term and the end of the log. `None` once there is a journal.
    pub(crate) fn vote_state(&self) -> Option<(u64, Position)> {
        lock(&self.vote_state).map(|it| (it.term, it.position))
    }

    /// Votes for a candidate whose log ends at `position`, by Raft's rule. Returns whether it has.
    pub(crate) fn vote(
        &self,
        term: u64,
        candidate: NodeId,
        position: Position,
    ) -> Result<bool, Error> {
        let mut vote_state = lock(&self.vote_state);
        let Some(own) = vote_state
            .as_mut()
            .filter(|it| it.term < term && it.position <= position)
            .filter(|_| covers(position, self.committed.position()))
        else {
            return Ok(false);
        };
        self.promise(own, term, candidate)?;
        Ok(true)
    }

    /// Begins `term` in the log, as its elected leader. Returns the whole log as a checkpoint.
    pub(crate) fn lead(&self, term: u64) -> Result<Option<Offer>, Error> {
        let mut vote_state = lock(&self.vote_state);
        let (Some(own), Ok(epoch)) = (
            vote_state.as_mut().filter(|it| it.term == term),
            i32::try_from(term),
        ) else {
            return Ok(None);
        };
        let mut image = self.log.load(&self.cluster_id)?;
        let voters: Vec<NodeId> = self.membership.voter_ids().collect();
        let abort = abort_transaction(&image, now())?;
        for batch in [leader_change(self.node_id, &voters, now())]
            .iter()
            .chain(&abort)
        {
            fold(&mut image, batch, self.log.append(batch, epoch)?, epoch)?;
        }
        self.log.flush()?;
        own.position = position(epoch, image.offset + 1);
        // Above every index of an earlier journal, which a voter may still have. Raft takes a lower one for an entry that it has.
        let applied = Some(log_id(term, (term << 32) + image.offset.unsigned_abs()));
        Ok(Some(Offer {
            checkpoint: SnapshotFile::write_unsettled(self.log.disk(), self.log.dir(), &image)?,
            base: Base {
                applied,
                membership: StoredMembership::new(applied, self.membership.clone()),
                end_offset: image.offset + 1,
            },
        }))
    }

    /// Removes the file of an offer that no majority has accepted.
    pub(crate) fn withdraw(&self, checkpoint: &SnapshotFile) -> Result<(), Error> {
        checkpoint.remove(self.log.disk())
    }

    /// Puts the checkpoint of the leader of `term` in the place of the log. Returns whether it has.
    pub(crate) fn accept(
        &self,
        term: u64,
        leader: NodeId,
        checkpoint: &SnapshotFile,
    ) -> Result<bool, Error> {
        let mut vote_state = lock(&self.vote_state);
        let offered = position(checkpoint.epoch, checkpoint.end_offset);
        let Some(own) = vote_state
            .as_mut()
            .filter(|it| it.term <= term && offered.epoch == term)
            .filter(|_| covers(offered, self.committed.position()))
        else {
            checkpoint.remove(self.log.disk())?;
            return Ok(false);
        };
        self.promise(own, term, leader)?;
        self.keep_copy()?;
        checkpoint.settle(self.log.disk(), self.log.dir())?;
        self.log.yield_to_newest_checkpoint()?;
        own.position = offered;
        info!(
            target: LOG,
            epoch = term,
            "this controller has the metadata of node {leader}, which takes over"
        );
        Ok(true)
    }

    /// Makes the journal of a log that ends at a committed `base`. `checkpoint` is that of this node's own offer.
    pub(crate) fn go_on_behind(
        &self,
        base: &Base,
        checkpoint: Option<&SnapshotFile>,
    ) -> Result<Option<Opened>, Error> {
        let mut vote_state = lock(&self.vote_state);
        let Some(own) = vote_state.filter(|it| Some(it.position) == position_of(base)) else {
            return Ok(None);
        };
        if let Some(checkpoint) = checkpoint {
            checkpoint.settle(self.log.disk(), self.log.dir())?;
        }
        self.log.flush()?;
        let vote = Vote::new(own.term, self.node_id);
        let journal = RaftLog::seed(
            self.log.shared_disk(),
            self.log.dir(),
            &self.owner(),
            base,
            &vote,
        )?;
        *vote_state = None;
        Ok(Some(journal))
    }

    /// Gives up the log for that of the other voters. One of them has a journal that ends with `last`, at `position`.
    pub(crate) fn replace(&self, last: LogId, position: Position) -> Result<Option<Opened>, Error> {
        let mut vote_state = lock(&self.vote_state);
        let own = vote_state.take_if(|it| it.position <= position);
        let start = Start::Return(last, self.membership.clone());
        own.map(|own| self.begin_empty(own, start)).transpose()
    }

    /// Gives up a log that has had no vote, because the leader is adding this node.
    pub(crate) fn replace_as_learner(&self, committed: LogId) -> Result<Option<Opened>, Error> {
        let mut vote_state = lock(&self.vote_state);
        vote_state
            .take()
            .map(|own| self.begin_empty(own, Start::Learner(committed)))
            .transpose()
    }

    fn begin_empty(&self, own: VoteState, start: Start) -> Result<Opened, Error> {
        self.keep_copy()?;
        let vote = Some(Vote::new(own.term, self.node_id));
        // The journal first: without it, an empty log would look like a node that has promised nothing.
        let journal = RaftLog::join(
            self.log.shared_disk(),
            self.log.dir(),
            &self.owner(),
            vote,
            start,
        )?;
        quorum_state::seal(self.log.disk(), self.log.dir())?;
        self.log.clear()?;
        Ok(journal)
    }

    fn promise(&self, own: &mut VoteState, term: u64, candidate: NodeId) -> Result<(), Error> {
        let state = QuorumState {
            epoch: term,
            voters: self.membership.voter_ids().collect(),
        };
        state.write(self.log.disk(), self.log.dir(), self.node_id, candidate)?;
        own.term = term;
        Ok(())
    }

    fn keep_copy(&self) -> Result<(), Error> {
        let (disk, dir, image) = (
            self.log.disk(),
            self.log.dir(),
            self.log.load(&self.cluster_id)?,
        );
        let path = SnapshotFile::write_copy(disk, dir, &image)?;
        info!(target: LOG, path = %path.display(), "a copy of the metadata that Apache Kafka has left here is kept");
        Ok(())
    }

    fn owner(&self) -> String {
        owner(self.node_id, &self.cluster_id)
    }
}

fn position(epoch: i32, end_offset: i64) -> Position {
    let epoch = u64::try_from(epoch).unwrap_or(0);
    Position { epoch, end_offset }
}

/// Where a log ends that has just the records up to `base`.
pub(crate) fn position_of(base: &Base) -> Option<Position> {
    base.applied.map(|id| Position {
        epoch: id.leader_id.term,
        end_offset: base.end_offset,
    })
}
