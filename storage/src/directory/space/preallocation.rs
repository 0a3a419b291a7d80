//! The space that XFS has preallocated, which counts as free.
//!
//! XFS allocates blocks beyond the end of a growing segment, up to as many as the segment already has. It reports those blocks as used, but
//! takes them back before it refuses a write. Counting them costs a system call for each segment, so they are counted only when the
//! reported space is not enough.

use std::{io, ops::RangeInclusive, path::Path};

use parking_lot::Mutex;

use super::signed_size;
use crate::disk::{Disk, DiskSpace};

/// Whether `needed_bytes` are free on a file system that has `reported` its space, and that holds the log directories `roots`.
pub fn has_room<'a>(
    disk: &dyn Disk,
    roots: impl IntoIterator<Item = &'a Path>,
    reported: DiskSpace,
    needed_bytes: u64,
) -> bool {
    let missing_bytes = needed_bytes.saturating_sub(reported.usable);
    missing_bytes == 0 || missing_bytes <= count_bytes(disk, roots)
}

/// The last count of a file system's preallocated bytes, for a caller that measures the free space often.
#[derive(Debug, Default)]
pub(super) struct PreallocatedCount(Mutex<Option<u64>>);

impl PreallocatedCount {
    /// Forgets the count, so that it is repeated when it is next needed.
    pub(super) fn expire(&self) {
        *self.0.lock() = None;
    }

    /// Returns the range in which the free bytes lie, for a caller that needs to know whether they are below `low_bytes`.
    ///
    /// XFS preallocates and takes back at any moment, so a count only bounds the free space. `report_again` reads the space after a count.
    pub(super) fn free_bytes<'a>(
        &self,
        disk: &dyn Disk,
        roots: impl IntoIterator<Item = &'a Path>,
        reported: DiskSpace,
        low_bytes: i64,
        report_again: impl FnOnce() -> io::Result<DiskSpace>,
    ) -> io::Result<RangeInclusive<u64>> {
        let before = reported.usable;
        Ok(match &mut *self.0.lock() {
            _ if 2 * low_bytes <= signed_size(before) => before..=before,
            // An old count is good enough to show that the space is still low.
            Some(count) if signed_size(before + *count) < low_bytes => before..=before + *count,
            count => {
                let count = *count.insert(count_bytes(disk, roots));
                let after = report_again()?.usable;
                after.max(before.min(after) + count)..=before.max(after).saturating_add(count)
            }
        })
    }
}

fn count_bytes<'a>(disk: &dyn Disk, roots: impl IntoIterator<Item = &'a Path>) -> u64 {
    roots.into_iter().map(|root| disk.preallocated_bytes(root)).sum()
}
