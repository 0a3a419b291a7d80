//! ApiVersions (key 18), v0-v5: which APIs this broker serves, in which versions, and the cluster's
//! features. It is the first request of every client.
//!
//! - A request of a version above ours gets a v0 response with UNSUPPORTED_VERSION and the range of this one key. The connection stays
//!   open, and the client retries with a version that both sides have.
//! - A client that gives its software's name must give a well-formed one (KIP-511), because it ends up in
//!   the names of metrics.
//! - A client may say which broker of which cluster it means to talk to (KIP-1242). If that is not this broker, the client is sent back to
//!   its bootstrap servers.
//! - A refusal carries neither keys nor features.
//! - sordini's own tools and nodes are also told which program this is (`protocol::program`), and the keys of its own calls.
//! - A broker's multiplexer is told that its calls are served at the same time.
//!
//! Versions: v3 the client's software, features as tagged fields (KIP-584); v4 also features that may be at level 0, which clients of v3
//! take for an error (KAFKA-17011); v5 the broker that the client means.

use bytes::Bytes;
use config::features;
use host::request::{Context, ListenerRole, NodeClient};
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, ApiVersionsResponse,
        api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey},
    },
    protocol::StrBytes,
};
use protocol::{
    api::{
        ApiKey, OWN_CALLS,
        versions::{self, VersionRange},
    },
    error::ErrorCode,
    extensions::tag,
    program,
};
use tracing::info;

use crate::broker::Broker;

/// The first version with the name and version of the client's software, and with features.
const CLIENT_SOFTWARE: i16 = 3;

/// The node id of a client that does not say which broker it means.
const NO_NODE: i32 = -1;

/// The first version that shows features whose lowest level is 0.
const FEATURES_FROM_ZERO: i16 = 4;

const KRAFT_VERSION: &str = "kraft.version";

const TELEMETRY: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

pub(crate) fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let own = versions::served(ApiKey::ApiVersions);
    if !own.is_some_and(|range| range.contains(ctx.version)) {
        return refusal(ErrorCode::UnsupportedVersion)
            .with_api_keys(own.map(|range| row(ApiKey::ApiVersions, range)).into_iter().collect());
    }
    let named = [&req.client_software_name, &req.client_software_version];
    if CLIENT_SOFTWARE <= ctx.version && !named.into_iter().all(|name| is_well_formed(name)) {
        return refusal(ErrorCode::InvalidRequest);
    }
    if let Err(code) = check_destination(broker, &req) {
        return refusal(code);
    }

    let has_telemetry = broker.fixed_config().telemetry.is_enabled;
    let mut response = ApiVersionsResponse::default().with_api_keys(
        versions::advertised()
            .filter(|(key, _)| ctx.role.serves(*key) && (has_telemetry || !TELEMETRY.contains(key)))
            .map(|(key, range)| row(key, range))
            .collect(),
    );
    if ctx.version < CLIENT_SOFTWARE {
        return response;
    }
    if ctx.role == ListenerRole::Controller {
        log_wrong_port(broker, ctx, &req.client_software_name);
    }
    if *req.client_software_name == *program::NAME {
        response.api_keys.extend(OWN_CALLS.iter().map(|key| row(*key, versions::OF_OWN_CALLS)));
        program::tell(&mut response, broker.link().own().map(|own| own.decisions().part()));
        program::tell_voters(&mut response, broker.image().voter_ids());
    }
    if ctx.node == Some(NodeClient::Multiplexer) {
        response.unknown_tagged_fields.insert(tag::MULTIPLEXED, Bytes::new());
    }
    let image = broker.image();
    // Its level is in the quorum's control records, and not among the metadata's features.
    let kraft_version =
        Some((KRAFT_VERSION, image.kraft_version())).filter(|(_, level)| 0 < *level);
    response
        .with_supported_features(
            features::tolerated()
                .into_iter()
                .filter(|(_, (min, _))| FEATURES_FROM_ZERO <= ctx.version || 0 < *min)
                .map(|(name, (min, max))| {
                    SupportedFeatureKey::default()
                        .with_name(StrBytes::from(name))
                        .with_min_version(min)
                        .with_max_version(max)
                })
                .collect(),
        )
        .with_finalized_features_epoch(image.offset)
        .with_finalized_features(
            image
                .features
                .iter()
                .filter(|(name, _)| features::works(name))
                .map(|(name, level)| (&**name, *level))
                .chain(kraft_version)
                .map(|(name, level)| {
                    FinalizedFeatureKey::default()
                        .with_name(StrBytes::from(name.to_owned()))
                        .with_max_version_level(level)
                        .with_min_version_level(level)
                })
                .collect(),
        )
}

/// Logs a client that cannot use a controller. Such a client misses Metadata in the response and sends no other request, so no refusal
/// would show its mistake.
fn log_wrong_port(broker: &Broker, ctx: &Context, software: &str) {
    const MISTAKE: &str = "a client has reached the controller's port by mistake: check its bootstrap servers, the published ports \
                           and advertised.listeners";
    let client_id = ctx.client_id.as_deref().unwrap_or_default();
    let needs_broker = match software {
        program::NAME => false,
        // Kafka's nodes and admin clients have this name too, so only the default ids of producers and consumers give them away.
        "apache-kafka-java" => {
            ["producer-", "consumer-", "console-"].iter().any(|it| client_id.starts_with(it))
        }
        _ => true,
    };
    if needs_broker && broker.should_log(ctx.peer, MISTAKE) {
        info!(peer = %ctx.peer, client_id, software, "{MISTAKE}");
    }
}

/// Checks that this is the broker that the client means, if it names one.
fn check_destination(broker: &Broker, req: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    match (&req.cluster_id, req.node_id) {
        (None, NO_NODE) => Ok(()),
        // The cluster id and the node id mean nothing without each other.
        (None, _) | (_, NO_NODE) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), node)
            if **cluster == *broker.image().cluster_id && node == broker.node_id() =>
        {
            Ok(())
        }
        (Some(_), _) => Err(ErrorCode::RebootstrapRequired),
    }
}

fn refusal(code: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_error_code(code.code())
}

fn row(key: ApiKey, range: VersionRange) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(key as i16)
        .with_min_version(range.min)
        .with_max_version(range.max)
}

/// Whether the name has only letters and digits, with dots and dashes between them.
fn is_well_formed(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    match name.as_bytes() {
        [only] => only.is_ascii_alphanumeric(),
        [first, middle @ .., last] => {
            first.is_ascii_alphanumeric()
                && last.is_ascii_alphanumeric()
                && middle.iter().all(|&byte| inner(byte))
        }
        [] => false,
    }
}

impl_response!(ApiVersionsResponse, quota: throttled, errors: [error_code]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_are_judged_as_a_real_broker_judges_them() {
        for name in ["a", "apache-kafka-java", "4.4.0", "a.b-c", "0--.0"] {
            assert!(is_well_formed(name), "{name:?}");
        }
        for name in ["", "-", "-a", "a-", "a.", "a b", "a_b", "é", "aé", "a\n"] {
            assert!(!is_well_formed(name), "{name:?}");
        }
    }
}
