//! JSON that keeps the order of keys and the spelling of numbers.
//!
//! Both are part of a schema's identity. `serde_json` keeps them only with features that would
//! change every other use of it in the binary.

pub(crate) mod output;

use std::collections::HashMap;
use std::fmt::{self, Write};

use crate::source::Invalid;

/// The most arrays and objects within each other. Debezium's schemas have about 30. Code that
/// recurses over a parsed value has 20 KiB for each level on a stack of 2 MiB.
pub const DEPTH_MAX: usize = 100;

/// A JSON value. `{}` prints it without spaces, and `{:#}` indents it by two.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Json {
    Null,
    Bool(bool),
    /// As written: `1.50` is not `1.5`.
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

    /// As [`Json::parse`], but stops after `values_max` values. A value takes up to 64 times the bytes of its text.
    pub(crate) fn parse_at_most(text: &str, values_max: usize) -> Result<Json, Invalid> {
        let mut parser = Parser {
            text,
            at: 0,
            value_count: 0,
            values_max,
        };
        let value = parser.value(0)?;
        parser.skip_spaces();
        match parser.peek() {
            None => Ok(value),
            Some(_) => Err(parser.error("text follows the value")),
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

    pub fn as_bool(&self) -> Option<bool> {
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
    pub fn as_f64(&self) -> Option<f64> {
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

struct Parser<'a> {
    text: &'a str,
    /// Invariant: at the boundary of a character, since the parser stops at ASCII only.
    at: usize,
    value_count: usize,
    values_max: usize,
}

impl Parser<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, Invalid> {
        self.skip_spaces();
        self.value_count += 1;
        match self.peek() {
            _ if self.values_max < self.value_count => Err(self.error(format_args!(
                "there are more than {} values",
                self.values_max
            ))),
            Some(b'[' | b'{') if depth == DEPTH_MAX => {
                Err(self.error(format_args!("the nesting is deeper than {DEPTH_MAX}")))
            }
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b'"') => self.string().map(Json::String),
            _ if self.take("[") => self.list("]", |p| p.value(depth + 1)).map(Json::Array),
            _ if self.take("{") => {
                let members = self.list("}", |p| p.member(depth + 1))?;
                Ok(Json::Object(without_repeated_keys(members)))
            }
            _ if self.take("null") => Ok(Json::Null),
            _ if self.take("true") => Ok(Json::Bool(true)),
            _ if self.take("false") => Ok(Json::Bool(false)),
            _ => Err(self.error("expected a value")),
        }
    }

    #[inline(always)]
    fn list<T>(
        &mut self,
        close: &str,
        entry: impl Fn(&mut Self) -> Result<T, Invalid>,
    ) -> Result<Vec<T>, Invalid> {
        let mut entries = Vec::new();
        loop {
            self.skip_spaces();
            if self.take(close) {
                return Ok(entries);
            }
            if !entries.is_empty() && !self.take(",") {
                return Err(self.error(format_args!("expected ',' or '{close}'")));
            }
            entries.push(entry(self)?);
        }
    }

    #[inline(always)]
    fn member(&mut self, depth: usize) -> Result<(String, Json), Invalid> {
        self.skip_spaces();
        let key = self.string()?;
        self.skip_spaces();
        if !self.take(":") {
            return Err(self.error("expected ':'"));
        }
        Ok((key, self.value(depth)?))
    }

    fn number(&mut self) -> Result<Json, Invalid> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            let _signed = self.take("+") || self.take("-");
            self.digits()?;
        }
        Ok(Json::Number(self.text[start..self.at].to_owned()))
    }

    #[inline(always)]
    fn digits(&mut self) -> Result<(), Invalid> {
        match self.take_while(|byte| byte.is_ascii_digit()) {
            "" => Err(self.error("expected a digit")),
            _ => Ok(()),
        }
    }

    fn string(&mut self) -> Result<String, Invalid> {
        if !self.take("\"") {
            return Err(self.error("expected a string"));
        }
        let is_plain = |byte| !needs_escape(byte);
        let mut string = self.take_while(is_plain).to_owned();
        loop {
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(string);
                }
                Some(b'\\') => {
                    self.at += 1;
                    let escaped = self.escaped();
                    string.push(escaped.ok_or_else(|| self.error("invalid escape"))?);
                    string.push_str(self.take_while(is_plain));
                }
                Some(_) => return Err(self.error("a control character in a string")),
                None => return Err(self.error("the string does not end")),
            }
        }
    }

    /// The character that the text after a backslash stands for.
    fn escaped(&mut self) -> Option<char> {
        if self.take("u") {
            let first = self.utf16_unit()?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some(character);
            }
            let second = self.take("\\u").then(|| self.utf16_unit())??;
            return char::decode_utf16([first, second]).next()?.ok();
        }
        let character = match self.peek()? {
            same @ (b'"' | b'\\' | b'/') => same.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            _ => return None,
        };
        self.at += 1;
        Some(character)
    }

    fn utf16_unit(&mut self) -> Option<u16> {
        // `from_str_radix` would take a sign.
        let digits = self.text.get(self.at..self.at + 4)?;
        let unit = u16::from_str_radix(digits.trim_start_matches('+').get(..4)?, 16).ok()?;
        self.at += 4;
        Some(unit)
    }

    #[inline(always)]
    fn skip_spaces(&mut self) {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(always)]
    fn take(&mut self, token: &str) -> bool {
        let next = self.text.as_bytes().get(self.at..self.at + token.len());
        let found = next == Some(token.as_bytes());
        if found {
            self.at += token.len();
        }
        found
    }

    #[inline(always)]
    fn take_while(&mut self, wanted: impl Fn(u8) -> bool) -> &str {
        let start = self.at;
        while self.peek().is_some_and(&wanted) {
            self.at += 1;
        }
        &self.text[start..self.at]
    }

    fn error(&self, reason: impl fmt::Display) -> Invalid {
        let before = &self.text[..self.at];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.chars().rev().take_while(|c| *c != '\n').count();
        Invalid::new(format_args!(
            "invalid JSON at line {line}, column {column}: {reason}"
        ))
    }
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
    members
        .filter_map(|(key, _)| last_values.remove_entry(key))
        .collect()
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
    keys.windows(2).any(|pair| pair[0] == pair[1])
}

#[cfg(test)]
mod tests;
