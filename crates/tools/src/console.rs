//! A tool's output: results on standard output, errors and warnings on standard error.
//!
//! Names of groups, principals and the like are chosen by clients, so control characters in every line are escaped here. A line feed in a
//! text therefore never ends a line. Only [`Console::bytes`] prints data as it is.
//!
//! With `--json`, standard output gets one JSON document at the end, and lines of text are dropped. A command therefore states both
//! forms of its result, and needs no branch. A table has both already.

#![allow(clippy::print_stdout, reason = "this is where the tools speak")]

use std::io::{self, BufRead, BufWriter, Read, Stderr, Stdout, Write};

use security::escape::Escaped;
use serde_json::Value;

use crate::{
    Failure, refuse,
    table::{self, Cell, Column},
};

/// Standard output behind a buffer, and standard error.
///
/// Results are flushed before an error is written, so that the two stay in order when they go to one terminal.
#[derive(Debug)]
pub(super) struct Console {
    out: BufWriter<Stdout>,
    err: Stderr,
    /// `None` without `--json`.
    json: Option<JsonOutput>,
}

/// The JSON that waits for the end of the command.
#[derive(Debug, Default)]
struct JsonOutput {
    items: Vec<Value>,
    /// It takes the place of the array of `items`.
    document: Option<String>,
}

impl Console {
    pub(super) fn new() -> Console {
        Console { out: BufWriter::new(io::stdout()), err: io::stderr(), json: None }
    }

    pub(super) fn use_json(&mut self) {
        self.json = Some(JsonOutput::default());
    }

    pub(super) fn is_json(&self) -> bool {
        self.json.is_some()
    }

    /// With `--json`, adds an element to the array that is the result.
    pub(super) fn item(&mut self, item: Value) {
        if let Some(json) = &mut self.json {
            json.items.push(item);
        }
    }

    /// With `--json`, sets the whole result. `document` displays as JSON.
    ///
    /// It is printed whatever the exit code is, since that code may be a verdict on the result.
    pub(super) fn document(&mut self, document: &impl ToString) {
        if let Some(json) = &mut self.json {
            json.document = Some(document.to_string());
        }
    }

    /// Ends the output. A command that has failed prints no array, which a script would take for a complete one.
    pub(super) fn finish(&mut self, has_succeeded: bool) -> Result<(), Failure> {
        if let Some(JsonOutput { items, document }) = self.json.as_mut().map(std::mem::take) {
            let array = || has_succeeded.then(|| Value::from(items).to_string());
            if let Some(document) = document.or_else(array) {
                // JSON allows some characters that control a terminal. Their escapes are JSON's too.
                writeln!(self.out, "{}", Escaped(document)).map_err(|err| failed(&err))?;
            }
        }
        self.flush()
    }

    /// Prints a line of the result.
    pub(super) fn line(&mut self, text: &str) -> Result<(), Failure> {
        self.bytes(format!("{}\n", Escaped(text)).as_bytes())
    }

    /// Prints a line for each name or number. In JSON they are the elements of the array.
    pub(super) fn list(
        &mut self,
        items: impl IntoIterator<Item: Into<Cell>>,
    ) -> Result<(), Failure> {
        items.into_iter().map(Into::into).try_for_each(|Cell { text, value }| {
            self.item(value);
            self.line(&text)
        })
    }

    /// Prints a warning or an error that the text form has on standard output. With `--json` it goes to standard error.
    pub(super) fn notice(&mut self, text: &str) -> Result<(), Failure> {
        if self.is_json() {
            self.error(text);
        }
        self.line(text)
    }

    /// Prints a blank line, and then a notice.
    pub(super) fn notice_paragraph(&mut self, text: &str) -> Result<(), Failure> {
        self.line("")?;
        self.notice(text)
    }

    /// Prints a blank line, and then a line.
    pub(super) fn paragraph(&mut self, text: &str) -> Result<(), Failure> {
        self.line("")?;
        self.line(text)
    }

    /// Prints rows under their headings, as [`table::lines`] lays them out. In JSON each row is an element of the array.
    pub(super) fn table(
        &mut self,
        columns: &[Column],
        rows: &[Vec<impl Clone + Into<Cell>>],
    ) -> Result<(), Failure> {
        let cells = rows.iter().map(|row| row.iter().cloned().map(Into::into).collect());
        let rows: Vec<Vec<Cell>> = cells.collect();
        if let Some(json) = &mut self.json {
            json.items.extend(table::objects(columns, &rows));
            return Ok(());
        }
        table::lines(columns, &rows).iter().try_for_each(|line| self.line(line))
    }

    /// Like [`Self::table`], in the layout of [`table::tabbed`].
    pub(super) fn tabbed_table<const N: usize>(
        &mut self,
        headings: [&'static str; N],
        rows: impl IntoIterator<Item = [Cell; N]>,
    ) -> Result<(), Failure> {
        if self.is_json() {
            let rows: Vec<Vec<Cell>> = rows.into_iter().map(Vec::from).collect();
            return self.table(&headings.map(|it| table::fixed(it, 0)), &rows);
        }
        let rows = rows.into_iter().map(|row| row.map(|cell| cell.text));
        table::tabbed(headings, rows).iter().try_for_each(|line| self.tabbed(line))
    }

    /// Prints a blank line, and then a table.
    pub(super) fn table_paragraph(
        &mut self,
        columns: &[Column],
        rows: &[Vec<impl Clone + Into<Cell>>],
    ) -> Result<(), Failure> {
        self.line("")?;
        self.table(columns, rows)
    }

    /// Prints a line that is laid out with tabs.
    pub(super) fn tabbed(&mut self, text: &str) -> Result<(), Failure> {
        let cells = text.split('\t').map(|cell| Escaped(cell).to_string());
        self.bytes((cells.collect::<Vec<_>>().join("\t") + "\n").as_bytes())
    }

    /// Prints the content of records as it is.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.is_json() {
            return Ok(());
        }
        self.out.write_all(bytes).map_err(|err| failed(&err))
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|err| failed(&err))
    }

    /// Reads the reply to a question that was just printed, and returns whether it is `y`.
    pub(super) fn read_yes(&mut self) -> Result<bool, Failure> {
        /// Bytes of the reply that are kept.
        const REPLY_MAX: u64 = 1024;
        self.flush()?;
        let (mut stdin, mut reply) = (io::stdin().lock(), Vec::new());
        // Input that cannot be read confirms nothing.
        let _ = (&mut stdin).take(REPLY_MAX).read_until(b'\n', &mut reply);
        if reply.len() as u64 == REPLY_MAX {
            return refuse("y or n is expected on standard input");
        }
        Ok(reply.trim_ascii().eq_ignore_ascii_case(b"y"))
    }

    /// Prints a line on standard error.
    pub(super) fn error(&mut self, text: &str) {
        // If neither stream can be written to, the failure cannot be reported.
        let _ = self.out.flush();
        let _ = self.err.write_all(format!("{}\n", Escaped(text)).as_bytes());
    }

    /// Prints a blank line on standard error, and then a line.
    pub(super) fn error_paragraph(&mut self, text: &str) {
        self.error("");
        self.error(text);
    }
}

fn failed(err: &io::Error) -> Failure {
    match err.kind() {
        io::ErrorKind::BrokenPipe => Failure::Closed,
        _ => Failure::Refused(format!("cannot write to standard output: {err}")),
    }
}
