//! The errors of a partition.

use storage::error::Kind;

use crate::admission::Refusal;

/// Why a partition refused or failed a request.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another broker leads, or none does (-1).
    #[error("this broker does not lead: node {leader} does, in epoch {epoch}")]
    NotLeader { leader: i32, epoch: i32 },
    /// The client's leader epoch is older than the current one.
    #[error("the client's leader epoch is too old")]
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than the one that this broker knows.
    #[error("the client's leader epoch is newer than the broker's")]
    UnknownLeaderEpoch,
    #[error("{in_sync} replicas are in sync, {required} are required")]
    NotEnoughReplicas { in_sync: usize, required: usize },
    /// The whole ISR has the write, but the ISR has shrunk below `min.insync.replicas` meanwhile.
    #[error("the records are written, but too few replicas are in sync by now")]
    NotEnoughReplicasAfterAppend,
    /// The write is in the leader's log but did not reach the replicas in time. It may yet commit.
    #[error("the replicas did not copy the records in time")]
    ReplicationTimedOut,
    /// The broker that fetches as a follower is not a replica of the partition.
    #[error("the sender of the fetch is not a replica of the partition")]
    NotAReplica { leader: i32, epoch: i32 },
    /// The batch has failed validation.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("{0}")]
    Storage(storage::error::Error),
    #[error("the broker is shutting down")]
    ShuttingDown,
}

impl Error {
    /// The kind of the storage error, and [`Kind::Other`] for any other.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Storage(err) => err.kind(),
            _ => Kind::Other,
        }
    }
}

impl From<storage::error::Error> for Error {
    fn from(err: storage::error::Error) -> Self {
        Self::Storage(err)
    }
}
