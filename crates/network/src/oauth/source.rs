//! An address at which an issuer gives out keys or tokens. It begins with `https:`, `http:` or `file:`.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::{Method, Request, StatusCode, header};
use security::{
    sasl::oauthbearer::issued::{self, TokenRequest},
    tls,
};

use crate::{http::Url, text_file};

/// The timeout for an issuer's response.
const TIME_MAX: Duration = Duration::from_secs(10);

/// The size, in bytes, of the largest response that is accepted. No issuer's is that large.
const SIZE_MAX: usize = 1 << 20;

#[derive(Clone, PartialEq, Eq, derive_more::Display)]
pub enum IssuerSource {
    #[display("{}", _0.display())]
    File(PathBuf),
    #[display("{}", _0.url)]
    Web(Box<WebEndpoint>),
}

/// A page that is read by HTTP.
#[derive(Clone, PartialEq, Eq)]
pub struct WebEndpoint {
    url: Url,
    /// The trust settings for this address. `None`: the connection is not encrypted.
    tls: Option<tls::TlsSettings>,
}

impl IssuerSource {
    /// Parses an address. `trust` has the `ssl.*` settings for an `https:` address. The error says why the address is invalid.
    pub fn parse(url: &str, trust: tls::TlsSettings) -> Result<Self, String> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = rest.strip_prefix("//localhost").or(rest.strip_prefix("//"));
                let path = PathBuf::from(path.unwrap_or(rest));
                if path.is_absolute() {
                    Ok(Self::File(path))
                } else {
                    Err("a file is named by its whole path, as in file:///etc/kafka/NAME"
                        .to_owned())
                }
            }
            "http" | "https" => {
                let url = Url::parse(url)?;
                let tls = url.is_https().then_some(trust);
                Ok(Self::Web(Box::new(WebEndpoint { url, tls })))
            }
            _ => Err("it does not begin with https, http or file".to_owned()),
        }
    }

    /// Reads the file or the page, within limits on time and size. The request for a page carries `grant`, if there is one. The error is
    /// the reason.
    pub async fn read(&self, grant: Option<&TokenRequest>) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || text_file::read(&path));
                let read = read.await.map_err(|err| err.to_string())?;
                read.map_err(|err| err.to_string())
            }
            Self::Web(address) => match tokio::time::timeout(TIME_MAX, address.call(grant)).await {
                Ok(response) => response,
                Err(_) => Err(format!("there is no response within {} s", TIME_MAX.as_secs())),
            },
        }
    }
}

impl WebEndpoint {
    async fn call(&self, grant: Option<&TokenRequest>) -> Result<String, String> {
        let tls = self.trust().await?;
        let request = self.request(grant)?;
        let response = self.url.exchange(tls, request, SIZE_MAX).await?;
        match response.status() {
            StatusCode::OK | StatusCode::CREATED => Ok(response.into_body()),
            status => Err(match issued::refusal(response.body()) {
                Some(why) => format!("the response is {status}, {why}"),
                None => format!("the response is {status}"),
            }),
        }
    }

    /// Reads the stores again, because they may have been replaced.
    async fn trust(&self) -> Result<Option<Arc<tls::TlsClient>>, String> {
        let Some(settings) = self.tls.clone() else {
            return Ok(None);
        };
        let opened = tokio::task::spawn_blocking(move || tls::TlsClient::open(settings));
        let opened = opened.await.map_err(|err| err.to_string())?;
        opened.map(|client| Some(Arc::new(client))).map_err(|err| err.to_string())
    }

    fn request(&self, grant: Option<&TokenRequest>) -> Result<Request<Bytes>, String> {
        let request = self.url.request(Method::GET, self.url.target());
        let request = match grant {
            None => request.body(Bytes::new()),
            Some(grant) => request
                .method(Method::POST)
                .header(header::AUTHORIZATION, grant.authorization.reveal())
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(Bytes::from(grant.form.clone())),
        };
        request.map_err(|err| err.to_string())
    }
}

impl fmt::Debug for IssuerSource {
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
            ("https://issuer.example/keys?secret=x", "https://issuer.example/keys"),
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
            "https://issuer.example:84430/keys",
            "file:keys.json",
            "file://keys.json",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    fn parse(url: &str) -> Result<IssuerSource, String> {
        IssuerSource::parse(url, tls::TlsSettings::read(|_| None).expect("the defaults"))
    }
}
