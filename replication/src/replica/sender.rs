//! The follower that has sent a Fetch, as the cluster image knows it.

use cluster::ClusterImage;

use super::leader::FollowerPosition;
use crate::partition::{Error, Partition};

/// A broker that fetches as a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FetchingReplica {
    broker_id: i32,
    broker_epoch: i64,
    /// The request has an older broker epoch than the current registration.
    is_stale: bool,
    is_active: bool,
}

impl FetchingReplica {
    /// Looks up the broker's registration in `image`. `broker_epoch` is -1 if the request has none.
    pub fn new(image: &ClusterImage, broker_id: i32, broker_epoch: i64) -> Self {
        let registration = image.brokers.get(&broker_id);
        Self {
            broker_id,
            broker_epoch,
            is_stale: registration
                .is_some_and(|broker| 0 <= broker_epoch && broker_epoch < broker.epoch),
            is_active: registration.is_some_and(|broker| {
                broker.is_active() && (broker_epoch < 0 || broker_epoch == broker.epoch)
            }),
        }
    }

    /// Checks that the sender is a follower of the partition. `leader_epoch` is the epoch in the request, or -1. A sender that names an
    /// epoch but is no replica gets UNKNOWN_LEADER_EPOCH, because it may have learned of its new replica before this broker has.
    pub fn check(&self, partition: &Partition, leader_epoch: i32) -> Result<(), Error> {
        let leadership = partition.leadership();
        let is_replica =
            self.broker_id != leadership.leader && leadership.replicas.contains(&self.broker_id);
        if is_replica && !self.is_stale {
            Ok(())
        } else if !is_replica && 0 <= leader_epoch {
            Err(Error::UnknownLeaderEpoch)
        } else {
            Err(Error::NotAReplica { leader: leadership.leader, epoch: leadership.leader_epoch })
        }
    }

    /// Whether the follower is in the ISR. If it is not, any of its fetches may qualify it to join.
    pub fn is_in_sync(&self, partition: &Partition) -> bool {
        partition.leadership().isr.contains(&self.broker_id)
    }

    /// Returns the follower's position, given the fetch offset and the log start offset in its request.
    pub fn position(&self, end_offset: i64, start_offset: i64) -> FollowerPosition {
        FollowerPosition {
            broker_id: self.broker_id,
            broker_epoch: self.broker_epoch,
            end_offset,
            start_offset,
            may_join: self.is_active,
        }
    }
}
