//! The controller at run time: its handle, and the task that decides and proposes.
//!
//! - Proposals go one at a time, so a decision never races another. What queued up meanwhile goes
//!   together: each is decided on what the one before it leaves, and one fsync carries them all.
//! - An answer is given when everything it saw is agreed on, also one that changes nothing.
//! - Of several voters, the one that leads is the active controller. The others refuse to decide, and say who it is.
//! - A single node is a quorum of one voter, and decides in the same way.

mod activation;
mod fetch;
mod membership;
mod proposer;
mod registration;
mod requests;
mod start;
mod status;
mod voter_records;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use cluster::{ClusterImage, Endpoint, METADATA_VERSION};
use network::task;
use protocol::{program::Part, records::metadata::UserScramCredentialRecord};
use storage::{directory::Directory, disk::Disk};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use self::proposer::{Message, Proposal};
pub use self::{
    fetch::Fetched,
    membership::{NewVoter, VoterState},
};
use crate::{
    decisions::{
        Context, Decision, configs::ConfigRules, disks, features::Supported, recovery,
        topics::Defaults,
    },
    error::Error,
    metadata::{
        ActiveController, Images, Location,
        log::{History, MetadataLog},
        snapshot::SnapshotId,
    },
    quorum::{node::Leader, opening, raft::Failed, voters::Voters},
};

pub struct ControllerConfig {
    pub node_id: i32,
    /// The quorum, with this node in it.
    pub voters: Voters,
    pub cluster_id: String,
    /// What holds the metadata log: `metadata.log.dir`, or the first of `log.dirs`.
    pub directory: Arc<Directory>,
    /// The disk it is on.
    pub disk: Arc<dyn Disk>,
    pub log: storage::config::Config,
    pub history: History,
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`
    pub snapshot_interval_ms: u64,
    /// Where this controller listens, as it registers itself.
    pub endpoints: Vec<Endpoint>,
    /// What this software can live with.
    pub supported_features: Supported,
    /// What a new cluster starts with.
    pub features: BTreeMap<String, i16>,
    /// The accounts of a new cluster whose directory was not formatted with any.
    pub accounts: Vec<UserScramCredentialRecord>,
    /// `num.partitions` and `default.replication.factor`
    pub defaults: Defaults,
    pub rules: Arc<dyn ConfigRules>,
}

/// A handle on the controller; clones are the same controller.
#[derive(Clone)]
pub struct Controller {
    shared: Arc<Shared>,
}

struct Shared {
    node_id: i32,
    defaults: Defaults,
    supported_features: Supported,
    images: Arc<Images>,
    proposals: mpsc::Sender<Message>,
    log: Arc<MetadataLog>,
    directory: Arc<Directory>,
    failed: watch::Receiver<Option<Failed>>,
    /// Held while the voters change.
    changing: Arc<Semaphore>,
    /// The brokers' logs of partitions without a leader.
    reports: Arc<Mutex<recovery::Reports>>,
    /// Each heartbeat replaces its broker's.
    disks: Arc<Mutex<disks::Reports>>,
    voters: Voters,
    active: watch::Receiver<Option<i32>>,
}

/// How the quorum stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// -1 if none is known.
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
}

impl ControllerConfig {
    fn setup(&self) -> opening::Setup {
        let versions = self.supported_features.get(METADATA_VERSION);
        opening::Setup {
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
    /// The newest image. It never changes; ask again for a newer one.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.shared.images.current()
    }

    /// Where each new image is published.
    pub fn images(&self) -> Arc<Images> {
        self.shared.images.clone()
    }

    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.shared.images.watch()
    }

    /// Completes when nothing is decided any more, and says why.
    pub fn failed(&self) -> impl Future<Output = Failed> + Send + 'static + use<> {
        let mut failed = self.shared.failed.clone();
        async move {
            let why = failed
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|why| why.clone());
            match why {
                Some(why) => why,
                // Closed, and in good order.
                None => std::future::pending().await,
            }
        }
    }

    /// The metadata log, for those who follow it by Fetch.
    pub fn log(&self) -> Arc<storage::log::Log> {
        self.shared.log.log().clone()
    }

    /// The directory of the metadata log.
    #[doc(hidden)]
    pub fn directory(&self) -> &Arc<Directory> {
        &self.shared.directory
    }

    /// The newest snapshot of the metadata, where it has one.
    pub fn newest_snapshot(&self) -> Result<Option<SnapshotId>, Error> {
        self.shared.log.newest_snapshot()
    }

    /// The epoch at which the metadata log begins, unless it has all records. A follower that is in an earlier one needs a snapshot.
    pub fn log_start_epoch(&self) -> Result<Option<i32>, Error> {
        self.shared.log.start_epoch()
    }

    /// Some bytes of a snapshot from a position on, and how many it has. `None` if there is no such snapshot.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        size_max: usize,
    ) -> Result<Option<(Bytes, u64)>, Error> {
        self.shared.log.read_snapshot(id, position, size_max)
    }

    /// The leader that this node knows of.
    pub fn leader(&self) -> watch::Receiver<Leader> {
        self.shared.voters.watch_leader()
    }

    /// Is this node the active controller?
    pub fn is_active(&self) -> bool {
        self.shared.active.borrow().is_some()
    }

    /// How long ago a majority of the voters has last confirmed this controller as their leader. `None` if it never has.
    #[doc(hidden)]
    pub fn confirmed(&self) -> Option<Duration> {
        let voters = &self.shared.voters;
        let age = |id| match id == self.shared.node_id {
            true => Some(Duration::ZERO),
            false => voters
                .peers
                .progress(id)
                .acknowledged_at
                .map(|at| at.elapsed()),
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

    /// This controller's part in the quorum.
    pub fn part(&self) -> Part {
        self.shared.voters.part()
    }

    /// The quorum that this controller belongs to.
    pub fn voters(&self) -> &Voters {
        &self.shared.voters
    }

    /// `host:port` of another voter's controller listener. `None` for this node, and for a node that is no voter.
    pub fn voter_address(&self, id: i32) -> Option<String> {
        self.shared.voters.membership.address_of(id)
    }

    /// The way to the active controller.
    pub fn active_controller(&self) -> ActiveController {
        let (mut leader, mut active) = (self.leader(), self.active());
        let voters = self.shared.voters.clone();
        let (mut observed, mut voter_sets) =
            (voters.observer.watch_leader(), voters.membership.watch());
        let (locations, known) = watch::channel(None);
        task::spawn(async move {
            loop {
                let is_active = active.borrow_and_update().is_some();
                let leader_id = leader.borrow_and_update().id;
                let fetched_from = observed.borrow_and_update().clone().map(|it| it.address);
                let location = match leader_id {
                    Some(id) if id == voters.node.id => is_active.then_some(Location::Here),
                    id => fetched_from
                        .or_else(|| voters.membership.address_of(id?))
                        .map(Location::To),
                };
                locations.send_if_modified(|known| {
                    let is_news = *known != location;
                    *known = location;
                    is_news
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
        ActiveController::new(known)
    }

    /// The epoch in which this node is the active controller: everything that was agreed on before is in its image. `None`
    /// while it is not.
    pub fn active(&self) -> watch::Receiver<Option<i32>> {
        self.shared.active.clone()
    }

    pub fn quorum(&self) -> Quorum {
        let image = self.image();
        let leader = *self.shared.voters.watch_leader().borrow();
        let observed = self.shared.voters.observer.leader();
        let leader = match observed {
            Some(it) if leader.epoch <= it.epoch => Leader {
                id: Some(it.id),
                epoch: it.epoch,
            },
            _ => leader,
        };
        // One that leads and is not active yet may still have to apply what was agreed on.
        let is_ready = leader.id != Some(self.shared.node_id) || self.is_active();
        Quorum {
            // Apache Kafka exits if it hears of two leaders of one epoch.
            leader: leader
                .id
                .filter(|_| is_ready && image.epoch <= leader.epoch)
                .unwrap_or(-1),
            epoch: leader.epoch.max(image.epoch),
            high_watermark: image.offset + 1,
        }
    }

    /// Finishes what was proposed, and closes log and database. Later calls are refused.
    pub async fn shutdown(&self) {
        let (stop, stopped) = oneshot::channel();
        if self
            .shared
            .proposals
            .send(Message::Stop(stop))
            .await
            .is_ok()
        {
            // An error means that it has stopped by itself.
            let _ = stopped.await;
        }
    }

    /// The answer to a decision, once everything it saw and wrote is agreed on.
    pub(crate) async fn propose<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Context<'_>) -> Decision<T> + Send + 'static,
    ) -> Result<T, Error> {
        let (responder, response) = oneshot::channel();
        let proposal = Proposal::new(decide, responder);
        if self
            .shared
            .proposals
            .send(Message::Propose(proposal))
            .await
            .is_err()
        {
            return Err(Error::Stopped);
        }
        response.await.unwrap_or(Err(Error::Stopped))
    }
}
