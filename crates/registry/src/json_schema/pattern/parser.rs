//! The parser of Java's syntax of regular expressions, by recursive descent.
//!
//! Where Java would refuse the pattern, the parser also takes what only ECMA 262 has: `[^]`, `[[]`, `\u{1F600}`, `\0`, `[\b]` and a `{`
//! that begins no repeat.

use std::collections::HashMap;

use get_size2::GetSize;
use regex_syntax::hir::ClassUnicode;

use super::BadPattern;
use super::class::{self, CharClass};
use crate::json_schema::steps::Steps;

/// The deepest nesting of groups and classes. The compiler and the matcher recurse over them.
const DEPTH_MAX: usize = 32;

/// The steps that it takes to look up a named set.
const LOOKUP_STEPS: usize = 8;

pub(super) struct ParsedPattern {
    pub(super) root: RegexNode,
    pub(super) classes: Vec<CharClass>,
    pub(super) group_count: usize,
    pub(super) has_backreferences: bool,
}

pub(super) enum RegexNode {
    /// An index into [`ParsedPattern::classes`].
    Class(usize),
    Assertion(Assertion),
    Sequence(Vec<RegexNode>),
    Alternatives(Vec<RegexNode>),
    /// A capturing group, with its number counted from 0.
    Capture(usize, Box<RegexNode>),
    Backreference {
        group: usize,
        ignores_case: bool,
    },
    Enclosed(Enclosure, Box<RegexNode>),
    Repeat {
        node: Box<RegexNode>,
        min: u32,
        /// `u32::MAX` means no limit.
        max: u32,
        is_greedy: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum Assertion {
    Start,
    End,
    /// The end of the text, or the position before a line break that ends it.
    EndOfLastLine,
    StartOfLine,
    EndOfLine,
    WordBoundary,
    NoWordBoundary,
}

/// A group that the match never backtracks into.
#[derive(Debug, Clone, Copy, PartialEq, Eq, GetSize)]
pub(super) enum Enclosure {
    Atomic,
    Ahead { is_negated: bool },
    Behind { is_negated: bool },
}

#[derive(Clone, Copy, Default)]
struct RegexFlags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
    has_comments: bool,
    has_unicode_case: bool,
    has_unicode_classes: bool,
}

/// How brackets within a class are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    /// A `[` opens a class, and a first `]` is a member.
    Java,
    /// A `[` is a member, and any `]` closes the class.
    Ecma,
}

/// The item that an escape or a member of a class stands for.
enum ClassItem {
    /// A code point, which may be a surrogate.
    Code(u32),
    Set(ClassUnicode),
}

struct PatternParser<'a, 's> {
    rest: &'a str,
    dialect: Dialect,
    flags: RegexFlags,
    steps: &'s mut Steps,
    classes: Vec<CharClass>,
    group_count: usize,
    group_names: HashMap<&'a str, usize>,
    has_backreferences: bool,
}

pub(super) fn parse(text: &str, steps: &mut Steps) -> Result<ParsedPattern, BadPattern> {
    steps.spend(text.len())?;
    let text = unquoted(text);
    let java = parse_as(Dialect::Java, &text, steps);
    java.or_else(|refusal| parse_as(Dialect::Ecma, &text, steps).or(Err(refusal)))
}

fn parse_as(dialect: Dialect, text: &str, steps: &mut Steps) -> Result<ParsedPattern, BadPattern> {
    let mut parser = PatternParser {
        rest: text,
        dialect,
        flags: RegexFlags::default(),
        steps,
        classes: Vec::new(),
        group_count: 0,
        group_names: HashMap::new(),
        has_backreferences: false,
    };
    let root = parser.alternatives(0)?;
    if !parser.rest.is_empty() {
        return Err(BadPattern("closes a group that is not open"));
    }
    Ok(ParsedPattern {
        root,
        classes: parser.classes,
        group_count: parser.group_count,
        has_backreferences: parser.has_backreferences,
    })
}

/// Writes each character between `\Q` and `\E` as an escape.
fn unquoted(text: &str) -> String {
    let mut unquoted = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (character, characters.as_str().strip_prefix('Q')) {
            ('\\', Some(rest)) => {
                let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                unquoted.extend(quoted.chars().map(|it| format!(r"\x{{{:x}}}", it as u32)));
                characters = rest.chars();
            }
            ('\\', None) => unquoted.extend(['\\'].into_iter().chain(characters.next())),
            _ => unquoted.push(character),
        }
    }
    unquoted
}

impl<'a> PatternParser<'a, '_> {
    fn alternatives(&mut self, depth: usize) -> Result<RegexNode, BadPattern> {
        let mut alternatives = Vec::new();
        loop {
            let mut nodes = Vec::new();
            while !matches!(self.peek(), None | Some('|' | ')')) {
                let atom = self.atom(depth)?;
                nodes.push(self.repeated(atom)?);
            }
            alternatives.push(one_or(nodes, RegexNode::Sequence));
            if !self.take("|") {
                return Ok(one_or(alternatives, RegexNode::Alternatives));
            }
        }
    }

    fn atom(&mut self, depth: usize) -> Result<RegexNode, BadPattern> {
        let flags = self.flags;
        let rest = self.rest;
        // Java repeats the empty text if bounds follow nothing, or another repeat.
        if self.bounds().is_some() {
            self.rest = rest;
            return Ok(RegexNode::Sequence(Vec::new()));
        }
        let set = match self.next()? {
            '(' => return self.group(deeper(depth)?),
            '\\' => return self.escape(),
            '^' if flags.is_multiline => return Ok(RegexNode::Assertion(Assertion::StartOfLine)),
            '$' if flags.is_multiline => return Ok(RegexNode::Assertion(Assertion::EndOfLine)),
            '^' => return Ok(RegexNode::Assertion(Assertion::Start)),
            '$' => return Ok(RegexNode::Assertion(Assertion::EndOfLastLine)),
            '*' | '+' | '?' => return Err(BadPattern("repeats nothing")),
            '[' => self.class(deeper(depth)?)?,
            '.' => {
                let breaks = super::matcher::LINE_BREAKS.iter().map(|it| u32::from(*it));
                let breaks = breaks.filter(|_| !flags.dot_matches_all);
                let mut set = ClassUnicode::new(breaks.filter_map(|it| class::range(it, it)));
                set.negate();
                set
            }
            literal => self.set_of(ClassItem::Code(literal.into()))?,
        };
        self.node_of(&set)
    }

    fn repeated(&mut self, node: RegexNode) -> Result<RegexNode, BadPattern> {
        let (min, max) = match self.peek() {
            _ if self.take("?") => (0, 1),
            _ if self.take("*") => (0, u32::MAX),
            _ if self.take("+") => (1, u32::MAX),
            _ => match self.bounds() {
                Some((min, max)) if max < min => return Err(BadPattern("has a reversed repeat")),
                Some(bounds) => bounds,
                None => return Ok(node),
            },
        };
        let is_greedy = !self.take("?");
        let repeat = RegexNode::Repeat { node: node.into(), min, max, is_greedy };
        Ok(if is_greedy && self.take("+") {
            RegexNode::Enclosed(Enclosure::Atomic, repeat.into())
        } else {
            repeat
        })
    }

    /// Takes `{n}`, `{n,}` or `{n,m}`, if that is next.
    fn bounds(&mut self) -> Option<(u32, u32)> {
        let inside = self.rest.strip_prefix('{')?;
        let rest = inside.trim_start_matches(|it: char| it.is_ascii_digit() || it == ',');
        let inside = &inside[..inside.len() - rest.len()];
        let (min, max) = inside.split_once(',').unwrap_or((inside, inside));
        let max = match max {
            "" => u32::MAX,
            _ => max.parse().ok()?,
        };
        let min = min.parse().ok()?;
        self.rest = rest.strip_prefix('}')?;
        Some((min, max))
    }

    /// Parses the rest of a group, after its `(`.
    fn group(&mut self, depth: usize) -> Result<RegexNode, BadPattern> {
        let enclosures = [
            ("?>", Enclosure::Atomic),
            ("?=", Enclosure::Ahead { is_negated: false }),
            ("?!", Enclosure::Ahead { is_negated: true }),
            ("?<=", Enclosure::Behind { is_negated: false }),
            ("?<!", Enclosure::Behind { is_negated: true }),
        ];
        let outer_flags = self.flags;
        let number = self.group_count;
        let enclosure = enclosures.into_iter().find(|it| self.take(it.0));
        if enclosure.is_none() {
            if self.take("?<") {
                let name = self.until('>')?;
                self.group_names.insert(name, number);
                self.group_count += 1;
            } else if self.take("?") {
                self.set_flags();
                // The flags hold until the end of the group around them.
                if self.take(")") {
                    return Ok(RegexNode::Sequence(Vec::new()));
                } else if !self.take(":") {
                    return Err(BadPattern("has an unknown flag or kind of group"));
                }
            } else {
                self.group_count += 1;
            }
        }
        let captures = number < self.group_count;
        let node = self.alternatives(depth)?;
        self.flags = outer_flags;
        match enclosure {
            _ if !self.take(")") => Err(BadPattern("does not close a group")),
            Some((_, enclosure)) => Ok(RegexNode::Enclosed(enclosure, node.into())),
            None if captures => Ok(RegexNode::Capture(number, node.into())),
            None => Ok(node),
        }
    }

    fn set_flags(&mut self) {
        let mut is_on = true;
        while let Some(letter) = self.rest.chars().next() {
            match letter {
                '-' => is_on = false,
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multiline = is_on,
                's' => self.flags.dot_matches_all = is_on,
                'x' => self.flags.has_comments = is_on,
                'u' => self.flags.has_unicode_case = is_on,
                'U' => {
                    (self.flags.has_unicode_case, self.flags.has_unicode_classes) = (is_on, is_on)
                }
                _ => return,
            }
            self.rest = &self.rest[1..];
        }
    }

    /// Parses the rest of an escape outside of a class, after its backslash.
    fn escape(&mut self) -> Result<RegexNode, BadPattern> {
        let assertions = [
            ("A", Assertion::Start),
            ("G", Assertion::Start),
            ("z", Assertion::End),
            ("Z", Assertion::EndOfLastLine),
            ("b", Assertion::WordBoundary),
            ("B", Assertion::NoWordBoundary),
        ];
        if let Some((_, assertion)) = assertions.into_iter().find(|it| self.take(it.0)) {
            return Ok(RegexNode::Assertion(assertion));
        }
        if self.take("R") {
            let rest = std::mem::replace(&mut self.rest, r"\r\n|\v");
            let line_break = self.alternatives(0);
            self.rest = rest;
            return line_break;
        }
        let group = if self.take("k<") {
            let name = self.until('>')?;
            let group = self.group_names.get(name).copied();
            group.ok_or(BadPattern("refers to an unknown group"))?
        } else if self.rest.starts_with(|it| matches!(it, '1'..='9')) {
            // Further digits belong to the number only if there is such a group.
            let limit = u32::try_from(self.group_count).unwrap_or(u32::MAX).max(9);
            self.digits(10, usize::MAX, limit).0 as usize - 1
        } else {
            let item = self.escaped_item()?;
            let set = self.set_of(item)?;
            return self.node_of(&set);
        };
        self.has_backreferences = true;
        Ok(RegexNode::Backreference { group, ignores_case: self.flags.ignores_case })
    }

    /// Parses the rest of an escape that may also occur in a class.
    fn escaped_item(&mut self) -> Result<ClassItem, BadPattern> {
        let letter = self.next()?;
        let code = match letter {
            'a' => 0x07,
            'b' => 0x08,
            't' => 0x09,
            'n' => 0x0a,
            'f' => 0x0c,
            'r' => 0x0d,
            'e' => 0x1b,
            'c' => u32::from(self.next()?.to_ascii_uppercase()) ^ 0x40,
            '0' => self.digits(8, 3, 0o377).0,
            'x' => self.hexadecimal(2)?,
            'u' => self.utf16()?,
            _ if letter.is_ascii_alphanumeric() => {
                return self.named_set(letter).map(ClassItem::Set);
            }
            _ => letter.into(),
        };
        Ok(ClassItem::Code(code))
    }

    fn named_set(&mut self, letter: char) -> Result<ClassUnicode, BadPattern> {
        let set = match letter.to_ascii_lowercase() {
            'p' if self.take("{") => class::of_property(self.until('}')?),
            'p' => class::of_property(&self.next()?.to_string()),
            lower => class::of_letter(lower, self.flags.has_unicode_classes),
        };
        let mut set = set.ok_or(BadPattern("has an unknown escape or property"))?;
        self.steps.spend(LOOKUP_STEPS + set.ranges().len())?;
        if letter.is_ascii_uppercase() {
            set.negate();
        }
        Ok(set)
    }

    /// Parses the rest of a class, after its `[`.
    fn class(&mut self, depth: usize) -> Result<ClassUnicode, BadPattern> {
        let is_negated = self.take("^");
        let is_java = self.dialect == Dialect::Java;
        let mut is_first = is_java;
        let mut operands = vec![Vec::new()];
        while std::mem::take(&mut is_first) || self.peek() != Some(']') {
            if self.take("&&") {
                operands.push(Vec::new());
                continue;
            }
            let set = if is_java && self.take("[") {
                self.class(deeper(depth)?)?
            } else {
                self.class_member()?
            };
            self.steps.spend(set.ranges().len())?;
            let last = operands.len() - 1;
            operands[last].extend(set.iter());
        }
        self.take("]");
        let operands = operands.into_iter().filter(|ranges| !ranges.is_empty());
        let mut operands = operands.map(ClassUnicode::new);
        let mut set = operands.next().unwrap_or_else(ClassUnicode::empty);
        for operand in operands {
            self.steps.spend(set.ranges().len())?;
            set.intersect(&operand);
        }
        if is_negated {
            set.negate();
        }
        Ok(set)
    }

    /// Parses a character, a range or a named set. A `-` that cannot be part of a range is a character.
    fn class_member(&mut self) -> Result<ClassUnicode, BadPattern> {
        let first = self.class_item()?;
        let is_range = self.rest.strip_prefix('-').is_some_and(|it| !it.starts_with([']', '[']));
        let (&ClassItem::Code(first), true) = (&first, is_range) else {
            return self.set_of(first);
        };
        self.take("-");
        match self.class_item()? {
            ClassItem::Code(last) if first <= last => self.between(first, last),
            ClassItem::Code(_) => Err(BadPattern("has a reversed range")),
            ClassItem::Set(mut set) => {
                for code in [first, '-'.into()] {
                    set.union(&self.between(code, code)?);
                }
                Ok(set)
            }
        }
    }

    fn class_item(&mut self) -> Result<ClassItem, BadPattern> {
        match self.next()? {
            '\\' => self.escaped_item(),
            literal => Ok(ClassItem::Code(literal.into())),
        }
    }

    fn set_of(&mut self, item: ClassItem) -> Result<ClassUnicode, BadPattern> {
        match item {
            ClassItem::Code(code) => self.between(code, code),
            ClassItem::Set(set) => Ok(set),
        }
    }

    /// Returns the set of a range of code points, with the other case of each letter if the flags say so.
    fn between(&mut self, first: u32, last: u32) -> Result<ClassUnicode, BadPattern> {
        let mut set = ClassUnicode::new(class::range(first, last));
        if self.flags.ignores_case && self.flags.has_unicode_case {
            self.steps.spend((last - first) as usize / 16)?;
            set.case_fold_simple();
        } else if self.flags.ignores_case {
            class::fold_ascii(&mut set);
        }
        Ok(set)
    }

    fn node_of(&mut self, set: &ClassUnicode) -> Result<RegexNode, BadPattern> {
        self.steps.spend(1 + set.ranges().len() / 4)?;
        self.classes.push(CharClass::new(set));
        Ok(RegexNode::Class(self.classes.len() - 1))
    }

    /// Parses the digits of `\u`, and of a second `\u` if the two are a surrogate pair.
    fn utf16(&mut self) -> Result<u32, BadPattern> {
        let first = self.hexadecimal(4)?;
        let rest = self.rest;
        if (0xd800..0xdc00).contains(&first)
            && self.take(r"\u")
            && let second @ 0xdc00..0xe000 = self.hexadecimal(4)?
        {
            return Ok(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00));
        }
        self.rest = rest;
        Ok(first)
    }

    /// Parses a code point, as exactly `count` digits or as any number of them in braces.
    fn hexadecimal(&mut self, count: usize) -> Result<u32, BadPattern> {
        let has_braces = self.take("{");
        let count_max = if has_braces { usize::MAX } else { count };
        match self.digits(16, count_max, char::MAX.into()) {
            (code, 1..) if has_braces && self.take("}") => Ok(code),
            (code, taken) if !has_braces && taken == count => Ok(code),
            _ => Err(BadPattern("has an invalid hexadecimal escape")),
        }
    }

    /// Takes up to `count_max` digits while their number stays within `limit`. Returns the number and the count.
    fn digits(&mut self, radix: u32, count_max: usize, limit: u32) -> (u32, usize) {
        let mut number = 0_u32;
        let mut count = 0;
        while count < count_max
            && let Some(digit) = self.rest.chars().next().and_then(|it| it.to_digit(radix))
            && let next = number.saturating_mul(radix).saturating_add(digit)
            && next <= limit
        {
            number = next;
            count += 1;
            self.rest = &self.rest[1..];
        }
        (number, count)
    }

    fn until(&mut self, end: char) -> Result<&'a str, BadPattern> {
        let (name, rest) = self.rest.split_once(end).ok_or(BadPattern("ends in a name"))?;
        self.rest = rest;
        Ok(name)
    }

    /// Skips spaces and comments if the flags say so, and returns the next character without taking it.
    fn peek(&mut self) -> Option<char> {
        while self.flags.has_comments {
            self.rest = self.rest.trim_ascii_start();
            let Some(comment) = self.rest.strip_prefix('#') else {
                break;
            };
            self.rest = comment.split_once('\n').map_or("", |it| it.1);
        }
        self.rest.chars().next()
    }

    fn next(&mut self) -> Result<char, BadPattern> {
        let mut characters = self.rest.chars();
        let next = characters.next();
        self.rest = characters.as_str();
        next.ok_or(BadPattern("ends in a class or an escape"))
    }

    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

fn deeper(depth: usize) -> Result<usize, BadPattern> {
    match depth {
        DEPTH_MAX => Err(BadPattern("nests deeper than 32 levels")),
        _ => Ok(depth + 1),
    }
}

fn one_or(mut nodes: Vec<RegexNode>, several: fn(Vec<RegexNode>) -> RegexNode) -> RegexNode {
    match nodes.len() {
        1 => nodes.remove(0),
        _ => several(nodes),
    }
}
