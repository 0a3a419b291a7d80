//! `sordini tiered clean`: the deletion of objects that no log uses.
//!
//! Without a name, it deletes only failed uploads without records, and second copies: the log has the same batch at their end, and each of
//! their offsets is on the leader's disk or in a finished segment that this command has checked. With names, it deletes only what they
//! name. It decides again on a new survey before each round, and never deletes what it has not printed.

mod verdict;

use std::collections::{BTreeSet, HashMap, HashSet};

use clap::Args;
use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    segment::{Segment, State},
};
use uuid::Uuid;

use self::verdict::{Candidate, Judge, Verdict};
use super::{
    Common, Session, conclude, counted,
    histories::{Fit, Histories, fit},
    id, or_damage,
    survey::{Copies, offsets_of},
    topic_names,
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
    #[command(flatten)]
    named: PossibleLastCopy,
    /// Delete nothing if the named segments have more records than this, as the preview counts them
    #[arg(long, value_name = "count")]
    max_records: Option<usize>,
    /// Delete the objects. Without this, the command only shows what it would do
    #[arg(long)]
    execute: bool,
}

/// Objects that may be the only copy of their records.
#[derive(Debug, Args)]
struct PossibleLastCopy {
    /// Delete the objects of this topic id, which is no tiered topic of the cluster. No other cluster may use them; may be repeated
    #[arg(long, value_name = "id", value_parser = id, allow_hyphen_values = true)]
    topic_id: Vec<Uuid>,
    /// Delete the segments of this history, which `verify` names; may be repeated
    #[arg(long, value_name = "id", value_parser = id, allow_hyphen_values = true)]
    history: Vec<Uuid>,
    /// Delete the objects of this segment, which has no metadata; may be repeated
    #[arg(long, value_name = "id", value_parser = id, allow_hyphen_values = true)]
    segment: Vec<Uuid>,
}

/// The facts that the command has found out by reading the bucket and the logs.
struct Evidence {
    histories: Histories,
    /// The candidates whose last batch the log has.
    same: HashSet<Uuid>,
    /// The finished segments of the logs that could take the place of those, and whose objects are whole.
    whole: HashSet<Uuid>,
}

pub(super) async fn run(options: Options, console: &mut Console) -> Result<(), Failure> {
    let topic = options.topic.as_deref();
    let named = &options.named;
    let mut session = options.common.open(topic, console).await?;
    let listed = session.survey_bucket(None, topic).await?;
    let histories = Histories::find(&mut session, &listed).await?;
    let candidates = candidates(&mut session, &listed, &histories, named).await?;
    check_names(&mut session, named, &histories, &candidates).await?;
    let evidence = evidence(&mut session, &candidates, histories).await?;

    let judge = Judge::new(&session.cluster.survey, &evidence, named);
    let mut doomed = Vec::new();
    let mut kept = BTreeSet::new();
    for candidate in &candidates {
        match judge.verdict(candidate) {
            Verdict::Delete(why) => {
                session.progress.line(&format!("DELETE {candidate}: {why}"))?;
                doomed.push(candidate);
            }
            Verdict::Keep(line) => drop(kept.insert(line)),
            Verdict::Ignore => {}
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
            return Err(Failure::Refused("That is more than --max-records allows: a cluster may still write there. Nothing was changed.".to_owned()));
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
        let judge = Judge::new(&session.cluster.survey, &evidence, named);
        let mut round = round.to_vec();
        round.retain(|it| matches!(judge.verdict(it), Verdict::Delete(_)));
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

impl PossibleLastCopy {
    fn is_empty(&self) -> bool {
        self.topic_id.is_empty() && self.history.is_empty() && self.segment.is_empty()
    }
}

async fn candidates<'a>(
    session: &mut Session<'_>,
    listed: &'a [ListedSegment],
    histories: &Histories,
    named: &PossibleLastCopy,
) -> Result<Vec<Candidate<'a>>, Failure> {
    let Session { cluster, bucket, progress, .. } = session;
    let survey = &cluster.survey;
    let is_meant = |it: &&ListedSegment| {
        histories.unrecorded.contains_key(&it.id())
            || (named.topic_id.contains(&it.partition().topic_id)
                && survey.catalog.segment(it.id()).is_none())
    };
    let unrecorded: Vec<&ListedSegment> = listed.iter().filter(is_meant).collect();
    let describe = async |it: &&'a ListedSegment| {
        // The deletion may have finished after the listing.
        if survey.catalog.is_deleted(it.id()) && !bucket.still_has(it).await? {
            return Ok(None);
        }
        let described = match histories.unrecorded.get(&it.id()) {
            Some(described) => described.clone(),
            None => or_damage(bucket.describe(it).await)?,
        };
        Ok(Some(Candidate::Objects(it, described.ok())))
    };
    let objects =
        progress.each("Looking at objects without metadata", &unrecorded, describe).await?;
    let mut recorded = survey.segments();
    recorded.retain(|it| !survey.is_tiered(it) || histories.other_of(it.id).is_some());
    let recorded = recorded.into_iter().cloned().map(Candidate::Recorded);
    Ok(objects.into_iter().flatten().chain(recorded).collect())
}

async fn check_names(
    session: &mut Session<'_>,
    named: &PossibleLastCopy,
    histories: &Histories,
    candidates: &[Candidate<'_>],
) -> Result<(), Failure> {
    let refused =
        |id: &Uuid, why: &str| Err(Failure::Refused(format!("{} {why}", encode_uuid(*id))));
    if let Some(id) = named.history.iter().find(|id| histories.other_of(**id).is_none()) {
        return refused(
            id,
            "is no history that the cluster's logs lack. `sordini tiered verify` names those.",
        );
    }
    let is_unrecorded = |id: &Uuid| {
        candidates
            .iter()
            .any(|it| matches!(it, Candidate::Objects(listed, _) if listed.id() == *id))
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
    session: &mut Session<'_>,
    candidates: &[Candidate<'_>],
    histories: Histories,
) -> Result<Evidence, Failure> {
    let is_own = |it: &&Segment| histories.other_of(it.id).is_none();
    let mut same = Vec::new();
    for segment in candidates.iter().filter_map(Candidate::segment).filter(is_own) {
        if session.cluster.survey.is_tiered(segment) && fit(session, segment).await? == Fit::Same {
            same.push(segment);
        }
    }
    let Session { cluster, bucket, progress, .. } = session;
    let copies = Copies::new(cluster.survey.segments_in_use().into_iter().filter(is_own));
    let needed = same.iter().flat_map(|it| copies.overlapping(it.partition, &offsets_of(it)));
    let needed: HashMap<Uuid, &Segment> = needed.map(|it| (it.id, it)).collect();
    let check =
        async |it: &&Segment| Ok(or_damage(bucket.check_contents(it).await)?.ok().map(|()| it.id));
    let whole = progress
        .each("Checking other copies", &Vec::from_iter(needed.into_values()), check)
        .await?;
    Ok(Evidence {
        same: same.iter().map(|it| it.id).collect(),
        whole: whole.into_iter().flatten().collect(),
        histories,
    })
}

async fn delete(
    session: &mut Session<'_>,
    doomed: &[&Candidate<'_>],
    action: &str,
) -> Result<(), Failure> {
    let Session { cluster, bucket, progress, .. } = session;
    let recorded = doomed.iter().filter_map(|it| match it {
        Candidate::Recorded(segment) => Some(segment),
        Candidate::Objects(..) => None,
    });
    let recorded: Vec<&Segment> = recorded.collect();
    cluster.record(&recorded, State::DeleteStarted).await?;
    let delete = async |it: &&Candidate<'_>| match it {
        Candidate::Objects(listed, _) => bucket.delete_listed(listed).await,
        Candidate::Recorded(segment) => bucket.delete(segment).await,
    };
    progress.each(action, doomed, delete).await?;
    cluster.record(&recorded, State::DeleteFinished).await
}
