//! The locks of a log, in the order in which a thread takes them. See [`crate::lock_order`].
//!
//! The locks of replication have ranks below 100, so they come first, and no thread holds locks of two logs at once. [`COMPACTION`] is the
//! exception to both rules.
//!
//! The directory's lock of the group commit journal has no rank. It comes between [`FLUSH`] and [`WRITER`].

use crate::lock_order::Rank;

/// Admits one compaction, repair or move to another directory at a time.
///
/// A thread must not wait for this lock while it holds another lock of a log, and that is asserted. The lock does not count as held
/// afterwards, because its holder calls back into replication, and a move writes to a second log.
pub(super) const COMPACTION: Rank = 100;

/// Admits one flush at a time, so that a second flush finds its work done. Truncations and swaps hold it to exclude flushes.
pub(super) const FLUSH: Rank = 110;

/// Keeps the segments in the log. A thread that removes some holds it until their removal is on the disk.
pub(super) const REMOVAL: Rank = 120;

/// Guards the active segment, the producer state and all else that an append changes.
pub(super) const WRITER: Rank = 130;

/// Admits one replacement of `leader-epoch-checkpoint` at a time.
pub(super) const EPOCH_FILE: Rank = 140;

/// Guards the list of the copies of truncated records.
pub(super) const KEPT_COPIES: Rank = 150;

/// Admits one change of the compaction marks at a time, until their file is replaced.
pub(super) const MARKS_FILE: Rank = 160;

/// Guards the compaction marks in memory.
pub(super) const MARKS: Rank = 170;

/// Guards the transactions from which readers compute the last stable offset.
pub(super) const TRANSACTIONS: Rank = 180;

/// Guards the offsets, segments and leader epochs that readers see.
pub(super) const VIEW: Rank = 190;

/// Guards the pointer to the configuration.
pub(super) const CONFIG: Rank = 200;
