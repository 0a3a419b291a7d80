//! DescribeTransactions (key 65), v0: the state of transactional ids (KIP-664).
//!
//! Each id has its own result, which comes from its coordinator.

use std::{collections::HashSet, sync::Arc};

use coordinator::transaction::request::{TxnRequest, TxnResponse};
use host::request::Context;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
    describe_transactions_response::TransactionState,
};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::repeat_budget::{self, RepeatBudget};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut states = Vec::with_capacity(req.transactional_ids.len());
    let mut named = HashSet::new();
    let mut budget = RepeatBudget::default();
    for transactional_id in req.transactional_ids {
        let is_new = named.insert(transactional_id.clone());
        if !is_new && !budget.is_left() {
            states.push(refused(repeat_budget::REFUSED).with_transactional_id(transactional_id));
            continue;
        }
        if let Err(forbidden) = ctx.access.transactional_id(Operation::DESCRIBE, &transactional_id)
        {
            let refused = refused(forbidden.into());
            states.push(refused.with_transactional_id(transactional_id));
            continue;
        }
        let request = TxnRequest::Describe(Arc::from(&**transactional_id));
        let described = match broker.transactions().call(&transactional_id, request).await {
            Ok(TxnResponse::Described(described)) => *described,
            Ok(_) => refused(ErrorCode::UnknownServerError),
            Err(code) => refused(code),
        };
        let mut described = described.with_transactional_id(transactional_id);
        let topics = &mut described.topics;
        topics.retain(|topic| ctx.access.sees_topic(&topic.topic));
        if !is_new {
            budget.take(&described, ctx.version);
        }
        states.push(described);
    }
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

fn refused(code: ErrorCode) -> TransactionState {
    TransactionState::default().with_error_code(code.code())
}

impl_response!(DescribeTransactionsResponse, quota: throttled, errors: [transaction_states.error_code]);
