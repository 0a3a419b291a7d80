//! FindCoordinator (key 10), v0-v6: the broker that coordinates a group or a transactional id.
//!
//! - The coordinator is the leader of the key's partition of an internal topic. If that topic does not exist, it is created, and the
//!   response is COORDINATOR_NOT_AVAILABLE. The topic exists by the time the client retries.
//! - Before v4, an expected error has a message. Since v4, its message is empty.
//!
//! Versions: v1 key type and message, v4 many keys (KIP-699), v6 share groups (KIP-932).

use std::sync::Arc;

use host::request::{Context, audit};
use kafka_protocol::{
    messages::{
        FindCoordinatorRequest, FindCoordinatorResponse, find_coordinator_response::Coordinator,
    },
    protocol::StrBytes,
};
use protocol::{
    error::{self, ErrorCode},
    topic_name,
};
use security::acl::{Operation, access::NotAuthorized};

use crate::broker::Broker;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The first version with many keys in one request.
const MANY: i16 = 4;
/// The first version that knows share groups.
const SHARE_GROUPS: i16 = 6;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let mut keys = req.coordinator_keys.iter();
    let is_any_allowed = match ctx.version {
        ..MANY => check(ctx, req.key_type, &req.key).is_ok(),
        _ => keys.any(|key| check(ctx, req.key_type, key).is_ok()),
    };
    if let Some(topic) = topic_of(req.key_type)
        && is_any_allowed
        && broker.image().topic(topic).is_none()
    {
        broker.host.create_missing(vec![topic.to_owned()], audit::component("broker"));
    }
    broker.elections().await;
    if ctx.version < MANY {
        return single(find(broker, ctx, req.key_type, req.key));
    }
    let keys = req.coordinator_keys.into_iter();
    let coordinators = keys.map(|key| find(broker, ctx, req.key_type, key));
    FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
}

/// Builds the response of the versions that have only one key.
fn single(found: Coordinator) -> FindCoordinatorResponse {
    let message = match ErrorCode::try_from_code(found.error_code) {
        None => Some(StrBytes::from_static_str("NONE")),
        Some(ErrorCode::CoordinatorNotAvailable) => {
            Some(StrBytes::from_static_str("The coordinator is not available."))
        }
        Some(_) => found.error_message,
    };
    FindCoordinatorResponse::default()
        .with_error_code(found.error_code)
        .with_error_message(message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

fn find(broker: &Arc<Broker>, ctx: &Context, key_type: i8, key: StrBytes) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key.clone());
    let refused = |coordinator: Coordinator, code: ErrorCode, message: &'static str| {
        coordinator
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_static_str(message)))
            .with_node_id((-1).into())
            .with_port(-1)
    };
    if let Err(forbidden) = check(ctx, key_type, &key) {
        let code = forbidden.into();
        return refused(coordinator, code, error::sentence(code).unwrap_or_default());
    }
    match key_type {
        SHARE if ctx.version < SHARE_GROUPS || !is_share_key(&key) => {
            refused(coordinator, ErrorCode::InvalidRequest, "")
        }
        GROUP | TRANSACTION | SHARE => match leader(broker, ctx, key_type, &key) {
            Some((node_id, host, port)) => coordinator
                .with_error_message(Some(StrBytes::default()))
                .with_node_id(node_id.into())
                .with_host(host.into())
                .with_port(port.into()),
            None => refused(coordinator, ErrorCode::CoordinatorNotAvailable, ""),
        },
        _ => refused(
            coordinator,
            ErrorCode::InvalidRequest,
            error::sentence(ErrorCode::InvalidRequest).unwrap_or_default(),
        ),
    }
}

fn check(ctx: &Context, key_type: i8, key: &str) -> Result<(), NotAuthorized> {
    match key_type {
        GROUP => ctx.access.group(Operation::DESCRIBE, key),
        TRANSACTION => ctx.access.transactional_id(Operation::DESCRIBE, key),
        SHARE => ctx.access.cluster(Operation::CLUSTER_ACTION),
        _ => Ok(()),
    }
}

/// The internal topic in which coordinators of this type keep their state.
fn topic_of(key_type: i8) -> Option<&'static str> {
    match key_type {
        GROUP => Some(topic_name::OFFSETS),
        TRANSACTION => Some(topic_name::TRANSACTIONS),
        SHARE => Some(topic_name::SHARE_STATE),
        _ => None,
    }
}

/// The id and the address of the leader of the key's partition, for the client's listener.
fn leader(
    broker: &Arc<Broker>,
    ctx: &Context,
    key_type: i8,
    key: &str,
) -> Option<(i32, String, u16)> {
    let index = match key_type {
        TRANSACTION => broker.transactions().runtime().partition_of(key),
        SHARE => broker.shares().coordinator().partition_of(key),
        _ => broker.groups().partition_of(key),
    };
    let image = broker.image();
    let partition = image.partition(topic_of(key_type)?, index?)?;
    let leader = image.brokers.get(&partition.leader)?;
    let endpoint = leader.endpoint(&ctx.listener)?;
    Some((leader.id, broker.advertised_host(ctx, endpoint), endpoint.port))
}

/// Share groups' state is kept by `group:topic id:partition`, the id in Kafka's form of 22 characters.
fn is_share_key(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    let partition = parts.next().and_then(|part| part.parse::<u32>().ok());
    let topic_id = parts.next().is_some_and(|part| part.len() == 22);
    let group = parts.next().is_some_and(|part| !part.is_empty());
    partition.is_some() && topic_id && group
}

impl_response!(FindCoordinatorResponse, quota: throttled, errors: error_codes);

/// Before version 4 there is one coordinator, and its code is at the top level.
fn error_codes(response: &FindCoordinatorResponse, each: &mut dyn FnMut(i16)) {
    if response.coordinators.is_empty() {
        each(response.error_code);
    }
    error_codes!(response, each, [coordinators.error_code]);
}
