//! The addresses to which an ACL entry applies.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::WILDCARD;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostPattern {
    text: Box<str>,
    addresses: AddressSet,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AddressSet {
    All,
    One(IpAddr),
    /// The first address of a range, and the length of its prefix in bits.
    Range(IpAddr, u8),
    /// A host name, which matches no address. As in Apache Kafka, names are never resolved.
    None,
}

impl HostPattern {
    pub(super) fn new(text: &str) -> Self {
        let addresses = match text.split_once('/') {
            _ if text == WILDCARD => AddressSet::All,
            None => text.parse().map_or(AddressSet::None, |address: IpAddr| {
                AddressSet::One(address.to_canonical())
            }),
            Some((address, bits)) => range(address, bits).unwrap_or(AddressSet::None),
        };
        Self { text: text.into(), addresses }
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses == AddressSet::None
    }

    pub(super) fn is_range(&self) -> bool {
        matches!(self.addresses, AddressSet::Range(..))
    }

    /// Whether the pattern matches `host`, which must be canonical: an IPv4 address must not be mapped into IPv6.
    pub(super) fn contain(&self, host: IpAddr) -> bool {
        match self.addresses {
            AddressSet::All => true,
            AddressSet::One(address) => address == host,
            AddressSet::Range(first, bits) => masked(host, bits) == Some(first),
            AddressSet::None => false,
        }
    }
}

fn range(address: &str, bits: &str) -> Option<AddressSet> {
    let address: IpAddr = address.parse().ok()?;
    let is_number = !bits.is_empty() && bits.bytes().all(|byte| byte.is_ascii_digit());
    let bits: u8 = bits.parse().ok().filter(|_| is_number)?;
    Some(AddressSet::Range(masked(address, bits)?, bits))
}

/// Returns the first `bits` bits of the address, followed by zeros, or `None` if the address has fewer bits.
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
            assert_eq!(HostPattern::new(hosts).contain(address), fits, "{hosts} {host}");
        }
    }
}
