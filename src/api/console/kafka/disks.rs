//! The disks of a broker of Apache Kafka, by DescribeLogDirs.

use std::{cmp::Reverse, collections::BTreeMap};

use console::reports::{
    QueryResult,
    status::{APACHE_KAFKA, DirectoryReport, NodeStatus, ReportedSpace, StatusQuery},
    topics::{DiskUsageQuery, TopicLoadQuery, TopicLoadReport, TopicUsage},
};
use kafka_protocol::messages::{
    DescribeLogDirsRequest, describe_log_dirs_response::DescribeLogDirsResult,
};

use super::KafkaBroker;
use crate::api::console::QueryCall;

/// The most topics in the report of [`DiskUsageQuery`].
const LARGEST_MAX: usize = 20;

pub(in crate::api::console) async fn status(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    _: StatusQuery,
) -> QueryResult<NodeStatus> {
    call.describe_cluster()?;
    let directories = kafka.directories().await?.into_iter().map(|it| DirectoryReport {
        path: it.log_dir.to_string(),
        space: (it.error_code == 0).then(|| ReportedSpace {
            total_bytes: size(it.total_bytes),
            usable_bytes: size(it.usable_bytes),
        }),
        log_bytes: (it.topics.iter().flat_map(|it| &it.partitions))
            .map(|it| size(it.partition_size))
            .fold(0, u64::saturating_add),
        is_cordoned: false,
    });
    Ok(NodeStatus {
        version: APACHE_KAFKA.to_owned(),
        directories: directories.collect(),
        ..NodeStatus::default()
    })
}

pub(in crate::api::console) async fn load(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    _: TopicLoadQuery,
) -> QueryResult<TopicLoadReport> {
    let sizes = kafka.sizes(call).await?.into_iter();
    let sizes =
        sizes.map(|(topic, sizes)| (topic, sizes.into_values().fold(0, u64::saturating_add)));
    Ok(TopicLoadReport { sizes: sizes.collect(), ..TopicLoadReport::default() })
}

pub(in crate::api::console) async fn usage(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: DiskUsageQuery,
) -> QueryResult<Vec<TopicUsage>> {
    call.describe_cluster()?;
    let mut sizes = load(kafka, call, TopicLoadQuery).await?.sizes;
    sizes.retain(|(name, size)| 0 < *size && query.topic.as_ref().is_none_or(|it| it == name));
    sizes.sort_by_key(|(_, size)| Reverse(*size));
    let largest = sizes.into_iter().take(LARGEST_MAX);
    Ok(largest
        .map(|(name, size_bytes)| TopicUsage {
            name,
            size_bytes,
            growth: None,
            obstacles: Vec::new(),
        })
        .collect())
}

impl KafkaBroker {
    /// Returns the sizes of the broker's replicas by topic and index, as far as the user may see them.
    pub(super) async fn sizes(
        &self,
        call: QueryCall<'_>,
    ) -> QueryResult<BTreeMap<String, BTreeMap<i32, u64>>> {
        let mut sizes = BTreeMap::<_, BTreeMap<_, _>>::new();
        if call.describe_cluster().is_ok() {
            let topics = self.directories().await?.into_iter().flat_map(|it| it.topics);
            for topic in topics.filter(|it| call.ctx.access.sees_topic(&it.name)) {
                let current = topic.partitions.iter().filter(|it| !it.is_future_key);
                let of_topic = sizes.entry(topic.name.to_string()).or_default();
                of_topic.extend(current.map(|it| (it.partition_index, size(it.partition_size))));
            }
        }
        Ok(sizes)
    }

    async fn directories(&self) -> QueryResult<Vec<DescribeLogDirsResult>> {
        let response = self.call(&DescribeLogDirsRequest::default().with_topics(None)).await?;
        self.check(response.error_code).map(|()| response.results)
    }
}

/// Converts a size. Kafka has -1 for an unknown one, which becomes 0.
fn size(bytes: i64) -> u64 {
    bytes.try_into().unwrap_or(0)
}
