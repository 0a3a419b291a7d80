//! StreamsGroupHeartbeat (key 88), v0-v1: a member of a streams group joins, lives and leaves, and is told its tasks (KIP-1071).
//!
//! - The rules are in `coordinator::group::streams`.
//! - The application's internal topics are created here, with the member's permissions. The member is told that they are missing until its
//!   next heartbeat finds them.
//!
//! Versions: v1 tags that a member lacks, and static members.

use std::{collections::BTreeSet, sync::Arc};

use controller::{decisions::topics::NewTopic, error::RefusalCause};
use coordinator::group::streams::{
    MISSING_INTERNAL_TOPICS, StreamsHeartbeatResult, WAITING_INTERVAL_MS, topics, topology_record,
};
use host::request::{Context, audit};
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use protocol::{error::ErrorCode, records::group::StreamsGroupTopologyValue, topic_name};
use security::acl::Operation;

use super::common::leave_delivery;
use crate::broker::Broker;

/// A response names at most this many failures.
const FAILURES_MAX: usize = 3;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    if !is_served(broker) {
        return refused(ErrorCode::UnsupportedVersion, None);
    }
    if let Err(forbidden) = ctx.access.group(Operation::READ, &req.group_id) {
        return refused(forbidden.into(), None);
    }
    if let Some(topology) = &req.topology.as_ref().map(topology_record) {
        if let Err(why) = check_names(topology) {
            return refused(ErrorCode::StreamsInvalidTopology, Some(why));
        }
        let mut topics = topics(topology);
        let forbidden = topics.find_map(|topic| ctx.access.topic(Operation::DESCRIBE, topic).err());
        if let Some(forbidden) = forbidden {
            return refused(forbidden.into(), None);
        }
    }
    let group_id = req.group_id.clone();
    if req.member_epoch < 0 {
        let call_local = || async {
            let left = broker.groups().call_group(&group_id, ctx.sent(req.clone()));
            Ok(left.await?.response)
        };
        let left = leave_delivery::deliver(broker, ctx, &group_id, &req, call_local);
        return left.await.unwrap_or_else(|code| refused(code, None));
    }
    let sent = ctx.sent(req);
    match broker.groups().call_group(&group_id, sent).await {
        Ok(StreamsHeartbeatResult { response, missing }) if missing.is_empty() => response,
        Ok(StreamsHeartbeatResult { mut response, missing }) => {
            let failures = create(broker, ctx, missing).await;
            if failures.is_empty() {
                // They are there now.
                response.heartbeat_interval_ms =
                    response.heartbeat_interval_ms.min(WAITING_INTERVAL_MS);
            }
            let status = response.status.iter_mut().flatten();
            for status in status.filter(|it| it.status_code == MISSING_INTERNAL_TOPICS) {
                for failure in failures.iter().take(FAILURES_MAX) {
                    status.status_detail = format!("{} {failure}", status.status_detail).into();
                }
            }
            response
        }
        Err(code) => refused(code, None),
    }
}

/// Whether this cluster has streams groups.
pub(super) fn is_served(broker: &Broker) -> bool {
    broker.config().streams.is_served && 1 <= broker.image().feature("streams.version")
}

fn refused(code: ErrorCode, why: Option<String>) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse::default()
        .with_error_code(code.code())
        .with_error_message(why.map(Into::into))
        .with_status(Some(Vec::new()))
}

fn check_names(topology: &StreamsGroupTopologyValue) -> Result<(), String> {
    let names: BTreeSet<&str> = topics(topology).collect();
    let internal = names.iter().copied().filter(|it| topic_name::is_internal(it));
    let internal: Vec<&str> = internal.collect();
    if !internal.is_empty() {
        let names = internal.join(", ");
        return Err(format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        ));
    }
    let invalid = names.into_iter().filter(|it| topic_name::check(it).is_err());
    let invalid: Vec<&str> = invalid.collect();
    if invalid.is_empty() {
        Ok(())
    } else {
        Err(format!("Topic names {} are not valid topic names.", invalid.join(", ")))
    }
}

/// Says why topics could not be created.
async fn create(broker: &Broker, ctx: &Context, topics: Vec<NewTopic>) -> Vec<String> {
    let may = |topic: &NewTopic| ctx.access.create_topic(&topic.name).is_ok();
    let (allowed, forbidden): (Vec<_>, Vec<_>) = topics.into_iter().partition(may);
    let mut failures = Vec::new();
    if !forbidden.is_empty() {
        let names: Vec<&str> = forbidden.iter().map(|topic| &*topic.name).collect();
        failures.push(format!("Unauthorized to CREATE on topics {}.", names.join(", ")));
    }
    if allowed.is_empty() {
        return failures;
    }
    let names: Vec<String> = allowed.iter().map(|topic| topic.name.clone()).collect();
    match broker.create_topics(allowed, &audit::sender(ctx)).await {
        Ok(outcomes) => {
            for (name, outcome) in names.iter().zip(outcomes) {
                match outcome {
                    Ok(()) => tracing::info!(topic = name, "created for a streams application"),
                    // Another member was first.
                    Err(refusal) if refusal.reason == RefusalCause::TopicAlreadyExists => (),
                    Err(refusal) => {
                        broker.warn_of_refusal(name, &refusal);
                        failures.push(format!("Creating {name} failed: {refusal}"));
                    }
                }
            }
        }
        Err(err) => failures.push(format!("Creating them failed: {err}")),
    }
    failures
}

impl_response!(StreamsGroupHeartbeatResponse, quota: throttled, errors: [error_code]);
