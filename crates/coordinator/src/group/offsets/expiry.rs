//! The expiry of offsets.
//!
//! - An offset expires `offsets.retention.minutes` after its group became empty, or after its commit if the group has
//!   no membership. Offsets stay if live members subscribe to their topic, or if a transaction is about to change them.
//! - Unless the user has set that key, an expired offset stays until the log's start has passed it. Each round looks up the start
//!   offsets for the next round, and an offset stays while its partition's start is unknown. Beyond a memory budget, the groups that
//!   expired first lose such offsets.
//! - The offsets of a mirror's topic stay while it is copied, however long the source is away. Their retention counts from its stop.
//! - A group that is left without members and offsets is deleted too.
//! - Each step writes at most one batch, and the next follows after a short pause.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet},
    mem,
    sync::Arc,
};

use cluster::{ClusterImage, mirrors::MirrorState};
use protocol::topic_name;
use uuid::Uuid;

use super::{
    super::{
        Effects, Group, GroupCoordinator, GroupTask, GroupTimer, RetentionBase,
        request::GroupResponse,
    },
    BATCH_BYTES, PAUSE_MS,
    delete::TombstoneBatch,
    table::CommittedOffset,
};
use crate::{Env, Ticket};

/// The memory for expired offsets in all partitions of `__consumer_offsets` together, in units of about one offset.
const BUDGET_UNITS: usize = 1_000_000;
const GROUP_UNITS: usize = 10;
const UNIT_BYTES: usize = 64;

/// The start offsets of logs, by topic id and partition.
#[derive(Debug, Default)]
pub struct LogStarts(pub HashMap<(Uuid, i32), i64>);

impl GroupCoordinator {
    /// Deletes one batch of expired offsets. A new round begins every `offsets.retention.check.interval.ms`.
    pub(crate) fn expire_offsets(&mut self, env: &mut Env<'_>) -> Effects {
        let mut gone = TombstoneBatch::at_most(BATCH_BYTES, env);
        let mut tasks = Vec::new();
        let mut rest = mem::take(&mut self.offsets.expiring);
        if rest.is_empty() {
            rest.extend(self.groups.keys().map(Arc::clone));
            tasks.extend(self.begin_expiry_round(env));
        }
        while let Some(group_id) = rest.last().filter(|_| !gone.is_full()) {
            let Some(group) = self.groups.get(group_id) else {
                rest.pop();
                continue;
            };
            let is_left_without = ExpirySearch::new(self, group_id, group, env).collect(&mut gone);
            if gone.is_full() {
                break;
            }
            if is_left_without && group.is_empty() {
                gone.push_group(group_id, group);
            }
            rest.pop();
        }
        self.stats.offset_expirations.add(gone.offset_count);
        let next = if rest.is_empty() {
            self.offsets.topics.drop_unused();
            env.config.groups.offsets_retention_check_interval_ms
        } else {
            PAUSE_MS
        };
        self.offsets.expiring = rest;
        let at = env.steady_now.saturating_add(next);
        self.timers.set(GroupTimer::ExpireOffsets, at);
        Effects { tasks, ..Effects::write(gone.records) }
    }

    pub(crate) fn note_log_starts(&mut self, ticket: Ticket, starts: LogStarts) -> Effects {
        self.offsets.log_starts = starts;
        Effects::respond(ticket, Ok(GroupResponse::LogStarts(())))
    }

    /// Chooses the groups whose expired offsets exceed the budget. Returns the lookup of the start offsets for the next round.
    fn begin_expiry_round(&mut self, env: &Env<'_>) -> Option<GroupTask> {
        if !keeps_readable_offsets(env) {
            return None;
        }
        let mut partitions = BTreeSet::new();
        let mut kept = Vec::new();
        for (group_id, group) in &self.groups {
            let expiry = ExpirySearch::new(self, group_id, group, env);
            let mut newest = None;
            let mut units = GROUP_UNITS + group_id.len() / UNIT_BYTES;
            for (topic, committed, since) in expiry.expired() {
                partitions.extend(expiry.partition(topic, committed));
                if expiry.may_be_readable(topic, committed) {
                    newest = newest.max(Some(since));
                    units += 1 + committed.metadata().len() / UNIT_BYTES;
                }
            }
            kept.extend(newest.map(|newest| (Reverse(newest), group_id, units)));
        }
        kept.sort_unstable();
        let shard_count = env.image.topic(topic_name::OFFSETS).map_or(1, |it| it.partitions.len());
        let mut room = protocol::memory::scaled(BUDGET_UNITS) / shard_count.max(1);
        let mut evicted = HashSet::new();
        for (_, group_id, units) in kept {
            if units <= room {
                room -= units;
            } else {
                evicted.insert(Arc::clone(group_id));
            }
        }
        self.offsets.evicted = evicted;
        if partitions.is_empty() {
            self.offsets.log_starts = LogStarts::default();
            return None;
        }
        Some(GroupTask::FindLogStarts(partitions))
    }
}

/// Returns whether an expired offset stays while the log has its position. It does unless the user has set the retention.
fn keeps_readable_offsets(env: &Env<'_>) -> bool {
    !env.config.is_set("offsets.retention.minutes")
}

/// The search for expired offsets in one group.
struct ExpirySearch<'a> {
    coordinator: &'a GroupCoordinator,
    image: &'a ClusterImage,
    group_id: &'a str,
    group: &'a Group,
    now: i64,
    retention_ms: i64,
    keeps_readable: bool,
}

impl<'a> ExpirySearch<'a> {
    fn new(
        coordinator: &'a GroupCoordinator,
        group_id: &'a str,
        group: &'a Group,
        env: &'a Env<'_>,
    ) -> Self {
        Self {
            coordinator,
            image: env.image,
            group_id,
            group,
            now: env.now,
            retention_ms: env.config.groups.offsets_retention_ms,
            keeps_readable: keeps_readable_offsets(env),
        }
    }

    /// Adds the tombstones of expired offsets. Returns whether the group then has no offsets.
    fn collect(&self, gone: &mut TombstoneBatch) -> bool {
        let offsets = &self.coordinator.offsets;
        let topics = offsets.committed.group(self.group_id).into_iter().flatten();
        let mut left: usize = topics.map(|(_, partitions)| partitions.len()).sum();
        let keeps_readable = self.keeps_readable && !offsets.evicted.contains(self.group_id);
        for (topic, committed, _) in self.expired() {
            if gone.is_full() {
                return false;
            }
            if !(keeps_readable && self.may_be_readable(topic, committed)) {
                gone.push(self.group_id, topic, committed.partition);
                left -= 1;
            }
        }
        left == 0 && !offsets.open.contains_key(self.group_id)
    }

    /// Returns the offsets whose retention is over, each with its topic and the time at which the retention began.
    fn expired(&self) -> impl Iterator<Item = (&str, &CommittedOffset, i64)> {
        let offsets = &self.coordinator.offsets;
        let base = self.group.retention_base();
        let topics = offsets.committed.group(self.group_id).into_iter().flatten();
        let unused = topics.filter(move |(topic, _)| {
            base.is_some() && !self.group.is_subscribed_to(topic) && !self.is_kept_for_mirror(topic)
        });
        unused.flat_map(move |(topic, partitions)| {
            partitions.iter().filter_map(move |committed| {
                let since = retention_start(committed, base?);
                let expires_at =
                    committed.expire_timestamp().unwrap_or(since.saturating_add(self.retention_ms));
                let has_expired = expires_at <= self.now
                    && !offsets.is_pending(self.group_id, topic, committed.partition);
                has_expired.then_some((&**topic, committed, since))
            })
        })
    }

    /// Returns whether the log may still have the offset's position. A retention that the client has sent with the commit always applies.
    fn may_be_readable(&self, topic: &str, committed: &CommittedOffset) -> bool {
        let starts = &self.coordinator.offsets.log_starts.0;
        let start = self.partition(topic, committed).and_then(|it| starts.get(&it));
        committed.expire_timestamp().is_none()
            && start.is_none_or(|start| *start <= committed.offset)
    }

    /// Returns the offset's topic id and partition, or `None` if its topic is deleted.
    fn partition(&self, topic: &str, committed: &CommittedOffset) -> Option<(Uuid, i32)> {
        let topic = self.image.topic(topic).filter(|it| !committed.is_of_another(it.id))?;
        Some((topic.id, committed.partition))
    }

    fn is_kept_for_mirror(&self, topic: &str) -> bool {
        let mirrored = self.image.topic(topic).and_then(|it| self.image.mirrored_topic(it.id));
        mirrored.is_some_and(|it| match it.state {
            MirrorState::Mirroring => true,
            MirrorState::Stopped { at_ms, .. } => {
                self.now.saturating_sub(at_ms) < self.retention_ms
            }
        })
    }
}

fn retention_start(committed: &CommittedOffset, base: RetentionBase) -> i64 {
    match base {
        RetentionBase::Commit => committed.commit_timestamp,
        RetentionBase::Empty(at) => at,
        RetentionBase::CommitOrEmpty(at) => committed.commit_timestamp.max(at),
    }
}
