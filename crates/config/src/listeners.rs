//! Listeners: a name, the protocol spoken there and where to bind or connect.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::LazyLock,
};

use dns_lookup::AddrInfoHints;
use nix::libc;

use crate::{
    address::{Voter, bare, is_loopback},
    settings::{DEFAULT_PREFIX, Origin, Reader, Setting, Settings},
};

pub(super) const METRICS_LISTENER: &str = "sordini.metrics.listener";

/// One entry of `listeners` or `advertised.listeners`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{name}://{}", protocol::address::host_and_port(host, self.port.into()))]
pub struct Listener {
    /// In upper case, as Kafka compares and shows listener names.
    pub name: String,
    pub protocol: Protocol,
    /// Empty means every interface. An IPv6 address stands here without its brackets.
    pub host: String,
    /// 0 lets the system choose.
    pub port: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl Protocol {
    /// Its number in Kafka's metadata records.
    pub fn code(self) -> i16 {
        match self {
            Protocol::Plaintext => 0,
            Protocol::Ssl => 1,
            Protocol::SaslPlaintext => 2,
            Protocol::SaslSsl => 3,
        }
    }

    /// Do clients authenticate by SASL?
    pub fn requires_sasl(self) -> bool {
        matches!(self, Protocol::SaslPlaintext | Protocol::SaslSsl)
    }

    pub fn is_encrypted(self) -> bool {
        matches!(self, Protocol::Ssl | Protocol::SaslSsl)
    }

    fn parse(name: &str) -> Option<Protocol> {
        match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(Protocol::Plaintext),
            "SSL" => Some(Protocol::Ssl),
            "SASL_PLAINTEXT" => Some(Protocol::SaslPlaintext),
            "SASL_SSL" => Some(Protocol::SaslSsl),
            _ => None,
        }
    }
}

/// `listener.security.protocol.map`: `NAME:PROTOCOL,...`
pub(super) fn protocols(text: &str) -> Result<BTreeMap<String, Protocol>, String> {
    let mut map = BTreeMap::new();
    for entry in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let (name, protocol) = entry
            .rsplit_once(':')
            .ok_or_else(|| format!("`{entry}` is not of the form NAME:PROTOCOL"))?;
        let protocol = Protocol::parse(protocol.trim()).ok_or_else(|| {
            format!(
                "`{protocol}` is no security protocol (PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL)"
            )
        })?;
        map.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(map)
}

/// Which of two lists is being read. Advertised listeners may share a port: clients of different networks
/// may reach one broker through the same port of different hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum List {
    Bound,
    Advertised,
}

pub(super) fn parse(
    entries: &[String],
    protocols: &BTreeMap<String, Protocol>,
    list: List,
) -> Result<Vec<Listener>, String> {
    let mut listeners: Vec<Listener> = Vec::new();
    for entry in entries {
        let listener = parse_one(entry, protocols)?;
        for other in &listeners {
            if other.name == listener.name {
                return Err(format!(
                    "Each listener must have a different name, and {} appears twice",
                    other.name
                ));
            }
            // An IPv4 and an IPv6 address may share a port.
            let same_family = other.host.contains(':') == listener.host.contains(':');
            if list == List::Bound
                && listener.port != 0
                && other.port == listener.port
                && same_family
            {
                return Err(format!(
                    "Each listener must have a different port, and {} appears twice",
                    other.port
                ));
            }
        }
        listeners.push(listener);
    }
    Ok(listeners)
}

fn parse_one(entry: &str, protocols: &BTreeMap<String, Protocol>) -> Result<Listener, String> {
    let malformed =
        || format!("Unable to parse {entry} to a broker endpoint: NAME://host:port is expected");
    let (name, address) = entry.split_once("://").ok_or_else(malformed)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
    let host = bare(host).ok_or_else(malformed)?;
    let port = port.parse().map_err(|_| malformed())?;
    let name = name.to_uppercase();
    let protocol = *protocols
        .get(&name)
        .ok_or_else(|| format!("No security protocol defined for listener {name}"))?;
    Ok(Listener { name, protocol, host: host.to_owned(), port })
}

/// Everything about listeners, which can only be judged together.
pub(super) struct Network {
    pub(super) listeners: Vec<Listener>,
    pub(super) advertised_listeners: Vec<Listener>,
    pub(super) controller_listeners: Vec<Listener>,
    pub(super) advertised_controller_listeners: Vec<Listener>,
    pub(super) inter_broker_listener_name: String,
    pub(super) advertises_localhost: bool,
    /// The listener by which controllers are reached.
    first_controller_listener: Option<String>,
    /// `listener.security.protocol.map`
    pub(super) protocols: BTreeMap<String, Protocol>,
}

impl Network {
    pub(super) fn read(read: &mut Reader<'_>, settings: &Settings) -> Network {
        let controllers: Vec<String> =
            read.list("controller.listener.names").iter().map(|n| n.to_uppercase()).collect();
        let mut protocols = match protocols(&read.text("listener.security.protocol.map")) {
            Ok(protocols) => protocols,
            Err(why) => {
                read.refuse("listener.security.protocol.map", &why);
                BTreeMap::new()
            }
        };
        let listed_names = read.list("listeners");
        let is_secured = |name: &str| {
            let protocol = protocols.get(&name.to_uppercase());
            protocol.is_some_and(|protocol| *protocol != Protocol::Plaintext)
        };
        let mut names = listed_names.iter().filter_map(|it| it.split_once("://"));
        if !settings.is_set("listener.security.protocol.map")
            && !names.any(|(name, _)| is_secured(name))
            && !controllers.iter().any(|name| is_secured(name))
        {
            // The default map has no entry for the controllers' listener. Kafka makes it plaintext, unless another listener is
            // secured.
            for name in &controllers {
                protocols.entry(name.clone()).or_insert(Protocol::Plaintext);
            }
        }
        let listed = |read: &mut Reader<'_>, key, list| {
            let entries = read.list(key);
            parse(&entries, &protocols, list).unwrap_or_else(|why| {
                read.refuse(key, &why);
                Vec::new()
            })
        };
        let all = listed(read, "listeners", List::Bound);
        let (controller_listeners, listeners): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|listener| controllers.contains(&listener.name));
        let mut advertised_listeners = listed(read, "advertised.listeners", List::Advertised);
        let mut advertised_controller_listeners = controller_listeners.clone();
        for listener in &mut advertised_controller_listeners {
            let mut others = advertised_listeners.iter();
            if let Some(advertised) = others.find(|other| other.name == listener.name) {
                *listener = advertised.clone();
            }
        }
        advertised_listeners.retain(|listener| !controllers.contains(&listener.name));

        for listener in &advertised_listeners {
            if !listeners.iter().any(|bound| bound.name == listener.name) {
                read.refuse(
                    "advertised.listeners",
                    &format!("{} is advertised, but not in listeners", listener.name),
                );
            }
            if listener.host == "0.0.0.0" || listener.host == "::" {
                read.refuse(
                    "advertised.listeners",
                    &format!(
                        "advertised.listeners cannot use the nonroutable meta-address {}. Use a routable IP address.",
                        listener.host
                    ),
                );
            }
        }
        if advertised_listeners.is_empty() {
            advertised_listeners = listeners.clone();
        }
        // A broker that joins a cluster must tell the others its name.
        let is_default = ["listeners", "advertised.listeners"]
            .iter()
            .filter_map(|key| settings.fixed.get(*key))
            .filter(|it| it.origin != Origin::BuiltIn)
            .all(|it| matches!(&it.origin, Origin::Environment(name) if name.starts_with(DEFAULT_PREFIX)));
        let advertises_localhost =
            read.boolean("sordini.advertise.localhost") && is_default && is_alone(read);
        if advertises_localhost {
            advertised_listeners.iter_mut().for_each(|it| "localhost".clone_into(&mut it.host));
        }
        for listener in advertised_listeners.iter_mut().chain(&mut advertised_controller_listeners)
        {
            *listener = reachable(listener.clone(), settings);
        }
        if read.list("process.roles") == ["controller"] && !listeners.is_empty() {
            read.refuse(
                "listeners",
                "a node that is only a controller listens on what controller.listener.names names, and on nothing else",
            );
        }
        let inter_broker_listener_name = inter_broker_listener(read, &listeners);
        Network {
            listeners,
            advertised_listeners,
            controller_listeners,
            advertised_controller_listeners,
            inter_broker_listener_name,
            advertises_localhost,
            first_controller_listener: controllers.into_iter().next(),
            protocols,
        }
    }
}

impl Network {
    /// The listeners that are served, and that of the controllers, which a broker only connects to.
    pub(super) fn in_use(&self) -> impl Iterator<Item = (&str, Protocol)> {
        let served = self.listeners.iter().chain(&self.controller_listeners);
        let served = served.map(|listener| (listener.name.as_str(), listener.protocol));
        let called = self.first_controller_listener.as_ref();
        let called = called.and_then(|name| Some((name.as_str(), *self.protocols.get(name)?)));
        served.chain(called)
    }

    /// Do nodes connect to each other at this listener?
    pub(super) fn is_between_nodes(&self, name: &str) -> bool {
        self.inter_broker_listener_name == name
            || self.first_controller_listener.as_deref() == Some(name)
    }
}

/// Makes a node listen only on loopback if its settings name no listener and no other node.
pub(super) fn default_to_loopback(settings: &mut Settings) {
    const LOOPBACK: [(&str, &str); 2] = [
        ("listeners", "PLAINTEXT://127.0.0.1:9092"),
        ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ];
    let has_value = |key| settings.set_value(key).is_some_and(|it| !it.trim().is_empty());
    if LOOPBACK.iter().any(|(key, _)| settings.is_set(key))
        || ["zookeeper.connect", "controller.quorum.bootstrap.servers"].into_iter().any(has_value)
        || !is_alone(&mut Reader::new(settings))
    {
        return;
    }
    for (key, value) in LOOPBACK {
        settings.fixed.insert(key.to_owned(), Setting::new(value, Origin::BuiltIn));
    }
}

/// The address of the metrics. The default one is on loopback if all listeners are.
pub(super) fn metrics_address(read: &mut Reader<'_>, network: &Network) -> Option<SocketAddr> {
    let mut address: SocketAddr = read.text(METRICS_LISTENER).parse().ok()?;
    let mut all = network.listeners.iter().chain(&network.controller_listeners);
    if !read.settings().is_set(METRICS_LISTENER) && all.all(|it| is_loopback(&it.host)) {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    Some(address)
}

fn inter_broker_listener(read: &mut Reader<'_>, listeners: &[Listener]) -> String {
    let by_name = read.optional_text("inter.broker.listener.name").map(|name| name.to_uppercase());
    let by_protocol = read.text("security.inter.broker.protocol");
    if by_name.is_some() && read.settings().is_set("security.inter.broker.protocol") {
        read.refuse_together(
            "security.inter.broker.protocol",
            "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.",
        );
    }
    let Some(name) = by_name else {
        // Kafka insists on a listener named like the protocol. A single node has no peer to reach over it.
        let named = listeners.iter().find(|listener| listener.name == by_protocol);
        let is_explicit = read.settings().is_set("security.inter.broker.protocol");
        let speaks_it = |it: &&Listener| is_explicit && it.protocol.to_string() == by_protocol;
        return named
            .or(listeners.iter().find(speaks_it))
            .or(listeners.first())
            .map_or(by_protocol, |listener| listener.name.clone());
    };
    let is_broker = read.list("process.roles") != ["controller"];
    if is_broker && !listeners.iter().any(|listener| listener.name == name) {
        let names: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
        read.refuse(
            "inter.broker.listener.name",
            &format!("it must be one of the listeners: {}", names.join(", ")),
        );
    }
    name
}

/// The advertised address of a listener that has no entry in `advertised.listeners`.
pub(super) fn reachable(mut listener: Listener, settings: &Settings) -> Listener {
    if matches!(listener.host.as_str(), "" | "0.0.0.0" | "::") {
        listener.host = own_host(settings);
    }
    listener
}

/// This machine's host name, for listeners that are bound to every interface and advertise nothing else.
fn own_host(settings: &Settings) -> String {
    // A node without any configuration runs on a developer's machine, and a laptop's name need not resolve.
    if settings.is_unconfigured {
        return "localhost".to_owned();
    }
    // Once: a lookup can take seconds, and the configuration is read again at each dynamic change.
    static NAME: LazyLock<String> = LazyLock::new(|| match dns_lookup::get_hostname() {
        Ok(name) if !name.is_empty() => canonical_name(&name).unwrap_or(name),
        _ => "localhost".to_owned(),
    });
    NAME.clone()
}

/// The name that `hostname --fqdn` prints. In a pod the short name resolves only for the pod itself.
fn canonical_name(host: &str) -> Option<String> {
    let hints = AddrInfoHints { flags: libc::AI_CANONNAME, ..AddrInfoHints::default() };
    let mut found = dns_lookup::getaddrinfo(Some(host), None, Some(hints)).ok()?;
    let name = found.next()?.ok()?.canonname?;
    // Some installers make the host's name an alias of localhost, which would send every client to itself.
    (name.split('.').next() != Some("localhost")).then_some(name)
}

pub(super) fn voters(read: &mut Reader<'_>) -> Vec<Voter> {
    let entries = read.list("controller.quorum.voters");
    entries.iter().filter_map(|entry| Voter::parse(entry)).collect()
}

/// Is this node a broker and the only controller? Other brokers may join it, but its settings name none.
pub(super) fn is_alone(read: &mut Reader<'_>) -> bool {
    let controllers = match (&read.settings().quorum, voters(read).len()) {
        (Some(found), _) => found.bootstrap_servers.len(),
        (None, 0) => read.list("controller.quorum.bootstrap.servers").len(),
        (None, voters) => voters,
    };
    read.list("process.roles").len() == 2 && controllers < 2
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: &str = "PLAINTEXT:PLAINTEXT,TC-0:PLAINTEXT,SSL:SSL";

    #[test]
    fn names_with_dashes_ipv6_hosts_and_port_zero_are_read() {
        check(
            "plaintext://:0,TC-0://[::1]:9092,SSL://0.0.0.0:9093",
            Ok("PLAINTEXT://:0 TC-0://[::1]:9092 SSL://0.0.0.0:9093"),
        );
    }

    #[test]
    fn listeners_that_cannot_be_bound_are_refused() {
        check("9092", Err("Unable to parse 9092"));
        check("PLAINTEXT://host", Err("Unable to parse"));
        check("PLAINTEXT://host:70000", Err("Unable to parse"));
        check("PLAINTEXT://ho st:1", Err("Unable to parse"));
        check("PLAINTEXT://[::1:1", Err("Unable to parse"));
        check("OTHER://:9092", Err("No security protocol defined for listener OTHER"));
        check("PLAINTEXT://:1,plaintext://:2", Err("different name"));
        check("PLAINTEXT://:1,SSL://:1", Err("different port"));
    }

    #[test]
    fn an_ipv4_and_an_ipv6_listener_may_share_a_port() {
        check("PLAINTEXT://0.0.0.0:1,SSL://[::]:1", Ok("PLAINTEXT://0.0.0.0:1 SSL://[::]:1"));
    }

    #[test]
    fn a_protocol_map_is_read_and_checked() {
        assert_eq!(protocols("TC-0:plaintext").expect("a map")["TC-0"], Protocol::Plaintext);
        assert!(protocols("A:B").is_err_and(|why| why.contains("`B` is no security protocol")));
        assert!(protocols("A").is_err_and(|why| why.contains("NAME:PROTOCOL")));
    }

    #[test]
    fn a_voter_has_an_id_a_host_and_a_port() {
        let voter = Voter::parse("1@[::1]:9093").expect("a voter");
        assert_eq!((voter.id, voter.host.as_str(), voter.port), (1, "::1", 9093));
        for bad in ["1", "@h:1", "-1@h:1", "1@h", "1@:1", "1@h:x"] {
            assert_eq!(Voter::parse(bad), None, "{bad}");
        }
    }

    #[track_caller]
    fn check(text: &str, want: Result<&str, &str>) {
        let map = protocols(MAP).expect("a map");
        match (parse(&super::super::key::split(text), &map, List::Bound), want) {
            (Ok(got), Ok(want)) => {
                let got: Vec<String> = got.iter().map(Listener::to_string).collect();
                assert_eq!(got.join(" "), want);
            }
            (Err(got), Err(want)) => assert!(got.contains(want), "{got} for {text}"),
            (got, want) => panic!("{got:?} instead of {want:?} for {text}"),
        }
    }
}
