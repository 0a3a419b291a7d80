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

use super::common::share_state::{ShareStates, state_results};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let results = state_results!(req, states, WriteStateResult, |key, partition| {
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
        let code = states.change(ShareRequest::Write(key, write)).await;
        PartitionResult::default().with_error_code(code)
    });
    WriteShareGroupStateResponse::default().with_results(results)
}

impl_response!(WriteShareGroupStateResponse, quota: exempt, errors: [results.partitions.error_code]);
