//! The transaction coordinator: the state machine of one partition of `__transaction_state`.
//!
//! - [`state`] is one transactional id. This file holds the map of ids and the deadlines, and routes requests.
//! - A record decides how a transaction ends. `sordini_coordinators::markers` then writes a marker to each of
//!   its partitions, and a second record completes it. A decision made before a crash is carried out after it.
//! - `sordini_coordinators::verification` checks for a transactional write that its partition is in the transaction.
//!
//! The end of a transaction has three steps:
//!
//! 1. A `Prepare` record stores the outcome.
//! 2. When it has committed, the runtime starts the task that writes the markers. A marker for a partition of `__consumer_offsets` goes
//!    through the group coordinator, so that the transaction's offsets count at the same moment.
//! 3. The machine writes `Complete`. A machine that loads a `Prepare` without it starts the task again.
//!
//! Epoch 32767 is reserved for fencing the producer that has epoch 32766. No producer receives it, because nothing could fence its
//! holder. If an abort reaches this epoch, the task gets a new producer id before it reports that the markers are written.
//!
//! `model` tests all of this without IO, and `tests/crashes` with the real program.

#[cfg(test)]
mod model;
pub mod outcomes;
mod record;
pub mod request;
pub mod state;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        ProducerId, TransactionalId,
        describe_transactions_response::{TopicData, TransactionState as Described},
        list_transactions_response::TransactionState as Listed,
    },
    protocol::StrBytes,
};
use protocol::{
    error::{DecodeError, ErrorCode},
    records::{EncodedRecord, transaction::TransactionRecord},
    schema::EncodeError,
};
use tracing::info;

use self::{
    request::{TxnFilter, TxnRequest, TxnResponse},
    state::{RecentAborts, Transaction, TxnPartitions, TxnState, TxnStatus, TxnTransition},
};
use crate::{
    Env, ProducerIdAndEpoch, RecordOrigin, RequestResult, StateMachine, Ticket, timers::Timers,
};

pub type Effects = crate::Effects<TransactionCoordinator>;

/// The delay before a failed write is retried.
const RETRY_MS: i64 = 1000;

/// The most transactional ids that one batch deletes.
const FORGOTTEN_MAX: usize = 1000;

/// The transactional ids of one partition of `__transaction_state`.
#[derive(Debug, Default)]
pub struct TransactionCoordinator {
    /// The map is ordered, so that loading and expiry start their work in the same order each time.
    transactions: BTreeMap<Arc<str>, Transaction>,
    timers: Timers<TxnTimer>,
    /// The steady clock minus the wall clock (ms). Records have wall-clock times, and deadlines use the steady clock.
    clock_offset: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum TxnTimer {
    /// Deletes the transactional ids that have been idle for too long.
    Forget,
    /// Aborts a transaction that has timed out.
    Abort(Arc<str>),
}

/// The task that writes the marker of an ended transaction to each of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteMarkers {
    pub transactional_id: Arc<str>,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    pub partitions: TxnPartitions,
    pub transaction_version: i16,
}

impl StateMachine for TransactionCoordinator {
    type Request = TxnRequest;
    type Response = TxnResponse;
    type Record = TransactionRecord;
    type Task = WriteMarkers;

    fn encode(record: &TransactionRecord, out: &mut EncodedRecord) -> Result<(), EncodeError> {
        record.encode(record.latest_version(), out)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<TransactionRecord>, DecodeError> {
        Ok(match TransactionRecord::decode(key, value)? {
            TransactionRecord::Unknown(_) => None,
            record => Some(record),
        })
    }

    fn handle(&mut self, ticket: Ticket, request: TxnRequest, env: &mut Env<'_>) -> Effects {
        self.clock_offset = env.steady_now - env.now;
        match self.decide(request, env) {
            Ok((effects, response)) => Effects { responses: vec![(ticket, response)], ..effects },
            Err(code) => Effects::respond(ticket, Err(code)),
        }
    }

    fn replay(&mut self, record: TransactionRecord, _origin: RecordOrigin) {
        let TransactionRecord::TransactionLog { key, value } = record else {
            return;
        };
        let Some(value) = value else {
            let id: Arc<str> = Arc::from(key.transactional_id);
            self.transactions.remove(&id);
            self.timers.cancel(&TxnTimer::Abort(id));
            return;
        };
        let Some(state) = record::state(value) else {
            return;
        };
        let transactional_id = match self.transactions.get_key_value(&*key.transactional_id) {
            Some((known, _)) => Arc::clone(known),
            None => Arc::from(key.transactional_id),
        };
        self.set_deadline(&transactional_id, &state);
        match self.transactions.get_mut(&transactional_id) {
            Some(known) => known.replay(state),
            None => {
                self.transactions.insert(transactional_id, Transaction::new(state));
            }
        }
    }

    fn loaded(&mut self, env: &mut Env<'_>) -> Effects {
        let check_interval = env.config.transactions.remove_expired_interval_ms;
        self.timers.set(TxnTimer::Forget, env.steady_now + check_interval);
        self.clock_offset = env.steady_now - env.now;
        for (transactional_id, known) in &self.transactions {
            if let Some(deadline) = deadline(known.state(), self.clock_offset) {
                let timer = TxnTimer::Abort(Arc::clone(transactional_id));
                self.timers.set(timer, deadline);
            }
        }
        let prepared =
            self.transactions.iter().filter(|(_, known)| known.state().status.is_prepared());
        let tasks = prepared.map(|(id, known)| write_markers(id, known.state()));
        Effects { tasks: tasks.collect(), ..Effects::default() }
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next()
    }

    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects> {
        self.clock_offset = env.steady_now - env.now;
        Some(match self.timers.pop(env.steady_now)? {
            TxnTimer::Forget => self.forget_idle(env),
            TxnTimer::Abort(transactional_id) => match self.transactions.get(&transactional_id) {
                Some(known) if known.state().status == TxnStatus::Ongoing => {
                    let aborted = known.fenced(env.now);
                    known.state().assert_transition(&aborted);
                    let (append, tasks) = prepare(&transactional_id, &aborted, env.now);
                    let (producer, timeout_ms) = (known.state().producer, aborted.timeout_ms);
                    // The abort is logged only after its record is written, because a failed append is retried.
                    let then = move |this: &mut Self, env: &mut Env<'_>| {
                        if let Some(known) = this.transactions.get_mut(&transactional_id) {
                            known.aborts.timed_out_ms = env.now;
                        }
                        info!(
                            ?transactional_id,
                            producer_id = producer.id,
                            producer_epoch = producer.epoch,
                            timeout_ms,
                            "a transaction timed out; aborting it and fencing its producer"
                        );
                        Vec::new()
                    };
                    Effects { tasks, ..Effects::write_then(append, then) }
                }
                _ => Effects::default(),
            },
        })
    }

    fn append_failed(
        &mut self,
        records: Vec<TransactionRecord>,
        _code: ErrorCode,
        env: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<Self>)> {
        for record in records {
            let TransactionRecord::TransactionLog { key, .. } = record else {
                continue;
            };
            let Some((id, known)) = self.transactions.get_key_value(&*key.transactional_id) else {
                continue;
            };
            // The abort timer is set again, because the failed record may have been the abort for which it has already fired.
            let timer = TxnTimer::Abort(Arc::clone(id));
            if known.state().status == TxnStatus::Ongoing && self.timers.get(&timer).is_none() {
                self.timers.set(timer, env.steady_now + RETRY_MS);
            }
        }
        Vec::new()
    }
}

/// The effects of a request and its response, or the code that refuses it without any effect.
type TxnDecision = Result<(Effects, RequestResult<TransactionCoordinator>), ErrorCode>;

impl TransactionCoordinator {
    fn set_deadline(&mut self, transactional_id: &Arc<str>, state: &TxnState) {
        let timer = TxnTimer::Abort(Arc::clone(transactional_id));
        match deadline(state, self.clock_offset) {
            Some(deadline) => self.timers.set(timer, deadline),
            None => self.timers.cancel(&timer),
        }
    }

    fn find(&self, transactional_id: &str) -> Result<&Transaction, ErrorCode> {
        self.transactions.get(transactional_id).ok_or(ErrorCode::InvalidProducerIdMapping)
    }

    fn decide(&mut self, request: TxnRequest, env: &Env<'_>) -> TxnDecision {
        let response = match request {
            TxnRequest::Init { transactional_id: id, expected, timeout_ms, new_id } => {
                let next = self.init(&id, expected, timeout_ms, new_id, env)?;
                return self.carry_out(&id, next, env, |state| match state.status {
                    TxnStatus::Empty => Ok(TxnResponse::Producer(state.producer)),
                    _ => Err(ErrorCode::ConcurrentTransactions),
                });
            }
            TxnRequest::Add { transactional_id: id, producer, partitions, client_version } => {
                let next = self.find(&id)?.add(producer, &partitions, client_version, env.now)?;
                return self.carry_out(&id, next, env, |_| Ok(TxnResponse::Done));
            }
            TxnRequest::End { transactional_id: id, producer, commit, bumps, new_id } => {
                let next = match bumps {
                    true => self.find(&id)?.end_and_bump(producer, commit, new_id, env.now)?,
                    false => self.find(&id)?.end(producer, commit, env.now)?,
                };
                return self.carry_out(&id, next, env, |state| {
                    Ok(TxnResponse::Producer(state.producer_afterwards()))
                });
            }
            TxnRequest::MarkersWritten { transactional_id: id, producer, new_id } => {
                let next = self.markers_written(&id, producer, new_id, env)?;
                return self.carry_out(&id, next, env, |_| Ok(TxnResponse::Done));
            }
            TxnRequest::Verify { transactional_id: id, producer, partitions } => {
                self.verify(&id, producer, partitions)?
            }
            TxnRequest::Describe(id) => TxnResponse::Described(Box::new(self.describe(&id)?)),
            TxnRequest::List(filter) => TxnResponse::Listed(self.list(&filter, env)),
        };
        Ok((Effects::default(), Ok(response)))
    }

    fn init(
        &mut self,
        transactional_id: &str,
        expected: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        new_id: Option<i64>,
        env: &Env<'_>,
    ) -> Result<TxnTransition, ErrorCode> {
        let Some(known) = self.transactions.get_mut(transactional_id) else {
            // The id is unknown, so the producer id and epoch that the client claims cannot be checked and are ignored.
            let state = new_id.map(|id| TxnState::fresh(id, timeout_ms, env.now));
            return Ok(state.map_or(TxnTransition::NeedsId, TxnTransition::Write));
        };
        let next = known.init(expected, timeout_ms, new_id, env.now)?;
        if let (TxnTransition::Write(state), Some(expected)) = (&next, expected)
            && state.status == TxnStatus::Empty
        {
            known.remember(state.producer, expected.epoch);
        }
        Ok(next)
    }

    /// Returns the effects of a transition. `response_of` builds the response from the resulting state.
    fn carry_out(
        &self,
        transactional_id: &Arc<str>,
        next: TxnTransition,
        env: &Env<'_>,
        response_of: impl Fn(&TxnState) -> RequestResult<Self>,
    ) -> TxnDecision {
        let known = self.find(transactional_id).map(Transaction::state);
        let state = match next {
            TxnTransition::NeedsId => return Ok((Effects::default(), Ok(TxnResponse::NeedsId))),
            TxnTransition::Unchanged => return Ok((Effects::default(), response_of(known?))),
            TxnTransition::Write(state) => state,
        };
        if let Ok(known) = known {
            known.assert_transition(&state);
        }
        let (append, tasks) = match state.status.is_prepared() {
            true => prepare(transactional_id, &state, env.now),
            false => (vec![record::of_state(transactional_id, &state)], Vec::new()),
        };
        Ok((Effects { append, tasks, ..Effects::default() }, response_of(&state)))
    }

    fn verify(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        mut partitions: TxnPartitions,
    ) -> Result<TxnResponse, ErrorCode> {
        let known = self.find(transactional_id)?;
        known.verify(producer)?;
        partitions.retain(|topic, indexes| {
            indexes.retain(|index| !known.contains(topic, *index));
            !indexes.is_empty()
        });
        Ok(TxnResponse::Missing(partitions))
    }

    fn markers_written(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        new_id: Option<i64>,
        env: &Env<'_>,
    ) -> Result<TxnTransition, ErrorCode> {
        let state = self.find(transactional_id)?.state();
        if state.producer != producer || !state.status.is_prepared() {
            return Err(ErrorCode::InvalidTxnState);
        }
        if state.needs_successor() && new_id.is_none() {
            return Ok(TxnTransition::NeedsId);
        }
        state.completed(new_id, env.now).map(TxnTransition::Write).ok_or(ErrorCode::InvalidTxnState)
    }

    fn describe(&self, transactional_id: &str) -> Result<Described, ErrorCode> {
        let known = self.transactions.get(transactional_id);
        let state = known.ok_or(ErrorCode::TransactionalIdNotFound)?.state();
        let topics = state.partitions.iter().map(|(topic, indexes)| {
            TopicData::default()
                .with_topic(StrBytes::from_string(topic.to_string()).into())
                .with_partitions(indexes.iter().copied().collect())
        });
        Ok(Described::default()
            .with_transaction_state(name(state.status))
            .with_transaction_timeout_ms(state.timeout_ms)
            .with_transaction_start_time_ms(state.start_timestamp)
            .with_producer_id(ProducerId(state.producer.id))
            .with_producer_epoch(state.producer.epoch)
            .with_topics(topics.collect()))
    }

    fn list(&self, filter: &TxnFilter, env: &Env<'_>) -> Vec<Listed> {
        let matching = self.transactions.iter().filter(|(id, known)| {
            let state = known.state();
            let statuses = filter.statuses.as_ref();
            statuses.is_none_or(|wanted| wanted.contains(&state.status))
                && (filter.producer_ids.is_empty()
                    || filter.producer_ids.contains(&state.producer.id))
                && filter
                    .longer_than_ms
                    .is_none_or(|ms| ms < env.now.saturating_sub(state.start_timestamp))
                && filter.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
        });
        let listed = matching.map(|(id, known)| {
            let state = known.state();
            Listed::default()
                .with_transactional_id(TransactionalId(StrBytes::from_string(id.to_string())))
                .with_producer_id(ProducerId(state.producer.id))
                .with_transaction_state(name(state.status))
        });
        listed.collect()
    }

    /// Deletes the transactional ids that have been idle for too long.
    fn forget_idle(&mut self, env: &Env<'_>) -> Effects {
        let config = &env.config.transactions;
        let idle_since = env.now.saturating_sub(config.transactional_id_expiration_ms);
        let idle = self.transactions.iter().filter(|(_, known)| {
            let state = known.state();
            let is_over = !state.status.is_prepared() && state.status != TxnStatus::Ongoing;
            is_over && state.last_update_timestamp <= idle_since
        });
        let append: Vec<TransactionRecord> =
            idle.take(FORGOTTEN_MAX).map(|(id, _)| record::tombstone(id)).collect();
        let again = match append.len() {
            FORGOTTEN_MAX => RETRY_MS,
            _ => config.remove_expired_interval_ms,
        };
        self.timers.set(TxnTimer::Forget, env.steady_now + again);
        Effects::write(append)
    }

    /// Returns the status of each transactional id.
    pub fn statuses(&self) -> impl Iterator<Item = TxnStatus> {
        self.transactions.values().map(|known| known.state().status)
    }

    /// Returns every transactional id with its state.
    pub fn states(&self) -> impl Iterator<Item = (&Arc<str>, &TxnState)> {
        self.transactions.iter().map(|(id, known)| (id, known.state()))
    }

    /// Returns the transactional ids that have aborted since their last commit.
    pub fn aborts(&self) -> impl Iterator<Item = (&Arc<str>, &TxnState, RecentAborts)> {
        let aborted = self.transactions.iter().filter(|(_, it)| 0 < it.aborts.count);
        aborted.map(|(id, known)| (id, known.state(), known.aborts))
    }
}

/// Returns the time on the steady clock at which the transaction is aborted, or `None` if it is not ongoing.
///
/// librdkafka gives up a stuck batch up to a second after the timeout, and then aborts by itself. Being fenced first is fatal to it. Apache
/// Kafka usually leaves it that time, because it looks for timeouts only every 10 s.
fn deadline(state: &TxnState, clock_offset: i64) -> Option<i64> {
    const GRACE_MAX_MS: i64 = 3000;
    let timeout_ms = i64::from(state.timeout_ms);
    let grace_ms = (timeout_ms / 5).min(GRACE_MAX_MS);
    let end = state.start_timestamp.saturating_add(timeout_ms + grace_ms);
    (state.status == TxnStatus::Ongoing).then(|| end.saturating_add(clock_offset))
}

/// Returns the records and tasks that end a transaction. A transaction without partitions needs no markers and completes at once, unless it
/// first needs a new producer id.
fn prepare(
    transactional_id: &Arc<str>,
    state: &TxnState,
    now: i64,
) -> (Vec<TransactionRecord>, Vec<WriteMarkers>) {
    let mut records = vec![record::of_state(transactional_id, state)];
    if !state.partitions.is_empty() || state.needs_successor() {
        return (records, vec![write_markers(transactional_id, state)]);
    }
    let completed = state.completed(None, now);
    records.extend(completed.map(|state| record::of_state(transactional_id, &state)));
    (records, Vec::new())
}

fn write_markers(transactional_id: &Arc<str>, state: &TxnState) -> WriteMarkers {
    debug_assert!(state.status.is_prepared(), "markers for the undecided {state:?}");
    WriteMarkers {
        transactional_id: Arc::clone(transactional_id),
        producer: state.producer,
        commit: state.status == TxnStatus::PrepareCommit,
        partitions: state.partitions.clone(),
        transaction_version: state.client_version,
    }
}

/// Returns the status's name as clients know it.
fn name(status: TxnStatus) -> StrBytes {
    StrBytes::from_static_str(match status {
        TxnStatus::Empty => "Empty",
        TxnStatus::Ongoing => "Ongoing",
        TxnStatus::PrepareCommit => "PrepareCommit",
        TxnStatus::PrepareAbort => "PrepareAbort",
        TxnStatus::CompleteCommit => "CompleteCommit",
        TxnStatus::CompleteAbort => "CompleteAbort",
    })
}
