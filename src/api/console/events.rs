//! The queries for this broker's events, and for those that stopped brokers have left with it.

use console::reports::{
    QueryResult,
    events::{EVENTS_MAX, Event, EventKind, EventsQuery, RefusalReason},
    last_state::{LastState, LastStatesQuery},
};
use security::acl::{Operation, ResourceType, access::RequestAccess};

use super::QueryCall;

pub(super) async fn handle(call: QueryCall<'_>, query: EventsQuery) -> QueryResult<Vec<Event>> {
    call.describe_cluster()?;
    let mut events = call.broker.services.events.newest(|kind| query.selects(kind), EVENTS_MAX);
    events.retain_mut(|event| redact(&mut event.kind, &call.ctx.access));
    events.truncate(query.limit);
    Ok(events)
}

pub(super) async fn last_states(
    call: QueryCall<'_>,
    _: LastStatesQuery,
) -> QueryResult<Vec<LastState>> {
    call.describe_cluster()?;
    let mut states =
        call.broker.services.last_states.of_stopped(&call.broker.image(), call.ctx.now);
    for state in &mut states {
        state.events.retain_mut(|event| redact(&mut event.kind, &call.ctx.access));
    }
    Ok(states)
}

/// Removes what the user may not see, and returns whether anything is left. A denial names its resource, as the ACLs do that the same
/// permission shows.
fn redact(kind: &mut EventKind, access: &RequestAccess) -> bool {
    match kind {
        EventKind::RefusedBatch { topic, reason, .. } => {
            let read = 1 << Operation::READ.0;
            if let RefusalReason::SchemaViolation(fault) = reason
                && access.operations(read, ResourceType::TOPIC, topic) == 0
            {
                *fault = None;
            }
            access.sees_topic(topic)
        }
        EventKind::Rebalance { group, .. } => access.sees_group(group),
        EventKind::LeaderChange { partitions, .. } | EventKind::IsrChange { partitions, .. } => {
            let named = &mut partitions.named;
            named.retain(|(topic, _)| access.sees_topic(topic));
            !named.is_empty()
        }
        EventKind::OversizedRequest { .. }
        | EventKind::InvalidRequest { .. }
        | EventKind::Denial { .. }
        | EventKind::FailedAuthentication { .. }
        | EventKind::Fencing { .. } => true,
    }
}
