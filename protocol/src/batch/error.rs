//! The errors of parsing a record batch and its records.

use crate::{
    compression::{Compression, DecompressError},
    varint::Malformed,
};

/// The reason why bytes are not a valid record batch.
///
/// Each variant names the error code with which Apache Kafka 4.4.0 was observed to respond to a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// There are fewer bytes than a header takes, or than the header announces. INVALID_RECORD, because there is no complete batch.
    #[error("the batch needs {needed} bytes and has {size}")]
    TooShort { size: usize, needed: usize },
    /// The length field is smaller than a header. CORRUPT_MESSAGE.
    #[error("the batch length {0} is too small")]
    Length(i32),
    /// The magic byte is not 2. INVALID_RECORD for 0 and 1, the formats that no client since 0.11 needs to send, and CORRUPT_MESSAGE for
    /// any other value.
    #[error("the batch has magic {0}, not 2")]
    Magic(i8),
    /// The stored CRC-32C does not match the bytes. CORRUPT_MESSAGE.
    #[error("the batch is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Crc { stored: u32, computed: u32 },
    /// The base offset is negative, or so large that the last offset would overflow. INVALID_RECORD.
    #[error("the batch has base offset {0}")]
    BaseOffset(i64),
    /// There are more records than offsets, or a negative number of either. INVALID_RECORD.
    #[error("the batch has {records} records and last offset delta {last_offset_delta}")]
    Count { records: i32, last_offset_delta: i32 },
    /// Bytes follow the batch where exactly one was expected. INVALID_RECORD if they are another batch.
    #[error("{0} bytes follow the batch")]
    Trailing(usize),
    /// The bytes after the batch are enough to tell that they do not begin another one. CORRUPT_MESSAGE.
    #[error("{0} bytes that are no batch follow the batch")]
    Garbage(usize),
    /// The codec id is unassigned (5 to 7). Apache Kafka fails with UNKNOWN_SERVER_ERROR.
    #[error("unknown compression type id: {0}")]
    Compression(i16),
    /// The compressed records do not decompress. Apache Kafka fails with UNKNOWN_SERVER_ERROR.
    #[error("the records are not valid {0}")]
    Decompress(Compression),
    /// The records decompress to more than `limit` bytes. INVALID_RECORD. Kafka has no such limit.
    #[error("the records decompress to more than {limit} bytes")]
    DecompressedTooLarge { limit: usize },
    /// A record of a compressed batch takes more than `limit` bytes. INVALID_RECORD.
    #[error(
        "a record decompresses to {size} bytes, and the limit is {limit} \
         (max.decompressed.message.bytes, or the limit of schema validation)"
    )]
    RecordTooLarge { size: usize, limit: usize },
    /// A record is malformed, or the number of records differs from the header's count. INVALID_RECORD.
    #[error("{0}")]
    Record(&'static str),
}

impl BatchError {
    pub(crate) fn decompress(codec: Compression, err: DecompressError) -> BatchError {
        match err {
            DecompressError::TooLarge { limit } => BatchError::DecompressedTooLarge { limit },
            DecompressError::Malformed => BatchError::Decompress(codec),
        }
    }
}

impl From<Malformed> for BatchError {
    fn from(_: Malformed) -> BatchError {
        BatchError::Record("a record ends inside an integer")
    }
}
