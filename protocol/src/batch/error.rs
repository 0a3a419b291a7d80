//! Why bytes are not a record batch, or its records are not records.

use crate::{
    compression::{Compression, DecompressError},
    varint::Malformed,
};

/// Why bytes are not a record batch, or its records are not records.
///
/// What Apache Kafka 4.4.0 was seen to answer a producer is said with each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// Fewer bytes than a header has, or than the header announces. INVALID_RECORD: there is no
    /// whole batch.
    #[error("the batch needs {needed} bytes and has {size}")]
    TooShort { size: usize, needed: usize },
    /// A length below what a header takes. CORRUPT_MESSAGE.
    #[error("the batch length {0} is too small")]
    Length(i32),
    /// Not version 2. INVALID_RECORD for 0 and 1, which are formats no client since 0.11 need send;
    /// CORRUPT_MESSAGE for what never was one.
    #[error("the batch has magic {0}, not 2")]
    Magic(i8),
    /// The stored CRC-32C is not that of the bytes. CORRUPT_MESSAGE.
    #[error("the batch is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Crc { stored: u32, computed: u32 },
    /// A negative base offset, or one so large that the last offset does not fit. INVALID_RECORD.
    #[error("the batch has base offset {0}")]
    BaseOffset(i64),
    /// More records than offsets, or a negative number of either. INVALID_RECORD.
    #[error("the batch has {records} records and last offset delta {last_offset_delta}")]
    Count { records: i32, last_offset_delta: i32 },
    /// Bytes after the batch where exactly one was expected. INVALID_RECORD for another batch.
    #[error("{0} bytes follow the batch")]
    Trailing(usize),
    /// What follows the batch is long enough to tell that it never becomes another. CORRUPT_MESSAGE.
    #[error("{0} bytes that are no batch follow the batch")]
    Garbage(usize),
    /// A codec number nobody has assigned (5 to 7). Kafka trips: UNKNOWN_SERVER_ERROR.
    #[error("unknown compression type id: {0}")]
    Compression(i16),
    /// The compressed records do not decompress. Kafka trips: UNKNOWN_SERVER_ERROR.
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
    /// A record does not follow the format, or their number is not the header's. INVALID_RECORD.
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
