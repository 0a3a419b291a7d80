//! The error of a payload or of its JSON, with the path to the value.

use std::fmt;

use super::bounds::DEPTH_MAX;
use crate::source::InvalidInput;

/// A fault with its path, which is collected on the way out, so a valid payload pays nothing. The box keeps a `Result` in registers.
pub(super) struct AvroFault(Box<FaultDetails>);

struct FaultDetails {
    reason: String,
    /// The segments of the path, the innermost first.
    segments: Vec<String>,
}

impl AvroFault {
    #[cold]
    pub(super) fn new(reason: impl fmt::Display) -> Self {
        Self(Box::new(FaultDetails { reason: reason.to_string(), segments: Vec::new() }))
    }

    #[cold]
    pub(super) fn too_deep() -> Self {
        Self::new(format_args!("values nest more than {DEPTH_MAX} deep"))
    }

    /// Puts the fault inside a record's field or a map's entry.
    #[cold]
    pub(super) fn in_member(mut self, name: &str) -> Self {
        // The name is cut and escaped, because a map's key is any text of the producer's, and the reason goes into the log.
        let name: String = name.chars().take(100).collect();
        self.0.segments.push(format!(".{}", name.escape_debug()));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, index: usize) -> Self {
        self.0.segments.push(format!("[{index}]"));
        self
    }
}

impl From<AvroFault> for InvalidInput {
    fn from(AvroFault(fault): AvroFault) -> Self {
        let path: String = fault.segments.into_iter().rev().collect();
        Self::new(format_args!("{} at ${path}", fault.reason))
    }
}
