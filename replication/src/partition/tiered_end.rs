//! A tiered log that may have lost records: it was opened, or has been out of the ISR, and has not caught up with a leader since.
//!
//! Remote storage may then reach further, and the log must go on after it. Until that is known, its leader is held, and serves no
//! request: a producer would get offsets that other records have, and a consumer would reset its position.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use storage::log::LogState;

use super::{Error, Leadership, Partition, Role};

/// What is known of the end of a tiered log.
#[derive(Debug, Default)]
pub(super) struct Doubt {
    /// Neither a leader nor remote storage has confirmed it.
    is_unconfirmed: AtomicBool,
    is_held: AtomicBool,
    /// This process has begun the log, for a partition that is not new.
    is_replacement: AtomicBool,
}

/// The log of a leader at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderEnd {
    pub leader_epoch: i32,
    pub end_offset: i64,
}

#[doc(hidden)]
impl Partition {
    /// Holds the log if it is tiered. `is_replacement` means that it has been begun in place of one that is gone.
    pub(crate) fn hold_if_tiered(&self, is_replacement: bool) {
        if self.log().config().tiering.is_some() {
            self.doubt.is_replacement.store(is_replacement, Relaxed);
            self.doubt.is_unconfirmed.store(true, Relaxed);
            self.doubt.is_held.store(true, Relaxed);
        }
    }

    /// A replica outside the ISR misses committed records, and one that joins it has them all.
    pub(super) fn follow_isr(&self, before: &Leadership, after: &Leadership) {
        let is_member = |it: &Leadership| it.isr.contains(&self.node_id);
        match (is_member(before), is_member(after)) {
            (true, false) => self.hold_if_tiered(false),
            (false, true) if after.leader != self.node_id => self.confirm_end(),
            _ => (),
        }
    }

    /// `None` unless this broker leads.
    pub fn leader_end(&self) -> Option<LeaderEnd> {
        let leadership = self.leadership();
        (leadership.leader == self.node_id).then(|| LeaderEnd {
            leader_epoch: leadership.leader_epoch,
            end_offset: self.log().end_offset(),
        })
    }

    /// Whether remote storage may reach further than the log.
    pub fn is_end_unconfirmed(&self) -> bool {
        self.doubt.is_unconfirmed.load(Relaxed)
    }

    pub fn is_replacement(&self) -> bool {
        self.doubt.is_replacement.load(Relaxed)
    }

    /// Whether this broker refuses requests as the leader.
    pub fn is_held(&self) -> bool {
        self.doubt.is_held.load(Relaxed)
    }

    /// Holds a log that has been released.
    ///
    /// # Errors
    /// [`Error::FencedLeaderEpoch`] unless [`Self::leader_end`] still gives `expected`.
    pub fn hold_at(&self, expected: LeaderEnd) -> Result<(), Error> {
        let _role = self.lock()?;
        self.hold_locked(expected)
    }

    fn hold_locked(&self, expected: LeaderEnd) -> Result<(), Error> {
        if self.leader_end() != Some(expected) {
            return Err(Error::FencedLeaderEpoch);
        }
        self.hold_if_tiered(true);
        Ok(())
    }

    /// Lets the leader serve the log, although its end may be unconfirmed.
    pub fn release(&self) {
        self.doubt.is_held.store(false, Relaxed);
    }

    pub fn confirm_end(&self) {
        self.doubt.is_unconfirmed.store(false, Relaxed);
        self.release();
    }

    /// Makes the log start at `start`, and go on at `state.offset`. Its segments are kept as copies beside it. Transactions that are open
    /// there are aborted, because their markers are lost. Returns how many. Waits for the disk.
    ///
    /// # Errors
    /// [`Error::FencedLeaderEpoch`] unless [`Self::leader_end`] still gives `expected`.
    pub fn resume(
        &self,
        expected: LeaderEnd,
        start: i64,
        state: &LogState,
        now: i64,
    ) -> Result<usize, Error> {
        let mut role = self.lock()?;
        self.hold_locked(expected)?;
        let log = self.log();
        // A crash in here leaves a log without records, which is resumed again.
        let own_start = log.start_offset();
        self.high_watermark.reset(own_start);
        log.truncate_and_keep(own_start, now)?;
        log.begin_at(own_start, state, now)?;
        log.delete_records(start)?;
        self.high_watermark.reset(state.offset);
        *role = Role::Follower;
        self.apply_role(&mut role, &self.leadership(), true, now);
        self.advance(&role);
        let count = self.end_open_transactions(&mut role, |_, _| Some(false), now)?;
        self.confirm_end();
        drop(role);
        self.flush_if_held();
        self.wake();
        Ok(count)
    }
}
