//! The format of a `.snapshot` file. Pure.
//!
//! ```text
//! version, CRC, count
//! count x (id, epoch, last batch, coordinator epoch, open transaction)     Apache Kafka's part
//! "SRD1", leader epoch, its first offset
//! count x (last seen, number of batches, batches)                          the trailer, in the same order
//! ```
//!
//! Apache Kafka's part has only each producer's last batch, and not the time of its append. The trailer completes the state. Apache Kafka
//! and earlier releases include it in the CRC, and read no further than their own part. A state without producers has the
//! trailer too, because its leader epoch tells whether a mirror's copy has had producers of its own.

use super::{BatchMetadata, ProducerStateEntry, ProducerTable};

const VERSION: i16 = 1;
const CRC_END: usize = 6;
const TRAILER: &[u8] = b"SRD1";
const SECTOR_SIZE: usize = 512;

impl ProducerTable {
    /// Encodes the state as a `.snapshot` file.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::from(VERSION.to_be_bytes());
        bytes.resize(CRC_END, 0);
        // Memory runs out long before the count overflows.
        let count = i32::try_from(self.by_id.len()).unwrap_or(i32::MAX);
        bytes.extend(count.to_be_bytes());
        for (id, producer) in &self.by_id {
            bytes.extend(id.to_be_bytes());
            bytes.extend(producer.epoch.to_be_bytes());
            let last = producer.batches.back();
            let last = BatchMetadata {
                last_sequence: producer.last_sequence(),
                last_offset: last.map_or(-1, |last| last.last_offset),
                offset_delta: last.map_or(0, |last| last.offset_delta),
                timestamp: producer.last_timestamp,
            };
            encode_batch(&last, &mut bytes);
            bytes.extend(producer.coordinator_epoch.to_be_bytes());
            let first = producer.current_txn_first_offset.unwrap_or(-1);
            bytes.extend(first.to_be_bytes());
        }
        if !self.is_blank() {
            self.encode_trailer(&mut bytes);
        }
        let crc = crc32c::crc32c(&bytes[CRC_END..]);
        bytes[2..CRC_END].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Decodes a `.snapshot` file, with or without the trailer.
    pub fn decode(bytes: &[u8]) -> Result<ProducerTable, &'static str> {
        Self::parse(SnapshotReader::checked(bytes)?)
    }

    /// Whether a file that cannot be decoded looks torn by a power cut: it ends early, or a sector was never written.
    pub(crate) fn is_torn(bytes: &[u8]) -> bool {
        let is_blank = |sector: &[u8]| sector.iter().all(|it| *it == 0);
        let content = bytes.get(CRC_END..).unwrap_or_default();
        bytes.chunks(SECTOR_SIZE).any(is_blank) || Self::parse(SnapshotReader(content)).is_err()
    }

    fn parse(mut reader: SnapshotReader<'_>) -> Result<ProducerTable, &'static str> {
        let mut entries = reader.entries()?;
        let mut producers = ProducerTable::default();
        if let Some(mut trailer) = reader.0.strip_prefix(TRAILER).map(SnapshotReader) {
            producers.leader_epoch = trailer.i32()?;
            producers.leader_epoch_start = trailer.i64()?;
            for (_, producer) in &mut entries {
                producer.last_seen = trailer.i64()?;
                let [count] = trailer.take()?;
                let batches = (0..count).map(|_| trailer.batch());
                producer.batches = batches.collect::<Result<_, _>>()?;
            }
        }
        for (id, producer) in entries {
            if let Some(first) = producer.current_txn_first_offset {
                producers.ongoing.insert(first, id);
            }
            producers.by_id.insert(id, producer);
        }
        Ok(producers)
    }

    fn encode_trailer(&self, bytes: &mut Vec<u8>) {
        bytes.extend(TRAILER);
        bytes.extend(self.leader_epoch.to_be_bytes());
        bytes.extend(self.leader_epoch_start.to_be_bytes());
        for producer in self.by_id.values() {
            bytes.extend(producer.last_seen.to_be_bytes());
            // Neither `apply` nor `decode` gives a producer more batches than a byte counts.
            bytes.push(u8::try_from(producer.batches.len()).unwrap_or(u8::MAX));
            for batch in &producer.batches {
                encode_batch(batch, bytes);
            }
        }
    }
}

/// Decodes the producers in Apache Kafka's part of a `.snapshot` file with their ids, in the file's order. Each has only its last batch.
pub fn decode_snapshot(bytes: &[u8]) -> Result<Vec<(i64, ProducerStateEntry)>, &'static str> {
    SnapshotReader::checked(bytes)?.entries()
}

fn encode_batch(batch: &BatchMetadata, bytes: &mut Vec<u8>) {
    bytes.extend(batch.last_sequence.to_be_bytes());
    bytes.extend(batch.last_offset.to_be_bytes());
    bytes.extend(batch.offset_delta.to_be_bytes());
    bytes.extend(batch.timestamp.to_be_bytes());
}

/// The unread rest of a snapshot.
struct SnapshotReader<'a>(&'a [u8]);

impl<'a> SnapshotReader<'a> {
    /// Checks the version and the CRC of the whole file, and returns a reader that begins after the CRC.
    fn checked(bytes: &'a [u8]) -> Result<Self, &'static str> {
        let mut reader = Self(bytes);
        if reader.i16()? != VERSION {
            return Err("the snapshot's version is unknown");
        }
        if u32::from_be_bytes(reader.take()?) != crc32c::crc32c(reader.0) {
            return Err("the snapshot's CRC is wrong");
        }
        Ok(reader)
    }

    /// Reads Apache Kafka's part.
    fn entries(&mut self) -> Result<Vec<(i64, ProducerStateEntry)>, &'static str> {
        (0..self.i32()?).map(|_| self.entry()).collect()
    }

    fn entry(&mut self) -> Result<(i64, ProducerStateEntry), &'static str> {
        let id = self.i64()?;
        let epoch = self.i16()?;
        let last = self.batch()?;
        let coordinator_epoch = self.i32()?;
        let first = self.i64()?;
        let producer = ProducerStateEntry {
            epoch,
            coordinator_epoch,
            last_timestamp: last.timestamp,
            last_seen: -1,
            current_txn_first_offset: (first >= 0).then_some(first),
            batches: (last.last_offset >= 0).then_some(last).into_iter().collect(),
        };
        Ok((id, producer))
    }

    fn batch(&mut self) -> Result<BatchMetadata, &'static str> {
        Ok(BatchMetadata {
            last_sequence: self.i32()?,
            last_offset: self.i64()?,
            offset_delta: self.i32()?,
            timestamp: self.i64()?,
        })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (taken, rest) = self.0.split_first_chunk().ok_or("the snapshot is cut off")?;
        self.0 = rest;
        Ok(*taken)
    }

    fn i16(&mut self) -> Result<i16, &'static str> {
        self.take().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Result<i32, &'static str> {
        self.take().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, &'static str> {
        self.take().map(i64::from_be_bytes)
    }
}
