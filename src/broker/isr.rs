//! ISR updates: AlterPartition requests to the controller, for the partitions that this broker leads.
//!
//! A partition signals when it proposes a new ISR. Every half of `replica.lag.time.max.ms` this task looks for followers that lag.
//! One request is in flight at a time, and the next one has all proposals made meanwhile. Refusals are handled as an Apache Kafka
//! leader handles them.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId,
    alter_partition_request::{self, BrokerState, TopicData},
    alter_partition_response,
};
use network::clock;
use parking_lot::Mutex;
use protocol::error::ErrorCode;
use replication::partition::{Partition, leading::IsrProposal};
use tokio::{sync::Notify, time::MissedTickBehavior};
use tracing::{debug, error, info, warn};
use uuid::Uuid;

use super::Broker;

/// The backoff before a failed proposal is sent again.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The most partitions in one AlterPartition request. Further ones wait for the next request. With their replicas, these stay far below the
/// number of elements that a request may have.
const PARTITIONS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct IsrUpdates {
    /// The partitions that propose a new ISR.
    queued: Mutex<QueuedPartitions>,
    has_queued: Notify,
    broker_changes: Notify,
    pub(crate) shrinks: AtomicU64,
    pub(crate) expands: AtomicU64,
    pub(crate) failed_updates: AtomicU64,
}

/// Partitions by topic id and partition index.
type QueuedPartitions = BTreeMap<(Uuid, i32), Arc<Partition>>;

impl IsrUpdates {
    /// Queues the partition's new proposal.
    pub(crate) fn enqueue(&self, partition: &Arc<Partition>) {
        let name = partition.name();
        let mut queued = self.queued.lock();
        queued.insert((name.topic_id, name.index), Arc::clone(partition));
        drop(queued);
        self.has_queued.notify_one();
    }

    /// Starts a check for lagging followers now, and not at the next interval, because a follower may have restarted.
    pub(crate) fn note_broker_change(&self) {
        self.broker_changes.notify_one();
    }

    fn take(&self) -> QueuedPartitions {
        let mut queued = self.queued.lock();
        let taken = std::iter::from_fn(|| queued.pop_first()).take(PARTITIONS_MAX).collect();
        if !queued.is_empty() {
            self.has_queued.notify_one();
        }
        taken
    }
}

/// Sends ISR proposals to the controller, and checks for lagging followers. Runs for as long as it is polled.
pub(crate) async fn run(broker: &Broker) {
    let lag_max = broker.config().replica_lag_time_max;
    let mut lag_checks = tokio::time::interval((lag_max / 2).max(Duration::from_millis(1)));
    lag_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_failed = false;
    loop {
        tokio::select! {
            () = broker.isr_updates.has_queued.notified(), if !has_failed => (),
            () = tokio::time::sleep(RETRY_BACKOFF), if has_failed => (),
            () = broker.isr_updates.broker_changes.notified() => check_follower_lag(broker, lag_max),
            _ = lag_checks.tick() => check_follower_lag(broker, lag_max),
        }
        let sent = send_proposals(broker).await;
        match &sent {
            Err(reason) if !has_failed => {
                warn!("cannot change in-sync replicas, and keeps trying: {reason}");
            }
            Err(reason) => debug!("still cannot change in-sync replicas: {reason}"),
            Ok(()) => (),
        }
        has_failed = sent.is_err();
    }
}

fn check_follower_lag(broker: &Broker, lag_max: Duration) {
    let lag_max_ms = clock::millis(lag_max);
    let now = clock::now();
    for partition in broker.partitions().all() {
        if partition.look_for_laggards(lag_max_ms, now) {
            broker.isr_updates.enqueue(&partition);
        }
    }
}

/// Sends the pending proposals. An error says why some must be sent again.
async fn send_proposals(broker: &Broker) -> Result<(), String> {
    let queued: BTreeMap<(Uuid, i32), (Arc<Partition>, IsrProposal)> = broker
        .isr_updates
        .take()
        .into_iter()
        .filter_map(|(key, partition)| {
            let proposal = partition.proposed_isr()?;
            Some((key, (partition, proposal)))
        })
        .collect();
    if queued.is_empty() {
        return Ok(());
    }
    let mut topics: Vec<TopicData> = Vec::new();
    for ((topic_id, index), (_, proposal)) in &queued {
        let partition = partition_request(*index, proposal);
        match topics.last_mut() {
            Some(topic) if topic.topic_id == *topic_id => topic.partitions.push(partition),
            _ => topics.push(
                TopicData::default().with_topic_id(*topic_id).with_partitions(vec![partition]),
            ),
        }
    }
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(broker.node_id()))
        .with_broker_epoch(broker.epoch())
        .with_topics(topics);
    let response = broker
        .link()
        .call(request)
        .await
        .map_err(|err| err.to_string())
        .and_then(partition_responses);
    let mut responses = match response {
        Ok(responses) => responses,
        Err(reason) => {
            for (partition, _) in queued.values() {
                broker.isr_updates.enqueue(partition);
            }
            return Err(reason);
        }
    };
    let mut outcome = Ok(());
    for (key, (partition, proposal)) in queued {
        let code = match responses.remove(&key) {
            None => Err(None),
            Some(response) if response.error_code == 0 => Ok(response),
            Some(response) => Err(ErrorCode::try_from_code(response.error_code)),
        };
        match code {
            Ok(accepted) => apply_accepted(broker, &partition, &proposal, accepted),
            Err(code) if handle_refusal(broker, &partition, &proposal, code) => (),
            Err(code) => {
                broker.isr_updates.enqueue(&partition);
                outcome =
                    Err(format!("the controller responds with {code:?} for {}", partition.name()));
            }
        }
    }
    outcome
}

type PartitionResponses = BTreeMap<(Uuid, i32), alter_partition_response::PartitionData>;

/// Returns the response for each partition, or an error if the whole request was refused.
fn partition_responses(response: AlterPartitionResponse) -> Result<PartitionResponses, String> {
    if response.error_code != 0 {
        let code = ErrorCode::try_from_code(response.error_code);
        return Err(format!("the controller responds with {code:?}"));
    }
    let topics = response.topics.into_iter().flat_map(|topic| {
        topic
            .partitions
            .into_iter()
            .map(move |partition| ((topic.topic_id, partition.partition_index), partition))
    });
    Ok(topics.collect())
}

fn partition_request(index: i32, proposal: &IsrProposal) -> alter_partition_request::PartitionData {
    let members = proposal.isr.iter().map(|member| {
        BrokerState::default()
            .with_broker_id(BrokerId(member.broker_id))
            .with_broker_epoch(member.broker_epoch)
    });
    // The leader recovery state keeps its default, "recovered". After an unclean election, this broker's log is the only one there is.
    alter_partition_request::PartitionData::default()
        .with_partition_index(index)
        .with_leader_epoch(proposal.leader_epoch)
        .with_partition_epoch(proposal.partition_epoch)
        .with_new_isr_with_epochs(members.collect())
}

/// Counts and logs an ISR change that the controller has accepted, and applies it to the partition.
fn apply_accepted(
    broker: &Broker,
    partition: &Partition,
    proposal: &IsrProposal,
    accepted: alter_partition_response::PartitionData,
) {
    let isr: Vec<i32> = accepted.isr.iter().map(|id| id.0).collect();
    let isr_updates = &broker.isr_updates;
    let (counter, change) = if isr.len() < proposal.isr_before.len() {
        (&isr_updates.shrinks, "shrinks")
    } else {
        (&isr_updates.expands, "expands")
    };
    counter.fetch_add(1, Relaxed);
    info!(
        partition = %partition.name(), from = ?proposal.isr_before, to = ?isr, "the ISR {change}"
    );
    for id in proposal.isr_before.iter().filter(|id| !isr.contains(id)) {
        warn_of_lagging_follower(broker, *id);
    }
    // If another broker leads by now, this one learns that from the metadata.
    if accepted.leader_epoch == proposal.leader_epoch {
        partition.accept_isr(proposal, accepted.partition_epoch, isr, clock::now());
    }
}

/// Warns of a follower that has left the ISR although its broker is alive. It may be unable to reach this broker, which its own log says
/// too.
fn warn_of_lagging_follower(broker: &Broker, id: i32) {
    let address = broker.router().address_of(broker.node_id()).unwrap_or_default();
    if broker.image().is_active(id) && broker.should_log_fault(&format!("{id} lags")) {
        warn!(
            "broker {id} is alive and has not kept up for replica.lag.time.max.ms: can it connect to this broker at {address} \
             (advertised.listeners)? Has its disk room?"
        );
    }
}

/// Handles a refused proposal. Returns `false` if it must be sent again.
fn handle_refusal(
    broker: &Broker,
    partition: &Partition,
    proposal: &IsrProposal,
    code: Option<ErrorCode>,
) -> bool {
    broker.isr_updates.failed_updates.fetch_add(1, Relaxed);
    match code {
        // A follower is fenced or was restarted. It may join when it fetches again.
        Some(ErrorCode::IneligibleReplica) => partition.reject_isr(proposal),
        // The partition has changed. The metadata will say how, and that ends the proposal.
        Some(
            ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::NewLeaderElected,
        ) => (),
        Some(ErrorCode::InvalidRequest) => {
            error!(
                partition = %partition.name(), ?proposal, "the controller refuses an ISR as invalid"
            );
        }
        _ => return false,
    }
    true
}
