//! Tiered storage (KIP-405): segments in a bucket, the index of their metadata, and the rules for copying and deleting them.
//!
//! The crate knows no cluster and no request. The node decides when to copy and to delete, and stores the metadata in
//! `__remote_log_metadata`.
//!
//! Only the libraries behind `bucket` and `index` depend on the feature `stores`, so the node has no conditional code.

pub mod bucket;
pub mod copying;
pub mod deletion;
pub mod history;
pub mod index;
pub mod lineage;
pub mod metadata;
pub mod restoring;
pub mod retention;
pub mod segment;

/// Whether this build has the libraries for buckets and for the index. Without them, neither can be opened.
pub const IS_BUILT: bool = cfg!(feature = "stores");
