//! What keeps `__remote_log_metadata` from losing records, and how an operator goes on when it has lost them.

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DeleteRecordsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, ListOffsetsRequest, UnregisterBrokerRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    elect_leaders_request::TopicPartitions,
};
use protocol::error::ErrorCode;
use tiered::metadata::TOPIC as METADATA_TOPIC;

use super::{
    cluster::{Cluster, METADATA_PARTITIONS, TOPIC},
    until, until_equal,
};
use crate::common::{
    Client,
    nodes::{BROKER, brokers},
    topic_name,
};

const IN_USE: &str = "Segments in remote storage cannot be read without this topic";

#[test]
fn nothing_is_deleted_from_the_metadata_topic_while_it_describes_a_segment() {
    let cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    let mut client = cluster.client();
    let refused = ErrorCode::InvalidTopicException.code();
    assert_eq!(delete_records(&mut client), [refused; 2]);
    let said = delete_topic(&mut client);
    assert!(said.contains(IN_USE), "{said}");
    cluster.check(&mut t, 0);

    cluster.delete_topic("t");
    until_equal(|| delete_records(&mut client), vec![0; 2]);
    assert_eq!(cluster.objects().len(), 0);
    assert_eq!(delete_topic(&mut client), "");
}

#[test]
fn a_controller_without_an_index_keeps_the_metadata_topic_while_a_topic_is_tiered() {
    let mut cluster =
        Cluster::new(3, &["rlmm.config.remote.log.metadata.topic.replication.factor=1"]);
    cluster.nodes.has_broker_alone = true;
    let settings: Vec<&str> = cluster.settings.iter().map(String::as_str).collect();
    (1..=BROKER).for_each(|id| cluster.nodes.start_but(id, &settings));
    until(|| cluster.describe(BROKER, METADATA_TOPIC).error_code == 0);
    let mut client = cluster.nodes.client(BROKER);
    client.create_topic_with("t", 1, &[("remote.storage.enable", "true")]);
    let said = delete_topic(&mut client);
    assert!(said.contains(IN_USE), "{said}");

    assert_eq!(delete_named(&mut client, "t"), "");
    assert_eq!(delete_topic(&mut client), "");
}

#[test]
fn an_election_that_loses_metadata_needs_the_operator_to_give_up_the_brokers_that_have_it() {
    let mut cluster = Cluster::three(&["unclean.leader.election.enable=true"]);
    cluster.create(&[]);
    // A fourth node keeps the quorum whole while both replicas are away.
    let settings = cluster.settings.clone();
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    cluster.nodes.start_but(BROKER, &settings);
    until_equal(|| brokers(&mut cluster.client()), vec![1, 2, 3, 4]);
    move_metadata(&cluster, &[BROKER, 3]);
    cluster.stop(3);
    // During a clean stop it would report that its log is no longer than the other.
    cluster.nodes.kill(BROKER);
    cluster.start(3);
    until_equal(|| brokers(&mut cluster.client()), vec![1, 2, 3]);
    let leader = || {
        cluster
            .describe(1, METADATA_TOPIC)
            .partitions
            .iter()
            .find(|it| it.partition_index == 0)
            .unwrap()
            .leader_id
            .0
    };
    assert_eq!(leader(), -1, "the broker's default does not hold for this topic");

    let mut client = cluster.client();
    let named =
        TopicPartitions::default().with_topic(topic_name(METADATA_TOPIC)).with_partitions(vec![0]);
    for targets in [None, Some(vec![named.clone()])] {
        let said = elect(&mut client, targets);
        assert!(said.contains("The brokers [4] may have them"), "{said}");
    }
    let request = UnregisterBrokerRequest::default().with_broker_id(BROKER.into());
    assert_eq!(client.call(0, &request).error_code, 0);
    let said = elect(&mut client, None);
    assert!(said.contains("Name the partition"), "{said}");
    assert_eq!(elect(&mut client, Some(vec![named])), "");
    until_equal(leader, 3);
}

#[test]
fn tiering_goes_on_after_a_forced_election_when_all_replicas_of_the_metadata_are_lost() {
    let mut cluster = Cluster::three(&[]);
    let mut t = cluster.create_offloaded(1);
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.lose_remote_metadata(id);
        cluster.start(id);
    }
    for index in 0..METADATA_PARTITIONS {
        let named = TopicPartitions::default()
            .with_topic(topic_name(METADATA_TOPIC))
            .with_partitions(vec![index]);
        until(|| {
            elect(&mut cluster.client(), Some(vec![named.clone()]));
            let partitions = cluster.describe(1, METADATA_TOPIC).partitions;
            partitions.iter().any(|it| it.partition_index == index && 0 < it.leader_id.0)
        });
    }
    cluster.offload(&mut t, 1);
}

#[test]
fn a_look_up_by_time_fails_where_records_have_no_metadata() {
    let mut cluster = Cluster::one(&[]);
    let mut t = cluster.create_offloaded(2);
    cluster.stop(1);
    cluster.lose_remote_metadata(1);
    cluster.start(1);
    cluster.offload(&mut t, 2);
    let look_up = |request: ListOffsetsRequest| {
        let found = cluster.client().call(10, &request).topics.remove(0).partitions.remove(0);
        (found.error_code, found.offset)
    };
    for offset in [3, 15, 24] {
        let found = look_up(t.list_offsets_request(t.time_of(offset)));
        assert_eq!(found, (ErrorCode::KafkaStorageError.code(), -1), "{offset}");
    }
    cluster.nodes.until_told(&[1], "look up a time in remote storage: __remote_log_metadata names no remote segment with offset 0");

    t.delete_records(12);
    assert_eq!(look_up(t.list_offsets_request(t.time_of(15))), (0, 15));
}

#[test]
fn a_cluster_warns_of_a_metadata_topic_with_one_replica() {
    let mut cluster =
        Cluster::three(&["rlmm.config.remote.log.metadata.topic.replication.factor=1"]);
    cluster.restart(3);
    cluster.nodes.until_told(&[1, 2, 3], "only one replica of __remote_log_metadata:");
}

/// Gives partition 0 of the metadata topic these replicas and a minimum ISR of 1.
fn move_metadata(cluster: &Cluster, replicas: &[i32]) {
    let min_isr = [("min.insync.replicas", "1")];
    assert_eq!(cluster.alter(TOPIC, METADATA_TOPIC, &min_isr), Ok(()));
    let ids: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(ids.clone()));
    let topic = ReassignableTopic::default()
        .with_name(topic_name(METADATA_TOPIC))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    assert_eq!(cluster.client().call(0, &request).responses[0].partitions[0].error_code, 0);
    until(|| {
        let partitions = cluster.describe(1, METADATA_TOPIC).partitions;
        partitions.iter().any(|it| it.replica_nodes == ids && it.isr_nodes.len() == ids.len())
    });
}

/// The error code of each partition.
fn delete_records(client: &mut Client) -> Vec<i16> {
    let all = |index| DeleteRecordsPartition::default().with_partition_index(index).with_offset(-1);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(METADATA_TOPIC))
        .with_partitions((0..METADATA_PARTITIONS).map(all).collect());
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    let partitions = client.call(2, &request).topics.remove(0).partitions;
    partitions.iter().map(|it| it.error_code).collect()
}

fn delete_topic(client: &mut Client) -> String {
    delete_named(client, METADATA_TOPIC)
}

/// The error, or nothing.
fn delete_named(client: &mut Client, topic: &str) -> String {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(60_000);
    let result = client.call(5, &request).responses.remove(0);
    error_text(result.error_code, result.error_message.as_deref())
}

/// Forces elections. Returns the error for the metadata topic, or nothing.
fn elect(client: &mut Client, targets: Option<Vec<TopicPartitions>>) -> String {
    let request =
        ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(targets);
    let mut topics = client.call(2, &request).replica_election_results;
    topics.retain(|it| **it.topic == *METADATA_TOPIC);
    let result = &topics[0].partition_result[0];
    error_text(result.error_code, result.error_message.as_deref())
}

fn error_text(code: i16, message: Option<&str>) -> String {
    match code {
        0 => String::new(),
        _ => format!("{code} {message:?}"),
    }
}
