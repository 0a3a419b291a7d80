//! ReadShareGroupState (key 84), v0: the new leader of partitions reads what share groups have done with their records (KIP-932).
//!
//! - The read fences earlier leaders, which can then no longer write.

use std::collections::HashSet;

use coordinator::share::request::{ShareRequest, ShareResponse};
use host::request::Context;
use kafka_protocol::messages::{
    ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch},
};
use protocol::error::ErrorCode;

use super::common::{
    repeat_budget::{self, RepeatBudget},
    share_state::ShareStates,
};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let mut results = Vec::with_capacity(req.topics.len());
    let mut seen = HashSet::new();
    let mut budget = RepeatBudget::default();
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let is_again = !seen.insert((topic.topic_id, partition.partition));
            let key = states.key(topic.topic_id, partition.partition);
            let outcome = if is_again && !budget.is_left() {
                Err(repeat_budget::REFUSED)
            } else {
                states.call(ShareRequest::Read(key, partition.leader_epoch)).await
            };
            let result = PartitionResult::default().with_partition(partition.partition);
            let result = match outcome {
                Ok(ShareResponse::State(state)) => {
                    let batches = state.batches.iter().map(|batch| {
                        StateBatch::default()
                            .with_first_offset(batch.first_offset)
                            .with_last_offset(batch.last_offset)
                            .with_delivery_state(batch.delivery_state)
                            .with_delivery_count(batch.delivery_count)
                    });
                    result
                        .with_state_epoch(state.state_epoch)
                        .with_start_offset(state.start_offset)
                        .with_state_batches(batches.collect())
                }
                Ok(_) => result.with_error_code(ErrorCode::UnknownServerError.code()),
                Err(code) => result.with_error_code(code.code()),
            };
            if is_again {
                budget.take(&result, ctx.version);
            }
            partitions.push(result);
        }
        results.push(
            ReadStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions),
        );
    }
    ReadShareGroupStateResponse::default().with_results(results)
}

impl_response!(ReadShareGroupStateResponse, quota: muted, errors: [results.partitions.error_code]);
