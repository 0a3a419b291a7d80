//! Nodes without any setting: an acknowledged record survives any one fault.

use std::time::Duration;

use kafka_protocol::messages::{
    DeleteRecordsRequest, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    describe_configs_request::DescribeConfigsResource,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use protocol::error::ErrorCode::{self, NotEnoughReplicas, UnknownTopicOrPartition};
use simulator::{Link, pause, set_link};

use super::{
    check_within,
    cluster::{Cluster, THREE, connect, others},
    copies::stop,
    leases::fetch_offset,
    repairs::{read, restart, volume},
    simulate,
};
use crate::{
    clients::offsets::commit_request,
    common::{
        Client, batch,
        nodes::brokers,
        produce_request,
        roaming::{are_in_sync, leader},
        share::{ACCEPT, Member},
        topic_name,
        wait::{until, until_equal, until_ok},
    },
    node::{Node, Roles, Site, host},
    setup::PLAIN,
};

const ONE: Roles = Roles::combined(&[1]);

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const MIN_ISR: &str = "min.insync.replicas";
const ALL: i16 = -1;

#[test]
fn a_new_topic_has_three_replicas_also_while_a_broker_is_away() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        stop(&cluster, 3);
        assert_eq!(create("t"), [1, 2, 3]);
        assert_eq!(write(until_led("t"), "t", ALL), None);
    });
}

#[test]
fn a_new_topic_has_a_replica_for_a_node_whose_broker_has_not_registered_yet() {
    simulate(|| {
        let mut nodes = [1, 2, 3].map(|id| Node::new(Site::East, id, THREE, 1));
        let slow_down = |delay| {
            others(3).into_iter().for_each(|id| set_link(host(3), host(id), Link::Delay(delay)));
        };
        slow_down(Duration::from_millis(300));
        nodes.iter_mut().for_each(Node::start);
        until_equal(|| brokers(&mut connect(1)), vec![1, 2]);
        nodes[2].kill();
        slow_down(Duration::ZERO);
        assert_eq!(create("t"), [1, 2, 3]);
        assert_eq!(write(until_led("t"), "t", ALL), None);
        nodes[2].start();
        until(|| are_in_sync(&mut connect(1)));
    });
}

#[test]
fn a_node_that_is_only_a_controller_gets_no_replica() {
    simulate(|| {
        let _cluster = Cluster::start(Roles { brokers: &[1, 2], controllers: &[1, 2, 3] });
        assert_eq!(create("t"), [1, 2]);
    });
}

#[test]
fn three_replicas_need_two_in_sync_unless_the_operator_chooses_one() {
    simulate(|| {
        let cluster = Cluster::start(Roles { controllers: &[4], ..THREE });
        connect(1).create_topic_replicated("three", &[1, 2, 3], &[]);
        connect(1).create_topic_replicated("two", &[1, 2], &[]);
        assert_eq!([min_isr("three"), min_isr("two")], ["2", "1"]);
        (2..=3).for_each(|id| stop(&cluster, id));
        assert_eq!([write(1, "three", ALL), write(1, "two", ALL)], [Some(NotEnoughReplicas), None]);
        connect(1).configure(BROKER, "", &[(MIN_ISR, "1")]);
        until_equal(|| write(1, "three", ALL), None);
        assert_eq!(min_isr("three"), "1");
    });
}

#[test]
fn a_minimum_in_the_files_holds_although_it_was_added_later() {
    simulate(|| {
        let mut cluster = Cluster::start(Roles { controllers: &[4], ..THREE });
        connect(1).create_topic_replicated("t", &[1, 2, 3], &[]);
        for (value, stopped, outcome) in [("3", 3, Some(NotEnoughReplicas)), ("1", 2, None)] {
            cluster.nodes.get_mut(&1).unwrap().settings.push(format!("{MIN_ISR}={value}"));
            restart(&mut cluster, 1, |_| ());
            (stopped..=3).for_each(|id| stop(&cluster, id));
            assert_eq!(min_isr("t"), value);
            if outcome.is_some() {
                // The other running broker has no such line in its file.
                restart_leader(&mut cluster, 2);
            }
            until_equal(|| write(1, "t", ALL), outcome);
            (stopped..=3).for_each(|id| cluster.nodes.get_mut(&id).unwrap().start());
            until(|| are_in_sync(&mut connect(1)));
        }
    });
}

#[test]
fn a_single_node_keeps_its_records_and_offsets_in_a_power_cut() {
    simulate(|| {
        let mut cluster = Cluster::start(ONE);
        create(PLAIN);
        (0..20).for_each(|_| assert_eq!(write(1, PLAIN, ALL), None));
        commit(&cluster, 7);
        cut_power(&mut cluster);
        assert_eq!(read(&cluster, PLAIN).len(), 20);
        assert_eq!(until_ok(|| fetch_offset(1)), 7);
    });
}

/// A group whose offset were beyond the end of the log would skip the records that are written after the power cut.
#[test]
fn acks_1_waits_for_no_sync_but_the_offset_after_its_record_does() {
    simulate(|| {
        let mut cluster = Cluster::start(ONE);
        create(PLAIN);
        commit(&cluster, 0);
        volume(&cluster, 1).state().sync_time_max = Duration::from_millis(200);
        check_within(Duration::from_millis(100), || {
            (0..20).for_each(|_| assert_eq!(write(1, PLAIN, 1), None));
            assert_eq!(read_now(PLAIN), 20);
        });
        commit(&cluster, 20);
        cut_power(&mut cluster);
        assert_eq!(read(&cluster, PLAIN).len(), 20);
    });
}

#[test]
fn a_share_group_gets_all_new_records_after_a_power_cut() {
    simulate(|| {
        let cluster = Cluster::start(ONE);
        connect(1).create_topic("t", 1);
        check_lost_tail(cluster, cut_power);
    });
}

#[test]
fn a_share_group_gets_all_new_records_of_a_log_that_has_lost_its_tail() {
    simulate(|| {
        let mut cluster = Cluster::start(ONE);
        connect(1).create_topic("t", 1);
        // A state of the first leader epoch looks like one that Apache Kafka has reset.
        cut_power(&mut cluster);
        check_lost_tail(cluster, |cluster| {
            cluster.nodes[&1].kill();
            let volume = volume(cluster, 1);
            volume.cut(&volume.files("t-0", "log")[0], Some(batch(&["v"]).len()));
            cluster.nodes.get_mut(&1).unwrap().start();
        });
    });
}

#[test]
fn a_share_group_gets_all_new_records_of_a_log_that_was_cut_after_a_clean_stop() {
    simulate(|| {
        let cluster = Cluster::start(ONE);
        connect(1).create_topic("t", 1);
        check_lost_tail(cluster, |cluster| {
            stop(cluster, 1);
            let volume = volume(cluster, 1);
            volume.cut(&volume.files("t-0", "log")[0], Some(batch(&["v"]).len()));
            cluster.nodes.get_mut(&1).unwrap().start();
        });
    });
}

#[test]
fn records_are_not_deleted_while_too_few_replicas_are_in_sync() {
    simulate(|| {
        let cluster = Cluster::start(Roles { brokers: &[1, 2], controllers: &[3] });
        connect(1).create_topic_replicated("t", &[1, 2], &[(MIN_ISR, "2")]);
        assert_eq!(write(1, "t", ALL), None);
        stop(&cluster, 2);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(1)]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
        let response = connect(1).call(2, &request.with_timeout_ms(1000));
        assert_eq!(response.topics[0].partitions[0].error_code, NotEnoughReplicas.code());
        assert_eq!(read(&cluster, "t").len(), 1);
    });
}

#[test]
fn a_request_that_follows_the_creation_of_its_topic_finds_it() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        let [slow, _, active] = cluster.active_last();
        for other in others(slow) {
            set_link(host(other), host(slow), Link::Delay(Duration::from_millis(10)));
        }
        for number in 0..20 {
            let name = format!("t{number}");
            connect(active).create_topic_replicated(&name, &[slow], &[]);
            let code = if number % 2 == 0 { write(slow, &name, ALL) } else { list(slow, &name) };
            assert_eq!(code, None, "{name}");
        }
        check_within(Duration::from_millis(30), || {
            assert_eq!(write(slow, "unknown", ALL), Some(UnknownTopicOrPartition));
        });
    });
}

/// A share group accepts three records of the topic `t`, and `fault` takes the last two.
fn check_lost_tail(mut cluster: Cluster, fault: impl FnOnce(&mut Cluster)) {
    let mut member = Member::open_on(connect(1), "a");
    member.fetch(0, &[]);
    for (offset, acks) in (0..).zip([ALL, 1, 1]) {
        assert_eq!(write(1, "t", acks), None);
        assert_eq!(member.records(), [(offset, offset, 1)]);
        assert_eq!(member.tell(0, &[(offset, offset, ACCEPT)]), 0);
    }
    fault(&mut cluster);
    connect(1).produce("t", 0, batch(&["new"; 5]));
    assert_eq!(Member::open_on(connect(1), "b").records(), [(1, 5, 1)]);
}

/// Creates a topic with the default replication factor, and returns its sorted replicas.
fn create(name: &str) -> Vec<i32> {
    let mut request = Client::new_topic(name, 1, &[]);
    request.topics[0].replication_factor = -1;
    assert_eq!(connect(1).call(7, &request).topics[0].error_code, 0);
    let mut replicas = until_ok(|| {
        let response = connect(1).call(9, &MetadataRequest::default().with_topics(None));
        let topic = response.topics.into_iter().find(|it| it.name == Some(topic_name(name)));
        topic.map(|it| it.partitions[0].replica_nodes.clone()).ok_or("no such topic")
    });
    replicas.sort_unstable();
    replicas.into_iter().map(|id| id.0).collect()
}

fn until_led(topic: &'static str) -> i32 {
    until_ok(|| leader(&mut connect(1), topic).ok_or("no leader"))
}

fn write(id: i32, topic: &str, acks: i16) -> Option<ErrorCode> {
    let response = connect(id).call(9, &produce_request(topic, 0, batch(&["v"])).with_acks(acks));
    ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
}

fn list(id: i32, topic: &str) -> Option<ErrorCode> {
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into());
    let response = connect(id).call(1, &request.with_topics(vec![topic]));
    ErrorCode::try_from_code(response.topics[0].partitions[0].error_code)
}

/// The number of records that consumers can read.
fn read_now(topic: &str) -> i64 {
    connect(1).fetch(topic, 0, 0).responses[0].partitions[0].high_watermark
}

/// The value that DescribeConfigs shows.
fn min_isr(topic: &str) -> String {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(topic.to_owned().into())
        .with_configuration_keys(Some(vec![MIN_ISR.into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    connect(1).call(4, &request).results[0].configs[0].value.as_ref().unwrap().to_string()
}

/// Lets broker 1 take over whatever broker `id` leads.
fn restart_leader(cluster: &mut Cluster, id: i32) {
    stop(cluster, id);
    cluster.nodes.get_mut(&id).unwrap().start();
    pause(Duration::from_secs(5));
}

fn commit(cluster: &Cluster, offset: i64) {
    until(|| cluster.coordinator("g").is_some());
    until(|| {
        connect(1).call(8, &commit_request("g", offset)).topics[0].partitions[0].error_code == 0
    });
}

fn cut_power(cluster: &mut Cluster) {
    cluster.nodes[&1].power_off();
    volume(cluster, 1).remount_without_recent_writes();
    cluster.nodes.get_mut(&1).unwrap().start();
}
