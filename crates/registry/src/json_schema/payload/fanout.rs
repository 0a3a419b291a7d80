//! How far a schema spreads without moving on to a member of the value: through `$ref`, `allOf`
//! and the like.

use crate::json_schema::graph::{NodeKey, Operand, SchemaGraph};
use crate::source::{InvalidInput, Result};

const DEPTH_MAX: usize = 100;
const COUNT_MAX: usize = 20_000;

#[derive(Debug, Clone, Copy)]
struct Fanout {
    /// The length of the longest chain of subschemas that apply to one value, which is at least 1.
    depth: usize,
    /// The number of subschemas that apply to one value, each counted as often as it is reached.
    count: usize,
}

impl Fanout {
    const LEAF: Self = Self { depth: 1, count: 1 };
}

/// Returns the most subschemas that apply to one value. Fails if they are too many, or their chain is too long or a cycle.
pub(super) fn largest(graph: &SchemaGraph) -> Result<usize> {
    let mut known = vec![None; graph.nodes().len()];
    (0..known.len()).try_fold(1, |largest, id| {
        Ok(measure(graph, id, DEPTH_MAX, &mut known)?.count.max(largest))
    })
}

/// Measures the subschema `id`. `room` is the length that the chain from it may have.
fn measure(
    graph: &SchemaGraph,
    id: NodeKey,
    room: usize,
    known: &mut [Option<Fanout>],
) -> Result<Fanout> {
    if room < known[id].unwrap_or(Fanout::LEAF).depth {
        return Err(InvalidInput::new(format_args!(
            "a cycle, or a chain of more than {DEPTH_MAX} subschemas, applies to one value"
        )));
    }
    if let Some(fanout) = known[id] {
        return Ok(fanout);
    }
    let mut fanout = Fanout::LEAF;
    let keywords = graph.nodes()[id].keywords.iter();
    let in_place = keywords.filter(|(keyword, operand)| applies_in_place(keyword, operand));
    for next in in_place.flat_map(|(_, operand)| operand.edges()) {
        let next = measure(graph, next, room - 1, known)?;
        fanout.depth = fanout.depth.max(1 + next.depth);
        fanout.count += next.count;
        if COUNT_MAX < fanout.count {
            let reason = format!("more than {COUNT_MAX} subschemas apply to one value");
            return Err(InvalidInput::new(reason));
        }
    }
    known[id] = Some(fanout);
    Ok(fanout)
}

fn applies_in_place(keyword: &str, operand: &Operand) -> bool {
    matches!(operand, Operand::Reference(_))
        || matches!(
            keyword,
            "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "dependentSchemas"
        )
}
