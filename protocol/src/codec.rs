//! Guards the codec (the `kafka-protocol` crate) when it decodes bytes that no schema has checked: responses, and the consumer protocol.
//!
//! The codec reserves memory for as many elements as an array claims, before it reads any. Five bytes can claim hundreds of
//! gigabytes, and a failed allocation aborts the process. So the codec reads through a buffer that never gives it a count
//! above [`GuardedBuffer::count_max`]. Requests have the stricter check of `shape.rs` instead.
//!
//! A count is bounded by the bytes that are left, or by 65,536. A false count in a very large response can therefore still reserve
//! gigabytes. jemalloc grants that as address space, but the system's allocator may abort the process.

use std::ops::Range;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::protocol::{Decodable, HeaderVersion, buf::ByteBuf};

use crate::{error::DecodeError, varint};

/// Numbers up to this one, such as ports and tags, pass unchanged. As a false count it reserves less than 32 MiB.
const HARMLESS_MAX: usize = 1 << 16;

/// Decodes a message from the start of `bytes`, and ignores the bytes after it. Strings and records in the result are views into
/// `bytes`.
///
/// An array reserves at most 65,536 elements, or one for each byte left if that is more. An element takes up to a few hundred bytes.
///
/// # Errors
/// If the bytes are no such message, or the codec lacks the version.
pub fn decode<T: Decodable>(bytes: Bytes, version: i16) -> Result<T, DecodeError> {
    let (message, has_clamped) = decode_once(bytes.clone(), version, true)?;
    if !has_clamped {
        return Ok(message);
    }
    // A clamped count still exceeds the bytes left, so it would have failed the first pass. The clamped numbers were
    // values, such as session ids, and the second pass reads them unchanged.
    drop(message);
    decode_once(bytes, version, false).map(|(message, _)| message)
}

/// Like [`decode`], for the body of a response. A flexible version has no INT32 counts, so it needs only one pass. Followers decode every
/// Fetch response with this function.
///
/// # Errors
/// The errors are those of [`decode`].
pub fn decode_response<T>(bytes: Bytes, version: i16) -> Result<T, DecodeError>
where
    T: Decodable + HeaderVersion,
{
    match T::header_version(version) {
        0 => decode(bytes, version),
        _ => decode_once(bytes, version, false).map(|(message, _)| message),
    }
}

/// Decodes the message once. Also returns whether a number was clamped.
fn decode_once<T: Decodable>(
    rest: Bytes,
    version: i16,
    clamps: bool,
) -> Result<(T, bool), DecodeError> {
    let mut guarded = GuardedBuffer { rest, clamps, has_clamped: false };
    match T::decode(&mut guarded, version) {
        Ok(message) => Ok((message, guarded.has_clamped)),
        Err(err) => Err(DecodeError::new(err.to_string())),
    }
}

struct GuardedBuffer {
    rest: Bytes,
    /// Whether an INT32 above [`GuardedBuffer::count_max`] is read as that maximum.
    clamps: bool,
    has_clamped: bool,
}

impl GuardedBuffer {
    /// Returns a number above any true count or size, given that an element takes at least a byte.
    fn count_max(&self) -> usize {
        (self.rest.len() + 1).max(HARMLESS_MAX)
    }
}

impl Buf for GuardedBuffer {
    fn remaining(&self) -> usize {
        self.rest.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.rest
    }

    fn advance(&mut self, size: usize) {
        self.rest.advance(size);
    }

    /// Before flexible versions a count is an INT32, which this buffer cannot tell from a value.
    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        let number = self.rest.try_get_i32()?;
        let max = i32::try_from(self.count_max()).unwrap_or(i32::MAX);
        if self.clamps && max < number {
            self.has_clamped = true;
            return Ok(max);
        }
        Ok(number)
    }

    /// The codec reads only booleans and varints by this method. A varint is a count, a size or a tag, never a value.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        if self.rest.first().is_some_and(|byte| 0x80 <= *byte) {
            let mut ahead = self.rest.iter().copied();
            let claimed = varint::unsigned(|| ahead.next().ok_or(varint::Malformed));
            let requested = claimed.map_or(usize::MAX, |claimed| claimed as usize);
            if self.count_max() < requested {
                return Err(TryGetError { requested, available: self.rest.len() });
            }
        }
        self.rest.try_get_u8()
    }
}

impl ByteBuf for GuardedBuffer {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.rest.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.rest.split_to(size)
    }
}
