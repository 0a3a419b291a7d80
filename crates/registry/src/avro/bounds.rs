//! The bounds on a walk through a schema.
//!
//! Named types make a schema a graph. A short text can therefore describe a value that is endlessly deep, or exponentially wide.

use crate::source::InvalidInput;

/// How many records, arrays, maps and unions may enclose a value or a type. Every walk recurses. In the dev profile, the comparison
/// then takes about half of a thread's 2 MiB of stack.
pub(super) const DEPTH_MAX: usize = 256;

pub(super) fn too_deep() -> InvalidInput {
    InvalidInput::new("the schema's types nest too deep")
}

/// Returns the steps that it takes to hash, compare or copy a text.
pub(super) fn cost(text: &str) -> usize {
    1 + text.len() / 32
}
