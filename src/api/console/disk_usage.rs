//! The topics that fill this broker's disks, and why retention or compaction frees nothing of them.

use std::{cmp::Reverse, mem::discriminant, sync::Arc};

use console::reports::{
    QueryResult,
    history::{MetricLine, SIZE},
    topics::{CleanupObstacle, DiskUsageQuery, ObstacleCause, TopicUsage},
};
use network::clock;
use replication::partition::Partition;
use storage::{
    config::LogSettings,
    log::LocalSegment,
    retention::{RetentionCandidate, is_postponed_by_timestamp},
};

use super::{QueryCall, topics::late_copies};
use crate::broker::Broker;

/// A report has this many of the fastest growing topics, and as many of the largest others.
const TOPICS_MAX: usize = 20;

/// This many of a topic's largest replicas are examined, which may read their indexes.
const EXAMINED_MAX: usize = 16;

pub(super) async fn handle(
    call: QueryCall<'_>,
    DiskUsageQuery { topic }: DiskUsageQuery,
) -> QueryResult<Vec<TopicUsage>> {
    call.describe_cluster()?;
    call.blocking(move |broker, access| {
        let is_wanted = |name: &str| topic.as_deref().is_none_or(|topic| topic == name);
        let sizes = broker.topic_sizes().into_iter();
        let sizes =
            sizes.filter(|(name, size)| 0 < *size && is_wanted(name) && access.sees_topic(name));
        let usages = sizes.map(|(name, size_bytes)| TopicUsage {
            growth: broker
                .services
                .history
                .topics
                .lines(&name)
                .get(SIZE)
                .and_then(MetricLine::trend),
            name: name.to_string(),
            size_bytes,
            obstacles: Vec::new(),
        });
        let mut usages = fastest_and_largest(usages.collect());
        for usage in usages.iter_mut().filter(|it| access.sees_configs(&it.name)) {
            usage.obstacles = obstacles(broker, &usage.name);
        }
        usages
    })
    .await
}

/// The topics that grow come first, by their growth. The others follow by size.
fn fastest_and_largest(mut usages: Vec<TopicUsage>) -> Vec<TopicUsage> {
    let growth = |usage: &TopicUsage| usage.growth.map_or(0.0, |it| it.per_second);
    usages.sort_by(|a, b| growth(b).total_cmp(&growth(a)));
    let fastest = usages.partition_point(|it| 0.0 < growth(it)).min(TOPICS_MAX);
    usages[fastest..].sort_by(|a, b| (b.size_bytes, &a.name).cmp(&(a.size_bytes, &b.name)));
    usages.truncate(fastest + TOPICS_MAX);
    usages
}

pub(super) fn obstacles(broker: &Broker, topic: &str) -> Vec<CleanupObstacle> {
    let Some(replicas) = broker.partitions().topic(topic) else {
        return Vec::new();
    };
    let mut replicas: Vec<&Arc<Partition>> = replicas.iter().collect();
    replicas.sort_by_cached_key(|partition| Reverse(partition.log().size()));
    let mut obstacles: Vec<CleanupObstacle> = Vec::new();
    for partition in replicas.into_iter().take(EXAMINED_MAX) {
        for cause in causes(broker, partition, clock::now()) {
            let mut known = obstacles.iter().map(|it| discriminant(&it.cause));
            if !known.any(|kind| kind == discriminant(&cause)) {
                let partition = partition.name().index;
                obstacles.push(CleanupObstacle { partition, cause });
            }
        }
    }
    obstacles
}

fn causes(broker: &Broker, partition: &Partition, now: i64) -> Vec<ObstacleCause> {
    let log = partition.log();
    let config = log.settings();
    // A log that cannot be read is in a directory that has failed, which has a finding of its own.
    let segments = log.local_segments(0).unwrap_or_default();
    let open_from = log.oldest_transaction().map(|it| it.first_offset);
    let mut causes = causes_in_log(&config, &segments, open_from, now);
    if broker.cleaner.is_uncleanable(partition) {
        causes.push(ObstacleCause::Uncleanable);
    }
    if config.compact && (!broker.config().log_cleaner_enable || broker.cleaner.is_dead()) {
        causes.push(ObstacleCause::CleanerStopped);
    }
    causes.extend(late_copies(broker, partition, now));
    causes
}

/// `open_from` is the first offset of the oldest open transaction.
fn causes_in_log(
    config: &LogSettings,
    segments: &[LocalSegment],
    open_from: Option<i64>,
    now: i64,
) -> Vec<ObstacleCause> {
    let (Some(oldest), Some(active)) = (segments.first(), segments.last()) else {
        return Vec::new();
    };
    let copied = config.tiering.filter(|tiering| !tiering.copy_disable);
    let (retention_ms, retention_bytes) = match copied {
        Some(tiering) => (tiering.local_retention_ms, tiering.local_retention_bytes),
        None if config.delete => (config.retention_ms, config.retention_bytes),
        None => (-1, -1),
    };
    let mut causes = Vec::new();
    if !config.compact && retention_ms < 0 && retention_bytes < 0 {
        causes.push(ObstacleCause::UnlimitedRetention);
    }
    let outlives_retention = (0..config.segment_ms).contains(&retention_ms)
        || u64::try_from(retention_bytes).is_ok_and(|limit| limit < active.size_bytes);
    if segments.len() == 1 && 0 < active.size_bytes && (config.compact || outlives_retention) {
        let segment_bytes = config.segment_bytes;
        causes.push(ObstacleCause::ActiveSegment { segment_bytes });
    }
    let candidate = RetentionCandidate {
        size: oldest.size_bytes,
        largest_timestamp: oldest.largest_timestamp,
        end_offset: oldest.next_offset,
    };
    if copied.is_none() && is_postponed_by_timestamp(&candidate, config, now) {
        let timestamp = oldest.largest_timestamp;
        causes.push(ObstacleCause::FutureTimestamp { timestamp });
    }
    if let Some(first_offset) = open_from.filter(|offset| *offset < active.base_offset)
        && (config.compact || copied.is_some())
    {
        causes.push(ObstacleCause::OpenTransaction { first_offset });
    }
    causes
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    /// A log with segments of 10 records and 100 bytes, which have these timestamps.
    fn causes(
        change: fn(&mut LogSettings),
        timestamps: &[i64],
        open_from: Option<i64>,
    ) -> Vec<ObstacleCause> {
        let mut config = LogSettings { segment_bytes: 4096, ..LogSettings::default() };
        change(&mut config);
        let segment = |(at, largest_timestamp): (i64, &i64)| LocalSegment {
            base_offset: 10 * at,
            next_offset: 10 * at + 10,
            size_bytes: 100,
            largest_timestamp: *largest_timestamp,
        };
        let segments: Vec<LocalSegment> = (0..).zip(timestamps).map(segment).collect();
        causes_in_log(&config, &segments, open_from, NOW)
    }

    #[test]
    fn a_cause_is_named_only_where_it_holds_back_the_topics_policy() {
        let compact: fn(&mut LogSettings) = |it| (it.compact, it.delete) = (true, false);
        let active = ObstacleCause::ActiveSegment { segment_bytes: 4096 };
        let future = ObstacleCause::FutureTimestamp { timestamp: 2 * NOW };
        let open = ObstacleCause::OpenTransaction { first_offset: 5 };
        for (found, expected) in [
            (causes(|_| (), &[NOW], None), None),
            (causes(|_| (), &[NOW, NOW], Some(5)), None),
            (
                causes(|it| it.retention_ms = -1, &[NOW], None),
                Some(ObstacleCause::UnlimitedRetention),
            ),
            (causes(|it| it.retention_ms = 1000, &[NOW], None), Some(active)),
            (causes(|it| it.retention_ms = 1000, &[NOW, NOW], None), None),
            (causes(|it| it.retention_bytes = 99, &[NOW], None), Some(active)),
            (causes(|it| it.retention_bytes = 100, &[NOW], None), None),
            (causes(|_| (), &[2 * NOW, NOW], None), Some(future)),
            (causes(compact, &[NOW], Some(5)), Some(active)),
            (causes(compact, &[2 * NOW, NOW], Some(5)), Some(open)),
            (causes(compact, &[NOW, NOW], Some(10)), None),
        ] {
            assert_eq!(found, Vec::from_iter(expected));
        }
    }
}
