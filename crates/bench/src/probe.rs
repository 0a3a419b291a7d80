//! The smallest client there is: one ApiVersions request on a socket of its own.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

/// ApiVersions v0, correlation id 1, no client id, after its length.
const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// A connection on which the broker has responded once.
pub(crate) fn connect(port: u16) -> io::Result<TcpStream> {
    let mut socket = open(port)?;
    round_trip(&mut socket)?;
    Ok(socket)
}

/// A connection on which nothing was said yet.
pub(crate) fn open(port: u16) -> io::Result<TcpStream> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let socket = TcpStream::connect_timeout(&address, Duration::from_secs(5))?;
    socket.set_read_timeout(Some(Duration::from_secs(120)))?;
    Ok(socket)
}

/// Sends an ApiVersions request, and waits for the response.
pub(crate) fn round_trip(stream: &mut (impl Read + Write)) -> io::Result<()> {
    stream.write_all(&REQUEST)?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let size = u32::from_be_bytes(size);
    if !(6..=1 << 20).contains(&size) {
        return Err(io::Error::other(format!("a response of {size} bytes to ApiVersions")));
    }
    let mut response = Vec::new();
    stream.take(size.into()).read_to_end(&mut response)?;
    match response.get(..6) {
        Some([0, 0, 0, 1, 0, 0]) => Ok(()),
        _ => Err(io::Error::other("not a response to ApiVersions")),
    }
}
