//! The validation of a request's batches before the append: the format, the topic's rules, and the records' schemas.
//!
//! - A first pass runs on the connection's task, and skips every batch that would delay other connections: a few kilobytes may decompress
//!   to gigabytes, and a schema or a payload may be costly. Those batches are validated on a blocking thread, a few requests at a time,
//!   and one topic after the other, so that a topic with costly records delays only its own requests.
//! - Compression takes ten times as long as decompression. A pass that recompresses therefore yields between batches.
//! - A producer may have registered its schema on another node a moment ago. A record is therefore refused for an unregistered
//!   schema only after the broker has caught up with the registry's log, once for the request.

use std::{
    num::NonZero,
    sync::{Arc, LazyLock},
    thread,
    time::{Duration, Instant},
};

use network::run_queue::yield_if_due;
use protocol::{
    error::ErrorCode, memory, record::View, schema_validation::Validation, validate::Inspect,
};
use registry::validation::{Effort, Fault, Validator};
use replication::{
    admission::{self, Admitted, Quick, Refusal},
    partition::{Error as PartitionError, Partition},
};
use tokio::sync::Semaphore;

use super::Request;
use crate::{
    broker::Broker,
    process::workers::block_in_place,
    request::Error,
    services::registry::{Snapshot, is_contract},
};

/// The validation of a batch stops after this many invalid records. Each reason may take a kilobyte of the response.
const INVALID_RECORDS_MAX: usize = 100;

/// The time for the schema validation of a request in the first pass. Its cost depends on the schemas, so no count of bytes bounds it.
const QUICK_TIMEOUT: Duration = Duration::from_millis(5);

/// The time for the schema validation of a request's topic on a blocking thread, for which other requests may be waiting.
const SLOW_TIMEOUT: Duration = Duration::from_secs(10);

/// A first pass that recompresses yields after this time.
const RECOMPRESSION_TURN: Duration = Duration::from_millis(1);

/// Reading the clock costs more than checking a schema id, so the first pass reads it once for this many records.
const RECORDS_PER_CLOCK_READ: i32 = 16;

/// The permits for large batches of topics without schema validation, which so do not wait for those with it.
static DECOMPRESSING: LazyLock<Semaphore> = LazyLock::new(half_of_the_cpus);

/// A request's view of the schema registry.
pub(super) enum Schemas {
    /// The broker's state, which may be old.
    Local,
    /// The broker's state lacks the schema of a record.
    Behind,
    CaughtUp(Arc<Snapshot>),
    /// Catching up has failed.
    Unavailable(ErrorCode),
}

/// One pass over the batches that are not validated yet.
struct Pass<'a> {
    broker: &'a Broker,
    schemas: &'a mut Schemas,
    effort: Effort,
    /// The deadline of schema validation. The first batch that needs it sets it, so other requests never read the clock.
    deadline: Option<Instant>,
}

/// The results of checking the records of one batch.
struct Inspection<'a> {
    validator: Validator<'a>,
    deadline: Instant,
    effort: Effort,
    next_index: i32,
    /// The invalid records, each with its index in the batch.
    faults: Vec<(i32, Fault)>,
    /// Some records were left unchecked for lack of time.
    is_incomplete: bool,
}

impl Request {
    /// Validates the batches that are cheap enough for the connection's task. Returns whether all batches are done.
    pub(super) fn validate_quickly(&mut self, broker: &Broker) -> bool {
        self.validate(broker, Effort::Quick, |_| true)
    }

    /// Validates the batches that [`Self::validate_quickly`] has skipped.
    pub(super) async fn validate_slowly(&mut self, broker: &Broker) {
        let registry = &broker.services.registry;
        // The loop ends: an unlimited pass skips a batch only if the schemas are behind, which happens at most once. A pass
        // that yields has validated a batch.
        loop {
            if let Schemas::Behind = self.schemas {
                let caught_up = registry.catch_up().await;
                self.schemas = caught_up.map_or_else(Schemas::Unavailable, Schemas::CaughtUp);
                self.validate_quickly(broker);
            }
            if self.has_yielded {
                yield_if_due().await;
                self.validate_quickly(broker);
                continue;
            }
            let Some(first) = self.first_skipped() else {
                return;
            };
            let has_schemas = |it: &Partition| it.rules().schema_validation.is_on();
            if has_schemas(&first) {
                let topic = &first.name().topic;
                let _turn = registry.validating.take(topic).await;
                block_in_place(|| {
                    self.validate(broker, Effort::Unlimited, |it| it.name().topic == *topic)
                });
            } else {
                // `acquire` fails only on a closed semaphore, and this one is never closed.
                let _permit = DECOMPRESSING.acquire().await;
                block_in_place(|| self.validate(broker, Effort::Unlimited, |it| !has_schemas(it)));
            }
        }
    }

    /// The partition of the first batch that is not validated yet.
    fn first_skipped(&mut self) -> Option<Arc<Partition>> {
        self.batches().find_map(|batch| match (&batch.target, &batch.validated) {
            (Ok((partition, _)), None) => Some(Arc::clone(partition)),
            _ => None,
        })
    }

    /// Returns whether the batches of the wanted partitions are done.
    fn validate(
        &mut self,
        broker: &Broker,
        effort: Effort,
        is_wanted: impl Fn(&Partition) -> bool,
    ) -> bool {
        let mut quick = Quick::default();
        let now = self.now;
        let mut pass = Pass { broker, schemas: &mut self.schemas, effort, deadline: None };
        let mut is_done = true;
        let mut began = None;
        let mut is_due = false;
        self.has_yielded = false;
        for batch in self.topics.iter_mut().flat_map(|topic| &mut topic.batches) {
            let (Ok((partition, _)), None) = (&batch.target, &batch.validated) else {
                continue;
            };
            if !is_wanted(partition) {
                continue;
            }
            // Not after a skipped batch, which each further pass would try again.
            if is_due && is_done {
                self.has_yielded = true;
                return false;
            }
            let records = batch.records.clone();
            let rules = partition.rules();
            if effort == Effort::Quick && rules.compression.is_some() {
                began.get_or_insert_with(Instant::now);
            }
            let admit = |inspect: Option<Inspect<'_>>| match effort {
                Effort::Quick => quick.admit_inspecting(records, &rules, now, inspect),
                Effort::Unlimited => {
                    Some(admission::admit_inspecting(records, &rules, now, inspect))
                }
            };
            batch.validated = if rules.schema_validation.is_on() {
                pass.validate_schemas(&partition.name().topic, rules.schema_validation, admit)
            } else {
                admit(None).map(|validated| validated.map_err(admission_error))
            };
            is_done &= batch.validated.is_some();
            is_due = matches!(&batch.validated, Some(Ok(it)) if it.recompressed_records().is_some())
                && began.is_some_and(|it| RECOMPRESSION_TURN <= it.elapsed());
        }
        is_done
    }
}

impl Pass<'_> {
    /// Validates a batch of a topic with schema validation. `None` leaves the batch to a later pass.
    fn validate_schemas(
        &mut self,
        topic: &str,
        validation: Validation,
        admit: impl FnOnce(Option<Inspect<'_>>) -> Option<Result<Admitted, Refusal>>,
    ) -> Option<Result<Admitted, Error>> {
        let timeout = match self.effort {
            Effort::Quick => QUICK_TIMEOUT,
            Effort::Unlimited => SLOW_TIMEOUT,
        };
        let now = Instant::now();
        let deadline = *self.deadline.get_or_insert(now + timeout);
        if deadline < now {
            return (self.effort == Effort::Unlimited).then_some(Err(Error::ValidationTimedOut));
        }
        let local = self.broker.services.registry.state();
        let state = match &*self.schemas {
            Schemas::CaughtUp(state) => state,
            Schemas::Local | Schemas::Unavailable(_) => &*local,
            // Another pass follows in any case.
            Schemas::Behind => return None,
        };
        let is_contract =
            |part| is_contract(self.broker.fixed_config(), &self.broker.image(), topic, part);
        let mut inspection = Inspection {
            validator: Validator::new(state, topic, validation, self.effort)
                .with_contracts(is_contract),
            deadline,
            effort: self.effort,
            next_index: 0,
            faults: Vec::new(),
            is_incomplete: false,
        };
        let admitted = match admit(Some(&mut |record| inspection.check(record)))? {
            Ok(admitted) => admitted,
            Err(refusal) => return Some(Err(admission_error(refusal))),
        };
        let Inspection { faults, is_incomplete, .. } = inspection;

        if faults.iter().any(|(_, fault)| matches!(fault, Fault::Unregistered(..))) {
            match *self.schemas {
                Schemas::CaughtUp(_) => (),
                Schemas::Unavailable(code) => return Some(Err(Error::RegistryUnavailable(code))),
                Schemas::Local | Schemas::Behind => {
                    *self.schemas = Schemas::Behind;
                    return None;
                }
            }
        }
        match (is_incomplete, faults.is_empty()) {
            (true, _) if self.effort == Effort::Quick => None,
            (_, false) => Some(Err(Error::SchemaViolations(faults))),
            (true, true) => Some(Err(Error::ValidationTimedOut)),
            (false, true) => Some(Ok(admitted)),
        }
    }
}

impl Inspection<'_> {
    fn check(&mut self, record: &View<'_>) {
        let index = self.next_index;
        self.next_index += 1;
        if self.is_incomplete || self.faults.len() == INVALID_RECORDS_MAX {
            return;
        }
        let is_due =
            self.effort == Effort::Unlimited || self.next_index % RECORDS_PER_CLOCK_READ == 0;
        if is_due && self.deadline < Instant::now() {
            self.is_incomplete = true;
            return;
        }
        match self.validator.check(record) {
            Ok(()) => (),
            Err(Fault::Costly) => self.is_incomplete = true,
            Err(fault) => self.faults.push((index, fault)),
        }
    }
}

fn half_of_the_cpus() -> Semaphore {
    let cpus = thread::available_parallelism().map_or(1, NonZero::get);
    // Each may fill a decompressor's window, and a small container may see many CPUs.
    Semaphore::new(memory::scaled(cpus.div_ceil(2)))
}

fn admission_error(refusal: Refusal) -> Error {
    Error::Partition(PartitionError::Refused(refusal))
}
