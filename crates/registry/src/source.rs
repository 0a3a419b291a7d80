//! The input of the three schema parsers, and their error.

use std::fmt;

/// A schema that another one refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source<'a> {
    /// Avro's full name, Protobuf's import path, or JSON Schema's `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// Why a schema, a comparison or a payload is refused: one sentence for the user, which may quote the input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

impl Invalid {
    /// In bytes. A peer chooses the input, and the sentence goes into responses and logs.
    const SIZE_MAX: usize = 1000;

    /// Cuts a long reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        let mut reason = reason.to_string();
        if Self::SIZE_MAX < reason.len() {
            reason.truncate(reason.floor_char_boundary(Self::SIZE_MAX));
            reason.push_str("...");
        }
        Self(reason)
    }
}
