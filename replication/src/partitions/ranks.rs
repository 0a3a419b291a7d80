//! The order of the locks in [`Partitions`](super::Partitions).
//!
//! The ranks below 50 come before the locks of a partition and of a log. There is one exception: a move between directories keeps its log
//! from compaction while it takes these locks. No holder of one of them may therefore wait for a log's compaction lock.

use storage::lock_order::Rank;

/// Guards the last applied image and the unclaimed logs. Only its holder replaces the table of replicas.
pub(super) const IMAGE_APPLIER: Rank = 10;

/// Is held while the logs of a deleted topic are checked or restored.
pub(super) const LOG_RESTORER: Rank = 15;

/// Guards the newest image whose leaders and configs the partitions have, and is held while they get them.
pub(super) const REPLICA_ROLES: Rank = 20;

/// Guards the registration note, and is held while the note is written.
pub(super) const REGISTRATION_NOTE: Rank = 25;

/// Is held while the high watermarks of one directory are written. A thread holds the lock of only one directory at a time.
pub(super) const HIGH_WATERMARK_CHECKPOINT: Rank = 30;

/// Guards the topics whose directory assignments the controller may not know.
pub(super) const PENDING_ASSIGNMENTS: Rank = 35;

/// Guards the deleted logs and topics. It is never held across a file system call.
pub(super) const DELETED_LOGS: Rank = 40;

/// Guards the logs of moved replicas that have not been taken for confirmation yet.
pub(super) const MOVED_LOGS: Rank = 41;

/// Guards the partition epochs in which logs were synced after their ISR shrank.
pub(super) const SYNCED_EPOCHS: Rank = 42;

/// Guards the queue of the threads that open logs, and their list of directories to sync. No thread holds both.
pub(super) const OPENER_THREADS: Rank = 45;

/// Guards the moves between directories that are under way. A partition that ends its suspension takes it under its own lock.
pub(super) const RELOCATIONS: Rank = 900;

/// Guards the count of bytes that moves between directories have copied. A move takes it while it keeps its log from compaction.
pub(super) const RELOCATION_THROTTLE: Rank = 901;
