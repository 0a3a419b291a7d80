//! The broker's log directories, and the rules that say which of them a replica belongs in.
//!
//! - An empty log never replaces one that may be in a failed directory.
//! - Followers truncate whatever their leader lacks. A broker therefore replaces a lost log only when the empty one cannot be elected,
//!   and stays fenced until it has reported the loss.
//! - A directory whose id was given in a list of initial controllers may be a new disk with the id of a lost one. Until its broker has
//!   served from it, the missing logs that the metadata expects there count as lost.

use std::{path::PathBuf, sync::Arc};

use cluster::{ClusterImage, PartitionInfo, is_assigned, may_be_online};
use controller::{decisions::recovery::last_resort, metadata::log::LOG_NAME};
use storage::{
    directory::{Directory, space::WritePurpose},
    disk::DiskSpace,
    log::ShutdownKind,
};

/// The directories of `log.dirs`. The list does not change while the broker runs, so each part that needs it has a clone.
#[derive(Clone)]
pub(super) struct LogDirectories {
    node_id: i32,
    opened: Arc<[Arc<Directory>]>,
    /// The configured directories that could not be opened at startup.
    unusable: Arc<[PathBuf]>,
}

impl LogDirectories {
    pub(super) fn new(node_id: i32, opened: Vec<Arc<Directory>>, unusable: Vec<PathBuf>) -> Self {
        Self { node_id, opened: opened.into(), unusable: unusable.into() }
    }

    pub(super) fn all(&self) -> &[Arc<Directory>] {
        &self.opened
    }

    pub(super) fn unusable(&self) -> &[PathBuf] {
        &self.unusable
    }

    /// Returns the directories that have not failed.
    pub(super) fn online(&self) -> impl Iterator<Item = &Arc<Directory>> {
        self.opened.iter().filter(|directory| !directory.is_offline())
    }

    /// Returns the directories that have not failed and do not hang.
    pub(super) fn responsive(&self) -> impl Iterator<Item = &Arc<Directory>> {
        self.online().filter(|directory| !directory.is_hung())
    }

    /// Returns the directory that the metadata assigns to this broker's replica, if that directory is online.
    pub(super) fn assigned(&self, info: &PartitionInfo) -> Option<Arc<Directory>> {
        let position = info.replicas.iter().position(|id| *id == self.node_id)?;
        let id = info.directories.get(position)?;
        self.online().find(|directory| directory.id() == *id).cloned()
    }

    /// Whether the metadata has this broker's replica in a directory that has failed or is gone. Such a replica is not elected.
    pub(super) fn is_assigned_offline(&self, info: &PartitionInfo) -> bool {
        self.has_assignment(info) && self.assigned(info).is_none()
    }

    /// Whether this broker had a log that it does not find at startup. The directories in `found` have a folder with the log's name.
    pub(super) fn has_lost_log(
        &self,
        name: &str,
        info: &PartitionInfo,
        found: &[Arc<Directory>],
    ) -> bool {
        let is_in_isr = info.isr.contains(&self.node_id);
        let is_eligible = info.eligible_leader_replicas.contains(&self.node_id);
        if found.is_empty() {
            // An unchanged partition whose ISR lacks this broker was created after the broker had registered, so it had no log here.
            let had_replica = 0 < info.partition_epoch || is_in_isr;
            let had_log = |directory: Arc<Directory>| {
                directory.has_checkpoint_entry(name)
                    || directory.may_be_replacement() && had_replica
                    // The missing log of an eligible leader replica counts as lost, because that replica is elected without a comparison of
                    // the logs. This holds only after a clean shutdown: a crash may have come before the log was created.
                    || is_eligible && directory.shutdown() == ShutdownKind::Clean
            };
            return self.is_assigned_offline(info) || self.assigned(info).is_some_and(had_log);
        }
        // Only a replica that may lead is checked for lost segments, because a look into every folder would slow down a restart. Any other
        // replica must catch up first, so it does no harm if it is empty.
        let may_lead = !info.has_leader() || is_in_isr || is_eligible;
        may_lead && self.has_assignment(info) && found.iter().all(|it| it.has_lost_segments(name))
    }

    /// Whether an empty log may replace a lost one. It may not while it could be elected, because the other replicas would delete their
    /// records to follow it.
    pub(super) fn may_replace_lost_log(&self, image: &ClusterImage, info: &PartitionInfo) -> bool {
        let mut others = info.replicas.iter().filter(|id| **id != self.node_id);
        let is_last_replica = others.clone().all(|id| !image.brokers.contains_key(id));
        let has_no_log = |id: &i32| match (image.brokers.get(id), info.directory_of(*id)) {
            (Some(broker), Some(directory)) => !may_be_online(directory, &broker.log_dirs),
            (broker, _) => broker.is_none(),
        };
        let may_be_elected =
            info.isr.contains(&self.node_id) || last_resort(info) == Some(self.node_id);
        // If all replicas are lost, an unclean election needs an empty one to go on with.
        let is_empty_log_needed = info.has_leader() || others.all(has_no_log);
        is_last_replica
            || (self.is_assigned_offline(info) && !may_be_elected && is_empty_log_needed)
    }

    /// Whether the replica's log may be in a directory that has failed. An empty log in another directory would be mistaken for it.
    pub(super) fn may_be_in_failed_directory(&self, info: &PartitionInfo) -> bool {
        self.is_assigned_offline(info) && self.has_failed_directory()
    }

    /// Whether the only replica of a partition, which is missing at startup, may have moved to a directory that has failed. The controller
    /// learns of a move between directories only afterwards, so the metadata may still name the old one.
    pub(super) fn may_have_moved_to_failed_directory(&self, info: &PartitionInfo) -> bool {
        info.replicas.len() == 1 && self.has_assignment(info) && self.has_failed_directory()
    }

    /// Returns the number of open partition logs in each directory.
    pub(super) fn log_counts(&self) -> Vec<usize> {
        self.opened.iter().map(|directory| directory.open_logs_except(LOG_NAME)).collect()
    }

    /// Returns the directory for a new log, which is the assigned one or else the [`best_candidate`], and adds the log to `log_counts`.
    pub(super) fn choose(
        &self,
        image: &ClusterImage,
        info: &PartitionInfo,
        log_counts: &mut [usize],
    ) -> Option<Arc<Directory>> {
        let assigned = self.assigned(info).and_then(|assigned| {
            self.opened.iter().position(|directory| Arc::ptr_eq(directory, &assigned))
        });
        let position = assigned.or_else(|| {
            let online = self.opened.iter().enumerate().filter(|(_, it)| !it.is_offline());
            let candidates = online.map(|(position, directory)| CandidateDirectory {
                position,
                is_hung: directory.is_hung(),
                is_cordoned: image.has_cordoned(self.node_id, directory.id()),
                is_full: !directory.fits(WritePurpose::Produce, 0),
                space: directory.estimated_space(),
                log_count: log_counts[position],
            });
            best_candidate(&candidates.collect::<Vec<_>>())
        })?;
        log_counts[position] += 1;
        Some(Arc::clone(&self.opened[position]))
    }

    /// Whether the metadata names a directory for this broker's replica, which shows that the replica has had a log.
    fn has_assignment(&self, info: &PartitionInfo) -> bool {
        info.directory_of(self.node_id).is_some_and(is_assigned)
    }

    fn has_failed_directory(&self) -> bool {
        !self.unusable.is_empty() || self.opened.iter().any(|directory| directory.is_offline())
    }
}

/// A directory that could take a new log.
#[derive(Debug, Clone, Copy)]
struct CandidateDirectory {
    /// The directory's position in [`LogDirectories::all`].
    position: usize,
    is_hung: bool,
    is_cordoned: bool,
    is_full: bool,
    space: Option<DiskSpace>,
    log_count: usize,
}

impl CandidateDirectory {
    /// Returns the reasons to avoid this directory, the gravest first. Only the directories with the lowest value get new logs.
    fn drawbacks(&self) -> [bool; 4] {
        let is_nearly_full = self.space.is_some_and(|space| space.usable < space.total / 10);
        [self.is_hung, self.is_cordoned, self.is_full, is_nearly_full]
    }
}

/// Returns the position of the directory with the most free bytes for each of its logs. Free space within a fifth of the largest counts
/// as equal, so that similar disks get equal numbers of logs.
fn best_candidate(candidates: &[CandidateDirectory]) -> Option<usize> {
    let fewest_drawbacks = candidates.iter().map(CandidateDirectory::drawbacks).min()?;
    let preferred = || candidates.iter().filter(|it| it.drawbacks() == fewest_drawbacks);
    let most_free = preferred().filter_map(|it| Some(it.space?.usable)).max().unwrap_or(0).max(1);
    let weight = |candidate: &CandidateDirectory| match candidate.space {
        Some(space) if space.usable < most_free - most_free / 5 => u128::from(space.usable),
        _ => u128::from(most_free),
    };
    // Cross-multiplying compares the logs per free byte without a division.
    let load = |candidate: &CandidateDirectory, other: &CandidateDirectory| {
        (candidate.log_count as u128 + 1) * weight(other)
    };
    preferred().min_by(|a, b| load(a, b).cmp(&load(b, a))).map(|it| it.position)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places new logs on disks of 1000 bytes, each given by its free bytes and its logs. Returns how many each gets.
    fn spread<const N: usize>(disks: [(u64, usize); N], new_logs: usize) -> [usize; N] {
        let mut gains = [0; N];
        for _ in 0..new_logs {
            let candidates: [CandidateDirectory; N] =
                std::array::from_fn(|position| CandidateDirectory {
                    position,
                    is_hung: false,
                    is_cordoned: false,
                    is_full: disks[position].0 < 50,
                    space: Some(DiskSpace { total: 1000, usable: disks[position].0 }),
                    log_count: disks[position].1 + gains[position],
                });
            gains[best_candidate(&candidates).unwrap()] += 1;
        }
        gains
    }

    #[test]
    fn similar_disks_get_equal_numbers_of_logs() {
        assert_eq!(spread([(850, 0), (1000, 0), (920, 0)], 300), [100; 3]);
        assert_eq!(spread([(900, 4), (900, 0)], 6), [1, 5]);
    }

    #[test]
    fn unequal_disks_get_logs_by_their_free_space() {
        assert_eq!(spread([(300, 0), (900, 0)], 100), [25, 75]);
    }

    #[test]
    fn a_nearly_full_disk_is_the_last_but_one_resort() {
        assert_eq!(spread([(60, 1), (1000, 4)], 500), [0, 500]);
        assert_eq!(spread([(40, 0), (60, 100)], 10), [0, 10]);
        assert_eq!(spread([(0, 0), (0, 0)], 1), [1, 0]);
    }
}
