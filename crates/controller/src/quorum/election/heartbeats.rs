//! The task of a leader: heartbeats to each follower, and BeginQuorumEpoch to each voter that runs Apache Kafka.
//!
//! openraft neither sends a request nor responds to one while it waits for its disk, which can take longer than the fetch timeout. So a
//! connection of its own carries empty heartbeats, which the follower acknowledges without calling Raft.

use std::{io, sync::Arc, time::Duration};

use openraft::raft::AppendEntriesRequest;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::error;

use super::RaftElection;
use crate::quorum::{
    migration::kafka::KafkaVoter,
    network::{
        message::{AppendOutcome, RequestBody, ResponseBody},
        peers::PeerConnection,
    },
    node::RaftMember,
    types::{NodeId, Vote},
};

/// The interval at which a voter that runs Apache Kafka is told who leads.
const KAFKA_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct HeartbeatTask {
    election: Arc<RaftElection>,
    member: RaftMember,
    interval: Duration,
}

impl HeartbeatTask {
    pub(crate) fn new(election: &Arc<RaftElection>, member: RaftMember) -> Self {
        Self { election: election.clone(), member, interval: election.node.timeouts().fetch / 5 }
    }

    /// Sends heartbeats whenever this node leads, for as long as Raft runs.
    pub(crate) async fn run(self) {
        tokio::select! {
            () = self.trigger_raft() => (),
            () = self.send_to_all() => (),
        }
    }

    /// Triggers Raft's own heartbeats. They carry the commit index, and find out what a follower has lost.
    async fn trigger_raft(&self) {
        let mut was_stalled = false;
        while self.elected().await.is_some() {
            let is_stalled = self.election.is_disk_stalled(&self.member);
            if is_stalled && !was_stalled {
                error!(
                    waited_ms = self.member.log.sync_wait().as_millis(),
                    "the disk of the metadata log does not respond: this controller stops its heartbeats, so that another one is elected"
                );
            }
            was_stalled = is_stalled;
            if !is_stalled && self.member.raft.trigger().heartbeat().await.is_err() {
                return;
            }
            sleep(self.interval).await;
        }
    }

    async fn send_to_all(&self) {
        let mut voter_sets = self.election.membership.watch();
        loop {
            let others = self.election.membership.others().into_iter();
            let _tasks: JoinSet<()> = others.map(|id| self.clone().send_to(id)).collect();
            if voter_sets.changed().await.is_err() {
                return;
            }
        }
    }

    async fn send_to(self, id: NodeId) {
        let mut connection = None;
        while let Some(vote) = self.elected().await {
            // These heartbeats go halfway between Raft's own heartbeats, so that a follower can tell sooner that one is overdue.
            let acknowledged_at = self.election.peers.progress(id).acknowledged_at;
            let due = acknowledged_at.map(|at| at + self.interval / 2);
            if let Some(due) = due.filter(|due| Instant::now() < *due) {
                sleep_until(due).await;
                continue;
            }
            if self.election.may_send_as_leader(&self.member, id) {
                connection = self.send(connection.take(), id, vote).await.ok();
            }
            // The leader is announced before the pause, because the broker of an Apache Kafka node waits for one.
            self.lead_kafka(id, vote.leader_id.term).await;
            sleep(self.interval).await;
        }
    }

    /// Sends one heartbeat, and returns the connection for the next one.
    async fn send(
        &self,
        connection: Option<PeerConnection>,
        id: NodeId,
        vote: Vote,
    ) -> io::Result<PeerConnection> {
        let peers = &self.election.peers;
        let client = &self.election.client;
        let peer = peers.get(id)?;
        let fetch_timeout = self.election.node.timeouts().fetch;
        let request = RequestBody::AppendEntries(AppendEntriesRequest {
            vote,
            prev_log_id: None,
            leader_commit: None,
            entries: Vec::new(),
        });
        let exchange = async {
            let sent_at = Instant::now();
            let mut connection = match connection.and_then(|mut it| it.is_usable().then_some(it)) {
                Some(connection) => connection,
                None => peer.connect(fetch_timeout).await?,
            };
            let response = client.send_on(&mut connection, id, request).await?;
            // Any other response is ignored here, because Raft learns of a higher vote from the response to its own request.
            if response.body == ResponseBody::AppendEntries(AppendOutcome::Success) {
                peer.note_acknowledgement(sent_at);
            }
            Ok(connection)
        };
        timeout(fetch_timeout, exchange).await?
    }

    /// Announces this leader to node `id`, for as long as this node leads in `term` and node `id` runs Apache Kafka.
    async fn lead_kafka(&self, id: NodeId, term: u64) {
        let election = &*self.election;
        let member = &self.member;
        let mut voter = KafkaVoter::new(&election.node, &election.peers, &election.membership, id);
        while election.peers.is_kafka(id)
            && election.leader(member) == Some(election.node.id)
            && member.term() == term
        {
            if let Some(next_term) = voter.announce_leader(term).await {
                election.step_down(member, next_term).await;
            }
            sleep(KAFKA_INTERVAL).await;
        }
    }

    /// Waits until this node is elected, and returns its vote. Returns `None` if Raft has stopped.
    async fn elected(&self) -> Option<Vote> {
        let own = self.election.node.id;
        self.member.wait_for_vote(|vote| vote.committed && vote.leader_id.voted_for == own).await
    }
}
