//! Members of the classic protocol in a group of the consumer protocol. Their JoinGroup, SyncGroup, Heartbeat and
//! LeaveGroup responses present the member epoch as the generation.
//!
//! - JoinGroup plays the part of ConsumerGroupHeartbeat: the subscription carries the member's metadata, and a
//!   partition that it no longer lists as owned has been revoked. The response is immediate.
//! - There is no leader, because the broker assigns. SyncGroup returns the member's current assignment.
//! - A Heartbeat response tells a member to rejoin when it has a reconciliation step to take. A member that does not
//!   rejoin, or rejoins and sends no SyncGroup, within its rebalance timeout is removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use cluster::ClusterImage;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse, leave_group_response::MemberResponse,
};
use protocol::error::ErrorCode;

use super::{
    ConsumerGroup, MemberTimer,
    heartbeat::{SendingMember, new_member_id, same_or_new},
    member::{ClassicDetails, ConsumerMember, ConsumerMetadata, MemberState, sorted},
    migration::{assignment, by_id},
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        embedded::EmbeddedSubscription,
        protocols::{self, CONSUMER, MEMBER_ID_REQUIRED},
        refusal::{GroupRefusal, check_instance, find_member, refusal, unknown_instance},
        request::{ClientRequest, GroupClient, GroupResponse},
    },
};

impl GroupCoordinator {
    pub(crate) fn join_consumer_group(
        &mut self,
        ticket: Ticket,
        join: ClientRequest<JoinGroupRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let Some((group_id, group)) = self.consumer_group(&join.body.group_id) else {
            return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
        };
        if group.is_empty() {
            if !join.body.member_id.is_empty() {
                return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
            }
            let tombstones = group.tombstones(&group_id);
            let effects = Self::join_first(ticket, join, env);
            return Effects { append: [tombstones, effects.append].concat(), ..effects };
        }
        match self.join_step(&group_id, &join, env) {
            Ok((response, effects)) => effects.with_response(ticket, GroupResponse::Join(response)),
            Err(refusal) => Self::refuse_join(ticket, refusal.code),
        }
    }

    fn join_step(
        &mut self,
        group_id: &Arc<str>,
        join: &ClientRequest<JoinGroupRequest>,
        env: &mut Env<'_>,
    ) -> Result<(JoinGroupResponse, Effects), GroupRefusal> {
        let ClientRequest { client, body: join } = join;
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return Err(refusal(ErrorCode::UnknownMemberId, ""));
        };
        let has_id = !join.member_id.is_empty();
        let member_id: Arc<str> =
            if has_id { group.member_id(&join.member_id) } else { Arc::from(new_member_id(env)) };
        group.check_size(&member_id, env.config.groups.consumer_max_size)?;
        let inconsistent = || refusal(ErrorCode::InconsistentGroupProtocol, "");
        let (Some(first), true) = (join.protocols.first(), group.supports_protocols(join)) else {
            return Err(inconsistent());
        };
        let subscription =
            EmbeddedSubscription::decode(&first.metadata).ok_or_else(inconsistent)?;
        if !has_id && join.group_instance_id.is_none() && MEMBER_ID_REQUIRED <= client.version {
            let response = JoinGroupResponse::default()
                .with_member_id((*member_id).to_owned().into())
                .with_error_code(ErrorCode::MemberIdRequired.code());
            return Ok((response, Effects::default()));
        }

        let sender = group.joining(join, &member_id)?;
        let is_itself = sender.is_itself();
        let replaces_other_kind = sender.replaces.is_some() && !sender.member.is_classic();
        let owned = by_id(&subscription.owned, env.image);
        let metadata = updated_metadata(&sender.member.metadata, client, join, &subscription);
        let step = group.step(group_id, &member_id, sender, metadata, Some(&owned), env)?;
        let mut records = step.records;

        // The group may be downgraded, because its last member of the consumer protocol may just have returned as a classic one. No member
        // has left, so every member keeps its partitions.
        let mut is_downgraded = false;
        if replaces_other_kind {
            let mut after = group.clone();
            for record in &records {
                after.replay(record.clone(), env.now);
            }
            if let Some(downgraded) = after.downgraded_without(group_id, &Default::default(), env) {
                records.extend(downgraded);
                is_downgraded = true;
            }
        }
        let response = JoinGroupResponse::default()
            .with_member_id((*member_id).to_owned().into())
            .with_generation_id(step.current.epoch)
            .with_protocol_type(Some(CONSUMER.into()))
            .with_protocol_name(Some(first.name.clone()));

        let timer = |timer: fn(Arc<str>) -> MemberTimer| timer(Arc::clone(&member_id));
        let session = timer(MemberTimer::Session);
        let join_timer = timer(MemberTimer::Join);
        let sync_timer = timer(MemberTimer::Sync);
        let rebalance_timer = timer(MemberTimer::Rebalance);
        let session_timeout_ms = join.session_timeout_ms;
        let rebalance_timeout_ms = join.rebalance_timeout_ms;
        if is_itself {
            // The session is renewed before the append, because the member is alive even if its records cannot be written.
            self.set_timer(group_id, session.clone(), session_timeout_ms, env);
        }
        let group_id = Arc::clone(group_id);
        let update = step.update;
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            if is_downgraded {
                machine.on_downgraded(&group_id, false, env);
                return Vec::new();
            }
            machine.apply_update(&group_id, &update, env);
            // A classic member needs no revocation deadline, because the join and sync timeouts limit its steps.
            machine.cancel_timer(&group_id, rebalance_timer);
            machine.cancel_timer(&group_id, join_timer);
            machine.set_timer(&group_id, session, session_timeout_ms, env);
            machine.set_timer(&group_id, sync_timer, rebalance_timeout_ms, env);
            Vec::new()
        };
        Ok((response, Effects::write_then(records, then)))
    }

    pub(crate) fn sync_consumer_group(
        &mut self,
        sync: SyncGroupRequest,
        env: &Env<'_>,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let (group_id, member_id, member, target_epoch) = self.classic_member(
            &sync.group_id,
            &sync.member_id,
            sync.group_instance_id.as_deref(),
            sync.generation_id,
        )?;
        let classic = member.metadata.classic.as_deref();
        let (session_timeout_ms, name) = classic.map_or((0, ""), |classic| {
            let first = classic.protocols.first();
            (classic.session_timeout_ms, first.map_or("", |(name, _)| &**name))
        });
        let other = |said: Option<&str>, known: &str| said.is_some_and(|said| said != known);
        if other(sync.protocol_type.as_deref(), CONSUMER)
            || other(sync.protocol_name.as_deref(), name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member in an older epoch must rejoin, unless it stays in that epoch to revoke partitions: it has then rejoined already.
        if member.current.epoch < target_epoch && member.current.state != MemberState::Unrevoked {
            self.request_rejoin(&group_id, &member_id, &member, env);
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.cancel_timer(&group_id, MemberTimer::Sync(Arc::clone(&member_id)));
        self.set_timer(&group_id, MemberTimer::Session(member_id), session_timeout_ms, env);
        Ok(SyncGroupResponse::default()
            .with_protocol_type(sync.protocol_type)
            .with_protocol_name(sync.protocol_name)
            .with_assignment(assignment(&member, env.image)))
    }

    pub(crate) fn heartbeat_consumer_group(
        &mut self,
        heartbeat: &HeartbeatRequest,
        env: &Env<'_>,
    ) -> Result<(), ErrorCode> {
        let (group_id, member_id, member, target_epoch) = self.classic_member(
            &heartbeat.group_id,
            &heartbeat.member_id,
            heartbeat.group_instance_id.as_deref(),
            heartbeat.generation_id,
        )?;
        let session_timeout_ms =
            member.metadata.classic.as_ref().map_or(0, |it| it.session_timeout_ms);
        let timer = MemberTimer::Session(Arc::clone(&member_id));
        self.set_timer(&group_id, timer, session_timeout_ms, env);
        let has_a_step = match member.current.state {
            _ if member.current.epoch < target_epoch => true,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => match self.groups.get(&group_id) {
                Some(Group::Consumer(group)) => !group.waits_for_others(&member_id, &member),
                _ => false,
            },
            MemberState::Stable | MemberState::Unknown => false,
        };
        if has_a_step || self.needs_rejoin_to_assign(&group_id, env) {
            self.request_rejoin(&group_id, &member_id, &member, env);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Returns whether a classic member must rejoin so that the target assignment is computed. That is needed only if no member uses the
    /// consumer protocol, whose heartbeats compute it. Apache Kafka makes no member rejoin. If its group may not be downgraded, the
    /// partitions of the last such member stay unread until a member joins.
    fn needs_rejoin_to_assign(&mut self, group_id: &Arc<str>, env: &Env<'_>) -> bool {
        let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) else {
            return false;
        };
        if group.is_computed(env.image) || !group.members.values().all(ConsumerMember::is_classic) {
            return false;
        }
        if !group.is_hash_current(env.image) {
            let hashed = group.hash_after(&BTreeMap::new(), env.image);
            if hashed.hash == group.metadata_hash {
                // The group's subscribed topics have not changed, and the next heartbeat need not check again.
                group.refresh.hashed = Some(hashed);
            }
        }
        !group.is_computed(env.image) && group.may_compute(group_id, env)
    }

    /// Handles LeaveGroup, which can remove members of both protocols, and can name a member by its instance id alone.
    pub(crate) fn leave_consumer_group(
        &mut self,
        ticket: Ticket,
        leave: ClientRequest<LeaveGroupRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let leave = leave.body;
        let Some((group_id, group)) = self.consumer_group(&leave.group_id) else {
            return Effects::respond(ticket, Err(ErrorCode::UnknownMemberId));
        };
        let mut leaving = BTreeSet::new();
        let mut responses = Vec::with_capacity(leave.members.len());
        for identity in leave.members {
            let instance_id = identity.group_instance_id.as_deref();
            let named = match instance_id {
                Some(instance_id) if identity.member_id.is_empty() => {
                    let owner = group.static_members.get(instance_id);
                    owner.ok_or_else(|| unknown_instance(instance_id))
                }
                _ => group.named(&group_id, &identity.member_id, instance_id),
            };
            // The response names the member as the request does: a client that sent only an instance id looks for an
            // entry without a member id.
            let mut response = MemberResponse::default()
                .with_member_id(identity.member_id)
                .with_group_instance_id(identity.group_instance_id);
            match named {
                // A member that the request names twice is removed only once.
                Ok(member_id) => {
                    leaving.insert(Arc::clone(member_id));
                }
                Err(refusal) => response.error_code = refusal.code.code(),
            }
            responses.push(response);
        }
        let response = LeaveGroupResponse::default().with_members(responses);
        let effects = if leaving.is_empty() {
            Effects::default()
        } else {
            self.remove_members(&group_id, &leaving.into_iter().collect::<Vec<_>>(), env)
        };
        effects.with_response(ticket, GroupResponse::Leave(response))
    }

    pub(super) fn consumer_group(&self, group_id: &str) -> Option<(Arc<str>, &ConsumerGroup)> {
        match self.groups.get_key_value(group_id)? {
            (id, Group::Consumer(group)) => Some((Arc::clone(id), group)),
            _ => None,
        }
    }

    /// Looks up a classic member and checks its generation. Returns the group id, the member id, the member and the group's target epoch.
    fn classic_member(
        &self,
        group_id: &str,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(Arc<str>, Arc<str>, ConsumerMember, i32), ErrorCode> {
        let found = self.consumer_group(group_id);
        let (group_id, group) = found.ok_or(ErrorCode::UnknownMemberId)?;
        let member_id = group.named(&group_id, member_id, instance_id);
        let member_id = member_id.map_err(|refusal| refusal.code)?;
        let member = group.members.get(member_id);
        let member = member.filter(|member| member.is_classic());
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if generation != member.current.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok((group_id, Arc::clone(member_id), member.clone(), group.target_epoch))
    }

    /// Starts the rebalance timeout within which the member must rejoin. It runs from the first time the member is told.
    fn request_rejoin(
        &mut self,
        group_id: &Arc<str>,
        member_id: &Arc<str>,
        member: &ConsumerMember,
        env: &Env<'_>,
    ) {
        let timer = MemberTimer::Join(Arc::clone(member_id));
        if !self.has_timer(group_id, &timer) {
            self.set_timer(group_id, timer, member.metadata.rebalance_timeout_ms, env);
        }
    }
}

impl ConsumerGroup {
    /// Returns the shared copy of the member's id. Fails if the member is unknown, or does not own `instance_id`.
    fn named(
        &self,
        group_id: &str,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<&Arc<str>, GroupRefusal> {
        let members = &self.members;
        let instances = &self.static_members;
        Ok(find_member(members, instances, group_id, member_id, instance_id)?.0)
    }

    /// Returns whether the joining member is a consumer, and has a protocol that all classic members support.
    fn supports_protocols(&self, join: &JoinGroupRequest) -> bool {
        let members = self.members.values();
        let classic = members.filter_map(|member| member.metadata.classic.as_ref());
        let names = classic.map(|classic| classic.protocols.iter().map(|(name, _)| &**name));
        let common = protocols::common(names);
        let is_common = |name: &str| common.as_ref().is_none_or(|common| common.contains(name));
        *join.protocol_type == *CONSUMER && join.protocols.iter().any(|it| is_common(&it.name))
    }

    fn joining(
        &self,
        join: &JoinGroupRequest,
        member_id: &Arc<str>,
    ) -> Result<SendingMember, GroupRefusal> {
        let known =
            || self.members.get(member_id).map_or_else(SendingMember::new, SendingMember::known);
        let Some(instance_id) = join.group_instance_id.as_deref() else {
            return Ok(known());
        };
        match self.static_members.get_key_value(instance_id) {
            None if join.member_id.is_empty() => Ok(known()),
            None => Err(unknown_instance(instance_id)),
            // The static member has restarted, and so has lost its member id.
            Some((_, owner)) if join.member_id.is_empty() => {
                let member = self.members.get(owner);
                Ok(member.map_or_else(SendingMember::new, |member| {
                    SendingMember::replacing(owner, member)
                }))
            }
            Some((_, owner)) => {
                check_instance(owner, member_id, instance_id)?;
                Ok(known())
            }
        }
    }

    /// Returns whether the target assignment is that of the group's epoch, and that epoch reflects the current topics.
    fn is_computed(&self, image: &ClusterImage) -> bool {
        self.epoch <= self.target_epoch && self.is_hash_current(image)
    }

    /// Returns whether another member still owns a partition of this member's target.
    fn waits_for_others(&self, member_id: &str, member: &ConsumerMember) -> bool {
        let Some(target) = self.targets.get(member_id) else {
            return false;
        };
        target.iter().any(|(topic, indexes)| {
            let nothing = BTreeMap::new();
            let assigned = member.current.assigned.get(topic).unwrap_or(&nothing);
            let mut missing = indexes.iter().filter(|index| !assigned.contains_key(index));
            missing.any(|index| !self.is_free(*topic, *index))
        })
    }
}

/// Returns the member's metadata after this JoinGroup, mostly taken from its subscription.
fn updated_metadata(
    before: &ConsumerMetadata,
    client: &GroupClient,
    join: &JoinGroupRequest,
    subscription: &EmbeddedSubscription,
) -> ConsumerMetadata {
    let protocols = join.protocols.iter().map(|protocol| {
        let name: Arc<str> = Arc::from(&*protocol.name);
        // The bytes are copied, because a slice would keep the whole request alive.
        (name, Bytes::copy_from_slice(&protocol.metadata))
    });
    let instance_id = join.group_instance_id.as_deref().map(Arc::from);
    let rack_id = subscription.rack_id.as_deref().map(Arc::from);
    ConsumerMetadata {
        instance_id: instance_id.or_else(|| before.instance_id.clone()),
        rack_id: rack_id.or_else(|| before.rack_id.clone()),
        client_id: Arc::clone(&client.id),
        client_host: same_or_new(&before.client_host, &client.host()),
        topic_names: sorted(subscription.topics.iter().map(|name| &**name)),
        topic_regex: Arc::from(""),
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        assignor: before.assignor.clone(),
        classic: Some(Box::new(ClassicDetails {
            session_timeout_ms: join.session_timeout_ms,
            protocols: protocols.collect(),
        })),
    }
}
