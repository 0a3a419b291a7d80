//! Standard input as lines, with the line ends of any system, as Java reads them.
//!
//! A thread of its own reads the lines, and hands them over in blocks. A block ends where a read could wait, so no line is held back.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, ErrorKind, IsTerminal, Read, Write},
    os::fd::AsFd,
};

use encoding_rs_io::DecodeReaderBytesBuilder;
use memchr::memchr2;
use tokio::sync::mpsc;

/// The size of one read. A block has at most that, and the part of its first line that earlier reads have brought.
const READ_SIZE: usize = 256 << 10;

/// The blocks of the input. After an error there are no more.
pub(super) type LineBlocks = mpsc::Receiver<Result<LineBlock, String>>;

#[derive(Debug, Default)]
pub(super) struct LineBlock {
    /// The number of lines before the block.
    skipped: u64,
    /// The lines, without their line ends.
    text: Vec<u8>,
    /// The position in `text` at which each line ends.
    ends: Vec<usize>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum InputEncoding {
    Bytes,
    /// The input is UTF-8, or UTF-16 with a byte order mark.
    Unicode,
}

/// The reason why the next line cannot be read.
#[derive(Debug)]
enum InputError {
    /// The line is longer than allowed. It has not been read to its end, since it may have none.
    TooLong,
    Io(io::Error),
}

struct LineReader<R> {
    bytes: BufReader<R>,
    /// The largest size of a line in bytes, without its end.
    size_max: usize,
    /// The last line ended with CR, so an LF that follows belongs to it. The reader does not wait for that LF, because a person may have
    /// typed the line.
    after_cr: bool,
}

/// Reads lines of up to `size_max` bytes until the end of standard input, with a prompt if it is a terminal.
pub(super) fn read_blocks(encoding: InputEncoding, size_max: usize) -> LineBlocks {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let stdin = io::stdin().lock();
        let is_person = stdin.is_terminal();
        let bytes: Box<dyn Read> = match encoding {
            InputEncoding::Bytes => Box::new(stdin),
            InputEncoding::Unicode => {
                Box::new(DecodeReaderBytesBuilder::new().utf8_passthru(true).build(stdin))
            }
        };
        let mut input = LineReader::new(BufReader::with_capacity(READ_SIZE, bytes), size_max);
        let mut count = 0;
        loop {
            if is_person {
                // A failure to show the prompt is harmless.
                let _ = io::stdout().write_all(b">").and_then(|()| io::stdout().flush());
            }
            let mut block = LineBlock { skipped: count, ..LineBlock::default() };
            let filled = input.fill(&mut block);
            count += block.ends.len() as u64;
            if !block.ends.is_empty() && sender.blocking_send(Ok(block)).is_err() {
                return;
            }
            let why = match filled {
                Ok(true) => continue,
                Ok(false) => return,
                Err(InputError::TooLong) => format!(
                    "Record too large: line {} has more than {size_max} bytes (max.request.size). The rest of the input was not read.",
                    count + 1
                ),
                Err(InputError::Io(err)) => format!("cannot read standard input: {err}"),
            };
            return drop(sender.blocking_send(Err(why)));
        }
    });
    receiver
}

/// Returns standard input if it is a regular file, which can be read twice. The two share their position.
pub(super) fn regular_file() -> Option<File> {
    let file = File::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    file.metadata().ok()?.is_file().then_some(file)
}

impl LineBlock {
    /// Returns the lines with their numbers, which count from 1.
    pub(super) fn lines(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut start = 0;
        let lines =
            self.ends.iter().map(move |end| &self.text[std::mem::replace(&mut start, *end)..*end]);
        (self.skipped + 1..).zip(lines)
    }
}

impl<R: Read> LineReader<R> {
    fn new(bytes: BufReader<R>, size_max: usize) -> LineReader<R> {
        LineReader { bytes, size_max, after_cr: false }
    }

    /// Adds the next line, and all that have been read with it. Returns false at the end of the input.
    fn fill(&mut self, block: &mut LineBlock) -> Result<bool, InputError> {
        while self.append_line(&mut block.text)? {
            block.ends.push(block.text.len());
            let rest = self.bytes.buffer();
            let rest = if self.after_cr { rest.trim_prefix(b"\n") } else { rest };
            if memchr2(b'\r', b'\n', rest).is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Appends the next line without its end. Returns false at the end of the input.
    fn append_line(&mut self, text: &mut Vec<u8>) -> Result<bool, InputError> {
        let start = text.len();
        loop {
            let buffer = match self.bytes.fill_buf() {
                Ok(buffer) => buffer,
                Err(err) if err.kind() == ErrorKind::Interrupted => continue,
                Err(err) => return Err(InputError::Io(err)),
            };
            let Some(first) = buffer.first() else {
                return Ok(start < text.len());
            };
            if std::mem::take(&mut self.after_cr) && *first == b'\n' {
                self.bytes.consume(1);
                continue;
            }
            let end = memchr2(b'\r', b'\n', buffer);
            let size = end.unwrap_or(buffer.len());
            if self.size_max < text.len() - start + size {
                return Err(InputError::TooLong);
            }
            text.extend_from_slice(&buffer[..size]);
            self.after_cr = end.is_some_and(|end| buffer[end] == b'\r');
            self.bytes.consume(size + usize::from(end.is_some()));
            if end.is_some() {
                return Ok(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `kafka-console-producer.sh` of Kafka 4.4.0 makes the same records of these lines.
    #[test]
    fn lines_end_with_lf_cr_or_both() {
        let text = "one\rtwo\r\nthree\n\rfive\r\r\nsix";
        for buffer_size in [1, 2, 3, 100] {
            let mut input =
                LineReader::new(BufReader::with_capacity(buffer_size, text.as_bytes()), 5);
            let mut block = LineBlock::default();
            while input.fill(&mut block).expect("text") {}
            let lines =
                Vec::from_iter(block.lines().map(|(_, line)| String::from_utf8_lossy(line)));
            assert_eq!(lines, ["one", "two", "three", "", "five", "", "six"]);
        }
    }
}
