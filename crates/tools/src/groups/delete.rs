//! `--delete` and `--delete-offsets`.

use client::{Client, Error, refused, topic_name};
use kafka_protocol::messages::{
    GroupId, OffsetDeleteRequest,
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
};
use protocol::error::ErrorCode;

use super::{GroupsOptions, scope::TopicScope, selected_groups};
use crate::{
    ToolConsole, ToolError, ToolResult, fail_if,
    kinds_of_groups::{self, status},
    table::{fixed, growing},
};

/// Deletes the groups one by one, and goes on after a group that cannot be deleted.
pub(super) async fn groups(
    options: &GroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut deleted = Vec::new();
    let mut kept = Vec::new();
    let groups = selected_groups(options, client).await?;
    let progress = console.progress("Deleting groups", Some(groups.len() as u64));
    for id in groups {
        progress.advance(1);
        match kinds_of_groups::delete(&id, client).await? {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(refusal) => kept.push(format!(
                "* Group '{id}' could not be deleted due to: {}",
                refusal.with_exception()
            )),
        }
    }
    drop(progress);
    if kept.is_empty() {
        return console.line(&format!(
            "Deletion of requested consumer groups ({}) was successful.",
            deleted.join(", ")
        ));
    }
    console.paragraph("Error: Deletion of some consumer groups failed:")?;
    for line in &kept {
        console.line(line)?;
    }
    if !deleted.is_empty() {
        console.paragraph(&format!(
            "These consumer groups were deleted successfully: {}",
            deleted.join(", ")
        ))?;
    }
    Err(ToolError::Reported(1))
}

/// Deletes a group's committed offsets for some topics.
pub(super) async fn offsets(
    group: &str,
    scopes: &[TopicScope],
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut rows = Vec::new();
    let mut topics = Vec::new();
    for scope in scopes {
        // The coordinator checks the partitions that are named. If none is named, the metadata tells which ones the topic has.
        let partitions = if scope.partitions.is_empty() {
            match client.partitions(&scope.topic).await {
                Ok(partitions) => partitions,
                Err(Error::Refused(refusal)) => {
                    let status = status(Some(&refusal));
                    rows.push(vec![scope.topic.clone(), "-".to_owned(), status]);
                    continue;
                }
                Err(err) => return Err(err.into()),
            }
        } else {
            scope.partitions.clone()
        };
        let partition = |index| OffsetDeleteRequestPartition::default().with_partition_index(index);
        topics.push(
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(&scope.topic))
                .with_partitions(partitions.into_iter().map(partition).collect()),
        );
    }
    let lacks_topics = !rows.is_empty();
    let request = OffsetDeleteRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_topics(topics);
    let response = client.in_group(group, 0, &request, |response| response.error_code).await?;
    let whole = refused(response.error_code, None).err();
    let mut partial = false;
    match &whole {
        Some(refusal) => {
            for topic in &request.topics {
                for partition in &topic.partitions {
                    let index = partition.partition_index.to_string();
                    rows.push(vec![topic.name.to_string(), index, status(Some(refusal))]);
                }
            }
        }
        None => {
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let status = status(refused(partition.error_code, None).err().as_ref());
                    partial |= partition.error_code != 0;
                    let index = partition.partition_index.to_string();
                    rows.push(vec![topic.name.to_string(), index, status]);
                }
            }
        }
    }
    match &whole {
        Some(refusal) if refusal.code == ErrorCode::GroupIdNotFound => {
            console.paragraph("Error: The group id does not exist.")
        }
        Some(refusal) => console.paragraph(&format!("Error: {refusal}")),
        None if partial => console
            .paragraph("Error: Encountered some partition-level error, see the follow-up details."),
        None => {
            console.line(&format!("Request succeeded for deleting offsets from group {group}."))
        }
    }?;
    rows.sort();
    let columns = [growing("TOPIC", 15), fixed("PARTITION", 10), fixed("STATUS", 15)];
    let printed = console.table_paragraph(&columns, &rows);
    fail_if(lacks_topics || partial || whole.is_some()).and(printed)
}
