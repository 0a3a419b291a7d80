//! The TLS handshake of a new connection, which yields the principal of the client's certificate.

use activity::connection::ConnectionActivity;
use host::metrics::ListenerMetrics;
use network::stream::{ConnectError, Stream};
use security::{principal::Principal, tls};
use tokio::net::TcpStream;
use tracing::{debug, info};

use crate::broker::Broker;

/// A connection that has completed its TLS handshake, if it needs one, and has not been served yet.
pub(super) struct PendingConnection {
    pub(super) stream: Stream,
    /// The principal of the client's certificate. A client without a certificate is anonymous.
    pub(super) principal: Principal,
}

/// Performs the TLS handshake, if the listener is encrypted. On a listener with SASL, the client's certificate does not determine its
/// principal.
pub(super) async fn accept(
    socket: TcpStream,
    tls: Option<&tls::TlsServer>,
    uses_sasl: bool,
) -> Result<PendingConnection, ConnectError> {
    let Some(tls) = tls else {
        return Ok(PendingConnection {
            stream: Stream::Plain(socket),
            principal: Principal::anonymous(),
        });
    };
    let stream = Stream::accept(socket, tls).await?;
    let certificates = stream.certificates().filter(|_| !uses_sasl);
    match tls.principal(certificates) {
        Ok(principal) => Ok(PendingConnection { stream, principal }),
        Err(reason) => Err(ConnectError::Handshake(reason)),
    }
}

/// Counts and logs a failed handshake. A recent repetition for the same address is logged at debug level.
pub(super) fn record_failure(
    broker: &Broker,
    activity: &ConnectionActivity,
    listener_metrics: &ListenerMetrics,
    failure: &ConnectError,
) {
    let peer = activity.address;
    let listener = &*activity.listener;
    // A disconnect during the handshake is no TLS failure: load balancers check in this way whether the port is open.
    let is_refusal = matches!(failure, ConnectError::Handshake(_));
    if is_refusal {
        listener_metrics.count_failed_authentication(None);
        activity.record_failed_authentication("TLS", &failure.to_string());
    }
    if is_refusal && broker.should_log(peer.ip(), &failure.to_string()) {
        info!(%peer, listener, "closing the connection: {failure}");
    } else {
        debug!(%peer, listener, "closing the connection: {failure}");
    }
}
