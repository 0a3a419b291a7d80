//! The comparison of two graphs, which may have cycles.
//!
//! A pair of subschemas counts as compatible until `rules` finds a fault in it. Every pair that
//! relied on it is then checked again. What remains is the greatest fixed point, so a cycle is
//! compatible unless a fault can be reached from it.

mod rules;
mod term;

use std::collections::{HashMap, HashSet, VecDeque};
use std::mem;

use self::{rules::PairRules, term::Term};
use super::{CompatibilityPolicy, graph::Subschema, pattern::JavaPattern, steps::Steps};
use crate::source::{InvalidInput, Result, spend};

const MESSAGES_MAX: usize = 100;

/// The most bytes of a path in a message. A longer one loses its beginning.
const PATH_SIZE_MAX: usize = 500;

/// Pairs nested deeper than this wait in the queue and not on the stack.
const DEPTH_MAX: usize = 32;

/// The steps that the check of a pair costs, without its lists.
const PAIR_STEPS: usize = 10;

/// The most steps that compiling a pattern may take, and one match.
const PATTERN_STEPS_MAX: usize = 100_000;

/// One step of a comparison takes as long as this many steps of a match.
const MATCH_STEPS_PER_STEP: usize = 8;

pub(super) fn incompatibilities(
    writer: Subschema<'_>,
    reader: Subschema<'_>,
    policy: CompatibilityPolicy,
    steps: &mut u64,
) -> Result<Vec<String>> {
    let mut comparison = GraphComparison {
        policy,
        steps,
        pairs: Vec::new(),
        ids: HashMap::new(),
        queue: VecDeque::new(),
        depth: 0,
        patterns: HashMap::new(),
    };
    let root = comparison.pair(Term::from(writer), Term::from(reader))?;
    while let Some(pair) = comparison.queue.pop_front() {
        comparison.pairs[pair].queued = false;
        comparison.check(pair)?;
    }
    Ok(comparison.messages(root))
}

struct GraphComparison<'a> {
    policy: CompatibilityPolicy,
    steps: &'a mut u64,
    pairs: Vec<TermPair<'a>>,
    ids: HashMap<(Term<'a>, Term<'a>), PairId>,
    queue: VecDeque<PairId>,
    depth: usize,
    patterns: HashMap<&'a str, JavaPattern>,
}

type PairId = usize;

struct TermPair<'a> {
    writer: Term<'a>,
    reader: Term<'a>,
    /// The pair counts as compatible while this is empty. A fault is final.
    faults: Vec<PairFault>,
    /// The pairs that rely on this one being compatible.
    dependents: Vec<PairId>,
    queued: bool,
}

struct PairFault {
    /// The path from the pair to the fault. It is empty, or has segments that each begin with a slash.
    path: String,
    cause: FaultCause,
}

enum FaultCause {
    /// Confluent's `errorType`, and the words that follow "the reader's schema" in the message.
    Change(&'static str, &'static str),
    Nested(PairId),
}

impl<'a> GraphComparison<'a> {
    /// Finds a pair, or adds and checks it.
    fn pair(&mut self, writer: Term<'a>, reader: Term<'a>) -> Result<PairId> {
        self.spend(1)?;
        let next = self.pairs.len();
        let id = *self.ids.entry((writer, reader)).or_insert(next);
        if id == next {
            self.pairs.push(TermPair {
                writer,
                reader,
                faults: Vec::new(),
                dependents: Vec::new(),
                queued: false,
            });
            if self.depth < DEPTH_MAX {
                self.check(id)?;
            } else {
                self.enqueue(id);
            }
        }
        Ok(id)
    }

    fn check(&mut self, id: PairId) -> Result<()> {
        if !self.pairs[id].faults.is_empty() {
            return Ok(());
        }
        self.spend(PAIR_STEPS)?;
        self.depth += 1;
        let faults = PairRules::apply(self, id)?;
        self.depth -= 1;
        if !faults.is_empty() {
            self.pairs[id].faults = faults;
            for dependent in mem::take(&mut self.pairs[id].dependents) {
                self.enqueue(dependent);
            }
        }
        Ok(())
    }

    /// Whether a pair counts as compatible. `dependent` is checked again if that changes.
    fn holds(&mut self, id: PairId, dependent: PairId) -> bool {
        let pair = &mut self.pairs[id];
        if pair.faults.is_empty() {
            pair.dependents.push(dependent);
        }
        pair.faults.is_empty()
    }

    fn enqueue(&mut self, id: PairId) {
        if !mem::replace(&mut self.pairs[id].queued, true) {
            self.queue.push_back(id);
        }
    }

    fn matches(&mut self, pattern: &'a str, name: &str) -> Result<bool> {
        self.spend(1 + pattern.len() / 32)?;
        if !self.patterns.contains_key(pattern) {
            let mut steps = Steps(PATTERN_STEPS_MAX);
            self.patterns.insert(pattern, JavaPattern::compile(pattern, &mut steps)?);
            // The patterns of a comparison stay in memory, so these steps count in full.
            self.spend(PATTERN_STEPS_MAX - steps.0)?;
        }
        let mut steps = Steps(PATTERN_STEPS_MAX);
        let Ok(is_match) = self.patterns[pattern].is_match(name, &mut steps) else {
            return Err(InvalidInput::new(format_args!(
                "the pattern \"{pattern:.200}\" takes too many steps"
            )));
        };
        self.spend((PATTERN_STEPS_MAX - steps.0) / MATCH_STEPS_PER_STEP)?;
        Ok(is_match)
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        spend(self.steps, steps)
            .ok_or_else(|| InvalidInput::new("the comparison of the schemas takes too many steps"))
    }

    /// Reports the faults of a shared subschema once, at the shortest path to it.
    fn messages(&self, root: PairId) -> Vec<String> {
        let mut messages = Vec::new();
        let mut seen = HashSet::from([root]);
        let mut queue = VecDeque::from([(root, String::new())]);
        while let Some((id, parent)) = queue.pop_front() {
            for PairFault { path, cause } in &self.pairs[id].faults {
                let path = shortened([parent.as_str(), path].concat());
                match *cause {
                    FaultCause::Nested(id) if seen.insert(id) => queue.push_back((id, path)),
                    FaultCause::Nested(_) => {}
                    FaultCause::Change(kind, change) => messages.push(format!(
                        "{{errorType:\"{kind}\", description:\"At path '#{path:/<1}' the reader's \
                         schema {change}\"}}"
                    )),
                }
                if messages.len() == MESSAGES_MAX {
                    return messages;
                }
            }
        }
        messages
    }
}

fn shortened(path: String) -> String {
    match path.ceil_char_boundary(path.len().saturating_sub(PATH_SIZE_MAX)) {
        0 => path,
        start => format!("/...{}", &path[start..]),
    }
}
