//! The lag of the groups that this broker coordinates, for metrics and for the console.
//!
//! - The coordinators are locked only while their offsets are copied. The end offsets are read afterwards, so a lag errs on the high side.
//! - These functions block until other brokers respond, or [`Remote`] times out. Call them on a blocking thread.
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
    group::{GroupCoordinator, stats::View},
    share::Key,
};
use coordinators::{
    runtime::{Runtime, States},
    share,
    share::{Shares, session::TopicIdPartition},
};
use foldhash::fast::RandomState;
use host::Host;

pub use self::extents::Remote;

/// The limit on the total number of groups, topics and partitions in a view. It holds twice: for groups with members, and for the others.
const ROWS_MAX: usize = 200_000;

/// The start offsets and high watermarks of the topics that some groups read, by name and partition.
pub struct Ends(HashMap<Arc<str>, Vec<Option<Range<i64>>>, RandomState>);

/// A partition of a share group.
pub struct SharePartitionLag {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub index: i32,
    pub start_offset: i64,
    /// The number of records that are neither acknowledged nor archived. `None` if the leader has not responded.
    pub lag: Option<i64>,
}

/// A bounded copy of all groups and their offsets.
pub fn view(groups: &Runtime<GroupCoordinator>) -> (View, States) {
    let mut view = View::default();
    let mut rooms = [protocol::memory::scaled(ROWS_MAX); 2];
    let image = groups.host().image();
    let states = groups.each(|coordinator| coordinator.show_apart(&mut view, &mut rooms, &image));
    (view, states)
}

/// The share partitions that this broker coordinates, filtered by group and topic with `is_wanted`.
pub fn queues(
    host: &Arc<Host>,
    shares: &Shares,
    remote: &Remote,
    is_wanted: impl Fn(&str, &str) -> bool,
) -> Vec<SharePartitionLag> {
    let mut positions = Vec::new();
    let coordinator = shares.coordinator();
    coordinator.each(|states| positions.extend(states.positions()));
    let image = host.image();
    let topic = |key: &Key| image.topic_by_id(key.topic_id).map(|it| &it.name);
    positions.retain(|(key, _)| topic(key).is_some_and(|topic| is_wanted(&key.group_id, topic)));
    let place = |key: &Key| TopicIdPartition { topic_id: key.topic_id, index: key.partition };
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

impl Ends {
    /// Fetches the high watermarks of all partitions of the topics that have an offset in `view`.
    pub fn of(view: &View, host: &Arc<Host>, remote: &Remote) -> Self {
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

    /// The high watermark. `None` if the partition does not exist, or its leader has not responded.
    pub fn get(&self, topic: &str, index: i32) -> Option<i64> {
        Some(self.extent(topic, index)?.end)
    }

    /// The offsets from the log's start to the high watermark. `None` as in [`Self::get`].
    pub(crate) fn extent(&self, topic: &str, index: i32) -> Option<Range<i64>> {
        self.0.get(topic)?.get(usize::try_from(index).ok()?)?.clone()
    }

    /// `None` if the high watermark is unknown, or the offset is negative, which means no offset. An offset beyond the end has a lag of 0.
    pub fn lag(&self, topic: &str, index: i32, offset: i64) -> Option<i64> {
        let end = self.get(topic, index)?;
        (0 <= offset).then(|| end.saturating_sub(offset).max(0))
    }
}
