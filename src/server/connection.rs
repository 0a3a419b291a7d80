//! One client connection. It reads requests, and sends their responses in the same order.
//!
//! ```text
//! socket -> inbox -> frame -> request -> dispatch -> outbox -> socket
//!                                           |           ^
//!                                           +-- waits --+      (a Produce whose replicas or disk are not done)
//! ```
//!
//! One task does all of this, so a response that is ready at once costs no wake-up and no lock. Requests are served one at a time, as in
//! Apache Kafka, with one difference: a Produce that waits for its replicas reserves its place in the outbox, and the next request is
//! served meanwhile. Another broker's frequent calls have a connection on which [all are served at once](multiplexer).
//!
//! If the client disconnects, its waiting Fetch, ShareFetch, JoinGroup or SyncGroup is dropped. Every other request is finished, so
//! that no change is left half done.
//!
//! An idle connection has no buffer. A busy one reuses its buffer, so nothing that outlives a Produce may refer to the request's frame.
//! All but small requests wait for their [`memory`] before they are read and before they are decoded.

mod close_mode;
mod memory;
mod multiplexer;
mod nodes;
mod principal;
mod responses;

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    task::Poll,
    time::{Duration, Instant},
};

use activity::connection::ConnectionActivity;
use cluster::METADATA_VERSION;
use config::Sasl;
use controller::quorum::voters::QuorumHandle;
use host::{
    metrics::SoftwareToken,
    request::{ClientSoftware, Context, ListenerRole, NodeClient},
};
use kafka_protocol::{
    messages::{ApiVersionsRequest, RequestKind},
    protocol::StrBytes,
};
use network::{clock, run_queue::yield_if_due, stream::Stream};
use protocol::{
    api::ApiKey,
    error::DecodeError,
    frame::FrameBuffer,
    request::{self, DecodedRequest, RequestBody, RequestHeader},
    response,
};
use security::{acl::Operation, principal::Principal};
use tokio::{io::AsyncReadExt, net::TcpStream};
use tracing::debug;

use self::{close_mode::CloseMode, memory::ConnectionMemory};
use super::{
    admission::ConnectionAdmission,
    authentication::{
        self, AuthenticationError, AuthenticationStep, SaslAuthenticator, SaslSession,
    },
    dispatch, forwarding,
    handshake::PendingConnection,
    outbox::{Outbox, RequestMeter},
    reply::DispatchOutcome,
    voters,
};
use crate::broker::{Broker, accounts::Accounts, budget::TICK};

/// The most responses that may be pending on a connection, such as those of Produce requests that wait for replicas. At this limit the
/// connection stops reading. Clients keep five requests in flight by default, and may be configured for more.
const PENDING_RESPONSES_MAX: usize = 64;

/// A connection frees its empty buffer after it has been idle for this time.
const IDLE_BUFFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest time between two idle checks, whatever the idle timeout is.
const IDLE_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);

/// A waiting request is dropped this long after the client has closed its side. The client may have shut down only its writes, and still
/// expect the response.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a connection has ended, other than by an end of stream between requests.
#[derive(Debug, derive_more::From)]
enum CloseReason {
    /// The broker closes the connection for this reason, such as an invalid request.
    ByBroker(String),
    /// No bytes were received or sent for `connections.max.idle.ms`.
    Idle,
    /// The client has disconnected while a request was waiting, or while the connection was muted.
    Disconnected,
    /// The peer is a client, and its connection exceeds the connection limits.
    Refused,
    #[from]
    Io(io::Error),
}

/// The state of one accepted connection. Its task owns it, so nothing here needs a lock.
pub(super) struct Connection {
    broker: Arc<Broker>,
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<str>,
    role: ListenerRole,
    admission: ConnectionAdmission,
    /// The first request has shown whether the peer is a client or another node, and the connection limits have been applied.
    is_admitted: bool,
    principal: Principal,
    activity: Arc<ConnectionActivity>,
    /// The SASL session, on a listener that requires authentication.
    session: Option<Box<SaslSession>>,
    /// The client id of the last request.
    client_id: Option<StrBytes>,
    /// The component of another node, such as a fetcher, that the client id claims to be. The claim counts only if the principal has
    /// CLUSTER_ACTION.
    claimed_node: Option<NodeClient>,
    /// Whether the principal is a node's. `None` until the peer first looks like a node.
    has_node_principal: Option<bool>,
    software: ClientSoftware,
    /// Counts the connection in the metrics of its client's software. It is set when the client first names that software.
    software_token: OnceLock<SoftwareToken>,
    /// The time of the last read. Each complete request in the inbox arrived then, because all are served before the next read.
    read_at: Instant,
    inbox: FrameBuffer,
    outbox: Outbox,
    memory: ConnectionMemory,
    /// `connections.max.idle.ms`.
    idle_timeout: Duration,
    /// `socket.request.max.bytes`.
    request_size_max: usize,
    /// The id and the epoch of the broker that sends its heartbeats on this connection.
    heartbeat_sender: Option<(i32, i64)>,
    /// The peer is a [`NodeClient::Witness`]: another node that probes whether this broker is alive.
    is_witness: bool,
    /// The peer is a [`NodeClient::Multiplexer`]: another broker whose requests are served concurrently, with responses in any order.
    is_multiplexed: bool,
    /// The client has sent a ShareFetch on this connection, so its share sessions must be notified when it closes.
    has_share_sessions: bool,
    /// The client is throttled, and no request is read before this time.
    muted_until: Option<Instant>,
    close_mode: CloseMode,
}

impl Connection {
    /// Returns a boxed connection, because each future that took it by value would keep room for copies of it.
    pub(super) fn new(
        broker: Arc<Broker>,
        pending: PendingConnection,
        admission: ConnectionAdmission,
        activity: Arc<ConnectionActivity>,
        role: ListenerRole,
    ) -> Box<Self> {
        activity.set_principal(&pending.principal);
        let config = broker.config();
        Box::new(Self {
            idle_timeout: config.connections_max_idle,
            request_size_max: config.socket_request_max_bytes,
            broker,
            stream: pending.stream,
            peer: activity.address,
            listener: Arc::clone(&activity.listener),
            activity,
            role,
            admission,
            is_admitted: false,
            principal: pending.principal,
            session: None,
            client_id: None,
            claimed_node: None,
            has_node_principal: None,
            software: ClientSoftware::default(),
            software_token: OnceLock::new(),
            read_at: Instant::now(),
            inbox: FrameBuffer::default(),
            outbox: Outbox::default(),
            memory: ConnectionMemory::default(),
            heartbeat_sender: None,
            is_witness: false,
            is_multiplexed: false,
            has_share_sessions: false,
            muted_until: None,
            close_mode: CloseMode::Graceful,
        })
    }

    /// Whether the peer is another controller. The caller then uses [`Self::serve_voter`] in place of [`Self::serve`].
    pub(super) async fn is_voter(&mut self) -> bool {
        voters::is_voter(&mut self.stream, &mut self.inbox).await
    }

    /// Serves another controller, for as long as its session lasts and the ACLs allow it.
    pub(super) async fn serve_voter(mut self: Box<Self>, voters: &QuorumHandle) {
        let broker = &self.broker;
        let principal = &self.principal;
        let is_authorized = || {
            let access = broker.access(principal, self.peer.ip(), ApiKey::Vote);
            access.cluster(Operation::CLUSTER_ACTION).is_ok()
        };
        if is_authorized() {
            self.admission.accept_node(broker, self.peer);
        }
        let authorization = voters::VoterAuthorization {
            session_end_ms: self.session.as_ref().and_then(|session| session.session_end_ms()),
            is_authorized: &is_authorized,
        };
        voters::serve(self.stream, self.inbox, voters, authorization).await;
    }

    /// Runs the SASL exchange. Returns whether the client has authenticated.
    pub(super) async fn authenticate(&mut self, sasl: Arc<Sasl>) -> bool {
        let broker = Arc::clone(&self.broker);
        let (peer, role) = (self.peer, self.role);
        let context = self.context(ApiKey::ApiVersions, 0, None);
        let authenticator = SaslAuthenticator {
            sasl: &sasl,
            timeout: self.idle_timeout,
            api_versions: &|header, body| {
                self.activity.set_client_id(header.client_id.as_deref());
                count_software(&broker, &self.activity, &body, &self.software_token);
                dispatch::api_versions_before_authentication(
                    &broker,
                    &context,
                    header,
                    body,
                    &self.activity,
                )
            },
            evaluate: &|exchange, message| {
                let image = broker.image();
                let config = broker.config();
                let token_key = config.delegation_tokens.as_ref().map(|tokens| &tokens.key);
                // A controller gets its first metadata, and with it the accounts, over a connection that is already authenticated.
                let accounts =
                    if role == ListenerRole::Controller && image.feature(METADATA_VERSION) == 0 {
                        Accounts::own(&sasl, exchange.mechanism())
                    } else {
                        Accounts::Metadata(&image, token_key)
                    };
                exchange.evaluate(message, &sasl, accounts, clock::now())
            },
        };
        let listener_metrics = self.broker.metrics().listener(&self.listener);
        match authentication::authenticate(&mut self.stream, &authenticator).await {
            Ok(client) => {
                listener_metrics.count_authentication(client.user.mechanism);
                self.software = client.software;
                self.principal = client.user.principal.clone();
                self.activity.set_principal(&self.principal);
                let session = SaslSession::new(Arc::clone(&sasl), client.user);
                self.session = Some(Box::new(session));
                self.require_account()
            }
            Err(err) => {
                match err {
                    AuthenticationError::Disconnected(err) => {
                        debug!(%peer, ?err, "the client left before it had authenticated");
                    }
                    AuthenticationError::Protocol(reason) => {
                        self.activity.record_failed_authentication("SASL", &reason);
                        self.log_close(&reason);
                    }
                    AuthenticationError::Refused(mechanism, reason) => {
                        listener_metrics.count_failed_authentication(mechanism);
                        let mechanism = mechanism.map_or("SASL", |it| it.name());
                        self.activity.record_failed_authentication(mechanism, &reason);
                        self.log_close(&format!(
                            "the authentication at {} is refused: {reason}",
                            self.listener
                        ));
                    }
                }
                self.stream.close();
                false
            }
        }
    }

    /// Checks a request against the SASL session, which may have expired or be re-authenticating. `None` lets the request be served.
    fn check_session(&mut self, request: &DecodedRequest) -> Option<AuthenticationStep> {
        let session = self.session.as_mut()?;
        let image = self.broker.image();
        let config = self.broker.config();
        let token_key = config.delegation_tokens.as_ref().map(|tokens| &tokens.key);
        let accounts = Accounts::Metadata(&image, token_key);
        match session.check_request(&request.body, accounts, Instant::now(), clock::now()) {
            AuthenticationStep::Serve => None,
            other => Some(other),
        }
    }

    /// Handles a step of a re-authentication, after the responses to all earlier requests.
    async fn reauthenticate(
        &mut self,
        header: &RequestHeader,
        step: AuthenticationStep,
    ) -> Result<(), CloseReason> {
        self.drain_outbox().await?;
        let (response, refusal_reason) = match step {
            AuthenticationStep::Serve => return Ok(()),
            // The client may have gone on with another token.
            AuthenticationStep::Respond(response) if self.require_account() => (response, None),
            AuthenticationStep::Respond(_) => {
                return Err(CloseReason::ByBroker("its account has been removed".to_owned()));
            }
            AuthenticationStep::Refused(response, reason) => (response, Some(reason)),
            AuthenticationStep::Close(reason) => {
                self.activity.record_failed_authentication("SASL", &reason);
                return Err(CloseReason::ByBroker(format!(
                    "the re-authentication fails: {reason}"
                )));
            }
            AuthenticationStep::Expired => {
                let listener = self.broker.metrics().listener(&self.listener);
                listener.expired.fetch_add(1, Relaxed);
                let reason = "its SASL session has expired, and it has not re-authenticated";
                return Err(CloseReason::ByBroker(reason.to_owned()));
            }
        };
        if let (Some(reason), Some(session)) = (&refusal_reason, &self.session) {
            self.activity.record_failed_authentication("SASL", reason);
            tokio::time::sleep(session.refusal_delay()).await;
        }
        let encoded = response::to_frame(header, &response)
            .map_err(|err| CloseReason::ByBroker(err.to_string()))?;
        let sent = tokio::time::timeout(self.idle_timeout, self.stream.send(&encoded));
        sent.await.map_err(|_| CloseReason::Idle)??;
        match refusal_reason {
            None => Ok(()),
            Some(reason) => {
                Err(CloseReason::ByBroker(format!("the re-authentication is refused: {reason}")))
            }
        }
    }

    /// Serves the client until it disconnects, breaks the protocol or times out. The reason is logged once, with the peer's address.
    pub(super) async fn serve(mut self: Box<Self>) {
        self.set_close_mode(CloseMode::Reset);
        let result = self.run().await;
        match result {
            Ok(()) if self.is_witness => {
                let broker = Arc::clone(&self.broker);
                broker.probes.serve(Box::pin(self.serve_witness())).await;
            }
            _ => Box::pin(self.close(result)).await,
        }
    }

    /// Continues a witness's connection on the thread for probes.
    async fn serve_witness(mut self: Box<Self>) {
        let result = match self.stream.move_to_current_runtime() {
            Ok(()) => self.run().await,
            Err(err) => Err(err.into()),
        };
        self.close(result).await;
    }

    /// Reads requests and writes responses, until the client disconnects, the broker stops or the peer turns out to be a witness.
    async fn run(&mut self) -> Result<(), CloseReason> {
        let idle_timer = tokio::time::sleep(self.idle_timeout.min(IDLE_BUFFER_TIMEOUT));
        let stopping = self.broker.stopping();
        tokio::pin!(idle_timer, stopping);
        let mut last_active_at = Instant::now();
        self.read_at = last_active_at;
        let mut is_stopping = false;
        let was_witness = self.is_witness;
        loop {
            self.serve_buffered().await?;
            // A witness's connection returns here, and continues on another thread.
            if (is_stopping || self.is_witness != was_witness) && self.outbox.is_empty() {
                return Ok(());
            }
            if let Some(until) = self.muted_until.filter(|_| !is_stopping) {
                tokio::select! {
                    biased;
                    (meter, reply) = self.outbox.next() => self.write(meter, reply).await?,
                    () = &mut stopping => is_stopping = true,
                    () = tokio::time::sleep_until(until.into()) => self.muted_until = None,
                    () = wait_for_half_close(self.stream.socket()) => return Err(CloseReason::Disconnected),
                    () = self.memory.tick_while_muted(&mut self.inbox) => (),
                }
                last_active_at = Instant::now();
                continue;
            }
            // The kernel is allowed to hold back the rest of a frame, which saves wake-ups. That is turned off while other requests wait
            // for this connection's memory, because the client's pace is then measured by the bytes that have been read.
            let may_await_whole_frame = 0 < self.inbox.missing() && !self.memory.is_contended();
            self.stream.anticipate(if may_await_whole_frame { self.inbox.missing() } else { 0 })?;
            let is_reading = !is_stopping && self.outbox.ordered_count() < PENDING_RESPONSES_MAX;
            last_active_at = tokio::select! {
                biased;
                (meter, reply) = self.outbox.next() => {
                    self.write(meter, reply).await?;
                    Instant::now()
                }
                // On shutdown, the requests already read get their responses, and no more are read: a busy client always has another.
                () = &mut stopping, if !is_stopping => {
                    is_stopping = true;
                    continue;
                }
                ready = self.stream.readable(), if is_reading => {
                    ready?;
                    if let Some(size) = self.buffer_size_to_reserve() {
                        self.reserve_buffer(size).await?;
                        if self.inbox.reserved() < size || self.muted_until.is_some() {
                            last_active_at = Instant::now();
                            continue;
                        }
                    }
                    if !self.read().await? {
                        return Ok(());
                    }
                    self.read_at = Instant::now();
                    self.read_at
                }
                // The timer is not reset for each request. When it fires, this branch measures the real idle time and sets it again.
                () = &mut idle_timer => {
                    let idle_for = last_active_at.elapsed();
                    if self.idle_timeout <= idle_for {
                        return Err(CloseReason::Idle);
                    }
                    if IDLE_BUFFER_TIMEOUT <= idle_for && self.inbox.is_empty() {
                        self.memory.free_buffer(&mut self.inbox);
                        self.inbox = FrameBuffer::default();
                        self.outbox.shrink();
                    }
                    let mut next = next_idle_check(last_active_at, idle_for, self.idle_timeout);
                    if !self.memory.is_idle() {
                        next = next.min(last_active_at + idle_for + TICK);
                        if self.memory.tick_while_reading(&mut self.inbox, is_reading) {
                            let reason = "the client sends a request too slowly";
                            return Err(memory::record_eviction(&self.broker.budget, reason));
                        }
                    }
                    idle_timer.as_mut().reset(next.into());
                    continue;
                }
            };
            let period = if self.memory.is_idle() { IDLE_BUFFER_TIMEOUT } else { TICK };
            if period < idle_timer.deadline().duration_since(last_active_at.into()) {
                idle_timer.as_mut().reset((last_active_at + period.min(self.idle_timeout)).into());
            }
        }
    }

    /// Reads the available bytes, as far as the buffer has room. Returns `false` when the client has closed the connection.
    async fn read(&mut self) -> Result<bool, CloseReason> {
        let mut room = self.inbox.frugal_room();
        // The read is polled only once, because no response is sent while this waits. Unlike `try_read_buf`, it infers from a short read
        // that the socket is drained, which saves a system call for each request.
        let mut read = pin!(self.stream.read_buf(&mut room));
        match poll_fn(|cx| Poll::Ready(read.as_mut().poll(cx))).await {
            Poll::Ready(Ok(size)) => Ok(size > 0),
            Poll::Ready(Err(err)) => Err(err.into()),
            Poll::Pending => Ok(true),
        }
    }

    /// Serves every whole request in the buffer.
    async fn serve_buffered(&mut self) -> Result<(), CloseReason> {
        while self.outbox.ordered_count() < PENDING_RESPONSES_MAX && self.muted_until.is_none() {
            let next = self.inbox.next(self.request_size_max).map_err(|err| {
                self.activity.record_oversized(err, self.inbox.arrived());
                CloseReason::ByBroker(err.to_string())
            })?;
            let Some(frame) = next else { break };
            yield_if_due().await;
            self.serve_frame(frame).await?;
        }
        Ok(())
    }

    /// Builds the handler's context for a request that has just arrived.
    fn context(&self, api_key: ApiKey, version: i16, client_id: Option<StrBytes>) -> Context {
        let access = self.broker.access(&self.principal, self.peer.ip(), api_key);
        Context {
            received_at: Instant::now(),
            now: clock::now(),
            version,
            client_id,
            software: self.software,
            node: None,
            principal: self.principal.clone(),
            by_token: self.session.as_ref().is_some_and(|session| session.uses_delegation_token()),
            access: access.observed_by(&self.activity),
            peer: self.peer.ip(),
            port: self.peer.port(),
            listener: Arc::clone(&self.listener),
            usage: None,
            role: self.role,
            is_relayed: false,
        }
    }

    /// Gives the header the connection's own copy of the client id. A slice of the frame would keep the whole frame in memory.
    fn update_client_id(&mut self, header: &mut RequestHeader) {
        if self.client_id != header.client_id {
            self.client_id = header.client_id.as_deref().map(|id| id.to_owned().into());
            self.activity.set_client_id(self.client_id.as_deref());
            let client_id = self.client_id.as_deref().unwrap_or_default();
            self.claimed_node = NodeClient::claimed_by(client_id.as_bytes());
        }
        header.client_id.clone_from(&self.client_id);
    }

    fn reject_invalid_request(&self, err: &DecodeError) -> CloseReason {
        self.activity.record_invalid_request(err);
        CloseReason::ByBroker(err.to_string())
    }

    /// Decodes one request, dispatches it, and sends or queues its response.
    async fn serve_frame(&mut self, frame: bytes::Bytes) -> Result<(), CloseReason> {
        let size = frame.len();
        // A multiplexed call gets a copy of its frame, because it outlives the reads that follow it, and must not keep their buffer alive.
        let frame = if self.is_multiplexed { bytes::Bytes::copy_from_slice(&frame) } else { frame };
        // In a cluster the frame is kept, because the request may have to be forwarded to the controller unchanged.
        let frame_to_forward = (!self.broker.link().is_alone()).then(|| frame.clone());
        let checked = request::check(frame).map_err(|err| self.reject_invalid_request(&err))?;
        let api_key = checked.header().api_key;
        self.memory.begin_request(api_key);
        let grant = self.reserve_decoded(&checked, size).await?;
        let mut request = checked.decode().map_err(|err| self.reject_invalid_request(&err))?;
        if let Some(step) = self.check_session(&request) {
            let header = RequestHeader { client_id: None, ..request.header };
            drop((request, frame_to_forward, grant));
            self.memory.finish_request(&mut self.inbox);
            return Box::pin(self.reauthenticate(&header, step)).await;
        }
        self.update_client_id(&mut request.header);
        if let RequestBody::Codec(RequestKind::ApiVersions(body)) = &request.body {
            self.software = ClientSoftware::of(body);
            count_software(&self.broker, &self.activity, body, &self.software_token);
        }
        if !self.role.serves(api_key) {
            let reason = format!(
                "{api_key:?} is not served on a listener of controllers. A client has reached the controller's port by mistake: check \
                 its bootstrap servers, the published ports and advertised.listeners"
            );
            self.activity.record_invalid_request(&reason);
            return Err(CloseReason::ByBroker(reason));
        }
        let is_follower_fetch = self.is_follower_fetch(&request);
        if self.has_node_principal.is_none() && (self.claimed_node.is_some() || is_follower_fetch) {
            Box::pin(self.classify_principal(api_key)).await;
        }
        let ctx = self.request_context(api_key, request.header.version, size, is_follower_fetch);
        if !self.is_admitted {
            self.admit(ctx.node)?;
        }
        let usage = ctx.usage.clone();
        self.activity.count_request(size, ctx.now);
        let mut meter = RequestMeter {
            api_key: request.header.api_key,
            version: ctx.version,
            size,
            is_follower_fetch,
            grant: grant.map(|grant| self.memory.hold_grant(grant)),
            read_at: self.read_at,
            handler_started_at: ctx.received_at,
            delayed_at: None,
            response_queued_at: None,
        };
        if let RequestBody::Codec(RequestKind::BrokerHeartbeat(heartbeat)) = &request.body
            && ctx.access.has_cluster(Operation::CLUSTER_ACTION)
        {
            self.heartbeat_sender = Some((heartbeat.broker_id.0, heartbeat.broker_epoch));
        }
        if api_key == ApiKey::ApiVersions {
            self.is_witness |= ctx.node == Some(NodeClient::Witness);
            self.is_multiplexed |= ctx.node == Some(NodeClient::Multiplexer);
        } else if self.is_witness {
            return Err(CloseReason::ByBroker(format!("a witness has sent {api_key:?}")));
        } else if self.is_multiplexed {
            return self.spawn_multiplexed_call(ctx, request, meter);
        }
        self.has_share_sessions |= api_key == ApiKey::ShareFetch;
        self.memory.limit_share_fetch_wait(&mut request);
        let broker = &self.broker;
        let activity = Some(&self.activity);
        let dispatched =
            match frame_to_forward.filter(|_| forwarding::should_forward(broker, &ctx, &request)) {
                Some(frame) => forwarding::forward(broker, ctx, request, activity, frame),
                None => dispatch::dispatch(broker, ctx, request, activity, self.memory.held()),
            };
        if !matches!(dispatched, DispatchOutcome::InOrder(_)) {
            self.memory.finish_request(&mut self.inbox);
        }
        match dispatched.charge_to(usage) {
            DispatchOutcome::Ready(reply) if self.outbox.is_empty() => {
                self.write(meter, reply).await?
            }
            DispatchOutcome::Ready(reply) => {
                meter.response_queued_at = Some(Instant::now());
                self.outbox.push(meter, reply);
            }
            DispatchOutcome::InOrder(pending) => {
                // The next request must wait until this one is done, but earlier responses may be sent meanwhile.
                if meter.api_key == ApiKey::Fetch {
                    meter.delayed_at = Some(Instant::now());
                }
                self.outbox.push_pending(meter, pending);
                match meter.api_key {
                    ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::ShareFetch | ApiKey::SyncGroup => {
                        self.drain_outbox_unless_closed(api_key).await?;
                    }
                    // Other requests may change state, so they are finished even if the client disconnects.
                    _ => self.drain_outbox().await?,
                }
            }
            DispatchOutcome::Pipelined(pending) => {
                meter.delayed_at = Some(Instant::now());
                self.outbox.push_pending(meter, pending);
            }
        }
        Ok(())
    }
}

/// Counts a connection in the metrics of its client's software, unless `token` shows that it is already counted.
fn count_software(
    broker: &Broker,
    activity: &ConnectionActivity,
    body: &ApiVersionsRequest,
    token: &OnceLock<SoftwareToken>,
) {
    let name = &body.client_software_name;
    let version = &body.client_software_version;
    if token.get().is_none()
        && let Some(new) =
            broker.metrics().listener(&activity.listener).count_software(name, version)
    {
        token.get_or_init(|| new);
        activity.set_software(name, version);
    }
}

/// Returns the time of the next idle check, for a connection that has been idle for `idle_for` since `last_active_at`.
/// The first check frees the buffer, and later ones enforce `idle_timeout`.
fn next_idle_check(last_active_at: Instant, idle_for: Duration, idle_timeout: Duration) -> Instant {
    let next = if idle_for < IDLE_BUFFER_TIMEOUT {
        IDLE_BUFFER_TIMEOUT
    } else {
        idle_for.saturating_add(IDLE_CHECK_INTERVAL_MAX)
    };
    last_active_at + next.min(idle_timeout)
}

/// Completes [`HALF_CLOSED_TIMEOUT`] after the client has closed its side of the connection.
async fn wait_for_half_close(socket: &TcpStream) {
    platform::socket::closed(socket).await;
    tokio::time::sleep(HALF_CLOSED_TIMEOUT).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_timeout_is_checked_before_the_idle_timeout() {
        let now = Instant::now();
        let minute = Duration::from_secs(60);
        let checks = [
            (Duration::ZERO, minute, IDLE_BUFFER_TIMEOUT),
            (IDLE_BUFFER_TIMEOUT, minute, minute),
            (Duration::ZERO, IDLE_BUFFER_TIMEOUT / 2, IDLE_BUFFER_TIMEOUT / 2),
        ];
        for (idle_for, idle_timeout, after) in checks {
            assert_eq!(next_idle_check(now, idle_for, idle_timeout), now + after);
        }
    }

    /// With `connections.max.idle.ms=-1` there is no deadline to wake up for.
    #[test]
    fn a_connection_without_an_idle_timeout_is_checked_daily() {
        let now = Instant::now();
        assert_eq!(next_idle_check(now, Duration::ZERO, Duration::MAX), now + IDLE_BUFFER_TIMEOUT);
        let day = Duration::from_secs(24 * 3600);
        for idle_for in [IDLE_BUFFER_TIMEOUT, day, 365 * day] {
            let next = next_idle_check(now, idle_for, Duration::MAX);
            assert!(now + idle_for + day <= next, "{idle_for:?}");
        }
    }

    #[test]
    fn the_task_of_a_connection_is_small() {
        fn size_of_future<F>(_: fn(Box<Connection>) -> F) -> usize {
            size_of::<F>()
        }
        // Every idle connection has one. A rare step with a large future belongs in `Box::pin`.
        let size = size_of_future(Connection::serve);
        assert!(size <= 3200, "{size} bytes");
    }
}
