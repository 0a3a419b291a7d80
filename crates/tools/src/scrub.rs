//! `sordini scrub`: has the brokers check and repair all replicas of a topic now.

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use client::{
    refused,
    scrub::{DamagedFile, ScrubProgress, ScrubTopic},
};
use serde_json::{Value, json};

use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, required};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub struct ScrubOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to check
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: ScrubOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let topic = required(options.topic.as_ref(), "topic")?.clone();
    let mut client = options.connection.open("sordini-scrub", console).await?;
    let metadata = client.metadata(Some(&[&topic])).await?;
    options.json.apply(console);
    let mut replicas: BTreeMap<i32, usize> = BTreeMap::new();
    for described in &metadata.topics {
        refused(described.error_code, None)?;
        for id in described.partitions.iter().flat_map(|it| &it.replica_nodes) {
            *replicas.entry(id.0).or_default() += 1;
        }
    }
    let mut active = Vec::from_iter(
        metadata.brokers.iter().map(|it| it.node_id.0).filter(|id| replicas.contains_key(id)),
    );
    let mut call = ScrubTopic { topic, begins: true };
    let mut shown = None;
    let mut brokers = BTreeMap::new();
    loop {
        for &id in &active {
            match client.scrub(id, &call).await {
                Ok(progress) => _ = brokers.insert(id, progress.unwrap_or_default()),
                Err(err @ client::Error::Refused(_)) => return Err(err.into()),
                // Metadata lists a broker for some seconds after it has stopped. The other brokers' results still count.
                Err(err) => {
                    console.notice(&format!("Broker {id} does not respond: {err}"))?;
                    brokers.remove(&id);
                }
            }
        }
        active.retain(|id| brokers.contains_key(id));
        if !brokers.values().any(|it| it.is_running) {
            break;
        }
        let sum = |part: fn(&ScrubProgress) -> u64| brokers.values().map(part).sum::<u64>();
        let total = sum(|it| it.total_bytes);
        let percent = (100 * sum(|it| it.checked_bytes) / total.max(1)).min(100);
        if shown.replace(percent) != Some(percent) {
            console.line(&format!("{percent}% of {total} bytes"))?;
            console.flush()?;
        }
        call.begins = false;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let mut is_whole = true;
    let mut results = Vec::new();
    for (id, count) in replicas {
        let ScrubProgress { checked_logs, checked_bytes, found, damaged, .. } =
            brokers.remove(&id).unwrap_or_default();
        console.line(&format!("Broker {id}: {checked_logs} of {count} replicas checked, {checked_bytes} bytes. Damaged files found: {found}."))?;
        for file in &damaged {
            console.line(&format!("  {file}"))?;
        }
        is_whole &= count <= checked_logs && damaged.is_empty();
        results.push(json!({
            "broker": id,
            "replica_count": count,
            "checked_replica_count": checked_logs,
            "checked_bytes": checked_bytes,
            "found_file_count": found,
            "damaged_files": Value::from_iter(damaged.iter().map(file_json)),
        }));
    }
    console.document(&json!({"is_intact": is_whole, "brokers": results}));
    if is_whole {
        console.line("All replicas are intact now.")
    } else {
        Err(ToolError::refused(
            "Some replicas are damaged, or were not checked. A broker checks none if it is away, has restarted or runs Apache Kafka.",
        ))
    }
}

fn file_json(file: &DamagedFile) -> Value {
    let offsets = file.offsets.iter().map(|it| json!({"start": it.start, "end": it.end}));
    json!({"path": file.path, "offsets": Value::from_iter(offsets), "repair_error": file.reason})
}
