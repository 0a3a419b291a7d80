//! ConsumerGroupHeartbeat at its group: updates the member's metadata and takes one reconciliation step.
//!
//! 1. Identify the member: it is new, known by its epoch, or returning with an instance id.
//! 2. Update its subscription. A changed subscription, assignor or topic bumps the group epoch.
//! 3. Compute the target assignment if the epoch has advanced and the assignment interval has passed.
//! 4. Move the member as far towards its target as is possible now.

use std::{collections::BTreeMap, sync::Arc};

use kafka_protocol::{
    messages::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
        consumer_group_heartbeat_response::{Assignment, TopicPartitions},
    },
    protocol::StrBytes,
};
use protocol::{error::ErrorCode, records::group::GroupRecord};
use storage::properties::encode_uuid;
use uuid::Uuid;

use super::{
    ConsumerGroup, MemberTimer, config, epoch_record,
    member::{
        self, AWAY, ConsumerMember, ConsumerMetadata, CurrentAssignment, MemberState,
        OwnedPartitions, sorted,
    },
    reconciliation::{ReconciliationGoal, UnknownState},
    refusal::{check_epoch, validate},
    regex,
    subscription::TopicsHash,
    target_epoch_record, target_record,
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator, GroupKind,
        assignor::PartitionSet,
        refusal::{
            GroupRefusal, check_instance, is_full, not_found, refusal, unknown_instance,
            unknown_member, unreleased,
        },
        request::{ClientRequest, ConsumerHeartbeat, GroupClient, GroupResponse},
    },
};

/// The value that means "unchanged" in a heartbeat.
pub(super) const UNCHANGED: i32 = -1;

/// The member that a join or a heartbeat comes from.
pub(super) struct SendingMember {
    pub(super) member: ConsumerMember,
    /// The group did not know this member.
    pub(super) is_new: bool,
    /// The static member with the same instance id that this member replaces.
    pub(super) replaces: Option<Arc<str>>,
}

/// The outcome of a member's request, in either protocol.
pub(super) struct ConsumerStep {
    pub(super) records: Vec<GroupRecord>,
    pub(super) current: Arc<CurrentAssignment>,
    pub(super) update: TransientUpdate,
}

/// The effects of a step on state outside the log.
pub(super) struct TransientUpdate {
    /// The group has regular expressions to resolve.
    resolve: bool,
    /// The hash of the group's subscribed topics, if it was computed.
    hashed: Option<Arc<TopicsHash>>,
}

impl GroupCoordinator {
    pub(crate) fn consumer_heartbeat(
        &mut self,
        ticket: Ticket,
        heartbeat: ConsumerHeartbeat,
        env: &mut Env<'_>,
    ) -> Effects {
        let ConsumerHeartbeat { sent, regex } = heartbeat;
        let ClientRequest { client, mut body } = sent;
        let outcome = validate(&body, client.version, &env.config.groups).and_then(|()| {
            if body.member_id.is_empty() {
                body.member_id = StrBytes::from_string(new_member_id(env));
            }
            if body.member_epoch < 0 {
                self.heartbeat_leave(&body, env)
            } else {
                self.heartbeat_step(&client, &body, regex, env)
            }
        });
        let (response, effects) = outcome.unwrap_or_else(|GroupRefusal { code, message }| {
            let response = ConsumerGroupHeartbeatResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(message.into()));
            (response, Effects::default())
        });
        effects.with_response(ticket, GroupResponse::ConsumerHeartbeat(response))
    }

    fn heartbeat_step(
        &mut self,
        client: &GroupClient,
        request: &ConsumerGroupHeartbeatRequest,
        regex: Result<(), String>,
        env: &mut Env<'_>,
    ) -> Result<(ConsumerGroupHeartbeatResponse, Effects), GroupRefusal> {
        let group_id: Arc<str> = match self.groups.get_key_value(&*request.group_id.0) {
            Some((id, _)) => Arc::clone(id),
            None => Arc::from(&*request.group_id.0),
        };
        let joins = request.member_epoch == 0;
        let conversion = self.convert_for_join(&group_id, joins, env)?;
        let group = match (&conversion.group, self.groups.get(&group_id)) {
            (Some(group), _) | (None, Some(Group::Consumer(group))) => group,
            _ => return Err(not_found("Group", &group_id)),
        };

        let owned = request.topic_partitions.as_ref().map(|topics| {
            let mut owned = PartitionSet::new();
            for topic in topics {
                owned.entry(topic.topic_id).or_default().extend(&topic.partitions);
            }
            owned
        });
        let member_id: Arc<str> = group.member_id(&request.member_id);
        let sender = group.sender(&group_id, &member_id, request, owned.as_ref(), env)?;
        let metadata = updated_metadata(&sender.member.metadata, client, request);
        let access = (!metadata.topic_regex.is_empty()).then(|| client.access.detached());
        let was_classic = sender.member.is_classic();
        let is_itself = sender.is_itself();
        let watched = sender.watched();
        let before = Arc::clone(&sender.member.current);
        group.check_regex(&sender.member.metadata, &metadata, regex)?;
        let step = group.step(&group_id, &member_id, sender, metadata, owned.as_ref(), env)?;

        let config = config(&group_id, env);
        let names_topics =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let says_all = request.rebalance_timeout_ms != UNCHANGED && names_topics && owned.is_some();
        let is_full = joins || says_all;
        let mut response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some((*member_id).to_owned().into()))
            .with_member_epoch(step.current.epoch)
            .with_heartbeat_interval_ms(config.heartbeat_interval_ms);
        if is_full || !same_partitions(&before.assigned, &step.current.assigned) {
            response.assignment = Some(assignment(&step.current.assigned));
        }

        let session = MemberTimer::Session(Arc::clone(&member_id));
        if is_itself {
            // The session is renewed before the append, because the member is alive even if its records cannot be written.
            self.set_timer(&group_id, session.clone(), config.session_timeout_ms, env);
        }
        let upgrades = conversion.upgrades;
        let mut records = conversion.records;
        let update = step.update;
        records.extend(step.records);
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            let responses = if upgrades { machine.upgraded(&group_id, env) } else { Vec::new() };
            if let Some(access) = access
                && let Some(Group::Consumer(group)) = machine.groups.get_mut(&group_id)
            {
                group.refresh.access = access;
            }
            machine.apply_update(&group_id, &update, env);
            machine.set_revocation_deadline(&group_id, &member_id, watched.as_ref(), env);
            machine.set_timer(&group_id, session, config.session_timeout_ms, env);
            if was_classic {
                machine.cancel_timer(&group_id, MemberTimer::Join(Arc::clone(&member_id)));
                machine.cancel_timer(&group_id, MemberTimer::Sync(member_id));
            }
            responses
        };
        Ok((response, Effects::write_then(records, then)))
    }

    /// Applies a step's effects outside the log, once its records are in the log.
    pub(super) fn apply_update(
        &mut self,
        group_id: &Arc<str>,
        update: &TransientUpdate,
        env: &Env<'_>,
    ) {
        if let Some(Group::Consumer(group)) = self.groups.get_mut(group_id)
            && update.hashed.is_some()
        {
            group.refresh.hashed.clone_from(&update.hashed);
        }
        if update.resolve && !self.has_timer(group_id, &MemberTimer::Regexes) {
            self.set_timer(group_id, MemberTimer::Regexes, 0, env);
        }
    }

    /// Sets the deadline by which the member must revoke partitions. `watched` is the state that already has a deadline.
    fn set_revocation_deadline(
        &mut self,
        group_id: &Arc<str>,
        member_id: &Arc<str>,
        watched: Option<&Arc<CurrentAssignment>>,
        env: &Env<'_>,
    ) {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return;
        };
        let member = group.members.get(member_id);
        let Some(member) = member.filter(|member| watched != Some(&member.current)) else {
            return;
        };
        let timer = MemberTimer::Rebalance(Arc::clone(member_id));
        if member.current.state == MemberState::Unrevoked {
            let timeout_ms = member.metadata.rebalance_timeout_ms;
            self.set_timer(group_id, timer, timeout_ms, env);
        } else {
            self.cancel_timer(group_id, timer);
        }
    }
}

impl ConsumerGroup {
    /// Identifies the sender of a heartbeat, or refuses it.
    fn sender(
        &self,
        group_id: &str,
        member_id: &Arc<str>,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&PartitionSet>,
        env: &Env<'_>,
    ) -> Result<SendingMember, GroupRefusal> {
        let epoch = request.member_epoch;
        let known = self.members.get(member_id);
        self.check_size(member_id, env.config.groups.consumer_max_size)?;
        let Some(instance_id) = request.instance_id.as_deref() else {
            return match known {
                Some(member) => {
                    check_epoch(&member.current, epoch, owned)?;
                    Ok(SendingMember::known(member))
                }
                None if epoch == 0 => Ok(SendingMember::new()),
                None => Err(unknown_member(group_id, member_id)),
            };
        };
        let owner = self.static_members.get(instance_id);
        let owner = owner.and_then(|id| Some((id, self.members.get(id)?)));
        match owner {
            None if epoch == 0 => Ok(known.map_or_else(SendingMember::new, SendingMember::known)),
            None => Err(unknown_instance(instance_id)),
            Some((id, member)) if epoch == 0 => {
                if !member.is_classic() && member.current.epoch != AWAY {
                    return Err(unreleased(member_id, instance_id, id));
                }
                Ok(SendingMember::replacing(id, member))
            }
            Some((id, member)) => {
                check_instance(id, member_id, instance_id)?;
                check_epoch(&member.current, epoch, owned)?;
                Ok(SendingMember::known(member))
            }
        }
    }

    pub(super) fn check_size(&self, member_id: &str, max_size: usize) -> Result<(), GroupRefusal> {
        if max_size <= self.members.len() && !self.members.contains_key(member_id) {
            return Err(is_full(GroupKind::Consumer, max_size));
        }
        Ok(())
    }

    /// Refuses an invalid regular expression that is new to the group. `found` is the result of its earlier check.
    fn check_regex(
        &self,
        before: &ConsumerMetadata,
        metadata: &ConsumerMetadata,
        found: Result<(), String>,
    ) -> Result<(), GroupRefusal> {
        let pattern = &metadata.topic_regex;
        if *pattern == before.topic_regex || 0 < self.regex_subscribers(pattern) {
            return Ok(());
        }
        found.map_err(|reason| {
            let reason = format!(
                "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}."
            );
            refusal(ErrorCode::InvalidRegularExpression, reason)
        })
    }

    /// Returns whether the assignment interval has passed since the last target assignment. It also counts as passed if the assignment's
    /// timestamp is in the future, as after the clock was set back.
    pub(super) fn may_compute(&self, group_id: &str, env: &Env<'_>) -> bool {
        let interval_ms = i64::from(config(group_id, env).assignment_interval_ms);
        let since_ms = env.now - self.target_timestamp;
        since_ms < 0 || interval_ms <= since_ms
    }

    /// Decides the next step of a member whose request has given it this `metadata`.
    pub(super) fn step(
        &self,
        group_id: &str,
        member_id: &Arc<str>,
        sender: SendingMember,
        metadata: ConsumerMetadata,
        owned: Option<&PartitionSet>,
        env: &Env<'_>,
    ) -> Result<ConsumerStep, GroupRefusal> {
        let SendingMember { member, is_new, replaces } = sender;
        let mut records = Vec::new();
        let mut current = Arc::clone(&member.current);
        if let Some(replaced) = &replaces {
            records.extend(member::tombstones(group_id, replaced));
            records.push(member.metadata.record(group_id, member_id));
            let nothing = PartitionSet::new();
            let target = self.targets.get(replaced).map_or(&nothing, |target| &**target);
            records.push(target_record(group_id, member_id, target));
            current = Arc::new(current.returning());
            records.push(current.record(group_id, member_id));
        }

        if is_new || metadata != *member.metadata {
            records.push(metadata.record(group_id, member_id));
        }
        let names_changed = metadata.topic_names != member.metadata.topic_names;
        let regex_changed = metadata.topic_regex != member.metadata.topic_regex;
        let mut bump = names_changed || metadata.assignor != member.metadata.assignor;
        let mut resolve = false;
        if regex_changed {
            let before = &member.metadata.topic_regex;
            if !before.is_empty() && self.regex_subscribers(before) <= 1 {
                records.push(regex::tombstone(group_id, before));
            }
            let pattern = &metadata.topic_regex;
            if pattern.is_empty() || self.regexes.contains_key(pattern) {
                bump = true;
            } else {
                resolve = true;
            }
        }
        resolve |= self.is_refresh_due(env);

        let mut epoch = self.epoch;
        let mut new_hash = None;
        if bump || !self.is_hash_current(env.image) {
            let mut changed = BTreeMap::from([(&**member_id, Some(&metadata))]);
            if let Some(replaced) = replaces.as_deref().filter(|it| **it != **member_id) {
                changed.insert(replaced, None);
            }
            let hashed = self.hash_after(&changed, env.image);
            bump |= hashed.hash != self.metadata_hash;
            if bump {
                epoch += 1;
                records.push(epoch_record(group_id, epoch, hashed.hash));
            }
            new_hash = Some(hashed);
        }

        let former = replaces.as_ref().unwrap_or(member_id);
        let mut target = self.targets.get(former).cloned().unwrap_or_default();
        let mut target_epoch = self.target_epoch;
        if target_epoch < epoch && self.may_compute(group_id, env) {
            let targets = self.assign(member_id, &metadata, replaces.as_ref(), env);
            target_epoch = epoch;
            target = Arc::default();
            for it in targets {
                if it.is_new() {
                    records.push(target_record(group_id, it.id, it.assigned()));
                }
                if *it.id == **member_id {
                    target = it.into_assigned();
                }
            }
            records.push(target_epoch_record(group_id, epoch, env.now));
        }

        let subscription_changed = names_changed || regex_changed;
        if subscription_changed
            || current.state != MemberState::Stable
            || current.epoch != target_epoch
        {
            let goal = ReconciliationGoal {
                epoch: target_epoch,
                target: &target,
                subscribed: &self.topic_ids(&metadata, env.image),
                subscription_changed,
                owned,
            };
            let next = current.reconcile(goal, |topic, index| self.is_free(topic, index));
            let next = next.map_err(|UnknownState| {
                refusal(
                    ErrorCode::FencedMemberEpoch,
                    "The consumer group member is in a unknown state. The member must abandon all its partitions and \
                     rejoin.",
                )
            })?;
            if let Some(next) = next {
                records.push(next.record(group_id, member_id));
                current = Arc::new(next);
            }
        }
        Ok(ConsumerStep { records, current, update: TransientUpdate { resolve, hashed: new_hash } })
    }
}

impl SendingMember {
    pub(super) fn new() -> Self {
        Self { member: ConsumerMember::default(), is_new: true, replaces: None }
    }

    pub(super) fn known(member: &ConsumerMember) -> Self {
        Self { member: member.clone(), is_new: false, replaces: None }
    }

    /// Returns whether the sender is a known member, and neither a new one nor a replacement.
    pub(super) fn is_itself(&self) -> bool {
        !self.is_new && self.replaces.is_none()
    }

    /// Returns the assignment that the member's rebalance timeout may already apply to. Classic members have other timers.
    pub(super) fn watched(&self) -> Option<Arc<CurrentAssignment>> {
        let is_watched = self.is_itself() && !self.member.is_classic();
        is_watched.then(|| Arc::clone(&self.member.current))
    }

    pub(super) fn replacing(id: &Arc<str>, member: &ConsumerMember) -> Self {
        Self { member: member.clone(), is_new: false, replaces: Some(Arc::clone(id)) }
    }
}

/// Returns the member's metadata after this request. Omitted fields keep their values.
fn updated_metadata(
    before: &ConsumerMetadata,
    client: &GroupClient,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerMetadata {
    let or = |said: Option<&StrBytes>, before: &Option<Arc<str>>| match (said, before) {
        (Some(said), Some(before)) if **said == **before => Some(Arc::clone(before)),
        (Some(said), _) => Some(Arc::from(&**said)),
        (None, before) => before.clone(),
    };
    let topic_names = request.subscribed_topic_names.as_ref();
    let topic_names = topic_names.map(|names| sorted(names.iter().map(|name| &***name)));
    let regex = request.subscribed_topic_regex.as_deref();
    ConsumerMetadata {
        instance_id: or(request.instance_id.as_ref(), &before.instance_id),
        rack_id: or(request.rack_id.as_ref(), &before.rack_id),
        client_id: Arc::clone(&client.id),
        client_host: same_or_new(&before.client_host, &client.host()),
        topic_names: topic_names.unwrap_or_else(|| before.topic_names.clone()),
        topic_regex: match regex {
            Some(regex) => same_or_new(&before.topic_regex, regex),
            None => Arc::clone(&before.topic_regex),
        },
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            UNCHANGED => before.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        assignor: or(request.server_assignor.as_ref(), &before.assignor),
        classic: None,
    }
}

pub(super) fn same_or_new(before: &Arc<str>, text: &str) -> Arc<str> {
    if **before == *text { Arc::clone(before) } else { Arc::from(text) }
}

fn same_partitions(a: &OwnedPartitions, b: &OwnedPartitions) -> bool {
    let keys = |owned: &OwnedPartitions| -> Vec<(Uuid, Vec<i32>)> {
        let topics = owned.iter();
        topics.map(|(topic, it)| (*topic, it.keys().copied().collect())).collect()
    };
    a == b || keys(a) == keys(b)
}

fn assignment(assigned: &OwnedPartitions) -> Assignment {
    let topics = assigned.iter().map(|(topic_id, partitions)| {
        TopicPartitions::default()
            .with_topic_id(*topic_id)
            .with_partitions(partitions.keys().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Generates an id as Apache Kafka does: a random UUID in URL-safe Base64 that does not begin with a dash.
pub(super) fn new_member_id(env: &mut Env<'_>) -> String {
    loop {
        let id = encode_uuid((env.new_id)());
        if !id.starts_with('-') {
            return id;
        }
    }
}
