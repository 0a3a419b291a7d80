//! Coordinators: state machines that store their state in a partition of an internal topic.
//!
//! ```text
//! request -> handle (decide) -> append -> replay -> high watermark -> response
//! ```
//!
//! A coordinator is a pure [`StateMachine`]. The broker runs each in the same loop, `sordini_coordinators::runtime`.
//!
//! - Durable state is changed only by *replay*, one record at a time, on every path: live, while a partition loads, and
//!   in tests. `handle` reads that state and returns the records that would change it.
//! - Transient state (waiting requests, session deadlines) is changed by `handle` and `tick`.
//! - Records are appended first and replayed afterwards, so a failed append changes nothing.
//! - The records of one decision are one batch, so either all of them take effect or none does. If the append fails, the waiting clients
//!   get an error.
//! - [`Effects::then`] updates transient state that depends on the append. It runs after the replay, or after the append has failed.
//! - A response is sent only after the high watermark has passed every record that the machine had replayed when it
//!   produced the response. A client therefore never sees state that a leader change could undo.

// The crate must not read a clock. Tests may, because one of them measures how long a request takes.
#![cfg_attr(test, allow(clippy::disallowed_types))]

pub mod batches;
mod deleted_topics;
pub mod group;
pub mod share;
pub mod timers;
pub mod transaction;

use std::{fmt, sync::Arc};

use bytes::Bytes;
use cluster::ClusterImage;
use config::Config;
use protocol::{
    compression::Compression,
    error::{DecodeError, ErrorCode},
    records::EncodedRecord,
    schema::EncodeError,
};
use uuid::Uuid;

/// The handle of a request that waits for its response. Each ticket gets exactly one response.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(u64);

impl Ticket {
    pub fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the ticket's number, for use as a map key.
    pub fn number(&self) -> u64 {
        self.0
    }
}

/// One incarnation of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerIdAndEpoch {
    pub id: i64,
    pub epoch: i16,
}

impl ProducerIdAndEpoch {
    pub fn new(id: i64, epoch: i16) -> Self {
        Self { id, epoch }
    }
}

/// The inputs from outside that a machine may use when it decides.
pub struct Env<'a> {
    /// The time in milliseconds since the Unix epoch, for timestamps in records.
    pub now: i64,
    /// The time in milliseconds on a monotonic clock, for deadlines. A correction of the wall clock therefore expires no session.
    pub steady_now: i64,
    pub image: &'a Arc<ClusterImage>,
    pub config: &'a Config,
    /// The limit on the total size of the keys and values in one append.
    pub records_bytes_max: usize,
    /// Generates unique ids.
    pub new_id: &'a mut dyn FnMut() -> Uuid,
}

/// A machine's decision. State outside the log that depends on the append changes only afterwards, so a failed append
/// leaves nothing to undo.
#[derive(Debug)]
pub struct Effects<M: StateMachine> {
    /// The records, which are appended as one batch and replayed in this order.
    pub append: Vec<M::Record>,
    /// The producer whose transaction the records belong to, if any. They then take effect only when that transaction commits.
    pub producer: Option<ProducerIdAndEpoch>,
    /// The responses, which are sent once these records and all earlier ones have committed. If the append fails, each ticket gets its
    /// error.
    pub responses: Vec<(Ticket, RequestResult<M>)>,
    /// The callback that runs after these records have been replayed, or after the append has failed.
    pub then: Option<AfterAppend<M>>,
    /// The tasks, which start after the append and never if it fails. A task that needs the records to be committed waits for that.
    pub tasks: Vec<M::Task>,
}

/// A callback that runs after an append succeeds or fails, and updates state that is not in the log.
#[derive(derive_more::Debug)]
#[debug("AfterAppend")]
pub struct AfterAppend<M: StateMachine>(Box<AfterAppendFn<M>>);

type AfterAppendFn<M> =
    dyn FnOnce(&mut M, Result<(), ErrorCode>, &mut Env<'_>) -> Vec<(Ticket, RequestResult<M>)>;

impl<M: StateMachine> AfterAppend<M> {
    /// `follow` receives the result of the append, and returns responses that are sent at once.
    pub(crate) fn new(
        follow: impl FnOnce(
            &mut M,
            Result<(), ErrorCode>,
            &mut Env<'_>,
        ) -> Vec<(Ticket, RequestResult<M>)>
        + 'static,
    ) -> Self {
        Self(Box::new(follow))
    }

    pub fn run(
        self,
        machine: &mut M,
        written: Result<(), ErrorCode>,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<M>)> {
        (self.0)(machine, written, env)
    }
}

/// A response or an error code. The API's handler knows where the code goes in its response.
pub type RequestResult<M> = Result<<M as StateMachine>::Response, ErrorCode>;

impl<M: StateMachine> Default for Effects<M> {
    fn default() -> Self {
        Self {
            append: Vec::new(),
            producer: None,
            responses: Vec::new(),
            then: None,
            tasks: Vec::new(),
        }
    }
}

impl<M: StateMachine> Effects<M> {
    /// Sends one response, and writes nothing.
    pub fn respond(ticket: Ticket, response: RequestResult<M>) -> Self {
        Self { responses: vec![(ticket, response)], ..Self::default() }
    }

    /// Appends the records, and sends the response once they have committed.
    pub fn append(records: Vec<M::Record>, ticket: Ticket, response: M::Response) -> Self {
        Self { append: records, responses: vec![(ticket, Ok(response))], ..Self::default() }
    }

    /// Adds a response that is sent once the records have committed.
    pub(crate) fn with_response(mut self, ticket: Ticket, response: M::Response) -> Self {
        self.responses.push((ticket, Ok(response)));
        self
    }

    /// Appends the records, and sends no response.
    pub(crate) fn write(records: Vec<M::Record>) -> Self {
        Self { append: records, ..Self::default() }
    }

    /// Appends the records, and calls `follow` if that succeeds. `follow` returns further responses.
    pub(crate) fn write_then(
        records: Vec<M::Record>,
        follow: impl FnOnce(&mut M, &mut Env<'_>) -> Vec<(Ticket, RequestResult<M>)> + 'static,
    ) -> Self {
        let then = AfterAppend::new(|machine, written, env| match written {
            Ok(()) => follow(machine, env),
            Err(_) => Vec::new(),
        });
        Self { then: Some(then), ..Self::write(records) }
    }
}

/// The position and the transaction of a record that is replayed.
#[derive(Debug, Clone, Copy)]
pub struct RecordOrigin {
    pub offset: i64,
    /// The producer of the record, if the record belongs to a transaction. Its marker follows later.
    pub producer: Option<ProducerIdAndEpoch>,
}

/// A replicated state machine that holds a coordinator's state for one partition of its topic.
pub trait StateMachine: Sized + Send + 'static {
    type Request: Send + 'static;
    type Response: fmt::Debug + Send + 'static;
    type Record: fmt::Debug + Send;
    /// Work that the runtime does outside the machine. Its result, if it has one, comes back as a request.
    type Task: fmt::Debug + Send;

    /// Encodes the record's key and value as Apache Kafka writes them. Fails if a string is too long for the format.
    fn encode(record: &Self::Record, out: &mut EncodedRecord) -> Result<(), EncodeError>;

    /// Returns the record's key and value.
    #[cfg(test)]
    fn encoded(record: &Self::Record) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let mut out = EncodedRecord::default();
        Self::encode(record, &mut out)?;
        Ok(out.to_bytes())
    }

    /// Returns the codec for this machine's batches.
    fn compression(_config: &Config) -> Compression {
        Compression::None
    }

    /// Decodes a record. Returns `None` for a record type of a later version of Kafka, which is skipped.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;

    /// Decides the effects of a request.
    fn handle(
        &mut self,
        ticket: Ticket,
        request: Self::Request,
        env: &mut Env<'_>,
    ) -> Effects<Self>;

    /// Applies one record.
    fn replay(&mut self, record: Self::Record, origin: RecordOrigin);

    /// Tells the machine when the records that it replays next were written, in milliseconds since the epoch.
    fn set_record_timestamp(&mut self, _timestamp: i64) {}

    /// Ends a transaction: the records replayed for this producer take effect, or are discarded.
    fn end_transaction(&mut self, _producer: ProducerIdAndEpoch, _commit: bool) {}

    /// Runs once, after the whole log has been replayed and before the first request.
    fn loaded(&mut self, env: &mut Env<'_>) -> Effects<Self>;

    /// Runs when the cluster image has changed. Topics may have been created, deleted or given more partitions.
    fn image_changed(&mut self, _env: &mut Env<'_>) {}

    /// Returns the time at which [`StateMachine::tick`] must next be called, on the clock of [`Env::steady_now`].
    fn next_deadline(&self) -> Option<i64>;

    /// Handles one deadline that has passed. Returns `None` if none has.
    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects<Self>>;

    /// Runs after the append of these records has failed. Updates the transient state that [`Effects::then`] does not cover, and returns
    /// the responses for other waiting requests. Further work is scheduled through [`StateMachine::next_deadline`].
    fn append_failed(
        &mut self,
        _records: Vec<Self::Record>,
        _code: ErrorCode,
        _env: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<Self>)> {
        Vec::new()
    }
}
