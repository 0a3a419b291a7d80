//! `sordini metadata-quorum`: the equivalent of `kafka-metadata-quorum.sh`.

pub(super) mod voters;

use clap::{Args, Subcommand};
use client::{Client, refused, topic_name};
use kafka_protocol::messages::{
    DescribeQuorumRequest,
    describe_quorum_request::{PartitionData, TopicData},
    describe_quorum_response::{self, Node, ReplicaState},
};
use network::clock;
use protocol::address::host_and_port;
use serde_json::{Value, json};
use storage::properties::encode_uuid;
use uuid::Uuid;

use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined,
    table::{TableCell, cells, known},
    usage,
};

const CLIENT_ID: &str = "sordini-metadata-quorum";

#[derive(Debug, Args)]
pub struct QuorumOptions {
    #[command(flatten)]
    connection: BrokerOrControllerOptions,
    #[command(subcommand)]
    action: QuorumSubcommand,
}

#[derive(Debug, Subcommand)]
enum QuorumSubcommand {
    /// Describe the quorum
    Describe {
        /// Show the leader, the voters and their lag
        #[arg(long)]
        status: bool,
        /// Print a line for each node
        #[arg(long)]
        replication: bool,
        /// Show times as "5 ms ago"
        #[arg(long)]
        human_readable: bool,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Make a running observer a voter. Run this on its machine, with its server.properties as --command-config
    AddController {
        /// Only print what would be done
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a controller from the voters
    RemoveController(voters::RemoveControllerOptions),
}

pub(super) async fn run(options: QuorumOptions, console: &mut ToolConsole) -> ToolResult {
    let connection = &options.connection;
    match options.action {
        QuorumSubcommand::Describe { status, replication, human_readable, json } => {
            json.apply(console);
            describe(connection, status, replication, human_readable, console).await
        }
        QuorumSubcommand::AddController { dry_run } => {
            voters::add(connection, dry_run, console).await
        }
        QuorumSubcommand::RemoveController(removal) => {
            voters::remove(connection, &removal, console).await
        }
    }
}

async fn describe(
    connection: &BrokerOrControllerOptions,
    status: bool,
    replication: bool,
    human_readable: bool,
    console: &mut ToolConsole,
) -> ToolResult {
    if !status && !replication {
        return usage(
            "One of --status or --replication must be specified with describe sub-command",
        );
    }
    let mut client = connection.guessing().open(CLIENT_ID, console).await?;
    let cluster_id = client.cluster_id().await?;
    let (quorum, nodes) = state(&mut client).await?;
    if replication {
        return print_replication(&quorum, human_readable, clock::now(), console);
    }
    let lag = lag(&quorum);
    console.document(&json!({
        "cluster_id": cluster_id.as_deref(),
        "leader_id": known(quorum.leader_id.0),
        "leader_epoch": quorum.leader_epoch,
        "high_watermark": known(quorum.high_watermark),
        "max_follower_lag": lag.0,
        "max_follower_lag_time_ms": known(lag.1),
        "current_voters": Value::from_iter(quorum.current_voters.iter().map(|it| voter_json(it, &nodes))),
        "current_observers": Value::from_iter(quorum.observers.iter().map(|it| voter_json(it, &[]))),
    }));
    let list = |replicas: &[ReplicaState], nodes: &[Node]| {
        let texts = replicas.iter().map(|replica| voter_text(replica, nodes));
        format!("[{}]", joined(texts, ", "))
    };
    for (name, value) in [
        ("ClusterId:", cluster_id.map(|id| id.to_string()).unwrap_or_default()),
        ("LeaderId:", quorum.leader_id.0.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.0.to_string()),
        ("MaxFollowerLagTimeMs:", lag.1.to_string()),
        ("CurrentVoters:", list(&quorum.current_voters, &nodes)),
        ("CurrentObservers:", list(&quorum.observers, &[])),
    ] {
        console.line(&format!("{name:<23} {value}"))?;
    }
    Ok(())
}

/// Returns the request for the quorum of the metadata log.
pub(super) fn describe_request() -> DescribeQuorumRequest {
    let partition = PartitionData::default().with_partition_index(0);
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![partition]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

async fn state(
    client: &mut Client,
) -> ToolResult<(describe_quorum_response::PartitionData, Vec<Node>)> {
    let response = client.any(2, &describe_request()).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    let nodes = response.nodes;
    let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let quorum = quorum.ok_or_else(|| {
        ToolError::Refused("the response does not describe __cluster_metadata".to_owned())
    })?;
    refused(quorum.error_code, quorum.error_message.as_ref())?;
    Ok((quorum, nodes))
}

/// Returns how far the slowest voter is behind the leader: in records, and in milliseconds or -1.
fn lag(quorum: &describe_quorum_response::PartitionData) -> (i64, i64) {
    let voters = &quorum.current_voters;
    let leader = voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    let slowest = voters.iter().min_by_key(|voter| voter.log_end_offset);
    let (Some(leader), Some(slowest)) = (leader, slowest) else {
        return (0, -1);
    };
    let records = leader.log_end_offset - slowest.log_end_offset;
    let ms = match (leader.last_caught_up_timestamp, slowest.last_caught_up_timestamp) {
        _ if leader.replica_id == slowest.replica_id => 0,
        (at, then) if 0 <= at && 0 <= then => at - then,
        _ => -1,
    };
    (records, ms)
}

fn voter_json(voter: &ReplicaState, nodes: &[Node]) -> Value {
    json!({"id": voter.replica_id.0, "directory_id": directory_id(voter), "endpoints": endpoints(voter, nodes)})
}

fn voter_text(voter: &ReplicaState, nodes: &[Node]) -> String {
    let mut fields = vec![format!("\"id\": {}", voter.replica_id.0)];
    fields.extend(directory_id(voter).map(|id| format!("\"directoryId\": \"{id}\"")));
    let endpoints = endpoints(voter, nodes);
    if !endpoints.is_empty() {
        fields.push(format!("\"endpoints\": [\"{}\"]", endpoints.join("\", \"")));
    }
    format!("{{{}}}", fields.join(", "))
}

/// Returns the voter's directory id, or `None` for a voter of a static quorum.
fn directory_id(voter: &ReplicaState) -> Option<String> {
    Some(voter.replica_directory_id).filter(|id| *id != Uuid::nil()).map(encode_uuid)
}

fn endpoints(voter: &ReplicaState, nodes: &[Node]) -> Vec<String> {
    let node = nodes.iter().find(|node| node.node_id == voter.replica_id);
    let listeners = node.into_iter().flat_map(|node| &node.listeners);
    listeners.map(|it| endpoint_text(&it.name, &it.host, it.port)).collect()
}

fn endpoint_text(name: &str, host: &str, port: u16) -> String {
    format!("{name}://{}", host_and_port(host, port.into()))
}

fn print_replication(
    quorum: &describe_quorum_response::PartitionData,
    human_readable: bool,
    now: i64,
    console: &mut ToolConsole,
) -> ToolResult {
    let is_leader = |state: &&ReplicaState| state.replica_id == quorum.leader_id;
    let leader = quorum.current_voters.iter().find(is_leader);
    let end = leader.map_or(0, |leader| leader.log_end_offset);
    let followers = quorum.current_voters.iter().filter(|state| !is_leader(state));
    let time = |time: i64| {
        if human_readable && 0 <= time {
            TableCell::new(format!("{} ms ago", now - time), time)
        } else {
            TableCell::unless_negative(time)
        }
    };
    let row = |state: &ReplicaState, status: &str| {
        cells![
            state.replica_id.0,
            TableCell::new(encode_uuid(state.replica_directory_id), directory_id(state)),
            TableCell::unless_negative(state.log_end_offset),
            end - state.log_end_offset,
            time(state.last_fetch_timestamp),
            time(state.last_caught_up_timestamp),
            status,
        ]
    };
    let headings = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    let mut rows = Vec::new();
    rows.extend(leader.map(|state| row(state, "Leader")));
    rows.extend(followers.map(|state| row(state, "Follower")));
    rows.extend(quorum.observers.iter().map(|state| row(state, "Observer")));
    console.tabbed_table(headings, rows)
}
