//! Requests about transactions: to their coordinators, and to the partitions that they have written to.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, TransactionalId, WriteTxnMarkersRequest,
    describe_producers_request::TopicRequest,
    describe_producers_response::ProducerState,
    describe_transactions_response::TransactionState as Described,
    list_transactions_response::TransactionState as Listed,
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};
use protocol::error::ErrorCode;

use crate::{
    Client, Error, Partition, Refusal, groups::Key, leaderless, refused, topic_name,
    unknown_partition,
};

/// Partitions in one DescribeProducers request: each may have thousands of producers.
const PARTITIONS_AT_ONCE: usize = 500;

/// The marker that aborts a producer's open transaction in one partition.
#[derive(Debug, Clone, Copy)]
pub struct Abort {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

impl Client {
    /// The transactional ids that match the request's filters, sorted, each with its coordinator.
    pub async fn list_transactions(
        &mut self,
        request: &ListTransactionsRequest,
    ) -> Result<Vec<(i32, Listed)>, Error> {
        let mut listed = Vec::new();
        for broker in self.brokers().await?.into_keys() {
            let states = loop {
                let response = self.at(broker, 2, request).await?;
                match refused(response.error_code, None) {
                    Ok(()) => break response.transaction_states,
                    Err(refusal) => self.pause_to_retry(refusal).await?,
                }
            };
            listed.extend(states.into_iter().map(|state| (broker, state)));
        }
        listed.sort_by(|(_, a), (_, b)| a.transactional_id.cmp(&b.transactional_id));
        Ok(listed)
    }

    /// The coordinator of a transactional id and its state there. `None` if the coordinator does not know the id.
    pub async fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<Option<(i32, Described)>, Error> {
        let request = DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![transactional_id(id)]);
        loop {
            let node = self.find_coordinator(Key::Transaction, id).await?;
            let mut response = self.at(node, 0, &request).await?;
            let Some(state) = response.transaction_states.pop() else {
                return Ok(None);
            };
            match refused(state.error_code, None) {
                Ok(()) => return Ok(Some((node, state))),
                Err(refusal) if refusal.code == ErrorCode::TransactionalIdNotFound => {
                    return Ok(None);
                }
                Err(refusal) => self.pause_to_retry(refusal).await?,
            }
        }
    }

    /// Takes over a transactional id as a new producer does. The coordinator aborts its open transaction and fences its producer.
    pub async fn fence_producer(&mut self, id: &str) -> Result<(), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id(id)))
            .with_transaction_timeout_ms(self.timeout_ms());
        loop {
            let node = self.find_coordinator(Key::Transaction, id).await?;
            let response = self.at(node, 5, &request).await?;
            match refused(response.error_code, None) {
                Ok(()) => return Ok(()),
                Err(refusal) => self.pause_to_retry(refusal).await?,
            }
        }
    }

    /// The producers of these partitions, as the replicas on `broker` know them, or else the leaders.
    pub async fn describe_producers(
        &mut self,
        partitions: &[Partition],
        broker: Option<i32>,
    ) -> Result<BTreeMap<Partition, Vec<ProducerState>>, Error> {
        let mut producers = BTreeMap::new();
        for partitions in partitions.chunks(PARTITIONS_AT_ONCE) {
            self.begin_operation();
            loop {
                match self.try_describe_producers(partitions, broker).await {
                    Ok(described) => break producers.extend(described),
                    // Only another leader can help, and the caller has chosen the broker.
                    Err(Error::Refused(refusal)) if broker.is_none() => {
                        self.pause_to_retry(refusal).await?;
                    }
                    Err(err) => return Err(err),
                }
            }
        }
        Ok(producers)
    }

    async fn try_describe_producers(
        &mut self,
        partitions: &[Partition],
        broker: Option<i32>,
    ) -> Result<Vec<(Partition, Vec<ProducerState>)>, Error> {
        let nodes = match broker {
            Some(broker) => vec![broker; partitions.len()],
            None => self.leader_of_each(partitions).await?,
        };
        let mut by_node: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for (node, (topic, index)) in nodes.into_iter().zip(partitions) {
            let topics = by_node.entry(node).or_default();
            topics.entry(topic).or_default().push(*index);
        }
        let mut producers = Vec::new();
        for (node, topics) in by_node {
            let topics = topics.into_iter().map(|(name, indexes)| {
                TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(indexes)
            });
            let request = DescribeProducersRequest::default().with_topics(topics.collect());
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

    /// Has the partition's leader append the marker. The transaction's coordinator is not told.
    pub async fn abort_transaction(
        &mut self,
        partition: &Partition,
        abort: Abort,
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
        loop {
            match self.try_write_marker(partition, &request).await {
                Err(Error::Refused(refusal)) => self.pause_to_retry(refusal).await?,
                outcome => return outcome,
            }
        }
    }

    async fn try_write_marker(
        &mut self,
        partition: &Partition,
        request: &WriteTxnMarkersRequest,
    ) -> Result<(), Error> {
        let leader = self.leader_of_each(std::slice::from_ref(partition)).await?[0];
        let response = self.at(leader, 1, request).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let result = topics.flat_map(|topic| &topic.partitions).next();
        Ok(refused(result.ok_or(unknown_partition())?.error_code, None)?)
    }

    async fn leader_of_each(&mut self, partitions: &[Partition]) -> Result<Vec<i32>, Error> {
        let leaders = self.leaders_of(partitions.iter()).await?;
        let mut nodes = Vec::with_capacity(partitions.len());
        for partition in partitions {
            match leaders.get(partition) {
                Some(&leader @ 0..) => nodes.push(leader),
                Some(_) => return Err(leaderless().into()),
                None => {
                    // The topic may have an error of its own, such as a missing ACL.
                    self.partitions(&partition.0).await?;
                    return Err(unknown_partition().into());
                }
            }
        }
        Ok(nodes)
    }

    /// Waits before the next attempt. Returns the refusal if it is final, or if the operation's time is over.
    async fn pause_to_retry(&self, refusal: Refusal) -> Result<(), Refusal> {
        let is_retriable = match refusal.code {
            ErrorCode::ConcurrentTransactions => true,
            ErrorCode::UnknownTopicOrPartition => false,
            code => code.is_retriable(),
        };
        if is_retriable && self.pause().await { Ok(()) } else { Err(refusal) }
    }
}

pub(super) fn transactional_id(id: &str) -> TransactionalId {
    TransactionalId(id.to_owned().into())
}
