//! The cluster's topics, offsets and remote segments, as the commands judge them (pure).

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use tiered::{
    history,
    metadata::SegmentCatalog,
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use uuid::Uuid;

#[derive(Debug, Default)]
pub(super) struct TieringSurvey {
    /// The cluster's topics, by name.
    pub(super) topics: BTreeMap<String, SurveyedTopic>,
    /// The offsets of each partition's log. Partitions without a leader are missing, and so are untiered topics without objects or
    /// segments.
    pub(super) bounds: HashMap<PartitionId, LogOffsets>,
    /// The metadata of the segments of all topics, even if the survey is limited to one.
    pub(super) catalog: SegmentCatalog,
    /// The names of the deleted topics that the brokers keep for an undelete, by id.
    pub(super) deleted: HashMap<Uuid, String>,
    /// The topic name to which the survey is limited, if any.
    pub(super) only: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SurveyedTopic {
    pub(super) id: Uuid,
    pub(super) partition_count: i32,
    pub(super) is_tiered: bool,
    /// The topic is tiered and refuses every write, as it does until its restore is complete.
    pub(super) is_being_restored: bool,
}

/// The offsets of a leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogOffsets {
    pub(super) start: i64,
    pub(super) local_start: i64,
    pub(super) end: i64,
}

/// Segments by partition, for look-ups by offset.
pub(super) struct SegmentsByOffset<'a>(HashMap<PartitionId, Vec<SegmentWithReach<'a>>>);

/// A segment in a list that ascends by start offset.
struct SegmentWithReach<'a> {
    segment: &'a RemoteSegment,
    /// The highest next offset of this segment and the ones before it.
    reach: i64,
}

impl TieringSurvey {
    /// Returns the cluster's topic with this name and this id.
    pub(super) fn topic(&self, name: &str, partition: PartitionId) -> Option<&SurveyedTopic> {
        self.topics.get(name).filter(|it| it.id == partition.topic_id)
    }

    pub(super) fn is_tiered(&self, segment: &RemoteSegment) -> bool {
        self.topic(&segment.topic, segment.partition).is_some_and(|it| it.is_tiered)
    }

    /// Returns the segments of the surveyed topic names, by topic, partition and start offset.
    pub(super) fn segments(&self) -> Vec<&RemoteSegment> {
        let is_surveyed =
            |it: &&RemoteSegment| self.only.as_ref().is_none_or(|only| *only == it.topic);
        let mut segments: Vec<&RemoteSegment> =
            self.catalog.segments().filter(is_surveyed).collect();
        segments.sort_unstable_by_key(|it| (&it.topic, it.partition, it.start_offset, it.id));
        segments
    }

    /// Whether consumers can get records from the segment.
    pub(super) fn is_in_use(&self, segment: &RemoteSegment) -> bool {
        let start = self.bounds.get(&segment.partition).map_or(0, |it| it.start);
        segment.state == SegmentState::CopyFinished
            && self.is_tiered(segment)
            && start <= segment.end_offset
    }

    pub(super) fn segments_in_use(&self) -> Vec<&RemoteSegment> {
        let mut segments = self.segments();
        segments.retain(|it| self.is_in_use(it));
        segments
    }
}

impl SurveyedTopic {
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let topic_id = self.id;
        (0..self.partition_count).map(move |index| PartitionId { topic_id, index })
    }
}

impl LogOffsets {
    /// Returns the parts of `offsets` that are neither below the log start offset nor on the leader's disk.
    pub(super) fn not_local(
        &self,
        offsets: &Range<i64>,
    ) -> impl Iterator<Item = Range<i64>> + use<> {
        let start = offsets.start.max(self.start);
        let parts = [start..offsets.end.min(self.local_start), start.max(self.end)..offsets.end];
        parts.into_iter().filter(|it| !it.is_empty())
    }
}

impl<'a> SegmentsByOffset<'a> {
    /// Indexes `segments`, which must be in the order of [`TieringSurvey::segments`].
    pub(super) fn new(segments: impl IntoIterator<Item = &'a RemoteSegment>) -> Self {
        let mut partitions: HashMap<PartitionId, Vec<SegmentWithReach<'a>>> = HashMap::new();
        for segment in segments {
            let entries = partitions.entry(segment.partition).or_default();
            let reach = entries.last().map_or(0, |it| it.reach).max(segment.next_offset());
            entries.push(SegmentWithReach { segment, reach });
        }
        Self(partitions)
    }

    /// Returns the segments with any of these offsets, by start offset.
    pub(super) fn overlapping(
        &self,
        partition: PartitionId,
        offsets: &Range<i64>,
    ) -> impl Iterator<Item = &'a RemoteSegment> + use<'a, '_> {
        let Range { start, end } = *offsets;
        let entries = self.0.get(&partition).map_or(&[][..], Vec::as_slice);
        let entries = &entries[entries.partition_point(|it| it.reach <= start)..];
        let segments = entries.iter().map(|it| it.segment);
        let segments = segments.take_while(move |it| it.start_offset < end);
        segments.filter(move |it| start <= it.end_offset)
    }

    pub(super) fn gaps(&self, partition: PartitionId, offsets: &Range<i64>) -> Vec<Range<i64>> {
        history::gaps(self.overlapping(partition, offsets), offsets)
    }
}

pub(super) fn offsets_of(segment: &RemoteSegment) -> Range<i64> {
    segment.start_offset..segment.next_offset()
}
