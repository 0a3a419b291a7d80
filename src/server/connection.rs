//! One connection: bytes in, requests in order, answers out in the same order.
//!
//! ```text
//! socket -> inbox -> frame -> request -> dispatch -> outbox -> socket
//!                                           |           ^
//!                                           +-- waits --+      (a Produce whose replicas or disk are not done)
//! ```
//!
//! Everything happens in one task, so an answer that is ready at once costs no wake-up and no lock.
//! Requests are served one at a time, as Kafka's own broker does, with one difference: a Produce that
//! waits for its replicas leaves its place in the outbox and lets the next request be served.
//!
//! If the client disconnects, its waiting Fetch, ShareFetch, JoinGroup or SyncGroup is dropped. Every other request is finished, so
//! that no change is left half done.
//!
//! An idle connection has no buffer. A busy one reuses its buffer, so nothing that outlives a Produce may refer to the request's frame.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    task::Poll,
    time::{Duration, Instant},
};

use config::Sasl;
use kafka_protocol::{messages::RequestKind, protocol::StrBytes};
use network::{clock, stream::Stream};
use protocol::{
    ApiKey,
    frame::Inbox,
    messages::ApiVersionsRequest,
    request::{self, Body, Header, Request},
    response,
};
use replication::controller::voters::Voters;
use security::{acl::Operation, principal::Principal};
use tokio::{
    io::{AsyncReadExt, Interest},
    net::TcpStream,
};
use tracing::{debug, info};

use super::{
    authentication::{self, Ended, Entrance, Met, Session},
    dispatch,
    door::Guest,
    files, forwarding,
    outbox::{Meter, Outbox},
    probes,
    reply::{Dispatched, Reply},
    voters,
};
use crate::{
    api::fetch,
    broker::{Broker, accounts::Accounts, membership::witness},
    metrics::SoftwareToken,
    request::{Context, Role, Software, quotas::Throttling},
    services::activity::connection::Activity,
};

/// Requests of one connection that may wait for replicas at the same time. Clients keep five in
/// flight by default; the rest of this number is for those that were configured otherwise.
const WAITING_MAX: usize = 64;

/// How long an empty buffer outlives the request it was made for.
const BUFFER_KEPT: Duration = Duration::from_secs(2);

/// The longest time between two looks at a connection, however long it may be silent.
const RING_MAX: Duration = Duration::from_secs(24 * 3600);

/// Stands for no timeout, where a deadline is needed.
const NEVER: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// How long a request waits for what it waits for when its client has closed its end. One that only reads from then on
/// looks the same.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(2);

/// Why a connection ended before its client ended it.
#[derive(Debug)]
enum Fault {
    /// The client sent what is not a request.
    Protocol(String),
    /// Nothing came or went for `connections.max.idle.ms`.
    Idle,
    /// The client has closed it, and there is something to wait for that nobody waits for any more.
    Gone,
    Io(io::Error),
}

impl From<io::Error> for Fault {
    fn from(err: io::Error) -> Self {
        Self::Io(err)
    }
}

pub(super) struct Connection {
    broker: Arc<Broker>,
    stream: Stream,
    peer: SocketAddr,
    listener: Arc<str>,
    role: Role,
    principal: Principal,
    activity: Arc<Activity>,
    /// What the client has logged in with, where it had to.
    session: Option<Box<Session>>,
    /// As its last request said.
    client_id: Option<StrBytes>,
    software: Software,
    /// Set when the client first names its software.
    software_token: OnceLock<SoftwareToken>,
    /// When bytes were last read. Each whole request in the inbox was completed then, because all are served before the next read.
    read_at: Instant,
    inbox: Inbox,
    outbox: Outbox,
    idle_max: Duration,
    frame_max: usize,
    /// The broker that sends its heartbeats here, with its epoch.
    heartbeats_of: Option<(i32, i64)>,
    /// Another broker probes this one here.
    is_of_witness: bool,
    /// Members of share groups have fetched here.
    has_share_sessions: bool,
    /// By the client's quotas nothing is read before this.
    muted_until: Option<Instant>,
}

impl Connection {
    pub(super) fn new(
        broker: Arc<Broker>,
        guest: Guest,
        activity: Arc<Activity>,
        role: Role,
    ) -> Self {
        activity.set_principal(&guest.principal);
        let config = broker.config();
        Self {
            idle_max: config.connections_max_idle,
            frame_max: config.socket_request_max_bytes,
            broker,
            stream: guest.stream,
            peer: activity.address,
            listener: Arc::clone(&activity.listener),
            activity,
            role,
            principal: guest.principal,
            session: None,
            client_id: None,
            software: Software::default(),
            software_token: OnceLock::new(),
            read_at: Instant::now(),
            inbox: Inbox::default(),
            outbox: Outbox::default(),
            heartbeats_of: None,
            is_of_witness: false,
            has_share_sessions: false,
            muted_until: None,
        }
    }

    /// Is it another controller? Then the connection is not served here, but by [`Self::serve_voter`].
    pub(super) async fn is_of_voter(&mut self) -> bool {
        voters::is_voter(&mut self.stream, &mut self.inbox).await
    }

    /// Serves another controller, for as long as its session lasts and the ACLs allow it.
    pub(super) async fn serve_voter(self, voters: &Voters) {
        let (broker, principal) = (&self.broker, &self.principal);
        let is_authorized = || {
            let access = broker.access(principal, self.peer.ip(), ApiKey::Vote);
            access.cluster(Operation::CLUSTER_ACTION).is_ok()
        };
        let admission = voters::Admission {
            ends_at: self.session.as_ref().and_then(|it| it.ends_at()),
            is_authorized: &is_authorized,
        };
        voters::serve(self.stream, self.inbox, voters, admission).await;
    }

    /// Has the client log in. Returns whether the connection may be served.
    pub(super) async fn has_logged_in(&mut self, sasl: Arc<Sasl>) -> bool {
        let (broker, peer) = (Arc::clone(&self.broker), self.peer);
        let context = self.context(ApiKey::ApiVersions, 0, None);
        let entrance = Entrance {
            sasl: &sasl,
            patience: self.idle_max,
            versions: &|header, asked| {
                self.activity.set_client_id(header.client_id.as_deref());
                count_software(&broker, &self.activity, &asked, &self.software_token);
                dispatch::versions(&broker, &context, header, asked)
            },
            take: &|exchange, message| {
                let (image, config) = (broker.image(), broker.config());
                let tokens = config.delegation_tokens.as_ref().map(|it| &it.key);
                let accounts = Accounts::Metadata(&image, tokens);
                exchange.take(message, &sasl, accounts, clock::now())
            },
        };
        let counts = self.broker.metrics().listener(&self.listener);
        match authentication::log_in(&mut self.stream, &entrance).await {
            Ok(entered) => {
                counts.logged_in(entered.login.mechanism);
                self.software = entered.software;
                self.principal = entered.login.principal.clone();
                self.activity.set_principal(&self.principal);
                let session = Session::new(Arc::clone(&sasl), entered.login);
                self.session = Some(Box::new(session));
                true
            }
            Err(ended) => {
                match ended {
                    Ended::Gone(err) => {
                        debug!(%peer, ?err, "the client left before it had logged in");
                    }
                    Ended::Protocol(reason) => {
                        self.activity.record_failed_login("SASL", &reason);
                        self.tell(&reason);
                    }
                    Ended::Refused(mechanism, reason) => {
                        counts.refused_login(mechanism);
                        let mechanism = mechanism.map_or("SASL", |it| it.name());
                        self.activity.record_failed_login(mechanism, &reason);
                        self.tell(&format!(
                            "the login at {} is refused: {reason}",
                            self.listener
                        ));
                    }
                }
                self.stream.close();
                false
            }
        }
    }

    /// Looks at a request where a login may end. `None`: it is to be served.
    fn meet(&mut self, request: &Request) -> Option<Met> {
        let session = self.session.as_mut()?;
        let (image, config) = (self.broker.image(), self.broker.config());
        let tokens = config.delegation_tokens.as_ref().map(|it| &it.key);
        let accounts = Accounts::Metadata(&image, tokens);
        match session.meet(&request.body, accounts, Instant::now(), clock::now()) {
            Met::Request => None,
            other => Some(other),
        }
    }

    /// Answers a part of a new login, after all that was asked before.
    async fn log_in_again(&mut self, header: &Header, met: Met) -> Result<(), Fault> {
        self.answer().await?;
        let (answer, refused) = match met {
            Met::Request => return Ok(()),
            Met::Login(answer) => (answer, None),
            Met::Refused(answer, reason) => (answer, Some(reason)),
            Met::Closed(reason) => {
                self.activity.record_failed_login("SASL", &reason);
                return Err(Fault::Protocol(format!("a new login fails: {reason}")));
            }
            Met::Ended => {
                let listener = self.broker.metrics().listener(&self.listener);
                listener.expired.fetch_add(1, Relaxed);
                let why = "its login has ended, and it has not logged in again";
                return Err(Fault::Protocol(why.to_owned()));
            }
        };
        if let (Some(reason), Some(session)) = (&refused, &self.session) {
            self.activity.record_failed_login("SASL", reason);
            tokio::time::sleep(session.refusal_delay()).await;
        }
        let encoded = response::encode(header, &answer);
        let encoded = encoded.map_err(|err| Fault::Protocol(err.to_string()))?;
        let sent = tokio::time::timeout(self.idle_max, self.stream.send(&encoded));
        sent.await.map_err(|_| Fault::Idle)??;
        match refused {
            None => Ok(()),
            Some(reason) => Err(Fault::Protocol(format!("a new login is refused: {reason}"))),
        }
    }

    /// Serves the client until it leaves, misbehaves or falls silent. What ends a connection is
    /// logged here, once, with the peer's address; at a lower level if it was just now.
    pub(super) async fn serve(mut self) {
        let ended = self.run().await;
        match ended {
            Ok(()) if self.is_of_witness => probes::serve(Box::pin(self.serve_witness())).await,
            _ => self.close(ended).await,
        }
    }

    async fn serve_witness(mut self) {
        let ended = match self.stream.move_to_current_runtime() {
            Ok(()) => self.run().await,
            Err(err) => Err(err.into()),
        };
        self.close(ended).await;
    }

    async fn close(mut self, ended: Result<(), Fault>) {
        match ended {
            Ok(()) | Err(Fault::Gone) => {
                debug!(peer = %self.peer, "the client closed the connection")
            }
            Err(Fault::Io(err)) => debug!(peer = %self.peer, %err, "the connection broke"),
            Err(Fault::Idle) => {
                let listener = self.broker.metrics().listener(&self.listener);
                listener.expired.fetch_add(1, Relaxed);
                let silent_ms = self.idle_max.as_millis();
                self.tell(&format!(
                    "silent for {silent_ms} ms (connections.max.idle.ms)"
                ));
            }
            Err(Fault::Protocol(reason)) => self.tell(&reason),
        }
        self.stream.close();
        if self.has_share_sessions {
            self.broker.shares().disconnected(self.peer);
        }
        if let Some((id, epoch)) = self.heartbeats_of
            && let Some(controller) = self.broker.link().active()
        {
            drop(self.stream);
            controller.look_after(id, epoch).await;
        }
    }

    /// Says why the connection is closed, unless the same was said of this client a short while ago.
    fn tell(&self, reason: &str) {
        let (peer, client_id) = (self.peer, self.client_id.as_deref());
        if self.broker.should_log(peer.ip(), reason) {
            info!(%peer, client_id, "closing the connection: {reason}");
        } else {
            debug!(%peer, client_id, "closing the connection: {reason}");
        }
    }

    async fn run(&mut self) -> Result<(), Fault> {
        let idle = tokio::time::sleep(self.idle_max.min(BUFFER_KEPT));
        let stopping = self.broker.stopping();
        tokio::pin!(idle, stopping);
        let mut active_at = Instant::now();
        self.read_at = active_at;
        let mut is_stopping = false;
        let was_of_witness = self.is_of_witness;
        loop {
            self.serve_buffered().await?;
            // The connection of a witness goes on in another thread.
            if (is_stopping || self.is_of_witness != was_of_witness) && self.outbox.is_empty() {
                return Ok(());
            }
            if let Some(until) = self.muted_until.filter(|_| !is_stopping) {
                tokio::select! {
                    biased;
                    (meter, reply) = self.outbox.next() => self.write(meter, reply).await?,
                    () = &mut stopping => is_stopping = true,
                    () = tokio::time::sleep_until(until.into()) => self.muted_until = None,
                    () = hung_up(self.stream.socket()) => return Err(Fault::Gone),
                }
                active_at = Instant::now();
                continue;
            }
            self.stream.anticipate(self.inbox.missing())?;
            active_at = tokio::select! {
                biased;
                (meter, reply) = self.outbox.next() => {
                    self.write(meter, reply).await?;
                    Instant::now()
                }
                // What has been asked is answered, nothing more is read: from a client that never pauses there
                // is always more.
                () = &mut stopping, if !is_stopping => {
                    is_stopping = true;
                    continue;
                }
                ready = self.stream.readable(), if !is_stopping && self.outbox.len() < WAITING_MAX => {
                    ready?;
                    if !self.read().await? {
                        return Ok(());
                    }
                    self.read_at = Instant::now();
                    self.read_at
                }
                // The timer is not moved on every request: when it rings it looks how long it has
                // really been and sets itself anew.
                () = &mut idle => {
                    let silent = active_at.elapsed();
                    if self.idle_max <= silent {
                        return Err(Fault::Idle);
                    }
                    if BUFFER_KEPT <= silent && self.inbox.is_empty() {
                        self.inbox = Inbox::default();
                    }
                    idle.as_mut().reset(next_ring(active_at, silent, self.idle_max).into());
                    continue;
                }
            };
            if BUFFER_KEPT < idle.deadline().duration_since(active_at.into()) {
                let next = next_ring(active_at, Duration::ZERO, self.idle_max);
                idle.as_mut().reset(next.into());
            }
        }
    }

    /// Reads what has arrived, up to the buffer's room. `false` when the client has closed.
    async fn read(&mut self) -> Result<bool, Fault> {
        let mut room = self.inbox.room();
        // Once: who waits here answers nobody. And not by `try_read_buf`, which does not know by a short read that nothing is
        // left, as this does: each request would cost a call more that only says so.
        let mut read = pin!(self.stream.read_buf(&mut room));
        match poll_fn(|cx| Poll::Ready(read.as_mut().poll(cx))).await {
            Poll::Ready(Ok(size)) => Ok(size > 0),
            Poll::Ready(Err(err)) => Err(err.into()),
            Poll::Pending => Ok(true),
        }
    }

    /// Serves every whole request in the buffer.
    async fn serve_buffered(&mut self) -> Result<(), Fault> {
        while self.outbox.len() < WAITING_MAX && self.muted_until.is_none() {
            let next = self.inbox.next(self.frame_max).map_err(|err| {
                self.activity.record_oversized(err, self.inbox.arrived());
                Fault::Protocol(err.to_string())
            })?;
            let Some(frame) = next else { break };
            self.serve_frame(frame).await?;
        }
        Ok(())
    }

    /// What handlers may know of a request that has come now.
    fn context(&self, api_key: ApiKey, version: i16, client_id: Option<StrBytes>) -> Context {
        let access = self.broker.access(&self.principal, self.peer.ip(), api_key);
        Context {
            received_at: Instant::now(),
            now: clock::now(),
            version,
            client_id,
            software: self.software,
            principal: self.principal.clone(),
            by_token: self.session.as_ref().is_some_and(|it| it.is_by_token()),
            access: access.observed_by(&self.activity),
            peer: self.peer.ip(),
            port: self.peer.port(),
            listener: Arc::clone(&self.listener),
            usage: None,
            role: self.role,
        }
    }

    /// Gives the header the connection's own copy of the client id. A part of the frame would keep all of it in memory.
    fn note_client_id(&mut self, header: &mut Header) {
        if self.client_id != header.client_id {
            self.client_id = header.client_id.as_deref().map(|id| id.to_owned().into());
            self.activity.set_client_id(self.client_id.as_deref());
        }
        header.client_id.clone_from(&self.client_id);
    }

    async fn serve_frame(&mut self, frame: bytes::Bytes) -> Result<(), Fault> {
        let size = frame.len();
        // Controllers of other processes may get it, as it came.
        let passed_on = (!self.broker.link().is_alone()).then(|| frame.clone());
        let mut request = request::decode(frame).map_err(|err| {
            self.activity.record_invalid_request(&err);
            Fault::Protocol(err.to_string())
        })?;
        if let Some(met) = self.meet(&request) {
            return self.log_in_again(&request.header, met).await;
        }
        let api_key = request.header.api_key;
        self.note_client_id(&mut request.header);
        if let Body::ApiVersions(said) = &request.body {
            self.software = Software::of(said);
            count_software(&self.broker, &self.activity, said, &self.software_token);
        }
        if !self.role.serves(api_key) {
            return Err(Fault::Protocol(format!(
                "{api_key:?} is not served on a listener of controllers"
            )));
        }
        let quotas = self.broker.quotas();
        let usage = match self.role {
            Role::Broker => quotas.usage(&self.principal, self.client_id.as_ref(), size),
            Role::Controller => None,
        };
        let client_id = request.header.client_id.clone();
        let ctx = Context {
            usage: usage.clone(),
            ..self.context(api_key, request.header.version, client_id)
        };
        self.activity.count_request(size, ctx.now);
        let mut meter = Meter {
            api_key: request.header.api_key,
            version: ctx.version,
            size,
            is_follower_fetch: match &request.body {
                Body::Codec(RequestKind::Fetch(fetch)) => {
                    self.role == Role::Controller || fetch::is_from_follower(ctx.version, fetch)
                }
                _ => false,
            },
            read_at: self.read_at,
            handled_at: ctx.received_at,
            parked_at: None,
            queued_at: None,
        };
        if let Body::Codec(RequestKind::BrokerHeartbeat(beat)) = &request.body
            && ctx.access.has_cluster(Operation::CLUSTER_ACTION)
        {
            self.heartbeats_of = Some((beat.broker_id.0, beat.broker_epoch));
        }
        if api_key == ApiKey::ApiVersions {
            let client_id = self.client_id.as_deref().unwrap_or_default();
            self.is_of_witness |= client_id.starts_with(witness::CLIENT_ID_PREFIX)
                && ctx.access.has_cluster(Operation::CLUSTER_ACTION);
        } else if self.is_of_witness {
            return Err(Fault::Protocol(format!("a witness has sent {api_key:?}")));
        }
        self.has_share_sessions |= api_key == ApiKey::ShareFetch;
        let dispatched = match passed_on {
            Some(frame) if forwarding::applies_to(&self.broker, &ctx, &request) => {
                forwarding::forward(&self.broker, ctx, request, frame)
            }
            _ => dispatch::dispatch(&self.broker, ctx, request, Some(&self.activity)),
        };
        match dispatched.charged(usage) {
            Dispatched::Ready(reply) if self.outbox.is_empty() => self.write(meter, reply).await?,
            Dispatched::Ready(reply) => {
                meter.queued_at = Some(Instant::now());
                self.outbox.push(meter, reply);
            }
            Dispatched::InOrder(pending) => {
                // The next request may not be looked at before this one is done, but answers that
                // were waiting before it may leave meanwhile.
                if meter.api_key == ApiKey::Fetch {
                    meter.parked_at = Some(Instant::now());
                }
                self.outbox.push_pending(meter, pending);
                match meter.api_key {
                    ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::ShareFetch | ApiKey::SyncGroup => {
                        self.answer_unless_gone().await?;
                    }
                    // What has begun to change something is not left halfway.
                    _ => self.answer().await?,
                }
            }
            Dispatched::Later(pending) => {
                meter.parked_at = Some(Instant::now());
                self.outbox.push_pending(meter, pending);
            }
        }
        Ok(())
    }

    async fn answer(&mut self) -> Result<(), Fault> {
        while !self.outbox.is_empty() {
            let (meter, reply) = self.outbox.next().await;
            self.write(meter, reply).await?;
        }
        Ok(())
    }

    /// For what waits until something happens, which may be for as long as the client likes: it may go before, and a
    /// connection on which nothing moves may be as silent as any other.
    async fn answer_unless_gone(&mut self) -> Result<(), Fault> {
        while !self.outbox.is_empty() {
            tokio::select! {
                biased;
                (meter, reply) = self.outbox.next() => self.write(meter, reply).await?,
                () = hung_up(self.stream.socket()) => return Err(Fault::Gone),
                () = tokio::time::sleep(self.idle_max) => return Err(Fault::Idle),
            }
        }
        Ok(())
    }

    async fn write(&mut self, meter: Meter, reply: Reply) -> Result<(), Fault> {
        let response_size = reply.size();
        let mut began = None;
        // A client that does not read its answers is as silent as one that does not ask.
        let mut begin = || (*began.insert(Instant::now()) + self.idle_max.min(NEVER)).into();
        let written = match reply {
            Reply::None => Ok(Ok(())),
            Reply::Close(reason) => return Err(Fault::Protocol(reason)),
            Reply::Charged(reply, throttling) => {
                return Box::pin(self.write_charged(meter, *reply, throttling)).await;
            }
            Reply::Bytes(bytes) => tokio::time::timeout_at(begin(), self.stream.send(&bytes)).await,
            Reply::Files(encoded, slices) => {
                let files = files::send(&mut self.stream, encoded, &slices);
                tokio::time::timeout_at(begin(), files).await
            }
        };
        written.map_err(|_| Fault::Idle)??;
        let ended = Instant::now();
        let sending = began.unwrap_or(ended)..ended;
        self.activity.count_response(response_size);
        meter.record(self.broker.metrics(), sending, response_size);
        Ok(())
    }

    async fn write_charged(
        &mut self,
        meter: Meter,
        reply: Reply,
        Throttling {
            usage,
            throttle_time,
        }: Throttling,
    ) -> Result<(), Fault> {
        // Before the answer is sent: the client waits from when it has the answer, and must not find the connection muted for
        // longer than it was told.
        let until = Instant::now().checked_add(throttle_time);
        usage.work(self.write(meter, reply)).await?;
        usage.close();
        if !throttle_time.is_zero() {
            self.muted_until = self.muted_until.max(until);
            self.activity.count_throttling(meter.api_key, throttle_time);
        }
        Ok(())
    }
}

/// Counts a connection under its client's software, unless `token` shows that it is counted.
fn count_software(
    broker: &Broker,
    activity: &Activity,
    said: &ApiVersionsRequest,
    token: &OnceLock<SoftwareToken>,
) {
    let (name, version) = (&said.client_software_name, &said.client_software_version);
    if token.get().is_none()
        && let Some(new) = broker
            .metrics()
            .listener(&activity.listener)
            .count_software(name, version)
    {
        token.get_or_init(|| new);
        activity.set_software(name, version);
    }
}

/// When to look again at a connection on which nothing has moved for so long since `active_at`: first for the buffer's
/// sake, then for its own.
fn next_ring(active_at: Instant, silent: Duration, idle_max: Duration) -> Instant {
    let next = if silent < BUFFER_KEPT {
        BUFFER_KEPT
    } else {
        silent.saturating_add(RING_MAX)
    };
    active_at + next.min(idle_max)
}

/// Completes when the client has closed its end of the connection and has had some time to read an answer all the same.
async fn hung_up(socket: &TcpStream) {
    // Who is interested in what is urgent is told of the end of the stream, but not of what comes before it. That may
    // lie there unread: clients send the next request while one waits.
    match socket.ready(Interest::PRIORITY).await {
        Ok(ready) if !ready.is_read_closed() => std::future::pending().await,
        _ => tokio::time::sleep(HALF_CLOSED_MAX).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_looked_at_for_its_buffer_and_then_for_itself() {
        let now = Instant::now();
        let minute = Duration::from_secs(60);
        let rings = [
            (Duration::ZERO, minute, BUFFER_KEPT),
            (BUFFER_KEPT, minute, minute),
            (Duration::ZERO, BUFFER_KEPT / 2, BUFFER_KEPT / 2),
        ];
        for (silent, idle_max, after) in rings {
            assert_eq!(next_ring(now, silent, idle_max), now + after);
        }
    }

    /// `connections.max.idle.ms=-1`: there is no such moment.
    #[test]
    fn who_may_be_silent_for_ever_is_looked_at_once_in_a_long_while() {
        let now = Instant::now();
        assert_eq!(
            next_ring(now, Duration::ZERO, Duration::MAX),
            now + BUFFER_KEPT
        );
        let day = Duration::from_secs(24 * 3600);
        for silent in [BUFFER_KEPT, day, 365 * day] {
            let next = next_ring(now, silent, Duration::MAX);
            assert!(now + silent + day <= next, "{silent:?}");
        }
    }
}
