//! What can go wrong with a log, by what the caller can do about it.

use std::{
    io,
    path::{Path, PathBuf},
};

/// Reasons of an [`Error::Corrupt`] that has cost no record.
pub(crate) const WRONG_EPOCH: &str = "the batch's leader epoch is not that of the log's checkpoint";
pub(crate) const WRONG_ABORTED: &str = "an aborted transaction fails its checksum";

/// The reason of an [`Error::Corrupt`] that the scrub may yet explain by a compaction.
pub(crate) const HOLE: &str = "the records between here and the next segment are missing";

/// Why a log operation failed.
///
/// There is one variant for each thing a caller can *do* about it, not one for each place that can
/// fail: answer the client, cut the tail during recovery, or treat the directory as gone.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The offset is outside `start..=end`. Ordinary: a consumer fell behind retention.
    #[error("offset {offset} is outside of the log, {start} to {end}")]
    OffsetOutOfRange { offset: i64, start: i64, end: i64 },

    /// The offset of a tiered log lies below its local part, which begins at `local_start`.
    #[error("offset {offset} is in remote storage; the local log begins at {local_start}")]
    NotLocal { offset: i64, local_start: i64 },

    /// A batch that carries its offset (from a leader, from the metadata log) does not follow what
    /// is here. The follower must truncate or fetch again.
    #[error("a batch at offset {found} does not follow the log end {expected}")]
    UnexpectedOffset { expected: i64, found: i64 },

    /// The batch is larger than a segment may be.
    #[error("a batch of {size} bytes does not fit a segment of {max}")]
    BatchTooLarge { size: usize, max: u32 },

    /// The sequence is not the one after the producer's last. A record is missing in between, or
    /// this is a retry from before the last five batches.
    #[error(
        "sequence {found} of producer {producer_id} epoch {producer_epoch} does not follow {last}"
    )]
    OutOfOrderSequence { producer_id: i64, producer_epoch: i16, last: i32, found: i32 },

    /// A producer with a newer epoch has written here: this one is a zombie.
    #[error("epoch {found} of producer {producer_id} is older than {current}")]
    InvalidProducerEpoch { producer_id: i64, found: i16, current: i16 },

    /// A record outside of a transaction from a producer that has one open here.
    #[error("producer {producer_id} wrote outside of its open transaction")]
    InvalidTxnState { producer_id: i64 },

    /// A transaction marker from a coordinator that is no longer the one.
    #[error(
        "a marker for producer {producer_id} comes from coordinator epoch {found}, older than {current}"
    )]
    CoordinatorFenced { producer_id: i64, found: i32, current: i32 },

    /// The batch is well formed but not something a log can hold.
    #[error("{reason}")]
    InvalidRecord { reason: &'static str },

    /// Bytes read back do not pass their check. Recovery truncates here; anywhere else it is fatal
    /// for the segment.
    #[error("{path} is damaged at {position}: {reason}")]
    Corrupt { path: PathBuf, position: u64, reason: &'static str },

    /// The segment was deleted while it was being read: by now the offset is out of range, or compaction has put
    /// another in its place. Or the whole log was.
    #[error("{path} has been deleted")]
    Gone { path: PathBuf },

    /// A system call failed, and with it the log directory: after a failed *fsync* the page cache
    /// can no longer be trusted, and Kafka draws the same line at any other IO error. The exceptions are
    /// [`Kind::NoRoom`] and [`Kind::Hung`].
    #[error("cannot {op} {path}")]
    Io { op: &'static str, path: PathBuf, source: io::Error },

    /// An earlier failure took this log directory offline. It stays so until a restart.
    #[error("log directory {dir} is offline after an earlier failure")]
    Offline { dir: PathBuf },

    /// Another process (ours or Kafka's) holds the directory's `.lock`.
    #[error("log directory {dir} is locked by another process")]
    InUse { dir: PathBuf },

    /// The directory is laid out in a way that is not known here.
    #[error("{path} is of version {version}, {}", why_unreadable(.version))]
    Format { path: PathBuf, version: String },

    /// The directory belongs to another node or cluster.
    #[error("{path} says {key}={found}, this node has {expected}")]
    NotOurs { path: PathBuf, key: &'static str, expected: String, found: String },
}

/// The classes of errors that callers treat apart. Unlike [`Error`], this enum can grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// A write was refused for lack of space. Nothing of it is in the log, and the directory stays online.
    NoRoom,
    /// The log directory hangs. It has not failed.
    Hung,
    /// [`Error::Corrupt`]
    Corrupt,
    Other,
}

/// The source of an [`Error::Io`] that no system call has returned.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
struct Cause(Kind, &'static str);

impl Error {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Io { source, .. } => {
                let cause = source.get_ref().and_then(|it| it.downcast_ref::<Cause>());
                cause.map_or(Kind::Other, |it| it.0)
            }
            Self::Corrupt { .. } => Kind::Corrupt,
            _ => Kind::Other,
        }
    }
}

#[doc(hidden)]
impl Error {
    /// Whether this damage may end without another replica.
    pub fn is_derivable(&self) -> bool {
        matches!(self, Self::Corrupt { reason: WRONG_EPOCH | WRONG_ABORTED | HOLE, .. })
    }

    pub fn no_room(dir: &Path) -> Self {
        let cause = Cause(Kind::NoRoom, "the disk is full");
        Self::Io {
            op: "find room in",
            path: dir.to_owned(),
            source: io::Error::new(io::ErrorKind::StorageFull, cause),
        }
    }

    #[cold]
    pub fn hung(dir: &Path) -> Self {
        let cause = Cause(Kind::Hung, "the log directory hangs");
        Self::Io {
            op: "use the hung log directory",
            path: dir.to_owned(),
            source: io::Error::new(io::ErrorKind::TimedOut, cause),
        }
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
