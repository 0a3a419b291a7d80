//! From the tree of a pattern to a program for the matcher. Only the repeats of groups are written out.

use get_size2::GetSize;

use super::{
    Pattern, Refusal,
    parser::{Assertion, Enclosure, Node, ParsedPattern},
};
use crate::json_schema::steps::{Steps, StepsExhausted};

/// An instruction goes on with the next one, unless it names another by its index.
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
    /// Leaves a loop whose last round has taken nothing, which is so if the position is still that of the slot.
    ExitIfEmpty {
        slot: usize,
        exit: usize,
    },
    /// The group's text lies between the positions of this slot and of the next.
    Backreference {
        slot: usize,
        ignores_case: bool,
    },
    /// The program of the group follows, up to `next`. It takes at most `size_max` bytes.
    Enclosed {
        enclosure: Enclosure,
        size_max: usize,
        next: usize,
    },
    Match,
}

struct Compiler<'a> {
    pattern: Pattern,
    steps: &'a mut Steps,
}

pub(super) fn compile(parsed: ParsedPattern, steps: &mut Steps) -> Result<Pattern, Refusal> {
    // A pattern may refer to any of the first nine groups, also if it has fewer.
    let group_count = parsed.group_count.max(9);
    let pattern = Pattern {
        program: Vec::new(),
        classes: parsed.classes,
        slot_count: 2 * group_count * usize::from(parsed.has_backreferences),
        has_backreferences: parsed.has_backreferences,
    };
    let mut compiler = Compiler { pattern, steps };
    compiler.node(&parsed.root)?;
    compiler.push(Instruction::Match)?;
    compiler.pattern.program.shrink_to_fit();
    Ok(compiler.pattern)
}

impl Compiler<'_> {
    fn node(&mut self, node: &Node) -> Result<(), StepsExhausted> {
        self.steps.spend(1)?;
        match node {
            &Node::Class(class) => self.push(Instruction::Run { class, min: 1, max: 1 }),
            Node::Assertion(assertion) => self.push(Instruction::Assert(*assertion)),
            Node::Sequence(nodes) => nodes.iter().try_for_each(|it| self.node(it)),
            Node::Alternatives(nodes) => self.alternatives(nodes),
            Node::Capture(group, node) if self.pattern.has_backreferences => {
                self.push(Instruction::Save(2 * group))?;
                self.node(node)?;
                self.push(Instruction::Save(2 * group + 1))
            }
            Node::Capture(_, node) => self.node(node),
            &Node::Backreference { group, ignores_case } => {
                self.push(Instruction::Backreference { slot: 2 * group, ignores_case })
            }
            &Node::Enclosed(enclosure, ref node) => {
                let start = self.reserve()?;
                self.node(node)?;
                self.push(Instruction::Match)?;
                self.pattern.program[start] =
                    Instruction::Enclosed { enclosure, size_max: size_max(node), next: self.end() };
                Ok(())
            }
            &Node::Repeat { ref node, min, max, is_greedy } => match **node {
                Node::Class(class) if is_greedy => self.push(Instruction::Run { class, min, max }),
                _ => self.repeat(node, min, max, is_greedy),
            },
        }
    }

    fn alternatives(&mut self, nodes: &[Node]) -> Result<(), StepsExhausted> {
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

    fn repeat(
        &mut self,
        node: &Node,
        min: u32,
        max: u32,
        is_greedy: bool,
    ) -> Result<(), StepsExhausted> {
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

    /// The body of a loop that begins at `start`.
    fn rounds(&mut self, node: &Node, start: usize) -> Result<(), StepsExhausted> {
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
    fn reserve(&mut self) -> Result<usize, StepsExhausted> {
        self.push(Instruction::Match)?;
        Ok(self.end() - 1)
    }

    fn push(&mut self, instruction: Instruction) -> Result<(), StepsExhausted> {
        self.pattern.program.push(instruction);
        self.steps.spend(1)
    }

    fn end(&self) -> usize {
        self.pattern.program.len()
    }
}

fn may_be_empty(node: &Node) -> bool {
    match node {
        Node::Class(_) => false,
        Node::Sequence(nodes) => nodes.iter().all(may_be_empty),
        Node::Alternatives(nodes) => nodes.iter().any(may_be_empty),
        Node::Capture(_, node) | Node::Enclosed(Enclosure::Atomic, node) => may_be_empty(node),
        Node::Repeat { node, min, .. } => *min == 0 || may_be_empty(node),
        Node::Assertion(_) | Node::Backreference { .. } | Node::Enclosed(..) => true,
    }
}

/// The most bytes that a match of the node takes.
fn size_max(node: &Node) -> usize {
    match node {
        Node::Class(_) => char::MAX.len_utf8(),
        Node::Sequence(nodes) => nodes.iter().map(size_max).fold(0, usize::saturating_add),
        Node::Alternatives(nodes) => nodes.iter().map(size_max).fold(0, usize::max),
        Node::Capture(_, node) | Node::Enclosed(Enclosure::Atomic, node) => size_max(node),
        Node::Repeat { node, max, .. } => size_max(node).saturating_mul(*max as usize),
        Node::Backreference { .. } => usize::MAX,
        Node::Assertion(_) | Node::Enclosed(..) => 0,
    }
}
