//! The comparison of a field with a literal (pure).
//!
//! - A comparison holds if it holds for any value at the path. A path goes through every item of an array.
//! - A missing field is `null`, which differs from every literal, and is neither less nor greater.
//! - A text equals only its own spelling, so the key `1.10` is not `1.1`. It is less or greater as the number that it spells, because
//!   Protobuf's JSON has 64-bit numbers as strings.
//! - Two dates or times compare by their meaning. Those of Avro also compare with a number, as they are stored.

use std::cmp::Ordering;

use registry::{
    avro::number_of_time,
    json::tape::{JsonView, TapeValue},
};

use crate::{
    decoding::RecordContent,
    hit::{DataFormat, Decoder},
    number::ExactNumber,
    pattern::{BoundedRegex, RegexBudget},
    time::FieldTime,
};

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
    pub(super) time: Option<FieldTime>,
}

/// The value at the end of a path.
#[derive(Clone, Copy)]
enum FieldValue<'a> {
    Null,
    /// An object, or an array without items.
    Container,
    Number(&'a str),
    /// A string or a boolean within a document of this format.
    Text(&'a str, DataFormat),
    /// A whole key, value or header that is no number.
    Whole(&'a [u8]),
}

pub(super) const EQUAL: &[Ordering] = &[Ordering::Equal];
pub(super) const UNEQUAL: &[Ordering] = &[Ordering::Less, Ordering::Greater];

impl FieldTest {
    /// Whether the test holds at `path` in `content`, which is `None` for a null key or value, and for a missing header. Returns `None`
    /// if the content would have to be decoded, and cannot be.
    pub(super) fn holds(
        &self,
        content: Option<&RecordContent<'_>>,
        path: &[PathStep],
        budget: &RegexBudget,
    ) -> Option<bool> {
        let holds_for = |value: FieldValue<'_>| Some(self.holds_for(value, budget));
        let Some(content) = content else {
            return holds_for(FieldValue::Null);
        };
        match (content.decoded(), path) {
            (None, []) => match (self, <[u8; 8]>::try_from(content.bytes)) {
                // Eight undecoded bytes that begin with 0 are compared as a `Long`, because a large one begins like the id of a schema.
                (Self::Compare(..), Ok(long @ [0, ..])) => {
                    holds_for(FieldValue::Number(&i64::from_be_bytes(long).to_string()))
                }
                _ => holds_for(FieldValue::Whole(content.bytes)),
            },
            (Some((DataFormat::Json, text)), []) if content.decoder != Decoder::Text => {
                holds_for(FieldValue::Number(text))
            }
            (Some((DataFormat::Json | DataFormat::Utf8, text)), []) => {
                holds_for(FieldValue::Whole(text.as_bytes()))
            }
            (decoded, _) => match content.json() {
                Some(json) => {
                    let format = decoded.map_or(DataFormat::Json, |(format, _)| format);
                    Some(self.holds_at(json.root(), path, format, budget))
                }
                None if content.has_failed() => None,
                None => holds_for(FieldValue::Null),
            },
        }
    }

    fn holds_at(
        &self,
        json: TapeValue<'_>,
        path: &[PathStep],
        format: DataFormat,
        budget: &RegexBudget,
    ) -> bool {
        let holds_for = |value: FieldValue<'_>| self.holds_for(value, budget);
        let without_entry = if path.is_empty() { FieldValue::Container } else { FieldValue::Null };
        match (json.view(), path) {
            (JsonView::Array(mut items), [PathStep::Item(index), rest @ ..]) => {
                match items.nth(*index) {
                    Some(item) => self.holds_at(item, rest, format, budget),
                    None => holds_for(FieldValue::Null),
                }
            }
            (JsonView::Array(_) | JsonView::Object(_), []) if matches!(self, Self::IsNotNull) => {
                true
            }
            (JsonView::Array(mut items), _) => match items.len() {
                0 => holds_for(without_entry),
                _ => items.any(|it| self.holds_at(it, path, format, budget)),
            },
            (JsonView::Object(mut members), _) => {
                // Of several members with one name the last counts, as on a page.
                if let [PathStep::Member(wanted), rest @ ..] = path
                    && let Some((_, member)) =
                        members.filter(|(name, _)| is_named(name, wanted, format)).last()
                {
                    return self.holds_at(member, rest, format, budget);
                }
                match (format, members.len(), members.next()) {
                    // Avro's JSON wraps the value of a union in an object, under the name of its type.
                    (DataFormat::Avro, 1, Some((_, only))) => {
                        self.holds_at(only, path, format, budget)
                    }
                    _ => holds_for(without_entry),
                }
            }
            (JsonView::Null, _) | (_, [_, ..]) => holds_for(FieldValue::Null),
            (JsonView::Bool(value), []) => {
                holds_for(FieldValue::Text(if value { "true" } else { "false" }, format))
            }
            (JsonView::Number(text), []) => holds_for(FieldValue::Number(text)),
            (JsonView::String(text), []) => holds_for(FieldValue::Text(&text.decoded(), format)),
        }
    }

    fn holds_for(&self, value: FieldValue<'_>, budget: &RegexBudget) -> bool {
        match self {
            Self::Compare(accepted, literal) => match literal.compare(value, accepted) {
                Some(ordering) => accepted.contains(&ordering),
                None => *accepted == UNEQUAL,
            },
            Self::Matches(pattern) => value.bytes().is_some_and(|it| pattern.is_match(it, budget)),
            Self::IsNull => matches!(value, FieldValue::Null),
            Self::IsNotNull => !matches!(value, FieldValue::Null),
        }
    }
}

impl<'a> FieldValue<'a> {
    fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Null | Self::Container => None,
            Self::Number(text) | Self::Text(text, _) => Some(text.as_bytes()),
            Self::Whole(bytes) => Some(bytes),
        }
    }
}

impl FilterLiteral {
    /// Returns how `value` compares with the literal under the operator that has the `accepted` results, or `None` if they have no order.
    fn compare(&self, value: FieldValue<'_>, accepted: &[Ordering]) -> Option<Ordering> {
        let is_equality = accepted == EQUAL || accepted == UNEQUAL;
        let bytes = value.bytes()?;
        let by_spelling = Some(bytes.cmp(self.text.as_bytes()));
        let text = || str::from_utf8(bytes).ok();
        match (value, &self.number, self.time) {
            (FieldValue::Whole(_), ..) if is_equality => by_spelling,
            (FieldValue::Number(text), Some(number), _) => {
                Some(ExactNumber::parse(text)?.compare(number))
            }
            (FieldValue::Number(_), _, Some(_)) => None,
            (_, Some(number), _) => {
                if let FieldValue::Text(text, DataFormat::Avro) = value
                    && let Some(stored) = number_of_time(text)
                {
                    return Some(ExactNumber::parse(&stored.to_string())?.compare(number));
                }
                if is_equality {
                    by_spelling
                } else {
                    Some(ExactNumber::parse(text()?)?.compare(number))
                }
            }
            (_, _, Some(time)) => {
                text().and_then(FieldTime::parse).map_or(by_spelling, |it| it.compare(time))
            }
            (_, None, None) => by_spelling,
        }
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
