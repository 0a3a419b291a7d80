//! `--reset-offsets`: computes a group's new offsets and commits them.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use client::{Client, CommittedOffset, Committer, EARLIEST, Error, LATEST, Partition};
use network::clock;
use protocol::error::ErrorCode;

use super::{
    Options, chosen, csv, offsets_file,
    scope::{self, Scope},
    time,
};
use crate::{
    Failure,
    console::Console,
    not_together,
    table::{fixed, growing},
    usage,
};

/// Where offsets are to be moved.
#[derive(Debug, Args)]
pub(crate) struct Goals {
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
    /// Move to the first record from this time on
    #[arg(long, value_name = "YYYY-MM-DDThh:mm:ss.sss")]
    to_datetime: Option<String>,
    /// Move to the first record that is not older than this
    #[arg(long, value_name = "PnDTnHnMnS")]
    by_duration: Option<String>,
}

/// How the offsets are reset, and for which partitions.
#[derive(Debug)]
pub(crate) struct Plan {
    goal: Goal,
    /// `None`: all topics the group has committed offsets of.
    pub(crate) scopes: Option<Vec<Scope>>,
}

#[derive(Debug)]
enum Goal {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// Milliseconds since the epoch.
    Time(i64),
    File(PathBuf),
}

/// The new offsets of a group.
pub(crate) type Offsets = BTreeMap<Partition, i64>;

impl Plan {
    /// `all` stands for all topics of the group.
    pub(crate) fn new(options: &Goals, topics: &[String], all: bool) -> Result<Plan, Failure> {
        let datetime = options.to_datetime.as_deref().map(time::datetime);
        let datetime = datetime.transpose().map_err(Failure::Refused)?;
        let span = options.by_duration.as_deref().map(time::duration);
        let span = span.transpose().map_err(Failure::Refused)?;
        let since = span.map(|span| clock::now().saturating_sub(span));
        let goals = [
            ("to-offset", options.to_offset.map(Goal::Offset)),
            ("to-datetime", datetime.map(Goal::Time)),
            ("by-duration", since.map(Goal::Time)),
            ("to-earliest", options.to_earliest.then_some(Goal::Earliest)),
            ("to-latest", options.to_latest.then_some(Goal::Latest)),
            ("shift-by", options.shift_by.map(Goal::ShiftBy)),
            ("from-file", options.from_file.clone().map(Goal::File)),
            ("to-current", options.to_current.then_some(Goal::Current)),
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
        let from_file = matches!(goal, Goal::File(_));
        if !all && topics.is_empty() && !from_file {
            return usage("One of the reset scopes should be defined: --all-topics, --topic.");
        }
        let scopes = if all || from_file { None } else { Some(scope::parse(topics)?) };
        Ok(Plan { goal, scopes })
    }
}

pub(super) async fn run(
    plan: Plan,
    options: &Options,
    client: &mut Client,
    console: &mut Console,
) -> Result<(), Failure> {
    let groups = chosen(options, client).await?;
    let file = plan.file(&groups, client).await?;
    let mut planned: BTreeMap<String, Offsets> = BTreeMap::new();
    for group in groups {
        let state = match client.describe_group(&group).await {
            Ok(described) => described.state,
            // Offsets may be given to a group before it exists.
            Err(Error::Refused(refusal)) if refusal.code == ErrorCode::GroupIdNotFound => {
                "Dead".to_owned()
            }
            Err(err) => return Err(err.into()),
        };
        if !matches!(&*state, "Empty" | "Dead") {
            console.paragraph(&format!(
                "Error: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            ))?;
            continue;
        }
        let offsets = plan.offsets(&group, file.as_ref(), client, console).await?;
        let Some(offsets) = offsets else {
            continue;
        };
        if options.execute {
            commit(&group, &offsets, client).await?;
        }
        planned.insert(group, offsets);
    }
    let single = options.group.len() == 1 && !options.all_groups;
    if options.export { export(&planned, single, console) } else { show(&planned, console) }
}

/// Offsets by group, as a file names them.
type OffsetsByGroup = BTreeMap<String, Offsets>;

impl Plan {
    /// Reads the offsets of `--from-file`. `None` if the plan is not in a file.
    pub(crate) async fn file(
        &self,
        groups: &[String],
        client: &mut Client,
    ) -> Result<Option<OffsetsByGroup>, Failure> {
        let Goal::File(path) = &self.goal else {
            return Ok(None);
        };
        offsets_file::read(path, groups, client).await.map(Some)
    }

    /// Where the group is to go on; `None` if the file has nothing about it.
    pub(crate) async fn offsets(
        &self,
        group: &str,
        file: Option<&OffsetsByGroup>,
        client: &mut Client,
        console: &mut Console,
    ) -> Result<Option<Offsets>, Failure> {
        let Some(file) = file else {
            return new_offsets(self, group, client, console).await.map(Some);
        };
        if let Some(wanted) = file.get(group) {
            return clamp(wanted, client, console).await.map(Some);
        }
        console.paragraph(&format!("Error: No reset plan for group {group} found"))?;
        Ok(None)
    }
}

pub(crate) async fn commit(
    group: &str,
    offsets: &Offsets,
    client: &mut Client,
) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Ok(());
    }
    let moved = offsets.iter().map(|(partition, &offset)| {
        let at = CommittedOffset { offset, leader_epoch: -1 };
        (partition.clone(), at)
    });
    let committer = &Committer::NON_MEMBER;
    client.commit(group, committer, &moved.collect()).await?;
    Ok(())
}

/// A row for each partition: group, topic, index and new offset.
pub(crate) fn rows(planned: &BTreeMap<String, Offsets>) -> Vec<Vec<String>> {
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

fn show(planned: &BTreeMap<String, Offsets>, console: &mut Console) -> Result<(), Failure> {
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("NEW-OFFSET", 0),
    ];
    console.table_paragraph(&columns, &rows(planned))
}

/// Lines that `--from-file` reads: with the group in front if there may be several.
pub(crate) fn export(
    planned: &BTreeMap<String, Offsets>,
    single: bool,
    console: &mut Console,
) -> Result<(), Failure> {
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
    plan: &Plan,
    group: &str,
    client: &mut Client,
    console: &mut Console,
) -> Result<Offsets, Failure> {
    let committed: Offsets = match (&plan.scopes, &plan.goal) {
        (None, _) | (_, Goal::Current | Goal::ShiftBy(_)) => {
            let committed = client.committed(group).await?;
            committed.into_iter().map(|(partition, at)| (partition, at.offset)).collect()
        }
        _ => Offsets::new(),
    };
    let mut partitions: Vec<Partition> = Vec::new();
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
        Goal::Earliest => listed(&at(EARLIEST), client).await,
        Goal::Latest => listed(&at(LATEST), client).await,
        Goal::Offset(offset) => clamp(&at(*offset), client, console).await,
        Goal::Time(time) => by_time(&at(*time), client, console).await,
        Goal::Current => {
            let mut offsets = listed(&at(LATEST), client).await?;
            for (partition, offset) in &mut offsets {
                if let Some(committed) = committed.get(partition) {
                    *offset = *committed;
                }
            }
            Ok(offsets)
        }
        Goal::ShiftBy(count) => {
            let shifted = |partition: &Partition| match committed.get(partition) {
                Some(offset) => Ok((partition.clone(), offset.saturating_add(*count))),
                None => Err(Failure::Refused(format!(
                    "Cannot shift offset for partition {}-{} since there is no current committed offset",
                    partition.0, partition.1
                ))),
            };
            let wanted = partitions.iter().map(shifted).collect::<Result<_, _>>()?;
            clamp(&wanted, client, console).await
        }
        // Read before, since it names the groups.
        Goal::File(_) => Ok(Offsets::new()),
    }
}

/// The same timestamp or offset for each partition.
pub(crate) fn all_at<'a>(partitions: impl IntoIterator<Item = &'a Partition>, at: i64) -> Offsets {
    partitions.into_iter().map(|it| (it.clone(), at)).collect()
}

/// The partitions in which no record is as new as the timestamp that was looked up, each with [`LATEST`].
pub(crate) fn not_found(offsets: &Offsets) -> Offsets {
    let none = offsets.iter().filter(|(_, offset)| **offset < 0);
    all_at(none.map(|(partition, _)| partition), LATEST)
}

/// Offsets by time or by a time with a meaning.
pub(crate) async fn listed(wanted: &Offsets, client: &mut Client) -> Result<Offsets, Failure> {
    let responses = client.list_offsets(wanted).await?;
    let offset = |(partition, listed): (Partition, Result<client::ListedOffset, _>)| {
        Ok((partition, listed.map_err(Error::Refused)?.offset))
    };
    responses.into_iter().map(offset).collect()
}

async fn by_time(
    wanted: &Offsets,
    client: &mut Client,
    console: &mut Console,
) -> Result<Offsets, Failure> {
    let mut offsets = listed(wanted, client).await?;
    let none = not_found(&offsets);
    for (topic, index) in none.keys() {
        console.paragraph(&format!(
            "Warn: Partition {index} from topic {topic} is empty. Falling back to latest known offset."
        ))?;
    }
    offsets.extend(listed(&none, client).await?);
    Ok(offsets)
}

/// Moves offsets that are outside of their logs to the nearest end, and says so.
async fn clamp(
    wanted: &Offsets,
    client: &mut Client,
    console: &mut Console,
) -> Result<Offsets, Failure> {
    let starts = listed(&all_at(wanted.keys(), EARLIEST), client).await?;
    let ends = listed(&all_at(wanted.keys(), LATEST), client).await?;
    let mut offsets = Offsets::new();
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
