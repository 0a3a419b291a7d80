//! The compiler of a pattern's tree into a program for the matcher. Only the repeats of groups are unrolled.

use get_size2::GetSize;

use super::parser::{Assertion, Enclosure, ParsedPattern, RegexNode};
use super::{BadPattern, JavaPattern};
use crate::json_schema::steps::{Metered, Steps};

/// An instruction of the matcher. The next one follows it, unless it names another by its index.
#[derive(Debug, Clone, Copy, GetSize)]
pub(super) enum Instruction {
    /// Takes `min` characters of the class, then as many as possible up to `max`. `u32::MAX` is no limit.
    Run {
        class: usize,
        min: u32,
        max: u32,
    },
    Assert(Assertion),
    /// Tries the first, then the second.
    Split(usize, usize),
    Jump(usize),
    /// Puts the position into a slot.
    Save(usize),
    /// Leaves a loop whose last round has consumed nothing, that is, if the position still equals the slot's.
    ExitIfEmpty {
        slot: usize,
        exit: usize,
    },
    /// Matches a group's text again, which lies between the positions of this slot and of the next.
    Backreference {
        slot: usize,
        ignores_case: bool,
    },
    /// Runs the group whose program follows, up to `next`. The group takes at most `size_max` bytes.
    Enclosed {
        enclosure: Enclosure,
        size_max: usize,
        next: usize,
    },
    Match,
}

struct PatternCompiler<'a> {
    pattern: JavaPattern,
    steps: &'a mut Steps,
}

pub(super) fn compile(parsed: ParsedPattern, steps: &mut Steps) -> Result<JavaPattern, BadPattern> {
    // At least nine groups are counted, because a pattern may refer to the groups 1 to 9 even if it has fewer.
    let group_count = parsed.group_count.max(9);
    let pattern = JavaPattern {
        program: Vec::new(),
        classes: parsed.classes,
        slot_count: 2 * group_count * usize::from(parsed.has_backreferences),
        has_backreferences: parsed.has_backreferences,
    };
    let mut compiler = PatternCompiler { pattern, steps };
    compiler.node(&parsed.root)?;
    compiler.push(Instruction::Match)?;
    compiler.pattern.program.shrink_to_fit();
    Ok(compiler.pattern)
}

impl PatternCompiler<'_> {
    fn node(&mut self, node: &RegexNode) -> Metered<()> {
        self.steps.spend(1)?;
        match node {
            &RegexNode::Class(class) => self.push(Instruction::Run { class, min: 1, max: 1 }),
            RegexNode::Assertion(assertion) => self.push(Instruction::Assert(*assertion)),
            RegexNode::Sequence(nodes) => nodes.iter().try_for_each(|it| self.node(it)),
            RegexNode::Alternatives(nodes) => self.alternatives(nodes),
            RegexNode::Capture(group, node) if self.pattern.has_backreferences => {
                self.push(Instruction::Save(2 * group))?;
                self.node(node)?;
                self.push(Instruction::Save(2 * group + 1))
            }
            RegexNode::Capture(_, node) => self.node(node),
            &RegexNode::Backreference { group, ignores_case } => {
                self.push(Instruction::Backreference { slot: 2 * group, ignores_case })
            }
            &RegexNode::Enclosed(enclosure, ref node) => {
                let start = self.reserve()?;
                self.node(node)?;
                self.push(Instruction::Match)?;
                self.pattern.program[start] =
                    Instruction::Enclosed { enclosure, size_max: size_max(node), next: self.end() };
                Ok(())
            }
            &RegexNode::Repeat { ref node, min, max, is_greedy } => match **node {
                RegexNode::Class(class) if is_greedy => {
                    self.push(Instruction::Run { class, min, max })
                }
                _ => self.repeat(node, min, max, is_greedy),
            },
        }
    }

    fn alternatives(&mut self, nodes: &[RegexNode]) -> Metered<()> {
        let mut jumps = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let split = (index + 1 < nodes.len()).then(|| self.reserve()).transpose()?;
            self.node(node)?;
            if let Some(split) = split {
                jumps.push(self.reserve()?);
                self.pattern.program[split] = Instruction::Split(split + 1, self.end());
            }
        }
        for jump in jumps {
            self.pattern.program[jump] = Instruction::Jump(self.end());
        }
        Ok(())
    }

    fn repeat(&mut self, node: &RegexNode, min: u32, max: u32, is_greedy: bool) -> Metered<()> {
        (0..min).try_for_each(|_| self.node(node))?;
        let mut splits = Vec::new();
        if max == u32::MAX {
            splits.push(self.reserve()?);
            self.rounds(node, splits[0])?;
        } else {
            for _ in min..max {
                splits.push(self.reserve()?);
                self.node(node)?;
            }
        }
        for split in splits {
            self.pattern.program[split] = if is_greedy {
                Instruction::Split(split + 1, self.end())
            } else {
                Instruction::Split(self.end(), split + 1)
            };
        }
        Ok(())
    }

    /// Emits the body of a loop that begins at `start`.
    fn rounds(&mut self, node: &RegexNode, start: usize) -> Metered<()> {
        if may_be_empty(node) {
            let slot = self.pattern.slot_count;
            self.pattern.slot_count += 1;
            self.push(Instruction::Save(slot))?;
            self.node(node)?;
            let exit = self.end() + 2;
            self.push(Instruction::ExitIfEmpty { slot, exit })?;
        } else {
            self.node(node)?;
        }
        self.push(Instruction::Jump(start))
    }

    /// Returns the index of an instruction that is filled in when its target is known.
    fn reserve(&mut self) -> Metered<usize> {
        self.push(Instruction::Match)?;
        Ok(self.end() - 1)
    }

    fn push(&mut self, instruction: Instruction) -> Metered<()> {
        self.pattern.program.push(instruction);
        self.steps.spend(1)
    }

    fn end(&self) -> usize {
        self.pattern.program.len()
    }
}

fn may_be_empty(node: &RegexNode) -> bool {
    match node {
        RegexNode::Class(_) => false,
        RegexNode::Sequence(nodes) => nodes.iter().all(may_be_empty),
        RegexNode::Alternatives(nodes) => nodes.iter().any(may_be_empty),
        RegexNode::Capture(_, node) | RegexNode::Enclosed(Enclosure::Atomic, node) => {
            may_be_empty(node)
        }
        RegexNode::Repeat { node, min, .. } => *min == 0 || may_be_empty(node),
        RegexNode::Assertion(_) | RegexNode::Backreference { .. } | RegexNode::Enclosed(..) => true,
    }
}

/// Returns the most bytes that a match of the node can take.
fn size_max(node: &RegexNode) -> usize {
    match node {
        RegexNode::Class(_) => char::MAX.len_utf8(),
        RegexNode::Sequence(nodes) => nodes.iter().map(size_max).fold(0, usize::saturating_add),
        RegexNode::Alternatives(nodes) => nodes.iter().map(size_max).fold(0, usize::max),
        RegexNode::Capture(_, node) | RegexNode::Enclosed(Enclosure::Atomic, node) => {
            size_max(node)
        }
        RegexNode::Repeat { node, max, .. } => size_max(node).saturating_mul(*max as usize),
        RegexNode::Backreference { .. } => usize::MAX,
        RegexNode::Assertion(_) | RegexNode::Enclosed(..) => 0,
    }
}
