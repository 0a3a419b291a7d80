//! ConsumerGroupHeartbeat (key 68), v0-v1: a member of a group of the consumer protocol joins, stays or leaves, and gets its assignment
//! (KIP-848).
//!
//! - The rules are in `coordinator::group::consumer`.
//! - A regular expression is compiled first, on a thread where it delays no other request.
//! - librdkafka gets its assignment a moment after it has changed its subscription: see [`ASSIGNMENT_DELAY`].
//! - The protocol has to be finalized, as `group.version`, and not left out of `group.coordinator.rebalance.protocols`.
//!
//! Versions: v1 subscriptions by regular expression, and member ids chosen by clients.

use std::time::Duration;

use coordinator::group::request::ConsumerHeartbeat;
use host::request::{ClientSoftware, Context};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::error::ErrorCode;
use security::acl::Operation;

use super::common::leave_delivery;
use crate::broker::Broker;

/// The time for which a response with an assignment is held back from librdkafka, if its subscription has just changed.
///
/// An application may change its subscription and unsubscribe right after that. If librdkafka (seen with 2.12 and 2.16) learns between the
/// two calls which partitions to revoke, it leaves the group in the midst of the revocation. It then joins again with a request that is
/// refused, or never. Apache Kafka takes some milliseconds to respond, and the two calls are a few microseconds apart, so the shortest
/// delay that a timer has is enough.
const ASSIGNMENT_DELAY: Duration = Duration::from_millis(1);

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let refused =
        |code: ErrorCode| ConsumerGroupHeartbeatResponse::default().with_error_code(code.code());
    if !is_served(broker) {
        return refused(ErrorCode::UnsupportedVersion);
    }
    let group_id = req.group_id.clone();
    if let Err(forbidden) = ctx.access.group(Operation::READ, &group_id) {
        return refused(forbidden.into());
    }
    let mut topics = req.subscribed_topic_names.iter().flatten();
    if let Some(forbidden) =
        topics.find_map(|topic| ctx.access.topic(Operation::DESCRIBE, topic).err())
    {
        return refused(forbidden.into());
    }
    let subscribes = req.subscribed_topic_names.is_some() || req.subscribed_topic_regex.is_some();
    let is_expression = |it: &str| !it.is_empty();
    let compiles = req.subscribed_topic_regex.as_deref().is_some_and(is_expression);
    let sent = ctx.sent(req);
    let heartbeat = if compiles {
        let compile = move || ConsumerHeartbeat::new(sent);
        match broker.services.regex_resolver.run(compile).await {
            Some(heartbeat) => heartbeat,
            None => return refused(ErrorCode::UnknownServerError),
        }
    } else {
        ConsumerHeartbeat::new(sent)
    };
    if heartbeat.sent.body.member_epoch < 0 {
        let call_local = || broker.groups().call_group(&group_id, heartbeat.clone());
        let left =
            leave_delivery::deliver(broker, ctx, &group_id, &heartbeat.sent.body, call_local);
        return left.await.unwrap_or_else(refused);
    }
    match broker.groups().call_group(&group_id, heartbeat).await {
        Ok(response) => {
            if subscribes
                && ctx.software == ClientSoftware::Librdkafka
                && response.assignment.is_some()
            {
                tokio::time::sleep(ASSIGNMENT_DELAY).await;
            }
            response
        }
        Err(code) => refused(code),
    }
}

/// Whether this cluster has the consumer protocol.
pub(super) fn is_served(broker: &Broker) -> bool {
    broker.config().groups.consumer_protocol && broker.image().feature("group.version") >= 1
}

impl_response!(ConsumerGroupHeartbeatResponse, quota: throttled, errors: [error_code]);
