//! `sordini tiered verify`: the comparison of the metadata with the bucket.
//!
//! The cluster goes on copying and deleting. So the metadata is read again after the objects, and only findings that still hold are
//! printed.

use std::collections::{BTreeMap, HashMap};

use clap::Args;
use serde_json::{Value, json};
use storage::properties::encode_uuid;
use tiered::{
    bucket::ListedSegment,
    segment::{RemoteSegment, SegmentState},
};

use super::{
    CommonOptions, TieredSession, conclude, counted, format_offsets,
    histories::BucketHistories,
    or_damage,
    survey::{SegmentsByOffset, TieringSurvey, offsets_of},
    topic_names,
};
use crate::{JsonFlag, ToolConsole, ToolResult};

#[derive(Debug, Args)]
pub(super) struct VerifyOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Only this topic
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// Download and check all batches and indexes, and not only the manifests and the objects' sizes
    #[arg(long)]
    read_records: bool,
    #[command(flatten)]
    json: JsonFlag,
}

/// A problem or a note.
struct VerifyFinding<'a> {
    /// The first word of the finding's line.
    kind: &'static str,
    topic: &'a str,
    partition: Option<i32>,
    /// The text after `kind` in the finding's line.
    message: String,
}

pub(super) async fn run(options: VerifyOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply(console);
    let topic = options.topic.as_deref();
    let mut session = options.common.open(topic, console).await?;
    let listed = session.survey_bucket(None, topic).await?;
    let histories = BucketHistories::find(&mut session, &listed).await?;
    let TieredSession { mut cluster, bucket, mut progress, .. } = session;

    let by_id: HashMap<_, _> = listed.iter().map(|it| (it.id(), it)).collect();
    let in_use = cluster.survey.segments_in_use();
    let check = async |segment: &&RemoteSegment| {
        let mut checked = bucket.check_objects(segment, by_id.get(&segment.id).copied()).await;
        if checked.is_ok() && options.read_records {
            checked = bucket.check_contents(segment).await;
        }
        Ok(or_damage(checked)?.err().map(|why| (segment.id, why)))
    };
    let checked = progress.each("Checking", &in_use, check).await?;
    cluster.refresh(topic_names(&listed), &mut progress).await?;

    let survey = &cluster.survey;
    let mut problems = Vec::new();
    for (id, why) in checked.iter().flatten() {
        if let Some(it) = survey.catalog.segment(*id).filter(|it| survey.is_in_use(it)) {
            let (topic, index) = (it.topic.as_str(), it.partition.index);
            let message = format!("{topic}-{index}, {}: {why}", format_offsets(&offsets_of(it)));
            problems.push(VerifyFinding {
                kind: "DAMAGED",
                topic,
                partition: Some(index),
                message,
            });
        }
    }
    let unknown = listed
        .iter()
        .filter(|it| is_unknown(survey, it) && histories.foreign_history_of(it.id()).is_none());
    let (deleted, mut unknown): (Vec<_>, Vec<_>) =
        unknown.partition(|it| survey.catalog.is_deleted(it.id()));
    // These segments are looked up again, because their deletion may have finished after the listing.
    let remaining = async |it: &&ListedSegment| bucket.still_has(it).await;
    let remains = progress.each("Looking for deleted objects", &deleted, remaining).await?;
    unknown.extend(deleted.iter().zip(remains).filter_map(|(it, remains)| remains.then_some(*it)));
    problems.extend(unknown.iter().map(|it| {
        let (topic, index) = (it.topic(), it.partition().index);
        let message = format!("{topic}-{index}: no metadata describes {it}");
        VerifyFinding { kind: "UNKNOWN", topic, partition: Some(index), message }
    }));
    problems.extend(partition_problems(survey, &histories));
    // A history is not reported if retention has deleted all its segments meanwhile.
    let mut others = Vec::from_iter(&histories.others);
    others.retain(|other| !other.segments.iter().all(|it| survey.catalog.is_deleted(it.id)));
    problems.extend(others.iter().map(|it| {
        let first = &it.segments[0];
        VerifyFinding {
            kind: "HISTORY",
            topic: &first.topic,
            partition: Some(first.partition.index),
            message: it.to_string(),
        }
    }));

    let notes = notes(survey, &listed);
    for it in problems.iter().chain(&notes) {
        progress.line(&format!("{} {}", it.kind, it.message))?;
    }
    progress.line(&format!(
        "Checked {}, and found {}.",
        counted(checked.len(), "segment"),
        counted(problems.len(), "problem")
    ))?;
    if !unknown.is_empty() {
        progress.line("`sordini tiered rebuild` writes lost metadata again. After that, `sordini tiered clean` deletes second copies and failed uploads.")?;
    }
    if !others.is_empty() {
        progress.line("`sordini tiered restore --topic NAME --history ID --as NEW` copies a history to a new topic.")?;
    }
    console.document(&json!({"checked_segment_count": checked.len(), "problems": to_json(&problems), "notes": to_json(&notes)}));
    conclude(problems.len())
}

fn to_json(findings: &[VerifyFinding<'_>]) -> Value {
    let object = |it: &VerifyFinding<'_>| {
        let kind = it.kind.to_lowercase();
        json!({"kind": kind, "topic": it.topic, "partition": it.partition, "message": it.message})
    };
    findings.iter().map(object).collect()
}

/// Whether the objects lie under one of the cluster's topics, and lack metadata.
fn is_unknown(survey: &TieringSurvey, listed: &ListedSegment) -> bool {
    let topic = survey.topic(listed.topic(), listed.partition());
    topic.is_some_and(|it| !it.is_being_restored) && survey.catalog.segment(listed.id()).is_none()
}

fn partition_problems<'a>(
    survey: &'a TieringSurvey,
    histories: &BucketHistories,
) -> Vec<VerifyFinding<'a>> {
    let own = survey.segments_in_use().into_iter();
    let copies =
        SegmentsByOffset::new(own.filter(|it| histories.foreign_history_of(it.id).is_none()));
    let mut problems = Vec::new();
    for (name, topic) in survey.topics.iter().filter(|(_, it)| it.is_tiered) {
        let finding =
            |kind, partition, message| VerifyFinding { kind, topic: name, partition, message };
        if topic.is_being_restored {
            let message = format!(
                "{name}: the topic refuses writes until `sordini tiered restore` has completed"
            );
            problems.push(finding("RESTORING", None, message));
            continue;
        }
        for id in topic.partitions() {
            let index = id.index;
            let Some(bounds) = survey.bounds.get(&id) else {
                let message =
                    format!("{name}-{index}: no leader tells its offsets, so gaps cannot be found");
                problems.push(finding("OFFLINE", Some(index), message));
                continue;
            };
            let gaps = copies.gaps(id, &(bounds.start..bounds.local_start));
            problems.extend(gaps.iter().map(|gap| {
                let message = format!(
                    "{name}-{index}: no segment in the metadata has the {}",
                    format_offsets(gap)
                );
                finding("GAP", Some(index), message)
            }));
        }
    }
    problems
}

/// Returns the notes on segments that are no problem. The brokers may be about to delete those of no tiered topic, or another cluster may
/// own them.
fn notes<'a>(survey: &'a TieringSurvey, listed: &'a [ListedSegment]) -> Vec<VerifyFinding<'a>> {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for it in survey.segments() {
        let why = match survey.topic(&it.topic, it.partition) {
            None if survey.deleted.contains_key(&it.partition.topic_id) => {
                "of a deleted topic that can still be undeleted"
            }
            None => "in the metadata, and the cluster has no such topic",
            Some(topic) if !topic.is_tiered => "in the metadata, and the topic is not tiered",
            Some(_) if it.state == SegmentState::CopyStarted => "whose copy is not finished",
            Some(_) => continue,
        };
        *counts.entry((it.topic.as_str(), it.partition.topic_id, why)).or_default() += 1;
    }
    for it in listed {
        let is_known =
            survey.catalog.segment(it.id()).is_some() || survey.catalog.is_deleted(it.id());
        if !is_known && survey.topic(it.topic(), it.partition()).is_none() {
            let why = "in the bucket, of a deleted topic or of another cluster";
            *counts.entry((it.topic(), it.partition().topic_id, why)).or_default() += 1;
        }
    }
    let note = |((topic, id, why), count)| {
        let message =
            format!("{topic} with the id {}: {} {why}", encode_uuid(id), counted(count, "segment"));
        VerifyFinding { kind: "NOTE", topic, partition: None, message }
    };
    counts.into_iter().map(note).collect()
}
