//! What the leader says while it has nothing to append, and while an append is on its way.
//!
//! Raft sends a voter one request at a time, and none while it waits for its own disk. A large decision can take longer on a
//! slow link or disk than voters wait for a silent leader. So a voter that has not answered lately hears of the leader on
//! another connection, and answers without asking Raft, which may wait for the disk as well.
//!
//! A leader that cannot decide anything falls silent, so that the others elect another one. Raft itself would have it go on.
//!
//! A leader cannot decide if its disk hangs, or if no majority responds to it.

use std::{io, time::Duration};

use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
};
use tokio::{task::JoinSet, time::Instant};
use tracing::error;

use super::{
    Member, Voters,
    lanes::Line,
    message::{Answer, Request},
};
use crate::quorum::types::{NodeId, TypeConfig, Vote};

const LOG: &str = "sordini_replication::controller::voters::heartbeats";

/// An append is given time for the slowest link and disk that a quorum can work with.
const BYTES_PER_SECOND: usize = 64 << 10;

/// How long an append may take whatever its size, in time-outs of a silent leader: a disk can stall.
const STALL: u32 = 5;

/// Sends heartbeats whenever this node leads, for as long as Raft runs.
pub(super) async fn run(voters: Voters, member: Member) {
    tokio::select! {
        () = beat(&voters, &member) => (),
        () = reassure_all(&voters, &member) => (),
    }
}

async fn beat(voters: &Voters, member: &Member) {
    let mut was_stalled = false;
    while voters.elected(member).await.is_some() {
        let is_stalled = voters.is_stalled(member);
        if is_stalled && !was_stalled {
            error!(
                target: LOG,
                waited_ms = member.log.waited().as_millis(),
                "the disk of the metadata log does not answer: this controller leaves the lead to another one"
            );
        }
        was_stalled = is_stalled;
        // Raft's own heartbeats also tell what is agreed on, and find out what a voter has lost.
        if !is_stalled && member.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        tokio::time::sleep(voters.heartbeat_interval()).await;
    }
}

async fn reassure_all(voters: &Voters, member: &Member) {
    let mut rosters = voters.watch_roster();
    loop {
        let tasks = voters.others().into_iter();
        let _tasks: JoinSet<()> = tasks
            .map(|id| reassure(voters.clone(), member.clone(), id))
            .collect();
        if rosters.changed().await.is_err() {
            return;
        }
    }
}

/// Tells a voter again and again who leads.
async fn reassure(voters: Voters, member: Member, id: NodeId) {
    let mut line = None;
    while let Some(vote) = voters.elected(&member).await {
        // Halfway between Raft's own heartbeats, so that a voter can tell sooner that one is overdue.
        let answered = voters.progress(id).answered;
        let due = answered.map(|at| at + voters.heartbeat_interval() / 2);
        if let Some(due) = due.filter(|due| Instant::now() < *due) {
            tokio::time::sleep_until(due).await;
            continue;
        }
        if voters.may_lead(&member, id) {
            line = voters.tell_of_leader(line.take(), id, vote).await.ok();
        }
        // Without a pause, if that has found Apache Kafka: its broker waits for a leader.
        voters.lead_kafka(&member, id, vote.leader_id.term).await;
        tokio::time::sleep(voters.heartbeat_interval()).await;
    }
}

impl Voters {
    fn heartbeat_interval(&self) -> Duration {
        self.timeouts().fetch / 5
    }

    /// Has this node waited for its disk for longer than a leader may?
    pub(super) fn is_stalled(&self, member: &Member) -> bool {
        self.is_disk_hung() || self.timeouts().fetch * STALL <= member.log.waited()
    }

    /// May this node speak to a voter as its leader now? Without a majority it only tries those who have not answered lately.
    /// Its last followers then hear of it so seldom that they vote for others.
    pub(super) fn may_lead(&self, member: &Member, id: NodeId) -> bool {
        !self.is_stalled(member) && (self.is_heard() || !self.has_answered(id))
    }

    /// Has a majority answered this node lately, with votes or as its followers?
    pub(super) fn is_heard(&self) -> bool {
        self.roster()
            .is_majority(|id| id == self.node_id() || self.has_answered(id))
    }

    /// Can nothing be decided that this node does not know? That holds for one of two voters, unless it has accepted an entry of the other
    /// whose commit it has not heard of.
    #[doc(hidden)]
    pub fn knows_all_decisions(&self) -> bool {
        let own = self.node_id();
        let is_needed = self.has_vote() && !self.roster().is_majority(|id| id != own);
        let member = self.member().filter(|_| is_needed && !self.is_disk_hung());
        member.is_some_and(|it| {
            let applied = it.raft.metrics().borrow().last_applied;
            self.has_been_elected(&it) || it.log.last() <= applied
        })
    }

    /// "Lately" is longer than a voter waits for a silent leader.
    fn has_answered(&self, id: NodeId) -> bool {
        let answered = self.progress(id).answered;
        answered.is_some_and(|at| at.elapsed() < self.timeouts().fetch.mul_f32(1.5))
    }

    /// Waits until this node has been elected, and returns by which vote. `None` if Raft has ended.
    async fn elected(&self, member: &Member) -> Option<Vote> {
        let mut changes = member.raft.server_metrics();
        loop {
            let vote = member.vote();
            if vote.committed && vote.leader_id.voted_for == Some(self.node_id()) {
                return Some(vote);
            }
            changes.changed().await.ok()?;
        }
    }

    /// Returns the connection, for the next time.
    async fn tell_of_leader(&self, line: Option<Line>, id: NodeId, vote: Vote) -> io::Result<Line> {
        let (lane, fetch_timeout) = (self.lane(id)?, self.timeouts().fetch);
        let request = Request::Append(AppendEntriesRequest {
            vote,
            prev_log_id: None,
            leader_commit: None,
            entries: Vec::new(),
        });
        let telling = async {
            let sent = Instant::now();
            let mut line = match line.and_then(|mut it| it.is_usable().then_some(it)) {
                Some(line) => line,
                None => lane.connect(fetch_timeout).await?,
            };
            let reply = self.ask_on(&mut line, id, request).await?;
            // Raft learns of another leader from the answer to its own request.
            if reply.answer == Answer::Append(AppendEntriesResponse::Success) {
                lane.note_answer(sent);
            }
            Ok(line)
        };
        tokio::time::timeout(fetch_timeout, telling).await?
    }

    /// How long a voter may take to append.
    pub(super) fn patience_for(&self, request: &AppendEntriesRequest<TypeConfig>) -> Duration {
        let fetch = self.timeouts().fetch;
        if request.entries.is_empty() {
            return fetch;
        }
        let sizes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(batches) => batches.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        });
        let size: usize = sizes.sum();
        fetch * STALL + Duration::from_secs((size / BYTES_PER_SECOND) as u64)
    }

    /// Returns when a voter has not answered for some time, though it could have heard of this leader.
    pub(super) async fn silence_of(&self, id: NodeId) {
        let (since, max) = (Instant::now(), self.timeouts().fetch * 2);
        loop {
            let answered = self.progress(id).answered;
            let silent = answered.map_or(since, |at| at.max(since)).elapsed();
            if max <= silent {
                return;
            }
            tokio::time::sleep(max - silent).await;
        }
    }
}
