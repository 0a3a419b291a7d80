//! Which addresses an entry is for.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::WILDCARD;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hosts {
    text: Box<str>,
    fit: Fit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fit {
    All,
    One(IpAddr),
    /// The first address, and how many bits of it count.
    Range(IpAddr, u8),
    /// A host name. Names are never resolved, as in Apache Kafka.
    None,
}

impl Hosts {
    pub(super) fn new(text: &str) -> Self {
        let fit = match text.split_once('/') {
            _ if text == WILDCARD => Fit::All,
            None => {
                text.parse().map_or(Fit::None, |address: IpAddr| Fit::One(address.to_canonical()))
            }
            Some((address, bits)) => range(address, bits).unwrap_or(Fit::None),
        };
        Self { text: text.into(), fit }
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn is_range(&self) -> bool {
        matches!(self.fit, Fit::Range(..))
    }

    /// `host` is canonical: an IPv4 address in the form of IPv6 has been turned back.
    pub(super) fn contain(&self, host: IpAddr) -> bool {
        match self.fit {
            Fit::All => true,
            Fit::One(address) => address == host,
            Fit::Range(first, bits) => masked(host, bits) == Some(first),
            Fit::None => false,
        }
    }
}

fn range(address: &str, bits: &str) -> Option<Fit> {
    let address: IpAddr = address.parse().ok()?;
    let is_number = !bits.is_empty() && bits.bytes().all(|byte| byte.is_ascii_digit());
    let bits: u8 = bits.parse().ok().filter(|_| is_number)?;
    Some(Fit::Range(masked(address, bits)?, bits))
}

/// The address with all later bits 0; `None` if it does not have so many.
fn masked(address: IpAddr, bits: u8) -> Option<IpAddr> {
    let bits = u32::from(bits);
    match address {
        IpAddr::V4(address) => {
            let left = Ipv4Addr::BITS.checked_sub(bits)?;
            let mask = u32::MAX.checked_shl(left).unwrap_or(0);
            Some(Ipv4Addr::from_bits(address.to_bits() & mask).into())
        }
        IpAddr::V6(address) => {
            let left = Ipv6Addr::BITS.checked_sub(bits)?;
            let mask = u128::MAX.checked_shl(left).unwrap_or(0);
            Some(Ipv6Addr::from_bits(address.to_bits() & mask).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_addresses_or_ranges_of_them() {
        for (hosts, host, fits) in [
            ("*", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            // The form that Java writes, and the usual one.
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("::1", "::1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("localhost", "127.0.0.1", false),
            ("10.0.0.0/24", "10.0.0.0", true),
            ("10.0.0.7/24", "10.0.0.255", true),
            ("10.0.0.0/24", "10.0.1.0", false),
            ("10.0.0.0/32", "10.0.0.0", true),
            ("10.0.0.0/32", "10.0.0.1", false),
            ("0.0.0.0/0", "10.0.0.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fd00::1", true),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "fe12::1", false),
            ("10.0.0.0/33", "10.0.0.0", false),
            ("10.0.0.0/+8", "10.0.0.0", false),
            ("10.0.0.0/", "10.0.0.0", false),
        ] {
            let address: IpAddr = host.parse().expect("an address");
            assert_eq!(Hosts::new(hosts).contain(address), fits, "{hosts} {host}");
        }
    }
}
