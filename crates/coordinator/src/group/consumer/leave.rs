//! The removal of members: they leave for good, leave temporarily, or time out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::records::group::GroupRecord;

use super::{
    ConsumerGroup, MemberTimer, epoch_record,
    member::{self, AWAY},
    regex, target_epoch_record,
};
use crate::{
    Env,
    group::{
        Effects, Group, GroupCoordinator, GroupKind,
        refusal::{GroupRefusal, find_member, not_found, not_of_kind},
    },
};

impl GroupCoordinator {
    /// Handles a heartbeat with which a member leaves, for good or temporarily.
    pub(super) fn heartbeat_leave(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        env: &mut Env<'_>,
    ) -> Result<(ConsumerGroupHeartbeatResponse, Effects), GroupRefusal> {
        let (group_id, group) = match self.groups.get_key_value(&*request.group_id.0) {
            Some((id, Group::Consumer(group))) => (Arc::clone(id), group),
            Some(_) => return Err(not_of_kind(GroupKind::Consumer, &request.group_id)),
            None => return Err(not_found("Group", &request.group_id)),
        };
        let member_id = &*request.member_id;
        let instance_id = request.instance_id.as_deref();
        let members = &group.members;
        let instances = &group.static_members;
        let (id, member) = find_member(members, instances, &group_id, member_id, instance_id)?;
        let response = ConsumerGroupHeartbeatResponse::default()
            .with_member_id(Some(request.member_id.clone()))
            .with_member_epoch(request.member_epoch);
        let id = Arc::clone(id);
        if request.member_epoch != AWAY {
            let effects = self.remove_members(&group_id, &[id], env);
            return Ok((response, effects));
        }
        // The member's session keeps running, and is the only deadline for its return.
        let append = vec![member.current.away().record(&group_id, member_id)];
        let then = move |machine: &mut Self, _: &mut Env<'_>| {
            machine.cancel_timer(&group_id, MemberTimer::Rebalance(id));
            Vec::new()
        };
        Ok((response, Effects::write_then(append, then)))
    }

    /// Returns the effects that remove these members. The removal may downgrade the group to the classic protocol.
    pub(crate) fn remove_members(
        &self,
        group_id: &Arc<str>,
        member_ids: &[Arc<str>],
        env: &Env<'_>,
    ) -> Effects {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return Effects::default();
        };
        let removed: BTreeSet<&Arc<str>> = member_ids.iter().collect();
        let Some(append) = group.downgraded_without(group_id, &removed, env) else {
            return Effects::write(group.removal(group_id, &removed, env));
        };
        let group_id = Arc::clone(group_id);
        let then = move |machine: &mut Self, env: &mut Env<'_>| {
            machine.on_downgraded(&group_id, true, env);
            Vec::new()
        };
        Effects::write_then(append, then)
    }
}

impl ConsumerGroup {
    fn removal(
        &self,
        group_id: &str,
        removed: &BTreeSet<&Arc<str>>,
        env: &Env<'_>,
    ) -> Vec<GroupRecord> {
        let mut records = Vec::new();
        for member_id in removed {
            records.extend(member::tombstones(group_id, member_id));
        }
        let mut unused: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        let going = removed.iter().filter_map(|id| self.members.get(*id));
        for pattern in going.map(|member| &member.metadata.topic_regex) {
            *unused.entry(pattern).or_default() += 1;
        }
        unused.retain(|pattern, count| *count == self.regex_subscribers(pattern));
        let unused = unused.into_keys();
        records.extend(unused.map(|pattern| regex::tombstone(group_id, pattern)));

        let changed = removed.iter().map(|id| (&***id, None));
        let changed: BTreeMap<_, _> = changed.collect();
        let hash = self.hash(&changed, &self.regexes, env.image);
        let epoch = self.epoch + 1;
        records.push(epoch_record(group_id, epoch, hash));
        if self.members.keys().all(|id| removed.contains(id)) {
            // The target assignment is empty, and no member is left whose heartbeat would compute it.
            records.push(target_epoch_record(group_id, epoch, 0));
        }
        records
    }
}
