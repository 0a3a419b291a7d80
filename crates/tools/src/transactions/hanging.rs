//! `find-hanging`: compares the transactions that are open in partitions with those that the coordinators know.
//!
//! A transaction hangs if its last record is older than any transaction may be, and no coordinator lists its partition in a transaction of
//! its producer. A coordinator lists a partition until the marker is written there.

use std::collections::BTreeSet;

use clap::Args;
use client::{Client, Error, TopicPartition, refused};
use kafka_protocol::messages::{ListTransactionsRequest, ProducerId};
use network::clock;

use super::{CLIENT_ID, failed_to};
use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult,
    table::{TableCell, cells},
};

const MINUTE_MS: i64 = 60_000;

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct FindHangingOptions {
    /// Search the replicas on this broker
    #[arg(long, value_name = "broker")]
    broker_id: Option<i32>,
    /// Search this topic
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// With --topic: search this partition
    #[arg(long, value_name = "partition")]
    partition: Option<i32>,
    /// Pass over transactions that were written to within this time; the brokers' transaction.max.timeout.ms
    #[arg(long, value_name = "minutes", default_value_t = 15, value_parser = crate::units::parse_minutes::<u32>)]
    max_transaction_timeout: u32,
    #[command(flatten)]
    pub(super) json: JsonFlag,
}

pub(super) async fn run(
    options: FindHangingOptions,
    connection: &ConnectionOptions,
    console: &mut ToolConsole,
) -> ToolResult {
    options.check().map_err(|why| ToolError::Refused(why.to_owned()))?;
    let mut client = connection.guessing().open(CLIENT_ID, console).await?;
    let partitions = options.partitions(&mut client).await;
    let partitions = partitions.map_err(failed_to(match options.topic {
        Some(_) => "describe 1 topics",
        None => "list topics",
    }))?;
    let producers = client.describe_producers(&partitions, options.broker_id).await;
    let what = format!("describe producers for {} partitions", partitions.len());
    let producers = producers.map_err(failed_to(what))?;

    let now = clock::now();
    let timeout_ms = i64::from(options.max_transaction_timeout) * MINUTE_MS;
    let mut late = Vec::new();
    for (partition, producers) in producers {
        for producer in producers {
            let age_ms = now.saturating_sub(producer.last_timestamp);
            if 0 <= producer.current_txn_start_offset && timeout_ms < age_ms {
                late.push((partition.clone(), producer, age_ms));
            }
        }
    }
    let ids = late.iter().map(|(_, producer, _)| producer.producer_id);
    let known = known_to_coordinators(ids.collect(), &mut client).await?;
    late.retain(|(partition, producer, _)| {
        !known.contains(&(producer.producer_id, partition.clone()))
    });

    let rows = late.into_iter().map(|((topic, index), producer, age_ms)| {
        cells![
            topic,
            index,
            producer.producer_id.0,
            producer.producer_epoch,
            TableCell::unless_negative(producer.coordinator_epoch),
            producer.current_txn_start_offset,
            TableCell::unless_negative(producer.last_timestamp),
            age_ms / MINUTE_MS,
        ]
    });
    let headings = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    console.tabbed_table(headings, rows)
}

impl FindHangingOptions {
    fn check(&self) -> Result<(), &'static str> {
        match (&self.topic, self.broker_id, self.partition) {
            (None, None, _) => Err(
                "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search",
            ),
            (None, _, Some(_)) => Err("The --partition argument requires --topic to be provided"),
            _ => Ok(()),
        }
    }

    /// Returns the partitions to search. Those of internal topics are among them: offsets are committed in transactions too.
    async fn partitions(&self, client: &mut Client) -> Result<Vec<TopicPartition>, Error> {
        if let (Some(topic), Some(index)) = (&self.topic, self.partition) {
            return Ok(vec![(topic.clone(), index)]);
        }
        let named = self.topic.as_deref();
        let metadata = client.metadata(named.as_ref().map(std::slice::from_ref)).await?;
        let mut partitions = Vec::new();
        for topic in metadata.topics {
            refused(topic.error_code, None)?;
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let has_replica = |id: i32| partition.replica_nodes.contains(&id.into());
                if self.broker_id.is_none_or(has_replica) {
                    partitions.push((name.to_string(), partition.partition_index));
                }
            }
        }
        Ok(partitions)
    }
}

/// Returns the partitions in which coordinators will still write a marker for these producers.
async fn known_to_coordinators(
    producers: BTreeSet<ProducerId>,
    client: &mut Client,
) -> ToolResult<BTreeSet<(ProducerId, TopicPartition)>> {
    let mut known = BTreeSet::new();
    if producers.is_empty() {
        // No request is sent, because an empty filter would list all transactions.
        return Ok(known);
    }
    let what = format!("list transactions for {} producers", producers.len());
    let request =
        ListTransactionsRequest::default().with_producer_id_filters(Vec::from_iter(producers));
    client.begin_operation();
    let listed = client.list_transactions(&request).await;
    let listed = listed.map_err(failed_to(what))?;
    let what = format!("describe {} transactions", listed.len());
    for (_, listed) in listed {
        let described = client.describe_transaction(&listed.transactional_id).await;
        let Some((_, state)) = described.map_err(failed_to(&what))? else {
            continue;
        };
        for topic in state.topics {
            let partition = |index: &i32| (listed.producer_id, (topic.topic.to_string(), *index));
            known.extend(topic.partitions.iter().map(partition));
        }
    }
    Ok(known)
}
