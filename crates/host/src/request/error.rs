//! The error of one item of a request, from a handler or from a layer below.
//!
//! [`Error::code`] gives these errors their Kafka error codes. Its matches have no wildcard, so a new variant in a lower layer does not
//! compile until it has a code here. Handlers and coordinators also name codes directly, where a code is a rule of their API.

use std::fmt;

use controller::error::{ChangeRefusal, RefusalCause};
use protocol::{
    batch::BatchError,
    error::ErrorCode,
    validate::{self, RecordErrors, RecordReason},
};
use registry::validation::RecordFault;
use replication::{admission::BatchRefusal, partition, partitions::MissingPartition};
use security::acl::access::NotAuthorized;
use storage::error::Error as StorageError;

/// The most record errors that an error message lists, as in Apache Kafka. Further ones are left out.
const RECORD_ERRORS_SHOWN: usize = 3;

/// The first version of Fetch whose clients know KAFKA_STORAGE_ERROR.
const FETCH_STORAGE_ERRORS: i16 = 6;

/// The message for a full disk. It names no path, because a producer need not have the permission to describe log directories.
const NO_ROOM: &str =
    "The broker's disk for this partition is full. Writes resume when space is freed.";

const MIRRORED: &str = "The topic is a read-only copy of a topic in another cluster. It takes writes after \
                        `sordini cluster-mirrors --stop`.";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// `acks` is neither 0, 1 nor -1.
    #[error("acks must be 0, 1 or -1, not {0}")]
    InvalidRequiredAcks(i16),
    #[error("no topic has this id")]
    UnknownTopicId,
    #[error("there is no such topic or partition")]
    UnknownTopicOrPartition,
    /// The topic that had this name was deleted, and another one was created.
    #[error("the topic of this name has another id")]
    InconsistentTopicId,
    /// The request concerns ACLs, and no authorizer is configured.
    #[error("there is no authorizer")]
    NoAuthorizer,
    /// The client is not authorized for the operation.
    #[error("the client is not authorized: {:?}", .0.0)]
    Forbidden(NotAuthorized),
    /// A request has transactional records but no transactional id, or one that the client may not use.
    #[error("a transaction without a transactional id that the client may use")]
    NoTransactionalId,
    /// No transaction coordinator has given out this producer id.
    #[error("no coordinator knows the transaction's producer")]
    UnknownTransactionalProducer,
    /// The batch is in flight behind one that the producer will retry.
    #[error(
        "an earlier batch of the producer may still be missing, so this one must be sent again"
    )]
    Overtaking,
    /// The broker has no lease, so its reason to refuse a batch for good may be out of date.
    #[error("another broker may lead by now, and may take the batch")]
    MayBeReplaced,
    /// A transaction begins with sequences that the log already has.
    #[error(
        "the batch reuses sequences of an earlier transaction, so the producer must abort and take a new epoch"
    )]
    SequenceReused,
    /// The request is malformed in a way on which Apache Kafka fails with UNKNOWN_SERVER_ERROR.
    #[error("{0}")]
    Unprocessable(&'static str),
    /// A client wrote to a topic that belongs to the brokers.
    #[error("the topic belongs to the brokers")]
    InternalTopic,
    #[error("the name is not valid for a topic")]
    InvalidTopicName,
    #[error("the partition has no leader")]
    LeaderNotAvailable,
    /// The leader does not have the listener at which the request arrived.
    #[error("the leader does not have this listener")]
    ListenerNotFound,
    /// The leader is new, and does not know yet how far clients may read.
    #[error("a new leader does not know yet how far clients may read")]
    OffsetNotAvailable,
    /// The request contradicts itself; the text says how.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// One request names the same partition twice.
    #[error("the request names the partition twice")]
    DuplicatePartition,
    /// The request has a special timestamp that its version does not define.
    #[error("the request's version does not support this timestamp")]
    UnsupportedTimestamp,
    #[error("the broker is shutting down")]
    ShuttingDown,
    /// A placeholder for a partition that a Fetch has not read yet. No client sees it.
    #[error("the partition has not been read")]
    NotReadYet,
    /// The partition is here, but its log directory has failed.
    #[error("the replica is offline: its log directory has failed, or it has no log")]
    Offline,
    /// A transactional producer has a timeout that the broker does not allow.
    #[error("the transaction timeout is not allowed")]
    InvalidTransactionTimeout,
    /// This broker coordinates neither the group nor the transaction.
    #[error("this broker is not the coordinator")]
    NotCoordinator,
    /// The coordinator is loading its state from its log.
    #[error("the coordinator is loading its log")]
    CoordinatorLoading,
    /// A transaction's coordinator has refused this; the text is for the client.
    #[error(fmt = fmt_transaction)]
    Transaction(ErrorCode, Option<String>),
    /// The broker has `delete.topic.enable=false`.
    #[error("topics cannot be deleted (delete.topic.enable)")]
    TopicDeletionDisabled,
    /// The topic is only compacted and keeps the newest record of each key, so no records may be deleted from it.
    #[error("the topic's cleanup.policy does not contain delete")]
    NoDeletePolicy,
    /// No resource of this type has configs.
    #[error("resources of this type have no configuration")]
    UnknownResourceType,
    /// No log directory of this broker has this path.
    #[error("there is no such log directory")]
    LogDirNotFound,
    /// The partition has no replica on this broker, so there is none to move.
    #[error("this broker has no replica of the partition")]
    ReplicaNotAvailable,
    /// The log directory takes no new replicas.
    #[error("the log directory is cordoned")]
    CordonedLogDir,
    /// The request's timeout expired before it could be done.
    #[error("the request timed out before it was done")]
    TimedOut,
    /// The client has created or deleted too many partitions lately.
    #[error("the client has changed too many partitions lately")]
    Throttled,
    #[error(fmt = fmt_partition)]
    Partition(#[from] partition::Error),
    /// The first records of a batch that fail the topic's schema validation, by their index. Never empty.
    #[error(fmt = fmt_violations)]
    SchemaViolations(Vec<(i32, RecordFault)>),
    /// The broker does not know a record's schema, and cannot catch up with the registry's log.
    #[error(
        "the broker does not know a record's schema, and cannot read the schema registry's topic: {0:?}"
    )]
    RegistryUnavailable(ErrorCode),
    /// The records of a request have taken too long to check against their schemas.
    #[error("the request's records take too long to check against their schemas")]
    ValidationTimedOut,
    /// The bucket or the metadata of remote segments cannot be read now.
    #[error("remote storage cannot be read now")]
    RemoteUnavailable,
    #[error("the records are damaged on this broker, which is repairing them")]
    Repairing,
    /// An object in the bucket is missing, short or altered.
    #[error("a segment in remote storage is damaged")]
    RemoteDamaged,
    /// No remote segment has the offset.
    #[error("no remote segment has the offset")]
    NoRemoteSegment,
    /// A share group's state of the partition is not known, or cannot be changed as requested.
    #[error("the share group's state cannot be used: {0:?}")]
    Share(ErrorCode),
    /// The controller has refused the change.
    #[error("{0}")]
    Refused(ChangeRefusal),
    /// The controller has failed, or is not the active one.
    #[error(transparent)]
    Controller(#[from] controller::error::Error),
}

impl From<NotAuthorized> for Error {
    fn from(forbidden: NotAuthorized) -> Self {
        Self::Forbidden(forbidden)
    }
}

impl From<MissingPartition> for Error {
    fn from(missing: MissingPartition) -> Self {
        match missing {
            MissingPartition::Unknown => Self::UnknownTopicOrPartition,
            MissingPartition::Offline => Self::Offline,
            MissingPartition::NotHere { leader, epoch } => Self::not_leader(leader, epoch),
        }
    }
}

impl From<ChangeRefusal> for Error {
    fn from(refusal: ChangeRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Error {
    fn not_leader(leader: i32, epoch: i32) -> Self {
        Self::Partition(partition::Error::NotLeader { leader, epoch })
    }

    /// Converts the error code of another broker's response about a transaction. Returns `None` for success.
    pub fn of_transaction(code: i16) -> Option<Self> {
        match ErrorCode::try_from_code(code) {
            None if code == 0 => None,
            code => Some(Self::Transaction(code.unwrap_or(ErrorCode::UnknownServerError), None)),
        }
    }

    pub fn code(&self) -> ErrorCode {
        use controller::error::Error as C;
        use partition::Error as P;
        use storage::error::Error as S;
        match self {
            Self::Share(code) => *code,
            Self::RemoteUnavailable | Self::Repairing => ErrorCode::KafkaStorageError,
            Self::RemoteDamaged => ErrorCode::CorruptMessage,
            Self::NoRemoteSegment => ErrorCode::OffsetOutOfRange,
            Self::InvalidRequiredAcks(_) => ErrorCode::InvalidRequiredAcks,
            Self::NoAuthorizer => ErrorCode::SecurityDisabled,
            Self::Forbidden(NotAuthorized(code)) => *code,
            Self::InconsistentTopicId => ErrorCode::InconsistentTopicId,
            Self::NoTransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::UnknownTransactionalProducer => ErrorCode::InvalidProducerIdMapping,
            Self::UnknownTopicId => ErrorCode::UnknownTopicId,
            Self::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
            Self::InternalTopic | Self::InvalidTopicName => ErrorCode::InvalidTopicException,
            Self::LeaderNotAvailable => ErrorCode::LeaderNotAvailable,
            Self::ListenerNotFound => ErrorCode::ListenerNotFound,
            Self::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
            Self::InvalidRequest(_) | Self::DuplicatePartition | Self::UnknownResourceType => {
                ErrorCode::InvalidRequest
            }
            Self::UnsupportedTimestamp => ErrorCode::UnsupportedVersion,
            Self::ShuttingDown | Self::MayBeReplaced => ErrorCode::NotLeaderOrFollower,
            Self::NotReadYet | Self::Unprocessable(_) => ErrorCode::UnknownServerError,
            Self::Offline => ErrorCode::KafkaStorageError,
            Self::InvalidTransactionTimeout => ErrorCode::InvalidTransactionTimeout,
            Self::NotCoordinator => ErrorCode::NotCoordinator,
            Self::CoordinatorLoading => ErrorCode::CoordinatorLoadInProgress,
            Self::Transaction(code, _) => *code,
            Self::TopicDeletionDisabled => ErrorCode::TopicDeletionDisabled,
            Self::NoDeletePolicy => ErrorCode::PolicyViolation,
            Self::LogDirNotFound => ErrorCode::LogDirNotFound,
            Self::ReplicaNotAvailable => ErrorCode::ReplicaNotAvailable,
            Self::CordonedLogDir => ErrorCode::InvalidReplicaAssignment,
            Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::Throttled => ErrorCode::ThrottlingQuotaExceeded,
            Self::SchemaViolations(_) => ErrorCode::InvalidRecord,
            // Producers retry after this code without looking for another leader first.
            Self::RegistryUnavailable(_) | Self::ValidationTimedOut | Self::Overtaking => {
                ErrorCode::NotEnoughReplicas
            }
            // On this code librdkafka and franz-go abort and bump their epoch. OUT_OF_ORDER_SEQUENCE_NUMBER is fatal to them.
            Self::SequenceReused => ErrorCode::UnknownProducerId,
            Self::Refused(refusal) => controller_refusal_code(refusal.reason),
            Self::Controller(err) => match err {
                C::NotController { .. } | C::Stopped | C::Silent(_) => ErrorCode::NotController,
                C::TooLarge { .. } => ErrorCode::PolicyViolation,
                C::Setup(_) | C::Corrupt(_) => ErrorCode::UnknownServerError,
                C::Storage(_) | C::Io { .. } => ErrorCode::KafkaStorageError,
            },
            Self::Partition(err) => match err {
                P::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
                P::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
                P::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
                P::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
                P::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
                P::ReplicationTimedOut => ErrorCode::RequestTimedOut,
                P::NotAReplica { .. } => ErrorCode::NotLeaderOrFollower,
                P::ShuttingDown => ErrorCode::NotLeaderOrFollower,
                P::Mirrored => ErrorCode::InvalidRequest,
                P::Refused(refusal) => batch_refusal_code(refusal),
                P::Storage(err) => match err {
                    S::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
                    S::NotLocal { .. } => ErrorCode::OffsetMovedToTieredStorage,
                    S::BatchTooLarge { .. } => ErrorCode::RecordListTooLarge,
                    S::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
                    S::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
                    S::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
                    S::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
                    S::InvalidRecord { .. } => ErrorCode::InvalidRecord,
                    S::Corrupt { .. } => ErrorCode::CorruptMessage,
                    // `Gone`: a client that retries finds the replacement, or the offset out of range.
                    S::Gone { .. }
                    | S::UnexpectedOffset { .. }
                    | S::Io { .. }
                    | S::NoRoom { .. }
                    | S::Hung { .. }
                    | S::Offline { .. }
                    | S::InUse { .. }
                    | S::Format { .. }
                    | S::NotOurs { .. } => ErrorCode::KafkaStorageError,
                },
            },
        }
    }

    /// Returns the code for a partition of a Fetch in this version.
    pub fn fetch_code(&self, version: i16) -> ErrorCode {
        match self.code() {
            code @ (ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => code,
            ErrorCode::KafkaStorageError if version < FETCH_STORAGE_ERRORS => {
                ErrorCode::NotLeaderOrFollower
            }
            _ => self.read_code(),
        }
    }

    /// Returns the code for a partition that a consumer of any kind cannot read.
    ///
    /// The Java client and librdkafka know only the codes of the first arm. They pass any other on to the application, even a retriable
    /// one. After the two substitutes they fetch again.
    pub fn read_code(&self) -> ErrorCode {
        match self.code() {
            code @ (ErrorCode::CorruptMessage
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InconsistentTopicId
            | ErrorCode::KafkaStorageError
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition) => code,
            code if code.is_retriable() => ErrorCode::NotLeaderOrFollower,
            _ => ErrorCode::UnknownServerError,
        }
    }

    /// Whether clients handle this by themselves. They see such errors whenever a leader changes or a coordinator starts.
    pub fn is_ordinary(&self) -> bool {
        matches!(
            (self, self.code()),
            (Self::Transaction(ErrorCode::NotEnoughReplicas, _) | Self::Overtaking, _)
                | (
                    _,
                    ErrorCode::UnknownTopicOrPartition
                        | ErrorCode::UnknownTopicId
                        | ErrorCode::NotLeaderOrFollower
                        | ErrorCode::RequestTimedOut
                )
        )
    }

    /// Whether the fault is the broker's own, so that the operator should see it in the log.
    pub fn is_broker_fault(&self) -> bool {
        match self.storage() {
            // The broker logs these once, when they begin.
            Some(StorageError::NoRoom { .. } | StorageError::Hung { .. }) => false,
            _ if matches!(self, Self::RemoteUnavailable | Self::Repairing) => false,
            Some(StorageError::Corrupt { .. }) => true,
            _ => {
                matches!(self.code(), ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError)
            }
        }
    }

    /// Returns the error of the partition's log, if that is the cause.
    pub fn storage(&self) -> Option<&StorageError> {
        match self {
            Self::Partition(partition::Error::Storage(err)) => Some(err),
            _ => None,
        }
    }

    /// Turns damage into an error that clients retry, if the partition is waiting for a repair.
    pub fn retriable_if_repairing(self, partition: &partition::Partition) -> Self {
        match self {
            Self::Partition(partition::Error::Storage(err)) if partition.awaits_repair(&err) => {
                Self::Repairing
            }
            other => other,
        }
    }

    /// Whether the offset is in the log, but only in remote storage.
    pub fn is_not_local(&self) -> bool {
        matches!(self.storage(), Some(StorageError::NotLocal { .. }))
    }

    /// Whether the log or the validation of records has refused the batch, and not an earlier check of the request.
    pub fn is_from_log(&self) -> bool {
        match self {
            Self::Partition(partition::Error::Refused(refusal)) => {
                matches!(
                    refusal,
                    BatchRefusal::Records(_)
                        | BatchRefusal::Timestamp { .. }
                        | BatchRefusal::Malformed(
                            BatchError::Count { .. }
                                | BatchError::BaseOffset(_)
                                | BatchError::Compression(_)
                        )
                )
            }
            Self::Partition(partition::Error::Storage(_) | partition::Error::Mirrored)
            | Self::SchemaViolations(_) => true,
            _ => false,
        }
    }

    /// Returns the error message that the client receives with the code, worded as Apache Kafka words it.
    pub fn message(&self) -> Option<String> {
        match self {
            Self::Partition(partition::Error::Refused(refusal)) => match refusal {
                BatchRefusal::Timestamp { .. } => {
                    Some("One or more records have been rejected due to invalid timestamp".into())
                }
                BatchRefusal::Malformed(BatchError::Length(size)) => Some(format!(
                    "Record size {size} is less than the minimum record overhead (14)"
                )),
                BatchRefusal::Malformed(BatchError::Magic(magic)) if !(0..=1).contains(magic) => {
                    Some(format!("Invalid magic found in record: {magic}"))
                }
                BatchRefusal::Malformed(_)
                | BatchRefusal::Records(_)
                | BatchRefusal::TooLarge { .. } => None,
            },
            Self::Partition(err) if err.is_no_room() => Some(NO_ROOM.into()),
            Self::Partition(partition::Error::Mirrored) => Some(MIRRORED.into()),
            Self::Refused(refusal) => refusal.message.clone(),
            Self::Transaction(_, message) => message.clone(),
            Self::SchemaViolations(_)
            | Self::RegistryUnavailable(_)
            | Self::ValidationTimedOut
            | Self::Overtaking
            | Self::SequenceReused => Some(self.to_string()),
            Self::NoAuthorizer => Some("No Authorizer is configured.".into()),
            Self::Throttled => Some("The throttling quota has been exceeded.".into()),
            _ => None,
        }
    }

    /// Returns [`Self::message`], or a message that lists the invalid records. `partition` names their partition.
    pub fn message_in(&self, partition: &str) -> Option<String> {
        let Self::Partition(partition::Error::Refused(BatchRefusal::Records(
            validate::BatchRefusal::Records(errors),
        ))) = self
        else {
            return self.message();
        };
        let shown: Vec<String> = self
            .records(partition)
            .into_iter()
            .take(RECORD_ERRORS_SHOWN)
            .map(|(index, message)| format!("RecordError(batchIndex={index}, message='{message}')"))
            .collect();
        Some(format!(
            "One or more records have been rejected due to {} record errors in total, \
             and only showing the first three errors at most: [{}]",
            errors.total,
            shown.join(", ")
        ))
    }

    /// Returns [`Self::message`], or else Apache Kafka's default text for the code. Some responses always have a message.
    pub fn message_or_default(&self) -> Option<String> {
        self.message().or_else(|| protocol::error::sentence(self.code()).map(str::to_owned))
    }

    /// Returns the invalid records' indexes in the batch, each with a message.
    pub fn records(&self, partition: &str) -> Vec<(i32, String)> {
        let (errors, range): (&RecordErrors, _) = match self {
            Self::Partition(partition::Error::Refused(refusal)) => match refusal {
                BatchRefusal::Timestamp { errors, range } => (errors, *range),
                BatchRefusal::Records(validate::BatchRefusal::Records(errors)) => (errors, (0, 0)),
                BatchRefusal::Malformed(_)
                | BatchRefusal::Records(_)
                | BatchRefusal::TooLarge { .. } => return Vec::new(),
            },
            Self::SchemaViolations(faults) => {
                return faults.iter().map(|(index, fault)| (*index, fault.to_string())).collect();
            }
            _ => return Vec::new(),
        };
        let describe = |index: i32, reason| match reason {
            RecordReason::NoKey => format!(
                "Compacted topic cannot accept message without key in topic partition {partition}"
            ),
            RecordReason::Timestamp(timestamp) => format!(
                "Timestamp {timestamp} of message with offset {index} is out of range. \
                 The timestamp should be within [{}, {}]",
                range.0, range.1
            ),
            RecordReason::TimestampType => format!(
                "Invalid timestamp type in message {index}. \
                 Producer should not set timestamp type to LogAppendTime."
            ),
            RecordReason::OffsetDelta(delta) => {
                format!("Record {index} has the offset delta {delta}.")
            }
        };
        errors
            .first
            .iter()
            .map(|error| (error.index, describe(error.index, error.reason)))
            .collect()
    }
}

/// Returns an error as the refusal of one of sordini's own calls.
pub fn refusal(err: impl Into<Error>) -> client::BrokerError {
    let err = err.into();
    client::BrokerError { code: err.code(), message: err.message_or_default() }
}

fn controller_refusal_code(reason: RefusalCause) -> ErrorCode {
    match reason {
        RefusalCause::BrokerIdNotRegistered => ErrorCode::BrokerIdNotRegistered,
        RefusalCause::ControllerIdNotRegistered => ErrorCode::ControllerIdNotRegistered,
        RefusalCause::DelegationTokenExpired => ErrorCode::DelegationTokenExpired,
        RefusalCause::DelegationTokenNotFound => ErrorCode::DelegationTokenNotFound,
        RefusalCause::DelegationTokenOwnerMismatch => ErrorCode::DelegationTokenOwnerMismatch,
        RefusalCause::DuplicateBrokerRegistration => ErrorCode::DuplicateBrokerRegistration,
        RefusalCause::DuplicateResource => ErrorCode::DuplicateResource,
        RefusalCause::DuplicateVoter => ErrorCode::DuplicateVoter,
        RefusalCause::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
        RefusalCause::EligibleLeadersNotAvailable => ErrorCode::EligibleLeadersNotAvailable,
        RefusalCause::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        RefusalCause::InconsistentClusterId => ErrorCode::InconsistentClusterId,
        RefusalCause::IneligibleReplica => ErrorCode::IneligibleReplica,
        RefusalCause::InvalidConfig => ErrorCode::InvalidConfig,
        RefusalCause::InvalidPartitions => ErrorCode::InvalidPartitions,
        RefusalCause::InvalidRegistration => ErrorCode::InvalidRegistration,
        RefusalCause::InvalidReplicaAssignment => ErrorCode::InvalidReplicaAssignment,
        RefusalCause::InvalidReplicationFactor => ErrorCode::InvalidReplicationFactor,
        RefusalCause::InvalidRequest => ErrorCode::InvalidRequest,
        RefusalCause::InvalidTopic => ErrorCode::InvalidTopicException,
        RefusalCause::InvalidUpdateVersion => ErrorCode::InvalidUpdateVersion,
        RefusalCause::NewLeaderElected => ErrorCode::NewLeaderElected,
        RefusalCause::NoReassignmentInProgress => ErrorCode::NoReassignmentInProgress,
        RefusalCause::NotController => ErrorCode::NotController,
        RefusalCause::PolicyViolation => ErrorCode::PolicyViolation,
        RefusalCause::PreferredLeaderNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
        RefusalCause::RequestTimedOut => ErrorCode::RequestTimedOut,
        RefusalCause::ResourceNotFound => ErrorCode::ResourceNotFound,
        RefusalCause::StaleBrokerEpoch => ErrorCode::StaleBrokerEpoch,
        RefusalCause::TopicAlreadyExists => ErrorCode::TopicAlreadyExists,
        RefusalCause::UnacceptableCredential => ErrorCode::UnacceptableCredential,
        RefusalCause::UnknownServerError => ErrorCode::UnknownServerError,
        RefusalCause::UnknownTopicId => ErrorCode::UnknownTopicId,
        RefusalCause::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        RefusalCause::UnsupportedSaslMechanism => ErrorCode::UnsupportedSaslMechanism,
        RefusalCause::UnsupportedVersion => ErrorCode::UnsupportedVersion,
        RefusalCause::VoterNotFound => ErrorCode::VoterNotFound,
    }
}

fn batch_refusal_code(refusal: &BatchRefusal) -> ErrorCode {
    match refusal {
        BatchRefusal::TooLarge { .. } => ErrorCode::MessageTooLarge,
        BatchRefusal::Timestamp { .. } => ErrorCode::InvalidTimestamp,
        BatchRefusal::Records(_) => ErrorCode::InvalidRecord,
        BatchRefusal::Malformed(err) => malformed_batch_code(err),
    }
}

/// Returns the code for a malformed batch. Apache Kafka distinguishes damaged bytes (CORRUPT_MESSAGE: the client may retry) from bytes that
/// are not one batch of the current format (INVALID_RECORD: it should not).
fn malformed_batch_code(err: &BatchError) -> ErrorCode {
    match err {
        BatchError::Crc { .. } | BatchError::Length(_) | BatchError::Garbage(_) => {
            ErrorCode::CorruptMessage
        }
        BatchError::Magic(0 | 1)
        | BatchError::TooShort { .. }
        | BatchError::BaseOffset(_)
        | BatchError::Count { .. }
        | BatchError::Trailing(_)
        | BatchError::Compression(_)
        | BatchError::Decompress(_)
        | BatchError::DecompressedTooLarge { .. }
        | BatchError::RecordTooLarge { .. }
        | BatchError::Record(_) => ErrorCode::InvalidRecord,
        BatchError::Magic(_) => ErrorCode::CorruptMessage,
    }
}

fn fmt_transaction(
    code: &ErrorCode,
    message: &Option<String>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    match message {
        Some(message) => f.write_str(message),
        None => write!(f, "the transaction cannot go on there: {code}"),
    }
}

fn fmt_partition(err: &partition::Error, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if err.is_no_room() { f.write_str("the partition's disk is full") } else { write!(f, "{err}") }
}

fn fmt_violations(faults: &[(i32, RecordFault)], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("schema validation has failed")?;
    for (index, fault) in faults.iter().take(RECORD_ERRORS_SHOWN) {
        // A reason may quote the payload, which must not begin a line of the log.
        let reason = fault.to_string().replace(char::is_control, " ");
        write!(f, "; record {index}: {reason}")?;
    }
    Ok(())
}
