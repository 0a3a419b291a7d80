//! What brokers of other processes ask of the active controller, on its own listener.
//!
//! Each test plays such a broker. `roles.rs` has a real one, of sordini.

use std::net::TcpListener;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
        BrokerHeartbeatRequest, BrokerId, CreateTopicsResponse, DescribeClusterRequest,
        EnvelopeRequest, FetchRequest, FetchSnapshotRequest, IncrementalAlterConfigsRequest,
        MetadataRequest, MetadataResponse, UnregisterBrokerRequest,
        alter_partition_request::{self, BrokerState},
        assign_replicas_to_dirs_request as assign,
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
        fetch_snapshot_request as snapshot,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
    protocol::{Decodable, Encodable},
};
use protocol::{batch::Batch, error::ErrorCode};
use uuid::Uuid;

use crate::common::{
    CONTROLLER, Client, TestBroker, batch,
    nodes::Nodes,
    peers::{DIRECTORY, closed_port, heartbeat, register, register_at, registration},
    produce_request,
    roaming::leader,
    topic_name,
    wait::{WAIT_TIMEOUT, until, until_equal},
};

const METADATA: Uuid = Uuid::from_u128(1);

/// No session expires during a test.
const LONG_SESSION: (&str, &str) = ("broker.session.timeout.ms", "3600000");

const DUPLICATE: i16 = 101;

#[test]
fn a_broker_registers_catches_up_serves_and_stops() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
    assert!(0 < epoch);

    let early = heartbeat(&mut client, 2, epoch, epoch - 1, |it| it);
    assert_eq!((early.is_caught_up, early.is_fenced), (false, true));
    let wants_fence = heartbeat(&mut client, 2, epoch, 1000, |it| it.with_want_fence(true));
    assert_eq!((wants_fence.is_caught_up, wants_fence.is_fenced), (true, true));
    assert_eq!(serving(&broker), [1]);
    let serves = heartbeat(&mut client, 2, epoch, 1000, |it| it);
    assert_eq!((serves.is_caught_up, serves.is_fenced), (true, false));
    assert_eq!(serving(&broker), [1, 2]);

    let stops = |it: BrokerHeartbeatRequest| it.with_want_shut_down(true);
    assert!(heartbeat(&mut client, 2, epoch, 1000, stops).should_shut_down);
    let stale = heartbeat(&mut client, 2, epoch + 1, 1000, |it| it);
    assert_eq!(stale.error_code, ErrorCode::StaleBrokerEpoch.code());
}

#[test]
fn another_process_with_the_same_id_is_refused_while_the_first_lives() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let first = register(&mut client, &broker, 2, 1);
    assert_eq!(first.error_code, 0);
    let refused = ErrorCode::DuplicateBrokerRegistration.code();
    assert_eq!(register(&mut client, &broker, 2, 2).error_code, refused);
    assert_eq!(register(&mut client, &broker, 1, 2).error_code, refused);
    let again = register(&mut client, &broker, 2, 1);
    assert_eq!(again.broker_epoch, first.broker_epoch, "the same process");
}

#[test]
fn a_new_controller_gives_each_registered_broker_a_whole_session() {
    for is_unfenced in [true, false] {
        let broker = TestBroker::start_with_controller(&[LONG_SESSION]);
        let mut client = broker.controller_client();
        let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
        heartbeat(&mut client, 2, epoch, 1000, |it| it.with_want_fence(!is_unfenced));
        let broker = restarted(broker);
        assert_eq!(register_with_empty_disk(&broker), DUPLICATE);
        let heard = heartbeat(&mut broker.controller_client(), 2, epoch, 1000, |it| it);
        assert_eq!((heard.error_code, heard.is_fenced), (0, false));
    }
}

/// The broker's address has never accepted a connection of the controller, so its refusals prove nothing.
#[test]
fn a_broken_connection_neither_fences_a_broker_nor_frees_its_id() {
    let broker = TestBroker::start_with_controller(&[LONG_SESSION]);
    let mut client = broker.controller_client();
    let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
    heartbeat(&mut client, 2, epoch, 1000, |it| it);
    client.send_frame(&[0]);
    assert!(client.is_closed());
    for _ in 0..20 {
        assert_eq!(register_with_empty_disk(&broker), DUPLICATE);
    }
    assert_eq!(serving(&broker), [1, 2]);
}

/// A log directory is locked while a process uses it.
#[test]
fn a_killed_broker_returns_at_once_with_its_own_directory() {
    let broker = TestBroker::start_with_controller(&[LONG_SESSION]);
    register(&mut broker.controller_client(), &broker, 2, 1);
    let broker = restarted(broker);
    let again = register(&mut broker.controller_client(), &broker, 2, 2);
    assert_eq!(again.error_code, 0);
}

#[test]
fn a_copy_of_the_disk_does_not_replace_a_broker_that_responds() {
    let original = TestBroker::start();
    let broker = TestBroker::start_with_controller(&[LONG_SESSION]);
    let port = original.address.port();
    register_at(&mut broker.controller_client(), &broker, 2, 1, port);
    let broker = restarted(broker);
    let copy = register(&mut broker.controller_client(), &broker, 2, 2);
    assert_eq!(copy.error_code, DUPLICATE);
}

/// Both processes would lead the same partitions in the same leader epoch.
#[test]
fn a_broker_fails_when_another_process_has_taken_its_id() {
    let first = TestBroker::start_with_controller(&[LONG_SESSION]);
    let second = first.join(&[]);
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(2));
    assert_eq!(first.client().call(0, &request).error_code, 0);
    assert_eq!(register_with_empty_disk(&first), 0);
    let running = second.running.as_ref().expect("it runs");
    let failed = async { tokio::time::timeout(WAIT_TIMEOUT, running.failed()).await };
    let failure = second.runtime.block_on(failed).expect("it fails");
    assert!(failure.to_string().contains("node.id 2"), "{failure}");
}

/// The broker had stopped while no controller ran, so the metadata still names it as the leader.
#[test]
fn another_replica_leads_while_the_last_leader_opens_its_logs() {
    let broker = TestBroker::start_with_controller(&[LONG_SESSION]);
    let mut client = broker.controller_client();
    let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
    heartbeat(&mut client, 2, epoch, 1000, |it| it);
    broker.client().create_topic_replicated("t", &[2, 1], &[]);
    let again = registration(&broker, 2, 2, closed_port()).with_previous_broker_epoch(epoch);
    let epoch = client.call(4, &again).broker_epoch;
    let opening = heartbeat(&mut client, 2, epoch, -1, |it| it);
    assert_eq!((opening.error_code, opening.is_fenced), (0, true));
    until(|| leader(&mut broker.client(), "t") == Some(1));

    // It dies, and the new leader does not wait for it.
    drop(client);
    let produced = broker.client().produce("t", 0, batch(&["one"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
}

/// With its own value of 1 the leader would acknowledge records that an eligible leader replica lacks.
#[test]
fn enabling_eligible_leader_replicas_gives_all_brokers_the_controllers_min_isr() {
    const FEATURE: &str = "eligible.leader.replicas.version";
    let controller = TestBroker::start_with_controller(&[("min.insync.replicas", "2")]);
    let mut admin = controller.client();
    admin.set_feature(FEATURE, 0);
    alter_min_isr(&mut admin, None);
    let [second, mut third] = ["2", "3"].map(|id| controller.join(&[("node.id", id)]));
    admin.create_topic_replicated("t", &[2, 3], &[]);
    let mut client = second.client();
    until(|| leader(&mut client, "t") == Some(2));

    admin.set_feature(FEATURE, 1);
    third.stop();
    until(|| {
        let known = client.call(12, &MetadataRequest::default().with_topics(None));
        known.topics[0].partitions[0].isr_nodes == [BrokerId(2)]
    });
    let request = produce_request("t", 0, batch(&["one"])).with_acks(-1);
    let code = client.call(9, &request).responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::NotEnoughReplicas.code());
}

#[test]
fn a_running_broker_warns_when_the_clusters_min_isr_falls_below_that_of_its_file() {
    let mut nodes = Nodes::new();
    nodes.ids().for_each(|id| nodes.start_but(id, &["min.insync.replicas=2"]));
    alter_min_isr(&mut nodes.client(1), Some("1"));
    nodes.until_told(&[1], "has no effect, because the cluster's own value is 1");
}

#[test]
fn a_silent_broker_is_fenced_and_its_partitions_have_no_leader() {
    let broker = TestBroker::start_with_controller(&[("broker.session.timeout.ms", "200")]);
    let mut client = broker.controller_client();
    let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
    heartbeat(&mut client, 2, epoch, 1000, |it| it);
    until_equal(|| serving(&broker), vec![1]);
    // A process that comes after it need not wait any more.
    assert_eq!(register(&mut client, &broker, 2, 2).error_code, 0);
}

/// The kernel closes the connections of a process that is killed, and refuses new ones in its place.
#[test]
fn a_broker_whose_process_has_ended_is_fenced_at_once() {
    let broker = TestBroker::start_with_controller(&[("broker.session.timeout.ms", "3600000")]);
    let mut client = broker.controller_client();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("its address").port();
    let epoch = register_at(&mut client, &broker, 2, 1, port).broker_epoch;
    heartbeat(&mut client, 2, epoch, 1000, |it| it);

    // Its process lives: only the connection has ended.
    drop(client);
    listener.accept().expect("it is looked after");
    assert_eq!(serving(&broker), [1, 2]);
    let mut client = broker.controller_client();
    heartbeat(&mut client, 2, epoch, 1000, |it| it);
    drop((listener, client));
    until_equal(|| serving(&broker), vec![1]);
}

#[test]
fn brokers_follow_the_metadata_log() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    // A broker that comes up knows neither leader nor epoch.
    let asked = FetchPartition::default().with_current_leader_epoch(0).with_last_fetched_epoch(0);
    let first = fetch(&mut client, asked.clone());
    assert_eq!(first.error_code, ErrorCode::FencedLeaderEpoch.code());
    assert_eq!(first.current_leader.leader_id, BrokerId(1));

    let epoch = first.current_leader.leader_epoch;
    let asked = asked.with_current_leader_epoch(epoch);
    let found = fetch(&mut client, asked.clone());
    let batches = Batch::split(found.records.expect("records")).expect("whole batches");
    let end = batches.last().expect("one").header().next_offset();
    assert_eq!(found.high_watermark, end, "all of it is committed");

    let at_end = asked
        .clone()
        .with_fetch_offset(end)
        .with_last_fetched_epoch(epoch)
        .with_high_watermark(end);
    assert_eq!(fetch(&mut client, at_end).records, Some(Bytes::new()));
    let diverges = asked.with_fetch_offset(end + 1).with_last_fetched_epoch(epoch);
    let diverging = fetch(&mut client, diverges).diverging_epoch;
    assert_eq!((diverging.epoch, diverging.end_offset), (epoch, end));

    let none = snapshot::PartitionSnapshot::default()
        .with_current_leader_epoch(epoch)
        .with_snapshot_id(snapshot::SnapshotId::default().with_end_offset(7));
    let topic = snapshot::TopicSnapshot::default()
        .with_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![none]);
    let answer = client.call(1, &FetchSnapshotRequest::default().with_topics(vec![topic]));
    let code = answer.topics[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::SnapshotNotFound.code());
}

#[test]
fn a_broker_is_given_producer_ids_and_says_where_its_replicas_are_and_who_follows() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let epoch = register(&mut client, &broker, 2, 1).broker_epoch;
    heartbeat(&mut client, 2, epoch, 1000, |it| it);

    let ids =
        AllocateProducerIdsRequest::default().with_broker_id(BrokerId(2)).with_broker_epoch(epoch);
    let block = client.call(0, &ids);
    assert_eq!((block.error_code, block.producer_id_len), (0, 1000));

    let mut admin = broker.client();
    let topic = Client::new_topic("orders", -1, &[]).topics.remove(0);
    let assigned =
        kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment::default()
            .with_broker_ids(vec![BrokerId(2)]);
    let topic = topic.with_replication_factor(-1).with_assignments(vec![assigned]);
    let request = kafka_protocol::messages::CreateTopicsRequest::default()
        .with_timeout_ms(10_000)
        .with_topics(vec![topic]);
    let created = admin.call(7, &request);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    let topic_id = created.topics[0].topic_id;

    let assign = |topic_id| {
        let partition = assign::PartitionData::default();
        let topic =
            assign::TopicData::default().with_topic_id(topic_id).with_partitions(vec![partition]);
        let directory =
            assign::DirectoryData::default().with_id(DIRECTORY).with_topics(vec![topic]);
        AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(2))
            .with_broker_epoch(epoch)
            .with_directories(vec![directory])
    };
    let mut code = |topic_id| {
        let answer = client.call(0, &assign(topic_id));
        assert_eq!(answer.error_code, 0);
        answer.directories[0].topics[0].partitions[0].error_code
    };
    assert_eq!(code(topic_id), 0);
    assert_eq!(code(Uuid::from_u128(7)), ErrorCode::UnknownTopicId.code());

    let member = BrokerState::default().with_broker_id(BrokerId(2)).with_broker_epoch(epoch);
    let partition =
        alter_partition_request::PartitionData::default().with_new_isr_with_epochs(vec![member]);
    let topic = alter_partition_request::TopicData::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![partition]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(2))
        .with_broker_epoch(epoch)
        .with_topics(vec![topic]);
    let answer = client.call(3, &request);
    let stands = &answer.topics[0].partitions[0];
    assert_eq!((stands.error_code, stands.leader_id.0), (0, 2));
    assert_eq!(stands.isr, [BrokerId(2)]);
    let stale = client.call(3, &request.with_broker_epoch(epoch + 1));
    assert_eq!(stale.error_code, ErrorCode::StaleBrokerEpoch.code());
}

#[test]
fn what_a_client_asks_of_its_broker_is_passed_on_and_answered_as_the_client_asked() {
    let broker = TestBroker::start_with_controller(&[]);
    let mut client = broker.controller_client();
    let asked = Client::new_topic("orders", 1, &[]);
    // Key, version, correlation id, client id, no tagged fields: as it came from the client.
    let mut frame = BytesMut::new();
    frame.put_i16(19);
    frame.put_i16(7);
    frame.put_i32(4711);
    frame.put_i16(-1);
    frame.put_u8(0);
    asked.encode(&mut frame, 7).expect("a request");
    let envelope = EnvelopeRequest::default()
        .with_request_data(frame.freeze())
        .with_request_principal(Some(Bytes::from_static(b"\0\0\x05User\x0aANONYMOUS\0\0")))
        .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
    let answer = client.call(0, &envelope.clone());
    assert_eq!(answer.error_code, 0);
    let mut data = answer.response_data.expect("an answer");
    assert_eq!(data.split_to(4), 4711_i32.to_be_bytes()[..]);
    assert_eq!(data.split_to(1)[..], [0]);
    let created = CreateTopicsResponse::decode(&mut data, 7).expect("an answer to CreateTopics");
    assert_eq!(created.topics[0].error_code, 0);
    let request = MetadataRequest::default().with_topics(None);
    let known: MetadataResponse = broker.client().call(12, &request);
    assert_eq!(known.topics.len(), 1);

    // Metadata is not for controllers, inside an envelope or outside.
    let other = Bytes::from_static(&[0, 3, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0]);
    let refused = client.call(0, &envelope.with_request_data(other));
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());
}

/// Sets or deletes the cluster-wide `min.insync.replicas`.
fn alter_min_isr(admin: &mut Client, value: Option<&'static str>) {
    const BROKER: i8 = 4;
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let config = AlterableConfig::default()
        .with_name("min.insync.replicas".into())
        .with_config_operation(value.map_or(DELETE, |_| SET))
        .with_value(value.map(Into::into));
    let resource =
        AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(admin.call(1, &request).responses[0].error_code, 0);
}

fn restarted(broker: TestBroker) -> TestBroker {
    broker.restart(&[CONTROLLER[0], CONTROLLER[1], LONG_SESSION])
}

/// Another process registers as broker 2. Returns the error code.
fn register_with_empty_disk(broker: &TestBroker) -> i16 {
    let directory = Uuid::from_u128(1 << 81);
    let request = registration(broker, 2, 2, closed_port()).with_log_dirs(vec![directory]);
    broker.controller_client().call(4, &request).error_code
}

/// The brokers that clients are told of.
fn serving(broker: &TestBroker) -> Vec<i32> {
    let cluster = broker.client().call(2, &DescribeClusterRequest::default());
    let mut ids: Vec<i32> = cluster.brokers.iter().map(|it| it.broker_id.0).collect();
    ids.sort_unstable();
    ids
}

fn fetch(client: &mut Client, partition: FetchPartition) -> PartitionData {
    let topic = FetchTopic::default().with_topic_id(METADATA).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let mut answer = client.call(18, &request);
    assert_eq!(answer.error_code, 0);
    answer.responses.remove(0).partitions.remove(0)
}
