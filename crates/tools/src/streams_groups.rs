//! `sordini streams-groups`: the equivalent of `kafka-streams-groups.sh`.

mod describe;
mod internal;
mod reset;

use clap::Args;
use client::Client;
use protocol::error::ErrorCode;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, fail_if, groups::reset::ResetOptions,
    kinds_of_groups, one_action, usage,
};

/// The broker's name for the type of these groups.
const KIND: &str = "streams";

#[derive(Debug, Args)]
pub struct StreamsGroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// List the streams groups
    #[arg(long)]
    list: bool,
    /// Describe streams groups
    #[arg(long)]
    describe: bool,
    /// Delete streams groups without members, with their offsets
    #[arg(long)]
    delete: bool,
    /// Move a group without members
    #[arg(long)]
    reset_offsets: bool,
    /// The group, which is the application's id; may be repeated
    #[arg(long, value_name = "id")]
    group: Vec<String>,
    /// All streams groups
    #[arg(long)]
    all_groups: bool,
    /// Describe offsets and lag (the default)
    #[arg(long)]
    offsets: bool,
    /// Describe the members and their tasks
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
    /// The topic that the application reads, or some of its partitions as in topic:0,1; may be repeated
    #[arg(long, value_name = "topic")]
    input_topic: Vec<String>,
    /// All topics that the application reads, but for its own
    #[arg(long)]
    all_input_topics: bool,
    /// Delete this topic of the application too; may be repeated
    #[arg(long, value_name = "topic")]
    delete_internal_topic: Vec<String>,
    /// Delete the application's own topics too
    #[arg(long)]
    delete_all_internal_topics: bool,
    /// Only show the new offsets
    #[arg(long)]
    dry_run: bool,
    /// Set the new offsets
    #[arg(long)]
    execute: bool,
    /// Print the new offsets as lines of a CSV file
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    goals: ResetOptions,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: StreamsGroupsOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [options.list, options.describe, options.delete, options.reset_offsets];
    let names = "--list, --describe, --delete, --reset-offsets.";
    one_action(&actions, names)?;
    options.json.apply_to("--list or --describe", options.list || options.describe, console)?;
    if options.export {
        console.print_only_data();
    }
    if !options.list && options.group.is_empty() && !options.all_groups {
        return usage("One of the following options is required: --group, --all-groups.");
    }
    if options.reset_offsets {
        reset::check(&options)?;
    }
    let client = &mut options
        .connection
        .guessing_if(options.list || options.describe)
        .open_within(options.timeout, "sordini-streams-groups", console)
        .await?;
    if options.list {
        kinds_of_groups::list(KIND, options.state.as_deref(), client, console).await
    } else if options.reset_offsets {
        reset::run(&options, client, console).await
    } else if options.describe {
        for id in selected_groups(&options, client).await? {
            describe::run(&id, &options, client, console).await?;
        }
        Ok(())
    } else {
        delete(&options, client, console).await
    }
}

/// Deletes the groups, and goes on after a group that cannot be deleted.
async fn delete(
    options: &StreamsGroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut deleted = Vec::new();
    let mut failures = Vec::new();
    let mut internal = Vec::new();
    for id in selected_groups(options, client).await? {
        let topics = if options.delete_all_internal_topics {
            internal::topics_of(&id, client, console).await?
        } else {
            Vec::new()
        };
        match kinds_of_groups::delete(&id, client).await? {
            Ok(()) => {
                deleted.push(format!("'{id}'"));
                internal.push((id, topics));
            }
            Err(refusal) => {
                let why = match refusal.code {
                    ErrorCode::GroupIdNotFound => format!(
                        "java.lang.IllegalArgumentException: Group '{id}' does not exist or is not a streams group."
                    ),
                    _ => refusal.with_exception(),
                };
                failures.push(format!("* Group '{id}' could not be deleted due to: {why}"));
            }
        }
    }
    if !failures.is_empty() {
        console.paragraph("Error: Deletion of some streams groups failed:")?;
        for failure in &failures {
            console.line(failure)?;
        }
    }
    if !deleted.is_empty() {
        let deleted = deleted.join(", ");
        console
            .line(&format!("Deletion of requested streams groups ({deleted}) was successful."))?;
    }
    internal::delete_all(internal, client, console).await?;
    fail_if(!failures.is_empty())
}

async fn selected_groups(
    options: &StreamsGroupsOptions,
    client: &mut Client,
) -> ToolResult<Vec<String>> {
    kinds_of_groups::selected_groups(KIND, &options.group, options.all_groups, client).await
}
