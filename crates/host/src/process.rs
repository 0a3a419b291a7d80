//! Resources of the process rather than of one node: its log, its file descriptors, its memory and its threads.
//!
//! Only `main.rs` sets these up. A program that embeds a broker keeps its own.

pub mod descriptors;
pub mod log_throttle;
pub mod logging;
pub mod memory;
pub mod paths;
pub mod peak;
pub mod resident;
pub mod systemd;
pub mod version;
pub mod workers;
