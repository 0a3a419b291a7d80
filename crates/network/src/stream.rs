//! A connection with or without TLS, both for accepted clients and for calls to other nodes.
//!
//! A plaintext connection is just its socket, so TLS support costs it nothing. The TLS handshakes of clients run on threads of their own,
//! half as many as there are CPUs. These threads yield the CPU to all others, so that connected clients are still served meanwhile.

mod accept;
mod dial;
pub(crate) mod lookup;
mod read_ahead;
mod sasl;

use std::{
    io,
    os::fd::AsFd,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Instant,
};

use security::{sasl::client::SaslCredentials, tls};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, TlsStream};

use self::read_ahead::ReadAheadSocket;

/// The number of bytes that an accepted connection encrypts for one system call. Eleven TLS records fit into three packets of 64 KiB, the
/// largest that the kernel passes on in one piece. Twelve would need a fourth.
pub const TLS_WRITE_MAX: usize = 11 * (16 << 10);

/// A TCP connection with or without TLS. Reading and writing a plaintext one costs no more than using its socket.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<ReadAheadSocket>>),
}

/// The TLS and SASL settings for one kind of connection: between brokers, to controllers, or from a tool. It is cheap to clone, and its
/// clones see replaced certificates.
#[derive(Debug, Clone, Default)]
pub struct ConnectionSecurity {
    /// `None` if connections are not encrypted.
    pub tls: Option<Arc<tls::TlsClient>>,
    /// `None` if connections do not authenticate by SASL.
    pub credentials: Option<Arc<SaslCredentials>>,
}

/// The client id and the security settings with which this side connects to other nodes.
#[derive(Debug, Clone)]
pub struct Caller {
    /// This side's `client.id`.
    pub client_id: Arc<str>,
    pub security: ConnectionSecurity,
}

/// The reason why a connection could not be established.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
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
    #[error("authentication is refused: {0}")]
    Authentication(String),
}

impl ConnectionSecurity {
    /// Returns a caller with this `client_id` and these settings.
    pub fn caller(&self, client_id: &str) -> Caller {
        Caller { client_id: client_id.into(), security: self.clone() }
    }
}

impl Caller {
    /// Returns a caller without TLS and without SASL.
    pub fn plain(client_id: &str) -> Self {
        ConnectionSecurity::default().caller(client_id)
    }

    /// Connects to `host:port`, and authenticates if SASL is configured. Also returns the time at which the session is so close
    /// to expiry that a new connection should be used.
    pub async fn connect(&self, address: &str) -> Result<(Stream, Option<Instant>), ConnectError> {
        if let Some(simulator) = crate::simulation::installed() {
            // Simulated nodes close a connection that is no `Wire`.
            let connected = simulator.connect(&self.client_id, address).await;
            connected.map_err(ConnectError::Connect)?;
            return Err(ConnectError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut stream = Stream::connect(address, &self.security).await?;
        let credentials = &self.security.credentials;
        let Some(credentials) = credentials else {
            return Ok((stream, None));
        };
        let expires_at =
            Box::pin(sasl::authenticate(&mut stream, credentials, host(address), &self.client_id))
                .await?;
        Ok((stream, expires_at))
    }
}

impl Stream {
    /// Connects to `host:port`, and does the TLS handshake if TLS is configured.
    pub async fn connect(
        address: &str,
        security: &ConnectionSecurity,
    ) -> Result<Self, ConnectError> {
        let resolved = lookup::addresses_of(address).await.map_err(ConnectError::Address)?;
        let resolve_again = || async { lookup::addresses_of(address).await.unwrap_or_default() };
        let socket =
            Box::pin(dial::any(resolved, resolve_again)).await.map_err(ConnectError::Connect)?;
        socket.set_nodelay(true).map_err(ConnectError::Io)?;
        let Some(tls) = &security.tls else {
            return Ok(Self::Plain(socket));
        };
        let name = tls::server_name(host(address)).map_err(ConnectError::Address)?;
        // The future is boxed because the state of a handshake is large, and most connections have none.
        let handshake =
            Box::pin(TlsConnector::from(tls.config()).connect(name, ReadAheadSocket::new(socket)));
        match handshake.await {
            Ok(stream) => Ok(Self::Tls(Box::new(stream.into()))),
            Err(err) => Err(match tls::reason(&err) {
                Some(reason) => ConnectError::Handshake(reason),
                None => ConnectError::Io(err),
            }),
        }
    }

    /// Does the server's side of a TLS handshake. It fails if the client does not finish within the time limit.
    pub async fn accept(socket: TcpStream, tls: &tls::TlsServer) -> Result<Self, ConnectError> {
        // The future is boxed because the state of a handshake is large, and is needed only at the start of a connection.
        Box::pin(accept::accept(socket, tls)).await
    }

    /// Returns the certificates that the other side has presented.
    pub fn certificates(&self) -> Option<&[tls::CertificateDer<'static>]> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => stream.get_ref().1.peer_certificates(),
        }
    }

    /// Returns the underlying socket, for operations that do not depend on encryption. The caller must not read from it or write to it.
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

    /// Waits until there may be something to read, or the other side has closed the connection.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.readable().await,
            Self::Tls(stream) if has_buffered_bytes(stream) => Ok(()),
            Self::Tls(stream) => stream.get_ref().0.socket().readable().await,
        }
    }

    /// Declares that the other side will send at least `missing` more bytes unprompted. Call it again after each read.
    ///
    /// Clients write TLS in records of 16 KiB or less, and waking up for each record costs more than decrypting it.
    pub fn anticipate(&mut self, missing: usize) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(stream) => stream.get_mut().0.anticipate(missing),
        }
    }

    /// Writes all bytes, and flushes them.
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

    /// Sends the TLS alert `close_notify`, if the socket accepts it at once. Without it, some clients take the end of a connection for an
    /// attack.
    pub fn close(&mut self) {
        if let Self::Tls(stream) = self {
            let mut context = Context::from_waker(Waker::noop());
            // A peer that has disconnected does not need the alert.
            let _ = Pin::new(stream).poll_shutdown(&mut context);
        }
    }

    /// Whether the other side has closed the connection, or sent unsolicited bytes. Call it only while no response is awaited.
    pub fn has_ended(&mut self) -> bool {
        // On a healthy connection, a read would block.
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

/// Returns the host of `host:port`, which certificates and Kerberos tickets name.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether bytes have been read or decrypted, but not consumed yet. Such bytes wake no task.
fn has_buffered_bytes(stream: &TlsStream<ReadAheadSocket>) -> bool {
    let (socket, session) = stream.get_ref();
    socket.has_buffered_bytes() || !session.wants_read()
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

impl From<ConnectError> for io::Error {
    fn from(failure: ConnectError) -> Self {
        match failure {
            ConnectError::Connect(err) | ConnectError::Io(err) => err,
            ConnectError::Address(_) => io::Error::new(io::ErrorKind::InvalidInput, failure),
            ConnectError::Handshake(_) | ConnectError::Authentication(_) => {
                io::Error::other(failure)
            }
        }
    }
}
