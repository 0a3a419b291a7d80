//! The errors of a log, divided by what the caller can do about them.

use std::{io, path::PathBuf};

/// This reason and [`WRONG_ABORTED`] describe an [`Error::Corrupt`] in which no record is lost.
pub(crate) const WRONG_EPOCH: &str = "the batch's leader epoch is not that of the log's checkpoint";
pub(crate) const WRONG_ABORTED: &str = "an aborted transaction fails its checksum";

/// The reason of an [`Error::Corrupt`] for a gap between two segments. The scrub may yet find that a compaction has caused the gap.
pub(crate) const HOLE: &str = "the records between here and the next segment are missing";

/// Why a log operation failed.
///
/// There is one variant for each thing that a caller can *do* about it, not one for each place that can fail: respond to the client,
/// truncate the log during recovery, or treat the directory as offline.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The offset is outside `start..=end`. This is ordinary, for example when a consumer has fallen behind retention.
    #[error("offset {offset} is outside of the log, {start} to {end}")]
    OffsetOutOfRange { offset: i64, start: i64, end: i64 },

    /// The offset of a tiered log lies below its local part, which begins at `local_start`.
    #[error("offset {offset} is in remote storage; the local log begins at {local_start}")]
    NotLocal { offset: i64, local_start: i64 },

    /// A batch that already has its offset (from a leader or from the metadata log) does not continue this log. The follower must truncate
    /// or fetch again.
    #[error("a batch at offset {found} does not follow the log end {expected}")]
    UnexpectedOffset { expected: i64, found: i64 },

    /// The batch is larger than a segment may be.
    #[error("a batch of {size} bytes does not fit a segment of {max}")]
    BatchTooLarge { size: usize, max: u32 },

    /// The sequence does not follow the producer's last one. Either a record is missing in between, or this is the retry of a batch older
    /// than the last five.
    #[error(
        "sequence {found} of producer {producer_id} epoch {producer_epoch} does not follow {last}"
    )]
    OutOfOrderSequence { producer_id: i64, producer_epoch: i16, last: i32, found: i32 },

    /// A producer with a newer epoch has written to this log, so this one is fenced.
    #[error("epoch {found} of producer {producer_id} is older than {current}")]
    InvalidProducerEpoch { producer_id: i64, found: i16, current: i16 },

    /// A producer that has an open transaction in this log has written outside of it.
    #[error("producer {producer_id} wrote outside of its open transaction")]
    InvalidTxnState { producer_id: i64 },

    /// A transaction marker comes from a coordinator that has been replaced.
    #[error(
        "a marker for producer {producer_id} comes from coordinator epoch {found}, older than {current}"
    )]
    CoordinatorFenced { producer_id: i64, found: i32, current: i32 },

    /// The batch is well formed, but a log cannot hold it.
    #[error("{reason}")]
    InvalidRecord { reason: &'static str },

    /// Bytes that were read back fail their check. Recovery truncates the log here if a crash explains the damage. Otherwise these records
    /// cannot be read until the segment is repaired.
    #[error("{path} is damaged at {position}: {reason}")]
    Corrupt { path: PathBuf, position: u64, reason: &'static str },

    /// The segment or its whole log was deleted during a read. The offset is now out of range, or compaction has replaced the segment.
    #[error("{path} has been deleted")]
    Gone { path: PathBuf },

    /// A system call has failed, which takes the log directory offline. After a failed *fsync* the page cache can no longer be trusted, and
    /// Kafka treats any other IO error the same way.
    #[error("cannot {op} {path}")]
    Io { op: &'static str, path: PathBuf, source: io::Error },

    /// A write was refused for lack of space. Nothing of it is in the log, and the directory stays online.
    #[error("cannot find room in {dir}")]
    NoRoom { dir: PathBuf },

    /// The log directory hangs. It has not failed, and is used again when its calls return.
    #[error("cannot use the hung log directory {dir}")]
    Hung { dir: PathBuf },

    /// An earlier failure took this log directory offline. It stays so until a restart.
    #[error("log directory {dir} is offline after an earlier failure")]
    Offline { dir: PathBuf },

    /// Another process, of sordini or of Apache Kafka, holds the directory's `.lock`.
    #[error("log directory {dir} is locked by another process")]
    InUse { dir: PathBuf },

    /// The directory has a format version that this broker cannot read.
    #[error("{path} is of version {version}, {}", why_unreadable(.version))]
    Format { path: PathBuf, version: String },

    /// The directory belongs to another node or cluster.
    #[error("{path} says {key}={found}, this node has {expected}")]
    NotOurs { path: PathBuf, key: &'static str, expected: String, found: String },
}

impl Error {
    /// Whether this damage may be resolved without another replica.
    pub fn is_repairable_locally(&self) -> bool {
        matches!(self, Self::Corrupt { reason: WRONG_EPOCH | WRONG_ABORTED | HOLE, .. })
    }
}

fn why_unreadable(version: &str) -> &'static str {
    match version {
        "0" => {
            "which brokers with ZooKeeper write, and which cannot be opened here. To keep the records, go back to the old image or \
             program, and migrate the cluster to KRaft with Apache Kafka 3.9 first. To start empty, which loses all old records, \
             give the node a new directory: `docker compose up -d --renew-anon-volumes` does that unless the file names a volume"
        }
        _ => "only version 1 can be read: a newer broker has written it",
    }
}
