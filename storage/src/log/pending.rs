//! Work that becomes due with time: a flush for `flush.ms`, and the removal of deleted files.
//!
//! A log with such work puts itself on its directory's list, so that a timer need not visit idle logs.

use std::sync::Arc;

use super::{Log, Writer};
use crate::mutex::lock;

impl Log {
    /// Shares the log. Only a shared log can be on a list.
    pub(crate) fn shared(mut self) -> Arc<Log> {
        let log = Arc::new_cyclic(|own| {
            self.own = own.clone();
            self
        });
        log.list_if_flushing();
        log
    }

    /// Puts the log on its directory's list, unless it is there.
    pub(super) fn list_as_pending(&self, writer: &mut Writer) {
        if !std::mem::replace(&mut writer.is_listed, true) {
            self.place.volume.pending().push(self.own.clone());
        }
    }

    /// Records from before the current config may be due for a flush.
    pub(super) fn list_if_flushing(&self) {
        if self.config().flushes() {
            let mut writer = lock(&self.writer);
            self.list_as_pending(&mut writer);
        }
    }

    /// The caller has taken the log off the list. It goes back if it still has work, and then this returns true.
    pub(crate) fn stays_pending(&self) -> bool {
        let Ok(mut writer) = self.writer() else {
            return false;
        };
        writer.is_listed = false;
        let has_work = !writer.deleted.is_empty()
            || !writer.stale_snapshots.is_empty()
            || (self.config().flushes() && self.flushed_offset() < writer.next_offset);
        if has_work {
            self.list_as_pending(&mut writer);
        }
        has_work
    }
}
