//! TxnOffsetCommit (key 28), v0-v6: note down up to where a group has read, as part of a producer's transaction.
//!
//! - What is committed here is shown to nobody before the transaction has been committed, and never if it is aborted.
//! - The group's partition must have been made part of the transaction, by AddOffsetsToTxn; from v5 on it is made so
//!   by this request.
//! - Partitions that do not exist are refused here, each on its own. In the answer they stand first, as a real broker
//!   has it.
//!
//! Versions: v2 leader epoch, v3 member and generation (KIP-447), v4 TRANSACTION_ABORTABLE, v5 no AddOffsetsToTxn
//! (KIP-890), v6 topic ids instead of names, member epochs and their errors (KIP-848).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coordinator::{
    Producer,
    group::request::{Sent, TypedRequest},
};
use protocol::{
    error::ErrorCode,
    messages::{TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse},
    topic_name,
};
use security::acl::Operation;
use storage::producers::VerificationGuard;

use super::common::committed_topics::{By, Named, both, refuse, sort};
use crate::{
    broker::Broker,
    request::{Context, Error},
    services::coordinators::verification::{self, Client, Verification},
};

/// First version whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 4;

/// First version that makes the group part of the transaction.
const ADDING: i16 = 5;

/// First version that names topics by their ids.
const TOPIC_IDS: i16 = 6;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    mut req: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let asked = std::mem::take(&mut req.topics);
    let by = match ctx.version {
        TOPIC_IDS.. => By::Id,
        _ => By::Name,
    };
    let may_write = ctx.access.transactional_id(Operation::WRITE, &req.transactional_id);
    let allowed = may_write.and_then(|()| ctx.access.group(Operation::READ, &req.group_id));
    if let Err(forbidden) = allowed {
        let named = asked.iter().map(Named::new).collect();
        return TxnOffsetCommitResponse {
            topics: refuse::<TxnOffsetCommitRequestTopic>(named, forbidden.into()),
            ..TxnOffsetCommitResponse::default()
        };
    }
    let (known, refused) = sort(&broker.image(), ctx, by, asked);
    let mut answered = Vec::new();
    if !known.is_empty() {
        let named: Vec<Named> = known.iter().map(Named::new).collect();
        req.topics = known;
        answered = match commit(broker, ctx, req).await {
            Ok(answer) => answer.topics,
            Err(code) => refuse::<TxnOffsetCommitRequestTopic>(named, code),
        };
    }
    TxnOffsetCommitResponse {
        topics: both::<TxnOffsetCommitRequestTopic>(refused, answered),
        ..TxnOffsetCommitResponse::default()
    }
}

async fn commit(
    broker: &Broker,
    ctx: &Context,
    req: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, ErrorCode> {
    if req.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let index = broker.groups().partition_of(&req.group_id);
    let index = index.ok_or(ErrorCode::NotCoordinator)?;
    let client = Client::of(ctx.version, ABORTABLE, ADDING);
    let must_be_verified = broker.config().transactions.partition_verification_enable;
    let standing = if must_be_verified || client == Client::Adding {
        verified(broker, ctx, client, index, &req).await?
    } else {
        VerificationGuard::Unverified
    };
    let request = ctx.sent(req).request();
    let groups = broker.groups();
    let answer = groups.call_in_transaction(index, request, standing).await?;
    <Sent<TxnOffsetCommitRequest> as TypedRequest>::response(answer)
        .ok_or(ErrorCode::UnknownServerError)
}

/// Is the partition that keeps the group part of the transaction?
async fn verified(
    broker: &Broker,
    ctx: &Context,
    client: Client,
    index: i32,
    req: &TxnOffsetCommitRequest,
) -> Result<VerificationGuard, ErrorCode> {
    let producer = Producer::new(req.producer_id, req.producer_epoch);
    let partition = broker.partition(topic_name::OFFSETS, index);
    let partition = partition.map_err(|_| ErrorCode::NotCoordinator)?;
    let look = || {
        let standing =
            partition.verification_guard(producer.id, producer.epoch, client.bumps(), ctx.now);
        standing.map_err(|err| match Error::from(err).code() {
            code @ ErrorCode::InvalidProducerEpoch => code,
            _ => ErrorCode::NotCoordinator,
        })
    };
    let mut standing = look();
    if matches!(standing, Err(_) | Ok(VerificationGuard::Open)) {
        return standing;
    }
    let verification = Verification {
        client,
        transactional_id: Arc::from(&*req.transactional_id),
        producer,
        partitions: BTreeMap::from([(Arc::from(topic_name::OFFSETS), BTreeSet::from([index]))]),
    };
    let verified = verification::verify(broker.transactions(), &verification, || {
        let looked = look();
        std::mem::replace(&mut standing, looked) != looked
    });
    let (missing, refusal) = verified.await.map_err(unverified)?;
    if missing.is_empty() { standing } else { Err(refusal) }
}

/// What a producer is told when its transaction's coordinator has answered with this code, or not at all.
fn unverified(code: ErrorCode) -> ErrorCode {
    match code {
        // Producers do not expect it here. This one has them ask the same broker again.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        code => code,
    }
}

impl_response!(TxnOffsetCommitResponse, quota: throttled, errors: [topics.partitions.error_code], own_schema);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_asks_again_when_the_coordinator_of_its_transaction_does_not_answer() {
        let told = unverified(ErrorCode::NetworkException);
        assert_eq!(told, ErrorCode::CoordinatorLoadInProgress);
        let told = unverified(ErrorCode::ProducerFenced);
        assert_eq!(told, ErrorCode::ProducerFenced);
    }
}
