//! Checks payloads with the `jsonschema` crate, which bounds neither its stack nor its time.
//!
//! Three things bound them here. `fanout` refuses a schema that applies too many subschemas to one
//! value. `flat` gives the library a document without nesting. `metered` stops the library from
//! reading a payload too often or too deeply.

mod fanout;
mod flat;
mod metered;

use std::collections::HashSet;

use jsonschema::{Draft, ValidationError, error::ValidationErrorKind};

use self::{
    fanout::Fanout,
    metered::{Meter, Metered},
};
use super::{graph::Graph, pattern};
use crate::{json::Json, source::Invalid};

/// The most subschemas that the library may be inside at once.
const LEVELS_MAX: usize = 400;

/// The library drops a compiled schema recursively, also through `$ref`.
const PATH_LENGTH_MAX: usize = 500;

/// A step is one look at a value, or at 16 bytes of a string.
const STEPS_MIN: usize = 10_000;
const STEPS_PER_BYTE: usize = 200;
const STEPS_PER_SUBSCHEMA: usize = 20;

const PATTERNS_MAX: usize = 500;

/// In bytes: the memory of all compiled patterns of a schema, and of one.
const PATTERNS_SIZE_MAX: usize = 64 << 20;
const PATTERN_SIZE_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Validator {
    compiled: jsonschema::Validator<Metered>,
    fanout: Fanout,
}

impl Validator {
    pub(super) fn new(graph: &Graph) -> Result<Validator, Invalid> {
        let fanout = Fanout::of(graph)?;
        if PATH_LENGTH_MAX < longest_path(graph) {
            let reason = format!("more than {PATH_LENGTH_MAX} subschemas lie within each other");
            return Err(Invalid::new(reason));
        }
        let size_max = PATTERNS_SIZE_MAX / count_patterns(graph)?.max(1);
        let options = jsonschema::options_for::<Metered>()
            .offline()
            .with_draft(Draft::Draft202012)
            .should_validate_formats(true)
            .with_pattern_options(pattern::options(size_max.min(PATTERN_SIZE_MAX)));
        let compiled = options.build(&flat::document(graph)?);
        let compiled = compiled.map_err(Invalid::new)?;
        Ok(Validator { compiled, fanout })
    }

    /// `size` is that of the payload's text, in bytes.
    pub(super) fn validate(&self, mut payload: Json, size: usize) -> Result<(), Invalid> {
        let steps = STEPS_MIN + STEPS_PER_BYTE * size + STEPS_PER_SUBSCHEMA * self.fanout.count;
        let meter = Meter::new(steps, LEVELS_MAX / self.fanout.depth);
        let verdict = self.compiled.validate(meter.watch(&mut payload));
        meter.check()?;
        verdict.map_err(|error| describe(&error))
    }
}

/// An upper bound of the nodes on a path that repeats none. It is exact without cycles. Every node
/// that leads to a cycle is taken to be on the path.
fn longest_path(graph: &Graph) -> usize {
    let nodes = graph.nodes();
    let mut parents = vec![Vec::new(); nodes.len()];
    let mut unmeasured_children = vec![0; nodes.len()];
    for (id, node) in nodes.iter().enumerate() {
        for child in node
            .keywords
            .iter()
            .flat_map(|(_, operand)| operand.edges())
        {
            parents[child].push(id);
            unmeasured_children[id] += 1;
        }
    }
    let (mut height, mut unmeasured) = (0, nodes.len());
    let mut level: Vec<_> = (0..nodes.len())
        .filter(|id| unmeasured_children[*id] == 0)
        .collect();
    while !level.is_empty() {
        height += 1;
        unmeasured -= level.len();
        level = level.iter().flat_map(|id| &parents[*id]).copied().collect();
        level.retain(|id| {
            unmeasured_children[*id] -= 1;
            unmeasured_children[*id] == 0
        });
    }
    height + unmeasured
}

fn count_patterns(graph: &Graph) -> Result<usize, Invalid> {
    let mut patterns = HashSet::new();
    for id in 0..graph.nodes().len() {
        let schema = graph.root().at(id);
        patterns.extend(schema.scalar("pattern").and_then(Json::as_str));
        patterns.extend(schema.map("patternProperties").keys().map(String::as_str));
    }
    if PATTERNS_MAX < patterns.len() {
        let reason = format!("it has more than {PATTERNS_MAX} patterns");
        return Err(Invalid::new(reason));
    }
    patterns.iter().copied().try_for_each(pattern::check)?;
    Ok(patterns.len())
}

/// Names the path but not the value, since the reason goes into logs.
fn describe(error: &ValidationError<'_>) -> Invalid {
    let reason = match error.kind() {
        ValidationErrorKind::Not { schema } => match schema["title"].as_str() {
            Some(reason) => format!("value {reason}"),
            None => "value is excluded by \"not\"".to_owned(),
        },
        _ => error.masked().to_string(),
    };
    Invalid::new(format_args!("at #{}: {reason}", error.instance_path()))
}
