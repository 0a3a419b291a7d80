//! Moves between the disks of one broker.
//!
//! The controller sees a broker's disks as one. Each broker keeps its own below `sordini.balancer.disk.max.percent`, as long as their sum is.

use crate::{Key, Settings, load::LoadReport};

/// A target stays this many twentieths below the limit, so that the next writes do not send the replica back.
const TARGET_TWENTIETHS: u64 = 19;

/// The next replica to move off a disk that is above the limit, and the index of the disk that takes it. `may_move` leaves replicas out.
pub fn relieve(
    report: &LoadReport,
    settings: &Settings,
    may_move: impl Fn(Key) -> bool,
) -> Option<(Key, usize)> {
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

/// How much of a disk may be used.
pub(crate) fn limit_bytes(total_bytes: u64, settings: &Settings) -> u64 {
    total_bytes * settings.disk_max_percent / 100
}

/// How far a disk is filled by moves that could also be left undone.
pub(crate) fn target_bytes(total_bytes: u64, settings: &Settings) -> u64 {
    limit_bytes(total_bytes, settings) * TARGET_TWENTIETHS / 20
}

/// Sorts the smallest replica first that ends the `excess`. If none does, the largest is first.
pub(crate) fn relief_order(size_bytes: u64, excess: u64) -> (bool, u64) {
    (size_bytes < excess, size_bytes.abs_diff(excess))
}
