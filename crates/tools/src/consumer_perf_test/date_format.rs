//! Patterns of Java's `SimpleDateFormat` (pure), with English names.

use std::fmt::Write;

use chrono::{DateTime, FixedOffset};

#[derive(Debug)]
pub(super) struct DateFormat(Vec<DateFormatPart>);

#[derive(Debug)]
enum DateFormatPart {
    Literal(char),
    /// A field by its `strftime` specifier, with leading zeros up to a width.
    Field(&'static str, usize),
    Milliseconds(usize),
}

impl DateFormat {
    /// Parses a pattern. The error names a letter that is not supported, or an open quote.
    pub(super) fn new(pattern: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut is_quoted = false;
        let mut letters = pattern.chars().peekable();
        while let Some(letter) = letters.next() {
            if letter == '\'' && letters.next_if_eq(&'\'').is_none() {
                is_quoted = !is_quoted;
                continue;
            }
            if is_quoted || !letter.is_ascii_alphabetic() {
                parts.push(DateFormatPart::Literal(letter));
                continue;
            }
            let count = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
            let unsupported = || format!("the pattern character '{letter}' is not supported");
            parts.push(field(letter, count).ok_or_else(unsupported)?);
        }
        if is_quoted { Err("a quote is not closed".to_owned()) } else { Ok(Self(parts)) }
    }

    pub(super) fn format(&self, time: DateTime<FixedOffset>) -> String {
        let mut text = String::new();
        for part in &self.0 {
            let (field, width) = match part {
                DateFormatPart::Literal(letter) => (letter.to_string(), 0),
                DateFormatPart::Field(specifier, width) => {
                    (time.format(specifier).to_string(), *width)
                }
                DateFormatPart::Milliseconds(width) => {
                    (time.timestamp_subsec_millis().to_string(), *width)
                }
            };
            // A write to a string does not fail.
            let _ = write!(text, "{}{field}", "0".repeat(width.saturating_sub(field.len())));
        }
        text
    }
}

/// Returns the field that a letter stands for when it is repeated `count` times.
fn field(letter: char, count: usize) -> Option<DateFormatPart> {
    let number = |specifier| DateFormatPart::Field(specifier, count);
    let text = |specifier| DateFormatPart::Field(specifier, 0);
    Some(match (letter, count) {
        ('y', 2) => number("%y"),
        ('y', _) => number("%Y"),
        ('M', 1 | 2) => number("%-m"),
        ('M', 3) => text("%b"),
        ('M', _) => text("%B"),
        ('d', _) => number("%-d"),
        ('D', _) => number("%-j"),
        ('E', 1..=3) => text("%a"),
        ('E', _) => text("%A"),
        ('a', _) => text("%p"),
        ('H', _) => number("%-H"),
        ('h', _) => number("%-I"),
        ('m', _) => number("%-M"),
        ('s', _) => number("%-S"),
        ('S', _) => DateFormatPart::Milliseconds(count),
        ('Z', _) | ('X', 2) => text("%z"),
        ('X', 1) => text("%:::z"),
        ('X', 3) => text("%:z"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_java() {
        let time = DateTime::parse_from_rfc3339("2026-03-04T15:06:07.089+02:00").unwrap();
        let format = |pattern| DateFormat::new(pattern).map(|it| it.format(time));
        for (pattern, text) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", "2026-03-04 15:06:07:089"),
            ("yy/M/d'T'h a.S XXX", "26/3/4T3 PM.89 +02:00"),
            ("EEE MMM 'o''clock' '' 5% Z", "Wed Mar o'clock ' 5% +0200"),
        ] {
            assert_eq!(format(pattern).as_deref(), Ok(text));
        }
        assert!(format("yyyy q").unwrap_err().contains("'q'"));
        assert!(format("'open").is_err());
    }
}
