//! Leader election. openraft counts the votes, but its timers are off: this module decides when an election starts.
//!
//! It adds three extensions from the Raft thesis:
//!
//! - **PreVote.** A term begins only if a majority has lost the leader too. A node that returns from a partition disrupts no leader.
//! - **CheckQuorum.** A leader that no majority acknowledges, or whose disk stalls, stops its heartbeats, so that the others elect a
//!   new one.
//! - **Resignation.** A leader that steps down tells the others, which start an election at once.
//!
//! The pre-vote protects a leader that is alive, so openraft's leader lease, which would delay a vote, is overridden.
//!
//! ```text
//! state        the timers, and the terms in which this node campaigns or leads   (pure)
//! campaign     the task of a follower and a candidate
//! heartbeats   the task of a leader
//! diagnosis    logs why there is no leader
//! ```

pub(super) mod campaign;
pub(super) mod diagnosis;
pub(super) mod heartbeats;
mod state;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use network::task;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::watch, time::Instant};

use self::state::ElectionState;
use super::{
    identity::store::IdentityStore,
    membership::MembershipState,
    network::{
        client::QuorumClient,
        message::{PreVoteRequest, RequestBody, VoterStatus},
        peers::QuorumPeers,
    },
    node::{LocalNode, RaftMember},
    types::{NodeId, TypeConfig, Vote},
};

/// A disk counts as stalled after this many fetch timeouts.
pub(super) const DISK_STALL_FACTOR: u32 = 5;

/// This node's part in elections, which its tasks and the handlers of other voters' requests share.
pub(crate) struct RaftElection {
    node: Arc<LocalNode>,
    peers: Arc<QuorumPeers>,
    membership: Arc<MembershipState>,
    identities: Arc<IdentityStore>,
    client: Arc<QuorumClient>,
    state: Mutex<ElectionState>,
    /// The instant from which the times in `state` are counted.
    started_at: Instant,
    rejections: watch::Sender<VoteRejections>,
    are_probes_enabled: AtomicBool,
}

/// The voters that have rejected this node's vote request in a term, or have not responded to it.
#[derive(Debug, Default)]
struct VoteRejections {
    term: u64,
    ids: BTreeSet<NodeId>,
}

impl RaftElection {
    pub(super) fn new(client: &Arc<QuorumClient>) -> Self {
        Self {
            node: client.node.clone(),
            peers: client.peers.clone(),
            membership: client.membership.clone(),
            identities: client.identities.clone(),
            client: client.clone(),
            state: Mutex::new(ElectionState::new(client.node.timeouts())),
            started_at: Instant::now(),
            rejections: watch::Sender::default(),
            are_probes_enabled: AtomicBool::new(false),
        }
    }

    pub(super) fn enable_probes(&self) {
        self.are_probes_enabled.store(true, Relaxed);
    }

    /// Returns the leader, if it is another node that counts as alive, or if it is this node and has a majority.
    pub(super) fn leader(&self, member: &RaftMember) -> Option<NodeId> {
        let vote = member.vote();
        let leader = vote.committed.then_some(vote.leader_id.voted_for)?;
        let is_alive = if leader == self.node.id {
            self.has_quorum() && !self.is_disk_stalled(member)
        } else {
            self.state().is_leader_alive(vote.leader_id.term)
        };
        is_alive.then_some(leader)
    }

    /// The response to a status request, or to a pre-vote. A pre-vote changes nothing on this node.
    pub(super) async fn status(
        &self,
        member: &RaftMember,
        pre_vote: Option<PreVoteRequest>,
    ) -> VoterStatus {
        let last_log_id = member.log.last();
        let lost_end = member.log.lost_end();
        let is_granted = pre_vote
            .is_some_and(|it| self.may_vote(member) && last_log_id.max(lost_end) <= it.last_log_id);
        if self.is_elected(member) {
            // Send a heartbeat now, so that a sender that has been away learns that this node leads.
            let _ = member.raft.trigger().heartbeat().await;
        }
        VoterStatus {
            has_opened_log: true,
            term: member.term(),
            last_log_id,
            lost_end,
            leader: self.leader(member),
            is_pre_vote_granted: is_granted,
        }
    }

    /// Handles RequestVote. An error is the reason for a refusal.
    pub(super) async fn vote(
        &self,
        member: &RaftMember,
        mut request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, String> {
        if request.last_log_id < member.log.lost_end() {
            return Err("its log was lost, and it votes only for a controller that has all of it"
                .to_owned());
        }
        // The candidate has a majority of pre-votes, which ends the leader's lease as a transfer of the leadership would.
        request.leadership_transfer_from = member.log.vote();
        let response = member.raft.vote(request).await;
        let response = response.map_err(|_| "it has stopped")?;
        if response.vote_granted {
            self.state().note_vote(self.now());
        }
        Ok(response)
    }

    /// Notes that a request has arrived from the leader with this vote.
    pub(super) fn note_leader_contact(&self, vote: &Vote) {
        let is_back = self.state().note_leader_contact(vote.leader_id.term, self.now());
        if is_back {
            self.node.wake_leader_watchers();
        }
    }

    pub(super) fn note_resignation(&self, member: &RaftMember, sender: NodeId, term: u64) {
        if member.vote() == Vote::new_committed(term, sender) {
            self.state().note_leader_resigned(term);
            self.node.wake_leader_watchers();
        }
    }

    pub(super) fn note_rejection(&self, term: u64, id: NodeId) {
        self.rejections.send_modify(|it| {
            if std::mem::replace(&mut it.term, term) != term {
                it.ids.clear();
            }
            it.ids.insert(id);
        });
    }

    /// Notes that Apache Kafka's controllers have elected a leader after sordini's last one. Returns whether that is new.
    pub(super) fn note_superseded(&self) -> bool {
        !std::mem::replace(&mut self.state().is_superseded, true)
    }

    pub(super) fn is_superseded(&self) -> bool {
        self.state().is_superseded
    }

    /// Whether this node requests votes in `term`. It does not in the terms that it passes to catch up with the other voters.
    pub(super) fn is_candidate_in(&self, term: u64) -> bool {
        self.state().candidate_term_min.is_some_and(|min| min <= term)
    }

    /// Returns the first term in which this node may lead. It has stepped down from all earlier ones.
    pub(super) fn leader_term_min(&self) -> u64 {
        self.state().leader_term_min
    }

    /// Whether this leader may contact node `id` now. Without a majority it contacts only the nodes that do not respond. Its remaining
    /// followers then hear from it so seldom that they vote for another node.
    pub(super) fn may_send_as_leader(&self, member: &RaftMember, id: NodeId) -> bool {
        !self.is_disk_stalled(member) && (self.has_quorum() || !self.has_acknowledged(id))
    }

    /// Steps down, and stays out of the next election.
    pub(crate) async fn resign(&self) {
        if let Some(member) = self.node.member() {
            self.state().note_own_resignation(self.now());
            self.step_down(&member, member.term() + 1).await;
        }
    }

    /// Moves Raft to `next_term` as a follower, and tells the other nodes.
    async fn step_down(&self, member: &RaftMember, next_term: u64) {
        let term = member.term();
        let timeout = self.node.timeouts().election;
        self.state().step_down(next_term);
        // Trigger a request, because Raft learns of the new term only from a response.
        let _ = member.raft.trigger().heartbeat().await;
        let stepped_down = member.wait_for_vote(|vote| next_term <= vote.leader_id.term);
        let _ = tokio::time::timeout(timeout, stepped_down).await;
        for id in self.membership.others() {
            let client = self.client.clone();
            // The resignation may be lost without harm: a voter that misses it starts an election after its timeout.
            task::spawn(
                async move { client.send(id, RequestBody::Resign { term }, timeout).await },
            );
        }
    }

    /// Begins the next term with a vote for this node. Returns whether Raft has done so in time.
    async fn vote_for_self(&self, member: &RaftMember) -> bool {
        let before = member.term();
        if member.raft.trigger().elect(false).await.is_err() {
            return false;
        }
        let voted = member.wait_for_vote(|vote| before < vote.leader_id.term);
        matches!(tokio::time::timeout(self.node.timeouts().election, voted).await, Ok(Some(_)))
    }

    /// Whether the local Raft takes this node for the leader. The other nodes may not.
    fn is_elected(&self, member: &RaftMember) -> bool {
        member.elected() == Some(self.node.id)
    }

    fn may_vote(&self, member: &RaftMember) -> bool {
        self.leader(member).is_none()
            && !self.is_elected(member)
            && !self.state().awaits_candidate(self.now())
    }

    /// Whether a majority has lately voted for this node or followed it (CheckQuorum).
    fn has_quorum(&self) -> bool {
        let voter_set = self.membership.voter_set();
        voter_set.is_majority(|id| id == self.node.id || self.has_acknowledged(id))
    }

    /// Whether node `id` has lately acknowledged this leader. That time is longer than a follower waits for a silent leader.
    fn has_acknowledged(&self, id: NodeId) -> bool {
        let acknowledged_at = self.peers.progress(id).acknowledged_at;
        acknowledged_at.is_some_and(|at| at.elapsed() < self.node.timeouts().fetch.mul_f32(1.5))
    }

    fn is_disk_stalled(&self, member: &RaftMember) -> bool {
        self.node.is_disk_hung()
            || self.node.timeouts().fetch * DISK_STALL_FACTOR <= member.log.sync_wait()
    }

    fn state(&self) -> MutexGuard<'_, ElectionState> {
        self.state.lock()
    }

    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }
}
