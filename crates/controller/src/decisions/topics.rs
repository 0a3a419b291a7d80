//! Topics: CreateTopics, CreatePartitions and DeleteTopics (pure).
//!
//! Refusals and their wording are those of Apache Kafka's `ReplicationControlManager`. Each topic of a request has its own result: a
//! refusal of one does not fail the others.

use std::collections::{BTreeMap, BTreeSet};

pub use cluster::NewTopic;
use cluster::{ClusterImage, ConfigResource, Topic};
use protocol::records::metadata::{
    MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use rand::rngs::SmallRng;
use uuid::Uuid;

use super::{
    Decision, DecisionContext,
    configs::{self, ConfigOperation},
    directories, mirrors, placement, random_uuid,
    topic_policy::TopicPolicy,
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The longest topic name that still fits into a directory name `NAME-PARTITION`.
const NAME_MAX: usize = 249;

/// A broker registers with this feature if one of its log directories is on a file system that ignores case.
pub const IGNORES_CASE: &str = "sordini.ignores.case";

/// The largest number of partitions that one request may create, as in Apache Kafka.
pub const PARTITIONS_MAX: i64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    pub id: Uuid,
    pub partition_count: i32,
    pub replication_factor: i16,
    /// The config overrides that the topic was created with.
    pub configs: BTreeMap<String, String>,
}

/// The values for a topic whose request says -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicDefaults {
    pub partition_count: i32,
    /// The default replication factor. With `None`, a topic gets three replicas, or one on each broker of a smaller cluster.
    pub replication_factor: Option<i16>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicRef {
    Name(String),
    Id(Uuid),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: String,
    pub id: Uuid,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MorePartitions {
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition. With `None`, the controller places them.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// Handles CreateTopics. With `validate_only`, the response is the same and there are no records.
pub fn create(
    ctx: &mut DecisionContext<'_>,
    defaults: TopicDefaults,
    voters: &[i32],
    topics: &[NewTopic],
    validate_only: bool,
) -> Decision<Vec<ChangeOutcome<CreatedTopic>>> {
    let requested = topics.iter().map(|topic| match topic.partition_count {
        _ if !topic.assignments.is_empty() => size(topic.assignments.len()),
        -1 => i64::from(defaults.partition_count),
        count => i64::from(count.max(0)),
    });
    if PARTITIONS_MAX < requested.sum() {
        let refusal = ChangeRefusal::new(
            RefusalCause::PolicyViolation,
            "Excessively large number of partitions per request.",
        );
        return Decision::refused(vec![Err(refusal); topics.len()]);
    }

    let mut policy = TopicPolicy::of(ctx);
    let mut names = BTreeSet::new();
    let mut records = Vec::new();
    let mut response = Vec::with_capacity(topics.len());
    for topic in topics {
        let created = check_name(ctx.image, &mut names, &topic.name)
            .and_then(|()| create_one(ctx, defaults, voters, topic));
        response.push(created.and_then(|(created, written)| {
            policy.admit(&topic.name, &written)?;
            records.extend(written);
            Ok(created)
        }));
    }
    Decision::new(records, response).without_records_if(validate_only)
}

fn create_one(
    ctx: &mut DecisionContext<'_>,
    defaults: TopicDefaults,
    voters: &[i32],
    topic: &NewTopic,
) -> ChangeOutcome<(CreatedTopic, Vec<MetadataRecord>)> {
    let configs = creation_configs(ctx, topic)?;
    let partitions = if topic.assignments.is_empty() {
        automatic_placements(ctx, defaults, voters, topic)?
    } else {
        manual_placements(ctx.image, topic)?
    };
    let id = random_topic_id(ctx.rng);
    let created = CreatedTopic {
        name: topic.name.clone(),
        id,
        partition_count: i32::try_from(partitions.len()).unwrap_or(i32::MAX),
        replication_factor: replication_factor(partitions.first()),
        configs: topic
            .configs
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), value.clone()?)))
            .collect(),
    };
    let mut records =
        vec![MetadataRecord::Topic(TopicRecord { name: topic.name.clone(), topic_id: id })];
    // As in Kafka, the configs come between the topic and its partitions, so a broker knows them when it creates a partition's log.
    records.extend(configs);
    records.extend(partition_records(ctx.image, id, 0, partitions));
    Ok((created, records))
}

fn creation_configs(
    ctx: &DecisionContext<'_>,
    topic: &NewTopic,
) -> ChangeOutcome<Vec<MetadataRecord>> {
    let nulls: Vec<&str> = topic
        .configs
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| name.as_str())
        .collect();
    if !nulls.is_empty() {
        let why = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(ChangeRefusal::new(RefusalCause::InvalidConfig, why));
    }
    let operations: Vec<ConfigOperation> = topic
        .configs
        .iter()
        .map(|(name, value)| ConfigOperation {
            name: name.clone(),
            kind: configs::OperationKind::Set,
            value: value.clone(),
        })
        .collect();
    if operations.is_empty() {
        return Ok(Vec::new());
    }
    configs::records_for_new(ctx.image, ctx.rules, &ConfigResource::topic(&topic.name), &operations)
}

/// A new partition's replicas, in order, and its initial ISR.
struct ReplicaPlacement {
    replicas: Vec<i32>,
    isr: Vec<i32>,
}

fn automatic_placements(
    ctx: &mut DecisionContext<'_>,
    defaults: TopicDefaults,
    voters: &[i32],
    topic: &NewTopic,
) -> ChangeOutcome<Vec<ReplicaPlacement>> {
    let chosen_factor = match topic.replication_factor {
        -1 => defaults.replication_factor,
        i16::MIN..=0 => {
            let why = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ChangeRefusal::new(RefusalCause::InvalidReplicationFactor, why));
        }
        factor => Some(factor),
    };
    let count = match topic.partition_count {
        -1 => defaults.partition_count,
        i32::MIN..=0 => {
            let why = "Number of partitions was set to an invalid non-positive value.";
            return Err(ChangeRefusal::new(RefusalCause::InvalidPartitions, why));
        }
        count => count,
    };
    let factor = chosen_factor.unwrap_or_else(|| placement::automatic_factor(ctx.image));
    let mut placements = place(ctx.image, ctx.rng, count, factor).map_err(|refusal| {
        let why = refusal.message.unwrap_or_default();
        let text = format!("Unable to replicate the partition {factor} time(s): {why}");
        ChangeRefusal::new(refusal.reason, text)
    })?;
    if chosen_factor.is_none() {
        let mut awaited = placement::awaited_brokers(ctx.image, voters, ctx.node_id);
        for ReplicaPlacement { replicas, .. } in &mut placements {
            replicas.extend(awaited.iter().take(placement::AUTOMATIC_FACTOR - replicas.len()));
            if !awaited.is_empty() {
                awaited.rotate_left(1);
            }
        }
    }
    Ok(placements)
}

fn place(
    image: &ClusterImage,
    rng: &mut SmallRng,
    count: i32,
    factor: i16,
) -> ChangeOutcome<Vec<ReplicaPlacement>> {
    let unable = |why: String| ChangeRefusal::new(RefusalCause::InvalidReplicationFactor, why);
    let assignments = placement::place(image, rng, count, factor).map_err(unable)?;
    assignments
        .into_iter()
        .map(|replicas| {
            let isr = active_replicas(image, &replicas);
            if isr.is_empty() {
                return Err(unable(
                    "All brokers are currently fenced or in controlled shutdown.".to_owned(),
                ));
            }
            Ok(ReplicaPlacement { replicas, isr })
        })
        .collect()
}

fn manual_placements(
    image: &ClusterImage,
    topic: &NewTopic,
) -> ChangeOutcome<Vec<ReplicaPlacement>> {
    if topic.replication_factor != -1 {
        return Err(ChangeRefusal::invalid_request(
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        ));
    }
    if topic.partition_count != -1 {
        return Err(ChangeRefusal::invalid_request(
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        ));
    }
    let mut placements: BTreeMap<i32, ReplicaPlacement> = BTreeMap::new();
    let mut factor = None;
    for (index, replicas) in &topic.assignments {
        if placements.contains_key(index) {
            return Err(invalid_assignment(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        let placement = assign(image, *index, replicas, factor)?;
        factor = Some(replicas.len());
        placements.insert(*index, placement);
    }
    if placements.keys().copied().ne((0..).take(placements.len())) {
        return Err(invalid_assignment(
            "partitions should be a consecutive 0-based integer sequence",
        ));
    }
    Ok(placements.into_values().collect())
}

/// Checks a manual assignment of one partition. The result does not depend on which brokers are fenced.
pub(super) fn check_replicas(image: &ClusterImage, replicas: &[i32]) -> ChangeOutcome {
    if replicas.is_empty() {
        return Err(invalid_assignment(
            "The manual partition assignment includes an empty replica list.",
        ));
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for id in sorted {
        let Some(broker) = image.brokers.get(&id) else {
            return Err(invalid_assignment(format!(
                "The manual partition assignment includes broker {id}, but no such broker is \
                 registered."
            )));
        };
        if broker.is_cordoned() {
            return Err(invalid_assignment(format!(
                "The manual partition assignment includes broker {id}, but all its log directories \
                 are cordoned."
            )));
        }
        if previous == Some(id) {
            return Err(invalid_assignment(format!(
                "The manual partition assignment includes the broker {id} more than once."
            )));
        }
        previous = Some(id);
    }
    Ok(())
}

/// Refuses new replicas on a decommissioned broker, whose operator may be about to wipe its disks.
pub(super) fn check_not_decommissioned(
    image: &ClusterImage,
    new_replicas: &[i32],
) -> ChangeOutcome {
    match new_replicas.iter().find(|id| balancer::tasks::is_decommissioned(image, **id)) {
        None => Ok(()),
        Some(id) => Err(invalid_assignment(format!(
            "The manual partition assignment includes broker {id}, but it is decommissioned."
        ))),
    }
}

fn assign(
    image: &ClusterImage,
    index: i32,
    replicas: &[i32],
    factor: Option<usize>,
) -> ChangeOutcome<ReplicaPlacement> {
    check_replicas(image, replicas)?;
    check_not_decommissioned(image, replicas)?;
    if let Some(factor) = factor
        && replicas.len() != factor
    {
        return Err(invalid_assignment(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is \
             not consistent with previous partitions, which have {factor} replica(s).",
            replicas.len()
        )));
    }
    let isr = active_replicas(image, replicas);
    if isr.is_empty() {
        return Err(invalid_assignment(format!(
            "All brokers specified in the manual partition assignment for partition {index} are \
             fenced or in controlled shutdown."
        )));
    }
    Ok(ReplicaPlacement { replicas: replicas.to_vec(), isr })
}

pub(super) fn invalid_assignment(why: impl Into<String>) -> ChangeRefusal {
    ChangeRefusal::new(RefusalCause::InvalidReplicaAssignment, why)
}

fn active_replicas(image: &ClusterImage, replicas: &[i32]) -> Vec<i32> {
    replicas.iter().copied().filter(|id| image.is_active(*id)).collect()
}

/// The records of new partitions, whose indexes start at `first`.
fn partition_records(
    image: &ClusterImage,
    topic_id: Uuid,
    first: i32,
    placements: Vec<ReplicaPlacement>,
) -> Vec<MetadataRecord> {
    let directory = |id: &i32| directories::default_directory(image, *id);
    let mut records = Vec::new();
    for (partition_id, ReplicaPlacement { replicas, isr }) in (first..).zip(placements) {
        records.push(MetadataRecord::Partition(PartitionRecord {
            partition_id,
            topic_id,
            directories: replicas.iter().map(directory).collect(),
            leader: isr[0],
            leader_epoch: 0,
            partition_epoch: 0,
            replicas,
            isr,
            ..PartitionRecord::default()
        }));
    }
    records
}

fn replication_factor(placement: Option<&ReplicaPlacement>) -> i16 {
    placement.map_or(0, |p| i16::try_from(p.replicas.len()).unwrap_or(i16::MAX))
}

/// Deletes topics, with their configs. The caller must refuse two references to the same topic.
pub fn delete(
    image: &ClusterImage,
    topics: &[TopicRef],
) -> Decision<Vec<ChangeOutcome<DeletedTopic>>> {
    let mut records = Vec::new();
    let mut removed = BTreeSet::new();
    let response = topics
        .iter()
        .map(|topic| {
            let (found, reason) = match topic {
                TopicRef::Name(name) => (image.topic(name), RefusalCause::UnknownTopicOrPartition),
                TopicRef::Id(id) => (image.topic_by_id(*id), RefusalCause::UnknownTopicId),
            };
            let topic = found
                .filter(|topic| removed.insert(topic.id))
                .ok_or_else(|| ChangeRefusal::bare(reason))?;
            mirrors::check_not_mirroring(image, &topic.name, "be deleted")?;
            records.push(MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: topic.id }));
            Ok(DeletedTopic { name: topic.name.to_string(), id: topic.id })
        })
        .collect();
    Decision::new(records, response)
}

pub(crate) fn create_partitions(
    ctx: &mut DecisionContext<'_>,
    topics: &[MorePartitions],
    validate_only: bool,
) -> Decision<Vec<ChangeOutcome>> {
    let requested = topics.iter().map(|more| {
        let have = ctx.image.topic(&more.topic);
        let have = have.map_or(i64::MAX, |topic| size(topic.partitions.len()));
        i64::from(more.count).saturating_sub(have).max(0)
    });
    if PARTITIONS_MAX < requested.sum() {
        let refusal = ChangeRefusal::new(
            RefusalCause::PolicyViolation,
            "Excessively large number of additional partitions per request.",
        );
        return Decision::refused(vec![Err(refusal); topics.len()]);
    }

    let mut policy = TopicPolicy::of(ctx);
    let mut records = Vec::new();
    let mut response = Vec::with_capacity(topics.len());
    for more in topics {
        let allowed = mirrors::check_not_mirroring(ctx.image, &more.topic, "get partitions");
        response.push(allowed.and_then(|()| grow(ctx, more)).and_then(|written| {
            policy.admit(&more.topic, &written)?;
            records.extend(written);
            Ok(())
        }));
    }
    Decision::new(records, response).without_records_if(validate_only)
}

pub(super) fn grow(
    ctx: &mut DecisionContext<'_>,
    more: &MorePartitions,
) -> ChangeOutcome<Vec<MetadataRecord>> {
    let image = ctx.image;
    let topic: &Topic = image
        .topic(&more.topic)
        .ok_or_else(|| ChangeRefusal::bare(RefusalCause::UnknownTopicOrPartition))?;
    let have = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if more.count == have {
        let why = format!("Topic already has {have} partition(s).");
        return Err(ChangeRefusal::new(RefusalCause::InvalidPartitions, why));
    }
    if more.count < have {
        let why = format!(
            "The topic {} currently has {have} partition(s); {} would not be an increase.",
            more.topic, more.count
        );
        return Err(ChangeRefusal::new(RefusalCause::InvalidPartitions, why));
    }
    let additional = more.count - have;
    if let Some(assignments) = &more.assignments
        && i32::try_from(assignments.len()) != Ok(additional)
    {
        return Err(invalid_assignment(format!(
            "Attempted to add {additional} additional partition(s), but only {} assignment(s) \
             were specified.",
            assignments.len()
        )));
    }
    let factor = topic.partitions.values().next().map_or(0, |first| first.replicas.len());
    let placements = match &more.assignments {
        Some(assignments) => (have..)
            .zip(assignments)
            .map(|(index, replicas)| assign(image, index, replicas, Some(factor)))
            .collect::<Result<Vec<_>, _>>()?,
        None => {
            let factor = i16::try_from(factor).unwrap_or(i16::MAX);
            place(image, ctx.rng, additional, factor)?
        }
    };
    Ok(partition_records(image, topic.id, have, placements))
}

fn size(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Checks a topic name against the existing topics, and against the names that its request has `taken`. Adds the name to those.
fn check_name(image: &ClusterImage, taken: &mut BTreeSet<String>, name: &str) -> ChangeOutcome {
    if !taken.insert(name.to_owned()) {
        return Err(ChangeRefusal::invalid_request("Duplicate topic name."));
    }
    let invalid = |message: String| ChangeRefusal::new(RefusalCause::InvalidTopic, message);
    if let Some(why) = why_invalid(name) {
        return Err(invalid(format!("Topic name is invalid: {why}")));
    }
    if image.topic(name).is_some() {
        let why = format!("Topic '{name}' already exists.");
        return Err(ChangeRefusal::new(RefusalCause::TopicAlreadyExists, why));
    }
    let earlier = taken.iter().map(String::as_str);
    if let Some(why) = why_directories_collide(image, earlier, name) {
        return Err(invalid(why));
    }
    match image.colliding_topic(name) {
        Some(existing) => {
            Err(invalid(format!("Topic '{name}' collides with existing topic: {existing}")))
        }
        None => Ok(()),
    }
}

/// Returns why this topic's directories would collide with those of an existing topic, or of one of `others`, on a broker that ignores
/// case.
pub(super) fn why_directories_collide<'a>(
    image: &'a ClusterImage,
    others: impl IntoIterator<Item = &'a str>,
    name: &str,
) -> Option<String> {
    let mut brokers = image.brokers.values();
    let broker = brokers.find(|it| it.features.contains_key(IGNORES_CASE))?.id;
    let mut names = image.topics().map(|it| &*it.name).chain(others);
    let other = names.find(|it| *it != name && it.eq_ignore_ascii_case(name))?;
    Some(format!(
        "Topic '{name}' collides with topic {other}, because the file system of broker {broker} ignores case."
    ))
}

/// Returns why a topic cannot have this name, or `None` if it can.
pub fn why_invalid(name: &str) -> Option<String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    match name {
        "" => Some("the empty string is not allowed".to_owned()),
        "." => Some("'.' is not allowed".to_owned()),
        ".." => Some("'..' is not allowed".to_owned()),
        _ if NAME_MAX < name.encode_utf16().count() => {
            Some(format!("the length of '{name}' is longer than the max allowed length {NAME_MAX}"))
        }
        _ if !name.chars().all(allowed) => Some(format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        )),
        _ => None,
    }
}

/// Returns a topic id whose base64 form does not start with a dash, as in Kafka. Command line tools would take it for an option.
fn random_topic_id(rng: &mut SmallRng) -> Uuid {
    const DASH: u8 = 62;
    loop {
        let id = random_uuid(rng);
        if id.as_bytes()[0] >> 2 != DASH {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decisions::script::check;

    #[test]
    fn minus_one_selects_the_defaults() {
        check(
            "broker 1
             create orders -1 -1 => 1x1
             create orders -1 -1 => TopicAlreadyExists: Topic 'orders' already exists.
             show orders-0 => leader 1 epoch 0 isr [1]",
        );
    }

    #[test]
    fn a_name_must_be_valid_and_must_not_collide() {
        check(
            r#"broker 1
             create "" 1 1 => InvalidTopic: Topic name is invalid: the empty string is not allowed
             create .. 1 1 => InvalidTopic: Topic name is invalid: '..' is not allowed
             create a/b 1 1 => InvalidTopic: Topic name is invalid: 'a/b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'
             create my.topic 1 1 => 1x1
             create my_topic 1 1 => InvalidTopic: Topic 'my_topic' collides with existing topic: my.topic
             create my-topic 1 1 => 1x1
             delete my.topic
             create my_topic 1 1 => 1x1
             create my.topic 1 1 => InvalidTopic: Topic 'my.topic' collides with existing topic: my_topic
             create a.b_c 1 1 => 1x1
             create a_b.c 1 1 => InvalidTopic: Topic 'a_b.c' collides with existing topic: a.b_c"#,
        );
        assert_eq!(why_invalid(&"a".repeat(249)), None);
        assert!(why_invalid(&"a".repeat(250)).is_some());
    }

    #[test]
    fn an_invalid_partition_count_or_replication_factor_is_refused() {
        check(
            "create orders 1 1 => InvalidReplicationFactor: Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have all their log directories cordoned.
             broker 1
             create orders 0 1 => InvalidPartitions: Number of partitions was set to an invalid non-positive value.
             create orders 1 0 => InvalidReplicationFactor: Replication factor must be larger than 0, or -1 to use the default value.
             create orders 1 3 => InvalidReplicationFactor: Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because only 1 broker(s) are registered or some brokers have all their log directories cordoned.
             create orders 10001 1 => PolicyViolation: Excessively large number of partitions per request.
             create orders 10000 1 => 10000x1",
        );
    }

    #[test]
    fn replicas_may_be_chosen_by_the_client() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 1:2,1 => 2x2
             show orders-1 => leader 2 epoch 0 isr [2, 1]
             create a 0:1 2:1 => InvalidReplicaAssignment: partitions should be a consecutive 0-based integer sequence
             create a 0:1 0:2 => InvalidReplicaAssignment: Found multiple manual partition assignments for partition 0
             create a 0:1,1 => InvalidReplicaAssignment: The manual partition assignment includes the broker 1 more than once.
             create a 0:3 => InvalidReplicaAssignment: The manual partition assignment includes broker 3, but no such broker is registered.
             create a 0:1,2 1:1 => InvalidReplicaAssignment: The manual partition assignment includes a partition with 1 replica(s), but this is not consistent with previous partitions, which have 2 replica(s).
             create a 0: => InvalidReplicaAssignment: The manual partition assignment includes an empty replica list.
             fence 2
             create a 0:2 => InvalidReplicaAssignment: All brokers specified in the manual partition assignment for partition 0 are fenced or in controlled shutdown.
             create a 0:1,2 => 1x2
             show a-0 => leader 1 epoch 0 isr [1]",
        );
    }

    #[test]
    fn configs_are_validated_and_are_deleted_with_the_topic() {
        check(
            "broker 1
             create orders 1 1 retention.ms=soon => InvalidConfig: not a number
             create orders 1 1 retention.ms => InvalidConfig: Null value not supported for topic configs: retention.ms
             create orders 1 1 retention.ms=5 => 1x1
             show topic:orders => retention.ms=5
             delete orders
             show topic:orders =>
             delete orders => UnknownTopicOrPartition",
        );
    }

    #[test]
    fn a_topic_only_grows() {
        check(
            "broker 1
             broker 2
             create orders 2 1 => 2x1
             grow orders 2 => InvalidPartitions: Topic already has 2 partition(s).
             grow orders 1 => InvalidPartitions: The topic orders currently has 2 partition(s); 1 would not be an increase.
             grow none 5 => UnknownTopicOrPartition
             grow orders 4 1 => InvalidReplicaAssignment: Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.
             grow orders 3 1,2 => InvalidReplicaAssignment: The manual partition assignment includes a partition with 2 replica(s), but this is not consistent with previous partitions, which have 1 replica(s).
             grow orders 3 2
             show orders-2 => leader 2 epoch 0 isr [2]
             grow orders 20000 => PolicyViolation: Excessively large number of additional partitions per request.",
        );
    }
}
