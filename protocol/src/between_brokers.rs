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

    /// A request that a web console makes for its user.
    pub struct ConsoleRequest 0..=0, flexible 0 {
        /// The user, as in `User:alice`.
        principal: StrBytes,
        /// The browser's IP address and port.
        client_address: StrBytes,
        by_token: bool,
        /// The Kafka listener whose addresses the response advertises.
        listener: StrBytes,
        /// The name of the query in `body`. Without one, `body` is a frame of Kafka's protocol.
        query: Option<StrBytes>,
        body: Bytes,
    }

    pub struct ConsoleResponse 0..=0, flexible 0 {
        error_code: i16,
        body: Bytes,
    }
}

requests! {
    SchemaRegistryRequest,
    ConsoleRequest,
}

responses! {
    SchemaRegistryResponse,
    ConsoleResponse,
}
