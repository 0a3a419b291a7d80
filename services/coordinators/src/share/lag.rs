//! The lag of a share group. The share coordinator has the group's position, and the partition's leader has the log's offsets.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use coordinator::share::request::StateSummary;
use host::{
    Host,
    leader::{EARLIEST, LATEST},
    router::Route,
};
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, TopicName,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use replication::partition::Partition;
use tokio::{task::JoinSet, time::timeout};

use super::session::TopicIdPartition;

/// The timeout for other brokers. A scrape of metrics waits for them.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The offsets that consumers can read, by partition.
pub type Extents = HashMap<TopicIdPartition, Range<i64>>;

/// Returns the number of records in `extent` that the group has not finished, or `None` if the group has not begun.
pub fn lag(position: StateSummary, extent: &Range<i64>) -> Option<i64> {
    let count = i64::from(position.delivery_complete_count);
    let finished = position.start_offset.saturating_add(count);
    let is_known = 0 <= position.start_offset && 0 <= count;
    // Retention may have passed the stored position.
    is_known.then(|| (extent.end - finished.max(extent.start)).max(0))
}

/// Returns the readable offsets of this broker's replica.
pub fn extent(partition: &Partition) -> Range<i64> {
    partition.log().start_offset()..partition.high_watermark()
}

/// Returns the readable offsets on the leaders. A partition whose leader does not respond within `wait` is left out.
pub async fn extents(
    host: &Arc<Host>,
    places: BTreeSet<TopicIdPartition>,
    wait: Duration,
) -> Extents {
    let image = host.image();
    let mut extents = Extents::new();
    let mut remote: BTreeMap<i32, Vec<TopicIdPartition>> = BTreeMap::new();
    for place in places {
        let Some(topic) = image.topic_by_id(place.topic_id) else {
            continue;
        };
        match topic.partitions.get(&place.index).map(|it| it.leader) {
            Some(leader) if leader == host.node_id() => {
                let partition = host.partition(&topic.name, place.index).ok();
                extents.extend(partition.map(|it| (place, extent(&it))));
            }
            Some(leader) => remote.entry(leader).or_default().push(place),
            None => (),
        }
    }
    let mut requests = JoinSet::new();
    for (leader, places) in remote {
        requests.spawn(timeout(wait, call(Arc::clone(host), leader, places)));
    }
    while let Some(response) = requests.join_next().await {
        if let Ok(Ok(Some(found))) = response {
            extents.extend(found);
        }
    }
    extents
}

async fn call(host: Arc<Host>, leader: i32, places: Vec<TopicIdPartition>) -> Option<Extents> {
    let starts = list_offsets(&host, leader, &places, EARLIEST).await?;
    let ends = list_offsets(&host, leader, &places, LATEST).await?;
    let extent = |(place, start)| Some((place, start..*ends.get(&place)?));
    Some(starts.into_iter().filter_map(extent).collect())
}

async fn list_offsets(
    host: &Host,
    leader: i32,
    places: &[TopicIdPartition],
    timestamp: i64,
) -> Option<HashMap<TopicIdPartition, i64>> {
    let image = host.image();
    let by_topic = places.chunk_by(|a, b| a.topic_id == b.topic_id);
    let topics = by_topic.filter_map(|places| {
        let name = &image.topic_by_id(places.first()?.topic_id)?.name;
        let partitions = places.iter().map(|place| {
            ListOffsetsPartition::default()
                .with_partition_index(place.index)
                .with_timestamp(timestamp)
        });
        let topic = ListOffsetsTopic::default().with_name(TopicName(name.to_string().into()));
        Some(topic.with_partitions(partitions.collect()))
    });
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let response = host.router().call(Route::Broker(leader), &request).await;
    let mut offsets = HashMap::new();
    for topic in response.ok()?.topics {
        let topic_id = image.topic(&topic.name)?.id;
        for found in topic.partitions.iter().filter(|it| it.error_code == 0) {
            let index = found.partition_index;
            offsets.insert(TopicIdPartition { topic_id, index }, found.offset);
        }
    }
    Some(offsets)
}
