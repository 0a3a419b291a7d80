//! The replicas on this broker: which there are, where their logs are, and how a new cluster image changes that.
//!
//! Looking a partition up takes no lock. Images are applied one at a time. That opens, creates and renames logs, so it must run on a
//! thread that may wait for the disk.
//!
//! [`Partitions`] is a facade. Each of its parts owns its data and its lock, which has a rank in the
//! [order of locks](storage::lock_order).

mod config_resolver;
mod deleted_logs;
mod deleted_topic;
mod high_watermark_checkpoint;
mod image_applier;
mod log_directories;
mod log_opening;
mod log_restorer;
mod log_retirement;
mod moved_logs;
mod pending_assignments;
mod recovery_reports;
mod registration_note;
mod relocation;
mod relocation_throttle;
mod replica_roles;
mod replica_table;
mod tiered;
mod unclaimed_logs;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::Arc,
};

use cluster::ClusterImage;
pub use cluster::is_tiered;
use controller::decisions::{
    directories::DirectoryAssignment, recovery::BrokerReport, undelete::plan::DeletedCopiesReport,
};
use network::task;
use storage::directory::Directory;
use tokio::sync::{Notify, watch};
use tracing::warn;
use uuid::Uuid;

pub use self::moved_logs::MovedLog;
use self::{
    config_resolver::ConfigResolver,
    deleted_logs::{DeletedLogs, PendingRemoval},
    high_watermark_checkpoint::HighWatermarkCheckpoint,
    image_applier::ImageApplier,
    log_directories::LogDirectories,
    log_restorer::LogRestorer,
    moved_logs::MovedLogs,
    pending_assignments::PendingAssignments,
    recovery_reports::RecoveryReports,
    registration_note::RegistrationNote,
    relocation::Relocations,
    replica_roles::ReplicaRoles,
    replica_table::{ReplicaState, ReplicaTable},
    unclaimed_logs::UnclaimedLogs,
};
pub use self::{
    relocation::Relocation,
    replica_table::{MissingPartition, TopicPartitions},
};
use crate::{
    partition::{LogLocation, Partition, PartitionSettings},
    replica::fetchers::Fetchers,
};

/// A callback that resolves a topic's settings from its overrides and the broker's current defaults.
pub type SettingsCallback = dyn Fn(&BTreeMap<String, String>) -> PartitionSettings + Send + Sync;

/// The replicas on this broker, and their log directories. Apache Kafka divides this work between `ReplicaManager` and `LogManager`.
pub struct Partitions {
    node_id: i32,
    directories: LogDirectories,
    configs: ConfigResolver,
    table: ReplicaTable,
    applier: ImageApplier,
    roles: ReplicaRoles,
    /// Each directory has one checkpoint.
    checkpoints: Vec<HighWatermarkCheckpoint>,
    assignments: PendingAssignments,
    deleted: DeletedLogs,
    restorer: LogRestorer,
    moved: MovedLogs,
    relocations: Relocations,
    recovery: RecoveryReports,
    /// Wakes the caller of [`Self::wait_for_directory_change`].
    directory_changes: Arc<Notify>,
    fetchers: Fetchers,
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Partitions({} topics)", self.table.load().topic_count())
    }
}

impl Partitions {
    /// Lists the logs in the directories. No log is opened before an image assigns its replica to this broker.
    ///
    /// `unusable` has the configured directories that could not be opened. `threads_per_directory` is the number of threads that open logs,
    /// for each directory (`num.recovery.threads.per.data.dir`).
    pub fn load(
        node_id: i32,
        directories: Vec<Arc<Directory>>,
        unusable: Vec<PathBuf>,
        threads_per_directory: usize,
        settings_of: Box<SettingsCallback>,
        fetchers: Fetchers,
        now: i64,
    ) -> Result<Self, storage::error::Error> {
        let mut deleted = DeletedLogs::default();
        let mut unclaimed = UnclaimedLogs::default();
        for directory in &directories {
            deleted.load(directory, now)?;
            unclaimed.load(directory)?;
        }
        let directory_changes = Arc::<Notify>::default();
        for directory in &directories {
            let changes = Arc::clone(&directory_changes);
            directory.when_offline(move || changes.notify_one());
        }
        let directories = LogDirectories::new(node_id, directories, unusable);
        let configs = ConfigResolver::new(node_id, settings_of);
        let note = RegistrationNote::new(node_id, directories.clone());
        Ok(Self {
            node_id,
            table: ReplicaTable::default(),
            applier: ImageApplier::new(unclaimed, threads_per_directory),
            roles: ReplicaRoles::new(configs.clone(), note),
            checkpoints: directories.all().iter().map(HighWatermarkCheckpoint::new).collect(),
            assignments: PendingAssignments::new(node_id, directories.clone()),
            deleted,
            restorer: LogRestorer::new(node_id, directories.clone(), configs.clone()),
            moved: MovedLogs::new(node_id),
            relocations: Relocations::default(),
            recovery: RecoveryReports::new(node_id, directories.clone()),
            directories,
            configs,
            directory_changes,
            fetchers,
        })
    }

    /// Stops the fetchers and closes all partitions, so that nothing is appended any more.
    pub fn close(&self) {
        self.fetchers.stop();
        for partition in self.all() {
            partition.close();
        }
    }

    pub fn topic(&self, name: &str) -> Option<Arc<TopicPartitions>> {
        self.table.load().topic(name).cloned()
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<TopicPartitions>> {
        self.table.load().topic_by_id(id).cloned()
    }

    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, MissingPartition> {
        self.table.load().topic(topic).ok_or(MissingPartition::Unknown)?.get(index)
    }

    /// Returns the online partitions, in no particular order.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.table.partitions()
    }

    /// Counts the replicas whose log is missing or could not be opened, whose directory has failed, or whose topic is tiered while this
    /// broker has no tiered storage.
    pub fn offline_count(&self) -> usize {
        self.table.load().states().filter(|state| state.partition().is_none()).count()
    }

    /// Returns the fetchers of the partitions that other brokers lead.
    pub fn fetchers(&self) -> &Fetchers {
        &self.fetchers
    }

    /// Applies a cluster image: opens and creates logs, renames those of removed replicas, and gives the partitions their leaders and
    /// configs. Blocks.
    pub fn apply(&self, image: &Arc<ClusterImage>, now: i64) {
        self.applier.apply(self, image, now);
    }

    /// Gives the open partitions their leaders and configs, unless they have those of a newer image. It may be called while an
    /// earlier image is still being applied, whose logs may take long to open.
    pub fn apply_roles(&self, image: &ClusterImage, now: i64) {
        self.roles.apply_roles(&self.table, &self.fetchers, image, now);
    }

    /// Gives all partitions their configs again, after the broker's defaults for topics have changed.
    pub fn reconfigure(&self) {
        self.applier.between_images(|| self.roles.reconfigure(&self.table));
    }

    /// Waits until the image with this offset has been applied, so that the partitions that it creates can be used.
    pub async fn wait_for_metadata_offset(&self, offset: i64) {
        self.applier.wait_for(|image| offset <= image.offset).await;
    }

    /// Waits until the applied image meets a condition.
    pub async fn wait_for_image(&self, condition: impl Fn(&ClusterImage) -> bool) {
        self.applier.wait_for(condition).await;
    }

    /// Returns the newest image that has been applied completely, or `None` before the first.
    pub fn applied_image(&self) -> Option<Arc<ClusterImage>> {
        self.applier.applied_image()
    }

    pub fn directories(&self) -> &[Arc<Directory>] {
        self.directories.all()
    }

    /// Returns the configured directories that could not be opened at startup.
    pub fn unusable_directories(&self) -> &[PathBuf] {
        self.directories.unusable()
    }

    /// Waits until a directory has failed, or a replica has a new directory. The caller then calls [`Self::take_offline`] and
    /// [`Self::unreported_assignments`].
    pub async fn wait_for_directory_change(&self) {
        self.directory_changes.notified().await;
    }

    /// Takes the partitions offline whose directory has failed. They stay offline until the broker restarts.
    pub fn take_offline(&self) {
        self.applier.between_images(|| {
            let mut replicas = self.table.copy();
            let mut failed = Vec::new();
            for topic in self.table.load_full().topics() {
                let mut states = Vec::new();
                for partition in topic.iter().filter(|it| it.location().directory.is_offline()) {
                    warn!(partition = %partition.name(), "the partition is offline");
                    states.push((partition.name().index, ReplicaState::Offline));
                    failed.push(Arc::clone(partition));
                }
                if !states.is_empty() {
                    replicas.update(topic.metadata(), states);
                }
            }
            self.table.publish(replicas);
            // The closed partitions leave their fetchers. A fetcher that kept one would tell the leader that the replica has all records,
            // and the replica would rejoin the ISR.
            failed.iter().for_each(|partition| partition.close());
            self.fetchers.follow(&failed);
        });
    }

    /// Returns the replicas for which `image` has the wrong log directory, or none. Each is returned until an image has it right.
    pub fn unreported_assignments(&self, image: &ClusterImage) -> Vec<DirectoryAssignment> {
        self.assignments.missing_from(image, &self.table)
    }

    /// Whether the controller could elect a replica that has no log here, because `image` still has it in a directory that works.
    pub fn has_unreported_loss(&self, image: &ClusterImage) -> bool {
        self.assignments.has_unreported_loss(image, &self.table)
    }

    /// Writes `replication-offset-checkpoint` in each directory that does not hang, if the file would change. Blocks.
    pub fn write_high_watermarks(&self) {
        for checkpoint in &self.checkpoints {
            checkpoint.write(&self.table);
        }
    }

    /// Starts to move a replica to another log directory, and returns at once. An earlier move to a different directory is cancelled. A
    /// replica that is in `to` already stays there.
    pub fn relocate(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        to: Arc<Directory>,
        clock: fn() -> i64,
    ) {
        let Some(relocation) = self.relocations.register(partition, to) else {
            return;
        };
        let partitions = Arc::clone(self);
        // No task waits for the move. Its outcome is logged, and DescribeLogDirs shows it.
        drop(task::spawn_blocking(move || {
            partitions.relocations.run(&relocation, clock, |old_location, old_folder| {
                partitions.finish_relocation(
                    relocation.partition(),
                    old_location,
                    old_folder,
                    clock,
                );
            });
        }));
    }

    /// Limits the bytes per second that all moves between directories copy together. `None` removes the limit.
    pub fn limit_relocations(&self, bytes_per_second: Option<u64>) {
        self.relocations.set_rate_limit(bytes_per_second);
    }

    /// Returns the moves between directories that are under way.
    pub fn relocations(&self) -> Vec<Arc<Relocation>> {
        self.relocations.underway()
    }

    /// Schedules the removal of a moved replica's old log, and the report of its new directory to the controller. `old_folder` is the new
    /// name of the old log, if that could be renamed.
    fn finish_relocation(
        &self,
        partition: &Partition,
        old_location: &LogLocation,
        old_folder: Option<String>,
        clock: fn() -> i64,
    ) {
        // The high watermark belongs in another directory's checkpoint now.
        self.checkpoints.iter().for_each(HighWatermarkCheckpoint::invalidate);
        self.applier.between_images(|| {
            if let Some(folder) = old_folder {
                self.deleted.schedule([PendingRemoval::of_open_log(old_location, folder, clock())]);
            }
            self.assignments.add_topics([partition.name().topic_id]);
        });
        self.directory_changes.notify_one();
    }
}

/// Full and hung disks. The partitions of a directory that hangs are suspended and not closed, because the directory may come back.
impl Partitions {
    /// Creates the new logs for which there was no room. Blocks.
    pub fn create_postponed_logs(&self, now: i64) {
        if self.applier.retry_lost_logs(self, now) {
            self.directory_changes.notify_one();
        }
    }

    /// Whether `to` has room for the replica, in addition to the bytes that other moves still have to copy to its file system. True if the
    /// replica is in `to`, or is already moving there.
    pub fn has_room_to_relocate(&self, partition: &Partition, to: &Arc<Directory>) -> bool {
        self.relocations.has_room(partition, to)
    }

    /// Returns the directories that have not failed and do not hang.
    pub fn responsive_directories(&self) -> impl Iterator<Item = &Arc<Directory>> {
        self.directories.responsive()
    }

    /// Marks `directory` as hung, so that its partitions refuse all requests. Never waits. Call [`Self::replace_fetchers`] next.
    pub fn suspend(&self, directory: &Arc<Directory>) {
        directory.set_hung(true);
        for partition in self.all().into_iter().filter(|partition| self.is_hung(partition)) {
            partition.suspend();
        }
    }

    /// Gives all partitions that are not suspended to new fetchers. An old fetcher may be stuck in an append, and have partitions of
    /// healthy directories too. May wait for the disk.
    pub fn replace_fetchers(&self) {
        self.fetchers.discard_all();
        let partitions = self.all();
        // The logs are flushed first: an old fetcher may have been waiting for a flush, and the new one reports the log's end at once.
        for partition in partitions.iter().filter(|partition| !partition.is_suspended()) {
            partition.flush_if_required();
        }
        self.fetchers.follow(&partitions);
    }

    /// Lets the partitions serve again whose directories are no longer marked as hung, with the newest leaders and configs. May wait
    /// for the disk.
    pub fn unsuspend(&self, now: i64) {
        self.roles.unsuspend(&self.table, &self.fetchers, |partition| self.is_hung(partition), now);
    }

    /// Whether the partition's directory hangs, or a move holds the partition's lock while its target directory hangs.
    fn is_hung(&self, partition: &Partition) -> bool {
        partition.location().directory.is_hung() || self.relocations.is_switching_to_hung(partition)
    }
}

/// The logs of deleted topics, and of replicas that were moved to other brokers.
impl Partitions {
    /// Sets how long deleted topics are kept, also those that were deleted earlier. With `None`, each has its `file.delete.delay.ms`.
    pub fn set_deleted_topic_retention(&self, retention_ms: Option<i64>) {
        self.deleted.set_retention(retention_ms);
    }

    /// Removes the files of the deleted logs in `directory` that have expired. Blocks.
    pub fn remove_expired_in(&self, directory: &Arc<Directory>, now: i64) {
        self.deleted.remove_expired(directory, now);
    }

    /// Frees space by removing the oldest deleted topic or moved replica in `directory` that no undelete holds, before it expires.
    /// Returns `false` if there is none. Blocks.
    pub fn remove_oldest_deleted(&self, directory: &Arc<Directory>) -> bool {
        self.deleted.remove_oldest(directory)
    }

    /// Whether the remote segments of a deleted topic must still stay. Returns `None` if they were not kept for an undelete.
    pub fn keeps_remote_segments(&self, topic_id: Uuid) -> Option<bool> {
        self.deleted.keeps_remote_segments(topic_id)
    }

    /// Returns the size of the deleted logs in `directory` that wait for their removal.
    pub fn deleted_bytes(&self, directory: &Arc<Directory>) -> u64 {
        self.deleted.size_bytes(directory)
    }

    /// Describes the logs that this broker keeps of all deleted topics, or of those with this name. `broker_epoch` is this broker's epoch.
    pub fn deleted_topics(
        &self,
        name: Option<&str>,
        broker_epoch: i64,
    ) -> Vec<DeletedCopiesReport> {
        self.deleted.reports(name, self.node_id, broker_epoch)
    }

    /// Checks and syncs the logs of a deleted topic, and holds them for an undelete: they are not removed for
    /// [`HOLD_MS`](controller::decisions::undelete::plan::HOLD_MS), also across a restart. Blocks.
    ///
    /// # Errors
    /// If the hold cannot be written, or if this broker may have begun to delete the topic's remote segments.
    pub fn hold_deleted_topic(&self, topic_id: Uuid, now: i64) -> std::io::Result<()> {
        self.restorer.hold(&self.deleted, topic_id, now)
    }

    /// Returns the logs whose replicas were found to have moved to other brokers since the last call.
    pub fn take_moved_logs(&self) -> Vec<MovedLog> {
        self.moved.take()
    }

    /// Deletes a moved log, after the caller has found that the partition's leader has its records. Its files stay for
    /// `file.delete.delay.ms`. Blocks.
    pub fn delete_moved_log(&self, moved: &MovedLog, now: i64) {
        if let Some(removal) = moved.delete(&self.configs, now) {
            self.deleted.schedule([removal]);
        }
    }
}

/// This broker's part in an [unclean recovery](controller::decisions::recovery).
impl Partitions {
    /// Describes the logs that the controller may want to compare, and the syncs that it waits for.
    pub fn recovery_report(&self) -> BrokerReport {
        self.recovery.build(&self.table)
    }

    /// Watches the ids of the topics that [`Self::recovery_report`] covers. The receiver is woken whenever there may be more to report.
    pub fn watch_reported_topics(&self) -> watch::Receiver<BTreeSet<Uuid>> {
        self.recovery.subscribe()
    }

    /// Syncs the logs whose ISR has lost a replica, with one call for each log directory. Blocks.
    pub fn sync_after_isr_shrinks(&self) {
        self.recovery.sync_after_isr_shrinks(&self.table);
    }

    /// Advances log start offsets to those in `deletions`, which other replicas have reached. The controller does not elect these replicas
    /// until then. Blocks.
    pub fn advance_start_offsets(&self, deletions: &BrokerReport) {
        self.recovery.advance_start_offsets(&self.table, deletions);
    }

    /// Writes the id of this process to the log directories. This must precede the registration, so that a crash during the registration
    /// does not make the directories look as if they were restored from a backup. Blocks.
    pub fn write_incarnation_id(&self, id: Uuid) {
        self.roles.registration_note().add_incarnation(id);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::AtomicI64, time::Duration};

    use cluster::{
        METADATA_VERSION, ResourceKind,
        mirrors::{MirrorEntry, MirrorState, MirroredTopic},
    };
    use controller::decisions::undelete::{
        decide,
        plan::{HOLD_MS, UndeletePlan, choose},
    };
    use network::stream::ConnectionSecurity;
    use protocol::{
        batch::TimestampType,
        records::metadata::{
            ConfigRecord, FeatureLevelRecord, MetadataRecord, PartitionRecord,
            RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
        },
    };
    use storage::{checkpoint::OffsetsByLog, config::LogSettings, disk, properties::NodeIdentity};

    use super::*;
    use crate::{
        admission::AdmissionRules,
        partition::tests::MARKER,
        replica::fetchers::{FetcherLimits, FetcherSettings},
    };

    const NODE: i32 = 1;
    const TOPIC_ID: Uuid = Uuid::from_u128(7);

    /// An idle replica would stay in the leader's fetch session as one that has everything.
    #[tokio::test]
    async fn a_replica_in_a_failed_directory_is_not_fetched_any_more() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        partitions.apply(&Arc::new(followed_topic()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partitions.fetchers().followed().len(), 1);

        let directory = &partitions.directories()[0];
        let failed = directory.set_topic_id("no-such-log", Uuid::from_u128(1));
        assert!(failed.is_err() && directory.is_offline());
        partitions.take_offline();
        assert_eq!(partitions.offline_count(), 1);
        assert!(partitions.fetchers().followed().is_empty());
        assert_eq!(partition.leadership().leader, cluster::NO_LEADER);
    }

    /// With the older minimum, a leader would commit records that too few replicas have.
    #[tokio::test]
    async fn an_image_that_is_applied_late_takes_nothing_back() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        let older = with_config(&image, "min.insync.replicas", "1");
        partitions.apply_roles(&with_config(&older, "min.insync.replicas", "2"), 0);
        partitions.apply(&Arc::new(older), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().min_insync_replicas, 2);
    }

    #[tokio::test]
    async fn high_watermarks_are_checkpointed_only_after_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        let alone = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            ..followed_partition(1)
        });
        image.replay(image.offset + 1, &alone).expect("it fits");
        partitions.apply(&Arc::new(image), 0);
        partitions.write_high_watermarks();
        let directory = &partitions.directories()[0];
        assert_eq!(directory.checkpointed_high_watermark("t-1"), Some(0));

        // Only a checkpoint that is built anew has the entry again.
        directory.checkpoint_high_watermarks(OffsetsByLog::new).unwrap();
        partitions.write_high_watermarks();
        assert_eq!(directory.checkpointed_high_watermark("t-1"), None);

        let partition = partitions.partition("t", 1).expect("it is here");
        partition.append_marker(&MARKER, 0).unwrap();
        partitions.write_high_watermarks();
        assert_eq!(directory.checkpointed_high_watermark("t-1"), Some(1));
    }

    #[tokio::test]
    async fn a_partition_gets_the_state_of_its_mirror_when_it_opens_and_with_each_epoch() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        let mut apply = |state, partition_id, leader_epoch| {
            let entry = MirroredTopic {
                topic_id: TOPIC_ID,
                name: "t".to_owned(),
                mirror: "m".to_owned(),
                source_topic_id: Uuid::from_u128(8),
                started_at_ms: 0,
                complete_at_ms: 0,
                takeover_epoch: None,
                state,
                marks: BTreeMap::new(),
            };
            let led = MetadataRecord::Partition(PartitionRecord {
                leader: NODE,
                leader_epoch,
                partition_epoch: leader_epoch,
                ..followed_partition(partition_id)
            });
            let state = MirrorEntry::State { topic_id: TOPIC_ID, state };
            for record in [MirrorEntry::Topic(&entry).into(), state.into(), led] {
                image.replay(image.offset + 1, &record).expect("it fits");
            }
            partitions.apply(&Arc::new(image.clone()), 0);
            let partition = partitions.partition("t", partition_id).expect("it is here");
            (partition.is_mirroring(), partition.is_sealed(), partition.log().end_offset())
        };
        let stopped = MirrorState::Stopped { leader_epoch: 2, partition_count: 2, at_ms: 0 };
        assert_eq!(apply(MirrorState::Mirroring, 0, 1), (true, false, 0));
        assert_eq!(apply(stopped, 0, 2), (false, true, 0));
        assert_eq!(apply(stopped, 1, 2), (false, true, 0), "a log that opens after the stop");
        assert_eq!(apply(stopped, 2, 0), (false, true, 0), "a partition that is added after it");
    }

    #[tokio::test]
    async fn a_verification_outlasts_a_move_to_another_directory() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let partitions = Arc::new(partitions(dir.path()));
        let mut image = followed_topic();
        let alone = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            ..followed_partition(1)
        });
        image.replay(image.offset + 1, &alone).expect("it fits");
        partitions.apply(&Arc::new(image), 0);
        let partition = partitions.partition("t", 1).expect("it is here");
        let guard = || partition.verification_guard(MARKER.producer_id, 0, false, 0);
        for _ in 0..2 {
            partition.append_marker(&MARKER, 0).unwrap();
        }
        // The copy sees only the second marker.
        partition.log().delete_records(1).unwrap();
        let before = guard().unwrap();

        partitions.relocate(&partition, directory(other.path()), || 0);
        while !partitions.relocations().is_empty() {
            tokio::task::yield_now().await;
        }
        assert!(partition.log().dir().starts_with(other.path()));
        assert_eq!(guard().unwrap(), before);
    }

    #[tokio::test]
    async fn a_new_replica_is_remembered_without_a_rewrite_of_many_high_watermarks() {
        let dir = tempfile::tempdir().unwrap();
        let first = partitions(dir.path());
        let many = || (0..1000).map(|index| (format!("u-{index}"), 0)).collect();
        first.directories()[0].checkpoint_high_watermarks(many).unwrap();
        let checkpoint = dir.path().join("replication-offset-checkpoint");
        let before = std::fs::read(&checkpoint).unwrap();
        first.apply(&Arc::new(with_leader(&followed_topic(), 0, -1)), 0);
        assert!(std::fs::read(&checkpoint).unwrap() == before);
        drop(first);

        // The broker was killed, and has lost the log.
        std::fs::remove_dir_all(dir.path().join("t-0")).unwrap();
        for _ in 0..2 {
            let partitions = partitions(dir.path());
            let mut image = followed_topic();
            let placed = MetadataRecord::Partition(PartitionRecord {
                directories: vec![partitions.directories()[0].id(); 2],
                ..followed_partition(0)
            });
            let leader = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id: 2,
                ..RegisterBrokerRecord::default()
            });
            for record in [placed, leader] {
                image.replay(image.offset + 1, &record).expect("it fits");
            }
            partitions.apply(&Arc::new(image), 0);
            assert_eq!(partitions.partition("t", 0).err(), Some(MissingPartition::Offline));
            partitions.write_high_watermarks();
        }
        assert_eq!(
            std::fs::read_to_string(dir.path().join(".sordini_new_logs")).unwrap(),
            "0\n0\n"
        );
        assert_eq!(std::fs::read_to_string(checkpoint).unwrap(), "0\n1\nt 0 0\n");
    }

    /// The image that is applied next may be newer than the one whose roles were applied.
    #[tokio::test]
    async fn a_config_that_came_only_with_early_roles_is_taken_back() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        partitions.apply_roles(&with_config(&image, "min.insync.replicas", "2"), 0);
        image.offset += 2;
        partitions.apply(&Arc::new(image), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().min_insync_replicas, 1);
    }

    #[tokio::test]
    async fn a_partition_that_is_opened_late_gets_the_newest_leader() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let image = followed_topic();
        let elected = with_leader(&image, 0, NODE);
        partitions.apply_roles(&elected, 0);
        partitions.apply(&Arc::new(image), 0);
        partitions.apply(&Arc::new(elected), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        assert_eq!(partition.leadership().leader, NODE);
        assert!(partitions.fetchers().followed().is_empty());
    }

    /// Without a leader in the response, a producer backs off, and holds back its other partitions of this broker too.
    #[tokio::test]
    async fn waiting_requests_learn_the_new_leader_of_a_reassigned_partition() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = with_leader(&followed_topic(), 0, NODE);
        partitions.apply(&Arc::new(image.clone()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        let appended = partition.append_marker(&MARKER, 0).expect("it leads");

        let reassigned = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![2, 3],
            isr: vec![2, 3],
            leader: 3,
            leader_epoch: 9,
            partition_epoch: 9,
            ..followed_partition(0)
        });
        image.replay(image.offset + 1, &reassigned).unwrap();
        partitions.apply(&Arc::new(image), 0);

        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        let produced = partition.wait_for_commit(&appended, true, deadline).await;
        let fetched = partition.check_epoch(appended.leader_epoch);
        for err in [produced.unwrap_err(), fetched.unwrap_err()] {
            let crate::partition::Error::NotLeader { leader, epoch } = err else {
                panic!("{err:?}");
            };
            assert_eq!((leader, epoch), (3, 9));
        }
    }

    #[tokio::test]
    async fn an_election_leaves_the_other_partitions_of_the_topic_alone() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        let second = MetadataRecord::Partition(followed_partition(1));
        image.replay(image.offset + 1, &second).expect("it fits");
        partitions.apply(&Arc::new(image.clone()), 0);
        let leadership =
            |index| Arc::clone(&partitions.partition("t", index).unwrap().leadership());
        let before = leadership(0);
        partitions.apply(&Arc::new(with_leader(&image, 1, NODE)), 0);
        assert_eq!(leadership(1).leader, NODE);
        assert!(Arc::ptr_eq(&before, &leadership(0)));
    }

    /// The controller names eligible leader replicas by this value. The broker's own configuration follows an image later.
    #[tokio::test]
    async fn the_clusters_min_isr_takes_effect_with_the_image_that_has_it() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        partitions.apply(&Arc::new(image.clone()), 0);
        let record = MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Broker.id(),
            resource_name: String::new(),
            name: "min.insync.replicas".to_owned(),
            value: Some("2".to_owned()),
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        let partition = partitions.partition("t", 0).expect("it is here");
        partitions.apply_roles(&image, 0);
        assert_eq!(partition.leadership().min_insync_replicas, 2);
        partitions.reconfigure();
        assert_eq!(partition.leadership().min_insync_replicas, 2);
    }

    #[tokio::test]
    async fn directory_assignments_are_reported_until_the_controller_knows_them() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        image.features.insert(METADATA_VERSION.to_owned(), 17);
        let image = Arc::new(image);
        partitions.apply(&image, 0);
        let assignments = partitions.unreported_assignments(&image);
        assert_eq!(assignments.len(), 1);
        assert_eq!(assignments[0].directory, partitions.directories()[0].id());
        assert_eq!(partitions.unreported_assignments(&image), assignments);
    }

    /// Apache Kafka's controllers can turn tiering on and off while this broker runs.
    #[tokio::test]
    async fn a_replica_is_offline_while_its_topic_is_tiered() {
        let dir = tempfile::tempdir().unwrap();
        let partitions = partitions(dir.path());
        let mut image = followed_topic();
        image.features.insert(METADATA_VERSION.to_owned(), 17);
        partitions.apply(&Arc::new(image.clone()), 0);
        let partition = partitions.partition("t", 0).expect("it is here");
        let (batch, _) = MARKER.batch(0);
        partition.log().append(&batch, 0, 0).expect("appended");

        let tiered = with_config(&image, "remote.storage.enable", "true");
        partitions.apply(&Arc::new(tiered.clone()), 0);
        assert!(partitions.fetchers().followed().is_empty());
        assert_eq!(partitions.partition("t", 0).err(), Some(MissingPartition::Offline));
        let reported = partitions.unreported_assignments(&tiered)[0].directory;
        assert_eq!(reported, cluster::LOST_DIRECTORY);

        let local = with_config(&tiered, "remote.storage.enable", "false");
        partitions.apply(&Arc::new(local), 0);
        let partition = partitions.partition("t", 0).expect("it is back");
        assert_eq!(partition.log().end_offset(), 1);
        assert_eq!(partitions.fetchers().followed().len(), 1);
    }

    #[tokio::test]
    async fn a_log_is_kept_if_its_topic_vanishes_with_a_snapshot() {
        for (snapshot_end, state) in [(0, "-delete"), (10, "-stray")] {
            let dir = tempfile::tempdir().unwrap();
            let partitions = partitions(dir.path());
            partitions.apply(&Arc::new(followed_topic()), 0);
            let mut image = ClusterImage::empty("cluster");
            image.offset = 9;
            image.snapshot_end = snapshot_end;
            partitions.apply(&Arc::new(image), 0);
            let logs = partitions.directories()[0].logs().unwrap();
            assert!(matches!(&logs[..], [log] if log.name.ends_with(state)), "{logs:?}");
        }
    }

    /// The log has a record in leader epoch 1. Neither a start nor a snapshot deletes it.
    #[tokio::test]
    async fn a_log_counts_as_moved_only_if_newer_metadata_has_its_partition_on_other_brokers() {
        let reassigned = |topic_id, leader_epoch| {
            let name = "t".to_owned();
            let partition = PartitionRecord {
                topic_id,
                replicas: vec![2, 3],
                isr: vec![2, 3],
                leader_epoch,
                partition_epoch: 9,
                ..followed_partition(0)
            };
            let records = [
                MetadataRecord::Topic(TopicRecord { name, topic_id }),
                MetadataRecord::Partition(partition),
            ];
            let mut image =
                ClusterImage::clone(&replayed(&ClusterImage::empty("cluster"), records));
            image.offset = 9;
            image.snapshot_end = 10;
            Arc::new(image)
        };
        for restarts in [true, false] {
            for (image, expected) in [
                (reassigned(TOPIC_ID, 2), vec![Some((1, 1))]),
                (reassigned(TOPIC_ID, 1), vec![]),
                (reassigned(Uuid::from_u128(8), 2), vec![]),
            ] {
                let dir = tempfile::tempdir().unwrap();
                let mut partitions = partitions(dir.path());
                // The partition has no leader, because a fetcher's task would keep the directory open.
                partitions.apply(&Arc::new(with_leader(&followed_topic(), 0, -1)), 0);
                let (batch, _) = MARKER.batch(0);
                partitions.partition("t", 0).unwrap().log().append(&batch, 1, 0).unwrap();
                if restarts {
                    drop(partitions);
                    partitions = self::partitions(dir.path());
                }
                partitions.apply(&image, 0);
                let moved = partitions.take_moved_logs();
                let directory = &partitions.directories()[0];
                assert_eq!(Vec::from_iter(moved.iter().map(|it| it.end)), expected);
                partitions.remove_expired_in(directory, i64::MAX);
                assert!(matches!(directory.strays()[..], [(_, 1..)]));

                moved.iter().for_each(|it| partitions.delete_moved_log(it, 0));
                partitions.remove_expired_in(directory, i64::MAX);
                assert_eq!(directory.logs().unwrap().len(), 1 - moved.len());
                assert_eq!(directory.strays().len(), 1 - moved.len());
            }
        }
    }

    #[tokio::test]
    async fn a_held_log_outlasts_its_time_a_full_disk_and_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let now = network::clock::now();
        let undeleted = undelete(&partitions, &deleted, now);
        partitions.remove_expired_in(&partitions.directories()[0], now + 1);
        assert!(!partitions.remove_oldest_deleted(&partitions.directories()[0]));
        drop(partitions);

        let partitions = self::partitions(dir.path());
        partitions.remove_expired_in(&partitions.directories()[0], i64::MAX);
        assert!(!partitions.remove_oldest_deleted(&partitions.directories()[0]));
        partitions.apply(&undeleted, now + 2 * HOLD_MS);
        partitions.remove_expired_in(&partitions.directories()[0], i64::MAX);
        assert_eq!(partitions.partition("t", 0).unwrap().log().end_offset(), 1);
    }

    #[tokio::test]
    async fn a_chosen_replica_that_has_lost_its_copy_begins_no_empty_log() {
        let dir = tempfile::tempdir().unwrap();
        let (mut partitions, deleted) = with_deleted_topic(dir.path());
        let undeleted = undelete(&partitions, &deleted, 0);
        let folder = partitions.directories()[0].logs().unwrap().remove(0);
        std::fs::remove_dir_all(dir.path().join(folder.name)).unwrap();
        for _start in 0..2 {
            partitions.apply(&undeleted, 0);
            assert_eq!(partitions.partition("t", 0).err(), Some(MissingPartition::Offline));
            assert!(!partitions.directories()[0].is_offline());
            drop(partitions);
            partitions = self::partitions(dir.path());
        }
    }

    /// Old versions of the metadata name no directories.
    #[tokio::test]
    async fn a_lost_copy_is_not_replaced_where_its_directory_is_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let mut records = decide(&deleted, Default::default(), &plan(&partitions, 0), 0).records;
        for record in &mut records {
            if let MetadataRecord::Partition(partition) = record {
                partition.directories = vec![cluster::UNASSIGNED_DIRECTORY];
            }
        }
        let folder = partitions.directories()[0].logs().unwrap().remove(0).name;
        std::fs::remove_dir_all(dir.path().join(folder)).unwrap();
        partitions.apply(&replayed(&deleted, records), 0);
        assert_eq!(partitions.partition("t", 0).err(), Some(MissingPartition::Offline));
    }

    #[tokio::test]
    async fn a_topic_that_is_removed_early_says_so_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, _) = with_deleted_topic(dir.path());
        let removes = || partitions.remove_oldest_deleted(&partitions.directories()[0]);
        assert!(removes() && !removes());
        assert_eq!(partitions.directories()[0].logs().unwrap(), []);
        drop(partitions);
        let reports = self::partitions(dir.path()).deleted_topics(None, 5);
        let why = choose(&reports[0].deletion, &reports, &[NODE]).remove(0).loss.unwrap();
        assert!(why.contains("the disk was nearly full"), "{why}");
    }

    #[tokio::test]
    async fn a_plan_is_carried_out_once_and_only_while_its_copies_are_certain() {
        let dir = tempfile::tempdir().unwrap();
        let (partitions, deleted) = with_deleted_topic(dir.path());
        let plan = plan(&partitions, 0);
        let is_refused = |image: &ClusterImage, now| {
            decide(image, Default::default(), &plan, now).into_parts().1.is_err()
        };
        assert!(is_refused(&deleted, 1), "it is too late");
        assert!(is_refused(&replayed(&deleted, [registration(6)]), 0), "the broker has restarted");
        let undeleted = replayed(&deleted, decide(&deleted, Default::default(), &plan, 0).records);
        let again = decide(&undeleted, Default::default(), &plan, 0);
        assert_eq!((again.response, again.records), (Ok(()), Vec::new()));
        assert!(is_refused(&replayed(&undeleted, [removal()]), 0), "it was deleted again");
    }

    #[tokio::test]
    async fn a_snapshot_tells_that_a_deletion_was_undone_before_the_next_one() {
        for is_outdated in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (partitions, mut image) = with_deleted_topic(dir.path());
            if is_outdated {
                image = replayed(&undelete(&partitions, &image, 0), [removal()]);
            }
            drop(partitions);
            let partitions = self::partitions(dir.path());
            partitions.apply(&replayed(&ClusterImage::empty("cluster"), image.records()), 0);
            assert_eq!(partitions.deleted_topics(None, 5).is_empty(), is_outdated);
        }
    }

    /// The only replica of `t` had one record.
    fn with_deleted_topic(dir: &std::path::Path) -> (Partitions, Arc<ClusterImage>) {
        let partition = MetadataRecord::Partition(PartitionRecord {
            replicas: vec![NODE],
            isr: vec![NODE],
            leader: NODE,
            directories: vec![Uuid::nil()],
            ..followed_partition(0)
        });
        let level = MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: METADATA_VERSION.to_owned(),
            feature_level: 25,
        });
        let image = replayed(&followed_topic(), [level, registration(5), partition]);
        let partitions = partitions(dir);
        partitions.apply(&image, 0);
        let partition = partitions.partition("t", 0).unwrap();
        partition.append_marker(&MARKER, 0).unwrap();
        let deleted = replayed(&image, [removal()]);
        partitions.apply(&deleted, 0);
        (partitions, deleted)
    }

    fn plan(partitions: &Partitions, now: i64) -> UndeletePlan {
        partitions.hold_deleted_topic(TOPIC_ID, now).unwrap();
        let reports = partitions.deleted_topics(Some("t"), 5);
        let deletion = reports[0].deletion.clone();
        let choice = choose(&deletion, &reports, &[NODE]).remove(0);
        UndeletePlan {
            deletion,
            isrs: [(0, choice.isr)].into(),
            deadline: now,
            endings: Vec::new(),
            partial: [].into(),
        }
    }

    fn undelete(partitions: &Partitions, deleted: &ClusterImage, now: i64) -> Arc<ClusterImage> {
        let decision = decide(deleted, Default::default(), &plan(partitions, now), now);
        assert_eq!(decision.response, Ok(()));
        replayed(deleted, decision.records)
    }

    fn registration(broker_epoch: i64) -> MetadataRecord {
        MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: NODE,
            broker_epoch,
            fenced: false,
            ..RegisterBrokerRecord::default()
        })
    }

    fn removal() -> MetadataRecord {
        MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC_ID })
    }

    fn replayed(
        image: &ClusterImage,
        records: impl IntoIterator<Item = MetadataRecord>,
    ) -> Arc<ClusterImage> {
        let mut image = image.clone();
        for record in records {
            image.replay(image.offset + 1, &record).expect("it fits");
        }
        Arc::new(image)
    }

    fn with_config(image: &ClusterImage, name: &str, value: &str) -> ClusterImage {
        let mut image = image.clone();
        let record = MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Topic.id(),
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        image
    }

    fn with_leader(image: &ClusterImage, partition_id: i32, leader: i32) -> ClusterImage {
        let mut image = image.clone();
        let record = MetadataRecord::Partition(PartitionRecord {
            leader,
            leader_epoch: 1,
            partition_epoch: 1,
            ..followed_partition(partition_id)
        });
        image.replay(image.offset + 1, &record).expect("it fits");
        image
    }

    fn followed_partition(partition_id: i32) -> PartitionRecord {
        PartitionRecord {
            partition_id,
            topic_id: TOPIC_ID,
            replicas: vec![2, NODE],
            isr: vec![2, NODE],
            leader: 2,
            leader_epoch: 0,
            partition_epoch: 0,
            directories: vec![Uuid::nil(); 2],
            ..PartitionRecord::default()
        }
    }

    /// Node 2 leads the only partition.
    fn followed_topic() -> ClusterImage {
        let topic = TopicRecord { name: "t".to_owned(), topic_id: TOPIC_ID };
        let mut image = ClusterImage::empty("cluster");
        for (offset, record) in [
            (0, MetadataRecord::Topic(topic)),
            (1, MetadataRecord::Partition(followed_partition(0))),
        ] {
            image.replay(offset, &record).expect("it fits");
        }
        image
    }

    fn directory(dir: &std::path::Path) -> Arc<Directory> {
        let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id: NODE };
        Arc::new(Directory::open(disk::real(), dir, &identity, 16, 0).unwrap())
    }

    fn partitions(dir: &std::path::Path) -> Partitions {
        let settings_of = |_: &BTreeMap<String, String>| PartitionSettings {
            log: LogSettings::default(),
            rules: AdmissionRules {
                max_message_bytes: 1 << 20,
                max_decompressed_bytes: 1 << 20,
                timestamp_type: TimestampType::CreateTime,
                timestamp_before_max_ms: i64::MAX,
                timestamp_after_max_ms: i64::MAX,
                compression: None,
                keys_required: false,
                schema_validation: Default::default(),
            },
            min_isr: cluster::MinIsr::Fixed(1),
            flushes_single_replica: false,
        };
        let settings = FetcherSettings {
            node_id: NODE,
            broker_epoch: Arc::new(AtomicI64::new(5)),
            address_of: Box::new(|_| None),
            security: ConnectionSecurity::default(),
            is_throttled: Box::new(|_| false),
            now: || 0,
            wait_max: Duration::from_millis(500),
            min_bytes: 1,
            response_max_bytes: 1 << 20,
            partition_max_bytes: 1 << 20,
            backoff_max: Duration::from_secs(1),
            socket_timeout: Duration::from_secs(30),
            quota_window: (Duration::from_secs(1), 11),
            cached_bytes: None,
        };
        let limits = FetcherLimits { per_broker: 1, throttled_rate: None };
        let fetchers = Fetchers::new(settings, limits);
        let directories = vec![directory(dir)];
        let settings_of = Box::new(settings_of);
        Partitions::load(NODE, directories, Vec::new(), 1, settings_of, fetchers, 0).unwrap()
    }
}
