//! The check of JSON payloads, whose time, memory and stack are bounded for any schema and any payload.
//!
//! `rules` compiles the graph, and `evaluation` applies the rules to a tape. The `jsonschema` crate cannot do this, because it
//! can be stopped neither within a pattern nor within a recursion. The tests compare the verdicts with its own.

mod canonical;
mod evaluation;
mod fanout;
mod format;
mod rules;

use get_size2::GetSize;

use self::{
    evaluation::{Evaluation, Stop},
    rules::Rules,
};
use super::{graph::Graph, steps::Steps};
use crate::{json::tape::Tape, source::Invalid};

/// The most values and names in a payload. A payload of 4 MB cannot have more.
const TOKENS_MAX: usize = 2_000_000;

/// A check may take `STEPS_MIN`, more for each byte of the payload and for each subschema that applies to one value, and at most
/// `STEPS_MAX`.
const STEPS_MIN: usize = 100_000;
const STEPS_PER_BYTE: usize = 200;
const STEPS_PER_SUBSCHEMA: usize = 20;
const STEPS_MAX: usize = 100_000_000;

/// The same for a quick check. Most payloads take less than one step a byte.
const QUICK_STEPS_MIN: usize = 2000;
const QUICK_STEPS_PER_BYTE: usize = 4;

#[derive(Debug, GetSize)]
pub(super) struct Validator {
    rules: Rules,
    /// The most subschemas that apply to one value.
    fanout: usize,
}

impl Validator {
    /// Fails for a schema that can check no payload.
    pub(super) fn new(graph: &Graph) -> Result<Validator, Invalid> {
        Ok(Validator { fanout: fanout::largest(graph)?, rules: Rules::compile(graph)? })
    }

    pub(super) fn validate(&self, payload: &[u8]) -> Result<(), Invalid> {
        let steps = STEPS_MIN + STEPS_PER_BYTE * payload.len() + STEPS_PER_SUBSCHEMA * self.fanout;
        let verdict = self.validate_within(steps.min(STEPS_MAX), payload);
        verdict.unwrap_or_else(|| Err(Invalid::new(Stop::Exhausted)))
    }

    /// `None` if the check takes much longer than parsing the payload.
    pub(super) fn validate_quickly(&self, payload: &[u8]) -> Option<Result<(), Invalid>> {
        self.validate_within(QUICK_STEPS_MIN + QUICK_STEPS_PER_BYTE * payload.len(), payload)
    }

    fn validate_within(&self, steps: usize, payload: &[u8]) -> Option<Result<(), Invalid>> {
        let tape = match parse(payload) {
            Ok(tape) => tape,
            Err(reason) => return Some(Err(reason)),
        };
        match Evaluation::new(&self.rules, Steps(steps)).check(0, tape.root(), None) {
            Ok(()) => Some(Ok(())),
            Err(Stop::Exhausted) => None,
            Err(stop) => Some(Err(Invalid::new(stop))),
        }
    }
}

pub(super) fn parse(payload: &[u8]) -> Result<Tape<'_>, Invalid> {
    Tape::parse(str::from_utf8(payload).map_err(Invalid::new)?, TOKENS_MAX)
}
