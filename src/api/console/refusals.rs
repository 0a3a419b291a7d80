//! The query for the errors that this broker has sent to its clients.

use std::sync::Arc;

use console::reports::{
    QueryError,
    refusals::{RefusalReport, RefusalsQuery, RefusedRequest, RefusedResource},
};
use host::request::Context;
use security::acl::access::RequestAccess;

use super::topics::describe_cluster;
use crate::broker::Broker;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    query: RefusalsQuery,
) -> Result<RefusalReport, QueryError> {
    describe_cluster(ctx)?;
    let mut report = broker.services.events.refusals.lock().report(&query);
    report.refusals.retain_mut(|it| {
        redact(&mut it.item, &ctx.access);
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
