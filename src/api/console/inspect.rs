//! The console's query for the first unread record of partitions. It shows what ListOffsets shows, and needs DESCRIBE on the topic.

use std::time::{Duration, Instant};

use console::reports::{
    QueryResult,
    groups::{INSPECTED_MAX, InspectQuery, InspectedLog, LogPosition, NextRecord},
};
use network::clock;
use protocol::batch::{BatchHeader, HEADER_SIZE};
use security::acl::access::RequestAccess;
use storage::log;

use super::QueryCall;
use crate::broker::Broker;

/// After this time no more batches are read, so that a slow disk does not make the broker look silent.
const READING_TIMEOUT: Duration = Duration::from_millis(500);

/// The most batches of markers and aborted records that are skipped in one partition.
const SKIPPED_MAX: usize = 64;

pub(super) async fn handle(
    call: QueryCall<'_>,
    query: InspectQuery,
) -> QueryResult<Vec<Option<InspectedLog>>> {
    let deadline = Instant::now() + READING_TIMEOUT;
    call.blocking(move |broker, access| {
        let positions = query.positions.iter().take(INSPECTED_MAX);
        positions.map(|at| inspect(broker, access, at, deadline)).collect()
    })
    .await
}

fn inspect(
    broker: &Broker,
    access: &RequestAccess,
    at: &LogPosition,
    deadline: Instant,
) -> Option<InspectedLog> {
    let partition = broker.partition(&at.topic, at.partition).ok()?;
    if partition.leadership().leader != broker.node_id() || !access.sees_topic(&at.topic) {
        return None;
    }
    // A new leader's high watermark may be below a valid commit.
    if !partition.is_high_watermark_current() {
        return None;
    }
    let log = partition.log();
    let high_watermark = partition.high_watermark();
    let start_offset = log.start_offset();
    let config = log.settings();
    let has_retention = config.delete && access.sees_configs(&at.topic);
    let limit = |limit: i64| (has_retention && 0 <= limit).then_some(limit);
    let retention_records = limit(config.retention_bytes).and_then(|bytes| {
        let records = i128::from(log.end_offset() - log.local_start_offset());
        let retained = (i128::from(bytes) * records).checked_div(log.size().into())?;
        retained.try_into().ok()
    });
    let (last_stable_offset, next) = match Instant::now() < deadline {
        true => (
            log.last_stable_offset(high_watermark, clock::now()).ok()?,
            next_record(&log, at.offset.max(start_offset), high_watermark),
        ),
        // The last stable offset may have to be loaded from the disk too.
        false => (high_watermark, None),
    };
    Some(InspectedLog {
        start_offset,
        last_stable_offset,
        high_watermark,
        next: next.unwrap_or(NextRecord::Unknown),
        retention_ms: limit(config.retention_ms),
        retention_records,
    })
}

/// Finds the first record from `offset` on by headers alone. A consumer may have committed the offset of a marker or an aborted record.
fn next_record(log: &log::Log, mut offset: i64, end: i64) -> Option<NextRecord> {
    for _ in 0..SKIPPED_MAX {
        if end <= offset {
            return Some(NextRecord::Nothing);
        }
        let mut bytes = [0; HEADER_SIZE];
        let slice = log.read(offset, HEADER_SIZE, true, end).ok()?;
        let size = slice.copy(0, &mut bytes).ok()?;
        let header = BatchHeader::parse(&bytes[..size]).ok()?;
        if !header.is_control() && 0 < header.record_count && !is_aborted(log, &header)? {
            return Some(NextRecord::Record {
                offset: offset.max(header.base_offset),
                timestamp: header.max_timestamp,
            });
        }
        offset = header.next_offset();
    }
    None
}

fn is_aborted(log: &log::Log, header: &BatchHeader) -> Option<bool> {
    if !header.is_transactional() {
        return Some(false);
    }
    let from = header.base_offset;
    let to = header.next_offset();
    let mut aborted = log.aborted(from, to, clock::now()).ok()?.into_iter();
    Some(aborted.any(|it| {
        it.producer_id == header.producer_id && (it.first_offset..it.last_offset).contains(&from)
    }))
}
