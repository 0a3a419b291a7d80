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
//!
//! A term is undecided if its field cannot be decoded, or if its regex is given up. Its negation is undecided too, and a record matches
//! only if the whole filter is known to hold.

mod parser;

use std::ops::Range;

use memchr::memmem::Finder;
use protocol::{batch::BatchHeader, partitioner, record::RecordView};
use registry::framing::RecordPart;

use super::{
    decoding::{RecordContent, has_optional_escape},
    field::{EQUAL, FieldTest, PathStep},
    hit::{HitDetail, HitOutcome, SearchHit},
    pattern::{BoundedRegex, RegexBudget},
    schemas::ScanSchemas,
};

/// The parsed filter of a search. The empty filter matches every record.
#[derive(Debug)]
pub struct RecordFilter {
    condition: Condition,
    hint: Option<String>,
}

/// The reason why a text is not a valid filter.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{message}")]
pub struct FilterError {
    /// The wrong bytes of the text, on boundaries of characters. The range is empty where something is missing.
    pub place: Range<usize>,
    pub message: String,
}

/// A tree of terms, whose depth the parser bounds.
#[derive(Debug)]
enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Term(FilterTerm),
}

#[derive(Debug)]
enum FilterTerm {
    /// The spellings of one text.
    Text(Vec<Finder<'static>>),
    Regex(Box<BoundedRegex>),
    Field(RecordPart, Vec<PathStep>, FieldTest),
    Header(String, FieldTest),
}

/// A record under examination.
pub struct CandidateRecord<'a> {
    record: RecordView<'a>,
    key: Option<RecordContent<'a>>,
    value: Option<RecordContent<'a>>,
    schemas: &'a ScanSchemas<'a>,
    budget: RegexBudget,
}

impl RecordFilter {
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        parser::parse(text)
    }

    /// Returns a likely reason why the filter finds nothing, in whole sentences.
    pub fn hint(&self) -> Option<&str> {
        self.hint.as_deref()
    }

    pub fn is_empty(&self) -> bool {
        matches!(&self.condition, Condition::All(all) if all.is_empty())
    }

    /// Returns the partitions among `count` to which the Java client and librdkafka send the key that the filter requires.
    pub fn likely_partitions(&self, count: i32) -> Vec<i32> {
        let keys = self.condition.keys().into_iter();
        let by_crc = |key| (crc32(key) % count.max(1).cast_unsigned()).cast_signed();
        keys.flat_map(|key| [partitioner::of_key(key, count), by_crc(key)]).collect()
    }

    /// Returns false if none of these encoded records can match before it is decoded.
    pub fn may_match_within(&self, records: &[u8]) -> bool {
        self.condition.may_hold_within(records)
    }

    pub fn matches(&self, candidate: &CandidateRecord<'_>) -> bool {
        self.condition.holds(candidate) == Some(true)
    }
}

impl Condition {
    /// Returns `None` if the condition is undecided.
    fn holds(&self, candidate: &CandidateRecord<'_>) -> Option<bool> {
        let (inner, decisive) = match self {
            Self::Any(any) => (any, true),
            Self::All(all) => (all, false),
            Self::Not(inner) => return inner.holds(candidate).map(|it| !it),
            Self::Term(term) => {
                return term
                    .holds(candidate)
                    .filter(|holds| *holds || !candidate.budget.has_failed());
            }
        };
        let mut is_decided = true;
        for condition in inner {
            match condition.holds(candidate) {
                Some(holds) if holds == decisive => return Some(decisive),
                holds => is_decided &= holds.is_some(),
            }
        }
        is_decided.then_some(!decisive)
    }

    fn may_hold_within(&self, records: &[u8]) -> bool {
        match self {
            Self::Any(any) => any.iter().any(|it| it.may_hold_within(records)),
            Self::All(all) => all.iter().all(|it| it.may_hold_within(records)),
            Self::Term(FilterTerm::Text(spellings)) => {
                contains(spellings, records) || has_optional_escape(records)
            }
            // These conditions rule nothing out: a text that one record has may be missing in another.
            Self::Not(_) | Self::Term(_) => true,
        }
    }

    /// Returns the exact keys that the condition looks for.
    fn keys(&self) -> Vec<&[u8]> {
        match self {
            Self::Any(inner) | Self::All(inner) => inner.iter().flat_map(Self::keys).collect(),
            Self::Term(FilterTerm::Field(
                RecordPart::Key,
                path,
                FieldTest::Compare(accepted, literal),
            )) if path.is_empty() && *accepted == EQUAL => {
                vec![literal.text.as_bytes()]
            }
            Self::Not(_) | Self::Term(_) => Vec::new(),
        }
    }
}

impl FilterTerm {
    fn holds(&self, candidate: &CandidateRecord<'_>) -> Option<bool> {
        let budget = &candidate.budget;
        match self {
            Self::Text(spellings) => Some(candidate.has_text(|text| contains(spellings, text))),
            Self::Regex(regex) => Some(candidate.has_text(|text| regex.is_match(text, budget))),
            Self::Field(RecordPart::Key, path, test) => {
                test.holds(candidate.key.as_ref(), path, budget)
            }
            Self::Field(RecordPart::Value, path, test) => {
                test.holds(candidate.value.as_ref(), path, budget)
            }
            Self::Header(name, test) => Some(candidate.has_header(name, test)),
        }
    }
}

impl<'a> CandidateRecord<'a> {
    pub fn new(record: RecordView<'a>, schemas: &'a ScanSchemas<'a>) -> Self {
        Self {
            key: RecordContent::of(RecordPart::Key, &record, schemas),
            value: RecordContent::of(RecordPart::Value, &record, schemas),
            record,
            schemas,
            budget: RegexBudget::new(),
        }
    }

    /// Whether the filter has not seen all of the record, because decoding has failed or a regex was given up.
    pub fn is_undecided(&self) -> bool {
        self.budget.has_failed() || self.contents().any(RecordContent::has_failed)
    }

    /// Decodes the record with its first `headers_max` headers. A record of a transaction is marked as committed.
    pub fn hit(
        &self,
        partition: i32,
        header: &BatchHeader,
        detail: HitDetail,
        headers_max: usize,
    ) -> SearchHit {
        let record = &self.record;
        let show = |bytes| RecordContent::plain(bytes, self.schemas).show(detail);
        let headers = record.headers().take(headers_max);
        SearchHit {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            key: self.key.as_ref().map(|it| it.show(detail)),
            value: self.value.as_ref().map(|it| it.show(detail)),
            headers: (headers.map(|(name, value)| (show(name), value.map(show)))).collect(),
            header_count: record.headers().count(),
            producer_id: header.producer_id,
            transaction: header.is_transactional().then_some(HitOutcome::Committed),
        }
    }

    fn contents(&self) -> impl Iterator<Item = &RecordContent<'a>> {
        self.key.iter().chain(&self.value)
    }

    fn has_text(&self, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        let is_in = |content: &RecordContent<'_>| {
            let has_text = match content.decoded() {
                Some((_, text)) => is_wanted(text.as_bytes()),
                None => is_wanted(content.bytes),
            };
            has_text || content.unescaped().is_some_and(|it| is_wanted(it.as_bytes()))
        };
        let is_in_header = |value| is_in(&RecordContent::plain(value, self.schemas));
        let mut headers = self.record.headers();
        self.contents().any(is_in)
            || headers.any(|(name, value)| is_wanted(name) || value.is_some_and(is_in_header))
    }

    fn has_header(&self, name: &str, test: &FieldTest) -> bool {
        let mut named = (self.record.headers())
            .filter(|(other, _)| *other == name.as_bytes())
            .map(|(_, value)| value.map(|it| RecordContent::plain(it, self.schemas)))
            .peekable();
        match named.peek() {
            None => test.holds(None, &[], &self.budget) == Some(true),
            Some(_) => {
                named.any(|value| test.holds(value.as_ref(), &[], &self.budget) == Some(true))
            }
        }
    }
}

fn contains(spellings: &[Finder<'_>], bytes: &[u8]) -> bool {
    spellings.iter().any(|it| it.find(bytes).is_some())
}

/// Computes the CRC-32 of zlib, by which librdkafka partitions.
fn crc32(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    !(bytes.iter()).fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
