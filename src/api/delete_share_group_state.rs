//! DeleteShareGroupState (key 86), v0: delete the stored state of a share group's partitions (KIP-932).

use coordinator::share::request::ShareRequest;
use host::request::Context;
use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse,
    delete_share_group_state_response::{DeleteStateResult, PartitionResult},
};

use super::common::share_state::ShareStates;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let mut results = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let key = states.key(topic.topic_id, partition.partition);
            let code = states.change(ShareRequest::Delete(key)).await;
            let result = PartitionResult::default().with_partition(partition.partition);
            partitions.push(result.with_error_code(code));
        }
        results.push(
            DeleteStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions),
        );
    }
    DeleteShareGroupStateResponse::default().with_results(results)
}

impl_response!(DeleteShareGroupStateResponse, quota: muted, errors: [results.partitions.error_code]);
