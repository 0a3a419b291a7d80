//! The table of sordini's own calls. A row has a call's types, its route, its permission, its audit lines and its handler.
//!
//! Metrics, quotas, forwarding and ApiVersions need only a call's API key. A call is declared by [`client::own_calls`] in the lowest crate
//! that sends it, and the compiler checks its row against that declaration.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use client::{
    BrokerError,
    audit::{AuditSearchResult, SearchAudit},
    balancing::CallBalancer,
    credentials::{
        CredentialVerdict, ExportCredentials, ExportedCredential, ImportCredential,
        MatchCredentials,
    },
    health::{DescribeHealth, HealthReport},
    mirrors::*,
    own_call::{OwnCall, response, to_json},
    scrub::{ScrubProgress, ScrubTopic},
    undelete::{DeletedTopic, ListDeletedTopics, UndeleteTopic, UndeletedTopic},
};
use controller::decisions::undelete::plan::DeletedCopiesReport;
use futures_util::future::BoxFuture;
use host::{
    ChangeMirror,
    request::{Context, ListenerRole, error::refusal},
};
use mirrors::nodes::*;
use protocol::{
    api::ApiKey,
    error::ErrorCode,
    own_call::{CallRequest, CallResponse},
};
use security::acl::Operation;
use undelete::nodes::{DecideUndelete, ReportDeletedCopies, decide_here};
use uuid::Uuid;

use super::{
    audit::changes::own_calls::{self as audit, AuditedCall},
    health,
};
use crate::{
    api::{call_balancer, export_credentials, import_credential, match_credentials, scrub_topic},
    broker::Broker,
};

const KIB: usize = 1 << 10;

/// The senders of a call, and the node that serves it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallRoute {
    /// A client sends the call, and the broker that receives it serves it.
    Here,
    /// A client sends the call, and a broker forwards it to the active controller.
    ActiveController,
    /// A node sends the call to a listener with this role. The sender needs CLUSTER_ACTION.
    BetweenNodes(ListenerRole),
}

/// Defines [`route`], [`audited`] and [`serve`] from the rows.
macro_rules! table {
    (
        |$broker:ident, $ctx:ident, $call:ident, $timeout_ms:ident|
        from_clients { $($request:ident => $response:ty {
            route: $route:ident, size_max: $size_max:expr, permission: $permission:expr, audit: $audit:expr, handler: $handler:expr,
        })* }
        between_nodes { $($node_request:ident => $node_response:ty { listener: $role:ident, handler: $node_handler:expr, })* }
    ) => {
        /// Returns the route of an own call, or `None` for any other API.
        pub(super) fn route(key: ApiKey) -> Option<CallRoute> {
            match key {
                $(ApiKey::$request => Some(CallRoute::$route),)*
                $(ApiKey::$node_request => Some(CallRoute::BetweenNodes(ListenerRole::$role)),)*
                _ => None,
            }
        }

        /// Returns a call's changes for the audit log, or `None` if the call changes nothing or cannot be read.
        #[allow(unused_variables, reason = "some calls are never audited")]
        pub(super) fn audited(key: ApiKey, req: &CallRequest) -> Option<AuditedCall> {
            match key {
                $(ApiKey::$request => {
                    let $call: $request = parse(req, $size_max).ok()?;
                    $audit
                })*
                _ => None,
            }
        }

        /// Parses a call, checks a client's permission, and runs the handler. The result is JSON.
        #[allow(unused_variables, reason = "some calls have no fields")]
        fn serve<'a>(
            $broker: &'a Arc<Broker>,
            $ctx: &'a Context,
            key: ApiKey,
            req: &'a CallRequest,
        ) -> Option<BoxFuture<'a, Result<Bytes, BrokerError>>> {
            let $timeout_ms = req.timeout_ms;
            let serving: BoxFuture<'a, Result<Bytes, BrokerError>> = match key {
                $(ApiKey::$request => Box::pin(async move {
                    let $call: $request = parse(req, $size_max)?;
                    let permission: Result<(), BrokerError> = $permission;
                    permission?;
                    let outcome: Result<$response, BrokerError> = $handler;
                    encode::<$request>(outcome)
                }),)*
                $(ApiKey::$node_request => Box::pin(async move {
                    let $call: $node_request = parse(req, usize::MAX)?;
                    let outcome: Result<$node_response, BrokerError> = $node_handler;
                    encode::<$node_request>(outcome)
                }),)*
                _ => return None,
            };
            Some(serving)
        }
    };
}

table! {
    |broker, ctx, call, timeout_ms|
    // A client's call is parsed and audited before it is authorized, so its size has a limit. A handler whose row has the permission
    // `Ok(())` leaves out what the client may not describe.
    from_clients {
        ListDeletedTopics => Vec<DeletedTopic> {
            route: Here, size_max: KIB, permission: Ok(()), audit: None,
            handler: broker.services.undelete.list(ctx).await,
        }
        UndeleteTopic => UndeletedTopic {
            route: Here, size_max: 16 * KIB, permission: may_undelete(ctx, &call.topic), audit: Some(audit::undelete_topic(call)),
            handler: broker.services.undelete.undelete(ctx, &call.topic, call.topic_id, &call.decisions, timeout_ms).await,
        }
        // The limit holds the names of some 4,000 topics of the greatest length.
        CallBalancer => balancer::status::BalancerStatus {
            route: ActiveController, size_max: 1024 * KIB,
            permission: on_cluster(ctx, if call.call.is_change() { Operation::ALTER } else { Operation::DESCRIBE }),
            audit: audit::call_balancer(call),
            handler: call_balancer::handle(broker, ctx, call.call, timeout_ms).await.map_err(refusal),
        }
        ScrubTopic => ScrubProgress {
            route: Here, size_max: KIB, permission: on_cluster(ctx, Operation::ALTER), audit: None,
            handler: scrub_topic::handle(broker, &call).map_err(refusal),
        }
        DescribeHealth => HealthReport {
            route: Here, size_max: KIB, permission: Ok(()), audit: None,
            handler: Ok(health::report(broker, ctx, call.scope).await),
        }
        SearchAudit => AuditSearchResult {
            route: Here, size_max: KIB, permission: on_cluster(ctx, Operation::DESCRIBE_CONFIGS), audit: None,
            handler: health::search_audit(broker, ctx, &call.search).await,
        }
        // The limit leaves room for a connection's certificates, and in the next rows for long lists of topics.
        CreateMirror => CreatedMirror {
            route: Here, size_max: 512 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: Some(audit::create_mirror(call)),
            handler: broker.services.mirrors.operations(ctx, timeout_ms).create(call.mirror, call.connection).await,
        }
        StartMirror => StartedTopics {
            route: Here, size_max: 512 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: Some(audit::start_mirror(call)),
            handler: broker.services.mirrors.operations(ctx, timeout_ms).start(&call).await,
        }
        DrainMirror => () {
            route: Here, size_max: 512 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: None,
            handler: broker.services.mirrors.operations(ctx, timeout_ms).drain(&call.mirror, &call.topics).await,
        }
        StopMirror => MirrorDescription {
            route: Here, size_max: 512 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: Some(audit::stop_mirror(call)),
            handler: broker.services.mirrors.operations(ctx, timeout_ms).stop(&call.mirror, &call.topics).await,
        }
        DeleteMirror => () {
            route: Here, size_max: 16 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: Some(audit::delete_mirror(call)),
            handler: broker.services.mirrors.operations(ctx, timeout_ms).delete(call.mirror).await,
        }
        DescribeMirror => MirrorDescription {
            route: Here, size_max: 16 * KIB, permission: on_cluster(ctx, Operation::DESCRIBE), audit: None,
            handler: broker.services.mirrors.operations(ctx, timeout_ms).describe(&call.mirror).await,
        }
        ListMirrors => Vec<MirrorSummary> {
            route: Here, size_max: KIB, permission: on_cluster(ctx, Operation::DESCRIBE), audit: None,
            handler: Ok(broker.services.mirrors.operations(ctx, timeout_ms).list().await),
        }
        DescribeMirrorOrigins => BTreeMap<Uuid, Uuid> {
            route: Here, size_max: 512 * KIB, permission: Ok(()), audit: None,
            handler: Ok(broker.services.mirrors.operations(ctx, timeout_ms).origins(&call.topic_ids)),
        }
        DescribeMirrorStops => BTreeMap<Uuid, i64> {
            route: Here, size_max: 512 * KIB, permission: Ok(()), audit: None,
            handler: Ok(broker.services.mirrors.operations(ctx, timeout_ms).stop_times(&call.topic_ids)),
        }
        // A client with ALTER on the cluster can already set any password.
        ExportCredentials => Vec<ExportedCredential> {
            route: Here, size_max: 256 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: Some(audit::export_credentials(call)),
            handler: Ok(export_credentials::handle(broker, &call)),
        }
        ImportCredential => () {
            route: ActiveController, size_max: 16 * KIB, permission: on_cluster(ctx, Operation::ALTER),
            audit: Some(audit::import_credential(call)),
            handler: import_credential::handle(broker, call.credential).await,
        }
        MatchCredentials => Vec<Option<CredentialVerdict>> {
            route: Here, size_max: 512 * KIB, permission: on_cluster(ctx, Operation::ALTER), audit: None,
            handler: Ok(match_credentials::handle(broker, &call)),
        }
    }
    // These calls need CLUSTER_ACTION, and are not audited: the audit log has the client's call that has caused them.
    between_nodes {
        ReportDeletedCopies => Vec<DeletedCopiesReport> { listener: Broker, handler: broker.services.undelete.report(call).await, }
        DecideUndelete => () { listener: Controller, handler: decide_here(broker, call).await, }
        ChangeMirror => i64 { listener: Controller, handler: call.serve(broker.controller().map_err(refusal)?).await, }
        ReportMirrorProgress => Vec<PartitionProgress> { listener: Broker, handler: Ok(broker.services.mirrors.progress(&call.mirror)), }
        ReportMirrorRounds => Option<RoundStatus> { listener: Broker, handler: Ok(broker.services.mirrors.report_rounds(&call)), }
        CommitMirroredOffsets => Option<BlockedGroups> { listener: Broker, handler: broker.services.mirrors.commit_offsets(call).await, }
        ListMirroredOffsets => CopiedOffsets { listener: Broker, handler: broker.services.mirrors.list_offsets(&call), }
        RaiseMirroredStarts => () { listener: Broker, handler: broker.services.mirrors.raise_starts(call).await, }
        ReadLogTails => Vec<LogTail> { listener: Broker, handler: broker.services.mirrors.read_log_tails(call).await, }
    }
}

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    key: ApiKey,
    req: CallRequest,
) -> CallResponse {
    let outcome = async {
        check_route(broker, ctx, key)?;
        let no_row = || BrokerError::new(ErrorCode::UnknownServerError, "The call has no handler.");
        serve(broker, ctx, key, &req).ok_or_else(no_row)?.await
    };
    response(outcome.await)
}

/// Refuses a call that has reached the wrong listener, and a client that sends a call between nodes.
fn check_route(broker: &Broker, ctx: &Context, key: ApiKey) -> Result<(), BrokerError> {
    let role = match route(key) {
        Some(CallRoute::Here) => ListenerRole::Broker,
        Some(CallRoute::BetweenNodes(role)) => {
            let why = "The principal of a node needs CLUSTER_ACTION on the cluster.";
            broker.admit_node(ctx).map_err(|it| BrokerError::new(it.0, why))?;
            role
        }
        Some(CallRoute::ActiveController) | None => return Ok(()),
    };
    let nodes = if role == ListenerRole::Broker { "brokers" } else { "controllers" };
    (ctx.role == role).ok_or_else(|| {
        let why = format!("{key:?} is served only on a listener of {nodes}.");
        BrokerError::new(ErrorCode::MismatchedEndpointType, why)
    })
}

fn parse<C: OwnCall>(req: &CallRequest, size_max: usize) -> Result<C, BrokerError> {
    let invalid =
        |why| BrokerError::new(ErrorCode::InvalidRequest, format!("The call {:?} {why}.", C::KEY));
    if size_max < req.body.len() {
        return Err(invalid(format!("has more than {} KiB", size_max / KIB)));
    }
    // The parser's message could quote a password.
    serde_json::from_slice(&req.body)
        .map_err(|_| invalid("cannot be read by this version of sordini".to_owned()))
}

fn encode<C: OwnCall>(outcome: Result<C::Response, BrokerError>) -> Result<Bytes, BrokerError> {
    outcome.map(|result| to_json(&result))
}

fn on_cluster(ctx: &Context, operation: Operation) -> Result<(), BrokerError> {
    ctx.access.cluster(operation).map_err(|it| {
        BrokerError::new(
            it.0,
            format!("Authorization failed: this needs {operation} on the cluster."),
        )
    })
}

fn may_undelete(ctx: &Context, topic: &str) -> Result<(), BrokerError> {
    let why =
        "Authorization failed: an undelete needs CREATE on the topic and ALTER on the cluster.";
    let allowed = ctx.access.create_topic(topic);
    let allowed = allowed.and_then(|()| ctx.access.cluster(Operation::ALTER));
    allowed.map_err(|it| BrokerError::new(it.0, why))
}

#[cfg(test)]
mod tests {
    use protocol::api::OWN_CALLS;

    #[test]
    fn every_own_call_has_a_row() {
        for key in OWN_CALLS {
            assert!(super::route(*key).is_some(), "{key:?}");
        }
    }
}
