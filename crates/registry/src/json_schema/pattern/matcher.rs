//! The matcher, which runs a pattern's program. It backtracks, as Java's engine does, and pays for each instruction and each character.
//!
//! Backtracking can take exponential time. A match that grows costly therefore begins to remember the choices that it has tried, and tries
//! none twice. That makes it linear in the text, except within look-arounds and atomic groups, and with back-references.

use super::JavaPattern;
use super::compiler::Instruction;
use super::parser::{Assertion, Enclosure};
use crate::json_schema::steps::{Metered, Steps, StepsExhausted};

pub(super) const LINE_BREAKS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// The most open choices, of 24 bytes each. A round of a group takes at least one, and a run of characters only one.
const FRAMES_MAX: usize = 1 << 20;

/// The most bits that a match remembers: one for each instruction at each position.
const TRIED_MAX: usize = 1 << 26;

/// A match is costly when it has taken this many steps for each byte of the text.
const STEPS_PER_BYTE: usize = 16;

/// The content of a slot that nothing has been saved in.
const UNSET: usize = usize::MAX;

struct PatternMatcher<'a> {
    pattern: &'a JavaPattern,
    text: &'a str,
    steps: &'a mut Steps,
    stack: Vec<BacktrackFrame>,
    slots: Vec<usize>,
    /// The match is costly once fewer steps than this are left. It is 0 if the match cannot remember its choices.
    costly_below: usize,
    /// A bit for each choice that was tried. It is empty until the match is costly.
    tried: Vec<u64>,
}

enum BacktrackFrame {
    /// An open choice: the instruction `next`, at each position from `last` down to `first`.
    Retry {
        next: u32,
        first: usize,
        last: usize,
    },
    Restore {
        slot: usize,
        position: usize,
    },
}

/// Where a program must end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MatchGoal {
    /// The whole pattern, anywhere. Only this goal remembers choices: a group that has succeeded may be needed again.
    Pattern,
    Group,
    GroupEndingAt(usize),
}

pub(super) fn is_match(pattern: &JavaPattern, text: &str, steps: &mut Steps) -> Metered<bool> {
    steps.spend(pattern.slot_count / 8 + text.len() / 16)?;
    let can_remember =
        !pattern.has_backreferences && pattern.program.len() * (text.len() + 1) <= TRIED_MAX;
    let cheap_steps = STEPS_PER_BYTE * text.len() + pattern.program.len();
    let mut matcher = PatternMatcher {
        pattern,
        text,
        costly_below: steps.0.saturating_sub(cheap_steps) * usize::from(can_remember),
        steps,
        stack: Vec::new(),
        slots: vec![UNSET; pattern.slot_count],
        tried: Vec::new(),
    };
    let is_anchored = matches!(pattern.program[0], Instruction::Assert(Assertion::Start));
    let last = if is_anchored { 0 } else { text.len() };
    for start in (0..=last).filter(|at| text.is_char_boundary(*at)) {
        if matcher.run(0, start, MatchGoal::Pattern)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

impl PatternMatcher<'_> {
    /// Runs from the instruction `index` at the position `at`. Returns the position at the first success.
    fn run(&mut self, mut index: usize, mut at: usize, goal: MatchGoal) -> Metered<Option<usize>> {
        let base = self.stack.len();
        loop {
            self.steps.spend(1)?;
            let next = match self.pattern.program[index] {
                Instruction::Run { class, min, max } => {
                    let end = self.take_run(index, at, class, (min, max), goal)?;
                    end.map(|end| (index + 1, end))
                }
                Instruction::Assert(it) => self.holds(it, at).then_some((index + 1, at)),
                Instruction::Split(..) if !self.is_new(index, at, goal)? => None,
                Instruction::Split(first, second) => {
                    self.retry_later(second, at, at)?;
                    Some((first, at))
                }
                Instruction::Jump(target) => Some((target, at)),
                Instruction::Save(slot) => {
                    let position = std::mem::replace(&mut self.slots[slot], at);
                    self.push(BacktrackFrame::Restore { slot, position })?;
                    Some((index + 1, at))
                }
                Instruction::ExitIfEmpty { slot, exit } if self.slots[slot] == at => {
                    Some((exit, at))
                }
                Instruction::ExitIfEmpty { .. } => Some((index + 1, at)),
                Instruction::Backreference { slot, ignores_case } => {
                    let end = self.take_again(slot, ignores_case, at)?;
                    end.map(|end| (index + 1, end))
                }
                Instruction::Enclosed { enclosure, size_max, next } => {
                    let end = self.enclosed(index + 1, at, enclosure, size_max)?;
                    end.map(|end| (next, end))
                }
                Instruction::Match if matches!(goal, MatchGoal::GroupEndingAt(end) if end != at) => {
                    None
                }
                Instruction::Match => {
                    self.stack.truncate(base);
                    return Ok(Some(at));
                }
            };
            match next.or_else(|| self.backtrack(base)) {
                Some(next) => (index, at) = next,
                None => return Ok(None),
            }
        }
    }

    /// Returns the instruction and the position of the latest open choice above `base`, if any.
    fn backtrack(&mut self, base: usize) -> Option<(usize, usize)> {
        while base < self.stack.len() {
            match self.stack.pop()? {
                BacktrackFrame::Restore { slot, position } => self.slots[slot] = position,
                BacktrackFrame::Retry { next, first, last } => {
                    if first < last {
                        let last = self.before(last);
                        self.stack.push(BacktrackFrame::Retry { next, first, last });
                    }
                    return Some((next as usize, last));
                }
            }
        }
        None
    }

    /// Takes the longest run, and leaves the shorter ones as a choice.
    #[inline(always)]
    fn take_run(
        &mut self,
        index: usize,
        mut at: usize,
        class: usize,
        (min, max): (u32, u32),
        goal: MatchGoal,
    ) -> Metered<Option<usize>> {
        let class = &self.pattern.classes[class];
        for _ in 0..min {
            let Some(next) = class.take(self.text, at) else {
                return Ok(None);
            };
            self.steps.spend(1)?;
            at = next;
        }
        // Only a run without a limit is remembered, because only then does its outcome depend on its position alone.
        let goal = if max == u32::MAX { goal } else { MatchGoal::Group };
        if !self.is_new(index, at, goal)? {
            return Ok(None);
        }
        let first = at;
        for _ in min..max {
            match class.take(self.text, at) {
                Some(next) if self.is_new(index, next, goal)? => at = next,
                _ => break,
            }
            self.steps.spend(1)?;
        }
        if first < at {
            self.retry_later(index + 1, first, self.before(at))?;
        }
        Ok(Some(at))
    }

    fn take_again(&mut self, slot: usize, ignores_case: bool, at: usize) -> Metered<Option<usize>> {
        let Some(group) = self.text.get(self.slots[slot]..self.slots[slot + 1]) else {
            return Ok(None);
        };
        self.steps.spend(group.len() / 4)?;
        let end = at + group.len();
        let is_equal = |it: &str| it == group || ignores_case && it.eq_ignore_ascii_case(group);
        Ok(self.text.get(at..end).is_some_and(is_equal).then_some(end))
    }

    /// Runs the group whose program begins at `index`. Returns the position after it, or `None` if it fails.
    fn enclosed(
        &mut self,
        index: usize,
        at: usize,
        enclosure: Enclosure,
        size_max: usize,
    ) -> Metered<Option<usize>> {
        let (is_found, is_negated) = match enclosure {
            Enclosure::Atomic => return self.run(index, at, MatchGoal::Group),
            Enclosure::Ahead { is_negated } => {
                (self.run(index, at, MatchGoal::Group)?.is_some(), is_negated)
            }
            Enclosure::Behind { is_negated } => {
                let mut start = at;
                while self.run(index, start, MatchGoal::GroupEndingAt(at))?.is_none() {
                    if start == 0 || size_max <= at - start {
                        return Ok(is_negated.then_some(at));
                    }
                    start = self.before(start);
                }
                (true, is_negated)
            }
        };
        Ok((is_found != is_negated).then_some(at))
    }

    fn holds(&self, assertion: Assertion, at: usize) -> bool {
        let (before, after) = self.text.split_at(at);
        let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
        let is_inside_break = || before.ends_with('\r') && after.starts_with('\n');
        match assertion {
            Assertion::Start => before.is_empty(),
            Assertion::End => after.is_empty(),
            Assertion::EndOfLastLine | Assertion::EndOfLine if after.is_empty() => true,
            Assertion::EndOfLastLine => {
                after == "\r\n" || after.strip_prefix(LINE_BREAKS) == Some("") && !is_inside_break()
            }
            Assertion::EndOfLine => after.starts_with(LINE_BREAKS) && !is_inside_break(),
            Assertion::StartOfLine => {
                let follows_break = before.ends_with(LINE_BREAKS) && !is_inside_break();
                !after.is_empty() && (before.is_empty() || follows_break)
            }
            Assertion::WordBoundary => before.ends_with(is_word) != after.starts_with(is_word),
            Assertion::NoWordBoundary => before.ends_with(is_word) == after.starts_with(is_word),
        }
    }

    /// Records a choice. Returns false if the match is known to have tried it before.
    #[inline(always)]
    fn is_new(&mut self, index: usize, at: usize, goal: MatchGoal) -> Metered<bool> {
        if self.costly_below <= self.steps.0 || goal != MatchGoal::Pattern {
            return Ok(true);
        }
        let position_count = self.text.len() + 1;
        if self.tried.is_empty() {
            let word_count = (self.pattern.program.len() * position_count).div_ceil(64);
            self.steps.spend(word_count / 8)?;
            self.tried = vec![0; word_count];
        }
        let choice = index * position_count + at;
        let word = &mut self.tried[choice / 64];
        let bit = 1 << (choice % 64);
        Ok(std::mem::replace(word, *word | bit) & bit == 0)
    }

    fn retry_later(&mut self, index: usize, first: usize, last: usize) -> Metered<()> {
        let next = u32::try_from(index).map_err(|_| StepsExhausted)?;
        self.push(BacktrackFrame::Retry { next, first, last })
    }

    fn push(&mut self, frame: BacktrackFrame) -> Metered<()> {
        if self.stack.len() == FRAMES_MAX {
            return Err(StepsExhausted);
        }
        self.stack.push(frame);
        Ok(())
    }

    /// Returns the start of the character that ends at `at`.
    #[inline(always)]
    fn before(&self, at: usize) -> usize {
        self.text.floor_char_boundary(at.saturating_sub(1))
    }
}
