//! Follows the metadata log by Fetch, which also finds the active controller.

use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use cluster::ClusterImage;
use kafka_protocol::{
    messages::{
        BrokerId, DescribeClusterRequest, DescribeClusterResponse, FetchRequest, FetchResponse,
        FetchSnapshotRequest, TopicName,
        fetch_request::{FetchTopic, ReplicaState},
        fetch_snapshot_request as snapshot,
    },
    protocol::{Encodable, Request, StrBytes},
};
use network::{
    peer::{self, Peer},
    stream::{Caller, ConnectionSecurity},
    task,
};
use protocol::{error::ErrorCode, program::Program};
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
};
use uuid::Uuid;

use super::{
    active::{ControllerLocation, ControllerLocator},
    controllers::{ControllerAddress, KnownControllers},
    copy::{FetchStep, MetadataCopy},
    images::ImageChannel,
    log::{TOPIC, TOPIC_ID},
    snapshot::{SnapshotId, snapshot_damage, snapshot_image},
    status::QuorumMonitor,
};
use crate::error::Error;

/// The time for which a controller may delay a Fetch response while it has no new records.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The timeout of a request (`controller.quorum.request.timeout.ms`). A Fetch gets [`WAIT_MAX`] on top. After a timeout, another controller
/// is tried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// When a Fetch has had no response for this long, the other controllers are polled for a new leader.
const OVERDUE: Duration = Duration::from_millis(750);

/// The pause between two such polls of one controller.
const ELECTION_POLL: Duration = Duration::from_millis(50);

/// The pause after a failure (`controller.quorum.retry.backoff.ms`).
const BACKOFF: Duration = Duration::from_millis(20);

/// The pause after a failure that an immediate retry cannot fix, such as a missing ACL or a damaged snapshot.
const LONG_BACKOFF: Duration = Duration::from_secs(1);

const WARN_AFTER: Duration = Duration::from_secs(5);

/// These Fetch versions have topic ids, and the leader's address in the response.
const FETCH_OLDEST: i16 = 17;
const FETCH_NEWEST: i16 = 18;

const SIZE_MAX: i32 = 1 << 20;

/// The settings of a node that follows the metadata log.
pub struct FollowerSetup {
    pub node_id: i32,
    pub cluster_id: String,
    /// The id of this node's metadata directory, once it is known.
    pub directory: Uuid,
    /// The bootstrap addresses, from which the active controller is found.
    pub controllers: Vec<ControllerAddress>,
    /// The name of the controllers' listener. If `None`, each controller's first listener is used.
    pub listener: Option<String>,
    /// The TLS and SASL settings for connections to controllers.
    pub security: ConnectionSecurity,
}

impl FollowerSetup {
    fn caller(&self) -> Caller {
        let client_id = format!("sordini-broker-{}", self.node_id);
        self.security.caller(&client_id)
    }

    fn node_id_conflict(&self) -> Error {
        Error::Setup(format!(
            "node {} is a controller of this cluster, and a node that is only a broker needs a node.id of its own",
            self.node_id
        ))
    }
}

/// Returns the cluster id, from the first controller that responds. Fails if a controller has this node's `node.id`.
pub async fn cluster_id(setup: &FollowerSetup, timeout: Duration) -> Result<String, Error> {
    let mut refusals = BTreeMap::new();
    let mut search = LeaderSearch::default();
    let polling = async {
        loop {
            let mut pause = BACKOFF;
            for ControllerAddress { address, .. } in &setup.controllers {
                let refusal = match describe(address, &setup.caller()).await {
                    // The response lists no controllers if the cluster has just been created.
                    Ok(response) if response.error_code == 0 && response.brokers.is_empty() => {
                        format!("{address} does not know the controllers yet")
                    }
                    Ok(response) if response.error_code == 0 => {
                        let mut controllers = response.brokers.iter();
                        return if controllers.any(|it| it.broker_id.0 == setup.node_id) {
                            Err(setup.node_id_conflict())
                        } else {
                            Ok(response.cluster_id.to_string())
                        };
                    }
                    Ok(response) => {
                        pause = LONG_BACKOFF;
                        format!("{address} responds with {}", explain(response.error_code))
                    }
                    Err(err) => err.to_string(),
                };
                search.note(&refusal);
                refusals.insert(address, refusal);
            }
            tokio::time::sleep(pause).await;
        }
    };
    let found = tokio::time::timeout(timeout, polling).await;
    found.unwrap_or_else(|_| {
        let refusals: Vec<String> = refusals.into_values().collect();
        Err(Error::Silent(format!(
            "no controller has responded with its cluster id (controller.quorum.voters, controller.quorum.bootstrap.servers): {}",
            refusals.join("; ")
        )))
    })
}

/// Returns the cluster id of the controller at `address` (`host:port`), or `None` if no controller responds there within a few seconds.
pub async fn cluster_at(address: &str, setup: &FollowerSetup) -> Option<String> {
    let described = describe(address, &setup.caller()).await.ok()?;
    (described.error_code == 0).then(|| described.cluster_id.to_string())
}

async fn describe(address: &str, caller: &Caller) -> Result<DescribeClusterResponse, peer::Error> {
    describe_on(&mut Peer::connect(address, caller, REQUEST_TIMEOUT).await?).await
}

async fn describe_on(peer: &mut Peer) -> Result<DescribeClusterResponse, peer::Error> {
    const CONTROLLERS: i8 = 2;
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let version = peer.version::<DescribeClusterRequest>(2)?;
    peer.call(version, &request, REQUEST_TIMEOUT).await
}

/// Returns the first of `addresses` whose controller names an active controller other than `leader`.
async fn first_to_know_successor(addresses: Vec<String>, caller: Caller, leader: i32) -> String {
    let poll = |address: String| {
        let caller = caller.clone();
        async move {
            let mut peer = Peer::connect(&address, &caller, REQUEST_TIMEOUT).await.ok()?;
            loop {
                let described = describe_on(&mut peer).await.ok();
                let active = described.filter(|it| it.error_code == 0)?.controller_id.0;
                if 0 <= active && active != leader {
                    return Some(address);
                }
                tokio::time::sleep(ELECTION_POLL).await;
            }
        }
    };
    let mut polls: JoinSet<Option<String>> = addresses.into_iter().map(poll).collect();
    while let Some(polled) = polls.join_next().await {
        if let Ok(Some(address)) = polled {
            return address;
        }
    }
    std::future::pending().await
}

fn explain(code: i16) -> String {
    match ErrorCode::try_from_code(code) {
        Some(code @ ErrorCode::ClusterAuthorizationFailed) => format!(
            "{code:?}: this node's principal has no CLUSTER_ACTION on the cluster. Add it to super.users of the controllers; their \
             log names it"
        ),
        Some(code) => format!("{code:?}"),
        None => code.to_string(),
    }
}

/// Starts to follow the metadata log, and returns when the image has caught up with the high watermark. Network failures are retried.
/// Fails if the controllers belong to another cluster, if one of them has this node's id, or if their log cannot be replayed.
pub async fn follow(setup: FollowerSetup) -> Result<FollowedMetadata, Error> {
    let images = Arc::new(ImageChannel::new(Arc::new(ClusterImage::empty(&setup.cluster_id))));
    let monitor = QuorumMonitor::default();
    let mut following = MetadataFetcher::new(setup, images.clone(), monitor.clone());
    let is_active = following.active.subscribe();
    while !following.copy.is_current() {
        following.step().await?;
        let own = following.setup.node_id;
        if following.copy.leader().id == own || following.copy.image().voter(own).is_some() {
            return Err(following.setup.node_id_conflict());
        }
    }
    let task = task::spawn(async move {
        while !following.active.is_closed() {
            if let Err(err) = following.step().await {
                return Some(err);
            }
        }
        None
    });
    Ok(FollowedMetadata {
        images,
        active: ControllerLocator::new(is_active),
        task: FollowerTask(task, monitor),
    })
}

/// The followed metadata. The task stops when `active` and all its clones are dropped.
pub struct FollowedMetadata {
    pub images: Arc<ImageChannel>,
    pub active: ControllerLocator,
    pub task: FollowerTask,
}

/// The task that follows the metadata log.
pub struct FollowerTask(JoinHandle<Option<Error>>, QuorumMonitor);

impl FollowerTask {
    /// Returns the monitor that has this node's offsets, and the leader that it follows.
    pub fn monitor(&self) -> QuorumMonitor {
        self.1.clone()
    }

    /// Returns when the metadata cannot be followed any further, with the reason.
    pub async fn failed(self) -> Error {
        match self.0.await {
            Ok(Some(err)) => err,
            Ok(None) => std::future::pending().await,
            Err(panic) => Error::Corrupt(panic.to_string()),
        }
    }
}

/// The active controller, as seen by a node that follows by Fetch and has caught up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObservedLeader {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// The address as `host:port`.
    pub(crate) address: String,
    pub(crate) is_kafka: bool,
}

/// The fetcher that follows the metadata log, and publishes the images that result from it.
pub(crate) struct MetadataFetcher {
    /// Whether fetches from Apache Kafka omit this node's id, as those of a controller must. Apache Kafka takes a Fetch with a voter's id
    /// as an acknowledgment that the records are on that voter's disk.
    hides_id_from_kafka: bool,
    setup: FollowerSetup,
    controllers: KnownControllers,
    copy: MetadataCopy,
    images: Arc<ImageChannel>,
    active: watch::Sender<Option<ControllerLocation>>,
    /// The connection that the last request was sent on.
    connection: Option<Peer>,
    monitor: QuorumMonitor,
    search: LeaderSearch,
}

/// The time for which no active controller has been found. The warning is delayed, because an election takes a moment.
struct LeaderSearch {
    began: Instant,
    next_warning: Duration,
}

impl Default for LeaderSearch {
    fn default() -> Self {
        Self { began: Instant::now(), next_warning: WARN_AFTER }
    }
}

impl LeaderSearch {
    fn note(&mut self, why: &dyn fmt::Display) {
        if self.next_warning <= self.began.elapsed() {
            self.next_warning *= 2;
            tracing::warn!(%why, "no active controller is found");
        } else {
            tracing::debug!(%why, "trying another controller");
        }
    }
}

impl MetadataFetcher {
    /// Continues after the newest image in `images`, and publishes new images there.
    fn new(
        setup: FollowerSetup,
        images: Arc<ImageChannel>,
        monitor: QuorumMonitor,
    ) -> MetadataFetcher {
        MetadataFetcher {
            hides_id_from_kafka: false,
            controllers: KnownControllers::new(setup.controllers.clone(), setup.listener.clone()),
            copy: MetadataCopy::after(images.current(), setup.directory),
            active: watch::Sender::default(),
            connection: None,
            search: LeaderSearch::default(),
            setup,
            images,
            monitor,
        }
    }

    /// Works like [`Self::new`], for a node that is a controller itself.
    pub(crate) fn of_controller(
        setup: FollowerSetup,
        images: Arc<ImageChannel>,
        monitor: QuorumMonitor,
    ) -> MetadataFetcher {
        MetadataFetcher {
            hides_id_from_kafka: true,
            ..MetadataFetcher::new(setup, images, monitor)
        }
    }

    /// The controller that has served the last Fetch, if this node has caught up with it.
    pub(crate) fn observed(&self) -> Option<ObservedLeader> {
        let peer = self.connection.as_ref()?;
        let is_active =
            *self.active.borrow() == Some(ControllerLocation::At(peer.address().to_owned()));
        let leader = self.copy.leader();
        (is_active && self.copy.is_current()).then(|| ObservedLeader {
            id: leader.id,
            epoch: leader.epoch,
            address: peer.address().to_owned(),
            is_kafka: is_kafka(peer),
        })
    }

    fn replica_id(&self) -> BrokerId {
        if self.hides_id_from_kafka && self.connection.as_ref().is_some_and(is_kafka) {
            BrokerId(-1)
        } else {
            BrokerId(self.setup.node_id)
        }
    }

    /// Sends one Fetch and applies its response. After a network failure it backs off, and the next step tries another controller.
    pub(crate) async fn step(&mut self) -> Result<(), Error> {
        let fetched = self.fetch().await;
        let leader = self.copy.leader();
        let has_response = self.connection.is_some() && fetched.is_ok();
        self.monitor.update(|status| {
            status.leader = (has_response && 0 <= leader.id).then_some(leader.id);
            status.epoch = leader.epoch;
            status.high_watermark = self.copy.image().offset + 1;
            status.log_end_offset = self.copy.fetch_partition().fetch_offset;
        });
        match fetched {
            Ok(()) => Ok(()),
            Err(FetchError::Network(err)) => {
                self.search.note(&err);
                self.connection = None;
                self.active.send_if_modified(|known| known.take().is_some());
                tokio::time::sleep(BACKOFF).await;
                Ok(())
            }
            Err(FetchError::Metadata(err)) => Err(err),
        }
    }

    async fn fetch(&mut self) -> Result<(), FetchError> {
        self.connect().await?;
        let replica_id = self.replica_id();
        let Some(peer) = &mut self.connection else {
            return Ok(());
        };
        let address = peer.address().to_owned();
        let version = peer.version::<FetchRequest>(FETCH_NEWEST)?.max(FETCH_OLDEST);
        let request = FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from(self.setup.cluster_id.clone())))
            .with_replica_state(ReplicaState::default().with_replica_id(replica_id))
            .with_max_wait_ms(i32::try_from(WAIT_MAX.as_millis()).unwrap_or(i32::MAX))
            .with_max_bytes(SIZE_MAX)
            .with_session_epoch(-1)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(TOPIC_ID)
                    .with_partitions(vec![self.copy.fetch_partition()]),
            ]);
        let known = self.copy.leader();
        // The other controllers are polled too, because one that is frozen or partitioned away cannot report that it has been replaced.
        let replaced = async {
            tokio::time::sleep(OVERDUE).await;
            let others = self.controllers.others(self.copy.image(), &address);
            first_to_know_successor(others, self.setup.caller(), known.id).await
        };
        let response = tokio::select! {
            response = call(peer, version, &request, WAIT_MAX + REQUEST_TIMEOUT, &self.monitor) => response?,
            other = replaced => {
                tracing::info!("the controller at {address} does not respond, and the one at {other} knows its successor");
                self.controllers.switch_to(other);
                return Err(peer::Error::Silent { address, waited: OVERDUE }.into());
            }
        };
        let next = self.apply_response(&response)?;
        let is_new_leader = self.copy.leader() != known;
        match next {
            FetchStep::Fetch => {
                self.search = LeaderSearch::default();
                let location = Some(ControllerLocation::At(address));
                self.active.send_if_modified(|known| {
                    let is_other = *known != location;
                    *known = location;
                    is_other
                });
            }
            // This controller is the leader, and has named its epoch. Keep the connection.
            FetchStep::FindLeader if is_new_leader && self.controllers.is_leader_at(&address) => (),
            FetchStep::FindLeader => {
                self.search.note(&refusal(&address, &response));
                self.connection = None;
                let is_forbidden =
                    response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
                if is_forbidden {
                    tokio::time::sleep(LONG_BACKOFF).await;
                } else if !is_new_leader {
                    tokio::time::sleep(BACKOFF).await;
                }
            }
            FetchStep::Load(id) => self.load(id).await?,
        }
        self.images.publish(self.copy.image().clone())?;
        Ok(())
    }

    fn apply_response(&mut self, response: &FetchResponse) -> Result<FetchStep, FetchError> {
        let partition = response.responses.first().and_then(|it| it.partitions.first());
        let Some(partition) = partition else {
            if response.error_code == ErrorCode::InconsistentClusterId.code() {
                return Err(FetchError::Metadata(Error::Setup(format!(
                    "the controllers belong to another cluster than {}",
                    self.setup.cluster_id
                ))));
            }
            return Ok(FetchStep::FindLeader);
        };
        let next = self.copy.apply_response(partition)?;
        let leader = &partition.current_leader;
        let endpoints = &response.node_endpoints;
        self.controllers.note_leader(self.copy.image(), leader, endpoints);
        Ok(next)
    }

    /// Connects to the active controller if it is known, and otherwise to another one. An open connection is kept.
    async fn connect(&mut self) -> Result<(), FetchError> {
        // The connection may have ended, for example because its SASL session has expired.
        self.connection = self.connection.take().and_then(Peer::if_open);
        if self.connection.is_none()
            && let Some(address) = self.controllers.next(self.copy.image())
        {
            self.connection =
                Some(Peer::connect(&address, &self.setup.caller(), REQUEST_TIMEOUT).await?);
        }
        Ok(())
    }

    /// Fetches a snapshot chunk by chunk, and loads it.
    async fn load(&mut self, id: SnapshotId) -> Result<(), FetchError> {
        let mut bytes = BytesMut::new();
        let replica_id = self.replica_id();
        let Some(peer) = &mut self.connection else {
            return Ok(());
        };
        let version = peer.version::<FetchSnapshotRequest>(1)?;
        loop {
            let partition = snapshot::PartitionSnapshot::default()
                .with_current_leader_epoch(self.copy.leader().epoch)
                .with_snapshot_id(
                    snapshot::SnapshotId::default()
                        .with_end_offset(id.end_offset)
                        .with_epoch(id.epoch),
                )
                .with_position(i64::try_from(bytes.len()).unwrap_or(i64::MAX));
            let topic = snapshot::TopicSnapshot::default()
                .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
                .with_partitions(vec![partition]);
            let request = FetchSnapshotRequest::default()
                .with_cluster_id(Some(StrBytes::from(self.setup.cluster_id.clone())))
                .with_replica_id(replica_id)
                .with_max_bytes(SIZE_MAX)
                .with_topics(vec![topic]);
            let response = call(peer, version, &request, REQUEST_TIMEOUT, &self.monitor).await?;
            let part = response.topics.first().and_then(|it| it.partitions.first());
            // The snapshot has been replaced, or another controller is active. The next Fetch shows which.
            let Some(part) = part.filter(|it| it.error_code == 0) else {
                tokio::time::sleep(BACKOFF).await;
                return Ok(());
            };
            bytes.extend_from_slice(&part.unaligned_records);
            let size = usize::try_from(part.size).unwrap_or(0);
            if size <= bytes.len() || part.unaligned_records.is_empty() {
                break;
            }
        }
        let bytes: Bytes = bytes.freeze();
        if let Some(why) = snapshot_damage(&bytes) {
            // A retry can succeed, because the controller checks its file when a transfer begins, and replaces a damaged one.
            let controller = peer.address();
            tracing::warn!(
                controller,
                ?id,
                why,
                "the controller's snapshot is damaged: fetching it again"
            );
            tokio::time::sleep(LONG_BACKOFF).await;
            return Ok(());
        }
        let image = snapshot_image(&bytes, id, &self.setup.cluster_id);
        let image = image.ok_or_else(|| {
            Error::Corrupt(format!("the controllers' snapshot {id:?} cannot be read"))
        })?;
        self.copy.replace(image);
        Ok(())
    }
}

fn is_kafka(peer: &Peer) -> bool {
    Program::of(peer.versions()) == Program::Kafka
}

/// Sends a request, and counts it and its response.
async fn call<R: Request>(
    peer: &mut Peer,
    version: i16,
    request: &R,
    timeout: Duration,
    monitor: &QuorumMonitor,
) -> Result<R::Response, peer::Error> {
    monitor.sent_request(request.compute_size(version).unwrap_or(0));
    let response = peer.call(version, request, timeout).await?;
    monitor.received_response(response.compute_size(version).unwrap_or(0));
    Ok(response)
}

/// Describes why a controller has sent no metadata.
fn refusal(address: &str, response: &FetchResponse) -> String {
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let code = partitions.next().map_or(response.error_code, |it| it.error_code);
    format!("{address} responds with {}", explain(code))
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum FetchError {
    /// The request has failed, but another controller may respond.
    Network(#[from] peer::Error),
    Metadata(#[from] Error),
}
