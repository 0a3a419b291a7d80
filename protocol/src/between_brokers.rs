//! The requests that only sordini's brokers send each other. Their keys are far above Kafka's, and are not advertised.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use crate::schema::{requests, responses, schema};

/// The only version of these requests. A new field is a tagged one, so that brokers of different releases understand each other.
pub const VERSION: i16 = 0;

schema! {
    /// A client's HTTP request to the schema registry, for the broker that leads the registry's topic.
    pub struct SchemaRegistryRequest 0..=0, flexible 0 {
        /// The authenticated client, as in `User:alice`.
        principal: StrBytes,
        /// The client's IP address.
        client_host: StrBytes,
        method: StrBytes,
        /// The path and the query.
        target: StrBytes,
        accept: Option<StrBytes>,
        body: Bytes,
    }

    pub struct SchemaRegistryResponse 0..=0, flexible 0 {
        /// If it is not 0, nothing was appended, and the other fields are unset.
        error_code: i16,
        status: u16,
        content_type: StrBytes,
        body: Bytes,
    }
}

requests! {
    SchemaRegistryRequest,
}

responses! {
    SchemaRegistryResponse,
}
