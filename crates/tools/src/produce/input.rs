//! Standard input as lines, with the line ends of any system, as Java reads them.

use std::io::{self, BufRead, ErrorKind};

/// The reason why the next line cannot be read.
#[derive(Debug)]
pub(super) enum InputError {
    /// The line is longer than allowed. It has not been read to its end, since it may have none.
    TooLong,
    Io(io::Error),
}

pub(super) struct LineReader<R> {
    bytes: R,
    /// The largest size of a line in bytes, without its end.
    size_max: usize,
    /// The last line ended with CR, so an LF that follows belongs to it. The reader does not wait for that LF, because a person may have
    /// typed the line.
    after_cr: bool,
}

impl<R: BufRead> LineReader<R> {
    pub(super) fn new(bytes: R, size_max: usize) -> LineReader<R> {
        LineReader { bytes, size_max, after_cr: false }
    }

    /// Returns the next line without its end, or `None` at the end of the input.
    pub(super) fn line(&mut self) -> Result<Option<Vec<u8>>, InputError> {
        let mut line: Option<Vec<u8>> = None;
        loop {
            let buffer = match self.bytes.fill_buf() {
                Ok(buffer) => buffer,
                Err(err) if err.kind() == ErrorKind::Interrupted => continue,
                Err(err) => return Err(InputError::Io(err)),
            };
            let Some(first) = buffer.first() else {
                return Ok(line);
            };
            if std::mem::take(&mut self.after_cr) && *first == b'\n' {
                self.bytes.consume(1);
                continue;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let text = &buffer[..end.unwrap_or(buffer.len())];
            let read = line.get_or_insert_default();
            if self.size_max < read.len() + text.len() {
                return Err(InputError::TooLong);
            }
            read.extend_from_slice(text);
            let size = text.len();
            match end {
                Some(end) => {
                    self.after_cr = buffer[end] == b'\r';
                    self.bytes.consume(size + 1);
                    return Ok(line);
                }
                None => self.bytes.consume(size),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// `kafka-console-producer.sh` of Kafka 4.4.0 makes the same records of these lines.
    #[test]
    fn lines_end_with_lf_cr_or_both() {
        let text = "one\rtwo\r\nthree\n\rfive\r\r\nsix";
        for buffer_size in [1, 2, 3, 100] {
            let mut input =
                LineReader::new(BufReader::with_capacity(buffer_size, text.as_bytes()), 5);
            let lines = std::iter::from_fn(|| input.line().expect("text"));
            let lines: Vec<String> =
                lines.map(|line| String::from_utf8(line).expect("text")).collect();
            assert_eq!(lines, ["one", "two", "three", "", "five", "", "six"]);
        }
    }
}
