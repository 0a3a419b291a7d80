//! The format of a `.snapshot` file. Pure.

use super::{Producer, Producers, Remembered};

const VERSION: i16 = 1;
const CRC_END: usize = 6;
const PREFIX_SIZE: usize = 10;
const ENTRY_SIZE: usize = 46;

impl Producers {
    /// Encodes the state as a `.snapshot` file.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(PREFIX_SIZE + self.known.len() * ENTRY_SIZE);
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        bytes.extend_from_slice(&[0; 4]);
        // Memory runs out long before the count overflows.
        let count = i32::try_from(self.known.len()).unwrap_or(i32::MAX);
        bytes.extend_from_slice(&count.to_be_bytes());
        for (id, producer) in &self.known {
            let last = producer.batches.back();
            bytes.extend_from_slice(&id.to_be_bytes());
            bytes.extend_from_slice(&producer.epoch.to_be_bytes());
            bytes.extend_from_slice(&producer.last_sequence().to_be_bytes());
            bytes.extend_from_slice(&last.map_or(-1, |last| last.last_offset).to_be_bytes());
            bytes.extend_from_slice(&last.map_or(0, |last| last.offset_delta).to_be_bytes());
            bytes.extend_from_slice(&producer.last_timestamp.to_be_bytes());
            bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
            let first = producer.current_txn_first_offset.unwrap_or(-1);
            bytes.extend_from_slice(&first.to_be_bytes());
        }
        let crc = crc32c::crc32c(&bytes[CRC_END..]);
        bytes[2..CRC_END].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Decodes a `.snapshot` file.
    pub fn decode(bytes: &[u8]) -> Result<Producers, &'static str> {
        let mut producers = Producers::default();
        for (id, producer) in decode_snapshot(bytes)? {
            if let Some(first) = producer.current_txn_first_offset {
                producers.ongoing.insert(first, id);
            }
            producers.known.insert(id, producer);
        }
        Ok(producers)
    }
}

/// The producers in a `.snapshot` file with their ids, in the file's order. A snapshot has only the last batch of each.
pub fn decode_snapshot(bytes: &[u8]) -> Result<Vec<(i64, Producer)>, &'static str> {
    let mut reader = Reader(bytes);
    if reader.i16()? != VERSION {
        return Err("the snapshot's version is unknown");
    }
    let crc = u32::from_be_bytes(reader.take()?);
    if crc != crc32c::crc32c(&bytes[CRC_END..]) {
        return Err("the snapshot's CRC is wrong");
    }
    let count = reader.i32()?;
    let mut producers = Vec::new();
    for _ in 0..count {
        let id = reader.i64()?;
        let epoch = reader.i16()?;
        let last_sequence = reader.i32()?;
        let last_offset = reader.i64()?;
        let offset_delta = reader.i32()?;
        let last_timestamp = reader.i64()?;
        let coordinator_epoch = reader.i32()?;
        let first = reader.i64()?;
        let batches = (last_offset >= 0).then_some(Remembered {
            last_sequence,
            last_offset,
            offset_delta,
            timestamp: last_timestamp,
        });
        let producer = Producer {
            epoch,
            coordinator_epoch,
            last_timestamp,
            last_seen: -1,
            current_txn_first_offset: (first >= 0).then_some(first),
            batches: batches.into_iter().collect(),
        };
        producers.push((id, producer));
    }
    Ok(producers)
}

/// Reads big-endian numbers from the front of a slice.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (taken, rest) = self
            .0
            .split_first_chunk()
            .ok_or("the snapshot is cut off")?;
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
