//! The effects of a client's call, and the reasons to refuse it. A refused call changes nothing.

use std::collections::BTreeSet;

use cluster::ClusterImage;

use crate::{
    BalancerActions, BalancerInput, LEADER_RACKS, MoveReason, ReplicaMove,
    model::ClusterModel,
    obstacles::{BalancerGoal, BlockingCause, Obstacles},
    settings::items,
    state::in_progress,
    status::BalancerCall,
    tasks::{BalancerTasks, Decommission, OwnMove, TaskUpdate, is_decommissioned},
};

/// Refuses a value of `sordini.leader.racks` that names a rack which no registered broker has.
pub fn check_leader_racks(image: &ClusterImage, value: &str) -> Result<(), String> {
    let known: BTreeSet<&str> =
        image.brokers.values().filter_map(|it| it.rack.as_deref()).collect();
    let Some(unknown) = items(value).find(|it| !known.contains(it)) else {
        return Ok(());
    };
    let racks = if known.is_empty() {
        "No broker has broker.rack".to_owned()
    } else {
        format!("The racks are: {}", Vec::from_iter(known).join(", "))
    };
    Err(format!(
        "Invalid value for configuration {LEADER_RACKS}: no broker is in the rack '{unknown}'. {racks}."
    ))
}

/// Applies the call to `tasks`, and returns the actions that make the same change in the metadata.
pub(crate) fn apply(
    input: BalancerInput<'_>,
    call: &BalancerCall,
    tasks: &mut BalancerTasks,
) -> Result<BalancerActions, String> {
    let image = input.image;
    let mut actions = BalancerActions::default();
    let moves = |tasks: &BalancerTasks, is_meant: &dyn Fn(&OwnMove, &[i32]) -> bool| {
        let meant = in_progress(image, tasks).into_iter().filter(|(key, own)| {
            image.partition_by_key(*key).is_some_and(|it| is_meant(own, &it.removing_replicas))
        });
        meant.map(|(key, _)| key).collect()
    };
    match *call {
        BalancerCall::Describe => (),
        BalancerCall::Plan { .. } => tasks.is_balance_requested = true,
        BalancerCall::Execute => {
            tasks.is_balance_requested = true;
            actions.updates.push(TaskUpdate::Balance(true));
        }
        BalancerCall::Cancel => {
            actions.cancel = moves(tasks, &|own, _| own.reason != MoveReason::Decommission);
            let factors = std::mem::take(&mut tasks.factors).into_keys();
            actions.updates.extend(factors.map(|id| TaskUpdate::Factor(id, None)));
            actions.updates.extend(
                std::mem::take(&mut tasks.is_balance_requested)
                    .then_some(TaskUpdate::Balance(false)),
            );
        }
        BalancerCall::Decommission { id, .. } if has_left(image, tasks, id) => (),
        BalancerCall::Decommission { id, .. } => {
            tasks.decommissions.insert(id, Decommission::Draining);
            actions.updates.push(TaskUpdate::Decommission(id, Some(Decommission::Draining)));
        }
        BalancerCall::Recommission { id } => {
            tasks
                .decommissions
                .remove(&id)
                .ok_or_else(|| format!("Broker {id} is not decommissioned."))?;
            actions.cancel = moves(tasks, &|own, removing| {
                own.reason == MoveReason::Decommission && removing == [id]
            });
            actions.updates.push(TaskUpdate::Decommission(id, None));
        }
        BalancerCall::SetFactor { ref topics, factor } => {
            for name in BTreeSet::from_iter(topics) {
                let id = check_factor(input, name, factor)?;
                tasks.factors.insert(id, factor);
                actions.updates.push(TaskUpdate::Factor(id, Some(factor)));
            }
        }
    }
    Ok(actions)
}

/// Refuses a call whose work the plan cannot finish. An operator's reassignment only delays it.
pub(crate) fn check_plan(
    input: BalancerInput<'_>,
    call: &BalancerCall,
    model: &ClusterModel<'_>,
) -> Result<(), String> {
    let sentences = match *call {
        BalancerCall::Decommission { id, .. }
            if is_decommissioned(input.image, id)
                || has_left(input.image, &BalancerTasks::of(input.image), id) =>
        {
            Vec::new()
        }
        BalancerCall::Decommission { id, ignores_racks } => {
            model.position_of(id).ok_or_else(|| unknown_broker(input.image, id))?;
            if !model.brokers.iter().any(|it| it.may_be_target()) {
                return Err(format!("Broker {id} is the last broker that can take replicas."));
            }
            let mut obstacles = model.obstacles.clone();
            if !ignores_racks {
                note_lost_racks(model, id, &mut obstacles);
            }
            // Other decommissions that lack brokers or room count too, because this broker may be the target that they need.
            obstacles.sentences(|goal, cause| match goal {
                BalancerGoal::Decommission(other) => {
                    cause != BlockingCause::Reassigned
                        && (other == id
                            || [BlockingCause::TooFewBrokers, BlockingCause::NoRoom]
                                .contains(&cause))
                }
                _ => false,
            })
        }
        BalancerCall::SetFactor { factor, .. } => model.obstacles.sentences(|goal, cause| {
            goal == BalancerGoal::Factor(factor) && cause != BlockingCause::Reassigned
        }),
        _ => Vec::new(),
    };
    if sentences.is_empty() { Ok(()) } else { Err(sentences.join(" ")) }
}

/// Whether the broker's decommission has finished, and no undeleted partition has brought back a replica on it.
fn has_left(image: &ClusterImage, tasks: &BalancerTasks, id: i32) -> bool {
    matches!(tasks.decommissions.get(&id), Some(Decommission::Done(_)))
        && !image.brokers.contains_key(&id)
        && !image.partitions().any(|it| it.replicas.contains(&id))
}

/// Checks that the topic can have this replication factor, and returns its id.
fn check_factor(input: BalancerInput<'_>, name: &str, factor: usize) -> Result<uuid::Uuid, String> {
    let image = input.image;
    let topic = image.topic(name).ok_or_else(|| format!("Topic '{name}' does not exist."))?;
    let broker_count = image.brokers.keys().filter(|id| !is_decommissioned(image, **id)).count();
    if !(1..=broker_count).contains(&factor) {
        return Err(format!(
            "The replication factor must be between 1 and {broker_count}, the number of brokers that can take replicas."
        ));
    }
    let min_isr = input.settings.min_insync_replicas_of(image, name);
    if factor < min_isr
        && topic.partitions.values().any(|it| factor < it.factor_after_reassignment())
    {
        return Err(format!(
            "Topic '{name}' has min.insync.replicas={min_isr}. With {factor} replica(s), acks=all would wait for fewer than that."
        ));
    }
    Ok(topic.id)
}

/// Notes an obstacle for each partition that the decommission of broker `id` would leave in fewer racks.
fn note_lost_racks(model: &ClusterModel<'_>, id: i32, obstacles: &mut Obstacles) {
    let racks = |ids: &[i32]| {
        let brokers = ids.iter().filter_map(|id| model.position_of(*id));
        brokers.filter_map(|it| model.brokers[it].rack_name).collect::<BTreeSet<_>>().len()
    };
    let is_meant =
        |it: &&ReplicaMove| it.reason == MoveReason::Decommission && it.removed().eq([id]);
    for lost in
        model.moves.iter().filter(is_meant).filter(|it| racks(&it.after) < racks(&it.before))
    {
        obstacles.note_partition(
            BalancerGoal::Decommission(id),
            BlockingCause::FewerRacks,
            &lost.topic,
            lost.index,
        );
    }
}

fn unknown_broker(image: &ClusterImage, id: i32) -> String {
    let ids: Vec<String> = image.brokers.keys().map(i32::to_string).collect();
    format!(
        "Broker {id} is not registered, and has no replicas. The brokers are: {}.",
        ids.join(", ")
    )
}
