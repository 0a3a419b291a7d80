//! Handles the requests of other controllers: checks the sender, and responds as far as the node's state allows.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendError};
use tracing::warn;

use super::{
    message::{
        self, AppendOutcome, MalformedRpc, MemberLog, NodeDescription, QuorumRequest,
        QuorumResponse, ReportedState, RequestBody, ResponseBody, ResponseHeader, SnapshotChunk,
        VoterStatus,
    },
    peers::QuorumPeers,
    validation,
};
use crate::{
    blocking::blocking,
    error::Error,
    quorum::{
        election::RaftElection,
        identity::store::IdentityStore,
        membership::MembershipState,
        node::{LocalNode, NodeState, RaftMember, WaitingVoter},
        observer::QuorumObserver,
        types::{NodeId, TypeConfig, Vote},
    },
};

pub(crate) struct QuorumServer {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) peers: Arc<QuorumPeers>,
    pub(crate) membership: Arc<MembershipState>,
    pub(crate) identities: Arc<IdentityStore>,
    pub(crate) election: Arc<RaftElection>,
    pub(crate) observer: Arc<QuorumObserver>,
}

/// The response to a request, or the reason for its refusal. The subject "it" of that reason is this node, because the sender logs it.
type HandlerResult = Result<ResponseBody, String>;

impl QuorumServer {
    /// Takes a request without its size, and returns the response with its size.
    pub(crate) async fn handle(&self, mut frame: Bytes) -> Result<Bytes, MalformedRpc> {
        let key = frame.try_get_i16()?;
        let version = frame.try_get_i16()?;
        let correlation_id = frame.try_get_i32()?;
        let client_id_size = usize::try_from(frame.try_get_i16()?).unwrap_or(0);
        if frame.len() < client_id_size {
            return Err(MalformedRpc::new("it ends within its header"));
        }
        frame.advance(client_id_size);
        let request_size = frame.len();
        let body = match message::VERSIONS.contains(&version) {
            true => {
                let request = QuorumRequest::decode(key, frame)?;
                validation::check_request(&request)?;
                self.respond(request).await.encode()
            }
            // The sender repeats the request in one of these versions.
            false => message::supported_versions().freeze(),
        };
        self.node.monitor.served(request_size, body.len());
        let mut frame = BytesMut::with_capacity(8 + body.len());
        frame.put_u32(u32::try_from(4 + body.len()).unwrap_or(u32::MAX));
        frame.put_i32(correlation_id);
        frame.put(body);
        Ok(frame.freeze())
    }

    /// Handles the beginning of a frame. A large append can fill a slow link for longer than the fetch timeout, so its first bytes count as
    /// a heartbeat.
    pub(crate) fn handle_partial_frame(&self, part: &[u8]) {
        if let Some(member) = self.node.member().filter(|_| !self.node.is_disk_hung())
            && let Some(sender) = message::sending_leader(part)
            && let vote = member.vote()
            && vote == Vote::new_committed(vote.leader_id.term, sender)
        {
            self.election.note_leader_contact(&vote);
        }
    }

    async fn respond(&self, request: QuorumRequest) -> QuorumResponse {
        let header = &request.header;
        if header.recipient == self.node.id {
            self.peers.note_request(header.sender, &header.cluster_id);
        }
        let handled = match self.admit(&request).await {
            Ok(()) => self.dispatch(request).await,
            Err(why) => {
                self.log_refusal(&request, &why);
                Err(why)
            }
        };
        QuorumResponse {
            header: ResponseHeader {
                sender: self.node.id,
                cluster_id: self.node.cluster_id().to_owned(),
                identities: self.identities.current(),
            },
            body: handled.unwrap_or_else(ResponseBody::Refused),
        }
    }

    /// Checks the header, and merges the sender's identities.
    async fn admit(&self, request: &QuorumRequest) -> Result<(), String> {
        self.check_header(request)?;
        let header = &request.header;
        let is_of_cluster =
            !header.cluster_id.is_empty() && header.cluster_id == self.node.cluster_id();
        self.identities.verify(header.sender, is_of_cluster.then_some(&header.identities)).await?;
        self.identities.register_own().await.map_err(|err| err.to_string())
    }

    /// Fails if the request is meant for another node, cluster or quorum.
    pub(super) fn check_header(&self, request: &QuorumRequest) -> Result<(), String> {
        let header = &request.header;
        let sender = header.sender;
        let recipient = header.recipient;
        let voters = &header.voters;
        let ours = self.node.cluster_id();
        let theirs = &header.cluster_id;
        let id = self.node.id;
        let voter_set = self.membership.voter_set();
        let is_static = !header.is_dynamic && !voter_set.is_dynamic;
        Err(if self.node.is_disk_hung() {
            format!("the metadata directory of node {id} hangs")
        } else if !ours.is_empty() && !theirs.is_empty() && ours != theirs {
            format!("node {id} belongs to the cluster {ours}, and node {sender} to {theirs}")
        } else if is_static && !voters.iter().eq(&voter_set.ids()) {
            format!(
                "controller.quorum.voters names the nodes {:?} on node {id}, and {voters:?} on node {sender}: it must be the same \
                 everywhere",
                voter_set.ids()
            )
        } else if recipient != id {
            format!(
                "this is node {id}, and not node {recipient}: either its node.id is wrong, or the address of node {recipient} in \
                 controller.quorum.voters on node {sender}"
            )
        } else if sender == id || is_static && !voter_set.is_voter(sender) {
            format!(
                "node {id} has got a request from node {sender}, which is not one of the other voters: each node of \
                 controller.quorum.voters needs a node.id of its own"
            )
        } else if request.body.needs_cluster_id() && (ours.is_empty() || theirs.is_empty()) {
            "the cluster id is not known yet".to_owned()
        } else {
            return Ok(());
        })
    }

    /// Logs a refusal. The sender logs it too, because the operator may look at either node.
    fn log_refusal(&self, request: &QuorumRequest, why: &str) {
        let header = &request.header;
        let is_logged = match &request.body {
            RequestBody::Status => true,
            RequestBody::PreVote(_) => {
                !self.node.cluster_id().is_empty() && !header.cluster_id.is_empty()
            }
            _ => false,
        };
        if is_logged && self.node.is_new_warning(why) {
            warn!("refused a request of the controller {}: {why}", header.sender);
        }
    }

    async fn dispatch(&self, QuorumRequest { header, body }: QuorumRequest) -> HandlerResult {
        use RequestBody::{AppendEntries, Describe, PreVote, Status};
        match (self.node.state(), body) {
            (NodeState::Stopped, _) => Err("it is stopping".to_owned()),
            (state, Describe { with_log }) => Ok(ResponseBody::Describe(NodeDescription {
                state: self.describe(state, with_log).await.map_err(|err| err.to_string())?,
                directory: self.node.directory_id(),
            })),
            (NodeState::Member(member), body) => {
                self.dispatch_to_raft(&member, header.sender, body).await
            }
            (NodeState::Expanding(status), Status | PreVote(_)) => Ok(ResponseBody::Status(status)),
            (state, Status | PreVote(_)) => Ok(ResponseBody::Status(VoterStatus {
                has_opened_log: matches!(state, NodeState::Bootstrapping),
                ..VoterStatus::default()
            })),
            (NodeState::Waiting(waiting), body) => {
                dispatch_to_takeover(waiting, header.sender, body).await
            }
            (NodeState::Observer, AppendEntries(request)) => {
                // An observer with a voter's id becomes no learner, because that voter has voted and acknowledged entries on another disk.
                let is_voter = header.voters.contains(&self.node.id);
                if let Some(committed) = request.leader_commit.filter(|_| !is_voter) {
                    self.observer.note_added_as_learner(request.vote.leader_id.term, committed);
                }
                Err("it has no log yet".to_owned())
            }
            (NodeState::Bootstrapping | NodeState::Observer, _) => {
                Err("it has no log yet".to_owned())
            }
            (NodeState::Starting | NodeState::Expanding(_), _) => Err("it is starting".to_owned()),
        }
    }

    async fn describe(&self, state: NodeState, with_log: bool) -> Result<ReportedState, Error> {
        Ok(match state {
            NodeState::Observer => ReportedState::Observer,
            NodeState::Waiting(waiting) => {
                match blocking(move || Ok(waiting.inherited.vote_state())).await? {
                    Some((term, position)) => ReportedState::Waiting { term, position },
                    None => ReportedState::Unavailable,
                }
            }
            NodeState::Member(RaftMember { log, .. }) if !self.election.is_superseded() => {
                let voter_set = self.membership.voter_set();
                let last = log.last().filter(|_| with_log && log.lost_end().is_none());
                let read = move |last| {
                    blocking(move || {
                        // The position is read first, because `last` must not be behind it.
                        let position = log.position()?;
                        let base = log.base();
                        let last = log.last().unwrap_or(last);
                        Ok(Box::new(MemberLog { last, position, base }))
                    })
                };
                ReportedState::Member {
                    voters: voter_set.is_dynamic.then(|| Vec::from_iter(voter_set.ids())),
                    log: match last {
                        Some(last) => Some(read(last).await?),
                        None => None,
                    },
                }
            }
            _ => ReportedState::Unavailable,
        })
    }

    async fn dispatch_to_raft(
        &self,
        member: &RaftMember,
        sender: NodeId,
        request: RequestBody,
    ) -> HandlerResult {
        let election = &self.election;
        let own = member.term();
        if let Some(term) = request.term()
            && !validation::is_plausible_term(own, term)
        {
            return Err(format!("epoch {term} is too far ahead of its own epoch {own}"));
        }
        match request {
            RequestBody::Status => Ok(ResponseBody::Status(election.status(member, None).await)),
            RequestBody::PreVote(request) => {
                Ok(ResponseBody::Status(election.status(member, Some(request)).await))
            }
            RequestBody::Vote(request) => {
                election.vote(member, request).await.map(ResponseBody::Vote)
            }
            RequestBody::AppendEntries(request) => {
                self.append_entries(member, sender, request).await
            }
            RequestBody::Resign { term } => {
                election.note_resignation(member, sender, term);
                Ok(ResponseBody::Accepted)
            }
            RequestBody::InstallSnapshot(chunk) if chunk.vote.committed => {
                self.install_snapshot(member, sender, chunk).await
            }
            RequestBody::Describe { .. }
            | RequestBody::TakeoverVote { .. }
            | RequestBody::InstallSnapshot(_) => Err("it has taken over already".to_owned()),
        }
    }

    async fn append_entries(
        &self,
        member: &RaftMember,
        sender: NodeId,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> HandlerResult {
        request.leader_commit = validation::commit_within(&request);
        let vote = request.vote;
        self.accept_leader(member, sender, &vote)?;
        let is_heartbeat = request.entries.is_empty() && request.prev_log_id.is_none();
        if is_heartbeat && vote == member.vote() {
            // A heartbeat is acknowledged here, because Raft may be waiting for the disk.
            return Ok(ResponseBody::AppendEntries(AppendOutcome::Success));
        }
        // A conflict with a committed entry stops this node, unless the sender leads an earlier term. Raft's response then deposes it.
        let ids = request.entries.iter().map(|entry| entry.log_id);
        if member.term() <= vote.leader_id.term
            && let Some(index) =
                member.log.first_conflict(request.prev_log_id.into_iter().chain(ids))
            && let Ok(Some(committed)) =
                member.raft.with_raft_state(|it| it.local_committed().copied()).await
            && index <= committed.index
        {
            return Err(fail_as_diverged(member, sender));
        }
        // Entries with known ids are compared too, because voters that were restored from backups can elect a second leader in a term.
        if (request.entries.first()).is_some_and(|it| Some(it.log_id) <= member.log.last()) {
            let log = member.log.clone();
            let entries = request.entries.clone();
            if let Ok(true) = blocking(move || log.has_conflicting_records(&entries)).await {
                return Err(fail_as_diverged(member, sender));
            }
        }
        let outcome =
            match member.raft.append_entries(request).await.map_err(|_| "it has stopped")? {
                Ok(_) => AppendOutcome::Success,
                Err(AppendError::Conflict { .. }) => AppendOutcome::Conflict,
                Err(AppendError::HigherVote(own)) => {
                    return Ok(ResponseBody::AppendEntries(AppendOutcome::HigherVote(own)));
                }
            };
        // The contact is noted again, so that the time of a slow write does not count as the leader's silence.
        self.election.note_leader_contact(&vote);
        Ok(ResponseBody::AppendEntries(outcome))
    }

    async fn install_snapshot(
        &self,
        member: &RaftMember,
        sender: NodeId,
        chunk: SnapshotChunk,
    ) -> HandlerResult {
        self.accept_leader(member, sender, &chunk.vote)?;
        let applied = member.last_applied();
        if chunk.vote < member.vote() {
            return Ok(ResponseBody::InstallSnapshot(member.vote()));
        }
        if applied.is_some_and(|it| chunk.last.index <= it.index && it < chunk.last) {
            return Err(fail_as_diverged(member, sender));
        }
        let installed = member.snapshots.install(&member.raft, chunk);
        installed.await.map(ResponseBody::InstallSnapshot)
    }

    /// Notes the contact with a leader. Refuses a second leader of the same term.
    fn accept_leader(
        &self,
        member: &RaftMember,
        sender: NodeId,
        vote: &Vote,
    ) -> Result<(), String> {
        let known = member.vote();
        let term = known.leader_id.term;
        let leader = known.leader_id.voted_for;
        if known.committed && term == vote.leader_id.term && leader != sender {
            return Err(format!("node {leader} leads in epoch {term}"));
        }
        if term <= vote.leader_id.term {
            self.election.note_leader_contact(vote);
        }
        Ok(())
    }
}

/// Handles a request while this node waits for the takeover. Raft's requests are refused until it has a Raft log.
async fn dispatch_to_takeover(
    waiting: WaitingVoter,
    sender: NodeId,
    request: RequestBody,
) -> HandlerResult {
    let inherited = waiting.inherited;
    let (is_accepted, response) = match request {
        RequestBody::TakeoverVote { term, position } => {
            let is_granted = blocking(move || inherited.vote(term, sender, position));
            (is_granted.await, ResponseBody::Accepted)
        }
        RequestBody::InstallSnapshot(chunk) if !chunk.vote.committed => {
            let vote = chunk.vote;
            let is_accepted = match waiting.snapshots.receive(chunk).await? {
                Some(file) => {
                    blocking(move || inherited.accept(vote.leader_id.term, sender, &file)).await
                }
                None => Ok(true),
            };
            (is_accepted, ResponseBody::InstallSnapshot(vote))
        }
        _ => (Ok(false), ResponseBody::Accepted),
    };
    if is_accepted.map_err(|err| err.to_string())? {
        Ok(response)
    } else {
        Err("it has Apache Kafka's metadata log, and waits for a takeover that has all of it"
            .to_owned())
    }
}

/// Stops this node, because `leader` contradicts its committed entries. Returns the reason for the refusal.
fn fail_as_diverged(member: &RaftMember, leader: NodeId) -> String {
    member.log.fail(format!(
        "the cluster's metadata has gone backwards: the active controller {leader} lacks changes that this node has, as after a \
         restore from older backups. This node stops, and has deleted nothing. Stop all controllers, keep their metadata folders, and \
         run `sordini metadata recover`: see docs/recovery.md"
    ));
    "it has committed other entries".to_owned()
}
