//! The responses to other controllers' requests.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest};
use tokio::time::Instant;

use super::{
    Member, Place, Voters, Waiting,
    message::{
        self, Answer, Bid, Description, Letter, Malformed, MemberLog, Reply, Request, State,
        VoterStatus,
    },
    rules,
};
use crate::{
    blocking::blocking,
    error::Error,
    quorum::types::{NodeId, TypeConfig, Vote},
};

impl Voters {
    /// Answers a frame that came under one of [`KEYS`]. Whoever sends what is malformed is no voter: its connection is to be
    /// closed.
    pub async fn handle(&self, mut frame: Bytes) -> Result<Bytes, Malformed> {
        let (key, version) = (frame.try_get_i16()?, frame.try_get_i16()?);
        let correlation_id = frame.try_get_i32()?;
        let name = usize::try_from(frame.try_get_i16()?).unwrap_or(0);
        if frame.len() < name {
            return Err(Malformed("it ends within its header".to_owned()));
        }
        frame.advance(name);
        let request_size = frame.len();
        let body = match message::VERSIONS.contains(&version) {
            true => {
                let letter = Letter::decode(key, version, frame)?;
                letter.check()?;
                self.note_request(&letter);
                let refusal = match self.refusal(&letter) {
                    None => self.check_sender(&letter).await.err(),
                    refusal => refusal,
                };
                let answer = match refusal {
                    Some(why) => {
                        self.tell_of_refusal(&letter, &why);
                        Answer::Refused(why)
                    }
                    None => self.reply(letter).await,
                };
                let reply = Reply {
                    sender: self.shared.node_id,
                    cluster_id: self.cluster_id(),
                    identities: Some(self.identities()),
                    answer,
                };
                reply.encode(version)
            }
            // The sender asks again in one of these.
            false => message::known_versions().freeze(),
        };
        self.monitor().served(request_size, body.len());
        let mut frame = BytesMut::with_capacity(8 + body.len());
        frame.put_u32(u32::try_from(4 + body.len()).unwrap_or(u32::MAX));
        frame.put_i32(correlation_id);
        frame.put(body);
        Ok(frame.freeze())
    }

    /// Some of a frame has arrived, and not all of it. If it is the leader's, the leader is not silent.
    pub fn receive_part(&self, part: &[u8]) {
        let Some(member) = self.member().filter(|_| !self.is_disk_hung()) else {
            return;
        };
        let (vote, sender) = (member.vote(), message::leader_that_sends(part));
        if vote.committed && sender.is_some() && vote.leader_id.voted_for == sender {
            self.heard(&vote);
        }
    }

    /// Why this letter is not for this node.
    pub(super) fn refusal(&self, letter: &Letter) -> Option<String> {
        let shared = &self.shared;
        let ours = shared.cluster_id.get().map_or("", String::as_str);
        let theirs = &letter.cluster_id;
        let (id, roster) = (shared.node_id, self.roster());
        let is_static = !letter.is_dynamic && !roster.is_dynamic;
        if self.is_disk_hung() {
            return Some(format!("the metadata directory of node {id} hangs"));
        }
        if !ours.is_empty() && !theirs.is_empty() && ours != theirs {
            return Some(format!(
                "node {id} belongs to the cluster {ours}, and node {} to {theirs}",
                letter.sender
            ));
        }
        if is_static && !letter.voters.iter().eq(&roster.voters()) {
            return Some(format!(
                "controller.quorum.voters names the nodes {:?} on node {id}, and {:?} on node {}: it must be the same \
                 everywhere",
                roster.voters(),
                letter.voters,
                letter.sender
            ));
        }
        let (sender, recipient) = (letter.sender, letter.recipient);
        if recipient != id {
            return Some(format!(
                "this is node {id}, and not node {recipient}: its node.id is wrong, or the address of node {recipient} in \
                 controller.quorum.voters on node {sender}"
            ));
        }
        if sender == id || is_static && !roster.is_voter(sender) {
            return Some(format!(
                "this is node {id}, as the sender says it is: each node of controller.quorum.voters has a node.id of its own"
            ));
        }
        (letter.request.needs_cluster() && (ours.is_empty() || theirs.is_empty()))
            .then(|| "it is not known yet which cluster this is".to_owned())
    }

    /// Learns from the letter which journals vote. An error says why it counts for nothing.
    async fn check_sender(&self, letter: &Letter) -> Result<(), String> {
        let identities = letter.identities.as_ref();
        let is_of_cluster = !letter.cluster_id.is_empty() && letter.cluster_id == self.cluster_id();
        self.meet(letter.sender, identities.filter(|_| is_of_cluster))
            .await?;
        let by_older_leader = identities.is_none() && matches!(letter.request, Request::Append(_));
        self.enter_itself(by_older_leader)
            .await
            .map_err(|err| err.to_string())
    }

    async fn reply(&self, letter: Letter) -> Answer {
        let place = self.place().clone();
        let refused = |why: &str| Answer::Refused(why.to_owned());
        match (place, letter.request) {
            (Place::Left, _) => refused("it is stopping"),
            (place, Request::Describe { with_log }) => match self.state(place, with_log).await {
                Ok(state) => Answer::Describe(Description {
                    directory: self.directory(),
                    state,
                }),
                Err(err) => Answer::Refused(err.to_string()),
            },
            (Place::Member(member), request) => {
                self.reply_as_member(member, letter.sender, request).await
            }
            (Place::Alone(status), Request::Ask(_)) => Answer::Ask(status),
            (place, Request::Ask(_)) => Answer::Ask(VoterStatus {
                knows_log: matches!(place, Place::Empty),
                ..VoterStatus::default()
            }),
            (Place::Waiting(waiting), request) => {
                let response = waiting.reply(letter.sender, request).await;
                response.unwrap_or_else(|err| Answer::Refused(err.to_string()))
            }
            (Place::Observer, Request::Append(request)) => {
                // As a voter, this id has made promises on another disk.
                let is_voter = letter.voters.contains(&self.node_id());
                if let Some(committed) = request.leader_commit.filter(|_| !is_voter) {
                    let term = request.vote.leader_id.term;
                    self.shared.invited.send_replace(Some((term, committed)));
                }
                refused("it has no log yet")
            }
            (Place::Empty | Place::Observer, _) => refused("it has no log yet"),
            (Place::Starting | Place::Alone(_), _) => refused("it is starting"),
        }
    }

    async fn state(&self, place: Place, with_log: bool) -> Result<State, Error> {
        Ok(match place {
            Place::Observer => State::Observer,
            Place::Waiting(waiting) => {
                match blocking(move || Ok(waiting.inherited.vote_state())).await? {
                    Some((term, position)) => State::Waiting { term, position },
                    None => State::Unavailable,
                }
            }
            Place::Member(Member { log, .. }) if !self.is_superseded() => {
                let roster = self.roster();
                let last = log.last().filter(|_| with_log && log.missing().is_none());
                let read = move |last| {
                    blocking(move || {
                        // The position first: `last` must not be behind it.
                        let (position, base) = (log.position()?, log.base());
                        let last = log.last().unwrap_or(last);
                        Ok(Box::new(MemberLog {
                            last,
                            position,
                            base,
                        }))
                    })
                };
                State::Member {
                    voters: roster.is_dynamic.then(|| Vec::from_iter(roster.voters())),
                    log: match last {
                        Some(last) => Some(read(last).await?),
                        None => None,
                    },
                }
            }
            _ => State::Unavailable,
        })
    }

    async fn reply_as_member(&self, member: Member, sender: NodeId, request: Request) -> Answer {
        let own = self.term(&member);
        if let Some(term) = request.term()
            && !rules::is_within_reach(own, term)
        {
            return Answer::Refused(format!(
                "epoch {term} is too far from {own}, the last one known here"
            ));
        }
        match request {
            Request::Ask(bid) => Answer::Ask(self.stand(&member, bid).await),
            Request::Vote(request) => self.vote(&member, request).await,
            Request::Append(request) => self.append(&member, sender, request).await,
            Request::Resign { term } => {
                self.note_resignation(&member, sender, term);
                Answer::Done
            }
            Request::Snapshot(piece) if piece.vote.committed => {
                if let Some(refused) = self.hear(&member, sender, &piece.vote) {
                    return refused;
                }
                let applied = member.raft.metrics().borrow().last_applied;
                match piece.vote < member.vote() {
                    true => Answer::Snapshot(member.vote()),
                    false
                        if applied
                            .is_some_and(|it| piece.last.index <= it.index && it < piece.last) =>
                    {
                        self.contradicted(&member, sender)
                    }
                    false => member.reception.take(&member.raft, piece).await,
                }
            }
            Request::Describe { .. } | Request::Claim { .. } | Request::Snapshot(_) => {
                Answer::Refused("it has taken over already".to_owned())
            }
        }
    }

    pub(super) async fn stand(&self, member: &Member, bid: Option<Bid>) -> VoterStatus {
        let (last, missing) = (member.log.last(), member.log.missing());
        let yields = bid.is_some_and(|bid| self.is_free(member) && last.max(missing) <= bid.last);
        // A pre-vote changes nothing here. The vote itself will cost a term, if it has to end a leader's lease first.
        let term = self.term(member) + u64::from(yields && member.vote().committed);
        if self.has_been_elected(member) {
            // Whoever asks may have been away, and hears now that this node leads.
            let _ = member.raft.trigger().heartbeat().await;
        }
        VoterStatus {
            knows_log: true,
            term,
            last,
            missing,
            leader: self.leader_of(member),
            yields,
        }
    }

    /// May this node vote for another one?
    fn is_free(&self, member: &Member) -> bool {
        self.leader_of(member).is_none()
            && !self.has_been_elected(member)
            && self.promised().is_zero()
    }

    async fn vote(&self, member: &Member, request: VoteRequest<NodeId>) -> Answer {
        if request.last_log_id < member.log.missing() {
            return Answer::Refused(
                "its log was lost, and it votes only for a controller that has all of it"
                    .to_owned(),
            );
        }
        // The candidate has a majority of pre-votes, and has left a term free for this.
        let ends_lease = member.vote().committed
            && !self.has_been_elected(member)
            && self.term(member) + 1 < request.vote.leader_id.term
            && member.log.last() <= request.last_log_id;
        if ends_lease {
            self.vote_for_itself(member).await;
        }
        match member.raft.vote(request).await {
            Ok(response) => {
                if response.vote_granted {
                    self.hearing().voted = Some(Instant::now());
                }
                Answer::Vote(response)
            }
            Err(_) => Answer::Refused("it has stopped".to_owned()),
        }
    }

    async fn append(
        &self,
        member: &Member,
        sender: NodeId,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Answer {
        request.leader_commit = rules::agreed(&request);
        let vote = request.vote;
        if let Some(refused) = self.hear(member, sender, &vote) {
            return refused;
        }
        let is_heartbeat = request.entries.is_empty() && request.prev_log_id.is_none();
        if is_heartbeat && vote == member.vote() {
            // Raft may be waiting for the disk.
            return Answer::Append(AppendEntriesResponse::Success);
        }
        // A leader of an earlier term may have other entries, and hears of its successor from Raft.
        let ids = request.entries.iter().map(|entry| entry.log_id);
        if self.term(member) <= vote.leader_id.term
            && let Some(index) = member
                .log
                .first_conflict(request.prev_log_id.into_iter().chain(ids))
            && let Ok(Some(committed)) = member.raft.with_raft_state(|it| it.committed).await
            && index <= committed.index
        {
            return self.contradicted(member, sender);
        }
        // Raft takes entries with one id for equal. They are not if restored voters have elected a leader in a term that has had one.
        if request
            .entries
            .first()
            .is_some_and(|it| Some(it.log_id) <= member.log.last())
        {
            let (log, entries) = (member.log.clone(), request.entries.clone());
            if let Ok(true) = blocking(move || log.has_other_records(&entries)).await {
                return self.contradicted(member, sender);
            }
        }
        match member.raft.append_entries(request).await {
            Ok(response) => {
                if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                    // What took long to write was no silence.
                    self.heard(&vote);
                }
                Answer::Append(response)
            }
            Err(_) => Answer::Refused("it has stopped".to_owned()),
        }
    }

    /// Stops this node, which can never follow `leader`.
    fn contradicted(&self, member: &Member, leader: NodeId) -> Answer {
        member.log.fail(format!(
            "the cluster's metadata has gone backwards: the active controller {leader} lacks changes that this node has, as after a \
             restore from older backups. This node stops, and has deleted nothing. Stop all controllers, keep their metadata folders, and \
             run `sordini metadata recover`: see docs/recovery.md"
        ));
        Answer::Refused("it has committed other entries".to_owned())
    }

    /// Somebody says that it leads. Of two that say so in the same term Raft would panic.
    fn hear(&self, member: &Member, sender: NodeId, vote: &Vote) -> Option<Answer> {
        let known = member.vote();
        if known.committed
            && known.leader_id.term == vote.leader_id.term
            && known.leader_id.voted_for != Some(sender)
        {
            return Some(Answer::Refused(format!(
                "node {} leads in epoch {}",
                known.leader_id.voted_for.unwrap_or(-1),
                known.leader_id.term
            )));
        }
        if known.leader_id.term <= vote.leader_id.term {
            self.heard(vote);
        }
        None
    }
}

impl Waiting {
    /// Takes part in a take-over. Raft's requests are refused until this node has a journal.
    async fn reply(self, sender: NodeId, request: Request) -> Result<Answer, Error> {
        let inherited = self.inherited;
        let response = match request {
            Request::Claim { term, position } => {
                let is_granted = blocking(move || inherited.vote(term, sender, position)).await?;
                is_granted.then_some(Answer::Done)
            }
            Request::Snapshot(piece) if !piece.vote.committed => {
                let vote = piece.vote;
                let checkpoint = match self.reception.receive(piece).await {
                    Ok(checkpoint) => checkpoint,
                    Err(response) => return Ok(response),
                };
                let accept = move || inherited.accept(vote.leader_id.term, sender, &checkpoint);
                blocking(accept).await?.then_some(Answer::Snapshot(vote))
            }
            _ => None,
        };
        let why =
            "it has Apache Kafka's metadata log, and waits for a take-over that has all of it";
        Ok(response.unwrap_or_else(|| Answer::Refused(why.to_owned())))
    }
}
