//! The leaders, ISRs and configs that the open partitions take from the newest cluster image.
//!
//! Roles can be ahead of the applied image, so that an election does not wait for logs that an earlier image is still opening.

use std::sync::Arc;

use cluster::{ClusterImage, PartitionInfo, ResourceKind};
use storage::lock_order::{RankedMutex, ranks};

use super::{
    config_resolver::ConfigResolver,
    registration_note::RegistrationNote,
    replica_table::{ReplicaState, ReplicaTable},
};
use crate::{
    partition::{Leadership, MirrorPhase, Partition, PartitionSettings},
    replica::fetchers::Fetchers,
};

pub(super) struct ReplicaRoles {
    configs: ConfigResolver,
    /// The newest image whose roles the partitions have.
    image: RankedMutex<ClusterImage, { ranks::REPLICA_ROLES }>,
    /// The note depends on `flush.messages`, so it changes together with the configs.
    note: RegistrationNote,
}

impl ReplicaRoles {
    pub(super) fn new(configs: ConfigResolver, note: RegistrationNote) -> Self {
        Self { configs, image: RankedMutex::new(ClusterImage::empty("")), note }
    }

    pub(super) fn registration_note(&self) -> &RegistrationNote {
        &self.note
    }

    /// Calls `read` with the newest image. No role changes until it returns.
    pub(super) fn with_newest_image<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        read(&self.image.lock())
    }

    /// Gives the open partitions the roles of `image`, unless they have those of a newer one.
    pub(super) fn apply_roles(
        &self,
        table: &ReplicaTable,
        fetchers: &Fetchers,
        image: &ClusterImage,
        now: i64,
    ) {
        let mut newest = self.image.lock();
        if newest.offset < image.offset {
            self.update(table, fetchers, &newest, image, now);
            *newest = image.clone();
        }
    }

    /// Gives the newest roles to partitions that were opened with `image`. They were not in the table when later roles were applied.
    pub(super) fn apply_newest_roles(
        &self,
        table: &ReplicaTable,
        fetchers: &Fetchers,
        image: &ClusterImage,
        now: i64,
    ) {
        self.update(table, fetchers, image, &self.image.lock(), now);
    }

    /// Gives all partitions their configs again, after the broker's defaults have changed.
    pub(super) fn reconfigure(&self, table: &ReplicaTable) {
        self.apply_settings_to_all(table, &self.image.lock());
        self.refresh_note(table);
    }

    /// Ends the suspension of the partitions for which `is_hung` returns false, and gives them the newest roles.
    pub(super) fn unsuspend(
        &self,
        table: &ReplicaTable,
        fetchers: &Fetchers,
        is_hung: impl Fn(&Partition) -> bool,
        now: i64,
    ) {
        {
            let image = self.image.lock();
            let mut settings_of = self.configs.for_image(&image);
            let mut partitions = table.partitions();
            partitions.retain(|partition| partition.is_suspended() && !is_hung(partition));
            for partition in &partitions {
                let name = partition.name();
                let topic = image.topic_by_id(name.topic_id);
                // A partition that the image lacks is about to be deleted.
                if let Some(info) = topic.and_then(|topic| topic.partitions.get(&name.index)) {
                    let settings = settings_of(&name.topic);
                    self.note.prepare_for(name.topic_id, &settings);
                    partition.unsuspend(
                        leadership(info, &settings),
                        MirrorPhase::of(&image, name.topic_id, name.index),
                        &settings,
                        || is_hung(partition),
                        now,
                    );
                    limit_min_isr(partition, info, &settings);
                }
            }
            fetchers.follow(&partitions);
        }
        self.refresh_note(table);
    }

    /// Updates the registration note's list of the topics with `flush.messages=1`. No config changes meanwhile.
    pub(super) fn refresh_note(&self, table: &ReplicaTable) {
        // A note that lists too few topics is safe, so the refresh is skipped while a directory hangs.
        if self.note.is_writable() {
            let _image = self.image.lock();
            self.note.refresh(table);
        }
    }

    /// Passes the changes between two images to the open partitions. The caller holds the lock of `self.image`.
    ///
    /// A partition gets its new leader before its new config. Otherwise a former leader could have a lower `min.insync.replicas` with its
    /// old ISR, and would commit records that the eligible leader replicas lack.
    fn update(
        &self,
        table: &ReplicaTable,
        fetchers: &Fetchers,
        before: &ClusterImage,
        image: &ClusterImage,
        now: i64,
    ) {
        let replicas = table.load_full();
        let mut settings_of = self.configs.for_image(image);
        for topic in image.topics_changed_since(before) {
            let Some(local) = replicas.topic_by_id(topic.id) else {
                continue;
            };
            // These partitions are about to go offline, and must not begin to lead before that.
            if self.configs.lacks_tiering_for(image, topic) {
                continue;
            }
            let overrides = |image: &ClusterImage| {
                image.config(ResourceKind::Topic, &topic.name).map(Arc::as_ptr)
            };
            // This is `None` if all partitions need the new config.
            let old =
                before.topic_by_id(topic.id).filter(|_| overrides(before) == overrides(image));
            let settings = settings_of(&topic.name);
            let mut changed = Vec::new();
            for (&index, info) in &topic.partitions {
                let old_info = old.and_then(|old| old.partitions.get(&index));
                if old_info.is_some_and(|old| Arc::ptr_eq(old, info)) {
                    continue;
                }
                let Some(partition) = local.state(index).and_then(ReplicaState::partition) else {
                    continue;
                };
                let phase = MirrorPhase::of(image, topic.id, index);
                partition.set_leadership_in_phase(leadership(info, &settings), phase, now);
                if !info.last_known_eligible_leader_replicas.is_empty() {
                    partition.record_power_loss(&info.last_known_eligible_leader_replicas);
                }
                if old.is_none() {
                    self.note.prepare_for(topic.id, &settings);
                    partition.set_settings(&settings);
                }
                limit_min_isr(partition, info, &settings);
                changed.push(partition);
            }
            fetchers.follow(changed);
        }
        if self.configs.default_min_isr(before) != self.configs.default_min_isr(image) {
            self.apply_settings_to_all(table, image);
        }
    }

    fn apply_settings_to_all(&self, table: &ReplicaTable, image: &ClusterImage) {
        let mut settings_of = self.configs.for_image(image);
        for local in table.load().topics() {
            let settings = settings_of(local.name());
            self.note.prepare_for(local.id(), &settings);
            let topic = image.topic_by_id(local.id());
            for partition in local.iter() {
                partition.set_settings(&settings);
                if let Some(info) = topic.and_then(|it| it.partitions.get(&partition.name().index))
                {
                    limit_min_isr(partition, info, &settings);
                }
            }
        }
    }
}

pub(super) fn leadership(info: &PartitionInfo, settings: &PartitionSettings) -> Leadership {
    Leadership {
        leader: info.leader,
        leader_epoch: info.leader_epoch,
        partition_epoch: info.partition_epoch,
        replicas: info.replicas.clone(),
        isr: info.isr.clone(),
        min_insync_replicas: min_isr(info, settings),
    }
}

/// Applies [`min_isr`]. This must follow each new config of a partition, because a config counts the replicas that are being added.
fn limit_min_isr(partition: &Partition, info: &PartitionInfo, settings: &PartitionSettings) {
    if !info.adding_replicas.is_empty() {
        partition.limit_min_isr(info.partition_epoch, min_isr(info, settings));
    }
}

fn min_isr(info: &PartitionInfo, settings: &PartitionSettings) -> usize {
    settings.min_isr.of_partition(info).min(min_isr_max(info))
}

/// Returns the upper limit of a partition's `min.insync.replicas` while a reassignment adds one replica.
///
/// A partition with fewer replicas than `min.insync.replicas` needs only those. A replica that is being added must not raise that number,
/// or `acks=all` would be refused until it has caught up.
///
/// The controller does count the new replica, so it assumes that the high watermark is frozen while the leader in fact advances it. This
/// disagreement is safe while all other replicas are in the ISR and none is eligible to lead from outside, because the reassignment ends
/// when the new replica joins.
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
