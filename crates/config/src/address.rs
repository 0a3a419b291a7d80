//! Hosts and ports, as the values of keys write them.

use std::net::IpAddr;

/// One entry of `controller.quorum.voters`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub id: i32,
    pub host: String,
    pub port: u16,
}

impl Voter {
    pub(super) fn parse(text: &str) -> Option<Voter> {
        let (id, address) = text.split_once('@')?;
        let (host, port) = host_and_port(address)?;
        let id = id.parse().ok().filter(|id: &i32| *id >= 0)?;
        Some(Voter { id, host, port })
    }
}

pub(super) fn host_and_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let host = bare(host)?;
    (!host.is_empty()).then_some((host.to_owned(), port.parse().ok()?))
}

/// The host without the brackets around an IPv6 address; `None` if it cannot be a host.
pub(super) fn bare(host: &str) -> Option<&str> {
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None => host,
    };
    let is_host = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
    host.chars().all(is_host).then_some(host)
}

/// Whether a host name or an address stands for the loopback interface.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}
