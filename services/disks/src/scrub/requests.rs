//! The checks of single topics that operators request.

use std::sync::Arc;

use client::scrub::ScrubProgress;
use replication::partition::Partition;
use storage::compaction::PaceDecision;
use uuid::Uuid;

use super::{DirectoryScrubber, NAMED_MAX, Scrub};

impl Scrub {
    /// Begins a check in each directory that has none of this topic in progress.
    pub fn request(&self, topic_id: Uuid) {
        for scrubber in &self.0 {
            let total_bytes = scrubber.partitions_of(topic_id).map(|it| it.log().size()).sum();
            let (requests, image) = (&mut scrubber.state().requests, scrubber.host.image());
            requests.retain(|id, it| {
                it.is_running || *id != topic_id && image.topic_by_id(*id).is_some()
            });
            requests.entry(topic_id).or_insert(ScrubProgress {
                is_running: true,
                total_bytes,
                ..ScrubProgress::default()
            });
            scrubber.check_requested.notify_one();
        }
    }

    pub fn progress(&self, topic_id: Uuid) -> ScrubProgress {
        let mut sum = ScrubProgress::default();
        for state in self.0.iter().map(|it| it.state()) {
            let Some(part) = state.requests.get(&topic_id) else {
                continue;
            };
            let repairs =
                || state.repairs.iter().filter(|(id, _)| id.0 == topic_id).map(|(_, it)| it);
            sum.is_running |= part.is_running || repairs().any(|it| !it.has_failed);
            sum.total_bytes += part.total_bytes;
            sum.checked_bytes += part.checked_bytes;
            sum.checked_logs += part.checked_logs;
            sum.found += part.found;
            sum.damaged.extend(repairs().take(NAMED_MAX).map(|it| it.damaged.clone()));
        }
        sum
    }
}

impl DirectoryScrubber {
    pub(super) async fn run_requests(self: &Arc<Self>) {
        while let Some(()) = self.host.until_stop(self.check_requested.notified()).await {
            self.blocking(Self::check_topics).await;
        }
    }

    fn check_topics(&self) {
        let next = || self.state().requests.iter().find(|(_, it)| it.is_running).map(|(id, _)| *id);
        while let Some(topic_id) = next() {
            let count = self.partitions_of(topic_id).filter(|it| self.check_log(it)).count();
            self.update(topic_id, |it| (it.checked_logs, it.is_running) = (count, false));
        }
    }

    /// Returns whether all segments were checked.
    fn check_log(&self, partition: &Partition) -> bool {
        let topic_id = partition.name().topic_id;
        let mut offsets = 0..partition.log().end_offset();
        let mut pace = |bytes| {
            self.update(topic_id, |it| it.checked_bytes += bytes as u64);
            PaceDecision::Continue
        };
        while self.stop_or_continue() == PaceDecision::Continue {
            let Some(base_offset) =
                partition.log().next_segment_to_scrub(offsets.clone(), i64::MAX)
            else {
                return true;
            };
            let Ok(findings) = self.check(partition, base_offset, &mut pace) else {
                break;
            };
            let found =
                findings.map_or(0, |it| it.rebuilt_files.iter().chain(&it.damaged_file).count());
            self.update(topic_id, |it| it.found += found as u64);
            offsets.start = base_offset + 1;
        }
        false
    }

    fn update(&self, topic_id: Uuid, change: impl FnOnce(&mut ScrubProgress)) {
        self.state().requests.entry(topic_id).and_modify(change);
    }

    fn partitions_of(&self, topic_id: Uuid) -> impl Iterator<Item = Arc<Partition>> {
        self.partitions().into_iter().filter(move |it| it.name().topic_id == topic_id)
    }
}
