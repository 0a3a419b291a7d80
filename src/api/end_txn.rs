//! EndTxn (key 26), v0-v5: commit or abort a producer's transaction.
//!
//! - The response is sent when the decision has been written. The partitions get their markers afterwards.
//! - From v5 on, the producer continues with the epoch and the id of the response. The id is a new one when the epochs are used up. The
//!   version of the request decides this, whatever the cluster supports.
//! - From v5 on a transaction may be aborted that was not begun: the client cannot know whether it was.
//! - A producer that retries because the response was lost gets the same response again.
//!
//! Versions: v2 PRODUCER_FENCED, v4 TRANSACTION_ABORTABLE, v5 a new epoch with every transaction (KIP-890).

use std::sync::Arc;

use coordinator::{
    ProducerIdAndEpoch,
    transaction::request::{TxnRequest, TxnResponse},
};
use host::request::Context;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};
use protocol::error::ErrorCode;
use security::acl::Operation;

use crate::broker::Broker;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED: i16 = 2;

/// The first version after which the producer has another epoch.
const BUMPS: i16 = 5;

/// The producer of a response that names none.
const NONE: ProducerIdAndEpoch = ProducerIdAndEpoch { id: -1, epoch: -1 };

pub(crate) async fn handle(broker: &Broker, ctx: &Context, req: EndTxnRequest) -> EndTxnResponse {
    let (code, producer) = match end(broker, ctx, &req).await {
        Ok(producer) => (0, producer),
        Err(ErrorCode::ProducerFenced) if ctx.version < PRODUCER_FENCED => {
            (ErrorCode::InvalidProducerEpoch.code(), NONE)
        }
        Err(code) => (code.code(), NONE),
    };
    let response = EndTxnResponse::default().with_error_code(code);
    if ctx.version < BUMPS {
        return response;
    }
    response.with_producer_id(ProducerId(producer.id)).with_producer_epoch(producer.epoch)
}

async fn end(
    broker: &Broker,
    ctx: &Context,
    req: &EndTxnRequest,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let access = &ctx.access;
    access.transactional_id(Operation::WRITE, &req.transactional_id)?;
    let transactional_id: Arc<str> = Arc::from(&**req.transactional_id);
    let mut new_id = None;
    loop {
        let request = TxnRequest::End {
            transactional_id: Arc::clone(&transactional_id),
            producer: ProducerIdAndEpoch::new(req.producer_id.0, req.producer_epoch),
            commit: req.committed,
            bumps: BUMPS <= ctx.version,
            new_id,
        };
        match broker.transactions().call(&transactional_id, request).await? {
            TxnResponse::Producer(producer) => return Ok(producer),
            TxnResponse::NeedsId if new_id.is_none() => {
                let id = broker.next_producer_id().await;
                new_id = Some(id.map_err(|err| err.code())?);
            }
            _ => return Err(ErrorCode::UnknownServerError),
        }
    }
}

impl_response!(EndTxnResponse, quota: throttled, errors: [error_code]);
