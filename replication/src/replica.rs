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
//! - A follower's Fetch carries its log end offset, which moves the high watermark. An append wakes the followers' waiting fetches at once,
//!   and their next fetches release the producers that wait with `acks=all`.
//! - The controller decides the ISR. The leader only proposes changes, by AlterPartition.
//! - While the ISR is smaller than `min.insync.replicas`, the high watermark stands still, even for records written with `acks=1`. Those
//!   become visible when enough replicas have them.
//! - A follower writes the leader's batches unchanged, so the logs are equal byte for byte. Its Fetch carries the leader epoch of its last
//!   record. If the logs have diverged, the response says where, and the follower truncates before it applies anything else. If that
//!   removes committed records, a copy of them stays beside the log.
//! - Every change to a follower's log is checked against the leader epoch of the request that caused it. A response from an earlier leader
//!   therefore changes nothing, however late it arrives.
//! - A write that would break an invariant of a log takes the log directory offline instead (`Log::fail_invariant`). No other broker can
//!   cause such a write.
//! - Cost grows with traffic, not with the number of partitions. A fetch session lists and reads only the partitions that have changed. A
//!   partition without followers has none of this state, and its high watermark is its log end offset.
//!
//! `tests/simulation` checks these rules together.

pub mod answer; // A released name.
mod cache_releaser;
mod fetcher;
pub mod fetchers;
pub mod follower;
mod full_disk;
pub mod leader;
mod move_budget;
mod requests;
pub mod sender;
mod start_offsets;

pub use cluster::throttle;
