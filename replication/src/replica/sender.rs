//! The follower that has sent a Fetch, as the cluster image knows it.

use cluster::ClusterImage;

use super::leader::Position;
use crate::partition::{Error, Partition};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Follower {
    broker_id: i32,
    broker_epoch: i64,
    /// The request has an older broker epoch than the current registration.
    is_stale: bool,
    is_active: bool,
}

impl Follower {
    /// `broker_epoch` is -1 if the request does not name it.
    pub fn new(image: &ClusterImage, broker_id: i32, broker_epoch: i64) -> Self {
        let known = image.brokers.get(&broker_id);
        Self {
            broker_id,
            broker_epoch,
            is_stale: known.is_some_and(|it| 0 <= broker_epoch && broker_epoch < it.epoch),
            is_active: known
                .is_some_and(|it| it.is_active() && (broker_epoch < 0 || broker_epoch == it.epoch)),
        }
    }

    /// Does the follower have a replica? It may have heard of a new one before this broker has. `leader_epoch` is the one that the
    /// request names, or -1.
    pub fn check(&self, partition: &Partition, leader_epoch: i32) -> Result<(), Error> {
        let leadership = partition.leadership();
        let is_replica =
            self.broker_id != leadership.leader && leadership.replicas.contains(&self.broker_id);
        match is_replica {
            true if !self.is_stale => Ok(()),
            false if 0 <= leader_epoch => Err(Error::UnknownLeaderEpoch),
            _ => Err(Error::NotAReplica {
                leader: leadership.leader,
                epoch: leadership.leader_epoch,
            }),
        }
    }

    /// Is the follower in the ISR? If not, any of its fetches may qualify it to join.
    pub fn is_in_sync(&self, partition: &Partition) -> bool {
        partition.leadership().isr.contains(&self.broker_id)
    }

    /// The follower's position, with the log end offset and the log start offset of its fetch.
    pub fn position(&self, end_offset: i64, start_offset: i64) -> Position {
        Position {
            broker_id: self.broker_id,
            broker_epoch: self.broker_epoch,
            end_offset,
            start_offset,
            may_join: self.is_active,
        }
    }
}
