//! A request takes much more memory than bytes on the wire. The limit on its elements keeps that below 1 GiB.
//!
//! The broker is a process of its own here, so that its peak can be read.

use kafka_protocol::{
    messages::{
        ApiVersionsRequest, DescribeGroupsRequest, FetchRequest, GroupId, ProduceRequest,
        fetch_request::{FetchPartition, FetchTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::Request,
};
use protocol::request::ELEMENTS_MAX;

use super::{TURN, process::Broker};
use crate::common::topic_name;

/// Leaves a quarter of 1 GiB to everything else.
const PEAK_MAX: u64 = 768 << 20;

/// The rest is for names.
const NEARLY_ALL: usize = ELEMENTS_MAX / 100 * 99;

#[test]
fn a_produce_with_four_million_partitions_is_refused_before_it_is_decoded() {
    let _turn = TURN.lock();
    let mut request = produce(1_000_000);
    request.topic_data = vec![request.topic_data[0].clone(); 4];
    let broker = Broker::start();
    let mut client = broker.client();
    client.send(9, &request);
    assert!(client.is_closed());
    let peak = broker.peak_bytes();
    assert!(peak < 200 << 20, "{peak} bytes");
    let versions = broker.client().call(0, &ApiVersionsRequest::default());
    assert_eq!(versions.error_code, 0);
}

/// Of all APIs, Fetch and DescribeGroups take the most for each element.
#[test]
fn a_request_at_the_limit_is_served_within_a_gibibyte() {
    let _turn = TURN.lock();
    check(9, &produce(NEARLY_ALL));

    let partition = |index| FetchPartition::default().with_partition(index);
    let topic = FetchTopic::default()
        .with_topic(topic_name("t"))
        .with_partitions((0..).take(NEARLY_ALL).map(partition).collect());
    check(12, &FetchRequest::default().with_topics(vec![topic]));

    let groups = (0..ELEMENTS_MAX / 100 * 95).map(|at| GroupId(at.to_string().into()));
    check(6, &DescribeGroupsRequest::default().with_groups(groups.collect()));
}

pub(super) fn produce(partitions: usize) -> ProduceRequest {
    let partition = |index| PartitionProduceData::default().with_index(index);
    let topic = TopicProduceData::default()
        .with_name(topic_name("t"))
        .with_partition_data((0..).take(partitions).map(partition).collect());
    ProduceRequest::default().with_acks(1).with_topic_data(vec![topic])
}

#[track_caller]
fn check<R: Request>(version: i16, request: &R) {
    let broker = Broker::start();
    let mut client = broker.client();
    client.send(version, request);
    client.receive_frame().expect("a response");
    let peak = broker.peak_bytes();
    assert!(peak < PEAK_MAX, "API {}: {peak} bytes", R::KEY);
}
