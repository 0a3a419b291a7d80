//! The current [`VoterSet`], which follows the newest membership entry of the Raft log.

pub(crate) mod voter_set;

use std::{collections::BTreeMap, sync::Arc};

use cluster::ClusterImage;
use openraft::{async_runtime::WatchReceiver, metrics::RaftServerMetrics};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::voter_set::VoterSet;
use super::{
    network::{message::VOTERS_MAX, peers::QuorumPeers},
    node::{LocalNode, RaftMember},
    types::{Membership, NodeId, TypeConfig},
};
use crate::error::Error;

/// The current voter set, with channels that announce its changes.
pub(crate) struct MembershipState {
    node: Arc<LocalNode>,
    peers: Arc<QuorumPeers>,
    voter_set: watch::Sender<Arc<VoterSet>>,
    /// Whether the quorum has other nodes, or has had some since this process started.
    has_peers: watch::Sender<bool>,
    /// The lock that keeps an older voter set from replacing a newer one.
    refreshing: Mutex<()>,
}

impl MembershipState {
    /// Starts with the configured voters. Fails if this node is not among them, or if they are too many.
    pub(super) fn new(node: &Arc<LocalNode>, peers: &Arc<QuorumPeers>) -> Result<Self, Error> {
        let voter_set = VoterSet::configured(&node.settings);
        let ids = voter_set.ids();
        if !ids.is_empty() && !ids.contains(&node.id) {
            return Err(Error::Setup(format!(
                "controller.quorum.voters names the nodes {ids:?}, and this controller is node {}",
                node.id
            )));
        }
        if VOTERS_MAX < ids.len() {
            return Err(Error::Setup(format!(
                "controller.quorum.voters names {} nodes, and the limit is {VOTERS_MAX}",
                ids.len()
            )));
        }
        let state = Self {
            node: node.clone(),
            peers: peers.clone(),
            voter_set: watch::Sender::new(Arc::new(voter_set.clone())),
            has_peers: watch::Sender::new(ids.len() != 1),
            refreshing: Mutex::default(),
        };
        state.set(voter_set);
        Ok(state)
    }

    pub(crate) fn voter_set(&self) -> Arc<VoterSet> {
        self.voter_set.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<VoterSet>> {
        self.voter_set.subscribe()
    }

    /// Makes the tasks that watch the voter set check their conditions again.
    pub(super) fn wake_watchers(&self) {
        self.voter_set.send_modify(|_| ());
    }

    /// The ids of the other voters and learners.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let voter_set = self.voter_set();
        let ids = voter_set.addresses.keys().copied();
        ids.filter(|id| *id != self.node.id).collect()
    }

    /// Returns the `host:port` of another voter or learner, if it is known.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        let address = (self.peers).effective_address(id, self.voter_set().addresses.get(&id)?);
        (id != self.node.id && !address.is_empty()).then_some(address)
    }

    pub(super) fn override_addresses(&self, addresses: BTreeMap<NodeId, String>) {
        if self.peers.set_overrides(addresses) {
            let _alone = self.refreshing.lock();
            self.connect_to(&self.voter_set());
            self.wake_watchers();
        }
    }

    /// Forgets the connections and the progress of node `id`, unless it is a voter or a learner.
    pub(crate) fn forget(&self, id: NodeId) {
        if !self.voter_set().addresses.contains_key(&id) {
            self.peers.remove(id);
        }
    }

    pub(super) fn has_peers(&self) -> bool {
        *self.has_peers.borrow()
    }

    pub(super) async fn wait_for_peers(&self) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.has_peers.subscribe().wait_for(|it| *it).await;
    }

    /// Notes that the quorum has other nodes from now on. Returns whether it had any before.
    pub(super) fn note_peers(&self) -> bool {
        self.has_peers.send_replace(true)
    }

    /// Replaces the configured voters with those that were found on disk. Call it before Raft starts.
    pub(super) fn init(&self, membership: &Membership) {
        let voter_set = VoterSet::new(&self.node.settings, membership, &[]);
        let is_alone = voter_set.addresses.keys().eq([&self.node.id]);
        self.has_peers.send_replace(!is_alone);
        self.set(voter_set);
    }

    /// Reads the newest membership from the Raft log, if Raft runs.
    pub(crate) fn refresh(&self) {
        if let Some(member) = self.node.member() {
            let _alone = self.refreshing.lock();
            let membership = member.log.membership();
            let image = member.images.current();
            self.set(VoterSet::new(&self.node.settings, &membership, image.voter_nodes()));
        }
    }

    /// Refreshes the voter set whenever it may have changed, for as long as Raft runs.
    pub(super) async fn follow(&self, member: &RaftMember) {
        let mut metrics = member.raft.server_metrics();
        let mut images = member.images.watch();
        let mut known = None;
        // The commit is watched too: Raft can announce a membership before the Raft log has it, but announces its commit only afterwards.
        let memberships = |it: &RaftServerMetrics<TypeConfig>| {
            (*it.membership_config.log_id(), *it.committed_membership_config.log_id())
        };
        loop {
            let announced = memberships(&metrics.borrow_watched());
            self.refresh();
            // The images are watched too, because a snapshot's membership reaches the Raft log only after Raft has announced it.
            let has_changed = |image: &Arc<ClusterImage>| {
                let current = Some((image.quorum.clone(), member.log.base().applied));
                std::mem::replace(&mut known, current.clone()) != current
            };
            tokio::select! {
                changed = metrics.wait_until(|it| memberships(it) != announced) => if changed.is_err() { return },
                _ = images.wait_for(has_changed) => (),
            }
        }
    }

    fn connect_to(&self, voter_set: &VoterSet) {
        for (id, address) in &voter_set.addresses {
            self.peers.set_address(*id, address);
        }
    }

    fn set(&self, voter_set: VoterSet) {
        self.connect_to(&voter_set);
        let new = Arc::new(voter_set);
        (self.voter_set).send_if_modified(|known| std::mem::replace(known, new.clone()) != new);
    }
}
