//! Answers whose records are in files.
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
use protocol::response::Encoded;
use socket2::SockRef;
use storage::log::Slice;
use tokio::{
    io::{AsyncWriteExt, Interest},
    net::TcpStream,
};

/// The bytes of a response that the socket has taken. It is read while the send is pending, by the same task.
#[derive(Debug, Default)]
pub(super) struct Progress(AtomicUsize);

impl Progress {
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
    progress: &Progress,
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

/// Writes an answer whose holes are filled from files. What is not encrypted goes from the page cache to the socket.
pub(super) async fn send(
    stream: &mut Stream,
    encoded: &Encoded,
    slices: &[Slice],
    progress: &Progress,
) -> io::Result<()> {
    match stream {
        Stream::Plain(socket) => send_files(socket, encoded, slices, progress).await,
        // A state of its own would make every connection larger.
        Stream::Tls(_) => Box::pin(copy_files(stream, encoded, slices, progress)).await,
    }
}

async fn copy_files(
    stream: &mut Stream,
    encoded: &Encoded,
    slices: &[Slice],
    progress: &Progress,
) -> io::Result<()> {
    let mut block =
        Block { bytes: vec![0; encoded.size().min(TLS_WRITE_MAX)], filled: 0, progress };
    let mut written = 0;
    for hole in &encoded.holes {
        block.push(stream, &encoded.head[written..hole.at]).await?;
        written = hole.at;
        let slice = &slices[hole.index];
        let mut sent = 0;
        while sent < hole.size {
            let count = slice.copy(sent, block.room(hole.size - sent))?;
            if count == 0 {
                return Err(truncated());
            }
            sent += count;
            block.advance(stream, count).await?;
        }
    }
    block.push(stream, &encoded.head[written..]).await?;
    stream.send(&block.bytes[..block.filled]).await
}

/// What is encrypted and sent next.
struct Block<'a> {
    bytes: Vec<u8>,
    filled: usize,
    progress: &'a Progress,
}

impl Block<'_> {
    /// Where the next bytes go, at most `size` of them.
    fn room(&mut self, size: usize) -> &mut [u8] {
        let end = self.bytes.len().min(self.filled + size);
        &mut self.bytes[self.filled..end]
    }

    /// Notes that `count` bytes were put into the room, and sends the block if it is full.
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
            let count = io::Read::read(&mut bytes, self.room(TLS_WRITE_MAX))?;
            self.advance(stream, count).await?;
        }
        Ok(())
    }
}

/// The file is shorter than it was when the answer was made: it was truncated. The client has a frame it can only give up on.
fn truncated() -> io::Error {
    io::ErrorKind::UnexpectedEof.into()
}

async fn send_files(
    socket: &mut TcpStream,
    encoded: &Encoded,
    slices: &[Slice],
    progress: &Progress,
) -> io::Result<()> {
    let mut written = 0;
    for hole in &encoded.holes {
        // The records follow at once: they shall leave in the same segment, and wake the client once.
        let head = &encoded.head[written..hole.at];
        write_all(socket, head, MSG_MORE, progress).await?;
        written = hole.at;
        let slice = &slices[hole.index];
        let mut sent = 0;
        while sent < hole.size {
            let n =
                socket.async_io(Interest::WRITABLE, || slice.send(socket.as_fd(), sent)).await?;
            if n == 0 {
                return Err(truncated());
            }
            sent += n;
            progress.add(n);
        }
    }
    write_all(socket, &encoded.head[written..], 0, progress).await
}

async fn write_all(
    socket: &mut TcpStream,
    bytes: &[u8],
    flags: i32,
    progress: &Progress,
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
