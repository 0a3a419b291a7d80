//! Transaction markers, which tell every partition of a transaction whether it has committed or aborted.
//!
//! - All markers are written before any is awaited, so the latency is that of the slowest partition, and not the sum.
//! - A failed write is retried until it succeeds, its topic is deleted, or another broker coordinates the transaction. Meanwhile the
//!   producer is told to wait. A duplicate marker has no effect on readers.
//! - The marker of a remote partition is sent to its leader. A partition without a leader waits for one. (Apache Kafka 4.4.0 counts that
//!   marker as written, and the partition's readers are stuck for good: KAFKA-20734.)

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use coordinator::{
    group::GroupCoordinator,
    transaction::{
        TransactionCoordinator, WriteMarkers,
        request::{TxnRequest, TxnResponse},
    },
};
use host::{Host, request::Error};
use network::{clock, run_queue::yield_if_due};
use protocol::{error::ErrorCode, topic_name};
use replication::partition::{
    AppendedBatch, Error as PartitionError, Partition, group_commit::GroupCommit, marker::TxnMarker,
};
use tokio::{task::JoinSet, time::Instant};
use tracing::{error, warn};

use super::{
    remote,
    runtime::{CoordinatorJob, CoordinatorRuntime},
};

/// The backoff before a failed step is retried.
const RETRY: Duration = Duration::from_millis(100);

/// The interval between warnings that markers cannot be written.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

type GroupRuntime = Arc<CoordinatorRuntime<GroupCoordinator>>;

/// Writes the markers of a transaction, and then reports that to its coordinator.
pub(super) async fn complete(groups: &GroupRuntime, job: &CoordinatorJob<TransactionCoordinator>) {
    let host = groups.host();
    let timeout = host.config().groups.offsets_commit_timeout;
    while !job.committed(timeout).await {
        if !still_coordinates(host, job) {
            return;
        }
        tokio::time::sleep(RETRY).await;
    }
    if write_markers(groups, job).await {
        report_to_coordinator(host, job).await;
    }
}

/// Returns `false` if another coordinator must write the markers.
async fn write_markers(
    groups: &GroupRuntime,
    job: &CoordinatorJob<TransactionCoordinator>,
) -> bool {
    let host = groups.host();
    let WriteMarkers { producer, commit, partitions, transaction_version, transactional_id } =
        &job.task;
    let marker = TxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        commit: *commit,
        coordinator_epoch: job.leader_epoch,
        transaction_version: *transaction_version,
    };
    let targets = partitions
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| (Arc::clone(topic), *index)));
    let mut left: Vec<(Arc<str>, i32)> = targets.collect();
    let mut warn_at = Instant::now();
    loop {
        let mut written = Vec::with_capacity(left.len());
        let mut failed = Vec::new();
        let (local, by_node) = by_leader(host, left);
        let mut remote_writes = JoinSet::new();
        for (node, partitions) in by_node {
            let groups = Arc::clone(groups);
            remote_writes.spawn(async move {
                let codes = remote::write_marker(groups.host(), node, &marker, &partitions).await;
                (partitions, codes)
            });
        }
        for (topic, index) in local {
            match append(groups, &topic, index, &marker) {
                Ok((partition, appended)) => written.push((topic, index, partition, appended)),
                Err(err) => match consequence(host, &topic, index, &err) {
                    FailureAction::Done => (),
                    FailureAction::Fenced => return false,
                    FailureAction::Retry => failed.push((topic, index, err)),
                },
            }
            yield_if_due().await;
        }
        let deadline = std::time::Instant::now() + host.config().groups.offsets_commit_timeout;
        GroupCommit::begin(written.iter().map(|(_, _, partition, appended)| (partition, appended)))
            .wait()
            .await;
        for (topic, index, partition, appended) in written {
            if let Err(err) = partition.wait_for_commit(&appended, true, deadline).await {
                failed.push((topic, index, err.into()));
            }
        }
        while let Some(response) = remote_writes.join_next().await {
            let (partitions, codes) = response.expect("sending a marker does not panic");
            for ((topic, index), code) in partitions.into_iter().zip(codes) {
                let Some(err) = Error::of_transaction(code) else {
                    continue;
                };
                match consequence(host, &topic, index, &err) {
                    FailureAction::Done => (),
                    FailureAction::Fenced => return false,
                    FailureAction::Retry => failed.push((topic, index, err)),
                }
            }
        }
        let Some((topic, index, err)) = failed.first() else {
            return true;
        };
        if !still_coordinates(host, job) {
            return false;
        }
        if warn_at <= Instant::now() {
            warn!(
                %transactional_id,
                partition = %format_args!("{topic}-{index}"),
                %err,
                "a transaction has ended, but some of its partitions have no marker yet; trying again"
            );
            warn_at = Instant::now() + WARNING_INTERVAL;
        }
        tokio::time::sleep(RETRY).await;
        left = failed.into_iter().map(|(topic, index, _)| (topic, index)).collect();
    }
}

type MarkerPartitions = Vec<(Arc<str>, i32)>;

/// Splits the partitions into local ones and remote ones by leader. A partition without a leader counts as local, where the append
/// reports that there is no leader.
fn by_leader(
    host: &Host,
    partitions: MarkerPartitions,
) -> (MarkerPartitions, BTreeMap<i32, MarkerPartitions>) {
    let image = host.image();
    let mut local = Vec::new();
    let mut by_node: BTreeMap<i32, MarkerPartitions> = BTreeMap::new();
    for (topic, index) in partitions {
        let leader = image.partition(&topic, index).map(|known| known.leader);
        match leader.filter(|leader| 0 <= *leader && *leader != host.node_id()) {
            Some(leader) => by_node.entry(leader).or_default().push((topic, index)),
            None => local.push((topic, index)),
        }
    }
    (local, by_node)
}

async fn report_to_coordinator(host: &Host, job: &CoordinatorJob<TransactionCoordinator>) {
    let index = job.partition.name().index;
    let mut new_id = None;
    loop {
        let request = TxnRequest::MarkersWritten {
            transactional_id: Arc::clone(&job.task.transactional_id),
            producer: job.task.producer,
            new_id,
        };
        match job.runtime.call_partition(index, request).await {
            Ok(TxnResponse::Done) => return,
            Ok(TxnResponse::NeedsId) if new_id.is_none() => match host.next_producer_id().await {
                Ok(id) => new_id = Some(id),
                Err(_) if !still_coordinates(host, job) => return,
                Err(_) => tokio::time::sleep(RETRY).await,
            },
            Ok(other) => {
                error!(?other, "unexpected response from the transaction coordinator");
                return;
            }
            Err(ErrorCode::InvalidTxnState) => return,
            // The next coordinator finds the `Prepare` record, and starts this task again. The error does not tell whether there is
            // one: a disk that is full or hangs gives NOT_COORDINATOR too.
            Err(_) if !still_coordinates(host, job) => return,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Writes one marker, as the leader of the partition.
pub fn append(
    groups: &GroupRuntime,
    topic: &str,
    index: i32,
    marker: &TxnMarker,
) -> Result<(Arc<Partition>, AppendedBatch), Error> {
    // Offsets that groups have committed in the transaction must commit or abort together with its records.
    if topic == topic_name::OFFSETS {
        return groups.end_transaction(index, marker);
    }
    let partition = groups.host().partition(topic, index)?;
    let appended = partition.append_marker(marker, clock::now())?;
    Ok((partition, appended))
}

/// The next step after a marker could not be written.
enum FailureAction {
    /// No marker is needed: the transaction has ended there, or the partition is gone.
    Done,
    Retry,
    /// A later coordinator has written to the partition.
    Fenced,
}

fn consequence(host: &Host, topic: &str, index: i32, err: &Error) -> FailureAction {
    use storage::error::Error as S;
    match err {
        Error::Partition(PartitionError::Storage(S::CoordinatorFenced { .. })) => {
            FailureAction::Fenced
        }
        // Another writer, such as an administrator, has ended the transaction here, and the next one too.
        Error::Partition(PartitionError::Storage(S::InvalidProducerEpoch { .. })) => {
            FailureAction::Done
        }
        Error::Transaction(ErrorCode::TransactionCoordinatorFenced, _) => FailureAction::Fenced,
        Error::Transaction(ErrorCode::InvalidProducerEpoch, _) => FailureAction::Done,
        _ if host.image().partition(topic, index).is_none() => FailureAction::Done,
        _ => FailureAction::Retry,
    }
}

fn still_coordinates(host: &Host, job: &CoordinatorJob<TransactionCoordinator>) -> bool {
    let leadership = job.partition.leadership();
    leadership.leader == host.node_id() && leadership.leader_epoch == job.leader_epoch
}
