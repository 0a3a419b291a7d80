//! The nodes that follow the metadata log by Fetch, as DescribeQuorum shows them (pure).

use std::collections::BTreeMap;

use uuid::Uuid;

/// The time for which a silent observer is still shown, as in Apache Kafka.
const SHOWN_MS: i64 = 5 * 60_000;

/// The largest number of observers that are shown, because each node chooses its own id. Further ones are still served.
const COUNT_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct MetadataObservers(BTreeMap<i32, ObserverProgress>);

/// The progress of one observer. Its times are in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, Default)]
pub struct ObserverProgress {
    /// The id of its metadata directory, which is nil if its Fetch has none.
    pub directory: Uuid,
    pub end_offset: i64,
    pub fetched_at: i64,
    pub caught_up_at: Option<i64>,
}

impl MetadataObservers {
    /// Notes that node `id` has fetched from `end_offset`.
    pub fn fetched(
        &mut self,
        id: i32,
        directory: Uuid,
        end_offset: i64,
        high_watermark: i64,
        now: i64,
    ) {
        if !self.0.contains_key(&id) {
            self.forget_silent(now);
            if id < 0 || COUNT_MAX <= self.0.len() {
                return;
            }
        }
        let observer = self.0.entry(id).or_default();
        observer.directory = directory;
        observer.end_offset = end_offset;
        observer.fetched_at = now;
        if high_watermark <= end_offset {
            observer.caught_up_at = Some(now);
        }
    }

    /// Returns the observers that have fetched lately, by node id.
    pub fn shown(&mut self, now: i64) -> BTreeMap<i32, ObserverProgress> {
        self.forget_silent(now);
        self.0.clone()
    }

    fn forget_silent(&mut self, now: i64) {
        self.0.retain(|_, it| now - it.fetched_at < SHOWN_MS);
    }
}
