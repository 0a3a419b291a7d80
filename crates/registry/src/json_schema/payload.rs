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

use self::evaluation::{CheckError, PayloadCheck};
use self::rules::CompiledRules;
use super::{graph::SchemaGraph, steps::Steps};
use crate::{
    json::tape::JsonTape,
    source::{InvalidInput, Result},
};

/// The most values and names in a payload. A payload of 4 MB cannot have more.
const TOKENS_MAX: usize = 2_000_000;

/// A check may take `STEPS_MIN`, more for each byte of the payload and for each subschema that applies to one value, and at most
/// `STEPS_MAX`.
const STEPS_MIN: usize = 100_000;
const STEPS_PER_BYTE: usize = 200;
const STEPS_PER_SUBSCHEMA: usize = 20;
const STEPS_MAX: usize = 100_000_000;

/// The budget of a quick check. Most payloads take less than one step a byte.
const QUICK_STEPS_MIN: usize = 2000;
const QUICK_STEPS_PER_BYTE: usize = 4;

#[derive(Debug, GetSize)]
pub(super) struct PayloadValidator {
    rules: CompiledRules,
    /// The most subschemas that apply to one value.
    fanout: usize,
}

impl PayloadValidator {
    /// Compiles the graph. Fails for a schema that can check no payload.
    pub(super) fn new(graph: &SchemaGraph) -> Result<Self> {
        Ok(Self { fanout: fanout::largest(graph)?, rules: CompiledRules::compile(graph)? })
    }

    pub(super) fn validate(&self, payload: &[u8]) -> Result<()> {
        let steps = STEPS_MIN + STEPS_PER_BYTE * payload.len() + STEPS_PER_SUBSCHEMA * self.fanout;
        let verdict = self.validate_within(steps.min(STEPS_MAX), payload);
        verdict.unwrap_or_else(|| Err(InvalidInput::new(CheckError::Exhausted)))
    }

    /// Checks a payload, or returns `None` if that takes much longer than parsing it.
    pub(super) fn validate_quickly(&self, payload: &[u8]) -> Option<Result<()>> {
        self.validate_within(QUICK_STEPS_MIN + QUICK_STEPS_PER_BYTE * payload.len(), payload)
    }

    fn validate_within(&self, steps: usize, payload: &[u8]) -> Option<Result<()>> {
        let tape = match parse(payload) {
            Ok(tape) => tape,
            Err(reason) => return Some(Err(reason)),
        };
        match PayloadCheck::new(&self.rules, Steps(steps)).check(0, tape.root(), None) {
            Ok(()) => Some(Ok(())),
            Err(CheckError::Exhausted) => None,
            Err(stop) => Some(Err(InvalidInput::new(stop))),
        }
    }
}

pub(super) fn parse(payload: &[u8]) -> Result<JsonTape<'_>> {
    JsonTape::parse(str::from_utf8(payload).map_err(InvalidInput::new)?, TOKENS_MAX)
}
