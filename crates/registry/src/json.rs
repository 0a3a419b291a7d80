//! JSON that keeps the order of keys and the spelling of numbers.
//!
//! Both are part of a schema's identity. `serde_json` keeps them only with features that would
//! change every other use of it in the binary.

pub(crate) mod output;
pub mod tape;

use std::collections::HashMap;
use std::fmt::{self, Write};

use get_size2::GetSize;

use self::tape::{JsonTape, JsonView, TapeValue};
use crate::source::Result;

/// The most arrays and objects within each other. Debezium's schemas have about 30. Code that
/// recurses over a parsed value has 20 KiB for each level on a stack of 2 MiB.
pub(crate) const DEPTH_MAX: usize = 100;

/// A JSON value. `{}` prints it without spaces, and `{:#}` indents it by two.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, GetSize)]
pub enum Json {
    Null,
    Bool(bool),
    /// A number keeps its spelling: `1.50` is not `1.5`.
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// The members, in the order written. As in Jackson, a repeated key keeps its first position and its last value.
    Object(Vec<(String, Json)>),
}

/// A text that displays as a JSON string, with the escapes that Jackson writes.
#[derive(Debug, Clone, Copy)]
pub struct Quoted<'a>(pub &'a str);

impl Json {
    /// Parses RFC 8259, but refuses half a surrogate pair and nesting beyond [`DEPTH_MAX`]. An error names the line and the column.
    pub fn parse(text: &str) -> Result<Self> {
        Self::parse_at_most(text, usize::MAX)
    }

    /// Works like [`Json::parse`], but stops after `values_max` values and names. A value takes up to 32 times the bytes of its text.
    pub(crate) fn parse_at_most(text: &str, values_max: usize) -> Result<Self> {
        Ok(Self::of(JsonTape::parse(text, values_max)?.root()))
    }

    fn of(value: TapeValue<'_>) -> Self {
        match value.view() {
            JsonView::Null => Self::Null,
            JsonView::Bool(value) => Self::Bool(value),
            JsonView::Number(text) => Self::Number(text.to_owned()),
            JsonView::String(text) => Self::String(text.decoded().into_owned()),
            JsonView::Array(items) => {
                let mut all = Vec::with_capacity(items.len());
                all.extend(items.map(Self::of));
                Self::Array(all)
            }
            JsonView::Object(members) => {
                let mut all = Vec::with_capacity(members.len());
                all.extend(members.map(|(name, value)| (name.into_owned(), Self::of(value))));
                Self::Object(without_repeated_keys(all))
            }
        }
    }

    /// Returns a member of an object. The search is linear, so index a large object to look up many keys.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let member = self.as_object()?.iter().find(|(name, _)| name == key);
        member.map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn as_array(&self) -> Option<&[Self]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    pub fn as_object(&self) -> Option<&[(String, Self)]> {
        match self {
            Self::Object(members) => Some(members),
            _ => None,
        }
    }

    pub(crate) fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns `None` for a number that is out of range, or written with a fraction or an exponent.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Number(text) => text.parse().ok(),
            _ => None,
        }
    }

    /// Returns the nearest double, which is infinite for `1e999`.
    pub(crate) fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Number(text) => text.parse().ok(),
            _ => None,
        }
    }

    /// Returns a copy with the keys sorted at every depth, by UTF-16 units as Java sorts strings.
    pub fn sorted(&self) -> Self {
        match self {
            Self::Array(items) => Self::Array(items.iter().map(Self::sorted).collect()),
            Self::Object(members) => {
                let members = members.iter().map(|(k, v)| (k.clone(), v.sorted()));
                let mut members: Vec<_> = members.collect();
                members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
                Self::Object(members)
            }
            scalar => scalar.clone(),
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, depth: usize) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(text) => f.write_str(text),
            Self::String(text) => write!(f, "{}", Quoted(text)),
            Self::Array(items) => {
                let items = items.iter().map(|item| (None, item));
                write_list(f, depth, ['[', ']'], items)
            }
            Self::Object(members) => {
                let members = members.iter().map(|(k, v)| (Some(k.as_str()), v));
                write_list(f, depth, ['{', '}'], members)
            }
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, 0)
    }
}

fn write_list<'a>(
    f: &mut fmt::Formatter<'_>,
    depth: usize,
    [open, close]: [char; 2],
    entries: impl ExactSizeIterator<Item = (Option<&'a str>, &'a Json)>,
) -> fmt::Result {
    let indented = f.alternate() && entries.len() != 0;
    f.write_char(open)?;
    for (index, (key, value)) in entries.enumerate() {
        if index != 0 {
            f.write_char(',')?;
        }
        if indented {
            write!(f, "\n{:1$}", "", 2 * depth + 2)?;
        }
        if let Some(key) = key {
            write!(f, "{}{}", Quoted(key), if indented { ": " } else { ":" })?;
        }
        value.write(f, depth + 1)?;
    }
    if indented {
        write!(f, "\n{:1$}", "", 2 * depth)?;
    }
    f.write_char(close)
}

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        let mut rest = self.0;
        while let Some(at) = rest.bytes().position(needs_escape) {
            f.write_str(&rest[..at])?;
            match rest.as_bytes()[at] {
                b'"' => f.write_str("\\\""),
                b'\\' => f.write_str("\\\\"),
                b'\x08' => f.write_str("\\b"),
                b'\x0c' => f.write_str("\\f"),
                b'\n' => f.write_str("\\n"),
                b'\r' => f.write_str("\\r"),
                b'\t' => f.write_str("\\t"),
                control => write!(f, "\\u{control:04X}"),
            }?;
            rest = &rest[at + 1..];
        }
        f.write_str(rest)?;
        f.write_char('"')
    }
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | ..=0x1f)
}

fn without_repeated_keys(mut members: Vec<(String, Json)>) -> Vec<(String, Json)> {
    if !has_repeated_keys(&members) {
        return members;
    }
    let mut last_values = HashMap::new();
    for (key, value) in &mut members {
        last_values.insert(key.clone(), std::mem::replace(value, Json::Null));
    }
    let members = members.iter();
    members.filter_map(|(key, _)| last_values.remove_entry(key)).collect()
}

fn has_repeated_keys(members: &[(String, Json)]) -> bool {
    /// Up to this many keys, comparing them in pairs is faster than sorting them.
    const FEW: usize = 8;
    if members.len() <= FEW {
        let is_repeated = |at: usize| members[..at].iter().any(|(key, _)| *key == members[at].0);
        return (1..members.len()).any(is_repeated);
    }
    let mut keys: Vec<&str> = members.iter().map(|(key, _)| key.as_str()).collect();
    keys.sort_unstable();
    keys.array_windows().any(|[key, next]| key == next)
}

#[cfg(test)]
mod tests;
