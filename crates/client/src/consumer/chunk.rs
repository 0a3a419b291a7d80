//! The records of one partition in a Fetch response (pure).

use std::{collections::BTreeSet, fmt::Display};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::{
    batch::{Batch, BatchError, BatchHeader, HEADER_SIZE},
    error::ErrorCode,
    record::Records,
    records::control::ControlRecord,
};

use crate::{BrokerError, CommittedOffset, Error, TopicPartition};

/// The largest size of a decompressed batch.
const DECOMPRESSED_MAX: usize = 1 << 30;

#[derive(Debug)]
pub struct RecordChunk {
    pub partition: TopicPartition,
    /// The offset that was fetched. The first batch may have records before it, which the caller skips.
    pub start: i64,
    /// The position after all batches. It may be beyond the last record, because markers have offsets too. For a consumer with ends it may
    /// be before the last record, and the caller skips the records from there on.
    pub end: CommittedOffset,
    /// The batches, except markers and the transactions that the response lists as aborted.
    batches: Vec<Batch>,
}

impl RecordChunk {
    /// Parses all batches in `bytes`, except markers.
    ///
    /// # Errors
    /// If a batch is corrupt.
    pub fn of_all(partition: TopicPartition, bytes: Bytes) -> Result<Self, Error> {
        let data = PartitionData::default().with_records(Some(bytes));
        Self::new(partition, 0, data, Batch::parse)
    }

    /// The last batch of a response may be truncated, and is left out then.
    pub(super) fn new(
        partition: TopicPartition,
        start: i64,
        data: PartitionData,
        parse: fn(Bytes) -> Result<Batch, BatchError>,
    ) -> Result<Self, Error> {
        let mut chunk = Self {
            partition,
            start,
            end: CommittedOffset { offset: start, leader_epoch: -1 },
            batches: Vec::new(),
        };
        let mut aborted = data.aborted_transactions.unwrap_or_default();
        aborted.sort_unstable_by_key(|it| std::cmp::Reverse(it.first_offset));
        let mut aborting: BTreeSet<i64> = BTreeSet::new();
        let mut bytes = data.records.unwrap_or_default();
        while HEADER_SIZE <= bytes.len() {
            let header = BatchHeader::parse(&bytes).map_err(|err| chunk.corrupt(&err))?;
            if bytes.len() < header.size {
                break;
            }
            let batch = parse(bytes.split_to(header.size)).map_err(|err| chunk.corrupt(&err))?;
            while let Some(begun) = aborted.pop_if(|it| it.first_offset <= header.last_offset()) {
                aborting.insert(begun.producer_id.0);
            }
            if header.is_control() {
                if is_abort(&batch) {
                    aborting.remove(&header.producer_id);
                }
            } else if !(header.is_transactional() && aborting.contains(&header.producer_id)) {
                chunk.batches.push(batch);
            }
            chunk.end = CommittedOffset {
                offset: header.next_offset().max(chunk.end.offset),
                leader_epoch: header.leader_epoch,
            };
        }
        Ok(chunk)
    }

    /// Returns the header and the records of each batch. A batch is decompressed when the iterator reaches it.
    pub fn batches(&self) -> impl Iterator<Item = Result<(&BatchHeader, Records), Error>> {
        self.batches.iter().map(|batch| {
            let records = batch.records(DECOMPRESSED_MAX);
            Ok((batch.header(), records.map_err(|err| self.corrupt(&err))?))
        })
    }

    /// The error for a record of this chunk that cannot be read.
    pub fn corrupt(&self, cause: &dyn Display) -> Error {
        let (topic, index) = &self.partition;
        let message = format!("cannot read the records of {topic}-{index}: {cause}");
        BrokerError::new(ErrorCode::CorruptMessage, message).into()
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = &BatchHeader> {
        self.batches.iter().map(Batch::header)
    }
}

fn is_abort(batch: &Batch) -> bool {
    let records = batch.records(DECOMPRESSED_MAX);
    let first = records.ok().and_then(|mut records| records.next()?.ok());
    first.is_some_and(|record| {
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        matches!(ControlRecord::decode(key, value), Ok(ControlRecord::Abort(_)))
    })
}
