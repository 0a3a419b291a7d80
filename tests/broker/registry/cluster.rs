//! The registry on several brokers, of which some fail.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::TcpStream,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use kafka_protocol::messages::{
    ElectLeadersRequest, MetadataRequest, elect_leaders_request::TopicPartitions,
    metadata_request::MetadataRequestTopic,
};
use nix::sys::signal::Signal;
use protocol::error::ErrorCode;
use serde_json::json;

use super::{TOPIC, error_code, post, record};
use crate::common::{
    Client, TestBroker,
    http::{Http, REGISTRY, Response},
    nodes::Nodes,
    topic_name,
    wait::{WAIT_TIMEOUT, until_within},
};

/// Three processes with the registry on.
struct Cluster {
    nodes: Nodes,
    registries: BTreeMap<i32, Http>,
}

impl Cluster {
    fn start() -> Self {
        let mut nodes = Nodes::new();
        nodes.has_default_timeouts = true;
        let registry = |id| (id, Http::new(nodes.free_address(id)));
        let registries = nodes.ids().map(registry).collect();
        let mut cluster = Self { nodes, registries };
        (1..=3).for_each(|id| cluster.start_node(id));
        (1..=3).for_each(|id| cluster.until_served(id));
        cluster
    }

    fn start_node(&mut self, id: i32) {
        let listener = format!("{}={}", REGISTRY.0, self.registries[&id].address);
        self.nodes.start_but(id, &[&listener]);
    }

    /// Returns when the node's registry is current, and all replicas are in the ISR.
    fn until_served(&self, id: i32) {
        until("the registry serves", || {
            let response = self.registries[&id].try_call("GET", "/subjects", "");
            response.is_ok_and(|it| it.status == 200)
        });
        self.nodes.until("the ISR is whole", id, |client| partition(client).1 == 3);
    }
}

/// The leader of the registry's partition, and the size of its ISR.
fn partition(client: &mut Client) -> (i32, usize) {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = client.call(12, &request);
    let partition = response.topics[0].partitions.first();
    partition.map_or((-1, 0), |it| (it.leader_id.0, it.isr_nodes.len()))
}

#[track_caller]
pub(crate) fn until(what: &str, is_so: impl FnMut() -> bool) {
    until_within(WAIT_TIMEOUT, what, is_so);
}

/// Sets its flag when it is dropped, so that a failed assertion ends the other threads.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn no_id_is_given_twice_and_no_acknowledged_schema_is_lost_while_leaders_fail() {
    let mut cluster = Cluster::start();
    let acknowledged = Mutex::new(Vec::new());
    let count = || acknowledged.lock().expect("no panic").len();
    let has_ended = AtomicBool::new(false);
    let register = |node: i32, registry: Http| {
        for name in (0..).map(|n| format!("N{node}x{n}")) {
            let body = json!({"schema": record(&name)}).to_string();
            match registry.try_call("POST", &format!("/subjects/{name}/versions"), &body) {
                _ if has_ended.load(Relaxed) => return,
                Ok(it) if it.status == 200 => {
                    acknowledged.lock().expect("no panic").push((it.id(), name));
                }
                Ok(it) => assert_eq!(it.status, 500, "{it:?}"),
                Err(_) => (),
            }
            // Time must pass to limit the load: a stopped node refuses at once, and the test keeps every acknowledged schema.
            thread::park_timeout(Duration::from_millis(2));
        }
    };
    thread::scope(|scope| {
        let _ending = Ending(&has_ended);
        for (node, registry) in cluster.registries.clone() {
            scope.spawn(move || register(node, registry));
        }
        let progress = || {
            let before = count();
            until("registrations go on", || before + 20 < count());
        };
        for is_killed in [true, false, true, true] {
            progress();
            let mut leader = -1;
            until("there is a leader", || {
                leader = partition(&mut cluster.nodes.client(1)).0;
                0 < leader
            });
            // A frozen leader wakes up with requests that it has decided on an old state.
            match is_killed {
                true => cluster.nodes.kill(leader),
                false => cluster.nodes.signal(leader, Signal::SIGSTOP),
            }
            progress();
            match is_killed {
                true => cluster.start_node(leader),
                false => cluster.nodes.signal(leader, Signal::SIGCONT),
            }
            cluster.until_served(leader);
        }
    });

    let acknowledged = acknowledged.into_inner().expect("no panic");
    let by_id: BTreeMap<_, _> = acknowledged.iter().cloned().collect();
    assert_eq!(by_id.len(), acknowledged.len(), "an id was given twice");
    for (node, registry) in &cluster.registries {
        cluster.until_served(*node);
        for (id, name) in &by_id {
            let found = registry.get(&format!("/schemas/ids/{id}/schema"));
            assert_eq!(found.body, record(name), "node {node}, id {id}");
        }
    }
}

#[test]
fn every_broker_knows_a_schema_at_once_and_still_when_it_is_the_last_one() {
    let mut cluster = Cluster::start();
    let leader = partition(&mut cluster.nodes.client(1)).0;
    let [writer, reader] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let id = cluster.registries[&writer].register("s", "AVRO", &record("A"));
    let reader = &cluster.registries[&reader];
    assert_eq!(reader.get("/subjects/s/versions/latest").id(), id);

    cluster.nodes.kill(leader);
    cluster.nodes.kill(writer);
    let known = reader.get(&format!("/schemas/ids/{id}/schema"));
    assert_eq!(known.body, record("A"));
    // Clients retry this status. They would take a 404 for the truth.
    assert_eq!(reader.get("/schemas/ids/999").status, 500);
}

#[test]
fn a_leader_that_was_replaced_while_it_was_frozen_denies_no_id() {
    let cluster = Cluster::start();
    let old = partition(&mut cluster.nodes.client(1)).0;
    let (other, frozen) = (&cluster.registries[&(old % 3 + 1)], &cluster.registries[&old]);
    // The connection is accepted before the freeze, so that the request is read before any news of the cluster.
    let mut socket = TcpStream::connect(frozen.address).expect("it listens");
    assert_eq!(frozen.get("/subjects").body, "[]");
    cluster.nodes.signal(old, Signal::SIGSTOP);
    until("another broker writes", || post(other, "s", "A").status == 200);
    let request = frozen.request("GET", "/schemas/ids/1", "");
    socket.write_all(request.as_bytes()).expect("the kernel takes it");
    cluster.nodes.signal(old, Signal::SIGCONT);
    // After a long freeze the connection has timed out. A new one is as good then.
    let mut text = String::new();
    let response = socket.read_to_string(&mut text).ok().and_then(|_| Response::parse(&text));
    let response = response.unwrap_or_else(|| frozen.get("/schemas/ids/1"));
    assert!([200, 500].contains(&response.status), "{response:?}");
}

#[test]
fn a_leader_without_the_setting_writes_nothing_and_the_client_is_told_why() {
    let leader = TestBroker::start_with_controller(&[]);
    let compact = [("cleanup.policy", "compact")];
    leader.client().create_topic_with(TOPIC, 1, &compact);
    let other = leader.join(&[REGISTRY]);
    let refused = post(&other.registry(), "s", "A");
    assert_eq!(error_code(&refused), 50003);
    assert!(refused.body.contains(REGISTRY.0), "{refused:?}");
    assert_eq!(other.registry().get("/subjects").body, "[]");
}

#[test]
fn a_replica_that_lacks_schemas_is_elected_neither_by_a_default_nor_by_a_request() {
    // No broker can create the topic with so many replicas, so the test does it.
    let factor = ("offsets.topic.replication.factor", "9");
    let unclean = ("unclean.leader.election.enable", "true");
    let first = TestBroker::start_with_controller(&[REGISTRY, unclean, factor]);
    let mut client = first.client();
    let (mut second, mut third) =
        (first.join(&[REGISTRY, factor]), first.join(&[("node.id", "3")]));
    client.create_topic_replicated(TOPIC, &[2, 3], &[("cleanup.policy", "compact")]);
    third.stop();
    until("the ISR shrinks", || partition(&mut client) == (2, 1));
    until("a schema is registered", || post(&first.registry(), "a", "A").status == 200);
    second.stop();
    let _third = first.rejoin(third, 3);

    let partitions =
        TopicPartitions::default().with_topic(topic_name(TOPIC)).with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(Some(vec![partitions]));
    let elected = client.call(2, &request);
    let result = &elected.replica_election_results[0].partition_result[0];
    let not_eligible = ErrorCode::EligibleLeadersNotAvailable.code();
    assert_eq!(result.error_code, not_eligible, "{result:?}");
    assert_eq!(partition(&mut client).0, -1);
}
