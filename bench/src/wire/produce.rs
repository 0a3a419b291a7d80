//! Producing to partition 0 of a topic.

use std::{
    io::{Read, Write},
    time::{Duration, Instant, UNIX_EPOCH},
};

use super::{Answer, Body, Wire, frame, receive};
use crate::{
    Result,
    client::{KEY_SIZE, Load},
};

const PRODUCE: (i16, i16) = (0, 3);

/// Keys and values in a full batch of librdkafka, in bytes.
const BATCH_SIZE: usize = 990_000;

/// `max.in.flight.requests.per.connection` of Java's producer.
const IN_FLIGHT: u64 = 5;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Acks {
    Leader = 1,
    All = -1,
}

impl<S: Read + Write> Wire<S> {
    /// Writes a record of 50 bytes, with acks=1.
    pub(crate) fn produce(&mut self, topic: &str) -> Result<()> {
        self.send(&request(topic, Acks::Leader, 1, 50)?, 1)
    }

    /// Produces the load by sending one full batch again and again, and returns how long that took. librdkafka needs more
    /// processor time for making batches than a broker for storing them.
    pub(crate) fn produce_all(&mut self, load: Load<'_>, acks: Acks) -> Result<Duration> {
        let count = BATCH_SIZE / load.record_size;
        let request = request(load.topic, acks, count, load.record_size)?;
        let begin = Instant::now();
        self.send(&request, load.records.div_ceil(count as u64))?;
        Ok(begin.elapsed())
    }

    fn send(&mut self, request: &[u8], times: u64) -> Result<()> {
        for sent in 0..times {
            if IN_FLIGHT <= sent {
                self.acknowledged()?;
            }
            self.0.write_all(request)?;
        }
        (0..times.min(IN_FLIGHT)).try_for_each(|_| self.acknowledged())
    }

    fn acknowledged(&mut self) -> Result<()> {
        let bytes = receive(&mut self.0)?;
        let mut answer = Answer { bytes, at: 0 };
        // The correlation id, and one topic with one partition.
        answer.int32()?;
        answer.int32()?;
        answer.text()?;
        answer.int32()?;
        answer.int32()?;
        answer.succeeds("Produce")
    }
}

/// A frame with a batch of `count` records, whose key and value have `size` bytes together.
fn request(topic: &str, acks: Acks, count: usize, size: usize) -> Result<Vec<u8>> {
    let mut body = Body::default();
    body.int16(-1).int16(acks as i16).int32(30_000);
    body.int32(1).text(topic)?.int32(1).int32(0);
    frame(PRODUCE, body.bytes(&batch(count, size)?)?)
}

fn batch(count: usize, size: usize) -> Result<Vec<u8>> {
    const NO_PRODUCER: [u8; 14] = [0xff; 14];
    let now = i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    let mut checked = Body::default();
    checked.int16(0).int32(i32::try_from(count)? - 1);
    checked.int64(now).int64(now).0.extend(NO_PRODUCER);
    checked.int32(i32::try_from(count)?);
    for index in 0..count {
        // Lengths and numbers in records are doubled, so that small negative ones are short too.
        let mut record = Body::default();
        record.byte(0).byte(0).varint(2 * index)?;
        for size in [KEY_SIZE, size - KEY_SIZE] {
            record.varint(2 * size)?.0.extend(vec![b'x'; size]);
        }
        record.byte(0);
        checked.varint(2 * record.0.len())?.0.extend(record.0);
    }
    let mut batch = Body::default();
    batch.int64(0).int32(i32::try_from(checked.0.len() + 9)?);
    batch.int32(-1).byte(2);
    batch.0.extend(crc32c::crc32c(&checked.0).to_be_bytes());
    batch.0.extend(checked.0);
    Ok(batch.0)
}
