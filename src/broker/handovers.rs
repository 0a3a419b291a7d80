//! The task that drains this broker's partitions before a planned [change of their leader](controller::decisions::handovers).
//!
//! Producers with `acks=1` wait meanwhile, so each step has a timeout. After any failure the partitions take writes again.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use cluster::ClusterImage;
use controller::decisions::handovers::{PartitionIds, TIMEOUT};
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerId,
    alter_partition_request::{PartitionData, TopicData},
};
use protocol::extensions::tag;
use replication::partition::handover::Handover;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::Broker;

/// No event signals a follower's progress while the high watermark stands still, so a drain polls at this interval.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// A drain that is not complete after this time is reported in part, so that one slow partition does not keep the others here.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout of each request about handovers. The controller may wait for other leaders before it decides, and must then commit the
/// decision.
const DECISION_TIMEOUT: Duration = TIMEOUT.saturating_mul(2);

/// The partitions that the controller is about to take from this broker.
struct PendingHandovers {
    partitions: PartitionIds,
    /// The metadata up to this offset has the new leaders of all other partitions that were handed over.
    metadata_offset: i64,
}

/// Requests this broker's handovers from the controller whenever a metadata record has touched its registration. Runs for as long as it is
/// polled.
pub(crate) async fn run(broker: &Broker) {
    let registration = |image: &ClusterImage| image.brokers.get(&broker.node_id()).cloned();
    let mut images = broker.router().watch_image();
    let mut known = registration(&images.borrow_and_update());
    while images.changed().await.is_ok() {
        let current = registration(&images.borrow_and_update());
        // The record changes no field, but its replay copies the registration.
        let is_touched = known.as_ref().map(Arc::as_ptr) != current.as_ref().map(Arc::as_ptr);
        known = current;
        if is_touched {
            hand_over(broker).await;
        }
    }
}

/// Returns the offset of the active controller's metadata, which it adds to its response to any report. Apache Kafka's does not.
pub(super) async fn controller_offset(broker: &Broker) -> Option<i64> {
    Some(report_drained(broker, &PartitionIds::new()).await?.metadata_offset)
}

/// Holds and drains the partitions that the controller names, until it names none.
async fn hand_over(broker: &Broker) {
    let mut handovers: BTreeMap<(Uuid, i32), Handover> = BTreeMap::new();
    let mut drained = PartitionIds::new();
    while let Ok(Some(pending)) = timeout(DECISION_TIMEOUT, report_drained(broker, &drained)).await
    {
        if handovers.keys().any(|id| !pending.partitions.contains(id)) {
            // A write that went ahead now would be acknowledged by a leader that has been replaced.
            let applied = broker.partitions().wait_for_metadata_offset(pending.metadata_offset);
            let _ = timeout(TIMEOUT, applied).await;
            handovers.retain(|id, _| pending.partitions.contains(id));
        }
        if pending.partitions.is_empty() {
            return;
        }
        for &(topic_id, index) in &pending.partitions {
            if let Entry::Vacant(entry) = handovers.entry((topic_id, index))
                && let Some(topic) = broker.partitions().topic_by_id(topic_id)
                && let Ok(partition) = topic.get(index)
            {
                entry.insert(Handover::begin(partition));
            }
        }
        let _ = timeout(REPORT_INTERVAL, drain(Vec::from_iter(handovers.values()))).await;
        drained = pending.partitions;
        drained.retain(|id| handovers.get(id).is_none_or(Handover::is_drained));
    }
}

async fn drain(mut handovers: Vec<&Handover>) {
    loop {
        handovers.retain(|handover| !handover.is_drained());
        if handovers.is_empty() {
            return;
        }
        sleep(DRAIN_CHECK_INTERVAL).await;
    }
}

/// Reports the drained partitions, and returns those that the controller still wants to take. Returns `None` if no controller responds, or
/// if the controller does not support handovers.
async fn report_drained(broker: &Broker, drained: &PartitionIds) -> Option<PendingHandovers> {
    let topics = drained.iter().map(|&(topic_id, index)| {
        let partition = PartitionData::default().with_partition_index(index);
        TopicData::default().with_topic_id(topic_id).with_partitions(vec![partition])
    });
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(broker.node_id()))
        .with_broker_epoch(broker.epoch())
        .with_topics(topics.collect())
        .with_unknown_tagged_field(tag::HANDOVER, Bytes::new());
    let response = broker.link().call(request).await.ok()?;
    let offset = response.unknown_tagged_fields.get(&tag::HANDOVER)?;
    let partitions = response.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        indexes.map(|index| (topic.topic_id, index))
    });
    Some(PendingHandovers {
        partitions: partitions.collect(),
        metadata_offset: i64::from_be_bytes(*offset.first_chunk()?),
    })
}
