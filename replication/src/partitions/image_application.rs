//! What a new cluster image changes here: logs are opened, begun and set aside, partitions are told who leads.
//!
//! - A broker of a cluster rewrites its checkpoints when it deletes a replica, because the next start finds lost logs by them.
//! - Logs are set aside first, then restored, then opened, because all three may have the same name.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
    thread,
};

use cluster::{Broker, ClusterImage, Configs, PartitionInfo, Resource, ResourceKind, Topic};
use network::mutex::lock;
use protocol::topic_name;
use storage::directory::Directory;
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{
    Applied, Checkpointed, Partitions,
    log_opening::{Opened, Opening},
    log_restorer::Restored,
    replica_table::{Index, Slot, TopicPartitions},
    tiered,
};
use crate::partition::{Config, Leadership, Name, Partition};

const LOG: &str = "sordini_replication::partitions::applying";

/// Fewer logs than this are opened one after the other: a thread costs as much as a few logs.
const PARALLEL_MIN: usize = 16;

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

impl Partitions {
    /// Follows the cluster: opens and creates logs, removes those of deleted topics, and tells
    /// partitions who leads and what their configuration is. Blocks.
    pub fn apply(&self, image: &Arc<ClusterImage>, now: i64) {
        let mut state = self.lock();
        if state
            .image
            .as_ref()
            .is_some_and(|it| image.offset < it.offset + i64::from(!state.retries_lost))
        {
            return;
        }
        let previous = state.image.replace(Arc::clone(image));
        let is_first = previous.is_none();
        let previous = previous.unwrap_or_else(|| Arc::new(ClusterImage::empty("")));
        self.note_registration(image);
        let mut index = Index::clone(&self.index.load());
        let mut closed = Vec::new();
        let mut gone = false;
        for topic in image.topics_gone_since(&previous) {
            gone |= self.remove_deleted(&mut index, topic, &mut closed);
        }
        let mut changed = image.topics_changed_since(&previous);
        // Whether a lost log may be replaced depends on the other brokers too.
        if std::mem::take(&mut state.retries_lost) || previous.brokers != image.brokers {
            changed.extend(index.with_lost_logs().filter_map(|id| image.topic_by_id(id)));
            changed.sort_unstable_by_key(|topic| topic.id);
            changed.dedup_by_key(|topic| topic.id);
        }
        {
            let told = lock(&self.told);
            let newer = Some(&*told).filter(|told| image.offset < told.offset);
            for topic in &changed {
                let newer = newer.and_then(|it| it.topic_by_id(topic.id));
                gone |= self.remove_reassigned(&mut index, topic, newer, &mut closed);
            }
        }
        // New leaders do not wait for logs that are opened.
        self.switch(image, now);
        self.lose_followers(&previous, image);
        if !closed.is_empty() && 1 < image.brokers.len() {
            self.forget(&closed, &index);
        }
        self.set_aside_removed(&mut state, &previous, image, &closed, now);
        let restored = if is_first
            || image.has_jumped_since(&previous)
            || image.has_undeleted_since(&previous)
        {
            self.restore_undeleted(&mut state, image, now)
        } else {
            Restored::new()
        };
        gone |= !restored.is_empty();
        for topic in &changed {
            if self.must_hold(image, topic) {
                self.hold_tiered(&mut state, &mut index, topic);
            } else if is_first || self.release_tiered(&mut state, &mut index, topic) {
                self.note_lost(&mut state, &mut index, image, topic);
            }
            self.note_unrestored(&state, &mut index, image, topic);
        }
        let todo = self.to_open(&mut state, &index, image, &changed, is_first);
        let is_begun = |it: &Opening| it.found.is_empty() && 1 < it.leadership.replicas.len();
        let any_begun = todo.iter().any(is_begun);
        let opened = self.open(todo, now);
        let new = opened.iter().filter_map(|one| one.slot.partition());
        let new: Vec<_> = new.cloned().collect();

        if gone || !changed.is_empty() {
            let followed = new.iter().filter(|partition| !partition.is_alone());
            followed.for_each(|partition| partition.restore_high_watermark());
            for partition in new.iter().filter(|it| !restored.is_empty() && !it.is_alone()) {
                let known = restored.get(&partition.name().to_string());
                known.inspect(|offset| partition.restore_high_watermark_to(**offset));
            }
            self.fetchers.follow(&new);
            let mut opened_of: HashMap<Uuid, Vec<(i32, Slot)>> = HashMap::new();
            for Opened { name, slot, doomed } in opened {
                opened_of.entry(name.topic_id).or_default().push((name.index, slot));
                self.doom(doomed);
            }
            for topic in &changed {
                index.extend(topic, opened_of.remove(&topic.id).unwrap_or_default());
            }
            self.index.store(Arc::new(index));
            lock(&self.unplaced).extend(changed.iter().map(|topic| topic.id));
            // The new partitions were not in the index if a newer image was switched to meanwhile.
            self.update(image, &lock(&self.told), now);
        }
        if is_first {
            gone |= !state.unclaimed.is_empty();
            self.set_strays_aside(&mut state, image, now);
            self.note_recovered();
            self.begin_removals(now);
        }
        // The next start takes a log for lost if a checkpoint names it and it is missing. A single node replaces such a log anyway.
        if gone && 1 < image.brokers.len() {
            self.write_high_watermarks();
            self.write_recovery_points();
        } else if any_begun {
            self.remember(&new);
        }
        self.complete_note();
        self.note_reported(image, &changed);
        // In one step: a request that finds a loss forgotten must also find the leaders that have replaced that broker.
        self.applied.send_modify(|applied| {
            *applied = Some(Arc::clone(image));
            let serving = |image: &ClusterImage, id| {
                let broker = image.brokers.get(&id).filter(|it| !it.fenced);
                broker.map(|it| it.epoch)
            };
            self.fetchers.retain_losses(|id| {
                serving(&previous, id).is_some_and(|it| serving(image, id) == Some(it))
            });
        });
    }

    /// Gives the open partitions their leaders and configs, unless they have those of a newer image. It may be called while an
    /// earlier image is still being applied, whose logs may take long to open.
    pub fn switch(&self, image: &ClusterImage, now: i64) {
        let mut told = lock(&self.told);
        if told.offset < image.offset {
            self.update(&told, image, now);
            *told = image.clone();
        }
    }

    /// High watermarks do not wait for brokers that cannot follow any more, or whose process is another one.
    fn lose_followers(&self, previous: &ClusterImage, image: &ClusterImage) {
        let stays = |broker: &Broker| {
            let now = image.brokers.get(&broker.id);
            now.is_some_and(|now| now.is_active() && now.epoch == broker.epoch)
        };
        let brokers = previous.brokers.values();
        let lost = brokers.filter(|broker| broker.is_active() && !stays(broker));
        for broker in lost {
            for partition in self.all() {
                partition.lose(broker.id);
            }
        }
    }

    /// Records on disk that these partitions, which are in the index, have logs.
    fn remember(&self, new: &[Arc<Partition>]) {
        for (directory, checkpointed) in self.directories.iter().zip(&self.checkpointed) {
            let here = new.iter().filter(|it| Arc::ptr_eq(&it.home().directory, directory));
            let names: Vec<String> = here.map(|it| it.name().to_string()).collect();
            if names.is_empty() || directory.is_offline() {
                continue;
            }
            let mut checkpointed = lock(checkpointed);
            *checkpointed = Checkpointed::default();
            if let Err(err) = directory.remember(&names) {
                error!(target: LOG, %err, "cannot write a checkpoint");
            }
        }
    }

    fn write_recovery_points(&self) {
        for directory in self.responsive() {
            if let Err(err) = directory.checkpoint_recovery_points() {
                error!(target: LOG, %err, "cannot write a checkpoint");
            }
        }
    }

    /// Every log that was there at the start has been opened, unless one could not be. A lost log has nothing to recover.
    fn note_recovered(&self) {
        if self.index.load().slots().any(Slot::has_unopened_log) {
            return;
        }
        for directory in &self.directories {
            if let Err(err) = directory.recovered() {
                error!(target: LOG, %err, "cannot record that all logs are recovered; the next start will check them again");
            }
        }
    }

    /// Tells partitions their configuration again: what holds for all topics has changed.
    pub fn reconfigure(&self) {
        let _applying = self.lock();
        self.configure_all(&lock(&self.told));
        self.complete_note();
    }

    fn configure_all(&self, image: &ClusterImage) {
        let mut config_of = self.configs(image);
        for topic in self.index.load().by_id.values() {
            let config = config_of(topic.name());
            self.prepare_note(topic.id(), &config);
            let infos = image.topic_by_id(topic.id()).map(|it| &it.partitions);
            for partition in topic.iter() {
                partition.configure(&config);
                if let Some(info) = infos.and_then(|it| it.get(&partition.name().index)) {
                    limit_min_isr(partition, info);
                }
            }
        }
    }

    /// Takes logs out of the checkpoints before they go. After a kill in between, a new log of the same name would count as lost.
    fn forget(&self, closed: &[Arc<Partition>], left: &Index) {
        // High watermarks are written from the index.
        self.index.store(Arc::new(left.clone()));
        let names: Vec<String> = closed.iter().map(|it| it.name().to_string()).collect();
        let has_any = |one| closed.iter().any(|it| Arc::ptr_eq(&it.home().directory, one));
        let directories = self.directories.iter().filter(|one| !one.is_offline());
        for directory in directories.filter(|one| !one.is_hung() || has_any(one)) {
            if let Err(err) = directory.forget(&names) {
                error!(target: LOG, %err, "cannot write a checkpoint");
            }
        }
    }

    /// Closes the partitions of a deleted topic, and adds them to `closed`. Returns whether the index had the topic.
    fn remove_deleted(
        &self,
        index: &mut Index,
        topic: &Topic,
        closed: &mut Vec<Arc<Partition>>,
    ) -> bool {
        let Some(topic) = index.remove(topic.id) else {
            return false;
        };
        topic.iter().for_each(|partition| partition.close());
        self.fetchers.follow(topic.iter());
        closed.extend(topic.iter().cloned());
        topic.offline().for_each(|(_, name)| self.give_up(&name));
        info!(target: LOG, topic = &**topic.name(), "deleted");
        true
    }

    /// The same for replicas that were moved to other brokers. A replica stays if the `newer` state of its topic has it here again:
    /// it follows already, and its leader may add it to the ISR for the records that it has reported.
    fn remove_reassigned(
        &self,
        index: &mut Index,
        topic: &Arc<Topic>,
        newer: Option<&Arc<Topic>>,
        closed: &mut Vec<Arc<Partition>>,
    ) -> bool {
        let is_replica = |at: i32| {
            newer.into_iter().chain([topic]).any(|topic| {
                let info = topic.partitions.get(&at);
                info.is_none_or(|info| info.replicas.contains(&self.node_id))
            })
        };
        let Some(known) = index.by_id.get(&topic.id) else {
            return false;
        };
        if known.slots.keys().all(|at| is_replica(*at)) {
            return false;
        }
        let gone = known.iter().filter(|partition| !is_replica(partition.name().index));
        let gone: Vec<Arc<Partition>> = gone.cloned().collect();
        for partition in &gone {
            // `is_replica` holds for a partition that the topic lacks.
            if let Some(info) = topic.partitions.get(&partition.name().index) {
                partition.close_reassigned(info.leader, info.leader_epoch);
            }
        }
        self.fetchers.follow(&gone);
        for partition in gone {
            info!(target: LOG, partition = %partition.name(), "the replica is on other brokers now: it is deleted here");
            closed.push(partition);
        }
        let offline = known.offline().filter(|(at, _)| !is_replica(*at));
        offline.for_each(|(_, name)| self.give_up(&name));
        let mut left = TopicPartitions::clone(known);
        left.slots.retain(|at, _| is_replica(*at));
        // Requests for the removed partitions are told the new leaders, also while the checkpoints are rewritten.
        left.topic = Arc::clone(topic);
        index.insert(left);
        true
    }

    /// Moves what is left of an offline replica out of the way of the next log with this name.
    fn give_up(&self, name: &str) {
        for directory in self.directories.iter().filter(|one| !one.is_offline()) {
            let dir = directory.path().display();
            match directory.give_up(name) {
                Ok(None) => (),
                Ok(Some(renamed)) => {
                    warn!(target: LOG, name, %dir, renamed, "the files of an offline replica were renamed and kept")
                }
                Err(err) => {
                    error!(target: LOG, name, %dir, %err, "cannot rename the files of an offline replica")
                }
            }
        }
    }

    /// Finds the replicas whose logs are gone. A partition with one replica just begins again.
    fn note_lost(
        &self,
        state: &mut Applied,
        index: &mut Index,
        image: &ClusterImage,
        topic: &Arc<Topic>,
    ) {
        let mut slots = Vec::new();
        for (&at, info) in topic.partitions.iter().filter(|(_, it)| 1 < it.replicas.len()) {
            let name = format!("{}-{at}", topic.name);
            let found = state.unclaimed.get(&name).map_or(&[][..], Vec::as_slice);
            if !self.has_lost(&name, info, found) {
                continue;
            }
            if !self.may_replace(image, info) {
                error!(target: LOG, partition = %name, "the partition's log is missing: this replica is offline until another one leads");
            }
            state.unclaimed.remove(&name);
            slots.push((at, Slot::Lost));
        }
        index.extend(topic, slots);
    }

    /// The partitions of `changed` topics that should be here and are not.
    fn to_open(
        &self,
        state: &mut Applied,
        index: &Index,
        image: &ClusterImage,
        changed: &[&Arc<Topic>],
        is_first: bool,
    ) -> Vec<Opening> {
        let mut todo = Vec::new();
        let mut counts: Vec<usize> = self.counts();
        let mut config_of = self.configs(image);
        let has_remote_storage = std::cell::LazyCell::new(|| self.has_remote_storage());
        for topic in changed {
            let known = index.by_id.get(&topic.id);
            let config = config_of(&topic.name);
            for (&partition, info) in &topic.partitions {
                if !info.replicas.contains(&self.node_id) {
                    continue;
                }
                let slot = known.and_then(|known| known.slots.get(&partition));
                match slot {
                    None => (),
                    Some(Slot::Lost) if self.may_replace(image, info) => {
                        self.give_up(&format!("{}-{partition}", topic.name))
                    }
                    Some(_) => continue,
                }
                let name = Name { topic: topic.name.clone(), topic_id: topic.id, index: partition };
                let noted = info.directory_of(self.node_id);
                let mut found = state.unclaimed.remove(&name.to_string()).unwrap_or_default();
                found.sort_by_key(|found| noted != Some(found.id()));
                let directory = match found.first() {
                    Some(found) => self.named(info).or_else(|| Some(Arc::clone(found))),
                    None if self.may_be_out_of_reach(info) => None,
                    None if is_first && self.may_have_moved_out_of_reach(info) => None,
                    None => self.choose(image, info, &mut counts),
                };
                self.prepare_note(topic.id, &config);
                let leadership = leadership(info, &config);
                todo.push(Opening {
                    is_new: !is_first
                        && slot.is_none()
                        && found.is_empty()
                        && info.leader_epoch == 0
                        && info.isr.contains(&self.node_id),
                    ended_transactions: image.ended_transactions(topic.id, partition),
                    has_remote_storage: *has_remote_storage,
                    name,
                    found,
                    directory,
                    config: config.clone(),
                    leadership,
                });
            }
        }
        todo
    }

    fn open(&self, todo: Vec<Opening>, now: i64) -> Vec<Opened> {
        if todo.len() < PARALLEL_MIN {
            return todo
                .into_iter()
                .map(|opening| opening.run(self.node_id, Directory::set_topic_id, now))
                .collect();
        }
        // A thousand new logs would be two thousand fsyncs, one after the other.
        let with_new_logs = Mutex::new(HashSet::new());
        let set_topic_id = |directory: &Directory, name: &str, id: Uuid| {
            lock(&with_new_logs).insert(directory.id());
            directory.set_topic_id_unsynced(name, id)
        };
        let threads = match self.directories.iter().any(|it| it.ignores_case()) {
            // Two names may lead to one folder, and the second log must find the topic id of the first in it.
            true => 1,
            false => (self.openers * self.directories.len()).clamp(1, todo.len()),
        };
        let todo = Mutex::new(todo);
        let next = || lock(&todo).pop();
        let work = || -> Vec<Opened> {
            std::iter::from_fn(next)
                .map(|opening| opening.run(self.node_id, set_topic_id, now))
                .collect()
        };
        let opened = thread::scope(|scope| {
            let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            let joined = workers.into_iter().flat_map(|worker| worker.join());
            joined.flatten().collect()
        });
        for directory in self.directories.iter().filter(|one| !one.is_offline()) {
            let has_new_logs = lock(&with_new_logs).contains(&directory.id());
            if has_new_logs && let Err(err) = directory.sync() {
                error!(target: LOG, %err, "the new logs may not survive a power cut");
            }
        }
        opened
    }

    /// Passes the changes between two images to the open partitions. The caller holds `told`.
    ///
    /// Leaders come before configs. With a lower `min.insync.replicas` and its old ISR, a former leader would commit records that the
    /// eligible leader replicas lack.
    fn update(&self, before: &ClusterImage, image: &ClusterImage, now: i64) {
        let index = self.index.load_full();
        let mut config_of = self.configs(image);
        for topic in image.topics_changed_since(before) {
            // Partitions that are about to be held offline must not begin to lead before that.
            let known = index.by_id.get(&topic.id);
            let Some(known) = known.filter(|_| !self.must_hold(image, topic)) else {
                continue;
            };
            let overrides =
                |of: &ClusterImage| of.config(ResourceKind::Topic, &topic.name).map(Arc::as_ptr);
            // `None` if all partitions need the new config.
            let old = before.topic_by_id(topic.id);
            let old = old.filter(|_| overrides(before) == overrides(image));
            let config = config_of(&topic.name);
            let mut changed = Vec::new();
            for (at, info) in &topic.partitions {
                let old_info = old.and_then(|old| old.partitions.get(at));
                if old_info.is_some_and(|old| Arc::ptr_eq(old, info)) {
                    continue;
                }
                let Some(partition) = known.slots.get(at).and_then(Slot::partition) else {
                    continue;
                };
                partition.lead(leadership(info, &config), now);
                if !info.last_known_eligible_leader_replicas.is_empty() {
                    partition.doubt(&info.last_known_eligible_leader_replicas);
                }
                if old.is_none() {
                    self.prepare_note(topic.id, &config);
                    partition.configure(&config);
                }
                limit_min_isr(partition, info);
                changed.push(partition);
            }
            self.fetchers.follow(changed);
        }
        if self.default_min_isr(before) != self.default_min_isr(image) {
            self.configure_all(image);
        }
    }

    /// Logs that were on disk and that the cluster does not have here are kept, but out of the way.
    fn set_strays_aside(&self, state: &mut Applied, image: &ClusterImage, now: i64) {
        for (name, directories) in std::mem::take(&mut state.unclaimed) {
            for directory in directories {
                self.set_unclaimed_aside(image, &directory, &name, now);
            }
        }
    }

    /// Gives the config of a topic by its name. Resolving one is slow and many topics have the same overrides, so each is resolved
    /// once.
    pub(super) fn configs<'a>(
        &'a self,
        image: &'a ClusterImage,
    ) -> impl FnMut(&str) -> Config + 'a {
        static NONE: Configs = Configs::new();
        let mut resolved = HashMap::new();
        move |topic| {
            let overrides = image.config(ResourceKind::Topic, topic);
            let overrides = overrides.map_or(&NONE, |it| &**it);
            if topic_name::is_internal(topic) && overrides.contains_key(tiered::ENABLE) {
                // A coordinator loads its state from the disk.
                let mut overrides = overrides.clone();
                overrides.remove(tiered::ENABLE);
                return self.config(image, &overrides);
            }
            let config = resolved.entry(overrides);
            config.or_insert_with(|| self.config(image, overrides)).clone()
        }
    }

    fn config(&self, image: &ClusterImage, overrides: &Configs) -> Config {
        let mut config = (self.config_of)(overrides);
        // An ISR and its minimum must come from one image: the controller names eligible leader replicas by both. The broker's own
        // configuration may be an image behind.
        if !overrides.contains_key(MIN_INSYNC_REPLICAS)
            && let Some(count) = self.default_min_isr(image)
        {
            config.min_insync_replicas = count;
        }
        config
    }

    /// The dynamic `min.insync.replicas` of this broker, or else of all brokers.
    fn default_min_isr(&self, image: &ClusterImage) -> Option<usize> {
        let value =
            |of: &Resource| image.configs_of(of)?.get(MIN_INSYNC_REPLICAS)?.trim().parse().ok();
        value(&Resource::broker(self.node_id)).or_else(|| value(&Resource::all_brokers()))
    }
}

pub(super) fn leadership(info: &PartitionInfo, config: &Config) -> Leadership {
    Leadership {
        leader: info.leader,
        leader_epoch: info.leader_epoch,
        partition_epoch: info.partition_epoch,
        replicas: info.replicas.clone(),
        isr: info.isr.clone(),
        min_insync_replicas: config.min_insync_replicas.min(min_isr_max(info)),
    }
}

/// Call this after each new configuration of a partition, which restores its whole `min.insync.replicas`.
pub(super) fn limit_min_isr(partition: &Partition, info: &PartitionInfo) {
    if min_isr_max(info) < info.replicas.len() {
        partition.limit_min_isr(info.partition_epoch, min_isr_max(info));
    }
}

/// A partition with fewer replicas than `min.insync.replicas` needs only those. A replica that is being added must not raise that number, or
/// `acks=all` would be refused until it has caught up.
///
/// The controller does count it, and so takes the high watermark for frozen. That is safe while all other replicas are in the ISR and none is
/// eligible to lead from outside: the reassignment ends when the new one joins.
fn min_isr_max(info: &PartitionInfo) -> usize {
    match info.adding_replicas[..] {
        [added]
            if info.removing_replicas.len() <= 1
                && !info.isr.contains(&added)
                && info.eligible_leader_replicas.is_empty()
                && info.isr.len() + 1 == info.replicas.len() =>
        {
            info.isr.len()
        }
        _ => usize::MAX,
    }
}
