//! TCP connections.

use tokio::{io::Interest, net::TcpStream};

/// A flag of `send`: more bytes follow at once, and shall leave in the same segment.
pub const MSG_MORE: i32 = nix::libc::MSG_MORE;

/// Completes when the peer has closed its side, or the socket has failed. Reads nothing.
pub async fn closed(socket: &TcpStream) {
    // Interest in priority data reports the end of the stream, but not ordinary bytes. Those may lie unread, because clients send the next
    // request while one waits.
    let ready = socket.ready(Interest::PRIORITY).await;
    if ready.is_ok_and(|it| !it.is_read_closed()) {
        std::future::pending().await
    }
}

/// Sends a datagram to a Unix socket that has a name and no file.
pub fn send_to_abstract(name: &str, message: &[u8]) -> std::io::Result<()> {
    use std::os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    };
    let address = SocketAddr::from_abstract_name(name)?;
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(drop)
}
