//! ReadShareGroupStateSummary (key 87), v0-v1: how far share groups have come (KIP-932).
//!
//! - A state that never began is no error. It has the start offset -1.
//!
//! Versions: v1 how many records have a final outcome (KIP-1226).

use coordinator::share::request::{ShareRequest, ShareResponse};
use host::request::Context;
use kafka_protocol::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult},
};
use protocol::error::ErrorCode;

use super::common::share_state::{ShareStates, state_results};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let results = state_results!(req, states, ReadStateSummaryResult, |key, partition| {
        let outcome = states.call(ShareRequest::Summarize(key)).await;
        let result = PartitionResult::default();
        match outcome {
            Ok(ShareResponse::Summary(summary)) => result
                .with_state_epoch(summary.state_epoch)
                .with_leader_epoch(summary.leader_epoch)
                .with_start_offset(summary.start_offset)
                .with_delivery_complete_count(summary.delivery_complete_count),
            Ok(_) => result.with_error_code(ErrorCode::UnknownServerError.code()),
            Err(code) => result.with_error_code(code.code()),
        }
    });
    ReadShareGroupStateSummaryResponse::default().with_results(results)
}

impl_response!(ReadShareGroupStateSummaryResponse, quota: exempt, errors: success);
