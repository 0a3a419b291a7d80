//! The rules that decide whether `clean` deletes a segment (pure).

use std::{collections::BTreeMap, fmt};

use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    segment::{PartitionId, RemoteSegment},
};
use uuid::Uuid;

use super::{CopyEvidence, NamedObjects};
use crate::tiered::{
    format_offsets,
    histories::{self, BucketHistories},
    survey::{SegmentsByOffset, TieringSurvey, offsets_of},
};

/// A segment that may be unused, so that `clean` considers deleting it.
pub(super) enum DeletionCandidate<'a> {
    /// Objects without metadata, with the metadata in their manifest if they are whole.
    Objects(&'a ListedSegment, Option<RemoteSegment>),
    /// A segment in the metadata that is of another history, or whose topic is unknown or not tiered.
    Recorded(RemoteSegment),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CleanupVerdict {
    Delete(&'static str),
    /// The objects stay, for this reason. The segments of one topic or history have the same text.
    Keep(String),
    /// The segment is neither deleted nor reported: it is not named, has got metadata since the first survey, or is gone.
    Ignore,
}

pub(super) struct DeletionRules<'a> {
    survey: &'a TieringSurvey,
    evidence: &'a CopyEvidence,
    /// The copies of [`CopyEvidence::whole`], as far as they are still in use.
    copies: SegmentsByOffset<'a>,
    named: &'a NamedObjects,
}

impl<'a> DeletionRules<'a> {
    pub(super) fn new(
        survey: &'a TieringSurvey,
        evidence: &'a CopyEvidence,
        named: &'a NamedObjects,
    ) -> Self {
        let in_use = survey.segments_in_use().into_iter();
        Self {
            survey,
            evidence,
            copies: SegmentsByOffset::new(in_use.filter(|it| evidence.whole.contains(&it.id))),
            named,
        }
    }

    pub(super) fn verdict(&self, candidate: &DeletionCandidate<'_>) -> CleanupVerdict {
        let is_recorded = self.survey.catalog.segment(candidate.id()).is_some();
        if is_recorded != matches!(candidate, DeletionCandidate::Recorded(_)) {
            return CleanupVerdict::Ignore;
        }
        if self.named.is_empty() { self.without_names(candidate) } else { self.by_names(candidate) }
    }

    fn by_names(&self, candidate: &DeletionCandidate<'_>) -> CleanupVerdict {
        let named = self.named;
        let partition = candidate.partition();
        let topic = self.survey.topic(candidate.topic(), partition);
        let other = self.evidence.histories.foreign_history_of(candidate.id());
        if topic.is_some_and(|it| it.is_being_restored)
            || self.survey.deleted.contains_key(&partition.topic_id)
        {
            CleanupVerdict::Ignore
        } else if named.topic_id.contains(&partition.topic_id)
            && topic.is_none_or(|it| !it.is_tiered)
        {
            CleanupVerdict::Delete("its topic id is named")
        } else if other.is_some_and(|it| {
            named.history.iter().any(|id| {
                self.evidence
                    .histories
                    .foreign_history_of(*id)
                    .is_some_and(|named| std::ptr::eq(named, it))
            })
        }) {
            CleanupVerdict::Delete("its history is named")
        } else if named.segment.contains(&candidate.id()) {
            CleanupVerdict::Delete("it is named")
        } else {
            CleanupVerdict::Ignore
        }
    }

    fn without_names(&self, candidate: &DeletionCandidate<'_>) -> CleanupVerdict {
        let survey = self.survey;
        let name = candidate.topic();
        let partition = candidate.partition();
        let topic_id = encode_uuid(partition.topic_id);
        let keep_topic =
            |why: &str| CleanupVerdict::Keep(format!("{name} with the id {topic_id}: {why}"));
        let by_topic_id = "Its segments may be the only copy. `restore` copies them, and `clean --topic-id` deletes them";
        match (candidate, survey.topic(name, partition)) {
            // The brokers delete the segments of a deleted topic by themselves, so these are no problem.
            _ if survey.deleted.contains_key(&partition.topic_id) => {
                return CleanupVerdict::Ignore;
            }
            (_, None) => {
                return keep_topic(&format!("the cluster has no such topic. {by_topic_id}"));
            }
            (_, Some(topic)) if topic.is_being_restored => {
                return keep_topic("the topic is being restored");
            }
            (DeletionCandidate::Objects(..), _) if survey.catalog.is_deleted(candidate.id()) => {
                return CleanupVerdict::Delete("its deletion is recorded");
            }
            (DeletionCandidate::Objects(it, _), _) if it.log_size_bytes().is_none() => {
                return CleanupVerdict::Delete("it has no metadata and no records");
            }
            (_, Some(topic)) if !topic.is_tiered => {
                return keep_topic(&format!("the topic is not tiered. {by_topic_id}"));
            }
            _ => (),
        }
        if let Some(other) = self.evidence.histories.foreign_history_of(candidate.id()) {
            return CleanupVerdict::Keep(format!(
                "{other}. `restore --as --history` copies them, and `clean --history` deletes them"
            ));
        }
        let DeletionCandidate::Objects(listed, _) = candidate else {
            return CleanupVerdict::Ignore;
        };
        let keep = |why: &str| CleanupVerdict::Keep(format!("{listed}: {why}"));
        let Some(bounds) = survey.bounds.get(&partition) else {
            return keep("the partition does not exist, or has no leader");
        };
        let Some(segment) = candidate.segment() else {
            let id = encode_uuid(listed.id());
            return keep(&format!(
                "it is incomplete or damaged, and may have records that nothing else has. `restore --as` copies what is whole, \
                 and `clean --segment {id}` deletes it"
            ));
        };
        let not_local = segment.start_offset..segment.next_offset().min(bounds.local_start);
        match self.copies.gaps(partition, &not_local).first() {
            None if self.evidence.same.contains(&segment.id) && segment.end_offset < bounds.end => {
                CleanupVerdict::Delete("it has no metadata, and is a second copy")
            }
            None => keep("it cannot be compared with the log. Run `sordini tiered rebuild`"),
            Some(gap) => keep(&format!(
                "nothing else is known to have its {}. Run `sordini tiered rebuild`",
                format_offsets(gap)
            )),
        }
    }
}

/// Counts the records of the candidates. Offsets that several segments of one history have count once, and segments that are not whole do
/// not count.
pub(super) fn record_count(
    candidates: &[&DeletionCandidate<'_>],
    histories: &BucketHistories,
) -> usize {
    let mut groups: BTreeMap<_, Vec<&RemoteSegment>> = BTreeMap::new();
    for segment in candidates.iter().filter_map(|it| it.segment()) {
        let history = histories.foreign_history_of(segment.id).map(|it| it.segments[0].id);
        groups.entry((segment.partition, history)).or_default().push(segment);
    }
    let counts = groups.into_values().map(|mut segments| {
        segments.sort_by_key(|it| it.start_offset);
        histories::record_count(segments)
    });
    counts.fold(0, usize::saturating_add)
}

impl DeletionCandidate<'_> {
    pub(super) fn topic(&self) -> &str {
        match self {
            Self::Objects(listed, _) => listed.topic(),
            Self::Recorded(segment) => &segment.topic,
        }
    }

    pub(super) fn segment(&self) -> Option<&RemoteSegment> {
        match self {
            Self::Objects(_, segment) => segment.as_ref(),
            Self::Recorded(segment) => Some(segment),
        }
    }

    fn partition(&self) -> PartitionId {
        match self {
            Self::Objects(listed, _) => listed.partition(),
            Self::Recorded(segment) => segment.partition,
        }
    }

    fn id(&self) -> Uuid {
        match self {
            Self::Objects(listed, _) => listed.id(),
            Self::Recorded(segment) => segment.id,
        }
    }
}

impl fmt::Display for DeletionCandidate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Objects(listed, Some(it)) => {
                write!(f, "{listed}, {}", format_offsets(&offsets_of(it)))
            }
            Self::Objects(listed, None) => write!(
                f,
                "{listed}, {} bytes of records that cannot be counted",
                listed.log_size_bytes().unwrap_or(0)
            ),
            Self::Recorded(it) => {
                let id = encode_uuid(it.partition.topic_id);
                let held = format_offsets(&offsets_of(it));
                write!(f, "{}-{id}/{}, {held}", it.topic, it.partition.index)
            }
        }
    }
}
