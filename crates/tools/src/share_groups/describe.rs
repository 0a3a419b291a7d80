//! `--describe`: how far a share group has come, its members, or its state.

use client::{Client, Error};
use kafka_protocol::messages::share_group_describe_response::{DescribedGroup, Member};
use serde_json::Value;

use super::{ShareGroupsOptions, selected_groups};
use crate::{
    ToolConsole, ToolResult, joined,
    kinds_of_groups::{COORDINATOR, MEMBER_COUNT, coordinator},
    table::{TableCell, cells, fixed, growing, or_dash},
};

pub(super) async fn run(
    options: &ShareGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for id in selected_groups(options, client).await? {
        let group = client.describe_share_group(&id).await;
        let group = group.map_err(Error::naming_exception)?;
        if options.members {
            members(&group, options.verbose, console)?;
        } else if options.state.is_some() {
            state(&group, options.verbose, client, console).await?;
        } else {
            offsets(&id, options.verbose, client, console).await?;
        }
    }
    Ok(())
}

async fn offsets(
    id: &str,
    verbose: bool,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let progress = client.share_progress(id).await?;
    if progress.is_empty() {
        return console.notice_paragraph(&format!("Share group '{id}' has no offset information."));
    }
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        growing("PARTITION", 10),
        growing("LEADER-EPOCH", 13).only_if(verbose),
        growing("START-OFFSET", 13),
        fixed("LAG", 0),
    ];
    let rows = progress.into_iter().map(|((topic, index), reached)| {
        let epoch = TableCell::unless_negative(reached.leader_epoch);
        Vec::from(cells![id, topic, index, epoch, reached.start_offset, reached.lag])
    });
    console.table_paragraph(&columns, &rows.collect::<Vec<_>>())
}

fn members(group: &DescribedGroup, verbose: bool, console: &mut ToolConsole) -> ToolResult {
    let id = group.group_id.to_string();
    if group.members.is_empty() {
        console.error_paragraph(&format!("Share group '{id}' has no active members."));
        return Ok(());
    }
    let columns = [
        growing("GROUP", 15),
        growing("CONSUMER-ID", 15),
        growing("HOST", 15),
        growing("CLIENT-ID", 15),
        growing("#PARTITIONS", 15).keyed("partition_count"),
        growing("MEMBER-EPOCH", 15).only_if(verbose),
        fixed("ASSIGNMENT", 0),
    ];
    let row = |member: &Member| {
        let topics = &member.assignment.topic_partitions;
        let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let text =
            topics.iter().map(|it| format!("{}:{}", *it.topic_name, joined(&it.partitions, ",")));
        let text = or_dash(Some(joined(text, ";")).filter(|it| !it.is_empty()));
        let assignment = topics.iter().map(|it| (it.topic_name.as_str(), it.partitions.as_slice()));
        Vec::from(cells![
            id.as_str(),
            member.member_id.as_str(),
            member.client_host.as_str(),
            member.client_id.as_str(),
            count,
            member.member_epoch,
            TableCell::new(text, Value::from_iter(assignment)),
        ])
    };
    let rows: Vec<Vec<TableCell>> = group.members.iter().map(row).collect();
    console.table_paragraph(&columns, &rows)
}

async fn state(
    group: &DescribedGroup,
    verbose: bool,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let id = group.group_id.to_string();
    if group.members.is_empty() {
        console.error_paragraph(&format!("Share group '{id}' has no active members."));
    }
    let coordinator = coordinator(client.coordinator(&id).await?, "  ", client).await?;
    let columns = [
        growing("GROUP", 15),
        COORDINATOR,
        growing("STATE", 15),
        growing("GROUP-EPOCH", 15).only_if(verbose),
        growing("ASSIGNMENT-EPOCH", 15).only_if(verbose),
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
    console.table_paragraph(&columns, &[Vec::from(row)])
}
