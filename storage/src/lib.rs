//! One log on one disk, in Apache Kafka's own file formats, byte for byte.
//!
//! All calls block, and the crate has no runtime, no Kafka API and no notion of a cluster. The time is an argument, `now`, in milliseconds
//! since the epoch. A clock is read only to measure durations. A [`directory::Directory`] holds partitions, each of which is a
//! [`log::Log`].
//!
//! ```text
//! directory   lock, checkpoints, going offline, group commit       one per log.dirs entry
//!   log       append, read, truncate, flush, retain                one per partition
//!     segment a .log file with its indexes                         one per 1 GiB or 7 days
//!       files a bounded number of open file descriptors
//!         disk the system calls
//! ```

pub mod aborted;
mod batch_walk;
pub mod checkpoint;
pub mod compaction;
pub mod config;
pub mod directory;
pub mod disk;
pub mod epochs;
pub mod error;
mod files;
pub mod index;
pub mod journal;
pub mod lock_order;
pub mod log;
pub mod producers;
pub mod properties;
mod recovery;
pub mod retention;
mod segment;
mod tail_cache;
