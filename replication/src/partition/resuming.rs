//! An empty log of a tiered partition, which may have replaced a lost one.
//!
//! Remote storage may then have earlier records, and the log must go on after them. Until that is known, its leader serves no request: a
//! producer would get offsets that other records have, and a consumer would reset its position.

use std::sync::atomic::Ordering;

use storage::log::LogState;

use super::{Error, Partition, Role, marker::Marker};

impl Partition {
    /// Keeps this broker from serving the partition as its leader, if the log is tiered and has never had a record. The leader of epoch 0
    /// has no predecessor, so it serves at once.
    pub(crate) fn hold_if_empty(&self) {
        let (log, leadership) = (self.log(), self.leadership());
        let is_first = leadership.leader == self.node_id && leadership.leader_epoch == 0;
        let is_held = log.config().tiering.is_some() && log.end_offset() == 0 && !is_first;
        self.is_held.store(is_held, Ordering::Relaxed);
    }

    /// The leader epoch, if this broker leads and the log has never had a record.
    #[doc(hidden)]
    pub fn leads_empty(&self) -> Option<i32> {
        let leadership = self.leadership();
        let leads_empty = leadership.leader == self.node_id && self.log().end_offset() == 0;
        leads_empty.then_some(leadership.leader_epoch)
    }

    /// Whether requests are refused until [`Self::resume`] or [`Self::release`] is called.
    #[doc(hidden)]
    pub fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Relaxed)
    }

    /// Lets the leader serve the log as it is.
    #[doc(hidden)]
    pub fn release(&self) {
        self.is_held.store(false, Ordering::Relaxed);
    }

    /// Makes an empty log start at `start`, and go on at `state.offset`. Transactions that are open there are aborted, because their
    /// markers are lost. Returns how many. Waits for the disk.
    ///
    /// # Errors
    /// [`Error::FencedLeaderEpoch`] unless [`Self::leads_empty`] still gives `leader_epoch`.
    #[doc(hidden)]
    pub fn resume(
        &self,
        leader_epoch: i32,
        start: i64,
        state: &LogState,
        now: i64,
    ) -> Result<usize, Error> {
        let mut role = self.lock()?;
        if self.leads_empty() != Some(leader_epoch) {
            return Err(Error::FencedLeaderEpoch);
        }
        let log = self.log();
        // A crash in here leaves a log that ends at 0, which is resumed again.
        log.begin_at(0, state, now)?;
        log.delete_records(start)?;
        self.high_watermark.reset(state.offset);
        *role = Role::Follower;
        self.apply_role(&mut role, &self.leadership(), true, now);
        self.advance(&role);

        let mut open = log.producers(now)?;
        open.retain(|(_, producer)| producer.current_txn_first_offset.is_some());
        for (producer_id, producer) in &open {
            let marker = Marker {
                producer_id: *producer_id,
                producer_epoch: producer.epoch,
                commit: false,
                coordinator_epoch: producer.coordinator_epoch.max(0),
                transaction_version: 0,
            };
            let (batch, origin) = marker.batch(now);
            self.append_admitted(&mut role, &batch, origin, false, None, now)?;
        }
        drop(role);
        self.flush_if_held();
        self.wake();
        Ok(open.len())
    }
}
