//! The replicas of a partition on several brokers.
//!
//! ```text
//! leader     the followers' positions, the high watermark, and proposals for the ISR       pure
//! sender     whether the sender of a Fetch may follow
//! follower   what to fetch next, and where to truncate                                     pure
//! fetchers   which partitions are fetched from which broker
//! fetcher    the task that fetches from one leader
//! requests   its Fetch requests                                                            pure
//! answer     what a Fetch response does to a log
//! starts     checkpoints the log start offsets that a follower reports
//! cache      releases the page cache of followed logs
//! moves      how fast the balancer's moves are copied                                      pure
//! throttle   how fast throttled partitions may be fetched                                  pure
//! ```
//!
//! - A follower's Fetch names its log end offset, which moves the high watermark. A new record wakes the followers' waiting fetches at
//!   once, and their next fetches release the producers that wait with `acks=all`.
//! - The controller decides the ISR. The leader only proposes changes, by AlterPartition.
//! - An ISR below `min.insync.replicas` commits nothing, not even records written with `acks=1`. They become visible when enough
//!   replicas have them.
//! - A follower writes the leader's batches unchanged, so the logs are equal byte for byte. Its Fetch names the leader epoch of its
//!   last record. If the logs have diverged, the response says where, and the follower truncates before it applies anything else. If
//!   that cuts off committed records, a copy stays beside the log.
//! - Every change of a follower's log names the leader epoch of its request. A response from an earlier leader therefore changes
//!   nothing, however late it arrives.
//! - A write that would break an invariant of a log takes its directory offline instead (`Log::fail_invariant`). No peer can cause
//!   that.
//! - Cost follows traffic, not partitions. A fetch session names and reads only partitions that have changed. A partition without
//!   followers has none of this state, and its high watermark is its log end offset.
//!
//! `tests/simulation` checks these rules together.

pub mod answer;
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
