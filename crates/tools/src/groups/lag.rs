//! `--list --lag`: a line for each group with its whole lag. Kafka's tool has only a line for each partition.
//!
//! The lag covers all partitions of the group's topics. A partition without a committed offset counts from its start.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, EARLIEST, Error, LATEST, TopicPartition};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use protocol::error::ErrorCode;

use super::{
    list::{STATES, TYPES, canonical},
    reset::{OffsetsByPartition, all_at},
};
use crate::{
    ToolConsole, ToolResult,
    table::{cells, fixed, growing},
};

/// What a group reads, and how far it has come.
#[derive(Debug, Default)]
struct GroupPosition {
    member_count: usize,
    /// The topics that have a committed offset, or are assigned to a member.
    topics: BTreeSet<String>,
    committed: OffsetsByPartition,
}

pub(super) async fn list(
    groups: &[ListedGroup],
    with_type: bool,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let progress = console.progress("Reading the offsets of groups", Some(groups.len() as u64));
    let mut positions = Vec::new();
    for group in groups {
        client.begin_operation();
        match position(group, client).await {
            Ok(position) => positions.push((group, position)),
            // The group has been deleted since it was listed.
            Err(Error::Refused(refusal)) if refusal.code == ErrorCode::GroupIdNotFound => (),
            Err(err) => return Err(err.into()),
        }
        progress.advance(1);
    }
    // The ends are read after the commits, so that no commit is beyond them.
    let topics = BTreeSet::from_iter(positions.iter().flat_map(|it| &it.1.topics));
    let leaders = client.leaders(&Vec::from_iter(topics.iter().map(|it| it.as_str()))).await?;
    let partitions_of = |topic: &String| {
        Vec::from_iter(leaders.indexes(topic).into_iter().map(|it| (topic.clone(), it)))
    };
    let partitions = Vec::from_iter(topics.into_iter().flat_map(partitions_of));
    let starts = known_offsets(&partitions, EARLIEST, client).await?;
    let ends = known_offsets(&partitions, LATEST, client).await?;
    drop(progress);

    let rows = positions.iter().map(|(group, position)| {
        let lags = position.topics.iter().flat_map(partitions_of).map(|partition| {
            let next = position.committed.get(&partition).or(starts.get(&partition))?;
            Some(ends.get(&partition)?.saturating_sub(*next).max(0))
        });
        Vec::from(cells![
            group.group_id.as_str(),
            canonical(&group.group_type, &TYPES),
            canonical(&group.group_state, &STATES),
            position.member_count,
            position.topics.len(),
            lags.sum::<Option<i64>>(),
        ])
    });
    let columns = [
        growing("GROUP", 15),
        growing("TYPE", 8).only_if(with_type),
        growing("STATE", 8),
        growing("MEMBERS", 7).keyed("member_count"),
        growing("TOPICS", 6).keyed("topic_count"),
        fixed("LAG", 0),
    ];
    console.table(&columns, &Vec::from_iter(rows))
}

async fn position(group: &ListedGroup, client: &mut Client) -> Result<GroupPosition, Error> {
    let mut position = GroupPosition::default();
    if !group.group_state.eq_ignore_ascii_case("Empty") {
        let members = client.describe_group(&group.group_id).await?.members;
        position.member_count = members.len();
        position.topics.extend(members.into_iter().flat_map(|it| it.assignment.into_keys()));
    }
    for (partition, at) in client.committed(&group.group_id).await? {
        position.topics.insert(partition.0.clone());
        position.committed.insert(partition, at.offset);
    }
    Ok(position)
}

/// Looks up the offsets at `timestamp`. A partition without a leader is left out, which makes the lag of its groups unknown.
async fn known_offsets(
    partitions: &[TopicPartition],
    timestamp: i64,
    client: &mut Client,
) -> Result<OffsetsByPartition, Error> {
    let mut wanted = all_at(partitions, timestamp);
    client.take_leaderless(&mut wanted).await?;
    let listed = client.list_offsets(&wanted).await?.into_iter();
    Ok(BTreeMap::from_iter(listed.filter_map(|(partition, it)| Some((partition, it.ok()?.offset)))))
}
