//! The rules for deleting a copy that has not finished (pure).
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
    segment::{RemoteSegment, SegmentState},
};

/// The leader's verdict on a segment whose copy or deletion has not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionVerdict {
    Keep,
    Delete,
    DeleteUnlessItHasManifest,
}

/// Decides whether to delete the segment. `copied_end` is the end of the chain of finished copies that begins at the segment's start, or at
/// `start_offset` if that is later.
pub fn of_unfinished(
    segment: &RemoteSegment,
    lineage: &Lineage,
    start_offset: i64,
    copied_end: i64,
) -> DeletionVerdict {
    match segment.state {
        SegmentState::DeleteStarted => DeletionVerdict::Delete,
        // A leader that has not heard of its successor must leave the successor's copies alone.
        SegmentState::CopyStarted if lineage.is_before(segment) => DeletionVerdict::Keep,
        SegmentState::CopyStarted if segment.end_offset < start_offset => DeletionVerdict::Delete,
        SegmentState::CopyStarted if segment.end_offset < copied_end => {
            DeletionVerdict::DeleteUnlessItHasManifest
        }
        _ => DeletionVerdict::Keep,
    }
}
