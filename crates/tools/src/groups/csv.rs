//! The lines that `--export` writes and `--from-file` reads (pure): fields between commas, as Kafka's tool and
//! spreadsheets write them.
//!
//! A group's id may hold anything, so a field may stand between quotes, in which a quote is written twice.
//!
//! A spreadsheet would run some names as formulas, and a terminal would obey the control characters in others. Such a name is written
//! behind an apostrophe, which marks text in spreadsheets, and with escape sequences. Reading undoes both. All other names are written as
//! Kafka's tool writes them.

use security::escape;

/// A spreadsheet takes a cell that begins so for a formula.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

/// Kafka's tool puts a longer field between quotes without looking at it (UTF-16 units).
const UNQUOTED_MAX: usize = 24;

/// A line without its end: names, and then numbers.
pub(super) fn line(names: &[&str], numbers: &[i64]) -> String {
    let names = names.iter().map(|name| {
        if needs_guard(name) {
            quoted(&format!("'{}", escape::reversibly(name)))
        } else {
            quoted(name)
        }
    });
    let fields: Vec<String> = names.chain(numbers.iter().map(i64::to_string)).collect();
    fields.join(",")
}

/// Is the name unsafe as it is, or could it be taken for a guarded one?
fn needs_guard(name: &str) -> bool {
    name.trim_start_matches(['\'', ' ']).starts_with(FORMULA_STARTS)
        || name.contains(escape::is_special)
        || name.starts_with('\'') && name.contains('\\')
}

fn unguarded(field: String) -> String {
    let name = field.strip_prefix('\'').and_then(escape::unescape);
    name.filter(|name| needs_guard(name)).unwrap_or(field)
}

/// Quotes where Kafka's tool does it. Also where a reader would trim the field, or split a formula off it at a semicolon.
fn quoted(field: &str) -> String {
    let is_plain = |c: char| ',' < c && c != '\\' && !c.is_whitespace();
    let hides_formula = field.contains(';') && field.contains(FORMULA_STARTS);
    if field.encode_utf16().count() <= UNQUOTED_MAX && field.chars().all(is_plain) && !hides_formula
    {
        return field.to_owned();
    }
    format!("\"{}\"", field.replace('"', "\"\""))
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// The line it begins on, counted from 1.
    pub(super) line: usize,
    /// Blanks around a field are left out, unless they stand between quotes.
    pub(super) fields: Vec<String>,
}

/// All rows that are not empty. Spreadsheets of some languages save semicolons or tabs in place of commas.
pub(super) fn rows(text: &str) -> Vec<Row> {
    let separators = [',', ';', '\t'].into_iter();
    let separator = separators.clone().find(|&c| text.contains(c));
    let separator = separator.unwrap_or(',');
    let text = text.replace("\r\n", "\n");
    let mut rows = Vec::new();
    let mut rest = &*text;
    let mut line = 1;
    while !rest.is_empty() {
        let start = rest;
        let mut fields = Vec::new();
        loop {
            let (field, after) = field(rest, separator);
            fields.push(unguarded(field));
            let mut after = after.chars();
            let end = after.next();
            rest = after.as_str();
            if end != Some(separator) {
                break;
            }
        }
        // A spreadsheet writes all its columns.
        while fields.last().is_some_and(String::is_empty) {
            fields.pop();
        }
        if !fields.is_empty() {
            rows.push(Row { line, fields });
        }
        line += start[..start.len() - rest.len()].matches(is_line_end).count();
    }
    rows
}

/// A field, and the text from its end on: from a separator or from the end of a line.
fn field(text: &str, separator: char) -> (String, &str) {
    let is_end = |c| c == separator || is_line_end(c);
    let split = |text: &str| text.find(is_end).unwrap_or(text.len());
    let Some(mut rest) = text.trim_start_matches(' ').strip_prefix('"') else {
        let (field, after) = text.split_at(split(text));
        return (field.trim().to_owned(), after);
    };
    let mut field = String::new();
    while let Some((part, after)) = rest.split_once('"') {
        field.push_str(part);
        rest = after;
        match after.strip_prefix('"') {
            Some(after) => {
                field.push('"');
                rest = after;
            }
            None => break,
        }
    }
    (field, &rest[split(rest)..])
}

fn is_line_end(c: char) -> bool {
    matches!(c, '\r' | '\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is how `kafka-consumer-groups.sh` of Kafka 4.4.0 exports groups of these names.
    #[test]
    fn fields_are_quoted_where_kafka_quotes_them_and_read_back() {
        for (group, written) in [
            ("G1", "G1"),
            ("a-b", "a-b"),
            ("x;y", "x;y"),
            ("[x]", "[x]"),
            ("gründe", "gründe"),
            ("a group", r#""a group""#),
            (" lead", r#"" lead""#),
            ("a,b", r#""a,b""#),
            ("a+b", r#""a+b""#),
            ("a'b", r#""a'b""#),
            (r#"q"x"#, r#""q""x""#),
            (r"q\x", r#""q\x""#),
            (r"q\\x", r#""q\\x""#),
            ("123456789012345678901234", "123456789012345678901234"),
            ("1234567890123456789012345", r#""1234567890123456789012345""#),
        ] {
            let text = line(&[group, "t"], &[0, 5]);
            assert_eq!(text, format!("{written},t,0,5"));
            assert_eq!(read(&text), [format!("1: {group}|t|0|5")], "{text}");
        }
    }

    #[test]
    fn formulas_and_control_characters_are_written_as_text() {
        for (name, written) in [
            ("=1+1", r#""'=1+1""#),
            ("-t", r#""'-t""#),
            (" @x", r#""' @x""#),
            ("'=x", r#""''=x""#),
            ("'x", r#""'x""#),
            ("x;=A1", r#""x;=A1""#),
            ("a\\n\n\x1b", r#""'a\\n\n\u001b""#),
        ] {
            assert_eq!(line(&[name], &[-1]), format!("{written},-1"));
        }
    }

    #[test]
    fn control_characters_as_kafka_exports_them_are_read() {
        assert_eq!(read("\"a\tb\nc\rd\",t"), ["1: a\tb\nc\rd|t"]);
    }

    proptest::proptest! {
        #[test]
        fn every_name_reads_back(name in r#"[an'"=,; \\\r\n\x00\u{a0}\u{feff}-]{0,6}"#) {
            let text = line(&[&name], &[0]);
            assert!(!text.contains(escape::is_special), "{text:?}");
            assert_eq!(read(&text), [format!("1: {name}|0")], "{text:?}");
        }
    }

    #[test]
    fn rows_are_read_as_spreadsheets_and_people_write_them() {
        for (text, second) in [
            ("t,0,5\nt,1,6\n", 2),
            ("t,0,5\r\nt,1,6\r\n", 2),
            ("t,0,5\rt,1,6", 2),
            ("t;0;5\nt;1;6\n", 2),
            ("t\t0\t5\nt\t1\t6\n", 2),
            (" t , 0 , 5 \n\n  \n\"t\",\"1\" ,\"6\"\n", 4),
            ("t,0,5,,\n,,,,\nt,1,6,,\n", 3),
        ] {
            let want = ["1: t|0|5".to_owned(), format!("{second}: t|1|6")];
            assert_eq!(read(text), want, "{text:?}");
        }
    }

    fn read(text: &str) -> Vec<String> {
        let rows = rows(text).into_iter();
        rows.map(|row| format!("{}: {}", row.line, row.fields.join("|"))).collect()
    }
}
