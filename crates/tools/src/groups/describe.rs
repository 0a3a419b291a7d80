//! `--describe`: a group's offsets and lag, its members, or its state.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use client::{
    Assignment, Client, Error, GroupDescription, LATEST, MemberDescription, TopicPartition,
};
use serde_json::Value;

use super::{GroupsOptions, selected_groups};
use crate::{
    ToolConsole, ToolResult, joined,
    kinds_of_groups::{COORDINATOR, MEMBER_COUNT, coordinator},
    table::{Table, TableCell, cells, fixed, growing},
};

pub(super) async fn run(
    options: &GroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for id in selected_groups(options, client).await? {
        let group = client.describe_group(&id).await.map_err(Error::naming_exception)?;
        warn_of_state(&group, console)?;
        let (columns, rows) = if options.members {
            members(&group, options.verbose)
        } else if options.state.is_some() {
            state(&group, options.verbose, client).await?
        } else {
            offsets(&group, options.verbose, client).await?
        };
        if group.state == "Dead" || (rows.is_empty() && !options.members) {
            continue;
        }
        console.table_paragraph(&columns, &rows)?;
    }
    Ok(())
}

/// Warns the reader of the table if the group is empty, rebalancing or dead.
fn warn_of_state(group: &GroupDescription, console: &mut ToolConsole) -> ToolResult {
    let id = &group.id;
    match &*group.state {
        "Empty" => {
            console.error_paragraph(&format!("Consumer group '{id}' has no active members."))
        }
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            console.error_paragraph(&format!("Warning: Consumer group '{id}' is rebalancing."));
        }
        "Dead" => {
            console.notice_paragraph(&format!("Error: Consumer group '{id}' does not exist."))?
        }
        _ => (),
    }
    Ok(())
}

async fn offsets(
    group: &GroupDescription,
    verbose: bool,
    client: &mut Client,
) -> ToolResult<Table> {
    let committed = client.committed(&group.id).await?;
    let assigned: BTreeSet<TopicPartition> =
        group.members.iter().flat_map(|member| partitions(&member.assignment)).collect();
    let mut wanted: BTreeMap<TopicPartition, i64> =
        committed.keys().chain(&assigned).map(|partition| (partition.clone(), LATEST)).collect();
    client.take_leaderless(&mut wanted).await?;
    let ends = client.list_offsets(&wanted).await?;

    let mut rows = Vec::new();
    let mut row = |partition: &TopicPartition, member: Option<&MemberDescription>| {
        let committed = committed.get(partition);
        let end = ends.get(partition).and_then(|end| end.as_ref().ok());
        let lag = committed.zip(end).map(|(at, end)| end.offset - at.offset);
        let epoch = committed.map(|at| at.leader_epoch).filter(|&epoch| 0 <= epoch);
        let mut row = Vec::from(cells![
            group.id.as_str(),
            partition.0.as_str(),
            partition.1,
            epoch,
            committed.map(|at| at.offset),
            end.map(|end| end.offset),
            lag,
        ]);
        row.extend(member_cells(member));
        rows.push(row);
    };
    let members = busiest_first(group);
    for member in &members {
        for partition in partitions(&member.assignment) {
            row(&partition, Some(member));
        }
    }
    for partition in committed.keys().filter(|partition| !assigned.contains(*partition)) {
        row(partition, None);
    }
    for member in members.into_iter().filter(|member| member.assignment.is_empty()) {
        let mut row = vec![TableCell::from(group.id.as_str())];
        row.extend(std::iter::repeat_n(TableCell::from(Value::Null), 6));
        row.extend(member_cells(Some(member)));
        rows.push(row);
    }

    let columns = vec![
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("LEADER-EPOCH", 15).only_if(verbose),
        fixed("CURRENT-OFFSET", 15),
        fixed("LOG-END-OFFSET", 15),
        fixed("LAG", 15),
        growing("CONSUMER-ID", 15),
        growing("HOST", 15),
        fixed("CLIENT-ID", 0),
    ];
    Ok((columns, rows))
}

fn members(group: &GroupDescription, verbose: bool) -> Table {
    let with_instances = group.members.iter().any(|member| member.instance_id.is_some());
    let columns = vec![
        growing("GROUP", 15),
        growing("CONSUMER-ID", 15),
        growing("GROUP-INSTANCE-ID", 17).only_if(with_instances),
        growing("HOST", 15),
        growing("CLIENT-ID", 15),
        fixed("#PARTITIONS", 15).keyed("partition_count"),
        fixed("CURRENT-EPOCH", 15).only_if(verbose),
        growing("CURRENT-ASSIGNMENT", 20).only_if(verbose),
        fixed("TARGET-EPOCH", 15).only_if(verbose),
        growing("TARGET-ASSIGNMENT", 20).only_if(verbose),
        // Kafka's tool ends these lines with a blank.
        fixed("", 0).only_if(!verbose),
    ];
    let row = |member: &MemberDescription| {
        Vec::from(cells![
            group.id.as_str(),
            member.id.as_str(),
            TableCell::or(member.instance_id.as_deref(), ""),
            member.host.as_str(),
            member.client_id.as_str(),
            partitions(&member.assignment).len(),
            member.epoch,
            assignment_cell(&member.assignment),
            group.epochs.map(|(_, target)| target),
            member.target.as_ref().map_or(TableCell::from(Value::Null), assignment_cell),
            "",
        ])
    };
    (columns, busiest_first(group).into_iter().map(row).collect())
}

/// Returns the members, those with the most partitions first, as in Kafka's tool.
fn busiest_first(group: &GroupDescription) -> Vec<&MemberDescription> {
    let mut members: Vec<&MemberDescription> = group.members.iter().collect();
    members.sort_by_key(|member| {
        let count = partitions(&member.assignment).len();
        (Reverse(count), member.id.clone())
    });
    members
}

async fn state(group: &GroupDescription, verbose: bool, client: &mut Client) -> ToolResult<Table> {
    let columns = vec![
        growing("GROUP", 15),
        COORDINATOR,
        fixed("ASSIGNMENT-STRATEGY", 20),
        fixed("STATE", 20),
        fixed("GROUP-EPOCH", 15).only_if(verbose),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        MEMBER_COUNT,
    ];
    let row = cells![
        group.id.as_str(),
        coordinator(group.coordinator, "  ", client).await?,
        Some(group.assignor.as_str()).filter(|name| !name.is_empty()),
        group.state.as_str(),
        group.epochs.map(|(epoch, _)| epoch),
        group.epochs.map(|(_, target)| target),
        group.members.len(),
    ];
    Ok((columns, vec![row.into()]))
}

fn member_cells(member: Option<&MemberDescription>) -> [TableCell; 3] {
    cells![
        member.map(|member| member.id.as_str()),
        member.map(|member| member.host.as_str()),
        member.map(|member| member.client_id.as_str()),
    ]
}

fn partitions(assignment: &Assignment) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for (topic, indexes) in assignment {
        partitions.extend(indexes.iter().map(|index| (topic.clone(), *index)));
    }
    partitions.sort_unstable();
    partitions
}

/// Formats an assignment as in `orders:0,1;payments:0`.
fn assignment_cell(assignment: &Assignment) -> TableCell {
    let mut sorted = assignment.clone();
    sorted.values_mut().for_each(|indexes| indexes.sort_unstable());
    let topics = sorted.iter().map(|(topic, indexes)| format!("{topic}:{}", joined(indexes, ",")));
    let text = if sorted.is_empty() { "-".to_owned() } else { joined(topics, ";") };
    TableCell::new(text, Value::from_iter(sorted))
}
