//! The contents of records, for the console and the tools (pure). The crate does not know where a record comes from.
//!
//! ```text
//! filter     the language of a search: fields, numbers and bounded regular expressions
//! decoding   keys, values and headers as text, by their schema or by their bytes
//! hit        a decoded record, as it travels from a leader to the console
//! ```

pub mod decoding;
pub mod filter;
pub mod hit;

mod field;
mod number;
mod pattern;
