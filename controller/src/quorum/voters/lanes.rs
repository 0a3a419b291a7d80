//! Connections to the other voters, and Raft's requests on them.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use network::{
    mutex::lock,
    peer::wire::Wire,
    stream::{self, Security},
};
use openraft::{
    BasicNode, RaftNetwork, RaftNetworkFactory, Snapshot,
    error::{
        Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
    },
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{
    Member, Place, Voters, Waiting,
    kafka::Runs,
    message::{Answer, Description, Echo, Letter, Reply, Request, VERSIONS, common_version},
    reception::Reception,
    rules,
};
use crate::{
    metadata::Monitor,
    quorum::{
        identity::Identity,
        types::{LogId, NodeId, Position, TypeConfig, Vote},
    },
};

const LOG: &str = "sordini_replication::controller::voters::lanes";

/// Connections to one voter that are kept while nothing is asked.
const IDLE_MAX: usize = 4;

/// How many clusters are kept that a voter has named. More than two are a mistake in several settings at once.
const CLUSTERS_MAX: usize = 8;

/// How many different refusals are logged.
const COMPLAINTS_MAX: usize = 100;

/// Between tries to learn whether a process has ended.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// Between Raft's tries to reach a voter that is not there.
const BACKOFF: Duration = Duration::from_millis(100);

/// The way to one voter.
pub(super) struct Lane {
    pub(super) caller: stream::Caller,
    pub(super) runs: Mutex<Runs>,
    /// The journal that has responded last.
    pub(super) journal: Mutex<Option<Identity>>,
    address: String,
    idle: Mutex<Vec<Line>>,
    progress: Mutex<Progress>,
    /// The log has said that it does not answer.
    is_silent: AtomicBool,
    /// The clusters that requests with the voter's id have named, "" where it did not know its cluster yet. They are several if a node
    /// of another cluster has the same id and asks here by mistake.
    heard_of: Mutex<Vec<String>>,
}

/// A connection, and the version of messages that both sides know.
#[derive(Debug)]
pub(super) struct Line {
    wire: Wire,
    version: i16,
}

/// What is known of a voter that votes for this node, or follows it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// When the last request was sent that it has answered so.
    pub(crate) answered: Option<Instant>,
    /// The last entry that it has.
    pub(crate) last: Option<LogId>,
    /// When it had everything that there was.
    pub(crate) caught_up: Option<Instant>,
}

impl Lane {
    pub(super) fn new(node_id: NodeId, address: String, security: &Security) -> Lane {
        Lane {
            caller: security.caller(&format!("sordini-controller-{node_id}")),
            runs: Mutex::default(),
            journal: Mutex::default(),
            address,
            idle: Mutex::default(),
            progress: Mutex::default(),
            is_silent: AtomicBool::new(false),
            heard_of: Mutex::default(),
        }
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn progress(&self) -> Progress {
        *lock(&self.progress)
    }

    /// The voter has answered what was sent to it then, as one that takes this node for the leader.
    pub(super) fn note_answer(&self, sent: Instant) {
        let mut progress = lock(&self.progress);
        progress.answered = progress.answered.max(Some(sent));
    }

    pub(super) async fn connect(&self, patience: Duration) -> io::Result<Line> {
        self.check_program(patience).await?;
        let wire = Wire::connect(&self.address, &self.caller, patience).await;
        Ok(Line {
            wire: wire.inspect_err(|_| self.forget_program())?,
            version: *VERSIONS.end(),
        })
    }

    async fn line(&self, patience: Duration) -> io::Result<Line> {
        loop {
            let idle = lock(&self.idle).pop();
            let Some(mut line) = idle else {
                return self.connect(patience).await;
            };
            if line.is_usable() {
                return Ok(line);
            }
        }
    }
}

impl Voters {
    /// Node `id` is at `address` (`host:port`) from now on.
    pub(crate) fn introduce(&self, id: NodeId, address: &str) {
        let mut lanes = lock(&self.shared.lanes);
        let is_known = lanes.get(&id).is_some_and(|lane| lane.address == address);
        if !is_known && id != self.node_id() && !address.is_empty() {
            let lane = Lane::new(self.node_id(), address.to_owned(), self.security());
            lanes.insert(id, Arc::new(lane));
        }
    }

    /// Forgets the way to a node that is not in the quorum, and all that is known of the node.
    pub(crate) fn forget(&self, id: NodeId) {
        if !self.roster().addresses.contains_key(&id) {
            lock(&self.shared.lanes).remove(&id);
        }
    }

    pub(super) fn lane(&self, id: NodeId) -> io::Result<Arc<Lane>> {
        let lane = lock(&self.shared.lanes).get(&id).cloned();
        lane.ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "its address is not known"))
    }

    pub(crate) fn progress(&self, id: NodeId) -> Progress {
        self.lane(id)
            .map(|lane| lane.progress())
            .unwrap_or_default()
    }

    /// What another controller says of itself. The error is `Unsupported` if its release cannot tell.
    pub(crate) async fn describe(&self, id: NodeId, with_log: bool) -> io::Result<Description> {
        match self
            .call(id, Request::Describe { with_log }, self.timeouts().election)
            .await?
        {
            Answer::Describe(description) => Ok(description),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Requests the vote of a node that waits for a take-over.
    pub(crate) async fn claim(&self, id: NodeId, term: u64, position: Position) -> io::Result<()> {
        match self
            .call(id, Request::Claim { term, position }, self.timeouts().fetch)
            .await?
        {
            Answer::Done => Ok(()),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Sends a checkpoint, piece by piece. Returns the recipient's vote, which is `vote` if it has taken the checkpoint.
    pub(crate) async fn send_checkpoint(
        &self,
        id: NodeId,
        vote: Vote,
        snapshot: &Snapshot<TypeConfig>,
    ) -> io::Result<Vote> {
        let reception: Arc<Reception> = match &*self.place() {
            Place::Member(Member { reception, .. }) | Place::Waiting(Waiting { reception, .. }) => {
                reception.clone()
            }
            _ => return Err(io::ErrorKind::NotConnected.into()),
        };
        let mut position = 0;
        loop {
            let piece = reception.piece(vote, snapshot, position).await?;
            let (size, end) = (piece.size, piece.position + piece.bytes.len() as u64);
            // The last one is answered when all of it is in place.
            let timeout = self.timeouts().fetch * 10;
            let answer = self.call(id, Request::Snapshot(piece), timeout).await;
            if answer.as_ref().is_err_and(is_refusal)
                && size <= end
                && let Some(member) = self.member()
            {
                reception.mend(&member.raft, snapshot).await;
            }
            match answer? {
                Answer::Snapshot(theirs) if theirs == vote && end < size => position = end,
                Answer::Snapshot(theirs) => return Ok(theirs),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }

    /// A refusal is an error.
    async fn call(&self, id: NodeId, request: Request, timeout: Duration) -> io::Result<Answer> {
        match self.ask(id, request, timeout).await?.answer {
            Answer::Refused(why) => Err(io::Error::other(why)),
            answer => Ok(answer),
        }
    }

    /// Asks another voter. What it refuses is logged once.
    pub(super) async fn ask(
        &self,
        id: NodeId,
        request: Request,
        patience: Duration,
    ) -> io::Result<Reply> {
        let lane = self.lane(id)?;
        self.check_not_replaced()?;
        let asking = async {
            let mut line = lane.line(patience).await?;
            let reply = self.ask_on(&mut line, id, request).await?;
            let mut idle = lock(&lane.idle);
            if idle.len() < IDLE_MAX {
                idle.push(line);
            }
            io::Result::Ok(reply)
        };
        let reply = tokio::select! {
            reply = tokio::time::timeout(patience, asking) => match reply {
                Ok(reply) => reply,
                Err(late) => Err(late.into()),
            },
            // Nobody waits for answers to a node that stops.
            () = self.left() => return Err(io::ErrorKind::NotConnected.into()),
        };
        match &reply {
            Ok(_) => lane.note_sordini(),
            Err(err) if err.kind() == io::ErrorKind::Unsupported || lane.is_kafka() => {
                return reply;
            }
            Err(_) => lane.forget_program(),
        }
        let is_silent = reply.is_err();
        if lane.is_silent.swap(is_silent, Relaxed) != is_silent {
            match &reply {
                Ok(_) => info!(target: LOG, "the controller {id} answers again"),
                Err(err) => {
                    warn!(
                        target: LOG,
                        %err, address = lane.address, "the controller {id} does not answer"
                    )
                }
            }
        }
        reply
    }

    pub(super) async fn ask_on(
        &self,
        line: &mut Line,
        id: NodeId,
        request: Request,
    ) -> io::Result<Reply> {
        self.check_not_replaced()?;
        self.enter_itself(false).await.map_err(io::Error::other)?;
        let letter = self.letter(id, request);
        let reply = line.send(&letter, self.monitor()).await?;
        if let Some(why) = self.fault(id, &letter.request, &reply) {
            return Err(invalid(why));
        }
        if reply.sender == id
            && !reply.cluster_id.is_empty()
            && reply.cluster_id == letter.cluster_id
        {
            let identities = reply.identities.as_ref();
            self.meet(id, identities).await.map_err(invalid)?;
            if let Ok(lane) = self.lane(id) {
                *lock(&lane.journal) = identities.and_then(|it| it.own);
            }
        }
        // Other requests are refused while one of them starts or stops, too.
        if let (Answer::Refused(why), Request::Ask(_) | Request::Describe { .. }) =
            (&reply.answer, &letter.request)
            && self.is_news(why)
        {
            let address = self.address_of(id).unwrap_or_default();
            warn!(
                target: LOG,
                "the controller {id} at {address} refuses to talk to this one: {why}"
            );
        }
        Ok(reply)
    }

    /// A replaced journal keeps silent, because voters of earlier releases would count it.
    fn check_not_replaced(&self) -> io::Result<()> {
        match self.is_replaced() && self.has_journal() {
            true => Err(io::Error::new(
                io::ErrorKind::NotConnected,
                "this node has no vote",
            )),
            false => Ok(()),
        }
    }

    /// A voter that sends requests to this node has its address.
    pub(super) fn note_request(&self, letter: &Letter) {
        if letter.recipient == self.shared.node_id
            && let Ok(lane) = self.lane(letter.sender)
        {
            lane.note_request();
            let mut heard_of = lock(&lane.heard_of);
            if !heard_of.contains(&letter.cluster_id) {
                if heard_of.len() == CLUSTERS_MAX {
                    heard_of.remove(0);
                }
                heard_of.push(letter.cluster_id.clone());
            }
        }
    }

    /// Has the voter asked this node something, as one of this cluster?
    pub(super) fn has_heard(&self, id: NodeId, cluster_id: &str) -> bool {
        self.lane(id)
            .is_ok_and(|lane| lock(&lane.heard_of).iter().any(|it| it == cluster_id))
    }

    /// The operator of either node may look into its log.
    pub(super) fn tell_of_refusal(&self, letter: &Letter, why: &str) {
        let is_early = self.cluster_id().is_empty() || letter.cluster_id.is_empty();
        let is_told = match &letter.request {
            Request::Ask(None) => true,
            Request::Ask(_) => !is_early,
            _ => false,
        };
        if is_told && self.is_news(why) {
            warn!(target: LOG, "refused to talk to the controller {}: {why}", letter.sender);
        }
    }

    /// Why this is no answer of that voter. Another process may have its address.
    pub(super) fn fault(&self, id: NodeId, request: &Request, reply: &Reply) -> Option<String> {
        let (ours, theirs) = (self.cluster_id(), &reply.cluster_id);
        let vote = match &reply.answer {
            // Nothing follows from it.
            Answer::Refused(_) => return None,
            Answer::Ask(_) | Answer::Describe(_) | Answer::Done => None,
            Answer::Vote(response) => Some(response.vote),
            Answer::Append(AppendEntriesResponse::HigherVote(vote)) => Some(*vote),
            Answer::Append(_) => None,
            Answer::Snapshot(vote) => Some(*vote),
        };
        // A node without a journal only gets back the vote that it has sent.
        let own = self
            .member()
            .map_or(request.term().unwrap_or(0), |member| self.term(&member));
        if reply.sender != id {
            return Some(format!("node {} answers in its place", reply.sender));
        }
        if !ours.is_empty() && !theirs.is_empty() && ours != *theirs {
            return Some(format!(
                "it belongs to the cluster {theirs}, and this node to {ours}"
            ));
        }
        if request.needs_cluster() && theirs.is_empty() {
            return Some("it does not say which cluster it belongs to".to_owned());
        }
        let roster = self.roster();
        // At `kraft.version` 1 the others may have added a voter of which this node has not heard.
        let may_change = roster.is_dynamic
            || self
                .member()
                .is_some_and(|it| 0 < it.images.current().kraft_version());
        let is_possible =
            |vote| rules::is_possible(vote, |id| may_change || roster.is_voter(id), own);
        (!vote.as_ref().is_none_or(is_possible))
            .then(|| "it answers with a vote that no voter can give".to_owned())
    }

    pub(super) fn is_news(&self, complaint: &str) -> bool {
        let mut known = lock(&self.shared.complaints);
        known.len() < COMPLAINTS_MAX && known.insert(complaint.to_owned())
    }

    /// Returns when the process that leads has ended, or does not lead any more. What takes longer to answer than `patience`
    /// says nothing.
    pub(super) async fn end_of_process(&self, leader: NodeId, patience: Duration) {
        let Ok(lane) = self.lane(leader) else {
            return std::future::pending().await;
        };
        loop {
            let asking = async {
                let mut line = lane.connect(patience).await?;
                let reply = self.ask_on(&mut line, leader, Request::Ask(None)).await?;
                Ok::<_, io::Error>((line, reply.answer))
            };
            match tokio::time::timeout(patience, asking).await {
                Ok(Ok((mut line, Answer::Ask(status)))) if status.leader == Some(leader) => {
                    line.wire.ended().await;
                    continue;
                }
                // Another process, or one that stops.
                Ok(Ok(_)) => return,
                Ok(Err(err)) if is_of_another(&err) => return,
                _ => tokio::time::sleep(PROBE_PAUSE).await,
            }
        }
    }
}

impl Line {
    pub(super) fn is_usable(&mut self) -> bool {
        self.wire.is_usable()
    }

    /// Asks in the newest version that both sides know.
    async fn send(&mut self, letter: &Letter, monitor: &Monitor) -> io::Result<Reply> {
        let key = letter.key();
        let mut asked_before = false;
        loop {
            if !letter.fits(self.version) {
                let why = "its release knows no changes of the quorum: upgrade it";
                return Err(io::Error::new(io::ErrorKind::Unsupported, why));
            }
            let body = letter.encode(self.version);
            monitor.sent_request(body.len());
            let answer = self.wire.call(key, self.version, &body).await?;
            monitor.received_response(answer.len());
            let echo = Echo::decode(key, self.version, answer);
            match echo.map_err(|err| invalid(err.to_string()))? {
                Echo::Reply(reply) => return Ok(reply),
                Echo::Versions(theirs) => match common_version(&theirs) {
                    Some(version) if !asked_before => self.version = version,
                    _ => {
                        return Err(invalid(format!(
                            "it speaks the versions {theirs:?} of controllers' messages, and this node {VERSIONS:?}: upgrade \
                             the older one of them to a release in between first"
                        )));
                    }
                },
            }
            asked_before = true;
        }
    }
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// The voter has answered, and will not do what it was asked.
fn is_refusal(err: &io::Error) -> bool {
    err.kind() == io::ErrorKind::Other
}

/// Nobody listens at the voter's address, or somebody else does.
fn is_of_another(err: &io::Error) -> bool {
    matches!(
        err.kind(),
        io::ErrorKind::ConnectionRefused | io::ErrorKind::InvalidData
    )
}

impl RaftNetworkFactory<TypeConfig> for Voters {
    type Network = Caller;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> Caller {
        self.introduce(target, &node.addr);
        Caller {
            voters: self.clone(),
            target,
        }
    }
}

/// Raft's requests to one voter.
pub(crate) struct Caller {
    voters: Voters,
    target: NodeId,
}

type Failed = RPCError<NodeId, BasicNode, RaftError<NodeId>>;

impl Caller {
    async fn call(&self, request: Request, patience: Duration) -> Result<Answer, io::Error> {
        self.voters.call(self.target, request, patience).await
    }

    /// A learner gets only committed entries. While the voters change, a candidate can need the vote of a node that takes itself for a
    /// learner. With the longest log, that node would neither vote nor campaign, and nobody would be elected.
    async fn wait_until_sendable(&self, member: &Member, last: Option<LogId>) -> io::Result<()> {
        // The roster follows the journal a moment later.
        let membership = member.log.membership();
        if membership.voter_ids().any(|id| id == self.target) {
            return Ok(());
        }
        let mut metrics = member.raft.metrics();
        let applied = metrics.wait_for(|it| last <= it.last_applied);
        let applied = tokio::time::timeout(self.voters.timeouts().fetch, applied).await?;
        applied.map(drop).map_err(io::Error::other)
    }
}

impl RaftNetwork<TypeConfig> for Caller {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, Failed> {
        let leads_from = self.voters.shared.leads_from.load(Relaxed);
        if request.vote.leader_id.term < leads_from {
            // Raft gives up the lead only for a higher vote.
            let vote = Vote::new(leads_from, self.target);
            return Ok(AppendEntriesResponse::HigherVote(vote));
        }
        let member = self.voters.member();
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        let has_all = member.as_ref().is_some_and(|it| it.log.last() <= last);
        if let Some(member) = member.as_ref().filter(|_| !request.entries.is_empty()) {
            let sendable = self.wait_until_sendable(member, last).await;
            sendable.map_err(|err| unreachable(Err(err)))?;
        }
        // Raft's task for a voter outlives the lead, and may have read entries of the next leader.
        let is_deposed = |it| request.vote.leader_id.term < self.voters.term(it);
        if member
            .as_ref()
            .is_some_and(|it| is_deposed(it) || !self.voters.may_lead(it, self.target))
        {
            return Err(unreachable(Err(io::Error::other(
                "this node cannot lead now",
            ))));
        }
        let lane = self.voters.lane(self.target);
        let lane = lane.map_err(|err| unreachable(Err(err)))?;
        let sent = Instant::now();
        let patience = self.voters.patience_for(&request);
        let answer = tokio::select! {
            answer = self.call(Request::Append(request), patience) => answer,
            () = self.voters.silence_of(self.target) => Err(io::ErrorKind::TimedOut.into()),
        };
        match answer {
            Ok(Answer::Append(response)) if rules::is_outcome(&response, prev, last) => {
                let mut progress = lock(&lane.progress);
                match response {
                    AppendEntriesResponse::HigherVote(_) => (),
                    AppendEntriesResponse::Success => {
                        *progress = Progress {
                            answered: progress.answered.max(Some(sent)),
                            last,
                            caught_up: match has_all {
                                true => Some(sent),
                                false => progress.caught_up,
                            },
                        };
                    }
                    // It may have lost what it had.
                    _ => {
                        (progress.answered, progress.last) =
                            (progress.answered.max(Some(sent)), None)
                    }
                }
                drop(progress);
                Ok(response)
            }
            other => Err(unreachable(other)),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, Failed> {
        let (term, shared) = (request.vote.leader_id.term, &self.voters.shared);
        if term < shared.bids_from.load(Relaxed) {
            let why = io::Error::other("this node wants no votes in this term");
            return Err(unreachable(Err(why)));
        }
        let sent = Instant::now();
        let answer = self.call(Request::Vote(request), option.hard_ttl()).await;
        if matches!(&answer, Ok(Answer::Vote(response)) if response.vote_granted) {
            if let Ok(lane) = self.voters.lane(self.target) {
                lane.note_answer(sent);
            }
        } else {
            shared
                .refusals
                .send_modify(|refusals| refusals.add(term, self.target));
        }
        match answer {
            Ok(Answer::Vote(response)) => Ok(response),
            other => Err(unreachable(other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<TypeConfig, Fatal<NodeId>>> {
        tokio::select! {
            sent = self.voters.send_checkpoint(self.target, vote, &snapshot) => match sent {
                Ok(theirs) => Ok(SnapshotResponse::new(theirs)),
                Err(err) => Err(Unreachable::new(&err).into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

/// Raft waits a little before it tries again.
fn unreachable(answer: io::Result<Answer>) -> Failed {
    match answer {
        Err(err) => Unreachable::new(&err).into(),
        Ok(_) => NetworkError::new(&io::Error::from(io::ErrorKind::InvalidData)).into(),
    }
}
