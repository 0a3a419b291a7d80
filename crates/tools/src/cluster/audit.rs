//! `sordini cluster audit`: searches the recent entries of the audit log on all brokers. Kafka has no such command.

use chrono::{DateTime, SecondsFormat};
use clap::Args;
use client::audit::AuditEntry;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, refuse,
    table::{TableCell, cells, fixed, growing, json_only},
};

const EXAMPLES: &str = "\
Examples:
  sordini cluster audit payments retention
  sordini cluster audit --json alice 'orders*'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct AuditOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Print only the changes that have all these words, such as a name, a user, an address, a setting or an operation. A name must match
    /// whole, unless it ends with *
    #[arg(value_name = "word")]
    words: Vec<String>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: AuditOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply(console);
    let mut client = options.connection.guessing().open("sordini-cluster", console).await?;
    let result = client.search_audit(options.words.join(" ")).await?;
    let columns = [
        growing("TIME", 4).keyed("time_ms"),
        growing("PRINCIPAL", 9),
        growing("ADDRESS", 7).keyed("client_address"),
        json_only("client_id"),
        json_only("node"),
        growing("OPERATION", 9),
        growing("TYPE", 4).keyed("resource_type"),
        growing("RESOURCE", 8),
        growing("OUTCOME", 7),
        json_only("error"),
        fixed("VALUES", 0),
        json_only("previous"),
    ];
    // The newest entry comes last, as in a log.
    let rows = result.entries.iter().rev().map(|(node, entry)| row(*node, entry));
    console.table(&columns, &Vec::from_iter(rows))?;
    let missing = result.missing.iter();
    let missing = missing.map(|(node, why)| {
        format!("The changes of node {node} are missing. {}.", why.trim_end_matches('.'))
    });
    match Vec::from_iter(missing).join(" ") {
        missing if missing.is_empty() => Ok(()),
        missing => refuse(missing),
    }
}

fn row(node: i32, entry: &AuditEntry) -> Vec<TableCell> {
    let AuditEntry { at_ms, caller, values, previous, outcome, .. } = entry;
    let time = DateTime::from_timestamp_millis(*at_ms).unwrap_or_default();
    let previous = Some(previous.as_str()).filter(|it| !it.is_empty());
    let before = previous.map(|it| format!(" (before: {it})")).unwrap_or_default();
    let error = outcome.error().map(|it| format!(" ({it})")).unwrap_or_default();
    Vec::from(cells![
        TableCell::new(time.to_rfc3339_opts(SecondsFormat::Secs, true), *at_ms),
        caller.principal.as_str(),
        caller.address.map(|it| it.to_string()),
        caller.client_id.as_deref(),
        node,
        entry.operation.as_str(),
        entry.resource_type.as_str(),
        entry.resource.as_str(),
        TableCell::new(format!("{}{error}", outcome.name()), outcome.name()),
        outcome.error(),
        TableCell::new(format!("{values}{before}"), values.as_str()),
        previous,
    ])
}
