//! Follows the metadata log by Fetch, as a broker does, while Raft does not replicate it to this controller.
//!
//! The controller has no vote, waits for a takeover from Apache Kafka, or has no leader although the others know one. The fetched
//! metadata stays in memory. The broker of the node does not notice where an image comes from.

use std::{collections::BTreeMap, mem::replace, sync::Arc};

use tokio::sync::watch;
use tracing::warn;

use super::{election::RaftElection, membership::MembershipState, node::LocalNode, types::LogId};
use crate::{
    error::Error,
    metadata::{ControllerAddress, FollowerSetup, ImageChannel, MetadataFetcher, ObservedLeader},
};

pub(crate) struct QuorumObserver {
    node: Arc<LocalNode>,
    membership: Arc<MembershipState>,
    election: Arc<RaftElection>,
    is_enabled: watch::Sender<bool>,
    /// The controller from which the metadata is fetched.
    leader: watch::Sender<Option<ObservedLeader>>,
    /// The term of a leader that replicates to this observer, and an entry that it has committed.
    added_as_learner: watch::Sender<Option<(u64, LogId)>>,
}

impl QuorumObserver {
    pub(super) fn new(
        node: &Arc<LocalNode>,
        membership: &Arc<MembershipState>,
        election: &Arc<RaftElection>,
    ) -> Self {
        Self {
            node: node.clone(),
            membership: membership.clone(),
            election: election.clone(),
            is_enabled: watch::Sender::default(),
            leader: watch::Sender::default(),
            added_as_learner: watch::Sender::default(),
        }
    }

    /// Fetches whenever it is enabled. Returns only if the controllers' metadata is not this node's.
    pub(crate) async fn run(&self, images: &Arc<ImageChannel>) -> Error {
        let mut is_enabled = self.is_enabled.subscribe();
        loop {
            // The wait cannot fail, because `self` owns the sender.
            let _ = is_enabled.wait_for(|it| *it).await;
            let mut fetcher = MetadataFetcher::of_controller(
                self.setup(images),
                images.clone(),
                self.node.monitor.clone(),
            );
            let follow = async {
                loop {
                    if let Err(err) = fetcher.step().await {
                        return err;
                    }
                    self.set_leader(fetcher.observed());
                }
            };
            tokio::select! {
                err = follow => return err,
                _ = is_enabled.wait_for(|it| !*it) => (),
            }
            self.set_leader(None);
        }
    }

    pub(super) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.send_if_modified(|known| replace(known, is_enabled) != is_enabled);
    }

    /// Returns the active controller, or `None` unless this observer has all that it has committed.
    pub(crate) fn leader(&self) -> Option<ObservedLeader> {
        self.leader.borrow().clone()
    }

    pub(crate) fn watch_leader(&self) -> watch::Receiver<Option<ObservedLeader>> {
        self.leader.subscribe()
    }

    pub(super) fn note_added_as_learner(&self, term: u64, committed: LogId) {
        self.added_as_learner.send_replace(Some((term, committed)));
    }

    /// Waits until a leader adds this node. Returns the leader's term and a committed entry, which may be of an earlier term.
    pub(super) async fn added_as_learner(&self) -> (u64, LogId) {
        let mut added = self.added_as_learner.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let added = added.wait_for(Option::is_some).await.ok();
        added.and_then(|it| *it).expect("the wait ends with a value")
    }

    fn set_leader(&self, leader: Option<ObservedLeader>) {
        if let Some(leader) = leader.as_ref().filter(|it| it.is_kafka) {
            self.check_superseded_by(leader);
        }
        self.leader.send_if_modified(|known| replace(known, leader) != *known);
    }

    fn check_superseded_by(&self, kafka: &ObservedLeader) {
        // Only a later epoch counts, because the leader from before a takeover serves fetches for a few more seconds.
        let last = self.node.member().and_then(|member| member.log.last());
        let is_later =
            last.is_some_and(|it| it.leader_id.term < u64::from(kafka.epoch.unsigned_abs()));
        if is_later && self.election.note_superseded() {
            warn!(
                epoch = kafka.epoch,
                "Apache Kafka's controllers lead again, with node {} as the active one. This node follows it and has no vote. Stop it \
                 and run `sordini migrate revert` before you start either program on it",
                kafka.id
            );
        }
    }

    fn setup(&self, images: &ImageChannel) -> FollowerSetup {
        let node = &self.node;
        let settings = &self.node.settings;
        let others = self.membership.others().into_iter();
        let known = others.filter_map(|id| Some((id, self.membership.address_of(id)?)));
        let known = known.chain(settings.voters.clone()).filter(|(id, _)| *id != node.id);
        let known = known.map(|(id, address)| (address, Some(id)));
        let bootstrap = settings.bootstrap_servers.iter().map(|it| (it.clone(), None));
        let addresses: BTreeMap<String, Option<i32>> = bootstrap.chain(known).collect();
        let controllers =
            addresses.into_iter().map(|(address, id)| ControllerAddress { id, address });
        FollowerSetup {
            node_id: node.id,
            cluster_id: images.current().cluster_id.to_string(),
            directory: node.directory_id(),
            controllers: controllers.collect(),
            listener: settings.listener.clone(),
            security: node.security.clone(),
        }
    }
}
