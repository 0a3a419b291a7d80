//! `sordini tiered rebuild`: lost metadata, written again from the manifests.
//!
//! Segments of another history get no metadata. They may have the log's leader epochs, and brokers would then take them for its copies.

use std::collections::HashSet;

use clap::Args;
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
use crate::{ToolConsole, ToolResult};

#[derive(Debug, Args)]
pub(super) struct RebuildOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// Only this topic
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// Look under an earlier rsm.config.key.prefix, and record it as the segments' custom metadata
    #[arg(long, value_name = "prefix")]
    key_prefix: Option<String>,
    /// Write the metadata. Without this, the command only shows what it would do
    #[arg(long)]
    execute: bool,
}

pub(super) async fn run(options: RebuildOptions, console: &mut ToolConsole) -> ToolResult {
    let topic = options.topic.as_deref();
    let mut session = options.common.open(topic, console).await?;
    let listed = session.survey_bucket(options.key_prefix.as_deref(), topic).await?;
    let histories = BucketHistories::find(&mut session, &listed).await?;
    let TieredSession { mut cluster, bucket, mut progress, .. } = session;

    let (lost, mut problems) = without_metadata(&cluster.survey, &listed);
    let mut segments = Vec::new();
    for (listed, described) in
        lost.iter().filter_map(|it| Some((it, histories.unrecorded.get(&it.id())?)))
    {
        match described {
            Ok(segment) => segments.push(segment.clone()),
            Err(why) => problems.push(format!(
                "SKIPPED {}-{}: {why}",
                listed.topic(),
                listed.partition().index
            )),
        }
    }
    // No broker has vouched for these objects, so all of their bytes are checked.
    let unfinished = needed_unfinished(&cluster.survey, &listed);
    let check = async |it: &&RemoteSegment| or_damage(bucket.check_contents(it).await);
    let checked = progress.each("Checking unfinished copies", &unfinished, check).await?;
    for (segment, checked) in unfinished.into_iter().zip(checked) {
        match checked {
            Ok(()) => segments.push(segment.clone()),
            Err(why) => problems
                .push(format!("SKIPPED {}-{}: {why}", segment.topic, segment.partition.index)),
        }
    }

    cluster.refresh(topic_names(&listed), &mut progress).await?;
    let bounds = &cluster.survey.bounds;
    let is_expired = |it: &&RemoteSegment| {
        bounds.get(&it.partition).is_some_and(|bounds| it.end_offset < bounds.start)
    };
    let expired_count = segments.iter().filter(is_expired).count();
    if 0 < expired_count {
        progress.line(&format!(
            "Left out {} below the log start offset.",
            counted(expired_count, "segment")
        ))?;
    }
    let is_unrecorded = |it: &RemoteSegment| cluster.survey.catalog.segment(it.id).is_none();
    let others = histories
        .others
        .iter()
        .filter(|it| !it.is_before_start && it.segments.iter().any(is_unrecorded));
    problems.extend(others.map(|it| {
        format!("SKIPPED {it}. `sordini tiered restore --as --history` copies them to a new topic")
    }));
    segments.retain(|it| {
        is_wanted(&cluster.survey, it) && histories.foreign_history_of(it.id).is_none()
    });
    segments.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    for line in summary(&segments).iter().chain(&problems) {
        progress.line(line)?;
    }
    let count = counted(segments.len(), "segment");
    if segments.is_empty() {
        progress.line("There is no metadata to write.")?;
    } else if options.execute {
        cluster.record_finished(segments.iter().collect(), &mut progress).await?;
        progress.line(&format!("Wrote the metadata of {count}."))?;
    } else {
        progress.line(&format!(
            "Nothing was changed. Add --execute to write the metadata of {count}."
        ))?;
    }
    conclude(problems.len())
}

/// Returns the listed segments of the cluster's topics that no record mentions, and a line for each partition whose metadata cannot be
/// rebuilt.
fn without_metadata<'a>(
    survey: &TieringSurvey,
    listed: &'a [ListedSegment],
) -> (Vec<&'a ListedSegment>, Vec<String>) {
    let mut lost = Vec::new();
    let mut problems = Vec::new();
    for it in listed {
        let Some(topic) = survey.topic(it.topic(), it.partition()) else {
            continue;
        };
        if survey.catalog.segment(it.id()).is_some() || survey.catalog.is_deleted(it.id()) {
            continue;
        }
        let why = if !topic.is_tiered {
            "the topic is not tiered. `sordini tiered restore --as` copies its segments to a new topic"
        } else if topic.is_being_restored {
            "the topic is being restored. Repeat `sordini tiered restore`"
        } else if !survey.bounds.contains_key(&it.partition()) {
            "the partition does not exist, or has no leader"
        } else {
            lost.push(it);
            continue;
        };
        problems.push(format!("SKIPPED {}-{}: {why}", it.topic(), it.partition().index));
    }
    problems.dedup();
    (lost, problems)
}

/// Returns the unfinished copies with offsets that neither the leader's disk nor a finished segment has.
fn needed_unfinished<'a>(
    survey: &'a TieringSurvey,
    listed: &[ListedSegment],
) -> Vec<&'a RemoteSegment> {
    let complete: HashSet<_> =
        listed.iter().filter(|it| it.is_complete()).map(ListedSegment::id).collect();
    let finished = survey.segments_in_use().into_iter();
    // A segment with custom metadata counts as complete, because its objects may lie outside of the listing.
    let copies = SegmentsByOffset::new(
        finished.filter(|it| complete.contains(&it.id) || it.custom_metadata.is_some()),
    );
    let mut segments = survey.segments();
    segments.retain(|it| {
        let not_local =
            survey.bounds.get(&it.partition).map(|bounds| bounds.not_local(&offsets_of(it)));
        let mut not_local = not_local.into_iter().flatten();
        it.state == SegmentState::CopyStarted
            && is_wanted(survey, it)
            && not_local.any(|range| !copies.gaps(it.partition, &range).is_empty())
    });
    segments
}

fn is_wanted(survey: &TieringSurvey, segment: &RemoteSegment) -> bool {
    let known = survey.catalog.segment(segment.id);
    let bounds = survey.bounds.get(&segment.partition);
    survey.is_tiered(segment)
        && known.is_none_or(|it| it.state == SegmentState::CopyStarted)
        && !survey.catalog.is_deleted(segment.id)
        && bounds.is_some_and(|it| it.start <= segment.end_offset)
}

/// Returns a line for each partition. `segments` are sorted by partition.
fn summary(segments: &[RemoteSegment]) -> Vec<String> {
    let line = |all: &[RemoteSegment]| {
        let start = all.iter().map(|it| it.start_offset).min().unwrap_or(0);
        let end = all.iter().map(RemoteSegment::next_offset).max().unwrap_or(0);
        let name = &all[0].topic;
        let index = all[0].partition.index;
        let count = counted(all.len(), "segment");
        match all.iter().filter(|it| it.state == SegmentState::CopyStarted).count() {
            0 => format!("{name}-{index}: {count}, {}", format_offsets(&(start..end))),
            unfinished => format!(
                "{name}-{index}: {count}, {}; the copy of {unfinished} was not finished",
                format_offsets(&(start..end))
            ),
        }
    };
    segments.chunk_by(|a, b| a.partition == b.partition).map(line).collect()
}
