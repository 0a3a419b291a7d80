//! What a leader's answer to a Fetch does to a follower's log.
//!
//! An answer may come late. It changes a log only while that is as it was when the follower asked: see
//! [`following`](crate::partition::following).

use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::{batch::Batch, error::ErrorCode};
use storage::{
    directory::space::Purpose,
    error::{Error as StorageError, Kind},
};

use super::follower::{self, EpochEnd, Key, Position, Recovery, Source, Wanted};
use crate::partition::{Error as PartitionError, Partition, following::LeaderState};
pub use crate::released::answer::*;

/// What the leader says of a partition.
#[derive(Debug)]
pub enum Answer {
    /// Records that continue the log, or none.
    Records(Vec<Batch>, LeaderState),
    /// The two logs have diverged: an epoch that both may have, and where it ends in the leader's log.
    Diverged(EpochEnd),
    /// Where the leader's log begins and ends. It is asked for after [`FetchError::OutOfRange`].
    Bounds(Range<i64>),
}

/// Why an answer about a partition was not applied.
#[derive(Debug)]
pub enum FetchError {
    /// The leader cannot serve the partition now, for this reason.
    Later(String),
    /// The leader does not have the offset.
    OutOfRange,
    /// The leader has the offset only in remote storage.
    MovedToTier,
    /// The leader's records are damaged, or do not continue the log.
    Unusable(String),
    /// The leader is in a newer epoch than this broker knows.
    Fenced,
    /// This broker cannot write to the partition's log.
    Here(PartitionError),
}

impl FetchError {
    /// Lets the partition wait, as long as the trouble may last. Returns the number of errors in a row, or 0 if it does not
    /// wait for a time.
    pub fn settle(&self, source: &mut Source, key: Key, backoff_max_ms: i64, now: i64) -> u32 {
        match self {
            Self::Later(_) => return source.back_off_refused(key, backoff_max_ms, now),
            Self::OutOfRange | Self::MovedToTier | Self::Unusable(_) => {
                return source.back_off(key, backoff_max_ms, now);
            }
            Self::Here(PartitionError::FencedLeaderEpoch) => source.leave(key),
            Self::Here(_) | Self::Fenced => source.fail(key),
        }
        0
    }
}

impl FetchError {
    /// Has this broker's disk no room for the records?
    pub(super) fn is_no_room(&self) -> bool {
        matches!(self, Self::Here(err) if err.kind() == Kind::NoRoom)
    }
}

impl From<PartitionError> for FetchError {
    fn from(err: PartitionError) -> Self {
        if err.is_of_the_answer() { Self::Unusable(err.to_string()) } else { Self::Here(err) }
    }
}

impl Answer {
    /// Reads the answer to what a follower has `asked`.
    pub fn read(
        data: PartitionData,
        partition: &Partition,
        asked: &Wanted,
    ) -> Result<Self, FetchError> {
        match ErrorCode::try_from_code(data.error_code) {
            // Nothing else in the answer may be applied before: this log's end has diverged from the leader's (KAFKA-14704).
            None if 0 <= data.diverging_epoch.epoch => Ok(Self::Diverged(EpochEnd {
                epoch: data.diverging_epoch.epoch,
                end_offset: data.diverging_epoch.end_offset,
            })),
            None => {
                let leader = LeaderState {
                    high_watermark: data.high_watermark,
                    log_start_offset: data.log_start_offset,
                };
                let batches = match data.records.unwrap_or_default() {
                    none if none.is_empty() => Vec::new(),
                    records => whole(records)?,
                };
                Ok(Self::Records(batches, leader))
            }
            Some(ErrorCode::OffsetOutOfRange) => Err(FetchError::OutOfRange),
            Some(ErrorCode::OffsetMovedToTieredStorage) => Err(FetchError::MovedToTier),
            Some(ErrorCode::FencedLeaderEpoch)
                if partition.leadership().leader_epoch == asked.leader_epoch =>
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

    /// Does it take more than an append to apply this? Then it may wait for the disk.
    pub(super) fn is_slow(&self) -> bool {
        matches!(self, Self::Diverged(_) | Self::Bounds(_))
    }

    /// Changes the follower's log, and returns where it ends then.
    pub fn apply(
        self,
        partition: &Partition,
        asked: &Wanted,
        now: i64,
    ) -> Result<Position, FetchError> {
        let position = match self {
            Self::Records(batches, leader) => {
                let home = partition.home();
                if !batches.is_empty() && !home.log.has_room_for(&batches, purpose(partition)) {
                    // The leader's log start offset may free space.
                    partition.append_fetched(asked, &[], leader, now)?;
                    let no_room = StorageError::no_room(home.directory.path());
                    return Err(FetchError::Here(no_room.into()));
                }
                partition.append_fetched(asked, &batches, leader, now)
            }
            Self::Diverged(leader) => {
                partition.truncate_to(asked, partition.truncation_offset(leader), now)
            }
            Self::Bounds(leader) => match follower::recover(asked.position.offset, leader) {
                Recovery::Truncate(to) => partition.truncate_to(asked, to, now),
                Recovery::StartOver(start) => partition.start_over(asked, start, now),
                // The leader may refuse the offset again, so the partition waits.
                Recovery::Retry => return Err(FetchError::OutOfRange),
            },
        };
        Ok(position?)
    }
}

/// Only a member of the ISR may write clients' records into the reserve.
pub(super) fn purpose(partition: &Partition) -> Purpose {
    if partition.is_in_isr() { Purpose::Follow } else { Purpose::Produce }
}

fn whole(records: Bytes) -> Result<Vec<Batch>, FetchError> {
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
        let waits = waits(&FetchError::Later("NotLeaderOrFollower".to_owned()));
        let mut late_ms = 0;
        for wait in &waits {
            assert!(*wait < 100 || 5000 <= late_ms, "{wait} ms after {late_ms} ms");
            late_ms += wait;
        }
        assert_eq!(waits.last(), Some(&BACKOFF_MAX_MS));
    }

    #[test]
    fn damaged_records_are_fetched_ever_more_rarely() {
        let waits = waits(&FetchError::Unusable("a bad CRC".to_owned()));
        assert_eq!(waits[..7], [20, 40, 80, 160, 320, 640, 1000]);
    }

    /// The waits (ms) of a partition that has this trouble again and again.
    fn waits(error: &FetchError) -> Vec<i64> {
        let mut source = Source::default();
        let key = (Uuid::nil(), 0);
        let position = Position { offset: 0, last_epoch: -1, log_start_offset: 0 };
        source.follow(key, 1, position);
        let wait = |_| {
            error.settle(&mut source, key, BACKOFF_MAX_MS, 0);
            source.next_due().expect("the partition waits")
        };
        (0..100).map(wait).collect()
    }
}
