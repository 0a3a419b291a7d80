//! `--reset-offsets`: moves the offsets of a share group without members.

use std::collections::BTreeMap;

use client::{Client, EARLIEST, Error, LATEST, TopicPartition};
use network::clock;
use protocol::error::ErrorCode;

use super::ShareGroupsOptions;
use crate::{
    ToolConsole, ToolError, ToolResult,
    groups::reset,
    not_together, refuse,
    table::{fixed, growing},
    units, usage,
};

pub(super) async fn run(
    options: &ShareGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let [group] = &options.group[..] else {
        return usage("Option [reset-offsets] takes exactly one --group.");
    };
    let timestamp = target_timestamp(options)?;
    if options.topic.is_empty() && !options.all_topics {
        return usage("Option [reset-offsets] takes one of these options: [all-topics], [topic]");
    }
    match client.describe_share_group(group).await {
        Ok(described) if !described.members.is_empty() => {
            return refuse(format!("Share group '{group}' is not empty."));
        }
        // A group may be given offsets before it exists.
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::GroupIdNotFound => {
            reset::warn_of_new_group(group, console);
        }
        described => drop(described?),
    }
    let mut wanted: BTreeMap<TopicPartition, i64> = BTreeMap::new();
    if options.all_topics {
        let known = client.share_progress(group).await?;
        wanted.extend(known.into_keys().map(|partition| (partition, timestamp)));
    }
    for topic in &options.topic {
        for index in client.partitions(topic).await? {
            wanted.insert((topic.clone(), index), timestamp);
        }
    }
    let mut offsets = reset::list_offsets(&wanted, client).await?;
    // Where no record is as new as the timestamp, the group goes on at the end.
    offsets.extend(reset::list_offsets(&reset::without_match(&offsets), client).await?);
    if options.execute {
        client.move_share_group(group, &offsets).await?;
    }
    let rows = reset::rows(&BTreeMap::from([(group.clone(), offsets)]));
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        growing("PARTITION", 10),
        fixed("NEW-OFFSET", 0),
    ];
    console.table_paragraph(&columns, &rows)
}

/// Returns the timestamp whose offsets the group moves to. It may be [`EARLIEST`] or [`LATEST`].
fn target_timestamp(options: &ShareGroupsOptions) -> ToolResult<i64> {
    let datetime = options.to_datetime.as_deref();
    not_together(("to-earliest", options.to_earliest), ("to-latest", options.to_latest))?;
    not_together(
        ("to-datetime", datetime.is_some()),
        ("to-latest", options.to_latest || options.to_earliest),
    )?;
    match datetime {
        Some(text) => units::parse_time(text, clock::now()).map_err(ToolError::Refused),
        None if options.to_earliest => Ok(EARLIEST),
        None if options.to_latest => Ok(LATEST),
        None => usage(
            "Option [reset-offsets] takes one of these options: [to-datetime], [to-earliest], [to-latest]",
        ),
    }
}
