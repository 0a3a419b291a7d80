//! The last step of an [undelete](crate::undelete): the records that create a deleted topic again (pure).
//!
//! They are ordinary records with the topic's old id. All epochs go on from the old ones, so replicas and clients notice only an
//! election. A reassignment that was under way is cancelled.

use protocol::records::metadata::{ConfigRecord, MetadataRecord, PartitionRecord, TopicRecord};

use super::{Decision, directories, topics};
use crate::{
    cluster::{ClusterImage, ResourceKind, Undeleted},
    error::{Reason, Refusal},
    undelete::{Deletion, Holder, LastState, Plan},
};

/// Repeating a plan that was carried out succeeds, and writes nothing.
pub fn decide(image: &ClusterImage, plan: &Plan, now: i64) -> Decision<Result<(), Refusal>> {
    let deletion = &plan.deletion;
    let is_undone = image
        .undeleted(deletion.topic_id)
        .is_some_and(|it| it.offset == deletion.offset);
    if is_undone && image.topic_by_id(deletion.topic_id).is_some() {
        return Decision::accepted(Vec::new(), ());
    }
    match check(image, deletion).and_then(|()| records(image, plan, now)) {
        Ok(records) => Decision::accepted(records, ()),
        Err(refusal) => Decision::refused(Err(refusal)),
    }
}

/// Whether the metadata allows the topic to come back.
pub fn check(image: &ClusterImage, deletion: &Deletion) -> Result<(), Refusal> {
    let name = &deletion.topic;
    if let Some(why) = topics::why_invalid(name) {
        return Err(Refusal::new(
            Reason::InvalidTopic,
            format!("Topic name is invalid: {why}"),
        ));
    }
    if is_outdated(image, deletion) {
        let why = format!("Topic '{name}' has been undeleted since this deletion.");
        return Err(Refusal::new(Reason::UnknownTopicId, why));
    }
    if image.topic(name).is_some() {
        let why = format!(
            "The name is taken: a new topic '{name}' exists, which a client may have created automatically. Stop its clients and delete it \
             first."
        );
        return Err(Refusal::new(Reason::TopicAlreadyExists, why));
    }
    if let Some(why) = topics::why_shares_folders(image, [], name) {
        return Err(Refusal::new(Reason::TopicAlreadyExists, why));
    }
    if image.colliding_topic(name).is_some() {
        let why = "The name is taken: it differs from that of another topic only by '.' and '_'.";
        return Err(Refusal::new(Reason::TopicAlreadyExists, why));
    }
    Ok(())
}

/// Whether the topic has come back since this deletion, so that the copies of it may lack records.
pub fn is_outdated(image: &ClusterImage, deletion: &Deletion) -> bool {
    let id = deletion.topic_id;
    image.topic_by_id(id).is_some()
        || image
            .undeleted(id)
            .is_some_and(|it| deletion.offset <= it.offset)
        || image
            .removal(id)
            .is_some_and(|it| deletion.offset < it.offset)
}

fn records(image: &ClusterImage, plan: &Plan, now: i64) -> Result<Vec<MetadataRecord>, Refusal> {
    let again = |why: String| {
        Refusal::new(
            Reason::RequestTimedOut,
            format!("{why} Nothing was changed: try again."),
        )
    };
    if plan.deadline < now {
        return Err(again(
            "The time for which the brokers keep their copies is over.".to_owned(),
        ));
    }
    let Deletion {
        topic, topic_id, ..
    } = &plan.deletion;
    let mark = Undeleted {
        offset: plan.deletion.offset,
        partition_count: i32::try_from(plan.deletion.partitions.len()).unwrap_or(i32::MAX),
    };
    let mut records = vec![
        MetadataRecord::Config(mark.record(*topic_id)),
        MetadataRecord::Topic(TopicRecord {
            name: topic.clone(),
            topic_id: *topic_id,
        }),
    ];
    records.extend(plan.deletion.configs.iter().map(|(name, value)| {
        MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Topic.id(),
            resource_name: topic.clone(),
            name: name.clone(),
            value: Some(value.clone()),
        })
    }));
    for (index, state) in &plan.deletion.partitions {
        let isr = plan.isrs.get(index).map_or(&[][..], Vec::as_slice);
        if isr.is_empty() || isr.iter().any(|it| !state.replicas.contains(&it.broker_id)) {
            return Err(Refusal::invalid_request(format!(
                "Partition {index} has no valid ISR."
            )));
        }
        let has_left = |holder: &&Holder| {
            let broker = image.brokers.get(&holder.broker_id);
            !broker.is_some_and(|it| it.is_active() && it.epoch == holder.broker_epoch)
        };
        if let Some(Holder { broker_id, .. }) = isr.iter().find(has_left) {
            return Err(again(format!(
                "Broker {broker_id} has stopped or restarted meanwhile."
            )));
        }
        records.push(MetadataRecord::Partition(PartitionRecord {
            partition_id: *index,
            topic_id: *topic_id,
            ..partition(image, state, isr)
        }));
    }
    Ok(records)
}

fn partition(image: &ClusterImage, state: &LastState, isr: &[Holder]) -> PartitionRecord {
    let holder = |id: i32| isr.iter().find(|it| it.broker_id == id);
    let mut replicas = state.replicas.clone();
    replicas.retain(|id| !state.adding_replicas.contains(id) || holder(*id).is_some());
    let directory = |id: &i32| match holder(*id).filter(|_| directories::knows_directories(image)) {
        Some(holder) => holder.directory,
        None => directories::default_directory(image, *id),
    };
    PartitionRecord {
        directories: replicas.iter().map(directory).collect(),
        replicas,
        isr: isr.iter().map(|it| it.broker_id).collect(),
        leader: isr[0].broker_id,
        leader_epoch: state.leader_epoch.saturating_add(1),
        partition_epoch: state.partition_epoch.saturating_add(1),
        ..PartitionRecord::default()
    }
}
