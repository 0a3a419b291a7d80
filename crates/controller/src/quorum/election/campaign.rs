//! The task of a follower and a candidate: it detects the loss of the leader, and runs pre-votes and elections.
//!
//! A leader is lost in one of three ways:
//!
//! - Its process exits. Each follower holds a connection to it, and reconnects when that closes. If the connection is refused, or the
//!   new process does not lead, the election starts at once.
//! - It is silent for `controller.quorum.fetch.timeout.ms`.
//! - Its heartbeat is overdue, and it does not respond to a probe. Probes are on unless the operator has set a timeout.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use network::{backoff, clock};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::{info, warn};

use super::{RaftElection, VoteRejections};
use crate::{
    quorum::{
        network::{
            message::{PreVoteRequest, RequestBody},
            validation,
        },
        node::RaftMember,
        observer::QuorumObserver,
        types::NodeId,
    },
    wait::{ResponseTimer, TIMER_POLL_MS},
};

/// The timeout of a new connection to the leader, with its first request, and the pause before the next attempt.
const RECONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const RECONNECT_BACKOFF: Duration = Duration::from_millis(20);

/// A leader's heartbeat is overdue after this time. By default there is one every 200 ms.
const HEARTBEAT_OVERDUE: Duration = Duration::from_millis(275);

/// The timeout of a probe of the leader. It outlasts a pause of the leader of half a second.
const PROBE_TIMEOUT_MS: i64 = 700;

/// After this many failed pre-votes, a voter fetches the metadata from a leader that the others know. That leader may have removed it, or
/// may not have its address.
const ATTEMPTS_UNTIL_OBSERVING: u32 = 3;

/// The time for which the first pre-vote waits for the lost leader. It doubles with each attempt.
const LOST_LEADER_TIMEOUT: Duration = Duration::from_millis(100);

/// The task that watches the leader, and campaigns when the leader is lost.
pub(crate) struct CampaignTask {
    election: Arc<RaftElection>,
    observer: Arc<QuorumObserver>,
    member: RaftMember,
    /// The number of failed elections since the last leader.
    attempts: u32,
}

/// The outcome of a wait for a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitOutcome {
    Leader,
    NoLeader,
    RaftStopped,
}

impl CampaignTask {
    pub(crate) fn new(
        election: &Arc<RaftElection>,
        observer: &Arc<QuorumObserver>,
        member: RaftMember,
    ) -> Self {
        Self { election: election.clone(), observer: observer.clone(), member, attempts: 0 }
    }

    /// Runs for as long as Raft does.
    pub(crate) async fn run(mut self) {
        let election = self.election.clone();
        let node = &election.node;
        let peers = &election.peers;
        let membership = &election.membership;
        let mut leaders = node.watch_leader();
        let mut voter_sets = membership.watch();
        while node.member().is_some() {
            voter_sets.mark_unchanged();
            let is_voter = election.identities.has_vote();
            let vote = self.member.vote();
            let term = vote.leader_id.term;
            let leader = election.leader(&self.member);
            if node.set_leader(leader, term)
                && let Some(id) = leader
            {
                info!(epoch = term, "node {id} is the active controller");
            }
            leaders.borrow_and_update();
            if leader.is_none() && !election.is_elected(&self.member) && is_voter {
                if self.campaign().await == WaitOutcome::RaftStopped {
                    return;
                }
                self.attempts = self.attempts.saturating_add(1);
                continue;
            }
            self.attempts = 0;
            let voter_set = membership.voter_set();
            // The metadata is fetched if the leader is a voter that this node does not know yet.
            let is_unknown = leader.is_some_and(|id| !voter_set.addresses.contains_key(&id));
            // It is also fetched while a voter runs Apache Kafka and no leader is known: Raft never names a leader of Apache Kafka.
            let is_outnumbered =
                leader.is_none() && voter_set.ids().into_iter().any(|id| peers.is_kafka(id));
            self.observer.set_enabled(!is_voter || is_unknown || is_outnumbered);
            election.state().end_election();
            let timer = async {
                match leader.filter(|id| *id != node.id) {
                    Some(leader) => self.follow(leader, term, is_voter).await,
                    // The next iteration of the loop checks whether this node still has a majority.
                    None => sleep(node.timeouts().fetch / 4).await,
                }
            };
            tokio::select! {
                changed = self.member.wait_for_vote(|it| it != vote) => if changed.is_none() { return },
                _ = leaders.changed() => (),
                _ = voter_sets.changed() => (),
                () = timer => (),
            }
        }
    }

    /// Returns when the leader is lost.
    async fn follow(&self, leader: NodeId, term: u64, is_voter: bool) {
        let why = tokio::select! {
            () = self.silence(self.election.node.timeouts().fetch) => "is silent",
            () = self.failed_probe(leader) => "is silent, and does not respond to a probe",
            () = self.leader_exit(leader) => "has exited or stepped down",
        };
        self.election.state().note_leader_lost(term);
        // Only a voter warns, because silence is normal for a node that was removed.
        if let Some(address) = self.election.membership.address_of(leader).filter(|_| is_voter) {
            warn!(leader, epoch = term, "the active controller, at {address}, {why}");
        }
    }

    /// Returns when no leader has sent anything for `time`.
    async fn silence(&self, time: Duration) {
        loop {
            let silence = self.election.now().saturating_sub(self.leader_contact_at());
            if time <= silence {
                return;
            }
            sleep(time - silence).await;
        }
    }

    /// Returns when the leader is overdue and has not responded to a probe in time. Any response will do: a leader that has a longer
    /// heartbeat interval, or that waits for its disk, gets the whole fetch timeout.
    async fn failed_probe(&self, leader: NodeId) {
        let node = &self.election.node;
        let client = &self.election.client;
        if !self.election.are_probes_enabled.load(Relaxed) {
            return std::future::pending().await;
        }
        loop {
            self.silence(HEARTBEAT_OVERDUE).await;
            let contact_at = self.leader_contact_at();
            let stays_silent = async {
                let mut wait = ResponseTimer::begin(clock::steady_now());
                while wait.poll(clock::steady_now()) < PROBE_TIMEOUT_MS
                    && self.leader_contact_at() == contact_at
                {
                    sleep(Duration::from_millis(TIMER_POLL_MS)).await;
                }
                self.leader_contact_at() == contact_at
            };
            tokio::select! {
                biased;
                Ok(_) = client.send(leader, RequestBody::Status, node.timeouts().fetch) => sleep(HEARTBEAT_OVERDUE).await,
                is_silent = stays_silent => if is_silent { return },
            }
        }
    }

    /// Returns when the leader's process has exited, or does not lead any more. A timeout proves neither.
    async fn leader_exit(&self, leader: NodeId) {
        use io::ErrorKind::{ConnectionRefused, InvalidData};
        let Ok(peer) = self.election.peers.get(leader) else {
            return std::future::pending().await;
        };
        loop {
            let exchange = async {
                let mut connection = peer.connect(RECONNECT_TIMEOUT).await?;
                let response =
                    (self.election.client).send_on(&mut connection, leader, RequestBody::Status);
                let status = response.await?.body.into_status();
                io::Result::Ok((connection, status.and_then(|it| it.leader)))
            };
            match timeout(RECONNECT_TIMEOUT, exchange).await {
                Ok(Ok((mut connection, Some(id)))) if id == leader => connection.closed().await,
                Ok(Ok(_)) => return,
                // No process listens at the address, or another node does.
                Ok(Err(err)) if matches!(err.kind(), ConnectionRefused | InvalidData) => return,
                _ => sleep(RECONNECT_BACKOFF).await,
            }
        }
    }

    fn leader_contact_at(&self) -> Duration {
        self.election.state().leader_contact_at
    }

    /// Makes one attempt to be elected, which consists of a delay, the pre-vote, and the vote.
    async fn campaign(&self) -> WaitOutcome {
        let election = &*self.election;
        let member = &self.member;
        let node = &election.node;
        let membership = &election.membership;
        let rank = membership.voter_set().ids().range(..node.id).count();
        let rank = u32::try_from(rank).unwrap_or(u32::MAX);
        let delay = election.state().campaign_delay(rank, self.attempts, election.now());
        match self.wait_for_leader(delay).await {
            WaitOutcome::NoLeader => (),
            outcome => return outcome,
        }
        let highest_term = tokio::select! {
            highest_term = self.pre_vote() => highest_term,
            // Another candidate is quicker, or the pre-vote has made a leader send its heartbeat.
            outcome = self.wait_for_leader(node.timeouts().election) => return outcome,
        };
        let Some(highest_term) = highest_term.filter(|_| member.log.lost_end().is_none()) else {
            return WaitOutcome::NoLeader;
        };
        election.state().candidate_term_min = Some(highest_term + 1);
        election.state().note_vote(election.now());
        while member.term() <= highest_term && election.vote_for_self(member).await {}

        let term = member.term();
        let mut rejections = election.rejections.subscribe();
        let is_lost = |rejections: &VoteRejections| {
            term <= rejections.term
                && !membership.voter_set().is_majority(|id| !rejections.ids.contains(&id))
        };
        let outcome = tokio::select! {
            outcome = self.wait_for_leader(node.timeouts().election) => outcome,
            _ = rejections.wait_for(is_lost) => WaitOutcome::NoLeader,
        };
        election.state().candidate_term_min = None;
        if outcome == WaitOutcome::NoLeader {
            election.state().end_election();
        }
        outcome
    }

    /// If a majority grants the pre-vote, returns the highest term among them.
    async fn pre_vote(&self) -> Option<u64> {
        let node = &self.election.node;
        let membership = &self.election.membership;
        let request = PreVoteRequest { last_log_id: self.member.log.last() };
        let lost_leader = self.member.elected();
        let mut responses = JoinSet::new();
        for id in membership.others() {
            let client = self.election.client.clone();
            let mut timeout = node.timeouts().election;
            // The lost leader gets a short timeout: the others may refuse until they notice its silence, and the retry must come soon.
            if lost_leader == Some(id) {
                timeout = backoff::delay(LOST_LEADER_TIMEOUT, timeout, self.attempts as usize);
            }
            responses.spawn(async move {
                (id, client.send(id, RequestBody::PreVote(request), timeout).await)
            });
        }
        let mut granted = BTreeSet::from([node.id]);
        let mut highest_term = self.member.term();
        while !membership.voter_set().is_majority(|id| granted.contains(&id)) {
            let Ok((id, response)) = responses.join_next().await? else {
                continue;
            };
            let status = response.ok().and_then(|it| it.body.into_status()).unwrap_or_default();
            if self.election.peers.is_kafka(id)
                || status.leader.is_some() && ATTEMPTS_UNTIL_OBSERVING <= self.attempts
            {
                self.observer.set_enabled(true);
            }
            if status.is_pre_vote_granted
                && validation::is_plausible_term(self.member.term(), status.term)
            {
                granted.insert(id);
                highest_term = highest_term.max(status.term);
            }
        }
        Some(highest_term)
    }

    async fn wait_for_leader(&self, time: Duration) -> WaitOutcome {
        let mut leaders = self.election.node.watch_leader();
        let elected = async {
            loop {
                let vote = self.member.vote();
                if self.election.leader(&self.member).is_some() {
                    return WaitOutcome::Leader;
                }
                tokio::select! {
                    changed = self.member.wait_for_vote(|it| it != vote) => if changed.is_none() { return WaitOutcome::RaftStopped },
                    _ = leaders.changed() => (),
                }
            }
        };
        timeout(time, elected).await.unwrap_or(WaitOutcome::NoLeader)
    }
}
