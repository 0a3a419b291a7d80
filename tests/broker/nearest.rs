//! Consumers that read from a replica in their own rack (KIP-392).

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, FetchRequest, FetchResponse,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    fetch_response::PartitionData,
};
use protocol::error::ErrorCode;

use crate::common::{Client, TestBroker, batch, fetch_request, topic_name, values};

const VERSION: i16 = 12;
/// Whoever waits this long can only be woken.
const LONG_MS: i32 = 3_600_000;

/// Broker 1 leads in rack a, and broker 2 follows in rack b. Both have one record. The follower's fetches wait longer than a consumer does here.
fn cluster() -> (TestBroker, TestBroker) {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let properties = [("broker.rack", "a"), ("replica.selector.class", selector)];
    let leader = TestBroker::start_with_controller(&properties);
    let follower = leader.join(&[("broker.rack", "b"), ("replica.fetch.wait.max.ms", "25000")]);
    let mut client = leader.client();
    client.create_topic_replicated("t", &[1, 2], &[("min.insync.replicas", "2")]);
    produce(&mut client, "one");
    (leader, follower)
}

fn produce(client: &mut Client, value: &str) {
    let produced = client.produce("t", 0, batch(&[value]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
}

fn request(offset: i64, rack: &str) -> FetchRequest {
    fetch_request("t", 0, offset).with_max_wait_ms(LONG_MS).with_rack_id(rack.to_owned().into())
}

fn only(mut response: FetchResponse) -> PartitionData {
    assert_eq!(response.error_code, 0);
    response.responses.remove(0).partitions.remove(0)
}

fn read(client: &mut Client) -> Vec<(i64, String)> {
    let found = only(client.receive::<FetchRequest>(VERSION));
    assert_eq!((found.error_code, found.preferred_read_replica.0), (0, -1));
    values(found.records.expect("records"))
}

#[test]
fn a_leader_sends_consumers_to_the_follower_in_their_rack() {
    let (leader, _follower) = cluster();
    let mut client = leader.client();
    let sent = only(client.call(VERSION, &request(0, "b")));
    assert_eq!((sent.error_code, sent.preferred_read_replica.0), (0, 2));
    assert_eq!((sent.high_watermark, sent.log_start_offset), (1, 0));
    assert_eq!(sent.records, Some(Default::default()));
    // In the leader's rack, in a rack without a replica, and in none.
    for rack in ["a", "c", ""] {
        client.send(VERSION, &request(0, rack));
        assert_eq!(read(&mut client), [(0, "one".to_owned())], "{rack}");
    }
    // The follower does not have the offset.
    let beyond = only(client.call(VERSION, &request(2, "b")));
    assert_eq!(beyond.error_code, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn a_follower_serves_consumers_up_to_what_it_knows_to_be_committed() {
    let (leader, follower) = cluster();
    let mut producer = leader.client();
    let mut consumer = follower.client();
    consumer.send(VERSION, &request(0, "b"));
    assert_eq!(read(&mut consumer), [(0, "one".to_owned())]);
    consumer.send(VERSION, &request(1, "b").with_isolation_level(1));
    produce(&mut producer, "two");
    assert_eq!(read(&mut consumer), [(1, "two".to_owned())]);

    let beyond = only(consumer.call(VERSION, &request(3, "b")));
    assert_eq!(beyond.error_code, ErrorCode::OffsetOutOfRange.code());
    // Clients of this version do not know of followers.
    let not_leader = ErrorCode::NotLeaderOrFollower.code();
    let old = only(consumer.call(10, &request(0, "")));
    assert_eq!(old.error_code, not_leader);

    // A session hears of the high watermark too.
    let begun = consumer.call(VERSION, &request(0, "b").with_session_epoch(0));
    let mut next = request(2, "b").with_session_id(begun.session_id);
    consumer.send(VERSION, &next.clone().with_session_epoch(1));
    produce(&mut producer, "three");
    assert_eq!(read(&mut consumer), [(2, "three".to_owned())]);

    // The replica goes while a consumer waits for it.
    next = request(3, "b");
    consumer.send(VERSION, &next);
    let only_leader = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1)]));
    let topic =
        ReassignableTopic::default().with_name(topic_name("t")).with_partitions(vec![only_leader]);
    let reassign = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let answer = producer.call(1, &reassign);
    assert_eq!(answer.responses[0].partitions[0].error_code, 0);
    let gone = only(consumer.receive::<FetchRequest>(VERSION));
    assert_eq!(gone.error_code, not_leader);
}
