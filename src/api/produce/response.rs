//! The response to a Produce.

use host::request::Error;
use kafka_protocol::messages::{
    ProduceResponse,
    produce_response::{
        BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
        TopicProduceResponse,
    },
};
use replication::partition::Error as PartitionError;

use super::{DelayedProduce, PartitionWrite, TopicWrites};
use crate::{api::common::leader_hints, broker::Broker};

/// The first version that names the current leader (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 10;

impl DelayedProduce {
    pub(super) fn into_response(self, broker: &Broker) -> ProduceResponse {
        let topic_response = |topic: TopicWrites| {
            let partitions =
                topic.writes.iter().map(|write| write.response(self.version)).collect();
            TopicProduceResponse::default()
                .with_name(topic.name)
                .with_topic_id(topic.id)
                .with_partition_responses(partitions)
        };
        let topics: Vec<_> = self.topics.into_iter().map(topic_response).collect();
        let leaders = topics
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .map(|partition| partition.current_leader.leader_id.0);
        let endpoints =
            leader_hints::endpoints(broker, &self.listener, leaders, |leader, endpoint| {
                NodeEndpoint::default()
                    .with_node_id(leader.id.into())
                    .with_host(endpoint.host.clone().into())
                    .with_port(endpoint.port.into())
                    .with_rack(leader.rack.clone().map(Into::into))
            });
        ProduceResponse::default().with_responses(topics).with_node_endpoints(endpoints)
    }
}

impl PartitionWrite {
    fn response(&self, version: i16) -> PartitionProduceResponse {
        let response = PartitionProduceResponse::default().with_index(self.index);
        match &self.outcome {
            Ok(appended) => response
                .with_base_offset(appended.base_offset)
                .with_log_append_time_ms(appended.log_append_time.unwrap_or(-1))
                .with_log_start_offset(appended.log_start_offset),
            Err(err) => self.error_response(response, err, version),
        }
    }

    fn error_response(
        &self,
        response: PartitionProduceResponse,
        err: &Error,
        version: i16,
    ) -> PartitionProduceResponse {
        let mut response = response.with_error_code(err.code().code()).with_base_offset(-1);
        if let Error::Partition(PartitionError::NotLeader { leader, epoch }) = err
            && CURRENT_LEADER_VERSION <= version
        {
            response.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id((*leader).into())
                .with_leader_epoch(*epoch);
        }
        if let Some(partition) = &self.partition {
            if err.is_from_log() {
                // Apache Kafka sends the log start offset only with errors that the log itself has raised.
                response = response.with_log_start_offset(partition.log().start_offset());
            }
            let records = err.records(&partition.name().to_string());
            let errors = records.into_iter().map(|(index, message)| {
                BatchIndexAndErrorMessage::default()
                    .with_batch_index(index)
                    .with_batch_index_error_message(Some(message.into()))
            });
            response = response.with_record_errors(errors.collect());
        }
        let message = match &self.partition {
            Some(partition) => err.message_in(&partition.name().to_string()),
            None => err.message(),
        };
        response.with_error_message(message.map(Into::into))
    }
}
