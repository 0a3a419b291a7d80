//! `sordini share-groups`: the equivalent of `kafka-share-groups.sh`.

mod describe;
mod reset;

use clap::Args;
use client::Client;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, fail_if,
    kinds_of_groups::{self, status},
    one_action,
    table::{fixed, growing},
    usage,
};

/// The broker's name for the type of these groups.
const KIND: &str = "share";

#[derive(Debug, Args)]
pub struct ShareGroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// List the share groups
    #[arg(long)]
    list: bool,
    /// Describe share groups
    #[arg(long)]
    describe: bool,
    /// Delete share groups without members
    #[arg(long)]
    delete: bool,
    /// Have a group without members forget topics
    #[arg(long)]
    delete_offsets: bool,
    /// Move a group without members
    #[arg(long)]
    reset_offsets: bool,
    /// The group; may be repeated
    #[arg(long, value_name = "id")]
    group: Vec<String>,
    /// All share groups
    #[arg(long)]
    all_groups: bool,
    /// The topic; may be repeated
    #[arg(long, value_name = "topic")]
    topic: Vec<String>,
    /// All topics the group has read
    #[arg(long)]
    all_topics: bool,
    /// Describe offsets and lag (the default)
    #[arg(long)]
    offsets: bool,
    /// Describe the members
    #[arg(long)]
    members: bool,
    /// Describe the state; with --list show states, or only groups in these
    #[arg(long, value_name = "state,...", num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// Show more columns
    #[arg(long)]
    verbose: bool,
    /// How long to wait for the cluster
    #[arg(long, value_name = "ms", value_parser = crate::units::parse_ms::<u64>)]
    timeout: Option<u64>,
    /// Only show the new offsets
    #[arg(long)]
    dry_run: bool,
    /// Set the new offsets
    #[arg(long)]
    execute: bool,
    /// Move to the first record
    #[arg(long)]
    to_earliest: bool,
    /// Move to the end
    #[arg(long)]
    to_latest: bool,
    /// Move to the first record from this time on: 2026-11-21, 2026-11-21T14:30:00 or 2h, in UTC unless a zone follows
    #[arg(long, value_name = "time")]
    to_datetime: Option<String>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: ShareGroupsOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [
        options.list,
        options.describe,
        options.delete,
        options.reset_offsets,
        options.delete_offsets,
    ];
    let names = "--list, --describe, --delete, --reset-offsets, --delete-offsets.";
    one_action(&actions, names)?;
    options.json.apply_to("--list or --describe", options.list || options.describe, console)?;
    if !options.list && options.group.is_empty() && !options.all_groups {
        return usage("One of the following options is required: --group, --all-groups.");
    }
    let client = &mut options
        .connection
        .guessing_if(options.list || options.describe)
        .open_within(options.timeout, "sordini-share-groups", console)
        .await?;
    if options.list {
        kinds_of_groups::list(KIND, options.state.as_deref(), client, console).await
    } else if options.describe {
        describe::run(&options, client, console).await
    } else if options.reset_offsets {
        reset::run(&options, client, console).await
    } else if options.delete_offsets {
        delete_offsets(&options, client, console).await
    } else {
        delete(&options, client, console).await
    }
}

async fn delete(
    options: &ShareGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut deleted = Vec::new();
    let mut failed = false;
    for id in selected_groups(options, client).await? {
        match kinds_of_groups::delete(&id, client).await? {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(refusal) => {
                failed = true;
                let why = refusal.with_exception();
                console
                    .paragraph(&format!("Error: Deletion of share group '{id}' failed: {why}"))?;
            }
        }
    }
    if !deleted.is_empty() {
        let deleted = deleted.join(", ");
        console.line(&format!("Deletion of requested share groups ({deleted}) was successful."))?;
    }
    fail_if(failed)
}

async fn delete_offsets(
    options: &ShareGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let [group] = &options.group[..] else {
        return usage("Option [delete-offsets] takes exactly one --group.");
    };
    if options.topic.is_empty() {
        return usage("Option [delete-offsets] takes the following options: [topic]");
    }
    let outcomes = client.forget_in_share_group(group, &options.topic).await?;
    let has_refusals = outcomes.iter().any(|(_, outcome)| outcome.is_err());
    let rows = outcomes.into_iter();
    let rows = rows.map(|(topic, outcome)| vec![topic, status(outcome.as_ref().err())]);
    let columns = [growing("TOPIC", 15), fixed("STATUS", 0)];
    let printed = console.table_paragraph(&columns, &rows.collect::<Vec<_>>());
    fail_if(has_refusals).and(printed)
}

/// Returns the groups that the options name, or all share groups with `--all-groups`.
async fn selected_groups(
    options: &ShareGroupsOptions,
    client: &mut Client,
) -> ToolResult<Vec<String>> {
    kinds_of_groups::selected_groups(KIND, &options.group, options.all_groups, client).await
}
