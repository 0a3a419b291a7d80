//! A running cluster of 0.5.0 takes this version node by node under load, and goes back in the same way. It mirrors a topic meanwhile.
//!
//! `make upgrade` builds 0.5.0 and names its binary in `SORDINI_RELEASED`.

use std::{
    env, fs, mem,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{self, TryRecvError},
    },
    thread,
};

use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use serde_json::Value;

use crate::common::{
    TestBroker,
    nodes::{Nodes, brokers},
    roaming::{Producer, Reader, Transactions, are_in_sync},
    wait::until_ok,
};

const REPLICAS: &[&str] = &[
    "default.replication.factor=3",
    "offsets.topic.replication.factor=3",
    "offsets.topic.num.partitions=5",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
    "transaction.state.log.num.partitions=5",
];

#[test]
#[ignore = "`make upgrade` builds the release that it needs"]
fn a_cluster_is_upgraded_and_goes_back_node_by_node_and_loses_nothing() {
    replace_and_go_back(env::var_os("SORDINI_RELEASED").expect("a program").into());
}

#[test]
fn a_cluster_is_restarted_twice_node_by_node_and_loses_nothing() {
    replace_and_go_back(env!("CARGO_BIN_EXE_sordini").into());
}

fn replace_and_go_back(released: PathBuf) {
    let mut cluster = Nodes::new();
    let new = mem::replace(&mut cluster.program, released.clone());
    cluster.ids().for_each(|id| cluster.start_but(id, REPLICAS));
    cluster.until("all serve", 1, |client| brokers(client) == [1, 2, 3]);
    let min_isr = ("min.insync.replicas", "2");
    let mut client = cluster.client(1);
    client.create_topic_replicated("plain", &[1, 2, 3], &[min_isr]);
    // Its records pass through the log directory's journal.
    let synced = [min_isr, ("flush.messages", "1")];
    client.create_topic_replicated("transactional", &[2, 3, 1], &synced);
    let bootstrap = cluster.bootstrap();
    let mut producer = Producer::new(&bootstrap, "plain");
    let mut transactions = Transactions::begin(&bootstrap, "upgrade", "transactional");
    // The coordinators' topics are created while all brokers serve.
    transactions.run_one();
    let source = TestBroker::start();
    source.client().create_topic("mirrored", 1);
    let mut source_producer = Producer::new(&[(1, source.address)].into(), "mirrored");
    start_mirror(&cluster, &source);
    let rounds = AtomicUsize::new(0);

    cluster.program = new.clone();
    thread::scope(|scope| {
        // The load ends when the sender is dropped, also by a panic.
        let (_upgrading, upgraded) = mpsc::channel::<()>();
        let (producer, transactions, rounds) = (&mut producer, &mut transactions, &rounds);
        let source_producer = &mut source_producer;
        scope.spawn(move || {
            while upgraded.try_recv() == Err(TryRecvError::Empty) {
                producer.write();
                transactions.run_one();
                source_producer.write();
                rounds.fetch_add(1, Relaxed);
            }
        });
        let mut copy = Reader::new(&bootstrap, "mirrored");
        restart(&mut cluster, 1, "upgraded", rounds, &mut copy);
        if new != released {
            assert_calls_are_refused(&cluster, &new, &released);
        }
        (2..=3).for_each(|id| restart(&mut cluster, id, "upgraded", rounds, &mut copy));
        until_recovery_point_advances(&cluster);
        // The release finds the files that are kept for an undelete.
        let name = "upgraded-1";
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![TopicName(name.into())])
            .with_timeout_ms(30_000);
        let deleted = cluster.client(1).call(5, &request);
        assert_eq!(deleted.responses[0].error_code, 0, "{deleted:?}");
        cluster.program = released;
        (1..=3).for_each(|id| restart(&mut cluster, id, "back", rounds, &mut copy));
        until_recovery_point_advances(&cluster);
        cluster.create(name, 1);
    });

    let written_by = |it: &Producer| Vec::from_iter((0..it.next).map(|it| it.to_string()));
    for (topic, written) in [
        ("plain", written_by(&producer)),
        ("transactional", transactions.committed),
        ("mirrored", written_by(&source_producer)),
    ] {
        let mut reader = Reader::new(&bootstrap, topic);
        reader.read_all(written.len());
        assert_eq!(reader.read, written, "{topic}");
    }
    let logs: Vec<_> = cluster.ids().map(|id| cluster.log_of(id, "plain-0")).collect();
    assert!(logs[0] == logs[1] && logs[1] == logs[2], "equal logs");
    for id in cluster.ids() {
        assert!(!cluster.log(id).contains("unknown API key"), "{}", cluster.log(id));
    }
}

/// Restarts a node with `cluster.program`. The clients must complete `rounds` while it is down, and after its return. The mirror must copy
/// the record of each round.
fn restart(
    cluster: &mut Nodes,
    id: i32,
    topic_prefix: &str,
    rounds: &AtomicUsize,
    copy: &mut Reader,
) {
    let other = id % 3 + 1;
    let mut goes_on = |cluster: &Nodes| {
        let end = rounds.load(Relaxed) + 20;
        cluster.until("clients go on", other, |_| end <= rounds.load(Relaxed));
        cluster.until("the mirror goes on", other, |_| {
            while copy.read() && copy.read.len() < end {}
            end <= copy.read.len()
        });
    };
    cluster.stop(id);
    goes_on(cluster);
    cluster.start_but(id, REPLICAS);
    cluster.until("all replicas are in sync", id, are_in_sync);
    // The mixed quorum decides.
    cluster.create(&format!("{topic_prefix}-{id}"), other);
    goes_on(cluster);
}

fn start_mirror(cluster: &Nodes, source: &TestBroker) {
    let file = cluster.home(1).join("mirror.properties");
    fs::write(&file, format!("bootstrap.servers={}", source.address)).expect("a file");
    for words in
        [&format!("--create --mirror-config {}", file.display()), "--start --topics mirrored"]
    {
        let command = format!("cluster-mirrors --mirror m {words}");
        tool(&cluster.program, cluster, 1, &command).expect(words);
    }
    until_recovery_point_advances(cluster);
}

/// A mirror's rounds need calls between the nodes, so all nodes must run `cluster.program`.
fn until_recovery_point_advances(cluster: &Nodes) {
    let now = network::clock::now();
    until_ok(|| {
        let shown = tool(&cluster.program, cluster, 1, "cluster-mirrors --describe --json")?;
        let mirrors: Value = serde_json::from_str(&shown).expect("JSON");
        if Some(now) < mirrors[0]["recovery_point_ms"].as_i64() { Ok(()) } else { Err(shown) }
    });
}

/// Only node 1 is upgraded. No tool may get an empty list, or a closed connection, from a node of the other version.
fn assert_calls_are_refused(cluster: &Nodes, new: &Path, released: &Path) {
    for (program, id) in [(new, 1), (new, 2), (released, 1)] {
        let refusal = tool(program, cluster, id, "topics --list --deleted").unwrap_err();
        assert!(refusal.contains("when all nodes are upgraded"), "{refusal}");
    }
}

/// Runs a tool against the node `id`. Returns its output, or its errors if it fails.
fn tool(program: &Path, cluster: &Nodes, id: i32, command: &str) -> Result<String, String> {
    let line = format!("{command} -b {}", cluster.addresses(id)[0]);
    let output = Command::new(program).args(line.split(' ')).env_clear().output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stdout) + &text(&output.stderr)),
    }
}
