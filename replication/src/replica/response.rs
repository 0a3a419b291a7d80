//! Applies one partition of a Fetch response to the follower's log.
//!
//! A response may arrive late. It changes the log only if the leader epoch and the log end offset are still those of the request: see
//! [`following`](crate::partition::following).

use std::ops::Range;

use bytes::Bytes;
use cluster::PartitionKey;
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::{batch::Batch, error::ErrorCode};
use storage::{directory::space::WritePurpose, error::Error as StorageError};

use super::follower::{
    self, EpochEnd, FetchPosition, FollowerSession, OutOfRangeAction, PartitionRequest,
};
use crate::partition::{Error as PartitionError, Partition, following::LeaderState};

/// The leader's response for one partition.
#[derive(Debug)]
pub enum PartitionResponse {
    /// The batches that continue the follower's log. There may be none.
    Records(Vec<Batch>, LeaderState),
    /// The logs have diverged. The leader names an epoch that both logs may have, and the end offset of that epoch in its own log.
    Diverged(EpochEnd),
    /// The leader's log start offset and log end offset, which the follower requests after [`FetchError::OutOfRange`].
    Bounds(Range<i64>),
}

/// The reason why the response for a partition was not applied.
#[derive(Debug)]
pub enum FetchError {
    /// A retriable error: the leader cannot serve the partition at the moment, so the follower fetches again later. The text is the reason.
    Later(String),
    /// The fetch offset is outside the leader's log.
    OutOfRange,
    /// The leader has the fetch offset only in remote storage.
    MovedToTier,
    /// The leader's records are damaged, or do not continue the log.
    Unusable(String),
    /// The leader is in a newer epoch than this broker knows.
    Fenced,
    /// A local error: this broker cannot write to its own log of the partition.
    Here(PartitionError),
}

impl FetchError {
    /// Pauses the partition in the fetch session, for as long as an error of this kind may last. After a backoff it returns the number of
    /// consecutive errors. It returns 0 if the partition waits for a new leader epoch instead.
    pub(crate) fn pause_partition(
        &self,
        session: &mut FollowerSession,
        key: PartitionKey,
        backoff_max_ms: i64,
        now: i64,
    ) -> u32 {
        match self {
            Self::Later(_) => return session.back_off_after_refusal(key, backoff_max_ms, now),
            Self::OutOfRange | Self::MovedToTier | Self::Unusable(_) => {
                return session.back_off(key, backoff_max_ms, now);
            }
            Self::Here(PartitionError::FencedLeaderEpoch) => session.leave(key),
            Self::Here(_) | Self::Fenced => session.pause_until_new_epoch(key),
        }
        0
    }

    /// Whether this broker's disk has no room for the records.
    pub(super) fn is_no_room(&self) -> bool {
        matches!(self, Self::Here(local_error) if local_error.is_no_room())
    }
}

impl From<PartitionError> for FetchError {
    fn from(err: PartitionError) -> Self {
        if err.is_caused_by_response() { Self::Unusable(err.to_string()) } else { Self::Here(err) }
    }
}

impl PartitionResponse {
    /// Parses the leader's response to `request`.
    pub fn read(
        data: PartitionData,
        partition: &Partition,
        request: &PartitionRequest,
    ) -> Result<Self, FetchError> {
        match ErrorCode::try_from_code(data.error_code) {
            // The end of this log has diverged from the leader's, so the rest of the response must not be applied (KAFKA-14704).
            None if 0 <= data.diverging_epoch.epoch => Ok(Self::Diverged(EpochEnd {
                epoch: data.diverging_epoch.epoch,
                end_offset: data.diverging_epoch.end_offset,
            })),
            None => {
                let leader = LeaderState {
                    high_watermark: data.high_watermark,
                    log_start_offset: data.log_start_offset,
                };
                let records = data.records.unwrap_or_default();
                let batches = if records.is_empty() { Vec::new() } else { parse_batches(records)? };
                Ok(Self::Records(batches, leader))
            }
            Some(ErrorCode::OffsetOutOfRange) => Err(FetchError::OutOfRange),
            Some(ErrorCode::OffsetMovedToTieredStorage) => Err(FetchError::MovedToTier),
            Some(ErrorCode::FencedLeaderEpoch)
                if partition.leadership().leader_epoch == request.leader_epoch =>
            {
                Err(FetchError::Fenced)
            }
            Some(code @ ErrorCode::TopicAuthorizationFailed) => Err(FetchError::Later(format!(
                "{code:?}: this broker's principal has no CLUSTER_ACTION on the cluster. Add it to super.users of all nodes"
            ))),
            Some(code) => Err(FetchError::Later(format!("{code:?}"))),
        }
    }

    pub(super) fn has_records(&self) -> bool {
        matches!(self, Self::Records(batches, _) if !batches.is_empty())
    }

    /// Whether applying the response takes more than an append, and may therefore block on the disk.
    pub(super) fn may_block(&self) -> bool {
        matches!(self, Self::Diverged(_) | Self::Bounds(_))
    }

    /// Appends to the follower's log or truncates it, and returns the position for the next fetch.
    pub fn apply(
        self,
        partition: &Partition,
        request: &PartitionRequest,
        now: i64,
    ) -> Result<FetchPosition, FetchError> {
        let position = match self {
            Self::Records(batches, leader) => {
                let location = partition.location();
                if !batches.is_empty()
                    && !location.log.has_room_for(&batches, write_purpose(partition))
                {
                    // The leader's log start offset is still applied, because it may free space.
                    partition.append_fetched(request, &[], leader, now)?;
                    let no_room =
                        StorageError::NoRoom { dir: location.directory.path().to_owned() };
                    return Err(FetchError::Here(no_room.into()));
                }
                partition.append_fetched(request, &batches, leader, now)
            }
            Self::Diverged(leader) => {
                partition.truncate_to(request, partition.truncation_offset(leader), now)
            }
            Self::Bounds(leader) => {
                match follower::out_of_range_action(request.position.offset, leader) {
                    OutOfRangeAction::Truncate(to) => partition.truncate_to(request, to, now),
                    OutOfRangeAction::StartOver(start) => {
                        partition.truncate_fully_and_start_at(request, start, now)
                    }
                    // The leader may refuse the offset again, so the error makes the partition back off.
                    OutOfRangeAction::Retry => return Err(FetchError::OutOfRange),
                }
            }
        };
        Ok(position?)
    }
}

/// Returns the purpose that decides how much disk space an append may use. Only a member of the ISR may write clients' records into the
/// disk's [reserve of free space](storage::directory::space).
pub(super) fn write_purpose(partition: &Partition) -> WritePurpose {
    if partition.is_in_isr() { WritePurpose::Follow } else { WritePurpose::Produce }
}

fn parse_batches(records: Bytes) -> Result<Vec<Batch>, FetchError> {
    Batch::whole(records).map_err(|err| FetchError::Unusable(err.to_string()))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// `replica.fetch.backoff.ms`
    const BACKOFF_MAX_MS: i64 = 1000;

    #[test]
    fn a_leader_that_applies_its_election_late_is_fetched_from_within_100_ms() {
        let backoffs = backoffs(&FetchError::Later("NotLeaderOrFollower".to_owned()));
        let mut late_ms = 0;
        for wait in &backoffs {
            assert!(*wait < 100 || 5000 <= late_ms, "{wait} ms after {late_ms} ms");
            late_ms += wait;
        }
        assert_eq!(backoffs.last(), Some(&BACKOFF_MAX_MS));
    }

    #[test]
    fn damaged_records_are_fetched_ever_more_rarely() {
        let backoffs = backoffs(&FetchError::Unusable("a bad CRC".to_owned()));
        assert_eq!(backoffs[..7], [20, 40, 80, 160, 320, 640, 1000]);
    }

    /// Returns the backoffs, in ms, of a partition that gets `error` a hundred times in a row.
    fn backoffs(error: &FetchError) -> Vec<i64> {
        let mut session = FollowerSession::default();
        let key = (Uuid::nil(), 0);
        let position = FetchPosition { offset: 0, last_epoch: -1, log_start_offset: 0 };
        session.follow(key, 1, position);
        let wait = |_| {
            error.pause_partition(&mut session, key, BACKOFF_MAX_MS, 0);
            session.next_due().expect("the partition waits")
        };
        (0..100).map(wait).collect()
    }
}
