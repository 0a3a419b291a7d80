//! The query for the errors that this broker has sent to its clients.

use console::reports::{
    QueryResult,
    refusals::{RefusalReport, RefusalsQuery, RefusedRequest, RefusedResource},
};
use security::acl::access::RequestAccess;

use super::QueryCall;

pub(super) async fn handle(
    call: QueryCall<'_>,
    query: RefusalsQuery,
) -> QueryResult<RefusalReport> {
    call.describe_cluster()?;
    let mut report = call.broker.services.events.refusals.lock().report(&query);
    report.refusals.retain_mut(|it| {
        redact(&mut it.item, &call.ctx.access);
        query.selects(&it.item)
    });
    Ok(report)
}

/// Removes what the user may not see. The error itself stays, or its client would look healthy.
fn redact(refused: &mut RefusedRequest, access: &RequestAccess) {
    let is_visible = match &refused.resource {
        // A message may name anything.
        RefusedResource::Unnamed => !access.has_authorizer(),
        RefusedResource::Topic(name) => access.sees_topic(name),
        RefusedResource::Group(id) => access.sees_group(id),
        RefusedResource::TransactionalId(id) => access.sees_transactional_id(id),
        RefusedResource::Subject(name) => access.sees_topic(registry::rest::topic_of(name)),
    };
    if !is_visible {
        refused.resource = RefusedResource::Unnamed;
        refused.settings.clear();
        refused.message.clear();
    }
}
