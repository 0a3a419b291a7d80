//! AddOffsetsToTxn (key 25), v0-v4: add a group's offset commits to a producer's transaction.
//!
//! The request adds the partition of the offsets topic that holds the group. The group need not exist.
//!
//! Versions: v2 PRODUCER_FENCED, v4 TRANSACTION_ABORTABLE.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coordinator::{ProducerIdAndEpoch, transaction::request::TxnRequest};
use host::request::{Context, audit};
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use protocol::{error::ErrorCode, topic_name};
use security::acl::Operation;

use crate::broker::Broker;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED: i16 = 2;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = match add(broker, ctx, req).await {
        Ok(()) => 0,
        Err(ErrorCode::ProducerFenced) if ctx.version < PRODUCER_FENCED => {
            ErrorCode::InvalidProducerEpoch.code()
        }
        Err(code) => code.code(),
    };
    AddOffsetsToTxnResponse::default().with_error_code(code)
}

async fn add(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    let access = &ctx.access;
    access.transactional_id(Operation::WRITE, &req.transactional_id)?;
    access.group(Operation::READ, &req.group_id)?;
    if req.transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(index) = broker.groups().partition_of(&req.group_id) else {
        broker
            .host
            .create_missing(vec![topic_name::OFFSETS.to_owned()], audit::component("broker"));
        return Err(ErrorCode::CoordinatorNotAvailable);
    };
    let transactional_id: Arc<str> = Arc::from(&**req.transactional_id);
    let request = TxnRequest::Add {
        transactional_id: Arc::clone(&transactional_id),
        producer: ProducerIdAndEpoch::new(req.producer_id.0, req.producer_epoch),
        partitions: BTreeMap::from([(Arc::from(topic_name::OFFSETS), BTreeSet::from([index]))]),
        client_version: 0,
    };
    let timeout = broker.config().transactions.add_partitions_retry_max;
    let transactions = broker.transactions();
    transactions.call_with_retries(&transactional_id, request, timeout, || ()).await?;
    Ok(())
}

impl_response!(AddOffsetsToTxnResponse, quota: throttled, errors: [error_code]);
