//! ListOffsets (key 2), v1-v11: where a partition begins and ends, and where a time begins.
//!
//! | timestamp | answered with | since |
//! |---|---|---|
//! | -1 | end: the high watermark, or the last stable offset for `read_committed`; the log's end for followers | v1 |
//! | -2 | start of the log | v1 |
//! | -3 | the record with the largest timestamp | v7 (KIP-734) |
//! | -4 | start of what is on local disk | v8 (KIP-405) |
//! | -5 | end of what is in remote storage | v9 (KIP-1005) |
//! | -6 | start of what is not in remote storage yet | v11 (KIP-1023) |
//! | 0 and up | the first batch that reaches this time, its first record that does | v1 |
//!
//! Where no record has a timestamp, the first is the one with the largest.
//!
//! A new leader that has not heard from its followers does not know the end: OFFSET_NOT_AVAILABLE, which clients before v5
//! are told as LEADER_NOT_AVAILABLE.
//!
//! A time nobody has reached is no error: offset -1, timestamp -1. The same partition twice in one
//! request is one: INVALID_REQUEST for it.
//!
//! In a tiered log, -3 looks at the local segments only. A look-up in remote storage ends with REQUEST_TIMED_OUT after the request's
//! timeout (v10, KIP-1075), or else after `remote.list.offsets.request.timeout.ms`. The look-ups by time of one request run side by
//! side, `remote.log.reader.threads` at a time.

use std::{collections::HashSet, sync::Arc};

use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse,
    list_offsets_request::ListOffsetsPartition,
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
};
use network::task;
use replication::partition::{Isolation, Partition};
use security::acl::Operation;
use storage::log::TimestampOffset;
use tokio::task::JoinSet;

use super::common::producer_state;
use crate::{
    broker::Broker,
    request::{Context, Error},
    services::tiering::{Tiering, offset_for_timestamp},
};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

const READ_COMMITTED: i8 = 1;

/// The `replica_id` of consumers.
const CONSUMER: i32 = -1;

/// First version whose clients know OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE: i16 = 5;

/// First version that tells the leader epoch of what was found.
const LEADER_EPOCHS: i16 = 4;

/// A look-up by time that may wait for the bucket.
struct RemoteLookup {
    /// The positions of its topic and its partition in the response.
    place: (usize, usize),
    partition: Arc<Partition>,
    wanted: ListOffsetsPartition,
    timeout_ms: i32,
}

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let isolation = match req.isolation_level {
        _ if req.replica_id.0 != CONSUMER => Isolation::LogEnd,
        READ_COMMITTED => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    };
    let (mut seen, mut remote) = (HashSet::new(), Vec::new());
    let mut topics = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in topic.partitions {
            let index = wanted.partition_index;
            let found = if seen.insert((topic.name.clone(), wanted.partition_index)) {
                match broker.partition_for(
                    ctx,
                    Operation::DESCRIBE,
                    &topic.name,
                    wanted.partition_index,
                ) {
                    Ok(partition) => {
                        match remote_timeout_ms(broker, &partition, &wanted, req.timeout_ms) {
                            Some(timeout_ms) if may_need_bucket(&partition, &wanted) => {
                                let place = (topics.len(), partitions.len());
                                remote.push(RemoteLookup {
                                    place,
                                    partition,
                                    wanted,
                                    timeout_ms,
                                });
                                // This stays only if the look-up's task is cancelled.
                                Err(Error::ShuttingDown)
                            }
                            Some(timeout_ms) => {
                                let finding = find(broker, &partition, ctx, &wanted, isolation);
                                ctx.within(timeout_ms, finding).await.flatten()
                            }
                            None => find(broker, &partition, ctx, &wanted, isolation).await,
                        }
                    }
                    Err(err) => Err(err),
                }
            } else {
                Err(Error::DuplicatePartition)
            };
            partitions.push(respond(ctx.version, index, found));
        }
        if !partitions.is_empty() {
            topics.push(
                ListOffsetsTopicResponse::default()
                    .with_name(topic.name)
                    .with_partitions(partitions),
            );
        }
    }
    if !remote.is_empty() {
        find_remote(broker, ctx, isolation, remote, &mut topics).await;
    }
    ListOffsetsResponse::default().with_topics(topics)
}

fn may_need_bucket(partition: &Partition, wanted: &ListOffsetsPartition) -> bool {
    let log = partition.log();
    0 <= wanted.timestamp && log.start_offset() < log.local_start_offset()
}

/// Puts the results of the look-ups into `topics`. It starts no more tasks than there are readers, so that a large request takes turns
/// with fetches.
async fn find_remote(
    broker: &Arc<Broker>,
    ctx: &Context,
    isolation: Isolation,
    lookups: Vec<RemoteLookup>,
    topics: &mut [ListOffsetsTopicResponse],
) {
    let readers = broker
        .tiering()
        .map_or(1, |tiering| tiering.setting(|it| it.reader_threads).max(1));
    let (mut lookups, mut running) = (lookups.into_iter(), JoinSet::new());
    loop {
        for lookup in lookups.by_ref().take(readers - running.len()) {
            let (broker, ctx) = (Arc::clone(broker), ctx.clone());
            running.spawn(async move {
                let finding = find(&broker, &lookup.partition, &ctx, &lookup.wanted, isolation);
                let found = ctx.within(lookup.timeout_ms, finding).await.flatten();
                (
                    lookup.place,
                    respond(ctx.version, lookup.wanted.partition_index, found),
                )
            });
        }
        let Some(done) = running.join_next().await else {
            return;
        };
        if let Ok(((topic, partition), response)) = done {
            topics[topic].partitions[partition] = response;
        }
    }
}

/// First version that knows the special timestamp; later ones do not exist.
fn known_since(timestamp: i64) -> i16 {
    match timestamp {
        0.. | LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => i16::MAX,
    }
}

/// `None` for a look-up that needs no remote storage.
fn remote_timeout_ms(
    broker: &Arc<Broker>,
    partition: &Partition,
    wanted: &ListOffsetsPartition,
    requested_ms: i32,
) -> Option<i32> {
    if !matches!(
        wanted.timestamp,
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD | 0..
    ) {
        return None;
    }
    let tiering = tiering_of(broker, partition)?;
    let default = tiering.setting(|it| it.list_offsets_timeout);
    Some(match requested_ms {
        1.. => requested_ms,
        _ => i32::try_from(default.as_millis()).unwrap_or(i32::MAX),
    })
}

fn tiering_of(broker: &Arc<Broker>, partition: &Partition) -> Option<Tiering> {
    broker
        .tiering()
        .filter(|_| partition.log().config().tiering.is_some())
        .cloned()
}

async fn find(
    broker: &Arc<Broker>,
    partition: &Arc<Partition>,
    ctx: &Context,
    wanted: &ListOffsetsPartition,
    isolation: Isolation,
) -> Result<Option<TimestampOffset>, Error> {
    if ctx.version < known_since(wanted.timestamp) {
        return Err(Error::UnsupportedTimestamp);
    }
    let epoch = partition
        .check_epoch(wanted.current_leader_epoch)
        .map_err(Error::Partition)?;
    let log = partition.log();
    if isolation == Isolation::ReadCommitted {
        producer_state::load(std::iter::once(partition), ctx.now).await;
    }
    let end = partition
        .end_for(isolation, ctx.now)
        .map_err(Error::Partition)?;
    let check_end = || match ctx.version {
        _ if isolation == Isolation::LogEnd || partition.knows_end() => Ok(()),
        NOT_AVAILABLE.. => Err(Error::OffsetNotAvailable),
        _ => Err(Error::LeaderNotAvailable),
    };
    let position = |offset, leader_epoch| TimestampOffset {
        timestamp: -1,
        offset,
        leader_epoch,
    };
    let at = |offset| position(offset, log.epoch_at(offset).or(Some(epoch)));
    let found = match wanted.timestamp {
        LATEST => return check_end().map(|()| Some(position(end, Some(epoch)))),
        EARLIEST => return Ok(Some(at(log.start_offset()))),
        EARLIEST_LOCAL => return Ok(Some(at(log.local_start_offset()))),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            let Some(tiering) = tiering_of(broker, partition) else {
                return Ok(None);
            };
            let uncopied = tiering.first_uncopied(partition).await?;
            let offset = match wanted.timestamp {
                LATEST_TIERED => uncopied.map(|offset| offset - 1),
                _ => uncopied.or(Some(log.start_offset())),
            };
            let is_visible = |offset: &i64| *offset < end || isolation == Isolation::LogEnd;
            return Ok(offset.filter(is_visible).map(at));
        }
        MAX_TIMESTAMP => {
            // Walks an index and a batch on disk, which may be cold.
            let searched = Arc::clone(&log);
            let found = task::spawn_blocking(move || searched.offset_of_max_timestamp());
            let found = found.await.map_err(|_| Error::ShuttingDown)?;
            let found = found.map_err(|err| Error::Partition(err.into()))?;
            found.or_else(|| Some(at(log.local_start_offset())))
        }
        timestamp => offset_for_timestamp(broker.tiering(), partition, timestamp).await?,
    };
    // What is not visible yet has not been found.
    match found.filter(|found| found.offset < end) {
        None => check_end().map(|()| None),
        found => Ok(found),
    }
}

fn respond(
    version: i16,
    index: i32,
    found: Result<Option<TimestampOffset>, Error>,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default().with_partition_index(index);
    match found {
        Ok(Some(found)) => response
            .with_timestamp(found.timestamp)
            .with_offset(found.offset)
            .with_leader_epoch(match version {
                LEADER_EPOCHS.. => found.leader_epoch.unwrap_or(-1),
                _ => -1,
            }),
        Ok(None) => response.with_timestamp(-1).with_offset(-1),
        Err(err) => response
            .with_error_code(err.code().code())
            .with_timestamp(-1)
            .with_offset(-1),
    }
}

impl_response!(ListOffsetsResponse, quota: throttled, errors: [topics.partitions.error_code]);
