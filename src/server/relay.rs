//! The requests that the web console sends for its users. No connection carries them, and they are served with the user's own permissions.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use activity::last_states;
use bytes::Bytes;
use console::node::{ConsoleUser, UserRequest};
use host::{
    request::{ClientSoftware, Context, ListenerRole},
    router::Route,
};
use kafka_protocol::{messages, protocol::Decodable};
use network::{clock, task};
use protocol::{
    api::{ApiKey, versions},
    between_brokers::{ConsoleRequest, ConsoleResponse},
    error::ErrorCode,
    request::{self, RequestHeader},
};
use security::principal::Principal;

use super::{audit::Attempt, dispatch::dispatch, forwarding, reply::Reply};
use crate::{
    api,
    broker::{Broker, budget::HeldMemory},
};

/// The length in bytes of the size field that precedes a response on a connection.
const SIZE_PREFIX_BYTES: usize = 4;

/// The timeout of a request to a broker that runs Apache Kafka. The console has its own, shorter timeouts.
const APACHE_KAFKA_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves a request at this broker. `listener` is the Kafka listener whose addresses the responses advertise.
pub(crate) async fn serve(
    broker: &Arc<Broker>,
    user: &ConsoleUser,
    listener: &str,
    request: UserRequest,
) -> Result<Bytes, ErrorCode> {
    match request {
        UserRequest::Kafka(frame) => serve_frame(broker, user, listener, frame).await,
        UserRequest::Query { name, body } => {
            let ctx = context(broker, user, listener, ApiKey::Console);
            api::console::handle(broker, &ctx, &name, &body).await
        }
    }
}

/// Serves the request that the console of another broker has sent. That broker needs CLUSTER_ACTION, and vouches for the user.
pub(super) async fn serve_from_other_broker(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: ConsoleRequest,
) -> ConsoleResponse {
    let served = async {
        broker.admit_node(ctx)?;
        if req.query.as_deref() == Some(last_states::KEEP) {
            let stored = broker.services.last_states.keep(&req.body, &broker.image());
            return stored.map(|()| Bytes::new());
        }
        let user = ConsoleUser {
            principal: Principal::parse(&req.principal).ok_or(ErrorCode::InvalidRequest)?,
            address: req.client_address.parse().or(Err(ErrorCode::InvalidRequest))?,
            by_token: req.by_token,
        };
        let request = match req.query.map(|name| name.to_string()) {
            Some(name) => UserRequest::Query { name, body: req.body },
            None => UserRequest::Kafka(req.body),
        };
        serve(broker, &user, &req.listener, request).await
    };
    match served.await {
        Ok(body) => ConsoleResponse { error_code: 0, body },
        Err(code) => ConsoleResponse { error_code: code.code(), body: Bytes::new() },
    }
}

/// Serves a console request that is meant for the broker `id`, which runs Apache Kafka. That broker cannot learn who the user is, so a
/// query is authorized here. A Kafka request is passed on in this broker's name, and only if the user may do everything anyway.
pub(crate) async fn serve_for_kafka(
    broker: &Arc<Broker>,
    user: &ConsoleUser,
    id: i32,
    request: UserRequest,
) -> io::Result<Bytes> {
    let mut frame = match request {
        UserRequest::Kafka(frame) => frame,
        UserRequest::Query { name, body } => {
            let ctx = context(broker, user, "", ApiKey::Console);
            let served = api::console::handle_for_kafka(broker, &ctx, id, &name, &body).await;
            return served.map_err(io::Error::other);
        }
    };
    if (broker.fixed_config().authorizer.as_ref())
        .is_some_and(|it| !it.is_super_user(&user.principal))
    {
        return Err(io::Error::other(
            "it runs Apache Kafka, to which the console sends requests only for super users",
        ));
    }
    let request = request::parse(frame.clone()).map_err(io::Error::other)?;
    let RequestHeader { api_key, version, correlation_id, .. } = request.header;
    messages::RequestHeader::decode(&mut frame, api_key.request_header_version(version))
        .map_err(io::Error::other)?;
    let client_id = request.header.client_id.clone();
    let ctx = Context { version, client_id, ..context(broker, user, "", api_key) };
    let attempt = Attempt::begin_remote(broker, &ctx, &request);
    let response = broker.router().call_encoded(
        Route::Broker(id),
        (api_key, version),
        &frame,
        APACHE_KAFKA_TIMEOUT,
    );
    let body = response.await.map_err(io::Error::other)?;
    let tagged_fields: &[u8] =
        if api_key.response_header_version(version) == 0 { &[] } else { &[0] };
    let parts = [&[0; SIZE_PREFIX_BYTES][..], &correlation_id.to_be_bytes(), tagged_fields, &body];
    let response = Bytes::from(parts.concat());
    attempt.inspect(|it| it.end_remote(&request.header, &response, None));
    Ok(response.slice(SIZE_PREFIX_BYTES..))
}

async fn serve_frame(
    broker: &Arc<Broker>,
    user: &ConsoleUser,
    listener: &str,
    frame: Bytes,
) -> Result<Bytes, ErrorCode> {
    let request = request::parse(frame.clone()).or(Err(ErrorCode::InvalidRequest))?;
    let header = &request.header;
    if !ListenerRole::Broker.serves(header.api_key)
        || versions::BETWEEN_BROKERS.contains(&header.api_key)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let usage = broker.quotas.usage(&user.principal, header.client_id.as_ref(), frame.len());
    let ctx = Context {
        version: header.version,
        client_id: header.client_id.clone(),
        usage: usage.clone(),
        ..context(broker, user, listener, header.api_key)
    };
    let dispatched =
        if !broker.link().is_alone() && forwarding::should_forward(broker, &ctx, &request) {
            forwarding::forward(broker, ctx, request, None, frame)
        } else {
            dispatch(broker, ctx, request, None, HeldMemory::default())
        };
    // The request runs in a task of its own, so that a change is finished even if the browser disconnects.
    let reply = task::spawn(dispatched.charge_to(usage).into_reply()).await;
    let reply = match reply.or(Err(ErrorCode::UnknownServerError))? {
        Reply::Charged(reply, throttling) => {
            throttling.usage.charge_send_time();
            // There is no connection to mute.
            tokio::time::sleep(throttling.throttle_time).await;
            *reply
        }
        reply => reply,
    };
    let response = reply.into_bytes().ok_or(ErrorCode::UnknownServerError)?;
    Ok(response.slice(SIZE_PREFIX_BYTES..))
}

fn context(broker: &Broker, user: &ConsoleUser, listener: &str, api_key: ApiKey) -> Context {
    Context {
        received_at: Instant::now(),
        now: clock::now(),
        version: 0,
        client_id: None,
        software: ClientSoftware::Other,
        node: None,
        principal: user.principal.clone(),
        access: broker.access(&user.principal, user.address.ip(), api_key),
        by_token: user.by_token,
        peer: user.address.ip(),
        port: user.address.port(),
        listener: listener.into(),
        usage: None,
        role: ListenerRole::Broker,
        is_relayed: true,
    }
}
