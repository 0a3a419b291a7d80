//! `--describe`: how far a share group has come, its members, or its state.

use client::{Client, Error};
use kafka_protocol::messages::share_group_describe_response::{DescribedGroup, Member};

use super::{Options, chosen};
use crate::{
    Failure,
    console::Console,
    joined,
    table::{fixed, growing, or_dash},
};

pub(super) async fn run(
    options: &Options,
    client: &mut Client,
    console: &mut Console,
) -> Result<(), Failure> {
    for id in chosen(options, client).await? {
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
    console: &mut Console,
) -> Result<(), Failure> {
    let progress = client.share_progress(id).await?;
    if progress.is_empty() {
        return console.paragraph(&format!("Share group '{id}' has no offset information."));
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
        vec![
            id.to_owned(),
            topic,
            index.to_string(),
            reached.leader_epoch.to_string(),
            or_dash(reached.start_offset),
            or_dash(reached.lag),
        ]
    });
    console.table_paragraph(&columns, &rows.collect::<Vec<_>>())
}

fn members(group: &DescribedGroup, verbose: bool, console: &mut Console) -> Result<(), Failure> {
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
        growing("#PARTITIONS", 15),
        growing("MEMBER-EPOCH", 15).only_if(verbose),
        fixed("ASSIGNMENT", 0),
    ];
    let row = |member: &Member| {
        let topics = &member.assignment.topic_partitions;
        let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let topics =
            topics.iter().map(|it| format!("{}:{}", *it.topic_name, joined(&it.partitions, ",")));
        let assignment = joined(topics, ";");
        vec![
            id.clone(),
            member.member_id.to_string(),
            member.client_host.to_string(),
            member.client_id.to_string(),
            count.to_string(),
            member.member_epoch.to_string(),
            or_dash(Some(assignment).filter(|it| !it.is_empty())),
        ]
    };
    let rows: Vec<Vec<String>> = group.members.iter().map(row).collect();
    console.table_paragraph(&columns, &rows)
}

async fn state(
    group: &DescribedGroup,
    verbose: bool,
    client: &mut Client,
    console: &mut Console,
) -> Result<(), Failure> {
    let id = group.group_id.to_string();
    if group.members.is_empty() {
        console.error_paragraph(&format!("Share group '{id}' has no active members."));
    }
    let coordinator = client.coordinator(&id).await?;
    let brokers = client.brokers().await?;
    let address = brokers.get(&coordinator).map_or("-", String::as_str);
    let columns = [
        growing("GROUP", 15),
        growing("COORDINATOR (ID)", 25),
        growing("STATE", 15),
        growing("GROUP-EPOCH", 15).only_if(verbose),
        growing("ASSIGNMENT-EPOCH", 15).only_if(verbose),
        fixed("#MEMBERS", 0),
    ];
    let row = vec![
        id,
        format!("{address}  ({coordinator})"),
        group.group_state.to_string(),
        group.group_epoch.to_string(),
        group.assignment_epoch.to_string(),
        group.members.len().to_string(),
    ];
    console.table_paragraph(&columns, &[row])
}
