//! The wait of a write for a topic or a partition that may have just been created.

use host::request::{Context, Error};
use kafka_protocol::messages::{TransactionalId, produce_request::PartitionProduceData};

use super::{PartitionBatch, ResolvedRequest, TopicBatches, TopicError, find_topic};
use crate::broker::Broker;

/// The parts of a request that are needed to resolve its topics again.
pub(super) struct SecondLookup {
    pub(super) ctx: Context,
    pub(super) transactional_id: Option<TransactionalId>,
}

impl ResolvedRequest {
    pub(super) fn has_unknown_partition(&self) -> bool {
        self.topics.iter().any(TopicBatches::has_unknown_partition)
    }

    /// Waits for the newest metadata, and looks the unknown topics and partitions up again.
    pub(super) async fn resolve_again(&mut self, broker: &Broker, ctx: &Context) {
        broker.wait_for_newest_metadata(ctx.received_at).await;
        for topic in self.topics.iter_mut().filter(|it| it.has_unknown_partition()) {
            topic.partitions = find_topic(broker, ctx, &topic.name, topic.id);
            for batch in &mut topic.batches {
                let data = PartitionProduceData::default()
                    .with_index(batch.index)
                    .with_records(Some(std::mem::take(&mut batch.records)));
                *batch = PartitionBatch::new(data, &topic.partitions, self.acks);
            }
        }
    }
}

impl TopicBatches {
    fn has_unknown_partition(&self) -> bool {
        let is_unknown =
            |batch: &PartitionBatch| matches!(batch.target, Err(Error::UnknownTopicOrPartition));
        matches!(self.partitions, Err(TopicError::UnknownId)) || self.batches.iter().any(is_unknown)
    }
}
