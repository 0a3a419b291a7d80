//! Probes of a broker's address.

use std::{io::ErrorKind, net::SocketAddr, time::Duration};

use network::{
    peer::{Error, Peer},
    stream::{Caller, ConnectError, ConnectionSecurity, Stream},
};

/// The timeout of a probe.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeOutcome {
    /// The connection was accepted at this address. A name may have other addresses, and may move to another host.
    Accepted(SocketAddr),
    Refused,
    /// The host is unknown, unreachable or silent.
    Failed,
}

/// Opens a TCP connection and closes it. This needs no certificate and no credentials, which a controller may lack.
pub(super) async fn connect(address: &str) -> ProbeOutcome {
    match tokio::time::timeout(TIMEOUT, Stream::connect(address, &ConnectionSecurity::default()))
        .await
    {
        Ok(Ok(stream)) => {
            stream.socket().peer_addr().map_or(ProbeOutcome::Failed, ProbeOutcome::Accepted)
        }
        Ok(Err(ConnectError::Connect(err))) if err.kind() == ErrorKind::ConnectionRefused => {
            ProbeOutcome::Refused
        }
        _ => ProbeOutcome::Failed,
    }
}

/// Whether a server sends anything, even a rejection. An accepted connection is not enough, because a proxy accepts without its backend.
pub(super) async fn responds(address: String, caller: Caller) -> bool {
    matches!(
        Peer::connect(&address, &caller, TIMEOUT).await,
        Ok(_)
            | Err(Error::Handshake { .. } | Error::Authentication { .. } | Error::NotKafka { .. })
    )
}
