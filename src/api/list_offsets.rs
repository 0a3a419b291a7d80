//! ListOffsets (key 2), v1-v11: where a partition begins and ends, and where a time begins.
//!
//! | timestamp | result | since |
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
//! A new leader that has not heard from its followers does not know the end. It responds with OFFSET_NOT_AVAILABLE, or before v5 with
//! LEADER_NOT_AVAILABLE.
//!
//! A time that no record has reached is no error, and gets offset -1 and timestamp -1. A partition that a request names twice gets
//! INVALID_REQUEST. An unknown topic or partition may have just been created, so the request first waits for the newest metadata.
//!
//! In a tiered log, -3 looks at the local segments only. A look-up in remote storage ends with REQUEST_TIMED_OUT after the request's
//! timeout (v10, KIP-1075), or else after `remote.list.offsets.request.timeout.ms`. The look-ups by time of one request run side by
//! side, `remote.log.reader.threads` at a time.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use foldhash::fast::RandomState;
use host::request::{Context, Error};
use kafka_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse,
    list_offsets_request::ListOffsetsPartition,
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
};
use network::run_queue::yield_if_due;
use replication::{
    partition::{FetchIsolation, Partition},
    partitions::TopicPartitions,
};
use security::acl::Operation;
use storage::log::TimestampOffset;
use tiering::{Tiering, offset_for_timestamp};
use tokio::task::JoinSet;

use super::common::producer_state;
use crate::broker::Broker;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

const READ_COMMITTED: i8 = 1;

/// The `replica_id` of consumers.
const CONSUMER: i32 = -1;

/// The first version whose clients know OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE: i16 = 5;

/// The first version that tells the leader epoch of what was found.
const LEADER_EPOCHS: i16 = 4;

/// A change to a blocking thread costs more than a look-up in the page cache, and a long task there keeps a core from small requests.
const LOOKUPS_PER_TASK: usize = 128;

/// One partition of the request.
struct OffsetLookup {
    /// The positions of its topic and its partition in the response.
    place: (usize, usize),
    partition: Arc<Partition>,
    timestamp: i64,
    isolation: FetchIsolation,
    version: i16,
    leader_epoch: i32,
    now: i64,
}

/// The place that has the result of a look-up.
enum LookupSource {
    Memory,
    Disk,
    /// Remote storage may have the result. The value is the timeout in ms.
    Tiers(i32),
}

type LookupResult = Result<Option<TimestampOffset>, Error>;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let isolation = match req.isolation_level {
        _ if req.replica_id.0 != CONSUMER => FetchIsolation::LogEnd,
        READ_COMMITTED => FetchIsolation::ReadCommitted,
        _ => FetchIsolation::ReadUncommitted,
    };
    let mut seen: HashMap<_, HashSet<i32, RandomState>> = HashMap::new();
    let mut local: BTreeMap<Option<usize>, Vec<OffsetLookup>> = BTreeMap::new();
    let mut remote = Vec::new();
    let mut has_newest_metadata = false;
    let mut topics = Vec::with_capacity(req.topics.len());
    for topic in req.topics.into_iter().filter(|it| !it.partitions.is_empty()) {
        let mut hosted = broker.partitions().topic(&topic.name);
        let seen = seen.entry(topic.name.clone()).or_default();
        seen.reserve(topic.partitions.len());
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let index = wanted.partition_index;
            let place = (topics.len(), partitions.len());
            // The authorizer's log counts each partition.
            let authorized = ctx.access.topic(Operation::DESCRIBE, &topic.name);
            let mut partition = match authorized {
                _ if !seen.insert(index) => Err(Error::DuplicatePartition),
                Err(forbidden) => Err(forbidden.into()),
                Ok(()) => find_partition(hosted.as_deref(), index),
            };
            if matches!(partition, Err(Error::UnknownTopicOrPartition))
                && !has_newest_metadata
                && broker.may_lack_new_topics()
            {
                broker.wait_for_newest_metadata(ctx.received_at).await;
                has_newest_metadata = true;
                hosted = broker.partitions().topic(&topic.name);
                partition = find_partition(hosted.as_deref(), index);
            }
            if isolation == FetchIsolation::ReadCommitted {
                producer_state::load(broker, ctx.node.is_some(), partition.iter(), ctx.now).await;
            }
            let lookup =
                partition.and_then(|it| OffsetLookup::new(it, place, ctx, wanted, isolation));
            let found = lookup.and_then(|lookup| {
                match lookup.source(broker, req.timeout_ms) {
                    LookupSource::Memory => return lookup.find_locally(),
                    LookupSource::Disk => {
                        let disk = broker.disk_reads().disk_of(&lookup.partition);
                        local.entry(disk).or_default().push(lookup);
                    }
                    LookupSource::Tiers(timeout_ms) => remote.push((lookup, timeout_ms)),
                }
                // This stays only if the look-up's task is cancelled.
                Err(Error::ShuttingDown)
            });
            partitions.push(respond(ctx.version, index, found));
        }
        topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions),
        );
        yield_if_due().await;
    }
    let mut put = |((topic, partition), found): ((usize, usize), LookupResult)| {
        let response: &mut ListOffsetsPartitionResponse = &mut topics[topic].partitions[partition];
        *response = respond(ctx.version, response.partition_index, found);
    };
    for (disk, mut lookups) in local {
        while !lookups.is_empty() {
            let some = lookups.split_off(lookups.len().saturating_sub(LOOKUPS_PER_TASK));
            let find = move || Vec::from_iter(some.iter().map(|it| (it.place, it.find_locally())));
            let found = broker.disk_reads().run(disk, find).await;
            found.into_iter().flatten().for_each(&mut put);
        }
    }
    if let Some(tiering) = broker.tiering().filter(|_| !remote.is_empty()) {
        find_in_tiers(tiering, ctx, remote, put).await;
    }
    ListOffsetsResponse::default().with_topics(topics)
}

fn find_partition(topic: Option<&TopicPartitions>, index: i32) -> Result<Arc<Partition>, Error> {
    Ok(topic.ok_or(Error::UnknownTopicOrPartition)?.get(index)?)
}

/// Starts no more tasks than there are readers, so that a large request takes turns with fetches.
async fn find_in_tiers(
    tiering: &Tiering,
    ctx: &Context,
    mut lookups: Vec<(OffsetLookup, i32)>,
    mut put: impl FnMut(((usize, usize), LookupResult)),
) {
    let readers = tiering.setting(|it| it.reader_threads).max(1);
    // A bucket that is away must not use up the time of those that do not need it.
    lookups.sort_by_cached_key(|(it, _)| it.may_need_bucket());
    let mut lookups = lookups.into_iter();
    let mut running = JoinSet::new();
    loop {
        for (lookup, timeout_ms) in lookups.by_ref().take(readers - running.len()) {
            let tiering = tiering.clone();
            let ctx = ctx.clone();
            running.spawn(async move {
                let found = ctx.within(timeout_ms, lookup.find_in_tiers(&tiering)).await;
                (lookup.place, found.flatten())
            });
        }
        match running.join_next().await {
            Some(done) => done.into_iter().for_each(&mut put),
            None => return,
        }
    }
}

/// The first version that knows the special timestamp; later ones do not exist.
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

impl OffsetLookup {
    fn new(
        partition: Arc<Partition>,
        place: (usize, usize),
        ctx: &Context,
        wanted: &ListOffsetsPartition,
        isolation: FetchIsolation,
    ) -> Result<Self, Error> {
        if ctx.version < known_since(wanted.timestamp) {
            return Err(Error::UnsupportedTimestamp);
        }
        Ok(Self {
            leader_epoch: partition.check_epoch(wanted.current_leader_epoch)?,
            now: ctx.now,
            place,
            partition,
            timestamp: wanted.timestamp,
            isolation,
            version: ctx.version,
        })
    }

    fn source(&self, broker: &Broker, requested_ms: i32) -> LookupSource {
        let is_tiered =
            || self.partition.log().settings().tiering.is_some() || self.may_need_bucket();
        match (self.timestamp, broker.tiering()) {
            (LATEST_TIERED | EARLIEST_PENDING_UPLOAD | 0.., Some(tiering)) if is_tiered() => {
                let default = tiering.setting(|it| it.list_offsets_timeout);
                LookupSource::Tiers(match requested_ms {
                    1.. => requested_ms,
                    _ => i32::try_from(default.as_millis()).unwrap_or(i32::MAX),
                })
            }
            (MAX_TIMESTAMP | 0.., _) => LookupSource::Disk,
            _ => LookupSource::Memory,
        }
    }

    fn may_need_bucket(&self) -> bool {
        let log = self.partition.log();
        0 <= self.timestamp && log.start_offset() < log.local_start_offset()
    }

    /// May wait for the disk, if that is the [source](Self::source).
    fn find_locally(&self) -> LookupResult {
        let log = || self.partition.log();
        let found = match self.timestamp {
            LATEST => {
                self.check_end()?;
                return Ok(Some(TimestampOffset {
                    timestamp: -1,
                    offset: self.end()?,
                    leader_epoch: Some(self.leader_epoch),
                }));
            }
            EARLIEST => return Ok(Some(self.at(log().start_offset()))),
            EARLIEST_LOCAL => return Ok(Some(self.at(log().local_start_offset()))),
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(None),
            MAX_TIMESTAMP => {
                let found = log().offset_of_max_timestamp();
                found.map(|it| it.or_else(|| Some(self.at(log().local_start_offset()))))
            }
            timestamp => log().offset_for_timestamp(timestamp),
        };
        self.if_visible(found.map_err(|err| Error::Partition(err.into()))?)
    }

    async fn find_in_tiers(&self, tiering: &Tiering) -> LookupResult {
        if 0 <= self.timestamp {
            return self.if_visible(
                offset_for_timestamp(Some(tiering), &self.partition, self.timestamp).await?,
            );
        }
        let uncopied = tiering.first_uncopied(&self.partition).await?;
        let offset = match self.timestamp {
            LATEST_TIERED => uncopied.map(|offset| offset - 1),
            _ => uncopied.or(Some(self.partition.log().start_offset())),
        };
        let end = self.end()?;
        let is_visible = |offset: &i64| *offset < end || self.isolation == FetchIsolation::LogEnd;
        Ok(offset.filter(is_visible).map(|it| self.at(it)))
    }

    fn at(&self, offset: i64) -> TimestampOffset {
        let leader_epoch = self.partition.log().epoch_at(offset).or(Some(self.leader_epoch));
        TimestampOffset { timestamp: -1, offset, leader_epoch }
    }

    /// A record that the client cannot read yet has not been found.
    fn if_visible(&self, found: Option<TimestampOffset>) -> LookupResult {
        let checked = self.check_end();
        let end = self.end()?;
        match found.filter(|found| found.offset < end) {
            None => checked.map(|()| None),
            found => Ok(found),
        }
    }

    fn end(&self) -> Result<i64, Error> {
        Ok(self.partition.readable_end_offset(self.isolation, self.now)?)
    }

    fn check_end(&self) -> Result<(), Error> {
        match self.version {
            _ if self.isolation == FetchIsolation::LogEnd
                || self.partition.is_high_watermark_current() =>
            {
                Ok(())
            }
            NOT_AVAILABLE.. => Err(Error::OffsetNotAvailable),
            _ => Err(Error::LeaderNotAvailable),
        }
    }
}

fn respond(version: i16, index: i32, found: LookupResult) -> ListOffsetsPartitionResponse {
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
        Err(err) => response.with_error_code(err.code().code()).with_timestamp(-1).with_offset(-1),
    }
}

impl_response!(ListOffsetsResponse, quota: throttled, errors: [topics.partitions.error_code]);
