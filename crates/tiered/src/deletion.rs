//! When a copy that has not finished may be deleted (pure).
//!
//! The metadata does not show that a copy has failed. Its COPY_SEGMENT_FINISHED may be committed later, and replicas then delete their
//! local segments. Or the metadata is a backup, and the copy has finished in the cluster that the backup is from. Only the process that
//! makes a copy knows of its failure, and records it by DELETE_SEGMENT_STARTED.
//!
//! Any other unfinished copy is deleted when the log start offset has passed it, or when both of these hold:
//!
//! - Finished copies have all its records. A late COPY_SEGMENT_FINISHED is then harmless.
//! - The bucket lacks its manifest, which is written last. No cluster has finished it then.

#[cfg(test)]
mod model;

use crate::{
    lineage::Lineage,
    segment::{Segment, State},
};

/// The leader's verdict on a segment whose copy or deletion has not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    Delete,
    DeleteUnlessItHasManifest,
}

/// `copied_end` is the end of the chain of finished copies that begins at the segment's start, or at `start_offset` if that is later.
pub fn of_unfinished(
    segment: &Segment,
    lineage: &Lineage,
    start_offset: i64,
    copied_end: i64,
) -> Verdict {
    match segment.state {
        State::DeleteStarted => Verdict::Delete,
        // A leader that has not heard of its successor must leave that one's copies alone.
        State::CopyStarted if lineage.is_before(segment) => Verdict::Keep,
        State::CopyStarted if segment.end_offset < start_offset => Verdict::Delete,
        State::CopyStarted if segment.end_offset < copied_end => Verdict::DeleteUnlessItHasManifest,
        _ => Verdict::Keep,
    }
}
