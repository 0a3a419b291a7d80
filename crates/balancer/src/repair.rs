//! The goals that a partition or a disk either meets or misses. Each plans the moves that it can, and notes what blocks the others.

use std::cmp::Reverse;

use crate::{
    BalancerSettings, MoveReason,
    directories::{limit_bytes, relief_order, target_bytes},
    model::{ClusterModel, PartitionRole},
    obstacles::{BalancerGoal, BlockingCause},
    status::BrokerState,
};

/// Removes the surplus replicas of topics whose replication factor is lowered. The replicas that stay must be in sync.
pub(crate) fn lower_factors(model: &mut ClusterModel<'_>) {
    for at in 0..model.partitions.len() {
        let Some(factor) =
            model.topic_of(at).factor.filter(|it| *it < model.partitions[at].replicas.len())
        else {
            continue;
        };
        let info = model.partitions[at].info;
        let is_in_sync = |broker: usize| info.isr.contains(&model.brokers[broker].id);
        let mut staying = model.partitions[at].replicas.clone();
        while factor < staying.len() {
            let surplus = staying.iter().copied().max_by_key(|&it| {
                let broker = &model.brokers[it];
                let rack_mates = staying
                    .iter()
                    .filter(|other| model.brokers[**other].rack == broker.rack)
                    .count();
                let counts =
                    (model.topic_of(at).count(PartitionRole::Replica, it), broker.load.replicas);
                (!is_in_sync(it), broker.is_decommissioned, rack_mates, model.rank(at, it), counts)
            });
            staying.retain(|it| Some(*it) != surplus);
        }
        let are_in_sync = staying.iter().all(|it| is_in_sync(*it));
        match check_idle(model, at).and(are_in_sync.ok_or(BlockingCause::OutOfSync)) {
            Ok(()) => model.assign(at, staying, MoveReason::ReplicationFactor),
            Err(cause) => model.block(BalancerGoal::Factor(factor), cause, at),
        }
    }
}

/// Adds the missing replicas of topics whose replication factor is raised.
pub(crate) fn raise_factors(model: &mut ClusterModel<'_>) {
    let lacks = |model: &ClusterModel<'_>, at: usize| {
        model.topic_of(at).factor.filter(|it| model.partitions[at].replicas.len() < *it)
    };
    for at in largest_first(model, |at| lacks(model, at).is_some()) {
        while let Some(factor) = lacks(model, at) {
            match target_in_best_rack(model, at, None) {
                Ok(to) => model.copy(at, None, to, MoveReason::ReplicationFactor),
                Err(cause) => {
                    model.block(BalancerGoal::Factor(factor), cause, at);
                    break;
                }
            }
        }
    }
}

/// Moves all replicas off the decommissioned brokers.
pub(crate) fn empty_decommissioned(model: &mut ClusterModel<'_>) {
    for from in 0..model.brokers.len() {
        if !model.brokers[from].is_decommissioned {
            continue;
        }
        let id = model.brokers[from].id;
        let is_leaving = |at: usize| {
            model.partitions[at].is_reassigned
                && model.partitions[at].info.removing_replicas.contains(&id)
        };
        for at in largest_first(model, is_leaving) {
            model.block(BalancerGoal::Decommission(id), BlockingCause::Reassigned, at);
        }
        for at in replicas_on(model, from) {
            match target_in_best_rack(model, at, Some(from)) {
                Ok(to) => model.copy(at, Some(from), to, MoveReason::Decommission),
                Err(cause) => model.block(BalancerGoal::Decommission(id), cause, at),
            }
        }
    }
}

/// Replaces the replicas on dead brokers. A missing replica is worse than a shared rack, so any target will do.
pub(crate) fn replace_dead(model: &mut ClusterModel<'_>) {
    let members = || model.brokers.iter().filter(|it| !it.is_down() || 0 < it.present.replicas);
    let are_too_many = members().count() < 3 * members().filter(|it| it.is_down()).count();
    for from in 0..model.brokers.len() {
        let broker = &model.brokers[from];
        if broker.state != BrokerState::Dead || broker.is_decommissioned {
            continue;
        }
        let goal = BalancerGoal::Replace(broker.id);
        for at in replicas_on(model, from) {
            let target = if are_too_many {
                Err(BlockingCause::TooManyDead)
            } else {
                best_target(model, at, Some(from), limit_bytes, |_| true).map_or_else(
                    || target_in_best_rack(model, at, Some(from)),
                    |to| check_idle(model, at).map(|()| to),
                )
            };
            match target {
                Ok(to) => model.copy(at, Some(from), to, MoveReason::DeadBroker),
                Err(cause) => model.block(goal, cause, at),
            }
        }
    }
}

/// Moves replicas that share a rack to racks with fewer replicas of their partition.
pub(crate) fn spread_over_racks(model: &mut ClusterModel<'_>) {
    if let Some(id) = model.rackless_id {
        return model.obstacles.note(BalancerGoal::Racks, BlockingCause::NoRack(id));
    }
    let mut racks: Vec<usize> =
        (0..model.brokers.len()).filter(|it| model.brokers[*it].is_target()).collect();
    racks.sort_by_key(|it| model.brokers[*it].rack);
    racks.dedup_by_key(|it| model.brokers[*it].rack);
    for at in 0..model.partitions.len() {
        let partition = &model.partitions[at];
        if !partition.is_healthy || model.topic_of(at).is_excluded {
            continue;
        }
        let crowding = |it: &usize| {
            (model.rack_mates(at, *it, None), model.topic_of(at).count(PartitionRole::Replica, *it))
        };
        let Some(from) = partition.replicas.iter().copied().max_by_key(crowding) else {
            continue;
        };
        let mates = model.rack_mates(at, from, None);
        let is_better = |to: usize| model.rack_mates(at, to, Some(from)) < mates;
        let is_free =
            |to: usize| model.brokers[to].is_target() && !partition.replicas.contains(&to);
        // One broker stands for each rack, so that most partitions need no look at all brokers.
        let has_better_rack = 0 < mates && racks.iter().any(|it| is_better(*it));
        if !has_better_rack || !(0..model.brokers.len()).any(|to| is_free(to) && is_better(to)) {
            continue;
        }
        match best_target(model, at, Some(from), limit_bytes, is_better) {
            Some(to) => model.copy(at, Some(from), to, MoveReason::Racks),
            None => model.block(BalancerGoal::Racks, BlockingCause::NoRoom, at),
        }
    }
}

/// Moves replicas off the brokers whose disks are above `sordini.balancer.disk.max.percent`.
pub(crate) fn relieve_disks(model: &mut ClusterModel<'_>) {
    for from in 0..model.brokers.len() {
        let excess = |model: &ClusterModel<'_>| {
            let broker = &model.brokers[from];
            broker
                .used_bytes()
                .saturating_sub(limit_bytes(broker.space.total_bytes, model.settings))
        };
        let broker = &model.brokers[from];
        if broker.space.total_bytes == 0
            || broker.is_down()
            || broker.is_decommissioned
            || excess(model) == 0
        {
            continue;
        }
        let mut candidates = replicas_on(model, from);
        // A full follower has left the ISR, so the partition need not be healthy.
        candidates.retain(|&at| {
            let partition = &model.partitions[at];
            0 < partition.size_bytes
                && partition.info.has_leader()
                && !partition.info.is_reassigning()
                && !model.topic_of(at).is_excluded
        });
        while let excess @ 1.. = excess(model) {
            // The candidates are sorted, so the best is at the border between those that suffice and those that do not.
            let size = |at: usize| model.partitions[at].size_bytes;
            let border = candidates.partition_point(|at| excess <= size(*at));
            let near = (border.saturating_sub(1)..=border).filter(|it| *it < candidates.len());
            let Some(best) = near.min_by_key(|it| relief_order(size(candidates[*it]), excess))
            else {
                model
                    .obstacles
                    .note(BalancerGoal::DiskLimit(model.brokers[from].id), BlockingCause::NoRoom);
                break;
            };
            let at = candidates.remove(best);
            let keeps_racks =
                |to| model.rack_mates(at, to, Some(from)) <= model.rack_mates(at, from, None);
            if let Some(to) = best_target(model, at, Some(from), target_bytes, keeps_racks) {
                model.copy(at, Some(from), to, MoveReason::DiskLimit);
            }
        }
    }
}

/// Sorts the replicas of each partition by `sordini.leader.racks`. With `may_copy`, a partition without a replica in the first rack gets
/// one.
pub(crate) fn pin_leaders(model: &mut ClusterModel<'_>, may_copy: bool) {
    for at in 0..model.partitions.len() {
        let partition = &model.partitions[at];
        let topic = model.topic_of(at);
        if topic.leader_racks.is_empty()
            || !partition.info.has_leader()
            || partition.info.is_reassigning()
        {
            continue;
        }
        if 0 < model.best_rank(at, None) {
            if may_copy && !topic.is_excluded {
                copy_to_leader_rack(model, at)
            } else {
                model.block(BalancerGoal::LeaderRacks, BlockingCause::NoReplicaInRack, at)
            }
        }
        let replicas = &model.partitions[at].replicas;
        if !replicas.is_sorted_by_key(|it| model.rank(at, *it)) {
            model.assign(at, replicas.clone(), MoveReason::LeaderRacks);
        }
    }
}

/// Elects the first replica that is in sync, if its rack is better than the leader's. With `is_balancing`, it also elects the preferred
/// leaders, by which the balancing has counted.
pub(crate) fn return_leaders(model: &mut ClusterModel<'_>, is_balancing: bool) {
    for at in 0..model.partitions.len() {
        let partition = &model.partitions[at];
        let (Some(leader), Some(first)) = (partition.leader, model.first_in_sync(at)) else {
            continue;
        };
        if first == leader || partition.info.is_reassigning() {
            continue;
        }
        let is_preferred =
            partition.replicas.first() == Some(&first) && !model.brokers[first].is_decommissioned;
        if model.rank(at, first) < model.rank(at, leader) {
            model.assign(at, partition.replicas.clone(), MoveReason::LeaderRacks);
        } else if is_balancing && is_preferred {
            model.assign(at, partition.replicas.clone(), MoveReason::Leaders);
        }
    }
}

fn copy_to_leader_rack(model: &mut ClusterModel<'_>, at: usize) {
    if let Some(id) = model.rackless_id {
        return model.block(BalancerGoal::LeaderRacks, BlockingCause::NoRack(id), at);
    }
    let is_in_rack = |to: usize| model.rank(at, to) == 0;
    let crowding = |it: &usize| {
        (
            model.rack_mates(at, *it, None),
            model.rank(at, *it),
            model.topic_of(at).count(PartitionRole::Replica, *it),
        )
    };
    let from = model.partitions[at].replicas.iter().copied().max_by_key(crowding);
    let in_rack =
        || (0..model.brokers.len()).filter(|it| is_in_rack(*it)).map(|it| &model.brokers[it]);
    let cause = match best_target(model, at, from, target_bytes, is_in_rack) {
        Some(to) if model.partitions[at].is_healthy => {
            return model.copy(at, from, to, MoveReason::LeaderRacks);
        }
        Some(_) => BlockingCause::OutOfSync,
        None if in_rack().any(|it| it.is_target()) => BlockingCause::NoRoom,
        None => in_rack()
            .find(|it| it.may_be_target())
            .map_or(BlockingCause::TooFewBrokers, |it| BlockingCause::Unavailable(it.id, it.state)),
    };
    model.block(BalancerGoal::LeaderRacks, cause, at);
}

/// Returns a target in a rack with as few other replicas as any broker could offer. The move waits for such a broker, and takes no worse
/// rack.
fn target_in_best_rack(
    model: &ClusterModel<'_>,
    at: usize,
    from: Option<usize>,
) -> Result<usize, BlockingCause> {
    let replicas = &model.partitions[at].replicas;
    let possible = || {
        (0..model.brokers.len())
            .filter(|it| model.brokers[*it].may_be_target() && !replicas.contains(it))
    };
    let mates_min = possible()
        .map(|to| model.rack_mates(at, to, from))
        .min()
        .ok_or(BlockingCause::TooFewBrokers)?;
    check_idle(model, at)?;
    let is_in_best_rack = |to: usize| model.rack_mates(at, to, from) == mates_min;
    best_target(model, at, from, limit_bytes, is_in_best_rack).ok_or_else(|| {
        let mut best = possible().filter(|it| is_in_best_rack(*it)).map(|it| &model.brokers[it]);
        best.find(|it| !it.is_target())
            .map_or(BlockingCause::NoRoom, |it| BlockingCause::Unavailable(it.id, it.state))
    })
}

/// Returns the broker that serves the later goals best, among those that fit and are allowed.
fn best_target(
    model: &ClusterModel<'_>,
    at: usize,
    from: Option<usize>,
    used_bytes_max: fn(u64, &BalancerSettings) -> u64,
    is_allowed: impl Fn(usize) -> bool,
) -> Option<usize> {
    let topic = model.topic_of(at);
    let size_bytes = model.partitions[at].size_bytes;
    let best_rank = model.best_rank(at, from);
    let fitting = (0..model.brokers.len())
        .filter(|to| model.fits(at, *to, used_bytes_max) && is_allowed(*to));
    fitting.min_by_key(|&to| {
        let broker = &model.brokers[to];
        // The disk share is ignored for an empty partition. It would not change, so all such partitions would go to one broker.
        let share = (size_bytes != 0).then(|| {
            (u128::from(broker.load.size_bytes) << 64) / u128::from(broker.space.total_bytes.max(1))
        });
        let racks = (model.rack_mates(at, to, from), model.rank(at, to).min(best_rank));
        (racks, topic.count(PartitionRole::Replica, to), share, broker.load.replicas)
    })
}

/// Checks that the balancer can start a move of the partition, now or when its current move has ended.
fn check_idle(model: &ClusterModel<'_>, at: usize) -> Result<(), BlockingCause> {
    match &model.partitions[at] {
        partition if !partition.info.has_leader() => Err(BlockingCause::NoLeader),
        partition if partition.is_reassigned => Err(BlockingCause::Reassigned),
        _ => Ok(()),
    }
}

fn replicas_on(model: &ClusterModel<'_>, broker: usize) -> Vec<usize> {
    largest_first(model, |at| model.partitions[at].replicas.contains(&broker))
}

/// Returns the partitions that `is_meant` accepts, largest first, so that large ones are placed while there is most room.
fn largest_first(model: &ClusterModel<'_>, is_meant: impl Fn(usize) -> bool) -> Vec<usize> {
    let mut meant: Vec<usize> = (0..model.partitions.len()).filter(|at| is_meant(*at)).collect();
    meant.sort_by_key(|at| Reverse(model.partitions[*at].size_bytes));
    meant
}
