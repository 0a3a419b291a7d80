//! GetTelemetrySubscriptions (key 71), v0: the metrics that a client is to push, and how often (KIP-714).
//!
//! - It needs no ACL. A client without an instance id gets one, and any other id is taken as it is.
//! - The response requests cumulative values, where Apache Kafka requests deltas.
//! - Apache Kafka throttles a request that comes early. That is not done here, because a client whose response was lost would then wait
//!   for five minutes.

use activity::connection::ConnectionActivity;
use host::request::Context;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use protocol::error::ErrorCode;
use uuid::Uuid;

use crate::broker::Broker;

/// zstd, lz4, gzip and snappy. A client takes the first that it has.
const CODECS: [i8; 4] = [4, 3, 1, 2];

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    activity: Option<&ConnectionActivity>,
    req: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let config = broker.fixed_config().telemetry;
    let telemetry = &broker.services.telemetry;
    let response = GetTelemetrySubscriptionsResponse::default();
    if !config.is_enabled {
        return response.with_error_code(ErrorCode::UnsupportedVersion.code());
    }
    let id = match req.client_instance_id {
        id if id.is_nil() => Uuid::new_v4(),
        id => id,
    };
    let subscribed = telemetry.subscribed(ctx, activity, id);
    let instance = (ctx.principal.as_str(), id);
    telemetry.instances().note_subscription(instance);
    response
        .with_client_instance_id(id)
        .with_subscription_id(subscribed.id)
        .with_accepted_compression_types(CODECS.into())
        .with_push_interval_ms(subscribed.interval_ms)
        .with_telemetry_max_bytes(config.max_bytes)
        .with_delta_temporality(false)
        .with_requested_metrics(subscribed.prefixes.into_iter().map(Into::into).collect())
}

impl_response!(GetTelemetrySubscriptionsResponse, quota: throttled, errors: [error_code]);
