//! OffsetCommit (key 8), v2-v10: store the offsets up to which a group has read.
//!
//! - Partitions that do not exist are refused here, each on its own, and the others go to the group coordinator. If none is left, the
//!   coordinator is not called and does not validate the commit.
//! - The partitions that were refused here come first in the response, as in Apache Kafka.
//! - The empty group id is a group like others: very old consumers commit under it.
//!
//! Versions: v5 no retention of its own, v6 leader epoch, v7 group instance id (KIP-345), v9 member epochs and their
//! errors (KIP-848), v10 topic ids instead of names (KIP-848).

use host::request::Context;
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, offset_commit_request::OffsetCommitRequestTopic,
};
use security::acl::Operation;

use super::common::committed_topics::{
    RequestedTopic, TopicKey, flush_consumed, merge_responses, refuse, split_refused,
};
use crate::broker::Broker;

/// The first version that names topics by their ids.
const TOPIC_IDS: i16 = 10;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    mut req: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let requested = std::mem::take(&mut req.topics);
    let by = match ctx.version {
        TOPIC_IDS.. => TopicKey::Id,
        _ => TopicKey::Name,
    };
    if let Err(forbidden) = ctx.access.group(Operation::READ, &req.group_id) {
        let named = requested.iter().map(RequestedTopic::new).collect();
        let topics = refuse::<OffsetCommitRequestTopic>(named, forbidden.into());
        return OffsetCommitResponse::default().with_topics(topics);
    }
    let (known, refused) = split_refused(&broker.image(), ctx, by, requested);
    if known.is_empty() {
        let topics = merge_responses::<OffsetCommitRequestTopic>(refused, Vec::new());
        return OffsetCommitResponse::default().with_topics(topics);
    }
    let named: Vec<RequestedTopic> = known.iter().map(RequestedTopic::new).collect();
    flush_consumed(broker, &known).await;
    req.topics = known;
    let group_id = req.group_id.clone();
    let commit = ctx.sent(req);
    let committed = match broker.groups().call_group(&group_id, commit).await {
        Ok(response) => response.topics,
        Err(code) => refuse::<OffsetCommitRequestTopic>(named, code),
    };
    let topics = merge_responses::<OffsetCommitRequestTopic>(refused, committed);
    OffsetCommitResponse::default().with_topics(topics)
}

impl_response!(OffsetCommitResponse, quota: throttled, errors: [topics.partitions.error_code]);
