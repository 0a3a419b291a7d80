//! A tool's output: results on standard output, errors and warnings on standard error.
//!
//! Names of groups, principals and the like are chosen by clients, so control characters in every line are escaped here. A line feed in a
//! text therefore never ends a line. Only [`Console::bytes`] prints data as it is.

#![allow(clippy::print_stdout, reason = "this is where the tools speak")]

use std::io::{self, BufRead, BufWriter, Read, Stderr, Stdout, Write};

use security::escape::Escaped;

use crate::{
    Failure, refuse,
    table::{self, Column},
};

/// Standard output behind a buffer, and standard error.
///
/// Results are flushed before an error is written, so that the two stay in order when they go to one terminal.
#[derive(Debug)]
pub(super) struct Console {
    out: BufWriter<Stdout>,
    err: Stderr,
}

impl Console {
    pub(super) fn new() -> Console {
        Console { out: BufWriter::new(io::stdout()), err: io::stderr() }
    }

    /// Prints a line of the result.
    pub(super) fn line(&mut self, text: &str) -> Result<(), Failure> {
        writeln!(self.out, "{}", Escaped(text)).map_err(|err| failed(&err))
    }

    /// Prints a blank line, and then a line.
    pub(super) fn paragraph(&mut self, text: &str) -> Result<(), Failure> {
        self.line("")?;
        self.line(text)
    }

    /// Prints rows under their headings, as [`table::lines`] lays them out.
    pub(super) fn table(
        &mut self,
        columns: &[Column],
        rows: &[Vec<String>],
    ) -> Result<(), Failure> {
        let lines = table::lines(columns, rows);
        lines.iter().try_for_each(|line| self.line(line))
    }

    /// Prints a blank line, and then a table.
    pub(super) fn table_paragraph(
        &mut self,
        columns: &[Column],
        rows: &[Vec<String>],
    ) -> Result<(), Failure> {
        self.line("")?;
        self.table(columns, rows)
    }

    /// Prints a line that is laid out with tabs.
    pub(super) fn tabbed(&mut self, text: &str) -> Result<(), Failure> {
        let cells = text.split('\t').map(|cell| Escaped(cell).to_string());
        writeln!(self.out, "{}", cells.collect::<Vec<_>>().join("\t")).map_err(|err| failed(&err))
    }

    /// Prints the content of records as it is.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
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
