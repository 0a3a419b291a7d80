//! A port that belongs to this node, and refuses connections until the node serves it.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use config::Sockets;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// A socket that is bound and does not listen yet.
#[derive(Debug)]
pub(crate) struct ReservedPort {
    socket: Socket,
    address: SocketAddr,
    backlog: i32,
}

impl ReservedPort {
    /// Binds to the first address of `host:port` that can be bound. An empty host means all addresses, including IPv6 ones if the system
    /// has them.
    pub(crate) async fn reserve(host: &str, port: u16, sockets: Sockets) -> io::Result<Self> {
        let addresses: Vec<SocketAddr> = match host {
            "" => vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()],
            host => tokio::net::lookup_host((host, port)).await?.collect(),
        };
        let mut last_error =
            io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
        for address in addresses {
            match Self::bind(address, sockets) {
                Ok(port) => return Ok(port),
                Err(err) => last_error = err,
            }
        }
        Err(last_error)
    }

    /// Returns the bound address. For port 0, it has the port that the system has chosen.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn listen(self) -> io::Result<TcpListener> {
        // `SO_REUSEADDR` is needed here, because `listen` checks the port again on Linux, and connections of the last process may still be
        // in TIME_WAIT.
        self.socket.set_reuse_address(true)?;
        self.socket.listen(self.backlog)?;
        TcpListener::from_std(self.socket.into())
    }

    fn bind(address: SocketAddr, sockets: Sockets) -> io::Result<Self> {
        let domain = Domain::for_address(address);
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        // A restarted broker must get its port back while old connections are still being closed. `SO_REUSEADDR` is set only if a plain
        // bind fails, and is cleared again: Linux lets sockets share a port if they were bound with it and none listens.
        if socket.bind(&address.into()).is_err() {
            socket.set_reuse_address(true)?;
            socket.bind(&address.into())?;
            socket.set_reuse_address(false)?;
        }
        // Accepted connections inherit both sizes. Their TCP window is negotiated when they connect, so the sizes must be set before.
        if let Some(size) = sockets.send_buffer_bytes {
            socket.set_send_buffer_size(size)?;
        }
        if let Some(size) = sockets.receive_buffer_bytes {
            socket.set_recv_buffer_size(size)?;
        }
        Ok(Self {
            address: socket.local_addr()?.as_socket().unwrap_or(address),
            socket,
            backlog: sockets.listen_backlog,
        })
    }
}

#[cfg(test)]
mod tests {
    use socket2::SockRef;
    use tokio::net::TcpStream;

    use super::*;

    const SOCKETS: Sockets = Sockets {
        listen_backlog: 7,
        send_buffer_bytes: Some(30_000),
        receive_buffer_bytes: Some(40_000),
    };

    #[tokio::test]
    async fn a_reserved_port_cannot_be_taken_by_a_second_node() {
        let first = ReservedPort::reserve("127.0.0.1", 0, SOCKETS).await.unwrap();
        let second = ReservedPort::reserve("127.0.0.1", first.address().port(), SOCKETS).await;
        assert_eq!(second.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_port_is_reserved_again_while_its_old_connections_are_closing() {
        let port = ReservedPort::reserve("127.0.0.1", 0, SOCKETS).await.unwrap();
        let address = port.address();
        let listener = port.listen().unwrap();
        let _client = TcpStream::connect(address).await.unwrap();
        drop(listener.accept().await.unwrap());
        drop(listener);

        let reserve_again = || ReservedPort::reserve("127.0.0.1", address.port(), SOCKETS);
        let port = reserve_again().await.unwrap();
        assert_eq!(reserve_again().await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        port.listen().unwrap();
    }

    /// Linux doubles the requested sizes, to have room for its own bookkeeping.
    #[tokio::test]
    async fn buffers_have_the_configured_sizes() {
        let port = ReservedPort::reserve("127.0.0.1", 0, SOCKETS).await.unwrap();
        let client = TcpStream::connect(port.address());
        let listener = port.listen().unwrap();
        let (accepted, _client) = tokio::join!(listener.accept(), client);
        let (accepted, _) = accepted.expect("a connection");
        let accepted = SockRef::from(&accepted);
        let sizes = [
            accepted.send_buffer_size().expect("a size"),
            accepted.recv_buffer_size().expect("a size"),
        ];
        assert_eq!(sizes, [60_000, 80_000]);
    }
}
