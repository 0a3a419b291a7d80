//! `sordini transactions`: the equivalent of `kafka-transactions.sh` (KIP-664).

mod abort;
mod hanging;

use clap::{Args, Subcommand};
use client::{Client, Error, TopicPartition};
use kafka_protocol::messages::ListTransactionsRequest;
use network::clock;
use serde_json::{Value, json};

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, partition_name, refuse,
    table::{TableCell, cells, known},
};

const CLIENT_ID: &str = "sordini-transactions";

#[derive(Debug, Args)]
pub struct TransactionsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[command(subcommand)]
    action: TransactionsSubcommand,
}

#[derive(Debug, Subcommand)]
enum TransactionsSubcommand {
    /// List transactional ids and their states
    List {
        /// Only transactions that have run for longer than this; all if it is negative
        #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = crate::units::parse_ms::<i64>)]
        duration_filter: Option<i64>,
        /// Only transactional ids that match this regular expression
        #[arg(long, value_name = "regex")]
        transactional_id_pattern: Option<String>,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Describe a transactional id as its coordinator knows it
    Describe {
        /// The transactional id
        #[arg(long, value_name = "id")]
        transactional_id: String,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Describe the producers of a partition
    DescribeProducers {
        #[command(flatten)]
        partition: OnePartition,
        /// Query the replica on this broker instead of the leader
        #[arg(long, value_name = "broker")]
        broker_id: Option<i32>,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Find transactions that are open in a partition and that no coordinator will end
    FindHanging(hanging::FindHangingOptions),
    /// Abort a hanging transaction in one partition
    Abort(abort::AbortOptions),
    /// Abort the open transaction of a transactional id in all its partitions, and fence its producer
    #[command(name = "forceTerminateTransaction")]
    ForceTerminateTransaction {
        /// The transactional id
        #[arg(long = "transactionalId", alias = "transactional-id", value_name = "id")]
        transactional_id: String,
    },
}

#[derive(Debug, Args)]
struct OnePartition {
    /// The topic
    #[arg(long, value_name = "topic")]
    topic: String,
    /// The partition's index
    #[arg(long, value_name = "partition")]
    partition: i32,
}

pub(super) async fn run(options: TransactionsOptions, console: &mut ToolConsole) -> ToolResult {
    let TransactionsOptions { connection, action } = options;
    if let TransactionsSubcommand::List { json, .. }
    | TransactionsSubcommand::Describe { json, .. }
    | TransactionsSubcommand::DescribeProducers { json, .. }
    | TransactionsSubcommand::FindHanging(hanging::FindHangingOptions { json, .. }) = &action
    {
        json.apply(console);
    }
    match action {
        TransactionsSubcommand::List { duration_filter, transactional_id_pattern, .. } => {
            let request = ListTransactionsRequest::default()
                .with_duration_filter(duration_filter.unwrap_or(-1).max(-1))
                .with_transactional_id_pattern(transactional_id_pattern.map(Into::into));
            let mut client = connection.guessing().open(CLIENT_ID, console).await?;
            list(&request, &mut client, console).await
        }
        TransactionsSubcommand::Describe { transactional_id, .. } => {
            let mut client = connection.guessing().open(CLIENT_ID, console).await?;
            describe(&transactional_id, &mut client, console).await
        }
        TransactionsSubcommand::DescribeProducers {
            partition: OnePartition { topic, partition },
            broker_id,
            ..
        } => {
            let mut client = connection.guessing().open(CLIENT_ID, console).await?;
            describe_producers((topic, partition), broker_id, &mut client, console).await
        }
        TransactionsSubcommand::FindHanging(options) => {
            hanging::run(options, &connection, console).await
        }
        TransactionsSubcommand::Abort(options) => abort::run(options, &connection, console).await,
        TransactionsSubcommand::ForceTerminateTransaction { transactional_id: id } => {
            let mut client = connection.open(CLIENT_ID, console).await?;
            let fenced = client.fence_producer(&id).await;
            fenced.map_err(failed_to(format!("force terminate transactionalId `{id}`")))
        }
    }
}

async fn list(
    request: &ListTransactionsRequest,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let listed = client.list_transactions(request).await;
    let listed = listed.map_err(failed_to("list transactions"))?;
    let rows = listed.iter().map(|(coordinator, state)| {
        cells![
            state.transactional_id.as_str(),
            *coordinator,
            state.producer_id.0,
            state.transaction_state.as_str()
        ]
    });
    let headings = ["TransactionalId", "Coordinator", "ProducerId", "TransactionState"];
    console.tabbed_table(headings, rows)
}

async fn describe(id: &str, client: &mut Client, console: &mut ToolConsole) -> ToolResult {
    let what = format!("describe transaction state of transactional-id `{id}`");
    let described = client.describe_transaction(id).await;
    let Some((coordinator, state)) = described.map_err(failed_to(&what))? else {
        return refuse(format!(
            "Failed to {what}: DescribeTransactions request for transactionalId `{id}` failed because the ID could not be found"
        ));
    };
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for topic in &state.topics {
        let indexes = topic.partitions.iter();
        partitions.extend(indexes.map(|index| (topic.topic.to_string(), *index)));
    }
    partitions.sort();
    let start_ms = known(state.transaction_start_time_ms);
    let objects =
        partitions.iter().map(|(topic, index)| json!({"topic": topic, "partition": index}));
    let row = cells![
        coordinator,
        id,
        state.producer_id.0,
        state.producer_epoch,
        state.transaction_state.as_str(),
        state.transaction_timeout_ms,
        TableCell::or(start_ms, "None"),
        TableCell::or(start_ms.map(|ms| clock::now().saturating_sub(ms)), "None"),
        TableCell::new(
            partitions.iter().map(partition_name).collect::<Vec<_>>().join(","),
            Value::from_iter(objects)
        ),
    ];
    let headings = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    console.tabbed_table(headings, [row])
}

async fn describe_producers(
    partition: TopicPartition,
    broker: Option<i32>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let replica = broker.map_or("leader".to_owned(), |id| format!("broker {id}"));
    let what =
        format!("describe producers for partition {} on {replica}", partition_name(&partition));
    let producers = client.describe_producers(&[partition], broker).await;
    let producers = producers.map_err(failed_to(what))?;
    let rows = producers.values().flatten().map(|producer| {
        cells![
            producer.producer_id.0,
            producer.producer_epoch,
            TableCell::unless_negative(producer.coordinator_epoch),
            TableCell::unless_negative(producer.last_sequence),
            TableCell::unless_negative(producer.last_timestamp),
            TableCell::or(known(producer.current_txn_start_offset), "None"),
        ]
    });
    let headings = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    console.tabbed_table(headings, rows)
}

/// Puts an error into the sentence of Kafka's tool.
fn failed_to(what: impl std::fmt::Display) -> impl FnOnce(Error) -> ToolError {
    move |err| ToolError::Refused(format!("Failed to {what}: {err}"))
}
