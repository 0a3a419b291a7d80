//! Log directories: the assignment of replicas to them, and their failure (pure).
//!
//! A replica in an offline directory cannot be in the ISR and cannot lead. A broker reports the directory of each replica that it has
//! placed, and its remaining directories when one fails (KIP-858).

use std::collections::{BTreeMap, HashMap};

use cluster::{ClusterImage, METADATA_VERSION, UNASSIGNED_DIRECTORY};
use protocol::records::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};
use uuid::Uuid;

use super::{Decision, DecisionContext, brokers, leaders};
use crate::error::ChangeOutcome;

/// The first metadata.version with directory ids, 3.7-IV2.
const METADATA_VERSION_FOR_DIRECTORIES: i16 = 17;

/// The first metadata.version with cordoned directories, 4.3-IV0.
const METADATA_VERSION_FOR_CORDONS: i16 = 30;

/// The directory that holds a broker's replica of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryAssignment {
    pub topic_id: Uuid,
    pub index: i32,
    pub directory: Uuid,
}

/// The directory of a new replica. It is unassigned unless the broker has exactly one: the broker reports its choice later.
pub(super) fn default_directory(image: &ClusterImage, broker: i32) -> Uuid {
    match image.brokers.get(&broker).map(|b| b.log_dirs.as_slice()) {
        Some([only]) => *only,
        _ => UNASSIGNED_DIRECTORY,
    }
}

/// Records the directories of a broker's replicas. An assignment that is already recorded, or whose partition is gone, is ignored.
pub fn assign(
    ctx: &DecisionContext<'_>,
    broker: i32,
    epoch: i64,
    assignments: &[DirectoryAssignment],
) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        brokers::check_epoch(ctx.image, broker, epoch)?;
        let mut by_topic: HashMap<Uuid, BTreeMap<i32, Uuid>> = HashMap::new();
        for assignment in assignments {
            let of_topic = by_topic.entry(assignment.topic_id).or_default();
            of_topic.insert(assignment.index, assignment.directory);
        }
        if has_directory_ids(ctx.image) {
            records.extend(leaders::after_assignment(ctx, broker, &by_topic));
        }
        Ok(())
    })
}

/// Records a directory failure. `online` lists the broker's remaining directories.
pub fn fail(
    ctx: &DecisionContext<'_>,
    broker: i32,
    epoch: i64,
    online: &[Uuid],
) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        let known = brokers::check_epoch(ctx.image, broker, epoch)?;
        if known.log_dirs != online && has_directory_ids(ctx.image) {
            records.extend(leaders::after_directory_failure(ctx, broker, online));
            let change = BrokerRegistrationChangeRecord {
                broker_id: broker,
                broker_epoch: epoch,
                log_dirs: online.to_vec(),
                ..BrokerRegistrationChangeRecord::default()
            };
            records.push(MetadataRecord::BrokerRegistrationChange(change));
        }
        Ok(())
    })
}

/// Replaces the broker's cordoned directories, which take no new partitions (KIP-1066).
pub(crate) fn cordon(
    ctx: &DecisionContext<'_>,
    broker: i32,
    epoch: i64,
    cordoned: &[Uuid],
) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        let known = brokers::check_epoch(ctx.image, broker, epoch)?;
        let is_supported = METADATA_VERSION_FOR_CORDONS <= ctx.image.feature(METADATA_VERSION);
        if known.cordoned() != cordoned && is_supported {
            let change = BrokerRegistrationChangeRecord {
                broker_id: broker,
                broker_epoch: epoch,
                cordoned_log_dirs: Some(cordoned.to_vec()),
                ..BrokerRegistrationChangeRecord::default()
            };
            records.push(MetadataRecord::BrokerRegistrationChange(change));
        }
        Ok(())
    })
}

pub fn has_directory_ids(image: &ClusterImage) -> bool {
    METADATA_VERSION_FOR_DIRECTORIES <= image.feature(METADATA_VERSION)
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    /// Matches what Apache Kafka 4.4.0 did when one of a broker's two directories filled up.
    #[test]
    fn a_partition_in_a_failed_directory_has_no_leader() {
        check(
            "broker 1 dirs=210,211
             create orders 0:1 1:1 => 2x1
             show orders-0 => leader 1 epoch 0 isr [1] in [1]
             place 1 orders-0 210
             place 1 orders-1 211
             show orders-0 => leader 1 epoch 0 isr [1] in [210]
             online 1 211
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1] in [210]
             show orders-1 => leader 1 epoch 0 isr [1] in [211]
             elect preferred orders-0 => PreferredLeaderNotAvailable
             elect unclean orders-0 => EligibleLeadersNotAvailable
             create more 0:1 => 1x1
             show more-0 => leader 1 epoch 0 isr [1] in [211]",
        );
    }

    #[test]
    fn a_replica_that_is_found_in_another_directory_leads_again() {
        check(
            "broker 1 dirs=210,211
             create orders 0:1 => 1x1
             place 1 orders-0 210
             online 1 211
             place 1 orders-0 211
             show orders-0 => leader 1 epoch 2 isr [1] in [211]",
        );
    }

    /// If it led, the other replica would truncate its whole log.
    #[test]
    fn a_replica_on_a_new_disk_is_not_eligible() {
        check(
            "broker 1 dirs=210,211
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             place 1 orders-0 210
             stop 2
             stop 1
             restart 1 dirs=211
             place 1 orders-0 211
             show orders-0 => leader -1 epoch 1 isr [] eligible [2] last [1] in [211, 1002]
             restart 2
             show orders-0 => leader 2 epoch 2 isr [2] in [211, 1002]",
        );
    }

    /// Directory 2 is `LOST_DIRECTORY`, which a broker reports for a log that it cannot open.
    #[test]
    fn replicas_that_cannot_be_opened_are_out_and_the_last_leader_returns() {
        check(
            "broker 1 dirs=210,211
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             place 1 orders-0 2
             show orders-0 => leader 2 epoch 1 isr [2] in [2, 1002]
             place 2 orders-0 2
             place 1 orders-0 210
             show orders-0 => leader -1 epoch 2 isr [] last [2] in [210, 2]
             place 2 orders-0 1002
             show orders-0 => leader 2 epoch 3 isr [2] recovering in [210, 1002]",
        );
    }

    #[test]
    fn a_directory_that_is_missing_at_a_start_has_failed() {
        check(
            "broker 1 dirs=210,211
             create orders 0:1 => 1x1
             place 1 orders-0 210
             restart 1 dirs=211
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1] in [210]
             restart 1 dirs=210,211
             show orders-0 => leader 1 epoch 2 isr [1] in [210]",
        );
    }

    /// The messages are those of Apache Kafka 4.4.0.
    #[test]
    fn a_broker_with_all_directories_cordoned_gets_no_new_partitions() {
        check(
            "broker 1 dirs=210,211
             cordon 1 210
             create one 1 1 => 1x1
             cordon 1 210,211
             create two 1 1 => InvalidReplicationFactor: Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have all their log directories cordoned.
             create two 0:1 => InvalidReplicaAssignment: The manual partition assignment includes broker 1, but all its log directories are cordoned.
             grow one 2 => InvalidReplicationFactor: All brokers are currently fenced, or have all their log directories cordoned.
             broker 2
             create two 1 2 => InvalidReplicationFactor: Unable to replicate the partition 2 time(s): The target replication factor of 2 cannot be reached because only 1 broker(s) are registered or some brokers have all their log directories cordoned.
             create three 1 1 => 1x1
             show three-0 => leader 2 epoch 0 isr [2] in [1002]
             cordon 1 none
             create two 1 2 => 1x2",
        );
    }

    #[test]
    fn another_replica_takes_over_after_a_directory_failure() {
        check(
            "broker 1 dirs=210,211
             broker 2
             create orders 0:1,2 => 1x2
             place 1 orders-0 210
             online 1 211
             show orders-0 => leader 2 epoch 1 isr [2] in [210, 1002]",
        );
    }
}
