//! The failures of a request to a peer.

use std::{io, time::Duration};

use protocol::api::ApiKey;

/// The reason why a request to a peer has failed. Each variant names the step that failed, and the address.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is not `host:port`, or the host does not resolve.
    #[error("{address} is not an address that can be connected to: {reason}")]
    Address { address: String, reason: String },
    /// Nothing accepted the connection.
    #[error("cannot connect to {address}")]
    Connect { address: String, source: io::Error },
    /// No response arrived in time.
    #[error("no response from {address} within {} ms", .waited.as_millis())]
    Silent { address: String, waited: Duration },
    /// The connection closed while a response was awaited.
    #[error("{address} closed the connection instead of responding to {request:?}")]
    Closed { address: String, request: ApiKey },
    /// Reading or writing failed.
    #[error("the connection to {address} broke")]
    Io { address: String, source: io::Error },
    /// The two sides do not agree on how to encrypt, or one does not trust the other.
    #[error("no TLS connection to {address}: {reason}")]
    Handshake { address: String, reason: String },
    /// SASL authentication has failed.
    #[error("authentication at {address} is refused: {reason}")]
    Authentication { address: String, reason: String },
    /// The received bytes are not the expected response: the listener is not a broker, or it expects TLS.
    #[error("{address} does not respond in Kafka's protocol: {reason}")]
    NotKafka { address: String, reason: String },
    /// The peer does not serve the request at all, or in no version that this side knows.
    #[error("the broker at {address} {}", support_for(.request, .served))]
    Unserved {
        address: String,
        request: ApiKey,
        /// The range of versions that the peer serves.
        served: Option<(i16, i16)>,
    },
    /// This side cannot encode the request in the chosen version.
    #[error("cannot send {request:?}: {reason}")]
    Unsendable { request: ApiKey, reason: String },
}

fn support_for(request: &ApiKey, served: &Option<(i16, i16)>) -> String {
    match served {
        None => format!("does not serve {request:?}"),
        Some((min, max)) => {
            format!("serves {request:?} in versions {min} to {max}, none of which is known here")
        }
    }
}
