//! A test cluster of controllers in one process. Each node has a directory and a loopback address, which refuses connections while the
//! node is down. Tests can partition the network.

#[path = "../../../../storage/tests/storage/watched.rs"]
#[allow(dead_code, reason = "a part of it is used here")]
mod watched;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use cluster::{ClusterImage, ConfigResource, ListenerEndpoint, ResourceKind};
use controller::{
    active::{Controller, ControllerConfig, NewVoter},
    decisions::{
        configs::{ConfigOperation, ConfigRules, OperationKind},
        topics::TopicDefaults,
    },
    error::{ChangeRefusal, Error},
    metadata::log::MetadataRetention,
    quorum::{
        network::KEYS,
        node::{QuorumSettings, RaftTimeouts},
        voters::QuorumHandle,
    },
};
use network::stream::ConnectionSecurity;
use protocol::{frame::FrameBuffer, records::control::VoterEndpoint};
use storage::{directory::Directory, disk::Disk, properties::NodeIdentity};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::{JoinHandle, JoinSet},
};
use uuid::Uuid;

use self::watched::{Call, watched};
use crate::loopback::Subnet;

pub(crate) const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";

/// Longer than anything here takes on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// On a slow link, a message of more than this many bytes is slow.
const LIGHT: usize = 100_000;

/// The keys of what only a leader sends: entries and checkpoints.
const FROM_LEADER: [i16; 2] = [20_002, 20_003];

/// How many other requests a node handles while one is on a slow link.
const MEANWHILE: usize = 5;

pub(crate) struct Cluster {
    pub(crate) timeouts: RaftTimeouts,
    pub(crate) snapshot_bytes: u64,
    /// The initial controllers of a dynamic quorum. Without any, all nodes are static voters.
    pub(crate) initial: Vec<i32>,
    /// The active controller of each epoch, and every other node that has been active in it.
    leaders: Arc<Mutex<BTreeMap<i32, BTreeSet<i32>>>>,
    /// With their directory ids.
    dirs: BTreeMap<i32, (TempDir, Uuid)>,
    addresses: BTreeMap<i32, SocketAddr>,
    nodes: BTreeMap<i32, Node>,
    cut: watch::Sender<BTreeSet<i32>>,
    /// Senders and receivers between which nothing arrives.
    parted: watch::Sender<BTreeSet<(i32, i32)>>,
    /// A sync of a node's disk waits until the sender of its channel is dropped.
    stalls: BTreeMap<i32, Arc<Mutex<Option<mpsc::Receiver<()>>>>>,
    /// Whether a large request is delayed until the node has handled `MEANWHILE` others.
    is_slow: Arc<AtomicBool>,
    /// Nodes that no entries or checkpoints come to.
    starved: watch::Sender<BTreeSet<i32>>,
    /// How many responses each node has sent.
    response_count: BTreeMap<i32, watch::Sender<usize>>,
    /// How many times all of them were started.
    starts: i32,
}

struct Node {
    controller: Controller,
    directory: Arc<Directory>,
    server: JoinHandle<()>,
}

/// A node that is being started.
pub(crate) type Starting = JoinHandle<Result<(Controller, Arc<Directory>, JoinHandle<()>), Error>>;

impl Cluster {
    pub(crate) fn new(count: i32) -> Cluster {
        let subnet = Subnet::new();
        let address = |id: i32| {
            let free = std::net::TcpListener::bind((subnet.host(10 + id), 0));
            (id, free.and_then(|it| it.local_addr()).expect("a free port"))
        };
        Cluster {
            timeouts: RaftTimeouts::default(),
            snapshot_bytes: 20 << 20,
            initial: Vec::new(),
            leaders: Arc::default(),
            dirs: (1..=count).map(|id| (id, formatted(id))).collect(),
            addresses: (1..=count).map(address).collect(),
            nodes: BTreeMap::new(),
            cut: watch::Sender::default(),
            parted: watch::Sender::default(),
            stalls: (1..=count).map(|id| (id, Arc::default())).collect(),
            is_slow: Arc::default(),
            starved: watch::Sender::default(),
            response_count: (1..=count).map(|id| (id, watch::Sender::new(0))).collect(),
            starts: 0,
        }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i32> + use<> {
        self.addresses.keys().copied().collect::<Vec<_>>().into_iter()
    }

    /// The two others of three.
    pub(crate) fn others(&self, id: i32) -> [i32; 2] {
        let others: Vec<i32> = self.ids().filter(|it| *it != id).collect();
        others.try_into().expect("three nodes")
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = i32> {
        self.nodes.keys().copied()
    }

    pub(crate) async fn start_all(&mut self) {
        let ids = self.ids().filter(|id| self.initial.is_empty() || self.initial.contains(id));
        let starting: Vec<_> = ids.map(|id| (id, self.begin_to_start(id))).collect();
        for (id, starting) in starting {
            self.started(id, starting).await;
        }
        let start = self.starts.to_string();
        self.starts += 1;
        // While they start, the first to lead may lose that again.
        while self.try_decide(self.active().await, "start", &start).await.is_err() {}
        self.commit("start", &start).await;
    }

    pub(crate) async fn start(&mut self, id: i32) {
        let starting = self.begin_to_start(id);
        self.started(id, starting).await;
    }

    pub(crate) async fn started(&mut self, id: i32, starting: Starting) {
        let started = within(starting, "a start").await.unwrap();
        let (controller, directory, server) = started.unwrap();
        let node = Node { controller, directory, server };
        self.nodes.insert(id, node);
    }

    pub(crate) fn begin_to_start(&self, id: i32) -> Starting {
        self.begin_to_start_with(id, self.addresses.clone())
    }

    fn begin_to_start_with(&self, id: i32, addresses: BTreeMap<i32, SocketAddr>) -> Starting {
        self.cut.send_modify(|cut| {
            cut.remove(&id);
        });
        let own = self.addresses[&id];
        let addresses = addresses.iter().map(|(id, it)| (*id, it.to_string()));
        let mut settings =
            QuorumSettings { node_id: id, timeouts: self.timeouts, ..QuorumSettings::default() };
        match &self.initial[..] {
            [] => settings.voters = addresses.collect(),
            initial => {
                settings.bootstrap_servers = addresses.map(|(_, address)| address).collect();
                let is_initial = initial.contains(&id) && self.starts == 0;
                let initial = initial.iter().filter(|_| is_initial);
                settings.initial = initial.map(|id| self.voter(*id).into()).collect();
            }
        }
        let voters = QuorumHandle::with(settings, &ConnectionSecurity::default());
        let leaders = self.leaders.clone();
        let dir = self.dir(id).to_owned();
        let network = Network {
            cut: self.cut.subscribe(),
            parted: self.parted.subscribe(),
            is_slow: self.is_slow.clone(),
            starved: self.starved.subscribe(),
            response_count: self.response_count[&id].clone(),
        };
        let snapshot_bytes = self.snapshot_bytes;
        let stall = self.stalls[&id].clone();
        let disk = watched(move |call, _| {
            if call == Call::Sync
                && let Some(end) = &*stall.lock().unwrap()
            {
                let _ = end.recv();
            }
            Ok(())
        });
        tokio::spawn(async move {
            let voters = voters?;
            let listener = TcpListener::bind(own).await.expect("the port is free again");
            let server = tokio::spawn(serve(listener, id, voters.clone(), network));
            let (config, directory) = config(id, own, disk, &dir, voters, snapshot_bytes);
            match Controller::start(config).await {
                Ok(controller) => {
                    tokio::spawn(note_epochs(id, controller.active(), leaders));
                    Ok((controller, directory, server))
                }
                Err(err) => {
                    server.abort();
                    let _ = server.await;
                    Err(err)
                }
            }
        })
    }

    /// Starts a node as the only controller.
    pub(crate) async fn start_alone(&mut self, id: i32) {
        let own = BTreeMap::from([(id, self.addresses[&id])]);
        let starting = self.begin_to_start_with(id, own);
        self.started(id, starting).await;
    }

    /// Why a node does not start if these are configured to vote.
    pub(crate) async fn refused_with(&self, id: i32, voters: &[i32]) -> String {
        let somewhere = self.addresses[&id];
        let address = |id: &i32| (*id, *self.addresses.get(id).unwrap_or(&somewhere));
        let voters = voters.iter().map(address).collect();
        self.why_not(self.begin_to_start_with(id, voters)).await
    }

    pub(crate) async fn why_not(&self, starting: Starting) -> String {
        match within(starting, "a refusal").await.unwrap() {
            Ok(_) => panic!("it starts"),
            Err(err) => err.to_string(),
        }
    }

    /// The other nodes see a killed process: its connections close, and new ones are refused.
    pub(crate) async fn kill(&mut self, id: i32) {
        self.kill_all(&[id]).await;
    }

    /// The same for several at once.
    pub(crate) async fn kill_all(&mut self, ids: &[i32]) {
        let killed: Vec<Node> = ids
            .iter()
            .map(|id| {
                self.cut_off(*id);
                let node = self.nodes.remove(id).expect("it runs");
                node.server.abort();
                node
            })
            .collect();
        for node in killed {
            let _ = node.server.await;
            node.controller.shutdown().await;
        }
    }

    pub(crate) fn lose_disk(&mut self, id: i32) {
        self.dirs.insert(id, formatted(id));
    }

    /// Gives a node another disk, or an empty one, and returns the one that it had.
    pub(crate) fn swap_disk(&mut self, id: i32, disk: Option<(TempDir, Uuid)>) -> (TempDir, Uuid) {
        let disk = disk.unwrap_or_else(|| formatted(id));
        self.dirs.insert(id, disk).expect("it had one")
    }

    pub(crate) fn dir(&self, id: i32) -> &Path {
        self.dirs[&id].0.path()
    }

    pub(crate) fn controller(&self, id: i32) -> &Controller {
        &self.nodes[&id].controller
    }

    /// The node as an operator would add it.
    pub(crate) fn voter(&self, id: i32) -> NewVoter {
        let address = self.addresses[&id];
        NewVoter {
            id,
            directory: self.dirs[&id].1,
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: address.ip().to_string(),
                port: address.port(),
            }],
            kraft_versions: (0, 1),
        }
    }

    pub(crate) fn assert_one_leader_in_each_epoch(&self) {
        let leaders = self.leaders.lock().unwrap();
        assert!(!leaders.is_empty() && leaders.values().all(|ids| ids.len() == 1), "{leaders:?}");
    }

    /// Partitions the node from all others, in both directions.
    pub(crate) fn cut_off(&self, id: i32) {
        self.cut.send_modify(|cut| {
            cut.insert(id);
        });
    }

    /// Two nodes do not hear each other any more. Both still hear all others.
    pub(crate) fn part(&self, one: i32, other: i32) {
        self.parted.send_modify(|parted| parted.extend([(one, other), (other, one)]));
    }

    /// Undoes every [`Self::part`].
    pub(crate) fn reunite(&self) {
        self.parted.send_replace(BTreeSet::new());
    }

    /// Returns when the node has responded to `count` more requests.
    pub(crate) async fn wait_for_responses(&self, id: i32, count: usize) {
        let mut response_count = self.response_count[&id].subscribe();
        let end = *response_count.borrow() + count;
        let responses = response_count.wait_for(|count| end <= *count);
        within(responses, "responses").await.unwrap();
    }

    /// The node's disk finishes no sync until the result is dropped.
    pub(crate) fn stall(&self, id: i32) -> mpsc::Sender<()> {
        let (stall, end) = mpsc::channel();
        *self.stalls[&id].lock().unwrap() = Some(end);
        stall
    }

    /// Changes a bit in each checkpoint of a node. Returns how many there are.
    pub(crate) fn damage_checkpoints(&self, id: i32) -> usize {
        let dir = self.dir(id).join("__cluster_metadata-0");
        let paths = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
        let paths: Vec<_> =
            paths.filter(|it| it.extension() == Some("checkpoint".as_ref())).collect();
        for path in &paths {
            let mut bytes = fs::read(path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(path, bytes).unwrap();
        }
        paths.len()
    }

    /// Keeps entries and checkpoints from a node. It hears who leads.
    pub(crate) fn starve(&self, id: i32) {
        self.starved.send_modify(|starved| {
            starved.insert(id);
        });
    }

    pub(crate) fn feed_all(&self) {
        self.starved.send_replace(BTreeSet::new());
    }

    pub(crate) fn slow_down(&self) {
        self.is_slow.store(true, Relaxed);
    }

    pub(crate) fn connect(&self, id: i32) {
        self.cut.send_modify(|cut| {
            cut.remove(&id);
        });
    }

    pub(crate) async fn stop(&mut self) {
        for (_, node) in std::mem::take(&mut self.nodes) {
            node.controller.shutdown().await;
            node.server.abort();
            let _ = node.server.await;
            node.directory.close(-1).unwrap();
        }
    }

    /// The node that decides.
    pub(crate) async fn active(&self) -> i32 {
        self.active_but(-1).await
    }

    /// One that decides and is not this one.
    pub(crate) async fn active_but(&self, not: i32) -> i32 {
        let mut waiting = JoinSet::new();
        for (id, node) in self.nodes.iter().filter(|(id, _)| **id != not) {
            let (id, mut active) = (*id, node.controller.active());
            waiting.spawn(async move {
                if active.wait_for(Option::is_some).await.is_err() {
                    std::future::pending::<()>().await;
                }
                id
            });
        }
        let first = within(waiting.join_next(), "an active controller").await;
        first.expect("there are nodes").unwrap()
    }

    pub(crate) async fn wait_for_leader(&self, id: i32, leader: Option<i32>) {
        let mut leaders = self.nodes[&id].controller.leader();
        let found = leaders.wait_for(|it| it.id == leader);
        within(found, "a leader").await.unwrap();
    }

    pub(crate) fn image(&self, id: i32) -> Arc<ClusterImage> {
        self.nodes[&id].controller.image()
    }

    pub(crate) fn log_start(&self, id: i32) -> i64 {
        self.nodes[&id].controller.log().start_offset()
    }

    /// Has a node decide something: a config that nothing depends on.
    pub(crate) async fn decide(&self, id: i32, name: &str, value: &str) {
        self.try_decide(id, name, value).await.unwrap();
    }

    pub(crate) async fn try_decide(&self, id: i32, name: &str, value: &str) -> Result<(), Error> {
        self.try_decide_all(id, vec![set(name, value)]).await
    }

    /// Has a node make one decision of more than a megabyte.
    pub(crate) async fn decide_much(&self, id: i32, value: &str) {
        let large = "x".repeat(32_000);
        let mut changes: Vec<_> = (0..40).map(|at| set(&format!("large{at}"), &large)).collect();
        changes.push(set("much", value));
        self.try_decide_all(id, changes).await.unwrap();
    }

    async fn try_decide_all(&self, id: i32, changes: Vec<ConfigOperation>) -> Result<(), Error> {
        let changes = vec![(ConfigResource::all_brokers(), changes)];
        let altered = self.nodes[&id].controller.alter_configs(changes, false);
        let mut altered = within(altered, "a response").await?;
        altered.remove(0).unwrap();
        Ok(())
    }

    /// Returns the value of a decided setting in the image of node `id`.
    pub(crate) fn decided(&self, id: i32, name: &str) -> Option<String> {
        find(&self.image(id), name)
    }

    /// The leader that a standby controller names in its refusal.
    pub(crate) async fn refusal(&self, id: i32) -> Option<i32> {
        match self.try_decide(id, "nothing", "").await {
            Err(Error::NotController { leader }) => leader,
            other => panic!("node {id}: {other:?}"),
        }
    }

    /// Waits until every node that runs has it so.
    pub(crate) async fn commit(&self, name: &str, value: &str) {
        for (id, node) in &self.nodes {
            let mut images = node.controller.watch();
            let known = images.wait_for(|image| find(image, name).as_deref() == Some(value));
            within(known, &format!("{name} on node {id}")).await.unwrap();
        }
    }

    /// Waits until every node that runs has applied the same, and compares.
    pub(crate) async fn assert_same(&self) {
        let newest = self.nodes.values().map(|it| it.controller.image());
        let newest = newest.max_by_key(|image| image.offset).expect("nodes");
        for (id, node) in &self.nodes {
            let mut images = node.controller.watch();
            let caught_up = images.wait_for(|image| newest.offset <= image.offset);
            let image = within(caught_up, "the newest image").await.unwrap().clone();
            assert_eq!(image.records(), newest.records(), "node {id}");
        }
    }

    /// Node `id`'s response to a request from another voter, which claims this cluster id and these voters.
    pub(crate) async fn request_as(&self, cluster_id: &str, voters: &[i32], id: i32) -> String {
        let sender = *voters.iter().find(|it| **it != id).expect("another");
        let mut body = BytesMut::new();
        body.extend(sender.to_be_bytes());
        body.extend(id.to_be_bytes());
        body.extend(u16::try_from(cluster_id.len()).unwrap().to_be_bytes());
        body.extend(cluster_id.as_bytes());
        body.extend(u32::try_from(voters.len()).unwrap().to_be_bytes());
        voters.iter().for_each(|id| body.extend(id.to_be_bytes()));
        // The quorum is static, there are no identities, and the request is for the status.
        body.extend([0; 5]);
        let mut request = BytesMut::new();
        request.extend(u32::try_from(10 + body.len()).unwrap().to_be_bytes());
        request.extend(20_000i16.to_be_bytes());
        request.extend([0, 4, 0, 0, 0, 7, 0xff, 0xff]);
        request.extend(body);
        let mut socket = TcpStream::connect(self.addresses[&id]).await.unwrap();
        socket.write_all(&request).await.unwrap();
        let response = next_frame(&mut socket, &mut FrameBuffer::default()).await.unwrap();
        String::from_utf8_lossy(&response[4..]).into_owned()
    }
}

fn formatted(id: i32) -> (TempDir, Uuid) {
    let dir = tempfile::tempdir().unwrap();
    let directory = open(storage::disk::real(), dir.path(), id).id();
    (dir, directory)
}

pub(crate) fn set(name: &str, value: &str) -> ConfigOperation {
    ConfigOperation {
        name: name.to_owned(),
        kind: OperationKind::Set,
        value: Some(value.to_owned()),
    }
}

pub(crate) fn find(image: &ClusterImage, name: &str) -> Option<String> {
    image.config(ResourceKind::Broker, "")?.get(name).cloned()
}

pub(crate) async fn within<T>(work: impl Future<Output = T>, what: &str) -> T {
    let done = tokio::time::timeout(TIMEOUT, work).await;
    done.unwrap_or_else(|_| panic!("waiting for {what}"))
}

/// The faults of a node's network.
#[derive(Clone)]
struct Network {
    cut: watch::Receiver<BTreeSet<i32>>,
    parted: watch::Receiver<BTreeSet<(i32, i32)>>,
    is_slow: Arc<AtomicBool>,
    starved: watch::Receiver<BTreeSet<i32>>,
    /// How many responses the node has sent.
    response_count: watch::Sender<usize>,
}

impl Network {
    /// Returns when all of a request has arrived. `false` if it was lost.
    async fn carry(&self, id: i32, request: &[u8]) -> bool {
        if self.parted.borrow().contains(&(sender(request), id)) {
            std::future::pending::<()>().await;
        }
        let key = i16::from_be_bytes([request[0], request[1]]);
        let is_starved = |starved: &BTreeSet<i32>| starved.contains(&id);
        // A request without entries ends with their count.
        let is_heartbeat = request.ends_with(&[0; 4]);
        if FROM_LEADER.contains(&key) && !is_heartbeat && is_starved(&self.starved.borrow()) {
            let mut starved = self.starved.clone();
            let _ = starved.wait_for(|starved| !is_starved(starved)).await;
            return false;
        }
        if self.is_slow.load(Relaxed) && LIGHT < request.len() {
            let mut response_count = self.response_count.subscribe();
            let end = *response_count.borrow_and_update() + MEANWHILE;
            let _ = response_count.wait_for(|count| end <= *count).await;
        }
        true
    }
}

/// A controllers' listener. Ends with all of its connections.
async fn serve(listener: TcpListener, id: i32, voters: QuorumHandle, network: Network) {
    let mut connections = JoinSet::new();
    loop {
        let (socket, _) = listener.accept().await.expect("a connection");
        connections.spawn(connection(socket, id, voters.clone(), network.clone()));
    }
}

async fn connection(mut socket: TcpStream, id: i32, voters: QuorumHandle, network: Network) {
    let mut cut = network.cut.clone();
    let mut inbox = FrameBuffer::default();
    while let Some(request) = next_frame(&mut socket, &mut inbox).await {
        // These nodes serve none of Apache Kafka's requests, so that an observer finds no metadata to fetch.
        if !KEYS.contains(&i16::from_be_bytes([request[0], request[1]])) {
            return;
        }
        let sender = sender(&request);
        let is_there = |cut: &BTreeSet<i32>| !cut.contains(&id) && !cut.contains(&sender);
        // Without a network there is silence. What was on its way is lost.
        if !is_there(&cut.borrow()) {
            let _ = cut.wait_for(is_there).await;
            return;
        }
        // If the sender has closed the connection, the request counts as incomplete.
        if !network.carry(id, &request).await || matches!(socket.try_read(&mut [0]), Ok(0)) {
            return;
        }
        let Ok(response) = voters.handle(request).await else {
            return;
        };
        network.response_count.send_modify(|count| *count += 1);
        if !is_there(&cut.borrow()) || socket.write_all(&response).await.is_err() {
            return;
        }
    }
}

async fn next_frame(socket: &mut TcpStream, inbox: &mut FrameBuffer) -> Option<Bytes> {
    loop {
        if let Some(frame) = inbox.next(100 << 20).expect("a frame") {
            return Some(frame);
        }
        if socket.read_buf(&mut inbox.room()).await.ok()? == 0 {
            return None;
        }
    }
}

/// The number at the end of the client id, which is behind key, version and correlation id.
fn sender(request: &[u8]) -> i32 {
    let size = i16::from_be_bytes([request[8], request[9]]);
    let name = &request[10..10 + usize::try_from(size).unwrap_or(0)];
    let id = name.rsplit(|byte| *byte == b'-').next();
    let id = id.and_then(|id| str::from_utf8(id).ok()?.parse().ok());
    id.unwrap_or(-1)
}

pub(crate) fn identity(node_id: i32) -> NodeIdentity {
    NodeIdentity { cluster_id: CLUSTER.to_owned(), node_id }
}

pub(crate) fn open(disk: Arc<dyn Disk>, dir: &Path, id: i32) -> Directory {
    Directory::open(disk, dir, &identity(id), 100, network::clock::now()).unwrap()
}

async fn note_epochs(
    id: i32,
    mut active: watch::Receiver<Option<i32>>,
    leaders: Arc<Mutex<BTreeMap<i32, BTreeSet<i32>>>>,
) {
    loop {
        if let Some(epoch) = *active.borrow_and_update() {
            leaders.lock().unwrap().entry(epoch).or_default().insert(id);
        }
        if active.changed().await.is_err() {
            return;
        }
    }
}

fn config(
    id: i32,
    address: SocketAddr,
    disk: Arc<dyn Disk>,
    dir: &Path,
    voters: QuorumHandle,
    snapshot_bytes: u64,
) -> (ControllerConfig, Arc<Directory>) {
    let directory = Arc::new(open(disk.clone(), dir, id));
    let features = BTreeMap::from([("metadata.version".to_owned(), 33)]);
    let config = ControllerConfig {
        node_id: id,
        voters,
        cluster_id: CLUSTER.to_owned(),
        directory: directory.clone(),
        disk,
        log: storage::config::LogSettings::default(),
        history: MetadataRetention { bytes: 0, ms: -1 },
        snapshot_bytes,
        snapshot_interval_ms: 3_600_000,
        endpoints: vec![ListenerEndpoint {
            name: "CONTROLLER".to_owned(),
            host: address.ip().to_string(),
            port: address.port(),
            security_protocol: 0,
        }],
        supported_features: BTreeMap::from([("metadata.version".to_owned(), (7, 33))]),
        features,
        accounts: Vec::new(),
        is_broker: false,
        defaults: TopicDefaults { partition_count: 1, replication_factor: Some(1) },
        rules: Arc::new(AnyConfig),
    };
    (config, directory)
}

struct AnyConfig;

impl ConfigRules for AnyConfig {
    fn validate(
        &self,
        _: &ConfigResource,
        _: &BTreeMap<String, String>,
        _: &BTreeMap<String, String>,
    ) -> Result<(), ChangeRefusal> {
        Ok(())
    }

    fn is_list(&self, _: ResourceKind, name: &str) -> bool {
        name == "cleanup.policy"
    }

    fn default_value(&self, _: ResourceKind, _: &str) -> Option<String> {
        None
    }
}
