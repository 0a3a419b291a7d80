//! Log compaction, which keeps the newest record of each key. The entry point is [`crate::log::Log::compact`].
//!
//! ```text
//! plan          the range to compact, and the segments to merge             pure
//! offsets       the newest offset of each key, in bounded memory
//! transactions  the aborted batches, and the markers that are still needed  pure
//! filter        the records that stay in a batch                            pure
//! batch_reader  a segment's batches, read in chunks
//! ```
//!
//! A compaction makes two passes. The first reads the records since the last compaction, and notes the newest offset of each key. The
//! second copies the log up to the same offset, without the outdated records. A copy has the suffix `.cleaned` while it is written, and
//! `.swap` once it is complete and synced. From then on it replaces the old segments, even after a crash. A reader that has already found
//! an old segment keeps reading it.
//!
//! Besides the newest records, a compaction keeps the following:
//!
//! - A batch keeps its first and last offset, however few records are left in it.
//! - A tombstone stays for `delete.retention.ms` after the compaction that found it to be the newest record of its key. The batch stores
//!   that time as in Kafka: attribute bit 6 is set, and the delete horizon replaces the base timestamp.
//! - A transaction marker stays until no record of its transaction is left, and then for `delete.retention.ms`.
//! - The last batch of each producer stays, without records if necessary, so that the producer's sequence is not forgotten.
//! - The last batch of the compacted range stays, so that its last offset is not forgotten.

pub(crate) mod batch_reader;
pub(crate) mod filter;
pub(crate) mod offsets;
pub(crate) mod plan;
pub(crate) mod transactions;

pub use plan::DirtyRange;

/// The memory limits of a compaction.
#[derive(Debug, Clone, Copy)]
pub struct CompactionSettings {
    /// The size of the table that holds the newest offset of each key.
    pub map_bytes: u64,
    pub map_load_factor: f64,
    /// The size of the read buffer, and also of the write buffer. A larger batch takes the memory that it needs.
    pub buffer_bytes: usize,
    /// A batch whose records decompress to more bytes is not held in memory, but decompressed again each time it is read.
    pub decompressed_max: usize,
}

/// Throttles a compaction, and decides whether it continues. It is called at least once for each buffer, with the number of bytes read or
/// written since the last call, and it may sleep.
pub type PaceCallback<'a> = &'a mut dyn FnMut(usize) -> PaceDecision;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PaceDecision {
    Continue,
    Stop,
}

/// The result of a compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CompactionStats {
    /// The offset at which the next compaction begins. `None` if this one was stopped, or if the log has changed meanwhile.
    pub cleaned: Option<i64>,
    pub(crate) map_bytes_read: u64,
    /// The share of the key table that was used.
    pub map_utilization: f64,
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub records_read: u64,
    pub records_written: u64,
    /// The number of records without a key, which a compacted log must not have.
    pub records_without_key: u64,
}
