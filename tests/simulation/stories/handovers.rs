//! Planned changes of leaders and coordinators, between nodes that are 10 to 20 ms apart.

use std::time::Duration;

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, BrokerId, ElectLeadersRequest,
    MetadataRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
};
use protocol::error::ErrorCode;
use simulator::{Link, now, pause, set_link};

use super::{
    check_within,
    cluster::{Cluster, THREE, connect, others},
    is_logged,
    leases::{create_group, fetch_offset},
    simulate,
};
use crate::{
    common::{
        Client, batch, produce_request,
        roaming::{are_in_sync, leader},
        topic_name, values,
        wait::{until, until_equal},
    },
    node::{Roles, host},
};

/// The longest time between two responses to a producer with `acks=1`, while its leader changes.
const WAIT_MAX: Duration = Duration::from_millis(250);

#[test]
fn a_leader_that_stops_loses_no_record_with_acks_1() {
    simulate(|| check_stop(THREE));
}

#[test]
fn a_leader_that_is_the_whole_quorum_loses_no_record_when_it_stops() {
    simulate(|| check_stop(Roles { controllers: &[1], ..THREE }));
}

#[test]
fn a_leader_that_has_separate_controllers_loses_no_record_when_it_stops() {
    simulate(|| check_stop(Roles { controllers: &[4], ..THREE }));
}

#[test]
fn a_preferred_election_loses_no_record_with_acks_1() {
    simulate(|| {
        let _cluster = start(THREE, &[1, 2, 3], &[]);
        connect(3).call(0, &reassignment(&[2, 1, 3]));
        let mut operator = connect(3);
        check_handover(|| operator.send(2, &election()));
    });
}

/// The high watermark does not move, so it cannot show that the follower has the records.
#[test]
fn an_election_below_min_insync_replicas_loses_no_record() {
    simulate(|| {
        let mut cluster = start(THREE, &[1, 2, 3], &[("min.insync.replicas", "3")]);
        connect(2).call(0, &reassignment(&[2, 1, 3]));
        stop(&cluster, 3);
        let mut operator = connect(2);
        let acknowledged = write_until_refused(|| operator.send(2, &election()));
        cluster.nodes.get_mut(&3).unwrap().start();
        until(|| are_in_sync(&mut connect(2)));
        check_records(2, &acknowledged);
    });
}

#[test]
fn a_reassignment_that_only_removes_the_leader_loses_no_record() {
    simulate(|| {
        let _cluster = start(THREE, &[1, 2, 3], &[]);
        let mut operator = connect(3);
        check_handover(|| operator.send(0, &reassignment(&[2, 3])));
    });
}

#[test]
fn a_reassignment_to_a_new_replica_loses_no_record() {
    simulate(|| {
        let _cluster = start(THREE, &[1], &[]);
        let mut operator = connect(3);
        check_handover(|| operator.send(0, &reassignment(&[2])));
    });
}

#[test]
fn an_election_is_given_up_only_where_a_follower_lacks_acknowledged_records() {
    simulate(|| {
        let _cluster = start_with_unreplicated_record();
        check_within(Duration::from_secs(2), || {
            let results = connect(3).call(2, &election()).replica_election_results;
            let t = results.iter().find(|it| it.topic == topic_name("t")).unwrap();
            let code = t.partition_result[0].error_code;
            assert_eq!(code, ErrorCode::PreferredLeaderNotAvailable.code());
            until_equal(|| leader(&mut connect(3), "idle"), Some(3));
            assert_eq!(write(&mut connect(1), "1"), 0);
        });
        set_link(host(1), host(2), Link::default());
        until(|| {
            connect(3).call(2, &election());
            leader(&mut connect(3), "t") == Some(2)
        });
        check_records(2, &["0", "1"].map(str::to_owned));
    });
}

#[test]
fn a_reassignment_does_not_remove_the_only_replica_of_acknowledged_records() {
    simulate(|| {
        let _cluster = start_with_unreplicated_record();
        let response = connect(3).call(0, &reassignment(&[2, 3]));
        assert_ne!(response.responses[0].partitions[0].error_code, 0);
        assert_eq!(leader(&mut connect(3), "t"), Some(1));
    });
}

#[test]
fn a_reassignment_to_a_new_replica_completes_when_a_slow_follower_has_caught_up() {
    simulate(|| {
        let _cluster = start_without_witnesses();
        connect(1).create_topic_replicated("t", &[1, 2], &[]);
        write_unreplicated_record();
        connect(3).call(0, &reassignment(&[2, 3]));
        pause(Duration::from_secs(5));
        assert_eq!(leader(&mut connect(3), "t"), Some(1));
        set_link(host(1), host(2), Link::default());
        check_records(2, &["0".to_owned()]);
    });
}

#[test]
fn a_leader_that_stops_waits_for_a_slow_follower() {
    simulate(|| {
        let cluster = start_with_unreplicated_record();
        cluster.nodes[&1].terminate();
        pause(Duration::from_secs(3));
        set_link(host(1), host(2), Link::default());
        check_records(2, &["0".to_owned()]);
    });
}

/// librdkafka hangs if its cached coordinator leaves Metadata, and kafka-python if that closes its port.
#[test]
fn a_coordinator_that_stops_stays_listed_and_redirects_its_clients_for_a_moment() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        let old = create_group();
        let [other, _] = others(old);
        // Without the redirection, the stop of an active controller takes a second.
        check_within(Duration::from_secs(1 + 3), || {
            cluster.nodes[&old].terminate();
            until_equal(|| fetch_offset(old), Err(ErrorCode::NotCoordinator));
            // Clients need this time to send their next request.
            pause(Duration::from_secs(2));
            assert_eq!(listed(&mut connect(other)), [1, 2, 3]);
            assert_eq!(fetch_offset(old), Err(ErrorCode::NotCoordinator));
            until(|| cluster.nodes[&old].process().is_none());
        });
        until_equal(|| listed(&mut connect(other)), others(old).to_vec());
    });
}

/// An application that sends offsets only every few seconds misses the redirection.
#[test]
fn librdkafka_sees_a_broker_that_has_stopped_for_a_session() {
    simulate(|| {
        let cluster = Cluster::start(THREE);
        create_group();
        stop(&cluster, 1);
        let mut librdkafka = connect(2);
        let versions = ApiVersionsRequest::default()
            .with_client_software_name("librdkafka".into())
            .with_client_software_version("2.16.0".into());
        librdkafka.call(3, &versions);
        pause(Duration::from_secs(5));
        assert_eq!(listed(&mut librdkafka), [1, 2, 3]);
        assert_eq!(listed(&mut connect(2)), [2, 3]);
        pause(Duration::from_secs(5));
        assert_eq!(listed(&mut librdkafka), [2, 3]);
    });
}

#[test]
fn the_last_broker_stops_at_once() {
    simulate(|| {
        let cluster = Cluster::start(Roles { controllers: &[4], ..THREE });
        create_group();
        (1..=2).for_each(|id| stop(&cluster, id));
        check_within(Duration::from_millis(500), || stop(&cluster, 3));
    });
}

/// Node 1 leads `t`, whose preferred leader 2 lacks its only record. It also leads `idle`, whose preferred leader is 3.
fn start_with_unreplicated_record() -> Cluster {
    let cluster = start_without_witnesses();
    for (topic, replicas) in [("t", [2, 1, 3]), ("idle", [3, 1, 2])] {
        connect(1).create_topic_replicated(topic, &[1, 2, 3], &[]);
        connect(1).reassign(topic, 1, &replicas);
    }
    write_unreplicated_record();
    cluster
}

fn start_without_witnesses() -> Cluster {
    // With this key set, no witness reports a follower that is cut off.
    let session = |_| vec!["broker.session.timeout.ms=9000".to_owned()];
    Cluster::start_with(Roles { controllers: &[4], ..THREE }, 1, session)
}

/// Node 1 acknowledges a record that cannot reach node 2.
fn write_unreplicated_record() {
    pause(Duration::from_secs(1));
    set_link(host(1), host(2), Link::Cut);
    assert_eq!(write(&mut connect(1), "0"), 0);
}

fn check_stop(roles: Roles) {
    let cluster = start(roles, &[1, 2, 3], &[]);
    check_handover(|| cluster.nodes[&1].terminate());
}

/// Creates `t`, which node 1 leads. Its followers lag behind the controllers, as they do under load.
fn start(roles: Roles, replicas: &[i32], configs: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start(roles);
    for (from, to) in [(1, 2), (1, 3), (2, 1), (3, 1)] {
        set_link(host(from), host(to), Link::Delay(Duration::from_millis(20)));
    }
    connect(1).create_topic_replicated("t", replicas, configs);
    until_equal(|| leader(&mut connect(1), "t"), Some(1));
    cluster
}

fn stop(cluster: &Cluster, id: i32) {
    cluster.nodes[&id].terminate();
    until(|| cluster.nodes[&id].process().is_none());
}

/// `change` must make node 2 the leader.
#[track_caller]
fn check_handover(change: impl FnOnce()) {
    let acknowledged = write_until_refused(change);
    check_records(2, &acknowledged);
    assert!(!is_logged(&[1, 2, 3, 4], "may be lost"));
}

/// Writes to node 1 before and after `change`, until it no longer leads. Returns the acknowledged values.
fn write_until_refused(change: impl FnOnce()) -> Vec<String> {
    let (mut client, mut change) = (connect(1), Some(change));
    let mut acknowledged = Vec::new();
    loop {
        if let Some(change) = change.take_if(|_| acknowledged.len() == 100) {
            change();
        }
        let (value, began) = (acknowledged.len().to_string(), now());
        let code = write(&mut client, &value);
        assert!(now() - began <= WAIT_MAX, "a wait of {:?}", now() - began);
        if code != 0 {
            assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
            return acknowledged;
        }
        acknowledged.push(value);
    }
}

fn write(client: &mut Client, value: &str) -> i16 {
    let response = client.call(9, &produce_request("t", 0, batch(&[value])).with_acks(1));
    response.responses[0].partition_responses[0].error_code
}

/// The new leader must have each acknowledged record, and not the refused one.
#[track_caller]
fn check_records(id: i32, acknowledged: &[String]) {
    let mut client = connect(id);
    until_equal(|| leader(&mut client, "t"), Some(id));
    let response = client.produce("t", 0, batch(&["last"]));
    let last = &response.responses[0].partition_responses[0];
    assert_eq!(last.error_code, 0);
    assert_eq!(last.base_offset, acknowledged.len() as i64);
    let mut response = client.fetch("t", 0, 0);
    let records = response.responses[0].partitions[0].records.take().unwrap();
    let stored = Vec::from_iter(values(records).into_iter().map(|(_, value)| value));
    assert_eq!(stored[..acknowledged.len()], *acknowledged);
}

/// The ids of the brokers in a Metadata response.
fn listed(client: &mut Client) -> Vec<i32> {
    let response = client.call(9, &MetadataRequest::default());
    response.brokers.iter().map(|it| it.node_id.0).collect()
}

fn election() -> ElectLeadersRequest {
    ElectLeadersRequest::default().with_topic_partitions(None)
}

fn reassignment(replicas: &[i32]) -> AlterPartitionReassignmentsRequest {
    let replicas = replicas.iter().copied().map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(replicas));
    let topic =
        ReassignableTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}
