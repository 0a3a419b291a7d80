//! The errors of a partition.

use storage::error::Kind;

use crate::admission::Refusal;

/// Why a partition refused or failed a request.
#[derive(Debug)]
pub enum Error {
    /// Another broker leads, or none does (-1).
    NotLeader {
        leader: i32,
        epoch: i32,
    },
    /// The client's leader epoch is older than the current one.
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than the one that this broker knows.
    UnknownLeaderEpoch,
    NotEnoughReplicas {
        in_sync: usize,
        required: usize,
    },
    /// The whole ISR has the write, but the ISR has shrunk below `min.insync.replicas` meanwhile.
    NotEnoughReplicasAfterAppend,
    /// The write is in the leader's log but did not reach the replicas in time. It may yet commit.
    ReplicationTimedOut,
    /// The broker that fetches as a follower is not a replica of the partition.
    NotAReplica {
        leader: i32,
        epoch: i32,
    },
    /// The batch has failed validation.
    Refused(Refusal),
    Storage(storage::error::Error),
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

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotLeader { leader, epoch } => {
                write!(
                    f,
                    "this broker does not lead: node {leader} does, in epoch {epoch}"
                )
            }
            Self::FencedLeaderEpoch => f.write_str("the client's leader epoch is too old"),
            Self::UnknownLeaderEpoch => {
                f.write_str("the client's leader epoch is newer than the broker's")
            }
            Self::NotEnoughReplicas { in_sync, required } => {
                write!(f, "{in_sync} replicas are in sync, {required} are required")
            }
            Self::NotEnoughReplicasAfterAppend => {
                f.write_str("the records are written, but too few replicas are in sync by now")
            }
            Self::ReplicationTimedOut => {
                f.write_str("the replicas did not copy the records in time")
            }
            Self::NotAReplica { .. } => {
                f.write_str("the sender of the fetch is not a replica of the partition")
            }
            Self::Refused(refusal) => write!(f, "{refusal}"),
            Self::Storage(err) => write!(f, "{err}"),
            Self::ShuttingDown => f.write_str("the broker is shutting down"),
        }
    }
}

impl std::error::Error for Error {}

impl From<storage::error::Error> for Error {
    fn from(err: storage::error::Error) -> Self {
        Self::Storage(err)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
