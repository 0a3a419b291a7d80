//! StreamsGroupHeartbeat at its group: updates the member's metadata and takes one reconciliation step.
//!
//! 1. Identify the member: it is new, known by its epoch, or returning with an instance id.
//! 2. Check the topology and its topics. The first member's topology becomes the group's.
//! 3. Compute the target assignment if the epoch has advanced. An empty group first waits for more members.
//! 4. Move the member as far towards its target as is possible now.

use std::{collections::BTreeMap, mem, sync::Arc};

use cluster::NewTopic;
use config::StreamsGroupConfig;
use kafka_protocol::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request::{TaskOffset, Topology},
    streams_group_heartbeat_response,
};
use protocol::records::group::{
    GroupRecord, KeyValue, StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue,
};

use super::{
    MemberState, MemberTimer, StreamsGroup, WAITING_INTERVAL_MS,
    assignor::{AssignorMember, assign},
    config, group_key, in_order,
    member::{AWAY, LEFT, StreamsMember, member_record, needs_reassignment, updated_metadata},
    member_tombstones, metadata_record,
    reconciliation::{UnknownState, WantedRole},
    refusal::{check_epoch, other_topology, unknown_state, unknown_task, validate},
    target_epoch_record, target_record,
    tasks::{TaskPositions, TaskSet, TasksByRole, ids, of, positions},
    topology::{StreamsStatus, TopologyLayout, topology_record},
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator, GroupKind,
        refusal::{
            GroupRefusal, check_instance, find_member, is_full, not_found, not_of_kind,
            unknown_instance, unknown_member, unreleased,
        },
        request::{ClientRequest, GroupClient, GroupResponse},
    },
};

/// The first version in which members are told of missing client tags.
const MISSING_TAGS: i16 = 1;

/// The configuration keys that the assignment depends on.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_TAGS: &str = "rack.aware.assignment.tags";

/// The response to a StreamsGroupHeartbeat, and the topics that its handler must create.
#[derive(Debug, PartialEq)]
pub struct StreamsHeartbeatResult {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the application needs, and that do not exist yet.
    pub missing: Vec<NewTopic>,
}

/// The member that a heartbeat comes from.
pub(super) struct SendingMember {
    pub(super) id: Arc<str>,
    before: StreamsMember,
    /// The group did not know this member.
    is_new: bool,
    /// The static member with the same instance id that this member replaces.
    pub(super) replaces: Option<Arc<str>>,
}

impl GroupCoordinator {
    pub(crate) fn streams_heartbeat(
        &mut self,
        ticket: Ticket,
        heartbeat: ClientRequest<StreamsGroupHeartbeatRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let ClientRequest { client, body } = heartbeat;
        let outcome = validate(&body).and_then(|()| match body.member_epoch {
            LEFT | AWAY => self.streams_leave(&body),
            _ => self.streams_step(&client, &body, env),
        });
        let (heartbeat, effects) = outcome.unwrap_or_else(|GroupRefusal { code, message }| {
            let response = StreamsGroupHeartbeatResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(message.into()))
                .with_status(Some(Vec::new()));
            (StreamsHeartbeatResult::without_topics(response), Effects::default())
        });
        effects.with_response(ticket, GroupResponse::StreamsHeartbeat(heartbeat))
    }

    fn streams_leave(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(StreamsHeartbeatResult, Effects), GroupRefusal> {
        let (group_id, group) = match self.groups.get_key_value(request.group_id.as_str()) {
            Some((id, Group::Streams(group))) => (Arc::clone(id), group),
            Some(_) => return Err(not_of_kind(GroupKind::Streams, &request.group_id)),
            None => return Err(not_found("Group", &request.group_id)),
        };
        let member_id = &*request.member_id;
        let instance_id = request.instance_id.as_deref();
        let members = &group.members;
        let instances = &group.static_members;
        let (id, member) = find_member(members, instances, &group_id, member_id, instance_id)?;
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(request.member_id.clone())
            .with_member_epoch(request.member_epoch)
            .with_status(Some(Vec::new()));
        let append = match request.member_epoch {
            AWAY => vec![member.current.away().record(&group_id, member_id)],
            _ => group.removal(&group_id, member_id),
        };
        let id = Arc::clone(id);
        let shuts_down = request.shutdown_application;
        let then = move |machine: &mut Self, _: &mut Env<'_>| {
            if let Some(Group::Streams(group)) = machine.groups.get_mut(&group_id)
                && shuts_down
            {
                group.shut_down(&id);
            }
            // A member that leaves temporarily has no revocation deadline. It only has to return before its session expires.
            machine.cancel_timer(&group_id, MemberTimer::Rebalance(id));
            Vec::new()
        };
        let effects = Effects::write_then(append, then);
        Ok((StreamsHeartbeatResult::without_topics(response), effects))
    }

    fn streams_step(
        &mut self,
        client: &GroupClient,
        request: &StreamsGroupHeartbeatRequest,
        env: &mut Env<'_>,
    ) -> Result<(StreamsHeartbeatResult, Effects), GroupRefusal> {
        let joins = request.member_epoch == 0;
        let new = StreamsGroup::default();
        let mut records = Vec::new();
        let (group_id, group) = match self.groups.get_key_value(request.group_id.as_str()) {
            Some((id, Group::Streams(group))) => (Arc::clone(id), &**group),
            // The application migrates from the classic protocol, and keeps its offsets.
            Some((id, Group::Classic(group))) if joins && group.is_empty() => {
                records = group.tombstones(id);
                (Arc::clone(id), &new)
            }
            None if joins => (Arc::from(request.group_id.as_str()), &new),
            Some(_) => return Err(not_of_kind(GroupKind::Streams, &request.group_id)),
            None => return Err(not_found("Streams group", &request.group_id)),
        };
        let owned = request.active_tasks.as_ref().map(|active| {
            let standby = request.standby_tasks.as_deref().unwrap_or_default();
            let warmup = request.warmup_tasks.as_deref().unwrap_or_default();
            TasksByRole::of_request(active, standby, warmup)
        });
        let sender = group.sender(&group_id, request, owned.as_ref(), env)?;
        let config = config(&group_id, env);
        let waits = self.has_timer(&group_id, &MemberTimer::FirstMembers);
        let begins_to_wait = !waits && group.is_empty() && 0 < config.initial_rebalance_delay_ms;
        let ctx = StepContext {
            group_id: &group_id,
            config: &config,
            waits: waits || begins_to_wait,
            env,
        };
        let step = group.step(&ctx, &sender, client, request, owned.as_ref())?;
        records.extend(step.records);

        let SendingMember { id, is_new, .. } = sender;
        let session = MemberTimer::Session(Arc::clone(&id));
        let session_timeout_ms = config.session_timeout_ms;
        if !is_new {
            // The session is renewed before the append, because the member is alive even if its records cannot be written.
            self.set_timer(&group_id, session.clone(), session_timeout_ms, env);
        }
        let update = step.update;
        let was_revoking = sender.before.current.revoking.clone();
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            machine.set_timer(&group_id, session, session_timeout_ms, env);
            if begins_to_wait {
                let delay_ms = config.initial_rebalance_delay_ms;
                machine.set_timer(&group_id, MemberTimer::FirstMembers, delay_ms, env);
            }
            let Some(Group::Streams(group)) = machine.groups.get_mut(&group_id) else {
                return Vec::new();
            };
            update.apply(&id, group);
            let Some(member) = group.members.get(&id).cloned() else {
                return Vec::new();
            };
            let timer = MemberTimer::Rebalance(id);
            if member.current.state != MemberState::Unrevoked {
                machine.cancel_timer(&group_id, timer);
            } else if member.current.revoking != was_revoking {
                let timeout_ms = member.metadata.rebalance_timeout_ms;
                machine.set_timer(&group_id, timer, timeout_ms, env);
            }
            Vec::new()
        };
        Ok((step.heartbeat, Effects::write_then(records, then)))
    }
}

impl GroupCoordinator {
    /// Computes the first assignment when the initial rebalance delay is over.
    pub(crate) fn first_targets(&self, group_id: &str, env: &Env<'_>) -> Effects {
        let append = match self.groups.get(group_id) {
            Some(Group::Streams(group)) => group.first_targets(group_id, env),
            _ => Vec::new(),
        };
        Effects::write(append)
    }
}

/// The context of one step.
struct StepContext<'a, 'e> {
    group_id: &'a str,
    config: &'a StreamsGroupConfig,
    /// The group is in its initial rebalance delay, and waits for more members.
    waits: bool,
    env: &'a Env<'e>,
}

/// The outcome of a member's heartbeat.
struct StreamsStep {
    records: Vec<GroupRecord>,
    heartbeat: StreamsHeartbeatResult,
    update: TransientUpdate,
}

/// The effects of a step on state outside the log.
struct TransientUpdate {
    layout: Arc<TopologyLayout>,
    offsets: Option<TaskPositions>,
    end_offsets: Option<TaskPositions>,
    /// The new value of the group's endpoint epoch.
    endpoint_epoch: i32,
    shuts_down: bool,
}

impl TransientUpdate {
    fn apply(self, id: &Arc<str>, group: &mut StreamsGroup) {
        let known = &mut group.transient;
        known.layout = Some(self.layout);
        known.endpoint_epoch = self.endpoint_epoch;
        if self.offsets.is_some() || self.end_offsets.is_some() {
            let said = known.positions.entry(Arc::clone(id)).or_default();
            said.offsets = self.offsets.unwrap_or_else(|| mem::take(&mut said.offsets));
            let before = mem::take(&mut said.end_offsets);
            said.end_offsets = self.end_offsets.unwrap_or(before);
        }
        if self.shuts_down {
            group.shut_down(id);
        }
    }
}

impl StreamsGroup {
    /// Identifies the sender of a heartbeat, or refuses it.
    fn sender(
        &self,
        group_id: &str,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&TasksByRole>,
        env: &Env<'_>,
    ) -> Result<SendingMember, GroupRefusal> {
        let epoch = request.member_epoch;
        let id = self.member_id(&request.member_id);
        let known = self.members.get(&id).cloned();
        let sender = |before: Option<StreamsMember>, replaces| SendingMember {
            id: Arc::clone(&id),
            is_new: before.is_none(),
            before: before.unwrap_or_default(),
            replaces,
        };
        let max_size = env.config.streams.max_size;
        let instance_id = request.instance_id.as_deref();
        let owner = instance_id.and_then(|id| self.static_members.get(id));
        if known.is_none() && owner.is_none() && epoch == 0 && max_size <= self.members.len() {
            return Err(is_full(GroupKind::Streams, max_size));
        }
        let Some(instance_id) = instance_id else {
            return match known {
                Some(member) => {
                    check_epoch(&member.current, epoch, owned)?;
                    Ok(sender(Some(member), None))
                }
                None if epoch == 0 => Ok(sender(None, None)),
                None => Err(unknown_member(group_id, &id)),
            };
        };
        let owner = owner.and_then(|id| Some((id, self.members.get(id)?)));
        match owner {
            None if epoch == 0 => Ok(sender(known, None)),
            None => Err(unknown_instance(instance_id)),
            Some((owner, member)) if epoch == 0 && member.current.epoch == AWAY => {
                Ok(sender(Some(member.clone()), Some(Arc::clone(owner))))
            }
            Some((owner, _)) if epoch == 0 && **owner != *id => {
                Err(unreleased(&id, instance_id, owner))
            }
            Some((owner, member)) => {
                check_instance(owner, &id, instance_id)?;
                check_epoch(&member.current, epoch, owned)?;
                Ok(sender(Some(member.clone()), None))
            }
        }
    }

    fn step(
        &self,
        ctx: &StepContext<'_, '_>,
        sender: &SendingMember,
        client: &GroupClient,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&TasksByRole>,
    ) -> Result<StreamsStep, GroupRefusal> {
        let StepContext { group_id, env, .. } = *ctx;
        let id = &sender.id;
        let before = &sender.before;
        let joins = request.member_epoch == 0;
        let mut records = Vec::new();
        let mut current = Arc::clone(&before.current);
        let former = sender.replaces.as_ref().unwrap_or(id);
        let mut target = self.targets.get(former).cloned().unwrap_or_default();
        let metadata = updated_metadata(&before.metadata, client, request);
        if let Some(replaced) = &sender.replaces {
            records.extend(member_tombstones(group_id, replaced));
            records.push(member_record(group_id, id, &metadata));
            records.push(target_record(group_id, id, &target));
            current = Arc::new(current.returning());
        } else if sender.is_new || metadata != *before.metadata {
            records.push(member_record(group_id, id, &metadata));
        }
        let topology = self.topology_with(request.topology.as_ref())?;
        if self.topology.is_none() {
            records.push(GroupRecord::StreamsGroupTopology {
                key: group_key(group_id),
                value: Some((*topology).clone()),
            });
        }
        let layout = match &self.transient.layout {
            Some(layout) if layout.is_computed_from(env.image) => Arc::clone(layout),
            _ => Arc::new(TopologyLayout::new(&topology, env.image)),
        };
        if layout.problem.is_none() {
            let owned = owned.into_iter().flat_map(TasksByRole::each);
            let mut owned = owned.flat_map(of);
            if let Some((id, index)) = owned.find(|(id, index)| !layout.has_task(id, *index)) {
                let subtopology = layout.subtopologies.get(id);
                return Err(unknown_task(id, index, subtopology.map(|it| it.task_count)));
            }
        }

        let mut group_metadata = self.metadata.clone();
        group_metadata.metadata_hash = layout.hash;
        group_metadata.validated_topology_epoch = match layout.problem {
            None => topology.epoch,
            Some(_) => -1,
        };
        group_metadata.last_assignment_configs = Some(assignment_configs(ctx.config));
        let bumps = sender.is_new || needs_reassignment(&before.metadata, &metadata);
        if bumps || group_metadata != self.metadata {
            group_metadata.epoch += 1;
            records.push(metadata_record(group_id, group_metadata.clone()));
        }

        let mut status = Vec::new();
        if metadata.topology_epoch < topology.epoch {
            status.push((
                StreamsStatus::StaleTopology,
                format!(
                    "The member's topology epoch {} is behind the group's topology epoch {}.",
                    metadata.topology_epoch, topology.epoch
                ),
            ));
        }
        let mut target_epoch = self.target_epoch;
        if target_epoch < group_metadata.epoch {
            if let Some(why) = self.delay_reason(ctx) {
                let detail = format!("Assignment delayed due to the configured {why}.");
                status.push((StreamsStatus::AssignmentDelayed, detail));
                if ctx.waits {
                    target = TasksByRole::default();
                }
            } else {
                target_epoch = group_metadata.epoch;
                let targets = self.assign(Some((sender, &metadata)), &layout, ctx.config);
                for (member, assigned) in targets {
                    if self.targets.get(member) != Some(&assigned) {
                        records.push(target_record(group_id, member, &assigned));
                    }
                    if member == id {
                        target = assigned;
                    }
                }
                records.push(target_epoch_record(group_id, target_epoch, env.now));
            }
        }

        let next = current.reconcile(target_epoch, &target, owned, |task, index, intent| {
            self.is_free(sender, &metadata.process_id, (task, index), intent)
        });
        let next = next.map_err(|UnknownState| unknown_state())?;
        let is_step = next.is_some() || sender.replaces.is_some();
        if let Some(next) = next {
            current = Arc::new(next);
        }
        if is_step {
            records.push(current.record(group_id, id));
        }

        let mut missing = Vec::new();
        if let Some(problem) = &layout.problem {
            status.push((problem.status, problem.detail.clone()));
            missing.clone_from(&problem.missing);
        }
        let shuts_down = request.shutdown_application;
        if let Some(who) = self.transient.shutdown.as_ref().or(shuts_down.then_some(id)) {
            let detail = format!(
                "Streams group member {who} encountered a fatal error and requested a shutdown for the entire application."
            );
            status.push((StreamsStatus::ShutdownApplication, detail));
        }
        if MISSING_TAGS <= client.version
            && let Some(detail) = missing_tags(&metadata, ctx.config)
        {
            status.push((StreamsStatus::MissingClientTags, detail));
        }

        let has_other_tasks = before.current.assigned != current.assigned;
        // Tasks are repeated only if their response may have been lost: the member still has the epoch from before its last step.
        // A member with a newer epoch has received them, and would take a repetition for its next assignment.
        let has_missed_tasks = request.member_epoch == before.current.previous_epoch
            && owned.is_some_and(|owned| !owned.covers(&current.assigned));
        let is_given_others = joins || has_other_tasks || has_missed_tasks;
        let has_new_endpoint = before.metadata.user_endpoint != metadata.user_endpoint;
        let are_others_to_know =
            has_new_endpoint || has_other_tasks && metadata.user_endpoint.is_some();
        let endpoint_epoch = self.transient.endpoint_epoch + i32::from(are_others_to_know);
        let tasks = |tasks: &TaskSet| is_given_others.then(|| ids(tasks));
        let status = status.into_iter().map(|(status, detail)| {
            streams_group_heartbeat_response::Status::default()
                .with_status_code(status as i8)
                .with_status_detail(detail.into())
        });
        // A member that waits for tasks gets a short interval, unless topics are missing, which may last long.
        let waits = layout.problem.is_none()
            && (current.epoch < group_metadata.epoch || current.state == MemberState::Unreleased);
        let interval_ms = ctx.config.heartbeat_interval_ms;
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(request.member_id.clone())
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(interval_ms.min(if waits {
                WAITING_INTERVAL_MS
            } else {
                i32::MAX
            }))
            .with_task_offset_interval_ms(ctx.config.task_offset_interval_ms)
            .with_acceptable_recovery_lag(ctx.config.acceptable_recovery_lag)
            .with_status(Some(status.collect()))
            .with_active_tasks(tasks(&current.assigned.active))
            .with_standby_tasks(tasks(&current.assigned.standby))
            .with_warmup_tasks(tasks(&current.assigned.warmup))
            .with_endpoint_information_epoch(endpoint_epoch)
            .with_partitions_by_user_endpoint(
                (endpoint_epoch != request.endpoint_information_epoch)
                    .then(|| self.endpoints(sender, &metadata, &current, &layout)),
            );
        let said = |said: &Option<Vec<TaskOffset>>| {
            let said = said.as_ref();
            said.map(|said| positions(said, |id, index| layout.has_task(id, index)))
        };
        let offsets = said(&request.task_offsets);
        let end_offsets = said(&request.task_end_offsets);
        Ok(StreamsStep {
            records,
            heartbeat: StreamsHeartbeatResult { response, missing },
            update: TransientUpdate { layout, offsets, end_offsets, endpoint_epoch, shuts_down },
        })
    }

    /// Returns the group's topology, which is that of its first member. Fails if a member sends a different one that is not older.
    fn topology_with(
        &self,
        said: Option<&Topology>,
    ) -> Result<Arc<StreamsGroupTopologyValue>, GroupRefusal> {
        let said = said.map(|said| in_order(topology_record(said)));
        match (said, &self.topology) {
            (None, Some(known)) => Ok(Arc::clone(known)),
            (Some(said), Some(known)) if said.epoch < known.epoch || said == **known => {
                Ok(Arc::clone(known))
            }
            (Some(said), None) => Ok(Arc::new(said)),
            _ => Err(other_topology()),
        }
    }

    /// Returns the reason why the next assignment cannot be computed yet, if there is one.
    fn delay_reason(&self, ctx: &StepContext<'_, '_>) -> Option<&'static str> {
        if ctx.waits {
            return Some("initial rebalance delay");
        }
        let since_ms = ctx.env.now - self.target_timestamp;
        // A timestamp in the future, as after the clock was set back, does not delay the assignment.
        let rests = 0 <= since_ms && since_ms < i64::from(ctx.config.assignment_interval_ms);
        rests.then_some("assignment interval")
    }

    /// Computes the target assignment of all members, including the sender of the heartbeat.
    fn assign<'a>(
        &'a self,
        sender: Option<(&'a SendingMember, &'a StreamsGroupMemberMetadataValue)>,
        layout: &TopologyLayout,
        config: &StreamsGroupConfig,
    ) -> Vec<(&'a Arc<str>, TasksByRole)> {
        let nothing = TasksByRole::default();
        let nowhere = TaskPositions::new();
        let known = self.members.iter();
        let known = known.map(|(id, member)| (id, (&*member.metadata.process_id, id)));
        let mut members: BTreeMap<&Arc<str>, (&str, &Arc<str>)> = known.collect();
        if let Some((sender, metadata)) = sender {
            let former = sender.replaces.as_ref().unwrap_or(&sender.id);
            members.remove(former);
            members.insert(&sender.id, (&metadata.process_id, former));
        }
        let candidates = members.values().map(|(process_id, former)| AssignorMember {
            process_id,
            before: self.targets.get(*former).unwrap_or(&nothing),
            positions: match self.transient.positions.get(*former) {
                Some(said) => &said.offsets,
                None => &nowhere,
            },
        });
        let candidates: Vec<AssignorMember<'_>> = candidates.collect();
        let standbys = config.num_standby_replicas;
        let assigned = assign(&candidates, &layout.subtopologies, standbys);
        members.into_keys().zip(assigned).collect()
    }

    /// Returns the records of the first assignment, after the initial rebalance delay.
    fn first_targets(&self, group_id: &str, env: &Env<'_>) -> Vec<GroupRecord> {
        let epoch = self.metadata.epoch;
        let topology = self.topology.as_ref();
        let Some(topology) = topology.filter(|_| !self.is_empty() && self.target_epoch < epoch)
        else {
            return Vec::new();
        };
        let layout = TopologyLayout::new(topology, env.image);
        let targets = self.assign(None, &layout, &config(group_id, env));
        let changed = targets.into_iter();
        let changed = changed.filter(|(id, assigned)| self.targets.get(*id) != Some(assigned));
        let mut records: Vec<GroupRecord> =
            changed.map(|(id, assigned)| target_record(group_id, id, &assigned)).collect();
        records.push(target_epoch_record(group_id, epoch, env.now));
        records
    }

    /// Returns whether no other member keeps the sender from taking the task in this role.
    fn is_free(
        &self,
        sender: &SendingMember,
        process_id: &str,
        (id, index): (&str, i32),
        intent: WantedRole,
    ) -> bool {
        let holders = self.holders.of(id, index);
        let mut others =
            holders.filter(|it| **it != sender.id && Some(*it) != sender.replaces.as_ref());
        others.all(|other| {
            let other = self.members.get(other);
            other.is_none_or(|other| {
                let is_other_process = other.metadata.process_id != process_id;
                is_other_process
                    && (intent == WantedRole::Copy || !other.current.processes(id, index))
            })
        })
    }

    /// Notes that all members must stop, because the member `who` has failed.
    fn shut_down(&mut self, who: &Arc<str>) {
        if !self.is_empty() {
            let shutdown = &mut self.transient.shutdown;
            shutdown.get_or_insert_with(|| Arc::clone(who));
        }
    }
}

/// Returns the configuration that affects the assignment, in the form of the group's record.
fn assignment_configs(config: &StreamsGroupConfig) -> Vec<KeyValue> {
    let mut configs = vec![(STANDBY_REPLICAS, config.num_standby_replicas.to_string())];
    let tags = &config.rack_aware_assignment_tags;
    if !tags.is_empty() {
        configs.push((RACK_TAGS, tags.join(",")));
    }
    let configs = configs.into_iter().map(|(key, value)| KeyValue { key: key.to_owned(), value });
    configs.collect()
}

fn missing_tags(
    metadata: &StreamsGroupMemberMetadataValue,
    config: &StreamsGroupConfig,
) -> Option<String> {
    let has = |tag: &&String| metadata.client_tags.iter().any(|it| it.key == **tag);
    let wanted = config.rack_aware_assignment_tags.iter();
    let missing: Vec<&str> = wanted.filter(|tag| !has(tag)).map(|tag| &**tag).collect();
    let missing = (!missing.is_empty()).then(|| missing.join(", "))?;
    Some(format!(
        "Missing required client tags for rack-aware standby assignment: [{missing}]. Configure them via \
         'client.tag.<tagKey>' in your Streams config."
    ))
}

impl StreamsHeartbeatResult {
    fn without_topics(response: StreamsGroupHeartbeatResponse) -> Self {
        Self { response, missing: Vec::new() }
    }
}
