//! An HTTP client: one request on a connection of its own. Redirects are not followed, because credentials would go with them.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, Response, Uri, body::Incoming, client::conn::http1, header, http};
use hyper_util::rt::TokioIo;
use security::tls;

use crate::stream::{ConnectionSecurity, Stream};

/// An `http:` or `https:` URL without credentials.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{self}")]
pub struct Url {
    uri: Uri,
    /// The server's address, as `host:port`.
    address: String,
    is_https: bool,
}

impl Url {
    /// Parses a URL. The error says why it is invalid, and does not quote it.
    pub fn parse(url: &str) -> Result<Self, String> {
        let (scheme, _) = url.split_once(':').unwrap_or_default();
        let (is_https, port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return Err("it does not begin with https or http".to_owned()),
        };
        let uri: Uri = url.parse().map_err(|err| format!("{err}"))?;
        let authority = uri.authority().ok_or("it names no host")?;
        if authority.as_str().contains('@') {
            return Err("it has a user's name, which is not sent".to_owned());
        }
        let port = match authority.port_u16() {
            Some(port) => port,
            None if authority.as_str().trim_end_matches(':') == authority.host() => port,
            None => return Err("its port is not a number up to 65535".to_owned()),
        };
        Ok(Self { address: format!("{}:{port}", authority.host()), is_https, uri })
    }

    pub fn is_https(&self) -> bool {
        self.is_https
    }

    /// Returns the path and the query string.
    pub fn target(&self) -> &str {
        self.uri.path_and_query().map_or("/", |it| it.as_str())
    }

    /// Begins a request to this server for a JSON document at `target`.
    pub fn request(&self, method: Method, target: &str) -> http::request::Builder {
        Request::builder()
            .method(method)
            .uri(target)
            .header(header::HOST, self.authority())
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, "sordini")
            .header(header::CONNECTION, "close")
    }

    /// Sends a request to this server, encrypted if there is `tls`. The caller sets the timeout.
    ///
    /// # Errors
    /// If the connection fails, the response is a redirect, or the body of a success is no text of at most `size_max` bytes. Beside
    /// any other status such a body counts as empty.
    pub async fn exchange(
        &self,
        tls: Option<Arc<tls::TlsClient>>,
        request: Request<Bytes>,
        size_max: usize,
    ) -> Result<Response<String>, String> {
        let stream = Stream::connect(
            &self.address,
            &ConnectionSecurity { tls, ..ConnectionSecurity::default() },
        )
        .await;
        let stream = TokioIo::new(stream.map_err(|err| err.to_string())?);
        let (mut requests, connection) = http1::handshake(stream).await.map_err(reason)?;
        let exchange = async {
            let response = requests.send_request(request.map(Full::new)).await;
            let (head, body) = response.map_err(reason)?.into_parts();
            let body = match head.status {
                status if status.is_success() => text(body, size_max).await?,
                status if status.is_redirection() => {
                    return Err(format!(
                        "the response is {status}, and another address is not followed: name it itself"
                    ));
                }
                _ => text(body, size_max).await.unwrap_or_default(),
            };
            Ok(Response::from_parts(head, body))
        };
        // The connection may end before its last bytes are taken.
        let carried = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            response = exchange => response,
            never = carried => never,
        }
    }

    fn authority(&self) -> &str {
        self.uri.authority().map_or("", |it| it.as_str())
    }
}

async fn text(body: Incoming, size_max: usize) -> Result<String, String> {
    let body = Limited::new(body, size_max).collect().await;
    let body = body.map_err(|err| reason(&*err))?.to_bytes();
    String::from_utf8(body.into()).map_err(|_| "the response is not text".to_owned())
}

/// Formats an error with its causes, because hyper's own message names only the step that failed.
fn reason(err: impl std::error::Error) -> String {
    let mut text = err.to_string();
    let mut source = err.source();
    while let Some(err) = source {
        text = format!("{text}: {err}");
        source = err.source();
    }
    text
}

/// Leaves out the query string, which may hold a secret.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        write!(f, "{scheme}://{}{}", self.authority(), self.uri.path())
    }
}
