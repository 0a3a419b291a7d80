//! Transaction requests between brokers: markers for partitions with a remote leader, and calls to a remote coordinator.
//!
//! After a failure the caller looks up the leader again and retries.

use std::{collections::HashMap, sync::Arc, time::Duration};

use coordinator::{
    Producer,
    transaction::{request::Response, state::Partitions},
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ProducerId, TopicName, TransactionalId, WriteTxnMarkersResponse,
    add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
};
use network::peer;
use protocol::{
    ApiKey, codec,
    error::ErrorCode,
    messages::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    versions,
};
use replication::partition::marker::Marker;

use crate::broker::Broker;

/// The timeout of a request to another broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// First version in which TRANSACTION_ABORTABLE is told.
const ADD_PARTITIONS: i16 = 5;

/// Sends a marker to the broker that leads these partitions. Returns the error code of each.
pub(super) async fn write_marker(
    broker: &Broker,
    node: i32,
    marker: &Marker,
    partitions: &[(Arc<str>, i32)],
) -> Vec<i16> {
    let response = match send_marker(broker, node, marker, partitions).await {
        Ok(response) => response,
        Err(code) => return vec![code.code(); partitions.len()],
    };
    let mut codes = HashMap::new();
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for partition in &topic.partitions {
            let key = (&**topic.name, partition.partition_index);
            codes.insert(key, partition.error_code);
        }
    }
    let unsaid = ErrorCode::UnknownServerError.code();
    let code_of = |(topic, index): &(Arc<str>, i32)| codes.get(&(&**topic, *index)).copied();
    partitions
        .iter()
        .map(|partition| code_of(partition).unwrap_or(unsaid))
        .collect()
}

async fn send_marker(
    broker: &Broker,
    node: i32,
    marker: &Marker,
    partitions: &[(Arc<str>, i32)],
) -> Result<WriteTxnMarkersResponse, ErrorCode> {
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for (topic, index) in partitions {
        match topics.last_mut().filter(|last| *last.name == **topic) {
            Some(last) => last.partition_indexes.push(*index),
            None => topics.push(WritableTxnMarkerTopic {
                name: topic.to_string().into(),
                partition_indexes: vec![*index],
            }),
        }
    }
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            transaction_result: marker.commit,
            topics,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: i8::try_from(marker.transaction_version).unwrap_or(0),
        }],
    };
    let address = broker
        .address_of(node)
        .ok_or(ErrorCode::BrokerNotAvailable)?;
    let sent = async {
        let mut peer = broker.peers().take(&address, REQUEST_TIMEOUT).await?;
        let version =
            peer.version_within(ApiKey::WriteTxnMarkers, WriteTxnMarkersRequest::VERSIONS)?;
        let Ok(body) = request.encode(version) else {
            return Ok(None);
        };
        let response = peer.call_written(ApiKey::WriteTxnMarkers, version, &body, REQUEST_TIMEOUT);
        let response = response.await?;
        broker.peers().keep(peer);
        Ok::<_, peer::Error>(Some((response, version)))
    };
    let (response, version) = sent
        .await
        .map_err(|_| ErrorCode::NetworkException)?
        .ok_or(ErrorCode::UnknownServerError)?;
    let known = versions::in_codec(ApiKey::WriteTxnMarkers, version);
    let decoded = codec::decode(response, known);
    decoded.map_err(|_| ErrorCode::UnknownServerError)
}

/// Calls the remote coordinator of a transactional id to add partitions to its transaction, or only to verify that they are part of
/// it.
pub(super) async fn add_partitions(
    broker: &Broker,
    node: i32,
    transactional_id: &str,
    producer: Producer,
    partitions: &Partitions,
    verify_only: bool,
) -> Result<Response, ErrorCode> {
    let topics = partitions.iter().map(|(topic, indexes)| {
        AddPartitionsToTxnTopic::default()
            .with_name(TopicName(topic.to_string().into()))
            .with_partitions(indexes.iter().copied().collect())
    });
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(transactional_id.to_owned().into()))
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
        .with_verify_only(verify_only)
        .with_topics(topics.collect());
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let address = broker
        .address_of(node)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let response = broker
        .peers()
        .call(&address, ADD_PARTITIONS, &request, REQUEST_TIMEOUT)
        .await
        .map_err(|_| ErrorCode::NetworkException)?;
    refused(response.error_code)?;
    let mut missing = Partitions::new();
    let results = response.results_by_transaction.iter();
    for topic in results.flat_map(|transaction| &transaction.topic_results) {
        for partition in &topic.results_by_partition {
            match ErrorCode::try_from_code(partition.partition_error_code) {
                Some(ErrorCode::TransactionAbortable) => {
                    let indexes = missing.entry(Arc::from(&**topic.name)).or_default();
                    indexes.insert(partition.partition_index);
                }
                _ => refused(partition.partition_error_code)?,
            }
        }
    }
    Ok(Response::Missing(missing))
}

fn refused(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::try_from_code(code) {
        None if code == 0 => Ok(()),
        code => Err(code.unwrap_or(ErrorCode::UnknownServerError)),
    }
}
