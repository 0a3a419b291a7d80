//! A connection that carries any number of concurrent calls. The peer responds to each as soon as it is done, so a slow call delays no
//! other.
//!
//! - One task owns the connection. Each time it runs, it writes all calls that have been queued meanwhile together.
//! - A call that times out leaves the connection open, because it says nothing about the network. The task pings a silent peer, and
//!   closes the connection only if the ping gets no response.
//! - The pings on an idle connection keep firewalls from forgetting it.

use std::{
    collections::HashMap,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{ApiVersionsRequest, ApiVersionsResponse, ResponseHeader},
    protocol::Decodable,
};
use protocol::{api::ApiKey, extensions::tag, message::Message};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep_until},
};
use tracing::debug;

use super::{Error, Peer, common_version, timed_out};
use crate::run_queue;

/// The time for which the peer may be silent before it is pinged, while calls are waiting for responses.
const BUSY_SILENCE_MAX: Duration = Duration::from_secs(1);
/// The same time while no call is waiting.
const IDLE_SILENCE_MAX: Duration = Duration::from_secs(15);

/// The connection is closed if a ping gets no response within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The handle by which callers use the connection. Dropping it closes the connection.
#[derive(Debug)]
pub struct Multiplexer {
    address: String,
    versions: ApiVersionsResponse,
    /// The time at which the SASL session is so close to expiry that a new connection should be used.
    expires_at: Option<std::time::Instant>,
    calls: mpsc::UnboundedSender<QueuedCall>,
}

struct QueuedCall {
    key: ApiKey,
    version: i16,
    body: BytesMut,
    response: oneshot::Sender<Bytes>,
}

/// The state of the task that owns the connection.
struct ConnectionTask {
    peer: Peer,
    /// The frames that the socket has not accepted yet.
    outbox: BytesMut,
    /// The callers that wait for a response, by correlation id.
    waiting: HashMap<i32, oneshot::Sender<Bytes>>,
    /// The time of the last response, or of the first call after an idle period.
    silent_since: Instant,
    /// The time at which a ping was sent, if nothing has arrived since.
    pinged_at: Option<Instant>,
}

impl Multiplexer {
    /// Whether the peer has agreed to respond in any order on this connection.
    pub fn is_accepted_by(peer: &Peer) -> bool {
        peer.versions.unknown_tagged_fields.contains_key(&tag::MULTIPLEXED)
    }

    /// Starts the connection's task.
    pub fn start(peer: Peer) -> Self {
        let (calls, receiver) = mpsc::unbounded_channel();
        let multiplexer = Self {
            address: peer.address.clone(),
            versions: peer.versions.clone(),
            expires_at: peer.expires_at,
            calls,
        };
        let connection = ConnectionTask {
            peer,
            outbox: BytesMut::new(),
            waiting: HashMap::new(),
            silent_since: Instant::now(),
            pinged_at: None,
        };
        run_queue::spawn_detached(async move {
            if let Err(err) = connection.run(receiver).await {
                debug!(%err, "the connection for calls to another broker has ended");
            }
        });
        multiplexer
    }

    /// Whether further calls need a new connection.
    pub fn has_ended(&self) -> bool {
        self.calls.is_closed()
            || self.expires_at.is_some_and(|end| end <= std::time::Instant::now())
    }

    /// Returns the newest version of `R`, up to `newest`, that both sides support.
    pub fn version<R: Message>(&self, newest: i16) -> Result<i16, Error> {
        let known = *R::versions().start()..=newest;
        common_version(&self.address, &self.versions, R::key(), known)
    }

    /// Sends a request in `version` and waits for its response. It may be cancelled at any time.
    pub async fn call<R: Message>(
        &self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let mut body = BytesMut::new();
        request
            .encode_body(&mut body, version)
            .map_err(|err| Error::Unsendable { request: R::key(), reason: err.to_string() })?;
        let body = self.exchange(R::key(), version, body, timeout).await?;
        R::decode_response(body, version).map_err(|err| self.not_kafka(R::key(), &err))
    }

    /// Returns the body of the response. It is not generic, so that it is compiled once for all types of requests.
    async fn exchange(
        &self,
        key: ApiKey,
        version: i16,
        body: BytesMut,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let (response, received) = oneshot::channel();
        // If the task has ended, the call is dropped, and `received` fails.
        let _ = self.calls.send(QueuedCall { key, version, body, response });
        let mut frame = tokio::time::timeout(timeout, received)
            .await
            .map_err(|_| timed_out(&self.address, timeout))?
            .map_err(|_| Error::Closed { address: self.address.clone(), request: key })?;
        ResponseHeader::decode(&mut frame, key.response_header_version(version))
            .map_err(|err| self.not_kafka(key, &err))?;
        Ok(frame)
    }

    fn not_kafka(&self, key: ApiKey, err: &dyn std::fmt::Display) -> Error {
        Error::NotKafka {
            address: self.address.clone(),
            reason: format!("{key:?} response: {err}"),
        }
    }
}

impl ConnectionTask {
    async fn run(mut self, mut calls: mpsc::UnboundedReceiver<QueuedCall>) -> Result<(), Error> {
        let mut timer = pin!(sleep_until(self.next_check()));
        loop {
            // A timer that fires too early is simply set again, so a busy connection hardly ever resets it.
            if self.next_check() < timer.deadline() {
                timer.as_mut().reset(self.next_check());
            }
            tokio::select! {
                biased;
                call = calls.recv() => {
                    let Some(call) = call else { return Ok(()) };
                    self.push(call)?;
                    while let Ok(call) = calls.try_recv() {
                        self.push(call)?;
                    }
                }
                frame = poll_fn(|cx| self.poll_frame(cx)) => self.deliver(frame?),
                () = &mut timer => {
                    self.waiting.retain(|_, caller| !caller.is_closed());
                    let now = Instant::now();
                    if self.waiting.is_empty() && self.peer.expires_at.is_some_and(|end| end <= now.into_std()) {
                        return Ok(());
                    }
                    self.check_silence(now)?;
                    timer.as_mut().reset(self.next_check());
                }
            }
        }
    }

    fn push(&mut self, call: QueuedCall) -> Result<(), Error> {
        if self.waiting.is_empty() {
            self.silent_since = Instant::now();
        }
        self.peer.put_frame(&mut self.outbox, call.key, call.version, &|frame| {
            frame.put_slice(&call.body);
            Ok(())
        })?;
        self.waiting.insert(self.peer.correlation_id, call.response);
        Ok(())
    }

    /// Writes and reads together. A task that read only after its write could block on a peer that is itself blocked on a response.
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Error>> {
        let _ = self.peer.poll_write(cx, &mut self.outbox)?;
        pin!(self.peer.read_frame(ApiKey::ApiVersions)).poll(cx)
    }

    /// Passes a response to its caller. The response to a ping is dropped, and so is one whose caller has given up.
    fn deliver(&mut self, frame: Bytes) {
        self.silent_since = self.peer.used_at.into();
        self.pinged_at = None;
        let correlation_id = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
        if let Some(caller) = correlation_id.and_then(|id| self.waiting.remove(&id)) {
            let _ = caller.send(frame);
        }
    }

    fn next_check(&self) -> Instant {
        match self.pinged_at {
            Some(pinged_at) => pinged_at + PING_TIMEOUT,
            None if self.waiting.is_empty() => self.silent_since + IDLE_SILENCE_MAX,
            None => self.silent_since + BUSY_SILENCE_MAX,
        }
    }

    fn check_silence(&mut self, now: Instant) -> Result<(), Error> {
        if now < self.next_check() {
            return Ok(());
        }
        if self.pinged_at.replace(now).is_some() {
            return Err(timed_out(&self.peer.address, PING_TIMEOUT));
        }
        self.peer.put_request(&mut self.outbox, 0, &ApiVersionsRequest::default())
    }
}
