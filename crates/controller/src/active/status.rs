//! The controller's state, for metrics.

use protocol::program::Part;

use super::Controller;
use crate::metadata::{QuorumStatus, RaftRole};

impl Controller {
    /// This node's state in the quorum.
    pub fn status(&self) -> QuorumStatus {
        let quorum = self.quorum();
        let observed = self.shared.voters.observer.leader();
        let leader = observed.map(|it| it.id).or(self.leader().borrow().id);
        let voted_for = self.shared.voters.node.voted_for();
        let own = Some(self.shared.node_id);
        QuorumStatus {
            role: match leader {
                _ if self.part() != Part::Voter => RaftRole::Observer,
                Some(_) if leader == own => RaftRole::Leader,
                Some(_) => RaftRole::Follower,
                None if voted_for == own => RaftRole::Candidate,
                None => RaftRole::Unattached,
            },
            leader,
            voted_for,
            epoch: quorum.epoch,
            high_watermark: quorum.high_watermark,
            // The log ends at the high watermark, because only committed records are in the metadata log.
            log_end_offset: quorum.high_watermark,
            ..self.shared.voters.node.monitor.status()
        }
    }
}
