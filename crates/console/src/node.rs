//! The console's view of the broker that it runs in.

use std::{fmt, io, net::SocketAddr, sync::Arc};

use axum::http;
use bytes::Bytes;
use cluster::ClusterImage;
use config::{Config, HttpListener};
use futures_util::future::BoxFuture;
use security::{acl::access::RequestAccess, http::HttpCredentials, principal::Principal};

/// A broker. The calls that take a [`User`] are authorized where they are served.
pub trait Node: fmt::Debug + Send + Sync {
    /// The configuration in force.
    fn config(&self) -> Arc<Config>;

    /// The console's own listener.
    fn listener(&self) -> &HttpListener;

    /// Returns all metadata, regardless of the user. A page shows only what [`Node::access`] allows.
    fn image(&self) -> Arc<ClusterImage>;

    /// The user's permissions by the ACLs of this moment.
    fn access(&self, user: &User) -> RequestAccess;

    /// `None` if the credentials are wrong, or missing where the listener has SASL. A failure is counted, logged and delayed.
    fn authenticate<'a>(
        &'a self,
        visitor: &'a Visitor,
        credentials: Option<HttpCredentials>,
    ) -> BoxFuture<'a, Option<Login>>;

    /// Has a broker of the cluster serve a request, and returns the response.
    fn call<'a>(
        &'a self,
        user: &'a User,
        broker: i32,
        request: Request,
    ) -> BoxFuture<'a, io::Result<Bytes>>;

    /// The listener of the schema registry, if it is on.
    fn registry_listener(&self) -> Option<&HttpListener>;

    /// Serves a request to the schema registry's REST API. A broker without the registry's listener only reads.
    fn registry<'a>(
        &'a self,
        user: &'a User,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'a, http::Response<Bytes>>;
}

/// The other end of an HTTP connection.
#[derive(Debug, Clone)]
pub struct Visitor {
    pub address: SocketAddr,
    /// The principal of the certificate, or anonymous without one. The error says why the certificate maps to no principal.
    pub principal: Result<Principal, String>,
}

/// The person on whose behalf the console acts.
#[derive(Debug, Clone)]
pub struct User {
    pub principal: Principal,
    pub address: SocketAddr,
    /// The login was by a delegation token.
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
pub enum Request {
    /// A frame of Kafka's protocol without its size. So is the response.
    Kafka(Bytes),
    /// A [`crate::reports::Query`] as JSON. The response is a `Result` of its report and a [`crate::reports::Refusal`], as JSON.
    Query { name: String, body: Bytes },
}
