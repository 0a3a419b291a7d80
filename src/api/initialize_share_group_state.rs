//! InitializeShareGroupState (key 83), v0: a share group begins to read partitions (KIP-932).

use coordinator::share::request::{ShareRequest, ShareStart};
use host::request::Context;
use kafka_protocol::messages::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
    initialize_share_group_state_response::{InitializeStateResult, PartitionResult},
};

use super::common::share_state::ShareStates;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: InitializeShareGroupStateRequest,
) -> InitializeShareGroupStateResponse {
    let states = ShareStates::of(&req.group_id, broker, ctx);
    let mut results = Vec::with_capacity(req.topics.len());
    for topic in req.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let initial = ShareStart {
                state_epoch: partition.state_epoch,
                start_offset: partition.start_offset,
            };
            let key = states.key(topic.topic_id, partition.partition);
            let code = states.change(ShareRequest::Initialize(key, initial)).await;
            let result = PartitionResult::default().with_partition(partition.partition);
            partitions.push(result.with_error_code(code));
        }
        results.push(
            InitializeStateResult::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions),
        );
    }
    InitializeShareGroupStateResponse::default().with_results(results)
}

impl_response!(InitializeShareGroupStateResponse, quota: muted, errors: [results.partitions.error_code]);
