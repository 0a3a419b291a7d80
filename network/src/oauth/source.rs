//! An address at which an issuer gives out keys or tokens. It begins with `https:`, `http:` or `file:`.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, StatusCode, Uri, body::Incoming, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use security::{
    sasl::oauthbearer::issued::{self, Grant},
    tls,
};

use crate::{
    stream::{Security, Stream},
    text_file,
};

/// The timeout for an issuer's response.
const TIME_MAX: Duration = Duration::from_secs(10);

/// More than any issuer has.
const SIZE_MAX: usize = 1 << 20;

#[derive(Clone, PartialEq, Eq)]
pub enum Source {
    File(PathBuf),
    Web(Box<Address>),
}

/// A page that is read by HTTP.
#[derive(Clone, PartialEq, Eq)]
pub struct Address {
    uri: Uri,
    host: String,
    /// The trust settings for this address. `None`: the connection is not encrypted.
    tls: Option<tls::Settings>,
}

impl Source {
    /// `trust` has the `ssl.*` settings for such connections. The error says why the address is invalid.
    pub fn parse(url: &str, trust: tls::Settings) -> Result<Self, String> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        let port = match scheme.as_str() {
            "file" => {
                let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//"));
                let path = PathBuf::from(path.unwrap_or(rest));
                return match path.is_absolute() {
                    true => Ok(Self::File(path)),
                    false => Err(
                        "a file is named by its whole path, as in file:///etc/kafka/NAME"
                            .to_owned(),
                    ),
                };
            }
            "http" => 80,
            "https" => 443,
            _ => return Err("it does not begin with https, http or file".to_owned()),
        };
        let uri: Uri = url.parse().map_err(|err| format!("{err}"))?;
        let authority = uri.authority().ok_or("it names no host")?;
        if authority.as_str().contains('@') {
            return Err("it has a user's name, which is not sent".to_owned());
        }
        let port = authority.port_u16().unwrap_or(port);
        Ok(Self::Web(Box::new(Address {
            host: format!("{}:{port}", authority.host()),
            tls: (scheme == "https").then_some(trust),
            uri,
        })))
    }

    /// Fails with the reason, within a time, and before it is too much. A page is sent the `grant`, if there is one.
    pub async fn read(&self, grant: Option<&Grant>) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || text_file::read(&path));
                let read = read.await.map_err(|err| err.to_string())?;
                read.map_err(|err| err.to_string())
            }
            Self::Web(address) => match tokio::time::timeout(TIME_MAX, address.call(grant)).await {
                Ok(response) => response,
                Err(_) => Err(format!(
                    "there is no answer within {} s",
                    TIME_MAX.as_secs()
                )),
            },
        }
    }
}

impl Address {
    async fn call(&self, grant: Option<&Grant>) -> Result<String, String> {
        let security = Security {
            tls: self.trust().await?,
            login: None,
        };
        let stream = Stream::connect(&self.host, &security).await;
        let stream = TokioIo::new(stream.map_err(|err| err.to_string())?);
        let (mut requests, connection) = http1::handshake(stream).await.map_err(reason)?;
        let exchange = async {
            let response = requests
                .send_request(self.request(grant)?)
                .await
                .map_err(reason)?;
            match response.status() {
                StatusCode::OK | StatusCode::CREATED => text(response.into_body()).await,
                status if status.is_redirection() => Err(format!(
                    "the answer is {status}, and another address is not followed: name it itself"
                )),
                status => {
                    let body = text(response.into_body()).await.unwrap_or_default();
                    Err(match issued::refusal(&body) {
                        Some(why) => format!("the answer is {status}, {why}"),
                        None => format!("the answer is {status}"),
                    })
                }
            }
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

    /// Reads the stores again, because they may have been replaced.
    async fn trust(&self) -> Result<Option<Arc<tls::Client>>, String> {
        let Some(settings) = self.tls.clone() else {
            return Ok(None);
        };
        let opened = tokio::task::spawn_blocking(move || tls::Client::open(settings));
        let opened = opened.await.map_err(|err| err.to_string())?;
        opened
            .map(|client| Some(Arc::new(client)))
            .map_err(|err| err.to_string())
    }

    fn request(&self, grant: Option<&Grant>) -> Result<Request<Full<Bytes>>, String> {
        let page = self.uri.path_and_query().map_or("/", |page| page.as_str());
        let host = self.uri.authority().map_or("", |host| host.as_str());
        let request = Request::get(page)
            .header(header::HOST, host)
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, "sordini")
            .header(header::CONNECTION, "close");
        let request = match grant {
            None => request.body(Full::default()),
            Some(grant) => request
                .method(Method::POST)
                .header(header::AUTHORIZATION, grant.authorization.reveal())
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Full::from(grant.form.clone())),
        };
        request.map_err(|err| err.to_string())
    }
}

async fn text(body: Incoming) -> Result<String, String> {
    let body = Limited::new(body, SIZE_MAX).collect().await;
    let body = body.map_err(|err| reason(&*err))?.to_bytes();
    String::from_utf8(body.into()).map_err(|_| "the answer is no text".to_owned())
}

/// The error with its causes: hyper's own message names only the step that failed.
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
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Web(address) => {
                let uri = &address.uri;
                let (scheme, authority) = (uri.scheme_str(), uri.authority());
                write!(f, "{}://", scheme.unwrap_or_default())?;
                write!(
                    f,
                    "{}{}",
                    authority.map_or("", |it| it.as_str()),
                    uri.path()
                )
            }
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_page_or_a_file() {
        for (url, shown) in [
            (
                "https://issuer.example/keys?secret=x",
                "https://issuer.example/keys",
            ),
            ("HTTP://issuer.example:8080", "http://issuer.example:8080/"),
            ("http://[::1]:80/keys", "http://[::1]:80/keys"),
            ("file:///etc/keys.json", "/etc/keys.json"),
            ("file:/etc/keys.json", "/etc/keys.json"),
            ("file://localhost/etc/keys.json", "/etc/keys.json"),
        ] {
            let source = parse(url).expect(url);
            assert_eq!(source.to_string(), shown);
        }
        for bad in [
            "",
            "issuer.example/keys",
            "ftp://issuer.example/keys",
            "https://",
            "https:///keys",
            "https://user:password@issuer.example/keys",
            "https://issuer example/keys",
            "file:keys.json",
            "file://keys.json",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    fn parse(url: &str) -> Result<Source, String> {
        Source::parse(url, tls::Settings::read(|_| None).expect("the defaults"))
    }
}
