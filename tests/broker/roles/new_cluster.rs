//! A controller without other voters begins a cluster. It must not if it was meant to join one: both would have the same id.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::{Ipv4Addr, SocketAddr},
    process::{Command, Stdio},
};

use protocol::{
    batch::BatchBuilder,
    records::control::{ControlRecord, VoterNode, VotersRecord},
};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::common::{CONTROLLER, TestBroker};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const SERVERS: &str = "controller.quorum.bootstrap.servers";

#[test]
fn a_node_that_names_a_running_controller_of_its_cluster_begins_no_other() {
    let first = Node::formatted("1", &["--standalone"]);
    let running = first.start(&[]).expect("the first node starts");
    let address = controller_address(&running).to_string();
    let servers = [(SERVERS, &*address)];
    let refused = Node::formatted("2", &["--standalone"]).refusal(&servers);
    assert!(refused.contains(&address), "{refused}");
    assert!(!Node::formatted("2", &["--no-initial-controllers"]).begins(&servers));
    assert!(!Node::formatted("3", &[]).begins(&servers));
    assert!(!Node::new("4").begins(&servers));
    // A pod without a volume starts while its service still leads to the pod that it replaces.
    let voters = [("controller.quorum.voters", &*format!("1@{address}"))];
    assert!(Node::formatted("1", &[]).start(&voters).is_ok());
}

#[test]
fn a_node_that_names_a_silent_address_begins_only_if_it_was_formatted_to() {
    let (_socket, silent) = reserved(Ipv4Addr::LOCALHOST);
    let servers = [(SERVERS, &*silent.to_string())];
    for flags in [&["--no-initial-controllers"][..], &[]] {
        assert!(!Node::formatted("2", flags).begins(&servers), "{flags:?}");
    }
    let standalone = Node::formatted("1", &["--standalone"]);
    assert!(standalone.start(&servers).is_ok());
    assert!(!Node::new("1").begins(&servers));

    let has_begun = Node::formatted("1", &[]);
    drop(has_begun.start(&[]).expect("it names nobody"));
    assert!(has_begun.start(&servers).is_ok());
}

#[test]
fn a_node_knows_its_own_address_under_another_name() {
    let (_socket, own) = reserved(Ipv4Addr::UNSPECIFIED);
    let port = own.port();
    for (bound, named, is_own) in [
        ("0.0.0.0", "127.0.0.2", true),
        ("127.0.0.1", "localhost", true),
        ("127.0.0.2", "127.0.0.3", false),
    ] {
        let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{bound}:{port}");
        let properties = [("listeners", &*listeners), (SERVERS, &format!("{named}:{port}"))];
        let node = Node::formatted("1", &["--no-initial-controllers"]);
        assert_eq!(node.begins(&properties), is_own, "{bound} {named}");
    }
}

/// `kafka-storage.sh format --initial-controllers` leaves the voters in the first checkpoint.
#[test]
fn one_of_several_initial_controllers_does_not_start_alone() {
    let node = Node::formatted("1", &[]);
    let voter = |voter_id| VoterNode { voter_id, ..VoterNode::default() };
    let voters = ControlRecord::Voters(VotersRecord {
        voters: [1, 2, 3].map(voter).into(),
        ..VotersRecord::default()
    });
    let (key, value) = voters.encode();
    let mut batch = BatchBuilder::new().control();
    batch.push(0, Some(&key), Some(&value), &[]);
    let metadata = node.dir.path().join("data/__cluster_metadata-0");
    fs::create_dir(&metadata).expect("created");
    let checkpoint = metadata.join("00000000000000000000-0000000000.checkpoint");
    fs::write(checkpoint, batch.build().expect("a batch").bytes()).expect("written");
    let refused = node.refusal(&[("controller.quorum.voters", "1@localhost:9093")]);
    assert!(refused.contains("[1, 2, 3]"), "{refused}");
}

/// A node with both roles.
struct Node {
    id: &'static str,
    dir: TempDir,
}

impl Node {
    fn new(id: &'static str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        Self { id, dir }
    }

    fn formatted(id: &'static str, flags: &[&str]) -> Self {
        let node = Self::new(id);
        let file = node.dir.path().join("server.properties");
        fs::write(&file, format!("node.id={id}\nlog.dirs={}", node.data())).expect("written");
        let formatted = Command::new(env!("CARGO_BIN_EXE_sordini"))
            .env_clear()
            .args(["storage", "format", "-t", CLUSTER_ID, "-c"])
            .arg(file)
            .args(flags)
            .output()
            .expect("the program runs");
        assert!(formatted.status.success(), "{formatted:?}");
        node
    }

    fn data(&self) -> String {
        self.dir.path().join("data").display().to_string()
    }

    fn start(&self, properties: &[(&str, &str)]) -> Result<TestBroker, String> {
        let own = [("node.id", self.id), ("log.dirs", &self.data())];
        let started = TestBroker::try_start(&[&CONTROLLER[..], &own, properties].concat());
        started.map_err(|err| err.to_string())
    }

    /// Does the program begin a cluster here? Otherwise it is an observer.
    fn begins(&self, properties: &[(&str, &str)]) -> bool {
        let data = self.data();
        let own = [
            ("node.id", self.id),
            ("log.dirs", &data),
            ("sordini.metrics.listener", ""),
            ("sordini.console.listener", ""),
        ];
        let properties = [&CONTROLLER[..], &own, properties].concat();
        let overrides = properties
            .iter()
            .flat_map(|(key, value)| ["--override".to_owned(), format!("{key}={value}")]);
        let mut program = Command::new(env!("CARGO_BIN_EXE_sordini"));
        let program = program.env_clear().args(overrides).stdout(Stdio::piped());
        let mut node = program.spawn().expect("the program runs");
        let mut lines =
            BufReader::new(node.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let news = lines
            .find(|line| line.contains("as an observer") || line.contains("Kafka Server started"));
        node.kill().and_then(|()| node.wait()).expect("it ends");
        news.expect("it starts").contains("Kafka Server started")
    }

    #[track_caller]
    fn refusal(&self, properties: &[(&str, &str)]) -> String {
        self.start(properties).err().expect("it does not start")
    }
}

fn controller_address(node: &TestBroker) -> SocketAddr {
    let running = node.running.as_ref().expect("it runs");
    running.address("CONTROLLER").expect("it is bound")
}

/// A port that refuses connections, and that the system gives to no other test.
fn reserved(host: Ipv4Addr) -> (Socket, SocketAddr) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("an option");
    let any = SocketAddr::from((host, 0));
    socket.bind(&any.into()).expect("a free port");
    let address = socket.local_addr().expect("it is bound").as_socket();
    (socket, address.expect("an IP address"))
}
