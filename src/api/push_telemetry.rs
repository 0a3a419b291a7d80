//! PushTelemetry (key 72), v0: a client's metrics, in OpenTelemetry's format (KIP-714).
//!
//! - It needs no ACL. The checks are Apache Kafka's, in its order.
//! - After INVALID_REQUEST and INVALID_RECORD the Java client never pushes again. After UNKNOWN_SUBSCRIPTION_ID it requests its
//!   subscription at once, which is how it learns of a change.
//! - A push that is refused changes nothing, also if it is terminating.

use activity::{
    connection::ConnectionActivity,
    telemetry::{count, instances::TelemetryPush},
};
use host::request::Context;
use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use protocol::{compression::Compression, error::ErrorCode};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    activity: Option<&ConnectionActivity>,
    req: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let counts = &broker.services.telemetry.counts;
    let Err(code) = receive(broker, ctx, activity, req).await else {
        return PushTelemetryResponse::default();
    };
    match code {
        ErrorCode::UnknownSubscriptionId => count(&counts.unknown_subscriptions, 1),
        ErrorCode::ThrottlingQuotaExceeded => count(&counts.throttled, 1),
        _ => (),
    }
    PushTelemetryResponse::default().with_error_code(code.code())
}

async fn receive(
    broker: &Broker,
    ctx: &Context,
    activity: Option<&ConnectionActivity>,
    req: PushTelemetryRequest,
) -> Result<(), ErrorCode> {
    let config = broker.fixed_config().telemetry;
    let telemetry = &broker.services.telemetry;
    let principal = ctx.principal.as_str();
    let id = req.client_instance_id;
    if !config.is_enabled {
        return Err(ErrorCode::UnsupportedVersion);
    }
    // Kafka reserves these two ids.
    if id.as_u128() <= 1 {
        return Err(ErrorCode::InvalidRequest);
    }
    (telemetry.instances()).check((principal, id), req.terminating, ctx.now)?;
    let subscribed = telemetry.subscribed(ctx, activity, id);
    if subscribed.id != req.subscription_id {
        return Err(ErrorCode::UnknownSubscriptionId);
    }
    let codec = Compression::from_id(req.compression_type.into());
    let codec = codec.ok_or(ErrorCode::UnsupportedCompressionType)?;
    if config.max_bytes < i32::try_from(req.metrics.len()).unwrap_or(i32::MAX) {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    // Without a subscription, no client gets a series into a scrape.
    if subscribed.prefixes.is_empty() {
        return Ok(());
    }
    let Some(points) = telemetry.decode(ctx, codec, req.metrics).await? else {
        count(&telemetry.counts.dropped_pushes, 1);
        return Ok(());
    };
    count(&telemetry.counts.dropped_points, points.dropped);
    let push = TelemetryPush {
        principal: principal.into(),
        instance_id: id,
        client_id: ctx.client_id.as_deref().unwrap_or_default().to_owned(),
        host: ctx.peer,
        received_ms: ctx.now,
        interval_ms: subscribed.interval_ms,
        is_terminating: req.terminating,
        points,
    };
    let dropped = telemetry.instances().insert(push);
    count(&telemetry.counts.dropped_pushes, dropped);
    Ok(())
}

impl_response!(PushTelemetryResponse, quota: throttled, errors: [error_code]);
