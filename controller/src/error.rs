//! Why the controller refused or failed. No Kafka codes: `src/request/error.rs` turns these into them.
//!
//! A [`Refusal`] is an answer: the request was understood, and this part of it will not be done. An
//! [`Error`] means that the controller could not do its work.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use cluster::ReplayError;

/// The controller could not do its work; one variant for each thing a caller can do about it.
#[derive(Debug)]
pub enum Error {
    /// Another node is the controller, or none is known: ask it, or later.
    NotController { leader: Option<i32> },
    /// It is shutting down, or has stopped after a failure that was logged.
    Stopped,
    /// What was asked does not fit a metadata record, or its records no batch.
    TooLarge(String),
    /// No controller answers. Another try may find one.
    Silent(String),
    /// It cannot start with this configuration or this directory. The text says what to change.
    Setup(String),
    /// The metadata log does not hold what its writer decided on.
    Corrupt(String),
    /// The metadata log, or Raft's journal beside it, failed.
    Storage(storage::error::Error),
    Io {
        op: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// Why one part of a request will not be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub reason: Reason,
    /// As Apache Kafka words it; `None` where it sends none either.
    pub message: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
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
    /// The change ended a reassignment, and with it the lead of the broker that asked.
    NewLeaderElected,
    NoReassignmentInProgress,
    /// Another node is the active controller, or knows more.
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

impl Refusal {
    pub fn new(reason: Reason, message: impl Into<String>) -> Refusal {
        Refusal {
            reason,
            message: Some(message.into()),
        }
    }

    #[doc(hidden)]
    pub fn invalid_request(message: impl Into<String>) -> Refusal {
        Refusal::new(Reason::InvalidRequest, message)
    }

    pub fn bare(reason: Reason) -> Refusal {
        Refusal {
            reason,
            message: None,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{:?}: {message}", self.reason),
            None => write!(f, "{:?}", self.reason),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::NotController { leader: Some(id) } => {
                write!(f, "the active controller is node {id}")
            }
            Error::NotController { leader: None } => f.write_str("no active controller is known"),
            Error::Stopped => f.write_str("the controller has stopped"),
            Error::TooLarge(what) => write!(f, "too large for the metadata log: {what}"),
            Error::Silent(text) | Error::Setup(text) | Error::Corrupt(text) => f.write_str(text),
            Error::Storage(err) => write!(f, "cluster metadata: {err}"),
            Error::Io { op, path, source } => write!(f, "{op} {}: {source}", path.display()),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Storage(err) => Some(err),
            Error::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}

impl From<storage::error::Error> for Error {
    fn from(err: storage::error::Error) -> Error {
        Error::Storage(err)
    }
}

impl From<ReplayError> for Error {
    fn from(err: ReplayError) -> Error {
        Error::Corrupt(err.to_string())
    }
}
