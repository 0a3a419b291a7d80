//! AlterPartition: ISR changes that partition leaders propose (pure).
//!
//! A leader proposes a new ISR, and uses the old one until the change is committed. The checks and error codes follow the order of Apache
//! Kafka's `ReplicationControlManager.alterPartition`.

use cluster::{ClusterImage, PartitionInfo, Topic};
use protocol::records::metadata::MetadataRecord;
use uuid::Uuid;

use super::{
    Decision, DecisionContext, brokers,
    disks::{DiskReports, DiskState, blocks_writes, state_of},
    handovers,
    partition_change::PartitionChange,
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The ISR that the leader of a partition proposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    pub topic_id: Uuid,
    pub index: i32,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub isr: Vec<IsrMember>,
    /// Whether the leader is still recovering from an unclean election.
    pub recovering: bool,
}

/// A member of a proposed ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsrMember {
    pub broker_id: i32,
    /// The broker epoch in the follower's fetch requests, or -1 if the leader does not know it.
    pub broker_epoch: i64,
}

/// The state of a partition after a proposal was accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderAndIsr {
    pub leader: i32,
    pub leader_epoch: i32,
    pub isr: Vec<i32>,
    pub recovering: bool,
    pub partition_epoch: i32,
}

/// Accepts or refuses each proposal on its own. All are refused if `broker_epoch` is stale.
///
/// A proposal that completes a reassignment can elect another leader. It is applied, and its response is NEW_LEADER_ELECTED. A replica may
/// not join the ISR if the disk `reports` would remove it again. A replica on a hung disk can look caught up, because its last fetch may
/// have been waiting at the leader.
pub fn alter(
    ctx: &DecisionContext<'_>,
    broker_id: i32,
    broker_epoch: i64,
    proposals: &[IsrProposal],
    reports: &DiskReports,
) -> Decision<ChangeOutcome<Vec<ChangeOutcome<LeaderAndIsr>>>> {
    if let Err(refusal) = brokers::check_epoch(ctx.image, broker_id, broker_epoch) {
        return Decision::refused(Err(refusal));
    }
    let mut records = Vec::new();
    let mut accept = |proposal: &IsrProposal| {
        let (topic, partition) = check(ctx.image, broker_id, proposal)?;
        let mut joining =
            proposal.isr.iter().map(|it| it.broker_id).filter(|id| !partition.isr.contains(id));
        let has_enough = || {
            PartitionChange::of(ctx, topic, proposal.index, partition).min_isr()
                < proposal.isr.len()
        };
        if joining.any(|id| {
            state_of(reports, partition, id) == DiskState::Hung
                || blocks_writes(reports, partition, id) && has_enough()
        }) {
            return Err(ChangeRefusal::bare(RefusalCause::IneligibleReplica));
        }
        let change = PartitionChange {
            isr: proposal.isr.iter().map(|member| member.broker_id).collect(),
            recovered: !proposal.recovering,
            ..PartitionChange::of(ctx, topic, proposal.index, partition)
        };
        let mut updated = PartitionInfo::clone(partition);
        if let Some(change) = change.unclean_if_configured().record() {
            if !handovers::allows(ctx, &change) {
                // The refusal is only temporary, because the leader proposes the new replica again at that replica's next fetch.
                return Err(ChangeRefusal::bare(RefusalCause::IneligibleReplica));
            }
            updated.change(&change);
            records.push(MetadataRecord::PartitionChange(change));
        }
        if updated.leader != broker_id {
            return Err(ChangeRefusal::bare(RefusalCause::NewLeaderElected));
        }
        Ok(LeaderAndIsr {
            leader: updated.leader,
            leader_epoch: updated.leader_epoch,
            isr: updated.isr,
            recovering: updated.leader_recovering,
            partition_epoch: updated.partition_epoch,
        })
    };
    let response = proposals.iter().map(&mut accept).collect();
    Decision::accepted(records, response)
}

fn check<'a>(
    image: &'a ClusterImage,
    broker_id: i32,
    proposal: &IsrProposal,
) -> ChangeOutcome<(&'a Topic, &'a PartitionInfo)> {
    let topic = image
        .topic_by_id(proposal.topic_id)
        .ok_or_else(|| ChangeRefusal::bare(RefusalCause::UnknownTopicId))?;
    let partition = topic
        .partitions
        .get(&proposal.index)
        .ok_or_else(|| ChangeRefusal::bare(RefusalCause::UnknownTopicOrPartition))?;
    let refused = |reason| Err(ChangeRefusal::bare(reason));
    // The leader has seen metadata that this controller has not, so another controller must be the active one.
    if partition.leader_epoch < proposal.leader_epoch
        || partition.partition_epoch < proposal.partition_epoch
    {
        return refused(RefusalCause::NotController);
    }
    if proposal.leader_epoch < partition.leader_epoch {
        return refused(RefusalCause::FencedLeaderEpoch);
    }
    if partition.leader != broker_id {
        return refused(RefusalCause::InvalidRequest);
    }
    if proposal.partition_epoch < partition.partition_epoch {
        return refused(RefusalCause::InvalidUpdateVersion);
    }
    let ids: Vec<i32> = proposal.isr.iter().map(|member| member.broker_id).collect();
    let is_valid =
        |(at, id): (usize, &i32)| partition.replicas.contains(id) && !ids[..at].contains(id);
    if !ids.iter().enumerate().all(is_valid) || !ids.contains(&partition.leader) {
        return refused(RefusalCause::InvalidRequest);
    }
    if proposal.recovering && (1 < ids.len() || !partition.leader_recovering) {
        return refused(RefusalCause::InvalidRequest);
    }
    let is_eligible = |member: &IsrMember| {
        image.brokers.get(&member.broker_id).is_some_and(|broker| {
            broker.is_active() && [-1, broker.epoch].contains(&member.broker_epoch)
        })
    };
    if !proposal.isr.iter().all(is_eligible) {
        return refused(RefusalCause::IneligibleReplica);
    }
    Ok((topic, partition))
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn the_isr_shrinks_and_expands_as_the_leader_proposes() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2]
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2]",
        );
    }

    #[test]
    fn a_replica_that_leaves_the_isr_below_its_minimum_is_eligible() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1] eligible [2]
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2]",
        );
    }

    #[test]
    fn only_the_leader_may_propose_and_only_active_replicas_may_join() {
        check(
            "broker 1
             broker 2
             broker 3
             create orders 0:1,2 => 1x2
             isr 2 orders-0 1,2 => InvalidRequest
             isr 1 orders-0 2 => InvalidRequest
             isr 1 orders-0 1,1 => InvalidRequest
             isr 1 orders-0 1,3 => InvalidRequest
             isr 1 orders-7 1 => UnknownTopicOrPartition
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1]
             fence 2
             isr 1 orders-0 1,2 => IneligibleReplica",
        );
    }

    #[test]
    fn a_replica_whose_directory_hangs_does_not_join() {
        check(
            "broker 1
             broker 2 dirs=220
             create orders 0:1,2 => 1x2
             disks 2 220=hung => 1
             isr 1 orders-0 1,2 => IneligibleReplica
             disks 2 220=slow => 0
             isr 1 orders-0 1,2 => leader 1 epoch 0 isr [1, 2] in [1001, 220]",
        );
    }

    #[test]
    fn a_proposal_from_another_epoch_changes_nothing() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             isr 1 orders-0 1 leader=-1 => FencedLeaderEpoch
             isr 1 orders-0 1 leader=1 => NotController
             isr 1 orders-0 1 partition=-1 => InvalidUpdateVersion
             isr 1 orders-0 1 partition=1 => NotController
             show orders-0 => leader 1 epoch 0 isr [1, 2]",
        );
    }

    #[test]
    fn an_unclean_leader_reports_when_it_has_recovered() {
        check(
            "broker 1
             create orders 0:1 => 1x1
             kill 1
             show orders-0 => leader 1 epoch 2 isr [1] recovering
             isr 1 orders-0 1 => leader 1 epoch 2 isr [1]
             isr 1 orders-0 1 recovering => InvalidRequest",
        );
    }
}
