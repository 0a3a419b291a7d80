//! TxnOffsetCommit (key 28), v0-v6: store the offsets up to which a group has read, as part of a producer's transaction.
//!
//! - The offsets become visible when the transaction commits, and never if it aborts.
//! - AddOffsetsToTxn must have added the group's partition to the transaction. From v5 on, this request adds it.
//! - Partitions that do not exist are refused here, each on its own. They come first in the response, as in Apache Kafka.
//!
//! Versions: v2 leader epoch, v3 member and generation (KIP-447), v4 TRANSACTION_ABORTABLE, v5 no AddOffsetsToTxn
//! (KIP-890), v6 topic ids instead of names, member epochs and their errors (KIP-848).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coordinator::ProducerIdAndEpoch;
use coordinators::{
    verification,
    verification::{TxnSupport, TxnVerification},
};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    txn_offset_commit_request::TxnOffsetCommitRequestTopic,
};
use protocol::{error::ErrorCode, topic_name};
use security::acl::Operation;
use storage::producers::VerificationGuard;

use super::common::committed_topics::{
    RequestedTopic, TopicKey, flush_consumed, merge_responses, refuse, split_refused,
};
use crate::broker::Broker;

/// The first version whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 4;

/// The first version that makes the group part of the transaction.
const ADDING: i16 = 5;

/// The first version that names topics by their ids.
const TOPIC_IDS: i16 = 6;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    mut req: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let requested = std::mem::take(&mut req.topics);
    let by = match ctx.version {
        TOPIC_IDS.. => TopicKey::Id,
        _ => TopicKey::Name,
    };
    let may_write = ctx.access.transactional_id(Operation::WRITE, &req.transactional_id);
    let allowed = may_write.and_then(|()| ctx.access.group(Operation::READ, &req.group_id));
    if let Err(forbidden) = allowed {
        let named = requested.iter().map(RequestedTopic::new).collect();
        return TxnOffsetCommitResponse::default()
            .with_topics(refuse::<TxnOffsetCommitRequestTopic>(named, forbidden.into()));
    }
    let (known, refused) = split_refused(&broker.image(), ctx, by, requested);
    let mut committed = Vec::new();
    if !known.is_empty() {
        let named: Vec<RequestedTopic> = known.iter().map(RequestedTopic::new).collect();
        flush_consumed(broker, &known).await;
        req.topics = known;
        committed = match commit(broker, ctx, req).await {
            Ok(response) => response.topics,
            Err(code) => refuse::<TxnOffsetCommitRequestTopic>(named, code),
        };
    }
    TxnOffsetCommitResponse::default()
        .with_topics(merge_responses::<TxnOffsetCommitRequestTopic>(refused, committed))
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
    let client = TxnSupport::of(ctx.version, ABORTABLE, ADDING);
    let must_be_verified = broker.config().transactions.partition_verification_enable;
    let standing = if must_be_verified || client == TxnSupport::Adding {
        verified(broker, ctx, client, index, &req).await?
    } else {
        VerificationGuard::Unverified
    };
    let group_id = req.group_id.clone();
    broker.groups().call_group_in_transaction(&group_id, ctx.sent(req), standing).await
}

/// Verifies that the partition that holds the group is part of the transaction.
async fn verified(
    broker: &Broker,
    ctx: &Context,
    client: TxnSupport,
    index: i32,
    req: &TxnOffsetCommitRequest,
) -> Result<VerificationGuard, ErrorCode> {
    let producer = ProducerIdAndEpoch::new(req.producer_id.0, req.producer_epoch);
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
    let verification = TxnVerification {
        client,
        transactional_id: Arc::from(req.transactional_id.as_str()),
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

/// Maps the error of a call to the transaction coordinator to the code that the producer gets.
fn unverified(code: ErrorCode) -> ErrorCode {
    match code {
        // Producers do not expect NETWORK_EXCEPTION here. This code makes them retry at the same broker.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        code => code,
    }
}

impl_response!(TxnOffsetCommitResponse, quota: throttled, errors: [topics.partitions.error_code]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_retries_when_the_coordinator_of_its_transaction_does_not_respond() {
        let told = unverified(ErrorCode::NetworkException);
        assert_eq!(told, ErrorCode::CoordinatorLoadInProgress);
        let told = unverified(ErrorCode::ProducerFenced);
        assert_eq!(told, ErrorCode::ProducerFenced);
    }
}
