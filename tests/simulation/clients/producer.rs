//! An idempotent producer with `acks=all`, five batches in flight, and unlimited retries.
//!
//! It trusts the broker as librdkafka does: an acknowledgement also covers the earlier batches of its partition, and a batch that is out
//! of order without an earlier failure is fatal.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    ops::Range,
    time::Duration,
};

use bytes::Bytes;
use kafka_protocol::messages::{
    InitProducerIdRequest, ProduceRequest, ProduceResponse, TransactionalId,
    produce_response::PartitionProduceResponse,
};
use network::{
    clock,
    peer::pipeline::{Pipeline, PipelineOptions},
};
use protocol::{batch::BatchBuilder, error::ErrorCode};
use simulator::random;
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    time::{Instant, sleep, sleep_until},
};
use tracing::{debug, info};

use super::{BACKOFF, Client, Pace, connect, is_retriable};
use crate::{
    common::produce_request,
    judge::{RecordId, TransactionId, key_of},
    setup::{CHANGELOG, COMPACTED, PAIR, PLAIN, PURGED, Partition},
};

const IN_FLIGHT_MAX: usize = 5;

/// For each partition. The application's further records are dropped.
const QUEUED_MAX: usize = 8;

/// Clients turn to a new leader almost at once (KIP-951). The backoff then doubles.
const FIRST_BACKOFF: Duration = Duration::from_millis(4);

/// Some batches span several sectors.
const PADDINGS: &[usize] = &[0, 0, 0, 50, 600];

const TWO_DAYS_MS: i64 = 2 * 24 * 3600 * 1000;

pub(super) struct Producer {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) transactional_id: Option<TransactionalId>,
    /// Of Produce.
    pub(super) version: i16,
    timestamp_age_ms: i64,
    queues: BTreeMap<Partition, Queue>,
    connections: BTreeMap<i32, Connection>,
    events: (UnboundedSender<Event>, UnboundedReceiver<Event>),
    /// When the partitions that have failed go on, with new metadata.
    retry_at: Option<Instant>,
    backoff: Duration,
    backoff_max: Duration,
}

/// A broker with its next response, or with `None` when the connection has ended.
type Event = (i32, Option<ProduceResponse>);

#[derive(Default)]
struct Queue {
    next_sequence: i32,
    /// Not acknowledged yet.
    batches: VecDeque<(Range<RecordId>, Bytes)>,
    /// How many of them were sent since the last retry.
    sent: usize,
    in_flight: usize,
    /// Where those are in flight.
    broker: i32,
    has_failed: bool,
}

struct Connection {
    requests: UnboundedSender<ProduceRequest>,
    in_flight: VecDeque<Vec<Partition>>,
}

/// The application starts again after this many bursts of records, so that partitions also meet new producers.
pub(super) async fn run(mut client: Client, mut pace: Pace, bursts: Range<u32>) {
    loop {
        let mut producer = Producer::begin(&mut client).await;
        let bursts = random::within(bursts.clone());
        if let Err((partition, error)) = producer.live(&mut client, &mut pace, bursts).await {
            client.judge.fatal_error(partition, producer.id, error);
        }
    }
}

/// Writes one record without idempotence, and without a retry. Returns its offset.
pub(crate) async fn write_once(client: &mut Client, partition: Partition) -> Option<i64> {
    write_padded(client, partition, 1, PADDINGS).await
}

/// As [`write_once`], with so many records, each padded by one of these sizes.
pub(crate) async fn write_padded(
    client: &mut Client,
    partition: Partition,
    count: usize,
    paddings: &[usize],
) -> Option<i64> {
    let records = client.judge.send(partition, None, None, count);
    let batch = build(BatchBuilder::new(), records.clone(), clock::now(), paddings);
    let offset = produce(client, partition, batch).await;
    offset.inspect(|_| client.judge.acknowledge(records, offset))
}

/// One attempt. Returns the base offset.
pub(crate) async fn produce(
    client: &mut Client,
    partition: Partition,
    batch: Bytes,
) -> Option<i64> {
    let request = produce_request(partition.topic, partition.index, batch);
    let response = client.call(client.leader(partition)?, 11, &request).await?;
    let response = &response.responses[0].partition_responses[0];
    (response.error_code == 0).then_some(response.base_offset)
}

impl Producer {
    /// Without a transactional id.
    pub(super) async fn begin(client: &mut Client) -> Self {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        loop {
            match client.call_any(4, &request).await.filter(|it| it.error_code == 0) {
                Some(response) => {
                    return Self::new(response.producer_id.0, response.producer_epoch);
                }
                None => sleep(5 * BACKOFF).await,
            }
        }
    }

    pub(super) fn new(id: i64, epoch: i16) -> Self {
        Self {
            id,
            epoch,
            transactional_id: None,
            version: 11,
            timestamp_age_ms: if random::chance(10) { TWO_DAYS_MS } else { 0 },
            queues: BTreeMap::new(),
            connections: BTreeMap::new(),
            events: unbounded_channel(),
            retry_at: None,
            backoff: FIRST_BACKOFF,
            backoff_max: random::one_of(&[BACKOFF, 10 * BACKOFF]),
        }
    }

    /// Sequences begin again. Nothing may be in flight.
    pub(super) fn begin_epoch(&mut self, id: i64, epoch: i16) {
        (self.id, self.epoch) = (id, epoch);
        self.queues.clear();
    }

    /// Returns the first record of the new batch, unless the queue is full.
    pub(super) fn append(
        &mut self,
        client: &Client,
        partition: Partition,
        transaction: Option<TransactionId>,
    ) -> Option<RecordId> {
        let queue = self.queues.entry(partition).or_default();
        if queue.batches.len() == QUEUED_MAX {
            return None;
        }
        let count: u8 = random::within(1..4);
        let records = client.judge.send(partition, Some(self.id), transaction, count.into());
        let mut builder = BatchBuilder::new().producer(self.id, self.epoch, queue.next_sequence);
        if transaction.is_some() {
            builder = builder.transactional();
        }
        debug!(%partition, ?records, self.id, self.epoch, queue.next_sequence, "a new batch");
        queue.next_sequence += i32::from(count);
        let batch = build(builder, records.clone(), clock::now() - self.timestamp_age_ms, PADDINGS);
        queue.batches.push_back((records.clone(), batch));
        Some(records.start)
    }

    pub(super) async fn flush(
        &mut self,
        client: &mut Client,
    ) -> Result<(), (Partition, ErrorCode)> {
        while self.queues.values().any(|it| !it.batches.is_empty()) {
            self.step(client, std::future::pending()).await?;
        }
        Ok(())
    }

    async fn live(
        &mut self,
        client: &mut Client,
        pace: &mut Pace,
        bursts: u32,
    ) -> Result<(), (Partition, ErrorCode)> {
        let all = random::shuffled(Partition::of(&[PLAIN, PAIR, COMPACTED, CHANGELOG, PURGED]));
        let partitions = &all[..random::within(1..all.len() + 1)];
        for _ in 0..bursts {
            let mut next = std::pin::pin!(pace.next());
            while !self.step(client, next.as_mut()).await? {}
            let partition = random::one_of(partitions);
            for _ in 0..random::one_of(&[1, 2, 5]) {
                self.append(client, partition, None);
            }
        }
        self.flush(client).await
    }

    /// Sends what it may, and waits for one event. Returns whether that was the end of `other`.
    async fn step(
        &mut self,
        client: &mut Client,
        other: impl Future<Output = ()>,
    ) -> Result<bool, (Partition, ErrorCode)> {
        for &broker in client.brokers {
            while self.send_request(client, broker) {}
        }
        let is_stuck = |(partition, it): (&Partition, &Queue)| {
            it.has_failed || client.leader(*partition).is_none()
        };
        match self.queues.iter().any(is_stuck) {
            true => _ = self.retry_at.get_or_insert(Instant::now() + self.backoff),
            false => self.retry_at = None,
        }
        tokio::select! {
            () = other => return Ok(true),
            Some(event) = self.events.1.recv() => self.receive(client, event)?,
            () = sleep_until(self.retry_at.unwrap_or_else(Instant::now)), if self.retry_at.is_some() => {
                // A real producer does not stop for a broker that is silent.
                let _ = tokio::time::timeout(5 * BACKOFF, client.refresh()).await;
                (self.retry_at, self.backoff) = (None, (2 * self.backoff).min(self.backoff_max));
                for queue in self.queues.values_mut().filter(|it| it.in_flight == 0) {
                    (queue.sent, queue.has_failed) = (0, false);
                }
            }
        }
        Ok(false)
    }

    /// Sends the next batch of each partition that the broker leads. Returns whether there was one.
    fn send_request(&mut self, client: &Client, broker: i32) -> bool {
        if self.connections.get(&broker).is_some_and(|it| it.in_flight.len() == IN_FLIGHT_MAX) {
            return false;
        }
        let mut request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(client.timeout_ms())
            .with_transactional_id(self.transactional_id.clone());
        let mut partitions = Vec::new();
        for (&partition, queue) in &mut self.queues {
            let may_send = !queue.has_failed && (queue.in_flight == 0 || queue.broker == broker);
            if let Some((_, batch)) = queue.batches.get(queue.sent)
                && may_send
                && client.leader(partition) == Some(broker)
            {
                let topic = produce_request(partition.topic, partition.index, batch.clone())
                    .topic_data
                    .remove(0);
                match request.topic_data.last_mut().filter(|it| it.name == topic.name) {
                    Some(same) => same.partition_data.extend(topic.partition_data),
                    None => request.topic_data.push(topic),
                }
                (queue.sent, queue.in_flight, queue.broker) =
                    (queue.sent + 1, queue.in_flight + 1, broker);
                partitions.push(partition);
            }
        }
        if partitions.is_empty() {
            return false;
        }
        let open = || {
            Connection::open(
                broker,
                client.site.address(broker),
                self.version,
                client.timeout,
                self.events.0.clone(),
            )
        };
        let connection = self.connections.entry(broker).or_insert_with(open);
        connection.in_flight.push_back(partitions);
        // If it has ended, that event is on its way.
        let _ = connection.requests.send(request);
        true
    }

    fn receive(
        &mut self,
        client: &Client,
        (broker, response): Event,
    ) -> Result<(), (Partition, ErrorCode)> {
        let Some(response) = response else {
            let ended = self.connections.remove(&broker).unwrap();
            for partition in ended.in_flight.iter().flatten() {
                let queue = self.queues.get_mut(partition).unwrap();
                (queue.in_flight, queue.has_failed) = (0, true);
            }
            return Ok(());
        };
        let connection = self.connections.get_mut(&broker).unwrap();
        for partition in connection.in_flight.pop_front().unwrap() {
            let topics = response.responses.iter().filter(|it| *it.name.0 == *partition.topic);
            let mut responses = topics.flat_map(|it| &it.partition_responses);
            let response =
                responses.find(|it| it.index == partition.index).expect("each partition");
            debug!(%partition, broker, response.error_code, response.base_offset, "a response");
            if response.error_code == 0 {
                self.backoff = FIRST_BACKOFF;
            }
            if let Err(error) = self.queues.get_mut(&partition).unwrap().receive(client, response) {
                info!(%partition, broker, self.id, self.epoch, ?error, ?response.error_message, "a producer gives up");
                return Err((partition, error));
            }
        }
        Ok(())
    }
}

impl Queue {
    fn receive(
        &mut self,
        client: &Client,
        response: &PartitionProduceResponse,
    ) -> Result<(), ErrorCode> {
        let position = self.sent - self.in_flight;
        self.in_flight -= 1;
        match ErrorCode::try_from_code(response.error_code) {
            None | Some(ErrorCode::DuplicateSequenceNumber) => {
                for (at, (records, _)) in self.batches.drain(..=position).enumerate() {
                    let offset = Some(response.base_offset).filter(|it| at == position && 0 <= *it);
                    client.judge.acknowledge(records, offset);
                }
                self.sent -= position + 1;
            }
            Some(ErrorCode::OutOfOrderSequenceNumber) if 0 < position => (),
            Some(error) if is_retriable(error) => self.has_failed = true,
            Some(error) => return Err(error),
        }
        Ok(())
    }
}

impl Connection {
    fn open(
        broker: i32,
        address: SocketAddr,
        newest_version: i16,
        timeout: Duration,
        events: UnboundedSender<Event>,
    ) -> Self {
        let options = PipelineOptions {
            newest_version,
            has_responses: true,
            timeout,
            send_buffer_size: None,
            receive_buffer_size: None,
        };
        let (requests, unsent) = unbounded_channel();
        network::task::spawn(async move {
            Self::serve(broker, address, options, unsent, &events).await;
            // The producer may be gone.
            let _ = events.send((broker, None));
        });
        Self { requests, in_flight: VecDeque::new() }
    }

    async fn serve(
        broker: i32,
        address: SocketAddr,
        options: PipelineOptions,
        mut requests: UnboundedReceiver<ProduceRequest>,
        events: &UnboundedSender<Event>,
    ) -> Option<()> {
        let mut pipeline = Pipeline::new(connect(address, options.timeout).await?, options).ok()?;
        loop {
            tokio::select! {
                request = requests.recv() => pipeline.push(&request?).unwrap(),
                response = pipeline.completion() => events.send((broker, response.ok()?)).ok()?,
            }
        }
    }
}

/// A value is the record's id, padded with spaces.
fn build(
    mut builder: BatchBuilder,
    records: Range<RecordId>,
    timestamp: i64,
    paddings: &[usize],
) -> Bytes {
    for id in records {
        let value = id.to_string() + &" ".repeat(random::one_of(paddings));
        builder.push(
            timestamp,
            Some(key_of(id).to_string().as_bytes()),
            Some(value.as_bytes()),
            &[],
        );
    }
    builder.build().unwrap().bytes().clone()
}
