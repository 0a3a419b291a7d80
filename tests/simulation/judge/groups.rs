//! The promises to the members of a group.
//!
//! A member that has been replaced may not know it yet, so only an acknowledged commit proves that it has owned a partition.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use simulator::now;

use super::{Exception, Judge, Record, RecordId};
use crate::{
    clients::MEMBERS,
    setup::{PLAIN, Partition},
};

#[derive(Default)]
pub(super) struct Group {
    /// In the order of sending.
    commits: BTreeMap<Partition, Vec<Commit>>,
    /// Of a share group.
    delivered: BTreeSet<RecordId>,
    accepted_at: BTreeMap<RecordId, Duration>,
}

#[derive(Debug)]
struct Commit {
    offset: i64,
    member: String,
    /// From the member's assignment until it has sent the commit.
    owned: Range<Duration>,
    acknowledged_at: Option<Duration>,
}

impl Judge {
    /// The member has read all records before `offset`. Returns the commit's number.
    pub(crate) fn begin_commit(
        &self,
        partition: Partition,
        offset: i64,
        member: &str,
        owned_since: Duration,
    ) -> usize {
        let commit = Commit {
            offset,
            member: member.to_owned(),
            owned: owned_since..now(),
            acknowledged_at: None,
        };
        let mut history = self.history();
        let commits = history.group.commits.entry(partition).or_default();
        commits.push(commit);
        commits.len() - 1
    }

    pub(crate) fn acknowledge_commit(&self, partition: Partition, number: usize) {
        let (now, mut history) = (now(), self.history());
        let commits = history.group.commits.get_mut(&partition).unwrap();
        commits[number].acknowledged_at = Some(now);
        let own = &commits[number];
        let rival = commits.iter().find(|it| {
            it.acknowledged_at.is_some()
                && it.member != own.member
                && it.owned.start <= own.owned.end
                && own.owned.start <= it.owned.end
        });
        if let Some(how) = rival.map(|it| format!("two owners: {partition} has {own:?} and {it:?}"))
        {
            history.break_transaction(MEMBERS, how);
        }
    }

    /// A new owner goes on at `offset`, which it has requested at `began`. That is the last acknowledged commit, or a later one.
    pub(crate) fn resume(&self, partition: Partition, offset: i64, began: Duration) {
        let mut history = self.history();
        let commits = history.group.commits.entry(partition).or_default();
        let last = commits.iter().rposition(|it| it.acknowledged_at.is_some_and(|at| at < began));
        let possible = Vec::from_iter(commits[last.unwrap_or(0)..].iter().map(|it| it.offset));
        if possible.contains(&offset) || last.is_none() && offset < 0 {
            return;
        }
        let how = match possible.iter().all(|it| *it < offset) {
            true => "skipped",
            false => "delivered again",
        };
        let how = format!(
            "{how}: a member resumes {partition} at {offset}, and not at one of {possible:?}"
        );
        history.break_transaction(MEMBERS, how);
    }

    /// A member of the share group has acquired these records, by a request from `began`.
    pub(crate) fn deliver(&self, partition: Partition, records: &[RecordId], began: Duration) {
        let mut history = self.history();
        history.group.delivered.extend(records);
        let is_accepted =
            |id: &&RecordId| history.group.accepted_at.get(id).is_some_and(|at| *at < began);
        if let Some(id) = records.iter().find(is_accepted) {
            // A record that was lost comes again if its producer repeats it.
            match history.has_loss(partition) {
                true => history.count(Exception::EveryDisk),
                false => history.break_transaction(
                    MEMBERS,
                    format!("delivered again: record {id} of {partition}"),
                ),
            }
        }
    }

    pub(crate) fn accept(&self, records: &[RecordId]) {
        let now = now();
        let accepted_at = &mut self.history().group.accepted_at;
        accepted_at.extend(records.iter().map(|id| (*id, now)));
    }

    /// A partition in which the members have committed nothing since that time.
    pub(crate) fn stuck_partition(&self, since: Duration) -> Option<Partition> {
        let history = self.history();
        // A transaction that hangs holds back their reads.
        let may_hang = !history.groups_with_loss.is_empty();
        let has_gone_on = |partition: &Partition| {
            let mut commits = history.group.commits.get(partition).into_iter().flatten();
            commits.any(|it| it.acknowledged_at.is_some_and(|at| since <= at))
        };
        let mut partitions = Partition::of(&[PLAIN]).into_iter();
        partitions.find(|it| !may_hang && !has_gone_on(it))
    }

    /// A record that was promised before that time, and that no member of the share group has got.
    pub(crate) fn undelivered_record(&self, before: Duration) -> Option<RecordId> {
        let history = self.history();
        // Offsets that are given out again may lie below the group's start offset.
        let partitions =
            Vec::from_iter(Partition::of(&[PLAIN]).into_iter().filter(|it| !history.has_loss(*it)));
        // A member acknowledges the offset of a marker too, so the group may have passed the record that replaces a lost one.
        let replaces_marker = |it: &Record| {
            it.offset
                .is_some_and(|at| history.lost_markers.contains(&(it.partition.to_string(), at)))
        };
        let mut records = history.records.iter().enumerate();
        let undelivered = records.find(|(id, it)| {
            it.promised_at.is_some_and(|at| at < before)
                && partitions.contains(&it.partition)
                && !history.group.delivered.contains(id)
                && !replaces_marker(it)
        });
        undelivered.map(|(id, _)| id).filter(|_| !history.groups_with_loss.contains(MEMBERS))
    }
}
