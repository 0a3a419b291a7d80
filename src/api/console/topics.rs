//! The traffic and the logs of the topics on this broker.

use std::time::{Duration, Instant};

use console::reports::{
    QueryError, QueryResult,
    history::{BYTES_IN, BYTES_OUT, MetricLine, RECORDS_IN},
    topics::{
        LeaderLog, ObstacleCause, RemoteSegmentsQuery, SEGMENTS_MAX, SKEWED_PARTITIONS_MIN,
        SegmentReport, TieringStatus, TopicCheck, TopicCheckQuery, TopicCheckReport,
        TopicLoadQuery, TopicLoadReport, TopicLogs, TopicLogsQuery, TopicRates,
    },
};
use replication::partition::Partition;
use security::acl::Operation;
use tiered::segment::{RemoteSegment, SegmentState};
use tiering::{id_of, stats::TieringGauges};

use super::{QueryCall, disk_usage::obstacles};
use crate::broker::Broker;

/// The number of values in a sparkline, which covers ten minutes.
const RECENT_VALUES: usize = 60;

/// A segment's copy is late after this wait, as in `prometheus/tiered-alerts.yml`.
const LATE_COPY_MS: i64 = 15 * 60_000;

/// After this time no more topics are checked, so that a slow disk does not make the broker look silent.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn load(call: QueryCall<'_>, _: TopicLoadQuery) -> QueryResult<TopicLoadReport> {
    call.blocking(|broker, access| {
        let mut load = TopicLoadReport::default();
        if access.has_cluster(Operation::DESCRIBE) {
            let sizes = broker.topic_sizes().into_iter();
            let sizes = sizes.filter(|(name, size)| 0 < *size && access.sees_topic(name));
            load.sizes = sizes.map(|(name, size)| (name.to_string(), size)).collect();
        }
        let busiest = &broker.services.history.topics;
        load.has_more_rates = busiest.is_full();
        for name in busiest.names().iter().filter(|it| access.sees_topic(it)) {
            let mut lines = busiest.lines(name);
            let mut bytes_in = lines.remove(BYTES_IN).unwrap_or_default();
            let older = bytes_in.values.len().saturating_sub(RECENT_VALUES);
            bytes_in.values.drain(..older);
            let last = |metric: &str| lines.get(metric).and_then(MetricLine::last).unwrap_or(0.0);
            let rates =
                TopicRates { bytes_in, bytes_out: last(BYTES_OUT), records_in: last(RECORDS_IN) };
            load.rates.insert(name.to_string(), rates);
        }
        load
    })
    .await
}

pub(super) async fn logs(
    call: QueryCall<'_>,
    TopicLogsQuery { topic }: TopicLogsQuery,
) -> QueryResult<TopicLogs> {
    call.describe_topic(&topic)?;
    call.blocking(move |broker, access| {
        let sees_sizes = access.has_cluster(Operation::DESCRIBE);
        let mut size_bytes = 0;
        let mut led = Vec::new();
        let replicas = broker.partitions().topic(&topic);
        for partition in replicas.iter().flat_map(|topic| topic.iter()) {
            let log = partition.log();
            let size = log.size();
            size_bytes += size;
            if partition.leadership().leader != broker.node_id() {
                continue;
            }
            let gauges = gauges(broker, partition).filter(|_| sees_sizes);
            led.push(LeaderLog {
                index: partition.name().index,
                start_offset: log.start_offset(),
                high_watermark: partition.high_watermark(),
                size_bytes: sees_sizes.then_some(size),
                tiered: log.settings().tiering.map(|_| TieringStatus {
                    local_start_offset: log.local_start_offset(),
                    remote_bytes: gauges.map(|it| it.remote_bytes),
                    copy_lag_bytes: gauges.map(|it| it.copy_lag_bytes),
                }),
            });
        }
        let size_bytes = sees_sizes.then_some(size_bytes);
        TopicLogs { size_bytes, led }
    })
    .await
}

pub(super) async fn check(
    call: QueryCall<'_>,
    TopicCheckQuery { topic: only }: TopicCheckQuery,
) -> QueryResult<TopicCheckReport> {
    let deadline = Instant::now() + CHECK_TIMEOUT;
    let now = call.ctx.now;
    call.blocking(move |broker, access| {
        let image = broker.image();
        let mut checked = TopicCheckReport::default();
        let sees_disks = access.has_cluster(Operation::DESCRIBE);
        let topics =
            image.topics().filter(|it| only.as_deref().is_none_or(|only| only == &*it.name));
        for topic in topics.filter(|it| access.sees_topic(&it.name)) {
            if deadline < Instant::now() {
                checked.is_partial = true;
                break;
            }
            let mut check = TopicCheck {
                name: topic.name.to_string(),
                expired: broker.services.history.expired.last(topic.id, now),
                ..TopicCheck::default()
            };
            let replicas = broker.partitions().topic(&topic.name);
            for partition in replicas.iter().flat_map(|topic| topic.iter()) {
                let log = partition.log();
                check.size_bytes += if sees_disks { log.size() } else { 0 };
                if partition.leadership().leader == broker.node_id() {
                    let count = partition.high_watermark() - log.start_offset();
                    check.offset_count = check.offset_count.saturating_add(count);
                    check.largest = check.largest.max((count, partition.name().index));
                }
            }
            if 0 < check.size_bytes && access.sees_configs(&topic.name) {
                check.obstacles = obstacles(broker, &topic.name);
            }
            let may_be_skewed =
                0 < check.offset_count && SKEWED_PARTITIONS_MIN <= topic.partitions.len();
            if may_be_skewed || check.expired.is_some() || !check.obstacles.is_empty() {
                checked.topics.push(check);
            }
        }
        checked
    })
    .await
}

pub(super) async fn remote_segments(
    call: QueryCall<'_>,
    query: RemoteSegmentsQuery,
) -> QueryResult<Vec<SegmentReport>> {
    call.describe_topic(&query.topic)?;
    call.describe_cluster()?;
    let failed = |why: &str| QueryError::Failed(format!("Node {} {why}.", call.broker.node_id()));
    let tiering = call.broker.tiering();
    let tiering = tiering.ok_or_else(|| failed("has no tiered storage"))?;
    let partition = call.broker.partition(&query.topic, query.partition);
    let partition = partition.map_err(|_| failed("has no replica of this partition"))?;
    let segments = tiering.known_segments(id_of(&partition), query.offset, SEGMENTS_MAX);
    let segments = (segments.await)
        .map_err(|err| failed(&format!("cannot read its index of remote segments: {err}")))?;
    let shown = |segment: RemoteSegment| SegmentReport {
        start_offset: segment.start_offset,
        end_offset: segment.end_offset,
        size_bytes: segment.size_bytes,
        max_timestamp_ms: segment.max_timestamp_ms,
        state: match segment.state {
            SegmentState::CopyStarted => "copying",
            SegmentState::CopyFinished => "copied",
            SegmentState::DeleteStarted | SegmentState::DeleteFinished => "deleting",
        }
        .to_owned(),
    };
    Ok(segments.into_iter().map(shown).collect())
}

/// Returns an obstacle if this broker leads the partition, and its oldest segment without a copy has waited too long.
pub(super) fn late_copies(
    broker: &Broker,
    partition: &Partition,
    now: i64,
) -> Option<ObstacleCause> {
    let gauges = gauges(broker, partition)?;
    let bytes = gauges.copy_lag_bytes;
    let since = gauges.waiting_since_ms?;
    (LATE_COPY_MS < now.saturating_sub(since)).then_some(ObstacleCause::LateCopies { bytes, since })
}

fn gauges(broker: &Broker, partition: &Partition) -> Option<TieringGauges> {
    broker.tiering()?.remote_storage().stats().gauges(id_of(partition))
}
