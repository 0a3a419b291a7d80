//! `sordini groups`: the equivalent of `kafka-consumer-groups.sh`.

mod csv;
mod delete;
mod describe;
mod lag;
mod list;
mod offsets_file;
pub(super) mod reset;
pub(super) mod scope;

use clap::Args;
use client::Client;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, not_together, one_action,
    topic_filter, usage,
};

#[derive(Debug, Args)]
pub struct GroupsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// List the groups
    #[arg(long)]
    list: bool,
    /// Describe groups
    #[arg(long)]
    describe: bool,
    /// Delete groups
    #[arg(long)]
    delete: bool,
    /// Delete a group's offsets of some topics
    #[arg(long)]
    delete_offsets: bool,
    /// Reset the offsets of groups
    #[arg(long)]
    reset_offsets: bool,
    /// Check whether a group can subscribe to this regular expression
    #[arg(long, value_name = "regex")]
    validate_regex: Option<String>,
    /// The group; may be repeated
    #[arg(long, value_name = "id")]
    group: Vec<String>,
    /// All groups
    #[arg(long)]
    all_groups: bool,
    /// The topic, or some of its partitions as in topic:0,1; may be repeated
    #[arg(long, value_name = "topic")]
    topic: Vec<String>,
    /// All topics the group has offsets of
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
    /// With --list show types, or only groups of these
    #[arg(long = "type", value_name = "type,...", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
    /// With --list: the state, the number of members and the whole lag of each group
    #[arg(long)]
    lag: bool,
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
    /// Print the new offsets as lines of a CSV file
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    goals: reset::ResetOptions,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: GroupsOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [
        options.list,
        options.describe,
        options.delete,
        options.reset_offsets,
        options.delete_offsets,
        options.validate_regex.is_some(),
    ];
    let names = "--list, --describe, --delete, --reset-offsets, --delete-offsets, --validate-regex";
    one_action(&actions, names)?;
    options.json.apply_to("--list or --describe", options.list || options.describe, console)?;
    if options.export {
        console.print_only_data();
    }
    if let Some(regex) = &options.validate_regex {
        return console.line(&match topic_filter::TopicFilter::new(regex, false) {
            Ok(_) => format!("The regular expression `{regex}` is valid."),
            Err(ToolError::Refused(why)) => {
                let why = why.rsplit(": ").next().unwrap_or_default();
                format!("The regular expression `{regex}` is invalid: {why}.")
            }
            Err(other) => return Err(other),
        });
    }
    check(&options, console)?;
    if options.list {
        return list::run(&options, &mut connect(&options, console).await?, console).await;
    }
    if options.describe {
        return describe::run(&options, &mut connect(&options, console).await?, console).await;
    }
    if options.reset_offsets {
        let all = options.all_topics;
        let plan = reset::ResetPlan::new(&options.goals, &options.topic, all)?;
        let client = &mut connect(&options, console).await?;
        return reset::run(plan, &options, client, console).await;
    }
    if options.delete_offsets {
        let scopes = scope::parse(&options.topic)?;
        let client = &mut connect(&options, console).await?;
        return delete::offsets(&options.group[0], &scopes, client, console).await;
    }
    delete::groups(&options, &mut connect(&options, console).await?, console).await
}

async fn connect(options: &GroupsOptions, console: &mut ToolConsole) -> ToolResult<Client> {
    let connection = options.connection.guessing_if(options.list || options.describe);
    connection.open_within(options.timeout, "sordini-groups", console).await
}

/// Refuses options that conflict, in Kafka's words.
fn check(options: &GroupsOptions, console: &mut ToolConsole) -> ToolResult {
    let has_group = !options.group.is_empty();
    if options.lag && !options.list {
        return usage("Option [lag] can only be used with option [list]");
    }
    if options.list {
        for (name, given) in [
            ("group", has_group),
            ("topic", !options.topic.is_empty()),
            ("offsets", options.offsets),
            ("members", options.members),
        ] {
            not_together(("list", true), (name, given))?;
        }
    }
    not_together(("group", has_group), ("all-groups", options.all_groups))?;
    let action = if options.describe {
        "describe"
    } else if options.delete {
        "delete"
    } else {
        "reset-offsets"
    };
    if options.delete_offsets {
        if !has_group || options.topic.is_empty() {
            return usage("Option [delete-offsets] takes the following options: [group], [topic]");
        }
        if 1 < options.group.len() {
            return usage("Found multiple arguments for option group, but one was expected");
        }
        return Ok(());
    }
    if options.reset_offsets {
        if options.dry_run && options.execute {
            return usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]");
        }
        if !options.dry_run && !options.execute {
            console.error(
                "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will \
                 require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly \
                 if you are scripting this command and want to keep the current default behavior without prompting.",
            );
        }
    }
    if !options.list && !has_group && !options.all_groups {
        return usage(format!(
            "Option [{action}] takes one of these options: [group], [all-groups]"
        ));
    }
    let views = [options.members, options.offsets, options.state.is_some()];
    if options.describe && 1 < views.iter().filter(|&&chosen| chosen).count() {
        return usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        );
    }
    Ok(())
}

/// Returns the groups that the options name, or all consumer groups with `--all-groups`.
async fn selected_groups(options: &GroupsOptions, client: &mut Client) -> ToolResult<Vec<String>> {
    if !options.all_groups {
        let mut groups = options.group.clone();
        groups.sort_unstable();
        groups.dedup();
        return Ok(groups);
    }
    let all = client.list_groups(&[], &[]).await?;
    let consumers = all.into_iter().filter(list::is_consumer_group);
    Ok(consumers.map(|group| group.group_id.to_string()).collect())
}
