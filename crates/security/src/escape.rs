//! Text that clients choose, made safe for a line of a log or a terminal (pure).
//!
//! A character that ends a line, controls a terminal or reorders the text around it is written as in a JSON string: `\n`, `\r`, `\t`,
//! or `\u001b`. Escaped JSON therefore stays valid. A backslash is left as it is, so escaping twice changes nothing.
//!
//! The log's formatter and the tools' `ToolConsole` escape all text, so their callers do not have to.

use std::fmt::{self, Display, Write};

/// Displays a value with its special characters escaped. Width and alignment are ignored.
pub struct Escaped<T>(pub T);

impl<T: Display> Display for Escaped<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(EscapingWriter(f), "{}", self.0)
    }
}

/// Escapes the text that is written through it.
pub struct EscapingWriter<W>(pub W);

impl<W: Write> Write for EscapingWriter<W> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some((at, special)) = text.char_indices().find(|(_, c)| is_special(*c)) {
            self.0.write_str(&text[..at])?;
            match special {
                '\n' => self.0.write_str(r"\n")?,
                '\r' => self.0.write_str(r"\r")?,
                '\t' => self.0.write_str(r"\t")?,
                _ => write!(self.0, r"\u{:04x}", u32::from(special))?,
            }
            text = &text[at + special.len_utf8()..];
        }
        self.0.write_str(text)
    }
}

/// Whether `c` is a control character, a line or paragraph separator, a bidirectional override, or the byte order mark.
pub fn is_special(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// Escapes backslashes too, so that [`unescape`] gives the text back.
pub fn reversibly(text: &str) -> String {
    Escaped(text.replace('\\', r"\\")).to_string()
}

/// Undoes [`reversibly`]. Returns `None` if a backslash begins no escape sequence.
pub fn unescape(mut escaped: &str) -> Option<String> {
    let mut text = String::new();
    while let Some((plain, rest)) = escaped.split_once('\\') {
        let (c, size) = match rest.as_bytes().first()? {
            b'\\' => ('\\', 1),
            b'n' => ('\n', 1),
            b'r' => ('\r', 1),
            b't' => ('\t', 1),
            b'u' => {
                let code = u32::from_str_radix(rest.get(1..5)?, 16).ok()?;
                (char::from_u32(code)?, 5)
            }
            _ => return None,
        };
        text.push_str(plain);
        text.push(c);
        escaped = &rest[size..];
    }
    Some(text + escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_special_characters_are_escaped_and_only_once() {
        for (text, escaped) in [
            (r#"Köln "a\b" 東京"#, r#"Köln "a\b" 東京"#),
            ("a\nb\r\tc", r"a\nb\r\tc"),
            ("\0\x1b[2J\x7f\u{9b}", r"\u0000\u001b[2J\u007f\u009b"),
            ("\u{2028}\u{202e}\u{feff}", r"\u2028\u202e\ufeff"),
        ] {
            assert_eq!(Escaped(text).to_string(), escaped);
            assert_eq!(Escaped(escaped).to_string(), escaped);
            assert_eq!(unescape(&reversibly(text)).as_deref(), Some(text));
        }
    }

    #[test]
    fn a_stray_backslash_is_no_escape_sequence() {
        for text in [r"a\", r"\x", r"\u12", r"\u12€", r"\ud800", r"\ü"] {
            assert_eq!(unescape(text), None, "{text}");
        }
    }
}
