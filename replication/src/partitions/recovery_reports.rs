//! The reports on this broker's logs that the controller needs for an [unclean recovery](controller::decisions::recovery).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::{ClusterImage, PartitionInfo, PartitionKey, Topic};
use controller::decisions::recovery::{BrokerReport, ReplicaLogReport, awaits_sync, wants_reports};
use storage::lock_order::{RankedMutex, ranks};
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    log_directories::LogDirectories,
    replica_table::{ReplicaMap, ReplicaState, ReplicaTable},
};
use crate::partition::checkpoint_start_offsets;

pub(super) struct RecoveryReports {
    node_id: i32,
    directories: LogDirectories,
    /// The topics with a partition that [wants reports](wants_reports). Receivers are also woken when there is more to report.
    topic_ids: watch::Sender<BTreeSet<Uuid>>,
    /// For each partition that [awaits a sync](awaits_sync), the partition epoch in which this broker has synced its log.
    synced_epochs: RankedMutex<BTreeMap<PartitionKey, i32>, { ranks::SYNCED_EPOCHS }>,
}

impl RecoveryReports {
    pub(super) fn new(node_id: i32, directories: LogDirectories) -> Self {
        Self {
            node_id,
            directories,
            topic_ids: watch::Sender::default(),
            synced_epochs: RankedMutex::default(),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<BTreeSet<Uuid>> {
        self.topic_ids.subscribe()
    }

    /// Updates the topics to report on, after the `changed` topics of `image` have been applied.
    pub(super) fn update_topics(&self, image: &ClusterImage, changed: &[&Arc<Topic>]) {
        let is_reported = |topic: &Topic| topic.partitions.values().any(|info| wants_reports(info));
        self.topic_ids.send_if_modified(|ids| {
            ids.retain(|id| image.topic_by_id(*id).is_some_and(|topic| is_reported(topic)));
            let mut reported = changed.iter().filter(|topic| is_reported(topic)).peekable();
            let has_changes = reported.peek().is_some();
            ids.extend(reported.map(|topic| topic.id));
            has_changes
        });
    }

    /// Reports the log ends of the partitions without a leader. For the others, it reports the partition epoch in which the log was synced.
    pub(super) fn build(&self, table: &ReplicaTable) -> BrokerReport {
        let replicas = table.load();
        let mut report = BrokerReport::default();
        for (key, state, info) in self.reported_replicas(&replicas) {
            if info.has_leader() {
                report.synced.extend(self.synced_epochs.lock().get_key_value(&key));
            } else if let Some(partition) = state.partition() {
                report.logs.insert(key, partition.log_end_report());
            } else if state.is_lost() && !self.directories.may_be_in_failed_directory(info) {
                report
                    .logs
                    .insert(key, ReplicaLogReport { leader_epoch: info.leader_epoch, log: None });
            }
        }
        report
    }

    /// Syncs the logs whose ISR has lost a replica, with one call for each log directory.
    pub(super) fn sync_after_isr_shrinks(&self, table: &ReplicaTable) {
        let replicas = table.load_full();
        let before = self.synced_epochs.lock().clone();
        let mut synced = BTreeMap::new();
        let mut outcomes = BTreeMap::new();
        for (key, state, info) in self.reported_replicas(&replicas) {
            let is_due = awaits_sync(info) && info.isr.contains(&self.node_id);
            let Some(partition) = state.partition().filter(|it| is_due && !it.is_suspended())
            else {
                continue;
            };
            let directory = Arc::clone(&partition.location().directory);
            // A failure takes the directory offline, which is logged.
            let sync = || !directory.is_hung() && directory.sync().is_ok();
            if before.get(&key) == Some(&info.partition_epoch)
                || *outcomes.entry(directory.id()).or_insert_with(sync)
            {
                synced.insert(key, info.partition_epoch);
            }
        }
        *self.synced_epochs.lock() = synced;
        self.topic_ids.send_if_modified(|_| outcomes.values().any(|is_synced| *is_synced));
    }

    /// Raises the start offsets of logs to those in `deletions`, which other replicas have reached, and checkpoints them.
    pub(super) fn advance_start_offsets(&self, table: &ReplicaTable, deletions: &BrokerReport) {
        let replicas = table.load_full();
        let advanced = self.reported_replicas(&replicas).filter_map(|(key, state, _)| {
            let report = deletions.logs.get(&key)?;
            let partition = state.partition()?;
            let start_offset = report.log.as_ref()?.start_offset?;
            // Errors are ignored: the controller repeats its request, and an error of the disk takes the directory offline.
            partition.advance_start_offset(report.leader_epoch, start_offset).ok()?;
            Some(Arc::clone(partition))
        });
        let outcomes = checkpoint_start_offsets(&Vec::from_iter(advanced));
        self.topic_ids.send_if_modified(|_| outcomes.iter().any(Result::is_ok));
    }

    fn reported_replicas<'a>(
        &self,
        replicas: &'a ReplicaMap,
    ) -> impl Iterator<Item = (PartitionKey, &'a ReplicaState, &'a PartitionInfo)> {
        let ids = self.topic_ids.borrow().clone();
        ids.into_iter().filter_map(|id| replicas.topic_by_id(id)).flat_map(|topic| {
            topic.states().filter_map(|(index, state)| {
                let info = topic.metadata().partitions.get(&index)?;
                wants_reports(info).then(|| ((topic.id(), index), state, &**info))
            })
        })
    }
}
