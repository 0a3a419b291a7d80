//! Witnesses, in the cases that have no limit of time. The others are in `tests/simulation/stories/silence.rs`.

use std::sync::mpsc;

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use network::{peer::Peer, stream::Caller};
use nix::sys::signal::Signal::SIGSTOP;
use protocol::extensions::tag;
use sordini::Config;
use tokio::runtime::Builder;

use crate::common::{
    TestBroker,
    nodes::Nodes,
    peers::{heartbeat, register},
    wait::WAIT_TIMEOUT,
};

#[test]
fn the_last_in_sync_replica_of_a_topic_with_unclean_elections_keeps_its_session() {
    let mut nodes = Nodes::new();
    nodes.has_default_timeouts = true;
    nodes.start_all();
    let victim = 1 + nodes.active() % 3;
    let others = [1 + victim % 3, 1 + (victim + 1) % 3];
    nodes.until_witnessed(victim);
    let unclean = [("unclean.leader.election.enable", "true")];
    nodes.client(victim).create_topic_replicated("t", &[victim], &unclean);
    nodes.signal(victim, SIGSTOP);
    nodes.until_told(&others, "before its session expires: t-0 allows unclean elections");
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
        let (caller, probe) = (Caller::plain("sordini-witness-2"), ApiVersionsRequest::default());
        let mut peer = Peer::connect(&address, &caller, WAIT_TIMEOUT).await.unwrap();
        peer.call(2, &probe, WAIT_TIMEOUT).await.unwrap();

        let ((_hold, held), (tell, is_held)) = (mpsc::channel::<()>(), mpsc::channel());
        workers.spawn(async move { (tell.send(()), held.recv()) });
        is_held.recv().unwrap();
        peer.call(2, &probe, WAIT_TIMEOUT).await.unwrap();
        // No other request gets that thread.
        let other = peer.call(12, &MetadataRequest::default(), WAIT_TIMEOUT).await;
        assert!(matches!(other, Err(network::peer::Error::Closed { .. })));
    });
    workers.block_on(running.stop());
}
