//! Planned changes of leaders, which lose no record that was acknowledged with `acks=1` (pure).
//!
//! ```text
//! controller   finds that a decision replaces a leader that runs, holds it back, and wakes that broker
//! leader       requests the list of partitions, holds back their writes with acks=1, and waits until the ISR has the earlier ones
//! leader       reports each partition that is drained
//! controller   decides again, on the newest image
//! ```
//!
//! A partition that is not drained within [`TIMEOUT`] keeps its leader, unless that broker stops.
//!
//! A controller cannot count on reaching a broker, but every broker follows the metadata log. So the controller wakes it with an empty
//! change of its registration. Brokers without [`FEATURE`] are replaced at once, as in Apache Kafka.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster::ClusterImage;
use protocol::records::metadata::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord,
};
use uuid::Uuid;

use super::DecisionContext;
use crate::error::{ChangeRefusal, RefusalCause};

pub const FEATURE: &str = "sordini.handover";

/// The longest wait for a leader's followers. Producers with `acks=1` wait meanwhile.
pub const TIMEOUT: Duration = Duration::from_millis(1500);

/// Partitions by their topic id and their index.
pub type PartitionIds = BTreeSet<(Uuid, i32)>;

/// Partitions by the id of their leader.
pub(crate) type ByLeader = BTreeMap<i32, PartitionIds>;

/// Returns the partitions whose leaders `records` replace, except those that are `drained` already.
pub(crate) fn needed_by(
    image: &ClusterImage,
    records: &[MetadataRecord],
    drained: &ByLeader,
) -> ByLeader {
    let mut needed = ByLeader::new();
    for record in records {
        if let MetadataRecord::PartitionChange(change) = record
            && let Some(leader) = undrained_leader(image, change, drained)
        {
            needed.entry(leader).or_default().insert((change.topic_id, change.partition_id));
        }
    }
    needed
}

/// Whether an optional decision may make this change. Such a decision must not replace a leader that has failed to drain the partition.
pub(crate) fn allows(ctx: &DecisionContext<'_>, change: &PartitionChangeRecord) -> bool {
    ctx.drained.is_none_or(|drained| undrained_leader(ctx.image, change, drained).is_none())
}

/// The refusal of an operator's change that is not [allowed](allows).
pub(super) fn refusal(reason: RefusalCause) -> ChangeRefusal {
    ChangeRefusal::new(
        reason,
        "The leader has not confirmed that all in-sync replicas have the records that it has acknowledged with acks=1. Try again later.",
    )
}

/// The leader that `change` replaces, if it has yet to hand the partition over.
fn undrained_leader(
    image: &ClusterImage,
    change: &PartitionChangeRecord,
    drained: &ByLeader,
) -> Option<i32> {
    let id = (change.topic_id, change.partition_id);
    let leader = image.brokers.get(&image.partition_by_key(id)?.leader)?;
    let is_replaced = 0 <= change.leader && change.leader != leader.id;
    let is_drained = drained.get(&leader.id).is_some_and(|it| it.contains(&id));
    (is_replaced && !is_drained && leader.features.contains_key(FEATURE)).then_some(leader.id)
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
