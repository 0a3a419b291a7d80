//! The search for records (pure). A partition's leader runs it, and only the hits travel to the console.

pub mod decoding;
pub mod filter;
pub mod scan;

mod field;
mod number;
mod pattern;
