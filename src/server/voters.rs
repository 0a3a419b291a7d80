//! The connections of other controllers, which carry votes and the replication of the metadata log. They use Kafka's frames, with API keys
//! of their own.
//!
//! These connections arrive at the controller listener. It serves them before the rest of the node has started, because a controller
//! without metadata first has to learn what the other controllers have.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use config::{Config, Sasl};
use controller::quorum::{network::KEYS, voters::QuorumHandle};
use network::{clock, stream::Stream, task};
use protocol::frame::FrameBuffer;
use security::acl::authorizer::Authorizer;
use tokio::{
    io::AsyncReadExt,
    sync::watch,
    task::{JoinHandle, JoinSet},
};
use tracing::{debug, warn};

use super::{
    Listener,
    authentication::{self, AuthenticatedUser, SaslAuthenticator},
    handshake::{self, PendingConnection},
};
use crate::broker::accounts::Accounts;

/// The bytes at the start of a request that hold its size and its API key.
const SIZE_AND_API_KEY_BYTES: usize = 6;

/// A connection that has sent no request within this time does not count as a controller's. It is also the timeout of an authentication
/// before the node has started.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit in bytes for a request of another controller. A larger request closes the connection. The limit leaves room for the
/// largest entry of the metadata log: an entry takes decisions until it has 4 MiB, and the last decision can add 8 MiB.
const REQUEST_SIZE_MAX: usize = 16 << 20;

/// The most connections that a listener holds before the node has started. At this limit it stops accepting.
const EARLY_CONNECTIONS_MAX: usize = 1000;

/// Whether the peer is another controller, judged by the API key of its first request. The bytes that are read stay in `inbox`.
pub(super) async fn is_voter(stream: &mut Stream, inbox: &mut FrameBuffer) -> bool {
    let reading = async {
        while inbox.arrived().len() < SIZE_AND_API_KEY_BYTES {
            if stream.read_buf(&mut inbox.room()).await? == 0 {
                break;
            }
        }
        io::Result::Ok(())
    };
    let _ = tokio::time::timeout(FIRST_REQUEST_TIMEOUT, reading).await;
    match *inbox.arrived() {
        [_, _, _, _, high, low, ..] => KEYS.contains(&i16::from_be_bytes([high, low])),
        _ => false,
    }
}

/// The conditions that another controller must meet for each of its requests, as a client must.
#[derive(Clone, Copy)]
pub(super) struct VoterAuthorization<'a> {
    /// The end of the peer's SASL session, in milliseconds since the epoch. Controllers do not re-authenticate: they reconnect.
    pub(super) session_end_ms: Option<i64>,
    /// Returns whether the peer's principal has CLUSTER_ACTION now.
    pub(super) is_authorized: &'a (dyn Fn() -> bool + Sync),
}

impl VoterAuthorization<'_> {
    fn check(self) -> io::Result<()> {
        let refusal = |reason| Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        if self.session_end_ms.is_some_and(|end| end <= clock::now()) {
            return refusal("its SASL session has ended");
        }
        if !(self.is_authorized)() {
            return refusal("its principal has no CLUSTER_ACTION");
        }
        Ok(())
    }
}

/// Serves another controller until it disconnects or loses its authorization, or until this controller leaves the quorum.
pub(super) async fn serve(
    mut stream: Stream,
    inbox: FrameBuffer,
    voters: &QuorumHandle,
    authorization: VoterAuthorization<'_>,
) {
    let served = tokio::select! {
        served = serve_requests(&mut stream, inbox, voters, authorization) => served,
        () = voters.left() => return,
    };
    match served {
        Err(err) if err.kind() == io::ErrorKind::InvalidData => {
            warn!(%err, "closing the connection of another controller");
        }
        Err(err) => debug!(%err, "the connection of another controller ends"),
        Ok(()) => debug!("another controller closed its connection"),
    }
}

async fn serve_requests(
    stream: &mut Stream,
    mut inbox: FrameBuffer,
    voters: &QuorumHandle,
    authorization: VoterAuthorization<'_>,
) -> io::Result<()> {
    let invalid = |err: String| io::Error::new(io::ErrorKind::InvalidData, err);
    loop {
        authorization.check()?;
        while let Some(request) =
            inbox.next(REQUEST_SIZE_MAX).map_err(|err| invalid(err.to_string()))?
        {
            let response = voters.handle(request).await.map_err(|err| invalid(err.to_string()))?;
            stream.send(&response).await?;
        }
        if !inbox.is_empty() {
            voters.receive_part(inbox.arrived());
        }
        if stream.read_buf(&mut inbox.room()).await? == 0 {
            return Ok(());
        }
    }
}

/// Authenticates another controller against this node's own SASL account, because the accounts in the metadata are not known yet.
async fn authenticate(stream: &mut Stream, sasl: &Sasl) -> Option<AuthenticatedUser> {
    let authenticator = SaslAuthenticator {
        sasl,
        timeout: FIRST_REQUEST_TIMEOUT,
        api_versions: &|_, _| None,
        evaluate: &|exchange, message| {
            let accounts = Accounts::own(sasl, exchange.mechanism());
            exchange.evaluate(message, sasl, accounts, clock::now())
        },
    };
    match authentication::authenticate(stream, &authenticator).await {
        Ok(client) => Some(client.user),
        Err(err) => {
            debug!(
                ?err,
                "an authentication came before this controller had metadata, and has failed"
            );
            None
        }
    }
}

/// Authenticates and authorizes other controllers before this node has metadata.
struct EarlyAuthenticator {
    /// `None` if the listener does not require SASL.
    sasl: Option<Arc<Sasl>>,
    authorizer: Option<Authorizer>,
    has_warned: AtomicBool,
}

impl EarlyAuthenticator {
    /// The ACLs are not known yet, so with an authorizer only super users are admitted.
    async fn admit(&self, pending: &mut PendingConnection) -> Option<VoterAuthorization<'static>> {
        let (principal, session_end_ms) = match &self.sasl {
            Some(sasl) => {
                let user = Box::pin(authenticate(&mut pending.stream, sasl)).await?;
                (user.principal, user.session_end_ms)
            }
            None => (pending.principal.clone(), None),
        };
        let authorizer = self.authorizer.as_ref();
        let is_allowed = authorizer.is_none_or(|it| it.is_super_user(&principal));
        if !is_allowed && !self.has_warned.swap(true, Relaxed) {
            warn!(
                "refused another controller: its principal {principal} is no super user. Add it to super.users of every node"
            );
        }
        // The authorization needs no further check, because super users do not change while the node runs.
        is_allowed.then_some(VoterAuthorization { session_end_ms, is_authorized: &|| true })
    }
}

/// The controller listeners during startup, when they serve only other controllers.
pub(crate) struct EarlyListeners {
    should_stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<Listener>>,
}

impl EarlyListeners {
    pub(crate) fn serve(listeners: Vec<Listener>, voters: &QuorumHandle, config: &Config) -> Self {
        let should_stop = watch::Sender::new(false);
        let tasks = listeners.into_iter().map(|listener| {
            let authenticator = Arc::new(EarlyAuthenticator {
                sasl: config.sasl.get(&*listener.name).cloned(),
                authorizer: config.authorizer.clone(),
                has_warned: AtomicBool::new(false),
            });
            task::spawn(accept(listener, voters.clone(), authenticator, should_stop.subscribe()))
        });
        Self { tasks: tasks.collect(), should_stop }
    }

    /// Stops accepting, and returns the listeners. The connections of other controllers stay open.
    pub(crate) async fn end(mut self) -> Vec<Listener> {
        self.should_stop.send_replace(true);
        let mut listeners = Vec::new();
        for task in &mut self.tasks {
            match task.await {
                Ok(listener) => listeners.push(listener),
                Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
            }
        }
        listeners
    }
}

impl Drop for EarlyListeners {
    /// Closes the listeners and all their connections, if the node's start has failed.
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn accept(
    listener: Listener,
    voters: QuorumHandle,
    authenticator: Arc<EarlyAuthenticator>,
    mut should_stop: watch::Receiver<bool>,
) -> Listener {
    let mut connections = JoinSet::new();
    loop {
        let (socket, _) = tokio::select! {
            Ok(_) = should_stop.wait_for(|should_stop| *should_stop) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < EARLY_CONNECTIONS_MAX => accepted,
        };
        let voters = voters.clone();
        let authenticator = Arc::clone(&authenticator);
        let tls = listener.tls();
        connections.spawn(async move {
            // A failed handshake is not logged here. The peer reconnects, and its failure is logged once the node has started.
            let accepted =
                handshake::accept(socket, tls.as_deref(), authenticator.sasl.is_some()).await;
            let Ok(mut pending) = accepted else {
                return;
            };
            let mut inbox = FrameBuffer::default();
            if let Some(authorization) = authenticator.admit(&mut pending).await
                && is_voter(&mut pending.stream, &mut inbox).await
            {
                serve(pending.stream, inbox, &voters, authorization).await;
            }
        });
    }
    connections.detach_all();
    listener
}
