//! The console's view of the broker that it runs in.

use std::{fmt, io, net::SocketAddr, sync::Arc};

use axum::http;
use bytes::Bytes;
use cluster::ClusterImage;
use config::{Config, HttpListener};
use futures_util::future::BoxFuture;
use security::{acl::access::RequestAccess, http::HttpCredentials, principal::Principal};

/// The broker that the console runs in. A call that takes a [`ConsoleUser`] is authorized by the broker that serves it.
pub trait BrokerNode: fmt::Debug + Send + Sync {
    /// Returns the configuration in force.
    fn config(&self) -> Arc<Config>;

    /// Returns the console's own listener.
    fn listener(&self) -> &HttpListener;

    /// Returns all metadata, regardless of the user. A page shows only what [`BrokerNode::access`] allows.
    fn image(&self) -> Arc<ClusterImage>;

    /// Returns the user's permissions by the ACLs of this moment.
    fn access(&self, user: &ConsoleUser) -> RequestAccess;

    /// Returns `None` if the credentials are wrong, or missing where the listener has SASL. A failure is counted, logged and delayed.
    fn authenticate<'a>(
        &'a self,
        visitor: &'a HttpVisitor,
        credentials: Option<HttpCredentials>,
    ) -> BoxFuture<'a, Option<Login>>;

    /// Has a broker of the cluster serve a request, and returns the response.
    fn call<'a>(
        &'a self,
        user: &'a ConsoleUser,
        broker: i32,
        request: UserRequest,
    ) -> BoxFuture<'a, io::Result<Bytes>>;

    /// Returns the listener of the schema registry, if it is on.
    fn registry_listener(&self) -> Option<&HttpListener>;

    /// Serves a request to the schema registry's REST API. A broker without the registry's listener only reads.
    fn registry<'a>(
        &'a self,
        user: &'a ConsoleUser,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'a, http::Response<Bytes>>;
}

/// The other end of an HTTP connection.
#[derive(Debug, Clone)]
pub struct HttpVisitor {
    pub address: SocketAddr,
    /// The principal of the certificate, or anonymous without one. The error says why the certificate maps to no principal.
    pub principal: Result<Principal, String>,
}

/// The person on whose behalf the console acts.
#[derive(Debug, Clone)]
pub struct ConsoleUser {
    pub principal: Principal,
    pub address: SocketAddr,
    /// Whether the user has logged in with a delegation token.
    pub by_token: bool,
}

/// A successful authentication. It holds no password.
pub struct Login {
    pub principal: Principal,
    pub by_token: bool,
    /// Returns false once the token has expired, or the account is deleted or has another password.
    pub is_valid: Box<dyn Fn() -> bool + Send + Sync>,
}

#[derive(Debug, Clone)]
pub enum UserRequest {
    /// A frame of Kafka's protocol without its size. The response has the same form.
    Kafka(Bytes),
    /// A [`crate::reports::BrokerQuery`] as JSON. The response is a `Result` of its report and a [`crate::reports::QueryError`], as JSON.
    Query { name: String, body: Bytes },
}
