//! The metadata of a topic and its partitions, and its conversion from and to records.

use std::{collections::BTreeMap, sync::Arc};

use protocol::records::metadata::{PartitionChangeRecord, PartitionRecord};
use uuid::Uuid;

/// A topic id and a partition index.
pub type PartitionKey = (Uuid, i32);

/// The leader of a partition that has none.
pub const NO_LEADER: i32 = -1;

/// The directory of a replica whose broker has not reported one yet.
pub const UNASSIGNED_DIRECTORY: Uuid = Uuid::from_u128(1);

/// A replica in this directory is offline: its broker cannot open its log.
pub const LOST_DIRECTORY: Uuid = Uuid::from_u128(2);

/// The directory of a replica that was created before directory ids existed.
const MIGRATING_DIRECTORY: Uuid = Uuid::from_u128(0);

/// The leader in a change record that leaves the leader as it is.
pub const LEADER_UNCHANGED: i32 = -2;

/// The leader recovery state after an unclean election.
pub const RECOVERING: i8 = 1;
/// The leader recovery state at all other times.
pub const RECOVERED: i8 = 0;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: Uuid,
    pub name: Arc<str>,
    pub partitions: BTreeMap<i32, Arc<PartitionInfo>>,
}

/// A partition's replicas, leader and epochs, as the controller has decided them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// The ids of the brokers with a replica. The first is the preferred leader.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub removing_replicas: Vec<i32>,
    pub adding_replicas: Vec<i32>,
    pub leader: i32,
    /// Whether the leader comes from an unclean election, and has not yet reported that it has recovered.
    pub leader_recovering: bool,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// The log directory of each of `replicas`, in the same order.
    pub directories: Vec<Uuid>,
    /// The replicas that left the ISR with all committed records, and have had no unclean shutdown since (KIP-966).
    pub eligible_leader_replicas: Vec<i32>,
    pub last_known_eligible_leader_replicas: Vec<i32>,
}

impl PartitionInfo {
    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    pub fn preferred_leader(&self) -> i32 {
        self.replicas.first().copied().unwrap_or(NO_LEADER)
    }

    /// The log directory of the replica on `broker`, as last reported.
    pub fn directory_of(&self, broker: i32) -> Option<Uuid> {
        let at = self.replicas.iter().position(|id| *id == broker)?;
        self.directories.get(at).copied()
    }

    pub fn is_reassigning(&self) -> bool {
        !self.removing_replicas.is_empty() || !self.adding_replicas.is_empty()
    }

    /// The replication factor after the current reassignment has completed.
    pub fn factor_after_reassignment(&self) -> usize {
        let stay = self.replicas.iter().filter(|id| !self.removing_replicas.contains(id));
        stay.count()
    }

    pub fn change(&mut self, record: &PartitionChangeRecord) {
        fn set<T: Clone>(field: &mut T, to: &Option<T>) {
            if let Some(to) = to {
                *field = to.clone();
            }
        }
        set(&mut self.isr, &record.isr);
        set(&mut self.replicas, &record.replicas);
        set(&mut self.directories, &record.directories);
        set(&mut self.removing_replicas, &record.removing_replicas);
        set(&mut self.adding_replicas, &record.adding_replicas);
        set(&mut self.eligible_leader_replicas, &record.eligible_leader_replicas);
        set(&mut self.last_known_eligible_leader_replicas, &record.last_known_elr);
        if record.leader != LEADER_UNCHANGED {
            self.leader = record.leader;
            self.leader_epoch += 1;
        }
        if record.leader_recovery_state != -1 {
            self.leader_recovering = record.leader_recovery_state == RECOVERING;
        }
        self.partition_epoch += 1;
    }

    pub fn record(&self, topic_id: Uuid, partition_id: i32) -> PartitionRecord {
        let unless_empty = |ids: &Vec<i32>| (!ids.is_empty()).then(|| ids.clone());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing_replicas.clone(),
            adding_replicas: self.adding_replicas.clone(),
            leader: self.leader,
            leader_recovery_state: i8::from(self.leader_recovering),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: unless_empty(&self.eligible_leader_replicas),
            last_known_elr: unless_empty(&self.last_known_eligible_leader_replicas),
        }
    }
}

impl From<&PartitionRecord> for PartitionInfo {
    fn from(record: &PartitionRecord) -> PartitionInfo {
        PartitionInfo {
            replicas: record.replicas.clone(),
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            leader: record.leader,
            leader_recovering: record.leader_recovery_state == RECOVERING,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            directories: record.directories.clone(),
            eligible_leader_replicas: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_eligible_leader_replicas: record.last_known_elr.clone().unwrap_or_default(),
        }
    }
}

/// Whether the metadata names a specific directory for a replica.
pub fn is_assigned(directory: Uuid) -> bool {
    directory != UNASSIGNED_DIRECTORY && directory != MIGRATING_DIRECTORY
}

/// Whether a replica in `directory` may be online. It is assumed to be if it has no assigned directory, or if its broker's directories are
/// unknown.
pub fn may_be_online(directory: Uuid, online: &[Uuid]) -> bool {
    !is_assigned(directory) || online.is_empty() || online.contains(&directory)
}

/// A topic in a request to the controller to create it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewTopic {
    pub name: String,
    /// The number of partitions. It is -1 if the default applies, or if there are `assignments`.
    pub partition_count: i32,
    /// The replication factor. It is -1 if the default applies, or if there are `assignments`.
    pub replication_factor: i16,
    /// The replicas of each partition index, if the client has chosen them.
    pub assignments: Vec<(i32, Vec<i32>)>,
    pub configs: Vec<(String, Option<String>)>,
}
