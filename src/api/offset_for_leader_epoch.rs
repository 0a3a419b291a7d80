//! OffsetForLeaderEpoch (key 23), v2-v4: where the records of a leader epoch end.
//!
//! A consumer or a follower that has read up to some offset in an epoch checks whether that part of the log still stands. If the epoch ends
//! before its offset, the log was truncated and written anew.
//!
//! - The response has the newest epoch that is not above the requested one. Its end offset is the start of the next epoch, or the log end
//!   offset. An epoch that this log has not reached gets -1 for both.
//! - `current_leader_epoch` fences clients whose metadata is older or newer than ours.
//! - A follower can request the partition's producer state or its purges with it, which the log's batches do not always tell. A repair
//!   requests both from followers too.
//!
//! Versions: v3 the sender's replica id, v4 flexible.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use host::request::{Context, Error};
use kafka_protocol::messages::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    offset_for_leader_epoch_request::OffsetForLeaderPartition,
    offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
};
use network::task;
use protocol::extensions::tag;
use replication::partition::{Error as PartitionError, LeaderPurge};
use security::acl::Operation;
use storage::log::Log;

use crate::broker::Broker;

/// A follower accepts responses of 256 MiB. It must go on without the state of millions of producers, rather than stall.
const SNAPSHOT_MAX: usize = 128 << 20;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let is_broker = ctx.access.has_cluster(Operation::CLUSTER_ACTION);
    // The epochs are checked afterwards, so a partition without an error has not changed its leader meanwhile.
    let mut fields = BTreeMap::new();
    let mut has_failed = false;
    let wanted = |tag| {
        first_log(broker, &req)
            .filter(|_| is_broker && req.unknown_tagged_fields.contains_key(&tag))
    };
    if let Some(log) = wanted(tag::PURGES) {
        let purges = task::spawn_blocking(move || log.purges().ok()).await;
        let purge = purges.ok().flatten().map(|purges| LeaderPurge {
            leader: broker.node_id(),
            broker_epoch: broker.epoch(),
            purges,
        });
        has_failed = purge.is_none();
        fields.extend(purge.map(|it| (tag::PURGES, it.encode())));
    }
    if let Some(log) = wanted(tag::PRODUCER_STATE) {
        fields.extend(producer_snapshot(log, ctx.now).await.map(|it| (tag::PRODUCER_STATE, it)));
    }
    let topics = req.topics.into_iter().map(|topic| {
        let allowed =
            if is_broker { Ok(()) } else { ctx.access.topic(Operation::DESCRIBE, &topic.topic) };
        let partitions = topic
            .partitions
            .iter()
            .map(|requested| {
                let allowed = allowed.map_err(Error::from);
                let end = match allowed {
                    // A response without the purges would let the follower go on.
                    Ok(()) if has_failed => Err(PartitionError::ShuttingDown.into()),
                    allowed => allowed.and_then(|()| end_of_epoch(broker, &topic.topic, requested)),
                };
                result(requested, end)
            })
            .collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });
    OffsetForLeaderEpochResponse::default()
        .with_topics(topics.collect())
        .with_unknown_tagged_fields(fields)
}

fn first_log(broker: &Broker, req: &OffsetForLeaderEpochRequest) -> Option<Arc<Log>> {
    let topic = req.topics.first()?;
    Some(broker.partition(&topic.topic, topic.partitions.first()?.partition).ok()?.log())
}

/// Loading the producer state may wait for the disk.
async fn producer_snapshot(log: Arc<Log>, now: i64) -> Option<Bytes> {
    let encode = move || log.clone_producer_table(now).map(|it| it.encode());
    let snapshot = task::spawn_blocking(encode).await.ok()?.ok()?;
    (snapshot.len() <= SNAPSHOT_MAX).then(|| snapshot.into())
}

/// Returns the epoch for the response, and its end offset.
fn end_of_epoch(
    broker: &Broker,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<(i32, i64), Error> {
    let partition = broker.partition(topic, requested.partition)?;
    partition.check_epoch(requested.current_leader_epoch)?;
    Ok(partition.log().end_offset_for_epoch(requested.leader_epoch))
}

fn result(
    requested: &OffsetForLeaderPartition,
    outcome: Result<(i32, i64), Error>,
) -> EpochEndOffset {
    let result = EpochEndOffset::default().with_partition(requested.partition);
    match outcome {
        Ok((epoch, end_offset)) => result.with_leader_epoch(epoch).with_end_offset(end_offset),
        Err(err) => result.with_error_code(err.code().code()),
    }
}

impl_response!(OffsetForLeaderEpochResponse, quota: throttled, errors: [topics.partitions.error_code]);
