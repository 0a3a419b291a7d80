//! The tokens of `.proto` text.

use std::fmt::Display;

use super::syntax::{NAME_SIZE_MAX, integer, is_identifier};
use crate::source::{InvalidInput, Result};

/// A position in the text, always at the start of a token or at the end.
#[derive(Clone, Copy)]
pub(super) struct ProtoLexer<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> ProtoLexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let mut lexer = Self { text, rest: text.trim_start_matches('\u{feff}') };
        lexer.advance(0);
        lexer
    }

    /// Returns the next run of letters, digits and underscores, or else the next character. It is empty at the end.
    pub(super) fn peek(&self) -> &'a str {
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        match self.rest.bytes().take_while(is_word).count() {
            0 => &self.rest[..self.rest.chars().next().map_or(0, char::len_utf8)],
            size => &self.rest[..size],
        }
    }

    /// Returns the token after the next one.
    pub(super) fn peek_second(mut self) -> &'a str {
        self.advance(self.peek().len());
        self.peek()
    }

    pub(super) fn accept(&mut self, token: &str) -> bool {
        let is_next = self.rest.starts_with(token) && self.peek() == token;
        if is_next {
            self.advance(token.len());
        }
        is_next
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(format_args!("'{token}'"))) }
    }

    pub(super) fn identifier(&mut self) -> Result<String> {
        let word = self.peek();
        if !is_identifier(word) {
            return Err(self.expected("a name"));
        }
        self.advance(word.len());
        self.bounded(word.to_owned())
    }

    /// Reads identifiers that are joined by dots, perhaps after a leading dot.
    pub(super) fn name(&mut self) -> Result<String> {
        let root = if self.accept(".") { "." } else { "" };
        let mut name = self.identifier()?;
        while self.accept(".") {
            name.push('.');
            name += &self.identifier()?;
        }
        Ok(root.to_owned() + &self.bounded(name)?)
    }

    pub(super) fn integer(&mut self) -> Result<i32> {
        let start = *self;
        let number = self.word().ok().and_then(|word| i32::try_from(integer(&word)?).ok());
        number.ok_or_else(|| start.expected("a 32-bit integer"))
    }

    /// Reads a number or an identifier, with its minus sign.
    pub(super) fn word(&mut self) -> Result<String> {
        let sign = if self.accept("-") { "-" } else { "" };
        if is_identifier(self.peek()) {
            return Ok(sign.to_owned() + &self.identifier()?);
        }
        let mut previous = 0;
        let size = self.rest.bytes().take_while(|&byte| {
            let is_exponent = matches!(std::mem::replace(&mut previous, byte), b'e' | b'E');
            byte.is_ascii_alphanumeric()
                || byte == b'.'
                || (is_exponent && matches!(byte, b'+' | b'-'))
        });
        let number = &self.rest[..size.count()];
        if integer(number).is_none() && number.trim_end_matches(['f', 'F']).parse::<f64>().is_err()
        {
            return Err(self.expected("a value"));
        }
        self.advance(number.len());
        Ok(sign.to_owned() + number)
    }

    pub(super) fn is_at_string(&self) -> bool {
        self.rest.starts_with(['"', '\''])
    }

    /// Reads a string literal. Adjacent literals are joined.
    pub(super) fn bytes(&mut self) -> Result<Vec<u8>> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut value = Vec::new();
        while let [quote @ (b'"' | b'\''), literal @ ..] = self.rest.as_bytes() {
            let size = unescape(literal, *quote, &mut value);
            self.advance(
                1 + size.ok_or_else(|| self.error("the string has no end, or a wrong escape"))?,
            );
        }
        Ok(value)
    }

    pub(super) fn string(&mut self) -> Result<String> {
        String::from_utf8(self.bytes()?).map_err(|_| self.error("the string is not UTF-8"))
    }

    pub(super) fn expected(&self, what: impl Display) -> InvalidInput {
        match self.peek() {
            "" => self.error(format_args!("expected {what}, but the text ends")),
            found => self.error(format_args!("expected {what}, but found '{found}'")),
        }
    }

    pub(super) fn error(&self, reason: impl Display) -> InvalidInput {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.chars().rev().take_while(|it| *it != '\n').count();
        InvalidInput::new(format_args!("line {line}, column {column}: {reason}"))
    }

    fn bounded(&self, name: String) -> Result<String> {
        if NAME_SIZE_MAX < name.len() {
            return Err(self.error(format_args!("a name is longer than {NAME_SIZE_MAX} bytes")));
        }
        Ok(name)
    }

    /// Skips `size` bytes, then spaces and comments. A comment without an end stays, and fits no rule of the grammar.
    fn advance(&mut self, size: usize) {
        self.rest = &self.rest[size..];
        loop {
            self.rest = self.rest.trim_ascii_start();
            if self.rest.starts_with("//") {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            } else if let Some((_, rest)) =
                self.rest.strip_prefix("/*").and_then(|it| it.split_once("*/"))
            {
                self.rest = rest;
            } else {
                return;
            }
        }
    }
}

/// Appends the value of `literal` up to `quote`, and returns the size of both.
fn unescape(literal: &[u8], quote: u8, value: &mut Vec<u8>) -> Option<usize> {
    let mut rest = literal;
    loop {
        match *rest.split_off_first()? {
            b'\\' => {}
            byte if byte == quote => return Some(literal.len() - rest.len()),
            byte => {
                value.push(byte);
                continue;
            }
        }
        if matches!(rest.first()?, b'0'..=b'7') {
            value.push(u8::try_from(digits(&mut rest, 8, 3)?).ok()?);
            continue;
        }
        match *rest.split_off_first()? {
            b'a' => value.push(0x07),
            b'b' => value.push(0x08),
            b'f' => value.push(0x0c),
            b'n' => value.push(b'\n'),
            b'r' => value.push(b'\r'),
            b't' => value.push(b'\t'),
            b'v' => value.push(0x0b),
            b'x' | b'X' => value.push(u8::try_from(digits(&mut rest, 16, 2)?).ok()?),
            letter @ (b'u' | b'U') => {
                let code = digits(&mut rest, 16, if letter == b'u' { 4 } else { 8 })?;
                value.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
            }
            other => value.push(other),
        }
    }
}

fn digits(rest: &mut &[u8], radix: u32, count_max: usize) -> Option<u32> {
    let count =
        rest.iter().take(count_max).take_while(|it| char::from(**it).is_digit(radix)).count();
    u32::from_str_radix(str::from_utf8(rest.split_off(..count)?).ok()?, radix).ok()
}
