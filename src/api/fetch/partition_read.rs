//! One partition of a Fetch: its read, and its part of the response.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use host::request::Error;
use protocol::fetch::{AbortedTransaction, EpochEndOffset, PartitionData, Records};
use replication::{
    partition::{
        Error as PartitionError, LogReadInfo, Partition, ReadSource,
        readers::{ChangedPartitions, ReadSubscription},
    },
    replica::sender::FetchingReplica,
};
use storage::{aborted::AbortedTxn, log::LogSlice};

use super::{FetchParams, remote::RemoteFetch, replication_throttle};
use crate::broker::{
    Broker,
    fetch_sessions::{FetchPosition, PartitionStatus, SessionEntry},
};

/// A read for a consumer skips at most this many runs of consecutive batches that compaction has emptied, and then returns the next run as
/// it is. A run never goes beyond its segment.
const EMPTY_RUNS_MAX: usize = 16;

/// One partition of the fetch, with the result of its last read.
pub(super) struct PartitionRead {
    pub(super) entry: SessionEntry,
    pub(super) partition: Option<Arc<Partition>>,
    /// The session has subscribed to the partition, which has not changed since. If this is false, the partition must be read again.
    pub(super) is_subscribed: bool,
    /// The leader has recorded the follower's fetch offset, which happens once for a request.
    is_position_recorded: bool,
    outcome: Result<LogReadInfo, Error>,
    /// The last epoch that both logs have, and its end offset in this one, if the sender's log has diverged.
    diverging_epoch: Option<EpochEndOffset>,
    /// The preferred read replica, to which the consumer is redirected.
    pub(super) preferred_replica: Option<i32>,
    /// The records, if they are small enough to be copied into the response.
    pub(super) inline_records: Option<Bytes>,
    /// The read from remote storage, if the offset is there. `outcome` then has no records.
    remote: Option<Box<RemoteFetch>>,
}

/// The room that the response has for the records of one partition.
#[derive(Clone, Copy)]
pub(super) struct ReadLimit {
    pub(super) max_bytes: usize,
    /// The first batch is returned even if it is larger than `max_bytes`.
    pub(super) min_one_batch: bool,
}

impl ReadLimit {
    /// A read with this limit returns only the partition's offsets.
    const NO_RECORDS: Self = Self { max_bytes: 0, min_one_batch: false };
}

impl PartitionRead {
    pub(super) fn new(partition: Result<Arc<Partition>, Error>, entry: SessionEntry) -> Self {
        let (partition, err) = match partition {
            Ok(partition) => (Some(partition), Error::NotReadYet),
            Err(err) => (None, err),
        };
        Self {
            entry,
            partition,
            is_subscribed: false,
            is_position_recorded: false,
            outcome: Err(err),
            diverging_epoch: None,
            preferred_replica: None,
            inline_records: None,
            remote: None,
        }
    }

    /// Subscribes the session to the partition's next change, and discards the last read.
    pub(super) fn subscribe(&mut self, params: &FetchParams, changes: &Arc<ChangedPartitions>) {
        let Some(partition) = &self.partition else {
            return;
        };
        let number = self.entry.number;
        let subscription = self
            .entry
            .interest
            .take()
            .filter(|subscription| subscription.is_for(partition, params.isolation))
            .unwrap_or_else(|| {
                Arc::new(if params.follower_serves_consumers {
                    ReadSubscription::for_serving_follower(partition, changes, number)
                } else {
                    ReadSubscription::new(partition, params.isolation, changes, number)
                })
            });
        subscription.listen();
        self.entry.interest = Some(subscription);
        self.outcome = Err(Error::NotReadYet);
        self.is_subscribed = true;
    }

    /// Whether another read would return nothing new until the partition changes.
    pub(super) fn is_caught_up(&self, params: &FetchParams) -> bool {
        let (Some(partition), Ok(read), None) =
            (&self.partition, &self.outcome, &self.diverging_epoch)
        else {
            return false;
        };
        let is_in_sync =
            |follower: FetchingReplica| self.is_position_recorded && follower.is_in_sync(partition);
        read.slice.is_none()
            && self.preferred_replica.is_none()
            && read.end_offset <= self.entry.position.offset
            && params.follower.is_none_or(is_in_sync)
    }

    /// Replaces the last read, and returns the size of the records. With `min_one_batch` the first batch may exceed `max_bytes`.
    pub(super) fn read_log(
        &mut self,
        broker: &Arc<Broker>,
        max_bytes: usize,
        min_one_batch: bool,
        params: &FetchParams,
    ) -> usize {
        let Some(partition) = &self.partition else {
            return 0;
        };
        self.inline_records = None;
        self.remote = None;
        let position = &self.entry.position;
        self.preferred_replica = match params.brokers_in_rack[..] {
            [] => None,
            _ => partition.preferred_read_replica(
                &params.brokers_in_rack,
                position.offset,
                params.now_ms,
            ),
        };
        let is_throttled = replication_throttle::should_throttle(broker, partition, params);
        let limit = if self.preferred_replica.is_some() || is_throttled {
            ReadLimit::NO_RECORDS
        } else {
            ReadLimit { max_bytes, min_one_batch }
        };
        let source = match params.source {
            // A fenced follower may be stale, so it serves no consumers.
            ReadSource::AnyReplica if !is_leader(broker, partition) && broker.is_fenced() => {
                ReadSource::Leader
            }
            source => source,
        };
        let mut outcome = read_local(partition, position, limit, source, params);
        if params.follower.is_none() && outcome.as_ref().is_err_and(Error::is_not_local) {
            let remote = RemoteFetch::poll(broker, partition, position, limit, params.isolation);
            outcome = remote.and_then(|remote| {
                self.remote = Some(Box::new(remote));
                read_local(partition, position, ReadLimit::NO_RECORDS, source, params)
            });
        }
        (self.outcome, self.diverging_epoch) = match outcome {
            Ok((read, divergence)) => (Ok(read), divergence),
            Err(err) => (Err(err), None),
        };
        if let Some(follower) = &params.follower
            && !self.is_position_recorded
        {
            self.record_follower_position(broker, follower, params.now_ms);
        }
        self.size()
    }

    /// The size of the records that were read.
    pub(super) fn size(&self) -> usize {
        match &self.remote {
            Some(remote) => remote.size(),
            None => self.slice().map_or(0, LogSlice::size),
        }
    }

    /// Whether there is more to read than fits into the response.
    pub(super) fn has_more(&self) -> bool {
        match &self.remote {
            Some(remote) => 0 < remote.size(),
            None => self.slice().is_some_and(LogSlice::has_more),
        }
    }

    /// The time that the fetch may wait for remote records, if it needs any.
    pub(super) fn remote_wait(&self) -> Option<Duration> {
        self.remote.as_deref().map(RemoteFetch::max_wait)
    }

    /// Records the fetch offset as the follower's log end offset, unless the read has failed or the logs have diverged.
    fn record_follower_position(
        &mut self,
        broker: &Broker,
        follower: &FetchingReplica,
        now_ms: i64,
    ) {
        let (Some(partition), Ok(read), None) =
            (&self.partition, &mut self.outcome, &self.diverging_epoch)
        else {
            return;
        };
        let requested = &self.entry.position;
        let position = follower.position(requested.offset, requested.start_offset);
        match partition.record_follower_fetch(&position, read.leader_epoch, now_ms) {
            Ok(has_proposal) => {
                if has_proposal {
                    broker.isr_updates.enqueue(partition);
                }
                self.is_position_recorded = true;
                read.high_watermark = partition.high_watermark();
            }
            Err(err) => self.outcome = Err(err.into()),
        }
    }

    /// Whether the response must be sent without waiting for records.
    pub(super) fn must_respond_at_once(&self) -> bool {
        self.outcome.is_err() || self.diverging_epoch.is_some() || self.preferred_replica.is_some()
    }

    /// Whether the high watermark is above the one in the session's last response.
    pub(super) fn has_new_high_watermark(&self) -> bool {
        let sent = self.entry.sent_high_watermark;
        self.outcome.as_ref().is_ok_and(|read| sent.is_some_and(|sent| sent < read.high_watermark))
    }

    /// Returns whether the records can be sent without a disk read. Copies them into `inline_records` if they are smaller than
    /// `sendfile_min_bytes`.
    pub(super) fn try_load_from_memory(&mut self, sendfile_min_bytes: usize) -> bool {
        let Some(slice) = self.slice() else {
            return true;
        };
        if sendfile_min_bytes <= slice.size() {
            return slice.is_checked() && slice.resident();
        }
        if self.inline_records.is_some() {
            return true;
        }
        // `response` repeats a failed read, and reports the error.
        self.inline_records = slice.read_now().unwrap_or_default();
        self.inline_records.is_some()
    }

    pub(super) fn slice(&self) -> Option<&LogSlice> {
        self.outcome.as_ref().ok()?.slice.as_ref()
    }

    pub(super) fn slice_mut(&mut self) -> Option<&mut LogSlice> {
        self.outcome.as_mut().ok()?.slice.as_mut()
    }

    /// The result of the read, as the session records it.
    pub(super) fn status(&self, params: &FetchParams) -> PartitionStatus {
        match &self.outcome {
            Ok(read) => PartitionStatus {
                high_watermark: read.high_watermark,
                log_start_offset: read.log_start_offset,
                has_records: 0 < self.size(),
                is_error: false,
                is_urgent: self.must_respond_at_once(),
                is_settled: self.is_subscribed && self.is_caught_up(params),
            },
            Err(_) => PartitionStatus {
                high_watermark: -1,
                log_start_offset: -1,
                has_records: false,
                is_error: true,
                is_urgent: true,
                is_settled: false,
            },
        }
    }

    /// The partition's part of the response. Records that are sent from their file are added to `slices`.
    pub(super) fn response(
        &mut self,
        sendfile_min_bytes: usize,
        params: &FetchParams,
        slices: &mut Vec<LogSlice>,
    ) -> Result<PartitionData, Error> {
        let mut read = std::mem::replace(&mut self.outcome, Err(Error::NotReadYet))?;
        if let Some(records) = self.remote.take().and_then(|remote| remote.take_records()) {
            self.inline_records = Some(records.bytes);
            read.aborted = read.aborted.and(Some(records.aborted));
        }
        let storage_error = |err| Error::Partition(PartitionError::Storage(err));
        let mut from_file = |slice: LogSlice| {
            let index = slices.len();
            let size = slice.size();
            slices.push(slice);
            Records::File { index, size }
        };
        let records = match (read.slice, self.inline_records.take()) {
            (Some(slice), _) if params.skips_empty_batches && slice.may_have_empty_batches() => {
                from_file(slice.without_empty_batches().map_err(storage_error)?)
            }
            (_, Some(bytes)) => Records::Bytes(bytes),
            (None, None) => Records::Empty,
            (Some(slice), None) if slice.size() < sendfile_min_bytes => {
                Records::Bytes(slice.read().map_err(storage_error)?)
            }
            (Some(slice), None) => from_file(slice.valid_prefix().map_err(storage_error)?),
        };
        let transaction = |aborted: AbortedTxn| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        };
        // A consumer that is redirected gets no list of aborted transactions.
        let aborted = read.aborted.filter(|_| self.preferred_replica.is_none());
        Ok(PartitionData {
            partition_index: self.entry.key.index,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            diverging_epoch: self.diverging_epoch.take().unwrap_or_default(),
            preferred_read_replica: self.preferred_replica.unwrap_or(-1),
            aborted_transactions: aborted
                .map(|aborted| aborted.into_iter().map(transaction).collect()),
            records,
            ..PartitionData::default()
        })
    }
}

fn is_leader(broker: &Broker, partition: &Partition) -> bool {
    partition.leadership().leader == broker.node_id()
}

/// Checks the sender's epochs, and reads from the local log. The second value is the diverging epoch, if the logs have diverged.
fn read_local(
    partition: &Partition,
    position: &FetchPosition,
    ReadLimit { max_bytes, min_one_batch }: ReadLimit,
    source: ReadSource,
    params: &FetchParams,
) -> Result<(LogReadInfo, Option<EpochEndOffset>), Error> {
    partition.check_epoch_at(position.leader_epoch, source)?;
    if let Some(follower) = &params.follower {
        follower.check(partition, position.leader_epoch)?;
    }
    if params.is_repair {
        partition.record_repair_read(params.now_ms);
    }
    let reader = (params.isolation, source);
    let now_ms = params.now_ms;
    let divergence = match position.last_fetched_epoch {
        ..0 => None,
        last_fetched => partition.divergence(position.offset, last_fetched)?,
    };
    if let Some((epoch, end_offset)) = divergence {
        // The response has no records, but it needs the high watermark and the other offsets.
        let read = partition.read(end_offset, 0, false, reader, now_ms)?;
        return Ok((read, Some(EpochEndOffset { epoch, end_offset })));
    }
    let mut read = partition.read(position.offset, max_bytes, min_one_batch, reader, now_ms)?;
    if let Some(end) = params.repair_end_offset {
        let requested_range = read.slice.take().map(|slice| slice.ending_before(end)).transpose();
        read.slice = requested_range.map_err(PartitionError::Storage)?;
    }
    for _ in 0..EMPTY_RUNS_MAX {
        let Some(slice) = read.slice.as_ref().filter(|_| params.skips_empty_batches) else {
            break;
        };
        match slice.offset_after_empty_batches().map_err(PartitionError::Storage)? {
            Some(next) if next < read.end_offset => {
                read = partition.read(next, max_bytes, min_one_batch, reader, now_ms)?;
            }
            // A mirror's copy can end with a gap. The consumer then waits before the gap, until a record follows it.
            Some(_) if params.may_misread_empty_batch && partition.is_or_was_mirrored() => {
                read.slice = None;
            }
            _ => break,
        }
    }
    Ok((read, None))
}
