//! The parser of JSON. Its result is a tape: one flat list of tokens that point into the text.
//!
//! A token takes 12 bytes and at least 2 bytes of text, and nothing else is allocated. So the produce path can afford to parse any record.

use std::{borrow::Cow, fmt};

use super::{DEPTH_MAX, Quoted, needs_escape};
use crate::source::{InvalidInput, Result};

/// A valid JSON text.
pub struct JsonTape<'a> {
    text: &'a str,
    /// The tokens, in the order of the text. An object is followed by its members, each as a name and a value.
    tokens: Vec<TapeToken>,
}

/// A value on a tape. `{}` prints it without spaces.
#[derive(Clone, Copy)]
pub struct TapeValue<'a> {
    tape: &'a JsonTape<'a>,
    index: usize,
}

#[derive(Clone, Copy)]
pub enum JsonView<'a> {
    Null,
    Bool(bool),
    /// A number, as it was written.
    Number(&'a str),
    String(RawString<'a>),
    Array(TapeItems<'a>),
    Object(TapeMembers<'a>),
}

/// The type of a value, as JSON Schema names it. It is quicker to find out than the value's [`JsonView`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, get_size2::GetSize)]
pub(crate) enum JsonType {
    Null,
    Boolean,
    /// On a tape, this is a number that is written without a fraction and an exponent.
    Integer,
    Number,
    String,
    Array,
    Object,
}

/// A string as written, without its quotes.
#[derive(Clone, Copy)]
pub struct RawString<'a> {
    written: &'a str,
    has_escapes: bool,
}

#[derive(Clone, Copy)]
pub struct TapeItems<'a> {
    next: TapeValue<'a>,
    count: usize,
}

/// An iterator over an object's members. A name may occur more than once.
#[derive(Clone, Copy)]
pub struct TapeMembers<'a>(TapeItems<'a>);

#[derive(Clone, Copy)]
enum TapeToken {
    Null,
    Bool(bool),
    Number { span: TextSpan, is_integer: bool },
    String { span: TextSpan, has_escapes: bool },
    Array(ListToken),
    Object(ListToken),
}

/// A range of the text, in bytes.
#[derive(Clone, Copy)]
struct TextSpan {
    start: u32,
    end: u32,
}

#[derive(Clone, Copy, Default)]
struct ListToken {
    count: u32,
    /// The index after the last token within the array or the object.
    end: u32,
}

struct TapeParser<'a> {
    text: &'a str,
    /// Invariant: at the boundary of a character, since the parser stops at ASCII only.
    at: usize,
    tokens: Vec<TapeToken>,
    tokens_max: usize,
}

impl<'a> JsonTape<'a> {
    /// Parses RFC 8259. Refuses half a surrogate pair, nesting beyond [`DEPTH_MAX`], and more than `tokens_max` values and names.
    pub fn parse(text: &'a str, tokens_max: usize) -> Result<Self> {
        if u32::try_from(text.len()).is_err() {
            return Err(InvalidInput::new("the JSON has 4 GiB or more"));
        }
        let mut parser = TapeParser {
            tokens: Vec::with_capacity((text.len() / 4).min(256)),
            tokens_max,
            ..TapeParser::new(text)
        };
        parser.value(0)?;
        match parser.next_token() {
            None => Ok(Self { text, tokens: parser.tokens }),
            Some(_) => Err(parser.error("text follows the value")),
        }
    }

    pub fn root(&self) -> TapeValue<'_> {
        TapeValue { tape: self, index: 0 }
    }
}

impl<'a> TapeValue<'a> {
    #[inline(always)]
    pub fn view(self) -> JsonView<'a> {
        let text = |span| self.text(span);
        let items = |list: ListToken| TapeItems {
            next: self.at(self.index + 1),
            count: list.count as usize,
        };
        match self.tape.tokens[self.index] {
            TapeToken::Null => JsonView::Null,
            TapeToken::Bool(value) => JsonView::Bool(value),
            TapeToken::Number { span, .. } => JsonView::Number(text(span)),
            TapeToken::String { span, has_escapes } => {
                JsonView::String(RawString { written: text(span), has_escapes })
            }
            TapeToken::Array(list) => JsonView::Array(items(list)),
            TapeToken::Object(list) => JsonView::Object(TapeMembers(items(list))),
        }
    }

    #[inline(always)]
    pub(crate) fn kind(self) -> JsonType {
        match self.tape.tokens[self.index] {
            TapeToken::Null => JsonType::Null,
            TapeToken::Bool(_) => JsonType::Boolean,
            TapeToken::Number { is_integer: true, .. } => JsonType::Integer,
            TapeToken::Number { .. } => JsonType::Number,
            TapeToken::String { .. } => JsonType::String,
            TapeToken::Array(_) => JsonType::Array,
            TapeToken::Object(_) => JsonType::Object,
        }
    }

    /// Returns the name of the member whose value this is, as a string value.
    pub(crate) fn name(self) -> Self {
        self.at(self.index - 1)
    }

    /// Returns the value's JSON pointer from the root. A member's name has the pointer of its value.
    pub(crate) fn pointer(self) -> String {
        let mut pointer = String::new();
        let mut outer = self.at(0);
        let holds = |it: &Self| self.index < it.end();
        while outer.index < self.index {
            let step = match outer.view() {
                JsonView::Array(items) => {
                    let item = items.enumerate().find(|it| holds(&it.1));
                    item.map(|(index, item)| (index.to_string(), item))
                }
                JsonView::Object(mut members) => {
                    let member = members.find(|it| holds(&it.1));
                    member.map(|(name, it)| (name.replace('~', "~0").replace('/', "~1"), it))
                }
                _ => None,
            };
            let Some((segment, inner)) = step else { break };
            pointer.extend(["/", &segment]);
            outer = inner;
        }
        pointer
    }

    #[inline(always)]
    fn text(self, span: TextSpan) -> &'a str {
        &self.tape.text[span.start as usize..span.end as usize]
    }

    #[inline(always)]
    fn at(self, index: usize) -> Self {
        Self { index, ..self }
    }

    #[inline(always)]
    fn end(self) -> usize {
        match self.tape.tokens[self.index] {
            TapeToken::Array(list) | TapeToken::Object(list) => list.end as usize,
            _ => self.index + 1,
        }
    }
}

impl fmt::Display for TapeValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self.view() {
            JsonView::Null => f.write_str("null"),
            JsonView::Bool(value) => write!(f, "{value}"),
            JsonView::Number(text) => f.write_str(text),
            JsonView::String(text) => write!(f, "{}", Quoted(&text.decoded())),
            JsonView::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_str("]")
            }
            JsonView::Object(members) => {
                f.write_str("{")?;
                for (index, (name, value)) in members.enumerate() {
                    write!(f, "{}{}:{value}", comma(index), Quoted(&name))?;
                }
                f.write_str("}")
            }
        }
    }
}

impl<'a> RawString<'a> {
    #[inline(always)]
    pub fn decoded(self) -> Cow<'a, str> {
        if self.has_escapes {
            Cow::Owned(TapeParser::new(self.written).unescape())
        } else {
            Cow::Borrowed(self.written)
        }
    }
}

impl<'a> Iterator for TapeItems<'a> {
    type Item = TapeValue<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<TapeValue<'a>> {
        self.count = self.count.checked_sub(1)?;
        let item = self.next;
        self.next.index = item.end();
        Some(item)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for TapeItems<'_> {}

impl<'a> Iterator for TapeMembers<'a> {
    type Item = (Cow<'a, str>, TapeValue<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        self.0.next.index += 1;
        let value = self.0.next()?;
        let TapeToken::String { span, has_escapes } = value.tape.tokens[value.index - 1] else {
            return None;
        };
        let written = value.text(span);
        Some((RawString { written, has_escapes }.decoded(), value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl ExactSizeIterator for TapeMembers<'_> {}

impl<'a> TapeParser<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, at: 0, tokens: Vec::new(), tokens_max: 0 }
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Result<()> {
        let token = match self.next_token() {
            Some(b'"') => self.string()?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b'[') => return self.list(b']', depth),
            Some(b'{') => return self.list(b'}', depth),
            _ if self.take_word("null") => TapeToken::Null,
            _ if self.take_word("true") => TapeToken::Bool(true),
            _ if self.take_word("false") => TapeToken::Bool(false),
            _ => return Err(self.error("expected a value")),
        };
        self.push(token)
    }

    /// Parses an array or an object, which ends with `close`.
    fn list(&mut self, close: u8, depth: usize) -> Result<()> {
        if depth == DEPTH_MAX {
            return Err(self.error(format_args!("the nesting is deeper than {DEPTH_MAX}")));
        }
        let index = self.tokens.len();
        let is_object = close == b'}';
        let mut list = ListToken::default();
        self.push(TapeToken::Null)?;
        self.at += 1;
        while self.next_token() != Some(close) {
            if list.count != 0 && !self.take(b',') {
                return Err(self.error(format_args!("expected ',' or '{}'", char::from(close))));
            }
            if is_object {
                self.name()?;
            }
            self.value(depth + 1)?;
            list.count += 1;
        }
        self.at += 1;
        list.end = narrow(self.tokens.len());
        self.tokens[index] =
            if is_object { TapeToken::Object(list) } else { TapeToken::Array(list) };
        Ok(())
    }

    #[inline(always)]
    fn name(&mut self) -> Result<()> {
        if self.next_token() != Some(b'"') {
            return Err(self.error("expected a string"));
        }
        let name = self.string()?;
        if self.next_token() != Some(b':') {
            return Err(self.error("expected ':'"));
        }
        self.at += 1;
        self.push(name)
    }

    #[inline(always)]
    fn push(&mut self, token: TapeToken) -> Result<()> {
        if self.tokens.len() == self.tokens_max {
            let limit = self.tokens_max;
            return Err(self.error(format_args!("there are more than {limit} values and names")));
        }
        self.tokens.push(token);
        Ok(())
    }

    #[inline(always)]
    fn number(&mut self) -> Result<TapeToken> {
        let start = self.at;
        self.take(b'-');
        if !self.take(b'0') {
            self.digits()?;
        }
        let end_of_integer = self.at;
        if self.take(b'.') {
            self.digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _signed = self.take(b'+') || self.take(b'-');
            self.digits()?;
        }
        Ok(TapeToken::Number { span: self.span_from(start), is_integer: self.at == end_of_integer })
    }

    #[inline(always)]
    fn digits(&mut self) -> Result<()> {
        let start = self.at;
        while let Some(b'0'..=b'9') = self.peek() {
            self.at += 1;
        }
        if self.at == start {
            return Err(self.error("expected a digit"));
        }
        Ok(())
    }

    /// Parses a string. The next byte must be its opening quote.
    #[inline(always)]
    fn string(&mut self) -> Result<TapeToken> {
        self.at += 1;
        let start = self.at;
        let mut has_escapes = false;
        loop {
            self.skip_plain();
            match self.peek() {
                Some(b'"') => break,
                Some(b'\\') if self.escaped().is_some() => has_escapes = true,
                Some(b'\\') => return Err(self.error("invalid escape")),
                Some(_) => return Err(self.error("a control character in a string")),
                None => return Err(self.error("the string does not end")),
            }
        }
        let span = self.span_from(start);
        self.at += 1;
        Ok(TapeToken::String { span, has_escapes })
    }

    /// Moves to the next byte that [`needs_escape`]. Most of a payload is strings, so it tests eight bytes at a time.
    #[inline(always)]
    fn skip_plain(&mut self) {
        const EACH: u64 = u64::from_le_bytes([1; 8]);
        // Sets the high bit of the first byte that is below the limit, and perhaps of later ones.
        let below = |word: u64, limit: u64| word.wrapping_sub(EACH * limit) & !word & (EACH << 7);
        while let Some(bytes) = self.text.as_bytes()[self.at..].first_chunk() {
            let word = u64::from_le_bytes(*bytes);
            let equal = |byte: u8| below(word ^ (EACH * u64::from(byte)), 1);
            let found = below(word, 0x20) | equal(b'"') | equal(b'\\');
            if found != 0 {
                self.at += found.trailing_zeros() as usize / 8;
                return;
            }
            self.at += 8;
        }
        while self.peek().is_some_and(|byte| !needs_escape(byte)) {
            self.at += 1;
        }
    }

    /// Decodes the parser's text, which must be the inside of a valid string.
    fn unescape(mut self) -> String {
        let mut string = String::with_capacity(self.text.len());
        loop {
            let start = self.at;
            self.skip_plain();
            string.push_str(&self.text[start..self.at]);
            match self.peek().and_then(|_| self.escaped()) {
                Some(character) => string.push(character),
                None => return string,
            }
        }
    }

    /// Reads an escape, which begins with the next byte. Returns the character that it stands for, or `None` if it is invalid.
    fn escaped(&mut self) -> Option<char> {
        self.at += 1;
        if self.take(b'u') {
            let first = self.utf16_unit()?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some(character);
            }
            let second = self.take_word("\\u").then(|| self.utf16_unit())??;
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
        // A leading `+` is refused here, because `from_str_radix` would accept it.
        let digits = self.text.get(self.at..self.at + 4)?;
        let unit = u16::from_str_radix(digits.trim_start_matches('+').get(..4)?, 16).ok()?;
        self.at += 4;
        Some(unit)
    }

    /// Skips spaces, and returns the next byte without taking it.
    #[inline(always)]
    fn next_token(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.peek() {
            self.at += 1;
        }
        self.peek()
    }

    #[inline(always)]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(always)]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline(always)]
    fn take_word(&mut self, word: &str) -> bool {
        let is_next = self.text.as_bytes()[self.at..].starts_with(word.as_bytes());
        if is_next {
            self.at += word.len();
        }
        is_next
    }

    #[inline(always)]
    fn span_from(&self, start: usize) -> TextSpan {
        TextSpan { start: narrow(start), end: narrow(self.at) }
    }

    #[cold]
    fn error(&self, reason: impl fmt::Display) -> InvalidInput {
        let before = &self.text[..self.at];
        let line = 1 + before.matches('\n').count();
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        let column = 1 + last_line.chars().count();
        InvalidInput::new(format_args!("invalid JSON at line {line}, column {column}: {reason}"))
    }
}

#[inline(always)]
#[expect(
    clippy::cast_possible_truncation,
    reason = "a text has less than 4 GiB, and fewer tokens than bytes"
)]
fn narrow(index: usize) -> u32 {
    index as u32
}
