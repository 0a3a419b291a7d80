//! A ZooKeeper client that reads and writes persistent znodes. It has no watches, pings, TLS or Kerberos.
//!
//! Numbers are big-endian. A frame, a string and a buffer begin with their length, as an int32.

mod digest;

use std::{io, net::SocketAddr, time::Duration};

use bytes::{Buf, BufMut, Bytes, TryGetError};
use tokio::{io::AsyncReadExt, time::timeout};

use crate::stream::{ConnectionSecurity, Stream, lookup};

/// The timeout of a lookup. Docker's name server knows a container at once, but takes ten seconds for an unknown name if it has no upstream
/// server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// A server that is starting may accept a connection, and never respond on it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The server closes a session that is idle for so long.
const SESSION_TIMEOUT_MS: i32 = 18_000;

/// ZooKeeper's own limit, `jute.maxbuffer`.
const FRAME_MAX: usize = 1 << 20;

const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const SASL: i32 = 102;

const NO_NODE: i32 = -101;
const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;

/// The errors that last until an operator changes a setting. Any other may come from a server that is starting, busy or read-only.
const REFUSALS: [(i32, &str); 7] = [
    (-8, "it does not allow this path"),
    (-102, "the ACL of a znode does not admit this broker"),
    (-108, "the path leads through an ephemeral znode"),
    (-114, "zookeeper.set.acl needs a user and a password that it accepts"),
    (-115, "it does not accept this broker's password"),
    (-124, "it requires authentication, and this broker has no password that it accepts"),
    (-125, "its quota is exceeded"),
];

/// A session with one server. It cannot be used after an error.
pub struct ZooKeeperSession {
    stream: Stream,
    /// The scheme and the id of those who may use the znodes that it creates.
    acl: [&'static str; 2],
}

/// The number of changes that a znode had when it was read.
#[derive(Debug, Clone, Copy)]
pub struct ZnodeVersion(i32);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No server's name has an address.
    #[error("{0}")]
    Unresolved(String),
    /// A server that is still starting refuses connections, or closes them.
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Refused(&'static str),
}

impl ZooKeeperSession {
    /// Connects to the first of `servers` (`host:port`) that responds.
    pub async fn connect(servers: &[String]) -> Result<Self, Error> {
        let mut failure = Error::Unresolved("no server is named".to_owned());
        for server in servers {
            match within(CONNECT_TIMEOUT, Self::open(server)).await {
                Ok(session) => return Ok(session),
                Err(err) if matches!(failure, Error::Unresolved(_)) => failure = err,
                Err(_) => (),
            }
        }
        Err(failure)
    }

    /// Authenticates by SASL's DIGEST-MD5.
    pub async fn authenticate(&mut self, user: &str, password: &str) -> Result<(), Error> {
        let challenge = self.call(SASL, "", &[]).await?.ok_or_else(malformed)?;
        let challenge = String::from_utf8_lossy(&challenge);
        let response = digest::response(&challenge, user, password);
        let response = response.ok_or(Error::Refused("it does not offer DIGEST-MD5"))?;
        self.call(SASL, &response, &[]).await.map(drop)
    }

    /// From now on, only the authenticated user may use the znodes that this session creates.
    pub fn keep_private(&mut self) {
        self.acl = ["auth", ""];
    }

    /// Returns the data and the version of a znode, or `None` if it does not exist.
    pub async fn read(&mut self, path: &str) -> Result<Option<(Bytes, ZnodeVersion)>, Error> {
        /// Two transaction ids and two timestamps precede the version.
        const BEFORE_VERSION: usize = 32;
        let Some(mut body) = self.call(GET_DATA, path, &[0]).await? else {
            return Ok(None);
        };
        // The length of null is -1.
        let size = usize::try_from(body.try_get_i32()?).unwrap_or(0);
        let mut stat = body.get(size + BEFORE_VERSION..).unwrap_or_default();
        let version = ZnodeVersion(stat.try_get_i32()?);
        Ok(Some((body.slice(..size), version)))
    }

    /// Whether the znode exists and has children.
    pub async fn has_children(&mut self, path: &str) -> Result<bool, Error> {
        match self.call(GET_CHILDREN, path, &[0]).await? {
            Some(mut body) => Ok(0 < body.try_get_i32()?),
            None => Ok(false),
        }
    }

    /// Writes the znode if it still has the version `read`, and returns whether it had. Without a version, it creates the znode and its
    /// ancestors.
    pub async fn compare_and_set(
        &mut self,
        path: &str,
        read: Option<ZnodeVersion>,
        data: &[u8],
    ) -> Result<bool, Error> {
        let Some(ZnodeVersion(version)) = read else {
            for (end, _) in path.match_indices('/').skip(1) {
                // The right to create is checked before the existence.
                if self.read(&path[..end]).await?.is_none() {
                    self.create(&path[..end], &[]).await?;
                }
            }
            return self.create(path, data).await;
        };
        let mut fields = sized(data);
        fields.put_i32(version);
        Ok(self.call(SET_DATA, path, &fields).await?.is_some())
    }

    async fn open(server: &str) -> Result<Self, Error> {
        let mut connected = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in resolve(server).await.map_err(Error::Unresolved)? {
            if connected.is_err() {
                let stream =
                    Stream::connect(&address.to_string(), &ConnectionSecurity::default()).await;
                connected = stream.map_err(io::Error::other);
            }
        }
        let stream = connected?;
        let mut request = Vec::new();
        request.put_i32(0); // protocol version
        request.put_i64(0); // last transaction seen
        request.put_i32(SESSION_TIMEOUT_MS);
        request.put_i64(0); // session id
        request.extend(sized(&[0; 16])); // password
        request.put_u8(0); // not read-only
        let mut session = Self { stream, acl: ["world", "anyone"] };
        session.exchange(&request).await?;
        Ok(session)
    }

    async fn create(&mut self, path: &str, data: &[u8]) -> Result<bool, Error> {
        let mut fields = sized(data);
        fields.put_i32(1); // one ACL
        fields.put_i32(31); // all permissions
        fields.extend(self.acl.map(|it| sized(it.as_bytes())).concat());
        fields.put_i32(0); // persistent
        Ok(self.call(CREATE, path, &fields).await?.is_some())
    }

    /// Sends a request, and returns the response's body. Returns `None` if the znode is missing, exists already or has another version.
    async fn call(
        &mut self,
        operation: i32,
        path: &str,
        fields: &[u8],
    ) -> Result<Option<Bytes>, Error> {
        let mut request = Vec::new();
        request.put_i32(1); // correlation id: only one request is in flight
        request.put_i32(operation);
        request.extend(sized(path.as_bytes()));
        request.extend(fields);
        let mut response = within(REQUEST_TIMEOUT, self.exchange(&request)).await?;
        let _correlation_id = response.try_get_i32()?;
        let _transaction = response.try_get_i64()?;
        match response.try_get_i32()? {
            0 => Ok(Some(response)),
            NO_NODE | BAD_VERSION | NODE_EXISTS => Ok(None),
            code => match REFUSALS.iter().find(|(it, _)| *it == code) {
                Some((_, why)) => Err(Error::Refused(why)),
                None => {
                    Err(io::Error::other(format!("it cannot serve a request now (error {code})"))
                        .into())
                }
            },
        }
    }

    async fn exchange(&mut self, request: &[u8]) -> Result<Bytes, Error> {
        self.stream.send(&sized(request)).await?;
        let size = self.stream.read_u32().await.map_err(|err| {
            io::Error::other(format!(
                "it closes the connection, as while it starts or is read-only: {err}"
            ))
        })? as usize;
        if FRAME_MAX < size {
            return Err(malformed());
        }
        let mut response = vec![0; size];
        self.stream.read_exact(&mut response).await?;
        Ok(response.into())
    }
}

impl From<TryGetError> for Error {
    fn from(_: TryGetError) -> Self {
        malformed()
    }
}

/// Resolves a server's name. The shared lookup may have begun before the server's container existed, so a new one runs beside it.
async fn resolve(server: &str) -> Result<Vec<SocketAddr>, String> {
    tokio::select! {
        shared = timeout(LOOKUP_TIMEOUT, lookup::addresses_of(server)) => {
            shared.unwrap_or_else(|_| Err("its name does not resolve in time".to_owned()))
        }
        Ok(new) = tokio::net::lookup_host(server) => Ok(new.collect()),
    }
}

fn malformed() -> Error {
    io::Error::other("the response is not ZooKeeper's").into()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    let size = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
    [&size.to_be_bytes(), bytes].concat()
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    timeout(limit, call).await.map_err(io::Error::from)?
}
