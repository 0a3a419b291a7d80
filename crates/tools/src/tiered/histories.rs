//! Which of the segments in the bucket hold the records of the cluster's logs, and which hold other [histories](tiered::history).
//!
//! A log is compared with a segment by the batch at the segment's last offset. Two logs that have it have the same records up to there.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt,
};

use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    history::{self, History},
    segment::{PartitionId, Segment, State},
};
use uuid::Uuid;

use super::{Session, counted, offsets, or_damage, store_failure, survey::offsets_of};
use crate::{Failure, table};

/// The segments of the cluster's tiered partitions that have a leader.
#[derive(Default)]
pub(super) struct Histories {
    /// The manifests' data on the objects that lie under the cluster's topics and have no metadata, or why they are not whole.
    pub(super) unrecorded: HashMap<Uuid, Result<Segment, String>>,
    pub(super) others: Vec<Other>,
    /// The ids of the segments in `others`, each with its position there.
    foreign: HashMap<Uuid, usize>,
}

/// Segments whose records the log does not have. The id of any of them names them all.
pub(super) struct Other {
    /// Not empty, and by start offset.
    pub(super) segments: Vec<Segment>,
    /// They have no metadata, and lie below the log start offset.
    pub(super) is_before_start: bool,
}

/// How the last batch of a segment compares with the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    Differs,
    /// The log or the segment cannot be read there.
    Unknown,
    Same,
}

/// Displays the offsets, the size and the age of segments that ascend by start offset.
pub(super) struct Extent<'a>(pub(super) &'a [Segment]);

impl Histories {
    /// The survey must be later than `listed`.
    pub(super) async fn find(
        session: &mut Session<'_>,
        listed: &[ListedSegment],
    ) -> Result<Self, Failure> {
        let Session { cluster, bucket, progress, .. } = session;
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
        let recorded =
            recorded.filter(|it| it.state == State::CopyFinished || complete.contains(&it.id));
        let mut partitions: BTreeMap<(String, PartitionId), Vec<Segment>> = BTreeMap::new();
        for segment in recorded.chain(histories.unrecorded.values().flatten()) {
            let is_served = survey
                .topic(&segment.topic, segment.partition)
                .is_some_and(|it| it.is_tiered && !it.is_being_restored)
                && survey.bounds.contains_key(&segment.partition);
            if is_served && !survey.catalog.is_deleted(segment.id) {
                let finished = Segment { state: State::CopyFinished, ..segment.clone() };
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

    /// The other history that a segment belongs to.
    pub(super) fn other_of(&self, segment_id: Uuid) -> Option<&Other> {
        self.foreign.get(&segment_id).map(|at| &self.others[*at])
    }
}

/// `all` are the histories of one partition, the latest first.
async fn others(session: &mut Session<'_>, all: &[History]) -> Result<Vec<Other>, Failure> {
    let mut compared = Vec::new();
    for history in all {
        let mut segments: Vec<&Segment> = history.whole().collect();
        segments.sort_by_key(|it| it.end_offset);
        let fit = fit(session, &history.last).await?;
        // A history that has left the log never returns to it, so a bisection finds the place.
        let (mut shared, mut differing) = match fit {
            Fit::Differs => (0, segments.len().saturating_sub(1)),
            Fit::Unknown | Fit::Same => (segments.len(), segments.len()),
        };
        while shared < differing {
            let middle = shared.midpoint(differing);
            match self::fit(session, segments[middle]).await? {
                Fit::Differs => differing = middle,
                Fit::Unknown | Fit::Same => shared = middle + 1,
            }
        }
        compared.push((fit, shared, segments));
    }
    let rank = |(fit, shared, _): &&(Fit, usize, _)| {
        (*fit, if *fit == Fit::Differs { *shared } else { 0 })
    };
    let own = compared
        .iter()
        .rev()
        .max_by_key(rank)
        .map_or(&[][..], |(_, shared, segments)| &segments[..*shared]);

    let survey = &session.cluster.survey;
    let mut taken: HashSet<Uuid> = own.iter().map(|it| it.id).collect();
    let is_in_use =
        |it: &Segment| survey.catalog.segment(it.id).is_some_and(|it| survey.is_in_use(it));
    let is_unrecorded_before_start = |it: &&Segment| {
        survey.catalog.segment(it.id).is_none()
            && it.end_offset < survey.bounds[&it.partition].start
    };
    let mut others =
        Vec::from_iter(Other::of(own.iter().copied().filter(is_unrecorded_before_start), true));
    for (_, shared, segments) in &compared {
        let (shared, differing) = segments.split_at(*shared);
        let foreign = shared.iter().filter(|it| !is_in_use(it)).chain(differing);
        others.extend(Other::of(foreign.copied().filter(|it| taken.insert(it.id)), false));
    }
    Ok(others)
}

pub(super) async fn fit(session: &mut Session<'_>, segment: &Segment) -> Result<Fit, Failure> {
    let survey = &session.cluster.survey;
    let offset = segment.end_offset;
    // An empty log goes on after any history that gets metadata.
    let Some(bounds) =
        survey.bounds.get(&segment.partition).filter(|it| 0 < it.end && it.start <= offset)
    else {
        return Ok(Fit::Unknown);
    };
    if bounds.end <= offset {
        return Ok(Fit::Differs);
    }
    let is_local = bounds.local_start <= offset;
    let is_recorded = survey.catalog.segment(segment.id).is_some();
    let own = match session.cluster.batch_at(&segment.topic, segment.partition.index, offset).await
    {
        Ok(own) => own,
        // Without the log's batch, the objects of another history would pass for its own.
        Err(err) if is_local && !is_recorded => {
            let name = &segment.topic;
            let index = segment.partition.index;
            return Err(Failure::Refused(format!(
                "Cannot read {name}-{index} at offset {offset}, to compare it with the bucket: {err}"
            )));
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
        Some(true) => Fit::Same,
        None if !is_of_other_leader => Fit::Unknown,
        None | Some(false) => Fit::Differs,
    })
}

impl Other {
    fn of<'a>(segments: impl Iterator<Item = &'a Segment>, is_before_start: bool) -> Option<Self> {
        let mut segments: Vec<Segment> = segments.cloned().collect();
        segments.sort_by_key(|it| it.start_offset);
        (!segments.is_empty()).then_some(Self { segments, is_before_start })
    }

    pub(super) fn id(&self) -> String {
        encode_uuid(self.segments[0].id)
    }
}

impl fmt::Display for Other {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = &self.segments[0];
        let why = if self.is_before_start { "begins after" } else { "does not have" };
        write!(
            f,
            "{}-{}: the log {why} the records of the history {}: {}",
            first.topic,
            first.partition.index,
            self.id(),
            Extent(&self.segments)
        )
    }
}

impl fmt::Display for Extent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.0.first().map_or(0, |it| it.start_offset);
        let end = self.0.iter().map(Segment::next_offset).max().unwrap_or(0);
        let uploaded_at = self.0.iter().map(|it| it.event_timestamp_ms).max();
        let records = counted(record_count(self.0), "record");
        let segments = counted(self.0.len(), "segment");
        write!(
            f,
            "{}, {records} in {segments}, uploaded until {}",
            offsets(&(start..end)),
            table::or_dash(uploaded_at.and_then(super::time))
        )
    }
}

/// How many different offsets the segments of one history have. They ascend by start offset.
pub(super) fn record_count<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> usize {
    let mut end = 0;
    let new = segments.into_iter().map(offsets_of).map(|it| {
        let start = it.start.max(end);
        end = end.max(it.end);
        usize::try_from(it.end - start).unwrap_or(0)
    });
    new.fold(0, usize::saturating_add)
}
