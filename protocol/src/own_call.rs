//! The wire format of sordini's own calls, such as an undelete. Each call has an [API key](crate::api::OWN_CALLS), and all share these two
//! messages.
//!
//! A node closes the connection on a key that it does not know. ApiVersions therefore lists the keys for sordini's tools and nodes, which
//! send only the listed ones. No other client is told of them.

use bytes::Bytes;

use crate::schema::{requests, responses, schema};

/// The only version of the calls. A new field in their JSON has a default, so that different releases understand each other.
pub const VERSION: i16 = 0;

schema! {
    pub struct CallRequest 0..=0, flexible 0 {
        /// The time that the node may take for the call.
        timeout_ms: i32,
        /// The call's fields, as JSON.
        body: Bytes,
    }

    pub struct CallResponse 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// The message is UTF-8. It can name many topics, and so exceed the 32 KiB that a string may have.
        error_message: Option<Bytes>,
        /// The call's result, as JSON. It is empty after an error.
        body: Bytes,
    }
}

requests! {
    CallRequest,
}

responses! {
    CallResponse,
}
