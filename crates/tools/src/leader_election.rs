//! `sordini leader-election`: the equivalent of `kafka-leader-election.sh`.

mod dry_run;

use std::path::{Path, PathBuf};

use clap::Args;
use client::{BrokerError, by_topic, refused};
use controller::decisions::recovery::description;
use kafka_protocol::messages::{ElectLeadersRequest, elect_leaders_request::TopicPartitions};
use network::text_file;
use protocol::{error::ErrorCode, extensions::tag};
use serde_json::Value;

use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, json_file, refuse};

#[derive(Debug, Args)]
pub struct LeaderElectionOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// preferred: the first replica; unclean: any replica, where no leader is left
    #[arg(long, value_name = "preferred|unclean")]
    election_type: Option<String>,
    /// The topic
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The partition of the topic
    #[arg(long, value_name = "index")]
    partition: Option<i32>,
    /// {"partitions": [{"topic": "t", "partition": 0}]}
    #[arg(long, value_name = "file")]
    path_to_json_file: Option<PathBuf>,
    /// Elect the leaders of all partitions
    #[arg(long)]
    all_topic_partitions: bool,
    /// Elect nothing. Show what each partition without a leader waits for, and what the election of each replica would give up
    #[arg(long, conflicts_with = "replica")]
    dry_run: bool,
    /// The broker whose replica an unclean election takes, instead of the best one
    #[arg(long, value_name = "broker id")]
    replica: Option<i32>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: LeaderElectionOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let kind = match options.election_type.as_deref().map(str::to_ascii_lowercase).as_deref() {
        None | Some("unclean") if options.dry_run => description::DRY_RUN,
        None => return refuse("Missing required option(s): election-type"),
        Some("preferred") if options.dry_run || options.replica.is_some() => {
            return refuse("--dry-run and --replica are for unclean elections");
        }
        Some("preferred") => 0,
        Some("unclean") if options.replica.is_some() => description::NAMED_REPLICA,
        Some("unclean") => 1,
        Some(other) => {
            return refuse(format!(
                "Cannot parse argument '{other}' of option election-type: preferred or unclean is expected"
            ));
        }
    };
    options.json.apply_to("--dry-run", options.dry_run, console)?;
    let scopes = [
        options.topic.is_some(),
        options.path_to_json_file.is_some(),
        options.all_topic_partitions,
    ];
    let scope_count = scopes.iter().filter(|&&given| given).count();
    if 1 < scope_count || scope_count == 0 && !options.dry_run {
        return refuse(
            "One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file",
        );
    }
    if options.topic.is_some() && options.partition.is_none() && !options.dry_run {
        return refuse("Missing required option(s): partition");
    }
    let partitions = match (&options.topic, &options.path_to_json_file) {
        (Some(topic), _) => Some(vec![(topic.clone(), options.partition.unwrap_or(0))]),
        (_, Some(file)) => Some(read(file)?),
        (None, None) => None,
    };
    let mut client = options.connection.open("sordini-leader-election", console).await?;
    let mut request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(partitions.as_deref().map(grouped))
        .with_timeout_ms(client.timeout_ms());
    if let Some(replica) = options.replica {
        let field = replica.to_be_bytes().to_vec().into();
        request = request.with_unknown_tagged_field(tag::UNCLEAN_ELECTION, field);
    }
    let response = client.any(2, &request).await?;
    if 1 < kind && response.error_code == ErrorCode::InvalidRequest.code() {
        return refuse(
            "The active controller is too old for --dry-run and --replica, or is Apache Kafka's. Nothing has been elected.",
        );
    }
    refused(response.error_code, None)?;
    if options.dry_run {
        let is_whole_topic = options.topic.is_some() && options.partition.is_none();
        return dry_run::print(&response, partitions.filter(|_| !is_whole_topic), console);
    }

    let mut elected = Vec::new();
    let mut unneeded = Vec::new();
    let mut failed = Vec::new();
    for topic in response.replica_election_results {
        for result in topic.partition_result {
            let name = format!("{}-{}", &**topic.topic, result.partition_id);
            match refused(result.error_code, result.error_message.as_ref()) {
                Ok(()) => elected.push(name),
                Err(refusal) if refusal.code == ErrorCode::ElectionNotNeeded => unneeded.push(name),
                Err(refusal) => failed.push((name, refusal)),
            }
        }
    }
    if kind != 0 && elected.iter().any(|it| it.starts_with(tiered::metadata::TOPIC)) {
        console.error("Run `sordini tiered rebuild` now. It writes the lost metadata of remote segments again from the bucket.");
    }
    let kind = if kind == 0 { "PREFERRED" } else { "UNCLEAN" };
    print_results(kind, elected, unneeded, &failed, console)
}

fn print_results(
    kind: &str,
    mut elected: Vec<String>,
    mut unneeded: Vec<String>,
    failed: &[(String, BrokerError)],
    console: &mut ToolConsole,
) -> ToolResult {
    elected.sort_unstable();
    unneeded.sort_unstable();
    if !elected.is_empty() {
        console.line(&format!(
            "Successfully completed leader election ({kind}) for partitions {}",
            elected.join(", ")
        ))?;
    }
    if !unneeded.is_empty() {
        console.line(&format!(
            "Valid replica already elected for partitions {}",
            unneeded.join(", ")
        ))?;
    }
    for (partition, refusal) in failed {
        console.line(&format!(
            "Error completing leader election ({kind}) for partition: {partition}: {}",
            refusal.with_exception()
        ))?;
    }
    match failed.len() {
        0 => Ok(()),
        count => refuse(format!("{count} replica(s) could not be elected")),
    }
}

fn grouped(partitions: &[(String, i32)]) -> Vec<TopicPartitions> {
    let partitions = partitions.iter().map(|(topic, index)| (topic, *index));
    by_topic(partitions, |name, indexes| {
        TopicPartitions::default().with_topic(name).with_partitions(indexes)
    })
}

fn read(file: &Path) -> ToolResult<Vec<(String, i32)>> {
    let wrong = |why: String| ToolError::Refused(format!("{}: {why}", file.display()));
    let text = text_file::read(file).map_err(|err| wrong(err.to_string()))?;
    let json: Value = serde_json::from_str(&text).map_err(|err| wrong(err.to_string()))?;
    let list = json.get("partitions").and_then(Value::as_array);
    let list = list
        .ok_or_else(|| wrong("Replica election data is missing \"partitions\" field".to_owned()))?;
    list.iter()
        .map(|value| {
            json_file::partition(value)
                .ok_or_else(|| wrong(format!("topic and partition are expected, not {value}")))
        })
        .collect()
}
