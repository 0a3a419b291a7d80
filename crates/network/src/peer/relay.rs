//! A peer that is reached without a socket, by a client in a broker's own process.

use std::{fmt, io, pin::Pin};

use bytes::Bytes;

/// The future of a response frame.
pub type Response<'a> = Pin<Box<dyn Future<Output = io::Result<Bytes>> + Send + 'a>>;

/// Carries requests to brokers.
pub trait Relay: fmt::Debug + Send + Sync {
    /// Passes a request to the broker that advertises `address`, and returns its response. Neither frame has a size prefix.
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Response<'a>;
}
