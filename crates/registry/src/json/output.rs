//! The JSON text of a binary payload.
//!
//! It repeats the schema's names, so a few bytes of payload can stand for any amount of text.

use std::io::{self, Write};

use crate::source::{InvalidInput, Result};

/// The text may have this many bytes, and [`SIZE_PER_BYTE`] more for each byte of the payload.
const SIZE_MIN: usize = 4 << 20;
const SIZE_PER_BYTE: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonStyle {
    /// The style of the format's specification.
    Standard,
    /// The standard style, but Avro's decimals and UUIDs are decoded, because other programs can do nothing with their bytes.
    Exported,
    /// A style for people: Avro's logical types are decoded, and Protobuf's fields are shown even if they have their default values.
    Readable,
}

/// A buffer for JSON text. A write fails if the text would outgrow the limit for its payload.
pub(crate) struct BoundedText {
    bytes: Vec<u8>,
    size_max: usize,
}

impl BoundedText {
    pub(crate) fn of(payload: &[u8]) -> Self {
        Self { bytes: Vec::new(), size_max: SIZE_MIN + SIZE_PER_BYTE * payload.len() }
    }

    pub(crate) fn finish(self) -> Result<String> {
        String::from_utf8(self.bytes).map_err(InvalidInput::new)
    }
}

impl Write for BoundedText {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        if self.size_max < self.bytes.len() + piece.len() {
            let reason = format!("the JSON has more than {} bytes", self.size_max);
            return Err(io::Error::other(reason));
        }
        self.bytes.write(piece)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
