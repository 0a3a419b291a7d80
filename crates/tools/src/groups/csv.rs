//! The lines that `--export` writes and `--from-file` reads (pure): fields between commas, as Kafka's tool and
//! spreadsheets write them.
//!
//! A group's id may hold anything, so a field may stand between quotes, in which a quote is written twice.
//!
//! A spreadsheet would run some names as formulas, and a terminal would obey the control characters in others. Such a name is written after
//! an apostrophe, which marks text in spreadsheets, and with escape sequences. Reading undoes both. All other names are written as Kafka's
//! tool writes them.

use csv::ReaderBuilder;
use security::escape;

/// A spreadsheet takes a cell for a formula if it begins with one of these characters.
const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];

/// Kafka's tool quotes every field that has more UTF-16 units than this.
const UNQUOTED_MAX: usize = 24;

/// Formats a row of names followed by numbers, without a line end.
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

/// Whether a name needs the apostrophe: it is unsafe as it is, or could be taken for a name that has got one.
fn needs_guard(name: &str) -> bool {
    name.trim_start_matches(['\'', ' ']).starts_with(FORMULA_STARTS)
        || name.contains(escape::is_special)
        || name.starts_with('\'') && name.contains('\\')
}

fn unguarded(field: String) -> String {
    let name = field.strip_prefix('\'').and_then(escape::unescape);
    name.filter(|name| needs_guard(name)).unwrap_or(field)
}

/// Puts a field between quotes where Kafka's tool does, and also where a reader would trim it or split a formula off it at a semicolon.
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
pub(super) struct CsvRow {
    /// The line on which the row begins, counted from 1.
    pub(super) line: usize,
    /// The fields without the blanks around them. Only a quoted first field keeps its blanks, because it may be a group id.
    pub(super) fields: Vec<String>,
}

/// Returns all rows that are not empty. Spreadsheets of some languages save semicolons or tabs in place of commas.
pub(super) fn rows(text: &str) -> Vec<CsvRow> {
    let separator = b",;\t".iter().find(|it| text.as_bytes().contains(it));
    let text = text.replace("\r\n", "\n");
    let mut reader = ReaderBuilder::new()
        .delimiter(*separator.unwrap_or(&b','))
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut rows = Vec::new();
    let (mut line, mut counted) = (1, 0);
    // Valid text in memory causes no errors.
    for record in reader.records().flatten() {
        // Lines are counted here, because the `csv` crate's position lies before empty lines, and its count ignores a lone CR.
        let position = record.position().and_then(|it| usize::try_from(it.byte()).ok());
        let rest = text[position.unwrap_or(counted)..].trim_start_matches(is_line_end);
        let start = text.len() - rest.len();
        line += text[counted..start].matches(is_line_end).count();
        counted = start;
        let field = |(column, field): (usize, &str)| {
            let is_exact = column == 0 && rest.starts_with('"');
            unguarded(if is_exact { field } else { field.trim().trim_matches('"') }.to_owned())
        };
        let mut fields: Vec<String> = record.iter().enumerate().map(field).collect();
        // Empty fields at the end are dropped, because a spreadsheet also writes its empty columns.
        while fields.pop_if(|it| it.is_empty()).is_some() {}
        if !fields.is_empty() {
            rows.push(CsvRow { line, fields });
        }
    }
    rows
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
