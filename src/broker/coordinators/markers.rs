//! Transaction markers, which tell every partition of a transaction how it has ended.
//!
//! - All partitions are written to first and waited for afterwards, so that the slowest one sets the time and not the
//!   sum of all.
//! - A failed write is retried until it succeeds, its topic is gone, or another broker coordinates the transaction. Meanwhile the
//!   producer is told to wait. A marker that is written twice is the same to readers as one.
//! - A partition that another broker leads is written to by that one, if it can be reached. One without a leader waits for
//!   one. (Apache Kafka 4.4.0 counts it as written, and its readers stop there for good: KAFKA-20734.)

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use coordinator::transaction::{
    TransactionCoordinator, WriteMarkers,
    request::{Request, Response},
};
use network::clock;
use protocol::{error::ErrorCode, topic_name};
use replication::partition::{Appended, Error as PartitionError, Partition, marker::Marker};
use tokio::{task::JoinSet, time::Instant};
use tracing::{error, warn};

use super::{remote, runtime::Job};
use crate::{
    broker::{Broker, yield_budget::YieldBudget},
    request::Error,
};

const LOG: &str = "sordini::coordinator::transaction::markers";

/// The backoff before a failed step is retried.
const RETRY: Duration = Duration::from_millis(100);

/// The interval between warnings that markers cannot be written.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Tells the partitions, and then the coordinator that they have been told. Ends when the broker stops.
pub(crate) async fn write(broker: Arc<Broker>, job: Job<TransactionCoordinator>) {
    broker.until_stop(tell_all(&broker, &job)).await;
}

async fn tell_all(broker: &Arc<Broker>, job: &Job<TransactionCoordinator>) {
    let timeout = broker.config().groups.offsets_commit_timeout;
    while !job.committed(timeout).await {
        if !still_coordinates(broker, job) {
            return;
        }
        tokio::time::sleep(RETRY).await;
    }
    if tell_partitions(broker, job).await {
        tell_coordinator(broker, job).await;
    }
    broker.transactions().notify();
}

/// Returns `false` if another coordinator must write the markers.
async fn tell_partitions(broker: &Arc<Broker>, job: &Job<TransactionCoordinator>) -> bool {
    let WriteMarkers {
        producer,
        commit,
        partitions,
        transaction_version,
        transactional_id,
    } = &job.task;
    let marker = Marker {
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
    let mut budget = YieldBudget::default();
    loop {
        let mut written = Vec::with_capacity(left.len());
        let mut failed = Vec::new();
        let (here, by_node) = by_leader(broker, left);
        let mut told = JoinSet::new();
        for (node, partitions) in by_node {
            let broker = Arc::clone(broker);
            told.spawn(async move {
                let codes = remote::write_marker(&broker, node, &marker, &partitions).await;
                (partitions, codes)
            });
        }
        for (topic, index) in here {
            match append(broker, &topic, index, &marker) {
                Ok((partition, appended)) => written.push((topic, index, partition, appended)),
                Err(err) => match fate(broker, &topic, index, &err) {
                    Fate::Done => (),
                    Fate::NotOurs => return false,
                    Fate::Later => failed.push((topic, index, err)),
                },
            }
            budget.step().await;
        }
        let deadline = std::time::Instant::now() + broker.config().groups.offsets_commit_timeout;
        for (topic, index, partition, appended) in written {
            if let Err(err) = partition.committed(&appended, true, deadline).await {
                failed.push((topic, index, err.into()));
            }
        }
        while let Some(response) = told.join_next().await {
            let (partitions, codes) = response.expect("sending a marker does not panic");
            for ((topic, index), code) in partitions.into_iter().zip(codes) {
                let Some(err) = Error::of_transaction(code) else {
                    continue;
                };
                match fate(broker, &topic, index, &err) {
                    Fate::Done => (),
                    Fate::NotOurs => return false,
                    Fate::Later => failed.push((topic, index, err)),
                }
            }
        }
        let Some((topic, index, err)) = failed.first() else {
            return true;
        };
        if !still_coordinates(broker, job) {
            return false;
        }
        if warn_at <= Instant::now() {
            warn!(
                target: LOG,
                %transactional_id,
                partition = %format_args!("{topic}-{index}"),
                %err,
                "a transaction has ended, but some of its partitions have no marker yet; trying again"
            );
            warn_at = Instant::now() + WARNING_INTERVAL;
        }
        tokio::time::sleep(RETRY).await;
        left = failed
            .into_iter()
            .map(|(topic, index, _)| (topic, index))
            .collect();
    }
}

type Targets = Vec<(Arc<str>, i32)>;

/// Splits the partitions into local ones and remote ones by leader. A partition without a leader counts as local, where the append
/// reports that there is no leader.
fn by_leader(broker: &Broker, partitions: Targets) -> (Targets, BTreeMap<i32, Targets>) {
    let image = broker.image();
    let mut here = Vec::new();
    let mut by_node: BTreeMap<i32, Targets> = BTreeMap::new();
    for (topic, index) in partitions {
        let leader = image.partition(&topic, index).map(|known| known.leader);
        match leader.filter(|leader| 0 <= *leader && *leader != broker.node_id()) {
            Some(leader) => by_node.entry(leader).or_default().push((topic, index)),
            None => here.push((topic, index)),
        }
    }
    (here, by_node)
}

async fn tell_coordinator(broker: &Broker, job: &Job<TransactionCoordinator>) {
    let index = job.partition.name().index;
    let mut new_id = None;
    loop {
        let request = Request::MarkersWritten {
            transactional_id: Arc::clone(&job.task.transactional_id),
            producer: job.task.producer,
            new_id,
        };
        match broker
            .transactions()
            .runtime()
            .call_partition(index, request)
            .await
        {
            Ok(Response::Done) => return,
            Ok(Response::NeedsId) if new_id.is_none() => match broker.next_producer_id().await {
                Ok(id) => new_id = Some(id),
                Err(_) if !still_coordinates(broker, job) => return,
                Err(_) => tokio::time::sleep(RETRY).await,
            },
            Ok(other) => {
                error!(target: LOG, ?other, "unexpected answer of the transaction coordinator");
                return;
            }
            // Another broker is told of it when it has read that the markers are to be written.
            Err(ErrorCode::NotCoordinator | ErrorCode::InvalidTxnState) => return,
            Err(_) if !still_coordinates(broker, job) => return,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

/// Writes one marker, as the leader of the partition.
pub(crate) fn append(
    broker: &Broker,
    topic: &str,
    index: i32,
    marker: &Marker,
) -> Result<(Arc<Partition>, Appended), Error> {
    // Offsets that groups have committed in the transaction must commit or abort together with its records.
    if topic == topic_name::OFFSETS {
        return broker.groups().end_transaction(index, marker);
    }
    let partition = broker.partition(topic, index)?;
    let appended = partition.append_marker(marker, clock::now())?;
    Ok((partition, appended))
}

/// The consequence of a failure to write a marker.
enum Fate {
    /// No marker is needed: the transaction has ended there, or the partition is gone.
    Done,
    Later,
    /// A later coordinator has been here.
    NotOurs,
}

fn fate(broker: &Broker, topic: &str, index: i32, err: &Error) -> Fate {
    use storage::error::Error as S;
    match err {
        Error::Partition(PartitionError::Storage(S::CoordinatorFenced { .. })) => Fate::NotOurs,
        // Another writer, such as an administrator, has ended the transaction here, and the next one too.
        Error::Partition(PartitionError::Storage(S::InvalidProducerEpoch { .. })) => Fate::Done,
        Error::Transaction(ErrorCode::TransactionCoordinatorFenced, _) => Fate::NotOurs,
        Error::Transaction(ErrorCode::InvalidProducerEpoch, _) => Fate::Done,
        _ if broker.image().partition(topic, index).is_none() => Fate::Done,
        _ => Fate::Later,
    }
}

fn still_coordinates(broker: &Broker, job: &Job<TransactionCoordinator>) -> bool {
    let leadership = job.partition.leadership();
    leadership.leader == broker.node_id() && leadership.leader_epoch == job.leader_epoch
}
