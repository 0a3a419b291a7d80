//! Three processes, each a broker and a controller. One of the controllers is active, and the others take over when its
//! process ends.

use std::{
    io::{self, Write},
    net::TcpStream,
    process::Command,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeClusterRequest, EndTxnRequest, FindCoordinatorRequest,
    InitProducerIdRequest, MetadataRequest, TransactionalId,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic, metadata_request::MetadataRequestTopic,
};
use protocol::error::ErrorCode;

use crate::common::{
    Client, batch,
    nodes::{BROKER, Nodes, brokers, have_voters_caught_up, quorum},
    produce_request,
    roaming::{Producer, Reader, are_in_sync},
    topic_name, values,
    wait::WAIT_TIMEOUT,
};

#[test]
fn another_controller_takes_over_when_the_active_one_is_killed() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);

    let active = cluster.active();
    let other = cluster.ids().find(|id| *id != active).expect("three nodes");
    let mut client = cluster.client(other);
    cluster.kill(active);
    let killed = Instant::now();
    client.create_topic("second", 1);
    eprintln!("a topic was created {:?} after the active controller was killed", killed.elapsed());

    let next = cluster.active();
    assert_ne!(next, active);
    let left: Vec<i32> = cluster.ids().filter(|id| *id != active).collect();
    cluster.until("the killed broker is known to be gone", other, |client| brokers(client) == left);

    cluster.start(active);
    cluster.until("it is back", active, |client| brokers(client) == [1, 2, 3]);
    assert_eq!(cluster.active(), next, "who comes back takes nothing over");
    assert!(has_topic(&mut cluster.client(active), "second"));
}

#[test]
fn tools_find_the_active_controller_by_any_other() {
    let mut cluster = Nodes::new();
    let authorizer = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    for id in cluster.ids() {
        cluster.start_but(id, &authorizer);
    }
    cluster.create("first", 1);
    let active = cluster.active();
    let other = cluster.ids().find(|id| *id != active).expect("three nodes");
    cluster.until("three brokers serve", other, |client| brokers(client) == [1, 2, 3]);
    let [broker, controller] = cluster.addresses(other);
    let check = |command: &str, code: i32, wanted: &str| {
        let command = command.replace('@', &format!("--bootstrap-controller {controller}"));
        let mut tool = Command::new(env!("CARGO_BIN_EXE_sordini"));
        let ended = tool.args(command.split(' ')).output().expect("it runs");
        let said = String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text");
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(said.contains(wanted), "{command}: {said}");
        assert_eq!(ended.status.code(), Some(code), "{command}: {said}");
    };
    let leader = format!("LeaderId: {active}");
    check("metadata-quorum @ describe --status", 0, &leader);
    check("cluster cluster-id @", 0, "Cluster ID: ");
    let row = format!("{other} {} {} null controller", controller.ip(), controller.port());
    check("cluster list-endpoints @", 0, &row);
    check("features @ describe", 0, "Feature: metadata.version");
    check("features @ upgrade --feature group.version=1", 0, "was upgraded");
    check("configs @ --alter --topic first --add-config retention.ms=7", 0, "Completed");
    check("configs @ --describe --topic first", 0, "retention.ms=7");
    check(&format!("configs @ --describe --all --broker {other}"), 0, &format!("node.id={other}"));
    check(
        &format!("configs @ --alter --broker {other} --add-config log.retention.ms=70000"),
        0,
        "Completed",
    );
    check(
        &format!("configs @ --alter --broker-logger {other} --add-config root=WARN"),
        0,
        "Completed",
    );
    check("acls @ --add --allow-principal User:a --topic first", 0, "Adding");
    check("acls @ --list", 0, "User:a");
    check("reassign-partitions @ --list", 0, "No partition");

    check("configs @ --describe --entity-type topics", 1, "does not serve Metadata");
    check(&format!("acls @ --list -b {broker}"), 1, "can't be used with");
    check(&format!("cluster cluster-id -C {broker}"), 1, "an endpoint of type BROKER");
}

/// The next controller has had no reason to hear of that broker yet, and nobody waits for the end of its session.
#[test]
fn a_broker_that_dies_soon_after_the_active_controller_is_missed_at_once() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let first = cluster.active();
    cluster.kill(first);
    cluster.start(first);
    cluster.until("it is back", first, |client| brokers(client) == [1, 2, 3]);
    let next = cluster.active();
    let mut others = cluster.ids().filter(|id| ![first, next].contains(id));
    let victim = others.next().expect("three nodes");
    cluster.kill(victim);
    let left: Vec<i32> = cluster.ids().filter(|id| *id != victim).collect();
    cluster.until("it is missed", first, |client| brokers(client) == left);
}

#[test]
fn a_cluster_whose_nodes_were_all_killed_goes_on() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 2);
    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster.start_all();
    cluster.until("three brokers serve", 3, |client| brokers(client) == [1, 2, 3]);
    assert!(has_topic(&mut cluster.client(1), "first"));
    cluster.create("second", 3);
}

#[test]
fn one_node_of_three_loses_nothing_and_goes_on_with_the_next() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let configs = [("min.insync.replicas", "2")];
    let mut client = cluster.client(3);
    for topic in ["t", "refused"] {
        client.create_topic_replicated(topic, &[3, 1, 2], &configs);
    }
    let bootstrap = cluster.bootstrap();
    let mut producer = Producer::new(&bootstrap, "t");
    (0..10).for_each(|_| producer.write());

    cluster.kill(1);
    cluster.kill(2);
    let request = produce_request("refused", 0, batch(&["?"])).with_timeout_ms(100);
    let produced = client.call(9, &request);
    let code = produced.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::RequestTimedOut.code());
    let mut reader = Reader::new(&bootstrap, "t");
    while reader.read() {}
    assert_eq!(reader.read.len(), 10);

    cluster.start(1);
    producer.write();
    cluster.client(1).create_topic("new", 1);
    cluster.start(2);
    cluster.until("all replicas are in sync", 2, are_in_sync);
    producer.write();
    while reader.read() {}
    let written: Vec<String> = (0..producer.next).map(|it| it.to_string()).collect();
    assert_eq!(reader.read, written);
}

/// Its own copy of the metadata is empty at first, and knows none of the partitions that it has. It takes a moment until it is
/// whole.
#[test]
fn a_node_that_has_lost_its_metadata_keeps_the_records_in_its_other_directory() {
    let mut cluster = Nodes::new();
    cluster.has_two_directories = true;
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let id = 3;
    let mut client = cluster.client(1);
    let long = vec!["0:1"; 8_000].join(",");
    for count in 0..50 {
        let configs = [("follower.replication.throttled.replicas", &*long)];
        client.create_topic_replicated(&format!("large-{count}"), &[1], &configs);
    }
    // Of two partitions that only this node has, one is in each directory.
    client.create_topic_on("t", &[id, id]);
    let is_left = |index: &i32| cluster.is_in_second(id, &format!("t-{index}"));
    cluster.until("the node has the partitions", id, |_| (0..2).any(|index| is_left(&index)));
    let left = (0..2).find(is_left).expect("it is there");
    cluster.until("the node leads", id, |client| {
        let produced = client.produce("t", left, batch(&["one"]));
        produced.responses[0].partition_responses[0].error_code == 0
    });

    cluster.kill(id);
    cluster.lose_metadata(id);
    cluster.start(id);
    cluster.until("it leads again", id, |client| {
        let fetched = client.fetch("t", left, 0);
        let partition = &fetched.responses[0].partitions[0];
        partition.error_code == 0
            && values(partition.records.clone().unwrap_or_default()) == [(0, "one".to_owned())]
    });
}

#[test]
fn every_voter_is_described_with_what_it_has() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    let active = cluster.active();
    for id in 1..=3 {
        cluster.until("all have everything", id, |client| {
            let quorum = quorum(client);
            assert_eq!(quorum.leader_id.0, active);
            let voters = quorum.current_voters.iter();
            let voters: Vec<_> = voters.map(|it| (it.replica_id.0, it.log_end_offset)).collect();
            let end = quorum.high_watermark;
            voters == [(1, end), (2, end), (3, end)]
                && quorum.current_voters.iter().all(|it| 0 < it.last_caught_up_timestamp)
        });
    }
}

/// The steps of docs/cluster.md, "From one node to three".
#[test]
fn a_node_that_was_alone_becomes_one_of_three() {
    let mut cluster = Nodes::new();
    cluster.start_alone(1);
    let mut client = cluster.client(1);
    client.create_topic("orders", 1);
    let written = client.produce("orders", 0, batch(&["a", "b"]));
    assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
    let id = cluster_id(&mut client);
    cluster.until("a group has a coordinator", 1, |client| {
        let request = FindCoordinatorRequest::default().with_key("g".into());
        client.call(3, &request).error_code == 0
    });

    let any_disk = ["sordini.balancer.disk.max.percent=100"];
    cluster.start_but(2, &any_disk);
    cluster.start_but(3, &any_disk);
    cluster.kill(1);
    cluster.start_but(1, &any_disk);
    cluster.until("three brokers serve", 3, |client| brokers(client) == [1, 2, 3]);
    let mut client = cluster.client(1);
    assert_eq!(cluster_id(&mut client), id);
    let fetched = client.fetch("orders", 0, 0);
    let records = fetched.responses[0].partitions[0].records.clone();
    let records = values(records.expect("records"));
    assert_eq!(records, [(0, "a".to_owned()), (1, "b".to_owned())]);

    cluster.until("the offsets have three replicas", 1, |client| {
        let topics = client.call(9, &MetadataRequest::default().with_topics(None)).topics;
        let offsets = topics.iter().filter(|it| it.is_internal).flat_map(|it| &it.partitions);
        offsets.filter(|it| it.isr_nodes.len() == 3).count() == 50
    });

    // The others have the metadata as well, and do not need the first one any more.
    cluster.until("every controller has everything", 1, have_voters_caught_up);
    cluster.kill(1);
    cluster.create("more", 2);
    assert!(has_topic(&mut cluster.client(3), "orders"));
}

fn cluster_id(client: &mut Client) -> String {
    let cluster = client.call(2, &DescribeClusterRequest::default());
    cluster.cluster_id.to_string()
}

/// Brokers of other processes find the next one as well.
#[test]
fn a_broker_alone_goes_on_with_the_next_controller() {
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    cluster.start_all();
    cluster.start(BROKER);
    let mut client = cluster.client(BROKER);
    client.create_topic("first", 1);
    cluster.until("every controller votes", BROKER, have_voters_caught_up);
    let active = quorum(&mut client).leader_id.0;
    cluster.kill(active);
    client.create_topic("second", 1);
    assert_ne!(quorum(&mut client).leader_id.0, active);
    assert_eq!(brokers(&mut client), [BROKER]);

    // Nobody decides any more, and the client waits no longer than it wants to.
    for id in cluster.ids().filter(|it| *it != active) {
        cluster.kill(id);
    }
    let asked = Instant::now();
    let request = Client::new_topic("third", 1, &[]).with_timeout_ms(100);
    let code = client.call(7, &request).topics[0].error_code;
    assert_eq!(code, ErrorCode::RequestTimedOut.code());
    assert!(asked.elapsed() < Duration::from_secs(20));

    let asked = Instant::now();
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let code = client.call(4, &request).error_code;
    assert_eq!(code, ErrorCode::CoordinatorLoadInProgress.code());
    assert!(asked.elapsed() < Duration::from_secs(20));
    cluster.start_all();
    cluster.until("producers get ids again", BROKER, |client| {
        client.call(4, &request).error_code == 0
    });
}

/// After a power cut one machine is up long before the others.
#[test]
fn a_node_waits_for_a_majority_however_long_that_takes_and_its_metrics_say_so() {
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    cluster.until("every controller votes", 1, have_voters_caught_up);
    cluster.ids().for_each(|id| cluster.kill(id));

    // The addresses of this node are free.
    let [metrics, _] = cluster.addresses(BROKER);
    let listener = format!("sordini.metrics.listener={metrics}");
    cluster.start_but(1, &[&listener, "initial.broker.registration.timeout.ms=1"]);
    cluster.until_told(&[1], "this broker waits until a majority");
    let shows_state = |state: u8| {
        let mut socket = TcpStream::connect(metrics).expect("it listens");
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time-out");
        let request = b"GET /metrics HTTP/1.1\r\nConnection: close\r\n\r\n";
        socket.write_all(request).expect("it reads");
        let page = io::read_to_string(socket).expect("an answer");
        page.contains(&format!("\nkafka_server_kafkaserver_brokerstate {state}\n"))
    };
    assert!(shows_state(1));

    cluster.start(2);
    cluster.create("second", 1);
    cluster.until("it says that it runs", 1, |_| shows_state(3));
}

#[test]
fn a_node_whose_disk_fails_while_it_waits_for_a_majority_ends() {
    const DIRECTORY_HAS_FAILED: i32 = 4;
    let mut cluster = Nodes::new();
    cluster.start_all();
    cluster.create("first", 1);
    cluster.until("every controller votes", 1, have_voters_caught_up);
    cluster.ids().for_each(|id| cluster.kill(id));
    cluster.start_but(1, &["sordini.metrics.listener=127.0.0.1:0"]);
    cluster.until_told(&[1], "metrics are served");
    cluster.fill_disk(1);
    cluster.start(2);
    assert_eq!(cluster.ended(1), DIRECTORY_HAS_FAILED);
}

/// The active controller goes on in its epoch. It has refused all heartbeats while it had no majority.
#[test]
fn a_broker_is_not_blamed_for_the_time_without_a_majority() {
    let short = [
        "broker.session.timeout.ms=4000",
        "broker.heartbeat.interval.ms=500",
        "controller.quorum.fetch.timeout.ms=500",
    ];
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    (1..=BROKER).for_each(|id| cluster.start_but(id, &short));
    let mut client = cluster.client(BROKER);
    client.create_topic("first", 1);
    cluster.until("every controller votes", BROKER, have_voters_caught_up);
    let active = quorum(&mut client).leader_id.0;
    let others: Vec<i32> = cluster.ids().filter(|id| *id != active).collect();
    others.iter().for_each(|id| cluster.kill(*id));

    // The second one takes longer than a session.
    for timeout_ms in [1000, 5000] {
        let request = Client::new_topic("refused", 1, &[]).with_timeout_ms(timeout_ms);
        assert_ne!(client.call(7, &request).topics[0].error_code, 0);
    }
    cluster.start_but(others[0], &short);
    client.create_topic("second", 1);
    let log = cluster.log(active);
    assert!(!log.contains("was silent"), "{log}");
}

/// A firewall lets the broker reach the controllers, and not the other way round.
#[test]
fn a_live_broker_that_refuses_the_controllers_outlasts_their_election() {
    let short = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=700"];
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    cluster.ids().for_each(|id| cluster.start_but(id, &short));
    let [_, closed] = cluster.addresses(BROKER);
    let advertised = format!("advertised.listeners=PLAINTEXT://{closed}");
    cluster.start_but(BROKER, &[short[0], short[1], &advertised]);
    let mut client = cluster.client(BROKER);
    for id in cluster.ids() {
        cluster.until_told(&[id], "refuses this controller's connections");
    }
    cluster.kill(quorum(&mut client).leader_id.0);
    client.create_topic("t", 1);
    let log = cluster.log(quorum(&mut client).leader_id.0);
    assert!(!log.contains("process has exited"), "{log}");
}

/// The metadata says where the others are.
#[test]
fn a_broker_that_was_told_of_one_controller_finds_the_next_one() {
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    cluster.start_all();
    cluster.start(BROKER);
    cluster.create("first", BROKER);
    cluster.until("every controller votes", BROKER, have_voters_caught_up);
    let active = quorum(&mut cluster.client(BROKER)).leader_id.0;

    cluster.kill(BROKER);
    let all = cluster.quorum(false);
    let (key, addresses) = all.split_once('=').expect("a setting");
    let at = usize::try_from(active).expect("an id") - 1;
    let only = addresses.split(',').nth(at).expect("its address");
    cluster.start_but(BROKER, &[&format!("{key}={only}")]);
    cluster.create("second", BROKER);
    cluster.kill(active);
    cluster.create("third", BROKER);
}

/// It waits for markers, and learns no more that another broker coordinates its transactions.
#[test]
fn a_producer_whose_coordinator_is_cut_off_is_sent_away() {
    let mut cluster = Nodes::new();
    for id in cluster.ids() {
        let settings = [
            "broker.session.timeout.ms=3000",
            "controller.quorum.fetch.timeout.ms=1000",
            "transaction.state.log.num.partitions=1",
        ];
        cluster.start_but(id, &settings);
    }
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let name = TransactionalId("x".into());
    let mut coordinator = None;
    cluster.until("there is a coordinator", 1, |client| {
        let request = FindCoordinatorRequest::default()
            .with_key_type(1)
            .with_coordinator_keys(vec!["x".into()]);
        let found = client.call(4, &request).coordinators.remove(0);
        coordinator = (found.error_code == 0).then_some(found.node_id.0);
        coordinator.is_some()
    });
    let id = coordinator.expect("its id");
    let others: Vec<i32> = cluster.ids().filter(|it| *it != id).collect();
    let mut client = cluster.client(id);
    client.create_topic_on("t", &[others[0]]);

    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(name.clone()))
        .with_transaction_timeout_ms(60_000);
    let mut producer = None;
    cluster.until("it is a producer", id, |client| {
        let given = client.call(4, &init);
        producer = (given.error_code == 0).then_some((given.producer_id, given.producer_epoch));
        producer.is_some()
    });
    let (producer_id, epoch) = producer.expect("its id");
    let topic =
        AddPartitionsToTxnTopic::default().with_name(topic_name("t")).with_partitions(vec![0]);
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(name.clone())
        .with_v3_and_below_producer_id(producer_id)
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(vec![topic]);
    let added = client.call(3, &add).results_by_topic_v3_and_below.remove(0);
    assert_eq!(added.results_by_partition[0].partition_error_code, 0);
    cluster.kill(others[0]);
    let end = EndTxnRequest::default()
        .with_transactional_id(name)
        .with_producer_id(producer_id)
        .with_producer_epoch(epoch)
        .with_committed(true);
    client.call(4, &end);

    let answers = |code: ErrorCode| {
        let init = init.clone();
        move |client: &mut Client| client.call(4, &init).error_code == code.code()
    };
    let waits = answers(ErrorCode::ConcurrentTransactions);
    cluster.until("the marker waits for a leader", id, waits);
    cluster.kill(others[1]);
    let is_sent_away = answers(ErrorCode::CoordinatorNotAvailable);
    cluster.until("the producer looks for another", id, is_sent_away);
}

fn has_topic(client: &mut Client, topic: &str) -> bool {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    client.call(12, &request).topics[0].error_code == 0
}
