//! Which of the segments in the bucket hold the records of the cluster's logs, and which hold other [histories](tiered::history).
//!
//! A log is compared with a segment by the batch at the segment's last offset. Two logs with that batch have the same records up to there.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt,
};

use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    history::{self, LogHistory},
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use uuid::Uuid;

use super::{TieredSession, counted, format_offsets, or_damage, store_failure, survey::offsets_of};
use crate::{ToolResult, refuse, table};

/// The segments in the bucket that have no metadata, or that belong to another history than the cluster's logs. Histories are compared only
/// for tiered partitions that have a leader.
#[derive(Default)]
pub(super) struct BucketHistories {
    /// The segments that lie under the cluster's topics and have no metadata, by id. Each is described by its manifest, or has the reason
    /// why it is not whole.
    pub(super) unrecorded: HashMap<Uuid, Result<RemoteSegment, String>>,
    pub(super) others: Vec<ForeignHistory>,
    /// The ids of the segments in `others`, each with its position there.
    foreign: HashMap<Uuid, usize>,
}

/// Segments whose records the log does not have. The id of any of them names them all.
pub(super) struct ForeignHistory {
    /// At least one segment, in the order of the start offsets.
    pub(super) segments: Vec<RemoteSegment>,
    /// The segments have no metadata, and lie below the log start offset.
    pub(super) is_before_start: bool,
}

/// How the last batch of a segment compares with the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LogComparison {
    Differs,
    /// The log or the segment cannot be read at the segment's last offset.
    Unknown,
    Same,
}

/// Displays the offsets, the size and the age of segments that ascend by start offset.
pub(super) struct HistoryExtent<'a>(pub(super) &'a [RemoteSegment]);

impl BucketHistories {
    /// Compares the `listed` segments with the cluster's logs. The cluster must have been surveyed after the listing.
    pub(super) async fn find(
        session: &mut TieredSession<'_>,
        listed: &[ListedSegment],
    ) -> ToolResult<Self> {
        let TieredSession { cluster, bucket, progress, .. } = session;
        let survey = &cluster.survey;
        let is_unrecorded = |it: &&ListedSegment| {
            survey.topic(it.topic(), it.partition()).is_some()
                && survey.catalog.segment(it.id()).is_none()
        };
        let unrecorded: Vec<&ListedSegment> = listed.iter().filter(is_unrecorded).collect();
        let describe =
            async |it: &&ListedSegment| Ok((it.id(), or_damage(bucket.describe(it).await)?));
        let unrecorded = progress.each("Reading manifests", &unrecorded, describe).await?;
        let mut histories =
            Self { unrecorded: unrecorded.into_iter().collect(), ..Self::default() };

        let complete: HashSet<Uuid> =
            listed.iter().filter(|it| it.is_complete()).map(ListedSegment::id).collect();
        let recorded = survey.segments().into_iter();
        let recorded = recorded
            .filter(|it| it.state == SegmentState::CopyFinished || complete.contains(&it.id));
        let mut partitions: BTreeMap<(String, PartitionId), Vec<RemoteSegment>> = BTreeMap::new();
        for segment in recorded.chain(histories.unrecorded.values().flatten()) {
            let is_served = survey
                .topic(&segment.topic, segment.partition)
                .is_some_and(|it| it.is_tiered && !it.is_being_restored)
                && survey.bounds.contains_key(&segment.partition);
            if is_served && !survey.catalog.is_deleted(segment.id) {
                let finished =
                    RemoteSegment { state: SegmentState::CopyFinished, ..segment.clone() };
                partitions
                    .entry((segment.topic.clone(), segment.partition))
                    .or_default()
                    .push(finished);
            }
        }
        for ((name, id), segments) in partitions {
            session.progress.tell(|| format!("Comparing {name}-{} with its segments", id.index));
            let all = session.bucket.histories(&segments).await.map_err(store_failure)?;
            for other in others(session, &all).await? {
                let at = histories.others.len();
                histories.foreign.extend(other.segments.iter().map(|it| (it.id, at)));
                histories.others.push(other);
            }
        }
        Ok(histories)
    }

    /// Returns the other history that a segment belongs to.
    pub(super) fn foreign_history_of(&self, segment_id: Uuid) -> Option<&ForeignHistory> {
        self.foreign.get(&segment_id).map(|at| &self.others[*at])
    }
}

/// Returns the parts of `all` that the log does not have. `all` are the histories of one partition, the latest first.
async fn others(
    session: &mut TieredSession<'_>,
    all: &[LogHistory],
) -> ToolResult<Vec<ForeignHistory>> {
    let mut compared = Vec::new();
    for history in all {
        let mut segments: Vec<&RemoteSegment> = history.whole().collect();
        segments.sort_by_key(|it| it.end_offset);
        let fit = compare_with_log(session, &history.last).await?;
        // A history that has left the log never returns to it, so a bisection finds the place.
        let (mut shared, mut differing) = match fit {
            LogComparison::Differs => (0, segments.len().saturating_sub(1)),
            LogComparison::Unknown | LogComparison::Same => (segments.len(), segments.len()),
        };
        while shared < differing {
            let middle = shared.midpoint(differing);
            match compare_with_log(session, segments[middle]).await? {
                LogComparison::Differs => differing = middle,
                LogComparison::Unknown | LogComparison::Same => shared = middle + 1,
            }
        }
        compared.push((fit, shared, segments));
    }
    let rank = |(fit, shared, _): &&(LogComparison, usize, _)| {
        (*fit, if *fit == LogComparison::Differs { *shared } else { 0 })
    };
    let own = compared
        .iter()
        .rev()
        .max_by_key(rank)
        .map_or(&[][..], |(_, shared, segments)| &segments[..*shared]);

    let survey = &session.cluster.survey;
    let mut taken: HashSet<Uuid> = own.iter().map(|it| it.id).collect();
    let is_in_use =
        |it: &RemoteSegment| survey.catalog.segment(it.id).is_some_and(|it| survey.is_in_use(it));
    let is_unrecorded_before_start = |it: &&RemoteSegment| {
        survey.catalog.segment(it.id).is_none()
            && it.end_offset < survey.bounds[&it.partition].start
    };
    let mut others = Vec::from_iter(ForeignHistory::of(
        own.iter().copied().filter(is_unrecorded_before_start),
        true,
    ));
    for (_, shared, segments) in &compared {
        let (shared, differing) = segments.split_at(*shared);
        let foreign = shared.iter().filter(|it| !is_in_use(it)).chain(differing);
        others.extend(ForeignHistory::of(foreign.copied().filter(|it| taken.insert(it.id)), false));
    }
    Ok(others)
}

pub(super) async fn compare_with_log(
    session: &mut TieredSession<'_>,
    segment: &RemoteSegment,
) -> ToolResult<LogComparison> {
    let survey = &session.cluster.survey;
    let offset = segment.end_offset;
    // An empty log is not compared, because it continues after whichever history gets metadata.
    let Some(bounds) =
        survey.bounds.get(&segment.partition).filter(|it| 0 < it.end && it.start <= offset)
    else {
        return Ok(LogComparison::Unknown);
    };
    if bounds.end <= offset {
        return Ok(LogComparison::Differs);
    }
    let is_local = bounds.local_start <= offset;
    let is_recorded = survey.catalog.segment(segment.id).is_some();
    let own = match session.cluster.batch_at(&segment.topic, segment.partition.index, offset).await
    {
        Ok(own) => own,
        // The command fails, because without the log's batch the objects of another history would pass for the log's own.
        Err(err) if is_local && !is_recorded => {
            let name = &segment.topic;
            let index = segment.partition.index;
            return refuse(format!(
                "Cannot read {name}-{index} at offset {offset}, to compare it with the bucket: {err}"
            ));
        }
        Err(_) => None,
    };
    let theirs = session.bucket.batch_at(segment, offset).await.map_err(store_failure)?;
    let is_of_other_leader = own.is_some_and(|it| {
        it.base_offset <= offset
            && 0 <= it.leader_epoch
            && Some(it.leader_epoch) != segment.epoch_at(offset)
    });
    Ok(match history::is_same_batch(own, theirs) {
        Some(true) => LogComparison::Same,
        None if !is_of_other_leader => LogComparison::Unknown,
        None | Some(false) => LogComparison::Differs,
    })
}

impl ForeignHistory {
    fn of<'a>(
        segments: impl Iterator<Item = &'a RemoteSegment>,
        is_before_start: bool,
    ) -> Option<Self> {
        let mut segments: Vec<RemoteSegment> = segments.cloned().collect();
        segments.sort_by_key(|it| it.start_offset);
        (!segments.is_empty()).then_some(Self { segments, is_before_start })
    }

    pub(super) fn id(&self) -> String {
        encode_uuid(self.segments[0].id)
    }
}

impl fmt::Display for ForeignHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = &self.segments[0];
        let why = if self.is_before_start { "begins after" } else { "does not have" };
        write!(
            f,
            "{}-{}: the log {why} the records of the history {}: {}",
            first.topic,
            first.partition.index,
            self.id(),
            HistoryExtent(&self.segments)
        )
    }
}

impl fmt::Display for HistoryExtent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.0.first().map_or(0, |it| it.start_offset);
        let end = self.0.iter().map(RemoteSegment::next_offset).max().unwrap_or(0);
        let uploaded_at = self.0.iter().map(|it| it.event_timestamp_ms).max();
        let records = counted(record_count(self.0), "record");
        let segments = counted(self.0.len(), "segment");
        write!(
            f,
            "{}, {records} in {segments}, uploaded until {}",
            format_offsets(&(start..end)),
            table::or_dash(uploaded_at.and_then(super::format_time))
        )
    }
}

/// Counts the distinct offsets in the segments of one history, which must ascend by start offset.
pub(super) fn record_count<'a>(segments: impl IntoIterator<Item = &'a RemoteSegment>) -> usize {
    let mut end = 0;
    let new = segments.into_iter().map(offsets_of).map(|it| {
        let start = it.start.max(end);
        end = end.max(it.end);
        usize::try_from(it.end - start).unwrap_or(0)
    });
    new.fold(0, usize::saturating_add)
}
