//! A connection for requests that are not Kafka's own. It uses Kafka's frames and headers, with an opaque body.
//!
//! Requests are sent one at a time. After an error, or when a call is cancelled, the connection is unusable.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Waker},
    time::{Duration, Instant},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::frame::FrameBuffer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, ReadBuf};

use super::IDLE_MAX;
use crate::{
    simulation,
    stream::{Caller, Stream},
};

/// The size, in bytes, of the largest response that is accepted.
const RESPONSE_SIZE_MAX: usize = 1 << 20;

#[derive(Debug)]
pub struct Wire {
    link: WireTransport,
    client_id: Arc<str>,
    correlation_id: i32,
    /// A time shortly before the SASL session expires. The other side closes the connection at the first request after the expiry.
    expires_at: Option<Instant>,
    /// The time at which the last call began.
    used_at: Instant,
}

#[derive(Debug)]
enum WireTransport {
    Stream(Stream),
    Simulated(DuplexStream),
}

impl Wire {
    /// Connects to `host:port`.
    pub async fn connect(address: &str, caller: &Caller, timeout: Duration) -> io::Result<Wire> {
        let connecting = async {
            if let Some(simulator) = simulation::installed() {
                let pipe = simulator.connect(&caller.client_id, address).await?;
                return io::Result::Ok((WireTransport::Simulated(pipe), None));
            }
            let (stream, expires_at) = caller.connect(address).await?;
            Ok((WireTransport::Stream(stream), expires_at))
        };
        let (link, expires_at) = tokio::time::timeout(timeout, connecting).await??;
        Ok(Wire {
            link,
            client_id: Arc::clone(&caller.client_id),
            correlation_id: 0,
            expires_at,
            used_at: Instant::now(),
        })
    }

    /// Sends a request and returns the body of its response.
    pub async fn call(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<Bytes> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        self.used_at = Instant::now();
        let mut frame = self.head(key, version, body.len())?;
        // The frame is written in one piece, so that it wakes the other side only once.
        frame.put_slice(body);
        match &mut self.link {
            WireTransport::Stream(stream) => stream.send(&frame).await?,
            WireTransport::Simulated(pipe) => pipe.write_all(&frame).await?,
        }
        let mut inbox = FrameBuffer::default();
        let mut response = loop {
            let next = inbox.next(RESPONSE_SIZE_MAX).map_err(|err| invalid(&err))?;
            if let Some(frame) = next {
                break frame;
            }
            let size = match &mut self.link {
                WireTransport::Stream(stream) => stream.read_buf(&mut inbox.room()).await?,
                WireTransport::Simulated(pipe) => pipe.read_buf(&mut inbox.room()).await?,
            };
            if size == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        };
        match response.try_get_i32() {
            Ok(id) if id == self.correlation_id && inbox.is_empty() => Ok(response),
            _ => Err(invalid(&"this is not the response to the request")),
        }
    }

    /// Returns the frame up to a body of `body` bytes: the size prefix, and a request header of version 1.
    fn head(&self, key: i16, version: i16, body: usize) -> io::Result<BytesMut> {
        let name = i16::try_from(self.client_id.len()).map_err(|err| invalid(&err))?;
        let mut head = BytesMut::new();
        head.put_i32(0);
        head.put_i16(key);
        head.put_i16(version);
        head.put_i32(self.correlation_id);
        head.put_i16(name);
        head.put_slice(self.client_id.as_bytes());
        let size = i32::try_from(head.len() - 4 + body).map_err(|err| invalid(&err))?;
        head[..4].copy_from_slice(&size.to_be_bytes());
        Ok(head)
    }

    /// Returns when the other side has closed the connection. Call it only while no response is awaited.
    pub async fn ended(&mut self) {
        match &mut self.link {
            WireTransport::Stream(stream) => {
                while stream.readable().await.is_ok() && !stream.has_ended() {}
            }
            WireTransport::Simulated(pipe) => drop(pipe.read_u8().await),
        }
    }

    /// Whether another request may be sent. It may not if the SASL session is about to expire, if the other side has closed the connection,
    /// or if a firewall may have dropped it.
    pub fn is_usable(&mut self) -> bool {
        let now = Instant::now();
        self.expires_at.is_none_or(|at| now < at)
            && now - self.used_at < IDLE_MAX
            && !self.has_ended()
    }

    fn has_ended(&mut self) -> bool {
        match &mut self.link {
            WireTransport::Stream(stream) => stream.has_ended(),
            WireTransport::Simulated(pipe) => {
                let mut context = Context::from_waker(Waker::noop());
                Pin::new(pipe).poll_read(&mut context, &mut ReadBuf::new(&mut [0])).is_ready()
            }
        }
    }
}

fn invalid(why: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}
