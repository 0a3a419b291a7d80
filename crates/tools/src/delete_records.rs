//! `sordini delete-records`: the equivalent of `kafka-delete-records.sh`.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use client::{BrokerError, Client, TopicPartition, refused, topic_name};
use kafka_protocol::messages::{
    DeleteRecordsRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
};
use serde_json::Value;

use crate::{ConnectionOptions, ToolConsole, ToolError, ToolResult, fail_if, json_file, required};

#[derive(Debug, Args)]
pub struct DeleteRecordsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// {"partitions": [{"topic": "t", "partition": 0, "offset": 5}], "version": 1}
    #[arg(long, value_name = "file")]
    offset_json_file: Option<PathBuf>,
}

pub(super) async fn run(options: DeleteRecordsOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let file = required(options.offset_json_file.as_ref(), "offset-json-file")?;
    let wanted = parse(&json_file::read(file)?).map_err(ToolError::Refused)?;
    let mut client = options.connection.open("sordini-delete-records", console).await?;
    console.line("Executing records delete operation")?;
    let outcomes = delete(&wanted, &mut client).await?;
    console.line("Records delete operation completed:")?;
    for ((topic, index), outcome) in &outcomes {
        let outcome = match outcome {
            Ok(offset) => format!("low_watermark: {offset}"),
            Err(refusal) => format!("error: {}", refusal.with_exception()),
        };
        console.tabbed(&format!("partition: {topic}-{index}\t{outcome}"))?;
    }
    fail_if(outcomes.values().any(Result::is_err))
}

/// Sends DeleteRecords to the leader of each partition. Returns the new start of each, or the refusal.
async fn delete(
    wanted: &BTreeMap<TopicPartition, i64>,
    client: &mut Client,
) -> ToolResult<BTreeMap<TopicPartition, Result<i64, BrokerError>>> {
    let leaders = client.leaders_of(wanted.keys()).await?;
    let mut outcomes = BTreeMap::new();
    for (partition, offset) in wanted {
        let (topic, index) = partition;
        let leader = match leaders.leader(partition) {
            Ok(leader) => leader,
            Err(err) => {
                outcomes.insert(partition.clone(), Err(err));
                continue;
            }
        };
        let at =
            DeleteRecordsPartition::default().with_partition_index(*index).with_offset(*offset);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![
                DeleteRecordsTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(vec![at]),
            ])
            .with_timeout_ms(client.timeout_ms());
        let response = client.at(leader, 2, &request).await?;
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let outcome = refused(result.error_code, None).map(|()| result.low_watermark);
            outcomes.insert(partition.clone(), outcome);
        }
    }
    Ok(outcomes)
}

fn parse(text: &str) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let json = json_file::versioned(text)?;
    let list = json.get("partitions").and_then(Value::as_array);
    let list = list.ok_or("Missing partitions field")?;
    let mut wanted = BTreeMap::new();
    for entry in list {
        let offset = entry.get("offset").and_then(Value::as_i64);
        let (partition, offset) = json_file::partition(entry)
            .zip(offset)
            .ok_or_else(|| format!("topic, partition and offset are expected, not {entry}"))?;
        if wanted.insert(partition.clone(), offset).is_some() {
            return Err(format!(
                "Offset json file contains duplicate topic partitions: {}-{}",
                partition.0, partition.1
            ));
        }
    }
    Ok(wanted)
}
