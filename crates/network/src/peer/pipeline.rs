//! A connection with several requests of one kind in flight. A broker responds in the order of the requests.
//!
//! Writing and reading go on together. A client that read only after its write could block on a broker that is itself blocked on
//! writing a response.

use std::{
    collections::VecDeque,
    future::poll_fn,
    marker::PhantomData,
    pin::pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use bytes::BytesMut;
use kafka_protocol::protocol::{HeaderVersion, Request};
use nix::sys::socket::{setsockopt, sockopt};
use protocol::message::Message;

use super::{Error, Peer, PeerTransport, timed_out};
use crate::stream::Stream;

/// The settings for all requests of a [`Pipeline`].
#[derive(Debug, Clone, Copy)]
pub struct PipelineOptions {
    /// The newest version of the request that the caller can build.
    pub newest_version: i16,
    /// `false` for Produce with `acks=0`.
    pub has_responses: bool,
    /// The time that may pass between [`Pipeline::push`] and the response.
    pub timeout: Duration,
    /// `SO_SNDBUF` in bytes. `None` leaves the size to the operating system.
    pub send_buffer_size: Option<usize>,
    /// `SO_RCVBUF` in bytes.
    pub receive_buffer_size: Option<usize>,
}

/// A connection with several requests of type `R` in flight. It is unusable after an error. The caller limits the number of requests in
/// flight, and with it the memory.
#[derive(Debug)]
pub struct Pipeline<R> {
    peer: Peer,
    options: PipelineOptions,
    version: i16,
    /// The frames that the socket has not accepted yet.
    outbox: BytesMut,
    /// The correlation id and the deadline of each request in flight, oldest first.
    in_flight: VecDeque<(i32, Instant)>,
    request: PhantomData<fn(R)>,
}

impl<R: Request> Pipeline<R> {
    /// # Errors
    /// If the peer serves no known version of `R`, or the socket refuses a buffer size.
    pub fn new(mut peer: Peer, options: PipelineOptions) -> Result<Self, Error> {
        let sized = peer.transport.stream().and_then(|stream| {
            if let Some(size) = &options.send_buffer_size {
                setsockopt(stream.socket(), sockopt::SndBuf, size)?;
            }
            if let Some(size) = &options.receive_buffer_size {
                setsockopt(stream.socket(), sockopt::RcvBuf, size)?;
            }
            Ok(())
        });
        sized.map_err(|err| peer.io_error(err))?;
        Ok(Self {
            version: peer.version::<R>(options.newest_version)?,
            peer,
            options,
            outbox: BytesMut::new(),
            in_flight: VecDeque::new(),
            request: PhantomData,
        })
    }

    /// Whether no request is in flight.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Whether the SASL session is so close to its end that further requests need a new connection.
    pub fn is_expiring(&self) -> bool {
        self.peer.expires_at.is_some_and(|end| end <= Instant::now())
    }

    /// Queues a request. [`Self::completion`] writes it.
    ///
    /// # Errors
    /// If the request does not fit the agreed version.
    pub fn push(&mut self, request: &R) -> Result<(), Error> {
        self.peer.put_request(&mut self.outbox, self.version, request)?;
        let deadline = Instant::now() + self.options.timeout;
        self.in_flight.push_back((self.peer.correlation_id, deadline));
        Ok(())
    }

    /// Waits until the oldest request is complete. Returns its response, or `None` when a request without one has been written.
    /// It may be cancelled at any time.
    ///
    /// # Errors
    /// If the request times out or the connection ends. An idle pipeline waits for the latter.
    pub async fn completion(&mut self) -> Result<Option<R::Response>, Error> {
        let deadline = self.in_flight.front().map(|(_, deadline)| *deadline);
        let completion = poll_fn(|cx| self.poll_completion(cx));
        let Some(deadline) = deadline else {
            return completion.await;
        };
        tokio::time::timeout_at(deadline.into(), completion)
            .await
            .map_err(|_| timed_out(&self.peer.address, self.options.timeout))?
    }

    fn poll_completion(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<R::Response>, Error>> {
        let written = self.peer.poll_write(cx, &mut self.outbox)?;
        if !self.options.has_responses && written.is_ready() && self.in_flight.pop_front().is_some()
        {
            return Poll::Ready(Ok(None));
        }
        // A read reserves buffer space. While the caller still holds the previous response, that would replace the large receive buffer, so
        // wait until there is something to read.
        if let PeerTransport::Stream(Stream::Plain(socket)) = &self.peer.transport
            && self.peer.inbox.is_empty()
        {
            ready!(socket.poll_read_ready(cx)).map_err(|err| self.peer.io_error(err))?;
        }
        let frame = ready!(pin!(self.peer.read_frame(R::key())).poll(cx))?;
        let unsolicited = || self.peer.not_kafka("a response has no request".to_owned());
        let (correlation_id, _) = self.in_flight.pop_front().ok_or_else(unsolicited)?;
        let header_version = R::Response::header_version(self.version);
        let body = self.peer.response_body(frame, header_version, correlation_id)?;
        Poll::Ready(self.peer.decode::<R>(body, self.version).map(Some))
    }
}
