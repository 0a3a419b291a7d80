//! A tool's output: results on standard output, errors and warnings on standard error.
//!
//! Names of groups, principals and the like are chosen by clients, so control characters in every line are escaped here. A line feed in a
//! text therefore never ends a line. Only [`ToolConsole::bytes`] prints data as it is.
//!
//! With `--json`, standard output gets one JSON document at the end, and lines of text are dropped. A command therefore states both
//! forms of its result, and needs no branch. A table has both already.

#![allow(clippy::print_stdout, reason = "this is where the tools speak")]

mod progress;

use std::io::{self, BufRead, BufWriter, IsTerminal, Read, Stderr, Stdout, Write};

use indicatif::WeakProgressBar;
use security::escape::Escaped;
use serde_json::Value;

pub(crate) use self::progress::ProgressLine;
use crate::{
    ToolError, ToolResult, refuse,
    table::{self, TableCell, TableColumn},
};

/// The capacity of a pipe, so that one write fills it.
const OUT_BUFFER_SIZE: usize = 64 << 10;

/// Standard output behind a buffer, and standard error.
///
/// Results are flushed before an error is written, so that the two stay in order when they go to one terminal.
pub(super) struct ToolConsole {
    out: BufWriter<Stdout>,
    err: Stderr,
    /// The pending JSON, or `None` without `--json`.
    json: Option<JsonOutput>,
    /// The line of progress, which must make way for other text on the terminal.
    progress: WeakProgressBar,
    /// The line of [`Self::show_activity`].
    activity: Option<ProgressLine>,
    is_out_terminal: bool,
    /// Standard output is data for a program, so notices go to standard error.
    is_data_only: bool,
}

/// The JSON that waits for the end of the command.
#[derive(Debug, Default)]
struct JsonOutput {
    items: Vec<Value>,
    /// A whole result, which is printed in place of the array of `items`.
    document: Option<String>,
}

impl ToolConsole {
    pub(super) fn new() -> ToolConsole {
        ToolConsole {
            out: BufWriter::with_capacity(OUT_BUFFER_SIZE, io::stdout()),
            err: io::stderr(),
            json: None,
            progress: WeakProgressBar::new(),
            activity: None,
            is_data_only: false,
            is_out_terminal: io::stdout().is_terminal(),
        }
    }

    pub(super) fn use_json(&mut self) {
        self.json = Some(JsonOutput::default());
        self.print_only_data();
    }

    /// Sends all later notices to standard error.
    pub(super) fn print_only_data(&mut self) {
        self.is_data_only = true;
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
    /// The result is printed whatever the exit code is, since that code may be a verdict on the result.
    pub(super) fn document(&mut self, document: &impl ToString) {
        if let Some(json) = &mut self.json {
            json.document = Some(document.to_string());
        }
    }

    /// Ends the output. A command that has failed prints no array, which a script would take for a complete one.
    pub(super) fn finish(&mut self, has_succeeded: bool) -> ToolResult {
        self.end_progress();
        if let Some(JsonOutput { items, document }) = self.json.as_mut().map(std::mem::take) {
            let array = || has_succeeded.then(|| Value::from(items).to_string());
            if let Some(document) = document.or_else(array) {
                // JSON allows some characters that control a terminal. They are escaped here, in a form that is valid JSON too.
                writeln!(self.out, "{}", Escaped(document)).map_err(|err| write_error(&err))?;
            }
        }
        self.flush()
    }

    /// Prints a line of the result.
    pub(super) fn line(&mut self, text: &str) -> ToolResult {
        self.bytes(format!("{}\n", Escaped(text)).as_bytes())
    }

    /// Prints a line for each name or number. In JSON they are the elements of the array.
    pub(super) fn list(&mut self, items: impl IntoIterator<Item: Into<TableCell>>) -> ToolResult {
        items.into_iter().map(Into::into).try_for_each(|TableCell { text, value }| {
            self.item(value);
            self.line(&text)
        })
    }

    /// Prints a warning or an error that Kafka's tool has on standard output. See [`Self::print_only_data`] for the exception.
    pub(super) fn notice(&mut self, text: &str) -> ToolResult {
        if !self.is_data_only {
            return self.line(text);
        }
        self.error(text);
        Ok(())
    }

    /// Prints a notice, on standard output after a blank line.
    pub(super) fn notice_paragraph(&mut self, text: &str) -> ToolResult {
        if self.is_data_only { self.notice(text) } else { self.paragraph(text) }
    }

    /// Prints a blank line, and then a line.
    pub(super) fn paragraph(&mut self, text: &str) -> ToolResult {
        self.line("")?;
        self.line(text)
    }

    /// Prints rows under their headings, as [`table::lines`] lays them out. In JSON each row is an element of the array.
    pub(super) fn table(
        &mut self,
        columns: &[TableColumn],
        rows: &[Vec<impl Clone + Into<TableCell>>],
    ) -> ToolResult {
        let cells = rows.iter().map(|row| row.iter().cloned().map(Into::into).collect());
        let rows: Vec<Vec<TableCell>> = cells.collect();
        if let Some(json) = &mut self.json {
            json.items.extend(table::objects(columns, &rows));
            return Ok(());
        }
        table::lines(columns, &rows).iter().try_for_each(|line| self.line(line))
    }

    /// Works like [`Self::table`], in the layout of [`table::tabbed`].
    pub(super) fn tabbed_table<const N: usize>(
        &mut self,
        headings: [&'static str; N],
        rows: impl IntoIterator<Item = [TableCell; N]>,
    ) -> ToolResult {
        if self.is_json() {
            let rows: Vec<Vec<TableCell>> = rows.into_iter().map(Vec::from).collect();
            return self.table(&headings.map(|it| table::fixed(it, 0)), &rows);
        }
        let rows = rows.into_iter().map(|row| row.map(|cell| cell.text));
        table::tabbed(headings, rows).iter().try_for_each(|line| self.tabbed(line))
    }

    /// Prints a blank line, and then a table.
    pub(super) fn table_paragraph(
        &mut self,
        columns: &[TableColumn],
        rows: &[Vec<impl Clone + Into<TableCell>>],
    ) -> ToolResult {
        self.line("")?;
        self.table(columns, rows)
    }

    /// Prints a line that is laid out with tabs.
    pub(super) fn tabbed(&mut self, text: &str) -> ToolResult {
        let cells = text.split('\t').map(|cell| Escaped(cell).to_string());
        self.bytes((cells.collect::<Vec<_>>().join("\t") + "\n").as_bytes())
    }

    /// Prints the content of records as it is.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> ToolResult {
        if self.is_json() {
            return Ok(());
        }
        if !self.is_out_terminal {
            // The reader may be a pager, which now needs the terminal.
            self.activity = None;
        }
        let written = match self.is_out_terminal.then(|| self.progress.upgrade()).flatten() {
            Some(bar) => bar.suspend(|| self.out.write_all(bytes).and_then(|()| self.out.flush())),
            None => self.out.write_all(bytes),
        };
        written.map_err(|err| write_error(&err))
    }

    pub(super) fn flush(&mut self) -> ToolResult {
        self.out.flush().map_err(|err| write_error(&err))
    }

    /// Shows the progress of slow work at a terminal, as in `Deleting topics: 200 of 1000 (3s)`. It replaces the previous progress.
    pub(super) fn progress(&mut self, action: &str, total: Option<u64>) -> ProgressLine {
        self.end_progress();
        // Results that wait in the buffer would be printed into the line. A failure shows again at the next write.
        let _ = self.out.flush();
        let line = ProgressLine::new(action, total);
        self.progress = line.downgrade();
        line
    }

    /// Shows at a terminal that a slow command still runs, until the command has a [`Self::progress`] of its own.
    pub(super) fn show_activity(&mut self) {
        self.activity = Some(self.progress("Working", None));
    }

    pub(super) fn end_progress(&mut self) {
        self.activity = None;
        if let Some(bar) = std::mem::take(&mut self.progress).upgrade() {
            bar.finish_and_clear();
        }
    }

    /// Whether a person sees standard error and can reply to a question.
    pub(super) fn is_interactive(&self) -> bool {
        io::stdin().is_terminal() && self.err.is_terminal()
    }

    /// Puts a question to the person at the terminal, and fails unless the reply is `y`. A script cannot reply, so it goes on.
    ///
    /// The person may take longer than the client's deadline, so the caller continues with `Client::begin_operation`.
    pub(super) fn confirm(&mut self, question: &str) -> ToolResult {
        if !self.is_interactive() {
            return Ok(());
        }
        self.end_progress();
        self.error(&format!("{question} (y/n)"));
        if self.read_yes()? { Ok(()) } else { refuse("Nothing has been changed.") }
    }

    /// Reads the reply to a question that was just printed, and returns whether it is `y`.
    pub(super) fn read_yes(&mut self) -> ToolResult<bool> {
        /// The largest number of bytes that are read of the reply.
        const REPLY_MAX: u64 = 1024;
        self.end_progress();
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
        let mut write = || self.err.write_all(format!("{}\n", Escaped(text)).as_bytes());
        let _ = match self.progress.upgrade() {
            Some(bar) => bar.suspend(write),
            None => write(),
        };
    }

    /// Prints a blank line on standard error, and then a line.
    pub(super) fn error_paragraph(&mut self, text: &str) {
        self.error("");
        self.error(text);
    }
}

fn write_error(err: &io::Error) -> ToolError {
    match err.kind() {
        io::ErrorKind::BrokenPipe => ToolError::OutputClosed,
        _ => ToolError::Refused(format!("cannot write to standard output: {err}")),
    }
}
