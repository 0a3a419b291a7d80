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

use super::{Failure, Stream, TLS_WRITE_MAX, read_ahead::Ahead};

/// How long a client may take. After a restart thousands come at once, and the last of them wait for the others.
const HANDSHAKE_MAX: Duration = Duration::from_secs(30);

/// The first byte that a TLS client sends: the type of a handshake record.
const HANDSHAKE: u8 = 22;

/// How long a refused client may take to read the reason, and how many of its bytes are read meanwhile.
const FAREWELL_MAX: Duration = Duration::from_secs(1);
const UNREAD_MAX: usize = 64 << 10;

/// The threads on which handshakes compute: half as many as there are CPUs. A signature takes a millisecond, in which
/// a worker of the broker would look at no socket. `None` if they cannot be started.
static THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(processors.div_ceil(2))
        .thread_name("tls-handshake")
        .on_thread_start(|| {
            // Where a sandbox forbids it, connected clients wait a little longer.
            let _ = platform::process::ask_for_long_slices();
        })
        .build()
        .ok()
});

pub(super) async fn accept(socket: TcpStream, tls: &tls::Server) -> Result<Stream, Failure> {
    let deadline = Instant::now() + HANDSHAKE_MAX;
    let first = timeout_at(deadline, first_bytes(&socket)).await;
    let first = first.map_err(too_late)?.map_err(Failure::Io)?;
    if first[0] != HANDSHAKE {
        // A client without TLS would take an alert for the length of a response. The Java client allocates those 350 MB, and
        // fails with an OutOfMemoryError.
        let _ = timeout(FAREWELL_MAX, farewell(socket)).await;
        return Err(Failure::Handshake(match &first {
            b"PROX" | b"\r\n\r\n" => format!("{}, but {PROXY_PROTOCOL}", tls::NO_TLS),
            _ => tls::NO_TLS.to_owned(),
        }));
    }
    let accepting = TlsAcceptor::from(tls.config()).accept_with(Ahead::new(socket), |session| {
        session.set_buffer_limit(Some(TLS_WRITE_MAX));
    });
    let accepting = aside(accepting.into_fallible());
    let accepted = timeout_at(deadline, accepting).await.map_err(too_late)?;
    match accepted.map_err(Failure::Io)? {
        Ok(stream) => Ok(Stream::Tls(Box::new(TlsStream::Server(stream)))),
        Err((err, socket)) => {
            let Some(reason) = tls::reason(&err) else {
                return Err(Failure::Io(err));
            };
            let _ = timeout(FAREWELL_MAX, farewell(socket.into_socket())).await;
            Err(Failure::Handshake(reason))
        }
    }
}

fn too_late(_: Elapsed) -> Failure {
    let seconds = HANDSHAKE_MAX.as_secs();
    Failure::Handshake(format!("it was not done in {seconds} seconds"))
}

/// Waits for the client's first bytes, and leaves them where they are. A client that says nothing and goes is no stranger.
async fn first_bytes(socket: &TcpStream) -> io::Result<[u8; 4]> {
    let mut first = [HANDSHAKE; 4];
    socket.peek(&mut first).await?;
    Ok(first)
}

/// The client has been told why. It would not hear it if the connection were closed while something of its own is unread.
async fn farewell(mut socket: TcpStream) -> io::Result<()> {
    socket.shutdown().await?;
    let mut unread = [0; 1024];
    let mut size = 0;
    while size < UNREAD_MAX {
        match socket.read(&mut unread).await? {
            0 => break,
            count => size += count,
        }
    }
    Ok(())
}

/// Does the work on [`THREADS`]. It ends when the caller stops waiting for it.
async fn aside<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
    let mut task = JoinSet::new();
    match &*THREADS {
        Some(threads) => task.spawn_on(giving_way(work), threads.handle()),
        None => task.spawn(work),
    };
    Ok(task.join_next().await.ok_or(io::ErrorKind::Interrupted)??)
}

/// Offers the CPU to other threads before each step of the work. One that is waiting for it would otherwise wait for the end of
/// the time slice.
async fn giving_way<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|cx| {
        give_way();
        work.as_mut().poll(cx)
    })
    .await
}

/// On a machine without an idle CPU, Linux lets the thread wait for a whole long slice of each other thread. A handshake would then take
/// seconds, and nodes would give up on each other. So a long wait is followed by a much longer time without one.
fn give_way() {
    const LONG: Duration = Duration::from_millis(10);
    const PAUSE_FACTOR: u32 = 20;
    thread_local! {
        static PAUSED_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let began = Instant::now();
    if PAUSED_UNTIL.get().is_none_or(|until| until <= began) {
        std::thread::yield_now();
        let waited = began.elapsed();
        PAUSED_UNTIL.set((LONG < waited).then(|| began + PAUSE_FACTOR * waited));
    }
}
