//! The order in which a thread takes the locks of partitions and logs.
//!
//! | ranks | locks |
//! |---|---|
//! | below 50 | those of the broker's table of partitions, in the crate `replication` |
//! | 50 | the lock of one partition |
//! | 100 to 200 | those of one log |
//! | from 900 | those under which a thread calls neither a partition nor a log, so that it may take them at any time |
//!
//! No thread holds the locks of two partitions, or of two logs, at once. [`COMPACTION`] is the only exception to that and to the order: a
//! move between log directories holds it while it takes the lower ranks. A thread that holds a lower rank must therefore not wait for
//! [`COMPACTION`], unless the log belongs to a deleted topic. No move holds the lock of such a log.
//!
//! A directory's lock of its group commit journal has no rank. It comes between [`FLUSH`] and [`WRITER`].

use super::Rank;

/// Guards the last applied image, and the logs on disk that no replica has opened yet. Only its holder replaces the table of replicas.
pub const IMAGE_APPLIER: Rank = 10;

/// Admits one check or restoration of the logs of a deleted topic at a time.
pub const LOG_RESTORER: Rank = 15;

/// Guards the newest image whose leaders and configs the partitions have, and is held while they get them.
pub const REPLICA_ROLES: Rank = 20;

/// Guards the note from which the next start tells the controller what may be lost, and is held while the note is written.
pub const REGISTRATION_NOTE: Rank = 25;

/// Admits one write of a directory's high watermarks at a time. A thread holds the lock of only one directory at a time.
pub const HIGH_WATERMARK_CHECKPOINT: Rank = 30;

/// Guards the topics whose directory assignments the controller may not know.
pub const PENDING_ASSIGNMENTS: Rank = 35;

/// Guards the deleted logs and topics. It is never held across a file system call.
pub const DELETED_LOGS: Rank = 40;

/// Guards the logs of replicas that were moved to other brokers. They wait there for a task that checks whether each partition's leader has
/// the log's last record.
pub const MOVED_LOGS: Rank = 41;

/// Guards the partition epochs in which logs were synced after their ISR shrank.
pub const SYNCED_EPOCHS: Rank = 42;

/// Guards the queue of the threads that open logs, and their list of directories to sync. No thread holds both.
pub const OPENER_THREADS: Rank = 45;

/// Guards a partition's role. Appends, changes of leadership and moves between log directories hold it while they use the log.
pub const ROLE: Rank = 50;

/// Admits one compaction, repair or move to another directory at a time.
///
/// A thread must not wait for this lock while it holds another lock of a log, and that is asserted. Once the thread has the lock, the check
/// of the order ignores it, because its holder calls back into replication, and a move writes to a second log.
pub(crate) const COMPACTION: Rank = 100;

/// Admits one flush at a time, so that a second flush finds its work done. Truncations and swaps hold it to exclude flushes.
pub(crate) const FLUSH: Rank = 110;

/// Keeps the segments in the log. A thread that removes some holds it until their removal is on the disk.
pub(crate) const REMOVAL: Rank = 120;

/// Guards the active segment, the producer state and all else that an append changes.
pub(crate) const WRITER: Rank = 130;

/// Admits one replacement of `leader-epoch-checkpoint` at a time.
pub(crate) const EPOCH_FILE: Rank = 140;

/// Guards the list of the copies of truncated records.
pub(crate) const KEPT_COPIES: Rank = 150;

/// Admits one change of the compaction marks at a time, until their file is replaced.
pub(crate) const MARKS_FILE: Rank = 160;

/// Guards the compaction marks in memory.
pub(crate) const MARKS: Rank = 170;

/// Guards the transactions from which readers compute the last stable offset.
pub const TRANSACTIONS: Rank = 180;

/// Guards the offsets, segments and leader epochs that readers see.
pub(crate) const VIEW: Rank = 190;

/// Guards the pointer to a log's settings.
pub const SETTINGS: Rank = 200;

/// Guards the moves between directories that are under way. A partition takes it while it holds [`ROLE`], when it resumes after its disk
/// has hung.
pub const RELOCATIONS: Rank = 900;

/// Guards the count of bytes that moves between directories have copied. A move takes it while it keeps its log from compaction.
pub const RELOCATION_THROTTLE: Rank = 901;

/// Guards the last refused batch of each producer.
pub const REFUSED_BATCHES: Rank = 950;

/// Guards what a partition knows about the repairs of its log.
pub const REPAIR_STATE: Rank = 951;

/// Guards the requests that wait for one watermark.
pub const WAITERS: Rank = 952;

/// Guards the fetch sessions that listen to a partition.
pub const READERS: Rank = 953;

/// Guards the list of a fetch session's changed partitions. A partition adds itself while it holds [`READERS`].
pub const CHANGED_PARTITIONS: Rank = 954;
