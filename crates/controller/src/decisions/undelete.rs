//! The last step of an [undelete](self::plan): the records that create a deleted topic again (pure).
//!
//! They are ordinary records with the topic's old id. All epochs continue from the old ones, so replicas and clients notice only a leader
//! election. A reassignment in progress is cancelled. A replica on a broker that is no longer registered moves to another broker.

pub mod plan;

use balancer::tasks::is_decommissioned;
use cluster::{
    ClusterImage, ConfigResource, EndedTransaction, RegisteredBroker, TopicUndelete,
    settings::TopicLimits,
};
use protocol::records::metadata::{MetadataRecord, PartitionRecord, TopicRecord};

use self::plan::{CopyHolder, LastState, TopicDeletion, UndeletePlan};
use super::{Decision, directories, topic_policy::TopicPolicy, topics};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// Creates the deleted topic again. A plan that was already applied succeeds again, and writes nothing.
pub fn decide(
    image: &ClusterImage,
    static_limits: TopicLimits,
    plan: &UndeletePlan,
    now: i64,
) -> Decision<ChangeOutcome> {
    let deletion = &plan.deletion;
    let is_undeleted =
        image.undeleted(deletion.topic_id).is_some_and(|it| it.offset == deletion.offset);
    if is_undeleted && image.topic_by_id(deletion.topic_id).is_some() {
        return Decision::accepted(Vec::new(), ());
    }
    Decision::all_or_nothing(|written| {
        check(image, deletion)?;
        *written = records(image, plan, now)?;
        // The limits are checked only now that the brokers hold their copies, so that an operator has time to change a limit.
        TopicPolicy::new(image, static_limits).admit(&deletion.topic, written)
    })
}

/// Checks that the current metadata allows the topic to be undeleted.
pub fn check(image: &ClusterImage, deletion: &TopicDeletion) -> ChangeOutcome {
    let name = &deletion.topic;
    if let Some(why) = topics::why_invalid(name) {
        let why = format!("Topic name is invalid: {why}");
        return Err(ChangeRefusal::new(RefusalCause::InvalidTopic, why));
    }
    if is_outdated(image, deletion) {
        let why = format!("Topic '{name}' has been undeleted since this deletion.");
        return Err(ChangeRefusal::new(RefusalCause::UnknownTopicId, why));
    }
    if image.topic(name).is_some() {
        let why = format!(
            "The name is taken: a new topic '{name}' exists, which a client may have created automatically. Stop its clients, save the \
             records that you need from it, and delete it first."
        );
        return Err(ChangeRefusal::new(RefusalCause::TopicAlreadyExists, why));
    }
    if let Some(why) = topics::why_directories_collide(image, [], name) {
        return Err(ChangeRefusal::new(RefusalCause::TopicAlreadyExists, why));
    }
    if image.colliding_topic(name).is_some() {
        let why = "The name is taken: it differs from that of another topic only by '.' and '_'.";
        return Err(ChangeRefusal::new(RefusalCause::TopicAlreadyExists, why));
    }
    Ok(())
}

/// Whether the topic has been undeleted since this deletion. If so, the copies from this deletion may lack records.
pub fn is_outdated(image: &ClusterImage, deletion: &TopicDeletion) -> bool {
    let id = deletion.topic_id;
    image.topic_by_id(id).is_some()
        || image.undeleted(id).is_some_and(|it| deletion.offset <= it.offset)
        || image.removal(id).is_some_and(|it| deletion.offset < it.offset)
}

fn records(
    image: &ClusterImage,
    plan: &UndeletePlan,
    now: i64,
) -> ChangeOutcome<Vec<MetadataRecord>> {
    let retriable = |why: String| {
        let why = format!("{why} Nothing was changed: try again.");
        ChangeRefusal::new(RefusalCause::RequestTimedOut, why)
    };
    if plan.deadline < now {
        return Err(retriable(
            "The undelete took too long, and the brokers may have removed their copies.".to_owned(),
        ));
    }
    let TopicDeletion { topic, topic_id, .. } = &plan.deletion;
    let mark = TopicUndelete {
        offset: plan.deletion.offset,
        partition_count: i32::try_from(plan.deletion.partitions.len()).unwrap_or(i32::MAX),
    };
    let endings = plan.endings.iter().map(|it| {
        let ended = EndedTransaction {
            producer_id: it.transaction.producer_id,
            first_offset: it.transaction.first_offset,
            is_committed: it.is_committed,
        };
        ended.record(*topic_id, it.index)
    });
    let partial = plan.partial.iter().map(|it| TopicUndelete::partial_record(*topic_id, *it));
    let marks = image.partition_mark_removals(*topic_id).chain(endings).chain(partial);
    let mut records =
        Vec::from_iter(marks.chain([mark.record(*topic_id)]).map(MetadataRecord::Config));
    records.push(MetadataRecord::Topic(TopicRecord { name: topic.clone(), topic_id: *topic_id }));
    for (name, value) in &plan.deletion.configs {
        records.push(ConfigResource::topic(topic).record(name, Some(value.clone())).into());
    }
    for (index, state) in &plan.deletion.partitions {
        let isr = plan.isrs.get(index).map_or(&[][..], Vec::as_slice);
        if (isr.is_empty() && !plan.partial.contains(index))
            || isr.iter().any(|it| !state.replicas.contains(&it.broker_id))
        {
            return Err(ChangeRefusal::invalid_request(format!(
                "Partition {index} has no valid ISR."
            )));
        }
        let has_left = |holder: &&CopyHolder| {
            let broker = image.brokers.get(&holder.broker_id);
            !broker.is_some_and(|it| it.is_active() && it.epoch == holder.broker_epoch)
        };
        if let Some(CopyHolder { broker_id, .. }) = isr.iter().find(has_left) {
            return Err(retriable(format!(
                "Broker {broker_id} has stopped or restarted meanwhile."
            )));
        }
        records.push(MetadataRecord::Partition(PartitionRecord {
            partition_id: *index,
            topic_id: *topic_id,
            ..partition(image, *index, state, isr)?
        }));
    }
    Ok(records)
}

/// Returns the record of a restored partition. If `isr` is empty, the first replica on an active broker leads, with an empty log.
fn partition(
    image: &ClusterImage,
    index: i32,
    state: &LastState,
    isr: &[CopyHolder],
) -> ChangeOutcome<PartitionRecord> {
    let holder = |id: i32| isr.iter().find(|it| it.broker_id == id);
    let mut replicas = state.replicas.clone();
    replicas.retain(|id| !state.adding_replicas.contains(id) || holder(*id).is_some());
    let count = replicas.len();
    replicas.retain(|id| image.brokers.contains_key(id));
    while replicas.len() < count
        && let Some(id) = replacement(image, index, &replicas)
    {
        replicas.push(id);
    }
    let mut ids = Vec::from_iter(isr.iter().map(|it| it.broker_id));
    if ids.is_empty() {
        ids.extend(replicas.iter().find(|id| image.is_active(**id)));
    }
    let leader = *ids.first().ok_or_else(|| {
        ChangeRefusal::invalid_request(format!(
            "No broker of partition {index} is running. Start one of {replicas:?}, or unregister them if they are gone for good."
        ))
    })?;
    let directory = |id: &i32| match holder(*id).filter(|_| directories::has_directory_ids(image)) {
        Some(holder) => holder.directory,
        None => directories::default_directory(image, *id),
    };
    Ok(PartitionRecord {
        directories: replicas.iter().map(directory).collect(),
        replicas,
        isr: ids,
        leader,
        leader_epoch: state.leader_epoch.saturating_add(1),
        partition_epoch: state.partition_epoch.saturating_add(1),
        ..PartitionRecord::default()
    })
}

/// Chooses a broker for one more replica. It prefers an active broker, and then one in another rack. The partition index breaks ties
/// round-robin.
fn replacement(image: &ClusterImage, index: i32, replicas: &[i32]) -> Option<i32> {
    let is_usable = |it: &&RegisteredBroker| {
        !it.is_cordoned() && !is_decommissioned(image, it.id) && !replicas.contains(&it.id)
    };
    let rank = |it: &RegisteredBroker| {
        let shares_rack =
            replicas.iter().any(|id| it.rack.is_some() && image.brokers[id].rack == it.rack);
        (!it.is_active(), shares_rack)
    };
    let mut usable = Vec::from_iter(image.brokers.values().map(|it| &**it).filter(is_usable));
    let best = usable.iter().map(|it| rank(it)).min()?;
    usable.retain(|it| rank(it) == best);
    Some(usable[index.unsigned_abs() as usize % usable.len()].id)
}
