//! `--list`: the groups, with their types and states on request.

use client::Client;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::{GroupsOptions, lag};
use crate::{
    ToolConsole, ToolError, ToolResult,
    table::{fixed, growing},
    words,
};

/// The states a consumer group can be in, as Kafka's tool names them when it refuses others.
pub(super) const STATES: [&str; 7] = [
    "Assigning",
    "Stable",
    "Empty",
    "CompletingRebalance",
    "Dead",
    "PreparingRebalance",
    "Reconciling",
];

pub(super) const TYPES: [&str; 2] = ["Consumer", "Classic"];

pub(super) async fn run(
    options: &GroupsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let states = parse_names(options.state.as_deref(), &STATES, "state")?;
    let types = parse_names(options.kind.as_deref(), &TYPES, "types")?;
    let groups = client.list_groups(&states, &types).await?;
    let groups: Vec<ListedGroup> = groups.into_iter().filter(is_consumer_group).collect();
    if options.lag {
        return lag::list(&groups, options.kind.is_some(), client, console).await;
    }
    let with_state = options.state.is_some();
    let with_type = options.kind.is_some();
    if !with_state && !with_type && !console.is_json() {
        for group in &groups {
            console.line(&group.group_id)?;
        }
        return Ok(());
    }
    let columns = [
        growing("GROUP", 25),
        fixed("TYPE", 20).only_if(with_type),
        fixed("STATE", 20).only_if(with_state),
    ];
    let row = |group: &ListedGroup| {
        vec![
            group.group_id.to_string(),
            canonical(&group.group_type, &TYPES),
            canonical(&group.group_state, &STATES),
        ]
    };
    let rows: Vec<Vec<String>> = groups.iter().map(row).collect();
    console.table(&columns, &rows)
}

/// Whether this tool lists the group. Share and streams groups have tools of their own. A group without members may have no protocol.
pub(super) fn is_consumer_group(group: &ListedGroup) -> bool {
    let another = matches!(&*group.group_type.to_ascii_lowercase(), "share" | "streams");
    !another && (group.protocol_type.is_empty() || &*group.protocol_type == "consumer")
}

/// Parses the list after `--state` or `--type` into names from `known`, ignoring case.
fn parse_names(list: Option<&str>, known: &[&str], what: &str) -> ToolResult<Vec<String>> {
    let list = list.unwrap_or_default();
    words(list)
        .map(|word| {
            let name = known.iter().find(|name| name.eq_ignore_ascii_case(word));
            name.map(|name| (*name).to_owned()).ok_or_else(|| {
                ToolError::Usage(format!(
                    "Invalid {what} list '{list}'. Valid {} are: {}",
                    if what == "state" { "states" } else { what },
                    known.join(", ")
                ))
            })
        })
        .collect()
}

/// Returns a name as Kafka's tool spells it: a broker may write `classic` for `Classic`. An empty name is shown as `Unknown`.
pub(super) fn canonical(text: &str, known: &[&str]) -> String {
    let name = known.iter().find(|name| name.eq_ignore_ascii_case(text));
    match name {
        Some(name) => (*name).to_owned(),
        None if text.is_empty() => "Unknown".to_owned(),
        None => text.to_owned(),
    }
}
