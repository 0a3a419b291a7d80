//! A client of one partition, which remembers what it has written.
//!
//! All batches have the same size, so that segments begin at known offsets: 0, 6, 12, and so on.

use std::{collections::BTreeSet, fmt::Debug, time::UNIX_EPOCH};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        DeleteRecordsRequest, EndTxnRequest, FetchRequest, InitProducerIdRequest,
        ListOffsetsRequest, ProducerId, TransactionalId,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        fetch_response::PartitionData,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    },
    protocol::Request,
};
use protocol::{batch::BatchBuilder, error::ErrorCode};

use super::{until, until_equal};
use crate::common::{
    fetch_request, produce_request, read_committed,
    roaming::{Bootstrap, Link, Wanted},
    topic_name,
};

/// A batch has two records, and a segment three batches.
pub(super) const BATCH_BYTES: u64 = 279;
pub(super) const SEGMENT_BYTES: u64 = 3 * BATCH_BYTES;
pub(super) const SEGMENT_RECORDS: i64 = 6;

pub(super) const HOUR_MS: i64 = 3_600_000;

/// Timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const LATEST_TIERED: i64 = -5;

/// Isolation levels.
pub(super) const UNCOMMITTED: i8 = 0;
pub(super) const COMMITTED: i8 = 1;

/// An offset, and a value without its padding.
pub(super) type Record = (i64, String);

pub(super) struct Partition {
    pub(super) topic: &'static str,
    pub(super) index: i32,
    /// Those of aborted transactions too.
    pub(super) records: Vec<Record>,
    pub(super) aborted: BTreeSet<i64>,
    pub(super) end: i64,
    /// The base of [`Self::time_of`]: two hours ago, unless a test changes it.
    pub(super) time_zero: i64,
    pub(super) key_of: fn(i64) -> Option<String>,
    bootstrap: Bootstrap,
    leader: Link,
    producer: Option<Producer>,
    /// Makes a record differ from one that was lost at the same offset.
    written_count: u32,
}

#[derive(Clone, Copy)]
struct Producer {
    id: i64,
    epoch: i16,
    sequence: i32,
}

pub(super) struct Transaction {
    name: TransactionalId,
    coordinator: Link,
    producer: Producer,
    offsets: Vec<i64>,
}

impl Partition {
    pub(super) fn new(bootstrap: Bootstrap, topic: &'static str, index: i32) -> Self {
        Self {
            topic,
            index,
            records: Vec::new(),
            aborted: BTreeSet::new(),
            end: 0,
            time_zero: now() - 2 * HOUR_MS,
            key_of: |_| None,
            leader: Link::new(&bootstrap, Wanted::Leader(topic, index)),
            bootstrap,
            producer: None,
            written_count: 0,
        }
    }

    /// A follower serves fetches too, so a connection does not notice a new leader by itself.
    pub(super) fn reconnect(&mut self) {
        self.leader = Link::new(&self.bootstrap, Wanted::Leader(self.topic, self.index));
    }

    /// Sends a request to the leader until it has no error.
    pub(super) fn call<R: Request + Debug>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        self.leader.call(version, request, code)
    }

    pub(super) fn time_of(&self, offset: i64) -> i64 {
        self.time_zero + 10 * offset
    }

    /// Seals this many more segments, and leaves one batch in the active one.
    pub(super) fn write_segments(&mut self, count: i64) {
        let base_offset = (self.end / SEGMENT_RECORDS + count) * SEGMENT_RECORDS;
        self.write_until(base_offset + 2);
    }

    pub(super) fn write_until(&mut self, end: i64) {
        while self.end < end {
            self.write();
        }
    }

    /// Writes one batch as an idempotent producer, and returns it.
    pub(super) fn write(&mut self) -> Bytes {
        let mut producer = self.producer.unwrap_or_else(|| init(&mut self.leader, None));
        let batch = self.append(producer.next_batch(), None);
        self.producer = Some(producer);
        batch
    }

    /// The next batch comes from another producer.
    pub(super) fn replace_producer(&mut self) {
        self.producer = None;
    }

    /// Forgets the records from `end` on, which the cluster has lost.
    pub(super) fn truncate(&mut self, end: i64) {
        self.records.retain(|(offset, _)| *offset < end);
        self.end = end;
        self.replace_producer();
    }

    /// Begins a transaction with one batch.
    pub(super) fn begin(&mut self, name: &'static str) -> Transaction {
        let mut coordinator = Link::new(&self.bootstrap, Wanted::Transactions(name));
        let name = TransactionalId(name.into());
        let mut transaction = Transaction {
            producer: init(&mut coordinator, Some(name.clone())),
            name,
            coordinator,
            offsets: Vec::new(),
        };
        self.write_in(&mut transaction);
        transaction
    }

    pub(super) fn write_in(&mut self, transaction: &mut Transaction) {
        transaction.offsets.extend([self.end, self.end + 1]);
        let batch = transaction.producer.next_batch().transactional();
        self.append(batch, Some(transaction.name.clone()));
    }

    pub(super) fn commit(&mut self, transaction: Transaction) {
        self.end_transaction(transaction, EndTxnRequest::default().with_committed(true));
    }

    pub(super) fn abort(&mut self, transaction: Transaction) {
        self.aborted.extend(&transaction.offsets);
        self.end_transaction(transaction, EndTxnRequest::default().with_committed(false));
    }

    fn end_transaction(&mut self, mut transaction: Transaction, request: EndTxnRequest) {
        let request = request
            .with_transactional_id(transaction.name)
            .with_producer_id(ProducerId(transaction.producer.id))
            .with_producer_epoch(transaction.producer.epoch);
        let coordinator = &mut transaction.coordinator;
        coordinator.call(5, &request, |it| it.error_code);
        // The marker is written after the response.
        self.end += 1;
        let end = self.end;
        until_equal(|| self.offset(LATEST), end);
    }

    fn append(&mut self, mut batch: BatchBuilder, transaction: Option<TransactionalId>) -> Bytes {
        for offset in [self.end, self.end + 1] {
            self.written_count += 1;
            let value = format!("{}-{} {}", self.topic, self.index, self.written_count);
            let key = (self.key_of)(offset);
            let (key, padded) = (key.as_deref().map(str::as_bytes), format!("{value:100}"));
            batch.push(self.time_of(offset), key, Some(padded.as_bytes()), &[]);
            self.records.push((offset, value));
        }
        let batch = batch.build().unwrap().bytes().clone();
        assert_eq!(self.produce(batch.clone(), transaction), self.end);
        self.end += 2;
        batch
    }

    /// Returns the batch's offset.
    pub(super) fn produce(&mut self, batch: Bytes, transaction: Option<TransactionalId>) -> i64 {
        let request =
            produce_request(self.topic, self.index, batch).with_transactional_id(transaction);
        let response =
            self.call(12, &request, |it| it.responses[0].partition_responses[0].error_code);
        response.responses[0].partition_responses[0].base_offset
    }

    /// The records that a consumer gets from `offset` to the end.
    #[track_caller]
    pub(super) fn read(&mut self, mut offset: i64, isolation: i8) -> Vec<Record> {
        let mut read = Vec::new();
        while offset < self.end {
            let request = self.fetch_request(offset).with_isolation_level(isolation);
            let data = self.fetch_records(&request);
            let (records, next_offset) = records_of(&data);
            assert!(Some(offset) < next_offset, "at {offset}: {data:?}");
            // Only the first batch may begin below the offset.
            read.extend(records.into_iter().skip_while(|(at, _)| *at < offset));
            offset = next_offset.unwrap();
        }
        read
    }

    /// The records that were written at `offset` and after it.
    pub(super) fn written(&self, offset: i64, isolation: i8) -> Vec<Record> {
        let is_hidden = |at| at < offset || (isolation == COMMITTED && self.aborted.contains(&at));
        let visible = self.records.iter().filter(|(at, _)| !is_hidden(*at));
        visible.cloned().collect()
    }

    pub(super) fn fetch_request(&self, offset: i64) -> FetchRequest {
        fetch_request(self.topic, self.index, offset)
    }

    /// Repeats the request until the response has records, or an error that a consumer does not retry.
    #[track_caller]
    pub(super) fn fetch_records(&mut self, request: &FetchRequest) -> PartitionData {
        self.fetch_until(request, |code| {
            let error = ErrorCode::try_from_code(code);
            error.is_some_and(|it| it == ErrorCode::CorruptMessage || !it.is_retriable())
        })
    }

    /// The error of a fetch at this offset, or `None` if it gives records.
    #[track_caller]
    pub(super) fn error_at(&mut self, offset: i64) -> Option<ErrorCode> {
        let data = self.fetch_until(&self.fetch_request(offset), |code| {
            code != ErrorCode::NotLeaderOrFollower.code()
        });
        ErrorCode::try_from_code(data.error_code)
    }

    #[track_caller]
    fn fetch_until(&mut self, request: &FetchRequest, is_final: fn(i16) -> bool) -> PartitionData {
        let mut data = PartitionData::default();
        until(|| {
            let mut response = self.call(12, request, |it| {
                let code = it.responses[0].partitions[0].error_code;
                if is_final(code) { 0 } else { code }
            });
            data = response.responses.remove(0).partitions.remove(0);
            data.error_code != 0 || 0 < size_of(&data)
        });
        data
    }

    /// The result of ListOffsets.
    pub(super) fn offset(&mut self, timestamp: i64) -> i64 {
        let request = self.list_offsets_request(timestamp);
        let response = self.call(10, &request, |it| it.topics[0].partitions[0].error_code);
        response.topics[0].partitions[0].offset
    }

    pub(super) fn list_offsets_request(&self, timestamp: i64) -> ListOffsetsRequest {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.index)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![partition]);
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic])
    }

    pub(super) fn delete_records(&mut self, offset: i64) {
        let partition =
            DeleteRecordsPartition::default().with_partition_index(self.index).with_offset(offset);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![partition]);
        let request =
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        self.call(2, &request, |it| it.topics[0].partitions[0].error_code);
    }
}

impl Producer {
    fn next_batch(&mut self) -> BatchBuilder {
        self.sequence += 2;
        BatchBuilder::new().producer(self.id, self.epoch, self.sequence - 2)
    }
}

fn init(link: &mut Link, name: Option<TransactionalId>) -> Producer {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(name)
        .with_transaction_timeout_ms(600_000);
    let response = link.call(4, &request, |it| it.error_code);
    Producer { id: response.producer_id.0, epoch: response.producer_epoch, sequence: 0 }
}

/// The records that a consumer shows of a response, and the offset of its next fetch.
pub(super) fn records_of(data: &PartitionData) -> (Vec<Record>, Option<i64>) {
    let (records, next_offset) = read_committed(data);
    (without_padding(records), next_offset)
}

pub(super) fn without_padding(mut records: Vec<Record>) -> Vec<Record> {
    for (_, value) in &mut records {
        value.truncate(value.trim_end().len());
    }
    records
}

/// In bytes.
pub(super) fn size_of(data: &PartitionData) -> u64 {
    data.records.as_ref().map_or(0, |it| it.len() as u64)
}

pub(super) fn now() -> i64 {
    i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap()
}
