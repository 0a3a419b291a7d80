//! Three processes, each a broker and a controller, that reach each other and their clients through a [`Network`].

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Child, Command},
    thread,
};

use nix::{
    sys::signal::{self, Signal},
    unistd::Pid,
};
use tempfile::TempDir;

use crate::{
    check::Place,
    common::{nodes::fencing, small_disk::SmallDisk},
    machine::{self, Machine},
    network::{Addresses, Network},
    processes, wait,
};

pub(crate) const IDS: [i32; 3] = [1, 2, 3];

const DISK_BYTES: u64 = 1 << 30;

/// What a node logs when its disk is down to the reserve.
const FULL: &str = "the disk is full: producers are refused";

/// What a node logs when its writes do not return.
const HANGS: &str = "the log directory hangs";

/// Time-outs are short, so that the test can wait for the end of many.
pub(crate) const FENCING: &[&str] =
    &["broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=300"];

const SETTINGS: &[&str] = &[
    "replica.lag.time.max.ms=2000",
    "controller.listener.names=CONTROLLER",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];

pub(crate) struct Nodes {
    pub(crate) network: Network,
    dir: TempDir,
    machines: BTreeMap<i32, Machine>,
    addresses: BTreeMap<i32, Addresses>,
    processes: BTreeMap<i32, Child>,
    /// Empty unless the nodes have disks of their own.
    disks: BTreeMap<i32, SmallDisk>,
    /// For every start, beside the usual ones.
    pub(crate) settings: &'static [&'static str],
}

impl Nodes {
    pub(crate) fn new(network: Network) -> Self {
        let addresses = IDS.map(|id| (id, network.add(id)));
        let dir = tempfile::tempdir().expect("a directory");
        let library = machine::library(dir.path());
        let machine = |id: i32| Machine::new(&library, dir.path().join(format!("machine-{id}")));
        Self {
            network,
            machines: IDS.map(|id| (id, machine(id))).into(),
            dir,
            addresses: addresses.into(),
            processes: BTreeMap::new(),
            disks: BTreeMap::new(),
            settings: &[],
        }
    }

    /// Gives each node a file system of its own, before its first start. Returns whether the machine allows that.
    pub(crate) fn mount_disks(&mut self) -> bool {
        let disks = IDS.into_iter().map(|id| Some((id, SmallDisk::new(DISK_BYTES)?)));
        self.disks = disks.collect::<Option<_>>().unwrap_or_default();
        for (id, disk) in &self.disks {
            let data = disk.path().join("data");
            for dir in [&data, &self.dir_of(*id)] {
                fs::create_dir(dir).expect("a directory");
            }
            symlink(data, self.dir_of(*id).join("data")).expect("a link");
        }
        !self.disks.is_empty()
    }

    pub(crate) fn disk(&self, id: i32) -> &SmallDisk {
        &self.disks[&id]
    }

    /// Another program takes every free block. Returns when the node has noticed.
    pub(crate) fn fill_disk(&self, id: i32) {
        self.until_ballast(id);
        let before = self.times_full(id);
        self.disk(id).fill();
        wait("the node finds its disk full", || before < self.times_full(id));
    }

    /// Kills a node, and starts it on a full disk. Returns when it serves.
    pub(crate) fn restart_on_full_disk(&mut self, id: i32, settings: &[&str]) {
        self.until_ballast(id);
        self.kill(id);
        let before = self.times_full(id);
        self.disk(id).fill();
        self.start(id, settings);
        wait("the node finds its disk full", || before < self.times_full(id));
    }

    /// The disk of a node that was killed loses what was not synced.
    pub(crate) fn lose_page_cache(&self, id: i32) {
        self.disk(id).cut_power();
        self.disk(id).restore_power();
    }

    fn until_ballast(&self, id: i32) {
        let path = self.dir_of(id).join("data/.sordini_ballast");
        wait("the node has ballast", || path.metadata().is_ok_and(|it| 4 << 20 <= it.len()));
    }

    fn times_full(&self, id: i32) -> usize {
        let log = fs::read_to_string(self.dir_of(id).join("log"));
        log.expect("a log").matches(FULL).count()
    }

    /// The other program removes its files. Returns when the node has noticed.
    pub(crate) fn unfill_disk(&self, id: i32) {
        self.disk(id).unfill();
        wait("the node finds room", || {
            let log = fs::read_to_string(self.dir_of(id).join("log")).expect("a log");
            log.rfind(FULL) < log.rfind("the disk has room again")
        });
    }

    pub(crate) fn until_hung(&self, id: i32) {
        wait("the node finds that its disk hangs", || {
            let log = fs::read_to_string(self.dir_of(id).join("log")).expect("a log");
            log.rfind("the log directory responds again") < log.rfind(HANGS)
        });
    }

    /// Where clients find the nodes, whether they run or not.
    pub(crate) fn addresses(&self) -> BTreeMap<i32, SocketAddr> {
        let addresses = self.addresses.iter();
        addresses.map(|(id, it)| (*id, it.advertised[0])).collect()
    }

    pub(crate) fn start(&mut self, id: i32, settings: &[&str]) {
        let voters = self.addresses.iter();
        let voters: Vec<String> =
            voters.map(|(id, it)| format!("{id}@{}", it.advertised[1])).collect();
        let listeners = |[clients, controllers]: [SocketAddr; 2]| {
            format!("PLAINTEXT://{clients},CONTROLLER://{controllers}")
        };
        let addresses = &self.addresses[&id];
        let dir = self.dir_of(id);
        fs::create_dir_all(&dir).expect("a directory");
        let own = [
            format!("node.id={id}"),
            "process.roles=broker,controller".to_owned(),
            format!("listeners={}", listeners(addresses.own)),
            format!("advertised.listeners={}", listeners(addresses.advertised)),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("log.dirs={}", dir.join("data").display()),
        ];
        let own = own.iter().map(String::as_str);
        let settings = own
            .chain(fencing(FENCING).iter().copied())
            .chain(SETTINGS.iter().chain(self.settings).copied())
            .chain(settings.iter().copied());
        let environment = self.machines[&id].environment();
        let command = self.network.command(id, processes::PROGRAM);
        let child = processes::run_in(command, &environment, &dir.join("log"), settings);
        self.processes.insert(id, child);
    }

    /// Fails if it has ended by itself.
    pub(crate) fn kill(&mut self, id: i32) {
        let mut process = self.processes.remove(&id).expect("it was started");
        processes::kill(&mut process);
    }

    /// Asks a node to end, and returns when it has.
    pub(crate) fn terminate(&mut self, id: i32) {
        let mut process = self.processes.remove(&id).expect("it was started");
        send(&process, Signal::SIGTERM);
        wait("it ends", || process.try_wait().expect("its state").is_some());
        let ended = process.wait().expect("its end");
        assert!(ended.success(), "node {id}: {ended}");
    }

    /// Every write of a node fails. The node cannot go on without its metadata, and exits.
    pub(crate) fn break_disk(&mut self, id: i32) {
        /// The directory with the metadata has failed.
        const DIRECTORY: i32 = 4;
        self.machines[&id].break_disk(true);
        let mut process = self.processes.remove(&id).expect("it was started");
        wait("it ends", || process.try_wait().expect("its state").is_some());
        let ended = process.wait().expect("its end");
        assert_eq!(ended.code(), Some(DIRECTORY), "node {id}");
        // What it says of its disk is no fault.
        let (log, broken) = (self.dir_of(id).join("log"), self.dir_of(id).join("log.broken"));
        fs::rename(log, broken).expect("there is a log");
    }

    pub(crate) fn repair_disk(&self, id: i32) {
        self.machines[&id].break_disk(false);
    }

    /// Sets the clock of a node ahead by so many milliseconds, or back.
    pub(crate) fn set_clock(&self, id: i32, ahead_ms: i64) {
        self.machines[&id].set_clock(ahead_ms);
    }

    pub(crate) fn freeze(&self, id: i32) {
        send(&self.processes[&id], Signal::SIGSTOP);
    }

    pub(crate) fn thaw(&self, id: i32) {
        send(&self.processes[&id], Signal::SIGCONT);
    }

    /// The segments of a partition, one after the other.
    pub(crate) fn log_of(&self, id: i32, (topic, index): &Place) -> Vec<u8> {
        let partition = format!("{topic}-{index}");
        let dir = self.dir_of(id).join("data").join(partition);
        let files = fs::read_dir(&dir).expect("a log").map(|file| file.expect("a file").path());
        let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
        let mut segments: Vec<PathBuf> = files.filter(is_segment).collect();
        segments.sort();
        let segments = segments.iter().map(|path| fs::read(path).expect("a segment"));
        segments.flatten().collect()
    }

    /// What the nodes themselves call an error, other than their reports of a disk that hangs.
    pub(crate) fn complaints(&self) -> Vec<String> {
        IDS.iter()
            .flat_map(|id| processes::complaints(&self.dir_of(*id).join("log")))
            .filter(|line| {
                !line.contains(HANGS)
                    && !line.contains("the disk of the metadata log does not respond")
            })
            .collect()
    }

    fn dir_of(&self, id: i32) -> PathBuf {
        self.dir.path().join(id.to_string())
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // A node that writes to a frozen disk cannot be killed.
        self.disks.values().for_each(SmallDisk::thaw);
        for process in self.processes.values_mut() {
            // It may have ended.
            let _ = process.kill();
            let _ = process.wait();
        }
        if thread::panicking() {
            for (id, disk) in &self.disks {
                let copy = self.dir_of(*id).join("data.copy");
                let _ =
                    Command::new("cp").arg("-r").arg(disk.path().join("data")).arg(copy).status();
            }
            self.dir.disable_cleanup(true);
            eprintln!("logs and data: {}", self.dir.path().display());
        }
    }
}

fn send(process: &Child, signal: Signal) {
    let id = i32::try_from(process.id()).expect("a process id");
    signal::kill(Pid::from_raw(id), signal).expect("it is there");
}
