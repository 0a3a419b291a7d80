//! The requests of bare connections.

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        DescribeConfigsRequest, FetchRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest,
        MetadataRequest, ProduceRequest, TopicName,
        describe_configs_request::DescribeConfigsResource,
        fetch_request::{FetchPartition, FetchTopic},
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::Request,
};

/// The resource type in requests about configs.
const TOPIC: i8 = 2;

pub(crate) trait Checked: Request + Sync {
    /// A flexible version that knows topics by name.
    const VERSION: i16;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16>;
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Acks {
    Leader = 1,
    All = -1,
}

/// The same batch for each of the first `partitions`.
pub(crate) fn produce(topic: &str, partitions: i32, acks: Acks, batch: &Bytes) -> ProduceRequest {
    let partition =
        |index| PartitionProduceData::default().with_index(index).with_records(Some(batch.clone()));
    let topic = TopicProduceData::default()
        .with_name(name(topic))
        .with_partition_data((0..partitions).map(partition).collect());
    ProduceRequest::default()
        .with_acks(acks as i16)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic])
}

/// Without a session. `max_bytes` is for each partition.
pub(crate) fn fetch(topic: &str, partitions: i32, offset: i64, max_bytes: i32) -> FetchRequest {
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(max_bytes)
    };
    let topic = FetchTopic::default()
        .with_topic(name(topic))
        .with_partitions((0..partitions).map(partition).collect());
    FetchRequest::default().with_max_bytes(50 << 20).with_topics(vec![topic])
}

pub(crate) fn list_offsets(topic: &str, partitions: i32, timestamp: i64) -> ListOffsetsRequest {
    let partition = |index| {
        ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp)
    };
    let topic = ListOffsetsTopic::default()
        .with_name(name(topic))
        .with_partitions((0..partitions).map(partition).collect());
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
}

pub(crate) fn metadata<'a>(topics: impl Iterator<Item = &'a str>) -> MetadataRequest {
    let topics = topics.map(|it| MetadataRequestTopic::default().with_name(Some(name(it))));
    MetadataRequest::default().with_topics(Some(topics.collect()))
}

pub(crate) fn describe_configs(topics: &[String]) -> DescribeConfigsRequest {
    let all_keys =
        DescribeConfigsResource::default().with_resource_type(TOPIC).with_configuration_keys(None);
    let resources = topics.iter().map(|it| all_keys.clone().with_resource_name(name(it).0));
    DescribeConfigsRequest::default().with_resources(resources.collect())
}

pub(crate) fn set_config(
    topic: &str,
    key: &'static str,
    value: &'static str,
) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(name(topic).0)
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

fn name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

impl Checked for ProduceRequest {
    const VERSION: i16 = 11;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.responses.iter().flat_map(|it| &it.partition_responses).map(|it| it.error_code)
    }
}

impl Checked for FetchRequest {
    const VERSION: i16 = 12;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code)
    }
}

impl Checked for ListOffsetsRequest {
    const VERSION: i16 = 9;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code)
    }
}

impl Checked for MetadataRequest {
    const VERSION: i16 = 12;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.topics.iter().map(|it| it.error_code)
    }
}

impl Checked for DescribeConfigsRequest {
    const VERSION: i16 = 4;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.results.iter().map(|it| it.error_code)
    }
}

impl Checked for IncrementalAlterConfigsRequest {
    const VERSION: i16 = 1;

    fn error_codes(response: &Self::Response) -> impl Iterator<Item = i16> {
        response.responses.iter().map(|it| it.error_code)
    }
}
