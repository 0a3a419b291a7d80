//! A producer for one topic, which batches, pipelines and retries as Kafka's Java producer does.
//!
//! The caller drives it: [`Producer::append`] puts records into batches, [`Producer::advance`] sends those that are due and takes
//! the responses, and [`Producer::outcome`] reports complete batches.

mod accumulator;
mod config;
mod transactions;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kafka_protocol::messages::{
    ProduceRequest, ProduceResponse, TopicName,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use protocol::error::ErrorCode;
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
    time::Instant,
};
use uuid::Uuid;

use self::{
    accumulator::{NO_LEADER, PendingBatch, RecordAccumulator},
    transactions::CoordinatorClient,
};
pub use self::{config::ProducerConfig, transactions::TransactionOutcome};
use crate::{
    BrokerError, Client, Error, LeaderMap, Metric, RETRY_PAUSE, leaderless,
    outage::OutageWarning,
    pipelines::{BrokerPipelines, PipelineEvent, ThrottledRequest},
    refused, topic_name,
    transactions::transactional_id,
};

/// The newest Produce that names topics. Later versions know them only by id.
const PRODUCE: i16 = 12;

/// How often waiting batches are checked against `delivery.timeout.ms`.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

/// How often the leaders are looked up while a partition has none. No failed request would tell when it is back.
const LEADERLESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub struct ProducerRecord<'a> {
    /// The partition, which must be below [`Producer::partition_count`]. Without one, the key chooses it.
    pub partition: Option<usize>,
    /// The time in ms since the epoch.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// A batch that is complete.
#[derive(Debug)]
pub struct BatchOutcome<N> {
    /// The caller's note on the batch's records.
    pub note: N,
    /// The reason why the batch has failed. After a timeout or a broken connection it may have been written all the same.
    pub error: Option<Arc<Error>>,
    /// The broker's errors for single records, by their index in the batch. The other records of the batch have failed too.
    pub record_errors: BTreeMap<usize, String>,
}

/// A producer for one topic. `N` is the caller's note on a batch. It comes back in the batch's [`BatchOutcome`].
pub struct Producer<N> {
    topic: TopicName,
    config: ProducerConfig,
    request_timeout_ms: i32,
    accumulator: RecordAccumulator<N>,
    pipelines: BrokerPipelines<ProduceRequest, Vec<PendingBatch<N>>>,
    /// The client of the transaction coordinator, or `None` if the producer is not idempotent.
    coordinator: Option<CoordinatorClient>,
    addresses: BTreeMap<i32, String>,
    lookups: LeaderLookups,
    outage: OutageWarning,
    /// The origin of the accumulator's time.
    opened_at: Instant,
    expire_at: Instant,
}

/// The producer id and epoch, by which brokers detect duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ProducerIdAndEpoch {
    id: i64,
    epoch: i16,
}

/// A topic's leaders, by partition, and the addresses of all brokers.
struct TopicRoutes {
    nodes: Vec<i32>,
    addresses: BTreeMap<i32, String>,
}

/// A task that looks up the leaders, so that a silent broker does not hold up the partitions of the others.
struct LeaderLookups {
    wanted: Arc<Notify>,
    found: mpsc::Receiver<TopicRoutes>,
    _task: JoinSet<()>,
}

impl<N: Default> Producer<N> {
    /// Waits for the topic, which the cluster may create on demand, and gets a producer id. `max.block.ms` limits the wait for the
    /// topic, and for the coordinator of transactions.
    ///
    /// # Errors
    /// If the topic does not appear, or the cluster refuses the topic or the producer.
    pub async fn open(
        mut client: Client,
        topic: &str,
        config: ProducerConfig,
    ) -> Result<Self, Error> {
        let api_timeout = std::mem::replace(&mut client.settings.api_timeout, config.max_block);
        let leaders = wait_for_topic(&mut client, topic).await?;
        if config.transactional_id.is_none() {
            client.settings.api_timeout = api_timeout;
        }
        let lookups = LeaderLookups::start(client.fork(), topic, &leaders, config.metadata_max_age);
        let request_timeout_ms = client.timeout_ms();
        let template = client.fork();
        let coordinator = if config.is_idempotent {
            Some(CoordinatorClient::init(client, &config).await?)
        } else {
            None
        };
        let adds_partitions = coordinator.as_ref().is_some_and(|it| it.adds_partitions());
        let version = PRODUCE - i16::from(adds_partitions);
        let identity = coordinator.as_ref().map(|it| it.identity);
        // The seed is random, because with a fixed one many short runs would all write to the same partition.
        let (seed, _) = Uuid::new_v4().as_u64_pair();
        Ok(Self {
            topic: topic_name(topic),
            request_timeout_ms,
            accumulator: RecordAccumulator::new(config.clone(), identity, &leaders.nodes, seed),
            pipelines: BrokerPipelines::new(&template, version, config.acks != 0, Duration::ZERO),
            config,
            coordinator,
            addresses: leaders.addresses,
            lookups,
            outage: OutageWarning::default(),
            opened_at: Instant::now(),
            expire_at: Instant::now(),
        })
    }

    /// The number of the topic's partitions, which never shrinks.
    pub fn partition_count(&self) -> usize {
        self.accumulator.partition_count()
    }

    /// Adds a record, and returns the note of its batch. Returns `None` if `buffer.memory` is used up. The caller then advances
    /// the producer and tries again.
    pub fn append(&mut self, record: &ProducerRecord<'_>, now: Instant) -> Option<&mut N> {
        self.accumulator.append(record, now - self.opened_at)
    }

    /// Sends the batches that are due. Then waits until a response arrives or another batch is due, but no longer than `until`.
    ///
    /// A producer without transactions may cancel the call at any time.
    ///
    /// # Errors
    /// If the coordinator refuses to add a partition to the transaction. The errors of batches are in their outcomes.
    pub async fn advance(&mut self, until: Instant) -> Result<(), Error> {
        if let Some(coordinator) = &mut self.coordinator
            && !self.accumulator.new_in_transaction.is_empty()
        {
            let partitions = std::mem::take(&mut self.accumulator.new_in_transaction);
            coordinator.add_partitions(&self.topic, partitions).await?;
        }
        let now = Instant::now();
        let wake_at = self.send(now).map_or(until, |due| due.min(until));
        if wake_at <= now || !self.accumulator.outcomes.is_empty() {
            tokio::task::yield_now().await;
        } else {
            tokio::select! {
                biased;
                event = self.pipelines.event() => self.handle(event),
                Some(leaders) = self.lookups.found.recv() => self.set_leaders(leaders),
                () = tokio::time::sleep_until(wake_at) => (),
            }
        }
        while let Some(event) = self.pipelines.ready_event() {
            self.handle(event);
        }
        if let Ok(leaders) = self.lookups.found.try_recv() {
            self.set_leaders(leaders);
        }
        Ok(())
    }

    /// Returns the outcome of the next batch that is complete.
    pub fn outcome(&mut self) -> Option<BatchOutcome<N>> {
        self.accumulator.outcomes.pop_front()
    }

    /// Makes all batches due, until the producer is empty.
    pub fn flush(&mut self) {
        self.accumulator.flush();
    }

    /// Whether all batches are complete.
    pub fn is_empty(&self) -> bool {
        self.accumulator.is_empty()
    }

    /// Ends the transaction that the records since the last call belong to. There must be such a record, and the producer must
    /// be empty.
    ///
    /// # Errors
    /// If the coordinator refuses, or is not available for `max.block.ms`.
    pub async fn end_transaction(&mut self, ending: TransactionOutcome) -> Result<(), Error> {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.end(ending).await?;
            self.accumulator.end_transaction(coordinator.identity);
        }
        Ok(())
    }

    /// Returns the reason why the producer retries, once for each outage of a broker.
    pub fn warning(&mut self) -> Option<String> {
        self.outage.warning.take()
    }

    /// The metrics of Kafka's group `producer-metrics` that this producer has, sorted.
    pub fn metrics(&self) -> Vec<Metric> {
        let of = &self.accumulator.statistics;
        let latency = &self.pipelines.latency_ms;
        let throttle = &self.pipelines.throttle_time_ms;
        vec![
            ("batch-size-avg", of.batch_size.average()),
            ("batch-size-max", of.batch_size.max()),
            ("buffer-total-bytes", self.config.buffer_memory as f64),
            ("compression-rate-avg", of.compression_rate.average()),
            ("produce-throttle-time-avg", throttle.average()),
            ("produce-throttle-time-max", throttle.max()),
            ("record-error-total", of.failed_records),
            ("record-queue-time-avg", of.queue_time_ms.average()),
            ("record-queue-time-max", of.queue_time_ms.max()),
            ("record-retry-total", of.retried_records),
            ("record-send-total", of.records_per_request.sum),
            ("records-per-request-avg", of.records_per_request.average()),
            ("request-latency-avg", latency.average()),
            ("request-latency-max", latency.max()),
            ("request-total", of.records_per_request.count),
        ]
    }

    /// Sends the batches that are due. Returns the time at which another may be due or expire, or `None` if the producer is empty.
    fn send(&mut self, now: Instant) -> Option<Instant> {
        let elapsed = now - self.opened_at;
        if self.expire_at <= now {
            self.accumulator.expire(elapsed);
            self.expire_at = now + EXPIRY_INTERVAL;
        }
        if self.accumulator.is_empty() {
            return None;
        }
        if self.accumulator.lacks_leader() {
            self.lookups.wanted.notify_one();
        }
        let mut wake_at = self.expire_at;
        for (&node, address) in &self.addresses {
            while self.pipelines.in_flight(node) < self.config.in_flight_max
                && let Some(due) = self.accumulator.due(node, elapsed)
            {
                if elapsed < due {
                    wake_at = wake_at.min(self.opened_at + due);
                    break;
                }
                let batches = self.accumulator.drain(node, elapsed);
                if !batches.is_empty() {
                    let request = self.request(&batches);
                    self.pipelines.send(node, address, request, batches);
                }
            }
        }
        Some(wake_at)
    }

    fn request(&self, batches: &[PendingBatch<N>]) -> ProduceRequest {
        let data = |batch: &PendingBatch<N>| {
            PartitionProduceData::default()
                .with_index(batch.partition())
                .with_records(Some(batch.bytes()))
        };
        let topic = TopicProduceData::default()
            .with_name(self.topic.clone())
            .with_partition_data(batches.iter().map(data).collect());
        let id = self.config.transactional_id.as_deref();
        ProduceRequest::default()
            .with_transactional_id(id.map(transactional_id))
            .with_acks(self.config.acks)
            .with_timeout_ms(self.request_timeout_ms)
            .with_topic_data(vec![topic])
    }

    fn handle(&mut self, event: PipelineEvent<ProduceRequest, Vec<PendingBatch<N>>>) {
        let now = self.opened_at.elapsed();
        match event {
            PipelineEvent::Completed { state: batches, mut response, .. } => {
                for topic in response.iter_mut().flat_map(|it| &mut it.responses) {
                    topic.partition_responses.sort_by_key(|it| it.index);
                }
                for mut batch in batches {
                    let result = result_of(&mut batch, response.as_ref());
                    if result.as_ref().is_err_and(|it| it.code.is_retriable()) {
                        self.lookups.wanted.notify_one();
                    }
                    let result = result.map_err(|refusal| Arc::new(refusal.into()));
                    self.accumulator.complete(batch, result, now);
                }
            }
            PipelineEvent::Failed { states, error, .. } => {
                // The leaders are looked up again, because with `acks=0` a closed connection is the only sign of a new leader.
                self.lookups.wanted.notify_one();
                if !states.is_empty() && error.is_unreachable() {
                    self.outage.note(&error);
                }
                let error = Arc::new(error);
                for batch in states.into_iter().flatten() {
                    let result = Err(Arc::clone(&error));
                    self.accumulator.complete(batch, result, now);
                }
            }
        }
    }

    fn set_leaders(&mut self, leaders: TopicRoutes) {
        self.accumulator.set_leaders(&leaders.nodes);
        self.addresses = leaders.addresses;
    }
}

impl ThrottledRequest for ProduceRequest {
    fn throttle_time_ms(response: &ProduceResponse) -> i32 {
        response.throttle_time_ms
    }
}

impl LeaderLookups {
    fn start(mut client: Client, topic: &str, known: &TopicRoutes, max_age: Duration) -> Self {
        let wanted = Arc::new(Notify::new());
        let (sender, found) = mpsc::channel(1);
        let topic = topic.to_owned();
        let notified = Arc::clone(&wanted);
        let mut is_complete = !known.nodes.contains(&NO_LEADER);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                let interval = if is_complete { max_age } else { max_age.min(LEADERLESS_INTERVAL) };
                let _ = tokio::time::timeout(interval, notified.notified()).await;
                // After a failed lookup the producer keeps its leaders. Its batches report the error if it lasts.
                is_complete = false;
                if let Ok(leaders) = look_up(&mut client, &topic).await {
                    is_complete = !leaders.nodes.contains(&NO_LEADER);
                    let _ = sender.send(leaders).await;
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
        Self { wanted, found, _task: task }
    }
}

/// Finds the result for a batch in a response whose partitions are sorted, and stores the errors of single records in the batch. With
/// `acks=0` there is no response, which counts as success.
fn result_of<N>(
    batch: &mut PendingBatch<N>,
    response: Option<&ProduceResponse>,
) -> Result<(), BrokerError> {
    let Some(response) = response else {
        return Ok(());
    };
    let partition = batch.partition();
    let results = response.responses.first();
    let results = results.map_or(&[][..], |topic| &topic.partition_responses);
    match results.binary_search_by_key(&partition, |it| it.index) {
        Ok(at) => {
            let errors = results[at].record_errors.iter().filter_map(|it| {
                let reason = it.batch_index_error_message.as_ref()?;
                Some((it.batch_index.try_into().ok()?, reason.to_string()))
            });
            batch.record_errors = errors.collect();
            refused(results[at].error_code, results[at].error_message.as_ref())
        }
        Err(_) => Err(BrokerError::new(
            ErrorCode::UnknownServerError,
            format!("The response lacks partition {partition}."),
        )),
    }
}

async fn wait_for_topic(client: &mut Client, topic: &str) -> Result<TopicRoutes, Error> {
    let (code, message) = match client.retry(async |client| look_up(client, topic).await).await {
        Err(Error::Refused(refusal)) if refusal.code.is_retriable() => (
            ErrorCode::RequestTimedOut,
            format!(
                "Topic {topic} not present in metadata after {} ms. Does it exist, or may it be created on demand \
                 (auto.create.topics.enable)?",
                client.settings.api_timeout.as_millis()
            ),
        ),
        Err(Error::Refused(refusal)) => (refusal.code, format!("{topic}: {refusal}")),
        result => return result,
    };
    Err(BrokerError::new(code, message).into())
}

/// Looks up the topic's leaders. Fails unless at least one partition has a leader.
async fn look_up(client: &mut Client, topic: &str) -> Result<TopicRoutes, Error> {
    let leaders = LeaderMap::new(&client.metadata_creating(topic).await?);
    let partitions = &leaders.topic(topic)?.partitions;
    let node = |index: i32| {
        let id = partitions.get(&index).map(|it| it.id);
        id.filter(|id| leaders.address(*id).is_some()).unwrap_or(NO_LEADER)
    };
    let nodes = Vec::from_iter((0..).take(partitions.len()).map(node));
    if nodes.iter().all(|node| *node == NO_LEADER) {
        Err(leaderless().into())
    } else {
        Ok(TopicRoutes { nodes, addresses: client.addresses.clone() })
    }
}
