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

use host::{process::workers::block_in_place, request::Error};
use network::run_queue::yield_if_due;
use protocol::{
    error::ErrorCode, memory, record::RecordView, schema_validation::Validation, validate::Inspect,
};
use registry::validation::{CheckEffort, RecordFault, RecordValidator};
use replication::{
    admission::{self, AdmittedBatch, BatchRefusal, DecompressionBudget},
    partition::{Error as PartitionError, Partition},
};
use schemas::{RegistrySnapshot, is_contract};
use tokio::sync::Semaphore;

use super::ResolvedRequest;
use crate::broker::Broker;

/// The validation of a batch stops after this many invalid records. Each reason may take a kilobyte of the response.
const INVALID_RECORDS_MAX: usize = 100;

/// The time limit for the schema validation of a request in the first pass. Its cost depends on the schemas, so no count of bytes bounds
/// it.
const QUICK_PASS_TIMEOUT: Duration = Duration::from_millis(5);

/// The time limit for the schema validation of a request's topic on a blocking thread, for which other requests may be waiting.
const BLOCKING_PASS_TIMEOUT: Duration = Duration::from_secs(10);

/// A first pass that recompresses yields after this time.
const RECOMPRESSION_TIME_SLICE: Duration = Duration::from_millis(1);

/// Reading the clock costs more than checking a schema id, so the first pass reads it once for this many records.
const RECORDS_PER_CLOCK_READ: i32 = 16;

/// Limits how many requests validate large batches at a time, in topics without schema validation. Topics with schema validation have their
/// own queue, so they do not delay these requests.
static DECOMPRESSION_PERMITS: LazyLock<Semaphore> = LazyLock::new(permits_for_half_of_the_cpus);

/// A request's view of the schema registry.
pub(super) enum RegistryView {
    /// The request uses the broker's state, which may be stale.
    Local,
    /// The broker's state lacks the schema of a record.
    Behind,
    /// The broker has caught up with the registry's log for this request.
    CaughtUp(Arc<RegistrySnapshot>),
    /// Catching up has failed.
    Unavailable(ErrorCode),
}

/// One pass over the batches that are not validated yet.
struct ValidationPass<'a> {
    broker: &'a Broker,
    registry_view: &'a mut RegistryView,
    effort: CheckEffort,
    /// The deadline of schema validation. The first batch that needs it sets it, so a request without such a batch never reads the clock.
    deadline: Option<Instant>,
}

/// The results of checking the records of one batch.
struct SchemaCheck<'a> {
    validator: RecordValidator<'a>,
    deadline: Instant,
    effort: CheckEffort,
    next_index: i32,
    /// The invalid records, each with its index in the batch.
    faults: Vec<(i32, RecordFault)>,
    /// Some records were left unchecked for lack of time.
    is_incomplete: bool,
}

impl ResolvedRequest {
    /// Validates the batches that are cheap enough for the connection's task. Returns whether all batches are done.
    pub(super) fn validate_quickly(&mut self, broker: &Broker) -> bool {
        self.validate(broker, CheckEffort::Quick, |_| true)
    }

    /// Validates the batches that [`Self::validate_quickly`] has skipped.
    pub(super) async fn validate_remaining(&mut self, broker: &Broker) {
        let registry = &broker.services.registry;
        // The loop always ends. An unlimited pass skips a batch only if the registry view is `Behind`, which happens at most once. A pass
        // that yields has validated a batch.
        loop {
            if let RegistryView::Behind = self.registry_view {
                let caught_up = registry.catch_up().await;
                self.registry_view =
                    caught_up.map_or_else(RegistryView::Unavailable, RegistryView::CaughtUp);
                self.validate_quickly(broker);
            }
            if self.has_yielded {
                yield_if_due().await;
                self.validate_quickly(broker);
                continue;
            }
            let Some(first_partition) = self.first_unvalidated() else {
                return;
            };
            let has_schemas = |partition: &Partition| partition.rules().schema_validation.is_on();
            if has_schemas(&first_partition) {
                let topic = &first_partition.name().topic;
                let _permit = registry.validating.take(topic).await;
                block_in_place(|| {
                    self.validate(broker, CheckEffort::Unlimited, |partition| {
                        partition.name().topic == *topic
                    })
                });
            } else {
                // `acquire` fails only on a closed semaphore, and this one is never closed.
                let _permit = DECOMPRESSION_PERMITS.acquire().await;
                block_in_place(|| {
                    self.validate(broker, CheckEffort::Unlimited, |partition| {
                        !has_schemas(partition)
                    })
                });
            }
        }
    }

    /// The partition of the first batch that is not validated yet.
    fn first_unvalidated(&mut self) -> Option<Arc<Partition>> {
        self.batches_mut().find_map(|batch| match (&batch.target, &batch.validated) {
            (Ok((partition, _)), None) => Some(Arc::clone(partition)),
            _ => None,
        })
    }

    /// Runs one pass over the batches of the partitions that `should_validate` selects. Returns whether all of them are done.
    fn validate(
        &mut self,
        broker: &Broker,
        effort: CheckEffort,
        should_validate: impl Fn(&Partition) -> bool,
    ) -> bool {
        let mut decompression_budget = DecompressionBudget::default();
        let mut pass = ValidationPass {
            broker,
            registry_view: &mut self.registry_view,
            effort,
            deadline: None,
        };
        let mut is_done = true;
        let mut recompression_start = None;
        let mut should_yield = false;
        self.has_yielded = false;
        for batch in self.topics.iter_mut().flat_map(|topic| &mut topic.batches) {
            let (Ok((partition, _)), None) = (&batch.target, &batch.validated) else {
                continue;
            };
            if !should_validate(partition) {
                continue;
            }
            // The pass does not yield after a skipped batch, because each further pass would try that batch again.
            if should_yield && is_done {
                self.has_yielded = true;
                return false;
            }
            let records = batch.records.clone();
            let rules = partition.rules();
            if effort == CheckEffort::Quick && rules.compression.is_some() {
                recompression_start.get_or_insert_with(Instant::now);
            }
            let admit = |inspect: Option<Inspect<'_>>| match effort {
                CheckEffort::Quick => {
                    decompression_budget.admit_inspecting(records, &rules, self.now_ms, inspect)
                }
                CheckEffort::Unlimited => {
                    Some(admission::admit_inspecting(records, &rules, self.now_ms, inspect))
                }
            };
            batch.validated = if rules.schema_validation.is_on() {
                pass.validate_schemas(&partition.name().topic, rules.schema_validation, admit)
            } else {
                admit(None).map(|validated| validated.map_err(admission_error))
            };
            is_done &= batch.validated.is_some();
            should_yield = matches!(&batch.validated, Some(Ok(admitted)) if admitted.recompressed_records().is_some())
                && recompression_start
                    .is_some_and(|start| RECOMPRESSION_TIME_SLICE <= start.elapsed());
        }
        is_done
    }
}

impl ValidationPass<'_> {
    /// Validates a batch of a topic with schema validation. `None` leaves the batch to a later pass.
    fn validate_schemas(
        &mut self,
        topic: &str,
        validation: Validation,
        admit: impl FnOnce(Option<Inspect<'_>>) -> Option<Result<AdmittedBatch, BatchRefusal>>,
    ) -> Option<Result<AdmittedBatch, Error>> {
        let timeout = match self.effort {
            CheckEffort::Quick => QUICK_PASS_TIMEOUT,
            CheckEffort::Unlimited => BLOCKING_PASS_TIMEOUT,
        };
        let now = Instant::now();
        let deadline = *self.deadline.get_or_insert(now + timeout);
        if deadline < now {
            return (self.effort == CheckEffort::Unlimited)
                .then_some(Err(Error::ValidationTimedOut));
        }
        let local_state = self.broker.services.registry.state();
        let state = match &*self.registry_view {
            RegistryView::CaughtUp(state) => state,
            RegistryView::Local | RegistryView::Unavailable(_) => &*local_state,
            // The batch is left to the pass that follows when the broker has caught up with the registry.
            RegistryView::Behind => return None,
        };
        let is_contract =
            |part| is_contract(self.broker.fixed_config(), &self.broker.image(), topic, part);
        let mut schema_check = SchemaCheck {
            validator: RecordValidator::new(state, topic, validation, self.effort)
                .with_contracts(is_contract),
            deadline,
            effort: self.effort,
            next_index: 0,
            faults: Vec::new(),
            is_incomplete: false,
        };
        let admitted = match admit(Some(&mut |record| schema_check.check(record)))? {
            Ok(admitted) => admitted,
            Err(refusal) => return Some(Err(admission_error(refusal))),
        };
        let SchemaCheck { faults, is_incomplete, .. } = schema_check;

        if faults.iter().any(|(_, fault)| matches!(fault, RecordFault::Unregistered(..))) {
            match *self.registry_view {
                RegistryView::CaughtUp(_) => (),
                RegistryView::Unavailable(code) => {
                    return Some(Err(Error::RegistryUnavailable(code)));
                }
                RegistryView::Local | RegistryView::Behind => {
                    *self.registry_view = RegistryView::Behind;
                    return None;
                }
            }
        }
        if is_incomplete && self.effort == CheckEffort::Quick {
            None
        } else if !faults.is_empty() {
            Some(Err(Error::SchemaViolations(faults)))
        } else if is_incomplete {
            Some(Err(Error::ValidationTimedOut))
        } else {
            Some(Ok(admitted))
        }
    }
}

impl SchemaCheck<'_> {
    fn check(&mut self, record: &RecordView<'_>) {
        let index = self.next_index;
        self.next_index += 1;
        if self.is_incomplete || self.faults.len() == INVALID_RECORDS_MAX {
            return;
        }
        let reads_clock =
            self.effort == CheckEffort::Unlimited || self.next_index % RECORDS_PER_CLOCK_READ == 0;
        if reads_clock && self.deadline < Instant::now() {
            self.is_incomplete = true;
            return;
        }
        match self.validator.check(record) {
            Ok(()) => (),
            Err(RecordFault::Costly) => self.is_incomplete = true,
            Err(fault) => self.faults.push((index, fault)),
        }
    }
}

fn permits_for_half_of_the_cpus() -> Semaphore {
    let cpus = thread::available_parallelism().map_or(1, NonZero::get);
    // The count shrinks with the memory limit: each validation may fill a decompressor's window, and a small container may see many CPUs.
    Semaphore::new(memory::scaled(cpus.div_ceil(2)))
}

fn admission_error(refusal: BatchRefusal) -> Error {
    Error::Partition(PartitionError::Refused(refusal))
}
