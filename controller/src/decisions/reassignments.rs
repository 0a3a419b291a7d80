//! Reassignment: partitions move to other brokers (pure).
//!
//! A partition keeps its old replicas until the new ones are in sync. Whichever change comes then ends the move: see
//! [`Change`]. Checks and messages are those of Apache Kafka's `ReplicationControlManager.alterPartitionReassignments`.

use cluster::{PartitionInfo, Topic};

use super::{Context, Decision, leaders::Election, partition_change::Change, topics};
use crate::error::{Reason, Refusal};

/// Where the replicas of a partition shall be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    pub topic: String,
    pub index: i32,
    /// The first is the preferred leader. `None` takes back the move that is under way.
    pub replicas: Option<Vec<i32>>,
}

/// Begins or takes back each move on its own. Without `may_change_factor` a partition keeps the number of its replicas.
pub fn alter(
    ctx: &Context<'_>,
    reassignments: &[Reassignment],
    may_change_factor: bool,
) -> Decision<Vec<Result<(), Refusal>>> {
    let mut records = Vec::new();
    let mut alter = |wanted: &Reassignment| {
        let (topic, partition) = find(ctx, wanted)?;
        let change = Change::of(ctx, topic, wanted.index, partition).unclean_if_configured();
        let change = match &wanted.replicas {
            Some(replicas) => begun(change, replicas, may_change_factor)?,
            None => taken_back(change)?,
        };
        records.extend(change.record().map(Into::into));
        Ok(())
    };
    let response = reassignments.iter().map(&mut alter).collect();
    Decision::new(records, response)
}

fn find<'a>(
    ctx: &Context<'a>,
    wanted: &Reassignment,
) -> Result<(&'a Topic, &'a PartitionInfo), Refusal> {
    let unknown = |message| Refusal::new(Reason::UnknownTopicOrPartition, message);
    let Reassignment {
        topic: name, index, ..
    } = wanted;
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

fn begun<'a>(
    change: Change<'a>,
    target: &[i32],
    may_change_factor: bool,
) -> Result<Change<'a>, Refusal> {
    let partition = change.partition;
    topics::check_replicas(change.ctx.image, target)?;
    let factor = partition.factor_after_reassignment();
    if !may_change_factor && factor != target.len() {
        return Err(Refusal::new(
            Reason::InvalidReplicationFactor,
            format!(
                "The replication factor is changed from {factor} to {}",
                target.len()
            ),
        ));
    }
    let mut adding = difference(target, &partition.replicas);
    topics::check_staying(change.ctx.image, &adding)?;
    let mut removing = difference(&partition.replicas, target);
    adding.sort_unstable();
    removing.sort_unstable();
    // A target that adds nothing goes on with what an earlier move adds, as far as it has these replicas too. Others would be
    // added and removed without end.
    if adding.is_empty() {
        adding = change.adding;
        adding.retain(|id| target.contains(id));
    }
    Ok(Change {
        replicas: [target, &removing].concat(),
        adding,
        removing,
        ..change
    })
}

fn taken_back(change: Change<'_>) -> Result<Change<'_>, Refusal> {
    let partition = change.partition;
    if !partition.is_reassigning() {
        return Err(Refusal::bare(Reason::NoReassignmentInProgress));
    }
    let replicas = difference(&partition.replicas, &partition.adding_replicas);
    let mut isr = difference(&partition.isr, &partition.adding_replicas);
    let invalid = |message| Refusal::new(Reason::InvalidReplicaAssignment, message);
    let first = *replicas.first().ok_or_else(|| {
        invalid("Invalid replica assignment: addingReplicas contains all replicas.".to_owned())
    })?;
    if isr.is_empty() {
        if change.election != Election::Unclean {
            return Err(invalid(format!(
                "Unable to revert partition assignment for {}:{} because it would require an unclean leader election.",
                change.topic.name, change.index
            )));
        }
        // Apache Kafka takes the first replica. An eligible one has all committed records.
        let eligible = &partition.eligible_leader_replicas;
        let complete = replicas.iter().find(|id| eligible.contains(id));
        isr.push(complete.copied().unwrap_or(first));
    }
    Ok(Change {
        isr,
        replicas,
        adding: Vec::new(),
        removing: Vec::new(),
        ..change
    })
}

/// Those of `ids` that are not in `others`.
fn difference(ids: &[i32], others: &[i32]) -> Vec<i32> {
    let left = ids.iter().filter(|id| !others.contains(id));
    left.copied().collect()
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
    fn a_leader_that_is_moved_away_gives_the_lead_to_a_new_replica() {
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
    fn another_order_is_there_at_once_and_leads_with_the_next_election() {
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
    fn replicas_become_more_and_fewer() {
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

    /// Otherwise the replica of the first move would be added and removed without end.
    #[test]
    fn a_move_gives_way_to_another_one() {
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

    /// Apache Kafka waits for all that stay, also for those that have nothing to do with the move.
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
    fn a_move_is_taken_back() {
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
    fn who_alone_is_in_sync_is_not_taken_back_unless_the_topic_says_so() {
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
             show orders-0 => leader 1 epoch 2 isr [1]",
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
