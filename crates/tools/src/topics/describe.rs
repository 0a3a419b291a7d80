//! `--describe`: a line for each topic, below it one for each partition.

use std::collections::BTreeMap;

use client::{Client, Error, refused, topic_name};
use kafka_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest,
    describe_topic_partitions_request::{Cursor, TopicRequest},
    describe_topic_partitions_response::{
        DescribeTopicPartitionsResponsePartition as Partition,
        DescribeTopicPartitionsResponseTopic as Topic,
    },
};

use serde_json::{Value, json};
use storage::properties::{decode_uuid, encode_uuid};

use super::{TopicsOptions, matching_topics};
use crate::{
    ToolConsole, ToolError, ToolResult,
    configs::ConfigResourceType,
    joined,
    reassign_partitions::cluster::{OngoingReassignment, ongoing_reassignments},
    refuse,
    table::known,
};

/// The source of a configuration value that has not been set.
const DEFAULT_CONFIG: i8 = 5;

/// How long a broker looks for a controller before it lists moves from its own metadata. The wait is short, because operators most need a
/// description when there is no controller.
const CONTROLLER_WAIT_MS: i32 = 5000;

/// A topic's configurations that have been set, on the topic or on the brokers.
type TopicConfigs = BTreeMap<String, String>;

/// The reassignments in progress, by partition.
type OngoingReassignments = BTreeMap<(String, i32), OngoingReassignment>;

pub(super) async fn run(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = match &options.topic_id {
        // The zero id counts as no id, as in Kafka's tool.
        Some(id) if id != "AAAAAAAAAAAAAAAAAAAAAA" => by_id(id, options, client).await?,
        _ => matching_topics(options, client).await?,
    };
    if names.is_empty() {
        return match &options.topic {
            Some(topic) if !options.if_exists => {
                refuse(format!("Topic '{topic}' does not exist as expected"))
            }
            _ => Ok(()),
        };
    }
    let topics = describe(&names, options.partition_size_limit_per_response, client).await?;
    let configs = configs(&names, client).await?;
    let moves = match ongoing_reassignments(CONTROLLER_WAIT_MS, client).await {
        // A broker that cannot move partitions does not serve the request.
        Err(Error::Peer(network::peer::Error::Unserved { .. })) => OngoingReassignments::new(),
        moves => moves?,
    };
    let alive: Vec<i32> = client.brokers().await?.into_keys().collect();
    let narrowed = options.under_replicated_partitions
        || options.unavailable_partitions
        || options.under_min_isr_partitions
        || options.at_min_isr_partitions;
    for topic in &topics {
        let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        let (set, min_isr) = configs.get(&name).cloned().unwrap_or_default();
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|it| (it, moves.get(&(name.clone(), it.partition_index))));
        let shown: Vec<_> = partitions
            .filter(|(it, moving)| is_shown(it, options, *moving, min_isr, &alive))
            .collect();
        if (options.topics_with_overrides && set.is_empty()) || (narrowed && shown.is_empty()) {
            continue;
        }
        let factor = replication_factor(topic, &name, &moves);
        if console.is_json() {
            console.item(json!({
                "topic": name,
                "topic_id": encode_uuid(topic.topic_id),
                "partition_count": topic.partitions.len(),
                "replication_factor": factor,
                "configs": set,
                "partitions": Value::from_iter(shown.iter().map(|(it, moving)| partition_json(it, *moving))),
            }));
            continue;
        }
        if !narrowed {
            console.tabbed(&topic_line(topic, &name, factor, &set))?;
        }
        if !options.topics_with_overrides {
            for (partition, moving) in shown {
                console.tabbed(&partition_line(partition, &name, moving))?;
            }
        }
    }
    Ok(())
}

fn is_shown(
    partition: &Partition,
    options: &TopicsOptions,
    moving: Option<&OngoingReassignment>,
    min_isr: usize,
    alive: &[i32],
) -> bool {
    let leader = partition.leader_id.0;
    if options.under_replicated_partitions {
        // Replicas that are being added do not count as missing from the ISR.
        let adding = moving.map_or(0, |it| it.adding.len());
        partition.isr_nodes.len()
            < partition.replica_nodes.len() - adding.min(partition.replica_nodes.len())
    } else if options.unavailable_partitions {
        leader < 0 || !alive.contains(&leader)
    } else if options.under_min_isr_partitions {
        partition.isr_nodes.len() < min_isr
    } else if options.at_min_isr_partitions {
        partition.isr_nodes.len() == min_isr
    } else {
        true
    }
}

fn replication_factor(topic: &Topic, name: &str, moves: &OngoingReassignments) -> usize {
    topic.partitions.first().map_or(0, |partition| {
        let moving = moves.get(&(name.to_owned(), partition.partition_index));
        partition.replica_nodes.len().saturating_sub(moving.map_or(0, |it| it.adding.len()))
    })
}

fn topic_line(topic: &Topic, name: &str, factor: usize, set: &TopicConfigs) -> String {
    let configs = set.iter().map(|(key, value)| format!("{key}={value}"));
    format!(
        "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
        encode_uuid(topic.topic_id),
        topic.partitions.len(),
        joined(configs, ",")
    )
}

fn partition_line(
    partition: &Partition,
    name: &str,
    moving: Option<&OngoingReassignment>,
) -> String {
    let leader = match partition.leader_id.0 {
        -1 => "none".to_owned(),
        leader => leader.to_string(),
    };
    let or_unknown = |brokers: &Option<Vec<BrokerId>>| match brokers {
        Some(brokers) => ids(brokers),
        None => "N/A".to_owned(),
    };
    let mut line = format!(
        "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
        partition.partition_index,
        ids(&partition.replica_nodes),
        ids(&partition.isr_nodes)
    );
    if let Some(moving) = moving {
        line += &format!(
            "\tAdding Replicas: {}\tRemoving Replicas: {}",
            joined(&moving.adding, ","),
            joined(&moving.removing, ",")
        );
    }
    line += &format!(
        "\tElr: {}\tLastKnownElr: {}",
        or_unknown(&partition.eligible_leader_replicas),
        or_unknown(&partition.last_known_elr)
    );
    line
}

fn partition_json(partition: &Partition, moving: Option<&OngoingReassignment>) -> Value {
    let ids = |brokers: &[BrokerId]| Value::from_iter(brokers.iter().map(|broker| broker.0));
    json!({
        "partition": partition.partition_index,
        "leader": known(partition.leader_id.0),
        "replicas": ids(&partition.replica_nodes),
        "isr": ids(&partition.isr_nodes),
        "adding_replicas": moving.map(|it| &it.adding[..]).unwrap_or_default(),
        "removing_replicas": moving.map(|it| &it.removing[..]).unwrap_or_default(),
        "elr": partition.eligible_leader_replicas.as_deref().map(ids),
        "last_known_elr": partition.last_known_elr.as_deref().map(ids),
    })
}

fn ids(brokers: &[BrokerId]) -> String {
    joined(brokers.iter().map(|broker| broker.0), ",")
}

async fn by_id(id: &str, options: &TopicsOptions, client: &mut Client) -> ToolResult<Vec<String>> {
    let wanted = decode_uuid(id).ok_or_else(|| {
        ToolError::Refused(format!(
            "'{id}' is not a topic id: 22 characters of base64 are expected"
        ))
    })?;
    let all = client.metadata(None).await?;
    let found = all.topics.into_iter().find(|topic| topic.topic_id == wanted);
    match found.and_then(|topic| topic.name) {
        Some(name) => Ok(vec![name.to_string()]),
        None if options.if_exists => Ok(Vec::new()),
        None => refuse(format!("TopicId '{id}' does not exist as expected")),
    }
}

/// Returns the topics with their partitions, which may take several responses.
async fn describe(names: &[String], limit: i32, client: &mut Client) -> ToolResult<Vec<Topic>> {
    let mut topics: Vec<Topic> = Vec::new();
    let mut cursor = None;
    loop {
        let from = cursor.as_ref().map(|cursor: &Cursor| cursor.topic_name.to_string());
        let rest = names.iter().filter(|name| from.as_ref().is_none_or(|from| from <= *name));
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(
                rest.map(|name| TopicRequest::default().with_name(topic_name(name))).collect(),
            )
            .with_response_partition_limit(limit)
            .with_cursor(cursor.clone());
        let response = client.any(0, &request).await?;
        for topic in response.topics {
            refused(topic.error_code, None)?;
            match topics.last_mut() {
                Some(last) if last.topic_id == topic.topic_id => {
                    last.partitions.extend(topic.partitions);
                }
                _ => topics.push(topic),
            }
        }
        let next = response.next_cursor.map(|next| {
            Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index)
        });
        // A cursor that does not advance would repeat the request for ever.
        if next.is_none() || next == cursor {
            return Ok(topics);
        }
        cursor = next;
    }
}

/// Returns the configurations that are set for each topic, and its min.insync.replicas.
pub(crate) async fn configs(
    names: &[String],
    client: &mut Client,
) -> ToolResult<BTreeMap<String, (TopicConfigs, usize)>> {
    let request =
        client::describe_configs_request(ConfigResourceType::Topic.resource(), names, None);
    let response = client.any(4, &request).await?;
    let mut topics = BTreeMap::new();
    for result in response.results {
        refused(result.error_code, result.error_message.as_ref())?;
        let mut set = TopicConfigs::new();
        let mut min_isr = 0;
        for config in result.configs {
            let value = config.value.map(|value| value.to_string()).unwrap_or_default();
            if &*config.name == "min.insync.replicas" {
                min_isr = value.parse().unwrap_or(0);
            }
            if config.config_source != DEFAULT_CONFIG {
                set.insert(config.name.to_string(), value);
            }
        }
        topics.insert(result.resource_name.to_string(), (set, min_isr));
    }
    Ok(topics)
}
