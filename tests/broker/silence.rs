//! A frozen node is replaced on the word of its witnesses. Most tests look at why it was fenced, not at the time, which depends on the
//! machine's load: a session that expired first would be another reason.

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use network::{peer::Peer, stream::Caller};
use nix::sys::signal::Signal::{SIGCONT, SIGSTOP};
use protocol::extensions::tag;
use sordini::Config;
use tokio::runtime::Builder;

use crate::{
    common::{
        TestBroker,
        nodes::{BROKER, Nodes, PATIENCE, brokers, have_voters_caught_up, quorum},
        peers::{heartbeat, register},
        roaming::{Transactions, are_in_sync, leader},
    },
    metrics::prometheus::get,
};

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"p\" user_node=\"p\";";

#[test]
fn a_frozen_broker_is_fenced_by_its_witnesses_and_returns() {
    let mut nodes = with_default_timeouts();
    let metrics = [1, 2, 3].map(|id| nodes.free_address(id));
    for (id, address) in nodes.ids().zip(metrics) {
        nodes.start_but(id, &[&format!("sordini.metrics.listener={address}")]);
    }
    let victim = 1 + nodes.active() % 3;
    let [one, other] = freeze(&nodes, victim);

    let series = format!(
        "sordini_controller_broker_last_fenced_timestamp_seconds{{broker=\"{victim}\",reason=\"witnessed\",witnesses=\"{one},{other}\"}}"
    );
    nodes.until("a metric names the witnesses", one, |_| {
        let others = nodes.ids().zip(metrics).filter(|(id, _)| *id != victim);
        let mut scrapes = others.filter_map(|(_, address)| get(address, "/metrics").ok());
        scrapes.any(|it| it.contains(&series))
    });
    nodes.signal(victim, SIGCONT);
    nodes.until("all replicas are in sync", one, are_in_sync);
}

#[test]
fn the_last_in_sync_replica_of_a_topic_with_unclean_elections_keeps_its_session() {
    let mut nodes = with_default_timeouts();
    nodes.start_all();
    let victim = 1 + nodes.active() % 3;
    let others = [1 + victim % 3, 1 + (victim + 1) % 3];
    for id in others {
        nodes.until_told(&[id], &format!("is a witness of broker {victim}"));
    }
    let unclean = [("unclean.leader.election.enable", "true")];
    nodes
        .client(victim)
        .create_topic_replicated("t", &[victim], &unclean);
    nodes.signal(victim, SIGSTOP);
    nodes.until_told(
        &others,
        "before its session expires: t-0 allows unclean elections",
    );
}

#[test]
fn a_frozen_active_controller_is_replaced_before_the_fetch_timeout_also_with_tls() {
    // A pause of the whole machine voids the voters' probes, and leaves the election to the fetch timeout.
    let is_probed = (0..5).any(|_| {
        let mut nodes = with_default_timeouts();
        nodes.is_encrypted = true;
        nodes.start_all();
        let others = freeze(&nodes, nodes.active());
        let mut logs = others.into_iter().map(|id| nodes.log(id));
        logs.any(|it| it.contains("does not respond to a probe"))
    });
    assert!(is_probed);
}

#[test]
fn a_node_that_is_only_a_broker_leaves_a_frozen_controller_before_its_fetch_times_out() {
    // On a busy machine the election can take longer than the Fetch.
    let has_left = (0..5).any(|_| {
        let mut nodes = with_default_timeouts();
        nodes.has_broker_alone = true;
        (1..=BROKER).for_each(|id| nodes.start(id));
        nodes.until("all voters have caught up", BROKER, have_voters_caught_up);
        let mut client = nodes.client(BROKER);
        let active = quorum(&mut client).leader_id.0;
        nodes.signal(active, SIGSTOP);
        client.create_topic("t", 1);
        nodes.log(BROKER).contains("knows its successor")
    });
    assert!(has_left);
}

#[test]
fn witnesses_authenticate_and_need_no_more_than_other_brokers() {
    let mut nodes = with_default_timeouts();
    for id in nodes.ids() {
        let [clients, controllers] = nodes.addresses(id);
        let host = clients.ip();
        nodes.start_but(id, &[
            &format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controllers},INTERNAL://{host}:0"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "inter.broker.listener.name=INTERNAL",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            &format!("listener.name.controller.plain.sasl.jaas.config={JAAS}"),
            &format!("listener.name.internal.plain.sasl.jaas.config={JAAS}"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:node;User:ANONYMOUS",
        ]);
    }
    freeze(&nodes, 1 + nodes.active() % 3);
}

#[test]
fn a_broker_whose_session_timeout_is_set_is_not_in_the_ring() {
    let mut nodes = with_default_timeouts();
    nodes.start_all();
    nodes.start_but(BROKER, &["broker.session.timeout.ms=9000"]);
    nodes.until("four brokers serve", 1, |client| {
        brokers(client) == [1, 2, 3, 4]
    });
    // With node 4 in the ring, the witnesses would be 2 and 4.
    freeze(&nodes, 1);
}

#[test]
fn a_controller_whose_session_timeout_is_set_takes_no_reports() {
    let set = [("broker.session.timeout.ms", "9000")];
    for (settings, takes_reports) in [(&[][..], true), (&set[..], false)] {
        let broker = TestBroker::start_with_controller(settings);
        let mut client = broker.controller_client();
        let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
        let response = heartbeat(&mut client, 2, epoch, -1, |it| {
            it.with_unknown_tagged_field(tag::WITNESS_REPORTS, Bytes::from_static(b"no report"))
        });
        assert_eq!(response.error_code, 0);
        let fields = response.unknown_tagged_fields;
        assert_eq!(fields.contains_key(&tag::WITNESS_REPORTS), takes_reports);
        let of_kafka = heartbeat(&mut client, 2, epoch, -1, |it| it);
        assert!(of_kafka.unknown_tagged_fields.is_empty());
    }
}

/// As when all of them wait for one stalled write.
#[test]
fn a_broker_responds_to_witnesses_while_all_its_workers_are_held_up() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::single_node(&[
        ("log.dirs", dir.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("sordini.metrics.listener", ""),
    ]);
    let mut workers = Builder::new_multi_thread();
    let workers = workers.worker_threads(1).enable_all().build().unwrap();
    let running = workers.block_on(sordini::start(config.unwrap())).unwrap();
    let address = running.address("PLAINTEXT").unwrap().to_string();
    let witness = Builder::new_current_thread().enable_all().build().unwrap();
    witness.block_on(async {
        let (caller, probe) = (
            Caller::plain("sordini-witness-2"),
            ApiVersionsRequest::default(),
        );
        let mut peer = Peer::connect(&address, &caller, PATIENCE).await.unwrap();
        peer.call(2, &probe, PATIENCE).await.unwrap();

        let ((_hold, held), (tell, is_held)) = (mpsc::channel::<()>(), mpsc::channel());
        workers.spawn(async move { (tell.send(()), held.recv()) });
        is_held.recv().unwrap();
        peer.call(2, &probe, PATIENCE).await.unwrap();
        // No other request gets that thread.
        let other = peer.call(12, &MetadataRequest::default(), PATIENCE).await;
        assert!(matches!(other, Err(network::peer::Error::Closed { .. })));
    });
    workers.block_on(running.stop());
}

#[test]
fn a_commit_goes_on_within_two_seconds_of_a_leaders_freeze() {
    check_goes_on(|| {
        let (nodes, [victim, one, other]) = witnessed_cluster();
        let mut client = nodes.client(one);
        client.create_topic_replicated("t", &[victim, one, other], &[]);
        for topic in ["__transaction_state", "__consumer_offsets"] {
            client.create_topic_replicated(topic, &[one, other], &[]);
        }
        let mut producer = Transactions::begin(&nodes.bootstrap(), "id", "t");
        producer.run_one();
        producer.write();
        time_with_frozen(&nodes, victim, || {
            producer.end();
            nodes.until("both transactions have their markers", one, |client| {
                4 <= client.fetch("t", 0, 0).responses[0].partitions[0].last_stable_offset
            });
        })
    });
}

/// Three nodes with default timeouts, and their ids. The first is not the active controller, and has its witnesses.
pub(crate) fn witnessed_cluster() -> (Nodes, [i32; 3]) {
    let mut nodes = with_default_timeouts();
    nodes.start_all();
    let active = nodes.active();
    let ids = [1 + active % 3, 1 + (active + 1) % 3, active];
    until_witnessed(&nodes, ids[0]);
    (nodes, ids)
}

pub(crate) fn until_witnessed(nodes: &Nodes, victim: i32) {
    for id in nodes.ids().filter(|id| *id != victim) {
        nodes.until_told(&[id], &format!("is a witness of broker {victim}"));
    }
}

/// Freezes a node, and returns how long `work` takes from then on.
pub(crate) fn time_with_frozen(nodes: &Nodes, victim: i32, work: impl FnOnce()) -> Duration {
    nodes.signal(victim, SIGSTOP);
    let frozen = Instant::now();
    work();
    frozen.elapsed()
}

/// One of three runs must take less than 2 s, so that a busy machine fails no test. No request has a timeout below 4.5 s.
#[track_caller]
pub(crate) fn check_goes_on(run: impl Fn() -> Duration) {
    let mut times = Vec::new();
    while times.last().is_none_or(|it| Duration::from_secs(2) <= *it) {
        assert!(times.len() < 3, "{times:?}");
        times.push(run());
    }
}

fn with_default_timeouts() -> Nodes {
    let mut nodes = Nodes::new();
    nodes.has_default_timeouts = true;
    nodes
}

/// Freezes the leader of a new partition. Returns the other two nodes when they have witnessed it, and name another leader.
#[track_caller]
fn freeze(nodes: &Nodes, victim: i32) -> [i32; 2] {
    let mut others = [1 + victim % 3, 1 + (victim + 1) % 3];
    others.sort_unstable();
    until_witnessed(nodes, victim);
    let replicas = [victim, others[0], others[1]];
    nodes
        .client(victim)
        .create_topic_replicated("t", &replicas, &[]);
    nodes.signal(victim, SIGSTOP);
    for id in others {
        nodes.until("another broker leads", id, |client| {
            leader(client, "t").is_some_and(|it| others.contains(&it))
        });
    }
    nodes.until_told(
        &others,
        &format!("has not responded to its witnesses {others:?}"),
    );
    others
}
