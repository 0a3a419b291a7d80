//! InitializeShareGroupState (key 83), v0: a share group begins to read partitions (KIP-932).

use coordinator::share::request::{ShareRequest, ShareStart};
use host::request::Context;
use kafka_protocol::messages::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
    initialize_share_group_state_response::{InitializeStateResult, PartitionResult},
};

use super::common::share_state::{ShareStates, state_results};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: InitializeShareGroupStateRequest,
) -> InitializeShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let results = state_results!(req, states, InitializeStateResult, |key, partition| {
        let initial =
            ShareStart { state_epoch: partition.state_epoch, start_offset: partition.start_offset };
        let code = states.change(ShareRequest::Initialize(key, initial)).await;
        PartitionResult::default().with_error_code(code)
    });
    InitializeShareGroupStateResponse::default().with_results(results)
}

impl_response!(InitializeShareGroupStateResponse, quota: muted, errors: [results.partitions.error_code]);
