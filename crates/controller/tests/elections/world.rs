//! The faults, a client that creates topics, an operator who changes the voters, and the checks.
//!
//! Even seeds have a static quorum of three nodes, and odd ones a dynamic quorum on four. One disk at a time is replaced, so some disk
//! always has every acknowledged topic. A replaced disk may come back at any time.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::DefaultHasher,
    ops::RangeInclusive,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use cluster::ClusterImage;
use controller::{
    active::Controller,
    decisions::{
        brokers::{BrokerRegistration, SupportedFeature},
        topics::NewTopic,
    },
    quorum::node::QuorumSettings,
};
use protocol::program::Part;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use uuid::Uuid;

use crate::{
    faulty::{Fault, FaultyDisk, Random},
    process::{self, CLUSTER, Process, ROOT},
};

const FAULTS: usize = 40;

/// The voters with which a quorum begins.
const INITIAL: RangeInclusive<i32> = 1..=3;

/// How long the quorum may take to begin, and to recover after the last fault.
const RECOVERY_MAX: Duration = Duration::from_secs(120);

pub(crate) struct World {
    pub(crate) began: Instant,
    pub(crate) has_identities: bool,
    pub(crate) snapshot_bytes: u64,
    /// Senders and receivers between which nothing arrives.
    pub(crate) cuts: watch::Sender<BTreeSet<(i32, i32)>>,
    is_dynamic: bool,
    random: Mutex<Random>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// No delay is long.
    pub(crate) is_calm: bool,
    pub(crate) messages: DefaultHasher,
    nodes: BTreeMap<i32, Node>,
    leaders: BTreeMap<i32, i32>,
    /// Each topic with an epoch by which it was committed.
    acknowledged: Vec<(String, i32)>,
    /// The nodes whose newest disks have yet to catch up, with the index of an acknowledged topic that proves it.
    catching_up: BTreeMap<i32, usize>,
    /// The node that the operator wants out of a dynamic quorum.
    resting: Option<i32>,
}

#[derive(Default)]
struct Node {
    /// With their directory ids. The last one has replaced the others.
    disks: Vec<(FaultyDisk, Uuid)>,
    /// The index of the disk that is in the machine.
    mounted: usize,
    process: Option<Arc<Process>>,
    task: Option<JoinHandle<()>>,
}

pub(crate) async fn run(seed: u64) {
    let world = begin(seed, true).await;
    for _ in 0..FAULTS {
        let max = [20, 500, 4000, 4000][world.index(4)];
        sleep(Duration::from_millis(world.below(max))).await;
        world.note_caught_up();
        world.fault().await;
    }
    end(&world).await;
}

/// A replaced disk comes back beside a voter that has missed a topic. Together they would be a majority.
pub(crate) async fn bring_back_a_replaced_disk(has_identities: bool) {
    let world = begin(0, has_identities).await;
    world.state().is_calm = true;
    world.recover().await;
    let (leader, _) = world.active().expect("an active controller");
    let [replaced, behind] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    world.replace_disk(replaced).await;
    world.recover().await;
    world.kill(behind);
    // The first topic may have been under way.
    world.recover().await;
    world.recover().await;
    world.ids().for_each(|id| world.kill(id));
    world.node(replaced, |node| node.mounted = 0);
    world.start(replaced).await;
    world.start(behind).await;
    sleep(Duration::from_secs(30)).await;
    end(&world).await;
}

/// Starts the nodes, the client and the operator.
async fn begin(seed: u64, has_identities: bool) -> Arc<World> {
    let mut random = Random::new(seed);
    let world = Arc::new(World {
        began: Instant::now(),
        has_identities,
        snapshot_bytes: [500, 5_000, 20 << 20][usize::try_from(random.below(3)).unwrap()],
        cuts: watch::Sender::default(),
        is_dynamic: seed % 2 == 1,
        random: Mutex::new(random),
        state: Mutex::default(),
    });
    network::simulation::install(world.clone());
    for id in world.ids() {
        world.add_disk(id, world.empty_disk());
    }
    world.state().catching_up = INITIAL.map(|id| (id, 0)).collect();
    world.start_all().await;
    tokio::spawn(world.clone().create_topics());
    // An initial controller that misses a change of the voters is like a lost disk.
    if world.is_dynamic {
        world.recover().await;
        tokio::spawn(world.clone().operate());
    }
    world
}

/// Ends all faults, and checks that the quorum recovers.
async fn end(world: &Arc<World>) {
    world.say("the faults are over");
    world.state().is_calm = true;
    world.cuts.send_replace(BTreeSet::new());
    for process in world.ids().filter_map(|id| world.process(id)) {
        // Calls off a death in a later system call.
        process.disk.restart();
    }
    world.start_all().await;
    world.recover().await;
    let count = world.state().acknowledged.len();
    world.say(&format!("{count} topics"));
}

impl World {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.random.lock().unwrap().below(bound)
    }

    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent && !self.state().is_calm
    }

    fn index(&self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).unwrap()
    }

    fn ids(&self) -> RangeInclusive<i32> {
        1..=INITIAL.end() + i32::from(self.is_dynamic)
    }

    fn any_node(&self) -> i32 {
        self.ids().nth(self.index(self.ids().count())).unwrap()
    }

    fn node<T>(&self, id: i32, with: impl FnOnce(&mut Node) -> T) -> T {
        with(self.state().nodes.entry(id).or_default())
    }

    /// The process that runs on a node.
    pub(crate) fn process(&self, id: i32) -> Option<Arc<Process>> {
        self.node(id, |node| node.process.clone().filter(|it| it.is_alive()))
    }

    /// One of the controllers that take themselves for active.
    fn active(&self) -> Option<(i32, Controller)> {
        let controller = |id| Some((id, self.process(id)?.controller.get()?.clone()));
        let controllers = self.ids().filter_map(controller);
        let active: Vec<_> = controllers.filter(|(_, it)| it.active().borrow().is_some()).collect();
        active.get(self.index(active.len())).cloned()
    }

    fn say(&self, what: &str) {
        let ms = self.began.elapsed().as_millis();
        println!("{ms:>7} {:016x} {what}", self.digest());
    }

    pub(crate) fn check_active(&self, id: i32, epoch: i32, image: &ClusterImage) {
        self.say(&format!("node {id} is active in epoch {epoch}"));
        let mut state = self.state();
        let first = *state.leaders.entry(epoch).or_insert(id);
        assert_eq!(first, id, "two active controllers in epoch {epoch}");
        for (topic, _) in state.acknowledged.iter().filter(|(_, by)| *by <= epoch) {
            let is_there = image.partition(topic, 0).is_some();
            assert!(is_there, "node {id} lacks the acknowledged topic {topic}");
        }
    }

    /// Waits until a new topic is acknowledged, and all disks have caught up.
    async fn recover(&self) {
        let count = self.state().acknowledged.len();
        let deadline = Instant::now() + RECOVERY_MAX;
        loop {
            sleep(Duration::from_millis(100)).await;
            self.note_caught_up();
            let behind = self.state().catching_up.clone();
            let has_more = count < self.state().acknowledged.len();
            if let Some((id, controller)) = self.active().filter(|_| has_more && behind.is_empty())
            {
                let image = controller.image();
                return self.check_active(id, image.epoch, &image);
            }
            assert!(
                Instant::now() < deadline,
                "no recovery: new topics: {has_more}, behind: {behind:?}, {:?}",
                Vec::from_iter(self.ids().filter_map(|id| Some(self.process(id)?.describe())))
            );
        }
    }

    fn note_caught_up(&self) {
        let behind = self.state().catching_up.clone();
        for (id, proof) in behind {
            let topic = self.state().acknowledged.get(proof).cloned();
            let (Some(process), Some((topic, _))) = (self.process(id), topic) else {
                continue;
            };
            let Some(image) = process.controller.get().map(Controller::image) else {
                continue;
            };
            let directory = image.voter(id).map(|it| it.voter_directory_id);
            if self.node(id, |node| node.mounted + 1 == node.disks.len())
                && process.voters.part() == Part::Voter
                && image.partition(&topic, 0).is_some()
                && (!self.is_dynamic || directory == Some(self.directory(id)))
            {
                self.say(&format!("node {id} has caught up"));
                self.state().catching_up.remove(&id);
            }
        }
    }

    async fn fault(self: &Arc<Self>) {
        let id = match self.active() {
            Some((id, _)) if self.chance(30) => id,
            _ => self.any_node(),
        };
        match self.below(20) {
            0..3 => self.kill(id),
            3 => {
                self.kill(id);
                self.start(id).await;
            }
            4 => {
                if let Some(process) = self.process(id) {
                    self.say(&format!("node {id} will die in a system call"));
                    process.disk.fail_in(1 + self.below(20), Fault::Die);
                }
            }
            5 => self.cut(self.ids().flat_map(|other| [(id, other), (other, id)])),
            6 => self.cut([(id, self.any_node())]),
            7..9 => {
                self.ids().for_each(|id| self.kill(id));
                let absent = self.any_node();
                for id in self.ids().filter(|id| *id != absent) {
                    self.mount(id, self.chance(50));
                    self.start(id).await;
                }
            }
            9..11 => self.replace_disk(id).await,
            11 => {
                self.kill(id);
                self.mount(id, true);
                self.start(id).await;
            }
            12 => self.state().resting = self.chance(70).then_some(id),
            _ => {
                self.say("the cuts are over");
                self.cuts.send_replace(BTreeSet::new());
                self.start_all().await;
            }
        }
    }

    fn cut(&self, links: impl IntoIterator<Item = (i32, i32)>) {
        let links = Vec::from_iter(links);
        self.say(&format!("cut {links:?}"));
        self.cuts.send_modify(|cuts| cuts.extend(links));
    }

    /// Ends a node's process, by a kill or by a power cut.
    fn kill(&self, id: i32) {
        let Some(process) = self.node(id, |node| node.process.take()) else {
            return;
        };
        let disk = process.disk.copy();
        process.kill();
        let loses_power = self.chance(50);
        self.say(&format!("node {id} ends, power cut: {loses_power}"));
        match loses_power {
            true => disk.lose_power(),
            false => disk.restart(),
        }
        self.node(id, |node| node.disks[node.mounted].0 = disk);
    }

    /// Puts a node's newest disk into it, or any of its disks.
    fn mount(&self, id: i32, any: bool) {
        let count = self.node(id, |node| node.disks.len());
        let index = if any { self.index(count) } else { count - 1 };
        self.node(id, |node| node.mounted = index);
    }

    /// Has every node run on its newest disk.
    async fn start_all(self: &Arc<Self>) {
        for id in self.ids() {
            let is_newest = self.node(id, |node| node.mounted + 1 == node.disks.len());
            if !is_newest || self.process(id).is_none() {
                self.kill(id);
                self.mount(id, false);
                self.start(id).await;
            }
        }
    }

    async fn start(self: &Arc<Self>, id: i32) {
        // The network could not tell the rest of the last process from the next one.
        if let Some(task) = self.node(id, |node| node.task.take()) {
            let ended = timeout(RECOVERY_MAX, task).await;
            ended.expect("a controller stops").unwrap();
        }
        let (mounted, disk) = self.node(id, |it| (it.mounted, it.disks[it.mounted].0.copy()));
        self.say(&format!("node {id} starts on disk {mounted}"));
        let mut settings = QuorumSettings { node_id: id, ..QuorumSettings::default() };
        if self.is_dynamic {
            settings.bootstrap_servers = self.ids().map(process::address).collect();
            let first = |id| process::voter(id, self.node(id, |node| node.disks[0].1)).into();
            if mounted == 0 && INITIAL.contains(&id) {
                settings.initial = INITIAL.map(first).collect();
            }
        } else {
            settings.voters = INITIAL.map(|id| (id, process::address(id))).collect();
        }
        let process = Arc::new(Process::new(settings, disk));
        let task = tokio::spawn(process.clone().run(self.clone()));
        self.node(id, |node| (node.process, node.task) = (Some(process), Some(task)));
    }

    fn empty_disk(&self) -> FaultyDisk {
        FaultyDisk::new(self.below(u64::MAX), Path::new(ROOT))
    }

    fn add_disk(&self, id: i32, disk: FaultyDisk) {
        let directory = process::open(&disk, id).unwrap().id();
        self.node(id, |node| node.disks.push((disk, directory)));
        self.mount(id, false);
    }

    /// The directory id of a node's newest disk.
    fn directory(&self, id: i32) -> Uuid {
        self.node(id, |node| node.disks.last().unwrap().1)
    }

    async fn replace_disk(self: &Arc<Self>, id: i32) {
        if !self.state().catching_up.is_empty() {
            return;
        }
        self.kill(id);
        let mut disk = self.empty_disk();
        if !self.is_dynamic && self.chance(50) {
            // Only the metadata goes, and the directory id stays.
            disk = self.node(id, |node| node.disks.last().unwrap().0.copy());
            let (files, dir) = (disk.disk(), Path::new(ROOT).join("__cluster_metadata-0"));
            for entry in files.list(&dir).unwrap() {
                files.remove_file(&dir.join(entry.name)).unwrap();
            }
            files.sync_dir(&dir).unwrap();
        }
        self.say(&format!("node {id} gets a new disk"));
        self.add_disk(id, disk);
        // The request for the next topic may be under way already.
        let proof = self.state().acknowledged.len() + 1;
        self.state().catching_up.insert(id, proof);
        self.start(id).await;
    }

    async fn create_topics(self: Arc<Self>) {
        for number in 0..u64::MAX {
            sleep(Duration::from_millis(self.below(1000))).await;
            let Some((id, controller)) = self.active() else {
                continue;
            };
            let name = format!("t{number}");
            let created = timeout(Duration::from_secs(2), create(&controller, &name)).await;
            if created == Ok(true) {
                self.say(&format!("node {id} acknowledges {name}"));
                let epoch = controller.image().epoch;
                self.state().acknowledged.push((name, epoch));
            }
        }
    }

    /// Removes voters whose disks are replaced and the node that is to rest, and adds all others.
    async fn operate(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(self.below(300))).await;
            let (Some((_, controller)), id) = (self.active(), self.any_node()) else {
                continue;
            };
            let (image, newest) = (controller.image(), self.directory(id));
            let is_whole = self.state().catching_up.is_empty();
            let rests = is_whole && self.state().resting == Some(id);
            let has_spare = self.ids().all(|id| image.voter(id).is_some());
            let (verb, outcome) = match image.voter(id).map(|it| it.voter_directory_id) {
                Some(directory) if directory != newest || rests && has_spare => {
                    ("remove", controller.remove_voter(id, directory).await)
                }
                None if !rests => {
                    let voter = process::voter(id, newest);
                    ("add", controller.add_voter(voter, Duration::from_secs(2)).await)
                }
                _ => continue,
            };
            let outcome = outcome.map(|it| it.map_err(|refusal| refusal.reason));
            self.say(&format!("{verb} voter {id}: {outcome:?}"));
        }
    }
}

/// Is the topic acknowledged?
async fn create(controller: &Controller, name: &str) -> bool {
    const BROKER: i32 = 100;
    if controller.image().brokers.is_empty() {
        let registration = BrokerRegistration {
            broker_id: BROKER,
            cluster_id: CLUSTER.to_owned(),
            incarnation_id: Uuid::from_u128(1),
            endpoints: vec![process::endpoint(BROKER)],
            features: vec![
                SupportedFeature { name: "metadata.version".to_owned(), min: 7, max: 33 },
                SupportedFeature { name: "kraft.version".to_owned(), min: 0, max: 1 },
            ],
            rack: None,
            log_dirs: vec![Uuid::from_u128(u128::MAX)],
            previous_epoch: -1,
            ready: true,
        };
        if let Ok(registered) = controller.admit_broker(None, registration, None).await {
            registered.unwrap();
        }
    }
    let topic = NewTopic {
        name: name.to_owned(),
        partition_count: 1,
        replication_factor: 1,
        ..NewTopic::default()
    };
    let created = controller.create_topics(vec![topic], false).await;
    created.is_ok_and(|created| created[0].is_ok())
}
