//! Partition reassignment (pure).
//!
//! A partition keeps its old replicas until the new ones are in the ISR. The change that finds them there completes the reassignment: see
//! [`PartitionChange`]. Checks and messages are those of Apache Kafka's `ReplicationControlManager.alterPartitionReassignments`.

use cluster::{PartitionInfo, Topic};

use super::{
    Decision, DecisionContext, handovers,
    leaders::ElectionType,
    partition_change::{PartitionChange, difference},
    topic_policy::TopicPolicy,
    topics,
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The target replicas of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    pub topic: String,
    pub index: i32,
    /// The new replicas, with the preferred leader first. `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<i32>>,
}

/// Starts or cancels each reassignment independently. Without `may_change_factor`, a change of the replication factor is refused.
pub fn alter(
    ctx: &DecisionContext<'_>,
    reassignments: &[Reassignment],
    may_change_factor: bool,
) -> Decision<Vec<ChangeOutcome>> {
    let policy = TopicPolicy::of(ctx);
    let mut records = Vec::new();
    let mut alter = |reassignment: &Reassignment| {
        let (topic, partition) = find(ctx, reassignment)?;
        let change =
            PartitionChange::of(ctx, topic, reassignment.index, partition).unclean_if_configured();
        let change = match &reassignment.replicas {
            Some(replicas) => start(change, replicas, may_change_factor, &policy)?,
            None => cancel(change)?,
        };
        let record = change.record();
        if record.as_ref().is_some_and(|it| !handovers::allows(ctx, it)) {
            return Err(handovers::refusal(RefusalCause::EligibleLeadersNotAvailable));
        }
        records.extend(record.map(Into::into));
        Ok(())
    };
    let response = reassignments.iter().map(&mut alter).collect();
    Decision::new(records, response)
}

fn find<'a>(
    ctx: &DecisionContext<'a>,
    reassignment: &Reassignment,
) -> ChangeOutcome<(&'a Topic, &'a PartitionInfo)> {
    let unknown = |message| ChangeRefusal::new(RefusalCause::UnknownTopicOrPartition, message);
    let Reassignment { topic: name, index, .. } = reassignment;
    let topic = ctx
        .image
        .topic(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let partition = topic
        .partitions
        .get(index)
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    Ok((topic, partition))
}

fn start<'a>(
    change: PartitionChange<'a>,
    target: &[i32],
    may_change_factor: bool,
    policy: &TopicPolicy,
) -> ChangeOutcome<PartitionChange<'a>> {
    let partition = change.partition;
    topics::check_replicas(change.ctx.image, target)?;
    let factor = partition.factor_after_reassignment();
    if !may_change_factor && factor != target.len() {
        let why = format!("The replication factor is changed from {factor} to {}", target.len());
        return Err(ChangeRefusal::new(RefusalCause::InvalidReplicationFactor, why));
    }
    let mut adding = Vec::from_iter(difference(target, &partition.replicas));
    topics::check_not_decommissioned(change.ctx.image, &adding)?;
    policy.check_factor(&change.topic.name, partition, target.len())?;
    let mut removing = Vec::from_iter(difference(&partition.replicas, target));
    adding.sort_unstable();
    removing.sort_unstable();
    // A target that adds no replica keeps those additions of an earlier reassignment that it contains. Any others would be both added and
    // removed, and the reassignment would never complete.
    if adding.is_empty() {
        adding = change.adding;
        adding.retain(|id| target.contains(id));
    }
    Ok(PartitionChange { replicas: [target, &removing].concat(), adding, removing, ..change })
}

fn cancel(change: PartitionChange<'_>) -> ChangeOutcome<PartitionChange<'_>> {
    let partition = change.partition;
    if !partition.is_reassigning() {
        return Err(ChangeRefusal::bare(RefusalCause::NoReassignmentInProgress));
    }
    let replicas = Vec::from_iter(difference(&partition.replicas, &partition.adding_replicas));
    let isr = Vec::from_iter(difference(&partition.isr, &partition.adding_replicas));
    if replicas.is_empty() {
        return Err(topics::invalid_assignment(
            "Invalid replica assignment: addingReplicas contains all replicas.",
        ));
    }
    // An empty ISR needs an election, which prefers an eligible replica and is counted if unclean. Apache Kafka takes the first replica.
    if isr.is_empty() && change.election != ElectionType::Unclean {
        return Err(topics::invalid_assignment(format!(
            "Unable to revert partition assignment for {}:{} because it would require an unclean leader election.",
            change.topic.name, change.index
        )));
    }
    Ok(PartitionChange { isr, replicas, adding: Vec::new(), removing: Vec::new(), ..change })
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn a_partition_moves_when_the_new_replicas_are_in_sync() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1,2 => 1x2
             move orders-0 1,3
             show orders-0 => leader 1 epoch 0 isr [1, 2] replicas [1, 3, 2] adding [3] removing [2]
             isr 1 orders-0 1,2,3 => leader 1 epoch 1 isr [1, 3]
             replicas orders-0 => [1, 3]",
        );
    }

    #[test]
    fn a_new_replica_takes_over_from_a_leader_that_is_removed() {
        check(
            "broker 1
             broker 2
             create orders 0:1 => 1x1
             move orders-0 2
             show orders-0 => leader 1 epoch 0 isr [1] replicas [2, 1] adding [2] removing [1]
             isr 1 orders-0 1,2 => NewLeaderElected
             show orders-0 => leader 2 epoch 1 isr [2]
             replicas orders-0 => [2]",
        );
    }

    #[test]
    fn a_reordering_completes_at_once_and_decides_the_next_preferred_election() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             move orders-0 2,1
             show orders-0 => leader 1 epoch 0 isr [1, 2]
             replicas orders-0 => [2, 1]
             elect preferred orders-0
             show orders-0 => leader 2 epoch 1 isr [1, 2]",
        );
    }

    #[test]
    fn the_replication_factor_grows_and_shrinks() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1 => 1x1
             move orders-0 1,2,3
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2] replicas [1, 2, 3] adding [2, 3]
             isr 1 orders-0 1,2,3 => leader 1 epoch 0 isr [1, 2, 3]
             move orders-0 1
             show orders-0 => leader 1 epoch 1 isr [1]
             replicas orders-0 => [1]
             move orders-0 1,2 fixed => InvalidReplicationFactor: The replication factor is changed from 1 to 2",
        );
    }

    /// Otherwise the new replica of the first reassignment would be both added and removed forever.
    #[test]
    fn a_reassignment_replaces_the_one_in_progress() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1,2 => 1x2
             move orders-0 1,3
             move orders-0 1,2
             show orders-0 => leader 1 epoch 1 isr [1, 2]
             replicas orders-0 => [1, 2]
             move orders-0 1,3
             move orders-0 1,2,3
             show orders-0 => leader 1 epoch 1 isr [1, 2] replicas [1, 2, 3] adding [3]",
        );
    }

    /// Apache Kafka waits for all remaining replicas, even those that the reassignment does not touch.
    #[test]
    fn fewer_replicas_must_all_be_in_sync() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1,2,3 => 1x3
             fence 2
             move orders-0 1,2
             show orders-0 => leader 1 epoch 0 isr [1, 3] replicas [1, 2, 3] removing [3]
             unfence 2
             isr 1 orders-0 1,2,3 => leader 1 epoch 1 isr [1, 2]",
        );
    }

    #[test]
    fn a_reassignment_is_cancelled() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:2,1 => 1x2
             move orders-0 cancel => NoReassignmentInProgress
             move orders-0 1,3
             move orders-0 cancel
             show orders-0 => leader 2 epoch 1 isr [2, 1]
             replicas orders-0 => [1, 2]",
        );
    }

    #[test]
    fn a_cancellation_that_empties_the_isr_needs_unclean_elections() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1 => 1x1
             move orders-0 2,3
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2] replicas [2, 3, 1] adding [2, 3] removing [1]
             fence 1
             show orders-0 => leader 2 epoch 1 isr [2] replicas [2, 3, 1] adding [2, 3] removing [1]
             move orders-0 cancel => InvalidReplicaAssignment: Unable to revert partition assignment for orders:0 because it would require an unclean leader election.
             unfence 1
             set topic:orders unclean.leader.election.enable=true
             move orders-0 cancel
             show orders-0 => leader 1 epoch 2 isr [1] recovering
             unclean => 1",
        );
    }

    #[test]
    fn a_move_needs_a_partition_and_brokers() {
        check(
            "broker 1
             create orders 0:1 => 1x1
             move none-0 1 => UnknownTopicOrPartition: Unable to find a topic named none.
             move orders-1 1 => UnknownTopicOrPartition: Unable to find partition orders:1.
             move orders-0 2 => InvalidReplicaAssignment: The manual partition assignment includes broker 2, but no such broker is registered.
             move orders-0 1,1 => InvalidReplicaAssignment: The manual partition assignment includes the broker 1 more than once.",
        );
    }
}
