//! The console's search for records, at the leader of the partitions.
//!
//! A step ends in time for the console's timeout, also if it has got nowhere. The console then sends the next one.

use std::{
    cell::Cell,
    cmp::Reverse,
    collections::{BinaryHeap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use console::{
    reports::{
        QueryError, QueryResult,
        records::{
            BoundsQuery, BoundsReport, DecodingScanQuery, OffsetSpan, ScanQuery, ScanReport,
            SurplusHits,
        },
    },
    scan::{self, READ_SIZE, RecordScanner, ScanResult},
    slots::Slot,
};
use contents::{
    filter::RecordFilter,
    hit::{Decoders, HitOutcome, SearchHit},
    schemas::ScanSchemas,
};
use host::{process::workers::block_in_place, request::Error};
use network::{clock, task};
use replication::partition::{self, FetchIsolation, Partition, ReadSource};
use schemas::{ReadableSchemas, UnreadableSchema};
use security::acl::{Operation, access::RequestAccess};
use storage::{aborted::AbortedTxn, error::Error as StorageError};
use tiering::{RemoteRead, RemoteRecords, offset_for_timestamp};
use tokio::time::{sleep, timeout};

use super::{QueryCall, kafka::KafkaBroker};
use crate::broker::Broker;

/// The time for which one step searches.
const STEP: Duration = Duration::from_millis(200);

/// The longest time that a step waits for its turn, and the longest that it waits for the registry.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(600);

/// The interval between looks at a read from remote storage. The read outlasts the step.
const REMOTE_POLL: Duration = Duration::from_millis(5);

const HITS_MAX: usize = 500;

/// The leader epoch of a client that knows none.
const ANY_EPOCH: i32 = -1;

/// The state that a step shares with its blocking thread.
struct SearchStep {
    broker: Arc<Broker>,
    /// The leader if it runs Apache Kafka, or `None` if this broker leads.
    kafka: Option<KafkaBroker>,
    access: RequestAccess,
    query: ScanQuery,
    filter: RecordFilter,
    decoders: Decoders,
    deadline: Instant,
    /// The step's slot. The thread holds it too, because a thread goes on when the query is dropped.
    _turn: Slot,
}

/// The state of this broker's copy of the registry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RegistryFreshness {
    Unknown,
    Current,
    Unavailable,
}

pub(super) async fn bounds(call: QueryCall<'_>, query: BoundsQuery) -> QueryResult<BoundsReport> {
    call.authorize(Operation::READ, &query.topic)?;
    let mut bounded = BoundsReport::default();
    for index in query.partitions {
        let span = async {
            let partition = led(call.broker, &query.topic, index)?;
            if !partition.is_high_watermark_current() {
                return Err(Error::OffsetNotAvailable);
            }
            let end = partition.high_watermark();
            let start = match query.since_ms {
                None => partition.log().start_offset(),
                Some(time) => {
                    let first =
                        offset_for_timestamp(call.broker.tiering(), &partition, time).await?;
                    first.map_or(end, |it| it.offset)
                }
            };
            Ok(OffsetSpan::new(index, start, end))
        };
        match span.await {
            Ok(span) => bounded.spans.push(span),
            Err(err) => bounded.failed.push((index, err.to_string())),
        }
    }
    Ok(bounded)
}

pub(super) async fn scan(
    call: QueryCall<'_>,
    query: impl Into<DecodingScanQuery>,
) -> QueryResult<ScanReport> {
    step(call, None, query.into()).await
}

pub(super) async fn scan_kafka(
    kafka: &KafkaBroker,
    call: QueryCall<'_>,
    query: impl Into<DecodingScanQuery>,
) -> QueryResult<ScanReport> {
    step(call, Some(kafka), query.into()).await
}

async fn step(
    call: QueryCall<'_>,
    kafka: Option<&KafkaBroker>,
    DecodingScanQuery { scan: mut query, decoders }: DecodingScanQuery,
) -> QueryResult<ScanReport> {
    call.authorize(Operation::READ, &query.topic)?;
    query.hits_max = query.hits_max.min(HITS_MAX);
    let mut scanned =
        ScanReport { spans: std::mem::take(&mut query.spans), ..ScanReport::default() };
    let turn = call.broker.services.scans.acquire(&call.ctx.principal, call.ctx.peer);
    if let Ok(turn) = timeout(WAIT_MAX, turn).await {
        // Regular expressions can take long to compile.
        let filter = block_in_place(|| RecordFilter::parse(&query.filter));
        let filter = filter.map_err(|err| QueryError::Failed(err.to_string()))?;
        let step = SearchStep {
            broker: Arc::clone(call.broker),
            kafka: kafka.cloned(),
            access: call.ctx.access.clone(),
            query,
            filter,
            decoders,
            deadline: Instant::now() + STEP,
            _turn: turn,
        };
        Arc::new(step).run(&mut scanned).await;
    }
    Ok(scanned)
}

impl SearchStep {
    /// Reads the partition that has come least far in time, again and again. So the hits of all partitions come in one order.
    async fn run(self: Arc<Self>, scanned: &mut ScanReport) {
        let ScanQuery { order, hits_max, surplus, .. } = self.query;
        let rank = |span: &OffsetSpan| span.reached_ms.map(|time| order.rank(time));
        let spans = scanned.spans.iter().enumerate();
        let mut queue: BinaryHeap<_> = spans.map(|(at, it)| Reverse((rank(it), at))).collect();
        let mut freshness = RegistryFreshness::Unknown;
        let mut finished = HashSet::new();
        while let Some(Reverse((next_rank, at))) = queue.pop() {
            let is_settled = surplus == SurplusHits::Keep
                && hits_max <= scanned.hits.len()
                && (scanned.hits.last()).map(|it| order.rank(it.timestamp_ms)) <= next_rank;
            if is_settled || self.is_late() {
                break;
            }
            let span = &mut scanned.spans[at];
            if finished.contains(&span.partition) {
                continue;
            }
            let advanced = match &self.kafka {
                None => (self.advance(span, &mut freshness).await).map_err(|err| err.to_string()),
                Some(kafka) => (self.advance_at(kafka, span, &mut freshness).await)
                    .map_err(|err| err.to_string()),
            };
            match advanced {
                Ok(None) => (),
                Ok(Some(found)) => {
                    *span = found.span;
                    queue.push(Reverse((rank(span), at)));
                    scanned.counts.add(found.counts);
                    scanned.damage = found.damage.or(scanned.damage.take());
                    scanned.hits.extend(found.hits);
                    finished.extend(scanned.trim(order, hits_max, surplus));
                }
                Err(why) => scanned.failed.push((span.partition, why)),
            }
        }
        let lags = scanned.spans.iter().filter_map(|span| {
            let partition = self.broker.partition(&self.query.topic, span.partition);
            u64::try_from(partition.ok()?.high_watermark().checked_sub(span.start)?).ok()
        });
        scanned.lag = lags.sum();
    }

    /// Searches one read of the span. Returns `None` if there is nothing to read now.
    async fn advance(
        self: &Arc<Self>,
        span: &mut OffsetSpan,
        freshness: &mut RegistryFreshness,
    ) -> Result<Option<ScanResult>, Error> {
        let partition = led(&self.broker, &self.query.topic, span.partition)?;
        let log = partition.log();
        let high_watermark = partition.high_watermark();
        // Retention may have passed the search.
        span.start = span.start.max(log.start_offset());
        if self.query.surplus == SurplusHits::Keep && high_watermark < span.end {
            if !partition.is_high_watermark_current() {
                return Ok(None);
            }
            span.end = high_watermark;
        }
        if span.is_empty() || high_watermark <= span.start {
            return Ok(None);
        }
        // The newest records must not depend on remote storage.
        let local_start = log.local_start_offset();
        if local_start < span.end {
            span.window = span.window.min(span.end - local_start);
        }
        let (span, offset) = (*span, scan::next_read(span, self.query.order));
        let mut remote = None;
        if offset < local_start {
            remote = self.read_remote(&partition, offset).await?;
            if remote.is_none() {
                return Ok(None);
            }
        }
        loop {
            let step = Arc::clone(self);
            let partition = Arc::clone(&partition);
            let remote = remote.clone();
            let known = *freshness;
            let search = move || step.search(&partition, span, remote, known);
            let searched = task::spawn_blocking(search).await;
            match searched.map_err(|_| Error::ShuttingDown)? {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => *freshness = self.catch_up().await,
                // The segment has left the disk meanwhile. The next step reads it from remote storage, or begins after it.
                Err(partition::Error::Storage(
                    StorageError::NotLocal { .. } | StorageError::OffsetOutOfRange { .. },
                )) => return Ok(None),
                Err(err) => return Err(err.into()),
            }
        }
    }

    /// Works like [`Self::advance`], with a read from a broker of Apache Kafka.
    async fn advance_at(
        self: &Arc<Self>,
        kafka: &KafkaBroker,
        span: &mut OffsetSpan,
        freshness: &mut RegistryFreshness,
    ) -> QueryResult<Option<ScanResult>> {
        if span.is_empty() {
            return Ok(None);
        }
        let offset = scan::next_read(span, self.query.order);
        let read = match kafka.read(&self.query.topic, span.partition, offset).await? {
            Ok(read) => read,
            Err(log_start_offset) => {
                span.start = log_start_offset;
                return Ok(None);
            }
        };
        if self.query.surplus == SurplusHits::Keep {
            span.end = span.end.min(read.high_watermark);
        }
        // Also below the high watermark, Kafka may return nothing: from remote storage, or under a quota.
        if read.bytes.is_empty() {
            return Ok(None);
        }
        loop {
            let step = Arc::clone(self);
            let read = read.clone();
            let span = *span;
            let known = *freshness;
            let searched = task::spawn_blocking(move || {
                let mut found =
                    step.search_bytes(span, read.bytes.clone(), read.high_watermark, known)?;
                read.mark_transactions(&mut found.hits);
                Some(found)
            });
            match searched.await.map_err(|err| QueryError::Failed(err.to_string()))? {
                None => *freshness = self.catch_up().await,
                found => return Ok(found),
            }
        }
    }

    /// Reads from remote storage. Returns `None` if the records have not come by the end of the step.
    async fn read_remote(
        &self,
        partition: &Arc<Partition>,
        offset: i64,
    ) -> Result<Option<RemoteRecords>, Error> {
        let tiering = self.broker.tiering().ok_or(Error::RemoteUnavailable)?;
        let wanted = RemoteRead {
            offset,
            max_bytes: READ_SIZE,
            // It lists the aborted transactions. Remote segments have no open ones.
            isolation: FetchIsolation::ReadCommitted,
        };
        while !self.is_late() {
            if let Some(records) = tiering.poll_read(partition, wanted)? {
                tiering.claim(partition, wanted, None);
                return Ok(Some(records));
            }
            sleep(REMOTE_POLL).await;
        }
        Ok(None)
    }

    /// Searches the span's next batches, and blocks meanwhile. Returns `None` if a record names a schema that a current registry may have.
    fn search(
        &self,
        partition: &Partition,
        span: OffsetSpan,
        remote: Option<RemoteRecords>,
        freshness: RegistryFreshness,
    ) -> Result<Option<ScanResult>, partition::Error> {
        let (bytes, aborted, high_watermark) = match remote {
            Some(it) => (it.bytes, Some(it.aborted), partition.high_watermark()),
            None => {
                let (bytes, high_watermark) = self.read_local(partition, &span)?;
                (bytes, None, high_watermark)
            }
        };
        let Some(mut found) = self.search_bytes(span, bytes, high_watermark, freshness) else {
            return Ok(None);
        };
        mark_transactions(&mut found.hits, partition, aborted)?;
        Ok(Some(found))
    }

    /// Does the part of [`Self::search`] that follows the read.
    fn search_bytes(
        &self,
        span: OffsetSpan,
        bytes: Bytes,
        high_watermark: i64,
        freshness: RegistryFreshness,
    ) -> Option<ScanResult> {
        // A slow read or a wait for the registry must not leave each step a single record.
        let deadline = self.deadline.max(Instant::now() + STEP / 4);
        let readable = ReadableSchemas::new(&self.broker.services.registry, &self.access);
        let is_stale = Cell::new(false);
        let look_up = |part, id| {
            let schema = readable.schema(&format!("{}-{part}", self.query.topic), id);
            schema.map_err(|err| match (err, freshness) {
                (UnreadableSchema::Invalid(why), _) => why.to_string(),
                (UnreadableSchema::Forbidden, _) => {
                    "reading it needs DESCRIBE on the topic of its subject".to_owned()
                }
                (UnreadableSchema::Unknown, RegistryFreshness::Current) => {
                    "the registry does not have it".to_owned()
                }
                (UnreadableSchema::Unknown, _) => {
                    is_stale.set(freshness == RegistryFreshness::Unknown);
                    "the registry is not available".to_owned()
                }
            })
        };
        let scanner = RecordScanner {
            query: &self.query,
            filter: &self.filter,
            schemas: &ScanSchemas::new(&look_up).with_decoders(self.decoders),
            is_late: &|| is_stale.get() || deadline <= Instant::now(),
        };
        let scanned = scanner.scan(span, bytes, high_watermark);
        (!is_stale.get()).then_some(scanned)
    }

    /// Reads the next batches of the span, and returns them with the high watermark. It blocks.
    fn read_local(
        &self,
        partition: &Partition,
        span: &OffsetSpan,
    ) -> Result<(Bytes, i64), partition::Error> {
        let offset = scan::next_read(span, self.query.order);
        let reader = (FetchIsolation::ReadUncommitted, ReadSource::Leader);
        let read = partition.read(offset, READ_SIZE, true, reader, clock::now())?;
        let bytes = read.slice.map(|slice| slice.read()).transpose()?;
        Ok((bytes.unwrap_or_default(), read.high_watermark))
    }

    async fn catch_up(&self) -> RegistryFreshness {
        match timeout(WAIT_MAX, self.broker.services.registry.catch_up()).await {
            Ok(Ok(_)) => RegistryFreshness::Current,
            Ok(Err(_)) | Err(_) => RegistryFreshness::Unavailable,
        }
    }

    fn is_late(&self) -> bool {
        self.deadline <= Instant::now()
    }
}

fn led(broker: &Broker, topic: &str, index: i32) -> Result<Arc<Partition>, Error> {
    let partition = broker.partition(topic, index)?;
    partition.check_epoch(ANY_EPOCH)?;
    Ok(partition)
}

/// Sets the outcome of the hits of transactions. `aborted` is known for remote records. It blocks.
fn mark_transactions(
    hits: &mut [SearchHit],
    partition: &Partition,
    aborted: Option<Vec<AbortedTxn>>,
) -> Result<(), partition::Error> {
    let offsets = (hits.iter().filter(|it| it.transaction.is_some())).map(|it| it.offset);
    let (Some(first), Some(last)) = (offsets.clone().min(), offsets.max()) else {
        return Ok(());
    };
    let log = partition.log();
    let now = clock::now();
    // The open ones come first, so that a transaction that is aborted meanwhile is never taken for committed.
    let mut open = Vec::new();
    if partition.readable_end_offset(FetchIsolation::ReadCommitted, now)? <= last {
        let producers = log.producers(now)?.into_iter();
        open.extend(producers.filter_map(|(id, it)| Some((id, it.current_txn_first_offset?))));
    }
    let aborted = aborted.map_or_else(|| log.aborted(first, last + 1, now), Ok)?;
    for hit in hits.iter_mut().filter(|it| it.transaction.is_some()) {
        let producer_id = hit.producer_id;
        let offset = hit.offset;
        let has_hit = |it: &AbortedTxn| {
            it.producer_id == producer_id && (it.first_offset..it.last_offset).contains(&offset)
        };
        if aborted.iter().any(has_hit) {
            hit.transaction = Some(HitOutcome::Aborted);
        } else if (open.iter()).any(|(id, start)| *id == producer_id && *start <= offset) {
            hit.transaction = Some(HitOutcome::Open);
        }
    }
    Ok(())
}
