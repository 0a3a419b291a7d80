//! Whether a connection to an address would reach one of this node's listeners.

use std::net::{IpAddr, SocketAddr, UdpSocket};

/// Whether every address of `host:port` reaches a socket that is bound to one of the addresses in `bound`. It is false for a name without
/// addresses, and for one that stands for several nodes.
pub(crate) async fn is_own_address(host: &str, port: u16, bound: &[SocketAddr]) -> bool {
    let Ok(addresses) = tokio::net::lookup_host((host, port)).await else {
        return false;
    };
    let mut addresses = addresses.peekable();
    addresses.peek().is_some()
        && addresses.all(|target| bound.iter().any(|bound_address| reaches(target, *bound_address)))
}

fn reaches(target: SocketAddr, bound_address: SocketAddr) -> bool {
    // The IP addresses are compared only if they are of one kind: the same IP version, and both loopback or both not. Otherwise any local
    // address with the bound port counts as a match. Apache Kafka's sample files say `localhost`, and operators keep that when they bind
    // another address of the machine.
    let is_same_address_kind = (target.is_ipv4(), target.ip().is_loopback())
        == (bound_address.is_ipv4(), bound_address.ip().is_loopback());
    let is_other_socket = is_same_address_kind
        && !bound_address.ip().is_unspecified()
        && target.ip() != bound_address.ip();
    target.port() == bound_address.port() && !is_other_socket && is_local(target)
}

/// Whether `target` is an address of this machine. The kernel routes to a local address from that same address. Connecting a UDP socket
/// sends nothing.
fn is_local(target: SocketAddr) -> bool {
    let unspecified: IpAddr = match target {
        SocketAddr::V4(_) => [0_u8; 4].into(),
        SocketAddr::V6(_) => [0_u16; 8].into(),
    };
    let source = || {
        let socket = UdpSocket::bind((unspecified, 0))?;
        socket.connect(target)?;
        socket.local_addr()
    };
    target.ip().is_loopback() || source().is_ok_and(|source| source.ip() == target.ip())
}
