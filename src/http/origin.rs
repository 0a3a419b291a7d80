//! The defence against web pages of other sites, which can make a user's browser send requests to an address that they cannot reach.

use std::net::IpAddr;

use axum::http::{HeaderMap, header, uri::Authority};
use config::{Config, HttpListener};

/// Names in these domains cannot be registered publicly.
const PRIVATE_DOMAINS: [&str; 6] =
    [".localhost", ".local", ".internal", ".svc", ".home.arpa", ".localdomain"];

/// The names that a request may have in `Host`. A page that points its own name at this address (DNS rebinding) has another.
pub(super) struct AllowedHosts {
    names: Vec<String>,
    allows_private: bool,
}

impl AllowedHosts {
    /// Allows IP addresses, `localhost`, the node's advertised names, and those in the listener's settings.
    pub(super) fn new(config: &Config, listener: &HttpListener) -> Self {
        let advertised = config.advertised_listeners.iter().map(|it| &it.host);
        let names = advertised.chain(&listener.hosts);
        Self { names: names.map(|name| name.to_ascii_lowercase()).collect(), allows_private: false }
    }

    /// Also allows the names that public DNS cannot hold, such as a container's alias or a Kubernetes service.
    pub(super) fn with_private_names(self) -> Self {
        Self { allows_private: true, ..self }
    }

    /// Whether the request's `Host` is allowed. A request without the header is allowed too, because browsers always send one.
    pub(super) fn allow(&self, headers: &HeaderMap) -> bool {
        let Some(value) = headers.get(header::HOST) else {
            return true;
        };
        let Ok(authority) = Authority::try_from(value.as_bytes()) else {
            return false;
        };
        let host = authority.host().to_ascii_lowercase();
        let host = host.trim_end_matches('.');
        let is_private =
            !host.contains('.') || PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain));
        host == "localhost"
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || self.names.iter().any(|name| name == host || name == "*")
            || is_private && self.allows_private
    }
}

/// Returns whether a page of this origin has caused the request, or `None` if the client does not say. Only browsers say it.
pub(super) fn is_same_origin(headers: &HeaderMap) -> Option<bool> {
    if let Some(site) = headers.get("sec-fetch-site") {
        return Some(site == "same-origin");
    }
    let origin = headers.get(header::ORIGIN)?.to_str().unwrap_or_default();
    let (_, authority) = origin.split_once("://").unwrap_or_default();
    let host = headers.get(header::HOST);
    Some(host.is_some_and(|host| host.as_bytes().eq_ignore_ascii_case(authority.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_name_must_be_known() {
        let hosts =
            AllowedHosts { names: vec!["kafka.example.com".to_owned()], allows_private: true };
        for (host, is_allowed) in [
            ("KAFKA.example.com.:8081", true),
            ("schema-registry:8081", true),
            ("kafka-0.kafka.prod.svc.cluster.local", true),
            ("10.0.0.1:8081", true),
            ("[::ffff:10.0.0.1]:8081", true),
            ("example.com", false),
            ("localhost.example.com", false),
            ("10.0.0.1.example.com", false),
            ("a b", false),
        ] {
            let headers = headers(&[("host", host)]);
            assert_eq!(hosts.allow(&headers), is_allowed, "{host}");
        }
    }

    #[test]
    fn another_port_is_another_origin() {
        for (header, is_same) in [
            (("accept", "*/*"), None),
            (("origin", "http://localhost:8081"), Some(true)),
            (("sec-fetch-site", "same-origin"), Some(true)),
            (("origin", "http://localhost:3000"), Some(false)),
            (("origin", "null"), Some(false)),
            (("sec-fetch-site", "same-site"), Some(false)),
        ] {
            let headers = headers(&[("host", "localhost:8081"), header]);
            assert_eq!(is_same_origin(&headers), is_same, "{header:?}");
        }
    }

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let parse = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        pairs.iter().map(parse).collect()
    }
}
