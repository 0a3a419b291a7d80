//! The rules of one round (pure): when the copy has caught up with it, and what may be committed and deleted then.

use std::collections::{BTreeMap, BTreeSet};

use client::mirrors::PartitionProgress;
use cluster::PartitionKey;
use coordinator::group::MirroredOffsetKind as Kind;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{commits::BlockedGroups, topology::TopicSet};

/// An offset for each partition. The keys have the ids of a [`TopicSet`].
pub(super) type PartitionOffsets = BTreeMap<PartitionKey, i64>;

/// The report of each copied partition's leader here.
pub(super) type CopyProgress = BTreeMap<PartitionKey, PartitionProgress>;

/// The source's groups that have an offset in a copied partition, by id.
pub(super) type SourceGroups = BTreeMap<String, SourceGroup>;

/// For each consumer group, the partitions in which it has an offset from the mirror.
pub type CopiedOffsets = BTreeMap<String, BTreeSet<PartitionKey>>;

/// A group as the source has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SourceGroup {
    pub(super) is_share: bool,
    pub(super) has_members: bool,
    /// A transaction is about to change one of its offsets.
    pub(super) has_open_transaction: bool,
    /// Each offset with its metadata.
    pub(super) offsets: BTreeMap<PartitionKey, (i64, String)>,
}

/// The state of the source that one round has read, in the order of these fields.
#[derive(Debug, Default)]
pub(super) struct SourceRound {
    pub(super) start_offsets: PartitionOffsets,
    pub(super) groups: SourceGroups,
    /// The mirror's user may not describe these groups, so their offsets are unknown.
    pub(super) denied_groups: BTreeSet<String>,
    pub(super) copies: TopicSet,
    /// The source no longer has these copied topics.
    pub(super) deleted_topics: Vec<String>,
    pub(super) high_watermarks: PartitionOffsets,
}

/// The distance between the copy and a round. Each sentence names one partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RoundVerdict {
    CaughtUp,
    /// `distance` is the number of offsets and comparisons that are missing. It is 0 if only open transactions hold the round.
    Behind {
        distance: i64,
        why: String,
    },
    /// These partitions [await a deletion](PartitionProgress::awaited_start_offset). The copy has all the output that a job
    /// has made from their records.
    AwaitsDeletion(Vec<NewStart>),
    /// The round can no longer vouch for its offsets.
    Void(String),
}

/// The offsets that one group is to get from its coordinator here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupCommit {
    pub(super) group_id: String,
    pub(super) is_share: bool,
    pub(super) offsets: Vec<OffsetCommit>,
}

/// One offset of a [`GroupCommit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OffsetCommit {
    pub(super) partition: PartitionKey,
    pub(super) offset: i64,
    pub(super) metadata: String,
    pub(super) kind: Kind,
}

/// A new start offset for the leader of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NewStart {
    pub(super) partition: PartitionKey,
    pub(super) leader_epoch: i32,
    pub(super) offset: i64,
}

impl SourceRound {
    /// Compares the copy with the round.
    ///
    /// `before` was taken before the high watermarks were read. Whatever has replaced the records of a gap that was known by then lies
    /// below those high watermarks. For a later gap it may lie beyond them.
    pub(super) fn judge(&self, before: &CopyProgress, now: &CopyProgress) -> RoundVerdict {
        let mut total: i64 = 0;
        let mut worst: Option<((bool, i64), String)> = None;
        let mut deletions = Vec::new();
        for (topic, key, leader) in self.copies.partitions() {
            let name = || format!("{topic}-{}", key.1);
            let (Some(before), Some(now)) = (before.get(&key), now.get(&key)) else {
                return RoundVerdict::Void(format!("{} has no leader here that responds.", name()));
            };
            if before.leader_epoch != now.leader_epoch {
                return RoundVerdict::Void(format!("{} has got a new leader here.", name()));
            }
            if let (Some(offset), Some(_)) = (before.awaited_start_offset, now.awaited_start_offset)
            {
                // The groups' offsets are raised to the new start, and a later leader may lack what is above the high watermark.
                let offset = offset.min(now.high_watermark);
                deletions.push(NewStart { partition: key, leader_epoch: now.leader_epoch, offset });
                continue;
            }
            if before.gap_count != now.gap_count {
                return RoundVerdict::Void(format!(
                    "{} is being copied where the source has deleted records.",
                    name()
                ));
            }
            let target = self.high_watermarks.get(&key).copied().unwrap_or(i64::MAX);
            let is_compared = now.compared_epoch.is_some_and(|it| leader.epoch <= it);
            if is_compared && target <= now.last_stable_offset {
                continue;
            }
            let lag = target.saturating_sub(now.high_watermark).max(0);
            let distance = lag.saturating_add((!is_compared).into());
            total = total.saturating_add(distance);
            let rank = (now.error.is_some(), distance);
            if worst.as_ref().is_none_or(|(worst, _)| *worst < rank) {
                let why = match &now.error {
                    Some(error) => format!("{} is not being copied: {error}", name()),
                    None if 0 < lag => format!("{} is {lag} offsets behind the source.", name()),
                    None if !is_compared => {
                        format!("{} has not yet been compared with the source.", name())
                    }
                    None => format!(
                        "{} has an open transaction, or awaits the successors of compacted records, at offset {}.",
                        name(),
                        now.last_stable_offset
                    ),
                };
                worst = Some((rank, why));
            }
        }
        match worst {
            Some((_, why)) => RoundVerdict::Behind { distance: total, why },
            None if deletions.is_empty() => RoundVerdict::CaughtUp,
            None => self.judge_deletions(deletions),
        }
    }

    /// Decides which of the partitions that await a deletion may have it now, when all others have caught up.
    ///
    /// One of them may lack the output that a job has made from another's records. Those that no group reads therefore go first, and a
    /// partition that is read only if it is the last. Several of those wait until the source has deleted more, which widens their gaps.
    fn judge_deletions(&self, deletions: Vec<NewStart>) -> RoundVerdict {
        let is_read = |start: &NewStart| {
            self.groups.values().any(|it| it.offsets.contains_key(&start.partition))
        };
        let (read, unread): (Vec<_>, Vec<_>) = deletions.into_iter().partition(is_read);
        match read.len() {
            _ if !unread.is_empty() => RoundVerdict::AwaitsDeletion(unread),
            1 => RoundVerdict::AwaitsDeletion(read),
            count => RoundVerdict::Behind {
                distance: 1,
                why: format!(
                    "The source has purged an open transaction in {count} partitions that groups read. They go on when the source has \
                     deleted further records, or when their topics are copied anew."
                ),
            },
        }
    }

    /// Returns the offsets to commit once the copy has caught up. `previous` is the last round that was committed, and `copied` was known
    /// before this round read the groups.
    pub(super) fn commits(
        &self,
        previous: &SourceRound,
        copied: &CopiedOffsets,
        progress: &CopyProgress,
    ) -> Vec<GroupCommit> {
        let mut commits = group_commits(&self.groups, |group_id, key, committed| {
            let start = progress.get(&key)?.start_offset.max(self.safe_start(key).unwrap_or(0));
            if *self.high_watermarks.get(&key)? < committed.0 {
                return Some(bare(key, start, Kind::LowerBound));
            }
            // A listing can miss a group while its coordinator moves, so an offset that appears has not changed.
            let has_changed = previous.offset(group_id, key).is_some_and(|it| it != committed);
            let kind = if has_changed { Kind::Changed } else { Kind::Unchanged };
            let (offset, metadata) = committed.clone();
            if offset < start {
                return Some(bare(key, start, kind));
            }
            Some(OffsetCommit { partition: key, offset, metadata, kind })
        });
        // Copied offsets do not expire here, so the groups of short-lived consumers would pile up.
        for (group_id, keys) in copied.iter().filter(|(id, _)| !self.denied_groups.contains(*id)) {
            let gone = keys.iter().filter(|key| {
                self.high_watermarks.contains_key(*key) && self.offset(group_id, **key).is_none()
            });
            let offsets = Vec::from_iter(gone.map(|key| bare(*key, -1, Kind::Deleted)));
            if !offsets.is_empty() {
                commits.push(GroupCommit { group_id: group_id.clone(), is_share: false, offsets });
            }
        }
        commits
    }

    /// Returns the offsets that this cluster has from the mirror after the round's [commits](Self::commits).
    pub(super) fn copied_after(
        &self,
        mut copied: CopiedOffsets,
        blocked: &BlockedGroups,
    ) -> CopiedOffsets {
        let blocked = BTreeSet::from_iter(blocked.iter().map(|(group_id, _)| group_id));
        copied.retain(|id, _| self.denied_groups.contains(id) || blocked.contains(id));
        for (id, group) in self.groups.iter().filter(|(_, it)| !it.is_share) {
            copied.entry(id.clone()).or_default().extend(group.offsets.keys());
        }
        copied
    }

    fn offset(&self, group_id: &str, key: PartitionKey) -> Option<&(i64, String)> {
        self.groups.get(group_id)?.offsets.get(&key)
    }

    /// Returns the start offsets to raise once the groups' offsets are committed.
    pub(super) fn new_starts(&self, progress: &CopyProgress) -> Vec<NewStart> {
        let new_start = |(key, ours): (&PartitionKey, &PartitionProgress)| {
            let offset = self.safe_start(*key).filter(|it| ours.start_offset < *it)?;
            Some(NewStart { partition: *key, leader_epoch: ours.leader_epoch, offset })
        };
        progress.iter().filter_map(new_start).collect()
    }

    /// Returns the source's start offset, unless the source has lost records since and now ends before it.
    fn safe_start(&self, key: PartitionKey) -> Option<i64> {
        let (start, end) = (self.start_offsets.get(&key)?, self.high_watermarks.get(&key)?);
        (start <= end).then_some(*start)
    }

    /// Returns for each topic what keeps a drain from ending. An open transaction in a topic keeps the round itself from ending.
    ///
    /// `log_ends` are the source's, from after the round. A high watermark that stands still can hide records that were acknowledged with
    /// `acks=1`, for example while a partition has too few replicas in sync. `obstacles` are those that the caller knows, by topic id.
    pub(super) fn movements(
        &self,
        previous: &SourceRound,
        progress: &CopyProgress,
        log_ends: &Result<PartitionOffsets, String>,
        obstacles: BTreeMap<Uuid, String>,
    ) -> BTreeMap<String, Option<String>> {
        let mut by_id = obstacles;
        for (topic, key, _) in self.copies.partitions() {
            let end = self.high_watermarks.get(&key);
            let earlier = previous.high_watermarks.get(&key);
            let movement = match log_ends {
                _ if earlier.is_none() => format!("{topic} has been in only one round."),
                _ if earlier != end || progress.get(&key).map(|it| &it.end_offset) != end => {
                    format!("{topic}-{} still gets records at the source.", key.1)
                }
                Ok(log_ends) if log_ends.get(&key) == end => continue,
                Ok(_) => {
                    format!("{topic}-{} has records that the source has not yet replicated.", key.1)
                }
                Err(why) => why.clone(),
            };
            by_id.entry(key.0).or_insert(movement);
        }
        for (round, other) in [(self, previous), (previous, self)] {
            for (id, group) in &round.groups {
                for (key, committed) in &group.offsets {
                    let activity = match other.offset(id, *key) {
                        _ if group.has_members => "has members",
                        _ if group.has_open_transaction => "has an open transaction",
                        other if other != Some(committed) => "still commits offsets",
                        _ => continue,
                    };
                    by_id
                        .entry(key.0)
                        .or_insert_with(|| format!("The group {id} {activity} at the source."));
                }
            }
        }
        for (topic_id, why) in self.unread_deletions(progress) {
            by_id.entry(topic_id).or_insert(why);
        }
        let copied =
            self.copies.topics.iter().map(|(name, it)| (name.clone(), by_id.remove(&it.id)));
        let deleted = self.deleted_topics.iter().map(|name| {
            (
                name.clone(),
                Some(format!(
                    "The source no longer has {name}, so it can only be stopped without a drain."
                )),
            )
        });
        copied.chain(deleted).collect()
    }

    /// Returns a topic id and a sentence for each group that has yet to read records which only the source has. Before a failback, this
    /// cluster may have purged records whose output was lost with its other topics.
    pub(super) fn unread_deletions(
        &self,
        progress: &CopyProgress,
    ) -> impl Iterator<Item = (Uuid, String)> {
        let offsets =
            self.groups.iter().flat_map(|(id, group)| group.offsets.iter().map(move |it| (id, it)));
        offsets.filter_map(move |(id, (key, (offset, _)))| {
            let only_at_source = *self.start_offsets.get(key)?..progress.get(key)?.start_offset;
            only_at_source.contains(offset).then(|| {
                (key.0, format!("The group {id} has yet to read records that are deleted here, and exist only at the source."))
            })
        })
    }
}

/// Returns our start offsets as commits for all groups, which need no wait. After a failover, a group without a valid offset would follow
/// `auto.offset.reset=latest`, and skip all records.
pub(super) fn lower_bounds(groups: &SourceGroups, progress: &CopyProgress) -> Vec<GroupCommit> {
    group_commits(groups, |_, key, _| {
        Some(bare(key, progress.get(&key)?.start_offset, Kind::LowerBound))
    })
}

/// Returns the [`lower_bounds`] that must precede these deletions.
pub(super) fn lower_bounds_at(groups: &SourceGroups, starts: &[NewStart]) -> Vec<GroupCommit> {
    let starts = PartitionOffsets::from_iter(starts.iter().map(|it| (it.partition, it.offset)));
    group_commits(groups, |_, key, _| Some(bare(key, *starts.get(&key)?, Kind::LowerBound)))
}

/// Returns a commit without metadata.
fn bare(partition: PartitionKey, offset: i64, kind: Kind) -> OffsetCommit {
    OffsetCommit { partition, offset, metadata: String::new(), kind }
}

fn group_commits(
    groups: &SourceGroups,
    commit: impl Fn(&str, PartitionKey, &(i64, String)) -> Option<OffsetCommit>,
) -> Vec<GroupCommit> {
    let of_group = |(id, group): (&String, &SourceGroup)| GroupCommit {
        group_id: id.clone(),
        is_share: group.is_share,
        offsets: group.offsets.iter().filter_map(|(key, it)| commit(id, *key, it)).collect(),
    };
    groups.iter().map(of_group).filter(|it| !it.offsets.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::{super::topology::LedTopic, *};

    const INPUT: PartitionKey = (Uuid::from_u128(1), 0);
    const OUTPUT: PartitionKey = (Uuid::from_u128(2), 0);

    /// A job has read its input up to `committed`. The input has the offsets 10 to 100, the output ends at 50, and both are in epoch 3.
    fn round(committed: i64) -> SourceRound {
        let leaders = vec![client::PartitionLeader { epoch: 3, id: 1 }];
        let topics = [("input", INPUT), ("output", OUTPUT)]
            .map(|(name, (id, _))| (name.to_owned(), LedTopic { id, leaders: leaders.clone() }));
        let offsets = [(INPUT, (committed, String::new()))].into();
        SourceRound {
            start_offsets: [(INPUT, 10), (OUTPUT, 0)].into(),
            groups: [("job".to_owned(), SourceGroup { offsets, ..SourceGroup::default() })].into(),
            copies: TopicSet { topics: topics.into() },
            high_watermarks: [(INPUT, 100), (OUTPUT, 50)].into(),
            ..SourceRound::default()
        }
    }

    fn caught_up() -> CopyProgress {
        let at = |end_offset| PartitionProgress {
            high_watermark: end_offset,
            last_stable_offset: end_offset,
            end_offset,
            compared_epoch: Some(3),
            ..PartitionProgress::default()
        };
        [(INPUT, at(100)), (OUTPUT, at(50))].into()
    }

    fn judged(change: impl FnOnce(&mut PartitionProgress)) -> RoundVerdict {
        let mut now = caught_up();
        change(now.get_mut(&OUTPUT).unwrap());
        round(80).judge(&caught_up(), &now)
    }

    fn joined(movements: BTreeMap<String, Option<String>>) -> String {
        Vec::from_iter(movements.into_values().flatten()).join(" ")
    }

    fn only(commits: &[GroupCommit]) -> (i64, Kind) {
        assert_eq!(commits.len(), 1);
        (commits[0].offsets[0].offset, commits[0].offsets[0].kind)
    }

    #[test]
    fn a_round_waits_for_the_output_its_transactions_and_its_comparison() {
        let behind = |distance, why: &str| RoundVerdict::Behind { distance, why: why.to_owned() };
        assert_eq!(judged(|it| it.compared_epoch = Some(4)), RoundVerdict::CaughtUp);
        let lagging = judged(|it| (it.high_watermark, it.last_stable_offset) = (45, 45));
        assert_eq!(lagging, behind(5, "output-0 is 5 offsets behind the source."));
        let open = judged(|it| it.last_stable_offset = 49);
        assert_eq!(
            open,
            behind(
                0,
                "output-0 has an open transaction, or awaits the successors of compacted records, at offset 49."
            )
        );
        let stale = judged(|it| it.compared_epoch = Some(2));
        assert_eq!(stale, behind(1, "output-0 has not yet been compared with the source."));
    }

    #[test]
    fn a_gap_a_new_leader_or_a_silent_one_voids_a_round() {
        assert!(matches!(judged(|it| it.gap_count += 1), RoundVerdict::Void(_)));
        assert!(matches!(judged(|it| it.leader_epoch += 1), RoundVerdict::Void(_)));
        assert!(matches!(
            round(80).judge(&caught_up(), &CopyProgress::new()),
            RoundVerdict::Void(_)
        ));
    }

    #[test]
    fn records_before_a_short_gap_are_deleted_only_when_their_output_has_arrived() {
        let waiting = |gap_count, output_offset| {
            let mut progress = caught_up();
            let input = progress.get_mut(&INPUT).unwrap();
            (input.awaited_start_offset, input.gap_count) = (Some(10), gap_count);
            (input.last_stable_offset, input.high_watermark, input.end_offset) = (8, 9, 10);
            progress.get_mut(&OUTPUT).unwrap().last_stable_offset = output_offset;
            progress
        };
        let round = round(80);
        assert!(matches!(
            round.judge(&waiting(1, 49), &waiting(2, 49)),
            RoundVerdict::Behind { .. }
        ));
        assert!(matches!(round.judge(&caught_up(), &waiting(1, 50)), RoundVerdict::Void(_)));
        let starts = vec![NewStart { partition: INPUT, leader_epoch: 0, offset: 9 }];
        assert_eq!(only(&lower_bounds_at(&round.groups, &starts)), (9, Kind::LowerBound));
        assert_eq!(
            round.judge(&waiting(1, 49), &waiting(2, 50)),
            RoundVerdict::AwaitsDeletion(starts)
        );
    }

    #[test]
    fn two_stages_of_a_job_never_lose_their_input_at_once() {
        let mut waiting = caught_up();
        waiting.values_mut().for_each(|it| it.awaited_start_offset = Some(10));
        let mut round = round(80);
        let output = NewStart { partition: OUTPUT, leader_epoch: 0, offset: 10 };
        assert_eq!(round.judge(&waiting, &waiting), RoundVerdict::AwaitsDeletion(vec![output]));
        round.groups.get_mut("job").unwrap().offsets.insert(OUTPUT, (20, String::new()));
        assert!(matches!(round.judge(&waiting, &waiting), RoundVerdict::Behind { .. }));
    }

    #[test]
    fn an_offset_has_changed_only_if_the_previous_round_had_another() {
        let after =
            |previous| only(&round(80).commits(&previous, &CopiedOffsets::new(), &caught_up()));
        assert_eq!(after(round(90)), (80, Kind::Changed));
        assert_eq!(after(round(80)), (80, Kind::Unchanged));
        assert_eq!(after(SourceRound::default()), (80, Kind::Unchanged));
    }

    #[test]
    fn an_offset_outside_the_log_gives_way_to_the_start_that_the_copy_is_about_to_have() {
        let commit = |committed| {
            only(&round(committed).commits(&round(80), &CopiedOffsets::new(), &caught_up()))
        };
        assert_eq!(commit(9), (10, Kind::Changed));
        assert_eq!(commit(100), (100, Kind::Changed));
        assert_eq!(commit(101), (10, Kind::LowerBound));
        assert_eq!(only(&lower_bounds(&round(80).groups, &caught_up())), (0, Kind::LowerBound));
    }

    #[test]
    fn an_offset_goes_with_the_sources_unless_its_group_is_denied_or_its_topic_has_gone_too() {
        let copied = round(80).copied_after(CopiedOffsets::new(), &BlockedGroups::new());
        let commits =
            |now: &SourceRound| now.commits(&SourceRound::default(), &copied, &caught_up());
        let mut now = SourceRound { groups: SourceGroups::new(), ..round(80) };
        assert_eq!(only(&commits(&now)).1, Kind::Deleted);
        assert!(now.copied_after(copied.clone(), &BlockedGroups::new()).is_empty());
        now.denied_groups.insert("job".to_owned());
        assert_eq!(commits(&now), []);
        assert_eq!(now.copied_after(copied.clone(), &BlockedGroups::new()), copied);
        now.denied_groups.clear();
        now.high_watermarks.remove(&INPUT);
        assert_eq!(commits(&now), []);
    }

    #[test]
    fn a_start_offset_rises_to_the_sources_and_never_beyond_its_end() {
        let mut round = round(80);
        let raised = NewStart { partition: INPUT, leader_epoch: 0, offset: 10 };
        assert_eq!(round.new_starts(&caught_up()), [raised]);
        round.start_offsets.insert(INPUT, 101);
        assert_eq!(round.new_starts(&caught_up()), []);
    }

    #[test]
    fn a_topic_is_still_after_two_equal_rounds_without_members() {
        let moving = |now: &SourceRound, previous: &SourceRound| {
            joined(now.movements(
                previous,
                &caught_up(),
                &Ok(now.high_watermarks.clone()),
                BTreeMap::new(),
            ))
        };
        assert_eq!(moving(&round(80), &round(80)), "");
        assert_eq!(
            moving(&round(80), &round(70)),
            "The group job still commits offsets at the source."
        );
        assert!(moving(&round(80), &SourceRound::default()).contains("only one round"));
        let mut previous = round(80);
        previous.groups.get_mut("job").unwrap().has_members = true;
        assert_eq!(moving(&round(80), &previous), "The group job has members at the source.");
        let mut shorter = round(80);
        shorter.high_watermarks.insert(OUTPUT, 49);
        assert_eq!(moving(&round(80), &shorter), "output-0 still gets records at the source.");
        assert_eq!(moving(&shorter, &shorter), "output-0 still gets records at the source.");
    }

    #[test]
    fn a_topic_is_not_still_while_its_source_may_have_records_above_the_high_watermark() {
        let moving = |log_ends| {
            joined(round(80).movements(&round(80), &caught_up(), &log_ends, BTreeMap::new()))
        };
        let longer = [(INPUT, 100), (OUTPUT, 53)].into();
        assert_eq!(
            moving(Ok(longer)),
            "output-0 has records that the source has not yet replicated."
        );
        assert_eq!(moving(Err("Away.".to_owned())), "Away. Away.");
    }

    #[test]
    fn a_topic_is_not_still_while_a_group_needs_records_that_only_the_source_has() {
        let mut purged = caught_up();
        purged.get_mut(&INPUT).unwrap().start_offset = 20;
        let is_held = |committed| {
            let round = round(committed);
            !joined(round.movements(
                &round,
                &purged,
                &Ok(round.high_watermarks.clone()),
                BTreeMap::new(),
            ))
            .is_empty()
        };
        assert_eq!([9, 10, 19, 20].map(is_held), [false, true, true, false]);
    }
}
