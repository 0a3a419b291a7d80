//! The server side of a client's TLS handshake.

use std::{cell::Cell, future::poll_fn, io, pin::pin, sync::LazyLock, time::Duration};

use protocol::frame::PROXY_PROTOCOL;
use security::tls;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    runtime::{Builder, Runtime},
    task::JoinSet,
    time::{Instant, error::Elapsed, timeout, timeout_at},
};
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::{ConnectError, Stream, TLS_WRITE_MAX, read_ahead::ReadAheadSocket};

/// The time that a client may take for its handshake. After a restart, thousands of clients connect at once, and the last ones wait for the
/// others.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// The first byte that a TLS client sends: the type of a handshake record.
const HANDSHAKE_RECORD: u8 = 22;

/// The time that a refused client gets to read the reason and close the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of bytes that are read from a refused client before its connection is closed anyway.
const DRAIN_BYTES_MAX: usize = 64 << 10;

/// The threads that run handshakes: half as many as there are CPUs. A signature takes a millisecond, in which a worker of the broker would
/// poll no socket. `None` if the threads cannot be started.
static HANDSHAKE_THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(processors.div_ceil(2))
        .thread_name("tls-handshake")
        .on_thread_start(|| {
            // If a sandbox forbids this, connected clients wait a little longer.
            let _ = platform::process::request_long_slices();
        })
        .build()
        .ok()
});

pub(super) async fn accept(
    socket: TcpStream,
    tls: &tls::TlsServer,
) -> Result<Stream, ConnectError> {
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let first = timeout_at(deadline, first_bytes(&socket))
        .await
        .map_err(timed_out)?
        .map_err(ConnectError::Io)?;
    if first[0] != HANDSHAKE_RECORD {
        // No alert is sent, because a client without TLS would take it for the size of a response. The Java client allocates those 350 MB,
        // and fails with an OutOfMemoryError.
        let _ = timeout(CLOSE_TIMEOUT, close_gracefully(socket)).await;
        return Err(ConnectError::Handshake(match &first {
            b"PROX" | b"\r\n\r\n" => format!("{}, but {PROXY_PROTOCOL}", tls::NO_TLS),
            _ => tls::NO_TLS.to_owned(),
        }));
    }
    let accepting =
        TlsAcceptor::from(tls.config()).accept_with(ReadAheadSocket::new(socket), |session| {
            session.set_buffer_limit(Some(TLS_WRITE_MAX));
        });
    let accepting = on_handshake_threads(accepting.into_fallible());
    let accepted = timeout_at(deadline, accepting).await.map_err(timed_out)?;
    match accepted.map_err(ConnectError::Io)? {
        Ok(stream) => Ok(Stream::Tls(Box::new(TlsStream::Server(stream)))),
        Err((err, socket)) => {
            let Some(reason) = tls::reason(&err) else {
                return Err(ConnectError::Io(err));
            };
            let _ = timeout(CLOSE_TIMEOUT, close_gracefully(socket.into_socket())).await;
            Err(ConnectError::Handshake(reason))
        }
    }
}

fn timed_out(_: Elapsed) -> ConnectError {
    let seconds = HANDSHAKE_TIMEOUT.as_secs();
    ConnectError::Handshake(format!("it was not done in {seconds} seconds"))
}

/// Waits for the client's first bytes, without consuming them. A client that disconnects without sending any is not reported as one without
/// TLS.
async fn first_bytes(socket: &TcpStream) -> io::Result<[u8; 4]> {
    let mut first = [HANDSHAKE_RECORD; 4];
    socket.peek(&mut first).await?;
    Ok(first)
}

/// Closes the connection of a refused client. Closing it with unread bytes would reset it, and the client would not receive the reason.
async fn close_gracefully(mut socket: TcpStream) -> io::Result<()> {
    socket.shutdown().await?;
    let mut unread = [0; 1024];
    let mut size = 0;
    while size < DRAIN_BYTES_MAX {
        match socket.read(&mut unread).await? {
            0 => break,
            count => size += count,
        }
    }
    Ok(())
}

/// Runs `work` on [`HANDSHAKE_THREADS`]. The work is cancelled when the caller stops waiting for it.
async fn on_handshake_threads<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let mut task = JoinSet::new();
    match &*HANDSHAKE_THREADS {
        Some(threads) => task.spawn_on(with_yields(work), threads.handle()),
        None => task.spawn(work),
    };
    Ok(task.join_next().await.ok_or(io::ErrorKind::Interrupted)??)
}

/// Yields the CPU before each poll of `work`. Another thread that is ready would otherwise wait for the end of the time slice.
async fn with_yields<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|cx| {
        yield_cpu();
        work.as_mut().poll(cx)
    })
    .await
}

/// Yields the CPU, unless a recent yield has taken long.
///
/// On a machine without an idle CPU, Linux makes a yielding thread wait for a whole long time slice of each other thread. A handshake would
/// then take seconds, and nodes would time out on each other. So a long wait is followed by a much longer time without yielding.
fn yield_cpu() {
    const LONG_WAIT: Duration = Duration::from_millis(10);
    const PAUSE_FACTOR: u32 = 20;
    thread_local! {
        static PAUSED_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let began = Instant::now();
    if PAUSED_UNTIL.get().is_none_or(|until| until <= began) {
        std::thread::yield_now();
        let waited = began.elapsed();
        PAUSED_UNTIL.set((LONG_WAIT < waited).then(|| began + PAUSE_FACTOR * waited));
    }
}
