//! The console's queries about groups and queues. They authorize as OffsetFetch and DescribeShareGroupOffsets do.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use activity::{
    lag,
    lag::{ExtentFetcher, LogExtents},
};
use console::reports::{
    QueryError, QueryResult,
    events::{EVENTS_MAX, EventKind},
    groups::{
        EXAMINED_MAX, EvidenceQuery, GroupDetail, GroupEvidence, GroupList, GroupQuery,
        GroupSummary, GroupsQuery, INSPECTED_MAX, LastCommit, LogPosition, MemberExit,
        PartitionReader, QueueOutcomes, QueuePartition, QueueParts, QueuesQuery, ReadersQuery,
        Rebalance, RepeatedStart, ReportedMember, SHARE,
    },
};
use coordinator::group::{
    rebalance::RebalanceCause,
    stats::{self, CoordinatorView, GroupView, MemberView},
};
use security::acl::{Operation, access::RequestAccess};

use super::QueryCall;
use crate::broker::Broker;

/// The most lagging partitions that a list names, in all and for one group. The console reads a record of each.
const LAGGING_MAX: usize = 500;
const LAGGING_OF_GROUP_MAX: usize = 32;

/// The most rows of the other reports.
const ROWS_MAX: usize = 50_000;

pub(super) async fn list(call: QueryCall<'_>, query: GroupsQuery) -> QueryResult<GroupList> {
    call.blocking(move |broker, access| {
        let (mut view, states) = lag::view(broker.groups());
        view.left_out += states.loading + states.failed;
        list_of(broker, access, view, &query)
    })
    .await
}

/// Lists the groups of `view` that the user may see, with their lags. It blocks until the leaders have told their offsets.
pub(super) fn list_of(
    broker: &Arc<Broker>,
    access: &RequestAccess,
    mut view: CoordinatorView,
    query: &GroupsQuery,
) -> GroupList {
    let image = broker.image();
    view.groups.retain_mut(|group| {
        let is_queue = group.kind == SHARE;
        if (query.only_queues && !is_queue) || !access.sees_group(&group.id) {
            return false;
        }
        group.topics.retain_mut(|topic| {
            topic.offsets.retain(|(_, offset)| 0 <= *offset);
            !topic.offsets.is_empty()
                && is_chosen(query.topic.as_deref(), &topic.name)
                && image.topic(&topic.name).is_some()
                && access.sees_topic(&topic.name)
        });
        is_queue || query.topic.is_none() || !group.topics.is_empty()
    });
    let ends = LogExtents::of(&view, &broker.host, &ExtentFetcher::for_console());
    let mut groups: Vec<_> = view.groups.iter().map(|it| (summary(it, &ends), it)).collect();
    let total = |it: &GroupSummary| it.topics.iter().map(|it| i128::from(it.1)).sum::<i128>();
    groups.sort_by_cached_key(|(summary, _)| Reverse(total(summary)));

    let (progress, mut room) = (broker.services.history.progress.lock(), LAGGING_MAX);
    let groups = groups.into_iter().map(|(mut summary, group)| {
        if 0 < summary.lagging_count && 0 < room {
            summary.lagging = lagging(group, &ends, room.min(LAGGING_OF_GROUP_MAX));
            room -= summary.lagging.len();
        }
        if let Some(progress) = progress.get(&group.id) {
            progress.complete_summary(&mut summary);
        }
        summary
    });
    GroupList { groups: groups.collect(), is_partial: 0 < view.left_out }
}

pub(super) async fn detail(
    call: QueryCall<'_>,
    GroupQuery { id }: GroupQuery,
) -> QueryResult<Option<GroupDetail>> {
    call.describe_group(&id)?;
    call.blocking(move |broker, access| {
        let image = broker.image();
        let mut found = None;
        let states = broker.groups().each(|coordinator| {
            found = found.take().or_else(|| coordinator.detail(&id, &image));
        });
        let Some(group) = found else {
            return match states.loading + states.failed {
                0 => Ok(None),
                _ => Err(QueryError::Failed("Some of its groups are not loaded.".to_owned())),
            };
        };
        Ok(Some(detail_of(broker, access, &id, group)))
    })
    .await?
}

/// Reports on a group, without the topics that the user may not see.
pub(super) fn detail_of(
    broker: &Broker,
    access: &RequestAccess,
    id: &str,
    group: stats::DetailedGroupView,
) -> GroupDetail {
    let image = broker.image();
    let commits = group.commits.iter().filter(|it| 0 <= it.offset);
    let commits = commits.filter(|it| image.topic(&it.topic).is_some());
    let sees_all = commits.clone().all(|it| access.sees_topic(&it.topic));
    let commits = commits.filter(|it| sees_all || access.sees_topic(&it.topic));
    let commits = commits.take(ROWS_MAX).map(|it| LastCommit {
        position: position(&it.topic, it.partition, it.offset),
        time_ms: it.timestamp,
        ..LastCommit::default()
    });
    let mut detail = GroupDetail {
        kind: group.kind.to_owned(),
        state: group.state.to_owned(),
        commits: commits.collect(),
        members: group.members.into_iter().map(|it| member(it, access)).collect(),
        ..GroupDetail::default()
    };
    if let Some(progress) = broker.services.history.progress.lock().get(id) {
        progress.complete(&mut detail);
    }
    // Rates and lines are sums over all of the group's topics.
    if sees_all {
        detail.lines = broker.services.history.groups.lines(id)
    } else {
        detail.rates = None
    }
    detail
}

pub(super) async fn examine(
    call: QueryCall<'_>,
    EvidenceQuery { ids }: EvidenceQuery,
) -> QueryResult<Vec<GroupEvidence>> {
    call.blocking(move |broker, access| {
        let image = broker.image();
        let mut rebalances = rebalances(broker, access);
        let mut all = Vec::new();
        let mut row_count = 0;
        for id in ids.into_iter().take(EXAMINED_MAX).filter(|id| access.sees_group(id)) {
            let mut found = None;
            broker.groups().each(|coordinator| {
                if let Some(group) = coordinator.detail(&id, &image) {
                    found = Some((group, coordinator.classic_subscription(&id)));
                }
            });
            let Some((group, mut subscribed)) = found else {
                continue;
            };
            let assignments = group.members.iter().flat_map(|it| &it.assignment);
            let assigned: usize = assignments.map(|(_, indexes)| indexes.len()).sum();
            // An assigned partition mostly has a commit, and then counts once.
            row_count += group.commits.len().max(assigned) + group.members.len() + subscribed.len();
            let mut detail = detail_of(broker, access, &id, group);
            detail.lines.clear();
            subscribed.retain(|topic| access.sees_topic(topic));
            let skips = broker
                .services
                .history
                .progress
                .lock()
                .get(&*id)
                .map(|it| it.skips(&detail.commits));
            let mut skips = skips.unwrap_or_default();
            skips.retain(|it| access.sees_topic(&it.position.topic));
            all.push(GroupEvidence {
                restarts: restarts_of(broker, access, &id),
                rebalances: rebalances.remove(&id).unwrap_or_default(),
                id,
                detail,
                subscribed,
                has_assignment: 0 < assigned,
                skips,
            });
            if INSPECTED_MAX <= row_count {
                break;
            }
        }
        all
    })
    .await
}

/// Returns each group's rebalances, newest first. They are events, which need DESCRIBE on the cluster.
fn rebalances(broker: &Broker, access: &RequestAccess) -> HashMap<String, Vec<Rebalance>> {
    let mut by_group: HashMap<_, Vec<_>> = HashMap::new();
    if !access.has_cluster(Operation::DESCRIBE) {
        return by_group;
    }
    let events =
        broker.services.events.newest(|it| matches!(it, EventKind::Rebalance { .. }), EVENTS_MAX);
    for (group, mut rebalance) in events.into_iter().filter_map(Rebalance::of) {
        rebalance.departure = RebalanceCause::of(&rebalance.cause).and_then(|cause| match cause {
            RebalanceCause::Join | RebalanceCause::Rejoin | RebalanceCause::Replacement => None,
            RebalanceCause::Leave => Some(MemberExit::Left),
            RebalanceCause::PollTimeout
            | RebalanceCause::SessionTimeout
            | RebalanceCause::SyncTimeout
            | RebalanceCause::Removal => Some(MemberExit::TimedOut),
        });
        by_group.entry(group).or_default().push(rebalance);
    }
    by_group
}

fn restarts_of(broker: &Broker, access: &RequestAccess, id: &str) -> Vec<RepeatedStart> {
    let (image, starts) = (broker.image(), broker.services.events.starts.lock().repeated(id));
    let restarts = starts.into_iter().filter_map(|((topic_id, index), start)| {
        let topic = image.topic_by_id(topic_id).filter(|it| access.sees_topic(&it.name))?;
        let [since_ms, .., last_ms] = start.times_ms;
        Some(RepeatedStart {
            position: position(&topic.name, index, start.offset),
            count: start.count,
            since_ms,
            last_ms,
        })
    });
    restarts.collect()
}

pub(super) async fn offsets(
    call: QueryCall<'_>,
    query: ReadersQuery,
) -> QueryResult<Vec<PartitionReader>> {
    call.blocking(move |broker, access| {
        let mut wanted: HashMap<&str, HashSet<i32>> = HashMap::new();
        for (topic, index) in &query.partitions {
            wanted.entry(topic).or_default().insert(*index);
        }
        wanted.retain(|topic, _| access.sees_topic(topic));
        let mut readers = Vec::new();
        let mut add = |group: &str, is_queue, topic: &str, index, offset| {
            let is_wanted = wanted.get(topic).is_some_and(|it| it.contains(&index));
            if is_wanted && 0 <= offset && readers.len() < ROWS_MAX && access.sees_group(group) {
                readers.push(PartitionReader {
                    group: group.to_owned(),
                    is_queue,
                    position: position(topic, index, offset),
                });
            }
        };
        for group in &lag::view(broker.groups()).0.groups {
            for topic in &group.topics {
                for &(index, offset) in &topic.offsets {
                    add(&group.id, false, &topic.name, index, offset);
                }
            }
        }
        let image = broker.image();
        let mut queued = Vec::new();
        let coordinator = broker.shares().coordinator();
        coordinator.each(|states| queued.extend(states.positions()));
        for (key, at) in queued {
            if let Some(topic) = image.topic_by_id(key.topic_id) {
                add(&key.group_id, true, &topic.name, key.partition, at.start_offset);
            }
        }
        readers
    })
    .await
}

pub(super) async fn queues(call: QueryCall<'_>, query: QueuesQuery) -> QueryResult<QueueParts> {
    call.blocking(move |broker, access| {
        let is_wanted = |group: &str, topic: &str| {
            is_chosen(query.id.as_deref(), group)
                && is_chosen(query.topic.as_deref(), topic)
                && access.sees_group(group)
                && access.sees_topic(topic)
        };
        let partitions = lag::share_lags(
            &broker.host,
            broker.shares(),
            &ExtentFetcher::for_console(),
            is_wanted,
        )
        .into_iter();
        let partitions = partitions.take(ROWS_MAX).map(|it| QueuePartition {
            group: it.group.to_string(),
            start: position(&it.topic, it.index, it.start_offset),
            length: it.lag,
        });
        let stats = broker.shares().stats().into_iter();
        let stats = stats.filter(|((group, topic), _)| is_wanted(group, topic));
        let outcomes = stats.take(ROWS_MAX).map(|((group, topic), (locked, counts))| {
            let read = |count: &AtomicU64| count.load(Relaxed).cast_signed();
            let outcomes = QueueOutcomes {
                locked,
                accepted: read(&counts.accepted),
                released: read(&counts.released),
                rejected: read(&counts.rejected),
                redelivered: read(&counts.redelivered),
                exhausted: read(&counts.exhausted),
                dead_letters: read(&counts.dead_lettered),
                lost_letters: read(&counts.lost),
            };
            (group.to_string(), topic.to_string(), outcomes)
        });
        QueueParts { partitions: partitions.collect(), outcomes: outcomes.collect() }
    })
    .await
}

fn summary(group: &GroupView, ends: &LogExtents) -> GroupSummary {
    let mut summary = GroupSummary {
        id: group.id.to_string(),
        kind: group.kind.to_owned(),
        state: group.state.to_owned(),
        member_count: group.member_count,
        ..GroupSummary::default()
    };
    for topic in &group.topics {
        let mut sum = 0_i64;
        for &(index, offset) in &topic.offsets {
            match ends.lag(&topic.name, index, offset) {
                None => summary.is_partial = true,
                Some(lag) => {
                    sum = sum.saturating_add(lag);
                    summary.lagging_count += usize::from(0 < lag);
                }
            }
        }
        summary.topics.push((topic.name.to_string(), sum));
    }
    summary
}

/// Returns the `count` partitions with the largest lag.
fn lagging(group: &GroupView, ends: &LogExtents, count: usize) -> Vec<LogPosition> {
    let mut lagging = Vec::new();
    for topic in &group.topics {
        for &(index, offset) in &topic.offsets {
            let lag = ends.lag(&topic.name, index, offset).filter(|lag| 0 < *lag);
            lagging.extend(lag.map(|lag| (Reverse(lag), &topic.name, index, offset)));
        }
    }
    lagging.sort_unstable();
    let largest = lagging.into_iter().take(count);
    let largest = largest.map(|(_, topic, index, offset)| position(topic, index, offset));
    largest.collect()
}

fn member(mut member: MemberView, access: &RequestAccess) -> ReportedMember {
    member.assignment.retain(|(topic, indexes)| !indexes.is_empty() && access.sees_topic(topic));
    ReportedMember {
        id: member.id.to_string(),
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: member.assignment,
        is_awaited: member.is_awaited,
    }
}

pub(super) fn position(topic: &str, partition: i32, offset: i64) -> LogPosition {
    LogPosition { topic: topic.to_owned(), partition, offset }
}

fn is_chosen(only: Option<&str>, name: &str) -> bool {
    only.is_none_or(|only| only == name)
}
