//! The tombstones and markers that compaction has purged from a leader's log, as the leader reports them to a follower.

use bytes::{Buf, BufMut, Bytes};
use storage::log::PurgeState;

/// The purges in a leader's log, with the id and the broker epoch of the leader that reports them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderPurge {
    pub leader: i32,
    pub broker_epoch: i64,
    pub purges: PurgeState,
}

impl LeaderPurge {
    /// Returns the value of `tag::PURGES`: the fields in their order, big-endian.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        field.put_i32(self.leader);
        field.put_i64(self.broker_epoch);
        field.put_i64(self.purges.purged_end);
        field.put_u64(self.purges.serial);
        field.put_i32(self.purges.end_epoch);
        field.put_i64(self.purges.cleaned_end);
        field.put_i32(self.purges.latest_epoch);
        field.into()
    }

    pub fn decode(mut field: &[u8]) -> Option<Self> {
        Some(Self {
            leader: field.try_get_i32().ok()?,
            broker_epoch: field.try_get_i64().ok()?,
            purges: PurgeState {
                purged_end: field.try_get_i64().ok()?,
                serial: field.try_get_u64().ok()?,
                end_epoch: field.try_get_i32().ok()?,
                cleaned_end: field.try_get_i64().ok()?,
                latest_epoch: field.try_get_i32().ok()?,
            },
        })
    }

    /// Two reports have the same identity if one process has led all the time between them, and has purged nothing.
    pub(super) fn identity(self) -> (i32, i64, i32, u64) {
        let purges = self.purges;
        (self.leader, self.broker_epoch, purges.latest_epoch, purges.serial)
    }
}
