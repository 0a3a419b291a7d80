//! ListTransactions (key 66), v0-v2: the transactional ids that this broker coordinates (KIP-664).
//!
//! - A state filter that is not the exact name of a state matches nothing, and the response lists it as unknown.
//! - The duration counts from the begin of the transaction; an id that has never had one is older than any.
//! - The pattern has to match the whole of an id, in RE2's syntax.
//!
//! Versions: v1 duration (KIP-994), v2 pattern (KIP-1152).

use std::{collections::HashSet, sync::Arc};

use coordinator::transaction::{
    request::{TxnFilter, TxnRequest, TxnResponse},
    state::TxnStatus,
};
use host::request::Context;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use protocol::error::ErrorCode;
use regex::{Regex, RegexBuilder};

use crate::broker::Broker;

/// The limit on the memory of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// The limit on the depth of nested brackets in a pattern.
const NESTING_MAX: u32 = 100;

/// Longer patterns are refused unread.
const LENGTH_MAX: usize = 32 << 10;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let response = ListTransactionsResponse::default();
    let pattern = match req.transactional_id_pattern.as_deref() {
        None | Some("") => None,
        Some(pattern) => match whole(pattern) {
            Some(pattern) => Some(pattern),
            None => {
                return response.with_error_code(ErrorCode::InvalidRegularExpression.code());
            }
        },
    };
    let mut statuses = HashSet::new();
    let mut unknown = Vec::new();
    for name in &req.state_filters {
        match status(name) {
            Some(status) => statuses.extend(status),
            None => unknown.push(name.clone()),
        }
    }
    let filter = TxnFilter {
        statuses: (!req.state_filters.is_empty()).then_some(statuses),
        producer_ids: Arc::new(req.producer_id_filters.iter().map(|id| id.0).collect()),
        longer_than_ms: (0 <= req.duration_filter).then_some(req.duration_filter),
        pattern,
    };
    let runtime = broker.transactions().runtime();
    let mut listed = Vec::new();
    for index in runtime.coordinated() {
        let request = TxnRequest::List(filter.clone());
        match runtime.call_partition(index, request).await {
            Ok(TxnResponse::Listed(states)) => listed.extend(states),
            // It has just gone to another broker, or cannot be read.
            Ok(_) | Err(ErrorCode::NotCoordinator) => (),
            Err(code) => return response.with_error_code(code.code()),
        }
    }
    listed.retain(|one| ctx.access.sees_transactional_id(&one.transactional_id));
    response.with_unknown_state_filters(unknown).with_transaction_states(listed)
}

/// `None` if there is no such state; nothing is ever in the last two.
fn status(name: &str) -> Option<Option<TxnStatus>> {
    Some(match name {
        "Empty" => Some(TxnStatus::Empty),
        "Ongoing" => Some(TxnStatus::Ongoing),
        "PrepareCommit" => Some(TxnStatus::PrepareCommit),
        "PrepareAbort" => Some(TxnStatus::PrepareAbort),
        "CompleteCommit" => Some(TxnStatus::CompleteCommit),
        "CompleteAbort" => Some(TxnStatus::CompleteAbort),
        "Dead" | "PrepareEpochFence" => None,
        _ => return None,
    })
}

fn whole(pattern: &str) -> Option<Regex> {
    if LENGTH_MAX < pattern.len() {
        return None;
    }
    let build = |pattern: &str| {
        let regex = RegexBuilder::new(pattern)
            .size_limit(COMPILED_BYTES_MAX)
            .dfa_size_limit(COMPILED_BYTES_MAX)
            .nest_limit(NESTING_MAX)
            .build();
        regex.ok()
    };
    // The pattern must be valid by itself. One that closes more brackets than it opens must not be completed by the brackets added here.
    build(pattern)?;
    build(&format!("\\A(?:{pattern})\\z"))
}

impl_response!(ListTransactionsResponse, quota: throttled, errors: [error_code]);
