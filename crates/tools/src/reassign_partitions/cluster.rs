//! The requests that `reassign-partitions` sends to the cluster.

use std::collections::{BTreeMap, BTreeSet};

use client::{BrokerError, Client, Error, TopicPartition, by_topic, refused, topic_name};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId,
    DescribeLogDirsRequest, ListPartitionReassignmentsRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
    describe_log_dirs_request::DescribableLogDirTopic,
};
use protocol::error::ErrorCode;

use super::plan::{self, PartitionMove, PartitionReplica, ReplicaAssignment};
use crate::{
    ToolConsole, ToolResult,
    configs::{self, ConfigResourceType},
    refuse,
};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const DIRECTORIES_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// A reassignment that is in progress.
#[derive(Debug, Clone)]
pub(crate) struct OngoingReassignment {
    pub(crate) replicas: Vec<i32>,
    pub(crate) adding: Vec<i32>,
    pub(crate) removing: Vec<i32>,
}

/// The directory of a replica, and the one that it is moving to.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaLogDirs {
    pub(super) current: String,
    pub(super) future: Option<String>,
}

pub(crate) async fn ongoing_reassignments(
    timeout_ms: i32,
    client: &mut Client,
) -> Result<BTreeMap<TopicPartition, OngoingReassignment>, Error> {
    let request =
        ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(timeout_ms);
    let response = client.any(0, &request).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    let ids = |ids: Vec<BrokerId>| ids.into_iter().map(|id| id.0).collect();
    let topics = response.topics.into_iter().flat_map(|topic| {
        let partitions = topic.partitions.into_iter();
        partitions.map(move |it| {
            let underway = OngoingReassignment {
                replicas: ids(it.replicas),
                adding: ids(it.adding_replicas),
                removing: ids(it.removing_replicas),
            };
            ((topic.name.to_string(), it.partition_index), underway)
        })
    });
    Ok(topics.collect())
}

/// Returns the replicas of all partitions of these topics. Fails if a topic does not exist.
pub(super) async fn replicas(
    topics: &BTreeSet<String>,
    client: &mut Client,
) -> ToolResult<ReplicaAssignment> {
    let (assignment, missing) = describe(topics, client).await?;
    match missing.first() {
        None => Ok(assignment),
        Some(topic) => {
            let message = format!("Topic {topic} not found.");
            let refusal = BrokerError::new(ErrorCode::UnknownTopicOrPartition, message);
            refuse(refusal.with_exception())
        }
    }
}

/// Returns the replicas of all partitions of those topics that exist, and the names of the missing topics. Fails if a topic
/// cannot be described for another reason, such as a missing ACL.
pub(super) async fn describe(
    topics: &BTreeSet<String>,
    client: &mut Client,
) -> ToolResult<(ReplicaAssignment, Vec<String>)> {
    let mut assignment = ReplicaAssignment::new();
    let mut missing = Vec::new();
    if topics.is_empty() {
        return Ok((assignment, missing));
    }
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    for topic in client.metadata(Some(&names)).await?.topics {
        let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
        match refused(topic.error_code, None) {
            Ok(()) => (),
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {
                missing.push(name);
                continue;
            }
            Err(refusal) => {
                let message = format!("Topic {name} cannot be described: {refusal}");
                return refuse(BrokerError::new(refusal.code, message).with_exception());
            }
        }
        for partition in topic.partitions {
            let replicas = partition.replica_nodes.iter().map(|id| id.0).collect();
            assignment.insert((name.clone(), partition.partition_index), replicas);
        }
    }
    Ok((assignment, missing))
}

/// Returns the rack of each of `brokers` that the metadata lists.
pub(super) async fn racks(
    brokers: &BTreeSet<i32>,
    client: &mut Client,
) -> ToolResult<BTreeMap<i32, Option<String>>> {
    let there = client.metadata(Some(&[])).await?.brokers.into_iter();
    let there = there.filter(|broker| brokers.contains(&broker.node_id.0));
    Ok(there.map(|it| (it.node_id.0, it.rack.map(|rack| rack.to_string()))).collect())
}

/// Returns the log directories of the replicas. A replica is left out if its broker is down or does not have it.
pub(super) async fn replica_log_dirs(
    replicas: impl IntoIterator<Item = PartitionReplica>,
    client: &mut Client,
) -> ToolResult<BTreeMap<PartitionReplica, ReplicaLogDirs>> {
    let mut by_broker: BTreeMap<i32, BTreeMap<String, Vec<i32>>> = BTreeMap::new();
    for (topic, index, broker) in replicas {
        let topics = by_broker.entry(broker).or_default();
        topics.entry(topic).or_default().push(index);
    }
    let mut replica_dirs: BTreeMap<PartitionReplica, ReplicaLogDirs> = BTreeMap::new();
    for (broker, topics) in by_broker {
        let topics = topics.into_iter().map(|(topic, indexes)| {
            DescribableLogDirTopic::default()
                .with_topic(topic_name(&topic))
                .with_partitions(indexes)
        });
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics.collect()));
        let mut futures = Vec::new();
        let response = match client.at(broker, 4, &request).await {
            Err(err) if is_down(&err) => continue,
            response => response?,
        };
        for dir in response.results {
            for topic in dir.topics {
                for partition in topic.partitions {
                    let replica = (topic.name.to_string(), partition.partition_index, broker);
                    let path = dir.log_dir.to_string();
                    if partition.is_future_key {
                        futures.push((replica, path));
                        continue;
                    }
                    let dirs = ReplicaLogDirs { current: path, future: None };
                    replica_dirs.insert(replica, dirs);
                }
            }
        }
        for (replica, path) in futures {
            if let Some(dirs) = replica_dirs.get_mut(&replica) {
                dirs.future = Some(path);
            }
        }
    }
    Ok(replica_dirs)
}

/// Starts reassignments, or cancels them where no replicas are given. Returns the partitions that were refused.
pub(super) async fn reassign(
    wanted: BTreeMap<&TopicPartition, Option<&[i32]>>,
    may_change_factor: bool,
    client: &mut Client,
) -> ToolResult<BTreeMap<TopicPartition, BrokerError>> {
    let partitions = wanted.into_iter().map(|((topic, index), replicas)| {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let partition =
            ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas);
        (topic, partition)
    });
    let topics = by_topic(partitions, |name, partitions| {
        ReassignableTopic::default().with_name(name).with_partitions(partitions)
    });
    let request = AlterPartitionReassignmentsRequest::default()
        .with_topics(topics)
        .with_allow_replication_factor_change(may_change_factor)
        .with_timeout_ms(client.timeout_ms());
    let response = client.any(1, &request).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    let mut refusals = BTreeMap::new();
    for topic in response.responses {
        for it in topic.partitions {
            if let Err(refusal) = refused(it.error_code, it.error_message.as_ref()) {
                refusals.insert((topic.name.to_string(), it.partition_index), refusal);
            }
        }
    }
    Ok(refusals)
}

/// Requests that brokers move replicas to these directories. Returns the result for each replica.
pub(super) async fn move_to_directories(
    wanted: &BTreeMap<PartitionReplica, String>,
    client: &mut Client,
) -> ToolResult<Vec<(PartitionReplica, Option<BrokerError>)>> {
    let mut brokers: BTreeMap<i32, Vec<AlterReplicaLogDir>> = BTreeMap::new();
    for ((topic, index, broker), dir) in wanted {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![*index]);
        let dir =
            AlterReplicaLogDir::default().with_path(dir.clone().into()).with_topics(vec![topic]);
        brokers.entry(*broker).or_default().push(dir);
    }
    let mut responses = Vec::new();
    for (broker, dirs) in brokers {
        let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs);
        for topic in client.at(broker, 2, &request).await?.results {
            for it in topic.partitions {
                let replica = (topic.topic_name.to_string(), it.partition_index, broker);
                responses.push((replica, refused(it.error_code, None).err()));
            }
        }
    }
    Ok(responses)
}

/// Limits how fast partitions move between brokers.
pub(super) async fn throttle_moves(
    moves: &BTreeMap<TopicPartition, PartitionMove>,
    rate: i64,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut topics: BTreeMap<&str, Vec<(i32, &PartitionMove)>> = BTreeMap::new();
    for ((topic, index), it) in moves {
        topics.entry(topic).or_default().push((*index, it));
    }
    for (topic, moves) in topics {
        let replicas = |ids: fn(&PartitionMove) -> &BTreeSet<i32>| {
            let moves = moves.iter();
            plan::throttled(moves.flat_map(|(index, it)| ids(it).iter().map(|id| (*index, *id))))
        };
        let changes = [
            (LEADER_REPLICAS, Some(replicas(|it| &it.from))),
            (FOLLOWER_REPLICAS, Some(replicas(|it| &it.to))),
        ];
        alter(ConfigResourceType::Topic, topic, changes, client, console).await?;
    }
    let brokers: BTreeSet<i32> =
        moves.values().flat_map(|it| it.from.union(&it.to).copied()).collect();
    for broker in brokers {
        let rate = Some(rate.to_string());
        let changes = [(LEADER_RATE, rate.clone()), (FOLLOWER_RATE, rate)];
        alter(ConfigResourceType::Broker, &broker.to_string(), changes, client, console).await?;
    }
    Ok(())
}

/// Limits how fast replicas move between the directories of these brokers.
pub(super) async fn throttle_directory_moves(
    brokers: &BTreeSet<i32>,
    rate: i64,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for broker in brokers {
        let changes = [(DIRECTORIES_RATE, Some(rate.to_string()))];
        alter(ConfigResourceType::Broker, &broker.to_string(), changes, client, console).await?;
    }
    Ok(())
}

pub(super) async fn clear_broker_throttles(
    brokers: &BTreeSet<i32>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for broker in brokers {
        let changes = [LEADER_RATE, FOLLOWER_RATE, DIRECTORIES_RATE].map(|name| (name, None));
        alter(ConfigResourceType::Broker, &broker.to_string(), changes, client, console).await?;
    }
    Ok(())
}

pub(super) async fn clear_topic_throttles(
    topics: &BTreeSet<String>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for topic in topics {
        let changes = [LEADER_REPLICAS, FOLLOWER_REPLICAS].map(|name| (name, None));
        alter(ConfigResourceType::Topic, topic, changes, client, console).await?;
    }
    Ok(())
}

/// Sets configs, or deletes those without a value.
async fn alter<const N: usize>(
    kind: ConfigResourceType,
    name: &str,
    changes: [(&str, Option<String>); N],
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let changes = changes.map(|(key, value)| configs::change(key, value));
    let request = configs::alter_request(kind, name, changes.into());
    let response = match name.parse() {
        // A request for a broker's own settings goes to that broker.
        Ok(broker) if kind == ConfigResourceType::Broker => {
            match client.at(broker, 1, &request).await {
                Err(err) if is_down(&err) => {
                    console.error(&format!(
                        "Warning: the throttles of broker {broker} are unchanged: {err}"
                    ));
                    return Ok(());
                }
                response => response?,
            }
        }
        _ => client.any(1, &request).await?,
    };
    for result in &response.responses {
        if let Err(refusal) = refused(result.error_code, result.error_message.as_ref()) {
            return refuse(refusal.with_exception());
        }
    }
    Ok(())
}

/// Whether the error means that the broker is down. That is a common reason to move its partitions, so the command goes on.
fn is_down(err: &Error) -> bool {
    matches!(err, Error::NoBroker(_) | Error::Advertised { .. } | Error::Unreachable { .. })
}
