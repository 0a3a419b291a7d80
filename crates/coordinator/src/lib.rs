//! Coordinators: state machines that store their state in a partition of an internal topic.
//!
//! ```text
//! request -> handle (decide) -> append -> replay -> high watermark -> response
//! ```
//!
//! A coordinator is a pure [`Machine`]. The broker runs each in the same loop, `sordini_coordinators::runtime`.
//!
//! - Durable state is changed only by *replay*, one record at a time, on every path: live, while a partition loads, and
//!   in tests. `handle` reads that state and returns the records that would change it.
//! - Transient state (waiting requests, session deadlines) is changed by `handle` and `tick`.
//! - Records are appended first and replayed afterwards, so a failed append changes nothing.
//! - The records of one decision are one batch, so all of them count or none. If the append fails, the waiting clients get an error.
//! - [`Effects::then`] updates transient state that depends on the append. It runs after the replay, or after the append has failed.
//! - A response is sent only after the high watermark has passed every record that the machine had replayed when it
//!   produced the response. A client therefore never sees state that a leader change could undo.

// A test measures how long a request takes.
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

/// A request that waits for its response. It gets exactly one.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(u64);

impl Ticket {
    pub fn new(number: u64) -> Self {
        Self(number)
    }

    /// The ticket's number, for use as a map key.
    pub fn number(&self) -> u64 {
        self.0
    }
}

/// An incarnation of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    pub fn new(id: i64, epoch: i16) -> Self {
        Self { id, epoch }
    }
}

/// The inputs from outside that a machine may use when it decides.
pub struct Env<'a> {
    /// Milliseconds since the Unix epoch, for timestamps in records.
    pub now: i64,
    /// Milliseconds on a monotonic clock, for deadlines. Correcting the wall clock by a minute expires no session.
    pub steady_now: i64,
    pub image: &'a Arc<ClusterImage>,
    pub config: &'a Config,
    /// More than this in keys and values cannot be appended at once.
    pub records_bytes_max: usize,
    /// Generates unique ids.
    pub new_id: &'a mut dyn FnMut() -> Uuid,
}

/// A machine's decision. State outside the log that depends on the append changes only afterwards, so a failed append
/// leaves nothing to undo.
#[derive(Debug)]
pub struct Effects<M: Machine> {
    /// Appended as one batch, all or nothing, and replayed in this order.
    pub append: Vec<M::Record>,
    /// In whose transaction the records are written, if in one: they count when it has committed.
    pub producer: Option<Producer>,
    /// Sent once these records and all earlier ones have committed. If the append fails, each ticket gets the error
    /// instead.
    pub responses: Vec<(Ticket, Outcome<M>)>,
    /// Runs after these records have been replayed, or after the append has failed.
    pub then: Option<Then<M>>,
    /// Started once these records and all earlier ones have committed; never if the append fails.
    pub tasks: Vec<M::Task>,
}

/// Runs after an append succeeds or fails, and updates state that is not in the log.
pub struct Then<M: Machine>(Box<Follow<M>>);

type Follow<M> =
    dyn FnOnce(&mut M, Result<(), ErrorCode>, &mut Env<'_>) -> Vec<(Ticket, Outcome<M>)>;

impl<M: Machine> Then<M> {
    /// `follow` receives the result of the append, and returns responses that are sent at once.
    pub(crate) fn new(
        follow: impl FnOnce(&mut M, Result<(), ErrorCode>, &mut Env<'_>) -> Vec<(Ticket, Outcome<M>)>
        + 'static,
    ) -> Self {
        Self(Box::new(follow))
    }

    pub fn run(
        self,
        machine: &mut M,
        written: Result<(), ErrorCode>,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, Outcome<M>)> {
        (self.0)(machine, written, env)
    }
}

impl<M: Machine> fmt::Debug for Then<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Then")
    }
}

/// A response or an error code. The API's handler knows where the code goes in its response.
pub type Outcome<M> = Result<<M as Machine>::Response, ErrorCode>;

impl<M: Machine> Default for Effects<M> {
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

impl<M: Machine> Effects<M> {
    /// Only this response.
    pub fn respond(ticket: Ticket, response: Outcome<M>) -> Self {
        Self { responses: vec![(ticket, response)], ..Self::default() }
    }

    /// These records, and this response once they have committed.
    pub fn append(records: Vec<M::Record>, ticket: Ticket, response: M::Response) -> Self {
        Self { append: records, responses: vec![(ticket, Ok(response))], ..Self::default() }
    }

    /// These effects, and this response once their records have committed.
    pub(crate) fn with_response(mut self, ticket: Ticket, response: M::Response) -> Self {
        self.responses.push((ticket, Ok(response)));
        self
    }

    /// Only these records.
    pub(crate) fn write(records: Vec<M::Record>) -> Self {
        Self { append: records, ..Self::default() }
    }

    /// These records, and `follow` if they could be appended. It returns responses that are sent immediately.
    pub(crate) fn write_then(
        records: Vec<M::Record>,
        follow: impl FnOnce(&mut M, &mut Env<'_>) -> Vec<(Ticket, Outcome<M>)> + 'static,
    ) -> Self {
        let then = Then::new(|machine, written, env| match written {
            Ok(()) => follow(machine, env),
            Err(_) => Vec::new(),
        });
        Self { then: Some(then), ..Self::write(records) }
    }
}

/// Where a record comes from that is replayed.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    pub offset: i64,
    /// The transaction it belongs to, and which is not over.
    pub producer: Option<Producer>,
}

/// A replicated state machine: one partition's share of a coordinator.
pub trait Machine: Sized + Send + 'static {
    type Request: Send + 'static;
    type Response: fmt::Debug + Send + 'static;
    type Record: fmt::Debug + Send;
    /// Something to be done outside, of whose end the machine hears by a request.
    type Task: fmt::Debug + Send;

    /// Key and value as Kafka writes them.
    ///
    /// # Errors
    /// If a string in it is too long to be written.
    fn encode(record: &Self::Record, out: &mut EncodedRecord) -> Result<(), EncodeError>;

    /// One record's key and value.
    #[cfg(test)]
    fn encoded(record: &Self::Record) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let mut out = EncodedRecord::default();
        Self::encode(record, &mut out)?;
        Ok(out.to_bytes())
    }

    /// How batches of records are compressed.
    fn compression(_config: &Config) -> Compression {
        Compression::None
    }

    /// `None` is a record of a later version of Kafka, which is passed over.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self::Record>, DecodeError>;

    /// Decides the effects of a request.
    fn handle(
        &mut self,
        ticket: Ticket,
        request: Self::Request,
        env: &mut Env<'_>,
    ) -> Effects<Self>;

    /// Applies one record.
    fn replay(&mut self, record: Self::Record, origin: Origin);

    /// Precedes [`Self::replay`], with the time at which the next records were written (ms since the epoch).
    fn set_record_timestamp(&mut self, _timestamp: i64) {}

    /// Ends a transaction: the records replayed for this producer take effect, or are discarded.
    fn end_transaction(&mut self, producer: Producer, commit: bool);

    /// All that was written has been replayed, and requests are about to come.
    fn loaded(&mut self, env: &mut Env<'_>) -> Effects<Self>;

    /// The cluster is another one now: topics have come, gone or grown.
    fn image_changed(&mut self, env: &mut Env<'_>);

    /// When [`Machine::tick`] wants to be called next, by [`Env::steady_now`].
    fn next_deadline(&self) -> Option<i64>;

    /// Does one thing whose time has come; `None` when there is none.
    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects<Self>>;

    /// These records could not be appended, and the requests that depended on them have failed. Updates state outside
    /// the log that [`Effects::then`] does not cover, and returns responses for other waiting requests. Any follow-up
    /// work is due at once ([`Machine::next_deadline`]).
    fn append_failed(
        &mut self,
        records: Vec<Self::Record>,
        code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, Outcome<Self>)>;
}
