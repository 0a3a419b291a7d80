//! The leader's side of replication.
//!
//! The followers' positions move the high and the low watermark, and lead to proposals for a new ISR, which the controller accepts or
//! rejects. [`FollowerTracker`](crate::replica::leader::FollowerTracker) has the rules. The methods here apply them under the partition's
//! lock.

use std::{sync::Arc, time::Instant};

use cluster::EndedTransaction;
use controller::decisions::isr::IsrMember;
use network::clock;
use storage::{error::Error as StorageError, log::LogState};
use tracing::error;

use super::{
    Error, FetchIsolation, LeaderEnd, Leadership, Partition, marker::TxnMarker, readers::Event,
    role::RoleGuard,
};
use crate::{
    replica::leader::{FollowerChanges, FollowerPosition, NotAReplica},
    watermark::Waiter,
};

/// The ISR that a leader proposes, with the epochs on which the proposal is based.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: Vec<IsrMember>,
    /// The current ISR.
    pub isr_before: Vec<i32>,
}

impl IsrProposal {
    /// Returns false if the partition has changed since the proposal was made, which ends the proposal.
    fn is_current(&self, leadership: &Leadership) -> bool {
        self.leader_epoch == leadership.leader_epoch
            && self.partition_epoch == leadership.partition_epoch
    }
}

/// The followers and the ISR.
impl Partition {
    /// Records a follower's fetch, which may advance the high watermark. `leader_epoch` is the epoch in which the caller has found that the
    /// logs have not diverged. Returns whether there is a new [`Partition::proposed_isr`].
    pub fn record_follower_fetch(
        &self,
        position: &FollowerPosition,
        leader_epoch: i32,
        now: i64,
    ) -> Result<bool, Error> {
        let mut role = self.lock()?;
        let leadership = self.check_leader()?;
        if leadership.leader_epoch != leader_epoch {
            return Err(Error::FencedLeaderEpoch);
        }
        let not_a_replica =
            || Error::NotAReplica { leader: leadership.leader, epoch: leader_epoch };
        let log_end = self.watermarks.log_end();
        let high_watermark = self.watermarks.high();
        let tracker = role.follower_tracker_mut().ok_or_else(not_a_replica)?;
        let starts_before = |offset| (0..offset).contains(&position.start_offset);
        // A follower that lacks an acknowledged deletion may not join the ISR. Two limits apply: a follower deletes nothing above the high
        // watermark, and need not delete more than this log, whose start offset goes back when the log learns that it is tiered.
        let lacks_deletion = starts_before(tracker.acknowledged_start_offset.min(high_watermark))
            && starts_before(self.log().start_offset());
        let position =
            FollowerPosition { may_join: position.may_join && !lacks_deletion, ..*position };
        let FollowerChanges { wants_in: has_new_proposal, has_deleted: has_new_start_offset } =
            tracker
                .record_fetch(&position, log_end, high_watermark, now)
                .map_err(|NotAReplica| not_a_replica())?;
        self.advance_watermarks(&role);
        if has_new_start_offset {
            self.watermarks.wake_high();
        }
        Ok(has_new_proposal)
    }

    /// Looks for followers that have lagged for longer than `replica.lag.time.max.ms`. Returns whether there is a new
    /// [`Partition::proposed_isr`].
    pub fn look_for_laggards(&self, lag_max_ms: i64, now: i64) -> bool {
        if self.leadership().replicas.len() <= 1 {
            return false;
        }
        let Ok(mut role) = self.lock() else { return false };
        let Some(tracker) = role.follower_tracker_mut() else { return false };
        let has_proposal = tracker.propose_isr_shrink(self.watermarks.log_end(), lag_max_ms, now);
        self.advance_watermarks(&role);
        has_proposal
    }

    /// Records that a broker is fenced, shutting down or unregistered. The high watermark no longer waits for it to join the ISR.
    pub(crate) fn mark_broker_inactive(&self, broker_id: i32) {
        if !self.leadership().replicas.contains(&broker_id) {
            return;
        }
        let Ok(mut role) = self.lock() else { return };
        if let Some(tracker) = role.follower_tracker_mut() {
            tracker.mark_broker_inactive(broker_id);
        }
        self.advance_watermarks(&role);
        // DeleteRecords requests no longer wait for the broker either.
        self.watermarks.wake_high();
    }

    /// Records that these members of the ISR have lost power. They leave the ISR at the next check for laggards.
    pub(crate) fn record_power_loss(&self, broker_ids: &[i32]) {
        if let Ok(mut role) = self.lock()
            && let Some(tracker) = role.follower_tracker_mut()
        {
            tracker.record_power_loss(broker_ids);
        }
    }

    /// Returns the preferred read replica among `brokers`: the most caught-up member of the ISR that has `offset`. Returns `None` if there
    /// is none, or if this broker is not the leader.
    pub fn preferred_read_replica(&self, brokers: &[i32], offset: i64, now: i64) -> Option<i32> {
        let role = self.lock().ok()?;
        let tracker = role.follower_tracker()?;
        let leadership = self.leadership();
        let in_sync = brokers.iter().copied().filter(|id| leadership.isr.contains(id));
        tracker.most_caught_up(in_sync, offset, self.watermarks.log_end(), now)
    }

    /// Returns the ISR to propose to the controller, or `None` if the ISR needs no change.
    pub fn proposed_isr(&self) -> Option<IsrProposal> {
        let role = self.lock().ok()?;
        let tracker = role.follower_tracker()?;
        let leadership = self.leadership();
        Some(IsrProposal {
            leader_epoch: leadership.leader_epoch,
            partition_epoch: leadership.partition_epoch,
            isr: tracker.proposed_isr()?,
            isr_before: leadership.isr.clone(),
        })
    }

    /// Applies a proposal that the controller has accepted: `isr` is in force from `partition_epoch` on.
    ///
    /// A smaller ISR takes effect only when it arrives in the metadata. By then this broker also knows the `min.insync.replicas` that the
    /// controller has used. With an older value it could commit records that an eligible leader replica lacks.
    pub fn accept_isr(
        &self,
        proposal: &IsrProposal,
        partition_epoch: i32,
        isr: Vec<i32>,
        now: i64,
    ) {
        let Ok(mut role) = self.lock() else { return };
        let current = self.leadership();
        let Some(tracker) = role.follower_tracker_mut() else { return };
        if !proposal.is_current(&current) || isr.len() < current.isr.len() {
            return;
        }
        tracker.update_replicas_and_isr(&current.replicas, &isr, now);
        self.leadership.set_isr(partition_epoch, isr);
        self.watermarks.notify_readers(Event::Other);
        self.advance_watermarks(&role);
    }

    /// Drops a proposal that the controller has definitely rejected.
    pub fn reject_isr(&self, proposal: &IsrProposal) {
        let Ok(mut role) = self.lock() else { return };
        if let Some(tracker) = role.follower_tracker_mut()
            && proposal.is_current(&self.leadership())
        {
            tracker.reject_proposal();
            // DeleteRecords requests may have waited for a proposed member.
            self.watermarks.wake_high();
        }
        self.advance_watermarks(&role);
    }
}

/// DeleteRecords.
impl Partition {
    /// Moves the log start offset to `before`, or to the high watermark if `before` is -1. Returns the new log start offset.
    pub fn delete_records(&self, before: i64) -> Result<i64, Error> {
        let _role = self.lock()?;
        // An eligible leader replica outside the ISR would bring the records back.
        self.check_leader()?.check_min_isr()?;
        if self.is_mirroring() {
            return Err(Error::Mirrored);
        }
        let high_watermark = self.watermarks.high();
        let before = if before == -1 { high_watermark } else { before };
        let location = self.location.load();
        let log = &location.log;
        if before < 0 || high_watermark < before {
            return Err(Error::Storage(StorageError::OffsetOutOfRange {
                offset: before,
                start: log.start_offset(),
                end: high_watermark,
            }));
        }
        log.delete_records(before)?;
        self.watermarks.notify_readers(Event::Other);
        Ok(log.start_offset())
    }

    /// Waits until all live replicas and the ISR have deleted the records before `start`, as the leader already has. Returns the low
    /// watermark. The other replicas delete the records before they join the ISR.
    pub async fn wait_for_deletion(
        self: &Arc<Self>,
        start: i64,
        is_alive: impl Fn(i32) -> bool,
        deadline: Instant,
    ) -> Result<i64, Error> {
        let waiter = Arc::new(Waiter::default());
        let _registration = self.listen(FetchIsolation::ReadUncommitted, &waiter);
        let deletion = async {
            loop {
                let low_watermark = self.commit_low_watermark(&is_alive)?;
                if start <= low_watermark {
                    return Ok(low_watermark);
                }
                waiter.woken().await;
            }
        };
        let outcome = tokio::time::timeout_at(deadline.into(), deletion).await;
        outcome.unwrap_or(Err(Error::ReplicationTimedOut))
    }

    /// Returns the low watermark. From now on, no follower with a lower start offset joins the ISR.
    fn commit_low_watermark(&self, is_alive: impl Fn(i32) -> bool) -> Result<i64, Error> {
        let mut role = self.lock()?;
        self.check_leader()?.check_min_isr()?;
        let log_start_offset = self.log().start_offset();
        let Some(tracker) = role.follower_tracker_mut() else { return Ok(log_start_offset) };
        let low_watermark = tracker.low_watermark(log_start_offset, is_alive);
        tracker.acknowledged_start_offset = tracker.acknowledged_start_offset.max(low_watermark);
        Ok(low_watermark)
    }
}

/// A planned change of leader. See [`Handover`](super::handover::Handover).
impl Partition {
    /// Returns whether this leader has acknowledged records with `acks=1` that a new leader may lack.
    pub fn has_unreplicated_acks(&self) -> bool {
        self.high_watermark() < self.early_acks.end()
    }

    /// Returns whether another replica is about to lead. This broker must then acknowledge no record that the ISR lacks.
    pub fn is_handing_over(&self) -> bool {
        self.early_acks.is_paused() && self.leadership.is_leader()
    }

    /// Waits until the partition has another leader, or its handover has been abandoned.
    pub async fn wait_for_handover(self: &Arc<Self>) {
        let waiter = Arc::new(Waiter::default());
        let _registration = self.listen(FetchIsolation::ReadUncommitted, &waiter);
        while self.is_handing_over() {
            waiter.woken().await;
        }
    }
}

/// A tiered log that may have lost records. See `tiered_end.rs`.
impl Partition {
    /// Returns `None` unless this broker leads.
    pub fn leader_end(&self) -> Option<LeaderEnd> {
        let leadership = self.leadership();
        (leadership.leader == self.leadership.node_id()).then(|| LeaderEnd {
            leader_epoch: leadership.leader_epoch,
            end_offset: self.log().end_offset(),
        })
    }

    /// Returns whether the log's end is *unconfirmed*: remote storage may have records beyond it.
    pub fn is_tiered_end_unconfirmed(&self) -> bool {
        self.tiered_end.is_unconfirmed()
    }

    /// Returns whether this broker refuses requests as the leader, because the log's end is unconfirmed.
    pub fn is_held_for_remote_check(&self) -> bool {
        self.tiered_end.is_held_for_remote_check()
    }

    /// Makes the partition refuse requests as the leader if its log is tiered, until the log's end is confirmed.
    pub(crate) fn hold_if_tiered(&self) {
        if self.log().settings().tiering.is_some() {
            self.tiered_end.hold();
        }
    }

    /// Makes the partition refuse requests again after [`Self::release_hold`].
    ///
    /// # Errors
    /// Returns [`Error::FencedLeaderEpoch`] unless [`Self::leader_end`] still returns `expected`.
    pub fn hold_for_remote_check(&self, expected: LeaderEnd) -> Result<(), Error> {
        self.lock_and_hold(expected).map(drop)
    }

    /// Lets the leader serve requests, although the log's end may be unconfirmed.
    pub fn release_hold(&self) {
        self.tiered_end.release();
    }

    /// Records that remote storage reaches no further than the log, and lets the leader serve requests.
    pub fn confirm_tiered_end(&self) {
        self.tiered_end.confirm();
        self.seal_unless_sealed(clock::now());
    }

    /// Empties the log, so that it continues after the remote records, at `state.offset`. Its start offset becomes `start`, and its
    /// segments are kept as `.cut` files. Transactions that are open at `state.offset` are aborted, because their markers are lost. Returns
    /// the number of those transactions. A mirror aborts none, because it copies the markers again. Waits for the disk.
    ///
    /// # Errors
    /// Returns [`Error::FencedLeaderEpoch`] unless [`Self::leader_end`] still returns `expected`.
    pub fn resume_after_remote(
        &self,
        expected: LeaderEnd,
        start: i64,
        state: &LogState,
        now: i64,
    ) -> Result<usize, Error> {
        let mut role = self.lock_and_hold(expected)?;
        let log = self.log();
        // A crash between these steps leaves a log without records, which is resumed again.
        let own_start = log.start_offset();
        self.watermarks.reset_high(own_start);
        log.truncate_and_keep(own_start, now)?;
        log.begin_at(own_start, state, now)?;
        log.delete_records(start)?;
        self.watermarks.reset_high(state.offset);
        role.reset();
        self.apply_role(&mut role, &self.leadership(), true, now);
        self.advance_watermarks(&role);
        let aborted_count = self.end_open_transactions(&mut role, |_, _| Some(false), now)?;
        self.tiered_end.confirm();
        // The seal may have been among the lost records.
        self.mirror.begin_epoch(self.mirror.phase());
        self.seal_as_leader(&mut role, now);
        drop(role);
        self.flush_if_required();
        self.wake();
        Ok(aborted_count)
    }

    fn lock_and_hold(&self, expected: LeaderEnd) -> Result<RoleGuard<'_>, Error> {
        let role = self.lock()?;
        if self.leader_end() != Some(expected) {
            return Err(Error::FencedLeaderEpoch);
        }
        self.hold_if_tiered();
        Ok(role)
    }
}

/// The markers that a leader writes by itself, for transactions whose coordinator will send none.
impl Partition {
    /// Stores the transactions that ended while the topic was deleted, and writes their markers if this broker leads. The call must precede
    /// the first request.
    pub(crate) fn end_transactions_after_undelete(&self, ended: Vec<EndedTransaction>, now: i64) {
        if self.ended_transactions.set(ended) {
            self.write_missing_markers(&mut self.role.lock(), now);
            self.flush_if_required();
        }
    }

    pub(super) fn write_missing_markers(&self, role: &mut RoleGuard<'_>, now: i64) {
        if self.ended_transactions.is_empty() || role.is_follower() {
            return;
        }
        let is_committed = |producer_id, first_offset| {
            self.ended_transactions.is_committed(producer_id, first_offset)
        };
        if let Err(err) = self.end_open_transactions(role, is_committed, now) {
            // Logging is enough: the error comes from the disk, so the log accepts no later record of the producer either.
            error!(partition = %self.name, %err, "cannot write the marker of a transaction that has ended while the topic was deleted");
        }
    }

    /// Writes a marker for each open transaction, and returns the number of markers. `is_committed` gets the producer id and the
    /// transaction's first offset, and returns `None` to leave the transaction open. A mirror's transactions are its source's to end.
    fn end_open_transactions(
        &self,
        role: &mut RoleGuard<'_>,
        is_committed: impl Fn(i64, i64) -> Option<bool>,
        now: i64,
    ) -> Result<usize, Error> {
        if self.is_mirroring() {
            return Ok(0);
        }
        let log = self.log();
        let mut marker_count = 0;
        for (producer_id, producer) in log.producers(now)? {
            let Some(first_offset) = producer.current_txn_first_offset else { continue };
            let Some(commit) = is_committed(producer_id, first_offset) else { continue };
            let (batch, origin) = TxnMarker::ending(producer_id, &producer, commit).batch(now);
            log.append_from(&batch, self.leadership().leader_epoch, origin, now)?;
            self.publish_append(role, now);
            marker_count += 1;
        }
        Ok(marker_count)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{
        super::{
            ReadSource,
            tests::{MARKER, NODE, leadership, partition},
        },
        *,
    };

    #[tokio::test]
    async fn consumers_and_producers_wait_for_the_whole_isr() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let size = |isolation| {
            let read =
                partition.read(0, 1 << 20, true, (isolation, ReadSource::Leader), 0).unwrap();
            read.slice.map_or(0, |slice| slice.size())
        };
        assert_eq!(size(FetchIsolation::ReadUncommitted), 0);
        assert_ne!(size(FetchIsolation::LogEnd), 0);
        assert!(!partition.is_committed(&appended, true));

        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.wait_for_commit(&appended, true, deadline));
        assert!(is_pending(&mut waiting).await);
        partition.record_follower_fetch(&follower_at(0), 4, 0).unwrap();
        assert!(is_pending(&mut waiting).await);
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        waiting.await.unwrap();
        assert_ne!(size(FetchIsolation::ReadUncommitted), 0);
    }

    #[tokio::test]
    async fn too_few_in_sync_replicas_refuse_a_write_or_say_so_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.wait_for_commit(&appended, true, deadline));
        assert!(is_pending(&mut waiting).await);
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        partition.set_leadership(Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) }, 0);
        assert!(matches!(waiting.await, Err(Error::NotEnoughReplicasAfterAppend)));

        let refused = partition.append_marker(&MARKER, 0);
        assert!(matches!(refused, Err(Error::NotEnoughReplicas { in_sync: 1, required: 2 })));
        // A write with `acks=1` succeeds, but is not committed.
        let (batch, origin) = MARKER.batch(0);
        let leader_only =
            partition.append_batch(&mut partition.lock().unwrap(), &batch, origin, false, None, 0);
        assert_eq!(leader_only.unwrap().end_offset, 2);
        assert_eq!(partition.high_watermark(), 1);
        partition.accept_isr(&proposed(5), 6, vec![NODE, 2], 0);
        partition.record_follower_fetch(&follower_at(2), 4, 0).unwrap();
        assert_eq!(partition.high_watermark(), 2);
    }

    /// Replicas that leave an ISR below its minimum stay eligible to lead, so they must have every committed record.
    #[test]
    fn a_smaller_isr_commits_nothing_before_its_minimum_is_known() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        let before = Leadership { min_insync_replicas: 1, ..with_follower(4, &[NODE, 2]) };
        partition.set_leadership(before, 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.accept_isr(&proposed(4), 5, vec![NODE], 0);
        assert_eq!(partition.high_watermark(), 0);
        let accepted = Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) };
        partition.set_leadership(accepted, 0);
        assert_eq!(partition.high_watermark(), 0, "two are required by now");
    }

    #[tokio::test]
    async fn an_append_wakes_followers_and_a_new_watermark_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_follower(4, &[NODE, 2]), 0);
        let follower = Arc::new(Waiter::default());
        let client = Arc::new(Waiter::default());
        let _listening = (
            partition.listen(FetchIsolation::LogEnd, &follower),
            partition.listen(FetchIsolation::ReadUncommitted, &client),
        );
        partition.append_marker(&MARKER, 0).unwrap();
        follower.woken().await;
        assert!(is_pending(&mut Box::pin(client.woken())).await);
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        client.woken().await;
        assert!(is_pending(&mut Box::pin(follower.woken())).await);
    }

    /// The high watermark passes the offsets, but other records may have them by now.
    #[tokio::test]
    async fn records_that_another_leader_may_have_truncated_are_not_acknowledged() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.wait_for_commit(&appended, true, deadline));
        assert!(is_pending(&mut waiting).await);
        partition.set_leadership(leadership(2, 5), 0);
        partition.set_leadership(with_follower(6, &[NODE, 2]), 0);
        partition.record_follower_fetch(&follower_at(1), 6, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
        assert!(!partition.is_committed(&appended, true));
        assert!(matches!(waiting.await, Err(Error::NotLeader { .. })));

        // The same leader in another epoch has the same records.
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        partition.set_leadership(with_follower(7, &[NODE, 2]), 0);
        partition.record_follower_fetch(&follower_at(2), 7, 0).unwrap();
        assert!(partition.is_committed(&appended, true));
    }

    #[tokio::test]
    async fn records_are_deleted_when_living_followers_have_deleted_them() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_optional_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        partition.set_leadership(with_optional_follower(5, &[NODE]), 0);
        assert_eq!(partition.delete_records(1).unwrap(), 1);
        let deadline = Instant::now() + Duration::from_secs(60);
        assert_eq!(partition.wait_for_deletion(1, |_| false, deadline).await.unwrap(), 1);
        let mut waiting = Box::pin(partition.wait_for_deletion(1, |_| true, deadline));
        assert!(is_pending(&mut waiting).await);
        let deleted = FollowerPosition { start_offset: 1, ..follower_at(1) };
        partition.record_follower_fetch(&deleted, 5, 0).unwrap();
        assert_eq!(waiting.await.unwrap(), 1);
    }

    #[tokio::test]
    async fn no_member_of_the_isr_lacks_an_acknowledged_deletion() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.set_leadership(with_optional_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        partition.delete_records(1).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let deleted = || Box::pin(partition.wait_for_deletion(1, |_| false, deadline));
        assert!(is_pending(&mut deleted()).await, "a fenced member");

        partition.set_leadership(with_optional_follower(5, &[NODE]), 0);
        assert!(partition.record_follower_fetch(&follower_at(1), 5, 0).unwrap());
        assert!(is_pending(&mut deleted()).await, "a proposed member");
        partition.reject_isr(&partition.proposed_isr().unwrap());
        assert_eq!(deleted().await.unwrap(), 1);
        assert!(!partition.record_follower_fetch(&follower_at(1), 5, 0).unwrap());

        partition.set_leadership(leadership(2, 6), 0);
        partition.set_leadership(with_optional_follower(7, &[NODE]), 0);
        assert!(!partition.record_follower_fetch(&follower_at(1), 7, 0).unwrap(), "a new leader");
        let caught_up = FollowerPosition { start_offset: 1, ..follower_at(1) };
        assert!(partition.record_follower_fetch(&caught_up, 7, 0).unwrap());
    }

    /// The end of tiering raises the start offset in this way, and an ISR below its minimum does not move the high watermark.
    #[test]
    fn a_follower_needs_no_start_offset_above_the_high_watermark() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.set_leadership(with_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.log().delete_records(1).unwrap();
        partition.set_leadership(with_follower(6, &[NODE]), 0);
        assert!(partition.record_follower_fetch(&follower_at(1), 6, 0).unwrap());
    }

    #[test]
    fn a_proposal_ends_when_the_metadata_changes_the_partition() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.set_leadership(with_follower(4, &[NODE]), 0);
        assert!(partition.record_follower_fetch(&follower_at(0), 4, 0).unwrap());
        let proposal = partition.proposed_isr().expect("the follower may join the ISR");
        assert_eq!((proposal.partition_epoch, proposal.isr.len()), (4, 2));
        partition.set_leadership(Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) }, 0);
        assert_eq!(partition.proposed_isr(), None);
        // The controller's response arrives late.
        partition.accept_isr(&proposal, 5, vec![NODE, 2], 0);
        assert_eq!(partition.leadership().isr, [NODE]);
        assert!(partition.record_follower_fetch(&follower_at(0), 4, 0).unwrap());
        partition.reject_isr(&proposal);
        assert!(partition.proposed_isr().is_some(), "it was another proposal");
        assert!(matches!(
            partition.record_follower_fetch(&follower_at(0), 3, 0),
            Err(Error::FencedLeaderEpoch)
        ));
    }

    /// Another broker may have led in the missed epoch, and the follower may have truncated its log.
    #[test]
    fn after_a_missed_epoch_a_leader_waits_for_the_positions_of_its_followers() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        // One in-sync replica is too few to commit anything.
        partition.set_leadership(with_follower(4, &[NODE]), 0);
        let (batch, origin) = MARKER.batch(0);
        let appended =
            partition.append_batch(&mut partition.lock().unwrap(), &batch, origin, false, None, 0);
        assert_eq!(appended.unwrap().end_offset, 1);
        partition.record_follower_fetch(&follower_at(1), 4, 0).unwrap();
        assert_eq!(partition.high_watermark(), 0);
        partition.set_leadership(with_follower(6, &[NODE, 2]), 0);
        assert_eq!(partition.high_watermark(), 0);
        partition.record_follower_fetch(&follower_at(1), 6, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
    }

    /// Returns a proposal that was made in this partition epoch.
    fn proposed(partition_epoch: i32) -> IsrProposal {
        IsrProposal { leader_epoch: 4, partition_epoch, isr: Vec::new(), isr_before: Vec::new() }
    }

    /// Returns the position of the follower, node 2, with this log end offset.
    fn follower_at(end_offset: i64) -> FollowerPosition {
        FollowerPosition {
            broker_id: 2,
            broker_epoch: 7,
            end_offset,
            start_offset: 0,
            may_join: true,
        }
    }

    fn with_follower(leader_epoch: i32, isr: &[i32]) -> Leadership {
        Leadership {
            replicas: vec![NODE, 2],
            isr: isr.to_vec(),
            min_insync_replicas: 2,
            ..leadership(NODE, leader_epoch)
        }
    }

    fn with_optional_follower(leader_epoch: i32, isr: &[i32]) -> Leadership {
        Leadership { min_insync_replicas: 1, ..with_follower(leader_epoch, isr) }
    }

    async fn is_pending<T>(future: &mut (impl Future<Output = T> + Unpin)) -> bool {
        tokio::select! {
            biased;
            _ = future => false,
            () = std::future::ready(()) => true,
        }
    }
}
