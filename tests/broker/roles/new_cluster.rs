//! A controller without other voters begins a cluster. It must not if it was meant to join one: both would have the same id.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    process::Command,
};

use protocol::{
    batch::Builder,
    records::control::{ControlRecord, VoterNode, VotersRecord},
};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::common::{CONTROLLER, TestBroker};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const SERVERS: &str = "controller.quorum.bootstrap.servers";

#[test]
fn a_node_that_names_a_running_controller_of_its_cluster_does_not_start() {
    let first = Node::formatted("1", &["--standalone"]);
    let running = first.start(&[]).expect("the first node starts");
    let address = controller_address(&running).to_string();
    for flags in [&["--no-initial-controllers"][..], &["--standalone"], &[]] {
        let refused = Node::formatted("2", flags).refusal(&[(SERVERS, &address)]);
        assert!(refused.contains(&address), "{flags:?}: {refused}");
    }
    Node::new("2").refusal(&[(SERVERS, &address)]);
    // A pod without a volume starts while its service still leads to the pod that it replaces.
    let voters = [("controller.quorum.voters", &*format!("1@{address}"))];
    assert!(Node::formatted("1", &[]).start(&voters).is_ok());
}

#[test]
fn a_node_that_names_a_silent_address_starts_only_if_it_cannot_split_a_cluster() {
    let (_socket, silent) = reserved(Ipv4Addr::LOCALHOST);
    let servers = [(SERVERS, &*silent.to_string())];
    for flags in [&["--no-initial-controllers"][..], &[]] {
        let refused = Node::formatted("2", flags).refusal(&servers);
        assert!(refused.contains("controller.quorum.voters"), "{refused}");
    }
    let standalone = Node::formatted("1", &["--standalone"]);
    assert!(standalone.start(&servers).is_ok());
    assert!(Node::new("1").start(&servers).is_ok(), "its id is random");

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
        let properties = [
            ("listeners", &*listeners),
            (SERVERS, &format!("{named}:{port}")),
        ];
        let node = Node::formatted("1", &["--no-initial-controllers"]);
        let started = node.start(&properties).map(drop);
        assert_eq!(started.is_ok(), is_own, "{bound} {named}: {started:?}");
    }
}

/// `kafka-storage.sh format --initial-controllers` leaves the voters in the first checkpoint.
#[test]
fn one_of_several_initial_controllers_does_not_start_alone() {
    let node = Node::formatted("1", &[]);
    let voter = |voter_id| VoterNode {
        voter_id,
        ..VoterNode::default()
    };
    let voters = ControlRecord::Voters(VotersRecord {
        voters: [1, 2, 3].map(voter).into(),
        ..VotersRecord::default()
    });
    let (key, value) = voters.encode();
    let mut batch = Builder::new().control();
    batch.push(0, Some(&key), Some(&value), &[]);
    let metadata = node.dir.path().join("data/__cluster_metadata-0");
    fs::create_dir(&metadata).expect("created");
    let checkpoint = metadata.join("00000000000000000000-0000000000.checkpoint");
    fs::write(checkpoint, batch.build().expect("a batch").bytes()).expect("written");
    let refused = node.refusal(&[]);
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
