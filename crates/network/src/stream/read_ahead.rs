//! A socket with read-ahead for TLS. rustls reads only 4 KiB at a time, while a TLS record has up to 16 KiB.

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

/// The range for the size of one read, in bytes. The size grows while reads fill their buffer, so small requests need only a small buffer.
const READ_MIN: usize = 4 << 10;
const READ_MAX: usize = 128 << 10;

/// The value of `SO_RCVLOWAT` during a large request: the number of bytes that gather in the socket before it wakes the reader.
const LOW_WATER_BYTES: u32 = 96 << 10;

/// An upper bound on the bytes that rustls holds of an incomplete TLS record.
const PARTIAL_RECORD_MAX: u32 = 32 << 10;

#[derive(Debug)]
pub struct ReadAheadSocket {
    socket: TcpStream,
    /// The bytes that were read ahead, of which those from `at` on are not consumed yet. An idle connection has no buffer.
    buffer: Vec<u8>,
    at: usize,
    read_size: usize,
    has_low_water_mark: bool,
}

impl ReadAheadSocket {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self { socket, buffer: Vec::new(), at: 0, read_size: READ_MIN, has_low_water_mark: false }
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
        let has_low_water_mark = (LOW_WATER_BYTES + PARTIAL_RECORD_MAX) as usize <= missing;
        if has_low_water_mark == std::mem::replace(&mut self.has_low_water_mark, has_low_water_mark)
        {
            return Ok(());
        }
        let low_water: u32 = if has_low_water_mark { LOW_WATER_BYTES } else { 1 };
        let socket = self.socket.as_raw_fd();
        let value = (&raw const low_water).cast();
        // SAFETY: the socket is open, and the kernel reads the four bytes of `low_water` during the call.
        let result =
            unsafe { libc::setsockopt(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, 4) };
        Errno::result(result)?;
        Ok(())
    }

    /// Whether bytes have been read from the socket, but not consumed yet.
    pub(super) fn has_buffered_bytes(&self) -> bool {
        self.at < self.buffer.len()
    }
}

impl AsyncRead for ReadAheadSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.has_buffered_bytes() {
            let mut room = Vec::with_capacity(this.read_size);
            let size = ready!(pin!(this.socket.read_buf(&mut room)).poll(cx))?;
            this.read_size = (size * 4).next_power_of_two().clamp(READ_MIN, READ_MAX);
            this.buffer = room;
        }
        let buffer = &this.buffer[this.at..];
        let size = buffer.len().min(buf.remaining());
        buf.put_slice(&buffer[..size]);
        this.at += size;
        if !this.has_buffered_bytes() {
            this.buffer = Vec::new();
            this.at = 0;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAheadSocket {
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
