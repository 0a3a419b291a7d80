//! `--describe`: how far an application has read, its members with their tasks, or its state.

use std::collections::{BTreeMap, BTreeSet};

use client::{BrokerError, Client, EARLIEST, Error, LATEST, ListedOffset, TopicPartition};
use kafka_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, TaskIds,
};
use serde_json::{Value, json};

use super::StreamsGroupsOptions;
use crate::{
    ToolConsole, ToolResult,
    groups::reset::all_at,
    joined,
    kinds_of_groups::{COORDINATOR, MEMBER_COUNT, coordinator},
    table::{Table, TableCell, cells, fixed, growing},
};

pub(super) async fn run(
    id: &str,
    options: &StreamsGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let group = client.describe_streams_group(id).await;
    let group = group.map_err(Error::naming_exception)?;
    if group.members.is_empty() {
        console.error_paragraph(&format!("Streams group '{id}' has no active members."));
    }
    let (columns, rows) = if options.members {
        members(id, &group, options.verbose)
    } else if options.state.is_some() {
        state(id, &group, options.verbose, client).await?
    } else {
        offsets(id, &group, options.verbose, client).await?
    };
    console.table(&columns, &rows)
}

async fn offsets(
    id: &str,
    group: &DescribedGroup,
    verbose: bool,
    client: &mut Client,
) -> ToolResult<Table> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    let mut topics = BTreeSet::new();
    for subtopology in subtopologies.flatten() {
        let repartition = subtopology.repartition_source_topics.iter();
        topics.extend(subtopology.source_topics.iter().map(|name| name.to_string()));
        topics.extend(repartition.map(|topic| topic.name.to_string()));
    }
    let committed = client.committed(id).await?;
    let mut partitions: BTreeSet<TopicPartition> = committed.keys().cloned().collect();
    for topic in topics {
        let indexes = client.partitions(&topic).await?;
        partitions.extend(indexes.into_iter().map(|index| (topic.clone(), index)));
    }
    let at = |time| all_at(&partitions, time);
    let starts = client.list_offsets(&at(EARLIEST)).await?;
    let ends = client.list_offsets(&at(LATEST)).await?;

    let columns = vec![
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("CURRENT-OFFSET", 15).only_if(verbose),
        fixed("LEADER-EPOCH", 15).only_if(verbose),
        fixed("LOG-END-OFFSET", 15).only_if(verbose),
        fixed("OFFSET-LAG", if verbose { 15 } else { 0 }).keyed("lag"),
    ];
    let rows = partitions.iter().map(|partition| {
        let known = committed.get(partition);
        let listed = |offsets: &BTreeMap<TopicPartition, Result<_, BrokerError>>| {
            let listed: Option<&ListedOffset> = offsets.get(partition)?.as_ref().ok();
            listed.map(|listed| listed.offset)
        };
        let end = listed(&ends);
        let reached = known.map(|it| it.offset).or_else(|| listed(&starts));
        let epoch = known.map(|it| it.leader_epoch).filter(|epoch| 0 <= *epoch);
        let lag = end.zip(reached).map(|(end, reached)| end - reached);
        Vec::from(cells![
            id,
            partition.0.as_str(),
            partition.1,
            known.map(|it| it.offset),
            epoch,
            end,
            lag
        ])
    });
    let rows = rows.collect();
    Ok((columns, rows))
}

fn members(id: &str, group: &DescribedGroup, verbose: bool) -> Table {
    let columns = vec![
        growing("GROUP", 15),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        fixed("TOPOLOGY-EPOCH", 14).only_if(verbose),
        growing("MEMBER", 15),
        fixed("MEMBER-PROTOCOL", 15).only_if(verbose),
        fixed("MEMBER-EPOCH", 15).only_if(verbose),
        growing("PROCESS", 15),
        growing("CLIENT-ID", 15),
        fixed("ASSIGNMENTS", 0),
    ];
    let rows = group.members.iter().map(|member| {
        let protocol = if member.is_classic { "classic" } else { "streams" };
        Vec::from(cells![
            id,
            group.assignment_epoch,
            member.topology_epoch,
            member.member_id.as_str(),
            protocol,
            member.member_epoch,
            member.process_id.as_str(),
            member.client_id.as_str(),
            TableCell::new(
                assignment_text(&member.assignment),
                assignment_json(&member.assignment)
            ),
        ])
    });
    let rows = rows.collect();
    (columns, rows)
}

async fn state(
    id: &str,
    group: &DescribedGroup,
    verbose: bool,
    client: &mut Client,
) -> ToolResult<Table> {
    let coordinator = coordinator(client.coordinator(id).await?, " ", client).await?;
    let columns = vec![
        growing("GROUP", 15),
        COORDINATOR,
        fixed("STATE", 25),
        fixed("GROUP-EPOCH", 15).only_if(verbose),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        MEMBER_COUNT,
    ];
    let row = cells![
        id,
        coordinator,
        group.group_state.as_str(),
        group.group_epoch,
        group.assignment_epoch,
        group.members.len()
    ];
    Ok((columns, vec![row.into()]))
}

/// Returns the partitions of each subtopology, for each role.
fn assignment_json(assignment: &Assignment) -> Value {
    let tasks = |tasks: &[TaskIds]| {
        Value::from_iter(
            tasks.iter().map(|it| (it.subtopology_id.as_str(), it.partitions.as_slice())),
        )
    };
    json!({
        "active": tasks(&assignment.active_tasks),
        "standby": tasks(&assignment.standby_tasks),
        "warmup": tasks(&assignment.warmup_tasks),
    })
}

/// Formats an assignment as in `ACTIVE: 0:[0,1]; STANDBY: 1:[2]; `.
fn assignment_text(assignment: &Assignment) -> String {
    let tasks = |role: &str, tasks: &[TaskIds]| {
        let task =
            |ids: &TaskIds| format!("{}:[{}]; ", ids.subtopology_id, joined(&ids.partitions, ","));
        let tasks: String = tasks.iter().map(task).collect();
        if tasks.is_empty() { tasks } else { format!("{role}: {tasks}") }
    };
    tasks("ACTIVE", &assignment.active_tasks)
        + &tasks("STANDBY", &assignment.standby_tasks)
        + &tasks("WARMUP", &assignment.warmup_tasks)
}
