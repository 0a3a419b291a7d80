//! JSON that keeps the order of keys and the spelling of numbers.
//!
//! Both are part of a schema's identity. `serde_json` keeps them only with features that would
//! change every other use of it in the binary.

pub(crate) mod output;
pub(crate) mod tape;

use std::collections::HashMap;
use std::fmt::{self, Write};

use get_size2::GetSize;

use self::tape::{Tape, Value, View};
use crate::source::Invalid;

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
    /// In the order written. A repeated key has its last value at its first place, as in Jackson.
    Object(Vec<(String, Json)>),
}

/// Prints as a JSON string, with the escapes that Jackson writes.
#[derive(Debug, Clone, Copy)]
pub struct Quoted<'a>(pub &'a str);

impl Json {
    /// Refuses all but RFC 8259, half a surrogate pair, and nesting beyond [`DEPTH_MAX`]. The
    /// error names the line and the column.
    pub fn parse(text: &str) -> Result<Json, Invalid> {
        Json::parse_at_most(text, usize::MAX)
    }

    /// Works like [`Json::parse`], but stops after `values_max` values and names. A value takes up to 32 times the bytes of its text.
    pub(crate) fn parse_at_most(text: &str, values_max: usize) -> Result<Json, Invalid> {
        Ok(Json::of(Tape::parse(text, values_max)?.root()))
    }

    fn of(value: Value<'_>) -> Json {
        match value.view() {
            View::Null => Json::Null,
            View::Bool(value) => Json::Bool(value),
            View::Number(text) => Json::Number(text.to_owned()),
            View::String(text) => Json::String(text.decoded().into_owned()),
            View::Array(items) => {
                let mut all = Vec::with_capacity(items.len());
                all.extend(items.map(Json::of));
                Json::Array(all)
            }
            View::Object(members) => {
                let mut all = Vec::with_capacity(members.len());
                all.extend(members.map(|(name, value)| (name.into_owned(), Json::of(value))));
                Json::Object(without_repeated_keys(all))
            }
        }
    }

    /// A member of an object. The search is linear: index a large object to look up many keys.
    pub fn get(&self, key: &str) -> Option<&Json> {
        let member = self.as_object()?.iter().find(|(name, _)| name == key);
        member.map(|(_, value)| value)
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        match self {
            Json::Array(items) => Some(items),
            _ => None,
        }
    }

    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        match self {
            Json::Object(members) => Some(members),
            _ => None,
        }
    }

    pub(crate) fn as_bool(&self) -> Option<bool> {
        match self {
            Json::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// `None` for a number out of range, or written with a fraction or an exponent.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Json::Number(text) => text.parse().ok(),
            _ => None,
        }
    }

    /// The nearest double, which is infinite for `1e999`.
    pub(crate) fn as_f64(&self) -> Option<f64> {
        match self {
            Json::Number(text) => text.parse().ok(),
            _ => None,
        }
    }

    /// A copy with the keys sorted at every depth, by UTF-16 units as Java sorts strings.
    pub fn sorted(&self) -> Json {
        match self {
            Json::Array(items) => Json::Array(items.iter().map(Json::sorted).collect()),
            Json::Object(members) => {
                let members = members.iter().map(|(k, v)| (k.clone(), v.sorted()));
                let mut members: Vec<_> = members.collect();
                members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
                Json::Object(members)
            }
            scalar => scalar.clone(),
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, depth: usize) -> fmt::Result {
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(text) => f.write_str(text),
            Json::String(text) => write!(f, "{}", Quoted(text)),
            Json::Array(items) => {
                let items = items.iter().map(|item| (None, item));
                write_list(f, depth, ['[', ']'], items)
            }
            Json::Object(members) => {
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
    /// So few keys are compared in pairs sooner than they are copied and sorted.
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
