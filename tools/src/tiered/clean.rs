//! `sordini tiered clean`: the deletion of objects that belong to no tiered topic.
//!
//! Objects of an existing topic are deleted only if each of their offsets is below the log start offset, on the leader's disk, or in a
//! finished segment that this command has checked. The decision is made again on a new survey before each round of deletions.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt,
    ops::Range,
};

use clap::Args;
use storage::properties::encode_uuid;
use tiered::{
    bucket::{Bucket, Listed},
    segment::{PartitionId, Segment, State},
};
use uuid::Uuid;

use super::{
    Common, Session, conclude, counted, offsets, or_damage,
    progress::Progress,
    survey::{Copies, Survey, gaps, offsets_of},
    topic_id, topic_names,
};
use crate::{Failure, console::Console};

/// How many segments are deleted on one survey.
const ROUND_SIZE: usize = 1000;

#[derive(Debug, Args)]
pub(super) struct Options {
    #[command(flatten)]
    common: Common,
    /// Only this topic name
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// Also delete all objects of this topic id, which the cluster does not know. No other cluster may use them; may be repeated
    #[arg(long, value_name = "id", value_parser = topic_id, allow_hyphen_values = true)]
    topic_id: Vec<Uuid>,
    /// Delete the objects. Without this, the command only shows what it would do
    #[arg(long)]
    execute: bool,
}

/// A segment that may have no owner.
enum Candidate<'a> {
    /// Objects without metadata, with the metadata in their manifest if they are whole and their topic exists.
    Objects(&'a Listed, Option<Segment>),
    /// A segment in the metadata whose topic is unknown or not tiered.
    Recorded(Segment),
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Delete(&'static str),
    Keep(String),
    /// The segment has found its owner since the first survey, or is gone.
    Ignore,
}

/// The facts for a verdict.
struct Judge<'a> {
    survey: &'a Survey,
    /// The finished segments whose objects are whole.
    copies: Copies<'a>,
    named_ids: &'a [Uuid],
}

pub(super) async fn run(options: Options, console: &mut Console) -> Result<(), Failure> {
    let (topic, named_ids) = (options.topic.as_deref(), &options.topic_id[..]);
    let Session {
        mut cluster,
        bucket,
        mut progress,
        ..
    } = options.common.open(topic, console).await?;
    let listed = progress.list(&bucket, None, topic).await?;
    cluster.refresh(topic_names(&listed), &mut progress).await?;
    cluster.check_topic_is_known(!listed.is_empty())?;
    check_named_ids(&cluster.survey, named_ids)?;

    let candidates =
        candidates(&cluster.survey, &listed, named_ids, &bucket, &mut progress).await?;
    let whole = whole_copies(
        &cluster.survey,
        &listed,
        &candidates,
        &bucket,
        &mut progress,
    )
    .await?;
    let judge = Judge::new(&cluster.survey, &whole, named_ids);
    let (mut doomed, mut kept_count) = (Vec::new(), 0);
    for candidate in &candidates {
        match judge.verdict(candidate) {
            Verdict::Delete(why) => {
                progress.line(&format!("DELETE {candidate}: {why}"))?;
                doomed.push(candidate);
            }
            Verdict::Keep(why) => {
                progress.line(&format!("KEEP {candidate}: {why}"))?;
                kept_count += 1;
            }
            Verdict::Ignore => {}
        }
    }
    if doomed.is_empty() || !options.execute {
        progress.line(&match doomed.len() {
            0 => "There is nothing to delete.".to_owned(),
            count => format!(
                "Nothing was changed. Add --execute to delete {}.",
                counted(count, "segment")
            ),
        })?;
        return conclude(kept_count);
    }

    let mut deleted_count = 0;
    for round in doomed.chunks(ROUND_SIZE) {
        cluster.refresh(topic_names(&listed), &mut progress).await?;
        let names: BTreeSet<String> = round.iter().map(|it| it.topic().to_owned()).collect();
        cluster.confirm(&names).await?;
        let (judge, mut round) = (
            Judge::new(&cluster.survey, &whole, named_ids),
            round.to_vec(),
        );
        round.retain(|it| matches!(judge.verdict(it), Verdict::Delete(_)));
        let recorded = round.iter().filter_map(|it| match it {
            Candidate::Recorded(segment) => Some(segment),
            Candidate::Objects(..) => None,
        });
        let recorded: Vec<&Segment> = recorded.collect();
        cluster.record(&recorded, State::DeleteStarted).await?;
        let delete = async |it: &&Candidate<'_>| match it {
            Candidate::Objects(listed, _) => bucket.delete_listed(listed).await,
            Candidate::Recorded(segment) => bucket.delete(segment).await,
        };
        let action = format!("Deleting, after {deleted_count} of {}", doomed.len());
        let action = if doomed.len() <= ROUND_SIZE {
            "Deleting"
        } else {
            &action
        };
        deleted_count += progress.each(action, &round, delete).await?.len();
        cluster.record(&recorded, State::DeleteFinished).await?;
    }
    progress.line(&format!("Deleted {}.", counted(deleted_count, "segment")))?;
    let changed_count = doomed.len() - deleted_count;
    if 0 < changed_count {
        progress.line(&format!(
            "Left {} whose state has changed meanwhile.",
            counted(changed_count, "segment")
        ))?;
    }
    conclude(kept_count + changed_count)
}

fn check_named_ids(survey: &Survey, ids: &[Uuid]) -> Result<(), Failure> {
    match survey.topics.iter().find(|(_, it)| ids.contains(&it.id)) {
        Some((name, topic)) => Err(Failure::Refused(format!(
            "{} is the id of this cluster's topic {name}. Deleting the topic deletes its objects.",
            encode_uuid(topic.id)
        ))),
        None => Ok(()),
    }
}

async fn candidates<'a>(
    survey: &Survey,
    listed: &'a [Listed],
    named_ids: &[Uuid],
    bucket: &Bucket,
    progress: &mut Progress<'_>,
) -> Result<Vec<Candidate<'a>>, Failure> {
    let is_ours = |it: &Listed| survey.topic(it.topic(), it.partition()).is_some();
    let unknown = listed
        .iter()
        .filter(|it| survey.catalog.segment(it.id()).is_none());
    let unknown: Vec<&Listed> = unknown
        .filter(|it| is_ours(it) || named_ids.contains(&it.partition().topic_id))
        .collect();
    let describe = async |it: &&'a Listed| {
        // The deletion may have finished after the listing.
        if survey.catalog.is_deleted(it.id()) && !bucket.still_has(it).await? {
            return Ok(None);
        }
        let described = match is_ours(it) {
            true => or_damage(bucket.describe(it).await)?.ok(),
            false => None,
        };
        Ok(Some(Candidate::Objects(it, described)))
    };
    let objects = progress
        .each("Reading manifests", &unknown, describe)
        .await?;
    let recorded = survey
        .segments()
        .into_iter()
        .filter(|it| !survey.is_tiered(it));
    Ok(objects
        .into_iter()
        .flatten()
        .chain(recorded.cloned().map(Candidate::Recorded))
        .collect())
}

/// Checks the finished segments that would take the place of a candidate, and returns the ids of the whole ones.
async fn whole_copies(
    survey: &Survey,
    listed: &[Listed],
    candidates: &[Candidate<'_>],
    bucket: &Bucket,
    progress: &mut Progress<'_>,
) -> Result<HashSet<Uuid>, Failure> {
    let in_use = survey.segments_in_use();
    let copies = Copies::new(in_use.iter().copied());
    // A candidate with an unknown end depends on all later segments. Only the first of them is downloaded.
    let (mut to_read, mut open_ends) = (HashSet::new(), HashMap::new());
    for candidate in candidates {
        let (partition, start) = (candidate.partition(), candidate.start_offset());
        let end = candidate
            .segment()
            .map_or(start.saturating_add(1), Segment::next_offset);
        to_read.extend(copies.overlapping(partition, &(start..end)).map(|it| it.id));
        if candidate.segment().is_none() {
            open_ends.entry(partition).or_insert(start);
        }
    }
    let is_needed = |it: &&Segment| {
        to_read.contains(&it.id)
            || open_ends
                .get(&it.partition)
                .is_some_and(|start| *start <= it.end_offset)
    };
    let needed: Vec<&Segment> = in_use.into_iter().filter(is_needed).collect();
    let by_id: HashMap<_, _> = listed.iter().map(|it| (it.id(), it)).collect();
    let check = async |it: &&Segment| {
        let checked = match to_read.contains(&it.id) {
            true => bucket.check_contents(it).await,
            false => bucket.check_objects(it, by_id.get(&it.id).copied()).await,
        };
        Ok(or_damage(checked)?.ok().map(|()| it.id))
    };
    let whole = progress
        .each("Checking other copies", &needed, check)
        .await?;
    Ok(whole.into_iter().flatten().collect())
}

impl<'a> Judge<'a> {
    fn new(survey: &'a Survey, whole: &HashSet<Uuid>, named_ids: &'a [Uuid]) -> Self {
        let in_use = survey.segments_in_use().into_iter();
        Self {
            survey,
            copies: Copies::new(in_use.filter(|it| whole.contains(&it.id))),
            named_ids,
        }
    }

    fn verdict(&self, candidate: &Candidate<'_>) -> Verdict {
        let (survey, partition) = (self.survey, candidate.partition());
        let topic = survey.topic(candidate.topic(), partition);
        let why = match (candidate, topic) {
            (Candidate::Objects(it, _), _) if survey.catalog.segment(it.id()).is_some() => {
                return Verdict::Ignore;
            }
            (Candidate::Recorded(it), _)
                if survey.is_tiered(it) || survey.catalog.segment(it.id).is_none() =>
            {
                return Verdict::Ignore;
            }
            (Candidate::Objects(..), None) if self.named_ids.contains(&partition.topic_id) => {
                return Verdict::Delete("its topic id is named by --topic-id");
            }
            (Candidate::Objects(..), None) => return Verdict::Ignore,
            (Candidate::Recorded(_), None) => {
                return Verdict::Delete(
                    "the cluster has no such topic, so this may be the only copy of its records",
                );
            }
            (_, Some(topic)) if topic.is_being_restored => {
                return Verdict::Keep("the topic is being restored".to_owned());
            }
            (Candidate::Objects(it, _), Some(_)) if !it.has_log() => {
                return Verdict::Delete("it has no metadata and no records");
            }
            (Candidate::Objects(..), Some(_)) => "it has no metadata, and the log does not need it",
            (Candidate::Recorded(_), Some(_)) => {
                "the topic is not tiered, and the log does not need it"
            }
        };
        let Some(bounds) = survey.bounds.get(&partition) else {
            return Verdict::Keep("the partition does not exist, or has no leader".to_owned());
        };
        let (start, segment) = (candidate.start_offset(), candidate.segment());
        let held = segment.map_or(start..bounds.end.max(start.saturating_add(1)), offsets_of);
        let Some(gap) = bounds
            .not_local(&held)
            .find_map(|it| self.first_gap(partition, &it, segment))
        else {
            return Verdict::Delete(why);
        };
        let can_rebuild =
            segment.is_some_and(|it| survey.is_tiered(it) && !survey.catalog.is_deleted(it.id));
        Verdict::Keep(match (segment, can_rebuild) {
            (None, _) => format!(
                "it is incomplete or damaged, and nothing else has the {}",
                offsets(&gap)
            ),
            (Some(_), true) => format!(
                "nothing else has its {}. Run `sordini tiered rebuild`",
                offsets(&gap)
            ),
            (Some(_), false) => format!(
                "nothing else has its {}. `sordini tiered restore --as` can copy them",
                offsets(&gap)
            ),
        })
    }

    /// A segment of an earlier leader does not replace the candidate: it may have lost an unclean election.
    fn first_gap(
        &self,
        partition: PartitionId,
        offsets: &Range<i64>,
        candidate: Option<&Segment>,
    ) -> Option<Range<i64>> {
        let replaces = |other: &&Segment| {
            candidate.is_none_or(|it| {
                let last = it.end_offset.min(other.end_offset);
                it.epoch_at(last) <= other.epoch_at(last)
            })
        };
        let others = self.copies.overlapping(partition, offsets).filter(replaces);
        gaps(others, offsets).into_iter().next()
    }
}

impl Candidate<'_> {
    fn topic(&self) -> &str {
        match self {
            Self::Objects(listed, _) => listed.topic(),
            Self::Recorded(segment) => &segment.topic,
        }
    }

    fn partition(&self) -> PartitionId {
        match self {
            Self::Objects(listed, _) => listed.partition(),
            Self::Recorded(segment) => segment.partition,
        }
    }

    fn start_offset(&self) -> i64 {
        match self {
            Self::Objects(listed, _) => listed.start_offset(),
            Self::Recorded(segment) => segment.start_offset,
        }
    }

    fn segment(&self) -> Option<&Segment> {
        match self {
            Self::Objects(_, segment) => segment.as_ref(),
            Self::Recorded(segment) => Some(segment),
        }
    }
}

impl fmt::Display for Candidate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Objects(listed, _) => listed.fmt(f),
            Self::Recorded(it) => {
                let (id, held) = (encode_uuid(it.partition.topic_id), offsets(&offsets_of(it)));
                write!(f, "{}-{id}/{}, {held}", it.topic, it.partition.index)
            }
        }
    }
}
