//! The schema registry, without its IO: it reads no clock, file or socket.
//!
//! ```text
//! rest        a request and a state become a response and records
//! state       subjects, ids, configs and modes, changed only by replay
//! record      the records of _schemas
//! schema      parses, prints, compares and decodes: avro, protobuf, json_schema
//! validation  the check of a topic's records
//! ```
//!
//! - Stored schema text is never printed again, because GUIDs are hashes of it. Replay parses no schema, so a schema that no longer
//!   parses is still served.
//! - A stack overflow would end the broker. Nesting, references and steps are therefore bounded before a dependency, such as
//!   `prost-reflect`, sees a schema or a payload.

pub mod avro;
pub mod framing;
pub mod incompatibility;
pub mod json;
pub mod json_schema;
pub mod protobuf;
pub mod record;
pub mod rest;
mod sample;
pub mod schema;
pub mod source;
pub mod state;
pub mod validation;
