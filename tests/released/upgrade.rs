//! A running cluster of 0.5.0 takes this version node by node under load, and goes back in the same way.
//!
//! `make upgrade` builds 0.5.0 and names its binary in `SORDINI_RELEASED`.

use std::{
    env, mem,
    path::PathBuf,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{self, TryRecvError},
    },
    thread,
};

use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};

use crate::common::{
    nodes::{Nodes, brokers},
    roaming::{Producer, Reader, Transactions, are_in_sync},
};

const REPLICAS: &[&str] = &[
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
    let rounds = AtomicUsize::new(0);

    cluster.program = new;
    thread::scope(|scope| {
        // The load ends when the sender is dropped, also by a panic.
        let (_upgrading, upgraded) = mpsc::channel::<()>();
        let (producer, transactions, rounds) = (&mut producer, &mut transactions, &rounds);
        scope.spawn(move || {
            while upgraded.try_recv() == Err(TryRecvError::Empty) {
                producer.write();
                transactions.run_one();
                rounds.fetch_add(1, Relaxed);
            }
        });
        restart_all(&mut cluster, "upgraded", rounds);
        // The release finds the files that are kept for an undelete.
        let name = "upgraded-1";
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![TopicName(name.into())])
            .with_timeout_ms(30_000);
        let deleted = cluster.client(1).call(5, &request);
        assert_eq!(deleted.responses[0].error_code, 0, "{deleted:?}");
        cluster.program = released;
        restart_all(&mut cluster, "back", rounds);
        cluster.create(name, 1);
    });

    let written: Vec<_> = (0..producer.next).map(|it| it.to_string()).collect();
    for (topic, written) in [("plain", written), ("transactional", transactions.committed)] {
        let mut reader = Reader::new(&bootstrap, topic);
        reader.read_all(written.len());
        assert_eq!(reader.read, written, "{topic}");
    }
    let logs: Vec<_> = cluster.ids().map(|id| cluster.log_of(id, "plain-0")).collect();
    assert!(logs[0] == logs[1] && logs[1] == logs[2], "equal logs");
}

/// Restarts each node with `cluster.program`. The clients must complete `rounds` while it is down, and after its return.
fn restart_all(cluster: &mut Nodes, topic_prefix: &str, rounds: &AtomicUsize) {
    for id in cluster.ids() {
        let other = id % 3 + 1;
        let goes_on = |cluster: &Nodes| {
            let end = rounds.load(Relaxed) + 20;
            cluster.until("clients go on", other, |_| end <= rounds.load(Relaxed));
        };
        cluster.stop(id);
        goes_on(cluster);
        cluster.start_but(id, REPLICAS);
        cluster.until("all replicas are in sync", id, are_in_sync);
        // The mixed quorum decides.
        cluster.create(&format!("{topic_prefix}-{id}"), other);
        goes_on(cluster);
    }
}
