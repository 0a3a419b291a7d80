//! `sordini get-offsets`: the equivalent of `kafka-get-offsets.sh`.

mod patterns;

use std::collections::BTreeMap;

use clap::Args;
use network::clock;
use protocol::error::ErrorCode;
use serde_json::json;

use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, refuse, units};

#[derive(Debug, Args)]
pub struct GetOffsetsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Topics, as a regular expression; all if not given
    #[arg(long, value_name = "regex")]
    topic: Option<String>,
    /// Numbers of partitions; all if not given
    #[arg(long, value_name = "0,1,...")]
    partitions: Option<String>,
    /// Topics and partitions: topic1:1, topic2:0-3, topic3, topic4:5-, topic5:-3
    #[arg(long, value_name = "pattern,...")]
    topic_partitions: Option<String>,
    /// earliest, latest, max-timestamp, earliest-local, latest-tiered, earliest-pending-upload, milliseconds since the epoch, a date, or an
    /// age such as 2h
    #[arg(long, value_name = "time", default_value = "latest", allow_negative_numbers = true)]
    time: String,
    /// Leave out internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: GetOffsetsOptions, console: &mut ToolConsole) -> ToolResult {
    if options.topic_partitions.is_some()
        && (options.topic.is_some() || options.partitions.is_some())
    {
        return refuse("--topic-partitions cannot be used with --topic or --partitions");
    }
    options.json.apply(console);
    let time = parse_time(&options.time)?;
    let patterns = patterns::PartitionPatterns::new(&options)?;
    let mut client = options.connection.guessing().open("sordini-get-offsets", console).await?;

    let metadata = client.metadata(None).await?;
    let mut wanted = BTreeMap::new();
    for topic in &metadata.topics {
        let Some(name) = &topic.name else { continue };
        if options.exclude_internal_topics && topic.is_internal {
            continue;
        }
        for partition in &topic.partitions {
            let index = partition.partition_index;
            if !patterns.matches(name, index) {
                continue;
            }
            match partition.leader_id.0 {
                -1 => console.error(&format!(
                    "Skip getting offsets for topic-partition {}-{index} since it has no leader",
                    &***name
                )),
                _ => drop(wanted.insert((name.to_string(), index), time)),
            }
        }
    }
    if wanted.is_empty() {
        return refuse("Could not match any topic-partitions with the specified filters");
    }
    for ((topic, index), listed) in client.list_offsets(&wanted).await? {
        match listed {
            Ok(listed) if listed.offset < 0 => (),
            Ok(listed) => {
                console.item(json!({"topic": topic, "partition": index, "offset": listed.offset}));
                console.line(&format!("{topic}:{index}:{}", listed.offset))?;
            }
            Err(refusal) if refusal.code == ErrorCode::UnsupportedVersion => {
                return refuse(format!("The broker does not support the time '{}'", options.time));
            }
            Err(refusal) => console.error(&format!(
                "Skip getting offsets for topic-partition {topic}-{index} due to error: {refusal}"
            )),
        }
    }
    Ok(())
}

fn parse_time(text: &str) -> ToolResult<i64> {
    Ok(match text {
        "latest" => -1,
        "earliest" => -2,
        "max-timestamp" => -3,
        "earliest-local" => -4,
        "latest-tiered" => -5,
        "earliest-pending-upload" => -6,
        _ => text.parse().or_else(|_| units::parse_time(text, clock::now())).map_err(|_| {
            ToolError::Refused(format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / \
                 -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp"
            ))
        })?,
    })
}
