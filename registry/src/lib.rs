//! The schema registry, without its IO: it reads no clock, file or socket.

pub mod avro;
pub mod framing;
pub mod json;
pub mod json_schema;
pub mod protobuf;
pub mod record;
pub mod rest;
pub mod schema;
pub mod source;
pub mod state;
pub mod validation;
