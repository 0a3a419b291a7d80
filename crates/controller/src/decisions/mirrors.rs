//! The controller's decisions about mirrors and the state of their topics (pure).
//!
//! - A change is one batch. A change of a topic's state also begins a new leader epoch in all its partitions, which fences the appends that
//!   were prepared in the old state.
//! - A broker repeats a change whose response it has missed. A change that has been made therefore succeeds, and writes nothing. Only the
//!   deletion of a mirror is refused the second time.
//! - A round may be older than an operator's stop, so its changes are checked against the current state.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use cluster::{
    ClusterImage, ConfigResource, Configs, Topic,
    mirrors::{
        CopyMark, FEATURE, Mirror, MirrorConnection, MirrorEntry, MirrorPattern, MirrorRule,
        MirrorState, MirroredTopic,
    },
};
use protocol::records::metadata::{MetadataRecord, PartitionRecord};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Decision, DecisionContext,
    configs::{self, ConfigOperation, OperationKind, VALUE_MAX},
    topic_policy::TopicPolicy,
    topics::{self, MorePartitions, NewTopic, TopicDefaults},
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The largest number of partitions that one mirror may copy at a time, so that one batch can stop them all.
pub const PARTITIONS_MAX: usize = 20_000;

/// The number of characters that are kept of the reason for a [`CopyMark::Failed`].
const REASON_MAX: usize = 500;

/// A request to the controller to change a mirror, or one of its topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorChange {
    /// Creates a mirror, or replaces its connection. The caller has validated the settings.
    Create { mirror: String, connection: MirrorConnection },
    /// Selects the source's topics that match, now and later. The mirror's rounds create their copies.
    Start { mirror: String, pattern: MirrorPattern, takeovers: Vec<TopicTakeover> },
    /// Makes the copies that match writable, and selects such topics no longer.
    Stop { mirror: String, pattern: MirrorPattern },
    /// Removes a mirror that copies no topic any more, together with its connection.
    Delete { mirror: String },
    /// Creates the copy of a topic that the mirror selects. A replication factor of -1 is the controller's default.
    AddTopic {
        mirror: String,
        name: String,
        source_topic_id: Uuid,
        partition_count: i32,
        replication_factor: i16,
        configs: Configs,
    },
    /// Gives a copy at least this many partitions.
    Grow { topic_id: Uuid, partition_count: i32 },
    /// Sets these configs of a copy, and leaves its others.
    Configure { topic_id: Uuid, configs: Configs },
    /// Stores a defect that the partition's leader has found in `leader_epoch`. No mark replaces a [`CopyMark::Failed`].
    Mark { topic_id: Uuid, index: i32, leader_epoch: i32, mark: CopyMark },
    /// Advances the recovery point. It never goes back.
    RecoveryPoint { mirror: String, at_ms: i64 },
}

/// An existing topic that becomes a copy, or a copy that follows another topic from now on. The caller has compared its logs with the
/// source's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicTakeover {
    pub topic_id: Uuid,
    pub source_topic_id: Uuid,
    /// The leader epoch in which each partition was compared, by index.
    pub leader_epochs: Vec<i32>,
    /// The time up to which the logs have all that the source has written. It may lie in the future.
    pub complete_at_ms: i64,
}

/// The records that make a change, or its refusal.
type RecordsOrRefusal = ChangeOutcome<Vec<MetadataRecord>>;

pub fn decide(
    ctx: &mut DecisionContext<'_>,
    defaults: TopicDefaults,
    voters: &[i32],
    change: MirrorChange,
    now: i64,
) -> Decision<ChangeOutcome> {
    let image = ctx.image;
    Decision::all_or_nothing(|records| {
        *records = match change {
            MirrorChange::Create { mirror, connection } => create(image, &mirror, &connection),
            MirrorChange::Start { mirror, pattern, takeovers } => {
                start(image, find(image, &mirror)?, pattern, &takeovers, now)
            }
            MirrorChange::Stop { mirror, pattern } => {
                stop(image, find(image, &mirror)?, pattern, now)
            }
            MirrorChange::Delete { mirror } => delete(image, find(image, &mirror)?),
            MirrorChange::AddTopic {
                mirror,
                name,
                source_topic_id,
                partition_count,
                replication_factor,
                configs,
            } => {
                let configs =
                    configs.into_iter().map(|(name, value)| (name, Some(value))).collect();
                let assignments = Vec::new();
                let new =
                    NewTopic { name, partition_count, replication_factor, assignments, configs };
                add_topic(ctx, defaults, voters, find(image, &mirror)?, new, source_topic_id, now)
            }
            MirrorChange::Grow { topic_id, partition_count } => {
                grow(ctx, topic_id, partition_count)
            }
            MirrorChange::Configure { topic_id, configs } => configure(ctx, topic_id, configs),
            MirrorChange::Mark { topic_id, index, leader_epoch, mark } => {
                set_mark(image, topic_id, index, leader_epoch, mark)
            }
            MirrorChange::RecoveryPoint { mirror, at_ms } => {
                let is_later = find(image, &mirror)?.recovery_point_ms < Some(at_ms);
                let entry = MirrorEntry::RecoveryPoint { mirror: &mirror, at_ms: Some(at_ms) };
                Ok(Vec::from_iter(is_later.then(|| entry.into())))
            }
        }?;
        Ok(())
    })
}

/// Refuses a client's change of a topic that a mirror copies. `action` completes "It cannot".
pub(super) fn check_not_mirroring(
    image: &ClusterImage,
    topic: &str,
    action: &str,
) -> ChangeOutcome {
    image.mirroring_topic(topic).map_or(Ok(()), |it| {
        Err(ChangeRefusal::invalid_request(format!(
            "Topic '{topic}' is a copy that mirror '{}' writes. It cannot {action} until `sordini cluster-mirrors --stop` has stopped it.",
            it.mirror
        )))
    })
}

/// Refuses to create a topic on demand if a mirror selects its name. A client that starts early would otherwise take the copy's name.
pub fn check_not_selected(image: &ClusterImage, topic: &str) -> ChangeOutcome {
    let mirror = image.mirrors().find(|it| it.selects(topic) && image.topic(topic).is_none());
    mirror.map_or(Ok(()), |it| {
        let why = format!(
            "Topic '{topic}' is not created automatically, because mirror '{}' copies the source's topic of that name.",
            it.name
        );
        Err(ChangeRefusal::new(RefusalCause::PolicyViolation, why))
    })
}

/// Returns the name of any mirror that copies a topic now.
pub(super) fn any_copying(image: &ClusterImage) -> Option<&str> {
    image.mirrors().map(|it| &*it.name).find(|name| copies(image, name).next().is_some())
}

fn create(image: &ClusterImage, name: &str, connection: &MirrorConnection) -> RecordsOrRefusal {
    if let Some(why) = topics::why_invalid(name) {
        return Err(ChangeRefusal::invalid_request(format!("The mirror's name is invalid: {why}")));
    }
    if let Some((key, _)) = connection.iter().find(|(_, value)| VALUE_MAX < value.len()) {
        let why = format!("The value of {key} is longer than {VALUE_MAX} bytes.");
        return Err(ChangeRefusal::new(RefusalCause::InvalidConfig, why));
    }
    check_nodes(image)?;
    Ok(match image.mirror(name) {
        Some(old) => setting_changes(name, &old.connection, connection),
        None => {
            let mut records = vec![MirrorEntry::Mirror { name, rules: Some(&[]) }.into()];
            records.extend(setting_changes(name, &MirrorConnection::default(), connection));
            records
        }
    })
}

fn setting_changes(
    mirror: &str,
    old: &MirrorConnection,
    new: &MirrorConnection,
) -> Vec<MetadataRecord> {
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    let changed = new.keys().filter(|key| old.get(*key) != new.get(*key));
    let entries = removed.chain(changed).map(|key| MirrorEntry::Setting {
        mirror,
        key,
        value: new.get(key).map(String::as_str),
    });
    entries.map(MetadataRecord::from).collect()
}

fn start(
    image: &ClusterImage,
    mirror: &Mirror,
    pattern: MirrorPattern,
    takeovers: &[TopicTakeover],
    now: i64,
) -> RecordsOrRefusal {
    check_nodes(image)?;
    let (mut records, mut added) = (Vec::new(), 0);
    for takeover in takeovers {
        let topic = image.topic_by_id(takeover.topic_id).ok_or_else(|| {
            let why = "A topic was deleted while it was compared.";
            ChangeRefusal::new(RefusalCause::UnknownTopicId, why)
        })?;
        if !is_copy(image, &topic.name, mirror, takeover.source_topic_id) {
            check_takeover(image, mirror, topic, &pattern, takeover)?;
            if image.mirroring_topic(&topic.name).is_none() {
                added += topic.partitions.len();
            }
            let entry = MirroredTopic {
                complete_at_ms: takeover.complete_at_ms.min(now),
                takeover_epoch: Some(next_epoch(topic)),
                ..new_entry(topic.id, &topic.name, mirror, takeover.source_topic_id, now)
            };
            records.push(MirrorEntry::Topic(&entry).into());
            records.push(MirrorEntry::State { topic_id: topic.id, state: entry.state }.into());
            records.extend(mark_removals(image, topic.id));
            records.extend(epoch_records(topic, next_epoch(topic)));
        }
    }
    check_size(image, &mirror.name, added)?;
    records.extend(add_rule(mirror, MirrorRule::Start(pattern))?);
    // The recovery point of an earlier failover is cleared, because it promises nothing about the new copies.
    if mirror.recovery_point_ms.is_some() && copies(image, &mirror.name).next().is_none() {
        records.push(MirrorEntry::RecoveryPoint { mirror: &mirror.name, at_ms: None }.into());
    }
    Ok(records)
}

fn check_takeover(
    image: &ClusterImage,
    mirror: &Mirror,
    topic: &Topic,
    pattern: &MirrorPattern,
    takeover: &TopicTakeover,
) -> ChangeOutcome {
    let name = &topic.name;
    // A mirror may give its own copy another source. A second standby follows the cluster that has taken over in this way.
    if image.mirroring_topic(name).is_some_and(|it| it.mirror != mirror.name) {
        check_not_mirroring(image, name, "be copied by another mirror")?;
    }
    if !pattern.selects(name) {
        return Err(ChangeRefusal::invalid_request(format!(
            "Topic '{name}' does not match {pattern}."
        )));
    }
    if !topic.partitions.values().map(|it| &it.leader_epoch).eq(&takeover.leader_epochs) {
        let why = format!(
            "A leader of topic '{name}' changed while it was compared with the source. Nothing was changed: try again."
        );
        return Err(ChangeRefusal::new(RefusalCause::FencedLeaderEpoch, why));
    }
    Ok(())
}

fn mark_removals(image: &ClusterImage, topic_id: Uuid) -> impl Iterator<Item = MetadataRecord> {
    let indexes = image.mirrored_topic(topic_id).into_iter().flat_map(|it| it.marks.keys());
    indexes.map(move |&index| MirrorEntry::Mark { topic_id, index, mark: None }.into())
}

/// Stops the copies that match `pattern`. This needs neither the source nor any particular broker.
fn stop(
    image: &ClusterImage,
    mirror: &Mirror,
    pattern: MirrorPattern,
    now: i64,
) -> RecordsOrRefusal {
    let mut records = Vec::new();
    for (_, topic) in copies(image, &mirror.name).filter(|(it, _)| pattern.matches(&it.name)) {
        let leader_epoch = next_epoch(topic);
        let partition_count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let state = MirrorState::Stopped { leader_epoch, partition_count, at_ms: now };
        records.push(MirrorEntry::State { topic_id: topic.id, state }.into());
        records.extend(epoch_records(topic, leader_epoch));
    }
    records.extend(add_rule(mirror, MirrorRule::Stop(pattern))?);
    Ok(records)
}

/// Appends a rule, and drops the rules that no longer decide anything. A stop of `.*` leaves none, so it is never refused.
///
/// A start replaces an earlier start of the same expression, or the earlier one would still select the topics that are excluded now.
fn add_rule(mirror: &Mirror, rule: MirrorRule) -> ChangeOutcome<Option<MetadataRecord>> {
    let mut rules = mirror.rules.clone();
    let include = rule.pattern().include();
    rules.retain(|it| !matches!(it, MirrorRule::Start(earlier) if earlier.include() == include));
    rules.retain(|it| !rule.pattern().covers(it.pattern()));
    rules.push(rule);
    let rules =
        Vec::from_iter(rules.into_iter().skip_while(|it| matches!(it, MirrorRule::Stop(_))));
    let record = MirrorEntry::Mirror { name: &mirror.name, rules: Some(&rules) }.record();
    if record.value.as_ref().is_some_and(|it| VALUE_MAX < it.len()) {
        let why = format!(
            "The patterns of mirror '{}' would be longer than {VALUE_MAX} bytes. A start or a stop of '.*' replaces all of them.",
            mirror.name
        );
        return Err(ChangeRefusal::new(RefusalCause::PolicyViolation, why));
    }
    Ok((rules != mirror.rules).then(|| record.into()))
}

fn delete(image: &ClusterImage, mirror: &Mirror) -> RecordsOrRefusal {
    let name = &mirror.name;
    if let Some((entry, _)) = copies(image, name).next() {
        return Err(ChangeRefusal::invalid_request(format!(
            "Mirror '{name}' still copies {} topic(s), such as '{}'. Stop them first.",
            copies(image, name).count(),
            entry.name
        )));
    }
    let mut records = setting_changes(name, &mirror.connection, &MirrorConnection::default());
    records.push(MirrorEntry::RecoveryPoint { mirror: name, at_ms: None }.into());
    records.push(MirrorEntry::Mirror { name, rules: None }.into());
    Ok(records)
}

fn add_topic(
    ctx: &mut DecisionContext<'_>,
    defaults: TopicDefaults,
    voters: &[i32],
    mirror: &Mirror,
    new: NewTopic,
    source_topic_id: Uuid,
    now: i64,
) -> RecordsOrRefusal {
    let name = &new.name;
    if is_copy(ctx.image, name, mirror, source_topic_id) {
        return Ok(Vec::new());
    }
    if !mirror.selects(name) {
        let why = format!("Mirror '{}' does not copy topic '{name}'.", mirror.name);
        return Err(ChangeRefusal::invalid_request(why));
    }
    // A negative count is refused here, because `topics::create` would take -1 for the default count.
    let Ok(count) = usize::try_from(new.partition_count) else {
        let why = "The partition count is negative.";
        return Err(ChangeRefusal::new(RefusalCause::InvalidPartitions, why));
    };
    check_nodes(ctx.image)?;
    check_size(ctx.image, &mirror.name, count)?;
    let (written, outcomes) =
        topics::create(ctx, defaults, voters, std::slice::from_ref(&new), false).into_parts();
    let mut records = Vec::new();
    for created in outcomes {
        let entry = new_entry(created?.id, name, mirror, source_topic_id, now);
        records.push(MirrorEntry::Topic(&entry).into());
    }
    records.extend(written);
    Ok(records)
}

fn grow(ctx: &mut DecisionContext<'_>, topic_id: Uuid, count: i32) -> RecordsOrRefusal {
    let (entry, topic) = find_copy(ctx.image, topic_id)?;
    let added = usize::try_from(count).unwrap_or(0).saturating_sub(topic.partitions.len());
    if added == 0 {
        return Ok(Vec::new());
    }
    check_size(ctx.image, &entry.mirror, added)?;
    let more = MorePartitions { topic: entry.name.clone(), count, assignments: None };
    let records = topics::grow(ctx, &more)?;
    TopicPolicy::of(ctx).admit(&entry.name, &records)?;
    Ok(records)
}

fn configure(ctx: &DecisionContext<'_>, topic_id: Uuid, configs: Configs) -> RecordsOrRefusal {
    let (entry, _) = find_copy(ctx.image, topic_id)?;
    let set =
        |(name, value)| ConfigOperation { name, kind: OperationKind::Set, value: Some(value) };
    let change = (ConfigResource::topic(&entry.name), configs.into_iter().map(set).collect());
    let (records, outcomes) = configs::alter(ctx.image, ctx.rules, &[change], false).into_parts();
    outcomes.into_iter().collect::<Result<(), _>>().map(|()| records)
}

fn set_mark(
    image: &ClusterImage,
    topic_id: Uuid,
    index: i32,
    leader_epoch: i32,
    mark: CopyMark,
) -> RecordsOrRefusal {
    let (entry, topic) = find_copy(image, topic_id)?;
    if topic.partitions.get(&index).is_none_or(|it| it.leader_epoch != leader_epoch) {
        let why = "The partition has a new leader.";
        return Err(ChangeRefusal::new(RefusalCause::FencedLeaderEpoch, why));
    }
    let mark = match (entry.marks.get(&index), mark) {
        (Some(CopyMark::Failed(_)), _) | (Some(_), CopyMark::Incomplete) => return Ok(Vec::new()),
        (_, CopyMark::Failed(why)) => CopyMark::Failed(why.chars().take(REASON_MAX).collect()),
        (None, CopyMark::Incomplete) => CopyMark::Incomplete,
    };
    Ok(vec![MirrorEntry::Mark { topic_id, index, mark: Some(&mark) }.into()])
}

fn find<'a>(image: &'a ClusterImage, name: &str) -> ChangeOutcome<&'a Mirror> {
    let missing = || {
        ChangeRefusal::new(RefusalCause::ResourceNotFound, format!("There is no mirror '{name}'."))
    };
    image.mirror(name).map(|it| &**it).ok_or_else(missing)
}

fn find_copy(image: &ClusterImage, topic_id: Uuid) -> ChangeOutcome<(&MirroredTopic, &Topic)> {
    let entry = image.mirrored_topic(topic_id).filter(|it| it.is_mirroring());
    let found = entry.zip(image.topic_by_id(topic_id)).map(|(entry, topic)| (&**entry, &**topic));
    found.ok_or_else(|| ChangeRefusal::invalid_request("No mirror copies the topic now."))
}

/// Returns the topics that a mirror copies now.
fn copies<'a>(
    image: &'a ClusterImage,
    mirror: &str,
) -> impl Iterator<Item = (&'a MirroredTopic, &'a Topic)> {
    let entries = image.mirrored_topics(mirror).filter(|it| it.is_mirroring());
    entries.filter_map(|it| Some((&**it, &**image.topic_by_id(it.topic_id)?)))
}

fn is_copy(image: &ClusterImage, topic: &str, mirror: &Mirror, source_topic_id: Uuid) -> bool {
    let entry = image.mirroring_topic(topic);
    entry.is_some_and(|it| it.mirror == mirror.name && it.source_topic_id == source_topic_id)
}

fn new_entry(
    topic_id: Uuid,
    name: &str,
    mirror: &Mirror,
    source_topic_id: Uuid,
    now: i64,
) -> MirroredTopic {
    MirroredTopic {
        topic_id,
        name: name.to_owned(),
        mirror: mirror.name.clone(),
        source_topic_id,
        started_at_ms: now,
        complete_at_ms: now,
        takeover_epoch: None,
        state: MirrorState::Mirroring,
        marks: BTreeMap::new(),
    }
}

/// Returns a leader epoch that no partition of the topic has had.
fn next_epoch(topic: &Topic) -> i32 {
    topic.partitions.values().map(|it| it.leader_epoch.saturating_add(1)).max().unwrap_or(0)
}

fn epoch_records(topic: &Topic, leader_epoch: i32) -> impl Iterator<Item = MetadataRecord> {
    topic.partitions.iter().map(move |(index, partition)| {
        MetadataRecord::Partition(PartitionRecord {
            leader_epoch,
            partition_epoch: partition.partition_epoch.saturating_add(1),
            ..partition.record(topic.id, *index)
        })
    })
}

fn check_size(image: &ClusterImage, mirror: &str, added: usize) -> ChangeOutcome {
    let count: usize = copies(image, mirror).map(|(_, topic)| topic.partitions.len()).sum();
    if PARTITIONS_MAX < count + added {
        let why = format!(
            "Mirror '{mirror}' cannot get {added} more partition(s): it copies {count}, and the limit is {PARTITIONS_MAX}. Use a second \
             mirror."
        );
        return Err(ChangeRefusal::new(RefusalCause::PolicyViolation, why));
    }
    Ok(())
}

/// Refuses while a node does not know mirrors. A fenced broker counts too, because it can return without registering again.
fn check_nodes(image: &ClusterImage) -> ChangeOutcome {
    let brokers = image.brokers.values().filter(|it| !it.features.contains_key(FEATURE));
    // Only voters count, because a controller's registration outlives its membership in a dynamic quorum.
    let votes = |id| image.voter_nodes().is_empty() || image.voter(id).is_some();
    let controllers = image.controllers.values().filter(|it| votes(it.controller_id));
    let controllers = controllers.filter(|it| it.features.iter().all(|it| it.name != FEATURE));
    let mut ids = brokers.map(|it| it.id).chain(controllers.map(|it| it.controller_id));
    ids.next().map_or(Ok(()), |id| {
        let why = format!(
            "Node {id} cannot mirror: it is Apache Kafka, or an older sordini. Upgrade it, or unregister it if it is gone for good."
        );
        Err(ChangeRefusal::new(RefusalCause::UnsupportedVersion, why))
    })
}
