//! `sordini tiered clean`: the deletion of objects that no log uses.
//!
//! Unless options name objects, it deletes only failed uploads without records, and second copies: the log has the same batch at their end,
//! and each of their offsets is on the leader's disk or in a finished segment that this command has checked. With such options, it deletes
//! only what they name. It decides again on a new survey before each round, and never deletes what it has not printed.

mod verdict;

use std::collections::{BTreeSet, HashMap, HashSet};

use clap::Args;
use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    segment::{RemoteSegment, SegmentState},
};
use uuid::Uuid;

use self::verdict::{CleanupVerdict, DeletionCandidate, DeletionRules};
use super::{
    CommonOptions, TieredSession, conclude, counted,
    histories::{BucketHistories, LogComparison, compare_with_log},
    or_damage, parse_id,
    survey::{SegmentsByOffset, offsets_of},
    topic_names,
};
use crate::{ToolConsole, ToolResult, refuse};

/// The number of segments that are deleted before the cluster is surveyed again.
const ROUND_SIZE: usize = 1000;

#[derive(Debug, Args)]
pub(super) struct CleanOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Only this topic name
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    #[command(flatten)]
    named: NamedObjects,
    /// Delete nothing if the named segments have more records than this, as the preview counts them
    #[arg(long, value_name = "count")]
    max_records: Option<usize>,
    /// Delete the objects. Without this, the command only shows what it would do
    #[arg(long)]
    execute: bool,
}

/// The options that name objects which may be the only copy of their records.
#[derive(Debug, Args)]
struct NamedObjects {
    /// Delete the objects of this topic id, which is no tiered topic of the cluster. No other cluster may use them; may be repeated
    #[arg(long, value_name = "id", value_parser = parse_id, allow_hyphen_values = true)]
    topic_id: Vec<Uuid>,
    /// Delete the segments of this history, which `verify` names; may be repeated
    #[arg(long, value_name = "id", value_parser = parse_id, allow_hyphen_values = true)]
    history: Vec<Uuid>,
    /// Delete the objects of this segment, which has no metadata; may be repeated
    #[arg(long, value_name = "id", value_parser = parse_id, allow_hyphen_values = true)]
    segment: Vec<Uuid>,
}

/// The facts that the command has found out by reading the bucket and the logs.
struct CopyEvidence {
    histories: BucketHistories,
    /// The ids of the candidates whose last batch the log has too.
    same: HashSet<Uuid>,
    /// The ids of the finished segments that overlap the candidates in `same`, and whose objects are whole.
    whole: HashSet<Uuid>,
}

pub(super) async fn run(options: CleanOptions, console: &mut ToolConsole) -> ToolResult {
    let topic = options.topic.as_deref();
    let named = &options.named;
    let mut session = options.common.open(topic, console).await?;
    let listed = session.survey_bucket(None, topic).await?;
    let histories = BucketHistories::find(&mut session, &listed).await?;
    let candidates = candidates(&mut session, &listed, &histories, named).await?;
    check_names(&mut session, named, &histories, &candidates).await?;
    let evidence = evidence(&mut session, &candidates, histories).await?;

    let judge = DeletionRules::new(&session.cluster.survey, &evidence, named);
    let mut doomed = Vec::new();
    let mut kept = BTreeSet::new();
    for candidate in &candidates {
        match judge.verdict(candidate) {
            CleanupVerdict::Delete(why) => {
                session.progress.line(&format!("DELETE {candidate}: {why}"))?;
                doomed.push(candidate);
            }
            CleanupVerdict::Keep(line) => drop(kept.insert(line)),
            CleanupVerdict::Ignore => {}
        }
    }
    kept.iter().try_for_each(|it| session.progress.line(&format!("KEEP {it}")))?;
    let count = counted(doomed.len(), "segment");
    let record_count = verdict::record_count(&doomed, &evidence.histories);
    if !named.is_empty() && !doomed.is_empty() {
        let records = counted(record_count, "record");
        session
            .progress
            .line(&format!("The named objects have {records}, and may be their only copy."))?;
        if options.max_records.is_some_and(|max| max < record_count) {
            return refuse(
                "That is more than --max-records allows: a cluster may still write there. Nothing was changed.",
            );
        }
    }
    if doomed.is_empty() || !options.execute {
        session.progress.line(&match doomed.len() {
            0 => "There is nothing to delete.".to_owned(),
            _ if named.is_empty() => {
                format!("Nothing was changed. Add --execute to delete {count}.")
            }
            _ => format!(
                "Nothing was changed. Add --max-records {record_count} --execute to delete {count}."
            ),
        })?;
        return conclude(kept.len());
    }

    let mut deleted_count = 0;
    for round in doomed.chunks(ROUND_SIZE) {
        session.cluster.refresh(topic_names(&listed), &mut session.progress).await?;
        let names: BTreeSet<String> = round.iter().map(|it| it.topic().to_owned()).collect();
        session.cluster.confirm(&names).await?;
        let judge = DeletionRules::new(&session.cluster.survey, &evidence, named);
        let mut round = round.to_vec();
        round.retain(|it| matches!(judge.verdict(it), CleanupVerdict::Delete(_)));
        let action = if doomed.len() <= ROUND_SIZE {
            "Deleting".to_owned()
        } else {
            format!("Deleting, after {deleted_count} of {}", doomed.len())
        };
        delete(&mut session, &round, &action).await?;
        deleted_count += round.len();
    }
    session.progress.line(&format!("Deleted {}.", counted(deleted_count, "segment")))?;
    let changed_count = doomed.len() - deleted_count;
    if 0 < changed_count {
        session.progress.line(&format!(
            "Left {} whose state has changed meanwhile.",
            counted(changed_count, "segment")
        ))?;
    }
    conclude(kept.len() + changed_count)
}

impl NamedObjects {
    fn is_empty(&self) -> bool {
        self.topic_id.is_empty() && self.history.is_empty() && self.segment.is_empty()
    }
}

async fn candidates<'a>(
    session: &mut TieredSession<'_>,
    listed: &'a [ListedSegment],
    histories: &BucketHistories,
    named: &NamedObjects,
) -> ToolResult<Vec<DeletionCandidate<'a>>> {
    let TieredSession { cluster, bucket, progress, .. } = session;
    let survey = &cluster.survey;
    let is_meant = |it: &&ListedSegment| {
        histories.unrecorded.contains_key(&it.id())
            || (named.topic_id.contains(&it.partition().topic_id)
                && survey.catalog.segment(it.id()).is_none())
    };
    let unrecorded: Vec<&ListedSegment> = listed.iter().filter(is_meant).collect();
    let describe = async |it: &&'a ListedSegment| {
        // A segment whose deletion has finished since the listing is left out.
        if survey.catalog.is_deleted(it.id()) && !bucket.still_has(it).await? {
            return Ok(None);
        }
        let described = match histories.unrecorded.get(&it.id()) {
            Some(described) => described.clone(),
            None => or_damage(bucket.describe(it).await)?,
        };
        Ok(Some(DeletionCandidate::Objects(it, described.ok())))
    };
    let objects =
        progress.each("Looking at objects without metadata", &unrecorded, describe).await?;
    let mut recorded = survey.segments();
    recorded.retain(|it| !survey.is_tiered(it) || histories.foreign_history_of(it.id).is_some());
    let recorded = recorded.into_iter().cloned().map(DeletionCandidate::Recorded);
    Ok(objects.into_iter().flatten().chain(recorded).collect())
}

async fn check_names(
    session: &mut TieredSession<'_>,
    named: &NamedObjects,
    histories: &BucketHistories,
    candidates: &[DeletionCandidate<'_>],
) -> ToolResult {
    let refused = |id: &Uuid, why: &str| refuse(format!("{} {why}", encode_uuid(*id)));
    if let Some(id) = named.history.iter().find(|id| histories.foreign_history_of(**id).is_none()) {
        return refused(
            id,
            "is no history that the cluster's logs lack. `sordini tiered verify` names those.",
        );
    }
    let is_unrecorded = |id: &Uuid| {
        candidates
            .iter()
            .any(|it| matches!(it, DeletionCandidate::Objects(listed, _) if listed.id() == *id))
    };
    if let Some(id) = named.segment.iter().find(|id| !is_unrecorded(id)) {
        return refused(id, "is no segment without metadata under one of the cluster's topics.");
    }
    let survey = &session.cluster.survey;
    if let Some((name, topic)) =
        survey.topics.iter().find(|(_, it)| it.is_tiered && named.topic_id.contains(&it.id))
    {
        return refused(
            &topic.id,
            &format!(
                "is the id of this cluster's topic {name}. Deleting the topic deletes its objects."
            ),
        );
    }
    match survey.deleted.iter().find(|(id, _)| named.topic_id.contains(id)) {
        Some((id, name)) => refused(
            id,
            &format!(
                "is the id of the deleted topic {name}, which can still be undeleted. The brokers delete its objects when that time is over."
            ),
        ),
        None => Ok(()),
    }
}

async fn evidence(
    session: &mut TieredSession<'_>,
    candidates: &[DeletionCandidate<'_>],
    histories: BucketHistories,
) -> ToolResult<CopyEvidence> {
    let is_own = |it: &&RemoteSegment| histories.foreign_history_of(it.id).is_none();
    let mut same = Vec::new();
    for segment in candidates.iter().filter_map(DeletionCandidate::segment).filter(is_own) {
        if session.cluster.survey.is_tiered(segment)
            && compare_with_log(session, segment).await? == LogComparison::Same
        {
            same.push(segment);
        }
    }
    let TieredSession { cluster, bucket, progress, .. } = session;
    let copies = SegmentsByOffset::new(cluster.survey.segments_in_use().into_iter().filter(is_own));
    let needed = same.iter().flat_map(|it| copies.overlapping(it.partition, &offsets_of(it)));
    let needed: HashMap<Uuid, &RemoteSegment> = needed.map(|it| (it.id, it)).collect();
    let check = async |it: &&RemoteSegment| {
        Ok(or_damage(bucket.check_contents(it).await)?.ok().map(|()| it.id))
    };
    let whole = progress
        .each("Checking other copies", &Vec::from_iter(needed.into_values()), check)
        .await?;
    Ok(CopyEvidence {
        same: same.iter().map(|it| it.id).collect(),
        whole: whole.into_iter().flatten().collect(),
        histories,
    })
}

async fn delete(
    session: &mut TieredSession<'_>,
    doomed: &[&DeletionCandidate<'_>],
    action: &str,
) -> ToolResult {
    let TieredSession { cluster, bucket, progress, .. } = session;
    let recorded = doomed.iter().filter_map(|it| match it {
        DeletionCandidate::Recorded(segment) => Some(segment),
        DeletionCandidate::Objects(..) => None,
    });
    let recorded: Vec<&RemoteSegment> = recorded.collect();
    cluster.record(&recorded, SegmentState::DeleteStarted).await?;
    let delete = async |it: &&DeletionCandidate<'_>| match it {
        DeletionCandidate::Objects(listed, _) => bucket.delete_listed(listed).await,
        DeletionCandidate::Recorded(segment) => bucket.delete(segment).await,
    };
    progress.each(action, doomed, delete).await?;
    cluster.record(&recorded, SegmentState::DeleteFinished).await
}
