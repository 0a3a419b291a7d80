//! The ends of this cluster's logs. Before a takeover, their leaders report them to the broker that compares them with the source.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use client::{BrokerError, TopicPartition};
use host::{Host, request::Error};
use network::clock;
use protocol::{batch::Batch, error::ErrorCode};
use replication::partition::{FetchIsolation, Partition};
use serde::{Deserialize, Serialize};

use crate::{Mirrors, nodes};

/// A leader adds no further tail once its response has this many bytes of batches.
const RESPONSE_SIZE_MAX: usize = 4 << 20;

/// A partition accepts this leader epoch in the place of its current one.
const ANY_EPOCH: i32 = -1;

/// The offsets of a log, and its last batch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogTail {
    pub(super) leader_epoch: i32,
    pub(super) start_offset: i64,
    pub(super) last_stable_offset: i64,
    pub(super) end_offset: i64,
    /// The bytes of the last batch, in Base64.
    pub(super) last_batch: Option<String>,
    /// A mirror still copies the partition, so the ends of its open transactions can come from the next source.
    #[serde(default)]
    pub(super) is_mirroring: bool,
}

impl LogTail {
    /// Returns `None` if the leader does not have the batch on its disk.
    pub(super) fn last_batch(&self) -> Option<Batch> {
        Batch::parse(BASE64.decode(self.last_batch.as_ref()?).ok()?.into()).ok()
    }
}

/// Returns the tails of `partitions`, which all have this leader. If they are large, it returns only the first ones, but at least one.
pub(super) async fn query(
    mirrors: &Mirrors,
    leader: i32,
    partitions: &[TopicPartition],
) -> Result<Vec<LogTail>, BrokerError> {
    let tails = if leader == mirrors.host.node_id() {
        read_log_tails(&mirrors.host, partitions).await?
    } else {
        let call = nodes::ReadLogTails { partitions: partitions.to_vec() };
        nodes::call(mirrors, leader, call).await?
    };
    if !(1..=partitions.len()).contains(&tails.len()) {
        let why = format!("Broker {leader} has reported other partitions than those requested.");
        return Err(BrokerError::new(ErrorCode::UnknownServerError, why));
    }
    Ok(tails)
}

/// Serves a [`query`] on the leader.
pub(crate) async fn read_log_tails(
    host: &Host,
    partitions: &[TopicPartition],
) -> Result<Vec<LogTail>, BrokerError> {
    let (mut tails, mut size) = (Vec::new(), 0);
    for (topic, index) in partitions {
        let tail = read_on_disk_thread(host, topic, *index).await.map_err(|err| {
            let why = format!("Partition {topic}-{index} cannot be read here: {err}.");
            BrokerError::new(err.code(), why)
        })?;
        size += tail.last_batch.as_ref().map_or(0, String::len);
        tails.push(tail);
        if RESPONSE_SIZE_MAX <= size {
            break;
        }
    }
    Ok(tails)
}

async fn read_on_disk_thread(host: &Host, topic: &str, index: i32) -> Result<LogTail, Error> {
    let partition = host.partition(topic, index)?;
    let disk = host.disk_reads().disk_of(&partition);
    let reading = host.disk_reads().run(disk, move || read(&partition));
    reading.await.map_err(|_| Error::ShuttingDown)?
}

fn read(partition: &Partition) -> Result<LogTail, Error> {
    let leader_epoch = partition.check_epoch(ANY_EPOCH)?;
    let last_stable_offset =
        partition.readable_end_offset(FetchIsolation::ReadCommitted, clock::now())?;
    let last_batch = partition.last_mirrored_batch()?.map(|it| BASE64.encode(it.bytes()));
    // The end is read last, so that an append in between shows as an end beyond the last stable offset.
    let log = partition.log();
    let (start_offset, end_offset) = (log.start_offset(), log.end_offset());
    let is_mirroring = partition.is_mirroring();
    Ok(LogTail {
        leader_epoch,
        start_offset,
        last_stable_offset,
        end_offset,
        last_batch,
        is_mirroring,
    })
}
