//! Replication of a partition between its leader and its followers.
//!
//! ```text
//! leader           the followers' positions, the high watermark, and proposals for the ISR       pure
//! sender           checks that the sender of a Fetch is a replica
//! follower         the follower's side of a fetch session, and the rules for truncation          pure
//! fetchers         assigns each followed partition to a fetcher
//! fetcher          the task that fetches from one leader, and applies the responses to the logs
//! requests         builds a fetcher's requests                                                   pure
//! start_offsets    checkpoints the log start offsets that a follower reports
//! cache_releaser   drops followed logs from the page cache
//! full_disk        slows down the partitions whose records do not fit on the disk                pure
//! move_budget      limits the rate of the balancer's moves                                       pure
//! throttle         limits the rate of throttled replicas                                         pure
//! ```
//!
//! `docs/internals/replication.md` explains the protocol, and why it is safe. `tests/simulation` checks its rules together.
//!
//! A write that would break an invariant of a log takes the log directory offline instead (`Log::fail_invariant`). No other broker can
//! cause such a write.

mod cache_releaser;
mod fetcher;
pub mod fetchers;
pub mod follower;
mod full_disk;
pub mod leader;
mod move_budget;
mod requests;
pub mod response;
pub mod sender;
mod start_offsets;

pub use cluster::throttle;
