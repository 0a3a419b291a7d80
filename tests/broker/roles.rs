//! Nodes that have one role (`process.roles`): brokers whose controller is elsewhere, and controllers alone.

mod new_cluster;

use std::{fs, os::unix::fs::FileExt, path::Path, process::Command};

use kafka_protocol::{
    messages::{
        BrokerId, DescribeClusterRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
        InitProducerIdRequest, MetadataRequest, MetadataResponse,
        describe_configs_request::DescribeConfigsResource,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    },
    protocol::StrBytes,
};

use crate::common::{
    self, Client, TestBroker, batch, fetch_request, produce_request, topic_name, values,
    wait::{WAIT_TIMEOUT, until_within},
};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const LEADER_NOT_AVAILABLE: i16 = 5;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const LISTENER_NOT_FOUND: i16 = 72;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

#[test]
fn a_broker_serves_what_controllers_of_another_process_give_it() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let mut client = second.client();
    create(&mut client, 2);

    let known = metadata(&mut client, "orders");
    assert_eq!(known.brokers.len(), 2);
    assert_eq!(known.topics[0].partitions[0].leader_id, BrokerId(2));
    let produced = client.produce("orders", 0, batch(&["one", "two"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    let fetched = client.fetch("orders", 0, 0);
    let records = fetched.responses[0].partitions[0].records.clone();
    assert_eq!(values(records.expect("records")).len(), 2);

    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let ids = client.call(4, &request);
    let others = first.client().call(4, &request);
    assert_eq!((ids.error_code, others.error_code), (0, 0));
    assert_ne!(ids.producer_id, others.producer_id);
}

#[test]
fn a_client_that_asks_the_wrong_broker_is_told_where_the_leader_is() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    create(&mut second.client(), 2);
    let mut client = first.client();
    until_within(WAIT_TIMEOUT, "the first broker knows the topic", || {
        !metadata(&mut client, "orders").topics[0].partitions.is_empty()
    });
    let port = second.address.port();

    let request = produce_request("orders", 0, batch(&["one"]));
    let produced = client.call(12, &request);
    let refused = &produced.responses[0].partition_responses[0];
    assert_eq!(refused.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(refused.current_leader.leader_id, BrokerId(2));
    assert_eq!(refused.current_leader.leader_epoch, 0);
    let [endpoint] = &produced.node_endpoints[..] else {
        panic!("{produced:?}");
    };
    assert_eq!((endpoint.node_id, endpoint.port), (BrokerId(2), port.into()));

    // Version 12 is the last that names topics.
    let fetched = client.call(12, &fetch_request("orders", 0, 0));
    assert_eq!(fetched.responses[0].partitions[0].error_code, NOT_LEADER_OR_FOLLOWER);
    let id = metadata(&mut client, "orders").topics[0].topic_id;
    let mut request = fetch_request("orders", 0, 0);
    request.topics[0].topic_id = id;
    let fetched = client.call(16, &request);
    let refused = &fetched.responses[0].partitions[0];
    assert_eq!(refused.error_code, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(refused.current_leader.leader_id, BrokerId(2));
    assert_eq!(fetched.node_endpoints.len(), 1);
    assert_eq!(fetched.node_endpoints[0].port, i32::from(port));

    let produced = client.call(12, &produce_request("orders", 1, batch(&["one"])));
    let refused = &produced.responses[0].partition_responses[0];
    assert_eq!(refused.error_code, UNKNOWN_TOPIC_OR_PARTITION);
    assert!(produced.node_endpoints.is_empty());
}

#[test]
fn a_leader_without_the_listener_of_the_client_is_not_named() {
    let first = TestBroker::start_with_controller(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,NEW://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,NEW:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
    ]);
    let _second = first.join(&[]);
    create(&mut first.client(), 2);
    let address = first.running.as_ref().and_then(|it| it.address("NEW"));
    let mut client = Client::connect(address.expect("it is bound"));
    for (version, code) in [(5, LEADER_NOT_AVAILABLE), (6, LISTENER_NOT_FOUND)] {
        let answer = client.call(version, &MetadataRequest::default().with_topics(None));
        let it = &answer.topics[0].partitions[0];
        assert_eq!((it.error_code, it.leader_id.0), (code, -1));
        assert_eq!(it.offline_replicas, [BrokerId(2)]);
    }
}

#[test]
fn configs_that_one_broker_is_told_hold_on_all() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    create(&mut second.client(), 2);
    let config = AlterableConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some("3600000".into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("orders".into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let altered = second.client().call(1, &request);
    assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");

    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("orders".into())
        .with_configuration_keys(Some(vec!["retention.ms".into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    for broker in [&first, &second] {
        until_within(WAIT_TIMEOUT, "the broker has the config", || {
            value(&mut broker.client(), &request).as_deref() == Some("3600000")
        });
    }
}

#[test]
fn a_broker_alone_has_configs_of_its_own() {
    const KEY: &str = "follower.replication.throttled.rate";
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let config =
        AlterableConfig::default().with_name(KEY.into()).with_value(Some("1000000".into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name("2".into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let altered = second.client().call(1, &request);
    assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");

    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name("2".into())
        .with_configuration_keys(Some(vec![KEY.into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    until_within(WAIT_TIMEOUT, "the second broker has its config", || {
        value(&mut second.client(), &request).as_deref() == Some("1000000")
    });
}

#[test]
fn a_broker_that_stops_leaves_the_cluster_and_returns_with_its_records() {
    // Nobody waits for the end of its session.
    let first = TestBroker::start_with_controller(&[("broker.session.timeout.ms", "3600000")]);
    let second = first.join(&[]);
    create(&mut second.client(), 2);
    second.client().produce("orders", 0, batch(&["one"]));

    let mut second = second;
    second.stop();
    until_within(WAIT_TIMEOUT, "the second broker has left", || {
        brokers(&mut first.client()) == [BrokerId(1)]
    });

    let properties = first.properties_of_second();
    let properties: Vec<(&str, &str)> =
        properties.iter().map(|(key, value)| (*key, &**value)).collect();
    let second = second.restart(&properties);
    until_within(WAIT_TIMEOUT, "the second broker leads again", || {
        let known = metadata(&mut second.client(), "orders");
        let partition = known.topics[0].partitions.first();
        partition.is_some_and(|it| it.leader_id == BrokerId(2))
    });
    let fetched = second.client().fetch("orders", 0, 0);
    let records = fetched.responses[0].partitions[0].records.clone();
    assert_eq!(values(records.expect("records")), [(0, "one".to_owned())]);
}

#[test]
fn a_broker_whose_directories_are_cordoned_gets_no_new_partitions() {
    const INVALID_REPLICATION_FACTOR: i16 = 38;
    const INVALID_REQUEST: i16 = 42;
    const SET: i8 = 0;
    const APPEND: i8 = 2;
    const SUBTRACT: i8 = 3;
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let mut client = first.client();
    let mut request = Client::new_topic("orders", 1, &[]).with_validate_only(true);
    let mut code = |replication_factor| {
        request.topics[0].replication_factor = replication_factor;
        client.call(7, &request).topics[0].error_code
    };
    assert_eq!(code(2), 0);

    let cordon_at = |broker: &TestBroker, id: &'static str, operation: i8, dirs: &str| {
        let config = AlterableConfig::default()
            .with_name("cordoned.log.dirs".into())
            .with_config_operation(operation)
            .with_value(Some(dirs.to_owned().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(id.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        broker.client().call(1, &request).responses[0].error_code
    };
    let cordon = |operation, dirs: &str| cordon_at(&second, "2", operation, dirs);
    let [of_controller, own] =
        [&first, &second].map(|it| it.dir.path().join("data").display().to_string());
    assert_eq!(cordon(SET, &of_controller), INVALID_REQUEST);
    assert_eq!(cordon(APPEND, &of_controller), INVALID_REQUEST);
    for (operation, dirs) in [(APPEND, &*own), (SET, &own), (SET, "*")] {
        // The cordon of the controller's node must not become part of another broker's list.
        assert_eq!(cordon_at(&first, "1", SET, &of_controller), 0);
        assert_eq!(cordon(operation, dirs), 0, "{dirs}");
        until_within(WAIT_TIMEOUT, "both brokers are cordoned", || {
            code(1) == INVALID_REPLICATION_FACTOR
        });
        assert_eq!(cordon_at(&first, "1", SUBTRACT, &of_controller), 0);
        until_within(WAIT_TIMEOUT, "one broker takes replicas", || code(1) == 0);
        assert_eq!(code(2), INVALID_REPLICATION_FACTOR);
        assert_eq!(cordon(SUBTRACT, dirs), 0, "{dirs}");
        until_within(WAIT_TIMEOUT, "both brokers take replicas", || code(2) == 0);
    }
}

#[test]
fn a_new_broker_gets_a_snapshot_if_the_metadata_log_has_lost_its_start() {
    let first = TestBroker::start_with_controller(&[
        ("metadata.log.max.record.bytes.between.snapshots", "1"),
        ("metadata.max.retention.bytes", "1"),
        ("log.flush.start.offset.checkpoint.interval.ms", "10"),
    ]);
    create(&mut first.client(), 1);
    let starts = first.dir.path().join("data/log-start-offset-checkpoint");
    let mut names = (0..).map(|count| format!("t{count}"));
    until_within(WAIT_TIMEOUT, "the metadata log has lost its start", || {
        first.client().create_topic(&names.next().expect("a name"), 1);
        fs::read_to_string(&starts).is_ok_and(|text| text.contains("__cluster_metadata"))
    });
    let second = first.join(&[]);
    assert_eq!(metadata(&mut second.client(), "orders").topics[0].partitions.len(), 1);
}

#[test]
fn a_broker_starts_although_a_metadata_file_of_the_controller_is_damaged() {
    for (suffix, snapshot_bytes) in [("checkpoint", "1"), ("log", "20000000")] {
        let key = "metadata.log.max.record.bytes.between.snapshots";
        let first = TestBroker::start_with_controller(&[(key, snapshot_bytes)]);
        create(&mut first.client(), 1);
        let dir = first.dir.path().join("data/__cluster_metadata-0");
        let newest = || {
            let files = fs::read_dir(&dir).expect("a metadata log");
            let files = files.map(|file| file.expect("a file").path());
            let files = files.filter(|path| path.extension().is_some_and(|it| it == suffix));
            files.max()
        };
        let name_at = |path: &Path| {
            let bytes = fs::read(path).expect("read");
            bytes.windows(6).position(|it| it == b"orders")
        };
        // A checkpoint is skipped while another one is being written, and each topic asks for one more.
        let mut names = (0..).map(|count| format!("t{count}"));
        until_within(WAIT_TIMEOUT, "a checkpoint has the topic", || {
            let is_written = newest().is_some_and(|path| name_at(&path).is_some());
            if !is_written {
                let name = names.next().expect("a name");
                first.client().create_topic(&name, 1);
            }
            is_written
        });
        // No file is written after the damage, unless the controller notices it.
        let key = [(key, "20000000")];
        let first = first.restart(&[&common::CONTROLLER[..], &key].concat());
        let path = newest().expect("a file");
        let position = name_at(&path).expect("the topic's name");
        let file = fs::File::options().write(true).open(&path).expect("opened");
        file.write_all_at(b"b", position as u64).expect("written");

        let second = first.join(&[]);
        let known = metadata(&mut second.client(), "orders");
        assert_eq!(known.topics[0].partitions.len(), 1, "{suffix}");
    }
}

#[test]
fn internal_topics_wait_for_the_brokers_that_the_first_node_expects() {
    let first = TestBroker::start_with_controller(&[
        ("default.replication.factor", "3"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    let mut client = first.client();
    let topics = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
    // A request for the metadata of a missing internal topic creates it, as FindCoordinator does.
    let mut replicas = |topic| {
        let known = metadata(&mut client, topic);
        let partition = known.topics[0].partitions.first();
        partition.map(|it| it.replica_nodes.len())
    };
    assert_eq!(topics.map(&mut replicas), [None; 3]);
    let _others = ["2", "3"].map(|id| first.join(&[("node.id", id)]));
    until_within(WAIT_TIMEOUT, "the internal topics are created", || {
        topics.map(&mut replicas).iter().all(Option::is_some)
    });
    assert_eq!(topics.map(&mut replicas), [Some(3); 3]);
}

#[test]
fn a_broker_serves_on_while_no_controller_is_there() {
    let mut first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    create(&mut second.client(), 2);
    first.stop();
    let produced = second.client().produce("orders", 0, batch(&["one"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);

    let mut tool = Command::new(env!("CARGO_BIN_EXE_sordini"));
    tool.args(["topics", "--describe", "-b", &second.address.to_string()]);
    let described = tool.output().expect("it runs");
    let printed = String::from_utf8_lossy(&described.stdout);
    assert!(printed.contains("Leader: 2"), "{described:?}");
}

#[test]
fn the_node_with_the_only_controller_gives_its_partitions_away_before_it_stops() {
    let mut first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    first.client().create_topic_replicated("both", &[1, 2], &[]);
    create(&mut second.client(), 1);
    first.stop();
    let produced = second.client().produce("both", 0, batch(&["one"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);

    // What only this node has is served again when it is back.
    let first = first.restart(&[]);
    let produced = first.client().produce("orders", 0, batch(&["one"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn a_topic_that_a_client_names_is_created_as_its_broker_is_configured() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[("num.partitions", "3"), ("default.replication.factor", "2")]);
    let mut client = second.client();
    let mut partitions = || metadata(&mut client, "named").topics.remove(0).partitions;
    until_within(WAIT_TIMEOUT, "the topic is created", || !partitions().is_empty());
    let replicas = partitions().into_iter().map(|it| it.replica_nodes.len());
    assert_eq!(replicas.collect::<Vec<_>>(), [2, 2, 2]);
}

#[test]
fn brokers_are_shown_as_observers_of_the_quorum() {
    let first = TestBroker::start_with_controller(&[]);
    let _second = first.join(&[]);
    let mut client = first.client();
    until_within(WAIT_TIMEOUT, "the observer has caught up", || {
        let quorum = common::nodes::quorum(&mut client);
        let [observer] = &quorum.observers[..] else {
            panic!("{quorum:?}");
        };
        assert_eq!(observer.replica_id, BrokerId(2));
        observer.log_end_offset == quorum.high_watermark && 0 < observer.last_caught_up_timestamp
    });
}

#[test]
fn a_controller_alone_holds_no_partitions_and_serves_no_clients() {
    let controller = TestBroker::start_with(&[
        ("process.roles", "controller"),
        ("controller.quorum.voters", "1@127.0.0.1:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
        // Compose files give it to all their nodes.
        ("inter.broker.listener.name", "PLAINTEXT"),
    ]);
    let broker = controller.join(&[]);
    let mut client = broker.client();
    assert_eq!(brokers(&mut client), [BrokerId(2)]);
    create(&mut client, 2);
    let produced = client.produce("orders", 0, batch(&["one"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
}

/// Creates the topic `orders` with its only replica on this broker.
fn create(client: &mut Client, broker: i32) {
    client.create_topic_on("orders", &[broker]);
    until_within(WAIT_TIMEOUT, "the broker knows the topic", || {
        !metadata(client, "orders").topics[0].partitions.is_empty()
    });
}

fn metadata(client: &mut Client, topic: &str) -> MetadataResponse {
    let topic = kafka_protocol::messages::metadata_request::MetadataRequestTopic::default()
        .with_name(Some(topic_name(topic)));
    client.call(12, &MetadataRequest::default().with_topics(Some(vec![topic])))
}

/// The config that is asked for, once the broker has heard of it.
fn value(client: &mut Client, request: &DescribeConfigsRequest) -> Option<StrBytes> {
    let mut described = client.call(4, request);
    described.results.remove(0).configs.pop()?.value
}

/// The brokers that clients are told of.
fn brokers(client: &mut Client) -> Vec<BrokerId> {
    let cluster = client.call(2, &DescribeClusterRequest::default());
    cluster.brokers.iter().map(|it| it.broker_id).collect()
}
