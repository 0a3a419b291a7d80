//! The leader's side of replication.
//!
//! The followers' positions move the high and the low watermark, and lead to proposals for a new ISR, which the controller accepts or
//! rejects.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use controller::decisions::isr::Member;

use super::{Error, Isolation, Leadership, Partition, Role, readers::Event};
pub use crate::released::leading::*;
use crate::{
    replica::leader::{FollowerChanges, NotAReplica, Position},
    watermark::Waiter,
};

/// The ISR that a leader proposes, with the epochs on which the proposal is based.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: Vec<Member>,
    /// The current ISR.
    pub isr_before: Vec<i32>,
}

impl Partition {
    /// Records a follower's fetch, which may advance the high watermark. `leader_epoch` is the epoch in which the caller has found that the
    /// logs have not diverged. Returns whether there is a new [`Partition::proposed_isr`].
    pub fn followed(
        &self,
        position: &Position,
        leader_epoch: i32,
        now: i64,
    ) -> Result<bool, Error> {
        let mut role = self.lock()?;
        let leadership = self.check_leader()?;
        if leadership.leader_epoch != leader_epoch {
            return Err(Error::FencedLeaderEpoch);
        }
        let log_end = self.log_end.get();
        let high_watermark = self.high_watermark.get();
        let followed = match &mut *role {
            Role::Leader(leader) => {
                let starts_before = |offset| (0..offset).contains(&position.start_offset);
                // A follower deletes nothing above the high watermark. A log's start offset goes back when it learns that it is tiered.
                let lacks_deletion = starts_before(leader.deleted_before.min(high_watermark))
                    && starts_before(self.log().start_offset());
                let position =
                    Position { may_join: position.may_join && !lacks_deletion, ..*position };
                leader.fetched(&position, log_end, high_watermark, now)
            }
            Role::Alone | Role::Follower => Err(NotAReplica),
        };
        let FollowerChanges { wants_in, has_deleted } = followed.map_err(|NotAReplica| {
            Error::NotAReplica { leader: leadership.leader, epoch: leadership.leader_epoch }
        })?;
        self.advance(&role);
        if has_deleted {
            self.high_watermark.wake();
        }
        Ok(wants_in)
    }

    /// Looks for followers that lag for longer than `replica.lag.time.max.ms`. Returns whether there is a new
    /// [`Partition::proposed_isr`].
    pub fn look_for_laggards(&self, lag_max_ms: i64, now: i64) -> bool {
        if self.leadership().replicas.len() <= 1 {
            return false;
        }
        let Ok(mut role) = self.lock() else {
            return false;
        };
        let Role::Leader(leader) = &mut *role else {
            return false;
        };
        let has_proposal = leader.look_for_laggards(self.log_end.get(), lag_max_ms, now);
        self.advance(&role);
        has_proposal
    }

    /// A broker is fenced, shutting down or unregistered, so the high watermark no longer waits for it to join the ISR.
    pub fn lose(&self, broker_id: i32) {
        if !self.leadership().replicas.contains(&broker_id) {
            return;
        }
        let Ok(mut role) = self.lock() else { return };
        if let Role::Leader(leader) = &mut *role {
            leader.lose(broker_id);
        }
        self.advance(&role);
        // DeleteRecords requests no longer wait for the broker either.
        self.high_watermark.wake();
    }

    /// See [`Leader::doubt`](crate::replica::leader::Leader::doubt).
    pub(crate) fn doubt(&self, broker_ids: &[i32]) {
        if let Ok(mut role) = self.lock()
            && let Role::Leader(leader) = &mut *role
        {
            leader.doubt(broker_ids);
        }
    }

    /// Waits until all live replicas and the ISR have deleted the records before `start`, as the leader already has. Returns the low
    /// watermark. The other replicas delete the records before they join the ISR.
    pub async fn deleted(
        self: &Arc<Self>,
        start: i64,
        is_alive: impl Fn(i32) -> bool,
        deadline: Instant,
    ) -> Result<i64, Error> {
        let waiter = Arc::new(Waiter::default());
        let waiting = self.listen(Isolation::ReadUncommitted, &waiter);
        let outcome = tokio::time::timeout_at(deadline.into(), async {
            loop {
                let low_watermark = self.commit_low_watermark(&is_alive)?;
                if start <= low_watermark {
                    return Ok(low_watermark);
                }
                waiter.woken().await;
            }
        });
        let outcome = outcome.await.unwrap_or(Err(Error::ReplicationTimedOut));
        drop(waiting);
        outcome
    }

    /// The preferred read replica among `brokers`: the most caught-up member of the ISR that has `offset`. `None` if there is none, or if
    /// this broker is not the leader.
    pub fn follower_to_read(&self, brokers: &[i32], offset: i64, now: i64) -> Option<i32> {
        let role = self.lock().ok()?;
        let Role::Leader(leader) = &*role else {
            return None;
        };
        let leadership = self.leadership();
        let candidates = brokers.iter().copied();
        let in_sync = candidates.filter(|id| leadership.isr.contains(id));
        leader.most_caught_up(in_sync, offset, self.log_end.get(), now)
    }

    /// Returns the low watermark. From now on, no follower with a lower start offset joins the ISR.
    fn commit_low_watermark(&self, is_alive: impl Fn(i32) -> bool) -> Result<i64, Error> {
        let mut role = self.lock()?;
        self.check_leader()?;
        let own = self.log().start_offset();
        Ok(match &mut *role {
            Role::Leader(leader) => {
                let low_watermark = leader.low_watermark(own, is_alive);
                leader.deleted_before = leader.deleted_before.max(low_watermark);
                low_watermark
            }
            Role::Alone | Role::Follower => own,
        })
    }

    /// Whether this leader has acknowledged records with `acks=1` that a new leader may lack.
    #[doc(hidden)]
    pub fn has_acknowledged_ahead(&self) -> bool {
        self.high_watermark() < self.acknowledged_end.load(Ordering::Relaxed)
    }

    /// The ISR to propose to the controller, or `None` if it needs no change.
    pub fn proposed_isr(&self) -> Option<IsrProposal> {
        let role = self.lock().ok()?;
        let Role::Leader(leader) = &*role else {
            return None;
        };
        let leadership = self.leadership();
        Some(IsrProposal {
            leader_epoch: leadership.leader_epoch,
            partition_epoch: leadership.partition_epoch,
            isr: leader.proposed_isr()?,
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
        let Role::Leader(leader) = &mut *role else {
            return;
        };
        if !proposal.is_current(&current) || isr.len() < current.isr.len() {
            return;
        }
        leader.assign(&current.replicas, &isr, now);
        self.leadership.store(Arc::new(Leadership {
            partition_epoch,
            isr,
            ..Leadership::clone(&current)
        }));
        self.readers.notify(Event::Other);
        self.advance(&role);
    }

    /// Drops a proposal that the controller has rejected for certain.
    pub fn reject_isr(&self, proposal: &IsrProposal) {
        let Ok(mut role) = self.lock() else { return };
        if let Role::Leader(leader) = &mut *role
            && proposal.is_current(&self.leadership())
        {
            leader.refused();
            // DeleteRecords requests may have waited for a proposed member.
            self.high_watermark.wake();
        }
        self.advance(&role);
    }
}

impl IsrProposal {
    /// False if the partition has changed since the proposal, which ends the proposal.
    fn is_current(&self, leadership: &Leadership) -> bool {
        (self.leader_epoch, self.partition_epoch)
            == (leadership.leader_epoch, leadership.partition_epoch)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{
        super::{
            Source,
            tests::{MARKER, NODE, leadership, partition},
        },
        *,
    };

    #[tokio::test]
    async fn consumers_and_producers_wait_for_the_whole_isr() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let size = |isolation| {
            let read = partition.read(0, 1 << 20, true, (isolation, Source::Leader), 0).unwrap();
            read.slice.map_or(0, |slice| slice.size())
        };
        assert_eq!(size(Isolation::ReadUncommitted), 0);
        assert_ne!(size(Isolation::LogEnd), 0);
        assert!(!partition.is_committed(&appended, true));

        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.committed(&appended, true, deadline));
        assert!(has_not_ended(&mut waiting).await);
        partition.followed(&has(0), 4, 0).unwrap();
        assert!(has_not_ended(&mut waiting).await);
        partition.followed(&has(1), 4, 0).unwrap();
        waiting.await.unwrap();
        assert_ne!(size(Isolation::ReadUncommitted), 0);
    }

    #[tokio::test]
    async fn too_few_in_sync_replicas_refuse_a_write_or_say_so_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.committed(&appended, true, deadline));
        assert!(has_not_ended(&mut waiting).await);
        partition.followed(&has(1), 4, 0).unwrap();
        partition.lead(Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) }, 0);
        assert!(matches!(waiting.await, Err(Error::NotEnoughReplicasAfterAppend)));

        let refused = partition.append_marker(&MARKER, 0);
        assert!(matches!(refused, Err(Error::NotEnoughReplicas { in_sync: 1, required: 2 })));
        // A write with `acks=1` succeeds, but is not committed.
        let (batch, origin) = MARKER.batch(0);
        let leader_only = partition.append_admitted(
            &mut partition.lock().unwrap(),
            &batch,
            origin,
            false,
            None,
            0,
        );
        assert_eq!(leader_only.unwrap().end_offset, 2);
        assert_eq!(partition.high_watermark(), 1);
        partition.accept_isr(&proposed(5), 6, vec![NODE, 2], 0);
        partition.followed(&has(2), 4, 0).unwrap();
        assert_eq!(partition.high_watermark(), 2);
    }

    /// Replicas that leave an ISR below its minimum stay eligible to lead, so they must have every committed record.
    #[test]
    fn a_smaller_set_commits_nothing_before_its_minimum_is_known() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        let before = Leadership { min_insync_replicas: 1, ..with_follower(4, &[NODE, 2]) };
        partition.lead(before, 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.accept_isr(&proposed(4), 5, vec![NODE], 0);
        assert_eq!(partition.high_watermark(), 0);
        let granted = Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) };
        partition.lead(granted, 0);
        assert_eq!(partition.high_watermark(), 0, "two are required by now");
    }

    #[tokio::test]
    async fn an_append_wakes_followers_and_a_new_watermark_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        let follower = Arc::new(Waiter::default());
        let client = Arc::new(Waiter::default());
        let _listening = (
            partition.listen(Isolation::LogEnd, &follower),
            partition.listen(Isolation::ReadUncommitted, &client),
        );
        partition.append_marker(&MARKER, 0).unwrap();
        follower.woken().await;
        assert!(has_not_ended(&mut Box::pin(client.woken())).await);
        partition.followed(&has(1), 4, 0).unwrap();
        client.woken().await;
        assert!(has_not_ended(&mut Box::pin(follower.woken())).await);
    }

    /// The high watermark passes the offsets, but other records may have them by now.
    #[tokio::test]
    async fn records_that_another_leader_may_have_truncated_are_not_acknowledged() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut waiting = Box::pin(partition.committed(&appended, true, deadline));
        assert!(has_not_ended(&mut waiting).await);
        partition.lead(leadership(2, 5), 0);
        partition.lead(with_follower(6, &[NODE, 2]), 0);
        partition.followed(&has(1), 6, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
        assert!(!partition.is_committed(&appended, true));
        assert!(matches!(waiting.await, Err(Error::NotLeader { .. })));

        // The same leader in another epoch has the same records.
        let appended = partition.append_marker(&MARKER, 0).unwrap();
        partition.lead(with_follower(7, &[NODE, 2]), 0);
        partition.followed(&has(2), 7, 0).unwrap();
        assert!(partition.is_committed(&appended, true));
    }

    #[tokio::test]
    async fn records_are_deleted_when_living_followers_have_deleted_them() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.followed(&has(1), 4, 0).unwrap();
        partition.lead(with_follower(5, &[NODE]), 0);
        assert_eq!(partition.delete_records(1).unwrap(), 1);
        let deadline = Instant::now() + Duration::from_secs(60);
        assert_eq!(partition.deleted(1, |_| false, deadline).await.unwrap(), 1);
        let mut waiting = Box::pin(partition.deleted(1, |_| true, deadline));
        assert!(has_not_ended(&mut waiting).await);
        let deleted = Position { start_offset: 1, ..has(1) };
        partition.followed(&deleted, 5, 0).unwrap();
        assert_eq!(waiting.await.unwrap(), 1);
    }

    #[tokio::test]
    async fn no_member_of_the_isr_lacks_an_acknowledged_deletion() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.followed(&has(1), 4, 0).unwrap();
        partition.delete_records(1).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let deleted = || Box::pin(partition.deleted(1, |_| false, deadline));
        assert!(has_not_ended(&mut deleted()).await, "a fenced member");

        partition.lead(with_follower(5, &[NODE]), 0);
        assert!(partition.followed(&has(1), 5, 0).unwrap());
        assert!(has_not_ended(&mut deleted()).await, "a proposed member");
        partition.reject_isr(&partition.proposed_isr().unwrap());
        assert_eq!(deleted().await.unwrap(), 1);
        assert!(!partition.followed(&has(1), 5, 0).unwrap());

        partition.lead(leadership(2, 6), 0);
        partition.lead(with_follower(7, &[NODE]), 0);
        assert!(!partition.followed(&has(1), 7, 0).unwrap(), "a new leader");
        let caught_up = Position { start_offset: 1, ..has(1) };
        assert!(partition.followed(&caught_up, 7, 0).unwrap());
    }

    /// The end of tiering raises the start offset in this way, and an ISR below its minimum does not move the high watermark.
    #[test]
    fn a_follower_needs_no_start_offset_above_the_high_watermark() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.lead(with_follower(4, &[NODE, 2]), 0);
        partition.append_marker(&MARKER, 0).unwrap();
        partition.log().delete_records(1).unwrap();
        partition.lead(with_follower(6, &[NODE]), 0);
        assert!(partition.followed(&has(1), 6, 0).unwrap());
    }

    #[test]
    fn a_proposal_ends_when_the_metadata_changes_the_partition() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.lead(with_follower(4, &[NODE]), 0);
        assert!(partition.followed(&has(0), 4, 0).unwrap());
        let proposal = partition.proposed_isr().expect("the follower wants in");
        assert_eq!((proposal.partition_epoch, proposal.isr.len()), (4, 2));
        partition.lead(Leadership { partition_epoch: 5, ..with_follower(4, &[NODE]) }, 0);
        assert_eq!(partition.proposed_isr(), None);
        // The controller's response arrives late.
        partition.accept_isr(&proposal, 5, vec![NODE, 2], 0);
        assert_eq!(partition.leadership().isr, [NODE]);
        assert!(partition.followed(&has(0), 4, 0).unwrap());
        partition.reject_isr(&proposal);
        assert!(partition.proposed_isr().is_some(), "it was another proposal");
        assert!(matches!(partition.followed(&has(0), 3, 0), Err(Error::FencedLeaderEpoch)));
    }

    /// Another broker may have led in the missed epoch, and the follower may have truncated its log.
    #[test]
    fn after_an_epoch_that_it_has_missed_a_leader_waits_to_hear_what_followers_have() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        // One in-sync replica is too few to commit anything.
        partition.lead(with_follower(4, &[NODE]), 0);
        let (batch, origin) = MARKER.batch(0);
        let appended = partition.append_admitted(
            &mut partition.lock().unwrap(),
            &batch,
            origin,
            false,
            None,
            0,
        );
        assert_eq!(appended.unwrap().end_offset, 1);
        partition.followed(&has(1), 4, 0).unwrap();
        assert_eq!(partition.high_watermark(), 0);
        partition.lead(with_follower(6, &[NODE, 2]), 0);
        assert_eq!(partition.high_watermark(), 0);
        partition.followed(&has(1), 6, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
    }

    /// A proposal that was made in this partition epoch.
    fn proposed(partition_epoch: i32) -> IsrProposal {
        IsrProposal { leader_epoch: 4, partition_epoch, isr: Vec::new(), isr_before: Vec::new() }
    }

    /// The position of the follower, node 2, with this log end offset.
    fn has(end_offset: i64) -> Position {
        Position { broker_id: 2, broker_epoch: 7, end_offset, start_offset: 0, may_join: true }
    }

    fn with_follower(leader_epoch: i32, isr: &[i32]) -> Leadership {
        Leadership {
            replicas: vec![NODE, 2],
            isr: isr.to_vec(),
            min_insync_replicas: 2,
            ..leadership(NODE, leader_epoch)
        }
    }

    async fn has_not_ended<T>(future: &mut (impl Future<Output = T> + Unpin)) -> bool {
        tokio::select! {
            biased;
            _ = future => false,
            () = std::future::ready(()) => true,
        }
    }
}
