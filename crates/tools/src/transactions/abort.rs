//! `abort`: appends an abort marker to one partition, bypassing the transaction's coordinator.

use clap::Args;
use client::{AbortMarker, Client, Error, TopicPartition};
use protocol::error::ErrorCode;

use super::{CLIENT_ID, OnePartition, failed_to};
use crate::{ConnectionOptions, ToolConsole, ToolError, ToolResult, partition_name, refuse};

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct AbortOptions {
    #[command(flatten)]
    partition: OnePartition,
    /// The offset at which the transaction starts, as find-hanging prints it
    #[arg(long, value_name = "offset")]
    start_offset: Option<i64>,
    /// In place of --start-offset: the producer's id
    #[arg(long, value_name = "id")]
    producer_id: Option<i64>,
    /// With --producer-id: the producer's epoch
    #[arg(long, value_name = "epoch")]
    producer_epoch: Option<i16>,
    /// With --producer-id: the epoch of the producer's last coordinator
    #[arg(long, value_name = "epoch", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

/// The way in which the command line names the transaction.
enum TransactionSelector {
    StartOffset(i64),
    Producer(AbortMarker),
}

pub(super) async fn run(
    options: AbortOptions,
    connection: &ConnectionOptions,
    console: &mut ToolConsole,
) -> ToolResult {
    let named = options.named().map_err(|why| ToolError::Refused(why.to_owned()))?;
    let partition = (options.partition.topic, options.partition.partition);
    let mut client = connection.open(CLIENT_ID, console).await?;
    let mut abort = match named {
        TransactionSelector::StartOffset(offset) => {
            starting_at(offset, &partition, &mut client).await?
        }
        TransactionSelector::Producer(abort) => abort,
    };
    // A producer that has no marker in the partition has coordinator epoch -1. Epoch 0 fences no coordinator.
    abort.coordinator_epoch = abort.coordinator_epoch.max(0);
    let Err(err) = client.abort_transaction(&partition, abort).await else {
        return Ok(());
    };
    let spec = format!(
        "AbortTransactionSpec(topicPartition={}, producerId={}, producerEpoch={}, coordinatorEpoch={})",
        partition_name(&partition),
        abort.producer_id,
        abort.producer_epoch,
        abort.coordinator_epoch
    );
    let failed = |why| format!("WriteTxnMarkers request with {spec} failed {why}");
    let why = match &err {
        Error::Refused(refusal) if refusal.code == ErrorCode::InvalidProducerEpoch => {
            failed("due an invalid producer epoch")
        }
        Error::Refused(refusal) if refusal.code == ErrorCode::TransactionCoordinatorFenced => {
            failed("since the provided coordinator epoch has been fenced")
        }
        _ => err.to_string(),
    };
    refuse(format!("Failed to abort transaction {spec}: {why}"))
}

impl AbortOptions {
    fn named(&self) -> Result<TransactionSelector, &'static str> {
        if let Some(offset) = self.start_offset {
            return Ok(TransactionSelector::StartOffset(offset));
        }
        Ok(TransactionSelector::Producer(AbortMarker {
            producer_id: self.producer_id.ok_or(
                "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with \
                 --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)",
            )?,
            producer_epoch: (self.producer_epoch).ok_or("Missing required argument --producer-epoch")?,
            coordinator_epoch: (self.coordinator_epoch).ok_or("Missing required argument --coordinator-epoch")?,
        }))
    }
}

/// Returns the marker for the open transaction whose first record is at `offset`.
async fn starting_at(
    offset: i64,
    partition: &TopicPartition,
    client: &mut Client,
) -> ToolResult<AbortMarker> {
    let name = partition_name(partition);
    let partitions = std::slice::from_ref(partition);
    let producers = client.describe_producers(partitions, None).await;
    let what = format!("validate producer state for partition {name}");
    let producers = producers.map_err(failed_to(what))?;
    let mut producers = producers.values().flatten();
    // A producer without an open transaction has start offset -1.
    let open = producers.find(|it| 0 <= offset && it.current_txn_start_offset == offset);
    let abort = open.and_then(|producer| {
        Some(AbortMarker {
            producer_id: producer.producer_id.0,
            producer_epoch: producer.producer_epoch.try_into().ok()?,
            coordinator_epoch: producer.coordinator_epoch,
        })
    });
    abort.ok_or_else(|| {
        ToolError::Refused(format!(
            "Could not find any open transactions starting at offset {offset} on partition {name}"
        ))
    })
}
