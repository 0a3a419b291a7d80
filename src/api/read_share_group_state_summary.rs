//! ReadShareGroupStateSummary (key 87), v0-v1: how far share groups have come (KIP-932).
//!
//! - A state that never began is no error. It has the start offset -1.
//!
//! Versions: v1 how many records have a final outcome (KIP-1226).

use coordinator::share::request::{Request, Response};
use host::request::Context;
use kafka_protocol::messages::ReadShareGroupStateSummaryRequest;
use protocol::{
    error::ErrorCode,
    share::{ReadShareGroupStateSummaryResponse, SummaryOfPartition, SummaryOfTopic},
};

use super::common::share_state::ShareStates;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let mut results = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let key = states.key(topic.topic_id, partition.partition);
            let outcome = states.call(Request::Summarize(key)).await;
            let result = SummaryOfPartition {
                partition: partition.partition,
                ..SummaryOfPartition::default()
            };
            partitions.push(match outcome {
                Ok(Response::Summary(summary)) => SummaryOfPartition {
                    state_epoch: summary.state_epoch,
                    leader_epoch: summary.leader_epoch,
                    start_offset: summary.start_offset,
                    delivery_complete_count: summary.delivery_complete_count,
                    ..result
                },
                Ok(_) => SummaryOfPartition {
                    error_code: ErrorCode::UnknownServerError.code(),
                    ..result
                },
                Err(code) => SummaryOfPartition { error_code: code.code(), ..result },
            });
        }
        results.push(SummaryOfTopic { topic_id: topic.topic_id, partitions });
    }
    ReadShareGroupStateSummaryResponse { results }
}

impl_response!(ReadShareGroupStateSummaryResponse, quota: exempt, errors: success, own_schema);
