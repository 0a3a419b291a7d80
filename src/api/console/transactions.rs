//! The console's queries for open and failed transactions. They authorize as DescribeTransactions and DescribeProducers do.

use std::{cmp::Reverse, sync::Arc};

use console::reports::{
    QueryResult,
    transactions::{
        AbortingProducer, AbortsQuery, PartitionHold, Transaction, TransactionReport,
        TransactionsQuery,
    },
};
use coordinator::transaction::state::{TxnState, TxnStatus};
use network::clock;
use security::acl::{Operation, ResourceType, access::RequestAccess};

use super::QueryCall;
use crate::broker::Broker;

/// The most transactions and holds of a report. The oldest are kept.
const ROWS_MAX: usize = 5000;

/// The most partitions whose producers are read, which takes each partition's write lock for a moment.
const PARTITIONS_MAX: usize = 1000;

/// An abort that is older than this is not reported.
const RECENT_MS: i64 = 300_000;

/// This many aborts in a row are a failure. A producer that restarts aborts only once.
const ABORTS_MIN: u32 = 3;

pub(super) async fn handle(
    call: QueryCall<'_>,
    query: TransactionsQuery,
) -> QueryResult<TransactionReport> {
    call.blocking(move |broker, access| {
        let is_wanted = |id: &str, state: &TxnState| match &query.id {
            Some(wanted) => wanted == id,
            None => is_open(state),
        };
        let mut found = Vec::new();
        let states = broker.transactions().runtime().each(|coordinator| {
            let wanted = coordinator.states().filter(|(id, state)| is_wanted(id, state));
            found.extend(wanted.map(|(id, state)| (Arc::clone(id), state.clone())));
        });
        let count = found.len();
        found.retain(|(id, _)| access.sees_transactional_id(id));
        found.sort_unstable_by_key(|(_, state)| state.start_timestamp);
        found.truncate(ROWS_MAX);
        let is_loaded = states.loading + states.failed == 0;
        TransactionReport {
            is_complete: query.id.is_none() && is_loaded && found.len() == count,
            transactions: found.iter().map(|(id, it)| transaction(id, it, access)).collect(),
            holds: holds(broker, access),
        }
    })
    .await
}

pub(super) async fn failures(
    call: QueryCall<'_>,
    query: AbortsQuery,
) -> QueryResult<Vec<AbortingProducer>> {
    call.blocking(move |broker, access| {
        let since_ms = clock::now() - RECENT_MS;
        let mut found = Vec::new();
        broker.transactions().runtime().each(|coordinator| {
            for (id, state, aborts) in coordinator.aborts() {
                let has_timed_out = since_ms < aborts.timed_out_ms;
                let keeps_aborting = since_ms < aborts.last_ms && ABORTS_MIN <= aborts.count;
                if (has_timed_out || keeps_aborting)
                    && query.id.as_deref().is_none_or(|it| it == &**id)
                {
                    found.push(AbortingProducer {
                        id: id.to_string(),
                        count: aborts.count,
                        last_ms: aborts.last_ms,
                        exceeded_timeout_ms: has_timed_out.then_some(state.timeout_ms),
                    });
                }
            }
        });
        found.retain(|it| access.sees_transactional_id(&it.id));
        found.sort_unstable_by_key(|it| Reverse(it.last_ms));
        found.truncate(ROWS_MAX);
        found
    })
    .await
}

fn is_open(state: &TxnState) -> bool {
    matches!(state.status, TxnStatus::Ongoing | TxnStatus::PrepareCommit | TxnStatus::PrepareAbort)
}

fn transaction(id: &str, state: &TxnState, access: &RequestAccess) -> Transaction {
    let topics = state.partitions.iter().filter(|(topic, _)| access.sees_topic(topic));
    let topics =
        topics.map(|(topic, indexes)| (topic.to_string(), indexes.iter().copied().collect()));
    Transaction {
        id: id.to_owned(),
        producer_id: state.producer.id,
        producer_epoch: state.producer.epoch,
        state: format!("{:?}", state.status),
        is_open: is_open(state),
        start_ms: state.start_timestamp,
        update_ms: state.last_update_timestamp,
        timeout_ms: state.timeout_ms,
        partitions: topics.collect(),
    }
}

/// Returns the open transactions of the led partitions. A log whose producer state is not loaded holds back no consumer, and is skipped.
fn holds(broker: &Broker, access: &RequestAccess) -> Vec<PartitionHold> {
    let led = broker.partitions().all().into_iter();
    let led = led.filter(|it| it.leadership().leader == broker.node_id() && !it.is_suspended());
    let held = led.filter_map(|it| Some((it.log().oldest_transaction()?.last_timestamp, it)));
    let reads =
        |topic: &str| access.operations(1 << Operation::READ.0, ResourceType::TOPIC, topic) != 0;
    let mut held: Vec<_> = held.filter(|(_, it)| reads(&it.name().topic)).collect();
    held.sort_unstable_by_key(|(written_ms, _)| *written_ms);
    let holds = held.iter().take(PARTITIONS_MAX).flat_map(|(_, partition)| {
        let producers = partition.log().producers(clock::now()).unwrap_or_default();
        producers.into_iter().filter_map(move |(producer_id, producer)| {
            Some(PartitionHold {
                start_offset: producer.current_txn_first_offset?,
                topic: partition.name().topic.to_string(),
                partition: partition.name().index,
                producer_id,
                high_watermark: partition.high_watermark(),
                written_ms: match producer.last_seen {
                    ..0 => producer.last_timestamp,
                    seen_ms => seen_ms,
                },
            })
        })
    });
    holds.take(ROWS_MAX).collect()
}
