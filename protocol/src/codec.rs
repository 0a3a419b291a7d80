//! Decodes bytes that no schema has checked, with the codec (the `kafka-protocol` crate): responses, and the consumer protocol.
//!
//! The codec refuses an array that claims more elements than there are bytes left, and reserves memory for any smaller count. An element
//! takes up to a few hundred bytes, so a false count in a very large response can still reserve gigabytes. jemalloc grants that as address
//! space, but the system's allocator may abort the process. Requests have the stricter check of `shape.rs`.

use bytes::Bytes;
use kafka_protocol::protocol::Decodable;

use crate::error::DecodeError;

/// Decodes a message from the start of `bytes`, and ignores the bytes after it. Strings and records in the result are views into
/// `bytes`.
///
/// # Errors
/// If the bytes are no such message, or the codec lacks the version.
pub fn decode<T: Decodable>(mut bytes: Bytes, version: i16) -> Result<T, DecodeError> {
    T::decode(&mut bytes, version).map_err(|err| DecodeError::new(err.to_string()))
}
