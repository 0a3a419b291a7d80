//! One partition of a Fetch: its read, and its part of the response.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use protocol::fetch::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, PartitionData, Records,
};
use replication::{
    partition::{
        Error as PartitionError, Partition, Read, Source,
        readers::{Changes, Interest},
    },
    replica::sender::Follower,
};
use storage::{aborted::Aborted, log::Slice};

use super::{CURRENT_LEADER, Limits, remote::Remote, replication_throttle};
use crate::{
    broker::{
        Broker,
        fetch_sessions::{FetchPosition, PartitionStatus, SessionEntry},
    },
    request::Error,
};

/// A read for a consumer passes over this many runs of empty batches at most. A run ends with its segment.
const EMPTY_RUNS_MAX: usize = 16;

pub(super) struct PartitionRead {
    pub(super) entry: SessionEntry,
    pub(super) partition: Option<Arc<Partition>>,
    /// The session is notified of changes since the last read. If this is false, the partition must be read again.
    pub(super) is_listening: bool,
    /// The leader has recorded the follower's fetch offset, which happens once for a request.
    is_position_recorded: bool,
    outcome: Result<Read, Error>,
    /// Set if the fetcher's log has diverged: the last epoch that both logs have, and its end offset in this one.
    divergence: Option<EpochEndOffset>,
    /// The preferred read replica, to which the consumer is redirected.
    pub(super) preferred: Option<i32>,
    /// The records, if they are small enough to be copied into the response.
    pub(super) inline: Option<Bytes>,
    /// The offset is in remote storage. `outcome` then has no records.
    remote: Option<Box<Remote>>,
}

impl PartitionRead {
    pub(super) fn new(found: Result<Arc<Partition>, Error>, entry: SessionEntry) -> Self {
        let (partition, err) = match found {
            Ok(partition) => (Some(partition), Error::NotReadYet),
            Err(err) => (None, err),
        };
        Self {
            entry,
            partition,
            is_listening: false,
            is_position_recorded: false,
            outcome: Err(err),
            divergence: None,
            preferred: None,
            inline: None,
            remote: None,
        }
    }

    /// Subscribes the session to the partition's next change, and discards the last read.
    pub(super) fn listen(&mut self, limits: &Limits, changes: &Arc<Changes>) {
        let Some(partition) = &self.partition else {
            return;
        };
        let known = self.entry.interest.take();
        let number = self.entry.number;
        let interest =
            known.filter(|it| it.is_for(partition, limits.isolation)).unwrap_or_else(|| {
                Arc::new(if limits.follower_serves {
                    Interest::of_serving_follower(partition, changes, number)
                } else {
                    Interest::new(partition, limits.isolation, changes, number)
                })
            });
        interest.listen();
        self.entry.interest = Some(interest);
        self.outcome = Err(Error::NotReadYet);
        self.is_listening = true;
    }

    /// Would another read return nothing new until the partition changes?
    pub(super) fn is_idle(&self, limits: &Limits) -> bool {
        let (Some(partition), Ok(read), None) = (&self.partition, &self.outcome, &self.divergence)
        else {
            return false;
        };
        let is_in_sync =
            |follower: Follower| self.is_position_recorded && follower.is_in_sync(partition);
        read.slice.is_none()
            && self.preferred.is_none()
            && read.end_offset <= self.entry.position.offset
            && limits.follower.is_none_or(is_in_sync)
    }

    /// Replaces the last read, and returns the size of the records. With `min_one` the first batch may exceed `max_bytes`.
    pub(super) fn read_log(
        &mut self,
        broker: &Arc<Broker>,
        max_bytes: usize,
        min_one: bool,
        limits: &Limits,
    ) -> usize {
        let Some(partition) = &self.partition else {
            return 0;
        };
        self.inline = None;
        self.remote = None;
        let position = &self.entry.position;
        self.preferred = match limits.brokers_in_rack[..] {
            [] => None,
            _ => partition.follower_to_read(&limits.brokers_in_rack, position.offset, limits.now),
        };
        let is_held_back = replication_throttle::holds_back(broker, partition, limits);
        let room = if self.preferred.is_some() || is_held_back {
            (0, false)
        } else {
            (max_bytes, min_one)
        };
        let source = match limits.source {
            // A fenced follower may be stale, so it serves no consumers.
            Source::AnyReplica if !leads(broker, partition) && broker.is_fenced() => Source::Leader,
            source => source,
        };
        let mut outcome = read_local(partition, position, room, source, limits);
        if limits.follower.is_none() && outcome.as_ref().is_err_and(Error::is_not_local) {
            let remote = Remote::poll(broker, partition, position, room, limits.isolation);
            outcome = remote.and_then(|remote| {
                self.remote = Some(Box::new(remote));
                read_local(partition, position, (0, false), source, limits)
            });
        }
        (self.outcome, self.divergence) = match outcome {
            Ok((read, divergence)) => (Ok(read), divergence),
            Err(err) => (Err(err), None),
        };
        if let Some(follower) = &limits.follower
            && !self.is_position_recorded
        {
            self.record_follower_position(broker, follower, limits.now);
        }
        self.size()
    }

    /// The size of the records that were read.
    pub(super) fn size(&self) -> usize {
        match &self.remote {
            Some(remote) => remote.size(),
            None => self.slice().map_or(0, Slice::size),
        }
    }

    /// Is there more to read than fits into the response?
    pub(super) fn has_more(&self) -> bool {
        match &self.remote {
            Some(remote) => 0 < remote.size(),
            None => self.slice().is_some_and(Slice::has_more),
        }
    }

    /// How long the fetch may wait for remote records, if it needs any.
    pub(super) fn remote_wait(&self) -> Option<Duration> {
        self.remote.as_deref().map(Remote::max_wait)
    }

    /// Records the fetch offset as the follower's log end offset, unless the read has failed or the logs have diverged.
    fn record_follower_position(&mut self, broker: &Broker, follower: &Follower, now: i64) {
        let (Some(partition), Ok(read), None) =
            (&self.partition, &mut self.outcome, &self.divergence)
        else {
            return;
        };
        let requested = &self.entry.position;
        let position = follower.position(requested.offset, requested.start_offset);
        match partition.followed(&position, read.leader_epoch, now) {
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

    /// Must the response be sent without waiting for records?
    pub(super) fn is_urgent(&self) -> bool {
        self.outcome.is_err() || self.divergence.is_some() || self.preferred.is_some()
    }

    /// Is the high watermark above the one in the session's last response?
    pub(super) fn has_new_high_watermark(&self) -> bool {
        let known = self.entry.sent_high_watermark;
        self.outcome
            .as_ref()
            .is_ok_and(|read| known.is_some_and(|known| known < read.high_watermark))
    }

    /// Whether the records can be sent without a disk read. Copies them into `inline` if they are smaller than `inline_max`.
    pub(super) fn is_in_memory(&mut self, inline_max: usize) -> bool {
        let Some(slice) = self.slice() else {
            return true;
        };
        if inline_max <= slice.size() {
            return slice.is_checked() && slice.resident();
        }
        if self.inline.is_some() {
            return true;
        }
        // `response` repeats a failed read, and reports the error.
        self.inline = slice.read_now().unwrap_or_default();
        self.inline.is_some()
    }

    pub(super) fn slice(&self) -> Option<&Slice> {
        self.outcome.as_ref().ok()?.slice.as_ref()
    }

    pub(super) fn slice_mut(&mut self) -> Option<&mut Slice> {
        self.outcome.as_mut().ok()?.slice.as_mut()
    }

    pub(super) fn status(&self, limits: &Limits) -> PartitionStatus {
        match &self.outcome {
            Ok(read) => PartitionStatus {
                high_watermark: read.high_watermark,
                log_start_offset: read.log_start_offset,
                has_records: 0 < self.size(),
                is_error: false,
                is_urgent: self.is_urgent(),
                is_settled: self.is_listening && self.is_idle(limits),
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
        inline_max: usize,
        limits: &Limits,
        slices: &mut Vec<Slice>,
    ) -> Result<PartitionData, Error> {
        let mut read = std::mem::replace(&mut self.outcome, Err(Error::NotReadYet))?;
        if let Some(records) = self.remote.take().and_then(|remote| remote.claim()) {
            self.inline = Some(records.bytes);
            read.aborted = read.aborted.and(Some(records.aborted));
        }
        let storage = |err| Error::Partition(PartitionError::Storage(err));
        let mut from_file = |slice: Slice| {
            let index = slices.len();
            let size = slice.size();
            slices.push(slice);
            Records::File { index, size }
        };
        let records = match (read.slice, self.inline.take()) {
            (Some(slice), _) if limits.skips_empty_batches && slice.may_have_empty_batches() => {
                from_file(slice.without_empty_batches().map_err(storage)?)
            }
            (_, Some(bytes)) => Records::Bytes(bytes),
            (None, None) => Records::Empty,
            (Some(slice), None) if slice.size() < inline_max => {
                Records::Bytes(slice.read().map_err(storage)?)
            }
            (Some(slice), None) => from_file(slice.sound().map_err(storage)?),
        };
        let transaction = |aborted: Aborted| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        };
        // A consumer that is redirected gets no list.
        let aborted = read.aborted.filter(|_| self.preferred.is_none());
        Ok(PartitionData {
            partition_index: self.entry.key.index,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            diverging_epoch: self.divergence.take().unwrap_or_default(),
            preferred_read_replica: self.preferred.unwrap_or(-1),
            aborted_transactions: aborted.map(|it| it.into_iter().map(transaction).collect()),
            records,
            ..PartitionData::default()
        })
    }
}

fn leads(broker: &Broker, partition: &Partition) -> bool {
    partition.leadership().leader == broker.node_id()
}

fn read_local(
    partition: &Partition,
    position: &FetchPosition,
    (max_bytes, min_one): (usize, bool),
    source: Source,
    limits: &Limits,
) -> Result<(Read, Option<EpochEndOffset>), Error> {
    partition.check_epoch_at(position.leader_epoch, source)?;
    if let Some(follower) = &limits.follower {
        follower.check(partition, position.leader_epoch)?;
    }
    if limits.is_repair {
        partition.note_repair_read(limits.now);
    }
    let reader = (limits.isolation, source);
    let now = limits.now;
    let divergence = match position.last_fetched_epoch {
        ..0 => None,
        last_fetched => partition.divergence(position.offset, last_fetched)?,
    };
    if let Some((epoch, end_offset)) = divergence {
        // The response has no records, but it needs the high watermark and the other offsets.
        let read = partition.read(end_offset, 0, false, reader, now)?;
        return Ok((read, Some(EpochEndOffset { epoch, end_offset })));
    }
    let mut read = partition.read(position.offset, max_bytes, min_one, reader, now)?;
    if let Some(end) = limits.repair_end {
        let wanted = read.slice.take().map(|it| it.before(end)).transpose();
        read.slice = wanted.map_err(PartitionError::Storage)?;
    }
    for _ in 0..EMPTY_RUNS_MAX {
        let Some(slice) = read.slice.as_ref().filter(|_| limits.skips_empty_batches) else {
            break;
        };
        let next = slice.offset_after_empty_batches();
        match next.map_err(PartitionError::Storage)? {
            Some(next) if next < read.end_offset => {
                read = partition.read(next, max_bytes, min_one, reader, now)?;
            }
            _ => break,
        }
    }
    Ok((read, None))
}

pub(super) fn error_response(
    index: i32,
    err: &Error,
    version: i16,
    partition: Option<&Partition>,
) -> PartitionData {
    let mut data = PartitionData {
        partition_index: index,
        error_code: err.fetch_code(version).code(),
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        ..PartitionData::default()
    };
    if !matches!(err, Error::UnknownTopicOrPartition | Error::UnknownTopicId) {
        // Apache Kafka sends an empty list for an unknown topic or partition, and null with other errors.
        data.aborted_transactions = None;
    }
    let current_leader = match (err, partition) {
        _ if version < CURRENT_LEADER => None,
        (
            Error::Partition(
                PartitionError::NotLeader { leader, epoch }
                | PartitionError::NotAReplica { leader, epoch },
            ),
            _,
        ) => Some((*leader, *epoch)),
        (Error::Partition(PartitionError::FencedLeaderEpoch), Some(partition)) => {
            let leadership = partition.leadership();
            Some((leadership.leader, leadership.leader_epoch))
        }
        _ => None,
    };
    if let Some((leader_id, leader_epoch)) = current_leader {
        data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    }
    data
}
