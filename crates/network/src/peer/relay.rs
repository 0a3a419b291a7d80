//! A peer that is reached without a socket, by a client in a broker's own process.

use std::{fmt, io, pin::Pin};

use bytes::Bytes;

/// A response on its way.
pub type Response<'a> = Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send + 'a>>;

/// Carries requests to brokers.
pub trait Relay: fmt::Debug + Send + Sync {
    /// Has the broker that advertises `address` serve a request. Neither frame has its size in front.
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Response<'a>;
}
