//! Forwarding of clients' requests to the active controller (KIP-590): the broker's side, then the controller's.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use activity::{
    connection::ConnectionActivity,
    refusals::{RequestInputs, fields},
};
use bytes::Bytes;
use controller::metadata::ControllerLocation;
use host::{
    BACKOFF, CONTROLLER_TIMEOUT, ForwardOutcome,
    request::{Context, ListenerRole, quotas::throttle_time},
};
use kafka_protocol::messages::{EnvelopeRequest, EnvelopeResponse, RequestKind as Req};
use protocol::{
    api::{ApiKey, versions},
    error::ErrorCode,
    extensions::tag,
    request::{DecodedRequest, RequestBody, RequestHeader},
};

use super::{
    audit::{self, Attempt},
    dispatch::{self, dispatch},
    own_calls::{self, CallRoute},
    reply::{DispatchOutcome, HandlerCall, Reply},
};
use crate::{
    api,
    api::{
        common::{
            config_resource::BROKER_LOGGER, payload_checks::NewPayloadChecks, response::Response,
        },
        create_topics::retired_calls,
        envelope,
    },
    broker::{Broker, budget::HeldMemory},
};

/// The time that a broker waits for a remote controller beyond the request's timeout, which that controller enforces itself.
const REMOTE_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// Whether this request has to be [forwarded](forward) to the active controller. A node that is its cluster's only controller does not call
/// this.
pub(super) fn should_forward(broker: &Broker, ctx: &Context, request: &DecodedRequest) -> bool {
    match (ctx.role, &request.body) {
        (ListenerRole::Broker, _) => {
            is_controller_request(request) && !is_refused_locally(broker, ctx, request)
        }
        // The active controller hands over to a successor before it is removed. It must then forward the request itself, because the client
        // expects the outcome, and does not retry at the successor.
        (ListenerRole::Controller, RequestBody::Codec(Req::RemoveRaftVoter(req))) => {
            req.voter_id == broker.node_id() && broker.link().active().is_some()
        }
        (ListenerRole::Controller, _) => false,
    }
}

/// Whether the active controller serves this request, and not the broker that received it. Logger levels are each broker's own.
fn is_controller_request(request: &DecodedRequest) -> bool {
    match &request.body {
        RequestBody::Codec(Req::IncrementalAlterConfigs(req)) => {
            let mut resources = req.resources.iter();
            resources.all(|resource| resource.resource_type != BROKER_LOGGER)
        }
        RequestBody::Codec(Req::CreateTopics(req)) => !retired_calls::is_retired_call(req),
        _ => is_passed_on(request.header.api_key),
    }
}

/// Whether the requests of this API are meant for the active controller.
pub(super) fn is_passed_on(api_key: ApiKey) -> bool {
    versions::PASSED_ON.contains(&api_key)
        || own_calls::route(api_key) == Some(CallRoute::ActiveController)
}

/// Whether this broker refuses a [controller request](is_controller_request), for a reason that controllers cannot see.
fn is_refused_locally(broker: &Broker, ctx: &Context, request: &DecodedRequest) -> bool {
    match &request.body {
        RequestBody::Codec(Req::AlterConfigs(req)) => {
            let mut changes = req.resources.iter().map(api::alter_configs::change);
            changes.any(|change| change.is_refused_here(broker, ctx))
        }
        RequestBody::Codec(Req::IncrementalAlterConfigs(req)) => {
            let mut changes = req.resources.iter().map(api::incremental_alter_configs::change);
            changes.any(|change| change.is_refused_here(broker, ctx))
        }
        _ => api::common::tokens::is_refused(ctx, request.header.api_key),
    }
}

/// Passes a client's request to the active controller. If that controller is remote, it gets `frame` unchanged.
///
/// The local handler serves the request in two cases. If no controller is active within the request's timeout, the handler refuses every
/// part of the request. If the request would make a topic validate payloads by a schema that can check none, the handler refuses that
/// change. A controller would accept it, because only brokers have the schemas.
pub(super) fn forward(
    broker: &Arc<Broker>,
    ctx: Context,
    request: DecodedRequest,
    activity: Option<&Arc<ConnectionActivity>>,
    frame: Bytes,
) -> DispatchOutcome {
    let broker = Arc::clone(broker);
    let activity = activity.cloned();
    DispatchOutcome::InOrder(Box::pin(async move {
        let activity = activity.as_ref();
        let new_payload_checks = match &request.body {
            RequestBody::Codec(body) => NewPayloadChecks::by_request(&broker, body),
            _ => NewPayloadChecks::default(),
        };
        if !new_payload_checks.refusals(&broker, &ctx).await.is_empty() {
            return serve_locally(&broker, ctx, request, activity).await;
        }
        let link = broker.link();
        let deadline = ctx.received_at + request_timeout(&request).min(CONTROLLER_TIMEOUT);
        let mut was_lost = false;
        loop {
            let reply = match link.locate(deadline).await {
                Ok(ControllerLocation::Here) => {
                    serve_if_active_controller(&broker, ctx.clone(), request.clone(), activity)
                        .await
                }
                Ok(remote) => {
                    let remote = (&remote, deadline);
                    let response =
                        call_controller(&broker, &ctx, (&request, &frame), remote, &mut was_lost);
                    response.await.map(|response| match response {
                        Ok(response) => {
                            relay_response(&broker, &ctx, &request.header, activity, response)
                        }
                        Err(reason) => Reply::Close(reason),
                    })
                }
                Err(_) => return serve_locally(&broker, ctx, request, activity).await,
            };
            match reply {
                Some(reply) => return reply,
                None => tokio::time::sleep(BACKOFF).await,
            }
        }
    }))
}

/// Sends a request to a remote controller once. Returns the response, the reason why there will be none, or `None` to try again.
/// `was_lost` says whether the audit log already has the request with an unknown outcome.
async fn call_controller(
    broker: &Broker,
    ctx: &Context,
    (request, frame): (&DecodedRequest, &Bytes),
    (location, deadline): (&ControllerLocation, Instant),
    was_lost: &mut bool,
) -> Option<Result<Bytes, String>> {
    let attempt = Attempt::begin_remote(broker, ctx, request);
    let forwarded = broker.link().forward(location, frame.clone(), ctx);
    let forwarded = tokio::time::timeout_at((deadline + REMOTE_GRACE_PERIOD).into(), forwarded);
    let response = match forwarded.await.unwrap_or(ForwardOutcome::Lost) {
        ForwardOutcome::Response { frame, audited } => {
            attempt.inspect(|it| it.end_remote(&request.header, &frame, audited.as_deref()));
            return Some(Ok(frame));
        }
        // The attempt is dropped without being cancelled, which logs its changes with an unknown outcome.
        ForwardOutcome::Lost if !*was_lost => {
            *was_lost = true;
            return None;
        }
        ForwardOutcome::Lost | ForwardOutcome::NotServed => None,
        ForwardOutcome::Rejected(reason) => Some(Err(reason)),
    };
    attempt.inspect(|it| it.cancel());
    response
}

async fn serve_locally(
    broker: &Arc<Broker>,
    ctx: Context,
    request: DecodedRequest,
    activity: Option<&Arc<ConnectionActivity>>,
) -> Reply {
    dispatch(broker, ctx, request, activity, HeldMemory::default()).into_reply().await
}

/// Returns the time that the client allows the controllers for this request.
fn request_timeout(request: &DecodedRequest) -> Duration {
    let in_ms = |timeout_ms: i32| Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let body = match &request.body {
        RequestBody::Codec(body) => body,
        RequestBody::OwnCall(_, req) => return in_ms(req.timeout_ms),
        _ => return CONTROLLER_TIMEOUT,
    };
    in_ms(match body {
        Req::CreateTopics(req) => req.timeout_ms,
        Req::DeleteTopics(req) => req.timeout_ms,
        Req::CreatePartitions(req) => req.timeout_ms,
        Req::ElectLeaders(req) => req.timeout_ms,
        Req::AlterPartitionReassignments(req) => req.timeout_ms,
        Req::ListPartitionReassignments(req) => req.timeout_ms,
        Req::UpdateFeatures(req) => req.timeout_ms,
        Req::AddRaftVoter(req) => req.timeout_ms,
        _ => return CONTROLLER_TIMEOUT,
    })
}

/// Passes a remote controller's response on unchanged. The connection is muted for at least the throttle time in it.
///
/// Its errors are recorded here, because a node that is only a controller reports nothing to the console.
fn relay_response(
    broker: &Broker,
    ctx: &Context,
    header: &RequestHeader,
    activity: Option<&Arc<ConnectionActivity>>,
    response: Bytes,
) -> Reply {
    if let Some(activity) = activity
        && let Some(decoded) = fields::of_forwarded(header, response.clone())
    {
        activity.record_response(broker, header.api_key, &RequestInputs::default(), &*decoded);
    }
    let throttling = ctx.usage.as_ref().map(|usage| {
        let mut remote_throttle_time_ms =
            throttle_time::from_controller_response(header.api_key, header.version, &response);
        throttle_time::raise(&mut remote_throttle_time_ms, usage.charge_request())
    });
    Reply::Bytes(response).with_throttling(throttling)
}

/// Serves the request in an envelope as if its client had sent it here.
pub(super) async fn serve_envelope(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: EnvelopeRequest,
) -> EnvelopeResponse {
    let frame = async {
        let (ctx, request) = envelope::unpack(broker, ctx, req)?;
        let reply = if is_controller_request(&request) {
            serve_if_active_controller(broker, ctx, request, None).await
        } else {
            Some(serve_locally(broker, ctx, request, None).await)
        };
        // On this error the broker tries another controller, and the client does not see it.
        let reply = reply.ok_or(ErrorCode::NotController)?;
        reply.into_bytes().ok_or(ErrorCode::UnknownServerError)
    };
    envelope::pack(frame.await).with_unknown_tagged_field(tag::AUDITED, audit::confirmation(broker))
}

/// Lets this node's controller serve a [controller request](is_controller_request). Returns `None` if another controller is active.
async fn serve_if_active_controller(
    broker: &Arc<Broker>,
    ctx: Context,
    request: DecodedRequest,
    activity: Option<&Arc<ConnectionActivity>>,
) -> Option<Reply> {
    let mut call = HandlerCall::new(broker, ctx, (request.header, &request.body), activity);
    call.should_withhold = is_from_inactive_controller;
    match dispatch::handle(call, request.body).into_reply().await {
        Reply::None => None,
        reply => Some(reply),
    }
}

fn is_from_inactive_controller(call: &HandlerCall, response: &dyn Response) -> bool {
    let inactive_error = match call.header.api_key {
        ApiKey::DescribeQuorum | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::NotController,
    };
    let mut is_inactive = false;
    response.error_codes(&mut |code| is_inactive |= code == inactive_error.code());
    is_inactive && !call.broker.link().is_alone()
}
