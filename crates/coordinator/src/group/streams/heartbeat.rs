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
    MemberState, SOON_MS, StreamsGroup, Timer,
    assignor::{Candidate, assign},
    config, group_key, in_order,
    member::{AWAY, LEFT, Member, about, about_record, assigns_anew},
    member_tombstones, metadata_record,
    reconciliation::{Intent, UnknownState},
    refusal::{check_epoch, other_topology, unknown_state, unknown_task, validate},
    target_epoch_record, target_record,
    tasks::{Positions, Roles, Tasks, ids, of, positions},
    topology::{Layout, Status, topology_record},
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator, Kind,
        refusal::{
            Refusal, check_instance, find_member, is_full, not_found, not_of_kind,
            unknown_instance, unknown_member, unreleased,
        },
        request::{Client, ClientRequest, Response},
    },
};

/// From this version on members are told of tags that they lack.
const MISSING_TAGS: i16 = 1;

/// The assignment depends on these, beside members and topics.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_TAGS: &str = "rack.aware.assignment.tags";

/// The response to a member's heartbeat.
#[derive(Debug, PartialEq)]
pub struct Heartbeat {
    pub response: StreamsGroupHeartbeatResponse,
    /// Topics that the application needs.
    pub missing: Vec<NewTopic>,
}

/// The member that a heartbeat comes from.
pub(super) struct Speaker {
    pub(super) id: Arc<str>,
    before: Member,
    /// The group did not know this member.
    is_new: bool,
    /// The static member with the same instance id that this member replaces.
    pub(super) replaces: Option<Arc<str>>,
}

impl GroupCoordinator {
    pub(in crate::group) fn streams_heartbeat(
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
        let (heartbeat, effects) = outcome.unwrap_or_else(|Refusal { code, message }| {
            let response = StreamsGroupHeartbeatResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(message.into()))
                .with_status(Some(Vec::new()));
            (Heartbeat::without_topics(response), Effects::default())
        });
        effects.with_response(ticket, Response::StreamsHeartbeat(heartbeat))
    }

    fn streams_leave(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(Heartbeat, Effects), Refusal> {
        let (group_id, group) = match self.groups.get_key_value(request.group_id.as_str()) {
            Some((id, Group::Streams(group))) => (Arc::clone(id), group),
            Some(_) => return Err(not_of_kind(Kind::Streams, &request.group_id)),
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
            // A member that leaves temporarily only has to return before its session expires.
            machine.cancel_timer(&group_id, Timer::Rebalance(id));
            Vec::new()
        };
        let effects = Effects::write_then(append, then);
        Ok((Heartbeat::without_topics(response), effects))
    }

    fn streams_step(
        &mut self,
        client: &Client,
        request: &StreamsGroupHeartbeatRequest,
        env: &mut Env<'_>,
    ) -> Result<(Heartbeat, Effects), Refusal> {
        let joins = request.member_epoch == 0;
        let new = StreamsGroup::default();
        let mut records = Vec::new();
        let (group_id, group) = match self.groups.get_key_value(request.group_id.as_str()) {
            Some((id, Group::Streams(group))) => (Arc::clone(id), &**group),
            // Its offsets stay: an application comes with its place from the classic protocol.
            Some((id, Group::Classic(group))) if joins && group.is_empty() => {
                records = group.tombstones(id);
                (Arc::clone(id), &new)
            }
            None if joins => (Arc::from(request.group_id.as_str()), &new),
            Some(_) => return Err(not_of_kind(Kind::Streams, &request.group_id)),
            None => return Err(not_found("Streams group", &request.group_id)),
        };
        let owned = request.active_tasks.as_ref().map(|active| {
            let standby = request.standby_tasks.as_deref().unwrap_or_default();
            let warmup = request.warmup_tasks.as_deref().unwrap_or_default();
            Roles::of_request(active, standby, warmup)
        });
        let speaker = group.speaker(&group_id, request, owned.as_ref(), env)?;
        let config = config(&group_id, env);
        let waits = self.has_timer(&group_id, &Timer::FirstMembers);
        let begins_to_wait = !waits && group.is_empty() && 0 < config.initial_rebalance_delay_ms;
        let turn =
            Turn { group_id: &group_id, config: &config, waits: waits || begins_to_wait, env };
        let step = group.step(&turn, &speaker, client, request, owned.as_ref())?;
        records.extend(step.records);

        let Speaker { id, is_new, .. } = speaker;
        let session = Timer::Session(Arc::clone(&id));
        let session_timeout_ms = config.session_timeout_ms;
        if !is_new {
            // The member is alive, even if its records cannot be written.
            self.set_timer(&group_id, session.clone(), session_timeout_ms, env);
        }
        let follow = step.follow;
        let was_revoking = speaker.before.current.revoking.clone();
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            machine.set_timer(&group_id, session, session_timeout_ms, env);
            if begins_to_wait {
                let delay_ms = config.initial_rebalance_delay_ms;
                machine.set_timer(&group_id, Timer::FirstMembers, delay_ms, env);
            }
            let Some(Group::Streams(group)) = machine.groups.get_mut(&group_id) else {
                return Vec::new();
            };
            follow.apply(&id, group);
            let Some(member) = group.members.get(&id).cloned() else {
                return Vec::new();
            };
            let timer = Timer::Rebalance(id);
            if member.current.state != MemberState::Unrevoked {
                machine.cancel_timer(&group_id, timer);
            } else if member.current.revoking != was_revoking {
                let timeout_ms = member.about.rebalance_timeout_ms;
                machine.set_timer(&group_id, timer, timeout_ms, env);
            }
            Vec::new()
        };
        Ok((step.heartbeat, Effects::write_then(records, then)))
    }
}

impl GroupCoordinator {
    /// The group has waited long enough for more members.
    pub(in crate::group) fn first_targets(&self, group_id: &str, env: &Env<'_>) -> Effects {
        let append = match self.groups.get(group_id) {
            Some(Group::Streams(group)) => group.first_targets(group_id, env),
            _ => Vec::new(),
        };
        Effects::write(append)
    }
}

/// The context of one step.
struct Turn<'a, 'e> {
    group_id: &'a str,
    config: &'a StreamsGroupConfig,
    /// There may be more members soon.
    waits: bool,
    env: &'a Env<'e>,
}

/// The outcome of a member's heartbeat.
struct Step {
    records: Vec<GroupRecord>,
    heartbeat: Heartbeat,
    follow: Follow,
}

/// The effects of a step on state outside the log.
struct Follow {
    layout: Arc<Layout>,
    offsets: Option<Positions>,
    end_offsets: Option<Positions>,
    /// The epoch of the tasks of members that have an endpoint.
    endpoint_epoch: i32,
    shuts_down: bool,
}

impl Follow {
    fn apply(self, id: &Arc<str>, group: &mut StreamsGroup) {
        let known = &mut group.known;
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
    fn speaker(
        &self,
        group_id: &str,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Roles>,
        env: &Env<'_>,
    ) -> Result<Speaker, Refusal> {
        let epoch = request.member_epoch;
        let id = self.member_id(&request.member_id);
        let known = self.members.get(&id).cloned();
        let speaker = |before: Option<Member>, replaces| Speaker {
            id: Arc::clone(&id),
            is_new: before.is_none(),
            before: before.unwrap_or_default(),
            replaces,
        };
        let max_size = env.config.streams.max_size;
        let instance_id = request.instance_id.as_deref();
        let owner = instance_id.and_then(|id| self.static_members.get(id));
        if known.is_none() && owner.is_none() && epoch == 0 && max_size <= self.members.len() {
            return Err(is_full(Kind::Streams, max_size));
        }
        let Some(instance_id) = instance_id else {
            return match known {
                Some(member) => {
                    check_epoch(&member.current, epoch, owned)?;
                    Ok(speaker(Some(member), None))
                }
                None if epoch == 0 => Ok(speaker(None, None)),
                None => Err(unknown_member(group_id, &id)),
            };
        };
        let owner = owner.and_then(|id| Some((id, self.members.get(id)?)));
        match owner {
            None if epoch == 0 => Ok(speaker(known, None)),
            None => Err(unknown_instance(instance_id)),
            Some((owner, member)) if epoch == 0 && member.current.epoch == AWAY => {
                Ok(speaker(Some(member.clone()), Some(Arc::clone(owner))))
            }
            Some((owner, _)) if epoch == 0 && **owner != *id => {
                Err(unreleased(&id, instance_id, owner))
            }
            Some((owner, member)) => {
                check_instance(owner, &id, instance_id)?;
                check_epoch(&member.current, epoch, owned)?;
                Ok(speaker(Some(member.clone()), None))
            }
        }
    }

    fn step(
        &self,
        turn: &Turn<'_, '_>,
        speaker: &Speaker,
        client: &Client,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Roles>,
    ) -> Result<Step, Refusal> {
        let Turn { group_id, env, .. } = *turn;
        let id = &speaker.id;
        let before = &speaker.before;
        let joins = request.member_epoch == 0;
        let mut records = Vec::new();
        let mut current = Arc::clone(&before.current);
        let former = speaker.replaces.as_ref().unwrap_or(id);
        let mut target = self.targets.get(former).cloned().unwrap_or_default();
        let about = about(&before.about, client, request);
        if let Some(replaced) = &speaker.replaces {
            records.extend(member_tombstones(group_id, replaced));
            records.push(about_record(group_id, id, &about));
            records.push(target_record(group_id, id, &target));
            current = Arc::new(current.returning());
        } else if speaker.is_new || about != *before.about {
            records.push(about_record(group_id, id, &about));
        }
        let topology = self.topology_with(request.topology.as_ref())?;
        if self.topology.is_none() {
            records.push(GroupRecord::StreamsGroupTopology {
                key: group_key(group_id),
                value: Some((*topology).clone()),
            });
        }
        let layout = match &self.known.layout {
            Some(layout) if layout.is_of(env.image) => Arc::clone(layout),
            _ => Arc::new(Layout::new(&topology, env.image)),
        };
        if layout.problem.is_none() {
            let owned = owned.into_iter().flat_map(Roles::each);
            let mut owned = owned.flat_map(of);
            if let Some((id, index)) = owned.find(|(id, index)| !layout.has_task(id, *index)) {
                let subtopology = layout.subtopologies.get(id);
                return Err(unknown_task(id, index, subtopology.map(|it| it.task_count)));
            }
        }

        let mut metadata = self.metadata.clone();
        metadata.metadata_hash = layout.hash;
        metadata.validated_topology_epoch = match layout.problem {
            None => topology.epoch,
            Some(_) => -1,
        };
        metadata.last_assignment_configs = Some(assignment_configs(turn.config));
        let bumps = speaker.is_new || assigns_anew(&before.about, &about);
        if bumps || metadata != self.metadata {
            metadata.epoch += 1;
            records.push(metadata_record(group_id, metadata.clone()));
        }

        let mut status = Vec::new();
        if about.topology_epoch < topology.epoch {
            status.push((
                Status::StaleTopology,
                format!(
                    "The member's topology epoch {} is behind the group's topology epoch {}.",
                    about.topology_epoch, topology.epoch
                ),
            ));
        }
        let mut target_epoch = self.target_epoch;
        if target_epoch < metadata.epoch {
            if let Some(why) = self.why_later(turn) {
                let detail = format!("Assignment delayed due to the configured {why}.");
                status.push((Status::AssignmentDelayed, detail));
                if turn.waits {
                    target = Roles::default();
                }
            } else {
                target_epoch = metadata.epoch;
                let targets = self.assign(Some((speaker, &about)), &layout, turn.config);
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
            self.is_free(speaker, &about.process_id, (task, index), intent)
        });
        let next = next.map_err(|UnknownState| unknown_state())?;
        let is_step = next.is_some() || speaker.replaces.is_some();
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
        if let Some(who) = self.known.shutdown.as_ref().or(shuts_down.then_some(id)) {
            let detail = format!(
                "Streams group member {who} encountered a fatal error and requested a shutdown for the entire application."
            );
            status.push((Status::ShutdownApplication, detail));
        }
        if MISSING_TAGS <= client.version
            && let Some(detail) = missing_tags(&about, turn.config)
        {
            status.push((Status::MissingClientTags, detail));
        }

        let has_other_tasks = before.current.assigned != current.assigned;
        // Tasks are repeated only if their response may have been lost: the member still has the epoch from before its last step.
        // A member with a newer epoch has received them, and would take a repetition for its next assignment.
        let has_missed_tasks = request.member_epoch == before.current.previous_epoch
            && owned.is_some_and(|owned| !owned.covers(&current.assigned));
        let is_given_others = joins || has_other_tasks || has_missed_tasks;
        let has_new_endpoint = before.about.user_endpoint != about.user_endpoint;
        let are_others_to_know =
            has_new_endpoint || has_other_tasks && about.user_endpoint.is_some();
        let endpoint_epoch = self.known.endpoint_epoch + i32::from(are_others_to_know);
        let tasks = |tasks: &Tasks| is_given_others.then(|| ids(tasks));
        let status = status.into_iter().map(|(status, detail)| {
            streams_group_heartbeat_response::Status::default()
                .with_status_code(status as i8)
                .with_status_detail(detail.into())
        });
        // Missing topics may be missing for long.
        let waits = layout.problem.is_none()
            && (current.epoch < metadata.epoch || current.state == MemberState::Unreleased);
        let interval_ms = turn.config.heartbeat_interval_ms;
        let response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(request.member_id.clone())
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(interval_ms.min(if waits { SOON_MS } else { i32::MAX }))
            .with_task_offset_interval_ms(turn.config.task_offset_interval_ms)
            .with_acceptable_recovery_lag(turn.config.acceptable_recovery_lag)
            .with_status(Some(status.collect()))
            .with_active_tasks(tasks(&current.assigned.active))
            .with_standby_tasks(tasks(&current.assigned.standby))
            .with_warmup_tasks(tasks(&current.assigned.warmup))
            .with_endpoint_information_epoch(endpoint_epoch)
            .with_partitions_by_user_endpoint(
                (endpoint_epoch != request.endpoint_information_epoch)
                    .then(|| self.endpoints(speaker, &about, &current, &layout)),
            );
        let said = |said: &Option<Vec<TaskOffset>>| {
            let said = said.as_ref();
            said.map(|said| positions(said, |id, index| layout.has_task(id, index)))
        };
        let offsets = said(&request.task_offsets);
        let end_offsets = said(&request.task_end_offsets);
        Ok(Step {
            records,
            heartbeat: Heartbeat { response, missing },
            follow: Follow { layout, offsets, end_offsets, endpoint_epoch, shuts_down },
        })
    }

    /// The group's topology, which is that of its first member.
    fn topology_with(
        &self,
        said: Option<&Topology>,
    ) -> Result<Arc<StreamsGroupTopologyValue>, Refusal> {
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

    /// The reason why the next assignment cannot be computed yet, if there is one.
    fn why_later(&self, turn: &Turn<'_, '_>) -> Option<&'static str> {
        if turn.waits {
            return Some("initial rebalance delay");
        }
        let since_ms = turn.env.now - self.target_timestamp;
        // The timestamp in the log may be ahead of a clock that was set back.
        let rests = 0 <= since_ms && since_ms < i64::from(turn.config.assignment_interval_ms);
        rests.then_some("assignment interval")
    }

    /// The target assignment of all members, including the sender of the heartbeat.
    fn assign<'a>(
        &'a self,
        speaker: Option<(&'a Speaker, &'a StreamsGroupMemberMetadataValue)>,
        layout: &Layout,
        config: &StreamsGroupConfig,
    ) -> Vec<(&'a Arc<str>, Roles)> {
        let nothing = Roles::default();
        let nowhere = Positions::new();
        let known = self.members.iter();
        let known = known.map(|(id, member)| (id, (&*member.about.process_id, id)));
        let mut members: BTreeMap<&Arc<str>, (&str, &Arc<str>)> = known.collect();
        if let Some((speaker, about)) = speaker {
            let former = speaker.replaces.as_ref().unwrap_or(&speaker.id);
            members.remove(former);
            members.insert(&speaker.id, (&about.process_id, former));
        }
        let candidates = members.values().map(|(process_id, former)| Candidate {
            process_id,
            before: self.targets.get(*former).unwrap_or(&nothing),
            positions: match self.known.positions.get(*former) {
                Some(said) => &said.offsets,
                None => &nowhere,
            },
        });
        let candidates: Vec<Candidate<'_>> = candidates.collect();
        let standbys = config.num_standby_replicas;
        let assigned = assign(&candidates, &layout.subtopologies, standbys);
        members.into_keys().zip(assigned).collect()
    }

    /// The first assignment of a group that has waited for its members.
    fn first_targets(&self, group_id: &str, env: &Env<'_>) -> Vec<GroupRecord> {
        let epoch = self.metadata.epoch;
        let topology = self.topology.as_ref();
        let Some(topology) = topology.filter(|_| !self.is_empty() && self.target_epoch < epoch)
        else {
            return Vec::new();
        };
        let layout = Layout::new(topology, env.image);
        let targets = self.assign(None, &layout, &config(group_id, env));
        let changed = targets.into_iter();
        let changed = changed.filter(|(id, assigned)| self.targets.get(*id) != Some(assigned));
        let mut records: Vec<GroupRecord> =
            changed.map(|(id, assigned)| target_record(group_id, id, &assigned)).collect();
        records.push(target_epoch_record(group_id, epoch, env.now));
        records
    }

    /// May the member have the task, as far as other members are concerned?
    fn is_free(
        &self,
        speaker: &Speaker,
        process_id: &str,
        (id, index): (&str, i32),
        intent: Intent,
    ) -> bool {
        let holders = self.holders.of(id, index);
        let mut others =
            holders.filter(|it| **it != speaker.id && Some(*it) != speaker.replaces.as_ref());
        others.all(|other| {
            let other = self.members.get(other);
            other.is_none_or(|other| {
                let is_other_process = other.about.process_id != process_id;
                is_other_process && (intent == Intent::Copy || !other.current.processes(id, index))
            })
        })
    }

    /// All members are to stop, because this one has failed.
    fn shut_down(&mut self, who: &Arc<str>) {
        if !self.is_empty() {
            let shutdown = &mut self.known.shutdown;
            shutdown.get_or_insert_with(|| Arc::clone(who));
        }
    }
}

/// Returns the configs as the group's record has them.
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
    about: &StreamsGroupMemberMetadataValue,
    config: &StreamsGroupConfig,
) -> Option<String> {
    let has = |tag: &&String| about.client_tags.iter().any(|it| it.key == **tag);
    let wanted = config.rack_aware_assignment_tags.iter();
    let missing: Vec<&str> = wanted.filter(|tag| !has(tag)).map(|tag| &**tag).collect();
    let missing = (!missing.is_empty()).then(|| missing.join(", "))?;
    Some(format!(
        "Missing required client tags for rack-aware standby assignment: [{missing}]. Configure them via \
         'client.tag.<tagKey>' in your Streams config."
    ))
}

impl Heartbeat {
    fn without_topics(response: StreamsGroupHeartbeatResponse) -> Self {
        Self { response, missing: Vec::new() }
    }
}
