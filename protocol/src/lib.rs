//! Kafka's wire format and record formats, as Rust types.
//!
//! Nothing here opens a socket or a file, reads a clock, spawns or locks. All input is validated before it is trusted. Invalid input causes
//! an error: never a panic, and never an allocation that is larger than the input justifies.

pub mod address;
pub mod api;
pub mod batch;
pub mod between_brokers;
pub mod codec;
pub mod compression;
pub mod error;
pub mod extensions;
pub mod fetch;
pub mod frame;
pub mod json;
pub mod memory;
pub mod message;
pub mod own_call;
pub mod partitioner;
pub mod principal;
pub mod program;
pub mod record;
pub mod records;
pub mod request;
pub mod response;
pub mod schema;
pub mod schema_validation;
pub mod share_fetch;
pub mod topic_name;
pub mod validate;

mod shape;
mod varint;
mod walk;
