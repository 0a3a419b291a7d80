//! The response to a Fetch, with its quota usage and its metrics.

use std::sync::atomic::Ordering::Relaxed;

use host::request::{
    Error,
    quotas::{FetchVerdict, Throttling, throttle_time},
};
use protocol::{
    error::ErrorCode,
    fetch::{FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData},
};
use replication::partition::{Error as PartitionError, Partition};
use storage::{error::Error as StorageError, log::LogSlice};
use tracing::error;

use super::{DelayedFetch, FetchOutcome, partition_read::PartitionRead, replication_throttle};
use crate::{
    api::common::leader_hints,
    broker::{Broker, fetch_sessions, fetch_sessions::TopicIdPartition},
};

/// The first version that names the current leader.
const CURRENT_LEADER_VERSION: i16 = 16;

/// The approximate size in bytes of a partition in a response, without its records.
const PARTITION_OVERHEAD: usize = 50;

impl DelayedFetch {
    /// Charges the client's quota, updates the session, and builds the response from the last reads.
    pub(super) fn respond(mut self) -> FetchOutcome {
        let verdict = self.usage.take().map(|usage| usage.charge_fetch(self.size()));
        let throttling = match verdict {
            None => None,
            Some(FetchVerdict::Sent(throttling)) => Some(throttling),
            Some(FetchVerdict::Withheld(throttling)) => return self.throttled_response(throttling),
        };
        self.update_session();
        let mut slices = Vec::new();
        let mut reads = std::mem::take(&mut self.reads);
        let by_topic =
            reads.chunk_by_mut(|read, next| read.entry.key.has_topic_of(&next.entry.key));
        let topics: Vec<_> =
            by_topic.map(|reads| self.topic_response(reads, &mut slices)).collect();
        let response = FetchResponse {
            throttle_time_ms: throttling
                .as_ref()
                .map_or(0, |throttling| throttle_time::in_ms(throttling.throttle_time)),
            session_id: self.plan.session_id,
            node_endpoints: match self.params.follower {
                Some(_) => Vec::new(),
                None => leader_endpoints(&self.broker, &self.listener, &topics),
            },
            responses: topics,
            ..FetchResponse::default()
        };
        FetchOutcome { response, slices, throttling }
    }

    /// The approximate size of the response, for the quota.
    fn size(&self) -> usize {
        self.reads
            .iter()
            .map(PartitionRead::size)
            .filter(|size| 0 < *size)
            .map(|size| size + PARTITION_OVERHEAD)
            .sum()
    }

    /// An empty response for a client that is over its quota. An existing session stays as it was. A new session is dropped, because
    /// clients ignore its id in such a response.
    fn throttled_response(&self, throttling: Throttling) -> FetchOutcome {
        let session_id = if self.plan.incremental {
            self.plan.session_id
        } else {
            self.broker.fetch_sessions.end(&self.plan);
            0
        };
        let response = FetchResponse {
            throttle_time_ms: throttle_time::in_ms(throttling.throttle_time),
            session_id,
            ..FetchResponse::default()
        };
        FetchOutcome { response, slices: Vec::new(), throttling: Some(throttling) }
    }

    /// Records each partition's status in the session, and drops the partitions that an incremental response leaves out.
    fn update_session(&mut self) {
        if let Some(mut recorder) = self.plan.recorder() {
            self.reads
                .retain(|read| recorder.record_status(&read.entry, read.status(&self.params)));
        }
    }

    /// The response for partitions of one topic. `reads` is not empty.
    fn topic_response(
        &self,
        reads: &mut [PartitionRead],
        slices: &mut Vec<LogSlice>,
    ) -> FetchableTopicResponse {
        let sendfile_min_bytes = self.broker.config().sendfile_min_bytes;
        let partitions: Vec<_> = reads
            .iter_mut()
            .map(|read| {
                read.response(sendfile_min_bytes, &self.params, slices)
                    .unwrap_or_else(|err| self.report_failure(read, err))
            })
            .collect();
        self.record_metrics(reads, &partitions);
        let key = &reads[0].entry.key;
        FetchableTopicResponse { topic: key.topic.0.clone(), topic_id: key.topic_id, partitions }
    }

    /// Returns the response for a partition whose read has failed, and logs the failure if it is the broker's.
    fn report_failure(&self, read: &PartitionRead, err: Error) -> PartitionData {
        let key = &read.entry.key;
        let partition = read.partition.as_deref();
        let err = match partition {
            Some(partition) if !self.params.is_repair => err.retriable_if_repairing(partition),
            _ => err,
        };
        if err.is_broker_fault() && !self.params.is_repair {
            log_failure(&self.broker, partition, key, read.entry.position.offset, &err);
        }
        error_response(key.index, &err, self.version, partition)
    }

    /// Adds the responses for partitions of one topic to the metrics. Partitions that were not found do not count.
    fn record_metrics(&self, reads: &[PartitionRead], responses: &[PartitionData]) {
        let mut topic = None;
        let mut requests = 0;
        let mut failures = 0;
        let mut size = 0;
        for (read, data) in reads.iter().zip(responses) {
            let Some(partition) = &read.partition else {
                continue;
            };
            topic = Some(&partition.name().topic);
            requests += 1;
            failures += u64::from(data.error_code != 0);
            size += data.records.size();
            if replication_throttle::applies_to_sender(&self.params) {
                replication_throttle::record_sent(&self.broker, partition, data.records.size());
            }
        }
        let Some(topic) = topic else {
            return;
        };
        let metrics = self.broker.metrics();
        if self.params.follower.is_some() {
            // Bytes for followers count as replication, and not as the bytes out of the topic.
            metrics.replicated(std::mem::take(&mut size));
        }
        metrics.count(topic, |counts| {
            counts.fetch_requests.fetch_add(requests, Relaxed);
            counts.fetch_failures.fetch_add(failures, Relaxed);
            counts.bytes_out.fetch_add(size as u64, Relaxed);
        });
    }
}

impl FetchOutcome {
    /// The response to a request that fails as a whole, because of its session.
    pub(super) fn session_error(refusal: fetch_sessions::SessionError) -> Self {
        let code = match refusal {
            fetch_sessions::SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
            fetch_sessions::SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
            fetch_sessions::SessionError::TopicIds => ErrorCode::FetchSessionTopicIdError,
        };
        let response = FetchResponse { error_code: code.code(), ..FetchResponse::default() };
        Self { response, slices: Vec::new(), throttling: None }
    }
}

fn error_response(
    index: i32,
    err: &Error,
    version: i16,
    partition: Option<&Partition>,
) -> PartitionData {
    let mut data = PartitionData {
        partition_index: index,
        error_code: err.fetch_code(version).code(),
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        ..PartitionData::default()
    };
    if !matches!(err, Error::UnknownTopicOrPartition | Error::UnknownTopicId) {
        // Apache Kafka sends an empty list for an unknown topic or partition, and null with other errors.
        data.aborted_transactions = None;
    }
    let current_leader = match (err, partition) {
        _ if version < CURRENT_LEADER_VERSION => None,
        (
            Error::Partition(
                PartitionError::NotLeader { leader, epoch }
                | PartitionError::NotAReplica { leader, epoch },
            ),
            _,
        ) => Some((*leader, *epoch)),
        (Error::Partition(PartitionError::FencedLeaderEpoch), Some(partition)) => {
            let leadership = partition.leadership();
            Some((leadership.leader, leadership.leader_epoch))
        }
        _ => None,
    };
    if let Some((leader_id, leader_epoch)) = current_leader {
        data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    }
    data
}

fn leader_endpoints(
    broker: &Broker,
    listener: &str,
    topics: &[FetchableTopicResponse],
) -> Vec<NodeEndpoint> {
    let leaders = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|partition| partition.current_leader.leader_id);
    leader_hints::endpoints(broker, listener, leaders, |leader, endpoint| NodeEndpoint {
        node_id: leader.id,
        host: endpoint.host.clone().into(),
        port: endpoint.port.into(),
        rack: leader.rack.clone().map(Into::into),
    })
}

/// Logs a failure on the broker's side. The log is throttled, because the client retries at once.
fn log_failure(
    broker: &Broker,
    partition: Option<&Partition>,
    key: &TopicIdPartition,
    offset: i64,
    err: &Error,
) {
    let name = format!("{}-{}", key.topic.0, key.index);
    if !broker.should_log_fault(&format!("{name}: {err}")) {
        return;
    }
    let damaged = partition.filter(|_| matches!(err.storage(), Some(StorageError::Corrupt { .. })));
    match damaged.map(|partition| partition.log().next_batch(offset)) {
        Some(Ok(next_offset)) => error!(
            partition = name,
            offset,
            next_offset,
            %err,
            "damaged records: consumers that reach offset get CORRUPT_MESSAGE, and can continue at next_offset"
        ),
        _ => {
            error!(partition = name, topic_id = %key.topic_id, offset, %err, "a fetch failed")
        }
    }
}
