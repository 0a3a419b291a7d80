//! AddPartitionsToTxn (key 24), v0-v5: add partitions to a producer's transaction, which begins with the first of them.
//!
//! - Producers send v0-v3, for one transaction. Partition leaders send v4 and v5, for many transactions, and may only want to verify that a
//!   partition is part of one.
//! - All partitions of a transaction are added, or none. If one does not exist or belongs to an internal topic, the others get
//!   OPERATION_NOT_ATTEMPTED.
//! - The producer must retry while the markers of its previous transaction are being written.
//!
//! Versions: v2 PRODUCER_FENCED, v4 batches (KIP-890), v5 TRANSACTION_ABORTABLE.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use cluster::ClusterImage;
use config::{Config, TopicChange};
use coordinator::{
    ProducerIdAndEpoch,
    transaction::{
        request::{TxnRequest, TxnResponse},
        state::{BUMPING, TxnPartitions},
    },
};
use host::request::Context;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName, TransactionalId,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
    add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    },
};
use protocol::error::ErrorCode;
use security::acl::{Operation, access::NotAuthorized};

use crate::broker::Broker;

/// The first version in which leaders send many transactions in one request.
const BATCHES: i16 = 4;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED: i16 = 2;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if BATCHES <= ctx.version {
        if let Err(forbidden) = ctx.access.cluster(Operation::CLUSTER_ACTION) {
            let code = ErrorCode::from(forbidden).code();
            return AddPartitionsToTxnResponse::default().with_error_code(code);
        }
        let mut results = Vec::with_capacity(req.transactions.len());
        for transaction in req.transactions {
            let id = transaction.transactional_id.clone();
            results.push(
                AddPartitionsToTxnResult::default().with_transactional_id(id).with_topic_results(
                    add_to_transaction(broker, ctx, transaction, BUMPING).await,
                ),
            );
        }
        return AddPartitionsToTxnResponse::default().with_results_by_transaction(results);
    }
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(req.v3_and_below_transactional_id)
        .with_producer_id(req.v3_and_below_producer_id)
        .with_producer_epoch(req.v3_and_below_producer_epoch)
        .with_topics(req.v3_and_below_topics);
    AddPartitionsToTxnResponse::default()
        .with_results_by_topic_v3_and_below(add_to_transaction(broker, ctx, transaction, 0).await)
}

/// Returns the part of the response for one transaction.
async fn add_to_transaction(
    broker: &Broker,
    ctx: &Context,
    transaction: AddPartitionsToTxnTransaction,
    client_version: i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let AddPartitionsToTxnTransaction {
        transactional_id,
        producer_id,
        producer_epoch,
        verify_only,
        topics,
        ..
    } = transaction;
    let is_client = ctx.version < BATCHES;
    if is_client
        && let Err(NotAuthorized(code)) =
            ctx.access.transactional_id(Operation::WRITE, &transactional_id)
    {
        return results(&topics, |_, _| Some(code));
    }
    if transactional_id.is_empty() {
        return results(&topics, |_, _| Some(ErrorCode::InvalidRequest));
    }
    let image = broker.image();
    let mut forbidden = HashSet::new();
    if is_client {
        let names = topics.iter().map(|topic| &topic.name);
        let is_forbidden = |name: &&TopicName| ctx.access.topic(Operation::WRITE, name).is_err();
        forbidden.extend(names.filter(is_forbidden).cloned());
    }
    let error_of = |topic: &TopicName, index: i32| {
        if forbidden.contains(topic) {
            Some(ErrorCode::TopicAuthorizationFailed)
        } else {
            check(broker.fixed_config(), &image, is_client, topic, index)
        }
    };
    let refused = |topic: &AddPartitionsToTxnTopic| {
        let mut indexes = topic.partitions.iter();
        indexes.any(|&index| error_of(&topic.name, index).is_some())
    };
    if topics.iter().any(refused) {
        let not_attempted = Some(ErrorCode::OperationNotAttempted);
        return results(&topics, |topic, index| error_of(topic, index).or(not_attempted));
    }
    let producer = ProducerIdAndEpoch::new(producer_id.0, producer_epoch);
    let call =
        call_coordinator(broker, &transactional_id, producer, &topics, verify_only, client_version);
    match call.await {
        Ok(missing) => results(&topics, |topic, index| {
            let is_missing = missing.get(&***topic).is_some_and(|indexes| indexes.contains(&index));
            is_missing.then_some(ErrorCode::TransactionAbortable)
        }),
        Err(ErrorCode::ProducerFenced) if ctx.version < PRODUCER_FENCED => {
            results(&topics, |_, _| Some(ErrorCode::InvalidProducerEpoch))
        }
        Err(code) => results(&topics, |_, _| Some(code)),
    }
}

/// Returns the reason why the partition cannot join the transaction. Only the group coordinator may add a partition of the offsets topic,
/// and no client.
fn check(
    config: &Config,
    image: &ClusterImage,
    is_client: bool,
    topic: &str,
    index: i32,
) -> Option<ErrorCode> {
    if is_client && !config.topic_allows(topic, TopicChange::AddToTransaction) {
        return Some(ErrorCode::TopicAuthorizationFailed);
    }
    match image.partition(topic, index) {
        Some(_) => None,
        None => Some(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Calls the coordinator, and returns the partitions that should be part of the transaction and are not.
async fn call_coordinator(
    broker: &Broker,
    transactional_id: &TransactionalId,
    producer: ProducerIdAndEpoch,
    topics: &[AddPartitionsToTxnTopic],
    verify_only: bool,
    client_version: i16,
) -> Result<TxnPartitions, ErrorCode> {
    let mut partitions: TxnPartitions = BTreeMap::new();
    for topic in topics {
        let indexes = partitions.entry(Arc::from(&**topic.name)).or_default();
        indexes.extend(&topic.partitions);
    }
    let id: Arc<str> = Arc::from(&***transactional_id);
    let (request, timeout) = if verify_only {
        let request =
            TxnRequest::Verify { transactional_id: Arc::clone(&id), producer, partitions };
        (request, Duration::ZERO)
    } else {
        let request = TxnRequest::Add {
            transactional_id: Arc::clone(&id),
            producer,
            partitions,
            client_version,
        };
        (request, broker.config().transactions.add_partitions_retry_max)
    };
    match broker.transactions().call_with_retries(&id, request, timeout, || ()).await? {
        TxnResponse::Missing(missing) => Ok(missing),
        _ => Ok(TxnPartitions::new()),
    }
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&TopicName, i32) -> Option<ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| {
            let code = code(&topic.name, index).map_or(0, |code| code.code());
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    topics.collect()
}

impl_response!(
    AddPartitionsToTxnResponse,
    quota: throttled,
    errors: [
        results_by_transaction.topic_results.results_by_partition.partition_error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code
    ]
);
