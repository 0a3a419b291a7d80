//! WriteShareGroupState (key 85), v0-v1: store the delivery states of a share group's records (KIP-932).
//!
//! Versions: v1 how many records have a final outcome (KIP-1226).

use coordinator::share::request::{ShareRequest, StateUpdate};
use host::request::Context;
use kafka_protocol::messages::{
    WriteShareGroupStateRequest, WriteShareGroupStateResponse,
    write_share_group_state_response::{PartitionResult, WriteStateResult},
};
use protocol::records::share::StateBatch;

use super::common::share_state::ShareStates;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let mut results = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let batches = partition.state_batches.iter().map(|batch| StateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            let write = StateUpdate {
                state_epoch: partition.state_epoch,
                leader_epoch: partition.leader_epoch,
                start_offset: partition.start_offset,
                delivery_complete_count: partition.delivery_complete_count,
                batches: batches.collect(),
            };
            let key = states.key(topic.topic_id, partition.partition);
            let code = states.change(ShareRequest::Write(key, write)).await;
            let result = PartitionResult::default().with_partition(partition.partition);
            partitions.push(result.with_error_code(code));
        }
        results.push(
            WriteStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions),
        );
    }
    WriteShareGroupStateResponse::default().with_results(results)
}

impl_response!(WriteShareGroupStateResponse, quota: exempt, errors: [results.partitions.error_code]);
