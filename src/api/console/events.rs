//! The query for this broker's events.

use std::sync::Arc;

use console::reports::{
    Refusal,
    events::{Event, Events, Kind, Reason},
};
use security::acl::{Operation, ResourceType, access::Access};

use crate::{broker::Broker, request::Context};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    query: Events,
) -> Result<Vec<Event>, Refusal> {
    if !ctx.access.has_cluster(Operation::DESCRIBE) {
        return Err(Refusal::Forbidden("DESCRIBE on the cluster".to_owned()));
    }
    let (topic, group) = (query.topic.as_deref(), query.group.as_deref());
    let mut events = broker.services.events.newest(|kind| {
        topic.is_none_or(|it| kind.names_topic(it)) && group.is_none_or(|it| kind.names_group(it))
    });
    events.retain_mut(|event| redact(&mut event.kind, &ctx.access));
    events.truncate(query.limit);
    Ok(events)
}

/// Removes what the user may not see, and returns whether anything is left. A denial names its resource, as the ACLs do that the same
/// permission shows.
fn redact(kind: &mut Kind, access: &Access) -> bool {
    match kind {
        Kind::RefusedBatch { topic, reason, .. } => {
            let read = 1 << Operation::READ.0;
            if let Reason::SchemaViolation(fault) = reason
                && access.operations(read, ResourceType::TOPIC, topic) == 0
            {
                *fault = None;
            }
            access.sees_topic(topic)
        }
        Kind::Rebalance { group, .. } => access.sees_group(group),
        Kind::LeaderChange { partitions, .. } | Kind::IsrChange { partitions, .. } => {
            let named = &mut partitions.named;
            named.retain(|(topic, _)| access.sees_topic(topic));
            !named.is_empty()
        }
        Kind::OversizedRequest { .. }
        | Kind::InvalidRequest { .. }
        | Kind::Denial { .. }
        | Kind::FailedLogin { .. }
        | Kind::Fencing { .. } => true,
    }
}
