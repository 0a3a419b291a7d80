//! Encodes a response for the socket: its size, its header and its body.
//!
//! The response to an ApiVersions request of an unsupported version is written in version 0, because the client does not know yet which
//! versions the broker supports.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ResponseKind;

use crate::{
    api::{ApiKey, versions},
    fetch::{FetchResponse, Records},
    frame,
    request::RequestHeader,
    schema::{EncodeError, Field, Form, Hole, Output},
};

/// An encoded response that may refer to ranges of files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedResponse {
    /// All bytes of the response that are not in a file. The size prefix counts the file ranges too.
    pub head: Bytes,
    /// The places where file ranges are inserted, in the order in which they are sent.
    pub holes: Vec<Hole>,
}

impl EncodedResponse {
    /// Returns the number of bytes that go to the socket, including the file ranges.
    pub fn size(&self) -> usize {
        self.head.len() + self.holes.iter().map(|hole| hole.size).sum::<usize>()
    }
}

/// Encodes a response that has no file ranges.
///
/// Fails if the body has a value that the version cannot carry, or is larger than 2 GiB.
pub fn to_frame(header: &RequestHeader, body: &ResponseKind) -> Result<Bytes, EncodeError> {
    let mut bytes = BytesMut::with_capacity(frame::USUAL_SIZE);
    put_header(&mut bytes, header);
    body.encode(&mut bytes, body_version(header)).map_err(|err| {
        EncodeError::new(format!("{:?} response v{}: {err}", header.api_key, header.version))
    })?;
    set_size(&mut bytes, &[])?;
    Ok(bytes.freeze())
}

/// Like [`to_frame`], for a Fetch response whose records may be in files.
pub fn fetch_to_frame(
    header: &RequestHeader,
    body: &FetchResponse,
) -> Result<EncodedResponse, EncodeError> {
    /// A generous estimate of the bytes that a partition takes apart from its records.
    const PARTITION_SIZE: usize = 64;
    let partitions = body.responses.iter().flat_map(|topic| &topic.partitions);
    let sizes = partitions.map(|partition| match &partition.records {
        Records::Bytes(bytes) => PARTITION_SIZE + bytes.len(),
        _ => PARTITION_SIZE,
    });
    let mut out = start(header, sizes.sum());
    body.write(&mut out, FetchResponse::form(header.version))?;
    finish(out)
}

/// Like [`to_frame`], for a response that `schema!` defines.
pub(crate) fn own_schema_to_frame(
    header: &RequestHeader,
    body: &impl Field,
    form: Form,
) -> Result<EncodedResponse, EncodeError> {
    let mut out = start(header, 0);
    body.write(&mut out, form)?;
    finish(out)
}

const PREFIX_SIZE: usize = 4;

/// Starts a response with its header, and reserves `extra` bytes more than a usual response needs.
fn start(header: &RequestHeader, extra: usize) -> Output {
    let mut out = Output::default();
    out.bytes.reserve(frame::USUAL_SIZE + extra);
    put_header(&mut out.bytes, header);
    out
}

/// Writes a placeholder for the size, and the header.
fn put_header(out: &mut impl BufMut, header: &RequestHeader) {
    out.put_u32(0);
    out.put_i32(header.correlation_id);
    if header.api_key.response_header_version(header.version) >= 1 {
        out.put_u8(0); // no tagged fields
    }
}

fn finish(mut out: Output) -> Result<EncodedResponse, EncodeError> {
    set_size(&mut out.bytes, &out.holes)?;
    Ok(EncodedResponse { head: out.bytes.into(), holes: out.holes })
}

fn set_size(bytes: &mut [u8], holes: &[Hole]) -> Result<(), EncodeError> {
    let size = bytes.len() - PREFIX_SIZE + holes.iter().map(|hole| hole.size).sum::<usize>();
    let size =
        i32::try_from(size).map_err(|_| EncodeError::new(format!("a response of {size} bytes")))?;
    bytes[..PREFIX_SIZE].copy_from_slice(&size.to_be_bytes());
    Ok(())
}

fn body_version(&RequestHeader { api_key, version, .. }: &RequestHeader) -> i16 {
    let is_served = || versions::served(api_key).is_some_and(|range| range.contains(version));
    if api_key == ApiKey::ApiVersions && !is_served() { 0 } else { version }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::{
        messages::{ApiVersionsResponse, MetadataResponse, api_versions_response::ApiVersion},
        protocol::StrBytes,
    };

    use super::*;

    #[test]
    fn a_response_is_size_correlation_id_and_body() {
        let body = ResponseKind::Metadata(MetadataResponse::default());
        let bytes = to_frame(&header(ApiKey::Metadata, 0), &body).unwrap();
        assert_eq!(bytes, &b"\0\0\0\x0c\0\0\0\x07\0\0\0\0\0\0\0\0"[..]);
        let bytes = to_frame(&header(ApiKey::Metadata, 9), &body).unwrap();
        assert_eq!(bytes[8], 0, "the flexible header has tagged fields: none");
    }

    #[test]
    fn api_versions_never_has_the_flexible_header_nor_default_tagged_fields() {
        let body = ResponseKind::ApiVersions(ApiVersionsResponse::default());
        let bytes = to_frame(&header(ApiKey::ApiVersions, 3), &body).unwrap();
        // The body is the error code, no keys, the throttle time and no tagged fields. librdkafka 2.0 fails on tagged fields that have
        // their default value.
        assert_eq!(bytes, &b"\0\0\0\x0c\0\0\0\x07\0\0\x01\0\0\0\0\0"[..]);
    }

    #[test]
    fn an_api_versions_version_from_the_future_gets_a_response_in_version_0() {
        let keys = vec![ApiVersion::default().with_api_key(18).with_max_version(4)];
        let body = ApiVersionsResponse::default().with_error_code(35).with_api_keys(keys);
        let bytes = to_frame(&header(ApiKey::ApiVersions, 99), &body.into()).unwrap();
        assert_eq!(bytes, &b"\0\0\0\x10\0\0\0\x07\0\x23\0\0\0\x01\0\x12\0\0\0\x04"[..]);
    }

    #[test]
    fn a_body_that_does_not_fit_the_format_is_an_error() {
        let cluster_id = StrBytes::from_string("x".repeat(40_000));
        let body = MetadataResponse::default().with_cluster_id(Some(cluster_id)).into();
        let refused = to_frame(&header(ApiKey::Metadata, 2), &body).unwrap_err();
        assert!(refused.to_string().starts_with("Metadata response v2: "), "{refused}");
    }

    fn header(api_key: ApiKey, version: i16) -> RequestHeader {
        RequestHeader { api_key, version, correlation_id: 7, client_id: None }
    }
}
