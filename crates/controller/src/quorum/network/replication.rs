//! openraft's outgoing RPCs: AppendEntries, RequestVote and InstallSnapshot. Their responses update each follower's progress.

use std::{io, sync::Arc, time::Duration};

use openraft::{
    BasicNode, EntryPayload, RaftNetworkFactory, RaftNetworkV2,
    async_runtime::WatchReceiver,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest,
        VoteResponse,
    },
};
use tokio::time::Instant;

use super::{
    client::QuorumClient,
    message::{AppendOutcome, RequestBody, ResponseBody},
    peers::QuorumPeers,
};
use crate::{
    metadata::snapshot::SnapshotFile,
    quorum::{
        election::{DISK_STALL_FACTOR, RaftElection},
        node::{LocalNode, RaftMember},
        types::{LogId, NodeId, Snapshot, TypeConfig, Vote},
    },
};

/// The pause between Raft's attempts to reach a node that is down.
const BACKOFF: Duration = Duration::from_millis(100);

/// The timeout of an append allows for a link or a disk that is this slow.
const BYTES_PER_SECOND_MIN: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct QuorumNetwork {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) peers: Arc<QuorumPeers>,
    pub(crate) client: Arc<QuorumClient>,
    pub(crate) election: Arc<RaftElection>,
}

/// The sender of Raft's RPCs to one node.
pub(crate) struct RpcTarget {
    network: QuorumNetwork,
    id: NodeId,
}

type RpcError = RPCError<TypeConfig>;

impl RaftNetworkFactory<TypeConfig> for QuorumNetwork {
    type Network = RpcTarget;

    async fn new_client(&mut self, id: NodeId, node: &BasicNode) -> RpcTarget {
        self.peers.set_address(id, &node.addr);
        let network = self.clone();
        RpcTarget { network, id }
    }
}

impl RaftNetworkV2<TypeConfig> for RpcTarget {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let QuorumNetwork { node, peers, client, election } = &self.network;
        let term = request.vote.leader_id.term;
        let leader_term_min = election.leader_term_min();
        if term < leader_term_min {
            // This node has stepped down from the term. Report a higher vote, because openraft steps down for nothing else.
            return Ok(Err(AppendError::HigherVote(Vote::new(leader_term_min, self.id))));
        }
        let member = node.member();
        // Update the commit index: a new leader's first requests can have that of its last leadership, which would mislead a new learner.
        request.leader_commit =
            request.leader_commit.max(member.as_ref().and_then(RaftMember::last_applied));
        let prev = request.prev_log_id;
        let last = request.last_log_id();
        let is_whole_log = member.as_ref().is_some_and(|it| it.log.last() <= last);
        if let Some(member) = member.as_ref().filter(|_| !request.entries.is_empty()) {
            self.wait_until_sendable(member, last).await.map_err(unreachable)?;
        }
        // Check the leadership again: openraft's replication task outlives it, and may have read entries of the next leader.
        if (member.as_ref())
            .is_some_and(|it| term < it.term() || !election.may_send_as_leader(it, self.id))
        {
            return Err(unreachable(io::Error::other("this node cannot lead now")));
        }
        let peer = peers.get(self.id).map_err(unreachable)?;
        let sent_at = Instant::now();
        let timeout = self.append_timeout(&request);
        let response = tokio::select! {
            response = client.call(self.id, RequestBody::AppendEntries(request), timeout) => response,
            () = self.heartbeats_time_out() => Err(io::ErrorKind::TimedOut.into()),
        };
        let ResponseBody::AppendEntries(outcome) = response.map_err(unreachable)? else {
            return Err(unexpected());
        };
        let result = match outcome {
            AppendOutcome::Success => Ok(last),
            AppendOutcome::Conflict => {
                Err(AppendError::Conflict { log_id: prev.ok_or_else(unexpected)?, hint: None })
            }
            AppendOutcome::HigherVote(vote) => return Ok(Err(AppendError::HigherVote(vote))),
        };
        peer.note_acknowledgement(sent_at);
        peer.update_progress(|progress| {
            // Keep the highest match, because responses can arrive out of order. A conflict resets it: the node may have lost entries.
            progress.matched = progress.matched.max(last).filter(|_| result.is_ok());
            if result.is_ok() && is_whole_log {
                progress.caught_up_at = progress.caught_up_at.max(Some(sent_at));
            }
        });
        Ok(result)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let client = &self.network.client;
        let election = &self.network.election;
        let term = request.vote.leader_id.term;
        let sent_at = Instant::now();
        if !election.is_candidate_in(term) {
            return Err(unreachable(io::Error::other("this node is no candidate in this term")));
        }
        let timeout = self.network.node.timeouts().election;
        let response = client.call(self.id, RequestBody::Vote(request), timeout).await;
        if !matches!(&response, Ok(ResponseBody::Vote(it)) if it.vote_granted) {
            election.note_rejection(term, self.id);
        } else if let Ok(peer) = self.network.peers.get(self.id) {
            peer.note_acknowledgement(sent_at);
        }
        match response.map_err(unreachable)? {
            ResponseBody::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            sent = self.network.client.send_snapshot(self.id, vote, &snapshot) => match sent {
                Ok(theirs) => Ok(SnapshotResponse::new(theirs)),
                Err(err) => Err(Unreachable::new(&err).into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

impl RpcTarget {
    /// Waits until `last` is committed if the node is a learner, which gets only committed entries. While the voters change, a candidate
    /// can need the vote of a node that takes itself for a learner. With the longest log, that node would neither vote nor campaign, and no
    /// leader would be elected.
    async fn wait_until_sendable(
        &self,
        member: &RaftMember,
        last: Option<LogId>,
    ) -> io::Result<()> {
        // The Raft log's membership is checked, because the voter set follows it only a moment later.
        if member.log.membership().voter_ids().any(|id| id == self.id) {
            return Ok(());
        }
        let mut metrics = member.raft.metrics();
        let applied = metrics.wait_until(|it| last <= it.last_applied);
        let applied = tokio::time::timeout(self.network.node.timeouts().fetch, applied).await?;
        applied.map(drop).map_err(io::Error::other)
    }

    fn append_timeout(&self, request: &AppendEntriesRequest<TypeConfig>) -> Duration {
        let fetch = self.network.node.timeouts().fetch;
        if request.entries.is_empty() {
            return fetch;
        }
        let sizes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(batches) => batches.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        });
        let size: usize = sizes.sum();
        fetch * DISK_STALL_FACTOR + Duration::from_secs((size / BYTES_PER_SECOND_MIN) as u64)
    }

    /// Returns when the node has acknowledged no heartbeat for two fetch timeouts. A long append is not worth waiting for then.
    async fn heartbeats_time_out(&self) {
        let since = Instant::now();
        let timeout = self.network.node.timeouts().fetch * 2;
        loop {
            let acknowledged_at = self.network.peers.progress(self.id).acknowledged_at;
            let silence = acknowledged_at.map_or(since, |at| at.max(since)).elapsed();
            if timeout <= silence {
                return;
            }
            tokio::time::sleep(timeout - silence).await;
        }
    }
}

/// Converts an error into one that openraft retries after [`BACKOFF`].
fn unreachable(err: io::Error) -> RpcError {
    Unreachable::new(&err).into()
}

fn unexpected() -> RpcError {
    unreachable(io::ErrorKind::InvalidData.into())
}
