//! Moves between the disks of one broker.
//!
//! The controller sees a broker's disks as one. Each broker keeps its own below `sordini.balancer.disk.max.percent`, as long as their sum
//! is below that limit.

use cluster::PartitionKey;

use crate::{BalancerSettings, load::LoadReport};

/// A move fills its target to at most this many twentieths of the limit, so that the next writes do not send the replica back.
const TARGET_TWENTIETHS: u64 = 19;

/// Returns the next replica to move off a disk that is above the limit, and the index of the disk that takes it. Only replicas that
/// `may_move` accepts are considered.
pub fn relieve(
    report: &LoadReport,
    settings: &BalancerSettings,
    may_move: impl Fn(PartitionKey) -> bool,
) -> Option<(PartitionKey, usize)> {
    let disks = report.disks();
    let targets = disks.iter().enumerate().filter(|(_, it)| it.takes_replicas);
    let rooms = targets.map(|(at, it)| {
        (target_bytes(it.total_bytes, settings).saturating_sub(it.used_bytes()), at)
    });
    let (room, target) = rooms.max()?;
    disks.iter().find_map(|disk| {
        let excess = disk.used_bytes().saturating_sub(limit_bytes(disk.total_bytes, settings));
        let fitting = disk
            .replicas
            .iter()
            .filter(|it| 0 < excess && (1..=room).contains(&it.size_bytes) && may_move(it.key));
        let chosen = fitting.min_by_key(|it| relief_order(it.size_bytes, excess))?;
        Some((chosen.key, target))
    })
}

/// Returns how many bytes of a disk may be used.
pub(crate) fn limit_bytes(total_bytes: u64, settings: &BalancerSettings) -> u64 {
    total_bytes * settings.disk_max_percent / 100
}

/// Returns up to how many bytes an optional move may fill a disk.
pub(crate) fn target_bytes(total_bytes: u64, settings: &BalancerSettings) -> u64 {
    limit_bytes(total_bytes, settings) * TARGET_TWENTIETHS / 20
}

/// Returns a sort key that puts the smallest replica of at least `excess` bytes first. If there is none, the largest replica is first.
pub(crate) fn relief_order(size_bytes: u64, excess: u64) -> (bool, u64) {
    (size_bytes < excess, size_bytes.abs_diff(excess))
}
