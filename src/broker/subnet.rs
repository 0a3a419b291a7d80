//! The address that a container without configured listeners advertises (`sordini.advertise.localhost`).
//!
//! No one address suits all clients. The host's clients need `localhost`, and arrive by a published port: from the network's gateway, from
//! the container's own address, or from another subnet. Other containers need this container's address, and arrive from its subnet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use cluster::ListenerEndpoint;
use host::request::Context;
use nix::{ifaddrs::getifaddrs, sys::socket::SockaddrStorage};

use super::Broker;

impl Broker {
    /// The host of a broker's endpoint, for the sender of a request.
    pub(crate) fn advertised_host(&self, ctx: &Context, endpoint: &ListenerEndpoint) -> String {
        let config = self.fixed_config();
        let is_own = || (config.advertised_listeners.iter()).any(|it| it.host == endpoint.host);
        if !config.advertises_localhost || !is_own() || ctx.is_relayed {
            return endpoint.host.clone();
        }
        // Read each time, because a container can join further networks.
        let own = own_address_for(ctx.peer.to_canonical(), &interfaces(), &gateways());
        own.map_or_else(|| "localhost".to_owned(), |it| it.to_string())
    }
}

/// This machine's address in the subnet of `peer`, if that is another machine and no gateway. `interfaces` has addresses and netmasks.
fn own_address_for(
    peer: IpAddr,
    interfaces: &[(IpAddr, IpAddr)],
    gateways: &[IpAddr],
) -> Option<IpAddr> {
    let is_in_subnet = |interface: &&(IpAddr, IpAddr)| match (peer, **interface) {
        (IpAddr::V4(peer), (IpAddr::V4(own), IpAddr::V4(mask))) => peer & mask == own & mask,
        (IpAddr::V6(peer), (IpAddr::V6(own), IpAddr::V6(mask))) => {
            peer & mask == own & mask && !own.is_unicast_link_local()
        }
        _ => false,
    };
    let (own, _) = interfaces.iter().find(is_in_subnet)?;
    (!peer.is_loopback() && peer != *own && !gateways.contains(&peer)).then_some(*own)
}

fn interfaces() -> Vec<(IpAddr, IpAddr)> {
    let ip = |address: Option<SockaddrStorage>| {
        let v4 = address?.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        v4.or(address?.as_sockaddr_in6().map(|it| it.ip().into()))
    };
    let all = getifaddrs().into_iter().flatten();
    all.filter_map(|it| ip(it.address).zip(ip(it.netmask))).collect()
}

fn gateways() -> Vec<IpAddr> {
    let read = |path| platform::process::kernel_file(path).unwrap_or_default();
    gateways_in(&read("/proc/net/route"), &read("/proc/net/ipv6_route"))
}

/// The kernel prints an IPv4 address as a number in this machine's byte order.
fn gateways_in(v4: &str, v6: &str) -> Vec<IpAddr> {
    let column = |line: &str, at| u128::from_str_radix(line.split_whitespace().nth(at)?, 16).ok();
    let v4 = v4.lines().filter_map(|line| u32::try_from(column(line, 2)?).ok());
    let v6 = v6.lines().filter_map(|line| column(line, 4));
    let v4 = v4.map(|it| IpAddr::from(Ipv4Addr::from(it.to_ne_bytes())));
    v4.chain(v6.map(|it| Ipv6Addr::from(it).into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_containers_get_the_containers_address() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let interfaces =
            [("127.0.0.1", "255.0.0.0"), ("172.17.0.2", "255.255.0.0"), ("fd00::2", "ffff::")];
        let interfaces = interfaces.map(|(own, mask)| (ip(own), ip(mask)));
        let gateways = gateways_in(
            &format!(
                "Iface Destination Gateway\neth0 00000000 {:08X} 0003",
                u32::from_ne_bytes([172, 17, 0, 1])
            ),
            "0 00 0 00 fd000000000000000000000000000001 00000400",
        );
        let own = |peer| own_address_for(ip(peer), &interfaces, &gateways);
        assert_eq!(
            [own("172.17.0.3"), own("fd00::3")],
            [Some(ip("172.17.0.2")), Some(ip("fd00::2"))]
        );
        for peer in ["127.0.0.9", "172.17.0.1", "172.17.0.2", "192.168.65.1", "fd00::1"] {
            assert_eq!(own(peer), None, "{peer}");
        }
    }
}
