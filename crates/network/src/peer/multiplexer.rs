//! A connection that carries any number of calls at once. The peer responds to each when that is done, so a slow call delays no other.
//!
//! - One task owns the connection. It writes all calls that have gathered since its last turn together.
//! - A call that times out leaves the connection open, because it says nothing about the network. The task pings a silent peer, and
//!   closes the connection only if the ping gets no response.
//! - The pings of an idle connection keep it known to firewalls.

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
use protocol::{ApiKey, extensions::tag, message::Message};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep_until},
};
use tracing::debug;

use super::{Error, Peer, common_version, silent};
use crate::run_queue;

const LOG: &str = "sordini::broker::link";

/// How long the peer may be silent before it is pinged, while calls wait and while none does.
const BUSY_SILENCE_MAX: Duration = Duration::from_secs(1);
const IDLE_SILENCE_MAX: Duration = Duration::from_secs(15);

const PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The handle by which callers use the connection. Dropping it closes the connection.
#[derive(Debug)]
pub struct Multiplexer {
    address: String,
    versions: ApiVersionsResponse,
    /// When the SASL session is so close to expiry that a new connection should be used.
    ends_at: Option<std::time::Instant>,
    calls: mpsc::UnboundedSender<Call>,
}

struct Call {
    key: ApiKey,
    version: i16,
    body: BytesMut,
    response: oneshot::Sender<Bytes>,
}

/// The state of the task.
struct Connection {
    peer: Peer,
    /// Frames that the socket has not taken yet.
    outbox: BytesMut,
    /// The callers that wait for a frame, by correlation id.
    waiting: HashMap<i32, oneshot::Sender<Bytes>>,
    /// The time of the last response, or of the call that ended an idle time.
    silent_since: Instant,
    /// When a ping was sent, if nothing has arrived since.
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
            ends_at: peer.ends_at,
            calls,
        };
        let connection = Connection {
            peer,
            outbox: BytesMut::new(),
            waiting: HashMap::new(),
            silent_since: Instant::now(),
            pinged_at: None,
        };
        run_queue::spawn_detached(async move {
            if let Err(err) = connection.run(receiver).await {
                debug!(target: LOG, %err, "the connection for calls to another broker has ended");
            }
        });
        multiplexer
    }

    /// Whether further calls need a new connection.
    pub fn has_ended(&self) -> bool {
        self.calls.is_closed() || self.ends_at.is_some_and(|end| end <= std::time::Instant::now())
    }

    /// The newest version of `R`, up to `newest`, that both sides know.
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
        let encoded = request.encode_body(&mut body, version);
        encoded.map_err(|err| Error::Unsendable { request: R::key(), reason: err.to_string() })?;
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
        let _ = self.calls.send(Call { key, version, body, response });
        let in_time = tokio::time::timeout(timeout, received).await;
        let received = in_time.map_err(|_| silent(&self.address, timeout))?;
        let mut frame =
            received.map_err(|_| Error::Closed { address: self.address.clone(), request: key })?;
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

impl Connection {
    async fn run(mut self, mut calls: mpsc::UnboundedReceiver<Call>) -> Result<(), Error> {
        let mut timer = pin!(sleep_until(self.next_check()));
        loop {
            // A timer that is too early is set again when it fires, so a busy connection hardly touches it.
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
                    if self.waiting.is_empty() && self.peer.ends_at.is_some_and(|end| end <= now.into_std()) {
                        return Ok(());
                    }
                    self.check_silence(now)?;
                    timer.as_mut().reset(self.next_check());
                }
            }
        }
    }

    fn push(&mut self, call: Call) -> Result<(), Error> {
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
        pin!(self.peer.frame(ApiKey::ApiVersions)).poll(cx)
    }

    /// Drops the response to a ping, and one whose caller has given up.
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
            return Err(silent(&self.peer.address, PING_TIMEOUT));
        }
        self.peer.put_request(&mut self.outbox, 0, &ApiVersionsRequest::default())
    }
}
