//! The comparison of a field with a literal (pure).
//!
//! - A comparison holds if it holds for any value at the path. A path goes through every item of an array.
//! - A missing field equals `null`, and satisfies no other comparison.
//! - A number also equals a string that spells it, because Protobuf's JSON has 64-bit numbers as strings.
//! - Avro's dates and times compare with a text as they are shown, and with a number as they are stored.

use std::cmp::Ordering;

use registry::{avro::number_of_time, json::Json};

use super::{
    decoding::RecordContent,
    number::ExactNumber,
    pattern::{BoundedRegex, RegexBudget},
};
use crate::hit::DataFormat;

#[derive(Debug)]
pub(super) enum PathStep {
    Member(String),
    Item(usize),
}

#[derive(Debug)]
pub(super) enum FieldTest {
    /// The test holds if comparing the field with the literal has one of the listed results.
    Compare(&'static [Ordering], FilterLiteral),
    Matches(Box<BoundedRegex>),
    IsNull,
    IsNotNull,
}

#[derive(Debug)]
pub(super) struct FilterLiteral {
    pub(super) text: String,
    /// The literal as a number. A text in quotes is never one, whatever it spells.
    pub(super) number: Option<ExactNumber>,
}

pub(super) const EQUAL: &[Ordering] = &[Ordering::Equal];
pub(super) const UNEQUAL: &[Ordering] = &[Ordering::Less, Ordering::Greater];

impl FieldTest {
    /// Whether the test holds at `path` in `content`, which is `None` for a null key or value, and for a missing header.
    pub(super) fn holds(
        &self,
        content: Option<&RecordContent<'_>>,
        path: &[PathStep],
        budget: &RegexBudget,
    ) -> bool {
        let Some(content) = content else {
            return matches!(self, Self::IsNull);
        };
        match (content.decoded(), path) {
            (None, []) => match (self, <[u8; 8]>::try_from(content.bytes)) {
                // Eight undecoded bytes that begin with 0 are compared as a `Long`, because a large one begins like the id of a schema.
                (Self::Compare(..), Ok(long @ [0, ..])) => {
                    let number = i64::from_be_bytes(long).to_string();
                    self.holds_for_scalar(number.as_bytes(), DataFormat::Json, budget)
                }
                _ => self.holds_for_scalar(content.bytes, DataFormat::Utf8, budget),
            },
            (Some((format @ (DataFormat::Json | DataFormat::Utf8), text)), []) => {
                self.holds_for_scalar(text.as_bytes(), format, budget)
            }
            (decoded, _) => {
                let format = decoded.map_or(DataFormat::Json, |(format, _)| format);
                (content.json()).is_some_and(|json| self.holds_at(json, path, format, budget))
            }
        }
    }

    fn holds_at(
        &self,
        json: &Json,
        path: &[PathStep],
        format: DataFormat,
        budget: &RegexBudget,
    ) -> bool {
        match (json, path) {
            (Json::Array(items), [PathStep::Item(index), rest @ ..]) => {
                self.holds_at(items.get(*index).unwrap_or(&Json::Null), rest, format, budget)
            }
            (Json::Array(_) | Json::Object(_), []) if matches!(self, Self::IsNotNull) => true,
            (Json::Array(items), _) => {
                items.iter().any(|it| self.holds_at(it, path, format, budget))
            }
            (Json::Object(members), _) => {
                if let [PathStep::Member(wanted), rest @ ..] = path
                    && let Some((_, member)) =
                        (members.iter()).find(|(name, _)| is_named(name, wanted, format))
                {
                    return self.holds_at(member, rest, format, budget);
                }
                match &members[..] {
                    // Avro's JSON wraps the value of a union in an object, under the name of its type.
                    [(_, only)] if format == DataFormat::Avro => {
                        self.holds_at(only, path, format, budget)
                    }
                    _ => !path.is_empty() && matches!(self, Self::IsNull),
                }
            }
            (Json::Null, _) | (_, [_, ..]) => matches!(self, Self::IsNull),
            (Json::Bool(value), []) => {
                self.holds_for_scalar(value.to_string().as_bytes(), format, budget)
            }
            (Json::Number(text) | Json::String(text), []) => {
                self.holds_for_scalar(text.as_bytes(), format, budget)
            }
        }
    }

    fn holds_for_scalar(&self, scalar: &[u8], format: DataFormat, budget: &RegexBudget) -> bool {
        match self {
            Self::Compare(accepted, literal) => match literal.compare(scalar, format) {
                Some(ordering) => accepted.contains(&ordering),
                None => *accepted == UNEQUAL,
            },
            Self::Matches(pattern) => pattern.is_match(scalar, budget),
            Self::IsNull => false,
            Self::IsNotNull => true,
        }
    }
}

impl FilterLiteral {
    /// Returns how `scalar` compares with the literal, or `None` if only the literal is a number.
    fn compare(&self, scalar: &[u8], format: DataFormat) -> Option<Ordering> {
        let Some(number) = &self.number else {
            return Some(scalar.cmp(self.text.as_bytes()));
        };
        let text = str::from_utf8(scalar).ok()?;
        let of_time = || {
            ExactNumber::parse(
                &(format == DataFormat::Avro).then(|| number_of_time(text))??.to_string(),
            )
        };
        Some(ExactNumber::parse(text).or_else(of_time)?.compare(number))
    }
}

/// Whether a member has the name that a path wants. Protobuf's JSON spells the field `order_id` as `orderId`, and a path may have either.
fn is_named(name: &str, wanted: &str, format: DataFormat) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        (name.bytes().filter(|it| *it != b'_')).map(|it| it.to_ascii_lowercase())
    }
    name == wanted
        || (format == DataFormat::Protobuf
            && wanted.contains('_')
            && letters(name).eq(letters(wanted)))
}
