//! A request as its sender sees it, whether the codec or `schema!` defines the message.

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{self as codec_messages, WriteShareGroupStateResponse, WriteTxnMarkersResponse},
    protocol::{self as kafka, Encodable},
};

use crate::{
    api::{ApiKey, versions},
    between_brokers::{
        ConsoleRequest, ConsoleResponse, SchemaRegistryRequest, SchemaRegistryResponse,
    },
    codec,
    error::DecodeError,
    kraft::{UnregisterControllerRequest, UnregisterControllerResponse},
    messages::WriteTxnMarkersRequest,
    schema::EncodeError,
    share::{
        DescribeShareGroupOffsetsResponse, ReadShareGroupStateSummaryResponse,
        WriteShareGroupStateRequest,
    },
    streams::{
        StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
        StreamsGroupHeartbeatResponse,
    },
};

/// A request with its API key, its versions and its response.
pub trait Message {
    type Response;

    fn key() -> ApiKey;

    /// The versions that the type has. A request of the codec can also be sent in those that [`versions::in_codec`] maps to them.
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

/// A request of the codec whose response has a newer version than the codec knows.
#[derive(Debug)]
pub struct Newest<R>(pub R);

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
        let encoded = Encodable::encode(self, out, versions::in_codec(Self::key(), version));
        encoded.map_err(|err| EncodeError::new(err.to_string()))
    }

    fn decode_response(body: Bytes, version: i16) -> Result<Self::Response, DecodeError> {
        codec::decode_response(body, versions::in_codec(Self::key(), version))
    }
}

impl<R: kafka::Request> Newest<R> {
    fn encode(&self, version: i16) -> Result<BytesMut, EncodeError> {
        let mut body = BytesMut::new();
        self.0.encode_body(&mut body, version).map(|()| body)
    }
}

macro_rules! messages {
    ($($key:ident, $versions:expr, $request:ty => $response:ty, $decode:expr;)*) => {$(
        impl Message for $request {
            type Response = $response;

            fn key() -> ApiKey {
                ApiKey::$key
            }

            fn versions() -> RangeInclusive<i16> {
                $versions
            }

            fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
                self.encode(version).map(|body| out.extend_from_slice(&body))
            }

            fn decode_response(body: Bytes, version: i16) -> Result<$response, DecodeError> {
                $decode(body, version)
            }
        }
    )*};
    ($($key:ident: $request:ty => $response:ty;)*) => {
        messages! { $($key, <$response>::VERSIONS, $request => $response, <$response>::decode;)* }
    };
}

messages! {
    Console: ConsoleRequest => ConsoleResponse;
    DescribeShareGroupOffsets: Newest<codec_messages::DescribeShareGroupOffsetsRequest> => DescribeShareGroupOffsetsResponse;
    ReadShareGroupStateSummary: Newest<codec_messages::ReadShareGroupStateSummaryRequest> => ReadShareGroupStateSummaryResponse;
    SchemaRegistry: SchemaRegistryRequest => SchemaRegistryResponse;
    StreamsGroupDescribe: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse;
    StreamsGroupHeartbeat: StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse;
    UnregisterController: UnregisterControllerRequest => UnregisterControllerResponse;
}

// Only the requests of these are newer than the codec.
messages! {
    WriteShareGroupState, Self::VERSIONS, WriteShareGroupStateRequest => WriteShareGroupStateResponse,
        codec_messages::WriteShareGroupStateRequest::decode_response;
    WriteTxnMarkers, Self::VERSIONS, WriteTxnMarkersRequest => WriteTxnMarkersResponse,
        codec_messages::WriteTxnMarkersRequest::decode_response;
}
