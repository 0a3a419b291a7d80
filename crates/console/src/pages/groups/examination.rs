//! Gathers the facts for the verdicts on groups, for one group's page or for a whole list.
//!
//! The number of requests does not depend on the number of groups.

use std::collections::{BTreeMap, BTreeSet};

use cluster::ClusterImage;
use maud::html;
use network::clock;

use super::{
    MissingReports, inspect,
    members::{self, ConnectedMember},
    verdict::{GroupFacts, GroupPartition},
};
use crate::{
    context::PageCx,
    pages::transactions::OpenTransactions,
    reports::{
        connections::ClientConnection,
        groups::{GroupEvidence, LastCommit, LogPosition, NextRecord},
    },
    ui,
};

/// No further group is examined once the earlier ones have this many partitions.
const PARTITIONS_MAX: usize = 50_000;

pub(super) struct ExaminedGroups {
    pub(super) groups: Vec<ExaminedGroup>,
    open: OpenTransactions,
}

pub(super) struct ExaminedGroup {
    /// The coordinator's report, whose members and commits have moved to the other fields.
    pub(super) evidence: GroupEvidence,
    members: Vec<ConnectedMember>,
    /// The group's partitions, in the order of topics and indexes.
    partitions: Vec<GroupPartition>,
}

impl ExaminedGroups {
    /// Adds the leaders' facts to the evidence. It does not wait again for a broker in `missing`, and adds the leaders that fail now.
    pub(super) async fn new(
        cx: &PageCx,
        evidence: Vec<GroupEvidence>,
        connections: &[ClientConnection],
        missing: &mut MissingReports,
    ) -> Self {
        let mut groups = examine(&cx.image(), evidence, connections);
        let mut positions = Vec::new();
        for group in &groups {
            positions.extend(group.partitions.iter().map(|it| &it.commit.position));
        }
        let mut logs = inspect(cx, &positions, missing).await.into_iter();
        let mut is_held = false;
        for partition in groups.iter_mut().flat_map(|it| &mut it.partitions) {
            partition.log = logs.next().flatten();
            is_held |= partition.is_at_transaction();
        }
        read_newest(cx, &mut groups, missing).await;
        let open = if is_held {
            OpenTransactions::gather(cx, None, missing).await
        } else {
            OpenTransactions::default()
        };
        Self { groups, open }
    }

    /// Calls `then` with the facts of one of [`Self::groups`].
    pub(super) fn with_facts<R>(
        &self,
        cx: &PageCx,
        group: &ExaminedGroup,
        then: impl FnOnce(&GroupFacts<'_>) -> R,
    ) -> R {
        let GroupEvidence { detail, rebalances, skips, .. } = &group.evidence;
        let skip = |at: &LogPosition| {
            let partition = at.partition.to_string();
            let next = at.offset.saturating_add(1).to_string();
            let place = [
                ("topic", &*at.topic),
                ("partition", &partition),
                ("to", "offset"),
                ("value", &next),
            ];
            let params = [&group.params()[..], &place].concat();
            let button = ui::action(cx, "Skip this record", "reset-offsets", &params);
            ui::page_only(html! { .remedies { (button) } })
        };
        then(&GroupFacts {
            now: clock::now(),
            id: &group.evidence.id,
            kind: &detail.kind,
            state: &detail.state,
            rates: detail.rates,
            usual_standing_ms: detail.usual_standing_ms,
            members: &group.members,
            partitions: &group.partitions,
            has_assignment: group.evidence.has_assignment,
            rebalances,
            skips,
            open: &self.open,
            skip: &skip,
        })
    }
}

impl ExaminedGroup {
    /// Returns the parameters that name the group in the form of a change.
    pub(super) fn params(&self) -> [(&str, &str); 2] {
        let is_streams = self.evidence.detail.kind == "streams";
        let kind = if is_streams { "streams" } else { "consumer" };
        [("group", &self.evidence.id), ("kind", kind)]
    }
}

/// Sets [`GroupPartition::newest_ms`] in the partitions that have a member and records, but no commit.
async fn read_newest(cx: &PageCx, groups: &mut [ExaminedGroup], missing: &mut MissingReports) {
    // The last two offsets are read, because the last one may be a transaction's marker.
    const FROM_END: [i64; 2] = [1, 2];
    let mut uncommitted = Vec::new();
    let mut positions = Vec::new();
    for partition in groups.iter_mut().flat_map(|it| &mut it.partitions) {
        if let Some(log) = partition.log
            && !partition.is_committed()
            && partition.owner.is_some()
            && 0 < partition.waiting()
        {
            positions.extend(FROM_END.map(|count| LogPosition {
                offset: log.high_watermark - count,
                ..partition.commit.position.clone()
            }));
            uncommitted.push(partition);
        }
    }
    let positions: Vec<&LogPosition> = positions.iter().collect();
    let logs = inspect(cx, &positions, missing).await;
    for (partition, logs) in uncommitted.into_iter().zip(logs.chunks(FROM_END.len())) {
        partition.newest_ms = logs.iter().flatten().find_map(|log| match log.next {
            NextRecord::Record { timestamp, .. } => Some(timestamp),
            NextRecord::Nothing | NextRecord::Unknown => None,
        });
    }
}

/// Pairs each group with its members and partitions. The partitions have no logs yet.
fn examine(
    image: &ClusterImage,
    all: Vec<GroupEvidence>,
    connections: &[ClientConnection],
) -> Vec<ExaminedGroup> {
    let members = all.iter().flat_map(|it| &it.detail.members).cloned();
    let mut members = members::with_connections(members.collect(), connections).into_iter();
    let mut groups = Vec::new();
    let mut partition_count = 0;
    for mut evidence in all {
        let partitions = partitions(image, &evidence);
        partition_count += partitions.len();
        let members = members.by_ref().take(evidence.detail.members.len()).collect();
        (evidence.detail.members, evidence.detail.commits) = Default::default();
        groups.push(ExaminedGroup { evidence, members, partitions });
        if PARTITIONS_MAX <= partition_count {
            break;
        }
    }
    groups
}

/// Returns all partitions of the topics that the members read, and the others that have an offset or restarts. A group without members
/// counts as reading the topics in which it has an offset.
fn partitions(image: &ClusterImage, evidence: &GroupEvidence) -> Vec<GroupPartition> {
    fn place(at: &LogPosition) -> (&str, i32) {
        (&at.topic, at.partition)
    }
    let mut subscribed: BTreeSet<&str> = evidence.subscribed.iter().map(String::as_str).collect();
    let mut owners = BTreeMap::new();
    for (owner, member) in evidence.detail.members.iter().enumerate() {
        for (topic, indexes) in &member.assignment {
            subscribed.insert(topic);
            owners.extend(indexes.iter().map(|index| ((topic.as_str(), *index), owner)));
        }
    }
    let commits: BTreeMap<_, _> =
        evidence.detail.commits.iter().map(|it| (place(&it.position), it)).collect();
    let restarts: BTreeMap<_, _> =
        evidence.restarts.iter().map(|it| (place(&it.position), it)).collect();
    let mut places: BTreeSet<_> = commits.keys().chain(restarts.keys()).copied().collect();
    let mut read = subscribed.clone();
    if evidence.detail.members.is_empty() {
        read.extend(commits.keys().map(|(topic, _)| *topic));
    }
    for topic in read.into_iter().filter_map(|name| image.topic(name)) {
        places.extend(topic.partitions.keys().map(|index| (&*topic.name, *index)));
    }
    let partitions = places.into_iter().filter_map(|place @ (topic, partition)| {
        let uncommitted = || LastCommit {
            position: LogPosition { topic: topic.to_owned(), partition, offset: -1 },
            time_ms: -1,
            ..LastCommit::default()
        };
        let commit = commits.get(&place).copied().cloned().unwrap_or_else(uncommitted);
        let restart = restarts.get(&place).filter(|it| it.position == commit.position);
        let owner = owners.get(&place).copied();
        let is_subscribed = subscribed.contains(topic);
        Some(GroupPartition {
            leader: image.topic(topic)?.partitions.get(&partition)?.leader,
            log: None,
            newest_ms: None,
            owner,
            is_unassigned: owner.is_none() && (is_subscribed || !owners.is_empty()),
            is_subscribed,
            restart: restart.copied().cloned(),
            commit,
        })
    });
    partitions.collect()
}
