//! Three processes have the replicas of a partition. Whichever is killed, a producer goes on, and nothing that was
//! acknowledged is lost, doubled or in another order.

use std::time::Instant;

use kafka_protocol::messages::MetadataRequest;

use crate::common::{
    nodes::{BROKER, Nodes, brokers, have_voters_caught_up, quorum},
    peers::{closed_port, heartbeat},
    roaming::{Producer, Reader, are_in_sync, leader},
};

const RECORDS_BETWEEN_KILLS: i32 = 100;

#[test]
fn a_producer_goes_on_whichever_node_is_killed() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let configs = [("min.insync.replicas", "2")];
    nodes.client(1).create_topic_replicated("t", &[1, 2, 3], &configs);

    let mut producer = Producer::new(&nodes.bootstrap(), "t");
    for round in 0..4 {
        (0..RECORDS_BETWEEN_KILLS).for_each(|_| producer.write());
        let leader = leader(&mut nodes.client(1), "t").expect("a leader");
        let active = nodes.active();
        // In turns the leader of the partition and the active controller, which may be the same node.
        let victim = if round % 2 == 0 { leader } else { active };
        nodes.kill(victim);
        let killed = Instant::now();
        producer.write();
        eprintln!(
            "{:?} until the next record was acknowledged, after node {victim} was killed (leader {leader}, active controller {active})",
            killed.elapsed()
        );
        (0..RECORDS_BETWEEN_KILLS).for_each(|_| producer.write());
        nodes.start(victim);
        nodes.until("all replicas are in sync", victim, are_in_sync);
    }

    let mut reader = Reader::new(&nodes.bootstrap(), "t");
    while reader.read() {}
    let written: Vec<String> = (0..producer.next).map(|it| it.to_string()).collect();
    assert_eq!(reader.read, written);
    let logs: Vec<Vec<u8>> = nodes.ids().map(|id| nodes.log_of(id, "t-0")).collect();
    assert!(logs[0] == logs[1] && logs[1] == logs[2], "equal logs");
}

/// librdkafka asks at once, and again a second later.
#[test]
fn the_first_metadata_after_the_end_of_a_leader_names_the_next_one() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    nodes.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    nodes.client(1).create_topic_replicated("t", &[1, 2, 3], &[]);
    // A new partition is called in sync before its followers have connected. With a record they have.
    Producer::new(&nodes.bootstrap(), "t").write();
    nodes.until("node 2 knows the leader", 2, |client| leader(client, "t") == Some(1));
    let mut client = nodes.client(2);
    assert_eq!(leader(&mut client, "t"), Some(1));
    nodes.kill(1);
    assert_eq!(leader(&mut client, "t"), Some(2));
    // If it names two brokers only, librdkafka needs a second more to move its records from one to the other.
    let metadata = client.call(12, &MetadataRequest::default());
    let mut listed: Vec<i32> = metadata.brokers.iter().map(|it| it.node_id.0).collect();
    listed.sort_unstable();
    assert_eq!(listed, [1, 2, 3]);
}

/// Brokers that stop together are all fenced a moment before they close. After an empty list, librdkafka never connects again.
#[test]
fn metadata_lists_the_fenced_brokers_if_there_are_no_others() {
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    nodes.start_all();
    nodes.start_but(BROKER, &["broker.heartbeat.interval.ms=1000000"]);
    nodes.client(BROKER).create_topic("t", 1);
    let active = quorum(&mut nodes.client(BROKER)).leader_id.0;
    let mut controller = nodes.connect(active, nodes.addresses(active)[1]);
    let mut shut_down =
        |epoch| heartbeat(&mut controller, BROKER, epoch, 1000, |it| it.with_want_shut_down(true));
    let epoch = (0..1000).find(|epoch| shut_down(*epoch).error_code == 0);
    nodes.until("the broker knows that it is fenced", BROKER, |client| {
        // The broker applies the start of its shutdown first, or it would take the fence for that of a crash.
        leader(client, "t").is_none()
            && shut_down(epoch.unwrap()).is_fenced
            && brokers(client).is_empty()
    });
    let metadata = nodes.client(BROKER).call(12, &MetadataRequest::default());
    assert_eq!(Vec::from_iter(metadata.brokers.iter().map(|it| it.node_id.0)), [BROKER]);
}

/// As in Docker, where PLAINTEXT is advertised with a port of the host. The controllers' files name no inter-broker listener.
#[test]
fn only_an_address_that_has_accepted_shows_the_end_of_a_broker() {
    const ENDED: &str = "process has exited";
    let mut nodes = Nodes::new();
    nodes.has_broker_alone = true;
    nodes.start_all();
    let [clients, internal] = nodes.addresses(BROKER);
    let mapped = closed_port();
    nodes.start_but(
        BROKER,
        &[
            &format!("listeners=PLAINTEXT://{clients},INTERNAL://{internal}"),
            &format!("advertised.listeners=PLAINTEXT://127.0.0.1:{mapped},INTERNAL://{internal}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name=INTERNAL",
            // The next controller gets no heartbeat.
            "broker.heartbeat.interval.ms=600000",
        ],
    );
    let mut client = nodes.client(BROKER);
    client.create_topic("first", 1);
    nodes.until("every controller has the metadata", BROKER, have_voters_caught_up);
    nodes.kill(quorum(&mut client).leader_id.0);
    client.create_topic("second", 1);
    let active = quorum(&mut client).leader_id.0;
    assert!(!nodes.log(active).contains(ENDED), "{}", nodes.log(active));

    nodes.kill(BROKER);
    nodes.until_told(&[active], ENDED);
}

/// No controller has seen the third node run. Its address as a voter has accepted them before.
#[test]
fn a_node_that_stays_down_after_all_were_killed_is_fenced_at_once() {
    let mut nodes = Nodes::new();
    nodes.start_all();
    for id in nodes.ids() {
        nodes.until("three brokers serve", id, |client| brokers(client) == [1, 2, 3]);
    }
    nodes.ids().for_each(|id| nodes.kill(id));
    nodes.start(1);
    nodes.start(2);
    nodes.until("two brokers serve", 1, |client| brokers(client) == [1, 2]);
}
