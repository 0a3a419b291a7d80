//! From a new connection to its first request: encryption, and who is there.

use network::stream::{Failure, Stream};
use security::{principal::Principal, tls};
use tokio::net::TcpStream;
use tracing::{debug, info};

use crate::{
    broker::Broker, metrics::Listener as Counts, services::activity::connection::Activity,
};

const LOG: &str = "sordini::server::door"; // A released name.

/// Who has come in.
pub(super) struct Guest {
    pub(super) stream: Stream,
    /// Whoever shows no certificate is anonymous.
    pub(super) principal: Principal,
}

/// Agrees with a client on encryption, if its listener has any. Where it logs in afterwards, its certificate says nothing about
/// who it is.
pub(super) async fn enter(
    socket: TcpStream,
    tls: Option<&tls::Server>,
    asks_for_login: bool,
) -> Result<Guest, Failure> {
    let Some(tls) = tls else {
        return Ok(Guest { stream: Stream::Plain(socket), principal: Principal::anonymous() });
    };
    let stream = Stream::accept(socket, tls).await?;
    let shown = stream.certificates().filter(|_| !asks_for_login);
    match tls.principal(shown) {
        Ok(principal) => Ok(Guest { stream, principal }),
        Err(reason) => Err(Failure::Handshake(reason)),
    }
}

/// Counts a client that has not come in, and tells of it, unless the same was said of it a short while ago.
pub(super) fn turn_away(broker: &Broker, activity: &Activity, counts: &Counts, failure: &Failure) {
    let peer = activity.address;
    let listener = &*activity.listener;
    // A client that leaves in the middle says nothing about TLS: load balancers look so whether somebody listens.
    let is_refusal = matches!(failure, Failure::Handshake(_));
    if is_refusal {
        counts.refused_login(None);
        activity.record_failed_login("TLS", &failure.to_string());
    }
    if is_refusal && broker.should_log(peer.ip(), &failure.to_string()) {
        info!(target: LOG, %peer, listener, "closing the connection: {failure}");
    } else {
        debug!(target: LOG, %peer, listener, "closing the connection: {failure}");
    }
}
