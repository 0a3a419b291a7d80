//! The controller: it decides every change of the cluster's metadata, and replicates it by Raft.
//!
//! ```text
//! request -> decide: image in, records out (pure)             decisions, called by active
//!         -> commit the batch on a majority of the voters     quorum
//!         -> append it to the metadata log, replay it into
//!            the next image, and publish that                 metadata
//!         -> response
//! ```

pub mod active;
mod blocking;
pub mod decisions;
pub mod error;
pub mod metadata;
pub mod quorum;
mod wait;

#[cfg(test)]
#[path = "../../../storage/tests/storage/faulty.rs"]
#[allow(dead_code, reason = "a part of it is used here")]
mod faulty;

#[cfg(test)]
mod common {
    /// The modification time of the files on a faulty disk.
    pub(crate) const NOW: i64 = 0;
}
