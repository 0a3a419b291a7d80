//! Planned changes of leaders, which lose no record that was acknowledged with `acks=1` (pure).
//!
//! ```text
//! controller   finds that a decision replaces a leader that runs, holds it back, and wakes that broker
//! leader       requests the partitions, holds back their writes with acks=1, and waits until the ISR has the earlier ones
//! leader       reports the partitions as drained
//! controller   decides again, on the newest image
//! ```
//!
//! A controller cannot count on reaching a broker, but every broker follows the metadata log. So a record wakes the broker: it changes
//! nothing in its registration. Brokers without [`FEATURE`] are replaced at once, as in Apache Kafka.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster::ClusterImage;
use protocol::records::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};
use uuid::Uuid;

pub const FEATURE: &str = "sordini.handover";

/// The longest wait for a leader's followers. The leader is then replaced all the same, because it may be the cause of the delay.
pub const TIMEOUT: Duration = Duration::from_millis(1500);

/// Partitions by their topic id and their index.
pub type PartitionIds = BTreeSet<(Uuid, i32)>;

/// The partitions that `records` give another leader, by the broker that must hand them over.
pub(crate) fn needed_by(
    image: &ClusterImage,
    records: &[MetadataRecord],
) -> BTreeMap<i32, PartitionIds> {
    let mut needed: BTreeMap<i32, PartitionIds> = BTreeMap::new();
    for record in records {
        if let MetadataRecord::PartitionChange(change) = record
            && let Some(topic) = image.topic_by_id(change.topic_id)
            && let Some(partition) = topic.partitions.get(&change.partition_id)
            && 0 <= change.leader
            && change.leader != partition.leader
            && let Some(leader) = image.brokers.get(&partition.leader)
            && leader.features.contains_key(FEATURE)
        {
            let partitions = needed.entry(leader.id).or_default();
            partitions.insert((topic.id, change.partition_id));
        }
    }
    needed
}

/// The record that makes a broker request its handovers.
pub(crate) fn wake(image: &ClusterImage, id: i32) -> Option<MetadataRecord> {
    let change = BrokerRegistrationChangeRecord {
        broker_id: id,
        broker_epoch: image.brokers.get(&id)?.epoch,
        ..BrokerRegistrationChangeRecord::default()
    };
    Some(MetadataRecord::BrokerRegistrationChange(change))
}
