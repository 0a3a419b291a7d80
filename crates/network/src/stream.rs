//! A connection that is encrypted or not, for clients that come in and for nodes that are called.
//!
//! A plaintext connection is just its socket, so TLS costs it nothing. TLS handshakes of clients compute on threads of their own, half
//! as many as there are CPUs. These threads yield to all others (`scheduling`), so that connected clients are served meanwhile.

mod accept;
mod read_ahead;
mod dial;
mod sasl;
pub(crate) mod lookup;

use std::{
    io,
    os::fd::AsFd,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Instant,
};

use security::{sasl::client::Login, tls};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, TlsStream};

use self::read_ahead::Ahead;

/// How many bytes an accepted connection encrypts for one system call. Eleven records of TLS fit into three packets of 64 KiB,
/// the most that the kernel passes on in one piece. Twelve would need a fourth.
pub const TLS_WRITE_MAX: usize = 11 * (16 << 10);

/// Reading and writing cost on a plain connection what they cost on its socket.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<Ahead>>),
}

/// How connections of one kind are secured: those between brokers, those to controllers, or those of a tool. Cheap to clone;
/// certificates can be exchanged behind it.
#[derive(Debug, Clone, Default)]
pub struct Security {
    /// `None`: connections are not encrypted.
    pub tls: Option<Arc<tls::Client>>,
    /// `None`: the connection does not authenticate by SASL.
    pub login: Option<Arc<Login>>,
}

/// The client side of connections to other nodes: its id and its security settings.
#[derive(Debug, Clone)]
pub struct Caller {
    /// This side's `client.id`.
    pub client_id: Arc<str>,
    pub security: Security,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The address is not `host:port`, or the host does not resolve.
    #[error("not an address that can be connected to: {0}")]
    Address(String),
    /// Nothing accepted the connection.
    #[error("{0}")]
    Connect(io::Error),
    /// The connection broke before it was ready.
    #[error("{0}")]
    Io(io::Error),
    /// The two sides do not agree on how to encrypt, or one does not trust the other.
    #[error("no TLS connection: {0}")]
    Handshake(String),
    /// Authentication failed. The text has the other side's reason, and no password.
    #[error("the login is refused: {0}")]
    Login(String),
}

impl Security {
    /// A caller with this `client_id` and these settings.
    pub fn caller(&self, client_id: &str) -> Caller {
        Caller { client_id: client_id.into(), security: self.clone() }
    }
}

impl Caller {
    /// A caller without TLS and without SASL.
    pub fn plain(client_id: &str) -> Self {
        Security::default().caller(client_id)
    }

    /// Connects to `host:port`, and authenticates if SASL is configured. Also returns the time at which the session is so close
    /// to expiry that a new connection should be used.
    pub async fn connect(&self, address: &str) -> Result<(Stream, Option<Instant>), Failure> {
        if let Some(simulator) = crate::simulation::installed() {
            // Simulated nodes close a connection that is no `Wire`.
            let connected = simulator.connect(&self.client_id, address).await;
            connected.map_err(Failure::Connect)?;
            return Err(Failure::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut stream = Stream::connect(address, &self.security).await?;
        let Some(login) = &self.security.login else {
            return Ok((stream, None));
        };
        let logging_in =
            Box::pin(sasl::log_in(&mut stream, login, host(address), &self.client_id));
        let ends_at = logging_in.await?;
        Ok((stream, ends_at))
    }
}

impl Stream {
    /// Connects to `host:port`, and agrees on encryption if there is to be any.
    pub async fn connect(address: &str, security: &Security) -> Result<Self, Failure> {
        let resolved = lookup::addresses_of(address).await.map_err(Failure::Address)?;
        let again = || async { lookup::addresses_of(address).await.unwrap_or_default() };
        let socket = Box::pin(dial::any(resolved, again)).await;
        let socket = socket.map_err(Failure::Connect)?;
        socket.set_nodelay(true).map_err(Failure::Io)?;
        let Some(tls) = &security.tls else {
            return Ok(Self::Plain(socket));
        };
        let name = tls::server_name(host(address)).map_err(Failure::Address)?;
        // The state of a handshake is large, and most connections have none.
        let handshake =
            Box::pin(TlsConnector::from(tls.config()).connect(name, Ahead::new(socket)));
        match handshake.await {
            Ok(stream) => Ok(Self::Tls(Box::new(stream.into()))),
            Err(err) => Err(match tls::reason(&err) {
                Some(reason) => Failure::Handshake(reason),
                None => Failure::Io(err),
            }),
        }
    }

    /// Agrees with a client on encryption. This takes a while, and ends with the time that a client has for it.
    pub async fn accept(socket: TcpStream, tls: &tls::Server) -> Result<Self, Failure> {
        // The state of a handshake is large, and most of a connection's life has none.
        Box::pin(accept::accept(socket, tls)).await
    }

    /// The certificates that the other side has shown.
    pub fn certificates(&self) -> Option<&[tls::CertificateDer<'static>]> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => stream.get_ref().1.peer_certificates(),
        }
    }

    /// The underlying socket, for operations that do not depend on encryption. Nothing is read from it or written to it.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref().0.socket(),
        }
    }

    /// Moves the socket to the runtime of the calling task, so that it no longer depends on the threads of the one that opened it.
    ///
    /// # Errors
    /// If the process has no file descriptor left. The stream is unchanged then.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_mut().0.socket_mut(),
        };
        let duplicate = socket.as_fd().try_clone_to_owned()?;
        *socket = TcpStream::from_std(duplicate.into())?;
        Ok(())
    }

    /// Returns when there may be something to read, or the other side has ended the connection.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.readable().await,
            Self::Tls(stream) if has_more(stream) => Ok(()),
            Self::Tls(stream) => stream.get_ref().0.socket().readable().await,
        }
    }

    /// Declares that the other side will send at least `missing` more bytes unprompted. Call it again after each read.
    ///
    /// Clients write TLS in records of 16 KiB or less. Waking up for each costs more than decrypting it.
    pub fn anticipate(&mut self, missing: usize) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(stream) => stream.get_mut().0.anticipate(missing),
        }
    }

    /// Writes everything, and keeps nothing back.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.write_all(bytes).await,
            Self::Tls(stream) => {
                stream.write_all(bytes).await?;
                stream.flush().await
            }
        }
    }

    /// Shuts down the writing side, after all pending bytes have been written.
    pub async fn shutdown(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.shutdown().await,
            Self::Tls(stream) => stream.shutdown().await,
        }
    }

    /// Says by TLS that nothing more comes, as far as the socket takes it at once. Without it some clients take the end of a
    /// connection for an attack.
    pub fn close(&mut self) {
        if let Self::Tls(stream) = self {
            let mut context = Context::from_waker(Waker::noop());
            // A peer that has disconnected does not need the alert.
            let _ = Pin::new(stream).poll_shutdown(&mut context);
        }
    }

    /// Has the other side closed the connection, or sent unsolicited bytes? Call it only while no response is awaited.
    pub fn has_ended(&mut self) -> bool {
        // Reading has nothing to read as long as all is well.
        match self {
            Self::Plain(socket) => match socket.try_read(&mut [0]) {
                Err(err) => err.kind() != io::ErrorKind::WouldBlock,
                Ok(_) => true,
            },
            // This also consumes TLS's own messages.
            Self::Tls(stream) => {
                let mut context = Context::from_waker(Waker::noop());
                let mut byte = [0];
                let read = Pin::new(stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte));
                read.is_ready()
            }
        }
    }
}

/// The part of `host:port` that certificates and tickets are for.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Are there bytes that have been read or decrypted but not consumed yet? Such bytes wake no task.
fn has_more(stream: &TlsStream<Ahead>) -> bool {
    let (socket, session) = stream.get_ref();
    socket.has_more() || !session.wants_read()
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Connect(err) | Failure::Io(err) => err,
            Failure::Address(_) => io::Error::new(io::ErrorKind::InvalidInput, failure),
            Failure::Handshake(_) | Failure::Login(_) => io::Error::other(failure),
        }
    }
}
