//! Bare connections, which send single requests without a client library.
//!
//! The versions are those before the flexible ones, and both brokers serve them.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant, UNIX_EPOCH},
};

use crate::{
    Result,
    broker::Broker,
    client::{KEY_SIZE, Load},
    probe,
    secured::{Encrypted, Tls},
};

const METADATA: (i16, i16) = (3, 1);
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

pub(crate) struct Wire<S = TcpStream>(S);

impl Wire {
    pub(crate) fn connect(broker: &Broker) -> Result<Wire> {
        let socket = probe::connect(broker.port())?;
        socket.set_nodelay(true)?;
        Ok(Wire(socket))
    }

    /// The leader of each partition of each topic, or -1.
    pub(crate) fn leaders(&mut self) -> Result<Vec<i32>> {
        const ALL_TOPICS: i32 = -1;
        self.0
            .write_all(&frame(METADATA, Body::default().int32(ALL_TOPICS))?)?;
        let mut response = self.receive()?;
        // The brokers, each with id, host, port and rack. Then the controller.
        for _ in 0..response.int32()? {
            response.int32()?;
            response.text()?;
            response.int32()?;
            response.text()?;
        }
        response.int32()?;
        let mut leaders = Vec::new();
        for _ in 0..response.int32()? {
            response.succeeds("Metadata")?;
            response.text()?;
            response.take::<1>()?;
            for _ in 0..response.int32()? {
                // The error code and the index come before the leader, the replicas and the ISR after it.
                response.take::<6>()?;
                leaders.push(response.int32()?);
                for _ in 0..2 {
                    let count = usize::try_from(response.int32()?)?;
                    response.take_slice(4 * count)?;
                }
            }
        }
        Ok(leaders)
    }
}

impl Wire<Encrypted> {
    pub(crate) fn encrypted(port: u16, tls: &Tls) -> Result<Self> {
        Ok(Wire(tls.connect(port)?))
    }
}

impl<S: Read + Write> Wire<S> {
    /// Produces the load to partition 0 by sending one full batch again and again, and returns how long that took. librdkafka
    /// needs more CPU time for making batches than a broker for storing them.
    pub(crate) fn produce_all(&mut self, load: Load<'_>, acks: Acks) -> Result<Duration> {
        let count = BATCH_SIZE / load.record_size;
        let request = request(load.topic, acks, count, load.record_size)?;
        let times = load.records.div_ceil(count as u64);
        let begin = Instant::now();
        for sent in 0..times {
            if IN_FLIGHT <= sent {
                self.acknowledged()?;
            }
            self.0.write_all(&request)?;
        }
        (0..times.min(IN_FLIGHT)).try_for_each(|_| self.acknowledged())?;
        Ok(begin.elapsed())
    }

    fn acknowledged(&mut self) -> Result<()> {
        let mut response = self.receive()?;
        // One topic with one partition.
        response.int32()?;
        response.text()?;
        response.int32()?;
        response.int32()?;
        response.succeeds("Produce")
    }

    fn receive(&mut self) -> Result<Response> {
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut bytes = vec![0; u32::from_be_bytes(size) as usize];
        self.0.read_exact(&mut bytes)?;
        // The correlation id comes first.
        Ok(Response { bytes, at: 4 })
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

fn frame((key, version): (i16, i16), body: &Body) -> Result<Vec<u8>> {
    let mut request = Body::default();
    request.int16(key).int16(version).int32(0).text("bench")?;
    request.0.extend_from_slice(&body.0);
    let size = u32::try_from(request.0.len())?;
    Ok([&size.to_be_bytes()[..], &request.0].concat())
}

#[derive(Default)]
struct Body(Vec<u8>);

impl Body {
    fn byte(&mut self, value: u8) -> &mut Self {
        self.0.push(value);
        self
    }

    fn int16(&mut self, value: i16) -> &mut Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    fn int32(&mut self, value: i32) -> &mut Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    fn int64(&mut self, value: i64) -> &mut Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    fn text(&mut self, text: &str) -> Result<&mut Self> {
        self.int16(i16::try_from(text.len())?);
        self.0.extend_from_slice(text.as_bytes());
        Ok(self)
    }

    fn bytes(&mut self, bytes: &[u8]) -> Result<&mut Self> {
        self.int32(i32::try_from(bytes.len())?);
        self.0.extend_from_slice(bytes);
        Ok(self)
    }

    /// Seven bits a byte, the lowest first.
    fn varint(&mut self, mut left: usize) -> Result<&mut Self> {
        while left > 0x7f {
            self.byte(u8::try_from(left & 0x7f)? | 0x80);
            left >>= 7;
        }
        Ok(self.byte(u8::try_from(left)?))
    }
}

struct Response {
    bytes: Vec<u8>,
    at: usize,
}

impl Response {
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let rest = self.bytes.get(self.at..).unwrap_or_default();
        let taken = rest.first_chunk().ok_or("a response ends early")?;
        self.at += N;
        Ok(*taken)
    }

    fn int16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(self.take()?))
    }

    fn int32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take()?))
    }

    fn text(&mut self) -> Result<String> {
        // -1 is no text.
        let size = usize::try_from(self.int16()?).unwrap_or(0);
        Ok(std::str::from_utf8(self.take_slice(size)?)?.to_owned())
    }

    fn take_slice(&mut self, size: usize) -> Result<&[u8]> {
        let taken = self.bytes.get(self.at..self.at + size);
        self.at += size;
        taken.ok_or_else(|| "a response ends early".into())
    }

    fn succeeds(&mut self, what: &str) -> Result<()> {
        match self.int16()? {
            0 => Ok(()),
            code => Err(format!("{what} has failed with error {code}").into()),
        }
    }
}
