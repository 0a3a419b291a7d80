//! The migration of groups between the classic and the consumer protocol.
//!
//! - An empty group is converted when a member of the other protocol joins. Its offsets do not change.
//! - A classic group is upgraded when the first member of the consumer protocol joins, and downgraded when the last one
//!   leaves, if `group.consumer.migration.policy` allows it and all classic members are consumers whose metadata can be
//!   decoded. No member has to stop. The generation continues as the epoch, and the epoch as the generation.
//! - A classic group stays classic while an assignment has user data, as custom assignors write it. The conversion would lose that data.
//! - A conversion is one batch: the tombstones of the old type and the records of the new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use cluster::ClusterImage;
use protocol::{
    error::ErrorCode,
    records::group::{GroupMetadataKey, GroupMetadataValue, GroupRecord, MemberMetadata},
};

use super::{
    ConsumerGroup, MemberTimer, epoch_record,
    member::{
        ClassicDetails, ConsumerMember, ConsumerMetadata, CurrentAssignment, MemberState,
        OwnedPartitions, sorted,
    },
    target_epoch_record, target_record,
};
use crate::{
    Env, RequestResult, Ticket,
    group::{
        Group, GroupCoordinator, GroupKind,
        assignor::PartitionSet,
        classic::ClassicGroup,
        embedded::{EmbeddedAssignment, EmbeddedSubscription, encode_assignment},
        protocols::{self, CONSUMER},
        refusal::{GroupRefusal, not_found, not_of_kind, refusal},
    },
};

/// The changes that turn the existing group, or none, into the consumer group that a member joins. All are empty if it already is one.
#[derive(Default)]
pub(super) struct GroupConversion {
    /// The new or converted group, which the coordinator does not have until the records are replayed.
    pub(super) group: Option<ConsumerGroup>,
    /// The records that convert the group.
    pub(super) records: Vec<GroupRecord>,
    /// The group has classic members, which may have requests waiting.
    pub(super) upgrades: bool,
}

impl GroupCoordinator {
    pub(super) fn convert_for_join(
        &self,
        group_id: &Arc<str>,
        joins: bool,
        env: &Env<'_>,
    ) -> Result<GroupConversion, GroupRefusal> {
        let group = match self.groups.get(group_id) {
            Some(Group::Consumer(_)) => return Ok(GroupConversion::default()),
            None if joins => {
                return Ok(GroupConversion {
                    group: Some(ConsumerGroup::default()),
                    ..GroupConversion::default()
                });
            }
            None => return Err(not_found("Consumer group", group_id)),
            Some(Group::Share(_) | Group::Streams(_)) => {
                return Err(not_of_kind(GroupKind::Consumer, group_id));
            }
            Some(Group::Classic(_)) if !joins => {
                return Err(not_of_kind(GroupKind::Consumer, group_id));
            }
            Some(Group::Classic(group)) => group,
        };
        let mut append = group.tombstones(group_id);
        let mut upgraded = ConsumerGroup::default();
        let upgrades = !group.is_empty();
        if upgrades {
            let records = upgrade(group, group_id, env)?;
            for record in &records {
                upgraded.replay(record.clone(), env.now);
            }
            append.extend(records);
        }
        Ok(GroupConversion { group: Some(upgraded), records: append, upgrades })
    }

    /// Starts the sessions of the classic members of a group that has just been upgraded. Members that had a request
    /// waiting in the classic group must rejoin.
    pub(super) fn upgraded(
        &mut self,
        group_id: &Arc<str>,
        env: &Env<'_>,
    ) -> Vec<(Ticket, RequestResult<Self>)> {
        let members = match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => group.members.iter(),
            _ => return Vec::new(),
        };
        let sessions = members.filter_map(|(id, member)| {
            let classic = member.metadata.classic.as_ref()?;
            Some((Arc::clone(id), classic.session_timeout_ms))
        });
        for (member_id, timeout_ms) in sessions.collect::<Vec<_>>() {
            self.set_timer(group_id, MemberTimer::Session(member_id), timeout_ms, env);
        }
        let waiting = mem::take(&mut self.orphaned_tickets).into_iter();
        let waiting = waiting.map(|ticket| (ticket, Err(ErrorCode::RebalanceInProgress)));
        waiting.collect()
    }
}

/// Returns the records of the consumer group that this classic group becomes.
fn upgrade(
    group: &ClassicGroup,
    group_id: &str,
    env: &Env<'_>,
) -> Result<Vec<GroupRecord>, GroupRefusal> {
    let refused = |reason: &str| {
        refusal(
            ErrorCode::GroupIdNotFound,
            format!("Cannot upgrade classic group {group_id} to consumer group because {reason}."),
        )
    };
    let groups = &env.config.groups;
    if !groups.consumer_migration_policy.upgrades() {
        return Err(refused("the online upgrade is disabled"));
    }
    if !group.is_of_consumers() {
        return Err(refused("the group does not use the consumer embedded protocol"));
    }
    if groups.consumer_max_size < group.member_count() {
        return Err(refused("the group size exceeds the consumer group maximum size"));
    }
    let epoch = group.generation();
    let mut upgraded = ConsumerGroup { epoch, target_epoch: epoch, ..ConsumerGroup::default() };
    let mut targets = BTreeMap::new();
    for migrating in group.migrating_members() {
        let malformed = || refused("the embedded consumer protocol is malformed");
        let subscription =
            EmbeddedSubscription::decode(migrating.metadata).ok_or_else(malformed)?;
        let assigned = EmbeddedAssignment::decode(migrating.assignment).ok_or_else(malformed)?;
        if assigned.has_user_data {
            return Err(refused(
                "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default assignor \
                 before re-attempting the upgrade",
            ));
        }
        let target = by_id(&assigned.partitions, env.image);
        let owned = target.iter().map(|(topic, indexes)| {
            let indexes = indexes.iter().map(|index| (*index, epoch)).collect();
            (*topic, indexes)
        });
        let metadata = ConsumerMetadata {
            instance_id: migrating.instance_id.map(Arc::from),
            rack_id: subscription.rack_id.map(Arc::from),
            client_id: Arc::from(migrating.client_id),
            client_host: Arc::from(migrating.client_host),
            topic_names: sorted(subscription.topics.iter().map(|name| &**name)),
            rebalance_timeout_ms: migrating.rebalance_timeout_ms,
            classic: Some(Box::new(ClassicDetails {
                session_timeout_ms: migrating.session_timeout_ms,
                protocols: migrating
                    .protocols
                    .map(|(name, metadata)| (Arc::from(name), metadata.clone()))
                    .collect(),
            })),
            ..ConsumerMetadata::default()
        };
        let current = CurrentAssignment {
            epoch,
            previous_epoch: epoch,
            state: MemberState::Stable,
            assigned: owned.collect::<OwnedPartitions>(),
            revoking: OwnedPartitions::new(),
        };
        let member = ConsumerMember { metadata: Arc::new(metadata), current: Arc::new(current) };
        targets.insert(Arc::clone(migrating.id), target);
        upgraded.subscriptions.add(&member.metadata);
        upgraded.members.insert(Arc::clone(migrating.id), member);
    }

    let hash = upgraded.hash(&BTreeMap::new(), &BTreeMap::new(), env.image);
    let members = || upgraded.members.iter();
    let mut records: Vec<GroupRecord> =
        members().map(|(id, member)| member.metadata.record(group_id, id)).collect();
    records.push(epoch_record(group_id, epoch, hash));
    let targets = targets.iter();
    records.extend(targets.map(|(id, target)| target_record(group_id, id, target)));
    records.push(target_epoch_record(group_id, epoch, 0));
    records.extend(members().map(|(id, member)| member.current.record(group_id, id)));
    Ok(records)
}

impl ConsumerGroup {
    /// Returns the records that downgrade the group, if only classic members are left without `removed` and the configuration allows it.
    pub(super) fn downgraded_without(
        &self,
        group_id: &str,
        removed: &BTreeSet<&Arc<str>>,
        env: &Env<'_>,
    ) -> Option<Vec<GroupRecord>> {
        let groups = &env.config.groups;
        let staying = || self.members.iter().filter(|(id, _)| !removed.contains(id));
        let allowed = groups.consumer_migration_policy.downgrades();
        if !allowed
            || staying().next().is_none()
            || groups.max_size < staying().count()
            || !staying().all(|(_, member)| member.is_classic())
        {
            return None;
        }
        let mut records = self.tombstones(group_id);
        records.push(downgrade(group_id, self.epoch, staying(), env));
        Some(records)
    }
}

/// Builds the record of a classic group with these members. Each keeps its current assignment.
fn downgrade<'a>(
    group_id: &str,
    generation: i32,
    members: impl Iterator<Item = (&'a Arc<str>, &'a ConsumerMember)> + Clone,
    env: &Env<'_>,
) -> GroupRecord {
    let protocols = |member: &'a ConsumerMember| {
        let classic = member.metadata.classic.as_ref();
        classic.into_iter().flat_map(|classic| &*classic.protocols)
    };
    let metadata = |member: &'a ConsumerMember, protocol: &str| {
        let mut protocols = protocols(member);
        protocols.find(|(name, _)| **name == *protocol).map(|(_, metadata)| metadata)
    };
    let names = |member| protocols(member).map(|(name, _)| &**name);
    let common = protocols::common(members.clone().map(|(_, member)| names(member)));
    let first = members.clone().next();
    let mut candidates = first.into_iter().flat_map(|(_, first)| names(first));
    let protocol = common.and_then(|common| candidates.find(|name| common.contains(name)));
    let protocol = protocol.unwrap_or_default();
    let written = members.clone().map(|(id, member)| {
        let classic = member.metadata.classic.as_deref();
        MemberMetadata {
            member_id: (**id).to_owned(),
            group_instance_id: member.metadata.instance_id.as_deref().map(str::to_owned),
            client_id: (*member.metadata.client_id).to_owned(),
            client_host: (*member.metadata.client_host).to_owned(),
            rebalance_timeout: member.metadata.rebalance_timeout_ms,
            session_timeout: classic.map_or(0, |classic| classic.session_timeout_ms),
            subscription: metadata(member, protocol).cloned().unwrap_or_default(),
            assignment: assignment(member, env.image),
        }
    });
    let leader = members.clone().next().map(|(id, _)| (**id).to_owned());
    GroupRecord::GroupMetadata {
        key: GroupMetadataKey { group: group_id.to_owned() },
        value: Some(GroupMetadataValue {
            protocol_type: CONSUMER.to_owned(),
            generation,
            protocol: Some(protocol.to_owned()),
            leader,
            current_state_timestamp: env.now,
            members: written.collect(),
        }),
    }
}

/// Encodes a classic member's assignment in the version of its subscription.
pub(super) fn assignment(member: &ConsumerMember, image: &ClusterImage) -> Bytes {
    let metadata = member.metadata.classic.as_ref();
    let metadata = metadata.and_then(|classic| classic.protocols.first());
    let version = metadata.and_then(|(_, metadata)| EmbeddedSubscription::decode(metadata));
    let version = version.map_or(0, |subscription| subscription.version);
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, indexes) in &member.current.assigned {
        if let Some(topic) = image.topic_by_id(*topic) {
            topics.insert(&topic.name, indexes.keys().copied().collect());
        }
    }
    encode_assignment(version, topics.into_iter())
}

/// Replaces topic names with topic ids, and leaves out topics that do not exist.
pub(super) fn by_id(partitions: &[(String, Vec<i32>)], image: &ClusterImage) -> PartitionSet {
    let mut by_id = PartitionSet::new();
    for (name, indexes) in partitions {
        if let Some(topic) = image.topic(name)
            && !indexes.is_empty()
        {
            by_id.entry(topic.id).or_default().extend(indexes);
        }
    }
    by_id
}
