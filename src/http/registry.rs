//! The schema registry's listener: it admits a request and reads its body. The crate `registry` has the routes.

use std::{sync::Arc, time::Duration};

use activity::connection::ConnectionActivity;
use axum::{
    Extension, Router,
    body::Body,
    extract::{Request, State},
    http::{self, HeaderValue, StatusCode, header, request::Parts},
    response::Response,
};
use bytes::Bytes;
use config::HttpListener;
use console::node::HttpVisitor;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use registry::rest::{BODY_SIZE_MAX, Error};
use schemas::RegistryCall;
use security::{http::HttpCredentials, principal::Principal};
use tokio::{sync::Semaphore, time::timeout};

use super::{
    authentication::Authenticator,
    origin::{self, AllowedHosts},
    with_permit,
};
use crate::broker::Broker;

const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// A response of more bytes than this takes one of [`LARGE_RESPONSES_MAX`] permits until it is sent.
const SMALL_RESPONSE_MAX: usize = 2 * BODY_SIZE_MAX;

/// Clients that do not read can keep no more large lists than this in memory.
const LARGE_RESPONSES_MAX: usize = 8;

struct RegistryListener {
    broker: Arc<Broker>,
    listener: Arc<str>,
    hosts: AllowedHosts,
    authenticator: Authenticator,
    large_responses: Arc<Semaphore>,
}

/// The facts that are known of a request, as far as it has been processed.
#[derive(Default)]
struct RequestFacts {
    principal: Option<Principal>,
    subject: Option<String>,
}

/// The body of a response that is no success.
#[derive(serde::Deserialize)]
struct ErrorBody {
    error_code: u32,
    message: String,
}

pub(crate) fn routes(broker: &Arc<Broker>, listener: &HttpListener) -> Router {
    let service = RegistryListener {
        broker: Arc::clone(broker),
        listener: listener.security.name.as_str().into(),
        hosts: AllowedHosts::new(broker.fixed_config(), listener).with_private_names(),
        authenticator: Authenticator::new(broker, listener, None),
        large_responses: Arc::new(Semaphore::new(LARGE_RESPONSES_MAX)),
    };
    Router::new().fallback(handle).with_state(Arc::new(service))
}

async fn handle(
    State(service): State<Arc<RegistryListener>>,
    Extension(client): Extension<HttpVisitor>,
    request: Request,
) -> Response {
    let (head, mut body) = request.into_parts();
    let is_read = head.method.is_safe();
    let mut known = RequestFacts::default();
    let served = service.serve(&client, head, &mut body, &mut known).await;
    // A connection that is closed with unread bytes is reset, and the client would not see the error.
    let _ = timeout(BODY_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
    let mut response = served.unwrap_or_else(|err| err.response());
    let status = response.status();
    if !status.is_success() {
        service.record_error(&client, &known, is_read, &response);
    }
    let headers = response.headers_mut();
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"schema registry\"");
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
    service.broker.services.registry.count_response(status);
    response.map(Body::from)
}

impl RegistryListener {
    async fn serve(
        &self,
        client: &HttpVisitor,
        head: Parts,
        body: &mut Body,
        known: &mut RequestFacts,
    ) -> Result<Response<Bytes>, Error> {
        if !self.hosts.allow(&head.headers) {
            let why = "The broker does not know the name in the Host header. Add it to sordini.registry.hosts.";
            return Err(Error::new(421, why));
        }
        if !head.method.is_safe() && origin::is_same_origin(&head.headers) == Some(false) {
            let why = "A web page of another origin may only send GET requests.";
            return Err(Error::new(403, why));
        }
        let credentials = head.headers.get(header::AUTHORIZATION);
        let credentials = credentials.and_then(|it| HttpCredentials::parse(it.to_str().ok()?));
        let identity = self.authenticator.authenticate(client, credentials).await;
        let identity = identity.map_err(|_| Error::new(40101, "Unauthorized"))?;
        known.principal = Some(identity.principal.clone());

        let request = http::Request::from_parts(head, read(body).await?);
        let call = RegistryCall::new(request, identity.principal, client.address.ip())?;
        known.subject = call.subject(&self.broker.services.registry.state());
        let response = self.broker.services.registry.serve(call).await?;
        if response.body().len() <= SMALL_RESPONSE_MAX {
            return Ok(response);
        }
        let permit = Arc::clone(&self.large_responses).try_acquire_owned();
        let busy = |_| Error::new(503, "Too many large responses are being sent. Try again.");
        let permit = permit.map_err(busy)?;
        Ok(response.map(|body| with_permit(body, permit)))
    }

    /// Reads the error from the response, which may be that of the registry's leader on another broker.
    fn record_error(
        &self,
        client: &HttpVisitor,
        known: &RequestFacts,
        is_read: bool,
        response: &Response<Bytes>,
    ) {
        let error = serde_json::from_slice(response.body()).unwrap_or_else(|_| ErrorBody {
            error_code: response.status().as_u16().into(),
            message: String::new(),
        });
        let activity =
            ConnectionActivity::new(&self.broker.services.events, client.address, &self.listener);
        if let Some(principal) = &known.principal {
            activity.set_principal(principal);
        }
        let error = (error.error_code, &*error.message);
        activity.record_registry_error(error, known.subject.as_deref(), is_read);
    }
}

async fn read(body: &mut Body) -> Result<Bytes, Error> {
    let collected = Limited::new(body, BODY_SIZE_MAX).collect();
    match timeout(BODY_TIMEOUT, collected).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(err)) if err.is::<LengthLimitError>() => Err(Error::new(
            413,
            format_args!("The request's body is larger than {BODY_SIZE_MAX} bytes."),
        )),
        Ok(Err(_)) => Err(Error::new(400, "The request's body is incomplete.")),
        Err(_) => Err(Error::new(408, "The request's body has not arrived in time.")),
    }
}
