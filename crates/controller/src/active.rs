//! The running controller: its handle, and the task that decides and proposes.
//!
//! - One task makes all decisions, so they never race. Proposals that queue up during a commit share the next Raft entry and its fsync.
//!   Each is decided on the image that the previous one leaves.
//! - A response is sent only when everything that its decision has read is committed, even if the decision changes nothing.
//! - The Raft leader is the active controller. The other voters refuse proposals, and name the leader.
//! - A single node is a quorum of one voter, and decides in the same way.

mod activation;
mod fetch;
mod handovers;
mod membership;
mod proposer;
mod registration;
mod requests;
mod start;
mod status;
mod voter_records;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use cluster::{ClusterImage, ListenerEndpoint, METADATA_VERSION};
use network::task;
use parking_lot::Mutex;
use protocol::{program::Part, records::metadata::UserScramCredentialRecord};
use storage::{directory::Directory, disk::Disk};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use self::proposer::{Proposal, ProposerMessage};
pub use self::{
    fetch::MetadataFetchResult,
    membership::{NewVoter, VoterState},
};
use crate::{
    decisions::{
        Decision, DecisionContext, configs::ConfigRules, disks, features::SupportedLevels,
        recovery, topics::TopicDefaults,
    },
    error::Error,
    metadata::{
        ControllerLocation, ControllerLocator, ImageChannel,
        log::{MetadataLog, MetadataRetention},
        snapshot::SnapshotId,
    },
    quorum::{node::QuorumLeader, opening, raft::QuorumFailure, voters::QuorumHandle},
};

/// The settings and resources that a controller starts with.
pub struct ControllerConfig {
    pub node_id: i32,
    /// The quorum, with this node in it.
    pub voters: QuorumHandle,
    pub cluster_id: String,
    /// The directory of the metadata log: `metadata.log.dir`, or the first of `log.dirs`.
    pub directory: Arc<Directory>,
    /// The disk of `directory`.
    pub disk: Arc<dyn Disk>,
    pub log: storage::config::LogSettings,
    pub history: MetadataRetention,
    /// The growth of the metadata log after which a snapshot is written (`metadata.log.max.record.bytes.between.snapshots`).
    pub snapshot_bytes: u64,
    /// The longest time that a record waits for a snapshot (`metadata.log.max.snapshot.interval.ms`).
    pub snapshot_interval_ms: u64,
    /// The endpoints that this controller registers.
    pub endpoints: Vec<ListenerEndpoint>,
    /// Whether the node is a broker too.
    pub is_broker: bool,
    /// The feature levels that this release supports.
    pub supported_features: SupportedLevels,
    /// The feature levels of a new cluster.
    pub features: BTreeMap<String, i16>,
    /// The SCRAM credentials of a new cluster, unless its directory has bootstrap records.
    pub accounts: Vec<UserScramCredentialRecord>,
    /// The defaults for new topics (`num.partitions` and `default.replication.factor`).
    pub defaults: TopicDefaults,
    pub rules: Arc<dyn ConfigRules>,
}

/// A handle on the controller. Clones share it.
#[derive(Clone)]
pub struct Controller {
    shared: Arc<ControllerState>,
}

struct ControllerState {
    node_id: i32,
    defaults: TopicDefaults,
    supported_features: SupportedLevels,
    images: Arc<ImageChannel>,
    proposals: mpsc::Sender<ProposerMessage>,
    log: Arc<MetadataLog>,
    directory: Arc<Directory>,
    failed: watch::Receiver<Option<QuorumFailure>>,
    /// A semaphore whose only permit is held while the voter set changes.
    changing: Arc<Semaphore>,
    /// The brokers' reports of their logs, for partitions without a leader.
    reports: Arc<Mutex<recovery::LogReports>>,
    /// The brokers' disk reports. Each heartbeat replaces the report of its broker.
    disks: Arc<Mutex<disks::DiskReports>>,
    handovers: handovers::Handovers,
    voters: QuorumHandle,
    active: watch::Receiver<Option<i32>>,
}

/// The state of the quorum, as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumSummary {
    /// The id of the leader, or -1 if none is known.
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
}

impl ControllerConfig {
    fn setup(&self) -> opening::QuorumSetup {
        let versions = self.supported_features.get(METADATA_VERSION);
        opening::QuorumSetup {
            node_id: self.node_id,
            cluster_id: self.cluster_id.clone(),
            voters: self.voters.clone(),
            directory: Arc::clone(&self.directory),
            disk: Arc::clone(&self.disk),
            log: self.log.clone(),
            history: self.history,
            metadata_versions: versions.copied(),
        }
    }
}

impl Controller {
    /// Returns the newest image. An image never changes, so call again for a newer one.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.shared.images.current()
    }

    /// Returns the channel in which each new image is published.
    pub fn images(&self) -> Arc<ImageChannel> {
        self.shared.images.clone()
    }

    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.shared.images.watch()
    }

    /// Completes with the reason when the controller has failed.
    pub fn failed(&self) -> impl Future<Output = QuorumFailure> + Send + 'static + use<> {
        let mut failed = self.shared.failed.clone();
        async move {
            let why = failed.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
            match why {
                Some(why) => why,
                // The controller has shut down cleanly, so no failure will come.
                None => std::future::pending().await,
            }
        }
    }

    /// The metadata log, for brokers and observers that fetch it.
    pub fn log(&self) -> Arc<storage::log::Log> {
        self.shared.log.log().clone()
    }

    /// The directory of the metadata log.
    pub fn directory(&self) -> &Arc<Directory> {
        &self.shared.directory
    }

    /// The newest snapshot of the metadata, if there is one.
    pub fn newest_snapshot(&self) -> Result<Option<SnapshotId>, Error> {
        self.shared.log.newest_snapshot()
    }

    /// The epoch at the log start offset, or `None` if the log has all records. A follower in an earlier epoch needs a snapshot.
    pub fn log_start_epoch(&self) -> Result<Option<i32>, Error> {
        self.shared.log.start_epoch()
    }

    /// Returns at most `size_max` bytes of a snapshot from `position` on, and its total size. Returns `None` if there is no such snapshot.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        size_max: usize,
    ) -> Result<Option<(Bytes, u64)>, Error> {
        self.shared.log.read_snapshot(id, position, size_max)
    }

    /// The leader that this node knows of.
    pub fn leader(&self) -> watch::Receiver<QuorumLeader> {
        self.shared.voters.watch_leader()
    }

    /// Whether this node is the active controller.
    pub fn is_active(&self) -> bool {
        self.shared.active.borrow().is_some()
    }

    /// Whether the Raft log has entries that are not in the metadata log yet. Another voter may have applied them already.
    pub fn has_unapplied_entries(&self) -> bool {
        let member = self.shared.voters.node.member();
        member.is_some_and(|it| it.last_applied() < it.log.last())
    }

    /// Returns the time since a majority of the voters last acknowledged this controller as leader, or `None` if no majority ever has.
    pub fn since_confirmed(&self) -> Option<Duration> {
        let voters = &self.shared.voters;
        let age = |id| {
            if id == self.shared.node_id {
                Some(Duration::ZERO)
            } else {
                voters.peers.progress(id).acknowledged_at.map(|at| at.elapsed())
            }
        };
        let ages: BTreeMap<i32, Duration> =
            voters.ids().filter_map(|id| Some((id, age(id)?))).collect();
        let voter_set = voters.membership.voter_set();
        let has_majority =
            |max: &Duration| voter_set.is_majority(|id| ages.get(&id).is_some_and(|it| it <= max));
        ages.values().copied().filter(has_majority).min()
    }

    pub fn is_one_of_several(&self) -> bool {
        self.shared.voters.are_several()
    }

    /// This controller's role in the quorum.
    pub fn part(&self) -> Part {
        self.shared.voters.part()
    }

    /// The quorum that this controller belongs to.
    pub fn voters(&self) -> &QuorumHandle {
        &self.shared.voters
    }

    /// Returns the `host:port` of another voter's controller listener, or `None` if `id` is this node or is not a voter.
    pub fn voter_address(&self, id: i32) -> Option<String> {
        self.shared.voters.membership.address_of(id)
    }

    /// Tracks the location of the active controller.
    pub fn active_controller(&self) -> ControllerLocator {
        let mut leader = self.leader();
        let mut active = self.active();
        let voters = self.shared.voters.clone();
        let mut observed = voters.observer.watch_leader();
        let mut voter_sets = voters.membership.watch();
        let (locations, known) = watch::channel(None);
        task::spawn(async move {
            loop {
                let is_active = active.borrow_and_update().is_some();
                let leader_id = leader.borrow_and_update().id;
                let fetched_from = observed.borrow_and_update().clone().map(|it| it.address);
                let location = match leader_id {
                    Some(id) if id == voters.node.id => {
                        is_active.then_some(ControllerLocation::Here)
                    }
                    id => fetched_from
                        .or_else(|| voters.membership.address_of(id?))
                        .map(ControllerLocation::At),
                };
                locations.send_if_modified(|known| {
                    let is_changed = *known != location;
                    *known = location;
                    is_changed
                });
                let changed = tokio::select! {
                    changed = leader.changed() => changed,
                    changed = active.changed() => changed,
                    changed = observed.changed() => changed,
                    changed = voter_sets.changed() => changed,
                    () = locations.closed() => return,
                };
                if changed.is_err() {
                    return;
                }
            }
        });
        ControllerLocator::new(known)
    }

    /// Watches the epoch in which this node is the active controller, which is `None` while it is not. An active controller's image has all
    /// earlier commits.
    pub fn active(&self) -> watch::Receiver<Option<i32>> {
        self.shared.active.clone()
    }

    pub fn quorum(&self) -> QuorumSummary {
        let image = self.image();
        let leader = *self.shared.voters.watch_leader().borrow();
        let observed = self.shared.voters.observer.leader();
        let leader = match observed {
            Some(it) if leader.epoch <= it.epoch => {
                QuorumLeader { id: Some(it.id), epoch: it.epoch }
            }
            _ => leader,
        };
        // This node names itself as the leader only once it is active. Until then it may still have committed entries to apply.
        let is_ready = leader.id != Some(self.shared.node_id) || self.is_active();
        QuorumSummary {
            // A leader from before the image's epoch is not named, because Apache Kafka exits if it hears of two leaders of one epoch.
            leader: leader.id.filter(|_| is_ready && image.epoch <= leader.epoch).unwrap_or(-1),
            epoch: leader.epoch.max(image.epoch),
            high_watermark: image.offset + 1,
        }
    }

    /// Finishes the queued proposals, and closes the Raft log and the metadata log. Later calls are refused.
    pub async fn shutdown(&self) {
        let (stop, stopped) = oneshot::channel();
        if self.enqueue(ProposerMessage::Stop(stop)).await.is_ok() {
            // An error means that the controller has stopped by itself.
            let _ = stopped.await;
        }
    }

    /// Runs `decide`, and returns its response when everything that it has read and written is committed.
    pub(crate) async fn propose<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut DecisionContext<'_>) -> Decision<T> + Send + 'static,
    ) -> Result<T, Error> {
        let (responder, response) = oneshot::channel();
        let proposal = Proposal::new(decide, responder);
        self.enqueue(ProposerMessage::Propose(proposal)).await?;
        response.await.unwrap_or(Err(Error::Stopped))
    }

    /// Queues a message for the proposer.
    async fn enqueue(&self, message: ProposerMessage) -> Result<(), Error> {
        let sent = self.shared.proposals.send(message).await;
        sent.map_err(|_| Error::Stopped)
    }
}
