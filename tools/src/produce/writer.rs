//! The producer's writer: it batches records by partition, sends them to the leaders, and retries when that may help.

use std::{collections::BTreeMap, time::Duration};

use client::{Client, Error, Refusal, leaderless, refused, topic_name};
use kafka_protocol::{
    messages::{
        InitProducerIdRequest, MetadataRequest, ProduceRequest,
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
};
use network::clock;
use protocol::{
    batch::{Builder, sequence_after},
    error::ErrorCode,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Sending, lines::Record, partitioner};
use crate::{Failure, console::Console};

/// The newest Produce that names topics; later ones know them by id only.
const PRODUCE: i16 = 12;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Kafka's `retry.backoff.max.ms`.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acks {
    None,
    Leader,
    All,
}

impl Acks {
    fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// The idempotent producer's identity, by which brokers drop duplicates.
#[derive(Debug, Clone, Copy)]
struct Producer {
    id: i64,
    epoch: i16,
}

#[derive(Debug)]
pub(super) struct Writer {
    client: Client,
    topic: String,
    sending: Sending,
    producer: Option<Producer>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<i32, i32>,
    /// Each partition's leader, or -1. Empty until the topic's metadata has been fetched.
    leaders: BTreeMap<i32, i32>,
    /// When the leaders were last looked up.
    looked_up_at: Instant,
    gathered: BTreeMap<i32, Vec<(Record, i64)>>,
    bytes: BTreeMap<i32, usize>,
    /// The partition that records without a key go to until a batch is full.
    sticky: i32,
    due: Option<Instant>,
    lost: u64,
}

impl Writer {
    pub(super) fn new(client: Client, topic: String, sending: Sending) -> Writer {
        Writer {
            client,
            topic,
            sending,
            producer: None,
            sequences: BTreeMap::new(),
            leaders: BTreeMap::new(),
            looked_up_at: Instant::now(),
            gathered: BTreeMap::new(),
            bytes: BTreeMap::new(),
            // Or many short runs would all write to the first partition.
            sticky: i32::from(Uuid::new_v4().as_fields().1),
            due: None,
            lost: 0,
        }
    }

    /// When the gathered records are due to be sent.
    pub(super) fn due(&self) -> Instant {
        self.due.unwrap_or_else(Instant::now)
    }

    /// Records that were not written.
    pub(super) fn lost(&self) -> u64 {
        self.lost
    }

    /// Adds a record, and sends the gathered records if it fills a batch.
    pub(super) async fn add(
        &mut self,
        record: Record,
        console: &mut Console,
    ) -> Result<(), Failure> {
        if self.leaders.is_empty() {
            self.find_topic().await?;
        }
        let count = i32::try_from(self.leaders.len()).unwrap_or(i32::MAX);
        let partition = match &record.key {
            Some(key) => partitioner::of_key(key, count),
            None => self.sticky_partition(),
        };
        let bytes = self.bytes.entry(partition).or_default();
        *bytes += record.size();
        let is_full = self.sending.batch_bytes <= *bytes;
        self.gathered
            .entry(partition)
            .or_default()
            .push((record, clock::now()));
        self.due
            .get_or_insert_with(|| Instant::now() + self.sending.linger);
        if is_full {
            self.flush(console).await?;
        }
        Ok(())
    }

    /// One of the partitions that have a leader. [`Self::find_topic`] has found one.
    fn sticky_partition(&self) -> i32 {
        let led = self.leaders.iter().filter(|(_, leader)| 0 <= **leader);
        let turn = self.sticky.unsigned_abs() as usize % led.clone().count().max(1);
        led.map(|(index, _)| *index).nth(turn).unwrap_or(0)
    }

    /// Sends all gathered records and waits for the responses.
    pub(super) async fn flush(&mut self, console: &mut Console) -> Result<(), Failure> {
        self.due = None;
        self.bytes.clear();
        for (partition, records) in std::mem::take(&mut self.gathered) {
            let outcome = self.write(partition, &records, console).await;
            let Err(err) = outcome else { continue };
            self.lost += records.len() as u64;
            // The batch may or may not have been written, so the next sequence number is unknown: start as a new producer.
            self.producer = None;
            self.sequences.clear();
            for (record, _) in &records {
                let size = |part: &Option<bytes::Bytes>| match part {
                    Some(part) => format!("{} bytes", part.len()),
                    None => "null".to_owned(),
                };
                console.error(&format!(
                    "Error when sending message to topic {} with key: {}, value: {} with error: {}",
                    self.topic,
                    size(&record.key),
                    size(&record.value),
                    err.with_exception()
                ));
            }
            if !matches!(err, Error::Refused(_)) {
                return Err(err.into());
            }
        }
        let lacks_leader = self.leaders.values().any(|leader| *leader < 0);
        if lacks_leader && RETRY_PAUSE_MAX <= self.looked_up_at.elapsed() {
            // No write fails that would tell when the partition is back. An error shows at the next write.
            let _ = self.find_leaders().await;
        }
        // The next records without a key go to another partition.
        self.sticky = self.sticky.wrapping_add(1) & i32::MAX;
        Ok(())
    }

    /// Waits until the topic exists. The Metadata request makes the cluster create it, if automatic creation is enabled.
    async fn find_topic(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + self.sending.max_block;
        loop {
            match self.find_leaders().await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(refusal)) if !refusal.code.is_retriable() => {
                    return Err(Failure::Refused(format!("{}: {refusal}", self.topic)));
                }
                Err(err) if !err.is_away() || deadline < Instant::now() + RETRY_PAUSE => {
                    return Err(err.into());
                }
                Ok(Err(_)) if deadline < Instant::now() + RETRY_PAUSE => {
                    return Err(Failure::Refused(format!(
                        "Topic {} not present in metadata after {} ms. Does it exist, or may it be created on demand \
                         (auto.create.topics.enable)?",
                        self.topic,
                        self.sending.max_block.as_millis()
                    )));
                }
                Ok(Err(_)) | Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Looks up the leaders of the topic's partitions. The inner error says why there are none.
    async fn find_leaders(&mut self) -> Result<Result<(), Refusal>, Error> {
        self.looked_up_at = Instant::now();
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&self.topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        let response = self.client.any(12, &request).await?;
        let Some(topic) = response.topics.first() else {
            return Ok(Err(leaderless()));
        };
        if let Err(refusal) = refused(topic.error_code, None) {
            return Ok(Err(refusal));
        }
        if topic.partitions.iter().all(|p| p.leader_id.0 < 0) {
            return Ok(Err(leaderless()));
        }
        let leaders = topic
            .partitions
            .iter()
            .map(|p| (p.partition_index, p.leader_id.0));
        self.leaders = leaders.collect();
        Ok(Ok(()))
    }

    /// Writes records to a partition, and retries while that may help. A broker detects duplicates by the sequence number, so
    /// with one a retry never writes twice.
    async fn write(
        &mut self,
        partition: i32,
        records: &[(Record, i64)],
        console: &mut Console,
    ) -> Result<(), Error> {
        let until = Instant::now() + self.sending.delivery_timeout;
        let mut retries = 0;
        let mut told = false;
        loop {
            self.client.begin_operation();
            let Err(err) = self.attempt(partition, records).await else {
                return Ok(());
            };
            let (may_pass, counts) = match &err {
                // The leader has moved or is being elected: nothing has been written, and there will be a leader soon.
                Error::Refused(refusal) => (refusal.code.is_retriable(), !is_leaderless(refusal)),
                // Where it says it is, it has never been: that is rather a setting than a restart.
                Error::Advertised { .. } => (true, true),
                err => (err.is_away(), err.may_have_arrived()),
            };
            retries += u32::from(counts);
            let pause = pause_before(retries);
            if !may_pass || self.sending.retries < retries || until < Instant::now() + pause {
                return Err(err);
            }
            if err.is_away() && !told {
                console.error(&format!("Trying again: {err}"));
                told = true;
            }
            tokio::time::sleep(pause).await;
            // After any error the leader may have changed. If the lookup fails, the next attempt reports that.
            let _ = self.find_leaders().await;
        }
    }

    async fn attempt(&mut self, partition: i32, records: &[(Record, i64)]) -> Result<(), Error> {
        if self.sending.idempotent && self.producer.is_none() {
            self.producer = Some(self.init_producer().await?);
        }
        let sequence = self.sequences.get(&partition).copied().unwrap_or(0);
        let request = self.request(partition, sequence, records)?;
        self.send(partition, &request).await?;
        let count = i32::try_from(records.len()).unwrap_or(i32::MAX);
        self.sequences
            .insert(partition, sequence_after(sequence, count));
        Ok(())
    }

    fn request(
        &self,
        partition: i32,
        sequence: i32,
        records: &[(Record, i64)],
    ) -> Result<ProduceRequest, Error> {
        let mut builder = Builder::new().compression(self.sending.compression, None);
        if let Some(producer) = self.producer {
            builder = builder.producer(producer.id, producer.epoch, sequence);
        }
        for (record, time) in records {
            let headers: Vec<(&[u8], Option<&[u8]>)> = record
                .headers
                .iter()
                .map(|(key, value)| (&key[..], value.as_deref()))
                .collect();
            builder.push(
                *time,
                record.key.as_deref(),
                record.value.as_deref(),
                &headers,
            );
        }
        let batch = builder.build().ok_or(Refusal {
            code: ErrorCode::MessageTooLarge,
            message: None,
        })?;
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.bytes().clone()));
        let topic = TopicProduceData::default()
            .with_name(topic_name(&self.topic))
            .with_partition_data(vec![data]);
        Ok(ProduceRequest::default()
            .with_acks(self.sending.acks.code())
            .with_timeout_ms(self.client.timeout_ms())
            .with_topic_data(vec![topic]))
    }

    async fn send(&mut self, partition: i32, request: &ProduceRequest) -> Result<(), Error> {
        let leader = self.leaders.get(&partition).filter(|leader| 0 <= **leader);
        let leader = *leader.ok_or(leaderless())?;
        if self.sending.acks == Acks::None {
            return self.client.send_to(leader, PRODUCE, request).await;
        }
        let response = self.client.at(leader, PRODUCE, request).await?;
        let responses = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses);
        for reply in responses {
            match refused(reply.error_code, reply.error_message.as_ref()) {
                // An earlier attempt wrote the batch, and its response was lost.
                Err(refusal) if refusal.code == ErrorCode::DuplicateSequenceNumber => (),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    async fn init_producer(&mut self) -> Result<Producer, Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        loop {
            let response = self.client.any(4, &request).await?;
            match refused(response.error_code, None::<&StrBytes>) {
                Ok(()) => {
                    return Ok(Producer {
                        id: response.producer_id.0,
                        epoch: response.producer_epoch,
                    });
                }
                Err(refusal) if refusal.code.is_retriable() && self.client.pause().await => (),
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }
}

/// The pause doubles with each retry, as in Kafka's producer (KIP-580). A leader may need that time to learn of a new topic.
fn pause_before(retry: u32) -> Duration {
    let factor = 2_u32.saturating_pow(retry.saturating_sub(1));
    RETRY_PAUSE.saturating_mul(factor).min(RETRY_PAUSE_MAX)
}

/// Does the error only mean that the leader must be looked up?
fn is_leaderless(refusal: &Refusal) -> bool {
    matches!(
        refusal.code,
        ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_last_as_long_as_those_of_kafkas_producer() {
        let pauses = [0, 1, 2, 3, 5, u32::MAX].map(|retry| pause_before(retry).as_millis());
        assert_eq!(pauses, [100, 100, 200, 400, 1000, 1000]);
    }
}
