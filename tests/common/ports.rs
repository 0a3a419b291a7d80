//! Ports for servers that a test starts later, or restarts.

use std::{
    net::{IpAddr, SocketAddr, TcpListener},
    ops::Range,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

/// Below the ephemeral ports. The system gives those to any listener on port 0 and to any client, also while a server is down.
const PORTS: Range<u32> = 10_000..20_000;

/// A free port of `host`. Calls get different ports until all [`PORTS`] were tried.
pub(crate) fn free_address(host: impl Into<IpAddr>) -> SocketAddr {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    // Test programs that run together have process ids that are close, and start far apart.
    let (host, first) = (host.into(), std::process::id().wrapping_mul(3_823));
    let bound = PORTS.into_iter().find_map(|_| {
        let offset = first.wrapping_add(TRIED.fetch_add(1, Relaxed)) % (PORTS.end - PORTS.start);
        TcpListener::bind((host, u16::try_from(PORTS.start + offset).ok()?)).ok()
    });
    let listener = bound.expect("a free port");
    listener.local_addr().expect("its address")
}
