//! The regular expressions of `pattern` and `patternProperties`, with the syntax and the meaning that Java gives them.
//!
//! Confluent's serializers match with Java's engine, so that is what producers' records have passed. No engine of Rust's ecosystem
//! takes that syntax, and none counts the work of a look-around. `parser` makes a tree, `compiler` a program, and `matcher` runs it.

mod class;
mod compiler;
mod matcher;
mod parser;

use get_size2::GetSize;

use self::{class::CharClass, compiler::Instruction};
use super::steps::{Metered, Steps, StepsExhausted};
use crate::source::{InvalidInput, Result};

#[derive(Debug, GetSize)]
pub(super) struct JavaPattern {
    program: Vec<Instruction>,
    classes: Vec<CharClass>,
    /// The number of positions that a match remembers: those of groups that are referred to, and of loops that may be empty.
    slot_count: usize,
    has_backreferences: bool,
}

/// Why a pattern cannot be compiled.
#[derive(Debug)]
struct BadPattern(&'static str);

impl JavaPattern {
    /// Compiles a pattern. Each instruction and each range of characters costs a step, which bounds the memory too.
    pub(super) fn compile(text: &str, steps: &mut Steps) -> Result<Self> {
        let compiled = parser::parse(text, steps).and_then(|it| compiler::compile(it, steps));
        compiled.map_err(|BadPattern(reason)| {
            InvalidInput::new(format_args!("the pattern \"{text:.200}\" {reason}"))
        })
    }

    /// Whether the pattern matches anywhere in the text.
    pub(super) fn is_match(&self, text: &str, steps: &mut Steps) -> Metered<bool> {
        matcher::is_match(self, text, steps)
    }
}

impl From<StepsExhausted> for BadPattern {
    fn from(_: StepsExhausted) -> Self {
        Self("is too large with its repeats, alone or together with the other patterns")
    }
}

/// Whether every group is closed. That is all that a registration checks, unless a topic checks payloads by the schema.
pub(super) fn is_balanced(pattern: &str) -> bool {
    let mut depth = 0_usize;
    let mut is_escaped = false;
    let mut is_in_class = false;
    for byte in pattern.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'[' | b']' => is_in_class = byte == b'[',
            b'(' if !is_in_class => depth += 1,
            b')' if !is_in_class && depth == 0 => return pattern.contains(r"\Q"),
            b')' if !is_in_class => depth -= 1,
            _ => {}
        }
    }
    depth == 0 || pattern.contains(r"\Q")
}

#[cfg(test)]
mod tests;
