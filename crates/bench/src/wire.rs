//! Bare connections, which send ready requests without a client library.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes};
use kafka_protocol::{
    messages::{MetadataRequest, RequestHeader, ResponseHeader},
    protocol::{Decodable, Encodable, HeaderVersion},
};
use protocol::batch::BatchHeader;

use crate::{
    Result, batches,
    broker::Broker,
    client::{Load, TIMEOUT},
    probe,
    requests::{self, Acks, Checked},
    secured::{Encrypted, Tls},
};

/// Keys and values in a full batch of librdkafka, in bytes.
const BATCH_SIZE: usize = 990_000;

/// `max.in.flight.requests.per.connection` of Java's producer.
pub(crate) const IN_FLIGHT: u64 = 5;

pub(crate) struct Wire<S = TcpStream> {
    stream: S,
    /// The last response.
    buffer: Vec<u8>,
}

impl Wire {
    pub(crate) fn connect(broker: &Broker) -> Result<Wire> {
        let stream = probe::connect(broker.port())?;
        stream.set_nodelay(true)?;
        Ok(Wire { stream, buffer: Vec::new() })
    }

    /// The leader of each partition of each topic, or -1.
    pub(crate) fn leaders(&mut self) -> Result<Vec<i32>> {
        let topics = self.call(&MetadataRequest::default().with_topics(None))?.topics;
        Ok(topics.iter().flat_map(|it| &it.partitions).map(|it| it.leader_id.0).collect())
    }

    /// Apache Kafka responds to CreateTopics before it has opened the logs.
    pub(crate) fn until_served(&mut self, topic: &str, partitions: i32) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.call(&requests::list_offsets(topic, partitions, -1)) {
                Err(_) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(50))
                }
                outcome => return outcome.map(drop),
            }
        }
    }

    /// Fetches all of partition 0, a megabyte at a time.
    pub(crate) fn fetch_all(&mut self, topic: &str) -> Result<()> {
        let mut offset = 0;
        loop {
            let response = self.call(&requests::fetch(topic, 1, offset, 1 << 20))?;
            let partition = response
                .responses
                .iter()
                .flat_map(|it| &it.partitions)
                .next()
                .ok_or("no partition")?;
            let mut rest = partition.records.as_deref().unwrap_or_default();
            while let Some(header) =
                BatchHeader::parse(rest).ok().filter(|it| it.size <= rest.len())
            {
                (offset, rest) = (header.next_offset(), &rest[header.size..]);
            }
            if partition.high_watermark <= offset {
                return Ok(());
            }
        }
    }
}

impl Wire<Encrypted> {
    pub(crate) fn encrypted(port: u16, tls: &Tls) -> Result<Self> {
        Ok(Wire { stream: tls.connect(port)?, buffer: Vec::new() })
    }
}

impl<S: Read + Write> Wire<S> {
    /// Produces the load to partition 0 by sending one full batch again and again, and returns how long that took. librdkafka
    /// needs more CPU time for making batches than a broker for storing them.
    pub(crate) fn produce_all(&mut self, load: Load<'_>, acks: Acks) -> Result<Duration> {
        let count = (BATCH_SIZE / load.record_size) as u64;
        let request =
            requests::produce(load.topic, 1, acks, &batches::plain(0..count, load.record_size)?);
        let begin = Instant::now();
        self.repeat(&request, IN_FLIGHT, |sent| sent < load.records.div_ceil(count))?;
        Ok(begin.elapsed())
    }

    /// Fails if the response has an error code.
    pub(crate) fn call<R: Checked>(&mut self, request: &R) -> Result<R::Response> {
        self.stream.write_all(&frame(request)?)?;
        self.receive()?;
        decode::<R>(std::mem::take(&mut self.buffer).into())
    }

    /// Sends the request while `goes_on` holds for the number sent so far, and returns that number. Every response is checked.
    pub(crate) fn repeat<R: Checked>(
        &mut self,
        request: &R,
        in_flight: u64,
        goes_on: impl Fn(u64) -> bool,
    ) -> Result<u64> {
        let (frame, mut checked, mut sent, mut received) = (frame(request)?, Bytes::new(), 0, 0);
        loop {
            while sent < received + in_flight && goes_on(sent) {
                self.stream.write_all(&frame)?;
                sent += 1;
            }
            if sent == received {
                return Ok(sent);
            }
            self.receive()?;
            received += 1;
            // Decoding a large response would take as much CPU time as the broker needs for it.
            if checked != self.buffer {
                checked = Bytes::copy_from_slice(&self.buffer);
                decode::<R>(checked.clone())?;
            }
        }
    }

    fn receive(&mut self) -> Result<()> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        self.buffer.resize(u32::from_be_bytes(size) as usize, 0);
        Ok(self.stream.read_exact(&mut self.buffer)?)
    }
}

fn frame<R: Checked>(request: &R) -> Result<Vec<u8>> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(R::VERSION)
        .with_client_id(Some("bench".into()));
    let (mut frame, header_version) = (Vec::new(), R::header_version(R::VERSION));
    frame.put_u32(
        (header.compute_size(header_version)? + request.compute_size(R::VERSION)?).try_into()?,
    );
    header.encode(&mut frame, header_version)?;
    request.encode(&mut frame, R::VERSION)?;
    Ok(frame)
}

fn decode<R: Checked>(mut bytes: Bytes) -> Result<R::Response> {
    ResponseHeader::decode(&mut bytes, R::Response::header_version(R::VERSION))?;
    let response = R::Response::decode(&mut bytes, R::VERSION)?;
    let code = R::error_codes(&response).find(|it| *it != 0);
    match code {
        None => Ok(response),
        Some(code) => {
            Err(format!("a request with API key {} has failed with error {code}", R::KEY).into())
        }
    }
}
