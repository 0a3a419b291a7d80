//! Transaction requests between brokers: markers for partitions with a remote leader, and calls to a remote coordinator.
//!
//! After a failure the caller looks up the leader again and retries.

use std::{collections::HashMap, sync::Arc};

use coordinator::transaction::{request::TxnResponse, state::TxnPartitions};
use host::{
    Host,
    leader::LeaderClient,
    router::{Route, check},
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ProducerId, TopicName, TransactionalId, WriteTxnMarkersRequest,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use protocol::error::ErrorCode;
use replication::partition::marker::TxnMarker;

use super::verification::TxnVerification;

/// Sends a marker to the broker that leads these partitions. Returns the error code of each.
pub(super) async fn write_marker(
    host: &Host,
    node: i32,
    marker: &TxnMarker,
    partitions: &[(Arc<str>, i32)],
) -> Vec<i16> {
    let request = marker_request(marker, partitions);
    let response = match host.router().call(Route::Broker(node), &request).await {
        Ok(response) => response,
        Err(err) => return vec![ErrorCode::from(err).code(); partitions.len()],
    };
    let mut codes = HashMap::new();
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for partition in &topic.partitions {
            let key = (&**topic.name, partition.partition_index);
            codes.insert(key, partition.error_code);
        }
    }
    let missing = ErrorCode::UnknownServerError.code();
    let code_of = |(topic, index): &(Arc<str>, i32)| codes.get(&(&**topic, *index)).copied();
    partitions.iter().map(|partition| code_of(partition).unwrap_or(missing)).collect()
}

fn marker_request(marker: &TxnMarker, partitions: &[(Arc<str>, i32)]) -> WriteTxnMarkersRequest {
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for (topic, index) in partitions {
        match topics.last_mut().filter(|last| **last.name == **topic) {
            Some(last) => last.partition_indexes.push(*index),
            None => topics.push(
                WritableTxnMarkerTopic::default()
                    .with_name(TopicName(topic.to_string().into()))
                    .with_partition_indexes(vec![*index]),
            ),
        }
    }
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(marker.producer_id))
        .with_producer_epoch(marker.producer_epoch)
        .with_transaction_result(marker.commit)
        .with_topics(topics)
        .with_coordinator_epoch(marker.coordinator_epoch)
        .with_transaction_version(i8::try_from(marker.transaction_version).unwrap_or(0));
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}

/// Calls the remote coordinator of a transactional id to add partitions to its transaction, or only to verify that they are part of
/// it.
pub(super) async fn add_partitions(
    coordinator: &LeaderClient<'_>,
    verification: &TxnVerification,
) -> Result<TxnResponse, ErrorCode> {
    let transactional_id = verification.transactional_id.to_string();
    let topics = verification.partitions.iter().map(|(topic, indexes)| {
        AddPartitionsToTxnTopic::default()
            .with_name(TopicName(topic.to_string().into()))
            .with_partitions(indexes.iter().copied().collect())
    });
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(transactional_id.into()))
        .with_producer_id(ProducerId(verification.producer.id))
        .with_producer_epoch(verification.producer.epoch)
        .with_verify_only(!verification.client.bumps())
        .with_topics(topics.collect());
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let response = coordinator.call(&request).await?;
    check(response.error_code)?;
    let mut missing = TxnPartitions::new();
    let results = response.results_by_transaction.iter();
    for topic in results.flat_map(|transaction| &transaction.topic_results) {
        for partition in &topic.results_by_partition {
            match ErrorCode::try_from_code(partition.partition_error_code) {
                Some(ErrorCode::TransactionAbortable) => {
                    let indexes = missing.entry(Arc::from(&**topic.name)).or_default();
                    indexes.insert(partition.partition_index);
                }
                // The coordinator does not know another partition of the request yet. Producers retry that partition's code, but not this
                // one.
                Some(ErrorCode::OperationNotAttempted) => {
                    return Err(ErrorCode::UnknownTopicOrPartition);
                }
                _ => check(partition.partition_error_code)?,
            }
        }
    }
    Ok(TxnResponse::Missing(missing))
}
