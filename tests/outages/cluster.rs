//! Combined nodes with records, and their outage. Faults are those of processes and file systems: no file of a node is edited.

use std::{
    collections::BTreeMap,
    env,
    fmt::Display,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, LazyLock},
    thread,
    time::Duration,
};

use kafka_protocol::messages::{DescribeTopicPartitionsRequest, MetadataRequest};
use nix::sys::signal::Signal;
use protocol::batch::BatchHeader;

use crate::{
    bucket::Bucket,
    case::{Case, Disk},
    common::{
        Client, batch,
        nodes::{METADATA, Nodes, brokers, fencing, have_voters_caught_up},
        produce_request,
        roaming::{Link, Wanted, are_in_sync},
        small_disk::SmallDisk,
        values,
        wait::until_ok,
    },
};

/// Each topic with its `min.insync.replicas`. It has a partition for each node to lead.
const TOPICS: [(&str, usize); 4] =
    [("synced", 1), ("synced-twice", 2), ("unsynced", 1), ("unsynced-twice", 2)];

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/outages");
/// An optimized program runs all cases in less than half the time.
pub(crate) static SORDINI: LazyLock<String> = LazyLock::new(|| {
    env::var("OUTAGES_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_sordini").to_owned())
});
const STARTED: &str = "Kafka Server started";

pub(crate) type Partition = (&'static str, i32);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    Sordini,
    Kafka,
}

pub(crate) struct Cluster {
    pub(crate) case: Case,
    pub(crate) nodes: Nodes,
    pub(crate) program: Program,
    /// How many records each partition has acknowledged. The value of each is its offset.
    pub(crate) acknowledged: i64,
    /// How many of them each node's disk holds after the outage, also if it never returns.
    pub(crate) held: BTreeMap<(i32, Partition), i64>,
    /// The nodes that were started since the outage, each with the size of its log file before.
    started: BTreeMap<i32, usize>,
    pub(crate) disks: BTreeMap<i32, Arc<SmallDisk>>,
    pub(crate) bucket: Option<Bucket>,
    settings: Vec<String>,
}

pub(crate) fn is_synced((topic, _): Partition) -> bool {
    topic.starts_with("synced")
}

pub(crate) fn min_isr((topic, _): Partition) -> usize {
    TOPICS.iter().find(|it| it.0 == topic).expect("a topic").1
}

/// Returns the first success of `check`. It pauses longer than other tests do, because many cases wait for seconds side by side.
#[track_caller]
pub(crate) fn eventually<T, E: Display>(mut check: impl FnMut() -> Result<T, E>) -> T {
    until_ok(|| check().inspect_err(|_| thread::park_timeout(Duration::from_millis(50))))
}

impl Cluster {
    /// All nodes are down, and have the disks that they will return with. `None` if the machine has no small file systems.
    pub(crate) fn after(case: &Case, program: Program, bucket: Option<Bucket>) -> Option<Self> {
        let mut settings = bucket.as_ref().map(Bucket::settings).unwrap_or_default();
        settings.push("auto.create.topics.enable=false".to_owned());
        let mut cluster = Self::with(case, program, settings)?;
        cluster.bucket = bucket;
        if let Some(bucket) = &mut cluster.bucket {
            bucket.begin(&mut cluster.nodes.client(1), cluster.nodes.bootstrap());
            bucket.until_grown();
        }
        let with = |disk| Vec::from_iter(case.ids().filter(|id| case.disk(*id) == disk));
        cluster.write();
        // As after a minute of running. A disk that has lost the `.lock` of this start shows too easily what has happened.
        cluster.disks.values().for_each(|it| it.write_back());
        for id in with(Disk::Backup) {
            cluster.back_up(id);
        }
        let mut acknowledged = BTreeMap::new();
        let (behind, others): (Vec<i32>, Vec<i32>) =
            case.ids().partition(|id| case.behind == Some(*id));
        for ids in [&behind, &others].into_iter().filter(|it| !it.is_empty()) {
            cluster.write();
            for id in with(Disk::Snapshot).iter().filter(|id| ids.contains(id)) {
                cluster.disks[id].take_snapshot();
            }
            cluster.bucket.iter().for_each(Bucket::until_grown);
            cluster.write();
            cluster.end(ids);
            acknowledged.extend(ids.iter().map(|id| (*id, cluster.acknowledged)));
            if ids == &behind {
                cluster.until_long_fenced(&others);
            }
        }
        for id in case.ids() {
            cluster.change_disk(id, acknowledged[&id]);
        }
        Some(cluster)
    }

    /// All nodes run with this further setting, and the topics have no records.
    pub(crate) fn new(case: &Case, program: Program, setting: &str) -> Option<Self> {
        Self::with(case, program, vec![setting.to_owned()])
    }

    fn with(case: &Case, program: Program, settings: Vec<String>) -> Option<Self> {
        let mut nodes = Nodes::new();
        nodes.environment = vec![("PROGRAM", &SORDINI)];
        if program == Program::Kafka {
            nodes.has_default_timeouts = true;
            let inherit = |name| Some((name, &*env::var(name).ok()?.leak()));
            nodes.environment =
                ["PATH", "HOME", "COMPAT_CACHE"].into_iter().filter_map(inherit).collect();
        }
        let mut disks = BTreeMap::new();
        for id in case.ids().filter(|id| {
            matches!(case.disk(*id), Disk::LostPower | Disk::Remounted | Disk::Snapshot)
        }) {
            disks.insert(id, nodes.small_disk(id, METADATA, 64 << 20)?);
        }
        let mut cluster = Self {
            case: case.clone(),
            nodes,
            program,
            acknowledged: 0,
            held: BTreeMap::new(),
            started: BTreeMap::new(),
            disks,
            bucket: None,
            settings,
        };
        case.ids().for_each(|id| cluster.run(id, false));
        cluster.nodes.until("all brokers serve", 1, |it| brokers(it).len() == case.disks.len());
        cluster.create_topics();
        Some(cluster)
    }

    pub(crate) fn partitions(&self) -> Vec<Partition> {
        let indexes = || self.case.ids().map(|id| id - 1);
        TOPICS.iter().flat_map(|(topic, _)| indexes().map(move |index| (*topic, index))).collect()
    }

    /// Starts a node after the outage.
    pub(crate) fn start(&mut self, id: i32) {
        self.started.insert(id, self.nodes.log(id).len());
        self.run(id, self.case.disk(id) == Disk::LostPower);
    }

    /// Starts the nodes that return together. A broken one registers beside the first, before any log can be compared.
    pub(crate) fn start_together(&mut self, ids: &[i32]) {
        self.start(ids[0]);
        if let Some(broken) = self.case.ids().find(|id| self.case.disk(*id) == Disk::Broken) {
            let folders =
                Vec::from_iter(self.partitions().into_iter().map(|it| self.folder(broken, it)));
            let set_mode = |mode| {
                folders.iter().for_each(|it| {
                    fs::set_permissions(it, Permissions::from_mode(mode)).expect("a log")
                })
            };
            set_mode(0);
            self.run(broken, true);
            self.nodes.ended(broken);
            set_mode(0o755);
        }
        ids[1..].iter().for_each(|id| self.start(*id));
    }

    pub(crate) fn kill(&mut self, id: i32) {
        self.started.remove(&id);
        self.nodes.kill(id);
    }

    pub(crate) fn started(&self) -> Vec<i32> {
        self.started.keys().copied().collect()
    }

    /// Has a node logged this since its last start?
    pub(crate) fn has_logged(&self, id: i32, text: &str) -> bool {
        self.nodes.log(id)[self.started[&id]..].contains(text)
    }

    /// A connection to a node that has come up since the outage.
    pub(crate) fn client(&self, id: i32) -> Option<Client> {
        let has_started = self.program == Program::Kafka || self.has_logged(id, STARTED);
        has_started.then(|| Client::try_connect(self.nodes.addresses(id)[0]).ok())?
    }

    /// The leaders that a node knows.
    pub(crate) fn leaders(&self, client: &mut Client) -> Option<BTreeMap<Partition, i32>> {
        let described = client.try_call(12, &MetadataRequest::default().with_topics(None)).ok()?;
        let leader = |(name, index): Partition| {
            let topic = described
                .topics
                .iter()
                .find(|it| it.name.as_ref().is_some_and(|it| it.as_str() == name))?;
            let leader =
                topic.partitions.iter().find(|it| it.partition_index == index)?.leader_id.0;
            (0 <= leader).then_some(((name, index), leader))
        };
        Some(self.partitions().into_iter().filter_map(leader).collect())
    }

    pub(crate) fn data(&self, id: i32) -> PathBuf {
        self.nodes.home(id).join(METADATA)
    }

    fn folder(&self, id: i32, (topic, index): Partition) -> PathBuf {
        self.data(id).join(format!("{topic}-{index}"))
    }

    /// The records that a node has in `.cut` files that its log names.
    pub(crate) fn kept(&self, id: i32, partition: Partition) -> Vec<(i64, String)> {
        let files = fs::read_dir(self.folder(id, partition)).into_iter().flatten();
        let paths = files.map(|it| it.expect("a file").path());
        let log = self.nodes.log(id);
        let kept = paths.filter(|it| {
            it.extension().is_some_and(|it| it == "cut") && log.contains(&it.display().to_string())
        });
        Vec::from_iter(kept.flat_map(|it| values(fs::read(it).expect("it is read").into())))
    }

    /// How many records a node's segment has.
    pub(crate) fn stored(&self, id: i32, partition: Partition) -> i64 {
        let path = self.folder(id, partition).join(format!("{:020}.log", 0));
        let (bytes, mut position, mut end_offset) = (fs::read(path).unwrap_or_default(), 0, 0);
        while let Some(header) = BatchHeader::parse(&bytes[position..])
            .ok()
            .filter(|it| position + it.size <= bytes.len())
        {
            (position, end_offset) = (position + header.size, header.next_offset());
        }
        end_offset
    }

    pub(crate) fn voters(&self) -> String {
        let voter = |id| format!("{id}@{}", self.nodes.addresses(id)[1]);
        format!("controller.quorum.voters={}", Vec::from_iter(self.case.ids().map(voter)).join(","))
    }

    /// Gives each partition two records with `acks=all`. Only the second append to a log goes through the journal.
    fn write(&mut self) {
        for (topic, index) in self.partitions() {
            let mut link = Link::new(&self.nodes.bootstrap(), Wanted::Leader(topic, index));
            for offset in self.acknowledged..self.acknowledged + 2 {
                let request = produce_request(topic, index, batch(&[&offset.to_string()]));
                let mut response =
                    link.call(9, &request, |it| it.responses[0].partition_responses[0].error_code);
                assert_eq!(response.responses.remove(0).partition_responses[0].base_offset, offset);
            }
        }
        self.acknowledged += 2;
    }

    /// The nodes that are stopped go first. The others end at one moment, so that no controller sees it.
    fn end(&mut self, ids: &[i32]) {
        let (stopped, others): (Vec<i32>, Vec<i32>) =
            ids.iter().partition(|id| self.case.disk(**id) == Disk::Stopped);
        stopped.into_iter().for_each(|id| self.stop(id));
        others.iter().for_each(|id| self.nodes.signal(*id, Signal::SIGSTOP));
        for id in others {
            if matches!(self.case.disk(id), Disk::LostPower | Disk::Remounted) {
                self.disks[&id].cut_power();
            }
            self.kill(id);
        }
    }

    fn run(&mut self, id: i32, has_rebooted: bool) {
        self.nodes.program = match self.program {
            Program::Kafka => Path::new(SCRIPTS).join("kafka"),
            Program::Sordini if has_rebooted => Path::new(SCRIPTS).join("rebooted"),
            Program::Sordini => PathBuf::from(&*SORDINI),
        };
        // A node with an empty disk waits for the first timeout, and the last node that stops for the second. Setting them keeps a
        // busy machine from fencing a node sooner.
        let timeouts =
            fencing(&["broker.session.timeout.ms=9000", "controller.quorum.fetch.timeout.ms=3000"]);
        self.nodes.has_default_timeouts = true;
        let voters = self.voters();
        let settings = [&*voters]
            .into_iter()
            .chain(timeouts.iter().copied())
            .chain(self.settings.iter().map(String::as_str));
        self.nodes.start_but(id, &Vec::from_iter(settings));
    }

    fn stop(&mut self, id: i32) {
        self.nodes.signal(id, Signal::SIGTERM);
        self.nodes.ended(id);
    }

    fn create_topics(&self) {
        let ids = Vec::from_iter(self.case.ids());
        let mut client = self.nodes.client(1);
        for (topic, min_isr) in TOPICS {
            let min_isr = min_isr.min(ids.len()).to_string();
            let configs = [("min.insync.replicas", &*min_isr), ("flush.messages", "1")];
            let configs = &configs[..1 + usize::from(is_synced((topic, 0)))];
            let mut request = Client::new_topic(topic, ids[ids.len() - 1], configs);
            request.topics[0].replication_factor = i16::try_from(ids.len()).expect("few nodes");
            assert_eq!(client.call(7, &request).topics[0].error_code, 0);
        }
        self.until_in_sync();
    }

    fn until_in_sync(&self) {
        for id in self.case.ids() {
            self.nodes.until("all replicas are in sync", id, |it| {
                are_in_sync(it)
                    && self.leaders(it).is_some_and(|it| it.len() == self.partitions().len())
            });
        }
        self.nodes.until("all voters have caught up", 1, have_voters_caught_up);
    }

    fn back_up(&mut self, id: i32) {
        self.stop(id);
        let copied = Command::new("cp")
            .arg("-a")
            .arg(self.data(id))
            .arg(self.nodes.home(id).join("backup"))
            .status();
        assert!(copied.expect("cp runs").success());
        self.run(id, false);
        self.until_in_sync();
    }

    /// Within a second or so, the other nodes have synced their logs, and the last known ELRs are empty.
    fn until_long_fenced(&self, others: &[i32]) {
        for other in others {
            self.nodes.until("it is fenced", *other, |it| brokers(it) == others);
            self.nodes.until("the logs are synced", *other, |it| {
                let topics = it.call(0, &DescribeTopicPartitionsRequest::default()).topics;
                let mut partitions = topics.iter().flat_map(|it| &it.partitions);
                partitions.all(|it| {
                    it.leader_id.0 < 0 || it.last_known_elr.as_ref().is_none_or(Vec::is_empty)
                })
            });
        }
    }

    /// The node has ended when so many records were `acknowledged`.
    fn change_disk(&mut self, id: i32, acknowledged: i64) {
        let disk = self.case.disk(id);
        match disk {
            Disk::Stopped | Disk::Killed | Disk::Never | Disk::Broken => (),
            Disk::LostPower | Disk::Remounted => self.disks[&id].restore_power(),
            Disk::Snapshot => self.disks[&id].restore_snapshot(),
            Disk::Empty | Disk::Backup => self.nodes.lose_metadata(id),
        }
        if disk == Disk::Backup {
            fs::rename(self.nodes.home(id).join("backup"), self.data(id)).expect("a backup");
        }
        for partition in self.partitions() {
            // The journal has what the segment lacks.
            let is_journaled =
                is_synced(partition) && matches!(disk, Disk::LostPower | Disk::Remounted);
            let count = if is_journaled { acknowledged } else { self.stored(id, partition) };
            self.held.insert((id, partition), count);
        }
        if disk == Disk::Never {
            self.nodes.lose_metadata(id);
        }
    }
}
