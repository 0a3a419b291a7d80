//! An HTTP listener whose users are those of a Kafka listener.

use std::net::SocketAddr;

use crate::{
    listeners::{Listener, Protocol},
    settings::Reader,
};

/// The address of an HTTP service, and where its security comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpListener {
    pub address: SocketAddr,
    /// The Kafka listener whose certificates, SASL mechanisms and accounts hold here too.
    pub security: Listener,
    /// Names that the `Host` header may have, besides those that are always allowed.
    pub hosts: Vec<String>,
}

/// The names of one service's settings.
pub(super) struct Keys {
    pub(super) listener: &'static str,
    pub(super) security_listener: &'static str,
    pub(super) hosts: &'static str,
}

/// The node's Kafka listeners for clients and brokers.
#[derive(Clone, Copy)]
pub(super) struct Listeners<'a> {
    pub(super) all: &'a [Listener],
    pub(super) inter_broker: &'a str,
}

impl HttpListener {
    /// `None` if the service is off, or if the node is only a controller.
    pub(super) fn read(
        read: &mut Reader<'_>,
        keys: &Keys,
        listeners: Listeners<'_>,
    ) -> Option<Self> {
        let named = read.text(keys.security_listener);
        let hosts = read.list(keys.hosts);
        let address = read.text(keys.listener).parse().ok()?;
        if (hosts.iter()).any(|it| it != "*" && it.contains([':', '/', '*'])) {
            let why = "it takes host names without a scheme, a port or a wildcard, or * alone. IP addresses need no entry";
            read.refuse(keys.hosts, why);
        }
        // The service is bound once, by the static configuration. It must not block a later change of the listeners.
        let settings = read.settings();
        if listeners.all.is_empty() || !settings.cluster.is_empty() || !settings.broker.is_empty() {
            return None;
        }
        let Some(security) = listeners.choose(&named) else {
            // A service that is on by default does not prevent a start.
            if named.is_empty() && !settings.is_set(keys.listener) {
                return None;
            }
            let names: Vec<&str> = listeners.all.iter().map(|it| &*it.name).collect();
            let why = format!(
                "it must name the listener whose TLS and accounts hold for {}: one of {}",
                keys.listener,
                names.join(", ")
            );
            read.refuse(keys.security_listener, &why);
            return None;
        };
        Some(Self { address, security: security.clone(), hosts })
    }

    /// Whether passwords and tokens reach this listener from other machines without encryption.
    pub(crate) fn exposes_passwords(&self) -> bool {
        self.security.protocol == Protocol::SaslPlaintext && !self.address.ip().is_loopback()
    }
}

impl<'a> Listeners<'a> {
    /// Without a name there is a choice only if no listener is more secure than the chosen one.
    fn choose(self, name: &str) -> Option<&'a Listener> {
        let all = self.all.iter();
        if !name.is_empty() {
            return all.clone().find(|it| it.name.eq_ignore_ascii_case(name));
        }
        let for_clients = all.clone().filter(|it| it.name != self.inter_broker);
        let chosen = match for_clients.collect::<Vec<_>>()[..] {
            [] => self.all.first()?,
            [only] => only,
            // Secured listeners may have different accounts.
            [first, ..] => Some(first).filter(|it| it.protocol == Protocol::Plaintext)?,
        };
        let strength = |it: &Listener| (it.protocol.requires_sasl(), it.protocol.is_encrypted());
        all.map(strength).all(|other| other <= strength(chosen)).then_some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_security_listener_is_never_a_guess() {
        use Protocol::{Plaintext, SaslSsl};
        for (protocols, named, want) in [
            (&[SaslSsl][..], "", Some("A")),
            (&[Plaintext, SaslSsl], "", Some("B")),
            (&[Plaintext, Plaintext, Plaintext], "", Some("B")),
            (&[SaslSsl, Plaintext], "", None),
            (&[Plaintext, Plaintext, SaslSsl], "", None),
            (&[Plaintext, SaslSsl, SaslSsl], "", None),
            (&[Plaintext, Plaintext, SaslSsl], "c", Some("C")),
            (&[Plaintext], "B", None),
        ] {
            let listener = |(name, protocol): (&str, &Protocol)| Listener {
                name: name.to_owned(),
                protocol: *protocol,
                host: String::new(),
                port: 0,
            };
            let all = ["A", "B", "C"].into_iter().zip(protocols).map(listener);
            let listeners = Listeners { all: &all.collect::<Vec<_>>(), inter_broker: "A" };
            let chosen = listeners.choose(named).map(|it| &*it.name);
            assert_eq!(chosen, want, "{protocols:?} {named}");
        }
    }
}
