//! The partitions that a broker of Apache Kafka leads, by ListOffsets and Fetch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::{
    OffsetQuery, PartitionFetch, fetch_request, fetched_partitions, list_offsets_request,
    listed_offsets,
};
use console::{
    reports::{
        QueryResult,
        groups::{self, INSPECTED_MAX, InspectQuery, NextRecord},
        records::{BoundsQuery, BoundsReport, OffsetSpan},
        topics::{self, TopicLogs, TopicLogsQuery},
    },
    scan::READ_SIZE,
};
use contents::hit::{HitOutcome, SearchHit};
use host::leader::{EARLIEST, LATEST};
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::{batch::BatchHeader, error::ErrorCode};
use security::acl::Operation;

use super::KafkaBroker;
use crate::api::console::QueryCall;

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// The offsets of partitions, by topic and index.
type PartitionOffsets = BTreeMap<(String, i32), i64>;

/// The result of one Fetch from a broker of Apache Kafka.
#[derive(Clone, Default)]
pub(in crate::api::console) struct KafkaRead {
    pub(in crate::api::console) bytes: Bytes,
    pub(in crate::api::console) high_watermark: i64,
    last_stable_offset: i64,
    /// The producer and the first offset of each aborted transaction that has records in `bytes`.
    aborted: Vec<(i64, i64)>,
}

pub(in crate::api::console) async fn bounds(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: BoundsQuery,
) -> QueryResult<BoundsReport> {
    call.authorize(Operation::READ, &query.topic)?;
    let partitions = query.partitions.iter().map(|index| (&*query.topic, *index)).collect();
    let starts =
        kafka.offsets(&partitions, query.since_ms.unwrap_or(EARLIEST), READ_UNCOMMITTED).await?;
    let ends = kafka.offsets(&partitions, LATEST, READ_UNCOMMITTED).await?;
    let mut bounded = BoundsReport::default();
    for index in query.partitions {
        let key = (query.topic.clone(), index);
        match starts.get(&key).zip(ends.get(&key)) {
            // No record is as late as the time.
            Some((..0, &end)) => bounded.spans.push(OffsetSpan::new(index, end, end)),
            Some((&start, &end)) => bounded.spans.push(OffsetSpan::new(index, start, end)),
            None => bounded.failed.push((
                index,
                "its leader runs Apache Kafka, and has not told its offsets".to_owned(),
            )),
        }
    }
    Ok(bounded)
}

pub(in crate::api::console) async fn of_topic(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    TopicLogsQuery { topic }: TopicLogsQuery,
) -> QueryResult<TopicLogs> {
    call.describe_topic(&topic)?;
    let image = kafka.broker.image();
    let partitions = image.topic(&topic).into_iter().flat_map(|it| it.partitions.iter());
    let led = partitions
        .filter(|(_, it)| it.leader == kafka.id)
        .map(|(index, _)| (&*topic, *index))
        .collect();
    let starts = kafka.offsets(&led, EARLIEST, READ_UNCOMMITTED).await?;
    let ends = kafka.offsets(&led, LATEST, READ_UNCOMMITTED).await?;
    let sizes = kafka.sizes(call).await?.remove(&topic).unwrap_or_default();
    let led = starts.iter().filter_map(|(key, start)| {
        Some(topics::LeaderLog {
            index: key.1,
            start_offset: *start,
            high_watermark: *ends.get(key)?,
            size_bytes: sizes.get(&key.1).copied(),
            tiered: None,
        })
    });
    let total = sizes.values().copied().fold(0, u64::saturating_add);
    Ok(TopicLogs { led: led.collect(), size_bytes: call.describe_cluster().ok().map(|()| total) })
}

/// Reports the offsets of the logs. It reads no record, so it knows neither ages nor markers.
pub(in crate::api::console) async fn inspect(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: InspectQuery,
) -> QueryResult<Vec<Option<groups::InspectedLog>>> {
    let positions = query.positions.iter().take(INSPECTED_MAX);
    let visible = positions.clone().filter(|it| call.ctx.access.sees_topic(&it.topic));
    let partitions = visible.map(|it| (&*it.topic, it.partition)).collect();
    let starts = kafka.offsets(&partitions, EARLIEST, READ_UNCOMMITTED).await?;
    let stable = kafka.offsets(&partitions, LATEST, READ_COMMITTED).await?;
    let ends = kafka.offsets(&partitions, LATEST, READ_UNCOMMITTED).await?;
    let logs = positions.map(|at| {
        let key = (at.topic.clone(), at.partition);
        let start_offset = *starts.get(&key)?;
        let high_watermark = *ends.get(&key)?;
        Some(groups::InspectedLog {
            start_offset,
            last_stable_offset: *stable.get(&key)?,
            high_watermark,
            next: if at.offset.max(start_offset) < high_watermark {
                NextRecord::Unknown
            } else {
                NextRecord::Nothing
            },
            ..groups::InspectedLog::default()
        })
    });
    Ok(logs.collect())
}

impl KafkaBroker {
    /// Returns the batches from `offset` on, or the log start offset if `offset` is not in the log.
    pub(in crate::api::console) async fn read(
        &self,
        topic: &str,
        index: i32,
        offset: i64,
    ) -> QueryResult<Result<KafkaRead, i64>> {
        // Only a read of committed records lists the aborted transactions.
        let mut data = self.fetch(topic, index, offset, READ_COMMITTED).await?;
        if (data.last_stable_offset..data.high_watermark).contains(&offset) {
            data = self.fetch(topic, index, offset, READ_UNCOMMITTED).await?;
        }
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            let starts = self.offsets(&[(topic, index)].into(), EARLIEST, READ_UNCOMMITTED).await?;
            let start = starts.into_values().next().filter(|start| offset < *start);
            let beyond_end = KafkaRead { high_watermark: offset, ..KafkaRead::default() };
            return Ok(start.map_or(Ok(beyond_end), Err));
        }
        self.check(data.error_code)?;
        let aborted = data.aborted_transactions.into_iter().flatten();
        Ok(Ok(KafkaRead {
            bytes: data.records.unwrap_or_default(),
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            aborted: aborted.map(|it| (it.producer_id.0, it.first_offset)).collect(),
        }))
    }

    async fn fetch(
        &self,
        topic: &str,
        index: i32,
        offset: i64,
        isolation: i8,
    ) -> QueryResult<PartitionData> {
        let max_bytes = READ_SIZE.try_into().unwrap_or(i32::MAX);
        let request = fetch_request(&[PartitionFetch::new(topic, index, offset, max_bytes)]);
        let response = self.call(&request.with_isolation_level(isolation)).await?;
        let mut fetched = fetched_partitions(response).map_err(|err| self.refusal(err.code))?;
        let data = fetched.next().map(|it| it.data);
        data.ok_or_else(|| self.refusal(ErrorCode::ThrottlingQuotaExceeded))
    }

    /// Lists the partitions' offsets for a timestamp. A partition with an error is left out.
    async fn offsets(
        &self,
        partitions: &BTreeSet<(&str, i32)>,
        timestamp: i64,
        isolation: i8,
    ) -> QueryResult<PartitionOffsets> {
        let mut queries = Vec::new();
        for &(topic, index) in partitions {
            queries.push(OffsetQuery { topic, index, timestamp, leader_epoch: -1 });
        }
        let request = list_offsets_request(&queries).with_isolation_level(isolation);
        let response = self.call(&request).await?;
        let found = listed_offsets(&response).filter_map(|(topic, index, listed)| {
            Some(((topic.to_owned(), index), listed.ok()?.offset))
        });
        Ok(found.collect())
    }
}

impl KafkaRead {
    /// Sets the outcome of the hits of transactions. Kafka does not tell it beyond the last stable offset, so those count as open.
    pub(in crate::api::console) fn mark_transactions(&self, hits: &mut [SearchHit]) {
        let mut markers = BTreeSet::new();
        let mut rest = &self.bytes[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            markers.extend(header.is_control().then_some((header.producer_id, header.base_offset)));
            rest = rest.get(header.size..).unwrap_or_default();
        }
        for hit in hits.iter_mut().filter(|it| it.transaction.is_some()) {
            let place = (hit.producer_id, hit.offset);
            let has_hit = |first: &(i64, i64)| {
                first.0 == place.0
                    && *first <= place
                    && markers.range(*first..place).next().is_none()
            };
            if self.aborted.iter().any(has_hit) {
                hit.transaction = Some(HitOutcome::Aborted);
            } else if self.last_stable_offset <= hit.offset {
                hit.transaction = Some(HitOutcome::Open);
            }
        }
    }
}
