//! DeleteRecords (key 21), v0-v2: advance the log start offset of partitions, so that the records before it can be deleted.
//!
//! - Offset -1 means the high watermark. An offset below the log start offset succeeds and changes nothing. An offset above the high
//!   watermark gets OFFSET_OUT_OF_RANGE.
//! - The new log start offset is on disk before the response is sent. Apache Kafka writes it once a minute, and a broker that is killed
//!   before that has the deleted records again.
//! - A topic that is only compacted keeps the newest record of each key for good: POLICY_VIOLATION. The
//!   coordinators' topics are not for clients to cut, nor is `__remote_log_metadata` while it is [in use](super::common::guards).
//! - A topic that a mirror copies gets INVALID_REQUEST. Its records are deleted when the source has deleted them.
//! - The response is sent when all replicas on live brokers have the new log start offset on disk, or else with REQUEST_TIMED_OUT.
//! - The files go when whole segments are below the new start, at the next round of retention.

use std::{collections::HashMap, sync::Arc, time::Duration};

use config::TopicChange;
use host::request::{Context, Error};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, TopicName,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
};
use network::task;
use replication::partition::{Partition, checkpoint_start_offsets};
use security::acl::Operation;

use super::common::guards;
use crate::broker::Broker;

/// The `low_watermark` of a partition whose deletion has failed.
const NO_WATERMARK: i64 = -1;

/// A partition whose records are deleted here.
struct LocalDeletion {
    partition: Arc<Partition>,
    /// The log start offset that the client has requested, or the one that the log had already.
    start: i64,
}

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let deadline =
        ctx.received_at + Duration::from_millis(u64::try_from(req.timeout_ms).unwrap_or(0));
    let requested = Arc::new(req.topics);
    let guarded = guarded_topics(broker, ctx, &requested, req.timeout_ms).await;
    let deleted = {
        let broker = Arc::clone(broker);
        let ctx = ctx.clone();
        let requested = Arc::clone(&requested);
        task::spawn_blocking(move || delete_all(&broker, &ctx, &requested, &guarded))
    };
    // It only fails when the broker stops: then there is no outcome.
    let deleted = deleted.await.unwrap_or_default();
    let is_alive = |id| {
        let image = broker.image();
        image.brokers.get(&id).is_some_and(|broker| !broker.fenced)
    };
    let mut outcomes = Vec::with_capacity(deleted.len());
    for deleted in deleted {
        outcomes.push(match deleted {
            Ok(LocalDeletion { partition, start }) => {
                let everywhere = partition.wait_for_deletion(start, is_alive, deadline).await;
                everywhere.map_err(Error::Partition)
            }
            Err(err) => Err(err),
        });
    }
    let mut outcomes = outcomes.into_iter();
    let topics = requested.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let outcome = outcomes.next().unwrap_or(Err(Error::ShuttingDown));
            result(requested.partition_index, outcome)
        });
        DeleteRecordsTopicResult::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    DeleteRecordsResponse::default().with_topics(topics.collect())
}

/// Returns whether each internal topic of the request refuses the deletion.
async fn guarded_topics(
    broker: &Broker,
    ctx: &Context,
    topics: &[DeleteRecordsTopic],
    timeout_ms: i32,
) -> HashMap<TopicName, bool> {
    const CHANGE: TopicChange = TopicChange::DeleteRecords;
    let mut guarded = HashMap::new();
    for DeleteRecordsTopic { name, .. } in topics {
        if !broker.fixed_config().topic_allows(name, CHANGE) && !guarded.contains_key(name) {
            // A client without permission causes no read of the topic.
            let is_refused = !ctx.access.sees_topic(name)
                || guards::refusal(broker, ctx, name, CHANGE, timeout_ms).await.is_some();
            guarded.insert(name.clone(), is_refused);
        }
    }
    guarded
}

/// Deletes the records on this broker, in the order of the request. This waits for the disk.
fn delete_all(
    broker: &Broker,
    ctx: &Context,
    topics: &[DeleteRecordsTopic],
    guarded: &HashMap<TopicName, bool>,
) -> Vec<Result<LocalDeletion, Error>> {
    let partitions = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|requested| delete(broker, ctx, &topic.name, requested, guarded))
    });
    let deleted: Vec<Result<LocalDeletion, Error>> = partitions.collect();
    let changed = deleted.iter().flatten();
    let changed: Vec<_> = changed.map(|it| Arc::clone(&it.partition)).collect();
    let mut written = checkpoint_start_offsets(&changed).into_iter();
    let outcomes = deleted.into_iter().map(|deleted| {
        let deleted = deleted?;
        match written.next() {
            Some(Ok(())) => Ok(deleted),
            // The failure is in the log, and has taken the directory offline.
            _ => Err(Error::Offline),
        }
    });
    outcomes.collect()
}

fn delete(
    broker: &Broker,
    ctx: &Context,
    topic: &TopicName,
    requested: &DeleteRecordsPartition,
    guarded: &HashMap<TopicName, bool>,
) -> Result<LocalDeletion, Error> {
    let partition =
        broker.partition_for(ctx, Operation::DELETE, topic, requested.partition_index)?;
    if guarded.get(topic) == Some(&true) {
        return Err(Error::InternalTopic);
    }
    if !partition.log().settings().delete {
        return Err(Error::NoDeletePolicy);
    }
    let start = partition.delete_records(requested.offset)?;
    let start = match requested.offset {
        0.. => requested.offset.min(start),
        _ => start,
    };
    Ok(LocalDeletion { partition, start })
}

fn result(index: i32, outcome: Result<i64, Error>) -> DeleteRecordsPartitionResult {
    let result = DeleteRecordsPartitionResult::default().with_partition_index(index);
    match outcome {
        Ok(low_watermark) => result.with_low_watermark(low_watermark),
        Err(err) => result.with_low_watermark(NO_WATERMARK).with_error_code(err.code().code()),
    }
}

impl_response!(DeleteRecordsResponse, quota: throttled, errors: [topics.partitions.error_code]);
