//! The defence against web pages of other sites, which can make a user's browser send requests to an address that they cannot reach.

use std::net::IpAddr;

use axum::http::{HeaderMap, header, uri::Authority};
use config::{Config, HttpListener};

/// Nobody can register a name in these domains.
const PRIVATE_DOMAINS: [&str; 6] = [
    ".localhost",
    ".local",
    ".internal",
    ".svc",
    ".home.arpa",
    ".localdomain",
];

/// The names that a request may have in `Host`. A page that points its own name at this address (DNS rebinding) has another.
pub(super) struct Hosts(Vec<String>);

impl Hosts {
    /// The node's advertised names, and those in the listener's settings.
    pub(super) fn new(config: &Config, listener: &HttpListener) -> Self {
        let advertised = config.advertised_listeners.iter().map(|it| &it.host);
        let names = advertised.chain(&listener.hosts);
        Self(names.map(|name| name.to_ascii_lowercase()).collect())
    }

    /// Addresses and names that public DNS cannot hold are always allowed. So is a request without the header: browsers send one.
    pub(super) fn allow(&self, headers: &HeaderMap) -> bool {
        let Some(value) = headers.get(header::HOST) else {
            return true;
        };
        let Ok(authority) = Authority::try_from(value.as_bytes()) else {
            return false;
        };
        let host = authority.host().to_ascii_lowercase();
        let host = host.trim_end_matches('.');
        !host.contains('.')
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
            || self.0.iter().any(|name| name == host || name == "*")
    }
}

/// Whether a browser says that a page of another origin has caused the request. Other clients send neither header.
pub(super) fn is_cross_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site != "same-origin" && site != "none";
    }
    let text = |name| headers.get(name)?.to_str().ok();
    let origin = text(header::ORIGIN).and_then(|origin| origin.split_once("://"));
    let origin_and_host = origin.map(|(_, it)| it).zip(text(header::HOST));
    headers.contains_key(header::ORIGIN)
        && origin_and_host.is_none_or(|(origin, host)| !origin.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_name_must_be_known() {
        let hosts = Hosts(vec!["kafka.example.com".to_owned()]);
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
        for (header, is_foreign) in [
            (("accept", "*/*"), false),
            (("origin", "http://localhost:8081"), false),
            (("sec-fetch-site", "same-origin"), false),
            (("origin", "http://localhost:3000"), true),
            (("origin", "null"), true),
            (("sec-fetch-site", "same-site"), true),
        ] {
            let headers = headers(&[("host", "localhost:8081"), header]);
            assert_eq!(is_cross_origin(&headers), is_foreign, "{header:?}");
        }
    }

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let parse = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        pairs.iter().map(parse).collect()
    }
}
