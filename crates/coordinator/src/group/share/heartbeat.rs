//! ShareGroupHeartbeat at its group: a member joins, stays alive, leaves, and receives its assignment.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::ClusterImage;
use kafka_protocol::messages::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    share_group_heartbeat_response::{Assignment, TopicPartitions},
};
use protocol::{error::ErrorCode, records::group::GroupRecord};
use uuid::Uuid;

use super::{
    MemberTimer, ShareGroup, ShareMember, ShareMetadata, config, epoch_record, member_tombstones,
    target_epoch_record, target_record,
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator, GroupKind, GroupTask,
        assignor::{MemberSubscription, PartitionSet, simple},
        consumer::hash,
        refusal::{
            GroupRefusal, check_not_blank, invalid, is_full, not_found, not_of_kind, refusal,
            unknown_member,
        },
        request::{ClientRequest, GroupClient, GroupResponse},
    },
};

/// The epochs of a heartbeat that joins, and of one that leaves.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

impl GroupCoordinator {
    pub(crate) fn share_heartbeat(
        &mut self,
        ticket: Ticket,
        heartbeat: ClientRequest<ShareGroupHeartbeatRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let ClientRequest { client, body } = heartbeat;
        let outcome = validate(&body).and_then(|()| match body.member_epoch {
            LEAVES => self.share_leave(&body, env),
            _ => self.share_step(&client, &body, env),
        });
        let (response, effects) = outcome.unwrap_or_else(|GroupRefusal { code, message }| {
            let response = ShareGroupHeartbeatResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(message.into()));
            (response, Effects::default())
        });
        effects.with_response(ticket, GroupResponse::ShareHeartbeat(response))
    }

    fn share_leave(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        env: &Env<'_>,
    ) -> Result<(ShareGroupHeartbeatResponse, Effects), GroupRefusal> {
        let group_id = &*request.group_id.0;
        let group = match self.groups.get(group_id) {
            Some(Group::Share(group)) => group,
            Some(_) => return Err(not_of_kind(GroupKind::Share, group_id)),
            None => return Err(not_found("Group", group_id)),
        };
        let member_id = &*request.member_id;
        if !group.members.contains_key(member_id) {
            return Err(unknown_member(group_id, member_id));
        }
        let response = ShareGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(LEAVES);
        let effects = Effects::write(group.removal(group_id, member_id, env));
        Ok((response, effects))
    }

    fn share_step(
        &mut self,
        client: &GroupClient,
        request: &ShareGroupHeartbeatRequest,
        env: &Env<'_>,
    ) -> Result<(ShareGroupHeartbeatResponse, Effects), GroupRefusal> {
        let joins = request.member_epoch == JOINS;
        let new = ShareGroup::default();
        let (group_id, group) = match self.groups.get_key_value(&*request.group_id.0) {
            Some((id, Group::Share(group))) => (Arc::clone(id), group),
            None if joins => (Arc::from(&*request.group_id.0), &new),
            Some(_) => return Err(not_of_kind(GroupKind::Share, &request.group_id)),
            None => return Err(not_found("Share group", &request.group_id)),
        };
        let member_id: Arc<str> = Arc::from(&*request.member_id);
        let known = group.members.get(&member_id);
        check_member(group, &group_id, &member_id, request.member_epoch, env)?;

        let metadata = updated_metadata(known, client, request);
        let config = config(&group_id, env);
        let step = group.step(&group_id, &member_id, metadata, config.assignment_interval_ms, env);

        let mut response = ShareGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(step.member.epoch)
            .with_heartbeat_interval_ms(config.heartbeat_interval_ms);
        let is_other = known.is_none_or(|known| known.assigned != step.member.assigned);
        if joins || request.subscribed_topic_names.is_some() || is_other {
            response.assignment = Some(assignment(&step.member.assigned));
        }
        let session = MemberTimer::Session(Arc::clone(&member_id));
        if known.is_some() {
            // The session is renewed before the append, because the member is alive even if its records cannot be written.
            self.set_timer(&group_id, session.clone(), config.session_timeout_ms, env);
        }
        let initializes = !step.tasks.is_empty();
        let settled_in = step.is_settled.then_some(env.image.offset);
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            machine.set_timer(&group_id, session, config.session_timeout_ms, env);
            if let Some(Group::Share(group)) = machine.groups.get_mut(&group_id)
                && settled_in.is_some()
            {
                group.settled_in = settled_in;
            }
            if initializes {
                machine.wait_for_states(&group_id, env);
            }
            Vec::new()
        };
        let effects = Effects { tasks: step.tasks, ..Effects::write_then(step.records, then) };
        Ok((response, effects))
    }
}

/// The outcome of a member's heartbeat.
struct ShareStep {
    records: Vec<GroupRecord>,
    member: ShareMember,
    tasks: Vec<GroupTask>,
    /// The heartbeat has found no work for any member.
    is_settled: bool,
}

impl ShareGroup {
    fn step(
        &self,
        group_id: &Arc<str>,
        member_id: &Arc<str>,
        metadata: ShareMetadata,
        assignment_interval_ms: i32,
        env: &Env<'_>,
    ) -> ShareStep {
        let known = self.members.get(member_id);
        let mut records = Vec::new();
        let is_other = known.is_none_or(|known| known.metadata != metadata);
        if is_other {
            records.push(metadata.record(group_id, member_id));
        }
        let mut epoch = self.epoch;
        let mut target_epoch = self.target_epoch;
        let mut target = self.targets.get(member_id).cloned().unwrap_or_default();
        // The subscriptions of all members are scanned only if something has changed.
        let looks = is_other || self.settled_in != Some(env.image.offset);
        let mut all_metadata: BTreeMap<&Arc<str>, &ShareMetadata> = BTreeMap::new();
        if looks {
            all_metadata.extend(self.members.iter().map(|(id, it)| (id, &it.metadata)));
            all_metadata.insert(member_id, &metadata);
            let hash = hash_of(all_metadata.values().copied(), env.image);
            let reads_others =
                known.is_none_or(|known| known.metadata.topic_names != metadata.topic_names);
            if reads_others
                || hash != self.metadata_hash
                || self.has_new_states(&all_metadata, env.image)
            {
                epoch += 1;
                records.push(epoch_record(group_id, epoch, hash));
            }
        }

        // A timestamp in the future, as after the clock was set back, does not delay the assignment.
        let since_ms = env.now - self.target_timestamp;
        let rests = (0..i64::from(assignment_interval_ms)).contains(&since_ms);
        // The assignment interval does not delay a member's first partitions, because its next heartbeat may be seconds away. It does apply
        // until they are initialized, because an assignment without them would cost one more epoch.
        let gets_first_partitions =
            || target.is_empty() && self.can_assign_to(&metadata, env.image);
        if target_epoch < epoch && (!rests || gets_first_partitions()) {
            target_epoch = epoch;
            for (id, assigned) in self.assign(&all_metadata, env.image) {
                if self.targets.get(id) != Some(&assigned) {
                    records.push(target_record(group_id, id, &assigned));
                }
                if id == member_id {
                    target = assigned;
                }
            }
            records.push(target_epoch_record(group_id, epoch, env.now));
        }

        let mut member = known.cloned().unwrap_or_default();
        if known.is_none() || member.epoch != target_epoch || member.assigned != target {
            member.previous_epoch = member.epoch;
            member.epoch = target_epoch;
            member.assigned = target;
            records.push(member.record(group_id, member_id));
        }
        member.metadata = metadata.clone();

        let (states, tasks) = self.begin_states(group_id, &all_metadata, epoch, env);
        let is_settled = !is_other && epoch == self.target_epoch && states.is_none();
        records.extend(states);
        ShareStep { records, member, tasks, is_settled }
    }

    /// Returns whether one of the member's subscribed topics has initialized partitions.
    fn can_assign_to(&self, metadata: &ShareMetadata, image: &ClusterImage) -> bool {
        let mut subscribed = topics(std::iter::once(metadata), image).into_iter();
        subscribed.any(|topic| self.states.initialized.contains_key(&topic))
    }

    /// Returns whether the assignable partitions differ from those in the target assignment.
    fn has_new_states(
        &self,
        all_metadata: &BTreeMap<&Arc<str>, &ShareMetadata>,
        image: &ClusterImage,
    ) -> bool {
        if self.target_epoch < self.epoch {
            return false;
        }
        let mut assigned = PartitionSet::new();
        for (topic, indexes) in self.targets.values().flatten() {
            assigned.entry(*topic).or_default().extend(indexes);
        }
        self.readable(all_metadata, image) != assigned
    }

    /// Returns the assignable partitions: those of subscribed topics whose state the share coordinator has.
    fn readable(
        &self,
        all_metadata: &BTreeMap<&Arc<str>, &ShareMetadata>,
        image: &ClusterImage,
    ) -> PartitionSet {
        let read = topics(all_metadata.values().copied(), image);
        let mut readable = self.states.initialized.clone();
        readable.retain(|topic, _| read.contains(topic));
        readable
    }

    fn assign<'a>(
        &self,
        all_metadata: &BTreeMap<&'a Arc<str>, &ShareMetadata>,
        image: &ClusterImage,
    ) -> Vec<(&'a Arc<str>, PartitionSet)> {
        let nothing = PartitionSet::new();
        let subscriptions = all_metadata.values();
        let subscriptions: Vec<BTreeSet<Uuid>> =
            subscriptions.map(|metadata| topics(std::iter::once(*metadata), image)).collect();
        let members = all_metadata.keys().zip(&subscriptions);
        let members: Vec<MemberSubscription<'_>> = members
            .map(|(id, topics)| MemberSubscription {
                id,
                instance_id: None,
                topics,
                before: self.targets.get(*id).unwrap_or(&nothing),
            })
            .collect();
        let assigned = simple::assign(&members, &self.readable(all_metadata, image));
        all_metadata.keys().copied().zip(assigned).collect()
    }

    /// Returns the records that remove a member from the group.
    pub(crate) fn removal(
        &self,
        group_id: &str,
        member_id: &str,
        env: &Env<'_>,
    ) -> Vec<GroupRecord> {
        let mut records = Vec::from(member_tombstones(group_id, member_id));
        let others = self.members.iter().filter(|(id, _)| ***id != *member_id);
        let hash = hash_of(others.map(|(_, member)| &member.metadata), env.image);
        let epoch = self.epoch + 1;
        records.push(epoch_record(group_id, epoch, hash));
        if self.members.len() == 1 {
            // The target assignment is empty, and no member is left whose heartbeat would compute it.
            records.push(target_epoch_record(group_id, epoch, 0));
        }
        records
    }
}

fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), GroupRefusal> {
    check_not_blank(&[
        ("GroupId", Some(&request.group_id)),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    let names = request.subscribed_topic_names.as_ref();
    if request.member_epoch == JOINS && names.is_none_or(Vec::is_empty) {
        return Err(invalid("SubscribedTopicNames must be set in first request."));
    }
    if request.member_epoch < LEAVES {
        return Err(invalid("MemberEpoch is invalid."));
    }
    Ok(())
}

fn check_member(
    group: &ShareGroup,
    group_id: &str,
    member_id: &str,
    epoch: i32,
    env: &Env<'_>,
) -> Result<(), GroupRefusal> {
    let Some(member) = group.members.get(member_id) else {
        if env.config.share.max_size <= group.members.len() {
            return Err(is_full(GroupKind::Share, env.config.share.max_size));
        }
        return match epoch {
            JOINS => Ok(()),
            _ => Err(unknown_member(group_id, member_id)),
        };
    };
    let is_current = epoch == member.epoch || epoch == member.previous_epoch;
    if epoch == JOINS || is_current {
        return Ok(());
    }
    let (than, and) = if epoch < member.epoch {
        (
            "smaller",
            format!(
                ", and it does not match the previous member epoch ({})",
                member.previous_epoch
            ),
        )
    } else {
        ("greater", String::new())
    };
    let message = format!(
        "The share group member has a {than} member epoch ({epoch}) than the one known by the group coordinator ({}){and}. \
         The member must abandon all its partitions and rejoin.",
        member.epoch
    );
    Err(refusal(ErrorCode::FencedMemberEpoch, message))
}

/// Returns the member's metadata after this request. Omitted fields keep their values.
fn updated_metadata(
    known: Option<&ShareMember>,
    client: &GroupClient,
    request: &ShareGroupHeartbeatRequest,
) -> ShareMetadata {
    let mut metadata = known.map_or_else(ShareMetadata::default, |known| known.metadata.clone());
    metadata.client_id = client.id.to_string();
    metadata.client_host = client.host();
    if let Some(rack_id) = &request.rack_id {
        metadata.rack_id = Some(rack_id.to_string());
    }
    if let Some(names) = &request.subscribed_topic_names {
        metadata.topic_names = names.iter().map(|name| Arc::from(&***name)).collect();
    }
    metadata
}

/// Returns the ids of the existing topics that these members subscribe to.
pub(super) fn topics<'a>(
    all_metadata: impl Iterator<Item = &'a ShareMetadata>,
    image: &ClusterImage,
) -> BTreeSet<Uuid> {
    let names = all_metadata.flat_map(|metadata| &metadata.topic_names);
    let topics = names.filter_map(|name| image.topic(name));
    topics.map(|topic| topic.id).collect()
}

fn hash_of<'a>(all_metadata: impl Iterator<Item = &'a ShareMetadata>, image: &ClusterImage) -> i64 {
    let names: BTreeSet<&Arc<str>> =
        all_metadata.flat_map(|metadata| &metadata.topic_names).collect();
    hash(&names, image)
}

fn assignment(partitions: &PartitionSet) -> Assignment {
    let topics = partitions.iter().map(|(topic, indexes)| {
        TopicPartitions::default()
            .with_topic_id(*topic)
            .with_partitions(indexes.iter().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
