//! A group's work for the share coordinator: initializing the state of newly subscribed partitions, and deleting it
//! with the group.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use protocol::{error::ErrorCode, records::group::GroupRecord};
use uuid::Uuid;

use super::{MemberTimer, ShareGroup, ShareMetadata, StatePartitions, heartbeat::topics};
use crate::{
    Env, Ticket,
    deleted_topics::DeletedTopics,
    group::{
        Effects, Group, GroupCoordinator, GroupTask, assignor::PartitionSet, request::GroupResponse,
    },
};

/// The task that has the share coordinator initialize the states of these partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct InitializeStates {
    pub group_id: Arc<str>,
    /// The group epoch. A partition leader with the state of an earlier epoch can no longer write.
    pub epoch: i32,
    /// Each topic's id, partitions and start offset. An offset of -1 leaves the start to the group's configuration.
    pub topics: Vec<(Uuid, BTreeSet<i32>, i64)>,
}

/// The partitions whose states the share coordinator has initialized.
#[derive(Debug, Clone)]
pub struct InitializedPartitions {
    pub group_id: Arc<str>,
    pub partitions: BTreeMap<Uuid, BTreeSet<i32>>,
}

/// A query for a group's states. There are none if the group does not exist.
#[derive(Debug, Clone)]
pub struct ShareStatesQuery(pub Arc<str>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownStates {
    /// Whether the group exists. If it does not, the other fields are those of a new group.
    pub exists: bool,
    pub epoch: i32,
    pub is_empty: bool,
    pub initialized: BTreeMap<Uuid, BTreeSet<i32>>,
}

/// The report that a client has reset or deleted states of a group without members. It creates the group if there is none.
#[derive(Debug, Clone)]
pub struct StatesChanged {
    pub group_id: Arc<str>,
    pub begun: BTreeMap<Uuid, BTreeSet<i32>>,
    pub forgotten: BTreeSet<Uuid>,
}

/// The notice that a share group is about to be deleted, so that its states are deleted first.
#[derive(Debug, Clone)]
pub struct ShareGroupDeletion(pub Arc<str>);

impl ShareGroup {
    /// Returns the record and the task that initialize the subscribed partitions that have no state yet.
    pub(super) fn begin_states(
        &self,
        group_id: &Arc<str>,
        all_metadata: &BTreeMap<&Arc<str>, &ShareMetadata>,
        epoch: i32,
        env: &Env<'_>,
    ) -> (Option<GroupRecord>, Vec<GroupTask>) {
        let mut states = self.states.clone();
        let mut begun = Vec::new();
        for topic_id in topics(all_metadata.values().copied(), env.image) {
            let Some(topic) = env.image.topic_by_id(topic_id) else {
                continue;
            };
            let has = |known: &PartitionSet, index: &i32| {
                let known = known.get(&topic_id);
                known.is_some_and(|known| known.contains(index))
            };
            let is_new = |index: &&i32| {
                !has(&self.states.initialized, index) && !has(&self.states.initializing, index)
            };
            let new: BTreeSet<i32> = topic.partitions.keys().filter(is_new).copied().collect();
            if new.is_empty() {
                continue;
            }
            // Partitions added to an already subscribed topic are read from their beginning.
            let start = if self.states.initialized.contains_key(&topic_id) { 0 } else { -1 };
            states.names.insert(topic_id, topic.name.to_string());
            states.deleting.remove(&topic_id);
            states.initializing.entry(topic_id).or_default().extend(&new);
            begun.push((topic_id, new, start));
        }
        if begun.is_empty() {
            return (None, Vec::new());
        }
        let task = InitializeStates { group_id: Arc::clone(group_id), epoch, topics: begun };
        (Some(states.record(group_id)), vec![GroupTask::Initialize(task)])
    }
}

impl StatePartitions {
    /// Forgets deleted topics. An initialized topic stays while it can be undeleted, because a second initialization would replace its
    /// states.
    fn without_deleted(&mut self, deleted: &mut DeletedTopics, env: &Env<'_>) {
        let is_there = |topic: &Uuid| env.image.topic_by_id(*topic).is_some();
        self.initializing.retain(|topic, _| is_there(topic));
        self.initialized.retain(|topic, _| !deleted.is_final(*topic, env));
        self.deleting.retain(is_there);
        self.names.retain(|topic, _| is_there(topic) || self.initialized.contains_key(topic));
        deleted.forget_final(env.now, env);
    }
}

impl GroupCoordinator {
    /// Schedules a retry in case the share coordinator does not respond.
    pub(super) fn wait_for_states(&mut self, group_id: &Arc<str>, env: &Env<'_>) {
        let retry_ms = env.config.share.initialize_retry_interval_ms;
        self.set_timer(group_id, MemberTimer::States, retry_ms, env);
    }

    pub(crate) fn initialize_again(&mut self, group_id: &Arc<str>, env: &Env<'_>) -> Effects {
        let Some(Group::Share(group)) = self.groups.get(group_id) else {
            return Effects::default();
        };
        let initializing = group.states.initializing.iter();
        let topics = initializing.map(|(topic, indexes)| {
            let start = if group.states.initialized.contains_key(topic) { 0 } else { -1 };
            (*topic, indexes.clone(), start)
        });
        let topics: Vec<_> = topics.collect();
        if topics.is_empty() {
            return Effects::default();
        }
        let task = InitializeStates { group_id: Arc::clone(group_id), epoch: group.epoch, topics };
        self.wait_for_states(group_id, env);
        Effects { tasks: vec![GroupTask::Initialize(task)], ..Effects::default() }
    }

    pub(crate) fn share_initialized(
        &mut self,
        ticket: Ticket,
        initialized: &InitializedPartitions,
        env: &Env<'_>,
    ) -> Effects {
        let group_id = &initialized.group_id;
        let Some(Group::Share(group)) = self.groups.get_mut(group_id) else {
            return Effects::respond(ticket, Err(ErrorCode::GroupIdNotFound));
        };
        let mut states = group.states.clone();
        for (topic, indexes) in &initialized.partitions {
            let Some(waiting) = states.initializing.get_mut(topic) else {
                continue;
            };
            // A topic's first partitions count as initialized only together. Otherwise the late ones would count as added, and begin at 0.
            if !states.initialized.contains_key(topic) && !waiting.is_subset(indexes) {
                continue;
            }
            let done: BTreeSet<i32> = waiting.intersection(indexes).copied().collect();
            waiting.retain(|index| !done.contains(index));
            states.initialized.entry(*topic).or_default().extend(done);
        }
        states.initializing.retain(|_, indexes| !indexes.is_empty());
        states.without_deleted(&mut group.deleted_topics, env);
        if states.initializing.is_empty() {
            self.cancel_timer(group_id, MemberTimer::States);
        }
        let records = vec![states.record(group_id)];
        Effects::append(records, ticket, GroupResponse::ShareInitialized(()))
    }

    pub(crate) fn share_states(&mut self, ticket: Ticket, group_id: &str) -> Effects {
        let nothing = ShareGroup::default();
        let group = match self.groups.get(group_id) {
            Some(Group::Share(group)) => group,
            None => &nothing,
            Some(_) => return Effects::respond(ticket, Err(ErrorCode::GroupIdNotFound)),
        };
        let known = KnownStates {
            exists: self.groups.contains_key(group_id),
            epoch: group.epoch,
            is_empty: group.is_empty(),
            initialized: group.states.initialized.clone(),
        };
        Effects::respond(ticket, Ok(GroupResponse::ShareStates(known)))
    }

    pub(crate) fn share_states_changed(
        &mut self,
        ticket: Ticket,
        changed: StatesChanged,
        env: &Env<'_>,
    ) -> Effects {
        let mut states = match self.groups.get(&changed.group_id) {
            Some(Group::Share(group)) if group.is_empty() => group.states.clone(),
            None => StatePartitions::default(),
            Some(Group::Share(_)) => {
                return Effects::respond(ticket, Err(ErrorCode::NonEmptyGroup));
            }
            Some(_) => return Effects::respond(ticket, Err(ErrorCode::GroupIdNotFound)),
        };
        for (topic_id, indexes) in changed.begun {
            if let Some(topic) = env.image.topic_by_id(topic_id) {
                states.names.insert(topic_id, topic.name.to_string());
            }
            states.initialized.entry(topic_id).or_default().extend(indexes);
        }
        for topic in &changed.forgotten {
            states.initialized.remove(topic);
            states.initializing.remove(topic);
        }
        if let Some(Group::Share(group)) = self.groups.get_mut(&changed.group_id) {
            states.without_deleted(&mut group.deleted_topics, env);
        }
        let records = vec![states.record(&changed.group_id)];
        Effects::append(records, ticket, GroupResponse::ShareStatesChanged(()))
    }

    /// Marks the group's states as being deleted, and responds with their partitions.
    pub(crate) fn share_deleting(
        &mut self,
        ticket: Ticket,
        group_id: &str,
        env: &Env<'_>,
    ) -> Effects {
        let Some(Group::Share(group)) = self.groups.get(group_id) else {
            // The group is missing or of another type, so it has no share states to delete.
            return Effects::respond(ticket, Ok(GroupResponse::ShareDeleting(PartitionSet::new())));
        };
        if !group.is_empty() {
            return Effects::respond(ticket, Err(ErrorCode::NonEmptyGroup));
        }
        let mut all = group.states.initialized.clone();
        for (topic, indexes) in &group.states.initializing {
            all.entry(*topic).or_default().extend(indexes);
        }
        // A failed deletion has left these topics. Its record does not name their partitions, so all partitions are deleted.
        let left = group.states.deleting.iter();
        for topic in left.filter_map(|id| env.image.topic_by_id(*id)) {
            let indexes = topic.partitions.keys();
            all.entry(topic.id).or_default().extend(indexes);
        }
        let states = StatePartitions {
            deleting: all.keys().copied().collect(),
            names: group.states.names.clone(),
            ..StatePartitions::default()
        };
        let records = if all.is_empty() { Vec::new() } else { vec![states.record(group_id)] };
        Effects::append(records, ticket, GroupResponse::ShareDeleting(all))
    }
}
