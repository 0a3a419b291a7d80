//! A socket with read-ahead: rustls reads only 4 KiB at a time, while a record has up to 16.

use std::{
    io::{self, IoSlice},
    os::fd::AsRawFd,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use nix::{errno::Errno, libc};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// How much is read at a time, in bytes. It grows while reads fill their buffer, so small requests need only a small one.
const READ_MIN: usize = 4 << 10;
const READ_MAX: usize = 128 << 10;

/// How many bytes of a large request gather in the socket before it wakes the reader.
const GATHERED: u32 = 96 << 10;

/// More than rustls holds of a record that is not whole yet.
const UNFINISHED_MAX: u32 = 32 << 10;

#[derive(Debug)]
pub struct Ahead {
    socket: TcpStream,
    /// The bytes that were read ahead and not consumed yet, from `at` on. An idle connection has no buffer.
    kept: Vec<u8>,
    at: usize,
    read_size: usize,
    gathers: bool,
}

impl Ahead {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self { socket, kept: Vec::new(), at: 0, read_size: READ_MIN, gathers: false }
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub(super) fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    pub(super) fn into_socket(self) -> TcpStream {
        self.socket
    }

    /// See [`super::Stream::anticipate`].
    pub(super) fn anticipate(&mut self, missing: usize) -> io::Result<()> {
        let gathers = (GATHERED + UNFINISHED_MAX) as usize <= missing;
        if gathers == std::mem::replace(&mut self.gathers, gathers) {
            return Ok(());
        }
        let least: u32 = if gathers { GATHERED } else { 1 };
        let socket = self.socket.as_raw_fd();
        let value = (&raw const least).cast();
        // SAFETY: the socket is open, and the kernel reads the four bytes of `least` during the call.
        let done =
            unsafe { libc::setsockopt(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, 4) };
        Errno::result(done)?;
        Ok(())
    }

    /// Is there something that the socket does not have any more?
    pub(super) fn has_more(&self) -> bool {
        self.at < self.kept.len()
    }
}

impl AsyncRead for Ahead {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.has_more() {
            let mut room = Vec::with_capacity(this.read_size);
            let size = ready!(pin!(this.socket.read_buf(&mut room)).poll(cx))?;
            this.read_size = (size * 4).next_power_of_two().clamp(READ_MIN, READ_MAX);
            this.kept = room;
        }
        let kept = &this.kept[this.at..];
        let size = kept.len().min(buf.remaining());
        buf.put_slice(&kept[..size]);
        this.at += size;
        if !this.has_more() {
            this.kept = Vec::new();
            this.at = 0;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Ahead {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}
