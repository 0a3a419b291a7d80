//! What a controller shows of itself in metrics.

use protocol::{program::Part, records::metadata::MetadataRecord};

use super::Controller;
use crate::{
    cluster::{ClusterImage, RECOVERING},
    metadata::{Role, Status},
};

impl Controller {
    /// This node's part in the quorum.
    pub fn status(&self) -> Status {
        let quorum = self.quorum();
        let observed = self.shared.voters.watch_observed().borrow().clone();
        let leader = observed.map(|it| it.id).or(self.leader().borrow().id);
        let voted_for = self.shared.voters.voted_for();
        let own = Some(self.shared.node_id);
        Status {
            role: match leader {
                _ if self.part() != Part::Voter => Role::Observer,
                Some(_) if leader == own => Role::Leader,
                Some(_) => Role::Follower,
                None if voted_for == own => Role::Candidate,
                None => Role::Unattached,
            },
            leader,
            voted_for,
            epoch: quorum.epoch,
            high_watermark: quorum.high_watermark,
            // Only committed records are in the metadata log.
            log_end_offset: quorum.high_watermark,
            ..self.shared.voters.monitor().status()
        }
    }
}

/// How many of these records elect a leader that may lack committed records. One whose log was compared with an eligible one's does not.
pub(super) fn unclean_elections(before: &ClusterImage, records: &[MetadataRecord]) -> u64 {
    let is_unclean = |record: &MetadataRecord| {
        let MetadataRecord::PartitionChange(change) = record else {
            return None;
        };
        let topic = before.topic_by_id(change.topic_id)?;
        let partition = topic.partitions.get(&change.partition_id)?;
        let mut clean = partition
            .isr
            .iter()
            .chain(&partition.eligible_leader_replicas);
        let recovers = change.leader_recovery_state == RECOVERING || partition.leader_recovering;
        Some(0 <= change.leader && recovers && !clean.any(|id| *id == change.leader))
    };
    records.iter().filter_map(is_unclean).map(u64::from).sum()
}
