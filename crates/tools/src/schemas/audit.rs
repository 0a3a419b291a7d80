//! `sordini schemas --audit`: replays another registry's topic as a broker would, and lists what would break. It only reads.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use client::{
    Client, EARLIEST, LATEST,
    consumer::{Consumer, ConsumerConfig, Subscription},
};
use registry::{
    rest::audit,
    state::{RegistryState, ReplayOutcome},
};
use serde_json::json;

use super::BAD_SCHEMA;
use crate::{
    ConnectionOptions, ToolConsole, ToolError, ToolResult, consume::records_of, refuse, topics,
};

pub(super) async fn run(
    connection: &ConnectionOptions,
    topic: &str,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut settings = connection.settings("sordini-schemas")?;
    let mut config = ConsumerConfig::read(&[], &mut settings)?;
    config.creates_topic = false;
    let timeout = settings.api_timeout;
    let mut client = connection.connect(settings, console).await?;
    let mut findings = faults_of_topic(&mut client, topic).await?;
    let offsets =
        offset(&mut client, topic, EARLIEST).await?..offset(&mut client, topic, LATEST).await?;
    config.start = offsets.start;
    let consumer = Consumer::new(client, Subscription::Partition((topic.to_owned(), 0)), config);
    let state = replay(consumer, offsets, timeout, &mut findings, console).await?;
    findings.extend(audit::findings(&state).iter().map(ToString::to_string));

    let counts = state.counts();
    console.document(&json!({
        "topic": topic,
        "subject_count": counts.subjects,
        "version_count": counts.versions,
        "id_count": counts.ids,
        "findings": findings,
    }));
    let verdict = match findings.len() {
        0 => "Nothing would break.".to_owned(),
        1 => "There is 1 finding.".to_owned(),
        count => format!("There are {count} findings."),
    };
    let summary = format!(
        "The topic {topic} has {} subjects, {} live versions and {} ids. {verdict}",
        counts.subjects, counts.versions, counts.ids
    );
    let printed = findings.iter().chain([&summary]).try_for_each(|it| console.line(it));
    // A closed output must not turn the verdict into success.
    if findings.is_empty() { printed } else { Err(ToolError::Reported(BAD_SCHEMA)) }
}

/// Returns the topic's settings that would make the registry refuse changes, each as a sentence.
async fn faults_of_topic(client: &mut Client, topic: &str) -> ToolResult<Vec<String>> {
    let mut faults = Vec::new();
    let count = client.partitions(topic).await?.len();
    if count != 1 {
        faults.push(format!(
            "The topic {topic} has {count} partitions, and only the first would be read"
        ));
    }
    let configs = topics::configs(&[topic.to_owned()], client).await?;
    let policy = configs.get(topic).and_then(|it| it.0.get("cleanup.policy"));
    if policy.is_none_or(|it| it.contains("delete")) {
        faults.push(format!(
            "The topic {topic} needs cleanup.policy=compact, or changes would be refused"
        ));
    }
    Ok(faults)
}

async fn offset(client: &mut Client, topic: &str, time: i64) -> ToolResult<i64> {
    let wanted = BTreeMap::from([((topic.to_owned(), 0), time)]);
    let listed = client.list_offsets(&wanted).await?.into_values().next();
    Ok(listed.ok_or_else(client::unknown_partition)??.offset)
}

/// Replays the records at `offsets`, and returns the registry's state. Each record that is skipped becomes a finding.
async fn replay(
    mut consumer: Consumer,
    mut offsets: Range<i64>,
    timeout: Duration,
    findings: &mut Vec<String>,
    console: &mut ToolConsole,
) -> ToolResult<RegistryState> {
    consumer.subscribe().await?;
    let mut state = RegistryState::default();
    while !offsets.is_empty() {
        if consumer.is_idle_for(timeout) {
            return refuse(format!("The topic cannot be read beyond offset {}", offsets.start));
        }
        for chunk in consumer.poll().await? {
            for record in records_of(&chunk)? {
                let key = record.key.as_deref();
                let value = record.value.as_deref();
                if let ReplayOutcome::Skipped(reason) =
                    state.replay(record.offset, record.timestamp, key, value)
                {
                    findings.push(format!(
                        "The record at offset {} would be skipped: {reason}",
                        record.offset
                    ));
                }
            }
            offsets.start = chunk.end.offset;
        }
        crate::warn_of_retries(consumer.warning(), console);
    }
    Ok(state)
}
