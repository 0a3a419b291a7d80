//! The requests of this broker to other nodes: their routes, their connections and their retries.
//!
//! - A call ends as soon as the cluster no longer has its route. A frozen node therefore delays it until that node is fenced, and not
//!   for the request's timeout.
//! - No call waits for another. The frequent ones share one multiplexed connection to each broker. Any other call has a connection of
//!   the [`pool`] to itself, and so has each call to Apache Kafka.
//! - Callers serve a request to this broker directly, and encode nothing.
//!
//! Fetchers, witnesses and Raft keep connections of their own, because they use each one continuously.

mod multiplexers;
mod pool;
mod requests;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use cluster::ClusterImage;
use config::Config;
use controller::metadata::{ControllerLocation, ControllerLocator, ImageChannel};
use network::{
    backoff,
    peer::{self, Peer},
    stream::ConnectionSecurity,
};
use protocol::{
    api::{ApiKey, versions},
    error::ErrorCode,
    program::Program,
};
use tokio::{sync::watch, time::sleep};

pub use self::requests::Outbound;
use self::{multiplexers::Multiplexers, pool::ConnectionPool};
use super::leader::LeaderClient;
use crate::request::NodeClient;

/// The first pause between two attempts, and the longest.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

pub struct Router {
    images: Arc<ImageChannel>,
    active: ControllerLocator,
    /// The listener at which other brokers are reached (`inter.broker.listener.name`).
    listener: String,
    multiplexers: Multiplexers,
    brokers: ConnectionPool,
    controllers: ConnectionPool,
    stopping: watch::Receiver<bool>,
}

/// The destination of a request.
///
/// Its text names the node at the start of a sentence.
#[derive(Clone, Copy, derive_more::Display)]
pub enum Route<'a> {
    /// A partition's leader. The route is lost when another broker leads the partition, or none does.
    #[display("Broker {}", _0.id)]
    Leader(&'a LeaderClient<'a>),
    /// A broker. The route is lost when it is fenced or registers again.
    #[display("Broker {_0}")]
    Broker(i32),
    /// The active controller. The route is lost when another controller is active, or none is.
    #[display("The active controller")]
    Controller(&'a ControllerLocation),
    /// A controller at this `host:port`, active or not. The route is never lost.
    #[display("The controller at {_0}")]
    Voter(&'a str),
}

/// The failure of a call that has got no response.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct Error {
    /// Whether the node may have received the request. Only a request that is safe to repeat may then be sent again.
    pub was_sent: bool,
    cause: CallFailure,
}

#[derive(Debug, thiserror::Error)]
enum CallFailure {
    #[error("it is not a registered broker")]
    NoAddress,
    #[error("it was fenced or replaced")]
    RouteLost,
    /// The request is sordini's own, and the node runs Apache Kafka.
    #[error("it runs Apache Kafka")]
    Kafka,
    #[error(transparent)]
    Peer(#[from] peer::Error),
    /// All calls that have waited for one connection share its error.
    #[error(transparent)]
    Shared(#[from] Arc<peer::Error>),
}

impl Router {
    pub fn new(
        config: &Config,
        images: Arc<ImageChannel>,
        active: ControllerLocator,
        [brokers, controllers]: [&ConnectionSecurity; 2],
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let caller = |security: &ConnectionSecurity, client: NodeClient| {
            security.caller(&client.client_id(config.node_id))
        };
        Self {
            images,
            active,
            listener: config.inter_broker_listener_name.clone(),
            multiplexers: Multiplexers::new(caller(brokers, NodeClient::Multiplexer)),
            brokers: ConnectionPool::new(caller(brokers, NodeClient::Broker)),
            controllers: ConnectionPool::new(caller(controllers, NodeClient::Broker)),
            stopping,
        }
    }

    pub fn image(&self) -> Arc<ClusterImage> {
        self.images.current()
    }

    pub fn watch_image(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.images.watch()
    }

    /// Returns the `host:port` at which other brokers reach the broker `id`.
    pub fn address_of(&self, id: i32) -> Option<String> {
        Some(self.image().brokers.get(&id)?.endpoint(&self.listener)?.address())
    }

    /// Waits until a controller is active.
    pub(super) async fn active_controller(&self) -> ControllerLocation {
        self.active.location().await
    }

    /// Sends a request once, in the newest version that both sides know.
    pub async fn call<R: Outbound>(
        &self,
        route: Route<'_>,
        request: &R,
    ) -> Result<R::Response, Error> {
        let mut was_sent = false;
        let call = async {
            let (pool, address) = self.destination(route)?;
            if versions::MULTIPLEXED.contains(&R::key())
                && let Some(multiplexer) = self.multiplexers.get(&address, R::TIMEOUT).await?
            {
                let version = multiplexer.version::<R>(R::NEWEST)?;
                was_sent = true;
                return Ok(multiplexer.call(version, request, R::TIMEOUT).await?);
            }
            // Both pools expire here, so that the heartbeats also clear a pool that has no further call.
            self.brokers.expire();
            self.controllers.expire();
            let mut peer = pool.take(&address, R::TIMEOUT).await?;
            if let Some(refusal) = request.refusal_by(route, peer.versions()) {
                pool.keep(peer);
                return Ok(refusal);
            }
            let response = match version_for::<R>(&peer) {
                Ok(version) => {
                    was_sent = true;
                    Ok(peer.call(version, request, R::TIMEOUT).await?)
                }
                Err(cause) => Err(cause),
            };
            pool.keep(peer);
            response
        };
        let response = self.unless_lost(route, call).await;
        response.map_err(|cause| Error { was_sent, cause })
    }

    /// Works like [`Self::call`], with a body that is encoded already. The response's body is not decoded.
    pub async fn call_encoded(
        &self,
        route: Route<'_>,
        (key, version): (ApiKey, i16),
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let mut was_sent = false;
        let call = async {
            let (pool, address) = self.destination(route)?;
            let mut peer = pool.take(&address, timeout).await?;
            was_sent = true;
            let response = peer.call_encoded(key, version, body, timeout).await?;
            pool.keep(peer);
            Ok(response)
        };
        let response = self.unless_lost(route, call).await;
        response.map_err(|cause| Error { was_sent, cause })
    }

    /// The pool and the `host:port` of a route.
    fn destination(&self, route: Route<'_>) -> Result<(&ConnectionPool, String), CallFailure> {
        let (pool, address) = match route {
            Route::Leader(leader) => (&self.brokers, self.address_of(leader.id)),
            Route::Broker(id) => (&self.brokers, self.address_of(id)),
            Route::Controller(ControllerLocation::At(address)) => {
                (&self.controllers, Some(address.clone()))
            }
            Route::Voter(address) => (&self.controllers, Some(address.to_owned())),
            Route::Controller(ControllerLocation::Here) => (&self.controllers, None),
        };
        Ok((pool, address.ok_or(CallFailure::NoAddress)?))
    }

    async fn unless_lost<T>(
        &self,
        route: Route<'_>,
        call: impl Future<Output = Result<T, CallFailure>>,
    ) -> Result<T, CallFailure> {
        tokio::select! {
            biased;
            response = call => response,
            () = self.lost(route) => Err(CallFailure::RouteLost),
        }
    }

    /// Repeats `attempt` while its error `is_retriable`. Returns the last error after `timeout`, or when the broker stops. An attempt that
    /// has begun is not cancelled.
    ///
    /// The pauses double. A new image starts them over, because it may name another leader.
    pub async fn retry<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        timeout: Duration,
        is_retriable: impl Fn(&E) -> bool,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, E> {
        let began = Instant::now();
        let mut retries = 0;
        let mut images = self.watch_image();
        let mut stopping = self.stopping.clone();
        loop {
            let err = match attempt().await {
                Err(err) if is_retriable(&err) => err,
                done => return done,
            };
            let new_image = async {
                sleep(BACKOFF_MIN).await;
                images.changed().await
            };
            retries = tokio::select! {
                biased;
                _ = stopping.wait_for(|it| *it) => return Err(err),
                () = sleep(timeout.saturating_sub(began.elapsed())) => return Err(err),
                Ok(()) = new_image => 0,
                () = sleep(backoff::delay(BACKOFF_MIN, BACKOFF_MAX, retries)) => retries + 1,
            };
        }
    }

    /// Returns when the cluster no longer has `route`, or the node stops.
    pub async fn lost(&self, route: Route<'_>) {
        let mut images = self.watch_image();
        let _ = match route {
            Route::Leader(leader) => {
                images.wait_for(|image| !leader.leads_in(image)).await.map(drop)
            }
            Route::Broker(id) => {
                let state =
                    |image: &ClusterImage| image.brokers.get(&id).map(|it| (it.epoch, it.fenced));
                let before = state(&images.borrow());
                let unfenced = before.map(|(epoch, _)| (epoch, false));
                images.wait_for(|image| ![before, unfenced].contains(&state(image))).await.map(drop)
            }
            Route::Controller(location) => return self.active.moved_from(location).await,
            Route::Voter(_) => std::future::pending().await,
        };
    }
}

/// The newest version of `R` that both sides know.
fn version_for<R: Outbound>(peer: &Peer) -> Result<i16, CallFailure> {
    match R::key() {
        // ApiVersions does not list these requests, which only sordini has. Apache Kafka would log an error for each.
        ApiKey::Console | ApiKey::SchemaRegistry => match Program::of(peer.versions()) {
            Program::Kafka => Err(CallFailure::Kafka),
            Program::Sordini { .. } => Ok(R::NEWEST),
        },
        key => Ok(peer.common_version(key, *R::versions().start()..=R::NEWEST)?),
    }
}

/// Converts the error code of a response into a result.
pub fn check(code: i16) -> Result<(), ErrorCode> {
    ErrorCode::try_from_code(code).map_or(Ok(()), Err)
}

/// Returns the result for the only partition of a request, or else its error code.
pub fn only<T>(
    mut results: impl Iterator<Item = T>,
    code: impl FnOnce(&T) -> i16,
) -> Result<T, ErrorCode> {
    let result = results.next().ok_or(ErrorCode::UnknownServerError)?;
    check(code(&result)).map(|()| result)
}

impl Error {
    /// Whether the request was not sent because only sordini serves it, and the node runs Apache Kafka.
    pub fn is_kafka(&self) -> bool {
        matches!(self.cause, CallFailure::Kafka)
    }
}

impl From<Error> for ErrorCode {
    fn from(_: Error) -> Self {
        Self::NetworkException
    }
}
