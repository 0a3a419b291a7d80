//! Writing a response to its socket. An encoded Fetch response has placeholders for its records, called holes, which are filled with ranges
//! of segment files.
//!
//! A plaintext connection sends the ranges by `sendfile`. A TLS connection reads and encrypts them, a block at a time.

use std::{
    io,
    os::fd::AsFd,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use network::stream::{Stream, TLS_WRITE_MAX};
use nix::libc::MSG_NOSIGNAL;
use platform::socket::MSG_MORE;
use protocol::response::EncodedResponse;
use socket2::SockRef;
use storage::log::LogSlice;
use tokio::{
    io::{AsyncWriteExt, Interest},
    net::TcpStream,
};

/// The number of bytes of a response that the socket has accepted. The sending task reads it while the send is pending.
#[derive(Debug, Default)]
pub(super) struct SendProgress(AtomicUsize);

impl SendProgress {
    pub(super) fn sent(&self) -> usize {
        self.0.load(Relaxed)
    }

    fn add(&self, size: usize) {
        self.0.store(self.sent() + size, Relaxed);
    }
}

/// Writes a response that has no holes.
pub(super) async fn send_bytes(
    stream: &mut Stream,
    mut bytes: &[u8],
    progress: &SendProgress,
) -> io::Result<()> {
    while !bytes.is_empty() {
        let size = stream.write(bytes).await?;
        if size == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        progress.add(size);
        bytes = &bytes[size..];
    }
    stream.flush().await
}

/// Writes a response whose holes are filled from files. Without TLS, the records go from the page cache to the socket without a copy.
pub(super) async fn send_with_slices(
    stream: &mut Stream,
    encoded: &EncodedResponse,
    slices: &[LogSlice],
    progress: &SendProgress,
) -> io::Result<()> {
    match stream {
        Stream::Plain(socket) => send_slices_zero_copy(socket, encoded, slices, progress).await,
        // The future is boxed, because its state would otherwise enlarge every connection.
        Stream::Tls(_) => Box::pin(send_slices_over_tls(stream, encoded, slices, progress)).await,
    }
}

async fn send_slices_over_tls(
    stream: &mut Stream,
    encoded: &EncodedResponse,
    slices: &[LogSlice],
    progress: &SendProgress,
) -> io::Result<()> {
    let mut block =
        TlsBlock { bytes: vec![0; encoded.size().min(TLS_WRITE_MAX)], filled: 0, progress };
    let mut written = 0;
    for hole in &encoded.holes {
        block.push(stream, &encoded.head[written..hole.at]).await?;
        written = hole.at;
        let slice = &slices[hole.index];
        let mut sent = 0;
        while sent < hole.size {
            let count = slice.copy(sent, block.free_space(hole.size - sent))?;
            if count == 0 {
                return Err(truncated_file_error());
            }
            sent += count;
            block.advance(stream, count).await?;
        }
    }
    block.push(stream, &encoded.head[written..]).await?;
    stream.send(&block.bytes[..block.filled]).await
}

/// A buffer that gathers the bytes of a response, so that they are encrypted and sent in large writes.
struct TlsBlock<'a> {
    bytes: Vec<u8>,
    filled: usize,
    progress: &'a SendProgress,
}

impl TlsBlock<'_> {
    /// Returns the free part of the block, up to `size` bytes.
    fn free_space(&mut self, size: usize) -> &mut [u8] {
        let end = self.bytes.len().min(self.filled + size);
        &mut self.bytes[self.filled..end]
    }

    /// Records that the caller has written `count` bytes into [`Self::free_space`], and sends the block if it is full.
    async fn advance(&mut self, stream: &mut Stream, count: usize) -> io::Result<()> {
        self.filled += count;
        if self.filled == self.bytes.len() {
            self.filled = 0;
            stream.send(&self.bytes).await?;
            self.progress.add(self.bytes.len());
        }
        Ok(())
    }

    async fn push(&mut self, stream: &mut Stream, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = io::Read::read(&mut bytes, self.free_space(TLS_WRITE_MAX))?;
            self.advance(stream, count).await?;
        }
        Ok(())
    }
}

/// Returns the error for a file that was truncated after the response was built. The frame cannot be completed, so the client must discard
/// it.
fn truncated_file_error() -> io::Error {
    io::ErrorKind::UnexpectedEof.into()
}

async fn send_slices_zero_copy(
    socket: &mut TcpStream,
    encoded: &EncodedResponse,
    slices: &[LogSlice],
    progress: &SendProgress,
) -> io::Result<()> {
    let mut written = 0;
    for hole in &encoded.holes {
        // MSG_MORE puts the head into the same TCP segment as the records that follow it, so that the client wakes once.
        let head = &encoded.head[written..hole.at];
        write_all(socket, head, MSG_MORE, progress).await?;
        written = hole.at;
        let slice = &slices[hole.index];
        let mut sent = 0;
        while sent < hole.size {
            let count =
                socket.async_io(Interest::WRITABLE, || slice.send(socket.as_fd(), sent)).await?;
            if count == 0 {
                return Err(truncated_file_error());
            }
            sent += count;
            progress.add(count);
        }
    }
    write_all(socket, &encoded.head[written..], 0, progress).await
}

async fn write_all(
    socket: &mut TcpStream,
    bytes: &[u8],
    flags: i32,
    progress: &SendProgress,
) -> io::Result<()> {
    let mut written = 0;
    while written < bytes.len() {
        let rest = &bytes[written..];
        let send = || SockRef::from(&*socket).send_with_flags(rest, flags | MSG_NOSIGNAL);
        let size = socket.async_io(Interest::WRITABLE, send).await?;
        written += size;
        progress.add(size);
    }
    Ok(())
}
