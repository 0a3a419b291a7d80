//! DeleteShareGroupState (key 86), v0: delete the stored state of a share group's partitions (KIP-932).

use coordinator::share::request::ShareRequest;
use host::request::Context;
use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
    delete_share_group_state_response::{DeleteStateResult, PartitionResult},
};

use super::common::share_state::{ShareStates, state_results};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let results = state_results!(req, states, DeleteStateResult, |key, partition| {
        let code = states.change(ShareRequest::Delete(key)).await;
        PartitionResult::default().with_error_code(code)
    });
    DeleteShareGroupStateResponse::default().with_results(results)
}

impl_response!(DeleteShareGroupStateResponse, quota: muted, errors: [results.partitions.error_code]);
