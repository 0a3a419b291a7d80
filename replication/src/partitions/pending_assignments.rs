//! The log directories of replicas that this broker has yet to report to the controller, by AssignReplicasToDirs.

use std::{collections::HashSet, sync::Arc};

use cluster::{ClusterImage, LOST_DIRECTORY, PartitionInfo};
use controller::decisions::directories::{DirectoryAssignment, has_directory_ids};
use storage::lock_order::{RankedMutex, ranks};
use uuid::Uuid;

use super::{
    log_directories::LogDirectories,
    replica_table::{ReplicaState, ReplicaTable},
};

pub(super) struct PendingAssignments {
    node_id: i32,
    directories: LogDirectories,
    /// The topics that may have a replica in another directory than the controller knows.
    topic_ids: RankedMutex<HashSet<Uuid>, { ranks::PENDING_ASSIGNMENTS }>,
}

impl PendingAssignments {
    pub(super) fn new(node_id: i32, directories: LogDirectories) -> Self {
        Self { node_id, directories, topic_ids: RankedMutex::default() }
    }

    pub(super) fn add_topics(&self, topic_ids: impl IntoIterator<Item = Uuid>) {
        self.topic_ids.lock().extend(topic_ids);
    }

    /// Returns the assignments that `image` lacks, and forgets the topics whose directories are all correct in `image`.
    pub(super) fn missing_from(
        &self,
        image: &ClusterImage,
        table: &ReplicaTable,
    ) -> Vec<DirectoryAssignment> {
        if !has_directory_ids(image) {
            return Vec::new();
        }
        let mut topic_ids = self.topic_ids.lock();
        let replicas = table.load();
        let mut assignments = Vec::new();
        topic_ids.retain(|&topic_id| {
            let Some(local) = replicas.topic_by_id(topic_id) else {
                return false;
            };
            let Some(topic) = image.topic_by_id(topic_id) else {
                // The topic stays pending, because the image may be older than the topic.
                return true;
            };
            let count_before = assignments.len();
            for (&index, info) in &topic.partitions {
                if let Some(state) = local.state(index)
                    && let Some(directory) = self.unreported_directory(state, info)
                {
                    assignments.push(DirectoryAssignment { topic_id, index, directory });
                }
            }
            count_before < assignments.len() || !Arc::ptr_eq(topic, local.metadata())
        });
        assignments
    }

    /// Whether the controller could elect a replica that has no log, because `image` still has it in a directory that works.
    pub(super) fn has_unreported_loss(&self, image: &ClusterImage, table: &ReplicaTable) -> bool {
        table.load().topics().any(|local| {
            let topic = image.topic_by_id(local.id());
            local
                .offline()
                .filter_map(|(index, _)| topic?.partitions.get(&index))
                .any(|info| 1 < info.replicas.len() && self.directories.assigned(info).is_some())
        })
    }

    /// Returns the id of a replica's directory, unless the controller knows it already.
    fn unreported_directory(&self, state: &ReplicaState, info: &PartitionInfo) -> Option<Uuid> {
        let directory = match state.partition() {
            Some(partition) => partition.location().directory.id(),
            // The replica has no log although its assigned directory works. Only reporting it as lost lets the controller elect another
            // replica.
            None if 1 < info.replicas.len() && !self.directories.is_assigned_offline(info) => {
                LOST_DIRECTORY
            }
            None => return None,
        };
        (info.directory_of(self.node_id) != Some(directory)).then_some(directory)
    }
}
