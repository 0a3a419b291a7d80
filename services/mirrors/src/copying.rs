//! Copies the source's batches into the partitions that this broker leads.
//!
//! Each mirror that has such partitions gets one task, the [`copier`], which owns all their state. Each other part has one job:
//!
//! | part | job |
//! |---|---|
//! | [`locator`] | finds the partitions' leaders at the source |
//! | [`fetcher`] | keeps one connection to such a leader, and its fetch session |
//! | [`fetch_size`] | adapts the size of the responses to the link and to the source |
//! | [`settings_check`] | gives a copy the source's settings before the records that those govern |
//! | [`cursor`] | decides what a response means for a partition |
//! | [`target`] | reads the partition here, and appends to it |
//! | [`holes`] | tracks the offsets that the source has compacted away |
//! | [`uncommitted`] | keeps the appends from outrunning the followers |

mod copier;
mod cursor;
mod fetch_size;
mod fetcher;
mod holes;
mod locator;
mod settings_check;
mod target;
mod uncommitted;

use std::{collections::BTreeMap, sync::Arc};

use client::mirrors::PartitionProgress;
use cluster::{
    ClusterImage, PartitionKey,
    mirrors::{CopyMark, Mirror, MirrorConnection, MirrorState, MirroredTopic},
};
use host::Host;
use network::clock;
use parking_lot::Mutex;
use replication::partition::{FetchIsolation, Partition};
use tokio::{sync::watch, task::JoinSet};
use uuid::Uuid;

use self::{
    copier::MirrorCopier,
    target::{CopyStatus, CopyTarget},
};

/// The partitions that one copier writes. A copier knows each partition by the topic id that it has at the source.
type CopyTargets = BTreeMap<PartitionKey, Arc<CopyTarget>>;

/// The statuses by the copy's topic id, partition index and leader epoch. A status thus outlives its copier, but not the epoch.
type CopyStatuses = BTreeMap<(Uuid, i32, i32), Arc<Mutex<CopyStatus>>>;

/// The copiers of all mirrors on this broker, and the progress of their partitions.
pub(super) struct MirrorCopiers {
    host: Arc<Host>,
    statuses: Mutex<CopyStatuses>,
}

/// The handle of a running copier. Dropping it aborts the task.
struct CopierTask {
    connection: MirrorConnection,
    targets: watch::Sender<CopyTargets>,
    _task: JoinSet<()>,
}

impl MirrorCopiers {
    pub(super) fn new(host: &Arc<Host>) -> Self {
        Self { host: Arc::clone(host), statuses: Mutex::default() }
    }

    /// Gives the copiers their partitions after each change of the cluster image. Never returns.
    pub(super) async fn run(&self) {
        let mut copiers = BTreeMap::new();
        let mut offset = None;
        loop {
            let is_idle = copiers.is_empty();
            let matters =
                |it: &ClusterImage| Some(it.offset) != offset && (it.has_mirrors() || !is_idle);
            self.host.partitions().wait_for_image(matters).await;
            let image = self.host.applied_image();
            offset = Some(image.offset);
            copiers = self.assign(&image, copiers);
        }
    }

    /// Reports the partitions of a mirror that this broker leads.
    pub(super) fn progress(&self, mirror: &str) -> Vec<PartitionProgress> {
        let (image, now) = (self.host.applied_image(), clock::now());
        let mut all = Vec::new();
        for topic in image.mirrored_topics(mirror) {
            let replicas = self.host.partitions().topic_by_id(topic.topic_id);
            let partitions = replicas.iter().flat_map(|it| it.iter());
            all.extend(partitions.filter_map(|it| self.progress_of(topic, it, now)));
        }
        all
    }

    /// Starts the copiers that `image` needs, and ends the others. Returns those that run, by the name of their mirror.
    fn assign(
        &self,
        image: &ClusterImage,
        mut before: BTreeMap<String, CopierTask>,
    ) -> BTreeMap<String, CopierTask> {
        let mut copiers = BTreeMap::new();
        let mut statuses = CopyStatuses::new();
        for mirror in image.mirrors() {
            let targets = self.targets(image, mirror, &mut statuses);
            if targets.is_empty() {
                continue;
            }
            let running =
                before.remove(&mirror.name).filter(|it| it.connection == mirror.connection);
            let running = running.unwrap_or_else(|| self.start(mirror));
            running.targets.send_replace(targets);
            copiers.insert(mirror.name.clone(), running);
        }
        *self.statuses.lock() = statuses;
        copiers
    }

    /// Returns the partitions of a mirror that this broker leads and that have not failed. `statuses` gets the failed ones too.
    fn targets(
        &self,
        image: &ClusterImage,
        mirror: &Mirror,
        statuses: &mut CopyStatuses,
    ) -> CopyTargets {
        let known = self.statuses.lock();
        let mut targets = CopyTargets::new();
        for topic in image.mirrored_topics(&mirror.name).filter(|it| it.is_mirroring()) {
            let partitions =
                image.topic_by_id(topic.topic_id).into_iter().flat_map(|it| &it.partitions);
            for (&index, info) in partitions.filter(|(_, it)| it.leader == self.host.node_id()) {
                let key = (topic.topic_id, index, info.leader_epoch);
                let status = known.get(&key).cloned().unwrap_or_else(|| {
                    let complete_at_ms = mirror.complete_at_ms(topic);
                    Arc::new(Mutex::new(CopyStatus { complete_at_ms, ..CopyStatus::default() }))
                });
                statuses.insert(key, Arc::clone(&status));
                if !matches!(topic.marks.get(&index), Some(CopyMark::Failed(_))) {
                    let target = CopyTarget {
                        topic: Arc::clone(topic),
                        index,
                        leader_epoch: info.leader_epoch,
                        status,
                    };
                    targets.insert((topic.source_topic_id, index), Arc::new(target));
                }
            }
        }
        targets
    }

    fn start(&self, mirror: &Mirror) -> CopierTask {
        let (targets, receiver) = watch::channel(CopyTargets::new());
        let mut task = JoinSet::new();
        task.spawn(MirrorCopier::new(&self.host, mirror).run(receiver));
        CopierTask { connection: mirror.connection.clone(), targets, _task: task }
    }

    /// Returns `None` unless this broker has led the partition throughout, and can read its log.
    fn progress_of(
        &self,
        topic: &MirroredTopic,
        partition: &Partition,
        now: i64,
    ) -> Option<PartitionProgress> {
        let (leadership, index) = (Arc::clone(&partition.leadership()), partition.name().index);
        if leadership.leader != self.host.node_id() || partition.is_suspended() {
            return None;
        }
        let leader_epoch = leadership.leader_epoch;
        // A partition applies a stop before the image shows it, and only the image says where the copied records end.
        let is_sealed = !topic.is_mirroring() && partition.is_sealed();
        // The order matters to the rounds. The offsets ascend, and the status has every gap and hole below them.
        let start_offset = partition.log().start_offset();
        let last_stable_offset =
            partition.readable_end_offset(FetchIsolation::ReadCommitted, now).ok()?;
        let high_watermark = partition.high_watermark();
        let end_offset = partition.log().end_offset();
        let copied_end_offset = match topic.state {
            MirrorState::Mirroring => None,
            MirrorState::Stopped { leader_epoch: stop_epoch, .. } => {
                Some(partition.log().end_offset_for_epoch(stop_epoch - 1).1).filter(|it| 0 <= *it)
            }
        };
        let status = self.statuses.lock().get(&(topic.topic_id, index, leader_epoch)).cloned();
        let mut status = status.map(|it| it.lock().clone()).unwrap_or_default();
        let first_hole = status.holes.close_below(high_watermark);
        let last_stable_offset = last_stable_offset.min(first_hole.unwrap_or(i64::MAX));
        let error = match topic.marks.get(&index) {
            Some(CopyMark::Failed(why)) if topic.is_mirroring() => Some(why.clone()),
            _ => status.error.as_deref().map(str::to_owned),
        };
        (partition.leadership().leader_epoch == leader_epoch).then_some(PartitionProgress {
            topic_id: topic.topic_id,
            index,
            leader_epoch,
            start_offset,
            high_watermark,
            last_stable_offset,
            end_offset,
            source_high_watermark: status.source_high_watermark,
            compared_epoch: status.compared_epoch,
            gap_count: status.gap_count,
            awaited_start_offset: status.awaited_start_offset,
            missed_offsets: status.missed_offsets,
            is_sealed,
            copied_end_offset,
            error,
        })
    }
}
