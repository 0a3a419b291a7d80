//! The ranks of a partition's locks in the broker's [order of locks](storage::lock_order).
//!
//! A thread takes the locks of `Partitions` first, then a partition's lock, and then the locks of its log. It never holds the same lock of
//! two partitions. The ranks from 900 up belong to locks under which a thread calls neither a partition nor a log, so a thread may take
//! them while it holds any other lock.
//!
//! Two locks break that pattern. A move between log directories holds the log's lock against compaction while it takes the partition's
//! lock. The end of a suspension looks up the moves in progress while it holds the partition's lock.

use storage::lock_order::Rank;

/// The partition's lock guards its role. Appends, changes of leadership and moves between log directories hold it while they use the log.
pub(crate) const ROLE: Rank = 50;

/// This lock guards the last refused batch of each producer.
pub(crate) const REFUSED_BATCHES: Rank = 950;

/// This lock guards what a partition knows about the repairs of its log.
pub(crate) const REPAIR_STATE: Rank = 951;

/// This lock guards the requests that wait for one watermark.
pub(crate) const WAITERS: Rank = 952;

/// This lock guards the fetch sessions that listen to a partition.
pub(crate) const READERS: Rank = 953;

/// This lock guards the list of a fetch session's changed partitions. A partition adds itself while it holds [`READERS`].
pub(crate) const CHANGED_PARTITIONS: Rank = 954;
