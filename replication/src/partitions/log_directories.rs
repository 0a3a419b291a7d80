//! Which log directory a replica belongs in.
//!
//! - An empty log never replaces one that may be in a failed directory.
//! - Followers truncate whatever their leader lacks. A broker therefore replaces a lost log only when the empty one cannot be elected,
//!   and stays fenced until it has reported the loss.
//! - A directory id from a list of initial controllers proves nothing about the disk. Such a directory is marked until its broker has
//!   served, and the logs that are expected in it count as lost.

use std::sync::Arc;

use cluster::{ClusterImage, LOST_DIRECTORY, PartitionInfo, is_assigned, may_be_online};
use controller::{decisions::recovery::last_resort, metadata::log::LOG_NAME};
use storage::{
    directory::{Directory, space::Purpose},
    disk::Space,
    log::Shutdown,
};
use uuid::Uuid;

use super::{Missing, Partitions};
use crate::partition::Partition;

impl Partitions {
    /// The directory that the image says, if it works.
    pub(super) fn named(&self, info: &PartitionInfo) -> Option<Arc<Directory>> {
        let place = info.replicas.iter().position(|id| *id == self.node_id)?;
        let wanted = info.directories.get(place)?;
        let named = self
            .directories
            .iter()
            .find(|directory| directory.id() == *wanted && !directory.is_offline());
        named.cloned()
    }

    /// Where a replica is, if the controller does not know that yet.
    pub(super) fn unknown_place(
        &self,
        replica: Result<Arc<Partition>, Missing>,
        info: &PartitionInfo,
    ) -> Option<Uuid> {
        let directory = match replica {
            Ok(partition) => partition.home().directory.id(),
            // Its directory works, so only this report lets another replica lead.
            Err(Missing::Offline) if 1 < info.replicas.len() && !self.is_noted_offline(info) => {
                LOST_DIRECTORY
            }
            Err(_) => return None,
        };
        Some(directory).filter(|it| info.directory_of(self.node_id) != Some(*it))
    }

    /// Could the controller elect a replica here that has no log, because `image` still has it in a directory that works?
    pub fn has_untold_loss(&self, image: &ClusterImage) -> bool {
        self.index.load().by_id.values().any(|here| {
            let topic = image.topic_by_id(here.id());
            let mut offline = here.offline().filter_map(|(at, _)| topic?.partitions.get(&at));
            offline.any(|info| 1 < info.replicas.len() && self.named(info).is_some())
        })
    }

    /// Does the image have this broker's replica in a directory that has failed or is gone? Then it is not elected.
    pub(super) fn is_noted_offline(&self, info: &PartitionInfo) -> bool {
        info.directory_of(self.node_id).is_some_and(is_assigned) && self.named(info).is_none()
    }

    /// Did this broker have a log that it does not find at its start? The directories `found` have a folder with its name.
    pub(super) fn has_lost(
        &self,
        name: &str,
        info: &PartitionInfo,
        found: &[Arc<Directory>],
    ) -> bool {
        let own = &self.node_id;
        if found.is_empty() {
            // A partition that was created after this broker had registered has not changed yet, and its ISR lacks the broker.
            let was_here = 0 < info.partition_epoch || info.isr.contains(own);
            // An eligible replica leads without a comparison. After a crash, its log may just not have been created yet.
            let is_eligible = info.eligible_leader_replicas.contains(own);
            let had_it = |it: Arc<Directory>| {
                it.remembers(name)
                    || it.may_be_replacement() && was_here
                    || is_eligible && it.shutdown() == Shutdown::Clean
            };
            return self.is_noted_offline(info) || self.named(info).is_some_and(had_it);
        }
        // A look into every folder would slow down a restart. A replica that must catch up first does no harm if it is empty.
        let may_lead = !info.has_leader()
            || info.isr.contains(own)
            || info.eligible_leader_replicas.contains(own);
        may_lead
            && info.directory_of(*own).is_some_and(is_assigned)
            && found.iter().all(|it| it.has_lost_segments(name))
    }

    /// May an empty log take the place of a lost one? Not while it could be elected: the other replicas would delete their records
    /// to follow it.
    pub(super) fn may_replace(&self, image: &ClusterImage, info: &PartitionInfo) -> bool {
        let own = &self.node_id;
        let mut others = info.replicas.iter().filter(|id| *id != own);
        let is_last = others.clone().all(|id| !image.brokers.contains_key(id));
        let has_none = |id: &i32| match (image.brokers.get(id), info.directory_of(*id)) {
            (Some(broker), Some(noted)) => !may_be_online(noted, &broker.log_dirs),
            (broker, _) => broker.is_none(),
        };
        let is_trusted = info.isr.contains(own) || last_resort(info) == Some(*own);
        // If all replicas are lost, an unclean election needs an empty one to go on with.
        let is_needed = info.has_leader() || others.all(has_none);
        is_last || (self.is_noted_offline(info) && !is_trusted && is_needed)
    }

    /// Is the log perhaps in a directory that has failed? An empty one in its place would be taken for it.
    pub(super) fn may_be_out_of_reach(&self, info: &PartitionInfo) -> bool {
        self.is_noted_offline(info) && self.has_failed_directory()
    }

    /// As [`Self::may_be_out_of_reach`], for an only replica that is missing at the start. The controller learns of a move between
    /// directories only afterwards, so the image may still name the old one.
    pub(super) fn may_have_moved_out_of_reach(&self, info: &PartitionInfo) -> bool {
        let has_had_a_log = info.directory_of(self.node_id).is_some_and(is_assigned);
        info.replicas.len() == 1 && has_had_a_log && self.has_failed_directory()
    }

    fn has_failed_directory(&self) -> bool {
        !self.unusable.is_empty() || self.directories.iter().any(|it| it.is_offline())
    }

    /// Where a new log goes: where the image says, or else the [`best`] directory.
    pub(super) fn choose(
        &self,
        image: &ClusterImage,
        info: &PartitionInfo,
        counts: &mut [usize],
    ) -> Option<Arc<Directory>> {
        let named = self.named(info).and_then(|named| {
            let is_it = |other| Arc::ptr_eq(other, &named);
            self.directories.iter().position(is_it)
        });
        let at = named.or_else(|| {
            let online = self.directories.iter().enumerate();
            let online = online.filter(|(_, it)| !it.is_offline());
            let candidates = online.map(|(at, directory)| Candidate {
                at,
                is_hung: directory.is_hung(),
                is_cordoned: image.has_cordoned(self.node_id, directory.id()),
                is_full: !directory.fits(Purpose::Produce, 0),
                space: directory.known_space(),
                log_count: counts[at],
            });
            best(&candidates.collect::<Vec<_>>())
        })?;
        counts[at] += 1;
        Some(Arc::clone(&self.directories[at]))
    }

    /// Begins the new logs for which there was no room. Blocks.
    #[doc(hidden)]
    pub fn begin_postponed(&self, now: i64) {
        let image = {
            let mut state = self.lock();
            state.retries_lost = self.index.load().with_lost_logs().next().is_some();
            state.image.clone().filter(|_| state.retries_lost)
        };
        if let Some(image) = image {
            self.apply(&image, now);
            self.attention.notify_one();
        }
    }

    /// How many partitions each directory has.
    pub(super) fn counts(&self) -> Vec<usize> {
        let directories = self.directories.iter();
        directories.map(|it| it.open_logs_except(LOG_NAME)).collect()
    }
}

/// A directory that could take a new log.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    /// Its place in `log.dirs`.
    at: usize,
    is_hung: bool,
    is_cordoned: bool,
    is_full: bool,
    space: Option<Space>,
    log_count: usize,
}

impl Candidate {
    /// The lowest rank is used as long as a directory has it.
    fn rank(&self) -> [bool; 4] {
        let is_nearly_full = self.space.is_some_and(|it| it.usable < it.total / 10);
        [self.is_hung, self.is_cordoned, self.is_full, is_nearly_full]
    }
}

/// The directory with the most free bytes for each of its logs. Free space within a fifth of the largest counts as equal, so that
/// similar disks get equal numbers of logs.
fn best(candidates: &[Candidate]) -> Option<usize> {
    let rank = candidates.iter().map(Candidate::rank).min()?;
    let ranked = || candidates.iter().filter(|it| it.rank() == rank);
    let most = ranked().filter_map(|it| Some(it.space?.usable)).max();
    let most = most.unwrap_or(0).max(1);
    let weight = |it: &Candidate| match it.space {
        Some(space) if space.usable < most - most / 5 => u128::from(space.usable),
        _ => u128::from(most),
    };
    let load = |it: &Candidate, other: &Candidate| (it.log_count as u128 + 1) * weight(other);
    let best = ranked().min_by(|a, b| load(a, b).cmp(&load(b, a)));
    best.map(|it| it.at)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Places new logs on disks of 1000 bytes, each given by its free bytes and its logs. Returns how many each gets.
    fn spread<const N: usize>(disks: [(u64, usize); N], new_logs: usize) -> [usize; N] {
        let mut gains = [0; N];
        for _ in 0..new_logs {
            let candidates: [Candidate; N] = std::array::from_fn(|at| Candidate {
                at,
                is_hung: false,
                is_cordoned: false,
                is_full: disks[at].0 < 50,
                space: Some(Space { total: 1000, usable: disks[at].0 }),
                log_count: disks[at].1 + gains[at],
            });
            gains[best(&candidates).unwrap()] += 1;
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
