//! The encoding of a state machine's records as batches, and their decoding.

use std::error::Error;

use protocol::{
    batch::{Batch, BatchBuilder},
    compression::Compression,
    records::{EncodedRecord, control::ControlRecord},
};

use crate::{ProducerIdAndEpoch, RecordOrigin, StateMachine};

/// The size limit of a decompressed batch. It is generous, because coordinators wrote the batches and bounded each client's part then.
pub const DECOMPRESSED_MAX: usize = 256 << 20;

/// Builds one batch, byte for byte as Apache Kafka does: its sequence is 0, with or without a producer. Returns `None` if the records do
/// not fit the format, or if their keys and values exceed `bytes_max`.
pub fn batch_of<M: StateMachine>(
    records: &[M::Record],
    producer: Option<ProducerIdAndEpoch>,
    compression: Compression,
    bytes_max: usize,
    now: i64,
) -> Option<Batch> {
    let batch = match producer {
        None => BatchBuilder::new().producer(-1, -1, 0),
        Some(producer) => {
            BatchBuilder::new().producer(producer.id, producer.epoch, 0).transactional()
        }
    };
    let mut batch = batch.compression(compression, None);
    let mut encoded = EncodedRecord::default();
    let mut bytes = 0;
    for record in records {
        M::encode(record, &mut encoded).ok()?;
        bytes += encoded.key().len() + encoded.value().map_or(0, <[u8]>::len);
        if bytes_max < bytes {
            return None;
        }
        batch.push(now, Some(encoded.key()), encoded.value(), &[]);
    }
    batch.build()
}

/// Replays a batch of the log, and returns its record count.
///
/// # Errors
/// Fails if a record cannot be decompressed or decoded. The records before it have then been replayed.
pub fn replay<M: StateMachine>(machine: &mut M, batch: &Batch) -> Result<u64, Box<dyn Error>> {
    let header = batch.header();
    let producer = ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch);
    let mut record_count = 0;
    for record in batch.records(DECOMPRESSED_MAX)? {
        let record = record?;
        record_count += 1;
        let key = record.key.unwrap_or_default();
        if header.is_control() {
            let control = ControlRecord::decode(key, record.value.unwrap_or_default())?;
            match control {
                ControlRecord::Commit(_) => machine.end_transaction(producer, true),
                ControlRecord::Abort(_) => machine.end_transaction(producer, false),
                _ => (),
            }
        } else if let Some(decoded) = M::decode(key, record.value)? {
            let origin = RecordOrigin {
                offset: record.offset,
                producer: header.is_transactional().then_some(producer),
            };
            machine.set_record_timestamp(record.timestamp);
            machine.replay(decoded, origin);
        }
    }
    Ok(record_count)
}
