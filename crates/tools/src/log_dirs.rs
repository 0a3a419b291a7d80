//! `sordini log-dirs`: the equivalent of `kafka-log-dirs.sh`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use client::{Client, Error, TopicPartition, refused, topic_name};
use kafka_protocol::messages::{
    DescribeLogDirsRequest, describe_log_dirs_request::DescribableLogDirTopic,
    describe_log_dirs_response::DescribeLogDirsResult,
};
use serde_json::{Value, json};

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined, refuse, required,
    table::known, words,
};

#[derive(Debug, Args)]
pub struct LogDirsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Describe the log directories
    #[arg(long)]
    describe: bool,
    /// The brokers; all if not given
    #[arg(
        long = "broker-list",
        value_name = "0,1,...",
        default_value = "",
        hide_default_value = true
    )]
    brokers: String,
    /// The topics; all if not given
    #[arg(long, value_name = "topic,...", default_value = "", hide_default_value = true)]
    topic_list: String,
    #[command(flatten)]
    json: JsonFlag,
}

/// The bytes that a partition has on the disks of the running brokers.
#[derive(Debug, Default)]
pub(super) struct PartitionSize {
    /// The size of the largest replica.
    pub(super) largest_bytes: u64,
    pub(super) total_bytes: u64,
}

pub(super) async fn run(options: LogDirsOptions, console: &mut ToolConsole) -> ToolResult {
    required(options.describe.then_some(&()), "describe")?;
    let mut client = options.connection.guessing().open("sordini-log-dirs", console).await?;
    let brokers = selected_brokers(&options.brokers, &mut client).await?;
    options.json.apply(console);
    console.line("Querying brokers for log directories information")?;

    let topics: BTreeSet<&str> = words(&options.topic_list).collect();
    let request = DescribeLogDirsRequest::default().with_topics(if topics.is_empty() {
        None
    } else {
        Some(describable_topics(&topics, &mut client).await?)
    });
    let mut responses = Vec::new();
    for broker in &brokers {
        let response = client.at(*broker, 4, &request).await?;
        refused(response.error_code, None)?;
        response.results.iter().for_each(|dir| console.item(directory_json(*broker, dir)));
        let dirs: Vec<String> = response.results.iter().map(directory).collect();
        responses.push(format!("{{\"broker\":{broker},\"logDirs\":[{}]}}", dirs.join(",")));
    }
    console.line(&format!(
        "Received log directory information from brokers {}",
        joined(brokers, ",")
    ))?;
    console.line(&format!("{{\"brokers\":[{}],\"version\":1}}", responses.join(",")))
}

/// Returns the size of each partition that has a replica on a running broker.
pub(super) async fn partition_sizes(
    client: &mut Client,
) -> Result<BTreeMap<TopicPartition, PartitionSize>, Error> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut sizes: BTreeMap<TopicPartition, PartitionSize> = BTreeMap::new();
    for broker in client.brokers().await?.into_keys() {
        let response = client.at(broker, 4, &request).await?;
        refused(response.error_code, None)?;
        for topic in response.results.iter().flat_map(|dir| &dir.topics) {
            for replica in &topic.partitions {
                let bytes = u64::try_from(replica.partition_size).unwrap_or(0);
                let size =
                    sizes.entry((topic.name.to_string(), replica.partition_index)).or_default();
                size.largest_bytes = size.largest_bytes.max(bytes);
                size.total_bytes = size.total_bytes.saturating_add(bytes);
            }
        }
    }
    Ok(sizes)
}

/// Describes a directory for `--json`. The JSON of Kafka's tool has another style of keys, and joins a topic's name with the partition's
/// index.
fn directory_json(broker: i32, dir: &DescribeLogDirsResult) -> Value {
    let partitions = dir.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            json!({
                "topic": topic.name.as_str(),
                "partition": it.partition_index,
                "size_bytes": it.partition_size,
                "offset_lag": known(it.offset_lag),
                "is_future": it.is_future_key,
            })
        })
    });
    json!({
        "broker": broker,
        "log_dir": &*dir.log_dir,
        "error": refused(dir.error_code, None).err().map(|it| it.with_exception()),
        "total_bytes": known(dir.total_bytes),
        "usable_bytes": known(dir.usable_bytes),
        "partitions": Value::from_iter(partitions),
    })
}

/// Describes a directory in the JSON of Kafka's tool. It is built as text, because a map would not keep Kafka's order of keys.
fn directory(dir: &DescribeLogDirsResult) -> String {
    let mut partitions = Vec::new();
    for topic in &dir.topics {
        for partition in &topic.partitions {
            partitions.push(format!(
                "{{\"partition\":{},\"size\":{},\"offsetLag\":{},\"isFuture\":{}}}",
                json!(format!("{}-{}", &**topic.name, partition.partition_index)),
                partition.partition_size,
                partition.offset_lag,
                partition.is_future_key
            ));
        }
    }
    let error = match refused(dir.error_code, None) {
        Ok(()) => json!(null),
        Err(refusal) => json!(refusal.with_exception()),
    };
    format!(
        "{{\"partitions\":[{}],\"error\":{error},\"logDir\":{}}}",
        partitions.join(","),
        json!(&*dir.log_dir)
    )
}

async fn selected_brokers(list: &str, client: &mut Client) -> ToolResult<Vec<i32>> {
    let there: Vec<i32> = client.brokers().await?.into_keys().collect();
    let mut chosen = Vec::new();
    for word in words(list) {
        chosen.push(word.parse().map_err(|_| {
            ToolError::Refused(format!("'{word}' in --broker-list is not a broker's id"))
        })?);
    }
    let missing: Vec<&i32> = chosen.iter().filter(|id| !there.contains(id)).collect();
    if !missing.is_empty() {
        return refuse(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            joined(missing, ","),
            joined(there, ",")
        ));
    }
    Ok(if chosen.is_empty() { there } else { chosen })
}

/// Returns the topics with all their partitions, because the request must name partitions. A topic that does not exist has none.
async fn describable_topics(
    topics: &BTreeSet<&str>,
    client: &mut Client,
) -> ToolResult<Vec<DescribableLogDirTopic>> {
    let names: Vec<&str> = topics.iter().copied().collect();
    let leaders = client.leaders(&names).await?;
    let topic = |name: &str| {
        DescribableLogDirTopic::default()
            .with_topic(topic_name(name))
            .with_partitions(leaders.indexes(name))
    };
    Ok(names.into_iter().map(topic).collect())
}
