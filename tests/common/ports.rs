//! Ports for servers that a test starts later, or restarts.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::Range,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use tokio::net::TcpSocket;

use super::loopback::process_slot;

/// Below the ephemeral ports. The system gives those to any listener on port 0 and to any client, also while a server is down.
const PORTS: Range<u32> = 10_000..20_000;

/// A free port of `host`. Calls get different ports until all [`PORTS`] were tried.
pub(crate) fn free_address(host: impl Into<IpAddr>) -> SocketAddr {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Tests that run together start far apart. So do two runs of the tests, whose slots are the same, by their process ids.
    let first = u32::from(process_slot()) * 419 + std::process::id() % 200;
    let host = host.into();
    let bound = PORTS.into_iter().find_map(|_| {
        let offset = first.wrapping_add(TRIED.fetch_add(1, Relaxed)) % (PORTS.end - PORTS.start);
        let address = SocketAddr::new(host, u16::try_from(PORTS.start + offset).ok()?);
        try_bind(address).is_ok().then_some(address)
    });
    bound.expect("a free port")
}

/// The socket does not listen. A child that another thread forks meanwhile has a copy of it until its exec, and would accept the
/// server's first client and then reset it.
fn try_bind(address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}
