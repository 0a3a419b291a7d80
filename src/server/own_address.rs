//! Whether a connection to an address would reach one of this node's listeners.

use std::net::{IpAddr, SocketAddr, UdpSocket};

/// Whether `host:port` resolves only to sockets that are bound to these addresses. It is false for a name without addresses, and for one
/// that stands for several nodes.
pub(crate) async fn is_own_address(host: &str, port: u16, bound: &[SocketAddr]) -> bool {
    let Ok(addresses) = tokio::net::lookup_host((host, port)).await else {
        return false;
    };
    let mut addresses = addresses.peekable();
    addresses.peek().is_some() && addresses.all(|to| bound.iter().any(|own| reaches(to, *own)))
}

fn reaches(to: SocketAddr, own: SocketAddr) -> bool {
    // Apache Kafka's sample files say `localhost`, and operators keep that when they bind another address of the machine.
    let is_same_kind =
        (to.is_ipv4(), to.ip().is_loopback()) == (own.is_ipv4(), own.ip().is_loopback());
    let is_other_socket = is_same_kind && !own.ip().is_unspecified() && to.ip() != own.ip();
    to.port() == own.port() && !is_other_socket && is_local(to)
}

/// Whether `to` is an address of this machine. The kernel routes to a local address from that same address. Connecting a UDP socket sends
/// nothing.
fn is_local(to: SocketAddr) -> bool {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => [0_u8; 4].into(),
        SocketAddr::V6(_) => [0_u16; 8].into(),
    };
    let source = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(to)?;
        socket.local_addr()
    };
    to.ip().is_loopback() || source().is_ok_and(|source| source.ip() == to.ip())
}
