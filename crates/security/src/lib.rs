//! The identity of the peer at the other end of a connection, and its permissions.
//!
//! This crate opens no sockets: its callers carry the bytes.

pub mod acl;
pub mod escape;
pub mod http;
pub mod names;
pub mod principal;
pub mod quotas;
mod replacement;
pub mod sasl;
pub mod tls;
pub mod token;
