//! Java's `.properties` files: `key=value` lines as `java.util.Properties` reads them.
//!
//! The surprising rules: `:` and plain blanks separate a key from its value as `=` does, a backslash at the end of a line joins
//! it with the next, a value keeps its trailing blanks, and of a key written twice the last line wins.

use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};

#[derive(Debug, PartialEq, Eq)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The line the key starts on, counted from 1.
    pub line: usize,
}

/// Returns the properties in the order of the text, or the line that cannot be read and why. Lines must end with `\n` or `\r\n`.
pub fn parse(text: &str) -> Result<Vec<Property>, (usize, &'static str)> {
    // Without a line end, the library would drop a last line that ends with a backslash.
    let text = join_surrogates(text) + "\n";
    let lines = Vec::from_iter(text.lines());
    let mut properties = Vec::new();
    for entry in PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8) {
        match entry.map(|it| (it.line_number(), it.consume_content())) {
            Ok((line, LineContent::KVPair(key, value))) => {
                properties.push(Property { key, value, line });
            }
            Ok((_, LineContent::Comment(_))) => (),
            Err(err) => {
                let line = err.line_number().unwrap_or(1);
                // Unlike Java, the library reads escapes in comments too, such as the one in `# C:\users`.
                if !lines.get(line - 1).is_some_and(|it| it.trim_start().starts_with(['#', '!'])) {
                    return Err((
                        line,
                        "\\u is not followed by the four hexadecimal digits of a character",
                    ));
                }
            }
        }
    }
    Ok(properties)
}

/// Java escapes a character outside the basic plane as two UTF-16 units, which the library refuses. This puts the character in their place.
fn join_surrogates(text: &str) -> String {
    // Few files have such escapes, and every start of a node would compile the expression.
    if !text.contains(r"\u") {
        return text.to_owned();
    }
    let escapes = r"\\\\|\\u([dD][89abAB][[:xdigit:]]{2})\\u([[:xdigit:]]{4})";
    let join = |found: &Captures<'_>| {
        let unit = |group| u16::from_str_radix(found.get(group)?.as_str(), 16).ok();
        let joined =
            unit(1).zip(unit(2)).and_then(|(high, low)| String::from_utf16(&[high, low]).ok());
        joined.unwrap_or_else(|| found[0].to_owned())
    };
    Regex::new(escapes).expect("a valid expression").replace_all(text, join).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_end_at_the_first_separator_and_values_keep_the_rest() {
        check("a=1", &[("a", "1", 1)]);
        check("a = 1", &[("a", "1", 1)]);
        check("a:1", &[("a", "1", 1)]);
        check("a 1 2", &[("a", "1 2", 1)]);
        check("a==1", &[("a", "=1", 1)]);
        check("a\\=b=1 ", &[("a=b", "1 ", 1)]);
        check("listeners=PLAINTEXT://:9092", &[("listeners", "PLAINTEXT://:9092", 1)]);
        check("alone", &[("alone", "", 1)]);
    }

    #[test]
    fn comments_and_empty_lines_are_skipped_and_lines_still_counted() {
        check("# c\n\n  ! c\n a=1\r\nb=2", &[("a", "1", 4), ("b", "2", 5)]);
    }

    #[test]
    fn a_backslash_joins_lines_unless_it_is_escaped() {
        check("a=1,\\\n   2,\\\n   3\nb=4", &[("a", "1,2,3", 1), ("b", "4", 4)]);
        check("a=c:\\\\\nb=4", &[("a", "c:\\", 1), ("b", "4", 2)]);
        check("a=1\\", &[("a", "1", 1)]);
    }

    #[test]
    fn escapes_are_read_as_java_reads_them() {
        check("a=\\u00e9\\t\\q", &[("a", "é\tq", 1)]);
        check("a=\\ud83d\\ude00", &[("a", "😀", 1)]);
        check("a=\\\\ud83d\\\\ude00", &[("a", "\\ud83d\\ude00", 1)]);
        check("# C:\\users\na=ö", &[("a", "ö", 2)]);
        for text in ["b=1\na=\\u12", "b=1\na=\\ud83d"] {
            assert_eq!(parse(text).map_err(|(line, _)| line), Err(2), "{text}");
        }
    }

    #[track_caller]
    fn check(text: &str, want: &[(&str, &str, usize)]) {
        let got = parse(text).expect("a readable file");
        let got: Vec<_> = got.iter().map(|p| (p.key.as_str(), p.value.as_str(), p.line)).collect();
        assert_eq!(got, want, "in {text:?}");
    }
}
