//! `--reset-offsets`: computes a group's new offsets and commits them.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use client::{Client, CommittedOffset, CommitterIdentity, EARLIEST, Error, LATEST, TopicPartition};
use network::clock;
use protocol::error::ErrorCode;

use super::{
    GroupsOptions, csv, offsets_file,
    scope::{self, TopicScope},
    selected_groups,
};
use crate::{
    ToolConsole, ToolError, ToolResult, fail_if, not_together, refuse,
    table::{fixed, growing},
    units, usage,
};

/// The options that say where the offsets are moved.
#[derive(Debug, Args)]
pub(crate) struct ResetOptions {
    /// Move to the offsets in a CSV file
    #[arg(long, value_name = "file")]
    from_file: Option<PathBuf>,
    /// Move to the first record
    #[arg(long)]
    to_earliest: bool,
    /// Move to the end
    #[arg(long)]
    to_latest: bool,
    /// Keep the committed offsets, and move to the end where there is none
    #[arg(long)]
    to_current: bool,
    /// Move to an offset
    #[arg(long, value_name = "offset", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Move by this number of records, backwards if negative
    #[arg(long, value_name = "count", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Move to the first record from this time on: 2026-11-21, 2026-11-21T14:30:00 or yesterday, in UTC unless a zone follows
    #[arg(long, value_name = "time")]
    to_datetime: Option<String>,
    /// Move to the first record that is not older than this: 90m, 2d or PT1H30M
    #[arg(long, value_name = "duration")]
    by_duration: Option<String>,
}

/// The way in which offsets are reset, and the partitions that this applies to.
#[derive(Debug)]
pub(crate) struct ResetPlan {
    goal: ResetScenario,
    /// The partitions to reset. `None` stands for all in which the group has committed offsets.
    pub(crate) scopes: Option<Vec<TopicScope>>,
}

#[derive(Debug)]
enum ResetScenario {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// A time in milliseconds since the Unix epoch.
    Time(i64),
    File(PathBuf),
}

/// An offset for each partition. As the argument of [`list_offsets`], it has timestamps in place of offsets.
pub(crate) type OffsetsByPartition = BTreeMap<TopicPartition, i64>;

impl ResetPlan {
    /// Makes the plan from the options. If `all` is true, it covers all topics of the group.
    pub(crate) fn new(
        options: &ResetOptions,
        topics: &[String],
        all: bool,
    ) -> ToolResult<ResetPlan> {
        let now = clock::now();
        let datetime = options.to_datetime.as_deref().map(|it| units::parse_time(it, now));
        let datetime = datetime.transpose().map_err(ToolError::Refused)?;
        let since = options.by_duration.as_deref().map(|it| units::parse_age(it, now));
        let since = since.transpose().map_err(ToolError::Refused)?;
        let goals = [
            ("to-offset", options.to_offset.map(ResetScenario::Offset)),
            ("to-datetime", datetime.map(ResetScenario::Time)),
            ("by-duration", since.map(ResetScenario::Time)),
            ("to-earliest", options.to_earliest.then_some(ResetScenario::Earliest)),
            ("to-latest", options.to_latest.then_some(ResetScenario::Latest)),
            ("shift-by", options.shift_by.map(ResetScenario::ShiftBy)),
            ("from-file", options.from_file.clone().map(ResetScenario::File)),
            ("to-current", options.to_current.then_some(ResetScenario::Current)),
        ];
        let mut given = goals.into_iter().filter_map(|(name, goal)| Some((name, goal?)));
        let Some((name, goal)) = given.next() else {
            return usage(
                "Option '[reset-offsets]' requires one of the following scenarios: [[from-file], [shift-by], [to-offset], \
                 [to-earliest], [to-current], [to-latest], [by-duration], [to-datetime]]",
            );
        };
        if let Some((second, _)) = given.next() {
            not_together((second, true), (name, true))?;
        }
        let from_file = matches!(goal, ResetScenario::File(_));
        if !all && topics.is_empty() && !from_file {
            return usage("One of the reset scopes should be defined: --all-topics, --topic.");
        }
        let scopes = if all || from_file { None } else { Some(scope::parse(topics)?) };
        Ok(ResetPlan { goal, scopes })
    }
}

pub(super) async fn run(
    plan: ResetPlan,
    options: &GroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let groups = selected_groups(options, client).await?;
    let file = plan.file(&groups, client).await?;
    let mut planned: BTreeMap<String, OffsetsByPartition> = BTreeMap::new();
    let mut has_refusals = false;
    let progress = console.progress("Resetting groups", Some(groups.len() as u64));
    for group in groups {
        progress.advance(1);
        let state = match client.describe_group(&group).await {
            Ok(described) => described.state,
            // Offsets may be given to a group before it exists.
            Err(Error::Refused(refusal)) if refusal.code == ErrorCode::GroupIdNotFound => {
                "Dead".to_owned()
            }
            Err(err) => return Err(err.into()),
        };
        if !check_inactive(&group, &state, console)? {
            has_refusals = true;
            continue;
        }
        let offsets = plan.offsets(&group, file.as_ref(), client, console).await?;
        let Some(offsets) = offsets else {
            // A file need not have all groups of the cluster.
            has_refusals |= !options.all_groups;
            continue;
        };
        if state == "Dead" {
            warn_of_new_group(&group, console);
        }
        if options.execute {
            commit(&group, &offsets, client).await?;
        }
        planned.insert(group, offsets);
    }
    drop(progress);
    let single = options.group.len() == 1 && !options.all_groups;
    let printed =
        if options.export { export(&planned, single, console) } else { show(&planned, console) };
    fail_if(has_refusals).and(printed)
}

/// Returns whether a group in this state can be reset, and prints the error if it cannot.
pub(crate) fn check_inactive(
    group: &str,
    state: &str,
    console: &mut ToolConsole,
) -> ToolResult<bool> {
    let is_inactive = matches!(state, "Empty" | "Dead");
    if !is_inactive {
        console.notice_paragraph(&format!(
            "Error: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
        ))?;
    }
    Ok(is_inactive)
}

pub(crate) fn warn_of_new_group(group: &str, console: &mut ToolConsole) {
    console.error(&format!(
        "Warning: The group '{group}' is new. If you meant an existing group, check the name."
    ));
}

/// The offsets of `--from-file`, by group.
type OffsetsByGroup = BTreeMap<String, OffsetsByPartition>;

impl ResetPlan {
    /// Reads the offsets of `--from-file`. Returns `None` without that option.
    pub(crate) async fn file(
        &self,
        groups: &[String],
        client: &mut Client,
    ) -> ToolResult<Option<OffsetsByGroup>> {
        let ResetScenario::File(path) = &self.goal else {
            return Ok(None);
        };
        offsets_file::read(path, groups, client).await.map(Some)
    }

    /// Returns the group's new offsets, or `None` if `file` has none for the group.
    pub(crate) async fn offsets(
        &self,
        group: &str,
        file: Option<&OffsetsByGroup>,
        client: &mut Client,
        console: &mut ToolConsole,
    ) -> ToolResult<Option<OffsetsByPartition>> {
        let Some(file) = file else {
            return new_offsets(self, group, client, console).await.map(Some);
        };
        if let Some(wanted) = file.get(group) {
            return clamp(wanted, client, console).await.map(Some);
        }
        console.notice_paragraph(&format!("Error: No reset plan for group {group} found"))?;
        Ok(None)
    }
}

pub(crate) async fn commit(
    group: &str,
    offsets: &OffsetsByPartition,
    client: &mut Client,
) -> ToolResult {
    if offsets.is_empty() {
        return Ok(());
    }
    let moved = offsets.iter().map(|(partition, &offset)| {
        let at = CommittedOffset { offset, leader_epoch: -1 };
        (partition.clone(), at)
    });
    let committer = &CommitterIdentity::NON_MEMBER;
    client.commit(group, committer, &moved.collect()).await?;
    Ok(())
}

/// Returns a row for each partition: group, topic, index and new offset.
pub(crate) fn rows(planned: &BTreeMap<String, OffsetsByPartition>) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for (group, offsets) in planned {
        for ((topic, index), offset) in offsets {
            let index = index.to_string();
            let offset = offset.to_string();
            rows.push(vec![group.clone(), topic.clone(), index, offset]);
        }
    }
    rows
}

fn show(planned: &BTreeMap<String, OffsetsByPartition>, console: &mut ToolConsole) -> ToolResult {
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("NEW-OFFSET", 0),
    ];
    console.table_paragraph(&columns, &rows(planned))
}

/// Prints the lines that `--from-file` reads. Each begins with its group, unless `single` is true.
pub(crate) fn export(
    planned: &BTreeMap<String, OffsetsByPartition>,
    single: bool,
    console: &mut ToolConsole,
) -> ToolResult {
    for (group, offsets) in planned {
        for ((topic, index), offset) in offsets {
            let names: [&str; 2] = [group, topic];
            let numbers = [i64::from(*index), *offset];
            console.line(&csv::line(&names[usize::from(single)..], &numbers))?;
        }
    }
    console.line("")
}

async fn new_offsets(
    plan: &ResetPlan,
    group: &str,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult<OffsetsByPartition> {
    let committed: OffsetsByPartition = match (&plan.scopes, &plan.goal) {
        (None, _) | (_, ResetScenario::Current | ResetScenario::ShiftBy(_)) => {
            let committed = client.committed(group).await?;
            committed.into_iter().map(|(partition, at)| (partition, at.offset)).collect()
        }
        _ => OffsetsByPartition::new(),
    };
    let mut partitions: Vec<TopicPartition> = Vec::new();
    match &plan.scopes {
        None => partitions.extend(committed.keys().cloned()),
        Some(scopes) => {
            for scope in scopes {
                partitions.extend(scope.resolve(client).await?);
            }
        }
    }
    let at = |time| all_at(&partitions, time);
    match &plan.goal {
        ResetScenario::Earliest => list_offsets(&at(EARLIEST), client).await,
        ResetScenario::Latest => list_offsets(&at(LATEST), client).await,
        ResetScenario::Offset(offset) => clamp(&at(*offset), client, console).await,
        ResetScenario::Time(time) => by_time(&at(*time), client, console).await,
        ResetScenario::Current => {
            let mut offsets = list_offsets(&at(LATEST), client).await?;
            for (partition, offset) in &mut offsets {
                if let Some(committed) = committed.get(partition) {
                    *offset = *committed;
                }
            }
            Ok(offsets)
        }
        ResetScenario::ShiftBy(count) => {
            let shifted = |partition: &TopicPartition| match committed.get(partition) {
                Some(offset) => Ok((partition.clone(), offset.saturating_add(*count))),
                None => refuse(format!(
                    "Cannot shift offset for partition {}-{} since there is no current committed offset",
                    partition.0, partition.1
                )),
            };
            let wanted = partitions.iter().map(shifted).collect::<Result<_, _>>()?;
            clamp(&wanted, client, console).await
        }
        // The offsets of a file come from `ResetPlan::file`, and never reach this function.
        ResetScenario::File(_) => Ok(OffsetsByPartition::new()),
    }
}

/// Pairs each partition with the same timestamp or offset.
pub(crate) fn all_at<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    at: i64,
) -> OffsetsByPartition {
    partitions.into_iter().map(|it| (it.clone(), at)).collect()
}

/// Returns the partitions in which no record is as new as the timestamp that was looked up, each with [`LATEST`].
pub(crate) fn without_match(offsets: &OffsetsByPartition) -> OffsetsByPartition {
    let none = offsets.iter().filter(|(_, offset)| **offset < 0);
    all_at(none.map(|(partition, _)| partition), LATEST)
}

/// Looks up the offset for each partition's timestamp, which may be [`EARLIEST`] or [`LATEST`].
pub(crate) async fn list_offsets(
    wanted: &OffsetsByPartition,
    client: &mut Client,
) -> ToolResult<OffsetsByPartition> {
    let responses = client.list_offsets(wanted).await?;
    let offset = |(partition, listed): (TopicPartition, Result<client::ListedOffset, _>)| {
        Ok((partition, listed.map_err(Error::Refused)?.offset))
    };
    responses.into_iter().map(offset).collect()
}

async fn by_time(
    wanted: &OffsetsByPartition,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult<OffsetsByPartition> {
    let mut offsets = list_offsets(wanted, client).await?;
    let none = without_match(&offsets);
    for (topic, index) in none.keys() {
        console.notice_paragraph(&format!(
            "Warn: Partition {index} from topic {topic} is empty. Falling back to latest known offset."
        ))?;
    }
    offsets.extend(list_offsets(&none, client).await?);
    Ok(offsets)
}

/// Moves offsets that are outside of their logs to the nearest end, and prints a warning for each.
async fn clamp(
    wanted: &OffsetsByPartition,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult<OffsetsByPartition> {
    let starts = list_offsets(&all_at(wanted.keys(), EARLIEST), client).await?;
    let ends = list_offsets(&all_at(wanted.keys(), LATEST), client).await?;
    let mut offsets = OffsetsByPartition::new();
    for (partition, &offset) in wanted {
        let (Some(&start), Some(&end)) = (starts.get(partition), ends.get(partition)) else {
            continue;
        };
        let name = format!("{}-{}", partition.0, partition.1);
        if offset < start {
            console.error(&format!(
                "New offset ({offset}) is lower than earliest offset for topic partition {name}. Value will be set to {start}"
            ));
        } else if end < offset {
            console.error(&format!(
                "New offset ({offset}) is higher than latest offset for topic partition {name}. Value will be set to {end}"
            ));
        }
        offsets.insert(partition.clone(), offset.clamp(start, end.max(start)));
    }
    Ok(offsets)
}
