//! AllocateProducerIds (key 67), v0: a block of producer ids, for a broker to hand out.

use controller::decisions::producer_ids::ProducerIdBlock;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId,
};

use crate::{controller::ActiveController, request::Error};

pub async fn handle(
    controller: &ActiveController,
    req: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    match allocate(controller, &req).await {
        Ok(block) => AllocateProducerIdsResponse::default()
            .with_producer_id_start(ProducerId(block.first))
            .with_producer_id_len(i32::try_from(block.count).unwrap_or(i32::MAX)),
        Err(err) => AllocateProducerIdsResponse::default().with_error_code(err.code().code()),
    }
}

async fn allocate(
    controller: &ActiveController,
    req: &AllocateProducerIdsRequest,
) -> Result<ProducerIdBlock, Error> {
    let decisions = controller.decisions();
    let block = decisions.allocate_producer_ids(req.broker_id.0, req.broker_epoch);
    Ok(block.await??)
}
