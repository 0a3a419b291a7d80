//! What Prometheus reads from a broker, and from a cluster.

mod dashboards;
pub(crate) mod prometheus;

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    ApiVersionsRequest, ElectLeadersRequest, FindCoordinatorRequest, GroupId,
    InitializeShareGroupStateRequest, OffsetCommitRequest,
    elect_leaders_request::TopicPartitions,
    initialize_share_group_state_request,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};

use crate::common::{
    self, Client, TestBroker, batch, fetch_request,
    nodes::brokers,
    produce_request,
    roaming::{Bootstrap, Link, Wanted},
    topic_name,
    wait::{until_equal, until_ok},
};

const SETTINGS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("sordini.metrics.listener", "127.0.0.1:0"),
];

#[test]
fn long_group_ids_do_not_make_a_large_scrape() {
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("t", 500);
    let mut coordinator = coordinator(&broker);
    let offsets: Vec<(i32, i64)> = (0..500).map(|index| (index, 0)).collect();
    for last in 0..4 {
        let id = format!("{}{last}", "g".repeat(31_999));
        // Each offset's record has the id, and a commit must fit into one batch.
        for offsets in offsets.chunks(25) {
            commit(&mut coordinator, &id, offsets);
        }
    }
    let size = scrape(&broker).len();
    assert!(size < 4 << 20, "{size} bytes");
    let lags = series(&broker, "kafka_consumergroup_lag{");
    assert_eq!(lags.iter().collect::<BTreeSet<_>>().len(), 4 * 500);
    assert_eq!(broker.metric("sordini_consumergroups_left_out"), 0.0);
}

#[test]
fn groups_beyond_the_limit_keep_their_sums_and_are_counted() {
    const GROUPS: usize = 100;
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("t", 500);
    let mut coordinator = coordinator(&broker);
    let offsets: Vec<(i32, i64)> = (0..500).map(|index| (index, 0)).collect();
    for last in 0..GROUPS {
        // Each quote takes two bytes in a scrape.
        let id = format!("{}{last}", "\"".repeat(250));
        commit(&mut coordinator, &id, &offsets);
    }
    let text = scrape(&broker);
    assert!(text.len() < 34 << 20, "{} bytes", text.len());
    let count = |name: &str| text.lines().filter(|line| line.starts_with(name)).count();
    assert_eq!(count("kafka_consumergroup_lag_sum{"), GROUPS);
    assert_eq!(count("kafka_log_log_size{topic=\"t\""), 500);
    let shown = count("kafka_consumergroup_lag{") + count("kafka_consumergroup_current_offset{");
    let missing = 2 * 500 * GROUPS - shown;
    let left_out = format!("\nsordini_metrics_series_left_out{{subject=\"groups\"}} {missing}\n");
    assert!(text.contains(&left_out), "{left_out}");
    assert!(!text.contains("\nsordini_consumergroups_left_out 0\n"));
}

#[test]
fn the_lag_is_exact_at_a_coordinator_that_follows_the_partition() {
    let first = TestBroker::start_with_controller(&SETTINGS);
    let mut coordinator = coordinator(&first);
    commit(&mut coordinator, "g", &[]);
    let second = join(&first, 2);
    first.client().create_topic_replicated("t", &[2, 1], &[]);
    let mut leader = Link::new(&[(2, second.address)].into(), Wanted::Leader("t", 0));
    for round in 1..=20 {
        let behind = round % 2;
        let end = produce(&mut leader, 0, &["a", "b", "c"]);
        commit(&mut coordinator, "g", &[(0, end - behind)]);
        assert_eq!(first.metric("kafka_consumergroup_lag{"), behind as f64);
    }
}

#[test]
fn an_offset_beyond_the_end_has_no_lag() {
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("t", 3);
    commit(&mut coordinator(&broker), "g", &[(0, 7), (1, -1), (2, -9)]);
    assert_eq!(
        series(&broker, "kafka_consumergroup_lag"),
        [
            "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 0",
            "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"1\"} -1",
            "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"2\"} -1",
            "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"} 0"
        ]
    );
}

#[test]
fn each_series_of_kafka_exporter_exists_once_also_without_a_leader() {
    let controller = TestBroker::start_with_controller(&[
        ("process.roles", "controller"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
        ("controller.quorum.voters", "1@127.0.0.1:0"),
    ]);
    let [mut second, third, fourth] = [2, 3, 4].map(|id| join(&controller, id));
    third.client().create_topic_on("t", &[2, 3, 4]);
    let counts = |nodes: &[&TestBroker]| {
        let count = |name| nodes.iter().map(|it| series(it, name).len()).sum::<usize>();
        [
            "kafka_brokers ",
            "kafka_topic_partitions{",
            "kafka_topic_partition_under_replicated_partition{",
            "kafka_broker_info{",
            "kafka_topic_partition_current_offset{",
            // Dashboards count brokers by this one.
            "kafka_server_replicamanager_leadercount ",
        ]
        .map(count)
    };
    let all = [&controller, &second, &third, &fourth];
    until_equal(|| counts(&all), [1, 1, 3, 3, 3, 3]);
    second.stop();
    let rest = [&controller, &third, &fourth];
    until_equal(|| counts(&rest), [1, 1, 3, 2, 2, 2]);
}

#[test]
fn the_lag_of_a_share_group_adds_up_over_the_brokers() {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let first = TestBroker::start_with_controller(&[
        ("share.coordinator.state.topic.num.partitions", "4"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
    ]);
    let second = join(&first, 2);
    let mut client = first.client();
    let topic_id = client.call(7, &Client::new_topic("t", 8, &[])).topics[0].topic_id;
    let bootstrap = [(1, first.address), (2, second.address)].into();
    produce(&mut Link::new(&bootstrap, Wanted::Leader("t", 5)), 5, &["a", "b"]);

    let group = "q".repeat(30_000);
    let key = format!("g:{}:0", storage::properties::encode_uuid(topic_id));
    let find =
        FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![key.into()]);
    until_equal(|| client.call(6, &find).coordinators[0].error_code, 0);
    let partitions = (0..8).map(|index| PartitionData::default().with_partition(index));
    let topic = InitializeStateData::default()
        .with_topic_id(topic_id)
        .with_partitions(partitions.collect());
    let request = InitializeShareGroupStateRequest::default()
        .with_group_id(group.into())
        .with_topics(vec![topic]);
    // Each broker takes the partitions whose share coordinator it is.
    let lags = || {
        let of_brokers = [&first, &second].map(|broker| {
            broker.client().call(0, &request);
            series(broker, "sordini_sharegroup_lag{")
        });
        of_brokers.concat()
    };
    let lag = |line: &String| line.rsplit(' ').next()?.parse::<i64>().ok();
    until_equal(|| lags().iter().filter_map(lag).sum::<i64>(), 2);
    assert!(lags().iter().all(|line| line.len() < 400));
}

#[test]
fn fetches_of_followers_are_not_those_of_consumers() {
    let first = TestBroker::start_with_controller(&SETTINGS);
    let _second = join(&first, 2);
    first.client().create_topic_replicated("t", &[1, 2], &[]);
    let mut leader = Link::new(&[(1, first.address)].into(), Wanted::Leader("t", 0));
    produce(&mut leader, 0, &["a"]);
    let size = batch(&["a"]).len() as f64;
    let requests = |name: &str| {
        let name = format!("kafka_network_requestmetrics_totaltimems_count{{request=\"{name}\"}}");
        sum(&first, &name)
    };
    let bytes_out = || sum(&first, "kafka_server_brokertopicmetrics_bytesout_total ");
    until_equal(|| 0.0 < requests("Fetch"), true);
    assert_eq!((requests("FetchConsumer"), bytes_out()), (0.0, 0.0));
    let errors = "kafka_network_requestmetrics_errors_total{request=\"FetchConsumer\"";
    assert_eq!(sum(&first, errors), 0.0);
    let replicated = "kafka_server_brokertopicmetrics_replicationbytesout_total ";
    assert_eq!(first.metric(replicated), size);

    first.client().fetch("t", 0, 0);
    until_equal(|| (requests("FetchConsumer"), bytes_out()), (1.0, size));
    until_equal(|| requests("Fetch") - requests("FetchFollower"), 1.0);
}

#[test]
fn a_request_behind_a_waiting_one_has_a_queue_time() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("t", 1);
    let fetch = fetch_request("t", 0, 0).with_max_wait_ms(200);
    let versions = ApiVersionsRequest::default();
    // In one write, so that the broker reads both at once.
    let frames = [client.encode(12, &fetch), client.encode(0, &versions)];
    let frames = frames.map(|frame| common::framed(&frame)).concat();
    client.send_raw(&frames).expect("the broker reads");
    let time = |stage: &str, request: &str| {
        let name = format!("kafka_network_requestmetrics_{stage}timems_sum");
        sum(&broker, &format!("{name}{{request=\"{request}\"}}"))
    };
    until_equal(|| 200.0 <= time("requestqueue", "ApiVersions"), true);
    assert!(0.0 < broker.metric("kafka_network_requestchannel_requestqueuesize"));
    assert!(0.0 < time("remote", "Fetch") && 0.0 < time("responsesend", "Fetch"));
    let stages = ["requestqueue", "local", "remote", "responsequeue", "responsesend"];
    let stages: f64 = stages.iter().map(|stage| time(stage, "Fetch")).sum();
    assert!((time("total", "Fetch") - stages).abs() < 0.01, "{stages}");
}

#[test]
fn connections_are_counted_by_the_software_of_their_clients() {
    let broker = TestBroker::start();
    let connect = |name: &str| {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(name.to_owned().into())
            .with_client_software_version("1.0".into());
        let mut client = broker.client();
        client.call(3, &request);
        client
    };
    let name = "kafka_server_socketservermetrics_connections{";
    let of = |software: &str| {
        let labels = format!("listener=\"PLAINTEXT\",client_software_name=\"{software}\"");
        sum(&broker, &format!("{name}{labels}"))
    };
    let clients = (connect("kcat"), connect("kcat"), broker.client());
    until_equal(|| (of("kcat"), of("unknown")), (2.0, 1.0));
    drop(clients);
    until_equal(|| (of("kcat"), of("unknown")), (0.0, 0.0));

    let long = |number| connect(&format!("{number}{}", "x".repeat(30_000)));
    let _clients: Vec<Client> = (0..130).map(long).collect();
    assert_eq!((sum(&broker, name), of("(others)")), (130.0, 30.0));
    assert!(series(&broker, name).concat().len() < 30_000);
}

#[test]
fn recompressed_records_count_as_conversions() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    client.create_topic("kept", 1);
    client.create_topic_with("gzip", 1, &[("compression.type", "gzip")]);
    client.produce("kept", 0, batch(&["a"]));
    client.produce("gzip", 0, batch(&["a", "b"]));
    let name = "kafka_server_brokertopicmetrics_producemessageconversionspersec";
    assert_eq!(broker.metric(name), 2.0);
}

#[test]
fn a_listener_that_limits_its_rate_is_blocked() {
    let broker = TestBroker::start_with(&[("max.connection.creation.rate", "1")]);
    let blocked = || sum(&broker, "kafka_network_acceptor_acceptorblockedpercent");
    assert_eq!(blocked(), 0.0);
    let _clients: Vec<Client> = (0..20).map(|_| broker.client()).collect();
    until_equal(|| 0.0 < blocked(), true);
    assert!(blocked() <= 100.0);
}

#[test]
fn a_follower_that_takes_the_session_of_a_consumer_is_an_eviction() {
    let first =
        TestBroker::start_with_controller(&[("max.incremental.fetch.session.cache.slots", "1")]);
    let mut client = first.client();
    client.create_topic("read", 1);
    let request = fetch_request("read", 0, 0).with_max_wait_ms(0);
    assert_ne!(client.call(12, &request.with_session_epoch(0)).session_id, 0);
    let name = "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec";
    assert_eq!(first.metric(name), 0.0);
    let _second = join(&first, 2);
    client.create_topic_replicated("t", &[1, 2], &[]);
    until_equal(|| first.metric(name), 1.0);
}

#[test]
fn only_the_election_of_a_replica_outside_the_isr_is_unclean() {
    let first = TestBroker::start_with_controller(&SETTINGS);
    let [mut second, mut third] = [2, 3].map(|id| join(&first, id));
    let mut client = first.client();
    client.create_topic_replicated("t", &[2, 3], &[]);
    let unclean = || first.metric("kafka_controller_controllerstats_uncleanleaderelections_total");
    let imbalance = "kafka_controller_kafkacontroller_preferredreplicaimbalancecount";
    assert_eq!(first.metric(imbalance), 0.0);
    second.stop();
    assert_eq!((unclean(), first.metric(imbalance)), (0.0, 1.0));
    // With equal logs, broker 2 could lead without an operator.
    until_ok(|| {
        let response = third.client().produce("t", 0, batch(&["only on 3"]));
        match response.responses[0].partition_responses[0].error_code {
            0 => Ok(()),
            code => Err(code),
        }
    });
    third.stop();
    let _second = first.rejoin(second, 2);
    assert_eq!(unclean(), 0.0);
    let partitions =
        TopicPartitions::default().with_topic(topic_name("t")).with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(Some(vec![partitions]));
    client.call(2, &request);
    assert_eq!((unclean(), first.metric(imbalance)), (1.0, 0.0));
}

#[test]
fn a_node_that_is_only_a_broker_observes_the_quorum() {
    let first = TestBroker::start_with_controller(&SETTINGS);
    let second = join(&first, 2);
    first.client().create_topic("t", 1);
    let raft = |node: &TestBroker, name: &str| node.metric(&format!("kafka_server_raft{name}"));
    for (node, state, vote) in [(&first, "leader", 1.0), (&second, "observer", -1.0)] {
        let state = format!("metrics_current_state{{current_state=\"{state}\"}}");
        assert_eq!(raft(node, &state), 1.0);
        assert_eq!(raft(node, "metrics_current_vote"), vote);
    }
    for name in ["current_leader", "current_epoch", "high_watermark", "log_end_offset"] {
        let name = format!("metrics_{name}");
        until_equal(|| raft(&second, &name) - raft(&first, &name), 0.0);
    }
    assert_eq!(raft(&second, "metrics_append_records_rate"), 0.0);
    for name in [
        "metrics_fetch_records_rate",
        "channelmetrics_request_total",
        "channelmetrics_response_total",
        "channelmetrics_incoming_byte_total",
        "channelmetrics_outgoing_byte_total",
    ] {
        assert!(0.0 < raft(&second, name), "{name}");
    }
}

/// Starts a broker, and returns when the controller's cluster has it.
fn join(controller: &TestBroker, id: i32) -> TestBroker {
    let broker = controller.join(&[("node.id", &id.to_string())]);
    until_equal(|| brokers(&mut broker.client()).contains(&id), true);
    broker
}

/// A connection to the coordinator of all groups: `__consumer_offsets` has one partition.
fn coordinator(broker: &TestBroker) -> Link {
    let bootstrap: Bootstrap = [(1, broker.address)].into();
    Link::new(&bootstrap, Wanted::Group("g"))
}

/// Commits offsets of partitions of the topic `t`.
fn commit(coordinator: &mut Link, group: &str, offsets: &[(i32, i64)]) {
    let partitions = offsets.iter().map(|(index, offset)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(*index)
            .with_committed_offset(*offset)
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_topics(vec![topic]);
    coordinator.call(8, &request, |response| {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.next().map_or(0, |it| it.error_code)
    });
}

/// Writes to a partition of the topic `t`, and returns its end offset.
fn produce(leader: &mut Link, index: i32, values: &[&str]) -> i64 {
    let request = produce_request("t", index, batch(values));
    let response = leader
        .call(9, &request, |response| response.responses[0].partition_responses[0].error_code);
    let count = i64::try_from(values.len()).expect("a few");
    response.responses[0].partition_responses[0].base_offset + count
}

fn scrape(broker: &TestBroker) -> String {
    let running = broker.running.as_ref().expect("it runs");
    running.metrics()
}

/// The lines that begin with `prefix`.
fn series(broker: &TestBroker, prefix: &str) -> Vec<String> {
    let text = scrape(broker);
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    lines.map(str::to_owned).collect()
}

fn sum(broker: &TestBroker, prefix: &str) -> f64 {
    let value = |line: &String| line.rsplit(' ').next()?.parse::<f64>().ok();
    series(broker, prefix).iter().filter_map(value).sum()
}
