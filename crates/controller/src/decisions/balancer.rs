//! Carries out the actions of the [`balancer`] (pure).
//!
//! The balancer plans on an image that may be older than the decision's. Each action is therefore checked again, and dropped if the cluster
//! has changed under it. The next round plans anew.
//!
//! No action takes a partition's leader away, elects uncleanly, or leaves fewer in-sync replicas than the partition had, unless its
//! replication factor is lowered.

use balancer::{
    BalancerActions, ReplicaMove,
    tasks::{self, Decommission, OwnMove, TaskUpdate},
};
use cluster::PartitionKey;
use protocol::records::metadata::MetadataRecord;

use super::{
    Decision, DecisionContext, brokers, disks, handovers, partition_change::PartitionChange,
    topic_policy::TopicPolicy,
};
use crate::error::ChangeOutcome;

/// Decides the records for the balancer's actions, and returns the actions that are carried out. `reports` are the brokers' disk reports.
///
/// Only an operator's new replication factor can be refused. The moves toward a factor that was accepted go on under any later limit.
pub(crate) fn decide(
    ctx: &DecisionContext<'_>,
    mut actions: BalancerActions,
    reports: &disks::DiskReports,
) -> Decision<ChangeOutcome<BalancerActions>> {
    if let Err(refusal) = check_factors(ctx, &actions.updates) {
        return Decision::refused(Err(refusal));
    }
    // The updates come first, because a partition's next move may replace the move marker that they remove.
    let mut records: Vec<MetadataRecord> = actions.updates.iter().map(record_of).collect();
    let mut keep =
        |decided: Option<Vec<MetadataRecord>>| decided.map(|it| records.extend(it)).is_some();
    actions.cancel.retain(|key| keep(cancel(ctx, *key)));
    actions.start.retain(|planned| keep(start(ctx, planned, reports)));
    actions.unregister.retain(|id| keep(unregister(ctx, *id)));
    Decision::accepted(records, actions)
}

fn check_factors(ctx: &DecisionContext<'_>, updates: &[TaskUpdate]) -> ChangeOutcome {
    let policy = TopicPolicy::of(ctx);
    for update in updates {
        if let TaskUpdate::Factor(id, Some(factor)) = update
            && let Some(topic) = ctx.image.topic_by_id(*id)
        {
            let mut partitions = topic.partitions.values();
            partitions.try_for_each(|it| policy.check_factor(&topic.name, it, *factor))?;
        }
    }
    Ok(())
}

fn start(
    ctx: &DecisionContext<'_>,
    planned: &ReplicaMove,
    reports: &disks::DiskReports,
) -> Option<Vec<MetadataRecord>> {
    let change = change_of(ctx, planned.key()).filter(|it| it.partition.has_leader())?;
    let partition = change.partition;
    let is_as_planned = partition.partition_epoch == planned.partition_epoch
        && partition.replicas == planned.before;
    if !is_as_planned || partition.is_reassigning() {
        return None;
    }
    let removing: Vec<i32> = planned.removed().collect();
    let may_lead = |id: &i32| {
        change.may_lead(*id)
            && (*id == partition.leader || disks::may_take_lead(reports, &change, *id))
    };
    let chosen = match planned.added() {
        Some(target) if is_target(ctx, target) => None,
        Some(_) => return None,
        None if !removing.is_empty()
            && !planned
                .after
                .iter()
                .all(|id| partition.isr.contains(id) && change.may_lead(*id)) =>
        {
            return None;
        }
        // The replicas are sorted by `sordini.leader.racks`, so the first one that may lead is in the best available rack.
        None => planned.after.iter().copied().find(may_lead),
    };
    let change = PartitionChange {
        replicas: [&planned.after[..], &removing].concat(),
        adding: planned.added().into_iter().collect(),
        removing,
        chosen,
        ..change
    };
    let marker =
        OwnMove::of(planned).map(|own| record_of(&TaskUpdate::Move(planned.key(), Some(own))));
    let record = change.record().filter(|it| handovers::allows(ctx, it))?;
    Some([record.into()].into_iter().chain(marker).collect())
}

/// Cancels a move that the balancer started, and restores the old replica order. A partition without a leader stays so. A target that has
/// all committed records is never removed.
fn cancel(ctx: &DecisionContext<'_>, key: PartitionKey) -> Option<Vec<MetadataRecord>> {
    let own = tasks::own_move(ctx.image, key)?;
    let change = change_of(ctx, key)?;
    if [&change.isr, &change.eligible, &change.last_known].iter().any(|it| it.contains(&own.target))
    {
        return None;
    }
    let change = PartitionChange {
        replicas: own.before,
        adding: Vec::new(),
        removing: Vec::new(),
        ..change
    };
    let record = change.record().filter(|it| handovers::allows(ctx, it))?;
    Some(vec![record.into(), record_of(&TaskUpdate::Move(key, None))])
}

fn unregister(ctx: &DecisionContext<'_>, id: i32) -> Option<Vec<MetadataRecord>> {
    let image = ctx.image;
    let broker = image.brokers.get(&id).filter(|it| it.fenced)?;
    if !tasks::is_decommissioned(image, id)
        || image.partitions().any(|it| it.replicas.contains(&id))
    {
        return None;
    }
    let (mut records, response) = brokers::unregister(ctx, id).into_parts();
    records.push(record_of(&TaskUpdate::Decommission(
        id,
        Some(Decommission::Done(broker.log_dirs.clone())),
    )));
    response.ok().map(|()| records)
}

/// Begins a change of the partition, or returns `None` if the partition is gone.
fn change_of<'a>(
    ctx: &'a DecisionContext<'a>,
    (topic_id, index): PartitionKey,
) -> Option<PartitionChange<'a>> {
    let topic = ctx.image.topic_by_id(topic_id)?;
    let partition = topic.partitions.get(&index)?;
    Some(PartitionChange::of(ctx, topic, index, partition))
}

fn is_target(ctx: &DecisionContext<'_>, id: i32) -> bool {
    let broker = ctx.image.brokers.get(&id);
    broker.is_some_and(|it| it.is_active() && !it.is_cordoned())
        && !tasks::is_decommissioned(ctx.image, id)
}

fn record_of(update: &TaskUpdate) -> MetadataRecord {
    update.record().into()
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn a_move_without_a_leader_is_cancelled_and_the_old_replica_leads_when_it_returns() {
        check(
            "broker 1
             broker 2
             create orders 0:1 => 1x1
             balancer orders-0 2
             fence 1
             replicas orders-0 => [2, 1]
             balancer orders-0 cancel
             replicas orders-0 => [1]
             leader orders-0 => -1
             unfence 1
             leader orders-0 => 1
             unclean => 0",
        );
    }

    #[test]
    fn the_first_replica_that_is_in_sync_is_elected() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:3,1,2 => 1x3
             fence 1
             balancer orders-0 1,2,3
             leader orders-0 => 2
             balancer orders-0 1,2,3 => dropped",
        );
    }
}
