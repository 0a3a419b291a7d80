//! InitProducerId (key 22), v0-v5: an id and an epoch under which a producer numbers its batches, so that a retry is
//! recognised and nothing is written twice.
//!
//! - Without a transactional id, every request gets a new producer id, at epoch 0. That includes a producer whose sequences are beyond
//!   repair (v3), because nothing is remembered of its old id.
//! - Ids come in blocks from the controller, which first writes each block to its log. The rest of a block is never given out after the
//!   broker stops. While no block is available, the response is COORDINATOR_LOAD_IN_PROGRESS.
//! - A transactional id keeps its producer id and gets a new epoch, which fences the previous producer. An unfinished transaction of that
//!   producer is aborted first, and CONCURRENT_TRANSACTIONS makes the new one retry.
//! - A producer that recovers from an error sends its id and epoch (v3), and is itself fenced if another producer has come since.
//!
//! Versions: v3 a producer's former id and epoch (KIP-360), v4 PRODUCER_FENCED.

use std::sync::Arc;

use coordinator::{
    ProducerIdAndEpoch,
    transaction::request::{TxnRequest, TxnResponse},
};
use host::request::{Context, Error};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use protocol::error::ErrorCode;
use security::acl::Operation;
use tracing::info;

use crate::broker::Broker;

/// The producer id of a request that knows none, or of a response that gives none.
const NO_ID: i64 = -1;
const NO_EPOCH: i16 = -1;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED: i16 = 4;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let refused = |code: ErrorCode| {
        let code = match code {
            ErrorCode::ProducerFenced if ctx.version < PRODUCER_FENCED => {
                ErrorCode::InvalidProducerEpoch
            }
            code => code,
        };
        InitProducerIdResponse::default()
            .with_error_code(code.code())
            .with_producer_id(ProducerId(NO_ID))
            .with_producer_epoch(NO_EPOCH)
    };
    let outcome = init(broker, ctx, &req).await;
    if let Some(transactional_id) = &req.transactional_id {
        log_outcome(broker, ctx, transactional_id, &outcome);
    }
    match outcome {
        Ok(producer) => InitProducerIdResponse::default()
            .with_producer_id(ProducerId(producer.id))
            .with_producer_epoch(producer.epoch),
        Err(err) => refused(err.code()),
    }
}

/// Logs the clients of a transactional id. Two applications that share one by mistake fence each other in turns, and only the log can tell
/// who they are.
fn log_outcome(
    broker: &Broker,
    ctx: &Context,
    transactional_id: &str,
    outcome: &Result<ProducerIdAndEpoch, Error>,
) {
    let peer = ctx.peer;
    let client_id = ctx.client_id.as_deref();
    match outcome {
        Ok(ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch }) => info!(
            ?transactional_id,
            producer_id, producer_epoch, %peer, client_id,
            "initialized a producer; producers with earlier epochs are fenced"
        ),
        Err(err) if err.code() == ErrorCode::ProducerFenced => {
            // A fenced producer may retry without end.
            if broker.should_log(peer, &format!("{transactional_id} is fenced")) {
                info!(
                    ?transactional_id,
                    %peer, client_id,
                    "a fenced producer tried to continue; another producer was initialized after it"
                );
            }
        }
        Err(_) => (),
    }
}

async fn init(
    broker: &Broker,
    ctx: &Context,
    req: &InitProducerIdRequest,
) -> Result<ProducerIdAndEpoch, Error> {
    match &req.transactional_id {
        Some(id) => ctx.access.transactional_id(Operation::WRITE, id)?,
        None => ctx.access.idempotent_write()?,
    }
    let is_known = req.producer_id.0 != NO_ID;
    if is_known != (req.producer_epoch != NO_EPOCH) {
        return Err(Error::InvalidRequest("a producer id and an epoch belong together"));
    }
    let Some(transactional_id) = &req.transactional_id else {
        let id = broker.next_producer_id().await?;
        return Ok(ProducerIdAndEpoch { id, epoch: 0 });
    };
    if transactional_id.is_empty() {
        return Err(Error::InvalidRequest("the transactional id is empty"));
    }
    let config = broker.config();
    if !config.transactions.is_timeout(req.transaction_timeout_ms) {
        return Err(Error::InvalidTransactionTimeout);
    }
    drop(config);
    let transactional_id: Arc<str> = Arc::from(&***transactional_id);
    let mut new_id = None;
    loop {
        let request = TxnRequest::Init {
            transactional_id: Arc::clone(&transactional_id),
            expected: is_known
                .then_some(ProducerIdAndEpoch::new(req.producer_id.0, req.producer_epoch)),
            timeout_ms: req.transaction_timeout_ms,
            new_id,
        };
        let response = broker.transactions().call(&transactional_id, request).await;
        match response.map_err(|code| Error::Transaction(code, None))? {
            TxnResponse::Producer(producer) => return Ok(producer),
            TxnResponse::NeedsId if new_id.is_none() => {
                new_id = Some(broker.next_producer_id().await?);
            }
            _ => return Err(Error::Unprocessable("unexpected response from the coordinator")),
        }
    }
}

impl_response!(InitProducerIdResponse, quota: throttled, errors: [error_code]);
