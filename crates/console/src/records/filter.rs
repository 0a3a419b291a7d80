//! The filter of a search (pure).
//!
//! ```text
//! filter      all { "or" all }
//! all         condition { "and" condition }
//! condition   "not" condition | "(" filter ")" | term
//! term        text | "text" | /regex/ | field operator literal
//! field       key path | value path | header.NAME
//! path        { .name | ."name" | [index] }
//! operator    = != < <= > >= ~
//! ```
//!
//! A text or a regex looks at the key, the value and the headers. It finds what a page shows of them.

mod parser;

use std::{fmt, ops::Range};

use memchr::memmem::Finder;
use protocol::{partitioner, record::RecordView};
use registry::framing::Part;

use super::{
    decoding::{Content, Schemas, has_optional_escape},
    field::{EQUAL, Step, Test},
    pattern::{Budget, Pattern},
};

/// The empty filter matches every record.
#[derive(Debug)]
pub struct Filter {
    condition: Condition,
}

/// Why a text is no filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// The wrong bytes of the text, on boundaries of characters. Empty where something is missing.
    pub place: Range<usize>,
    pub message: String,
}

/// The parser bounds its depth.
#[derive(Debug)]
enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Term(Term),
}

#[derive(Debug)]
enum Term {
    /// The spellings of one text.
    Text(Vec<Finder<'static>>),
    Regex(Box<Pattern>),
    Field(Part, Vec<Step>, Test),
    Header(String, Test),
}

/// A record under examination.
pub(super) struct Candidate<'a> {
    pub(super) record: RecordView<'a>,
    pub(super) key: Option<Content<'a>>,
    pub(super) value: Option<Content<'a>>,
    pub(super) schemas: &'a Schemas<'a>,
    budget: Budget,
}

impl Filter {
    /// # Errors
    /// The first mistake in `text`.
    pub fn parse(text: &str) -> Result<Self, Mistake> {
        parser::parse(text)
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.condition, Condition::All(all) if all.is_empty())
    }

    /// The partitions among `count` to which the Java client and librdkafka send the key that the filter requires.
    pub(crate) fn likely_partitions(&self, count: i32) -> Vec<i32> {
        let keys = self.condition.keys().into_iter();
        let by_crc = |key| (crc32(key) % count.max(1).cast_unsigned()).cast_signed();
        keys.flat_map(|key| [partitioner::of_key(key, count), by_crc(key)]).collect()
    }

    /// False if none of these encoded records can match, unless it is decoded.
    pub(super) fn may_match_within(&self, records: &[u8]) -> bool {
        self.condition.may_hold_within(records)
    }

    pub(super) fn matches(&self, candidate: &Candidate<'_>) -> bool {
        self.condition.holds(candidate)
    }
}

impl Condition {
    fn holds(&self, candidate: &Candidate<'_>) -> bool {
        match self {
            Self::Any(any) => any.iter().any(|it| it.holds(candidate)),
            Self::All(all) => all.iter().all(|it| it.holds(candidate)),
            // A regex that was given up may match.
            Self::Not(inner) => !inner.holds(candidate) && !candidate.budget.has_failed(),
            Self::Term(term) => term.holds(candidate),
        }
    }

    fn may_hold_within(&self, records: &[u8]) -> bool {
        match self {
            Self::Any(any) => any.iter().any(|it| it.may_hold_within(records)),
            Self::All(all) => all.iter().all(|it| it.may_hold_within(records)),
            Self::Term(Term::Text(spellings)) => {
                contains(spellings, records) || has_optional_escape(records)
            }
            // A text that one of the records has may be missing in another.
            Self::Not(_) | Self::Term(_) => true,
        }
    }

    /// The exact keys that it looks for.
    fn keys(&self) -> Vec<&[u8]> {
        match self {
            Self::Any(inner) | Self::All(inner) => inner.iter().flat_map(Self::keys).collect(),
            Self::Term(Term::Field(Part::Key, path, Test::Compare(accepted, literal)))
                if path.is_empty() && *accepted == EQUAL =>
            {
                vec![literal.text.as_bytes()]
            }
            Self::Not(_) | Self::Term(_) => Vec::new(),
        }
    }
}

impl Term {
    fn holds(&self, candidate: &Candidate<'_>) -> bool {
        let budget = &candidate.budget;
        match self {
            Self::Text(spellings) => candidate.has_text(|text| contains(spellings, text)),
            Self::Regex(regex) => candidate.has_text(|text| regex.is_match(text, budget)),
            Self::Field(Part::Key, path, test) => test.holds(candidate.key.as_ref(), path, budget),
            Self::Field(Part::Value, path, test) => {
                test.holds(candidate.value.as_ref(), path, budget)
            }
            Self::Header(name, test) => candidate.has_header(name, test),
        }
    }
}

impl<'a> Candidate<'a> {
    pub(super) fn new(record: RecordView<'a>, schemas: &'a Schemas<'a>) -> Self {
        Self {
            key: Content::of(Part::Key, &record, schemas),
            value: Content::of(Part::Value, &record, schemas),
            record,
            schemas,
            budget: Budget::new(),
        }
    }

    /// Whether the filter has not seen all of it, because decoding has failed or a regex was given up.
    pub(super) fn is_undecided(&self) -> bool {
        self.budget.has_failed() || self.contents().any(Content::has_failed)
    }

    fn contents(&self) -> impl Iterator<Item = &Content<'a>> {
        self.key.iter().chain(&self.value)
    }

    fn has_text(&self, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        let is_in = |content: &Content<'_>| {
            let has_text = match content.decoded() {
                Some((_, text)) => is_wanted(text.as_bytes()),
                None => is_wanted(content.bytes),
            };
            has_text || content.unescaped().is_some_and(|it| is_wanted(it.as_bytes()))
        };
        let is_in_header = |value| is_in(&Content::plain(value, self.schemas));
        let mut headers = self.record.headers();
        self.contents().any(is_in)
            || headers.any(|(name, value)| is_wanted(name) || value.is_some_and(is_in_header))
    }

    fn has_header(&self, name: &str, test: &Test) -> bool {
        let mut named = (self.record.headers())
            .filter(|(other, _)| *other == name.as_bytes())
            .map(|(_, value)| value.map(|it| Content::plain(it, self.schemas)))
            .peekable();
        match named.peek() {
            None => test.holds(None, &[], &self.budget),
            Some(_) => named.any(|value| test.holds(value.as_ref(), &[], &self.budget)),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

fn contains(spellings: &[Finder<'_>], bytes: &[u8]) -> bool {
    spellings.iter().any(|it| it.find(bytes).is_some())
}

/// The CRC-32 of zlib, by which librdkafka partitions.
fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    !(bytes.iter()).fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

#[cfg(test)]
mod tests;
