//! The syntax of filters (pure).
//!
//! People paste log lines, paths and pieces of JSON. A term that is not clearly a field, a quotation or a regex is therefore a text,
//! with the pairs of parentheses in it. A text that looks like a mistyped filter is refused, because it would silently find nothing.
//! `user=bob` is in many log lines, so it stays a text, and the filter has a hint for the case that it finds nothing.

use std::{
    cmp::Ordering::{self, Equal, Greater, Less},
    collections::BTreeSet,
};

use memchr::memmem::Finder;
use registry::{framing::RecordPart, json::Quoted};

use super::{Condition, FilterError, FilterTerm, RecordFilter};
use crate::{
    decoding::cut,
    field::{EQUAL, FieldTest, FilterLiteral, PathStep, UNEQUAL},
    number::ExactNumber,
    pattern::BoundedRegex,
    time::FieldTime,
};

const SIZE_MAX: usize = 2000;
const TERMS_MAX: usize = 16;

/// The most parentheses and `not`s around a term. The depth is bounded because parsing and matching recurse.
const DEPTH_MAX: usize = 16;

/// The operators, and the orderings that each accepts. An operator comes before the shorter ones that it begins with.
const COMPARISONS: [(&str, &[Ordering]); 7] = [
    ("==", EQUAL),
    ("=", EQUAL),
    ("!=", UNEQUAL),
    ("<=", &[Less, Equal]),
    ("<", &[Less]),
    (">=", &[Greater, Equal]),
    (">", &[Greater]),
];

const OPERATOR_STARTS: [char; 5] = ['=', '!', '<', '>', '~'];

#[derive(Clone, Copy)]
struct FilterParser<'a> {
    text: &'a str,
    /// The position of the next byte to read, which is always on a boundary of characters.
    at: usize,
    term_count: usize,
    /// The first text without quotes that looks like the comparison of a field.
    comparison: Option<&'a str>,
}

pub(super) fn parse(text: &str) -> Result<RecordFilter, FilterError> {
    if SIZE_MAX < text.len() {
        return Err(FilterError {
            place: cut(text, SIZE_MAX).len()..text.len(),
            message: format!("A filter has at most {SIZE_MAX} bytes."),
        });
    }
    let mut parser = FilterParser { text, at: 0, term_count: 0, comparison: None };
    let condition = match parser.skip_spaces() {
        "" => Condition::All(Vec::new()),
        _ => parser.alternatives(0)?,
    };
    if !parser.rest().is_empty() {
        return Err(
            parser.mistake("This ) has no opening one. To find it, put the text in quotes.")
        );
    }
    let hint = parser.comparison.map(|text| {
        format!("{text} was searched as a text. To compare a field, write {}.", in_value(text))
    });
    Ok(RecordFilter { condition, hint })
}

impl<'a> FilterParser<'a> {
    /// Reads up to a `)` or the end.
    fn alternatives(&mut self, depth: usize) -> Result<Condition, FilterError> {
        let mut any = Vec::new();
        let mut all = Vec::new();
        loop {
            all.push(self.condition(depth)?);
            if self.is_at_end_of_group() {
                any.push(Condition::All(all));
                return Ok(Condition::Any(any));
            } else if self.take_word("or") {
                any.push(Condition::All(std::mem::take(&mut all)));
            } else if !self.take_word("and") {
                return Err(self.mistake(
                    "Expected \"and\", \"or\" or the end. A value with spaces needs quotes.",
                ));
            }
        }
    }

    fn condition(&mut self, depth: usize) -> Result<Condition, FilterError> {
        self.skip_spaces();
        if self.is_at_end_of_term() {
            return Err(self.mistake(
                "Expected a condition. To find \"and\", \"or\", \"not\" or a parenthesis, put the text in quotes.",
            ));
        }
        if DEPTH_MAX < depth {
            return Err(self.mistake(&format!("A filter nests at most {DEPTH_MAX} deep.")));
        }
        let before = *self;
        if self.take_word("not") {
            return Ok(Condition::Not(self.condition(depth + 1)?.into()));
        }
        if self.take("(") {
            let group = self.alternatives(depth + 1)?;
            return self
                .take(")")
                .then_some(group)
                .ok_or_else(|| before.mistake("The closing ) is missing."));
        }
        if self.term_count == TERMS_MAX {
            return Err(self.mistake(&format!("A filter has at most {TERMS_MAX} conditions.")));
        }
        self.term_count += 1;
        self.term().map(Condition::Term)
    }

    fn term(&mut self) -> Result<FilterTerm, FilterError> {
        if let Some(field) = self.field()? {
            return Ok(field);
        }
        let start = self.at;
        for delimiter in ['"', '/'] {
            let mut ahead = *self;
            if let Some(inner) = ahead.delimited(delimiter)
                && ahead.is_at_end_of_term()
            {
                *self = ahead;
                return match delimiter {
                    '/' => self.regex(start, &inner).map(FilterTerm::Regex),
                    _ => Ok(text_term(&inner)),
                };
            }
        }
        if let Some(name) = self.compared_name() {
            return Err(self.mistake(&format!(
                "A field begins with key, value or header, as in {}. To find this text, put it in quotes.", in_value(name)
            )));
        }
        if self.rest().starts_with('!') {
            return Err(self.mistake("Write \"not\" for !. To find this text, put it in quotes."));
        }
        let text = self.text()?;
        self.comparison = self.comparison.or(is_like_comparison(text).then_some(text));
        Ok(text_term(text))
    }

    /// Reads words without quotes, up to the end of the term.
    fn text(&mut self) -> Result<&'a str, FilterError> {
        let start = self.at;
        let mut open = Vec::new();
        loop {
            self.skip_spaces();
            if let Some(advice) = self.misplaced_operator() {
                return Err(self.mistake(&format!("{advice} To find this text, put it in quotes.")));
            }
            self.take_within(&mut open);
            if self.is_at_end_of_term() && open.is_empty() {
                return Ok(&self.text[start..self.at]);
            }
            // An open parenthesis is a mistake only if the term ends here, because the next word may still close it.
            let mut ahead = *self;
            if let Some(&at) = open.last()
                && !ahead.skip_spaces().starts_with(')')
                && ahead.is_at_end_of_term()
            {
                return Err(Self { at, ..*self }.mistake(
                    "Expected \"and\" or \"or\" before the parenthesis. To find this text, put it in quotes.",
                ));
            }
        }
    }

    /// Returns the advice for a word within a text that was probably meant as an operator or a field.
    fn misplaced_operator(mut self) -> Option<&'static str> {
        let part = self.compared_name().and_then(|it| it.split('.').next());
        if matches!(part, Some("key" | "value" | "header" | "headers")) || self.take_word("not") {
            Some("Expected \"and\" or \"or\" before this word.")
        } else if self.take("&&") || self.take("||") {
            Some("Write \"and\" for &&, and \"or\" for ||.")
        } else {
            None
        }
    }

    /// Returns the next word, if it is a name and the word after it is an operator.
    fn compared_name(mut self) -> Option<&'a str> {
        let word = self.take_while(|c| !c.is_whitespace());
        let next = self.skip_spaces().split(' ').next().unwrap_or_default();
        let is_compared = next == "~" || COMPARISONS.iter().any(|(name, _)| *name == next);
        (is_compared && word.chars().all(|c| is_in_name(c) || c == '.')).then_some(word)
    }

    /// Reads the comparison of a field. Returns `None` if the term is no comparison.
    fn field(&mut self) -> Result<Option<FilterTerm>, FilterError> {
        if self.take("header.") || self.take("headers.") {
            let name = self.name(|c| !c.is_whitespace() && !OPERATOR_STARTS.contains(&c))?;
            return Ok(Some(FilterTerm::Header(name, self.test()?)));
        }
        let mut ahead = *self;
        let part = match ahead.take_while(is_in_name) {
            "key" => RecordPart::Key,
            "value" => RecordPart::Value,
            _ => return Ok(None),
        };
        let rest = ahead.rest();
        if !rest.starts_with(['.', '[']) && !rest.trim_start().starts_with(OPERATOR_STARTS) {
            return Ok(None);
        }
        *self = ahead;
        Ok(Some(FilterTerm::Field(part, self.path()?, self.test()?)))
    }

    fn path(&mut self) -> Result<Vec<PathStep>, FilterError> {
        let mut path = Vec::new();
        loop {
            if self.take(".") {
                path.push(PathStep::Member(self.name(is_in_name)?));
            } else if self.take("[") {
                let before = *self;
                match self.take_while(|c| c.is_ascii_digit()).parse() {
                    Ok(index) if self.take("]") => path.push(PathStep::Item(index)),
                    _ => return Err(before.mistake("Expected an index, as in items[0].")),
                }
            } else {
                return Ok(path);
            }
        }
    }

    fn name(&mut self, is_inside: impl Fn(char) -> bool) -> Result<String, FilterError> {
        match self.quoted('"')? {
            Some(name) => Ok(name),
            None => match self.take_while(is_inside) {
                "" => Err(self.mistake("Expected a name after the dot.")),
                name => Ok(name.to_owned()),
            },
        }
    }

    fn test(&mut self) -> Result<FieldTest, FilterError> {
        self.skip_spaces();
        if self.take("~") {
            self.skip_spaces();
            let start = self.at;
            let pattern = match self.quoted('/')? {
                Some(pattern) => pattern,
                None => self.literal()?.0,
            };
            return self.regex(start, &pattern).map(FieldTest::Matches);
        }
        let Some((_, accepted)) = COMPARISONS.into_iter().find(|(name, _)| self.take(name)) else {
            return Err(self.mistake("Expected one of = != < <= > >= ~ after the field."));
        };
        self.skip_spaces();
        let before = *self;
        Ok(match self.literal()? {
            (text, false) if text == "null" && accepted == EQUAL => FieldTest::IsNull,
            (text, false) if text == "null" && accepted == UNEQUAL => FieldTest::IsNotNull,
            (text, false) if text == "null" => {
                return Err(before.mistake("Only = and != compare with null."));
            }
            (text, is_quoted) => {
                let number = ExactNumber::parse(&text).filter(|_| !is_quoted);
                let time = FieldTime::parse(&text);
                FieldTest::Compare(accepted, FilterLiteral { text, number, time })
            }
        })
    }

    /// Reads a literal, and returns its text and whether it was in quotes.
    fn literal(&mut self) -> Result<(String, bool), FilterError> {
        for quote in ['"', '\''] {
            if let Some(text) = self.quoted(quote)? {
                return Ok((text, true));
            }
        }
        if self.is_at_end_of_group() || self.rest().starts_with(OPERATOR_STARTS) {
            return Err(self.mistake("Expected a value after the operator."));
        }
        let mut open = Vec::new();
        let word = self.take_within(&mut open);
        match open.last() {
            None => Ok((word.to_owned(), false)),
            Some(_) => Err(Self { at: self.at - word.len(), ..*self }
                .mistake("A value with spaces or with a single parenthesis needs quotes.")),
        }
    }

    /// Reads a text between delimiters. Returns `None` if the next character is not the delimiter.
    fn quoted(&mut self, delimiter: char) -> Result<Option<String>, FilterError> {
        match self.delimited(delimiter) {
            None if self.rest().starts_with(delimiter) => Err(FilterError {
                place: self.at..self.text.len(),
                message: format!("The closing {delimiter} is missing."),
            }),
            inner => Ok(inner),
        }
    }

    /// Reads the text between two delimiters, if both are there. A backslash escapes the delimiter, and in quotes also itself.
    fn delimited(&mut self, delimiter: char) -> Option<String> {
        let mut chars = self.rest().strip_prefix(delimiter)?.chars();
        let mut inner = String::new();
        loop {
            match chars.next()? {
                c if c == delimiter => break,
                '\\' => match chars.next()? {
                    c if c == delimiter || (c == '\\' && delimiter != '/') => inner.push(c),
                    c => inner.extend(['\\', c]),
                },
                c => inner.push(c),
            }
        }
        self.at = self.text.len() - chars.as_str().len();
        Some(inner)
    }

    /// Compiles the pattern that was read from `start` on.
    fn regex(&self, start: usize, pattern: &str) -> Result<Box<BoundedRegex>, FilterError> {
        BoundedRegex::new(pattern).map_err(|reason| FilterError {
            place: start..self.at,
            message: format!("The regular expression is invalid: {reason}."),
        })
    }

    fn is_at_end_of_term(mut self) -> bool {
        self.is_at_end_of_group() || self.take_word("and") || self.take_word("or")
    }

    /// Skips spaces, and returns whether a `)` or the end follows.
    fn is_at_end_of_group(&mut self) -> bool {
        matches!(self.skip_spaces().chars().next(), None | Some(')'))
    }

    /// Takes all up to a space, or up to a `)` that closes a group. `open` has the places of the term's own `(` that are not closed yet.
    fn take_within(&mut self, open: &mut Vec<usize>) -> &'a str {
        let start = self.at;
        for c in self.rest().chars() {
            match c {
                '(' => open.push(self.at),
                ')' if open.pop().is_none() => break,
                _ if c.is_whitespace() => break,
                _ => {}
            }
            self.at += c.len_utf8();
        }
        &self.text[start..self.at]
    }

    fn take_word(&mut self, word: &str) -> bool {
        let mut ahead = *self;
        let next = ahead.take_while(|c| !c.is_whitespace() && !matches!(c, '(' | ')'));
        let is_there = next.eq_ignore_ascii_case(word);
        if is_there {
            *self = ahead;
        }
        is_there
    }

    fn take(&mut self, token: &str) -> bool {
        let is_there = self.rest().starts_with(token);
        if is_there {
            self.at += token.len();
        }
        is_there
    }

    fn take_while(&mut self, is_inside: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let size = rest.find(|c| !is_inside(c)).unwrap_or(rest.len());
        self.at += size;
        &rest[..size]
    }

    /// Skips spaces, and returns the text that is left.
    fn skip_spaces(&mut self) -> &'a str {
        self.take_while(char::is_whitespace);
        self.rest()
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Returns an error that points at the next word.
    fn mistake(mut self, message: &str) -> FilterError {
        let start = self.at;
        self.take_while(|c| !c.is_whitespace());
        FilterError { place: start..self.at, message: message.to_owned() }
    }
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '$' | '@')
}

/// Whether the text is a path, an operator and more.
fn is_like_comparison(text: &str) -> bool {
    let rest = text.trim_start_matches(|c| is_in_name(c) || matches!(c, '.' | '[' | ']'));
    let mut operators = COMPARISONS.iter().map(|(name, _)| *name).chain(["~"]);
    let literal = operators.find_map(|it| rest.trim_start().strip_prefix(it));
    rest.len() < text.len() && literal.is_some_and(|it| !it.is_empty())
}

/// Puts `value` before a path, which may begin as in jq or in JSONPath.
fn in_value(path: &str) -> String {
    format!("value.{}", path.trim_prefix("$.").trim_prefix('.'))
}

/// Finds the text as it is, as it is in a JSON string, and as the bytes that a page shows so. Some JSON writers, such as Python's, escape
/// all but ASCII.
fn text_term(text: &str) -> FilterTerm {
    let quoted = Quoted(text).to_string();
    let in_json = &quoted[1..quoted.len() - 1];
    let in_ascii = |escape: fn(u16) -> String| {
        let units = in_json.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
            _ => escape(unit),
        });
        units.collect::<String>()
    };
    let spellings = [
        text.to_owned(),
        in_json.to_owned(),
        in_ascii(|unit| format!("\\u{unit:04x}")),
        in_ascii(|unit| format!("\\u{unit:04X}")),
        // The text may be copied from a page, which has one space after a member's name and shows line breaks as escapes.
        text.replace("\": ", "\":"),
        text.replace("\": ", "\" : "),
        text.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t"),
    ];
    let byte = |digits: &str| u8::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 2);
    let of_hex: Option<Vec<u8>> = text.split(' ').map(byte).collect();
    let mut spellings = BTreeSet::from(spellings.map(String::into_bytes));
    spellings.extend(of_hex.filter(|bytes| 1 < bytes.len()));
    let finders = spellings.iter().map(|it| Finder::new(it).into_owned());
    FilterTerm::Text(finders.collect())
}
