//! A broker's report of a directory's free space.

use std::sync::Arc;

use controller::decisions::disks::DiskState;
use host::Host;
use replication::partition::Partition;
use storage::directory::Directory;

/// A full directory is first reported as low for this many samples. Followers that fill up as fast have reported by then.
const SAMPLES_BEFORE_FULL: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct FullnessSampler {
    full_samples: u8,
}

impl FullnessSampler {
    pub(super) fn sample(&mut self, host: &Host, directory: &Arc<Directory>) -> DiskState {
        let file_system = directory.file_system();
        if !file_system.is_some_and(|it| it.is_full()) {
            self.full_samples = 0;
            return if file_system.is_some_and(|it| it.is_low()) {
                DiskState::Low
            } else {
                DiskState::Healthy
            };
        }
        self.full_samples = self.full_samples.saturating_add(1);
        // Records that were acknowledged with `acks=1` must reach the followers first.
        let is_ahead = |it: &Arc<Partition>| {
            Arc::ptr_eq(&it.location().directory, directory)
                && !it.leadership().is_under_min_isr()
                && it.has_unreplicated_acks()
        };
        if self.full_samples <= SAMPLES_BEFORE_FULL || host.partitions().all().iter().any(is_ahead)
        {
            DiskState::Low
        } else {
            DiskState::Full
        }
    }
}
