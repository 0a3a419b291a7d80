//! The controller's errors. They have no Kafka error codes: `crates/host/src/request/error.rs` maps them to codes.
//!
//! A [`ChangeRefusal`] is part of a response: the controller understood the request, and rejects this part of it. An [`Error`] means that
//! the controller could not do its work.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use cluster::ReplayError;

/// A failure of the controller. There is one variant for each way in which a caller can react.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This node is not the active controller. Retry at `leader`, or later if none is known.
    #[error(fmt = fmt_not_controller)]
    NotController { leader: Option<i32> },
    /// The controller is shutting down, or has stopped after a failure that was logged.
    #[error("the controller has stopped")]
    Stopped,
    /// The request does not fit into a metadata record, or its records do not fit into a batch.
    #[error("too large for the metadata log: {0}")]
    TooLarge(String),
    /// No controller responds. A retry may reach one.
    #[error("{0}")]
    Silent(String),
    /// The controller cannot start with this configuration or this directory. The text says what to change.
    #[error("{0}")]
    Setup(String),
    /// The metadata log does not hold what the controller wrote to it.
    #[error("{0}")]
    Corrupt(String),
    /// Reading or writing the metadata log or the Raft log failed.
    #[error("cluster metadata: {0}")]
    Storage(#[from] storage::error::Error),
    #[error("{op} {path}: {source}")]
    Io { op: &'static str, path: PathBuf, source: io::Error },
}

/// The result of one part of a request, which the controller accepts or refuses.
pub type ChangeOutcome<T = ()> = Result<T, ChangeRefusal>;

/// The controller's decision on a request, or the error that has kept it from deciding.
pub type ProposalResult<T = ()> = Result<ChangeOutcome<T>, Error>;

/// The controller's refusal of one part of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeRefusal {
    pub reason: RefusalCause,
    /// The error message, in Apache Kafka's wording. It is `None` where Apache Kafka sends none either.
    pub message: Option<String>,
}

/// The reason for a refusal. Each variant is named after the Kafka error code that it maps to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalCause {
    BrokerIdNotRegistered,
    ControllerIdNotRegistered,
    DelegationTokenExpired,
    DelegationTokenNotFound,
    DelegationTokenOwnerMismatch,
    DuplicateBrokerRegistration,
    DuplicateResource,
    DuplicateVoter,
    ElectionNotNeeded,
    EligibleLeadersNotAvailable,
    FencedLeaderEpoch,
    InconsistentClusterId,
    IneligibleReplica,
    InvalidConfig,
    InvalidPartitions,
    InvalidRegistration,
    InvalidReplicaAssignment,
    InvalidReplicationFactor,
    InvalidRequest,
    InvalidTopic,
    InvalidUpdateVersion,
    /// The ISR change completed a reassignment, and the broker that proposed it no longer leads.
    NewLeaderElected,
    NoReassignmentInProgress,
    /// The sender has newer metadata than this node, so another node is probably the active controller.
    NotController,
    PolicyViolation,
    PreferredLeaderNotAvailable,
    RequestTimedOut,
    ResourceNotFound,
    StaleBrokerEpoch,
    TopicAlreadyExists,
    UnacceptableCredential,
    UnknownServerError,
    UnknownTopicId,
    UnknownTopicOrPartition,
    UnsupportedSaslMechanism,
    UnsupportedVersion,
    VoterNotFound,
}

impl Error {
    pub(crate) fn io(op: &'static str, path: &Path, source: io::Error) -> Error {
        let path = path.to_owned();
        Error::Io { op, path, source }
    }
}

impl ChangeRefusal {
    pub fn new(reason: RefusalCause, message: impl Into<String>) -> ChangeRefusal {
        ChangeRefusal { reason, message: Some(message.into()) }
    }

    pub fn invalid_request(message: impl Into<String>) -> ChangeRefusal {
        ChangeRefusal::new(RefusalCause::InvalidRequest, message)
    }

    pub fn bare(reason: RefusalCause) -> ChangeRefusal {
        ChangeRefusal { reason, message: None }
    }
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{:?}: {message}", self.reason),
            None => write!(f, "{:?}", self.reason),
        }
    }
}

fn fmt_not_controller(leader: &Option<i32>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match leader {
        Some(id) => write!(f, "the active controller is node {id}"),
        None => f.write_str("no active controller is known"),
    }
}

impl From<ReplayError> for Error {
    fn from(err: ReplayError) -> Error {
        Error::Corrupt(err.to_string())
    }
}
