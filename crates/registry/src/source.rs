//! The parts that the three schema engines share: their input, their error, and the counting of steps.

use std::fmt;

/// The result of parsing, comparing or decoding.
pub type Result<T, E = InvalidInput> = std::result::Result<T, E>;

/// A schema that another one refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchemaSource<'a> {
    /// Avro's full name, Protobuf's import path, or JSON Schema's `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// Why a schema, a comparison or a payload is refused: one sentence for the user, which may quote the input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidInput(String);

impl InvalidInput {
    /// The most bytes of a reason. A peer chooses the input, and the sentence goes into responses and logs.
    const SIZE_MAX: usize = 1000;

    /// Creates the error, and truncates a long reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        let mut reason = reason.to_string();
        if Self::SIZE_MAX < reason.len() {
            reason.truncate(reason.floor_char_boundary(Self::SIZE_MAX));
            reason.push_str("...");
        }
        Self(reason)
    }
}

/// Takes `cost` from `steps`. If there are too few, it takes them all and returns false.
#[must_use]
pub(crate) fn spend(steps: &mut u64, cost: usize) -> bool {
    let left = steps.checked_sub(cost as u64);
    *steps = left.unwrap_or(0);
    left.is_some()
}
