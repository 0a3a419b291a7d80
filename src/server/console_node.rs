//! The broker as the console sees it.

use std::{io, pin::Pin, sync::Arc};

use axum::http;
use bytes::Bytes;
use cluster::ClusterImage;
use config::{Config, HttpListener};
use console::node::{BrokerNode, ConsoleUser, HttpVisitor, Login, UserRequest};
use host::router::Route;
use protocol::{api::ApiKey, between_brokers::ConsoleRequest, error::ErrorCode};
use schemas::RegistryCall;
use security::{acl::access::RequestAccess, http::HttpCredentials};

use super::relay;
use crate::broker::Broker;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Authenticates a visitor of the console's listener, as [`BrokerNode::authenticate`] does.
type LogIn = Box<
    dyn Fn(HttpVisitor, Option<HttpCredentials>) -> BoxFuture<'static, Option<Login>> + Send + Sync,
>;

#[derive(derive_more::Debug)]
#[debug("broker {}", broker.node_id())]
pub(crate) struct ConsoleNode {
    broker: Arc<Broker>,
    listener: HttpListener,
    log_in: LogIn,
}

impl ConsoleNode {
    pub(crate) fn new(broker: &Arc<Broker>, listener: HttpListener, log_in: LogIn) -> Self {
        Self { broker: Arc::clone(broker), listener, log_in }
    }

    /// Sends a user's request to the broker `id`, which is not this one. The console applies its own timeouts, which are shorter than the
    /// router's.
    async fn call_remote(
        &self,
        user: &ConsoleUser,
        id: i32,
        request: UserRequest,
    ) -> io::Result<Bytes> {
        let (query, body) = match request.clone() {
            UserRequest::Kafka(frame) => (None, frame),
            UserRequest::Query { name, body } => (Some(name.into()), body),
        };
        let relayed = ConsoleRequest {
            principal: user.principal.as_str().to_owned().into(),
            client_address: user.address.to_string().into(),
            by_token: user.by_token,
            listener: self.listener.security.name.clone().into(),
            query,
            body,
        };
        let response = match self.broker.router().call(Route::Broker(id), &relayed).await {
            Err(err) if err.is_kafka() => {
                return relay::serve_for_kafka(&self.broker, user, id, request).await;
            }
            response => response.map_err(io::Error::other)?,
        };
        match ErrorCode::try_from_code(response.error_code) {
            None => Ok(response.body),
            Some(code) => Err(refused(code)),
        }
    }
}

impl BrokerNode for ConsoleNode {
    fn config(&self) -> Arc<Config> {
        Arc::clone(&self.broker.config())
    }

    fn listener(&self) -> &HttpListener {
        &self.listener
    }

    fn image(&self) -> Arc<ClusterImage> {
        self.broker.image()
    }

    fn access(&self, user: &ConsoleUser) -> RequestAccess {
        (self.broker).access(&user.principal, user.address.ip(), ApiKey::Console)
    }

    fn authenticate<'a>(
        &'a self,
        visitor: &'a HttpVisitor,
        credentials: Option<HttpCredentials>,
    ) -> BoxFuture<'a, Option<Login>> {
        (self.log_in)(visitor.clone(), credentials)
    }

    fn call<'a>(
        &'a self,
        user: &'a ConsoleUser,
        id: i32,
        request: UserRequest,
    ) -> BoxFuture<'a, io::Result<Bytes>> {
        Box::pin(async move {
            if id != self.broker.node_id() {
                return self.call_remote(user, id, request).await;
            }
            let served = relay::serve(&self.broker, user, &self.listener.security.name, request);
            served.await.map_err(refused)
        })
    }

    fn registry_listener(&self) -> Option<&HttpListener> {
        self.broker.fixed_config().registry.listener.as_ref()
    }

    fn registry<'a>(
        &'a self,
        user: &'a ConsoleUser,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'a, http::Response<Bytes>> {
        Box::pin(async move {
            let served = async {
                let call = RegistryCall::new(request, user.principal.clone(), user.address.ip())?;
                self.broker.services.registry.serve(call).await
            };
            served.await.unwrap_or_else(|err| err.response())
        })
    }
}

fn refused(code: ErrorCode) -> io::Error {
    io::Error::other(format!("it refuses the request with {code:?}"))
}
