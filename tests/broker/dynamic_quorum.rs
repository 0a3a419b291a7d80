//! Quorums whose voters change (KIP-853), formatted and changed with the command line tools as an operator would.

use std::{
    fs,
    process::Command,
    sync::mpsc::{self, TryRecvError},
    thread,
};

use storage::{directory, disk, properties::encode_uuid};

use crate::{
    common::{
        nodes::{Nodes, brokers, quorum},
        roaming::{Producer, Reader, are_in_sync},
        wait::{WAIT_TIMEOUT, poll},
    },
    listeners::starting::until_probe,
};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// Of nodes 1 to 3. An id may look like an option.
const DIRECTORIES: [&str; 3] =
    ["JEXY6aqzQY-32P5TStzaFg", "-vDxzVmcRsaTz33bUuRU6A", "07R5amHmR32VDA6jHkGbTA"];

const AUTO_JOIN: &str = "controller.quorum.auto.join.enable=true";

#[test]
fn a_decommission_removes_the_vote_of_a_dead_voter_and_then_its_registration() {
    let mut cluster = Cluster::new();
    for (id, flag) in [(1, "--standalone"), (2, "-N"), (3, "-N")] {
        cluster.configure(id, &[&cluster.servers(), AUTO_JOIN]);
        cluster.format(id, flag).expect("it is formatted");
        cluster.start(id);
    }
    cluster.until_serving(&[1, 2, 3]);
    cluster.until_voters(1, &[1, 2, 3]);
    cluster.nodes.kill(3);
    let command =
        format!("cluster decommission --id 3 --wait -b {}", cluster.nodes.addresses(1)[0]);
    let printed = tool(&command).expect("it is empty");
    assert!(printed.contains("Node 3 is no longer a voter"), "{printed}");
    cluster.until_voters(1, &[1, 2]);
    cluster.nodes.until_told(&[1, 2], "so it is unregistered");
}

#[test]
fn a_standalone_controller_grows_to_three_under_load_and_is_lost() {
    let mut cluster = Cluster::new();
    for (id, flag) in [(1, "--standalone"), (2, "-N"), (3, "-N")] {
        cluster.configure(id, &[&cluster.servers()]);
        cluster.format(id, flag).expect("it is formatted");
        cluster.start(id);
    }
    cluster.until_serving(&[1, 2, 3]);
    cluster.until_voters(1, &[1]);
    let mut client = cluster.nodes.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    let bootstrap = cluster.nodes.bootstrap();
    let mut producer = Producer::new(&bootstrap, "t");
    let (running, stopped) = mpsc::channel::<()>();
    let load = thread::spawn(move || {
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            producer.write();
        }
        producer.write();
        producer.next
    });

    let second = format!(
        "controller 2 with directory id {} and endpoints: CONTROLLER://{}\n",
        cluster.directory(2),
        cluster.nodes.addresses(2)[1]
    );
    let add = format!("{} add-controller", cluster.config_flag(2));
    let dry_run = cluster.quorum_tool(1, &format!("{add} --dry-run"));
    assert_eq!(dry_run, Ok(format!("DRY RUN of adding {second}")));
    assert_eq!(cluster.quorum_tool(2, &add), Ok(format!("Added {second}")));
    refused(cluster.add(2), "already part of the set of voters");
    let observer = cluster.nodes.addresses(3)[1];
    let third = format!("{} add-controller", cluster.config_flag(3));
    tool(&format!("metadata-quorum -C {observer} {third}")).expect("it is added");
    cluster.until_voters(2, &[1, 2, 3]);

    cluster.nodes.until("all are in sync", 2, are_in_sync);
    cluster.nodes.kill(1);
    cluster.nodes.create("without-the-first", 2);
    let removed = cluster.remove(2, 1, " --unregister").expect("it is removed");
    assert!(removed.ends_with("Unregistered KRaft controller 1\n"), "{removed}");
    cluster.until_voters(2, &[2, 3]);
    drop(running);
    let written: Vec<String> =
        (0..load.join().expect("no write fails")).map(|it| it.to_string()).collect();
    let mut reader = Reader::new(&bootstrap, "t");
    reader.read_all(written.len());
    assert_eq!(reader.read, written);

    [2, 3].into_iter().for_each(|id| cluster.nodes.kill(id));
    [2, 3].into_iter().for_each(|id| cluster.start(id));
    cluster.nodes.create("after-the-restart", 3);
    cluster.until_voters(3, &[2, 3]);
}

#[test]
fn initial_controllers_shrink_to_one_but_never_below_a_living_majority() {
    let mut cluster = Cluster::new();
    let initial = cluster.initial_controllers();
    for id in 1..=4 {
        cluster.configure(id, &[&cluster.servers()]);
        let flags = format!("--initial-controllers {initial} --feature kraft.version=1");
        cluster.format(id, &flags).expect("it is formatted");
        cluster.start(id);
    }
    // Node 4 is not in the list.
    cluster.until_serving(&[1, 2, 3, 4]);
    cluster.until_voters(4, &[1, 2, 3]);
    cluster.add(4).expect("it is an observer");
    cluster.remove(1, 4, "").expect("it is removed");
    cluster.nodes.stop(4);
    assert_eq!([1, 2, 3].map(|id| cluster.directory(id)), DIRECTORIES);

    let active = cluster.nodes.active();
    let (second, third) = (active % 3 + 1, (active + 1) % 3 + 1);
    let wrong = format!("remove-controller -i {second} -d {CLUSTER_ID}");
    refused(cluster.quorum_tool(active, &wrong), "lists the voters with their directory ids");
    cluster.nodes.kill(third);
    cluster.nodes.until("the killed node is missed", active, |it| !brokers(it).contains(&third));
    refused(cluster.remove(active, second, ""), "majority");
    cluster.start(third);
    cluster.until_serving(&[1, 2, 3]);

    cluster.remove(second, active, "").expect("the active one is removed");
    cluster.remove(second, third, "").expect("another is removed");
    refused(cluster.remove(second, second, ""), "it is the last voter");
    cluster.until_voters(second, &[second]);
    // A controller that was removed goes on as a broker.
    cluster.nodes.create("by-an-observer", active);

    (1..=3).for_each(|id| cluster.nodes.kill(id));
    cluster.start(second);
    cluster.nodes.create("alone", second);
    cluster.start(active);
    cluster.nodes.create("by-an-observer-again", active);
    cluster.until_voters(active, &[second]);
}

#[test]
fn a_static_quorum_is_upgraded_and_a_new_disk_is_a_new_voter() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.configure(id, &[&cluster.nodes.quorum(true)]);
        cluster.start(id);
    }
    cluster.until_serving(&[1, 2, 3]);
    assert_eq!(cluster.kraft_version(), "0");
    refused(cluster.remove(1, 3, ""), "--feature kraft.version=1");
    let features = format!("features -b {}", cluster.nodes.addresses(1)[0]);
    let upgraded = tool(&format!("{features} upgrade --feature kraft.version=1"));
    assert_eq!(upgraded.as_deref(), Ok("kraft.version was upgraded to 1.\n"));
    cluster.until_voters(1, &[1, 2, 3]);
    assert_eq!(cluster.kraft_version(), "1");
    tool(&format!("{features} downgrade --feature kraft.version=0")).expect_err("it stays");

    let old = cluster.directory(3);
    cluster.nodes.kill(3);
    cluster.nodes.lose_metadata(3);
    let probes = cluster.nodes.free_address(3);
    cluster.configure(3, &[&cluster.servers(), &format!("sordini.metrics.listener={probes}")]);
    cluster.start(3);
    cluster.until_serving(&[1, 2, 3]);
    until_probe(probes, "rollout", 503, "the controller has no vote");
    refused(cluster.add(3), "already part of the set of voters");
    let removal = format!("remove-controller --controller-id 3 --controller-directory-id {old}");
    let removed = format!("Removed KRaft controller 3 with directory id {old}\n");
    assert_eq!(cluster.quorum_tool(1, &removal), Ok(removed));
    cluster.add(3).expect("it is added");
    cluster.until_voters(1, &[1, 2, 3]);
    until_probe(probes, "rollout", 200, "may go on");
    cluster.nodes.kill(1);
    cluster.nodes.create("with-the-new-voter", 3);
}

#[test]
fn controllers_join_by_themselves_without_formatting_and_with_a_new_disk() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        cluster.configure(id, &[&cluster.servers(), AUTO_JOIN]);
    }
    cluster.format(1, "--standalone").expect("it is formatted");
    (1..=3).rev().for_each(|id| cluster.start(id));
    cluster.until_voters(1, &[1, 2, 3]);
    cluster.nodes.kill(1);
    cluster.nodes.lose_metadata(1);
    cluster.start(1);
    cluster.until_voters(1, &[1, 2, 3]);
}

#[test]
fn containers_of_initial_controllers_need_no_formatting() {
    for variable in ["KAFKA_SORDINI_INITIAL_CONTROLLERS", "KAFKA_INITIAL_CONTROLLERS"] {
        let mut cluster = Cluster::new();
        cluster.nodes.environment = vec![(variable, cluster.initial_controllers().leak())];
        for id in 1..=4 {
            cluster.configure(id, &[]);
            cluster.start(id);
        }
        cluster.until_serving(&[1, 2, 3, 4]);
        cluster.until_voters(4, &[1, 2, 3]);
        assert_eq!([1, 2, 3].map(|id| cluster.directory(id)), DIRECTORIES);

        cluster.nodes.kill(2);
        cluster.nodes.lose_metadata(2);
        cluster.start(2);
        cluster.until_serving(&[1, 2, 3, 4]);
        cluster.until_voters(2, &[1, 2, 3]);

        // The list is only the beginning.
        cluster.configure(4, &[&cluster.servers()]);
        cluster.add(4).expect("it is added");
        cluster.remove(4, 1, "").expect("it is removed");
        (1..=4).for_each(|id| cluster.nodes.kill(id));
        [2, 4].into_iter().for_each(|id| cluster.start(id));
        cluster.nodes.create("after-the-restart", 2);
        cluster.until_voters(2, &[2, 3, 4]);
    }
}

#[test]
fn migrate_status_knows_an_observer_and_the_voters_without_a_leader() {
    let mut cluster = Cluster::new();
    let initial = format!("--initial-controllers {}", cluster.initial_controllers());
    for id in 1..=4 {
        let alone = format!("listeners=CONTROLLER://{}", cluster.nodes.addresses(id)[1]);
        let servers = cluster.servers();
        match id {
            1 | 2 => cluster.configure(id, &[&servers]),
            _ => cluster.configure(id, &[&servers, &alone, "process.roles=controller"]),
        }
        cluster.format(id, &initial).expect("it is formatted");
        cluster.start(id);
    }
    let status = format!("status -b {}", cluster.nodes.addresses(1)[0]);
    let version = env!("CARGO_PKG_VERSION");
    let observer = format!("4 controller sordini {version} observer");
    crate::migrate::until(&status, 0, &[&observer, "Every node runs sordini."]);

    cluster.nodes.kill(2);
    cluster.nodes.kill(3);
    let wanted = [
        &format!("1 broker,controller sordini {version} voter"),
        "2 broker,controller unknown unknown voter",
        "3 controller unknown unknown voter",
        &observer,
        "Neither program runs a majority of the 3 voters: Apache Kafka runs 0, and sordini 1.",
    ];
    crate::migrate::until(&status, 3, &wanted);
}

/// The steps of docs/recovery.md.
#[test]
fn the_last_disk_of_three_makes_a_new_quorum_that_the_others_join() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        // Brokers with new disks register when the sessions of their predecessors have ended.
        cluster.configure(id, &[&cluster.servers(), "broker.session.timeout.ms=9000"]);
        let initial = format!("-I {}", cluster.initial_controllers());
        cluster.format(id, &initial).expect("it is formatted");
        cluster.start(id);
    }
    cluster.until_serving(&[1, 2, 3]);
    let mut client = cluster.nodes.client(1);
    client.create_topic_replicated("t", &[2, 3, 1], &[]);
    let bootstrap = cluster.nodes.bootstrap();
    let mut producer = Producer::new(&bootstrap, "t");
    producer.write();
    (1..=3).for_each(|id| cluster.nodes.kill(id));
    for id in [2, 3] {
        cluster.nodes.lose_metadata(id);
        cluster.format(id, "-N").expect("it is formatted");
    }

    let said = tool(&format!("metadata recover {}", cluster.config_flag(1)));
    let said = said.expect("it compares the sources");
    let (_, command) = said.trim().rsplit_once("  sordini ").expect(&said);
    tool(command).expect("it is recovered");
    (1..=3).for_each(|id| cluster.start(id));
    cluster.until_serving(&[1, 2, 3]);
    for id in [2, 3] {
        cluster.add(id).expect("it is added");
    }
    cluster.until_voters(1, &[1, 2, 3]);
    cluster.nodes.until("all are in sync", 2, are_in_sync);

    cluster.nodes.kill(1);
    producer.write();
    let mut reader = Reader::new(&bootstrap, "t");
    reader.read_all(2);
    assert_eq!(reader.read, ["0", "1"]);
}

#[test]
fn a_refused_format_changes_no_file() {
    let cluster = Cluster::new();
    let (servers, voters) = (cluster.servers(), cluster.nodes.quorum(true));
    let initial = format!("-I {}", cluster.initial_controllers());
    let twice = format!("{initial},1@h:1:{CLUSTER_ID}");
    for (setting, flags, why) in [
        (&voters, &*initial, "You cannot specify controller.quorum.voters"),
        (&voters, "-f kraft.version=1", "Cannot set kraft.version to 1"),
        (&servers, &format!("{initial} -f kraft.version=0"), "Cannot set kraft.version to 0"),
        (&servers, "-s -f kraft.version=2", "The levels are 0 and 1"),
        (&servers, &format!("{initial} -s"), "cannot be used with"),
        (&servers, &twice, "Node id 1 was specified more than once"),
        (&servers, "-I 1@h:1", "id@host:port:directory"),
    ] {
        cluster.configure(1, &[setting]);
        refused(cluster.format(1, flags), why);
        assert!(!cluster.nodes.home(1).join("data").exists(), "{flags}");
    }
    refused(cluster.add(1), "Unable to read meta.properties");
    refused(cluster.quorum_tool(1, "add-controller"), "You must supply the configuration file");
}

/// Nodes with both roles. Each has a `server.properties`, which its process and the tools share.
struct Cluster {
    nodes: Nodes,
}

impl Cluster {
    fn new() -> Self {
        Self { nodes: Nodes::new() }
    }

    fn servers(&self) -> String {
        self.nodes.quorum(false)
    }

    fn initial_controllers(&self) -> String {
        let entry = |(id, directory)| format!("{id}@{}:{directory}", self.nodes.addresses(id)[1]);
        let entries: Vec<String> = (1..).zip(DIRECTORIES).map(entry).collect();
        entries.join(",")
    }

    fn configure(&self, id: i32, settings: &[&str]) {
        let ([clients, controllers], home) = (self.nodes.addresses(id), self.nodes.home(id));
        let own = [
            &format!("node.id={id}"),
            &format!("log.dirs={}", home.join("data").display()),
            &format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controllers}"),
            "controller.listener.names=CONTROLLER",
            "process.roles=broker,controller",
            "sordini.metrics.listener=",
            "sordini.console.listener=",
            // A busy machine fences no broker.
            "broker.session.timeout.ms=3600000",
        ];
        let lines = [&own, settings].concat().join("\n");
        fs::write(home.join("server.properties"), lines).expect("written");
    }

    fn config_flag(&self, id: i32) -> String {
        format!("-c {}", self.nodes.home(id).join("server.properties").display())
    }

    fn format(&self, id: i32, flags: &str) -> Result<String, String> {
        let file = self.config_flag(id);
        tool(&format!("storage format -t {CLUSTER_ID} {file} {flags}"))
    }

    fn start(&mut self, id: i32) {
        let file = fs::read_to_string(self.nodes.home(id).join("server.properties"));
        let file = file.expect("it is configured");
        self.nodes.start_with(id, file.lines().map(str::to_owned));
    }

    fn directory(&self, id: i32) -> String {
        let found = directory::id(&*disk::real(), &self.nodes.home(id).join("data"));
        encode_uuid(found.expect("it is read").expect("it is formatted"))
    }

    /// Runs `metadata-quorum` against the broker of node `at`.
    fn quorum_tool(&self, at: i32, arguments: &str) -> Result<String, String> {
        let broker = self.nodes.addresses(at)[0];
        tool(&format!("metadata-quorum -b {broker} {arguments}"))
    }

    fn add(&self, id: i32) -> Result<String, String> {
        self.quorum_tool(id, &format!("{} add-controller", self.config_flag(id)))
    }

    fn remove(&self, at: i32, id: i32, flags: &str) -> Result<String, String> {
        let directory = self.directory(id);
        self.quorum_tool(at, &format!("remove-controller -i {id} -d {directory}{flags}"))
    }

    fn kraft_version(&self) -> String {
        let described = tool(&format!("features -b {} describe", self.nodes.addresses(1)[0]));
        let described = described.expect("it is described");
        let mut words = described.split_whitespace().skip_while(|it| *it != "kraft.version");
        words.find(|it| *it == "FinalizedVersionLevel:");
        words.next().expect(&described).to_owned()
    }

    #[track_caller]
    fn until_serving(&self, ids: &[i32]) {
        for id in ids {
            self.nodes.until("the brokers serve", *id, |it| brokers(it) == ids);
        }
    }

    /// Returns when `describe --status` at node `at` has exactly these voters, each with the id of its present directory.
    #[track_caller]
    fn until_voters(&self, at: i32, ids: &[i32]) {
        self.nodes.until("the voters are these", at, |client| {
            let voters = quorum(client).current_voters;
            let mut voters: Vec<i32> = voters.iter().map(|it| it.replica_id.0).collect();
            voters.sort_unstable();
            voters == ids
        });
        let listed = poll(WAIT_TIMEOUT, || {
            let status = self.quorum_tool(at, "describe --status");
            let status = status.unwrap_or_else(|err| err);
            let voters = status.lines().find(|it| it.starts_with("CurrentVoters:"));
            let is_listed = |id: &i32| {
                let (directory, address) = (self.directory(*id), self.nodes.addresses(*id)[1]);
                let voter = format!(
                    r#"{{"id": {id}, "directoryId": "{directory}", "endpoints": ["CONTROLLER://{address}"]}}"#
                );
                voters.is_some_and(|it| it.contains(&voter))
            };
            ids.iter().all(is_listed).ok_or(status)
        });
        if let Err(status) = listed {
            panic!("{status}\n{}", self.nodes.log(at));
        }
    }
}

/// The tool's standard output, or all that it prints if it fails.
fn tool(command: &str) -> Result<String, String> {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let ended = tool.env_clear().args(command.split(' ')).output().expect("it runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    match ended.status.success() {
        true => Ok(text(ended.stdout)),
        false => Err(text([ended.stdout, ended.stderr].concat())),
    }
}

#[track_caller]
fn refused(outcome: Result<String, String>, why: &str) {
    let said = outcome.expect_err(why);
    assert!(said.contains(why), "{said}");
}
