//! The voters of the controllers' quorum, this node among them: what they ask of each other, and who leads.
//!
//! ```text
//! message     requests and answers as bytes                                    (pure)
//! rules       what Raft takes for granted of a request, and who may lead       (pure)
//! roster      the nodes of the quorum and their addresses                      (pure)
//! lanes       connections to the other voters, and Raft's requests on them
//! serving     the responses to their requests
//! credentials whose messages count: no disk that has been replaced
//! joining     how a node begins that has no log: with the others, or after them
//! campaign    notices that the leader has gone, and has the next one elected
//! heartbeats  the leader is heard, also while a large append is under way
//! kafka       voters that Apache Kafka runs
//! reception   a checkpoint comes in pieces
//! waiting     says in the log why nobody leads
//! ```
//!
//! - Raft's terms are leader epochs.
//! - A voter is spoken to on its controllers' listener, which hands what comes under our keys to [`Voters::handle`].
//! - A quorum of one talks to nobody and has no timers, until a node is added.

mod campaign;
mod credentials;
mod heartbeats;
mod joining;
mod kafka;
mod lanes;
mod message;
mod reception;
mod roster;
mod rules;
mod serving;
#[cfg(test)]
mod tests;
mod waiting;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use network::{stream::Security, task};
use protocol::{program::Part, records::control::VoterNode};
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;

pub use self::message::Malformed;
#[cfg(test)]
pub(crate) use self::message::MemberLog;
use cluster::ClusterImage;
use network::mutex::lock;

use self::{
    credentials::Credentials,
    lanes::Lane,
    message::{Letter, Request, VoterStatus},
    reception::Reception,
};
pub(crate) use self::{
    lanes::Progress,
    message::{Description, ENTRIES_MAX, State, VOTERS_MAX},
    roster::{Roster, address_of},
};
use super::{
    log::RaftLog,
    migration::inherited::Inherited,
    types::{LogId, Membership, NodeId, Raft, Vote},
};
use crate::{
    error::Error,
    metadata::{Images, Monitor, Observed, log::MetadataLog},
};

/// The API keys under which voters talk to each other. Apache Kafka's are far below.
pub const KEYS: RangeInclusive<i16> = message::ASK..=message::SNAPSHOT;

#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// `controller.quorum.election.timeout.ms`: how long an election may take before there is another.
    pub election: Duration,
    /// `controller.quorum.fetch.timeout.ms`: how long a leader may be silent before there is an election.
    pub fetch: Duration,
    /// `controller.quorum.election.backoff.max.ms`: the longest pause after an election without an outcome.
    pub backoff_max: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            election: Duration::from_secs(1),
            fetch: Duration::from_secs(2),
            backoff_max: Duration::from_secs(1),
        }
    }
}

/// The leader of the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leader {
    pub id: Option<i32>,
    pub epoch: i32,
}

/// How a controller finds its quorum.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    pub node_id: i32,
    /// `None` until the other controllers have told it.
    pub cluster_id: Option<String>,
    /// `controller.quorum.voters`, as `host:port`. If there are any, this node is among them.
    pub voters: BTreeMap<i32, String>,
    /// The voters with which a dynamic quorum begins. Without these and `voters`, a node that has no metadata is an observer.
    pub initial: Vec<VoterNode>,
    /// `controller.quorum.bootstrap.servers`
    pub bootstrap_servers: Vec<String>,
    /// The first of `controller.listener.names`. Without one, the first endpoint of each voter is used.
    pub listener: Option<String>,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
    pub timeouts: Timeouts,
}

/// This node's place among the voters; clones are the same.
#[derive(Clone)]
pub struct Voters {
    shared: Arc<Shared>,
}

struct Shared {
    node_id: NodeId,
    settings: Settings,
    security: Security,
    probes_leader: AtomicBool,
    /// A thread may be stuck with the lock of the journal.
    is_disk_hung: AtomicBool,
    cluster_id: OnceLock<String>,
    directory: OnceLock<Uuid>,
    credentials: Credentials,
    roster: watch::Sender<Arc<Roster>>,
    /// The quorum has other nodes, or has had some since this process started.
    are_several: watch::Sender<bool>,
    /// The ways to the other nodes.
    lanes: Mutex<BTreeMap<NodeId, Arc<Lane>>>,
    place: Mutex<Place>,
    hearing: Mutex<Hearing>,
    leader: watch::Sender<Leader>,
    /// Raft does not bring the metadata here, so that it is to be fetched.
    observes: watch::Sender<bool>,
    observed: watch::Sender<Option<Observed>>,
    /// The leader of this term sends its log to this observer, and has committed this entry.
    invited: watch::Sender<Option<(u64, LogId)>>,
    /// The first term in which this node wants votes. In those before it only votes for itself.
    bids_from: AtomicU64,
    /// This node leads in no term before this one.
    leads_from: AtomicU64,
    refusals: watch::Sender<Refusals>,
    /// What others have refused, so that it is logged once.
    complaints: Mutex<BTreeSet<String>>,
    has_left: watch::Sender<bool>,
    monitor: Monitor,
}

/// What this node can say to the others.
#[derive(Clone)]
enum Place {
    /// It has not looked into its directory yet.
    Starting,
    /// It has no log, and is one of the voters that it knows.
    Empty,
    /// It has no log, and no vote.
    Observer,
    /// It was the only voter, and waits for the others.
    Alone(VoterStatus),
    Waiting(Waiting),
    Member(Member),
    Left,
}

/// What a voter with Apache Kafka's log answers from.
#[derive(Clone)]
struct Waiting {
    inherited: Arc<Inherited>,
    reception: Arc<Reception>,
}

/// What a voter with a log answers from.
#[derive(Clone)]
struct Member {
    raft: Raft,
    images: Arc<Images>,
    reception: Arc<Reception>,
    /// Last, because a stop waits until it is dropped.
    log: RaftLog,
}

impl Refusals {
    fn add(&mut self, term: u64, id: NodeId) {
        if self.term != term {
            self.term = term;
            self.ids.clear();
        }
        self.ids.insert(id);
    }
}

impl Member {
    fn vote(&self) -> Vote {
        self.log.vote().unwrap_or_default()
    }
}

/// What is heard of who leads, or may lead next.
struct Hearing {
    /// When a leader was heard last.
    at: Instant,
    /// The term whose leader has gone, or has fallen silent.
    lost: u64,
    /// When this node has voted for somebody who has not been heard as the leader yet.
    voted: Option<Instant>,
    /// The last term whose leader has resigned. A heartbeat of it may still be on its way.
    resigned: u64,
    /// When this node has resigned itself.
    resigned_at: Option<Instant>,
    /// Apache Kafka's controllers have elected a leader since a leader of this program was heard.
    is_superseded: bool,
}

/// The voters that have refused to vote for this node in a term, or have not answered.
#[derive(Debug, Default)]
struct Refusals {
    term: u64,
    ids: BTreeSet<NodeId>,
}

impl Voters {
    /// A static quorum. `addresses` are those of all voters, this node's included; `security` is that of connections to them.
    pub fn new(
        node_id: i32,
        cluster_id: Option<String>,
        addresses: BTreeMap<i32, String>,
        timeouts: Timeouts,
        security: &Security,
    ) -> Result<Voters, Error> {
        let settings = Settings {
            node_id,
            cluster_id,
            voters: addresses,
            timeouts,
            ..Settings::default()
        };
        Voters::with(settings, security)
    }

    /// Any quorum. Fails if the settings name voters without this node, or more than 99.
    pub fn with(settings: Settings, security: &Security) -> Result<Voters, Error> {
        let (node_id, roster) = (settings.node_id, Roster::configured(&settings));
        let ids = roster.voters();
        if !ids.is_empty() && !ids.contains(&node_id) {
            return Err(Error::Setup(format!(
                "controller.quorum.voters names the nodes {ids:?}, and this controller is node {node_id}"
            )));
        }
        if VOTERS_MAX < ids.len() {
            return Err(Error::Setup(format!(
                "controller.quorum.voters names {} nodes, and there can be {VOTERS_MAX}",
                ids.len()
            )));
        }
        let cluster_id = settings.cluster_id.clone();
        let voters = Voters {
            shared: Arc::new(Shared {
                node_id,
                settings,
                security: security.clone(),
                probes_leader: AtomicBool::new(false),
                is_disk_hung: AtomicBool::new(false),
                cluster_id: cluster_id.map_or_else(OnceLock::new, OnceLock::from),
                directory: OnceLock::new(),
                credentials: Credentials::default(),
                roster: watch::Sender::new(Arc::new(roster.clone())),
                are_several: watch::Sender::new(ids.len() != 1),
                lanes: Mutex::default(),
                place: Mutex::new(Place::Starting),
                hearing: Mutex::new(Hearing {
                    at: Instant::now(),
                    lost: 0,
                    voted: None,
                    resigned: 0,
                    resigned_at: None,
                    is_superseded: false,
                }),
                leader: watch::Sender::default(),
                observes: watch::Sender::default(),
                observed: watch::Sender::default(),
                invited: watch::Sender::default(),
                bids_from: AtomicU64::new(u64::MAX),
                leads_from: AtomicU64::new(0),
                refusals: watch::Sender::default(),
                complaints: Mutex::default(),
                has_left: watch::Sender::default(),
                monitor: Monitor::default(),
            }),
        };
        voters.set_roster(roster);
        Ok(voters)
    }

    /// Has this voter probe a leader whose heartbeat is overdue, and give it up before [`Timeouts::fetch`] if it does not respond
    /// either: after about a second in all. Call it before the controller starts.
    pub fn probe_overdue_leaders(&self) {
        self.shared.probes_leader.store(true, Relaxed);
    }

    /// While the metadata directory hangs, this voter does not lead, and refuses the requests of the others.
    #[doc(hidden)]
    pub fn set_disk_hung(&self, is_hung: bool) {
        self.shared.is_disk_hung.store(is_hung, Relaxed);
    }

    fn is_disk_hung(&self) -> bool {
        self.shared.is_disk_hung.load(Relaxed)
    }

    /// The cluster and the id of the metadata directory are known by now.
    pub(crate) fn belong_to(&self, cluster_id: &str, directory: Uuid) -> Result<(), Error> {
        self.shared.directory.get_or_init(|| directory);
        let known = self.shared.cluster_id.get_or_init(|| cluster_id.to_owned());
        match known == cluster_id {
            true => Ok(()),
            false => Err(Error::Setup(format!(
                "the voters belong to the cluster {known}, and this node to {cluster_id}"
            ))),
        }
    }

    /// Has the quorum other nodes than this one? Once the controller runs, this changes only to `true`.
    pub fn are_several(&self) -> bool {
        *self.shared.are_several.borrow()
    }

    /// Returns when [`Self::are_several`].
    pub async fn have_become_several(&self) {
        let mut are_several = self.shared.are_several.subscribe();
        // The sender is in `self`.
        let _ = are_several.wait_for(|are_several| *are_several).await;
    }

    /// The ids of the voters, in order.
    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.roster().voters().into_iter()
    }

    pub(crate) fn roster(&self) -> Arc<Roster> {
        self.shared.roster.borrow().clone()
    }

    pub(crate) fn watch_roster(&self) -> watch::Receiver<Arc<Roster>> {
        self.shared.roster.subscribe()
    }

    /// `recorded` are the voters in the metadata.
    pub(crate) fn roster_of(&self, membership: &Membership, recorded: &[VoterNode]) -> Roster {
        Roster::new(self.settings(), membership, recorded)
    }

    /// Goes by the metadata that was found, whatever is configured. Call it before the controller runs.
    pub(crate) fn assume(&self, membership: &Membership, recorded: &[VoterNode]) {
        let roster = self.roster_of(membership, recorded);
        let is_alone = roster.addresses.keys().eq([&self.node_id()]);
        self.shared.are_several.send_replace(!is_alone);
        self.set_roster(roster);
    }

    /// Goes by the newest membership in the journal.
    pub(crate) fn refresh_roster(&self) {
        if let Some(member) = self.member() {
            // The lock keeps an older roster from following a newer one.
            let _place = self.place();
            let (membership, image) = (member.log.membership(), member.images.current());
            self.set_roster(self.roster_of(&membership, image.voter_nodes()));
        }
    }

    fn set_roster(&self, roster: Roster) {
        for (id, address) in &roster.addresses {
            self.introduce(*id, address);
        }
        self.shared.roster.send_if_modified(|known| {
            let is_news = **known != roster;
            *known = Arc::new(roster);
            is_news
        });
    }

    /// The other nodes of the roster.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let roster = self.roster();
        let ids = roster.addresses.keys().copied();
        ids.filter(|id| *id != self.node_id()).collect()
    }

    /// This node's part in the quorum.
    pub fn part(&self) -> Part {
        let place = self.place().clone();
        match place {
            Place::Waiting(_) => Part::Waiting,
            _ if self.is_superseded() => Part::Superseded,
            _ if self.has_vote() => Part::Voter,
            _ => Part::Observer,
        }
    }

    pub(crate) fn has_journal(&self) -> bool {
        self.member().is_some()
    }

    fn is_superseded(&self) -> bool {
        self.hearing().is_superseded
    }

    /// The leader that this node knows of.
    pub fn watch_leader(&self) -> watch::Receiver<Leader> {
        self.shared.leader.subscribe()
    }

    fn member(&self) -> Option<Member> {
        match &*self.place() {
            Place::Member(member) => Some(member.clone()),
            _ => None,
        }
    }

    fn heard(&self, vote: &Vote) {
        let was_lost = {
            let mut hearing = self.hearing();
            hearing.at = Instant::now();
            hearing.is_superseded = false;
            let was_lost = hearing.lost == vote.leader_id.term;
            hearing.lost = hearing.lost.min(vote.leader_id.term.saturating_sub(1));
            was_lost
        };
        if was_lost {
            // Wakes the tasks that wait for a new leader.
            self.shared.leader.send_modify(|_| ());
        }
    }

    /// The leader, if it is this node or this node hears from it.
    fn leader_of(&self, member: &Member) -> Option<NodeId> {
        let vote = member.vote();
        let leader = vote.leader_id.voted_for.filter(|_| vote.committed)?;
        let is_heard = match leader == self.shared.node_id {
            true => self.is_heard() && !self.is_stalled(member),
            false => {
                let hearing = self.hearing();
                hearing.lost.max(hearing.resigned) < vote.leader_id.term
            }
        };
        is_heard.then_some(leader)
    }

    /// Raft takes this node for the leader. The others may not.
    fn has_been_elected(&self, member: &Member) -> bool {
        let vote = member.vote();
        vote.committed && vote.leader_id.voted_for == Some(self.shared.node_id)
    }

    /// How many offsets of the metadata log a voter lacks. `None` if that is not known. Blocks.
    pub(crate) fn lag(&self, progress: &Progress) -> Result<Option<i64>, Error> {
        match self.member() {
            Some(member) if progress.last.is_some() => {
                let applied = member.raft.metrics().borrow().last_applied;
                member.log.span(progress.last, applied)
            }
            _ => Ok(None),
        }
    }

    pub(crate) fn last_entry(&self) -> Option<LogId> {
        self.member()?.log.last()
    }

    /// The vote in the journal, if there is one.
    pub(crate) fn voted_for(&self) -> Option<NodeId> {
        let vote = self.member()?.log.vote_unless(|| self.is_disk_hung());
        vote?.leader_id.voted_for
    }

    fn term(&self, member: &Member) -> u64 {
        member.vote().leader_id.term
    }

    /// This node has Apache Kafka's log, and no journal. It follows by Fetch.
    pub(crate) fn wait_with(&self, inherited: Arc<Inherited>, metadata: Arc<MetadataLog>) {
        let reception = Arc::new(Reception::new(metadata));
        *self.place() = Place::Waiting(Waiting {
            inherited,
            reception,
        });
        self.observe(true);
    }

    /// This node has no vote. It follows by Fetch.
    pub(crate) fn become_observer(&self) {
        self.assume(&Membership::default(), &[]);
        *self.place() = Place::Observer;
        self.observe(true);
    }

    /// Returns when a leader is adding this observer, with the leader's term and a committed entry, which may be of an earlier term.
    pub(crate) async fn invited(&self) -> (u64, LogId) {
        let mut invited = self.shared.invited.subscribe();
        // The sender is in `self`.
        let invitation = invited.wait_for(Option::is_some).await.ok();
        invitation.and_then(|it| *it).unwrap_or_default()
    }

    fn observe(&self, observes: bool) {
        let sender = &self.shared.observes;
        sender.send_if_modified(|known| std::mem::replace(known, observes) != observes);
    }

    /// Whether the metadata is to be fetched.
    pub(crate) fn watch_observes(&self) -> watch::Receiver<bool> {
        self.shared.observes.subscribe()
    }

    /// The controller that the metadata is fetched from.
    pub(crate) fn watch_observed(&self) -> watch::Receiver<Option<Observed>> {
        self.shared.observed.subscribe()
    }

    pub(crate) fn note_observed(&self, observed: Option<Observed>) {
        if let Some(leader) = observed.as_ref().filter(|it| it.is_kafka) {
            self.note_leader_of_kafka(leader);
        }
        self.shared.observed.send_if_modified(|known| {
            let is_news = *known != observed;
            *known = observed;
            is_news
        });
    }

    /// This node has a journal, and takes part from now on.
    pub(crate) fn enter(
        &self,
        raft: Raft,
        log: RaftLog,
        metadata: Arc<MetadataLog>,
        images: Arc<Images>,
    ) {
        let member = Member {
            raft,
            log,
            images,
            reception: Arc::new(Reception::new(metadata)),
        };
        *self.place() = Place::Member(member.clone());
        self.refresh_roster();
        if self.are_several() {
            return self.start_tasks(member);
        }
        self.shared.leader.send_replace(Leader {
            id: Some(self.shared.node_id),
            epoch: i32::try_from(self.term(&member)).unwrap_or(i32::MAX),
        });
    }

    /// A node is about to be added, or this one is.
    pub(crate) fn become_several(&self) {
        if !self.shared.are_several.send_replace(true)
            && let Some(member) = self.member()
        {
            self.start_tasks(member);
        }
    }

    fn start_tasks(&self, member: Member) {
        let (voters, also) = (self.clone(), member.clone());
        task::spawn(async move {
            tokio::select! {
                () = heartbeats::run(voters.clone(), also.clone()) => (),
                () = waiting::run(voters.clone(), also.clone()) => (),
                () = voters.keep_roster(&also) => (),
                // The next task that opens the journal waits for the last of them.
                () = voters.left() => (),
            }
        });
        task::spawn(campaign::run(self.clone(), member));
    }

    /// Refreshes the roster whenever it may have changed, for as long as Raft runs.
    async fn keep_roster(&self, member: &Member) {
        let (mut memberships, mut images) = (member.raft.server_metrics(), member.images.watch());
        let mut known = None;
        loop {
            self.refresh_roster();
            // A checkpoint brings a membership, and reaches the journal after Raft has told of it.
            let is_news = |image: &Arc<ClusterImage>| {
                let now = Some((image.quorum.clone(), member.log.base().applied));
                std::mem::replace(&mut known, now.clone()) != now
            };
            tokio::select! {
                changed = memberships.changed() => if changed.is_err() { return },
                _ = images.wait_for(is_news) => (),
            }
        }
    }

    /// Nothing is answered any more, and this node leads nobody.
    pub(crate) fn leave(&self) {
        *self.place() = Place::Left;
        self.shared.leader.send_modify(|leader| leader.id = None);
        self.shared.has_left.send_replace(true);
    }

    /// Returns when this node takes no part any more. Connections of other voters are to be ended then: it tells them at once.
    pub async fn left(&self) {
        // The sender is in `self`.
        let _ = self
            .shared
            .has_left
            .subscribe()
            .wait_for(|left| *left)
            .await;
    }

    /// This node cannot go on.
    pub(crate) fn fail(&self, why: String) {
        if let Some(member) = self.member() {
            member.log.fail(why);
        }
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.shared.node_id
    }

    /// Where this controller counts for metrics.
    pub(crate) fn monitor(&self) -> &Monitor {
        &self.shared.monitor
    }

    pub(crate) fn timeouts(&self) -> Timeouts {
        self.shared.settings.timeouts
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    /// How connections to other controllers are secured.
    pub(crate) fn security(&self) -> &Security {
        &self.shared.security
    }

    /// The id of this node's metadata directory. It is zero until the controller starts.
    pub(crate) fn directory(&self) -> Uuid {
        self.shared.directory.get().copied().unwrap_or_default()
    }

    /// Where another node of the quorum is, as `host:port`.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        let address = self.roster().addresses.get(&id)?.clone();
        (id != self.node_id() && !address.is_empty()).then_some(address)
    }

    fn cluster_id(&self) -> String {
        self.shared.cluster_id.get().cloned().unwrap_or_default()
    }

    fn letter(&self, recipient: NodeId, request: Request) -> Letter {
        Letter {
            sender: self.shared.node_id,
            recipient,
            cluster_id: self.cluster_id(),
            voters: self.ids().collect(),
            is_dynamic: self.roster().is_dynamic,
            identities: Some(self.identities()),
            request,
        }
    }

    fn place(&self) -> MutexGuard<'_, Place> {
        lock(&self.shared.place)
    }

    fn hearing(&self) -> MutexGuard<'_, Hearing> {
        lock(&self.shared.hearing)
    }
}
