//! Requests about transactions: to their coordinators, and to the partitions that they have written to.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, DescribeTransactionsResponse,
    InitProducerIdRequest, ListTransactionsRequest, TransactionalId, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
    describe_producers_request::TopicRequest,
    describe_producers_response::ProducerState,
    describe_transactions_response::TransactionState as DescribedTransaction,
    list_transactions_response::TransactionState as ListedTransaction,
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use protocol::error::ErrorCode;

use crate::{
    Client, Error, TopicPartition, by_topic, refused,
    retry::{RequestRoute, is_transient},
    topic_name,
};

/// The most partitions in one DescribeProducers request. Each may have thousands of producers.
const PARTITIONS_AT_ONCE: usize = 500;

/// The marker that aborts a producer's open transaction in one partition.
#[derive(Debug, Clone, Copy)]
pub struct AbortMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

impl Client {
    /// Returns the transactional ids that match the request's filters, sorted, each with its coordinator.
    pub async fn list_transactions(
        &mut self,
        request: &ListTransactionsRequest,
    ) -> Result<Vec<(i32, ListedTransaction)>, Error> {
        let mut listed = Vec::new();
        for broker in self.brokers().await?.into_keys() {
            let route = RequestRoute::Broker(broker);
            let response = self.routed(route, 2, request, |it| it.error_code).await?;
            refused(response.error_code, None)?;
            listed.extend(response.transaction_states.into_iter().map(|state| (broker, state)));
        }
        listed.sort_by(|(_, a), (_, b)| a.transactional_id.cmp(&b.transactional_id));
        Ok(listed)
    }

    /// Returns the coordinator of a transactional id and its state there, or `None` if the coordinator does not know the id.
    pub async fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<Option<(i32, DescribedTransaction)>, Error> {
        let request = DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![transactional_id(id)]);
        let (route, timeout) = (RequestRoute::TransactionCoordinator(id), self.request_timeout());
        let code = |it: &DescribeTransactionsResponse| {
            it.transaction_states.last().map_or(0, |state| state.error_code)
        };
        let (node, mut response) = self.routed_for(route, 0, &request, code, timeout).await?;
        match refused(code(&response), None) {
            Ok(()) => Ok(response.transaction_states.pop().map(|state| (node, state))),
            Err(refusal) if refusal.code == ErrorCode::TransactionalIdNotFound => Ok(None),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Takes over a transactional id as a new producer does. The coordinator aborts its open transaction and fences its producer.
    pub async fn fence_producer(&mut self, id: &str) -> Result<(), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id(id)))
            .with_transaction_timeout_ms(self.timeout_ms());
        let route = RequestRoute::TransactionCoordinator(id);
        let response = self.routed(route, 5, &request, |it| it.error_code).await?;
        Ok(refused(response.error_code, None)?)
    }

    /// Returns the producers of these partitions according to the replicas on `broker`, or without a `broker` according to the leaders.
    pub async fn describe_producers(
        &mut self,
        partitions: &[TopicPartition],
        broker: Option<i32>,
    ) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>, Error> {
        let mut producers = BTreeMap::new();
        for partitions in partitions.chunks(PARTITIONS_AT_ONCE) {
            self.begin_operation();
            loop {
                match self.try_describe_producers(partitions, broker).await {
                    Ok(described) => break producers.extend(described),
                    // Only another leader can help, so a broker that the caller has chosen gets one attempt.
                    Err(Error::Refused(it))
                        if broker.is_none() && is_transient(it.code) && self.pause().await => {}
                    Err(err) => return Err(err),
                }
            }
        }
        Ok(producers)
    }

    async fn try_describe_producers(
        &mut self,
        partitions: &[TopicPartition],
        broker: Option<i32>,
    ) -> Result<Vec<(TopicPartition, Vec<ProducerState>)>, Error> {
        let nodes = match broker {
            Some(broker) => vec![broker; partitions.len()],
            None => self.leader_of_each(partitions).await?,
        };
        let mut by_node: BTreeMap<i32, Vec<(&String, i32)>> = BTreeMap::new();
        for (node, (topic, index)) in nodes.into_iter().zip(partitions) {
            by_node.entry(node).or_default().push((topic, *index));
        }
        let mut producers = Vec::new();
        for (node, partitions) in by_node {
            let topics = by_topic(partitions, |name, indexes| {
                TopicRequest::default().with_name(name).with_partition_indexes(indexes)
            });
            let request = DescribeProducersRequest::default().with_topics(topics);
            for topic in self.at(node, 0, &request).await?.topics {
                for mut result in topic.partitions {
                    refused(result.error_code, result.error_message.as_ref())?;
                    result.active_producers.sort_by_key(|it| it.producer_id.0);
                    let partition = (topic.name.to_string(), result.partition_index);
                    producers.push((partition, result.active_producers));
                }
            }
        }
        Ok(producers)
    }

    /// Makes the partition's leader append the marker. The transaction's coordinator is not told.
    pub async fn abort_transaction(
        &mut self,
        partition: &TopicPartition,
        abort: AbortMarker,
    ) -> Result<(), Error> {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(topic_name(&partition.0))
            .with_partition_indexes(vec![partition.1]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(abort.producer_id.into())
            .with_producer_epoch(abort.producer_epoch)
            .with_coordinator_epoch(abort.coordinator_epoch)
            .with_transaction_result(false)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let code = |response: &WriteTxnMarkersResponse| {
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            let result = topics.flat_map(|topic| &topic.partitions).next();
            result.map_or(ErrorCode::UnknownTopicOrPartition.code(), |it| it.error_code)
        };
        let response = self.routed(RequestRoute::Leader(partition), 1, &request, code).await?;
        Ok(refused(code(&response), None)?)
    }

    async fn leader_of_each(&mut self, partitions: &[TopicPartition]) -> Result<Vec<i32>, Error> {
        let leaders = self.leaders_of(partitions.iter()).await?;
        let nodes =
            partitions.iter().map(|it| leaders.topic(&it.0).and_then(|_| leaders.leader(it)));
        Ok(nodes.collect::<Result<Vec<_>, _>>()?)
    }
}

pub(super) fn transactional_id(id: &str) -> TransactionalId {
    TransactionalId(id.to_owned().into())
}
