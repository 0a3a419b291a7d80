//! A client connection to another broker, for Kafka requests and their responses.
//!
//! Connecting includes an ApiVersions request. A caller names the newest version of a request that it can build, and gets the newest one
//! that both sides support. Requests are sent one at a time, except by a [`pipeline`] and a [`multiplexer`].

pub mod multiplexer;
pub mod pipeline;
pub mod relay;
pub mod wire;

mod error;

use std::{
    io,
    ops::RangeInclusive,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader},
    protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes},
};
use protocol::{
    api::ApiKey,
    error::ErrorCode,
    frame::{FrameBuffer, FrameTooLarge, USUAL_SIZE},
    message::Message,
};
use tokio::io::{AsyncReadExt, AsyncWrite};

pub use self::error::Error;
use self::relay::Relay;
use crate::stream::{Caller, ConnectError, Stream};

/// The size, in bytes, of the largest response that is accepted. Memory for a response is allocated only as its bytes arrive.
const RESPONSE_SIZE_MAX: usize = 256 << 20;

/// How many requests are written before their responses are read. They must fit the sockets' buffers, or both sides could block in a write.
const WINDOW_REQUEST_COUNT: usize = 64;

/// The version of the first ApiVersions request. From version 4 on, the response lists all of the peer's features. Up to version 3 it omits
/// those that may be at level 0.
const API_VERSIONS_VERSION: i16 = 4;

/// A connection that has been idle for this long is not reused. A firewall or a NAT may have forgotten it, and would silently drop the next
/// request.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// An open connection to a broker whose API versions are known.
#[derive(Debug)]
pub struct Peer {
    address: String,
    client_id: StrBytes,
    transport: PeerTransport,
    /// The time at which the SASL session is so close to expiry that a new connection should be used.
    expires_at: Option<Instant>,
    /// The time at which bytes last arrived, or the last call ended.
    used_at: Instant,
    /// The time at which the last response began to arrive.
    first_byte_at: Option<Instant>,
    inbox: FrameBuffer,
    correlation_id: i32,
    versions: ApiVersionsResponse,
}

#[derive(Debug)]
enum PeerTransport {
    Stream(Stream),
    /// A relay, and the pending request. The request is sent when its response is awaited.
    Relay(Arc<dyn Relay>, Bytes),
}

impl Peer {
    /// Connects to `host:port` and requests the peer's API versions, all within `timeout`.
    pub async fn connect(address: &str, caller: &Caller, timeout: Duration) -> Result<Peer, Error> {
        let connecting = Self::open(address, caller, timeout);
        match tokio::time::timeout(timeout, connecting).await {
            Ok(peer) => peer,
            Err(_) => Err(timed_out(address, timeout)),
        }
    }

    async fn open(address: &str, caller: &Caller, timeout: Duration) -> Result<Peer, Error> {
        let (stream, expires_at) =
            caller.connect(address).await.map_err(|failure| connect_error(address, failure))?;
        Self::negotiate_versions(
            address,
            &caller.client_id,
            PeerTransport::Stream(stream),
            expires_at,
            timeout,
        )
        .await
    }

    /// Like [`Self::connect`], through a relay. Such a peer supports neither a pipeline nor requests without a response.
    pub async fn relayed(
        address: &str,
        client_id: &str,
        relay: Arc<dyn Relay>,
        timeout: Duration,
    ) -> Result<Peer, Error> {
        Self::negotiate_versions(
            address,
            client_id,
            PeerTransport::Relay(relay, Bytes::new()),
            None,
            timeout,
        )
        .await
    }

    async fn negotiate_versions(
        address: &str,
        client_id: &str,
        transport: PeerTransport,
        expires_at: Option<Instant>,
        timeout: Duration,
    ) -> Result<Peer, Error> {
        let mut peer = Peer {
            address: address.to_owned(),
            client_id: client_id.to_owned().into(),
            transport,
            expires_at,
            used_at: Instant::now(),
            first_byte_at: None,
            inbox: FrameBuffer::default(),
            correlation_id: 0,
            versions: ApiVersionsResponse::default(),
        };
        peer.versions = peer.request_versions(timeout).await?;
        Ok(peer)
    }

    /// Requests the peer's API versions. A broker that does not support the request's version responds in version 0 with the newest version
    /// that it supports, and the request is then repeated in that version.
    async fn request_versions(&mut self, timeout: Duration) -> Result<ApiVersionsResponse, Error> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("sordini"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let mut version = API_VERSIONS_VERSION;
        loop {
            let frame = self.encode(version, &request)?;
            let header_version = ApiVersionsResponse::header_version(version);
            let body = self.exchange(frame, ApiKey::ApiVersions, header_version, timeout).await?;
            let refused = body.first_chunk::<2>().is_some_and(|code| {
                i16::from_be_bytes(*code) == ErrorCode::UnsupportedVersion.code()
            });
            let response_version = if refused { 0 } else { version };
            let response = self.decode::<ApiVersionsRequest>(body, response_version)?;
            if !refused || version == 0 {
                return Ok(response);
            }
            // Brokers before 2.4 refuse without naming a version.
            let supported_max =
                served(&response, ApiVersionsRequest::KEY).map_or(0, |(_, max)| max);
            version = supported_max.clamp(0, version - 1);
        }
    }

    /// Whether the connection must be replaced. That is the case if the other side has closed it or sent unsolicited bytes, if the SASL
    /// session has expired, or if it has been idle for so long that a firewall may have dropped it.
    pub fn has_ended(&mut self) -> bool {
        let now = Instant::now();
        self.expires_at.is_some_and(|end| end <= now)
            || IDLE_MAX <= now - self.used_at
            || self.transport.stream().is_ok_and(Stream::has_ended)
    }

    /// Returns the connection, unless it [has ended](Self::has_ended).
    pub fn if_open(mut self) -> Option<Self> {
        (!self.has_ended()).then_some(self)
    }

    /// Returns the peer's address, as the caller gave it.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the peer's ApiVersions response.
    pub fn versions(&self) -> &ApiVersionsResponse {
        &self.versions
    }

    /// Returns the time between the first and the last byte of the last response. It excludes the time that the peer took to respond.
    pub fn transfer_time(&self) -> Duration {
        self.first_byte_at.map_or(Duration::ZERO, |it| self.used_at.saturating_duration_since(it))
    }

    /// Returns the newest version of `R`, up to `newest`, that both sides support.
    pub fn version<R: Message>(&self, newest: i16) -> Result<i16, Error> {
        let (min, max) = R::versions().into_inner();
        self.common_version(R::key(), min..=newest.min(max))
    }

    /// Returns the newest of the `known` versions that the peer serves.
    pub fn common_version(
        &self,
        request: ApiKey,
        known: RangeInclusive<i16>,
    ) -> Result<i16, Error> {
        common_version(&self.address, &self.versions, request, known)
    }

    /// Sends a request in `version` and waits for its response. Sending may take `timeout`, and the peer may then be silent for as long.
    /// A response that is still arriving has not timed out.
    ///
    /// After an error the connection is unusable, because a response may still be on its way.
    pub async fn call<R: Message>(
        &mut self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let frame = self.encode(version, request)?;
        let header_version = R::key().response_header_version(version);
        let body = self.exchange(frame, R::key(), header_version, timeout).await?;
        self.decode::<R>(body, version)
    }

    /// Like [`Self::call`] for each request, with one round trip for many of them. Together the responses may be as large as one may be.
    /// A relay does not support it.
    pub async fn call_each<R: Message>(
        &mut self,
        version: i16,
        requests: &[R],
        timeout: Duration,
    ) -> Result<Vec<R::Response>, Error> {
        let header_version = R::key().response_header_version(version);
        let mut responses = Vec::with_capacity(requests.len());
        let mut size = 0;
        for window in requests.chunks(WINDOW_REQUEST_COUNT) {
            let mut correlation_id = self.correlation_id;
            let mut frames = BytesMut::new();
            for request in window {
                self.put_request(&mut frames, version, request)?;
            }
            self.write(frames, timeout).await?;
            while correlation_id != self.correlation_id {
                correlation_id = correlation_id.wrapping_add(1);
                let frame = self.receive(R::key(), timeout).await?;
                size += frame.len();
                if RESPONSE_SIZE_MAX < size {
                    return Err(self.not_kafka("its responses are too large".to_owned()));
                }
                let body = self.response_body(frame, header_version, correlation_id)?;
                responses.push(self.decode::<R>(body, version)?);
            }
        }
        Ok(responses)
    }

    /// Like [`Self::call`], with a body that is already encoded. Returns the response's body without decoding it.
    pub async fn call_encoded(
        &mut self,
        request: ApiKey,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let mut frame = BytesMut::with_capacity(USUAL_SIZE);
        self.put_frame(&mut frame, request, version, &|frame| {
            frame.put_slice(body);
            Ok(())
        })?;
        let header_version = request.response_header_version(version);
        self.exchange(frame, request, header_version, timeout).await
    }

    /// Sends a request that has no response: a Produce with `acks=0`.
    pub async fn send<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        timeout: Duration,
    ) -> Result<(), Error> {
        let frame = self.encode(version, request)?;
        self.used_at = Instant::now();
        self.write(frame, timeout).await
    }

    fn encode<R: Message>(&mut self, version: i16, request: &R) -> Result<BytesMut, Error> {
        let mut frame = BytesMut::with_capacity(USUAL_SIZE);
        self.put_request(&mut frame, version, request)?;
        Ok(frame)
    }

    /// Sends a frame, and returns the body of its response. It is not generic, so that it is compiled once for all types of requests.
    async fn exchange(
        &mut self,
        frame: BytesMut,
        request: ApiKey,
        response_header_version: i16,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        self.write(frame, timeout).await?;
        let frame = self.receive(request, timeout).await?;
        self.response_body(frame, response_header_version, self.correlation_id)
    }

    /// Reads the next frame, unless no byte arrives for `timeout`. On a slow link, a large response can take much longer than that.
    async fn receive(&mut self, request: ApiKey, timeout: Duration) -> Result<Bytes, Error> {
        self.first_byte_at = None;
        let mut wait = timeout;
        loop {
            if let Ok(frame) = tokio::time::timeout(wait, self.read_frame(request)).await {
                return frame;
            }
            wait = timeout.saturating_sub(self.used_at.elapsed());
            if self.first_byte_at.is_none() || wait.is_zero() {
                return Err(timed_out(&self.address, timeout));
            }
        }
    }

    async fn write(&mut self, frame: BytesMut, timeout: Duration) -> Result<(), Error> {
        let stream = match &mut self.transport {
            PeerTransport::Stream(stream) => stream,
            PeerTransport::Relay(_, request) => {
                *request = frame.freeze().split_off(size_of::<u32>());
                return Ok(());
            }
        };
        // A request that is larger than the socket's buffer waits for the other side, which may be unreachable.
        tokio::time::timeout(timeout, stream.send(&frame))
            .await
            .map_err(|_| timed_out(&self.address, timeout))?
            .map_err(|err| self.io_error(err))
    }

    /// Writes as much of the frames in `outbox` as the socket accepts.
    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        outbox: &mut BytesMut,
    ) -> Poll<Result<(), Error>> {
        let mut write = || {
            let mut stream = Pin::new(self.transport.stream()?);
            while !outbox.is_empty() {
                match ready!(stream.as_mut().poll_write(cx, outbox))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    size => outbox.advance(size),
                }
            }
            stream.poll_flush(cx)
        };
        write().map_err(|err| self.io_error(err))
    }

    /// Appends a request with the next correlation id to `out`.
    fn put_request<R: Message>(
        &mut self,
        out: &mut BytesMut,
        version: i16,
        request: &R,
    ) -> Result<(), Error> {
        self.put_frame(out, R::key(), version, &|frame| {
            request.encode_body(frame, version).map_err(|err| err.to_string())
        })
    }

    fn put_frame(
        &mut self,
        out: &mut BytesMut,
        request: ApiKey,
        version: i16,
        body: &dyn Fn(&mut BytesMut) -> Result<(), String>,
    ) -> Result<(), Error> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(request as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.client_id.clone()));
        let unsendable = |reason: String| Error::Unsendable { request, reason };
        let start = out.len();
        out.put_u32(0);
        header
            .encode(out, request.request_header_version(version))
            .map_err(|err| err.to_string())
            .and_then(|()| body(out))
            .map_err(unsendable)?;
        let size = i32::try_from(out.len() - start - 4)
            .map_err(|_| unsendable("it is larger than 2 GiB".to_owned()))?;
        out[start..start + 4].copy_from_slice(&size.to_be_bytes());
        Ok(())
    }

    /// Checks that `frame` is the response to the request with `correlation_id`, and returns its body.
    fn response_body(
        &self,
        mut frame: Bytes,
        header_version: i16,
        correlation_id: i32,
    ) -> Result<Bytes, Error> {
        let header = ResponseHeader::decode(&mut frame, header_version)
            .map_err(|err| self.not_kafka(err.to_string()))?;
        if header.correlation_id != correlation_id {
            return Err(self.not_kafka(format!(
                "request {correlation_id} got a response with the correlation id {}",
                header.correlation_id
            )));
        }
        Ok(frame)
    }

    async fn read_frame(&mut self, request: ApiKey) -> Result<Bytes, Error> {
        loop {
            let next = self
                .inbox
                .next(RESPONSE_SIZE_MAX)
                .map_err(|err| self.not_kafka(other_protocol(err)))?;
            if let Some(frame) = next {
                self.used_at = Instant::now();
                return Ok(frame);
            }
            let read = match &mut self.transport {
                PeerTransport::Stream(stream) => stream.read_buf(&mut self.inbox.room()).await,
                PeerTransport::Relay(relay, request) => {
                    let response = relay.call(&self.address, std::mem::take(request)).await;
                    self.used_at = Instant::now();
                    return response.map_err(|err| self.io_error(err));
                }
            };
            match read {
                Ok(0) => {
                    return Err(Error::Closed { address: self.address.clone(), request });
                }
                Ok(_) => {
                    self.used_at = Instant::now();
                    self.first_byte_at.get_or_insert(self.used_at);
                }
                Err(err) => return Err(self.io_error(err)),
            }
        }
    }

    fn decode<R: Message>(&self, body: Bytes, version: i16) -> Result<R::Response, Error> {
        R::decode_response(body, version)
            .map_err(|err| self.not_kafka(format!("{:?} response: {err}", R::key())))
    }

    fn io_error(&self, source: io::Error) -> Error {
        Error::Io { address: self.address.clone(), source }
    }

    fn not_kafka(&self, reason: String) -> Error {
        Error::NotKafka { address: self.address.clone(), reason }
    }
}

impl PeerTransport {
    fn stream(&mut self) -> io::Result<&mut Stream> {
        match self {
            Self::Stream(stream) => Ok(stream),
            Self::Relay(..) => Err(io::Error::other("a relay carries one request at a time")),
        }
    }
}

fn common_version(
    address: &str,
    versions: &ApiVersionsResponse,
    request: ApiKey,
    known: RangeInclusive<i16>,
) -> Result<i16, Error> {
    let served = served(versions, request as i16);
    let common = served.and_then(|(min, max)| {
        let version = max.min(*known.end());
        (min.max(*known.start()) <= version).then_some(version)
    });
    common.ok_or_else(|| Error::Unserved { address: address.to_owned(), request, served })
}

fn served(versions: &ApiVersionsResponse, key: i16) -> Option<(i16, i16)> {
    versions
        .api_keys
        .iter()
        .find(|served| served.api_key == key)
        .map(|served| (served.min_version, served.max_version))
}

fn connect_error(address: &str, failure: ConnectError) -> Error {
    let address = address.to_owned();
    match failure {
        ConnectError::Address(reason) => Error::Address { address, reason },
        ConnectError::Connect(source) => Error::Connect { address, source },
        ConnectError::Io(source) => Error::Io { address, source },
        ConnectError::Handshake(reason) => Error::Handshake { address, reason },
        ConnectError::Authentication(reason) => Error::Authentication { address, reason },
    }
}

fn timed_out(address: &str, waited: Duration) -> Error {
    Error::Silent { address: address.to_owned(), waited }
}

/// Guesses which protocol the peer speaks, from the four bytes that were read as the size of its response.
fn other_protocol(err: FrameTooLarge) -> String {
    match &u32::try_from(err.size).unwrap_or_default().to_be_bytes() {
        b"HTTP" => {
            "it speaks HTTP, as the ports of the metrics, the console and the schema registry do"
                .to_owned()
        }
        // A TLS alert record.
        [0x15, 3, ..] => "it expects TLS".to_owned(),
        _ => format!("it announces a response of {} bytes", err.size),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

    static CALLER: LazyLock<Caller> = LazyLock::new(|| Caller::plain("test"));

    #[tokio::test]
    async fn a_failure_to_connect_names_the_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        drop(listener);
        let refused = Peer::connect(&address, &CALLER, REQUEST_TIMEOUT).await.unwrap_err();
        assert_eq!(refused.to_string(), format!("cannot connect to {address}"));
    }

    #[tokio::test]
    async fn an_address_without_a_port_is_none() {
        let refused = Peer::connect("localhost", &CALLER, REQUEST_TIMEOUT).await.unwrap_err();
        assert!(matches!(refused, Error::Address { .. }), "{refused}");
    }

    #[tokio::test]
    async fn a_response_that_is_not_kafkas_is_distinguished_from_a_timeout() {
        let said = error_after(b"HTTP/1.1 400 Bad Request\r\n\r\n", REQUEST_TIMEOUT).await;
        assert!(matches!(said, Error::NotKafka { .. }), "{said}");
        let said = error_after(b"\0\0\0\x04\0\0\0\x09", REQUEST_TIMEOUT).await;
        assert!(said.to_string().contains("with the correlation id 9"), "{said}");
        let said = error_after(b"", REQUEST_TIMEOUT).await;
        assert!(matches!(said, Error::Closed { .. }), "{said}");
    }

    #[tokio::test]
    async fn a_response_that_claims_a_huge_array_is_an_error() {
        // ApiVersions: no error, and 4 billion keys.
        let frame = b"\0\0\0\x0b\0\0\0\x01\0\0\xff\xff\xff\xff\x0f";
        let error = error_after(frame, REQUEST_TIMEOUT).await.to_string();
        assert!(error.contains("length (4294967294) exceeds"), "{error}");
    }

    #[tokio::test]
    async fn a_peer_that_says_nothing_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let short = Duration::from_millis(20);
        let timed_out = Peer::connect(&address, &CALLER, short).await.unwrap_err();
        assert!(matches!(timed_out, Error::Silent { .. }), "{timed_out}");
    }

    /// A machine that is unreachable acknowledges nothing, and TCP retries for a quarter of an hour.
    #[tokio::test]
    async fn a_peer_that_takes_no_more_bytes_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let server = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            respond(&mut socket, API_VERSIONS_VERSION, 0, None).await;
            socket
        };
        let (peer, _unread) =
            tokio::join!(Peer::connect(&address, &CALLER, REQUEST_TIMEOUT), server);
        let mut peer = peer.expect("it is connected");
        // More than the buffers of both sockets hold.
        let body = vec![0; 64 << 20];
        let call = peer.call_encoded(ApiKey::Produce, 9, &body, Duration::from_millis(20));
        let ended = tokio::time::timeout(REQUEST_TIMEOUT, call).await;
        assert!(matches!(ended, Ok(Err(Error::Silent { .. }))), "{ended:?}");
    }

    #[tokio::test]
    async fn api_versions_is_sent_in_the_newest_version_that_the_broker_supports() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        // Each case has the newest version that the broker supports, and the expected version of the next request.
        for (supported_max, expected) in [(Some(3), 3), (Some(2), 2), (Some(9), 3), (None, 0)] {
            let server = async {
                let (mut socket, _) = listener.accept().await.expect("a client");
                assert_eq!(respond(&mut socket, 0, 35, supported_max).await, 4);
                assert_eq!(respond(&mut socket, expected, 0, Some(3)).await, expected);
            };
            let (peer, ()) =
                tokio::join!(Peer::connect(&address, &CALLER, REQUEST_TIMEOUT), server);
            let peer = peer.expect("it is connected");
            assert_eq!(served(peer.versions(), ApiVersionsRequest::KEY), Some((0, 3)));
        }
    }

    #[tokio::test]
    async fn more_requests_than_a_window_get_their_responses_in_order() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let marks = Vec::from_iter((0..).take(WINDOW_REQUEST_COUNT + 1));
        let server = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            respond(&mut socket, API_VERSIONS_VERSION, 0, None).await;
            for mark in &marks {
                respond(&mut socket, 0, 0, Some(*mark)).await;
            }
        };
        let client = async {
            let mut peer = Peer::connect(&address, &CALLER, REQUEST_TIMEOUT).await?;
            let requests = vec![ApiVersionsRequest::default(); marks.len()];
            peer.call_each(0, &requests, REQUEST_TIMEOUT).await
        };
        let (responses, ()) = tokio::join!(client, server);
        let responses = responses.expect("all responses");
        assert_eq!(Vec::from_iter(responses.iter().map(|it| it.api_keys[0].max_version)), marks);
    }

    /// Responds to one request in this version, and returns the version that the request had.
    async fn respond(
        socket: &mut TcpStream,
        version: i16,
        code: i16,
        supported_max: Option<i16>,
    ) -> i16 {
        let size = socket.read_u32().await.expect("a size");
        let mut request = vec![0; size as usize];
        socket.read_exact(&mut request).await.expect("a request");
        let row =
            |max| ApiVersion::default().with_api_key(ApiVersionsRequest::KEY).with_max_version(max);
        let response = ApiVersionsResponse::default()
            .with_error_code(code)
            .with_api_keys(supported_max.into_iter().map(row).collect());
        let mut frame = BytesMut::new();
        frame.put_slice(&request[4..8]);
        response.encode(&mut frame, version).expect("it encodes");
        let size = u32::try_from(frame.len()).expect("a small response");
        socket.write_u32(size).await.expect("the client reads");
        socket.write_all(&frame).await.expect("the client reads");
        i16::from_be_bytes([request[2], request[3]])
    }

    /// Returns the client's error after a server reads its first request, sends `response` and disconnects.
    async fn error_after(response: &'static [u8], timeout: Duration) -> Error {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let server = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let size = socket.read_u32().await.expect("a size");
            let mut request = vec![0; size as usize];
            socket.read_exact(&mut request).await.expect("a request");
            socket.write_all(response).await.expect("the client reads");
        };
        let (connected, ()) = tokio::join!(Peer::connect(&address, &CALLER, timeout), server);
        connected.unwrap_err()
    }
}
