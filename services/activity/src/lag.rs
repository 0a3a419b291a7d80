//! The lag of the groups that this broker coordinates, for metrics and for the console.
//!
//! - The coordinators are locked only while their offsets are copied. The end offsets are read afterwards, so a lag errs on the high side.
//! - These functions block until other brokers respond, or [`ExtentFetcher`] times out. Call them on a blocking thread.
//!
//! Lag is computed on demand, so requests pay nothing for it. The high watermarks come from the partitions' leaders. If a leader does
//! not respond, this broker's own replica stands in, provided that it is in the ISR.

mod extents;

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    sync::Arc,
};

use coordinator::{
    group::{GroupCoordinator, stats::CoordinatorView},
    share::SharePartitionKey,
};
use coordinators::{
    runtime::{CoordinatorRuntime, ShardCounts},
    share,
    share::{ShareService, session::TopicIdPartition},
};
use foldhash::fast::RandomState;
use host::Host;

pub use self::extents::ExtentFetcher;

/// The limit on the total number of groups, topics and partitions in a view. It holds twice: for groups with members, and for the others.
const ROWS_MAX: usize = 200_000;

/// The start offsets and high watermarks of the topics that some groups read, by topic name and partition.
pub struct LogExtents(HashMap<Arc<str>, Vec<Option<Range<i64>>>, RandomState>);

/// The position and the lag of a share group in one partition.
pub struct SharePartitionLag {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub index: i32,
    pub start_offset: i64,
    /// The number of records that are neither acknowledged nor archived, or `None` if the leader has not responded.
    pub lag: Option<i64>,
}

/// Returns a bounded snapshot of all groups and their offsets.
pub fn view(groups: &CoordinatorRuntime<GroupCoordinator>) -> (CoordinatorView, ShardCounts) {
    let mut view = CoordinatorView::default();
    let mut rooms = [protocol::memory::scaled(ROWS_MAX); 2];
    let image = groups.host().image();
    let states = groups.each(|coordinator| coordinator.add_to_view(&mut view, &mut rooms, &image));
    (view, states)
}

/// Returns the lags of the share partitions that this broker coordinates. `is_wanted` selects them by group and topic.
pub fn share_lags(
    host: &Arc<Host>,
    shares: &ShareService,
    remote: &ExtentFetcher,
    is_wanted: impl Fn(&str, &str) -> bool,
) -> Vec<SharePartitionLag> {
    let mut positions = Vec::new();
    let coordinator = shares.coordinator();
    coordinator.each(|states| positions.extend(states.positions()));
    let image = host.image();
    let topic = |key: &SharePartitionKey| image.topic_by_id(key.topic_id).map(|it| &it.name);
    positions.retain(|(key, _)| topic(key).is_some_and(|topic| is_wanted(&key.group_id, topic)));
    let place =
        |key: &SharePartitionKey| TopicIdPartition { topic_id: key.topic_id, index: key.partition };
    let places: Vec<_> = positions.iter().map(|(key, _)| place(key)).collect();
    let queued = positions.into_iter().zip(remote.extents(host, &places));
    let queued = queued.filter_map(|((key, position), extent)| {
        Some(SharePartitionLag {
            topic: Arc::clone(topic(&key)?),
            index: key.partition,
            start_offset: position.start_offset,
            lag: extent.and_then(|extent| share::lag::lag(position, &extent)),
            group: key.group_id,
        })
    });
    queued.collect()
}

impl LogExtents {
    /// Fetches the high watermarks of all partitions of the topics that have an offset in `view`.
    pub fn of(view: &CoordinatorView, host: &Arc<Host>, remote: &ExtentFetcher) -> Self {
        let read = view.groups.iter().flat_map(|group| &group.topics);
        let names: HashSet<_, RandomState> = read.map(|topic| &*topic.name).collect();
        let image = host.image();
        let topics: Vec<_> = names.into_iter().filter_map(|it| image.topic(it)).collect();
        let places = topics.iter().flat_map(|topic| {
            let topic_id = topic.id;
            (topic.partitions.keys()).map(move |&index| TopicIdPartition { topic_id, index })
        });
        let extents = remote.extents(host, &places.collect::<Vec<_>>());
        let mut ends = extents.into_iter();
        let by_topic = topics.into_iter().map(|topic| {
            let own = ends.by_ref().take(topic.partitions.len());
            (Arc::clone(&topic.name), own.collect())
        });
        Self(by_topic.collect())
    }

    /// Returns the high watermark, or `None` if the partition does not exist or its leader has not responded.
    pub fn get(&self, topic: &str, index: i32) -> Option<i64> {
        Some(self.extent(topic, index)?.end)
    }

    /// Returns the offsets from the log's start to the high watermark, or `None` as [`Self::get`] does.
    pub(crate) fn extent(&self, topic: &str, index: i32) -> Option<Range<i64>> {
        self.0.get(topic)?.get(usize::try_from(index).ok()?)?.clone()
    }

    /// Returns the lag of a committed offset, which is 0 beyond the end. Returns `None` if the high watermark is unknown, or the offset is
    /// negative.
    pub fn lag(&self, topic: &str, index: i32, offset: i64) -> Option<i64> {
        let end = self.get(topic, index)?;
        (0 <= offset).then(|| end.saturating_sub(offset).max(0))
    }
}
