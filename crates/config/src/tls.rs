//! `ssl.*`, for each listener that is encrypted.

use std::collections::BTreeMap;

use security::tls;

use crate::{
    Config,
    listeners::Protocol,
    settings::{Reader, Settings},
    table,
};

/// The TLS settings of each of these listeners, whether this node serves it or only connects to it.
pub(super) fn read<'a>(
    read: &mut Reader<'_>,
    listeners: impl Iterator<Item = (&'a str, Protocol)>,
    is_between_nodes: impl Fn(&str) -> bool,
) -> BTreeMap<String, tls::TlsSettings> {
    refuse_broken_pem(read);
    let encrypted = listeners.filter(|(_, protocol)| protocol.is_encrypted());
    let mut settings = BTreeMap::new();
    for (name, protocol) in encrypted {
        let own = read.of_listener(name, |read| {
            let own = tls::TlsSettings::read(|key| value(read, key, protocol));
            own.map_err(|err| read.refuse(err.key, &err.reason)).ok()
        });
        if let Some(mut own) = own {
            own.is_between_nodes = is_between_nodes(name);
            let own = own.or_trusting(&read.settings().default_trust);
            settings.insert(name.to_owned(), own);
        }
    }
    settings
}

fn value(read: &mut Reader<'_>, key: &'static str, protocol: Protocol) -> Option<String> {
    match key {
        "ssl.cipher.suites" | "ssl.enabled.protocols" | "sordini.ssl.crl.location" => {
            Some(read.list(key).join(","))
        }
        "ssl.allow.dn.changes" | "ssl.allow.san.changes" | "sordini.ssl.crl.required" => {
            Some(read.boolean(key).to_string())
        }
        // Nothing at all turns the check off.
        "ssl.endpoint.identification.algorithm" => read.optional_text(key),
        // A SASL_SSL listener requests client certificates only if its own prefixed key says so, as in Kafka.
        "ssl.client.auth" if protocol == Protocol::SaslSsl && !read.is_own(key) => None,
        _ => read.optional_text(key).filter(|text| !text.is_empty()),
    }
}

/// The other lines of such a text would be taken for keys, and the warnings about unknown keys would log them.
fn refuse_broken_pem(read: &mut Reader<'_>) {
    for (name, setting) in &read.settings().fixed {
        if setting.value.contains("-----BEGIN") && !setting.value.contains("-----END") {
            let why = "has a PEM text without its end: in a file, each of its lines but the last must end with a backslash";
            read.refuse_secret(name, why);
        } else if name == "-----BEGIN" {
            let why = "is no key: the line before a PEM text, and each of its lines but the last, must end with a backslash";
            read.refuse_secret(name, why);
        }
    }
}

/// Warns that Java's revocation options have no effect, unless each listener that verifies clients has lists instead.
pub(super) fn revocation_warning(options: &[String], config: &Config) -> Option<String> {
    let all = || config.tls.values();
    let is_replaced = all().any(tls::TlsSettings::checks_revocation)
        && all().all(|it| it.checks_revocation() || it.client_auth == tls::ClientAuth::None);
    (!options.is_empty() && !is_replaced).then(|| {
        format!(
            "Java's revocation options have no effect, so revoked certificates are accepted ({}): put the CAs' revocation lists in \
             files, and set sordini.ssl.crl.location",
            options.join(", ")
        )
    })
}

/// Warns of listeners that accept clients without a certificate, though `ssl.client.auth` seems to require one.
pub(super) fn warnings(settings: &Settings, config: &Config) -> Vec<String> {
    const KEY: &str = "ssl.client.auth";
    if settings.set_value(KEY).map(str::trim) != Some("required") {
        return Vec::new();
    }
    let listeners = config.listeners.iter().chain(&config.controller_listeners);
    listeners
        .filter(|it| it.protocol == Protocol::SaslSsl)
        .map(|it| format!("{}{KEY}", table::prefix_of(&it.name)))
        .filter(|own| !settings.is_set(own))
        .map(|own| {
            format!(
                "{KEY} does not hold for listeners with SASL_SSL, as in Apache Kafka: set {own}"
            )
        })
        .collect()
}
