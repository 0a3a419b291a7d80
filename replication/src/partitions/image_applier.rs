//! The application of a cluster image, which opens, creates and renames logs until this broker has the replicas that the image assigns.
//!
//! - A broker of a cluster rewrites its checkpoints when it deletes a replica, because the next start finds lost logs by them.
//! - The logs of removed replicas are renamed first, then those of undeleted topics are restored, and only then are logs opened or created.
//!   The order matters, because a removed log, a restored log and a new log can have the same name.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    thread,
};

use cluster::{ClusterImage, RegisteredBroker, Topic};
use storage::{
    directory::Directory,
    lock_order::{RankedMutex, ranks},
};
use tokio::sync::watch;
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{
    Partitions,
    log_opening::{LogOpening, OpenedReplica, set_aside_as_stray},
    log_restorer::RestoredWatermarks,
    log_retirement::LogRetirement,
    replica_roles::leadership,
    replica_table::{ReplicaMap, ReplicaState, log_name},
    tiered,
    unclaimed_logs::UnclaimedLogs,
};
use crate::partition::{MirrorPhase, Partition, PartitionName};

/// Fewer logs than this are opened one after the other, because a thread costs as much as a few logs.
const PARALLEL_LOGS_MIN: usize = 16;

/// Applies images one at a time, and tells waiting requests which one is applied.
pub(super) struct ImageApplier {
    /// The number of threads that open logs, for each directory.
    threads_per_directory: usize,
    state: RankedMutex<ApplierState, { ranks::IMAGE_APPLIER }>,
    /// The newest image that has been applied completely.
    applied: watch::Sender<Option<Arc<ClusterImage>>>,
}

struct ApplierState {
    /// The newest image whose application has begun.
    image: Option<Arc<ClusterImage>>,
    unclaimed: UnclaimedLogs,
    /// The next call of `apply` tries again to replace lost logs, even if its image has been applied already.
    retries_lost_logs: bool,
}

/// The application of one image. It puts the calls to the parts of [`Partitions`] in order.
struct ImageApplication<'a> {
    parts: &'a Partitions,
    threads_per_directory: usize,
    previous: &'a ClusterImage,
    image: &'a ClusterImage,
    is_first: bool,
    now: i64,
    unclaimed: &'a mut UnclaimedLogs,
    /// The copy of the table that this application changes and then publishes.
    replicas: ReplicaMap,
    /// The partitions that this application has closed, and whose logs it renames.
    closed: Vec<Arc<Partition>>,
}

impl ImageApplier {
    pub(super) fn new(unclaimed: UnclaimedLogs, threads_per_directory: usize) -> Self {
        Self {
            threads_per_directory,
            state: RankedMutex::new(ApplierState {
                image: None,
                unclaimed,
                retries_lost_logs: false,
            }),
            applied: watch::Sender::default(),
        }
    }

    /// Applies `image`, unless it or a newer one has been applied.
    pub(super) fn apply(&self, parts: &Partitions, image: &Arc<ClusterImage>, now: i64) {
        let mut state = self.state.lock();
        if let Some(last) = &state.image
            && (image.offset < last.offset
                || image.offset == last.offset && !state.retries_lost_logs)
        {
            return;
        }
        let previous = state.image.replace(Arc::clone(image));
        let is_first = previous.is_none();
        let previous = previous.unwrap_or_else(|| Arc::new(ClusterImage::empty("")));
        let retries_lost_logs = std::mem::take(&mut state.retries_lost_logs);
        let mut application = ImageApplication {
            parts,
            threads_per_directory: self.threads_per_directory,
            previous: &previous,
            image,
            is_first,
            now,
            unclaimed: &mut state.unclaimed,
            replicas: parts.table.copy(),
            closed: Vec::new(),
        };
        // Whether a lost log may be replaced depends on the other brokers too.
        application.run(retries_lost_logs || previous.brokers != image.brokers);
        // The image is published in one step with forgetting the fetchers' lost connections. A request that no longer sees a leader as
        // unreachable must also see the leaders that have replaced it.
        self.applied.send_modify(|applied| {
            *applied = Some(Arc::clone(image));
            let unfenced_epoch = |image: &ClusterImage, id| {
                image.brokers.get(&id).filter(|broker| !broker.fenced).map(|broker| broker.epoch)
            };
            parts.fetchers.retain_lost_connections(|id| {
                unfenced_epoch(&previous, id)
                    .is_some_and(|epoch| unfenced_epoch(image, id) == Some(epoch))
            });
        });
    }

    /// Applies the last image again if a replica lacks its log. Returns whether there was such a replica.
    pub(super) fn retry_lost_logs(&self, parts: &Partitions, now: i64) -> bool {
        let image = {
            let mut state = self.state.lock();
            state.retries_lost_logs = parts.table.load().topics_with_lost_logs().next().is_some();
            state.image.clone().filter(|_| state.retries_lost_logs)
        };
        if let Some(image) = &image {
            self.apply(parts, image, now);
        }
        image.is_some()
    }

    /// Runs `change` while no image is being applied.
    pub(super) fn between_images(&self, change: impl FnOnce()) {
        let _state = self.state.lock();
        change();
    }

    pub(super) fn applied_image(&self) -> Option<Arc<ClusterImage>> {
        self.applied.borrow().clone()
    }

    pub(super) async fn wait_for(&self, condition: impl Fn(&ClusterImage) -> bool) {
        let mut applied = self.applied.subscribe();
        // The wait cannot fail, because `self` has the sender.
        let _ = applied.wait_for(|image| image.as_deref().is_some_and(&condition)).await;
    }
}

impl<'a> ImageApplication<'a> {
    fn run(&mut self, retries_lost_logs: bool) {
        let Self { parts, previous, image, now, .. } = *self;
        parts.roles.registration_note().record_epoch(image);
        let changed = self.close_removed(retries_lost_logs);
        // New leaders do not wait for logs that are being opened.
        parts.apply_roles(image, now);
        self.mark_inactive_brokers();
        self.retire_closed();

        let may_have_undeletes = self.is_first
            || image.has_jumped_since(previous)
            || image.has_undeleted_since(previous);
        let restored = if may_have_undeletes {
            parts.restorer.restore_undeleted(&parts.deleted, self.unclaimed, image, now)
        } else {
            RestoredWatermarks::new()
        };
        let mut has_renamed_logs = changed.has_removals || !restored.is_empty();

        for topic in &changed.topics {
            self.mark_offline_replicas(topic);
        }
        let openings = self.plan_openings(&changed.topics);
        let creates_replicated_logs = openings.iter().any(LogOpening::creates_replicated_log);
        let opened = self.open_logs(openings);
        let new_partitions: Vec<Arc<Partition>> =
            opened.iter().filter_map(|replica| replica.state.partition()).cloned().collect();
        if has_renamed_logs || !changed.topics.is_empty() {
            restore_high_watermarks(&new_partitions, &restored);
            parts.fetchers.follow(&new_partitions);
            self.publish(&changed.topics, opened);
        }

        if self.is_first {
            has_renamed_logs |= self.set_aside_unclaimed();
            self.mark_directories_recovered();
            parts.deleted.start_expiry(now, parts.configs.default_delete_delay_ms());
        }
        // The next start considers a log lost if a checkpoint names it and it is missing. A single node replaces such a log anyway.
        if has_renamed_logs && 1 < image.brokers.len() {
            self.rewrite_checkpoints();
        } else if creates_replicated_logs {
            self.record_new_logs(&new_partitions);
        }
        parts.roles.refresh_note(&parts.table);
        parts.recovery.update_topics(image, &changed.topics);
    }

    /// Closes the replicas that were deleted or reassigned to other brokers, and returns the topics that need further work.
    fn close_removed(&mut self, retries_lost_logs: bool) -> TopicChanges<'a> {
        let Self { parts, previous, image, .. } = *self;
        let mut has_removals = false;
        for topic in image.topics_gone_since(previous) {
            has_removals |= self.close_deleted(topic);
        }
        let mut topics = image.topics_changed_since(previous);
        if retries_lost_logs {
            topics.extend(
                self.replicas.topics_with_lost_logs().filter_map(|id| image.topic_by_id(id)),
            );
            topics.sort_unstable_by_key(|topic| topic.id);
            topics.dedup_by_key(|topic| topic.id);
        }
        parts.roles.with_newest_image(|newest| {
            let newer_image = (image.offset < newest.offset).then_some(newest);
            for topic in &topics {
                let newer = newer_image.and_then(|image| image.topic_by_id(topic.id));
                has_removals |= self.close_reassigned(topic, newer);
            }
        });
        TopicChanges { topics, has_removals }
    }

    /// Closes the partitions of a deleted topic. Returns whether the table had the topic.
    fn close_deleted(&mut self, topic: &Topic) -> bool {
        let Some(local) = self.replicas.remove(topic.id) else {
            return false;
        };
        local.iter().for_each(|partition| partition.close());
        self.parts.fetchers.follow(local.iter());
        self.closed.extend(local.iter().cloned());
        local.offline().for_each(|(_, name)| self.set_aside_offline_log(&name));
        info!(topic = &**local.name(), "deleted");
        true
    }

    /// Closes the replicas of a topic that were moved to other brokers. Returns whether there were any.
    ///
    /// A replica stays if the `newer` metadata of its topic has it here again. It follows already, and its leader may add it to the ISR
    /// for the records that it has reported.
    fn close_reassigned(&mut self, topic: &Arc<Topic>, newer: Option<&Arc<Topic>>) -> bool {
        let node_id = self.parts.node_id;
        let stays = |index: i32| {
            newer.into_iter().chain([topic]).any(|topic| {
                topic.partitions.get(&index).is_none_or(|info| info.replicas.contains(&node_id))
            })
        };
        let Some(local) = self.replicas.topic_by_id(topic.id) else {
            return false;
        };
        if local.states().all(|(index, _)| stays(index)) {
            return false;
        }
        let reassigned: Vec<Arc<Partition>> =
            local.iter().filter(|partition| !stays(partition.name().index)).cloned().collect();
        for partition in &reassigned {
            // The topic has each of these partitions, because a partition that it lacks stays.
            if let Some(info) = topic.partitions.get(&partition.name().index) {
                partition.close_reassigned(info.leader, info.leader_epoch);
            }
        }
        self.parts.fetchers.follow(&reassigned);
        for partition in reassigned {
            info!(partition = %partition.name(), "the replica is on other brokers now: it is deleted here");
            self.closed.push(partition);
        }
        for (_, name) in local.offline().filter(|(index, _)| !stays(*index)) {
            self.set_aside_offline_log(&name);
        }
        // With the new metadata, requests for the removed partitions learn the new leaders, also while the checkpoints are rewritten.
        self.replicas.retain(topic, |index, _| stays(index));
        true
    }

    /// Renames the remaining files of an offline replica, so that the next log can have its name.
    fn set_aside_offline_log(&self, name: &str) {
        for directory in self.parts.directories.online() {
            let dir = directory.path().display();
            match directory.set_aside_as_stray(name) {
                Ok(None) => (),
                Ok(Some(renamed)) => {
                    warn!(name, %dir, renamed, "the files of an offline replica were renamed and kept")
                }
                Err(err) => {
                    error!(name, %dir, %err, "cannot rename the files of an offline replica")
                }
            }
        }
    }

    /// Stops high watermarks from waiting for brokers that can no longer follow, or that have restarted.
    fn mark_inactive_brokers(&self) {
        let stays = |before: &RegisteredBroker| {
            let broker = self.image.brokers.get(&before.id);
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == before.epoch)
        };
        for broker in self.previous.brokers.values().filter(|it| it.is_active() && !stays(it)) {
            for partition in self.parts.table.partitions() {
                partition.mark_broker_inactive(broker.id);
            }
        }
    }

    /// Renames the logs of the closed partitions.
    fn retire_closed(&mut self) {
        if !self.closed.is_empty() && 1 < self.image.brokers.len() {
            self.remove_closed_from_checkpoints();
        }
        let Partitions { directories, configs, deleted, moved, .. } = self.parts;
        LogRetirement {
            directories,
            configs,
            deleted,
            moved,
            unclaimed: self.unclaimed,
            now: self.now,
        }
        .run(self.previous, self.image, &self.closed);
    }

    /// Removes the closed partitions from the checkpoints. This must precede the renames. Otherwise a new log of the same name would count
    /// as lost after a kill between the two steps.
    fn remove_closed_from_checkpoints(&self) {
        // High watermarks are written from the published table, so the partitions must leave that first.
        self.parts.table.publish(self.replicas.clone());
        let names: Vec<String> = self.closed.iter().map(|it| it.name().to_string()).collect();
        let has_closed_log = |directory| {
            self.closed.iter().any(|it| Arc::ptr_eq(&it.location().directory, directory))
        };
        for directory in
            self.parts.directories.online().filter(|it| !it.is_hung() || has_closed_log(it))
        {
            if let Err(err) = directory.remove_from_checkpoints(&names) {
                error!(%err, "cannot write a checkpoint");
            }
        }
    }

    /// Marks the replicas of a topic as offline, lost or tiered if their logs must not be opened or created.
    fn mark_offline_replicas(&mut self, topic: &Arc<Topic>) {
        let Self { parts, image, .. } = *self;
        if parts.configs.lacks_tiering_for(image, topic) {
            tiered::take_offline(
                topic,
                parts.node_id,
                &mut self.replicas,
                self.unclaimed,
                &parts.fetchers,
            );
        } else if self.is_first
            || tiered::release_untiered(topic, &mut self.replicas, self.unclaimed)
        {
            self.mark_lost_logs(topic);
        }
        parts.restorer.mark_unrestored(&mut self.replicas, self.unclaimed, image, topic);
    }

    /// Marks the replicas whose logs are gone. A partition with only one replica gets a new log instead.
    fn mark_lost_logs(&mut self, topic: &Arc<Topic>) {
        let directories = &self.parts.directories;
        let mut states = Vec::new();
        for (&index, info) in topic.partitions.iter().filter(|(_, info)| 1 < info.replicas.len()) {
            let name = log_name(topic, index);
            if !directories.has_lost_log(&name, info, self.unclaimed.directories_of(&name)) {
                continue;
            }
            if !directories.may_replace_lost_log(self.image, info) {
                error!(partition = %name, "the partition's log is missing: this replica is offline until another one leads");
            }
            self.unclaimed.claim(&name);
            states.push((index, ReplicaState::Lost));
        }
        self.replicas.update(topic, states);
    }

    /// Returns the logs to open or create: those of the replicas that the `changed` topics assign to this broker, and that it lacks.
    fn plan_openings(&mut self, changed: &[&Arc<Topic>]) -> Vec<LogOpening> {
        let Self { parts, image, is_first, .. } = *self;
        let Partitions { node_id, directories, configs, .. } = parts;
        let mut openings = Vec::new();
        let mut log_counts = directories.log_counts();
        let mut settings_of = configs.for_image(image);
        for topic in changed {
            let local = self.replicas.topic_by_id(topic.id);
            let settings = settings_of(&topic.name);
            for (&index, info) in
                topic.partitions.iter().filter(|(_, it)| it.replicas.contains(node_id))
            {
                let state = local.and_then(|local| local.state(index));
                let was_postponed = matches!(state, Some(ReplicaState::Postponed));
                // A postponed replica has confirmed no record, so its empty log can mislead no election.
                let may_begin_empty = || {
                    was_postponed && directories.is_assigned_offline(info)
                        || directories.may_replace_lost_log(image, info)
                };
                match state {
                    None => (),
                    Some(state) if state.is_lost() && may_begin_empty() => {
                        self.set_aside_offline_log(&log_name(topic, index));
                    }
                    Some(_) => continue,
                }
                let assigned_id = info.directory_of(*node_id);
                let mut found_in = self.unclaimed.claim(&log_name(topic, index));
                found_in.sort_by_key(|directory| assigned_id != Some(directory.id()));
                let new_directory = match found_in.first() {
                    Some(first) => directories.assigned(info).or_else(|| Some(Arc::clone(first))),
                    None if directories.may_be_in_failed_directory(info) => None,
                    None if is_first && directories.may_have_moved_to_failed_directory(info) => {
                        None
                    }
                    None => directories.choose(image, info, &mut log_counts),
                };
                parts.roles.registration_note().prepare_for(topic.id, &settings);
                openings.push(LogOpening {
                    name: PartitionName {
                        topic: Arc::clone(&topic.name),
                        topic_id: topic.id,
                        index,
                    },
                    is_new: !is_first
                        && state.is_none()
                        && found_in.is_empty()
                        && info.leader_epoch == 0
                        && info.isr.contains(node_id),
                    was_postponed,
                    found_in,
                    new_directory,
                    settings: settings.clone(),
                    leadership: leadership(info, &settings),
                    mirror_phase: MirrorPhase::of(image, topic.id, index),
                    ended_transactions: image.ended_transactions(topic.id, index),
                });
            }
        }
        openings
    }

    fn open_logs(&self, openings: Vec<LogOpening>) -> Vec<OpenedReplica> {
        let Partitions { node_id, ref directories, .. } = *self.parts;
        let now = self.now;
        if openings.len() < PARALLEL_LOGS_MIN {
            return openings
                .into_iter()
                .map(|it| it.run(node_id, Directory::set_topic_id, now))
                .collect();
        }
        // Each directory is synced once at the end. Otherwise a thousand new logs would cost two thousand fsyncs, one after the other.
        let unsynced = RankedMutex::<_, { ranks::OPENER_THREADS }>::new(HashSet::new());
        let set_topic_id = |directory: &Directory, name: &str, id: Uuid| {
            unsynced.lock().insert(directory.id());
            directory.set_topic_id_unsynced(name, id)
        };
        let thread_count = if directories.all().iter().any(|directory| directory.ignores_case()) {
            // Two names may lead to one folder, and the second log must find the topic id of the first in it.
            1
        } else {
            (self.threads_per_directory * directories.all().len()).clamp(1, openings.len())
        };
        let queue = RankedMutex::<_, { ranks::OPENER_THREADS }>::new(openings);
        let next = || queue.lock().pop();
        let work = || -> Vec<OpenedReplica> {
            std::iter::from_fn(next)
                .map(|opening| opening.run(node_id, set_topic_id, now))
                .collect()
        };
        let opened = thread::scope(|scope| {
            let workers: Vec<_> = (0..thread_count).map(|_| scope.spawn(work)).collect();
            workers.into_iter().flat_map(|worker| worker.join()).flatten().collect()
        });
        for directory in directories.online() {
            let has_new_logs = unsynced.lock().contains(&directory.id());
            if has_new_logs && let Err(err) = directory.sync() {
                error!(%err, "the new logs may not survive a power cut");
            }
        }
        opened
    }

    /// Adds the opened replicas to the table, and lets requests see it.
    fn publish(&mut self, changed: &[&Arc<Topic>], opened: Vec<OpenedReplica>) {
        let Partitions { table, roles, fetchers, deleted, assignments, .. } = self.parts;
        let mut by_topic: HashMap<Uuid, Vec<(i32, ReplicaState)>> = HashMap::new();
        for OpenedReplica { name, state, duplicates } in opened {
            by_topic.entry(name.topic_id).or_default().push((name.index, state));
            deleted.schedule(duplicates);
        }
        for topic in changed {
            self.replicas.update(topic, by_topic.remove(&topic.id).unwrap_or_default());
        }
        table.publish(std::mem::take(&mut self.replicas));
        assignments.add_topics(changed.iter().map(|topic| topic.id));
        roles.apply_newest_roles(table, fetchers, self.image, self.now);
    }

    /// Renames and keeps the logs that were found at startup, and that the image does not assign to this broker. Returns whether there
    /// were any.
    fn set_aside_unclaimed(&mut self) -> bool {
        let unclaimed = self.unclaimed.take_all();
        for (name, directories) in &unclaimed {
            for directory in directories {
                if self
                    .parts
                    .moved
                    .set_aside_unopened(self.image, directory, name, self.now)
                    .is_none()
                {
                    set_aside_as_stray(directory, name, self.now);
                }
            }
        }
        !unclaimed.is_empty()
    }

    /// Records that every log that was there at startup has been recovered, unless one could not be opened. A lost log has nothing to
    /// recover.
    fn mark_directories_recovered(&self) {
        if self.parts.table.load().states().any(ReplicaState::has_unopened_log) {
            return;
        }
        for directory in self.parts.directories.all() {
            if let Err(err) = directory.mark_recovered() {
                error!(%err, "cannot record that all logs are recovered; the next start will check them again");
            }
        }
    }

    fn rewrite_checkpoints(&self) {
        self.parts.write_high_watermarks();
        for directory in self.parts.directories.responsive() {
            if let Err(err) = directory.checkpoint_recovery_points() {
                error!(%err, "cannot write a checkpoint");
            }
        }
    }

    fn record_new_logs(&self, partitions: &[Arc<Partition>]) {
        for checkpoint in &self.parts.checkpoints {
            if let Err(err) = checkpoint.record_new_logs(partitions) {
                error!(%err, "cannot write a checkpoint");
            }
        }
    }
}

/// The result of [`ImageApplication::close_removed`].
struct TopicChanges<'a> {
    /// The topics that are new or have changed, and those whose lost logs are tried again.
    topics: Vec<&'a Arc<Topic>>,
    /// A topic or a replica has left the table.
    has_removals: bool,
}

/// Gives replicated partitions the high watermarks from the checkpoints, or from the notes of an undeleted topic.
fn restore_high_watermarks(partitions: &[Arc<Partition>], restored: &RestoredWatermarks) {
    let replicated = || partitions.iter().filter(|partition| !partition.is_only_replica());
    replicated().for_each(|partition| partition.restore_high_watermark());
    if restored.is_empty() {
        return;
    }
    for partition in replicated() {
        if let Some(offset) = restored.get(&partition.name().to_string()) {
            partition.restore_high_watermark_to(*offset);
        }
    }
}
