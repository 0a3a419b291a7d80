//! Follows the metadata log over the network, and finds the active controller on the way.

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
    stream::{Caller, Security},
    task,
};
use protocol::{error::ErrorCode, program::Program, versions};
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
};
use uuid::Uuid;

use super::{
    active::{ActiveController, Location},
    controllers::{Address, Controllers},
    copy::{Copy, Next},
    images::Images,
    log::{TOPIC, TOPIC_ID},
    snapshot::{SnapshotId, snapshot_damage, snapshot_image},
    status::Monitor,
};
use crate::error::Error;

const LOG: &str = "sordini_replication::metadata::follower";

/// How long a controller holds an answer back when there is nothing new.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// How long it may take beyond that before another controller is asked (`controller.quorum.request.timeout.ms`).
const PATIENCE: Duration = Duration::from_secs(2);

/// When a Fetch has had no response for so long, the other controllers are asked whether they have elected another.
const OVERDUE: Duration = Duration::from_millis(750);

/// The pause between two such requests to one controller.
const ELECTION_POLL: Duration = Duration::from_millis(50);

/// The pause after a failure (`controller.quorum.retry.backoff.ms`).
const BACKOFF: Duration = Duration::from_millis(20);

/// The pause after a refusal: somebody has to change something before the next attempt can do better.
const REFUSED: Duration = Duration::from_secs(1);

const WARN_AFTER: Duration = Duration::from_secs(5);

/// Topic ids, and the leader's address in answers, came with these.
const FETCH_OLDEST: i16 = 17;
const FETCH_NEWEST: i16 = 18;

const SIZE_MAX: i32 = 1 << 20;

pub struct Setup {
    pub node_id: i32,
    pub cluster_id: String,
    /// The id of this node's metadata directory, once it is known.
    pub directory: Uuid,
    /// Where to begin to look for the active controller.
    pub controllers: Vec<Address>,
    /// The name of the controllers' listener. Without one the first of each controller is taken.
    pub listener: Option<String>,
    /// How connections to controllers are secured.
    pub security: Security,
}

impl Setup {
    fn caller(&self) -> Caller {
        let client_id = format!("sordini-broker-{}", self.node_id);
        self.security.caller(&client_id)
    }

    fn is_a_controller(&self) -> Error {
        Error::Setup(format!(
            "node {} is a controller of this cluster, and a node that is only a broker needs a node.id of its own",
            self.node_id
        ))
    }
}

/// The id of the controllers' cluster, from the first that answers. Refuses a `node.id` that a controller has.
pub async fn cluster_id(setup: &Setup, patience: Duration) -> Result<String, Error> {
    let mut refusals = BTreeMap::new();
    let mut silence = Silence::default();
    let asking = async {
        loop {
            let mut pause = BACKOFF;
            for Address { address, .. } in &setup.controllers {
                let refusal = match describe(address, &setup.caller()).await {
                    // A cluster that has just begun.
                    Ok(answer) if answer.error_code == 0 && answer.brokers.is_empty() => {
                        format!("{address} does not know the controllers yet")
                    }
                    Ok(answer) if answer.error_code == 0 => {
                        let mut controllers = answer.brokers.iter();
                        return match controllers.any(|it| it.broker_id.0 == setup.node_id) {
                            true => Err(setup.is_a_controller()),
                            false => Ok(answer.cluster_id.to_string()),
                        };
                    }
                    Ok(answer) => {
                        pause = REFUSED;
                        format!("{address} answers {}", named(answer.error_code))
                    }
                    Err(err) => err.to_string(),
                };
                silence.note(&refusal);
                refusals.insert(address, refusal);
            }
            tokio::time::sleep(pause).await;
        }
    };
    let found = tokio::time::timeout(patience, asking).await;
    found.unwrap_or_else(|_| {
        let refusals: Vec<String> = refusals.into_values().collect();
        Err(Error::Silent(format!(
            "no controller says which cluster it belongs to (controller.quorum.voters, controller.quorum.bootstrap.servers): {}",
            refusals.join("; ")
        )))
    })
}

/// The cluster id of the controller at `address` (`host:port`). `None` if no controller responds there within a few seconds.
pub async fn cluster_at(address: &str, setup: &Setup) -> Option<String> {
    let described = describe(address, &setup.caller()).await.ok()?;
    (described.error_code == 0).then(|| described.cluster_id.to_string())
}

async fn describe(address: &str, caller: &Caller) -> Result<DescribeClusterResponse, peer::Error> {
    describe_on(&mut Peer::connect(address, caller, PATIENCE).await?).await
}

async fn describe_on(peer: &mut Peer) -> Result<DescribeClusterResponse, peer::Error> {
    const CONTROLLERS: i8 = 2;
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let version = peer.version::<DescribeClusterRequest>(2)?;
    peer.call(version, &request, PATIENCE).await
}

/// Returns the first of `addresses` whose controller names another active one than `leader`.
async fn first_to_know_successor(addresses: Vec<String>, caller: Caller, leader: i32) -> String {
    let poll = |address: String| {
        let caller = caller.clone();
        async move {
            let mut peer = Peer::connect(&address, &caller, PATIENCE).await.ok()?;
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

fn named(code: i16) -> String {
    match ErrorCode::try_from_code(code) {
        Some(code @ ErrorCode::ClusterAuthorizationFailed) => format!(
            "{code:?}: this node's principal has no CLUSTER_ACTION on the cluster. Add it to super.users of the controllers; their \
             log names it"
        ),
        Some(code) => format!("{code:?}"),
        None => code.to_string(),
    }
}

/// Starts to follow, and returns when everything is known that was committed by then. Fails only if the controllers have
/// another cluster's metadata, or one of them this node's id.
pub async fn follow(setup: Setup) -> Result<Followed, Error> {
    let images = Arc::new(Images::new(Arc::new(ClusterImage::empty(
        &setup.cluster_id,
    ))));
    let monitor = Monitor::default();
    let mut following = Following::new(setup, images.clone(), monitor.clone());
    let is_active = following.active.subscribe();
    while !following.copy.is_current() {
        following.step().await?;
        let own = following.setup.node_id;
        if following.copy.leader().id == own || following.copy.image().voter(own).is_some() {
            return Err(following.setup.is_a_controller());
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
    Ok(Followed {
        images,
        active: ActiveController::new(is_active),
        task: Task(task, monitor),
    })
}

/// Metadata that is followed until nobody needs the way to the active controller any more.
pub struct Followed {
    pub images: Arc<Images>,
    pub active: ActiveController,
    pub task: Task,
}

/// What follows the metadata.
pub struct Task(JoinHandle<Option<Error>>, Monitor);

impl Task {
    /// Shows how far this node has followed, and whom.
    pub fn monitor(&self) -> Monitor {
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

/// The active controller, as a node knows it that follows by Fetch and has everything that is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Observed {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// `host:port`
    pub(crate) address: String,
    pub(crate) is_kafka: bool,
}

pub(crate) struct Following {
    /// This node is a controller. Apache Kafka takes a Fetch with a voter's id as the promise that the records are on that voter's disk.
    hides_id_from_kafka: bool,
    setup: Setup,
    controllers: Controllers,
    copy: Copy,
    images: Arc<Images>,
    active: watch::Sender<Option<Location>>,
    /// Whom the last question went to.
    asked: Option<Peer>,
    monitor: Monitor,
    silence: Silence,
}

/// How long no active controller has been found. That is worth a warning only once it lasts: elections take a moment.
struct Silence {
    began: Instant,
    next_warning: Duration,
}

impl Default for Silence {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            next_warning: WARN_AFTER,
        }
    }
}

impl Silence {
    fn note(&mut self, why: &dyn fmt::Display) {
        if self.next_warning <= self.began.elapsed() {
            self.next_warning *= 2;
            tracing::warn!(target: LOG, %why, "no active controller is found");
        } else {
            tracing::debug!(target: LOG, %why, "another controller is asked");
        }
    }
}

impl Following {
    /// Goes on behind the newest of `images`, and publishes there.
    fn new(setup: Setup, images: Arc<Images>, monitor: Monitor) -> Following {
        Following {
            hides_id_from_kafka: false,
            controllers: Controllers::new(setup.controllers.clone(), setup.listener.clone()),
            copy: Copy::behind(images.current(), setup.directory),
            active: watch::Sender::default(),
            asked: None,
            silence: Silence::default(),
            setup,
            images,
            monitor,
        }
    }

    /// The same for a node that is a controller itself.
    pub(crate) fn of_controller(setup: Setup, images: Arc<Images>, monitor: Monitor) -> Following {
        Following {
            hides_id_from_kafka: true,
            ..Following::new(setup, images, monitor)
        }
    }

    /// The controller that has served the last Fetch, unless this node is still behind it.
    pub(crate) fn observed(&self) -> Option<Observed> {
        let peer = self.asked.as_ref()?;
        let is_active = *self.active.borrow() == Some(Location::To(peer.address().to_owned()));
        let leader = self.copy.leader();
        (is_active && self.copy.is_current()).then(|| Observed {
            id: leader.id,
            epoch: leader.epoch,
            address: peer.address().to_owned(),
            is_kafka: is_kafka(peer),
        })
    }

    fn replica_id(&self) -> BrokerId {
        match self.hides_id_from_kafka && self.asked.as_ref().is_some_and(is_kafka) {
            true => BrokerId(-1),
            false => BrokerId(self.setup.node_id),
        }
    }

    /// One question and its answer. Network failures are followed by a pause and another controller.
    pub(crate) async fn step(&mut self) -> Result<(), Error> {
        let asked = self.ask().await;
        let (leader, is_heard) = (self.copy.leader(), self.asked.is_some() && asked.is_ok());
        self.monitor.update(|status| {
            status.leader = (is_heard && 0 <= leader.id).then_some(leader.id);
            status.epoch = leader.epoch;
            status.high_watermark = self.copy.image().offset + 1;
            status.log_end_offset = self.copy.asks().fetch_offset;
        });
        match asked {
            Ok(()) => Ok(()),
            Err(Fault::Network(err)) => {
                self.silence.note(&err);
                self.asked = None;
                self.active.send_if_modified(|known| known.take().is_some());
                tokio::time::sleep(BACKOFF).await;
                Ok(())
            }
            Err(Fault::Metadata(err)) => Err(err),
        }
    }

    async fn ask(&mut self) -> Result<(), Fault> {
        self.connect().await?;
        let replica_id = self.replica_id();
        let Some(peer) = &mut self.asked else {
            return Ok(());
        };
        let address = peer.address().to_owned();
        let version = peer
            .version::<FetchRequest>(FETCH_NEWEST)?
            .max(FETCH_OLDEST);
        let request = FetchRequest::default()
            .with_cluster_id(Some(StrBytes::from(self.setup.cluster_id.clone())))
            .with_replica_state(ReplicaState::default().with_replica_id(replica_id))
            .with_max_wait_ms(i32::try_from(WAIT_MAX.as_millis()).unwrap_or(i32::MAX))
            .with_max_bytes(SIZE_MAX)
            .with_session_epoch(-1)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(TOPIC_ID)
                    .with_partitions(vec![self.copy.asks()]),
            ]);
        let known = self.copy.leader();
        // A controller that is frozen or cut off cannot say that it has been replaced.
        let replaced = async {
            tokio::time::sleep(OVERDUE).await;
            let others = self.controllers.others(self.copy.image(), &address);
            first_to_know_successor(others, self.setup.caller(), known.id).await
        };
        let answer = tokio::select! {
            answer = call(peer, version, &request, WAIT_MAX + PATIENCE, &self.monitor) => answer?,
            other = replaced => {
                tracing::info!(target: LOG, "the controller at {address} is silent, and the one at {other} knows its successor");
                self.controllers.leave_for(other);
                return Err(peer::Error::Silent { address, waited: OVERDUE }.into());
            }
        };
        let next = self.take(&answer)?;
        let is_news = self.copy.leader() != known;
        match next {
            Next::Fetch => {
                self.silence = Silence::default();
                let location = Some(Location::To(address));
                self.active.send_if_modified(|known| {
                    let is_other = *known != location;
                    *known = location;
                    is_other
                });
            }
            // It leads, and has said in which epoch.
            Next::LookElsewhere if is_news && self.controllers.leads(&address) => (),
            Next::LookElsewhere => {
                self.silence.note(&refusal(&address, &answer));
                self.asked = None;
                let is_forbidden =
                    answer.error_code == ErrorCode::ClusterAuthorizationFailed.code();
                if is_forbidden {
                    tokio::time::sleep(REFUSED).await;
                } else if !is_news {
                    tokio::time::sleep(BACKOFF).await;
                }
            }
            Next::Load(id) => self.load(id).await?,
        }
        self.images.publish(self.copy.image().clone())?;
        Ok(())
    }

    fn take(&mut self, answer: &FetchResponse) -> Result<Next, Fault> {
        let partition = answer
            .responses
            .first()
            .and_then(|it| it.partitions.first());
        let Some(partition) = partition else {
            if answer.error_code == ErrorCode::InconsistentClusterId.code() {
                return Err(Fault::Metadata(Error::Setup(format!(
                    "the controllers belong to another cluster than {}",
                    self.setup.cluster_id
                ))));
            }
            return Ok(Next::LookElsewhere);
        };
        let next = self.copy.take(partition)?;
        let (leader, endpoints) = (&partition.current_leader, &answer.node_endpoints);
        self.controllers.lead(self.copy.image(), leader, endpoints);
        Ok(next)
    }

    /// To the active controller if it is known, else to another.
    async fn connect(&mut self) -> Result<(), Fault> {
        // A login may have ended.
        self.asked = self.asked.take().and_then(Peer::if_open);
        if self.asked.is_none()
            && let Some(address) = self.controllers.next(self.copy.image())
        {
            self.asked = Some(Peer::connect(&address, &self.setup.caller(), PATIENCE).await?);
        }
        Ok(())
    }

    /// Loads a snapshot, piece by piece.
    async fn load(&mut self, id: SnapshotId) -> Result<(), Fault> {
        let (mut bytes, replica_id) = (BytesMut::new(), self.replica_id());
        let Some(peer) = &mut self.asked else {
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
            let answer = call(peer, version, &request, PATIENCE, &self.monitor).await?;
            let part = answer.topics.first().and_then(|it| it.partitions.first());
            // Another snapshot takes its place, or another controller is active: the next Fetch tells.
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
            // The controller checks its file when a transfer begins, and replaces a damaged one.
            let controller = peer.address();
            tracing::warn!(
                target: LOG,
                controller,
                ?id,
                why,
                "the controller's snapshot is damaged: fetching it again"
            );
            tokio::time::sleep(REFUSED).await;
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
    monitor: &Monitor,
) -> Result<R::Response, peer::Error> {
    let in_codec = versions::in_codec(peer::key::<R>(), version);
    monitor.sent_request(request.compute_size(in_codec).unwrap_or(0));
    let response = peer.call(version, request, timeout).await?;
    monitor.received_response(response.compute_size(in_codec).unwrap_or(0));
    Ok(response)
}

/// Why a controller has sent no metadata.
fn refusal(address: &str, answer: &FetchResponse) -> String {
    let mut partitions = answer.responses.iter().flat_map(|it| &it.partitions);
    let code = partitions
        .next()
        .map_or(answer.error_code, |it| it.error_code);
    format!("{address} answers {}", named(code))
}

enum Fault {
    /// Another controller may answer.
    Network(peer::Error),
    Metadata(Error),
}

impl From<peer::Error> for Fault {
    fn from(err: peer::Error) -> Fault {
        Fault::Network(err)
    }
}

impl From<Error> for Fault {
    fn from(err: Error) -> Fault {
        Fault::Metadata(err)
    }
}
