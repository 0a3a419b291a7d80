//! Partitions that this broker leads and others follow. Each test plays the other broker, node 2.

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, FetchRequest, FetchResponse,
    IncrementalAlterConfigsRequest, MetadataRequest, ProduceRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    fetch_request::ReplicaState,
    fetch_response::PartitionData,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    metadata_request::MetadataRequestTopic,
};
use protocol::error::ErrorCode;

use crate::common::{
    Client, TestBroker, batch, fetch_request,
    peers::{heartbeat, register},
    produce_request, topic_name, values,
    wait::until_equal,
};

const NEVER: (&str, &str) = ("broker.session.timeout.ms", "3600000");

/// A cluster of the broker under test and of node 2, with one partition that both have.
struct Cluster {
    broker: TestBroker,
    /// Node 2 is fenced when this connection ends.
    controller: Client,
    epoch: i64,
}

impl Cluster {
    fn start(properties: &[(&str, &str)], min_insync_replicas: &str) -> Self {
        let broker = TestBroker::start_with_controller(&[&[NEVER][..], properties].concat());
        let mut controller = broker.controller_client();
        let epoch = register(&mut controller, &broker, 2, 1).broker_epoch;
        heartbeat(&mut controller, 2, epoch, 1000, |it| it);
        let minimum = [("min.insync.replicas", min_insync_replicas)];
        let mut client = broker.client();
        client.create_topic_replicated("t", &[1, 2], &minimum);
        Self { broker, controller, epoch }
    }

    /// Node 2 asks for what comes after `offset`.
    fn follow(&self, client: &mut Client, offset: i64, max_wait_ms: i32) -> PartitionData {
        let request = self.follower_fetch(client, offset, max_wait_ms);
        fetched(client.call(15, &request))
    }

    fn follower_fetch(&self, client: &mut Client, offset: i64, max_wait_ms: i32) -> FetchRequest {
        let state =
            ReplicaState::default().with_replica_id(BrokerId(2)).with_replica_epoch(self.epoch);
        let mut request =
            fetch_request("t", 0, offset).with_replica_state(state).with_max_wait_ms(max_wait_ms);
        request.topics[0].topic_id = topic_id(client);
        request
    }

    /// Returns when these are the in-sync replicas that clients are told of.
    fn until_in_sync(&self, ids: &[i32]) {
        let mut client = self.broker.client();
        let isr = || -> Vec<i32> {
            let metadata = client.call(12, &metadata_request());
            let isr = &metadata.topics[0].partitions[0].isr_nodes;
            isr.iter().map(|id| id.0).collect()
        };
        until_equal(isr, ids.to_vec());
    }
}

fn metadata_request() -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

fn topic_id(client: &mut Client) -> uuid::Uuid {
    client.call(12, &metadata_request()).topics[0].topic_id
}

fn set_topic_config(client: &mut Client, name: &str, value: &str) {
    let config = AlterableConfig::default()
        .with_name(name.to_owned().into())
        .with_value(Some(value.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("t".into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(client.call(1, &request).responses[0].error_code, 0);
}

fn fetched(mut response: FetchResponse) -> PartitionData {
    assert_eq!(response.error_code, 0);
    response.responses.remove(0).partitions.remove(0)
}

fn produced(client: &mut Client) -> i16 {
    let response = client.receive::<ProduceRequest>(9);
    response.responses[0].partition_responses[0].error_code
}

#[test]
fn records_are_done_and_visible_when_the_follower_has_them() {
    let cluster = Cluster::start(&[], "2");
    let mut follower = cluster.broker.client();
    // It waits for longer than this test may take: only the append can wake it.
    let waiting = cluster.follower_fetch(&mut follower, 0, 3_600_000);
    follower.send(15, &waiting);
    let mut producer = cluster.broker.client();
    producer.send(9, &produce_request("t", 0, batch(&["a"])).with_timeout_ms(3_600_000));
    let found = fetched(follower.receive::<FetchRequest>(15));
    assert_eq!(found.high_watermark, 0);
    assert_eq!(values(found.records.expect("records")), [(0, "a".to_owned())]);

    let mut consumer = cluster.broker.client();
    let look = fetch_request("t", 0, 0).with_max_wait_ms(0);
    let seen = fetched(consumer.call(12, &look));
    assert_eq!((seen.high_watermark, seen.records), (0, Some(Default::default())));

    assert_eq!(cluster.follow(&mut follower, 1, 0).high_watermark, 1);
    assert_eq!(produced(&mut producer), 0);
    let seen = fetched(consumer.call(12, &look));
    assert_eq!(seen.high_watermark, 1);
    assert_eq!(values(seen.records.expect("records")).len(), 1);
}

#[test]
fn a_follower_that_lags_leaves_the_in_sync_set_and_returns() {
    let cluster = Cluster::start(&[("replica.lag.time.max.ms", "100")], "2");
    let mut client = cluster.broker.client();
    let leader_only = produce_request("t", 0, batch(&["a"])).with_acks(1);
    client.send(9, &leader_only);
    assert_eq!(produced(&mut client), 0);
    cluster.until_in_sync(&[1]);
    let metric = |name| cluster.broker.metric(&format!("kafka_server_replicamanager_{name}"));
    // Clients may hear of the change before the leader has its answer, and counts it.
    until_equal(|| metric("isrshrinks_total"), 1.0);
    assert_eq!(metric("underreplicatedpartitions"), 1.0);
    assert_eq!(metric("underminisrpartitioncount"), 1.0);
    client.send(9, &produce_request("t", 0, batch(&["b"])));
    let refused = ErrorCode::NotEnoughReplicas.code();
    assert_eq!(produced(&mut client), refused);

    let mut follower = cluster.broker.client();
    assert_eq!(cluster.follow(&mut follower, 0, 0).high_watermark, 0);
    cluster.follow(&mut follower, 1, 0);
    cluster.until_in_sync(&[1, 2]);
    assert_eq!(cluster.follow(&mut follower, 1, 0).high_watermark, 1);
    while metric("isrexpands_total") != 1.0 {}
    assert_eq!(metric("underreplicatedpartitions"), 0.0);
}

/// What it has taken counts for as long as this test runs.
#[test]
fn a_throttled_follower_gets_more_only_when_it_is_in_sync() {
    let properties = [
        ("replica.lag.time.max.ms", "100"),
        ("leader.replication.throttled.rate", "1"),
        ("replication.quota.window.size.seconds", "3600"),
    ];
    let cluster = Cluster::start(&properties, "1");
    let mut client = cluster.broker.client();
    for value in ["a", "b", "c"] {
        let large = value.repeat(10_000);
        let leader_only = produce_request("t", 0, batch(&[&large])).with_acks(1);
        client.send(9, &leader_only);
        assert_eq!(produced(&mut client), 0);
    }
    cluster.until_in_sync(&[1]);
    let mut follower = cluster.broker.client();
    let mut take = |offset, max_wait_ms| {
        let mut request = cluster.follower_fetch(&mut follower, offset, max_wait_ms);
        // One batch in each answer.
        request.topics[0].partitions[0].partition_max_bytes = 1;
        let found = fetched(follower.call(15, &request));
        assert_eq!((found.error_code, found.high_watermark), (0, 3));
        values(found.records.unwrap_or_default()).len()
    };
    // The topic does not name the replica yet.
    assert_eq!(take(0, 0), 1);
    let replicas = "leader.replication.throttled.replicas";
    set_topic_config(&mut client, replicas, "0:1");
    assert_eq!(take(0, 0), 1);
    assert_eq!(take(1, 1), 0);
    set_topic_config(&mut client, replicas, "0:2");
    assert_eq!(take(1, 0), 1);
    set_topic_config(&mut client, replicas, "*");
    assert_eq!(take(2, 0), 0);
    take(3, 0);
    cluster.until_in_sync(&[1, 2]);
    client.send(9, &produce_request("t", 0, batch(&["d"])).with_acks(1));
    assert_eq!(produced(&mut client), 0);
    assert_eq!(take(3, 0), 1);
}

#[test]
fn a_replica_that_is_being_added_is_not_missing() {
    let cluster = Cluster::start(&[], "1");
    let mut client = cluster.broker.client();
    client.create_topic_on("grows", &[1]);
    let partition =
        ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1), BrokerId(2)]));
    let topic = ReassignableTopic::default()
        .with_name(topic_name("grows"))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let answer = client.call(1, &request);
    assert_eq!(answer.responses[0].partitions[0].error_code, 0, "{answer:?}");
    let replicas = "kafka_topic_partition_replicas{topic=\"grows\"";
    until_equal(|| cluster.broker.metric(replicas), 2.0);
    let under_replicated = "kafka_server_replicamanager_underreplicatedpartitions";
    assert_eq!(cluster.broker.metric(under_replicated), 0.0);
}

#[test]
fn a_follower_goes_on_with_a_session() {
    let cluster = Cluster::start(&[], "1");
    let mut follower = cluster.broker.client();
    let mut request = cluster.follower_fetch(&mut follower, 0, 0);
    request.session_epoch = 0;
    let begun = follower.call(15, &request);
    assert_ne!(begun.session_id, 0);
    let mut producer = cluster.broker.client();
    producer.send(9, &produce_request("t", 0, batch(&["a"])));

    request.session_id = begun.session_id;
    request.session_epoch = 1;
    request.max_wait_ms = 3_600_000;
    let nothing_new = std::mem::take(&mut request.topics);
    let found = fetched(follower.call(15, &request));
    assert_eq!(values(found.records.expect("records")).len(), 1);
    request.session_epoch = 2;
    request.max_wait_ms = 0;
    request.topics = nothing_new;
    request.topics[0].partitions[0].fetch_offset = 1;
    assert_eq!(fetched(follower.call(15, &request)).high_watermark, 1);
    assert_eq!(produced(&mut producer), 0);
}

#[test]
fn who_follows_must_have_a_replica_and_be_the_process_that_is_registered() {
    let mut cluster = Cluster::start(&[], "1");
    let mut client = cluster.broker.client();
    let mut ask = |change: &dyn Fn(&mut FetchRequest)| {
        let mut request = cluster.follower_fetch(&mut client, 0, 0);
        change(&mut request);
        fetched(client.call(15, &request)).error_code
    };
    assert_eq!(ask(&|_| ()), 0);
    let not_leader = ErrorCode::NotLeaderOrFollower.code();
    assert_eq!(ask(&|it| it.replica_state.replica_id = BrokerId(3)), not_leader);
    assert_eq!(ask(&|it| it.replica_state.replica_epoch -= 1), not_leader);
    // The epoch is right, so its metadata may be newer than ours.
    let unknown = ErrorCode::UnknownLeaderEpoch.code();
    let stranger = |it: &mut FetchRequest| {
        it.replica_state.replica_id = BrokerId(3);
        it.topics[0].partitions[0].current_leader_epoch = 0;
    };
    assert_eq!(ask(&stranger), unknown);

    // A log that is not like this one says nothing about what is committed.
    let mut producer = cluster.broker.client();
    producer.send(9, &produce_request("t", 0, batch(&["a"])));
    let diverges = |it: &mut FetchRequest| {
        it.topics[0].partitions[0].fetch_offset = 9;
        it.topics[0].partitions[0].last_fetched_epoch = 0;
    };
    let mut request = cluster.follower_fetch(&mut client, 0, 0);
    diverges(&mut request);
    let found = fetched(client.call(15, &request));
    assert_eq!((found.diverging_epoch.epoch, found.high_watermark), (0, 0));
    // Fenced: who waits for it no longer has to.
    let stops =
        heartbeat(&mut cluster.controller, 2, cluster.epoch, 1000, |it| it.with_want_fence(true));
    assert!(stops.is_fenced);
    assert_eq!(produced(&mut producer), 0);
}
