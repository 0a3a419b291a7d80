//! The contents of records, for the console and the tools (pure). The crate does not know where a record comes from.
//!
//! ```text
//! filter     the language of a search: fields, numbers, times and bounded regular expressions
//! line       a record as a line of JSON, which gives back every byte
//! decoding   keys, values and headers as text, by their schema or by their bytes
//! schemas    the schemas that records name, each looked up once
//! hit        a decoded record, as it travels from a leader to the console
//! ```

pub mod decoding;
pub mod filter;
pub mod hit;
pub mod line;
pub mod schemas;

mod field;
mod number;
mod pattern;
mod time;
