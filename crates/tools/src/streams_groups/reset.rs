//! `--reset-offsets`: moves the offsets of a stopped streams application.

use std::collections::BTreeMap;

use client::Client;

use super::{StreamsGroupsOptions, internal, selected_groups};
use crate::{
    ToolConsole, ToolError, ToolResult, fail_if,
    groups::{
        reset::{self, OffsetsByPartition, ResetPlan},
        scope::TopicScope,
    },
    table::fixed,
    topics, usage,
};

/// Refuses options that conflict, in Kafka's words.
pub(super) fn check(options: &StreamsGroupsOptions) -> ToolResult {
    if options.dry_run && options.execute {
        return usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]");
    }
    if !options.dry_run && !options.execute {
        return usage("Option [reset-offsets] takes the option: [execute] or [dry-run]");
    }
    if options.delete_all_internal_topics && !options.execute {
        return usage(
            "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
        );
    }
    if !options.delete_internal_topic.is_empty() && !options.execute {
        return usage(
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
        );
    }
    Ok(())
}

pub(super) async fn run(
    options: &StreamsGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let all = options.all_input_topics;
    let mut plan = ResetPlan::new(&options.goals, &options.input_topic, all)?;
    let groups = selected_groups(options, client).await?;
    let file = plan.file(&groups, client).await?;
    let mut planned: BTreeMap<String, OffsetsByPartition> = BTreeMap::new();
    let mut has_refusals = false;
    for id in groups {
        let group = client.describe_streams_group(&id).await;
        let group = group.map_err(|err| ToolError::Refused(err.with_exception()))?;
        if !reset::check_inactive(&id, &group.group_state, console)? {
            has_refusals = true;
            continue;
        }
        let committed = client.committed(&id).await?;
        if all {
            let sources = internal::sources(&group);
            let mut scopes: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            for (topic, index) in committed.keys().filter(|(topic, _)| sources.contains(topic)) {
                scopes.entry(topic).or_default().push(*index);
            }
            let scopes = scopes
                .into_iter()
                .map(|(topic, partitions)| TopicScope { topic: topic.to_owned(), partitions });
            plan.scopes = Some(scopes.collect());
        }
        let offsets = plan.offsets(&id, file.as_ref(), client, console).await?;
        let Some(offsets) = offsets else {
            has_refusals |= !options.all_groups;
            continue;
        };
        if file.is_none() && !offsets.keys().all(|it| committed.contains_key(it)) {
            has_refusals = true;
            console.notice_paragraph(&format!(
                "Error: One or more topics are not part of the group '{id}'."
            ))?;
            continue;
        }
        if options.execute {
            reset::commit(&id, &offsets, client).await?;
            let own = if options.delete_all_internal_topics {
                internal::topics_of(&id, client, console).await?
            } else {
                options.delete_internal_topic.clone()
            };
            if let Err(err) = topics::delete_named(&own, client).await {
                let why = err.with_exception();
                has_refusals = true;
                console.notice_paragraph(&format!(
                    "Error: Deleting internal topics for group '{id}' failed due to {why}"
                ))?;
            }
        }
        planned.insert(id, offsets);
    }
    let printed = if options.export {
        reset::export(&planned, options.group.len() == 1 && !options.all_groups, console)
    } else {
        let columns = [
            fixed("GROUP", 30),
            fixed("TOPIC", 30),
            fixed("PARTITION", 10),
            fixed("NEW-OFFSET", 0),
        ];
        console.table_paragraph(&columns, &reset::rows(&planned))
    };
    fail_if(has_refusals).and(printed)
}
