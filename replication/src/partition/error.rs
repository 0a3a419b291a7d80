//! The errors of a partition.

use storage::error::Error as StorageError;

use crate::admission::BatchRefusal;

/// The reason why a partition has refused or failed a request.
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
    Refused(#[from] BatchRefusal),
    /// A client wants to change a log that only its mirror may write to.
    #[error("the topic is a read-only copy of a topic in another cluster")]
    Mirrored,
    #[error("{0}")]
    Storage(StorageError),
    #[error("the broker is shutting down")]
    ShuttingDown,
}

impl Error {
    pub fn is_no_room(&self) -> bool {
        matches!(self, Self::Storage(StorageError::NoRoom { .. }))
    }

    pub fn is_hung(&self) -> bool {
        matches!(self, Self::Storage(StorageError::Hung { .. }))
    }

    /// Returns whether the leader's fetch response is at fault, and not the follower's log.
    pub(crate) fn is_caused_by_response(&self) -> bool {
        matches!(
            self,
            Self::Storage(
                StorageError::UnexpectedOffset { .. } | StorageError::InvalidRecord { .. }
            )
        )
    }
}

impl From<StorageError> for Error {
    fn from(err: StorageError) -> Self {
        Self::Storage(err)
    }
}
