//! Notices that the leader has gone, and has the next one elected.
//!
//! - **A leader's process that has ended is noticed at once.** Every voter holds a connection to the leader. When it ends,
//!   the voter connects again. If that is refused, or another process answers that does not lead, the leader has gone.
//! - A leader that falls silent has gone after `controller.quorum.fetch.timeout.ms`. If the operator has set no timeout, a voter
//!   probes a leader whose heartbeat is overdue, and gives it up sooner if the probe gets no response either.
//! - A voter asks the others for pre-votes, which change nothing. A new term begins only if a majority has lost the leader too,
//!   and would vote for it. So a minority that is cut off does not disturb the others when it comes back.
//! - All voters notice at the same time. The one with the lowest id goes first, the others a moment later if it has not
//!   been elected.
//! - For a while after it has heard a leader, Raft votes for nobody else. A voter that is asked for its vote ends that lease by
//!   a term in which it votes for itself and asks nobody. Its pre-vote names that term, and the candidate goes beyond it.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

use network::{clock, task};
use tokio::{task::JoinSet, time::Instant};
use tracing::{info, warn};

use super::{
    Leader, Member, Refusals, Voters,
    message::{Answer, Bid, Request, VoterStatus},
    rules,
};
use crate::{
    quorum::types::{NodeId, Vote},
    wait::{LOOK_INTERVAL_MS, Wait},
};

const LOG: &str = "sordini_replication::controller::voters::campaign";

/// How much later than the one before it a voter goes.
const STEP: Duration = Duration::from_millis(25);

/// The first pause after an election that came to nothing; it doubles.
const PAUSE: Duration = Duration::from_millis(5);

/// How long a process may take to answer when the leader's connection has ended.
const PROBE_MAX: Duration = Duration::from_millis(500);

/// A leader's heartbeat is overdue after this time. By default there is one every 200 ms.
const OVERDUE: Duration = Duration::from_millis(275);

/// How long an overdue leader may take to respond to a probe. It outlasts a pause of half a second.
const RESPONSE_MAX_MS: i64 = 700;

/// After so many tries a voter fetches the metadata from a leader that others know. That leader may have removed it, or may not have
/// its address.
const TRIES_UNTIL_OBSERVING: u32 = 3;

/// How long the first pre-vote waits for the leader that was lost; it doubles.
const LOST_LEADER_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs for as long as Raft does.
pub(super) async fn run(voters: Voters, member: Member) {
    let mut changes = member.raft.server_metrics();
    let mut leaders = voters.watch_leader();
    let mut rosters = voters.watch_roster();
    let mut tries = 0;
    while voters.member().is_some() {
        changes.borrow_and_update();
        rosters.mark_unchanged();
        let is_voter = voters.has_vote();
        let (term, leader) = (voters.term(&member), voters.leader_of(&member));
        voters.tell(leader, term);
        leaders.borrow_and_update();
        if leader.is_none() && !voters.has_been_elected(&member) && is_voter {
            if !voters.campaign(&member, tries).await {
                return;
            }
            tries = tries.saturating_add(1);
            continue;
        }
        tries = 0;
        // The leader may be a voter of which this node has not heard yet.
        let is_unknown = leader.is_some_and(|id| !voters.roster().addresses.contains_key(&id));
        // A leader that has lost its majority to Apache Kafka never hears of its successor from Raft.
        let is_outnumbered = leader.is_none() && voters.ids().any(|id| voters.is_kafka(id));
        voters.observe(!is_voter || is_unknown || is_outnumbered);
        voters.hearing().voted = None;
        let other = leader.filter(|id| *id != voters.node_id());
        let gone = async {
            match other {
                // From time to time it is looked whether a majority still answers this node.
                None => tokio::time::sleep(voters.timeouts().fetch / 4).await,
                Some(id) => {
                    let why = tokio::select! {
                        () = voters.silence(voters.timeouts().fetch) => "is silent",
                        () = voters.unresponsive(id) => "is silent, and does not respond to a probe",
                        () = voters.end_of_process(id, PROBE_MAX) => "has gone",
                    };
                    voters.lose(term);
                    // The leader does not speak to a node that was removed.
                    let Some(address) = voters.address_of(id).filter(|_| is_voter) else {
                        return;
                    };
                    warn!(
                        target: LOG,
                        leader = id,
                        epoch = term,
                        "the active controller, at {address}, {why}"
                    );
                }
            }
        };
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            _ = leaders.changed() => (),
            _ = rosters.changed() => (),
            () = gone => (),
        }
    }
}

impl Voters {
    /// Lets everybody know who leads.
    fn tell(&self, id: Option<NodeId>, term: u64) {
        let epoch = i32::try_from(term).unwrap_or(i32::MAX);
        let told = Leader { id, epoch };
        let is_news = self.shared.leader.send_if_modified(|leader| {
            let is_news = *leader != told;
            *leader = told;
            is_news
        });
        match id {
            Some(id) if is_news => info!(target: LOG, epoch, "node {id} is the active controller"),
            _ => (),
        }
    }

    /// Returns when the leader has said nothing for `max`.
    async fn silence(&self, max: Duration) {
        loop {
            let silent = self.hearing().at.elapsed();
            if max <= silent {
                return;
            }
            tokio::time::sleep(max - silent).await;
        }
    }

    /// Returns when the leader is overdue, and has not responded to a probe in time. Any response will do: a leader that has a longer
    /// heartbeat interval, or that waits for its disk, gets the whole fetch timeout.
    async fn unresponsive(&self, leader: NodeId) {
        if !self.shared.probes_leader.load(Relaxed) {
            return std::future::pending().await;
        }
        loop {
            self.silence(OVERDUE).await;
            let heard_at = self.hearing().at;
            let stays_silent = async {
                let mut wait = Wait::begin(clock::steady_now());
                while wait.look(clock::steady_now()) < RESPONSE_MAX_MS
                    && self.hearing().at == heard_at
                {
                    tokio::time::sleep(Duration::from_millis(LOOK_INTERVAL_MS)).await;
                }
                self.hearing().at == heard_at
            };
            tokio::select! {
                biased;
                Ok(_) = self.ask(leader, Request::Ask(None), self.timeouts().fetch) => tokio::time::sleep(OVERDUE).await,
                is_silent = stays_silent => if is_silent { return },
            }
        }
    }

    fn lose(&self, term: u64) {
        self.hearing().lost = term;
    }

    /// Gives up the lead, so that another voter is elected at once. This node is no candidate for a while.
    pub(crate) async fn resign(&self) {
        let Some(member) = self.member() else { return };
        self.hearing().resigned_at = Some(Instant::now());
        self.step_down(&member, self.term(&member) + 1).await;
    }

    /// Has Raft go on in the term `next`, in which this node does not lead, and tells the others.
    pub(super) async fn step_down(&self, member: &Member, next: u64) {
        let (term, election) = (self.term(member), self.timeouts().election);
        let mut changes = member.raft.server_metrics();
        self.shared.leads_from.fetch_max(next, Relaxed);
        // Raft hears of the term in the response to its next request.
        let _ = member.raft.trigger().heartbeat().await;
        let has_left =
            async { while self.term(member) < next && changes.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(election, has_left).await;
        for id in self.others() {
            let voters = self.clone();
            // A voter that misses it finds the leader silent.
            task::spawn(async move { voters.ask(id, Request::Resign { term }, election).await });
        }
    }

    pub(super) fn note_resignation(&self, member: &Member, sender: NodeId, term: u64) {
        if member.vote() == Vote::new_committed(term, sender) {
            self.hearing().resigned = term;
            self.shared.leader.send_modify(|_| ());
        }
    }

    /// For how long this node leaves the lead to the others.
    fn abstains(&self) -> Duration {
        let (resigned_at, election) = (self.hearing().resigned_at, self.timeouts().election);
        resigned_at.map_or(Duration::ZERO, |at| election.saturating_sub(at.elapsed()))
    }

    /// One try to be elected. Returns when there is a leader, or when it is time for the next try; `false` when Raft has
    /// ended.
    async fn campaign(&self, member: &Member, tries: u32) -> bool {
        let election = self.timeouts().election;
        let pause = self.pause(tries).max(self.promised()).max(self.abstains());
        match self.led(member, pause).await {
            Outcome::Led => return true,
            Outcome::Ended => return false,
            Outcome::Nobody => (),
        }
        // A leader that there is speaks up when it is asked.
        let found = tokio::select! {
            found = self.find_majority(member, tries) => found,
            // Another one is quicker.
            led = self.led(member, election) => return led != Outcome::Ended,
        };
        let Some(highest) = found.filter(|_| member.log.missing().is_none()) else {
            return true;
        };
        self.shared.bids_from.store(highest + 1, Relaxed);
        self.hearing().voted = Some(Instant::now());
        while self.term(member) <= highest {
            if !self.vote_for_itself(member).await {
                break;
            }
        }
        let own = self.term(member);
        let mut refusals = self.shared.refusals.subscribe();
        let is_lost = |refusals: &Refusals| {
            own <= refusals.term && !self.roster().is_majority(|id| !refusals.ids.contains(&id))
        };
        let led = tokio::select! {
            led = self.led(member, election) => led,
            _ = refusals.wait_for(is_lost) => Outcome::Nobody,
        };
        self.shared.bids_from.store(u64::MAX, Relaxed);
        if led == Outcome::Nobody {
            self.hearing().voted = None;
        }
        led != Outcome::Ended
    }

    /// How long a voter waits before it goes.
    fn pause(&self, tries: u32) -> Duration {
        let before = self.ids().take_while(|id| *id < self.node_id()).count();
        let rank = u32::try_from(before).unwrap_or(u32::MAX);
        let pause = match tries {
            0 => STEP.saturating_mul(rank),
            // Two that have gone at the same time do not do so again.
            tries => {
                let pause = PAUSE.saturating_mul(2u32.saturating_pow(tries));
                pause.saturating_add(pause.saturating_mul(rank) / 5)
            }
        };
        pause.min(self.timeouts().backoff_max)
    }

    /// For how long this node waits for somebody to be elected whom it has voted for.
    pub(super) fn promised(&self) -> Duration {
        let voted = self.hearing().voted;
        let election = self.timeouts().election;
        voted.map_or(Duration::ZERO, |at| election.saturating_sub(at.elapsed()))
    }

    /// Waits until somebody leads, but no longer than this.
    async fn led(&self, member: &Member, time: Duration) -> Outcome {
        let mut changes = member.raft.server_metrics();
        let mut leaders = self.watch_leader();
        let led = async {
            while self.leader_of(member).is_none() {
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return Outcome::Ended },
                    _ = leaders.changed() => (),
                }
            }
            Outcome::Led
        };
        tokio::time::timeout(time, led)
            .await
            .unwrap_or(Outcome::Nobody)
    }

    /// Begins a term with a vote for this node. `false` if that cannot be.
    pub(super) async fn vote_for_itself(&self, member: &Member) -> bool {
        let mut changes = member.raft.server_metrics();
        let before = self.term(member);
        if member.raft.trigger().elect().await.is_err() {
            return false;
        }
        let voted =
            async { while self.term(member) == before && changes.changed().await.is_ok() {} };
        let election = self.timeouts().election;
        tokio::time::timeout(election, voted).await.is_ok() && before < self.term(member)
    }

    /// The highest term among the voters that would vote for this one, if they are a majority with it.
    async fn find_majority(&self, member: &Member, tries: u32) -> Option<u64> {
        let bid = Bid {
            last: member.log.last(),
        };
        let (vote, election) = (member.vote(), self.timeouts().election);
        let lost = vote.leader_id.voted_for.filter(|_| vote.committed);
        let mut asked = JoinSet::new();
        for id in self.others() {
            let voters = self.clone();
            // The others may refuse because they notice the silence a moment later. The next try must not wait for the silent node.
            let timeout = match lost == Some(id) {
                true => {
                    election.min(LOST_LEADER_TIMEOUT.saturating_mul(2u32.saturating_pow(tries)))
                }
                false => election,
            };
            asked
                .spawn(async move { (id, voters.ask(id, Request::Ask(Some(bid)), timeout).await) });
        }
        let (mut yielding, mut highest) = (BTreeSet::from([self.node_id()]), self.term(member));
        while !self.roster().is_majority(|id| yielding.contains(&id)) {
            let Ok((id, reply)) = asked.join_next().await? else {
                continue;
            };
            let status = match reply.map(|it| it.answer) {
                Ok(Answer::Ask(status)) => status,
                _ => VoterStatus::default(),
            };
            if self.is_kafka(id) || status.leader.is_some() && TRIES_UNTIL_OBSERVING <= tries {
                self.observe(true);
            }
            if status.yields && rules::is_within_reach(self.term(member), status.term) {
                yielding.insert(id);
                highest = highest.max(status.term);
            }
        }
        Some(highest)
    }
}

/// What has become of waiting for a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Led,
    Nobody,
    /// Raft has.
    Ended,
}
