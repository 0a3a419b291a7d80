//! Sends requests to other controllers. A response counts only if it comes from the expected node, cluster and Raft log.

use std::{io, sync::Arc, time::Duration};

use tracing::{info, warn};

use super::{
    message::{
        AppendOutcome, NodeDescription, QuorumRequest, QuorumResponse, RequestBody, RequestHeader,
        ResponseBody, VoterStatus,
    },
    peers::{PeerConnection, PeerProgram, QuorumPeers, Reachability},
    validation,
};
use crate::quorum::{
    identity::store::IdentityStore,
    membership::MembershipState,
    node::{LocalNode, NodeState, RaftMember, WaitingVoter},
    types::{MetadataPosition, NodeId, Snapshot, Vote},
};

/// The sender of this node's requests to other controllers.
pub(crate) struct QuorumClient {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) peers: Arc<QuorumPeers>,
    pub(crate) membership: Arc<MembershipState>,
    pub(crate) identities: Arc<IdentityStore>,
}

impl QuorumClient {
    /// Returns the status of node `id`, or `None` if it refuses or does not respond within the election timeout.
    pub(crate) async fn status(&self, id: NodeId) -> Option<VoterStatus> {
        let response = self.send(id, RequestBody::Status, self.node.timeouts().election);
        response.await.ok()?.body.into_status()
    }

    pub(crate) async fn describe(&self, id: NodeId, with_log: bool) -> io::Result<NodeDescription> {
        let request = RequestBody::Describe { with_log };
        match self.call(id, request, self.node.timeouts().election).await? {
            ResponseBody::Describe(description) => Ok(description),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Requests the vote of a node that waits for a takeover. Fails unless it is granted.
    pub(crate) async fn request_takeover_vote(
        &self,
        id: NodeId,
        term: u64,
        position: MetadataPosition,
    ) -> io::Result<()> {
        let request = RequestBody::TakeoverVote { term, position };
        match self.call(id, request, self.node.timeouts().fetch).await? {
            ResponseBody::Accepted => Ok(()),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Sends a snapshot in chunks. Returns the recipient's vote, which is `vote` if it has installed the snapshot.
    pub(crate) async fn send_snapshot(
        &self,
        id: NodeId,
        vote: Vote,
        snapshot: &Snapshot,
    ) -> io::Result<Vote> {
        let snapshots = match self.node.state() {
            NodeState::Member(RaftMember { snapshots, .. })
            | NodeState::Waiting(WaitingVoter { snapshots, .. }) => snapshots,
            _ => return Err(io::ErrorKind::NotConnected.into()),
        };
        // The response to the last chunk comes after the installation.
        let timeout = self.node.timeouts().fetch * 10;
        let mut position = 0;
        loop {
            let chunk = snapshots.read_chunk(vote, snapshot, position).await?;
            let size = chunk.size;
            let end = chunk.position + chunk.bytes.len() as u64;
            let response = self.call(id, RequestBody::InstallSnapshot(chunk), timeout).await;
            let is_refused =
                (response.as_ref()).is_err_and(|err| err.kind() == io::ErrorKind::Other);
            if is_refused
                && size <= end
                && let Some(member) = self.node.member()
            {
                snapshots.replace_if_damaged(&member.raft, snapshot).await;
            }
            match response? {
                ResponseBody::InstallSnapshot(theirs) if theirs == vote && end < size => {
                    position = end
                }
                ResponseBody::InstallSnapshot(theirs) => return Ok(theirs),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }

    /// Works like [`Self::send`], but a refusal is an error of the kind `Other`.
    pub(super) async fn call(
        &self,
        id: NodeId,
        request: RequestBody,
        timeout: Duration,
    ) -> io::Result<ResponseBody> {
        match self.send(id, request, timeout).await?.body {
            ResponseBody::Refused(why) => Err(io::Error::other(why)),
            body => Ok(body),
        }
    }

    /// Sends a request on a pooled connection. Logs when the node stops responding, when the cause turns out to be its configuration,
    /// and when it responds again.
    pub(crate) async fn send(
        &self,
        id: NodeId,
        request: RequestBody,
        timeout: Duration,
    ) -> io::Result<QuorumResponse> {
        let peer = self.peers.get(id)?;
        self.check_not_replaced()?;
        let exchange = async {
            let mut connection = peer.take_connection(timeout).await?;
            let response = self.send_on(&mut connection, id, request).await?;
            peer.return_connection(connection);
            io::Result::Ok(response)
        };
        let response = tokio::select! {
            response = tokio::time::timeout(timeout, exchange) => response.unwrap_or_else(|late| Err(late.into())),
            () = self.node.stopped() => return Err(io::ErrorKind::NotConnected.into()),
        };
        match &response {
            Ok(_) => peer.set_program(Some(PeerProgram::Sordini)),
            Err(_) if peer.is_kafka() => return response,
            Err(_) => peer.set_program(None),
        }
        let outcome = match response.as_ref().map_err(io::Error::kind) {
            Ok(_) => Reachability::Responds,
            Err(io::ErrorKind::Other | io::ErrorKind::InvalidData) => Reachability::Misconfigured,
            Err(_) => Reachability::Unreachable,
        };
        if peer.note_reachability(outcome) {
            match &response {
                Ok(_) => info!("the controller {id} responds again"),
                Err(err) => {
                    warn!(%err, address = peer.address, "the controller {id} does not respond")
                }
            }
        }
        response
    }

    /// Sends a request on a connection of the caller's, without a timeout.
    pub(crate) async fn send_on(
        &self,
        connection: &mut PeerConnection,
        id: NodeId,
        body: RequestBody,
    ) -> io::Result<QuorumResponse> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        self.check_not_replaced()?;
        self.identities.register_own().await.map_err(io::Error::other)?;
        let request = QuorumRequest { header: self.header(id), body };
        let response = connection.send(&request, &self.node.monitor).await?;
        self.check_response(id, &request.body, &response).map_err(invalid)?;
        let header = &response.header;
        if header.sender == id
            && !header.cluster_id.is_empty()
            && header.cluster_id == request.header.cluster_id
        {
            self.identities.verify(id, Some(&header.identities)).await.map_err(invalid)?;
            if let Ok(peer) = self.peers.get(id) {
                peer.set_identity(header.identities.own);
            }
        }
        // Only refusals of these requests are logged, because a node refuses Raft's own requests whenever it starts or stops.
        if let (
            ResponseBody::Refused(why),
            RequestBody::Status | RequestBody::PreVote(_) | RequestBody::Describe { .. },
        ) = (&response.body, &request.body)
            && self.node.is_new_warning(why)
        {
            let address = self.membership.address_of(id).unwrap_or_default();
            warn!("the controller {id} at {address} refuses the requests of this one: {why}");
        }
        Ok(response)
    }

    fn header(&self, recipient: NodeId) -> RequestHeader {
        let voter_set = self.membership.voter_set();
        RequestHeader {
            sender: self.node.id,
            recipient,
            cluster_id: self.node.cluster_id().to_owned(),
            voters: voter_set.ids().into_iter().collect(),
            is_dynamic: voter_set.is_dynamic,
            identities: self.identities.current(),
        }
    }

    /// Fails if this node's Raft log has been replaced. Such a node sends nothing, because it must neither vote nor lead.
    fn check_not_replaced(&self) -> io::Result<()> {
        if self.identities.is_replaced() && self.node.member().is_some() {
            Err(io::Error::new(io::ErrorKind::NotConnected, "this node has no vote"))
        } else {
            Ok(())
        }
    }

    /// Fails if node `id` of this cluster cannot have sent the response. Another process may have its address.
    pub(super) fn check_response(
        &self,
        id: NodeId,
        request: &RequestBody,
        response: &QuorumResponse,
    ) -> Result<(), String> {
        let ours = self.node.cluster_id();
        let theirs = &response.header.cluster_id;
        let vote = match &response.body {
            // A refusal changes nothing on this node, so it needs no check.
            ResponseBody::Refused(_) => return Ok(()),
            ResponseBody::Vote(response) => Some(response.vote),
            ResponseBody::AppendEntries(AppendOutcome::HigherVote(vote))
            | ResponseBody::InstallSnapshot(vote) => Some(*vote),
            ResponseBody::Status(_)
            | ResponseBody::Describe(_)
            | ResponseBody::Accepted
            | ResponseBody::AppendEntries(_) => None,
        };
        if response.header.sender != id {
            return Err(format!("node {} responds at its address", response.header.sender));
        }
        if !ours.is_empty() && !theirs.is_empty() && ours != theirs {
            return Err(format!("it belongs to the cluster {theirs}, and this node to {ours}"));
        }
        if request.needs_cluster_id() && theirs.is_empty() {
            return Err("its response has no cluster id".to_owned());
        }
        let member = self.node.member();
        let voter_set = self.membership.voter_set();
        // A node without a Raft log has no term of its own, and only gets back the term of its request.
        let own_term = member.as_ref().map_or(request.term().unwrap_or(0), RaftMember::term);
        // A vote for an unknown node is possible at `kraft.version` 1, where the others may have added a voter meanwhile.
        let may_change = voter_set.is_dynamic
            || member.is_some_and(|it| 0 < it.images.current().kraft_version());
        let is_voter = |id| may_change || voter_set.is_voter(id);
        if vote.is_none_or(|vote| validation::is_possible_vote(&vote, is_voter, own_term)) {
            Ok(())
        } else {
            Err("its response has a vote that no voter can give".to_owned())
        }
    }
}
