//! A request as its sender sees it, whether the codec or `schema!` defines the message.

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{self as kafka, Encodable};

use crate::{
    api::ApiKey,
    between_brokers::{
        ConsoleRequest, ConsoleResponse, SchemaRegistryRequest, SchemaRegistryResponse,
    },
    codec,
    error::DecodeError,
    schema::EncodeError,
};

/// A request with its API key, its versions and its response.
pub trait Message {
    type Response;

    fn key() -> ApiKey;

    /// The versions that the type has.
    fn versions() -> RangeInclusive<i16>;

    /// Appends the body to `out`.
    ///
    /// # Errors
    /// If a field is set that `version` lacks.
    fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;

    /// # Errors
    /// If `body` is not a response in `version`.
    fn decode_response(body: Bytes, version: i16) -> Result<Self::Response, DecodeError>;
}

impl<R: kafka::Request> Message for R {
    type Response = <R as kafka::Request>::Response;

    fn key() -> ApiKey {
        // Every key of the codec is one of ours.
        ApiKey::try_from(R::KEY).unwrap_or(ApiKey::ApiVersions)
    }

    fn versions() -> RangeInclusive<i16> {
        R::VERSIONS.min..=R::VERSIONS.max
    }

    fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
        let encoded = Encodable::encode(self, out, version);
        encoded.map_err(|err| EncodeError::new(err.to_string()))
    }

    fn decode_response(body: Bytes, version: i16) -> Result<Self::Response, DecodeError> {
        codec::decode(body, version)
    }
}

macro_rules! messages {
    ($($key:ident: $request:ty => $response:ty;)*) => {$(
        impl Message for $request {
            type Response = $response;

            fn key() -> ApiKey {
                ApiKey::$key
            }

            fn versions() -> RangeInclusive<i16> {
                <$response>::VERSIONS
            }

            fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                self.encode(version).map(|body| out.extend_from_slice(&body))
            }

            fn decode_response(body: Bytes, version: i16) -> Result<$response, DecodeError> {
                <$response>::decode(body, version)
            }
        }
    )*};
}

messages! {
    Console: ConsoleRequest => ConsoleResponse;
    SchemaRegistry: SchemaRegistryRequest => SchemaRegistryResponse;
}
