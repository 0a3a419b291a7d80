//! Which part of a segment's file has come from the disk since somebody looked at its batches.
//!
//! What this process has written is in the page cache as it was written. What was there before, or had to be read again,
//! may be damaged. It is looked at once, when it is first sent.

use std::{ops::Range, sync::Mutex};

use crate::mutex::lock;

/// A range of positions. What is read from its start on makes it smaller, as consumers do that read a log once.
#[derive(Debug)]
pub(crate) struct Unseen(Mutex<Range<u64>>);

impl Unseen {
    /// All that is in a file when it is opened.
    pub(super) fn of_size(size: u64) -> Unseen {
        Unseen(Mutex::new(0..size))
    }

    pub(crate) fn touches(&self, range: &Range<u64>) -> bool {
        let unseen = lock(&self.0);
        !unseen.is_empty() && unseen.start < range.end && range.start < unseen.end
    }

    /// All batches in the range have been looked at.
    pub(crate) fn see(&self, range: &Range<u64>) {
        let mut unseen = lock(&self.0);
        if range.start <= unseen.start {
            unseen.start = unseen.start.max(range.end);
        }
        if unseen.end <= range.end {
            unseen.end = unseen.end.min(range.start);
        }
    }

    /// The page cache has lost something here, and perhaps elsewhere. The kernel reads ahead, too.
    pub(crate) fn forget(&self, range: Range<u64>) {
        *lock(&self.0) = range;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_read_in_order_is_looked_at_once() {
        let unseen = Unseen::of_size(100);
        assert!(unseen.touches(&(0..40)));
        unseen.see(&(0..40));
        assert!(!unseen.touches(&(0..40)));
        assert!(unseen.touches(&(30..50)));
        unseen.see(&(60..80));
        assert!(unseen.touches(&(60..80)), "a hole is not kept");
        unseen.see(&(80..120));
        assert!(!unseen.touches(&(80..200)));
        unseen.see(&(40..80));
        assert!(!unseen.touches(&(0..200)));
        unseen.forget(10..90);
        assert!(unseen.touches(&(0..20)) && !unseen.touches(&(90..100)));
    }
}
