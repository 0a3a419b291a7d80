//! `--describe`: how far an application has read, its members with their tasks, or its state.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, EARLIEST, Error, LATEST, ListedOffset, Partition, Refusal};
use protocol::streams::{Assignment, DescribedGroup, TaskIds};

use super::Options;
use crate::{
    Failure,
    console::Console,
    groups::reset::all_at,
    joined,
    table::{Table, fixed, growing, or_dash},
};

pub(super) async fn run(
    id: &str,
    options: &Options,
    client: &mut Client,
    console: &mut Console,
) -> Result<(), Failure> {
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
) -> Result<Table, Failure> {
    let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
    let mut topics = BTreeSet::new();
    for subtopology in subtopologies.flatten() {
        let repartition = subtopology.repartition_source_topics.iter();
        topics.extend(subtopology.source_topics.iter().map(ToString::to_string));
        topics.extend(repartition.map(|topic| topic.name.clone()));
    }
    let committed = client.committed(id).await?;
    let mut partitions: BTreeSet<Partition> = committed.keys().cloned().collect();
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
        fixed("OFFSET-LAG", if verbose { 15 } else { 0 }),
    ];
    let rows = partitions.iter().map(|partition| {
        let known = committed.get(partition);
        let listed = |offsets: &BTreeMap<Partition, Result<_, Refusal>>| {
            let listed: Option<&ListedOffset> = offsets.get(partition)?.as_ref().ok();
            listed.map(|listed| listed.offset)
        };
        let end = listed(&ends);
        let reached = known.map(|it| it.offset).or_else(|| listed(&starts));
        let epoch = known.map(|it| it.leader_epoch).filter(|epoch| 0 <= *epoch);
        vec![
            id.to_owned(),
            partition.0.clone(),
            partition.1.to_string(),
            or_dash(known.map(|it| it.offset)),
            or_dash(epoch),
            or_dash(end),
            or_dash(end.zip(reached).map(|(end, reached)| end - reached)),
        ]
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
        vec![
            id.to_owned(),
            group.assignment_epoch.to_string(),
            member.topology_epoch.to_string(),
            member.member_id.to_string(),
            protocol.to_owned(),
            member.member_epoch.to_string(),
            member.process_id.to_string(),
            member.client_id.to_string(),
            shown(&member.assignment),
        ]
    });
    let rows = rows.collect();
    (columns, rows)
}

async fn state(
    id: &str,
    group: &DescribedGroup,
    verbose: bool,
    client: &mut Client,
) -> Result<Table, Failure> {
    let coordinator = client.coordinator(id).await?;
    let brokers = client.brokers().await?;
    let address = brokers.get(&coordinator).map_or("-", String::as_str);
    let columns = vec![
        growing("GROUP", 15),
        growing("COORDINATOR (ID)", 25),
        fixed("STATE", 25),
        fixed("GROUP-EPOCH", 15).only_if(verbose),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        fixed("#MEMBERS", 0),
    ];
    let row = vec![
        id.to_owned(),
        format!("{address} ({coordinator})"),
        group.group_state.to_string(),
        group.group_epoch.to_string(),
        group.assignment_epoch.to_string(),
        group.members.len().to_string(),
    ];
    Ok((columns, vec![row]))
}

/// `ACTIVE: 0:[0,1]; STANDBY: 1:[2]; `
fn shown(assignment: &Assignment) -> String {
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
