//! A cluster of three processes, each a broker and a controller unless a test wants these apart.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Arc, mpsc},
    thread,
};

use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeQuorumRequest,
    describe_quorum_request::{PartitionData, TopicData},
    describe_quorum_response,
};
use nix::{
    libc,
    sys::{
        signal::{Signal, kill},
        wait::{Id, WaitPidFlag, waitid},
    },
    unistd::Pid,
};
use tempfile::TempDir;

use super::{
    Client,
    loopback::Subnet,
    ports::free_address,
    roaming::Bootstrap,
    small_disk::SmallDisk,
    topic_name,
    wait::{WAIT_TIMEOUT, becomes_true, poll},
};

/// Nobody waits for the end of a time-out: they are longer than the test.
const TIMEOUTS: &[&str] =
    &["broker.session.timeout.ms=3600000", "controller.quorum.fetch.timeout.ms=3600000"];

const SETTINGS: &[&str] = &[
    "controller.listener.names=CONTROLLER",
    "sordini.metrics.listener=",
    "sordini.console.listener=",
];

/// A node that is no controller.
pub(crate) const BROKER: i32 = 4;

/// The log directory with the metadata, and the second one.
pub(crate) const METADATA: &str = "data";
pub(crate) const SECOND: &str = "more";

/// Nodes 1 to 3, and 4 if a test starts it.
pub(crate) struct Nodes {
    /// The controllers are no brokers, and one other node is.
    pub(crate) has_broker_alone: bool,
    /// Nodes talk to each other by TLS, and ask each other for certificates. Clients have a listener without it.
    pub(crate) is_encrypted: bool,
    /// Each node has a second log directory, without metadata.
    pub(crate) has_two_directories: bool,
    /// Nodes are started without [`TIMEOUTS`] from now on.
    pub(crate) has_default_timeouts: bool,
    /// Nodes are told their `node.id`.
    pub(crate) has_ids: bool,
    /// The only variables that nodes have.
    pub(crate) environment: Vec<(&'static str, &'static str)>,
    /// The binary that nodes are started with from now on.
    pub(crate) program: PathBuf,
    dirs: BTreeMap<i32, TempDir>,
    /// Of clients, and of controllers.
    addresses: BTreeMap<i32, [SocketAddr; 2]>,
    nodes: BTreeMap<i32, Process>,
    /// Last, so that they are unmounted after the nodes have exited.
    disks: Vec<Arc<SmallDisk>>,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A failed test shows the end of each node's log, because the directories are deleted with it.
impl Drop for Nodes {
    fn drop(&mut self) {
        const LINES: usize = 40;
        // A node that writes to a frozen disk cannot be killed.
        self.disks.iter().for_each(|disk| disk.thaw());
        if !thread::panicking() {
            return;
        }
        for (id, dir) in &self.dirs {
            let log = fs::read_to_string(dir.path().join("log")).unwrap_or_default();
            for line in log.lines().skip(log.lines().count().saturating_sub(LINES)) {
                eprintln!("node {id}: {line}");
            }
        }
    }
}

impl Nodes {
    pub(crate) fn new() -> Self {
        let subnet = Subnet::new();
        let free = |id| (id, [subnet.host(id); 2].map(free_address));
        let dir = |id| (id, tempfile::tempdir().expect("a directory"));
        Self {
            has_broker_alone: false,
            is_encrypted: false,
            has_two_directories: false,
            has_default_timeouts: false,
            has_ids: true,
            environment: Vec::new(),
            program: env!("CARGO_BIN_EXE_sordini").into(),
            dirs: (1..=BROKER).map(dir).collect(),
            addresses: (1..=BROKER).map(free).collect(),
            nodes: BTreeMap::new(),
            disks: Vec::new(),
        }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i32> + use<> {
        1..=3
    }

    /// Puts a node's log directory, [`METADATA`] or [`SECOND`], on a new small disk. Call it before the node's first start. `None` if
    /// the machine has no such disks.
    pub(crate) fn small_disk(
        &mut self,
        id: i32,
        name: &str,
        size_bytes: u64,
    ) -> Option<Arc<SmallDisk>> {
        let disk = Arc::new(SmallDisk::new(size_bytes)?);
        self.put_on(id, name, &disk);
        Some(disk)
    }

    /// As [`Self::small_disk`], for directories that share a disk. The path in `log.dirs` is a symbolic link to the disk.
    pub(crate) fn put_on(&mut self, id: i32, name: &str, disk: &Arc<SmallDisk>) {
        let target = disk.path().join(format!("{name}-{id}"));
        fs::create_dir(&target).expect("a directory");
        std::os::unix::fs::symlink(target, self.home(id).join(name)).expect("a link");
        self.has_two_directories |= name == SECOND;
        self.disks.push(Arc::clone(disk));
    }

    /// Has the node's process not exited?
    pub(crate) fn runs(&mut self, id: i32) -> bool {
        let process = self.nodes.get_mut(&id);
        process.is_some_and(|it| matches!(it.0.try_wait(), Ok(None)))
    }

    pub(crate) fn start_all(&mut self) {
        self.ids().for_each(|id| self.start(id));
    }

    pub(crate) fn start(&mut self, id: i32) {
        self.start_but(id, &[]);
    }

    /// Where a node listens for clients, and for controllers.
    pub(crate) fn addresses(&self, id: i32) -> [SocketAddr; 2] {
        self.addresses[&id]
    }

    /// An address for another listener of a node.
    pub(crate) fn free_address(&self, id: i32) -> SocketAddr {
        free_address(self.addresses[&id][0].ip())
    }

    /// The controllers, as one of them or a broker alone is told of them.
    pub(crate) fn quorum(&self, is_controller: bool) -> String {
        let controllers = self.addresses.iter().filter(|(id, _)| **id != BROKER);
        let listed = |(id, [_, address]): (&i32, &[SocketAddr; 2])| match is_controller {
            true => format!("{id}@{address}"),
            false => address.to_string(),
        };
        let listed: Vec<String> = controllers.map(listed).collect();
        let key = match is_controller {
            true => "controller.quorum.voters",
            // Such a broker needs no ids.
            false => "controller.quorum.bootstrap.servers",
        };
        format!("{key}={}", listed.join(","))
    }

    /// Starts a node with other settings.
    pub(crate) fn start_but(&mut self, id: i32, changes: &[&str]) {
        let [clients, controllers] = self.addresses[&id];
        let (clients, controllers) =
            (format!("PLAINTEXT://{clients}"), format!("CONTROLLER://{controllers}"));
        let (roles, listeners) = match self.has_broker_alone {
            _ if id == BROKER => ("broker", clients),
            false => ("broker,controller", format!("{clients},{controllers}")),
            true => ("controller", controllers),
        };
        let listeners = match self.is_encrypted {
            true => format!("{listeners},INTERNAL://{}:0", self.addresses[&id][0].ip()),
            false => listeners,
        };
        let own = [
            format!("process.roles={roles}"),
            format!("listeners={listeners}"),
            self.quorum(roles != "broker"),
        ];
        let encrypted = match self.is_encrypted {
            true => mutual_tls(),
            false => Vec::new(),
        };
        let timeouts = if self.has_default_timeouts { &[] } else { TIMEOUTS };
        let settings = timeouts.iter().chain(SETTINGS).chain(changes).map(|it| (*it).to_owned());
        let settings = encrypted.into_iter().chain(settings);
        self.start_with(id, own.into_iter().chain(settings));
    }

    /// Starts a node that knows of no other.
    pub(crate) fn start_alone(&mut self, id: i32) {
        let [clients, _] = self.addresses[&id];
        let own = [
            format!("listeners=PLAINTEXT://{clients}"),
            "sordini.metrics.listener=".to_owned(),
            "sordini.console.listener=".to_owned(),
        ];
        self.start_with(id, own.into_iter());
    }

    /// Starts a node with its id, its directories and only these settings.
    pub(crate) fn start_with(&mut self, id: i32, settings: impl Iterator<Item = String>) {
        let dir: &Path = self.dirs[&id].path();
        let directories = 1 + usize::from(self.has_two_directories);
        let log_dirs = [METADATA, SECOND].map(|name| dir.join(name).display().to_string());
        let log_dirs = format!("log.dirs={}", log_dirs[..directories].join(","));
        let node_id = self.has_ids.then(|| format!("node.id={id}"));
        let mut command = Command::new(&self.program);
        command.env_clear().envs(self.environment.iter().copied());
        for setting in node_id.into_iter().chain([log_dirs]).chain(settings) {
            command.args(["--override", &setting]);
        }
        let log = File::options().create(true).append(true).open(dir.join("log"));
        let child =
            command.stdin(Stdio::null()).stdout(log.expect("a file")).stderr(Stdio::null()).spawn();
        self.nodes.insert(id, Process(child.expect("the program runs")));
    }

    pub(crate) fn kill(&mut self, id: i32) {
        drop(self.nodes.remove(&id).expect("it runs"));
    }

    /// After SIGSTOP, it returns when all threads have stopped. On a busy machine some go on serving for a while.
    pub(crate) fn signal(&self, id: i32, signal: Signal) {
        kill(self.pid_of(id), signal).expect("it is there");
        if signal == Signal::SIGSTOP {
            self.wait_for(id, WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED);
        }
    }

    pub(crate) fn pid_of(&self, id: i32) -> Pid {
        Pid::from_raw(i32::try_from(self.nodes[&id].0.id()).expect("a process id"))
    }

    /// Returns when the node's process is in one of these states.
    fn wait_for(&self, id: i32, states: WaitPidFlag) {
        let pid = self.pid_of(id);
        // `waitid` has no timeout, so another thread calls it. `WNOWAIT` leaves the exit status for `wait`.
        let (sender, changed) = mpsc::channel();
        thread::spawn(move || sender.send(waitid(Id::Pid(pid), states | WaitPidFlag::WNOWAIT)));
        assert!(
            matches!(changed.recv_timeout(WAIT_TIMEOUT), Ok(Ok(_))),
            "it runs:\n{}",
            self.log(id)
        );
    }

    /// From now on the node cannot write to any file.
    pub(crate) fn fill_disk(&self, id: i32) {
        let pid = self.pid_of(id).as_raw();
        let none = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the kernel reads `none` during the call, and writes nothing.
        let done = unsafe {
            libc::prlimit(pid, libc::RLIMIT_FSIZE, &raw const none, std::ptr::null_mut())
        };
        assert_eq!(done, 0);
    }

    /// Returns when a node has ended by itself, with its exit code.
    pub(crate) fn ended(&mut self, id: i32) -> i32 {
        self.wait_for(id, WaitPidFlag::WEXITED);
        let mut process = self.nodes.remove(&id).expect("it runs");
        let status = process.0.wait().expect("it has exited");
        status.code().expect("no signal")
    }

    /// Asks a node to end, and returns when it has.
    pub(crate) fn stop(&mut self, id: i32) {
        let mut process = self.nodes.remove(&id).expect("it runs");
        let pid = Pid::from_raw(i32::try_from(process.0.id()).expect("a process id"));
        kill(pid, Signal::SIGTERM).expect("it is there");
        let ended = process.0.wait().expect("it ends");
        assert!(ended.success(), "{ended}\n{}", self.log(id));
    }

    pub(crate) fn client(&self, id: i32) -> Client {
        self.connect(id, self.addresses[&id][0])
    }

    /// Connects as soon as the node has opened this port.
    pub(crate) fn connect(&self, id: i32, address: SocketAddr) -> Client {
        let connected = poll(WAIT_TIMEOUT, || Client::try_connect(address));
        let mut client =
            connected.unwrap_or_else(|err| panic!("node {id}: {err}\n{}", self.log(id)));
        client.set_timeout(WAIT_TIMEOUT);
        client
    }

    /// Where clients find the nodes, whether they run or not.
    pub(crate) fn bootstrap(&self) -> Bootstrap {
        let addresses = self.ids().map(|id| (id, self.addresses[&id][0]));
        addresses.collect()
    }

    /// The directory that holds a node's log directories.
    pub(crate) fn home(&self, id: i32) -> &Path {
        self.dirs[&id].path()
    }

    /// The first segment of a partition.
    pub(crate) fn log_of(&self, id: i32, partition: &str) -> Vec<u8> {
        let data = self.dirs[&id].path().join(METADATA);
        let path = data.join(partition).join("00000000000000000000.log");
        fs::read(path).expect("there is a log")
    }

    /// The disk with the metadata of a node that does not run is replaced by an empty one.
    pub(crate) fn lose_metadata(&self, id: i32) {
        fs::remove_dir_all(self.dirs[&id].path().join(METADATA)).expect("it was there");
    }

    /// Is the partition in the directory that has no metadata?
    pub(crate) fn is_in_second(&self, id: i32, partition: &str) -> bool {
        let path = self.dirs[&id].path().join(SECOND).join(partition);
        path.exists()
    }

    /// Returns when all other nodes are witnesses of this broker.
    #[track_caller]
    pub(crate) fn until_witnessed(&self, broker: i32) {
        for id in self.ids().filter(|id| *id != broker) {
            self.until_told(&[id], &format!("is a witness of broker {broker}"));
        }
    }

    /// Returns when the log of one of these nodes has this, whether they still run or not.
    #[track_caller]
    pub(crate) fn until_told(&self, ids: &[i32], text: &str) {
        let is_logged = || ids.iter().any(|id| self.log(*id).contains(text));
        assert!(
            becomes_true(WAIT_TIMEOUT, is_logged),
            "none of {ids:?} says {text:?}:\n{}",
            self.log(ids[0])
        );
    }

    pub(crate) fn log(&self, id: i32) -> String {
        fs::read_to_string(self.dirs[&id].path().join("log")).expect("a log")
    }

    pub(crate) fn create(&self, topic: &str, id: i32) {
        self.client(id).create_topic(topic, 1);
    }

    pub(crate) fn active(&self) -> i32 {
        let id = *self.nodes.keys().next().expect("a node runs");
        quorum(&mut self.client(id)).leader_id.0
    }

    #[track_caller]
    pub(crate) fn until(&self, what: &str, id: i32, mut is_so: impl FnMut(&mut Client) -> bool) {
        let mut client = self.client(id);
        assert!(
            becomes_true(WAIT_TIMEOUT, || is_so(&mut client)),
            "not so: {what}\n{}",
            self.log(id)
        );
    }
}

/// All nodes have the same certificate, which says nothing of their addresses.
pub(crate) fn mutual_tls() -> Vec<String> {
    vec![
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SSL,CONTROLLER:SSL".to_owned(),
        "inter.broker.listener.name=INTERNAL".to_owned(),
        format!("ssl.keystore.location={}", store("server-all.pem")),
        format!("ssl.truststore.location={}", store("ca.pem")),
        "ssl.client.auth=required".to_owned(),
        "ssl.endpoint.identification.algorithm=".to_owned(),
    ]
}

/// A campaign's own timeouts for fencing, which turn the witnesses off. With `DEFAULT_FENCING` set, as by `make verify`, there are none.
pub(crate) fn fencing(timeouts: &'static [&'static str]) -> &'static [&'static str] {
    match std::env::var_os("DEFAULT_FENCING") {
        Some(_) => &[],
        None => timeouts,
    }
}

/// A file that keytool or openssl has made.
pub(crate) fn store(name: &str) -> String {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/security/tests/stores");
    stores.join(name).display().to_string()
}

pub(crate) fn quorum(client: &mut Client) -> describe_quorum_response::PartitionData {
    let mut described = client.call(2, &quorum_request());
    assert_eq!(described.error_code, 0, "{described:?}");
    described.topics.remove(0).partitions.remove(0)
}

/// Until then a new cluster may not outlive its active controller: a voter without a log waits for all others.
pub(crate) fn have_voters_caught_up(client: &mut Client) -> bool {
    let quorum = quorum(client);
    let mut voters = quorum.current_voters.iter();
    voters.all(|it| it.log_end_offset == quorum.high_watermark)
}

pub(crate) fn quorum_request() -> DescribeQuorumRequest {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

/// The brokers that clients are told of.
pub(crate) fn brokers(client: &mut Client) -> Vec<i32> {
    let cluster = client.call(2, &DescribeClusterRequest::default());
    let mut ids: Vec<i32> = cluster.brokers.iter().map(|it| it.broker_id.0).collect();
    ids.sort_unstable();
    ids
}
